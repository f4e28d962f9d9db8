//! A linear layer in the form in which it is trained.
//!
//! An input is the features followed by [`BIAS_INPUT`], and the parameters are one row of that width per output, which is also
//! the layout of a report. A regression target is mapped to [−1, 1].

use super::kernel::{dot, flush, is_usable, scale};
use super::{Example, Label, Linear, Objective, Scoring, finite};

/// The input of the bias. At 1 it would take half of a record's sensitivity, and its curvature would limit the learning rate.
pub(super) const BIAS_INPUT: f32 = 0.25;
/// Logits further below the largest one count as this far below it, so that no probability is subnormal.
pub(super) const LOGIT_RANGE: f32 = 30.0;

/// A label that suits the model.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Target {
    Class(usize),
    /// In [−1, 1].
    Value(f32),
}

/// One usable view of a labelled record.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Row {
    pub(super) input: Vec<f32>,
    pub(super) target: Target,
    /// One over the number of the record's views.
    pub(super) weight: f32,
    /// The index of the record.
    pub(super) record: usize,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Model {
    pub(super) objective: Objective,
    /// The dimension plus one.
    pub(super) width: usize,
    pub(super) parameters: Vec<f32>,
}

/// The middle and half the width of the targets' range; the identity for classes.
pub(super) fn unit(objective: Objective) -> (f64, f64) {
    match objective {
        Objective::Value { low, high } if low < high && (high - low).is_finite() => {
            let half = (high - low) / 2.0;
            (low + half, half)
        }
        Objective::Value { .. } | Objective::Classes => (0.0, 1.0),
    }
}

/// The index of the first largest value.
pub(super) fn largest(values: impl IntoIterator<Item = f32>) -> usize {
    let mut best = (0, f32::NEG_INFINITY);
    for (at, value) in values.into_iter().enumerate() {
        if value > best.1 {
            best = (at, value);
        }
    }
    best.0
}

impl Model {
    /// Predicts equal probabilities, or the middle of the range.
    pub(super) fn zero(objective: Objective, outputs: usize, dimension: usize) -> Self {
        Self {
            objective,
            width: dimension + 1,
            parameters: vec![0.0; outputs * (dimension + 1)],
        }
    }

    pub(super) fn of(objective: Objective, linear: &Linear) -> Self {
        let (middle, half) = unit(objective);
        let mut parameters = Vec::with_capacity(linear.weights.len() + linear.bias.len());
        for (row, bias) in linear.weights.chunks_exact(linear.dimension()).zip(&linear.bias) {
            parameters.extend(row.iter().map(|weight| finite(f64::from(*weight) / half)));
            parameters.push(finite((f64::from(*bias) - middle) / half / f64::from(BIAS_INPUT)));
        }
        Self {
            objective,
            width: linear.dimension() + 1,
            parameters,
        }
    }

    pub(super) fn linear(&self) -> Linear {
        let (middle, half) = unit(self.objective);
        let (mut weights, mut bias) = (Vec::new(), Vec::new());
        let rows = self.parameters.chunks_exact(self.width);
        for (last, row) in rows.filter_map(<[f32]>::split_last) {
            weights.extend(row.iter().map(|weight| finite(f64::from(*weight) * half)));
            bias.push(finite(f64::from(*last) * f64::from(BIAS_INPUT) * half + middle));
        }
        Linear { weights, bias }
    }

    /// The same kind of model with other parameters.
    pub(super) fn with(&self, parameters: impl IntoIterator<Item = f32>) -> Self {
        Self {
            objective: self.objective,
            width: self.width,
            parameters: parameters.into_iter().map(flush).collect(),
        }
    }

    pub(super) fn scaled(&self, factor: f32) -> Self {
        self.with(self.parameters.iter().map(|value| factor * value))
    }

    /// The mean of two models of the same size.
    pub(super) fn halfway_to(&self, other: &Self) -> Self {
        let pairs = self.parameters.iter().zip(&other.parameters);
        self.with(pairs.map(|(own, other)| own / 2.0 + other / 2.0))
    }

    pub(super) fn outputs(&self) -> usize {
        self.parameters.len() / self.width
    }

    pub(super) fn target(&self, label: Option<Label>) -> Option<Target> {
        match (self.objective, label?) {
            (Objective::Classes, Label::Class(class)) if class < self.outputs() => Some(Target::Class(class)),
            (Objective::Value { .. }, Label::Value(value)) if value.is_finite() => {
                let (middle, half) = unit(self.objective);
                let scaled = finite(((value - middle) / half).clamp(-1.0, 1.0));
                Some(Target::Value(flush(scaled)))
            }
            _ => None,
        }
    }

    /// The input for a view's features; `None` for a failure.
    pub(super) fn input(&self, view: &[f32]) -> Option<Vec<f32>> {
        is_usable(view, self.width - 1).then(|| view.iter().copied().map(flush).chain([BIAS_INPUT]).collect())
    }

    pub(super) fn rows(&self, examples: &[Example]) -> Vec<Row> {
        let mut rows = Vec::new();
        for (record, example) in examples.iter().enumerate() {
            let Some(target) = self.target(example.label) else {
                continue;
            };
            let weight = 1.0 / example.views.len() as f32;
            let inputs = example.views.iter().filter_map(|view| self.input(view));
            rows.extend(inputs.map(|input| Row {
                input,
                target,
                weight,
                record,
            }));
        }
        rows
    }

    /// Writes the derivative of the loss by each output to `errors`, and returns the loss: cross-entropy, or half the squared
    /// error. The gradient of the parameters is `errors ⊗ input`.
    pub(super) fn errors(&self, input: &[f32], target: Target, errors: &mut [f32]) -> f32 {
        for (error, row) in errors.iter_mut().zip(self.parameters.chunks_exact(self.width)) {
            *error = dot(row, input);
        }
        match target {
            Target::Value(value) => {
                for error in errors.iter_mut() {
                    *error = flush(*error - value);
                }
                dot(errors, errors) / 2.0
            }
            Target::Class(class) => {
                let most = errors.iter().copied().fold(f32::NEG_INFINITY, f32::max);
                let shortfall = errors.get(class).map_or(0.0, |logit| most - logit);
                let mut total = 0.0_f32;
                for error in errors.iter_mut() {
                    *error = libm::expf((*error - most).max(-LOGIT_RANGE));
                    total += *error;
                }
                scale(errors, 1.0 / total);
                if let Some(error) = errors.get_mut(class) {
                    *error -= 1.0;
                }
                shortfall + libm::logf(total)
            }
        }
    }

    /// The log-loss, or half the squared error.
    pub(super) fn loss(&self, row: &Row) -> f64 {
        self.errors(&row.input, row.target, &mut vec![0.0; self.outputs()])
            .into()
    }

    /// The outputs and the label, in the target's unit.
    pub(super) fn predict(&self, row: &Row) -> (Vec<f32>, Label) {
        let (middle, half) = unit(self.objective);
        let label = match row.target {
            Target::Class(class) => Label::Class(class),
            Target::Value(value) => Label::Value(middle + half * f64::from(value)),
        };
        let output = |weights| finite(middle + half * f64::from(dot(weights, &row.input)));
        (
            self.parameters.chunks_exact(self.width).map(output).collect(),
            label,
        )
    }

    /// How far a metric is from its best value; `None` if it is undefined on these rows.
    pub(super) fn shortfall<'r>(
        &self,
        scoring: &Scoring,
        rows: impl IntoIterator<Item = &'r Row>,
    ) -> Option<f64> {
        let estimate = scoring.estimate(rows.into_iter().map(|row| self.predict(row)))?;
        Some(scoring.error(estimate.value))
    }

    /// A model without weights. If one class holds most rows, it predicts the classes' frequencies, so that regularising towards
    /// it does not inflate the others.
    pub(super) fn constant(&self, rows: &[Row]) -> Self {
        let count = |class| {
            rows.iter()
                .filter(|row| row.target == Target::Class(class))
                .count()
        };
        let (mut model, counts) = (self.scaled(0.0), Vec::from_iter((0..self.outputs()).map(count)));
        if let Some(most) = counts.iter().find(|count| 2 * **count > rows.len()) {
            let biases = model
                .parameters
                .chunks_exact_mut(self.width)
                .filter_map(<[f32]>::last_mut);
            for (bias, count) in biases.zip(&counts) {
                *bias = libm::logf((*count as f32 + 0.5) / (*most as f32 + 0.5)) / BIAS_INPUT;
            }
        }
        model
    }
}
