//! A helper of a committee: checks for itself what the leader passes on, and answers repeated requests
//! alike.
//!
//! It keeps the commitments to the verification key, the key, and the first report id of each identity; a
//! leader that asks again with others is refused. States and output shares are durable before an answer
//! leaves; a state goes when its output share is there, and a report that is started again after that is
//! computed again.

use std::collections::BTreeMap;

use fieldmark_ledger::batch::{self as ledger_batch, Phase};
use fieldmark_ledger::tasks;
use fieldmark_protocol::aggregation::{BatchId, RejectionReason};
use fieldmark_protocol::machine::{Batch, Column, Read, StoreError};
use fieldmark_protocol::task::{SKEW_MS, Task};
use fieldmark_protocol::wire::{rpc_request, rpc_response};
use fieldmark_protocol::{PublicKey, ReportId, wire};
use prost::Message;

mod keys;
mod look;

use keys::{key_share, wrong_key};
use look::{Firsts, Look, look};

use crate::aggregation::jobs::{Fault, Initiated, ShareJob};
use crate::aggregation::leader::CHUNK;
use crate::aggregation::member::{self, Concluded};
use crate::aggregation::params;
use crate::kernel::context::{Context, Work};
use crate::kernel::guard;
use crate::kernel::output::InboundId;
use crate::kernel::rpc::RefusalCode;

/// Verification requests worked on at a time; more are told to come again.
pub const PENDING_MAX: usize = 64;

/// What a verification request is waiting for.
#[derive(Debug, Default)]
struct Pending {
    /// Decided without a job, by report id.
    decided: BTreeMap<ReportId, wire::VerifyOutcome>,
    /// Given to the job, in order.
    working: Vec<ReportId>,
}

/// The helper machine.
#[derive(Debug, Default)]
pub(crate) struct Helper {
    pending: BTreeMap<InboundId, Pending>,
}

/// A request that is not answered with what was asked.
enum Error {
    Refused(RefusalCode, String),
    Store(StoreError),
}

impl From<StoreError> for Error {
    fn from(error: StoreError) -> Self {
        Self::Store(error)
    }
}

type HelperResult<T> = Result<T, Error>;

fn refused<T>(code: RefusalCode, detail: &str) -> HelperResult<T> {
    Err(Error::Refused(code, detail.to_owned()))
}

fn invalid<T>(detail: &str) -> HelperResult<T> {
    refused(RefusalCode::Rejected, detail)
}

impl Helper {
    /// A request of the leader.
    pub(crate) fn request(
        &mut self,
        ctx: &mut Context<'_>,
        peer: PublicKey,
        inbound: InboundId,
        body: rpc_request::Body,
    ) -> Result<(), StoreError> {
        let answer = match body {
            rpc_request::Body::VerifyKeyShare(m) => key_share(ctx, peer, &m).map(Some),
            rpc_request::Body::VerifyInit(m) => self.init(ctx, peer, inbound, m),
            rpc_request::Body::VerifyFinish(m) => self.finish(ctx, peer, inbound, &m),
            rpc_request::Body::Conclude(m) => conclude(ctx, peer, &m).map(Some),
            _ => invalid("not a committee request"),
        };
        match answer {
            Ok(Some(body)) => ctx.respond(inbound, body),
            Ok(None) => {}
            Err(Error::Refused(code, detail)) => ctx.refuse(inbound, code, detail),
            Err(Error::Store(error)) => return Err(error),
        }
        Ok(())
    }

    fn init(
        &mut self,
        ctx: &mut Context<'_>,
        peer: PublicKey,
        inbound: InboundId,
        message: wire::VerifyInit,
    ) -> HelperResult<Option<rpc_response::Body>> {
        let (batch, task, own) = unconcluded(ctx, peer, &message.task, message.window)?;
        let Ok(verify_key) = <[u8; 32]>::try_from(message.verify_key.as_slice()) else {
            return invalid("the verification key is not 32 bytes long");
        };
        if let Some(why) = wrong_key(ctx, batch, &verify_key, &message.key_shares)? {
            return invalid(why);
        }
        if message.reports.len() > CHUNK || self.pending.len() >= PENDING_MAX {
            return refused(RefusalCode::Retry, "too many reports or pending requests");
        }
        let mut writes = Batch::new();
        member::put(&mut writes, batch, member::VERIFY_KEY, &[], verify_key);
        let mut pending = Pending::default();
        let mut jobs = Vec::new();
        let mut firsts = Firsts::default();
        for report in message.reports {
            let id = report
                .metadata
                .as_ref()
                .and_then(|m| ReportId::from_slice(&m.report_id).ok());
            let Some(id) = id else {
                return invalid("a report has no id");
            };
            match look(ctx, batch, &task, own, (id, report), &mut firsts)? {
                Look::Decided(outcome) => {
                    note_rejection(&mut writes, batch, &id, &outcome);
                    pending.decided.insert(id, outcome);
                }
                // Listed twice in one request.
                Look::Verify(_) if pending.working.contains(&id) => {}
                Look::Verify(report) => {
                    let contributor = report.metadata.contributor;
                    member::put(
                        &mut writes,
                        batch,
                        member::FIRST,
                        contributor.as_bytes(),
                        id.to_vec(),
                    );
                    member::note_id(&mut writes, &report.metadata);
                    super::receipts::put(&mut writes, &report.metadata, ctx.now);
                    pending.working.push(id);
                    jobs.push(*report);
                }
                Look::Later => {
                    return refused(
                        RefusalCode::Retry,
                        "a company's certificate or endorsement has not reached this node yet",
                    );
                }
            }
        }
        ctx.persist(writes);
        if jobs.is_empty() {
            return Ok(Some(outcomes(pending.decided)));
        }
        self.pending.insert(inbound, pending);
        let job = ShareJob::VerifyInit {
            shape: params::shape(&task),
            seat: u8::try_from(own).unwrap_or(u8::MAX),
            verify_key,
            hpke: ctx.keys().hpke.clone(),
            reports: jobs,
        };
        ctx.compute(job, Work::HelperInit { batch, inbound });
        Ok(None)
    }

    /// The first step of a request is done.
    pub(crate) fn initiated(
        &mut self,
        ctx: &mut Context<'_>,
        batch: BatchId,
        inbound: InboundId,
        results: Vec<Initiated>,
    ) {
        let Some(mut pending) = self.pending.remove(&inbound) else {
            return;
        };
        let mut writes = Batch::new();
        for (id, result) in std::mem::take(&mut pending.working).into_iter().zip(results) {
            let outcome = match result {
                Ok((state, share)) => {
                    let value = wire::VerifyMessage {
                        report_id: state,
                        message: share.clone(),
                    };
                    member::put(
                        &mut writes,
                        batch,
                        member::STATE,
                        id.as_bytes(),
                        value.encode_to_vec(),
                    );
                    passed(&id, share)
                }
                Err(Fault::Seal) => rejected(&id, RejectionReason::Seal),
                Err(_) => rejected(&id, RejectionReason::Proof),
            };
            note_rejection(&mut writes, batch, &id, &outcome);
            pending.decided.insert(id, outcome);
        }
        ctx.persist(writes);
        ctx.respond(inbound, outcomes(pending.decided));
    }

    fn finish(
        &mut self,
        ctx: &mut Context<'_>,
        peer: PublicKey,
        inbound: InboundId,
        message: &wire::VerifyFinish,
    ) -> HelperResult<Option<rpc_response::Body>> {
        let (batch, task, _) = unconcluded(ctx, peer, &message.task, message.window)?;
        if message.messages.len() > CHUNK || self.pending.len() >= PENDING_MAX {
            return refused(RefusalCode::Retry, "too many reports or pending requests");
        }
        let mut pending = Pending::default();
        let mut jobs = Vec::new();
        for message in &message.messages {
            let Ok(id) = ReportId::from_slice(&message.report_id) else {
                return invalid("a report has no id");
            };
            if member::get(&ctx.view, batch, member::OUTPUT, id.as_bytes())?.is_some() {
                pending.decided.insert(id, passed(&id, Vec::new()));
                continue;
            }
            match stored_state(&ctx.view, batch, &id)? {
                Some(held) => {
                    pending.working.push(id);
                    jobs.push((held.report_id, message.message.clone()));
                }
                None => {
                    return invalid("verification of a report was not started on this node");
                }
            }
        }
        if jobs.is_empty() {
            return Ok(Some(outcomes(pending.decided)));
        }
        self.pending.insert(inbound, pending);
        let job = ShareJob::VerifyFinish {
            shape: params::shape(&task),
            batch,
            reports: jobs,
        };
        ctx.compute(job, Work::HelperFinish { batch, inbound });
        Ok(None)
    }

    /// The second step of a request is done.
    pub(crate) fn finished(
        &mut self,
        ctx: &mut Context<'_>,
        batch: BatchId,
        inbound: InboundId,
        results: Vec<Option<Vec<u8>>>,
    ) {
        let Some(mut pending) = self.pending.remove(&inbound) else {
            return;
        };
        let mut writes = Batch::new();
        for (id, output) in std::mem::take(&mut pending.working).into_iter().zip(results) {
            let outcome = match output {
                Some(output) => {
                    member::put(&mut writes, batch, member::OUTPUT, id.as_bytes(), output);
                    member::delete(&mut writes, batch, member::STATE, id.as_bytes());
                    passed(&id, Vec::new())
                }
                None => rejected(&id, RejectionReason::Proof),
            };
            pending.decided.insert(id, outcome);
        }
        ctx.persist(writes);
        ctx.respond(inbound, outcomes(pending.decided));
    }
}

/// Keeps why a report is rejected here: the leader may conclude that of nothing it did not show.
fn note_rejection(writes: &mut Batch, batch: BatchId, id: &ReportId, outcome: &wire::VerifyOutcome) {
    if outcome.rejection != 0 {
        let reason = outcome.rejection.to_be_bytes();
        member::put(writes, batch, member::REJECTED, id.as_bytes(), reason);
    }
}

fn passed(id: &ReportId, verifier_share: Vec<u8>) -> wire::VerifyOutcome {
    wire::VerifyOutcome {
        report_id: id.to_vec(),
        verifier_share,
        rejection: 0,
    }
}

fn rejected(id: &ReportId, reason: RejectionReason) -> wire::VerifyOutcome {
    wire::VerifyOutcome {
        report_id: id.to_vec(),
        verifier_share: Vec::new(),
        rejection: reason.number(),
    }
}

fn outcomes(decided: BTreeMap<ReportId, wire::VerifyOutcome>) -> rpc_response::Body {
    let outcomes = decided.into_values().collect();
    rpc_response::Body::Outcomes(wire::VerifyOutcomes { outcomes })
}

fn stored_state(
    store: &dyn Read,
    batch: BatchId,
    id: &ReportId,
) -> Result<Option<wire::VerifyMessage>, StoreError> {
    let Some(bytes) = member::get(store, batch, member::STATE, id.as_bytes())? else {
        return Ok(None);
    };
    let damaged = |e| member::damaged(batch, member::STATE, id.as_bytes(), e);
    Ok(Some(
        wire::VerifyMessage::decode(bytes.as_slice()).map_err(damaged)?,
    ))
}

/// The task of a committee request, if this node has a helper's seat in it and `peer` leads it.
fn assigned(
    ctx: &mut Context<'_>,
    peer: PublicKey,
    task: &[u8],
    window: u64,
) -> HelperResult<(BatchId, Task, usize)> {
    let Ok(batch) = BatchId::from_wire(task, window) else {
        return invalid("invalid task id");
    };
    let Some(view) = tasks::task(&ctx.view, &batch.task)?.filter(|v| v.batch() == batch) else {
        return refused(RefusalCode::Retry, "the task has not reached this node yet");
    };
    if view.task.leader().map(|l| l.node_key) != Some(peer) {
        return invalid("you are not the leader of this task");
    }
    let own = view.task.seat(&ctx.node_key()).filter(|seat| *seat > 0);
    let Some(own) = own else {
        return invalid("this node is not a helper of the task");
    };
    if let Err(error) = ctx.sound(&view) {
        return invalid(&error);
    }
    if ctx.now + SKEW_MS < view.task.opens_at_ms {
        return invalid("the window has not opened");
    }
    if ledger_batch::batch(&ctx.view, batch)?.phase == Phase::Aborted {
        return refused(RefusalCode::Closed, "the batch was aborted");
    }
    // This node may have verified these reports before. Under a second key, the leader would learn more about them.
    if guard::LOST_UNTIL.get(&ctx.view, &[])? >= Some(view.task.opens_at_ms.saturating_sub(SKEW_MS))
        && Concluded::load(&ctx.view, batch)?.is_none()
    {
        return refused(
            RefusalCode::Closed,
            "this node has lost data since the window opened",
        );
    }
    Ok((batch, view.task, own))
}

/// The same, for steps that come before the conclusion: what they would add is not needed any more.
fn unconcluded(
    ctx: &mut Context<'_>,
    peer: PublicKey,
    task: &[u8],
    window: u64,
) -> HelperResult<(BatchId, Task, usize)> {
    let assigned = assigned(ctx, peer, task, window)?;
    if member::get(&ctx.view, assigned.0, member::CONCLUDED, &[])?.is_some() {
        return refused(RefusalCode::Closed, "the batch is concluded");
    }
    Ok(assigned)
}

/// The leader's conclusion: taken once, and only if this node accepted every report in it and was shown
/// every one that was not. The answer opens the group nonce, where the task has groups: the reports are fixed.
fn conclude(
    ctx: &mut Context<'_>,
    peer: PublicKey,
    message: &wire::Conclude,
) -> HelperResult<rpc_response::Body> {
    let (batch, task, _) = assigned(ctx, peer, &message.task, message.window)?;
    let Some(concluded) = Concluded::from_wire(message) else {
        return invalid("the conclusion is not sorted, or lists a report twice");
    };
    let group_nonce = match member::get_key(&ctx.view, batch, member::KEY_SHARE)? {
        Some(nonce) if task.has_groups() => nonce.to_vec(),
        _ => Vec::new(),
    };
    let done = rpc_response::Body::Done(wire::Done { group_nonce });
    if let Some(held) = Concluded::load(&ctx.view, batch)? {
        let same = held == concluded;
        return if same {
            Ok(done)
        } else {
            invalid("the batch was already concluded with a different result")
        };
    }
    let accepted = concluded.accepted.len() as u64;
    let has_expected = task.reports_expected != 0 && accepted >= u64::from(task.reports_expected);
    if ctx.now + SKEW_MS < task.closes_at_ms
        && !has_expected
        && member::complete_at(&ctx.view, (&batch.task, &task))?.is_none_or(|count| accepted < count)
    {
        return invalid("the window is still open");
    }
    if task.is_per_site() && accepted > task.reports_max() {
        return invalid("the conclusion accepts more reports than the task has sites");
    }
    for id in &concluded.accepted {
        if member::get(&ctx.view, batch, member::OUTPUT, id.as_bytes())?.is_none() {
            return invalid("the conclusion accepts a report that this node did not accept");
        }
    }
    for id in concluded.rejected.keys() {
        let mut shown = false;
        for tag in [member::REJECTED, member::STATE, member::OUTPUT] {
            shown |= member::get(&ctx.view, batch, tag, id.as_bytes())?.is_some();
        }
        if !shown {
            return invalid("the conclusion rejects a report that this node never received");
        }
    }
    let mut writes = drop_omitted(&ctx.view, batch, &concluded)?;
    member::put(
        &mut writes,
        batch,
        member::CONCLUDED,
        &[],
        message.encode_to_vec(),
    );
    ctx.persist(writes);
    Ok(done)
}

/// The writes that delete this node's shares of the reports that a conclusion omits.
fn drop_omitted(store: &dyn Read, batch: BatchId, concluded: &Concluded) -> Result<Batch, StoreError> {
    let mut writes = Batch::new();
    let shown = store.scan_all(Column::Aggregation, &member::key(batch, member::FIRST, &[]))?;
    let ids = shown.iter().filter_map(|(_, id)| ReportId::from_slice(id).ok());
    for id in ids.filter(|id| concluded.omits(id)) {
        member::drop_share(&mut writes, batch, &id);
    }
    Ok(writes)
}
