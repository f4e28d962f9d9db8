//! Compares the store with what peers hold of this node: its logs, and the receipts of its reports.
//!
//! This finds a data directory that was replaced as a whole, together with its mark. After a start, the node waits until its trusted
//! aggregators and all connected peers have responded. Peers that connect later are asked too. Only this identity can compute a
//! report's id, so no peer can invent a receipt.

use std::collections::BTreeMap;

use fieldmark_ledger::{addresses, tasks};
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::machine::{Column, Read, StoreError};
use fieldmark_protocol::wire::rpc_response;
use fieldmark_protocol::{PublicKey, RecordId, wire};

use super::{DETECTED, GAP, Gap};
use crate::aggregation::receipts;
use crate::kernel::audit::{self, Action, Entry};
use crate::kernel::context::{Context, Purpose};
use crate::kernel::mark::Mark;
use crate::kernel::rpc::RefusalCode;
use crate::kernel::table::Table;
use crate::kernel::{guard, own_log};
use crate::privacy::budgets;
use crate::privacy::persons::Population;
use crate::registry::participation::{opening, report_id};
use crate::replication::own_log::OwnLog;
use crate::series::contributor::{self, State};

/// How long a peer that does not respond is waited for, in milliseconds.
pub(crate) const PATIENCE_MS: u64 = 5_000;
/// The same while no trusted aggregator has responded, but another peer has.
const STRANGERS_MS: u64 = 15_000;
/// How long a node that has had peers waits for the first one, in milliseconds.
const ALONE_MS: u64 = 60_000;
/// The shortest time between two requests to a peer, in milliseconds.
const RETRY_MS: u64 = 500;

/// The time of the last commit before the earliest start after which a trusted aggregator has not responded.
const UNCHECKED: Table<u64> = Table::new(Column::Meta, b"unchecked-since");

/// The state machine.
#[derive(Debug, Default)]
pub(crate) struct Probe {
    /// The nodes of trusted aggregators at the start, and whether each has responded since.
    expected: BTreeMap<PublicKey, bool>,
    /// When each peer that has not responded was first and last asked.
    pending: BTreeMap<PublicKey, (u64, Option<u64>)>,
    /// Where a gap begins that a peer reveals.
    unchecked_ms: u64,
    has_provisional_gap: bool,
}

impl Probe {
    pub(crate) fn start(&mut self, ctx: &mut Context<'_>) -> Result<(), StoreError> {
        if !ctx.shared.policy.guards {
            return Ok(());
        }
        self.has_provisional_gap = Gap::read(&ctx.view)?.is_some_and(|gap| gap.is_provisional);
        let own = ctx.node_key();
        let trusted = guard::trusted_nodes(&ctx.view, &ctx.shared.policy.trust, &own)?;
        self.expected = trusted.into_iter().map(|node| (node, false)).collect();
        let last_run_ms =
            Mark::read(&ctx.view)?.map_or_else(|| audit::last_at_ms(&ctx.view), |mark| Ok(mark.at_ms))?;
        ctx.shared.guard.last_run_ms = last_run_ms;
        self.unchecked_ms = UNCHECKED.get(&ctx.view, &[])?.unwrap_or(last_run_ms);
        let has_peers = ctx.shared.policy.has_bootstrap
            || addresses::issued(&ctx.view)?.iter().any(|(node, _)| *node != own);
        if has_peers && own_log::length(&ctx.view, &ctx.identity())? > 0 {
            ctx.shared.guard.checking_since_ms = Some(ctx.now);
            ctx.write(|writes| UNCHECKED.put(writes, &[], &self.unchecked_ms));
        }
        Ok(())
    }

    pub(crate) fn connected(&mut self, ctx: &mut Context<'_>, peer: PublicKey) {
        if ctx.shared.policy.guards {
            self.pending.insert(peer, (ctx.now, None));
            ctx.shared.guard.unprobed.insert(peer);
        }
    }

    /// Whether a trusted aggregator has just been asked, and has not responded yet.
    pub(crate) fn awaits_trusted(&self, now: u64) -> bool {
        let mut asked = self.expected.keys().filter_map(|node| self.pending.get(node));
        asked.any(|(first_ms, _)| now.abs_diff(*first_ms) < PATIENCE_MS)
    }

    /// Sends the requests that are due, and returns whether the check after the start has just ended.
    pub(crate) fn tick(&mut self, ctx: &mut Context<'_>, logs: &OwnLog) -> Result<bool, StoreError> {
        self.pending.retain(|peer, _| ctx.connected(peer));
        ctx.shared.guard.unprobed = self.pending.keys().copied().collect();
        for (peer, (first_ms, last_ms)) in &mut self.pending {
            let pause_ms = (ctx.now.abs_diff(*first_ms) / 8).clamp(RETRY_MS, ALONE_MS);
            if last_ms.is_none_or(|at| ctx.now.abs_diff(at) >= pause_ms) {
                *last_ms = Some(ctx.now);
                ctx.send(*peer, receipts::request(), Purpose::Receipts);
            }
        }
        let Some(since_ms) = ctx.shared.guard.checking_since_ms else {
            return Ok(false);
        };
        for node in self.expected.keys() {
            ctx.reach(node)?;
        }
        // The exchange of digests carries the peer's time.
        let has_responded = |peer: &PublicKey| {
            logs.is_confirmed_by(peer)
                && !self.pending.contains_key(peer)
                && ctx.shared.compared.contains(peer)
        };
        let connected = &ctx.shared.connected;
        let wait_ms = if !connected.iter().any(has_responded) {
            ALONE_MS
        } else if connected.iter().chain(self.expected.keys()).all(has_responded) {
            0
        } else if self.expected.keys().any(has_responded) {
            PATIENCE_MS
        } else {
            STRANGERS_MS
        };
        let is_over = ctx.now.abs_diff(since_ms) >= wait_ms;
        Ok(ctx.shared.guard.checking_since_ms.take_if(|_| is_over).is_some())
    }

    pub(crate) fn deadline(&self, now: u64) -> u64 {
        let is_recent = self
            .pending
            .values()
            .any(|(first_ms, _)| now.abs_diff(*first_ms) < PATIENCE_MS);
        if is_recent {
            now.saturating_add(RETRY_MS)
        } else {
            u64::MAX
        }
    }

    /// Takes a peer's receipts.
    pub(crate) fn responded(
        &mut self,
        ctx: &mut Context<'_>,
        peer: &PublicKey,
        body: Option<rpc_response::Body>,
    ) -> Result<(), StoreError> {
        let reports = match body {
            Some(rpc_response::Body::Received(received)) => received.reports,
            // A peer that refuses has no list to show.
            Some(rpc_response::Body::Refusal(refusal))
                if RefusalCode::from_number(refusal.code) != RefusalCode::Retry =>
            {
                Vec::new()
            }
            _ => return Ok(()),
        };
        self.pending.remove(peer);
        self.expected
            .entry(*peer)
            .and_modify(|has_responded| *has_responded = true);
        if self.expected.values().all(|has_responded| *has_responded)
            && UNCHECKED.get(&ctx.view, &[])?.is_some()
        {
            ctx.write(|writes| UNCHECKED.delete(writes, &[]));
        }
        let mut gap = Gap::read(&ctx.view)?.unwrap_or(Gap {
            is_reconciled: true,
            ..Gap::default()
        });
        let known = gap.received.len();
        for report in reports.iter().take(receipts::LISTED_MAX) {
            if let Some(task) = lost_task(ctx, &gap, report)?
                && gap.received.insert(task)
            {
                gap.decided.remove(&task);
                if gap.is_reconciled || !gap.is_provisional && report.received_at_ms > gap.until_ms {
                    ctx.shared.guard.found_lost(report.received_at_ms);
                }
            }
        }
        if gap.received.len() > known {
            ctx.write(|writes| GAP.put(writes, &[], &gap));
        }
        Ok(())
    }

    /// Opens a gap if a peer has shown that the store is older than it was, and returns whether it did.
    pub(crate) fn open_gap(&mut self, ctx: &mut Context<'_>) -> Result<bool, StoreError> {
        let Some(lost_at_ms) = ctx.shared.guard.lost_at_ms else {
            return Ok(false);
        };
        let mut writes = super::mark(&ctx.view, lost_at_ms.min(self.unchecked_ms), ctx.now)?;
        if own_log::awaited(&ctx.view)?.is_none() {
            own_log::put_back(&mut writes, 0);
        }
        // Persons whom the lost reports exhausted may have been admitted since the start.
        for (name, _) in budgets::readable_filters(&ctx.view)? {
            if let Ok(Some(mut population)) = Population::read(&ctx.view, &name, ctx.confirmed_now())? {
                population.release_holds();
                population.save(&mut writes);
            }
        }
        ctx.persist(writes);
        ctx.audit(Entry::new(Action::Restore, DETECTED.to_owned()));
        ctx.shared.guard.lost_at_ms = None;
        self.has_provisional_gap = true;
        Ok(true)
    }

    /// Ends the gap once the node has caught up and relies on its clock.
    pub(crate) fn close_gap(&mut self, ctx: &mut Context<'_>) -> Result<(), StoreError> {
        if !ctx.is_paused()
            && std::mem::take(&mut self.has_provisional_gap)
            && let Some(mut gap) = Gap::read(&ctx.view)?
        {
            gap.is_provisional = false;
            gap.until_ms = ctx.now;
            if gap.from_ms > ctx.now {
                // The backup was made by a clock that was ahead, so its age is unknown.
                gap.from_ms = 0;
            }
            ctx.write(|writes| {
                GAP.put(writes, &[], &gap);
                guard::LOST_UNTIL.put(writes, &[], &gap.until_ms);
            });
            // A restored node has only now learned who the aggregators are, and certified the key that they respond to.
            for node in guard::trusted_nodes(&ctx.view, &ctx.shared.policy.trust, &ctx.node_key())? {
                self.expected.entry(node).or_default();
            }
            for peer in ctx.shared.connected.clone() {
                self.connected(ctx, peer);
            }
        }
        Ok(())
    }
}

/// The task of a receipt, if this node or the one that it replaces sent the report, and the store does not account for it.
fn lost_task(
    ctx: &Context<'_>,
    gap: &Gap,
    report: &wire::ReceivedReport,
) -> Result<Option<RecordId>, StoreError> {
    let (Ok(batch), Ok(node)) = (
        BatchId::from_wire(&report.task, report.window),
        PublicKey::from_slice(&report.node_key),
    ) else {
        return Ok(None);
    };
    let id = report_id(&ctx.identity(), &opening(&ctx.keys().identity, &node, batch));
    if id.to_vec() != report.report_id || is_known_as_sent(&ctx.view, batch)? {
        return Ok(None);
    }
    // An identity can have another node, with other data. The time in a receipt is not authenticated, unlike that in a task.
    let is_lost = node == ctx.node_key()
        || match tasks::task(&ctx.view, &batch.task)? {
            Some(view) => {
                gap.overlaps(&ctx.view, &view)?
                    && (!gap.is_reconciled || report.received_at_ms < gap.until_ms)
            }
            None => !gap.is_reconciled && (gap.from_ms..=gap.until_ms).contains(&report.received_at_ms),
        };
    Ok(is_lost.then_some(batch.task))
}

fn is_known_as_sent(store: &dyn Read, batch: BatchId) -> Result<bool, StoreError> {
    Ok(
        contributor::kept(store, batch)?.is_some_and(|own| match own.state {
            State::Joined | State::Reserved | State::Charged { .. } => false,
            State::Outbox => !own.schedule.held_back,
            State::Failed => !own.schedule.held_back && own.schedule.leaves_at_ms > 0,
            State::Uploaded { .. } | State::Refused | State::Counted | State::Refunded | State::Lost => true,
        }),
    )
}
