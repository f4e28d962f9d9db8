//! Which columns of a table hold texts: the one that models read, and two that belong together, such as a question and its passage.

use std::path::Path;

use crate::error::{DataError, shortened};
use crate::layout::{Kind, Layout};
use crate::options::ReadOptions;
use crate::roles::{Roles, alike, position};
use crate::survey::Surveyed;

/// Names of columns that are read together, the first text first.
const NAMES: [(&str, &str); 14] = [
    ("text", "text_pair"),
    ("premise", "hypothesis"),
    ("question", "context"),
    ("question", "passage"),
    ("question", "answer"),
    ("question", "sentence"),
    ("question1", "question2"),
    ("query", "passage"),
    ("query", "document"),
    ("query", "text"),
    ("sentence1", "sentence2"),
    ("sentence_a", "sentence_b"),
    ("text1", "text2"),
    ("text_a", "text_b"),
];
/// How many times as long as the words of any other column those of a text are.
const PROSE: usize = 3;
/// Letters that a text has at least on average; shorter words are taken for names of something.
const TEXT_LETTERS_MIN: usize = 10;

/// Finds the column of texts, and whether models can be given anything else.
pub(crate) fn find_texts(
    layout: &mut Layout,
    known: &Layout,
    options: &ReadOptions,
    columns: &[Surveyed<'_>],
) {
    let is_stated =
        |name: &str| name.starts_with("attr.") || layout.attributes.iter().any(|stated| stated == name);
    let free = || columns.iter().filter(|(_, name, ..)| !is_stated(name));
    let words = free().filter(|(_, _, kind, _)| *kind == Kind::Words);
    let words: Vec<(&str, usize)> = words
        .map(|(_, name, _, length)| (*name, usize::try_from(*length).unwrap_or(usize::MAX)))
        .collect();
    let kept = known
        .prose
        .as_ref()
        .filter(|known| free().any(|(_, name, ..)| name == known));
    let are_texts = match kept {
        Some(_) => known.textual,
        None => {
            let is_long = |(_, length): &(&str, usize)| *length >= TEXT_LETTERS_MIN;
            options.text_pair.is_some() || words.iter().any(is_long) || named(&words).is_some()
        }
    };
    let has_numbers = free().any(|(_, _, kind, _)| *kind == Kind::Numbers);
    let is_second = |name: &str| {
        options
            .text_pair
            .as_ref()
            .is_some_and(|second| alike(second, name))
    };
    let first: Vec<(&str, usize)> = words
        .iter()
        .copied()
        .filter(|(name, _)| !is_second(name))
        .collect();
    let found = || standing_out(&first).or_else(|| Some(named(&words)?[0]));
    let prose = kept.cloned().or_else(|| found().map(str::to_owned));
    (layout.textual, layout.prose) = (are_texts && !has_numbers, prose);
    // Without numbers, the longest strings are what copies are recognised by.
    if options.target.is_free_form() && !has_numbers {
        let longest = first.iter().rev().max_by_key(|(_, length)| *length);
        layout.prose = layout
            .prose
            .take()
            .or(longest.map(|(name, _)| (*name).to_owned()));
        layout.textual = layout.prose.is_some();
    }
}

/// Finds the two columns of texts that models compare, one of which may be that of the texts.
pub(crate) fn find_pair(
    path: &Path,
    names: &[String],
    roles: &Roles,
    (options, layout): (&ReadOptions, &Layout),
    columns: &[Surveyed<'_>],
) -> Result<Option<[String; 2]>, DataError> {
    let name = |at: usize| names.get(at).map(String::as_str);
    let text = roles
        .text
        .and_then(name)
        .or_else(|| layout.prose().filter(|_| layout.textual));
    let mut found: Vec<(usize, &str, usize)> = columns
        .iter()
        .filter(|(_, _, kind, _)| *kind == Kind::Words)
        .map(|(at, name, _, length)| (*at, *name, usize::try_from(*length).unwrap_or(usize::MAX)))
        .collect();
    // A column that is known for the text has not been measured.
    let known = roles
        .text
        .filter(|at| found.iter().all(|(other, ..)| other != at));
    found.extend(known.and_then(|at| Some((at, name(at)?, usize::MAX))));
    found.sort_unstable();
    let found: Vec<(&str, usize)> = found
        .into_iter()
        .map(|(_, name, length)| (name, length))
        .collect();
    let pair = match &options.text_pair {
        None => pair(&found),
        Some(stated) => {
            let second = position(names, stated).and_then(name).ok_or_else(|| {
                let stated = shortened(stated);
                DataError::options(
                    path,
                    format!("column '{stated}' given in --text-pair was not found"),
                )
            })?;
            let others: Vec<(&str, usize)> = found.into_iter().filter(|(name, _)| *name != second).collect();
            text.filter(|text| *text != second)
                .or_else(|| standing_out(&others))
                .map(|first| [first, second])
        }
    };
    let known = |name: &str| if Some(name) == text { "text" } else { name }.to_owned();
    Ok(pair.map(|pair| pair.map(known)))
}

/// The column of words that is most likely a text, of those with the lengths of their words: the only one, or the one whose
/// words are much longer than all others'.
#[must_use]
pub fn standing_out<'c>(lengths: &[(&'c str, usize)]) -> Option<&'c str> {
    let (name, longest) = lengths.iter().max_by_key(|(_, length)| *length)?;
    let is_clear =
        |(other, length): &(&str, usize)| other == name || *longest >= length.saturating_mul(PROSE);
    lengths.iter().all(is_clear).then_some(*name)
}

/// Whether a detected pair is more than the column of texts and some other strings, such as timestamps or class names.
pub(crate) fn is_evident(pair: &[String; 2]) -> bool {
    let is_text_name = |name: &String| {
        NAMES
            .iter()
            .any(|(first, second)| alike(name, first) || alike(name, second))
    };
    pair.iter().all(is_text_name) || pair.iter().all(|name| name != "text")
}

/// Two columns whose names say that they are read together.
fn named<'c>(columns: &[(&'c str, usize)]) -> Option<[&'c str; 2]> {
    let column = |wanted: &str| {
        columns
            .iter()
            .map(|(name, _)| *name)
            .find(|name| alike(name, wanted))
    };
    NAMES
        .iter()
        .find_map(|(first, second)| Some([column(first)?, column(second)?]))
}

/// The two columns of words that are most likely read together, of those with the lengths of their words: those with such
/// names, the only two, or the two whose words are much longer than all others'.
#[must_use]
pub fn pair<'c>(columns: &[(&'c str, usize)]) -> Option<[&'c str; 2]> {
    let mut longest: Vec<usize> = columns.iter().map(|(_, length)| *length).collect();
    longest.sort_unstable_by(|one, other| other.cmp(one));
    let third = longest.get(2).copied().unwrap_or(0);
    let long = columns.iter().filter(|(_, length)| *length > third);
    let long: Vec<&str> = long.map(|(name, _)| *name).collect();
    let are_clear = longest
        .get(1)
        .is_some_and(|second| *second >= third.saturating_mul(PROSE));
    let found = match long.as_slice() {
        [first, second] if are_clear => Some([*first, *second]),
        _ => None,
    };
    named(columns).or(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_other_columns_of_a_prediction_log_are_no_evident_second_text() {
        for (names, expected) in [
            (["created", "text"], false),
            (["text", "predicted"], false),
            (["question", "text"], true),
            (["claim", "evidence"], true),
        ] {
            assert_eq!(is_evident(&names.map(str::to_owned)), expected, "{names:?}");
        }
    }

    #[test]
    fn two_texts_are_told_by_their_names_or_by_standing_out() {
        for (columns, found) in [
            (
                &[("hypothesis", 4), ("Premise", 5), ("genre", 90)][..],
                Some(["Premise", "hypothesis"]),
            ),
            (&[("a", 4), ("b", 5)], Some(["a", "b"])),
            (&[("a", 40), ("town", 5), ("b", 15)], Some(["a", "b"])),
            (&[("a", 40), ("town", 6), ("b", 15)], None),
            (&[("a", 40)], None),
            (&[], None),
        ] {
            assert_eq!(pair(columns), found, "{columns:?}");
        }
    }
}
