//! For whoever watches over the node: whether it lives, whether it is ready, and its numbers for Prometheus. Like the public
//! pages they tell nothing about datasets and budgets.

use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use axum::routing::get;
use fieldmark_http::metrics::{CONTENT_TYPE, Exposition};

use crate::services::failure::Failure;
use crate::services::handle::{NodeHandle, Status};

/// The three, for both faces of the node.
pub(super) fn routes() -> Router<NodeHandle> {
    Router::new()
        .route("/healthz", get(|| async { "ok\n" }))
        .route("/readyz", get(ready))
        .route("/metrics", get(metrics))
}

/// `GET readyz`
async fn ready(State(handle): State<NodeHandle>) -> Result<(StatusCode, &'static str), Failure> {
    let status = super::blocking(move || Ok(handle.status())).await?;
    Ok(match status {
        Some(status) if !status.catching_up => (StatusCode::OK, "ready\n"),
        Some(_) => (StatusCode::SERVICE_UNAVAILABLE, "syncing from other nodes\n"),
        None => (StatusCode::SERVICE_UNAVAILABLE, "starting\n"),
    })
}

/// `GET metrics`
async fn metrics(State(handle): State<NodeHandle>) -> Result<impl IntoResponse, Failure> {
    let status = super::blocking(move || Ok(handle.status())).await?;
    let kind = [(header::CONTENT_TYPE, CONTENT_TYPE)];
    Ok((kind, exposition(status.as_ref())))
}

/// Prometheus' text format.
fn exposition(status: Option<&Status>) -> String {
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
    out.into()
}
