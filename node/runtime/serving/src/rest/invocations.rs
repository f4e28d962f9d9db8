//! `POST /invocations`: predictions for rows with named columns, in the forms of MLflow and pandas.

mod rows;

use std::time::Instant;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::HeaderValue;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use serde_json::json;
use tracing::Instrument as _;

use super::answer::Pieces;
use super::body::Reader;
use super::infer::UNKNOWN_CATEGORIES;
use super::{Target, destination, off_thread, traceparent};
use crate::options::Shared;
use crate::{Failure, Kind, Lease, Tag, Task};

/// The memory that parsing a body may take, for each of its bytes.
const EXPANSION: usize = 16;

/// `POST /invocations`, for the only table model of a server.
pub(super) async fn any(State(shared): State<Shared>, request: Request) -> Response {
    let lease = match destination::names(&shared.repository, Some(Task::Rows)).as_slice() {
        [only] => shared.repository.lease(only, None),
        [] => Err(Failure::not_found(
            "this server has no model that names its columns",
        )),
        names => Err(Failure::not_found(format!(
            "this server has several table models; use /v2/models/NAME/invocations with one of {}",
            names.join(", ")
        ))),
    };
    traced(shared, lease, request).await
}

/// `POST /v2/models/{model}[/versions/{version}]/invocations`
pub(super) async fn named(State(shared): State<Shared>, target: Target, request: Request) -> Response {
    let lease = shared.repository.lease(&target.model, target.version.as_deref());
    traced(shared, lease, request).await
}

async fn traced(shared: Shared, lease: Result<Lease, Failure>, request: Request) -> Response {
    let lease = match lease {
        Ok(lease) => lease,
        Err(failure) => return failure.into_response(),
    };
    let servable = lease.model().servable();
    let span = tracing::info_span!(
        "infer",
        model = servable.name,
        version = servable.version,
        request_id = tracing::field::Empty,
        traceparent = traceparent(request.headers()),
        status = tracing::field::Empty
    );
    let mut tag = None;
    let answered = Box::pin(answer(&shared, &lease, request, &mut tag).instrument(span.clone())).await;
    let mut response = answered.unwrap_or_else(IntoResponse::into_response);
    if let Some(tag) = tag {
        span.record("request_id", tag.id.as_str());
        tag.write_to(response.headers_mut());
    }
    span.record("status", response.status().as_u16());
    response
}

/// Sets `tag` as soon as the request has one, so that a failure returns the id too.
async fn answer(
    shared: &Shared,
    lease: &Lease,
    request: Request,
    tag: &mut Option<Tag>,
) -> Result<Response, Failure> {
    let (model, (parts, body)) = (lease.model(), request.into_parts());
    let name = &model.servable().name;
    let table = model.servable().table().ok_or_else(|| {
        Failure::invalid(format_args!(
            "model '{name}' does not name its columns; use /v2/models/{name}/infer"
        ))
    })?;
    super::body::check_type(&parts.headers, &["application/json"])?;
    let mut reader = Reader::new(shared, &parts.headers, body)?;
    let (json, mut held, arrived) = (reader.rest().await?, reader.lend(), Instant::now());
    held.set(
        json.len()
            .saturating_mul(EXPANSION)
            .min(shared.options.bodies_bytes_max / 2),
    )?;
    let (own, bytes) = (table.clone(), json.len());
    let prepare = move || {
        let (mut request, cells) = rows::parse(&*own, &json)?;
        let rows = cells.len() / own.columns().len().max(1);
        held.set(json.len() * 2 + crate::table::memory(rows, own.columns().len())?)?;
        let (inputs, unknown) = own.inputs(cells)?;
        request.inputs.extend(inputs);
        Ok((request, rows, unknown, held))
    };
    let prepared = off_thread(bytes.saturating_mul(8), prepare).await?;
    let (mut request, rows, unknown, mut held) =
        prepared.map_err(|failure| model.refused(failure, arrived))?;
    *tag = shared.tag_request(model.servable(), &mut request, &parts.headers)?;
    let answer = model.answer_tagged(request, arrived, tag.as_ref()).await;
    let answer = answer.map_err(|failure| unknown.explain(failure))?;
    let write = move || {
        let mut fields = table.predictions(&answer.outputs, rows)?;
        let mut add = |name: &str, value| fields.insert(name.to_owned(), value);
        add("model_name", json!(answer.model));
        add("model_version", json!(answer.version));
        if !answer.id.is_empty() {
            add("id", json!(answer.id));
        }
        if unknown.count > 0 {
            add("warnings", json!(unknown.warnings));
        }
        let body =
            serde_json::to_vec(&fields).map_err(|error| Failure::new(Kind::Internal, error.to_string()))?;
        held.set(body.len())?;
        let mut response = Response::new(Body::new(Pieces::new([body.into()], held)));
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        if unknown.count > 0 {
            headers.insert(UNKNOWN_CATEGORIES, unknown.count.into());
        }
        Ok(response)
    };
    off_thread(bytes, write).await?
}
