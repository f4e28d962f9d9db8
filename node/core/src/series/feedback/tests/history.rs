//! A first window that opens at once: what it takes, when it is reported, and what later windows inherit.

use fieldmark_protocol::aggregation::{Abort, AbortReason};

use super::traffic::{id_of, record, sample};
use super::*;

/// Windows of 200 s every 250 s, from second 10 on. The first takes requests until second 110, and is reported at second 160.
pub(super) fn with_history(task: &mut Task) {
    (task.opens_at_ms, task.closes_at_ms) = (10_000, 210_000);
    task.reports_expected = 5;
    task.statistics.extra.starts_with_history = true;
    let recurrence = task.recurrence.as_mut().unwrap();
    (recurrence.period_ms, recurrence.rate_ppm, recurrence.windows) = (250_000, 1_000_000, 2);
}

pub(super) fn report_now(node: &mut Node) -> Result<u64, &'static str> {
    let task = tasks::tasks(node.store()).unwrap()[0].id;
    let reply = node.command(Command::Series(SeriesCommand::ReportHistory { task }));
    reply
        .map(|reply| reply.value().unwrap())
        .map_err(|error| error.code)
}

fn joined_at(now: u64) -> Node {
    let mut node = operating(with_history);
    pass(&mut node, now);
    let task = tasks::tasks(node.store()).unwrap()[0].id;
    let budget = SourceBudget {
        epsilon: Some(8.0),
        ..SourceBudget::default()
    };
    node.command(enrol(task, budget)).unwrap();
    node
}

fn serve(node: &mut Node, request: &str) {
    let sample = sample(node, request, 1);
    record(node, vec![sample], &[0.9, 0.1]);
}

#[test]
fn a_first_window_has_nothing_to_report_until_a_request_is_new() {
    let mut node = joined_at(20_000);
    let is_empty = |node: &Node| {
        let view = tasks::tasks(node.store()).unwrap().remove(0);
        has_nothing_to_report(node.store(), &view, node.now).unwrap()
    };
    assert!(is_empty(&node));
    serve(&mut node, "first");
    assert!(!is_empty(&node));
}

#[test]
fn the_forecast_counts_the_first_window_and_the_reports_that_it_waits_for() {
    let node = operating(with_history);
    let task = tasks::tasks(node.store()).unwrap().remove(0).task;
    let at = |now| forecast(&task, 100, now).unwrap();
    assert_eq!(
        [0, 10_000, 109_999, 110_000].map(|now| at(now).windows),
        [2, 2, 2, 1]
    );
    assert_eq!((at(10_000).reports, at(10_000).may_have_more), (5, true));
}

#[test]
fn a_report_on_request_takes_the_requests_before_it_and_leaves_the_others_to_the_next_window() {
    let mut node = joined_at(20_000);
    serve(&mut node, "before");
    node.now = 30_000;
    let due = report_now(&mut node).unwrap();
    assert!((60_000..61_000).contains(&due), "{due}");
    node = node.restart();
    node.now = 40_000;
    serve(&mut node, "after");
    assert_eq!(report_now(&mut node), Ok(due), "a repetition moves nothing");
    assert_eq!(pass(&mut node, 59_000), []);
    assert_eq!(pass(&mut node, 62_000).len(), 1);
    assert_eq!(entered(&node, 0), [id_of("before", 0)].into());
    assert_eq!(report_now(&mut node), Err("conflict"));

    pass(&mut node, 420_000);
    assert_eq!(entered(&node, 1), [id_of("after", 0)].into());
    let all = tasks::tasks(node.store()).unwrap();
    let expected = BTreeSet::from_iter(
        all.iter()
            .map(|view| (view.task.window, view.task.reports_expected)),
    );
    assert_eq!(expected, [(0, 5), (1, 0)].into());
}

#[test]
fn without_a_request_the_first_window_is_reported_on_schedule() {
    let mut node = joined_at(20_000);
    pass(&mut node, 100_000);
    serve(&mut node, "early");
    pass(&mut node, 120_000);
    serve(&mut node, "late");
    assert_eq!(pass(&mut node, 159_000), []);
    pass(&mut node, 420_000);
    assert_eq!(entered(&node, 0), [id_of("early", 0)].into());
    assert_eq!(entered(&node, 1), [id_of("late", 0)].into());
}

#[test]
fn a_first_window_that_has_ended_early_is_offered_no_request() {
    let mut node = joined_at(20_000);
    serve(&mut node, "before");
    let abort = Abort {
        batch: tasks::tasks(node.store()).unwrap()[0].batch(),
        reason: AbortReason::ByHand,
        detail: String::new(),
    };
    let operator = node.options.keys.identity.clone();
    node.learn(&operator, Kind::Abort, abort.encode());
    pass(&mut node, 30_000);
    serve(&mut node, "after");
    let has_entered = |request| {
        let kept = served::prediction(node.store(), &id_of(request, 0)).unwrap();
        kept.unwrap().enters.is_some()
    };
    assert_eq!(["before", "after"].map(has_entered), [true, false]);
}

#[test]
fn a_node_that_reports_leaves_and_joins_again_gives_new_requests_to_the_next_window() {
    let mut node = joined_at(20_000);
    report_now(&mut node).unwrap();
    assert_eq!(pass(&mut node, 55_000).len(), 1);
    let task = tasks::tasks(node.store()).unwrap()[0].id;
    node.command(Command::Series(SeriesCommand::Leave { task }))
        .unwrap();
    node.command(enrol(task, SourceBudget::default())).unwrap();
    pass(&mut node, 60_000);
    serve(&mut node, "after");
    pass(&mut node, 420_000);
    assert_eq!(entered(&node, 1), [id_of("after", 0)].into());
}

#[test]
fn a_late_company_reports_to_the_first_window_only_on_request() {
    assert_eq!(pass(&mut joined_at(120_000), 209_000), []);
    let mut node = joined_at(120_000);
    report_now(&mut node).unwrap();
    assert_eq!(pass(&mut node, 155_000).len(), 1);
    assert_eq!(report_now(&mut joined_at(200_000)), Err("refused"));
    assert_eq!(report_now(&mut operating(with_history)), Err("refused"));
    assert_eq!(report_now(&mut enrolled()), Err("refused"));
}
