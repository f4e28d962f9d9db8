//! A campaign whose last step had too few reports: who is ready, and when its author repeats the step.
//!
//! A company signs that it is ready with a Participation whose `returns_in` is the next window, so nothing else is stored. The author
//! repeats the step once the minimum batch is ready. It also repeats the step at growing intervals, in case a company is ready without saying so.
//! Nothing here depends on a dataset's records.

use fieldmark_ledger::batch::{self as ledger_batch, Phase};
use fieldmark_ledger::campaigns::{self as ledger, CampaignView};
use fieldmark_ledger::tasks::TaskView;
use fieldmark_protocol::aggregation::AbortReason;
use fieldmark_protocol::campaign::Participation;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::{Kind, PublicKey};

use crate::aggregation::course;
use crate::kernel::author::{self, Signer};
use crate::kernel::context::Context;
use crate::kernel::names;
use crate::series::consent::Consent;
use crate::series::contributor;

/// The first delay before a step is repeated although too few companies are ready.
const UNREADY_DELAY_MS: u64 = 600_000;
/// The longest delay before a step is repeated.
const DELAY_MS_MAX: u64 = 86_400_000;
/// The most companies that a message names.
const NAMED_MAX: usize = 5;

/// Why a campaign waits, if its last step was aborted and fewer companies are ready than a step needs.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn shortfall(store: &dyn Read, view: &CampaignView) -> Result<Option<String>, StoreError> {
    let steps = ledger::steps(store, view)?;
    let Some(last) = steps.last() else {
        return Ok(None);
    };
    let round = &view.campaign.round;
    if ledger_batch::batch(store, last.batch())?.phase != Phase::Aborted
        || view.stopped.is_some()
        || round.is_retired()
        || course::final_step(store, view, &steps)?.is_some()
    {
        return Ok(None);
    }
    let members = course::members(store, view, last.task.opens_at_ms)?;
    let missing = match lacks_reports(store, last)? {
        true => unready(store, view, &members, last)?,
        false => Vec::new(),
    };
    let ready = members.len().saturating_sub(missing.len());
    if ready >= round.min_batch as usize {
        return Ok(None);
    }
    Ok(Some(format!(
        "Waiting for {}: a round needs {} companies, and {ready} {} ready. No budget is spent meanwhile, and the campaign resumes by itself.",
        awaited(store, &missing)?,
        round.min_batch,
        if ready == 1 { "is" } else { "are" }
    )))
}

/// The earliest time at which the author repeats the last of `steps`; 0 unless that had too few reports.
pub(super) fn repeats_at_ms(
    store: &dyn Read,
    view: &CampaignView,
    steps: &[TaskView],
    now_ms: u64,
) -> Result<u64, StoreError> {
    let mut lacking = Vec::new();
    for step in steps.iter().rev() {
        if !lacks_reports(store, step)? {
            break;
        }
        lacking.push(step);
    }
    lacking.reverse();
    let Some(last) = lacking.last() else {
        return Ok(0);
    };
    let unready_at_ms = |step: &TaskView, count: usize| after(step, UNREADY_DELAY_MS, count);
    let at_ms = unready_at_ms(last, lacking.len());
    let members = course::members(store, view, now_ms)?;
    let ready = members
        .len()
        .saturating_sub(unready(store, view, &members, last)?.len());
    if ready < view.campaign.round.min_batch as usize {
        return Ok(at_ms);
    }
    // A company that is ready and never reports must not use up the campaign's steps. Only the repetitions that relied on
    // readiness count, so a long absence does not delay the company that returns.
    let pairs = lacking.iter().zip(lacking.iter().skip(1)).enumerate();
    let in_vain = pairs.filter(|(at, (step, next))| next.task.opens_at_ms < unready_at_ms(step, at + 1));
    let length_ms = last.task.closes_at_ms.saturating_sub(last.task.opens_at_ms);
    Ok(at_ms.min(after(last, length_ms, in_vain.count())))
}

/// After a step with too few reports, signs that this node is ready, if it could report to the repetition. Returns whether that has
/// to wait, because the node `is_paused` or its charge for the step is not settled yet.
pub(in crate::series) fn announce_ready(
    ctx: &mut Context<'_>,
    consent: &Consent,
    is_paused: bool,
) -> Result<bool, StoreError> {
    let Some(view) = ledger::campaign(&ctx.view, &consent.series)? else {
        return Ok(false);
    };
    let Some(last) = ledger::steps(&ctx.view, &view)?.pop() else {
        return Ok(false);
    };
    if !lacks_reports(&ctx.view, &last)? || unready(&ctx.view, &view, &[ctx.identity()], &last)?.is_empty() {
        return Ok(false);
    }
    if is_paused || contributor::kept(&ctx.view, last.batch())?.is_some_and(|own| !own.state.ended()) {
        return Ok(true);
    }
    let next = repetition(last, ctx.now);
    if contributor::permitted(ctx, consent, &next)?.is_ok() {
        let ready = Participation {
            campaign: view.id,
            leaves: false,
            returns_in: next.task.window,
        };
        author::say(ctx, Signer::Identity, Kind::Participation, ready.encode())?;
    }
    Ok(false)
}

fn lacks_reports(store: &dyn Read, step: &TaskView) -> Result<bool, StoreError> {
    let batch = ledger_batch::batch(store, step.batch())?;
    let mut reasons = batch.aborts.iter().map(|abort| abort.value.reason);
    Ok(batch.phase == Phase::Aborted && reasons.any(|reason| reason == AbortReason::TooFewReports))
}

/// The companies that have not signed that they are ready for the step after `last`.
fn unready(
    store: &dyn Read,
    view: &CampaignView,
    companies: &[PublicKey],
    last: &TaskView,
) -> Result<Vec<PublicKey>, StoreError> {
    let signed = ledger::participations(store, &view.id)?;
    let next = last.task.window.saturating_add(1);
    let is_unready = |company: &PublicKey| signed.get(company).is_none_or(|own| own.returns_in != next);
    Ok(companies.iter().copied().filter(is_unready).collect())
}

/// The end of a step, plus a delay that is 0 for a `count` of 0, `first_ms` for 1, and then doubles.
fn after(step: &TaskView, first_ms: u64, count: usize) -> u64 {
    let doubled = |times: usize| first_ms.saturating_mul(1_u64 << times.min(32));
    let delay_ms = count.checked_sub(1).map_or(0, doubled);
    step.task.closes_at_ms.saturating_add(delay_ms.min(DELAY_MS_MAX))
}

/// An unsigned stand-in for the repetition of a step. Its window differs, so it is charged anew.
fn repetition(mut step: TaskView, now_ms: u64) -> TaskView {
    let length_ms = step.task.closes_at_ms.saturating_sub(step.task.opens_at_ms);
    step.task.window = step.task.window.saturating_add(1);
    step.task.opens_at_ms = now_ms;
    step.task.closes_at_ms = now_ms.saturating_add(length_ms);
    step.created_at_ms = now_ms;
    step
}

/// The names of the missing companies.
fn awaited(store: &dyn Read, missing: &[PublicKey]) -> Result<String, StoreError> {
    let labels = missing
        .iter()
        .take(NAMED_MAX)
        .map(|company| names::label(store, company));
    let named = labels.collect::<Result<Vec<_>, _>>()?.join(", ");
    Ok(match missing.len() {
        0 => "more companies to join".to_owned(),
        1..=NAMED_MAX => named,
        _ => format!("{named} and others"),
    })
}
