//! How a model moves by what a campaign released: the same bits on every machine, so that nobody has to be asked for them.
//!
//! A round releases the sum of all clipped gradients with noise. Its mean over a public number of records feeds a velocity,
//! by which the weights move; the result is the mean of the weights after the second half of the rounds, in which much of the
//! noise cancels. Only additions, multiplications and divisions of single numbers are used, which every machine rounds alike.

use serde::{Deserialize, Serialize};

use crate::gradient::STEPS;

/// How much of the velocity stays from round to round.
pub(crate) const MOMENTUM: f64 = 0.9;

/// What a campaign fixes of its steps.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Recipe {
    /// The norm that gradients are clipped to.
    pub clip: f64,
    /// How far one mean gradient moves the weights.
    pub learning_rate: f64,
    /// The number of records that sums are divided by. It is public, so nothing follows from who took part.
    pub records: u32,
    /// Rounds in all.
    pub rounds: u32,
    /// Steps of the released grid in one clip norm.
    #[serde(default = "coarsest_grid")]
    pub steps: u32,
}

fn coarsest_grid() -> u32 {
    STEPS
}

/// Weights on their way.
#[derive(Clone, Debug, PartialEq)]
pub struct Training {
    recipe: Recipe,
    momentum: f64,
    weights: Vec<f64>,
    velocity: Vec<f64>,
    /// The sum of the weights after each round of the second half.
    later: Vec<f64>,
    rounds: u32,
}

impl Training {
    /// From the weights of the base release.
    #[must_use]
    pub fn new(recipe: Recipe, base: &[f32]) -> Self {
        Self {
            recipe,
            momentum: MOMENTUM,
            weights: base.iter().copied().map(f64::from).collect(),
            velocity: vec![0.0; base.len()],
            later: vec![0.0; base.len()],
            rounds: 0,
        }
    }

    pub(crate) fn with_momentum(self, momentum: f64) -> Self {
        Self { momentum, ..self }
    }

    /// Takes the released vector of the next round, in steps of the grid. One of another length, or beyond the last round,
    /// changes nothing.
    pub fn step(&mut self, released: &[i128]) {
        self.step_with(released, &[]);
    }

    /// The same with the gradient of a further, public loss, which is empty if there is none.
    pub(crate) fn step_with(&mut self, released: &[i128], public: &[f32]) {
        if released.len() != self.weights.len() || self.is_done() {
            return;
        }
        self.rounds += 1;
        let Recipe {
            clip,
            learning_rate,
            records,
            rounds,
            steps,
        } = self.recipe;
        let is_later = 2 * u64::from(self.rounds) > u64::from(rounds);
        let unit = clip / f64::from(steps.max(1)) / f64::from(records.max(1));
        let all = self
            .weights
            .iter_mut()
            .zip(&mut self.velocity)
            .zip(&mut self.later);
        let mut public = public.iter();
        for (((weight, velocity), later), value) in all.zip(released) {
            *velocity = self.momentum * *velocity + *value as f64 * unit;
            if let Some(public) = public.next() {
                *velocity += f64::from(*public);
            }
            *weight -= learning_rate * *velocity;
            if is_later {
                *later += *weight;
            }
        }
    }

    /// Whether all rounds were taken.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.rounds >= self.recipe.rounds
    }

    /// The weights that the next round's gradients are taken at.
    #[must_use]
    pub fn weights(&self) -> Vec<f32> {
        self.weights.iter().copied().map(narrow).collect()
    }

    /// The weights of the improved release: those of the base while the first half of the rounds runs.
    #[must_use]
    pub fn result(&self) -> Vec<f32> {
        let taken = self.rounds.saturating_sub(self.recipe.rounds / 2);
        if taken == 0 {
            return self.weights();
        }
        let mean = |sum: &f64| narrow(*sum / f64::from(taken));
        self.later.iter().map(mean).collect()
    }
}

#[expect(
    clippy::cast_possible_truncation,
    reason = "weights are stored in single precision"
)]
pub(crate) fn narrow(value: f64) -> f32 {
    value as f32
}

#[cfg(test)]
mod tests;
