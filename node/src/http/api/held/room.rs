//! The room that releases take: blobs that nothing needs go at the start, once a day, and when something does not fit in.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use axum::http::StatusCode;
use fieldmark_ledger::catalogue::{self, ReleaseView};
use fieldmark_node_core::io::{Event, RegistryCommand, Reply};
use fieldmark_node_core::registry::blobs;
use fieldmark_package::PackageError;
use fieldmark_protocol::release::Files;
use fieldmark_store::{BlobError, BlobHash, Collected};
use tokio::sync::broadcast::error::RecvError;
use tokio::time::Instant;

use crate::http::api::models::unexpected;
use crate::http::blocking;
use crate::inference::runners::laid_out;
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;
use crate::services::releases::missing_bytes;

/// Code of a failure for want of room, in the quota or on the disk.
pub(crate) const FULL: &str = "full";
/// Time between two looks for blobs that nothing needs.
const TIDY_EVERY: Duration = Duration::from_secs(24 * 3600);
/// Shortest time between two looks for room for downloads that fail.
const ROOM_EVERY: Duration = Duration::from_secs(60);

/// A package that could not be taken in.
pub(crate) fn import_failure(error: PackageError) -> Failure {
    match &error {
        PackageError::Store { source, .. } if is_full(source) => full(&error),
        _ => error.into(),
    }
}

const fn is_full(error: &BlobError) -> bool {
    matches!(
        error,
        BlobError::QuotaExceeded { .. } | BlobError::DiskLow { .. } | BlobError::DiskFull { .. }
    )
}

fn full(error: &dyn std::fmt::Display) -> Failure {
    let message = format!(
        "{error}; check disk usage with `fieldmark list`, free space with `fieldmark rm`, or raise blob_bytes_max in config.toml"
    );
    Failure::new(StatusCode::INSUFFICIENT_STORAGE, FULL, message)
}

/// Which blobs are to be kept. Who removes others holds [`Runners::tidying`](crate::inference::runners::Runners::tidying) from
/// before this question on.
async fn kept(handle: &NodeHandle, at_once: bool) -> Result<BTreeSet<BlobHash>, Failure> {
    match handle.command(RegistryCommand::Tidy { at_once }).await? {
        Reply::Kept(kept) => Ok(kept.iter().map(|hash| BlobHash(*hash.as_bytes())).collect()),
        _ => Err(unexpected()),
    }
}

/// As [`collect`], for who holds the lock already.
pub(crate) async fn sweep(handle: &NodeHandle, at_once: bool) -> Result<Collected, Failure> {
    let (kept, blobs) = (kept(handle, at_once).await?, handle.blobs.clone());
    let home = handle.home.path().to_owned();
    blocking(move || {
        unlink(&home);
        let collected = blobs.collect_garbage(&kept);
        collected.map_err(|error| Failure::internal(error.to_string()))
    })
    .await
}

/// Removes every blob that no release of this node, no unfinished download and no pin needs, and where room is needed
/// `at_once`, what was fetched for challenges that are over.
pub(crate) async fn collect(handle: &NodeHandle, at_once: bool) -> Result<Collected, Failure> {
    let _files = handle.runners.tidying().await;
    sweep(handle, at_once).await
}

/// Sees to it that a release can be fetched: that this identity has access, that there is room for what is missing of it,
/// and that nobody takes it for complete when files of it were lost.
pub(crate) async fn prepare(handle: &NodeHandle, view: &ReleaseView, files: Files) -> Result<(), Failure> {
    if missing_bytes(&view.release, files, &handle.blobs) == 0 {
        return Ok(());
    }
    if blobs::has(&handle.store, &view.id, files)? {
        handle.command(RegistryCommand::Lost { release: view.id }).await?;
    }
    let (now, me) = (crate::home::now_ms(), handle.home.identity.public());
    if let Some(refusal) = blobs::refusal(&handle.store, now, &me, &view.id)? {
        return Err(refusal.into());
    }
    let _files = handle.runners.tidying().await;
    if make_room(handle, view, files, false).await?.is_err() {
        let made = make_room(handle, view, files, true).await?;
        made.map_err(|error| full(&error))?;
    }
    Ok(())
}

async fn make_room(
    handle: &NodeHandle,
    view: &ReleaseView,
    files: Files,
    at_once: bool,
) -> Result<Result<(), BlobError>, Failure> {
    let (kept, blobs) = (kept(handle, at_once).await?, handle.blobs.clone());
    let files = view.release.files(files);
    let files = files.map(|a| (BlobHash(*a.blake3.as_bytes()), a.size)).collect();
    let home = handle.home.path().to_owned();
    blocking(move || {
        unlink(&home);
        Ok(blobs.make_room_for(&files, &kept).map(drop))
    })
    .await
}

/// Sees to it that a blob that goes frees its room.
fn unlink(home: &Path) {
    tell(fieldmark_package::remove_unused_runs(home).map_err(Failure::from));
    tell(laid_out::remove_unclaimed(home).map_err(|error| Failure::internal(error.to_string())));
}

/// Removes what nothing needs, now and every day, and makes room where downloads fail for want of it, until the task is
/// ended.
pub async fn follow(handle: NodeHandle) {
    let mut events = handle.subscribe();
    let (mut tidy_at, mut room_at) = (Instant::now(), Instant::now());
    loop {
        let event = tokio::select! {
            () = tokio::time::sleep_until(tidy_at) => {
                tidy_at = Instant::now() + TIDY_EVERY;
                tell(collect(&handle, false).await);
                continue;
            }
            event = events.recv() => event,
        };
        match event {
            Ok(Event::PullFailed { release, .. }) if Instant::now() >= room_at => {
                room_at = Instant::now() + ROOM_EVERY;
                if let Ok(Some(view)) = catalogue::release(&handle.store, &release)
                    && let Ok(files) = blobs::wanted(&handle.store, &release)
                {
                    tell(prepare(&handle, &view, files).await);
                }
            }
            Err(RecvError::Closed) => return,
            _ => {}
        }
    }
}

fn tell<T>(done: Result<T, Failure>) {
    if let Err(failure) = done {
        tracing::warn!(
            cause = failure.message,
            "could not remove unused models from disk"
        );
    }
}
