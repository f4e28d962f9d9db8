//! Inspect's reducers, which turn the scores of a sample's epochs into one (`inspect_ai/scorer/_reducer/reducer.py`).

use crate::totals::mean;

/// A built-in reducer with its default threshold: an epoch passes with a score of 1 or more.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reducer {
    Mean,
    Median,
    Mode,
    Max,
    /// 1 if at least this many epochs pass.
    AtLeast(u32),
    /// The probability that one of k epochs passes.
    PassAt(u32),
    /// The probability that all of k epochs pass.
    PassAll(u32),
}

impl Reducer {
    /// The reducer of a name in a log; `None` for a custom one.
    pub(super) fn named(name: &str) -> Option<Self> {
        match name.strip_prefix("inspect_ai/").unwrap_or(name) {
            "mean" => Some(Self::Mean),
            "median" => Some(Self::Median),
            "mode" => Some(Self::Mode),
            "max" => Some(Self::Max),
            name => match name.rsplit_once('_')? {
                ("at_least", k) => k.parse().ok().map(Self::AtLeast),
                ("pass_at", k) => k.parse().ok().map(Self::PassAt),
                ("pass_k", k) => k.parse().ok().map(Self::PassAll),
                _ => None,
            },
        }
    }

    /// The reducer that draws at most `epochs` epochs.
    pub(super) fn limited(self, epochs: usize) -> Self {
        let epochs = u32::try_from(epochs).unwrap_or(u32::MAX);
        match self {
            Self::PassAt(k) => Self::PassAt(k.min(epochs)),
            Self::PassAll(k) => Self::PassAll(k.min(epochs)),
            other => other,
        }
    }

    /// The score of a sample from those of its epochs, in their order; `None` if there are too few.
    pub(super) fn apply(self, scores: &[f64]) -> Option<f64> {
        let total = u32::try_from(scores.len()).ok().filter(|total| *total > 0)?;
        let passed: u32 = scores.iter().map(|score| u32::from(*score >= 1.0)).sum();
        // The probability that k epochs, drawn without replacement, are all among `some`.
        let all_among = |some: u32, k: u32| -> f64 {
            let draws = (0..k).map(|drawn| f64::from(some.saturating_sub(drawn)) / f64::from(total - drawn));
            draws.product()
        };
        let mut sorted = scores.to_vec();
        sorted.sort_by(f64::total_cmp);
        match self {
            Self::Mean => Some(mean(scores.iter().copied())),
            Self::Median => Some(
                sorted
                    .get((sorted.len() - 1) / 2)?
                    .midpoint(*sorted.get(sorted.len() / 2)?),
            ),
            // Of equally frequent scores, the first wins.
            Self::Mode => scores.iter().rev().copied().max_by_key(|score| {
                sorted.partition_point(|other| other <= score) - sorted.partition_point(|other| other < score)
            }),
            Self::Max => sorted.last().copied(),
            Self::AtLeast(k) => Some(f64::from(u8::from(passed >= k))),
            Self::PassAt(k) => (k <= total).then(|| 1.0 - all_among(total - passed, k)),
            Self::PassAll(k) => (k <= total).then(|| all_among(passed, k)),
        }
    }
}
