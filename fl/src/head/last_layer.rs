//! Trains a classifier's own last layer, from its published weights.
//!
//! With x the layer's input and P and o the public [`Basis`]:
//!
//! ```text
//! u = P(x − o)     z = (u − centre) / radius     logits = slope × parent's logits + B·z + c / 4
//! ```
//!
//! This is linear in x, so it folds into the layer. Round 1 releases the [`statistics`] that give the centre, the radius, the slope and
//! the classes to train. Later rounds release gradients of B and c. Everyone adds the same gradient of the basis's [`public_rows`].
//! A token classifier's record has one row for each of its [`words`].
//!
//! **Sensitivity.** In every round a record yields one vector, from that record and public values alone. It enters the report through
//! [`GradientSum::add`], which clips it last, so the bound holds whatever the model and the basis are.

mod basis;
mod descent;
mod public_rows;
mod statistics;
#[cfg(test)]
mod tests;
pub mod words;

use std::sync::Arc;

use fieldmark_protocol::campaign::Campaign;

pub use basis::Basis;
use descent::Descent;
pub use public_rows::{OriginalDomain, PublicRow};
use statistics::Statistics;

use super::kernel::{flush, is_usable};
use super::model::{BIAS_INPUT, LOGIT_RANGE};
use super::{HeadError, Label, Linear, finite};
use crate::gradient::{GradientSum, LENGTH_MAX, Shape};
use crate::holdout::{Outcome, Selector, Temperatures};
use crate::training::Recipe;

/// The length of every training round's report. It is fixed before the classes in use are known.
#[must_use]
pub fn length(classes: usize, directions: usize) -> u32 {
    let parameters = super::length(directions, classes).max(statistics::length(classes, directions));
    u32::try_from(parameters).map_or(LENGTH_MAX, |length| length.min(LENGTH_MAX))
}

/// The public terms of a campaign's rounds.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Setup {
    /// The number of the layer's outputs.
    pub classes: usize,
    /// The number of the basis's directions.
    pub directions: usize,
    /// The number of its public rows.
    pub public_rows: usize,
    /// Steps of the released grid in one clip norm.
    pub steps: u32,
    /// The standard deviation of the committee's noise in round 1, in clip norms.
    pub noise: f64,
    /// Whether a record has a row for each word.
    pub has_words: bool,
}

impl Setup {
    /// `None` unless the campaign trains a last layer, with reports of the right length.
    #[must_use]
    pub fn of(campaign: &Campaign) -> Option<Self> {
        let (task, round) = (&campaign.round, campaign.round.round()?);
        let variance = task.privacy.sigma_squared as f64 * task.committee.len() as f64;
        let setup = Self {
            classes: campaign.method.improvement()?.classes.len(),
            directions: campaign.method.last_layer()?.directions as usize,
            public_rows: campaign.method.last_layer()?.public_rows as usize,
            steps: round.steps,
            noise: variance.sqrt() / f64::from(round.steps.max(1)),
            has_words: task.statistics.extra.structure().is_some(),
        };
        let length = if setup.has_words { words::length } else { length };
        (round.length == length(setup.classes, setup.directions)).then_some(setup)
    }

    /// The classes that are trained after this sum of round 1, in order.
    #[must_use]
    pub fn trained_classes(&self, released: &[i128]) -> Vec<usize> {
        Statistics::read(self, released).classes
    }
}

/// One record.
#[derive(Clone, Copy, Debug)]
pub struct Row<'a> {
    /// The layer's input. One that is all zero, not finite or of the wrong length is a failure, and adds nothing.
    pub input: &'a [f32],
    /// Without one of the layer's classes, the record adds nothing.
    pub label: Option<Label>,
}

/// The exponentials of scaled logits, relative to the largest one, and their sum.
fn odds(logits: &[f32], slope: f32) -> (Vec<f32>, f32) {
    let most = logits.iter().copied().fold(f32::NEG_INFINITY, f32::max);
    let relative = |logit: &f32| libm::expf(flush(slope * (logit - most)).max(-LOGIT_RANGE));
    let odds = Vec::from_iter(logits.iter().map(relative));
    let total = odds.iter().sum();
    (odds, total)
}

fn flushed(values: &[f32]) -> Vec<f32> {
    values.iter().copied().map(flush).collect()
}

/// A last layer after the rounds that were released so far.
#[derive(Clone, Debug)]
pub struct LayerTraining<'a> {
    setup: Setup,
    clip: f64,
    basis: Arc<Basis>,
    parent: &'a Linear,
    /// The parent without the tiny weights that would make some records slow.
    flushed: Linear,
    /// `None` until round 1 is released.
    descent: Option<Descent>,
}

impl<'a> LayerTraining<'a> {
    /// `recipe.rounds` counts round 1 too. `released` has the sums of the training rounds so far, in steps of the grid.
    ///
    /// # Errors
    /// The layer does not fit the basis or the classes.
    pub fn new(
        (setup, recipe): (Setup, Recipe),
        basis: &Arc<Basis>,
        parent: &'a Linear,
        released: &[Vec<i128>],
    ) -> Result<Self, HeadError> {
        let sizes = [parent.outputs(), parent.dimension(), basis.directions()];
        if sizes != [setup.classes, basis.width(), setup.directions] {
            return Err(HeadError::Invalid(
                "the model's last layer does not fit the campaign",
            ));
        }
        let descent = Descent::after((setup, recipe), basis, released);
        Ok(Self {
            setup,
            clip: descent.as_ref().map_or(1.0, |_| recipe.clip),
            basis: Arc::clone(basis),
            parent,
            flushed: Linear::new(flushed(parent.weights()), flushed(parent.bias()))?,
            descent,
        })
    }

    /// The report of the next round. Each person adds the clipped mean over their records.
    #[must_use]
    pub fn report<'r>(&self, shape: Shape, persons: impl IntoIterator<Item = Vec<Row<'r>>>) -> Vec<i64> {
        GradientSum::report_of((shape, self.clip), persons, |row, vector| {
            self.measure(row, vector)
        })
    }

    fn measure(&self, row: Row<'_>, vector: &mut [f32]) {
        let (Some(Label::Class(class)), Some((input, logits))) = (row.label, self.parent_of(row)) else {
            return;
        };
        match &self.descent {
            _ if class >= self.setup.classes => {}
            Some(descent) => {
                let target = |own| f32::from(own == class);
                descent.gradient(&logits, &self.features(descent, &input), (target, 1.0), vector);
            }
            None => {
                let coordinates = self.basis.coordinates(&input, self.setup.directions);
                statistics::measure(&self.setup, &[(&coordinates, &logits, class)], vector);
            }
        }
    }

    fn features(&self, descent: &Descent, input: &[f32]) -> Vec<f32> {
        descent.features(&self.basis.coordinates(input, descent.directions))
    }

    /// A record's input and the parent's logits; `None` for a failure.
    fn parent_of(&self, row: Row<'_>) -> Option<(Vec<f32>, Vec<f32>)> {
        let input = is_usable(row.input, self.basis.width()).then(|| flushed(row.input))?;
        let logits = flushed(&self.flushed.apply(&input));
        logits
            .iter()
            .all(|logit| logit.is_finite())
            .then_some((input, logits))
    }

    /// A held-out record, as the selection scores it; `None` for a failure, and before round 1.
    #[must_use]
    pub fn outcome(&self, row: Row<'_>) -> Option<Outcome> {
        let (descent, (input, parent)) = self.descent.as_ref().zip(self.parent_of(row))?;
        Some(Outcome {
            label: row.label,
            corrected: descent.logits(&parent, &descent.result, &self.features(descent, &input)),
            parent,
            findings: 0,
        })
    }

    /// The terms of the selection.
    #[must_use]
    pub fn selector(&self) -> Selector {
        let mut selector = Selector::new(self.setup.classes, None);
        (selector.counts_omissions, selector.prefers_whole) = (true, true);
        let statistics = self.descent.iter().map(|descent| &descent.statistics);
        statistics.fold(selector, |selector, statistics| {
            selector
                .with_temperatures(statistics.temperatures)
                .with_classes(statistics.classes.clone())
        })
    }

    /// The layer with a fraction of the trained change, with the same bits on every CPU. Before round 1 it is the parent.
    #[must_use]
    pub fn result(&self, fraction: f64) -> Linear {
        let Some(descent) = &self.descent else {
            return self.parent.clone();
        };
        let Statistics {
            classes,
            temperatures: Temperatures { start: slope, .. },
            ..
        } = &descent.statistics;
        let mut rows = classes
            .iter()
            .zip(descent.result.chunks_exact(descent.directions + 1))
            .peekable();
        let (mut weights, mut bias) = (Vec::new(), Vec::new());
        let parents = self.parent.weights().chunks_exact(self.parent.dimension());
        for (class, (parent, parent_bias)) in parents.zip(self.parent.bias()).enumerate() {
            let trained = rows.next_if(|(own, _)| **own == class);
            let (changes, bias_change) = trained
                .map(|(_, row)| self.folded(descent, row))
                .unwrap_or_default();
            let moved = |from: &f32, change: f64| finite(slope * f64::from(*from) + fraction * change);
            let changes = changes.into_iter().chain(std::iter::repeat(0.0));
            weights.extend(
                parent
                    .iter()
                    .zip(changes)
                    .map(|(from, change)| moved(from, change)),
            );
            bias.push(moved(parent_bias, bias_change));
        }
        Linear { weights, bias }
    }

    /// A row of B and c as a change of the layer's weights and bias.
    fn folded(&self, descent: &Descent, row: &[f32]) -> (Vec<f64>, f64) {
        let Statistics { centre, radius, .. } = &descent.statistics;
        let mut weights = vec![0.0; self.basis.width()];
        let mut bias = row
            .last()
            .map_or(0.0, |last| f64::from(*last) * f64::from(BIAS_INPUT));
        let directions = self.basis.rows().take(descent.directions);
        for ((direction, factor), centre) in directions.zip(row).zip(centre) {
            let factor = f64::from(*factor) / f64::from(*radius);
            bias -= factor * f64::from(*centre);
            for (weight, value) in weights.iter_mut().zip(direction) {
                *weight += factor * f64::from(*value);
            }
        }
        for (weight, origin) in weights.iter().zip(self.basis.origin()) {
            bias -= weight * f64::from(*origin);
        }
        (weights, bias)
    }
}
