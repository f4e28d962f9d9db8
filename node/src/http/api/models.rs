//! Releases: rows and details. How their files come here is [`exchange`]'s, how they go is [`super::held`]'s.

pub(crate) mod exchange;
mod plan;

use fieldmark_api::releases::FilesToRun;
use fieldmark_api::releases::{ArtifactRow, ReleaseDetail, ReleaseRow, TensorRow, WhichRelease};
use fieldmark_ledger::catalogue::{self, ReleaseView};
use fieldmark_ledger::names;
use fieldmark_ledger::store::Overlay;
use fieldmark_node_core::io::{Command, Reply};
use fieldmark_node_core::registry::blobs::provenance::is_provider;
use fieldmark_node_core::series::campaigns;
use fieldmark_node_core::views::marketplace::{Directory, Reader, texts};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::card::{self, Card};
use fieldmark_protocol::machine::{Batch, Read};
use fieldmark_protocol::manifest::{MANIFEST_BYTES_MAX, MANIFEST_FILE, Manifest};
use fieldmark_protocol::release::Artifact;
use fieldmark_protocol::release::Files;

use super::extract::{Json, JsonResult, Path, Query};
use crate::services::cards::{self, Audience};
use crate::services::failure::Failure;
use crate::services::gate::{self, Cleared, Search};
use crate::services::handle::NodeHandle;
use crate::services::releases::row;

/// Most bytes of a card's text that are told.
const CARD_SHOWN_BYTES: usize = 64 * 1024;

/// Returns a release with its files and tensors.
#[utoipa::path(
    get, path = "/releases/{reference}", params(WhichRelease), responses((status = OK, body = ReleaseDetail), Failure)
)]
pub(crate) async fn show(
    handle: NodeHandle,
    Path(reference): Path<String>,
    Query(which): Query<WhichRelease>,
) -> JsonResult<ReleaseDetail> {
    super::read_with(&handle, move |node, store| {
        let view = find(store, &reference, &which)?;
        Ok(Json(detail(node, store, &view, Audience::Owner)?))
    })
    .await
}

/// The release that a reference means here, or the newest of its model.
pub(crate) fn find(store: &dyn Read, reference: &str, which: &WhichRelease) -> Result<ReleaseView, Failure> {
    match which.newest {
        true => known(store, &catalogue::newest(store, reference)?),
        false => named(store, reference),
    }
}

/// The release that a reference means to a visitor of the public pages. It must not depend on what this node holds.
pub(crate) fn resolve_public(store: &dyn Read, reference: &str) -> Result<RecordId, Failure> {
    let (mut view, mut unheld) = (Overlay::new(store), Batch::new());
    for (words, _) in names::all(store)? {
        names::forget(&mut unheld, &words);
    }
    view.apply(&unheld);
    Ok(catalogue::resolve(&view, reference)?)
}

/// The release that a reference means to someone who only reads about it. Under a `vetted_only` policy, a name that several vendors use
/// means the only model with a vetted result. Downloads never choose in this way.
pub(crate) fn resolve_to_read(
    handle: &NodeHandle,
    store: &dyn Read,
    reference: &str,
    audience: Audience,
) -> Result<RecordId, Failure> {
    let resolve = |reference: &str| -> Result<RecordId, Failure> {
        match audience {
            Audience::Public => resolve_public(store, reference),
            Audience::Owner => Ok(catalogue::resolve(store, reference)?),
        }
    };
    let ambiguity = match resolve(reference) {
        Err(failure) if !failure.identities.is_empty() => failure,
        found => return found,
    };
    let (reader, reference) = (handle.reader()?, reference.trim());
    if !reader.trust.vetted_only {
        return Err(ambiguity);
    }
    let name = reference.split_once('@').map_or(reference, |(name, _)| name);
    let vendor = handle.evidence(store, &reader)?.sole_vendor(store, name)?;
    let found = vendor.and_then(|vendor| resolve(&format!("{vendor}/{reference}")).ok());
    found.ok_or(ambiguity)
}

/// A release of the catalogue.
pub(crate) fn known(store: &dyn Read, id: &RecordId) -> Result<ReleaseView, Failure> {
    let view = catalogue::release(store, id)?;
    view.ok_or_else(|| Failure::not_found(format!("release {} not found on this node", id.short())))
}

/// The release that a reference names.
pub(crate) fn named(store: &dyn Read, reference: &str) -> Result<ReleaseView, Failure> {
    known(store, &catalogue::resolve(store, reference)?)
}

/// The id of the release that a reference names.
pub(crate) async fn resolve(handle: &NodeHandle, reference: String) -> Result<RecordId, Failure> {
    super::read(handle, move |store| Ok(catalogue::resolve(store, &reference)?)).await
}

/// Signs what a command holds unless it has private data, and returns the first record.
pub(crate) async fn sign(handle: &NodeHandle, command: impl Into<Command>) -> Result<RecordId, Failure> {
    sign_cleared(handle, gate::clear(handle, command, Search::default()).await?).await
}

/// Signs what has passed the gate, and returns the first record.
pub(crate) async fn sign_cleared(handle: &NodeHandle, cleared: Cleared) -> Result<RecordId, Failure> {
    match Box::pin(handle.publish(cleared)).await? {
        Reply::Recorded(ids) => ids.first().copied().ok_or_else(unexpected),
        _ => Err(unexpected()),
    }
}

pub(crate) fn unexpected() -> Failure {
    Failure::internal("unexpected response from the node; please report this bug")
}

/// The rows of releases, with their publishers and field evidence.
pub(crate) fn rows(
    handle: &NodeHandle,
    store: &dyn Read,
    reader: &Reader,
    views: &[ReleaseView],
) -> Result<Vec<ReleaseRow>, Failure> {
    let mut directory = Directory::new(store, reader);
    handle.rows(store, views, &*handle.evidence(store, reader)?, &mut directory)
}

/// What the card says below its header, cut where it is too long.
fn card_text(card: &str) -> String {
    let text = card::without_placeholders(card::body(card));
    let text = text.trim();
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

/// A release's manifest as anyone may see it, and for this node's users also whole, if that differs. Only the vendor and its mirrors show
/// a restricted one to visitors, because that would reveal a customer.
fn manifests(
    handle: &NodeHandle,
    store: &dyn Read,
    view: &ReleaseView,
    audience: Audience,
) -> (Option<String>, Option<String>) {
    let is_manifest = |file: &&Artifact| file.path == MANIFEST_FILE && file.size <= MANIFEST_BYTES_MAX as u64;
    let file = view.release.artifacts.iter().find(is_manifest);
    let text = |audience| cards::text(handle, store, view, file?, audience);
    if !view.release.has_restricted_manifest() {
        return (text(audience), None);
    }
    let is_shown = audience == Audience::Owner
        || is_provider(&handle.home.identity.public(), &view.author, &view.release);
    let whole = text(Audience::Owner).filter(|_| is_shown);
    let public = whole.as_deref().and_then(Manifest::without_categories);
    (public, whole.filter(|_| audience == Audience::Owner))
}

pub(crate) fn detail(
    handle: &NodeHandle,
    store: &dyn Read,
    view: &ReleaseView,
    audience: Audience,
) -> Result<ReleaseDetail, Failure> {
    let release = &view.release;
    let text = |file| cards::text(handle, store, view, file, audience);
    let card = texts::card(view).and_then(text);
    let (manifest, restricted_manifest) = manifests(handle, store, view, audience);
    let newest = catalogue::current(store, &view.model())?;
    let tensors = |specs: &[fieldmark_protocol::release::TensorSpec]| {
        let row = |s: &fieldmark_protocol::release::TensorSpec| TensorRow {
            name: s.name.clone(),
            datatype: s.datatype.clone(),
            shape: s.shape.clone(),
        };
        specs.iter().map(row).collect()
    };
    let to_run = FilesToRun {
        paths: release
            .files(Files::ToRun)
            .map(|file| file.path.clone())
            .collect(),
        size_bytes: release
            .files(Files::ToRun)
            .fold(0, |sum, file| sum.saturating_add(file.size)),
        whole: crate::services::releases::is_runnable(store, &view.id, release, &handle.blobs)?,
    };
    Ok(ReleaseDetail {
        to_run: (release.widest(Files::ToRun) == Files::ToRun).then_some(to_run),
        row: row(store, view, &handle.blobs)?,
        entry: release.entry.clone(),
        artifacts: release.artifacts.iter().map(artifact_row).collect(),
        inputs: tensors(&release.inputs),
        outputs: tensors(&release.outputs),
        labels: release.labels.clone(),
        withdrawn_reason: view.withdrawn.as_ref().map(|w| w.reason.clone()),
        author_equivocated: view.author_equivocated,
        card_text: card.as_deref().map(card_text),
        manifest,
        restricted_manifest,
        card: card.and_then(|card| Card::parse(&card).ok()),
        reference: catalogue::shortest(store, view)?,
        newest_version: newest
            .filter(|newer| newer.id != view.id && view.variant_of(std::slice::from_ref(newer)).is_none())
            .map(|newer| newer.release.version),
        parent: release.parent,
        // The trust policy is read from disk, so only where it is needed.
        campaign: match release.trained {
            Some(_) => campaigns::origin(store, view, &handle.trust()?)?,
            None => None,
        },
        verdict: match release.trained {
            Some(_) => campaigns::verdict(store, view, &handle.trust()?)?,
            None => None,
        },
    })
}
