//! Computes the metrics of a [`MetricPlan`] row by row, and adds them to a verdict.

use std::collections::BTreeMap;

use fieldmark_fl::paired::Estimate;
use fieldmark_fl::registry::{AUROC, Caps, Comparison, Needs, Observation, Tally};
use fieldmark_protocol::PersonId;
use fieldmark_results::{Curves, Evaluated, MetricSummary, MetricValue, Overall};
use fieldmark_scorers::ACCURACY;

use crate::MetricPlan;
use crate::persons::OneRowEach;
use crate::verdict::{CHECK_INPUT, comparisons};

/// The sums of all metrics over all rows, and of the requested metric by slice.
#[derive(Debug)]
pub struct Metrics {
    plan: MetricPlan,
    overall: Tally,
    /// The requested metric over all rows, if it has caps.
    capped: Option<Tally>,
    /// `None` for a slice of all rows. Empty unless a metric is requested.
    slices: Vec<Option<Tally>>,
    /// The person of the current record, if the requested metric needs a row of theirs.
    person: Option<PersonId>,
    chosen: OneRowEach,
    is_weighted: bool,
}

/// The result of [`Metrics`].
#[derive(Debug)]
pub struct MetricResults {
    pub summary: MetricSummary,
    pub models: Vec<ModelMetrics>,
    pub notes: Vec<String>,
    /// By model, for the requested metric.
    ranks: Vec<[usize; 2]>,
}

/// The metrics of one model.
#[derive(Debug, Clone, Default)]
pub struct ModelMetrics {
    /// By name, without those that are undefined.
    pub values: BTreeMap<String, MetricValue>,
    /// The requested metric by slice.
    pub slices: Vec<Option<MetricValue>>,
    /// The requested metric, unless it is accuracy, on one random row of each person.
    pub per_person: Option<MetricValue>,
    pub curves: Option<Curves>,
}

impl Metrics {
    /// `is_whole` says of each slice whether it consists of all rows.
    #[must_use]
    pub fn new(plan: MetricPlan, is_whole: impl Iterator<Item = bool>) -> Self {
        let of_slice = |is_whole: bool| (!is_whole).then(|| plan.tally());
        let slices = is_whole
            .filter(|_| plan.ranking.is_some())
            .map(of_slice)
            .collect();
        let overall = Tally::new(plan.setting, plan.metrics(), plan.models.len());
        Self {
            capped: (plan.caps != Caps::default()).then(|| plan.tally()),
            plan,
            overall,
            slices,
            person: None,
            chosen: OneRowEach::default(),
            is_weighted: false,
        }
    }

    /// Sets the sampling weight of the rows that follow; see [`Tally::weigh`]. There is then no value per person.
    pub fn weigh(&mut self, weight: f64) {
        self.is_weighted = true;
        self.overall.weigh(weight);
        let others = self.slices.iter_mut().chain([&mut self.capped]);
        others.flatten().for_each(|tally| tally.weigh(weight));
    }

    /// Begins the next record. Rows of one record are not treated as independent, and neither are those of one person.
    pub fn begin_record_of(&mut self, person: Option<PersonId>) {
        self.overall.begin_record_of(person);
        self.slices
            .iter_mut()
            .chain([&mut self.capped])
            .flatten()
            .for_each(|tally| tally.begin_record_of(person));
        self.person = person.filter(|_| {
            self.plan
                .ranking
                .is_some_and(|metric| metric.name != ACCURACY.name)
        });
    }

    /// Adds a row with one observation for each model. A generated row counts for its slices only.
    pub fn add(&mut self, row: &[Observation], slices: impl IntoIterator<Item = usize>, is_generated: bool) {
        if !is_generated {
            self.overall.add(row);
            self.capped.iter_mut().for_each(|tally| tally.add(row));
            self.person
                .filter(|_| !self.is_weighted)
                .into_iter()
                .for_each(|person| self.chosen.offer(person, row));
        }
        for slice in slices {
            if let Some(Some(tally)) = self.slices.get_mut(slice) {
                tally.add(row);
            }
        }
    }

    /// Computes one metric at a time, because the comparison by an area takes memory for each record.
    #[must_use]
    pub fn finish(self) -> MetricResults {
        let (mut plan, mut overall, mut slices) = (self.plan, self.overall, self.slices);
        let (mut summary, mut notes, mut ranks) = (plan.summary.clone(), plan.notes(), Vec::new());
        if self.chosen.is_empty() && plan.caps.person_rows.take().is_some() {
            notes.push(
                "warning: no row has a person, so every row counts in full; evaluate models on a dataset with --person"
                    .to_owned(),
            );
        }
        let (mut models, mut capped) = (self.chosen.measure(&plan), self.capped);
        let provides = |model: usize, needs: Needs| {
            plan.models
                .get(model)
                .is_some_and(|model| model.provides >= needs)
        };
        for metric in plan.metrics() {
            let is_ranking = plan.ranking == Some(metric);
            let tally = capped.as_mut().filter(|_| is_ranking).unwrap_or(&mut overall);
            let (comparison, mut info) = (tally.compare(metric), plan.describe(metric));
            let values = Vec::from_iter(
                (0..models.len()).map(|at| value(&comparison, at).filter(|_| provides(at, metric.needs))),
            );
            for (model, value) in models.iter_mut().zip(&values) {
                model.values.extend(value.map(|value| (info.name.clone(), value)));
            }
            if info.shown || is_ranking {
                let is_defined = |at: usize| matches!(values.get(at), Some(Some(_)));
                info.comparisons = comparisons(models.len(), |first, second| {
                    comparison
                        .difference(first, second)
                        .filter(|_| is_defined(first) && is_defined(second))
                });
            }
            info.conservative = comparison.is_conservative();
            summary.metrics.push(info);
            if !is_ranking {
                continue;
            }
            ranks = comparison.ranks();
            drop(comparison);
            if values.contains(&None) {
                notes.push(undefined(&plan, metric.title));
            }
            for slice in slices.drain(..) {
                let slice = slice.map(|mut tally| tally.compare(metric));
                for (at, (model, whole)) in models.iter_mut().zip(&values).enumerate() {
                    model
                        .slices
                        .push(slice.as_ref().map_or(*whole, |slice| value(slice, at)));
                }
            }
        }
        for (at, model) in models
            .iter_mut()
            .enumerate()
            .filter(|(at, _)| provides(*at, Needs::Scores))
        {
            model.curves = curves(&mut overall, at, provides(at, Needs::Probabilities));
        }
        MetricResults {
            summary,
            models,
            notes,
            ranks,
        }
    }
}

fn undefined(plan: &MetricPlan, metric: &str) -> String {
    let cause = match plan.setting.kind.structured() {
        Some(_) => "nothing is annotated or predicted",
        None => {
            "the ground truth does not vary, the positive class is absent, or a predicted number is missing"
        }
    };
    format!("warning: {metric} is undefined if {cause}")
}

fn curves(tally: &mut Tally, model: usize, has_probabilities: bool) -> Option<Curves> {
    tally.curves(model).map(|curves| Curves {
        roc: curves.roc,
        precision_recall: curves.precision_recall,
        calibration: if has_probabilities {
            curves.calibration
        } else {
            Vec::new()
        },
    })
}

fn value(comparison: &Comparison, model: usize) -> Option<MetricValue> {
    finite(comparison.estimate(model)?)
}

pub(crate) fn finite(estimate: Estimate) -> Option<MetricValue> {
    let (value, lo, hi) = (estimate.value, estimate.low, estimate.high);
    (value + lo + hi)
        .is_finite()
        .then_some(MetricValue { value, lo, hi })
}

impl MetricResults {
    /// Adds the metrics to the verdict on the same rows. A requested metric replaces its scores, ranks and comparisons; accuracy
    /// keeps those of the verdict, whose interval is made for paired proportions.
    pub fn apply(mut self, found: &mut Evaluated, slices: &[String]) {
        let ranking = self
            .summary
            .ranking()
            .filter(|metric| metric.name != ACCURACY.name);
        let mut ranks = self.ranks.into_iter();
        for (model, own) in found.models.iter_mut().zip(self.models) {
            (model.metrics, model.curves) = (own.values, own.curves);
            if let Some(metric) = ranking {
                model.overall = model
                    .metrics
                    .get(&metric.name)
                    .map(|&MetricValue { value, lo, hi }| Overall {
                        metric: metric.name.clone(),
                        value,
                        records: found.records,
                        lo,
                        hi,
                    });
                model.score = model.overall.as_ref().map(|overall| overall.value);
                model.per_person = own.per_person;
                model.ranks = ranks.next().unwrap_or_default().map(|rank| rank as u64);
                let values = own.slices.into_iter().map(|slice| Some(slice?.value));
                model.slices = slices.iter().cloned().zip(values).collect();
            } else if let Some(Overall {
                metric,
                value,
                lo,
                hi,
                ..
            }) = model.overall.clone()
            {
                model.metrics.insert(metric, MetricValue { value, lo, hi });
            }
        }
        if let Some(metric) = ranking {
            found.comparisons.clone_from(&metric.comparisons);
        } else if let Some(accuracy) = self
            .summary
            .metrics
            .iter_mut()
            .find(|metric| metric.name == ACCURACY.name)
        {
            accuracy.comparisons.clone_from(&found.comparisons);
        }
        advise_threshold(found);
        found.notes.extend(self.notes);
        found.scoring = Some(self.summary);
    }
}

/// A nearly constant model whose scores separate the classes gets the input it expects, but has an unsuitable threshold.
fn advise_threshold(found: &mut Evaluated) {
    for model in &found.models {
        if model.metrics.get(AUROC.name).is_some_and(|area| area.lo > 0.5) {
            let start = format!("warning: {} predicts ", model.name);
            for note in found.notes.iter_mut().filter(|note| note.starts_with(&start)) {
                *note = note.replace(
                    CHECK_INPUT,
                    "its scores do separate the classes, so try another threshold",
                );
            }
        }
    }
}
