//! Compares a refitted model with its parent, a campaign's version and the company's own model.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::Context as _;
use fieldmark_fl::head::anchored::Truth;
use fieldmark_fl::registry::{
    ACCURACY, AUROC, BALANCED_ACCURACY, Definition, Kind, LOG_LOSS, MAE, Needs, Observation, RMSE, Setting,
    Tally,
};
use fieldmark_pipeline::{BoundModels, Fit, Selection, Wanted};
use fieldmark_prediction::{Classification, Decoder, Prediction};
use fieldmark_scorers::Target;

use super::super::recommendation::{OWN, PARENT, REFITTED, VERSION};
use super::super::scores::{Scores, TooFew};
use super::Report;
use super::part::{Fitted, Part, logits};
use super::records::Record;
use crate::training::invalid;
use crate::training::metric::Metric;

/// The pairs that are compared, if both models exist.
const PAIRS: [[&str; 2]; 6] = [
    [REFITTED, VERSION],
    [REFITTED, PARENT],
    [VERSION, PARENT],
    [REFITTED, OWN],
    [VERSION, OWN],
    [PARENT, OWN],
];

/// The models, bound to the dataset that they are scored on.
pub(super) struct Candidates<'a> {
    pub(super) bound: &'a BoundModels,
    pub(super) has_parent: bool,
    /// Whether a preview has left out records.
    pub(super) is_sample: bool,
    pub(super) part: &'a Part,
    pub(super) refitted: &'a Fitted,
}

/// One model on the scored records.
struct Observed {
    name: &'static str,
    description: String,
    observations: Vec<Observation>,
}

impl Candidates<'_> {
    /// Fills in the report's scores. The records of a person are not treated as independent.
    pub(super) fn compare(&self, records: &[&Record], report: &mut Report) -> anyhow::Result<()> {
        let fit = self.bound.fits.first().context("the model was not found")?;
        let classes = fit.decoder.classes().len();
        let setting = Setting {
            kind: self
                .kind()
                .unwrap_or(if classes == 0 { Kind::Value } else { Kind::Class }),
            classes: u16::try_from(classes)?,
            positive: (classes == 2).then_some(1),
            ..Setting::default()
        };
        let models = self.observe_all(fit, records, setting.positive, report)?;
        let metrics = self.metrics(classes);
        let mut tally = Tally::new(setting, metrics.iter().map(|(metric, _)| *metric), models.len());
        for (at, record) in records.iter().enumerate() {
            tally.begin_record_of(record.person);
            let row = models
                .iter()
                .filter_map(|model| model.observations.get(at).copied());
            tally.add(&Vec::from_iter(row));
        }
        let place = |name: &str| models.iter().position(|model| model.name == name);
        let pairs = Vec::from_iter(
            PAIRS
                .iter()
                .filter_map(|[first, second]| place(first).zip(place(second))),
        );
        let ((first, metric), others) = metrics.split_first().context("there is no metric")?;
        let positives = records.iter().filter(|record| record.class == 1).count();
        let positive = fit.decoder.classes().get(1).filter(|_| classes == 2);
        let few = TooFew::of(records.len(), positive.map(|class| (class, positives)));
        let mut scores = Scores {
            metric: *metric,
            label: metric.name().to_owned(),
            models: Vec::from_iter(models.iter().map(|model| (model.name, model.description.clone()))),
            too_few: few.as_ref().map(|few| few.cause),
            ..Scores::default()
        };
        scores.fill(&tally.compare(first), &pairs).ok_or_else(|| {
            invalid(format!(
                "{} is undefined on the held-out records; add more records",
                first.title
            ))
        })?;
        for &(definition, metric) in others {
            let compared = tally.compare(definition);
            let own = Vec::from_iter((0..models.len()).map(|model| compared.estimate(model)));
            let given = place(VERSION)
                .or_else(|| place(PARENT))
                .and_then(|at| *own.get(at)?);
            if metric == Metric::Stated(&AUROC) && given.is_some_and(|score| score.high < 0.5) {
                report.warnings.push(format!(
                    "{} scores below chance, so the labels may mean the opposite of its classes, and the refitted model would \
                     too; state their meaning with --label-map",
                    fit.name
                ));
            }
            scores.others.push((metric, own));
        }
        report.notes.extend(few.map(|few| few.note(self.is_sample)));
        report.scores = scores;
        Ok(())
    }

    fn kind(&self) -> Option<Kind> {
        self.bound.file.summary().target.kind()
    }

    /// The metrics that all models allow. The first one decides.
    fn metrics(&self, classes: usize) -> Vec<(&'static Definition, Metric)> {
        let stated = |metric: &'static Definition| (metric, Metric::Stated(metric));
        if let Some(info) = self.kind().and_then(Kind::structured) {
            return vec![stated(info.metric)];
        }
        if classes == 0 {
            return vec![(&MAE, Metric::MeanAbsoluteError), stated(&RMSE)];
        }
        let mut metrics = vec![
            stated(&LOG_LOSS),
            (&ACCURACY, Metric::Accuracy),
            stated(&BALANCED_ACCURACY),
        ];
        metrics.extend((classes == 2).then(|| stated(&AUROC)));
        let provided = self.bound.fits.iter().map(|fit| fit.decoder.provides()).min();
        metrics.retain(|(metric, _)| metric.needs <= provided.unwrap_or(Needs::Prediction));
        metrics
    }

    /// The model and its refit are scored from the features. The others run on the scored records.
    fn observe_all(
        &self,
        fit: &Fit,
        records: &[&Record],
        positive: Option<u16>,
        report: &mut Report,
    ) -> anyhow::Result<Vec<Observed>> {
        let classes: Arc<[String]> = fit.decoder.classes().into();
        let observe_scores = |record: &Record, scores: Vec<f32>| {
            let prediction = match &fit.decoder {
                Decoder::Class(classifier) => {
                    let logits = logits(scores).into();
                    let finished = classifier.finish(Classification { logits, named: None });
                    Prediction::Class(Arc::clone(&classes), finished)
                }
                _ => Prediction::Value(scores.first().copied().map_or(f64::NAN, f64::from)),
            };
            fit.decoder
                .observe(Some(&prediction), target(record, &classes), &classes, positive)
        };
        let given = records
            .iter()
            .map(|record| observe_scores(record, self.part.scores(&record.features)));
        let refitted = records
            .iter()
            .map(|record| observe_scores(record, self.refitted.scores(&record.features)));
        let mut models = vec![
            Observed {
                name: if self.has_parent { VERSION } else { PARENT },
                description: fit.name.clone(),
                observations: self
                    .part
                    .observe(records, None)
                    .unwrap_or_else(|| given.collect()),
            },
            Observed {
                name: REFITTED,
                description: format!("new {}", self.part.name()),
                observations: self
                    .part
                    .observe(records, Some(self.refitted))
                    .unwrap_or_else(|| refitted.collect()),
            },
        ];
        for (at, other) in self.bound.fits.iter().enumerate().skip(1) {
            let is_parent = self.has_parent && at == 1;
            let observed = Observed {
                name: if is_parent { PARENT } else { OWN },
                description: other.name.clone(),
                observations: self.run(at, other, records, positive, report)?,
            };
            models.insert(if is_parent { 0 } else { models.len() }, observed);
        }
        Ok(models)
    }

    fn run(
        &self,
        at: usize,
        fit: &Fit,
        records: &[&Record],
        positive: Option<u16>,
        report: &mut Report,
    ) -> anyhow::Result<Vec<Observation>> {
        let by_index = BTreeMap::from_iter(records.iter().map(|record| (record.index, *record)));
        let all = 0..usize::try_from(self.bound.file.summary().records)?;
        let selection = Selection::Marked(all.map(|index| by_index.contains_key(&index)).collect());
        let (classes, mut observations) = (self.bound.classes_of(at), Vec::new());
        let notes = self
            .bound
            .predict(Wanted::Prediction(at), &selection, &mut |output| {
                let record = by_index
                    .get(&output.index)
                    .filter(|_| !output.prediction.is_invalid());
                let annotation = self.kind().and(output.source.target.class()).map(Target::Text);
                observations.extend(record.map(|record| {
                    fit.decoder.observe(
                        Some(output.prediction),
                        annotation.unwrap_or_else(|| target(record, &classes)),
                        &classes,
                        positive,
                    )
                }));
            })?;
        report.notes.extend(notes);
        if observations.len() != records.len() {
            let failed = records.len().saturating_sub(observations.len());
            return Err(invalid(format!(
                "{} returned NaN for {failed} of the scored records",
                fit.name
            )));
        }
        Ok(observations)
    }
}

/// A record's ground truth, given a model's name for each scored class.
fn target<'a>(record: &Record, classes: &'a [String]) -> Target<'a> {
    match record.truth {
        Truth::Value(value) => Target::Value(value),
        Truth::Classes(_) | Truth::Tag(..) => {
            Target::Text(classes.get(record.class).map_or("", String::as_str))
        }
    }
}
