//! Budgets of the data sources and of the whole organisation.

use fieldmark_api::budgets::{Budgets, LimitBudget, Reconcile, Reconciliation, RefundCharge};
use fieldmark_node_core::io::{Command, CommandError, Dataset, PrivacyCommand, SeriesCommand};
use fieldmark_node_core::privacy::{datasets, spending};
use fieldmark_node_core::series::restore;
use fieldmark_node_data::Roster;
use fieldmark_results::Remedy;

use super::challenges::find;
use super::extract::{Json, JsonResult};
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;
use crate::services::persons;
use crate::support::{blocking, invalid, storage};

/// Lists the privacy budgets of the data sources, and the organisation's budget if one is set.
#[utoipa::path(get, path = "/budgets", responses((status = OK, body = Budgets), Failure))]
pub(crate) async fn list(handle: NodeHandle) -> JsonResult<Budgets> {
    super::read(&handle, |store| {
        Ok(Json(Budgets {
            budgets: spending::with_persons(store, crate::home::now_ms())?,
            needs_reconciling: restore::reconciled(store)?.is_err(),
            organisation: spending::organisation_budget(store)?,
        }))
    })
    .await
}

/// Sets the organisation-wide privacy budget. Every charge to a data source must also fit within it.
#[utoipa::path(post, path = "/budgets/limit", responses((status = OK, body = Budgets), Failure))]
pub(crate) async fn limit(handle: NodeHandle, Json(limit): Json<LimitBudget>) -> JsonResult<Budgets> {
    handle.command(PrivacyCommand::LimitBudget(limit)).await?;
    list(handle).await
}

/// Refunds the charge for an aborted challenge when a trusted aggregator has not responded.
#[utoipa::path(post, path = "/budgets/refund", responses((status = OK, body = Budgets), Failure))]
pub(crate) async fn refund(handle: NodeHandle, Json(refund): Json<RefundCharge>) -> JsonResult<Budgets> {
    let found = super::read(&handle, move |store| find(store, &refund.challenge)).await?;
    // The owner may have changed whom it trusts since the node started.
    handle.refresh_trust().await?;
    let command = Command::Series(SeriesCommand::Refund {
        task: found.task.id,
        one_that_aborted_is_honest: refund.one_that_aborted_is_honest,
    });
    handle.command(command).await?;
    list(handle).await
}

/// Lists the series that were open between a backup and its restore. With `confirm`, charges them and lets the node report again.
#[utoipa::path(post, path = "/budgets/reconcile", responses((status = OK, body = Reconciliation), Failure))]
pub(crate) async fn reconcile(
    handle: NodeHandle,
    Json(request): Json<Reconcile>,
) -> JsonResult<Reconciliation> {
    let (node, names) = (handle.clone(), request.persons.clone());
    let listed = blocking(move || rosters(&node, &names)).await?;
    let is_confirmed = request.confirm;
    let reply = handle.command(SeriesCommand::Reconcile(request)).await?;
    let mut found: Reconciliation = reply.value().ok_or_else(super::models::unexpected)?;
    found
        .budgets
        .retain(|budget| listed.iter().all(|(data, _)| data.source != budget.source));
    found.is_reconciled &= is_confirmed || listed.is_empty();
    if is_confirmed {
        blocking(move || {
            listed
                .iter()
                .try_for_each(|(data, roster)| persons::attribute_lost(&handle, data, roster))
        })
        .await?;
    }
    Ok(Json(found))
}

/// Reads the persons of datasets, of which each must belong to a different population. It blocks.
fn rosters(node: &NodeHandle, names: &[String]) -> Result<Vec<(Dataset, Roster)>, CommandError> {
    let mut listed: Vec<(Dataset, Roster)> = Vec::new();
    for name in names {
        let data = datasets::dataset(&node.store, name).map_err(storage)?;
        let data = data.ok_or_else(|| {
            CommandError::not_found(format!("dataset '{name}' not found")).with(Remedy::AddDataset)
        })?;
        if data.persons.is_none() || data.path.is_empty() {
            return Err(
                invalid(format!("dataset '{name}' is not a file with persons")).with(Remedy::AddPersons)
            );
        }
        if listed.iter().any(|(other, _)| other.source == data.source) {
            return Err(invalid(format!(
                "the persons of population '{}' must be listed in one dataset",
                data.source
            )));
        }
        let roster = persons::roster(node, &data)?;
        listed.push((data, roster));
    }
    Ok(listed)
}
