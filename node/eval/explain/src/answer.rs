//! What a model answers, and the one number of it that is explained.

use std::collections::BTreeMap;

use fieldmark_prediction::{Decoder, Prediction};
use unicode_segmentation::UnicodeSegmentation as _;

use crate::{ExplainError, Setting, number};

/// What stands for an answer that is none of the classes.
const NONE: &str = "none of its classes";

/// What a model says of one input.
#[derive(Debug, Clone, PartialEq)]
pub enum Answer {
    /// `probabilities` are in the order of [`Setting::classes`]; a model that only names a class has none.
    Class {
        label: String,
        probabilities: Vec<f32>,
    },
    Value(f64),
    /// Free text, which only the caller can judge.
    Text {
        text: String,
        is_right: bool,
    },
}

/// What a model should have said.
#[derive(Debug, Clone, PartialEq)]
pub enum Truth {
    /// A class in the model's words, or a text.
    Label(String),
    Value(f64),
}

impl Answer {
    /// A prediction of a packaged model. Nothing is known about whether generated text is correct.
    #[must_use]
    #[expect(clippy::cast_possible_truncation, reason = "scores have single precision")]
    pub fn of(decoder: &Decoder, prediction: Prediction) -> Self {
        let label = prediction.text().map_or_else(|| NONE.to_owned(), Into::into);
        let probabilities = match prediction {
            Prediction::Value(value) => return Self::Value(value),
            Prediction::Text(text) if *decoder == Decoder::Text => {
                return Self::Text {
                    text,
                    is_right: false,
                };
            }
            Prediction::Class(_, scores) if decoder.has_probabilities() => {
                scores.probabilities().unwrap_or_else(|| vec![f32::NAN])
            }
            Prediction::Labels(_, scores, _) => scores.iter().map(|score| *score as f32).collect(),
            _ => Vec::new(),
        };
        Self::Class { label, probabilities }
    }

    /// A class and no more; `None`: the model said none of its classes.
    #[must_use]
    pub fn named(label: Option<String>) -> Self {
        Self::Class {
            label: label.unwrap_or_else(|| NONE.to_owned()),
            probabilities: Vec::new(),
        }
    }

    pub(crate) fn is_finite(&self) -> bool {
        match self {
            Self::Class { probabilities, .. } => probabilities.iter().all(|p| p.is_finite()),
            Self::Value(value) => value.is_finite(),
            Self::Text { .. } => true,
        }
    }

    /// The squared error of a number; else 1 for a wrong answer and 0 for a right one.
    pub(crate) fn loss(&self, truth: Option<&Truth>) -> f64 {
        let is_right = match (self, truth) {
            (Self::Value(value), Some(Truth::Value(truth))) => return (value - truth).powi(2),
            (Self::Class { label, .. }, Some(Truth::Label(truth))) => label == truth,
            (Self::Text { is_right, .. }, _) => *is_right,
            _ => false,
        };
        f64::from(u8::from(!is_right))
    }

    /// The highest probability, where there are any.
    pub(crate) fn certainty(&self) -> Option<f64> {
        match self {
            Self::Class { probabilities, .. } => {
                probabilities.iter().copied().reduce(f32::max).map(f64::from)
            }
            _ => None,
        }
    }

    pub(crate) fn describe(&self) -> String {
        match self {
            Self::Class { label: text, .. } | Self::Text { text, .. } => text.clone(),
            Self::Value(value) => number(*value),
        }
    }
}

impl Truth {
    pub(crate) fn describe(&self) -> String {
        match self {
            Self::Label(label) => label.clone(),
            Self::Value(value) => number(*value),
        }
    }
}

/// The number of an answer that is explained.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Quantity {
    /// Of a class, with its place.
    Probability(String, usize),
    /// 1 where the answer is this class, else 0.
    Says(String),
    Value,
    /// The F1 of the words that an answer shares with these.
    Likeness(BTreeMap<String, usize>),
}

impl Quantity {
    /// What is explained of a record with this answer.
    pub(crate) fn of(answer: &Answer, setting: &Setting) -> Result<Self, ExplainError> {
        let classes = &setting.classes;
        let place = |class: &String| classes.iter().position(|known| known == class);
        setting.check()?;
        Ok(match answer {
            Answer::Value(_) => Self::Value,
            Answer::Text { text, .. } => Self::Likeness(counted(text)),
            Answer::Class { label, probabilities } => {
                let class = setting.class.as_ref().unwrap_or(label);
                let scores = probabilities.iter().enumerate();
                let likeliest = scores.max_by(|a, b| a.1.total_cmp(b.1)).map(|(at, _)| at);
                let at = likeliest.map(|likeliest| place(class).unwrap_or(likeliest));
                match at.and_then(|at| Some((classes.get(at)?, at))) {
                    Some((class, at)) => Self::Probability(class.clone(), at),
                    None => Self::Says(class.clone()),
                }
            }
        })
    }

    pub(crate) fn read(&self, answer: &Answer) -> f64 {
        match (self, answer) {
            (Self::Probability(_, at), Answer::Class { probabilities, .. }) => {
                probabilities.get(*at).copied().map_or(0.0, f64::from)
            }
            (Self::Says(class), Answer::Class { label, .. }) => f64::from(u8::from(class == label)),
            (Self::Value, Answer::Value(value)) => *value,
            (Self::Likeness(own), Answer::Text { text, .. }) => {
                let other = counted(text);
                let shared =
                    |(word, count): (&String, &usize)| other.get(word).map_or(0, |found| *found.min(count));
                match own.values().chain(other.values()).sum::<usize>() {
                    0 => 1.0,
                    all => 2.0 * own.iter().map(shared).sum::<usize>() as f64 / all as f64,
                }
            }
            _ => 0.0,
        }
    }

    pub(crate) fn describe(&self) -> String {
        match self {
            Self::Probability(class, _) => format!("the probability of “{class}”"),
            Self::Says(class) => format!("how often it predicts “{class}”"),
            Self::Value => "the predicted value".to_owned(),
            Self::Likeness(_) => "the word overlap with this response".to_owned(),
        }
    }
}

/// How often a text has each word.
fn counted(text: &str) -> BTreeMap<String, usize> {
    let mut counts = BTreeMap::new();
    for word in text.unicode_words() {
        *counts.entry(word.to_lowercase()).or_default() += 1;
    }
    counts
}
