//! What the cells of a record say, whichever file they come from.

use std::borrow::Cow;

use serde_json::Value;

use crate::Record;

/// Signs between the choices or answers of one cell.
const SEPARATORS: [&str; 4] = ["|", "\n", ";", ", "];

impl Record {
    /// The text of a cell; `None` where there is none or nothing in it.
    pub(crate) fn cell(&self, column: &str) -> Option<Cow<'_, str>> {
        self.fields.get(column).and_then(text)
    }

    /// The right answers of a cell: a list, a list as JSON, SQuAD's `{"text": […]}`, or one text.
    pub(crate) fn references(&self, column: &str) -> Vec<String> {
        self.fields.get(column).map(references).unwrap_or_default()
    }

    /// The choices of a cell: as `references`, or one text with `|`, lines, `;` or commas between them.
    pub(crate) fn choices(&self, column: &str) -> Vec<String> {
        let cells = self.references(column);
        let [one] = cells.as_slice() else { return cells };
        let separator = SEPARATORS.into_iter().find(|separator| one.contains(separator));
        let choices = separator.map(|separator| {
            one.split(separator)
                .map(str::trim)
                .filter(|choice| !choice.is_empty())
        });
        choices.map_or(cells.clone(), |choices| choices.map(str::to_owned).collect())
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

/// The texts of a list, however it is written.
pub(crate) fn references(value: &Value) -> Vec<String> {
    match value {
        Value::Array(items) => items.iter().filter_map(text).map(Cow::into_owned).collect(),
        Value::Object(_) => alternatives(value).unwrap_or_else(|| vec![value.to_string()]),
        Value::String(cell) if cell.trim_start().starts_with(['[', '{']) => match listed(cell) {
            Some(list) => references(&list),
            None => vec![cell.trim().to_owned()],
        },
        other => text(other).map(Cow::into_owned).into_iter().collect(),
    }
}

/// The right answers of an object that lists them: SQuAD's `{"text": […]}`, or TriviaQA's `{"value": …, "aliases": […]}`.
pub(crate) fn alternatives(value: &Value) -> Option<Vec<String>> {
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

/// A list or an object with lists inside a cell: as JSON, or as Python prints them.
fn listed(cell: &str) -> Option<Value> {
    let value: Option<Value> = serde_json::from_str(cell).ok();
    let value = value.or_else(|| serde_json::from_str(&python_as_json(cell)?).ok())?;
    let is_list = value.is_array() || alternatives(&value).is_some();
    is_list.then_some(value)
}

/// Python's quotes as JSON's. `None`: a quote does not end.
fn python_as_json(cell: &str) -> Option<String> {
    let mut json = String::with_capacity(cell.len());
    let mut characters = cell.chars();
    while let Some(character) = characters.next() {
        if !matches!(character, '\'' | '"') {
            json.push(character);
            continue;
        }
        let mut text = String::new();
        loop {
            match characters.next()? {
                '\\' => match characters.next()? {
                    'n' => text.push('\n'),
                    't' => text.push('\t'),
                    escaped => text.push(escaped),
                },
                end if end == character => break,
                other => text.push(other),
            }
        }
        json.push_str(&Value::from(text).to_string());
    }
    Some(json)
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
