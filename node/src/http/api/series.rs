//! What all kinds of series share: consents, leaving and stopping.

use fieldmark_api::consents::{ConsentRow, StoppedReport};
use fieldmark_api::series::{Consents, StoppedSeries};
use fieldmark_node_core::io::{Reply, SeriesCommand};
use fieldmark_node_core::series::{approval, consent};
use fieldmark_protocol::RecordId;

use super::extract::{Json, JsonResult};
use super::models::unexpected;
use crate::home::read_policy;
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;

/// Lists the challenges, feedback series and campaigns that this node has agreed to report to.
#[utoipa::path(get, path = "/consents", responses((status = OK, body = Consents), Failure))]
pub(crate) async fn consents(handle: NodeHandle) -> JsonResult<Consents> {
    let rows = super::read_with(&handle, |node, _| consent_rows(node)).await?;
    let approvals = super::approvals::list(handle).await?.0.approvals;
    Ok(Json(Consents {
        consents: rows,
        approvals,
    }))
}

/// The consents, in which those that lack a required approval are blocked. It blocks.
fn consent_rows(node: &NodeHandle) -> Result<Vec<ConsentRow>, Failure> {
    let mut rows = consent::list(&node.store)?;
    if read_policy(node.home.path()).requires_approval() {
        let unapproved = approval::unapproved(&node.store, node.runners.config().sandbox.level())?;
        for row in rows
            .iter_mut()
            .filter(|row| row.follows && unapproved.contains(&row.series))
        {
            let reason = format!(
                "'{}' is stopped, because policy.toml requires approval and none covers it; join it again to request one",
                row.name
            );
            row.blocked.get_or_insert(reason);
        }
    }
    Ok(rows)
}

/// Ends the consent to the series of a Task or Campaign record.
pub(super) async fn leave(handle: &NodeHandle, task: RecordId) -> Result<Vec<StoppedReport>, Failure> {
    match handle.command(SeriesCommand::Leave { task }).await? {
        Reply::Stopped(reports) => Ok(reports),
        _ => Err(unexpected()),
    }
}

/// Stops the series that a record belongs to.
pub(super) async fn stop(
    handle: &NodeHandle,
    series: RecordId,
    reason: String,
) -> Result<StoppedSeries, Failure> {
    let Reply::Recorded(records) = handle
        .clear_and_publish(SeriesCommand::Stop { series, reason })
        .await?
    else {
        return Err(unexpected());
    };
    let (&stopped, aborted) = records.split_first().ok_or_else(unexpected)?;
    let aborted = aborted.to_vec();
    Ok(StoppedSeries { stopped, aborted })
}

/// Applies `trust.toml` now, and returns the unsent reports that its latest change stopped.
#[utoipa::path(post, path = "/trust/reload", responses((status = OK, body = Vec<StoppedReport>), Failure))]
pub(crate) async fn reload_trust(handle: NodeHandle) -> JsonResult<Vec<StoppedReport>> {
    Ok(Json(handle.refresh_trust().await?))
}
