//! Sends each case to the nodes of its publisher, its customer and the model's mirrors.
//!
//! There is no queue on disk: what a node still needs is the case compared with the hash that it last confirmed. Such a
//! node is dialled. A node that connects gets its cases again in any event, because it may have lost them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use fieldmark_ledger::catalogue::Model;
use fieldmark_ledger::identity;
use fieldmark_protocol::access::{Body, Outcome, Statement, Subject};
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::machine::{Batch, Column, Read, StoreError};
use fieldmark_protocol::wire::{rpc_request, rpc_response};
use fieldmark_protocol::{Kind, PublicKey, Record, wire};

use super::case::subject_key;
use super::{Case, STATEMENTS_MAX};
use crate::kernel::context::{Context, Purpose};
use crate::kernel::own_log;

/// Shortest time between two messages to a node, in milliseconds: within its rate limit.
const PACE_MS: u64 = 250;
/// Longest wait before a failed message is sent again, in milliseconds.
const RETRY_MS_MAX: u64 = 32_000;
/// The same after a rejection, which is what nodes of earlier versions reply.
const REJECTED_MS_MAX: u64 = 1_024_000;
/// How long nodes are dialled for a case without a current grant or a pending request: 30 days.
const DIAL_MS: u64 = 30 * 86_400_000;
/// Most nodes dialled in one poll.
const DIALS_MAX: usize = 8;
/// Most nodes of one identity that are dialled.
const NODES_MAX: usize = 64;

const DELIVERED: &[u8] = b"access/delivered/";

/// Whether mirrors get a statement: they need acceptances, grants and revocations, and never see a request or a denial.
pub(super) fn is_for_mirrors(statement: &Statement) -> bool {
    match &statement.content().body {
        Body::Acceptance(_) => true,
        Body::Request(_) => false,
        Body::Decision(decision) => decision.outcome != Outcome::Denial,
    }
}

/// The statements of a case that an identity gets. Mirrors learn nothing of a customer who was never granted access.
fn share<'c>(case: &'c Case, with: &PublicKey) -> Vec<&'c Statement> {
    let is_party = [case.subject.owner, case.subject.customer].contains(with);
    let is_decided = case.decisions().any(|(statement, _)| is_for_mirrors(statement));
    let statements = case.statements().iter();
    statements
        .filter(|s| is_party || (is_decided && is_for_mirrors(s)))
        .collect()
}

fn digest(statements: &[&Statement]) -> ContentHash {
    let ids: Vec<u8> = statements.iter().flat_map(|s| *s.id().as_bytes()).collect();
    ContentHash::of(&ids)
}

/// The prefix of the keys of a case's confirmations.
pub(super) fn confirmations(subject: &Subject) -> Vec<u8> {
    [DELIVERED, &subject_key(subject)].concat()
}

fn key(subject: &Subject, node: &PublicKey) -> Vec<u8> {
    [confirmations(subject), node.to_vec()].concat()
}

fn has_confirmed(
    store: &dyn Read,
    subject: &Subject,
    node: &PublicKey,
    hash: &ContentHash,
) -> Result<bool, StoreError> {
    let confirmed = store.get(Column::Meta, &key(subject, node))?;
    Ok(confirmed.is_some_and(|confirmed| confirmed == hash.as_bytes()))
}

/// Whether some node of an identity has confirmed its part of the case as it is now.
pub(super) fn is_delivered(store: &dyn Read, case: &Case, to: &PublicKey) -> Result<bool, StoreError> {
    let hash = digest(&share(case, to));
    for node in identity::nodes_of(store, to)? {
        if has_confirmed(store, &case.subject, &node.certificate.node_key, &hash)? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Dials the nodes of an identity, unless one is connected.
pub(super) fn reach_any(ctx: &mut Context<'_>, identity: &PublicKey) -> Result<(), StoreError> {
    let nodes = identity::nodes_of(&ctx.view, identity)?;
    if !nodes.iter().any(|node| ctx.connected(&node.certificate.node_key)) {
        for node in nodes.iter().take(DIALS_MAX) {
            ctx.reach(&node.certificate.node_key)?;
        }
    }
    Ok(())
}

/// A case in a message that is under way.
#[derive(Debug)]
struct Sent {
    subject: Subject,
    hash: ContentHash,
    positions: Range<usize>,
}

/// What is still to be sent to one node.
#[derive(Debug)]
struct Link {
    identity: PublicKey,
    due: BTreeSet<Subject>,
    /// The last case that was sent. The next message continues after it, so deferred cases do not block the others.
    cursor: Option<Subject>,
    /// The serial number and cases of the message that is under way.
    sending: Option<(u64, Vec<Sent>)>,
    /// Whether the node is dialled while it is not connected.
    is_needed: bool,
    sent_at: u64,
    failures: u32,
    wait_ms: u64,
}

impl Link {
    const fn new(identity: PublicKey) -> Self {
        Self {
            identity,
            due: BTreeSet::new(),
            cursor: None,
            sending: None,
            is_needed: false,
            sent_at: 0,
            failures: 0,
            wait_ms: PACE_MS,
        }
    }

    fn has_work(&self) -> bool {
        self.sending.is_none() && !self.due.is_empty()
    }

    /// Takes the next cases that fit into one message.
    fn take(&mut self, store: &dyn Read) -> Result<(Vec<Sent>, wire::AccessStatements), StoreError> {
        let (mut sent, mut statements) = (Vec::new(), Vec::new());
        loop {
            let next = self
                .cursor
                .as_ref()
                .and_then(|cursor| self.due.range(cursor..).find(|s| *s != cursor));
            let Some(subject) = next.or(self.due.first()).cloned() else {
                break;
            };
            let case = Case::load(store, &subject)?;
            let (shared, start) = (share(&case, &self.identity), statements.len());
            if start > 0 && start + shared.len() > STATEMENTS_MAX {
                break;
            }
            self.due.remove(&subject);
            self.cursor = Some(subject.clone());
            statements.extend(shared.iter().map(|s| s.signed().clone()));
            sent.push(Sent {
                subject,
                hash: digest(&shared),
                positions: start..statements.len(),
            });
        }
        Ok((sent, wire::AccessStatements { statements }))
    }
}

#[derive(Debug, Default)]
pub(super) struct Outbox {
    /// The cases that each identity gets.
    recipients: BTreeMap<PublicKey, BTreeSet<Subject>>,
    /// Cached until the owner signs or withdraws a release.
    mirrors: BTreeMap<Model, BTreeSet<PublicKey>>,
    /// Cached until the identity certifies or revokes a node.
    nodes: BTreeMap<PublicKey, Vec<PublicKey>>,
    links: BTreeMap<PublicKey, Link>,
    /// Identities whose nodes or mirrors have changed.
    stale: BTreeSet<PublicKey>,
    /// Peers that have just connected.
    arrived: BTreeSet<PublicKey>,
    /// The last node that was dialled.
    dialled: Option<PublicKey>,
    serial: u64,
}

impl Outbox {
    pub(super) fn connected(&mut self, peer: PublicKey) {
        if !self.recipients.is_empty() {
            self.arrived.insert(peer);
        }
    }

    pub(super) fn stored(&mut self, record: &Record) {
        let header = record.header();
        let matters = [
            Kind::NodeCertificate,
            Kind::NodeRevocation,
            Kind::RestrictedRelease,
            Kind::Withdrawal,
        ];
        if matters.contains(&header.kind) && self.recipients.contains_key(&header.author) {
            self.mirrors.retain(|model, _| model.owner != header.author);
            self.nodes.remove(&header.author);
            self.stale.insert(header.author);
            if header.kind == Kind::Withdrawal {
                // Those that are still mirrors get their cases back when these are planned again.
                self.forget(|to, it| it.owner == header.author && ![it.owner, it.customer].contains(to));
            }
        }
    }

    /// Stops sending the cases for which `is_gone(recipient, subject)` holds.
    pub(super) fn forget(&mut self, is_gone: impl Fn(&PublicKey, &Subject) -> bool) {
        self.recipients.retain(|to, subjects| {
            subjects.retain(|subject| !is_gone(to, subject));
            !subjects.is_empty()
        });
        for link in self.links.values_mut() {
            link.due.retain(|subject| !is_gone(&link.identity, subject));
            if let Some((_, sent)) = &mut link.sending {
                sent.retain(|sent| !is_gone(&link.identity, &sent.subject));
            }
            link.is_needed &= !link.due.is_empty() || link.sending.is_some();
        }
    }

    /// Queues a case for every node that has not confirmed it.
    pub(super) fn plan(&mut self, ctx: &Context<'_>, case: &Case) -> Result<(), StoreError> {
        let subject = &case.subject;
        let model = super::model(subject);
        if !self.mirrors.contains_key(&model) {
            let mirrors = super::mirrors(&super::releases(&ctx.view, subject)?);
            self.mirrors.insert(model.clone(), mirrors);
        }
        let mut identities = self.mirrors.get(&model).cloned().unwrap_or_default();
        identities.extend([subject.owner, subject.customer]);
        if !identities.contains(&ctx.identity()) {
            self.forget(|_, former| former == subject);
            return Ok(());
        }
        let is_recent = |s: &Statement| ctx.now.saturating_sub(s.content().created_at_ms) < DIAL_MS;
        let is_live = case.is_pending()
            || case.statements().iter().any(is_recent)
            || case
                .decisions()
                .any(|(_, decision)| decision.until_ms() > Some(ctx.now));
        let is_mirror = ![subject.owner, subject.customer].contains(&ctx.identity());
        for identity in identities {
            let shared = share(case, &identity);
            if shared.is_empty() {
                continue;
            }
            self.recipients
                .entry(identity)
                .or_default()
                .insert(subject.clone());
            let (hash, dials) = (
                digest(&shared),
                is_live && !(is_mirror && identity == subject.customer),
            );
            for node in self.nodes_of(ctx, &identity)? {
                let is_wanted = dials || ctx.connected(&node);
                if is_wanted && !has_confirmed(&ctx.view, subject, &node, &hash)? {
                    let link = self.link(node, identity);
                    link.due.insert(subject.clone());
                    link.is_needed |= dials;
                }
            }
        }
        Ok(())
    }

    /// The link to a node, which sends at once.
    fn link(&mut self, node: PublicKey, identity: PublicKey) -> &mut Link {
        let link = self.links.entry(node).or_insert_with(|| Link::new(identity));
        if link.identity != identity {
            *link = Link::new(identity);
        }
        (link.failures, link.wait_ms) = (0, PACE_MS);
        link
    }

    fn nodes_of(&mut self, ctx: &Context<'_>, identity: &PublicKey) -> Result<Vec<PublicKey>, StoreError> {
        if !self.nodes.contains_key(identity) {
            let mut nodes = Vec::new();
            for certified in identity::nodes_of(&ctx.view, identity)? {
                let node = certified.certificate.node_key;
                // A node with several certificates acts for one identity only.
                let answers =
                    identity::certificate(&ctx.view, &node)?.is_some_and(|c| c.identity == *identity);
                nodes.extend((answers && node != ctx.node_key()).then_some(node));
            }
            self.nodes.insert(*identity, nodes);
        }
        let nodes = self.nodes.get(identity).into_iter().flatten().enumerate();
        let nodes = nodes.filter(|(index, node)| *index < NODES_MAX || ctx.connected(node));
        Ok(nodes.map(|(_, node)| *node).collect())
    }

    pub(super) fn tick(&mut self, ctx: &mut Context<'_>) -> Result<(), StoreError> {
        while let Some(identity) = self.stale.pop_first() {
            let nodes = self.nodes_of(ctx, &identity)?;
            self.links
                .retain(|node, link| link.identity != identity || nodes.contains(node));
            for subject in self.recipients.get(&identity).cloned().unwrap_or_default() {
                self.plan(ctx, &Case::load(&ctx.view, &subject)?)?;
            }
        }
        while let Some(peer) = self.arrived.pop_first() {
            if let Some(certified) = identity::certificate(&ctx.view, &peer)?
                && let Some(subjects) = self.recipients.get(&certified.identity).cloned()
            {
                let link = self.link(peer, certified.identity);
                link.sending = None;
                link.due.extend(subjects);
            }
        }
        for peer in ctx.shared.connected.clone() {
            self.send(ctx, peer)?;
        }
        Ok(())
    }

    fn send(&mut self, ctx: &mut Context<'_>, peer: PublicKey) -> Result<(), StoreError> {
        let link = self.links.get_mut(&peer);
        let Some(link) =
            link.filter(|link| link.has_work() && ctx.now.abs_diff(link.sent_at) >= link.wait_ms)
        else {
            return Ok(());
        };
        link.sent_at = ctx.now;
        if own_log::silence(ctx)?.is_some() {
            link.wait_ms = super::POLL_MS;
            return Ok(());
        }
        if identity::certified_for(&ctx.view, &link.identity, &peer)?.is_none() {
            self.links.remove(&peer);
            return Ok(());
        }
        let (sent, statements) = link.take(&ctx.view)?;
        self.serial += 1;
        link.sending = Some((self.serial, sent));
        ctx.send(
            peer,
            rpc_request::Body::Access(statements),
            Purpose::Access(self.serial),
        );
        Ok(())
    }

    pub(super) fn responded(
        &mut self,
        ctx: &mut Context<'_>,
        (peer, serial): (PublicKey, u64),
        body: Option<rpc_response::Body>,
    ) -> Result<(), StoreError> {
        let Some(link) = self.links.get_mut(&peer) else {
            return Ok(());
        };
        let Some((_, sent)) = link.sending.take_if(|(sending, _)| *sending == serial) else {
            return Ok(());
        };
        let (deferred, most_ms): (Option<BTreeSet<usize>>, _) = match body {
            Some(rpc_response::Body::Access(stored)) => {
                let positions = stored.deferred.as_chunks::<2>().0.iter().take(STATEMENTS_MAX);
                (
                    Some(positions.map(|bytes| u16::from_be_bytes(*bytes).into()).collect()),
                    RETRY_MS_MAX,
                )
            }
            Some(rpc_response::Body::Refusal(refusal))
                if refusal.code != crate::kernel::rpc::RefusalCode::Retry.number() =>
            {
                (None, REJECTED_MS_MAX)
            }
            _ => (None, RETRY_MS_MAX),
        };
        let (mut batch, mut has_failed) = (Batch::new(), false);
        for case in sent {
            if deferred
                .as_ref()
                .is_none_or(|deferred| deferred.range(case.positions).next().is_some())
            {
                has_failed = true;
                link.due.insert(case.subject);
            } else if !has_confirmed(&ctx.view, &case.subject, &peer, &case.hash)? {
                batch.put(Column::Meta, key(&case.subject, &peer), case.hash.to_vec());
            }
        }
        ctx.persist(batch);
        link.failures = if has_failed {
            link.failures.saturating_add(1)
        } else {
            0
        };
        link.wait_ms = (PACE_MS << link.failures.min(16)).min(most_ms);
        link.is_needed &= !link.due.is_empty();
        Ok(())
    }

    /// Dials the next few nodes that lack something.
    pub(super) fn dial(&mut self, ctx: &mut Context<'_>) -> Result<(), StoreError> {
        self.links
            .retain(|node, link| link.is_needed || ctx.connected(node));
        let absent = self.links.keys().filter(|node| !ctx.connected(node));
        let (later, earlier): (Vec<PublicKey>, Vec<PublicKey>) =
            absent.partition(|node| Some(**node) > self.dialled);
        for node in later.into_iter().chain(earlier).take(DIALS_MAX) {
            self.dialled = Some(node);
            ctx.reach(&node)?;
        }
        Ok(())
    }

    /// Whether some node lacks something.
    pub(super) fn is_waiting(&self) -> bool {
        self.links.values().any(|link| link.is_needed)
    }

    pub(super) fn deadline(&self, ctx: &Context<'_>) -> u64 {
        let links = ctx
            .shared
            .connected
            .iter()
            .filter_map(|peer| self.links.get(peer));
        let due = links
            .filter(|link| link.has_work())
            .map(|link| link.sent_at.saturating_add(link.wait_ms));
        due.min().unwrap_or(u64::MAX)
    }
}
