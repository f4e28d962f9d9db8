//! The state machine: delivers cases that changed, and makes a publisher's automatic decisions.

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_protocol::access::{Body, Statement};
use fieldmark_protocol::machine::StoreError;
use fieldmark_protocol::{PublicKey, Record, wire};

use super::{
    Basis, Case, Claim, Outcome, REQUESTS_WINDOW_MS, Subject, Verdict, decide, earned, grant, inbox, outbox,
};
use crate::kernel::context::Context;
use crate::kernel::machine::Machine;
use crate::kernel::output::InboundId;
use crate::kernel::own_log;

/// Time between two polls of this identity's own cases and of deferred decisions, in milliseconds.
pub const POLL_MS: u64 = 1_000;
/// Most automatic denials in [`REQUESTS_WINDOW_MS`]. Each enters the audit log; further requests wait for theirs.
pub const DENIALS_MAX: u32 = 200;
/// Most deferred decisions that are tried again in one poll.
const RETRIES_MAX: usize = 32;

/// What the state machine keeps in memory of a case.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Summary {
    pub(super) is_pending: bool,
    /// Whether this identity signed nothing in it but automatic denials.
    pub(super) is_unsolicited: bool,
    /// When it last changed, or the node started.
    pub(super) changed_at: u64,
    /// Start of the current window of [`REQUESTS_WINDOW_MS`], and the new requests received in it without and with a claim.
    pub(super) requests: (u64, [u32; 2]),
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

impl Machine for Grants {
    fn start(&mut self, ctx: &mut Context<'_>) -> Result<(), StoreError> {
        let cases = Case::all(&ctx.view)?;
        ctx.shared.access_changed = cases.into_iter().map(|case| case.subject).collect();
        Ok(())
    }

    fn stored(&mut self, _ctx: &mut Context<'_>, record: &Record) -> Result<(), StoreError> {
        self.outbox.stored(record);
        Ok(())
    }

    fn tick(&mut self, ctx: &mut Context<'_>) -> Result<(), StoreError> {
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

    fn deadline(&self, ctx: &Context<'_>) -> u64 {
        if !ctx.shared.access_changed.is_empty() {
            return ctx.now;
        }
        let polls = !self.own.is_empty() || !self.deferred.is_empty() || self.outbox.is_waiting();
        let poll = self.polled_at.saturating_add(POLL_MS);
        self.outbox.deadline(ctx).min(if polls { poll } else { u64::MAX })
    }
}

impl Grants {
    pub(crate) fn connected(&mut self, peer: PublicKey) {
        self.outbox.connected(peer);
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
                _ if !case.is_blocked() => earned::verdict(&ctx.view, ctx.now, case, request.claim.as_ref())?,
                None | Some(Claim::Operator(_)) => Verdict::Manual,
                Some(_) => Verdict::Deny("the vendor denied or revoked your access".to_owned()),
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
}

pub(super) fn summarise(ctx: &Context<'_>, summary: &mut Summary, case: &Case) {
    summary.is_pending = case.is_pending();
    summary.is_unsolicited = !case
        .statements()
        .iter()
        .any(|s| is_commitment(s, &ctx.identity()));
    summary.changed_at = ctx.now;
}

/// Whether `me` signed a statement that must be kept. Any stranger can cause an automatic denial.
pub(super) fn is_commitment(statement: &Statement, me: &PublicKey) -> bool {
    let content = statement.content();
    let is_automatic_denial = matches!(&content.body, Body::Decision(it) if it.outcome == Outcome::Denial && it.basis != Basis::Manual);
    content.signer() == *me && !is_automatic_denial
}
