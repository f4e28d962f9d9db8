//! Whether a version still fails under a condition of its parent. Campaigns, series and local evaluations share this rule.
//!
//! A gap that is not significant can still be large, so a weakness is gone only if an equivalence test shows it.

use crate::normal::Z95;

/// The gap of a larger condition to the few other records is mostly noise, so it is never shown to be gone.
const SHARE_MAX: f64 = 0.9;
/// The largest gap in a score between 0 and 1 that counts as gone.
const SCORE_TOLERANCE: f64 = 0.05;
/// The same for a regressor, as a fraction of its overall error.
const ERROR_TOLERANCE: f64 = 0.15;

/// How much worse a model is under a condition than on all records.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Shortfall {
    /// Positive if the condition is worse.
    pub value: f64,
    /// The standard error of the score under the condition.
    pub deviation: f64,
    /// The condition's fraction of the records.
    pub share: f64,
    /// A regressor's overall error, in the unit of `value`.
    pub overall_error: Option<f64>,
}

/// What is left of the gap between a condition and the other records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Remainder {
    /// Its 95% confidence interval ends below the tolerance, and it is within one standard error of zero or negative.
    Gone,
    /// The records show neither a gap nor its absence.
    Uncertain,
    /// Its 95% confidence interval is above zero.
    Significant,
}

impl Shortfall {
    /// What is left of the gap to the other records.
    #[must_use]
    pub fn remainder(&self) -> Remainder {
        let others = 1.0 - self.share.min(SHARE_MAX);
        let [gap, deviation] = [self.value, self.deviation].map(|own| own / others);
        let tolerance = self
            .overall_error
            .map_or(SCORE_TOLERANCE, |error| ERROR_TOLERANCE * error);
        if gap > Z95 * deviation {
            Remainder::Significant
        } else if self.share <= SHARE_MAX && gap <= deviation && gap + Z95 * deviation <= tolerance {
            Remainder::Gone
        } else {
            Remainder::Uncertain
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Remainder::{Gone, Significant, Uncertain};
    use super::*;

    #[test]
    fn a_gap_is_gone_only_if_it_is_shown_to_be_small() {
        for (value, deviation, overall_error, expected) in [
            (0.0, 0.01, None, Gone),
            (-0.1, 0.04, None, Gone),
            (0.0, 0.03, None, Uncertain),
            // Accuracy 82.2% against 85.7% overall, on 240 records.
            (0.035, 0.025, None, Uncertain),
            (0.105, 0.01, None, Significant),
            // Many records show even a gap below the tolerance.
            (0.01, 0.002, None, Significant),
            (0.0, 0.4, Some(10.0), Gone),
            (0.0, 0.4, Some(2.0), Uncertain),
        ] {
            let shortfall = Shortfall {
                value,
                deviation,
                share: 0.4,
                overall_error,
            };
            assert_eq!(shortfall.remainder(), expected, "{shortfall:?}");
        }
    }

    #[test]
    fn a_large_gap_to_few_other_records_is_not_gone() {
        // Six points below the other 2% of the records.
        let shortfall = Shortfall {
            value: 0.0012,
            deviation: 0.0013,
            share: 0.98,
            overall_error: None,
        };
        assert_eq!(shortfall.remainder(), Uncertain);
    }
}
