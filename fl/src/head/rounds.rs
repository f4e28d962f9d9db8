//! The rounds of a head campaign: class sums first, then clipped gradients.
//!
//! **Sensitivity.** In every round a record yields one vector, the mean over its views of `coefficients ⊗ input`. It depends on
//! that record and on public values only, and it enters the report through [`GradientSum::add`], which clips it. The bound of
//! [`crate::gradient`] therefore holds whatever the views and the label contain.
//!
//! | round | coefficients for classes | for regression | clip norm |
//! | --- | --- | --- | --- |
//! | first | one-hot label | target − `prior` × the base's prediction | 1 |
//! | later | softmax − one-hot label | prediction − target | the recipe's |

use super::kernel::{add_scaled, dot, norm, scale};
use super::model::{BIAS_INPUT, Model, Row, Target};
use super::{Example, Linear, Objective, finite};
use crate::cast::to_u64;
use crate::gradient::{GradientSum, Mean, Shape};
use crate::privacy::{PrivacyError, Rho, calibrate_rho};
use crate::training::{Recipe, Training};

/// Records added to each noisy class count before its logarithm becomes a bias.
const SMOOTHING: f64 = 50.0;
/// [`HeadTraining::estimate`] skips smaller coefficients.
const NEGLIGIBLE: f32 = 1e-4;

/// σ² of each round. The first round gets `sums_share` of the budget, or all of it if it is the only one, and the others get
/// equal parts of the rest. The charges, each rounded up by [`Rho::of_gaussian`], add up to at most `limit`.
///
/// # Errors
/// A round's part of the budget needs more noise than the sampler can draw, as it does if `sums_share` is not strictly
/// between 0 and 1.
pub fn noise(limit: Rho, l2_squared: u64, rounds: u32, sums_share: f64) -> Result<Vec<u64>, PrivacyError> {
    let limit = limit.units();
    let within = |units| calibrate_rho(l2_squared, Rho::from_units(units)).map(|noise| noise.sigma_squared);
    if rounds <= 1 {
        return Ok(vec![within(limit)?]);
    }
    let first = to_u64(limit as f64 * sums_share).min(limit);
    let (sums, gradients) = (within(first)?, within((limit - first) / u64::from(rounds - 1))?);
    let of_round = |round| if round == 0 { sums } else { gradients };
    Ok((0..rounds).map(of_round).collect())
}

/// How the sums of the first round become a head.
///
/// For classes, a row is `prior` × the base's row + `scale` × the class sum at unit norm, and the bias gains (1 − `prior`) ×
/// the smoothed logarithm of the class count. For regression, the weights are `prior` × the base's + `scale` × the sum divided
/// by the recipe's `records`, and the bias gains the mean residual.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Start {
    /// What the head predicts.
    pub objective: Objective,
    /// The weight of the released sums.
    pub scale: f64,
    /// The weight of the base head.
    pub prior: f64,
}

/// A head after the rounds that were released so far.
#[derive(Clone, Debug, PartialEq)]
pub struct HeadTraining {
    recipe: Recipe,
    start: Start,
    base: Linear,
    /// What the next report is computed at.
    model: Model,
    /// The gradient rounds; `None` until the sums are released.
    descent: Option<Training>,
}

impl HeadTraining {
    /// Before the first round, which `recipe.rounds` counts too.
    #[must_use]
    pub fn new(recipe: Recipe, start: Start, base: &Linear) -> Self {
        Self {
            recipe,
            start,
            base: base.clone(),
            model: Model::of(start.objective, base).scaled(finite(start.prior)),
            descent: None,
        }
    }

    /// Takes the released vector of the next round, in steps of the grid. One of another length, or beyond the last round,
    /// changes nothing.
    pub fn step(&mut self, released: &[i128]) {
        if released.len() != self.model.parameters.len() {
            return;
        }
        let descent = match self.descent.take() {
            Some(mut descent) => {
                descent.step(released);
                descent
            }
            None => {
                let recipe = Recipe {
                    rounds: self.recipe.rounds.saturating_sub(1),
                    ..self.recipe
                };
                Training::new(recipe, &self.after_sums(released))
            }
        };
        self.model = self.model.with(descent.weights());
        self.descent = Some(descent);
    }

    /// The parameters after the first round. The square root is exactly rounded and the logarithm is computed in software, so
    /// every CPU gets the same bits.
    fn after_sums(&self, released: &[i128]) -> Vec<f32> {
        let (width, bias_input) = (self.model.width, f64::from(BIAS_INPUT));
        let (steps, records) = (self.recipe.steps.max(1), self.recipe.records.max(1));
        let (steps, records) = (f64::from(steps), f64::from(records));
        let mut changes = Vec::with_capacity(released.len());
        for row in released.chunks_exact(width) {
            let mut sums: Vec<f64> = row.iter().map(|value| *value as f64 / steps).collect();
            let total = sums.pop().unwrap_or(0.0) / bias_input;
            let (factor, bias) = match self.start.objective {
                Objective::Classes => {
                    let frequency = libm::log1p(total.max(0.0) / SMOOTHING);
                    let factor = self.start.scale / norm(&sums).max(1.0 / steps);
                    (factor, (1.0 - self.start.prior).max(0.0) * frequency)
                }
                Objective::Value { .. } => (self.start.scale / records, total / records),
            };
            changes.extend(sums.iter().map(|sum| factor * sum));
            changes.push(bias / bias_input);
        }
        let pairs = self.model.parameters.iter().zip(changes);
        pairs
            .map(|(prior, change)| finite(f64::from(*prior) + change))
            .collect()
    }

    /// The trained layer, with the same bits on every CPU; the base's before the first round.
    #[must_use]
    pub fn result(&self) -> Linear {
        match &self.descent {
            Some(descent) => self.model.with(descent.result()).linear(),
            None => self.base.clone(),
        }
    }

    /// The report of the next round. Views hold features. A failed view takes the same arithmetic as any other.
    #[must_use]
    pub fn report<'a>(&self, shape: Shape, examples: impl IntoIterator<Item = &'a Example>) -> Vec<i64> {
        self.report_of_persons(shape, examples.into_iter().map(std::slice::from_ref))
    }

    /// The same with one contribution for each person: the clipped mean over their records.
    #[must_use]
    pub fn report_of_persons<'a>(
        &self,
        shape: Shape,
        persons: impl IntoIterator<Item = &'a [Example]>,
    ) -> Vec<i64> {
        let mut sum = GradientSum::new(shape);
        for examples in persons {
            let contribution = if let [only] = examples {
                self.contribution(only)
            } else {
                let mut mean = Mean::default();
                examples
                    .iter()
                    .for_each(|example| mean.add(&self.contribution(example)));
                mean.finish()
            };
            sum.add(&contribution, self.clip());
        }
        sum.report()
    }

    fn clip(&self) -> f64 {
        if self.descent.is_some() {
            self.recipe.clip
        } else {
            1.0
        }
    }

    /// A record's vector before it is clipped.
    pub(super) fn contribution(&self, example: &Example) -> Vec<f32> {
        let target = self.model.target(example.label);
        let mut vector = vec![0.0; self.model.parameters.len()];
        let mut coefficients = vec![0.0; self.model.outputs()];
        let share = 1.0 / example.views.len() as f32;
        for view in &example.views {
            let input = self.model.input(view).filter(|_| target.is_some());
            let input = input.unwrap_or_else(|| vec![0.0; self.model.width]);
            self.coefficients(&input, target.unwrap_or(Target::Class(0)), &mut coefficients);
            for (row, coefficient) in vector.chunks_exact_mut(self.model.width).zip(&coefficients) {
                add_scaled(row, share * coefficient, &input);
            }
        }
        vector
    }

    fn coefficients(&self, input: &[f32], target: Target, coefficients: &mut [f32]) {
        match (&self.descent, target) {
            (Some(_), _) => {
                self.model.errors(input, target, coefficients);
            }
            (None, Target::Value(_)) => {
                self.model.errors(input, target, coefficients);
                scale(coefficients, -1.0);
            }
            (None, Target::Class(class)) => {
                for (at, coefficient) in coefficients.iter_mut().enumerate() {
                    *coefficient = f32::from(u8::from(at == class));
                }
            }
        }
    }

    /// The sum behind [`Self::report`] in clip norms, quickly and approximately, for records of one view. For rehearsals only:
    /// it has no proven sensitivity.
    pub(super) fn estimate(&self, rows: &[Row]) -> Vec<f32> {
        let mut sum = vec![0.0; self.model.parameters.len()];
        let mut coefficients = vec![0.0; self.model.outputs()];
        let clip = finite(self.clip());
        for Row { input, target, .. } in rows {
            self.coefficients(input, *target, &mut coefficients);
            let length = (dot(&coefficients, &coefficients) * dot(input, input)).sqrt();
            scale(&mut coefficients, 1.0 / length.max(clip));
            for (row, coefficient) in sum.chunks_exact_mut(self.model.width).zip(&coefficients) {
                if coefficient.abs() > NEGLIGIBLE {
                    add_scaled(row, *coefficient, input);
                }
            }
        }
        sum
    }
}
