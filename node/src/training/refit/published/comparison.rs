//! Compares a refitted model with its parent, a campaign's version and the company's own model, and recommends one.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::Context as _;
use fieldmark_fl::head::anchored::{Refitted, Truth};
use fieldmark_fl::registry::{
    ACCURACY, AUROC, BALANCED_ACCURACY, Definition, Kind, LOG_LOSS, MAE, Needs, Observation, RMSE, Setting,
    Tally,
};
use fieldmark_pipeline::{BoundModels, Fit, Selection, Wanted};
use fieldmark_prediction::{Classification, Decoder, Prediction};
use fieldmark_scorers::Target;

use super::super::scores::{EVENTS_MIN, Scores};
use super::Report;
use super::part::{Fitted, Part, logits};
use super::records::Record;
use crate::training::invalid;
use crate::training::metric::Metric;

/// A refit on this many records needs one more standard error of gain, and one on twice as many half of one. Few records often lack
/// the rare large losses of an overconfident fit, and a needless refit on them is much worse than its parent.
const FEW_RECORDS: f64 = 100.0;
/// For the same reason, fewer held-out records than this do not decide alone.
const HELD_OUT_MIN: usize = 50;

const PARENT: &str = "parent";
const VERSION: &str = "version";
const REFITTED: &str = "refitted";
const OWN: &str = "own";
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
            kind: if classes == 0 { Kind::Value } else { Kind::Class },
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
        let mut scores = Scores {
            metric: *metric,
            label: metric.name().to_owned(),
            models: Vec::from_iter(models.iter().map(|model| (model.name, model.description.clone()))),
            has_few_events: classes == 2 && positives.min(records.len() - positives) < EVENTS_MIN,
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
        report.scores = scores;
        Ok(())
    }

    /// The metrics that all models allow. The first one decides.
    fn metrics(&self, classes: usize) -> Vec<(&'static Definition, Metric)> {
        let stated = |metric: &'static Definition| (metric, Metric::Stated(metric));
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
                observations: given.collect(),
            },
            Observed {
                name: REFITTED,
                description: format!("new {}", self.part.name()),
                observations: refitted.collect(),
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
                observations.extend(record.map(|record| {
                    fit.decoder.observe(
                        Some(output.prediction),
                        target(record, &classes),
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
        Truth::Classes(_) => Target::Text(classes.get(record.class).map_or("", String::as_str)),
    }
}

/// Whether cross-validation on so many `records` shows that a refit is better.
pub(super) fn is_convincing<M>(refitted: &Refitted<M>, records: usize) -> bool {
    let discounted = Refitted {
        model: (),
        evidence: refitted.evidence - FEW_RECORDS / records as f64,
    };
    discounted.is_better()
}

/// The model to use, and why. A few held-out records rarely show a gain, so it also counts if cross-validation on all records finds that
/// the refit `is_better`. Without either, the model stays as it is.
pub(super) fn recommend(scores: &Scores, held_out: usize, is_better: bool) -> (&'static str, String) {
    let has = |name: &str| scores.models.iter().any(|(own, _)| *own == name);
    let beats = |winner: &str, loser: &str| {
        let mut significant = scores.differences.iter().filter(|pair| pair.is_significant);
        significant.any(|pair| match pair.gain.value > 0.0 {
            true => pair.models == [winner, loser],
            false => pair.models == [loser, winner],
        })
    };
    let given = if has(VERSION) { VERSION } else { PARENT };
    let (mut best, mut reason) = if beats(REFITTED, given) && (is_better || held_out >= HELD_OUT_MIN) {
        (
            REFITTED,
            format!("it is significantly better than '{given}' on the held-out records"),
        )
    } else if is_better && !beats(given, REFITTED) {
        (
            REFITTED,
            format!("it is better than '{given}' in cross-validation on your records"),
        )
    } else if beats(REFITTED, given) {
        (
            given,
            "the held-out records are too few to show a gain that cross-validation does not confirm"
                .to_owned(),
        )
    } else {
        (given, "your records show no gain from refitting".to_owned())
    };
    if beats(PARENT, best) {
        (best, reason) = (
            PARENT,
            format!("it is significantly better than '{best}' on the held-out records"),
        );
    }
    if has(OWN) && beats(best, OWN) {
        reason += ", and it is significantly better than your own model";
    } else if has(OWN) {
        (best, reason) = (
            OWN,
            format!("'{best}' is not significantly better on the held-out records"),
        );
    }
    (best, format!("Use '{best}': {reason}."))
}

#[cfg(test)]
mod tests {
    use fieldmark_fl::paired::Estimate;

    use super::super::super::Compared;
    use super::*;

    fn recommended(
        models: &[&'static str],
        gains: &[([&'static str; 2], f64)],
        is_better: bool,
    ) -> &'static str {
        recommended_on(HELD_OUT_MIN, models, gains, is_better)
    }

    /// The recommendation if these differences are significant.
    fn recommended_on(
        held_out: usize,
        models: &[&'static str],
        gains: &[([&'static str; 2], f64)],
        is_better: bool,
    ) -> &'static str {
        let compared = |&(models, value): &([&'static str; 2], f64)| Compared {
            models,
            gain: Estimate {
                value,
                low: value,
                high: value,
            },
            is_significant: true,
        };
        let scores = Scores {
            models: models.iter().map(|name| (*name, String::new())).collect(),
            differences: gains.iter().map(compared).collect(),
            ..Scores::default()
        };
        recommend(&scores, held_out, is_better).0
    }

    #[test]
    fn a_refit_is_recommended_only_with_evidence_that_the_held_out_records_do_not_contradict() {
        let (models, pair) = ([PARENT, REFITTED], [REFITTED, PARENT]);
        assert_eq!(recommended(&models, &[], false), PARENT);
        assert_eq!(recommended(&models, &[], true), REFITTED);
        assert_eq!(recommended(&models, &[(pair, 1.0)], false), REFITTED);
        assert_eq!(recommended(&models, &[(pair, -1.0)], true), PARENT);
    }

    #[test]
    fn few_records_need_more_evidence() {
        let refitted = Refitted {
            model: (),
            evidence: 2.0,
        };
        assert!(!is_convincing(&refitted, 100) && is_convincing(&refitted, 1_000));
        let (models, gain) = ([PARENT, REFITTED], [([REFITTED, PARENT], 1.0)]);
        assert_eq!(recommended_on(24, &models, &gain, false), PARENT);
        assert_eq!(recommended_on(24, &models, &gain, true), REFITTED);
    }

    #[test]
    fn a_version_yields_to_a_better_parent_and_an_own_model_only_to_a_better_one() {
        let models = [PARENT, VERSION, REFITTED];
        assert_eq!(recommended(&models, &[], false), VERSION);
        assert_eq!(recommended(&models, &[([VERSION, PARENT], -1.0)], false), PARENT);
        let models = [PARENT, REFITTED, OWN];
        assert_eq!(recommended(&models, &[], true), OWN);
        assert_eq!(recommended(&models, &[([REFITTED, OWN], 1.0)], true), REFITTED);
    }
}
