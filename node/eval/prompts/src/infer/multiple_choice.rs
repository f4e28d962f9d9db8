//! Finds the choices of a multiple-choice table, and how its ground truth refers to them.

use std::collections::BTreeSet;

use fieldmark_node_data::LabelGroup;
use serde_json::Value;

use super::names::{CHOICE_PREFIXES, CHOICES, QUESTIONS, alike, is_one_of};
use super::{Data, Inferred, invalid, is_label_name};
use crate::{
    Record, Task, TaskError,
    choices::{self, CHOICES_MAX},
    record::structured,
    task::{definition::AnswerIs, made::Asked},
    template,
};

/// The ways to refer to a choice in order of preference, each with its description and its name in task files.
const READINGS: [(AnswerIs, &str, &str); 4] = [
    (AnswerIs::Text, "its text", "text"),
    (AnswerIs::Letter, "its letter", "letter"),
    (AnswerIs::Index, "its 0-based index", "index"),
    (AnswerIs::Number, "its 1-based index", "number"),
];

/// A record with its ground truth and choices.
type Item<'a> = (&'a Record, String, Vec<String>);

impl<'a> Data<'a> {
    /// One column that lists the choices, or one column for each choice.
    pub(super) fn choice_columns(&self) -> Vec<String> {
        let column = |name: &str| self.unstated_columns().find(|column| alike(column, name));
        if let Some(column) = CHOICES.into_iter().find_map(column) {
            return vec![column.clone()];
        }
        let counts: [fn(usize) -> String; 3] = [
            choices::letter,
            |place| place.to_string(),
            |place| (place + 1).to_string(),
        ];
        let families = CHOICE_PREFIXES
            .iter()
            .flat_map(|prefix| counts.map(|count| (prefix, count)));
        let series = families.map(|(prefix, count)| {
            let columns = (0..CHOICES_MAX).map_while(|place| column(&format!("{prefix}{}", count(place))));
            columns.cloned().collect::<Vec<String>>()
        });
        series
            .filter(|columns| columns.len() > 1)
            .max_by_key(Vec::len)
            .unwrap_or_default()
    }

    /// A column of any name whose lists of texts the ground truth indexes by letter or position.
    pub(super) fn unnamed_choices(&self, answer: &str) -> Option<&'a String> {
        self.unstated_columns()
            .filter(|column| *column != answer)
            .find(|column| {
                let is_list = |value: &Value| match structured(value).as_ref() {
                    Value::Array(items) => items.iter().any(Value::is_string),
                    other => other.is_object(),
                };
                if !self.cells(column).all(|(_, value)| is_list(value)) {
                    return false;
                }
                let items = self.items(answer, std::slice::from_ref(column));
                let lengths: BTreeSet<usize> = items.iter().map(|(_, _, choices)| choices.len()).collect();
                let fits = |reading| items.iter().all(|item| place(reading, item).is_some());
                // Class indices also fit a list of tokens or tags.
                let has_questions = self.columns.iter().any(|column| is_one_of(&QUESTIONS, column));
                let is_position = !is_label_name(answer) || (has_questions && lengths.len() == 1);
                lengths.first().is_some_and(|shortest| *shortest > 1)
                    && (fits(AnswerIs::Letter)
                        || (is_position && (fits(AnswerIs::Index) || fits(AnswerIs::Number))))
            })
    }

    /// Letters as answers mean nothing to a model that is not shown the choices.
    pub(super) fn require_no_choices(&self, asked: Asked<'_>, answer: &str) -> Result<(), TaskError> {
        let values = self.records.iter().filter_map(|record| record.cell(answer));
        let values: BTreeSet<String> = values.map(|value| value.to_uppercase()).collect();
        let are_letters = values.len() > 1
            && values.iter().all(|value| {
                AnswerIs::Letter
                    .place(value)
                    .is_some_and(|at| at <= values.len() + 1)
            });
        let shows_letters = |record: &Record| {
            let texts = [Some(asked.text), asked.other]
                .into_iter()
                .flatten()
                .filter_map(|column| record.cell(column));
            texts.into_iter().any(|text| {
                text.split(|character: char| !character.is_ascii_alphanumeric())
                    .any(|word| alike(word, "B"))
            })
        };
        if self.stated.label.is_some()
            || !LabelGroup::Answer.has(answer)
            || !are_letters
            || self.records.iter().any(shows_letters)
        {
            return Ok(());
        }
        Err(self.unclear(format!(
            "'{answer}' holds the letters of choices, but no choices were found; put a list in a column 'choices', or use columns A, \
             B, …; if the letters are class labels, pass {}", fieldmark_results::advised("--label", answer)
        )))
    }

    /// Whether the values of a column refer to the choices in most records.
    pub(super) fn refers_to(&self, answer: &str, choices: &[String]) -> bool {
        let items = self.items(answer, choices);
        READINGS
            .iter()
            .any(|(reading, ..)| fitting(*reading, &items) * 2 > items.len())
    }

    /// Whether two columns select the same choice in every record.
    pub(super) fn select_same_choices(&self, one: &str, other: &str, choices: &[String]) -> bool {
        let places = |column: &str, reading| {
            self.items(column, choices)
                .iter()
                .map(|item| place(reading, item))
                .collect::<Option<Vec<_>>>()
        };
        let of = |column: &str| {
            READINGS
                .iter()
                .filter_map(|(reading, ..)| places(column, *reading))
                .collect::<Vec<_>>()
        };
        let others = of(other);
        of(one).iter().any(|places| others.contains(places))
    }

    pub(super) fn multiple_choice(&self, asked: Asked<'_>, answer: &str, columns: &[String]) -> Inferred {
        let items = self.items(answer, columns);
        self.require_choices(columns, &items)?;
        let note = |how: &str| {
            format!(
                "the correct choice is given by {how} in '{answer}', {}",
                asked.describe()
            )
        };
        if let Some(index) = own_label_index(answer, columns, &items) {
            return Ok((
                Task::choices_of_record(asked, columns, &index, AnswerIs::Index),
                vec![note("its label")],
            ));
        }
        let mut readings = READINGS.to_vec();
        let is_numbered_from_one = matches!(columns, [first, _, ..] if first.ends_with('1'));
        if is_numbered_from_one {
            readings.swap(2, 3);
        }
        readings.sort_by_key(|(reading, ..)| std::cmp::Reverse(fitting(*reading, &items)));
        let (reading, description, _) =
            readings
                .first()
                .copied()
                .unwrap_or((AnswerIs::Text, "its text", "text"));
        let is_empty = |item: &&Item<'_>| {
            let choice = reading
                .place(&item.1)
                .filter(|at| *at < columns.len().max(item.2.len()));
            choice.is_some_and(|at| item.2.get(at).is_none_or(String::is_empty))
        };
        if let Some((record, truth, _)) = items.iter().find(is_empty) {
            let detail = format!(
                "the correct choice, '{truth}' in '{answer}', is empty (pandas saves 'None' and 'NA' as empty cells); fill it in or \
                 remove the record"
            );
            return Err(invalid(record, detail));
        }
        let mut notes = vec![note(description)];
        let is_rival = |(other, ..): &&(AnswerIs, &str, &str)| {
            fitting(*other, &items) == items.len()
                && items
                    .iter()
                    .any(|item| place(*other, item) != place(reading, item))
        };
        if let Some((_, other, name)) = readings.iter().find(is_rival) {
            notes.push(format!(
                "'{answer}' could also give the correct choice by {other}; if so, save the task with --save-task and set answer_is = \
                 \"{name}\""
            ));
        }
        let gaps = items
            .iter()
            .filter(|(_, _, choices)| choices.iter().any(String::is_empty))
            .count();
        if gaps > 0 {
            notes.push(format!(
                "{gaps} of {} records have an empty choice; the other choices keep their letters",
                items.len()
            ));
        }
        Ok((Task::choices_of_record(asked, columns, answer, reading), notes))
    }

    /// The choices must be readable, and few enough to have letters.
    fn require_choices(&self, columns: &[String], items: &[Item<'_>]) -> Result<(), TaskError> {
        let [column] = columns else { return Ok(()) };
        if let Some((record, _)) = self
            .cells(column)
            .find(|(record, _)| record.choices(column).len() > CHOICES_MAX)
        {
            return Err(invalid(
                record,
                format!("'{column}' lists more than {CHOICES_MAX} choices, which is the limit"),
            ));
        }
        self.require_readable_lists(column)?;
        if items.iter().filter(|(_, _, choices)| choices.len() > 1).count() * 2 > items.len() {
            return Ok(());
        }
        Err(self.unclear(format!(
            "cannot read a list of choices from '{column}'; write it as JSON, such as [\"a\", \"b\"], or separate the choices with |"
        )))
    }

    /// The records that have both a ground truth and choices.
    fn items(&self, answer: &str, columns: &[String]) -> Vec<Item<'a>> {
        let item = |record: &'a Record| {
            Some((
                record,
                record.cell(answer)?.into_owned(),
                choices::of(record, columns),
            ))
        };
        self.records
            .iter()
            .filter_map(item)
            .filter(|(_, _, choices)| !choices.is_empty())
            .collect()
    }
}

/// The position of the correct choice under one reading, if there is such a choice.
fn place(reading: AnswerIs, (_, truth, choices): &Item<'_>) -> Option<usize> {
    match reading {
        AnswerIs::Text => choices.iter().position(|choice| choice == truth),
        _ => reading.place(truth).filter(|place| *place < choices.len()),
    }
}

fn fitting(reading: AnswerIs, items: &[Item<'_>]) -> usize {
    items.iter().filter(|item| place(reading, item).is_some()).count()
}

/// A template for the index of the correct choice, where choices have labels of their own that are not just A, B, …. In ARC, some
/// records use 1, 2, … instead.
fn own_label_index(answer: &str, columns: &[String], items: &[Item<'_>]) -> Option<String> {
    let [column] = columns else { return None };
    let mut are_letters = true;
    for item @ (record, ..) in items {
        let labels = record.fields.get(column)?.get("label")?.as_array()?;
        let at = labels
            .iter()
            .position(|label| Some(label) == record.fields.get(answer))?;
        are_letters &= place(AnswerIs::Letter, item) == Some(at);
    }
    let (column, answer) = (template::expression(column), template::expression(answer));
    (!are_letters).then(|| format!("{{{{ {column}.label.index({answer}) }}}}"))
}
