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

mod audit;
mod case;
mod customer;
pub(crate) mod earned;
mod inbox;
mod outbox;
pub mod view;

use std::collections::{BTreeMap, BTreeSet};

pub use fieldmark_api::access::Standing;
use fieldmark_api::marketplace::fingerprinted;
use fieldmark_ledger::catalogue::{self, Model, ReleaseView};
use fieldmark_ledger::identity;
use fieldmark_protocol::access::{Acceptance, Body, Content, Decision, Statement};
pub use fieldmark_protocol::access::{Basis, Claim, Outcome, ReportProof, Request, Subject};
use fieldmark_protocol::machine::{Batch, Read, StoreError};
use fieldmark_protocol::{PublicKey, Record, RecordId, wire};

use crate::context::{CommandResult, Context, refuse};
use crate::io::{CommandError, InboundId, Reply};
use crate::own_log;

pub use case::{Case, LICENSES_MAX};
pub use customer::customer;
pub use earned::challenges::operator_role;
pub use inbox::{
    CLAIMS_MAX, CUSTOMERS_MAX, PENDING_MAX, PENDING_MS, REQUESTS_MAX, REQUESTS_WINDOW_MS, STATEMENTS_MAX,
};

/// Time between two polls of this identity's own cases and of deferred decisions, in milliseconds.
pub const POLL_MS: u64 = 1_000;
/// Most automatic denials in [`REQUESTS_WINDOW_MS`]. Each enters the audit log; further requests wait for theirs.
pub const DENIALS_MAX: u32 = 200;
/// Most deferred decisions that are tried again in one poll.
const RETRIES_MAX: usize = 32;

/// A user's command.
#[derive(Debug, Clone)]
pub enum Command {
    /// Accept a release's licence and request access to its model.
    Request {
        release: RecordId,
        message: String,
        /// The task of a challenge that names the model, for access until its window closes.
        challenge: Option<RecordId>,
    },
    /// Grant, deny or revoke a customer's access to a release's model.
    Decide {
        release: RecordId,
        customer: PublicKey,
        choice: Choice,
        reason: String,
    },
}

/// A publisher's manual decision.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Choice {
    /// Grant access for this many milliseconds from now, in place of any earlier grant.
    Grant {
        duration_ms: u64,
    },
    Deny,
    Revoke,
}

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
    if let Some(why) = own_log::silence(ctx)? {
        return refuse("refused", why);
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
    let statement = match Statement::sign(&ctx.keys().identity, &content) {
        Ok(statement) => statement,
        Err(error) => return refuse("invalid", error.to_string()),
    };
    ctx.audit(audit::entry(&ctx.view, &content)?);
    case.merge(statement);
    save(ctx, &case);
    Ok(Ok(done()))
}

fn save(ctx: &mut Context<'_>, case: &Case) {
    let mut batch = Batch::new();
    case.put(&mut batch);
    ctx.persist(batch);
    // Subscribers have news.
    ctx.shared.ledger_revision += 1;
    ctx.shared.access_changed.insert(case.subject.clone());
}

/// Carries out a user's command.
pub(crate) fn command(ctx: &mut Context<'_>, command: Command) -> CommandResult {
    let (Command::Request { release, .. } | Command::Decide { release, .. }) = command;
    let Some(view) = catalogue::release(&ctx.view, &release)? else {
        return refuse(
            "not-found",
            format!("release {} not found on this node", release.short()),
        );
    };
    if let Some(why) = own_log::silence(ctx)? {
        return refuse("refused", why);
    }
    match command {
        Command::Request {
            message, challenge, ..
        } => request_by_user(ctx, &view, &message, challenge),
        Command::Decide {
            customer,
            choice,
            reason,
            ..
        } => match undecidable(&ctx.view, &ctx.identity(), &view)? {
            Some(error) => Ok(Err(error)),
            None => decide_by_user(ctx, &subject(&view, customer), choice, &reason),
        },
    }
}

fn request_by_user(
    ctx: &mut Context<'_>,
    view: &ReleaseView,
    message: &str,
    challenge: Option<RecordId>,
) -> CommandResult {
    let label = view.label();
    let is_granted = match standing(&ctx.view, ctx.now, &ctx.identity(), view)? {
        Standing::Public | Standing::Mirror | Standing::Publisher => {
            let message = format!("you need no grant for {label}; download it with `fieldmark pull {label}`");
            return refuse("conflict", message);
        }
        Standing::Granted { .. } | Standing::LicenseNotAccepted { .. } => true,
        _ => false,
    };
    let limit = fieldmark_protocol::access::MESSAGE_BYTES_MAX;
    if let Err(error) = fieldmark_protocol::text::free("the message", message, limit) {
        return refuse("invalid", error.to_string());
    }
    if let Some(task) = challenge {
        return earned::challenges::request(ctx, view, message, task);
    }
    if let Err(error) = accept_license(ctx, view)? {
        return Ok(Err(error));
    }
    let case = Case::load(&ctx.view, &subject(view, ctx.identity()))?;
    let is_repeated = |(_, known): (_, &Request)| known.claim.is_none() && known.message == message;
    // With a grant, only a new message asks for something, such as an extension.
    if is_granted && (message.is_empty() || case.requests().any(is_repeated)) {
        return Ok(Ok(done()));
    }
    request(ctx, view, message, None)
}

/// Why the identity `me` cannot decide who has access to a release's model, if it cannot.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn undecidable(
    store: &dyn Read,
    me: &PublicKey,
    view: &ReleaseView,
) -> Result<Option<CommandError>, StoreError> {
    let name = &view.release.name;
    Ok(if view.author != *me {
        let owner = fingerprinted(view.author_name.as_deref(), &view.author);
        let message = format!("only the publisher of {name}, {owner}, decides who has access to it");
        Some(CommandError::new("refused", message))
    } else if releases(store, &subject(view, *me))?.is_empty() {
        let message =
            format!("{name} is public; to restrict a new version, publish it with --access request");
        Some(CommandError::new("conflict", message))
    } else {
        None
    })
}

fn decide_by_user(ctx: &mut Context<'_>, subject: &Subject, choice: Choice, reason: &str) -> CommandResult {
    let (name, customer) = (&subject.model, subject.customer.fingerprint());
    if subject.customer == subject.owner {
        return refuse("invalid", format!("your own nodes always have access to {name}"));
    }
    let case = Case::load(&ctx.view, subject)?;
    let outcome = match choice {
        Choice::Grant { duration_ms } => Outcome::Grant {
            until_ms: ctx.now.saturating_add(duration_ms),
        },
        // Signed even without a known grant: this node may not have heard of one.
        Choice::Revoke => Outcome::Revocation,
        Choice::Deny if case.is_pending() => Outcome::Denial,
        Choice::Deny if case.is_blocked() => return Ok(Ok(done())),
        Choice::Deny => {
            let message = format!(
                "{customer} has no pending request for {name}; end a grant with `fieldmark access revoke {name} {customer}`"
            );
            return refuse("conflict", message);
        }
    };
    decide(ctx, case, (outcome, Basis::Manual), reason)
}

/// What the state machine keeps in memory of a case.
#[derive(Debug, Clone, Copy, Default)]
struct Summary {
    is_pending: bool,
    /// Whether this identity signed nothing in it but automatic denials.
    is_unsolicited: bool,
    /// When it last changed, or the node started.
    changed_at: u64,
    /// Start of the current window of [`REQUESTS_WINDOW_MS`], and the new requests received in it without and with a claim.
    requests: (u64, [u32; 2]),
}

/// The state machine.
#[derive(Debug, Default)]
pub(crate) struct Grants {
    cases: BTreeMap<Subject, Summary>,
    /// Cases in which this identity is the customer.
    own: BTreeSet<Subject>,
    /// Cases whose automatic decision is deferred.
    deferred: BTreeSet<Subject>,
    /// The last of them that was tried again.
    retried: Option<Subject>,
    /// Start of the current window of [`REQUESTS_WINDOW_MS`], and the automatic denials signed in it.
    denials: (u64, u32),
    outbox: outbox::Outbox,
    polled_at: u64,
}

impl Grants {
    pub(crate) fn start(ctx: &mut Context<'_>) -> Result<(), StoreError> {
        let cases = Case::all(&ctx.view)?;
        ctx.shared.access_changed = cases.into_iter().map(|case| case.subject).collect();
        Ok(())
    }

    pub(crate) fn connected(&mut self, peer: PublicKey) {
        self.outbox.connected(peer);
    }

    pub(crate) fn stored(&mut self, record: &Record) {
        self.outbox.stored(record);
    }

    pub(crate) fn received(
        &mut self,
        ctx: &mut Context<'_>,
        (peer, inbound): (PublicKey, InboundId),
        statements: wire::AccessStatements,
    ) -> Result<(), StoreError> {
        inbox::receive(ctx, &mut self.cases, (peer, inbound), statements)
    }

    pub(crate) fn responded(
        &mut self,
        ctx: &mut Context<'_>,
        (peer, serial): (PublicKey, u64),
        body: Option<wire::rpc_response::Body>,
    ) -> Result<(), StoreError> {
        self.outbox.responded(ctx, (peer, serial), body)
    }

    pub(crate) fn tick(&mut self, ctx: &mut Context<'_>) -> Result<(), StoreError> {
        if self.cases.is_empty() && ctx.shared.access_changed.is_empty() {
            return Ok(());
        }
        if ctx.now.abs_diff(self.polled_at) >= POLL_MS {
            self.polled_at = ctx.now;
            if own_log::silence(ctx)?.is_none() {
                self.poll(ctx)?;
            }
        }
        while let Some(subject) = ctx.shared.access_changed.pop_first() {
            let case = Case::load(&ctx.view, &subject)?;
            if case.statements().is_empty() {
                self.deferred.remove(&subject);
                self.outbox.forget(|_, evicted| *evicted == subject);
                continue;
            }
            summarise(ctx, self.cases.entry(subject.clone()).or_default(), &case);
            if subject.customer == ctx.identity() {
                self.own.insert(subject);
            }
            self.outbox.plan(ctx, &case)?;
            self.answer(ctx, &case)?;
        }
        self.outbox.tick(ctx)
    }

    fn poll(&mut self, ctx: &mut Context<'_>) -> Result<(), StoreError> {
        let (later, earlier): (Vec<_>, Vec<_>) = self
            .deferred
            .iter()
            .partition(|it| Some(*it) > self.retried.as_ref());
        let due: Vec<Subject> = later
            .into_iter()
            .chain(earlier)
            .take(RETRIES_MAX)
            .cloned()
            .collect();
        self.retried = due.last().cloned();
        for subject in due {
            self.deferred.remove(&subject);
            let case = Case::load(&ctx.view, &subject)?;
            self.answer(ctx, &case)?;
        }
        for subject in &self.own {
            let case = Case::load(&ctx.view, subject)?;
            if case.is_pending() {
                // The publisher may be unable to dial this node with its decision.
                outbox::reach_any(ctx, &subject.owner)?;
            }
        }
        self.outbox.dial(ctx)
    }

    /// On a publisher's node, makes the first automatic decision that is due. That changes the case, which brings it here again.
    fn answer(&mut self, ctx: &mut Context<'_>, case: &Case) -> Result<(), StoreError> {
        if case.subject.owner != ctx.identity() {
            return Ok(());
        }
        if ctx.now.abs_diff(self.denials.0) >= REQUESTS_WINDOW_MS {
            self.denials = (ctx.now, 0);
        }
        for (_, request) in case.unanswered() {
            let verdict = match &request.claim {
                _ if own_log::silence(ctx)?.is_some() => Verdict::Later,
                _ if !case.is_blocked() => earned::decide(ctx, case, request)?,
                None => Verdict::Manual,
                Some(_) => Verdict::Deny("the publisher denied or revoked your access".to_owned()),
            };
            let signed = match verdict {
                Verdict::Manual => continue,
                Verdict::Later => None,
                Verdict::Grant { until_ms } => grant(ctx, &case.subject, request.basis(), until_ms)?.ok(),
                Verdict::Deny(_) if self.denials.1 >= DENIALS_MAX => None,
                Verdict::Deny(reason) => {
                    self.denials.1 += 1;
                    decide(ctx, case.clone(), (Outcome::Denial, request.basis()), &reason)?.ok()
                }
            };
            if signed.is_some() {
                break;
            }
            self.deferred.insert(case.subject.clone());
        }
        Ok(())
    }

    pub(crate) fn deadline(&self, ctx: &Context<'_>) -> u64 {
        if !ctx.shared.access_changed.is_empty() {
            return ctx.now;
        }
        let polls = !self.own.is_empty() || !self.deferred.is_empty() || self.outbox.is_waiting();
        let poll = self.polled_at.saturating_add(POLL_MS);
        self.outbox.deadline(ctx).min(if polls { poll } else { u64::MAX })
    }
}

fn summarise(ctx: &Context<'_>, summary: &mut Summary, case: &Case) {
    summary.is_pending = case.is_pending();
    summary.is_unsolicited = !case
        .statements()
        .iter()
        .any(|s| is_commitment(s, &ctx.identity()));
    summary.changed_at = ctx.now;
}

/// Whether `me` signed a statement that must be kept. Any stranger can cause an automatic denial.
fn is_commitment(statement: &Statement, me: &PublicKey) -> bool {
    let content = statement.content();
    let is_automatic_denial = matches!(&content.body, Body::Decision(it) if it.outcome == Outcome::Denial && it.basis != Basis::Manual);
    content.signer() == *me && !is_automatic_denial
}
