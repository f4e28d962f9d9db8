//! Models submitted to a challenge's next window, and the operator's decisions.

use fieldmark_api::challenges::{DecideSubmission, SubmissionRow, Submissions, SubmitModel};
use fieldmark_ledger::catalogue;
use fieldmark_node_core::io::Command;
use fieldmark_node_core::specs::challenges::submissions::{self, Request};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::machine::Read;

use super::challenges::find;
use super::extract::{Json, JsonResult, Path};
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;

/// Lists the models submitted to a challenge's series of windows.
#[utoipa::path(
    get, path = "/challenges/{reference}/submissions", responses((status = OK, body = Submissions), Failure)
)]
pub(crate) async fn list(handle: NodeHandle, Path(reference): Path<String>) -> JsonResult<Submissions> {
    super::read(&handle, move |store| {
        Ok(Json(submissions::list(
            store,
            &find(store, &reference)?.challenge.id,
        )?))
    })
    .await
}

/// Submits a release of this identity to a challenge's next window. The submission is public.
#[utoipa::path(
    post, path = "/challenges/{reference}/submissions", responses((status = OK, body = SubmissionRow), Failure)
)]
pub(crate) async fn submit(
    handle: NodeHandle,
    Path(reference): Path<String>,
    Json(SubmitModel { model }): Json<SubmitModel>,
) -> JsonResult<SubmissionRow> {
    let (challenge, release) = super::read(&handle, move |store| {
        Ok((
            find(store, &reference)?.challenge.id,
            catalogue::resolve(store, &model)?,
        ))
    })
    .await?;
    handle
        .command(Command::Submission(Request::Submit { challenge, release }))
        .await?;
    row(&handle, challenge, release).await
}

/// Accepts or refuses a submission to a challenge of this identity. The decision is public, and replaces an earlier one.
#[utoipa::path(
    post, path = "/challenges/{reference}/decisions", responses((status = OK, body = SubmissionRow), Failure)
)]
pub(crate) async fn decide(
    handle: NodeHandle,
    Path(reference): Path<String>,
    Json(decision): Json<DecideSubmission>,
) -> JsonResult<SubmissionRow> {
    let (challenge, release) = super::read(&handle, move |store| {
        let challenge = find(store, &reference)?.challenge.id;
        Ok((challenge, submitted_as(store, &challenge, &decision.model)?))
    })
    .await?;
    let request = Request::Decide {
        challenge,
        release,
        accepted: decision.accepted,
        reason: decision.reason,
    };
    handle.clear_and_publish(Command::Submission(request)).await?;
    row(&handle, challenge, release).await
}

/// The release that a text names. A model's name means the submitted release, whatever has been published since.
fn submitted_as(store: &dyn Read, challenge: &RecordId, text: &str) -> Result<RecordId, Failure> {
    let mut rows = submissions::list(store, challenge)?.submissions;
    rows.retain(|row| row.model == text || row.model.split('@').next() == Some(text));
    match rows.as_slice() {
        [] => Ok(catalogue::resolve(store, text)?),
        [only] => Ok(only.release),
        several => {
            let named = |row: &SubmissionRow| {
                format!(
                    "{} ({} by {})",
                    row.release.short(),
                    row.model,
                    row.author.short()
                )
            };
            let named: Vec<String> = several.iter().take(8).map(named).collect();
            Err(Failure::invalid(format!(
                "'{text}' matches several submissions; use a release id: {}",
                named.join(", ")
            )))
        }
    }
}

async fn row(handle: &NodeHandle, challenge: RecordId, release: RecordId) -> JsonResult<SubmissionRow> {
    let all = super::read(handle, move |store| Ok(submissions::list(store, &challenge)?)).await?;
    let row = all.submissions.into_iter().find(|row| row.release == release);
    row.map(Json).ok_or_else(|| {
        Failure::not_found("the submission is signed but not listed, because this window has too many; submit again to the next one")
    })
}
