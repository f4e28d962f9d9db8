//! What is expected of a challenge is what comes.

use super::*;
use crate::interval::{Release, field_score};
use crate::privacy::{Delta, Epsilon, calibrate};
use crate::rank::rank;
use crate::schema::{RecordOutcome, SchemaParams, Statistics, pairs_of};
use rand_chacha::ChaCha8Rng;
use rand_core::SeedableRng;

/// Source records of twelve hospitals.
const RECORDS: [u32; 12] = [80, 110, 150, 200, 260, 340, 430, 560, 720, 950, 1_400, 2_000];
const SIMULATIONS: u64 = 1_000;

fn hospitals(epsilon: f64, gap: f64) -> Rehearsed {
    let statistics = Statistics {
        paired: true,
        calibration: true,
        ..Statistics::default()
    };
    let params = SchemaParams {
        models: 4,
        slices: 3,
        cap: 2_000,
        statistics,
    };
    let schema = Schema::new(&params).unwrap();
    let (epsilon, delta) = (Epsilon::new(epsilon).unwrap(), Delta::new(1e-6).unwrap());
    let scale = calibrate(schema.l2_sensitivity_squared(), epsilon, delta).unwrap();
    let site = |(at, records): (usize, u32)| Site::usual(format!("ward-{at}"), records, 3);
    Rehearsed {
        schema,
        noise: Noise {
            sigma_squared: scale.sigma_squared,
            count: 3,
        },
        sites: RECORDS.into_iter().enumerate().map(site).collect(),
        per_site: false,
        class_shares: Vec::new(),
        answers: None,
        assumed: Assumed {
            gap,
            ..Assumed::default()
        },
        least_reports: 5,
        reports_expected: 0,
    }
}

/// Mean half-width of field scores and how often each pair was told apart, over released windows.
fn simulated(rehearsed: &Rehearsed) -> (f64, Vec<f64>) {
    let noise = rehearsed.noise.sampler().unwrap();
    let (mut width, mut released) = (0.0, 0.0);
    let mut apart = vec![0.0; pairs_of(4).count()];
    for seed in 0..SIMULATIONS {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let present = rehearsed.attendance(&mut rng).present;
        if present.len() < rehearsed.least_reports {
            continue;
        }
        let window = rehearsed.window(&present, &[], &noise, &mut rng).unwrap();
        let release =
            Release::with_noise(&rehearsed.schema, &window.noisy, rehearsed.noise.variance()).unwrap();
        released += 1.0;
        for model in 0..4 {
            let full = field_score(&release, model).full().unwrap();
            width += (full.high.to_f64() - full.low.to_f64()) / 8.0;
        }
        for (sum, comparison) in apart.iter_mut().zip(rank(&release).comparisons) {
            *sum += f64::from(u8::from(comparison.interval.low.0 > 0));
        }
    }
    (
        width / released,
        apart.into_iter().map(|sum| sum / released).collect(),
    )
}

#[test]
#[ignore = "slow: many runs or records"]
fn a_plan_for_unequal_hospitals_says_what_a_thousand_simulations_show() {
    let mut unreliable = hospitals(2.0, 0.012);
    for site in &mut unreliable.sites {
        (site.dropout, site.late) = (0.1, 0.05);
    }
    let mut uneven = hospitals(2.0, 0.012);
    uneven.sites[11].severity = vec![Some(1.0), Some(2.0), Some(1.5)];
    uneven.sites[10].bias = -0.1;
    let cases = [
        ("ε = 0.3", hospitals(0.3, 0.015)),
        ("ε = 1", hospitals(1.0, 0.012)),
        ("ε = 4", hospitals(4.0, 0.01)),
        ("some are missing", unreliable),
        ("some are harder", uneven),
    ];
    for (name, rehearsed) in cases {
        let expected = rehearsed.expect().unwrap();
        let (width, apart) = simulated(&rehearsed);
        assert!(
            (expected.field / width - 1.0).abs() < 0.1,
            "{name}: {} {width}",
            expected.field
        );
        for (pair, found) in expected.pairs.iter().zip(apart) {
            assert!((pair.chance - found).abs() < 0.05, "{name}: {pair:?} {found}");
        }
    }
}

#[test]
fn real_answers_are_divided_evenly_by_group_and_unevenly() {
    let mut rehearsed = hospitals(2.0, 0.0);
    // Two models; the first is right on nine of ten records of one kind and on six of ten of the other.
    let params = SchemaParams {
        models: 2,
        slices: 1,
        ..rehearsed.schema.params()
    };
    rehearsed.schema = Schema::new(&params).unwrap();
    rehearsed.sites = [("easy", 300), ("hard", 900)]
        .map(|(name, records)| Site::usual(name, records, 1))
        .into();
    let outcome = |record: usize| {
        let right = record / 2 % 10 < if record.is_multiple_of(2) { 9 } else { 6 };
        RecordOutcome {
            correct: vec![vec![right], vec![!right]],
            confidence: vec![vec![0.5]; 2],
            details: None,
        }
    };
    let outcomes: Vec<_> = (0..2_000).map(outcome).collect();
    let groups: Vec<String> = (0..2_000)
        .map(|record| ["easy", "hard"][record % 2].to_owned())
        .collect();
    let rates = |division| {
        let mut rehearsed = rehearsed.clone();
        let answers = Answers::new(&rehearsed.schema, &outcomes, Some(&groups), division).unwrap();
        rehearsed.answers = Some(answers.into());
        let noise = rehearsed.noise.sampler().unwrap();
        let rate = |seed| {
            let mut rng = ChaCha8Rng::seed_from_u64(seed);
            let pools = rehearsed.deal(&mut rng);
            let window = rehearsed.window(&[0, 1], &pools, &noise, &mut rng).unwrap();
            let clear = Release::with_noise(&rehearsed.schema, &window.clear, 0).unwrap();
            let truth = window.truth[0][0] / window.records[0];
            let found = 0.5 + clear.cell(0, 0).value / clear.records().value;
            assert!((truth - found).abs() < 0.05, "{division:?}: {truth} {found}");
            truth
        };
        [rate(1), rate(2)]
    };
    let near = |found: f64, rate: f64| (found - rate).abs() < 0.01;
    assert!(rates(Division::Evenly).into_iter().all(|rate| near(rate, 0.75)));
    assert!(
        rates(Division::ByGroup)
            .into_iter()
            .all(|rate| near(rate, 0.25 * 0.9 + 0.75 * 0.6))
    );
    let [one, other] = rates(Division::Dirichlet(0.3));
    assert!(!near(one, other));
}
