//! Reports of gradients: accepted up to their bound, refused beyond it.

use super::*;
use crate::gradient::{GradientSum, INLINE_LENGTH_MAX, LENGTH_MAX, NORM_MAX, STEPS, Shape, steps_for};

fn vdaf(length: u32) -> Vdaf {
    Vdaf::new(Shape::new(length, STEPS, STEPS).unwrap(), 3).unwrap()
}

/// What the aggregators add up of these reports.
fn total(vdaf: &Vdaf, reports: &[&[i64]]) -> Vec<i128> {
    let mut sums = vec![vdaf.zero(); usize::from(vdaf.aggregators())];
    for report in reports {
        let shares = vdaf
            .shard(CTX, Payload::Gradient(report), &NONCE, &[1; 32])
            .unwrap();
        for (sum, output) in sums.iter_mut().zip(verify(vdaf, &shares).unwrap()) {
            sum.accumulate(&output).unwrap();
        }
    }
    vdaf.unshard(&sums).unwrap()
}

#[test]
fn reports_at_their_bound_are_accepted_and_add_up() {
    let vdaf = vdaf(4);
    let reports: [&[i64]; 4] = [&[1024, 0, 0, 0], &[0, 0, -1024, 0], &[512; 4], &[-3, 5, 0, 7]];
    assert_eq!(total(&vdaf, &reports), [1533, 517, -512, 519]);
}

#[test]
fn a_sum_of_gradients_is_what_its_contributor_sent() {
    let shape = Shape::new(650, 29 * STEPS, STEPS).unwrap();
    let vdaf = Vdaf::new(shape, 2).unwrap();
    let mut sum = GradientSum::new(shape);
    for record in 0..240 {
        let gradient: Vec<f32> = (0..650).map(|at| ((at * 7 + record) % 13) as f32 - 6.5).collect();
        sum.add(&gradient, 1.0);
    }
    let report = sum.report();
    let expected: Vec<i128> = report.iter().copied().map(i128::from).collect();
    assert_eq!(total(&vdaf, &[&report]), expected);
}

#[test]
fn the_largest_reports_have_a_known_size() {
    for (length, bytes) in [(INLINE_LENGTH_MAX, 1 << 20), (LENGTH_MAX, 5 << 20)] {
        let vdaf = Vdaf::new(Shape::new(length, NORM_MAX, STEPS).unwrap(), 5).unwrap();
        assert!(vdaf.report_bytes_max() < bytes, "{}", vdaf.report_bytes_max());
    }
}

#[test]
fn the_longest_report_is_proved_and_verified() {
    let steps = steps_for(LENGTH_MAX);
    let shape = Shape::new(LENGTH_MAX, 2 * steps, steps).unwrap();
    let gradient: Vec<f32> = (0..LENGTH_MAX).map(|at| (at % 13) as f32 - 6.5).collect();
    let mut sum = GradientSum::new(shape);
    (0..3).for_each(|_| sum.add(&gradient, 1.0));
    let report = sum.report();
    assert!(report.iter().all(|value| *value != 0));
    let expected: Vec<i128> = report.iter().copied().map(i128::from).collect();
    assert_eq!(total(&Vdaf::new(shape, 3).unwrap(), &[&report]), expected);
}

#[test]
fn honest_code_makes_no_report_beyond_the_bound() {
    let vdaf = vdaf(4);
    let shard = |values: &[i64]| vdaf.shard(CTX, Payload::Gradient(values), &NONCE, &[1; 32]);
    for values in [
        &[1024, 1, 0, 0][..],
        &[1025, 0, 0, 0],
        &[i64::MIN, 0, 0, 0],
        &[0; 3],
    ] {
        assert!(
            matches!(shard(values), Err(VdafError::Measurement(_))),
            "{values:?}"
        );
    }
}

/// Bits of a coordinate with this bound: 11 for the magnitude, the last of weight 1, and the sign.
const BITS: usize = 12;

#[test]
fn a_norm_one_step_over_is_refused_whatever_slack_it_claims() {
    let vdaf = vdaf(4);
    let honest = vdaf.encode(Payload::Gradient(&[1024, 0, 0, 0])).unwrap();
    assert!(!refused(&vdaf, &honest));
    let mut over = honest.clone();
    over[BITS] = Field::one();
    assert!(refused(&vdaf, &over));
    for slack in 4 * BITS..honest.len() {
        let mut over = over.clone();
        over[slack] = Field::one();
        assert!(refused(&vdaf, &over), "slack bit {slack}");
    }
    // The slack that would make the sum right is no string of bits.
    over[4 * BITS] = -Field::one();
    assert!(refused(&vdaf, &over));
}

#[test]
fn one_huge_coordinate_and_a_square_that_wraps_are_refused() {
    let vdaf = vdaf(4);
    let honest = vdaf.encode(Payload::Gradient(&[0; 4])).unwrap();
    for huge in [Field::from(1 << 20), Field::from(1 << 64), -Field::from(1 << 64)] {
        let mut input = honest.clone();
        input[0] = huge;
        assert!(refused(&vdaf, &input));
        // With the slack taken off, the sum is right in the field, and the elements are no bits.
        input[4 * BITS] = -(huge * huge);
        assert!(refused(&vdaf, &input));
    }
}

#[test]
fn every_flipped_bit_is_refused() {
    let vdaf = vdaf(3);
    let honest = vdaf.encode(Payload::Gradient(&[5, -600, 77])).unwrap();
    for at in 0..honest.len() {
        let mut input = honest.clone();
        input[at] = Field::one() - input[at];
        assert!(refused(&vdaf, &input), "flipped element {at}");
    }
}
