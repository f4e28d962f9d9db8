//! For whoever watches over the node: whether it lives, whether it is ready, and its numbers for Prometheus. Like the public
//! pages they tell nothing about datasets and budgets.

use std::collections::BTreeMap;

use axum::Router;
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use axum::routing::get;
use fieldmark_http::metrics::{CONTENT_TYPE, Exposition};
use fieldmark_ledger::{batch, tasks};
use fieldmark_node_core::aggregation::progress;
use fieldmark_node_core::registry::lifecycle;
use fieldmark_node_core::series::{contributor, monitor};
use fieldmark_protocol::machine::StoreError;

use crate::services::failure::Failure;
use crate::services::handle::{NodeHandle, Status};

/// The three, for both faces of the node. Only the private one counts reports that the ledger does not show.
pub(super) fn routes(is_private: bool) -> Router<NodeHandle> {
    Router::new()
        .route("/healthz", get(|| async { "ok\n" }))
        .route("/readyz", get(ready))
        .route("/metrics", get(move |state| metrics(state, is_private)))
}

/// `GET readyz`
async fn ready(handle: NodeHandle) -> Result<(StatusCode, &'static str), Failure> {
    // The founder cannot be removed, so no member can make it unready.
    let is_founder = handle.home.config.founder == Some(handle.home.identity.public());
    let status = super::blocking(move || Ok(handle.status())).await?;
    Ok(match status {
        Some(status)
            if !is_founder
                && status
                    .unreached
                    .iter()
                    .any(|one| fieldmark_libp2p::is_rejected(&one.cause)) =>
        {
            (
                StatusCode::SERVICE_UNAVAILABLE,
                "the private network rejects this node; run `fieldmark doctor`\n",
            )
        }
        Some(status) if status.awaiting_first_peer => (
            StatusCode::SERVICE_UNAVAILABLE,
            "no peer has been reached yet; run `fieldmark doctor`\n",
        ),
        Some(status) if !status.catching_up => (StatusCode::OK, "ready\n"),
        Some(_) => (StatusCode::SERVICE_UNAVAILABLE, "syncing from other nodes\n"),
        None => (StatusCode::SERVICE_UNAVAILABLE, "starting\n"),
    })
}

/// `GET metrics`
async fn metrics(handle: NodeHandle, is_private: bool) -> Result<impl IntoResponse, Failure> {
    let text = super::blocking(move || {
        let mut out = exposition(handle.status().as_ref());
        // A damaged value must not hide the other metrics, one of which reports it.
        if let Err(error) = add_states(&mut out, &handle, is_private) {
            tracing::warn!(%error, "cannot count windows and reports");
        }
        if is_private {
            super::intake::add_metrics(&mut out, &handle);
        }
        if is_private && let Err(error) = crate::services::traffic::alerts::add_gauge(&mut out, &handle.store)
        {
            tracing::warn!(%error, "cannot read the alerts");
        }
        Ok(String::from(out))
    });
    Ok(([(header::CONTENT_TYPE, CONTENT_TYPE)], text.await?))
}

/// Adds the numbers of windows and reports by state.
fn add_states(out: &mut Exposition, node: &NodeHandle, is_private: bool) -> Result<(), StoreError> {
    let zeros = |states: &[&'static str]| BTreeMap::from_iter(states.iter().map(|state| (*state, 0_u64)));
    let mut windows = zeros(&["registered", "open", "closing", "closed", "aborted"]);
    let (mut reports, mut own) = (zeros(&["accepted", "rejected"]), BTreeMap::new());
    let (store, now) = (&node.store, crate::home::now_ms());
    let (identity, key) = (node.home.identity.public(), node.home.node_key.public());
    for view in tasks::tasks(store)?
        .iter()
        .filter(|view| monitor::is_own(view, &identity, &key))
    {
        let batch = batch::batch(store, view.batch())?;
        let stage = lifecycle::stage(&view.task, batch.phase, now);
        *windows.entry(stage.name()).or_default() += 1;
        let mut add = |state, count| {
            let total = reports.entry(state).or_default();
            *total = u64::saturating_add(*total, count);
        };
        if let Some(transcript) = batch.transcript() {
            add("accepted", transcript.count);
            transcript
                .rejections
                .iter()
                .for_each(|(_, count)| add("rejected", *count));
        } else if is_private && stage.goes_on() {
            add("received", progress::received(store, view.batch())?);
        }
    }
    if is_private {
        for report in contributor::contributions(store)? {
            // The steps before the upload count as one, because their duration depends on the records.
            let state = if report.waits() { "pending" } else { report.name() };
            *own.entry(state).or_default() += 1;
        }
    }
    for (name, help, counts) in [
        (
            "windows",
            "Windows that this node operates or aggregates",
            windows,
        ),
        ("reports", "Reports to those windows", reports),
        ("own_reports", "Reports that this node contributes", own),
    ] {
        let name = format!("fieldmark_node_{name}");
        out.family(&name, "gauge", help);
        for (state, count) in counts {
            out.sample(&name, &[("state", state)], count);
        }
    }
    Ok(())
}

/// Prometheus' text format.
fn exposition(status: Option<&Status>) -> Exposition {
    let mut out = Exposition::default();
    let mut add = |name: &str, kind: &str, help: &str, value: u64| {
        out.single(&format!("fieldmark_node_{name}"), kind, help, value);
    };
    add(
        "up",
        "gauge",
        "1 once the node has started",
        u64::from(status.is_some()),
    );
    if let Some(status) = status {
        let count = |found: usize| u64::try_from(found).unwrap_or(u64::MAX);
        for (name, help, value) in [
            ("peers", "Connected peers", count(status.peers.len())),
            ("logs", "Stored logs", status.logs),
            ("records", "Stored records", status.records),
            ("forks", "Forked logs", status.forks),
            ("runners", "Running models", count(status.runners.len())),
            (
                "unreadable",
                "Stored values that cannot be read",
                count(status.unreadable.len()),
            ),
            ("blob_bytes", "Bytes of stored models", status.blob_bytes_stored),
            ("memory_bytes", "Resident memory", status.memory_bytes),
        ] {
            add(name, "gauge", help, value);
        }
        for (name, help, value) in [
            (
                "blob_bytes_fetched_total",
                "Bytes of models fetched from other nodes",
                status.blob_bytes_fetched,
            ),
            (
                "message_bytes_sent_total",
                "Bytes of messages sent to peers",
                status.message_bytes_sent,
            ),
        ] {
            add(name, "counter", help, value);
        }
    }
    out
}
