//! Slices, the label delay, new releases, and what a series costs.

use fieldmark_protocol::release::Release;
use fieldmark_results::traffic::Sample;

use super::traffic::{record, sample};
use super::*;
use crate::io::{RegistryCommand, SeriesCommand};

fn current(change: impl Fn(&mut Task, &mut Recurrence)) -> Node {
    enrolled_in(|task| {
        let mut series = task.recurrence.unwrap();
        series.rate_ppm = 1_000_000;
        change(task, &mut series);
        task.recurrence = Some(series);
    })
}

fn window(node: &Node, number: u64) -> TaskView {
    let mut all = tasks::tasks(node.store()).unwrap().into_iter();
    all.find(|view| view.task.window == number).unwrap()
}

#[test]
fn a_window_takes_the_requests_of_its_slices_from_before_its_label_delay() {
    let mut node = current(|task, series| {
        task.statistics.slices = vec!["web".to_owned(), "phone".to_owned()];
        series.label_delay_ms = 70_000;
    });
    let requests = [
        (20_000, Some("web")),
        (20_000, Some("fax")),
        (20_000, None),
        (29_999, Some("Phone")),
        (30_000, Some("web")),
    ];
    let samples = (0..).zip(requests).map(|(draw, (at_ms, slice))| Sample {
        at_ms,
        slice: slice.map(str::to_owned),
        ..sample(&node, &format!("r{draw}"), draw)
    });
    let samples: Vec<Sample> = samples.collect();
    let ids: Vec<ServedId> = samples.iter().map(|sample| sample.id).collect();
    record(&mut node, samples, &[0.9, 0.1]);
    assert_eq!(
        pass(&mut node, 101_000).len(),
        1,
        "the labels have had their time when the window opens"
    );
    pass(&mut node, 162_000);
    assert_eq!(
        (entered(&node, 0), entered(&node, 1)),
        ([ids[0], ids[3]].into(), [ids[4]].into())
    );
}

#[test]
fn after_a_start_windows_wait_for_the_spool() {
    let mut node = current(|_, _| ());
    let samples = vec![sample(&node, "spooled", 1)];
    (node.options.policy.keeping.has_spool, node.now) = (true, 131_000);
    node = node.restart();
    assert_eq!(pass(&mut node, 133_000), []);
    record(&mut node, samples, &[0.9, 0.1]);
    node.command(Command::Series(SeriesCommand::CaughtUp)).unwrap();
    pass(&mut node, 135_000);
    assert_eq!(entered(&node, 0).len(), 1);
}

#[test]
fn a_series_is_charged_once_and_no_abort_refunds_what_a_later_window_relies_on() {
    let mut node = current(|task, series| (task.closes_at_ms, series.period_ms) = (400_000, 300_000));
    node.now = 326_000;
    tell(&mut node);
    let (cost, _) = spent(&node);
    // The first report has left, and its committee has not concluded.
    let first = window(&node, 0).batch();
    let mut contribution = contributor::kept(node.store(), first).unwrap().unwrap();
    (contribution.state, contribution.schedule.held_back) =
        (contributor::State::Uploaded { received_at_ms: 1 }, false);
    let (mut store, mut writes) = (node.store().clone(), Batch::new());
    writes.put(
        Column::Contributions,
        [b"s", &first.key()[..]].concat(),
        serde_json::to_vec(&contribution).unwrap(),
    );
    fieldmark_protocol::machine::Store::commit(&mut store, &writes).unwrap();
    node.start_from(store);
    for now in [401_000, 626_000] {
        node.now = now;
        tell(&mut node);
    }
    assert!(
        cost > 0.0 && spent(&node) == (cost, 1),
        "{cost} {:?}",
        spent(&node)
    );
    let budgets = crate::privacy::spending::budgets(node.store()).unwrap();
    assert_eq!(budgets[0].rho_committed, cost);
    let log = crate::kernel::audit::Reader::new(node.store(), 0).unwrap();
    let charges = Vec::from_iter(
        log.map(|read| read.unwrap().0)
            .filter(|entry| entry.action == "charge"),
    );
    assert!(charges[0].what.starts_with("charged for window 0"), "{charges:?}");
    assert!(
        charges[1].what.starts_with("no charge for window 1"),
        "{charges:?}"
    );
    assert_eq!(charges[1].epsilon, Some(0.0));
    node.command(Command::Series(SeriesCommand::Abort {
        batch: first,
        detail: String::new(),
    }))
    .unwrap();
    tell(&mut node);
    assert_eq!(spent(&node).0, cost);
}

#[test]
fn a_new_release_enters_the_next_window_beside_its_predecessor() {
    let mut node = current(|_, series| series.follows_releases = true);
    let first = node.release;
    let original = catalogue::release(node.store(), &first).unwrap().unwrap().release;
    let mut publish = |version: &str, labels: &[&str]| {
        let release = Release {
            version: version.to_owned(),
            ..original.clone().with_labels(labels)
        };
        match node
            .command(Command::Registry(RegistryCommand::Publish(release)))
            .unwrap()
        {
            Reply::Recorded(ids) => ids[0],
            other => panic!("{other:?}"),
        }
    };
    let second = publish("2.0.0", &["cat", "dog"]);
    publish("3.0.0", &["ship", "boat"]);
    // The series' contributors may have no access to it.
    let restricted = Release {
        version: "4.0.0".to_owned(),
        ..original
            .clone()
            .with_access(fieldmark_protocol::release::Access::Request, Vec::new())
    };
    node.command(Command::Registry(RegistryCommand::Publish(restricted)))
        .unwrap();
    pass(&mut node, 161_000);
    let (before, view) = (window(&node, 0).task, window(&node, 1));
    assert_eq!(view.task.statistics.releases, [first, second]);
    assert_eq!(view.task.privacy.epsilon_micro, before.privacy.epsilon_micro);
    assert_eq!(pass(&mut node, 191_000), [view.batch()]);
    // A contributor accepts successors only.
    let mut stranger = view.clone();
    stranger.task.statistics.releases =
        vec![node.learn(&SecretKey::from_seed(&[77; 32]), Kind::Release, original.encode())];
    assert!(
        agreed(node.store(), &view).unwrap().is_ok() && agreed(node.store(), &stranger).unwrap().is_err()
    );
}

#[test]
fn the_forecast_is_the_leaderboards_own_threshold() {
    let node = current(|task, _| task.reports_expected = 2);
    let task = window(&node, 0).task;
    let needed = forecast(&task, 1, 0).unwrap().records_needed;
    let half_width = |all: u64| {
        forecast(&task, u32::try_from(all / 2).unwrap(), 0)
            .unwrap()
            .half_width
    };
    assert_eq!(half_width(needed - 2), None);
    assert!(half_width(needed + 2) > half_width(10 * needed));
    // Without noise, 0.8 of 20,000 has a half-width of 0.0055.
    assert!((0.0055..0.008).contains(&half_width(20_000).unwrap()));
    assert_eq!(
        [0, 100_000, 500_000].map(|now| forecast(&task, 1, now).unwrap().windows),
        [3, 2, 0]
    );
}

#[test]
fn a_budget_that_pays_for_no_window_is_refused_when_joining() {
    let mut node = current(|_, _| ());
    let (mut task, challenge) = example_terms(&node);
    task.name = "dear".to_owned();
    let challenge = Challenge {
        name: task.name.clone(),
        ..challenge
    };
    node.command(Command::Series(SeriesCommand::CreateChallenge {
        task,
        challenge,
    }))
    .unwrap();
    let dear = tasks::tasks(node.store())
        .unwrap()
        .into_iter()
        .find(|view| view.task.name == "dear");
    let budget = SourceBudget {
        epsilon: Some(0.5),
        ..SourceBudget::default()
    };
    let error = node.command(enrol(dear.unwrap().id, budget)).unwrap_err();
    assert!(
        error.code == "budget" && error.remedy.as_deref() == Some(&Remedy::RaiseBudget { epsilon: None }),
        "{error:?}"
    );
    assert_eq!(enrolments(node.store()).unwrap().len(), 1);
}

/// Signs a later window of the series, without the operator's checks.
fn sign(node: &mut Node, task: &Task) -> RecordId {
    let operator = node.options.keys.identity.clone();
    let first = tasks::challenges_of(node.store(), &window(node, 0).id)
        .unwrap()
        .remove(0);
    let challenge = Challenge {
        name: format!("{}-w{}", task.name, task.window),
        task: node.learn(&operator, Kind::Task, task.encode()),
        previous: Some(first.id),
        ..first.challenge
    };
    node.learn(&operator, Kind::Challenge, challenge.encode());
    challenge.task
}

#[test]
fn accepting_the_terms_of_a_later_window_keeps_those_of_earlier_ones() {
    let mut node = current(|_, _| ());
    let first = window(&node, 0);
    let mut changed = first.task.clone().with_window(160_000, 200_000);
    (changed.window, changed.min_batch) = (1, changed.min_batch + 1);
    let task = sign(&mut node, &changed);
    node.command(enrol(task, SourceBudget::default())).unwrap();
    assert_eq!(
        pass(&mut node, 192_000),
        [first.batch(), BatchId { task, window: 1 }]
    );
}

#[test]
fn a_window_that_is_created_twice_or_changed_gets_no_requests() {
    let mut node = current(|_, _| ());
    let samples = vec![sample(&node, "a", 1)];
    record(&mut node, samples, &[0.9, 0.1]);
    pass(&mut node, 161_000);
    let samples = vec![sample(&node, "b", 1)];
    record(&mut node, samples, &[0.9, 0.1]);
    let mut changed = window(&node, 0).task;
    (changed.window, changed.opens_at_ms, changed.closes_at_ms) = (2, 219_000, 260_000);
    changed.statistics.records_max = 1;
    let copy = window(&node, 1).task;
    let [copy, changed] = [copy, changed].map(|task| sign(&mut node, &task));
    pass(&mut node, 255_000);
    let windows = tasks::tasks(node.store()).unwrap();
    let reason = |view: &TaskView| skipped(node.store(), view.batch()).unwrap().unwrap_or_default();
    let twice = windows
        .iter()
        .filter(|view| reason(view).contains("created twice"));
    assert_eq!(
        twice.map(|view| view.task.window).collect::<Vec<_>>(),
        [1],
        "{copy}"
    );
    let changed = windows.iter().find(|view| view.id == changed).unwrap();
    assert!(
        reason(changed).contains("has changed") && members(node.store(), changed.batch()).unwrap().is_none()
    );
}

#[test]
fn a_node_that_has_left_reports_nothing_more() {
    let mut node = current(|_, _| ());
    let task = window(&node, 0).id;
    node.command(Command::Series(SeriesCommand::Leave { task }))
        .unwrap();
    assert_eq!(pass(&mut node, 135_000), []);
    assert_eq!(
        node.command(Command::Series(SeriesCommand::Leave { task }))
            .unwrap_err()
            .code,
        "not-found"
    );
}

#[test]
fn a_series_with_a_revoked_key_gets_no_report_and_cannot_be_joined() {
    let mut node = enrolled();
    node.revoke_helper();
    assert_eq!(pass(&mut node, 131_000), []);
    let first = window(&node, 0);
    assert!(
        skipped(node.store(), first.batch())
            .unwrap()
            .unwrap()
            .contains("was revoked")
    );
    let refusal = node
        .command(enrol(first.id, SourceBudget::default()))
        .unwrap_err();
    assert!(refusal.message.contains("was revoked"), "{refusal:?}");
}

#[test]
fn one_request_replaces_at_most_one_other_when_records_max_changes() {
    for (before, after) in [(1, 4), (4, 1)] {
        let [none, one, two] = [0, 1, 2].map(|early| {
            let mut node = current(|task, _| task.statistics.records_max = before);
            let serve = |node: &mut Node, draws: std::ops::Range<u64>| {
                for draw in draws {
                    let samples = vec![sample(node, &format!("r{draw}"), draw)];
                    record(node, samples, &[0.9, 0.1]);
                }
            };
            node.now = 101_000;
            serve(&mut node, 0..early);
            let mut changed = window(&node, 0).task.with_window(160_000, 200_000);
            (changed.window, changed.statistics.records_max) = (1, after);
            calibrate(&mut changed);
            let task = sign(&mut node, &changed);
            node.command(enrol(task, SourceBudget::default())).unwrap();
            serve(&mut node, 10..15);
            pass(&mut node, 192_000);
            let members = entered(&node, 1);
            assert_eq!(members.len(), after as usize, "{early} early requests");
            members
        });
        assert!(none.difference(&one).count() <= 1 && one.difference(&two).count() <= 1);
    }
}

#[test]
fn a_series_that_skipped_ahead_resumes_and_signs_no_window_twice() {
    let mut node = current(|_, series| series.windows = 8);
    let mut early = window(&node, 0).task.with_window(400_000, 440_000);
    early.window = 5;
    sign(&mut node, &early);
    let reported = Vec::from_iter(pass(&mut node, 600_000).iter().map(|batch| batch.window));
    assert_eq!(reported, [0, 1, 2, 3, 4, 5, 6, 7]);
    assert_eq!(tasks::tasks(node.store()).unwrap().len(), 8);
    assert!(!consent::health(node.store()).unwrap()[0].follows);
}

#[test]
fn a_window_that_closed_while_the_node_was_down_is_listed_as_skipped() {
    let mut node = enrolled();
    node.now = 150_000;
    node = node.restart();
    let health = consent::health(node.store()).unwrap().remove(0);
    assert!(health.follows && health.objection.is_none());
    assert_eq!(health.latest, Some(health.decided[0].0));
    assert!(health.decided[0].1.as_ref().unwrap().contains("closed before"));
}

#[test]
fn the_send_times_of_a_series_are_charged_once_and_pay_for_no_report() {
    let mut node = current(|task, series| {
        (task.closes_at_ms, series.period_ms) = (400_000, 300_000);
        crate::lone_node::plan_by_size(task);
    });
    let first = window(&node, 0);
    let time = params::time_cost(&first.task).value();
    let whole = params::check(&first.task).unwrap().value() + time;
    // The first report never leaves, and is refunded.
    for (now, expected) in [(326_000, (whole, 2)), (401_000, (time, 1)), (626_000, (whole, 2))] {
        node.now = now;
        tell(&mut node);
        assert_eq!(spent(&node), expected);
    }
    let second = contributor::kept(node.store(), window(&node, 1).batch()).unwrap();
    assert!(second.unwrap().time_charge.is_some());
}
