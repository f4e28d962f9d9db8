//! How the files of releases come here: publishing a package folder, fetching from others. And the run of a release on
//! its own sample.

use std::future::ready;
use std::path::Path as FilePath;
use std::pin::pin;
use std::sync::Arc;

use axum::extract::State;
use fieldmark_api::releases::{Publish, Published, Pull, Pulled, ReleasePreview};
use fieldmark_api::runs::Inferred;
use fieldmark_ledger::catalogue;
use fieldmark_node_core::author;
use fieldmark_node_core::io::{Command, CommandError, Reply};
use fieldmark_package::{self as package, Package, Packed};
use fieldmark_prediction::{output_tensors, predictions};
use fieldmark_protocol::RecordId;
use fieldmark_store::BlobHash;

use super::{artifact_row, known, recorded, unexpected};
use crate::handle::NodeHandle;
use crate::home::Role;
use crate::http::extract::{Json, Path};
use crate::http::failure::Failure;
use crate::http::held::room;
use crate::http::{blocking, read};
use crate::runners::ask;

/// Publishes a package directory as a release.
#[utoipa::path(post, path = "/releases", responses((status = OK, body = Published), Failure))]
pub(in crate::http) async fn publish(
    State(handle): State<NodeHandle>,
    Json(publish): Json<Publish>,
) -> Result<Json<Published>, Failure> {
    check_request(&publish).await?;
    let imported = match Box::pin(import(&handle, &publish.package)).await {
        Err(Failure { code: room::FULL, .. }) => {
            room::collect(&handle, true).await?;
            Box::pin(import(&handle, &publish.package)).await
        }
        imported => imported,
    };
    let (release, packed) = imported?;
    let (name, version) = (packed.release.name.clone(), packed.release.version.clone());
    Ok(Json(Published {
        release,
        name,
        version,
        size_bytes: packed.release.size(),
        served: handle.home.config.roles.contains(&Role::Provider),
        trial: packed.trial,
        warnings: packed.advice,
    }))
}

/// Checks and runs a package as publishing does, but stores and signs nothing.
#[utoipa::path(post, path = "/release-previews", responses((status = OK, body = ReleasePreview), Failure))]
pub(in crate::http) async fn preview(
    State(handle): State<NodeHandle>,
    Json(publish): Json<Publish>,
) -> Result<Json<ReleasePreview>, Failure> {
    check_request(&publish).await?;
    let packed = Box::pin(package::pack(&publish.package, handle.runners.builder())).await?;
    let identity = handle.home.identity.public();
    read(&handle, move |store| {
        let release = packed.release;
        Ok(Json(ReleasePreview {
            release: author::published(store, &identity, &release)??,
            size_bytes: release.size(),
            artifacts: release.artifacts.iter().map(artifact_row).collect(),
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

/// Refuses a relative path, and a model with restricted redistribution unless that is confirmed.
async fn check_request(publish: &Publish) -> Result<(), Failure> {
    if !publish.package.is_absolute() {
        return Err(Failure::invalid("'package' must be an absolute path"));
    }
    if publish.confirm_redistribution {
        return Ok(());
    }
    let folder = publish.package.clone();
    let package = blocking(move || Ok(Package::read(&folder)?)).await?;
    match package.unconfirmed() {
        Some(message) => Err(CommandError::new("refused", message).into()),
        None => Ok(()),
    }
}

/// Takes a package in and signs its release. Nobody removes its files in between.
async fn import(handle: &NodeHandle, folder: &FilePath) -> Result<(RecordId, Packed), Failure> {
    let _files = handle.runners.taking_in().await;
    let builder = handle.runners.builder();
    let packed = Box::pin(package::import(folder, builder, &handle.blobs)).await;
    let packed = packed.map_err(room::import_failure)?;
    let reply = handle.command(Command::Publish(packed.release.clone())).await;
    if reply.is_err() {
        // What a release that is held needs stays without a pin.
        for artifact in &packed.release.artifacts {
            let unpinned = handle.blobs.unpin(&BlobHash(*artifact.blake3.as_bytes()));
            unpinned.map_err(|error| Failure::internal(error.to_string()))?;
        }
    }
    Ok((recorded(reply?)?, packed))
}

/// Downloads a release. Responds once every artifact has been downloaded.
///
/// A model name resolves to its newest release, and refers to that release from then on.
#[utoipa::path(post, path = "/pulls", responses((status = OK, body = Pulled), Failure))]
pub(in crate::http) async fn pull(
    State(handle): State<NodeHandle>,
    Json(pull): Json<Pull>,
) -> Result<Json<Pulled>, Failure> {
    let view = read(&handle, move |store| {
        known(store, &catalogue::newest(store, &pull.release)?)
    });
    let view = view.await?;
    room::prepare(&handle, &view).await?;
    match fetch(&handle, Command::Pull { release: view.id }).await? {
        Reply::Pulled { bytes } => Ok(Json(Pulled {
            release: view.id,
            size_bytes: bytes,
            name: view.label(),
            author: view.author,
            author_name: view.author_name,
        })),
        _ => Err(unexpected()),
    }
}

/// Asks the machines for a release, and waits until it is here.
pub(in crate::http) async fn fetch(handle: &NodeHandle, command: Command) -> Result<Reply, Failure> {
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
pub(in crate::http) async fn sample(
    State(handle): State<NodeHandle>,
    Path(reference): Path<String>,
) -> Result<Json<Inferred>, Failure> {
    let view = read(&handle, move |store| {
        known(store, &catalogue::resolve(store, &reference)?)
    });
    let view = view.await?;
    let model = handle.runners.model(view.id).await?;
    let (runners, release) = (Arc::clone(&handle.runners), view.release.clone());
    let unfit = |error: CommandError| {
        CommandError::new(
            error.code,
            format!("{}; provide an input with --input", error.message),
        )
    };
    let inputs = blocking(move || Ok(runners.sample(&release).map_err(unfit)?)).await?;
    let outputs = ask(&model, inputs).await?;
    let predictions = predictions(handle.runners.signature(view.id)?.as_ref(), &outputs);
    Ok(Json(Inferred {
        release: Some(view.id),
        name: view.label(),
        outputs: output_tensors(&outputs)?,
        predictions,
        request_ids: Vec::new(),
    }))
}
