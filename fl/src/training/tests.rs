//! Training on synthetic records: what it learns under noise, and that nothing but the records matters.

use rand_chacha::ChaCha20Rng;
use rand_core::{Rng, SeedableRng};

use super::*;
use crate::gradient::{GradientSum, Shape};
use crate::noise::{DiscreteGaussian, Ratio};
use crate::privacy::{Delta, Epsilon, calibrate};
use crate::softmax;

const CLASSES: usize = 5;
const FEATURES: usize = 16;
const LENGTH: u32 = 85;
const ROUNDS: u32 = 30;

struct Record {
    features: Vec<f32>,
    label: usize,
}

fn uniform(rng: &mut ChaCha20Rng) -> f32 {
    rng.next_u32() as f32 / u32::MAX as f32 - 0.5
}

/// Records around one centre for each class.
fn records(count: usize, seed: u8) -> Vec<Record> {
    let mut centres = ChaCha20Rng::from_seed([1; 32]);
    let centres: Vec<f32> = (0..CLASSES * FEATURES).map(|_| uniform(&mut centres)).collect();
    let mut rng = ChaCha20Rng::from_seed([seed; 32]);
    let record = |at: usize| {
        let label = at % CLASSES;
        let centre = &centres[label * FEATURES..(label + 1) * FEATURES];
        let features = centre.iter().map(|value| value + 1.5 * uniform(&mut rng));
        Record {
            features: features.collect(),
            label,
        }
    };
    (0..count).map(record).collect()
}

fn accuracy(weights: &[f32], records: &[Record]) -> f64 {
    let right = |record: &&Record| softmax::predict(weights, &record.features) == record.label;
    records.iter().filter(right).count() as f64 / records.len() as f64
}

/// Trains over companies with these records; `sigma_squared` is the noise of every round, 0 for none.
fn train(companies: &[&[Record]], sigma_squared: u64) -> Vec<f32> {
    let records: usize = companies.iter().map(|records| records.len()).sum();
    let recipe = Recipe {
        clip: 1.0,
        learning_rate: 0.5,
        records: u32::try_from(records).unwrap(),
        rounds: ROUNDS,
        steps: STEPS,
    };
    let base = vec![0.0; LENGTH as usize];
    let mut training = Training::new(recipe, &base);
    let noise = (sigma_squared > 0).then(|| DiscreteGaussian::new(Ratio::from(sigma_squared)).unwrap());
    let mut rng = ChaCha20Rng::from_seed([9; 32]);
    while !training.is_done() {
        let weights = training.weights();
        let mut released = vec![0_i128; base.len()];
        for records in companies {
            let norm_max = u32::try_from(records.len()).unwrap() * STEPS;
            let mut sum = GradientSum::new(Shape::new(LENGTH, norm_max, STEPS).unwrap());
            for record in *records {
                sum.add(
                    &softmax::gradient(&weights, &record.features, record.label),
                    recipe.clip,
                );
            }
            released
                .iter_mut()
                .zip(sum.report())
                .for_each(|(all, own)| *all += i128::from(own));
        }
        if let Some(noise) = &noise {
            released
                .iter_mut()
                .for_each(|value| *value += noise.sample(&mut rng));
        }
        training.step(&released);
    }
    training.result()
}

/// The noise of each round at which all rounds together keep ε.
fn sigma_squared(epsilon: f64) -> u64 {
    let one = Shape::new(LENGTH, STEPS, STEPS).unwrap().l2_sensitivity_squared();
    let all = u64::from(ROUNDS) * one;
    let (epsilon, delta) = (Epsilon::new(epsilon).unwrap(), Delta::new(1e-6).unwrap());
    calibrate(all, epsilon, delta).unwrap().sigma_squared
}

#[test]
fn a_model_learns_under_noise_and_more_of_it_costs_accuracy() {
    let (own, others) = (records(1_000, 2), records(1_000, 3));
    let companies: Vec<&[Record]> = own.chunks(200).collect();
    let scores =
        [0, sigma_squared(8.0), sigma_squared(0.5)].map(|noise| accuracy(&train(&companies, noise), &others));
    assert!(scores[0] > 0.8, "{scores:?}");
    assert!(scores[1] > scores[0] - 0.1, "{scores:?}");
    assert!(scores[2] < scores[1], "{scores:?}");
}

#[test]
fn how_records_are_divided_changes_rounding_alone() {
    let all = records(600, 4);
    let noise = sigma_squared(4.0);
    let pooled = train(&[&all], noise);
    let (few, rest) = all.split_at(30);
    let divided = train(&[few, rest], noise);
    let furthest = pooled
        .iter()
        .zip(&divided)
        .map(|(one, two)| (one - two).abs())
        .fold(0.0, f32::max);
    assert!(furthest < 2e-3, "{furthest}");
}

#[test]
fn the_result_is_the_mean_of_the_second_half() {
    let recipe = Recipe {
        clip: 1.0,
        learning_rate: 1.0,
        records: 1,
        rounds: 3,
        steps: STEPS,
    };
    let mut training = Training::new(recipe, &[1.0]);
    assert_eq!(training.result(), [1.0]);
    let step = i128::from(STEPS);
    training.step(&[step]);
    assert_eq!(training.weights(), [0.0]);
    training.step(&[]);
    training.step(&[0]);
    assert_eq!(training.weights(), [-0.9]);
    training.step(&[0]);
    assert_eq!(training.weights(), [-1.71]);
    assert_eq!(training.result(), [-1.305]);
    assert!(training.is_done());
    training.step(&[step]);
    assert_eq!(training.result(), [-1.305]);
}
