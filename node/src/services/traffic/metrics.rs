//! The metrics of the registry on the labelled requests to a classifier or a regressor.
//!
//! The positive class, the periods and the slices depend on all requests, so the store is read twice: once for [`LabelCounts`] and
//! the rest of the report, and once for the metrics.

use std::collections::BTreeMap;

use fieldmark_api::traffic::ModelTraffic;
use fieldmark_eval::{Capability, MetricPlan, Metrics, Targets};
use fieldmark_fl::registry::{Kind, Needs, Observation};
use fieldmark_node_core::served::Prediction;
use fieldmark_prediction::{Decoder, Recorded, Signature};
use fieldmark_protocol::manifest::Manifest;
use fieldmark_results::traffic::{ServedModel, ServedOutput};
use fieldmark_results::{CommandError, MetricOptions};
use fieldmark_scorers::Target;

/// The labelled requests to one model, by class.
#[derive(Debug)]
pub(crate) struct LabelCounts {
    pub(crate) model: ServedModel,
    counts: BTreeMap<String, u64>,
    has_probabilities: bool,
    /// Whether a label is a class of the model, or a number for a regressor.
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
        self.has_labels |= kept.output == ServedOutput::Value && kept.label().is_some();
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
    ) -> Result<Option<TrafficMetrics>, CommandError> {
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
        let periods = report.periods.iter().map(|period| &period.scores);
        let parts = periods
            .chain(report.slices.iter().map(|slice| &slice.scores))
            .chain(&report.other_slices);
        Ok(Some(TrafficMetrics {
            model,
            classes: targets.classes,
            positive: plan.setting.positive,
            metrics: Metrics::new(plan, parts.map(|part| part.labelled == report.overall.labelled)),
        }))
    }
}

/// The second pass over the requests to one model. The slices of its metrics are the report's periods, then its slices.
#[derive(Debug)]
pub(crate) struct TrafficMetrics {
    model: Recorded,
    classes: Vec<String>,
    positive: Option<u16>,
    metrics: Metrics,
}

impl TrafficMetrics {
    pub(crate) fn add(&mut self, kept: &Prediction, ModelTraffic { periods, slices, .. }: &ModelTraffic) {
        let Some(label) = kept.label() else { return };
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
        if observation == Observation::Unlabelled {
            return;
        }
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
