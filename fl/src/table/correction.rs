//! An additive correction of a published model, whose clipped outputs are each row's offsets.

use std::f64::consts::FRAC_1_SQRT_2;

use super::{Histograms, Layout, Model, softmax};
use crate::head::Label;
use crate::training::narrow;

/// The parent's probabilities are raised to this before their logarithm is taken.
pub const PROBABILITY_MIN: f32 = 1e-6;
/// A class counts as weighted if its false alarms are significantly above this multiple of its misses.
const WEIGHT_MIN: f64 = 1.25;

/// A model whose scores are `slope` × the parent's offsets, plus those of an additive model.
#[derive(Clone, Debug, PartialEq)]
pub struct Correction {
    /// The factor of the offsets.
    pub slope: f32,
    /// What is added.
    pub model: Model,
}

impl Correction {
    /// The correction that changes nothing.
    pub(super) fn identity(layout: &Layout) -> Self {
        let mut model = Model::constant(layout);
        model.intercept.fill(0.0);
        Self { slope: 1.0, model }
    }

    /// Without offsets, the scores of the additive model alone.
    pub(super) fn scores(&self, cells: &[u16], offsets: &[f32]) -> impl Iterator<Item = f32> {
        let scores = self.model.each_score(cells).enumerate();
        scores.map(move |(at, score)| {
            offsets
                .get(at)
                .map_or(score, |offset| score + self.slope * offset)
        })
    }

    /// The probability of each class, or one value.
    #[must_use]
    pub fn predict(&self, layout: &Layout, cells: &[u16], offsets: &[f32]) -> Vec<f32> {
        layout.prediction(self.scores(cells, offsets))
    }
}

impl Layout {
    /// One finite offset for each output, from the parent's probabilities or value, whatever they are.
    #[must_use]
    pub fn offsets(&self, prediction: &[f32]) -> Vec<f32> {
        let number = |at: usize| prediction.get(at).copied().filter(|value| !value.is_nan());
        let logit = |class: usize| libm::logf(number(class).unwrap_or(0.0).clamp(PROBABILITY_MIN, 1.0));
        match (self.target_range().zip(self.value_bounds()), self.outputs()) {
            (Some(((low, high), (least, most))), _) => vec![narrow(
                number(0).map_or((low + high) / 2.0, f64::from).clamp(least, most),
            )],
            (None, 1) => vec![logit(1) - logit(0)],
            (None, classes) => (0..classes).map(logit).collect(),
        }
    }

    /// The length of [`Self::parent_errors`]; 0 without a parent.
    pub(super) fn parent_entries(&self) -> usize {
        usize::from(self.is_correction()) * (2 * self.classes().len()).max(1)
    }

    /// What the first round measures of the parent on one row, with a norm of at most 1: for each class the probability that it
    /// misses and the one that it falsely gets, or the square root of the error's fraction of the target range.
    pub(super) fn parent_errors(&self, offsets: &[f32], label: Option<Label>) -> Vec<f64> {
        match (label, self.target_range().zip(self.value_bounds()), offsets) {
            (Some(Label::Value(value)), Some(((low, high), (least, most))), [offset]) if !value.is_nan() => {
                let error = (f64::from(*offset) - value.clamp(least, most)) / (high - low);
                vec![error.abs().min(1.0).sqrt()]
            }
            (Some(Label::Class(class)), None, [_, ..]) if class < self.classes().len() => {
                let mut probabilities = Vec::new();
                softmax(offsets.iter().copied(), &mut probabilities);
                let pair = |(at, given): (usize, f64)| {
                    if at == class {
                        [1.0 - given, 0.0]
                    } else {
                        [0.0, given]
                    }
                };
                let errors = probabilities.into_iter().enumerate().flat_map(pair);
                errors.map(|error| error * FRAC_1_SQRT_2).collect()
            }
            _ => Vec::new(),
        }
    }
}

/// The class weights under which the parent's misses and false alarms balance, so that training keeps its operating point. They
/// are at most 1, and empty unless it significantly favours a rarer class.
pub(super) fn class_weights(histograms: &Histograms) -> Vec<f64> {
    let noise = histograms.label_noise.max(1.0);
    let classes = histograms.parent.as_chunks::<2>().0.iter().zip(&histograms.label);
    let commonest = classes.clone().fold(1.0, |most, (_, count)| count.max(most));
    let weights = Vec::from_iter(classes.map(|([missed, added], count)| {
        let deviation = (3.0 * noise * noise + (missed + added).max(0.0) / 2.0).sqrt();
        if WEIGHT_MIN * count > commonest || added - WEIGHT_MIN * missed < 3.0 * deviation {
            return 1.0;
        }
        // Few misses give only a range of weights. The one that is nearest to balanced classes is taken.
        let [least, most] = [noise, -noise].map(|margin| added / (missed.max(0.0) + margin).max(1.0));
        (commonest / count.max(noise)).min(most).max(least).max(1.0)
    }));
    let largest = weights.iter().copied().fold(1.0, f64::max);
    weights
        .iter()
        .filter(|_| largest > WEIGHT_MIN)
        .map(|weight| weight / largest)
        .collect()
}
