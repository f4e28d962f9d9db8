//! Tests of refitting on synthetic tables and layers.

use super::layer::{self, Origin};
use super::table::{self, Bins};
use super::{Row, Truth};
use crate::head::{Linear, finite};
use crate::synthetic::Draws;

type Sample = Vec<(Vec<f32>, Truth)>;

fn rows(sample: &Sample) -> Vec<Row<'_>> {
    let rows = sample.iter().zip(0..);
    rows.map(|((features, truth), unit)| Row {
        features,
        truth,
        unit,
    })
    .collect()
}

fn normals(count: usize, draws: &mut Draws) -> Vec<f32> {
    (0..count).map(|_| finite(draws.normal())).collect()
}

/// A class with the probabilities of these logits.
fn drawn(logits: &[f32], draws: &mut Draws) -> Truth {
    let noisy = Vec::from_iter(
        logits
            .iter()
            .map(|own| f64::from(*own) - (-draws.uniform().ln()).ln()),
    );
    Truth::Classes(Vec::from_iter(
        (0..noisy.len()).max_by(|a, b| noisy[*a].total_cmp(&noisy[*b])),
    ))
}

/// The mean log-loss or absolute error.
fn loss(sample: &Sample, scores: impl Fn(&[f32]) -> Vec<f32>) -> f64 {
    let of_row = |(features, truth): &(Vec<f32>, Truth)| {
        let mut scores = Vec::from_iter(scores(features).into_iter().map(f64::from));
        match truth {
            Truth::Tag(..) => unreachable!(),
            Truth::Value(value) => (scores[0] - value).abs(),
            Truth::Classes(classes) => {
                if scores.len() == 1 {
                    scores.insert(0, 0.0);
                }
                let correct: f64 = classes.iter().map(|class| scores[*class].exp()).sum();
                (scores.iter().map(|score| score.exp()).sum::<f64>() / correct).ln()
            }
        }
    };
    sample.iter().map(of_row).sum::<f64>() / sample.len() as f64
}

const IS_CATEGORY: [bool; 4] = [false, false, false, true];

/// Three numbers, a category and the parent's log-odds. The shift is an effect of the category and an interaction.
fn customers(count: usize, shift: f32, draws: &mut Draws) -> Sample {
    let row = |_| {
        let x = normals(3, draws);
        let plan = finite((4.0 * draws.uniform()).floor());
        let parent = x[0] - x[1];
        let change = f32::from(plan == 2.0) * 2.0 + f32::from(x[1] > 0.0 && x[2] > 0.0) * 3.0 - 1.0;
        let truth = drawn(&[0.0, parent + shift * change], draws);
        (vec![x[0], x[1], x[2], plan, parent], truth)
    };
    (0..count).map(row).collect()
}

#[test]
fn a_table_refit_closes_most_of_the_gap_to_the_true_model() {
    let draws = &mut Draws::seeded(1);
    let (own, unseen) = (customers(2_000, 1.0, draws), customers(5_000, 1.0, draws));
    let refitted = table::refit(&IS_CATEGORY, &rows(&own)).unwrap();
    let parent = loss(&unseen, |x| vec![x[4]]);
    let change = |x: &[f32]| f32::from(x[3] == 2.0) * 2.0 + f32::from(x[1] > 0.0 && x[2] > 0.0) * 3.0 - 1.0;
    let best = loss(&unseen, |x| vec![x[4] + change(x)]);
    let found = loss(&unseen, |x| refitted.model.scores(x).unwrap());
    assert!(found - best < 0.2 * (parent - best), "{parent} {found} {best}");
    assert!(refitted.is_better() && !refitted.model.trees.is_empty());
}

#[test]
fn without_a_shift_the_better_model_loses_under_one_percent() {
    let draws = &mut Draws::seeded(2);
    let unseen = customers(4_000, 0.0, draws);
    let parent = loss(&unseen, |x| vec![x[4]]);
    for (count, runs) in [(100, 100), (250, 40), (1_000, 10)] {
        let chosen = |_| {
            let refitted = table::refit(&IS_CATEGORY, &rows(&customers(count, 0.0, draws))).unwrap();
            match refitted.is_better() {
                true => loss(&unseen, |x| refitted.model.scores(x).unwrap()),
                false => parent,
            }
        };
        let mean = (0..runs).map(chosen).sum::<f64>() / f64::from(runs);
        assert!(mean < 1.01 * parent, "{count} rows: {mean} {parent}");
    }
}

#[test]
fn a_regressor_learns_a_new_scale_and_the_effect_of_missing_values() {
    let draws = &mut Draws::seeded(3);
    let mut sample = |count: usize| -> Sample {
        let row = |at: usize| {
            let x = normals(2, draws);
            let is_missing = at.is_multiple_of(4);
            let value = 1e6 + 160.0 * x[0] + 300.0 * f32::from(is_missing) + 5.0 * x[1];
            let cell = if is_missing { f32::NAN } else { x[0] };
            (vec![cell, 1e6 + 100.0 * x[0]], Truth::Value(value.into()))
        };
        (0..count).map(row).collect()
    };
    let (own, unseen) = (sample(500), sample(1_000));
    let model = table::refit(&[false], &rows(&own)).unwrap().model;
    let found = loss(&unseen, |x| model.scores(x).unwrap());
    assert!(found < 8.0 && loss(&unseen, |x| vec![x[1]]) > 100.0, "{found}");
}

#[test]
fn copies_of_one_person_are_not_evidence() {
    let few = customers(40, 0.0, &mut Draws::seeded(4));
    let copies = Vec::from_iter(rows(&few).into_iter().flat_map(|row| [row; 20]));
    assert!(!table::refit(&IS_CATEGORY, &copies).unwrap().is_better());
}

#[test]
fn bins_fit_a_byte_and_constant_columns_are_harmless() {
    let row = |at: u16| {
        let features = vec![f32::from(at), f32::from(at / 2), 7.0, f32::NAN, -1.0, -1.0, -1.0];
        (features, Truth::Classes(vec![usize::from(at / 400)]))
    };
    let sample = Vec::from_iter((0..1_200).map(row));
    let model = table::refit(&[false, true, false, false], &rows(&sample))
        .unwrap()
        .model;
    let counts = Vec::from_iter(model.bins.iter().map(Bins::count));
    assert_eq!(counts, [256, 255, 2, 2, 2, 2, 2]);
    assert!(loss(&sample, |x| model.scores(x).unwrap()) < 0.1);
    assert!(table::refit(&[false], &[]).is_none() && model.scores(&[0.0]).is_none());
}

/// A layer of four classes that reads the first inputs, which have most of the variance.
fn network() -> Linear {
    let weights = (0..4 * 24).map(|at| 0.2 * f32::from(at / 24 == at % 24));
    Linear::new(weights.collect(), vec![0.0; 4]).unwrap()
}

/// The truth depends on an input with little variance. One label stands for two classes, and the last class never occurs.
fn texts(count: usize, draws: &mut Draws) -> Sample {
    let row = |_| {
        let mut x = normals(24, draws);
        let classes = if x[10] + 0.3 * x[0] > 0.0 {
            vec![0]
        } else {
            vec![1, 2]
        };
        x[..4].iter_mut().for_each(|value| *value = 20.0 * *value + 5.0);
        (x, Truth::Classes(classes))
    };
    (0..count).map(row).collect()
}

#[test]
fn a_layer_learns_a_direction_with_little_variance() {
    let draws = &mut Draws::seeded(5);
    let (own, unseen, parent) = (texts(300, draws), texts(2_000, draws), network());
    for origin in [Origin::Network, Origin::Campaign(&parent), Origin::Calibrated] {
        let refitted = layer::refit(&parent, origin, &rows(&own)).unwrap();
        let found = loss(&unseen, |x| refitted.model.apply(x));
        assert!(found < 0.2 && refitted.is_better(), "{origin:?}: {found}");
    }
}

#[test]
fn a_regression_head_is_refitted_in_the_unit_of_its_target() {
    let draws = &mut Draws::seeded(6);
    let row = |_| {
        let x = normals(3, draws);
        let value = 500.0 + 30.0 * x[0] - 20.0 * x[2];
        (x, Truth::Value(value.into()))
    };
    let sample = Vec::from_iter((0..200).map(row));
    let head = Linear::new(vec![20.0, 0.0, 0.0], vec![450.0]).unwrap();
    let model = layer::refit(&head, Origin::Calibrated, &rows(&sample))
        .unwrap()
        .model;
    assert!(loss(&sample, |x| model.apply(x)) < 0.5, "{model:?}");
}
