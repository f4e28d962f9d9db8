//! How a record becomes a question, and an answer a score.

pub(crate) mod compile;
pub(crate) mod definition;
pub(crate) mod file;
mod graded;
pub(crate) mod lm_eval;
pub(crate) mod made;
mod score;

use jsonschema::Validator;
use minijinja::Value as Filled;
use regex::Regex;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{
    DefinitionError, Judge, Labels, Message, Question, Record, Role, TaskError,
    answer::Unread,
    chat::{Chat, Fields},
    checks::{Check, Checks},
    choices, conversation, json,
    record::{references, text},
    template::{self, Template},
};
use definition::{Definition, Metric, Prompt, Read};
pub use file::Loaded;

/// Variables of templates that are no columns.
const GIVEN: [&str; 4] = ["record", "label_names", "lettered_choices", "json_schema"];

/// How a record becomes a question for a language model, and its answer a score.
///
/// ```
/// # use fieldmark_prompts::{Record, Reply, Task};
/// let task = Task::labels("text", "label", vec!["refund".into(), "billing".into()]);
/// let fields = [("text", "Money back, please"), ("label", "refund")].map(|(column, cell)| (column.into(), cell.into()));
/// let record = Record { id: "1".into(), fields: fields.into_iter().collect() };
/// assert!(task.question(&record, 0)?.messages[0].content.contains("Money back, please"));
/// let reply = Reply { text: "**Refund**.".into(), ..Reply::default() };
/// assert_eq!(task.score(&record, &reply).score, 1.0);
/// # Ok::<(), fieldmark_prompts::TaskError>(())
/// ```
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(try_from = "Definition", into = "Definition")]
pub struct Task {
    definition: Definition,
    messages: Vec<(Role, Template)>,
    /// Right answers that a template makes.
    answer: Option<Template>,
    /// Choices that a template makes.
    choices: Option<Template>,
    labels: Labels,
    replays_chats: bool,
    /// What the metric `equal` takes out.
    ignored: Vec<Regex>,
    pattern: Option<Regex>,
    schema: Option<(Value, Validator)>,
    judge: Option<Judge>,
    lm_eval: Option<lm_eval::Rules>,
    /// Questions and answers before the question.
    examples: Vec<Message>,
    /// Columns that the question shows.
    inputs: Vec<String>,
}

/// What an answer is worth.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Scored {
    /// From 0 to 1.
    pub score: f64,
    /// What was read from the answer: a label as the task writes it, a letter, or the text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub read: Option<String>,
    /// Why nothing was read. The score is 0 then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unread: Option<Unread>,
}

impl PartialEq for Task {
    fn eq(&self, other: &Self) -> bool {
        self.definition == other.definition
    }
}

impl From<Task> for Definition {
    fn from(task: Task) -> Self {
        task.definition
    }
}

impl TryFrom<Definition> for Task {
    type Error = DefinitionError;

    fn try_from(definition: Definition) -> Result<Self, DefinitionError> {
        compile::task(definition)
    }
}

impl Task {
    /// Makes a record that holds a [`Chat`] send its stored request, and reads the response as when it was recorded.
    #[must_use]
    pub fn replaying_chats(self, replays_chats: bool) -> Self {
        Self {
            replays_chats,
            ..self
        }
    }

    /// Whether a record is replayed with its application's token limit. A truncated response is then what the application got.
    #[must_use]
    pub fn has_recorded_limit(&self, record: &Record) -> bool {
        self.replayed(record, 0)
            .is_some_and(|question| question.parameters.max_tokens.is_some())
    }

    fn chat(&self, record: &Record) -> Option<Chat> {
        self.replays_chats.then(|| Chat::of(record))?
    }

    fn replayed(&self, record: &Record, repetition: u32) -> Option<Question> {
        self.chat(record)?.question(self.text(record), repetition)
    }

    /// What a model is asked about a record, the first time with `repetition` 0.
    ///
    /// # Errors
    /// The record lacks a column that the task reads, or its right answer is none of the labels or choices.
    pub fn question(&self, record: &Record, repetition: u32) -> Result<Question, TaskError> {
        let wrong = |detail| TaskError::Record {
            record: record.id.clone(),
            detail,
        };
        self.check_answer(record).map_err(wrong)?;
        if let Some(question) = self.replayed(record, repetition) {
            return Ok(question);
        }
        let mut messages = Vec::with_capacity(self.messages.len() + self.examples.len());
        for (place, (role, template)) in self.messages.iter().enumerate() {
            if place + 1 == self.messages.len() {
                messages.extend(self.examples.iter().cloned());
            }
            messages.push(Message {
                role: *role,
                content: self.render(template, record).map_err(wrong)?,
            });
        }
        if let Some(column) = self.conversation_column() {
            let conversation = conversation::of(record, column).ok_or_else(|| {
                wrong(format!(
                    "'{column}' is not a conversation that ends with an assistant message"
                ))
            })?;
            messages.extend(conversation.asked);
        }
        messages.extend(self.prefix(record).map_err(wrong)?);
        let mut parameters = self.definition.parameters.clone();
        // The same seed would give the same answer again wherever the temperature is not 0.
        parameters.seed = parameters.seed.wrapping_add(u64::from(repetition));
        Ok(Question {
            messages,
            parameters,
            schema: self
                .schema
                .as_ref()
                .filter(|_| self.definition.hold_to_schema)
                .map(|(schema, _)| schema.clone()),
            wants_likely: self.definition.read == Read::Likeliest,
            repetition,
            recorded: Fields::default(),
        })
    }

    /// The right answer, as `Scored::read` would have it. Several are joined by ` | `.
    #[must_use]
    pub fn truth(&self, record: &Record) -> Option<String> {
        if self.definition.metric == Metric::Checks {
            return checks(&self.definition, record)
                .ok()
                .map(|checks| checks.to_string());
        }
        if self.lm_eval.is_some() {
            return self.lm_eval_truth(record);
        }
        let answers = self.references(record);
        let answer = answers.first()?;
        if self.definition.metric != Metric::Accuracy {
            return Some(answers.join(" | "));
        }
        let place = self.definition.answer_is.place(answer);
        if self.is_multiple_choice() {
            let by_text = || self.choices_of(record).iter().position(|choice| choice == answer);
            return Some(
                place
                    .or_else(by_text)
                    .map_or_else(|| answer.clone(), choices::letter),
            );
        }
        let place = place.or_else(|| self.labels.written(answer));
        let label = place.and_then(|place| self.labels.names().get(place));
        Some(label.unwrap_or(answer).clone())
    }

    /// Whether a record has something in every column that the question cannot do without. One that has not is to be left out.
    #[must_use]
    pub fn is_complete(&self, record: &Record) -> bool {
        if self.lm_eval.is_some() {
            let is_absent =
                |name: &String| !GIVEN.contains(&name.as_str()) && !record.fields.contains_key(name);
            return self.messages.iter().all(|(_, template)| {
                !template.variables.iter().any(is_absent) || self.render(template, record).is_ok()
            });
        }
        let mut filled = record.clone();
        // promptfoo's tests may leave a variable empty on purpose.
        if self.definition.metric != Metric::Checks {
            filled.fields.retain(|_, value| text(value).is_some());
        }
        if let Some(column) = self.conversation_column() {
            return conversation::of(record, column).is_some();
        }
        let values = self.values(&filled);
        let lacks = |(_, template): &(Role, Template)| template.lacks_a_value(&values);
        !self.messages.iter().any(lacks)
            && (!self.is_multiple_choice() || !self.choices_of(&filled).is_empty())
    }

    /// The columns that the question shows, as text.
    #[must_use]
    pub fn text(&self, record: &Record) -> String {
        if let Some(conversation) = self
            .conversation_column()
            .and_then(|column| conversation::of(record, column))
        {
            let said = conversation.asked.into_iter().map(|message| message.content);
            return said.collect::<Vec<_>>().join("\n");
        }
        let cells = self.inputs.iter().filter_map(|column| record.cell(column));
        cells.collect::<Vec<_>>().join("\n")
    }

    /// Whether a column is one of its inputs, or has its ground truth.
    #[must_use]
    pub fn reads(&self, column: &str) -> bool {
        self.inputs.iter().any(|input| input == column) || self.answer_column() == Some(column)
    }

    /// The columns that the question shows as they are: neither conversations nor choices.
    pub fn shown_columns(&self) -> impl Iterator<Item = &str> {
        let is_shown = |column: &&String| {
            self.conversation_column() != Some(column.as_str()) && !self.definition.choices.contains(column)
        };
        self.inputs.iter().filter(is_shown).map(String::as_str)
    }

    /// The task in a few words: `text → label, 12 labels`.
    #[must_use]
    pub fn title(&self) -> String {
        let inputs = self.inputs.join(", ");
        let answer = self.definition.answer.as_deref().unwrap_or_else(|| self.metric());
        let answer = match self.conversation_column() {
            Some(_) => "last message",
            None if template::is_template(answer) => "answer",
            None => answer,
        };
        match (self.definition.labels.len(), self.is_multiple_choice()) {
            (_, true) => format!("{inputs} → {answer}, multiple choice"),
            (0, false) => format!("{inputs} → {answer}"),
            (count, false) => format!("{inputs} → {answer}, {count} labels"),
        }
    }

    /// The name of what is measured: `accuracy`, `exact_match`, `f1`, `rouge_l`, `chrf`, `json`, `equal`,
    /// `tests_passed` or `judge`.
    #[must_use]
    pub fn metric(&self) -> &'static str {
        self.definition.metric.name()
    }

    /// The column with the right answers; a template of several, or none, has no column.
    #[must_use]
    pub fn answer_column(&self) -> Option<&str> {
        self.definition
            .answer
            .as_deref()
            .filter(|answer| !template::is_template(answer))
    }

    /// Tokens that an answer takes without reasoning.
    #[must_use]
    pub fn brief_tokens(&self) -> u32 {
        let longest = self.definition.labels.iter().map(String::len).max().unwrap_or(0);
        match self.definition.metric {
            Metric::Accuracy => 32 + u32::try_from(longest).unwrap_or(0),
            metric if metric.is_short_text() => 256,
            _ => 2_048,
        }
    }

    /// The labels to choose from; empty where the task has none.
    #[must_use]
    pub fn label_names(&self) -> &[String] {
        &self.definition.labels
    }

    /// Whether answers are read from log-probabilities, which every compared model must return then.
    #[must_use]
    pub fn wants_likely(&self) -> bool {
        self.definition.read == Read::Likeliest
    }

    /// Whether a record is one of the examples, which are never scored.
    #[must_use]
    pub fn is_example(&self, record: &Record) -> bool {
        let is_same = |example: &serde_json::Map<String, Value>| {
            let mut inputs = self
                .inputs
                .iter()
                .filter(|column| example.contains_key(*column))
                .peekable();
            inputs.peek().is_some() && inputs.all(|column| example.get(column) == record.fields.get(column))
        };
        self.definition.examples.iter().any(is_same)
    }

    /// The model that judges answers, where the task names one.
    #[must_use]
    pub fn judge(&self) -> Option<&Judge> {
        self.judge.as_ref()
    }

    /// A few-shot example: the record's prompt and a correct response.
    pub(crate) fn example(&self, record: &Record) -> Result<Vec<Message>, String> {
        self.check_answer(record)?;
        let Some((role, question)) = self.messages.last() else {
            return Ok(Vec::new());
        };
        let answer = match self.definition.metric {
            Metric::Accuracy if self.lm_eval.is_none() => self.truth(record),
            _ => self.references(record).into_iter().next(),
        };
        let answer = answer.ok_or("it has no ground truth")?;
        let mut response = self
            .prefix(record)?
            .map(|prefix| prefix.content)
            .unwrap_or_default();
        if response.ends_with(|last: char| !last.is_whitespace()) && !answer.starts_with(char::is_whitespace)
        {
            response.push(' ');
        }
        let messages = [
            (*role, self.render(question, record)?),
            (Role::Assistant, response + &answer),
        ];
        Ok(messages.map(|(role, content)| Message { role, content }).into())
    }

    fn render(&self, template: &Template, record: &Record) -> Result<String, String> {
        match self.lm_eval {
            Some(_) => self.lm_eval_render(template, record),
            None => template.render(&self.values(record)),
        }
    }

    /// The column of stored conversations, if the prompt is one.
    #[must_use]
    pub fn conversation_column(&self) -> Option<&str> {
        match &self.definition.prompt {
            Prompt::Column { messages } => Some(messages),
            _ => None,
        }
    }

    /// Whether the model picks a lettered choice. In lm-eval's generation tasks, choices only map targets to texts.
    fn is_multiple_choice(&self) -> bool {
        !self.definition.choices.is_empty()
            && (self.lm_eval.is_none() || self.definition.metric == Metric::Accuracy)
    }

    /// The choices of a record.
    fn choices_of(&self, record: &Record) -> Vec<String> {
        if self.lm_eval.is_some() {
            return self.lm_eval_choices(record);
        }
        let Some(template) = &self.choices else {
            return choices::of(record, &self.definition.choices);
        };
        let made = template
            .render(&Filled::from_pairs(columns(record)))
            .unwrap_or_default();
        let mut choices = choices::listed(&Value::from(made));
        choices.truncate(choices::CHOICES_MAX);
        choices
    }

    /// What templates can read: the columns, and what the task adds.
    fn values(&self, record: &Record) -> Filled {
        Filled::from_pairs(columns(record).into_iter().chain(self.added_values(record)))
    }

    /// The variables that the task adds to the columns.
    fn added_values(&self, record: &Record) -> Vec<(&'static str, Filled)> {
        let mut values = Vec::new();
        if self.is_multiple_choice() {
            let choices = choices::lettered(&self.choices_of(record));
            values.push(("lettered_choices", Filled::from(choices)));
        } else if !self.definition.labels.is_empty() {
            values.push(("label_names", template::value(&self.definition.labels)));
        }
        if let Some(schema) = &self.definition.schema {
            values.push(("json_schema", Filled::from(schema.trim())));
        }
        values
    }

    /// Right answers as the data has them.
    fn references(&self, record: &Record) -> Vec<String> {
        if let Some(column) = self.conversation_column() {
            let answer = conversation::of(record, column).map(|conversation| conversation.answer);
            return answer.into_iter().collect();
        }
        if self.lm_eval.is_some() {
            return self.lm_eval_targets(record).unwrap_or_default();
        }
        match (&self.answer, &self.definition.answer) {
            (Some(template), _) => {
                let answer = template.render(&self.values(record)).unwrap_or_default();
                references(&Value::from(answer))
            }
            (None, Some(column)) if self.definition.metric == Metric::Accuracy => record
                .cell(column)
                .map(|cell| cell.into_owned())
                .into_iter()
                .collect(),
            (None, Some(column)) if self.definition.metric.is_short_text() => {
                let answers = record.references(column);
                let answers = answers.iter().map(|answer| self.found(answer).unwrap_or(answer));
                answers.flat_map(one_or_more).collect()
            }
            (None, Some(column)) => record.references(column),
            (None, None) => Vec::new(),
        }
    }

    /// A record whose right answer cannot be given would count as wrong for every model.
    fn check_answer(&self, record: &Record) -> Result<(), String> {
        if self.definition.metric == Metric::Checks {
            return checks(&self.definition, record).map(drop);
        }
        if self.lm_eval.is_some() {
            return self.lm_eval_targets(record).map(drop);
        }
        let needs_answer = self.definition.metric != Metric::Judge;
        let truth = match (self.truth(record), &self.definition.answer) {
            (None, Some(column)) if needs_answer => {
                return Err(format!("it has no ground truth in '{column}'"));
            }
            (Some(truth), _) if self.definition.metric == Metric::Accuracy => truth,
            _ => return Ok(()),
        };
        if self.is_multiple_choice() {
            let choices = self.choices_of(record);
            let place = (0..choices.len()).find(|place| choices::letter(*place) == truth);
            return match place.and_then(|place| choices.get(place)) {
                Some(choice) if choice.is_empty() => Err(format!("its correct choice, {truth}, is empty")),
                Some(_) => Ok(()),
                None => Err(format!("'{truth}' is not one of its {} choices", choices.len())),
            };
        }
        if self.labels.names().contains(&truth) {
            return Ok(());
        }
        Err(format!(
            "'{truth}' is not one of the task's {} labels",
            self.labels.names().len()
        ))
    }
}

/// Short answers with `|` between them.
fn one_or_more(answer: &str) -> Vec<String> {
    let answers: Vec<String> = answer.split('|').map(|one| one.trim().to_owned()).collect();
    if answers.iter().any(String::is_empty) {
        return vec![answer.to_owned()];
    }
    answers
}

/// What is checked of a record's answers.
fn checks(definition: &Definition, record: &Record) -> Result<Checks, String> {
    let cell = definition
        .answer
        .as_ref()
        .and_then(|column| record.fields.get(column))
        .ok_or("it has no checks")?;
    let parsed = cell
        .as_str()
        .map(serde_json::from_str)
        .transpose()
        .map_err(|error| format!("its checks are not valid JSON: {error}"))?;
    let checks = Checks::deserialize(parsed.as_ref().unwrap_or(cell))
        .map_err(|error| format!("invalid checks: {error}"))?;
    checks
        .checks
        .iter()
        .find_map(Check::problem)
        .map_or(Ok(checks), Err)
}

/// The columns as templates read them.
fn columns(record: &Record) -> Vec<(&str, Filled)> {
    let cells = record
        .fields
        .iter()
        .map(|(column, value)| (column.as_str(), template::value(value)));
    cells
        .chain([("record", template::value(&record.fields))])
        .collect()
}

#[cfg(test)]
mod tests;
