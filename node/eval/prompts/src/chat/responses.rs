//! A request to the Responses API as a chat completion, which every server has.

use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::Fields;

/// Fields that refer to what the server has stored.
const STATEFUL: [&str; 3] = ["previous_response_id", "conversation", "prompt"];
/// Fields without a counterpart, which add nothing to the model's input.
const DROPPED: [&str; 5] = [
    "include",
    "truncation",
    "background",
    "max_tool_calls",
    "top_logprobs",
];

/// `None` if part of the model's input would be lost.
pub(super) fn completion(mut fields: Fields) -> Option<Fields> {
    if STATEFUL.iter().any(|name| fields.0.contains_key(*name)) {
        return None;
    }
    fields.0.retain(|name, _| !DROPPED.contains(&name.as_str()));
    let instructions = Some(fields.take("instructions")).filter(|text| !text.is_null());
    let mut messages = Vec::from_iter(instructions.map(|text| json!({ "role": "system", "content": text })));
    match fields.take("input") {
        Value::Array(items) => items.iter().try_for_each(|item| add(&mut messages, item))?,
        text => messages.push(json!({ "role": "user", "content": text })),
    }
    let effort = fields.take("reasoning").get("effort").map(Value::to_string);
    let Fields(map) = &mut fields;
    if let Some(tools) = map.get_mut("tools") {
        let listed: Vec<&RawValue> = serde_json::from_str(tools).ok()?;
        let functions: Option<Vec<String>> =
            listed.iter().map(|tool| nested(tool.get(), "function")).collect();
        *tools = format!("[{}]", functions?.join(","));
    }
    if let Some(choice) = map
        .get_mut("tool_choice")
        .filter(|choice| choice.starts_with('{'))
    {
        *choice = nested(choice, "function")?;
    }
    let Fields(mut text) = map
        .remove("text")
        .and_then(|text| Fields::parse(&text))
        .unwrap_or_default();
    let renamed = [
        ("messages", Some(json!(messages).to_string())),
        (
            "response_format",
            text.remove("format")
                .map(|format| nested(&format, "json_schema").unwrap_or(format)),
        ),
        ("verbosity", text.remove("verbosity")),
        ("max_tokens", map.remove("max_output_tokens")),
        ("reasoning_effort", effort),
    ];
    map.extend(
        renamed
            .into_iter()
            .filter_map(|(name, value)| Some((name.to_owned(), value?))),
    );
    Some(fields)
}

/// `{"type": KIND, …}` as `{"type": KIND, KIND: {…}}`; `None` for another type.
fn nested(object: &str, kind: &str) -> Option<String> {
    let mut fields = Fields::parse(object)?;
    (fields.take("type") == kind)
        .then(|| format!(r#"{{"type":"{kind}","{kind}":{}}}"#, fields.over(&Value::Null)))
}

fn add(messages: &mut Vec<Value>, item: &Value) -> Option<()> {
    match item["type"].as_str().unwrap_or("message") {
        "message" => {
            // Few chat templates know the newer name.
            let role = item["role"].as_str()?.replace("developer", "system");
            messages.push(json!({ "role": role, "content": content(&item["content"])? }));
        }
        "function_call" => {
            let function = json!({ "name": item["name"], "arguments": item["arguments"] });
            let call = json!({ "id": item["call_id"], "type": "function", "function": function });
            match messages
                .last_mut()
                .and_then(|last| last.get_mut("tool_calls")?.as_array_mut())
            {
                Some(parallel) => parallel.push(call),
                None => messages.push(json!({ "role": "assistant", "content": null, "tool_calls": [call] })),
            }
        }
        "function_call_output" => {
            let output = content(&item["output"])?;
            messages.push(json!({ "role": "tool", "tool_call_id": item["call_id"], "content": output }));
        }
        "reasoning" => {}
        _ => return None,
    }
    Some(())
}

fn content(content: &Value) -> Option<Value> {
    let part = |part: &Value| match part["text"].as_str() {
        Some(text) => Some(json!({ "type": "text", "text": text })),
        None => Some(json!({ "type": "image_url", "image_url": { "url": part["image_url"].as_str()? } })),
    };
    content
        .as_array()
        .map_or_else(|| Some(content.clone()), |parts| parts.iter().map(part).collect())
}
