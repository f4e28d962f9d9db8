//! The metrics of the registry on the labelled requests to a classifier, a regressor or a structured kind.
//!
//! The positive class, the periods and the slices depend on all requests, so the store is read twice: once for [`LabelCounts`] and
//! the rest of the report, and once for the metrics.

use std::collections::BTreeMap;

use fieldmark_api::traffic::ModelTraffic;
use fieldmark_eval::{Capability, MetricPlan, Metrics, Targets};
use fieldmark_fl::registry::{Kind, KindInfo, Needs, Observation};
use fieldmark_node_core::served::{self, Prediction};
use fieldmark_node_data::DataKind;
use fieldmark_prediction::{Decoder, Recorded, Settings, Signature, Structured};
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::manifest::Manifest;
use fieldmark_results::traffic::{ServedModel, ServedOutput};
use fieldmark_results::{CommandError, MetricOptions};
use fieldmark_scorers::Target;
use fieldmark_tensors::packed;

use super::structured;

/// Why the feedback on a structured prediction counts towards no metric.
const MARKED: &str =
    "only marked as correct or incorrect. Accuracy covers only these, and the other metrics only the rest";
const CUT: &str = "left out of the metrics, because the prediction reached the storage limit of 64 KiB";
const UNFIT: &str =
    "left out of the metrics, because the label names a passage or span that the request does not have";

/// The labelled requests to one model, by class.
#[derive(Debug)]
pub(crate) struct LabelCounts {
    pub(crate) model: ServedModel,
    counts: BTreeMap<String, u64>,
    has_probabilities: bool,
    /// Whether a label is a class of the model, or is for a model of another kind.
    has_labels: bool,
}

impl LabelCounts {
    pub(crate) fn new(model: ServedModel) -> Self {
        Self {
            counts: model.labels.iter().map(|class| (class.clone(), 0)).collect(),
            model,
            has_probabilities: true,
            has_labels: false,
        }
    }

    pub(crate) fn add(&mut self, kept: &Prediction) {
        self.has_labels |= !kept.output.is_text() && kept.label().is_some();
        if let Some(count) = kept.label().and_then(|label| self.counts.get_mut(label)) {
            *count += 1;
            self.has_labels = true;
            self.has_probabilities &=
                kept.is_unanswered || kept.probabilities.len() == self.model.labels.len();
        }
    }

    /// Plans the second pass; `None` for free text and without labels. A release has a `signature`.
    pub(crate) fn plan(
        self,
        signature: Option<&Signature>,
        report: &ModelTraffic,
        options: &MetricOptions,
        settings: Settings,
    ) -> Result<Option<TrafficMetrics>, CommandError> {
        if let Some(info) = structured::kind(&self.model) {
            return Ok(
                TrafficMetrics::structured(info, report, options, settings)?.filter(|_| self.has_labels)
            );
        } else if !settings.types.is_empty() || settings.normaliser.is_some() {
            return Err(CommandError::usage(format!(
                "--types and --normaliser do not apply to {}",
                report.name
            )));
        }
        let manifest = self.model.manifest.and_then(|text| Manifest::parse(&text).ok());
        let declared = manifest.as_ref().map(Signature::of);
        let (signature, classes) = (signature.or(declared.as_ref()), self.model.labels);
        let limitation = match signature.map(Decoder::of) {
            Some(decoder) if decoder.provides() == Needs::Prediction => decoder.limitation(),
            Some(decoder) if decoder.provides() == Needs::Probabilities && self.has_probabilities => String::new(),
            None if self.has_probabilities => String::new(),
            _ => "no probabilities are stored; `fieldmark evaluate --dataset feedback:MODEL` runs the model again".to_owned(),
        };
        let scored = limitation.is_empty().then(|| classes.clone());
        let mut model = Recorded::new(scored.unwrap_or_default(), false);
        let capability = Capability {
            name: report.name.clone(),
            provides: model.decoder.provides(),
            limitation,
            classes: classes.clone(),
            positive: signature
                .and_then(|signature| signature.rules.decision.positive.clone())
                .or(self.model.positive)
                .or_else(|| super::classes::positive(&classes).cloned()),
        };
        let counts = classes
            .iter()
            .filter_map(|class| self.counts.get(class).copied())
            .collect();
        let targets = Targets {
            kind: if self.model.output == ServedOutput::Value {
                Kind::Value
            } else {
                Kind::Class
            },
            classes,
            counts,
        };
        let plan = MetricPlan::new(
            options,
            (!targets.classes.is_empty() || targets.kind == Kind::Value).then_some(&targets),
            vec![capability],
        )?;
        let Some(plan) = plan.filter(|_| self.has_labels) else {
            return Ok(None);
        };
        if let Some(threshold) = options.threshold {
            let applied = model
                .decoder
                .set_threshold(plan.summary.positive.as_deref(), threshold);
            applied.map_err(|error| CommandError::usage(error.to_string()))?;
        }
        Ok(Some(TrafficMetrics::new(model, targets.classes, plan, report)))
    }
}

/// The second pass over the requests to one model. The slices of its metrics are the report's periods, then its slices.
#[derive(Debug)]
pub(crate) struct TrafficMetrics {
    model: Recorded,
    classes: Vec<String>,
    positive: Option<u16>,
    /// Whether a threshold applies to structured predictions.
    has_threshold: bool,
    metrics: Metrics,
    /// By reason, how many labelled requests are not scored, and the id of one.
    left_out: BTreeMap<&'static str, (u64, String)>,
}

impl TrafficMetrics {
    fn new(model: Recorded, classes: Vec<String>, plan: MetricPlan, report: &ModelTraffic) -> Self {
        let periods = report.periods.iter().map(|period| &period.scores);
        let parts = periods
            .chain(report.slices.iter().map(|slice| &slice.scores))
            .chain(&report.other_slices);
        Self {
            model,
            classes,
            positive: plan.setting.positive,
            has_threshold: false,
            metrics: Metrics::new(plan, parts.map(|part| part.labelled == report.overall.labelled)),
            left_out: BTreeMap::new(),
        }
    }

    fn structured(
        info: &KindInfo,
        report: &ModelTraffic,
        options: &MetricOptions,
        mut settings: Settings,
    ) -> Result<Option<Self>, CommandError> {
        let (mut options, mut model) = (options.clone(), Recorded::new(Vec::new(), false));
        settings.threshold = options.threshold.take();
        let has_threshold = settings.threshold.is_some();
        model.decoder = structured::scorer(info, settings).map_err(CommandError::usage)?;
        let capability = Capability {
            name: report.name.clone(),
            provides: Needs::Prediction,
            limitation: String::new(),
            classes: Vec::new(),
            positive: None,
        };
        let plan = MetricPlan::new(
            &options,
            Some(&Targets {
                kind: info.kind,
                ..Targets::default()
            }),
            vec![capability],
        )?;
        Ok(plan.map(|plan| Self {
            has_threshold,
            ..Self::new(model, Vec::new(), plan, report)
        }))
    }

    pub(crate) fn add(
        &mut self,
        store: &dyn Read,
        kept: &Prediction,
        report: &ModelTraffic,
    ) -> Result<(), StoreError> {
        let Some(label) = kept.label() else { return Ok(()) };
        if let Some(model) = self.model.decoder.structured() {
            let id = || {
                kept.origin
                    .as_ref()
                    .map_or_else(|| kept.request_id.to_string(), |origin| origin.id.clone())
            };
            match observe(store, model, kept, label)? {
                Ok(observation) => self.count(kept, observation, report),
                Err(why) => self.left_out.entry(why).or_insert_with(|| (0, id())).0 += 1,
            }
            return Ok(());
        }
        let prediction = self.model.prediction(
            (!kept.is_unanswered).then_some(kept.answer.as_str()),
            &kept.probabilities,
        );
        let observation = match (kept.output, label.parse()) {
            (ServedOutput::Value, Ok(target)) => Observation::Value {
                target,
                predicted: kept.answer.parse().unwrap_or(f64::NAN),
            },
            _ => (self.model.decoder).observe(
                prediction.as_ref(),
                Target::Text(label),
                &self.classes,
                self.positive,
            ),
        };
        if observation != Observation::Unlabelled {
            self.count(kept, observation, report);
        }
        Ok(())
    }

    /// The number of requests that are only marked, and of other labelled ones that are not scored.
    pub(crate) fn left_out(&self) -> (u64, u64) {
        let count = |why: &str| self.left_out.get(why).map_or(0, |(count, _)| *count);
        (count(MARKED), count(CUT) + count(UNFIT))
    }

    fn count(
        &mut self,
        kept: &Prediction,
        observation: Observation,
        ModelTraffic { periods, slices, .. }: &ModelTraffic,
    ) {
        let period = periods
            .partition_point(|period| period.from_ms <= kept.at_ms)
            .saturating_sub(1);
        let slice = kept.slice.as_ref().and_then(|name| {
            slices
                .iter()
                .position(|slice| slice.name.eq_ignore_ascii_case(name))
        });
        self.metrics.begin_record_of(kept.person);
        self.metrics.add(
            &[observation],
            [period, periods.len() + slice.unwrap_or(slices.len())],
            false,
        );
    }

    pub(crate) fn finish(self, report: &mut ModelTraffic, wants_curves: bool) {
        let mut results = self.metrics.finish();
        let own = results.models.pop().unwrap_or_default();
        let periods = report.periods.iter_mut().map(|period| &mut period.scores);
        let parts = periods
            .chain(report.slices.iter_mut().map(|slice| &mut slice.scores))
            .chain(&mut report.other_slices);
        for (part, value) in parts.zip(own.slices) {
            part.metrics.extend(results.summary.ranked_by.clone().zip(value));
        }
        let caveats = [
            (
                self.has_threshold,
                "--threshold filters the stored predictions, so it cannot add what was below the threshold when they were made",
            ),
            (
                report.unknown_labels > 0,
                "unknown labels count only towards the accuracy as served",
            ),
            (
                results.summary.threshold.is_some(),
                "accuracy and drift describe the predictions as served; the other metrics use --threshold",
            ),
        ];
        report.notes.extend(results.notes);
        report.notes.extend(
            self.model
                .decoder
                .structured()
                .into_iter()
                .flat_map(Structured::notes),
        );
        report.notes.extend(
            self.left_out
                .iter()
                .map(|(why, (count, id))| format!("{count} of the labelled requests, such as '{id}': {why}")),
        );
        report.notes.extend(
            caveats
                .into_iter()
                .filter(|(applies, _)| *applies)
                .map(|(_, text)| text.to_owned()),
        );
        report
            .persons
            .iter_mut()
            .for_each(|persons| persons.metric = own.per_person);
        report.overall.metrics = own.values;
        report.curves = own.curves.filter(|_| wants_curves);
        report.scoring = Some(results.summary);
    }
}

/// What the metrics read of a structured prediction, or why they leave it out. A failed request counts as an empty prediction.
fn observe(
    store: &dyn Read,
    model: &dyn Structured,
    kept: &Prediction,
    label: &str,
) -> Result<Result<Observation, &'static str>, StoreError> {
    // Recordings and images are too large to read for every report.
    let input = match model.data() {
        DataKind::Texts | DataKind::Queries => served::traffic::input(store, kept)?,
        _ => None,
    };
    let view = input.and_then(|bytes| structured::view(model.data(), &packed::decode(bytes.into()).ok()?));
    Ok(if kept.correct().is_some() {
        Err(MARKED)
    } else if structured::is_cut(&kept.answer) {
        Err(CUT)
    } else if view.is_some_and(|view| !model.fits(&view, label)) {
        Err(UNFIT)
    } else {
        let measured = model.measure(label, (!kept.is_unanswered).then_some(kept.answer.as_str()));
        measured.map(|measured| measured.observation).map_err(|_| UNFIT)
    })
}
