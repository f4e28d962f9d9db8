//! A report on its way to the leader: sent again until it is answered, and what the answer means.

use fieldmark_api::consents::StoppedReport;
use fieldmark_ledger::series::Series;
use fieldmark_ledger::tasks::{self, TaskView};
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::machine::{Batch, Read, StoreError};
use fieldmark_protocol::report::Receipt;
use fieldmark_protocol::task::Task;
use fieldmark_protocol::wire::{rpc_request, rpc_response};

use super::{Contribution, Contributor, RETRY_MS, State, inclusion, kept, outbox, uploaded_id};
use crate::aggregation::committee::{Cause, CertifiedCommittee, UNCERTIFIED};
use crate::kernel::context::{Checked, Context, Purpose};
use crate::kernel::output::CommandError;
use crate::kernel::rpc::RefusalCode;
use crate::series::consent;

/// Tries, one a second, after which people are told that the leader cannot be reached.
const TRIES_UNTOLD: u32 = 5;
/// Longest part of a refusal that is kept, in characters.
const REFUSAL_MAX: usize = 200;

impl Contributor {
    pub(super) fn upload(&mut self, ctx: &mut Context<'_>, view: &TaskView) -> Result<(), StoreError> {
        let (task, batch) = (&view.task, view.batch());
        let waiting = ctx
            .shared
            .requests
            .values()
            .any(|(_, p)| *p == Purpose::Upload(batch));
        let planned = self.active.get(&batch).map(|held| held.schedule);
        let leaves_at_ms = planned.map_or(0, |plan| plan.leaves_at_ms);
        let due = self
            .upload_at
            .get(&batch)
            .copied()
            .unwrap_or(0)
            .max(task.opens_at_ms)
            .max(leaves_at_ms);
        if waiting {
            return Ok(());
        }
        if ctx.now < due {
            self.upload_at.insert(batch, due);
            return Ok(());
        }
        self.upload_at.insert(batch, ctx.now + RETRY_MS);
        let Some(leader) = self
            .recipients(ctx, view)?
            .and_then(|committee| committee.leader())
        else {
            return Ok(());
        };
        if !ctx.reach(&leader)? {
            return self.not_reached(ctx, task, batch);
        }
        // The leader may know of reports that this store has lost.
        if ctx.shared.guard.unprobed.contains(&leader) {
            return self.not_reached(ctx, task, batch);
        }
        let report = outbox(&ctx.view, batch)?.unwrap_or_default();
        self.leaves(ctx, batch);
        ctx.send(leader, rpc_request::Body::Upload(report), Purpose::Upload(batch));
        Ok(())
    }

    /// The committee, if the report may still leave. Otherwise a report that never left is dropped and refunded, and one that may
    /// have arrived stays charged. It waits for a missing certificate to sync, and for an invalid policy file to be fixed.
    fn recipients(
        &mut self,
        ctx: &mut Context<'_>,
        view: &TaskView,
    ) -> Result<Option<CertifiedCommittee>, StoreError> {
        let Some(own) = self.active.get(&view.batch()).cloned() else {
            return Ok(None);
        };
        let error = match recheck(ctx, view, &own)? {
            Ok(committee) => return Ok(Some(committee)),
            Err(error) => error,
        };
        let may_sync = error.code == UNCERTIFIED
            && CertifiedCommittee::check(&ctx.view, &view.task)?
                .is_err_and(|key| key.cause == Cause::NoCertificate);
        if own.is_unsent() && !may_sync && ctx.shared.policy.company.rules() != Err(error.clone()) {
            let detail = format!(
                "the report was not sent, so nothing is charged for it: {}",
                error.message
            );
            let may_join_again =
                Series::of(&ctx.view, &view.id)?.is_none_or(|series| series.stopped.is_none());
            self.withhold(ctx, &own, detail, may_join_again)?;
        } else {
            self.hindered(
                ctx,
                view.batch(),
                format!("uploading is suspended ({})", error.message),
            );
        }
        Ok(None)
    }

    /// Stops every unsent report that may no longer leave, and returns them.
    pub(crate) fn review(&mut self, ctx: &mut Context<'_>) -> Result<Vec<StoppedReport>, StoreError> {
        let mut stopped = Vec::new();
        for batch in self.batches() {
            if self.active.get(&batch).is_some_and(Contribution::is_unsent)
                && let Some(view) = tasks::task(&ctx.view, &batch.task)?
                && self.recipients(ctx, &view)?.is_none()
                && let Some(ended) = kept(&ctx.view, batch)?.filter(|own| own.state.ended())
            {
                let (name, window, reason) = (view.task.name, batch.window, ended.detail);
                stopped.push(StoppedReport { name, window, reason });
            }
        }
        Ok(stopped)
    }

    /// The leader is not connected. That is told once it is no matter of a moment.
    fn not_reached(&mut self, ctx: &mut Context<'_>, task: &Task, batch: BatchId) -> Result<(), StoreError> {
        let tries = self.unreached.entry(batch).or_default();
        *tries = tries.saturating_add(1);
        if *tries >= TRIES_UNTOLD {
            let obstacle = unreachable(&ctx.view, task)?;
            self.hindered(ctx, batch, obstacle);
        }
        Ok(())
    }

    /// Keeps what is in a report's way, for people.
    fn hindered(&mut self, ctx: &mut Context<'_>, batch: BatchId, obstacle: String) {
        let waits = |held: &&Contribution| held.waits() && held.obstacle != obstacle;
        if let Some(held) = self.active.get(&batch).filter(waits).cloned() {
            self.save(ctx, Contribution { obstacle, ..held }, Batch::new());
        }
    }

    /// What was in the way of a report that never left; empty where nothing is known to have been.
    pub(super) fn obstacle(
        &self,
        ctx: &Context<'_>,
        task: &Task,
        held: &Contribution,
    ) -> Result<String, StoreError> {
        if held.obstacle.is_empty() && self.unreached.contains_key(&held.batch()) {
            return unreachable(&ctx.view, task);
        }
        Ok(held.obstacle.clone())
    }

    /// Notes, before anything is sent, that the report leaves: its charge no longer returns by itself.
    fn leaves(&mut self, ctx: &mut Context<'_>, batch: BatchId) {
        self.unreached.remove(&batch);
        if let Some(held) = self.active.get_mut(&batch)
            && std::mem::take(&mut held.schedule.held_back)
        {
            held.obstacle.clear();
            let mut writes = Batch::new();
            held.put(&mut writes);
            ctx.persist(writes);
        }
    }

    /// The leader answered an upload, or did not.
    pub(crate) fn uploaded(
        &mut self,
        ctx: &mut Context<'_>,
        batch: BatchId,
        body: Option<rpc_response::Body>,
    ) -> Result<(), StoreError> {
        let Some(mut contribution) = self.active.get(&batch).cloned() else {
            return Ok(());
        };
        let Some(view) = tasks::task(&ctx.view, &batch.task)? else {
            return Ok(());
        };
        let leader = view.task.leader().map(|l| l.node_key);
        match (body, leader) {
            (Some(rpc_response::Body::Receipt(receipt)), Some(leader)) => {
                if let Ok(receipt) = Receipt::check(receipt, leader)
                    && receipt.batch == batch
                    && Some(receipt.report_id) == uploaded_id(&ctx.view, batch)?
                    && contribution.state == State::Outbox
                {
                    let received_at_ms = receipt.received_at_ms;
                    self.upload_at.remove(&batch);
                    let mut writes = Batch::new();
                    inclusion::keep_receipt(&mut writes, &receipt);
                    contribution.state = State::Uploaded { received_at_ms };
                    self.save(ctx, contribution, writes);
                }
            }
            (Some(rpc_response::Body::Refusal(refusal)), _)
                if RefusalCode::from_number(refusal.code) == RefusalCode::Rejected
                    && contribution.state == State::Outbox =>
            {
                let detail = shown(&refusal.detail);
                let refused = Contribution {
                    state: State::Refused,
                    detail: format!(
                        "the leader rejected the report: {detail}; the leader still has the report, so the charge stays \
                         at least until the batch ends"
                    ),
                    ..contribution
                };
                self.upload_at.remove(&batch);
                self.save(ctx, refused, Batch::new());
            }
            (Some(rpc_response::Body::Refusal(refusal)), _) => {
                // A leader that has the report says so even after the close; one that has not never takes it.
                if RefusalCode::from_number(refusal.code) == RefusalCode::Closed {
                    self.upload_at.insert(batch, u64::MAX);
                }
                let why = shown(&refusal.detail);
                let obstacle = format!("the leader did not accept the report ({why})");
                self.hindered(ctx, batch, obstacle);
            }
            _ => {}
        }
        Ok(())
    }
}

/// Whether a contribution that is under way may still report.
pub(super) fn recheck(ctx: &Context<'_>, view: &TaskView, own: &Contribution) -> Checked<CertifiedCommittee> {
    match consent::of_task(&ctx.view, &view.id)? {
        Some(consent) => super::may_report(ctx, &consent, view, own.mode, Some(&own.payer())),
        None => Ok(Err(CommandError::new("refused", "no consent covers it"))),
    }
}

/// A peer's words as far as they are kept.
fn shown(detail: &str) -> String {
    let visible = detail.chars().filter(|c| !c.is_control());
    visible.take(REFUSAL_MAX).collect()
}

/// That the leader of a task is not reached, with its name.
fn unreachable(store: &dyn Read, task: &Task) -> Result<String, StoreError> {
    let name = match task.leader() {
        Some(leader) => crate::kernel::names::label(store, &leader.identity)?,
        None => String::new(),
    };
    Ok(format!("the leader '{name}' could not be reached"))
}
