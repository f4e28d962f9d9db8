//! The one route that joins, leaving a challenge, how far this node's contribution is, and how long one takes on this machine.

use fieldmark_api::approvals::PendingJoin;
use fieldmark_api::challenges::{ChallengeSpec, Mode, OwnContribution, RunTime, RunTimeWith};
use fieldmark_api::joins::{JoinRequest, JoinResponse};
use fieldmark_api::series::{JoinKind, LeftChallenge};
use fieldmark_ledger::tasks::TaskView;
use fieldmark_node_core::io::{CommandError, Dataset};
use fieldmark_node_core::series::contributor::{self, Contribution, State as Step};
use fieldmark_node_core::{privacy::datasets, registry::blobs, series::feedback};
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::Task;

use super::approvals::filing::Outcome;
use super::challenges::{find_to_join, now_ms};
use super::extract::{Json, JsonResult, Path, Query};
use crate::private_eval;
use crate::private_eval::Records;
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;

mod file;
mod labels;
mod offer;
mod outcome;
mod plan;
mod reading;
pub(crate) mod released;
mod sampling;
mod shown;
mod statements;
#[cfg(test)]
mod tests;

pub(crate) use offer::{Offer, Signed, check_operator, last_window, notices};
pub(crate) use plan::{JoinPlan, run};
use reading::Reading;

/// Joins a challenge, a feedback series or a campaign. Before stage `join` it returns the plan, which holds any refusal, and joins and
/// charges nothing.
#[utoipa::path(
    post, path = "/joins",
    responses((status = OK, body = JoinResponse), (status = ACCEPTED, description = "Waiting for approval", body = PendingJoin), Failure)
)]
pub(crate) async fn join(
    handle: NodeHandle,
    Json(request): Json<JoinRequest>,
) -> Result<Outcome<JoinResponse>, Failure> {
    if request.kind != JoinKind::Campaign {
        super::boards::bind(&handle, request.series.clone()).await;
    }
    Box::pin(run(&handle, request)).await
}

/// Ends this node's contribution to a challenge before its report is sent, at no cost. Also ends a standing consent to its series.
#[utoipa::path(
    post, path = "/challenges/{reference}/leave", responses((status = OK, body = LeftChallenge), Failure)
)]
pub(crate) async fn leave(handle: NodeHandle, Path(reference): Path<String>) -> JsonResult<LeftChallenge> {
    let view = super::read(&handle, move |store| Ok(find_to_join(store, &reference)?.task)).await?;
    let stopped_reports = super::series::leave(&handle, view.id).await?;
    let contribution = own(&handle, &view)?.unwrap_or_else(|| OwnContribution {
        state: "left".to_owned(),
        detail: "the consent has ended".to_owned(),
        ..OwnContribution::default()
    });
    Ok(Json(LeftChallenge {
        contribution,
        stopped_reports,
    }))
}

/// The registered dataset of this name, if the task reads a file.
pub(crate) fn file_of(store: &dyn Read, task: &Task, name: &str) -> Result<Option<Dataset>, StoreError> {
    let data = datasets::dataset(store, name)?;
    Ok(data.filter(|data| !feedback::is_served(task, &data.name) && !data.path.is_empty()))
}

/// How far this node's own contribution to a task is.
pub(crate) fn own(handle: &NodeHandle, view: &TaskView) -> Result<Option<OwnContribution>, StoreError> {
    let all = contributor::contributions(&handle.store)?;
    let Some(own) = all.iter().find(|contribution| contribution.task == view.id) else {
        return Ok(None);
    };
    let is_joined = own.state == Step::Joined;
    let mut is_fetching = false;
    let needs_files = is_joined && !fieldmark_node_core::series::campaigns::is_table(&handle.store, view)?;
    for release in view.task.statistics.releases.iter().filter(|_| needs_files) {
        is_fetching |= !blobs::is_runnable(&handle.store, release)?;
    }
    let data =
        file_of(&handle.store, &view.task, &own.dataset)?.map(|data| data.with_label_map(&own.label_map));
    Ok(Some(OwnContribution {
        state: own.name().to_owned(),
        detail: own.explained(),
        remedy: own.remedy.clone(),
        mode: own.mode,
        is_fetching,
        starts_at_ms: Some(contributor::free_at(&all)).filter(|at| is_joined && *at > now_ms()),
        sends_at_ms: Some(own.schedule.leaves_at_ms).filter(|at| *at > 0 && own.waits()),
        may_send_sooner: may_send_sooner(own),
        progress: handle.evaluations.progress(&view.id.to_string()),
        counts: own.counts.clone(),
        site: super::receipts::own_site(&handle.store, view)?,
        warnings: data.map_or_else(Vec::new, |data| {
            [
                private_eval::warnings(handle, &view.task, &data).lines(),
                handle.evaluations.warnings((&view.task, &data)),
            ]
            .concat()
        }),
    }))
}

/// Whether a report has paid for a noisy send time that is not drawn yet.
pub(super) fn may_send_sooner(own: &Contribution) -> bool {
    own.time_charge.is_some() && own.state == Step::Reserved
}

/// Times a challenge's models on generated records, and returns how long a report takes in isolated mode. Reads no record.
#[utoipa::path(
    get, path = "/challenges/{reference}/run-time", params(RunTimeWith), responses((status = OK, body = RunTime), Failure)
)]
pub(crate) async fn run_time(
    handle: NodeHandle,
    Path(reference): Path<String>,
    Query(RunTimeWith { dataset }): Query<RunTimeWith>,
) -> JsonResult<RunTime> {
    let task = super::read(&handle, move |store| find_to_join(store, &reference))
        .await?
        .task
        .task;
    let data = dataset
        .map(|name| file_of(&handle.store, &task, &name))
        .transpose()?;
    let records = data
        .as_ref()
        .map_or(Records::Typical, |data| Records::Known(data.as_ref()));
    timed(&handle, &task, records).await
}

/// The same for a challenge that is not signed yet.
#[utoipa::path(post, path = "/challenge-run-times", responses((status = OK, body = RunTime), Failure))]
pub(crate) async fn planned_run_time(
    handle: NodeHandle,
    Json(spec): Json<ChallengeSpec>,
) -> JsonResult<RunTime> {
    let task = super::challenges::unsigned_task(&handle, spec).await?;
    timed(&handle, &task, Records::Typical).await
}

pub(crate) async fn timed(handle: &NodeHandle, task: &Task, records: Records<'_>) -> JsonResult<RunTime> {
    contributor::supports(task, Mode::Isolated)?;
    let all = contributor::contributions(&handle.store)?;
    // It would delay a report.
    if contributor::free_at(&all) > now_ms() || all.iter().any(|one| one.state == Step::Reserved) {
        let message =
            "this node is evaluating a private task, so models cannot be timed until its report is sent";
        return Err(CommandError::new("conflict", message).into());
    }
    let mut time = Box::pin(private_eval::run_time(handle, task, records)).await?;
    time.noisy_send_time &= super::preview::has_noisy_send_time(handle, task);
    Ok(Json(time))
}
