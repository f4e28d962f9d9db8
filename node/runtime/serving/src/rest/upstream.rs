//! Requests that are passed through to an upstream server, and its responses.

use std::sync::Arc;

use axum::body::Body;
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use axum::http::request;
use axum::http::response::Parts;
use axum::response::Response;
use bytes::{Bytes, BytesMut};
use futures::stream;
use hyper::body::Incoming;
use serde_json::{Value, json};

use super::answer::Pieces;
use super::completion::Completion;
use super::off_thread;
use crate::memory::Reservation;
use crate::options::Shared;
use crate::upstream::routes;
use crate::{Failure, Kind, Upstream};

/// The largest response that is held in memory as a whole.
const WHOLE_BYTES_MAX: usize = 64 << 20;

/// Sends a request upstream and returns the response with its status. Events are passed on as they arrive.
pub(super) async fn pass(
    upstream: &Arc<Upstream>,
    (request, body): (&request::Parts, Bytes),
    completion: Option<Completion>,
    mut held: Reservation,
) -> Result<Response, Failure> {
    let (head, body) = upstream.forward(request, body).await?.into_parts();
    let content = head.headers.get(CONTENT_TYPE);
    let is_events = content.is_some_and(|content| content.as_bytes().starts_with(b"text/event-stream"));
    if !head.status.is_success() {
        let whole = upstream.redacted(whole(upstream, body, &mut held).await?);
        return Ok(forwarded(&head, Body::new(Pieces::new([whole], held))));
    }
    match completion {
        Some(completion) if !is_events => {
            let whole = whole(upstream, body, &mut held).await?;
            let whole = off_thread(whole.len(), move || completion.whole(&whole)).await?;
            Ok(forwarded(&head, Body::new(Pieces::new([whole], held))))
        }
        completion => {
            let mut response = forwarded(&head, streamed(Arc::clone(upstream), body, completion));
            if is_events || content.is_some_and(|content| content == "application/x-ndjson") {
                let unbuffered = axum::http::HeaderValue::from_static("no");
                response.headers_mut().insert("x-accel-buffering", unbuffered);
            } else if let Some(length) = head.headers.get(CONTENT_LENGTH) {
                response.headers_mut().insert(CONTENT_LENGTH, length.clone());
            }
            Ok(response)
        }
    }
}

/// The upstream's response to `GET /v1/models`, with this server's `own` models first.
pub(super) async fn models(
    shared: &Shared,
    upstream: &Upstream,
    mut own: Vec<Value>,
) -> Result<Response, Failure> {
    let mut held = shared.memory.reserve();
    let (head, body) = upstream.models().await?.into_parts();
    let mut body = whole(upstream, body, &mut held).await?;
    if !head.status.is_success() {
        body = upstream.redacted(body);
    } else if !own.is_empty() {
        let mut others = listed(&body);
        others.retain(|other| own.iter().all(|model| model.get("id") != other.get("id")));
        own.extend(others);
        body = json!({ "object": "list", "data": own }).to_string().into();
    }
    Ok(forwarded(&head, Body::new(Pieces::new([body], held))))
}

/// A model's entry in the upstream's list. No part of a client's path is sent there.
pub(super) async fn model(shared: &Shared, upstream: &Upstream, name: &str) -> Result<Value, Failure> {
    let (head, body) = upstream.models().await?.into_parts();
    if !head.status.is_success() {
        let message = format!(
            "the upstream server returned {} for its list of models",
            head.status
        );
        return Err(Failure::new(Kind::Upstream, message));
    }
    let body = whole(upstream, body, &mut shared.memory.reserve()).await?;
    let is_named = |model: &Value| {
        let id = model.get("id").and_then(Value::as_str);
        id.is_some_and(|id| id == name || id.strip_suffix(":latest") == Some(name))
    };
    let found = listed(&body).into_iter().find(is_named);
    found.ok_or_else(|| Failure::not_found("the upstream server has no such model; see /v1/models"))
}

fn listed(body: &[u8]) -> Vec<Value> {
    let list: Value = serde_json::from_slice(body).unwrap_or_default();
    list.get("data")
        .unwrap_or(&list)
        .as_array()
        .cloned()
        .unwrap_or_default()
}

/// A response with the upstream's status and those of its headers that are passed.
fn forwarded(head: &Parts, body: Body) -> Response {
    let mut response = Response::new(body);
    *response.status_mut() = head.status;
    *response.headers_mut() = routes::passed(&head.headers, routes::RESPONSE_HEADERS);
    response
}

async fn whole(upstream: &Upstream, mut body: Incoming, held: &mut Reservation) -> Result<Bytes, Failure> {
    let mut whole = BytesMut::new();
    while let Some(part) = upstream.next(&mut body).await? {
        if whole.len() + part.len() > WHOLE_BYTES_MAX {
            let message = format!(
                "the upstream server's response exceeds {} MiB",
                WHOLE_BYTES_MAX >> 20
            );
            return Err(Failure::new(Kind::Upstream, message));
        }
        held.set(whole.len() + part.len())?;
        whole.extend_from_slice(&part);
    }
    Ok(whole.freeze())
}

/// If the upstream fails midway, the client's connection is broken too, so that it cannot mistake a part for the whole.
fn streamed(upstream: Arc<Upstream>, body: Incoming, completion: Option<Completion>) -> Body {
    type State = Option<(Arc<Upstream>, Incoming, Option<Completion>)>;
    async fn next(state: State) -> Result<Option<(Bytes, State)>, Failure> {
        let Some((upstream, mut body, mut completion)) = state else {
            return Ok(None);
        };
        let Some(mut part) = upstream.next(&mut body).await? else {
            return Ok(completion.map(|completion| (completion.end(), None)));
        };
        if let Some(completion) = &mut completion {
            part = completion.events(&part);
        }
        Ok(Some((part, Some((upstream, body, completion)))))
    }
    Body::from_stream(stream::try_unfold(Some((upstream, body, completion)), next))
}
