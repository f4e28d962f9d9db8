//! A registered dataset in a series: which windows it enters, what it pays, and a budget that it shares with traffic.

use fieldmark_api::feedback::DatasetPlan;
use fieldmark_protocol::release::Release;

use super::*;
use crate::io::{PrivacyCommand, RegistryCommand};
use crate::privacy::sharing;
use crate::series::join::{Source, Target};

mod early;
mod editions;
mod versions;

/// A node that opens four windows, at seconds 100, 160, 220 and 280, and has the dataset `cats`.
fn company() -> Node {
    let mut node = operating(|task| {
        let series = task.recurrence.as_mut().unwrap();
        series.rate_ppm = 1_000_000;
        (series.windows, series.follows_releases) = (4, true);
    });
    register(&mut node, "first");
    node
}

fn rows() -> DatasetSketch {
    let mut sketch = DatasetSketch::default();
    (0..100_u8).for_each(|row| sketch.records.insert(&[row]));
    sketch
}

fn register(node: &mut Node, version: &str) {
    let dataset = Dataset {
        name: "cats".into(),
        source: "cats".into(),
        path: "/data/cats.csv".into(),
        version: version.into(),
        records: 500,
        slices: vec!["clean".into()],
        ..Dataset::default()
    };
    let budget = SourceBudget {
        epsilon: Some(9.0),
        ..SourceBudget::default()
    };
    let sketch = rows();
    node.command(Command::Privacy(PrivacyCommand::AddDataset {
        dataset,
        sketch,
        budget,
    }))
    .unwrap();
}

fn latest(node: &Node) -> TaskView {
    let all = tasks::tasks(node.store()).unwrap().into_iter();
    all.max_by_key(|view| view.task.opens_at_ms).unwrap()
}

/// The join of a series with the dataset `cats`.
fn with_cats(task: RecordId) -> Join {
    Join::with_dataset(Target::Feedback(task), "cats")
        .limited(9.0)
        .open()
}

fn join(node: &mut Node, has_new_records: bool) -> DatasetPlan {
    let scheduled = fieldmark_ledger::series::latest(node.store(), &latest(node).id);
    let task = scheduled.unwrap().unwrap().task.id;
    let mut join = with_cats(task);
    join.options.new_records = has_new_records;
    join.options.version_windows = Some(VERSION_WINDOWS_DEFAULT);
    let Joined::Dataset(plan) = node.join(join.clone().dry_run()).unwrap() else {
        panic!("a dataset has a plan")
    };
    let command = Box::new(join.into());
    tell_of(node, Input::Command { id: 1, command });
    plan
}

/// Passes time, and makes the reports that fall due.
fn work(node: &mut Node, until: u64) {
    while node.now < until {
        node.now += 1_000;
        tell(node);
    }
}

/// Stores that the report to the latest window has reached its leader.
fn mark_uploaded(node: &mut Node) {
    let mut own = contributor::kept(node.store(), latest(node).batch())
        .unwrap()
        .unwrap();
    (own.state, own.schedule.held_back) = (contributor::State::Uploaded { received_at_ms: 1 }, false);
    let (mut store, mut writes) = (node.store().clone(), Batch::new());
    own.put(&mut writes);
    fieldmark_protocol::machine::Store::commit(&mut store, &writes).unwrap();
    node.start_from(store);
}

/// Joins the first window, and uploads the report.
fn reported() -> Node {
    let mut node = company();
    work(&mut node, 105_000);
    assert_eq!(join(&mut node, false), DatasetPlan::OpenWindow);
    work(&mut node, 110_000);
    mark_uploaded(&mut node);
    assert!(spent(&node).0 > 0.0);
    node
}

fn windows_joined(node: &Node) -> Vec<u64> {
    let all = contributor::contributions(node.store()).unwrap();
    BTreeSet::from_iter(all.iter().map(|own| own.window))
        .into_iter()
        .collect()
}

#[test]
fn a_dataset_waits_for_the_next_window_if_none_is_open() {
    let mut node = company();
    assert_eq!(
        join(&mut node, false),
        DatasetPlan::NextWindow { opens_at_ms: 100_000 }
    );
    work(&mut node, 99_000);
    assert_eq!((windows_joined(&node), spent(&node).1), (vec![], 0));
    work(&mut node, 103_000);
    assert_eq!((windows_joined(&node), spent(&node).1), (vec![0], 1));
}

#[test]
fn a_repeated_join_says_that_its_report_is_pending() {
    let mut node = company();
    work(&mut node, 105_000);
    join(&mut node, false);
    work(&mut node, 110_000);
    let own = contributor::kept(node.store(), latest(&node).batch());
    let sends_at_ms = Some(own.unwrap().unwrap().schedule.leaves_at_ms);
    assert_eq!(join(&mut node, false), DatasetPlan::Pending { sends_at_ms });
    mark_uploaded(&mut node);
    assert_eq!(join(&mut node, false), DatasetPlan::Reported);
}

#[test]
fn a_new_budget_is_reported_once_however_often_it_is_stated() {
    let mut node = reported();
    work(&mut node, 170_000);
    for (is_renewal, plan) in [(false, DatasetPlan::Reported), (true, DatasetPlan::OpenWindow)] {
        let mut join = with_cats(latest(&node).id);
        join.options.new_budget = true;
        if is_renewal {
            join.source = Source::Renewal("cats".into());
            join.is_dry_run = true;
        }
        assert_eq!(node.join(join), Ok(Joined::Dataset(plan)));
    }
    work(&mut node, 330_000);
    assert_eq!(windows_joined(&node), [0]);
}

#[test]
fn neither_a_new_version_nor_joining_again_reports_a_dataset_twice() {
    let mut node = reported();
    register(&mut node, "second");
    work(&mut node, 170_000);
    let task = latest(&node).id;
    node.command(Command::Series(SeriesCommand::Leave { task }))
        .unwrap();
    assert_eq!(join(&mut node, false), DatasetPlan::Reported);
    let single = node.command(Command::from(Join::with_dataset(Target::Window(task), "cats")));
    assert_eq!(single.unwrap_err().code, "conflict");
    work(&mut node, 330_000);
    assert_eq!((windows_joined(&node), spent(&node).1), (vec![0], 1));
}

#[test]
fn the_owners_statement_allows_one_more_report_at_the_full_cost() {
    let mut node = reported();
    let (cost, _) = spent(&node);
    work(&mut node, 165_000);
    assert_eq!(join(&mut node, true), DatasetPlan::OpenWindow);
    work(&mut node, 170_000);
    mark_uploaded(&mut node);
    work(&mut node, 330_000);
    assert_eq!(
        (windows_joined(&node), spent(&node)),
        (vec![0, 1], (2.0 * cost, 2))
    );
}

#[test]
fn a_dataset_enters_the_next_window_once_the_first_has_no_result() {
    let mut node = reported();
    let first = latest(&node).batch();
    work(&mut node, 170_000);
    assert_eq!(windows_joined(&node), [0], "the first window is undecided");
    let detail = String::new();
    node.command(Command::Series(SeriesCommand::Abort { batch: first, detail }))
        .unwrap();
    work(&mut node, 180_000);
    assert_eq!(windows_joined(&node), [0, 1]);
}

#[test]
fn traffic_that_shares_a_source_adds_one_charge_to_those_of_the_dataset() {
    let mut node = reported();
    let (cost, _) = spent(&node);
    let joining = TrafficChoice {
        source: Some("cats".into()),
        ..TrafficChoice::default()
    };
    let task = latest(&node).id;
    node.command(Command::from(Join::with_traffic(task, joining).open()))
        .unwrap();
    for reported_at in [195_000, 255_000] {
        work(&mut node, reported_at);
        mark_uploaded(&mut node);
    }
    let budgets = crate::privacy::spending::budgets(node.store()).unwrap();
    assert_eq!((budgets.len(), windows_joined(&node)), (1, vec![0, 1, 2]));
    assert_eq!(spent(&node).0, 2.0 * cost);
}

#[test]
fn traffic_takes_its_spending_to_the_source_that_it_overlaps_with() {
    let mut node = company();
    let task = latest(&node).id;
    node.command(enrol(task, SourceBudget::default())).unwrap();
    work(&mut node, 135_000);
    mark_uploaded(&mut node);
    let (cost, _) = spent(&node);
    for source in [Some("cats".to_owned()), None] {
        let joining = TrafficChoice {
            source,
            ..TrafficChoice::default()
        };
        node.command(Command::from(Join::with_traffic(task, joining).open()))
            .unwrap();
    }
    work(&mut node, 195_000);
    let filter = budgets::filter(node.store(), "cats").unwrap().unwrap();
    assert_eq!(filter.spent().value(), cost);
    let own = contributor::kept(node.store(), latest(&node).batch())
        .unwrap()
        .unwrap();
    assert_eq!((own.window, own.source.as_str()), (1, "cats"));
}

#[test]
fn a_purpose_is_only_what_an_operator_wrote() {
    let stated = offers::Statement {
        purpose: Some("Two\nlines.".into()),
        contact: Some("ml@example.org".into()),
    };
    assert_eq!(offers::Statement::of(&stated.scenario()), stated);
    for generated in [
        "",
        "Performance on production traffic.",
        "AUROC on production traffic.",
    ] {
        assert_eq!(offers::Statement::of(generated), offers::Statement::default());
    }
    assert!(
        offers::Statement::of("We test bias on production traffic.")
            .purpose
            .is_some()
    );
}

#[test]
fn a_dataset_follows_a_report_of_traffic_only_on_the_owners_statement() {
    let mut node = company();
    let task = latest(&node).id;
    node.command(enrol(task, SourceBudget::default())).unwrap();
    work(&mut node, 135_000);
    mark_uploaded(&mut node);
    work(&mut node, 165_000);
    assert_eq!(join(&mut node, false), DatasetPlan::Reported);
    assert_eq!(join(&mut node, true), DatasetPlan::OpenWindow);
}

#[test]
fn matching_rows_with_persons_close_a_source_only_if_no_series_is_charged_to_it() {
    for is_joined in [false, true] {
        let mut node = company();
        if is_joined {
            join(&mut node, false);
        }
        let dataset = Dataset {
            name: "owners".into(),
            source: "persons".into(),
            version: "other".into(),
            ..Dataset::default()
        };
        node.command(Command::Privacy(PrivacyCommand::OpenPopulation {
            dataset,
            sketch: rows(),
            budget: SourceBudget::default(),
            period: None,
        }))
        .unwrap();
        let closed = crate::privacy::populations::joined(node.store(), "cats").unwrap();
        assert_eq!(closed.is_none(), is_joined);
        work(&mut node, 103_000);
        assert_eq!(windows_joined(&node).len(), usize::from(is_joined));
    }
}

#[test]
fn a_source_that_cannot_take_the_traffic_refuses_it_and_shares_its_limit() {
    let mut node = company();
    let task = latest(&node).id;
    node.command(enrol(task, SourceBudget::default())).unwrap();
    work(&mut node, 135_000);
    mark_uploaded(&mut node);
    let dataset = Dataset {
        name: "small".into(),
        source: "small".into(),
        version: "small".into(),
        ..Dataset::default()
    };
    let budget = SourceBudget {
        epsilon: Some(2.5),
        ..SourceBudget::default()
    };
    let sketch = DatasetSketch::default();
    node.command(Command::Privacy(PrivacyCommand::AddDataset {
        dataset,
        sketch,
        budget,
    }))
    .unwrap();
    // The source could pay for one window, if it had spent nothing.
    let mut store = node.store().clone();
    let mut filter = budgets::filter(&store, "small").unwrap().unwrap();
    filter.charge_sent([7; 32], filter.limit());
    let mut writes = Batch::new();
    budgets::put_filter(&mut writes, "small", &filter);
    fieldmark_protocol::machine::Store::commit(&mut store, &writes).unwrap();
    node.start_from(store);
    let joining = TrafficChoice {
        source: Some("small".into()),
        ..TrafficChoice::default()
    };
    let join = Join::with_traffic(task, joining).open();
    let is_shared = |node: &Node| sharing::is_shared(node.store(), "small", "served.cats-in-use").unwrap();
    let mut asked = join.clone().dry_run();
    asked.options.dry_run = true;
    assert_eq!(node.join(asked).unwrap_err().code, "budget");
    // The plan of the real join must let its command through.
    node.join(join.clone().dry_run()).unwrap();
    assert!(!is_shared(&node));
    let refusal = node.join(join).unwrap_err();
    assert!(
        refusal.message.contains("of 2.5") && is_shared(&node),
        "{refusal:?}"
    );
    let filter = budgets::filter(node.store(), "small").unwrap().unwrap();
    let traffic = datasets::declared(node.store(), "served.cats-in-use")
        .unwrap()
        .unwrap();
    assert_eq!(
        (filter.charges().count(), traffic.source.as_str()),
        (1, "served.cats-in-use")
    );
}

#[test]
fn traffic_that_moves_to_a_linked_dataset_counts_once() {
    let mut node = reported();
    let (cost, _) = spent(&node);
    let task = latest(&node).id;
    node.command(enrol(task, SourceBudget::default())).unwrap();
    work(&mut node, 195_000);
    mark_uploaded(&mut node);
    let shown = |node: &Node| {
        let all = crate::privacy::spending::with_persons(node.store(), node.now).unwrap();
        let own = all.into_iter().find(|view| view.source == "cats").unwrap();
        assert_eq!(own.datasets, ["cats", "served.cats-in-use"]);
        own.rho_reserved + own.rho_committed
    };
    assert_eq!(shown(&node), 2.0 * cost);
    let joining = TrafficChoice {
        source: Some("cats".into()),
        ..TrafficChoice::default()
    };
    let task = latest(&node).id;
    node.join(Join::with_traffic(task, joining).open()).unwrap();
    join(&mut node, false);
    assert_eq!(shown(&node), 2.0 * cost);
}

#[test]
fn matching_rows_with_persons_do_not_close_a_source_that_shares_its_budget_with_traffic() {
    let mut node = reported();
    let task = latest(&node).id;
    node.command(enrol(task, SourceBudget::default())).unwrap();
    let dataset = Dataset {
        name: "owners".into(),
        source: "persons".into(),
        version: "other".into(),
        ..Dataset::default()
    };
    node.command(Command::Privacy(PrivacyCommand::OpenPopulation {
        dataset,
        sketch: rows(),
        budget: SourceBudget::default(),
        period: None,
    }))
    .unwrap();
    assert_eq!(
        crate::privacy::populations::joined(node.store(), "cats").unwrap(),
        None
    );
}
