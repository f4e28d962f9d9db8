//! Releases: search and details. How their files come here is [`exchange`]'s, how they go is [`super::held`]'s.

pub(super) mod exchange;

use std::sync::PoisonError;

use axum::extract::State;
use fieldmark_api::releases::{
    ArtifactRow, ReleaseDetail, ReleaseRow, Releases, Search, TensorRow, WhichRelease,
};
use fieldmark_ledger::catalogue::{self, ReleaseView};
use fieldmark_node_core::blobs::is_complete;
use fieldmark_node_core::campaigns;
use fieldmark_node_core::io::Reply;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::card::{self, CARD_BYTES_MAX, Card};
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::manifest::{CARD_FILE, MANIFEST_BYTES_MAX, MANIFEST_FILE};
use fieldmark_protocol::release::{Artifact, Release};
use fieldmark_store::{BlobHash, BlobStore};

use super::extract::{Json, Path, Query};
use super::failure::Failure;
use crate::handle::NodeHandle;

/// Bytes of a group, the unit in which downloads make progress.
const GROUP_BYTES: u64 = 64 * 1024;

/// Most bytes of a card's text that are told.
const CARD_SHOWN_BYTES: usize = 64 * 1024;

/// A search, as the catalogue takes it.
pub(super) fn query(search: &Search) -> catalogue::Query {
    let tag = Some(search.tag.clone()).filter(|tag| !tag.is_empty());
    let every = catalogue::Query::default();
    catalogue::Query {
        text: search.text.clone(),
        tag,
        limit: search.limit.unwrap_or(every.limit),
        ..every
    }
}

/// Searches releases.
#[utoipa::path(get, path = "/releases", params(Search), responses((status = OK, body = Releases), Failure))]
pub(super) async fn list(
    State(handle): State<NodeHandle>,
    Query(search): Query<Search>,
) -> Result<Json<Releases>, Failure> {
    let blobs = handle.blobs.clone();
    let peers = peers(&handle);
    super::read(&handle, move |store| {
        let mut query = query(&search);
        let limit = query.limit;
        query.limit = limit.saturating_add(1);
        let views = catalogue::releases(store, &query)?;
        let rows = views.iter().take(limit).map(|view| row(store, view, &blobs));
        Ok(Json(Releases {
            releases: rows.collect::<Result<_, _>>()?,
            more: views.len() > limit,
            peers,
        }))
    })
    .await
}

fn peers(handle: &NodeHandle) -> usize {
    let peers = handle.counters.peers.lock();
    peers.unwrap_or_else(PoisonError::into_inner).len()
}

/// Returns a release with its files and tensors.
#[utoipa::path(
    get, path = "/releases/{reference}", params(WhichRelease), responses((status = OK, body = ReleaseDetail), Failure)
)]
pub(super) async fn show(
    State(handle): State<NodeHandle>,
    Path(reference): Path<String>,
    Query(which): Query<WhichRelease>,
) -> Result<Json<ReleaseDetail>, Failure> {
    let blobs = handle.blobs.clone();
    super::read(&handle, move |store| {
        let id = match which.newest {
            true => catalogue::newest(store, &reference)?,
            false => catalogue::resolve(store, &reference)?,
        };
        Ok(Json(detail(store, &known(store, &id)?, &blobs)?))
    })
    .await
}

/// A release of the catalogue.
pub(super) fn known(store: &dyn Read, id: &RecordId) -> Result<ReleaseView, Failure> {
    let view = catalogue::release(store, id)?;
    view.ok_or_else(|| Failure::not_found(format!("release {} not found on this node", id.short())))
}

/// The release that a reference names.
pub(super) async fn resolve(handle: &NodeHandle, reference: String) -> Result<RecordId, Failure> {
    super::read(handle, move |store| Ok(catalogue::resolve(store, &reference)?)).await
}

/// The first record of a reply.
pub(super) fn recorded(reply: Reply) -> Result<RecordId, Failure> {
    match reply {
        Reply::Recorded(ids) => ids.first().copied().ok_or_else(unexpected),
        _ => Err(unexpected()),
    }
}

pub(super) fn unexpected() -> Failure {
    Failure::internal("unexpected response from the node; please report this bug")
}

fn row(store: &dyn Read, view: &ReleaseView, blobs: &BlobStore) -> Result<ReleaseRow, StoreError> {
    let release = &view.release;
    let held_bytes = held_bytes(release, blobs);
    Ok(ReleaseRow {
        id: view.id,
        name: release.name.clone(),
        version: release.version.clone(),
        author: view.author,
        author_name: view.author_name.clone(),
        license: release.license.clone(),
        tags: release.tags.clone(),
        task: release.task.clone(),
        summary: release.summary.clone(),
        runtime: release.runtime.to_string(),
        size_bytes: release.size(),
        held_bytes,
        whole: held_bytes == release.size() && is_complete(store, &view.id)?,
        published_at_ms: view.created_at_ms,
        withdrawn: view.withdrawn.is_some(),
        origin: release.origin.clone(),
    })
}

/// Bytes of a release's files that are here, to the group.
pub(super) fn held_bytes(release: &Release, blobs: &BlobStore) -> u64 {
    let files = release.artifacts.iter();
    files
        .map(|a| blob_bytes(blobs, a.blake3.as_bytes(), a.size))
        .sum()
}

/// Bytes of a blob that are here, to the group.
fn blob_bytes(blobs: &BlobStore, hash: &[u8; 32], size: u64) -> u64 {
    let hash = BlobHash(*hash);
    if blobs.contains(&hash) {
        return size;
    }
    match blobs.missing_groups(&hash, size) {
        Ok(missing) => size.saturating_sub((missing.len() as u64).saturating_mul(GROUP_BYTES)),
        Err(_) => 0,
    }
}

/// A text of the package, if it is here and not too long.
fn file(view: &ReleaseView, blobs: &BlobStore, path: &str, bytes_max: usize) -> Option<String> {
    let artifact = view.release.artifacts.iter().find(|a| a.path == path)?;
    let hash = BlobHash(*artifact.blake3.as_bytes());
    let bytes = blobs.read(&hash, bytes_max as u64).ok()?;
    Some(String::from_utf8_lossy(&bytes).into_owned())
}

/// What the card says below its header, cut where it is too long.
fn card_text(card: &str) -> String {
    let text = card::body(card).trim();
    let end = text.floor_char_boundary(CARD_SHOWN_BYTES);
    text.get(..end).unwrap_or_default().to_owned()
}

fn artifact_row(artifact: &Artifact) -> ArtifactRow {
    ArtifactRow {
        path: artifact.path.clone(),
        size: artifact.size,
        blake3: artifact.blake3.to_string(),
        sha256: artifact.sha256.to_string(),
    }
}

fn detail(store: &dyn Read, view: &ReleaseView, blobs: &BlobStore) -> Result<ReleaseDetail, Failure> {
    let release = &view.release;
    let card = file(view, blobs, CARD_FILE, CARD_BYTES_MAX);
    let newest = catalogue::current(store, &view.model())?;
    let tensors = |specs: &[fieldmark_protocol::release::TensorSpec]| {
        let row = |s: &fieldmark_protocol::release::TensorSpec| TensorRow {
            name: s.name.clone(),
            datatype: s.datatype.clone(),
            shape: s.shape.clone(),
        };
        specs.iter().map(row).collect()
    };
    Ok(ReleaseDetail {
        row: row(store, view, blobs)?,
        entry: release.entry.clone(),
        artifacts: release.artifacts.iter().map(artifact_row).collect(),
        inputs: tensors(&release.inputs),
        outputs: tensors(&release.outputs),
        labels: release.labels.clone(),
        withdrawn_reason: view.withdrawn.as_ref().map(|w| w.reason.clone()),
        author_equivocated: view.author_equivocated,
        card_text: card.as_deref().map(card_text),
        manifest: file(view, blobs, MANIFEST_FILE, MANIFEST_BYTES_MAX),
        card: card.and_then(|card| Card::parse(&card).ok()),
        reference: catalogue::shortest(store, view)?,
        newest_version: newest
            .filter(|newer| newer.id != view.id && view.variant_of(std::slice::from_ref(newer)).is_none())
            .map(|newer| newer.release.version),
        parent: release.parent,
        campaign: campaigns::origin(store, view)?,
    })
}
