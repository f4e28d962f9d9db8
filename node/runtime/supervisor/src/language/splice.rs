//! Joins the streams of several rounds of generation into one, with one id, one end and one count of tokens.

use bytes::Bytes;
use serde_json::Value;

/// The part of a response that its client has received.
#[derive(Debug, Default)]
pub(super) struct Sent {
    pub(super) content: String,
    pub(super) reasoning: String,
}

impl Sent {
    /// The text that a prompt must end with to continue it.
    pub(super) fn end(&self) -> &str {
        match self.content.trim() {
            "" => self.reasoning.trim(),
            content => content,
        }
    }
}

/// The state of one stream.
#[derive(Debug, Default)]
pub(super) struct Splice {
    pub(super) sent: Sent,
    /// Events that are sent only if this round is the last: its end, and tool calls, which cannot be continued.
    pub(super) held: Vec<Bytes>,
    /// Tokens of the client's own prompt.
    prompt_tokens: u64,
    /// `id` and `created` of the first event.
    identity: Option<[(&'static str, Value); 2]>,
    rounds: u32,
    may_continue: bool,
}

impl Splice {
    pub(super) fn new(prompt_tokens: u32) -> Self {
        Self {
            prompt_tokens: prompt_tokens.into(),
            ..Self::default()
        }
    }

    pub(super) fn begin_round(&mut self, may_continue: bool) {
        self.held.clear();
        self.rounds += 1;
        self.may_continue = may_continue;
    }

    /// What to send now for an event of the server.
    pub(super) fn pass(&mut self, mut event: Bytes) -> Option<Bytes> {
        let data = event.strip_prefix(b"data:").unwrap_or_default();
        let mut chunk: Value = serde_json::from_slice(data).unwrap_or_default();
        if chunk.is_object() {
            let field = |name| (name, chunk.get(name).cloned().unwrap_or_default());
            self.identity.get_or_insert_with(|| ["id", "created"].map(field));
            if self.rounds > 1 {
                self.rewrite(&mut chunk);
                event = format!("data: {chunk}\n\n").into();
            }
        }
        let text = |path| chunk.pointer(path).and_then(Value::as_str).unwrap_or_default();
        let calls = chunk.pointer("/choices/0/delta/tool_calls");
        let is_provisional =
            text("/choices/0/finish_reason") == "length" || calls.is_some_and(Value::is_array);
        if !self.held.is_empty() || (self.may_continue && is_provisional) {
            self.held.push(event);
            return None;
        }
        self.sent.content.push_str(text("/choices/0/text"));
        self.sent.content.push_str(text("/choices/0/delta/content"));
        self.sent
            .reasoning
            .push_str(text("/choices/0/delta/reasoning_content"));
        Some(event)
    }

    /// Makes a chunk of a later round part of the first round's response.
    fn rewrite(&self, chunk: &mut Value) {
        for (name, value) in self.identity.iter().flatten() {
            if let Some(field) = chunk.get_mut(name) {
                field.clone_from(value);
            }
        }
        // Clients concatenate the strings of all deltas.
        if let Some(Value::Object(delta)) = chunk.pointer_mut("/choices/0/delta") {
            delta.remove("role");
        }
        let total = chunk.pointer("/usage/total_tokens").and_then(Value::as_u64);
        let cached = chunk.pointer("/usage/prompt_tokens_details/cached_tokens");
        let cached = cached.and_then(Value::as_u64).unwrap_or(0);
        let counts = [
            ("/usage/prompt_tokens", self.prompt_tokens),
            (
                "/usage/completion_tokens",
                total.unwrap_or(0).saturating_sub(self.prompt_tokens),
            ),
            (
                "/usage/prompt_tokens_details/cached_tokens",
                cached.min(self.prompt_tokens),
            ),
        ];
        for (path, count) in counts {
            if let Some(field) = chunk.pointer_mut(path) {
                *field = count.into();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn pass(splice: &mut Splice, chunk: &Value) -> Option<Value> {
        let event = splice.pass(format!("data: {chunk}\n\n").into())?;
        serde_json::from_slice(&event[5..]).ok()
    }

    fn delta(id: &str, delta: Value) -> Value {
        json!({ "id": id, "choices": [{ "delta": delta }] })
    }

    #[test]
    fn rounds_become_one_stream_without_the_tool_call_that_was_cut() {
        let mut splice = Splice::new(10);
        splice.begin_round(true);
        for sent in [json!({ "reasoning_content": "so" }), json!({ "content": "A" })] {
            let chunk = delta("first", sent);
            assert_eq!(pass(&mut splice, &chunk), Some(chunk));
        }
        assert_eq!(
            pass(&mut splice, &delta("first", json!({ "tool_calls": [] }))),
            None
        );
        assert_eq!(splice.pass("data: [DONE]\n\n".into()), None);
        splice.begin_round(false);
        let next = pass(
            &mut splice,
            &delta("second", json!({ "role": "assistant", "content": "B" })),
        );
        assert_eq!(next, Some(delta("first", json!({ "content": "B" }))));
        let usage = |prompt, completion| json!({ "usage": { "prompt_tokens": prompt, "completion_tokens": completion, "total_tokens": 13 } });
        assert_eq!(pass(&mut splice, &usage(12, 1)), Some(usage(10, 3)));
        assert!(splice.held.is_empty());
        assert_eq!((splice.sent.end(), splice.sent.reasoning.as_str()), ("AB", "so"));
    }
}
