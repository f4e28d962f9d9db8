//! The one accumulator of local results. Models, result files and traffic all feed it rows, and it finishes once: metrics,
//! comparisons, sites, the label check, findings and their conclusion.
//!
//! Memory grows only with the number of persons, and with the rows if a metric needs an exact curve.

use fieldmark_fl::registry::{Kind, Observation};
use fieldmark_protocol::task::LevelSet;
use fieldmark_protocol::{PersonId, RecordId};
use fieldmark_results::{Answering, Breakdown, CommandError, Evaluated, MetricValue, Sample};
use rustc_hash::FxHashMap;

use crate::findings::{ByCondition, ConditionPlan};
use crate::label_check::LabelCheck;
use crate::metrics::Metrics;
use crate::scores::MeanScores;
use crate::sites::SiteTallies;
use crate::{LabelMargins, MetricPlan};

mod chance;
mod finish;
pub(crate) mod recoding;

pub use chance::Misfit;

/// Most predicted classes that get a code although no label has them.
const UNKNOWN_CLASSES_MAX: usize = 4096;

/// What is compared.
#[derive(Debug, Default)]
pub struct Scope {
    /// The name of the per-record score. With `absolute_error`, labels are numbers and models are reported by R².
    pub score: String,
    /// Names of the models.
    pub models: Vec<String>,
    pub slices: Vec<Slice>,
    /// The classes of the labels, whose codes are their indices; empty if labels are not classes.
    pub classes: Vec<String>,
    /// The metrics of the registry; `None` for free text.
    pub plan: Option<MetricPlan>,
    /// The conditions that are tested for findings.
    pub conditions: Option<ConditionPlan>,
    pub labels: Labels,
}

/// A part of the rows, or a view of them, with its own score.
#[derive(Debug, Clone, Default)]
pub struct Slice {
    /// Without a name, it is left out of [`Evaluated`].
    pub name: Option<String>,
    /// Whether it consists of all rows.
    pub is_whole: bool,
}

/// Which rows have a label.
#[derive(Debug, Clone, Default)]
pub enum Labels {
    #[default]
    Complete,
    /// Some have none, and are passed to [`Analysis::add_unlabelled`].
    Partial,
    /// The unlabelled ones were counted elsewhere, as the hourly totals of traffic are.
    Checked(LabelMargins),
    /// As `Checked`, for labels on a sample of one predicted class. The unlabelled rows are passed too, and show whether that is a
    /// predicted class of this model.
    Confined(LabelMargins),
}

/// What the rows of one record share.
#[derive(Debug, Clone, Copy, Default)]
pub struct RecordInfo<'r> {
    pub person: Option<PersonId>,
    /// Finite and at least 0. Every record has one if the sample has a weight column.
    pub weight: Option<f64>,
    pub site: Option<&'r str>,
}

/// The ground truth of a row.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub enum Label {
    /// By its [code](Analysis::class).
    Class(u16),
    Value(f64),
    /// Free text, a structured target, or one that is not stated.
    #[default]
    Other,
}

/// One model's prediction for a row.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub enum RowPrediction {
    Class {
        code: u16,
        /// Its [`probability_bin`](fieldmark_fl::selection::probability_bin), which only [`Labels::Partial`] needs.
        bin: Option<i16>,
    },
    Value(f64),
    /// Free text, a structured prediction, or none.
    #[default]
    Other,
}

/// One view of one record, with the results of every model.
#[derive(Debug, Clone, Copy, Default)]
pub struct Row<'r> {
    pub label: Label,
    /// Indices of the slices that it belongs to.
    pub slices: &'r [usize],
    /// Whether it was derived from another row, such as by a corruption. It then counts for its slices only.
    pub is_generated: bool,
    /// By model.
    pub scores: &'r [f64],
    /// By model.
    pub predictions: &'r [RowPrediction],
    /// By repetition and model, in the classes of the plan; empty without a plan.
    pub observations: &'r [Observation],
    /// By model, the found and the missed annotations of each entity type; empty for other kinds.
    pub entities: &'r [std::collections::BTreeMap<String, [u32; 2]>],
    /// Its levels in each of [`ConditionPlan::families`].
    pub levels: &'r [LevelSet],
    /// The numbers to which [`ConditionPlan::columns`] refer.
    pub numbers: &'r [f64],
    /// The cells to which they refer. A missing value is empty.
    pub cells: &'r [&'r str],
}

/// What a result states besides the analysis of its rows. The fields are those of [`Evaluated`].
#[derive(Debug, Clone, Default)]
pub struct RunInfo {
    pub dataset: String,
    pub label: Option<String>,
    pub task: Option<String>,
    pub asked: Vec<String>,
    pub sent_to: Vec<String>,
    pub view_correlation: Option<f64>,
    /// The number of records, if dependent ones were added as one.
    pub records: Option<u64>,
    /// Whether a model's `score` is the mean over slices, as on a leaderboard, and not its overall score.
    pub averages_slices: bool,
    /// Whether a metric was requested. Accuracy then ranks imbalanced classes even without a plan.
    pub is_metric_requested: bool,
    /// By model; may be empty.
    pub models: Vec<ModelInfo>,
}

/// What a result states of one model besides its scores.
#[derive(Debug, Clone, Default)]
pub struct ModelInfo {
    pub release: Option<RecordId>,
    pub answering: Option<Answering>,
    pub breakdown: Option<Breakdown>,
    pub is_embedding_model: bool,
}

/// A finished analysis.
#[derive(Debug)]
pub struct Analysed {
    pub result: Evaluated,
    /// The requested metric by model and slice, with its confidence interval; empty unless one is requested.
    pub slices: Vec<Vec<Option<MetricValue>>>,
    /// Names of the metrics that are hidden, because the labels do not identify them.
    pub hidden: Vec<String>,
    /// Evidence that the labels do not mean what they were read as, if every model gives some.
    pub misfit: Option<Misfit>,
    /// Whether there are enough records to tell, and no model predicts the labels better than chance.
    pub is_unrelated: bool,
    /// Why the ranking metric is one of those.
    refusal: Option<String>,
}

impl Analysed {
    /// The result, for a caller that needs the ranking metric.
    ///
    /// # Errors
    /// `insufficient-data` if the labels do not identify it.
    pub fn identified(self) -> Result<Evaluated, CommandError> {
        match self.refusal {
            Some(reason) => Err(CommandError::new("insufficient-data", reason)),
            None => Ok(self.result),
        }
    }
}

/// Takes rows, and gives a result with its conclusion.
#[derive(Debug)]
pub struct Analysis {
    /// The description of the rows, to which their reader can add until the end.
    pub sample: Sample,
    scope: Scope,
    codes: FxHashMap<String, u16>,
    codes_max: usize,
    scores: MeanScores,
    metrics: Option<Metrics>,
    sites: Option<SiteTallies>,
    conditions: Option<ByCondition>,
    check: Option<LabelCheck>,
    /// Whether the current record has no row of the file yet. Findings and the label check take one row of each record.
    starts_record: bool,
    /// See [`Self::with_one_record_per_person`].
    are_records_persons: bool,
}

impl Analysis {
    /// An analysis without rows.
    ///
    /// # Errors
    /// `usage` if the sample has sites, but the scope has no metric for them.
    pub fn new(mut scope: Scope, sample: Sample) -> Result<Self, CommandError> {
        let models = scope.models.len();
        let is_weighted = sample.weight_column.is_some();
        let plan = scope.plan.as_ref();
        let sites = (sample.site_column.as_deref()).map(|column| SiteTallies::new(plan, column));
        let conditions = scope.conditions.take();
        let scores = MeanScores::new(&scope, is_weighted);
        let is_comparable = match plan {
            Some(plan) => matches!(plan.setting.kind, Kind::Class | Kind::Value),
            None => !scope.classes.is_empty(),
        };
        Ok(Self {
            codes: scope.classes.iter().cloned().zip(0..=u16::MAX).collect(),
            codes_max: scope.classes.len() + UNKNOWN_CLASSES_MAX,
            scores,
            metrics: plan.map(|plan| Metrics::new(plan.clone(), &scope.slices)),
            sites: sites.transpose()?,
            conditions: conditions.map(|plan| ByCondition::new(plan, &scope)),
            check: (is_comparable && matches!(scope.labels, Labels::Partial | Labels::Confined(_)))
                .then(|| LabelCheck::new(models)),
            starts_record: false,
            are_records_persons: false,
            scope,
            sample,
        })
    }

    /// States, before the first record, that each has a person of its own. They then get the intervals of independent records, which
    /// are narrower than those that allow for groups.
    pub fn with_one_record_per_person(&mut self) {
        let is_capped = self
            .scope
            .plan
            .as_ref()
            .is_some_and(|plan| plan.caps.person_rows.is_some());
        self.are_records_persons = !is_capped && matches!(self.scope.labels, Labels::Complete);
    }

    /// The code of a label or a predicted class; `None` if labels are not classes, or after too many unknown ones.
    pub fn class(&mut self, name: &str) -> Option<u16> {
        if let Some(code) = self.codes.get(name) {
            return Some(*code);
        }
        let next = Some(self.scope.classes.len()).filter(|next| (1..self.codes_max).contains(next))?;
        let code = u16::try_from(next).ok()?;
        self.codes.insert(name.to_owned(), code);
        self.scope.classes.push(name.to_owned());
        Some(code)
    }

    /// Whether the label check needs the unlabelled rows, and the bins of all predictions.
    #[must_use]
    pub fn checks_labels(&self) -> bool {
        self.check.is_some()
    }

    /// Gives up the label check, because not all unlabelled rows have predictions. The result then has a warning.
    pub fn abandon_label_check(&mut self) {
        self.check = None;
    }

    /// Begins the next record. Rows of one record are not treated as independent, and neither are those of one person.
    ///
    /// # Errors
    /// `invalid` for too many sites.
    pub fn begin(&mut self, mut record: RecordInfo<'_>) -> Result<(), CommandError> {
        record.person.take_if(|_| self.are_records_persons);
        self.conditions.iter_mut().for_each(|own| own.begin(record));
        self.starts_record = true;
        self.scores.begin(record);
        self.metrics.iter_mut().for_each(|metrics| metrics.begin(record));
        self.check.iter_mut().for_each(|check| check.begin(record));
        self.sites.iter_mut().try_for_each(|sites| sites.begin(record))
    }

    /// Adds a row to the current record.
    pub fn add(&mut self, row: &Row<'_>) {
        self.scores.add(row);
        for observations in row.observations.chunks(self.scope.models.len().max(1)) {
            if let Some(metrics) = &mut self.metrics {
                metrics.add(observations, row.slices, row.is_generated);
            }
            if let Some(sites) = self.sites.as_mut().filter(|_| !row.is_generated) {
                sites.add(observations);
            }
        }
        if row.is_generated || !std::mem::take(&mut self.starts_record) {
            return;
        }
        if let Some(conditions) = &mut self.conditions {
            conditions.add(row);
        }
        if let Some(check) = &mut self.check {
            check.add(Some(row.label), row.predictions);
        }
    }

    /// Adds a record without a label, with each model's prediction.
    pub fn add_unlabelled(&mut self, record: RecordInfo<'_>, predictions: &[RowPrediction]) {
        if let Some(check) = &mut self.check {
            check.begin(record);
            check.add(None, predictions);
        }
    }
}
