//! `task.toml`, which a person edits, and the files of other tools.

use std::path::Path;

use toml_edit::DocumentMut;

use super::{Definition, Metric, Task};
use crate::{DefinitionError, Record, TaskError};

/// Largest file of a task.
const BYTES_MAX: u64 = 16 << 20;

/// The first comment of the file.
const HEADER: &str =
    "Defines how a record becomes a prompt for a language model, and how the response is scored.";

/// What stands above the keys that a person may want to change.
const COMMENTS: [(&str, &str); 15] = [
    ("answer", "The column with the ground truth."),
    (
        "answer_is",
        "How the data identifies the correct choice: text, letter, index (from 0) or number (from 1).",
    ),
    ("labels", "The labels that the model chooses from."),
    (
        "choices",
        "The column with a record's choices, or one column per choice.",
    ),
    (
        "read",
        "text: parse the generated text. likeliest: use the log-probabilities of the first token.",
    ),
    (
        "pattern",
        "The last match of this regular expression is the prediction. exact_match and f1 also apply it to the ground truth.",
    ),
    ("schema", "The JSON schema of a response."),
    (
        "hold_to_schema",
        "Whether the server constrains responses to the schema.",
    ),
    ("judge", "The LLM judge that scores responses."),
    ("rubric", "The criteria that the judge applies."),
    (
        "prompt",
        "The prompt template. {{ column }} inserts a column of the data. { messages = \"column\" } sends all but the last \
         message.",
    ),
    (
        "ignore",
        "What the equal metric removes from both texts before comparing them.",
    ),
    (
        "lm_eval",
        "Targets, choices and regular expressions follow lm-eval's rules. gen_prefix starts the response; filters extract the prediction.",
    ),
    ("parameters", "Generation parameters."),
    (
        "examples",
        "Few-shot examples, shown before the prompt. They are never scored.",
    ),
];

/// How examples are written, for a task that has none.
const EXAMPLES: &str = "
# Few-shot examples, shown before the prompt. They are never scored.
# [[examples]]
# column = \"example value\"
";

/// A task from a file.
#[derive(Debug)]
pub struct Loaded {
    /// The task; the first one if the file has several prompts.
    pub task: Task,
    /// If the file has several prompts: all of them, each with a short, unique name. Otherwise empty.
    pub prompts: Vec<(String, Task)>,
    /// The tests inside the file, where it has some.
    pub records: Option<Vec<Record>>,
    /// What a user should know, such as a setting that has no effect here.
    pub notes: Vec<String>,
}

impl Task {
    /// Reads `task.toml`, promptfoo's `promptfooconfig.yaml` or lm-eval's YAML, told apart by what is in them.
    ///
    /// # Errors
    /// The file cannot be read, or something in it is wrong; its line is named.
    pub fn read(path: &Path) -> Result<Loaded, TaskError> {
        let text = read_text(path)?;
        let is_yaml = path
            .extension()
            .is_some_and(|extension| extension == "yaml" || extension == "yml" || extension == "json");
        let is_other_tools = |line: &str| {
            ["prompts:", "doc_to_text:", "include:"]
                .iter()
                .any(|key| line.starts_with(key))
        };
        if is_yaml || (text.lines().any(is_other_tools) && toml_edit::Document::parse(text.as_str()).is_err())
        {
            return crate::imported::read(path, &text);
        }
        Ok(Loaded {
            prompts: Vec::new(),
            task: from_toml(path, &text)?,
            records: None,
            notes: Vec::new(),
        })
    }

    /// The task as `task.toml`, with a comment above each key.
    #[must_use]
    pub fn to_toml(&self) -> String {
        let text = toml::to_string_pretty(&self.definition).unwrap_or_default();
        let Ok(mut document) = text.parse::<DocumentMut>() else {
            return text;
        };
        let metrics: Vec<&str> = Metric::all().map(Metric::name).collect();
        let header = format!("{HEADER}\n# One of: {}", metrics.join(", "));
        for (key, comment) in [("metric", header.as_str())].into_iter().chain(COMMENTS) {
            let above = format!("# {comment}\n");
            let Some((mut name, item)) = document.get_key_value_mut(key) else {
                continue;
            };
            if let Some(table) = item.as_table_mut() {
                table.decor_mut().set_prefix(format!("\n{above}"));
            } else if let Some(first) = item.as_array_of_tables_mut().and_then(|tables| tables.get_mut(0)) {
                first.decor_mut().set_prefix(format!("\n{above}"));
            } else {
                name.leaf_decor_mut().set_prefix(above);
            }
        }
        let examples = if self.definition.examples.is_empty() {
            EXAMPLES
        } else {
            ""
        };
        format!("{document}{examples}")
    }
}

/// The text of a file that is not too large.
pub(crate) fn read_text(path: &Path) -> Result<String, TaskError> {
    let unreadable = |source| TaskError::Unreadable {
        path: path.to_owned(),
        source,
    };
    let size = std::fs::metadata(path).map_err(unreadable)?.len();
    if size > BYTES_MAX {
        let detail = format!("the task file is {size} bytes, which exceeds the limit of {BYTES_MAX}");
        return Err(unreadable(std::io::Error::other(detail)));
    }
    fieldmark_node_data::read_text_file(path).map_err(unreadable)
}

fn from_toml(path: &Path, text: &str) -> Result<Task, TaskError> {
    let at = |line, detail| TaskError::Line {
        path: path.to_owned(),
        line,
        detail,
    };
    let definition: Definition = toml::from_str(text).map_err(|error| {
        let start = error.span().map_or(0, |span| span.start);
        at(line_of(text, start), error.message().replace('`', "'"))
    })?;
    Task::try_from(definition)
        .map_err(|error: DefinitionError| at(line_of_key(text, error.key), error.to_string()))
}

/// The line of a byte, from 1.
pub(crate) fn line_of(text: &str, byte: usize) -> usize {
    text.bytes().take(byte).filter(|byte| *byte == b'\n').count() + 1
}

/// The line of a key in the uppermost table; 1 where it is missing.
fn line_of_key(text: &str, key: &str) -> usize {
    let document = toml_edit::Document::parse(text).ok();
    let span = document
        .as_ref()
        .and_then(|document| document.get_key_value(key))
        .and_then(|(name, item)| name.span().or_else(|| item.span()));
    span.map_or(1, |span| line_of(text, span.start))
}
