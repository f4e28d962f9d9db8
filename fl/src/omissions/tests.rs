//! The counts' sensitivity, their proofs' limits, and what is read from them.

use super::*;
use crate::schema::{
    Details, Extra, Measurement, Omitted, RecordOutcome, Schema, SchemaParams, Statistic, Statistics,
    ViewOutcome,
};

const RANGE: (f64, f64) = (0.0, 10.0);

fn schema(models: u16, slices: u16, extra: Extra) -> Schema {
    let statistics = Statistics {
        paired: !extra.missing_views,
        calibration: false,
        extra,
    };
    let params = SchemaParams {
        models,
        slices,
        cap: 1_000,
        statistics,
    };
    Schema::new(&params).unwrap()
}

fn regression(missing_views: bool) -> Extra {
    Extra {
        score: ScoreKind::Closeness,
        collected: [Statistic::Regression, Statistic::Failures].into_iter().collect(),
        omitted: Some(Omitted::Targets),
        missing_views,
        ..Extra::PLAIN
    }
}

fn scored(schema: &Schema, view: ViewOutcome) -> RecordOutcome {
    RecordOutcome::detailed(Details {
        views: vec![vec![Some(view); schema.slices()]; schema.models()],
        target: Some(view.place),
        ..Details::default()
    })
}

fn unmatched(schema: &Schema) -> RecordOutcome {
    RecordOutcome::detailed(Details::unmatched(schema.models(), schema.slices()))
}

fn residual(prediction: f64, target: f64) -> ViewOutcome {
    ViewOutcome::of_residual(prediction, target, RANGE).unwrap()
}

fn release(schema: &Schema, outcomes: &[RecordOutcome], noise_variance: u128) -> Release {
    let sums = schema.release(&schema.measure(outcomes).unwrap());
    Release::with_noise(schema, &sums, noise_variance).unwrap()
}

#[test]
fn no_record_or_exchange_exceeds_the_sensitivity() {
    let views = [
        ViewOutcome::of_score(1.0),
        ViewOutcome::of_score(0.0),
        residual(5.0, 5.0),
        residual(-1e9, 1e9),
        residual(1e9, 0.0),
        ViewOutcome::unanswered_residual(Some((20.0, RANGE))),
    ];
    for (models, slices, missing_views) in [
        (1, 1, false),
        (1, 1, true),
        (1, 4, true),
        (3, 2, false),
        (16, 1, true),
    ] {
        let classes = Extra {
            omitted: Some(Omitted::Labels),
            missing_views,
            ..Extra::PLAIN
        };
        for extra in [classes, regression(missing_views)] {
            let schema = schema(models, slices, extra);
            let mut outcomes = Vec::from_iter(views.map(|view| scored(&schema, view)));
            outcomes.push(unmatched(&schema));
            let vector = |outcome| schema.release(&schema.measure(&[outcome]).unwrap());
            let vectors = Vec::from_iter(outcomes.into_iter().map(vector));
            for one in &vectors {
                assert!(
                    one.iter().map(|value| value * value).sum::<i128>()
                        <= schema.l2_sensitivity_squared().into()
                );
                for other in &vectors {
                    let distance: i128 = one.iter().zip(other).map(|(a, b)| (a - b) * (a - b)).sum();
                    assert!(distance <= schema.l2_exchange_squared().into(), "{extra:?}");
                }
            }
        }
    }
}

#[test]
fn counting_unmatched_labels_costs_no_noise_and_leaves_the_score() {
    for missing_views in [false, true] {
        let before = Extra {
            missing_views,
            ..Extra::PLAIN
        };
        let extra = Extra {
            omitted: Some(Omitted::Labels),
            ..before
        };
        let (before, schema) = (schema(1, 1, before), schema(1, 1, extra));
        assert_eq!(schema.l2_exchange_squared(), before.l2_exchange_squared());
        assert_eq!(schema.l2_sensitivity_squared(), before.l2_sensitivity_squared());

        let outcome = |record: usize| match record % 10 {
            0..3 => unmatched(&schema),
            rest => scored(&schema, ViewOutcome::of_score(f64::from(rest > 3))),
        };
        let release = release(&schema, &Vec::from_iter((0..1_000).map(outcome)), 0);
        let share = Omissions::of(&release, &[]).unwrap().unmatched();
        assert!(
            share.is_significant && (share.value - 0.3).abs() < 1e-9,
            "{share:?}"
        );
        assert!((Omissions::of(&release, &[]).unwrap().usable_records() - 700.0).abs() < 1e-6);
        assert!((mean_score(&release, 0).value().unwrap().to_f64() - 6.0 / 7.0).abs() < 1e-6);
    }
}

#[test]
fn a_report_of_unmatched_records_alone_is_valid_up_to_the_cap() {
    let extra = Extra {
        omitted: Some(Omitted::Labels),
        ..Extra::PLAIN
    };
    let schema = schema(1, 1, extra);
    let mut values = schema
        .measure(&vec![unmatched(&schema); 1_000])
        .unwrap()
        .values()
        .to_vec();
    assert_eq!(values, [0, 0, 1_000]);
    assert!(schema.limits().iter().all(|limit| limit.slack(&values).is_some()));
    values[2] += 1;
    assert!(schema.limits().iter().any(|limit| limit.slack(&values).is_none()));
    assert!(Measurement::new(&schema, values).is_err());
}

#[test]
fn only_the_error_is_clipped() {
    let beyond = residual(12.0, 15.0);
    assert!((beyond.error + 0.3).abs() < 1e-12 && !beyond.is_clipped && beyond.is_out_of_range);
    let far = residual(5.0, 50.0);
    assert!(far.error == -1.0 && far.is_clipped);
    assert!(far.quality > ViewOutcome::unanswered_residual(Some((50.0, RANGE))).quality);
}

#[test]
fn the_range_widens_with_the_clipped_share_unless_noise_explains_it() {
    let schema = schema(1, 1, regression(true));
    let weight = u128::from(schema.entries().last().unwrap().weight);
    for (clipped, noise, factor) in [(0, 0, 1), (20, 0, 2), (20, 10, 1), (200, 10, 4), (900, 10, 8)] {
        let outcome = |record| scored(&schema, residual(if record < clipped { 40.0 } else { 4.0 }, 5.0));
        let release = release(
            &schema,
            &Vec::from_iter((0..1_000).map(outcome)),
            (noise * weight).pow(2),
        );
        let found = Omissions::of(&release, &[]).unwrap();
        assert_eq!(found.range_factor(), factor, "{clipped} {noise}");
        assert!((found.clipped(0).unwrap().value - f64::from(clipped) / 1_000.0).abs() < 1e-9);
        assert!(!found.out_of_range().unwrap().is_significant && !found.failed(0).unwrap().is_significant);
    }
}
