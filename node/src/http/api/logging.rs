//! Predictions that a model made elsewhere.

use axum::extract::rejection::BytesRejection;
use bytes::Bytes;
use fieldmark_spool::Content;

use super::extract::{Json, JsonResult};
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;
use crate::services::traffic::log::{self, LogOutcome};

type Upload = Result<Bytes, BytesRejection>;

/// Stores logged predictions. The body is that of `POST /v1/predictions`. It can be repeated.
#[utoipa::path(post, path = "/served/predictions", request_body = Object, responses((status = OK, body = LogOutcome), Failure))]
pub(crate) async fn predictions(handle: NodeHandle, body: Upload) -> JsonResult<LogOutcome> {
    Ok(Json(log::json::store(&handle, received(body)?).await?))
}

/// Stores a batch of a prediction log, in the format of the spool's files. It can be repeated.
#[utoipa::path(
    post, path = "/served/log", request_body(content = String, content_type = "application/octet-stream"),
    responses((status = OK, body = LogOutcome), Failure)
)]
pub(crate) async fn batch(handle: NodeHandle, body: Upload) -> JsonResult<LogOutcome> {
    let body = received(body)?;
    let content = super::blocking(move || Content::decode(&body).map_err(Failure::invalid)).await?;
    Ok(Json(log::store(&handle, content).await?))
}

fn received(body: Upload) -> Result<Bytes, Failure> {
    body.map_err(|rejection| Failure::new(rejection.status(), "invalid", rejection.body_text()))
}
