//! A completion on its way to the client of a server that records: its `id` becomes the request id, so that a label can name it,
//! and its text is assembled for the recorder. All other bytes are passed on as they are.

use bytes::Bytes;
use fieldmark_results::traffic::{ROWS_MAX, TEXT_BYTES_MAX};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;
use serde_json::value::RawValue;

use crate::{Respond, Tag, Tensor};

/// The longest line of a stream that is examined.
const LINE_BYTES_MAX: usize = 4 << 20;

/// A whole response, or one event of a stream.
#[derive(Deserialize)]
struct Chunk<'a> {
    #[serde(borrow)]
    id: Option<&'a RawValue>,
    choices: Option<Vec<Choice>>,
    error: Option<IgnoredAny>,
}

#[derive(Deserialize)]
struct Choice {
    index: Option<usize>,
    text: Option<String>,
    message: Option<Message>,
    delta: Option<Message>,
    finish_reason: Option<String>,
}

#[derive(Deserialize)]
struct Message {
    #[serde(default)]
    content: Value,
}

/// The state of one completion.
pub(super) struct Completion {
    /// The request id as a JSON string.
    id: String,
    /// Taken once the response is complete or has failed.
    respond: Option<Respond>,
    /// The text of the first choice for each prompt.
    texts: Vec<String>,
    /// The request's `n`.
    choices_per_row: usize,
    /// The number of `texts` that are complete.
    finished: usize,
    /// Whether a choice has been seen.
    has_choices: bool,
    /// The start of a line whose end has not arrived.
    pending: Vec<u8>,
}

impl Completion {
    /// For a request with `rows` prompts, each of which gets `choices_per_row` choices.
    pub(super) fn new(tag: &Tag, respond: Option<Respond>, rows: usize, choices_per_row: usize) -> Self {
        Self {
            id: Value::from(tag.id.as_str()).to_string(),
            respond,
            texts: vec![String::new(); rows.min(ROWS_MAX)],
            choices_per_row: choices_per_row.max(1),
            finished: 0,
            has_choices: false,
            pending: Vec::new(),
        }
    }

    /// A response that is not streamed.
    pub(super) fn whole(mut self, json: &[u8]) -> Bytes {
        let mut out = Vec::with_capacity(json.len() + self.id.len());
        self.chunk(json, &mut out);
        self.record();
        out.into()
    }

    /// The lines of server-sent events that `bytes` completes.
    pub(super) fn events(&mut self, bytes: &[u8]) -> Bytes {
        let mut out = Vec::with_capacity(bytes.len() + self.id.len());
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
        if self.finished >= self.texts.len() || data.trim_ascii() == b"[DONE]" {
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
        chunk
            .choices
            .into_iter()
            .flatten()
            .for_each(|choice| self.add(choice));
        match chunk.id.and_then(|id| around(json, id.get())) {
            Some((before, after)) => {
                for part in [before, self.id.as_bytes(), after] {
                    out.extend_from_slice(part);
                }
            }
            None => out.extend_from_slice(json),
        }
    }

    fn add(&mut self, choice: Choice) {
        let index = choice.index.unwrap_or(0);
        let is_first = index.is_multiple_of(self.choices_per_row);
        let Some(text) = self
            .texts
            .get_mut(index / self.choices_per_row)
            .filter(|_| is_first)
        else {
            return;
        };
        self.has_choices = true;
        self.finished += usize::from(choice.finish_reason.is_some_and(|reason| !reason.is_empty()));
        let message = choice.delta.or(choice.message);
        let content = message.as_ref().and_then(|message| message.content.as_str());
        if self.respond.is_some() && text.len() < TEXT_BYTES_MAX {
            text.push_str(content.or(choice.text.as_deref()).unwrap_or_default());
        }
    }

    fn record(&mut self) {
        if let Some(respond) = self.respond.take().filter(|_| self.has_choices) {
            let rows = i64::try_from(self.texts.len()).unwrap_or(i64::MAX);
            respond(&[Tensor::texts(
                "text",
                [rows],
                self.texts.iter().map(|text| text.trim()),
            )]);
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

    fn completion(rows: usize, choices: usize) -> (Completion, Receiver<Vec<Bytes>>) {
        let (sender, recorded) = channel();
        let respond = move |outputs: &[Tensor]| sender.send(outputs[0].text_elements().to_vec()).unwrap();
        let (id, slice, persons) = ("a\"b".to_owned(), None, crate::Persons::All(None));
        (
            Completion::new(
                &Tag { id, slice, persons },
                Some(Box::new(respond)),
                rows,
                choices,
            ),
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
            assert_eq!(recorded.try_recv().unwrap(), ["Zürich"]);
        }
    }

    #[test]
    fn each_prompt_of_a_batch_has_its_first_choice() {
        let (completion, recorded) = completion(2, 2);
        let choice = |index: usize| serde_json::json!({ "index": index, "text": index.to_string() });
        let body = serde_json::json!({ "choices": ([3, 2, 1, 0, usize::MAX - 1].map(choice)) }).to_string();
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
