//! The public projection: principal directions, scaled by variance^−¼.
//!
//! Full whitening amplifies directions that a small sample estimates badly, and no whitening spends a record's norm on a few
//! directions. Directions beyond the sample's rank are random. Where a vector's magnitude matters, its coordinates are
//! standardised first, and the projection gets a radius.

use super::ROWS_MIN;
use crate::head::kernel::{add_scaled, dot, flush, norm, normalise, scale};
use crate::head::{HeadError, Objective, Projection, finite};
use crate::synthetic::Draws;

const ITERATIONS: usize = 10;
/// Most directions that are estimated; further ones are random.
const ESTIMATED_MAX: usize = 256;
/// Normalising discards one of a vector's dimensions. That matters if it has at most this many, or if the distances from the mean
/// have a larger coefficient of variation than this, as those of tables and probabilities do.
const FEW_INPUTS: usize = 16;
const VARIATION_MAX: f64 = 0.3;
/// In root mean squares of the norm. Classes have the radius 1, which bounds every gradient.
const REGRESSION_RADIUS: f32 = 8.0;

/// The rows are in approximate order of variance, so the first rows are a projection of a lower dimension. `vectors` are
/// finite and have the length `inputs`, which is at least `dimension`.
pub(super) fn principal(
    vectors: &[&[f32]],
    (inputs, dimension): (usize, usize),
    objective: Objective,
    draws: &mut Draws,
) -> Result<Projection, HeadError> {
    let mut mean = vec![0.0; inputs];
    for vector in vectors {
        add_scaled(&mut mean, 1.0 / vectors.len() as f32, vector);
    }
    let mut centred: Vec<f32> = vectors.concat();
    for row in centred.chunks_exact_mut(inputs) {
        add_scaled(row, -1.0, &mean);
    }
    let radius = radius(objective, vectors, &centred, inputs);
    let units = radius.map_or_else(|| vec![1.0; inputs], |_| units(&centred, inputs));
    let standardise = |rows: &mut [f32]| {
        rows.iter_mut()
            .zip(units.iter().cycle())
            .for_each(|(value, unit)| *value /= unit);
    };
    standardise(&mut centred);
    let total = norm(&centred).powi(2) / vectors.len() as f64;
    // The variances now add up to 1, or to 0 if all vectors are equal.
    normalise(&mut centred);

    let estimated = dimension.min(ESTIMATED_MAX);
    let mut basis = leading(&centred, (inputs, estimated), 0.05 / estimated as f32, draws);
    while basis.len() < dimension {
        extend(&mut basis, random(inputs, draws));
    }

    // The fewer vectors there are, the more their variances are shrunk towards equality.
    let shrinkage = (dimension as f32 / (dimension + 4 * vectors.len()) as f32).max(0.1);
    let mut square = 0.0;
    for direction in &mut basis {
        let along = centred.chunks_exact(inputs).map(|row| dot(row, direction));
        let variance: f32 = along.map(|value| value * value).sum();
        let shrunk = (1.0 - shrinkage) * variance + shrinkage / dimension as f32;
        scale(direction, 1.0 / shrunk.sqrt().sqrt());
        square += total * f64::from(variance / shrunk.sqrt());
    }
    let mut matrix = basis.concat();
    let Some(radius) = radius else {
        return Projection::new(mean, matrix);
    };
    standardise(&mut matrix);
    scale(&mut matrix, finite(1.0 / square.sqrt()));
    Projection::new(mean, matrix)?.with_radius(radius)
}

/// The leading orthonormal directions of rows whose variances add up to 1, by subspace iteration. The shift keeps them independent
/// where the covariance is singular.
pub(in crate::head) fn leading(
    centred: &[f32],
    (inputs, count): (usize, usize),
    shift: f32,
    draws: &mut Draws,
) -> Vec<Vec<f32>> {
    let mut basis: Vec<Vec<f32>> = (0..count).map(|_| random(inputs, draws)).collect();
    for _ in 0..ITERATIONS {
        for direction in std::mem::take(&mut basis) {
            let mut image = direction.clone();
            scale(&mut image, shift);
            for row in centred.chunks_exact(inputs) {
                add_scaled(&mut image, dot(row, &direction), row);
            }
            extend(&mut basis, image);
        }
    }
    basis
}

fn random(inputs: usize, draws: &mut Draws) -> Vec<f32> {
    (0..inputs).map(|_| finite(draws.normal())).collect()
}

/// `None` if normalising loses little, or if the sample is too small to show a scale.
fn radius(objective: Objective, vectors: &[&[f32]], centred: &[f32], inputs: usize) -> Option<f32> {
    let distances: Vec<f64> = centred.chunks_exact(inputs).map(norm).collect();
    let variation = (norm(&distances) / distances.iter().sum::<f64>()).powi(2) * vectors.len() as f64 - 1.0;
    let is_normalised = vectors.iter().all(|vector| (norm(vector) - 1.0).abs() < 1e-3);
    let matters = !is_normalised && (inputs <= FEW_INPUTS || variation.sqrt() > VARIATION_MAX);
    let has_scale = vectors.len() >= ROWS_MIN && vectors.iter().any(|vector| Some(vector) != vectors.first());
    match objective {
        Objective::Classes => (has_scale && matters).then_some(1.0),
        Objective::Value { .. } => has_scale.then_some(REGRESSION_RADIUS),
    }
}

/// Each coordinate's standard deviation, but at least a sixth of its range, so that a rare value does not dominate its row. A constant
/// coordinate gets the largest unit.
fn units(centred: &[f32], inputs: usize) -> Vec<f32> {
    let unit = |at: usize| {
        let mut column: Vec<f32> = centred.iter().skip(at).step_by(inputs).copied().collect();
        column.sort_by(f32::total_cmp);
        let range = flush(column.last()? - column.first()?);
        (range > 0.0).then(|| finite(norm(&column) / (column.len() as f64).sqrt()).max(range / 6.0))
    };
    let units: Vec<Option<f32>> = (0..inputs).map(unit).collect();
    let largest = units.iter().flatten().copied().reduce(f32::max).unwrap_or(1.0);
    units.iter().map(|unit| unit.unwrap_or(largest)).collect()
}

/// Appends the part of `vector` that is orthogonal to the basis, at unit norm.
fn extend(basis: &mut Vec<Vec<f32>>, mut vector: Vec<f32>) {
    for known in basis.iter() {
        let overlap = dot(known, &vector);
        add_scaled(&mut vector, -overlap, known);
    }
    normalise(&mut vector);
    basis.push(vector);
}
