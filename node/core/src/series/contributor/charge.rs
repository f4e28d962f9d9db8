//! What a task is charged to the budget of a data source.
//!
//! A served request enters one feedback window, so the windows of a series compose in parallel: together they cost a request as
//! much as the most expensive one. A window is charged only for what the charges of earlier windows do not cover.

use fieldmark_fl::budget::ChargeState;
use fieldmark_fl::privacy::Rho;
use fieldmark_ledger::tasks::TaskView;
use fieldmark_protocol::machine::{Batch, Read, StoreError};

use super::{charge_id, contributions};
use crate::kernel::context::{Checked, or_refuse};
use crate::kernel::output::CommandError;
use crate::{aggregation::params, privacy::budgets, series::feedback};

/// Whether the source holds a charge for the task.
pub(super) fn is_paid(store: &dyn Read, view: &TaskView, source: &str) -> Result<bool, StoreError> {
    let filter = budgets::closed(budgets::filter(store, source))?.ok().flatten();
    let charge = filter.and_then(|filter| filter.charge(&charge_id(view.batch())));
    Ok(charge.is_some_and(|charge| charge.state != ChargeState::Refunded))
}

/// What a report to a task costs.
pub(crate) fn cost(view: &TaskView) -> Result<Rho, CommandError> {
    let invalid = |error| CommandError::new("refused", format!("invalid task parameters: {error}"));
    params::check(&view.task).map_err(invalid)
}

/// The write that reserves the task's charge, or why the source cannot pay. The caller stores it with what it pays for.
/// `is_served` is whether the records are served requests.
pub(super) fn reserved(store: &dyn Read, view: &TaskView, source: &str, is_served: bool) -> Checked<Batch> {
    let (mut due, mut covering) = (or_refuse!(cost(view)), Vec::new());
    if is_served && let Ok(Some(filter)) = budgets::closed(budgets::filter(store, source))? {
        for other in contributions(store)?.iter().filter(|other| other.task != view.id) {
            let id = charge_id(other.batch());
            if let Some(charge) = filter.charge(&id)
                && charge.state != ChargeState::Refunded
                && charge.rho.min(due) > Rho::ZERO
                && feedback::members(store, other.batch())?.is_some()
            {
                due = due.saturating_sub(charge.rho);
                covering.push(id);
            }
        }
    }
    let (id, relation) = (charge_id(view.batch()), params::relation(&view.task));
    let mut filter = or_refuse!(budgets::charged(store, source, id, relation, due)?);
    // This window relies on them, so no abort of their own windows may refund them any more.
    for id in &covering {
        let committed = filter.commit(id);
        or_refuse!(committed.map_err(|error| CommandError::new("budget", error.to_string())));
    }
    let mut writes = Batch::new();
    budgets::put_filter(&mut writes, source, &filter);
    Ok(Ok(writes))
}
