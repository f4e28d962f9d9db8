//! What the results of a series show of its companies. It reads the plain reports and the published sums, and no edition.

use std::collections::BTreeMap;

use fieldmark_fl::budget::ChargeState;
use fieldmark_fl::schema::{EntryKind, ExtraTable, Measurement, Schema};
use fieldmark_ledger::batch::{self, BatchView, Phase};
use fieldmark_ledger::series;
use fieldmark_ledger::tasks::TaskView;
use fieldmark_node_core::aggregation::{params, reveal};
use fieldmark_node_core::privacy::budgets;
use fieldmark_node_core::series::contributor::{State, charge_id, contributions, kept};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::task::Task;

use super::{ALL, HostId, LEADER, MIN_BATCH, World};

/// What is compared between two windows.
pub(super) const TOTALS: [&str; 3] = ["record count", "score", "confusion table"];

/// The [`TOTALS`] of each company's report.
type Reports = BTreeMap<HostId, [Vec<u64>; 3]>;

/// A window that has ended.
#[derive(Debug)]
pub(super) struct Window {
    name: String,
    /// The reports with a receipt.
    pub(super) received: Reports,
    /// The reports in its result; none if it was aborted.
    pub(super) counted: Reports,
}

/// The windows of a series, in the order of their openings.
pub(super) fn windows(world: &World, first: &RecordId) -> Vec<Window> {
    let all = series::windows(world.host(LEADER).disk(), first).unwrap();
    all.iter().map(|one| window(world, &one.task)).collect()
}

fn window(world: &World, view: &TaskView) -> Window {
    let schema = Schema::new(&params::schema_params(&view.task)).unwrap();
    let mut found = Window {
        name: view.task.window_name(),
        received: Reports::new(),
        counted: Reports::new(),
    };
    let mut plain = Vec::new();
    for company in ALL {
        let key = (view.batch(), world.host(company).participant.identity());
        let Some(values) = world.ports.truth.measured.get(&key) else {
            continue;
        };
        if world.receipts.contains_key(&key) {
            found.received.insert(company, totals(&schema, values));
        }
        let own = kept(world.host(company).disk(), view.batch()).unwrap();
        if own.is_some_and(|own| own.state == State::Counted) {
            found.counted.insert(company, totals(&schema, values));
            plain.push(schema.release(&Measurement::new(&schema, values.clone()).unwrap()));
        }
    }
    let batch = batch::batch(world.host(LEADER).disk(), view.batch()).unwrap();
    let expected = if plain.is_empty() {
        Phase::Aborted
    } else {
        Phase::Released
    };
    assert_eq!(batch.phase, expected, "{}", found.name);
    if expected == Phase::Released {
        assert_is_sum(&view.task, &batch, &plain);
    }
    found
}

/// The entries of a report that do not depend on which further models a window has.
fn totals(schema: &Schema, values: &[u64]) -> [Vec<u64>; 3] {
    let mut totals = [Vec::new(), Vec::new(), Vec::new()];
    for (entry, value) in schema.entries().iter().zip(values) {
        match entry.kind {
            EntryKind::Records => totals[0].push(*value),
            EntryKind::Correct { model: 0, .. } => totals[1].push(*value),
            EntryKind::Cell {
                table: ExtraTable::Confusion,
                model: 0,
                ..
            } => totals[2].push(*value),
            _ => {}
        }
    }
    assert!(
        totals.iter().all(|total| total.iter().any(|value| *value > 0)),
        "{totals:?}"
    );
    totals
}

/// The result has exactly these reports, up to the noise.
fn assert_is_sum(task: &Task, batch: &BatchView, plain: &[Vec<i128>]) {
    assert_eq!(batch.transcript().unwrap().count, plain.len() as u64);
    let sigma = (task.privacy.sigma_squared as f64 * task.committee.len() as f64).sqrt();
    for (entry, released) in reveal::sum(task, batch).unwrap().into_iter().enumerate() {
        let sum: i128 = plain.iter().map(|report| report[entry]).sum();
        assert!(
            ((released - sum).abs() as f64) < 8.0 * sigma,
            "{released} and {sum}"
        );
    }
}

/// Whether the difference of two results in one of the [`TOTALS`] depends on some companies, but on fewer than the minimum batch.
fn isolates(one: &Reports, other: &Reports, total: usize) -> bool {
    let term = |reports: &Reports, company: HostId| reports.get(&company).map(|totals| totals[total].clone());
    let differing = ALL
        .into_iter()
        .filter(|company| term(one, *company) != term(other, *company));
    (1..MIN_BATCH as usize).contains(&differing.count())
}

fn results(windows: &[Window]) -> Vec<&Window> {
    windows
        .iter()
        .filter(|window| !window.counted.is_empty())
        .collect()
}

/// The pairs of results that isolate companies, once for each of the [`TOTALS`].
pub(super) fn isolations(windows: &[Window]) -> Vec<String> {
    let results = results(windows);
    let mut found = Vec::new();
    for (position, one) in results.iter().enumerate() {
        for other in &results[..position] {
            for (total, name) in TOTALS.into_iter().enumerate() {
                if isolates(&one.counted, &other.counted, total) {
                    found.push(format!("'{}' minus '{}' isolates a {name}", one.name, other.name));
                }
            }
        }
    }
    found
}

/// The windows that could have had a larger result, even beside all other results of the series.
pub(super) fn stalls(windows: &[Window]) -> Vec<String> {
    let results = results(windows);
    let mut found = Vec::new();
    for window in windows {
        let subset = |mask: u32| -> Reports {
            let chosen = window
                .received
                .iter()
                .enumerate()
                .filter(|(bit, _)| (mask >> *bit) & 1 == 1);
            chosen
                .map(|(_, (company, totals))| (*company, totals.clone()))
                .collect()
        };
        let is_better = |set: &Reports| {
            let mut others = results.iter().filter(|other| other.name != window.name);
            set.len() > window.counted.len()
                && set.len() >= MIN_BATCH as usize
                && others.all(|other| !isolates(set, &other.counted, 0))
        };
        if let Some(set) = (0..(1_u32 << window.received.len())).map(subset).find(is_better) {
            found.push(format!("'{}' could have released {:?}", window.name, set.keys()));
        }
    }
    found
}

/// A dataset pays for exactly its counted reports, and for at most one further send time in each uninterrupted wait.
pub(super) fn wrong_charges(world: &World) -> Vec<String> {
    let mut found = Vec::new();
    for company in ALL {
        let store = world.host(company).disk();
        let mut reports = contributions(store).unwrap();
        reports.retain(|own| !own.dataset.starts_with("served."));
        reports.sort_by_key(|own| own.schedule.from_ms);
        let mut is_waiting = false;
        for own in reports {
            let filter = budgets::filter(store, &own.source).unwrap().unwrap();
            let charge = filter.charge(&charge_id(own.batch()));
            let has_paid = charge.is_some_and(|charge| charge.state != ChargeState::Refunded);
            if has_paid != (own.state == State::Counted) || is_waiting && own.time_charge.is_some() {
                found.push(format!("n{company} has the charge {charge:?} for {own:?}"));
            }
            is_waiting = own.state == State::Refunded;
        }
    }
    found
}
