//! Findings on exact tables, and their rate without a weakness.

use fieldmark_protocol::task::{ColumnLevels, ConditionFamily, Conditions, LevelSet, LossEncoding};
use rand_chacha::ChaCha8Rng;
use rand_core::SeedableRng as _;

use super::*;
use crate::board::{Series, SeriesWindow};
use crate::rehearsal::Noise;
use crate::schema::{
    ConditionShape, Details, Extra, RecordOutcome, Schema, SchemaParams, Statistics, ViewOutcome,
};

/// One family of three levels.
fn conditions() -> Conditions {
    Conditions {
        families: vec![ConditionFamily::of_column("x", vec![1, 2])],
        ..Conditions::default()
    }
}

fn schema(conditions: &Conditions) -> Schema {
    let extra = Extra {
        conditions: ConditionShape::of(conditions),
        proves_totals: true,
        ..Extra::PLAIN
    };
    let statistics = Statistics {
        extra,
        ..Statistics::default()
    };
    Schema::new(&SchemaParams {
        models: 1,
        slices: 1,
        cap: 10_000,
        statistics,
    })
    .unwrap()
}

/// A record with a level in each family. It is correct if its error is 0.
fn record(levels: &[usize], error: f64) -> RecordOutcome {
    let view = ViewOutcome {
        correct: error == 0.0,
        error,
        ..ViewOutcome::default()
    };
    RecordOutcome::detailed(Details {
        views: vec![vec![Some(view)]],
        conditions: levels.iter().map(|level| LevelSet::from_iter([*level])).collect(),
        ..Details::default()
    })
}

/// The records of one family, from each level's numbers of records and errors.
fn records<const N: usize>(counts: [(u32, u32); N]) -> impl Iterator<Item = RecordOutcome> {
    let level = |(level, (records, errors)): (usize, (u32, u32))| {
        (0..records).map(move |at| record(&[level], f64::from(at < errors)))
    };
    counts.into_iter().enumerate().flat_map(level)
}

fn aggregate(schema: &Schema, records: impl Iterator<Item = RecordOutcome>) -> Vec<i128> {
    schema.release(&schema.measure(&Vec::from_iter(records)).unwrap())
}

fn noiseless(conditions: &Conditions, records: impl Iterator<Item = RecordOutcome>) -> ConditionScores {
    let schema = schema(conditions);
    of_release(
        &Release::with_noise(&schema, &aggregate(&schema, records), 0).unwrap(),
        0,
    )
    .unwrap()
}

fn exact(counts: [(u32, u32); 3]) -> ConditionScores {
    noiseless(&conditions(), records(counts))
}

/// So many classes, if any, and then a column of five ranges.
fn current(classes: usize, loss: LossEncoding) -> Conditions {
    let names = Vec::from_iter((0..classes).map(|class| class.to_string()));
    let mut families = Vec::from_iter((classes > 0).then_some(ConditionFamily::Classes(names)));
    families.push(ConditionFamily::Column(ColumnLevels {
        edges_micro: vec![1, 2, 3, 4],
        ..ColumnLevels::default()
    }));
    Conditions {
        families,
        loss,
        ..Conditions::default()
    }
}

fn found(scores: &ConditionScores) -> Vec<u16> {
    scores.findings.iter().map(|finding| finding.level).collect()
}

#[test]
fn a_finding_has_its_share_and_the_wilson_interval() {
    let scores = exact([(300, 96), (1_700, 204), (1_000, 120)]);
    assert_eq!(
        (found(&scores), scores.overall, scores.tested),
        (vec![0], Micro(860_000), 3)
    );
    let finding = scores.findings[0];
    assert_eq!((finding.share, finding.value), (Micro(100_000), Micro(680_000)));
    // scipy.stats.binomtest(204, 300).proportion_ci(method="wilson")
    assert!((finding.interval.low.0 - 625_224).abs() <= 2 && (finding.interval.high.0 - 730_225).abs() <= 2);
    assert_eq!(finding.gap.unwrap().value, Micro(-200_000));
    let even = exact([(300, 36), (1_700, 204), (1_000, 120)]);
    assert!(even.findings.is_empty() && even.estimates.len() == 3);
    // 0.2 ± 1.96 · √(0.68·0.32/300 + 0.12·0.88/300 + 2·0.12·0.88/2700)
    let change = even.estimates[0].gap_change(&finding).unwrap();
    assert!((change.low.0 - 133_370).abs() < 1_500, "{change:?}");
    // (2.394 + 0.842) · √(0.12·0.88/270) is 0.064, or 0.078 with the variance under the drop.
    assert!(
        (60_000..85_000).contains(&even.detectable_drop.unwrap().0),
        "{even:?}"
    );
}

#[test]
fn the_larger_loss_comes_first_and_not_the_lower_score() {
    assert_eq!(found(&exact([(50, 40), (1_000, 300), (5_000, 250)])), [1, 0]);
}

#[test]
fn a_cause_comes_before_the_conditions_that_contain_it() {
    // All 40 errors are among 80 of 400 records, which the second family puts in a level of 80 and the first in one of 200 or 360.
    let order = |containing: usize| {
        let mut both = conditions();
        both.families.extend(conditions().families);
        let records = (0..400).map(|at: usize| {
            record(
                &[containing, 80].map(|size| usize::from(at >= size)),
                f64::from(at < 40),
            )
        });
        let findings = noiseless(&both, records).findings;
        Vec::from_iter(findings.into_iter().map(|found| found.family))
    };
    assert_eq!((order(200), order(360)), (vec![1, 0], vec![1]));
}

#[test]
fn rare_errors_and_tiny_levels_are_not_findings() {
    // Fisher's exact test gives p = 0.019, above 0.025 / 3; the normal approximation would give 0.00006.
    assert!(exact([(20, 2), (980, 10), (1_000, 10)]).findings.is_empty());
    assert_eq!(found(&exact([(20, 5), (980, 10), (1_000, 10)])), [0]);
    assert!(exact([(10, 10), (1_000, 0), (0, 0)]).findings.is_empty());
    assert!(exact([(1_000, 0), (1_000, 0), (0, 0)]).findings.is_empty());
    assert!(
        exact([(1_000, 1_000), (1_000, 1_000), (0, 0)])
            .findings
            .is_empty()
    );
}

#[test]
fn noise_hides_a_finding_until_enough_windows_are_pooled() {
    let schema = schema(&conditions());
    let aggregate = aggregate(&schema, records([(300, 96), (1_700, 204), (1_000, 120)]));

    // Noise of 30 records in each cell, against an excess loss of 54.
    let window = SeriesWindow {
        aggregate,
        sigma_squared: (30 * schema.entries().last().unwrap().amplitude()).pow(2),
        aggregators: 1,
        contributors: 3,
    };
    let mut series = Series::new(vec!["m".into()], vec!["field".into()], schema.params()).unwrap();
    let pooled = [1, 2, 3, 4].map(|key| {
        series.insert(key, &window).unwrap();
        found(series.view().pooled.unwrap().rows[0].conditions.as_ref().unwrap()).len()
    });
    assert_eq!((pooled[0], pooled[3]), (0, 1));
}

#[test]
fn neighbouring_ranges_are_one_finding() {
    let scores = |errors: [u32; 5]| {
        noiseless(
            &current(0, LossEncoding::Plain),
            records(errors.map(|errors| (1_000, errors))),
        )
    };
    let runs = |errors| {
        Vec::from_iter(
            scores(errors)
                .findings
                .into_iter()
                .map(|found| (found.level, found.last())),
        )
    };
    assert_eq!(runs([50, 50, 50, 300, 300]), [(3, 4)]);
    assert_eq!(runs([50, 50, 50, 400, 900]), [(3, 4)]);
    assert_eq!(runs([50, 50, 400, 50, 50]), [(2, 2)]);
    assert_eq!(runs([300, 50, 50, 50, 400]), [(4, 4), (0, 0)]);
    let (run, fixed) = (scores([50, 50, 50, 300, 300]).findings[0], scores([50; 5]));
    assert_eq!(fixed.matching(&run).unwrap().value, Micro(950_000));
}

#[test]
fn an_input_has_a_direction_and_comes_before_one_of_two_classes() {
    // A quarter of the records are of class 1, and the model misses them in two ranges.
    let findings = |positive| {
        let one = |at: usize| {
            let (class, level) = (usize::from(at % 4 == 1), at % 5);
            record(&[class, level], f64::from(class == 1 && level < 2))
        };
        let scores = noiseless(
            &current(2, LossEncoding::Binary { positive }),
            (0..2_000).map(one),
        );
        Vec::from_iter(
            scores
                .findings
                .into_iter()
                .map(|found| (found.family, found.value.0, found.direction)),
        )
    };
    assert_eq!(
        findings(1),
        [(1, 750_000, Some(Direction::Under)), (0, 600_000, None)]
    );
    assert_eq!(findings(0)[0].2, Some(Direction::Over));
}

#[test]
fn a_regressor_has_a_capped_error_and_only_a_clear_direction() {
    let conditions = current(0, LossEncoding::Residual { scale_micro: 200_000 });
    for (errors, direction) in [
        ([0.1, 0.9], Some(Direction::Over)),
        ([-0.1, -0.2], Some(Direction::Under)),
        ([-0.15, 0.15], None),
    ] {
        let one = |at: usize| record(&[at % 5], if at % 5 == 4 { errors[at % 2] } else { 0.1 });
        let scores = noiseless(&conditions, (0..2_000).map(one));
        assert_eq!(
            (found(&scores), scores.findings[0].direction),
            (vec![4], direction)
        );
        assert!((scores.findings[0].value.0 - 250_000).abs() < 3_000, "{scores:?}");
        assert!((scores.overall.0 - 450_000).abs() < 3_000, "{scores:?}");
    }
}

#[test]
fn two_weak_classes_of_77_are_found_at_epsilon_4() {
    let mut conditions = current(77, LossEncoding::Plain);
    conditions.families.push(conditions.families[1].clone());
    let schema = schema(&conditions);
    // Their recall is 40%, and that of the others 80%.
    let one = |at: usize| {
        record(
            &[at % 77, at % 2, at % 3],
            f64::from(at % 5 < if at % 77 < 2 { 3 } else { 1 }),
        )
    };
    let clear = aggregate(&schema, (0..9_000).map(one));
    // A series also pays for its label check and its send time.
    let noise = Noise::calibrated(schema.l2_exchange_squared() * 4 / 3, 4.0, 1e-6, 2).unwrap();
    let (sampler, mut random) = (noise.sampler().unwrap(), ChaCha8Rng::seed_from_u64(77));
    for _ in 0..100 {
        let release = Release::with_noise(&schema, &sampler.perturb(&clear, &mut random), noise.variance());
        let first = of_release(&release.unwrap(), 0).unwrap().findings[0];
        assert!(first.family == 0 && first.level < 2, "{first:?}");
    }
}

#[test]
fn a_report_has_room_for_900_classes() {
    let one = |at: usize| record(&[800 + at % 100], f64::from(at % 100 == 99));
    assert_eq!(
        found(&noiseless(
            &current(900, LossEncoding::Plain),
            (0..4_000).map(one)
        )),
        [899]
    );
}

#[test]
fn within_the_noise_the_more_important_column_leads() {
    let mut conditions = current(0, LossEncoding::Plain);
    conditions.families.push(conditions.families[0].clone());
    let schema = schema(&conditions);
    // The excess losses are 395 and 400.
    let one = |at: usize| {
        record(
            &[1_050, 1_000].map(|size| usize::from(at >= size)),
            f64::from(at < 500),
        )
    };
    let clear = aggregate(&schema, (0..5_000).map(one));
    let leader = |records: u64| {
        let variance = (records * schema.entries().last().unwrap().amplitude()).pow(2);
        let release = Release::with_noise(&schema, &clear, variance.into()).unwrap();
        of_release(&release, 0).unwrap().findings[0].family
    };
    assert_eq!([0, 2, 20].map(leader), [1, 1, 0]);
}

#[test]
fn a_paired_gain_has_the_error_of_the_disagreements_and_of_the_noise() {
    let mut params = schema(&conditions()).params().to_owned();
    params.models = 2;
    params.statistics.extra.compares_versions = true;
    params.statistics.extra.missing_views = true;
    let schema = Schema::new(&params).unwrap();
    // Of 1,000 records, the parent errs on 300, and the version on 276 of these.
    let record = |at: u32| {
        let view = |errors| {
            vec![Some(ViewOutcome {
                correct: at >= errors,
                ..ViewOutcome::default()
            })]
        };
        RecordOutcome::detailed(Details {
            views: vec![view(300), view(276)],
            conditions: vec![LevelSet::from_iter([usize::from(at >= 1_000)])],
            ..Details::default()
        })
    };
    let sum = aggregate(&schema, (0..2_000).map(record));
    let [exact, noisy] = [0, 30].map(|records: u64| {
        let variance = (records * schema.entries().last().unwrap().amplitude()).pow(2);
        let release = Release::with_noise(&schema, &sum, variance.into()).unwrap();
        let paired = Paired::new(&release, 0, 1, 0.862).unwrap();
        assert_eq!(paired.gain(0, &(2..=2)), None);
        paired.gain(0, &(0..=0)).unwrap()
    });
    assert!(
        (exact.value - 0.024).abs() < 1e-6 && (exact.deviation - 0.005).abs() < 1e-6,
        "{exact:?}"
    );
    assert!((0.030..0.033).contains(&noisy.deviation), "{noisy:?}");
}
