//! Exact match and token F1.
//!
//! As in SQuAD's script, case, punctuation and English articles are ignored. The deviations are those of the tokenizer, and that an
//! article counts where it is not used as one: in `A`, `The The` and `vitamin A`.

use super::normalize::{normalized, with_exponents, without_digit_groups};
use super::tokens::{Style, tokenize};
use super::{f1, overlap, same_symbols};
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

/// F1 of the words that both texts share.
pub static F1: Scorer = Scorer {
    name: "f1",
    version: 2,
    title: "F1",
    kind: Kind::ShortText,
    companion: Some("exact_match"),
    score: |target, prediction| of_texts(target, prediction, token_f1),
};

/// 1 if both texts have the same tokens. A prediction far longer than its reference is no match and is not normalised, so a
/// hostile model cannot choose how long scoring takes.
pub(crate) fn exact_match(prediction: &str, reference: &str) -> f64 {
    if prediction.len() > 4 * reference.len() + 256 {
        return 0.0;
    }
    compare(prediction, reference, |_, _| 0.0)
}

/// F1 of the tokens that both texts share.
pub(crate) fn token_f1(prediction: &str, reference: &str) -> f64 {
    compare(prediction, reference, |predicted, expected| {
        f1(overlap(predicted, expected), predicted.len(), expected.len())
    })
}

/// 1 for an exact match, and otherwise the partial credit for the predicted and the expected tokens.
fn compare(prediction: &str, reference: &str, partial: fn(&mut [String], &mut [String]) -> f64) -> f64 {
    let has_letter_a = ends_with_letter_a(prediction) || ends_with_letter_a(reference);
    let is_article = |token: &String| token == "the" || token == "an" || (token == "a" && !has_letter_a);
    let words = |predicted: &[char], expected: &[char]| {
        tokenize([predicted, expected], Style::Squad).map(|mut tokens| {
            if !tokens.iter().all(is_article) {
                tokens.retain(|token| !is_article(token));
            }
            tokens
        })
    };
    let (one, other) = (normalized(prediction), normalized(reference));
    let [mut predicted, mut expected] = words(&one, &other);
    if expected.is_empty() {
        return same_symbols(prediction, reference);
    }
    // `10 000` may be one number or two, and `5 million` one token or two, so both readings are tried.
    let has_same_values = || {
        let [one, other] = [&one, &other].map(|text| with_exponents(&without_digit_groups(text)));
        let [predicted, expected] = words(&one, &other);
        predicted == expected
    };
    if predicted == expected || has_same_values() {
        1.0
    } else if expected
        .iter()
        .all(|token| matches!(token.as_str(), "a" | "an" | "the"))
    {
        0.0
    } else {
        partial(&mut predicted, &mut expected)
    }
}

fn ends_with_letter_a(text: &str) -> bool {
    text.trim_end_matches(|character: char| !character.is_alphanumeric())
        .ends_with(" A")
}
