//! chrF as `sacrebleu`'s `sentence_chrf` has it: sequences of one to six characters without spaces, and recall counts twice.

use super::overlap;
use crate::{Kind, Scorer, of_texts};

/// Character n-gram F-score.
pub static CHRF: Scorer = Scorer {
    name: "chrf",
    version: 1,
    title: "chrF",
    kind: Kind::LongText,
    companion: Some("rouge_l"),
    score: |target, prediction| of_texts(target, prediction, chrf),
};

/// Longest sequences of characters.
const ORDER: usize = 6;
/// The square of how much more recall counts than precision.
const FACTOR: f64 = 4.0;

/// How many sequences of characters both share, from 0 to 1; `sacrebleu` prints a hundred times as much.
pub(crate) fn chrf(answer: &str, reference: &str) -> f64 {
    let answer: Vec<char> = answer.chars().filter(|c| !c.is_whitespace()).collect();
    let reference: Vec<char> = reference.chars().filter(|c| !c.is_whitespace()).collect();
    let orders = ORDER.min(answer.len()).min(reference.len());
    let (mut precision, mut recall) = (0.0, 0.0);
    for order in 1..=orders {
        let mut answered: Vec<&[char]> = answer.windows(order).collect();
        let mut expected: Vec<&[char]> = reference.windows(order).collect();
        let same = overlap(&mut answered, &mut expected) as f64;
        precision += same / answered.len() as f64;
        recall += same / expected.len() as f64;
    }
    if precision + recall == 0.0 {
        return 0.0;
    }
    let (precision, recall) = (precision / orders as f64, recall / orders as f64);
    (1.0 + FACTOR) * precision * recall / (FACTOR * precision + recall)
}
