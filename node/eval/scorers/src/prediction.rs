//! What a model predicts for one record, and what it should have predicted.

use std::borrow::Cow;
use std::sync::Arc;

use crate::Classification;

/// A model's prediction for one record.
#[derive(Debug, Clone, PartialEq)]
pub enum Prediction {
    /// One of the model's classes.
    Class(Arc<[String]>, Classification),
    /// The labels of a multi-label model, the probability of each, and the probability from which a label applies.
    Labels(Arc<[String]>, Vec<f64>, f64),
    /// A number.
    Value(f64),
    /// Generated text, the prediction of a structured kind, or a class that a model names without declaring its classes.
    Text(String),
    /// An embedding.
    Vector(Vec<f64>),
}

/// The ground truth of one record.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Target<'a> {
    /// A class, a set of labels as [`Prediction::label_set`] writes it, or a reference text.
    Text(&'a str),
    /// A number.
    Value(f64),
    /// An embedding.
    Vector(&'a [f64]),
}

impl<'a> Target<'a> {
    /// `None` for numbers.
    #[must_use]
    pub fn text(self) -> Option<&'a str> {
        match self {
            Self::Text(text) => Some(text),
            _ => None,
        }
    }
}

impl Prediction {
    /// What stands for the empty set of labels.
    pub const NO_LABELS: &'static str = "none";

    /// The predicted class, set of labels or text; `None` for numbers, and if the model predicts none of its classes.
    #[must_use]
    #[inline]
    pub fn text(&self) -> Option<Cow<'_, str>> {
        match self {
            Self::Class(classes, scores) => classes.get(scores.class()?).map(|class| class.as_str().into()),
            Self::Labels(labels, probabilities, cutoff) => {
                Some(Self::label_set(labels, Self::applying(probabilities, *cutoff)).into())
            }
            Self::Text(text) => Some(text.as_str().into()),
            Self::Value(_) | Self::Vector(_) => None,
        }
    }

    /// The predicted number or vector, or the probabilities of labels; otherwise empty.
    #[must_use]
    pub fn numbers(&self) -> &[f64] {
        match self {
            Self::Labels(_, numbers, _) | Self::Vector(numbers) => numbers,
            Self::Value(value) => std::slice::from_ref(value),
            Self::Class(..) | Self::Text(_) => &[],
        }
    }

    /// The indices of the labels that apply, ascending.
    pub fn applying(probabilities: &[f64], cutoff: f64) -> impl Iterator<Item = usize> {
        let applies = move |(at, probability): (usize, &f64)| (*probability >= cutoff).then_some(at);
        probabilities.iter().enumerate().filter_map(applies)
    }

    /// The canonical text of a set of labels, given by ascending indices: `toxic, insult`.
    #[must_use]
    pub fn label_set(labels: &[String], indices: impl IntoIterator<Item = usize>) -> String {
        let names = indices
            .into_iter()
            .filter_map(|at| Some(labels.get(at)?.as_str()));
        match names.collect::<Vec<_>>().as_slice() {
            [] => Self::NO_LABELS.to_owned(),
            names => names.join(", "),
        }
    }

    /// Whether a class score or a predicted number is NaN or otherwise unusable.
    #[must_use]
    #[inline]
    pub fn is_invalid(&self) -> bool {
        match self {
            Self::Class(_, scores) => scores.logits.iter().any(|logit| logit.is_nan()),
            Self::Labels(_, probabilities, _) => probabilities.iter().any(|probability| probability.is_nan()),
            Self::Value(value) => !value.is_finite(),
            Self::Text(_) | Self::Vector(_) => false,
        }
    }
}
