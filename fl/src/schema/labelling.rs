//! The tables of a feedback window's label check: labelled and unlabelled requests by the first model's prediction, and the labels
//! by class. [`crate::board::labelling`] reads them.
//!
//! A request adds 1 to at most one cell of each table. Every cell has the same noise, so classes are merged into a few groups.

use super::{EntryKind, Schema, ScoreKind, ViewOutcome, bin_of};

/// Most groups of classes.
pub const LABEL_GROUPS_MAX: u16 = 4;
/// The confidences at which the second and the third level of a group begin.
const LEVEL_EDGES: [f64; 2] = [0.75, 0.95];
/// Levels of confidence in each group.
pub const LABEL_LEVELS: u16 = 3;

/// A table of the label check. Its cell is `group · LABEL_LEVELS + level`, or for a regression a bin of the target's range.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LabelTable {
    /// The report's labelled requests, by prediction.
    Labelled,
    /// The unlabelled requests of a sample that ignores labels, by prediction. The sample has as many requests as the report.
    Unlabelled,
    /// The report's labelled requests, by their label's group, at level 0.
    Labels,
}

impl LabelTable {
    /// In the order of the vector.
    pub const ALL: [Self; 3] = [Self::Labelled, Self::Unlabelled, Self::Labels];
}

impl Schema {
    /// Counts a request by the first model's prediction, whose class is in `group`. Does nothing without a label check.
    pub fn add_prediction(
        &self,
        table: LabelTable,
        view: &ViewOutcome,
        group: Option<u16>,
        sums: &mut [u64],
    ) {
        let extra = self.params().statistics.extra;
        let cell = if extra.score == ScoreKind::Closeness {
            u16::try_from(bin_of(view.place, usize::from(extra.label_groups * LABEL_LEVELS))).ok()
        } else {
            let level = LEVEL_EDGES.iter().map(|edge| u16::from(view.confidence >= *edge));
            group.map(|group| group.saturating_mul(LABEL_LEVELS).saturating_add(level.sum()))
        };
        if let Some(cell) = cell.filter(|_| !view.failed) {
            self.count_request(table, cell, sums);
        }
    }

    /// Counts a request by the group of its label.
    pub fn add_label(&self, group: u16, sums: &mut [u64]) {
        self.count_request(LabelTable::Labels, group.saturating_mul(LABEL_LEVELS), sums);
    }

    fn count_request(&self, table: LabelTable, cell: u16, sums: &mut [u64]) {
        let at = self.position(EntryKind::Labelling { table, cell });
        if let Some(count) = at.and_then(|at| sums.get_mut(at)) {
            *count += 1;
        }
    }
}
