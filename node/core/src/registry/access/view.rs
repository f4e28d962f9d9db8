//! Cases as the API lists them and as subscribers receive them. Neither is ever shown on a public page or in a feed.

use fieldmark_api::access::{
    AcceptedLicense, AccessBasis, AccessDecisionRow, AccessNews, AccessOutcome, AccessRequestRow, AccessRole,
    AccessRow,
};
use fieldmark_api::marketplace::fingerprinted;
use fieldmark_ledger::catalogue::{Model, ReleaseView};
use fieldmark_ledger::identity;
use fieldmark_protocol::PublicKey;
use fieldmark_protocol::access::{Basis, Body, Outcome, Request, Statement};
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::machine::{Read, StoreError};

use super::{Case, agreement, outbox};
use crate::registry::news::{News, NewsKind, news_id};

/// Cases as the identity `me` sees them, in the same order.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn rows(
    store: &dyn Read,
    now_ms: u64,
    me: &PublicKey,
    cases: &[Case],
) -> Result<Vec<AccessRow>, StoreError> {
    let mut rows = Vec::new();
    for cases in cases.chunk_by(|a, b| super::model(&a.subject) == super::model(&b.subject)) {
        let releases = cases.first().map(|case| super::releases(store, &case.subject));
        let releases = releases.transpose()?.unwrap_or_default();
        for case in cases {
            rows.push(row(store, (now_ms, me), case, &releases)?);
        }
    }
    Ok(rows)
}

/// `releases` are the model's restricted releases.
fn row(
    store: &dyn Read,
    (now_ms, me): (u64, &PublicKey),
    case: &Case,
    releases: &[ReleaseView],
) -> Result<AccessRow, StoreError> {
    let subject = &case.subject;
    let (role, other) = match *me {
        me if me == subject.owner => (AccessRole::Publisher, subject.customer),
        me if me == subject.customer => (AccessRole::Customer, subject.owner),
        _ => (AccessRole::Mirror, subject.owner),
    };
    let terms = current(releases).and_then(|view| view.release.restriction.as_ref());
    let license_hash = terms.map_or(ContentHash::new([0; 32]), |terms| terms.license_hash);
    let requests = case.requests().map(|(statement, request)| AccessRequestRow {
        release: request.release,
        message: request.message.clone(),
        basis: basis_of_request(request),
        at_ms: statement.content().created_at_ms,
    });
    let decisions = case.decisions().map(|(statement, decision)| AccessDecisionRow {
        outcome: match decision.outcome {
            Outcome::Grant { .. } => AccessOutcome::Granted,
            Outcome::Denial => AccessOutcome::Denied,
            Outcome::Revocation => AccessOutcome::Revoked,
        },
        basis: basis(decision.basis),
        until_ms: decision.until_ms(),
        reason: decision.reason.clone(),
        at_ms: statement.content().created_at_ms,
    });
    let licenses = case.acceptances().map(|(statement, acceptance)| AcceptedLicense {
        license_hash: acceptance.license_hash,
        release: acceptance.release,
        at_ms: statement.content().created_at_ms,
        statement: hex::encode(&statement.signed().statement),
        signature: hex::encode(&statement.signed().signature),
        signature_valid: statement.verify().is_ok(),
    });
    Ok(AccessRow {
        model: subject.model.clone(),
        owner: subject.owner,
        owner_name: identity::name(store, &subject.owner)?,
        customer: subject.customer,
        customer_name: identity::name(store, &subject.customer)?,
        role,
        standing: case.standing(
            store,
            now_ms,
            terms.map(|terms| terms.access).unwrap_or_default(),
            &license_hash,
        )?,
        pending: case.is_pending(),
        delivered: outbox::is_delivered(store, case, &other)?,
        requests: requests.collect(),
        decisions: decisions.collect(),
        licenses: licenses.collect(),
        for_challenge: agreement::pending(case).map(str::to_owned),
        agreed_until_ms: agreement::until_ms(store, now_ms, case)?,
    })
}

/// The newest release that is not withdrawn, or else the newest.
fn current(releases: &[ReleaseView]) -> Option<&ReleaseView> {
    releases
        .iter()
        .find(|view| view.withdrawn.is_none())
        .or(releases.first())
}

const fn basis(basis: Basis) -> AccessBasis {
    match basis {
        Basis::Manual => AccessBasis::Manual,
        Basis::FirstFeedback => AccessBasis::FirstFeedback,
        Basis::Renewal { .. } => AccessBasis::Renewal,
        Basis::Challenge { .. } => AccessBasis::Challenge,
    }
}

fn basis_of_request(request: &Request) -> AccessBasis {
    request
        .claim
        .as_ref()
        .map_or(AccessBasis::Manual, |_| basis(request.basis()))
}

/// The private news of a model: its requests and decisions, in the order of their cases. With `only_settled`, unanswered
/// requests are left out.
pub(crate) fn news(store: &dyn Read, model: &Model, only_settled: bool) -> Result<Vec<News>, StoreError> {
    let cases = Case::of_model(store, &model.owner, &model.name)?;
    let releases = match cases.first() {
        Some(case) => super::releases(store, &case.subject)?,
        None => Vec::new(),
    };
    let mut items = Vec::new();
    for case in &cases {
        let name = identity::name(store, &case.subject.customer)?;
        let is_open = |statement: &Statement| case.unanswered().any(|(open, _)| open == statement);
        let statements = case.statements().iter().filter(|s| !(only_settled && is_open(s)));
        items.extend(statements.filter_map(|statement| item(case, statement, name.as_deref(), &releases)));
    }
    Ok(items)
}

fn item(case: &Case, statement: &Statement, name: Option<&str>, releases: &[ReleaseView]) -> Option<News> {
    let (model, customer) = (super::model(&case.subject), case.subject.customer);
    let who = fingerprinted(name, &customer);
    let (kind, did, detail, basis, until_ms) = match &statement.content().body {
        Body::Request(request) if basis_of_request(request) == AccessBasis::Manual => (
            NewsKind::AccessRequest,
            "requested",
            &request.message,
            AccessBasis::Manual,
            None,
        ),
        Body::Acceptance(_) | Body::Request(_) => return None,
        Body::Decision(decision) => {
            let (kind, did) = match decision.outcome {
                // An automatic grant that a revocation has overridden never took effect.
                Outcome::Grant { .. } if decision.basis != Basis::Manual && case.until_ms().is_none() => {
                    return None;
                }
                Outcome::Grant { .. } => (NewsKind::AccessGrant, "was granted"),
                Outcome::Denial => (NewsKind::AccessDenial, "was denied"),
                Outcome::Revocation => (NewsKind::AccessRevocation, "no longer has"),
            };
            (
                kind,
                did,
                &decision.reason,
                basis(decision.basis),
                decision.until_ms(),
            )
        }
    };
    let requested = case.requests().next_back().map(|(_, request)| request.release);
    let release = releases
        .iter()
        .find(|view| Some(view.id) == requested)
        .or(current(releases))?;
    Some(News {
        id: news_id(kind, &model, &[statement.id().as_bytes()]),
        kind,
        title: format!("{who} {did} access to {}", model.name),
        model: model.name,
        owner: model.owner,
        release: release.id,
        version: release.release.version.clone(),
        at_ms: statement.content().created_at_ms,
        detail: detail.clone(),
        path: format!("/models/{}", release.id),
        records: Vec::new(),
        warnings: Vec::new(),
        variant_of: None,
        alert: None,
        access: Some(AccessNews {
            customer,
            customer_name: name.map(str::to_owned),
            basis,
            until_ms,
            license_hash: case
                .acceptances()
                .next_back()
                .map(|(_, accepted)| accepted.license_hash),
        }),
    })
}
