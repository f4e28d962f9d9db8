//! Checks and stores the statements that peers send, within limits for strangers.

use std::collections::BTreeMap;

use fieldmark_ledger::catalogue::{Model, ReleaseView};
use fieldmark_ledger::payload::Body as Payload;
use fieldmark_ledger::{identity, log};
use fieldmark_protocol::access::{AccessError, Body, Claim, Content, Statement, Subject};
use fieldmark_protocol::machine::{Batch, Column, Read, StoreError};
use fieldmark_protocol::wire::rpc_response;
use fieldmark_protocol::{Kind, PublicKey, wire};

use super::Case;
use super::machine::{Summary, is_commitment, summarise};
use super::outbox::{confirmations, is_for_mirrors};
use crate::kernel::context::Context;
use crate::kernel::output::InboundId;
use crate::kernel::own_log;
use crate::kernel::rpc::RefusalCode;
use crate::registry::blobs;

/// Most statements in one message.
pub const STATEMENTS_MAX: usize = 128;
/// Most strangers with an unanswered request for one model. Further requests wait on their senders' nodes. Also the most
/// cases that a node stores for other publishers' models that it neither requested nor holds.
pub const PENDING_MAX: usize = 1_000;
/// How long a stranger's unanswered request is safe from being replaced by another when that limit is reached: a day.
pub const PENDING_MS: u64 = 86_400_000;
/// Most customers of one model, beyond those that its publisher grants access by hand.
pub const CUSTOMERS_MAX: usize = 10_000;
/// Most new requests of one customer for one model in [`REQUESTS_WINDOW_MS`], apart from renewals and challenges.
pub const REQUESTS_MAX: u32 = 10;
/// The same for renewals and challenges. Each is answered with a signed decision, which the audit log keeps.
pub const CLAIMS_MAX: u32 = 120;
/// An hour, in milliseconds.
pub const REQUESTS_WINDOW_MS: u64 = 3_600_000;

/// Why a statement is not stored now.
type Deferral = &'static str;

/// Handles one message and responds to it.
pub(super) fn receive(
    ctx: &mut Context<'_>,
    cases: &mut BTreeMap<Subject, Summary>,
    (peer, inbound): (PublicKey, InboundId),
    message: wire::AccessStatements,
) -> Result<(), StoreError> {
    let sender = identity::certificate(&ctx.view, &peer)?.map(|certified| certified.identity);
    let (Some(sender), None) = (sender, own_log::silence(ctx)?) else {
        ctx.refuse(inbound, RefusalCode::Retry, "both nodes need a valid certificate");
        return Ok(());
    };
    let grouped = match group(message) {
        Ok(grouped) => grouped,
        Err(error) => {
            ctx.refuse(inbound, RefusalCode::Rejected, error.to_string());
            return Ok(());
        }
    };
    let mut stored = wire::AccessStored::default();
    let mut models: BTreeMap<Model, Vec<ReleaseView>> = BTreeMap::new();
    for (subject, statements) in grouped {
        let model = super::model(&subject);
        if !models.contains_key(&model) {
            models.insert(model.clone(), super::releases(&ctx.view, &subject)?);
        }
        let mut arrival = Arrival {
            case: Case::load(&ctx.view, &subject)?,
            releases: models.get(&model).map_or(&[], Vec::as_slice),
            sender,
        };
        for (position, why) in arrival.merge(ctx, cases, statements)? {
            stored.deferred.extend(position.to_be_bytes());
            why.clone_into(&mut stored.detail);
        }
    }
    ctx.respond(inbound, rpc_response::Body::Access(stored));
    Ok(())
}

/// A statement with its position in the message.
type Numbered = (u16, Statement);

fn group(message: wire::AccessStatements) -> Result<BTreeMap<Subject, Vec<Numbered>>, AccessError> {
    if message.statements.len() > STATEMENTS_MAX {
        return Err(AccessError::Field("number of statements"));
    }
    let mut grouped: BTreeMap<Subject, Vec<Numbered>> = BTreeMap::new();
    for (position, signed) in (0..).zip(message.statements) {
        match Statement::decode(signed) {
            Ok(statement) => {
                let subject = statement.content().subject.clone();
                grouped.entry(subject).or_default().push((position, statement));
            }
            Err(AccessError::Unknown) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(grouped)
}

/// The statements of one message about one case.
struct Arrival<'a> {
    case: Case,
    /// The model's restricted releases.
    releases: &'a [ReleaseView],
    sender: PublicKey,
}

impl Arrival<'_> {
    /// Stores what is new and valid, and returns what the sender should send again.
    fn merge(
        &mut self,
        ctx: &mut Context<'_>,
        cases: &mut BTreeMap<Subject, Summary>,
        mut statements: Vec<Numbered>,
    ) -> Result<Vec<(u16, Deferral)>, StoreError> {
        let (me, subject) = (ctx.identity(), self.case.subject.clone());
        let all = |statements: &[Numbered], why| statements.iter().map(|(at, _)| (*at, why)).collect();
        let (parties, mirrors) = ([subject.owner, subject.customer], super::mirrors(self.releases));
        let is_involved = |identity| parties.contains(identity) || mirrors.contains(identity);
        if self.releases.is_empty() || !is_involved(&me) || !is_involved(&self.sender) {
            return Ok(all(&statements, "unknown model, or not a party to it"));
        }
        // Before any comparison with what is held, so that the response tells a forger nothing about the case.
        if statements
            .iter()
            .any(|(_, s)| !self.case.statements().contains(s) && s.verify().is_err())
        {
            return Ok(all(&statements, "invalid signature"));
        }
        statements.retain(|(_, s)| self.case.lacks(s) && (parties.contains(&me) || is_for_mirrors(s)));
        let is_ours = statements.iter().any(|(_, s)| is_commitment(s, &me));
        let is_new = !cases.contains_key(&subject);
        let has_decision = statements
            .iter()
            .any(|(_, s)| matches!(s.content().body, Body::Decision(_)));
        if is_new && !parties.contains(&me) && !has_decision {
            return Ok(all(&statements, "a mirror needs the vendor's decision first"));
        }
        let is_full = is_new && !is_ours && !statements.is_empty() && !self.has_room(ctx, cases)?;
        let replaced = is_full.then(|| replaceable(ctx, cases, &subject)).flatten();
        if is_full && replaced.is_none() {
            return Ok(all(&statements, "this node holds too many requests"));
        }
        let mut summary = cases.get(&subject).copied().unwrap_or_default();
        let (before, mut deferred) = (self.case.clone(), Vec::new());
        for (position, statement) in statements {
            if is_void(&ctx.view, statement.content())? {
                continue;
            }
            match self.admit(ctx, &mut summary, statement.content()) {
                Ok(()) => self.case.merge(statement),
                Err(why) => deferred.push((position, why)),
            }
        }
        if self.case != before {
            if let Some(replaced) = replaced {
                cases.remove(&replaced);
                evict(ctx, replaced)?;
            }
            summarise(ctx, &mut summary, &self.case);
            cases.insert(subject, summary);
            super::save(ctx, &self.case);
            for statement in self.case.statements().iter().filter(|it| before.lacks(it)) {
                ctx.log(super::audit::transition(statement.content()));
            }
        }
        Ok(deferred)
    }

    fn admit(&self, ctx: &Context<'_>, summary: &mut Summary, content: &Content) -> Result<(), Deferral> {
        let release = |id| {
            self.releases
                .iter()
                .find(|view| view.id == id)
                .ok_or("unknown release")
        };
        match &content.body {
            Body::Decision(_) => Ok(()),
            Body::Acceptance(acceptance) => {
                let terms = release(acceptance.release)?.release.restriction.as_ref();
                let fits = terms.is_some_and(|terms| terms.license_hash == acceptance.license_hash);
                fits.then_some(()).ok_or("the licence is not that of the release")
            }
            Body::Request(request) => {
                release(request.release)?;
                if self.sender == ctx.identity() || content.signer() == ctx.identity() {
                    return Ok(());
                }
                if ctx.now.abs_diff(summary.requests.0) >= REQUESTS_WINDOW_MS {
                    summary.requests = (ctx.now, [0; 2]);
                }
                let [requests, claims] = &mut summary.requests.1;
                let (count, limit) = match request.claim {
                    None | Some(Claim::Operator(_)) => (requests, REQUESTS_MAX),
                    Some(_) => (claims, CLAIMS_MAX),
                };
                *count = count.saturating_add(1);
                (*count <= limit).then_some(()).ok_or("too many requests")
            }
        }
    }

    /// Whether another case fits in which this identity has signed nothing.
    fn has_room(&self, ctx: &Context<'_>, cases: &BTreeMap<Subject, Summary>) -> Result<bool, StoreError> {
        let (me, subject, trust) = (ctx.identity(), &self.case.subject, &ctx.shared.policy.trust);
        let is_trusted = [&trust.aggregators, &trust.authors, &trust.models_by]
            .iter()
            .any(|trusted| trusted.contains(&self.sender));
        if is_trusted || self.sender == me {
            return Ok(true);
        }
        let of_model = || {
            cases
                .iter()
                .filter(|(s, _)| s.owner == subject.owner && s.model == subject.model)
        };
        if subject.owner == me {
            let waiting = of_model().filter(|(_, case)| case.is_pending || case.is_unsolicited);
            return Ok(waiting.count() < PENDING_MAX && of_model().count() < CUSTOMERS_MAX);
        }
        for view in self.releases {
            if blobs::is_complete(&ctx.view, &view.id)? {
                return Ok(of_model().count() < 2 * CUSTOMERS_MAX);
            }
        }
        Ok(cases
            .iter()
            .filter(|(s, case)| s.owner != me && case.is_unsolicited)
            .count()
            < PENDING_MAX)
    }
}

/// A stranger's case that may make room for another of this identity's model: one that awaits nothing, or else the request that
/// has waited longest. Its customer sends it again when it next connects.
fn replaceable(ctx: &Context<'_>, cases: &BTreeMap<Subject, Summary>, new: &Subject) -> Option<Subject> {
    let me = ctx.identity();
    let of_model = cases
        .iter()
        .filter(|(it, _)| new.owner == me && it.owner == me && it.model == new.model);
    let is_old = |case: &Summary| ctx.confirmed_now().saturating_sub(case.changed_at) >= PENDING_MS;
    of_model
        // A case that has just changed may have been granted since it was summarised.
        .filter(|(it, _)| !ctx.shared.access_changed.contains(it))
        .filter(|(_, case)| case.is_unsolicited && (!case.is_pending || is_old(case)))
        .min_by_key(|(_, case)| (case.is_pending, case.changed_at))
        .map(|(subject, _)| subject.clone())
}

fn evict(ctx: &mut Context<'_>, subject: Subject) -> Result<(), StoreError> {
    let mut batch = Batch::new();
    batch.delete(Column::Meta, super::case::key(&subject));
    for (key, _) in ctx.view.scan_all(Column::Meta, &confirmations(&subject))? {
        batch.delete(Column::Meta, key);
    }
    ctx.persist(batch);
    ctx.shared.access_changed.insert(subject);
    Ok(())
}

/// Whether a statement was signed on a node after that node was revoked. Denials and revocations always count.
fn is_void(store: &dyn Read, content: &Content) -> Result<bool, StoreError> {
    let signer = content.signer();
    let restricts = matches!(&content.body, Body::Decision(decision) if decision.until_ms().is_none());
    if restricts || !own_log::is_revoked(store, &signer, &content.node_key)? {
        return Ok(false);
    }
    for (_, id) in log::places(store, &signer, 0)? {
        if let Some(record) = log::record(store, &id)?
            && record.header().kind == Kind::NodeRevocation
            && matches!(Payload::of(&record), Some(Payload::Revocation(r)) if r.node_key == content.node_key)
        {
            return Ok(content.created_at_ms > record.header().created_at_ms);
        }
    }
    Ok(false)
}
