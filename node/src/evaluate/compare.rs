//! Models side by side on a dataset, for its owner alone: nothing leaves, no budget is spent.
//!
//! Classes are scored by the part that is right, numbers by R², as `score` of scikit-learn does it.

use std::collections::BTreeMap;
use std::sync::Arc;

use fieldmark_eval::comparisons;
use fieldmark_fl::drift::Reference;
use fieldmark_fl::interval::{Agreement, view_correlation};
use fieldmark_fl::paired::Answers;
use fieldmark_fl::schema::ViewOutcome;
use fieldmark_node_core::io::CommandError;
use fieldmark_node_data::{DatasetFile, Source, Summary, TargetKind};
use fieldmark_prediction::{DatasetSchema, Signature};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::task::Extra;
use fieldmark_results::{Baseline, Evaluated, LocalScores, Overall};
use fieldmark_serving::Model;

use super::candidate::{Candidate, Fit};
use super::errors::Errors;
use super::judge::Question;
use super::{Judged, Reading};

/// A loaded model that is compared with others.
#[derive(Debug)]
pub struct Entrant {
    /// Its Release record; nothing for a package folder.
    pub release: Option<RecordId>,
    pub signature: Arc<Signature>,
    pub model: Model,
    /// What tasks compare its inputs with; comparisons of models need none.
    pub reference: Option<Reference>,
}

/// What is known of a model by slice.
#[derive(Debug, Default)]
struct Scores {
    agreement: Agreement,
    /// By slice, where the truth is a number.
    errors: Vec<Errors>,
    overall: Errors,
}

impl Scores {
    /// Takes a record with its views by slice.
    fn add(&mut self, source: &Source, views: &[Option<ViewOutcome>], right: &mut Vec<bool>) {
        if let Some(truth) = source.target.value() {
            self.errors.resize_with(views.len(), Errors::default);
            for (errors, view) in self.errors.iter_mut().zip(views) {
                if let Some(view) = view {
                    errors.add(truth, view.error);
                    self.overall.add(truth, view.error);
                }
            }
        }
        right.clear();
        right.extend(views.iter().map(|view| view.is_some_and(|view| view.correct)));
        self.agreement.add(right);
    }

    /// The scores by slice and their mean; for numbers, how far they are off as well.
    fn describe(&self, summary: &Summary, entrant: &Entrant) -> LocalScores {
        let are_numbers = !self.errors.is_empty();
        let scores: Vec<Option<f64>> = if are_numbers {
            self.errors.iter().map(Errors::explained).collect()
        } else {
            let right = self.agreement.right().iter().zip(&summary.slice_records);
            right
                .map(|(right, present)| Some(*right as f64 / (*present).max(1) as f64))
                .collect()
        };
        let slices: BTreeMap<String, Option<f64>> = summary.slices.iter().cloned().zip(scores).collect();
        let scores: Option<Vec<f64>> = slices.values().copied().collect();
        let off = |error: Option<f64>| are_numbers.then(|| error.unwrap_or(f64::NAN));
        LocalScores {
            release: entrant.release,
            name: entrant.signature.title.clone(),
            overall: None,
            balanced: None,
            ranks: [1, 1],
            score: scores.map(|scores| scores.iter().sum::<f64>() / scores.len().max(1) as f64),
            slices,
            classes: BTreeMap::new(),
            answering: None,
            mean_absolute_error: off(self.overall.mean_absolute()),
            root_mean_squared_error: off(self.overall.root_mean_squared()),
        }
    }
}

/// Compares models on a dataset, whose corrupted views `secret` keys. `advance` hears how many more records are done.
///
/// # Errors
/// What does not fit between a model and the data, is wrong with a record, or went wrong in a runner.
pub async fn compare(
    entrants: &[Entrant],
    (name, file): (&str, DatasetFile),
    secret: &[u8; 32],
    mut advance: impl FnMut(usize),
) -> Result<Evaluated, CommandError> {
    let (summary, label) = (file.summary().clone(), file.label().map(str::to_owned));
    let order = file.classes().to_vec();
    let predicts_numbers = summary.target == TargetKind::Value;
    let extra = Extra {
        missing_views: true,
        ..Extra::default()
    };
    let question = Question {
        slices: &summary.slices,
        extra: &extra,
        raw_errors: predicts_numbers,
    };
    let reading = Reading::ahead(file, secret);
    let data = (name, summary.labels.as_slice(), order.as_slice());
    let (candidates, mut notes) = candidates(entrants, data, &reading.given, &question)?;
    let mut scores: Vec<Scores> = entrants.iter().map(|_| Scores::default()).collect();
    let mut answers = Together::new(&summary, entrants.len());
    let mut right = Vec::new();
    let take = |judged: &Judged| {
        advance(judged.sources.len());
        for (source, views) in judged.records() {
            answers.add(source, views);
            for (model, views) in scores.iter_mut().zip(views.chunks(summary.slices.len().max(1))) {
                model.add(source, views, &mut right);
            }
        }
    };
    reading.judge(&candidates, &question, take).await?;
    for candidate in &candidates {
        notes.append(&mut candidate.fit.finish()?);
    }
    let mut models: Vec<LocalScores> = scores
        .iter()
        .zip(entrants)
        .map(|(model, entrant)| model.describe(&summary, entrant))
        .collect();
    answers.tell(&mut models);
    let complete = summary
        .slice_records
        .iter()
        .all(|present| *present == summary.records);
    let agreements: Vec<Agreement> = scores.into_iter().map(|model| model.agreement).collect();
    Ok(Evaluated {
        dataset: name.to_owned(),
        records: summary.records,
        label,
        classes: answers.classes(),
        baseline: answers.baseline(),
        models,
        comparisons: comparisons(&answers.answers, entrants.len()),
        view_correlation: view_correlation(&agreements).filter(|_| complete && !predicts_numbers),
        notes,
        ..Evaluated::default()
    })
}

/// The models as they are asked about a dataset with these labels, and what is worth knowing about that.
fn candidates(
    entrants: &[Entrant],
    data: (&str, &[String], &[String]),
    given: &DatasetSchema,
    question: &Question<'_>,
) -> Result<(Vec<Candidate>, Vec<String>), CommandError> {
    let (mut notes, mut candidates) = (Vec::new(), Vec::with_capacity(entrants.len()));
    for entrant in entrants {
        let mut fit = Fit::own(&entrant.signature, data, given, question)?;
        notes.append(&mut fit.notes);
        let model = entrant.model.clone();
        candidates.push(Candidate { fit, model });
    }
    Ok((candidates, notes))
}

/// All models on the views that are in the file: what made views add is about their slices alone.
struct Together<'s> {
    summary: &'s Summary,
    /// Places of the file's slices among all.
    own: Vec<usize>,
    answers: Answers,
    models: usize,
}

impl<'s> Together<'s> {
    fn new(summary: &'s Summary, models: usize) -> Self {
        let slices = summary.slices.iter().enumerate();
        let own = slices.filter(|(_, slice)| summary.file_slices.contains(slice));
        Self {
            own: own.map(|(at, _)| at).collect(),
            answers: match summary.target {
                TargetKind::Value => Answers::of_numbers(models),
                _ => Answers::of_classes(models),
            },
            summary,
            models,
        }
    }

    fn add(&mut self, source: &Source, views: &[Option<ViewOutcome>]) {
        self.answers.begin_record();
        let slices = self.summary.slices.len();
        for slice in &self.own {
            let of = |model: usize| views.get(model * slices + slice).copied().flatten();
            let Some(views) = (0..self.models).map(of).collect::<Option<Vec<_>>>() else {
                continue;
            };
            if let Some(truth) = source.target.value() {
                self.answers.number(truth, views.iter().map(|view| view.error));
            } else if let Some(truth) = source.target.class() {
                let class = self
                    .summary
                    .labels
                    .binary_search_by(|label| label.as_str().cmp(truth));
                let class = class.ok().and_then(|class| u16::try_from(class).ok());
                self.answers
                    .class(class.unwrap_or(u16::MAX), views.iter().map(|view| view.correct));
            }
        }
    }

    fn classes(&self) -> BTreeMap<String, u64> {
        self.summary
            .labels
            .iter()
            .cloned()
            .zip(self.answers.classes())
            .collect()
    }

    fn baseline(&self) -> Option<Baseline> {
        let classes = self.classes().into_iter();
        let (class, count) = classes.reduce(|most, next| if next.1 > most.1 { next } else { most })?;
        Some(Baseline {
            class,
            score: count as f64 / self.answers.rows().max(1) as f64,
        })
    }

    /// What counts over all records, for each model.
    fn tell(&self, models: &mut [LocalScores]) {
        let metric = if self.summary.target == TargetKind::Value {
            "r2"
        } else {
            "accuracy"
        };
        let records = self.answers.records() as u64;
        for ((at, model), ranks) in models.iter_mut().enumerate().zip(self.answers.ranks()) {
            model.overall = self.answers.score(at).map(|score| Overall {
                metric: metric.to_owned(),
                value: score.value,
                records,
                lo: score.low,
                hi: score.high,
            });
            model.balanced = self.answers.balanced(at);
            model.ranks = ranks.map(|rank| rank as u64);
        }
    }
}
