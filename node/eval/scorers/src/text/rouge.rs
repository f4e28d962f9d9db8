//! ROUGE as the package `rouge-score` has it without its stemmer, which is the default of Hugging Face's `evaluate`.
//!
//! The deviations are those of the tokenizer: all scripts count, and a number is one token.

use std::collections::BTreeMap;

use super::normalize::normalized;
use super::tokens::{Style, tokenize};
use super::{f1, same_symbols};
use crate::{Kind, Scorer, of_texts};

/// F1 of the longest common subsequence of words.
pub static ROUGE_L: Scorer = Scorer {
    name: "rouge_l",
    version: 2,
    title: "ROUGE-L",
    kind: Kind::LongText,
    companion: Some("chrf"),
    score: |target, prediction| of_texts(target, prediction, rouge_l),
};

/// How many tokens of a text are compared, because the time grows with the product of both lengths.
const TOKENS_MAX: usize = 1 << 16;

/// F1 of the longest common subsequence of tokens.
pub(crate) fn rouge_l(prediction: &str, reference: &str) -> f64 {
    let [predicted, expected] = token_ids(prediction, reference);
    if expected.is_empty() {
        return same_symbols(prediction, reference);
    }
    f1(
        common_subsequence(&predicted, &expected),
        predicted.len(),
        expected.len(),
    )
}

/// The tokens of both texts, as indices into their joint vocabulary.
fn token_ids(prediction: &str, reference: &str) -> [Vec<usize>; 2] {
    let mut vocabulary = BTreeMap::new();
    tokenize([&normalized(prediction), &normalized(reference)], Style::Rouge).map(|tokens| {
        let id = |token: String| {
            let next = vocabulary.len();
            *vocabulary.entry(token).or_insert(next)
        };
        tokens.into_iter().take(TOKENS_MAX).map(id).collect()
    })
}

/// The length of the longest common subsequence, by the bit-parallel algorithm: 64 columns of the table per step, in linear memory.
pub(super) fn common_subsequence(left: &[usize], right: &[usize]) -> usize {
    // For each token, its positions in the current block of `right`.
    let mut positions = vec![0_u64; right.iter().max().map_or(0, |id| id + 1)];
    let mut carries = vec![false; left.len()];
    let mut length = 0;
    for block in right.chunks(64) {
        positions.fill(0);
        for (bit, id) in block.iter().enumerate() {
            if let Some(mask) = positions.get_mut(*id) {
                *mask |= 1 << bit;
            }
        }
        // A zero bit marks a column at which the subsequence grows.
        let mut row = u64::MAX;
        for (id, carry) in left.iter().zip(&mut carries) {
            let matches = positions.get(*id).copied().unwrap_or(0);
            let (sum, first) = row.overflowing_add(row & matches);
            let (sum, second) = sum.overflowing_add(u64::from(*carry));
            *carry = first || second;
            row = sum | (row & !matches);
        }
        length += row.count_zeros() as usize;
    }
    length
}
