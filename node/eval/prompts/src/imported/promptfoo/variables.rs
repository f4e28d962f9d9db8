//! The variables of a test: lists and globs are expanded, files are loaded, and references to other variables are filled in.

use std::sync::LazyLock;

use regex::Regex;
use serde_json::{Map, Value};

use super::{
    Case, Importer, Node,
    files::{extension, file_reference},
    limit_records,
    nunjucks::{self, TEXT_BYTES_MAX},
    unsupported,
};
use crate::TaskError;

/// How often promptfoo substitutes a placeholder in each variable.
const SUBSTITUTIONS_MAX: usize = 5;

/// Names with their values, in the file's order.
pub(super) type Entries = Vec<(String, Node)>;

/// One combination of a test's variables.
pub(super) struct Variables {
    /// With `{{name}}` substituted. Assertions and JSON prompts read these.
    pub(super) resolved: Entries,
    /// With strings also rendered as templates. Other prompts read these.
    pub(super) rendered: Entries,
}

impl Variables {
    /// The columns of the record.
    pub(super) fn fields(&self) -> Map<String, Value> {
        self.rendered
            .iter()
            .map(|(name, node)| (name.clone(), node.json()))
            .collect()
    }
}

impl Importer {
    /// Every combination of a test's variables. The first variable changes slowest.
    pub(super) fn combinations(&self, case: &Case) -> Result<Vec<Variables>, TaskError> {
        let mut combinations = vec![Entries::new()];
        for (name, node) in &case.variables {
            let values = self.values(node, case.options.disable_expansion == Some(true))?;
            limit_records(node, combinations.len().saturating_mul(values.len()))?;
            let bytes: usize = combinations
                .iter()
                .flatten()
                .map(|(_, node)| node.own_bytes())
                .sum();
            self.files
                .charge(node, bytes.saturating_mul(values.len().saturating_sub(1)))?;
            let extended = |entries: &Entries, value: &Node| {
                [entries.as_slice(), &[(name.clone(), value.clone())]].concat()
            };
            combinations = combinations
                .iter()
                .flat_map(|entries| values.iter().map(|value| extended(entries, value)))
                .collect();
        }
        combinations
            .into_iter()
            .map(|entries| self.variables(entries))
            .collect()
    }

    /// The alternatives for one variable. Only a list that starts with a string is expanded.
    fn values(&self, node: &Node, is_expansion_disabled: bool) -> Result<Vec<Node>, TaskError> {
        if is_expansion_disabled {
            return Ok(vec![self.loaded(node)?]);
        }
        if let Some(reference) = file_reference(node) {
            let paths = self.files.matching(node, reference)?;
            return paths.iter().map(|path| self.content(node, path)).collect();
        }
        if node.items().first().is_some_and(|first| first.as_str().is_some()) {
            return node.items().iter().map(|item| self.loaded(item)).collect();
        }
        Ok(vec![self.loaded(node)?])
    }

    fn loaded(&self, node: &Node) -> Result<Node, TaskError> {
        match (file_reference(node), node.as_str()) {
            (Some(reference), _) => self.content(node, &self.files.one(node, reference)?),
            (None, Some(text)) if text.starts_with("package:") => {
                Err(unsupported(node, "a variable from a package"))
            }
            (None, Some(text)) => Ok(node.with_scalar(text.strip_suffix('\n').unwrap_or(text))),
            (None, None) => Ok(node.clone()),
        }
    }

    fn content(&self, node: &Node, path: &std::path::Path) -> Result<Node, TaskError> {
        Ok(match extension(path).as_str() {
            "yaml" | "yml" => node.with_scalar(nunjucks::stringified(&self.files.data(node, path)?)?),
            _ => node.with_scalar(self.files.text(node, path)?.trim()),
        })
    }

    fn variables(&self, mut resolved: Entries) -> Result<Variables, TaskError> {
        for _ in 0..SUBSTITUTIONS_MAX {
            for index in 0..resolved.len() {
                if let (Some(value), Some((_, node))) =
                    (substituted(&resolved, index)?, resolved.get_mut(index))
                {
                    self.files.charge(node, value.len())?;
                    *node = node.with_scalar(value);
                }
            }
        }
        let context = nunjucks::context(&resolved);
        let mut rendered = resolved.clone();
        for (_, node) in &mut rendered {
            self.files.charge(node, node.own_bytes())?;
            if let Some(text) = node.as_str().filter(|text| !nunjucks::has_unclosed_tag(text))
                && self.nunjucks.undefined(node, text, &context)?.is_empty()
            {
                *node = node.with_scalar(self.nunjucks.render(node, text, &context)?);
            }
        }
        Ok(Variables { resolved, rendered })
    }
}

/// Adds entries, or replaces those of the same name in place.
pub(super) fn assign(entries: &mut Entries, others: &[(String, Node)]) {
    for (name, node) in others {
        match entries.iter_mut().find(|(known, _)| known == name) {
            Some((_, known)) => *known = node.clone(),
            None => entries.push((name.clone(), node.clone())),
        }
    }
}

/// A variable with its first `{{name}}` replaced; `None` if it has none, or the name is not a variable.
fn substituted(entries: &Entries, index: usize) -> Result<Option<String>, TaskError> {
    static PLACEHOLDER: LazyLock<Regex> =
        LazyLock::new(|| nunjucks::pattern(r"\{\{\s*([A-Za-z0-9_]+)\s*\}\}"));
    let text = entries
        .get(index)
        .and_then(|(_, node)| node.as_str())
        .unwrap_or_default();
    let Some((placeholder, [name])) = PLACEHOLDER.captures(text).map(|found| found.extract()) else {
        return Ok(None);
    };
    let Some((_, value)) = entries.iter().find(|(known, _)| known == name) else {
        return Ok(None);
    };
    let text = text.replacen(placeholder, &nunjucks::string_of(value)?, 1);
    if text.len() > TEXT_BYTES_MAX {
        return Err(value.wrong(format!("'{name}' expands to more than {TEXT_BYTES_MAX} bytes")));
    }
    Ok(Some(text))
}
