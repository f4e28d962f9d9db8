//! Recognises, by their values, the columns whose findings would mean nothing: identifiers, and restatements of the label.
//!
//! No rule reads a model's scores, so the tests of the remaining columns keep their level.

use fieldmark_fl::cast::to_usize;
use fieldmark_fl::interval::CELL_RECORDS_MIN;
use rustc_hash::{FxHashMap, FxHashSet};

use super::reservoir::{CATEGORIES_MAX, Partition, SampledRow, uniform};

/// Whole numbers identify rows if none repeats, although chance would give this many repeats.
const EXPECTED_REPEATS_MIN: f64 = 10.0;
/// A column restates the class if it leaves at most this fraction of the errors of the majority-class baseline.
const BASELINE_ERRORS_MAX: f64 = 0.01;
/// A column restates a numeric label from this rank correlation (Somers' D), which is estimated from so many pairs of rows.
const RANK_CORRELATION_MIN: f64 = 0.95;
const PAIRS: u64 = 2048;
/// Most columns among which the terms of the label are searched, and most terms.
pub(super) const TERM_COLUMNS_MAX: usize = 32;
const TERMS_MAX: usize = 3;
/// Terms add up to the label within this fraction of its mean absolute deviation, which allows for rounding.
const SUM_TOLERANCE: f64 = 1e-3;

type ClassCounts = FxHashMap<Option<usize>, u32>;

/// Whether every string is rare, as ids, dates and free text are.
pub(super) fn are_all_rare(codes: &[f64], overflow: usize) -> bool {
    let mut counts = vec![0_usize; overflow];
    let filled = codes.iter().filter(|code| !code.is_nan());
    for code in filled.clone() {
        counts
            .get_mut(to_usize(*code))
            .into_iter()
            .for_each(|count| *count += 1);
    }
    counts.into_iter().max().unwrap_or(0) * CATEGORIES_MAX < filled.count()
}

/// Whether the values are serial numbers, or a sample of them.
pub(super) fn are_serial(values: &[f64]) -> bool {
    let mut seen = FxHashSet::default();
    let is_new = |value: &f64| value.fract() == 0.0 && seen.insert(value.to_bits());
    let end = |pick: fn(f64, f64) -> f64| values.iter().copied().fold(f64::NAN, pick);
    values.iter().all(is_new)
        && (values.len() as f64).powi(2) >= 2.0 * EXPECTED_REPEATS_MIN * (end(f64::max) - end(f64::min))
}

/// Whether the levels of a column give away the class of nearly every row.
pub(super) fn restates_class(rows: &[SampledRow], partition: &Partition) -> bool {
    let minority = |counts: &ClassCounts| {
        f64::from(counts.values().sum::<u32>() - counts.values().max().copied().unwrap_or(0))
    };
    let mut all = ClassCounts::default();
    let mut errors = 0.0;
    for level in &partition.levels {
        let mut own = ClassCounts::default();
        level.for_each(|at| {
            let class = rows.get(at).and_then(|row| row.class);
            *own.entry(class).or_default() += 1;
            *all.entry(class).or_default() += 1;
        });
        errors += minority(&own);
    }
    all.len() > 1 && errors <= BASELINE_ERRORS_MAX * minority(&all)
}

/// Whether a column orders the rows as their numeric label does, or in reverse.
pub(super) fn restates_value(labels: &[f64], values: &[f64]) -> bool {
    let row = |position: u64| {
        let at = to_usize(uniform(position) * labels.len() as f64);
        labels.get(at).zip(values.get(at))
    };
    let (mut pairs, mut concordance) = (0.0, 0.0_f64);
    for ((label, value), (other_label, other)) in (0..PAIRS).filter_map(|at| row(2 * at).zip(row(2 * at + 1)))
    {
        let product = (label - other_label) * (value - other);
        if label != other_label && !product.is_nan() {
            pairs += 1.0;
            concordance += f64::from(product > 0.0) - f64::from(product < 0.0);
        }
    }
    pairs >= CELL_RECORDS_MIN && concordance.abs() >= RANK_CORRELATION_MIN * pairs
}

/// The fewest columns whose sum or difference is the numeric label in every row, such as two kinds of customers beside their total.
/// Each column comes with its index.
pub(super) fn terms_of(labels: &[f64], columns: &[(usize, Vec<f64>)]) -> Vec<usize> {
    let mean = labels.iter().sum::<f64>() / labels.len() as f64;
    let deviation = labels.iter().map(|label| (label - mean).abs()).sum::<f64>() / labels.len() as f64;
    let mut sum = LabelSum {
        labels,
        tolerance: SUM_TOLERANCE * deviation,
        terms: Vec::new(),
    };
    let is_found = deviation > 0.0 && (2..=TERMS_MAX).any(|count| sum.complete(columns, count));
    Vec::from_iter(sum.terms.iter().filter(|_| is_found).map(|term| term.column))
}

/// A search for the terms of the label.
struct LabelSum<'v> {
    labels: &'v [f64],
    tolerance: f64,
    terms: Vec<Term<'v>>,
}

struct Term<'v> {
    column: usize,
    sign: f64,
    values: &'v [f64],
}

impl<'v> LabelSum<'v> {
    /// Whether `count` more of these columns complete the sum. If so, they stay among the terms.
    fn complete(&mut self, mut columns: &'v [(usize, Vec<f64>)], count: usize) -> bool {
        if count == 0 {
            return self.is_exact();
        }
        while let Some(((column, values), rest)) = columns.split_first() {
            for sign in [1.0, -1.0] {
                self.terms.push(Term {
                    column: *column,
                    sign,
                    values,
                });
                if self.complete(rest, count - 1) {
                    return true;
                }
                self.terms.pop();
            }
            columns = rest;
        }
        false
    }

    /// A missing term counts as 0.
    fn is_exact(&self) -> bool {
        self.labels.iter().enumerate().all(|(row, label)| {
            let terms = self
                .terms
                .iter()
                .filter_map(|term| Some(term.sign * term.values.get(row)?));
            (terms.filter(|term| !term.is_nan()).sum::<f64>() - label).abs() <= self.tolerance
        })
    }
}
