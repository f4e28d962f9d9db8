//! Turns a join into a request for approval. A join that skipped this would be refused by the core.

use std::sync::Arc;

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use fieldmark_api::approvals::{ApprovalRequest, ApprovalState, ConsentForm, PendingJoin};
use fieldmark_api::challenges::{JoinPreview, Mode};
use fieldmark_api::clauses::{self, Chosen};
use fieldmark_api::contract::DataContract;
use fieldmark_node_core::io::{Dataset, SeriesCommand};
use fieldmark_node_core::kernel::names;
use fieldmark_node_core::series::approval::Application;
use fieldmark_node_data::ReadOptions;
use fieldmark_pipeline::binding::describe_map;
use serde::Serialize;

use crate::http::api::joining::Offer;
use crate::http::api::models::unexpected;
use crate::http::extract::Json;
use crate::private_eval::binding::Terms;
use crate::private_eval::conformance::Findings;
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;
use crate::support::lock;

/// The response to a join.
#[derive(Debug)]
pub(crate) enum Outcome<T> {
    Done(T),
    Pending(Box<PendingJoin>),
}

impl<T: Serialize> IntoResponse for Outcome<T> {
    fn into_response(self) -> Response {
        match self {
            Self::Done(joined) => Json(joined).into_response(),
            Self::Pending(pending) => (StatusCode::ACCEPTED, Json(pending)).into_response(),
        }
    }
}

/// The node compares the data with the contract itself, so that a client cannot misstate the result.
pub(crate) async fn form(
    handle: &NodeHandle,
    offer: &Arc<Offer>,
    data: Dataset,
    mut preview: JoinPreview,
    chosen: &Chosen,
) -> Result<ConsentForm, Failure> {
    let scope = clauses::scope(&preview, chosen).join(" ");
    let offer = Arc::clone(offer);
    crate::http::read_with(handle, move |node, store| {
        let task = offer.task();
        let (is_checked, mut found) = (!data.path.is_empty(), Findings::default());
        if is_checked {
            let terms = Terms {
                task,
                mode: preview.mode,
                models: &[],
                trains_network: false,
            };
            found = Findings::compare(terms, node.home.path(), &data, true);
            let verdicts = found.label_verdicts(task);
            found
                .warnings
                .retain(|line| !preview.registration.contains(line) && !verdicts.contains(line));
        } else {
            found.notes.extend(describe_map(&data.label_map));
        }
        let is_new = |line: &String| !found.notes.contains(line) && !found.warnings.contains(line);
        preview.warnings.retain(is_new);
        Ok(ConsentForm {
            preview,
            operator: offer.operator(),
            operator_name: names::shown(store, &node.trust()?, &offer.operator())?,
            scenario: offer.purpose(),
            scope,
            person_column: ReadOptions::of_note(&data.reading).unwrap_or_default().person,
            contract: DataContract::of(task),
            is_checked,
            mismatches: [found.errors, found.warnings].concat(),
            mappings: found.notes,
        })
    })
    .await
}

/// Requests approval; `None` if the join has one and may go ahead.
pub(crate) async fn file(
    handle: &NodeHandle,
    application: Box<Application>,
) -> Result<Option<Box<PendingJoin>>, Failure> {
    let Application { terms, scored, .. } = &*application;
    let lacks_sums = !terms.follows && terms.mode == Mode::Trusted && scored.is_none();
    let command = SeriesCommand::RequestApproval(application);
    let approval = handle
        .command(command)
        .await?
        .value::<ApprovalRequest>()
        .ok_or_else(unexpected)?;
    if approval.state != ApprovalState::Waiting && !lacks_sums {
        return Ok(None);
    }
    let ready = lock(&handle.ready).clone().ok_or_else(unexpected)?;
    handle.home.keep_api_port(ready.api.port());
    Ok(Some(Box::new(PendingJoin {
        joined: false,
        approval_url: ready.approval_url(&approval.id),
        approval,
        label_note: None,
    })))
}
