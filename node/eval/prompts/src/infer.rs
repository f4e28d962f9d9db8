//! The task that follows from the names of the columns and what is in them.

mod names;

use serde_json::Value;

use crate::{
    Record, Task, TaskError, choices, conversation,
    record::alternatives,
    task::{
        definition::AnswerIs,
        made::{Asked, labels_in},
    },
};
use names::{
    ANSWERS, CHOICE_PREFIXES, CHOICES, CONTEXTS, COUNTS, LABELS, LANGUAGES, PAIRS, SUMMARIES, TEXTS,
};

/// What a user says of the columns.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Stated {
    /// The column with the right answers.
    pub label: Option<String>,
    /// The column that is asked about.
    pub text: Option<String>,
    /// The column with the text that belongs to it, such as a question's context.
    pub text_pair: Option<String>,
}

/// Most labels to choose from; more are answers of their own.
const LABELS_MAX: usize = 500;
/// Longest label in characters.
const LABEL_CHARACTERS_MAX: usize = 100;
/// A number; the last one counts.
const LAST_NUMBER: &str = r"-?\d[\d,]*(?:\.\d+)?";
/// What follows the last `####`, or else the last line.
const LAST_LINE: &str = r"([^#\n]+)\s*$";

impl Task {
    /// The task that follows from the data, and what was decided for the user to see.
    ///
    /// # Errors
    /// The data does not say which column to ask about, or which holds the right answers.
    pub fn infer(
        columns: &[String],
        records: &[Record],
        stated: &Stated,
    ) -> Result<(Self, Vec<String>), TaskError> {
        let data = Data { columns, records };
        for column in [&stated.label, &stated.text, &stated.text_pair]
            .into_iter()
            .flatten()
        {
            if !columns.contains(column) {
                return Err(data.unclear(format!("column '{column}' not found")));
            }
        }
        if let Some((source, target, language)) = data.languages(stated) {
            let note = format!(
                "assuming '{target}' contains translations of '{source}'; use --text {target} --label {source} to reverse the \
                 direction"
            );
            return Ok((Task::translations(source, target, language), vec![note]));
        }
        if let Some(task) = data.conversations(stated) {
            return Ok(task);
        }
        let choices = data.choice_columns();
        let asked: Vec<String> = [&stated.text, &stated.text_pair]
            .into_iter()
            .flatten()
            .cloned()
            .collect();
        let answer = match &stated.label {
            Some(column) => column,
            None => {
                let taken = [choices.as_slice(), &asked].concat();
                data.named(&[&LABELS, &ANSWERS, &SUMMARIES], &taken)
                    .or_else(|| data.only_labels(&taken))
                    .ok_or_else(|| {
                        data.unclear("cannot detect the label column; select it with --label".to_owned())
                    })?
            }
        };
        let taken = [choices.as_slice(), std::slice::from_ref(answer), &asked].concat();
        let text = match &stated.text {
            Some(column) => column,
            None => data
                .named(&[&TEXTS], &taken)
                .or_else(|| data.longest(&taken))
                .ok_or_else(|| {
                    data.unclear("cannot detect the input column; select it with --text".to_owned())
                })?,
        };
        data.task(
            data.asked(text, stated.text_pair.as_deref(), &taken),
            answer,
            &choices,
        )
    }
}

/// A table as far as it is needed here.
struct Data<'a> {
    columns: &'a [String],
    records: &'a [Record],
}

impl<'a> Data<'a> {
    fn task(
        &self,
        asked: Asked<'_>,
        answer: &str,
        choices: &[String],
    ) -> Result<(Task, Vec<String>), TaskError> {
        let other = asked.other.map(|other| format!(" and '{other}'"));
        let about = format!("with input from '{}'{}", asked.text, other.unwrap_or_default());
        let note = |what: &str| vec![format!("{what} '{answer}', {about}")];
        if !choices.is_empty() {
            let (answer_is, told) = self.told_by(answer, choices);
            let task = Task::choices_of_record(asked, choices, answer, answer_is);
            return Ok((task, note(&format!("the correct choice is given by {told} in"))));
        }
        if self.all(answer, |value| object(value).is_some()) {
            let task = Task::json_of(asked, Some(answer), None).map_err(TaskError::from)?;
            return Ok((task, note("JSON is compared with")));
        }
        if is_one_of(&SUMMARIES, answer) {
            return Ok((
                Task::summaries(asked.text, answer),
                note("summaries are compared with"),
            ));
        }
        let (labels, merged) = labels_in(self.records, answer);
        if !self.are_labels(answer, &labels) {
            let mut notes = note("responses are compared with");
            let pattern = self.solutions(answer);
            if pattern.is_some() {
                notes.push(format!("the ground truth is the text after '####' in '{answer}'"));
            }
            return Ok((Task::answers_of(asked, answer, pattern), notes));
        }
        if let [only] = labels.as_slice() {
            return Err(self.unclear(format!(
                "'{answer}' is '{only}' for every record; classification needs at least two labels"
            )));
        }
        if let Some((column, names)) = self.names_of(&labels, answer, &asked) {
            let told = format!(
                "labels come from '{column}', which has the names of the class indices in '{answer}', {about}"
            );
            return Ok((Task::labels_of(asked, column, names), vec![told]));
        }
        // The title of the task says the rest.
        let notes = merged;
        Ok((Task::labels_of(asked, answer, labels), notes))
    }

    /// A text with the one that belongs to it, in the order in which they are read.
    fn asked<'b>(&self, text: &'b str, stated: Option<&'b str>, taken: &[String]) -> Asked<'b>
    where
        'a: 'b,
    {
        let column = |name: &str| {
            let mut free = self.columns.iter().filter(|column| !taken.contains(column));
            free.find(|column| column.eq_ignore_ascii_case(name))
                .map(String::as_str)
        };
        let is = |name: &str, column: &str| column.eq_ignore_ascii_case(name);
        let asked = |text, other, is_optional| Asked {
            text,
            other,
            is_optional,
        };
        if let Some(other) = stated {
            let is_context = CONTEXTS.iter().any(|(_, context)| is(context, other));
            return asked(text, Some(other), is_context);
        }
        let contexts = CONTEXTS.iter().filter(|(question, _)| is(question, text));
        if let Some(context) = contexts.map(|(_, context)| column(context)).find(Option::is_some) {
            return asked(text, context, true);
        }
        let counted = COUNTS.iter().filter_map(|(one, two)| {
            let (stem, is_first) = match (text.strip_suffix(one), text.strip_suffix(two)) {
                (Some(stem), _) => (stem, true),
                (None, stem) => (stem?, false),
            };
            Some((
                column(&format!("{stem}{}", if is_first { two } else { one }))?,
                is_first,
            ))
        });
        let paired = PAIRS.iter().filter_map(|(one, two)| {
            let is_first = is(one, text);
            let other = (is_first || is(two, text)).then(|| column(if is_first { two } else { one }))?;
            Some((other?, is_first))
        });
        match counted.chain(paired).next() {
            Some((second, true)) => asked(text, Some(second), false),
            Some((first, false)) => asked(first, Some(text), false),
            None => asked(text, None, false),
        }
    }

    /// A column of conversations, whose last messages are the right answers.
    fn conversations(&self, stated: &Stated) -> Option<(Task, Vec<String>)> {
        let is_stated = |column: &&String| {
            stated.label.as_ref().is_none_or(|label| label == *column)
                && stated.text.as_ref().is_none_or(|text| text == *column)
        };
        let is_conversation = |column: &&String| {
            let mut records = self.records.iter();
            records.any(|record| conversation::of(record, column).is_some())
        };
        let column = self.columns.iter().filter(is_stated).find(is_conversation)?;
        let answer = |record: &Record| {
            let answer = conversation::of(record, column)?.answer;
            let fields = [(column.clone(), Value::from(answer))].into_iter().collect();
            Some(Record {
                id: record.id.clone(),
                fields,
            })
        };
        let records: Vec<Record> = self.records.iter().filter_map(answer).collect();
        let answers = Data {
            columns: self.columns,
            records: &records,
        };
        let (labels, merged) = labels_in(&records, column);
        let note =
            format!("the last message in '{column}' is the reference response to the preceding messages");
        let labels = if labels.len() > 1 && answers.are_labels(column, &labels) {
            labels
        } else {
            Vec::new()
        };
        let notes = if labels.is_empty() {
            vec![note]
        } else {
            [vec![note], merged].concat()
        };
        Some((Task::conversations(column, labels), notes))
    }

    /// The only column with few short texts that come again, beside longer ones: labels, whatever the language of its name.
    fn only_labels(&self, taken: &[String]) -> Option<&'a String> {
        let longest = self.longest(taken)?;
        let mut found = self.columns.iter().filter(|column| {
            let (labels, _) = labels_in(self.records, column);
            *column != longest
                && !taken.contains(column)
                && labels.len() > 1
                && self.are_labels(column, &labels)
        });
        let only = found.next()?;
        found.next().is_none().then_some(only)
    }

    /// The column that has one name for each label where labels are numbers.
    fn names_of(&self, labels: &[String], answer: &str, asked: &Asked<'_>) -> Option<(&'a str, Vec<String>)> {
        let is_number = |label: &String| label.parse::<f64>().is_ok();
        if !labels.iter().all(is_number) {
            return None;
        }
        // In few records any column may happen to go with the labels, but hardly one that is named after them.
        let is_likely = |column: &str| column.starts_with(answer) || labels.len() * 3 <= self.records.len();
        let is_free = |column: &&String| {
            *column != answer && *column != asked.text && Some(column.as_str()) != asked.other
        };
        self.columns.iter().filter(is_free).find_map(|column| {
            let mut pairs = std::collections::BTreeSet::new();
            for record in self.records {
                if let Some(label) = record.cell(answer) {
                    pairs.insert((label, record.cell(column)?));
                }
            }
            let (names, _) = labels_in(self.records, column);
            let is_each_named =
                pairs.len() == labels.len() && names.len() == labels.len() && is_likely(column);
            (is_each_named && !names.iter().any(is_number)).then_some((column.as_str(), names))
        })
    }

    /// What finds the answer in whole solutions that end in `#### 42`.
    fn solutions(&self, answer: &str) -> Option<&'static str> {
        let result = |value: &Value| Some(value.as_str()?.rsplit_once("####")?.1.trim().replace(',', ""));
        if !self.all(answer, |value| result(value).is_some()) {
            return None;
        }
        let is_number = |value: &Value| result(value).is_some_and(|result| result.parse::<f64>().is_ok());
        Some(if self.all(answer, is_number) {
            LAST_NUMBER
        } else {
            LAST_LINE
        })
    }

    /// The first column with one of these names, in the names' order.
    fn named(&self, names: &[&[&str]], taken: &[String]) -> Option<&'a String> {
        let free = || self.columns.iter().filter(|column| !taken.contains(column));
        names
            .iter()
            .copied()
            .flatten()
            .find_map(|name| free().find(|column| column.eq_ignore_ascii_case(name)))
    }

    /// The column with the longest texts.
    fn longest(&self, taken: &[String]) -> Option<&'a String> {
        let length = |column: &&String| {
            let cells = self
                .records
                .iter()
                .filter_map(|record| record.fields.get(*column)?.as_str());
            cells.map(str::len).sum::<usize>()
        };
        let longest = self
            .columns
            .iter()
            .filter(|column| !taken.contains(column))
            .max_by_key(length)?;
        (length(&longest) > 0).then_some(longest)
    }

    /// One column that lists the choices, or as many as there are choices.
    fn choice_columns(&self) -> Vec<String> {
        if let Some(column) = self.named(&[&CHOICES], &[]) {
            return vec![column.clone()];
        }
        let column = |name: String| {
            self.columns
                .iter()
                .find(|column| column.eq_ignore_ascii_case(&name))
        };
        let counts: [fn(u8) -> String; 3] = [
            |place| char::from(b'a' + place).to_string(),
            |place| place.to_string(),
            |place| (place + 1).to_string(),
        ];
        let families = CHOICE_PREFIXES
            .iter()
            .flat_map(|prefix| counts.map(|count| (prefix, count)));
        let series = families.map(|(prefix, count)| {
            let places = 0..u8::try_from(choices::CHOICES_MAX).unwrap_or(u8::MAX);
            places
                .map_while(|place| column(format!("{prefix}{}", count(place))))
                .cloned()
                .collect::<Vec<String>>()
        });
        series
            .filter(|columns| columns.len() > 1)
            .max_by_key(Vec::len)
            .unwrap_or_default()
    }

    /// How the data says which choice is right. Numbers may be the choices' own texts, which goes first.
    fn told_by(&self, answer: &str, columns: &[String]) -> (AnswerIs, &'static str) {
        let every = |is: &dyn Fn(&str, &[String]) -> bool| {
            let mut told = self
                .records
                .iter()
                .filter_map(|record| Some((record.cell(answer)?, choices::of(record, columns))));
            told.all(|(answer, choices)| is(&answer, &choices))
        };
        let is_place = |way: AnswerIs| {
            move |answer: &str, choices: &[String]| {
                way.place(answer).is_some_and(|place| place < choices.len())
            }
        };
        if every(&|answer, choices| choices.iter().any(|choice| choice == answer)) {
            (AnswerIs::Text, "its text")
        } else if every(&is_place(AnswerIs::Letter)) {
            (AnswerIs::Letter, "its letter")
        } else if every(&is_place(AnswerIs::Index)) {
            (AnswerIs::Index, "its 0-based index")
        } else if every(&is_place(AnswerIs::Number)) {
            (AnswerIs::Number, "its 1-based index")
        } else {
            (AnswerIs::Text, "its text")
        }
    }

    /// Whether a column holds labels: few short texts that come again, or any where its name says so.
    fn are_labels(&self, column: &str, labels: &[String]) -> bool {
        let is_short = labels.len() <= LABELS_MAX
            && labels
                .iter()
                .all(|label| label.chars().count() <= LABEL_CHARACTERS_MAX);
        let is_list = self
            .records
            .iter()
            .any(|record| record.references(column).len() > 1);
        is_short && !is_list && (is_one_of(&LABELS, column) || labels.len() * 3 <= self.records.len())
    }

    /// Two columns that are named after languages. Which one is translated follows from their names, as columns of JSON have no
    /// order of their own.
    fn languages(&self, stated: &Stated) -> Option<(&'a str, &'a str, &'static str)> {
        let found = LANGUAGES.iter().filter_map(|(code, name)| {
            let is_it =
                |column: &&String| column.eq_ignore_ascii_case(code) || column.eq_ignore_ascii_case(name);
            Some((self.columns.iter().find(is_it)?.as_str(), *name))
        });
        let found: Vec<(&str, &str)> = found.collect();
        let (text, label) = (stated.text.as_deref(), stated.label.as_deref());
        let stated_or_first = |stated: Option<&str>, other: Option<&str>| {
            found.iter().find(|(column, _)| match stated {
                Some(stated) => *column == stated,
                None => Some(*column) != other,
            })
        };
        let (source, _) = stated_or_first(text, label)?;
        let (target, language) = stated_or_first(label, Some(*source))?;
        (source != target).then_some((*source, *target, *language))
    }

    fn all(&self, column: &str, is: impl Fn(&Value) -> bool) -> bool {
        let mut cells = self
            .records
            .iter()
            .filter_map(|record| record.fields.get(column))
            .peekable();
        cells.peek().is_some() && cells.all(is)
    }

    fn unclear(&self, detail: String) -> TaskError {
        TaskError::Unclear {
            detail,
            columns: self.columns.join(", "),
        }
    }
}

/// An object, or its JSON in a cell, but not one that lists right answers.
fn object(value: &Value) -> Option<Value> {
    let value = match value {
        Value::String(text) if text.trim_start().starts_with('{') => serde_json::from_str(text).ok()?,
        other => other.clone(),
    };
    (value.is_object() && alternatives(&value).is_none()).then_some(value)
}

fn is_one_of(names: &[&str], column: &str) -> bool {
    names.iter().any(|name| column.eq_ignore_ascii_case(name))
}

#[cfg(test)]
mod tests;
