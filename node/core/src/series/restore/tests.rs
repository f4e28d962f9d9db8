//! What a restored node charges before it reports again.

use fieldmark_ledger::store::MemoryStore;
use fieldmark_protocol::PersonId;
use fieldmark_protocol::machine::Store as _;
use fieldmark_results::traffic::Sample;

use super::*;
use crate::io::{Command, SeriesCommand, SourceBudget};
use crate::lone_node::Node;
use crate::privacy::spending::with_persons;
use crate::series::feedback::Joining;
use crate::series::feedback::tests::{enrolled, pass, traffic};

/// A node that was backed up at once, and restored after the first two windows of its series, which it opens itself.
fn restored(mut node: Node) -> Node {
    let (backup, from_ms) = (node.store().clone(), node.now);
    pass(&mut node, 205_000);
    let (mut store, mut writes): (MemoryStore, _) = (node.store().clone(), Batch::new());
    // The records come back from peers. The rest is as it was.
    for column in [Column::Budgets, Column::Contributions, Column::Served] {
        store
            .scan_all(column, b"")
            .unwrap()
            .into_iter()
            .for_each(|(key, _)| writes.delete(column, key));
        backup
            .scan_all(column, b"")
            .unwrap()
            .into_iter()
            .for_each(|(key, value)| writes.put(column, key, value));
    }
    for (key, value) in backup
        .scan_all(Column::Meta, crate::series::consent::PREFIX)
        .unwrap()
    {
        writes.put(Column::Meta, key, value);
    }
    store.commit(&writes).unwrap();
    store.commit(&mark(&store, from_ms, node.now).unwrap()).unwrap();
    node.start_from(store);
    node
}

fn reconcile(node: &mut Node, confirm: bool, not_joined: &[&str]) -> Result<Reconciliation, CommandError> {
    let request = Reconcile {
        confirm,
        not_joined: not_joined.iter().map(|name| (*name).to_owned()).collect(),
        ..Reconcile::default()
    };
    Ok(node
        .command(Command::Series(SeriesCommand::Reconcile(request)))?
        .value()
        .unwrap())
}

fn charges(node: &Node) -> usize {
    with_persons(node.store(), node.now)
        .unwrap()
        .iter()
        .map(|budget| budget.charges)
        .sum()
}

#[test]
fn a_restored_node_reports_nothing_until_it_has_charged_what_its_consents_covered() {
    let mut node = restored(enrolled());
    assert_eq!(pass(&mut node, 252_000), []);
    let listed = reconcile(&mut node, false, &[]).unwrap();
    let rows = Vec::from_iter(
        listed
            .series
            .iter()
            .map(|series| (series.tasks, series.is_covered)),
    );
    assert_eq!(
        (rows, listed.is_reconciled, charges(&node)),
        (vec![(2, true)], false, 0)
    );
    assert!(reconcile(&mut node, true, &[]).unwrap().is_reconciled);
    assert_eq!(charges(&node), 1, "the windows of a series are charged once");
    pass(&mut node, 254_000);
    let all = contributor::contributions(node.store()).unwrap().into_iter();
    let states = BTreeMap::from_iter(all.map(|own| (own.window, own.state)));
    assert_eq!(
        Vec::from_iter(states.into_values()),
        [State::Lost, State::Lost, State::Joined]
    );
    assert_eq!(reconcile(&mut node, false, &[]).unwrap().series, []);
}

#[test]
fn the_owner_can_state_that_a_covered_series_had_no_report() {
    let mut node = restored(enrolled());
    assert_eq!(
        reconcile(&mut node, true, &["dogs"]).unwrap_err().code,
        "not-found"
    );
    assert!(
        reconcile(&mut node, true, &["cats-in-use"])
            .unwrap()
            .is_reconciled
    );
    assert_eq!(charges(&node), 0);
    assert_eq!(
        reconcile(&mut enrolled(), true, &[]).unwrap_err().code,
        "conflict"
    );
}

#[test]
fn everyone_pays_for_a_lost_window_and_nobody_is_admitted_before_that() {
    let mut node = enrolled();
    let joining = Joining {
        population: Some("customers".to_owned()),
        budget: SourceBudget::default(),
        ..Joining::default()
    };
    let task = tasks::tasks(node.store()).unwrap()[0].id;
    node.command(Command::Series(SeriesCommand::Enrol { task, joining }))
        .unwrap();
    let mut node = restored(node);
    let serve = |node: &mut Node, request: &str| {
        let samples = (0..20).map(|at| Sample {
            person: Some(PersonId::new([at; 16])),
            ..traffic::sample(node, &format!("{request}{at}"), 1)
        });
        let samples = samples.collect();
        traffic::record(node, samples, &[0.9, 0.1]);
        with_persons(node.store(), node.now)
            .unwrap()
            .into_iter()
            .find_map(|budget| budget.population)
            .unwrap()
    };
    assert_eq!(serve(&mut node, "a").persons, 0);
    reconcile(&mut node, true, &[]).unwrap();
    pass(&mut node, 207_000);
    let spending = serve(&mut node, "b");
    assert!(
        spending.persons > 0 && spending.epsilon_largest > spending.epsilon_everyone,
        "{spending:?}"
    );
    assert!(
        (spending.epsilon_everyone - spending.epsilon_latest).abs() < 1e-9,
        "one window each: {spending:?}"
    );
}
