//! Summaries of samples become answers.

use std::borrow::Cow;
use std::path::Path;

use fieldmark_eval::Answer;
use serde::Deserialize;

use crate::error::ScoresError;
use crate::json::{Fields, Mark, Words};
use crate::metric::Choice;
use crate::run::{Found, kept, narrowed, print};

/// What is needed of a sample.
#[derive(Deserialize)]
pub(super) struct Summary<'a> {
    #[serde(borrow)]
    id: Words<'a>,
    #[serde(borrow, default)]
    input: Words<'a>,
    #[serde(borrow, default)]
    target: Target<'a>,
    #[serde(borrow, default)]
    scores: Fields<'a, Score<'a>>,
    #[serde(borrow, default)]
    model_usage: Fields<'a, Usage>,
    working_time: Option<f32>,
    total_time: Option<f32>,
    #[serde(borrow, default)]
    error: Words<'a>,
}

#[derive(Deserialize)]
struct Score<'a> {
    #[serde(borrow)]
    value: Mark<'a>,
    #[serde(borrow, default)]
    answer: Words<'a>,
}

#[derive(Deserialize)]
struct Usage {
    #[serde(default)]
    input_tokens: u32,
    #[serde(default)]
    output_tokens: u32,
}

/// The right answer, or several that all are.
#[derive(Deserialize)]
#[serde(untagged)]
enum Target<'a> {
    Several(#[serde(borrow)] Vec<Words<'a>>),
    One(#[serde(borrow)] Words<'a>),
}

impl Default for Target<'_> {
    fn default() -> Self {
        Self::One(Words::default())
    }
}

impl<'a> Target<'a> {
    fn text(self) -> Cow<'a, str> {
        match self {
            Self::Several(texts) => {
                let texts: Vec<&str> = texts.iter().map(|text| &*text.0).collect();
                texts.join(" or ").into()
            }
            Self::One(text) => text.0,
        }
    }
}

/// The answers of a log so far.
pub(super) struct Answers<'p> {
    path: &'p Path,
    pub(super) choice: Choice<'p>,
    pub(super) found: Vec<Found>,
    pub(super) failed: usize,
}

impl<'p> Answers<'p> {
    pub(super) fn new(path: &'p Path, metric: Option<&'p str>) -> Self {
        Self {
            path,
            choice: Choice::new(metric),
            found: Vec::new(),
            failed: 0,
        }
    }

    pub(super) fn take(&mut self, summary: Summary<'_>) -> Result<(), ScoresError> {
        // Not the model's fault: another sample failed, or somebody stopped the run.
        if summary.error.0.starts_with("CancelledError") {
            return Ok(());
        }
        let metrics = metrics(&summary.scores);
        let names = metrics.iter().map(|metric| metric.name);
        let chosen = self.choice.of(self.path, names)?;
        let metric = metrics.iter().find(|metric| Some(metric.name) == chosen);
        self.failed += usize::from(metric.is_none());
        let answer = metric.and_then(|metric| kept(metric.answer));
        let usage = &summary.model_usage.0;
        let tokens = |of: fn(&Usage) -> u32| {
            (!usage.is_empty()).then(|| usage.iter().map(|(_, usage)| of(usage)).sum())
        };
        self.found.push(Found {
            id: summary.id.0.into(),
            print: Some(print(&*summary.input.0)),
            text: kept(&summary.input.0),
            truth: kept(&summary.target.text()),
            answer: Answer {
                score: metric.map_or(0.0, |metric| narrowed(metric.score)),
                text: answer.clone(),
                read: answer,
                is_unread: metric.is_none(),
                seconds: summary.working_time.or(summary.total_time),
                tokens_in: tokens(|usage| usage.input_tokens),
                tokens_out: tokens(|usage| usage.output_tokens),
            },
        });
        Ok(())
    }
}

/// A score by its name in Inspect's results.
struct Metric<'a> {
    name: &'a str,
    score: f64,
    answer: &'a str,
}

/// All scores of a sample; each part of one that has parts.
fn metrics<'a>(scores: &'a Fields<'_, Score<'_>>) -> Vec<Metric<'a>> {
    let mut all = Vec::new();
    for (name, score) in &scores.0 {
        let mut add = |name: &'a str, mark: &Mark<'_>| {
            all.extend(mark.score().map(|number| Metric {
                name,
                score: number,
                answer: &score.answer.0,
            }));
        };
        match &score.value {
            Mark::Parts(parts) => parts.iter().for_each(|(name, mark)| add(name, mark)),
            mark => add(name, mark),
        }
    }
    all
}
