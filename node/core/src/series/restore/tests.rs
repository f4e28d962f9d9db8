//! What a restored node charges before it reports again.

use std::collections::BTreeMap;

use fieldmark_api::budgets::{Reconcile, Reconciliation};
use fieldmark_ledger::store::MemoryStore;
use fieldmark_ledger::tasks;
use fieldmark_protocol::machine::Store as _;
use fieldmark_protocol::{PersonId, wire};
use fieldmark_results::traffic::Sample;
use prost::Message as _;

use super::*;
use crate::io::{Command, CommandError, Input, Output, PrivacyCommand, SeriesCommand, SourceBudget};
use crate::lone_node::Node;
use crate::privacy::persons::Population;
use crate::privacy::spending::with_persons;
use crate::registry::participation::{opening, report_id};
use crate::series::feedback::tests::{enrolled, pass, traffic};
use crate::series::join::{Join, TrafficChoice};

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
    let correction = Reconcile {
        joined: [("cats-in-use".to_owned(), "served.cats-in-use".to_owned())].into(),
        confirm: true,
        ..Reconcile::default()
    };
    node.command(SeriesCommand::Reconcile(correction).into()).unwrap();
    assert_eq!(charges(&node), 1, "an answer can be corrected upwards");
    assert_eq!(
        reconcile(&mut node, true, &["cats-in-use"]).unwrap_err().code,
        "not-found"
    );
    assert_eq!(
        reconcile(&mut enrolled(), true, &[]).unwrap_err().code,
        "conflict"
    );
}

#[test]
fn everyone_pays_for_a_lost_window_and_nobody_is_admitted_before_that() {
    let mut node = enrolled();
    let joining = TrafficChoice {
        population: Some("customers".to_owned()),
        budget: SourceBudget::default(),
        ..TrafficChoice::default()
    };
    let task = tasks::tasks(node.store()).unwrap()[0].id;
    node.command(Command::from(Join::with_traffic(task, joining).open()))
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
    let population = "customers".to_owned();
    let admissions = Population::named(node.store(), &population, node.now)
        .unwrap()
        .unwrap()
        .lost_admissions();
    let persons = (0..20).map(|at| PersonId::new([at; 16])).collect();
    node.command(
        PrivacyCommand::ChargeLost {
            population: population.clone(),
            admissions: admissions.clone(),
            persons,
        }
        .into(),
    )
    .unwrap();
    node.command(
        PrivacyCommand::ReleaseLost {
            population,
            admissions,
            dataset: "earlier".to_owned(),
        }
        .into(),
    )
    .unwrap();
    let listed = serve(&mut node, "b");
    assert_eq!(
        (listed.epsilon_everyone, listed.epsilon_largest),
        (0.0, spending.epsilon_largest),
        "only the listed persons still pay"
    );
}

#[test]
fn a_series_without_a_consent_needs_an_answer() {
    let mut node = restored(enrolled());
    let task = tasks::tasks(node.store()).unwrap()[0].id;
    node.command(SeriesCommand::Leave { task }.into()).unwrap();
    assert!(
        reconcile(&mut node, true, &[])
            .unwrap_err()
            .message
            .contains("'cats-in-use'")
    );
    assert!(reconcile(&mut node, true, &["*"]).unwrap().is_reconciled);
}

#[test]
fn a_store_that_is_behind_its_mark_is_noticed_once() {
    let mut node = enrolled();
    node.options.policy.guards = true;
    let mut node = node.restart();
    let (mut old, identity) = (node.store().clone(), node.options.keys.identity.public());
    pass(&mut node, 205_000);
    let outside = Mark::read(node.store()).unwrap().unwrap();
    assert!(
        check(node.store(), &outside, &identity, node.now)
            .unwrap()
            .is_none()
    );
    old.commit(&check(&old, &outside, &identity, node.now).unwrap().unwrap())
        .unwrap();
    assert!(reconciled(&old).unwrap().is_err());
    assert_eq!(
        own_log::awaited(&old).unwrap(),
        Some(own_log::length(node.store(), &identity).unwrap())
    );
    assert!(check(&old, &outside, &identity, node.now).unwrap().is_none());
}

#[test]
fn a_true_receipt_stops_the_node_and_cannot_be_denied_but_an_invented_one_is_ignored() {
    let mut node = enrolled();
    node.options.policy.guards = true;
    let mut node = node.restart();
    let (keys, batch) = (
        node.options.keys.clone(),
        tasks::tasks(node.store()).unwrap()[0].batch(),
    );
    let true_id = report_id(
        &keys.identity.public(),
        &opening(&keys.identity, &keys.node.public(), batch),
    );
    for (report_id, is_stopped) in [(vec![7; 16], false), (true_id.to_vec(), true)] {
        let peer = PublicKey::new([u8::from(is_stopped); 32]);
        let outputs = node.driver.step([(node.now, Input::Connected { peer })]).unwrap();
        let is_query = |data: &[u8]| {
            matches!(
                crate::kernel::rpc::request(data),
                Ok(wire::rpc_request::Body::Inclusion(_))
            )
        };
        let request = outputs.iter().find_map(|output| match output {
            Output::Send { request, data, .. } if is_query(data) => Some(*request),
            _ => None,
        });
        let reports = vec![wire::ReceivedReport {
            task: batch.task.to_vec(),
            window: batch.window,
            report_id,
            received_at_ms: node.now,
            node_key: keys.node.public().to_vec(),
        }];
        let body = Some(wire::rpc_response::Body::Received(wire::ReceivedReports {
            reports,
        }));
        let result = Ok(wire::RpcResponse { body }.encode_to_vec());
        node.driver
            .step([(
                node.now,
                Input::Response {
                    request: request.unwrap(),
                    result,
                },
            )])
            .unwrap();
        assert_eq!(reconciled(node.store()).unwrap().is_err(), is_stopped);
    }
    assert!(
        reconcile(&mut node, false, &["cats-in-use"])
            .unwrap_err()
            .message
            .contains("1 receipt")
    );
}
