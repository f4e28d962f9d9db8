//! Linear heads on frozen features.
//!
//! A head computes `features = normalise(P·(x − mean))` from a backbone's vector x, and `outputs = W·features + b`. The
//! projection is public and fixed; a campaign trains W and b ([`HeadTraining`]), and each company can adapt the result to its
//! own records ([`refit`]). [`plan`] prepares the projection and chooses a campaign's settings. A projection with a
//! [radius](Projection::with_radius) keeps the magnitude of its features. [`anchored`] refits a published model.

use thiserror::Error;

use crate::gradient::LENGTH_MAX;
use crate::privacy::PrivacyError;
use crate::training::narrow;

pub mod anchored;
pub mod embedding;
mod fit;
mod kernel;
pub mod last_layer;
mod lbfgs;
mod model;
pub mod plan;
mod rounds;
mod scoring;
pub mod tags;

pub use fit::{Comparison, refit, score};
pub use rounds::{HeadTraining, Start, noise};
pub use scoring::Scoring;

/// A head that cannot be built or planned.
#[derive(Clone, Debug, PartialEq, Error)]
#[non_exhaustive]
pub enum HeadError {
    /// A matrix does not match its vector, or one of them is empty.
    #[error("the head's {matrix} has {found} values, which is not a positive multiple of {size}")]
    Size {
        /// Which matrix.
        matrix: &'static str,
        /// Its number of values.
        found: usize,
        /// The length of the mean or of the bias.
        size: usize,
    },
    /// A parameter is NaN or infinite.
    #[error("the head has a parameter that is NaN or infinite")]
    NotFinite,
    /// The head has more parameters than a report holds.
    #[error(
        "a head with {outputs} outputs and dimension {dimension} has {} parameters, but a campaign trains at most \
         {LENGTH_MAX}: {}",
        length(*.dimension, *.outputs),
        size_advice(*.outputs)
    )]
    TooLarge {
        /// Its number of outputs.
        outputs: usize,
        /// The dimension that was requested.
        dimension: usize,
    },
    /// There is nothing to compute a projection from.
    #[error(
        "the model returned no usable vector for any row or class name, so there is no data for a projection"
    )]
    NoVectors,
    /// A scenario or a setting is out of range.
    #[error("{0}")]
    Invalid(&'static str),
    /// ε or δ is out of range, or needs too much noise.
    #[error(transparent)]
    Privacy(#[from] PrivacyError),
}

fn size_advice(outputs: usize) -> String {
    match dimension_max(outputs) {
        0 => "use fewer classes".to_owned(),
        dimension => format!("use a dimension of at most {dimension}"),
    }
}

/// The public map from a backbone's vector to features.
#[derive(Clone, Debug, PartialEq)]
pub struct Projection {
    mean: Vec<f32>,
    matrix: Vec<f32>,
    radius: Option<f32>,
}

impl Projection {
    /// From the mean and a `dimension × inputs` matrix, row by row.
    ///
    /// # Errors
    /// The sizes do not match, or a value is not finite.
    pub fn new(mean: Vec<f32>, matrix: Vec<f32>) -> Result<Self, HeadError> {
        check("projection", &matrix, &mean)?;
        Ok(Self {
            mean,
            matrix,
            radius: None,
        })
    }

    /// Keeps the magnitude: z = P·(x − mean) becomes z/√(1 + ‖z‖²/radius²), which is nearly z well inside the radius, and is
    /// never longer than the radius.
    ///
    /// # Errors
    /// The radius is not a positive number.
    pub fn with_radius(mut self, radius: f32) -> Result<Self, HeadError> {
        self.radius = Some(radius);
        let is_valid = radius.is_finite() && radius > 0.0;
        is_valid
            .then_some(self)
            .ok_or(HeadError::Invalid("the head's radius must be positive"))
    }

    /// The bound of the features' norm; `None` if they are normalised.
    #[must_use]
    pub fn radius(&self) -> Option<f32> {
        self.radius
    }

    /// The length of the backbone's vector.
    #[must_use]
    pub fn inputs(&self) -> usize {
        self.mean.len()
    }

    /// The number of features.
    #[must_use]
    pub fn dimension(&self) -> usize {
        self.matrix.len() / self.mean.len()
    }

    /// What is subtracted from the backbone's vector.
    #[must_use]
    pub fn mean(&self) -> &[f32] {
        &self.mean
    }

    /// The matrix, row by row.
    #[must_use]
    pub fn matrix(&self) -> &[f32] {
        &self.matrix
    }

    /// The features of a vector. They are all zero if the vector has the wrong length or a value that is not
    /// finite, or if its projection is zero.
    #[must_use]
    pub fn features(&self, vector: &[f32]) -> Vec<f32> {
        if vector.len() != self.inputs() {
            return vec![0.0; self.dimension()];
        }
        let mut features = self.coordinates(vector, self.dimension());
        kernel::limit(&mut features, self.radius);
        features
    }

    /// The first entries of P·(x − mean).
    fn coordinates(&self, vector: &[f32], count: usize) -> Vec<f32> {
        let centre = |(value, mean): (&f32, &f32)| kernel::flush(value - mean);
        let centred: Vec<f32> = vector.iter().zip(&self.mean).map(centre).collect();
        let rows = self.matrix.chunks_exact(self.inputs()).take(count);
        rows.map(|row| kernel::dot(row, &centred)).collect()
    }
}

/// The trained layer of a head.
#[derive(Clone, Debug, PartialEq)]
pub struct Linear {
    weights: Vec<f32>,
    bias: Vec<f32>,
}

impl Linear {
    /// From an `outputs × dimension` matrix, row by row, and one bias per output.
    ///
    /// # Errors
    /// The sizes do not match, or a value is not finite.
    pub fn new(weights: Vec<f32>, bias: Vec<f32>) -> Result<Self, HeadError> {
        check("weight matrix", &weights, &bias)?;
        Ok(Self { weights, bias })
    }

    /// The number of classes, or 1 for regression.
    #[must_use]
    pub fn outputs(&self) -> usize {
        self.bias.len()
    }

    /// The number of features.
    #[must_use]
    pub fn dimension(&self) -> usize {
        self.weights.len() / self.bias.len()
    }

    /// The weights, row by row.
    #[must_use]
    pub fn weights(&self) -> &[f32] {
        &self.weights
    }

    /// The bias of each output.
    #[must_use]
    pub fn bias(&self) -> &[f32] {
        &self.bias
    }

    /// Logits, or one value in the target's unit. Features of the wrong length count as zeros.
    #[must_use]
    pub fn apply(&self, features: &[f32]) -> Vec<f32> {
        if features.len() != self.dimension() {
            return self.bias.clone();
        }
        let rows = self.weights.chunks_exact(self.dimension()).zip(&self.bias);
        rows.map(|(row, bias)| kernel::dot(row, features) + bias)
            .collect()
    }
}

fn check(name: &'static str, matrix: &[f32], vector: &[f32]) -> Result<(), HeadError> {
    if matrix.is_empty() || !matrix.len().is_multiple_of(vector.len()) {
        return Err(HeadError::Size {
            matrix: name,
            found: matrix.len(),
            size: vector.len(),
        });
    }
    let is_finite = matrix.iter().chain(vector).all(|value| value.is_finite());
    is_finite.then_some(()).ok_or(HeadError::NotFinite)
}

/// A projection and the layer that reads its features.
#[derive(Clone, Debug, PartialEq)]
pub struct Head {
    /// Public and fixed.
    pub projection: Projection,
    /// What a campaign trains.
    pub linear: Linear,
}

/// What a head predicts.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Objective {
    /// One class per output, trained with cross-entropy.
    Classes,
    /// One number, trained with squared error. Targets are clamped to the range.
    Value {
        /// The smallest target.
        low: f64,
        /// The largest target.
        high: f64,
    },
}

/// The ground truth of a record.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Label {
    /// The index of an output.
    Class(usize),
    /// A number in the target's unit.
    Value(f64),
}

/// One record.
#[derive(Clone, Debug, PartialEq)]
pub struct Example {
    /// One vector per view. A view that is empty, all zero, not finite or of the wrong length is a failure and adds nothing.
    pub views: Vec<Vec<f32>>,
    /// Without a label that suits the objective, the record adds nothing.
    pub label: Option<Label>,
}

/// The number of trained parameters, which is the length of every round's report.
#[must_use]
pub fn length(dimension: usize, outputs: usize) -> usize {
    outputs.saturating_mul(dimension.saturating_add(1))
}

/// The largest dimension that fits a report; 0 if none does.
#[must_use]
pub fn dimension_max(outputs: usize) -> usize {
    (LENGTH_MAX as usize / outputs.max(1)).saturating_sub(1)
}

/// Rounds to single precision; the result is always finite.
fn finite(value: f64) -> f32 {
    if value.is_nan() {
        return 0.0;
    }
    narrow(value).clamp(f32::MIN, f32::MAX)
}

#[cfg(test)]
mod tests;
