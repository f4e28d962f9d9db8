//! The tables of conditions: what a record adds, and its sensitivity.

use fieldmark_protocol::task::{ConditionFamily, Conditions, LossEncoding};
use proptest::prelude::*;

use super::super::*;

/// Three ranges of a column, and twelve columns that can be missing.
fn schema(models: u16, score: ScoreKind) -> Schema {
    schema_with(models, score, LossEncoding::Released)
}

fn schema_with(models: u16, score: ScoreKind, loss: LossEncoding) -> Schema {
    let families = vec![
        ConditionFamily::of_column("age", vec![1, 2]),
        ConditionFamily::Missing((0..12).map(|column| column.to_string()).collect()),
    ];
    let extra = Extra {
        score,
        missing_views: true,
        proves_totals: true,
        conditions: ConditionShape::of(&Conditions {
            families,
            loss,
            ..Conditions::default()
        }),
        ..Extra::PLAIN
    };
    let statistics = Statistics {
        extra,
        ..Statistics::default()
    };
    Schema::new(&SchemaParams {
        models,
        slices: 2,
        cap: 10,
        statistics,
    })
    .unwrap()
}

/// A record with these scores in the slices, for every model.
fn record(schema: &Schema, scores: [Option<f64>; 2], levels: &[Vec<usize>]) -> Measurement {
    let view = |score: f64| ViewOutcome {
        error: score - 0.5,
        ..ViewOutcome::of_score(score)
    };
    let details = Details {
        views: vec![scores.map(|score| score.map(view)).to_vec(); schema.models()],
        conditions: levels
            .iter()
            .map(|levels| levels.iter().copied().collect())
            .collect(),
        ..Details::default()
    };
    schema.measure(&[RecordOutcome::detailed(details)]).unwrap()
}

/// The squared distance of two released vectors within a range of entries.
fn distance(one: &[i128], other: &[i128], range: std::ops::Range<usize>) -> u64 {
    u64::try_from(range.map(|at| (one[at] - other[at]).pow(2)).sum::<i128>()).unwrap()
}

/// Any scores, and any levels: also several of a partition, and ones that do not exist.
fn any_record() -> impl Strategy<Value = ([Option<f64>; 2], Vec<Vec<usize>>)> {
    let score = || prop::option::of(prop_oneof![Just(0.0), Just(1.0), 0.0..1.0f64]);
    let levels = prop_oneof![
        prop::collection::vec(0..3usize, 0..3),
        prop::collection::vec(0..16usize, 0..20)
    ];
    ([score(), score()], prop::collection::vec(levels, 0..4))
}

proptest! {
    #[test]
    fn no_record_and_no_exchange_exceeds_the_sensitivity(
        models in 1..4u16, is_graded in any::<bool>(), one in any_record(), other in any_record(),
        loss in prop::sample::select(vec![
            LossEncoding::Released,
            LossEncoding::Plain,
            LossEncoding::Binary { positive: 1 },
            LossEncoding::Residual { scale_micro: 400_000 },
        ]),
    ) {
        let schema = schema_with(models, if is_graded { ScoreKind::Graded } else { ScoreKind::Correct }, loss);
        let [one, other] = [one, other].map(|(scores, levels)| schema.release(&record(&schema, scores, &levels)));
        let nothing = vec![0; schema.len()];
        prop_assert!(distance(&one, &nothing, 0..schema.len()) <= schema.l2_sensitivity_squared());
        prop_assert!(distance(&one, &other, 0..schema.len()) <= schema.l2_exchange_squared());
        for block in [0, 1].map(|family| schema.block(Family::Conditions(family)).unwrap()) {
            let range = block.start..block.start + block.entries();
            prop_assert!(distance(&one, &nothing, range.clone()) <= block.l2_squared());
            prop_assert!(distance(&one, &other, range) <= block.l2_squared_exchanged());
        }
    }
}

#[test]
fn a_record_is_split_by_its_score_and_between_its_missing_columns() {
    let schema = schema(1, ScoreKind::Graded);
    let cells = |scores, missing: Vec<usize>, family| {
        let start = schema.block(Family::Conditions(family)).unwrap().start;
        record(&schema, scores, &[vec![1], missing]).values()[start..start + 4].to_vec()
    };
    assert_eq!(cells([Some(1.0), Some(0.5)], vec![], 0), [0, 0, 48, 16]);
    assert_eq!(cells([None, None], vec![0], 1), [0; 4]);
    assert_eq!(cells([Some(0.0), None], vec![0], 1), [0, 64, 0, 0]);
    // 64 / √2, and 128 / 12.
    assert_eq!(cells([Some(0.0), None], vec![0, 1], 1), [0, 45, 0, 45]);
    assert_eq!(cells([Some(1.0), None], (0..12).collect(), 1), [10, 0, 10, 0]);
}

#[test]
fn a_proof_bounds_the_total_of_each_table() {
    let schema = schema(1, ScoreKind::Correct);
    for (family, cell) in [(0, 3), (1, 9)] {
        let full = record(&schema, [Some(1.0); 2], &[vec![0], vec![0, 1, 2, 3]]);
        let mut values = full.values().to_vec();
        values[schema
            .position(EntryKind::Condition {
                family,
                model: 0,
                cell,
            })
            .unwrap()] += 1;
        assert!(matches!(
            Measurement::new(&schema, values),
            Err(MeasureError::Total { .. })
        ));
    }
}

#[test]
fn every_directed_loss_is_within_the_norm_and_the_total() {
    for lost in 0..=64_u64 {
        for under in (0..=1_000)
            .map(|at| f64::from(at) / 1e3)
            .chain([f64::NAN, f64::INFINITY])
        {
            let [first, second] = conditions::directed_steps(lost, under);
            let cells = [64 - lost, first, second, ((64 - lost) * lost + 32) / 64];
            assert!(cells.iter().map(|cell| cell * cell).sum::<u64>() <= 64 * 64);
            assert!(cells[..3].iter().sum::<u64>() <= 82 && cells.iter().sum::<u64>() <= 96);
        }
    }
}

#[test]
fn a_released_shape_keeps_its_json() {
    let shape = |loss| {
        schema_with(1, ScoreKind::Correct, loss)
            .params()
            .statistics
            .extra
            .conditions
    };
    assert_eq!(
        serde_json::to_string(&shape(LossEncoding::Released)).unwrap(),
        r#"{"levels":[3,13,0,0,0,0,0,0],"overlaps":[false,true,false,false,false,false,false,false]}"#
    );
    for shape in [LossEncoding::Released, LossEncoding::Binary { positive: 1 }].map(shape) {
        let json = serde_json::to_string(&shape).unwrap();
        assert_eq!(serde_json::from_str::<ConditionShape>(&json).unwrap(), shape);
    }
}
