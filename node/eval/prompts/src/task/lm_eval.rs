//! The rules of lm-evaluation-harness for targets, choices and responses, for tasks with an `[lm_eval]` table.
//!
//! They follow `ConfigurableTask` of lm-eval 0.4.13, with two deviations that suit chat models: whitespace around the prediction and
//! the target is ignored, and so is a `gen_prefix` that the response repeats.

mod cells;
pub(crate) mod filters;
pub(crate) mod python;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{Definition, Metric, Task};
use crate::{
    DefinitionError, Message, Record, Reply, Role,
    answer::{Unread, final_answer},
    choices::{self, CHOICES_MAX},
    record::literal,
    template::Template,
};
use filters::{Filter, Pipeline};
use python::Pattern;

/// The `[lm_eval]` table of `task.toml`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Settings {
    /// A template for the start of the response, sent as the last message.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) gen_prefix: Option<String>,
    /// Whether choices are shown in alphabetical order, so that their position does not reveal the target.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) sort_choices: bool,
    /// Overrides lm-eval's rule for targets that are numerals: a number is an index, a string is the text of a choice.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) numeric_targets: Option<Numeral>,
    /// Applied to the response, in order.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) filters: Vec<Filter>,
}

/// How a numeral identifies a choice.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Numeral {
    /// By position, from 0.
    Index,
    /// By the text of the choice.
    Text,
}

/// Compiled [`Settings`].
#[derive(Debug, Clone)]
pub(super) struct Rules {
    prefix: Option<Template>,
    pipeline: Pipeline,
    /// `ignore.patterns`, in Python's syntax.
    pub(super) ignored: Vec<Pattern>,
}

impl Rules {
    pub(super) fn new(definition: &Definition, settings: &Settings) -> Result<Self, DefinitionError> {
        let invalid = |detail| DefinitionError::new("lm_eval", detail);
        let prefix = settings.gen_prefix.as_deref().map(Template::python);
        let ignored = definition
            .ignore
            .patterns
            .iter()
            .map(|source| Pattern::new(source));
        Ok(Self {
            prefix: prefix.transpose().map_err(invalid)?,
            pipeline: Pipeline::new(&settings.filters).map_err(invalid)?,
            ignored: ignored
                .collect::<Result<_, _>>()
                .map_err(|detail| DefinitionError::new("ignore", detail))?,
        })
    }
}

impl Task {
    /// Decides whether the numeric targets of an lm-eval task are indices or the texts of choices, and returns a note if that differs
    /// from lm-eval's rule. Call it once with all records, before building requests: CSV and Parquet cells arrive as strings, so one
    /// record cannot show which is meant. Other tasks are not changed.
    pub fn resolve_targets(&mut self, records: &[Record]) -> Option<String> {
        if self.definition.lm_eval.as_ref()?.numeric_targets.is_some() || !self.has_choices() {
            return None;
        }
        let (mut are_indices, mut are_texts, mut has_numbers, mut has_strings) = (true, true, false, false);
        for record in records {
            let (Ok(targets), Ok(choices)) = (self.raw_targets(record), self.listed_choices(record)) else {
                continue;
            };
            for target in &targets {
                are_indices &= index(target).is_some_and(|index| index < choices.len());
                are_texts &= position(target, &choices).is_some();
                has_strings |= target.is_string();
                has_numbers |= !target.is_string();
            }
        }
        let (numeral, note) = match (are_indices, are_texts) {
            (true, false) => (
                Numeral::Index,
                has_strings.then_some("indices of choices, from 0"),
            ),
            (false, true) => (Numeral::Text, has_numbers.then_some("the texts of choices")),
            _ => return None,
        };
        let note = note?;
        self.definition.lm_eval.as_mut()?.numeric_targets = Some(numeral);
        Some(format!(
            "the targets are read as {note}, the only reading that fits every record"
        ))
    }

    /// The correct predictions of a record: labels, letters or texts. Never empty.
    pub(super) fn lm_eval_targets(&self, record: &Record) -> Result<Vec<String>, String> {
        let targets = self.raw_targets(record)?;
        if !self.has_choices() {
            return Ok(targets.iter().map(python::to_text).collect());
        }
        let choices = self.listed_choices(record)?;
        let order = self.order(&choices);
        let prediction = |target: &Value| {
            let at = self.locate(target, &choices);
            let shown = order.iter().position(|index| Some(*index) == at);
            let prediction = match shown {
                Some(shown) if self.is_multiple_choice() => Some(choices::letter(shown)),
                _ => at.and_then(|at| choices.get(at).cloned()),
            };
            prediction.ok_or_else(|| {
                let (target, count) = (python::to_text(target), choices.len());
                format!("its target '{target}' is neither the index (from 0) nor the text of one of its {count} choices")
            })
        };
        targets.iter().map(prediction).collect()
    }

    /// The ground truth for reports. A target that identifies no choice is returned as it is, so that its record is reported as an
    /// error instead of being skipped.
    pub(super) fn lm_eval_truth(&self, record: &Record) -> Option<String> {
        let raw = || {
            Some(
                self.raw_targets(record)
                    .ok()?
                    .iter()
                    .map(python::to_text)
                    .collect(),
            )
        };
        let targets: Vec<String> = self.lm_eval_targets(record).ok().or_else(raw)?;
        let targets: Vec<&str> = targets.iter().map(|target| target.trim()).collect();
        Some(targets.join(" | "))
    }

    /// The choices in the order in which the prompt shows them.
    pub(super) fn lm_eval_choices(&self, record: &Record) -> Vec<String> {
        let choices = self.listed_choices(record).unwrap_or_default();
        let shown = self
            .order(&choices)
            .into_iter()
            .filter_map(|index| choices.get(index));
        shown.map(|choice| choice.trim().to_owned()).collect()
    }

    /// Renders a message of the prompt.
    pub(super) fn lm_eval_render(&self, template: &Template, record: &Record) -> Result<String, String> {
        cells::render(template, record, &self.added_values(record))
    }

    /// The start of the response, if the task sets one.
    pub(super) fn prefix(&self, record: &Record) -> Result<Option<Message>, String> {
        let template = self.lm_eval.as_ref().and_then(|rules| rules.prefix.as_ref());
        let prefix = template.map(|template| cells::render(template, record, &[]));
        let prefix = prefix.transpose()?.filter(|prefix| !prefix.is_empty());
        Ok(prefix.map(|content| Message {
            role: Role::Assistant,
            content,
        }))
    }

    /// The response after the task's filters.
    pub(super) fn filtered(&self, rules: &Rules, record: &Record, reply: &Reply) -> Result<String, Unread> {
        let answer = final_answer(reply)?;
        // Patterns may depend on the whitespace around the response.
        let response = if answer == reply.text.trim() {
            &reply.text
        } else {
            answer
        };
        // A server that cannot continue a message starts a new one, in which the model may repeat the prefix.
        let prefix = self.prefix(record).ok().flatten();
        let continuation = prefix.and_then(|prefix| answer.strip_prefix(prefix.content.trim()));
        let filtered = rules.pipeline.apply(continuation.unwrap_or(response))?;
        Ok(filtered.trim().to_owned())
    }

    fn has_choices(&self) -> bool {
        !self.definition.choices.is_empty() || self.definition.metric == Metric::Accuracy
    }

    /// The result of `doc_to_target`, as a list. Never empty.
    fn raw_targets(&self, record: &Record) -> Result<Vec<Value>, String> {
        let column = self.definition.answer.as_deref().unwrap_or_default();
        let target = match &self.answer {
            Some(template) => {
                let text =
                    cells::render(template, record, &[]).map_err(|detail| format!("its target: {detail}"))?;
                let is_index = self.has_choices() && text.bytes().all(|byte| byte.is_ascii_digit());
                let is_list = text.starts_with('[') && text.ends_with(']');
                let literal = (is_index || is_list).then(|| literal::python(&text));
                literal.flatten().unwrap_or(Value::String(text))
            }
            None => cells::target(record, column, self.has_choices()),
        };
        let mut targets = match target {
            Value::Array(targets) => targets,
            target => vec![target],
        };
        targets
            .retain(|target| !target.is_null() && target.as_str().is_none_or(|text| !text.trim().is_empty()));
        if targets.is_empty() {
            return Err(format!("it has no ground truth in '{column}'"));
        }
        Ok(targets)
    }

    /// The result of `doc_to_choice`.
    fn listed_choices(&self, record: &Record) -> Result<Vec<String>, String> {
        let columns = self.definition.choices.as_slice();
        let listed = match (&self.choices, columns) {
            (_, []) => return Ok(self.definition.labels.clone()),
            (Some(template), _) => {
                let text = cells::render(template, record, &[])
                    .map_err(|detail| format!("its choices: {detail}"))?;
                let list = literal::python(&text).filter(Value::is_array);
                Some(list.ok_or_else(|| format!("its choices are not a list, or one is missing: {text}"))?)
            }
            (None, [column]) => match record.fields.get(column) {
                Some(Value::String(cell)) => literal::python(cell),
                Some(cell) => Some(cell.clone()),
                None => return Err(format!("it has no choices in '{column}'")),
            },
            (None, _) => None,
        };
        let choices: Vec<String> = match listed {
            Some(Value::Array(items)) => items.iter().map(python::to_text).collect(),
            _ => choices::of(record, columns),
        };
        if self.is_multiple_choice() && choices.len() > CHOICES_MAX {
            let count = choices.len();
            return Err(format!(
                "it has {count} choices, and only {CHOICES_MAX} can be given a letter"
            ));
        }
        Ok(choices)
    }

    /// The indices of the choices, in the order in which they are shown.
    fn order(&self, choices: &[String]) -> Vec<usize> {
        let mut order: Vec<usize> = (0..choices.len()).collect();
        if self
            .definition
            .lm_eval
            .as_ref()
            .is_some_and(|settings| settings.sort_choices)
        {
            order.sort_by_key(|index| choices.get(*index).map(|choice| choice.trim().to_lowercase()));
        }
        order
    }

    /// The index of the choice that a target identifies.
    fn locate(&self, target: &Value, choices: &[String]) -> Option<usize> {
        let stated = self.definition.answer_is.place(&python::to_text(target));
        let settings = self.definition.lm_eval.as_ref();
        stated.or_else(|| match settings.and_then(|settings| settings.numeric_targets) {
            Some(Numeral::Text) => position(target, choices),
            None if target.is_string() => position(target, choices).or_else(|| index(target)),
            Some(Numeral::Index) | None => index(target),
        })
    }
}

/// A target as an index. As in Python, booleans are 0 and 1.
fn index(target: &Value) -> Option<usize> {
    match python::to_text(target).trim() {
        "False" | "false" => Some(0),
        "True" | "true" => Some(1),
        text => text.strip_suffix(".0").unwrap_or(text).parse().ok(),
    }
}

/// The index of the choice whose text is the target.
fn position(target: &Value, choices: &[String]) -> Option<usize> {
    let text = python::to_text(target);
    choices.iter().position(|choice| choice.trim() == text.trim())
}
