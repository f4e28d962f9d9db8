//! Summaries of samples become answers.

use std::borrow::Cow;

use fieldmark_eval::Answer;
use serde::Deserialize;

use crate::json::{Fields, Mark, Words};
use crate::run::{Found, kept, print};

/// What is needed of a sample.
#[derive(Deserialize)]
pub(super) struct Summary<'a> {
    #[serde(borrow)]
    id: Words<'a>,
    epoch: Option<u32>,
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

/// One epoch of a sample, before a metric is chosen.
pub(super) struct Sample {
    pub(super) found: Found,
    pub(super) epoch: Option<u32>,
    pub(super) metrics: Vec<Metric>,
}

/// A score by its name in Inspect's results.
#[derive(Debug, Clone)]
pub(super) struct Metric {
    pub(super) name: String,
    pub(super) scorer: String,
    /// Its key, if the scorer returns several values.
    pub(super) part: Option<String>,
    /// False if the scorer left the sample unscored.
    pub(super) has_value: bool,
    /// `None` if there is no value, or the value is not a score.
    pub(super) score: Option<f64>,
    pub(super) answer: Option<Box<str>>,
}

impl Metric {
    /// The score of this metric in another value of its scorer.
    pub(super) fn score_in(&self, value: &Mark<'_>) -> Option<f64> {
        match (value, &self.part) {
            (Mark::Parts(parts), Some(part)) => parts.iter().find(|(name, _)| name == part)?.1.score(),
            _ => value.score(),
        }
    }
}

impl Summary<'_> {
    pub(super) fn into_sample(self) -> Sample {
        let usage = &self.model_usage.0;
        let tokens = |of: fn(&Usage) -> u32| {
            usage
                .iter()
                .map(|(_, usage)| of(usage))
                .reduce(u32::saturating_add)
        };
        // A cancelled sample says nothing about the model, whatever was scored.
        let is_cancelled = self.error.0.starts_with("CancelledError");
        Sample {
            epoch: self.epoch,
            metrics: if is_cancelled {
                Vec::new()
            } else {
                metrics(&self.scores)
            },
            found: Found {
                id: self.id.0.into(),
                view: None,
                stated: None,
                own_id: None,
                person: None,
                weight: None,
                site: None,
                cells: Box::default(),
                print: Some(print(&*self.input.0)),
                text: kept(&self.input.0),
                truth: kept(&self.target.text()),
                answer: Answer {
                    error: kept(&self.error.0),
                    seconds: self.working_time.or(self.total_time),
                    tokens_in: tokens(|usage| usage.input_tokens),
                    tokens_out: tokens(|usage| usage.output_tokens),
                    ..Answer::default()
                },
            },
        }
    }
}

/// All scores of a sample; each part of one that has parts. A name that is taken gets the scorer as a prefix.
fn metrics(scores: &Fields<'_, Score<'_>>) -> Vec<Metric> {
    let mut all: Vec<Metric> = Vec::new();
    for (scorer, score) in &scores.0 {
        let mut add = |part: Option<&str>, mark: &Mark<'_>| {
            let name = part.unwrap_or(scorer);
            let is_taken = all.iter().any(|other| other.name == name);
            all.push(Metric {
                name: if is_taken {
                    format!("{scorer}/{name}")
                } else {
                    name.to_owned()
                },
                scorer: scorer.to_string(),
                part: part.map(str::to_owned),
                has_value: *mark != Mark::Nothing,
                score: mark.score(),
                answer: kept(&score.answer.0),
            });
        };
        match &score.value {
            Mark::Parts(parts) => parts.iter().for_each(|(name, mark)| add(Some(name), mark)),
            mark => add(None, mark),
        }
    }
    all
}
