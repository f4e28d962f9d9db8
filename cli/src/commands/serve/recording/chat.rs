//! What `serve --feedback` stores of a chat besides its text.

use std::sync::Once;

use fieldmark_prompts::chat::{self, Chat};
use fieldmark_results::traffic::{INPUT_BYTES_MAX, Sample, TEXT_BYTES_MAX};
use fieldmark_tensors::{Tensor, packed};
use serde::Serialize;
use serde_json::Value;

use crate::args::serve::Serve;

/// How chats are recorded.
#[derive(Debug, Clone, Serialize)]
pub(super) struct Options {
    /// Whether the whole request is stored.
    context: bool,
    /// The field of a JSON response that holds the prediction.
    field: Option<String>,
}

impl Options {
    pub(super) fn of(args: &Serve) -> Self {
        Self {
            context: args.feedback_context,
            field: args.feedback_field.clone(),
        }
    }

    pub(super) fn describe(&self) -> &'static str {
        match self.context {
            true => "the whole request is stored, with system prompt, earlier turns, tools and images",
            false => {
                "only the last user message is stored; --feedback-context stores the whole request, for replay"
            }
        }
    }

    /// Adds the rest of a request to the inputs of its samples. Their ids do not depend on it, so the calls of a tool loop are one
    /// prediction.
    pub(super) fn attach(&self, samples: &mut [Sample], body: &str) {
        static WARNING: Once = Once::new();
        let mut chat = Chat::new(body, self.context, self.field.clone());
        for sample in samples.iter_mut().filter(|sample| !sample.input.is_empty()) {
            let text = packed::decode(std::mem::take(&mut sample.input).into()).unwrap_or_default();
            let encode = |chat: &Chat| {
                let rest = [Tensor::texts(chat::NAME, [1], [chat.to_json()])];
                packed::encode(&[text.as_slice(), &rest].concat())
                    .filter(|input| input.len() <= INPUT_BYTES_MAX)
            };
            sample.input = encode(&chat).unwrap_or_else(|| {
                chat.request = None;
                encode(&chat).unwrap_or_default()
            });
        }
        if chat.has_context && chat.request.is_none() {
            WARNING.call_once(|| tracing::warn!(
                "a chat's system prompt or other context was not stored, so it cannot be replayed; --feedback-context stores requests of up to 8 MiB"
            ));
        }
    }

    /// The predictions in the assistant's messages, read as `evaluate` reads them.
    pub(super) fn predictions(&self, messages: &[Value]) -> Tensor {
        let chat = Chat {
            field: self.field.clone(),
            ..Chat::default()
        };
        let prediction = |message| {
            let mut answer = chat.answer(&chat::message_text(message).unwrap_or_default());
            answer.truncate(answer.floor_char_boundary(TEXT_BYTES_MAX));
            answer
        };
        Tensor::texts(
            "text",
            [i64::try_from(messages.len()).unwrap_or(i64::MAX)],
            messages.iter().map(prediction),
        )
    }
}
