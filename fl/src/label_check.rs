//! The noisy threshold by which a join refuses labels that are unusable, or on which every model scores far below chance.
//!
//! Adding, removing or replacing one unit moves the statistic by at most 1. Wherever a dataset's declared size starts a test, that
//! test's statistic is at most minus the margin, so no size decides a refusal. See `docs/explanation/privacy-labels.md`.

use libm::{ceil, sqrt};
use serde::{Deserialize, Serialize};

use crate::cast::to_u64;

/// The fewest declared units for a test of labels that has to read the records.
pub const READ_UNITS_MIN: u64 = 100;
/// The least and the largest sample of the test against chance.
pub const SAMPLE_MIN: u32 = 220;
/// See [`SAMPLE_MIN`].
pub const SAMPLE_MAX: u32 = 4_000;
/// Standard deviations between a threshold and a harmless result.
const MARGIN: f64 = 3.3;
/// The same for a tiny dataset whose labels are all usable.
const TINY_MARGIN: f64 = 5.0;

/// Why labels are refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Cause {
    /// Too few labels are classes, or within the range.
    Unusable,
    /// Every model scores far below chance.
    BelowChance,
}

/// The exact counts of a check. They are private.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// The units with a label that no map drops.
    pub labelled: u64,
    /// Those of them with a usable label.
    pub usable: u64,
    /// Whether these were counted only because at least [`READ_UNITS_MIN`] units are declared.
    pub is_read: bool,
    /// Absent if no model was run.
    pub sample: Option<Sampled>,
}

/// What the models predicted on a sample.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sampled {
    /// The design of the test.
    pub test: ChanceTest,
    /// One entry for each model.
    pub models: Vec<Predictions>,
}

/// The design of a test against chance. No record decides it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChanceTest {
    /// The most units in the sample.
    pub size: u32,
    /// The largest number of classes among the models.
    pub classes: u32,
}

/// One model's predictions for the usable labels of a sample.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Predictions {
    /// How many it returned.
    pub count: u64,
    /// How many of them are correct.
    pub correct: u64,
}

impl ChanceTest {
    /// Whether it is large enough to run under noise of this variance.
    #[must_use]
    pub fn has_power(self, sigma_squared: u64) -> bool {
        let excess = self.margin(sigma_squared) - margin(MARGIN, sigma_squared as f64);
        self.size >= SAMPLE_MIN && self.classes > 1 && i128::from(self.size / self.classes) > excess
    }

    /// Covers the noise, and the sampling error of a model that guesses.
    fn margin(self, sigma_squared: u64) -> i128 {
        let chance = 1.0 / f64::from(self.classes.max(1));
        let sampling = f64::from(self.size) * chance * (1.0 - chance);
        margin(MARGIN, sigma_squared as f64 + sampling)
    }
}

impl Tally {
    /// Whether the test against chance counts under noise of this variance.
    #[must_use]
    pub fn tests_chance(&self, sigma_squared: u64) -> bool {
        self.chance(sigma_squared).is_some()
    }

    /// The verdict under one draw of discrete Gaussian `noise` of this variance. Only whether it is a refusal is private.
    #[must_use]
    pub fn refusal(&self, sigma_squared: u64, noise: i128) -> Option<Cause> {
        let (statistic, cause) = self.statistic(sigma_squared);
        (statistic + noise > 0).then_some(cause)
    }

    fn statistic(&self, sigma_squared: u64) -> (i128, Cause) {
        let labels = self.labels(sigma_squared);
        match self.chance(sigma_squared) {
            Some(chance) if chance > labels => (chance, Cause::BelowChance),
            _ => (labels, Cause::Unusable),
        }
    }

    /// By how many the usable labels fall short.
    fn labels(&self, sigma_squared: u64) -> i128 {
        let labelled = i128::from(self.labelled);
        let noise = margin(MARGIN, sigma_squared as f64);
        let needed = (labelled - margin(TINY_MARGIN, sigma_squared as f64)).min(noise.max(labelled / 10));
        let shortfall = needed - i128::from(self.usable);
        match self.is_read {
            true => shortfall.min(labelled - i128::from(READ_UNITS_MIN) - noise),
            false => shortfall,
        }
    }

    /// By how many the correct predictions of the best model fall short.
    fn chance(&self, sigma_squared: u64) -> Option<i128> {
        let Sampled { test, models } = self.sample.as_ref()?;
        let classes = test.has_power(sigma_squared).then(|| i128::from(test.classes))?;
        let noise = margin(MARGIN, sigma_squared as f64);
        let shortfall = |model: &Predictions| {
            let count = i128::from(model.count);
            let needed = (count / classes - test.margin(sigma_squared)).min(2 * count / (3 * classes));
            (needed - i128::from(model.correct)).min(count - i128::from(SAMPLE_MIN) - noise)
        };
        models.iter().map(shortfall).min()
    }
}

/// So many standard deviations, rounded up.
fn margin(deviations: f64, variance: f64) -> i128 {
    to_u64(ceil(deviations * sqrt(variance))).into()
}

#[cfg(test)]
mod tests;
