//! What is stored of a chat besides its text, and whether that is enough to replay it.

use fieldmark_node_core::served;
use fieldmark_prompts::chat::{self, Chat};
use fieldmark_protocol::machine::Read;
use fieldmark_tensors::Tensor;

const OMITTED: &str = "they had a system prompt, earlier turns, tools, images or a response format that was not stored; record \
    with --feedback-context (up to 8 MiB a request), or supply the prompt with --task";
const STATEFUL: &str =
    "they rely on a conversation, prompt, file or built-in tool that only their server has";
const UNKNOWN: &str = "an earlier version recorded them without noting whether they had a system prompt; supply the prompt with --task";

/// Removes what was recorded of a chat besides its text, which leaves the model's inputs.
pub(crate) fn strip(inputs: &mut Vec<Tensor>) -> Option<Chat> {
    let stored = inputs.pop_if(|last| last.name == chat::NAME)?;
    Some(Chat::from_json(stored.text_elements().first()?))
}

/// Why a stored request cannot be sent to a model that generates text, if it cannot.
pub(crate) fn missing_context(
    store: &dyn Read,
    kept: &served::Prediction,
    chat: Option<&Chat>,
) -> Option<&'static str> {
    let Some(chat) = chat else {
        // All that an upstream model serves is chats.
        let model = served::model(store, &kept.release).ok()??;
        let is_upstream = model.version.is_empty() && model.manifest.is_none() && model.is_free_text();
        return (is_upstream && !kept.is_logged()).then_some(UNKNOWN);
    };
    let why = if chat.request.is_some() { STATEFUL } else { OMITTED };
    (chat.has_context && chat.replayed().is_none()).then_some(why)
}
