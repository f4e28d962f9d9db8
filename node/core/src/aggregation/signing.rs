//! Signs the records that create and abort a task.

use fieldmark_ledger::{catalogue, tasks};
use fieldmark_protocol::Kind;
use fieldmark_protocol::aggregation::{Abort, AbortReason, BatchId};
use fieldmark_protocol::challenge::Challenge;
use fieldmark_protocol::task::Task;

use crate::aggregation::committee::CertifiedCommittee;
use crate::aggregation::params;
use crate::kernel::author::{Signer, append, recorded};
use crate::kernel::context::{CommandResult, Context, invalid, not_found, or_refuse, refuse};
use crate::kernel::output::Reply;

/// Whether a challenge and its task can be signed, regardless of the identities that they name.
///
/// # Errors
/// Why not, in words.
pub fn check_challenge(task: &Task, challenge: &Challenge) -> Result<(), String> {
    Task::decode(&task.encode()).map_err(|error| error.to_string())?;
    params::check(task).map_err(|error| error.to_string())?;
    if !task.counts_unlabelled() {
        return Err(
            "a feedback window must allow missing views, because served predictions may never get a label"
                .to_owned(),
        );
    }
    // Read back before the task is signed, which would stand alone without its challenge.
    Challenge::decode(&challenge.encode()).map_err(|error| error.to_string())?;
    if !has_same_slices(task, challenge) {
        return Err("the challenge and its task list different slices".to_owned());
    }
    let measured = task.statistics.extra.score.name();
    if challenge.metric != measured {
        return Err(format!(
            "the challenge declares the metric '{}', but its task measures '{measured}'; use the same metric for both",
            challenge.metric
        ));
    }
    Ok(())
}

/// Whether a challenge describes exactly the slices that its task measures.
pub(crate) fn has_same_slices(task: &Task, challenge: &Challenge) -> bool {
    challenge
        .slices
        .iter()
        .map(|slice| &slice.name)
        .eq(&task.statistics.slices)
}

/// Registers a task and the challenge it measures.
pub(crate) fn create_challenge(ctx: &mut Context<'_>, task: &Task, challenge: &Challenge) -> CommandResult {
    if let Err(why) = check_challenge(task, challenge) {
        return refuse("invalid", why);
    }
    for release in &task.statistics.releases {
        if catalogue::release(&ctx.view, release)?.is_none() {
            return not_found("release", release.short());
        }
    }
    if let Some(error) =
        crate::registry::access::earned::challenges::objection(&ctx.view, &ctx.identity(), task)?
    {
        return Ok(Err(error));
    }
    or_refuse!(CertifiedCommittee::check(&ctx.view, task)?.map_err(invalid));
    let task_id = or_refuse!(append(ctx, Signer::Identity, Kind::Task, task.encode())?);
    let challenge = Challenge {
        task: task_id,
        ..challenge.clone()
    };
    let signed = append(ctx, Signer::Identity, Kind::Challenge, challenge.encode())?;
    Ok(signed.map(|id| Reply::Recorded(vec![id, task_id])))
}

/// Ends a batch without a release, if no share is public yet.
pub(crate) fn abort(ctx: &mut Context<'_>, batch: BatchId, detail: &str) -> CommandResult {
    use fieldmark_ledger::batch::Phase;
    let Some(task) = tasks::task(&ctx.view, &batch.task)? else {
        return not_found("task", batch.task.short());
    };
    let seat = task.task.seat(&ctx.node_key());
    if task.author != ctx.identity() && seat.is_none() {
        return refuse(
            "refused",
            "only the operator or an aggregator of a task can abort it",
        );
    }
    match fieldmark_ledger::batch::batch(&ctx.view, batch)?.phase {
        Phase::Aborted => return refuse("conflict", "the batch is already aborted"),
        Phase::Shares | Phase::Released => {
            return refuse(
                "conflict",
                "the batch can no longer be aborted: one of its shares is public, so it counts as released",
            );
        }
        _ => {}
    }
    let abort = Abort {
        batch,
        reason: AbortReason::ByHand,
        detail: detail.to_owned(),
    };
    or_refuse!(Abort::decode(&abort.encode()).map_err(invalid));
    let signer = if task.author == ctx.identity() {
        Signer::Identity
    } else {
        Signer::Node
    };
    append(ctx, signer, Kind::Abort, abort.encode()).map(recorded)
}
