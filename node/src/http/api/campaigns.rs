//! Campaigns: list, details, signing, taking part, checking what came of one.

use std::fs::File;

use fieldmark_api::campaigns::{
    CampaignDetail, CampaignPreview, CampaignSpec, Campaigns, LeftCampaign, OwnPart, StepCharge,
    StopCampaign, StoppedCampaign, VerifiedCampaign,
};
use fieldmark_api::challenges::{Mistake, ShowWindow};
use fieldmark_api::series::JoinKind;
use fieldmark_ledger::campaigns::{self as ledger, CampaignView};
use fieldmark_ledger::catalogue::{self, ReleaseView};
use fieldmark_node_core::io::{Command, RegistryCommand};
use fieldmark_node_core::privacy::datasets;
use fieldmark_node_core::registry::blobs;
use fieldmark_node_core::series::campaigns::{self, Charged, Request, Trained};
use fieldmark_node_core::views::board;
use fieldmark_package::{Weights, WeightsError, head, parameters};
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::machine::Read;
use fieldmark_protocol::manifest::HEAD_FILE;
use fieldmark_protocol::release::Files;

use super::challenges::now_ms;
use super::extract::{Json, JsonResult, Path, Query};
use super::joining;
use crate::private_eval::tables;
use crate::services::failure::Failure;
use crate::services::gate::{self, Search};
use crate::services::handle::NodeHandle;
use crate::training::improve;

/// The campaign that a reference names.
pub(crate) fn find(store: &dyn Read, reference: &str) -> Result<CampaignView, Failure> {
    let id = ledger::resolve(store, reference)?;
    let missing = || Failure::not_found(format!("campaign {} has not reached this node yet", id.short()));
    ledger::campaign(store, &id)?.ok_or_else(missing)
}

/// Lists the campaigns known to this node.
#[utoipa::path(get, path = "/campaigns", responses((status = OK, body = Campaigns), Failure))]
pub(crate) async fn list(handle: NodeHandle) -> JsonResult<Campaigns> {
    let trust = handle.trust()?;
    super::read(&handle, move |store| {
        let all = ledger::campaigns(store)?;
        let all = all.iter().map(|view| campaigns::summary(store, view, &trust));
        Ok(Json(Campaigns {
            campaigns: all.collect::<Result<_, _>>()?,
        }))
    })
    .await
}

/// Returns a campaign and this node's participation in it.
#[utoipa::path(
    get, path = "/campaigns/{reference}", params(ShowWindow), responses((status = OK, body = CampaignDetail), Failure)
)]
pub(crate) async fn show(
    handle: NodeHandle,
    Path(reference): Path<String>,
    Query(ShowWindow { to_join }): Query<ShowWindow>,
) -> JsonResult<CampaignDetail> {
    let trust = handle.trust()?;
    let mut shown = super::read_with(&handle, move |node, store| {
        let view = find(store, &reference)?;
        let mut notices = Vec::new();
        if to_join {
            joining::check_operator(node, JoinKind::Campaign, &reference)?;
            notices = joining::notices(store, &view.campaign.round)?;
        }
        let summary = campaigns::summary(store, &view, &trust)?;
        // If the comparison cannot be read, its own leaderboard reports why.
        let compared = summary
            .comparison
            .and_then(|id| board::board(store, &id, &trust).ok());
        let (sites, class_shares) = compared
            .map(|board| (board.sites, board.class_shares))
            .unwrap_or_default();
        let record = fieldmark_ledger::log::record(store, &view.id)?;
        Ok(CampaignDetail {
            summary,
            sites,
            class_shares,
            notices,
            label_note: None,
            own: own(node, store, &view)?,
            progress: None,
            reports_received: None,
            payload: record
                .map(|record| hex::encode(record.payload()))
                .unwrap_or_default(),
            table: crate::training::overview::joint(store, &view)?.map(Box::new),
        })
    })
    .await?;
    if let Some(step) = shown.summary.steps.last() {
        shown.progress = Box::pin(super::progress::of(&handle, step.task)).await?;
        shown.reports_received = match &shown.progress {
            Some(progress) => progress.received,
            None => Box::pin(super::progress::reports_so_far(&handle, step.task)).await?,
        };
    }
    Ok(Json(shown))
}

/// Fetches the released sums of a campaign from other nodes, and returns the campaign.
#[utoipa::path(
    post, path = "/campaigns/{reference}/fetch", responses((status = OK, body = CampaignDetail), Failure)
)]
pub(crate) async fn fetch_sums(
    handle: NodeHandle,
    Path(reference): Path<String>,
) -> JsonResult<CampaignDetail> {
    let campaign = super::read(&handle, move |store| Ok(find(store, &reference)?.id)).await?;
    handle.command(Command::FetchShares { campaign }).await?;
    show(handle, Path(campaign.to_string()), Query(ShowWindow::default())).await
}

fn own(node: &NodeHandle, store: &dyn Read, view: &CampaignView) -> Result<Option<OwnPart>, Failure> {
    let Some(enrolment) = campaigns::enrolment(store, &view.id)? else {
        return Ok(None);
    };
    let source = datasets::dataset(store, &enrolment.dataset)?.map(|data| data.source);
    let steps = ledger::steps(store, view)?;
    let charges = campaigns::charges(store, &source.unwrap_or_default(), &steps)?;
    let spent = campaigns::spent(&charges);
    let row = |charge: &Charged| StepCharge {
        task: charge.task,
        rho: charge.rho.value(),
        refunded: charge.is_refunded,
    };
    let report = steps.last().map(|step| joining::own(node, step));
    Ok(Some(OwnPart {
        dataset: enrolment.dataset,
        epsilon_max: enrolment.epsilon_max,
        epsilon_spent: if spent.units() == 0 {
            0.0
        } else {
            campaigns::epsilon(&view.campaign, spent)
        },
        charges: charges.iter().map(row).collect(),
        mode: enrolment.mode,
        report: report.transpose()?.flatten(),
        device_warning: view
            .campaign
            .base()
            .filter(|_| enrolment.mode == fieldmark_api::challenges::Mode::Isolated)
            .and_then(|base| node.runners.device_warning(base)),
    }))
}

/// The parameters of a part of a release, from its file on this machine. The empty part is its head.
fn trained(node: &NodeHandle, view: &ReleaseView, part: &str) -> Result<Trained, Mistake> {
    let release = &view.release;
    let file = if part.is_empty() {
        HEAD_FILE
    } else {
        release.entry.as_str()
    };
    // A file that was not downloaded for this release may be in the store as another one's restricted file.
    let is_held = blobs::is_runnable(&node.store, &view.id)
        .map_err(|error| Mistake::new("model", error.to_string()))?;
    let Some(path) = node.runners.file_of(release, file).filter(|_| is_held) else {
        let name = format!("{}@{}", release.name, release.version);
        let message = format!("{name} is not on this machine; fetch it with `fieldmark pull {name}`");
        return Err(Mistake {
            is_unknown: true,
            ..Mistake::new("model", message)
        });
    };
    if part.is_empty() {
        let linear = head::read(&path)
            .map_err(|error| Mistake::new("model", error.to_string()))?
            .linear;
        return Ok(Trained::head(linear.dimension(), linear.outputs()));
    }
    let read = || {
        let mut file = File::open(path)?;
        let parameters = parameters(&mut file, part)?;
        let length = Weights::find(&mut file, &parameters)?.len();
        Ok::<_, WeightsError>(Trained {
            parameters,
            length: u32::try_from(length).unwrap_or(u32::MAX),
        })
    };
    read().map_err(|error| Mistake::new("train", error.to_string()))
}

/// The options of creating a campaign, and of its preview.
#[derive(Debug, serde::Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct CreateOptions {
    /// Accept a data contract that `campaign plan` inferred from a registered dataset.
    #[serde(default)]
    allow_private_data: bool,
}

impl CreateOptions {
    fn search(&self, spec: &CampaignSpec) -> Search {
        Search {
            is_waived: self.allow_private_data,
            campaign: spec.kind().is_table().then(|| Box::new(spec.clone())),
        }
    }
}

/// Checks a campaign specification as far as possible without its model. Signs nothing.
#[utoipa::path(post, path = "/campaign-previews", params(CreateOptions), responses((status = OK, body = CampaignPreview), Failure))]
pub(crate) async fn preview(
    handle: NodeHandle,
    Query(options): Query<CreateOptions>,
    Json(spec): Json<CampaignSpec>,
) -> JsonResult<CampaignPreview> {
    let author = handle.home.identity.public();
    let (name, search) = (spec.name.clone(), options.search(&spec));
    let campaign = super::read(&handle, move |store| {
        let campaign = campaigns::preview(&spec, store, &author, now_ms())?;
        fieldmark_protocol::campaign::Campaign::decode(&campaign.encode())
            .map_err(|error| Failure::invalid(error.to_string()))?;
        Ok(Box::new(campaign))
    })
    .await?;
    gate::clear(&handle, Command::Campaign(Request::Create(campaign)), search).await?;
    Ok(Json(CampaignPreview { name }))
}

/// Creates and signs a campaign.
#[utoipa::path(post, path = "/campaigns", params(CreateOptions), responses((status = OK, body = CampaignDetail), Failure))]
pub(crate) async fn create(
    handle: NodeHandle,
    Query(options): Query<CreateOptions>,
    Json(spec): Json<CampaignSpec>,
) -> JsonResult<CampaignDetail> {
    let author = handle.home.identity.public();
    let (public_rows, search) = (spec.public_rows.clone(), options.search(&spec));
    let mut campaign = super::read_with(&handle, move |node, store| {
        let trained = |view: &ReleaseView, part: &str| trained(node, view, part);
        let campaign = campaigns::draft(&spec, store, &author, now_ms(), trained)?;
        if let (Some(base), Ok(setup)) = (campaign.base(), fieldmark_fl::table::Setup::of(&campaign)) {
            improve::table::check_base(&node.runners.signed(base)?, &setup.layout)?;
        }
        Ok(campaign)
    })
    .await?;
    crate::private_eval::check_outputs(&handle, &campaign.round)?;
    Box::pin(crate::private_eval::place_edges(
        &handle,
        &mut campaign.round,
        public_rows,
        false,
    ))
    .await?;
    let command = Command::Campaign(Request::Create(Box::new(campaign)));
    let id = super::models::sign_cleared(&handle, gate::clear(&handle, command, search).await?).await?;
    show(handle, Path(id.to_string()), Query(ShowWindow::default())).await
}

/// Leaves a campaign. The node contributes to no further steps.
#[utoipa::path(
    post, path = "/campaigns/{reference}/leave", responses((status = OK, body = LeftCampaign), Failure)
)]
pub(crate) async fn leave(handle: NodeHandle, Path(reference): Path<String>) -> JsonResult<LeftCampaign> {
    let campaign = super::read(&handle, move |store| Ok(find(store, &reference)?.id)).await?;
    let stopped_reports = super::series::leave(&handle, campaign).await?;
    tables::prune(&handle);
    Ok(Json(LeftCampaign {
        campaign,
        left: true,
        stopped_reports,
    }))
}

/// Stops a campaign.
#[utoipa::path(
    post, path = "/campaigns/{reference}/stop", responses((status = OK, body = StoppedCampaign), Failure)
)]
pub(crate) async fn stop(
    handle: NodeHandle,
    Path(reference): Path<String>,
    Json(stop): Json<StopCampaign>,
) -> JsonResult<StoppedCampaign> {
    let campaign = super::read(&handle, move |store| Ok(find(store, &reference)?.id)).await?;
    let series = super::series::stop(&handle, campaign, stop.reason).await?;
    Ok(Json(StoppedCampaign {
        campaign,
        stopped: series.stopped,
        aborted: series.aborted,
    }))
}

/// Verifies a campaign's release by recomputing it from the base release and the released rounds.
#[utoipa::path(
    post, path = "/campaigns/{reference}/verify", responses((status = OK, body = VerifiedCampaign), Failure)
)]
pub(crate) async fn verify(
    handle: NodeHandle,
    Path(reference): Path<String>,
) -> JsonResult<VerifiedCampaign> {
    let view = super::read(&handle, move |store| find(store, &reference)).await?;
    let name = view.campaign.name().to_owned();
    if view.campaign.base().is_none() {
        return Err(Failure::refused(format!(
            "campaign '{name}' releases only statistics, so it has no model to verify; `fieldmark campaign show {name}` computes them on \
             this node from the aggregators' signed shares"
        )));
    }
    if view.campaign.kind().is_improvement() {
        // The selection's sum decides whether there is a result.
        handle.command(Command::FetchShares { campaign: view.id }).await?;
    }
    let of = view.clone();
    let course = super::read(&handle, move |store| Ok(campaigns::progress(store, &of)?)).await?;
    let (Some(last), Some(result)) = (course.released.last(), course.result) else {
        return Err(no_result(&view, &course));
    };
    let (last, rounds) = (last.task.id, course.released.len());
    handle.command(Command::FetchShares { campaign: view.id }).await?;
    let (of, policy) = (view.clone(), handle.home.policy_gate());
    let (finished, base, release) = super::read(&handle, move |store| {
        let missing = || Failure::not_found("a record of the campaign has not reached this node yet");
        if let Some((round, refusal)) = campaigns::first_refusal(store, &course.released)? {
            return Err(Failure::refused(format!(
                "the campaign's model builds on round {round}. {refusal}"
            )));
        }
        let finished = campaigns::finished(store, &of, last)?.ok_or_else(missing)?;
        let base = catalogue::release(store, &finished.lesson.base)?.ok_or_else(missing)?;
        policy.check(&base)?;
        let release = catalogue::release(store, &result)?.ok_or_else(missing)?;
        Ok((finished, base.release, release.release))
    })
    .await?;
    if view.campaign.runs_model() {
        // A pull would give the model's name to the parent, and so roll a server back.
        let (release, files) = (finished.lesson.base, Files::All);
        handle.command(RegistryCommand::Cache { release, files }).await?;
    }
    let (node, checked) = (handle.clone(), release.clone());
    let mut copies = super::blocking(move || Ok(improve::check(&node, &finished, &checked)?)).await?;
    let file = String::from_iter(copies.drain(..copies.len().min(1)));
    // The check has shown that the recomputed file has this hash.
    let trained = release.artifacts.iter().find(|artifact| artifact.path == file);
    let hash = trained.ok_or_else(super::models::unexpected)?.blake3;
    let same = |path: &str, hash: &ContentHash| {
        base.artifacts
            .iter()
            .any(|artifact| artifact.path == path && artifact.blake3 == *hash)
    };
    let others = release
        .artifacts
        .iter()
        .filter(|artifact| artifact.path != file && !copies.contains(&artifact.path));
    let changed = others.filter(|artifact| !same(&artifact.path, &artifact.blake3));
    Ok(Json(VerifiedCampaign {
        campaign: view.id,
        name,
        rounds,
        release: result,
        changed: changed.map(|artifact| artifact.path.clone()).collect(),
        file,
        copies,
        published: hash,
        computed: hash,
    }))
}

fn no_result(view: &CampaignView, course: &campaigns::Course) -> Failure {
    let name = view.campaign.name();
    Failure::refused(match course.stage {
        campaigns::Stage::Finished => format!(
            "campaign '{name}' proposed no version, so it has no model to verify; `fieldmark campaign show {name}` gives the reason"
        ),
        stage => format!(
            "campaign '{name}' has no result yet: {} of {} rounds are released, and it is {}",
            course.released.len(),
            view.campaign.rounds(),
            stage.name()
        ),
    })
}
