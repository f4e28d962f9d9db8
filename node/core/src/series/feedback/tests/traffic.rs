//! The traffic of servers: storing it again, labels, retention and erasure, and which requests a full window keeps.

use fieldmark_results::traffic::{
    Feedback, FeedbackOutcome, Recorded, Response, Sample, ServedModel, satisfaction,
};
use serde_json::{Value, json};

use super::*;
use crate::io::ServedCommand;
use crate::served::labels::{Given, Matched, Prefix};
use crate::served::traffic::Usage;

pub(super) fn prefix(id: &str) -> Prefix {
    ContentHash::of(id.as_bytes()).as_bytes()[..10]
        .try_into()
        .unwrap()
}

pub(super) fn id_of(request: &str, row: u16) -> ServedId {
    ServedId::from_slice(&[&prefix(request)[..], &[1; 4], &row.to_be_bytes()].concat()).unwrap()
}

pub(in crate::series) fn sample(node: &Node, request: &str, draw: u64) -> Sample {
    Sample {
        id: id_of(request, 0),
        model: node.release,
        request: request.to_owned(),
        row: 0,
        rows: 1,
        at_ms: node.now + 1,
        slice: None,
        person: None,
        draw,
        rate_ppm: 1_000_000,
        outlying: None,
        input: vec![7; 600],
    }
}

/// Records samples, to which the model responds with "cat" if it has probabilities.
pub(in crate::series) fn record(node: &mut Node, samples: Vec<Sample>, probabilities: &[f32]) {
    let model: ServedModel = served::model(node.store(), &node.release).unwrap().unwrap();
    let respond = |sample: &Sample| Response {
        id: sample.id,
        answer: "cat".to_owned(),
        probabilities: probabilities.to_vec(),
    };
    let recorded = Recorded {
        models: vec![model],
        responses: samples
            .iter()
            .filter(|_| !probabilities.is_empty())
            .map(respond)
            .collect(),
        samples,
        ..Recorded::default()
    };
    node.command(Command::Served(ServedCommand::Record(recorded, matcher)))
        .unwrap();
}

pub(super) fn matcher(item: &Feedback, model: &ServedModel) -> Result<Option<Matched>, String> {
    let label = item.label.as_ref().ok_or("no label")?.trim();
    let class = model
        .labels
        .iter()
        .find(|class| class.eq_ignore_ascii_case(label));
    Ok(class.map(|class| class.as_str().into()))
}

pub(super) fn give(node: &mut Node, at_ms: u64, items: &[Value]) -> FeedbackOutcome {
    let item = |item: &Value| {
        let item = Feedback::from_json(item, at_ms).unwrap();
        (prefix(&item.id), item)
    };
    let given = Given {
        items: items.iter().map(item).collect(),
        matcher,
        was_queued: false,
    };
    match node
        .command(Command::Served(ServedCommand::Feedback(given)))
        .unwrap()
    {
        Reply::Feedback(outcome) => *outcome,
        other => panic!("{other:?}"),
    }
}

pub(super) fn stored(node: &Node, request: &str, row: u16) -> Option<served::Prediction> {
    served::prediction(node.store(), &id_of(request, row)).unwrap()
}

pub(super) fn with_room(records_max: u32) -> Node {
    enrolled_in(|task| {
        task.statistics.records_max = records_max;
        task.recurrence.as_mut().unwrap().rate_ppm = 1_000_000;
    })
}

#[test]
fn a_spool_that_is_read_twice_changes_nothing_and_a_retry_supplies_the_response() {
    let mut node = with_room(5);
    let first = sample(&node, "a", 5);
    record(&mut node, vec![first.clone()], &[]);
    assert!(stored(&node, "a", 0).unwrap().is_unanswered);
    let retry = sample(&node, "a", 9);
    record(&mut node, vec![retry], &[0.9, 0.1]);
    let before = (node.predictions(), Usage::read(node.store()).unwrap());
    assert_eq!((before.0[0].answer.as_str(), before.1.duplicates), ("cat", 0));
    record(&mut node, vec![first], &[0.9, 0.1]);
    assert_eq!((node.predictions(), Usage::read(node.store()).unwrap()), before);
    // The same id in the next period is the same request.
    pass(&mut node, 131_000);
    let again = sample(&node, "a", 1);
    record(&mut node, vec![again], &[0.9, 0.1]);
    pass(&mut node, 200_000);
    assert_eq!((entered(&node, 0).len(), entered(&node, 1).len()), (1, 0));
    assert_eq!(Usage::read(node.store()).unwrap().duplicates, 1);
}

#[test]
fn a_full_window_keeps_the_smallest_draws_in_any_order_and_whatever_the_model_does() {
    for (order, probabilities) in [
        ([9, 1, 7, 3, 5, 2], &[0.9, 0.1][..]),
        ([1, 2, 3, 5, 7, 9], &[]),
        ([9, 7, 5, 3, 2, 1], &[]),
    ] {
        let mut node = with_room(3);
        for (at, draws) in order.chunks(2).enumerate() {
            let samples = draws
                .iter()
                .map(|draw| sample(&node, &format!("r{draw}"), *draw))
                .collect();
            record(&mut node, samples, probabilities);
            node = if at == 1 { node.restart() } else { node };
        }
        pass(&mut node, 131_000);
        assert_eq!(
            entered(&node, 0),
            ["r1", "r2", "r3"].map(|request| id_of(request, 0)).into()
        );
    }
}

#[test]
fn labels_are_idempotent_corrected_by_later_ones_and_matched() {
    let mut node = with_room(5);
    let row = |row| Sample {
        id: id_of("batch", row),
        row,
        rows: 2,
        ..sample(&node, "batch", 3)
    };
    let samples = vec![sample(&node, "a", 1), sample(&node, "b", 2), row(0), row(1)];
    record(&mut node, samples, &[0.9, 0.1]);
    let items = [
        json!({ "id": "a", "label": "CAT" }),
        json!({ "id": "b", "label": "bird", "rating": 4, "scale": 5 }),
        json!({ "id": "batch", "label": "dog" }),
        json!({ "id": "batch", "row": 1, "label": "dog" }),
        json!({ "id": "gone", "label": "dog" }),
    ];
    let outcome = give(&mut node, 10, &items);
    assert_eq!((outcome.accepted, outcome.corrected, outcome.rejected), (3, 0, 1));
    assert_eq!(
        (&outcome.unknown_ids[..], outcome.unknown_labels["bird"]),
        (&["gone".to_owned()][..], 1)
    );
    assert!(outcome.rejected_ids["batch"].contains("2 rows"));
    assert_eq!(give(&mut node, 11, &items), outcome);
    let correct = |node: &Node| {
        [("a", 0), ("b", 0), ("batch", 0), ("batch", 1)]
            .map(|(id, row)| stored(node, id, row).unwrap().correct())
    };
    assert_eq!(correct(&node), [Some(true), Some(false), None, Some(false)]);
    assert_eq!(stored(&node, "b", 0).unwrap().rating.unwrap().satisfaction, 0.75);
    // A label that was queued earlier does not undo a correction.
    assert_eq!(
        give(&mut node, 20, &[json!({ "id": "a", "label": "dog" })]).corrected,
        1
    );
    give(&mut node, 15, &items);
    let mut node = node.restart();
    assert_eq!(correct(&node)[0], Some(false));
    pass(&mut node, 131_000);
    assert_eq!(
        give(&mut node, 30, &[json!({ "id": "a", "label": "cat" })]).late,
        1
    );
}

#[test]
fn the_scale_of_a_rating_is_never_guessed() {
    let read = [
        ("1", None),
        ("down", None),
        ("-1", None),
        ("1", Some(5)),
        ("5.0", Some(5)),
    ];
    assert_eq!(
        read.map(|(rating, scale)| satisfaction(rating, scale).unwrap()),
        [1.0, 0.0, 0.0, 0.0, 1.0]
    );
    for (rating, scale) in [("4", None), ("0", Some(5)), ("NaN", Some(5)), ("1", Some(1))] {
        assert!(satisfaction(rating, scale).is_err(), "{rating} {scale:?}");
    }
    assert!(
        Feedback::from_json(&json!({ "id": "a", "lable": "cat" }), 0)
            .unwrap_err()
            .contains("lable")
    );
}

#[test]
fn the_disk_limit_deletes_the_oldest_but_takes_nothing_from_a_window() {
    let mut node = with_room(2);
    node.options.policy.keeping.bytes_max = 10_000;
    node = node.restart();
    for draw in 0..300 {
        let samples = vec![sample(&node, &format!("r{draw}"), draw)];
        record(&mut node, samples, &[0.9, 0.1]);
        assert!(Usage::read(node.store()).unwrap().bytes <= 10_000);
    }
    assert!(stored(&node, "r2", 0).is_none() && stored(&node, "r299", 0).is_some());
    assert_eq!(
        give(&mut node, 1, &[json!({ "id": "r0", "label": "cat" })]).accepted,
        1
    );
    pass(&mut node, 131_000);
    assert_eq!(entered(&node, 0), [id_of("r0", 0), id_of("r1", 0)].into());
    assert!(entry::input(node.store(), &id_of("r0", 0)).unwrap().is_some());
    pass(&mut node, 141_000);
    assert_eq!(stored(&node, "r0", 0), None);
    node.now += 31 * 86_400_000;
    node.command(Command::Served(ServedCommand::Expire)).unwrap();
    assert_eq!(
        (node.predictions().len(), Usage::read(node.store()).unwrap().bytes),
        (0, 0)
    );
    assert!(node.store().scan_all(Column::Served, b"y").unwrap().is_empty());
}

#[test]
fn an_erased_request_leaves_the_store_and_its_window() {
    let mut node = with_room(2);
    let samples = vec![sample(&node, "private", 1), sample(&node, "b", 2)];
    record(&mut node, samples, &[0.9, 0.1]);
    let requests = ["private", "never"].map(|id| (prefix(id), id.to_owned())).into();
    let Reply::Erased(erased) = node
        .command(Command::Served(ServedCommand::Erase(requests)))
        .unwrap()
    else {
        panic!("requests are erased")
    };
    assert_eq!(
        (erased.forgotten, erased.unknown_ids),
        (1, vec!["never".to_owned()])
    );
    let samples = vec![sample(&node, "c", 3)];
    record(&mut node, samples, &[0.9, 0.1]);
    let inputs = |tag: &[u8]| node.store().scan_all(Column::Served, tag).unwrap().len();
    assert_eq!(
        (inputs(b"x"), inputs(b"y"), stored(&node, "private", 0)),
        (2, 2, None)
    );
    pass(&mut node, 131_000);
    assert_eq!(entered(&node, 0), [id_of("b", 0), id_of("c", 0)].into());
}

#[test]
fn a_request_that_is_sent_to_two_models_is_one_record() {
    let mut node = with_room(5);
    let rival = ServedModel::described(
        "rival",
        "",
        vec!["cat".into(), "dog".into()],
        Default::default(),
        None,
    );
    let shadow = Sample {
        id: ServedId::from_slice(&[&prefix("a")[..], &[2; 4], &[0, 0]].concat()).unwrap(),
        model: rival.id,
        ..sample(&node, "a", 2)
    };
    let recorded = Recorded {
        samples: vec![sample(&node, "a", 2), shadow],
        models: vec![
            served::model(node.store(), &node.release).unwrap().unwrap(),
            rival,
        ],
        ..Recorded::default()
    };
    let joining = TrafficChoice {
        traffic: recorded.models.iter().map(|model| model.name.clone()).collect(),
        ..TrafficChoice::default()
    };
    let task = tasks::tasks(node.store()).unwrap()[0].id;
    node.command(Command::from(Join::with_traffic(task, joining).open()))
        .unwrap();
    node.command(Command::Served(ServedCommand::Record(recorded, matcher)))
        .unwrap();
    assert_eq!(
        give(&mut node, 1, &[json!({ "id": "a", "label": "cat" })]).accepted,
        1
    );
    assert_eq!(
        node.predictions().iter().filter_map(|kept| kept.label()).count(),
        2
    );
    pass(&mut node, 131_000);
    assert_eq!(entered(&node, 0), [id_of("a", 0)].into());
}

#[test]
fn a_wrong_row_or_model_is_rejected_and_a_preview_stores_nothing() {
    let mut node = with_room(5);
    let first = Sample {
        rows: 2,
        ..sample(&node, "a", 1)
    };
    record(&mut node, vec![first], &[0.9, 0.1]);
    for (item, why) in [
        (json!({ "id": "a", "row": 2, "label": "cat" }), "no row 2"),
        (
            json!({ "id": "a", "row": 0, "model": "typo", "label": "cat" }),
            "'typo' not found",
        ),
    ] {
        assert!(give(&mut node, 1, &[item]).rejected_ids["a"].contains(why));
    }
    let unsampled = json!({ "id": "a", "row": 1, "label": "cat" });
    assert_eq!(give(&mut node, 1, &[unsampled]).unknown, 1);
    let item = Feedback::from_json(&json!({ "id": "a", "row": 0, "label": "Hello" }), 1).unwrap();
    let preview =
        served::labels::preview(node.store(), [(prefix("a"), &item)].into_iter(), |_, _| Ok(None)).unwrap();
    assert_eq!(
        (preview.outcome.accepted, preview.labels, preview.matched),
        (1, 1, 0)
    );
    assert!(preview.classes.contains("cat") && stored(&node, "a", 0).unwrap().truth.is_none());
}
