//! The blocks that count what the scores leave out.
//!
//! **The count of unmatched records adds no sensitivity.** Such a record has no views, so it adds nothing to the scores, and its count has
//! at most their norm s. Its own norm is therefore within that of a scored record. An exchange of the two moves the scores by s instead of
//! 2s, which leaves 3s² for the count, and for the views or the record count, each of which is below 2s².

use super::{Block, Family, Shape, share};
use crate::schema::{Omitted, SchemaParams, ScoreKind};

/// Share of the counts' squared sensitivity, in percent, that the counts of clipped records take: beside a mean score,
const CLIPPED_SHARE_PERCENT: u64 = 25;
/// beside a ranking metric,
const CLIPPED_BESIDE_RANKING_PERCENT: u64 = 150;
/// and beside a ranking metric with conditions, which take several times as much.
const CLIPPED_BESIDE_CONDITIONS_PERCENT: u64 = 600;

/// The blocks that follow the `others`.
pub(super) fn shapes(params: &SchemaParams, others: &[Block], counts: u64) -> Vec<Shape> {
    let extra = &params.statistics.extra;
    let has_scores = extra.score != ScoreKind::Preference && !extra.is_structured();
    let scores = others.iter().find(|block| block.family == Family::Scores);
    let Some((omitted, scores)) = extra.omitted.filter(|_| has_scores).zip(scores) else {
        return Vec::new();
    };
    let mut shapes = vec![Shape {
        touched: 0,
        centred: false,
        ..Shape::sums(Family::Unmatched, 1, 1, scores.l2_squared().isqrt())
    }];
    if omitted >= Omitted::Errors {
        let copies = usize::from(params.models) + usize::from(omitted == Omitted::Targets);
        let percent = match (extra.ranked, extra.conditions.is_empty()) {
            (None, true) => CLIPPED_SHARE_PERCENT,
            (Some(_), false) => CLIPPED_BESIDE_CONDITIONS_PERCENT,
            _ => CLIPPED_BESIDE_RANKING_PERCENT,
        };
        shapes.push(Shape {
            centred: false,
            ..Shape::sums(Family::Clipped, copies, 1, share(counts, percent, copies, 1))
        });
    }
    shapes
}
