//! One family of conditions of one model, decoded from a released vector.

use std::ops::RangeInclusive;

use libm::sqrt;

use super::Direction;
use super::tally::Tally;
use crate::interval::{Estimate, Release};
use crate::schema::{EntryKind, OPPOSITE_STEPS, OWN_STEPS, STEPS};

/// A level counts as empty unless its count exceeds so many standard deviations of its noise,
const OCCUPIED_SIGMAS: f64 = 2.0;
/// or that of all such levels together exceeds so many.
const POOLED_SIGMAS: f64 = 3.0;
/// The most neighbouring ranges that are tested together.
const RUN_MAX: usize = 8;
/// A direction is significant at 1%, two-sided,
const DIRECTION_SIGMAS: f64 = 2.576;
/// and has at least this fraction of the loss.
const DIRECTION_SHARE_MIN: f64 = 0.6;

#[derive(Clone, Copy, Debug)]
struct Level {
    tally: Tally,
    /// The loss of [`Direction::Under`], less that of [`Direction::Over`].
    balance: Option<Estimate>,
    /// Whether it would add little but noise to the other records that a condition is compared with.
    is_empty: bool,
}

/// One family of one model.
#[derive(Clone, Debug)]
pub(super) struct Table {
    pub(super) family: u8,
    levels: Vec<Level>,
    /// How many of the first levels are neighbouring ranges.
    pub(super) ranges: usize,
    /// Whether a record with several levels is split between them.
    pub(super) is_split: bool,
    /// All levels.
    pub(super) total: Tally,
    /// All but the empty ones.
    pub(super) occupied: Tally,
    /// A regressor's sum of score × loss.
    pub(super) product: Option<Estimate>,
}

fn sum<'a>(levels: impl Iterator<Item = &'a Level>) -> Tally {
    levels.fold(Tally::default(), |sum, level| sum.plus(level.tally))
}

/// A sum in records, of which each adds so many steps.
fn in_records(value: f64, variance: f64, steps: u32) -> Estimate {
    Estimate {
        value: value / f64::from(steps),
        variance: variance / f64::from(steps * steps),
    }
}

impl Table {
    /// `None` if the release has no such table.
    pub(super) fn read(release: &Release, model: u16, family: u8, level_count: u16) -> Option<Self> {
        let shape = release.schema().params().statistics.extra.conditions;
        let width = shape.level_cells(family);
        let count = |cell: u16| release.count(EntryKind::Condition { family, model, cell });
        let level = |level: u16| {
            let (score, first) = (count(width * level)?, count(width * level + 1)?);
            let (mut loss, mut balance) = (in_records(first.value, first.variance, STEPS), None);
            if shape.is_directed(family) {
                let (second, variance) = (count(width * level + 2)?.value, 2.0 * first.variance);
                loss = in_records(first.value + second, variance, OWN_STEPS + OPPOSITE_STEPS);
                balance = Some(in_records(
                    first.value - second,
                    variance,
                    OWN_STEPS - OPPOSITE_STEPS,
                ));
            }
            let tally = Tally {
                score: score.value / f64::from(STEPS),
                loss: loss.value,
                variance: loss.variance,
            };
            let is_empty = shape.is_current() && !tally.exceeds_noise(OCCUPIED_SIGMAS);
            Some(Level {
                tally,
                balance,
                is_empty,
            })
        };
        let mut levels: Vec<Level> = (0..level_count).map(level).collect::<Option<_>>()?;
        if sum(levels.iter().filter(|level| level.is_empty)).exceeds_noise(POOLED_SIGMAS) {
            levels.iter_mut().for_each(|level| level.is_empty = false);
        }
        Some(Self {
            family,
            ranges: shape.ranges(family).min(levels.len()),
            is_split: shape.overlaps(family),
            total: sum(levels.iter()),
            occupied: sum(levels.iter().filter(|level| !level.is_empty)),
            product: count(width * level_count).map(|cell| in_records(cell.value, cell.variance, STEPS)),
            levels,
        })
    }

    pub(super) fn level_count(&self) -> usize {
        self.levels.len()
    }

    /// The variance of the noise in the loss of one level.
    pub(super) fn variance(&self) -> f64 {
        self.levels.first().map_or(0.0, |level| level.tally.variance)
    }

    /// The levels of each test: every level, and then the runs of some of the ranges, the shortest first.
    pub(super) fn tests(&self) -> impl Iterator<Item = RangeInclusive<usize>> {
        let ranges = self.ranges;
        let runs = move |length: usize| (0..=ranges - length).map(move |first| first..=first + length - 1);
        let single = (0..self.levels.len()).map(|level| level..=level);
        single.chain((2..ranges.min(RUN_MAX + 1)).flat_map(runs))
    }

    fn run(&self, levels: &RangeInclusive<usize>) -> &[Level] {
        self.levels.get(levels.clone()).unwrap_or_default()
    }

    /// The records of these levels.
    pub(super) fn own(&self, levels: &RangeInclusive<usize>) -> Tally {
        sum(self.run(levels).iter())
    }

    /// The same together with those that they are compared with.
    pub(super) fn compared(&self, levels: &RangeInclusive<usize>) -> Tally {
        self.occupied
            .plus(sum(self.run(levels).iter().filter(|level| level.is_empty)))
    }

    /// Whether a shorter run describes nearly the same records.
    pub(super) fn has_empty_end(&self, levels: &RangeInclusive<usize>) -> bool {
        matches!(self.run(levels), [first, .., last] if first.is_empty || last.is_empty)
    }

    /// The direction of most of the loss under these levels, if that is significant.
    pub(super) fn direction(&self, levels: &RangeInclusive<usize>) -> Option<Direction> {
        let balance = self
            .run(levels)
            .iter()
            .map(|level| level.balance)
            .sum::<Option<Estimate>>()?;
        // No record loses more than 1, so the sum of the losses bounds that of their squares.
        let loss = self.own(levels).loss.max(0.0);
        let least =
            (DIRECTION_SIGMAS * sqrt(loss + balance.variance)).max((2.0 * DIRECTION_SHARE_MIN - 1.0) * loss);
        let direction = if balance.value > 0.0 {
            Direction::Under
        } else {
            Direction::Over
        };
        (balance.value.abs() > least).then_some(direction)
    }
}
