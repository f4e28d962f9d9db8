//! Requests and grants for restricted releases.
//!
//! A customer and a publisher sign statements ([`fieldmark_protocol::access`]), which form a [`Case`] for each model and
//! customer. The nodes of both parties and of the model's mirrors send each other their cases directly (`outbox.rs`,
//! `inbox.rs`), so a node that lost its data gets them back from the others. Nothing enters the ledger or gossip.
//!
//! Layout in the column `meta`; a subject is owner ‖ model name ‖ `/` ‖ customer:
//!
//! | key | value |
//! | --- | --- |
//! | `access/case/` subject | `AccessStatements` |
//! | `access/delivered/` subject ‖ node key | hash of the statements that this node confirmed |

mod agreement;
mod audit;
mod case;
mod commands;
mod customer;
pub(crate) mod earned;
mod inbox;
mod machine;
mod outbox;
pub mod view;

use std::collections::BTreeSet;

pub use fieldmark_api::access::Standing;
use fieldmark_ledger::catalogue::{self, Model, ReleaseView};
use fieldmark_ledger::identity;
use fieldmark_protocol::PublicKey;
use fieldmark_protocol::access::{Acceptance, Body, Content, Decision, Statement};
pub use fieldmark_protocol::access::{Basis, Claim, Outcome, ReportProof, Request, Subject};
use fieldmark_protocol::machine::{Read, StoreError};

use crate::kernel::context::{CommandResult, Context, invalid, or_refuse};
use crate::kernel::output::Reply;
use crate::kernel::own_log;

pub use case::{Case, LICENSES_MAX};
pub(crate) use commands::command;
pub use commands::{Choice, Command, undecidable};
pub use customer::customer;
pub use earned::challenges::{objection, operator_role};
pub use inbox::{
    CLAIMS_MAX, CUSTOMERS_MAX, PENDING_MAX, PENDING_MS, REQUESTS_MAX, REQUESTS_WINDOW_MS, STATEMENTS_MAX,
};
pub(crate) use machine::Grants;
pub use machine::{DENIALS_MAX, POLL_MS};

/// The automatic decision on a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// Grant access until this time. A longer grant is not shortened.
    Grant { until_ms: u64 },
    /// Deny the request for this reason. A current grant continues.
    Deny(String),
    /// A record is missing: decide later.
    Later,
    /// Leave it to the publisher.
    Manual,
}

/// Whether a provider may serve the restricted files of a release to a peer: the peer is a certified, unrevoked node of the
/// publisher, of a mirror that the release names, or of an identity that has a current grant and accepted the licence.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn may_fetch(
    store: &dyn Read,
    now_ms: u64,
    peer_node: &PublicKey,
    model: &ReleaseView,
) -> Result<bool, StoreError> {
    if model.release.restriction.is_none() {
        return Ok(true);
    }
    match identity::certificate(store, peer_node)? {
        Some(certified) => Ok(standing(store, now_ms, &certified.identity, model)?.allows_fetch()),
        None => Ok(false),
    }
}

/// The access of the identity `me` to a release, according to this node's store.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn standing(
    store: &dyn Read,
    now_ms: u64,
    me: &PublicKey,
    model: &ReleaseView,
) -> Result<Standing, StoreError> {
    Ok(match &model.release.restriction {
        None => Standing::Public,
        Some(_) if model.author == *me => Standing::Publisher,
        Some(terms) if terms.mirrors.contains(me) => Standing::Mirror,
        Some(terms) => Case::load(store, &subject(model, *me))?.standing(
            store,
            now_ms,
            terms.access,
            &terms.license_hash,
        )?,
    })
}

/// A customer's access to the model of a release.
#[must_use]
pub fn subject(release: &ReleaseView, customer: PublicKey) -> Subject {
    Subject {
        owner: release.author,
        model: release.release.name.clone(),
        customer,
    }
}

/// The restricted releases of a subject's model, withdrawn ones too, newest first.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn releases(store: &dyn Read, subject: &Subject) -> Result<Vec<ReleaseView>, StoreError> {
    let mut releases = catalogue::of_model(store, &model(subject))?;
    releases.retain(|view| view.release.restriction.is_some());
    Ok(releases)
}

fn model(subject: &Subject) -> Model {
    Model {
        owner: subject.owner,
        name: subject.model.clone(),
    }
}

/// The identities that any of these releases names as mirrors, unless it is withdrawn: then they no longer serve it.
fn mirrors(releases: &[ReleaseView]) -> BTreeSet<PublicKey> {
    releases
        .iter()
        .filter(|view| view.withdrawn.is_none())
        .flat_map(|view| view.release.mirrors())
        .copied()
        .collect()
}

fn done() -> Reply {
    Reply::Recorded(Vec::new())
}

/// Signs the hash of a restricted release's licence text, unless this identity already has.
pub(crate) fn accept_license(ctx: &mut Context<'_>, release: &ReleaseView) -> CommandResult {
    let Some(terms) = &release.release.restriction else {
        return Ok(Ok(done()));
    };
    let case = Case::load(&ctx.view, &subject(release, ctx.identity()))?;
    if case.has_accepted(&terms.license_hash) {
        return Ok(Ok(done()));
    }
    let acceptance = Acceptance {
        release: release.id,
        license_hash: terms.license_hash,
    };
    sign(ctx, case, Body::Acceptance(acceptance))
}

/// Sends a request for a release's model, unless the same request is unanswered. It is stored and retried until the
/// publisher has it. A grant is only usable after [`accept_license`].
pub(crate) fn request(
    ctx: &mut Context<'_>,
    release: &ReleaseView,
    message: &str,
    claim: Option<Claim>,
) -> CommandResult {
    let case = Case::load(&ctx.view, &subject(release, ctx.identity()))?;
    let is_same = |known: &Request| known.claim == claim && (message.is_empty() || known.message == message);
    if case.unanswered().any(|(_, known)| is_same(known)) {
        return Ok(Ok(done()));
    }
    let request = Request {
        release: release.id,
        message: message.to_owned(),
        claim,
    };
    sign(ctx, case, Body::Request(request))
}

/// Issues a grant. A manual one replaces earlier grants; any other only extends them.
pub(crate) fn grant(ctx: &mut Context<'_>, subject: &Subject, basis: Basis, until_ms: u64) -> CommandResult {
    let case = Case::load(&ctx.view, subject)?;
    // The new grant supersedes the last of its basis, whose end must not be lost.
    let decisions = case.decisions().rev().map(|(_, decision)| decision);
    let superseded = decisions
        .filter(|decision| decision.outcome != Outcome::Denial)
        .take_while(|decision| decision.basis != Basis::Manual)
        .find(|decision| decision.basis.number() == basis.number());
    let until_ms = until_ms.max(superseded.and_then(Decision::until_ms).unwrap_or(0));
    decide(ctx, case, (Outcome::Grant { until_ms }, basis), "")
}

fn decide(
    ctx: &mut Context<'_>,
    case: Case,
    (outcome, basis): (Outcome, Basis),
    reason: &str,
) -> CommandResult {
    let answered = case
        .requests()
        .rfind(|(_, request)| basis == Basis::Manual || request.basis().number() == basis.number());
    let decision = Decision {
        outcome,
        basis,
        answers: answered.map_or(0, |(statement, _)| statement.content().sequence),
        reason: reason.to_owned(),
    };
    sign(ctx, case, Body::Decision(decision))
}

/// Signs, logs and stores a statement; the outbox sends it afterwards.
fn sign(ctx: &mut Context<'_>, mut case: Case, body: Body) -> CommandResult {
    if let Some(error) = own_log::silence(ctx)? {
        return Ok(Err(error));
    }
    let contents = case.statements().iter().map(Statement::content);
    let own = contents.filter(|content| content.signer() == ctx.identity());
    let previous = own.map(|content| content.sequence).max().unwrap_or(0);
    let content = Content {
        subject: case.subject.clone(),
        // The clock keeps the order when an identity is restored without its latest statements.
        sequence: previous.saturating_add(1).max(ctx.now),
        created_at_ms: ctx.now,
        node_key: ctx.node_key(),
        body,
    };
    let statement = or_refuse!(Statement::sign(&ctx.keys().identity, &content).map_err(invalid));
    ctx.audit(audit::entry(&ctx.view, &content)?);
    ctx.log(audit::transition(&content));
    case.merge(statement);
    save(ctx, &case);
    Ok(Ok(done()))
}

fn save(ctx: &mut Context<'_>, case: &Case) {
    ctx.write(|batch| case.put(batch));
    // Subscribers have news.
    ctx.shared.ledger_revision += 1;
    ctx.shared.access_changed.insert(case.subject.clone());
}
