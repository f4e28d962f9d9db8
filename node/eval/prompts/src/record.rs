//! What the cells of a record say, whichever file they come from.

pub(crate) mod literal;

use std::borrow::Cow;

use serde_json::Value;

use crate::{Record, answer::without_reasoning, choices, conversation};

impl Record {
    /// The text of a cell; `None` where there is none or nothing in it.
    pub(crate) fn cell(&self, column: &str) -> Option<Cow<'_, str>> {
        self.fields.get(column).and_then(text)
    }

    /// The reference answers of a cell, without reasoning: a list, SQuAD's `{"text": […]}`, or one text.
    pub(crate) fn references(&self, column: &str) -> Vec<String> {
        let answers = self.fields.get(column).map(references).unwrap_or_default();
        let answers = answers.iter().map(|answer| without_reasoning(answer).0);
        answers
            .filter(|answer| !answer.is_empty())
            .map(str::to_owned)
            .collect()
    }

    /// The choices that a cell lists.
    pub(crate) fn choices(&self, column: &str) -> Vec<String> {
        self.fields.get(column).map(choices::listed).unwrap_or_default()
    }
}

/// A value as text, without quotes around what is one already.
pub(crate) fn text(value: &Value) -> Option<Cow<'_, str>> {
    match value {
        Value::Null => None,
        Value::String(text) => Some(text.trim())
            .filter(|text| !text.is_empty())
            .map(Cow::Borrowed),
        other => Some(Cow::Owned(other.to_string())),
    }
}

/// A cell as a list or object if it is a string that holds one, and otherwise as it is.
pub(crate) fn structured(value: &Value) -> Cow<'_, Value> {
    value
        .as_str()
        .and_then(literal::parse)
        .map_or(Cow::Borrowed(value), Cow::Owned)
}

/// The texts of a list, however it is written.
pub(crate) fn references(value: &Value) -> Vec<String> {
    let cell = structured(value);
    let listed = match cell.as_array() {
        Some(items) => {
            let item = |item: &Value| answer_in(item).or_else(|| text(item).map(Cow::into_owned));
            Some(items.iter().filter_map(item).collect())
        }
        None => alternatives(&cell),
    };
    listed.unwrap_or_else(|| text(value).map(Cow::into_owned).into_iter().collect())
}

/// Whether a value is structured data to be compared field by field, and not a list of reference answers.
pub(crate) fn is_json(value: &Value) -> bool {
    match value {
        Value::Array(items) => items
            .iter()
            .any(|item| item.is_object() && answer_in(item).is_none()),
        other => other.is_object() && alternatives(other).is_none(),
    }
}

/// The text of SQuAD's `{"text": …, "answer_start": …}`, or of an assistant's message.
fn answer_in(item: &Value) -> Option<String> {
    match item.get("answer_start") {
        Some(_) => text(item.get("text")?).map(Cow::into_owned),
        None if item.is_object() => conversation::response(item),
        None => None,
    }
}

/// The right answers of an object that lists them: SQuAD's `{"text": […]}`, or TriviaQA's `{"value": …, "aliases": […]}`.
fn alternatives(value: &Value) -> Option<Vec<String>> {
    let list = |name| value.get(name).filter(|texts| texts.is_array()).map(references);
    if let Some(texts) = list("text") {
        return Some(texts);
    }
    let mut answers: Vec<String> = value
        .get("value")
        .and_then(text)
        .map(Cow::into_owned)
        .into_iter()
        .collect();
    for alias in list("aliases")? {
        if !answers.contains(&alias) {
            answers.push(alias);
        }
    }
    Some(answers)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn lists_are_read_however_they_are_written() {
        for (cell, expected) in [
            (json!(["a", 2]), vec!["a", "2"]),
            (json!("[\"a\", \"b\"]"), vec!["a", "b"]),
            (json!("['it\\'s', \"b\"]"), vec!["it's", "b"]),
            (json!({"text": ["a"], "answer_start": [1]}), vec!["a"]),
            (
                json!("{'text': ['a', 'b'], 'answer_start': [1, 2]}"),
                vec!["a", "b"],
            ),
            (
                json!({"value": "Paris", "aliases": ["Paris", "City of Light"], "type": "x"}),
                vec!["Paris", "City of Light"],
            ),
            (json!("['a' 'b c'\n 'd']"), vec!["a", "b c", "d"]),
            (json!([{"text": "a", "answer_start": 1}]), vec!["a"]),
            (json!([{"role": "assistant", "content": "a"}]), vec!["a"]),
            (json!("[sic]"), vec!["[sic]"]),
            (json!(" a "), vec!["a"]),
            (json!(""), vec![]),
            (json!(null), vec![]),
        ] {
            assert_eq!(references(&cell), expected, "{cell}");
        }
    }

    #[test]
    fn choices_of_one_cell_are_told_apart() {
        for (cell, expected) in [
            ("a|b, c", vec!["a", "b, c"]),
            ("a, b", vec!["a", "b"]),
            ("['x', 'y']", vec!["x", "y"]),
            ("['x, y' 'z']", vec!["x, y", "z"]),
            ("['', None, 'z', '']", vec!["", "", "z"]),
            ("a||c|", vec!["a", "", "c"]),
            ("|a|b|", vec!["a", "b"]),
            ("a\n\nb", vec!["a", "b"]),
            ("{'B': 'y', 'A': 'x', 'D': 'z'}", vec!["x", "y", "", "z"]),
            ("{'text': ['', 'y'], 'label': ['A', 'B']}", vec!["", "y"]),
            (
                "[{'label': 'A', 'text': 'x'}, {'key': 'B', 'value': 'y'}]",
                vec!["x", "y"],
            ),
            ("a", vec!["a"]),
        ] {
            let fields = [("choices".to_owned(), json!(cell))].into_iter().collect();
            let record = Record {
                id: "1".into(),
                fields,
            };
            assert_eq!(record.choices("choices"), expected);
        }
    }
}
