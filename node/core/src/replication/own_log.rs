//! Recovery of this node's own logs after it lost its ledger: it signs nothing until it has fetched them from peers.
//!
//! A log that has two records for one place has forked, which ends it for everybody. A data folder that was made from
//! the backup of an identity holds nothing of the identity's log, and one that was put back from a copy an old part of
//! it: whoever made the folder writes a mark ([`crate::kernel::own_log::put_back`]). While it stands, the node asks every connected peer for
//! what follows in its logs. It signs again, after the last record that it learned, once
//! - it holds some of the identity's log, and at least as much as the backup knew of,
//! - every connected peer has said that it has no more, or has not answered for [`PATIENCE_MS`],
//! - and nothing new has come for [`SETTLE_MS`], neither a record nor a peer.
//!
//! What no peer ever received cannot be learned. It contradicts what is signed now only if the lost folder's node runs
//! again, so a node whose key was revoked signs nothing either.

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_protocol::machine::{Batch, StoreError};
use fieldmark_protocol::wire::{rpc_request, rpc_response};
use fieldmark_protocol::{PublicKey, wire};

use crate::kernel::context::{Context, Purpose};
use crate::kernel::own_log::{NODE_RECORDS, awaited, length, nothing_missing};
use crate::replication::sync::RECORDS_MAX;

/// Time without news after which the logs are taken to be whole, in milliseconds.
pub const SETTLE_MS: u64 = 5_000;
/// Longest time that a peer is waited for, in milliseconds.
pub const PATIENCE_MS: u64 = 30_000;
/// Time between two questions to one peer, in milliseconds.
const ASK_MS: u64 = 1_000;

/// What is known of one peer.
#[derive(Debug, Default)]
struct Asked {
    since: u64,
    again_at: u64,
    /// This node's logs of which it has no more than is held.
    ended: BTreeSet<PublicKey>,
}

/// The machine that waits.
#[derive(Debug, Default)]
pub(crate) struct OwnLog {
    waits: bool,
    /// The identity's and the node's.
    logs: Vec<PublicKey>,
    peers: BTreeMap<PublicKey, Asked>,
    held: u64,
    /// When a record or a peer came last.
    news_at: u64,
    /// When a peer first confirmed the records that are held.
    confirmed_at: Option<u64>,
}

impl OwnLog {
    pub(crate) fn start(&mut self, ctx: &Context<'_>) -> Result<(), StoreError> {
        self.waits = awaited(&ctx.view)?.is_some();
        self.logs = vec![ctx.identity(), ctx.node_key()];
        self.news_at = ctx.now;
        self.peers.clear();
        self.confirmed_at = None;
        Ok(())
    }

    /// Asks all connected peers, and returns whether the logs have just become complete.
    pub(crate) fn tick(&mut self, ctx: &mut Context<'_>) -> Result<bool, StoreError> {
        if !self.waits {
            if ctx.shared.guard.checking_since_ms.is_some() {
                self.ask(ctx)?;
            }
            return Ok(false);
        }
        let least = awaited(&ctx.view)?.unwrap_or(0);
        let held = length(&ctx.view, &ctx.identity())?;
        let node_held = length(&ctx.view, &ctx.node_key())?;
        if held + node_held != self.held {
            (self.held, self.news_at) = (held + node_held, ctx.now);
            self.confirmed_at = None;
            // Whoever had no more than this node may have learned of more with it.
            self.peers.values_mut().for_each(|asked| asked.ended.clear());
        }
        self.ask(ctx)?;
        if self.peers.keys().any(|peer| self.is_confirmed_by(peer)) {
            self.confirmed_at.get_or_insert(ctx.now);
        }
        // Peers that keep reconnecting must not prolong the wait.
        let is_overdue = self
            .confirmed_at
            .is_some_and(|at| ctx.now.abs_diff(at) >= 2 * PATIENCE_MS);
        let is_short = held < least.max(1) || Some(node_held) < NODE_RECORDS.get(&ctx.view, &[])?;
        if is_short || !(is_overdue || self.is_told(ctx.now)) {
            return Ok(false);
        }
        let mut writes = Batch::new();
        nothing_missing(&mut writes);
        ctx.persist(writes);
        self.waits = false;
        Ok(true)
    }

    fn ask(&mut self, ctx: &mut Context<'_>) -> Result<(), StoreError> {
        self.peers.retain(|peer, _| ctx.connected(peer));
        for peer in ctx.shared.connected.clone() {
            let asked = self.peers.entry(peer).or_insert_with(|| {
                self.news_at = ctx.now;
                Asked {
                    since: ctx.now,
                    ..Asked::default()
                }
            });
            // A clock that was set back does not extend the wait.
            if (ctx.now + 1..=ctx.now + ASK_MS).contains(&asked.again_at) {
                continue;
            }
            asked.again_at = ctx.now + ASK_MS;
            for log in self.logs.iter().filter(|log| !asked.ended.contains(log)) {
                let range = wire::FetchRange {
                    log: log.to_vec(),
                    from: length(&ctx.view, log)?,
                    limit: RECORDS_MAX,
                };
                ctx.send(
                    peer,
                    rpc_request::Body::FetchRange(range),
                    Purpose::Range { log: *log },
                );
            }
        }
        Ok(())
    }

    /// Looks at an answer before the sync machine takes its records: one without any says that there are no more.
    pub(crate) fn answered(&mut self, peer: &PublicKey, purpose: Purpose, body: Option<&rpc_response::Body>) {
        if let Purpose::Range { log } = purpose
            && self.logs.contains(&log)
            && let Some(rpc_response::Body::Records(records)) = body
            && records.records.is_empty()
            && let Some(asked) = self.peers.get_mut(peer)
        {
            asked.ended.insert(log);
        }
    }

    /// Whether the node is fetching its logs.
    pub(crate) const fn is_waiting(&self) -> bool {
        self.waits
    }

    /// Whether a peer has confirmed that it holds no more of this node's logs.
    pub(crate) fn is_confirmed_by(&self, peer: &PublicKey) -> bool {
        self.peers
            .get(peer)
            .is_some_and(|asked| asked.ended.len() == self.logs.len())
    }

    /// Whether those who are connected have told all they have.
    fn is_told(&self, now: u64) -> bool {
        let told = |asked: &Asked| asked.ended.len() == self.logs.len();
        let waited_for = |asked: &Asked| !told(asked) && now.abs_diff(asked.since) < PATIENCE_MS;
        self.peers.values().any(told)
            && !self.peers.values().any(waited_for)
            && now.abs_diff(self.news_at) >= SETTLE_MS
    }

    pub(crate) fn deadline(&self) -> u64 {
        let soonest = self.peers.values().map(|asked| asked.again_at).min();
        soonest.filter(|_| self.waits).unwrap_or(u64::MAX)
    }
}

#[cfg(test)]
mod tests;
