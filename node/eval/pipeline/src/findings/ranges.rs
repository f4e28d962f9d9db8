//! Adds the ranges of a local table's numeric columns to its conditions.
//!
//! The edges are the terciles of the first records, which a private task could not use. They do not depend on any score, so the
//! test and its correction for the number of conditions hold as for public edges.

use fieldmark_fl::findings::ExactTables;
use fieldmark_fl::interval::Micro;
use fieldmark_node_data::alike;
use fieldmark_prediction::Signature;
use fieldmark_protocol::task::{ConditionFamily, Conditions, Feature, LevelSet};

/// Most columns that get ranges. Each adds three tests to the correction.
const COLUMNS_MAX: usize = 16;
/// This many columns that a model does not name are taken for pixels or an embedding.
const VECTOR_COLUMNS_MIN: usize = 64;
/// The number of records from which the edges are computed.
const SAMPLE_RECORDS: usize = 10_000;

/// A numeric column.
pub(super) struct Column {
    name: String,
    /// Its index among a record's numbers.
    index: usize,
}

/// A record that is not counted yet.
struct Pending {
    levels: Vec<LevelSet>,
    /// One for each of the columns.
    values: [f64; COLUMNS_MAX],
    scores: Vec<f64>,
}

/// The scores of each model by condition.
pub(super) struct Tables {
    conditions: Conditions,
    columns: Vec<Column>,
    /// For each of the last families, the position of its column in `columns`.
    ranged: Vec<usize>,
    /// The records that wait for the edges; `None` once those are fixed.
    pending: Option<Vec<Pending>>,
    /// The record that stands for each person so far.
    by_person: Vec<Pending>,
    by_model: Vec<ExactTables>,
    /// A buffer for the levels of one record.
    levels: Vec<LevelSet>,
}

/// The first of a dataset's `numeric` columns that the model names, or of all if it names none.
pub(super) fn columns(numeric: &[String], model: &Signature) -> Vec<Column> {
    let mut names = model.columns();
    names.extend(model.inputs.iter().map(|input| input.name.clone()));
    let is_named = |name: &String| names.iter().any(|own| alike(own, name));
    let takes_all = numeric.len() < VECTOR_COLUMNS_MIN && !numeric.iter().any(is_named);
    let taken = numeric
        .iter()
        .enumerate()
        .filter(|(_, name)| takes_all || is_named(name));
    let column = |(index, name): (usize, &String)| Column {
        name: name.clone(),
        index,
    };
    taken.take(COLUMNS_MAX).map(column).collect()
}

impl Tables {
    pub(super) fn new(conditions: Conditions, columns: Vec<Column>, models: usize) -> Self {
        Self {
            ranged: Vec::new(),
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

    /// All conditions, and the tables of each model.
    pub(super) fn finish(mut self) -> (Conditions, Vec<ExactTables>) {
        for record in std::mem::take(&mut self.by_person) {
            self.push(record);
        }
        self.fix_edges();
        (self.conditions, self.by_model)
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
            if !edges.is_empty() {
                self.conditions
                    .families
                    .push(ConditionFamily::of_column(&column.name, edges));
                self.ranged.push(at);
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
        for (at, family) in self
            .ranged
            .iter()
            .zip(self.conditions.families.iter().skip(given))
        {
            let value = values.get(*at).copied().unwrap_or(f64::NAN);
            self.levels.push(family.levels_of(&Feature::Number(value)));
        }
        for (table, score) in self.by_model.iter_mut().zip(scores) {
            table.add(&self.levels, *score);
        }
    }
}

/// Up to two edges in millionths, with four significant digits. Each is above the minimum, so a column of 0 and 1 gets the edge 1.
fn terciles(values: impl Iterator<Item = f64>) -> Vec<i64> {
    let mut values = Vec::from_iter(values.filter(|value| value.is_finite()));
    values.sort_by(f64::total_cmp);
    let edge = |third: usize| {
        let minimum = values.first()?;
        let above = values.partition_point(|value| value <= minimum);
        let value = values.get(above.max(third * values.len() / 3))?;
        let edge = Micro::from_f64(format!("{value:.3e}").parse().ok()?);
        (edge.to_f64() > *minimum).then_some(edge.0)
    };
    let mut edges = Vec::from_iter([1, 2].into_iter().filter_map(edge));
    edges.dedup();
    edges
}

#[cfg(test)]
mod tests {
    use fieldmark_eval::named_findings;

    use super::*;

    #[test]
    fn edges_are_rounded_terciles_above_the_minimum() {
        let edges = |values: &[f64]| terciles(values.iter().copied());
        assert_eq!(edges(&[9.0, f64::NAN, 1.234_56, -1.0]), [1_235_000, 9_000_000]);
        assert_eq!(edges(&[0.0, 0.0, 0.0, 0.0, 0.0, 1.0]), [1_000_000]);
        assert!(edges(&[7.0; 5]).is_empty() && edges(&[]).is_empty());
    }

    #[test]
    fn a_failing_range_is_found_before_and_after_the_sample_ends() {
        for records in [900, 12_000] {
            let column = |name: &str, index| Column {
                name: name.to_owned(),
                index,
            };
            let columns = vec![column("constant", 0), column("age", 2)];
            let mut tables = Tables::new(Conditions::default(), columns, 1);
            for record in 0..records {
                let age = [20.0, 40.0, 40.0, 60.0, 60.0][record % 5];
                tables.add(None, &[], &[1.0, 0.0, age], &[if age < 60.0 { 1.0 } else { 0.5 }]);
            }
            let (conditions, tables) = tables.finish();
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
