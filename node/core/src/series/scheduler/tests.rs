//! An operator's series: their identity, stopping them, and new terms for later windows.

use fieldmark_protocol::SecretKey;
use fieldmark_protocol::task::Eligibility;

use super::*;
use crate::io::{Command, Input, SeriesCommand};
use crate::lone_node::{Node, committee};
use crate::specs::challenges::{ChallengeSpec, Draft};
use crate::specs::spec_file::Spec as _;

const FEEDBACK: &str = "[feedback]\nperiod_seconds = 60\nwindows = 9\nrate = 1.0";

fn people(count: u8) -> Vec<String> {
    let key = |seed: u8| SecretKey::from_seed(&[100 + seed; 32]).public().to_string();
    (0..count).map(key).collect()
}

fn aggregators() -> Vec<String> {
    committee().iter().map(|seat| seat.node_key.to_string()).collect()
}

fn spec(node: &Node, epsilon: f64, section: &str) -> ChallengeSpec {
    let text = format!(
        "name = 'cats'\nmodels = ['{}']\ncommittee = {:?}\neligible = {:?}\nreports_expected = 2\nepsilon = {epsilon:?}\n\
         delta = 1e-6\nrecords_max = 50\nwindow_seconds = 40\nmin_batch = 2\n{section}",
        node.release,
        aggregators(),
        people(2)
    );
    toml::from_str::<ChallengeSpec>(&text).unwrap().with_defaults()
}

fn recorded(node: &mut Node, command: Command) -> Vec<RecordId> {
    match node.command(command).unwrap() {
        Reply::Recorded(ids) => ids,
        other => panic!("{other:?}"),
    }
}

fn create(node: &mut Node, epsilon: f64, section: &str) -> Series {
    let spec = spec(node, epsilon, section);
    let (task, challenge) = Draft(&spec).resolve(node.store(), node.now).unwrap();
    let id = recorded(
        node,
        Command::Series(SeriesCommand::CreateChallenge { task, challenge }),
    )[0];
    Series::of(node.store(), &id).unwrap().unwrap()
}

fn next(node: &mut Node, series: &Series, changes: &NextWindow) -> Result<RecordId, NextError> {
    let Next { task, challenge, .. } =
        next_window(node.store(), "cats", &series.operator, changes, node.now)?;
    Ok(recorded(
        node,
        Command::Series(SeriesCommand::CreateChallenge { task, challenge }),
    )[1])
}

/// Restarts the node and lets two periods pass.
fn two_periods_later(node: Node) -> Node {
    let mut node = node.restart();
    for _ in 0..13 {
        node.now += 10_000;
        node.driver.step([(node.now, Input::Timer)]).unwrap();
    }
    node
}

fn stop_command(series: RecordId) -> Command {
    let reason = "a mistake".to_owned();
    Command::Series(SeriesCommand::Stop { series, reason })
}

#[test]
fn a_stopped_series_aborts_its_windows_and_gets_no_more() {
    let changes = NextWindow {
        records_max: Some(80),
        ..NextWindow::default()
    };
    for section in ["", FEEDBACK] {
        let mut node = Node::keeping(10, 1_000_000);
        let series = create(&mut node, 1.0, section);
        let second = next(&mut node, &series, &changes).unwrap();
        let aborted = recorded(&mut node, stop_command(second)).split_off(1);
        assert_eq!(aborted.len(), 2);
        node = two_periods_later(node);
        let tasks = series.tasks(node.store()).unwrap();
        assert_eq!(Vec::from_iter(tasks.iter().map(|task| task.id)), aborted);
        for task in tasks {
            assert_eq!(
                batch::batch(node.store(), task.batch()).unwrap().phase,
                batch::Phase::Aborted
            );
            let stopped = Series::of(node.store(), &task.id).unwrap().unwrap().stopped;
            assert_eq!(stopped.unwrap().reason, "a mistake");
        }
        assert!(matches!(
            next(&mut node, &series, &changes),
            Err(NextError::Ended(_))
        ));
        assert_eq!(
            node.command(stop_command(series.id)).unwrap_err().code,
            "conflict"
        );
    }
}

#[test]
fn only_the_operator_stops_a_series() {
    let mut node = Node::keeping(10, 1_000_000);
    let (series, stranger) = (create(&mut node, 1.0, FEEDBACK), SecretKey::from_seed(&[77; 32]));
    let withdrawal = Withdrawal {
        release: series.id,
        reason: "a rival".to_owned(),
    };
    node.learn(&stranger, Kind::Withdrawal, withdrawal.encode());
    node = two_periods_later(node);
    assert_eq!(series.tasks(node.store()).unwrap().len(), 3);

    let (task, mut challenge) = Draft(&spec(&node, 1.0, ""))
        .resolve(node.store(), node.now)
        .unwrap();
    challenge.task = node.learn(&stranger, Kind::Task, task.encode());
    let theirs = node.learn(&stranger, Kind::Challenge, challenge.encode());
    assert_eq!(node.command(stop_command(theirs)).unwrap_err().code, "refused");
}

#[test]
fn two_feedback_series_of_one_name_keep_their_own_terms() {
    let mut node = Node::keeping(10, 1_000_000);
    let wrong = create(&mut node, 8.0, FEEDBACK);
    recorded(&mut node, stop_command(wrong.id));
    let again = spec(&node, 1.0, FEEDBACK);
    let mistakes = Draft(&again).mistakes_here(node.store(), &wrong.operator, node.now);
    assert!(
        format!("{mistakes:?}").contains("cannot be reused"),
        "{mistakes:?}"
    );

    // Released versions signed it anyway.
    let corrected = create(&mut node, 1.0, FEEDBACK);
    node = two_periods_later(node);
    let epsilons = |series: &Series| {
        let tasks = series.tasks(node.store()).unwrap();
        Vec::from_iter(tasks.iter().map(|view| view.task.privacy.epsilon_micro))
    };
    assert_eq!(epsilons(&wrong), [8_000_000]);
    assert_eq!(epsilons(&corrected), [1_000_000; 3]);
}

#[test]
fn later_windows_take_new_participants_committee_and_cap() {
    for (section, opens_after_ms, windows) in [("", 40_000, 2), (FEEDBACK, 60_000, 3)] {
        let mut node = Node::keeping(10, 1_000_000);
        let series = create(&mut node, 1.0, section);
        let mut changes = NextWindow {
            committee: aggregators().into_iter().rev().collect(),
            eligible: people(1),
            records_max: Some(80),
            ..NextWindow::default()
        };
        assert!(matches!(
            next(&mut node, &series, &changes),
            Err(NextError::TooFew { .. })
        ));
        changes.eligible = people(3);
        next(&mut node, &series, &changes).unwrap();
        node = two_periods_later(node);
        let tasks = series.tasks(node.store()).unwrap();
        assert_eq!(tasks.len(), windows);
        assert_eq!(
            tasks[1].task.opens_at_ms,
            tasks[0].task.opens_at_ms + opens_after_ms
        );
        for task in tasks[1..].iter().map(|view| &view.task) {
            assert_eq!((task.statistics.records_max, task.reports_expected), (80, 3));
            // A feedback series had a minimum batch of 2 only because it listed two companies.
            assert_eq!(task.min_batch, if section == FEEDBACK { 3 } else { 2 });
            assert_eq!(task.committee[0], committee()[1]);
            assert!(matches!(&task.eligibility, Eligibility::List(listed) if listed.len() == 3));
            assert_eq!(task.privacy.epsilon_micro, 1_000_000);
        }
    }
}
