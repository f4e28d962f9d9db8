//! Early windows: when an operator can open one, and which consents cover it.

use fieldmark_api::challenges::NextWindow;
use fieldmark_ledger::series as windows;

use super::versions::{agree, following, has_report, publish, window};
use super::*;
use crate::series::scheduler::next_window;
use crate::specs::challenges::{Next, NextError};

fn early(node: &Node) -> Result<Next, NextError> {
    let changes = NextWindow {
        now: true,
        ..NextWindow::default()
    };
    let operator = node.options.keys.identity.public();
    next_window(node.store(), "cats-in-use", &operator, &changes, node.now)
}

fn sign(node: &mut Node, Next { task, challenge, .. }: Next) {
    let challenge = Challenge {
        name: task.window_name(),
        ..challenge
    };
    let command = Box::new(Command::Series(SeriesCommand::CreateChallenge {
        task,
        challenge,
    }));
    tell_of(node, Input::Command { id: 1, command });
    let until = node.now + 3_000;
    work(node, until);
}

fn open_early(node: &mut Node) {
    let next = early(node).unwrap();
    sign(node, next);
}

fn abort(node: &mut Node, name: &str) {
    let (batch, detail) = (window(node, name).unwrap().batch(), String::new());
    node.command(Command::Series(SeriesCommand::Abort { batch, detail }))
        .unwrap();
}

/// A node that has not joined its series, whose first window ended at once.
fn between_windows() -> Node {
    let mut node = following();
    abort(&mut node, "");
    node
}

/// A node whose dataset has been reported to the first window, which has just closed.
fn after_a_report() -> Node {
    let mut node = following();
    agree(&mut node, 0);
    work(&mut node, 110_000);
    mark_uploaded(&mut node);
    work(&mut node, 141_000);
    node
}

#[test]
fn a_waiting_dataset_scores_the_newest_version_at_once_and_the_schedule_stays() {
    let mut node = between_windows();
    publish(&mut node, "1.1.0", "FP32");
    agree(&mut node, 0);
    open_early(&mut node);
    let [first, version, opened] = ["", "-v1", "-e1"].map(|name| window(&node, name).unwrap());
    assert_eq!(opened.task.statistics.releases, version.task.statistics.releases);
    assert_eq!((opened.task.reports_expected, spent(&node).1), (0, 1));
    assert!(has_report(&node, "-e1"));
    assert_eq!(
        windows::latest(node.store(), &opened.id).unwrap().unwrap().task,
        first
    );

    mark_uploaded(&mut node);
    work(&mut node, 165_000);
    assert_eq!(window(&node, "-w1").unwrap().task.opens_at_ms, 160_000);
    assert!(!has_report(&node, "-w1"));
}

#[test]
fn reported_records_stay_out_even_for_a_new_version_and_new_records_enter() {
    let mut node = after_a_report();
    publish(&mut node, "1.1.0", "FP32");
    open_early(&mut node);
    assert!(!has_report(&node, "-e1"));
    let task = window(&node, "").unwrap().id;
    let mut join = with_cats(task);
    join.options.new_records = true;
    let command = Box::new(join.into());
    tell_of(&mut node, Input::Command { id: 1, command });
    work(&mut node, 152_000);
    assert!(has_report(&node, "-e1"));
}

#[test]
fn each_join_covers_one_early_window() {
    let mut node = between_windows();
    agree(&mut node, 1);
    open_early(&mut node);
    abort(&mut node, "-e1");
    open_early(&mut node);
    let reason = skipped(node.store(), window(&node, "-e2").unwrap().batch());
    assert!(reason.unwrap().unwrap().contains("one early window"));
    assert_eq!(join(&mut node, false), DatasetPlan::OpenWindow);
    work(&mut node, 115_000);
    assert!(has_report(&node, "-e2"));
}

#[test]
fn a_window_that_leaves_the_schedule_unmarked_gets_no_report() {
    let mut node = between_windows();
    agree(&mut node, 1);
    let mut next = early(&node).unwrap();
    next.task.recurrence.as_mut().unwrap().early_window = 0;
    next.task.window = 1;
    sign(&mut node, next);
    let reason = skipped(node.store(), window(&node, "-w1").unwrap().batch());
    assert!(reason.unwrap().unwrap().contains("different schedule"));
}

#[test]
fn traffic_skips_an_early_window_and_enters_the_scheduled_one() {
    let mut node = between_windows();
    let task = window(&node, "").unwrap().id;
    node.command(enrol(task, SourceBudget::default())).unwrap();
    open_early(&mut node);
    work(&mut node, 195_000);
    assert!(!has_report(&node, "-e1") && has_report(&node, "-w1"));
}

#[test]
fn none_opens_beside_an_open_window() {
    let mut node = following();
    assert!(matches!(early(&node), Err(NextError::StillOpen(_))));
    abort(&mut node, "");
    open_early(&mut node);
    assert!(matches!(early(&node), Err(NextError::StillOpen(name)) if name == "cats-in-use-e1"));
}

#[test]
fn a_retired_series_opens_no_window_and_takes_no_report() {
    for is_retired in [false, true] {
        let mut node = operating(|task| task.statistics.extra.has_earlier_labels = is_retired);
        register(&mut node, "first");
        work(&mut node, 100_000);
        agree(&mut node, 0);
        assert_eq!(has_report(&node, ""), !is_retired);
        assert_eq!(matches!(early(&node), Err(NextError::Retired(_))), is_retired);
        work(&mut node, 200_000);
        assert_eq!(window(&node, "-w1").is_none(), is_retired);
    }
}
