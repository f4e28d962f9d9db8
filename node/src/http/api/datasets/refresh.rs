//! Registers the current content of a dataset's file under its stored schema: on request, and before a followed challenge's charge.
//!
//! A failed refresh changes nothing, so the window reads the previous snapshot. Skipping the window instead would let one bad row
//! decide whether a report is sent.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use fieldmark_api::datasets::{AddDataset, AddedDataset, RefreshDataset};
use fieldmark_node_core::io::Dataset;
use fieldmark_node_data::{DatasetFile, ReadOptions};
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::task::Task;
use futures::future::BoxFuture;
use tokio::time::Instant;

use super::{Condition, register};
use crate::datasets::{fingerprint, snapshots, timing};
use crate::home::read_policy;
use crate::http::extract::{Json, JsonResult, Path, Query};
use crate::private_eval::{availability, find};
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;
use crate::services::refresh::{check_successor, check_unattended, followed, is_same, shrunk};
use crate::services::turns::Work;
use crate::support::lock;

/// How long a file must stay unchanged before the node reads it by itself.
pub(super) const SETTLING: Duration = Duration::from_secs(2);

/// The batch of the latest attempt. Its trial is repeated after a refresh, which must not start another.
#[derive(Debug, Clone, Default)]
struct Attempted(Arc<Mutex<Option<BatchId>>>);

/// Registers the current content of a dataset's file, with its stored schema and options. On failure, the previous version remains.
#[utoipa::path(post, path = "/datasets/{name}/refresh", params(RefreshDataset), responses((status = OK, body = AddedDataset), Failure))]
pub(crate) async fn refresh(
    handle: NodeHandle,
    Path(name): Path<String>,
    Query(asked): Query<RefreshDataset>,
) -> JsonResult<AddedDataset> {
    find(&handle, &name)?;
    let work = Work::registration(&handle).await;
    let in_turn = async move |mut work: Work| {
        let refreshed = refresh_in_turn(handle, name, asked, &mut work).await;
        work.end().await;
        refreshed
    };
    work.detached(in_turn).await
}

async fn refresh_in_turn(
    handle: NodeHandle,
    name: String,
    asked: RefreshDataset,
    work: &mut Work,
) -> JsonResult<AddedDataset> {
    work.yield_if(async { find(&handle, &name).is_ok_and(|data| data.persons.is_some()) })
        .await;
    // A window may have refreshed it during the wait.
    let before = find(&handle, &name)?;
    work.plan_for(&before);
    let Json(mut added) = Box::pin(replace(&handle, &before, asked, &|_| Ok(()))).await?;
    if asked.new_budget {
        work.plan_for(&added.dataset);
    }
    if added.dataset.records < before.records && added.dataset.source == before.source {
        added.warnings.push(shrunk(&before, &added.dataset));
    }
    if !is_same(&before, &added.dataset) && read_policy(handle.home.path()).requires_approval() {
        let warning = "earlier approvals do not cover this version; join again to request a new one";
        added.warnings.push(warning.to_owned());
    }
    Ok(Json(added))
}

/// Refreshes the snapshot for a window of a followed challenge, if its file has changed. The trial of the old version then fails before
/// it loads a model, and the core starts one with the new version. The future's type is erased, because it would nest too deeply in the dispatcher's.
pub(crate) fn before_charge(node: &NodeHandle, batch: BatchId) -> BoxFuture<'_, ()> {
    Box::pin(async move {
        // The trial reports a store that cannot be read.
        let Some((task, before)) = followed(node, batch) else {
            return;
        };
        let previous = lock(&node.state::<Attempted>().0).replace(batch);
        if previous != Some(batch) {
            Box::pin(padded(node, &task, &before)).await;
        }
    })
}

/// Refreshes a snapshot if its file has changed. It takes the same time if not, because one record can be the only change.
pub(super) async fn padded(node: &NodeHandle, task: &Task, before: &Dataset) {
    let seen = fingerprint::of(&before.path);
    tokio::time::sleep(SETTLING).await;
    let started = Instant::now();
    let dataset = before.name.as_str();
    if fingerprint::has_changed(before) {
        match Box::pin(unattended(node, task, before, seen)).await {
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
    } else {
        node.health.set_stale(dataset, None);
    }
    timing::pad(started, timing::refresh(&before.declaration())).await;
}

/// A refresh that nobody watches, of a file that had the fingerprint `seen`.
pub(super) async fn unattended(
    node: &NodeHandle,
    task: &Task,
    before: &Dataset,
    seen: blake3::Hash,
) -> JsonResult<AddedDataset> {
    let accepts = |new: &Dataset| check_unattended(node, task, (before, new), seen);
    Box::pin(replace(node, before, RefreshDataset::default(), &accepts)).await
}

/// Refuses missing numbers in a column that had none, because no join has checked that its models accept them.
fn check_missing(before: &Dataset, new: &Dataset) -> Result<(), Failure> {
    let [known, found] = [before, new].map(|data| ReadOptions::of_note(&data.reading).unwrap_or_default());
    let is_new = |column: &&String| !known.incomplete_columns().contains(column);
    found.incomplete_columns().iter().find(is_new).map_or(Ok(()), |column| {
        Err(Failure::invalid(format!(
            "column '{column}' now has missing values; add the file again with --fill nan for models that handle them, or with \
             --fill NUMBER to replace them"
        )))
    })
}

/// The registered order of the columns, by which some models take them. Of a very wide table, only the snapshot lists them all.
fn column_order(node: &NodeHandle, data: &Dataset) -> Vec<String> {
    let snapshot = snapshots::path(node.home.path(), data);
    match snapshot.and_then(|path| DatasetFile::open_snapshot(&path).ok()?.schema().ok()) {
        Some(schema) => schema.into_iter().map(|column| column.name).collect(),
        None => data.schema.iter().map(|column| column.name.clone()).collect(),
    }
}

/// Registers a dataset's file again, if `accepts` does and the new version can take the place of `before`.
async fn replace(
    node: &NodeHandle,
    before: &Dataset,
    asked: RefreshDataset,
    accepts: Condition<'_>,
) -> JsonResult<AddedDataset> {
    if before.path.is_empty() {
        return Err(Failure::invalid(format!(
            "'{}' stands for served requests, and has no file",
            before.name
        )));
    }
    // Only a new generation takes a budget.
    let new_budget = asked.new_budget && before.persons.is_none();
    let add = AddDataset {
        new_budget,
        distinct_records: asked.distinct_records,
        epsilon: asked.epsilon.filter(|_| new_budget),
        delta: asked.delta.filter(|_| new_budget),
        order: asked.order.filter(|_| new_budget),
        path: before.path.clone().into(),
        name: before.name.clone(),
        // The oldest registrations have no options.
        reading: serde_json::from_str(&before.reading).unwrap_or_default(),
        ..AddDataset::default()
    };
    let accepts = |new: &Dataset| {
        check_successor(node, before, new)?;
        check_missing(before, new)?;
        accepts(new)
    };
    let turn = availability::turn(node).await;
    let order = Some(column_order(node, before));
    let added = Box::pin(register(node.clone(), add, order, &accepts)).await;
    drop(turn);
    availability::prune(node).await;
    added
}
