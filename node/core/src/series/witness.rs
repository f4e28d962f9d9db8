//! Cosigns results: on request, and automatically for a challenge's operator, its aggregators and the witnesses that it names.
//!
//! A cosignature states that this node held the result while, as far as it knew, every aggregator's key was valid. It is what keeps a
//! result trusted after a revocation, so none is signed afterwards. The node key signs, because several nodes of one identity
//! would otherwise fork its log.

use fieldmark_ledger::batch::{self, Phase};
use fieldmark_ledger::board as ledger_board;
use fieldmark_ledger::payload::Body;
use fieldmark_ledger::tasks::{self, ChallengeView};
use fieldmark_ledger::{cosignatures, log};
use fieldmark_protocol::cosignature::Cosignature;
use fieldmark_protocol::machine::StoreError;
use fieldmark_protocol::{Kind, PublicKey, Record, RecordId};

use crate::kernel::author::{self, Signer};
use crate::kernel::context::{CommandResult, Context, refuse};
use crate::kernel::output::Reply;
use crate::registry::lifecycle::phase_name;
use crate::views::board::{self, BoardError};

/// Cosigns the results that arrived before this node could, such as under an earlier version.
pub(crate) fn start(ctx: &mut Context<'_>) -> Result<(), StoreError> {
    tasks::challenges(&ctx.view)?
        .iter()
        .try_for_each(|challenge| if_asked(ctx, challenge))
}

/// Looks at a new record that may complete a result.
pub(crate) fn stored(ctx: &mut Context<'_>, record: &Record) -> Result<(), StoreError> {
    let header = record.header();
    let task = match header.kind {
        Kind::Challenge => {
            return tasks::challenge(&ctx.view, &record.id())?
                .map_or(Ok(()), |challenge| if_asked(ctx, &challenge));
        }
        Kind::Task => Some(record.id()),
        Kind::AggregateShare => Body::of(record)
            .and_then(|body| body.batch())
            .map(|batch| batch.task),
        _ => None,
    };
    let Some(view) = task.map(|id| tasks::task(&ctx.view, &id)).transpose()?.flatten() else {
        return Ok(());
    };
    // Anyone can sign challenges and shares that cite a task, so its challenges are read only for a record of the result itself.
    let batch = batch::batch(&ctx.view, view.batch())?;
    if batch.phase != Phase::Released || view.id != record.id() && !batch.records().contains(&record.id()) {
        return Ok(());
    }
    tasks::challenges_of(&ctx.view, &view.id)?
        .iter()
        .try_for_each(|challenge| if_asked(ctx, challenge))
}

fn if_asked(ctx: &mut Context<'_>, challenge: &ChallengeView) -> Result<(), StoreError> {
    let task = tasks::task(&ctx.view, &challenge.challenge.task)?;
    let Some(view) = task.filter(|view| view.author == challenge.author) else {
        return Ok(());
    };
    // Anyone can name a witness, so a stranger's request is not enough.
    let trust = &ctx.shared.policy.trust;
    let is_known = trust.aggregators.contains(&view.author) || trust.protects(&view.task);
    let is_asked = view.author == ctx.identity()
        || view.task.seat(&ctx.node_key()).is_some()
        || is_known && challenge.challenge.witnesses.contains(&ctx.identity());
    if is_asked && !ctx.is_paused() {
        // It is refused while there is no result.
        drop(cosign(ctx, challenge.id)?);
    }
    Ok(())
}

/// Recomputes a challenge's leaderboard and cosigns it, once.
pub(crate) fn cosign(ctx: &mut Context<'_>, challenge: RecordId) -> CommandResult {
    let inputs = ledger_board::gather(&ctx.view, &challenge)?;
    let Some(inputs) = inputs.filter(|inputs| inputs.task.author == inputs.challenge.author) else {
        return refuse(
            "not-found",
            format!(
                "challenge {} has no task by its operator on this node",
                challenge.short()
            ),
        );
    };
    let (name, batch) = (&inputs.challenge.challenge.name, &inputs.batch);
    if let Some(before) = cosignatures::signed_by(&ctx.view, batch.batch, &ctx.node_key())? {
        return Ok(Ok(Reply::Recorded(vec![before])));
    }
    if batch.phase != Phase::Released {
        return refuse(
            "conflict",
            format!(
                "'{name}' has no result to cosign: its phase is '{}'",
                phase_name(&batch.phase)
            ),
        );
    }
    let head = log::last(&ctx.view, &inputs.challenge.log)?;
    let Some((seq, operator_head)) =
        head.filter(|_| !batch.is_displaced() && !inputs.challenge.author_equivocated)
    else {
        let message = format!(
            "a key that signed '{name}' was revoked or its log forked, so this node cannot tell whether the result was backdated"
        );
        return refuse("refused", message);
    };
    match board::board(&ctx.view, &challenge, &ctx.shared.policy.trust) {
        Ok(board) if board.records.is_some() => {}
        Err(BoardError::Store(error)) => return Err(error),
        _ => {
            return refuse(
                "invalid",
                format!("the shares of '{name}' do not add up to a leaderboard"),
            );
        }
    }
    let cosignature = Cosignature {
        challenge,
        batch: batch.batch,
        records: batch.records(),
        operator_records: seq.saturating_add(1),
        operator_head,
    };
    author::append(ctx, Signer::Node, Kind::Checkpoint, cosignature.encode()).map(author::recorded)
}

/// Binds a challenge's name to the operator by whom this node's user knows it.
pub(crate) fn bind_name(ctx: &mut Context<'_>, name: &str, operator: &PublicKey) -> Reply {
    ctx.persist(tasks::bind_name(name, operator));
    Reply::Recorded(Vec::new())
}
