//! What the server answers: one JSON object, or server-sent events that each hold one. Both say text, and how many tokens it took.

use bytes::{Bytes, BytesMut};
use serde::Deserialize;
use serde_json::Value;

use super::server::{ANSWER_BYTES_MAX, Reply, Trouble, refusal, too_long};
use crate::status::SharedStatus;

/// Most bytes of an answer's text that are kept.
const TEXT_BYTES_MAX: usize = 16 << 20;

/// The parts of an answer that are looked at, under the names of all endpoints.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Said {
    content: Option<String>,
    choices: Vec<Choice>,
    timings: Option<Timings>,
    usage: Option<Usage>,
    error: Option<Value>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Choice {
    index: u32,
    finish_reason: Option<String>,
    text: Option<String>,
    #[serde(alias = "delta")]
    message: Message,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Message {
    content: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Timings {
    cache_n: u64,
    prompt_n: u64,
    predicted_n: u64,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Usage {
    prompt_tokens: u64,
    completion_tokens: u64,
}

/// An answer that is read. Its tokens are counted when it is dropped, also if it was broken off.
#[derive(Debug)]
pub(super) struct Reading<'a> {
    reply: Reply<'a>,
    status: &'a SharedStatus,
    received: BytesMut,
    /// How far `received` is known to hold no end of an event.
    searched: usize,
    /// Read and written, as the server says at the end; until then an event counts as a token.
    tokens: (u64, u64),
    /// The text so far, of the first choice.
    pub(super) text: String,
    /// Whether a choice ended at a limit of tokens.
    pub(super) is_truncated: bool,
}

impl<'a> Reading<'a> {
    pub(super) fn new(reply: Reply<'a>, status: &'a SharedStatus) -> Self {
        Self {
            reply,
            status,
            received: BytesMut::new(),
            searched: 0,
            tokens: (0, 0),
            text: String::new(),
            is_truncated: false,
        }
    }

    /// Output tokens so far.
    pub(super) fn generated(&self) -> u64 {
        self.tokens.1
    }

    /// The next event as it came, or the whole of an answer that is no stream; nothing at the end.
    pub(super) async fn next(&mut self) -> Result<Option<Bytes>, Trouble> {
        if !self.reply.is_stream {
            let whole = self.reply.whole().await?;
            self.note(&whole)?;
            return Ok(Some(whole).filter(|whole| !whole.is_empty()));
        }
        loop {
            if let Some(end) = event_end(&self.received, self.searched) {
                let event = self.received.split_to(end).freeze();
                self.searched = 0;
                self.note(event.strip_prefix(b"data:").unwrap_or_default())?;
                return Ok(Some(event));
            }
            self.searched = self.received.len().saturating_sub(1);
            match self.reply.next().await? {
                None => return Ok(None),
                Some(bytes) if self.received.len() + bytes.len() > ANSWER_BYTES_MAX => return Err(too_long()),
                Some(bytes) => self.received.extend_from_slice(&bytes),
            }
        }
    }

    /// What is no such object, as the last event of a stream, says nothing.
    fn note(&mut self, json: &[u8]) -> Result<(), Trouble> {
        self.reply.note_heard();
        let said: Said = serde_json::from_slice(json).unwrap_or_default();
        if let Some(error) = said.error {
            let status = error.get("code").and_then(Value::as_u64);
            let status = status.and_then(|status| u16::try_from(status).ok());
            return Err(refusal(
                status.unwrap_or(500),
                &serde_json::json!({ "error": error }),
            ));
        }
        let is_truncated = |choice: &Choice| choice.finish_reason.as_deref() == Some("length");
        self.is_truncated |= said.choices.iter().any(is_truncated);
        let first = said.choices.into_iter().find(|choice| choice.index == 0);
        let text = first.and_then(|choice| choice.text.or(choice.message.content));
        if let Some(text) = text.or(said.content).filter(|text| !text.is_empty()) {
            self.tokens.1 = self.tokens.1.saturating_add(1);
            if self.text.len() + text.len() <= TEXT_BYTES_MAX {
                self.text.push_str(&text);
            }
        }
        self.tokens = match (said.usage, said.timings) {
            (Some(usage), _) => (usage.prompt_tokens, usage.completion_tokens),
            (None, Some(timings)) => (
                timings.cache_n.saturating_add(timings.prompt_n),
                timings.predicted_n,
            ),
            (None, None) => self.tokens,
        };
        Ok(())
    }
}

impl Drop for Reading<'_> {
    fn drop(&mut self) {
        let (read, written) = self.tokens;
        self.status.update(|status| {
            status.tokens_read = status.tokens_read.saturating_add(read);
            status.tokens_written = status.tokens_written.saturating_add(written);
        });
    }
}

/// Where the first event ends, with its empty line.
fn event_end(bytes: &[u8], from: usize) -> Option<usize> {
    let at = bytes.get(from..)?.windows(2).position(|pair| pair == b"\n\n")?;
    Some(from + at + 2)
}
