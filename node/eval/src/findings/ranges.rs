//! Adds the ranges of a local table's numeric columns to its conditions.
//!
//! The edges are the terciles of the first records, which a private task could not use. They do not depend on any score, so the
//! test and its correction for the number of conditions hold as for public edges.

use fieldmark_fl::findings::ExactTables;
use fieldmark_fl::interval::Micro;
use fieldmark_protocol::task::{ConditionFamily, Conditions, LevelSet};

/// Most columns that get ranges. Each adds three tests to the correction.
const COLUMNS_MAX: usize = 16;
/// The number of records from which the edges are computed.
const SAMPLE_RECORDS: usize = 10_000;

/// A numeric column.
#[derive(Debug)]
pub struct RangeColumn {
    pub name: String,
    /// Its index among a record's numbers.
    pub index: usize,
}

/// A record that is not counted yet.
#[derive(Debug)]
struct Pending {
    levels: Vec<LevelSet>,
    /// One for each of the columns.
    values: [f64; COLUMNS_MAX],
    scores: Vec<f64>,
}

/// The scores of each model by condition.
#[derive(Debug)]
pub(super) struct Tables {
    conditions: Conditions,
    columns: Vec<RangeColumn>,
    /// For each of the last families, the position of its column in `columns`, and its edges. A missing edge is NaN.
    ranged: Vec<(usize, [f64; 2])>,
    /// The columns whose values no edge can separate.
    unsplit: Vec<String>,
    /// The records that wait for the edges; `None` once those are fixed.
    pending: Option<Vec<Pending>>,
    /// The record that stands for each person so far.
    by_person: Vec<Pending>,
    by_model: Vec<ExactTables>,
    /// A buffer for the levels of one record.
    levels: Vec<LevelSet>,
}

impl Tables {
    pub(super) fn new(conditions: Conditions, mut columns: Vec<RangeColumn>, models: usize) -> Self {
        columns.truncate(COLUMNS_MAX);
        Self {
            ranged: Vec::new(),
            unsplit: Vec::new(),
            by_person: Vec::new(),
            pending: (!columns.is_empty()).then(Vec::new),
            by_model: vec![ExactTables::new(&conditions); models],
            levels: Vec::new(),
            conditions,
            columns,
        }
    }

    /// Adds a record from its levels in the given families, its numbers, and each model's score. Persons are numbered from 0 as
    /// they appear, and a person's record replaces their earlier one.
    pub(super) fn add(
        &mut self,
        person: Option<usize>,
        levels: &[LevelSet],
        numbers: &[f64],
        scores: &[f64],
    ) {
        let mut values = [f64::NAN; COLUMNS_MAX];
        for (own, column) in values.iter_mut().zip(&self.columns) {
            *own = numbers.get(column.index).copied().unwrap_or(f64::NAN);
        }
        if person.is_none() && self.pending.is_none() {
            return self.count(levels, &values, scores);
        }
        let record = Pending {
            levels: levels.to_vec(),
            values,
            scores: scores.to_vec(),
        };
        match person.map(|person| self.by_person.get_mut(person)) {
            Some(Some(earlier)) => *earlier = record,
            Some(None) => self.by_person.push(record),
            None => self.push(record),
        }
    }

    /// All conditions, the tables of each model, and the columns that could not be split.
    pub(super) fn finish(mut self) -> (Conditions, Vec<ExactTables>, Vec<String>) {
        for record in std::mem::take(&mut self.by_person) {
            self.push(record);
        }
        self.fix_edges();
        (self.conditions, self.by_model, self.unsplit)
    }

    fn push(&mut self, record: Pending) {
        let Some(pending) = &mut self.pending else {
            return self.count(&record.levels, &record.values, &record.scores);
        };
        pending.push(record);
        if pending.len() == SAMPLE_RECORDS {
            self.fix_edges();
        }
    }

    fn fix_edges(&mut self) {
        let Some(pending) = self.pending.take() else {
            return;
        };
        for (at, column) in self.columns.iter().enumerate() {
            let edges = terciles(pending.iter().filter_map(|record| record.values.get(at).copied()));
            let Some(edges) = edges else {
                self.unsplit.push(column.name.clone());
                continue;
            };
            if !edges.is_empty() {
                let edge = |at: usize| edges.get(at).map_or(f64::NAN, |edge| Micro(*edge).to_f64());
                self.ranged.push((at, [edge(0), edge(1)]));
                self.conditions
                    .families
                    .push(ConditionFamily::of_column(&column.name, edges));
            }
        }
        self.by_model.fill(ExactTables::new(&self.conditions));
        for record in &pending {
            self.count(&record.levels, &record.values, &record.scores);
        }
    }

    fn count(&mut self, levels: &[LevelSet], values: &[f64], scores: &[f64]) {
        let given = self.conditions.families.len() - self.ranged.len();
        self.levels.clear();
        self.levels.extend_from_slice(levels);
        self.levels.resize(given, LevelSet::default());
        let mut ranges = [usize::MAX; COLUMNS_MAX];
        for (range, (at, [low, high])) in ranges.iter_mut().zip(&self.ranged) {
            if let Some(value) = values.get(*at).filter(|value| !value.is_nan()) {
                *range = usize::from(low <= value) + usize::from(high <= value);
            }
        }
        for (table, score) in self.by_model.iter_mut().zip(scores) {
            table.add_with_ranges(&self.levels, &ranges, *score);
        }
    }
}

/// Up to two edges in millionths. Each lies above the values of the range before it, so a column of 0 and 1 gets the edge 1, and a
/// value that most records have gets its own range. `None` if the values differ, but no edge can separate them.
fn terciles(values: impl Iterator<Item = f64>) -> Option<Vec<i64>> {
    let mut values = Vec::from_iter(values.filter(|value| value.is_finite()));
    values.sort_by(f64::total_cmp);
    let above = |at: usize| match values.get(at) {
        Some(own) => values.partition_point(|value| value <= own),
        None => at,
    };
    let first = above(0).max(values.len() / 3);
    let second = above(first).max(2 * values.len() / 3);
    let edge = |start: usize| rounded(&values, *values.get(start)?);
    let mut edges = Vec::from_iter(edge(first));
    if edges.is_empty() || second > first + values.len() / 100 {
        edges.extend(edge(second));
    }
    edges.dedup();
    (!edges.is_empty() || values.first() == values.last()).then_some(edges)
}

/// An edge near `value` with as few digits as move at most 1% of the `sorted` values into another range.
fn rounded(sorted: &[f64], value: f64) -> Option<i64> {
    let below = |edge: f64| sorted.partition_point(|value| *value < edge);
    let fits = |edge: &Micro| {
        let count = below(edge.to_f64());
        (1..sorted.len()).contains(&count) && count.abs_diff(below(value)) <= sorted.len() / 100
    };
    let shortened = (3..15).filter_map(|decimals| format!("{value:.decimals$e}").parse().ok());
    // In single precision, 0.7 is slightly less than the edge 0.7.
    let mut candidates = shortened.chain([value - 1e-6]).map(Micro::from_f64);
    candidates.find(fits).map(|edge| edge.0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::named_findings;

    #[test]
    fn edges_are_rounded_terciles_above_the_minimum() {
        let edges = |values: &[f64]| terciles(values.iter().copied()).unwrap();
        let evenly = |from: f64, step: f64| Vec::from_iter((0..900).map(|at| from + step * f64::from(at)));
        assert_eq!(edges(&[9.0, f64::NAN, 1.234_56, -1.0]), [1_234_560, 9_000_000]);
        assert_eq!(edges(&evenly(0.000_01, 0.1)), [30_000_000, 60_000_000]);
        assert_eq!(edges(&[0.0, 0.0, 0.0, 0.0, 0.0, 1.0]), [1_000_000]);
        assert_eq!(edges(&[-1.0, 0.0, 0.0, 0.0, 0.0, 0.0, 1.0]), [0, 1_000_000]);
        assert_eq!(
            edges(&[10_001.0, 10_002.0, 10_003.0]),
            [10_002_000_000, 10_003_000_000]
        );
        assert_eq!(edges(&[0.0, f64::from(0.7_f32)]), [699_999]);
        assert_eq!(
            edges(&evenly(1.7e9, 100.0)),
            [1_700_030_000_000_000, 1_700_060_000_000_000]
        );
        assert_eq!(
            edges(&[vec![0.0; 8_100], evenly(1.0, 100.0)].concat()),
            [1_000_000]
        );
        assert_eq!(
            edges(&[vec![0.0; 8_100], vec![1e-10], evenly(1.0, 100.0)].concat()),
            [1_000_000]
        );
        assert!(edges(&[7.0; 5]).is_empty() && edges(&[]).is_empty());
        assert_eq!(terciles(evenly(1e-10, 1e-10).into_iter()), None);
    }

    #[test]
    fn a_failing_range_is_found_before_and_after_the_sample_ends() {
        for records in [900, 12_000] {
            let column = |name: &str, index| RangeColumn {
                name: name.to_owned(),
                index,
            };
            let columns = vec![column("constant", 0), column("age", 2)];
            let mut tables = Tables::new(Conditions::default(), columns, 1);
            for record in 0..records {
                let age = [20.0, 40.0, 40.0, 60.0, 60.0][record % 5];
                tables.add(None, &[], &[1.0, 0.0, age], &[if age < 60.0 { 1.0 } else { 0.5 }]);
            }
            let (conditions, tables, _) = tables.finish();
            let scores = tables[0].scores().unwrap();
            let findings = named_findings(&scores, &conditions, "accuracy");
            let findings = findings
                .iter()
                .map(|found| (found.condition.as_str(), found.share, found.value));
            assert_eq!(
                Vec::from_iter(findings),
                [("rows with 'age' 60 or more", 0.4, 0.5)]
            );
            assert_eq!(scores.tested, 3);
        }
    }
}
