//! Neighbours never differ by more than is charged, and no report is longer than its bound.

use rand_chacha::ChaCha20Rng;
use rand_core::{Rng, SeedableRng};

use super::*;

fn square(vector: impl IntoIterator<Item = i64>) -> u64 {
    vector.into_iter().map(|value| value.unsigned_abs().pow(2)).sum()
}

/// A direction, of any length.
fn gradient(rng: &mut ChaCha20Rng, length: usize, scale: f32) -> Vec<f32> {
    let value = |rng: &mut ChaCha20Rng| (rng.next_u32() as f32 / u32::MAX as f32 - 0.5) * scale;
    (0..length).map(|_| value(rng)).collect()
}

#[test]
fn one_record_changes_a_report_by_no_more_than_is_charged() {
    let mut rng = ChaCha20Rng::from_seed([3; 32]);
    let mut most = 0.0_f64;
    for round in 0..2_000 {
        let length = [1, 2, 5, 50][round % 4];
        // Some sums are within the bound, some far beyond it.
        let steps = STEPS << (round / 12 % 3);
        let shape = Shape::new(length, [1, 5, 1_000][round % 3] * steps, steps).unwrap();
        let mut sum = GradientSum::new(shape);
        for _ in 0..round % 40 {
            sum.add(&gradient(&mut rng, shape.len(), 3.0), 1.0);
        }
        let mut more = sum.clone();
        let last = gradient(&mut rng, shape.len(), 100.0);
        more.add(&last, 1.0);
        let changed = sum.report().into_iter().zip(more.report()).map(|(a, b)| a - b);
        let (changed, allowed) = (square(changed), shape.l2_sensitivity_squared());
        assert!(changed <= allowed, "{changed} of {allowed}");
        most = most.max(changed as f64 / allowed as f64);
    }
    assert!(most > 0.9, "{most}");
}

#[test]
fn a_sum_is_scaled_to_its_bound_and_never_rounded_beyond_it() {
    let mut rng = ChaCha20Rng::from_seed([4; 32]);
    let shape = Shape::new(650, 29 * STEPS, STEPS).unwrap();
    let bound = u64::from(shape.norm_max()).pow(2);
    for _ in 0..50 {
        let mut sum = GradientSum::new(shape);
        let direction = gradient(&mut rng, 650, 9.0);
        (0..240).for_each(|_| sum.add(&direction, 1.0));
        let square = square(sum.report());
        assert!(
            square <= bound && square > bound / 100 * 99,
            "{square} of {bound}"
        );
    }
}

#[test]
fn a_gradient_is_clipped_and_keeps_its_direction() {
    let shape = Shape::new(2, 100 * STEPS, STEPS).unwrap();
    let mut sum = GradientSum::new(shape);
    sum.add(&[30.0, -40.0], 2.0);
    assert_eq!(sum.report(), [614, -819]);
    sum.add(&[0.0, 1.0], 2.0);
    assert_eq!(sum.report(), [614, -307]);
}

#[test]
fn what_is_no_gradient_counts_as_zero() {
    let shape = Shape::new(2, 100 * STEPS, STEPS).unwrap();
    let mut sum = GradientSum::new(shape);
    for strange in [&[f32::NAN, 1.0][..], &[f32::INFINITY, 0.0], &[1.0], &[]] {
        sum.add(strange, 1.0);
    }
    assert_eq!(sum.report(), [0, 0]);
    sum.add(&[f32::MAX, f32::MAX], 1.0);
    assert_eq!(sum.report(), [724, 724]);
}

#[test]
fn the_order_of_records_changes_nothing() {
    let mut rng = ChaCha20Rng::from_seed([5; 32]);
    let shape = Shape::new(30, 100 * STEPS, STEPS).unwrap();
    let gradients: Vec<_> = (0..100).map(|_| gradient(&mut rng, 30, 2.0)).collect();
    let (mut one, mut two) = (GradientSum::new(shape), GradientSum::new(shape));
    gradients.iter().for_each(|gradient| one.add(gradient, 1.0));
    gradients.iter().rev().for_each(|gradient| two.add(gradient, 1.0));
    assert_eq!(one, two);
}

#[test]
fn the_grid_grows_with_the_root_of_the_length() {
    let lengths = [1, 1_024, 1_025, 4_096, 4_097, LENGTH_MAX];
    assert_eq!(lengths.map(steps_for), [1_024, 1_024, 2_048, 2_048, 4_096, 4_096]);
    let shape = Shape::new(7_469, 4_096, 4_096).unwrap();
    assert_eq!(shape.l2_sensitivity_squared(), 4_184 * 4_184);
    let mut sum = GradientSum::new(Shape::new(2, 8_192, 4_096).unwrap());
    sum.add(&[30.0, -40.0], 2.0);
    assert_eq!(sum.report(), [2_457, -3_276]);
}

#[test]
fn bounds_and_shapes_stay_within_their_limits() {
    assert_eq!(norm_max(0.12, 240, STEPS), 29_491);
    assert_eq!(
        [0.0, f64::NAN, 1e9].map(|bound| norm_max(bound, 240, 2_048)),
        [2_048, 2_048, NORM_MAX]
    );
    for (length, norm, steps) in [
        (0, STEPS, STEPS),
        (LENGTH_MAX + 1, STEPS, STEPS),
        (5, STEPS, 2_048),
        (5, NORM_MAX + 1, STEPS),
        (5, NORM_MAX, 512),
        (5, NORM_MAX, 3_000),
        (5, NORM_MAX, 8_192),
    ] {
        assert_eq!(Shape::new(length, norm, steps), None);
    }
}
