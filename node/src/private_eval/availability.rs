//! Keeps the version of a dataset that a report reads: verifies it before the charge, and erases it once nothing needs it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use fieldmark_node_core::io::{CommandError, Dataset};
use fieldmark_node_core::privacy::datasets::{self, Pinned, Sealed};
use fieldmark_node_core::series::contributor::{self, State};
use fieldmark_node_data::{DataKind, DatasetFile};
use fieldmark_protocol::machine::{Read, StoreError};
use tokio::sync::OwnedMutexGuard;
use tokio::time::Instant;

use super::{joined, may_pass, tables};
use crate::datasets::{fingerprint, registered, snapshots, timing};
use crate::services::handle::NodeHandle;
use crate::support::{blocking, lock, storage};
use crate::training::features;

/// How often unused snapshots are looked for, and for how long an unfinished one is spared.
const SWEEP_EVERY: Duration = Duration::from_secs(30);

/// Held from before a snapshot is written until the store names it, and while snapshots are erased.
#[derive(Debug, Clone, Default)]
struct Turn(Arc<tokio::sync::Mutex<()>>);

/// By the path of a dataset without a snapshot: the version and fingerprint with which its content was last verified.
#[derive(Debug, Clone, Default)]
struct Verified(Arc<Mutex<BTreeMap<String, (String, String)>>>);

/// Waits until no dataset is being registered or erased.
pub(crate) async fn turn(node: &NodeHandle) -> OwnedMutexGuard<()> {
    node.state::<Turn>().0.lock_owned().await
}

/// Before the charge: refuses a dataset whose version cannot be read.
pub(crate) async fn check(node: &NodeHandle, dataset: &Pinned) -> Result<(), CommandError> {
    let data = joined(node, dataset)?;
    if data.path.is_empty() {
        return Ok(());
    }
    let (started, planned) = (Instant::now(), timing::verifying(&data.declaration()));
    let node = node.clone();
    let verified = blocking(move || verify(&node, &data, false)).await;
    timing::pad(started, planned).await;
    verified.map(drop)
}

/// After an evaluation has failed with `error`: whether its dataset was disturbed and is whole again.
///
/// # Errors
/// The charged version is lost.
pub(crate) async fn recover(
    node: &NodeHandle,
    dataset: &Pinned,
    error: &CommandError,
) -> Result<bool, CommandError> {
    let data = match joined(node, dataset) {
        Ok(data) if !data.path.is_empty() => data,
        // A charge of an earlier release does not keep its version.
        Err(replaced) if !may_pass(&replaced) => return Err(replaced),
        _ => return Ok(false),
    };
    let (node, reads_all) = (node.clone(), !may_pass(error));
    blocking(move || verify(&node, &data, reads_all)).await
}

/// Verifies a dataset, and returns whether its snapshot was rebuilt or its files were rewritten with the same content. Files whose
/// metadata is unchanged are read only if `reads_all`.
fn verify(node: &NodeHandle, data: &Dataset, reads_all: bool) -> Result<bool, CommandError> {
    if data.snapshot.is_some() {
        return snapshots::repair(node.home.path(), data, DatasetFile::verify);
    }
    let verified = node.state::<Verified>();
    let current = (data.version.clone(), fingerprint::of(&data.path).to_string());
    let is_known = current.1 == data.fingerprint || lock(&verified.0).get(&data.path) == Some(&current);
    let dataset = registered(node.home.path(), data)?;
    if !is_known || reads_all || timing::is_read_again(&data.declaration()) {
        let file = dataset.open(|options| DatasetFile::open_undecoded(data.path.as_ref(), options))?;
        // Other readers expect a summary of the decoded content.
        if !matches!(file.summary().kind, DataKind::Pictures | DataKind::Audio) {
            node.checked.keep(&file);
        }
        lock(&verified.0).insert(data.path.clone(), current);
    }
    Ok(!is_known)
}

/// The registered datasets, and the versions that charged reports have yet to read.
pub(super) fn needed(store: &dyn Read) -> Result<Vec<Dataset>, StoreError> {
    let mut needed = datasets::datasets(store)?;
    let reading = contributor::under_way(store)?
        .into_iter()
        .filter(|own| own.state == State::Reserved);
    needed.extend(reading.filter_map(|own| own.charged_data.map(Sealed::unsealed)));
    Ok(needed)
}

/// Erases the snapshots, cells and features that are no longer needed.
pub(crate) async fn prune(node: &NodeHandle) {
    tables::prune(node);
    erase(node, SWEEP_EVERY).await;
}

/// Erases what a kill has left, and from then on the replaced versions whose last report was built.
pub(crate) async fn sweep(node: NodeHandle) {
    erase(&node, Duration::ZERO).await;
    loop {
        tokio::time::sleep(SWEEP_EVERY).await;
        erase(&node, SWEEP_EVERY).await;
    }
}

async fn erase(node: &NodeHandle, grace: Duration) {
    let turn = turn(node).await;
    let node = node.clone();
    let erased = blocking(move || {
        let _turn = turn;
        let needed = needed(&node.store).map_err(storage)?;
        snapshots::keep_only(node.home.path(), &needed, grace);
        features::keep_only(node.home.path(), &needed);
        crate::services::disclosure::keep_earlier_of(node.home.path(), &needed);
        Ok(())
    });
    if let Err(error) = erased.await {
        tracing::warn!(%error, "cannot check for unused snapshots and feature caches");
    }
}
