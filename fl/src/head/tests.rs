//! Heads, their rounds and local training, on synthetic features.

use super::*;
use crate::gradient::STEPS;
use crate::synthetic::Draws;
use crate::training::Recipe;

mod planning;
mod privacy;
mod tabular;

const RANGE: Objective = Objective::Value {
    low: -10.0,
    high: 30.0,
};

fn normals(length: usize, draws: &mut Draws) -> Vec<f32> {
    (0..length).map(|_| finite(draws.normal())).collect()
}

fn example(mut view: Vec<f32>, label: Label) -> Example {
    kernel::normalise(&mut view);
    Example {
        views: vec![view],
        label: Some(label),
    }
}

/// Unit vectors around one axis per class, with this noise in every coordinate.
fn clusters(count: usize, (classes, length): (usize, usize), spread: f32, seed: u64) -> Vec<Example> {
    let mut draws = Draws::seeded(seed);
    let record = |at: usize| {
        let mut view = normals(length, &mut draws);
        kernel::scale(&mut view, spread);
        view[at % classes] += 1.0;
        example(view, Label::Class(at % classes))
    };
    (0..count).map(record).collect()
}

/// Unit vectors of length 8 whose target is 14 + 12·x₀ − 6·x₁. The best constant has an error of about 3.9.
fn slopes(count: usize, seed: u64) -> Vec<Example> {
    let mut draws = Draws::seeded(seed);
    let record = |_| {
        let mut view = normals(8, &mut draws);
        kernel::normalise(&mut view);
        let value = 14.0 + 12.0 * view[0] - 6.0 * view[1];
        example(view, Label::Value(f64::from(value)))
    };
    (0..count).map(record).collect()
}

fn zeros(outputs: usize, dimension: usize) -> Linear {
    Linear::new(vec![0.0; outputs * dimension], vec![0.0; outputs]).unwrap()
}

/// The head that knows the axes of [`clusters`], with each class moved `shift` places.
fn axes((classes, length): (usize, usize), shift: usize) -> Linear {
    let mut weights = vec![0.0; classes * length];
    for class in 0..classes {
        weights[class * length + (class + shift) % classes] = 15.0;
    }
    Linear::new(weights, vec![0.0; classes]).unwrap()
}

fn training(objective: Objective, base: &Linear, steps: u32) -> HeadTraining {
    let recipe = Recipe {
        clip: 0.5,
        learning_rate: 3.0,
        records: 400,
        rounds: 5,
        steps,
    };
    let start = Start {
        objective,
        scale: 12.0,
        prior: 0.3,
    };
    HeadTraining::new(recipe, start, base)
}

#[test]
fn features_have_unit_norm_and_failures_are_zero() {
    let projection = Projection::new(vec![1.0, 1.0, 1.0], vec![1.0, 0.0, 0.0, 0.0, 2.0, 0.0]).unwrap();
    assert_eq!((projection.inputs(), projection.dimension()), (3, 2));
    assert_eq!(projection.features(&[4.0, -1.0, 9.0]), [0.6, -0.8]);
    let failures: [&[f32]; 5] = [
        &[],
        &[1.0, 2.0],
        &[1.0, 1.0, 1.0],
        &[2.0, 2.0, f32::NAN],
        &[2.0, 2.0, f32::INFINITY],
    ];
    for vector in failures {
        assert_eq!(projection.features(vector), [0.0, 0.0], "{vector:?}");
    }
    let linear = Linear::new(vec![1.0, 2.0, 3.0, 4.0], vec![0.5, -0.5]).unwrap();
    assert_eq!(linear.apply(&[1.0, -1.0]), [-0.5, -1.5]);
    assert_eq!(linear.apply(&[]), [0.5, -0.5]);
}

#[test]
fn malformed_matrices_are_refused() {
    for (matrix, vector) in [(0, 0), (0, 2), (2, 0), (3, 2)] {
        let (matrix, vector) = (vec![1.0; matrix], vec![1.0; vector]);
        let projection = Projection::new(vector.clone(), matrix.clone());
        assert!(matches!(projection, Err(HeadError::Size { .. })));
        assert!(matches!(Linear::new(matrix, vector), Err(HeadError::Size { .. })));
    }
    assert_eq!(Linear::new(vec![f32::NAN], vec![0.0]), Err(HeadError::NotFinite));
}

/// The constants come from an independent implementation in Python.
#[test]
fn results_are_the_same_bits_everywhere() {
    for (objective, outputs, expected) in [
        (Objective::Classes, 6_u8, 0x8f62_b27e_190f_c629_u64),
        (RANGE, 1, 0x9634_5cea_12d7_ebe8),
    ] {
        let weights = (0..outputs * 4).map(|at| ((at % 7) as f32 - 3.0) / 8.0).collect();
        let base = Linear::new(weights, (0..outputs).map(|at| at as f32 / 4.0).collect()).unwrap();
        let mut training = training(objective, &base, STEPS);
        training.step(&[1]);
        assert_eq!(training.result(), base);
        // The sixth vector is beyond the last round.
        for round in 1..=6_i128 {
            let entry = |at: i128| (at * 7_919 + round * 104_729) % 200_003 - 100_001;
            training.step(&(0..i128::from(outputs) * 5).map(entry).collect::<Vec<i128>>());
        }
        let result = training.result();
        let mix = |hash: u64, value: &f32| (hash ^ u64::from(value.to_bits())).wrapping_mul(0x0100_0000_01b3);
        let values = result.weights().iter().chain(result.bias());
        assert_eq!(values.fold(0xcbf2_9ce4_8422_2325, mix), expected, "{result:?}");
    }
}

#[test]
fn extreme_releases_give_a_finite_head() {
    for objective in [Objective::Classes, RANGE] {
        let base = Linear::new(vec![f32::MAX; 2], vec![f32::MIN]).unwrap();
        let mut training = training(objective, &base, STEPS);
        for _ in 0..5 {
            training.step(&[i128::MAX, i128::MIN, i128::MAX]);
        }
        let result = training.result();
        assert!(Linear::new(result.weights().to_vec(), result.bias().to_vec()).is_ok());
    }
}

#[test]
fn a_score_is_the_mean_over_labelled_records_and_their_views() {
    let record = |views: Vec<Vec<f32>>, label| Example { views, label };
    let examples = [
        record(vec![vec![1.0, 0.0], vec![0.0, 1.0]], Some(Label::Class(0))),
        record(vec![vec![0.0, 1.0]], Some(Label::Class(1))),
        record(vec![vec![0.0, 0.0]], Some(Label::Class(0))),
        record(vec![vec![1.0, 0.0]], None),
    ];
    assert_eq!(score(Objective::Classes, &axes((2, 2), 0), &examples), 0.5);
    let examples = [
        record(vec![vec![1.0]], Some(Label::Value(99.0))),
        record(vec![vec![]], Some(Label::Value(4.0))),
    ];
    let linear = Linear::new(vec![20.0], vec![5.0]).unwrap();
    assert_eq!(score(RANGE, &linear, &examples), 3.0);
    assert_eq!(score(RANGE, &linear, &[]), 0.0);
}

#[test]
fn refitting_uses_a_good_joint_head_and_ignores_a_bad_one() {
    let sizes = (20, 40);
    let (own, held_out) = (clusters(120, sizes, 0.3, 1), clusters(1_000, sizes, 0.3, 2));
    let accuracy = |linear: &Linear| score(Objective::Classes, linear, &held_out);
    let good = refit(Objective::Classes, &zeros(20, 40), &axes(sizes, 0), &own);
    let (alone, refitted) = (accuracy(&good.alone), accuracy(&good.refitted));
    assert!(alone > 0.55 && refitted > alone + 0.05, "{alone} {refitted}");
    let bad = refit(Objective::Classes, &zeros(20, 40), &axes(sizes, 1), &own);
    assert_eq!((&bad.alone, &bad.refitted), (&good.alone, &good.alone));
    let none = refit(Objective::Classes, &zeros(20, 40), &axes(sizes, 0), &[]);
    assert_eq!((none.alone, none.refitted), (none.base, none.joint));
}

#[test]
fn training_alone_predicts_in_the_unit_of_the_target() {
    let heads = refit(RANGE, &zeros(1, 8), &zeros(1, 8), &slopes(200, 1));
    let error = score(RANGE, &heads.alone, &slopes(200, 2));
    assert!(error < 0.1, "{error}");
    assert!((heads.alone.bias()[0] - 14.0).abs() < 0.1);
}
