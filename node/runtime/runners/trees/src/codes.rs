//! Replaces a row's values by 16-bit codes, so that every split is one comparison of integers.
//!
//! A value's *rank* is the number of its feature's cuts that are not above it. A column of codes holds ranks, or one bit for each of
//! 15 categorical splits. No comparison is rounded, because the cuts are the thresholds themselves.

#![expect(
    clippy::indexing_slicing,
    reason = "a rank is at most the number of cuts, and `Forest` checks the width of rows"
)]

use std::collections::BTreeMap;

use crate::budget::Budget;
use crate::ensemble::{Split, Test};

/// Rows that are processed together. Their codes of one column fill four AVX2 registers.
pub(crate) const TILE: usize = 64;

/// The codes of one column in [`TILE`] rows, in two whole cache lines.
#[derive(Clone, Copy, Debug)]
#[repr(align(64))]
pub(crate) struct Codes(pub(crate) [i16; TILE]);

/// Codes are not negative, because AVX2 compares only signed integers.
const SETS_PER_COLUMN: usize = 15;
const RANKS_PER_COLUMN: usize = i16::MAX as usize;

/// A split as a test of one code.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Comparison {
    pub(crate) column: u32,
    mask: i16,
    limit: i16,
}

impl Comparison {
    #[inline(always)]
    pub(crate) const fn passes(&self, code: i16) -> bool {
        code & self.mask < self.limit
    }
}

/// How the rows of one ensemble are encoded.
#[derive(Debug)]
pub(crate) struct Encoder {
    /// Those that a split reads, by their index in a row.
    features: BTreeMap<usize, Feature>,
    columns: u32,
}

#[derive(Debug, Default)]
struct Feature {
    /// Sorted [`key`]s.
    cuts: Vec<i64>,
    /// The columns of ranks, by their first rank and by whether a missing value has the lowest code.
    ranks: BTreeMap<(usize, bool), u32>,
    /// The columns of categorical splits.
    tables: Vec<Table>,
}

#[derive(Debug)]
struct Table {
    column: u32,
    /// The code of each rank, and then of a missing value. A split's bit is clear for the values that pass it.
    codes: Vec<i16>,
    splits: usize,
}

/// An integer with the order of the numbers, in which the next one is the next number. Both zeros have one key.
#[inline(always)]
fn key(value: f64) -> i64 {
    let bits = (value + 0.0).to_bits().cast_signed();
    bits ^ (bits >> 63) & i64::MAX
}

impl Encoder {
    /// An encoder without columns. [`Self::comparison`] adds them.
    pub(crate) fn new<'a>(splits: impl Iterator<Item = &'a Split>) -> Self {
        let mut features = BTreeMap::<usize, Feature>::new();
        for split in splits {
            let cuts = &mut features.entry(split.feature).or_default().cuts;
            match &split.test {
                Test::Less(value) => cuts.push(key(*value)),
                Test::AtMost(value) => cuts.push(key(*value) + 1),
                Test::OneOf(values) => cuts.extend(values.iter().flat_map(|own| [key(*own), key(*own) + 1])),
            }
        }
        for feature in features.values_mut() {
            feature.cuts.sort_unstable();
            feature.cuts.dedup();
            feature.cuts.shrink_to_fit();
        }
        Self { features, columns: 0 }
    }

    /// The test for one of its splits; `None` if its table exceeds the budget.
    pub(crate) fn comparison(&mut self, split: &Split, budget: &mut Budget) -> Option<Comparison> {
        let (feature, columns) = (self.features.get_mut(&split.feature)?, &mut self.columns);
        let mut add_column = || std::mem::replace(columns, *columns + 1);
        let cut = match &split.test {
            Test::Less(value) => key(*value),
            Test::AtMost(value) => key(*value) + 1,
            Test::OneOf(values) => {
                if feature
                    .tables
                    .last()
                    .is_none_or(|last| last.splits == SETS_PER_COLUMN)
                {
                    feature.tables.push(Table {
                        column: add_column(),
                        codes: budget.table(i16::MAX, feature.cuts.len() + 2)?,
                        splits: 0,
                    });
                }
                return feature.add_set(values, split.missing_passes);
            }
        };
        // The values below a cut are those whose rank is at most the cut's index.
        let index = rank(&feature.cuts, cut) - 1;
        let offset = index % RANKS_PER_COLUMN;
        let column = feature.ranks.entry((index - offset, split.missing_passes));
        Some(Comparison {
            column: *column.or_insert_with(add_column),
            mask: i16::MAX,
            limit: i16::try_from(offset + 1).ok()?,
        })
    }

    pub(crate) const fn columns(&self) -> usize {
        self.columns as usize
    }

    /// The fewest values that a row must have.
    pub(crate) fn width_min(&self) -> usize {
        self.features.last_key_value().map_or(0, |(index, _)| index + 1)
    }

    /// Writes the codes of up to [`TILE`] rows of `width` values into all `columns`.
    #[inline(always)]
    pub(crate) fn encode<T: Copy + Into<f64>>(&self, rows: &[T], width: usize, columns: &mut [Codes]) {
        let count = rows.len().checked_div(width).unwrap_or(0).min(TILE);
        let (mut keys, mut ranks, mut is_missing) = ([0; TILE], [0; TILE], [false; TILE]);
        for (index, feature) in &self.features {
            for row in 0..count {
                let value = rows[row * width + index].into();
                (keys[row], is_missing[row]) = (key(value), value.is_nan());
            }
            rank_all(&feature.cuts, &keys[..count], &mut ranks[..count]);
            let found = || ranks[..count].iter().zip(is_missing);
            for (&(first, missing_is_lowest), column) in &feature.ranks {
                let missing = if missing_is_lowest { 0 } else { i16::MAX };
                for (code, (rank, is_missing)) in columns[*column as usize].0.iter_mut().zip(found()) {
                    let own = i16::try_from(rank.saturating_sub(first)).unwrap_or(i16::MAX);
                    *code = if is_missing { missing } else { own };
                }
            }
            for table in &feature.tables {
                let missing = table.codes.len() - 1;
                for (code, (rank, is_missing)) in columns[table.column as usize].0.iter_mut().zip(found()) {
                    *code = table.codes[if is_missing { missing } else { *rank }];
                }
            }
        }
    }
}

impl Feature {
    /// Gives a categorical split the next bit of the last table.
    fn add_set(&mut self, values: &[f64], missing_passes: bool) -> Option<Comparison> {
        let table = self.tables.last_mut()?;
        let mask = 1 << table.splits;
        table.splits += 1;
        let missing = missing_passes.then_some(table.codes.len() - 1);
        for entry in values
            .iter()
            .map(|own| rank(&self.cuts, key(*own)))
            .chain(missing)
        {
            table.codes[entry] &= !mask;
        }
        Some(Comparison {
            column: table.column,
            mask,
            limit: 1,
        })
    }
}

fn rank(cuts: &[i64], key: i64) -> usize {
    cuts.partition_point(|cut| *cut <= key)
}

/// [`rank`] for many keys. All binary searches advance together, so that their loads overlap.
#[inline(always)]
fn rank_all(cuts: &[i64], keys: &[i64], ranks: &mut [usize]) {
    ranks.fill(0);
    // Each rank is between its current value and that plus `left`.
    let mut left = cuts.len();
    while left > 0 {
        let step = left.div_ceil(2);
        for (rank, key) in ranks.iter_mut().zip(keys) {
            let further = rank.wrapping_add(step);
            *rank = std::hint::select_unpredictable(cuts[further.wrapping_sub(1)] <= *key, further, *rank);
        }
        left -= step;
    }
}
