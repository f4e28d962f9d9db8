//! Joining a challenge, how far this node's contribution is, and how long one takes on this machine.

use fieldmark_api::approvals::PendingJoin;
use fieldmark_api::challenges::{
    ChallengeSpec, JoinChallenge, JoinStep, JoinedChallenge, Mode, OwnContribution, RunTime, RunTimeWith,
};
use fieldmark_api::series::{JoinKind, LeftChallenge};
use fieldmark_ledger::tasks::{self, TaskView};
use fieldmark_node_core::io::{CommandError, Dataset, Reply};
use fieldmark_node_core::series::contributor::{self, Contribution, State as Step};
use fieldmark_node_core::{privacy::datasets, registry::blobs, series::consent, series::feedback};
use fieldmark_protocol::machine::StoreError;
use fieldmark_protocol::task::Task;

use super::approvals::filing::Outcome;
use super::challenges::{find_to_join, now_ms};
use super::committee;
use super::extract::{Json, JsonResult, Path, Query};
use crate::private_eval;
use crate::private_eval::Records;
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;

mod offer;
mod plan;
mod reading;
#[cfg(test)]
mod tests;

pub(crate) use offer::{Offer, Signed, check_operator, last_window, notices};
pub(crate) use plan::{Action, JoinPlan, SeriesJoin, Source, check_file};
pub(crate) use reading::Reading;

/// Joins a challenge with a dataset, within the dataset's privacy budget. The name of a series of windows refers to the open
/// window, or to the next one to open. With `epsilon_max`, the node also joins later windows.
#[utoipa::path(
    post, path = "/challenges/{reference}/join", params(JoinStep),
    responses((status = OK, body = JoinedChallenge), (status = ACCEPTED, description = "Waiting for approval", body = PendingJoin), Failure)
)]
pub(crate) async fn join(
    handle: NodeHandle,
    Path(reference): Path<String>,
    Query(step): Query<JoinStep>,
    Json(asked): Json<JoinChallenge>,
) -> Result<Outcome<JoinedChallenge>, Failure> {
    let offer = Offer::to_join(&handle, JoinKind::Challenge, &reference).await?;
    let found = offer.window()?;
    let challenge = found.challenge.id;
    let named = match tasks::resolve_challenge(&handle.store, &reference)? == challenge {
        true => reference,
        false => found.challenge.challenge.name.clone(),
    };
    let notices = notices(&handle.store, offer.task())?;
    let mut plan = JoinPlan::challenge(&handle, offer.clone(), asked.clone(), step).await?;
    let reply = match Box::pin(plan.carry_out(&handle)).await? {
        Outcome::Done(reply) => reply,
        Outcome::Pending(pending) => return Ok(Outcome::Pending(pending)),
    };
    let before = reply.value::<Contribution>();
    let joined = reply == Reply::Joined || before.is_some();
    let consent = match asked.epsilon_max {
        Some(_) => super::read(&handle, move |store| Ok(consent::standing(store, &challenge)?)).await?,
        None => None,
    };
    let notes = match &before {
        Some(before) if !before.waits() => Vec::new(),
        // It takes part, whatever is known of the leader.
        _ => committee::for_contributor(&handle, &found.task.task)
            .await
            .unwrap_or_default(),
    };
    Ok(Outcome::Done(JoinedChallenge {
        challenge,
        task: offer.id(),
        dataset: asked.dataset,
        joined,
        consent,
        before: before.as_ref().map(|before| before.name().to_owned()),
        remedy: before.as_ref().and_then(|before| before.conflict(&named).remedy),
        told: before.map(|before| before.describe(&named)),
        notes,
        notices,
    }))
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
pub(crate) fn file_of(handle: &NodeHandle, task: &Task, name: &str) -> Result<Option<Dataset>, StoreError> {
    let data = datasets::dataset(&handle.store, name)?;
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
    let data = file_of(handle, &view.task, &own.dataset)?.map(|data| data.with_label_map(&own.label_map));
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
    let data = dataset.map(|name| file_of(&handle, &task, &name)).transpose()?;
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
