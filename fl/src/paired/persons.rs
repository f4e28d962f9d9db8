//! The sums of each person, whose rows may come in any order, and what few or uneven persons do to an interval.
//!
//! The variance leaves out one person at a time (the jackknife, or CR3: MacKinnon, Nielsen and Webb, 2023). The quantile is
//! Student's, for Kish's effective number of persons.

use std::collections::BTreeMap;

use fieldmark_protocol::PersonId;

use super::sums::Terms;

/// Beyond so many degrees of freedom, a quantile changes only in its fifth digit.
const FREEDOM_MAX: f64 = 10_000.0;

/// Persons with identical rows who are imagined, so that the variance allows for a rare error of a person with many rows that
/// the sample lacks. Without them, simulated coverage falls to 77% at an accuracy of 94%; three keep it near 95% or above.
const UNSEEN_PERSONS: f64 = 3.0;

/// The sums over one person's rows.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Person {
    pub(super) rows: f64,
    /// By model: scores, or absolute errors.
    pub(super) values: Vec<f64>,
    /// By model; empty unless models predict numbers.
    pub(super) terms: Vec<Terms>,
}

pub(super) type Persons = BTreeMap<PersonId, Person>;

impl Person {
    pub(super) fn add(&mut self, row: &[f64]) {
        self.rows += 1.0;
        if self.values.is_empty() {
            self.values = row.to_vec();
        } else {
            self.values
                .iter_mut()
                .zip(row)
                .for_each(|(sum, value)| *sum += value);
        }
    }

    pub(super) fn value(&self, model: usize) -> f64 {
        self.values.get(model).copied().unwrap_or_default()
    }

    /// `rows` times the change of a mean over `rows` rows if this person, whose values add up to `sum`, is left out.
    pub(super) fn residual(&self, sum: f64, mean: f64, rows: f64) -> f64 {
        (sum - self.rows * mean) * rows / (rows - self.rows).max(1.0)
    }
}

/// Kish's effective number of persons, given the rows of each. The rest of `rows` count as persons with one row.
pub(crate) fn effective_persons(rows: f64, sizes: impl Iterator<Item = f64>) -> f64 {
    rows * rows / (rows + sizes.map(|size| size * (size - 1.0)).sum::<f64>())
}

/// What [`UNSEEN_PERSONS`] add to the variance of a mean, given the variance of one row and the effective number of persons.
pub(crate) fn unseen_variance(of_row: f64, persons: f64) -> f64 {
    UNSEEN_PERSONS * of_row / (persons * persons)
}

/// Student's quantile with the tail of the normal quantile `z`, for a variance that is estimated from so many persons.
pub(crate) fn student(z: f64, persons: f64) -> f64 {
    crate::student::quantile(z, (persons - 1.0).clamp(1.0, FREEDOM_MAX))
}
