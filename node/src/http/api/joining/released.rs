//! The routes that join or preview one kind of series. Each translates to a [`JoinRequest`] and back, and decides nothing.

use fieldmark_api::approvals::PendingJoin;
use fieldmark_api::campaigns::{CampaignDetail, JoinCampaign};
use fieldmark_api::challenges::{
    JoinChallenge, JoinPreview, JoinStep, JoinedChallenge, Mode, PreviewWith, ShowWindow,
};
use fieldmark_api::feedback::{EnrolRelease, EnrolledRelease};
use fieldmark_api::joins::{
    ClientReading, JoinOptions, JoinRequest, JoinResponse, JoinSource, JoinStage, TrafficSource,
};
use fieldmark_api::series::JoinKind;

use super::{JoinPlan, run};
use crate::http::api::approvals::filing::Outcome;
use crate::http::api::campaigns;
use crate::http::api::models::unexpected;
use crate::http::extract::{Json, JsonResult, Path, Query};
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;

/// Joins a challenge with a dataset, within the dataset's privacy budget. The name of a series of windows refers to the open
/// window, or to the next one to open. With `epsilon_max`, the node also joins later windows.
#[utoipa::path(
    post, path = "/challenges/{reference}/join", params(JoinStep),
    responses((status = OK, body = JoinedChallenge), (status = ACCEPTED, description = "Waiting for approval", body = PendingJoin), Failure)
)]
pub(crate) async fn join_challenge(
    handle: NodeHandle,
    Path(reference): Path<String>,
    Query(step): Query<JoinStep>,
    Json(body): Json<JoinChallenge>,
) -> Result<Outcome<JoinedChallenge>, Failure> {
    let is_scored = body.scored.is_some() || body.remote.is_some();
    // Sums without an isolation level come from no release.
    let supplied_scores = body.scored.as_ref().is_some_and(|sums| sums.isolation.is_none());
    let request = JoinRequest {
        source: JoinSource::Dataset(body.dataset),
        mode: Some(if is_scored { Mode::Trusted } else { Mode::Isolated }),
        limit: body.epsilon_max,
        options: JoinOptions {
            follow: body.epsilon_max.is_some(),
            supplied_scores,
            open: body.open,
            label_map_stated: !body.label_map.is_empty(),
            ..JoinOptions::default()
        },
        label_map: body.label_map,
        scoring: body.remote,
        scored: body.scored,
        ..at_step(JoinKind::Challenge, reference, step)
    };
    match Box::pin(run(&handle, request)).await? {
        Outcome::Done(JoinResponse::Challenge(joined)) => Ok(Outcome::Done(*joined)),
        other => pending(other),
    }
}

/// Joins a feedback series: this node reports a dataset to it, or from now on sampled production requests. What would fail is refused
/// here, before anything is charged.
#[utoipa::path(
    post, path = "/challenges/{reference}/enrol", params(JoinStep),
    responses((status = OK, body = EnrolledRelease), (status = ACCEPTED, description = "Waiting for approval", body = PendingJoin), Failure)
)]
pub(crate) async fn enrol(
    handle: NodeHandle,
    Path(reference): Path<String>,
    Query(step): Query<JoinStep>,
    Json(body): Json<EnrolRelease>,
) -> Result<Outcome<EnrolledRelease>, Failure> {
    let stage = match (step.terms_only, body.dry_run) {
        (true, _) => JoinStage::Terms,
        (false, true) => JoinStage::DryRun,
        (false, false) => JoinStage::Join,
    };
    let request = JoinRequest {
        source: source_of(&body)?,
        mode: body.mode,
        limit: body.epsilon,
        options: JoinOptions {
            new_records: body.new_records,
            new_budget: body.new_budget,
            distinct_records: body.distinct_records,
            version_windows: body.version_windows,
            force: body.force,
            open: body.open,
            label_map_stated: !body.label_map.is_empty(),
            dry_run: stage < JoinStage::Join,
            ..JoinOptions::default()
        },
        label_map: body.label_map,
        stage,
        ..at_step(JoinKind::Feedback, reference, step)
    };
    if stage < JoinStage::Join {
        let plan = admitted(&handle, request).await?;
        let expected = match stage {
            JoinStage::DryRun => Box::pin(plan.dry_run(&handle)).await?.expected,
            _ => Box::pin(plan.shown(&handle)).await?.expected,
        };
        return Ok(Outcome::Done(*expected.ok_or_else(unexpected)?));
    }
    match Box::pin(run(&handle, request)).await? {
        Outcome::Done(JoinResponse::Feedback(joined)) => Ok(Outcome::Done(*joined)),
        other => pending(other),
    }
}

/// Joins a campaign. The node contributes to every step until its ε (epsilon) limit is reached.
#[utoipa::path(
    post, path = "/campaigns/{reference}/join", params(JoinStep),
    responses((status = OK, body = CampaignDetail), (status = ACCEPTED, description = "Waiting for approval", body = PendingJoin), Failure)
)]
pub(crate) async fn join_campaign(
    handle: NodeHandle,
    Path(reference): Path<String>,
    Query(step): Query<JoinStep>,
    Json(body): Json<JoinCampaign>,
) -> Result<Outcome<CampaignDetail>, Failure> {
    let rests_on_vendors = body.vendor_trust && body.mode == Mode::Trusted;
    let mut request = JoinRequest {
        source: JoinSource::Dataset(body.dataset),
        mode: (!rests_on_vendors).then_some(body.mode),
        limit: Some(body.epsilon_max),
        options: JoinOptions {
            open: body.open,
            label_map_stated: !body.label_map.is_empty(),
            dry_run: body.dry_run,
            ..JoinOptions::default()
        },
        label_map: body.label_map,
        ..at_step(JoinKind::Campaign, reference, step)
    };
    if body.dry_run {
        request.stage = JoinStage::DryRun;
        let plan = admitted(&handle, request).await?;
        let planned = Box::pin(plan.dry_run(&handle)).await?;
        let warning = planned.label_warning.map(|warning| warning.message);
        let id = Path(plan.offer.id().to_string());
        let Json(mut shown) =
            Box::pin(campaigns::show(handle, id, Query(ShowWindow { to_join: true }))).await?;
        shown.notices.extend(warning);
        shown.label_note = planned.label_note;
        return Ok(Outcome::Done(shown));
    }
    match Box::pin(run(&handle, request)).await? {
        Outcome::Done(JoinResponse::Campaign(joined)) => Ok(Outcome::Done(*joined)),
        other => pending(other),
    }
}

/// Previews joining a challenge, without joining it or charging the privacy budget.
#[utoipa::path(
    get, path = "/challenges/{reference}/preview", params(PreviewWith, JoinStep), responses((status = OK, body = JoinPreview), Failure)
)]
pub(crate) async fn preview_challenge(
    handle: NodeHandle,
    Path(reference): Path<String>,
    Query(with): Query<PreviewWith>,
    Query(step): Query<JoinStep>,
) -> JsonResult<JoinPreview> {
    let request = previewed(JoinKind::Challenge, reference, with, step);
    let plan = Box::pin(JoinPlan::build(&handle, request)).await?;
    Ok(Json(Box::pin(plan.shown(&handle)).await?.preview))
}

/// Previews the terms and the cost of a whole campaign. The dry run of its join request checks whether the node would join.
#[utoipa::path(
    get, path = "/campaigns/{reference}/preview", params(PreviewWith, JoinStep), responses((status = OK, body = JoinPreview), Failure)
)]
pub(crate) async fn preview_campaign(
    handle: NodeHandle,
    Path(reference): Path<String>,
    Query(with): Query<PreviewWith>,
    Query(step): Query<JoinStep>,
) -> JsonResult<JoinPreview> {
    let mut request = previewed(JoinKind::Campaign, reference, with, step);
    request.stage = request.stage.min(JoinStage::Sample);
    let plan = Box::pin(JoinPlan::build(&handle, request)).await?;
    if let Some(error) = plan.offer.key_error.clone() {
        return Err(error.into());
    }
    let mut shown = Box::pin(plan.shown(&handle)).await?.preview;
    shown.refused = None;
    Ok(Json(shown))
}

fn at_step(kind: JoinKind, reference: String, step: JoinStep) -> JoinRequest {
    JoinRequest {
        reading: step.read_ms.map(|read_ms| ClientReading {
            read_ms,
            registered: step.registered,
        }),
        ..JoinRequest::new(kind, reference)
    }
}

fn previewed(kind: JoinKind, reference: String, with: PreviewWith, step: JoinStep) -> JoinRequest {
    JoinRequest {
        source: match with.dataset.is_empty() {
            true => JoinSource::Unchosen,
            false => JoinSource::Dataset(with.dataset),
        },
        mode: Some(with.mode),
        options: JoinOptions {
            dry_run: true,
            ..JoinOptions::default()
        },
        stage: match step.terms_only {
            true => JoinStage::Terms,
            false => JoinStage::DryRun,
        },
        ..at_step(kind, reference, step)
    }
}

fn source_of(body: &EnrolRelease) -> Result<JoinSource, Failure> {
    let traffic = TrafficSource {
        models: body.traffic.clone(),
        delta: body.delta,
        population: body.population.clone(),
        no_population: body.no_population,
        period: body.period,
        source: body.source.clone(),
    };
    let is_about_requests = traffic != TrafficSource::default() || body.mode == Some(Mode::Trusted);
    match &body.dataset {
        None => Ok(JoinSource::Traffic(traffic)),
        Some(_) if is_about_requests => Err(Failure::invalid(
            "a dataset has its own budget and population, and is reported in isolated mode; omit `delta`, `period`, `source`, \
             `population`, `no_population`, `traffic` and `mode`",
        )),
        Some(name) => Ok(JoinSource::Dataset(name.clone())),
    }
}

/// The plan of a dry run whose refusal is the route's error.
async fn admitted(handle: &NodeHandle, request: JoinRequest) -> Result<Box<JoinPlan>, Failure> {
    let plan = Box::pin(JoinPlan::build(handle, request)).await?;
    plan.verdict.clone()?;
    Ok(Box::new(plan))
}

/// The only other outcome of a join than its kind's response.
fn pending<T>(outcome: Outcome<JoinResponse>) -> Result<Outcome<T>, Failure> {
    match outcome {
        Outcome::Pending(pending) => Ok(Outcome::Pending(pending)),
        Outcome::Done(_) => Err(unexpected()),
    }
}
