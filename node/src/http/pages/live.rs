//! Server-sent events of the public pages: that something a page shows may have changed, and nothing else.
//!
//! The page then asks for itself again, so that what is shown comes from one place. Many changes within
//! [`PAUSE`] are one. A reader that went away is noticed at the next message. Readers that watch hold a
//! connection each, so there are at most [`READERS_MAX`]; others are told to try again, as browsers do.

use std::convert::Infallible;
use std::time::Duration;

use axum::http::StatusCode;
use axum::response::sse::{Event as Message, KeepAlive, Sse};
use axum::response::{IntoResponse as _, Response};
use fieldmark_node_core::io::Event;
use futures::stream;
use tokio::sync::Semaphore;
use tokio::sync::broadcast::Receiver;
use tokio::sync::broadcast::error::RecvError;

use crate::http::api::{campaigns, challenges, models};
use crate::http::extract::Path;
use crate::http::read;
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;

/// Shortest time between two messages to one reader.
const PAUSE: Duration = Duration::from_millis(500);
/// Most readers that watch at a time: half of the connections that the pages take.
const READERS_MAX: usize = 128;
/// Their slots.
static READERS: Semaphore = Semaphore::const_new(READERS_MAX);
/// Kinds of records that a model's pages show something of.
const OF_MODELS: [&str; 8] = [
    "restricted-release",
    "release",
    "withdrawal",
    "issue",
    "comment",
    "endorsement",
    "challenge",
    "aggregate-share",
];
/// Kinds of records that a challenge's page shows something of.
const OF_CHALLENGES: [&str; 6] = [
    "transcript",
    "share-commitment",
    "aggregate-share",
    "aggregate",
    "abort",
    "withdrawal",
];

/// Kinds of records that a campaign's page shows something of.
const OF_CAMPAIGNS: [&str; 7] = [
    "participation",
    "task",
    "aggregate-share",
    "abort",
    "release",
    "withdrawal",
    "challenge",
];

/// `GET /models/{id}/live`
pub(crate) async fn model(handle: NodeHandle, Path(id): Path<String>) -> Result<Response, Failure> {
    read(&handle, move |store| models::resolve_public(store, &id)).await?;
    changes(handle.subscribe(), &OF_MODELS)
}

/// `GET /challenges/{id}/live`
pub(crate) async fn challenge(handle: NodeHandle, Path(id): Path<String>) -> Result<Response, Failure> {
    read(&handle, move |store| challenges::find(store, &id).map(drop)).await?;
    changes(handle.subscribe(), &OF_CHALLENGES)
}

/// `GET /campaigns/{id}/live`
pub(crate) async fn campaign(handle: NodeHandle, Path(id): Path<String>) -> Result<Response, Failure> {
    read(&handle, move |store| campaigns::find(store, &id).map(drop)).await?;
    changes(handle.subscribe(), &OF_CAMPAIGNS)
}

fn changes(receiver: Receiver<Event>, kinds: &'static [&'static str]) -> Result<Response, Failure> {
    let slot = READERS.try_acquire().map_err(|_| {
        let message = "too many clients are watching this node's pages; reload, or try again later";
        Failure::new(StatusCode::SERVICE_UNAVAILABLE, "busy", message)
    })?;
    let stream = stream::unfold(
        (receiver, slot, false),
        move |(mut receiver, slot, told)| async move {
            if told {
                tokio::time::sleep(PAUSE).await;
            }
            loop {
                match receiver.recv().await {
                    Ok(event) if concerns(&event, kinds) => break,
                    // Whatever was missed may have concerned it.
                    Err(RecvError::Lagged(_)) => break,
                    Err(RecvError::Closed) => return None,
                    Ok(_) => {}
                }
            }
            // What came meanwhile is the same change to a reader.
            while receiver.try_recv().is_ok() {}
            Some((
                // A message without data is none to a browser.
                Ok::<_, Infallible>(Message::default().event("changed").data("changed")),
                (receiver, slot, true),
            ))
        },
    );
    Ok(Sse::new(stream).keep_alive(KeepAlive::default()).into_response())
}

fn concerns(event: &Event, kinds: &[&str]) -> bool {
    match event {
        Event::Record { kind, .. } => kinds.contains(&kind.as_str()),
        Event::Fork { .. } => true,
        // The number of reports of an open window.
        Event::Batch { .. } => kinds.contains(&"transcript"),
        _ => false,
    }
}
