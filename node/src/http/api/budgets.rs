//! Budgets of the data sources and of the whole organisation.

use fieldmark_api::budgets::{Budgets, LimitBudget, Reconcile, Reconciliation, RefundCharge};
use fieldmark_node_core::io::{Command, PrivacyCommand, SeriesCommand};
use fieldmark_node_core::privacy::spending;
use fieldmark_node_core::series::restore;

use super::challenges::find;
use super::extract::{Json, JsonResult};
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;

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
    let reply = handle.command(SeriesCommand::Reconcile(request)).await?;
    reply.value().map(Json).ok_or_else(super::models::unexpected)
}
