//! What a server objects to when it rejects a request.
//!
//! There is no standard. OpenAI names the parameter in `param`, servers built on Pydantic in `loc`, and the others only in a message.
//! The result is therefore a hypothesis, which counts only once the changed request has succeeded.

use serde_json::Value;

use crate::client::Response;

/// Parameters that a request can do without.
const OPTIONAL: [&str; 13] = [
    "temperature",
    "top_p",
    "seed",
    "stop",
    "max_tokens",
    "max_completion_tokens",
    "repeat_penalty",
    "repetition_penalty",
    "presence_penalty",
    "frequency_penalty",
    "logprobs",
    "top_logprobs",
    "response_format",
];
/// How servers say that they do not accept a parameter.
const UNSUPPORTED: [&str; 11] = [
    "unsupported",
    "not support",
    "n't support",
    "unknown",
    "unrecognized",
    "unrecognised",
    "unexpected",
    "not permitted",
    "not allowed",
    "extra_forbidden",
    "deprecated",
];
/// How servers refer to the token limit or the context.
const LENGTH: [&str; 5] = [
    "context",
    "max_tokens",
    "max_completion_tokens",
    "max_new_tokens",
    "max_model_len",
];
/// The fields that describe an error, those that name a parameter first. Others, such as `input`, may repeat the request.
const FIELDS: [&str; 8] = [
    "param", "loc", "error", "detail", "message", "msg", "code", "type",
];

/// Why a request was rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Refusal {
    /// The model does not accept this parameter.
    Parameter(&'static str),
    /// The prompt, or the prompt and the token limit together, do not fit.
    Length,
}

/// Interprets the response to `request`. `None` if it is a success or another error.
pub(crate) fn read(response: &Response, request: &Value) -> Option<Refusal> {
    if !matches!(response.status, 400 | 413 | 422) {
        return None;
    }
    let text = match serde_json::from_str(&response.text) {
        Ok(error) => description(&error),
        Err(_) => response.text.clone(),
    };
    let text = text.to_lowercase();
    let mentions = |phrases: &[&str]| phrases.iter().any(|phrase| text.contains(phrase));
    let parameter = text
        .split(|c: char| !c.is_alphanumeric() && c != '_')
        .filter_map(|word| OPTIONAL.into_iter().find(|name| *name == word))
        .find(|name| request.get(name).is_some());
    match parameter {
        Some(name) if mentions(&UNSUPPORTED) => Some(Refusal::Parameter(name)),
        _ => mentions(&LENGTH).then_some(Refusal::Length),
    }
}

/// The texts that describe an error. `serde_json` limits the depth.
fn description(error: &Value) -> String {
    let parts: Vec<String> = match error {
        Value::String(text) => return text.clone(),
        Value::Array(items) => items.iter().map(description).collect(),
        _ => FIELDS
            .iter()
            .filter_map(|name| error.get(name))
            .map(description)
            .collect(),
    };
    parts.join(" ")
}
