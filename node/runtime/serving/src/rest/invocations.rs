//! `POST /invocations`: predictions for rows and texts, in the forms of MLflow and pandas.

mod forms;
mod json;
mod response;
mod rows;
#[cfg(test)]
mod tests;

use std::time::Instant;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::HeaderValue;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use serde_json::{Map, json};
use tracing::Instrument as _;

use super::answer::Pieces;
use super::body::Reader;
use super::infer::UNKNOWN_CATEGORIES;
use super::{Target, destination, off_thread, traceparent};
use crate::options::Shared;
use crate::outputs::{self, Encoding};
use crate::{Failure, Lease, Table, Tag, Task, Tensor, UnknownCategories, persons};

/// The memory that parsing a body may take, for each of its bytes.
const EXPANSION: usize = 16;
const CSV: &str = "text/csv";

/// `POST /invocations`, for the only model with column names, or else the only one that takes rows.
pub(super) async fn any(State(shared): State<Shared>, request: Request) -> Response {
    let repository = &shared.repository;
    let mut names = destination::names(repository, Some(Task::Rows));
    if names.is_empty() {
        let takes_rows = |lease: Lease| lease.model().servable().rows().is_some();
        names = repository.index().into_iter().map(|listed| listed.name).collect();
        names.dedup();
        names.retain(|name| repository.lease(name, None).is_ok_and(takes_rows));
    }
    let lease = match names.as_slice() {
        [only] => repository.lease(only, None),
        [] => Err(Failure::not_found(
            "this server has no model that takes rows or texts",
        )),
        names => Err(Failure::not_found(format!(
            "this server has several table models; use /v2/models/NAME/invocations with one of {}",
            names.join(", ")
        ))),
    };
    traced(shared, lease, request).await
}

/// `GET /version`. MLflow's server returns its own version as bare text.
pub(super) async fn version() -> &'static str {
    crate::SERVER_VERSION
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
    let table = model.servable().rows().ok_or_else(|| {
        Failure::invalid(format_args!(
            "model '{name}' takes neither rows nor single texts; use /v2/models/{name}/infer"
        ))
    })?;
    super::body::check_type(&parts.headers, &["application/json", CSV])?;
    let is_csv =
        parts.headers.contains_key(CONTENT_TYPE) && super::body::check_type(&parts.headers, &[CSV]).is_ok();
    let read = if is_csv { forms::csv } else { forms::json };
    let mut reader = Reader::new(shared, &parts.headers, body)?;
    let (body, mut held, arrived) = (reader.rest().await?, reader.lend(), Instant::now());
    held.set(
        body.len()
            .saturating_mul(EXPANSION)
            .min(shared.options.bodies_bytes_max / 2),
    )?;
    let (own, bytes) = (table.clone(), body.len());
    let prepare = move || {
        let (mut envelope, mut rows) = read(&*own, &body)?;
        own.check_params(&envelope.params)?;
        held.set(body.len() * 2 + crate::table::memory(rows.count, own.columns().len())?)?;
        let unknown = add_inputs(&*own, &mut rows, &mut envelope)?;
        Ok((envelope, rows, unknown, held))
    };
    let prepared = off_thread(bytes.saturating_mul(8), prepare).await?;
    let refused = |failure| model.refused(failure, arrived);
    let (envelope, rows, unknown, mut held) = prepared.map_err(refused)?;
    let mut request = envelope.request;
    if rows.is_by_position {
        lease.check_meanings(&request.inputs).map_err(refused)?;
    }
    *tag = shared.tag_request(model.servable(), &mut request, &parts.headers)?;
    let reserved = shared.reserve_outputs(model, &request.inputs, &mut held, |_| Encoding::Json);
    reserved.map_err(refused)?;
    let answer = model.answer_tagged(request, arrived, tag.as_ref()).await;
    let answer = answer.map_err(|failure| unknown.explain(failure))?;
    let work = outputs::memory(&answer.outputs, |_| Encoding::Json).max(bytes);
    let write = move || {
        let mut fields = Map::new();
        let mut add = |name: &str, value| fields.insert(name.to_owned(), value);
        add("model_name", json!(answer.model));
        add("model_version", json!(answer.version));
        if !answer.id.is_empty() {
            add("id", json!(answer.id));
        }
        let warnings = [unknown.warnings, rows.warnings, envelope.warnings].concat();
        if !warnings.is_empty() {
            add("warnings", json!(warnings));
        }
        let predict = |outputs: &[Tensor], range| table.predictions(outputs, range, envelope.layout);
        let body = response::write(&answer.outputs, rows.count, predict, fields, &mut held)?;
        let mut response = Response::new(Body::new(Pieces::new(body, held)));
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        if unknown.count > 0 {
            headers.insert(UNKNOWN_CATEGORIES, unknown.count.into());
        }
        Ok(response)
    };
    off_thread(work, write).await?
}

/// Moves the cells and persons of `rows` into the request, as the model's inputs.
fn add_inputs(
    table: &dyn Table,
    rows: &mut rows::Rows,
    envelope: &mut forms::Envelope,
) -> Result<UnknownCategories, Failure> {
    let (inputs, unknown) = table.inputs(std::mem::take(&mut rows.cells))?;
    if !rows.persons.is_empty() {
        let shape = [i64::try_from(rows.count).unwrap_or(i64::MAX)];
        let persons = Tensor::texts(persons::COLUMN, shape, std::mem::take(&mut rows.persons));
        envelope.request.inputs.push(persons);
    }
    envelope.request.inputs.extend(inputs);
    Ok(unknown)
}
