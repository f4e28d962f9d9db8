//! The penalised linear part of a refit, and the choice of its strength by cross-validation.

#![expect(
    clippy::indexing_slicing,
    reason = "the parameters have the length that `zeros` gives them"
)]

use super::problem::{Fold, Problem};
use crate::head::fit::NEGLIGIBLE;
use crate::head::kernel::{add_scaled, dot};
use crate::head::{finite, lbfgs};

/// The values of λ. They are tried in this order, until the validation loss rises.
const STRENGTHS: [f32; 7] = [30.0, 10.0, 3.0, 1.0, 0.3, 0.1, 0.03];
/// A strength whose summed validation loss exceeds the best by this much has 1/e of its weight.
const LOSS_SCALE: f64 = 6.0;
/// The prior standard deviation of t.
const FREEDOM: f32 = 0.3;

/// The features z of each row, before their mean is subtracted.
pub(super) trait Design {
    /// The mean of each feature.
    fn mean(&self) -> &[f32];
    /// The dot product of a row's features and these weights.
    fn product(&self, row: usize, weights: &[f32]) -> f32;
    /// Adds a multiple of a row's features to `sum`.
    fn add_to(&self, sum: &mut [f32], factor: f32, row: usize);
    /// The penalty of the intercepts, given that of the weights.
    fn intercept_strength(&self, strength: f32) -> f32;
}

/// Fits the parameters: t in units of `step`, and for each trained output its intercept and weights.
pub(super) struct Regression<'a, D> {
    problem: &'a Problem<'a>,
    design: &'a D,
    /// With this unit, t has about the curvature of the other parameters.
    step: f32,
}

/// The result of cross-validation.
pub(super) struct Tuned {
    /// A geometric mean of the tried strengths, weighted by their losses. With few rows, the best alone is mostly chance.
    pub(super) strength: f32,
    /// The parameters of each fold at the best strength.
    pub(super) parameters: Vec<Vec<f32>>,
    loss: f64,
}

impl<'a, D: Design> Regression<'a, D> {
    pub(super) fn new(problem: &'a Problem<'a>, design: &'a D) -> Self {
        Self {
            problem,
            design,
            step: FREEDOM / problem.spread().max(1.0),
        }
    }

    pub(super) fn tune(&self, folds: &[Fold]) -> Tuned {
        let mut best = Tuned {
            strength: STRENGTHS[0],
            parameters: vec![self.zeros(); folds.len()],
            loss: f64::INFINITY,
        };
        let mut tried = Vec::new();
        for strength in STRENGTHS {
            let fit = |(fold, start): (&Fold, &Vec<f32>)| self.fit(&fold.fitted, strength, start.clone());
            let parameters = Vec::from_iter(folds.iter().zip(&best.parameters).map(fit));
            let losses = |(fold, own): (&Fold, &Vec<f32>)| self.losses(own, &fold.validated);
            let loss: f64 = folds.iter().zip(&parameters).flat_map(losses).sum();
            tried.extend(loss.is_finite().then_some((strength, loss)));
            if loss >= best.loss || loss.is_nan() {
                break;
            }
            best = Tuned {
                strength,
                parameters,
                loss,
            };
        }
        let (mut sum, mut total) = (0.0, 0.0);
        for (strength, loss) in tried {
            let weight = libm::exp((best.loss - loss) / LOSS_SCALE);
            sum += weight * libm::log(strength.into());
            total += weight;
        }
        if total > 0.0 {
            best.strength = finite(libm::exp(sum / total));
        }
        best
    }

    pub(super) fn fit(&self, rows: &[usize], strength: f32, start: Vec<f32>) -> Vec<f32> {
        lbfgs::minimise(start, &mut |parameters| {
            self.objective(parameters, rows, strength)
        })
    }

    /// The change t of the anchor's factor.
    pub(super) fn tilt(&self, parameters: &[f32]) -> f32 {
        self.step * parameters[0]
    }

    /// For each trained output, the intercept and the weights of the features as they are, without centring.
    pub(super) fn terms<'p>(&self, parameters: &'p [f32]) -> Vec<(f32, &'p [f32])> {
        let mean = self.design.mean();
        let term = |own: &'p [f32]| (own[0] - dot(mean, &own[1..]), &own[1..]);
        parameters[1..].chunks_exact(mean.len() + 1).map(term).collect()
    }

    /// Passes each of these rows and its scores to `take`.
    pub(super) fn score(&self, parameters: &[f32], rows: &[usize], mut take: impl FnMut(usize, &[f32])) {
        let factor = self.problem.start + self.tilt(parameters);
        let terms = self.terms(parameters);
        let mut scores = vec![0.0; self.problem.outputs];
        for &row in rows {
            scores.fill(0.0);
            add_scaled(&mut scores, factor, self.problem.anchor(row));
            for (output, (intercept, weights)) in self.problem.trained.iter().zip(&terms) {
                scores[*output] += intercept + self.design.product(row, weights);
            }
            take(row, &scores);
        }
    }

    /// The [`Problem::loss`] of each of these rows.
    pub(super) fn losses(&self, parameters: &[f32], rows: &[usize]) -> Vec<f64> {
        let mut errors = vec![0.0; self.problem.outputs];
        let mut losses = Vec::with_capacity(rows.len());
        self.score(parameters, rows, |row, scores| {
            losses.push(self.problem.loss(row, scores, &mut errors));
        });
        losses
    }

    fn zeros(&self) -> Vec<f32> {
        vec![0.0; 1 + self.problem.trained.len() * (self.design.mean().len() + 1)]
    }

    fn objective(&self, parameters: &[f32], rows: &[usize], strength: f32) -> (f64, Vec<f32>) {
        let (problem, mean) = (self.problem, self.design.mean());
        let width = mean.len() + 1;
        let (mut value, mut gradient) = (0.0, self.zeros());
        let mut errors = vec![0.0; problem.outputs];
        self.score(parameters, rows, |row, scores| {
            value += f64::from(problem.errors(row, scores, &mut errors));
            gradient[0] += self.step * dot(&errors, problem.anchor(row));
            for (sum, output) in gradient[1..].chunks_exact_mut(width).zip(&problem.trained) {
                if errors[*output].abs() > NEGLIGIBLE {
                    sum[0] += errors[*output];
                    self.design.add_to(&mut sum[1..], errors[*output], row);
                }
            }
        });
        for sum in gradient[1..].chunks_exact_mut(width) {
            let total = sum[0];
            add_scaled(&mut sum[1..], -total, mean);
        }
        for (at, (sum, parameter)) in gradient.iter_mut().zip(parameters).enumerate() {
            let penalty = match at {
                0 => (self.step / FREEDOM).powi(2),
                _ if (at - 1).is_multiple_of(width) => self.design.intercept_strength(strength),
                _ => strength,
            };
            *sum += penalty * parameter;
            value += f64::from(penalty * parameter * parameter) / 2.0;
        }
        (value, gradient)
    }
}
