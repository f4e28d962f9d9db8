//! Coverage of weighted intervals. `registry/tests.rs` compares the values with scikit-learn's.

use fieldmark_protocol::PersonId;
use rand_chacha::ChaCha8Rng;
use rand_core::{Rng as _, SeedableRng as _};

use crate::normal::upper_quantile;
use crate::paired::Estimate;
use crate::registry::*;

const BINARY: Setting = Setting {
    kind: Kind::Class,
    classes: 2,
    positive: Some(1),
    bins: 0,
    range_micro: None,
};
static METRICS: [&Definition; 10] = [
    &ACCURACY,
    &BALANCED_ACCURACY,
    &PRECISION,
    &RECALL,
    &F1,
    &MCC,
    &AUROC,
    &AVERAGE_PRECISION,
    &LOG_LOSS,
    &BRIER,
];
/// One negative in so many is kept. A third of the sample is then positive, and 1% of the population.
const KEPT: f64 = 50.0;

/// A better and a worse model on one record, given the quantile of their normal noise.
#[expect(clippy::cast_possible_truncation, reason = "logits have single precision")]
fn row(is_positive: bool, quantile: f64) -> [Observation; 2] {
    let noise = upper_quantile(quantile.min(1.0 - quantile)).copysign(0.5 - quantile);
    [2.5, 2.0].map(|signal: f64| {
        let odds = (2.0 * (noise + signal * f64::from(is_positive)) - 5.0) as f32;
        Observation::of_logits(
            &[0.0, odds],
            is_positive.into(),
            Some((odds > 0.0).into()),
            Some(1),
        )
    })
}

/// 600 persons, each with so many equal rows.
fn sample(seed: u64, copies: usize) -> Tally {
    let (mut random, mut tally) = (ChaCha8Rng::seed_from_u64(seed), Tally::new(BINARY, METRICS, 2));
    let mut uniform = || (f64::from(random.next_u32()) + 0.5) / 2_f64.powi(32);
    for person in 0..600_u128 {
        let is_positive = uniform() < 1.0 / 3.0;
        let row = row(is_positive, uniform());
        for _ in 0..copies {
            tally.begin_record_of((copies > 1).then(|| PersonId::new(person.to_be_bytes())));
            tally.weigh(if is_positive { 1.0 } else { KEPT });
            tally.add(&row);
        }
    }
    tally
}

/// The first model's value and its advantage in the population, without weights.
fn truths() -> [[f64; 2]; 10] {
    let mut population = Tally::new(BINARY, METRICS, 2);
    for (is_positive, count) in [(true, 1_000), (false, 100_000)] {
        for at in 0..count {
            population.begin_record();
            population.add(&row(is_positive, (f64::from(at) + 0.5) / f64::from(count)));
        }
    }
    METRICS.map(|metric| estimates(&mut population, metric).map(|estimate| estimate.value))
}

fn estimates(tally: &mut Tally, metric: &'static Definition) -> [Estimate; 2] {
    let comparison = tally.compare(metric);
    [
        comparison.estimate(0).unwrap(),
        comparison.difference(0, 1).unwrap().estimate,
    ]
}

#[test]
fn intervals_cover_the_population_when_negatives_are_down_sampled() {
    const RUNS: u64 = 400;
    let (truths, mut covered, mut widths) = (truths(), [[0; 2]; 10], [0.0; 10]);
    let mut squares = [0.0; 10];
    for seed in 0..RUNS {
        let mut tally = sample(seed, 1);
        for (at, metric) in METRICS.into_iter().enumerate() {
            let found = estimates(&mut tally, metric);
            for (which, estimate) in found.iter().enumerate() {
                covered[at][which] += u64::from((estimate.low..=estimate.high).contains(&truths[at][which]));
            }
            widths[at] += (found[0].high - found[0].low) / RUNS as f64;
            squares[at] += (found[0].value - truths[at][0]).powi(2) / RUNS as f64;
        }
    }
    let ratios = Vec::from_iter(
        widths
            .iter()
            .zip(squares)
            .map(|(width, squares)| width / (3.92 * libm::sqrt(squares))),
    );
    let context = format!("covered {covered:?} of {RUNS}; widths over the ideal {ratios:.2?}");
    println!("{context}");
    assert!(
        covered.iter().flatten().all(|runs| runs * 100 >= 92 * RUNS),
        "{context}"
    );
    assert!(ratios.iter().all(|ratio| *ratio < 2.0), "{context}");
}

#[test]
fn copies_of_a_persons_row_do_not_narrow_an_interval() {
    let (mut once, mut copied) = (sample(1, 1), sample(1, 5));
    for metric in METRICS {
        let [one, other] = [&mut once, &mut copied].map(|tally| estimates(tally, metric)[0]);
        let ratio = (other.high - other.low) / (one.high - one.low);
        assert!((one.value - other.value).abs() < 1e-9, "{}", metric.name);
        assert!((0.7..1.6).contains(&ratio), "{} {ratio}", metric.name);
    }
}

#[test]
fn precision_allows_for_a_heavy_false_positive_that_the_sample_lacks() {
    let mut tally = Tally::new(BINARY, [&PRECISION, &RECALL], 1);
    for (class, weight, count) in [(1, 1.0, 200), (0, KEPT, 400)] {
        for _ in 0..count {
            tally.begin_record();
            tally.weigh(weight);
            tally.add(&[Observation::without_scores(2, class, Some(class), Some(1))]);
        }
    }
    // Wilson's lower bound is n / (n + z²). A false positive counts 50 times.
    for (metric, low) in [
        (&RECALL, 200.0 / 203.8415),
        (&PRECISION, 200.0 / (200.0 + KEPT * 3.8415)),
    ] {
        let found = tally.compare(metric).estimate(0).unwrap();
        assert!((found.low - low).abs() < 1e-4, "{} {found:?}", metric.name);
    }
}
