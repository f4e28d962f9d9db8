//! The audit log, and the local user to whom it attributes a request.

use axum::extract::Request;
use axum::http::StatusCode;
use axum::middleware::Next;
use axum::response::Response;
use fieldmark_api::audit::{AuditEvent, AuditPage, AuditQuery, USER_HEADER};
use fieldmark_node_core::io::Command;
use fieldmark_node_core::kernel::audit::{self, External};
use percent_encoding::percent_decode;

use super::extract::{Json, JsonResult, Query};
use crate::services::failure::Failure;
use crate::services::handle::{NodeHandle, USER};

/// Returns a page of the audit log, oldest first, and verifies its part of the hash chain.
///
/// Any request may name its local user in the header `Fieldmark-User` (percent-encoded), which the log records.
#[utoipa::path(get, path = "/audit", params(AuditQuery), responses((status = OK, body = AuditPage), Failure))]
pub(crate) async fn page(handle: NodeHandle, Query(query): Query<AuditQuery>) -> JsonResult<AuditPage> {
    super::read(&handle, move |store| Ok(Json(audit::page(store, &query)?))).await
}

/// Adds an event outside the node to the audit log. The entry is on disk when this returns.
#[utoipa::path(post, path = "/audit/events", responses((status = NO_CONTENT), Failure))]
pub(crate) async fn event(handle: NodeHandle, Json(event): Json<AuditEvent>) -> Result<StatusCode, Failure> {
    let settings = handle.home.settings();
    handle
        .command(Command::Audit(External { event, settings }))
        .await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Middleware that attributes a request's commands to the user that it names.
pub(crate) async fn attribute(request: Request, next: Next) -> Response {
    let stated = request.headers().get(USER_HEADER);
    match stated.map(|name| percent_decode(name.as_bytes()).decode_utf8_lossy().into_owned()) {
        Some(user) => USER.scope(user, next.run(request)).await,
        None => next.run(request).await,
    }
}
