//! The part of an analysis that computes the metrics of a [`MetricPlan`].

use fieldmark_fl::registry::{ACCURACY, AUROC, Caps, Definition, Needs, Observation, Tally};
use fieldmark_protocol::PersonId;
use fieldmark_results::{AnalysisWarning, Compared, Curves, MetricInfo, MetricSummary, MetricValue, Sample};

use crate::persons::OneRowEach;
use crate::{LabelMargins, MetricPlan, RecordInfo, Slice};

/// The sums of all metrics over all rows, and of the requested metric by slice.
#[derive(Debug)]
pub(crate) struct Metrics {
    plan: MetricPlan,
    overall: Tally,
    /// The requested metric over all rows, if it has caps.
    capped: Option<Tally>,
    /// `None` for a slice of all rows. Empty unless a metric is requested.
    slices: Vec<Option<Tally>>,
    /// The person of the current record, if the requested metric needs a row of theirs.
    person: Option<PersonId>,
    chosen: OneRowEach,
}

/// All models by one metric. Lists are by model; only the metric of the overall scores has values per person and by slice.
#[derive(Debug, Clone, Default)]
pub(crate) struct Measured {
    pub(crate) metric: String,
    pub(crate) values: Vec<Option<MetricValue>>,
    pub(crate) per_person: Vec<Option<MetricValue>>,
    pub(crate) slices: Vec<Vec<Option<f64>>>,
    pub(crate) comparisons: Vec<Compared>,
}

/// The result of [`Metrics`].
#[derive(Debug, Default)]
pub(crate) struct MetricResults {
    pub(crate) summary: Option<MetricSummary>,
    pub(crate) measured: Vec<Measured>,
    /// The requested metric by model and slice.
    pub(crate) slices: Vec<Vec<Option<MetricValue>>>,
    pub(crate) curves: Vec<Option<Curves>>,
}

impl Metrics {
    pub(crate) fn new(plan: MetricPlan, slices: &[Slice]) -> Self {
        let of_slice = |slice: &Slice| (!slice.is_whole).then(|| plan.tally());
        Self {
            slices: slices
                .iter()
                .filter(|_| plan.ranking.is_some())
                .map(of_slice)
                .collect(),
            overall: Tally::new(plan.setting, plan.metrics(), plan.models.len()),
            capped: (plan.caps != Caps::default()).then(|| plan.tally()),
            plan,
            person: None,
            chosen: OneRowEach::default(),
        }
    }

    pub(crate) fn begin(&mut self, record: RecordInfo<'_>) {
        let others = self.slices.iter_mut().flatten().chain(&mut self.capped);
        for tally in others.chain([&mut self.overall]) {
            tally.begin_record_of(record.person);
            record.weight.into_iter().for_each(|weight| tally.weigh(weight));
        }
        self.person = (record.person).filter(|_| record.weight.is_none() && self.plan.replaces_mean_score());
    }

    /// Adds a row with one observation for each model. A generated row counts for its slices only.
    pub(crate) fn add(&mut self, row: &[Observation], slices: &[usize], is_generated: bool) {
        if !is_generated {
            self.overall.add(row);
            self.capped.iter_mut().for_each(|tally| tally.add(row));
            self.person
                .into_iter()
                .for_each(|person| self.chosen.offer(person, row));
        }
        for slice in slices {
            if let Some(Some(tally)) = self.slices.get_mut(*slice) {
                tally.add(row);
            }
        }
    }

    /// Whether the rows of each person are to be capped, although no row has one.
    pub(crate) fn lacks_persons(&self) -> bool {
        self.chosen.is_empty() && self.plan.caps.person_rows.is_some()
    }

    /// Computes one metric at a time, because the comparison by an area takes memory for each record. Unless another metric is
    /// requested, accuracy and R² have the intervals of the `mean` score.
    pub(crate) fn finish(
        mut self,
        mean: &Measured,
        margins: &LabelMargins,
        sample: &mut Sample,
    ) -> MetricResults {
        sample.notes.extend(self.plan.notes());
        let mut results = MetricResults::default();
        let mut metrics = Vec::new();
        for metric in Vec::from_iter(self.plan.metrics()) {
            let (mut measured, mut info) = self.measure(metric, margins);
            if metric.name == mean.metric && !self.plan.replaces_mean_score() {
                measured.values.clone_from(&mean.values);
                if *metric == ACCURACY {
                    measured.comparisons.clone_from(&mean.comparisons);
                }
            }
            if self.plan.ranking == Some(metric) {
                if measured.values.contains(&None) && margins.identifies(metric.name) {
                    sample.warn(AnalysisWarning::UndefinedMetric {
                        metric: metric.title,
                        is_structured: self.plan.setting.kind.structured().is_some(),
                    });
                }
                results.slices = self.by_slice(metric, &measured.values, margins);
                let values =
                    |own: &Vec<Option<MetricValue>>| own.iter().map(|slice| Some((*slice)?.value)).collect();
                measured.slices = results.slices.iter().map(values).collect();
                let per_person = self.chosen.measure(&self.plan, metric).into_iter();
                measured.per_person = per_person.map(|own| margins.estimate(metric.name, own)).collect();
            }
            info.comparisons.clone_from(&measured.comparisons);
            metrics.push(info);
            results.measured.push(measured);
        }
        if margins.identifies(AUROC.name) && !self.plan.has_overlaps() {
            results.curves = (0..self.plan.models.len())
                .map(|model| self.curves(model))
                .collect();
        }
        results.summary = Some(MetricSummary {
            metrics,
            imbalanced: self.plan.summary.imbalanced && margins.identifies(ACCURACY.name),
            ..self.plan.summary
        });
        results
    }

    fn measure(&mut self, metric: &'static Definition, margins: &LabelMargins) -> (Measured, MetricInfo) {
        let is_ranking = self.plan.ranking == Some(metric);
        let tally = self.capped.as_mut().filter(|_| is_ranking);
        let comparison = tally.unwrap_or(&mut self.overall).compare(metric);
        let info = MetricInfo {
            conservative: comparison.is_conservative(),
            ..self.plan.describe(metric)
        };
        let values = Vec::from_iter(self.plan.models.iter().enumerate().map(|(at, model)| {
            margins
                .estimate(metric.name, comparison.estimate(at))
                .filter(|_| model.provides >= metric.needs)
        }));
        let compared = values.iter().filter(|_| info.shown || is_ranking);
        let levels = Vec::from_iter(compared.map(|own| own.map(|own| own.value)));
        let difference = |first, second, z| comparison.difference_at(first, second, z);
        let measured = Measured {
            metric: metric.name.to_owned(),
            comparisons: margins.comparisons(metric.name, &levels, difference),
            values,
            ..Measured::default()
        };
        (measured, info)
    }

    fn by_slice(
        &mut self,
        metric: &'static Definition,
        overall: &[Option<MetricValue>],
        margins: &LabelMargins,
    ) -> Vec<Vec<Option<MetricValue>>> {
        let mut models = vec![Vec::new(); overall.len()];
        for slice in self.slices.drain(..) {
            let slice = slice.map(|mut tally| tally.compare(metric));
            for (at, (model, whole)) in models.iter_mut().zip(overall).enumerate() {
                model.push(
                    slice
                        .as_ref()
                        .map_or(*whole, |own| margins.estimate(metric.name, own.estimate(at))),
                );
            }
        }
        models
    }

    fn curves(&mut self, model: usize) -> Option<Curves> {
        let provides = Some(self.plan.models.get(model)?.provides).filter(|own| *own >= Needs::Scores)?;
        self.overall.curves(model).map(|curves| Curves {
            roc: curves.roc,
            precision_recall: curves.precision_recall,
            calibration: match provides {
                Needs::Probabilities => curves.calibration,
                _ => Vec::new(),
            },
        })
    }
}
