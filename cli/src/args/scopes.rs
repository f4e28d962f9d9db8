//! Finds the options of a command line that have no effect.
//!
//! Clap knows which options the user typed, [`rules`] says when each applies, and commands report the [`Fact`]s that only they can
//! know. A test fails for any option that has no rule and is not listed in `scopes/unconditional.txt`.

mod rules;

use std::collections::BTreeMap;

use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command};
pub(crate) use fieldmark_pipeline::Fact;

/// A command line, and what is known about its run so far.
#[derive(Debug, Default)]
pub(crate) struct Invocation {
    /// Such as `challenge join`.
    command: String,
    /// By argument, from the command line or the environment.
    values: BTreeMap<String, Vec<String>>,
    /// The arguments that were typed, and have had no warning yet.
    typed: Vec<String>,
    facts: BTreeMap<Fact, bool>,
}

impl Invocation {
    /// `command` is the one that produced `matches`.
    pub(crate) fn new(mut command: &Command, mut matches: &ArgMatches) -> Self {
        let mut invocation = Self::default();
        while let Some((name, inner)) = matches.subcommand()
            && let Some(subcommand) = command.find_subcommand(name)
        {
            invocation.command = path(&invocation.command, name);
            (command, matches) = (subcommand, inner);
        }
        for argument in command.get_arguments() {
            let id = argument.get_id().as_str();
            match matches.value_source(id) {
                Some(ValueSource::CommandLine) => invocation.typed.push(name(argument)),
                Some(ValueSource::EnvVariable) => {}
                _ => continue,
            }
            let values = matches.get_raw(id).into_iter().flatten();
            let values = values.map(|value| value.to_string_lossy().into_owned());
            invocation.values.insert(name(argument), values.collect());
        }
        invocation
    }

    /// A fact holds for the run if it holds for any of its models or datasets.
    pub(crate) fn observe(&mut self, fact: Fact, holds: bool) {
        *self.facts.entry(fact).or_default() |= holds;
    }

    /// A warning for each option that is now known to have no effect, and had none before.
    pub(crate) fn take_warnings(&mut self) -> Vec<String> {
        let mut warnings = Vec::new();
        for option in std::mem::take(&mut self.typed) {
            let broken = rules::of(&self.command, &option).find(|rule| !(rule.applies)(self));
            match broken {
                Some(rule) => warnings.push(format!("{option} has no effect: it applies only {}", rule.only)),
                None => self.typed.push(option),
            }
        }
        warnings
    }

    /// Whether a fact holds, or is not known.
    fn may(&self, fact: Fact) -> bool {
        self.facts.get(&fact) != Some(&false)
    }

    /// Whether a fact is known to hold.
    fn is(&self, fact: Fact) -> bool {
        self.facts.get(&fact) == Some(&true)
    }

    /// Whether any of these arguments, separated by spaces, is given.
    pub(crate) fn has(&self, names: &str) -> bool {
        names.split(' ').any(|name| self.values.contains_key(name))
    }

    fn values<'a>(&'a self, names: &'a str) -> impl Iterator<Item = &'a str> {
        names
            .split(' ')
            .filter_map(|name| self.values.get(name))
            .flatten()
            .map(String::as_str)
    }

    fn has_value(&self, name: &str, values: &[&str]) -> bool {
        self.values(name).any(|value| values.contains(&value))
    }
}

/// The name of a subcommand in rules, which is the same with and without an optional prefix.
fn path(parent: &str, name: &str) -> String {
    match (parent, name) {
        ("" | "model", _) | ("node", "status" | "events" | "ps") => name.to_owned(),
        _ => format!("{parent} {name}"),
    }
}

/// The name of an argument in the help: `--limit` or `MODEL`.
fn name(argument: &Arg) -> String {
    match (argument.get_long(), argument.get_value_names()) {
        (Some(long), _) => format!("--{long}"),
        (None, Some([name, ..])) => name.to_string(),
        (None, _) => argument.get_id().as_str().to_uppercase(),
    }
}

#[cfg(test)]
mod tests;
