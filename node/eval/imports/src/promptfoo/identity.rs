//! Which results of promptfoo belong to one record, and what its columns are called.

use std::collections::{BTreeMap, HashMap};
use std::path::Path;

use super::Tested;
use crate::run::print;

/// Characters of a prompt in the name of a model.
const NAME_CHARS: usize = 40;

/// The record of a test.
#[derive(Debug, Clone, Copy)]
pub(super) struct Record {
    pub(super) id: usize,
    /// Equal in other files about the same test.
    pub(super) print: u64,
}

/// The records by `testIdx`, with a note if some tests are identical.
///
/// Each `testIdx` is a record, except after `--repeat`, which gives each repetition an index of its own and leaves no
/// other trace. Tests count as repetitions only if every test occurs a multiple of the same number of times, so that
/// merging them cannot change a score.
pub(super) fn records(path: &Path, results: &[Tested<'_>]) -> (BTreeMap<usize, Record>, Option<String>) {
    let mut tests: BTreeMap<usize, &Tested<'_>> = BTreeMap::new();
    for tested in results {
        let first = tests.entry(tested.test_idx.unwrap_or_default()).or_insert(tested);
        if tested.prompt_idx < first.prompt_idx {
            *first = tested;
        }
    }
    let mut places = HashMap::new();
    let mut identical: BTreeMap<usize, (u64, Vec<usize>)> = BTreeMap::new();
    for (index, tested) in &tests {
        let vars = tested.variables();
        let fields = tested.test_case.as_object().into_iter().flatten();
        let fields: Vec<_> = fields.filter(|(name, _)| *name != "vars").collect();
        let content = print((&vars, tested.test_case.get("assert")));
        let first = *places.entry((vars, fields)).or_insert(*index);
        identical
            .entry(first)
            .or_insert((content, Vec::new()))
            .1
            .push(*index);
    }
    let repeats = match identical.len() {
        0 | 1 => 1,
        _ => identical.values().map(|(_, indices)| indices.len()).fold(0, gcd),
    };
    let mut records = BTreeMap::new();
    for (print, indices) in identical.values() {
        for repetitions in indices.chunks(repeats) {
            let id = repetitions.first().copied().unwrap_or_default();
            records.extend(
                repetitions
                    .iter()
                    .map(|index| (*index, Record { id, print: *print })),
            );
        }
    }
    let (path, copies) = (path.display(), tests.len() - identical.len());
    let note = match repeats {
        1 if copies == 0 => None,
        1 => Some(format!(
            "{copies} tests in {path} are identical to an earlier test. They count as separate records, as in promptfoo."
        )),
        _ => Some(format!(
            "Every test in {path} was run {repeats} times. Its repetitions count as one record."
        )),
    };
    (records, note)
}

fn gcd(one: usize, other: usize) -> usize {
    if other == 0 { one } else { gcd(other, one % other) }
}

/// A different name for each column, given its provider and its prompt.
pub(super) fn names(columns: &[(&str, &str)]) -> Vec<String> {
    let name = |&(provider, prompt): &(&str, &str)| {
        let siblings = columns
            .iter()
            .filter(|(other, text)| *other == provider && *text != prompt);
        let siblings: Vec<&str> = siblings.map(|(_, text)| *text).collect();
        match (provider, siblings.is_empty()) {
            ("", _) => format!("“{}”", excerpt(prompt, &siblings)),
            (_, true) => provider.to_owned(),
            (_, false) => format!("{provider} with “{}”", excerpt(prompt, &siblings)),
        }
    };
    let names: Vec<String> = columns.iter().map(name).collect();
    // One provider may be listed twice, with different settings.
    let numbered =
        |(name, column): (&String, usize)| match names.iter().filter(|other| *other == name).count() {
            1 => name.clone(),
            _ => format!("{name} (column {column})"),
        };
    names.iter().zip(1..).map(numbered).collect()
}

/// The start of a prompt or, if another starts alike, the part where they differ.
fn excerpt(prompt: &str, others: &[&str]) -> String {
    let chars = |text: &str| -> Vec<char> {
        text.split_whitespace()
            .collect::<Vec<_>>()
            .join(" ")
            .chars()
            .collect()
    };
    let own = chars(prompt);
    let shared = |other: &&str| {
        own.iter()
            .zip(chars(other))
            .take_while(|(one, other)| **one == *other)
            .count()
    };
    let start = match others.iter().map(shared).max() {
        Some(shared) if shared >= NAME_CHARS => {
            // Back to the start of the word, in scripts that have spaces.
            let earliest = shared - NAME_CHARS / 2;
            let space = (earliest..shared).rev().find(|at| own.get(*at) == Some(&' '));
            space.map_or(earliest, |at| at + 1)
        }
        _ => 0,
    };
    let text: String = own.iter().skip(start).take(NAME_CHARS).collect();
    let dots = |is_cut: bool| if is_cut { "…" } else { "" };
    format!(
        "{}{text}{}",
        dots(start > 0),
        dots(own.len() > start + NAME_CHARS)
    )
}
