//! The tables of a classifier's outputs, one of each for every model. [`crate::findings::outputs`] reads them.
//!
//! A record divides [`STEPS`] between its views, and each view adds its part to at most one cell of a table. The record's norm in a
//! table is therefore at most `STEPS`, whatever the model returns.

use super::{Block, Details, STEPS, Schema, SchemaParams, ViewOutcome};
use crate::findings::outputs::{CONFIDENCE_BINS, TOP_FIVE_CLASSES_MIN};

/// Most cells of all models' true classes and mistakes together, in an ordinary report and in one for many classes.
const CELLS_MAX: [usize; 2] = [1_200, 4_500];

/// One kind of table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum OutputTable {
    /// For each bin of confidence, the right and then the wrong predictions.
    Confidence,
    /// Wrong predictions by true and predicted class: cell `truth · classes + predicted`.
    Pairs,
    /// Wrong predictions by predicted class, where a report has no room for pairs.
    Mistaken,
    /// The records whose class is among the five likeliest, and then the others.
    TopFive,
}

impl OutputTable {
    /// Every kind.
    pub const ALL: [Self; 4] = [Self::Confidence, Self::Pairs, Self::Mistaken, Self::TopFive];

    /// The tables of a task with their numbers of cells, in the order of the vector.
    pub(super) fn of(params: &SchemaParams) -> Vec<(Self, usize)> {
        let shape = &params.statistics.extra.conditions;
        let Some((classes, are_single)) = shape.outputs() else {
            return Vec::new();
        };
        let [ordinary, large] = CELLS_MAX;
        let room = if shape.has_many_classes() { large } else { ordinary };
        let fits = |(_, cells): &(Self, usize)| usize::from(params.models) * (2 * classes + cells) <= room;
        let mistakes = [(Self::Pairs, classes * classes), (Self::Mistaken, classes)];
        let mut tables = vec![(Self::Confidence, 2 * CONFIDENCE_BINS)];
        tables.extend(
            mistakes
                .into_iter()
                .find(fits)
                .filter(|_| are_single && classes > 2),
        );
        tables.extend((!are_single || classes >= TOP_FIVE_CLASSES_MIN).then_some((Self::TopFive, 2)));
        tables
    }

    /// Its share of the privacy budget, in quarters of that of a family of conditions.
    pub(super) const fn quarters(self) -> u64 {
        match self {
            Self::Confidence => 2,
            Self::Pairs | Self::Mistaken => 4,
            Self::TopFive => 1,
        }
    }

    fn cell(self, cells: usize, details: &Details, view: &ViewOutcome) -> Option<usize> {
        let mistaken = || view.answer_level.filter(|_| !view.correct).map(usize::from);
        match self {
            Self::Confidence => view
                .claim
                .map(|claim| 2 * claim.bin() + usize::from(!claim.is_right)),
            Self::Pairs => {
                let truth = details.conditions.first()?.iter().next()?;
                Some(truth * cells.isqrt() + mistaken().filter(|level| *level < cells.isqrt())?)
            }
            Self::Mistaken => mistaken(),
            Self::TopFive if view.failed => Some(1),
            Self::TopFive => Some(usize::from(!view.claim?.is_in_top_five?)),
        }
    }
}

impl Schema {
    /// Adds a record to the `values` of one table's block.
    pub(super) fn add_outputs(
        &self,
        table: OutputTable,
        block: &Block,
        details: &Details,
        values: &mut [u64],
    ) {
        for (model, cells) in values.chunks_mut(block.cells).enumerate() {
            let views = (0..self.slices()).filter_map(|slice| details.view(model, slice));
            let steps = u64::from(STEPS) / views.clone().count().max(1) as u64;
            for at in views.filter_map(|view| table.cell(block.cells, details, view)) {
                cells.get_mut(at).into_iter().for_each(|cell| *cell += steps);
            }
        }
    }
}
