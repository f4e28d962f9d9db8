//! The first round: how many rows are in each cell.
//!
//! **Sensitivity.** A row is in one cell of each column and of the label. The squares of their [`weights`] add up to at most 1, and
//! a person contributes the mean of their rows. A correction also measures its parent's errors, with the weight of the label.

use super::{Layout, Rows, Setup, UNITS, units};
use crate::gradient::NORM_MAX;

/// The label's fraction of a row's squared norm. It is larger than a column's, for the sake of rare classes.
const LABEL_SHARE: f64 = 0.25;

/// The distribution of each column. A person counts once, divided among their rows.
#[derive(Clone, Debug, PartialEq)]
pub struct Histograms {
    /// The estimated number of records or persons.
    pub records: f64,
    /// The standard deviation of the noise in each count of a column.
    pub noise: f64,
    /// The same for the label.
    pub label_noise: f64,
    /// For each column, the count of each cell. Noise can make it negative.
    pub columns: Vec<Vec<f64>>,
    /// The counts of the label's cells.
    pub label: Vec<f64>,
    /// The sums of a parent's errors, with the noise of the label; empty without a parent.
    pub parent: Vec<f64>,
}

impl Histograms {
    /// The counts of local rows, without noise.
    #[must_use]
    pub fn exact(layout: &Layout, rows: &Rows) -> Self {
        Self::of_first(layout, rows, usize::MAX)
    }

    fn of_first(layout: &Layout, rows: &Rows, persons: usize) -> Self {
        let all = layout.columns().iter().chain([layout.label()]);
        let mut sums = Vec::from_iter(all.map(|column| vec![0_i128; column.len()]));
        let mut parent = vec![0_i128; layout.parent_entries()];
        for (row, ((cells, label), weight)) in rows.weighted(persons).enumerate() {
            for (sum, error) in parent
                .iter_mut()
                .zip(layout.parent_errors(rows.parent(row), label))
            {
                *sum += i128::from(units(weight * error));
            }
            let cells = cells.iter().copied().chain([layout.label_cell(label)]);
            let own = sums
                .iter_mut()
                .zip(cells)
                .filter_map(|(sums, cell)| sums.get_mut(usize::from(cell)));
            own.for_each(|sum| *sum += i128::from(units(weight)));
        }
        let counts = |sums: &Vec<i128>| Vec::from_iter(sums.iter().map(|sum| *sum as f64 / UNITS));
        let mut columns = Vec::from_iter(sums.iter().map(counts));
        Self {
            records: rows.persons.len().min(persons) as f64,
            noise: 0.0,
            label_noise: 0.0,
            label: columns.pop().unwrap_or_default(),
            parent: counts(&parent),
            columns,
        }
    }

    /// The sum behind a report, in clip norms.
    pub(super) fn total(setup: &Setup, rows: &Rows) -> Vec<f64> {
        let (counts, (column, label)) = (
            Self::of_first(&setup.layout, rows, setup.persons()),
            weights(setup),
        );
        let columns = counts.columns.iter().flatten().map(|count| count * column);
        columns
            .chain(
                counts
                    .label
                    .iter()
                    .chain(&counts.parent)
                    .map(|count| count * label),
            )
            .collect()
    }

    /// Reads a released sum, in steps of the grid.
    pub(super) fn released(setup: &Setup, released: &[i128]) -> Self {
        let ((column, label), [noise, _]) = (weights(setup), setup.noise);
        let mut values = released
            .iter()
            .map(|value| *value as f64 / f64::from(setup.steps));
        // Every histogram estimates the number of records. They are averaged with inverse-variance weights.
        let (mut records, mut precisions) = (0.0, 0.0);
        let mut next = |cells: usize, weight: f64| {
            let counts = Vec::from_iter(values.by_ref().take(cells).map(|value| value / weight));
            let precision = weight * weight / cells as f64;
            records += precision * counts.iter().sum::<f64>();
            precisions += precision;
            counts
        };
        Self {
            columns: setup
                .layout
                .columns()
                .iter()
                .map(|one| next(one.len(), column))
                .collect(),
            label: next(setup.layout.label().len(), label),
            parent: values
                .take(setup.layout.parent_entries())
                .map(|value| value / label)
                .collect(),
            records: (records / precisions).max(0.0),
            noise: noise / column,
            label_noise: noise / label,
        }
    }
}

/// What a row adds to its cell of a column, and of the label. Both are smaller where `records_max` equal rows would exceed the
/// largest report, so that no company's counts are ever scaled down.
fn weights(setup: &Setup) -> (f64, f64) {
    let room = (f64::from(NORM_MAX) / f64::from(setup.steps) / f64::from(setup.records_max)).min(1.0);
    let columns = setup.layout.columns().len() as f64;
    let parent = if setup.layout.is_correction() {
        LABEL_SHARE
    } else {
        0.0
    };
    (
        room * ((1.0 - LABEL_SHARE - parent) / columns).sqrt(),
        room * LABEL_SHARE.sqrt(),
    )
}
