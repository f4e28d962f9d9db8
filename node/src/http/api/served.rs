//! Feedback from real use: keeps what models answered, takes the truth, and serves the labelling page.

use std::collections::BTreeMap;

use axum::http::header::CACHE_CONTROL;
use axum::response::{Html, IntoResponse, Response};
use fieldmark_api::feedback::{
    AskServed, EraseRequests, ErasedRequests, FeedbackOutcome, ForgetServed, ForgottenServed, GiveFeedback,
    GiveTruth, ReleaseTally, Served, ServedPrediction, Tally, Truth, WaitingPrediction,
};
use fieldmark_fl::drift::Calibration;
use fieldmark_ledger::catalogue;
use fieldmark_node_core::io::{Command, Reply, ServedCommand};
use fieldmark_node_core::served::{self, INPUT_BYTES_MAX, NewRequest, Prediction, view};
use fieldmark_node_data::PersonKey;
use fieldmark_pages as pages;
use fieldmark_protocol::machine::Read;
use fieldmark_protocol::{RecordId, ServedId};
use fieldmark_results::traffic::{ID_BYTES_MAX, Recorded};
use fieldmark_spool::Keys;
use fieldmark_tensors::{Datatype, Tensor, packed};
use serde_json::{Value, json};

use super::extract::{Json, JsonResult, Query};
use crate::home::now_ms;
use crate::inference::drift;
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;
use crate::services::traffic::{self, Recordable, Request};

/// Predictions of one answer, when none is asked for.
const LIMIT: usize = 50;
/// Most predictions of one answer.
const LIMIT_MAX: usize = 1_000;

/// Stores the first `records` rows of a request before the model is asked, and returns their rows and ids. With the caller's id,
/// slice or person they are stored as a server's are.
pub(crate) async fn keep(
    handle: &NodeHandle,
    model: &Recordable,
    (inputs, records): (&[Tensor], usize),
    caller: Option<[Option<String>; 3]>,
) -> Result<Vec<(u16, ServedId)>, Failure> {
    let (rows, keeping) = (model.rows(inputs), handle.home.config.serving.keeping());
    let Some([id, slice, person]) = caller.filter(|_| keeping.inputs_max > 0) else {
        let request = |row| {
            let tensors = Recordable::row(inputs, row, rows);
            NewRequest {
                input: input_of(&tensors),
                exact: packed::encode(&tensors).unwrap_or_default(),
                outlying: model.bin(&tensors),
            }
        };
        let (release, requests) = (model.model().id, (0..rows.min(records)).map(request).collect());
        return match handle.command(ServedCommand::Serve { release, requests }).await? {
            Reply::Served(ids) => Ok((0..=u16::MAX).zip(ids).collect()),
            _ => Err(super::models::unexpected()),
        };
    };
    if [&id, &slice, &person]
        .into_iter()
        .flatten()
        .any(|text| text.is_empty() || text.len() > ID_BYTES_MAX)
    {
        return Err(Failure::invalid(format!(
            "an id, slice or person must have 1 to {ID_BYTES_MAX} bytes"
        )));
    }
    let id = id
        .map_or_else(fieldmark_spool::new_id, Ok)
        .map_err(|error| Failure::internal(error.to_string()))?;
    let request = Request {
        id: &id,
        slice: slice.as_deref(),
        at_ms: now_ms(),
        rate_ppm: keeping.rate.ppm(),
    };
    let mut samples = model.samples(&Keys::new(&handle.home.dataset_secret), request, inputs);
    // The other rows pad a fixed batch size.
    let real = u16::try_from(rows.min(records)).unwrap_or(u16::MAX);
    samples.retain(|sample| sample.row < real);
    let person = person.and_then(|person| PersonKey::new(&handle.home.dataset_secret).person(&person));
    for sample in &mut samples {
        (sample.rows, sample.person) = (real, person);
    }
    let stored = samples.iter().map(|sample| (sample.row, sample.id)).collect();
    let recorded = Recorded {
        models: vec![model.model().clone()],
        samples,
        ..Recorded::default()
    };
    handle.command(ServedCommand::Record(recorded)).await?;
    Ok(stored)
}

/// The numbers or texts of one row, by input name.
fn input_of(inputs: &[Tensor]) -> Value {
    let of = |tensor: &Tensor| {
        let texts = tensor.text_elements();
        if let Some(text) = texts.first().filter(|_| texts.len() == 1) {
            let text = String::from_utf8_lossy(text).into_owned();
            return Some((tensor.name.clone(), json!(text)));
        }
        let values = tensor.numbers();
        let values = Vec::from_iter(values.iter().map(|value| shortest(tensor.datatype, *value)));
        (!values.is_empty()).then(|| (tensor.name.clone(), json!(values)))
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
pub(crate) async fn feedback(
    handle: NodeHandle,
    Json(feedback): Json<GiveTruth>,
) -> JsonResult<ServedPrediction> {
    let request_id = feedback.request_id;
    let label = move |store: &dyn Read| match (feedback.right, feedback.truth.is_empty()) {
        (None, false) => spelled(store, &request_id, feedback.truth),
        (Some(right), true) => Ok(judged(store, &request_id, right)?.as_str().into()),
        _ => Err(Failure::invalid(
            "provide either the label or whether the response was correct",
        )),
    };
    let label = super::read(&handle, label).await?;
    let command = Command::Served(ServedCommand::Label(request_id, label, feedback.local));
    let labelled = handle.command(command).await?.value();
    Ok(Json(shown(labelled.ok_or_else(super::models::unexpected)?)))
}

/// A label as the model of a prediction spells it.
fn spelled(store: &dyn Read, id: &ServedId, label: String) -> Result<served::labels::Matched, Failure> {
    let model = served::prediction(store, id)?.map(|kept| served::model(store, &kept.release));
    let labels = model.transpose()?.flatten().map(|model| model.labels);
    Ok(labels
        .and_then(|labels| traffic::matching_class(&label, &labels, Default::default()))
        .unwrap_or_else(|| label.as_str().into()))
}

/// Records labels and ratings for requests, by the ids that their callers gave them. It can be repeated, and later feedback replaces
/// earlier feedback.
#[utoipa::path(post, path = "/served/labels", responses((status = OK, body = FeedbackOutcome), Failure))]
pub(crate) async fn labels(
    handle: NodeHandle,
    Json(GiveFeedback { items }): Json<GiveFeedback>,
) -> JsonResult<FeedbackOutcome> {
    Ok(Json(traffic::give(&handle, items).await?))
}

/// Erases requests with their inputs, responses, labels and ratings, also from the files of the store.
#[utoipa::path(post, path = "/served/erase", responses((status = OK, body = ErasedRequests), Failure))]
pub(crate) async fn erase(
    handle: NodeHandle,
    Json(EraseRequests { ids }): Json<EraseRequests>,
) -> JsonResult<ErasedRequests> {
    Ok(Json(traffic::erase(&handle, ids).await?))
}

/// The truth that stands for an answer being right or wrong.
fn judged(store: &dyn Read, id: &ServedId, is_right: bool) -> Result<String, Failure> {
    match served::prediction(store, id)? {
        Some(kept) if is_right && kept.is_unanswered => Err(Failure::invalid(format!(
            "the model did not respond to request {id}; provide the correct label"
        ))),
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
        enters: kept.enters,
        truth: kept.truth.map(|truth| Truth {
            label: truth.label,
            at_ms: truth.at_ms,
            local: truth.local,
        }),
        row: kept
            .origin
            .as_ref()
            .filter(|origin| origin.rows > 1)
            .map(|origin| origin.row),
        id: kept.origin.map(|origin| origin.id),
        slice: kept.slice,
    }
}

/// Lists unlabelled predictions, and the number of labelled predictions per release.
#[utoipa::path(get, path = "/served", params(AskServed), responses((status = OK, body = Served), Failure))]
pub(crate) async fn list(handle: NodeHandle, Query(ask): Query<AskServed>) -> JsonResult<Served> {
    let limit = ask.limit.unwrap_or(LIMIT).min(LIMIT_MAX);
    let runners = std::sync::Arc::clone(&handle.runners);
    traffic::catch_up(&handle).await?;
    super::read(&handle, move |store| {
        let models = ask.release.map(|name| named(store, &name)).transpose()?;
        let mut waiting = Vec::new();
        for mut kept in view::waiting(store, models.as_deref(), ask.order, limit)? {
            kept.input = shown_input(store, &kept)?;
            let (name, labels) = about(store, &kept.release)?;
            waiting.push(WaitingPrediction {
                prediction: shown(kept),
                name,
                labels,
            });
        }
        let mut counted: BTreeMap<RecordId, (Tally, Calibration, Option<Vec<String>>)> = BTreeMap::new();
        view::each(store, |kept| {
            let (tally, calibration, labels) = counted.entry(kept.release).or_default();
            if labels.is_none() {
                *labels = served::model(store, &kept.release)?.map(|model| model.labels);
            }
            view::count(tally, &kept);
            drift::add_to_calibration(calibration, &kept, labels.as_deref().unwrap_or_default());
            Ok(())
        })?;
        let mut tallies = Vec::new();
        for (release, (tally, live, _)) in counted {
            let (name, _) = about(store, &release)?;
            let reference = runners
                .release(release)
                .ok()
                .and_then(|of| runners.reference(&of));
            tallies.push(ReleaseTally {
                release,
                name,
                tally,
                calibration: drift::calibration(&live, reference.as_ref()),
            });
        }
        Ok(Json(Served { waiting, tallies }))
    })
    .await
}

/// The served models of this name, and the release that it refers to.
fn named(store: &dyn Read, name: &str) -> Result<Vec<RecordId>, Failure> {
    let mut models = served::traffic::models(store)?;
    models.retain(|model| served::report::is_named(model, name));
    let release = match catalogue::resolve(store, name) {
        Err(_) if !models.is_empty() => None,
        release => Some(release?),
    };
    Ok(models.iter().map(|model| model.id).chain(release).collect())
}

/// The input of a prediction, if it is still stored and small enough to show.
pub(crate) fn shown_input(store: &dyn Read, kept: &Prediction) -> Result<Option<Value>, Failure> {
    if kept.input.is_some() {
        return Ok(kept.input.clone());
    }
    let input = served::traffic::input(store, kept)?.and_then(|bytes| packed::decode(bytes.into()).ok());
    let small = input.filter(|tensors| {
        let bytes = tensors.iter().map(|tensor| tensor.elements.bytes());
        bytes.sum::<usize>() <= INPUT_BYTES_MAX
    });
    let shown = small.map(|tensors| input_of(&tensors));
    Ok(shown.filter(|shown| shown.to_string().len() <= INPUT_BYTES_MAX))
}

/// Name and labels of a release.
fn about(store: &dyn Read, release: &RecordId) -> Result<(String, Vec<String>), Failure> {
    let model = served::model(store, release)?;
    Ok(model.map_or_else(
        || (release.short(), Vec::new()),
        |model| (model.title(), model.labels),
    ))
}

/// Deletes the predictions served before a given time.
#[utoipa::path(post, path = "/served/forget", responses((status = OK, body = ForgottenServed), Failure))]
pub(crate) async fn forget(
    handle: NodeHandle,
    Json(ForgetServed { before_ms }): Json<ForgetServed>,
) -> JsonResult<ForgottenServed> {
    let forgotten = traffic::prune(&handle, before_ms).await?;
    Ok(Json(ForgottenServed { forgotten }))
}

/// `GET /label`: the page, without any data.
pub(crate) async fn page() -> Response {
    let page = ([(CACHE_CONTROL, "no-store")], Html(pages::label().into_string()));
    super::pages::secured(page.into_response(), &pages::label_content_security_policy())
}
