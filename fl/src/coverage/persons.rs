//! The coverage of local and private intervals when persons have several, correlated rows. `docs/reference/coverage.md` has the figures.

use fieldmark_protocol::PersonId;
use rand_chacha::ChaCha8Rng;
use rand_core::SeedableRng as _;

use super::DELTA;
use crate::cast::to_usize;
use crate::interval::{Release, field_score};
use crate::normal::cdf;
use crate::paired::{Answers, Estimate};
use crate::registry::{AUROC, F1, Kind, Observation, Setting, Tally};
use crate::rehearsal::{Noise, uniform};
use crate::schema::{RecordOutcome, Schema, SchemaParams, Statistics};

const DATASETS: u32 = 2_000;
/// The number of persons, and the mean distance of a class from the threshold: accuracies of about 83% and 94%.
const SETTINGS: [(u32, f64); 4] = [(30, 1.0), (300, 1.0), (30, 1.6), (300, 1.6)];
const PREVALENCE: f64 = 0.3;
/// How much less the second model separates the classes.
const GAP: f64 = 0.2;

/// A row's label, and the score of each model.
type Row = (bool, [f64; 2]);

/// The distance of each class from the threshold. Persons with many rows are harder, so rows and persons have different means.
fn margin(skill: f64, rows: usize) -> f64 {
    skill + if rows > 4 { -0.1 } else { 0.1 }
}

fn normal(rng: &mut ChaCha8Rng) -> f64 {
    (-2.0 * libm::log(1.0 - uniform(rng))).sqrt() * libm::cos(std::f64::consts::TAU * uniform(rng))
}

fn pick<'a, T>(all: &'a [T], rng: &mut ChaCha8Rng) -> &'a T {
    &all[to_usize((uniform(rng) * all.len() as f64).floor())]
}

/// Each row is the person's typical row with probability √0.5, so any function of two rows has the correlation 0.5.
fn person(skill: f64, rows: usize, rng: &mut ChaCha8Rng) -> Vec<Row> {
    let draw = |rng: &mut ChaCha8Rng| {
        let (label, shared) = (uniform(rng) < PREVALENCE, normal(rng));
        let sign = if label { 1.0 } else { -1.0 };
        (
            label,
            [0.0, GAP].map(|gap| sign * (margin(skill, rows) - gap) + 0.8 * shared + 0.6 * normal(rng)),
        )
    };
    let typical = draw(rng);
    Vec::from_iter((0..rows).map(|_| {
        if uniform(rng) < 0.5_f64.sqrt() {
            typical
        } else {
            draw(rng)
        }
    }))
}

fn correct((label, scores): Row) -> [bool; 2] {
    scores.map(|score| (score > 0.0) == label)
}

/// The true accuracy, difference, AUROC and F1 over rows, and the mean accuracy over persons.
fn truths(skill: f64, sizes: &[usize]) -> [f64; 5] {
    let rows = sizes.iter().sum::<usize>() as f64;
    let mean = |of: &dyn Fn(f64) -> f64| {
        sizes
            .iter()
            .map(|size| *size as f64 * of(margin(skill, *size)))
            .sum::<f64>()
            / rows
    };
    let accuracy = mean(&cdf);
    [
        accuracy,
        accuracy - mean(&|margin| cdf(margin - GAP)),
        mean(&|one| mean(&|other| cdf((one + other) / 2_f64.sqrt()))),
        2.0 * PREVALENCE * accuracy / (2.0 * PREVALENCE * accuracy + 1.0 - accuracy),
        sizes.iter().map(|size| cdf(margin(skill, *size))).sum::<f64>() / sizes.len() as f64,
    ]
}

/// The estimates of [`truths`]. Rows come in turns, so those of a person are not adjacent.
#[expect(clippy::cast_possible_truncation, reason = "logits have single precision")]
fn local(persons: &[Vec<Row>], knows_persons: bool) -> [Option<Estimate>; 5] {
    let setting = Setting {
        kind: Kind::Class,
        classes: 2,
        positive: Some(1),
        bins: 0,
        range_micro: None,
    };
    let (mut answers, mut tally) = (Answers::of_classes(2), Tally::new(setting, [&AUROC, &F1], 1));
    let mut rows = Vec::new();
    for (person, own) in (0_u128..).zip(persons) {
        rows.extend(
            own.iter()
                .enumerate()
                .map(|(turn, row)| (turn, PersonId::new(person.to_be_bytes()), *row)),
        );
    }
    rows.sort_by_key(|(turn, ..)| *turn);
    for (_, person, row @ (label, [score, _])) in rows {
        answers.begin_record_of(knows_persons.then_some(person));
        answers.class(label.into(), correct(row));
        tally.begin_record_of(knows_persons.then_some(person));
        tally.add(&[Observation::of_logits(
            &[0.0, score as f32],
            label.into(),
            Some((score > 0.0).into()),
            Some(1),
        )]);
    }
    [
        answers.score(0),
        answers.difference(0, 1).map(|difference| difference.estimate),
        tally.compare(&AUROC).estimate(0),
        tally.compare(&F1).estimate(0),
        answers.score_over_persons(0),
    ]
}

/// A leaderboard's estimate from one random row of each person, at ε = 4 with two aggregators.
fn private(
    persons: &[Vec<Row>],
    (schema, noise): (&Schema, Noise),
    rng: &mut ChaCha8Rng,
) -> Option<Estimate> {
    let outcomes = Vec::from_iter(persons.iter().map(|rows| RecordOutcome {
        correct: correct(*pick(rows, rng)).map(|correct| vec![correct]).into(),
        ..RecordOutcome::default()
    }));
    let vector = noise
        .sampler()
        .unwrap()
        .perturb(&schema.release(&schema.measure(&outcomes).unwrap()), rng);
    let score = field_score(
        &Release::with_noise(schema, &vector, noise.variance()).unwrap(),
        0,
    );
    let (value, interval) = score.value().zip(score.full())?;
    Some(Estimate {
        value: value.to_f64(),
        low: interval.low.to_f64(),
        high: interval.high.to_f64(),
    })
}

/// Datasets with an interval, those in which it covers, and the sum of half widths.
#[derive(Clone, Copy, Default)]
struct Hits(f64, f64, f64);

impl Hits {
    fn add(&mut self, found: Option<Estimate>, truth: f64) {
        if let Some(Estimate { low, high, .. }) = found {
            *self = Self(
                self.0 + 1.0,
                self.1 + f64::from((low..=high).contains(&truth)),
                self.2 + (high - low) / 2.0,
            );
        }
    }
}

/// Prints the coverage of one setting, and returns whether it is at least 93% with persons and below 85% without.
fn covers(sizes: &[usize], (persons, skill): (u32, f64)) -> bool {
    let params = SchemaParams {
        models: 2,
        slices: 1,
        cap: 1_000_000,
        statistics: Statistics::default(),
    };
    let schema = Schema::new(&params).unwrap();
    let noise = Noise::calibrated(schema.l2_sensitivity_squared(), 4.0, DELTA, 2).unwrap();
    let (truths, mut rng) = (truths(skill, sizes), ChaCha8Rng::seed_from_u64(persons.into()));
    let (mut by_person, mut by_row, mut released) =
        ([Hits::default(); 5], [Hits::default(); 4], Hits::default());
    for _ in 0..DATASETS {
        let data = Vec::from_iter((0..persons).map(|_| person(skill, *pick(sizes, &mut rng), &mut rng)));
        for (hits, knows_persons) in [(&mut by_person[..], true), (&mut by_row[..], false)] {
            for ((hits, found), truth) in hits.iter_mut().zip(local(&data, knows_persons)).zip(truths) {
                hits.add(found, truth);
            }
        }
        released.add(private(&data, (&schema, noise), &mut rng), truths[4]);
    }
    let all = [&by_person[..], &[released]].concat();
    let shown = |all: &[Hits]| {
        Vec::from_iter(
            all.iter()
                .map(|Hits(n, hits, width)| format!("{:.1} ±{:.3} of {n}", 100.0 * hits / n, width / n)),
        )
    };
    println!(
        "{persons} persons, truths {truths:.3?}: {:?}; by row: {:?}",
        shown(&all),
        shown(&by_row)
    );
    all.iter()
        .all(|Hits(n, hits, _)| *n >= 0.9 * f64::from(DATASETS) && hits / n >= 0.93)
        && by_row.iter().all(|Hits(n, hits, _)| hits / n < 0.85)
}

#[test]
#[ignore = "slow: 8,000 simulated datasets"]
fn intervals_cover_with_1_to_10_rows_per_person() {
    let sizes = Vec::from_iter(1..=10);
    assert_eq!(SETTINGS.map(|setting| covers(&sizes, setting)), [true; 4]);
}

#[test]
#[ignore = "slow: 8,000 simulated datasets"]
fn intervals_cover_with_heavy_tailed_rows_per_person() {
    // Quantiles of a Pareto distribution with the index 1.1, up to 500 rows.
    let size = |at: u32| to_usize(libm::pow(1_000.0 / f64::from(at), 1.0 / 1.1).floor()).min(500);
    let sizes = Vec::from_iter((1..=1_000).map(size));
    assert_eq!(SETTINGS.map(|setting| covers(&sizes, setting)), [true; 4]);
}
