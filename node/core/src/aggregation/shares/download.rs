//! The download of one share's blob: whom to ask next, when to try again, and when the share counts as withheld.
//!
//! An attempt asks one peer after the other: the signer, the other aggregators, the author's nodes, and after the first
//! few attempts some other connected peers.

use std::collections::{BTreeSet, VecDeque};

use fieldmark_ledger::identity;
use fieldmark_ledger::tasks::TaskView;
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::machine::StoreError;
use fieldmark_protocol::wire::rpc_request;
use fieldmark_protocol::{PublicKey, wire};

use super::blobs::{self, Absent};
use crate::kernel::context::{Context, Purpose};
use crate::kernel::output::Event;

/// Wait after the first attempt, in milliseconds. It is short because peers are usually fetching the same blob.
const RETRY_MS: u64 = 20;
/// The wait doubles up to this.
const RETRY_MS_MAX: u64 = 10_000;
/// Attempts after which the wait is [`RARE_MS`].
const ATTEMPTS_MAX: usize = 40;
const RARE_MS: u64 = 300_000;
/// Time after which the next peer is asked although the previous one has not responded.
const SLOW_MS: u64 = 2_000;
/// Attempts after which other peers are asked too, and how many of them in each attempt.
const ATTEMPTS_BEFORE_OTHERS: usize = 3;
const OTHERS_MAX: usize = 3;
/// Most nodes of the author that are asked.
const AUTHOR_NODES_MAX: usize = 4;
/// Denied attempts after the round was due, from which a share counts as withheld, and the wait between them.
const DENIALS_MAX: u32 = 8;
const DENIAL_MS: u64 = 1_000;

/// One blob that is being fetched.
#[derive(Debug)]
pub(super) struct Download {
    pub(super) batch: BatchId,
    pub(super) share: Absent,
    /// Nodes that should have the blob, in the order in which they are asked.
    sources: Vec<PublicKey>,
    /// When the round is due; `None` if this node does not decide whether the share is withheld.
    due_at_ms: Option<u64>,
    pub(super) is_withheld: bool,
    /// The peers that the current attempt has not asked yet; `None` between attempts.
    attempt: Option<VecDeque<PublicKey>>,
    pub(super) attempts: usize,
    /// Whether a source has responded without the blob since the previous attempt ended.
    is_denied: bool,
    denials: u32,
    pub(super) next_at: u64,
}

impl Download {
    /// Only a node that takes part in the round can find the share withheld, and never its own.
    pub(super) fn new(
        ctx: &Context<'_>,
        task: &TaskView,
        share: Absent,
        takes_part: bool,
    ) -> Result<Self, StoreError> {
        let committee = task.task.committee.iter().map(|seat| seat.node_key);
        let author = identity::nodes_of(&ctx.view, &task.author)?;
        let author = author.iter().map(|node| node.certificate.node_key);
        let candidates = std::iter::once(share.signer.node_key)
            .chain(committee)
            .chain(author.take(AUTHOR_NODES_MAX));
        let own = ctx.node_key();
        let mut seen = BTreeSet::from([own]);
        Ok(Self {
            batch: task.batch(),
            share,
            sources: candidates.filter(|node| seen.insert(*node)).collect(),
            due_at_ms: (takes_part && share.signer.node_key != own).then(|| task.task.due_at_ms()),
            is_withheld: blobs::is_withheld(&ctx.view, &task.id, &share.signer.identity)?,
            attempt: None,
            attempts: 0,
            is_denied: false,
            denials: 0,
            next_at: ctx.now,
        })
    }

    pub(super) fn is_active(&self) -> bool {
        self.attempt.is_some()
    }

    /// A clock that jumped back does not extend the wait.
    pub(super) fn is_due(&self, now: u64) -> bool {
        self.next_at <= now || self.next_at > now.saturating_add(RARE_MS)
    }

    pub(super) fn has_source(&self, peer: &PublicKey) -> bool {
        self.sources.contains(peer)
    }

    /// Ends the wait between two attempts.
    pub(super) fn wake(&mut self, now: u64) {
        if !self.is_active() {
            self.next_at = now;
        }
    }

    /// Asks the next peer, or ends the attempt if none is left. `outdated` peers do not know the request.
    pub(super) fn advance(
        &mut self,
        ctx: &mut Context<'_>,
        outdated: &BTreeSet<PublicKey>,
    ) -> Result<(), StoreError> {
        let mut peers = match self.attempt.take() {
            Some(peers) => peers,
            None => self.peers(ctx, outdated)?,
        };
        let purpose = Purpose::Share {
            task: self.batch.task,
            seat: self.share.seat,
        };
        while let Some(peer) = peers.pop_front() {
            let is_asked = ctx.shared.requests.values().any(|open| *open == (peer, purpose));
            if ctx.connected(&peer) && !is_asked && !outdated.contains(&peer) {
                let hash = self.share.blob.hash.to_vec();
                ctx.send(
                    peer,
                    rpc_request::Body::FetchShare(wire::FetchShare { hash }),
                    purpose,
                );
                self.attempt = Some(peers);
                self.next_at = ctx.now.saturating_add(SLOW_MS);
                return Ok(());
            }
        }
        self.end_attempt(ctx);
        Ok(())
    }

    /// The peers of a new attempt. Sources are dialled only if those that are connected do not deliver.
    fn peers(
        &self,
        ctx: &mut Context<'_>,
        outdated: &BTreeSet<PublicKey>,
    ) -> Result<VecDeque<PublicKey>, StoreError> {
        let mut peers: VecDeque<PublicKey> = self.sources.iter().copied().collect();
        if self.attempts < ATTEMPTS_BEFORE_OTHERS && peers.iter().any(|peer| ctx.connected(peer)) {
            return Ok(peers);
        }
        for source in &self.sources {
            ctx.reach(source)?;
        }
        let others = ctx.shared.connected.iter().copied();
        let others: Vec<PublicKey> = others
            .filter(|peer| !self.has_source(peer) && !outdated.contains(peer))
            .collect();
        let first = self.attempts.saturating_mul(OTHERS_MAX) % others.len().max(1);
        let turn = others.iter().cycle().skip(first);
        peers.extend(turn.take(OTHERS_MAX.min(others.len())));
        Ok(peers)
    }

    /// A request ended without the blob. Only an explicit response is a denial: a timeout may be this node's own fault.
    pub(super) fn failed(&mut self, now: u64, peer: &PublicKey, has_responded: bool) {
        // If the signer is the only source and stays silent, any peer shows that this node is online.
        self.is_denied |= has_responded && (self.has_source(peer) || self.sources.len() == 1);
        if self.is_active() {
            self.next_at = now;
        }
    }

    fn end_attempt(&mut self, ctx: &mut Context<'_>) {
        let is_denied = std::mem::take(&mut self.is_denied);
        let mut wait = if self.attempts < ATTEMPTS_MAX {
            (RETRY_MS << self.attempts.min(10)).min(RETRY_MS_MAX)
        } else {
            RARE_MS
        };
        self.attempts = self.attempts.saturating_add(1);
        match self.due_at_ms.filter(|_| !self.is_withheld) {
            Some(due_at_ms) if ctx.now < due_at_ms => wait = wait.min(due_at_ms - ctx.now),
            Some(_) if is_denied => {
                self.denials += 1;
                wait = DENIAL_MS;
                if self.denials >= DENIALS_MAX {
                    self.blame(ctx);
                }
            }
            // The author waits for this decision before it repeats the round.
            Some(_) if self.sources.iter().any(|peer| ctx.connected(peer)) => wait = wait.min(RETRY_MS_MAX),
            _ => {}
        }
        self.next_at = ctx.now.saturating_add(wait);
    }

    fn blame(&mut self, ctx: &mut Context<'_>) {
        let (task, seat, identity) = (self.batch.task, self.share.seat, self.share.signer.identity);
        self.is_withheld = true;
        blobs::set_withheld(ctx, &task, &identity, true);
        ctx.event(Event::Misbehaviour {
            task,
            seat: u64::try_from(seat).unwrap_or(u64::MAX),
            identity,
            report: None,
            detail: format!(
                "the aggregator in seat {seat}, {identity}, signed its share of a training round but did not deliver it \
                 before the round was due"
            ),
        });
    }
}
