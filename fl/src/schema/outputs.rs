//! The tables of a model's outputs, one of each for every model. [`crate::findings::outputs`] reads them.
//!
//! A record divides [`STEPS`] between its views, and each view adds its part to at most one cell of a table. The record's norm in a
//! table is therefore at most `STEPS`, whatever the model returns. A view divides its part between the cells of entities by [`EntityShares`].

use fieldmark_protocol::task::ENTITY_TYPES_MAX;

use super::{Block, Details, STEPS, Schema, SchemaParams, ViewOutcome};
use crate::cast::to_u64;
use crate::findings::outputs::{CONFIDENCE_BINS, TOP_FIVE_CLASSES_MIN};

/// Most cells of all models' true classes and mistakes together, in an ordinary report and in one for many classes.
const CELLS_MAX: [usize; 2] = [1_200, 4_500];

/// The entities of a text count equally up to this norm of their numbers by type. A text with more is scaled down.
const ENTITIES_NORM: f64 = 2.0;
/// The most that a record adds to all cells of entities together.
pub(super) const ENTITIES_TOTAL_MAX: u32 = 2 * STEPS;

/// What a view adds for the found and the missed annotations of each tested type, in steps. Its norm is at most [`STEPS`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EntityShares([[u8; 2]; ENTITY_TYPES_MAX]);

impl EntityShares {
    /// From those two numbers for each type. An annotation's weight does not depend on the prediction.
    pub fn new(counts: impl Iterator<Item = [u32; 2]> + Clone) -> Self {
        let counts = counts.take(ENTITY_TYPES_MAX).map(|own| own.map(f64::from));
        let squares: f64 = counts
            .clone()
            .map(|[found, missed]| (found + missed) * (found + missed))
            .sum();
        let total: f64 = counts.clone().flatten().sum();
        let weight =
            (f64::from(STEPS) / squares.sqrt().max(ENTITIES_NORM)).min(f64::from(ENTITIES_TOTAL_MAX) / total);
        let mut shares = Self::default();
        for (own, [found, missed]) in shares.0.iter_mut().zip(counts) {
            let all = to_u64((weight * (found + missed)).floor());
            let found = to_u64(libm::rint(all as f64 * found / (found + missed).max(1.0))).min(all);
            *own = [found, all - found].map(|steps| u8::try_from(steps).unwrap_or(0));
        }
        shares
    }

    /// Adds the views of a record, each with a weight of `steps`. A type's total is rounded before it is split, so that rounding
    /// favours neither cell.
    fn add<'s>(views: impl Iterator<Item = &'s Self> + Clone, steps: u64, cells: &mut [u64]) {
        for (at, [found, missed]) in cells.as_chunks_mut().0.iter_mut().enumerate() {
            let shares = views.clone().filter_map(|view| view.0.get(at));
            let hits: u64 = shares.clone().map(|[found, _]| u64::from(*found)).sum();
            let all: u64 = shares.flatten().copied().map(u64::from).sum();
            let total = all * steps / u64::from(STEPS);
            let rounded = to_u64(libm::rint((total * hits) as f64 / all.max(1) as f64)).min(total);
            *found += rounded;
            *missed += total - rounded;
        }
    }
}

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
    /// For each tested type of entity, the annotations that are found, and then the others.
    Entities,
}

impl OutputTable {
    /// Every kind.
    pub const ALL: [Self; 5] = [
        Self::Confidence,
        Self::Pairs,
        Self::Mistaken,
        Self::TopFive,
        Self::Entities,
    ];

    /// The tables of a task with their numbers of cells, in the order of the vector.
    pub(super) fn of(params: &SchemaParams) -> Vec<(Self, usize)> {
        let shape = &params.statistics.extra.conditions;
        let Some((classes, are_single)) = shape.outputs() else {
            return Vec::from_iter(shape.entity_types().map(|types| (Self::Entities, 2 * types)));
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
            Self::Entities => 8,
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
            Self::Entities => None,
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
            if table == OutputTable::Entities {
                EntityShares::add(views.clone().map(|view| &view.entities), steps, cells);
            }
            for at in views.filter_map(|view| table.cell(block.cells, details, view)) {
                cells.get_mut(at).into_iter().for_each(|cell| *cell += steps);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_weight_of_a_text_with_many_views_does_not_depend_on_its_predictions() {
        for found in 0..=3 {
            let shares = EntityShares::new([[found, 3 - found]].into_iter());
            let mut cells = [0; 2];
            EntityShares::add(std::iter::repeat_n(&shares, 32), 2, &mut cells);
            assert_eq!(cells.iter().sum::<u64>(), u64::from(STEPS));
            assert!((cells[0] as f64 / f64::from(STEPS) - f64::from(found) / 3.0).abs() < 0.01);
        }
    }
}
