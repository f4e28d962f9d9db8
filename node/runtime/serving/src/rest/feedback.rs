//! `POST /v1/feedback` and `POST /v1/predictions`: uploads of labels, ratings and logged predictions.
//!
//! Any content type is accepted, because `curl -d` declares a form. A web page cannot exploit that: browsers send `Origin` with
//! every POST, and the guard checks it.

use std::sync::Arc;
use std::time::SystemTime;

use axum::Json;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use fieldmark_results::traffic::{Feedback, FeedbackOutcome};
use serde::de::{self, Deserializer as _, SeqAccess, Visitor};
use serde_json::Value;
use serde_json::value::RawValue;
use tokio::sync::OwnedSemaphorePermit;

use super::body::Reader;
use super::openai::Refused;
use crate::memory::Reservation;
use crate::options::Shared;
use crate::upstream::blocking;
use crate::{Failure, FeedbackStore, Kind, Repository, ServerOptions};

/// The most items of one request.
const ITEMS_MAX: usize = 100_000;
/// The longest item, in bytes: room for the longest label with every byte escaped.
const ITEM_BYTES_MAX: usize = 512 << 10;

/// Reads uploads within a server's limits on size, memory, time and concurrency. A node's listener uses it too.
#[derive(Debug, Clone)]
pub struct Uploads(Shared);

/// An upload's share of those limits, to be held until it is stored.
#[derive(Debug)]
pub struct Permit {
    _held: (Reservation, OwnedSemaphorePermit),
}

impl Uploads {
    /// With the limits of `options`.
    #[must_use]
    pub fn new(options: &ServerOptions) -> Self {
        Self(Shared::new(Repository::new(None), options.clone()))
    }

    /// Reads a body, and passes it to `parse` on a thread that may block.
    ///
    /// # Errors
    /// If the body exceeds a limit, and those of `parse`.
    pub async fn receive<T: Send + 'static>(
        &self,
        request: Request,
        parse: impl FnOnce(&[u8]) -> Result<T, Failure> + Send + 'static,
    ) -> Result<(T, Permit), Failure> {
        let (parts, body) = request.into_parts();
        let mut reader = Reader::new(&self.0, &parts.headers, body)?;
        let (body, held) = (reader.rest().await?, reader.lend());
        let turn = Arc::clone(&self.0.labelling).acquire_owned().await;
        let turn = turn.map_err(|_| Failure::new(Kind::Internal, "the request was interrupted"))?;
        blocking(move || Ok((parse(&body)?, Permit { _held: (held, turn) }))).await
    }

    /// Reads labels and ratings, and passes the valid ones to `store`.
    ///
    /// # Errors
    /// If the body is invalid or is a single item that is rejected, and those of `store`.
    pub async fn feedback<F: Future<Output = Result<FeedbackOutcome, Failure>>>(
        &self,
        request: Request,
        store: impl FnOnce(Vec<Feedback>, Permit) -> F,
    ) -> Result<FeedbackOutcome, Failure> {
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let at_ms = u64::try_from(now.as_millis()).unwrap_or(u64::MAX);
        let read = move |body: &[u8]| Ok((parse(body, at_ms)?, body.trim_ascii_start().starts_with(b"[")));
        let (((items, mut outcome), is_array), permit) = self.receive(request, read).await?;
        if !items.is_empty() {
            outcome.merge(store(items, permit).await?);
        }
        match outcome.rejected_ids.values().next().filter(|_| !is_array) {
            Some(reason) => Err(Failure::invalid(format_args!("invalid feedback: {reason}"))),
            None => Ok(outcome),
        }
    }
}

/// Responds with 200 if the node has stored the feedback, and with 202 if it is queued for the node.
pub(super) async fn feedback(
    State(shared): State<Shared>,
    request: Request,
) -> Result<(StatusCode, Json<FeedbackOutcome>), Refused> {
    let store = store_of(&shared)?;
    let store = |items, permit| {
        blocking(move || {
            let _permit = permit;
            store.store(items)
        })
    };
    let outcome = Uploads(shared).feedback(request, store).await?;
    Ok((status(outcome.queued), Json(outcome)))
}

/// The same for logged predictions.
pub(super) async fn predictions(
    State(shared): State<Shared>,
    request: Request,
) -> Result<(StatusCode, Json<Value>), Refused> {
    let store = store_of(&shared)?;
    let (outcome, _) = Uploads(shared)
        .receive(request, move |body| store.log(body))
        .await?;
    let queued = outcome.get("queued").and_then(Value::as_u64);
    Ok((status(queued.unwrap_or(0)), Json(outcome)))
}

fn status(queued: u64) -> StatusCode {
    if queued > 0 {
        StatusCode::ACCEPTED
    } else {
        StatusCode::OK
    }
}

fn store_of(shared: &Shared) -> Result<Arc<dyn FeedbackStore>, Failure> {
    let off = || Failure::not_found("this server does not record requests; start it with --feedback");
    shared.options.feedback.clone().ok_or_else(off)
}

/// The valid items, and an outcome that lists the others.
fn parse(body: &[u8], at_ms: u64) -> Result<(Vec<Feedback>, FeedbackOutcome), Failure> {
    let invalid = |error: serde_json::Error| {
        Failure::invalid(format_args!(
            "invalid feedback: {error}; send JSON such as {{\"id\": \"ticket-4711\", \"label\": \"refund\"}}, or an array of such \
             objects"
        ))
    };
    let mut outcome = FeedbackOutcome::default();
    if !body.trim_ascii_start().starts_with(b"[") {
        let item = item(serde_json::from_slice(body).map_err(invalid)?, at_ms);
        let item =
            item.map_err(|(_, reason)| Failure::invalid(format_args!("invalid feedback: {reason}")))?;
        return Ok((vec![item], outcome));
    }
    let mut json = serde_json::Deserializer::from_slice(body);
    let raw = json.deserialize_seq(Items).map_err(invalid)?;
    json.end().map_err(invalid)?;
    let mut items = Vec::with_capacity(raw.len());
    for (index, raw) in raw.into_iter().enumerate() {
        match item(raw, at_ms) {
            Ok(item) => items.push(item),
            Err((id, reason)) => outcome.add_rejected(&id.unwrap_or_else(|| format!("[{index}]")), reason),
        }
    }
    Ok((items, outcome))
}

/// One item, or its id and what is wrong with it.
fn item(raw: &RawValue, at_ms: u64) -> Result<Feedback, (Option<String>, String)> {
    if raw.get().len() > ITEM_BYTES_MAX {
        return Err((None, format!("an item must have at most {ITEM_BYTES_MAX} bytes")));
    }
    let value: Value = serde_json::from_str(raw.get()).map_err(|error| (None, error.to_string()))?;
    Feedback::from_json(&value, at_ms).map_err(|reason| match value.get("id") {
        Some(Value::String(id)) if !id.is_empty() => (Some(id.clone()), reason),
        Some(Value::Number(id)) => (Some(id.to_string()), reason),
        _ => (None, reason),
    })
}

/// Splits an array into its items without building them, which would take many times the size of the body.
struct Items;

impl<'de> Visitor<'de> for Items {
    type Value = Vec<&'de RawValue>;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("an array")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut array: A) -> Result<Self::Value, A::Error> {
        let mut items = Vec::new();
        while let Some(item) = array.next_element()? {
            if items.len() == ITEMS_MAX {
                return Err(de::Error::custom(format_args!(
                    "more than {ITEMS_MAX} items in one request"
                )));
            }
            items.push(item);
        }
        Ok(items)
    }
}
