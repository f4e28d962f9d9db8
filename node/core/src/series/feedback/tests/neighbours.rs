//! What one served prediction can change in what the windows release.

use fieldmark_fl::schema::{Details, RecordOutcome, Schema, ViewOutcome};
use proptest::prelude::*;

use super::*;

/// A second between two looks at the clock.
const STEP_S: u64 = 5;

/// An answer, and the truth if somebody tells it.
#[derive(Debug, Clone, Copy)]
struct Said {
    /// When it is served, in seconds.
    at_s: u64,
    draw: u64,
    cat: f32,
    truth: Option<bool>,
}

/// What each window of a series would release of a stream, before noise, and the layout.
fn released(stream: &[Option<Said>], records_max: u32) -> (Schema, Vec<Vec<i128>>) {
    let mut node = enrolled_in(|task| {
        task.statistics.records_max = records_max;
        task.recurrence.as_mut().unwrap().rate_ppm = 1_000_000;
    });
    for step in 1..=60 {
        for (place, said) in (0..).zip(stream) {
            let Some(said) = said.filter(|said| said.at_s / STEP_S + 1 == step) else {
                continue;
            };
            // Whoever is missing moves nobody else's time.
            node.now = said.at_s * 1_000 + 4 * place;
            let sample = traffic::sample(&node, &format!("r{place}"), said.draw);
            let id = sample.id;
            traffic::record(&mut node, vec![sample], &[said.cat, 1.0 - said.cat]);
            if let Some(is_cat) = said.truth {
                node.label(id, if is_cat { "cat" } else { "dog" }, false).unwrap();
            }
        }
        node.now = step * STEP_S * 1_000;
        node.driver.step([(node.now, Input::Timer)]).unwrap();
    }
    let (mut task, _) = example_terms(&node);
    task.statistics.records_max = records_max;
    let schema = Schema::new(&params::schema_params(&task)).unwrap();
    let window = |number| {
        let entered = entered(&node, number);
        let outcomes: Vec<_> = entered.iter().map(|id| outcome(&node, id)).collect();
        schema.release(&schema.measure(&outcomes).unwrap())
    };
    let windows = (0..3).map(window).collect();
    (schema, windows)
}

fn outcome(node: &Node, id: &ServedId) -> RecordOutcome {
    let kept = served::prediction(node.store(), id).unwrap().unwrap();
    let class = kept.reported_truth().map(|truth| u16::from(truth.label == "dog"));
    let view = class.and_then(|class| ViewOutcome::of_logits(&kept.probabilities, Some(class), None));
    RecordOutcome::detailed(Details {
        class,
        views: vec![vec![view]],
        ..Details::default()
    })
}

fn squared_distance(one: &[i128], other: &[i128]) -> u64 {
    let squares = one.iter().zip(other).map(|(a, b)| (a - b) * (a - b));
    u64::try_from(squares.sum::<i128>()).unwrap()
}

#[test]
fn in_a_full_window_a_prediction_hides_another() {
    let said = |draw, cat| {
        Some(Said {
            at_s: 1,
            draw,
            cat,
            truth: Some(true),
        })
    };
    let (schema, with) = released(&[said(1, 0.9), said(2, 0.1)], 1);
    let (_, without) = released(&[None, said(2, 0.1)], 1);
    let distance = squared_distance(&with[0], &without[0]);
    assert!(distance > schema.l2_sensitivity_squared());
    assert_eq!(distance, schema.l2_exchange_squared());
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn one_prediction_changes_one_window_by_what_is_charged(
        stream in prop::collection::vec((0u64..260, any::<u64>(), 0.0f32..1.0, any::<Option<bool>>()), 1..24),
        missing in any::<prop::sample::Index>(),
        records_max in 1u32..5,
    ) {
        let said = |&(at_s, draw, cat, truth): &(u64, u64, f32, Option<bool>)| Some(Said { at_s: at_s.max(1), draw, cat, truth });
        let mut stream: Vec<Option<Said>> = stream.iter().map(said).collect();
        stream.sort_by_key(|said| said.map(|said| said.at_s));
        let (schema, with) = released(&stream, records_max);
        let missing = missing.index(stream.len());
        stream[missing] = None;
        let (_, without) = released(&stream, records_max);
        let distances: Vec<u64> = with.iter().zip(&without).map(|(a, b)| squared_distance(a, b)).collect();
        prop_assert!(distances.iter().all(|distance| *distance <= schema.l2_exchange_squared()));
        prop_assert!(distances.iter().filter(|distance| **distance > 0).count() <= 1, "{distances:?}");
    }
}
