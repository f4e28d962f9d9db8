//! Square matrices and the eigenvectors of a symmetric one, in a fixed order of operations, so that every CPU gives the same bits.

use super::unit;
use crate::head::finite;
use crate::head::kernel::{add_scaled, flush, norm, scale};

/// Most passes over all pairs of rows. About a dozen are needed.
pub const SWEEPS_MAX: usize = 20;
/// Rows count as orthogonal below this cosine.
const TOLERANCE: f64 = 1e-9;
const LANES: usize = 4;

/// A matrix by which row vectors are multiplied. Its entries are finite, and none is tiny.
#[derive(Clone, Debug, PartialEq)]
pub struct Matrix {
    size: usize,
    values: Vec<f32>,
}

impl Matrix {
    /// From its rows; `None` unless they are square and finite.
    #[must_use]
    pub fn new(size: usize, values: Vec<f32>) -> Option<Self> {
        let is_valid =
            size > 0 && values.len() == size * size && values.iter().all(|value| value.is_finite());
        is_valid.then(|| Self::of(size, values))
    }

    fn of(size: usize, mut values: Vec<f32>) -> Self {
        values
            .iter_mut()
            .for_each(|value| *value = flush(finite((*value).into())));
        Self { size, values }
    }

    /// The matrix that changes nothing.
    #[must_use]
    pub fn identity(size: usize) -> Self {
        Self::scaling(size, &[])
    }

    /// The matrix that multiplies each of these orthonormal directions by its factor, and keeps all others.
    pub(super) fn scaling(size: usize, factors: &[(f64, Vec<f32>)]) -> Self {
        let mut values = Vec::from_iter((0..size * size).map(|at| f32::from(at.is_multiple_of(size + 1))));
        for (factor, direction) in factors {
            for (row, own) in values.chunks_exact_mut(size).zip(direction) {
                add_scaled(row, flush(finite(factor - 1.0) * own), direction);
            }
        }
        Self::of(size, values)
    }

    /// The number of its rows.
    #[must_use]
    pub const fn size(&self) -> usize {
        self.size
    }

    /// Its entries, row by row.
    #[must_use]
    pub fn values(&self) -> &[f32] {
        &self.values
    }

    /// Its transpose.
    #[must_use]
    pub fn transposed(&self) -> Self {
        let column = |at: usize| self.values.iter().skip(at).step_by(self.size).copied();
        Self::of(self.size, (0..self.size).flat_map(column).collect())
    }

    /// `vector` times this matrix.
    pub(super) fn apply(&self, vector: &[f32]) -> Vec<f32> {
        let mut product = vec![0.0; self.size];
        for (factor, row) in vector.iter().zip(self.values.chunks_exact(self.size)) {
            add_scaled(&mut product, *factor, row);
        }
        product
    }

    /// The same at unit length; zeros if there is no such vector.
    #[must_use]
    pub fn embed(&self, vector: &[f32]) -> Vec<f32> {
        unit(&self.apply(vector), self.size).unwrap_or_else(|| vec![0.0; self.size])
    }

    /// This matrix times `other`.
    pub(super) fn then(&self, other: &Self) -> Self {
        let rows = self.values.chunks_exact(self.size);
        Self::of(self.size, rows.flat_map(|row| other.apply(row)).collect())
    }

    /// The matrix that first removes a `fraction` of this direction, and then applies this one.
    pub(super) fn after_damping(mut self, direction: &[f32], fraction: f32) -> Self {
        let direction = unit(direction, self.size).unwrap_or_default();
        let image = self.apply(&direction);
        for (row, own) in self.values.chunks_exact_mut(self.size).zip(&direction) {
            add_scaled(row, -fraction * own, &image);
        }
        Self::of(self.size, self.values)
    }

    /// This matrix times `fraction`, plus the identity times the rest.
    pub(super) fn towards_identity(mut self, fraction: f32) -> Self {
        scale(&mut self.values, fraction);
        let diagonal = self.values.iter_mut().step_by(self.size + 1);
        diagonal.for_each(|value| *value += 1.0 - fraction);
        self
    }
}

fn dot(left: &[f64], right: &[f64]) -> f64 {
    let ((left, left_rest), (right, right_rest)) = (left.as_chunks::<LANES>(), right.as_chunks::<LANES>());
    let mut sums = [0.0; LANES];
    for (left, right) in left.iter().zip(right) {
        for ((sum, left), right) in sums.iter_mut().zip(left).zip(right) {
            *sum += left * right;
        }
    }
    let rest = left_rest.iter().zip(right_rest).map(|(left, right)| left * right);
    sums.iter().sum::<f64>() + rest.sum::<f64>()
}

/// A row with its squared norm.
type Row<'a> = (f64, &'a mut [f64]);

/// Rotates two rows so that they are orthogonal. Returns whether they were not.
fn rotate((one_square, one): &mut Row<'_>, (other_square, other): &mut Row<'_>) -> bool {
    let product = dot(one, other);
    if product.abs() <= TOLERANCE * (*one_square * *other_square).sqrt() {
        return false;
    }
    let cotangent = (*other_square - *one_square) / (2.0 * product);
    let tangent = 1.0_f64.copysign(cotangent) / (cotangent.abs() + (1.0 + cotangent * cotangent).sqrt());
    let cosine = 1.0 / (1.0 + tangent * tangent).sqrt();
    let sine = cosine * tangent;
    for (one, other) in one.iter_mut().zip(other.iter_mut()) {
        (*one, *other) = (cosine * *one - sine * *other, sine * *one + cosine * *other);
    }
    *one_square -= tangent * product;
    *other_square += tangent * product;
    true
}

/// The eigenvalues and unit eigenvectors of a symmetric matrix, by the one-sided Jacobi method.
///
/// A shift makes the matrix positive definite. Once rotations have made its rows orthogonal, each is an eigenvector times its eigenvalue.
pub(super) fn spectrum(mut symmetric: Vec<f64>, size: usize) -> Vec<(f64, Vec<f32>)> {
    let shift = 1.01 * norm(&symmetric) + 1e-6;
    symmetric
        .iter_mut()
        .step_by(size + 1)
        .for_each(|value| *value += shift);
    for _ in 0..SWEEPS_MAX {
        let mut rows = Vec::from_iter(symmetric.chunks_exact_mut(size).map(|row| (dot(row, row), row)));
        // Jacobi's method converges sooner with the rows in order.
        rows.sort_by(|one, other| other.0.total_cmp(&one.0));
        let (mut rest, mut has_rotated) = (rows.as_mut_slice(), false);
        while let Some((first, others)) = rest.split_first_mut() {
            for other in others.iter_mut() {
                has_rotated |= rotate(first, other);
            }
            rest = others;
        }
        if !has_rotated {
            break;
        }
    }
    let pair = |row: &[f64]| {
        let length = norm(row);
        let direction = row.iter().map(|value| flush(finite(value / length)));
        (length - shift, direction.collect())
    };
    symmetric.chunks_exact(size).map(pair).collect()
}
