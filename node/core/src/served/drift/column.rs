//! The values of one column, and the conditions whose fractions are followed over time.
//!
//! A frequent value, such as a category, a zero or a missing value, is a condition of its own. Numbers are also cut at quantiles, and
//! texts with many distinct values at quantiles of their length. The conditions come from all rows, regardless of their order.

use std::cmp::{Ordering, Reverse};
use std::collections::BTreeMap;

use super::Value;

/// The most values of a column that are conditions of their own.
const FREQUENT_MAX: usize = 24;
/// How often such a value must occur. A report quotes it.
const OCCURRENCES_MIN: usize = 10;
/// A longer text is compared by its hash, and never quoted.
const QUOTED_BYTES_MAX: usize = 64;
/// The percentiles at which numbers are cut. The tails are finer, because many columns are mostly zero.
const CUTS: [usize; 17] = [1, 2, 4, 6, 10, 20, 30, 40, 50, 60, 70, 80, 90, 94, 96, 98, 99];
/// The fewest steps that show a column to be a date or a counter.
const STEPS_MIN: usize = 3;

/// A compact [`Value`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Cell {
    Missing,
    /// The bits of an `f32`, in which a logged number equals the one that a model was served.
    Number(u32),
    Text {
        index: u32,
        bytes: u32,
    },
}

impl Cell {
    fn number(self) -> Option<f32> {
        match self {
            Self::Number(bits) => Some(f32::from_bits(bits)),
            Self::Missing | Self::Text { .. } => None,
        }
    }

    fn bytes(self) -> Option<u32> {
        match self {
            Self::Text { bytes, .. } => Some(bytes),
            Self::Missing | Self::Number(_) => None,
        }
    }
}

/// What a cell may fulfil.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Condition {
    Is(Cell),
    AtMost(f32),
    BytesAtMost(u32),
}

impl Condition {
    pub(super) fn holds(self, cell: Cell) -> bool {
        match self {
            Self::Is(other) => cell == other,
            Self::AtMost(cut) => cell.number().is_some_and(|number| number <= cut),
            Self::BytesAtMost(cut) => cell.bytes().is_some_and(|bytes| bytes <= cut),
        }
    }
}

/// The requests that have one column.
#[derive(Debug, Default)]
pub(super) struct Column {
    /// The index of each cell's request.
    pub(super) rows: Vec<usize>,
    pub(super) cells: Vec<Cell>,
    /// The distinct texts, by their index.
    texts: Vec<String>,
    indices: BTreeMap<String, u32>,
}

impl Column {
    /// Adds the value of a request, unless it has one already: several inputs of a model may take the same column.
    #[expect(clippy::cast_possible_truncation, reason = "rounding is meant")]
    pub(super) fn push(&mut self, row: usize, value: Value) {
        if self.rows.last() == Some(&row) {
            return;
        }
        let cell = match value {
            // Adding 0 turns −0 into 0.
            Value::Number(number) if number.is_finite() => Cell::Number((number as f32 + 0.0).to_bits()),
            Value::Number(_) | Value::Missing => Cell::Missing,
            Value::Text(text) => self.text_cell(text),
        };
        self.rows.push(row);
        self.cells.push(cell);
    }

    fn text_cell(&mut self, mut text: String) -> Cell {
        let bytes = u32::try_from(text.len()).unwrap_or(u32::MAX);
        if text.len() > QUOTED_BYTES_MAX {
            text = blake3::hash(text.as_bytes()).to_hex().to_string();
        }
        let index = *self.indices.entry(text).or_insert_with_key(|text| {
            self.texts.push(text.clone());
            u32::try_from(self.texts.len() - 1).unwrap_or(u32::MAX)
        });
        Cell::Text { index, bytes }
    }

    /// Its conditions, single values first.
    pub(super) fn conditions(&self) -> Vec<Condition> {
        if self.only_grows() {
            return vec![Condition::Is(Cell::Missing)];
        }
        let mut counts = BTreeMap::<Cell, usize>::new();
        for cell in &self.cells {
            *counts.entry(*cell).or_default() += 1;
        }
        let mut frequent = Vec::from_iter(counts.into_iter().filter(|(_, count)| *count >= OCCURRENCES_MIN));
        frequent.sort_by_key(|(_, count)| Reverse(*count));
        frequent.truncate(FREQUENT_MAX);
        let mut conditions = Vec::from_iter(frequent.into_iter().map(|(cell, _)| Condition::Is(cell)));
        let numbers = Vec::from_iter(self.cells.iter().filter_map(|cell| cell.number()));
        conditions.extend(cuts(numbers, f32::total_cmp).map(Condition::AtMost));
        if self.texts.len() > FREQUENT_MAX {
            let lengths = Vec::from_iter(self.cells.iter().filter_map(|cell| cell.bytes()));
            conditions.extend(cuts(lengths, u32::cmp).map(Condition::BytesAtMost));
        }
        conditions.dedup();
        conditions
    }

    /// The words that follow "the fraction".
    pub(super) fn describe(&self, condition: Condition) -> String {
        match condition {
            Condition::Is(Cell::Missing) => "of missing values".to_owned(),
            Condition::Is(Cell::Number(bits)) => format!("equal to {}", f32::from_bits(bits)),
            Condition::Is(Cell::Text { bytes, .. }) if bytes as usize > QUOTED_BYTES_MAX => {
                format!("equal to one text of {bytes} bytes")
            }
            Condition::Is(Cell::Text { index, .. }) => format!("equal to '{}'", self.text(index)),
            Condition::AtMost(cut) => format!("at or below {cut}"),
            Condition::BytesAtMost(cut) => format!("with at most {cut} bytes"),
        }
    }

    fn text(&self, index: u32) -> &str {
        self.texts.get(index as usize).map_or("", String::as_str)
    }

    fn order(&self, one: Cell, other: Cell) -> Ordering {
        match (one, other) {
            (Cell::Number(one), Cell::Number(other)) => f32::from_bits(one).total_cmp(&f32::from_bits(other)),
            (Cell::Text { index: one, .. }, Cell::Text { index: other, .. }) => {
                self.text(one).cmp(self.text(other))
            }
            _ => Ordering::Equal,
        }
    }

    /// Whether it is a date or a counter, whose latest values always differ from the earlier ones. One that was reset is not.
    fn only_grows(&self) -> bool {
        let steps = |wanted: Ordering| {
            let pairs = self.cells.iter().zip(self.cells.iter().skip(1));
            pairs
                .filter(|(one, next)| self.order(**one, **next) == wanted)
                .count()
        };
        let ends = self.cells.first().zip(self.cells.last());
        steps(Ordering::Less) >= STEPS_MIN.max(20 * steps(Ordering::Greater))
            && ends.is_some_and(|(first, last)| self.order(*first, *last) == Ordering::Less)
    }
}

fn cuts<T: Copy>(mut values: Vec<T>, order: fn(&T, &T) -> Ordering) -> impl Iterator<Item = T> {
    values.sort_by(order);
    CUTS.into_iter()
        .filter_map(move |percent| values.get(values.len().checked_sub(1)? * percent / 100).copied())
}
