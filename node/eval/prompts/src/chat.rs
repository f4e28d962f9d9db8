//! Recorded chats: what is stored of a request besides its prompt, how it is sent again, and how its response is read. Recording,
//! `evaluate` and feedback series all use this code, so that they agree.

mod responses;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use serde_json::{Value, json};

use crate::answer::without_reasoning;
use crate::{Message, Parameters, Question, Record, Role, conversation, json};

/// The name of the stored tensor, and of the dataset column, that holds a [`Chat`] as JSON.
pub const NAME: &str = "fieldmark_chat";

/// Fields that instruct or constrain the model. Every `guided_*` field of vLLM does too.
const CONTEXT: [&str; 12] = [
    "tools",
    "functions",
    "response_format",
    "grammar",
    "json_schema",
    "structured_outputs",
    "logit_bias",
    "documents",
    "data_sources",
    "chat_template",
    "web_search_options",
    "prediction",
];
/// Fields about delivery, storage and the caller, which a replay does not send.
const NOT_REPLAYED: [&str; 11] = [
    "model",
    "stream",
    "stream_options",
    "n",
    "slice",
    "store",
    "metadata",
    "user",
    "safety_identifier",
    "prompt_cache_key",
    "service_tier",
];
const TOKEN_LIMITS: [&str; 2] = ["max_completion_tokens", "max_tokens"];

/// The fields of a JSON object, each as it was written: the order of a schema's properties is the order in which they are generated.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fields(BTreeMap<String, String>);

impl Fields {
    /// Whether there are none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The JSON text of an object with these fields, and with the other fields of `defaults`.
    #[must_use]
    pub fn over(&self, defaults: &Value) -> String {
        let defaults = defaults.as_object().into_iter().flatten();
        let mut all = BTreeMap::from_iter(defaults.map(|(name, value)| (name.clone(), value.to_string())));
        all.extend(self.0.clone());
        let members = all
            .into_iter()
            .map(|(name, value)| format!("{}:{value}", Value::from(name)));
        format!("{{{}}}", Vec::from_iter(members).join(","))
    }

    /// Null counts as absent.
    fn parse(object: &str) -> Option<Self> {
        let fields: BTreeMap<String, Option<&RawValue>> = serde_json::from_str(object).ok()?;
        let present = fields
            .into_iter()
            .filter_map(|(name, value)| Some((name, value?.get().to_owned())));
        Some(Self(present.collect()))
    }

    fn take(&mut self, name: &str) -> Value {
        self.0
            .remove(name)
            .and_then(|text| serde_json::from_str(&text).ok())
            .unwrap_or_default()
    }

    /// Whether the model gets more than the text of one user message.
    fn has_context(mut self) -> bool {
        let messages = self.take("messages");
        let is_text = |part: &Value| part.get("text").is_some();
        let is_bare = matches!(messages.as_array().map(Vec::as_slice), Some([only])
            if only["role"] == "user" && only["content"].as_array().into_iter().flatten().all(is_text));
        let is_set = |name: &&str| match self.take(name) {
            Value::Array(items) => !items.is_empty(),
            value => !value.is_null() && value != json!({}) && value != json!({ "type": "text" }),
        };
        !is_bare || CONTEXT.iter().any(is_set) || self.0.keys().any(|name| name.starts_with("guided_"))
    }
}

/// What is stored of a request besides the text of its last user message.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Chat {
    /// Whether it had a system prompt, earlier turns, tools, images or a response format.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_context: bool,
    /// The body of the request to the Chat Completions or Responses API.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub request: Option<String>,
    /// The field of a JSON response that holds the prediction.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub field: Option<String>,
}

impl Chat {
    /// Describes the body of a request, and keeps it if `stores_request`.
    #[must_use]
    pub fn new(body: &str, stores_request: bool, field: Option<String>) -> Self {
        let fields = Fields::parse(body).unwrap_or_default();
        let has = |name: &str| fields.0.contains_key(name);
        // A text completion is its prompt, and its body may hold those of other rows.
        if !has("messages") && !has("input") {
            return Self {
                has_context: has("suffix"),
                request: None,
                field,
            };
        }
        Self {
            has_context: completion(fields).is_none_or(Fields::has_context),
            request: stores_request.then(|| body.to_owned()),
            field,
        }
    }

    /// Reads [`Self::to_json`]. What cannot be read counts as a chat whose context is lost.
    #[must_use]
    pub fn from_json(json: &[u8]) -> Self {
        serde_json::from_slice(json).unwrap_or(Self {
            has_context: true,
            ..Self::default()
        })
    }

    /// Its stored form.
    #[must_use]
    pub fn to_json(&self) -> String {
        json!(self).to_string()
    }

    /// The chat completion to send, without a model. `None` if the request is not stored, or relies on its server's state or tools.
    #[must_use]
    pub fn replayed(&self) -> Option<Fields> {
        completion(Fields::parse(self.request.as_ref()?)?)
    }

    /// The prediction in a response: its text without reasoning, or the value of [`Self::field`] if it has that.
    #[must_use]
    pub fn answer(&self, response: &str) -> String {
        let text = without_reasoning(response).0;
        let selected = self.field.as_ref().and_then(|path| {
            let found = json::found(text)?;
            let value = found
                .get(path)
                .or_else(|| found.pointer(&format!("/{}", path.replace('.', "/"))))?;
            Some(
                value
                    .as_str()
                    .map_or_else(|| value.to_string(), |text| text.trim().to_owned()),
            )
        });
        selected.unwrap_or_else(|| text.to_owned())
    }

    pub(crate) fn of(record: &Record) -> Option<Self> {
        Some(Self::from_json(record.cell(NAME)?.as_bytes()))
    }

    /// The stored request with its own sampling parameters, and `evaluate`'s defaults for those that it does not set.
    pub(crate) fn question(&self, prompt: String, repetition: u32) -> Option<Question> {
        let (mut recorded, defaults) = (self.replayed()?, Parameters::default());
        let limit = TOKEN_LIMITS
            .map(|name| recorded.take(name))
            .iter()
            .find_map(Value::as_u64);
        let parameters = Parameters {
            temperature: recorded
                .take("temperature")
                .as_f64()
                .unwrap_or(defaults.temperature),
            top_p: recorded.take("top_p").as_f64(),
            seed: recorded.take("seed").as_u64().unwrap_or(defaults.seed),
            max_tokens: limit.and_then(|limit| limit.try_into().ok()),
            ..defaults
        };
        Some(Question {
            messages: vec![Message {
                role: Role::User,
                content: prompt,
            }],
            parameters,
            schema: None,
            wants_likely: false,
            repetition,
            recorded,
        })
    }
}

/// The text of an assistant's message, or of the `output` of a Response, without the parts that are reasoning. If the model calls
/// a tool, it is `{"arguments": …, "name": …}`, or a list of these for several calls.
#[must_use]
pub fn message_text(message: &Value) -> Option<String> {
    let items = |name: &str| message[name].as_array().into_iter().flatten();
    let output = |kind: &'static str| items("output").filter(move |item| item["type"] == kind);
    let functions = items("tool_calls")
        .map(|call| &call["function"])
        .chain([&message["function_call"]]);
    let call = |function: &Value| {
        let arguments = &function["arguments"];
        let parsed: Option<Value> = arguments
            .as_str()
            .and_then(|text| serde_json::from_str(text).ok());
        Some(json!({ "name": function["name"].as_str()?, "arguments": parsed.as_ref().unwrap_or(arguments) }))
    };
    match Vec::from_iter(functions.chain(output("function_call")).filter_map(call)).as_slice() {
        [] => {}
        [only] => return Some(only.to_string()),
        several => return Some(json!(several).to_string()),
    }
    match &output("message").next_back().unwrap_or(message)["content"] {
        Value::String(text) => Some(text.clone()),
        Value::Array(parts) => Some(
            parts
                .iter()
                .filter_map(|part| conversation::text_of(part).ok()?)
                .collect(),
        ),
        _ => None,
    }
}

/// A request to either API as a chat completion.
fn completion(mut fields: Fields) -> Option<Fields> {
    fields.0.retain(|name, _| !NOT_REPLAYED.contains(&name.as_str()));
    match fields.0.contains_key("messages") {
        true => Some(fields),
        false => responses::completion(fields),
    }
}

#[cfg(test)]
mod tests;
