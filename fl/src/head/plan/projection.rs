//! The public projection: principal directions, scaled by variance^−¼.
//!
//! Full whitening amplifies directions that a small sample estimates badly, and no whitening spends a record's norm on a few
//! directions. Directions beyond the sample's rank are random.

use crate::head::kernel::{add_scaled, dot, normalise, scale};
use crate::head::{HeadError, Projection, finite};
use crate::synthetic::Draws;

const ITERATIONS: usize = 10;
/// Most directions that are estimated; further ones are random.
const ESTIMATED_MAX: usize = 256;

/// The rows are in approximate order of variance, so the first rows are a projection of a lower dimension. `vectors` are
/// finite and have the length `inputs`, which is at least `dimension`.
pub(super) fn principal(
    vectors: &[&[f32]],
    (inputs, dimension): (usize, usize),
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
    // The variances now add up to 1, or to 0 if all vectors are equal.
    normalise(&mut centred);

    let mut random = || -> Vec<f32> { (0..inputs).map(|_| finite(draws.normal())).collect() };
    let estimated = dimension.min(ESTIMATED_MAX);
    let mut basis: Vec<Vec<f32>> = (0..estimated).map(|_| random()).collect();
    // Subspace iteration. The shift keeps the vectors independent where the covariance is singular.
    let shift = 0.05 / estimated as f32;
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
    while basis.len() < dimension {
        extend(&mut basis, random());
    }

    // The fewer vectors there are, the more their variances are shrunk towards equality.
    let shrinkage = (dimension as f32 / (dimension + 4 * vectors.len()) as f32).max(0.1);
    for direction in &mut basis {
        let along = centred.chunks_exact(inputs).map(|row| dot(row, direction));
        let variance: f32 = along.map(|value| value * value).sum();
        let variance = (1.0 - shrinkage) * variance + shrinkage / dimension as f32;
        scale(direction, 1.0 / variance.sqrt().sqrt());
    }
    Projection::new(mean, basis.concat())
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
