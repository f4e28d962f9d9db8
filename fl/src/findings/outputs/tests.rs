//! Findings from outputs, through a task's vector and its noise.

use fieldmark_protocol::task::{ConditionFamily, ConditionInputs, Conditions, LevelSet};
use proptest::prelude::*;
use rand_chacha::ChaCha8Rng;
use rand_core::SeedableRng as _;

use super::*;
use crate::cast::to_u64;
use crate::findings::of_release;
use crate::schema::{
    ConditionShape, Details, Extra, RecordOutcome, Schema, SchemaParams, Statistics, ViewOutcome,
};

/// The standard deviation of two aggregators' noise at ε = 2, in sensitivities.
const NOISE: f64 = 3.4;

fn schema(classes: usize, models: u16, slices: u16) -> Schema {
    let names = Vec::from_iter((0..classes).map(|class| class.to_string()));
    let mut conditions = Conditions::for_model(ConditionInputs::Image, &names, &[]);
    assert!(matches!(conditions.families[0], ConditionFamily::Classes(_)));
    conditions.tests_outputs = true;
    let extra = Extra {
        conditions: ConditionShape::of(&conditions),
        proves_totals: true,
        missing_views: true,
        ..Extra::PLAIN
    };
    let statistics = Statistics {
        extra,
        ..Statistics::default()
    };
    Schema::new(&SchemaParams {
        models,
        slices,
        cap: 3000,
        statistics,
    })
    .unwrap()
}

fn uniform(random: &mut ChaCha8Rng) -> f64 {
    f64::from(random.next_u32()) / 4_294_967_296.0
}

fn view(logits: &[f32], truth: u16) -> ViewOutcome {
    let view = ViewOutcome::of_logits(logits, Some(truth), None).unwrap();
    ViewOutcome {
        answer_level: view.answer,
        ..view
    }
}

fn record(views: Vec<Vec<Option<ViewOutcome>>>, truth: u16) -> RecordOutcome {
    RecordOutcome::detailed(Details {
        views,
        conditions: vec![LevelSet::from_iter([truth.into()])],
        ..Details::default()
    })
}

/// A prediction of one class with this confidence. The true class is the second likeliest.
fn predicting(classes: usize, truth: u16, predicted: u16, confidence: f32) -> RecordOutcome {
    let mut logits = vec![0.0; classes];
    logits[usize::from(truth)] = 1e-3;
    logits[usize::from(predicted)] = libm::logf(confidence / (1.0 - confidence) * (classes - 1) as f32);
    record(vec![vec![Some(view(&logits, truth))]], truth)
}

fn released(schema: &Schema, records: &[RecordOutcome], noise: f64, random: &mut ChaCha8Rng) -> OutputScores {
    let deviation = noise * (schema.l2_exchange_squared() as f64).sqrt();
    let mut sums = schema.release(&schema.measure(records).unwrap());
    for sum in &mut sums {
        let normal = (0..12).map(|_| uniform(random)).sum::<f64>() - 6.0;
        *sum += i128::from(Micro::from_f64(normal * deviation / 1e6).0);
    }
    let release = Release::with_noise(schema, &sums, to_u64(deviation * deviation).into()).unwrap();
    of_release(&release, 0).unwrap().outputs.unwrap()
}

#[test]
fn predictions_that_claim_too_much_are_counted_from_the_highest_edge() {
    let sure = (0..800).map(|at| predicting(2, 0, u16::from(at < 256), 0.99));
    let unsure = (0..200).map(|at| predicting(2, 1, u16::from(at < 140), 0.7));
    let records = Vec::from_iter(sure.chain(unsure));
    let found = released(&schema(2, 1, 1), &records, 0.0, &mut ChaCha8Rng::seed_from_u64(0));
    let over = found.overconfidence.unwrap();
    assert_eq!(
        [over.confidence.low, over.share, over.accuracy.value],
        [950_000, 800_000, 680_000].map(Micro)
    );
    let bins = Vec::from_iter(
        found
            .calibration
            .iter()
            .map(|bin| (bin.confidence.low.0, bin.accuracy.value.0)),
    );
    assert_eq!(bins, [(600_000, 700_000), (950_000, 680_000)]);
    assert_eq!((found.top_five, found.confusions.len()), (None, 0));
}

/// The worst case is a model whose predictions all claim exactly an edge.
#[test]
fn calibrated_predictions_are_rarely_called_over_confident() {
    let (schema, mut random) = (schema(3, 1, 1), ChaCha8Rng::seed_from_u64(1));
    for (count, noise) in [(60, 0.0), (1000, 0.0), (1000, NOISE)] {
        for edges in [&[0.4, 0.6, 0.8, 0.95][..], &[0.6], &[0.95]] {
            let is_found = |_: &u32| {
                let calibrated = |at: usize| {
                    let confidence: f32 = edges[at % edges.len()] + 1e-3;
                    predicting(
                        3,
                        u16::from(uniform(&mut random) > f64::from(confidence)),
                        0,
                        confidence,
                    )
                };
                let records = Vec::from_iter((0..count).map(calibrated));
                released(&schema, &records, noise, &mut random)
                    .overconfidence
                    .is_some()
            };
            let found = (0..200).filter(is_found).count();
            assert!(found <= 6, "{found} of 200 with {count} records at {edges:?}");
        }
    }
}

/// Class 0 is mostly called 7, and the other errors are spread evenly.
fn with_a_confusion(classes: u16, random: &mut ChaCha8Rng) -> Vec<RecordOutcome> {
    let record = |at: u16| {
        let (truth, draw) = (at % 6, uniform(random));
        let predicted = match truth {
            0 if draw < 0.7 => 7,
            1 if draw < 0.7 => 2 + u16::try_from(to_u64(uniform(random) * f64::from(classes - 2))).unwrap(),
            _ => truth,
        };
        predicting(classes.into(), truth, predicted, 0.9)
    };
    (0..2400).map(record).collect()
}

#[test]
fn a_weak_class_is_named_with_what_it_is_mistaken_for() {
    let mut random = ChaCha8Rng::seed_from_u64(2);
    for (classes, class, rate) in [
        (12, Some(0), 0.7),
        (100, None, 0.7 / 6.0),
        (1000, None, 0.7 / 6.0),
    ] {
        let records = with_a_confusion(classes, &mut random);
        let found = released(&schema(classes.into(), 1, 1), &records, NOISE, &mut random);
        let [confusion] = found.confusions[..] else {
            panic!("{classes} classes: {found:?}");
        };
        assert_eq!((confusion.class, confusion.predicted), (class, 7));
        assert!(
            (confusion.rate.value.to_f64() / rate - 1.0).abs() < 0.25,
            "{confusion:?}"
        );
        assert_eq!(
            found.top_five.map(|rate| rate.interval.high.0 > 990_000),
            (classes > 12).then_some(true)
        );
    }
}

#[test]
fn mistakes_are_counted_as_finely_as_a_report_allows() {
    for (classes, models, expected) in [
        (2, 1, None),
        (19, 3, Some(OutputTable::Pairs)),
        (20, 3, Some(OutputTable::Mistaken)),
        (1000, 1, Some(OutputTable::Mistaken)),
        (1000, 2, None),
    ] {
        let schema = schema(classes, models, 1);
        let has = |table: &OutputTable| schema.block(Family::Outputs(*table)).is_some();
        assert_eq!(
            [OutputTable::Pairs, OutputTable::Mistaken].into_iter().find(has),
            expected,
            "{classes} classes"
        );
    }
}

#[test]
fn equal_logits_do_not_all_count_as_the_top_five() {
    let among = (0..=20).filter(|truth| Claim::is_in_top_five(&[0.0; 20], *truth) == Some(true));
    assert_eq!(Vec::from_iter(among), [0, 1, 2, 3, 4]);
    assert_eq!(Claim::is_in_top_five(&[0.0; 19], 0), None);
}

fn any_record() -> impl Strategy<Value = RecordOutcome> {
    let hostile = (
        prop::collection::vec(prop_oneof![-9.0..9.0f32, Just(f32::INFINITY), Just(0.0)], 1..50),
        0..50u16,
        any::<(Option<u8>, bool)>(),
    );
    let hostile = hostile.prop_map(|(logits, truth, (level, failed))| ViewOutcome {
        answer_level: level.map(|level| u16::from(level % 50)),
        failed,
        ..view(&logits, truth)
    });
    let views = prop::collection::vec(prop::option::of(hostile), 3);
    (views, 0..50u16).prop_map(|(views, truth)| record(vec![views; 2], truth))
}

proptest! {
    #[test]
    fn no_output_exceeds_the_sensitivity(classes in 2..45usize, one in any_record(), other in any_record()) {
        let schema = schema(classes, 2, 3);
        let [one, other] = [one, other].map(|record| schema.release(&schema.measure(&[record]).unwrap()));
        for block in schema.blocks().iter().filter(|block| matches!(block.family, Family::Outputs(_))) {
            let cells = block.start..block.start + block.entries();
            prop_assert!(cells.clone().map(|at| one[at].pow(2)).sum::<i128>() <= block.l2_squared().into());
            prop_assert!(cells.map(|at| (one[at] - other[at]).pow(2)).sum::<i128>() <= block.l2_squared_exchanged().into());
        }
    }
}

fn entity_schema() -> Schema {
    let mut conditions = Conditions::for_model(ConditionInputs::Text, &[], &[]);
    conditions.entity_types = ["LOC", "ORG", "PER"].map(str::to_owned).into();
    let mut params = schema(2, 1, 1).params();
    params.statistics.extra.conditions = ConditionShape::of(&conditions);
    Schema::new(&params).unwrap()
}

fn tagged(counts: [[u32; 2]; 3]) -> RecordOutcome {
    let view = ViewOutcome {
        entities: crate::schema::EntityShares::new(counts.into_iter()),
        ..ViewOutcome::of_score(0.5)
    };
    record(vec![vec![Some(view)]], 0)
}

/// A text's entities of one type are all found or all missed, which is the worst case for a test.
#[test]
fn a_weak_entity_type_is_found_and_an_equal_one_rarely() {
    let (schema, mut random) = (entity_schema(), ChaCha8Rng::seed_from_u64(5));
    let mut runs_with = |recalls: [f64; 3], weak: fn(&TypeRecall) -> bool| {
        let is_found = |_: &u32| {
            let text = |_| {
                tagged(recalls.map(|recall| {
                    let count = [0, 0, 0, 1, 1, 4][random.next_u32() as usize % 6];
                    if uniform(&mut random) < recall {
                        [count, 0]
                    } else {
                        [0, count]
                    }
                }))
            };
            let records = Vec::from_iter((0..1_000).map(text));
            let found = released(&schema, &records, NOISE, &mut random).entities;
            found.iter().any(|own| own.below.is_some() && weak(own))
        };
        (0..100).filter(is_found).count()
    };
    assert!(runs_with([0.85, 0.58, 0.96], |own| own.entity_type == 1) >= 90);
    assert!(runs_with([0.8; 3], |_| true) <= 6);
}

proptest! {
    #[test]
    fn a_text_adds_a_bounded_vector_whatever_its_entities(
        counts in any::<[[u32; 2]; 3]>(),
        shifts in any::<[[u8; 2]; 3]>(),
    ) {
        let counts = [0, 1, 2].map(|at| [0, 1].map(|side| counts[at][side] >> (shifts[at][side] % 32)));
        let (schema, steps) = (entity_schema(), u64::from(STEPS));
        let block = schema.block(Family::Outputs(OutputTable::Entities)).unwrap();
        let values = schema.measure(&[tagged(counts)]).unwrap();
        let own = &values.values()[block.start..block.start + block.cells];
        prop_assert!(own.iter().map(|value| value * value).sum::<u64>() <= steps * steps);
        prop_assert!(own.iter().sum::<u64>() <= 2 * steps);
    }
}
