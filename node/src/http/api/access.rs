//! Requests and grants for restricted releases. These routes belong to the private API only.

use std::time::Duration;

use fieldmark_api::access::{
    AccessFilter, AccessList, AccessRow, DecideAccess, GRANT_DAYS, GRANT_DAYS_MAX, RequestAccess,
    RequestTerms,
};
use fieldmark_ledger::catalogue::{self, Model, ReleaseView};
use fieldmark_ledger::tasks;
use fieldmark_node_core::io::Command;
use fieldmark_node_core::registry::access::{self, Case, Choice, Subject, view};
use fieldmark_node_core::specs::challenges;
use fieldmark_protocol::machine::Read;
use fieldmark_protocol::{PublicKey, RecordId};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::extract::{Json, JsonResult, Path, Query};
use super::models::{known, unexpected};
use super::read;
use crate::home::now_ms;
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;

pub(crate) fn routes() -> OpenApiRouter<NodeHandle> {
    OpenApiRouter::default()
        .routes(routes!(list))
        .routes(routes!(request))
        .routes(routes!(grant))
        .routes(routes!(deny))
        .routes(routes!(revoke))
        .routes(routes!(terms))
}

/// Lists requests, grants and accepted licences: one row for each model and customer.
#[utoipa::path(get, path = "/access", params(AccessFilter), responses((status = OK, body = AccessList), Failure))]
pub(crate) async fn list(handle: NodeHandle, Query(filter): Query<AccessFilter>) -> JsonResult<AccessList> {
    let me = handle.home.identity.public();
    read(&handle, move |store| {
        let release = filter
            .model
            .map(|model| own_or_any(store, &me, &model))
            .transpose()?;
        let mut cases = match (release, filter.customer) {
            (Some(release), Some(customer)) => vec![Case::load(store, &access::subject(&release, customer))?],
            (Some(release), None) => Case::of_model(store, &release.author, &release.release.name)?,
            (None, _) => Case::all(store)?,
        };
        cases.retain(|case| {
            !case.statements().is_empty() && filter.customer.is_none_or(|key| key == case.subject.customer)
        });
        let access = view::rows(store, now_ms(), &me, &cases)?;
        Ok(Json(AccessList { access }))
    })
    .await
}

/// Returns this identity's access to a release, and the licence hash that a request signs.
///
/// A model name resolves to its newest release.
#[utoipa::path(get, path = "/releases/{reference}/access", responses((status = OK, body = RequestTerms), Failure))]
pub(crate) async fn terms(handle: NodeHandle, Path(reference): Path<String>) -> JsonResult<RequestTerms> {
    let view = newest(&handle, reference).await?;
    let me = handle.home.identity.public();
    read(&handle, move |store| {
        let release = &view.release;
        let shortest = catalogue::shortest(store, &view)?;
        Ok(Json(RequestTerms {
            release: view.id,
            label: view.label(),
            reference: if shortest == release.name {
                view.label()
            } else {
                shortest
            },
            access: release.access(),
            license: release.license.clone(),
            license_hash: release.restriction.as_ref().map(|terms| terms.license_hash),
            standing: access::standing(store, now_ms(), &me, &view)?,
        }))
    })
    .await
}

/// Accepts a restricted release's licence and requests access to its model.
///
/// The request is stored, and sent until the publisher has it. Repeating it changes nothing.
#[utoipa::path(post, path = "/access/requests", responses((status = OK, body = AccessRow), Failure))]
pub(crate) async fn request(handle: NodeHandle, Json(request): Json<RequestAccess>) -> JsonResult<AccessRow> {
    let view = newest(&handle, request.model).await?;
    handle.home.policy_gate().check(&view)?;
    if !request.accept_license {
        let message = format!(
            "a request needs 'accept_license'; GET /releases/{}/license returns the text",
            view.id
        );
        return Err(Failure::invalid(message));
    }
    let challenge = read(&handle, move |store| {
        request.challenge.map(|text| task_of(store, &text)).transpose()
    })
    .await?;
    let (release, message) = (view.id, request.message);
    let command = match request.for_challenge {
        None => access::Command::Request {
            release,
            message,
            challenge,
        },
        Some(_) if challenge.is_some() => {
            return Err(Failure::invalid(
                "'challenge' and 'for_challenge' exclude each other",
            ));
        }
        Some(challenge) => access::Command::Propose {
            release,
            message,
            challenge,
        },
    };
    handle.clear_and_publish(Command::Access(command)).await?;
    row(&handle, access::subject(&view, handle.home.identity.public())).await
}

/// Grants a customer access to every version of one of this identity's models, in place of any earlier grant.
#[utoipa::path(post, path = "/access/grants", responses((status = OK, body = AccessRow), Failure))]
pub(crate) async fn grant(
    handle: NodeHandle,
    Json(mut decision): Json<DecideAccess>,
) -> JsonResult<AccessRow> {
    let days = decision.days.take().unwrap_or(GRANT_DAYS);
    let length = Duration::try_from_secs_f64(days * 86_400.0)
        .ok()
        .filter(|_| days <= GRANT_DAYS_MAX);
    let duration_ms = length.and_then(|length| u64::try_from(length.as_millis()).ok());
    let duration_ms = duration_ms.filter(|ms| *ms > 0).ok_or_else(|| {
        Failure::invalid(format!(
            "a grant must last more than 0 and at most {GRANT_DAYS_MAX} days, not {days}"
        ))
    })?;
    decide(&handle, decision, Choice::Grant { duration_ms }).await
}

/// Denies a customer's pending request. A current grant continues.
#[utoipa::path(post, path = "/access/denials", responses((status = OK, body = AccessRow), Failure))]
pub(crate) async fn deny(handle: NodeHandle, Json(decision): Json<DecideAccess>) -> JsonResult<AccessRow> {
    decide(&handle, decision, Choice::Deny).await
}

/// Ends a customer's access and stops automatic grants. The customer keeps the files that it has downloaded.
#[utoipa::path(post, path = "/access/revocations", responses((status = OK, body = AccessRow), Failure))]
pub(crate) async fn revoke(handle: NodeHandle, Json(decision): Json<DecideAccess>) -> JsonResult<AccessRow> {
    decide(&handle, decision, Choice::Revoke).await
}

async fn decide(handle: &NodeHandle, decision: DecideAccess, choice: Choice) -> JsonResult<AccessRow> {
    if decision.days.is_some() {
        return Err(Failure::invalid("'days' applies only to grants"));
    }
    let me = handle.home.identity.public();
    let (view, customer) = read(handle, move |store| {
        let view = own_or_any(store, &me, &decision.model)?;
        if let Some(error) = access::undecidable(store, &me, &view)? {
            return Err(error.into());
        }
        let customer = access::customer(store, &view.model(), &decision.customer, choice)??;
        Ok((view, customer))
    })
    .await?;
    let (release, reason) = (view.id, decision.reason);
    let command = match (decision.for_challenge, choice) {
        (None, _) => access::Command::Decide {
            release,
            customer,
            choice,
            reason,
        },
        (Some(challenge), Choice::Grant { duration_ms }) => access::Command::Agree {
            release,
            operator: customer,
            challenge,
            duration_ms,
            reason,
        },
        (Some(_), _) => return Err(Failure::invalid("'for_challenge' applies only to grants")),
    };
    handle.clear_and_publish(Command::Access(command)).await?;
    row(handle, access::subject(&view, customer)).await
}

async fn row(handle: &NodeHandle, subject: Subject) -> JsonResult<AccessRow> {
    let me = handle.home.identity.public();
    read(handle, move |store| {
        let mut rows = view::rows(store, now_ms(), &me, &[Case::load(store, &subject)?])?;
        rows.pop().map(Json).ok_or_else(unexpected)
    })
    .await
}

/// The task of a challenge's window that can be joined.
fn task_of(store: &dyn Read, challenge: &str) -> Result<RecordId, Failure> {
    let view = tasks::challenge(store, &challenges::to_join(store, challenge, now_ms())?)?;
    view.map(|view| view.challenge.task).ok_or_else(unexpected)
}

async fn newest(handle: &NodeHandle, reference: String) -> Result<ReleaseView, Failure> {
    read(handle, move |store| {
        known(store, &catalogue::newest(store, &reference)?)
    })
    .await
}

/// A release of the model that a reference names. Its own name or `KEY/NAME` also finds a withdrawn model.
fn own_or_any(store: &dyn Read, me: &PublicKey, reference: &str) -> Result<ReleaseView, Failure> {
    let by_key = reference
        .split_once('/')
        .and_then(|(key, name)| Some((key.parse().ok()?, name)));
    let (owner, name) = by_key.unwrap_or((*me, reference));
    let name = name.to_owned();
    match catalogue::of_model(store, &Model { owner, name })?
        .into_iter()
        .next()
    {
        Some(view) => Ok(view),
        None => super::models::named(store, reference),
    }
}
