//! Imports `generate_until` and `multiple_choice` tasks of lm-evaluation-harness 0.4.13.
//!
//! Every key is implemented, listed as unable to change a score, or refused with its line. The messages are those that lm-eval sends
//! with `--apply_chat_template`. For multiple choice, lm-eval compares the log-likelihoods of the choices; chat servers do not return
//! those, so the model is asked for a label or letter instead.

mod config;
mod fewshot;
mod generation;
mod pyyaml;
mod scoring;

use std::path::Path;

use serde_json::Value;

use crate::{
    Loaded, Message, Role, Task, TaskError,
    task::{
        compile::definition,
        definition::{Definition, Metric, Prompt},
        lm_eval::{Settings, python},
        made::CHOICES,
    },
    template::{self, Template},
};
use config::{Config, Entry};

/// Keys that are implemented.
const IMPLEMENTED: [&str; 15] = [
    "include",
    "output_type",
    "description",
    "doc_to_text",
    "doc_to_target",
    "doc_to_choice",
    "gen_prefix",
    "num_fewshot",
    "fewshot_config",
    "fewshot_split",
    "fewshot_delimiter",
    "generation_kwargs",
    "repeats",
    "filter_list",
    "metric_list",
];

/// Keys that cannot change a score: names, the location of the data (which `--dataset` replaces), decontamination reports, and a
/// delimiter that chat messages do not contain.
const NO_EFFECT: [&str; 16] = [
    "task",
    "task_alias",
    "tag",
    "group",
    "group_alias",
    "metadata",
    "unsafe_code",
    "dataset_path",
    "dataset_name",
    "dataset_kwargs",
    "training_split",
    "validation_split",
    "test_split",
    "should_decontaminate",
    "doc_to_decontamination_query",
    "target_delimiter",
];

/// The keys that format a record. Few-shot examples may override them.
#[derive(Clone, Copy)]
struct Format<'a> {
    is_multiple_choice: bool,
    text: Entry<'a>,
    target: Entry<'a>,
    choices: Option<Entry<'a>>,
    prefix: Option<Entry<'a>>,
}

/// Whether a file has a top-level key that is typical of lm-eval.
pub(super) fn is_task(path: &Path, text: &str) -> bool {
    let keys = ["doc_to_text", "include", "task", "output_type", "dataset_path"];
    config::parse(path, text).is_ok_and(|source| keys.iter().any(|key| source.root.get(key).is_some()))
}

/// Reads a task, whose file has the contents `text`. Its data comes from the command's dataset.
pub(super) fn read(path: &Path, text: &str) -> Result<Loaded, TaskError> {
    let config = Config::new(path, text)?;
    check_keys(&config)?;
    let format = Format::new(&config)?;
    let mut notes = Vec::new();
    if ["dataset_path", "dataset_name", "dataset_kwargs"]
        .iter()
        .any(|key| config.get(key).is_some())
    {
        notes.push("the dataset given on the command line is used".to_owned());
    }
    let mut definition = format.definition()?;
    definition.system = config.get("description").map(literal_or_template).transpose()?;
    definition.system.take_if(|system| system.is_empty());
    if !format.is_multiple_choice {
        definition.parameters = generation::parameters(&config, definition.parameters.clone(), &mut notes)?;
    }
    format.describe(&definition, &mut notes);
    scoring::read(&config, &mut definition, &mut notes)?;
    let mut messages = fewshot::examples(&config, format, &mut notes)?;
    if let Prompt::Text(content) = &definition.prompt
        && !messages.is_empty()
    {
        messages.push(Message {
            role: Role::User,
            content: content.clone(),
        });
        definition.prompt = Prompt::Conversation(messages);
    }
    Ok(Loaded {
        prompts: Vec::new(),
        task: format.task(definition)?,
        records: None,
        notes,
    })
}

fn check_keys(config: &Config) -> Result<(), TaskError> {
    if let Some(tasks) = config.get("task").filter(|task| task.node.is_list()) {
        return Err(tasks.invalid("this file defines a group of tasks; pass the file of one of its tasks"));
    }
    for entry in config.entries() {
        if !IMPLEMENTED.contains(&entry.key) && !NO_EFFECT.contains(&entry.key) {
            entry.refuse_code()?;
            return Err(entry.unsupported(&format!("the key {} is not supported", entry.key)));
        }
    }
    match config.get("repeats") {
        Some(repeats) if repeats.count()? != 1 => {
            Err(repeats.unsupported("repeats other than 1 are not supported"))
        }
        _ => Ok(()),
    }
}

impl<'a> Format<'a> {
    fn new(config: &'a Config) -> Result<Self, TaskError> {
        let is_multiple_choice = match config.get("output_type") {
            None => false,
            Some(output) => match output.text()?.as_str() {
                "generate_until" => false,
                "multiple_choice" => true,
                other => {
                    let detail = format!("{other} is not supported, only multiple_choice and generate_until");
                    return Err(output.unsupported(&detail));
                }
            },
        };
        Ok(Self {
            is_multiple_choice,
            text: config.require("doc_to_text")?,
            target: config.require("doc_to_target")?,
            choices: match is_multiple_choice {
                true => Some(config.require("doc_to_choice")?),
                false => config.get("doc_to_choice"),
            },
            prefix: config.get("gen_prefix"),
        })
    }

    /// A zero-shot task with the default metric.
    fn definition(self) -> Result<Definition, TaskError> {
        let (mut prompt, (answer, is_constant)) = (self.prompt()?, self.answer()?);
        let (mut labels, mut choices) = (Vec::new(), Vec::new());
        if let Some(entry) = self.choices {
            entry.refuse_code()?;
            match (fixed_choices(entry)?, self.is_multiple_choice) {
                (Some(fixed), true) => labels = fixed.iter().map(|label| label.trim().to_owned()).collect(),
                (Some(fixed), false) => choices.push(format!("{{{{ {} }}}}", Value::from(fixed))),
                (None, _) => choices.push(column_or_list(entry)?),
            }
        }
        if !labels.is_empty() {
            let labels = template::escaped(&labels.join(", "));
            prompt = format!(
                "{}\n\nAnswer with exactly one of these and nothing else: {labels}",
                prompt.trim_end()
            );
        } else if self.is_multiple_choice {
            prompt = format!("{}{CHOICES}", prompt.trim_end());
        }
        let settings = Settings {
            gen_prefix: self.prefix.map(literal_or_template).transpose()?,
            sort_choices: self.is_multiple_choice && is_constant && labels.is_empty(),
            ..Settings::default()
        };
        let metric = if self.is_multiple_choice {
            Metric::Accuracy
        } else {
            Metric::Equal
        };
        Ok(Definition {
            labels,
            choices,
            lm_eval: Some(settings),
            ..definition(metric, &answer, prompt)
        })
    }

    /// Templates and patterns were checked where they were read, so a remaining error concerns the choices.
    fn task(self, definition: Definition) -> Result<Task, TaskError> {
        Task::try_from(definition).map_err(|error| self.choices.unwrap_or(self.text).invalid(&error.detail))
    }

    fn prompt(self) -> Result<String, TaskError> {
        let text = self.text.text()?;
        if text.trim().is_empty() || self.text.node.number().is_some() {
            return Err(self.text.unsupported(
                "doc_to_text contains no question: tasks that only compare the likelihoods of texts are not supported",
            ));
        }
        if text
            .chars()
            .all(|character| character.is_alphanumeric() || "_-".contains(character))
        {
            return Ok(template::place(&text));
        }
        literal_or_template(self.text)
    }

    /// The column or template of the target, and whether it is the same for every record.
    fn answer(self) -> Result<(String, bool), TaskError> {
        self.target.refuse_code()?;
        if self.target.node.is_list() {
            return Ok((format!("{{{{ {} }}}}", self.target.node.json()), true));
        }
        let text = self.target.text()?;
        if text.is_empty() {
            return Err(self.target.unsupported("an empty doc_to_target is not supported"));
        }
        if template::is_template(&text) {
            let is_constant = compiled(self.target, &text)?.variables.is_empty();
            return Ok((text, is_constant));
        }
        Ok(match text.parse::<usize>() {
            Ok(index) => (format!("{{{{ {index} }}}}"), true),
            Err(_) => (text, false),
        })
    }

    /// Notes on what is measured differently.
    fn describe(self, definition: &Definition, notes: &mut Vec<String>) {
        if let Some(choices) = self.choices.filter(|_| self.is_multiple_choice) {
            notes.push(choices.note(
                "models are prompted for their choice, whereas lm-eval compares log-likelihoods, so scores will differ",
            ));
        }
        if definition
            .lm_eval
            .as_ref()
            .is_some_and(|settings| settings.sort_choices)
        {
            notes.push(self.target.note(
                "the correct choice has the same position in every record, so choices are shown in alphabetical order",
            ));
        }
        notes.extend(self.prefix.map(|prefix| {
            prefix.note("gen_prefix is sent as the start of the response; if the response repeats it, the repetition is ignored")
        }));
    }
}

/// The choices, if the file lists them.
fn fixed_choices(entry: Entry<'_>) -> Result<Option<Vec<String>>, TaskError> {
    if entry.node.text().is_some() {
        return Ok(None);
    }
    let values = entry.node.entries().iter().map(|(_, node)| node);
    let choices = entry.node.items().iter().chain(values);
    let choices: Vec<String> = choices.map(|node| python::to_text(&node.json())).collect();
    if choices.is_empty() {
        return Err(entry.invalid("doc_to_choice is empty"));
    }
    Ok(Some(choices))
}

/// The column or template of the choices. lm-eval also accepts a Python list in a string.
fn column_or_list(entry: Entry<'_>) -> Result<String, TaskError> {
    let mut text = entry.text()?;
    if !template::is_template(&text) && text.starts_with('[') {
        text = format!("{{{{ {text} }}}}");
    }
    compiled(entry, &text)?;
    Ok(text)
}

/// A template for a value that lm-eval reads as a column if there is one of that name, and as a template otherwise.
fn literal_or_template(entry: Entry<'_>) -> Result<String, TaskError> {
    let text = entry.text()?;
    compiled(entry, &text)?;
    let may_be_column = text.ends_with(char::is_alphanumeric)
        && !text.contains(['{', '\n'])
        && text.split_whitespace().count() <= 3;
    if may_be_column {
        let name = Value::from(text);
        return Ok(format!("{{{{ record.get({name}, {name}) }}}}"));
    }
    Ok(text)
}

fn compiled(entry: Entry<'_>, text: &str) -> Result<Template, TaskError> {
    Template::python(text).map_err(|detail| entry.unsupported(&format!("{}: {detail}", entry.key)))
}

#[cfg(test)]
mod tests;
