//! The end of a batch, the same for every aggregator: Transcript, then ShareCommitment
//! when all k Transcripts are equal, then AggregateShare when all k commitments are held. The leader adds
//! the Aggregate, except in rounds whose shares are in blobs ([`crate::aggregation::shares`]).
//!
//! The noisy share is persisted with its nonce before the commitment is signed: noise is drawn once and
//! cannot be averaged away, whatever restarts. Output shares are added up a few at a time and their sum is
//! persisted, so that memory does not grow with their number. Where a task has replicate groups, that goes
//! for each of them in turn, and the share is theirs one after the other, each with full noise.
//!
//! A batch that is not revealing by the time its task gives the committee is aborted, and every aggregator
//! seconds an abort that came in time: whichever of them a contributor trusts, it finds that one's word. An
//! aggregator that aborted never publishes its share afterwards, which is what makes a refund sound.

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_api::marketplace::fingerprinted;
use fieldmark_ledger::batch::{self as ledger_batch, BatchView, Ending, Phase};
use fieldmark_ledger::identity;
use fieldmark_ledger::tasks::{self, TaskView};
use fieldmark_protocol::aggregation::{
    Abort, AbortReason, Aggregate, AggregateShare, BatchId, NONCE_BYTES, Share, ShareBlob, ShareCommitment,
    commitment,
};
use fieldmark_protocol::machine::{Batch, StoreError};
use fieldmark_protocol::task::{Aggregator, Task};
use fieldmark_protocol::{Kind, RecordId, ReportId, groups};

use crate::aggregation::jobs::ShareJob;
use crate::aggregation::leader::Leader;
use crate::aggregation::member::{self, Concluded};
use crate::aggregation::overlap::{self, Overlap};
use crate::kernel::author::{self, Signer};
use crate::kernel::context::{Context, Work};
use crate::kernel::machine::Machine;
use crate::kernel::output::Event;
use crate::registry::lifecycle::phase_name;
use crate::{aggregation::params, aggregation::shares};

mod sums;

pub use sums::{
    Refusal, group_sums, is_summable, refusal, result_phase, round_sum, step_refusal, sum, total,
};

/// Most output shares added up at a time.
pub const ADD_MAX: usize = 256;
/// Bytes of output shares after which no more are added up at a time. 4 MiB.
pub const ADD_BYTES_MAX: usize = 4 << 20;
/// Time that a node needs to hear from the others: after it starts, and for the leader's abort.
const GRACE_MS: u64 = 5_000;
/// Time between two searches for the series of a concluded window.
const COMPARE_MS: u64 = 2_000;
/// Longest label of a member. Five must fit into the 512 bytes of an abort's detail, or a long name could prevent the abort.
const LABEL_BYTES_MAX: usize = 90;

/// The reveal machine.
#[derive(Debug, Default)]
pub(crate) struct Reveal {
    /// Batches this node aggregates that have not ended, with when it took them up and when they are due.
    active: BTreeMap<BatchId, (u64, u64)>,
    /// When the windows whose series is not known here are checked again.
    compare_at: BTreeMap<BatchId, u64>,
    /// The windows that have passed the [`overlap`] rule. One that is concluded later is compared with them in its own check.
    compared: BTreeSet<BatchId>,
}

impl Machine for Reveal {
    /// Takes up the batches that this node aggregates.
    fn start(&mut self, ctx: &mut Context<'_>) -> Result<(), StoreError> {
        for task in tasks::tasks(&ctx.view)? {
            self.task(ctx, &task)?;
        }
        Ok(())
    }

    fn task(&mut self, ctx: &mut Context<'_>, view: &TaskView) -> Result<(), StoreError> {
        if view.task.seat(&ctx.node_key()).is_some() && ctx.sound(view).is_ok() {
            self.active.insert(view.batch(), (ctx.now, view.task.due_at_ms()));
            self.advance(ctx, view.batch())?;
        }
        Ok(())
    }
}

impl Reveal {
    /// Goes on with a batch as far as the ledger allows; returns whether it has ended.
    pub(crate) fn advance(&mut self, ctx: &mut Context<'_>, batch: BatchId) -> Result<bool, StoreError> {
        if ctx.is_paused() || !self.active.contains_key(&batch) {
            return Ok(false);
        }
        let Some(task) = tasks::task(&ctx.view, &batch.task)? else {
            return Ok(false);
        };
        let view = ledger_batch::batch(&ctx.view, batch)?;
        let identity = ctx.identity();
        let own_abort = view.aborts.iter().any(|abort| abort.author == identity);
        let over = match view.phase {
            // The word of its identity, as the operator of the challenge, is not yet that of this node.
            Phase::Aborted if ledger_batch::ending(&ctx.view, batch, &ctx.node_key())? == Ending::Aborted => {
                true
            }
            Phase::Aborted => {
                if let Some(first) = view.aborts.first() {
                    abort(ctx, batch, first.value.reason, first.value.detail.clone())?;
                }
                false
            }
            Phase::Shares if own_abort => true,
            Phase::Released => {
                aggregate(ctx, &task.task, &view)?;
                true
            }
            // `expire` aborts it.
            _ if !view.any_share() && ctx.now >= task.task.due_at_ms() => false,
            _ => {
                if let Some(concluded) = Concluded::load(&ctx.view, batch)?
                    && self.may_commit(ctx, &task.task, &view, &concluded)?
                {
                    step(ctx, &task.task, &view, &concluded)?;
                }
                false
            }
        };
        if over {
            self.active.remove(&batch);
            self.compare_at.remove(&batch);
            self.compared.remove(&batch);
            let reports = view.transcript().map_or(0, |t| t.count);
            member::notify(ctx, batch, phase_name(&view.phase), reports);
        }
        Ok(over)
    }

    /// Applies the [`overlap`] rule until this node has committed. No share is published without every commitment, so one aggregator
    /// that objects stops the result.
    fn may_commit(
        &mut self,
        ctx: &mut Context<'_>,
        task: &Task,
        view: &BatchView,
        concluded: &Concluded,
    ) -> Result<bool, StoreError> {
        let own = task.seat(&ctx.node_key()).and_then(|seat| view.seats.get(seat));
        if own.is_none_or(|own| own.commitment.is_some()) || self.compared.contains(&view.batch) {
            return Ok(true);
        }
        if self.compare_at.get(&view.batch).is_some_and(|at| ctx.now < *at) {
            return Ok(false);
        }
        match overlap::check(&ctx.view, &ctx.node_key(), view.batch, task, concluded)? {
            Overlap::Safe => {
                self.compared.insert(view.batch);
                return Ok(true);
            }
            Overlap::Undecided => drop(
                self.compare_at
                    .insert(view.batch, ctx.now.saturating_add(COMPARE_MS)),
            ),
            Overlap::Revealing(why) => abort(ctx, view.batch, AbortReason::TooFewReports, why)?,
        }
        Ok(false)
    }

    /// Aborts the batches that are overdue, and names only the members that this node knows to be at fault.
    pub(crate) fn expire(&self, ctx: &mut Context<'_>, leader: &Leader) -> Result<(), StoreError> {
        if ctx.is_paused() {
            return Ok(());
        }
        let now = ctx.now;
        for (&batch, &(since, due)) in self.active.iter().filter(|(_, (_, due))| now >= *due) {
            let view = ledger_batch::batch(&ctx.view, batch)?;
            if view.any_share() || matches!(view.phase, Phase::Aborted | Phase::Released) {
                continue;
            }
            let all_agreed = view.transcripts().is_some();
            let mut late = Vec::from_iter(
                view.seats
                    .iter()
                    .filter(|seat| match all_agreed {
                        true => seat.commitment.is_none(),
                        false => seat.transcript.is_none(),
                    })
                    .map(|seat| seat.aggregator),
            );
            let (own, first) = (ctx.node_key(), view.seats.first().map(|seat| seat.aggregator));
            if since.saturating_add(GRACE_MS) >= due {
                // This node was offline, so it cannot judge the others.
                late.retain(|member| member.node_key == own);
            } else if let Some(awaited) = leader.awaited(ctx, batch)? {
                late = awaited;
            } else if !all_agreed && let Some(first) = first.filter(|first| first.node_key != own) {
                // One silent member holds up every transcript, and only the leader knows which one it is.
                late.clear();
                if !ctx.connected(&first.node_key) {
                    late.push(first);
                } else if now < due.saturating_add(GRACE_MS) {
                    continue;
                }
            }
            overdue(ctx, batch, &late)?;
        }
        Ok(())
    }

    /// Every batch that has not ended, for a new look after the ledger changed.
    pub(crate) fn active(&self) -> Vec<BatchId> {
        self.active.keys().copied().collect()
    }

    /// Some more output shares are added up: keep their sum, and go on.
    pub(crate) fn added(
        &mut self,
        ctx: &mut Context<'_>,
        batch: BatchId,
        (upto, group): (usize, usize),
        sum: Result<Vec<u8>, String>,
    ) -> Result<(), StoreError> {
        let sum = sum.map_err(|detail| member::damaged(batch, member::OUTPUT, &[], detail))?;
        let count = u64::try_from(upto).unwrap_or(u64::MAX);
        let mut writes = Batch::new();
        // The sums of the groups before this one are complete.
        let (_, mut sums) = added(ctx, batch)?;
        sums.truncate(group * sum.len());
        let value = [&count.to_be_bytes()[..], &sums, &sum].concat();
        member::put(&mut writes, batch, member::ADDED, &[], value);
        ctx.persist(writes);
        self.advance(ctx, batch)?;
        Ok(())
    }

    /// The noisy share is computed: promise it.
    pub(crate) fn noised(
        &mut self,
        ctx: &mut Context<'_>,
        batch: BatchId,
        share: Result<Vec<u8>, String>,
    ) -> Result<(), StoreError> {
        let Ok(mut value) = share else { return Ok(()) };
        if member::get(&ctx.view, batch, member::NOISY, &[])?.is_none() {
            value.extend(ctx.random::<NONCE_BYTES>());
            let mut writes = Batch::new();
            member::put(&mut writes, batch, member::NOISY, &[], value);
            if let Some(concluded) = Concluded::load(&ctx.view, batch)? {
                member::drop_used(&mut writes, batch, &concluded);
            }
            ctx.persist(writes);
        }
        self.advance(ctx, batch)?;
        Ok(())
    }
}

/// Signs an abort. It promises that this node's share is never public, so none is signed once it is, though a
/// fork took the share's effect.
pub(super) fn abort(
    ctx: &mut Context<'_>,
    batch: BatchId,
    reason: AbortReason,
    detail: String,
) -> Result<(), StoreError> {
    if ledger_batch::ending(&ctx.view, batch, &ctx.node_key())? == Ending::Published {
        return Ok(());
    }
    let abort = Abort {
        batch,
        reason,
        detail,
    };
    author::say(ctx, Signer::Node, Kind::Abort, abort.encode())
}

/// Aborts a batch for which the committee took too long.
fn overdue(ctx: &mut Context<'_>, batch: BatchId, late: &[Aggregator]) -> Result<(), StoreError> {
    let mut names = Vec::new();
    for member in late {
        let name = identity::name(&ctx.view, &member.identity)?;
        let label =
            Some(fingerprinted(name.as_deref(), &member.identity)).filter(|it| it.len() <= LABEL_BYTES_MAX);
        names.push(label.unwrap_or_else(|| member.identity.fingerprint()));
    }
    let detail = match names.join(", ").as_str() {
        "" => "this aggregator cannot tell who was late".to_owned(),
        names => format!("{names} did not respond before the deadline"),
    };
    abort(ctx, batch, AbortReason::Overdue, detail)
}

/// The abort of a batch with fewer reports than are released.
pub(crate) fn too_few(task: &Task, batch: BatchId, accepted: u64) -> Option<Abort> {
    let needed = params::reports_needed_words(task);
    (accepted < task.reports_needed()).then(|| Abort {
        batch,
        reason: AbortReason::TooFewReports,
        detail: format!("too few were accepted: {accepted} of at least {needed}"),
    })
}

/// The next record this seat owes, if it is time for one.
fn step(
    ctx: &mut Context<'_>,
    task: &Task,
    view: &BatchView,
    concluded: &Concluded,
) -> Result<(), StoreError> {
    let own = task.seat(&ctx.node_key()).and_then(|seat| view.seats.get(seat));
    let Some(own) = own else { return Ok(()) };
    let batch = view.batch;
    let accepted = u64::try_from(concluded.accepted.len()).unwrap_or(u64::MAX);
    if let Some(abort) = too_few(task, batch, accepted) {
        return self::abort(ctx, batch, abort.reason, abort.detail);
    }
    let group_seed = member::group_seed(&ctx.view, batch)?;
    if task.has_groups() && group_seed.is_none() {
        // The committee has not opened its nonces yet.
        return Ok(());
    }
    let transcript = concluded.transcript(batch, group_seed);
    if own.transcript.is_none() {
        author::say(ctx, Signer::Node, Kind::Transcript, transcript.encode())?;
        return Ok(());
    }
    if view.phase == Phase::Disagreement {
        let detail = "the aggregators' transcripts differ".to_owned();
        return abort(ctx, batch, AbortReason::Disagreement, detail);
    }
    if view.agreed != Some(transcript.digest()) {
        return Ok(());
    }
    let Some((bytes, nonce)) = noisy_share(ctx, task, batch, concluded)? else {
        return Ok(());
    };
    let share = published_form(task, &bytes);
    let Some(held) = &own.commitment else {
        let commitment = commitment(batch, &share, &nonce);
        let promise = ShareCommitment {
            batch,
            transcript: transcript.digest(),
            commitment,
        };
        author::say(ctx, Signer::Node, Kind::ShareCommitment, promise.encode())?;
        return Ok(());
    };
    if own.share.is_none() && view.commitments().is_some() {
        let share = AggregateShare { batch, share, nonce };
        // A share that was not promised would not count: this seat stays silent rather than try for ever.
        if share.opens(&held.value) {
            publish(ctx, &share, bytes)?;
        }
    }
    Ok(())
}

/// The form in which a task's shares appear in their records.
#[must_use]
pub fn published_form(task: &Task, share: &[u8]) -> Share {
    if task.has_share_blobs() {
        Share::Blob(ShareBlob::of(share))
    } else {
        Share::Inline(fieldmark_fl::vdaf::packing::packed(share))
    }
}

/// Signs this node's share. Its blob is stored, and therefore served, in the same write as the record and never without
/// it: until the record is signed, this node may still abort.
fn publish(ctx: &mut Context<'_>, share: &AggregateShare, bytes: Vec<u8>) -> Result<(), StoreError> {
    let signed = author::append(ctx, Signer::Node, Kind::AggregateShare, share.encode())?;
    match (signed, share.share.blob()) {
        (Ok(_), Some(blob)) => shares::store(ctx, &blob, bytes),
        (Ok(_), None) => {}
        (Err(error), _) => ctx.event(Event::Unsigned {
            kind: Kind::AggregateShare.name().to_owned(),
            detail: error.message,
        }),
    }
    Ok(())
}

type NoisyShare = (Vec<u8>, [u8; NONCE_BYTES]);

/// The noisy share with its nonce as persisted; starts the job that makes it if there is none yet.
fn noisy_share(
    ctx: &mut Context<'_>,
    task: &Task,
    batch: BatchId,
    concluded: &Concluded,
) -> Result<Option<NoisyShare>, StoreError> {
    if let Some(value) = member::get(&ctx.view, batch, member::NOISY, &[])? {
        let damaged = || member::damaged(batch, member::NOISY, &[], "not a share");
        let at = value.len().checked_sub(NONCE_BYTES).ok_or_else(damaged)?;
        let (share, nonce) = value.split_at_checked(at).ok_or_else(damaged)?;
        let nonce = <[u8; NONCE_BYTES]>::try_from(nonce).map_err(|_| damaged())?;
        return Ok(Some((share.to_vec(), nonce)));
    }
    if ctx.working_on_share(batch) {
        return Ok(None);
    }
    let (added, sums) = added(ctx, batch)?;
    let shape = params::shape(task);
    let reports = concluded.accepted.len();
    let groups = task.groups(reports as u64);
    if let Some(group) = groups::group_at(added, reports, groups) {
        let positions = groups::range(group, reports, groups);
        let ordered = concluded.ordered(member::group_seed(&ctx.view, batch)?.as_ref());
        let next = ordered.get(added..positions.end).unwrap_or_default();
        let (more, outputs) = outputs(ctx, batch, next)?;
        let work = Work::Add {
            batch,
            upto: added + more,
            group,
        };
        // What is added up of this group, after the sums of those before it.
        let sum = if added == positions.start {
            Vec::new()
        } else {
            let each = sums.len() / (group + 1);
            sums.get(group * each..).unwrap_or_default().to_vec()
        };
        ctx.compute(ShareJob::Add { shape, sum, outputs }, work);
        return Ok(None);
    }
    let seed = ctx.random::<32>();
    let job = ShareJob::Noise {
        shape,
        sigma_squared: task.privacy.sigma_squared,
        groups,
        sums,
        seed,
    };
    ctx.compute(job, Work::Noise(batch));
    Ok(None)
}

/// How many of the accepted output shares are added up, and their sums, of one group after the other.
fn added(ctx: &Context<'_>, batch: BatchId) -> Result<(usize, Vec<u8>), StoreError> {
    let Some(value) = member::get(&ctx.view, batch, member::ADDED, &[])? else {
        return Ok((0, Vec::new()));
    };
    let count = |bytes: &[u8]| usize::try_from(u64::from_be_bytes(bytes.try_into().ok()?)).ok();
    let read = value
        .split_at_checked(8)
        .and_then(|(bytes, sum)| Some((count(bytes)?, sum.to_vec())));
    read.ok_or_else(|| member::damaged(batch, member::ADDED, &[], "not a sum"))
}

/// The first output shares of these reports, as many as are added up at a time.
fn outputs(
    ctx: &Context<'_>,
    batch: BatchId,
    accepted: &[ReportId],
) -> Result<(usize, Vec<Vec<u8>>), StoreError> {
    let (mut outputs, mut bytes) = (Vec::new(), 0);
    for id in accepted.iter().take(ADD_MAX) {
        let output = member::get(&ctx.view, batch, member::OUTPUT, id.as_bytes())?;
        let missing = || {
            member::damaged(
                batch,
                member::OUTPUT,
                id.as_bytes(),
                "the output share is missing",
            )
        };
        let output = output.ok_or_else(missing)?;
        bytes += output.len();
        outputs.push(output);
        if bytes >= ADD_BYTES_MAX {
            break;
        }
    }
    Ok((outputs.len(), outputs))
}

/// The leader adds up inline shares and publishes the sum, once.
fn aggregate(ctx: &mut Context<'_>, task: &Task, view: &BatchView) -> Result<(), StoreError> {
    // An aggregate vouches for the shares, which a stolen key may have signed.
    if task.seat(&ctx.node_key()) != Some(0) || !view.aggregates.is_empty() || view.is_displaced() {
        return Ok(());
    }
    let (Some(sums), Some(shares)) = (sums::unchecked(task, view), view.shares()) else {
        return Ok(());
    };
    let aggregate = Aggregate {
        batch: view.batch,
        count: view.transcript().map_or(0, |t| t.count),
        values: sums
            .iter()
            .flatten()
            .map(|v| i64::try_from(*v).unwrap_or(i64::MAX))
            .collect(),
        shares: shares.iter().map(|held| held.id).collect::<Vec<RecordId>>(),
    };
    author::say(ctx, Signer::Node, Kind::Aggregate, aggregate.encode())?;
    Ok(())
}
