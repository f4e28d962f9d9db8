//! Tasks that follow from columns, and the preparation of any task for many records.

use std::{cmp::Reverse, collections::BTreeMap};

use regex::RegexBuilder;

use super::{
    Definition, GIVEN, Labels, Message, Metric, Prompt, Read, Record, Role, Task, choices,
    definition::{AnswerIs, Ignore},
    json,
    template::{self, Template},
};
use crate::{DefinitionError, Judge, Parameters, labels};

/// Longest answers with their reasoning. A small model that repeats itself would not end otherwise.
const TOKENS_MAX: u32 = 8192;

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
    fn one(text: &'a str) -> Self {
        Self {
            text,
            other: None,
            is_optional: false,
        }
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

    /// Questions with short answers, which a text may hold.
    #[must_use]
    pub fn answers(question_column: &str, answer_column: &str, context_column: Option<&str>) -> Self {
        let asked = Asked {
            text: question_column,
            other: context_column,
            is_optional: true,
        };
        Self::answers_of(asked, answer_column, None)
    }

    /// With a pattern that finds the answer in what a model says and in what the data says.
    pub(crate) fn answers_of(asked: Asked<'_>, answer_column: &str, pattern: Option<&str>) -> Self {
        let context = asked.other("", "\n\n");
        let question = template::place(asked.text);
        let prompt =
            format!("{context}Question: {question}\nAnswer with as few words as possible and nothing else.");
        sound(Definition {
            pattern: pattern.map(str::to_owned),
            ..definition(Metric::ExactMatch, answer_column, prompt)
        })
    }

    /// Multiple choice. The choices stand in one column, or each in its own.
    #[must_use]
    pub fn choices(question_column: &str, choice_columns: &[String], answer_column: &str) -> Self {
        let asked = Asked::one(question_column);
        Self::choices_of_record(asked, choice_columns, answer_column, AnswerIs::Text)
    }

    pub(crate) fn choices_of_record(
        asked: Asked<'_>,
        choices: &[String],
        answer: &str,
        answer_is: AnswerIs,
    ) -> Self {
        let question = format!("{}{}", asked.other("", "\n\n"), template::place(asked.text));
        sound(Definition {
            choices: choices.to_vec(),
            answer_is,
            ..definition(Metric::Accuracy, answer, format!("{question}{CHOICES}"))
        })
    }

    /// Conversations, whose last message is the right answer: one of the labels, or any text where there are none.
    pub(crate) fn conversations(column: &str, labels: Vec<String>) -> Self {
        let metric = if labels.is_empty() {
            Metric::ExactMatch
        } else {
            Metric::Accuracy
        };
        sound(Definition {
            labels,
            prompt: Prompt::Column {
                messages: column.to_owned(),
            },
            ..definition(metric, column, String::new())
        })
    }

    /// Summaries, by the words that they share with a given one.
    #[must_use]
    pub fn summaries(text_column: &str, summary_column: &str) -> Self {
        let prompt = format!(
            "Summarize this text in a few sentences. Answer with the summary and nothing else.\n\n{}",
            template::place(text_column)
        );
        sound(definition(Metric::RougeL, summary_column, prompt))
    }

    /// Translations into a language, by the characters that they share with a given one.
    #[must_use]
    pub fn translations(text_column: &str, translation_column: &str, language: &str) -> Self {
        let prompt = format!(
            "Translate this text into {language}. Answer with the translation and nothing else.\n\n{}",
            template::place(text_column)
        );
        sound(definition(Metric::Chrf, translation_column, prompt))
    }

    /// Facts of a text as JSON, by the fields that are right.
    ///
    /// # Errors
    /// The schema is none.
    pub fn json(
        text_column: &str,
        json_column: Option<&str>,
        schema: Option<String>,
    ) -> Result<Self, DefinitionError> {
        Self::json_of(Asked::one(text_column), json_column, schema)
    }

    pub(crate) fn json_of(
        asked_of: Asked<'_>,
        json_column: Option<&str>,
        schema: Option<String>,
    ) -> Result<Self, DefinitionError> {
        let asked = if schema.is_some() {
            " This JSON schema says its fields:\n{{ json_schema }}"
        } else {
            ""
        };
        let prompt = format!(
            "{JSON}{asked}\n\n{}{}",
            asked_of.other("", "\n\n"),
            template::place(asked_of.text)
        );
        let mut definition = definition(Metric::Json, "", prompt);
        definition.answer = json_column.map(str::to_owned);
        definition.schema = schema;
        task(definition)
    }
}

pub(crate) fn definition(metric: Metric, answer: &str, prompt: String) -> Definition {
    Definition {
        metric,
        answer: Some(answer.to_owned()),
        answer_is: AnswerIs::Text,
        labels: Vec::new(),
        choices: Vec::new(),
        read: Read::Text,
        pattern: None,
        schema: None,
        hold_to_schema: false,
        judge: None,
        rubric: None,
        ignore: Ignore::default(),
        system: None,
        prompt: Prompt::Text(prompt),
        parameters: Parameters {
            max_tokens: Some(TOKENS_MAX),
            ..Parameters::default()
        },
        examples: Vec::new(),
    }
}

/// A task whose template is ours.
fn sound(definition: Definition) -> Task {
    let is_checked = false;
    prepared(definition, is_checked).expect("the templates of this file are valid for any column")
}

/// Prepares a task that a file defines.
pub(super) fn task(definition: Definition) -> Result<Task, DefinitionError> {
    prepared(definition, true)
}

fn prepared(definition: Definition, is_checked: bool) -> Result<Task, DefinitionError> {
    if is_checked {
        check(&definition)?;
    }
    let (messages, inputs) = messages(&definition)?;
    let answer = definition
        .answer
        .as_ref()
        .filter(|answer| template::is_template(answer));
    let answer = answer.map(|source| Template::new(source)).transpose();
    let pattern = definition
        .pattern
        .as_ref()
        .map(|pattern| RegexBuilder::new(pattern).size_limit(1 << 20).build());
    let ignored = definition
        .ignore
        .patterns
        .iter()
        .map(|pattern| RegexBuilder::new(pattern).size_limit(1 << 20).build());
    let ignored = ignored.collect::<Result<Vec<_>, _>>();
    let choices = definition
        .choices
        .first()
        .filter(|choices| template::is_template(choices))
        .map(|choices| Template::new(choices));
    let schema = definition.schema.as_deref().map(json::schema).transpose();
    let labels = if definition.choices.is_empty() {
        definition.labels.clone()
    } else {
        (0..choices::CHOICES_MAX).map(choices::letter).collect()
    };
    let mut task = Task {
        messages,
        answer: answer.map_err(|detail| DefinitionError::new("answer", detail))?,
        choices: choices
            .transpose()
            .map_err(|detail| DefinitionError::new("choices", detail))?,
        labels: Labels::new(labels),
        ignored: ignored.map_err(|error| DefinitionError::new("ignore", error.to_string()))?,
        pattern: pattern
            .transpose()
            .map_err(|error| DefinitionError::new("pattern", error.to_string()))?,
        schema: schema.map_err(|detail| DefinitionError::new("schema", detail))?,
        judge: definition
            .judge
            .clone()
            .map(|model| Judge::new(model, definition.rubric.clone())),
        examples: Vec::new(),
        inputs,
        definition,
    };
    task.examples = examples(&task)?;
    Ok(task)
}

type Messages = Vec<(Role, Template)>;

/// The messages, and the columns that they show.
fn messages(definition: &Definition) -> Result<(Messages, Vec<String>), DefinitionError> {
    let sources = sources(definition);
    let mut messages = Vec::new();
    let mut inputs = Vec::new();
    if let Prompt::Column { messages } = &definition.prompt {
        inputs.push(messages.clone());
    }
    for (role, source) in sources {
        let template = Template::new(&source).map_err(|detail| DefinitionError::new("prompt", detail))?;
        let variables = template.variables.iter();
        let mut columns: Vec<String> = variables
            .filter(|name| !GIVEN.contains(&name.as_str()))
            .cloned()
            .collect();
        columns.sort_by_key(|column| source.find(column.as_str()));
        inputs.extend(columns);
        inputs.extend(named_columns(&source));
        messages.push((role, template));
    }
    inputs.retain({
        let mut seen = std::collections::BTreeSet::new();
        move |input| seen.insert(input.clone())
    });
    Ok((messages, inputs))
}

/// The templates of the messages, the question last.
fn sources(definition: &Definition) -> Vec<(Role, String)> {
    let system = definition
        .system
        .iter()
        .map(|system| (Role::System, system.clone()));
    match &definition.prompt {
        Prompt::Column { .. } => system.collect(),
        Prompt::Text(text) => system.chain([(Role::User, text.clone())]).collect(),
        Prompt::Conversation(messages) => system
            .chain(
                messages
                    .iter()
                    .map(|message| (message.role, message.content.clone())),
            )
            .collect(),
    }
}

/// The columns that a template reads as `record["…"]`.
fn named_columns(source: &str) -> Vec<String> {
    let starts = source
        .match_indices("record[\"")
        .filter_map(|(at, found)| source.get(at + found.len() - 1..));
    let names = starts.filter_map(|rest| {
        serde_json::Deserializer::from_str(rest)
            .into_iter::<String>()
            .next()
    });
    names.filter_map(Result::ok).collect()
}

/// Parts that do not go together.
fn check(definition: &Definition) -> Result<(), DefinitionError> {
    let wrong = |key, detail: &str| Err(DefinitionError::new(key, detail));
    let has_labels = !definition.labels.is_empty();
    let has_choices = !definition.choices.is_empty();
    let is_accuracy = definition.metric == Metric::Accuracy;
    if is_accuracy && !has_labels && !has_choices {
        return wrong(
            "labels",
            "accuracy needs labels = [\"…\", \"…\"], or choices = \"COLUMN\"",
        );
    }
    if has_labels && has_choices {
        return wrong(
            "choices",
            "a task cannot have both labels and per-record choices; remove one of them",
        );
    }
    if !is_accuracy && definition.read == Read::Likeliest {
        return wrong(
            "read",
            "log-probabilities can only select a label or choice; set metric = \"accuracy\"",
        );
    }
    if definition.metric == Metric::Judge && definition.judge.is_none() {
        return wrong(
            "judge",
            "the judge metric requires a judge model; set judge = \"MODEL\"",
        );
    }
    let needs_answer = !matches!(definition.metric, Metric::Judge | Metric::Json);
    if needs_answer && definition.answer.is_none() {
        return wrong(
            "answer",
            "the ground-truth column is not set; set answer = \"COLUMN\"",
        );
    }
    if definition.labels.iter().any(|label| label.trim().is_empty()) {
        return wrong("labels", "a label is empty");
    }
    let mut labels: Vec<&String> = definition.labels.iter().collect();
    labels.sort_unstable();
    if let Some([label, _]) = labels.array_windows().find(|[one, next]| one == next) {
        return wrong("labels", &format!("'{label}' is listed twice"));
    }
    if matches!(&definition.prompt, Prompt::Conversation(messages) if messages.is_empty()) {
        return wrong("prompt", "the prompt has no messages");
    }
    Ok(())
}

/// The examples as questions with their answers.
fn examples(task: &Task) -> Result<Vec<Message>, DefinitionError> {
    let mut messages = Vec::new();
    for (place, fields) in task.definition.examples.iter().enumerate() {
        let record = Record {
            id: (place + 1).to_string(),
            fields: fields.clone(),
        };
        let wrong = |detail| DefinitionError::new("examples", format!("example {}: {detail}", place + 1));
        task.check_answer(&record).map_err(wrong)?;
        let Some((role, question)) = task.messages.last() else {
            continue;
        };
        messages.push(Message {
            role: *role,
            content: question.render(&task.values(&record)).map_err(wrong)?,
        });
        let answer = match task.definition.metric {
            Metric::Accuracy => task.truth(&record),
            _ => task.references(&record).into_iter().next(),
        };
        messages.push(Message {
            role: Role::Assistant,
            content: answer.ok_or_else(|| wrong("it has no ground truth".to_owned()))?,
        });
    }
    Ok(messages)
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
