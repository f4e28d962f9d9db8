//! A uniform random sample of bounded size, and the rows that each condition has in it. Smaller data is kept whole.
//!
//! The data's own deciles and categories depend on no score, so the test and its correction hold as for public levels.

use std::cmp::Reverse;

use fieldmark_fl::cast::to_usize;
use fieldmark_fl::interval::{CELL_RECORDS_MIN, Micro};
use fieldmark_fl::splitmix::mixed;
use fieldmark_protocol::task::{ColumnLevels, ConditionFamily, LevelSet};
use fieldmark_protocol::text::is_obeyed;
use rustc_hash::FxHashMap;

use super::screening;
use super::tally::Origin;
use super::{ColumnSource, ConditionPlan, TestedColumn};
use crate::{Label, Row, RowPrediction};

/// Most rows of the sample, and most cells, which take 8 bytes each.
const ROWS_MAX: usize = 100_000;
const CELLS_MAX: usize = 3_000_000;
/// Most distinct strings of a column that are told apart, and the length of one.
const STRINGS_MAX: usize = 4096;
const STRING_BYTES_MAX: usize = 100;
/// Most categories of a column that get a level.
pub(super) const CATEGORIES_MAX: usize = 256;
/// About this many values decide a column's deciles.
const QUANTILE_VALUES: usize = 4096;

/// Rows of the sample, one bit for each.
#[derive(Debug, Clone)]
pub(super) struct RowSet(pub(super) Vec<u64>);

impl RowSet {
    pub(super) fn of(members: impl ExactSizeIterator<Item = bool>) -> Self {
        let mut set = Self(vec![0; members.len().div_ceil(64)]);
        members
            .enumerate()
            .filter(|(_, is_in)| *is_in)
            .for_each(|(row, _)| set.insert(row));
        set
    }

    pub(super) fn count(&self) -> f64 {
        self.0.iter().map(|word| word.count_ones()).sum::<u32>().into()
    }

    pub(super) fn and(&self, other: &Self) -> Self {
        Self(
            self.0
                .iter()
                .zip(&other.0)
                .map(|(own, other)| own & other)
                .collect(),
        )
    }

    /// The other rows. It can include positions after the last row.
    pub(super) fn complement(&self) -> Self {
        Self(self.0.iter().map(|word| !word).collect())
    }

    /// In ascending order.
    pub(super) fn for_each(&self, mut visit: impl FnMut(usize)) {
        for (at, mut word) in self.0.iter().copied().enumerate() {
            while word != 0 {
                visit(64 * at + word.trailing_zeros() as usize);
                word &= word - 1;
            }
        }
    }

    fn insert(&mut self, row: usize) {
        if let Some(word) = self.0.get_mut(row / 64) {
            *word |= 1 << (row % 64);
        }
    }
}

/// A family, with the rows of each level.
#[derive(Debug)]
pub(super) struct Partition {
    pub(super) family: ConditionFamily,
    pub(super) levels: Vec<RowSet>,
    /// The value of each range that has only one.
    sole_values: Vec<Option<f64>>,
}

impl Partition {
    fn new<L: IntoIterator<Item = usize>>(
        family: ConditionFamily,
        rows: impl ExactSizeIterator<Item = L>,
    ) -> Self {
        let mut levels = vec![RowSet(vec![0; rows.len().div_ceil(64)]); family.level_count()];
        for (row, own) in rows.enumerate() {
            for level in own {
                if let Some(set) = levels.get_mut(level) {
                    set.insert(row);
                }
            }
        }
        Self {
            family,
            levels,
            sole_values: Vec::new(),
        }
    }

    /// The name of the levels from `first` to `last`.
    pub(super) fn name(&self, first: usize, last: usize) -> Option<String> {
        let levels = self
            .levels
            .iter()
            .zip(&self.sole_values)
            .take(last + 1)
            .skip(first);
        let mut occupied = levels.filter(|(rows, _)| rows.count() > 0.0);
        match (occupied.next(), occupied.next(), self.family.column()) {
            (Some((_, Some(value))), None, Some(column)) => Some(format!("rows with '{column}' = {value}")),
            _ => self.family.run_name(first, last),
        }
    }

    /// Whether a column's values, without the missing ones, have two parts that are large enough for a test.
    fn splits_values(&self) -> bool {
        let counts = self.levels.iter().rev().skip(1).map(RowSet::count);
        let all: f64 = counts.clone().sum();
        all >= 2.0 * CELL_RECORDS_MIN && all - counts.fold(0.0, f64::max) >= CELL_RECORDS_MIN
    }

    /// The rows of the levels from `first` to `last`.
    pub(super) fn rows(&self, first: usize, last: usize) -> Option<RowSet> {
        let mut rows = self.levels.get(first)?.clone();
        for level in self.levels.get(first..=last)? {
            rows.0
                .iter_mut()
                .zip(&level.0)
                .for_each(|(own, other)| *own |= other);
        }
        Some(rows)
    }
}

/// One model's result for a row.
#[derive(Debug, Clone, Copy)]
pub(super) struct Outcome {
    pub(super) score: f64,
    /// Whether it predicted a value below the label; `None` without a prediction.
    pub(super) is_below: Option<bool>,
}

/// A row of the sample.
#[derive(Debug, Clone, Copy)]
pub(super) struct SampledRow {
    pub(super) origin: Origin,
    pub(super) class: Option<usize>,
    /// Its label, if that is a number; otherwise NaN.
    value: f64,
    /// Its place in the reservoir's matrices.
    slot: usize,
}

/// Vitter's algorithm R, with a fixed seed.
#[derive(Debug, Default)]
pub(super) struct Reservoir {
    pub(super) seen: u64,
    pub(super) rows: Vec<SampledRow>,
    capacity: usize,
    /// By slot and model.
    outcomes: Vec<Outcome>,
    /// By slot and family.
    levels: Vec<LevelSet>,
    /// By slot and column: a number, the code of a string, or NaN for a missing value.
    cells: Vec<f64>,
    /// By column, the code of each string.
    codes: Vec<FxHashMap<String, usize>>,
}

impl Reservoir {
    pub(super) fn new(plan: &ConditionPlan) -> Self {
        let codes = |column: &TestedColumn| {
            let mut codes = FxHashMap::default();
            for category in &column.levels.categories {
                code(&mut codes, category);
            }
            codes
        };
        Self {
            capacity: CELLS_MAX
                .checked_div(plan.columns.len() + plan.families.len())
                .map_or(0, |rows| rows.min(ROWS_MAX)),
            codes: plan.columns.iter().map(codes).collect(),
            ..Self::default()
        }
    }

    pub(super) fn add(&mut self, plan: &ConditionPlan, origin: Origin, class: Option<usize>, row: &Row<'_>) {
        self.seen += 1;
        let slot = match self.rows.len() {
            next if next < self.capacity => next,
            _ => to_usize(uniform(self.seen) * self.seen as f64),
        };
        if slot >= self.capacity {
            return;
        }
        let outcomes = row.scores.iter().enumerate().map(|(model, &score)| Outcome {
            score,
            is_below: match (row.predictions.get(model), row.label) {
                (Some(RowPrediction::Value(predicted)), Label::Value(target)) => Some(*predicted < target),
                (Some(RowPrediction::Class { .. }), _) => Some(false),
                _ => None,
            },
        });
        let levels = (0..plan.families.len()).map(|at| row.levels.get(at).copied().unwrap_or_default());
        let text = |at: usize| {
            row.cells
                .get(at)
                .map(|cell| cell.trim())
                .filter(|cell| !cell.is_empty())
        };
        let cells = plan
            .columns
            .iter()
            .zip(&mut self.codes)
            .map(|(column, codes)| match column.source {
                ColumnSource::Number(at) => row.numbers.get(at).copied(),
                ColumnSource::NumericCell(at) => text(at)?.parse().ok(),
                ColumnSource::Category(at) => Some(code(codes, text(at)?) as f64),
            });
        store(&mut self.cells, slot, cells.map(|cell| cell.unwrap_or(f64::NAN)));
        store(&mut self.outcomes, slot, outcomes);
        store(&mut self.levels, slot, levels);
        let sampled = SampledRow {
            origin,
            class,
            value: match row.label {
                Label::Value(value) => value,
                _ => f64::NAN,
            },
            slot,
        };
        store(&mut self.rows, slot, std::iter::once(sampled));
    }

    /// Sorts the rows by person. Returns the partitions of each family or column, the model's own before the data's deciles. Columns
    /// whose values cannot be compared, or would give meaningless findings, are added to the plan's untested ones.
    pub(super) fn partition(&mut self, plan: &mut ConditionPlan) -> Vec<Vec<Partition>> {
        self.rows.sort_by_key(|row| row.origin.person);
        let mut inputs = Vec::new();
        for (at, family) in plan.families.iter().enumerate() {
            let levels = self.column(&self.levels, at).into_iter().map(LevelSet::iter);
            inputs.push(vec![Partition::new(family.clone(), levels)]);
        }
        let labels = Vec::from_iter(self.rows.iter().map(|row| row.value));
        let terms = self.terms_of(&labels, plan);
        for (at, (column, codes)) in plan.columns.iter().zip(&self.codes).enumerate() {
            let values = self.column(&self.cells, at);
            let mut partitions = match column.source {
                ColumnSource::Category(_) => Vec::from_iter(by_string(&column.levels, codes, &values)),
                _ => by_number(column, &values),
            };
            let is_meaningless = || match column.source {
                ColumnSource::Category(_) => screening::are_all_rare(&values, STRINGS_MAX),
                _ => {
                    terms.contains(&at)
                        || screening::are_serial(&values)
                        || screening::restates_value(&labels, &values)
                }
            };
            let restates_class =
                |own: &Partition| !plan.classes.is_empty() && screening::restates_class(&self.rows, own);
            if !column.is_input && (is_meaningless() || partitions.iter().any(restates_class)) {
                partitions.clear();
            }
            if !partitions.iter().any(Partition::splits_values) {
                plan.untested.push(column.levels.name.clone());
            }
            inputs.push(partitions);
        }
        inputs
    }

    /// By row.
    pub(super) fn outcomes(&self, model: usize) -> Vec<Outcome> {
        self.column(&self.outcomes, model)
    }

    /// The columns, other than inputs, that add up to a numeric label.
    fn terms_of(&self, labels: &[f64], plan: &ConditionPlan) -> Vec<usize> {
        let has_values = labels.iter().all(|label| label.is_finite());
        let may_be_term =
            |own: &TestedColumn| !own.is_input && !matches!(own.source, ColumnSource::Category(_));
        let columns = plan
            .columns
            .iter()
            .enumerate()
            .filter(|(_, own)| has_values && may_be_term(own));
        let columns = columns.map(|(at, _)| (at, self.column(&self.cells, at)));
        screening::terms_of(labels, &Vec::from_iter(columns.take(screening::TERM_COLUMNS_MAX)))
    }

    fn column<T: Copy>(&self, matrix: &[T], at: usize) -> Vec<T> {
        let width = matrix.len() / self.rows.len().max(1);
        let mut column = Vec::with_capacity(self.rows.len());
        column.extend(
            self.rows
                .iter()
                .filter_map(|row| matrix.get(row.slot * width + at).copied()),
        );
        column
    }
}

/// A number from 0 to below 1 that looks random: `SplitMix64` at this position.
pub(super) fn uniform(position: u64) -> f64 {
    (mixed(position) >> 11) as f64 / (1_u64 << 53) as f64
}

/// Replaces a row of a matrix, or appends it.
fn store<T>(matrix: &mut Vec<T>, slot: usize, row: impl ExactSizeIterator<Item = T>) {
    match matrix.get_mut(slot * row.len()..(slot + 1) * row.len()) {
        Some(old) => old.iter_mut().zip(row).for_each(|(old, new)| *old = new),
        None => matrix.extend(row),
    }
}

/// Strings beyond the limits, and those that cannot be printed, share the code [`STRINGS_MAX`].
fn code(codes: &mut FxHashMap<String, usize>, text: &str) -> usize {
    let next = codes.len();
    match codes.get(text) {
        Some(code) => *code,
        None if next == STRINGS_MAX || text.len() > STRING_BYTES_MAX || text.contains(is_obeyed) => {
            STRINGS_MAX
        }
        None => *codes.entry(text.to_owned()).or_insert(next),
    }
}

/// The model's categories, and the data's frequent ones. If a column has too many strings, the known ones are only the earliest.
fn by_string(stated: &ColumnLevels, codes: &FxHashMap<String, usize>, values: &[f64]) -> Option<Partition> {
    let rows = values
        .iter()
        .map(|value| (!value.is_nan()).then(|| to_usize(*value)));
    let mut counts: FxHashMap<usize, u32> = FxHashMap::default();
    rows.clone()
        .flatten()
        .for_each(|code| *counts.entry(code).or_default() += 1);
    let count = |code: &usize| counts.get(code).copied().unwrap_or(0);
    let mut chosen = Vec::from_iter(codes.iter().filter(|(name, code)| {
        stated.categories.contains(name)
            || codes.len() < STRINGS_MAX && f64::from(count(code)) >= CELL_RECORDS_MIN
    }));
    chosen.sort_by_key(|&(name, code)| (Reverse(count(code)), name));
    chosen.truncate(CATEGORIES_MAX);
    let places: FxHashMap<usize, usize> = chosen.iter().map(|(_, code)| **code).zip(0..).collect();
    let other = chosen.len();
    let family = ConditionFamily::Column(ColumnLevels {
        name: stated.name.clone(),
        categories: chosen.into_iter().map(|(name, _)| name.clone()).collect(),
        edges_micro: Vec::new(),
    });
    let level =
        |code: Option<usize>| [code.map_or(other + 1, |code| places.get(&code).copied().unwrap_or(other))];
    (other > 0).then(|| Partition::new(family, rows.map(level)))
}

/// The model's levels, and the data's deciles unless its categories cover the values.
fn by_number(column: &TestedColumn, values: &[f64]) -> Vec<Partition> {
    let stated = &column.levels;
    let ranges = |edges_micro: Vec<i64>, is_fp32: bool| {
        let edges = Vec::from_iter(
            edges_micro
                .iter()
                .map(|edge| narrowed(Micro(*edge).to_f64(), is_fp32)),
        );
        let level = |value: &f64| match narrowed(*value, is_fp32) {
            value if value.is_nan() => [edges.len() + 1],
            value => [edges.iter().filter(|edge| **edge <= value).count()],
        };
        let levels = ColumnLevels {
            name: stated.name.clone(),
            categories: Vec::new(),
            edges_micro,
        };
        let mut own = Partition::new(ConditionFamily::Column(levels), values.iter().map(level));
        own.sole_values = own.levels.iter().map(|rows| sole_value(rows, values)).collect();
        own
    };
    let mut partitions = Vec::new();
    if !stated.categories.is_empty() {
        let other = stated.categories.len();
        let levels = values.iter().map(|value| {
            let is_same = |own: f64| narrowed(own, column.is_fp32) == narrowed(*value, column.is_fp32);
            let listed = column.values.iter().rposition(|own| own.is_some_and(is_same));
            [listed.unwrap_or(other + usize::from(value.is_nan()))]
        });
        let categories = Partition::new(ConditionFamily::Column(stated.clone()), levels);
        let others = categories.levels.get(other).map_or(0.0, RowSet::count);
        if others < CELL_RECORDS_MIN.min(values.len() as f64) {
            return vec![categories];
        }
        partitions.extend((others < values.len() as f64).then_some(categories));
    } else if !stated.edges_micro.is_empty() {
        partitions.push(ranges(stated.edges_micro.clone(), column.is_fp32));
    }
    let edges = deciles(values);
    if partitions.is_empty() || edges.iter().any(|edge| !stated.edges_micro.contains(edge)) {
        partitions.push(ranges(edges, false));
    }
    partitions
}

/// A number as a model gets it.
#[expect(clippy::cast_possible_truncation, reason = "rounding is meant")]
fn narrowed(value: f64, is_fp32: bool) -> f64 {
    if is_fp32 { f64::from(value as f32) } else { value }
}

/// The value that all these rows have, if six decimals state it.
fn sole_value(rows: &RowSet, values: &[f64]) -> Option<f64> {
    let is_member = |row: &usize| {
        rows.0
            .get(row / 64)
            .is_some_and(|word| (word >> (row % 64)) & 1 == 1)
    };
    let start = 64 * rows.0.iter().position(|word| *word != 0)?;
    let mut own = (start..values.len())
        .filter(is_member)
        .filter_map(|row| values.get(row).copied());
    let first = own
        .next()
        .filter(|value| Micro::from_f64(*value).to_f64() == *value)?;
    own.all(|value| value == first).then_some(first)
}

/// Rounded edges in millionths. A value that many rows have gets its own range, so a column of 0 and 1 has the edge 1.
pub(super) fn deciles(values: &[f64]) -> Vec<i64> {
    // A fixed stride could follow a period of the rows.
    let rate = QUANTILE_VALUES as f64 / values.len() as f64;
    let drawn = (0..)
        .zip(values)
        .filter(|(at, value)| uniform(*at) < rate && value.is_finite());
    let mut sorted = Vec::from_iter(drawn.map(|(_, value)| *value));
    sorted.sort_unstable_by(f64::total_cmp);
    let mut edges = Vec::new();
    for value in (1..10).filter_map(|tenth| sorted.get(tenth * sorted.len() / 10)) {
        let start = sorted.partition_point(|other| other < value);
        let end = sorted.partition_point(|other| other <= value);
        edges.extend(rounded(&sorted, start));
        if end - start >= sorted.len() / 10 {
            edges.extend(rounded(&sorted, end));
        }
    }
    edges.sort_unstable();
    edges.dedup();
    edges
}

/// An edge before the value at `start`, with as few digits as move at most 1% of the `sorted` values into another range.
fn rounded(sorted: &[f64], start: usize) -> Option<i64> {
    let value = sorted.get(start).filter(|_| start > 0)?;
    let fits = |edge: &Micro| {
        let count = sorted.partition_point(|value| *value < edge.to_f64());
        (1..sorted.len()).contains(&count) && count.abs_diff(start) <= sorted.len() / 100
    };
    let shortened = (1..15).filter_map(|decimals| format!("{value:.decimals$e}").parse().ok());
    // In single precision, 0.7 is slightly less than the edge 0.7.
    let mut candidates = shortened.chain([value - 1e-6]).map(Micro::from_f64);
    candidates.find(fits).map(|edge| edge.0)
}
