//! Vector arithmetic in a fixed order, so that it vectorises and gives the same bits on every CPU.

use crate::training::narrow;

/// Independent partial sums of a dot product.
const LANES: usize = 8;
/// Smaller magnitudes count as zero, which keeps products away from slow subnormal numbers.
const TINY: f32 = 1e-15;

pub(super) fn flush(value: f32) -> f32 {
    if value.abs() < TINY { 0.0 } else { value }
}

/// The dot product of two vectors of the same length.
pub(super) fn dot(left: &[f32], right: &[f32]) -> f32 {
    let (left, left_rest) = left.as_chunks::<LANES>();
    let (right, right_rest) = right.as_chunks::<LANES>();
    let mut sums = [0.0_f32; LANES];
    for (left, right) in left.iter().zip(right) {
        for ((sum, left), right) in sums.iter_mut().zip(left).zip(right) {
            *sum += left * right;
        }
    }
    let rest = left_rest.iter().zip(right_rest).map(|(left, right)| left * right);
    sums.iter().sum::<f32>() + rest.sum::<f32>()
}

/// `sum += factor · vector`.
pub(super) fn add_scaled(sum: &mut [f32], factor: f32, vector: &[f32]) {
    for (sum, value) in sum.iter_mut().zip(vector) {
        *sum += factor * value;
    }
}

pub(super) fn difference(left: &[f32], right: &[f32]) -> Vec<f32> {
    left.iter().zip(right).map(|(left, right)| left - right).collect()
}

pub(super) fn scale(vector: &mut [f32], factor: f32) {
    for value in vector {
        *value *= factor;
    }
}

/// The Euclidean norm, which does not overflow.
pub(super) fn norm<T: Copy + Into<f64>>(vector: &[T]) -> f64 {
    let square = |value: &T| {
        let value: f64 = (*value).into();
        value * value
    };
    vector.iter().map(square).sum::<f64>().sqrt()
}

/// Scales a vector to unit norm. One that is zero or not finite becomes all zeros.
pub(super) fn normalise(vector: &mut [f32]) {
    limit(vector, None);
}

/// Shrinks a vector smoothly into the ball of this radius, or normalises it without one.
pub(super) fn limit(vector: &mut [f32], radius: Option<f32>) {
    let norm = norm(vector);
    let relative = radius.map(|radius| norm / f64::from(radius));
    let norm = relative.map_or(norm, |relative| (1.0 + relative * relative).sqrt());
    let is_usable = norm.is_finite() && norm > 0.0;
    for value in vector {
        *value = if is_usable {
            narrow(f64::from(*value) / norm)
        } else {
            0.0
        };
    }
}

/// Whether a view holds a vector of this length, and not a failure.
pub(super) fn is_usable(view: &[f32], length: usize) -> bool {
    let norm = norm(view);
    view.len() == length && norm.is_finite() && norm > 0.0
}
