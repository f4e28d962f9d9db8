//! The gradient rounds of a last layer. They follow from public values alone, with the same bits on every CPU.

use super::statistics::Statistics;
use super::{Basis, Setup, flushed, odds, public_rows};
use crate::head::finite;
use crate::head::kernel::{add_scaled, dot, flush};
use crate::head::model::BIAS_INPUT;
use crate::training::{Recipe, Training};

/// B and c after some rounds.
#[derive(Clone, Debug)]
pub(super) struct Descent {
    pub(super) statistics: Statistics,
    /// The directions in use. Beyond 38 trained classes, a report has no room for the last ones.
    pub(super) directions: usize,
    /// One row of B and c for each trained class: where the next gradient is taken, and what the rounds so far give.
    pub(super) weights: Vec<f32>,
    pub(super) result: Vec<f32>,
}

impl Descent {
    /// `None` until round 1 is released.
    pub(super) fn after(
        (setup, recipe): (Setup, Recipe),
        basis: &Basis,
        released: &[Vec<i128>],
    ) -> Option<Self> {
        let (first, gradients) = released.split_first()?;
        let statistics = Statistics::read(&setup, first);
        let room = first.len() / statistics.classes.len().max(1);
        let directions = setup.directions.min(room.saturating_sub(1));
        let recipe = Recipe {
            rounds: recipe.rounds.saturating_sub(1),
            ..recipe
        };
        let parameters = crate::head::length(directions, statistics.classes.len());
        let mut descent = Self {
            statistics,
            directions,
            weights: vec![0.0; parameters],
            result: Vec::new(),
        };
        let mut training = Training::new(recipe, &descent.weights);
        let replay = public_rows::Replay::new(&descent, basis.public_rows(), recipe.clip);
        for sum in gradients {
            training.step_with(
                sum.get(..parameters).unwrap_or_default(),
                &replay.gradient(&descent),
            );
            descent.weights = flushed(&training.weights());
        }
        descent.result = flushed(&training.result());
        Some(descent)
    }

    /// z, followed by the input of c.
    pub(super) fn features(&self, coordinates: &[f32]) -> Vec<f32> {
        let Statistics { centre, radius, .. } = &self.statistics;
        let coordinates = coordinates.iter().take(self.directions).zip(centre);
        let features = coordinates.map(|(value, centre)| flush((value - centre) / radius));
        features.chain([BIAS_INPUT]).collect()
    }

    pub(super) fn logits(&self, parent: &[f32], weights: &[f32], features: &[f32]) -> Vec<f32> {
        let slope = finite(self.statistics.temperatures.start);
        let mut logits = Vec::from_iter(parent.iter().map(|logit| slope * logit));
        for (class, row) in self
            .statistics
            .classes
            .iter()
            .zip(weights.chunks_exact(features.len()))
        {
            if let Some(logit) = logits.get_mut(*class) {
                *logit += dot(row, features);
            }
        }
        logits
    }

    /// The gradient of the cross-entropy over all classes, by the rows of the trained ones. `target` gives a class's true probability.
    /// It is added to `vector`, times the `weight`.
    pub(super) fn gradient(
        &self,
        parent: &[f32],
        features: &[f32],
        (target, weight): (impl Fn(usize) -> f32, f32),
        vector: &mut [f32],
    ) {
        let logits = self.logits(parent, &self.weights, features);
        if !logits.iter().all(|logit| logit.is_finite()) {
            return;
        }
        let (odds, total) = odds(&logits, 1.0);
        for (own, row) in self
            .statistics
            .classes
            .iter()
            .zip(vector.chunks_exact_mut(features.len()))
        {
            let probability = odds.get(*own).map_or(0.0, |odds| odds / total);
            add_scaled(row, flush(weight * (probability - target(*own))), features);
        }
    }
}
