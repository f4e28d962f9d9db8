//! The features of a column, centred and scaled by its released histogram.
//!
//! A column has one feature for each cell. That of a numeric cell is a step, 1 from that cell upwards, so neighbouring cells get
//! similar effects. Categories and missing values are one-hot. Features are never built: only two linear maps are needed, from
//! weights to effects and its transpose.

use super::{Cells, Column};

/// The largest total variance of a column's steps, which is about that of a one-hot column.
const STEP_VARIANCE: f64 = 0.64;
/// Added to a feature's variance before it is scaled, so that empty cells stay small.
const VARIANCE_MIN: f64 = 0.005;
/// A cell outside the contract is trained from a count of this many standard deviations of noise, and in full from one more.
const SUPPORT_MIN: f64 = 2.0;

/// The features of one column.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Basis {
    /// The mean of each step, among the rows that have a value.
    steps: Vec<f64>,
    /// The mean of each one-hot feature. Their cells follow those of the steps.
    shares: Vec<f64>,
    /// The factor of each feature.
    scales: Vec<f64>,
    /// The squared norm of each cell's features.
    pub(super) squares: Vec<f64>,
    /// About their mean over all rows.
    pub(super) variance: f64,
}

impl Basis {
    /// From a column's counts, the number of records, and the standard deviation of the counts' noise.
    pub(super) fn new(column: &Column, counts: &[f64], records: f64, noise: f64) -> Self {
        let ordered = match column.cells {
            Cells::Edges(_) => column.len() - 1,
            Cells::Categories(_) => 0,
        };
        let mut shares = distribution(counts, records.max(1.0));
        let mut steps = Vec::from_iter(shares.drain(..ordered.min(shares.len())));
        let present = accumulate(steps.iter_mut().rev());
        steps
            .iter_mut()
            .for_each(|step| *step /= present.max(f64::EPSILON));
        let of_steps = STEP_VARIANCE * variance(&steps).min(1.0);
        let mut basis = Self {
            variance: present * of_steps + variance(&shares),
            scales: [scales(&steps, of_steps), scales(&shares, variance(&shares))].concat(),
            squares: Vec::new(),
            steps,
            shares,
        };
        // Cells outside the contract are usually empty, and would then learn only noise. The step at 1 separates those below the range.
        let is_outside = |cell: usize| cell + 2 >= counts.len() || cell == 1 && ordered > 0;
        let rarer = |mean: &f64| mean.min(1.0 - mean) * records;
        let rows = basis
            .steps
            .iter()
            .map(|mean| rarer(mean) * present)
            .chain(basis.shares.iter().map(rarer));
        let features = basis.scales.iter_mut().zip(rows).enumerate();
        for (_, (scale, rows)) in features.filter(|(cell, _)| is_outside(*cell)) {
            *scale *= (rows / noise.max(f64::EPSILON) - SUPPORT_MIN).clamp(0.0, 1.0);
        }
        for cell in 0..counts.len() {
            let one_hot = (0..counts.len()).map(|other| f64::from(u8::from(other == cell)));
            let features = basis.features(one_hot.collect());
            basis
                .squares
                .push(features.iter().map(|value| value * value).sum());
        }
        basis
    }

    /// The sum over the cells of a coefficient times the cell's features.
    pub(super) fn features(&self, mut coefficients: Vec<f64>) -> Vec<f64> {
        self.clear_untrained(&mut coefficients);
        let total: f64 = coefficients.iter().sum();
        let present = accumulate(coefficients.iter_mut().take(self.steps.len()).rev());
        let mut values = coefficients.iter_mut();
        for (mean, value) in self.steps.iter().zip(&mut values) {
            *value -= mean * present;
        }
        for (mean, value) in self.shares.iter().zip(values) {
            *value -= mean * total;
        }
        self.scale(&mut coefficients);
        coefficients
    }

    /// A one-hot cell that is not trained has no features, and so no effect. Centring alone would give it the others' noise.
    fn clear_untrained(&self, by_cell: &mut [f64]) {
        let cells = by_cell.iter_mut().zip(&self.scales).skip(self.steps.len());
        for (value, _) in cells.filter(|(_, scale)| **scale == 0.0) {
            *value = 0.0;
        }
    }

    fn scale(&self, values: &mut [f64]) {
        values
            .iter_mut()
            .zip(&self.scales)
            .for_each(|(value, scale)| *value *= scale);
    }

    /// For each cell, the dot product of its features with the weights.
    pub(super) fn effects(&self, mut weights: Vec<f64>) -> Vec<f64> {
        self.scale(&mut weights);
        let dot = |means: &[f64], from: usize| {
            means
                .iter()
                .zip(weights.iter().skip(from))
                .map(|(mean, weight)| mean * weight)
                .sum::<f64>()
        };
        let (of_steps, of_shares) = (dot(&self.steps, 0), dot(&self.shares, self.steps.len()));
        accumulate(weights.iter_mut().take(self.steps.len()));
        for value in weights.iter_mut().take(self.steps.len()) {
            *value -= of_steps;
        }
        weights.iter_mut().for_each(|value| *value -= of_shares);
        self.clear_untrained(&mut weights);
        weights
    }
}

/// The total variance of indicators with these means.
fn variance(means: &[f64]) -> f64 {
    means.iter().map(|mean| mean * (1.0 - mean)).sum()
}

/// Factors that give indicators a total variance. Each follows its own variance to the power −¼, so rare values are learnt sooner.
fn scales(means: &[f64], total: f64) -> Vec<f64> {
    let square = |mean: &f64| 1.0 / (variance(&[*mean]) + VARIANCE_MIN).sqrt();
    let sum: f64 = means.iter().map(|mean| square(mean) * variance(&[*mean])).sum();
    let common = (total + VARIANCE_MIN) / (sum + VARIANCE_MIN.sqrt());
    means.iter().map(|mean| (common * square(mean)).sqrt()).collect()
}

/// Replaces values by their running sums, and returns the total.
fn accumulate<'a>(values: impl Iterator<Item = &'a mut f64>) -> f64 {
    values.fold(0.0, |sum, value| {
        *value += sum;
        *value
    })
}

/// The distribution that is nearest to noisy counts of so many records. Clamping alone would give every empty cell some weight.
pub(super) fn distribution(counts: &[f64], records: f64) -> Vec<f64> {
    let mut sums = counts.to_vec();
    sums.sort_by(|one, other| other.total_cmp(one));
    accumulate(sums.iter_mut());
    let excess = sums
        .iter()
        .zip(1_u32..)
        .map(|(sum, cells)| (sum - records) / f64::from(cells));
    let shift = excess.fold(f64::MIN, f64::max);
    counts
        .iter()
        .map(|count| ((count - shift) / records).clamp(0.0, 1.0))
        .collect()
}
