//! One prediction beside its target: all that any metric reads of a record.

use libm::{exp, log};

use crate::findings::outputs::Claim;

/// Most labels of a multi-label model for which per-label metrics are computed.
pub const LABELS_MAX: u16 = 256;

/// A set of label indices below [`LABELS_MAX`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LabelSet([u64; 4]);

impl LabelSet {
    pub(super) fn contains(&self, label: usize) -> bool {
        self.0
            .get(label / 64)
            .is_some_and(|word| word >> (label % 64) & 1 == 1)
    }
}

impl FromIterator<usize> for LabelSet {
    fn from_iter<I: IntoIterator<Item = usize>>(labels: I) -> Self {
        let mut set = Self::default();
        for label in labels {
            if let Some(word) = set.0.get_mut(label / 64) {
                *word |= 1 << (label % 64);
            }
        }
        set
    }
}

/// A classifier's output for a record of a known class.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct ClassObservation {
    pub truth: u16,
    /// `None` if the model failed or named no known class. That is an error for the true class; where one class is compared with
    /// the rest, it counts as the wrong one of the two.
    pub predicted: Option<u16>,
    /// The log-odds of the positive class, or its decision value. Never NaN.
    pub score: f32,
    /// The number of edges or knots up to the score.
    pub(super) bin: usize,
    /// How far the score is from the knot below it to the next, from 0 to 1.
    pub(super) upper: f32,
    /// The probability of the true class.
    pub(super) likelihood: f64,
    /// The highest probability, and whether it is that of the true class.
    pub(super) top: (f64, bool),
    pub(super) brier: f64,
    /// Whether those three come from the model's probabilities, and are not the worst case.
    has_probabilities: bool,
    is_in_top_five: Option<bool>,
}

/// One prediction beside its target.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub enum Observation {
    /// The target is unknown. No metric counts the record.
    #[default]
    Unlabelled,
    Class(ClassObservation),
    Labels {
        truth: LabelSet,
        predicted: LabelSet,
    },
    Value {
        target: f64,
        predicted: f64,
    },
    /// The non-negative numbers that a structured kind measures. Its metrics say which is which.
    Terms([f64; 8]),
}

impl Observation {
    /// Of a record that already has its score, for [`super::MEAN_SCORE`].
    pub fn of_score(score: f64) -> Self {
        Self::Value {
            target: 0.0,
            predicted: score,
        }
    }

    /// Of a structured kind, with at most eight terms.
    pub fn of_terms(terms: impl IntoIterator<Item = f64>) -> Self {
        let mut terms = terms.into_iter();
        Self::Terms(std::array::from_fn(|_| terms.next().unwrap_or(0.0)))
    }

    /// Of a classifier whose probabilities are the softmax of `logits`. Indices are those of the logits; a class beyond them has
    /// probability 0. The prediction need not be the likeliest class. With a NaN or without logits, the probabilities are the
    /// worst possible.
    pub fn of_logits(logits: &[f32], truth: u16, predicted: Option<u16>, positive: Option<u16>) -> Self {
        if logits.is_empty() || logits.iter().any(|logit| logit.is_nan()) {
            return Self::without_scores(logits.len(), truth, predicted, positive);
        }
        let most = logits.iter().copied().fold(f32::NEG_INFINITY, f32::max);
        let (mut total, mut squares, mut own) = (0.0, 0.0, 0.0);
        for (class, logit) in logits.iter().enumerate() {
            let weight = relative(*logit, most);
            total += weight;
            squares += weight * weight;
            if class == usize::from(truth) {
                own = weight;
            }
        }
        let likelihood = own / total;
        let top = logits.iter().position(|logit| *logit == most);
        Self::Class(ClassObservation {
            truth,
            predicted,
            score: positive.map_or(0.0, |positive| Self::log_odds(logits, positive)),
            bin: 0,
            upper: 0.0,
            likelihood,
            top: (1.0 / total, top == Some(truth.into())),
            brier: (squares / (total * total) - 2.0 * likelihood + 1.0).max(0.0) * brier_scale(logits.len()),
            has_probabilities: true,
            is_in_top_five: Claim::is_in_top_five(logits, truth),
        })
    }

    /// Of a model with so many classes that gave only a class, or failed. Metrics of scores and probabilities count the worst case.
    pub fn without_scores(classes: usize, truth: u16, predicted: Option<u16>, positive: Option<u16>) -> Self {
        Self::Class(ClassObservation {
            truth,
            predicted,
            score: if positive == Some(truth) {
                f32::NEG_INFINITY
            } else {
                f32::INFINITY
            },
            bin: 0,
            upper: 0.0,
            likelihood: 0.0,
            top: (1.0, false),
            brier: 2.0 * brier_scale(classes),
            has_probabilities: false,
            is_in_top_five: None,
        })
    }

    /// ln(p / (1 − p)) of one class. Unlike p, it keeps the order of probabilities near 1.
    #[expect(clippy::cast_possible_truncation, reason = "logits have single precision")]
    pub fn log_odds(logits: &[f32], class: u16) -> f32 {
        let own = logits
            .get(usize::from(class))
            .copied()
            .unwrap_or(f32::NEG_INFINITY);
        let others = logits
            .iter()
            .enumerate()
            .filter(|(at, _)| *at != usize::from(class))
            .map(|(_, logit)| *logit);
        let most = others.clone().fold(f32::NEG_INFINITY, f32::max);
        let rest = log(others.map(|logit| relative(logit, most)).sum());
        let odds = f64::from(own) - f64::from(most) - rest;
        // Adding 0 turns −0 into 0.
        if odds.is_nan() { 0.0 } else { odds as f32 + 0.0 }
    }

    /// The observation with its score placed among the bin edges or knots that a private task states for its model.
    #[must_use]
    #[expect(
        clippy::cast_possible_truncation,
        reason = "a fraction that is rounded further"
    )]
    pub fn binned(mut self, edges_micro: &[i32]) -> Self {
        if let Self::Class(class) = &mut self {
            class.bin = edges_micro.partition_point(|edge| f64::from(*edge) <= f64::from(class.score) * 1e6);
            class.upper = super::knots::between(edges_micro, f64::from(class.score) * 1e6).1 as f32;
        }
        self
    }

    /// What a classifier claims; `None` without probabilities.
    pub fn claim(&self) -> Option<Claim> {
        let class = self.class().filter(|class| class.has_probabilities)?;
        Some(Claim {
            confidence: class.top.0,
            is_right: class.top.1,
            is_in_top_five: class.is_in_top_five,
        })
    }

    pub(crate) fn class(&self) -> Option<&ClassObservation> {
        match self {
            Self::Class(class) => Some(class),
            _ => None,
        }
    }

    pub(super) fn is_correct(&self) -> Option<bool> {
        match self {
            Self::Class(class) => Some(class.predicted == Some(class.truth)),
            Self::Labels { truth, predicted } => Some(truth == predicted),
            _ => None,
        }
    }

    pub(super) fn target(&self) -> Option<f64> {
        match self {
            Self::Value { target, .. } => Some(*target),
            _ => None,
        }
    }

    pub(super) fn error(&self) -> Option<f64> {
        match self {
            Self::Value { target, predicted } => Some(predicted - target),
            _ => None,
        }
    }

    pub(super) fn term(&self, at: usize) -> Option<f64> {
        match self {
            Self::Terms(terms) => terms.get(at).copied(),
            _ => None,
        }
    }
}

/// e^(logit − most), also if both are infinite.
fn relative(logit: f32, most: f32) -> f64 {
    if logit == most {
        1.0
    } else {
        exp(f64::from(logit) - f64::from(most))
    }
}

fn brier_scale(classes: usize) -> f64 {
    if classes == 2 { 0.5 } else { 1.0 }
}
