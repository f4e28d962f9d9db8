//! Whether one model is significantly worse or better than another on some slice: a release against its parent.
//!
//! **On one board** both models were judged on the same records. Per slice h = Σ(x_new − x_old) is compared
//! against zero as [`crate::rank`] compares field scores; no statistic says how the two correlate on one
//! slice, so the sampling variance is the worst case (√V_new + √V_old)², and every finding is marked
//! conservative.
//!
//! **Across boards** nothing is known of how the records relate, and the two populations may differ. The
//! releases' intervals on slices of equal name must be disjoint, each at half of the slice's error. That
//! holds whatever the dependence. A different number of contributors must not explain the difference either ([`Turnover`]).
//!
//! **With a ranking metric** the intervals must be disjoint on one board too, and across boards a different number of contributors
//! may explain any difference.
//!
//! In all cases the slices share [`FAMILY_ERROR`] (Bonferroni over the slices compared), so that all
//! findings of one comparison hold together with 95%.

use crate::board::{Participation, Turnover, count, is_lower_better};
use crate::interval::{Estimate, Interval, Micro, Ratio, Release, Sampling};
use crate::normal::upper_quantile;
use crate::rank::FAMILY_ERROR;
use crate::registry::released::Reader;
use libm::sqrt;

/// A slice on which the newer model is significantly worse or better.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Difference {
    /// Index of the slice on the newer model's board.
    pub slice: u16,
    /// Score of the newer model minus that of the older.
    pub difference: Micro,
    /// Interval of the difference at the family's level; zero lies outside.
    pub interval: Interval,
    is_lower_better: bool,
}

impl Difference {
    /// Whether the newer model is the worse one.
    #[must_use]
    pub fn is_worse(&self) -> bool {
        (self.interval.high < Micro(0)) != self.is_lower_better
    }
}

/// Slices of one board on which model `newer` is significantly worse or better than model `older`.
///
/// None when there are too few records, or an index is outside the board.
#[must_use]
pub fn on_one_board(release: &Release, newer: u16, older: u16) -> Vec<Difference> {
    let params = release.schema().params();
    if newer == older || newer.max(older) >= params.models {
        return Vec::new();
    }
    let z = upper_quantile(FAMILY_ERROR / (2.0 * f64::from(params.slices.max(1))));
    let slices = 0..params.slices;
    if Reader::of(release).is_some() {
        return slices
            .filter_map(|slice| of_metric((release, newer, slice), (release, older, slice), z))
            .collect();
    }
    slices
        .filter_map(|slice| {
            let records = release.views(slice);
            release.shows(slice).then_some(())?;
            let (new, old) = (release.cell(newer, slice), release.cell(older, slice));
            let spread = deviation(&new, &records) + deviation(&old, &records);
            let ratio = Ratio {
                numerator: Estimate {
                    value: new.value - old.value,
                    variance: new.variance + old.variance,
                },
                denominator: records,
            };
            let variance = (ratio.value() * ratio.value() + spread * spread).min(1.0);
            let bounds = ratio.bounds(z, Sampling::Fixed { variance })?;
            certain(slice, ratio.value(), bounds)
        })
        .collect()
}

/// One model on a board.
#[derive(Clone, Copy, Debug)]
pub struct Standing<'a> {
    /// The board's aggregate.
    pub release: &'a Release,
    /// Index of the model on it.
    pub model: u16,
    /// Accepted reports.
    pub contributors: u64,
}

impl Standing<'_> {
    /// How many took part in the board.
    #[must_use]
    pub fn participation(&self) -> Participation {
        Participation {
            contributors: self.contributors,
            records: count(&self.release.records()),
        }
    }
}

/// Slices on which `newer` is significantly worse or better than `older` on another board, although other contributors
/// cannot explain it. `slices` pairs the index of each slice on the newer board with that of the same name on the older.
#[must_use]
pub fn across_boards(newer: Standing<'_>, older: Standing<'_>, slices: &[(u16, u16)]) -> Vec<Difference> {
    // Two ends of two intervals on every slice.
    let z = upper_quantile(FAMILY_ERROR / (4.0 * slices.len().max(1) as f64));
    // The same companies rarely have the same volume twice, so volume alone hides no difference.
    let turnover = Turnover::between(&older.participation(), &newer.participation())
        .filter(|_| older.contributors != newer.contributors);
    let [ours, theirs] =
        [newer, older].map(|one| Some(one.release.schema().params().statistics.extra.ranked?.quantity()));
    if ours.or(theirs).is_some() {
        let comparable = slices.iter().filter(|_| ours == theirs && turnover.is_none());
        return comparable
            .filter_map(|&(slice, there)| {
                of_metric(
                    (newer.release, newer.model, slice),
                    (older.release, older.model, there),
                    z,
                )
            })
            .collect();
    }
    let score = |bounds: (f64, f64)| Interval {
        low: Micro::from_f64(0.5 + bounds.0),
        high: Micro::from_f64(0.5 + bounds.1),
    };
    let differences = slices.iter().filter_map(|&(slice, there)| {
        let (value, new) = rate(newer, slice, z)?;
        let (before, old) = rate(older, there, z)?;
        let explained = turnover.is_some_and(|turnover| turnover.explains(score(old), score(new)));
        certain(slice, value - before, (new.0 - old.1, new.1 - old.0)).filter(|_| !explained)
    });
    differences.collect()
}

/// The difference in the ranking metric, if the intervals are disjoint. Each side is a board, a model and a slice.
fn of_metric(newer: (&Release, u16, u16), older: (&Release, u16, u16), z: f64) -> Option<Difference> {
    let read = |(release, model, slice): (&Release, u16, u16)| {
        let score = Reader::of(release)?.score(model, Some(slice), z);
        score.value().zip(score.full()).filter(|_| release.shows(slice))
    };
    let ((value, new), (before, old)) = (read(newer)?, read(older)?);
    let minus = |one: Micro, other: Micro| Micro(one.0.saturating_sub(other.0));
    (new.high < old.low || old.high < new.low).then(|| Difference {
        slice: newer.2,
        difference: minus(value, before),
        interval: Interval {
            low: minus(new.low, old.high),
            high: minus(new.high, old.low),
        },
        is_lower_better: is_lower_better(newer.0),
    })
}

/// A model's rate on a slice less one half, with its interval from sampling and noise.
fn rate(standing: Standing<'_>, slice: u16, z: f64) -> Option<(f64, (f64, f64))> {
    let (release, model) = (standing.release, standing.model);
    let (params, records) = (release.schema().params(), release.views(slice));
    if model >= params.models || slice >= params.slices || !release.shows(slice) {
        return None;
    }
    let ratio = Ratio {
        numerator: release.cell(model, slice),
        denominator: records,
    };
    let noise = ratio.bounds(z, Sampling::None)?;
    let full = ratio
        .within_half()
        .bounds(z, Sampling::Bernoulli { fraction: 1.0 })?;
    let bounds = (noise.0.min(full.0), noise.1.max(full.1));
    Some((ratio.value().clamp(-0.5, 0.5), bounds))
}

/// Standard deviation of one record's correctness.
fn deviation(cell: &Estimate, records: &Estimate) -> f64 {
    let theta = (cell.value / records.value).clamp(-0.5, 0.5);
    sqrt(0.25 - theta * theta)
}

fn certain(slice: u16, difference: f64, bounds: (f64, f64)) -> Option<Difference> {
    let clamp = |value: f64| Micro::from_f64(value.clamp(-1.0, 1.0));
    (bounds.1 < 0.0 || bounds.0 > 0.0).then(|| Difference {
        slice,
        difference: clamp(difference),
        is_lower_better: false,
        interval: Interval {
            low: clamp(bounds.0),
            high: clamp(bounds.1),
        },
    })
}

#[cfg(test)]
mod tests;
