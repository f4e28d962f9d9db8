//! Chargebacks as the only labels: in the store, after eviction, and for alerts.

use fieldmark_fl::registry::{ACCURACY, PRECISION};
use fieldmark_protocol::ServedId;
use fieldmark_protocol::id::ContentHash;
use fieldmark_results::traffic::{Feedback, Recorded, Response, Sample};
use serde_json::json;

use super::*;
use crate::io::{Command, ServedCommand};
use crate::lone_node::Node;
use crate::served::alerts::{History, Monitor};
use crate::served::labels::{Given, Prefix};

const DAY_MS: u64 = 24 * HOUR_MS;
const ALL: Range<u64> = 0..u64::MAX;

fn prefix(number: u64) -> Prefix {
    *ContentHash::of(&number.to_be_bytes())
        .as_bytes()
        .first_chunk()
        .unwrap()
}

fn model(node: &Node) -> ServedModel {
    crate::served::model(node.store(), &node.release)
        .unwrap()
        .unwrap()
}

fn is_dog(number: u64) -> bool {
    number.is_multiple_of(10) || number % 50 == 5
}

/// Logs 100 requests a day. Three in ten are predicted as "dog", and the first of those is one. Two more are missed.
fn log(node: &mut Node, days: Range<u64>, is_labelled: fn(u64) -> bool) {
    let numbers = 100 * days.start..100 * days.end;
    let id = |number| ServedId::from_slice(&[&prefix(number)[..], &[1, 1, 1, 1, 0, 0]].concat()).unwrap();
    let sample = |number: u64| Sample {
        id: id(number),
        model: node.release,
        request: number.to_string(),
        row: 0,
        rows: 1,
        at_ms: number * DAY_MS / 100,
        slice: None,
        person: None,
        draw: 0,
        rate_ppm: 1_000_000,
        outlying: None,
        input: Vec::new(),
    };
    let response = |number: u64| Response {
        id: id(number),
        answer: if number % 10 < 3 { "dog" } else { "cat" }.to_owned(),
        probabilities: if number % 100 < 50 && number % 10 < 3 {
            vec![0.09, 0.91]
        } else if number % 10 < 3 {
            vec![0.1, 0.9]
        } else {
            vec![0.9, 0.1]
        },
    };
    let now = days.end * DAY_MS;
    let recorded = Recorded {
        models: vec![model(node)],
        samples: numbers.clone().map(sample).collect(),
        responses: numbers.clone().map(response).collect(),
        logged_at_ms: Some(node.now),
        ..Recorded::default()
    };
    let label = |number: u64| {
        let item = json!({ "id": number.to_string(), "label": if is_dog(number) { "dog" } else { "cat" } });
        (prefix(number), Feedback::from_json(&item, now).unwrap())
    };
    let given = Given {
        items: numbers.filter(|number| is_labelled(*number)).map(label).collect(),
        matcher: |item, _| Ok(item.label.as_deref().map(Into::into)),
        was_queued: false,
    };
    node.command(Command::Served(ServedCommand::Record(recorded, given.matcher)))
        .unwrap();
    node.command(Command::Served(ServedCommand::Feedback(given)))
        .unwrap();
}

/// The number of predictions of "dog" that have a label in a scope, and of the correct ones.
fn flagged(node: &Node, scope: &LabelScope) -> (u64, u64) {
    let mut counts = (0, 0);
    let count = |kept: Prediction| {
        counts.0 += u64::from(kept.answer == "dog" && kept.label().is_some());
        counts.1 += u64::from(kept.answer == "dog" && kept.label() == Some("dog"));
        Ok(())
    };
    scope.each(node.store(), &node.release, count).unwrap();
    counts
}

#[test]
fn positives_alone_raise_no_alert_until_there_is_a_default_label() {
    let mut node = Node::keeping(10, 1_000_000);
    log(&mut node, 0..20, is_dog);
    let verdict = assess(node.store(), &model(&node), ALL).unwrap();
    assert!(!verdict.identifies(&PRECISION, Some(1)) && !verdict.identifies(&ACCURACY, None));
    let monitor = |scope: &LabelScope| {
        let mut history = History::read(node.store(), model(&node), 20 * DAY_MS).unwrap();
        history.read_feedback(node.store(), scope).unwrap();
        let mut monitor = Monitor::new(&history.model);
        monitor.look(&history, 20 * DAY_MS);
        let names = Vec::from_iter(monitor.monitored.iter().map(|signal| signal.name()));
        (names.contains(&"performance"), monitor.unidentified)
    };
    let (is_monitored, reason) = monitor(&LabelScope::default());
    assert!(!is_monitored && reason.unwrap().contains("no label is 'cat'"));
    let scope = LabelScope::new(node.store(), &node.release, 15 * DAY_MS, Some("cat".into())).unwrap();
    assert_eq!(
        (monitor(&scope), flagged(&node, &scope)),
        ((true, None), (450, 150))
    );
}

#[test]
fn eviction_neither_hides_selection_nor_invents_it_nor_biases_a_default_label() {
    for (is_labelled, is_random) in [
        ((|at: u64| at.is_multiple_of(10)) as fn(u64) -> bool, false),
        (|at: u64| at.is_multiple_of(7), true),
    ] {
        let mut node = Node::keeping(10, 1_000_000);
        node.options.policy.keeping.bytes_max = 60_000;
        let mut node = node.restart();
        for day in 0..60 {
            node.now += 1_000;
            log(&mut node, day..day + 1, is_labelled);
        }
        let hours = totals::of_model(node.store(), &node.release).unwrap();
        assert!(
            hours
                .iter()
                .any(|(_, hour)| hour.past_labels != Default::default()),
            "labels were evicted"
        );
        assert_eq!(
            assess(node.store(), &model(&node), ALL).unwrap().cause.is_none(),
            is_random
        );
        if !is_random {
            let scope = LabelScope::new(node.store(), &node.release, u64::MAX, Some("cat".into())).unwrap();
            let (all, correct) = flagged(&node, &scope);
            assert!(all >= 30 && all.abs_diff(3 * correct) <= 2, "{correct} of {all}");
        }
    }
}

#[test]
fn a_default_label_identifies_nothing_about_a_predicted_class_without_labels() {
    let shown = |is_labelled: fn(u64) -> bool| {
        let mut node = Node::keeping(10, 1_000_000);
        log(&mut node, 0..12, is_labelled);
        let scope = LabelScope::new(node.store(), &node.release, u64::MAX, Some("cat".into())).unwrap();
        let check = CheckedLabels::new(node.store(), &model(&node), &scope, 0).unwrap();
        let mut history = History::read(node.store(), model(&node), 12 * DAY_MS).unwrap();
        history.read_feedback(node.store(), &scope).unwrap();
        assert_eq!(history.unidentified, check.finding);
        let mut margins = LabelMargins::default();
        check.add_to(&mut margins, 1, &model(&node).labels);
        margins.positive = Some("dog".into());
        let metrics = ["accuracy", "precision", "recall", "npv"].into_iter();
        Vec::from_iter(metrics.filter(|metric| margins.identifies(metric))).join(" ")
    };
    assert_eq!(shown(is_dog), "accuracy precision recall npv");
    assert_eq!(shown(|number| number % 50 == 5), "npv", "declined");
    assert_eq!(
        shown(|number| number % 50 == 5 || number == 10),
        "npv",
        "one was let through"
    );
    assert_eq!(
        shown(|number| is_dog(number) && number % 100 >= 50),
        "npv",
        "declined at high scores"
    );
    assert_eq!(shown(|number| number % 10 < 3), "precision", "reviewed");
}
