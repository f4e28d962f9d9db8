//! What one served prediction can change in what the windows release.

use fieldmark_fl::schema::{Details, LabelTable, Measurement, RecordOutcome, Schema, ViewOutcome};
use fieldmark_protocol::task::{ColumnLevels, ConditionFamily, ConditionInputs, Conditions, Feature};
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

/// What a series does about requests without a label.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Unlabelled {
    Counted,
    Compared,
    AreDogs,
}

/// The schedule of a series, and what it does about requests without a label.
#[derive(Debug, Clone, Copy)]
struct Terms {
    unlabelled: Unlabelled,
    /// Present if the series starts with history: the step in which the owner asks for its report, which may be too late.
    report_step: Option<u64>,
    /// Whether its conditions are those of task version 12.
    tests_columns: bool,
}

impl From<Unlabelled> for Terms {
    fn from(unlabelled: Unlabelled) -> Self {
        Self {
            unlabelled,
            report_step: None,
            tests_columns: false,
        }
    }
}

/// Families whose levels exclude each other, and one whose levels overlap.
fn conditions(tests_columns: bool) -> Conditions {
    if tests_columns {
        let mut columns = ["x", "a", "b", "c"].map(|name| ColumnLevels {
            name: name.to_owned(),
            ..ColumnLevels::default()
        });
        columns[0].edges_micro = vec![300_000, 600_000];
        return Conditions::for_model(ConditionInputs::Other, &["cat".into(), "dog".into()], &columns);
    }
    let mut conditions = Conditions::for_inputs(ConditionInputs::Other, &["cat".into(), "dog".into()]);
    conditions.loss = fieldmark_protocol::task::LossEncoding::Plain;
    let columns = ["a", "b", "c"].map(str::to_owned);
    conditions.families.push(ConditionFamily::Missing(columns.into()));
    conditions
}

/// A node that has served a stream, once all windows have been reported.
fn after(stream: &[Option<Said>], records_max: u32, terms: impl Into<Terms>) -> Node {
    let Terms {
        unlabelled,
        report_step,
        tests_columns,
    } = terms.into();
    let mut node = enrolled_in(|task| {
        task.statistics.records_max = records_max;
        task.recurrence.as_mut().unwrap().rate_ppm = 1_000_000;
        if unlabelled != Unlabelled::Counted {
            task.recurrence.as_mut().unwrap().label_delay_ms = 10_000;
            let extra = &mut task.statistics.extra;
            extra.classes = vec!["cat".into(), "dog".into()];
            extra.checks_labels = unlabelled == Unlabelled::Compared;
            extra.default_label = (unlabelled == Unlabelled::AreDogs).then(|| "dog".into());
            extra.conditions = conditions(tests_columns);
        }
        if report_step.is_some() {
            history::with_history(task);
            task.recurrence.as_mut().unwrap().label_delay_ms = 0;
        }
    });
    for step in 1..=report_step.map_or(60, |_| 85) {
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
        if report_step == Some(step) {
            let is_in_time = history::report_now(&mut node).is_ok();
            assert!(is_in_time || step > 30);
        }
    }
    node
}

/// What each window of a series would release of a stream, before noise, and the layout.
fn released(stream: &[Option<Said>], records_max: u32, terms: impl Into<Terms>) -> (Schema, Vec<Vec<i128>>) {
    let terms: Terms = terms.into();
    let node = after(stream, records_max, terms);
    let mut all = tasks::tasks(node.store()).unwrap();
    all.sort_by_key(|view| view.task.window);
    let schema = Schema::new(&params::schema_params(&all[0].task)).unwrap();
    let window = |view: &TaskView| {
        let mut sums = vec![0; schema.len()];
        let predict = |table, id: &ServedId, sums: &mut [u64]| {
            let kept = served::prediction(node.store(), id).unwrap().unwrap();
            let view = ViewOutcome::of_logits(&kept.probabilities, None, None).unwrap();
            schema.add_prediction(table, &view, view.answer, sums);
        };
        for id in &entered(&node, view.task.window) {
            let outcome = outcome(&node, id, terms);
            schema.add(0, &outcome, &mut sums).unwrap();
            if let Some(class) = outcome.details.unwrap().class {
                predict(LabelTable::Labelled, id, &mut sums);
                schema.add_label(class, &mut sums);
            }
        }
        for id in &unlabelled(node.store(), view.batch()).unwrap() {
            predict(LabelTable::Unlabelled, id, &mut sums);
        }
        schema.release(&Measurement::new(&schema, sums).unwrap())
    };
    let windows = all.iter().map(window).collect();
    (schema, windows)
}

fn outcome(node: &Node, id: &ServedId, terms: Terms) -> RecordOutcome {
    let kept = served::prediction(node.store(), id).unwrap().unwrap();
    let class = kept.reported_truth().map(|truth| u16::from(truth.label == "dog"));
    let class = class.or((terms.unlabelled == Unlabelled::AreDogs).then_some(1));
    let view = class.and_then(|class| ViewOutcome::of_logits(&kept.probabilities, Some(class), None));
    // The request's random score stands for its inputs.
    let is_missing = |bit: u32| kept.probabilities[0].to_bits() >> bit & 1 == 1;
    let feature = |family: &ConditionFamily| match family {
        ConditionFamily::TrueClass(groups) => Some(Feature::Class(groups[usize::from(class?)].concat())),
        ConditionFamily::Classes(classes) => Some(Feature::Class(classes[usize::from(class?)].clone())),
        ConditionFamily::Column(_) => Some(Feature::Number(kept.probabilities[0].into())),
        _ => Some(Feature::Missing([20, 21, 22].map(is_missing).into())),
    };
    RecordOutcome::detailed(Details {
        class,
        conditions: conditions(terms.tests_columns).levels(feature),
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
    let (schema, with) = released(&[said(1, 0.9), said(2, 0.1)], 1, Unlabelled::Counted);
    let (_, without) = released(&[None, said(2, 0.1)], 1, Unlabelled::Counted);
    let distance = squared_distance(&with[0], &without[0]);
    assert!(distance > schema.l2_sensitivity_squared());
    assert_eq!(distance, schema.l2_exchange_squared());
}

#[test]
fn a_default_label_and_the_sample_of_a_label_check_ignore_which_requests_are_labelled() {
    let said = |draw| {
        Some(Said {
            at_s: 1,
            draw,
            cat: 0.9,
            truth: (draw % 2 == 0).then_some(true),
        })
    };
    let stream = Vec::from_iter((0..8).map(said));
    let requests =
        |draws: &[u64]| BTreeSet::from_iter(draws.iter().map(|draw| traffic::id_of(&format!("r{draw}"), 0)));
    assert_eq!(
        entered(&after(&stream, 4, Unlabelled::AreDogs), 0),
        requests(&[0, 1, 2, 3])
    );

    let node = after(&stream, 4, Unlabelled::Compared);
    assert_eq!(entered(&node, 0), requests(&[0, 2, 4, 6]));
    let all = tasks::tasks(node.store()).unwrap();
    let first = all.iter().find(|view| view.task.window == 0).unwrap();
    let sample = unlabelled(node.store(), first.batch()).unwrap();
    assert_eq!(BTreeSet::from_iter(sample), requests(&[1, 3]));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn one_prediction_changes_one_window_by_what_is_charged(
        stream in prop::collection::vec((0u64..260, any::<u64>(), 0.0f32..1.0, any::<Option<bool>>()), 1..24),
        missing in any::<prop::sample::Index>(),
        records_max in 1u32..5,
        unlabelled in prop::sample::select(vec![Unlabelled::Counted, Unlabelled::Compared, Unlabelled::AreDogs]),
        report_step in prop::option::of(3u64..45),
        tests_columns in any::<bool>(),
    ) {
        // A default label needs a label delay, which excludes history.
        let terms = Terms { unlabelled, tests_columns, report_step: report_step.filter(|_| unlabelled != Unlabelled::AreDogs) };
        let said = |&(at_s, draw, cat, truth): &(u64, u64, f32, Option<bool>)| Some(Said { at_s: at_s.max(1), draw, cat, truth });
        let mut stream: Vec<Option<Said>> = stream.iter().map(said).collect();
        stream.sort_by_key(|said| said.map(|said| said.at_s));
        let (schema, with) = released(&stream, records_max, terms);
        let missing = missing.index(stream.len());
        stream[missing] = None;
        let (_, without) = released(&stream, records_max, terms);
        let distances: Vec<u64> = with.iter().zip(&without).map(|(a, b)| squared_distance(a, b)).collect();
        prop_assert!(distances.iter().all(|distance| *distance <= schema.l2_exchange_squared()));
        prop_assert!(distances.iter().filter(|distance| **distance > 0).count() <= 1, "{distances:?}");
    }
}
