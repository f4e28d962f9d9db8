//! Tests of recurring windows: who opens them, what enters which, and what a crash changes.

use std::collections::BTreeSet;

use fieldmark_fl::schema::Schema;
use fieldmark_protocol::challenge::{Challenge, Slice};
use fieldmark_protocol::task::Recurrence;
use fieldmark_protocol::trust::TrustPolicy;
use fieldmark_protocol::{Kind, SecretKey};

use super::*;
use crate::aggregation::params;
use crate::compute::{Job, JobResult, ModelJob};
use crate::io::{Command, Input, Output, Reply, SeriesCommand, SourceBudget};
use crate::lone_node::{Node, committee};

mod history;
mod logs;
mod neighbours;
mod population;
mod refitted;
mod registered;
mod request_pool;
mod series;
pub(in crate::series) mod traffic;

/// A feedback window of 40 s every minute, its first from second 100 on, that draws half of what is served.
pub(crate) fn example_terms(node: &Node) -> (Task, Challenge) {
    let mut task = Task::example()
        .with_name("cats-in-use")
        .with_committee(committee())
        .with_statistics(&[node.release], &[FIELD_SLICE], 50)
        .with_window(100_000, 140_000);
    task.statistics.extra.missing_views = true;
    task.recurrence = Some(Recurrence {
        period_ms: 60_000,
        windows: 3,
        rate_ppm: 500_000,
        label_delay_ms: 0,
        follows_releases: false,
        early_window: 0,
    });
    calibrate(&mut task);
    let challenge = Challenge {
        name: task.name.clone(),
        scenario: "Cats, as customers send them.".into(),
        task: RecordId::new([0; 32]),
        slices: vec![Slice {
            name: FIELD_SLICE.into(),
            description: "in use".into(),
        }],
        clean_slice: FIELD_SLICE.into(),
        metric: "accuracy".into(),
        previous: None,
        witnesses: Vec::new(),
        submissions: fieldmark_protocol::submission::Rule::default(),
    };
    (task, challenge)
}

/// Makes a task's noise anew, after it changed.
pub(in crate::series) fn calibrate(task: &mut Task) {
    let schema = Schema::new(&params::schema_params(task)).unwrap();
    task.privacy.l2_squared = params::sensitivity_squared(task, &schema);
    task.privacy.sigma_squared = task.privacy.l2_squared * 8;
}

/// A node that opens the series and is enrolled in it.
pub(in crate::series) fn enrolled() -> Node {
    enrolled_in(|_| ())
}

/// A node that opens a changed series, and has not joined it.
fn operating(change: impl Fn(&mut Task)) -> Node {
    let mut node = Node::keeping(1_000, 1_000_000);
    let (mut task, mut challenge) = example_terms(&node);
    change(&mut task);
    calibrate(&mut task);
    let slice = |name: &String| Slice {
        name: name.clone(),
        description: String::new(),
    };
    challenge.slices = task.statistics.slices.iter().map(slice).collect();
    challenge.clean_slice.clone_from(&task.statistics.slices[0]);
    node.command(Command::Series(SeriesCommand::CreateChallenge {
        task,
        challenge,
    }))
    .unwrap();
    let trust = TrustPolicy {
        aggregators: [committee()[0].identity].into(),
        ..TrustPolicy::default()
    };
    node.options.policy.trust = trust.clone();
    node.options.policy.epsilon_max = 10.0;
    node.restart()
}

/// A node that is enrolled in a changed series.
fn enrolled_in(change: impl Fn(&mut Task)) -> Node {
    let mut node = operating(change);
    let task = tasks::tasks(node.store()).unwrap()[0].id;
    let budget = SourceBudget {
        epsilon: Some(8.0),
        ..SourceBudget::default()
    };
    node.command(enrol(task, budget)).unwrap();
    node
}

fn enrol(task: RecordId, budget: SourceBudget) -> Command {
    let joining = TrafficChoice {
        budget,
        ..TrafficChoice::default()
    };
    Command::from(Join::with_traffic(task, joining).open())
}

/// Passes time up to `until`, a second at a time; returns the windows that were asked to be evaluated.
pub(in crate::series) fn pass(node: &mut Node, until: u64) -> Vec<BatchId> {
    let mut asked = Vec::new();
    while node.now < until {
        node.now += 1_000;
        for output in node.driver.step([(node.now, Input::Timer)]).unwrap() {
            if let Output::Compute { work, .. } = output
                && let Job::Model(ModelJob::Trial { batch, .. }) = *work
            {
                asked.push(batch);
            }
        }
    }
    asked
}

fn entered(node: &Node, window: u64) -> BTreeSet<ServedId> {
    let all = tasks::tasks(node.store()).unwrap();
    let view = all.iter().find(|view| view.task.window == window).unwrap();
    let members = members(node.store(), view.batch()).unwrap();
    members.unwrap_or_default().into_iter().collect()
}

#[test]
fn a_removed_node_cannot_join_until_a_peer_accepts_it() {
    let mut node = enrolled();
    let task = tasks::tasks(node.store()).unwrap()[0].id;
    let peer = committee()[0].node_key;
    for (input, is_refused) in [
        (Input::Removed, true),
        (Input::Connected { peer }, false),
        (Input::Disconnected { peer }, false),
        (Input::Connected { peer }, false),
        (Input::Removed, false),
        (Input::Disconnected { peer }, true),
    ] {
        node.driver.step([(node.now, input)]).unwrap();
        let error = node.command(enrol(task, SourceBudget::default())).err();
        assert_eq!(
            error.map(|error| error.message.contains("was removed")),
            is_refused.then_some(true)
        );
    }
}

#[test]
fn each_counted_prediction_enters_one_window_whatever_crashes() {
    let mut node = enrolled();
    for _ in 0..40 {
        node.serve(&[0.9, 0.1]);
    }
    let counted = |node: &Node| -> BTreeSet<ServedId> {
        let all = node.predictions();
        all.iter()
            .filter(|kept| kept.counted)
            .map(|kept| kept.request_id)
            .collect()
    };
    let first = counted(&node);
    assert!((8..32).contains(&first.len()), "half of 40: {}", first.len());
    assert_eq!(pass(&mut node, 129_000), []);
    let asked = pass(&mut node, 131_000);
    assert_eq!(
        asked.len(),
        1,
        "the report of window 0 is made when three quarters have passed"
    );
    assert_eq!(entered(&node, 0), first);
    // Stopped in the middle of the window and started again: nothing enters twice.
    node = node.restart();
    for _ in 0..40 {
        node.serve(&[0.2, 0.8]);
    }
    pass(&mut node, 161_000);
    node = node.restart();
    pass(&mut node, 200_000);
    let second = entered(&node, 1);
    assert!(second.is_disjoint(&first) && !second.is_empty());
    assert_eq!(
        second.union(&first).copied().collect::<BTreeSet<_>>(),
        counted(&node)
    );
    // Reported truths stay, and nobody is asked for them any more.
    let id = *first.iter().next().unwrap();
    assert_eq!(node.label(id, "dog", false).unwrap_err().code, "conflict");
    let waiting = view::waiting(node.store(), None, view::LabelOrder::Field, 100).unwrap();
    let waiting: BTreeSet<ServedId> = waiting.iter().map(|kept| kept.request_id).collect();
    assert_eq!(waiting.len(), 80 - first.len() - second.len());
    assert!(waiting.is_disjoint(&first) && waiting.is_disjoint(&second));
}

#[test]
fn windows_open_by_themselves_and_end() {
    let mut node = enrolled();
    pass(&mut node, 400_000);
    let windows: Vec<_> = tasks::tasks(node.store()).unwrap();
    let mut numbers: Vec<u64> = windows.iter().map(|view| view.task.window).collect();
    numbers.sort_unstable();
    assert_eq!(numbers, [0, 1, 2]);
    let opens: BTreeSet<u64> = windows.iter().map(|view| view.task.opens_at_ms).collect();
    assert_eq!(opens, [100_000, 160_000, 220_000].into());
    assert!(windows.iter().all(|view| view.task.name == "cats-in-use"));
}

#[test]
fn a_window_that_passed_while_the_node_was_down_is_skipped() {
    let mut node = enrolled();
    node.now = 230_000;
    node = node.restart();
    pass(&mut node, 240_000);
    let numbers: BTreeSet<u64> = tasks::tasks(node.store())
        .unwrap()
        .iter()
        .map(|v| v.task.window)
        .collect();
    assert_eq!(numbers, [0, 2].into());
}

#[test]
fn only_feedback_windows_are_enrolled_in() {
    let mut node = Node::keeping(10, 1_000_000);
    let (mut task, challenge) = example_terms(&node);
    task.recurrence = None;
    calibrate(&mut task);
    node.command(Command::Series(SeriesCommand::CreateChallenge {
        task,
        challenge,
    }))
    .unwrap();
    let budget = SourceBudget::default();
    let task = tasks::tasks(node.store()).unwrap()[0].id;
    let error = node.command(enrol(task, budget)).unwrap_err();
    assert_eq!(error.code, "invalid");
    let task = RecordId::new([3; 32]);
    let error = node.command(enrol(task, budget)).unwrap_err();
    assert_eq!(error.code, "not-found");
}

#[test]
fn windows_without_a_place_for_unlabelled_predictions_are_neither_opened_nor_joined() {
    let mut node = Node::keeping(10, 1_000_000);
    let (mut task, challenge) = example_terms(&node);
    task.statistics.extra.missing_views = false;
    calibrate(&mut task);
    let command = Command::Series(SeriesCommand::CreateChallenge {
        task: task.clone(),
        challenge,
    });
    let error = node.command(command).unwrap_err();
    assert!(
        error.code == "invalid" && error.message.contains("may never get a label"),
        "{error:?}"
    );
    // Another program signed it.
    let id = node.learn(&SecretKey::from_seed(&[77; 32]), Kind::Task, task.encode());
    assert_eq!(tasks::task(node.store(), &id).unwrap().unwrap().task, task);
    let budget = SourceBudget::default();
    let error = node.command(enrol(id, budget)).unwrap_err();
    assert!(
        error.code == "refused" && error.message.contains("unlabelled predictions"),
        "{error:?}"
    );
}

/// What the sources have spent, and how many charges stand.
fn spent(node: &Node) -> (f64, usize) {
    let budgets = crate::privacy::spending::budgets(node.store()).unwrap();
    let sums = budgets
        .iter()
        .map(|b| (b.rho_reserved + b.rho_committed, b.charges));
    sums.fold((0.0, 0), |(rho, charges), (more, one)| {
        (rho + more, charges + one)
    })
}

/// Evaluates whatever is asked for, as a shell does: one record, nothing right.
fn tell(node: &mut Node) {
    tell_of(node, Input::Timer);
}

fn tell_of(node: &mut Node, input: Input) {
    let mut inputs = vec![input];
    while let Some(input) = inputs.pop() {
        for output in node.driver.step([(node.now, input)]).unwrap() {
            let Output::Compute { job, work } = output else {
                continue;
            };
            let result = match *work {
                Job::Model(ModelJob::Trial { statistics, .. }) if statistics.extra.plans_by_size => {
                    JobResult::Tried(Ok(crate::lone_node::SIZED_PLAN))
                }
                Job::Model(ModelJob::Trial { .. }) => JobResult::Tried(Ok(500.into())),
                Job::Model(ModelJob::Evaluate { schema, .. }) => {
                    let length = Schema::new(&schema).unwrap().len();
                    let mut values = vec![0; length];
                    values[0] = 1;
                    JobResult::Evaluated(Ok(values))
                }
                _ => continue,
            };
            inputs.push(Input::Done { job, result });
        }
    }
}

#[test]
fn a_clock_that_jumps_charges_nothing_twice() {
    let mut node = enrolled();
    for _ in 0..40 {
        node.serve(&[0.9, 0.1]);
    }
    node.now = 131_000;
    tell(&mut node);
    let (cost, charges) = spent(&node);
    assert!(cost > 0.0 && charges == 1, "{cost} {charges}");
    for now in [1, 131_500, 99_000, 50_000_000, 0, u64::MAX / 4, 130_500, 131_000] {
        node.now = now;
        tell(&mut node);
        node = node.restart();
        tell(&mut node);
        let (now_spent, charges) = spent(&node);
        let windows = tasks::tasks(node.store()).unwrap().len();
        assert!(now_spent <= cost * windows as f64, "{now}: {now_spent}");
        assert!(
            charges <= windows,
            "{now}: {charges} charges for {windows} windows"
        );
    }
}

#[test]
fn what_a_window_has_no_room_for_enters_no_other() {
    let mut node = enrolled_in(|task| {
        task.statistics.records_max = 3;
        task.recurrence.as_mut().unwrap().rate_ppm = 1_000_000;
    });
    let mut first: BTreeSet<ServedId> = (0..5).map(|_| node.serve(&[0.9, 0.1])).collect();
    node = node.restart();
    first.insert(node.serve(&[0.9, 0.1]));
    pass(&mut node, 131_000);
    assert!(entered(&node, 0).len() == 3 && entered(&node, 0).is_subset(&first));
    let second = node.serve(&[0.9, 0.1]);
    pass(&mut node, 200_000);
    assert_eq!(entered(&node, 1), [second].into());
}

#[test]
fn an_input_stays_until_its_window_closes_whatever_else_is_served() {
    let mut node = enrolled_in(|task| {
        task.statistics.records_max = 2;
        task.recurrence.as_mut().unwrap().rate_ppm = 1_000_000;
    });
    node.options.policy.keeping.inputs_max = 1;
    node = node.restart();
    for _ in 0..32 {
        node.serve(&[0.5, 0.5]);
    }
    let entering = node
        .predictions()
        .into_iter()
        .filter(|kept| kept.enters.is_some());
    let entering: [ServedId; 32] = Vec::from_iter(entering.map(|kept| kept.request_id))
        .try_into()
        .unwrap();
    let kept = |node: &Node| entering.map(|id| entry::input(node.store(), &id).unwrap().is_some());
    assert_eq!(kept(&node), [true; 32]);
    pass(&mut node, 139_000);
    assert_eq!(kept(&node), [true; 32], "the window is open");
    pass(&mut node, 141_000);
    assert_eq!(kept(&node), [false; 32], "the window is closed");
    assert!(node.store().scan_all(Column::Served, b"x").unwrap().is_empty());
    assert!(node.store().scan_all(Column::Served, b"t").unwrap().is_empty());
}

#[test]
fn an_input_beyond_its_part_of_the_window_counts_as_unlabelled() {
    let mut node = enrolled_in(|task| {
        task.statistics.records_max = 1_000_000;
        task.recurrence.as_mut().unwrap().rate_ppm = 1_000_000;
    });
    let most = usize::try_from(SERIES_BYTES_MAX / 2 / 1_000_000).unwrap();
    for (bytes, fits) in [(most, true), (most + 1, false), (0, false)] {
        let id = node.serve_input(&[0.9, 0.1], bytes);
        node.label(id, "cat", false).unwrap();
        let kept = served::prediction(node.store(), &id).unwrap().unwrap();
        assert_eq!(kept.reported_truth().is_some(), fits, "{bytes}");
        assert_eq!(
            entry::input(node.store(), &id).unwrap().is_some(),
            fits,
            "{bytes}"
        );
    }
}

#[test]
fn a_window_for_which_nothing_was_served_is_reported_too() {
    let mut node = enrolled();
    assert_eq!(pass(&mut node, 131_000).len(), 1);
    assert_eq!(entered(&node, 0), BTreeSet::new());
}

#[test]
fn a_window_costs_what_an_exchange_can_tell_whoever_signed_it() {
    let node = Node::keeping(10, 1_000_000);
    let (new, _) = example_terms(&node);
    let mut old = new.clone().of_earlier_rules(2);
    calibrate(&mut old);
    // New windows have the noise for it, those of released operators cost more.
    let promised = |task: &Task| task.privacy.l2_squared as f64 / (2 * task.privacy.sigma_squared) as f64;
    assert!((params::check(&new).unwrap().value() - promised(&new)).abs() < 1e-9);
    let cost = params::check(&old).unwrap().value();
    let ratio = new.privacy.l2_squared as f64 / old.privacy.l2_squared as f64;
    assert!(
        ratio > 1.5 && (cost / promised(&old) - ratio).abs() < 1e-9,
        "{ratio}"
    );
    // A task that does not recur costs what it did.
    old.recurrence = None;
    assert!((params::check(&old).unwrap().value() - promised(&old)).abs() < 1e-9);
}
