//! Feeds the labelled requests to a model to the [`Analysis`] that `evaluate` uses.
//!
//! The positive class, the periods and the slices depend on all requests, so the store is read twice: once for [`LabelCounts`] and
//! the rest of the report, and once for the metrics.

use std::collections::BTreeMap;

use fieldmark_api::traffic::Unidentified;
use fieldmark_eval::{
    Analysis, Capability, ConditionPlan, Label, LabelMargins, MetricPlan, RecordInfo, Row, RowPrediction,
    RunInfo, Scope, Slice, Targets,
};
use fieldmark_fl::registry::{Kind, Needs, Observation};
use fieldmark_node_core::served::report::{Assessment, Report};
use fieldmark_node_core::served::selection::CheckedLabels;
use fieldmark_node_core::served::{self, Prediction};
use fieldmark_node_data::DataKind;
use fieldmark_pipeline::binding::{Classes, bind_log};
use fieldmark_prediction::{Decoder, Measured, Recorded, Settings, Signature, Structured};
use fieldmark_protocol::PersonId;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::manifest::Manifest;
use fieldmark_results::traffic::{ServedModel, ServedOutput};
use fieldmark_results::{CommandError, MetricOptions};
use fieldmark_scorers::{ABSOLUTE_ERROR, Target};
use fieldmark_tensors::packed;

use super::labelling::Labels;
use super::structured;
use crate::services::failure::Failure;

/// Most scored requests that are held in memory while they are sorted: about 18 MB. Further ones are read again, and take 40 bytes each.
const HELD_MAX: usize = 1 << 17;

/// Why the feedback on a structured prediction counts towards no metric.
const MARKED: &str =
    "only marked as correct or incorrect. Accuracy covers only these, and the other metrics only the rest";
const CUT: &str = "left out of the metrics, because the prediction reached the storage limit of 64 KiB";
const UNFIT: &str =
    "left out of the metrics, because the label names a passage or span that the request does not have";
/// What a threshold does to structured predictions, and to classes.
const FILTERED: &str = "--threshold filters the stored predictions, so it cannot add what was below the threshold when they were made";
const AS_SERVED: &str =
    "accuracy and drift describe the predictions as served; the other metrics use --threshold";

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

    /// Plans the second pass. A release has a `signature`.
    pub(crate) fn plan(
        &self,
        signature: Option<&Signature>,
        options: &MetricOptions,
        mut settings: Settings,
    ) -> Result<Scorer, CommandError> {
        let mut options = options.clone();
        let mut scorer = Scorer::default();
        let mut capability = self.capability(signature);
        let classes = &self.model.labels;
        let mut targets = Targets {
            kind: Kind::Class,
            classes: classes.clone(),
            counts: Vec::from_iter(classes.iter().filter_map(|class| self.counts.get(class).copied())),
        };
        if let Some(info) = structured::kind(&self.model) {
            settings.threshold = options.threshold.take();
            scorer
                .notes
                .extend(settings.threshold.map(|_| FILTERED.to_owned()));
            scorer.model.decoder = structured::scorer(info, settings).map_err(CommandError::usage)?;
            targets = Targets {
                kind: info.kind,
                ..Targets::default()
            };
        } else if !settings.types.is_empty() || settings.normaliser.is_some() {
            let message = format!("--types and --normaliser do not apply to {}", capability.name);
            return Err(CommandError::usage(message));
        } else if self.model.output == ServedOutput::Value {
            targets.kind = Kind::Value;
        } else if capability.limitation.is_empty() {
            scorer.model = Recorded::new(classes.clone(), false);
            capability.provides = scorer.model.decoder.provides();
        }
        let is_free_text = targets.kind == Kind::Class && classes.is_empty();
        let plan = MetricPlan::new(&options, (!is_free_text).then_some(&targets), vec![capability])?;
        scorer.plan = plan.filter(|_| self.has_labels);
        if let Some((plan, threshold)) = scorer.plan.as_ref().zip(options.threshold) {
            let applied = (scorer.model.decoder).set_threshold(plan.summary.positive.as_deref(), threshold);
            applied.map_err(|error| CommandError::usage(error.to_string()))?;
            scorer.notes.push(AS_SERVED.to_owned());
        }
        scorer.classes = targets.classes;
        Ok(scorer)
    }

    fn capability(&self, signature: Option<&Signature>) -> Capability {
        let model = &self.model;
        let manifest = model
            .manifest
            .as_ref()
            .and_then(|text| Manifest::parse(text).ok());
        let declared = manifest.as_ref().map(Signature::of);
        let signature = signature.or(declared.as_ref()).filter(|_| model.kind.is_none());
        let limitation = match signature.map(Decoder::of) {
            Some(decoder) if decoder.provides() == Needs::Prediction => decoder.limitation(),
            Some(decoder) if decoder.provides() == Needs::Probabilities && self.has_probabilities => String::new(),
            None if self.has_probabilities => String::new(),
            _ => "no probabilities are stored; `fieldmark evaluate --dataset feedback:MODEL` runs the model again".to_owned(),
        };
        Capability {
            name: model.title(),
            provides: Needs::Prediction,
            limitation,
            classes: model.labels.clone(),
            positive: signature
                .and_then(|signature| signature.rules.decision.positive.clone())
                .or_else(|| model.positive.clone())
                .or_else(|| super::classes::positive(&model.labels).cloned()),
        }
    }
}

/// The requests to one model version since a time, after the first pass.
pub(crate) struct Requests<'a> {
    pub(crate) model: &'a ServedModel,
    pub(crate) labels: &'a Labels,
    pub(crate) check: &'a CheckedLabels,
    pub(crate) report: &'a Report,
    pub(crate) since_ms: u64,
}

/// The second pass. The default scores no request.
#[derive(Debug)]
pub(crate) struct Scorer {
    model: Recorded,
    classes: Vec<String>,
    /// `None` for free text and without labels.
    plan: Option<MetricPlan>,
    notes: Vec<String>,
    /// By reason, how many labelled requests are not scored, and the id of one.
    left_out: BTreeMap<&'static str, (u64, String)>,
}

impl Default for Scorer {
    fn default() -> Self {
        Self {
            model: Recorded::new(Vec::new(), false),
            classes: Vec::new(),
            plan: None,
            notes: Vec::new(),
            left_out: BTreeMap::new(),
        }
    }
}

impl Scorer {
    pub(crate) fn assess(
        &mut self,
        store: &dyn Read,
        requests: &Requests<'_>,
        wants_curves: bool,
    ) -> Result<Assessment, Failure> {
        let Requests { model, report, .. } = *requests;
        let mut margins = LabelMargins::default();
        requests.check.add_to(&mut margins, 1, &model.labels);
        // The predicted classes were counted as they were served, which another threshold changes.
        let as_served = self.plan.as_ref().filter(|plan| plan.summary.threshold.is_none());
        margins.positive = as_served.and_then(|plan| plan.summary.positive.clone());
        let score = match model.output {
            ServedOutput::Value => ABSOLUTE_ERROR.name,
            _ => self.model.decoder.score_name(),
        };
        let parts = report.parts();
        let scope = Scope {
            score: score.to_owned(),
            models: vec![model.title()],
            slices: Vec::from_iter(
                parts
                    .is_whole
                    .iter()
                    .map(|&is_whole| Slice { name: None, is_whole }),
            ),
            classes: self.classes.clone(),
            plan: self.plan.clone(),
            conditions: (!self.classes.is_empty()).then(|| ConditionPlan::of_classes(&self.classes, score)),
            labels: fieldmark_eval::Labels::Checked(margins.clone()),
        };
        let mut analysis = Analysis::new(scope, requests.check.sample.clone())?;
        if self.plan.is_some() {
            self.add_oldest_first(store, requests, |kept| parts.of(kept), &mut analysis)?;
        }
        analysis.sample.unlabelled = report.unlabelled();
        let classes = Classes::new(&model.title(), &model.labels);
        let binding = bind_log(
            classes,
            "",
            report.labels_by_position(),
            report.unknown_labels(),
            report.labelled(),
        );
        for warning in binding.warnings {
            analysis.sample.warn(warning);
        }
        let notes = &mut analysis.sample.notes;
        notes.extend(report.notes().into_iter().chain(self.notes.drain(..)));
        notes.extend((self.model.decoder.structured().into_iter()).flat_map(Structured::notes));
        for (why, (count, id)) in &self.left_out {
            notes.push(format!("{count} of the labelled requests, such as '{id}': {why}"));
        }
        let mut analysed = analysis.finish(RunInfo::default())?;
        let metrics = analysed.hidden;
        let reason = margins.reason.clone().filter(|_| !metrics.is_empty());
        Ok(Assessment {
            result: analysed.result,
            parts: analysed.slices.pop().unwrap_or_default(),
            unidentified: reason.map(|reason| Unidentified { metrics, reason }),
            labelling: requests.labels.labelling.clone(),
            margins,
            wants_curves,
        })
    }

    /// The store is ordered by a hash, but the order of rows decides the jackknife's groups and which row stands for a person.
    fn add_oldest_first(
        &mut self,
        store: &dyn Read,
        requests: &Requests<'_>,
        slices: impl Fn(&Prediction) -> [usize; 2],
        analysis: &mut Analysis,
    ) -> Result<(), StoreError> {
        let scope = &requests.labels.scope;
        let mut score = |kept: &Prediction| {
            let scored = |measured| ScoredRequest {
                person: kept.person,
                slices: slices(kept),
                measured,
            };
            self.measure(store, kept).map(|measured| measured.map(scored))
        };
        let mut sorted = Vec::new();
        scope.each(store, &requests.model.id, |kept| {
            if kept.at_ms >= requests.since_ms
                && let Some(scored) = score(&kept)?
            {
                sorted.push((kept.order(), (sorted.len() < HELD_MAX).then(|| Box::new(scored))));
            }
            Ok(())
        })?;
        sorted.sort_unstable_by_key(|(order, _)| *order);
        for (order, held) in sorted {
            if let Some(scored) = held {
                add(analysis, &scored);
            } else if let Some(kept) = served::prediction(store, &order.id)?
                && let Some(scored) = score(&scope.apply(kept))?
            {
                add(analysis, &scored);
            }
        }
        Ok(())
    }

    /// The number of requests that are only marked as correct or incorrect.
    pub(crate) fn marked(&self) -> u64 {
        self.left_out.get(MARKED).map_or(0, |(count, _)| *count)
    }

    /// `None` without a label that can be scored.
    fn measure(&mut self, store: &dyn Read, kept: &Prediction) -> Result<Option<Measured>, StoreError> {
        let Some(label) = kept.label() else {
            return Ok(None);
        };
        if let Some(model) = self.model.decoder.structured() {
            let id = || {
                (kept.origin.as_ref()).map_or_else(|| kept.request_id.to_string(), |origin| origin.id.clone())
            };
            let count = |why| self.left_out.entry(why).or_insert_with(|| (0, id())).0 += 1;
            return Ok(observe(store, model, kept, label)?.map_err(count).ok());
        }
        let answer = (!kept.is_unanswered).then_some(kept.answer.as_str());
        let prediction = self.model.prediction(answer, &kept.probabilities);
        let positive = self.plan.as_ref().and_then(|plan| plan.setting.positive);
        let observation = match (kept.output, label.parse()) {
            (ServedOutput::Value, Ok(target)) => Observation::Value {
                target,
                predicted: kept.answer.parse().unwrap_or(f64::NAN),
            },
            _ => (self.model.decoder).observe(
                prediction.as_ref(),
                Target::Text(label),
                &self.classes,
                positive,
            ),
        };
        let score = match observation {
            Observation::Class(class) => f64::from(class.predicted == Some(class.truth)),
            Observation::Value { target, predicted } => (target - predicted).abs(),
            _ => return Ok(None),
        };
        Ok(Some(Measured {
            score,
            observation,
            entities: BTreeMap::new(),
        }))
    }
}

struct ScoredRequest {
    person: Option<PersonId>,
    slices: [usize; 2],
    measured: Measured,
}

fn add(analysis: &mut Analysis, request: &ScoredRequest) {
    let ScoredRequest { measured, slices, .. } = request;
    let (label, prediction) = match measured.observation {
        Observation::Class(class) => {
            let predicted = class
                .predicted
                .map(|code| RowPrediction::Class { code, bin: None });
            (Label::Class(class.truth), predicted.unwrap_or_default())
        }
        Observation::Value { target, predicted } => (Label::Value(target), RowPrediction::Value(predicted)),
        _ => (Label::Other, RowPrediction::Other),
    };
    // Only sites can make this fail, and traffic has none.
    let _ = analysis.begin(RecordInfo {
        person: request.person,
        ..RecordInfo::default()
    });
    analysis.add(&Row {
        label,
        slices,
        scores: &[measured.score],
        predictions: &[prediction],
        observations: &[measured.observation],
        entities: std::slice::from_ref(&measured.entities),
        ..Row::default()
    });
}

/// What the metrics read of a structured prediction, or why they leave it out. A failed request counts as an empty prediction.
fn observe(
    store: &dyn Read,
    model: &dyn Structured,
    kept: &Prediction,
    label: &str,
) -> Result<Result<Measured, &'static str>, StoreError> {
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
        measured.map_err(|_| UNFIT)
    })
}
