//! No record moves a report by more than is charged, in either kind of round.

use proptest::prelude::*;
use rand_chacha::ChaCha20Rng;
use rand_core::SeedableRng;

use super::{RANGE, normals, training, zeros};
use crate::audit::{AuditOptions, World, lower_bound};
use crate::gradient::{GradientSum, STEPS, Shape};
use crate::head::{Example, Label, Linear, Objective, finite, kernel, noise};
use crate::noise::{DiscreteGaussian, Ratio};
use crate::privacy::{Delta, Epsilon, Rho, epsilon_of, rho_limit};
use crate::synthetic::Draws;

fn hostile_value() -> impl Strategy<Value = f32> {
    prop_oneof![
        12 => -1.0_f32..1.0,
        4 => -1e4_f32..1e4,
        2 => any::<u32>().prop_map(f32::from_bits),
        1 => prop::sample::select(vec![0.0, f32::NAN, f32::INFINITY, f32::MAX, f32::MIN_POSITIVE]),
    ]
}

/// Mostly with three features and one of four classes or a value.
fn hostile_example() -> impl Strategy<Value = Example> {
    let view = prop_oneof![
        8 => prop::collection::vec(hostile_value(), 3),
        1 => prop::collection::vec(hostile_value(), 0..6),
    ];
    let label = prop_oneof![
        (0_usize..5).prop_map(Label::Class),
        hostile_value().prop_map(|value| Label::Value(f64::from(value))),
    ];
    (
        prop::collection::vec(view, 0..5),
        prop::option::weighted(0.9, label),
    )
        .prop_map(|(views, label)| Example { views, label })
}

proptest! {
    #[test]
    fn one_record_moves_no_round_by_more_than_is_charged(
        examples in prop::collection::vec(hostile_example(), 1..24),
        steps in prop::sample::select(vec![1_024_u32, 2_048, 4_096]),
        clip_norms in prop::sample::select(vec![1_u32, 3, 100]),
        seed in any::<u64>(),
    ) {
        for (objective, outputs) in [(Objective::Classes, 4_u32), (RANGE, 1)] {
            let mut draws = Draws::seeded(seed);
            let weights = normals(3 * outputs as usize, &mut draws);
            let base = Linear::new(weights, normals(outputs as usize, &mut draws)).unwrap();
            let shape = Shape::new(4 * outputs, clip_norms * steps, steps).unwrap();
            let mut training = training(objective, &base, steps);
            for _round in 0..3 {
                let (with, without) = (training.report(shape, &examples), training.report(shape, &examples[1..]));
                let moved: u64 = with.iter().zip(&without).map(|(a, b)| a.abs_diff(*b).pow(2)).sum();
                prop_assert!(moved <= shape.l2_sensitivity_squared());
                let square: u64 = with.iter().map(|value| value.unsigned_abs().pow(2)).sum();
                prop_assert!(square <= u64::from(shape.norm_max()).pow(2));
                prop_assert_eq!(&with, &training.report(shape, examples.iter().rev()));
                training.step(&with.into_iter().map(i128::from).collect::<Vec<i128>>());
            }
        }
    }

    #[test]
    fn the_charges_of_all_rounds_keep_the_promise(
        epsilon in 0.1_f64..20.0,
        rounds in 1_u32..40,
        share in 0.01_f64..0.99,
        sensitivity in 1_026_u64..4_200,
    ) {
        let promise = (Epsilon::new(epsilon).unwrap(), Delta::new(1e-6).unwrap());
        let l2_squared = sensitivity * sensitivity;
        let limit = rho_limit(promise.0, promise.1);
        let variances = noise(limit, l2_squared, rounds, share).unwrap();
        prop_assert_eq!(variances.len(), rounds as usize);
        let charge = |variance: &u64| Rho::of_gaussian(l2_squared, *variance).unwrap().units();
        let total = Rho::from_units(variances.iter().map(charge).sum());
        prop_assert!(total <= limit && total.value() > 0.999 * limit.value());
        prop_assert!(epsilon_of(total, promise.1) <= epsilon);
        let first = charge(&variances[0]) as f64 / total.units() as f64;
        let expected = if rounds == 1 { 1.0 } else { share };
        prop_assert!((first - expected).abs() < 1e-3);
    }
}

#[test]
fn a_share_that_leaves_a_round_without_budget_is_refused() {
    let limit = rho_limit(Epsilon::new(4.0).unwrap(), Delta::new(1e-6).unwrap());
    for share in [0.0, 1.0, -1.0, 2.0, f64::NAN] {
        assert!(noise(limit, 1 << 20, 3, share).is_err(), "{share}");
    }
}

#[test]
fn class_sums_hold_the_mean_of_a_records_views_and_nothing_of_failures() {
    let shape = Shape::new(6, 100 * STEPS, STEPS).unwrap();
    let record = |views: Vec<Vec<f32>>, class: usize| Example {
        views,
        label: Some(Label::Class(class)),
    };
    let examples = [
        record(vec![vec![1.0, 0.0], vec![0.0, -1.0]], 1),
        record(vec![vec![1.0, 0.0], vec![f32::NAN, 0.0]], 0),
        record(vec![vec![0.0, 0.0], vec![], vec![1.0]], 0),
        record(vec![vec![1.0, 0.0]], 2),
    ];
    let report = training(Objective::Classes, &zeros(2, 2), STEPS).report(shape, &examples);
    assert_eq!(report, [512, 0, 128, 512, -512, 256]);
}

const EPSILON: f64 = 2.0;

/// Whether the audit refutes [`EPSILON`] for a round in which the record turns a report of zeros into this one.
fn is_refuted(shape: Shape, report: &[i64]) -> bool {
    let limit = rho_limit(Epsilon::new(EPSILON).unwrap(), Delta::new(1e-3).unwrap());
    let variance = noise(limit, shape.l2_sensitivity_squared(), 1, 1.0).unwrap()[0];
    let sampler = DiscreteGaussian::new(Ratio::from(variance)).unwrap();
    let run = |world: World, rng: &mut ChaCha20Rng| {
        let entry = |value: &i64| {
            let value = i128::from(*value);
            value * (value * i128::from(world == World::With) + sampler.sample(rng))
        };
        [report.iter().map(entry).sum::<i128>()]
    };
    let options = AuditOptions {
        runs: 20_000,
        delta: 1e-3,
        failure: 1e-3,
    };
    let finding = lower_bound(options, run, &mut ChaCha20Rng::seed_from_u64(5)).unwrap();
    assert!(
        finding.epsilon > 0.3,
        "the audit must see the record: {finding:?}"
    );
    finding.refutes(EPSILON)
}

#[test]
fn the_audit_finds_planted_faults_in_both_kinds_of_round() {
    let shape = Shape::new(6, 100 * STEPS, STEPS).unwrap();
    let record = |views: usize| Example {
        views: vec![vec![4.0, 0.0]; views],
        label: Some(Label::Class(0)),
    };
    let sums = training(Objective::Classes, &zeros(2, 2), STEPS);
    let mut gradients = sums.clone();
    gradients.step(&[0; 6]);
    for (round, clip) in [(sums, 1.0), (gradients, 0.5)] {
        assert!(!is_refuted(shape, &round.report(shape, &[record(4)])));

        let views_added = round.report(shape, &vec![record(1); 4]);
        assert!(is_refuted(shape, &views_added));

        // Added in eighths, none of which is clipped.
        let mut unclipped = round.contribution(&record(4));
        kernel::scale(&mut unclipped, finite(1.0 / clip / 8.0));
        let mut sum = GradientSum::new(shape);
        (0..8).for_each(|_| sum.add(&unclipped, 1.0));
        assert!(is_refuted(shape, &sum.report()));
    }
}
