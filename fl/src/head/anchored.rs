//! Refits a published model on one company's rows, without noise. The model's own scores are the *anchor*:
//!
//! ```text
//! scores = (t₀ + t) × anchor + W·z + c
//! objective = summed loss + λ‖W‖²/2 + (t / 0.3)²/2
//! ```
//!
//! For a [`layer`], z is its input. For a [`table`], z is the level of each column, and boosted trees fit what remains. Cross-validation
//! chooses λ and the number of trees. The result is not private.

pub mod layer;
mod linear;
mod problem;
pub mod table;
#[cfg(test)]
mod tests;
mod trees;

use std::collections::BTreeMap;

pub use trees::{Node, Test, Tree};

/// The ground truth of a row.
#[derive(Clone, Debug, PartialEq)]
pub enum Truth {
    /// The indices of the classes that are correct. A label map can give one label several.
    Classes(Vec<usize>),
    /// The tag of a word, with its weight in the loss.
    Tag(usize, f32),
    /// A finite number in the target's unit.
    Value(f64),
}

/// One labelled row.
#[derive(Clone, Copy, Debug)]
pub struct Row<'a> {
    /// A layer's input; or a table's cells, followed by the parent's [`table::offsets`].
    pub features: &'a [f32],
    /// All rows have the same variant.
    pub truth: &'a Truth,
    /// Rows with the same unit, such as those of one person, are not independent, and share a fold.
    pub unit: u64,
}

/// A refitted model.
#[derive(Clone, Debug, PartialEq)]
pub struct Refitted<M> {
    /// Its parameters.
    pub model: M,
    /// By how many standard errors its cross-validated log-loss or absolute error is below that of the model that was refitted, less an
    /// allowance for few rows. The same folds tuned it, so this is slightly optimistic.
    pub evidence: f64,
}

impl<M> Refitted<M> {
    /// Whether cross-validation shows that it is better than the model that was refitted.
    pub fn is_better(&self) -> bool {
        self.evidence >= EVIDENCE_MIN
    }
}

/// With this threshold, few refits of a model that already suits the rows count as better.
const EVIDENCE_MIN: f64 = 1.75;
/// A refit on this many rows needs one more standard error of gain, and one on twice as many half of one. Few rows often lack the
/// rare large losses of an overconfident fit, and a needless refit on them is much worse than its parent.
const FEW_ROWS: f64 = 100.0;

/// The z statistic of the units' gains, less the allowance for few `rows`.
pub(super) fn evidence(gains: BTreeMap<u64, f64>, rows: usize) -> f64 {
    super::fit::evidence(&Vec::from_iter(gains.into_values())) - FEW_ROWS / rows as f64
}
