//! Requests for approval: listing them, and deciding on one.

pub(crate) mod filing;

use axum::http::HeaderMap;
use fieldmark_api::approvals::{
    ApprovalAction, ApprovalRequest, ApprovalState, ApprovalTerms, Approvals, DecideApproval,
};
use fieldmark_api::challenges::Mode;
use fieldmark_api::series::JoinKind;
use fieldmark_node_core::io::{CommandError, SeriesCommand};
use fieldmark_node_core::series::approval::{self, Verdict};

use super::extract::{Json, JsonResult, Path};
use crate::home::now_ms;
use crate::private_eval;
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;
use crate::support::storage;

/// Lists the requests for approval.
#[utoipa::path(get, path = "/approvals", responses((status = OK, body = Approvals), Failure))]
pub(crate) async fn list(handle: NodeHandle) -> JsonResult<Approvals> {
    let approvals = super::read(&handle, |store| Ok(approval::list(store, None, now_ms())?)).await?;
    Ok(Json(Approvals { approvals }))
}

/// Returns a request for approval, with its consent form.
#[utoipa::path(get, path = "/approvals/{id}", responses((status = OK, body = ApprovalRequest), Failure))]
pub(crate) async fn show(handle: NodeHandle, Path(id): Path<String>) -> JsonResult<ApprovalRequest> {
    let found = super::read(&handle, move |store| Ok(approval::find(store, &id, now_ms())?)).await?;
    found
        .map(Json)
        .ok_or_else(|| Failure::not_found("request for approval not found"))
}

/// Approves, declines or withdraws a request. Approving also joins. The node's own token can only withdraw.
#[utoipa::path(post, path = "/approvals/{id}/decision", responses((status = OK, body = ApprovalRequest), Failure))]
pub(crate) async fn decide(
    handle: NodeHandle,
    Path(id): Path<String>,
    headers: HeaderMap,
    Json(decision): Json<DecideApproval>,
) -> JsonResult<ApprovalRequest> {
    let approver = super::guard::approver(&handle, &headers);
    decide_as(&handle, approver, id, decision).await.map(Json)
}

/// Applies the decision of an authenticated approver or, with `None`, of the node's owner.
pub(crate) async fn decide_as(
    handle: &NodeHandle,
    approver: Option<String>,
    id: String,
    decision: DecideApproval,
) -> Result<ApprovalRequest, Failure> {
    let Json(request) = show(handle.clone(), Path(id.clone())).await?;
    let mut obstacle = None;
    if approver.is_some()
        && (request.state, decision.action) == (ApprovalState::Waiting, ApprovalAction::Approve)
    {
        obstacle = Box::pin(prepare(handle, &request.terms)).await.err();
        handle.refresh_trust().await?;
    }
    let verdict = Verdict {
        id,
        approver,
        decision,
        obstacle,
    };
    handle.command(SeriesCommand::DecideApproval(verdict)).await?;
    private_eval::tables::prune(handle);
    let Json(decided) = show(handle.clone(), Path(request.id)).await?;
    if (request.state, decided.state) == (ApprovalState::Waiting, ApprovalState::Failed) {
        tracing::warn!(request = %decided.id, reason = %decided.detail, "the request was approved, but the join failed");
    }
    Ok(decided)
}

/// Reads the dataset as a join does before anything is scheduled, because that takes a time that depends on the records.
async fn prepare(handle: &NodeHandle, terms: &ApprovalTerms) -> Result<(), CommandError> {
    let campaign = fieldmark_ledger::campaigns::campaign(&handle.store, &terms.record).map_err(storage)?;
    if let Some(view) = campaign.filter(|view| !view.campaign.runs_model()) {
        private_eval::tables::prepare(handle, &view, (&terms.data.name, &terms.data.label_map), false)
            .await?;
    } else if terms.kind == JoinKind::Challenge && terms.mode == Mode::Isolated {
        private_eval::file(handle, &private_eval::find(handle, &terms.data.name)?).await?;
    }
    Ok(())
}
