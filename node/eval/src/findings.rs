//! The conditions under which a model fails: their names on a leaderboard, and the search for them in local rows.
//!
//! True classes are tested on all rows. All other conditions are searched in a random sample of bounded size, so that memory and time
//! do not grow with the rows, and their order does not matter.

use fieldmark_fl::registry::Observation;
use fieldmark_protocol::task::{ColumnLevels, ConditionFamily};
use fieldmark_results::{ConditionsTested, Finding, Verdicts};
use fieldmark_scorers::ABSOLUTE_ERROR;

use self::report::Report;
use self::reservoir::Reservoir;
use self::search::{Search, Segment};
use self::tally::{Origin, Tally};
use crate::{Label, LabelMargins, RecordInfo, Row, RowPrediction, Scope};

mod named;
mod outputs;
mod report;
mod reservoir;
mod screening;
mod search;
mod tally;
#[cfg(test)]
mod tests;
mod verdicts;

pub use named::{conditions_tested, error_cap, named_findings, named_score};
pub use verdicts::{PairedCondition, verdict_after_gain, verdicts};

/// The conditions that an analysis tests.
#[derive(Debug, Default)]
pub struct ConditionPlan {
    /// The true classes in the order of their codes; empty unless they are conditions.
    pub classes: Vec<String>,
    /// The families of [`Row::levels`].
    pub families: Vec<ConditionFamily>,
    /// The most important first. Those beyond [`Self::COLUMNS_MAX`] are not tested.
    pub columns: Vec<TestedColumn>,
    /// Further columns, which are not tested.
    pub untested: Vec<String>,
    /// The display name of the per-record score.
    pub score: String,
    /// For each model, the index of its parent; may be empty.
    pub parents: Vec<Option<usize>>,
}

impl ConditionPlan {
    /// Most columns that are tested.
    pub const COLUMNS_MAX: usize = 256;

    /// The true class alone, for predictions whose inputs are not known.
    #[must_use]
    pub fn of_classes(classes: &[String], score: &str) -> Self {
        Self {
            classes: classes.to_vec(),
            score: score.to_owned(),
            ..Self::default()
        }
    }
}

/// A column whose values are conditions.
#[derive(Debug)]
pub struct TestedColumn {
    /// Its name, and any levels that a model gives it. The data's own are added.
    pub levels: ColumnLevels,
    /// The number that a row has for each of those categories, such as 1 for `Yes`.
    pub values: Vec<Option<f64>>,
    /// Whether numbers are compared with those levels in single precision, as the model gets them.
    pub is_fp32: bool,
    /// Whether a model is known to take it. Any other column is not tested if its values identify rows or restate the label.
    pub is_input: bool,
    pub source: ColumnSource,
}

impl TestedColumn {
    /// A column that is not known to be an input. All its levels come from the data.
    #[must_use]
    pub fn other(name: &str, source: ColumnSource) -> Self {
        Self {
            levels: ColumnLevels {
                name: name.to_owned(),
                ..ColumnLevels::default()
            },
            values: Vec::new(),
            is_fp32: false,
            is_input: false,
            source,
        }
    }
}

/// Where a row has a column's value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ColumnSource {
    /// At this index of [`Row::numbers`].
    Number(usize),
    /// A number at this index of [`Row::cells`].
    NumericCell(usize),
    /// A category at this index of [`Row::cells`].
    Category(usize),
}

/// Collects the scores of each model by condition. Its memory grows only with the number of persons.
#[derive(Debug)]
pub(crate) struct ByCondition {
    plan: ConditionPlan,
    /// Names of the models.
    models: Vec<String>,
    is_regression: bool,
    positive: Option<String>,
    /// The names of all codes: the true classes, and then those that were only predicted.
    codes: Vec<String>,
    /// By model.
    totals: Vec<Totals>,
    sample: Reservoir,
    /// Of the current record.
    origin: Origin,
}

/// One model's losses, or a regressor's errors, on all rows.
#[derive(Debug, Clone)]
struct Totals {
    all: Tally,
    by_class: Vec<Tally>,
    outputs: outputs::Outputs,
}

/// What was found for one model.
#[derive(Debug, Default)]
pub(crate) struct ModelFindings {
    pub(crate) findings: Vec<Finding>,
    pub(crate) conditions_scored: Option<usize>,
    pub(crate) detectable_drop: Option<f64>,
    pub(crate) tested: Option<ConditionsTested>,
    pub(crate) verdicts: Option<Verdicts>,
    /// The rows of each finding.
    segments: Vec<Segment>,
}

impl ByCondition {
    pub(crate) fn new(mut plan: ConditionPlan, scope: &Scope) -> Self {
        let surplus = plan
            .columns
            .drain(plan.columns.len().min(ConditionPlan::COLUMNS_MAX)..);
        plan.untested.extend(surplus.map(|column| column.levels.name));
        let is_regression = scope.score == ABSOLUTE_ERROR.name;
        if is_regression || plan.classes.len() < 2 {
            plan.classes.clear();
        }
        let totals = Totals {
            all: Tally::default(),
            by_class: vec![Tally::default(); plan.classes.len()],
            outputs: outputs::Outputs::default(),
        };
        Self {
            positive: scope.plan.as_ref().and_then(|own| own.summary.positive.clone()),
            codes: plan.classes.clone(),
            totals: vec![totals; scope.models.len()],
            models: scope.models.clone(),
            sample: Reservoir::new(&plan),
            origin: Origin {
                person: None,
                weight: 1.0,
            },
            is_regression,
            plan,
        }
    }

    pub(crate) fn begin(&mut self, record: RecordInfo<'_>) {
        self.origin = Origin {
            person: record
                .person
                .map(|person| u128::from_le_bytes(*person.as_bytes())),
            weight: record.weight.unwrap_or(1.0),
        };
    }

    pub(crate) fn add(&mut self, row: &Row<'_>) {
        let class = match row.label {
            Label::Class(code) => Some(usize::from(code)),
            _ => None,
        };
        for (model, (totals, &score)) in self.totals.iter_mut().zip(row.scores).enumerate() {
            let loss = if self.is_regression {
                score
            } else {
                1.0 - score.clamp(0.0, 1.0)
            };
            totals.all.add(self.origin, loss);
            if let Some(own) = class.and_then(|class| totals.by_class.get_mut(class)) {
                own.add(self.origin, loss);
            }
            for (name, counts) in row.entities.get(model).into_iter().flatten() {
                totals.outputs.add_entities(self.origin, name, *counts);
            }
            if let Some(claim) = row.observations.get(model).and_then(Observation::claim) {
                totals.outputs.add_claim(self.origin, claim);
            }
            if let (Some(class), Some(RowPrediction::Class { code, .. })) =
                (class, row.predictions.get(model))
                && score == 0.0
                && class != usize::from(*code)
            {
                totals.outputs.add_mistake(self.origin, class, *code);
            }
        }
        if self.origin.weight > 0.0 {
            self.sample.add(&self.plan, self.origin, class, row);
        }
    }

    /// Takes the names of all codes, which are known only after the last row.
    pub(crate) fn naming(mut self, codes: &[String]) -> Self {
        self.codes = codes.to_vec();
        self
    }

    /// By model.
    pub(crate) fn finish(mut self, margins: &LabelMargins, notes: &mut Vec<String>) -> Vec<ModelFindings> {
        let inputs = self.sample.partition(&mut self.plan);
        let sampled = self.sample.rows.len() as u64;
        if (1..self.sample.seen).contains(&sampled) {
            notes.push(format!(
                "findings about the inputs are computed from a random sample of {sampled} records"
            ));
        }
        let totals = std::mem::take(&mut self.totals).into_iter().enumerate();
        let of_model = |(model, mut totals): (usize, Totals)| {
            totals.all.settle();
            totals.outputs.settle();
            totals.by_class.iter_mut().for_each(Tally::settle);
            let search = Search::new(&self.sample, &inputs, model, self.is_regression);
            let large = search.of_large_errors(&inputs);
            Report::new(&self, &search, large.as_ref(), margins, &totals).finish(&totals, &inputs)
        };
        let mut found = Vec::from_iter(totals.map(of_model));
        let verdicts =
            Vec::from_iter((0..found.len()).map(|model| self.verdicts(model, &found, &inputs, margins)));
        for (own, verdicts) in found.iter_mut().zip(verdicts) {
            own.verdicts = verdicts;
        }
        found
    }
}
