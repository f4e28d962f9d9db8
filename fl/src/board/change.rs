//! Whether a field score rose or fell from one window to another.
//!
//! Nothing is known of how the records of two windows relate: the same contributors may take part in both.
//! So a change is significant where the two intervals are disjoint, which holds whatever the dependence.
//! Each interval is at a tail of α/(4·models) of its own window: rises and falls of all models that stand
//! in both windows then hold together with 95%, as the comparisons of [`crate::regression`] do.
//!
//! A score also moves when contributors come or go, and a rise or fall that this can explain is not certain
//! ([`Turnover`]). Nobody can see who took part: a contributor replaced by another of the same size is not noticed.
//! That bound holds for means only, so with a ranking metric any turnover may explain any change.

use super::{NoisyCount, WindowScores};
use crate::interval::{Interval, Micro};
use crate::normal::upper_quantile;
use crate::rank::FAMILY_ERROR;
use crate::registry::Ranked;
use serde::{Deserialize, Serialize};

/// Which way a score went.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Direction {
    /// Significantly up.
    Rose,
    /// Significantly down.
    Fell,
    /// No change is certain: the intervals meet, or other contributors explain it.
    Unclear,
}

/// The change of a model's field score between two windows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FieldChange {
    /// Newer score less older.
    pub difference: Micro,
    /// Its interval at the family's level.
    pub interval: Interval,
    /// What is certain of it.
    pub direction: Direction,
}

/// How many took part in a window, as far as it is known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Participation {
    /// Accepted reports.
    pub contributors: u64,
    /// Records in all of them together.
    pub records: NoisyCount,
}

/// The largest parts, 0 to 1, that contributors of one window alone can have in its records.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Turnover {
    /// Of the older window's records, those of contributors who left.
    left: f64,
    /// Of the newer window's records, those of contributors who came.
    came: f64,
}

impl Turnover {
    /// Nothing where the contributors count as the same: as many reports, and numbers of records whose intervals meet.
    #[must_use]
    pub fn between(older: &Participation, newer: &Participation) -> Option<Self> {
        let (old, new) = (older.records.interval, newer.records.interval);
        let meet = old.low <= new.high && new.low <= old.high;
        (older.contributors != newer.contributors || !meet).then(|| Self {
            left: alone(older, newer),
            came: alone(newer, older),
        })
    }

    /// Whether scores in these two intervals can differ although nobody's own score changed: whoever left or came had
    /// 0 or 1, and all others together the same score in both windows.
    #[must_use]
    pub fn explains(&self, older: Interval, newer: Interval) -> bool {
        let falls = |from: f64, to: f64| (from - self.left) * (1.0 - self.came) <= to * (1.0 - self.left);
        let [old, new] = [older, newer].map(|ends| (ends.low.to_f64(), ends.high.to_f64()));
        falls(old.0, new.1) && falls(1.0 - old.1, 1.0 - new.0)
    }
}

/// The largest part of `one`'s records that can be of contributors whom `other` lacks.
fn alone(one: &Participation, other: &Participation) -> f64 {
    let (own, others) = (one.records.interval, other.records.interval);
    let most = own.high.to_f64().max(1.0);
    let by_records = (1.0 - others.low.to_f64() / most).max(0.0);
    if others.high < own.low {
        return by_records;
    }
    // The records do not tell how much is missing: that many average reports.
    let reports = one.contributors.saturating_sub(other.contributors);
    by_records.max(reports as f64 / one.contributors.max(1) as f64)
}

/// Standard deviations of the intervals that windows with so many models are compared by.
pub(super) fn across_deviations(models: u16) -> f64 {
    upper_quantile(FAMILY_ERROR / (4.0 * f64::from(models.max(1))))
}

/// The change from model `before` of one window to model `after` of another; nothing where one of the two
/// scores is not shown, or their metrics differ.
pub fn field_change(
    older: &WindowScores,
    before: usize,
    newer: &WindowScores,
    after: usize,
) -> Option<FieldChange> {
    if older.ranked.map(Ranked::quantity) != newer.ranked.map(Ranked::quantity) {
        return None;
    }
    let (old, new) = ((*older.across.get(before)?)?, (*newer.across.get(after)?)?);
    let value = |window: &WindowScores, at: usize| window.fields.get(at)?.value();
    let interval = Interval {
        low: Micro(new.low.0.saturating_sub(old.high.0)),
        high: Micro(new.high.0.saturating_sub(old.low.0)),
    };
    let turnover = Turnover::between(&older.participation(), &newer.participation());
    Some(FieldChange {
        difference: Micro(value(newer, after)?.0.saturating_sub(value(older, before)?.0)),
        interval,
        direction: if turnover.is_some_and(|turnover| newer.ranked.is_some() || turnover.explains(old, new)) {
            Direction::Unclear
        } else if interval.low > Micro(0) {
            Direction::Rose
        } else if interval.high < Micro(0) {
            Direction::Fell
        } else {
            Direction::Unclear
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::board::{BoardInput, board};
    use crate::schema::{EntryKind, Schema, SchemaParams, Statistics};

    fn window(records: i128, right: [i128; 2]) -> WindowScores {
        window_of(5, records, right)
    }

    fn window_of(contributors: u64, records: i128, right: [i128; 2]) -> WindowScores {
        let schema = SchemaParams {
            models: 2,
            slices: 1,
            cap: 10_000,
            statistics: Statistics::default(),
        };
        let layout = Schema::new(&schema).unwrap();
        let mut aggregate = vec![0; layout.len()];
        let at = layout.position(EntryKind::Records).unwrap();
        aggregate[at] = records * i128::from(layout.entries()[at].weight);
        for (model, right) in (0u16..).zip(right) {
            let at = layout.position(EntryKind::Correct { model, slice: 0 }).unwrap();
            aggregate[at] = (2 * right - records) * i128::from(layout.entries()[at].amplitude());
        }
        let table = board(&BoardInput {
            models: vec!["a".into(), "b".into()],
            slices: vec!["clean".into()],
            schema,
            aggregate,
            sigma_squared: 1,
            aggregators: 2,
            contributors,
        });
        WindowScores::from(table.unwrap())
    }

    #[test]
    fn a_large_change_is_told_and_a_small_one_is_not() {
        let (older, newer) = (window(1_000, [800, 800]), window(1_000, [600, 810]));
        let change = |model| field_change(&older, model, &newer, model).unwrap();
        assert_eq!(change(0).direction, Direction::Fell);
        assert_eq!(change(1).direction, Direction::Unclear);
        let back = field_change(&newer, 0, &older, 0).unwrap();
        assert_eq!(back.direction, Direction::Rose);
        assert!((back.difference.to_f64() - 0.2).abs() < 1e-3, "{back:?}");
        assert!(change(1).interval.low < Micro(0) && change(1).interval.high > Micro(0));
    }

    /// Twelve hospitals with 15,000 records, of which the largest had 3,000, all right.
    #[test]
    fn a_missing_hospital_is_no_worse_model() {
        let all = window_of(12, 15_000, [13_500, 13_500]);
        let change = |newer: &WindowScores, model| field_change(&all, model, newer, model).unwrap();
        let without = window_of(11, 12_000, [10_500, 6_000]);
        assert!(
            change(&without, 0).interval.high < Micro(0),
            "the intervals are apart"
        );
        assert_eq!(change(&without, 0).direction, Direction::Unclear);
        // No score of the missing hospital explains a fall from 90% to 50%.
        assert_eq!(change(&without, 1).direction, Direction::Fell);
        // The same contributors with the same scores would have been told.
        let same = window_of(12, 15_000, [13_125, 13_500]);
        assert_eq!(change(&same, 0).direction, Direction::Fell);
        let back = field_change(&without, 0, &all, 0).unwrap();
        assert_eq!(back.direction, Direction::Unclear, "when it comes back");
    }

    #[test]
    fn contributors_count_as_the_same_by_reports_and_records() {
        let of = |contributors, records: i64, half: i64| {
            let [value, low, high] =
                [records, records - half, records + half].map(|count| Micro(count * 1_000_000));
            Participation {
                contributors,
                records: NoisyCount {
                    value,
                    interval: Interval { low, high },
                },
            }
        };
        let older = of(12, 12_000, 100);
        assert_eq!(Turnover::between(&older, &of(12, 11_850, 100)), None);
        let parts = |newer| Turnover::between(&older, &newer).map(|found| (found.left, found.came));
        let (left, came) = parts(of(12, 9_000, 100)).unwrap();
        assert!(
            (left - 3_200.0 / 12_100.0).abs() < 1e-9 && came == 0.0,
            "{left} {came}"
        );
        // One report less among records that do not show it counts as an average one.
        let (left, _) = parts(of(11, 12_000, 100)).unwrap();
        assert!((left - 1.0 / 12.0).abs() < 1e-9, "{left}");
        let (_, came) = parts(of(13, 9_000, 100)).unwrap();
        assert!((came - 1.0 / 13.0).abs() < 1e-9, "{came}");
    }

    #[test]
    fn a_window_whose_scores_are_hidden_has_no_change() {
        let (older, newer) = (window(1_000, [800, 800]), window(15, [10, 10]));
        assert!(newer.fields.iter().all(|score| score.value().is_none()));
        assert_eq!(field_change(&older, 0, &newer, 0), None);
        assert_eq!(field_change(&older, 0, &older, 7), None);
    }
}
