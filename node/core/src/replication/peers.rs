//! Keeps connections to known nodes, so that a network goes on without the nodes through which it met.
//!
//! The addresses in the store are the nodes that could be dialled. While this node has fewer connections than it wants,
//! it dials those that it was connected to last, then some drawn from the rest; who does not answer is left alone for
//! seconds, later for hours. So a node that nobody can dial is connected to many all the same.
//!
//! A node with more connections than it can use for itself passes newcomers on: they stay until they have learned of
//! others, and the last that came leaves first. Whoever is needed stays. Peers that can be dialled are passed on much
//! sooner than the rest, for they have each other; a node behind a router may have no other public node. A peer behind
//! a firewall is never passed on, because this node may be the only one that it is allowed to reach.
//!
//! `Column::Meta` keeps when each of the last [`MET_MAX`] known nodes was connected: `connected/` ‖ node key → time in
//! milliseconds, 8 bytes big endian, right to an hour.

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_ledger::{addresses, tasks};
use fieldmark_protocol::PublicKey;
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::machine::{Batch, Column, Read, StoreError};

use crate::kernel::connections::{ANSWER_MS, Connections, is_relayed};
use crate::kernel::context::Context;
use crate::kernel::output::Output;

/// Time between two looks at the connections, in milliseconds.
pub const LOOK_MS: u64 = 3_000;
/// Nodes dialled at a look.
pub const CALLS_AT_ONCE: usize = 4;
/// Time that a newcomer stays at least, in milliseconds: it learns of records first, then of those who signed them.
pub const STAY_MS: u64 = 15_000;
/// Time between two writes of when a node was connected, in milliseconds.
const NOTE_MS: u64 = 3_600_000;
/// Nodes of which it is remembered when they were connected.
pub const MET_MAX: usize = 256;
/// Longest wait until a node that is not needed is dialled again: six hours.
const WAIT_MS_MAX: u64 = 6 * 3_600_000;
/// The same while this node has no connection at all.
const ALONE_MS: u64 = 60_000;
/// Known nodes that are drawn at a look.
const DRAWN: usize = 64;

const MET: &[u8] = b"connected/";

/// The same for a node that is as good as any other: from seconds to hours.
fn wait_for_any(tries: u32) -> u64 {
    (ANSWER_MS << tries.saturating_sub(1).min(12)).min(WAIT_MS_MAX)
}

/// The machine.
#[derive(Debug, Default)]
pub(crate) struct Peers {
    looked_at: u64,
    /// Since when each peer is connected.
    since: BTreeMap<PublicKey, u64>,
    /// Where each peer was dialled, or came from.
    at: BTreeMap<PublicKey, String>,
    /// When known nodes were connected, as the store has it.
    met: BTreeMap<PublicKey, u64>,
    /// Peers that were told to leave.
    leaving: BTreeSet<PublicKey>,
}

impl Peers {
    pub(crate) fn start(&mut self, ctx: &Context<'_>) -> Result<(), StoreError> {
        for (key, value) in ctx.view.scan(Column::Meta, MET, MET, 2 * MET_MAX)? {
            // A value that cannot be read means that it was long ago.
            let at = <[u8; 8]>::try_from(value.as_slice()).map_or(0, u64::from_be_bytes);
            if let Ok(node) = PublicKey::from_slice(key.get(MET.len()..).unwrap_or_default()) {
                self.met.insert(node, at);
            }
        }
        Ok(())
    }

    pub(crate) fn connected(&mut self, ctx: &Context<'_>, peer: PublicKey) {
        self.since.insert(peer, ctx.now);
        self.leaving.remove(&peer);
    }

    pub(crate) fn met_at(&mut self, peer: PublicKey, multiaddr: String) {
        self.at.insert(peer, multiaddr);
    }

    pub(crate) fn disconnected(&mut self, ctx: &mut Context<'_>, peer: &PublicKey) {
        self.at.remove(peer);
        let since = self.since.remove(peer).unwrap_or(ctx.now);
        let sent_away = self.leaving.remove(peer);
        if !sent_away {
            let lasted = ctx.now.abs_diff(since);
            ctx.shared.calls.ended(ctx.now, *peer, lasted);
        }
    }

    /// Whether it is time for [`Peers::look`].
    pub(crate) fn is_due(&self, now: u64) -> bool {
        now.abs_diff(self.looked_at) >= LOOK_MS
    }

    pub(crate) fn deadline(&self) -> u64 {
        self.looked_at.saturating_add(LOOK_MS)
    }

    /// Looks whether there are too few connections or too many. `needed` tells who must stay, if it is asked.
    pub(crate) fn look(
        &mut self,
        ctx: &mut Context<'_>,
        needed: impl FnOnce(&Context<'_>) -> Result<BTreeSet<PublicKey>, StoreError>,
    ) -> Result<(), StoreError> {
        self.looked_at = ctx.now;
        let connected = ctx.shared.connected.len().saturating_sub(self.leaving.len());
        let Connections { wanted, enough, full } = ctx.shared.connections;
        let open = ctx.shared.calls.open(ctx.now, &ctx.shared.connected);
        let missing = wanted.saturating_sub(connected).saturating_sub(open);
        if missing > 0 {
            self.call_known(ctx, missing.min(CALLS_AT_ONCE))?;
        }
        if connected > full {
            let mut needed = needed(ctx)?;
            needed.extend(self.firewalled(ctx)?);
            self.pass_on(ctx, connected - full, |peer| !needed.contains(peer));
        } else if connected > enough {
            let (needed, dialable) = (needed(ctx)?, self.dialable(ctx)?);
            let count = (connected - enough).min(dialable.len().saturating_sub(wanted));
            self.pass_on(ctx, count, |peer| {
                dialable.contains(peer) && !needed.contains(peer)
            });
        }
        self.note(ctx)
    }

    /// Peers that stay, and that others can dial: no router changed the address at which they were met, and they need no relay.
    fn dialable(&self, ctx: &Context<'_>) -> Result<BTreeSet<PublicKey>, StoreError> {
        let mut dialable = BTreeSet::new();
        for (peer, at) in self.at.iter().filter(|(peer, _)| !self.leaving.contains(peer)) {
            let told = addresses::of(&ctx.view, peer)?.map_or_else(Vec::new, |address| address.multiaddrs);
            let is_where_told = told.iter().any(|told| place(told) == place(at));
            // Public nodes also have an address at a relay's web address, for the peers behind firewalls.
            if is_where_told
                && !told
                    .iter()
                    .any(|told| is_relayed(told) && !told.contains("/tls/"))
            {
                dialable.insert(*peer);
            }
        }
        Ok(dialable)
    }

    /// Peers that listen nowhere (`outbound_only`), or that cannot be dialled and had to fall back from QUIC to TCP or HTTPS.
    fn firewalled(&self, ctx: &Context<'_>) -> Result<Vec<PublicKey>, StoreError> {
        let (dialable, mut firewalled) = (self.dialable(ctx)?, Vec::new());
        for (peer, at) in self.at.iter().filter(|(_, at)| !is_relayed(at)) {
            let has_no_listener = addresses::of(&ctx.view, peer)?
                .is_some_and(|address| address.multiaddrs.iter().all(|told| is_relayed(told)));
            if has_no_listener || at.ends_with("/ws") || (at.contains("/tcp/") && !dialable.contains(peer)) {
                firewalled.push(*peer);
            }
        }
        Ok(firewalled)
    }

    /// Dials known nodes: one half those that were connected last, the other drawn from all. A single one is drawn, for many
    /// nodes have met the same newcomer last.
    fn call_known(&self, ctx: &mut Context<'_>, count: usize) -> Result<(), StoreError> {
        let (now, own, from) = (ctx.now, ctx.node_key(), ctx.random());
        let drawn: Vec<PublicKey> = ctx
            .index()?
            .nodes_around(from)
            .map(|(n, _)| n)
            .take(DRAWN)
            .collect();
        // Whoever is alone may have lost the network for a while, and not one node after the other.
        let is_alone = ctx.shared.connected.is_empty();
        let wait = |tries| wait_for_any(tries).min(if is_alone { ALONE_MS } else { WAIT_MS_MAX });
        let may_call = |node: &PublicKey| {
            *node != own && !ctx.connected(node) && ctx.shared.calls.is_due(now, node, wait)
        };
        let mut met: Vec<(&PublicKey, &u64)> = self.met.iter().filter(|(node, _)| may_call(node)).collect();
        met.sort_by_key(|(_, at)| std::cmp::Reverse(**at));
        let mut chosen: Vec<PublicKey> = met.into_iter().map(|(node, _)| *node).collect();
        chosen.truncate(count / 2);
        for node in drawn.into_iter().filter(may_call) {
            if chosen.len() < count && !chosen.contains(&node) {
                chosen.push(node);
            }
        }
        for node in chosen {
            ctx.call(&node, false)?;
        }
        Ok(())
    }

    /// Lets those leave who came last and can be spared, as soon as they know others and nothing is under way with them.
    fn pass_on(&mut self, ctx: &mut Context<'_>, count: usize, is_spare: impl Fn(&PublicKey) -> bool) {
        let may_leave = |peer: &PublicKey| !self.leaving.contains(peer) && is_spare(peer);
        let mut newest: Vec<(PublicKey, u64)> = self.since.iter().map(|(peer, at)| (*peer, *at)).collect();
        newest.retain(|(peer, _)| may_leave(peer));
        newest.sort_by_key(|(_, since)| std::cmp::Reverse(*since));
        newest.truncate(count);
        let asked: BTreeSet<PublicKey> = ctx.shared.requests.values().map(|(peer, _)| *peer).collect();
        for (peer, since) in newest {
            if ctx.now.abs_diff(since) >= STAY_MS && !asked.contains(&peer) {
                self.leaving.insert(peer);
                ctx.push(Output::Disconnect { peer });
            }
        }
    }

    /// Writes down who is connected, once an hour for each, and forgets who was longest ago.
    fn note(&mut self, ctx: &mut Context<'_>) -> Result<(), StoreError> {
        let now = ctx.now;
        let is_due = |peer: &PublicKey| {
            let at = self.met.get(peer);
            at.is_none_or(|at| now.abs_diff(*at) >= NOTE_MS)
        };
        let due: Vec<PublicKey> = ctx
            .shared
            .connected
            .iter()
            .filter(|p| is_due(p))
            .copied()
            .collect();
        let mut writes = Batch::new();
        for peer in due {
            if ctx.index()?.has_address(&peer) {
                self.met.insert(peer, now);
                writes.put(Column::Meta, key(&peer), now.to_be_bytes());
            }
        }
        while self.met.len() > MET_MAX {
            let oldest = self.met.iter().min_by_key(|(_, at)| **at).map(|(node, _)| *node);
            let Some(oldest) = oldest else { break };
            self.met.remove(&oldest);
            writes.delete(Column::Meta, key(&oldest));
        }
        ctx.persist(writes);
        Ok(())
    }
}

/// An address without the node that answers there.
fn place(multiaddr: &str) -> &str {
    multiaddr
        .split_once("/p2p/")
        .map_or(multiaddr, |(place, _)| place)
}

fn key(node: &PublicKey) -> Vec<u8> {
    [MET, node.as_bytes()].concat()
}

/// The aggregators of batches that this node takes part in.
pub(crate) fn committees(
    ctx: &Context<'_>,
    batches: impl IntoIterator<Item = BatchId>,
) -> Result<BTreeSet<PublicKey>, StoreError> {
    let mut seats = BTreeSet::new();
    for batch in batches {
        if let Some(view) = tasks::task(&ctx.view, &batch.task)? {
            seats.extend(view.task.committee.iter().map(|seat| seat.node_key));
        }
    }
    Ok(seats)
}

#[cfg(test)]
mod tests;
