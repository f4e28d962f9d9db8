//! A whole dataset: the score, what it rests on, what goes with wrong answers, and the records that teach most.

use std::collections::{BTreeMap, BTreeSet};

use crate::importance::shuffled;
use crate::model::ask_all;
use crate::statistics::Moments;
use crate::suspects::{Pairs, suspects};
use crate::{Answer, Budget, Correlated, Example, ExplainError, Input, Model, Overview, Setting, Truth};

/// One in so many predicted numbers counts as wrong: those that are furthest off.
const FAR_OFF: usize = 5;

/// A dataset with the answer about each record.
#[derive(Debug)]
pub struct Studied {
    pub overview: Overview,
    answers: Vec<Answer>,
    losses: Vec<f64>,
    is_wrong: Vec<bool>,
}

/// Asks about every record, shuffles the columns of tables, and looks for what wrong answers have in common.
///
/// # Errors
/// The model's, or an [`ExplainError`].
pub fn study<M: Model>(
    model: &mut M,
    (setting, budget): (&Setting, &Budget),
    examples: &[Example],
    correlated: &[Correlated],
) -> Result<Studied, M::Error> {
    if examples.is_empty() {
        return Err(ExplainError::NoRecords.into());
    }
    let views: usize = examples.iter().map(|example| example.views.len()).sum();
    model.begin("evaluating records", examples.len() + views);
    let inputs = examples.iter().map(|example| example.input.clone());
    let answers = ask_all(model, inputs, |_, answer| answer)?;
    let loss = |(answer, example): (&Answer, &Example)| answer.loss(example.truth.as_ref());
    let losses: Vec<f64> = answers.iter().zip(examples).map(loss).collect();
    let metric = Metric::of(examples.iter());
    let mut sorted = losses.clone();
    sorted.sort_by(|a, b| b.total_cmp(a));
    let tolerated = sorted
        .get(sorted.len() / FAR_OFF)
        .filter(|_| metric.is_of_numbers);
    let is_wrong = |loss: f64| loss > tolerated.copied().unwrap_or(0.0);
    let wrong: Vec<bool> = losses.iter().copied().map(is_wrong).collect();
    let paired = paired(model, examples, &wrong, is_wrong)?;
    let shuffled = shuffled(model, (setting, budget), (examples, &losses), correlated)?;
    let overview = Overview {
        records: examples.len(),
        metric: if metric.is_of_numbers { "r2" } else { "accuracy" },
        score: 1.0 - losses.iter().sum::<f64>() / metric.scale,
        wrong: wrong.iter().filter(|is_wrong| **is_wrong).count(),
        wrong_beyond: tolerated.map(|loss| loss.sqrt()),
        suspects: suspects(&setting.form, examples, &wrong, &paired),
        questions: examples.len() + views + shuffled.as_ref().map_or(0, |shuffled| shuffled.questions),
        shuffled,
    };
    Ok(Studied {
        overview,
        answers,
        losses,
        is_wrong: wrong,
    })
}

/// By slice, how the other views of records did beside their own.
fn paired<M: Model>(
    model: &mut M,
    examples: &[Example],
    wrong: &[bool],
    is_wrong: impl Fn(f64) -> bool,
) -> Result<BTreeMap<String, Pairs>, M::Error> {
    let records = examples.iter().zip(wrong);
    let views: Vec<_> = records
        .flat_map(|(example, was_wrong)| example.views.iter().map(move |view| (example, *was_wrong, view)))
        .collect();
    let inputs = views.iter().map(|(example, _, (_, view))| Input {
        record: example.input.record,
        view: view.clone(),
        words: example.input.words.clone(),
    });
    let mut paired: BTreeMap<String, Pairs> = BTreeMap::new();
    ask_all(model, inputs, |at, answer| {
        if let Some((example, was_wrong, (slice, _))) = views.get(at) {
            let is_wrong = is_wrong(answer.loss(example.truth.as_ref()));
            paired.entry(slice.clone()).or_default().add(*was_wrong, is_wrong);
        }
    })?;
    Ok(paired)
}

impl Studied {
    /// Up to so many records by their places, each with why it was chosen: first the surest mistakes, of different kinds as far as
    /// there are any, then right answers from both ends of certainty.
    #[must_use]
    pub fn instructive(&self, examples: &[Example], count: usize) -> Vec<(usize, &'static str)> {
        let weight = |at: &usize| match self.answers.get(*at) {
            Some(Answer::Value(_)) => self.losses.get(*at).copied(),
            answer => answer.and_then(Answer::certainty),
        };
        let has_parts = |at: &usize| {
            let text = examples.get(*at).and_then(|example| example.input.view.text());
            text.is_none_or(|text| !text.trim().is_empty())
        };
        let mut places: Vec<usize> = (0..self.answers.len()).filter(has_parts).collect();
        places.sort_by(|a, b| weight(b).unwrap_or(0.0).total_cmp(&weight(a).unwrap_or(0.0)));
        let (wrong, right): (Vec<usize>, Vec<usize>) = places
            .iter()
            .partition(|at| self.is_wrong.get(**at) == Some(&true));
        let varied = |places: &[usize]| {
            let mut seen = BTreeSet::new();
            let kind = |at: usize| {
                let truth = examples.get(at).and_then(|example| example.truth.as_ref());
                (
                    self.answers.get(at).map(Answer::describe),
                    truth.map(Truth::describe),
                )
            };
            let (first, again): (Vec<usize>, Vec<usize>) =
                places.iter().partition(|at| seen.insert(kind(**at)));
            [first, again].concat()
        };
        let [mistake, high, low] = match self.answers.first() {
            Some(Answer::Value(_)) => [
                "among the largest errors",
                "a typical error",
                "among the smallest errors",
            ],
            Some(answer) if answer.certainty().is_some() => [
                "wrong with high confidence",
                "correct with high confidence",
                "correct with low confidence",
            ],
            _ => [
                "a wrong prediction",
                "a correct prediction",
                "a correct prediction",
            ],
        };
        let mistakes = count.div_ceil(2).max(count.saturating_sub(right.len()));
        let mut chosen: Vec<_> = varied(&wrong)
            .into_iter()
            .take(mistakes)
            .map(|at| (at, mistake))
            .collect();
        let rest = count - chosen.len();
        let (upper, lower) = right.split_at(right.len().div_ceil(2));
        chosen.extend(
            varied(upper)
                .into_iter()
                .take(rest.div_ceil(2))
                .map(|at| (at, high)),
        );
        chosen.extend(lower.iter().rev().take(rest / 2).map(|at| (*at, low)));
        chosen
    }
}

/// Accuracy and R² are both 1 minus the sum of losses over a scale.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Metric {
    is_of_numbers: bool,
    /// The number of records, or the squared distances of the truth from its mean. A truth that never changes has no R², and the
    /// mean squared error stands in.
    pub(crate) scale: f64,
}

impl Metric {
    pub(crate) fn of<'e>(examples: impl ExactSizeIterator<Item = &'e Example>) -> Self {
        let records = examples.len() as f64;
        let value = |example: &Example| match example.truth {
            Some(Truth::Value(value)) => Some(value),
            _ => None,
        };
        let values: Vec<f64> = examples.filter_map(value).collect();
        let spread = Moments::of(values.iter().copied()).squares;
        Self {
            is_of_numbers: !values.is_empty(),
            scale: if spread > 0.0 { spread } else { records },
        }
    }
}
