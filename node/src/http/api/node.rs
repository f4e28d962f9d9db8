//! The node itself: its state, its events as they happen, and its end.

use std::convert::Infallible;

use axum::http::StatusCode;
use axum::response::sse::{Event, KeepAlive, Sse};
use fieldmark_api::node::{Event as Happened, NodeVersion, Status, Stopping};
use futures::stream::{self, Stream};
use tokio::sync::broadcast::error::RecvError;

use super::extract::{Json, JsonResult};
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;
use crate::services::health;

/// Returns the node's version. The command line refuses a node whose version differs from its own.
#[utoipa::path(get, path = "/version", responses((status = OK, body = NodeVersion), Failure))]
pub(crate) async fn version() -> Json<NodeVersion> {
    let version = env!("CARGO_PKG_VERSION").to_owned();
    Json(NodeVersion { version })
}

/// Returns the node's status.
#[utoipa::path(get, path = "/status", responses((status = OK, body = Status), Failure))]
pub(crate) async fn status(handle: NodeHandle) -> JsonResult<Status> {
    let node = handle.clone();
    super::blocking(move || {
        health::check_now(&node);
        Ok(())
    })
    .await?;
    cached_status(handle).await
}

/// The status with the results of the last health check.
pub(crate) async fn cached_status(handle: NodeHandle) -> JsonResult<Status> {
    let status = super::blocking(move || Ok(handle.status())).await?;
    let starting = || {
        Failure::new(
            StatusCode::SERVICE_UNAVAILABLE,
            "starting",
            "the node is starting; try again",
        )
    };
    Ok(Json(status.ok_or_else(starting)?))
}

/// Shuts the node down gracefully. The response is sent before the shutdown.
#[utoipa::path(post, path = "/shutdown", responses((status = ACCEPTED, body = Stopping), Failure))]
pub(crate) async fn shutdown(handle: NodeHandle) -> (StatusCode, Json<Stopping>) {
    handle.shutdown();
    (StatusCode::ACCEPTED, Json(Stopping { stopping: true }))
}

/// Streams new node events as server-sent events.
///
/// Each event's data is one JSON object. A client that falls behind receives the number of events it missed.
#[utoipa::path(
    get, path = "/events", responses((status = OK, body = Happened, content_type = "text/event-stream"), Failure)
)]
pub(crate) async fn events(handle: NodeHandle) -> Sse<impl Stream<Item = Result<Event, Infallible>> + Send> {
    let receiver = handle.subscribe();
    drop(handle);
    let stream = stream::unfold(receiver, |mut receiver| async move {
        let happened = match receiver.recv().await {
            Ok(event) => event,
            Err(RecvError::Lagged(count)) => Happened::Missed { count },
            Err(RecvError::Closed) => return None,
        };
        // Serialising plain owned data to memory has no way to fail.
        let data = serde_json::to_string(&happened).unwrap_or_default();
        Some((Ok(Event::default().data(data)), receiver))
    });
    Sse::new(stream).keep_alive(KeepAlive::default())
}
