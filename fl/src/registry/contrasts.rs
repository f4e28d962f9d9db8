//! What a record adds to a paired task besides its tables: how the models differ on it, and the products of those differences.
//!
//! The cells of a table form strata, which do not depend on the model, such as the true classes. Each cell has a public score from
//! 0 to 1. A record's contrasts are the models' scores minus their mean. `docs/explanation/privacy-reports.md` derives the sensitivity.

use std::ops::Range;

use fieldmark_protocol::task::{self, BINS_MAX};
use libm::sqrt;
use serde::{Deserialize, Serialize};

use super::layout::{KNOTS, Layout, Shape};
use super::{Observation, Term};
use crate::schema::MODELS_MAX;

/// The choices of a paired task.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pairing {
    /// The most that one record's error counts, in millionths.
    pub error_max_micro: Option<u64>,
    /// The most negative and positive rows of a person, if they contribute several.
    pub person_rows: Option<[u32; 2]>,
    /// The negative rows' share of the squared sensitivity then, in percent.
    pub(crate) negatives_percent: u32,
    /// The scores of a histogram's cells, in steps of 1/255. Serde implements no longer arrays.
    scores: [[u8; BINS_MAX as usize / 2]; 4],
}

impl Pairing {
    pub(super) fn of(stated: &task::Pairing) -> Self {
        let mut pairing = Self {
            error_max_micro: Some(stated.error_max_micro).filter(|most| *most > 0),
            person_rows: stated.person_rows.map(|rows| [rows.negatives, rows.positives]),
            negatives_percent: stated.person_rows.map_or(0, |rows| rows.negatives_percent),
            ..Self::default()
        };
        let cells = pairing.scores.as_flattened_mut().iter_mut();
        cells.zip(&stated.scores).for_each(|(cell, score)| *cell = *score);
        pairing
    }
}

/// The blocks of a paired task. Each has one copy for every slice and stratum.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PairedSum {
    /// One signed sum for each model.
    Contrasts,
    /// The upper triangle of the contrasts' outer product, by row, with the weight √2 off the diagonal.
    Products,
    /// By how much contrasts were too long.
    Overflow,
}

/// Adjacent cells of one table, to which a record adds its mass for all models or for none.
#[derive(Clone, Debug)]
pub(crate) struct Stratum {
    pub(crate) table: usize,
    pub(crate) cells: Range<usize>,
}

/// A record's stratum in one table, and a model's score there.
pub(crate) type Placement = Option<(usize, f64)>;

impl Layout {
    /// The strata, in the order of the cells. False positives of several classes and the target's variance are in none.
    pub(crate) fn strata(&self) -> impl Iterator<Item = Stratum> + use<> {
        let means = self
            .terms()
            .iter()
            .take_while(|term| matches!(term, Term::Mean { .. }));
        let (bins, classes) = (self.setting.bins.into(), self.setting.classes.into());
        let (count, per_table, distance, cells) = match self.shape {
            Shape::Binary(_) | Shape::Labels => (2 * self.tables(), 2, 2, 2),
            Shape::Classes => (classes, usize::MAX, 3, 2),
            Shape::Histogram => (2, 2, bins, bins),
            Shape::Means(_) => (means.count(), 1, KNOTS.len(), KNOTS.len()),
            Shape::Calibration => (0, 1, 0, 0),
        };
        (0..count).map(move |at| Stratum {
            table: at / per_table,
            cells: at * distance..at * distance + cells,
        })
    }

    /// The number of tables that have strata.
    pub(crate) fn stratified_tables(&self) -> usize {
        self.strata().last().map_or(0, |last| last.table + 1)
    }

    /// The most rows of a person in each of the two strata, if they contribute several.
    pub(crate) fn person_rows(&self) -> Option<[u32; 2]> {
        self.pairing.as_ref()?.person_rows
    }

    pub(crate) fn cell_score(&self, cell: usize) -> f64 {
        match self.shape {
            Shape::Histogram => self.pairing.as_ref().map_or(0.0, |pairing| {
                f64::from(pairing.scores.as_flattened().get(cell).copied().unwrap_or(0)) / 255.0
            }),
            Shape::Means(_) => KNOTS.get(cell % KNOTS.len()).copied().unwrap_or(0.0),
            Shape::Classes => (cell % 3) as f64,
            _ => (cell % 2) as f64,
        }
    }

    /// Where a model's observation falls in each table that has strata. It follows from the rounded masses, as the tables do.
    pub(crate) fn placements(&self, seen: &Observation) -> Vec<Placement> {
        let mut found = vec![None; self.stratified_tables()];
        self.round(seen, |cell, steps| {
            let stratum = self.strata().position(|stratum| stratum.cells.contains(&cell));
            if let (Some(stratum), Some(slot)) = (stratum, found.get_mut(self.table_of(cell))) {
                let (_, score) = slot.get_or_insert((stratum, 0.0));
                *score += self.cell_score(cell) * steps as f64 / f64::from(self.steps());
            }
        });
        found
    }

    /// The radii of the contrasts of so many models.
    pub(crate) fn radii(&self, models: usize) -> Radii {
        let longest = sqrt((models * models / 4) as f64 / models as f64);
        // Models rarely disagree completely on a score, but any one of them may.
        let is_clipped = self.shape == Shape::Histogram && models > 3;
        Radii {
            kept: if is_clipped {
                sqrt(1.0 - 1.0 / models as f64)
            } else {
                longest
            },
            longest,
        }
    }
}

/// Contrasts are scaled down to the norm `kept`, from at most `longest`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Radii {
    pub(crate) kept: f64,
    pub(crate) longest: f64,
}

impl Radii {
    pub(crate) fn clips(&self) -> bool {
        self.kept < self.longest
    }
}

/// One record's contrasts in one stratum, as fractions of the radius.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Contrasts {
    values: [f64; MODELS_MAX as usize],
    models: usize,
    /// From 0 to 1.
    pub(crate) overflow: f64,
}

impl Contrasts {
    /// From the models' scores. Their norm is at most 1.
    pub(crate) fn new(scores: impl Iterator<Item = f64>, radii: Radii) -> Self {
        let mut values = [0.0; MODELS_MAX as usize];
        let models = values
            .iter_mut()
            .zip(scores)
            .map(|(value, score)| *value = score)
            .count();
        let used = values.get_mut(..models).unwrap_or_default();
        let mean = used.iter().sum::<f64>() / models as f64;
        let norm = sqrt(used.iter().map(|score| (score - mean) * (score - mean)).sum());
        used.iter_mut()
            .for_each(|score| *score = (*score - mean) / norm.max(radii.kept));
        let overflow = if radii.clips() {
            (norm - radii.kept).max(0.0) / (radii.longest - radii.kept)
        } else {
            0.0
        };
        Self {
            values,
            models,
            overflow,
        }
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = f64> + Clone + '_ {
        self.values.iter().copied().take(self.models)
    }

    /// Their norm is the square of that of the contrasts.
    pub(crate) fn products(&self) -> impl Iterator<Item = f64> + Clone + '_ {
        self.values().enumerate().flat_map(move |(row, one)| {
            let others = self.values().enumerate().skip(row);
            others.map(move |(column, other)| one * other * product_weight(row, column))
        })
    }
}

pub(crate) fn product_weight(row: usize, column: usize) -> f64 {
    if row == column {
        1.0
    } else {
        core::f64::consts::SQRT_2
    }
}

/// A vector of norm at most 1 in integer steps. The norm of the result is checked in integers, and is at most `steps`.
#[expect(
    clippy::cast_possible_truncation,
    reason = "float casts saturate, and the norm is checked afterwards"
)]
pub(crate) fn quantised(values: impl Iterator<Item = f64> + Clone, steps: u32) -> impl Iterator<Item = i32> {
    let scale = f64::from(steps) * (1.0 - 1e-9);
    let rounded = |round: fn(f64) -> f64| values.clone().map(move |value| round(value * scale) as i32);
    let fits = |round: &fn(f64) -> f64| {
        rounded(*round)
            .map(|value| i128::from(value).pow(2))
            .sum::<i128>()
            <= i128::from(steps).pow(2)
    };
    // Truncation alone would bias the small products of close models.
    let roundings: [fn(f64) -> f64; 2] = [libm::round, libm::trunc];
    let round = roundings.into_iter().find(fits).unwrap_or(|_| 0.0);
    values.map(move |value| round(value * scale) as i32)
}

#[cfg(test)]
mod tests;
