//! Exact match and token F1 as SQuAD's own script has them: case, ASCII punctuation and English articles do not count.
//! Unlike there, numbers are compared by their value: 2.5 is not 25.

use std::sync::LazyLock;

use regex::Regex;

use super::{f1, overlap};
use crate::{Kind, Scorer, of_texts};

/// 1 if both texts are equal after normalisation.
pub static EXACT_MATCH: Scorer = Scorer {
    name: "exact_match",
    version: 2,
    title: "exact match",
    kind: Kind::ShortText,
    companion: Some("f1"),
    score: |target, prediction| of_texts(target, prediction, exact_match),
};

/// Exact match as private tasks below version 6 score it: only surrounding whitespace is ignored.
pub static EXACT_MATCH_V1: Scorer = Scorer {
    name: "exact_match",
    version: 1,
    title: "exact match",
    kind: Kind::ShortText,
    companion: None,
    score: |target, prediction| of_texts(target, prediction, same_but_for_whitespace),
};

/// F1 of the words that both texts share.
pub static F1: Scorer = Scorer {
    name: "f1",
    version: 2,
    title: "F1",
    kind: Kind::ShortText,
    companion: Some("exact_match"),
    score: |target, prediction| of_texts(target, prediction, token_f1),
};

fn same_but_for_whitespace(answer: &str, reference: &str) -> f64 {
    f64::from(!reference.trim().is_empty() && answer.trim() == reference.trim())
}

/// 1 where both are the same.
pub(crate) fn exact_match(answer: &str, reference: &str) -> f64 {
    let is_same = match (number(answer), number(reference)) {
        (Some(answer), Some(reference)) => answer == reference,
        _ => words(&plain(answer)) == words(&plain(reference)),
    };
    f64::from(u8::from(is_same))
}

/// A text that is a number, also with commas between its thousands and a full stop.
fn number(text: &str) -> Option<f64> {
    let number: f64 = text.trim().replace(',', "").parse().ok()?;
    number.is_finite().then_some(number)
}

/// How many words both share.
pub(crate) fn token_f1(answer: &str, reference: &str) -> f64 {
    let (answer, reference) = (plain(answer), plain(reference));
    let (mut answer, mut reference) = (words(&answer), words(&reference));
    let same = overlap(&mut answer, &mut reference);
    f1(same, answer.len(), reference.len())
}

fn plain(text: &str) -> String {
    let mut text = text.to_lowercase();
    text.retain(|character| !character.is_ascii_punctuation());
    text
}

/// The words without articles, which end at any sign: `“the` is `“`.
fn words(text: &str) -> Vec<&str> {
    static ARTICLES_AND_SPACES: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"\b(?:a|an|the)\b|\s").expect("the pattern is valid"));
    ARTICLES_AND_SPACES
        .split(text)
        .filter(|word| !word.is_empty())
        .collect()
}
