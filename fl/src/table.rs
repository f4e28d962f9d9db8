//! Histograms and additive models of tables.
//!
//! A data contract divides each column into cells ([`Layout`]). The first round of a campaign releases their counts
//! ([`Histograms`]), and the later rounds release gradients of a [`Model`] that has one effect for each cell ([`TableTraining`]).
//! [`rehearse`], [`fit`] and [`forecast`] run the same rounds locally. With a published model's outputs as offsets, they train a
//! [`Correction`] of it.

use thiserror::Error;

use crate::head::Label;
use crate::training::narrow;

mod basis;
mod correction;
mod forecast;
mod histograms;
mod layout;
mod local;
mod rounds;

pub use correction::{Correction, PROBABILITY_MIN};
pub use forecast::{Forecast, Range, forecast};
pub use histograms::Histograms;
pub(crate) use layout::VALUE_MAX;
pub use layout::{Cells, Column, Layout};
pub use local::{Scenario, fit, fit_constant, rehearse};
pub use rounds::{Setup, TableTraining};

/// The default fraction of the privacy cost ρ that the histograms of an additive campaign get.
pub const STATISTICS_SHARE: f64 = 0.1;
/// The default bound of a gradient report's norm, in clip norms per record.
pub const RECORD_BOUND: f64 = 0.12;

/// Integers in one clip norm while rows are added up, so that a sum does not depend on their order.
const UNITS: f64 = (1_u64 << 40) as f64;

/// A contract, campaign or sample that cannot be used for a table.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{message}")]
pub struct TableError {
    /// The index of the contract's column that is the cause.
    pub column: Option<usize>,
    /// The cause and its fix.
    pub message: String,
}

impl TableError {
    fn new(message: impl ToString) -> Self {
        Self {
            column: None,
            message: message.to_string(),
        }
    }
}

/// The cells and labels of a table. Every row has exactly one valid cell in each column.
#[derive(Clone, Debug, PartialEq)]
pub struct Rows {
    /// The last cell of each column.
    missing: Vec<u16>,
    cells: Vec<u16>,
    labels: Vec<Option<Label>>,
    /// The number of rows of each person.
    persons: Vec<u32>,
    /// The parent's offsets, row by row.
    offsets: Vec<f32>,
    /// Those of a row without a prediction; empty if there is no parent.
    neutral: Vec<f32>,
}

impl Rows {
    /// A table without rows.
    #[must_use]
    pub fn new(layout: &Layout) -> Self {
        Self {
            missing: layout.columns().iter().map(Column::missing).collect(),
            cells: Vec::new(),
            labels: Vec::new(),
            persons: Vec::new(),
            offsets: Vec::new(),
            neutral: if layout.is_correction() {
                layout.offsets(&[])
            } else {
                Vec::new()
            },
        }
    }

    /// Adds a row. A cell that is absent, or that its column does not have, is a missing value.
    pub fn push(&mut self, cells: &[u16], label: Option<Label>, is_same_person_as_previous: bool) {
        let padded = cells.iter().chain(std::iter::repeat(&u16::MAX));
        self.cells.extend(
            self.missing
                .iter()
                .zip(padded)
                .map(|(last, cell)| *cell.min(last)),
        );
        self.labels.push(label);
        self.offsets.extend(&self.neutral);
        match self.persons.last_mut() {
            Some(rows) if is_same_person_as_previous => *rows += 1,
            _ => self.persons.push(1),
        }
    }

    /// Sets a row's offsets from the parent's probabilities, in the order of the classes, or from its value.
    pub fn set_parent(&mut self, layout: &Layout, row: usize, prediction: &[f32]) {
        let own = self.offsets.chunks_exact_mut(self.neutral.len().max(1)).nth(row);
        for (offset, value) in own.into_iter().flatten().zip(layout.offsets(prediction)) {
            *offset = value;
        }
    }

    /// A row's offsets; empty if there is no parent.
    #[must_use]
    pub fn parent(&self, row: usize) -> &[f32] {
        self.offsets
            .chunks_exact(self.neutral.len().max(1))
            .nth(row)
            .unwrap_or_default()
    }

    /// The number of rows.
    #[must_use]
    pub fn len(&self) -> usize {
        self.labels.len()
    }

    /// Whether it has no rows.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.labels.is_empty()
    }

    /// The cells and the label of each row.
    pub fn iter(&self) -> impl Iterator<Item = (&[u16], Option<Label>)> {
        self.cells
            .chunks_exact(self.missing.len())
            .zip(self.labels.iter().copied())
    }

    /// The rows of the first persons, each with its weight. A person's weights add up to 1.
    fn weighted(&self, persons: usize) -> impl Iterator<Item = ((&[u16], Option<Label>), f64)> {
        let weights = |rows: &u32| std::iter::repeat_n(1.0 / f64::from(*rows), *rows as usize);
        self.iter()
            .zip(self.persons.iter().take(persons).flat_map(weights))
    }

    /// The rows of the persons whose index passes a filter.
    fn select(&self, layout: &Layout, mut keeps: impl FnMut(usize) -> bool) -> Self {
        let (mut kept, mut rows) = (Self::new(layout), self.iter());
        for (person, count) in self.persons.iter().enumerate() {
            let is_kept = keeps(person);
            for (at, (cells, label)) in (0..*count).zip(&mut rows).filter(|_| is_kept) {
                kept.push(cells, label, at > 0);
            }
        }
        kept
    }
}

/// An additive model, in logits or in the target's unit.
#[derive(Clone, Debug, PartialEq)]
pub struct Model {
    /// One value for each output.
    pub intercept: Vec<f32>,
    /// For each column, what a cell adds to an output, at `cell × outputs + output`. A column's mean effect is about 0.
    pub effects: Vec<Vec<f32>>,
}

impl Model {
    /// The model that predicts equal probabilities, or the middle of the target range.
    #[must_use]
    pub fn constant(layout: &Layout) -> Self {
        let middle = layout
            .target_range()
            .map_or(0.0, |(low, high)| (low + high) / 2.0);
        let zeros = |column: &Column| vec![0.0; column.len() * layout.outputs()];
        Self {
            intercept: vec![narrow(middle); layout.outputs()],
            effects: layout.columns().iter().map(zeros).collect(),
        }
    }

    /// The intercept plus the effects of a row's cells, added in the order of the columns.
    #[must_use]
    pub fn scores(&self, cells: &[u16]) -> Vec<f32> {
        self.each_score(cells).collect()
    }

    fn each_score(&self, cells: &[u16]) -> impl Iterator<Item = f32> {
        let outputs = self.intercept.len();
        self.intercept.iter().enumerate().map(move |(output, intercept)| {
            let effects = self.effects.iter().zip(cells);
            let effects =
                effects.filter_map(|(effects, cell)| effects.get(usize::from(*cell) * outputs + output));
            effects.fold(*intercept, |sum, effect| sum + effect)
        })
    }

    /// The probability of each class, or one value within the target range.
    #[must_use]
    pub fn predict(&self, layout: &Layout, cells: &[u16]) -> Vec<f32> {
        layout.prediction(self.each_score(cells))
    }
}

/// The probabilities of logits. A single one is that of the second of two classes.
fn softmax(scores: impl Iterator<Item = f32>, values: &mut Vec<f64>) {
    values.clear();
    values.extend(scores.map(f64::from));
    if values.len() == 1 {
        values.insert(0, 0.0);
    }
    let largest = values.iter().copied().fold(f64::MIN, f64::max);
    // The floor avoids subnormal numbers, which are slow.
    values
        .iter_mut()
        .for_each(|value| *value = libm::exp((*value - largest).max(-80.0)));
    let total: f64 = values.iter().sum();
    values.iter_mut().for_each(|value| *value /= total);
}

/// A value of at most 1 in [`UNITS`], truncated towards zero. NaN becomes 0.
#[expect(
    clippy::cast_possible_truncation,
    reason = "truncation makes no vector longer"
)]
fn units(value: f64) -> i64 {
    (value * UNITS) as i64
}

#[cfg(test)]
mod tests;
