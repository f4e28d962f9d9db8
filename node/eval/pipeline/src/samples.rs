//! Metrics of the registry for per-record results in memory: those of language models and of result files.

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_eval::{Answer, Capability, MetricPlan, Probabilities, Samples, Targets};
use fieldmark_fl::cast::to_u64;
use fieldmark_fl::registry::{Kind, Observation};
use fieldmark_node_data::{alike, boolean};
use fieldmark_prediction::{Prediction, Recorded};
use fieldmark_results::{CommandError, MetricOptions};
use fieldmark_scorers::{ABSOLUTE_ERROR, ACCURACY, Target};

use crate::host::invalid;
use crate::weights::as_counts;

/// Most distinct targets and predictions that are treated as classes.
pub(crate) const CLASSES_MAX: usize = 256;

/// The metrics of stored predictions.
#[derive(Debug)]
pub struct SampleObserver {
    pub plan: MetricPlan,
    classes: Vec<String>,
    models: Vec<Recorded>,
}

impl SampleObserver {
    /// `None` unless the samples are classes or numbers with their ground truth. They need no predictions yet, so options can be
    /// checked before any model is run.
    ///
    /// # Errors
    /// `usage` for an option that does not apply.
    pub fn new(samples: &Samples, options: &MetricOptions) -> Result<Option<Self>, CommandError> {
        let (targets, mut options) = (targets(samples), options.clone());
        // The samples' own score, such as token F1, ranks them anyway.
        options.metric.take_if(|metric| {
            *metric == samples.metric && (targets.is_none() || *metric == ABSOLUTE_ERROR.name)
        });
        let Targets { kind, classes, .. } = targets.clone().unwrap_or_default();
        let recorded = |model: usize| {
            let own = probabilities(samples, model)
                .into_iter()
                .flat_map(|found| found.classes.iter());
            Recorded::new(
                own.map(|class| find(&classes, class).unwrap_or(class).clone())
                    .collect(),
                kind == Kind::Labels,
            )
        };
        let mut models: Vec<Recorded> = (0..samples.models.len()).map(recorded).collect();
        let capability = |(name, model): (&String, &Recorded)| Capability {
            name: name.clone(),
            provides: model.decoder.provides(),
            limitation: "its results have no probabilities".to_owned(),
            classes: Vec::new(),
            positive: None,
        };
        let capabilities = samples.models.iter().zip(&models).map(capability).collect();
        let Some(plan) = MetricPlan::new(&options, targets.as_ref(), capabilities)? else {
            return Ok(None);
        };
        let plan = plan.with_overlaps(samples.sample.overlapping_groups)?;
        if let Some(threshold) = options.threshold {
            for model in &mut models {
                model
                    .decoder
                    .set_threshold(plan.summary.positive.as_deref(), threshold)
                    .map_err(invalid)?;
            }
        }
        Ok(Some(Self {
            plan,
            classes,
            models,
        }))
    }

    /// The observation of one stored prediction. Its stored score decides whether a class is correct.
    #[must_use]
    pub fn observe(&self, model: usize, truth: Option<&str>, answer: &Answer) -> Observation {
        let (Some(model), Some(truth)) = (self.models.get(model), truth) else {
            return Observation::Unlabelled;
        };
        let read = answer.read.as_deref();
        let stored = match self.plan.setting.kind {
            Kind::Class if answer.score == 1.0 => Some(truth),
            Kind::Class => read
                .and_then(|read| find(&self.classes, read))
                .map(String::as_str)
                .filter(|class| *class != truth),
            Kind::Labels => read,
            _ => {
                let number = |text: &str| text.parse().unwrap_or(f64::NAN);
                let prediction = read.map(number).map(Prediction::Value);
                return model
                    .decoder
                    .observe(prediction.as_ref(), Target::Value(number(truth)), &[], None);
            }
        };
        // The probabilities of overlapping groups are those of the model's classes, which are not the labels.
        let probabilities = if self.plan.has_overlaps() {
            &[]
        } else {
            values(answer)
        };
        let prediction = model.prediction(stored, probabilities);
        model.decoder.observe(
            prediction.as_ref(),
            Target::Text(truth),
            &self.classes,
            self.plan.setting.positive,
        )
    }

    pub(crate) fn apply_threshold(&self, samples: &mut Samples) {
        for record in samples.records.iter_mut().chain(&mut samples.unlabelled) {
            let target = Target::Text(record.truth.as_deref().unwrap_or_default());
            for (model, answers) in self.models.iter().zip(&mut record.answers) {
                for answer in answers {
                    let prediction = model.prediction(None, values(answer));
                    answer.read = prediction.as_ref().and_then(Prediction::text).map(Into::into);
                    answer.score = f32::from(
                        match model
                            .decoder
                            .observe(prediction.as_ref(), target, &self.classes, None)
                        {
                            Observation::Class(class) => class.predicted == Some(class.truth),
                            Observation::Labels { truth, predicted } => truth == predicted,
                            _ => false,
                        },
                    );
                }
            }
        }
    }
}

pub(crate) fn values(answer: &Answer) -> &[f32] {
    answer.probabilities.as_ref().map_or(&[], |found| &found.values)
}

/// A model's first probabilities, if all its predictions have some for the same classes.
fn probabilities(samples: &Samples, model: usize) -> Option<&Probabilities> {
    let answers = samples
        .records
        .iter()
        .filter_map(|record| record.answers.get(model))
        .flatten();
    let mut all = answers
        .filter(|answer| answer.error.is_none())
        .map(|answer| answer.probabilities.as_deref());
    let first = all.next()??;
    all.all(|other| other.is_some_and(|other| other.classes == first.classes))
        .then_some(first)
}

/// The class that a prediction spells.
pub(crate) fn find<'c>(classes: &'c [String], text: &str) -> Option<&'c String> {
    let number = |text: &str| boolean(text).map(f64::from).or_else(|| text.parse().ok());
    classes
        .iter()
        .find(|class| *class == text)
        .or_else(|| match number(text) {
            Some(value) => classes.iter().find(|class| number(class) == Some(value)),
            None => classes
                .iter()
                .find(|class| alike(class, text.trim_end_matches('.'))),
        })
}

/// The classes that occur or are predicted. `None` if they are too many, or if it is unknown which one an error predicted.
pub(crate) fn targets(samples: &Samples) -> Option<Targets> {
    if samples.metric != ACCURACY.name {
        return (samples.metric == ABSOLUTE_ERROR.name).then(|| Targets {
            kind: Kind::Value,
            ..Targets::default()
        });
    }
    let stated = Vec::from_iter((0..samples.models.len()).filter_map(|model| probabilities(samples, model)));
    let is_multi_label = stated.iter().any(|model| model.is_multi_label);
    // The pairs of a target and a correct prediction show whether predictions are spelled like classes.
    let (mut counts, mut correct, mut incorrect) = (BTreeMap::new(), BTreeSet::new(), BTreeSet::new());
    for record in &samples.records {
        let truth = record.truth.as_deref()?;
        *counts.entry(truth).or_insert(0.0) += record.weight.unwrap_or(1.0);
        for answer in record
            .answers
            .iter()
            .flatten()
            .filter(|answer| !answer.is_unread && answer.error.is_none())
        {
            match (answer.score, answer.read.as_deref()) {
                (1.0, read) => correct.extend((read != Some(truth)).then_some((truth, read))),
                (0.0, read) => incorrect.extend([read]),
                _ => return None,
            }
        }
        if counts.len() > CLASSES_MAX && !is_multi_label {
            return None;
        }
    }
    let mut classes = Vec::from_iter(
        counts
            .keys()
            .filter(|_| !is_multi_label)
            .map(|class| (*class).to_owned()),
    );
    let is_spelled = |(truth, read): &(&str, Option<&str>)| {
        read.and_then(|read| find(&classes, read))
            .is_some_and(|class| class == truth)
    };
    let are_named = !is_multi_label
        && incorrect.len() <= CLASSES_MAX
        && !incorrect.contains(&None)
        && correct.iter().all(is_spelled);
    let is_usable = match is_multi_label {
        true => stated.iter().filter(|model| model.is_multi_label).count() == samples.models.len(),
        false => {
            (are_named || counts.len() == 2 || samples.sample.overlapping_groups)
                && (!stated.is_empty() || counts.len() * 2 <= samples.records.len())
        }
    };
    let declared = stated
        .iter()
        .flat_map(|model| model.classes.iter().map(String::as_str));
    for class in declared.chain(incorrect.into_iter().flatten().filter(|_| are_named)) {
        if find(&classes, class).is_none() {
            classes.push(class.to_owned());
        }
    }
    is_usable.then(|| Targets {
        kind: if is_multi_label { Kind::Labels } else { Kind::Class },
        classes,
        counts: match samples.sample.weight_column {
            Some(_) => as_counts(&Vec::from_iter(counts.into_values())),
            None => counts.into_values().map(to_u64).collect(),
        },
    })
}

#[cfg(test)]
mod tests {
    use fieldmark_eval::Scored;

    use super::*;

    /// The label and the value of the ranking metric, for one model.
    fn ranked(
        rows: &[(&str, Answer)],
        metric: &str,
        positive: Option<&str>,
        threshold: &str,
    ) -> Result<String, String> {
        let record = |(at, (truth, answer)): (usize, &(&str, Answer))| Scored {
            id: at.to_string(),
            truth: Some((*truth).into()),
            answers: vec![vec![answer.clone()]],
            ..Scored::default()
        };
        let mut samples = Samples {
            models: vec!["m".into()],
            metric: "accuracy".into(),
            records: rows.iter().enumerate().map(record).collect(),
            ..Samples::default()
        };
        let options = MetricOptions {
            metric: Some(metric.into()),
            positive: positive.map(Into::into),
            threshold: threshold.parse().ok(),
            ..MetricOptions::default()
        };
        let found = crate::stored::analyse(&mut samples, &options, None, Default::default())
            .map_err(|error| error.message)?;
        Ok(format!(
            "{} {:.4}",
            found.scoring.unwrap().ranking().unwrap().label,
            found.models[0].score.unwrap()
        ))
    }

    fn answer(truth: &str, read: &str) -> Answer {
        Answer {
            score: f32::from(truth.eq_ignore_ascii_case(read)),
            read: Some(read.into()),
            ..Answer::default()
        }
    }

    #[test]
    fn predicted_classes_have_labelled_metrics_but_no_scores() {
        let rows = [
            ("a", "a"),
            ("b", "c"),
            ("c", "b"),
            ("a", "A"),
            ("b", "A"),
            ("c", "b"),
        ];
        let rows = rows.map(|(truth, read)| (truth, answer(truth, read)));
        assert_eq!(
            ranked(&rows, "precision", None, "").unwrap(),
            "precision (macro average) 0.2222"
        );
        assert_eq!(ranked(&rows, "f1", Some("a"), "").unwrap(), "F1 (a) 0.8000");
        for (metric, positive, threshold, expected) in [
            ("auroc", None, "", "pass --positive with one of: a, b, c"),
            ("auroc", Some("a"), "", "needs class scores"),
            ("f1", Some("a"), "0.2", "--threshold needs probabilities"),
            ("f1", Some("d"), "", "'d' is not a class"),
            ("rmse", None, "", "needs a regression model"),
            ("f9", None, "", "unknown metric"),
        ] {
            let error = ranked(&rows, metric, positive, threshold).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn sets_of_labels_are_scored_by_label_and_a_probability_at_the_threshold_counts() {
        let rows = [
            ("x, y", "x", [0.9, 0.35]),
            ("none", "y", [0.1, 0.6]),
            ("y", "y", [0.2, 0.8]),
        ];
        let rows = rows.map(|(truth, read, values)| {
            let classes = ["x".to_owned(), "y".to_owned()].into();
            let probabilities = Probabilities {
                classes,
                values: values.into(),
                positive: None,
                is_multi_label: true,
            };
            (
                truth,
                Answer {
                    probabilities: Some(probabilities.into()),
                    ..answer(truth, read)
                },
            )
        });
        assert_eq!(ranked(&rows, "f1-micro", None, "").unwrap(), "micro F1 0.6667");
        assert_eq!(
            ranked(&rows, "f1-macro", None, "0.35").unwrap(),
            "macro F1 0.9000"
        );
        assert_eq!(
            ranked(&rows, "recall", Some("y"), "").unwrap(),
            "recall (y) 0.5000"
        );
    }
}
