//! A completion on its way to the client of a server that records: its `id` becomes the request id, so that a label can name it,
//! and its message is assembled for the recorder, which parses it. All other bytes are passed on as they are.

use bytes::Bytes;
use fieldmark_results::traffic::ROWS_MAX;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use crate::RespondChat;

/// The longest line of a stream that is examined.
const LINE_BYTES_MAX: usize = 4 << 20;
/// The most that is assembled of one completion, including reasoning. Later pieces are passed on but not recorded.
const ASSEMBLED_BYTES_MAX: usize = 4 << 20;
/// What a part of a message takes in memory besides its text.
const PART_BYTES: usize = 512;
/// The most tool calls of a message that are assembled.
const CALLS_MAX: usize = 128;
/// Finish reasons that `evaluate` counts as a failure too.
const FAILED: [&str; 4] = ["abort", "error", "insufficient_system_resource", "content_filter"];

/// A whole response, or one event of a stream.
#[derive(Deserialize)]
struct Chunk<'a> {
    #[serde(borrow)]
    id: Option<&'a RawValue>,
    choices: Option<Vec<Choice>>,
    error: Option<IgnoredAny>,
    /// Of a Response.
    #[serde(default)]
    status: Value,
    output: Option<Value>,
    /// The Response in one of its events.
    #[serde(default)]
    response: Value,
}

#[derive(Deserialize)]
struct Choice {
    index: Option<usize>,
    text: Option<String>,
    message: Option<Message>,
    delta: Option<Message>,
    finish_reason: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Message {
    content: Value,
    tool_calls: Option<Vec<Value>>,
    function_call: Option<Value>,
}

/// A message that may arrive in pieces.
#[derive(Clone, Default)]
struct Assembled {
    /// Strings and objects.
    parts: Vec<Value>,
    /// The name and arguments of each tool call.
    calls: Vec<[String; 2]>,
}

impl Assembled {
    /// Adds a piece, and returns its size in bytes.
    fn add(&mut self, piece: Message) -> usize {
        let mut bytes = piece.content.as_str().map_or(0, str::len);
        match (piece.content, self.parts.last_mut()) {
            (Value::String(more), Some(Value::String(text))) => text.push_str(&more),
            (text @ Value::String(_), _) => self.parts.push(text),
            (Value::Array(parts), _) => {
                bytes += parts
                    .iter()
                    .map(|part| PART_BYTES + part.to_string().len())
                    .sum::<usize>();
                self.parts.extend(parts);
            }
            _ => {}
        }
        for (place, call) in piece
            .tool_calls
            .iter()
            .flatten()
            .chain(&piece.function_call)
            .enumerate()
        {
            let at = call["index"]
                .as_u64()
                .and_then(|at| usize::try_from(at).ok())
                .unwrap_or(place);
            if (self.calls.len()..CALLS_MAX).contains(&at) {
                self.calls.resize(at + 1, Default::default());
            }
            let function = call.get("function").unwrap_or(call);
            for (text, name) in self
                .calls
                .get_mut(at)
                .into_iter()
                .flatten()
                .zip(["name", "arguments"])
            {
                let more = match &function[name] {
                    Value::Null => continue,
                    Value::String(more) => more.clone(),
                    object => object.to_string(),
                };
                bytes += more.len();
                text.push_str(&more);
            }
        }
        bytes
    }

    fn message(self) -> Value {
        let calls = self.calls.into_iter().filter(|[name, _]| !name.is_empty());
        let calls =
            calls.map(|[name, arguments]| json!({ "function": { "name": name, "arguments": arguments } }));
        json!({ "content": self.parts, "tool_calls": Value::from_iter(calls) })
    }
}

/// The state of one completion.
pub(super) struct Completion {
    /// The request id as a JSON string, if it replaces the completion's.
    id: Option<String>,
    /// Taken once the response is complete or has failed.
    respond: Option<RespondChat>,
    /// The first choice for each prompt.
    messages: Vec<Assembled>,
    /// Their size.
    bytes: usize,
    /// The request's `n`.
    choices_per_row: usize,
    /// The number of `messages` that are complete.
    finished: usize,
    /// Whether a choice has been seen.
    has_choices: bool,
    /// The start of a line whose end has not arrived.
    pending: Vec<u8>,
}

impl Completion {
    /// For a request with `rows` prompts, each of which gets `choices_per_row` choices.
    pub(super) fn new(
        id: Option<&str>,
        respond: Option<RespondChat>,
        rows: usize,
        choices_per_row: usize,
    ) -> Self {
        Self {
            id: id.map(|id| Value::from(id).to_string()),
            respond,
            messages: vec![Assembled::default(); rows.min(ROWS_MAX)],
            bytes: 0,
            choices_per_row: choices_per_row.max(1),
            finished: 0,
            has_choices: false,
            pending: Vec::new(),
        }
    }

    /// A response that is not streamed.
    pub(super) fn whole(mut self, json: &[u8]) -> Bytes {
        let mut out = Vec::with_capacity(json.len());
        self.chunk(json, &mut out);
        self.record();
        out.into()
    }

    /// The lines of server-sent events that `bytes` completes.
    pub(super) fn events(&mut self, bytes: &[u8]) -> Bytes {
        let mut out = Vec::with_capacity(bytes.len());
        for part in bytes.split_inclusive(|byte| *byte == b'\n') {
            if self.pending.is_empty() && part.ends_with(b"\n") {
                self.line(part, &mut out);
                continue;
            }
            self.pending.extend_from_slice(part);
            if part.ends_with(b"\n") {
                let line = std::mem::take(&mut self.pending);
                self.line(&line, &mut out);
            } else if self.pending.len() > LINE_BYTES_MAX {
                self.respond = None;
                out.append(&mut self.pending);
            }
        }
        out.into()
    }

    /// What is left when a stream ends without an error.
    pub(super) fn end(mut self) -> Bytes {
        let (line, mut out) = (std::mem::take(&mut self.pending), Vec::new());
        self.line(&line, &mut out);
        self.record();
        out.into()
    }

    fn line(&mut self, line: &[u8], out: &mut Vec<u8>) {
        let Some(data) = line.strip_prefix(b"data:") else {
            return out.extend_from_slice(line);
        };
        out.extend_from_slice(b"data:");
        self.chunk(data, out);
        // Before the client sees the end, after which it may disconnect or send a label.
        if self.finished >= self.messages.len() || data.trim_ascii() == b"[DONE]" {
            self.record();
        }
    }

    fn chunk(&mut self, json: &[u8], out: &mut Vec<u8>) {
        let Ok(chunk) = serde_json::from_slice::<Chunk<'_>>(json) else {
            return out.extend_from_slice(json);
        };
        if chunk.error.is_some() {
            self.respond = None;
        }
        let (status, output) = match &chunk.response {
            Value::Null => (&chunk.status, chunk.output.as_ref()),
            response => (&response["status"], response.get("output")),
        };
        let is_final =
            status == "completed" || status == "incomplete" || status.is_null() && chunk.response.is_null();
        if let Some(respond) = self
            .respond
            .take_if(|_| is_final && output.is_some_and(Value::is_array))
        {
            respond(&[json!({ "output": output })]);
        }
        chunk
            .choices
            .into_iter()
            .flatten()
            .for_each(|choice| self.add(choice));
        match chunk
            .id
            .and_then(|id| around(json, id.get()))
            .zip(self.id.as_ref())
        {
            Some(((before, after), id)) => {
                for part in [before, id.as_bytes(), after] {
                    out.extend_from_slice(part);
                }
            }
            None => out.extend_from_slice(json),
        }
    }

    fn add(&mut self, choice: Choice) {
        let index = choice.index.unwrap_or(0);
        let is_first = index.is_multiple_of(self.choices_per_row);
        let Some(message) = self
            .messages
            .get_mut(index / self.choices_per_row)
            .filter(|_| is_first)
        else {
            return;
        };
        self.has_choices = true;
        let reason = choice.finish_reason.unwrap_or_default();
        self.finished += usize::from(!reason.is_empty());
        self.respond.take_if(|_| FAILED.contains(&reason.as_str()));
        if self.respond.is_some() && self.bytes < ASSEMBLED_BYTES_MAX {
            let text = || Message {
                content: choice.text.into(),
                ..Message::default()
            };
            self.bytes += message.add(choice.delta.or(choice.message).unwrap_or_else(text));
        }
    }

    fn record(&mut self) {
        if let Some(respond) = self.respond.take().filter(|_| self.has_choices) {
            respond(&Vec::from_iter(self.messages.drain(..).map(Assembled::message)));
        }
    }
}

/// The bytes before and after a part that is borrowed from `whole`.
fn around<'a>(whole: &'a [u8], part: &str) -> Option<(&'a [u8], &'a [u8])> {
    let start = part.as_ptr().addr().checked_sub(whole.as_ptr().addr())?;
    Some((whole.get(..start)?, whole.get(start + part.len()..)?))
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{Receiver, channel};

    use super::*;

    fn completion(rows: usize, choices: usize) -> (Completion, Receiver<Vec<Value>>) {
        let (sender, recorded) = channel();
        let respond = move |messages: &[Value]| {
            sender
                .send(
                    messages
                        .iter()
                        .map(|message| message["content"][0].clone())
                        .collect(),
                )
                .unwrap()
        };
        (
            Completion::new(Some("a\"b"), Some(Box::new(respond)), rows, choices),
            recorded,
        )
    }

    #[test]
    fn a_stream_is_rewritten_and_assembled_however_it_is_split() {
        let stream = concat!(
            ": keep-alive\r\n\r\n",
            r#"data: {"choices":[{"delta":{"content":" Zü","tool_calls":[{"id":"call"}]}}], "id" : "OLD"}"#,
            "\r\n\r\n",
            r#"data:{"id":"OLD","choices":[{"index":1,"delta":{"content":"no"},"finish_reason":"stop"}]}"#,
            "\n\n",
            r#"data: {"id":"OLD","choices":[{"index":0,"delta":{"content":"rich"},"finish_reason":null}]}"#,
            "\n\ndata: [DONE]"
        );
        for size in 1..=stream.len() {
            let (mut completion, recorded) = completion(1, 2);
            let mut out: Vec<u8> = stream
                .as_bytes()
                .chunks(size)
                .flat_map(|part| completion.events(part))
                .collect();
            out.extend(completion.end());
            assert_eq!(String::from_utf8(out).unwrap(), stream.replace("OLD", "a\\\"b"));
            assert_eq!(recorded.try_recv().unwrap(), [" Zürich"]);
        }
    }

    #[test]
    fn each_prompt_of_a_batch_has_its_first_choice() {
        let (completion, recorded) = completion(2, 2);
        let choice = |index: usize| json!({ "index": index, "text": index.to_string() });
        let body = json!({ "choices": ([3, 2, 1, 0, usize::MAX - 1].map(choice)) }).to_string();
        assert_eq!(completion.whole(body.as_bytes()), body);
        assert_eq!(recorded.try_recv().unwrap(), ["0", "2"]);
    }

    #[test]
    fn a_failed_or_abandoned_completion_has_no_response() {
        let start = "data: {\"choices\":[{\"text\":\"a\"}]}\n\n";
        let (mut failed, recorded) = completion(1, 1);
        failed.events(format!("{start}data: {{\"error\":{{}}}}\n\ndata: [DONE]\n\n").as_bytes());
        assert!(recorded.try_recv().is_err());
        let (mut abandoned, recorded) = completion(1, 1);
        abandoned.events(start.as_bytes());
        drop(abandoned);
        assert!(recorded.try_recv().is_err());
        let (unreadable, recorded) = completion(1, 1);
        assert_eq!(unreadable.whole(b"<html>"), "<html>");
        assert!(recorded.try_recv().is_err());
    }
}
