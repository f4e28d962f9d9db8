//! ROUGE as the package `rouge-score` has it without its stemmer, which is the default of Hugging Face's `evaluate`.
//!
//! Only Latin letters without accents and digits count, as there. For other scripts, chrF is the better metric.

use super::{f1, overlap};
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

/// Most words of a text that are compared, as the work grows with the product of both lengths.
const WORDS_MAX: usize = 20_000;

/// F1 of the longest common subsequence of words.
pub(crate) fn rouge_l(answer: &str, reference: &str) -> f64 {
    let (answer, reference) = (answer.to_lowercase(), reference.to_lowercase());
    let (answer, reference) = (words(&answer), words(&reference));
    f1(
        common_subsequence(&answer, &reference),
        answer.len(),
        reference.len(),
    )
}

/// F1 of the sequences of so many words.
#[must_use]
pub fn rouge_n(answer: &str, reference: &str, length: usize) -> f64 {
    let (answer, reference) = (answer.to_lowercase(), reference.to_lowercase());
    let (answer, reference) = (words(&answer), words(&reference));
    let mut answer: Vec<&[&str]> = answer.windows(length.max(1)).collect();
    let mut reference: Vec<&[&str]> = reference.windows(length.max(1)).collect();
    let same = overlap(&mut answer, &mut reference);
    f1(same, answer.len(), reference.len())
}

fn words(text: &str) -> Vec<&str> {
    text.split(|character: char| !character.is_ascii_alphanumeric())
        .filter(|word| !word.is_empty())
        .take(WORDS_MAX)
        .collect()
}

/// The length of the longest common subsequence, in memory for one row of the table.
fn common_subsequence(left: &[&str], right: &[&str]) -> usize {
    let mut lengths = vec![0_usize; right.len()];
    for one in left {
        let (mut before, mut diagonal) = (0, 0);
        for (length, other) in lengths.iter_mut().zip(right) {
            let above = *length;
            *length = if one == other {
                diagonal + 1
            } else {
                above.max(before)
            };
            (before, diagonal) = (*length, above);
        }
    }
    lengths.last().copied().unwrap_or(0)
}
