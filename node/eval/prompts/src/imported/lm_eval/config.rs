//! A task file merged with the files that it includes. Every value knows its file and line.

use std::path::{Path, PathBuf};

use serde_json::Value;

use super::pyyaml;
use crate::{
    TaskError,
    imported::yaml::{Node, Source},
    task::file::read_text,
};

/// The most files that one task may consist of.
const FILES_MAX: usize = 32;
/// The alternative for a task that cannot be imported.
const WAY_OUT: &str =
    "to score this task as it is, run lm-eval with --log_samples and pass its samples file to --scores";

/// The files of a task. Top-level keys of earlier files replace those of later ones.
pub(super) struct Config {
    root: File,
    included: Vec<File>,
}

struct File {
    source: Source,
    text: String,
    is_included: bool,
}

/// A value that is not null. An item of a list has the list's key.
#[derive(Clone, Copy)]
pub(super) struct Entry<'a> {
    file: &'a File,
    pub(super) key: &'a str,
    pub(super) node: &'a Node,
    is_item: bool,
}

/// Parses YAML as lm-eval does.
pub(super) fn parse(path: &Path, text: &str) -> Result<Source, TaskError> {
    Source::new(path, &pyyaml::normalized(text))
}

impl Config {
    /// Reads the files that a task file includes, recursively.
    pub(super) fn new(path: &Path, text: &str) -> Result<Self, TaskError> {
        let root = File {
            source: parse(path, text)?,
            text: text.to_owned(),
            is_included: false,
        };
        let included = root.includes(&[], &mut 1)?;
        Ok(Self { root, included })
    }

    /// A top-level value. As in lm-eval, `null` unsets the value of an included file.
    pub(super) fn get(&self, key: &str) -> Option<Entry<'_>> {
        let file = self.files().find(|file| file.source.root.get(key).is_some())?;
        file.top().get(key)
    }

    pub(super) fn require(&self, key: &str) -> Result<Entry<'_>, TaskError> {
        self.get(key)
            .ok_or_else(|| self.root.top().unsupported(&format!("{key} is missing")))
    }

    /// The top-level values that are in effect.
    pub(super) fn entries(&self) -> impl Iterator<Item = Entry<'_>> {
        let keys = self.files().flat_map(|file| file.source.root.entries());
        keys.filter_map(|(key, _)| self.get(key))
    }

    fn files(&self) -> impl Iterator<Item = &File> {
        std::iter::once(&self.root).chain(&self.included)
    }
}

impl File {
    fn top(&self) -> Entry<'_> {
        Entry {
            file: self,
            key: "the file",
            node: &self.source.root,
            is_item: true,
        }
    }

    /// The included files, by descending precedence. `parents` are the files that include this one.
    fn includes(&self, parents: &[PathBuf], count: &mut usize) -> Result<Vec<Self>, TaskError> {
        let canonical = |path: &Path| path.canonicalize().unwrap_or_else(|_| path.to_owned());
        let parents = [parents, &[canonical(&self.source.path)]].concat();
        let includes = self.top().get("include").map(Entry::one_or_several);
        let mut files = Vec::new();
        for include in includes.into_iter().flatten().rev() {
            let path = include.beside(&include.text()?);
            if parents.contains(&canonical(&path)) {
                return Err(include.invalid(&format!("{} includes itself", path.display())));
            }
            *count += 1;
            if *count > FILES_MAX {
                return Err(include.invalid(&format!("a task may consist of at most {FILES_MAX} files")));
            }
            let text = include.read(&path)?;
            let file = Self {
                source: parse(&path, &text)?,
                text,
                is_included: true,
            };
            file.top().entries()?;
            let nested = file.includes(&parents, count)?;
            files.push(file);
            files.extend(nested);
        }
        Ok(files)
    }
}

impl<'a> Entry<'a> {
    /// A value of this mapping.
    pub(super) fn get(self, key: &str) -> Option<Self> {
        self.entries().ok()?.into_iter().find(|entry| entry.key == key)
    }

    /// The values of a mapping.
    pub(super) fn entries(self) -> Result<Vec<Self>, TaskError> {
        self.refuse_tag()?;
        if self.node.entries().is_empty() && !self.node.json().is_object() {
            return Err(self.invalid(&format!("expected keys and values in {}", self.key)));
        }
        let is_null = |node: &Node| node.entries().is_empty() && !node.is_list() && node.json().is_null();
        let entries = self.node.entries().iter().filter(|(_, node)| !is_null(node));
        let entry = |(key, node): &'a (String, Node)| Self {
            key,
            node,
            is_item: false,
            ..self
        };
        Ok(entries.map(entry).collect())
    }

    /// Refuses a mapping with any other key.
    pub(super) fn allow_keys(self, keys: &[&str]) -> Result<(), TaskError> {
        match self
            .entries()?
            .into_iter()
            .find(|entry| !keys.contains(&entry.key))
        {
            Some(entry) => {
                Err(entry.unsupported(&format!("the key {} is not supported in {}", entry.key, self.key)))
            }
            None => Ok(()),
        }
    }

    /// The items of a list.
    pub(super) fn items(self) -> Result<Vec<Self>, TaskError> {
        self.refuse_tag()?;
        if !self.node.is_list() {
            return Err(self.invalid(&format!("{} must be a list", self.key)));
        }
        Ok(self.one_or_several())
    }

    /// The items of a list, or a single value.
    pub(super) fn one_or_several(self) -> Vec<Self> {
        if !self.node.is_list() {
            return vec![self];
        }
        let item = |node| Self {
            node,
            is_item: true,
            ..self
        };
        self.node.items().iter().map(item).collect()
    }

    pub(super) fn text(self) -> Result<String, TaskError> {
        self.refuse_tag()?;
        self.node
            .text()
            .ok_or_else(|| self.invalid(&format!("{} must be a string", self.key)))
    }

    /// A boolean in any of YAML 1.1's spellings.
    pub(super) fn flag(self) -> Result<bool, TaskError> {
        match self.text()?.to_lowercase().as_str() {
            "true" | "yes" | "on" | "1" => Ok(true),
            "false" | "no" | "off" | "0" => Ok(false),
            // Stray lines below `true` make it a string, which is true in Python.
            text if text.starts_with("true ") => Ok(true),
            _ => Err(self.invalid(&format!("{} must be true or false", self.key))),
        }
    }

    pub(super) fn number(self) -> Result<f64, TaskError> {
        let number = self
            .text()?
            .parse()
            .ok()
            .filter(|number: &f64| number.is_finite());
        number.ok_or_else(|| self.invalid(&format!("{} must be a number", self.key)))
    }

    pub(super) fn count(self) -> Result<u32, TaskError> {
        let count = self.text()?.parse();
        count.map_err(|_| self.invalid(&format!("{} must be a non-negative integer", self.key)))
    }

    /// The value without null entries at its top level.
    pub(super) fn object(self) -> Result<Value, TaskError> {
        self.refuse_code()?;
        let entries = self.entries()?.into_iter();
        Ok(entries.map(|entry| (entry.key, entry.node.json())).collect())
    }

    /// Refuses `!function`, here or deeper.
    pub(super) fn refuse_code(self) -> Result<(), TaskError> {
        self.refuse_tag()?;
        let mut children = self.items().or_else(|_| self.entries()).into_iter().flatten();
        children.try_for_each(Self::refuse_code)
    }

    fn refuse_tag(self) -> Result<(), TaskError> {
        self.node.tag.as_ref().map_or(Ok(()), |tag| {
            Err(self.unsupported(&format!("{tag} runs code, which is not supported ({})", self.key)))
        })
    }

    /// A path relative to this value's file.
    pub(super) fn beside(self, name: &str) -> PathBuf {
        self.file.source.path.with_file_name("").join(name)
    }

    /// The contents of a file that this value names.
    pub(super) fn read(self, path: &Path) -> Result<String, TaskError> {
        let unreadable = |reason: &str| self.invalid(&format!("cannot read {}: {reason}", path.display()));
        if !path.is_file() {
            return Err(unreadable("no such file"));
        }
        read_text(path).map_err(|error| {
            unreadable(&std::error::Error::source(&error).map_or_else(String::new, ToString::to_string))
        })
    }

    /// An error in the file.
    pub(super) fn invalid(self, detail: &str) -> TaskError {
        self.file.source.wrong(self.line(), detail)
    }

    /// Something that only lm-eval itself can do.
    pub(super) fn unsupported(self, detail: &str) -> TaskError {
        self.invalid(&format!("{detail}; {WAY_OUT}"))
    }

    /// A note that starts with the location of this value.
    pub(super) fn note(self, detail: &str) -> String {
        let name = self
            .file
            .source
            .path
            .file_name()
            .filter(|_| self.file.is_included);
        let name = name.map_or_else(String::new, |name| format!("{}, ", name.display()));
        format!("{name}line {}: {detail}", self.line())
    }

    /// The line of the key, which is above that of the value in block style.
    fn line(self) -> usize {
        if self.is_item {
            return self.node.line.max(1);
        }
        let key = format!("{}:", self.key);
        let lines: Vec<&str> = self.file.text.lines().take(self.node.line).collect();
        let has_key = |line: &&str| line.contains(&key) && !line.trim_start().starts_with('#');
        lines
            .iter()
            .rposition(has_key)
            .map_or(self.node.line, |index| index + 1)
    }
}
