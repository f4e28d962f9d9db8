//! What a task is charged to the budget of a data source.
//!
//! A served request enters one feedback window, so the windows of a series compose in parallel: together they cost a request as
//! much as the most expensive one. A window is charged only for what the charges of earlier windows do not cover.

use fieldmark_fl::budget::{ChargeId, ChargeState, Filter};
use fieldmark_fl::privacy::Rho;
use fieldmark_ledger::tasks::TaskView;
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::machine::{Read, StoreError};

use super::{charge_id, contributions};
use crate::kernel::output::CommandError;
use crate::{aggregation::params, privacy::budgets, series::feedback};

/// Whether the source holds a charge for the task.
pub(super) fn is_paid(store: &dyn Read, view: &TaskView, source: &str) -> Result<bool, StoreError> {
    let filter = budgets::closed(budgets::filter(store, source))?.ok().flatten();
    let charge = filter.and_then(|filter| filter.charge(&charge_id(view.batch())));
    Ok(charge.is_some_and(|charge| charge.state != ChargeState::Refunded))
}

/// The source's filter with the task's charge reserved, or why it cannot pay. The caller stores it with what it pays for.
pub(super) fn reserved(
    store: &dyn Read,
    view: &TaskView,
    source: &str,
) -> Result<Result<Filter, CommandError>, StoreError> {
    let cost = match params::check(&view.task) {
        Ok(cost) => cost,
        Err(error) => {
            return Ok(Err(CommandError::new(
                "refused",
                format!("invalid task parameters: {error}"),
            )));
        }
    };
    let (mut due, mut covering) = (cost, Vec::new());
    for (id, rho) in of_other_windows(store, view.batch(), source)? {
        if due > Rho::ZERO {
            due = due.saturating_sub(rho);
            covering.push(id);
        }
    }
    let charged = budgets::charged(
        store,
        source,
        charge_id(view.batch()),
        params::relation(&view.task),
        due,
    )?;
    Ok(charged.and_then(|mut filter| {
        // This window relies on them, so no abort of their own windows may refund them any more.
        for id in &covering {
            filter
                .commit(id)
                .map_err(|error| CommandError::new("budget", error.to_string()))?;
        }
        Ok(filter)
    }))
}

/// The standing charges of the other feedback windows of a source; none if the batch is not a feedback window.
fn of_other_windows(
    store: &dyn Read,
    batch: BatchId,
    source: &str,
) -> Result<Vec<(ChargeId, Rho)>, StoreError> {
    let is_window = |batch| Ok::<_, StoreError>(feedback::members(store, batch)?.is_some());
    let (true, Ok(Some(filter))) = (
        is_window(batch)?,
        budgets::closed(budgets::filter(store, source))?,
    ) else {
        return Ok(Vec::new());
    };
    let mut found = Vec::new();
    for other in contributions(store)?
        .iter()
        .map(super::Contribution::batch)
        .filter(|other| *other != batch)
    {
        let charge = filter.charge(&charge_id(other));
        let standing =
            charge.filter(|charge| charge.state != ChargeState::Refunded && charge.rho > Rho::ZERO);
        if let Some(charge) = standing
            && is_window(other)?
        {
            found.push((charge_id(other), charge.rho));
        }
    }
    Ok(found)
}
