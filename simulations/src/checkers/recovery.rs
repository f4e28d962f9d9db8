//! What must hold after rollbacks and clock steps. That the series goes on is the condition on which such a run ends.

use fieldmark_fl::budget::ChargeState;
use fieldmark_ledger::{batch, log, tasks};
use fieldmark_node_core::aggregation::params;
use fieldmark_node_core::privacy::{budgets, datasets};
use fieldmark_node_core::series::contributor::charge_id;
use fieldmark_protocol::machine::StoreError;
use fieldmark_protocol::task::{SKEW_MS, TaskKind};

use super::{Evidence, Violations, Witness, ledgers};
use crate::host::EPOCH_MS;
use crate::participant::Role;
use crate::workload::owners::dataset_for;

/// Runs the checkers of a run that lasted `duration_ms`.
pub(crate) fn check(evidence: &Evidence, duration_ms: u64) -> Violations {
    let mut found = vec![("forks", ledgers::forks_are_proven(evidence))];
    for witness in &evidence.witnesses {
        found.push(("clocks", signed_in_time(witness, duration_ms)));
        found.push(("budgets", spending_is_counted(evidence, witness)));
    }
    let named = |(name, found): (&'static str, Result<Violations, StoreError>)| {
        let found = found.unwrap_or_else(|error| vec![format!("a store is damaged: {error}")]);
        found.into_iter().map(move |what| format!("{name}: {what}"))
    };
    found.into_iter().flat_map(named).collect()
}

/// No window and no record of a committee was signed by a wrong clock.
fn signed_in_time(witness: &Witness, duration_ms: u64) -> Result<Violations, StoreError> {
    let own_tasks = tasks::tasks(&witness.store)?
        .into_iter()
        .filter(|view| view.author == witness.identity);
    let mut times = Vec::from_iter(own_tasks.map(|view| view.created_at_ms));
    for (_, id) in log::places(&witness.store, &witness.participant.node_key(), 0)? {
        times.extend(log::record(&witness.store, &id)?.map(|record| record.header().created_at_ms));
    }
    let wrong = times
        .into_iter()
        .find(|at_ms| !(EPOCH_MS..=EPOCH_MS + duration_ms + SKEW_MS).contains(at_ms));
    Ok(Vec::from_iter(wrong.map(|at_ms| {
        format!("{} signed a record at {at_ms}", witness.participant.name)
    })))
}

/// Every report that a leader took, in a batch with a public share, is charged in full, and together they are within the limit.
fn spending_is_counted(evidence: &Evidence, company: &Witness) -> Result<Violations, StoreError> {
    let mut violations = Violations::new();
    let Some(operator) = evidence.with(|role| role == Role::Operator).next() else {
        return Ok(violations);
    };
    let name = &company.participant.name;
    let mut challenges_cost = 0;
    for view in tasks::tasks(&operator.store)? {
        if !evidence.receipts.contains_key(&(view.batch(), company.identity))
            || !batch::batch(&operator.store, view.batch())?.any_share()
        {
            continue;
        }
        let source = datasets::dataset(&company.store, dataset_for(&view.task.name))?
            .unwrap_or_default()
            .source;
        let Some(filter) = budgets::filter(&company.store, &source)? else {
            violations.push(format!("{name} has no budget for '{}'", view.task.name));
            continue;
        };
        let cost = params::check(&view.task).unwrap_or_default();
        let paid = match view.task.kind() {
            // The windows of a series compose in parallel.
            TaskKind::Feedback(_) => Some(filter.spent()),
            TaskKind::Challenge | TaskKind::Campaign(_) => {
                challenges_cost += cost.units();
                let charge = filter.charge(&charge_id(view.batch()));
                charge
                    .filter(|charge| charge.state != ChargeState::Refunded)
                    .map(|charge| charge.rho)
            }
        };
        if paid < Some(cost) {
            violations.push(format!(
                "{name} has not paid for its report to '{}'",
                view.task.name
            ));
        }
        if challenges_cost > filter.limit().units() {
            violations.push(format!("{name} has reported beyond its budget"));
        }
    }
    Ok(violations)
}
