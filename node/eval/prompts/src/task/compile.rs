//! Validates a task definition, and compiles its templates and patterns.

use regex::RegexBuilder;

use super::{
    Definition, GIVEN, Labels, Message, Metric, Prompt, Read, Record, Role, Task, choices,
    definition::{AnswerIs, Ignore},
    json,
    lm_eval::Rules,
    template::{self, Template},
};
use crate::{DefinitionError, Judge, Parameters};

/// Longest answers with their reasoning. A small model that repeats itself would not end otherwise.
const TOKENS_MAX: u32 = 8192;

/// A definition with the default settings.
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
        grader: None,
        ignore: Ignore::default(),
        lm_eval: None,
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
pub(super) fn sound(definition: Definition) -> Task {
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
    let answer = answer.map(|source| compiled(&definition, source)).transpose();
    let pattern = definition
        .pattern
        .as_ref()
        .map(|pattern| RegexBuilder::new(pattern).size_limit(1 << 20).build());
    let ignored = definition
        .ignore
        .patterns
        .iter()
        .filter(|_| definition.lm_eval.is_none())
        .map(|pattern| RegexBuilder::new(pattern).size_limit(1 << 20).build());
    let ignored = ignored.collect::<Result<Vec<_>, _>>();
    let choices = definition
        .choices
        .first()
        .filter(|choices| template::is_template(choices))
        .map(|choices| compiled(&definition, choices));
    let schema = definition.schema.as_deref().map(json::schema).transpose();
    let labels = if definition.choices.is_empty() {
        definition.labels.clone()
    } else {
        (0..choices::CHOICES_MAX).map(choices::letter).collect()
    };
    let rules = definition
        .lm_eval
        .as_ref()
        .map(|settings| Rules::new(&definition, settings));
    let mut task = Task {
        messages,
        answer: answer.map_err(|detail| DefinitionError::new("answer", detail))?,
        choices: choices
            .transpose()
            .map_err(|detail| DefinitionError::new("choices", detail))?,
        labels: Labels::new(labels),
        replays_chats: false,
        ignored: ignored.map_err(|error| DefinitionError::new("ignore", error.to_string()))?,
        pattern: pattern
            .transpose()
            .map_err(|error| DefinitionError::new("pattern", error.to_string()))?,
        schema: schema.map_err(|detail| DefinitionError::new("schema", detail))?,
        judge: definition
            .judge
            .clone()
            .map(|model| Judge::new(model, definition.rubric.clone())),
        lm_eval: rules.transpose()?,
        examples: Vec::new(),
        inputs,
        definition,
    };
    task.examples = examples(&task)?;
    Ok(task)
}

fn compiled(definition: &Definition, source: &str) -> Result<Template, String> {
    match definition.lm_eval {
        Some(_) => Template::python(source),
        None => Template::new(source),
    }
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
        let template =
            compiled(definition, &source).map_err(|detail| DefinitionError::new("prompt", detail))?;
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
        messages.extend(task.example(&record).map_err(wrong)?);
    }
    Ok(messages)
}
