//! A company withdraws its consent or its trust while its report is being made.

use fieldmark_node_core::io::SeriesCommand;
use fieldmark_node_core::specs::challenges::next;
use fieldmark_protocol::trust::TrustPolicy;

use super::*;

type Withdrawal = fn(RecordId) -> Command;

/// Each way to withdraw, and what a later report would lack.
const WITHDRAWALS: [(Withdrawal, &str); 2] = [
    (
        |task| Command::Series(SeriesCommand::Leave { task }),
        "its owner's consent",
    ),
    (|_| Command::Trust(TrustPolicy::default()), "a trusted aggregator"),
];

/// A world in which every company joined a task `elapsed_ms` ago.
fn joined(elapsed_ms: u64) -> (World, RecordId) {
    let mut world = World::scripted(2);
    let spec = world.duel();
    let challenge = world.create(&spec);
    let view = tasks::challenge(world.host(READER).disk(), &challenge).unwrap();
    let task = view.unwrap().challenge.task;
    for company in COMPANIES {
        world.command(
            company,
            Command::from(Join::with_dataset(Target::Window(task), "field")),
        );
    }
    if elapsed_ms > 0 {
        world.advance(elapsed_ms);
    }
    (world, task)
}

#[test]
fn a_withdrawal_stops_the_report_that_has_not_left() {
    for (withdrawal, _) in WITHDRAWALS {
        for elapsed_ms in [0, 1_000] {
            let (mut world, task) = joined(elapsed_ms);
            let identity = world.host(READER).participant.identity();
            let has_left = world.uploads.values().any(|sender| *sender == identity);
            assert!(world.try_command(READER, withdrawal(task)).is_ok() || has_left);
            world.advance(WINDOW_SECONDS * 1_000);
            assert_eq!(world.uploads.len(), 2 + usize::from(has_left));
        }
    }
}

#[test]
fn the_checker_sees_a_node_that_ignores_a_withdrawal() {
    for (withdrawal, missing) in WITHDRAWALS {
        let (mut world, task) = joined(0);
        // The planted bug: the command is acknowledged, but never reaches the node.
        let consents = &mut world.host_mut(READER).consents;
        consents.requested(1, &withdrawal(task));
        consents.replied(1, true);
        world.run_for(WINDOW_SECONDS * 1_000);
        let (found, expected) = (
            &world.violations,
            format!("n{READER}: a report leaves without {missing}"),
        );
        assert!(found.len() == 1 && mentions(found, &expected), "{found:?}");
    }
}

/// What the checker would say of a company's report to a task now.
fn verdict(world: &World, company: HostId, task: &RecordId) -> Option<&'static str> {
    let host = world.host(company);
    let view = tasks::task(host.disk(), task).unwrap().unwrap();
    host.consents.missing(host.disk(), &view)
}

#[test]
fn a_stop_ends_every_consent() {
    let (mut world, series) = joined(0);
    assert_eq!(verdict(&world, READER, &series), None);
    let reason = "enough".to_owned();
    world.command(OPERATOR, Command::Series(SeriesCommand::Stop { series, reason }));
    world.advance(WINDOW_SECONDS * 1_000);
    for company in COMPANIES {
        assert_eq!(verdict(&world, company, &series), Some("a running series"));
    }
}

#[test]
fn only_a_company_that_still_follows_consents_to_the_next_window() {
    let mut world = World::scripted(2);
    let spec = world.duel();
    let first = world.create(&spec);
    let task_of = |world: &World, id: RecordId| {
        let view = tasks::challenge(world.host(OPERATOR).disk(), &id).unwrap();
        view.unwrap().challenge.task
    };
    let task = task_of(&world, first);
    let [follower, leaver, single] = COMPANIES;
    for company in [follower, leaver] {
        let join = Join::with_dataset(Target::Following(first), "field");
        world.command(company, join.limited(15.0).open().into());
    }
    world.command(
        single,
        Command::from(Join::with_dataset(Target::Window(task), "field")),
    );
    world.advance(WINDOW_SECONDS * 1_000 + 4 * SPREAD_MS);
    assert_eq!(world.uploads.len(), 3);
    world.command(leaver, Command::Series(SeriesCommand::Leave { task }));

    let operator = world.host(OPERATOR);
    let (identity, now) = (operator.participant.identity(), operator.clock(world.now));
    let window = next(
        operator.disk(),
        &first.to_string(),
        &identity,
        &Default::default(),
        now,
    )
    .unwrap();
    let (task, challenge) = (window.task, window.challenge);
    let second = world.command(
        OPERATOR,
        Command::Series(SeriesCommand::CreateChallenge { task, challenge }),
    )[0];
    world.advance(WINDOW_SECONDS * 1_000 + SPREAD_MS);
    assert_eq!(world.uploads.len(), 4);
    let (task, missing) = (task_of(&world, second), Some("its owner's consent"));
    assert_eq!(
        COMPANIES.map(|company| verdict(&world, company, &task)),
        [None, missing, missing]
    );
}
