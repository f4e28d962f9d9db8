//! A release as lists show it, with how much of it this node has.

use fieldmark_api::releases::ReleaseRow;
use fieldmark_ledger::catalogue::{self, ReleaseView};
use fieldmark_node_core::registry::blobs::is_complete;
use fieldmark_node_core::series::campaigns;
use fieldmark_protocol::PublicKey;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::manifest::{MANIFEST_BYTES_MAX, MANIFEST_FILE, Manifest};
use fieldmark_protocol::release::Release;
use fieldmark_protocol::release::{Artifact, Files};
use fieldmark_store::{BlobHash, BlobStore};

/// Bytes of a group, the unit in which downloads make progress.
const GROUP_BYTES: u64 = 64 * 1024;

/// The row of a release, without its publisher and field evidence.
pub(crate) fn row(store: &dyn Read, view: &ReleaseView, blobs: &BlobStore) -> Result<ReleaseRow, StoreError> {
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
        summary: fieldmark_protocol::card::without_placeholders(&release.summary),
        runtime: release.runtime.to_string(),
        size_bytes: release.size(),
        held_bytes,
        whole: held_bytes == release.size() && is_complete(store, &view.id)?,
        published_at_ms: view.created_at_ms,
        withdrawn: view.withdrawn.is_some(),
        worse_than_parent: campaigns::worse_than_parent(store, view)?,
        access: release.access(),
        origin: release.origin.clone(),
        publisher: None,
        evidence: Vec::new(),
    })
}

/// This identity's restricted releases whose categories or sample this node serves to anyone, as those of versions before
/// 0.6.0 do. Each comes with a warning.
pub(crate) fn exposed(
    store: &dyn Read,
    me: &PublicKey,
    blobs: &BlobStore,
) -> Result<Vec<(ReleaseView, String)>, StoreError> {
    let mut found = Vec::new();
    for view in catalogue::by_author(store, me)? {
        let release = &view.release;
        let Some(terms) = &release.restriction else {
            continue;
        };
        let has_categories = || {
            let file = release.artifacts.iter().find(|file| file.path == MANIFEST_FILE)?;
            let bytes = blobs
                .read(&BlobHash(*file.blake3.as_bytes()), MANIFEST_BYTES_MAX as u64)
                .ok()?;
            Some(
                Manifest::parse(&String::from_utf8_lossy(&bytes))
                    .ok()?
                    .has_categories(),
            )
        };
        let what = match (
            !terms.has_restricted_manifest && has_categories() == Some(true),
            &terms.sample,
        ) {
            (true, None) => "the categories in its manifest",
            (true, Some(_)) => "its sample input and the categories in its manifest",
            (false, Some(_)) => "its sample input",
            (false, None) => continue,
        };
        if is_complete(store, &view.id)? {
            let warning = format!("{} is restricted, but anyone can download {what}", view.label());
            found.push((view, warning));
        }
    }
    Ok(found)
}

/// Bytes of a release's files that are here, to the group.
pub(crate) fn held_bytes(release: &Release, blobs: &BlobStore) -> u64 {
    let files = release.artifacts.iter();
    files
        .map(|a| blob_bytes(blobs, a.blake3.as_bytes(), a.size))
        .sum()
}

/// Bytes of these files of a release that are not here.
pub(crate) fn missing_bytes(release: &Release, files: Files, blobs: &BlobStore) -> u64 {
    let missing = |file: &Artifact| {
        file.size
            .saturating_sub(blob_bytes(blobs, file.blake3.as_bytes(), file.size))
    };
    release.files(files).map(missing).fold(0, u64::saturating_add)
}

/// Whether the files that running a release needs are downloaded, and still here.
pub(crate) fn is_runnable(
    store: &dyn Read,
    id: &RecordId,
    release: &Release,
    blobs: &BlobStore,
) -> Result<bool, StoreError> {
    Ok(fieldmark_node_core::registry::blobs::is_runnable(store, id)?
        && missing_bytes(release, Files::ToRun, blobs) == 0)
}

/// Bytes of a blob that are here, to the group.
fn blob_bytes(blobs: &BlobStore, hash: &[u8; 32], size: u64) -> u64 {
    let hash = BlobHash(*hash);
    if blobs.contains(&hash) {
        return size;
    }
    let present = blobs
        .present(&hash)
        .ok()
        .flatten()
        .filter(|present| present.size == size);
    let runs = present.iter().flat_map(|present| &present.runs);
    let end = |group: u32| (u64::from(group) * GROUP_BYTES).min(size);
    runs.map(|run| end(run.end) - end(run.start)).sum()
}
