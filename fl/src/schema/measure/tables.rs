//! What a record adds to tables: the cell that each of its views falls into, and sums in steps.

use super::super::Family;
use super::super::block::{Block, ExtraTable, STEPS, SUM_STEPS};
use super::super::outcome::{Details, ViewOutcome};
use super::super::{LOG_LOSS_MAX, Schema, Statistic};
use crate::cast::{to_u64, to_usize};
use crate::registry::Layout;

impl Schema {
    /// Adds a record's views to the sums of the ranking metric.
    pub(super) fn add_ranked(&self, layout: &Layout, details: &Details, sums: &mut [u64]) {
        let values = self
            .block(Family::Ranked)
            .and_then(|block| sums.get_mut(block.start..block.start + block.entries()));
        for (copy, cells) in values.unwrap_or_default().chunks_mut(layout.cells()).enumerate() {
            if let Some(view) = details.view(copy / self.slices(), copy % self.slices()) {
                layout.add(&view.observation, cells);
            }
        }
    }

    /// Adds what a record contributes to a table, for each model and slice.
    pub(super) fn add_table(&self, table: ExtraTable, block: &Block, details: &Details, values: &mut [u64]) {
        let apart = usize::from(self.slices_of(table));
        for copy in 0..block.copies {
            let (model, slice) = (copy / apart, copy % apart);
            let slices = if apart == 1 {
                0..self.slices()
            } else {
                slice..slice + 1
            };
            let views = slices.filter_map(|slice| details.view(model, slice));
            let start = copy * block.cells;
            let Some(cells) = values.get_mut(start..start + block.cells) else {
                continue;
            };
            if table.is_sum() {
                if let Some(sum) = cells.first_mut() {
                    *sum += quantised_sum(table, details, views);
                }
            } else {
                for view in views {
                    let placed = cell_of(table, details, view, block.cells);
                    if let Some((cell, amount)) = placed.and_then(|(at, n)| Some((cells.get_mut(at)?, n))) {
                        *cell += amount;
                    }
                }
            }
        }
    }
}

/// A sum's contribution: the mean over the record's views in steps, half way where there is none, or no target
/// that a regression is judged by.
fn quantised_sum<'v>(
    table: ExtraTable,
    details: &Details,
    views: impl Iterator<Item = &'v ViewOutcome>,
) -> u64 {
    if table == ExtraTable::Unlabelled {
        return u64::from(details.is_unlabelled) * u64::from(SUM_STEPS);
    }
    if table == ExtraTable::Logged {
        return u64::from(details.is_logged) * u64::from(SUM_STEPS);
    }
    let half = u64::from(SUM_STEPS / 2);
    let target = match details.target {
        None if table.statistic() == Statistic::Regression => return half,
        target => target.unwrap_or_default(),
    };
    let of_view = |view: &ViewOutcome| match table {
        ExtraTable::Brier => view.brier / 2.0,
        ExtraTable::LogLoss => view.log_loss / LOG_LOSS_MAX,
        ExtraTable::Error => (1.0 + view.error) / 2.0,
        ExtraTable::SquaredError => view.error * view.error,
        ExtraTable::AbsoluteError => libm::fabs(view.error),
        ExtraTable::Failed => f64::from(u8::from(view.failed)),
        ExtraTable::Target => target,
        _ => target * target,
    };
    let (mut sum, mut count) = (0.0, 0.0);
    for view in views {
        sum += of_view(view);
        count += 1.0;
    }
    if count > 0.0 {
        steps_of(sum / count, SUM_STEPS)
    } else {
        half
    }
}

/// The cell of a table that a view falls into, and by how much; nothing where it is not known.
fn cell_of(table: ExtraTable, details: &Details, view: &ViewOutcome, cells: usize) -> Option<(usize, u64)> {
    let positive = details.positive.map(usize::from);
    Some(match table {
        ExtraTable::Confusion => {
            let classes = cells.isqrt();
            let (truth, answer) = (usize::from(details.class?), usize::from(view.answer?));
            (truth * classes + answer, 1)
        }
        ExtraTable::BinViews => (bin_of(view.confidence, cells), 1),
        ExtraTable::BinConfidence => (bin_of(view.confidence, cells), steps_of(view.confidence, STEPS)),
        ExtraTable::BinCorrect => (bin_of(view.confidence, cells), u64::from(view.correct)),
        ExtraTable::Histogram => (positive? * (cells / 2) + bin_of(view.positive, cells / 2), 1),
        ExtraTable::GroupConfusion => {
            let group = usize::from(details.group?);
            (4 * group + 2 * positive? + usize::from(view.flagged), 1)
        }
        ExtraTable::Drift => match view.answer {
            Some(answer) => (usize::from(answer), 1),
            None => (bin_of(view.place, cells), 1),
        },
        ExtraTable::InputDrift => (usize::from(view.outlying?), 1),
        _ => return None,
    })
}

/// A number in 0..1 (clamped) in steps, rounded half up.
pub(crate) fn steps_of(value: f64, steps: u32) -> u64 {
    to_u64(value.clamp(0.0, 1.0) * f64::from(steps) + 0.5)
}

/// The bin of a number in 0..1, the last one closed.
pub(crate) fn bin_of(value: f64, bins: usize) -> usize {
    to_usize(value.clamp(0.0, 1.0) * bins as f64).min(bins.saturating_sub(1))
}
