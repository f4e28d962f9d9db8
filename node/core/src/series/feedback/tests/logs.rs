//! Prediction logs: recurring ids, early labels, eviction, and what one request can change in the windows.

use fieldmark_protocol::PersonId;
use fieldmark_protocol::machine::Store as _;
use fieldmark_results::traffic::{Feedback, RecordOutcome, Recorded, Response, Sample, ServedModel};
use proptest::prelude::*;
use serde_json::json;

use super::traffic::{give, id_of, matcher, prefix, record, sample, stored, with_room};
use super::*;
use crate::io::ServedCommand;
use crate::served::totals;
use crate::served::traffic::Usage;

pub(super) fn row(node: &Node, request: &str, at_ms: u32, input_bytes: usize) -> Sample {
    let draw = u64::from_be_bytes(*prefix(request).last_chunk().unwrap());
    Sample {
        id: ServedId::from_slice(&[&prefix(request)[..], &at_ms.to_be_bytes(), &[0, 0]].concat()).unwrap(),
        at_ms: at_ms.into(),
        input: vec![7; input_bytes],
        ..sample(node, request, draw)
    }
}

pub(super) fn log_rows(node: &mut Node, samples: Vec<Sample>) -> RecordOutcome {
    log_labelled(node, samples, Vec::new())
}

fn log_labelled(node: &mut Node, samples: Vec<Sample>, labels: Vec<Feedback>) -> RecordOutcome {
    node.now += 1;
    let upload_ms = node.now;
    upload(node, samples, labels, upload_ms)
}

/// Logs a batch of an upload that began at `upload_ms`.
pub(super) fn upload(
    node: &mut Node,
    samples: Vec<Sample>,
    labels: Vec<Feedback>,
    upload_ms: u64,
) -> RecordOutcome {
    let respond = |sample: &Sample| Response {
        id: sample.id,
        answer: "cat".to_owned(),
        probabilities: vec![0.75, 0.25],
    };
    let recorded = Recorded {
        models: Vec::from_iter(served::model(node.store(), &node.release).unwrap()),
        responses: samples.iter().map(respond).collect(),
        samples,
        logged_at_ms: Some(upload_ms),
        ..Recorded::default()
    };
    let reply = node.command(Command::Served(ServedCommand::Log(recorded, labels, matcher)));
    reply.unwrap().value().unwrap()
}

/// Logs the requests `r0`, `r1`, … of a range, all with one time and one size of input.
pub(super) fn log(
    node: &mut Node,
    numbers: std::ops::Range<u32>,
    at_ms: u32,
    input_bytes: usize,
) -> RecordOutcome {
    let rows = numbers
        .map(|number| row(node, &format!("r{number}"), at_ms, input_bytes))
        .collect();
    log_rows(node, rows)
}

pub(super) fn label(node: &mut Node, numbers: impl Iterator<Item = u32>, label: &str) {
    let items = Vec::from_iter(numbers.map(|number| json!({ "id": format!("r{number}"), "label": label })));
    give(node, node.now, &items);
}

fn labels(node: &Node) -> Vec<String> {
    (node.predictions().iter())
        .map(|kept| kept.label().unwrap_or("-").to_owned())
        .collect()
}

/// All that a report reads of each member: its id, its label and the size of its input.
pub(super) fn report(node: &Node, window: u64) -> BTreeSet<(ServedId, Option<String>, usize)> {
    let read = |id: ServedId| {
        let kept = entry::member(node.store(), &id).unwrap().remove(0);
        let input = entry::input(node.store(), &id).unwrap().unwrap_or_default();
        (
            id,
            kept.reported_truth().map(|truth| truth.label.clone()),
            input.len(),
        )
    };
    entered(node, window).into_iter().map(read).collect()
}

pub(super) fn limited(mut node: Node, bytes_max: u64) -> Node {
    node.options.policy.keeping.bytes_max = bytes_max;
    node.restart()
}

fn requests(node: &Node) -> u64 {
    let hours = totals::of_model(node.store(), &node.release).unwrap();
    hours.iter().map(|(_, hour)| hour.all.requests).sum()
}

#[test]
fn a_recurring_id_is_another_prediction_and_labels_go_to_the_latest_or_the_stated_one() {
    let mut node = Node::keeping(10, 1_000_000);
    log(&mut node, 0..1, 1, 0);
    label(&mut node, 0..1, "cat");
    assert_eq!(
        (
            log(&mut node, 0..1, 2, 0).stored,
            log(&mut node, 0..1, 2, 0).repeated
        ),
        (1, 1)
    );
    assert_eq!(labels(&node), ["cat", "-"]);
    let outcome = give(&mut node, 50, &[json!({ "id": "r0", "label": "dog" })]);
    assert_eq!((outcome.ambiguous, outcome.corrected), (1, 0));
    assert_eq!(labels(&node), ["cat", "dog"]);
    give(
        &mut node,
        60,
        &[json!({ "id": "r0", "label": "dog", "predicted_at_ms": 1 })],
    );
    assert_eq!((labels(&node), requests(&node)), (vec!["dog".to_owned(); 2], 2));
}

/// The log's row for a request that was served at `served_ms`.
fn row_after(node: &Node, request: &str, served_ms: u64, later_ms: u64, input_bytes: usize) -> Sample {
    row(
        node,
        request,
        u32::try_from(served_ms + later_ms).unwrap(),
        input_bytes,
    )
}

#[test]
fn a_served_request_that_is_logged_counts_once_and_takes_the_label_of_its_row() {
    let mut node = with_room(5);
    let mut served = sample(&node, "r0", 5);
    served.input.truncate(100);
    let served_ms = served.at_ms;
    record(&mut node, vec![served], &[0.9, 0.1]);
    let logged = row_after(&node, "r0", served_ms, 1, 0);
    let item = json!({ "id": "r0", "label": "dog", "predicted_at_ms": logged.at_ms });
    for _ in 0..2 {
        let label = Feedback::from_json(&item, logged.at_ms).unwrap();
        let outcome = log_labelled(&mut node, vec![logged.clone()], vec![label]);
        let counts = [
            outcome.stored,
            outcome.repeated,
            outcome.conflicting,
            outcome.recurring,
        ];
        assert_eq!(counts, [0, 1, 0, 0]);
        assert_eq!(
            give(&mut node, logged.at_ms, std::slice::from_ref(&item)).unknown,
            0
        );
    }
    assert_eq!((labels(&node), requests(&node)), (vec!["dog".to_owned()], 1));
    assert_eq!(Usage::read(node.store()).unwrap().duplicates, 0);
    pass(&mut node, 131_000);
    let expected = (id_of("r0", 0), Some("dog".to_owned()), 100);
    assert_eq!(report(&node, 0), BTreeSet::from([expected]));
}

#[test]
fn a_logged_row_hours_from_a_served_request_repeats_it_only_with_the_same_input() {
    const HOUR_MS: u64 = 3_600_000;
    for (later_ms, input_bytes, expected) in [
        (2 * HOUR_MS, 600, 1),
        (2 * HOUR_MS, 599, 2),
        (25 * HOUR_MS, 600, 2),
    ] {
        let mut node = Node::keeping(10, 1_000_000);
        // The model has only been logged at first.
        log(&mut node, 1..2, 1, 0);
        let served = sample(&node, "r0", 5);
        let logged = row_after(&node, "r0", served.at_ms, later_ms, input_bytes);
        record(&mut node, vec![served], &[0.9, 0.1]);
        log_rows(&mut node, vec![logged]);
        assert_eq!(
            requests(&node),
            1 + expected,
            "{later_ms} ms, {input_bytes} bytes"
        );
    }
}

#[test]
fn a_label_waits_for_its_prediction_and_reaches_no_later_one() {
    let mut node = with_room(5);
    label(&mut node, 0..1, "DOG");
    node = node.restart();
    log(&mut node, 0..1, 1, 0);
    log(&mut node, 0..1, 2, 0);
    assert_eq!(labels(&node), ["dog", "-"]);
    assert_eq!(Usage::read(node.store()).unwrap().ambiguous, 1);
    label(&mut node, 0..1, "cat");
    pass(&mut node, 131_000);
    assert_eq!(
        report(&node, 0),
        [(row(&node, "r0", 1, 0).id, Some("dog".to_owned()), 0)].into()
    );
}

#[test]
fn a_replaced_prediction_is_corrected_in_its_open_window_and_enters_no_other() {
    let mut node = with_room(5);
    log(&mut node, 0..1, 1, 0);
    label(&mut node, 0..1, "dog");
    let id = row(&node, "r0", 1, 0).id;
    let replace = |node: &mut Node, answer: &str| {
        let marks = node.store().scan_all(Column::Served, &[entry::MARK]).unwrap();
        let recorded = Recorded {
            models: Vec::from_iter(served::model(node.store(), &node.release).unwrap()),
            samples: vec![row(node, "r0", 1, 0)],
            responses: vec![Response {
                id,
                answer: answer.to_owned(),
                probabilities: vec![0.5, 0.5],
            }],
            logged_at_ms: Some(node.now),
            replaces: true,
            ..Recorded::default()
        };
        let reply = node.command(Command::Served(ServedCommand::Log(recorded, Vec::new(), matcher)));
        let outcome: RecordOutcome = reply.unwrap().value().unwrap();
        assert_eq!([outcome.replaced, outcome.stored, outcome.in_windows], [1, 0, 0]);
        assert_eq!(
            node.store().scan_all(Column::Served, &[entry::MARK]).unwrap(),
            marks
        );
        assert_eq!(node.predictions()[0].answer, answer);
        assert_eq!(requests(node), 1);
    };
    replace(&mut node, "dog");
    pass(&mut node, 131_000);
    let budgets = node.store().scan_all(Column::Budgets, &[]).unwrap();
    replace(&mut node, "cat");
    assert_eq!(node.store().scan_all(Column::Budgets, &[]).unwrap(), budgets);
    assert_eq!(report(&node, 0), [(id, Some("dog".to_owned()), 0)].into());
    assert_eq!(entry::member(node.store(), &id).unwrap()[0].answer, "dog");
}

#[test]
fn a_withdrawn_rating_stays_withdrawn_when_it_is_delivered_again() {
    let mut node = with_room(5);
    log(&mut node, 0..1, 1, 0);
    let rating = [json!({ "id": "r0", "rating": 0, "comment": "rude" })];
    give(&mut node, 20, &rating);
    let kept = node.predictions().remove(0);
    let copy = entry::member(node.store(), &kept.request_id).unwrap().remove(0);
    assert_eq!(
        (kept.comment.as_deref(), copy.comment, copy.rating),
        (Some("rude"), None, kept.rating)
    );
    assert_eq!(
        give(&mut node, 30, &[json!({ "id": "r0", "withdraw": true })]).corrected,
        1
    );
    give(&mut node, 20, &rating);
    let kept = node.predictions().remove(0);
    assert_eq!((kept.rating, kept.comment), (None, None));
    assert_eq!(
        entry::member(node.store(), &kept.request_id).unwrap()[0].rating,
        None
    );
}

#[test]
fn inputs_are_evicted_first_then_unlabelled_predictions_and_totals_remain() {
    let mut node = limited(Node::keeping(10, 1_000_000), 30_000);
    let census = |node: &Node| {
        let all = node.predictions();
        let has_input =
            |kept: &&served::Prediction| served::traffic::input(node.store(), kept).unwrap().is_some();
        let labelled = all
            .iter()
            .filter(has_input)
            .filter(|kept| kept.has_feedback())
            .count();
        assert!(Usage::read(node.store()).unwrap().bytes <= 30_000);
        (all.len(), all.iter().filter(has_input).count(), labelled)
    };
    log(&mut node, 0..10, 1, 500);
    label(&mut node, 0..10, "cat");
    log(&mut node, 10..200, 2, 500);
    assert!(matches!(census(&node), (200, 11..100, 10)), "{:?}", census(&node));
    log(&mut node, 200..1_000, 3, 500);
    assert!(matches!(census(&node), (200..500, 10, 10)), "{:?}", census(&node));
    let again = log(&mut node, 200..1_000, 3, 500);
    assert!(
        again.stored == 0 && again.expired > 0 && again.repeated > 0,
        "{again:?}"
    );
    node.now += 31 * 86_400_000;
    node.command(Command::Served(ServedCommand::Expire)).unwrap();
    assert_eq!((census(&node), requests(&node)), ((0, 0, 0), 1_000));
    node.command(Command::Served(ServedCommand::Forget { before_ms: 10 }))
        .unwrap();
    assert_eq!(
        (requests(&node), Usage::read(node.store()).unwrap().bytes),
        (0, 0)
    );
}

#[test]
fn a_window_takes_the_labelled_requests_even_if_the_store_has_evicted_them() {
    let mut node = limited(with_room(20), 5_000);
    log(&mut node, 0..1_000, 1, 100);
    label(&mut node, (0..1_000).step_by(50), "cat");
    pass(&mut node, 131_000);
    let members = report(&node, 0);
    assert!(
        members.len() == 20
            && members
                .iter()
                .all(|(_, label, input)| label.is_some() && *input == 100)
    );
    // Neither erasure nor another time lets them enter again.
    node.command(Command::Served(ServedCommand::Forget { before_ms: u64::MAX }))
        .unwrap();
    assert_eq!(log(&mut node, 0..1_001, 130_000, 100).in_windows, 1);
}

#[test]
fn the_marks_of_a_backup_keep_reported_requests_out_and_let_pooled_ones_return() {
    let mut lost = with_room(5);
    log(&mut lost, 0..2, 1, 0);
    // The first window is reported, and has not reached its deadline.
    pass(&mut lost, 131_000);
    log(&mut lost, 2..5, 131_000, 0);
    let mut backup = Batch::new();
    for (key, mark) in lost.store().scan_all(Column::Served, &[entry::MARK]).unwrap() {
        if let Some(mark) = entry::mark_for_backup(lost.store(), &mark, lost.now).unwrap() {
            backup.put(Column::Served, key, mark);
        }
    }
    let mut node = with_room(5);
    let mut store = node.store().clone();
    store.commit(&backup).unwrap();
    node.start_from(store);
    assert_eq!(log(&mut node, 0..5, 2, 0).in_windows, 3);
    let has_seen = |id: &str| entry::has_seen(node.store(), &prefix(id)).unwrap();
    assert_eq!(["r0", "r4", "r5"].map(has_seen), [true, true, false]);
}

#[test]
fn the_traffic_and_the_window_of_an_earlier_release_are_migrated() {
    let mut node = with_room(5);
    let (id, mut store, mut old) = (id_of("a", 0), node.store().clone(), Batch::new());
    let kept = json!({
        "request_id": id, "release": node.release, "at_ms": 20, "answer": "cat", "probabilities": [0.75, 0.25], "input": null,
        "rate": 1_000_000, "counted": true, "truth": { "label": "dog", "at_ms": 21, "local": false },
        "enters": { "dataset": "served.cats-in-use", "window": 0, "closes_at_ms": 140_000 },
        "origin": { "id": "a", "row": 0, "rows": 1, "bytes": 430 },
    });
    served::write(&mut old, served::key(b'j', &[id.as_bytes()]), &kept);
    old.put(
        Column::Served,
        served::key(b'y', &[&20u64.to_be_bytes(), id.as_bytes()]),
        [7; 3],
    );
    old.put(Column::Served, served::key(b'x', &[id.as_bytes()]), [7; 3]);
    old.put(
        Column::Served,
        served::key(b't', &[&140_000u64.to_be_bytes(), id.as_bytes()]),
        [],
    );
    store.commit(&old).unwrap();
    node.start_from(store);
    while served::migration::is_due(node.store()).unwrap() {
        assert_eq!(labels(&node), ["dog"]);
        node.command(Command::Served(ServedCommand::Migrate)).unwrap();
        node = node.restart();
    }
    assert_eq!(
        give(&mut node, 30, &[json!({ "id": "a", "label": "cat" })]).corrected,
        1
    );
    pass(&mut node, 131_000);
    assert_eq!(report(&node, 0), [(id, Some("cat".to_owned()), 3)].into());
    pass(&mut node, 141_000);
    let input = served::traffic::input(node.store(), &stored(&node, "a", 0).unwrap());
    assert_eq!((input.unwrap(), requests(&node)), (Some(vec![7; 3]), 1));
}

#[test]
fn a_stored_prediction_has_golden_bytes() {
    let mut node = Node::keeping(10, 1_000_000);
    log(&mut node, 0..1, 1, 0);
    label(&mut node, 0..1, "dog");
    let (_, value) = node.store().scan_all(Column::Served, b"h").unwrap().remove(0);
    let rest = "100118c0843d28013a036361744a027230500d580162080000403f0000803e7a03646f6780010d";
    // Releases up to 0.4.0 do not write this field, and skip it.
    let sequence = "a80101";
    assert_eq!(
        hex::encode(value),
        format!("0a20{}{rest}{sequence}", hex::encode(node.release.as_bytes()))
    );
}

#[test]
fn the_batches_of_a_log_do_not_change_its_report() {
    let of = |batch: usize| {
        let mut node = with_room(5);
        let rows = [
            row(&node, "r0", 1, 0),
            row(&node, "r0", 2, 0),
            row(&node, "r0", 1, 9),
        ];
        let label =
            Feedback::from_json(&json!({ "id": "r0", "label": "dog", "predicted_at_ms": 1 }), 1).unwrap();
        for rows in rows.chunks(batch) {
            log_labelled(&mut node, rows.to_vec(), vec![label.clone()]);
        }
        assert_eq!(requests(&node), 2);
        pass(&mut node, 131_000);
        assert_eq!(
            report(&node, 0),
            [(rows[0].id, Some("dog".to_owned()), 9)].into(),
            "{batch}"
        );
    };
    (1..=3).for_each(of);
}

#[test]
fn a_window_ignores_feedback_for_another_model_with_the_same_id() {
    let mut node = with_room(5);
    let other = ServedModel::described(
        "urgency",
        "",
        vec!["low".into(), "high".into()],
        Default::default(),
        None,
    );
    let samples = vec![Sample {
        model: other.id,
        ..row(&node, "r0", 2, 0)
    }];
    let recorded = Recorded {
        models: vec![other],
        samples,
        ..Recorded::default()
    };
    node.command(Command::Served(ServedCommand::Record(recorded, matcher)))
        .unwrap();
    log(&mut node, 0..1, 1, 0);
    let items = [
        json!({ "id": "r0", "label": "high" }),
        json!({ "id": "r0", "rating": 1 }),
    ];
    assert_eq!(give(&mut node, 50, &items).rejected, 1);
    assert_eq!(labels(&node), ["-", "high"]);
    assert!(!entry::member(node.store(), &row(&node, "r0", 1, 0).id).unwrap()[0].has_feedback());
}

#[test]
fn the_oldest_rows_of_a_log_are_evicted_first() {
    let mut node = limited(Node::keeping(10, 1_000_000), 3_000);
    let rows = (1..=100)
        .map(|at_ms| row(&node, &format!("r{at_ms}"), at_ms, 0))
        .collect();
    log_rows(&mut node, rows);
    let times = Vec::from_iter(node.predictions().iter().map(|kept| kept.at_ms));
    assert_eq!(times, Vec::from_iter(57..=100));
}

/// Something that happens to a request: (its number, 0 = served, 1 = logged or else labelled, the claimed time, the size of its input).
type Event = (u8, u8, u32, usize);

/// The reports of a history without one unit, which is a request id or a person with three of them. The disk limit evicts all the
/// time, and the largest inputs have only two places.
fn reports(
    events: &[Event],
    has_persons: bool,
    missing: Option<u8>,
) -> Vec<BTreeSet<(ServedId, Option<String>, usize)>> {
    let mut node = limited(with_room(2), 700_000);
    if has_persons {
        let budget = SourceBudget {
            epsilon: Some(8.0),
            ..SourceBudget::default()
        };
        let joining = TrafficChoice {
            budget,
            population: Some("customers".to_owned()),
            ..TrafficChoice::default()
        };
        let task = tasks::tasks(node.store()).unwrap()[0].id;
        node.command(Command::from(Join::with_traffic(task, joining).open()))
            .unwrap();
    }
    let (unit, mut reports) = (
        |number: u8| if has_persons { number / 3 } else { number },
        Vec::new(),
    );
    for (second, &(number, kind, claimed_ms, bytes)) in (71..).step_by(2).zip(events) {
        node.now = u64::from(second) * 1_000;
        tell(&mut node);
        if [131, 191].contains(&second) {
            reports.push(report(&node, reports.len() as u64));
        }
        // No report is sent here, so the first window is refunded in its last second, and its persons may enter another.
        if has_persons && (131..190).contains(&second) {
            assert_eq!(spent(&node).0 == 0.0, second >= 139, "at {second} s");
        }
        if has_persons && second >= 139 {
            continue;
        }
        let at_ms = if kind == 0 { second * 1_000 } else { claimed_ms };
        let person = has_persons.then(|| PersonId::new([unit(number); 16]));
        let rows = vec![Sample {
            person,
            ..row(&node, &format!("r{number}"), at_ms, bytes)
        }];
        match kind {
            _ if missing.map(unit) == Some(unit(number)) => {}
            0 => record(&mut node, rows, &[0.75, 0.25]),
            1 => drop(log_rows(&mut node, rows)),
            _ => label(
                &mut node,
                [number.into()].into_iter(),
                if kind == 2 { "cat" } else { "dog" },
            ),
        }
    }
    reports
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(12))]

    #[test]
    fn one_id_or_person_replaces_at_most_one_record_of_one_window(
        events in prop::collection::vec((0u8..18, 0u8..4, 1u32..200_000, prop::sample::select(&[0usize, 90, 270_000, 400_000][..])), 61),
        has_persons: bool,
    ) {
        let with = reports(&events, has_persons, None);
        prop_assert!(with.iter().any(|members| !members.is_empty()));
        for missing in (0..18).step_by(3) {
            let without = reports(&events, has_persons, Some(missing));
            let changes = with.iter().zip(&without).map(|(one, other)| one.difference(other).count().max(other.difference(one).count()));
            prop_assert!(changes.sum::<usize>() <= 1, "{with:?} {without:?}");
        }
    }
}

#[test]
fn a_request_that_was_stored_during_a_rollback_can_be_forgotten() {
    let mut node = with_room(5);
    let id = id_of("a", 0);
    let kept = json!({
        "request_id": id, "release": node.release, "at_ms": 20, "answer": "cat", "probabilities": [0.75, 0.25], "input": null,
        "rate": 1_000_000, "counted": true, "origin": { "id": "a", "row": 0, "rows": 1, "bytes": 430 },
    });
    let mut old = Batch::new();
    served::write(&mut old, served::key(b'j', &[id.as_bytes()]), &kept);
    node.command(Command::Served(ServedCommand::Migrate)).unwrap();
    // The second rollback stores the same request again.
    for _ in 0..2 {
        let mut store = node.store().clone();
        store.commit(&old).unwrap();
        node.start_from(store);
        assert!(served::migration::is_due(node.store()).unwrap());
        node.command(Command::Served(ServedCommand::Migrate)).unwrap();
        assert!(!served::migration::is_due(node.store()).unwrap());
        assert_eq!(requests(&node), 1);
    }
    node.command(Command::Served(ServedCommand::Forget { before_ms: u64::MAX }))
        .unwrap();
    assert_eq!(served::prediction(node.store(), &id).unwrap(), None);
}

#[test]
fn the_task_alone_decides_whether_a_series_pauses_when_its_trusted_mode_ends() {
    for (scores_logs, is_logged) in [(true, true), (true, false), (false, true)] {
        let mut node = operating(|task| {
            let logged = scores_logs.then_some(fieldmark_protocol::task::Statistic::Logged);
            task.statistics.extra.collected.extend(logged);
        });
        node.options.policy.trust.models_by = [node.options.keys.identity.public()].into();
        let mut node = node.restart();
        let task = tasks::tasks(node.store()).unwrap()[0].id;
        let join = |mode: Mode| {
            let joining = TrafficChoice {
                budget: SourceBudget {
                    epsilon: Some(8.0),
                    ..SourceBudget::default()
                },
                ..TrafficChoice::default()
            };
            Command::from(Join {
                mode,
                vendor_trust: mode == Mode::Trusted,
                ..Join::with_traffic(task, joining).open()
            })
        };
        node.command(join(Mode::Trusted)).unwrap();
        node.serve(&[0.9, 0.1]);
        if is_logged {
            log(&mut node, 0..3, 1, 0);
        }
        node.options.policy.trust.models_by.clear();
        let mut node = node.restart();
        pass(&mut node, 131_000);
        assert_eq!(
            contributor::contributions(node.store()).unwrap().is_empty(),
            scores_logs
        );
        let is_paused = |node: &Node| consent::list(node.store()).unwrap()[0].blocked.is_some();
        assert_eq!(is_paused(&node), scores_logs);
        if scores_logs {
            node.command(join(Mode::Isolated)).unwrap();
            assert!(!is_paused(&node));
        }
    }
}

#[test]
fn a_log_counts_reused_ids_and_further_requests_of_a_person() {
    let mut node = with_room(5);
    let named = |node: &Node, request, at_ms| Sample {
        person: Some(PersonId::new([1; 16])),
        ..row(node, request, at_ms, 0)
    };
    let rows = vec![named(&node, "named", 1), named(&node, "second", 1)];
    let outcome = log_rows(&mut node, rows);
    assert_eq!((outcome.in_windows, outcome.same_person), (1, 1));
    let first = log(&mut node, 0..3, 1, 0);
    assert_eq!((first.in_windows, first.recurring, first.same_person), (3, 0, 0));
    pass(&mut node, 141_000);
    let again = log(&mut node, 0..4, 141_000, 0);
    assert_eq!((again.in_windows, again.recurring), (1, 3));
    let later = vec![named(&node, "third", 141_000)];
    assert_eq!(log_rows(&mut node, later).same_person, 1);
}

#[test]
fn a_window_that_has_ended_takes_no_requests_from_an_open_one() {
    let mut node = operating(history::with_history);
    let first = tasks::tasks(node.store()).unwrap().remove(0);
    let (mut task, mut challenge) = (
        first.task,
        tasks::challenges(node.store()).unwrap().remove(0).challenge,
    );
    (task.name, challenge.name) = ("second".to_owned(), "second".to_owned());
    node.command(Command::Series(SeriesCommand::CreateChallenge {
        task,
        challenge,
    }))
    .unwrap();
    pass(&mut node, 20_000);
    for view in tasks::tasks(node.store()).unwrap() {
        let budget = SourceBudget {
            epsilon: Some(8.0),
            ..SourceBudget::default()
        };
        node.command(enrol(view.id, budget)).unwrap();
    }
    let due = history::report_now(&mut node).unwrap();
    pass(&mut node, due + 1_000);
    assert_eq!(log(&mut node, 0..20, 1, 0).in_windows, 20);
}
