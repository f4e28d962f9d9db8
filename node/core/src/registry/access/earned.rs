//! Automatic grants: in return for feedback, and for contributors to a challenge ([`challenges`]).
//!
//! The end of a renewal depends only on the window of the proven report. Proving a report again, or late, therefore gains
//! nothing, and the publisher's nodes agree without coordination.

pub(crate) mod challenges;

use fieldmark_ledger::batch::{self, Phase};
use fieldmark_ledger::catalogue::ReleaseView;
use fieldmark_ledger::tasks::{self, TaskView};
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::release::Access;
use fieldmark_protocol::report::Receipt;
use fieldmark_protocol::task::{Task, TaskKind};

use super::{Basis, Case, Claim, ReportProof, Verdict};
use crate::kernel::audit;
use crate::kernel::context::Context;
use crate::registry::participation;

/// Length of a first grant while the model has no running series: 30 days, in milliseconds.
const FIRST_GRANT_MS: u64 = 30 * 86_400_000;
/// Periods for which a report renews access after its window closes. With two, one window can fail.
const RENEWAL_PERIODS: u64 = 2;

/// On the publisher's node: decides an unanswered request of a case that is not [blocked](Case::is_blocked).
pub(super) fn verdict(
    store: &dyn Read,
    now_ms: u64,
    case: &Case,
    claim: Option<&Claim>,
) -> Result<Verdict, StoreError> {
    let releases = super::releases(store, &case.subject)?;
    match claim {
        None => first_grant(store, now_ms, case, &releases),
        Some(Claim::Operator(_)) => Ok(Verdict::Manual),
        Some(Claim::Report(proof)) => renewal(store, now_ms, (case, &releases), proof),
        Some(Claim::Challenge(task)) => match tasks::task(store, task)? {
            Some(view) => challenges::verdict(store, now_ms, &case.subject, &view),
            None => Ok(Verdict::Later),
        },
    }
}

/// Whether feedback pays for a model. A request is for all its versions, so all that are still served must say so.
fn takes_feedback(releases: &[ReleaseView]) -> bool {
    let mut served = releases.iter().filter(|view| view.withdrawn.is_none()).peekable();
    served.peek().is_some() && served.all(|view| view.release.access() == Access::Feedback)
}

/// The release of a model that a task measures, if the task is a window of the publisher's own series.
fn measured<'r>(view: &TaskView, releases: &'r [ReleaseView]) -> Option<&'r ReleaseView> {
    let is_measured = |release: &&ReleaseView| view.task.statistics.releases.contains(&release.id);
    let release = releases.iter().find(is_measured)?;
    match view.task.kind() {
        TaskKind::Feedback(_) => (view.author == release.author).then_some(release),
        TaskKind::Challenge | TaskKind::Campaign(_) => None,
    }
}

fn first_grant(
    store: &dyn Read,
    now_ms: u64,
    case: &Case,
    releases: &[ReleaseView],
) -> Result<Verdict, StoreError> {
    let is_first = case
        .decisions()
        .all(|(_, decision)| !matches!(decision.basis, Basis::Manual | Basis::FirstFeedback));
    if !is_first || !takes_feedback(releases) {
        return Ok(Verdict::Manual);
    }
    let mut until_ms = None;
    for release in releases {
        for id in tasks::tasks_of(store, &release.id)? {
            let window = tasks::task(store, &id)?.filter(|view| measured(view, releases).is_some());
            until_ms = until_ms.max(window.and_then(|view| first_until_ms(&view.task, now_ms)));
        }
    }
    Ok(Verdict::Grant {
        until_ms: until_ms.unwrap_or(now_ms.saturating_add(FIRST_GRANT_MS)),
    })
}

/// One period after the close of the window that takes the requests served now; `None` if the series has no such window.
fn first_until_ms(task: &Task, now_ms: u64) -> Option<u64> {
    let series = match task.kind() {
        TaskKind::Feedback(series) => series,
        TaskKind::Challenge | TaskKind::Campaign(_) => return None,
    };
    let passed = now_ms
        .saturating_add(series.label_delay_ms)
        .checked_sub(task.opens_at_ms);
    let steps = passed.map_or(0, |passed| passed / series.period_ms.max(1) + 1);
    let later = steps.saturating_add(1).saturating_mul(series.period_ms);
    (task.window.saturating_add(steps) < u64::from(series.windows))
        .then(|| task.closes_at_ms.saturating_add(later))
}

/// The end of the grant that a report to this window earns.
fn renewed_until_ms(task: &Task) -> u64 {
    let period_ms = match task.kind() {
        TaskKind::Feedback(series) => series.period_ms,
        TaskKind::Challenge | TaskKind::Campaign(_) => 0,
    };
    task.closes_at_ms
        .saturating_add(RENEWAL_PERIODS.saturating_mul(period_ms))
}

fn renewal(
    store: &dyn Read,
    now_ms: u64,
    (case, releases): (&Case, &[ReleaseView]),
    proof: &ReportProof,
) -> Result<Verdict, StoreError> {
    let deny = |reason: &str| Ok(Verdict::Deny(reason.to_owned()));
    if !takes_feedback(releases) || !case.was_granted() {
        return deny(
            "feedback renews only an earlier grant of a model that is published with feedback access",
        );
    }
    let Ok(batch) = BatchId::from_wire(&proof.receipt.task, proof.receipt.window) else {
        return deny("the receipt is invalid");
    };
    let Some(view) = tasks::task(store, &batch.task)? else {
        return Ok(Verdict::Later);
    };
    if measured(&view, releases).is_none() || view.batch() != batch {
        return deny("the report is not for the vendor's feedback series of this model");
    }
    let until_ms = renewed_until_ms(&view.task);
    let renewals = case
        .decisions()
        .filter(|(_, decision)| matches!(decision.basis, Basis::Renewal { .. }));
    if until_ms <= now_ms
        || renewals
            .filter_map(|(_, decision)| decision.until_ms())
            .any(|used| until_ms <= used)
    {
        return deny("the report is too old, or has already renewed your access");
    }
    let receipt = view
        .task
        .leader()
        .and_then(|leader| Receipt::check(proof.receipt.clone(), leader.node_key).ok());
    let Some(receipt) = receipt else {
        return deny("the receipt is invalid");
    };
    if receipt.report_id != participation::report_id(&case.subject.customer, &proof.opening) {
        return deny("the report belongs to another identity");
    }
    // The rule on windows can leave a report out. A receipt is then enough from a company that could have sent an empty report anyway.
    let is_left_out = proof.inclusion.count == 0
        && participation::eligible(store, (&view.id, &view.task), &case.subject.customer)? == Some(true);
    let batch = batch::batch(store, batch)?;
    match batch.phase {
        // Stolen keys could have signed every transcript.
        _ if batch.seats.iter().all(|seat| seat.is_displaced) => {
            deny("the committee's keys are no longer valid")
        }
        Phase::Released
            if is_left_out
                || participation::verified(&view.task, &batch, &receipt.report_id, &proof.inclusion)
                    .is_some() =>
        {
            Ok(Verdict::Grant { until_ms })
        }
        Phase::Open | Phase::Transcripts | Phase::Commitments | Phase::Shares => Ok(Verdict::Later),
        _ => deny("the report is not part of a released result"),
    }
}

/// On the customer's node, in the write that marks a report as counted or left out: requests the renewals that it earns. The proof tells
/// the publisher that this identity reported, so it is sent only where it extends a grant.
pub(crate) fn reported(ctx: &mut Context<'_>, view: &TaskView) -> Result<(), StoreError> {
    let until_ms = renewed_until_ms(&view.task);
    let renews = match view.task.kind() {
        TaskKind::Feedback(_) => until_ms > ctx.now,
        TaskKind::Challenge | TaskKind::Campaign(_) => false,
    };
    if !renews {
        return Ok(());
    }
    for release in challenges::restricted(&ctx.view, &view.task)? {
        let case = Case::load(&ctx.view, &super::subject(&release, ctx.identity()))?;
        let releases = super::releases(&ctx.view, &case.subject)?;
        let extends = case.until_ms().is_some_and(|current| current < until_ms) && !case.is_blocked();
        let is_paid = takes_feedback(&releases) && measured(view, &releases).is_some();
        if !extends || !is_paid || requested_until_ms(&ctx.view, &case)? >= until_ms {
            continue;
        }
        if let Some(proof) = participation::report_proof(&ctx.view, view.batch())? {
            let user = std::mem::replace(&mut ctx.trail.user, audit::consent_of(&view.task));
            let requested = super::request(ctx, &release, "", Some(Claim::Report(proof)));
            ctx.trail.user = user;
            // A node that may not sign now renews with its next report.
            drop(requested?);
        }
    }
    Ok(())
}

/// The end of the newest renewal that was requested; 0 for none.
fn requested_until_ms(store: &dyn Read, case: &Case) -> Result<u64, StoreError> {
    for (_, request) in case.requests() {
        if let Basis::Renewal { batch } = request.basis() {
            return Ok(tasks::task(store, &batch.task)?.map_or(0, |view| renewed_until_ms(&view.task)));
        }
    }
    Ok(0)
}

#[cfg(test)]
mod tests;
