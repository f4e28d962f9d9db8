//! `POST /v1/feedback`: labels and ratings for recorded requests.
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

use super::body::Reader;
use super::off_thread;
use super::openai::Refused;
use crate::options::Shared;
use crate::upstream::blocking;
use crate::{Failure, Kind};

/// The most items of one request.
const ITEMS_MAX: usize = 100_000;
/// The longest item, in bytes: room for the longest label with every byte escaped.
const ITEM_BYTES_MAX: usize = 512 << 10;

/// Responds with 200 if the node has stored the feedback, and with 202 if it is queued for the node.
pub(super) async fn feedback(
    State(shared): State<Shared>,
    request: Request,
) -> Result<(StatusCode, Json<FeedbackOutcome>), Refused> {
    let off = || Failure::not_found("this server does not record requests; start it with --feedback");
    let store = shared.options.feedback.clone().ok_or_else(off)?;
    let (parts, body) = request.into_parts();
    let mut reader = Reader::new(&shared, &parts.headers, body)?;
    let (body, held) = (reader.rest().await?, reader.lend());
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    let at_ms = u64::try_from(now.as_millis()).unwrap_or(u64::MAX);
    let turn = Arc::clone(&shared.labelling).acquire_owned().await;
    let turn = turn.map_err(|_| Failure::new(Kind::Internal, "the request was interrupted"))?;
    let is_array = body.trim_ascii_start().starts_with(b"[");
    let (items, mut outcome) = off_thread(body.len(), move || parse(&body, at_ms)).await??;
    if !items.is_empty() {
        let stored = blocking(move || {
            let _held = (held, turn);
            store.store(items)
        });
        outcome.merge(stored.await?);
    }
    if let Some(reason) = outcome.rejected_ids.values().next().filter(|_| !is_array) {
        return Err(Failure::invalid(format_args!("invalid feedback: {reason}")).into());
    }
    let status = if outcome.queued > 0 {
        StatusCode::ACCEPTED
    } else {
        StatusCode::OK
    };
    Ok((status, Json(outcome)))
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
