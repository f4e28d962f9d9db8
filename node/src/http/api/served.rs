//! Feedback from real use: keeps what models answered, takes the truth, and serves the labelling page.

use axum::http::header::CACHE_CONTROL;
use axum::response::{Html, IntoResponse, Response};
use fieldmark_api::feedback::{
    AskServed, EraseRequests, ErasedRequests, FeedbackOutcome, ForgetServed, ForgottenServed, GiveFeedback,
    GiveTruth, Served, ServedPrediction, Truth, WaitingPrediction,
};
use fieldmark_ledger::catalogue;
use fieldmark_node_core::io::{Command, ServedCommand};
use fieldmark_node_core::served::{self, Prediction, view};
use fieldmark_pages as pages;
use fieldmark_protocol::machine::Read;
use fieldmark_protocol::{RecordId, ServedId};
use fieldmark_results::traffic::{Feedback, ServedOutput};

use super::extract::{Json, JsonResult, Query};
use super::served_input::{columns, shown_input};
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;
use crate::services::traffic;

/// Predictions of one answer, when none is asked for.
const LIMIT: usize = 50;
/// Most predictions of one answer.
const LIMIT_MAX: usize = 1_000;

/// Records the ground truth for one prediction.
#[utoipa::path(post, path = "/feedback", responses((status = OK, body = ServedPrediction), Failure))]
pub(crate) async fn feedback(
    handle: NodeHandle,
    Json(feedback): Json<GiveTruth>,
) -> JsonResult<ServedPrediction> {
    let request_id = feedback.request_id;
    let label = move |store: &dyn Read| match (feedback.right, feedback.truth.is_empty()) {
        (None, false) => spelled(store, &request_id, feedback.truth),
        (Some(right), true) => Ok(served::labels::Matched {
            is_mark: true,
            ..judged(store, &request_id, right)?.as_str().into()
        }),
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
    let kept = served::prediction(store, id)?.or(served::entry::member(store, id)?.into_iter().next());
    let model = kept
        .map(|kept| served::model(store, &kept.release))
        .transpose()?
        .flatten();
    let item = Feedback {
        label: Some(label.clone()),
        ..Feedback::default()
    };
    let matched = model.map_or(Ok(None), |model| traffic::label_of_item(&item, &model));
    Ok(matched
        .map_err(Failure::invalid)?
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

/// Erases requests with their inputs, responses, labels and ratings, also from the files of the store. Removes the snapshots of
/// traffic that no task uses; those that `GET /datasets` still lists may hold the requests.
#[utoipa::path(post, path = "/served/erase", responses((status = OK, body = ErasedRequests), Failure))]
pub(crate) async fn erase(
    handle: NodeHandle,
    Json(EraseRequests { ids }): Json<EraseRequests>,
) -> JsonResult<ErasedRequests> {
    let erased = traffic::erase(&handle, ids).await?;
    super::datasets::remove_idle_snapshots(&handle).await?;
    Ok(Json(erased))
}

/// The truth that stands for an answer being right or wrong.
fn judged(store: &dyn Read, id: &ServedId, is_right: bool) -> Result<String, Failure> {
    match served::prediction(store, id)? {
        Some(kept) if kept.output == ServedOutput::Value => Err(Failure::invalid(format!(
            "prediction {id} is not a class or a text; provide the correct value, or a rating"
        ))),
        Some(kept) if is_right && kept.is_unanswered => Err(Failure::invalid(format!(
            "the model did not respond to request {id}; provide the correct label"
        ))),
        Some(kept) if !kept.output.is_text() => Ok(if is_right { "correct" } else { "" }.to_owned()),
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
        correct: kept.correct(),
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
    traffic::catch_up(&handle).await?;
    super::read_with(&handle, move |node, store| {
        let models = ask.release.map(|name| named(store, &name)).transpose()?;
        let mut waiting = Vec::new();
        for mut kept in view::waiting(store, models.as_deref(), ask.order, limit)? {
            kept.input = shown_input(store, &kept)?;
            let (name, labels) = about(store, &kept.release)?;
            waiting.push(WaitingPrediction {
                output: kept.output,
                columns: columns(store, &node.runners, &kept)?,
                prediction: shown(kept),
                name,
                labels,
            });
        }
        let tallies = super::report::tallies(node, store)?;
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

/// Name and labels of a release.
fn about(store: &dyn Read, release: &RecordId) -> Result<(String, Vec<String>), Failure> {
    let model = served::model(store, release)?;
    Ok(model.map_or_else(
        || (release.short(), Vec::new()),
        |model| (model.title(), model.labels),
    ))
}

/// Deletes the predictions served before a given time, and the snapshots of traffic that no task uses.
#[utoipa::path(post, path = "/served/forget", responses((status = OK, body = ForgottenServed), Failure))]
pub(crate) async fn forget(
    handle: NodeHandle,
    Json(ForgetServed { before_ms }): Json<ForgetServed>,
) -> JsonResult<ForgottenServed> {
    let forgotten = traffic::prune(&handle, before_ms).await?;
    super::datasets::remove_idle_snapshots(&handle).await?;
    Ok(Json(ForgottenServed { forgotten }))
}

/// `GET /label`: the page, without any data.
pub(crate) async fn page() -> Response {
    let page = ([(CACHE_CONTROL, "no-store")], Html(pages::label().into_string()));
    super::pages::secured(page.into_response(), &pages::label_content_security_policy())
}
