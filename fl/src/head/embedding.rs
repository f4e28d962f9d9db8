//! Improves an embedding model with one matrix, which damps the directions in which queries differ from their relevant passages.
//!
//! ```text
//! u = (q − d) / ‖q − d‖     S = Σuuᵀ = V diag(λ) Vᵀ     A = (I − 0.8 mmᵀ) V diag(f(λ)) Vᵀ     embedding = normalise(e·A)
//! ```
//!
//! Round 1 releases the direction m of the embeddings' sum, and each later round one slice of S. `docs/explanation/training-kinds.md`
//! has the argument.
//!
//! **Sensitivity.** In every round a record yields one vector, from that record and public values alone, and [`GradientSum::add`] clips it last.

mod matrix;
mod query;
mod refit;
#[cfg(test)]
mod tests;

use std::f64::consts::SQRT_2;
use std::sync::Arc;

use fieldmark_protocol::campaign::{Campaign, Method};

pub use matrix::{Matrix, SWEEPS_MAX};
pub use query::{JUDGEMENTS_MAX, Query, Ranker, dimension, unit};
pub use refit::{inverse, refit};

use super::kernel::{add_scaled, difference, scale};
use super::last_layer::Basis;
use super::{HeadError, finite};
use crate::gradient::{GradientSum, LENGTH_MAX, Shape};

/// The fraction of the privacy cost that round 1 gets.
pub const CENTRE_SHARE: f64 = 0.06;
/// The fraction of the mean direction that is removed.
const CENTRE_DAMPING: f32 = 0.8;
/// How much a direction's factor falls with its eigenvalue, and the range of the factors.
const STEP: f64 = 0.8;
const FACTORS: (f64, f64) = (0.15, 2.0);

/// The entries of S that a round releases, of so many `slices`.
fn entries(directions: usize, slices: usize, slice: usize) -> impl Iterator<Item = (usize, usize)> {
    (0..directions).flat_map(move |row| {
        let first = row + (slice + 2 * row * (slices - 1)) % slices;
        (first..directions)
            .step_by(slices)
            .map(move |column| (row, column))
    })
}

fn longest_slice(directions: usize, slices: usize) -> usize {
    let lengths = (0..slices).map(|slice| entries(directions, slices, slice).count());
    lengths.max().unwrap_or(0)
}

/// The least number of slices that fit a report.
fn slices(directions: usize) -> usize {
    let fits = |slices: &usize| longest_slice(directions, *slices) <= LENGTH_MAX as usize;
    (1..directions).find(fits).unwrap_or(1)
}

/// The number of training rounds.
#[must_use]
pub fn rounds(directions: usize) -> u32 {
    u32::try_from(1 + slices(directions)).unwrap_or(u32::MAX)
}

/// The length of every training round's report.
#[must_use]
pub fn length(width: usize, directions: usize) -> u32 {
    u32::try_from(longest_slice(directions, slices(directions)).max(width)).unwrap_or(u32::MAX)
}

/// The public terms of a campaign's rounds.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Setup {
    /// The dimension of an embedding.
    pub width: usize,
    /// The number of directions that are trained. If it is lower than the width, they are those of a [`Basis`].
    pub directions: usize,
    /// Steps of the released grid in one clip norm.
    pub steps: u32,
    /// The standard deviation of the committee's noise in a slice's round, in clip norms.
    pub noise: f64,
}

impl Setup {
    /// `None` unless the campaign improves an embedding model, with the right rounds and reports.
    #[must_use]
    pub fn of(campaign: &Campaign) -> Option<Self> {
        let (Method::Embedding(plan, _, basis), Some(round)) = (&campaign.method, campaign.round.round())
        else {
            return None;
        };
        let variance = plan.round(1)?.sigma_squared as f64 * campaign.round.committee.len() as f64;
        let (width, directions) = (basis.width as usize, basis.directions as usize);
        let expected = (length(width, directions), rounds(directions));
        ((round.length, campaign.training_rounds()) == expected).then(|| Self {
            width,
            directions,
            steps: round.steps,
            noise: variance.sqrt() / f64::from(round.steps.max(1)),
        })
    }
}

/// A matrix after the rounds that were released so far.
#[derive(Clone, Debug)]
pub struct EmbeddingTraining<'a> {
    setup: Setup,
    basis: Option<Arc<Basis>>,
    slices: usize,
    released: &'a [Vec<i128>],
}

impl<'a> EmbeddingTraining<'a> {
    /// `released` has the sums of the training rounds so far, in steps of the grid.
    ///
    /// # Errors
    /// The basis does not have the campaign's sizes.
    pub fn new(
        setup: Setup,
        basis: Option<&Arc<Basis>>,
        released: &'a [Vec<i128>],
    ) -> Result<Self, HeadError> {
        let sizes = basis.map_or([setup.width; 2], |basis| [basis.width(), basis.directions()]);
        if sizes != [setup.width, setup.directions] {
            return Err(HeadError::Invalid("the basis does not fit the campaign"));
        }
        Ok(Self {
            setup,
            basis: basis.cloned(),
            slices: slices(setup.directions),
            released,
        })
    }

    /// The report of the next round, from the features of queries. Each person adds the clipped mean over their records.
    #[must_use]
    pub fn report(&self, shape: Shape, persons: Vec<Vec<&[f32]>>) -> Vec<i64> {
        GradientSum::report_of((shape, 1.0), persons, |features, vector| {
            let pair = Query::read(self.setup.width, features).and_then(|query| query.pair());
            match (pair, self.released.len().checked_sub(1)) {
                (None, _) => {}
                (Some(pair), None) => pair.into_iter().for_each(|own| add_scaled(vector, 0.5, own)),
                (Some([query, passage]), Some(slice)) => {
                    self.measure(&difference(query, passage), slice, vector)
                }
            }
        })
    }

    /// Writes a slice of uuᵀ. Over all slices, the mean squared norm is 1.
    fn measure(&self, difference: &[f32], slice: usize, vector: &mut [f32]) {
        let directions = self.setup.directions;
        let projected = self
            .basis
            .as_ref()
            .map(|basis| basis.coordinates(difference, directions));
        let Some(u) = unit(projected.as_deref().unwrap_or(difference), directions) else {
            return;
        };
        for (entry, (row, column)) in vector.iter_mut().zip(entries(directions, self.slices, slice)) {
            let product = u
                .get(row)
                .zip(u.get(column))
                .map_or(0.0, |(one, other)| one * other);
            *entry = if row == column {
                product
            } else {
                std::f32::consts::SQRT_2 * product
            };
        }
        scale(vector, (self.slices as f32).sqrt());
    }

    /// The released S, row by row.
    fn scatter(&self) -> Vec<f64> {
        let size = self.setup.directions;
        let unit = f64::from(self.setup.steps.max(1)) * (self.slices as f64).sqrt();
        let mut scatter = vec![0.0; size * size];
        for (slice, sums) in self.released.iter().skip(1).take(self.slices).enumerate() {
            for ((row, column), sum) in entries(size, self.slices, slice).zip(sums) {
                let value = *sum as f64 / unit / if row == column { 1.0 } else { SQRT_2 };
                for at in [row * size + column, column * size + row] {
                    scatter.get_mut(at).into_iter().for_each(|entry| *entry = value);
                }
            }
        }
        scatter
    }

    /// A, with the same bits on every CPU.
    #[must_use]
    pub fn result(&self) -> Matrix {
        let Setup {
            width, directions, ..
        } = self.setup;
        let mut spectrum = matrix::spectrum(self.scatter(), directions);
        let mean = (spectrum.iter().map(|(value, _)| value).sum::<f64>() / directions as f64).max(0.0);
        // The noise alone gives eigenvalues up to this.
        let edge = self.setup.noise * (2.0 * directions as f64 / self.slices as f64).sqrt();
        for (value, direction) in &mut spectrum {
            *value = (1.0 - STEP * (*value - mean) / (edge + mean).max(1e-9)).clamp(FACTORS.0, FACTORS.1);
            if let Some(basis) = &self.basis {
                let mut lifted = vec![0.0; width];
                for (coordinate, row) in direction.iter().zip(basis.rows()) {
                    add_scaled(&mut lifted, *coordinate, row);
                }
                *direction = lifted;
            }
        }
        let first = self.released.first().into_iter().flatten().take(width);
        let centre = Vec::from_iter(first.map(|sum| finite(*sum as f64)));
        Matrix::scaling(width, &spectrum).after_damping(&centre, CENTRE_DAMPING)
    }
}
