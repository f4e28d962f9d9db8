//! Windows of simulated fraud traffic under several labelling policies, with the noise of a default series.

use fieldmark_fl::board::{ModelScores, Series, SeriesWindow};
use fieldmark_fl::registry::Observation;
use fieldmark_fl::schema::{Details, EntryKind, LabelTable, Measurement, RecordOutcome, Schema, ViewOutcome};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::task::{FIELD_SLICE, Ranking, Statistic};

use super::*;
use crate::aggregation::params;

/// The requests of all companies together.
const REQUESTS: usize = 4_000;
const AGGREGATORS: u8 = 2;
/// Whether a request is fraud, its score, and the percentage of such requests. The precision is 10 / 24.
const TRAFFIC: [(bool, f64, f64); 10] = [
    (false, 0.02, 28.0),
    (false, 0.1, 27.0),
    (false, 0.4, 16.0),
    (false, 0.6, 9.0),
    (false, 0.9, 5.0),
    (true, 0.1, 2.0),
    (true, 0.4, 3.0),
    (true, 0.6, 4.0),
    (true, 0.9, 4.0),
    (true, 0.98, 2.0),
];

/// The probability that a request gets a label, given whether it is fraud and its score.
type Policy = fn(bool, f64) -> f64;

/// SplitMix64.
struct Random(u64);

impl Random {
    fn uniform(&mut self) -> f64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (((mixed ^ (mixed >> 31)) >> 11) as f64 + 0.5) / (1u64 << 53) as f64
    }

    fn normal(&mut self) -> f64 {
        (-2.0 * self.uniform().ln()).sqrt() * (std::f64::consts::TAU * self.uniform()).cos()
    }
}

struct Simulation {
    task: Task,
    schema: Schema,
    sigma_squared: u64,
}

impl Simulation {
    /// A series at ε = 2. For accuracy it has no classes, as by default.
    fn new(metric: Option<&str>) -> Self {
        let mut task = Task::example().with_statistics(&[RecordId::new([1; 32])], &[FIELD_SLICE], 4_000);
        (task.statistics.paired, task.statistics.calibration) = (false, false);
        let extra = &mut task.statistics.extra;
        extra.missing_views = true;
        extra.checks_labels = true;
        extra.collected = [Statistic::Failures, Statistic::Unlabelled, Statistic::Logged].into();
        if let Some(metric) = metric {
            extra.classes = vec!["legit".into(), "fraud".into()];
            extra.positive = Some(1);
            extra.ranking = Some(Ranking {
                metric: metric.into(),
                multi_label: false,
                edges: Vec::new(),
                structure: None,
                has_constant_base: false,
                pairing: None,
            });
        }
        let schema = Schema::new(&params::schema_params(&task)).unwrap();
        let privacy = params::promise((2.0, 1e-6), schema.l2_exchange_squared(), 1).unwrap();
        Self {
            task,
            schema,
            sigma_squared: privacy.sigma_squared,
        }
    }

    /// The report of one request.
    fn request(&self, is_fraud: bool, score: f64, is_labelled: bool) -> Vec<u64> {
        let (schema, label, predicted) = (&self.schema, u16::from(is_fraud), u16::from(score > 0.5));
        let view = ViewOutcome {
            correct: label == predicted,
            confidence: score.max(1.0 - score),
            observation: Observation::without_scores(2, label, Some(predicted), Some(1)),
            ..ViewOutcome::default()
        };
        let (mut sums, mut details) = (vec![0; schema.len()], Details::unlabelled(1, 1));
        if is_labelled {
            details = Details {
                views: vec![vec![Some(view)]],
                ..Details::default()
            };
            schema.add_prediction(LabelTable::Labelled, &view, Some(predicted), &mut sums);
            schema.add_label(label, &mut sums);
        } else {
            schema.add_prediction(LabelTable::Unlabelled, &view, Some(predicted), &mut sums);
        }
        schema
            .add(0, &RecordOutcome::detailed(details), &mut sums)
            .unwrap();
        sums
    }

    /// A window without its noise.
    fn window(&self, policy: Policy, seed: u64) -> SeriesWindow {
        let (schema, mut random) = (&self.schema, Random(seed));
        let mut sums = vec![0; schema.len()];
        let mut counts = [[0; 2]; TRAFFIC.len()];
        for _ in 0..REQUESTS {
            let (mut rest, mut kind) = (100.0 * random.uniform(), 0);
            while rest > TRAFFIC[kind].2 {
                rest -= TRAFFIC[kind].2;
                kind += 1;
            }
            let (is_fraud, score, _) = TRAFFIC[kind];
            counts[kind][usize::from(random.uniform() < policy(is_fraud, score))] += 1;
        }
        for ((is_fraud, score, _), counts) in TRAFFIC.into_iter().zip(counts) {
            for (is_labelled, count) in [false, true].into_iter().zip(counts) {
                let request = self.request(is_fraud, score, is_labelled);
                sums.iter_mut()
                    .zip(request)
                    .for_each(|(sum, value)| *sum += count * value);
            }
        }
        SeriesWindow {
            aggregate: schema.release(&Measurement::new(schema, sums).unwrap()),
            sigma_squared: self.sigma_squared,
            aggregators: AGGREGATORS,
            contributors: 2,
        }
    }

    #[expect(clippy::cast_possible_truncation, reason = "noise is far below 2^127")]
    fn releases(&self, policy: Policy, count: u64) -> Vec<Release> {
        let deviation = (self.sigma_squared as f64 * f64::from(AGGREGATORS)).sqrt();
        let release = |seed: u64| {
            let mut noise = Random(!seed);
            let mut sums = self.window(policy, seed).aggregate;
            sums.iter_mut()
                .for_each(|sum| *sum += (deviation * noise.normal()) as i128);
            Release::new(&self.schema, &sums, self.sigma_squared, AGGREGATORS).unwrap()
        };
        (0..count).map(release).collect()
    }
}

const POSITIVES_ONLY: Policy = |is_fraud, _| f64::from(is_fraud);
const FLAGGED_ONLY: Policy = |_, score| f64::from(score > 0.5);

#[test]
fn random_labels_are_refused_in_at_most_two_percent_of_windows() {
    let policies: [Policy; 4] = [|_, _| 0.03, |_, _| 0.3, |_, _| 0.9, |_, _| 1.0];
    for metric in [None, Some("precision")] {
        let simulation = Simulation::new(metric);
        for (index, policy) in policies.into_iter().enumerate() {
            let releases = simulation.releases(policy, 500);
            let refused = releases
                .iter()
                .filter(|release| release.label_bias().is_some())
                .count();
            assert!(refused <= 10, "{metric:?}, policy {index}: {refused} of 500");
        }
    }
}

#[test]
fn selective_labels_give_no_score() {
    let flagged_positives: Policy = |is_fraud, score| f64::from(is_fraud && score > 0.5);
    let uncertain: Policy = |_, score| f64::from((0.25..0.75).contains(&score));
    for (metric, policy) in [
        (None, POSITIVES_ONLY),
        (None, FLAGGED_ONLY),
        (None, uncertain),
        (Some("precision"), POSITIVES_ONLY),
        (Some("precision"), flagged_positives),
        (Some("recall"), FLAGGED_ONLY),
    ] {
        let simulation = Simulation::new(metric);
        for release in simulation.releases(policy, 50) {
            assert_eq!(ModelScores::of(&release, 0).field.value(), None, "{metric:?}");
            let warning = describe(&simulation.task, release.label_bias().unwrap());
            assert!(warning.contains("are hidden"), "{warning}");
        }
    }
}

#[test]
fn labels_on_all_flagged_requests_give_the_precision_alone() {
    let releases = Simulation::new(Some("precision")).releases(FLAGGED_ONLY, 100);
    let scores = releases
        .iter()
        .filter_map(|release| ModelScores::of(release, 0).field.value());
    let scores = Vec::from_iter(scores.map(|score| score.to_f64()));
    let mean = scores.iter().sum::<f64>() / scores.len() as f64;
    assert!(
        scores.len() >= 90 && (mean - 10.0 / 24.0).abs() < 0.01,
        "{scores:?}"
    );
    assert!(
        releases
            .iter()
            .all(|release| !release.label_bias().unwrap().identifies("recall"))
    );
}

#[test]
fn few_labels_of_a_class_widen_the_interval_and_leave_the_value() {
    let simulation = Simulation::new(Some("balanced-accuracy"));
    let score = |sums: &[i128]| {
        let release = Release::new(&simulation.schema, sums, simulation.sigma_squared, AGGREGATORS);
        ModelScores::of(&release.unwrap(), 0).field
    };
    let mut sums = simulation.window(|_, _| 0.3, 0).aggregate;
    let partly = score(&sums);
    // Without unlabelled requests, there is nothing to check.
    for (sum, entry) in sums.iter_mut().zip(simulation.schema.entries()) {
        if matches!(
            entry.kind,
            EntryKind::Labelling {
                table: LabelTable::Unlabelled,
                ..
            }
        ) {
            *sum = 0;
        }
    }
    let alone = score(&sums);
    assert_eq!((partly.value(), partly.noise()), (alone.value(), alone.noise()));
    let (wide, narrow) = (partly.full().unwrap(), alone.full().unwrap());
    assert!(
        wide.low < narrow.low && wide.high > narrow.high,
        "{wide:?} {narrow:?}"
    );
}

#[test]
fn a_refused_window_names_the_missing_class_and_stays_out_of_the_pool() {
    let simulation = Simulation::new(Some("precision"));
    let names = || vec![FIELD_SLICE.to_owned()];
    let mut series = Series::new(names(), names(), simulation.schema.params()).unwrap();
    series.insert(0, &simulation.window(|_, _| 0.5, 0)).unwrap();
    let before = series.view().pooled;
    series.insert(1, &simulation.window(POSITIVES_ONLY, 1)).unwrap();
    assert_eq!(series.view().pooled, before);
    let bias = series.window(&1).unwrap().label_bias.as_ref().unwrap();
    assert!(describe(&simulation.task, bias).contains("few or no labels are 'legit'"));
}

#[test]
fn the_check_adds_less_than_a_tenth_to_the_noise() {
    for metric in [None, Some("precision")] {
        let Simulation { mut task, schema, .. } = Simulation::new(metric);
        task.statistics.extra.checks_labels = false;
        let without = Schema::new(&params::schema_params(&task)).unwrap();
        let factor = (schema.l2_exchange_squared() as f64 / without.l2_exchange_squared() as f64).sqrt();
        assert!((1.04..1.09).contains(&factor), "{factor}");
    }
}
