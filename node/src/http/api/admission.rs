//! Admission by domain: a company's request, the endorser's list and decisions, and publishing a domain.

use fieldmark_api::admission::{
    AdmissionRow, AdmissionStatus, Admissions, DecideAdmission, PublishDomain, PublishedDomain,
    RequestAdmission,
};
use fieldmark_api::boards::Party;
use fieldmark_ledger::identity;
use fieldmark_node_core::io::Command;
use fieldmark_node_core::replication::admission::{self, Domain, Request, Response};
use fieldmark_protocol::PublicKey;

use super::extract::{Json, JsonResult};
use crate::home::now_ms;
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;
use crate::services::webhook::domain_proof::published;

/// Asks an endorser to admit this identity, and returns the file that proves the domain, with the request's state.
#[utoipa::path(post, path = "/admission-requests", responses((status = OK, body = AdmissionStatus), Failure))]
pub(crate) async fn request(
    handle: NodeHandle,
    Json(wanted): Json<RequestAdmission>,
) -> JsonResult<AdmissionStatus> {
    let domain = parse(&wanted.domain)?;
    let chosen = wanted.endorser;
    let endorser = super::read_with(&handle, move |node, store| {
        let identity = chosen.map_or_else(|| default_endorser(node), Ok)?;
        let name = identity::name(store, &identity)?;
        Ok(Party { identity, name })
    })
    .await?;
    let ask = Request::Ask {
        endorser: endorser.identity,
        domain: domain.clone(),
    };
    let response = handle.command(Command::Admission(ask)).await?.value::<Response>();
    let (state, domain, reason) = match response {
        Some(Ok(status)) => (Some(status.state), status.domain.unwrap_or(domain), status.reason),
        Some(Err(reason)) => (None, domain, reason),
        None => return Err(Failure::internal("the request for admission has no reply")),
    };
    let home = &handle.home;
    Ok(Json(AdmissionStatus {
        file: admission::proof(&home.config.network, &endorser.identity, &home.identity.public()) + "\n",
        url: domain.url(),
        domain: domain.into(),
        endorser,
        state,
        reason,
    }))
}

/// Publishes this identity's domain in its profile, and returns the file that proves it to every node.
#[utoipa::path(post, path = "/published-domain", responses((status = OK, body = PublishedDomain), Failure))]
pub(crate) async fn publish(
    handle: NodeHandle,
    Json(wanted): Json<PublishDomain>,
) -> JsonResult<PublishedDomain> {
    let domain = (!wanted.domain.is_empty())
        .then(|| parse(&wanted.domain))
        .transpose()?;
    handle
        .command(Command::Admission(Request::Publish(domain.clone())))
        .await?;
    let Some(domain) = domain else {
        return Ok(Json(PublishedDomain::default()));
    };
    super::read_with(&handle, move |node, _| {
        let line = admission::published::line(&node.home.config.network, &node.home.identity.public());
        Ok(Json(PublishedDomain {
            url: Some(domain.url()),
            file: Some(line + "\n"),
            proof: Some(published::own(node, &domain)),
        }))
    })
    .await
}

fn parse(domain: &str) -> Result<Domain, Failure> {
    Domain::parse(domain)
        .map_err(|error| Failure::invalid(format!("cannot use the domain '{domain}': {error}")))
}

fn default_endorser(node: &NodeHandle) -> Result<PublicKey, Failure> {
    let adopted = node.home.defaults()?;
    if let Some(first) = adopted
        .as_ref()
        .and_then(|adopted| adopted.defaults.endorsers.first())
    {
        return Ok(first.identity);
    }
    match Vec::from_iter(node.trust()?.endorsers).as_slice() {
        [only] => Ok(*only),
        _ => Err(Failure::invalid(
            "this network has no default endorser; name one with --endorser",
        )),
    }
}

/// Lists the requests for admission that this node has received.
#[utoipa::path(get, path = "/admission-requests", responses((status = OK, body = Admissions), Failure))]
pub(crate) async fn list(handle: NodeHandle) -> JsonResult<Admissions> {
    super::read_with(&handle, |node, store| {
        let requests = admission::list(store, node.home.identity.public(), now_ms())?;
        Ok(Json(Admissions { requests }))
    })
    .await
}

/// Approves or denies a request whose domain is verified.
#[utoipa::path(post, path = "/admission-requests/decision", responses((status = OK, body = AdmissionRow), Failure))]
pub(crate) async fn decide(
    handle: NodeHandle,
    Json(decision): Json<DecideAdmission>,
) -> JsonResult<AdmissionRow> {
    let reply = handle
        .clear_and_publish(Command::Admission(Request::Decide(decision)))
        .await?;
    let row = reply.value::<AdmissionRow>();
    row.map(Json)
        .ok_or_else(|| Failure::internal("the decision has no reply"))
}
