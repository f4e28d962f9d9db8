//! Replaying recorded chats. A model that generates text gets a request with its context, or not at all.
//!
//! Isolated mode cannot send a context: the chat template would see the record, and earlier turns are output of the served model,
//! which may remember other records. Whether a request is replayed depends only on itself, the task and the mode.

use fieldmark_node_core::io::CommandError;
use fieldmark_node_core::served;
use fieldmark_prediction::{Decoder, Prediction, Request};
use fieldmark_prompts::chat::{self, Chat, Fields};
use fieldmark_protocol::machine::Read;
use fieldmark_protocol::task::Task;
use fieldmark_serving::{Failure, Kind, Model};
use fieldmark_tensors::Tensor;
use serde_json::{Value, json};

use super::private::ask;
use crate::services::handle::NodeHandle;
use crate::services::traffic::chat::{missing_context, strip};

/// What the models of a series can get of a chat.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    /// None generates free text, so they take the last user message whatever else is stored.
    TextOnly,
    Isolated,
    Trusted,
}

impl Mode {
    pub(crate) fn of(node: &NodeHandle, task: &Task, is_trusted: bool) -> Self {
        let mut releases = task
            .statistics
            .releases
            .iter()
            .filter(|_| !task.reports_ratings());
        match releases.any(|id| {
            node.runners
                .signature(*id)
                .is_ok_and(|signature| signature.writes())
        }) {
            false => Self::TextOnly,
            true if is_trusted => Self::Trusted,
            true => Self::Isolated,
        }
    }

    /// What a company should know before it joins.
    pub(crate) fn warning(self) -> Option<String> {
        let further = match self {
            Self::TextOnly => return None,
            Self::Isolated => " and join with --trust-models",
            Self::Trusted => "",
        };
        Some(format!(
            "chats with a system prompt, earlier turns or tools count as unlabelled, unless you serve with --feedback-context{further}"
        ))
    }
}

/// How one member of a window is replayed.
#[derive(Debug, Default)]
pub(super) struct Replay {
    chat: Option<Chat>,
    request: Option<Fields>,
}

impl Replay {
    /// Takes the chat out of a member's inputs. `None` if the member must count as unlabelled.
    pub(super) fn of(
        store: &dyn Read,
        kept: &served::Prediction,
        inputs: &mut Vec<Tensor>,
        mode: Mode,
    ) -> Option<Self> {
        let chat = strip(inputs);
        let request = match mode {
            Mode::TextOnly => return Some(Self::default()),
            _ if missing_context(store, kept, chat.as_ref()).is_some() => return None,
            Mode::Isolated if chat.as_ref().is_some_and(|chat| chat.has_context) => return None,
            Mode::Isolated => None,
            Mode::Trusted => chat.as_ref().and_then(Chat::replayed),
        };
        Some(Self { chat, request })
    }

    /// As [`ask`], but the response to a chat is read as it was when the chat was recorded.
    pub(super) async fn ask(
        &self,
        model: &Model,
        decoder: &Decoder,
        mut request: Request,
    ) -> Result<Option<Vec<Prediction>>, CommandError> {
        let (Some(chat), Decoder::Text) = (&self.chat, decoder) else {
            return ask(model, decoder, request).await;
        };
        match Box::pin(self.generate(model, std::mem::take(&mut request.inputs))).await {
            Err(failure) if failure.kind == Kind::Unavailable => {
                Err(CommandError::new("runner", failure.message))
            }
            text => Ok(text.ok().flatten().and_then(|text| {
                decoder
                    .decode(&[Tensor::texts("text", [1], [chat.answer(&text)])], 1)
                    .ok()
            })),
        }
    }

    async fn generate(&self, model: &Model, inputs: Vec<Tensor>) -> Result<Option<String>, Failure> {
        let Some(request) = &self.request else {
            let outputs = model.infer(inputs).await?;
            let text = outputs.iter().flat_map(Tensor::text_elements).next();
            return Ok(text.map(|text| String::from_utf8_lossy(text).into_owned()));
        };
        // Without the prompt cache, a response does not depend on the request before it.
        let body = request.over(&json!({ "temperature": 0, "seed": 1, "cache_prompt": false }));
        let response: Value =
            serde_json::from_slice(&model.chat(inputs, body.into()).await?).unwrap_or_default();
        Ok(response
            .pointer("/choices/0/message")
            .and_then(chat::message_text))
    }
}

#[cfg(test)]
mod tests {
    use fieldmark_ledger::store::MemoryStore;
    use fieldmark_protocol::ServedId;

    use super::*;
    use crate::services::traffic::Recordable;

    #[test]
    fn a_context_is_sent_in_trusted_mode_or_the_chat_is_not_replayed() {
        let kept =
            served::Prediction::unanswered(ServedId::new([1; 16]), Recordable::upstream("bot").model(), 0);
        let (bare, instructed) = (r#"{"input":"Hi"}"#, r#"{"input":"Hi","instructions":"Sort."}"#);
        for (body, is_stored, sends_request) in [
            (bare, false, [Some(false); 3]),
            (instructed, false, [Some(false), None, None]),
            (instructed, true, [Some(false), None, Some(true)]),
        ] {
            let replay = |mode| {
                let chat = Chat::new(body, is_stored, None).to_json();
                let mut inputs = vec![
                    Tensor::texts("text", [1], ["Hi"]),
                    Tensor::texts(chat::NAME, [1], [chat]),
                ];
                let replay = Replay::of(&MemoryStore::default(), &kept, &mut inputs, mode);
                assert_eq!(inputs.len(), 1);
                replay.map(|replay| replay.request.is_some())
            };
            assert_eq!(
                [Mode::TextOnly, Mode::Isolated, Mode::Trusted].map(replay),
                sends_request,
                "{body}"
            );
        }
    }
}
