//! JSON in a response, found and compared as promptfoo does.

use jsonschema::Draft;
use serde_json::Value;

use crate::imported::parse_yaml;

/// Most opening braces that do not start an object before the search ends, as each may need reading to the end.
const FAILURES_MAX: usize = 256;

/// Deep equality. `1` equals `1.0`; an additional field or space makes values differ.
pub(super) fn are_equal(one: &Value, other: &Value) -> bool {
    match (one, other) {
        (Value::Number(one), Value::Number(other)) => one.as_f64() == other.as_f64(),
        (Value::Array(one), Value::Array(other)) => {
            one.len() == other.len() && one.iter().zip(other).all(|(one, other)| are_equal(one, other))
        }
        (Value::Object(one), Value::Object(other)) => {
            let is_in_other = |(key, value)| {
                other
                    .get::<String>(key)
                    .is_some_and(|other| are_equal(value, other))
            };
            one.len() == other.len() && one.iter().all(is_in_other)
        }
        _ => one == other,
    }
}

/// Whether one of the values is valid under a schema, which may be absent or a YAML string. The default is draft 7, as in Ajv.
pub(super) fn any_valid(schema: &Value, values: &[Value]) -> Result<bool, String> {
    let schema = match schema {
        Value::String(text) => parse_yaml(text).ok_or("has a schema that is not valid JSON or YAML")?,
        other => other.clone(),
    };
    if schema.is_null() {
        return Ok(!values.is_empty());
    }
    let mut options = jsonschema::options().should_validate_formats(true);
    if schema.get("$schema").is_none() {
        options = options.with_draft(Draft::Draft7);
    }
    let validator = options
        .build(&schema)
        .map_err(|error| format!("has an invalid JSON schema: {error}"))?;
    Ok(values.iter().any(|value| validator.is_valid(value)))
}

/// The outermost objects in a text. Unquoted keys, trailing commas, comments and missing closing braces are tolerated.
pub(super) fn extracted(text: &str) -> Vec<Value> {
    let (mut objects, mut failures, mut rest) = (Vec::new(), 0, text);
    while failures < FAILURES_MAX
        && let Some(candidate) = rest.find('{').and_then(|start| rest.get(start..))
    {
        let length = if let Some((object, length)) = strict(candidate).or_else(|| lenient(candidate)) {
            objects.push(object);
            length
        } else {
            failures += 1;
            1
        };
        rest = candidate.get(length..).unwrap_or_default();
    }
    objects
}

/// The JSON object that a text starts with, and its length in bytes.
fn strict(text: &str) -> Option<(Value, usize)> {
    let mut values = serde_json::Deserializer::from_str(text).into_iter();
    let object = values.next()?.ok()?;
    Some((object, values.byte_offset()))
}

/// The YAML map that a text starts with, and its length in bytes.
fn lenient(text: &str) -> Option<(Value, usize)> {
    let mut depth = 0_usize;
    let end = text.bytes().position(|byte| {
        depth = (depth + usize::from(byte == b'{')).saturating_sub(usize::from(byte == b'}'));
        depth == 0
    });
    let length = end.map_or(text.len(), |end| end + 1);
    let yaml = text.get(..length)?.replace(" //", " #") + &"}".repeat(depth);
    parse_yaml(&yaml)
        .filter(Value::is_object)
        .map(|object| (object, length))
}
