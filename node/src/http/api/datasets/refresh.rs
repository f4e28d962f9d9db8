//! Registers the current content of a dataset's file under its stored schema: on request, and before a followed challenge's charge.
//!
//! A failed refresh changes nothing, so the window reads the previous snapshot. Skipping the window instead would let one bad row
//! decide whether a report is sent.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use fieldmark_api::challenges::Mode;
use fieldmark_api::datasets::{AddDataset, AddedDataset};
use fieldmark_ledger::tasks;
use fieldmark_node_core::io::{CommandError, Dataset};
use fieldmark_node_core::series::consent;
use fieldmark_node_core::series::contributor::{self, State};
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::task::Task;
use futures::future::BoxFuture;
use tokio::time::Instant;

use super::{Condition, register};
use crate::datasets::{fingerprint, timing};
use crate::home::read_policy;
use crate::http::extract::{Json, JsonResult, Path};
use crate::private_eval::{availability, find};
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;
use crate::support::lock;

/// How long a file must stay unchanged before the node reads it by itself.
const SETTLING: Duration = Duration::from_secs(2);
/// A file with less than this percentage of the previous records may be truncated, so the node does not take it by itself.
const KEPT_PERCENT_MIN: u64 = 90;

/// The batch of the latest attempt. Its trial is repeated after a refresh, which must not start another.
#[derive(Debug, Clone, Default)]
struct Attempted(Arc<Mutex<Option<BatchId>>>);

/// Registers the current content of a dataset's file, with its stored schema and options. On failure, the previous version remains.
#[utoipa::path(post, path = "/datasets/{name}/refresh", responses((status = OK, body = AddedDataset), Failure))]
pub(crate) async fn refresh(handle: NodeHandle, Path(name): Path<String>) -> JsonResult<AddedDataset> {
    let before = find(&handle, &name)?;
    let Json(mut added) = Box::pin(replace(&handle, &before, &|_| Ok(()))).await?;
    if added.dataset.records < before.records {
        added.warnings.push(shrunk(&before, &added.dataset));
    }
    if !is_same(&before, &added.dataset) && read_policy(handle.home.path()).requires_approval() {
        let warning = "earlier approvals do not cover this version; join again to request a new one";
        added.warnings.push(warning.to_owned());
    }
    Ok(Json(added))
}

/// Refreshes the snapshot for a window of a followed challenge, if its file has changed. The core then repeats the trial with the new
/// version. The future's type is erased, because it would nest too deeply in the dispatcher's.
pub(crate) fn before_charge(node: &NodeHandle, batch: BatchId) -> BoxFuture<'_, ()> {
    Box::pin(async move {
        // The trial reports a store that cannot be read.
        let Some((task, before)) = followed(node, batch) else {
            return;
        };
        if !fingerprint::has_changed(&before) {
            return node.health.set_stale(&before.name, None);
        }
        let previous = lock(&node.state::<Attempted>().0).replace(batch);
        if previous == Some(batch) {
            return;
        }
        let seen = fingerprint::of(&before.path);
        tokio::time::sleep(SETTLING).await;
        let started = Instant::now();
        let dataset = before.name.as_str();
        match Box::pin(unattended(node, &task, &before, seen)).await {
            Ok(Json(added)) if added.dataset.records < before.records => {
                tracing::warn!(
                    dataset,
                    "refreshed the snapshot, which has fewer records than before"
                );
            }
            Ok(_) => tracing::info!(dataset, "refreshed the snapshot"),
            Err(failure) => {
                // The message is not logged, because it can quote a row.
                tracing::warn!(
                    dataset,
                    "cannot refresh the snapshot, so the window uses the previous one; `fieldmark doctor` shows why"
                );
                node.health.set_stale(dataset, Some(failure.message));
            }
        }
        timing::pad(started, timing::refresh(&before)).await;
    })
}

/// The task of a batch and its dataset, if a standing consent to a challenge reports from that dataset's snapshot.
fn followed(node: &NodeHandle, batch: BatchId) -> Option<(Task, Dataset)> {
    let own = contributor::kept(&node.store, batch).ok()??;
    let data = find(node, &own.dataset)
        .ok()
        .filter(|data| data.snapshot.is_some() && own.campaign.is_none())?;
    let standing = consent::standing(&node.store, &batch.task).ok()??;
    let view = tasks::task(&node.store, &batch.task).ok()??;
    (standing.dataset == data.name).then_some((view.task, data))
}

/// A refresh that nobody watches. It takes only a file that still has the fingerprint `seen`, looks complete, fits the task and costs
/// no more.
pub(super) async fn unattended(
    node: &NodeHandle,
    task: &Task,
    before: &Dataset,
    seen: blake3::Hash,
) -> JsonResult<AddedDataset> {
    let accepts = |new: &Dataset| -> Result<(), Failure> {
        let size = task.statistics.records_max;
        let why = if fingerprint::of(&new.path) != seen {
            "the file is still being written".to_owned()
        } else if is_same(before, new) {
            return Ok(());
        } else if read_policy(node.home.path()).requires_approval() {
            "an approval covers one version of the data; refresh it, and join again to request a new one"
                .to_owned()
        } else if is_awaited(node, &new.name)? {
            "another task was joined with the previous version, and has not started".to_owned()
        } else if new.records * 100 < before.records * KEPT_PERCENT_MIN {
            shrunk(before, new)
        } else if new.exceeds(size) && !before.exceeds(size) {
            format!("the data now exceeds the task's records_max of {size}, and a sample of it costs more")
        } else {
            return Ok(contributor::fitting(task, new, Mode::Isolated)?);
        };
        Err(conflict(why))
    };
    Box::pin(replace(node, before, &accepts)).await
}

/// Whether a new version would fail a single join that is not charged yet.
fn is_awaited(node: &NodeHandle, name: &str) -> Result<bool, Failure> {
    let all = contributor::under_way(&node.store)?;
    Ok(all.iter().any(|own| {
        own.state == State::Joined && own.dataset == name && followed(node, own.batch()).is_none()
    }))
}

/// Registers a dataset's file again, if `accepts` does and the new version can take the place of `before`.
async fn replace(node: &NodeHandle, before: &Dataset, accepts: Condition<'_>) -> JsonResult<AddedDataset> {
    if before.path.is_empty() {
        return Err(Failure::invalid(format!(
            "'{}' stands for served requests, and has no file",
            before.name
        )));
    }
    let add = AddDataset {
        path: before.path.clone().into(),
        name: before.name.clone(),
        in_place: before.in_place,
        // The oldest registrations have no options.
        reading: serde_json::from_str(&before.reading).unwrap_or_default(),
        ..AddDataset::default()
    };
    let accepts = |new: &Dataset| succeeds(node, before, new).and_then(|()| accepts(new));
    let turn = availability::turn(node).await;
    let added = Box::pin(register(node.clone(), add, &accepts)).await;
    drop(turn);
    availability::prune(node).await;
    added
}

/// Refuses a version with another schema, and one that would replace the data of a running campaign.
fn succeeds(node: &NodeHandle, before: &Dataset, new: &Dataset) -> Result<(), Failure> {
    let Dataset { name, path, .. } = before;
    if find(node, name)? != *before {
        return Err(conflict(format!(
            "dataset '{name}' was registered again meanwhile; repeat the refresh"
        )));
    }
    if !before.schema.is_empty() && before.schema != new.schema {
        let mut all = before.schema.iter().chain(&new.schema);
        let other = all.find(|column| before.schema.contains(column) != new.schema.contains(column));
        let what = other.map_or("the order of its columns".to_owned(), |column| {
            format!("column '{}'", column.name)
        });
        return Err(conflict(format!(
            "{path} differs from the schema of dataset '{name}' in {what}; to change the schema, register it with `fieldmark data add`"
        )));
    }
    let consents = consent::list(&node.store)?;
    match consents
        .iter()
        .find(|row| row.follows && row.kind == "campaign" && row.dataset == *name)
    {
        Some(row) if !is_same(before, new) => Err(conflict(format!(
            "the rounds of campaign '{}' read one version of dataset '{name}'; wait for its end, or leave it",
            row.name
        ))),
        _ => Ok(()),
    }
}

fn is_same(before: &Dataset, new: &Dataset) -> bool {
    before.version == new.version && before.reading == new.reading
}

fn shrunk(before: &Dataset, new: &Dataset) -> String {
    format!(
        "the file has {} records instead of {}, so it may be incomplete",
        new.records, before.records
    )
}

fn conflict(message: String) -> Failure {
    CommandError::new("conflict", message).into()
}
