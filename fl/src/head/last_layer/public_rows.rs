//! Public rows of a model's original domain. Training keeps the parent's probabilities on two thirds of them, and the others measure
//! what the new version has lost there.
//!
//! They are published with the basis and touch no record, so they cost no privacy budget, whatever their values are.

use super::descent::Descent;
use super::{Basis, Setup, odds};
use crate::head::finite;
use crate::head::kernel::{add_scaled, flush, norm};
use crate::holdout::{Bounded, Compared, predicted};
use crate::normal::Z95;
use crate::splitmix::mixed;
use crate::training::Recipe;

/// The weight of the replayed rows' loss at a clip of 1, where that of the companies' records is 1. A lower clip weakens their
/// gradients, which are larger, so it lowers this weight too.
const WEIGHT: f64 = 0.3;

/// What is published of one row.
#[derive(Clone, Debug, PartialEq)]
pub struct PublicRow {
    pub(super) coordinates: Vec<f32>,
    /// The parent's.
    pub(super) logits: Vec<f32>,
    pub(super) class: Option<usize>,
}

/// The rows that measure, or else those that are replayed. One of every three in a row measures, and no period of a file decides which.
fn side(rows: &[PublicRow], measures: bool) -> impl Iterator<Item = &PublicRow> {
    let own = (0..)
        .zip(rows)
        .filter(move |(at, _)| (at % 3 == mixed(at / 3) % 3) == measures);
    own.map(|(_, row)| row)
}

/// The rows that training replays.
pub(super) struct Replay<'a> {
    /// Each with its features and the parent's probabilities.
    rows: Vec<(&'a PublicRow, Vec<f32>, Vec<f32>)>,
    clip: f64,
}

impl<'a> Replay<'a> {
    pub(super) fn new(descent: &Descent, rows: &'a [PublicRow], clip: f64) -> Self {
        let prepared = |row: &'a PublicRow| {
            let (odds, total) = odds(&row.logits, 1.0);
            let probabilities = odds.iter().map(|odds| flush(odds / total));
            (row, descent.features(&row.coordinates), probabilities.collect())
        };
        Self {
            rows: side(rows, false).map(prepared).collect(),
            clip,
        }
    }

    /// The weighted mean of their clipped gradients; empty without rows.
    pub(super) fn gradient(&self, descent: &Descent) -> Vec<f32> {
        let mut mean = vec![
            0.0;
            if self.rows.is_empty() {
                0
            } else {
                descent.weights.len()
            }
        ];
        let mut own = mean.clone();
        for (row, features, probabilities) in &self.rows {
            own.fill(0.0);
            let target = |class: usize| probabilities.get(class).copied().unwrap_or(0.0);
            descent.gradient(&row.logits, features, (target, 1.0), &mut own);
            let length = norm(&own);
            if length.is_finite() && length > 0.0 {
                let factor =
                    WEIGHT * self.clip.min(1.0) / self.rows.len() as f64 * (self.clip / length).min(1.0);
                add_scaled(&mut mean, finite(factor), &own);
            }
        }
        mean
    }
}

/// A candidate against its parent, on the public rows that were not replayed. The figures have no noise.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct OriginalDomain {
    /// Whether the rows have labels. Otherwise the parent's predictions stand for them.
    pub is_labelled: bool,
    /// With 95% confidence intervals.
    pub accuracy: Compared,
}

impl OriginalDomain {
    /// Of the candidate with this fraction of the trained change; `None` without such rows.
    #[must_use]
    pub fn of(terms: (Setup, Recipe), basis: &Basis, released: &[Vec<i128>], fraction: f64) -> Option<Self> {
        let mut rows = Vec::from_iter(side(basis.public_rows(), true));
        let is_labelled = 2 * rows.iter().filter(|row| row.class.is_some()).count() > rows.len();
        rows.retain(|row| row.class.is_some() || !is_labelled);
        let descent = rows
            .first()
            .and_then(|_| Descent::after(terms, basis, released))?;
        let change = Vec::from_iter(descent.result.iter().map(|weight| finite(fraction) * weight));
        let likeliest =
            |logits: &[f32]| predicted(&Vec::from_iter(logits.iter().copied().map(f64::from)), None);
        let mut counts = [0.0; 4];
        for row in rows {
            let candidate = descent.logits(&row.logits, &change, &descent.features(&row.coordinates));
            let (parent, is_finite) = (
                likeliest(&row.logits),
                candidate.iter().all(|logit| logit.is_finite()),
            );
            let truth = if is_labelled { row.class } else { parent };
            let cell =
                2 * usize::from(parent == truth) + usize::from(is_finite && likeliest(&candidate) == truth);
            counts
                .iter_mut()
                .skip(cell)
                .take(1)
                .for_each(|count| *count += 1.0);
        }
        Some(Self {
            is_labelled,
            accuracy: compared(counts),
        })
    }
}

/// Wilson's intervals for the two rates, and that of Agresti and Min for their paired difference.
fn compared([neither, gained, lost, both]: [f64; 4]) -> Compared {
    let records = neither + gained + lost + both;
    let around = |value: f64, centre: f64, variance: f64, least: f64| Bounded {
        value,
        low: (centre - Z95 * variance.sqrt()).clamp(least, value),
        high: (centre + Z95 * variance.sqrt()).clamp(value, 1.0),
    };
    let rate = |correct: f64| {
        let (pull, spread) = (Z95 * Z95, correct * (records - correct) / records);
        let total = records + pull;
        around(
            correct / records,
            (correct + pull / 2.0) / total,
            (spread + pull / 4.0) / (total * total),
            0.0,
        )
    };
    let (net, total) = (gained - lost, records + 2.0);
    let variance = (gained + lost + 1.0 - net * net / total) / (total * total);
    Compared {
        parent: rate(lost + both),
        corrected: rate(gained + both),
        change: around(net / records, net / total, variance, -1.0),
        deviation: ((gained + both) * (neither + lost) / records).sqrt() / records,
        records,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The parent gets 150 of 166 rows right.
    #[test]
    fn the_intervals_are_the_published_ones() {
        let Compared { parent, change, .. } = compared([14.0, 2.0, 8.0, 142.0]);
        let found = [parent.low, parent.high, change.value, change.low, change.high];
        let expected = [0.84917, 0.93980, -6.0 / 166.0, -0.07403, 0.00260];
        assert!(
            found
                .iter()
                .zip(expected)
                .all(|(one, other)| (one - other).abs() < 1e-5),
            "{found:?}"
        );
    }
}
