//! Feedback from real use: keeps what models answered, takes the truth, and serves the labelling page.

use axum::extract::State;
use axum::http::HeaderValue;
use axum::http::header::{CACHE_CONTROL, CONTENT_SECURITY_POLICY, REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS};
use axum::response::{Html, IntoResponse, Response};
use fieldmark_api::feedback::{
    AskServed, EntersWindow, ForgetServed, ForgottenServed, GiveTruth, ReleaseTally, Served,
    ServedPrediction, Truth, WaitingPrediction,
};
use fieldmark_ledger::catalogue;
use fieldmark_node_core::io::{Command, Reply};
use fieldmark_node_core::served::view;
use fieldmark_node_core::served::{self, INPUT_BYTES_MAX, NewPrediction, Prediction};
use fieldmark_pages as pages;
use fieldmark_prediction::{Decoder, Signature};
use fieldmark_protocol::machine::Read;
use fieldmark_protocol::{RecordId, ServedId};
use fieldmark_tensors::{Datatype, Tensor, packed};
use serde_json::{Value, json};

use super::extract::{Json, Query};
use super::failure::Failure;
use crate::handle::NodeHandle;
use crate::runners::Inferred;
use crate::{drift, evaluate};

/// Predictions of one answer, when none is asked for.
const LIMIT: usize = 50;
/// Most predictions of one answer.
const LIMIT_MAX: usize = 1_000;

/// Keeps the answers of a classifier or a language model about the first `records` rows and returns their ids; none for other
/// models.
pub(super) async fn keep(
    handle: &NodeHandle,
    (id, signature): (RecordId, &Signature),
    (inputs, records): (&[Tensor], usize),
    inferred: &Inferred,
) -> Result<Vec<ServedId>, Failure> {
    let mut answers = answers(signature, inputs, inferred).unwrap_or_default();
    answers.truncate(records);
    if answers.is_empty() {
        return Ok(Vec::new());
    }
    let command = Command::Serve { release: id, answers };
    match handle.command(command).await? {
        Reply::Served(ids) => Ok(ids),
        _ => Err(super::models::unexpected()),
    }
}

/// One answer for each row; `None` when the model gave neither words nor a probability for each of its labels.
fn answers(signature: &Signature, inputs: &[Tensor], inferred: &Inferred) -> Option<Vec<NewPrediction>> {
    let decoder = if signature.answers_in_words() {
        Decoder::Text
    } else {
        Decoder::of(signature)
    };
    if decoder != Decoder::Text && (signature.labels.is_empty() || !decoder.has_probabilities()) {
        return None;
    }
    let kept = |prediction| match prediction {
        fieldmark_prediction::Prediction::Text(text) => Some((Vec::new(), Some(text))),
        fieldmark_prediction::Prediction::Class(_, scores) => Some((scores.probabilities()?, None)),
        _ => None,
    };
    let decoded = decoder.decode(&inferred.outputs, 1).ok()?;
    let said: Vec<(Vec<f32>, Option<String>)> = decoded.into_iter().map(kept).collect::<Option<_>>()?;
    let rows = said.len();
    let answer = |(row, (probabilities, text))| NewPrediction {
        input: input_of(inputs, row, rows),
        exact: packed::encode(&record(inputs, row, rows)).unwrap_or_default(),
        probabilities,
        text,
        outlying: inferred.bins.get(row).copied().flatten(),
    };
    Some(said.into_iter().enumerate().map(answer).collect())
}

/// The inputs of one record: its row of those that have one for each.
fn record(inputs: &[Tensor], row: usize, rows: usize) -> Vec<Tensor> {
    let of = |tensor: &Tensor| {
        let is_apart = tensor
            .shape
            .first()
            .is_some_and(|first| usize::try_from(*first) == Ok(rows));
        let part = is_apart.then(|| tensor.rows(row, row + 1)).flatten();
        part.unwrap_or_else(|| tensor.clone())
    };
    inputs.iter().map(of).collect()
}

/// The numbers or texts of one row, by input name.
fn input_of(inputs: &[Tensor], row: usize, rows: usize) -> Value {
    let of = |tensor: &Tensor| {
        let texts = tensor.text_elements();
        if let Some(text) = texts.get(row).filter(|_| texts.len() == rows) {
            let text = String::from_utf8_lossy(text).into_owned();
            return Some((tensor.name.clone(), json!(text)));
        }
        let values = tensor.numbers();
        let width = values.len().checked_div(rows).filter(|width| *width > 0)?;
        let part = values.chunks_exact(width).nth(row)?;
        let part: Vec<Value> = part
            .iter()
            .map(|value| shortest(tensor.datatype, *value))
            .collect();
        Some((tensor.name.clone(), json!(part)))
    };
    Value::Object(inputs.iter().filter_map(of).collect())
}

/// A number with as many digits as its datatype tells apart.
fn shortest(datatype: Datatype, value: f64) -> Value {
    #[expect(clippy::cast_possible_truncation, reason = "it had single precision before")]
    let single = value as f32;
    if datatype == Datatype::Fp32 {
        json!(single)
    } else {
        json!(value)
    }
}

/// Records the ground truth for one prediction.
#[utoipa::path(post, path = "/feedback", responses((status = OK, body = ServedPrediction), Failure))]
pub(super) async fn feedback(
    State(handle): State<NodeHandle>,
    Json(feedback): Json<GiveTruth>,
) -> Result<Json<ServedPrediction>, Failure> {
    let request_id = feedback.request_id;
    let label = match (feedback.right, feedback.truth.is_empty()) {
        (None, false) => feedback.truth,
        (Some(right), true) => super::read(&handle, move |store| judged(store, &request_id, right)).await?,
        _ => {
            return Err(Failure::invalid(
                "provide either the label or whether the response was correct",
            ));
        }
    };
    let command = Command::Label {
        request_id,
        label,
        local: feedback.local,
    };
    match handle.command(command).await? {
        Reply::Labelled(kept) => Ok(Json(shown(*kept))),
        _ => Err(super::models::unexpected()),
    }
}

/// The truth that stands for an answer being right or wrong.
fn judged(store: &dyn Read, id: &ServedId, is_right: bool) -> Result<String, Failure> {
    match served::prediction(store, id)? {
        Some(kept) if is_right => Ok(kept.answer),
        Some(kept) if !kept.is_free_text => Err(Failure::invalid(format!(
            "the model of prediction {id} has class labels; provide the correct label"
        ))),
        // The core tells of a prediction that is not kept.
        _ => Ok(String::new()),
    }
}

/// A prediction as it is kept, for whoever asks.
fn shown(kept: Prediction) -> ServedPrediction {
    ServedPrediction {
        request_id: kept.request_id,
        release: kept.release,
        at_ms: kept.at_ms,
        answer: kept.answer,
        probabilities: kept.probabilities,
        input: kept.input,
        outlying: kept.outlying,
        rate: kept.rate.ppm(),
        counted: kept.counted,
        enters: kept.enters.map(|entry| EntersWindow {
            dataset: entry.dataset,
            window: entry.window,
            closes_at_ms: entry.closes_at_ms,
            too_large: entry.too_large,
        }),
        truth: kept.truth.map(|truth| Truth {
            label: truth.label,
            at_ms: truth.at_ms,
            local: truth.local,
        }),
    }
}

/// Lists unlabelled predictions, and the number of labelled predictions per release.
#[utoipa::path(get, path = "/served", params(AskServed), responses((status = OK, body = Served), Failure))]
pub(super) async fn list(
    State(handle): State<NodeHandle>,
    Query(ask): Query<AskServed>,
) -> Result<Json<Served>, Failure> {
    let limit = ask.limit.unwrap_or(LIMIT).min(LIMIT_MAX);
    let runners = std::sync::Arc::clone(&handle.runners);
    super::read(&handle, move |store| {
        let release = ask
            .release
            .map(|text| catalogue::resolve(store, &text))
            .transpose()?;
        let mut waiting = Vec::new();
        for mut kept in view::waiting(store, release.as_ref(), ask.order, limit)? {
            if kept.input.is_none() {
                kept.input = kept_for_window(store, &kept.request_id)?;
            }
            let (name, labels) = about(store, &kept.release)?;
            waiting.push(WaitingPrediction {
                prediction: shown(kept),
                name,
                labels,
            });
        }
        let mut tallies = Vec::new();
        for (release, tally) in view::tallies(store)? {
            let (name, _) = about(store, &release)?;
            let reference = runners
                .release(release)
                .ok()
                .and_then(|of| runners.reference(&of));
            let served = view::predictions(store, Some(&release))?;
            tallies.push(ReleaseTally {
                release,
                name,
                tally,
                calibration: drift::calibration(&served, reference.as_ref()),
            });
        }
        Ok(Json(Served { waiting, tallies }))
    })
    .await
}

/// The input of a prediction that enters a feedback window, where it is small enough to look at: others that were
/// served since do not take it from whoever labels.
pub(super) fn kept_for_window(store: &dyn Read, id: &ServedId) -> Result<Option<Value>, Failure> {
    let input = evaluate::kept_input(store, id)?;
    let small = input.filter(|tensors| {
        let bytes = tensors.iter().map(|tensor| tensor.elements.bytes());
        bytes.sum::<usize>() <= INPUT_BYTES_MAX
    });
    let shown = small.map(|tensors| input_of(&tensors, 0, 1));
    Ok(shown.filter(|shown| shown.to_string().len() <= INPUT_BYTES_MAX))
}

/// Name and labels of a release.
fn about(store: &dyn Read, release: &RecordId) -> Result<(String, Vec<String>), Failure> {
    let view = catalogue::release(store, release)?;
    Ok(view.map_or_else(
        || (release.short(), Vec::new()),
        |view| (view.label(), view.release.labels),
    ))
}

/// Deletes the predictions served before a given time.
#[utoipa::path(post, path = "/served/forget", responses((status = OK, body = ForgottenServed), Failure))]
pub(super) async fn forget(
    State(handle): State<NodeHandle>,
    Json(ForgetServed { before_ms }): Json<ForgetServed>,
) -> Result<Json<ForgottenServed>, Failure> {
    match handle.command(Command::Forget { before_ms }).await? {
        Reply::Forgotten(count) => Ok(Json(ForgottenServed { forgotten: count })),
        _ => Err(super::models::unexpected()),
    }
}

/// `GET /label`: the page, without any data.
pub(super) async fn page() -> Response {
    let mut response = Html(pages::label().into_string()).into_response();
    let headers = response.headers_mut();
    if let Ok(policy) = HeaderValue::from_str(&pages::label_content_security_policy()) {
        headers.insert(CONTENT_SECURITY_POLICY, policy);
    }
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert(REFERRER_POLICY, HeaderValue::from_static("no-referrer"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}
