//! Decides whether this node can rely on its clock.
//!
//! The clock is in doubt after it has jumped against the monotonic clock or the last run, and while most trusted aggregators
//! disagree with it. The doubt ends when the jump is undone, when at least half of them agree, or after [`PATIENCE_MS`] without any of
//! them. Other peers never cause a doubt; they can end one only on a node that trusts no other aggregator.
//!
//! Layout in `Column::Meta`: `clock` → [`Seen`].

use std::collections::BTreeSet;

use fieldmark_protocol::PublicKey;
use fieldmark_protocol::machine::{Column, StoreError};
use serde::{Deserialize, Serialize};

use crate::kernel::context::Context;
use crate::kernel::guard::{self, Doubt, Reference};
use crate::kernel::table::Table;

/// The largest difference between two clocks that agree, and the largest step that is not a jump, in milliseconds.
pub const TOLERANCE_MS: u64 = 60_000;
/// The longest time since the last run that needs no confirmation, in milliseconds.
pub const DOWNTIME_MS_MAX: u64 = 3_600_000;
/// After this time without a trusted aggregator, a node accepts its own clock, in milliseconds.
pub const PATIENCE_MS: u64 = 600_000;
/// How often the time is stored, in milliseconds.
const SAVE_MS: u64 = 600_000;
/// How often peers are asked for their time during a doubt, in milliseconds.
const POLL_MS: u64 = 2_000;

const SEEN: Table<Seen> = Table::new(Column::Meta, b"clock");

/// The times of the last run.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
struct Seen {
    confirmed_ms: u64,
    /// What the clock showed, unless peers contradicted it.
    shown_ms: u64,
}

/// The state machine. Its verdict is [`guard::Guard::doubt`].
#[derive(Debug, Default)]
pub(crate) struct Clock {
    /// Since when nothing has spoken against the clock.
    quiet_since_ms: u64,
    polled_at_ms: u64,
    /// When the time was last stored, and during which doubt.
    saved: (u64, Option<Reference>),
    /// The nodes of trusted aggregators, with the ledger revision and the time at which they were read.
    trusted: (BTreeSet<PublicKey>, u64, u64),
}

impl Clock {
    pub(crate) fn start(&mut self, ctx: &mut Context<'_>) -> Result<(), StoreError> {
        self.quiet_since_ms = ctx.now;
        let Some(seen) = SEEN.get(&ctx.view, &[])?.filter(|_| ctx.shared.policy.guards) else {
            return Ok(());
        };
        // A later run confirms an earlier one, so that data also expires on a node that only ever runs briefly.
        let has_lasted = ctx.now >= seen.shown_ms.saturating_add(PATIENCE_MS);
        let confirmed_ms = if has_lasted {
            seen.shown_ms
        } else {
            seen.confirmed_ms
        };
        let plausible =
            confirmed_ms.saturating_sub(TOLERANCE_MS)..=confirmed_ms.saturating_add(DOWNTIME_MS_MAX);
        if !plausible.contains(&ctx.now) {
            ctx.shared.guard.doubt.get_or_insert(Doubt {
                reference: Reference::LastRun,
                ahead_ms: ctx.now.checked_signed_diff(confirmed_ms).unwrap_or(i64::MAX),
                confirmed_ms,
            });
        }
        Ok(())
    }

    /// The wall clock has moved against the monotonic clock.
    pub(crate) fn stepped(&mut self, ctx: &mut Context<'_>, by_ms: i64) {
        let guard = &mut ctx.shared.guard;
        guard.checking_since_ms = guard.checking_since_ms.map(|at| at.saturating_add_signed(by_ms));
        if !ctx.shared.policy.guards || by_ms.unsigned_abs() <= TOLERANCE_MS {
            return;
        }
        self.quiet_since_ms = ctx.now;
        let doubt = guard.doubt.get_or_insert(Doubt {
            reference: Reference::Monotonic,
            ahead_ms: 0,
            confirmed_ms: ctx.now.saturating_sub_signed(by_ms),
        });
        doubt.ahead_ms = doubt.ahead_ms.saturating_add(by_ms);
        guard
            .doubt
            .take_if(|doubt| doubt.ahead_ms.unsigned_abs() <= TOLERANCE_MS);
    }

    /// Updates the verdict, and returns the peers to ask for their time.
    pub(crate) fn tick(&mut self, ctx: &mut Context<'_>) -> Result<Vec<PublicKey>, StoreError> {
        if !ctx.shared.policy.guards {
            return Ok(Vec::new());
        }
        if ctx.shared.guard.doubt.is_some() || ctx.shared.clocks.offsets().values().any(disagrees) {
            let (_, revision, at_ms) = self.trusted;
            if revision != ctx.shared.ledger_revision || ctx.now.abs_diff(at_ms) >= POLL_MS {
                let nodes = guard::trusted_nodes(&ctx.view, &ctx.shared.policy.trust, &ctx.node_key())?;
                self.trusted = (nodes, ctx.shared.ledger_revision, ctx.now);
            }
            ctx.shared.guard.doubt = self.verdict(ctx);
        }
        self.save(ctx);
        if ctx.shared.guard.doubt.is_none() || ctx.now.abs_diff(self.polled_at_ms) < POLL_MS {
            return Ok(Vec::new());
        }
        self.polled_at_ms = ctx.now;
        for node in &self.trusted.0 {
            ctx.reach(node)?;
        }
        Ok(ctx
            .shared
            .connected
            .iter()
            .filter(|peer| self.votes(peer))
            .copied()
            .collect())
    }

    fn votes(&self, peer: &PublicKey) -> bool {
        self.trusted.0.is_empty() || self.trusted.0.contains(peer)
    }

    fn verdict(&mut self, ctx: &Context<'_>) -> Option<Doubt> {
        let votes = ctx
            .shared
            .clocks
            .offsets()
            .iter()
            .filter(|(peer, _)| self.votes(peer));
        let (against, agreeing): (Vec<i64>, Vec<i64>) =
            votes.map(|(_, ahead_ms)| *ahead_ms).partition(disagrees);
        if agreeing.len() >= against.len().max(1) {
            return None;
        }
        let nearest = against.into_iter().min_by_key(|ahead_ms| ahead_ms.unsigned_abs());
        let Some(ahead_ms) = nearest.filter(|_| !self.trusted.0.is_empty()) else {
            return ctx
                .shared
                .guard
                .doubt
                .filter(|_| ctx.now.abs_diff(self.quiet_since_ms) < PATIENCE_MS);
        };
        self.quiet_since_ms = ctx.now;
        Some(Doubt {
            reference: Reference::Peers,
            ahead_ms,
            confirmed_ms: ctx.confirmed_now().min(ctx.now.saturating_sub_signed(ahead_ms)),
        })
    }

    fn save(&mut self, ctx: &mut Context<'_>) {
        let doubt = ctx.shared.guard.doubt;
        let reference = doubt.map(|doubt| doubt.reference);
        if self.saved.1 != reference || ctx.now.abs_diff(self.saved.0) >= SAVE_MS {
            self.saved = (ctx.now, reference);
            let confirmed_ms = doubt.map_or(ctx.now, |doubt| doubt.confirmed_ms);
            let shown_ms = if reference == Some(Reference::Peers) {
                confirmed_ms
            } else {
                ctx.now
            };
            ctx.write(|writes| {
                SEEN.put(
                    writes,
                    &[],
                    &Seen {
                        confirmed_ms,
                        shown_ms,
                    },
                )
            });
        }
    }
}

const fn disagrees(ahead_ms: &i64) -> bool {
    ahead_ms.unsigned_abs() > TOLERANCE_MS
}

#[cfg(test)]
mod tests;
