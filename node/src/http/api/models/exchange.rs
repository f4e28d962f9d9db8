//! How the files of releases come here: publishing a package folder, fetching from others. And the run of a release on
//! its own sample.

use std::future::ready;
use std::pin::pin;
use std::sync::Arc;

use fieldmark_api::releases::{Publish, Published, Pull, Pulled, ReleasePreview};
use fieldmark_api::runs::Inferred;
use fieldmark_ledger::catalogue;
use fieldmark_node_core::io::RegistryCommand;
use fieldmark_node_core::io::{Command, CommandError, Reply};
use fieldmark_node_core::registry::announce;
use fieldmark_node_core::series::feedback::{VERSION_WINDOWS_DEFAULT, VersionObstacle, version_obstacles};
use fieldmark_package::{self as package, Packed};
use fieldmark_prediction::{output_tensors, predictions};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::release::Access;
use fieldmark_protocol::release::Files;
use fieldmark_store::BlobHash;

use super::plan::Plan;
use super::{artifact_row, known, named, sign_cleared, unexpected};
use crate::home::now_ms;
use crate::http::api::held::room;
use crate::http::extract::{Json, JsonResult, Path};
use crate::http::{blocking, read};
use crate::inference::runners::ask;
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;

/// Publishes a package directory as a release.
#[utoipa::path(post, path = "/releases", responses((status = OK, body = Published), Failure))]
pub(crate) async fn publish(handle: NodeHandle, Json(publish): Json<Publish>) -> JsonResult<Published> {
    let plan = Plan::new(&handle, publish).await?;
    let imported = match Box::pin(import(&handle, &plan)).await {
        Err(Failure { code: room::FULL, .. }) => {
            room::collect(&handle, true).await?;
            Box::pin(import(&handle, &plan)).await
        }
        imported => imported,
    };
    let (release, packed) = imported?;
    let (name, version) = (packed.release.name.clone(), packed.release.version.clone());
    // The release stands, even if its series cannot be read.
    let obstacles = read(&handle, move |store| {
        Ok(version_obstacles(store, &release, now_ms())?)
    })
    .await;
    let mut warnings = packed.advice;
    warnings.extend(obstacles.iter().flatten().map(|one| series_warning(one, &name)));
    Ok(Json(Published {
        release,
        name,
        version,
        size_bytes: packed.release.size(),
        served: true,
        access: packed.release.access(),
        mirrors: packed.release.mirrors().to_vec(),
        trial: packed.trial,
        warnings,
    }))
}

/// What companies must do before a series scores the new version of `model`.
fn series_warning(obstacle: &VersionObstacle, model: &str) -> String {
    match obstacle {
        VersionObstacle::Unfit(series) => format!(
            "'{series}' cannot measure this version, because its runtime, inputs, labels, outputs or access differ. Create a new series with \
             `fieldmark feedback create {model} --name NAME`; companies must consent again, with `fieldmark feedback join NAME --dataset FILE`"
        ),
        VersionObstacle::Consent {
            series,
            version_windows,
        } => format!(
            "with this version, '{series}' has {version_windows} version windows, and companies allow {VERSION_WINDOWS_DEFAULT} by default. Those that \
             scored the earlier versions must consent again, with `fieldmark feedback join {series} --dataset FILE --version-windows {version_windows}`; \
             otherwise they score it in the next scheduled window"
        ),
    }
}

/// Publishes a package directory as a restricted release.
///
/// `POST /releases` does the same, but this route refuses to publish a public release.
#[utoipa::path(post, path = "/restricted-releases", responses((status = OK, body = Published), Failure))]
pub(crate) async fn publish_restricted(
    handle: NodeHandle,
    Json(request): Json<Publish>,
) -> JsonResult<Published> {
    if request.access.unwrap_or_default() == Access::Public {
        return Err(Failure::invalid("'access' must be \"request\" or \"feedback\""));
    }
    Box::pin(publish(handle, Json(request))).await
}

/// Checks and runs a package as publishing does, but stores and signs nothing.
#[utoipa::path(post, path = "/release-previews", responses((status = OK, body = ReleasePreview), Failure))]
pub(crate) async fn preview(handle: NodeHandle, Json(publish): Json<Publish>) -> JsonResult<ReleasePreview> {
    let plan = Plan::new(&handle, publish).await?;
    let packed = Box::pin(package::pack(plan.folder(), handle.runners.builder())).await?;
    let packed = plan.apply(&handle, packed).await?;
    let identity = handle.home.identity.public();
    read(&handle, move |store| {
        let release = packed.release;
        let paths = release.artifacts.iter().map(|file| file.path.clone());
        Ok(Json(ReleasePreview {
            release: announce::published(store, &identity, &release)??,
            size_bytes: release.size(),
            artifacts: release.artifacts.iter().map(artifact_row).collect(),
            access: release.access(),
            mirrors: release.mirrors().to_vec(),
            public_files: paths.filter(|path| !release.is_restricted_file(path)).collect(),
            name: release.name,
            version: release.version,
            license: release.license,
            summary: release.summary,
            origin: release.origin,
            trial: packed.trial,
            warnings: packed.advice,
        }))
    })
    .await
}

/// Takes a package in and signs its release. Nobody removes its files in between.
async fn import(handle: &NodeHandle, plan: &Plan) -> Result<(RecordId, Packed), Failure> {
    plan.close_files(handle).await?;
    let _files = handle.runners.taking_in().await;
    let builder = handle.runners.builder();
    let packed = Box::pin(package::import(plan.folder(), builder, &handle.blobs)).await;
    let packed = packed.map_err(room::import_failure)?;
    let artifacts = packed.release.artifacts.clone();
    let signed = async {
        let packed = plan.apply(handle, packed).await?;
        let id = sign_cleared(handle, plan.cleared.release(packed.release.clone())).await?;
        Ok((id, packed))
    };
    let signed = signed.await;
    if signed.is_err() {
        // What a release that is held needs stays without a pin.
        for artifact in &artifacts {
            let unpinned = handle.blobs.unpin(&BlobHash(*artifact.blake3.as_bytes()));
            unpinned.map_err(|error| Failure::internal(error.to_string()))?;
        }
    }
    signed
}

/// Downloads a release. Responds once every artifact has been downloaded.
///
/// A model name resolves to its newest release, and refers to that release from then on.
#[utoipa::path(post, path = "/pulls", responses((status = OK, body = Pulled), Failure))]
pub(crate) async fn pull(handle: NodeHandle, Json(pull): Json<Pull>) -> JsonResult<Pulled> {
    let files = if pull.to_run { Files::ToRun } else { Files::All };
    let is_cached = pull.cache;
    let view = read(&handle, move |store| {
        let view = known(store, &catalogue::newest(store, &pull.release)?)?;
        let worse = fieldmark_node_core::series::campaigns::worse_than_parent(store, &view)?;
        Ok((view, worse))
    });
    let (view, worse_than_parent) = view.await?;
    handle.home.policy_gate().check(&view)?;
    let (release, files) = (view.id, view.release.widest(files));
    room::prepare(&handle, &view, files).await?;
    let command = match files {
        Files::All if !is_cached => Command::Pull { release },
        _ => RegistryCommand::Cache { release, files }.into(),
    };
    match fetch(&handle, command).await? {
        Reply::Pulled { bytes } => Ok(Json(Pulled {
            release: view.id,
            size_bytes: bytes,
            name: view.label(),
            author: view.author,
            author_name: view.author_name,
            worse_than_parent,
        })),
        _ => Err(unexpected()),
    }
}

/// Asks the machines for a release, and waits until it is here.
pub(crate) async fn fetch(handle: &NodeHandle, command: Command) -> Result<Reply, Failure> {
    let files = handle.runners.taking_in().await;
    let mut reply = pin!(handle.command(command));
    // Once the machines were asked, they know what the release needs: whoever removes files asks them later.
    let early = tokio::select! {
        biased;
        reply = &mut reply => Some(reply),
        () = ready(()) => None,
    };
    drop(files);
    let reply = match early {
        Some(reply) => reply,
        None => reply.await,
    };
    Ok(reply?)
}

/// Runs a release on its sample input. The result is not stored as a served prediction.
#[utoipa::path(
    post, path = "/releases/{reference}/sample", responses((status = OK, body = Inferred), Failure)
)]
pub(crate) async fn sample(handle: NodeHandle, Path(reference): Path<String>) -> JsonResult<Inferred> {
    let view = read(&handle, move |store| named(store, &reference)).await?;
    let model = handle.runners.model(view.id).await?;
    let (runners, release) = (Arc::clone(&handle.runners), handle.runners.release(view.id)?);
    let unfit = |error: CommandError| {
        CommandError::new(
            error.code,
            format!("{}; provide an input with --input", error.message),
        )
    };
    let inputs = blocking(move || Ok(runners.sample(&release).map_err(unfit)?)).await?;
    let outputs = ask(&model, inputs).await?;
    let signature = handle.runners.signature(view.id)?;
    let predictions = predictions(&signature, &outputs);
    Ok(Json(Inferred {
        release: Some(view.id),
        name: view.label(),
        outputs: output_tensors(&outputs)?,
        predictions,
        classes: fieldmark_prediction::predicted_classes(&signature),
        request_ids: Vec::new(),
    }))
}
