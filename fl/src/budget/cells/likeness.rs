//! How much two sketches have in common, and whether that can be chance.

use std::collections::BTreeMap;

use super::{CellSketch, Column, Kind};

/// Share of the smaller table's ids from which on tables are compared: a few may be the same by chance.
const SHARED_MIN: f64 = 0.05;
/// Agreement beyond chance, of what there could be, from which on a column counts.
const EXCESS_MIN: f64 = 0.25;
/// The same for columns that follow the ids in both tables, such as classes one after the other.
const EXCESS_MIN_ORDERED: f64 = 0.95;
/// How unlikely chance must be, as a natural logarithm: one in a thousand.
pub(super) const UNLIKELY: f64 = 6.9;
/// The same where a column agrees everywhere: one in two, because doubt is for the budget.
const DOUBTFUL: f64 = 0.7;
/// Fewest records whose ranks are compared: a few may come in the same order.
const RANKED_MIN: f64 = 16.0;

/// What two tables have in common.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Likeness {
    /// Share of the smaller table's ids that both have, 0 to 1.
    pub ids: f64,
    /// Whether values agree for the same ids, more than chance would have it.
    pub same: bool,
}

impl CellSketch {
    /// Whether another table is about the same records.
    #[must_use]
    pub fn likeness(&self, other: &Self) -> Likeness {
        let whole = self.shared(other, 0);
        let digits = self.shared(other, 1);
        let same = [&whole, &digits]
            .into_iter()
            .any(|shared| shared.share >= SHARED_MIN && self.agrees(other, &shared.places));
        // Only numbers have no letters that must agree, too.
        let is_numbered = |sketch: &Self| sketch.ids.iter().all(|id| id & 1 == 1);
        let ids = if is_numbered(self) && is_numbered(other) {
            digits.share
        } else {
            whole.share
        };
        Likeness {
            ids: if ids >= SHARED_MIN { ids } else { 0.0 },
            same,
        }
    }

    /// Places of the ids of one kind that both have.
    fn shared(&self, other: &Self, kind: u64) -> Shared {
        let bound = self.bound.min(other.bound);
        let of = |sketch: &Self| -> BTreeMap<u64, usize> {
            let ids = sketch.ids.iter().copied().zip(0..);
            ids.take_while(|(id, _)| *id <= bound)
                .filter(|(id, _)| id & 1 == kind)
                .collect()
        };
        let (a, b) = (of(self), of(other));
        let places: Vec<(usize, usize)> = a.iter().filter_map(|(id, at)| Some((*at, *b.get(id)?))).collect();
        Shared {
            share: places.len() as f64 / a.len().min(b.len()).max(1) as f64,
            places,
        }
    }

    fn agrees(&self, other: &Self, places: &[(usize, usize)]) -> bool {
        let at = |sketch: &Self, place: fn(&(usize, usize)) -> usize| -> Vec<Values> {
            let places: Vec<usize> = places.iter().map(place).collect();
            sketch
                .columns
                .iter()
                .map(|column| Values::of(column, &places))
                .collect()
        };
        let (ours, theirs) = (at(self, |(a, _)| *a), at(other, |(_, b)| *b));
        let count = |all: &[Values], kind| all.iter().filter(|values| values.kind == kind).count();
        [Kind::Value, Kind::Rank].into_iter().any(|kind| {
            let tries = count(&ours, kind).saturating_mul(count(&theirs, kind));
            let mut ours = ours.iter().filter(|values| values.kind == kind);
            ours.any(|a| {
                let mut theirs = theirs.iter().filter(|values| values.kind == kind);
                theirs.any(|b| a.agrees(b, tries))
            })
        })
    }
}

struct Shared {
    share: f64,
    places: Vec<(usize, usize)>,
}

/// The values of a column for some records.
pub(super) struct Values {
    kind: Kind,
    follows_ids: bool,
    /// 0 where there is none.
    cells: Vec<u16>,
    /// How often each value is there, by value.
    counts: Vec<(u16, u32)>,
}

impl Values {
    fn of(column: &Column, places: &[usize]) -> Self {
        let cell = |at: &usize| column.cells.get(*at).copied().unwrap_or(0);
        Self {
            kind: column.kind,
            follows_ids: column.follows_ids,
            ..Self::new(places.iter().map(cell).collect())
        }
    }

    pub(super) fn new(cells: Vec<u16>) -> Self {
        let mut sorted: Vec<u16> = cells.iter().copied().filter(|cell| *cell != 0).collect();
        sorted.sort_unstable();
        let count = |group: &[u16]| Some((*group.first()?, u32::try_from(group.len()).unwrap_or(u32::MAX)));
        Self {
            kind: Kind::Value,
            follows_ids: false,
            counts: sorted.chunk_by(|a, b| a == b).filter_map(count).collect(),
            cells,
        }
    }

    /// Whether two columns are one, when they are among so many pairs that are tried.
    fn agrees(&self, other: &Self, tries: usize) -> bool {
        let agreement = Agreement::of(self, other);
        let is_ordered = self.follows_ids && other.follows_ids;
        match self.kind {
            // Whatever rises with the ids has the same ranks.
            Kind::Rank => {
                !is_ordered && agreement.compared >= RANKED_MIN && agreement.is_beyond(UNLIKELY, tries)
            }
            Kind::Value if agreement.equal >= 1.0 => agreement.is_beyond(DOUBTFUL, tries),
            Kind::Value if is_ordered => {
                agreement.excess() >= EXCESS_MIN_ORDERED && agreement.is_beyond(UNLIKELY, tries)
            }
            Kind::Value => agreement.is_beyond(UNLIKELY, tries),
        }
    }
}

/// How often two columns have the same value.
#[derive(Clone, Copy, Debug)]
pub(super) struct Agreement {
    /// Records with a value in both.
    compared: f64,
    /// Share of them that is equal.
    equal: f64,
    /// Share that would be equal if the values were dealt to the records anew.
    chance: f64,
}

impl Agreement {
    pub(super) fn of(a: &Values, b: &Values) -> Self {
        let both = a.cells.iter().zip(&b.cells).filter(|(a, b)| **a != 0 && **b != 0);
        let (compared, equal) = both.fold((0_u32, 0_u32), |(compared, equal), (a, b)| {
            (compared + 1, equal + u32::from(a == b))
        });
        let mut theirs = b.counts.iter().peekable();
        let mut chance = 0.0;
        for (value, count) in &a.counts {
            while theirs.next_if(|(other, _)| other < value).is_some() {}
            if let Some((_, same)) = theirs.next_if(|(other, _)| other == value) {
                chance += f64::from(*count) * f64::from(*same);
            }
        }
        let all = |values: &Values| {
            values
                .counts
                .iter()
                .map(|(_, count)| f64::from(*count))
                .sum::<f64>()
                .max(1.0)
        };
        Self {
            compared: f64::from(compared),
            equal: f64::from(equal) / f64::from(compared.max(1)),
            chance: chance / (all(a) * all(b)),
        }
    }

    /// Agreement beyond chance, 1 where everything agrees.
    fn excess(&self) -> f64 {
        (self.equal - self.chance) / (1.0 - self.chance).max(f64::EPSILON)
    }

    /// Whether the columns agree, and one in e^`unlikely` is more than the chance that any of so many pairs would
    /// (Chernoff's bound).
    pub(super) fn is_beyond(&self, unlikely: f64, tries: usize) -> bool {
        if self.excess() < EXCESS_MIN {
            return false;
        }
        let term = |found: f64, expected: f64| {
            if found > 0.0 {
                found * libm::log(found / expected)
            } else {
                0.0
            }
        };
        let divergence = term(self.equal, self.chance) + term(1.0 - self.equal, 1.0 - self.chance);
        self.compared * divergence >= unlikely + libm::log(tries.max(1) as f64)
    }
}
