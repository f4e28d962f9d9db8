//! Liveness, readiness and Prometheus metrics. The public routes reveal nothing about datasets, budgets or consents.

use axum::Router;
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use axum::routing::get;
use fieldmark_http::metrics::{CONTENT_TYPE, Exposition};
use fieldmark_protocol::machine::StoreError;

use crate::services::failure::Failure;
use crate::services::handle::{NodeHandle, Status};
use crate::services::health::{self, conditions};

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
        add_conditions(&mut out, &handle, is_private);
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

/// Adds a sample for each health condition.
fn add_conditions(out: &mut Exposition, node: &NodeHandle, is_private: bool) {
    const GAUGE: &str = "fieldmark_node_condition";
    let problems = node.health.problems();
    out.family(GAUGE, "gauge", "1 while a health condition needs attention");
    for condition in conditions::ALL {
        if is_private || conditions::PUBLIC.contains(&condition) {
            let value = u64::from(condition.is_among(&problems));
            out.sample(GAUGE, &[("condition", condition.name)], value);
        }
    }
}

/// Adds the numbers of windows and reports by state.
fn add_states(out: &mut Exposition, node: &NodeHandle, is_private: bool) -> Result<(), StoreError> {
    let totals = health::totals(node, is_private)?;
    for (name, help, counts) in [
        (
            "windows",
            "Windows that this node operates or aggregates",
            totals.windows,
        ),
        ("reports", "Reports to those windows", totals.reports),
        (
            "own_reports",
            "Reports that this node contributes",
            totals.own_reports,
        ),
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
