//! The console's decisions on requests, consents and access to models.

use fieldmark_api::access::{AccessRow, DecideAccess};
use fieldmark_api::approvals::{ApprovalAction, ApprovalState, DecideApproval};
use fieldmark_api::series::JoinKind;
use fieldmark_ledger::series::Series;
use fieldmark_pages::console::Notice;

use super::Visit;
use crate::http::api;
use crate::http::extract::{Json, JsonResult, Path};
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;

pub(super) async fn decide(visit: &Visit, action: ApprovalAction) -> Result<String, Failure> {
    let reason = Vec::from_iter(visit.fields.reason.split_whitespace()).join(" ");
    let is_withdrawal = matches!(action, ApprovalAction::Withdraw);
    let decision = DecideApproval {
        action,
        digest: visit.fields.digest.clone(),
        reason,
    };
    let request = api::approvals::decide_as(
        &visit.handle,
        visit.frame.visitor.approver(),
        visit.id.clone(),
        decision,
    )
    .await?;
    Ok(match is_withdrawal {
        true => format!("requests/{}?{}", request.id, Notice::Withdrawn.query()),
        false => format!("requests/{}#decision", request.id),
    })
}

pub(super) async fn leave(visit: &Visit) -> Result<String, Failure> {
    let Json(all) = api::series::consents(visit.node()).await?;
    let consent = all
        .consents
        .iter()
        .find(|consent| consent.series.to_string() == visit.id);
    let consent = consent.ok_or_else(|| Failure::not_found("this consent has already ended"))?;
    let next = format!("consents?{}", Notice::Withdrawn.query());
    // Withdrawing the approval ends the consent too, and puts the visitor's name on the consent form.
    for request in all
        .approvals
        .iter()
        .filter(|one| one.state == ApprovalState::Approved && one.can_withdraw)
    {
        if Series::of(&visit.handle.store, &request.terms.record)?
            .is_some_and(|series| series.id == consent.series)
        {
            let decision = DecideApproval {
                action: ApprovalAction::Withdraw,
                digest: request.digest.clone(),
                reason: String::new(),
            };
            api::approvals::decide_as(
                &visit.handle,
                visit.frame.visitor.approver(),
                request.id.clone(),
                decision,
            )
            .await?;
            return Ok(next);
        }
    }
    let (node, series) = (visit.node(), Path(visit.id.clone()));
    match consent.kind {
        JoinKind::Campaign => drop(api::campaigns::leave(node, series).await?),
        JoinKind::Feedback => drop(api::windows::leave(node, series).await?),
        JoinKind::Challenge => drop(api::joining::leave(node, series).await?),
    }
    Ok(next)
}

/// Passes a form to the API's handler for grants, denials or revocations.
pub(super) async fn access<F: Future<Output = JsonResult<AccessRow>>>(
    visit: &Visit,
    decide: fn(NodeHandle, Json<DecideAccess>) -> F,
) -> Result<String, Failure> {
    let fields = &visit.fields;
    let decision = DecideAccess {
        model: fields.model.clone(),
        customer: visit.id.clone(),
        days: fields.days,
        reason: fields.reason.clone(),
        for_challenge: fields.for_challenge.clone(),
    };
    decide(visit.node(), Json(decision)).await?;
    Ok("access".to_owned())
}
