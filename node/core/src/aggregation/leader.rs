//! The leader of a committee: takes reports while the window is open, then verifies them jointly with
//! the helpers and concludes the batch.
//!
//! This file routes uploads, time and answers; [`led`] is one batch with its stages, [`verify`] its joint
//! verification, [`conclusion`] its end, [`inbox`] the stored reports. Reports, the closing, each chunk's verdicts and the
//! conclusion are durable; everything in between is repeated after a restart, and helpers answer repeated
//! requests alike. Reports are verified in chunks, several under way at a time so that every core of every
//! aggregator has work; both are bounded, so memory does not grow with the number of reports.

mod conclusion;
pub(super) mod inbox;
mod keys;
mod led;
mod verify;
mod verifying;

use std::collections::BTreeMap;

use fieldmark_ledger::batch::{self as ledger_batch, Phase};
use fieldmark_ledger::tasks::{self, TaskView};
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::machine::{Batch, StoreError};
use fieldmark_protocol::report::{Receipt, Report};
use fieldmark_protocol::task::Aggregator;
use fieldmark_protocol::wire::rpc_response;
use fieldmark_protocol::{PublicKey, wire};

use crate::aggregation::jobs::{Combined, Initiated};
use crate::aggregation::member::{self, Concluded};
use crate::aggregation::receipts;
use crate::kernel::context::{Ask, Context};
use crate::kernel::machine::Machine;
use crate::kernel::output::{InboundId, Transition};
use crate::kernel::rpc::RefusalCode;
use inbox::taken;
use led::{Led, Stage};

/// Most reports in one chunk.
pub const CHUNK: usize = 64;
/// Most bytes of reports in one chunk, unless one report alone has more. 4 MiB: a chunk of long reports
/// costs the leader about three times this in memory.
pub const CHUNK_BYTES_MAX: usize = 4 << 20;
/// Chunks under way at a time: while one waits for a helper or a disk, others are computed.
pub const CHUNKS_MAX: usize = 4;
/// Wait before a helper that did not answer is asked again, in milliseconds.
pub const RETRY_MS: u64 = 1_000;
/// How long a window waits for a disconnected helper before a warning, in milliseconds.
const WARN_AFTER_MS: u64 = 10_000;
/// Most batches led at a time.
pub const BATCHES_MAX: usize = 64;

/// The leader machine.
#[derive(Debug, Default)]
pub(crate) struct Leader {
    batches: BTreeMap<BatchId, Led>,
    /// When to warn of each disconnected helper that a window needs; `None` after the warning.
    warn_at: BTreeMap<PublicKey, Option<u64>>,
}

impl Machine for Leader {
    /// Takes up the batches that the ledger says this node leads.
    fn start(&mut self, ctx: &mut Context<'_>) -> Result<(), StoreError> {
        for task in tasks::tasks(&ctx.view)? {
            self.task(ctx, &task)?;
        }
        Ok(())
    }

    /// Looks at a task that is new or known from before a restart.
    fn task(&mut self, ctx: &mut Context<'_>, view: &TaskView) -> Result<(), StoreError> {
        let batch = view.batch();
        if view.task.seat(&ctx.node_key()) != Some(0) || self.batches.contains_key(&batch) {
            return Ok(());
        }
        let phase = ledger_batch::batch(&ctx.view, batch)?.phase;
        let over = matches!(phase, Phase::Released | Phase::Aborted);
        if over || ctx.sound(view).is_err() || self.batches.len() >= BATCHES_MAX {
            return Ok(());
        }
        let Some(mut led) = Led::new(&view.task, inbox::count(&ctx.view, batch)?) else {
            return Ok(());
        };
        inbox::each(&ctx.view, batch, led.sizes.chunk(), |taken| {
            led.list(taken.contributor)
        })?;
        if Concluded::load(&ctx.view, batch)?.is_some() {
            led.stage = Stage::Concluding(BTreeMap::new());
            led.ask_helpers(ctx.now, Ask::Conclude);
        } else if member::get(&ctx.view, batch, member::CLOSED, &[])?.is_some() {
            let own = member::get_key(&ctx.view, batch, member::KEY_SHARE)?;
            // A batch that was too small when it closed was aborted and has none.
            match own {
                Some(own) => led.draw_key(ctx, batch, own),
                None => led.stage = Stage::Done,
            }
        } else if view.task.reports_expected != 0 || view.task.closes_when_complete() {
            led.rejected = inbox::rejected(&ctx.view, batch, led.sizes.chunk())?;
            led.recount(&ctx.view, batch)?;
        }
        self.batches.insert(batch, led);
        self.tick(ctx)
    }

    /// Closes windows, and asks helpers again that did not answer.
    fn tick(&mut self, ctx: &mut Context<'_>) -> Result<(), StoreError> {
        if ctx.is_paused() {
            return Ok(());
        }
        for (&batch, led) in &mut self.batches {
            if matches!(led.stage, Stage::Collecting) && led.is_over(ctx.now) {
                led.close(ctx, batch)?;
            }
            led.ask(ctx, batch)?;
        }
        self.warn_of_unreachable(ctx)
    }

    fn deadline(&self, _ctx: &Context<'_>) -> u64 {
        let batches = self.batches.values();
        let open = batches
            .clone()
            .filter(|led| matches!(led.stage, Stage::Collecting));
        let closes = open.map(|led| led.task.closes_at_ms);
        let retries = batches.flat_map(|led| led.ask_at.values().copied());
        closes.chain(retries).min().unwrap_or(u64::MAX)
    }
}

impl Leader {
    /// Forgets a batch that ended.
    pub(crate) fn ended(&mut self, batch: &BatchId) {
        self.batches.remove(batch);
    }

    /// The members that a batch waits for, if this node leads it and is still verifying it.
    pub(crate) fn awaited(
        &self,
        ctx: &Context<'_>,
        batch: BatchId,
    ) -> Result<Option<Vec<Aggregator>>, StoreError> {
        let Some(led) = self.batches.get(&batch) else {
            return Ok(None);
        };
        let asks = match &led.stage {
            Stage::Done => return Ok(None),
            Stage::Verifying(verifying) => {
                let chunks = verifying.chunks.keys();
                chunks.flat_map(|n| [Ask::Init(*n), Ask::Finish(*n)]).collect()
            }
            _ => vec![Ask::Key, Ask::Conclude, Ask::Groups],
        };
        let mut awaited = Vec::new();
        for (position, member) in led.task.committee.iter().enumerate().skip(1) {
            for ask in &asks {
                awaited.extend(led.question(ctx, batch, position, *ask)?.map(|_| *member));
            }
        }
        awaited.dedup();
        Ok(Some(awaited))
    }

    // --- collecting -------------------------------------------------------------------------------

    /// A contributor uploads its report. The receipt leaves after the report is durable.
    pub(crate) fn upload(
        &mut self,
        ctx: &mut Context<'_>,
        inbound: InboundId,
        report: wire::Report,
    ) -> Result<(), StoreError> {
        let Ok(report) = Report::check(report) else {
            ctx.refuse(
                inbound,
                RefusalCode::Rejected,
                "the report is malformed or its signature is invalid",
            );
            return Ok(());
        };
        let batch = report.metadata.batch;
        let Some(led) = self.batches.get_mut(&batch) else {
            let known = tasks::task(&ctx.view, &batch.task)?.is_some();
            let code = if known {
                RefusalCode::Closed
            } else {
                RefusalCode::Retry
            };
            ctx.refuse(inbound, code, "no such window is open on this node");
            return Ok(());
        };
        let before = taken(&ctx.view, batch, &report.metadata.contributor)?;
        if let Some(same) = before.as_ref().filter(|t| t.id() == report.metadata.report_id) {
            let at = same.received_at_ms;
            let receipt = Receipt::sign(&ctx.keys().node, batch, report.metadata.report_id, at);
            ctx.respond(inbound, rpc_response::Body::Receipt(receipt.to_wire()));
            return Ok(());
        }
        if let Some((code, detail)) = led.unwelcome(ctx, &report, before.is_some())? {
            ctx.refuse(inbound, code, detail);
            return Ok(());
        }
        let mut writes = Batch::new();
        led.reports += 1;
        let contributor = report.metadata.contributor;
        led.list(contributor);
        ctx.log(Transition::new("report", batch.task, "received", contributor));
        inbox::put(&mut writes, &report, ctx.now, led.reports);
        member::note_id(&mut writes, &report.metadata);
        receipts::put(&mut writes, &report.metadata, ctx.now);
        ctx.persist(writes);
        let receipt = Receipt::sign(&ctx.keys().node, batch, report.metadata.report_id, ctx.now);
        ctx.respond(inbound, rpc_response::Body::Receipt(receipt.to_wire()));
        member::notify(ctx, batch, "open", led.reports);
        led.recount(&ctx.view, batch)?;
        self.tick(ctx)
    }

    /// Responds to a [progress query](super::progress). Only a member of the committee learns who has reported. The operator of a
    /// feedback series, and the companies that have reported to the window, learn how many have.
    pub(crate) fn progress(
        &self,
        ctx: &mut Context<'_>,
        peer: PublicKey,
        inbound: InboundId,
        query: &wire::InclusionQuery,
    ) {
        let batch = BatchId::from_wire(&query.task, query.window).ok();
        let led = batch.and_then(|batch| self.batches.get(&batch).map(|led| (batch, led)));
        let may_ask = |(batch, led): &(BatchId, &Led)| {
            led.task.seat(&peer).is_some()
                || super::progress::takes_part(&ctx.view, *batch, &led.listed, &peer).unwrap_or(false)
        };
        let Some((_, led)) = led.filter(may_ask) else {
            return ctx.refuse(inbound, RefusalCode::Rejected, "invalid task or report id");
        };
        let listed = led.listed.iter().filter(|_| led.task.seat(&peer).is_some());
        let list = wire::Inclusion {
            index: 0,
            count: led.reports,
            path: listed.map(|key| key.to_vec()).collect(),
        };
        ctx.respond(inbound, rpc_response::Body::Inclusion(list));
    }

    // --- time -------------------------------------------------------------------------------------

    /// Logs each helper that delays a window, once per outage.
    fn warn_of_unreachable(&mut self, ctx: &mut Context<'_>) -> Result<(), StoreError> {
        self.warn_at.retain(|node, _| !ctx.connected(node));
        for led in self.batches.values() {
            for helper in led
                .ask_at
                .keys()
                .filter_map(|(seat, _)| led.task.committee.get(*seat))
            {
                if ctx.connected(&helper.node_key) {
                    continue;
                }
                let due = self
                    .warn_at
                    .entry(helper.node_key)
                    .or_insert(Some(ctx.now.saturating_add(WARN_AFTER_MS)));
                if due.take_if(|at| *at <= ctx.now).is_some() {
                    let name = crate::kernel::names::label(&ctx.view, &helper.identity)?;
                    let detail = format!(
                        "cannot reach aggregator '{name}'; its windows, including '{}', wait until it returns or they time out",
                        led.task.name
                    );
                    ctx.log(Transition::new(
                        "aggregator",
                        helper.identity,
                        "unreachable",
                        detail,
                    ));
                }
            }
        }
        Ok(())
    }

    // --- answers ----------------------------------------------------------------------------------

    /// A helper answered, or did not.
    pub(crate) fn answer(
        &mut self,
        ctx: &mut Context<'_>,
        batch: BatchId,
        (seat, ask): (usize, Ask),
        body: Option<rpc_response::Body>,
    ) -> Result<(), StoreError> {
        let Some(led) = self.batches.get_mut(&batch) else {
            return Ok(());
        };
        let taken = match body {
            Some(rpc_response::Body::VerifyKeyShare(share)) => led.key_share(ctx, batch, seat, &share)?,
            Some(rpc_response::Body::Outcomes(outcomes)) => led.outcomes(seat, ask, &outcomes),
            Some(rpc_response::Body::Done(done)) => led.done(seat, ask, &done),
            _ => false,
        };
        if !taken {
            led.ask_at.insert((seat, ask), ctx.now + RETRY_MS);
        }
        led.advance(ctx, batch)
    }

    /// This seat's own first step of a chunk is done.
    pub(crate) fn initiated(
        &mut self,
        ctx: &mut Context<'_>,
        batch: BatchId,
        chunk: u64,
        results: Vec<Initiated>,
    ) -> Result<(), StoreError> {
        let Some(led) = self.batches.get_mut(&batch) else {
            return Ok(());
        };
        if let Stage::Verifying(verifying) = &mut led.stage {
            verifying.own_init(chunk, results);
        }
        led.advance(ctx, batch)
    }

    /// Messages and own output shares of a chunk.
    pub(crate) fn combined(
        &mut self,
        ctx: &mut Context<'_>,
        batch: BatchId,
        chunk: u64,
        results: Vec<Combined>,
    ) -> Result<(), StoreError> {
        let Some(led) = self.batches.get_mut(&batch) else {
            return Ok(());
        };
        led.own_combined(ctx, batch, chunk, results)?;
        led.advance(ctx, batch)
    }
}
