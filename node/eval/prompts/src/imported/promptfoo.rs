//! promptfoo's configuration: prompts, tests with their variables, and checks that need no model.
//!
//! Its files are read where they lie in the configuration's own folder, as a stranger's configuration could name any other.

mod tests_of;

use std::path::PathBuf;

use serde_json::{Map, Value};

use super::yaml::{Node, Source};
use crate::{
    Loaded, Message, TaskError,
    task::{
        compile::definition,
        definition::{Definition, Metric, Prompt},
        file::read_text,
    },
};

/// The column that holds the checks of a record.
pub(super) const CHECKS: &str = "checks";

/// Keys that would change what is asked or how it is scored.
const REFUSED: [&str; 5] = [
    "scenarios",
    "redteam",
    "extensions",
    "nunjucksFilters",
    "derivedMetrics",
];

/// Reads a configuration.
pub(super) fn read(source: &Source) -> Result<Loaded, TaskError> {
    let mut notes = Vec::new();
    for (key, node) in source.root.entries() {
        if REFUSED.contains(&key.as_str()) {
            return Err(source.wrong(node.line, format!("{key} is not supported; remove it")));
        }
    }
    let prompts = source
        .root
        .get("prompts")
        .ok_or_else(|| source.wrong(1, "there are no prompts"))?;
    let (prompt, line) = prompt(source, prompts, &mut notes)?;
    let records = tests_of::records(source, &mut notes)?;
    if source.root.get("providers").is_some() || source.root.get("targets").is_some() {
        notes.push(
            "providers are ignored: models come from the command line and use default parameters".to_owned(),
        );
    }
    let definition = Definition {
        prompt,
        ..definition(Metric::Checks, CHECKS, String::new())
    };
    Ok(Loaded {
        prompts: Vec::new(),
        task: source.task(definition, &[("prompt", line)])?,
        records: Some(records),
        notes,
    })
}

/// The first prompt, and where it stands.
fn prompt(source: &Source, prompts: &Node, notes: &mut Vec<String>) -> Result<(Prompt, usize), TaskError> {
    let first = prompts.items().first().unwrap_or(prompts);
    if let Some(second) = prompts.items().get(1) {
        notes.push(format!(
            "line {}: only the first of {} prompts is used",
            second.line,
            prompts.items().len()
        ));
    }
    source.refuse_programs(first)?;
    let text = ["raw", "id"]
        .iter()
        .find_map(|key| first.get(key))
        .unwrap_or(first)
        .text();
    let text = text.ok_or_else(|| source.wrong(first.line, "a prompt must be a string or file://FILE"))?;
    let Some(path) = file(source, first.line, &text)? else {
        return Ok((conversation(&text), first.line));
    };
    let content = read_text(&path)?;
    match path
        .extension()
        .and_then(|extension| extension.to_str())
        .unwrap_or_default()
    {
        "yaml" | "yml" => Ok((
            conversation(&Source::new(&path, &content)?.root.json().to_string()),
            first.line,
        )),
        "txt" | "md" | "json" | "j2" | "" => {
            let mut parts = content.split("\n---\n");
            let prompt = conversation(parts.next().unwrap_or_default());
            if parts.next().is_some() {
                notes.push(format!(
                    "line {}: only the first prompt of {} is used",
                    first.line,
                    path.display()
                ));
            }
            Ok((prompt, first.line))
        }
        other => Err(source.wrong(
            first.line,
            format!(
                "prompts from .{other} files are not supported; use a string or a .txt, .json or .yaml file"
            ),
        )),
    }
}

/// A prompt that is a conversation as JSON, or else the text.
fn conversation(text: &str) -> Prompt {
    match serde_json::from_str::<Vec<Message>>(text) {
        Ok(messages) if !messages.is_empty() => Prompt::Conversation(messages),
        _ => Prompt::Text(text.trim_end_matches('\n').to_owned()),
    }
}

/// The file that `file://…` names; `None` where the text names none.
fn file(source: &Source, line: usize, text: &str) -> Result<Option<PathBuf>, TaskError> {
    if let Some((scheme @ ("http" | "https" | "huggingface" | "exec" | "package" | "langfuse"), _)) =
        text.split_once("://")
        && !text.contains(char::is_whitespace)
    {
        return Err(source.wrong(
            line,
            format!("{scheme}:// is not supported; save the content as a file next to this one"),
        ));
    }
    let Some(name) = text.strip_prefix("file://") else {
        return Ok(None);
    };
    let folder = source.path.parent().unwrap_or_else(|| std::path::Path::new(""));
    let path = folder.join(name);
    let unreadable = |error| TaskError::Unreadable {
        path: path.clone(),
        source: error,
    };
    let folder = if folder.as_os_str().is_empty() {
        std::path::Path::new(".")
    } else {
        folder
    };
    let inside = path.canonicalize().map_err(unreadable)?;
    if !inside.starts_with(folder.canonicalize().map_err(unreadable)?) {
        return Err(source.wrong(
            line,
            format!("{name} is outside this file's directory; copy it next to this file"),
        ));
    }
    Ok(Some(path))
}

/// A map with another's entries added where it has none.
fn with_defaults(mut fields: Map<String, Value>, defaults: &Map<String, Value>) -> Map<String, Value> {
    for (key, value) in defaults {
        fields.entry(key.clone()).or_insert_with(|| value.clone());
    }
    fields
}

#[cfg(test)]
mod tests;
