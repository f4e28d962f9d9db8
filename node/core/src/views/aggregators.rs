//! The identities that run an aggregator node, and how their windows ended.

use std::collections::BTreeMap;

use fieldmark_api::network::AggregatorRow;
use fieldmark_ledger::batch::{self, BatchView, Phase, Seat};
use fieldmark_ledger::{identity, tasks};
use fieldmark_protocol::address::Roles;
use fieldmark_protocol::aggregation::AbortReason;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::trust::TrustPolicy;

use super::listing::is_listed;
use crate::kernel::names;

/// Every known aggregator: trusted ones first, then by completed windows. Reads each task once, and counts those that are listed.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn aggregators(store: &dyn Read, trust: &TrustPolicy) -> Result<Vec<AggregatorRow>, StoreError> {
    let mut rows = BTreeMap::new();
    for key in identity::identities(store)? {
        let nodes = identity::nodes_of(store, &key)?;
        if nodes
            .iter()
            .any(|node| node.certificate.roles.has(Roles::AGGREGATOR))
        {
            let row = AggregatorRow {
                identity: key,
                name: names::shown(store, trust, &key)?,
                claimed_domain: identity::profile(store, &key)?.and_then(|profile| profile.domain),
                trusted: trust.aggregators.contains(&key),
                completed: 0,
                too_few_reports: 0,
                aborted: 0,
                withheld: 0,
            };
            rows.insert(key, row);
        }
    }
    for view in tasks::tasks(store)? {
        if !is_listed(store, trust, &view)? {
            continue;
        }
        let batch = batch::batch(store, view.batch())?;
        for seat in &batch.seats {
            // Anyone can write a task that pairs an identity with a node of their own.
            let owner = identity::certificate(store, &seat.aggregator.node_key)?.map(|node| node.identity);
            let owner = owner.filter(|owner| *owner == seat.aggregator.identity);
            if let Some(row) = owner.and_then(|owner| rows.get_mut(&owner)) {
                count(row, &batch, seat);
            }
        }
    }
    let mut rows = Vec::from_iter(rows.into_values());
    rows.sort_by_key(|row| std::cmp::Reverse((row.trusted, row.completed)));
    Ok(rows)
}

fn count(row: &mut AggregatorRow, batch: &BatchView, seat: &Seat) {
    let mut reasons = batch.aborts.iter().map(|abort| abort.value.reason);
    match batch.phase {
        Phase::Released => row.completed += 1,
        Phase::Shares if seat.share.is_none() => row.withheld += 1,
        Phase::Aborted if reasons.any(|reason| reason == AbortReason::TooFewReports) => {
            row.too_few_reports += 1
        }
        Phase::Aborted | Phase::Disagreement => row.aborted += 1,
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use fieldmark_protocol::Kind;
    use fieldmark_protocol::aggregation::Abort;

    use super::*;
    use crate::testing::{Field, Signer};

    #[test]
    fn windows_count_for_the_aggregators_that_served_them() {
        let mut field = Field::new();
        let idle = Signer::aggregator(9, &mut field.store).author;
        let release = field.ada.release(&mut field.store, "1.0.0");
        field.challenge("first", &[release], &["clean"], &[&[80]]);
        field.challenge("second", &[release], &["clean"], &[&[70]]);
        let mut task = tasks::tasks(&field.store).unwrap().remove(0).task;
        task.name = "third".into();
        let id = field.operator.say(&mut field.store, Kind::Task, task.encode());
        let abort = Abort {
            batch: tasks::task(&field.store, &id).unwrap().unwrap().batch(),
            reason: AbortReason::ByHand,
            detail: String::new(),
        };
        field.operator.say(&mut field.store, Kind::Abort, abort.encode());

        let rows = aggregators(&field.store, &field.policy()).unwrap();
        let counts = Vec::from_iter(rows.iter().map(|row| (row.trusted, row.completed, row.aborted)));
        assert_eq!(counts, [(true, 2, 1), (true, 2, 1), (false, 0, 0)]);
        assert_eq!(rows[2].identity, idle);
    }
}
