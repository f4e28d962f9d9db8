//! Whether valid reports and the committee's noise could have given a released sum.
//!
//! The proof of a report establishes linear conditions on its statistics, or a bound on the norm of its gradient. The sum of R reports
//! meets the same conditions with R times their constants. Only those are checked, so no company can get a result refused, however it lies.
//! A false share that keeps the sum within them is not detected.
//!
//! **Noise.** A discrete Gaussian of scale σ is σ²-subgaussian. With the independent noise of all k aggregators, a linear form a·y of the
//! sum is therefore off by more than t·σ·√k·‖a‖ in one direction with a probability of at most exp(−t²/2). The squared norm of d such
//! entries has at most the moment generating function of kσ²·χ²(d), so the norm exceeds σ·√k·(√d + t) with at most the same probability.
//! A batch has fewer than 25,000 one-sided conditions, and t is 10, so an honest result is refused with a probability below 5·10⁻¹⁸.

use libm::sqrt;
use thiserror::Error;

use super::{Form, Vdaf};
use crate::gradient::Shape;
use crate::privacy::NoiseScale;
use crate::schema::{Entry, Limit, Schema};

/// Standard deviations of noise that every condition allows.
const DEVIATIONS: f64 = 10.0;
/// The part of a condition's terms that is allowed for their rounding, which is below 10⁻¹² in a sum of 5,000.
const ROUNDING: f64 = 1e-9;

/// Why no valid reports could give a sum, even with the committee's noise.
#[derive(Clone, Copy, Debug, PartialEq, Error)]
#[non_exhaustive]
pub enum Impossible {
    /// The record count is negative, or more than the reports can hold.
    #[error("the sum counts about {found:.0} records, but its reports can hold only 0 to {most}")]
    Records {
        /// With noise.
        found: f64,
        /// The reports times `records_max`.
        most: u64,
    },
    /// A count or a sum of scores is negative.
    #[error("entry {entry} of the sum gives a negative count or score")]
    Negative {
        /// Its position in the vector.
        entry: usize,
    },
    /// An entry, or a table's total, does not fit the record count.
    #[error(
        "the value or table at entry {entry} of the sum is outside the range that its record count allows"
    )]
    Total {
        /// The position of its first entry in the vector.
        entry: usize,
    },
    /// A round's vector is longer than its reports together.
    #[error("the norm of the sum is {ratio:.2} times the most that its reports and the noise can have")]
    Norm {
        /// Above 1.
        ratio: f64,
    },
}

impl Vdaf {
    /// Checks the sum of all shares of one replicate group, which has this many reports and the `noise` of each aggregator.
    ///
    /// # Errors
    /// The first condition that the sum violates by more than the noise allows.
    pub fn check_sum(&self, sum: &[i128], reports: u64, noise: NoiseScale) -> Result<(), Impossible> {
        let deviation = sqrt(noise.sigma_squared as f64 * f64::from(self.aggregators));
        match &self.form {
            Form::Statistics(schema) => NoisySum {
                schema,
                sum,
                reports,
                deviation,
            }
            .check(),
            Form::Gradient(shape) => check_norm(*shape, sum, reports, deviation),
        }
    }
}

fn check_norm(shape: Shape, sum: &[i128], reports: u64, deviation: f64) -> Result<(), Impossible> {
    let squares = sum.iter().map(|value| *value as f64).map(|value| value * value);
    let noise = deviation * (sqrt(shape.len() as f64) + DEVIATIONS);
    let ratio = sqrt(squares.sum()) / (reports as f64 * f64::from(shape.norm_max()) + noise);
    match ratio > 1.0 + ROUNDING {
        true => Err(Impossible::Norm { ratio }),
        false => Ok(()),
    }
}

/// Released statistics.
struct NoisySum<'a> {
    schema: &'a Schema,
    sum: &'a [i128],
    reports: u64,
    /// Standard deviation of all aggregators' noise in one entry.
    deviation: f64,
}

/// A linear form of the measured values, as the noisy sum shows it.
struct Estimate {
    value: f64,
    /// The most that noise and rounding are taken to have moved it.
    margin: f64,
}

impl Estimate {
    fn can_be_within(&self, low: f64, high: f64) -> bool {
        (low - self.margin..=high + self.margin).contains(&self.value)
    }
}

impl NoisySum<'_> {
    fn check(&self) -> Result<(), Impossible> {
        let most = self.reports.saturating_mul(self.schema.cap().into());
        let records = self.estimate(&[0], 0.0);
        if !records.can_be_within(0.0, most as f64) {
            let found = records.value;
            return Err(Impossible::Records { found, most });
        }
        let is_negative = |at: &usize| !self.estimate(&[*at], 0.0).can_be_within(0.0, f64::INFINITY);
        if let Some(entry) = (1..self.schema.len()).find(is_negative) {
            return Err(Impossible::Negative { entry });
        }
        match self.schema.limits().iter().find(|limit| !self.meets(limit)) {
            Some(limit) => {
                let entry = limit.entries.first().copied().unwrap_or(0);
                Err(Impossible::Total { entry })
            }
            None => Ok(()),
        }
    }

    /// Whether `0 ≤ per_record · n + constant − Σ entries ≤ slack_max` can have held in every report.
    fn meets(&self, limit: &Limit) -> bool {
        let [constant, slack_max] =
            [limit.constant, limit.slack_max].map(|each| each as f64 * self.reports as f64);
        let excess = self.estimate(&limit.entries, -(limit.per_record as f64));
        excess.can_be_within(constant - slack_max, constant)
    }

    /// The measured values at distinct `positions`, plus `per_record` times the record count. The record count's own position
    /// may only be given alone, with a `per_record` of 0.
    fn estimate(&self, positions: &[usize], mut per_record: f64) -> Estimate {
        // The coefficient and the released value of each entry.
        let mut terms = Vec::with_capacity(positions.len() + 1);
        for (entry, released) in positions.iter().filter_map(|at| self.entry(*at)) {
            let mut coefficient = 1.0 / entry.weight as f64;
            if entry.centred {
                // It was released as weight · (2v − per_record_max · n).
                coefficient /= 2.0;
                per_record += f64::from(entry.per_record_max) / 2.0;
            }
            terms.push((coefficient, released));
        }
        terms.extend(
            self.entry(0)
                .map(|(count, released)| (per_record / count.weight as f64, released)),
        );
        let products = terms.iter().map(|(coefficient, released)| coefficient * released);
        let norm = sqrt(
            terms
                .iter()
                .map(|(coefficient, _)| coefficient * coefficient)
                .sum(),
        );
        Estimate {
            value: products.clone().sum(),
            margin: DEVIATIONS * self.deviation * norm + ROUNDING * products.map(f64::abs).sum::<f64>(),
        }
    }

    fn entry(&self, at: usize) -> Option<(&Entry, f64)> {
        Some((self.schema.entries().get(at)?, *self.sum.get(at)? as f64))
    }
}

#[cfg(test)]
mod tests;
