//! Addresses of nodes: takes in those of others, and announces this node's own.
//!
//! A node announces its address when it changes, and again every [`AGAIN_MS`], so that nobody drops it: an address that was
//! issued more than [`KEPT_MS`] ago is. Relays change often, and any of them will do, so another one is announced only when
//! none of those that others know is left. Age is measured against the newest address of any other node, or this node's clock where that shows less:
//! a clock that jumps ahead, or a long time without a network, must not cost a node everyone it knows.

use fieldmark_ledger::{addresses, identity};
use fieldmark_protocol::address::NodeAddress;
use fieldmark_protocol::machine::{Batch, Column, Read, StoreError, Topic};
use fieldmark_protocol::wire::announcement::Body as Announced;
use fieldmark_protocol::{PublicKey, wire};
use prost::Message;

use crate::kernel::connections::Listening;
use crate::kernel::context::Context;
use crate::kernel::output::Verdict;

/// Time between two announcements of an address that stays the same: five days, for every node gets each of them.
pub const AGAIN_MS: u64 = 5 * 24 * 3_600_000;
/// Time after which an address that was not issued again is dropped: 30 days.
pub const KEPT_MS: u64 = 30 * 24 * 3_600_000;
/// Shortest time between two announcements, in milliseconds: interfaces come up one after the other.
pub const PAUSE_MS: u64 = 2_000;
/// Time between two looks for what is too old: an hour.
const DROP_MS: u64 = 3_600_000;

/// The machine.
#[derive(Debug, Default)]
pub(crate) struct Addresses {
    /// What this node announced last, and when.
    announced: Option<(Listening, u64)>,
    dropped_at: u64,
}

impl Addresses {
    /// Announces where this node is reached, where that is due, and drops what is too old.
    pub(crate) fn tick(&mut self, ctx: &mut Context<'_>) -> Result<(), StoreError> {
        if ctx.now >= self.next_announcement(ctx) {
            self.announce(ctx)?;
        }
        if ctx.now.abs_diff(self.dropped_at) >= DROP_MS {
            self.dropped_at = ctx.now;
            drop_old(ctx)?;
        }
        Ok(())
    }

    /// When this node's address is to be announced next.
    fn next_announcement(&self, ctx: &Context<'_>) -> u64 {
        let (Some(listening), announced) = (&ctx.shared.listening, &self.announced) else {
            return u64::MAX;
        };
        match announced {
            None => 0,
            Some((said, at)) => {
                let pause = if listening.is_as_said(said) {
                    AGAIN_MS
                } else {
                    PAUSE_MS
                };
                // A clock that jumped back does not silence the node until it is where it was.
                if ctx.now.abs_diff(*at) >= pause {
                    0
                } else {
                    at.saturating_add(pause)
                }
            }
        }
    }

    pub(crate) fn deadline(&self, ctx: &Context<'_>) -> u64 {
        self.next_announcement(ctx)
    }

    fn announce(&mut self, ctx: &mut Context<'_>) -> Result<(), StoreError> {
        let Some(listening) = ctx.shared.listening.clone() else {
            return Ok(());
        };
        let before = addresses::of(&ctx.view, &ctx.node_key())?;
        let issued_before = before.as_ref().map_or(0, |address| address.issued_at_ms);
        let issued = ctx.now.max(issued_before.saturating_add(1));
        let Listening { multiaddrs, blobs } = listening.clone();
        let address = NodeAddress::sign(&ctx.keys().node, multiaddrs, blobs, issued);
        self.announced = Some((listening, ctx.now));
        // After a restart others know an address that is the same and was issued lately.
        let is_known = before.is_some_and(|before| {
            Listening::of(&address).is_as_said(&Listening::of(&before))
                && ctx.now.abs_diff(before.issued_at_ms) < AGAIN_MS / 2
        });
        if !is_known {
            put(ctx, &address);
            ctx.broadcast(Topic::Heads, Announced::Address(address.to_wire()));
        }
        Ok(())
    }
}

/// Addresses issued before this time are too old.
fn oldest(ctx: &mut Context<'_>) -> Result<u64, StoreError> {
    let newest = ctx.index()?.newest_address();
    Ok(newest.min(ctx.now).saturating_sub(KEPT_MS))
}

fn drop_old(ctx: &mut Context<'_>) -> Result<(), StoreError> {
    let (oldest, own) = (oldest(ctx)?, ctx.node_key());
    let known = ctx.index()?.nodes_around([0; 32]);
    let old: Vec<PublicKey> = known
        .filter(|(node, issued)| *issued < oldest && *node != own)
        .map(|(node, _)| node)
        .collect();
    forget(ctx, &old);
    Ok(())
}

/// Drops the addresses of some nodes.
pub(crate) fn forget(ctx: &mut Context<'_>, nodes: &[PublicKey]) {
    let mut batch = Batch::new();
    for node in nodes {
        batch.delete(Column::Addresses, node.to_vec());
    }
    ctx.persist(batch);
    for node in nodes {
        ctx.address_changed(node, None);
    }
}

/// Takes in an address; returns the verdict on it and whether it is news.
pub(crate) fn take(ctx: &mut Context<'_>, new: wire::NodeAddress) -> Result<(Verdict, bool), StoreError> {
    let Ok(node) = PublicKey::from_slice(&new.node_key) else {
        return Ok((Verdict::Reject, false));
    };
    if node == ctx.node_key() {
        return Ok((Verdict::Ignore, false));
    }
    if let Some(bytes) = ctx.view.get(Column::Addresses, node.as_bytes())? {
        let held = wire::NodeAddress::decode(bytes.as_slice())
            .map_err(|e| StoreError::damaged(Column::Addresses, node.as_bytes(), e))?;
        if held == new {
            return Ok((Verdict::Accept, false));
        }
        if held.issued_at_ms >= new.issued_at_ms {
            return Ok((Verdict::Ignore, false));
        }
    }
    if new.issued_at_ms < oldest(ctx)? || identity::certificate(&ctx.view, &node)?.is_none() {
        return Ok((Verdict::Ignore, false));
    }
    let Ok(address) = NodeAddress::check(new) else {
        return Ok((Verdict::Reject, false));
    };
    put(ctx, &address);
    Ok((Verdict::Accept, true))
}

fn put(ctx: &mut Context<'_>, address: &NodeAddress) {
    ctx.put(
        Column::Addresses,
        address.node_key.as_bytes().as_slice(),
        address.to_wire().encode_to_vec(),
    );
    ctx.address_changed(&address.node_key, Some(address.issued_at_ms));
}

#[cfg(test)]
mod tests;
