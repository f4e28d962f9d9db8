//! Scorers that compare a text with a reference, from 0 to 1.
//!
//! They accept any text and take bounded time. An empty reference never matches.

mod chrf;
mod normalize;
mod number;
mod rouge;
mod squad;
mod tokens;
mod transcript;

pub use chrf::CHRF;
pub use normalize::push_case_folded;
pub use rouge::ROUGE_L;
pub use squad::{EXACT_MATCH, F1};
pub use transcript::Normaliser;

/// The score against a reference without tokens, such as `?`: 1 for the same symbols, and 0 if the reference is empty.
fn same_symbols(prediction: &str, reference: &str) -> f64 {
    let symbols = |text: &str| {
        let mut symbols = normalize::normalized(text);
        symbols.retain(|character| !character.is_whitespace());
        symbols
    };
    let expected = symbols(reference);
    f64::from(!expected.is_empty() && symbols(prediction) == expected)
}

/// The size of the intersection of two multisets. Sorts both.
fn overlap<T: Ord>(left: &mut [T], right: &mut [T]) -> usize {
    left.sort_unstable();
    right.sort_unstable();
    let (mut left, mut right) = (left.iter().peekable(), right.iter().peekable());
    let mut same = 0;
    while let (Some(one), Some(other)) = (left.peek(), right.peek()) {
        match one.cmp(other) {
            std::cmp::Ordering::Less => drop(left.next()),
            std::cmp::Ordering::Greater => drop(right.next()),
            std::cmp::Ordering::Equal => {
                same += 1;
                left.next();
                right.next();
            }
        }
    }
    same
}

/// The harmonic mean of precision and recall.
fn f1(same: usize, answered: usize, expected: usize) -> f64 {
    if same == 0 {
        return 0.0;
    }
    let (precision, recall) = (same as f64 / answered as f64, same as f64 / expected as f64);
    2.0 * precision * recall / (precision + recall)
}

#[cfg(test)]
mod tests;
