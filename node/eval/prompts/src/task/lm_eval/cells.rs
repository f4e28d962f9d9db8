//! Restores the types that lm-eval's templates expect of a record.
//!
//! The cells of CSV and Parquet files arrive as strings, and nulls as absent fields, whereas templates compute with integers and lists
//! (`{{ choices[answer - 1] }}`) and test for `none`. A record with any field that is not a string has its types already.

use minijinja::Value as Filled;
use serde_json::Value;

use crate::{
    Record,
    record::literal,
    task::columns,
    template::{self, Template},
};

/// Renders a template with a record and the task's own variables.
pub(super) fn render(
    template: &Template,
    record: &Record,
    added: &[(&str, Filled)],
) -> Result<String, String> {
    let source = template.source();
    let restored: Vec<(&str, Value)> = (template.variables.iter())
        .filter_map(|name| Some((name.as_str(), restored(source, record, name)?)))
        .collect();
    let render = |is_used: fn(&Value) -> bool| {
        let restored = restored.iter().filter(|(_, value)| is_used(value));
        let restored = restored.map(|(name, value)| (*name, template::value(value)));
        let values = columns(record)
            .into_iter()
            .chain(restored)
            .chain(added.iter().cloned());
        template.render(&Filled::from_pairs(values))
    };
    // A cell that looks like a number or a list may be a string after all, as in `{{ question.strip() }}`.
    render(|_| true).or_else(|error| {
        render(|value| !value.is_number() && !value.is_boolean())
            .or_else(|_| render(Value::is_null))
            .map_err(|_| error)
    })
}

/// The target in a column. In an untyped record, a printed list of strings or indices also stands for its items.
pub(super) fn target(record: &Record, column: &str, has_choices: bool) -> Value {
    let cell = record.fields.get(column).cloned().unwrap_or_default();
    let printed = cell.as_str().filter(|_| is_untyped(record));
    match printed.and_then(typed) {
        Some(Value::Array(items)) if has_choices => Value::Array(items),
        Some(Value::Array(items)) if items.iter().all(Value::is_string) => {
            [cell].into_iter().chain(items).collect()
        }
        _ => cell,
    }
}

/// The value that a cell prints, as Python or as NumPy does.
fn typed(cell: &str) -> Option<Value> {
    literal::python(cell).or_else(|| literal::parse(cell))
}

fn is_untyped(record: &Record) -> bool {
    record
        .fields
        .values()
        .all(|value| value.is_string() || value.is_null())
}

/// The typed value of a variable, if the template needs one.
fn restored(source: &str, record: &Record, name: &str) -> Option<Value> {
    let Some(cell) = record.fields.get(name) else {
        let is_tested = |test| source.contains(&format!("{name} {test}"));
        let tests = ["is none", "is not none", "is None", "is not None"];
        return tests.into_iter().any(is_tested).then_some(Value::Null);
    };
    let cell = cell.as_str()?;
    if !is_untyped(record) || !is_in_expression(source, name) {
        return None;
    }
    let value = typed(cell)?;
    let is_quoted = source.contains(&format!("'{cell}'")) || source.contains(&format!("\"{cell}\""));
    let is_typed = match &value {
        Value::Number(number) => number.to_string() == cell,
        Value::Bool(_) | Value::Array(_) | Value::Object(_) => !cell.starts_with('('),
        Value::Null | Value::String(_) => false,
    };
    (is_typed && !is_quoted).then_some(value)
}

/// Whether a template does more with a variable than print it.
fn is_in_expression(source: &str, name: &str) -> bool {
    let tags = source
        .split('{')
        .skip(1)
        .filter_map(|rest| rest.split('}').next());
    let is_separator = |character: char| !character.is_alphanumeric() && character != '_';
    tags.filter(|tag| tag.trim_matches(['-', ' ']) != name)
        .any(|tag| tag.split(is_separator).any(|word| word == name))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn targets_may_be_printed_by_python_or_numpy() {
        for cell in ["['a', 'b']", "['a' 'b']"] {
            let record = Record {
                id: "1".into(),
                fields: [("answers".to_owned(), json!(cell))].into_iter().collect(),
            };
            assert_eq!(target(&record, "answers", false), json!([cell, "a", "b"]));
        }
    }
}
