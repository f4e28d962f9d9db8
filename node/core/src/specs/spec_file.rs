//! Files that people write to create a challenge or a campaign: TOML as editors save it, and all mistakes in it at once, each
//! with its line.
//!
//! Which keys there are is said by the types in `fieldmark_api`. What each type's values may be is said by its [`Spec`].

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_api::challenges::Mistake;
use fieldmark_api::keys::{Key, Kind, Section};
use fieldmark_ledger::catalogue::unlikeness;
use serde::de::DeserializeOwned;
use toml::Spanned;
use toml::de::{DeTable, DeValue, Deserializer, Error};

mod checks;
mod contract;
mod shares;
mod syntax;
mod value;

pub use checks::Refused;
pub(crate) use checks::{Checks, told};
pub(crate) use contract::ContractSections;

/// What a file says.
pub trait Spec: Section + DeserializeOwned {
    /// What the file is of.
    const WHAT: &'static str;
    /// Required keys that a file with the key `kind` may omit.
    const OPTIONAL_WITH_KIND: &'static [&'static str] = &[];

    /// Mistakes behind single keys, whatever the others say.
    fn alone(&self) -> Vec<Mistake>;

    /// All mistakes that can be seen without a node.
    fn mistakes(&self) -> Vec<Mistake> {
        self.alone()
    }

    /// Fills in the defaults that depend on other keys of a file.
    #[must_use]
    fn with_defaults(self) -> Self {
        self
    }

    /// The smallest file, which has the examples of its keys.
    #[must_use]
    fn example() -> Self {
        Self::with_defaults(
            toml::from_str(&examples(Self::KEYS.iter())).expect("examples are what their keys take"),
        )
    }
}

/// Lines with the examples of keys that must be there.
fn examples<'k>(keys: impl Iterator<Item = &'k Key>) -> String {
    let (sections, plain): (Vec<&Key>, Vec<&Key>) = keys.partition(|key| key.is_section());
    let lines = plain.into_iter().chain(sections).filter_map(Key::lines);
    lines.collect::<Vec<_>>().join("\n")
}

/// What was read from a file, with the line of every key.
#[derive(Debug, Clone)]
pub struct SpecFile<S> {
    /// What the file says.
    pub spec: S,
    lines: Lines,
}

/// Lines of keys, and of what is in their lists.
type Lines = BTreeMap<(String, Option<usize>), usize>;

impl<S: Spec> SpecFile<S> {
    /// Reads the bytes of a file: UTF-8, or UTF-16 with a byte order mark.
    ///
    /// # Errors
    /// Everything that must be changed before the file can be understood, each with its line where it has one.
    pub fn read(bytes: &[u8]) -> Result<Self, Vec<String>> {
        let text = syntax::decoded(bytes).map_err(|mistake| vec![mistake])?;
        if text.trim().is_empty() {
            return Err(vec!["the file is empty".to_owned()]);
        }
        let (document, errors) = DeTable::parse_recoverable(&text);
        let (twice, errors): (Vec<Error>, Vec<Error>) = errors
            .into_iter()
            .partition(|error| error.message() == "duplicate key");
        if !errors.is_empty() {
            return Err(syntax::mistakes::<S>(&text, &errors));
        }
        let mut found = Found::in_file::<S>(&text);
        found.twice(&twice);
        found.table(document.get_ref(), S::KEYS, "");
        if found.mistakes.is_empty() {
            let lines = found.lines;
            return match toml::from_str(&text) {
                Ok(spec) => Ok(Self {
                    spec: S::with_defaults(spec),
                    lines,
                }),
                Err(error) => Err(syntax::mistakes::<S>(&text, &[error])),
            };
        }
        found.alone::<S>(document.into_inner());
        found.mistakes.sort();
        let told = found.mistakes.into_iter();
        Err(told.map(|(line, words)| placed(line, &words)).collect())
    }
}

impl<S> SpecFile<S> {
    /// Mistakes with their lines and keys, in the order of the file.
    #[must_use]
    pub fn located(&self, mistakes: &[Mistake]) -> Vec<String> {
        let mut located: Vec<_> = mistakes.iter().map(|one| (line(&self.lines, one), one)).collect();
        located.sort_by_key(|(line, _)| *line);
        let told = located.into_iter();
        told.map(|(line, mistake)| placed(line, &mistake.to_string()))
            .collect()
    }
}

/// The line that a mistake is in.
fn line(lines: &Lines, mistake: &Mistake) -> Option<usize> {
    let exactly = lines.get(&(mistake.key.clone(), mistake.at));
    exactly
        .or_else(|| lines.get(&(mistake.key.clone(), None)))
        .copied()
}

fn placed(line: Option<usize>, words: &str) -> String {
    line.map_or_else(|| words.to_owned(), |line| format!("line {line}: {words}"))
}

/// What a walk through the file finds.
#[derive(Default)]
struct Found<'t> {
    text: &'t str,
    /// What the file is of, and its keys.
    what: &'static str,
    keys: &'static [Key],
    optional_with_kind: &'static [&'static str],
    /// Of keys that are as they should be, with all that is below them.
    lines: Lines,
    /// By line; those of the whole file come first.
    mistakes: Vec<(Option<usize>, String)>,
    /// Keys of the whole file that stand below a section, and the line and name of the first such section.
    astray: BTreeSet<&'static str>,
    astray_from: Option<(usize, String)>,
}

impl<'t> Found<'t> {
    fn in_file<S: Spec>(text: &'t str) -> Self {
        Self {
            text,
            what: S::WHAT,
            keys: S::KEYS,
            optional_with_kind: S::OPTIONAL_WITH_KIND,
            ..Self::default()
        }
    }

    fn say(&mut self, line: usize, words: String) {
        self.mistakes.push((Some(line), words));
    }

    /// Keys that are there twice. In the last section of a file that begins with sections, they are those of the whole file.
    fn twice(&mut self, errors: &[Error]) {
        for error in errors {
            let span = error.span().unwrap_or_default();
            let line = syntax::line_of(self.text, span.start);
            let written = self.text.get(span).unwrap_or_default();
            let written = written.trim_matches(['"', '\'']).to_owned();
            let key = self.keys.iter().find(|key| key.name == written);
            let header = syntax::section_above(self.text, line);
            let section = header.and_then(|header| self.keys.iter().find(|key| header.contains(key.name)));
            match (key, section) {
                (Some(key), Some(section)) if syntax::more_keys_below(self.text, line, self.keys) => {
                    self.stray(key.name, line, &section.header());
                }
                _ => self.say(line, format!("duplicate key `{written}`; remove one of them")),
            }
        }
    }

    fn stray(&mut self, key: &'static str, line: usize, section: &str) {
        self.astray.insert(key);
        if self.astray_from.as_ref().is_none_or(|(first, _)| line < *first) {
            self.astray_from = Some((line, section.to_owned()));
        }
    }

    /// Looks at a table; `section` is its name as it is written, empty for the whole file.
    fn table(&mut self, table: &DeTable<'_>, keys: &'static [Key], section: &str) {
        let mut given: BTreeSet<&'static str> = BTreeSet::new();
        for (written, value) in table {
            let (name, line) = (
                written.get_ref(),
                syntax::line_of(self.text, written.span().start),
            );
            let Some(key) = keys.iter().find(|key| key.name == name.as_ref()) else {
                given.extend(self.unknown(name, line, keys, section));
                continue;
            };
            given.insert(key.name);
            if value::fits(key.kind, value.get_ref()) {
                self.known(key, line, value.get_ref(), section);
            } else {
                self.say(line, value::misfit(key, value.get_ref()));
            }
        }
        if section.is_empty() {
            self.tell_astray();
            given.extend(self.astray.iter().copied());
            if given.contains("kind") {
                given.extend(self.optional_with_kind);
            }
        }
        for key in keys.iter().filter(|key| !given.contains(key.name)) {
            if let Some(example) = key.example {
                self.missing(key, example, table, section);
            }
        }
    }

    fn tell_astray(&mut self) {
        let Some((line, section)) = self.astray_from.clone() else {
            return;
        };
        let keys: Vec<String> = self.astray.iter().map(|key| format!("`{key}`")).collect();
        let belong = if keys.len() == 1 { "belongs" } else { "belong" };
        let (keys, what) = (keys.join(", "), self.what);
        self.say(
            line,
            format!(
                "{keys} {belong} to the {what}, but every key below {section} is part of that section; move the {what}'s \
                 top-level keys above the first section"
            ),
        );
    }

    fn known(&mut self, key: &'static Key, line: usize, value: &DeValue<'_>, section: &str) {
        let before = self.mistakes.len();
        let items = || value.as_array().into_iter().flat_map(|items| items.iter());
        match key.kind {
            Kind::Section(keys) => {
                let table = value.as_table().into_iter();
                table.for_each(|table| self.table(table, keys, &key.header()));
            }
            Kind::Sections(keys) => items()
                .filter_map(|table| table.get_ref().as_table())
                .for_each(|table| self.table(table, keys, &key.header())),
            _ => {}
        }
        if section.is_empty() && self.mistakes.len() == before {
            self.lines.insert((key.name.to_owned(), None), line);
            for (at, item) in items().enumerate() {
                let line = syntax::line_of(self.text, item.span().start);
                self.lines.insert((key.name.to_owned(), Some(at)), line);
            }
        }
    }

    /// A key that is none, and which one was meant.
    fn unknown(&mut self, name: &str, line: usize, keys: &[Key], section: &str) -> Option<&'static str> {
        let outer = self.keys.iter().find(|key| key.name == name);
        if let Some(key) = outer.filter(|_| !section.is_empty()) {
            self.stray(key.name, line, section);
            return None;
        }
        let own = meant(name, keys);
        let words = match own {
            Some(meant) => format!("unknown key `{name}`; did you mean `{meant}`?"),
            None => {
                let known: Vec<&str> = keys.iter().map(|key| key.name).collect();
                let whole = format!("a {}", self.what);
                let place = if section.is_empty() { &whole } else { section };
                format!("unknown key `{name}`; {place} accepts {}", known.join(", "))
            }
        };
        self.say(line, words);
        own
    }

    fn missing(&mut self, key: &Key, example: &str, table: &DeTable<'_>, section: &str) {
        let name = key.name;
        let words = format!("`{name}` is missing");
        if section.is_empty() {
            let words = format!("{words}; add a line such as `{name} = {example}` above the first section");
            return self.mistakes.push((None, words));
        }
        let first = table.iter().map(|(key, _)| key.span().start).min();
        let line = first.map(|start| syntax::line_of(self.text, start));
        let words = format!("{words} in this {section}; add a line such as `{name} = {example}`");
        self.mistakes.push((line, words));
    }

    /// Mistakes behind keys that are as they should be, though the file as a whole is not: examples stand in for the others.
    fn alone<S: Spec>(&mut self, document: DeTable<'_>) {
        let is_sound = |name: &str| self.lines.contains_key(&(name.to_owned(), None));
        let examples = examples(self.keys.iter().filter(|key| !is_sound(key.name)));
        let Ok(stand_ins) = DeTable::parse(&examples) else {
            return;
        };
        let sound = document.into_iter().filter(|(key, _)| is_sound(key.get_ref()));
        let document: DeTable<'_> = sound.chain(stand_ins.into_inner()).collect();
        let Ok(spec) = S::deserialize(Deserializer::from(Spanned::new(0..0, document))) else {
            return;
        };
        let mistakes = spec.alone().into_iter().filter(|mistake| is_sound(&mistake.key));
        let told: Vec<_> = mistakes
            .map(|one| (line(&self.lines, &one), one.to_string()))
            .collect();
        self.mistakes.extend(told);
    }
}

/// The key that was meant by one that is none.
fn meant(name: &str, keys: &[Key]) -> Option<&'static str> {
    let plain = name.trim().to_lowercase().replace(['-', ' ', '.'], "_");
    let near = keys
        .iter()
        .filter_map(|key| Some((unlikeness(&plain, key.name)?, key.name)));
    near.min().map(|(_, name)| name)
}

#[cfg(test)]
mod tests;
