//! Tasks that follow from columns.

use std::{cmp::Reverse, collections::BTreeMap};

use super::{
    Definition, Metric, Prompt, Record, Task,
    compile::{definition, sound, task},
    definition::AnswerIs,
    template,
};
use crate::{DefinitionError, labels};

/// What is asked stands last, as small models else go on with the text.
const LABELS: &str = "Answer with exactly one of these labels and nothing else:\n\
{% for label in label_names %}- {{ label }}\n{% endfor %}";
pub(crate) const CHOICES: &str =
    "\n\n{{ lettered_choices }}\n\nAnswer with the letter of the right choice and nothing else.";
const JSON: &str = "Read this text and answer with JSON and nothing else.";

/// The columns that a question is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Asked<'a> {
    pub(crate) text: &'a str,
    /// A second text that belongs to the first: its context, or what it is compared with.
    pub(crate) other: Option<&'a str>,
    /// Whether records may lack the second text.
    pub(crate) is_optional: bool,
}

impl<'a> Asked<'a> {
    pub(super) fn one(text: &'a str) -> Self {
        Self {
            text,
            other: None,
            is_optional: false,
        }
    }

    /// Whether the prompt shows this column.
    pub(crate) fn shows(&self, column: &str) -> bool {
        self.text == column || self.other == Some(column)
    }

    /// The columns, for a note.
    pub(crate) fn describe(&self) -> String {
        let other = self.other.map(|other| format!(" and '{other}'"));
        format!("with input from '{}'{}", self.text, other.unwrap_or_default())
    }

    /// The text, preceded by the second one.
    fn joined(&self) -> String {
        format!("{}{}", self.other("", "\n\n"), template::place(self.text))
    }

    /// The second text as part of a template, with something before and after it. Nothing stands there where there is none.
    fn other(&self, before: &str, after: &str) -> String {
        let Some(column) = self.other else {
            return String::new();
        };
        let part = format!("{before}{}{after}", template::place(column));
        if self.is_optional {
            format!("{{% if {} %}}{part}{{% endif %}}", template::expression(column))
        } else {
            part
        }
    }

    /// Both texts, each after the name of its column.
    fn named(&self) -> String {
        let name = |column: &str| column.replace(['{', '}'], "");
        let other = self.other.map(|column| format!("\n{}: ", name(column)));
        format!(
            "{}: {}{}",
            name(self.text),
            template::place(self.text),
            self.other(&other.unwrap_or_default(), "")
        )
    }
}

impl Task {
    /// Which of several labels fits a text.
    #[must_use]
    pub fn labels(text_column: &str, label_column: &str, labels: Vec<String>) -> Self {
        Self::labels_of(Asked::one(text_column), label_column, labels)
    }

    pub(crate) fn labels_of(asked: Asked<'_>, label_column: &str, labels: Vec<String>) -> Self {
        let prompt = if asked.other.is_none() {
            let text = template::place(asked.text);
            format!("Text: {text}\n\nWhich label fits the text best? {LABELS}")
        } else {
            format!("{}\n\nWhich label is right? {LABELS}", asked.named())
        };
        sound(Definition {
            labels,
            ..definition(Metric::Accuracy, label_column, prompt)
        })
    }

    /// Prompts that are sent as they are, and whose responses must match after normalisation.
    #[must_use]
    pub fn verbatim(prompt_column: &str, answer_column: &str) -> Self {
        let metric = Metric::Text(&fieldmark_scorers::EXACT_MATCH);
        sound(definition(metric, answer_column, template::place(prompt_column)))
    }

    /// Questions with short answers, which a text may hold.
    /// With a pattern that finds the answer in what a model says and in what the data says.
    pub(crate) fn answers_of(asked: Asked<'_>, answer_column: &str, pattern: Option<String>) -> Self {
        let context = asked.other("", "\n\n");
        let question = template::place(asked.text);
        let prompt =
            format!("{context}Question: {question}\nAnswer with as few words as possible and nothing else.");
        sound(Definition {
            pattern,
            ..definition(
                Metric::Text(&fieldmark_scorers::EXACT_MATCH),
                answer_column,
                prompt,
            )
        })
    }

    /// Multiple choice. The choices stand in one column, or each in its own.
    pub(crate) fn choices_of_record(
        asked: Asked<'_>,
        choices: &[String],
        answer: &str,
        answer_is: AnswerIs,
    ) -> Self {
        let question = asked.joined();
        sound(Definition {
            choices: choices.to_vec(),
            answer_is,
            ..definition(Metric::Accuracy, answer, format!("{question}{CHOICES}"))
        })
    }

    /// Conversations, whose last message is the right answer: one of the labels, or any text where there are none.
    pub(crate) fn conversations(column: &str, labels: Vec<String>, pattern: Option<String>) -> Self {
        let metric = if labels.is_empty() {
            Metric::Text(&fieldmark_scorers::EXACT_MATCH)
        } else {
            Metric::Accuracy
        };
        sound(Definition {
            labels,
            pattern,
            prompt: Prompt::Column {
                messages: column.to_owned(),
            },
            ..definition(metric, column, String::new())
        })
    }

    /// Summaries, by the words that they share with a given one.
    pub(crate) fn summaries_of(asked: Asked<'_>, summary_column: &str) -> Self {
        let prompt = format!(
            "Summarize this text in a few sentences. Answer with the summary and nothing else.\n\n{}",
            asked.joined()
        );
        sound(definition(
            Metric::Text(&fieldmark_scorers::ROUGE_L),
            summary_column,
            prompt,
        ))
    }

    /// Translations into a language, by the characters that they share with a given one.
    pub(crate) fn translations_of(asked: Asked<'_>, translation_column: &str, language: &str) -> Self {
        let context = asked.other("Context: ", "\n\n");
        let prompt = format!(
            "{context}Translate this text into {language}. Answer with the translation and nothing else.\n\n{}",
            template::place(asked.text)
        );
        sound(definition(
            Metric::Text(&fieldmark_scorers::CHRF),
            translation_column,
            prompt,
        ))
    }

    /// Facts of a text as JSON, by the fields that are right.
    /// Without a schema, `outline` names the fields.
    pub(crate) fn json_of(
        asked: Asked<'_>,
        json_column: Option<&str>,
        schema: Option<String>,
        outline: Option<&str>,
    ) -> Result<Self, DefinitionError> {
        let fields = match (&schema, outline) {
            (Some(_), _) => " This JSON schema says its fields:\n{{ json_schema }}".to_owned(),
            (None, Some(outline)) => format!(" Use these field names and types:\n{}", escaped(outline)),
            (None, None) => String::new(),
        };
        let prompt = format!("{JSON}{fields}\n\n{}", asked.joined());
        let mut definition = definition(Metric::Json, "", prompt);
        definition.answer = json_column.map(str::to_owned);
        definition.schema = schema;
        task(definition)
    }
}

/// Template source that renders as this text.
fn escaped(text: &str) -> String {
    if template::is_template(text) || text.contains("{#") {
        text.replace('{', "{{ '{' }}")
    } else {
        text.to_owned()
    }
}

/// The labels of a column, numbers by their value and texts by the alphabet. One that is written in several ways has its most
/// frequent spelling, and a note says so.
pub(crate) fn labels_in(records: &[Record], column: &str) -> (Vec<String>, Vec<String>) {
    let mut spellings: BTreeMap<String, BTreeMap<String, usize>> = BTreeMap::new();
    for cell in records.iter().filter_map(|record| record.cell(column)) {
        let written = spellings.entry(labels::spelling(&cell)).or_default();
        *written.entry(cell.into_owned()).or_default() += 1;
    }
    let (mut names, mut notes) = (Vec::new(), Vec::new());
    for written in spellings.into_values() {
        let mut written: Vec<(String, usize)> = written.into_iter().collect();
        written.sort_by_key(|(spelling, count)| (Reverse(*count), spelling.len()));
        let mut written = written.into_iter().map(|(spelling, _)| spelling);
        let Some(name) = written.next() else { continue };
        let others: Vec<String> = written.map(|other| format!("'{other}'")).collect();
        if !others.is_empty() {
            notes.push(format!(
                "{} in '{column}' is treated as '{name}'",
                others.join(", ")
            ));
        }
        names.push(name);
    }
    let number = |label: &String| label.parse::<f64>().unwrap_or(f64::INFINITY);
    names.sort_by(|one, other| number(one).total_cmp(&number(other)).then_with(|| one.cmp(other)));
    (names, notes)
}
