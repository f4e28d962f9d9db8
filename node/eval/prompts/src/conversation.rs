//! Conversations as fine-tuning data: the last message is the reference response to the messages before it.
//!
//! The formats of OpenAI, Anthropic, Gemini and ShareGPT are read, as lists or as strings. Only text is supported.

use serde_json::Value;

use crate::{Message, Record, Role, Task, answer::without_reasoning, record::structured};

/// Keys of a message's role.
const ROLE_KEYS: [&str; 3] = ["role", "from", "speaker"];
/// Keys of a message's content.
const CONTENT_KEYS: [&str; 4] = ["content", "value", "text", "parts"];
/// Columns with the system prompt of a conversation that has none of its own.
const SYSTEM_COLUMNS: [&str; 2] = ["system", "system_prompt"];
/// Columns with the tools that a conversation offered to its model.
const TOOL_COLUMNS: [&str; 2] = ["tools", "functions"];

impl Task {
    /// How many of these records are conversations that define tools, if any are.
    #[must_use]
    pub fn unsent_tools(&self, records: &[Record]) -> Option<usize> {
        self.conversation_column()?;
        let has_tools = |record: &&Record| {
            TOOL_COLUMNS
                .iter()
                .filter_map(|column| record.cell(column))
                .any(|tools| tools != "[]")
        };
        let count = records.iter().filter(has_tools).count();
        (count > 0).then_some(count)
    }

    /// Why records are skipped if they are not [complete](Self::is_complete).
    #[must_use]
    pub fn incomplete_reason(&self) -> &'static str {
        match self.conversation_column() {
            Some(_) => "have no usable conversation (text only, without tool calls)",
            None => "are missing a prompt field",
        }
    }
}

/// A prompt with its reference response.
pub(crate) struct Conversation {
    pub(crate) asked: Vec<Message>,
    /// Without reasoning, and only the result of a solution that ends in `#### 42`.
    pub(crate) answer: String,
    /// Whether `answer` is the result of such a solution.
    pub(crate) is_result: bool,
}

/// The conversation in a cell; `None` if [`read`] fails.
pub(crate) fn of(record: &Record, column: &str) -> Option<Conversation> {
    read(record, column).ok()
}

/// Whether a cell is a list of messages, supported or not, that does not end with the user's.
pub(crate) fn is_answered(record: &Record, column: &str) -> bool {
    let cell = record.fields.get(column).map(structured);
    match cell.as_deref().and_then(Value::as_array).map(Vec::as_slice) {
        Some([.., _, last]) => field(last, &ROLE_KEYS).is_some() && role(last) != Ok(Role::User),
        _ => false,
    }
}

/// The conversation in a cell.
///
/// # Errors
/// Why the cell is not a supported conversation.
pub(crate) fn read(record: &Record, column: &str) -> Result<Conversation, String> {
    let cell = record.fields.get(column).map(structured);
    let messages = cell
        .as_deref()
        .and_then(Value::as_array)
        .ok_or("it is not a list of messages")?;
    let mut asked = messages.iter().map(message).collect::<Result<Vec<_>, _>>()?;
    let last = asked
        .pop()
        .filter(|last| last.role == Role::Assistant && !asked.is_empty());
    let last = last.ok_or("it does not end with the assistant's response to a prompt")?;
    let answer = without_reasoning(&last.content).0;
    if answer.is_empty() {
        return Err("its last message has no response".to_owned());
    }
    let system = SYSTEM_COLUMNS.iter().find_map(|column| record.cell(column));
    if let Some(system) = system.filter(|_| asked.iter().all(|message| message.role != Role::System)) {
        let content = system.into_owned();
        asked.insert(
            0,
            Message {
                role: Role::System,
                content,
            },
        );
    }
    let result = answer.rsplit_once("####").map(|(_, result)| result.trim());
    let result = result.filter(|result| result.replace(',', "").parse::<f64>().is_ok_and(f64::is_finite));
    Ok(Conversation {
        asked,
        answer: result.unwrap_or(answer).to_owned(),
        is_result: result.is_some(),
    })
}

/// The text of a value that is an assistant's message.
pub(crate) fn response(value: &Value) -> Option<String> {
    let message = message(value).ok()?;
    (message.role == Role::Assistant).then_some(message.content)
}

fn message(value: &Value) -> Result<Message, String> {
    let role = role(value)?;
    let calls = field(value, &["tool_calls", "function_call"]);
    if calls.is_some_and(|calls| calls.as_array().is_none_or(|calls| !calls.is_empty())) {
        return Err("tool calls are not supported".to_owned());
    }
    let content = match field(value, &CONTENT_KEYS).ok_or("a message has no content")? {
        Value::Array(parts) => {
            let texts = parts.iter().filter_map(|part| text_of(part).transpose());
            texts.collect::<Result<Vec<_>, _>>()?.join("\n")
        }
        Value::Number(number) => number.to_string(),
        part => text_of(part)?.unwrap_or_default().to_owned(),
    };
    Ok(Message { role, content })
}

fn role(message: &Value) -> Result<Role, String> {
    let name = field(message, &ROLE_KEYS)
        .and_then(Value::as_str)
        .ok_or("a message has no role")?;
    match name.to_lowercase().as_str() {
        "system" | "developer" => Ok(Role::System),
        "user" | "human" | "prompter" => Ok(Role::User),
        "assistant" | "gpt" | "chatgpt" | "model" | "bot" | "chatbot" | "ai" | "bing" | "bard" => {
            Ok(Role::Assistant)
        }
        _ => Err(format!("the role '{name}' is not supported")),
    }
}

/// The text of one part of a message; `None` for reasoning.
pub(crate) fn text_of(part: &Value) -> Result<Option<&str>, String> {
    let kind = part.get("type").and_then(Value::as_str);
    let is_thought = part.get("thought") == Some(&Value::Bool(true));
    if is_thought || matches!(kind, Some("thinking" | "redacted_thinking" | "reasoning")) {
        return Ok(None);
    }
    let text = part.as_str().or_else(|| field(part, &CONTENT_KEYS)?.as_str());
    match text.filter(|_| kind.is_none_or(|kind| kind.ends_with("text"))) {
        Some(text) => Ok(Some(text)),
        None => Err(format!(
            "content of type '{}' is not supported, only text",
            kind.unwrap_or("unknown")
        )),
    }
}

/// The first of these fields that is not null. Parquet stores absent fields as null.
fn field<'a>(value: &'a Value, keys: &[&str]) -> Option<&'a Value> {
    keys.iter()
        .filter_map(|key| value.get(key))
        .find(|field| !field.is_null())
}
