//! Conversations as data, as models are tuned with them: the last message is the right answer to those before it.

use serde_json::Value;

use crate::{Message, Record, Role};

/// What is asked, and the right answer.
pub(crate) struct Conversation {
    pub(crate) asked: Vec<Message>,
    pub(crate) answer: String,
}

/// The conversation in a cell; `None` where there is none that ends with an answer.
pub(crate) fn of(record: &Record, column: &str) -> Option<Conversation> {
    let cell = record.fields.get(column)?;
    let mut asked: Vec<Message> = match cell {
        Value::String(text) => serde_json::from_str(text).ok()?,
        other => serde_json::from_value(other.clone()).ok()?,
    };
    let last = asked.pop()?;
    let is_answered = last.role == Role::Assistant && !last.content.trim().is_empty() && !asked.is_empty();
    is_answered.then(|| Conversation {
        asked,
        answer: last.content.trim().to_owned(),
    })
}
