//! The blocks of a ranking metric: its tables, and the paired sums that compare models.

use super::{Block, Family, Shape, share};
use crate::registry::{Layout, PairedSum};
use crate::schema::{SchemaParams, pairs};

/// Share of the counts' squared sensitivity, in percent, that the sums of the ranking metric take.
const RANKED_SHARE_PERCENT: u64 = 400;
/// The same for the tables, the contrasts, the products and the overflows of a paired task.
const PAIRED_SHARES_PERCENT: [u64; 4] = [500, 1000, 360, 40];

/// The blocks of the ranking metric. If a person adds to both strata, those divide each block's share.
pub(super) fn ranked(params: &SchemaParams, counts: u64) -> Vec<Block> {
    let Some(layout) = params.statistics.extra.ranked.and_then(|ranked| ranked.layout()) else {
        return Vec::new();
    };
    let shapes =
        |percent: u64, rows| ranked_shapes(params, &layout, counts * percent / 100, rows).into_iter();
    let Some(([negatives, positives], pairing)) = layout.person_rows().zip(layout.pairing) else {
        return shapes(100, 1).map(Shape::into_block).collect();
    };
    let percent = u64::from(pairing.negatives_percent.min(100));
    let both = |(negative, positive): (Shape, Shape)| Block {
        negatives: Some((negative.per_record_max, negative.weight)),
        ..positive.into_block()
    };
    shapes(percent, negatives)
        .zip(shapes(100 - percent, positives))
        .map(both)
        .collect()
}

/// The same for a unit with up to so many rows in a stratum. Each copy of the first block consists of one or more tables.
fn ranked_shapes(params: &SchemaParams, layout: &Layout, counts: u64, rows: u32) -> Vec<Shape> {
    let steps = layout.steps().saturating_mul(rows);
    let (models, slices) = (usize::from(params.models), usize::from(params.slices));
    let has_contrasts = layout.pairing.is_some() && models > 1 && layout.stratified_tables() > 0;
    let [tables, contrasts, products, overflow] = PAIRED_SHARES_PERCENT;
    let percent = if has_contrasts {
        tables
    } else {
        RANKED_SHARE_PERCENT
    };
    let touched = models * slices * layout.tables();
    let mut shapes = vec![Shape {
        family: Family::Ranked,
        copies: models * slices,
        touched,
        cells: layout.cells(),
        per_record_max: steps,
        weight: share(counts, percent, touched, steps),
        centred: false,
    }];
    // A record is in one stratum of each table. Its values there have a norm of at most the amplitude, which is all steps.
    let touched = slices * layout.stratified_tables();
    let paired = |part, cells, percent| Shape {
        family: Family::Paired(part),
        copies: slices * layout.strata().count(),
        touched,
        cells,
        per_record_max: 2 * u32::try_from(share(counts, percent, touched, 2)).unwrap_or(1),
        weight: 1,
        centred: part != PairedSum::Overflow,
    };
    if has_contrasts {
        shapes.push(paired(PairedSum::Contrasts, models, contrasts));
        shapes.push(paired(PairedSum::Products, models + pairs(models), products));
        shapes.extend(
            layout
                .radii(models)
                .clips()
                .then(|| paired(PairedSum::Overflow, 1, overflow)),
        );
    }
    shapes
}
