//! Infers a task from the names and contents of a table's columns.
//!
//! Where two columns are plausible for one role, inference fails and names both with the flag that selects one.

mod columns;
mod conversations;
mod multiple_choice;
mod names;
mod patterns;

use fieldmark_node_data::LabelGroup;
use serde_json::Value;

use crate::{
    Record, Task, TaskError, json,
    record::{is_json, structured},
    task::made::{Asked, labels_in},
};
use names::{LANGUAGES, alike};

/// The columns that the user selected.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Stated {
    /// The column with the ground truth.
    pub label: Option<String>,
    /// The input column.
    pub text: Option<String>,
    /// A second input column, such as a question's context.
    pub text_pair: Option<String>,
}

/// The most labels to choose from; a column with more holds free-form answers.
const LABELS_MAX: usize = 500;
/// The longest label, in characters.
const LABEL_CHARACTERS_MAX: usize = 100;

/// A task, and notes for the user.
type Inferred = Result<(Task, Vec<String>), TaskError>;

impl Task {
    /// The task that follows from the data, and notes on what was decided.
    ///
    /// # Errors
    /// The input or the ground-truth column is missing or ambiguous, or a column that the task needs cannot be read.
    pub fn infer(
        columns: &[String],
        records: &[Record],
        stated: &Stated,
    ) -> Result<(Self, Vec<String>), TaskError> {
        let data = Data {
            columns,
            records,
            stated,
        };
        if let Some(column) = data.stated_columns().find(|column| !columns.contains(column)) {
            return Err(data.unclear(format!("column '{column}' not found")));
        }
        if let Some(task) = data.translations().or_else(|| data.conversations()) {
            return task;
        }
        let mut notes = Vec::new();
        let mut choices = data.choice_columns();
        let answer = data.target(&choices, &mut notes)?;
        if choices.is_empty() {
            choices.extend(data.unnamed_choices(answer).cloned());
        }
        let asked = data.inputs(answer, &choices, &mut notes)?;
        let (task, first) = if choices.is_empty() {
            data.require_no_choices(asked, answer)?;
            data.task(asked, answer)?
        } else {
            data.multiple_choice(asked, answer, &choices)?
        };
        Ok((task, [first, notes].concat()))
    }
}

/// A table, and what the user stated about it.
#[derive(Clone, Copy)]
struct Data<'a> {
    columns: &'a [String],
    records: &'a [Record],
    stated: &'a Stated,
}

impl<'a> Data<'a> {
    /// Any task but multiple choice, translation and conversations.
    fn task(&self, asked: Asked<'_>, answer: &str) -> Inferred {
        let about = asked.describe();
        let note = |what: &str| vec![format!("{what} '{answer}', {about}")];
        if self.is_column_of(answer, "a JSON object", |value| is_json(&structured(value)))? {
            return Ok((self.json(asked, answer)?, note("JSON is compared with")));
        }
        if LabelGroup::Summary.has(answer) {
            return Ok((
                Task::summaries_of(asked, answer),
                note("summaries are compared with"),
            ));
        }
        self.require_readable_lists(answer)?;
        let (labels, merged) = labels_in(self.records, answer);
        let solutions = self.solutions(answer)?;
        if solutions.is_some() || !self.are_labels(answer, &labels) {
            let mut notes = note("responses are compared with");
            if let Some((_, place)) = &solutions {
                notes.push(format!("the ground truth is the text {place} in '{answer}'"));
            }
            if is_label_name(answer)
                && self
                    .records
                    .iter()
                    .any(|record| record.references(answer).len() > 1)
            {
                notes.push(format!(
                    "'{answer}' holds lists; a response that matches any one item is correct"
                ));
            }
            let pattern = solutions.map(|(pattern, _)| pattern);
            return Ok((Task::answers_of(asked, answer, pattern), notes));
        }
        if let [only] = labels.as_slice() {
            return Err(self.unclear(format!(
                "'{answer}' is '{only}' for every record; classification needs at least two labels"
            )));
        }
        if let Some((column, names)) = self.names_of(&labels, answer, &asked) {
            let note = format!(
                "labels come from '{column}', which has the names of the class indices in '{answer}', {about}"
            );
            return Ok((Task::labels_of(asked, column, names), vec![note]));
        }
        Ok((Task::labels_of(asked, answer, labels), merged))
    }

    /// Extraction of JSON. The prompt names the fields, because they are compared by name.
    fn json(&self, asked: Asked<'_>, answer: &str) -> Result<Task, TaskError> {
        let targets: Vec<_> = self.cells(answer).map(|(_, value)| structured(value)).collect();
        let targets: Vec<&Value> = targets.iter().map(AsRef::as_ref).collect();
        let outline = json::outline(&targets).ok_or_else(|| {
            self.unclear(format!(
                "the JSON in '{answer}' has too many different fields to list in a prompt; describe them with a schema in a task \
                 file (--task)"
            ))
        })?;
        Ok(Task::json_of(asked, Some(answer), None, Some(&outline))?)
    }

    /// A list that cannot be read would be scored as one long answer.
    fn require_readable_lists(&self, column: &str) -> Result<(), TaskError> {
        let texts = || {
            self.cells(column)
                .filter_map(|(record, value)| Some((record, value, value.as_str()?.trim())))
        };
        let is_bracketed = |text: &str| text.starts_with('[') && text.ends_with(']');
        let all_bracketed = texts().all(|(_, _, text)| is_bracketed(text));
        let is_list = |text: &str| {
            ["['", "[\"", "array(["]
                .iter()
                .any(|start| text.starts_with(start))
                || (all_bracketed && text.contains(", "))
        };
        match texts().find(|(_, value, text)| is_list(text) && structured(value).is_string()) {
            Some((record, ..)) => Err(invalid(
                record,
                format!(
                    "'{column}' looks like a list but cannot be read as one; write it as JSON, such as [\"a\", \"b\"]"
                ),
            )),
            None => Ok(()),
        }
    }

    /// The column that has one name for each label where labels are numbers.
    fn names_of(&self, labels: &[String], answer: &str, asked: &Asked<'_>) -> Option<(&'a str, Vec<String>)> {
        let is_number = |label: &String| label.parse::<f64>().is_ok();
        if !labels.iter().all(is_number) {
            return None;
        }
        let is_free = |column: &&String| *column != answer && !asked.shows(column);
        self.columns.iter().filter(is_free).find_map(|column| {
            let (names, _) = labels_in(self.records, column);
            let is_each_named = names.len() == labels.len() && self.is_renaming(answer, column);
            (is_each_named && !names.iter().any(is_number)).then_some((column.as_str(), names))
        })
    }

    /// For worked solutions, the pattern that extracts the result, and where it is.
    fn solutions(&self, answer: &str) -> Result<Option<(String, &'static str)>, TaskError> {
        let text = |value: &Value| crate::record::text(value).unwrap_or_default().into_owned();
        let has = |marker: &str, value: &Value| value.as_str().is_some_and(|text| text.contains(marker));
        let is_number = |value: &Value| {
            let text = text(value);
            let result = text.rsplit("####").next().unwrap_or_default();
            result.replace([',', '$'], "").trim().parse::<f64>().is_ok()
        };
        let any = |marker: &str| self.cells(answer).any(|(_, value)| has(marker, value));
        if any("####") && self.cells(answer).all(|(_, value)| is_number(value)) {
            return Ok(Some((patterns::final_number(), "after '####'")));
        }
        if self.is_column_of(answer, "a solution that ends in '#### result'", |value| {
            has("####", value)
        })? {
            return Ok(Some((patterns::LAST_LINE.to_owned(), "after '####'")));
        }
        let is_boxed = self.is_column_of(answer, "a solution with \\boxed{result}", |value| {
            has("\\boxed{", value)
        })?;
        Ok(is_boxed.then(|| (patterns::BOXED.to_owned(), "inside '\\boxed{}'")))
    }

    /// Whether a column holds labels: a few short texts that recur, or any short texts if its name says so.
    fn are_labels(&self, column: &str, labels: &[String]) -> bool {
        let is_short = labels.len() <= LABELS_MAX
            && labels
                .iter()
                .all(|label| label.chars().count() <= LABEL_CHARACTERS_MAX);
        let is_named = is_label_name(column);
        let is_plain = |(record, value): (&Record, &Value)| match record.references(column).as_slice() {
            [one] => is_named || crate::record::text(value).is_some_and(|text| text == *one),
            several => several.is_empty(),
        };
        is_short && (is_named || labels.len() * 3 <= self.records.len()) && self.cells(column).all(is_plain)
    }

    /// Translation between columns that are named after languages. The direction follows from their names, because the keys of
    /// JSON objects have no order.
    fn translations(&self) -> Option<Inferred> {
        let found = LANGUAGES.iter().filter_map(|(code, name)| {
            let is_it = |column: &&String| alike(column, code) || alike(column, name);
            Some((self.columns.iter().find(is_it)?.as_str(), *name))
        });
        let found: Vec<(&str, &str)> = found.collect();
        let (text, label) = (self.stated.text.as_deref(), self.stated.label.as_deref());
        let stated_or_first = |stated: Option<&str>, other: Option<&str>| {
            found.iter().find(|(column, _)| match stated {
                Some(stated) => *column == stated,
                None => Some(*column) != other,
            })
        };
        let (source, _) = stated_or_first(text, label)?;
        let (target, language) = stated_or_first(label, Some(*source))?;
        if source == target {
            return None;
        }
        let languages = found.iter().map(|(column, _)| *column);
        if label.is_none() {
            let targets: Vec<&str> = languages
                .clone()
                .filter(|column| Some(*column) != text)
                .chain(self.explicit_targets())
                .collect();
            if targets.len() > if text.is_some() { 1 } else { 2 } {
                return Some(Err(self.ambiguous_target(&targets)));
            }
        }
        if text.is_none() && found.len() > 2 {
            return Some(Err(self.ambiguous_input(
                &languages.filter(|column| column != target).collect::<Vec<_>>(),
            )));
        }
        let note = format!(
            "assuming '{target}' contains translations of '{source}'; use {} {} to reverse the \
             direction",
            fieldmark_results::advised("--text", target),
            fieldmark_results::advised("--label", source)
        );
        let asked = Asked {
            text: source,
            other: self.stated.text_pair.as_deref(),
            is_optional: true,
        };
        Some(Ok((Task::translations_of(asked, target, language), vec![note])))
    }

    /// Whether the cells of a column are of one kind.
    ///
    /// # Errors
    /// Most cells are and some are not, so that any task would misread some of them.
    fn is_column_of(
        &self,
        column: &str,
        kind: &str,
        is_kind: impl Fn(&Value) -> bool,
    ) -> Result<bool, TaskError> {
        let (of_kind, others): (Vec<_>, Vec<_>) = self.cells(column).partition(|(_, value)| is_kind(value));
        match others.first() {
            _ if of_kind.len() <= others.len() => Ok(false),
            None => Ok(true),
            Some((record, _)) => Err(invalid(
                record,
                format!(
                    "'{column}' is not {kind}, unlike in {} other records; correct or remove this record",
                    of_kind.len()
                ),
            )),
        }
    }

    /// The cells of a column that are not empty.
    fn cells(&self, column: &str) -> impl Iterator<Item = (&'a Record, &'a Value)> {
        let is_empty =
            |value: &Value| value.is_null() || value.as_str().is_some_and(|text| text.trim().is_empty());
        let cells = self
            .records
            .iter()
            .filter_map(move |record| Some((record, record.fields.get(column)?)));
        cells.filter(move |(_, value)| !is_empty(value))
    }

    fn stated_columns(&self) -> impl Iterator<Item = &'a String> {
        [&self.stated.label, &self.stated.text, &self.stated.text_pair]
            .into_iter()
            .flatten()
    }

    fn unclear(&self, detail: String) -> TaskError {
        TaskError::Unclear {
            detail,
            columns: self.columns.join(", "),
        }
    }
}

fn invalid(record: &Record, detail: String) -> TaskError {
    TaskError::Record {
        record: record.id.clone(),
        detail,
    }
}

fn is_label_name(column: &str) -> bool {
    LabelGroup::Class.has(column) || LabelGroup::Category.has(column)
}

#[cfg(test)]
mod tests;
