//! Version windows: when they open, who reports to them, and what they cost.

use fieldmark_ledger::series as windows;

use super::*;

/// A node with the dataset `cats`, at the opening of its own series' first window. The next opens at second 160.
pub(super) fn following() -> Node {
    let mut node = operating(|task| {
        task.recurrence.as_mut().unwrap().follows_releases = true;
        task.statistics.extra.starts_with_history = true;
        task.reports_expected = 3;
    });
    register(&mut node, "first");
    work(&mut node, 100_000);
    node
}

pub(super) fn window(node: &Node, name: &str) -> Option<TaskView> {
    let all = tasks::tasks(node.store()).unwrap();
    all.into_iter()
        .find(|view| view.task.window_name() == format!("cats-in-use{name}"))
}

pub(super) fn agree(node: &mut Node, version_windows: u32) {
    let task = window(node, "").unwrap().id;
    let mut join = with_cats(task);
    join.options.version_windows = Some(version_windows);
    let command = Box::new(join.into());
    tell_of(node, Input::Command { id: 1, command });
    let until = node.now + 3_000;
    work(node, until);
}

pub(super) fn publish(node: &mut Node, version: &str, datatype: &str) {
    let mut release = catalogue::release(node.store(), &node.release)
        .unwrap()
        .unwrap()
        .release;
    version.clone_into(&mut release.version);
    datatype.clone_into(&mut release.inputs[0].datatype);
    let command = Box::new(Command::Registry(RegistryCommand::Publish(release)));
    tell_of(node, Input::Command { id: 1, command });
    let until = node.now + 4_000;
    work(node, until);
}

pub(super) fn has_report(node: &Node, name: &str) -> bool {
    has_reported(node.store(), window(node, name).unwrap().batch()).unwrap()
}

#[test]
fn a_new_version_is_scored_at_once_at_a_full_charge_and_moves_no_window() {
    let mut node = following();
    agree(&mut node, 1);
    let (before, _) = spent(&node);
    publish(&mut node, "1.1.0", "FP64");
    let first = window(&node, "").unwrap();
    let extra = window(&node, "-v1").unwrap();
    assert_eq!(extra.task.statistics.releases[0], node.release);
    assert_eq!(
        (extra.task.min_batch, extra.task.reports_expected),
        (first.task.min_batch, 3)
    );
    assert!(has_report(&node, "") && has_report(&node, "-v1"));
    let cost = params::check(&extra.task).unwrap().value();
    assert!((spent(&node).0 - before - cost).abs() < 1e-9);
    let phase = fieldmark_ledger::batch::batch(node.store(), first.batch())
        .unwrap()
        .phase;
    assert_eq!(phase, fieldmark_ledger::batch::Phase::Open);
    assert_eq!(
        windows::latest(node.store(), &extra.id).unwrap().unwrap().task,
        first
    );

    node = node.restart();
    work(&mut node, 165_000);
    let series = windows::Series::of(node.store(), &extra.id).unwrap().unwrap();
    let next = window(&node, "-w1").unwrap();
    assert_eq!((next.task.opens_at_ms, next.task.reports_expected), (160_000, 0));
    assert_eq!(next.task.statistics.releases, extra.task.statistics.releases);
    assert_eq!(series.tasks(node.store()).unwrap(), [first, extra, next]);
}

#[test]
fn a_consent_covers_more_version_windows_only_if_its_owner_raises_the_limit() {
    let mut node = following();
    agree(&mut node, 1);
    publish(&mut node, "1.1.0", "FP32");
    publish(&mut node, "1.2.0", "FP32");
    let [one, two] = ["-v1", "-v2"].map(|name| window(&node, name).unwrap());
    assert_eq!(two.task.statistics.releases[0], one.task.statistics.releases[1]);
    let reason = skipped(node.store(), two.batch()).unwrap().unwrap();
    assert!(reason.contains("limits version windows to 1"), "{reason}");
    agree(&mut node, 1);
    assert!(!has_report(&node, "-v2"));
    agree(&mut node, 2);
    assert!(has_report(&node, "-v2"));
}

#[test]
fn an_author_learns_when_companies_must_consent_again() {
    let mut node = following();
    let model = catalogue::release(node.store(), &node.release)
        .unwrap()
        .unwrap()
        .model();
    let mut obstacles = |version: &str, datatype: &str| {
        publish(&mut node, version, datatype);
        let new = catalogue::current(node.store(), &model).unwrap().unwrap();
        version_obstacles(node.store(), &new.id, node.now).unwrap()
    };
    let series = "cats-in-use".to_owned();
    assert_eq!(obstacles("1.1.0", "FP32"), []);
    assert_eq!(
        obstacles("1.2.0", "INT64"),
        [VersionObstacle::Unfit(series.clone())]
    );
    let version_windows = 2;
    assert_eq!(
        obstacles("1.3.0", "FP32"),
        [VersionObstacle::Consent {
            series,
            version_windows
        }]
    );
}

#[test]
fn a_name_that_a_campaign_took_is_skipped_and_uses_up_no_consent() {
    let mut node = following();
    agree(&mut node, 1);
    let parent = catalogue::release(node.store(), &node.release).unwrap().unwrap();
    let name = |node: &Node| result_name(node.store(), &parent).unwrap();
    assert_eq!(name(&node).as_deref(), Some("cats-in-use-v1"));
    let (mut task, mut challenge) = example_terms(&node);
    (task.name, task.recurrence) = ("better-cats".into(), None);
    calibrate(&mut task);
    challenge.name = "cats-in-use-v1".into();
    node.command(Command::Series(SeriesCommand::CreateChallenge {
        task,
        challenge,
    }))
    .unwrap();
    assert_eq!(name(&node).as_deref(), Some("cats-in-use-v2"));

    publish(&mut node, "1.1.0", "FP32");
    assert_eq!(window(&node, "-v1"), None);
    assert!(has_report(&node, "-v2"));
    assert_eq!(name(&node).as_deref(), Some("cats-in-use-v3"));

    let (series, reason) = (window(&node, "").unwrap().id, "a mistake".to_owned());
    node.command(Command::Series(SeriesCommand::Stop { series, reason }))
        .unwrap();
    assert_eq!(name(&node), None);
}

#[test]
fn the_consent_of_a_released_node_waits_for_the_scheduled_window() {
    let stored: Scope = serde_json::from_str(r#"{"dataset":{"first_window":0}}"#).unwrap();
    assert_eq!(
        stored,
        Scope::Dataset {
            first_window: 0,
            version_windows: 0,
            first_version_window: 0,
            first_early_window: 0
        }
    );
    let mut node = following();
    agree(&mut node, 0);
    publish(&mut node, "1.1.0", "FP32");
    assert!(!has_report(&node, "-v1"));
    work(&mut node, 165_000);
    assert!(has_report(&node, "-w1"));
}

#[test]
fn traffic_enters_no_version_window_and_other_inputs_open_none() {
    let mut node = following();
    let task = window(&node, "").unwrap().id;
    node.command(enrol(task, SourceBudget::default())).unwrap();
    publish(&mut node, "1.1.0", "INT64");
    assert_eq!(window(&node, "-v1"), None);
    publish(&mut node, "1.2.0", "FP32");
    work(&mut node, 150_000);
    assert!(has_report(&node, "") && !has_report(&node, "-v1"));
}

#[test]
fn a_version_window_with_another_minimum_batch_gets_no_report() {
    let mut node = following();
    agree(&mut node, 0);
    publish(&mut node, "1.1.0", "FP32");
    let id = window(&node, "-v1").unwrap().id;
    let signed = windows::window(node.store(), &id).unwrap().unwrap();
    let mut task = signed.task.task;
    task.min_batch = if task.min_batch == 2 { 3 } else { 2 };
    task.statistics.extra.version_window = 2;
    let challenge = Challenge {
        name: task.window_name(),
        ..signed.challenge.challenge
    };
    node.command(Command::Series(SeriesCommand::CreateChallenge {
        task,
        challenge,
    }))
    .unwrap();
    work(&mut node, 115_000);
    let reason = skipped(node.store(), window(&node, "-v2").unwrap().batch())
        .unwrap()
        .unwrap();
    assert!(reason.contains("different min_batch"), "{reason}");
}

#[test]
fn new_records_that_entered_a_version_window_stay_out_of_the_next_scheduled_one() {
    let mut node = following();
    agree(&mut node, 1);
    join(&mut node, true);
    publish(&mut node, "1.1.0", "FP32");
    mark_uploaded(&mut node);
    work(&mut node, 165_000);
    assert!(has_report(&node, "-v1") && !has_report(&node, "-w1"));
    assert_eq!(join(&mut node, true), DatasetPlan::OpenWindow);
}

#[test]
fn a_join_says_that_an_open_version_window_gets_a_report() {
    let mut node = following();
    agree(&mut node, 0);
    publish(&mut node, "1.1.0", "FP32");
    assert_eq!(join(&mut node, false), DatasetPlan::OpenWindow);
    work(&mut node, 112_000);
    assert!(has_report(&node, "-v1"));
    assert!(matches!(join(&mut node, false), DatasetPlan::Pending { .. }));
}

#[test]
fn the_default_loop_needs_a_budget_of_six() {
    assert_eq!(
        loop_budget(2.0, 1e-6, VERSION_WINDOWS_DEFAULT),
        Some(snapshots::TRAFFIC_EPSILON_DEFAULT)
    );
    assert_eq!(loop_budget(f64::NAN, 1e-6, 1), None);
}

#[test]
fn a_restricted_version_opens_its_window_at_once_too() {
    let mut node = Node::keeping(10, 1_000_000);
    let restricted = |node: &mut Node, version: &str| {
        let release = Release::example().with_name("dogs", version);
        let release = release.with_access(fieldmark_protocol::release::Access::Feedback, Vec::new());
        match node
            .command(Command::Registry(RegistryCommand::Publish(release)))
            .unwrap()
        {
            Reply::Recorded(ids) => ids[0],
            other => panic!("{other:?}"),
        }
    };
    node.release = restricted(&mut node, "1.0.0");
    let (mut task, challenge) = example_terms(&node);
    task.recurrence.as_mut().unwrap().follows_releases = true;
    calibrate(&mut task);
    node.command(Command::Series(SeriesCommand::CreateChallenge {
        task,
        challenge,
    }))
    .unwrap();
    work(&mut node, 105_000);
    let new = restricted(&mut node, "1.1.0");
    assert_eq!(
        window(&node, "-v1").unwrap().task.statistics.releases,
        [node.release, new]
    );
}
