//! The sensitivity of the paired blocks, and what the reader makes of them without noise.

use proptest::prelude::*;

use super::*;
use crate::interval::Release;
use crate::rank::{pooled, rank};
use crate::registry::{ALL, Definition, F1, Kind, RMSE, Ranked, Setting, default_edges, knots};
use crate::schema::{Details, Extra, RecordOutcome, Schema, SchemaParams, Statistics, ViewOutcome};

const SETTING: Setting = Setting {
    kind: Kind::Class,
    classes: 3,
    positive: Some(1),
    bins: 12,
    range_micro: Some((0, 10_000_000)),
};

/// A paired task with two slices, and its knots.
fn task(metric: &Definition, setting: Setting, models: usize, error_max_micro: u64) -> (Schema, Vec<i32>) {
    let pairing = task::Pairing {
        error_max_micro,
        ..task::Pairing::default()
    };
    task_with(metric, setting, models, pairing)
}

fn task_with(
    metric: &Definition,
    setting: Setting,
    models: usize,
    pairing: task::Pairing,
) -> (Schema, Vec<i32>) {
    let mut ranking = task::Ranking {
        metric: metric.name.to_owned(),
        edges: vec![default_edges(setting.bins); if metric.is_binned() { models } else { 0 }],
        ..task::Ranking::default()
    };
    knots::set_pairing(&mut ranking, Some(pairing));
    let extra = Extra {
        ranked: Some(Ranked::stated(&ranking, setting)),
        missing_views: true,
        ..Extra::PLAIN
    };
    let statistics = Statistics {
        extra,
        ..Statistics::default()
    };
    let params = SchemaParams {
        models: models.try_into().unwrap(),
        slices: 2,
        cap: 1_000,
        statistics,
    };
    (
        Schema::new(&params).unwrap(),
        ranking.edges.pop().unwrap_or_default(),
    )
}

/// A record that has the same observations on both slices.
fn details(knots: &[i32], row: &[Observation]) -> Details {
    let view = |seen: &Observation| {
        let view = ViewOutcome {
            observation: seen.binned(knots),
            ..ViewOutcome::default()
        };
        vec![Some(view); 2]
    };
    Details {
        views: row.iter().map(view).collect(),
        ..Details::default()
    }
}

/// The released vector of such records.
fn vector((schema, knots): &(Schema, Vec<i32>), rows: &[Vec<Observation>]) -> Vec<i128> {
    let outcomes = rows
        .iter()
        .map(|row| RecordOutcome::detailed(details(knots, row)));
    schema.release(&schema.measure(&Vec::from_iter(outcomes)).unwrap())
}

/// Checks in integers that adding one unit, or exchanging it for another, stays within the sensitivity of every block.
fn assert_bounded(schema: &Schema, [one, other]: &[Vec<i128>; 2]) {
    assert!(schema.paired_blocks().count() >= 2);
    for block in schema.blocks() {
        let own = || (block.start..block.start + block.entries()).map(|at| (one[at], other[at]));
        let added: i128 = own().map(|(one, _)| one * one).sum();
        let exchanged: i128 = own().map(|(one, other)| (one - other).pow(2)).sum();
        assert!(
            added <= block.l2_squared().into(),
            "{:?} {block:?}",
            schema.params()
        );
        assert!(
            exchanged <= block.l2_squared_exchanged().into(),
            "{:?} {block:?}",
            schema.params()
        );
    }
}

/// Even the true class may differ between models here, which no real record does.
fn observation(kind: Kind, (truth, predicted, number): (u16, u16, f32)) -> Observation {
    match kind {
        Kind::Class => Observation::of_logits(&[0.0, number, -1.0], truth, Some(predicted), Some(1)),
        Kind::Labels => Observation::Labels {
            truth: [usize::from(truth)].into_iter().collect(),
            predicted: [usize::from(predicted), 2].into_iter().collect(),
        },
        Kind::Value => Observation::Value {
            target: truth.into(),
            predicted: number.into(),
        },
        _ => Observation::of_terms([number.abs().into(), truth.into(), predicted.into(), 1.0]),
    }
}

fn record() -> impl Strategy<Value = Vec<(u16, u16, f32)>> {
    let number = prop_oneof![
        prop::num::f32::ANY,
        -12.0_f32..12.0,
        Just(-99.0_f32),
        Just(99.0_f32)
    ];
    prop::collection::vec((0_u16..3, 0_u16..3, number), 7)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn no_record_and_no_exchange_exceeds_the_sensitivity_of_any_block(
        records in [record(), record()],
        models in 2_usize..8,
        has_positive in any::<bool>(),
    ) {
        for metric in ALL.iter().filter(|metric| metric.can_be_paired()) {
            for &kind in metric.kinds {
                let setting = Setting { kind, positive: (has_positive || metric.is_binned()).then_some(1), ..SETTING };
                let task = task(metric, setting, models, 0);
                let vectors = [&records[0], &records[1]].map(|record| {
                    vector(&task, &[record[..models].iter().map(|drawn| observation(kind, *drawn)).collect()])
                });
                assert_bounded(&task.0, &vectors);
            }
        }
    }

    #[test]
    fn no_person_and_no_exchange_exceeds_the_sensitivity_of_any_block(
        persons in [prop::collection::vec((record(), 1_usize..12), 1..6), prop::collection::vec((record(), 1_usize..12), 1..6)],
        models in 2_usize..8,
        rows_max in [1_u32..12, 1_u32..4],
        agrees in any::<bool>(),
    ) {
        for metric in ALL.iter().filter(|metric| metric.check(&SETTING).is_ok() && metric.takes_person_rows(&SETTING)) {
            let person_rows = Some(metric.person_rows(&SETTING, rows_max));
            let (schema, knots) = task_with(metric, SETTING, models, task::Pairing { person_rows, ..task::Pairing::default() });
            let vectors = persons.each_ref().map(|rows| {
                let mut rows = rows.iter().flat_map(|(record, copies)| {
                    let seen = |own: &(u16, u16, f32)| observation(Kind::Class, (if agrees { record[0].0 } else { own.0 }, own.1, own.2));
                    std::iter::repeat_n(details(&knots, &Vec::from_iter(record[..models].iter().map(seen))), *copies)
                });
                let mut first = rows.next().unwrap();
                rows.for_each(|row| first.other_rows.push(schema.params().statistics.extra.ranked, &row));
                schema.release(&schema.measure(&[RecordOutcome::detailed(first)]).unwrap())
            });
            assert_bounded(&schema, &vectors);
        }
    }
}

#[test]
fn a_vector_that_is_too_long_adds_nothing() {
    let steps = |values: [f64; 2]| Vec::from_iter(quantised(values.into_iter(), 10));
    assert_eq!(steps([0.26, -0.04]), [3, 0]);
    // Rounding would give a norm above 10.
    assert_eq!(steps([0.755, -0.655]), [7, -6]);
    assert_eq!(
        [
            steps([1.0, 1.0]),
            steps([f64::INFINITY, 0.0]),
            steps([f64::NAN, 0.0])
        ],
        [[0, 0]; 3]
    );
}

#[test]
fn a_record_without_views_is_released_as_zero() {
    let (schema, _) = task(&F1, SETTING, 3, 0);
    let released = schema.release(
        &schema
            .measure(&[RecordOutcome::detailed(Details::unlabelled(3, 2))])
            .unwrap(),
    );
    assert!(released[0] > 0 && released[1..].iter().all(|value| *value == 0));
}

#[test]
fn without_noise_a_difference_has_the_variance_of_the_paired_test() {
    let task = task(
        &crate::registry::MAE,
        Setting {
            kind: Kind::Value,
            ..SETTING
        },
        2,
        0,
    );
    // The errors vary widely, and differ by 0.3 or −0.1.
    let row = |at: u32| {
        [0.0, 0.4 * f64::from(at % 2) - 0.1]
            .map(|more| Observation::Value {
                target: 0.0,
                predicted: f64::from(1 + at % 9) + more,
            })
            .to_vec()
    };
    let sums = vector(&task, &Vec::from_iter((0..900).map(row)));
    let pair = rank(&Release::with_noise(&task.0, &sums, 0).unwrap()).comparisons[0];
    assert!((pair.difference.to_f64() + 0.1).abs() < 1e-3, "{pair:?}");
    // The mean square, which is the variance if the models are equally good.
    let expected = (0.05_f64 / 900.0).sqrt();
    assert!(
        (1.0..1.1).contains(&(pair.spread.sampling / expected)),
        "{pair:?}"
    );

    let both = pooled(&[(900.0, pair); 4], 2.0).unwrap();
    assert_eq!(both.difference, pair.difference);
    assert!((both.spread.sampling / pair.spread.sampling - 0.5).abs() < 1e-9);
    let growth = pair
        .spread
        .growth_to_detect(2.0 * pair.spread.sampling, 4.0 - crate::rank::Z_POWER);
    assert!((growth.unwrap() - 4.0).abs() < 1e-6);
}

#[test]
fn errors_are_capped_at_error_max() {
    let task = task(
        &RMSE,
        Setting {
            kind: Kind::Value,
            ..SETTING
        },
        2,
        3_000_000,
    );
    let row = [9.0, 1.0]
        .map(|predicted| Observation::Value {
            target: 0.0,
            predicted,
        })
        .to_vec();
    let sums = vector(&task, &vec![row; 100]);
    let pair = rank(&Release::with_noise(&task.0, &sums, 0).unwrap()).comparisons[0];
    assert!((pair.difference.to_f64() - 2.0).abs() < 1e-3, "{pair:?}");
}
