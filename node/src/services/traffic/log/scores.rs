//! Where a log names the classes of its scores: in one cell with them, in a list beside them, or in the names of their columns.

use std::borrow::Cow;
use std::collections::BTreeSet;

use fieldmark_node_data::Members;
use serde::de::DeserializeOwned;
use serde_json::Value;

/// The names of a list of classes beside a list of scores, as in Transformers, TensorFlow Serving, Vertex AI and Seldon.
pub(super) const NAME_LISTS: [&str; 9] = [
    "class_names",
    "label_names",
    "displayNames",
    "classes",
    "labels",
    "names",
    "categories",
    "top_labels",
    "top_classes",
];
/// The keys of the class and of the score in an entry such as `{"label": "bug", "score": 0.9}`.
const CLASS_KEYS: [&str; 7] = [
    "label",
    "class_name",
    "name",
    "class",
    "category",
    "intent",
    "displayName",
];
const SCORE_KEYS: [&str; 6] = ["probability", "score", "confidence", "prob", "p", "value"];

/// The scores in one cell.
#[derive(Debug)]
pub(super) struct ScoreList {
    pub(super) values: Vec<String>,
    /// The class of each; empty if only their order is known.
    pub(super) names: Vec<String>,
}

impl ScoreList {
    /// Reads an object by class, a list of entries or pairs, a dense vector of Spark ML, or a list as JSON or NumPy writes it.
    /// `beside` are cells that may list the classes.
    pub(super) fn read(cell: &str, beside: &[Cow<'_, str>]) -> Self {
        let named = match parse::<Members<Value>>(cell, '{') {
            Some(Members(members)) => match members
                .iter()
                .find(|(key, value)| key == "values" && value.is_array())
            {
                Some((_, vector)) => return Self::read(&vector.to_string(), beside),
                None => Some(
                    members
                        .iter()
                        .map(|(class, score)| (class.clone(), text(score)))
                        .collect(),
                ),
            },
            None if cell.contains(['"', '\'']) => {
                parse::<Vec<Value>>(cell, '[').and_then(|list| entries(&list))
            }
            None => None,
        };
        if let Some((names, values)) = named {
            return Self { values, names };
        }
        let parts = cell.split(['[', ']', '(', ')', ',', '"', ' ', '\n']);
        let parts = parts.filter(|part| !part.is_empty() && !part.starts_with("np.float"));
        let values = Vec::from_iter(parts.take(usize::from(u16::MAX)).map(str::to_owned));
        let mut lists = beside.iter().filter_map(|cell| parse::<Vec<Value>>(cell, '['));
        let names = lists.find_map(|list| {
            let names = Vec::from_iter(list.iter().map(text));
            let fits = names.len() == values.len() && BTreeSet::from_iter(&names).len() == names.len();
            // Two numbers may be a one-hot label.
            (fits && (list.len() > 2 || list.iter().all(Value::is_string))).then_some(names)
        });
        let names = names.unwrap_or_default();
        Self { values, names }
    }
}

/// The class of each column, if their names differ by the classes alone, as `confBug` and `confOther` do.
pub(super) fn classes_in(columns: &[String], classes: &[String]) -> Option<Vec<usize>> {
    let is_kept = |c: &char| c.is_alphanumeric() || "-+<>=".contains(*c);
    let plain = |name: &String| String::from_iter(fieldmark_node_data::plain_name(name).filter(is_kept));
    let columns = Vec::from_iter(columns.iter().map(plain));
    let classes = Vec::from_iter(classes.iter().map(plain));
    let first = columns.first().filter(|_| columns.len() == classes.len())?;
    let mut places = classes
        .iter()
        .flat_map(|class| first.match_indices(class.as_str()));
    places.find_map(|(at, class)| {
        let class_of = |column: &String| {
            let name = column
                .strip_prefix(first.get(..at)?)?
                .strip_suffix(first.get(at + class.len()..)?)?;
            classes.iter().position(|class| class == name)
        };
        let found = Vec::from_iter(columns.iter().filter_map(class_of));
        (BTreeSet::from_iter(&found).len() == classes.len()).then_some(found)
    })
}

/// JSON that starts with this bracket, or the same as pandas writes it to a CSV file.
fn parse<T: DeserializeOwned>(cell: &str, bracket: char) -> Option<T> {
    cell.starts_with(bracket).then_some(())?;
    let python = || serde_json::from_str(&cell.replace("' '", "','").replace('\'', "\"")).ok();
    serde_json::from_str(cell).ok().or_else(python)
}

/// The classes and the scores of a list of entries.
fn entries(list: &[Value]) -> Option<(Vec<String>, Vec<String>)> {
    let entry = |entry: &Value| {
        let member = |keys: &[&str]| keys.iter().find_map(|key| entry.get(key)).map(text);
        match entry.as_array().map(Vec::as_slice) {
            Some([Value::String(class), Value::Number(score)]) => Some((class.clone(), score.to_string())),
            _ => member(&CLASS_KEYS).zip(member(&SCORE_KEYS)),
        }
    };
    match list {
        // A pipeline of Transformers wraps the entries of one text in another list.
        [Value::Array(inner)] if inner.iter().all(Value::is_object) => entries(inner),
        _ => list.iter().map(entry).collect(),
    }
}

fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_of_classes_that_differ_in_a_sign_are_matched_by_name() {
        for (columns, classes) in [(["p_1", "p_-1"], ["-1", "1"]), (["p(A-)", "p(A+)"], ["A+", "A-"])] {
            let (columns, classes) = (columns.map(str::to_owned), classes.map(str::to_owned));
            assert_eq!(classes_in(&columns, &classes), Some(vec![1, 0]));
        }
    }
}
