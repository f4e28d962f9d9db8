//! Answers as JSON: allowed by a schema, with the right fields.

use std::collections::BTreeMap;

use jsonschema::Validator;
use serde_json::Value;

use crate::record::structured;

/// The longest outline that is put into a prompt.
const OUTLINE_BYTES_MAX: usize = 8192;

/// Prepares a schema. References to other files or addresses are not followed.
///
/// # Errors
/// The text is no JSON, or no schema.
pub(crate) fn schema(text: &str) -> Result<(Value, Validator), String> {
    let schema: Value = serde_json::from_str(text).map_err(|error| format!("invalid JSON: {error}"))?;
    let validator =
        jsonschema::validator_for(&schema).map_err(|error| format!("invalid JSON schema: {error}"))?;
    Ok((schema, validator))
}

/// The first object or list in an answer, which may stand in a code fence or after words.
pub(crate) fn found(answer: &str) -> Option<Value> {
    let starts = answer.match_indices(['{', '[']).take(STARTS_MAX);
    let whole = serde_json::from_str(answer.trim()).ok();
    whole.or_else(|| {
        starts.filter_map(|(at, _)| answer.get(at..)).find_map(|rest| {
            let value = serde_json::Deserializer::from_str(rest)
                .into_iter::<Value>()
                .next()?
                .ok()?;
            (value.is_object() || value.is_array()).then_some(value)
        })
    })
}

/// Most brackets at which JSON is looked for, as each may need reading to the end.
const STARTS_MAX: usize = 64;

/// The share of the expected fields that the answer has with equal values; the whole value where it is no object.
pub(crate) fn equal_fields(answer: &Value, expected: &Value) -> f64 {
    // A table may hold the expected object as Python prints it.
    let parsed = structured(expected);
    let expected = if answer.is_string() { expected } else { &parsed };
    let Value::Object(fields) = expected else {
        return f64::from(u8::from(is_equal(answer, expected)));
    };
    if fields.is_empty() {
        return f64::from(u8::from(
            answer.as_object().is_some_and(serde_json::Map::is_empty),
        ));
    }
    let equal = fields
        .iter()
        .filter(|(name, value)| answer.get(name).is_some_and(|found| is_equal(found, value)));
    equal.count() as f64 / fields.len() as f64
}

/// The field names and types that occur in any of the values, without the values themselves: `{"total": number or null}`.
/// `None` if that is too long for a prompt.
pub(crate) fn outline(values: &[&Value]) -> Option<String> {
    let mut fields: BTreeMap<&str, Vec<&Value>> = BTreeMap::new();
    for (name, value) in values.iter().filter_map(|value| value.as_object()).flatten() {
        fields.entry(name).or_default().push(value);
    }
    let mut types = Vec::new();
    if values.iter().any(|value| value.is_object()) {
        let field = |(name, values): (&&str, &Vec<&Value>)| {
            Some(format!("{}: {}", Value::from(*name), outline(values)?))
        };
        types.push(format!(
            "{{{}}}",
            fields.iter().map(field).collect::<Option<Vec<_>>>()?.join(", ")
        ));
    }
    if values.iter().any(|value| value.is_array()) {
        let items: Vec<&Value> = values
            .iter()
            .filter_map(|value| value.as_array())
            .flatten()
            .collect();
        types.push(if items.is_empty() {
            "[]".to_owned()
        } else {
            format!("[{}, ...]", outline(&items)?)
        });
    }
    let scalars = [
        ("string", Value::is_string as fn(&Value) -> bool),
        ("number", Value::is_number),
        ("boolean", Value::is_boolean),
        ("null", Value::is_null),
    ];
    let present = scalars
        .iter()
        .filter(|(_, is)| values.iter().any(|value| is(value)));
    types.extend(present.map(|(name, _)| (*name).to_owned()));
    Some(types.join(" or ")).filter(|outline| outline.len() <= OUTLINE_BYTES_MAX)
}

/// Whether two values are the same; 1 and 1.0 are.
fn is_equal(one: &Value, other: &Value) -> bool {
    match (one, other) {
        (Value::Number(one), Value::Number(other)) => one == other || one.as_f64() == other.as_f64(),
        (Value::String(one), Value::String(other)) => one.trim() == other.trim(),
        (Value::Array(one), Value::Array(other)) => {
            one.len() == other.len() && one.iter().zip(other).all(|(one, other)| is_equal(one, other))
        }
        (Value::Object(one), Value::Object(other)) => {
            one.len() == other.len()
                && one
                    .iter()
                    .all(|(name, value)| other.get(name).is_some_and(|other| is_equal(value, other)))
        }
        (one, other) => one == other,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn json_is_found_in_an_answer() {
        assert_eq!(found("```json\n{\"a\": 1}\n```"), Some(json!({"a": 1})));
        assert_eq!(found("Here [it] is: {\"a\": [1]} Done."), Some(json!({"a": [1]})));
        assert_eq!(found("7"), Some(json!(7)));
        assert_eq!(found("{\"a\": 1"), None);
    }

    #[test]
    fn equal_fields_are_counted() {
        let expected = json!({"total": 12, "currency": "EUR", "lines": [{"n": 1}], "paid": false});
        assert_eq!(
            equal_fields(
                &json!({"total": 12.0, "currency": "EUR ", "lines": [{"n": 1.0}], "paid": false}),
                &expected
            ),
            1.0
        );
        assert_eq!(
            equal_fields(&json!({"total": "12", "currency": "EUR"}), &expected),
            0.25
        );
        assert_eq!(equal_fields(&json!([1]), &json!([1])), 1.0);
    }
}
