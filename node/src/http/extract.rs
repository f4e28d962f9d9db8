//! Extractors whose rejections are this API's failures, not plain text. Their names are those that the document of the API
//! is made by.

use std::error::Error as _;

use axum::extract::rejection::{JsonRejection, PathRejection, QueryRejection};
use axum::extract::{FromRequest, FromRequestParts, Request};
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;

impl FromRequestParts<Self> for NodeHandle {
    type Rejection = Failure;

    async fn from_request_parts(_: &mut Parts, handle: &Self) -> Result<Self, Failure> {
        Ok(handle.clone())
    }
}

/// The result of a handler that responds with JSON.
pub(crate) type JsonResult<T> = Result<Json<T>, Failure>;

/// JSON, as the body of a request or of an answer.
#[derive(Debug)]
pub(crate) struct Json<T>(pub(crate) T);

impl<S: Send + Sync, T: DeserializeOwned> FromRequest<S> for Json<T> {
    type Rejection = Failure;

    async fn from_request(request: Request, state: &S) -> Result<Self, Failure> {
        let axum::Json(value) = axum::Json::from_request(request, state).await?;
        Ok(Self(value))
    }
}

impl<T: Serialize> IntoResponse for Json<T> {
    fn into_response(self) -> Response {
        axum::Json(self.0).into_response()
    }
}

/// Query parameters.
#[derive(Debug)]
pub(crate) struct Query<T>(pub(crate) T);

impl<S: Send + Sync, T: DeserializeOwned> FromRequestParts<S> for Query<T> {
    type Rejection = Failure;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Failure> {
        let axum::extract::Query(value) = axum::extract::Query::from_request_parts(parts, state).await?;
        Ok(Self(value))
    }
}

/// A part of the path, percent-decoded.
#[derive(Debug)]
pub(crate) struct Path<T>(pub(crate) T);

impl<S: Send + Sync, T: DeserializeOwned + Send> FromRequestParts<S> for Path<T> {
    type Rejection = Failure;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Failure> {
        let axum::extract::Path(value) = axum::extract::Path::from_request_parts(parts, state).await?;
        Ok(Self(value))
    }
}

impl From<JsonRejection> for Failure {
    fn from(rejection: JsonRejection) -> Self {
        let told = match &rejection {
            // The field and what is wrong with it; people who typed the value at a prompt know of no body or line.
            JsonRejection::JsonDataError(error) => error.source().map(ToString::to_string),
            _ => None,
        };
        let told = told.map(|text| match text.rsplit_once(" at line ") {
            Some((what, _)) => what.to_owned(),
            None => text,
        });
        let message = told.unwrap_or_else(|| rejection.body_text());
        Self::new(rejection.status(), "invalid", message)
    }
}

impl From<QueryRejection> for Failure {
    fn from(rejection: QueryRejection) -> Self {
        Self::new(rejection.status(), "invalid", rejection.body_text())
    }
}

impl From<PathRejection> for Failure {
    fn from(rejection: PathRejection) -> Self {
        Self::new(rejection.status(), "invalid", rejection.body_text())
    }
}
