//! The author of a campaign: signs it, and tells the scheduler its next step.

use fieldmark_fl::improvement;
use fieldmark_ledger::batch::{self as ledger_batch, BatchView, Phase};
use fieldmark_ledger::campaigns::{self as ledger, CampaignView};
use fieldmark_ledger::catalogue;
use fieldmark_ledger::tasks::{self, TaskView};
use fieldmark_protocol::aggregation::ShareBlob;
use fieldmark_protocol::campaign::{Campaign, LastLayer, TaskPosition};
use fieldmark_protocol::challenge::{Challenge, Slice};
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::SKEW_MS;
use fieldmark_protocol::{Kind, PublicKey, RecordId};

use super::cost::mismatch;
use super::{Cost, finished, table, waiting};
use crate::aggregation::committee::CertifiedCommittee;
use crate::aggregation::{course, reveal, shares};
use crate::kernel::author::{self, Signer};
use crate::kernel::context::{Checked, CommandResult, Context, Work, invalid, or_refuse, refuse};
use crate::registry::access::earned::challenges::untrainable;
use crate::series::feedback::result_name;
use crate::series::jobs::ModelJob;
use crate::series::scheduler::Step;

/// Signs a campaign, and stores its basis, which is empty unless it trains a last layer.
pub(super) fn create(ctx: &mut Context<'_>, campaign: &Campaign, basis: &[u8]) -> CommandResult {
    let named = campaign
        .method
        .last_layer()
        .into_iter()
        .flat_map(LastLayer::blobs);
    if !named.eq(LastLayer::split(basis).map(ShareBlob::of)) {
        return refuse("invalid", "the campaign names another basis");
    }
    or_refuse!(Campaign::decode(&campaign.encode()).map_err(invalid));
    or_refuse!(Cost::of(campaign).map_err(invalid));
    if let Some(base) = campaign.base() {
        or_refuse!(check_base(ctx, campaign, &base)?);
    }
    or_refuse!(CertifiedCommittee::check(&ctx.view, &campaign.round)?.map_err(invalid));
    let signed = author::append(ctx, Signer::Identity, Kind::Campaign, campaign.encode())?;
    if signed.is_ok() {
        shares::store_basis(ctx, basis);
    }
    Ok(author::recorded(signed))
}

/// Whether the base can be trained, and the result's version is free.
fn check_base(ctx: &Context<'_>, campaign: &Campaign, base: &RecordId) -> Checked<()> {
    let Some(base) = catalogue::release(&ctx.view, base)? else {
        return refuse(
            "not-found",
            "the campaign's base release was not found on this node",
        );
    };
    let is_own_improvement = campaign.kind().is_improvement() && base.author == ctx.identity();
    if let Some(message) = untrainable(&base).filter(|_| !is_own_improvement) {
        return refuse("refused", message);
    }
    if let Some(message) = mismatch(campaign, &base) {
        return refuse("invalid", message);
    }
    let mine = catalogue::by_author(&ctx.view, &ctx.identity())?;
    let taken = |view: &catalogue::ReleaseView| {
        view.release.name == base.release.name && view.release.version == campaign.version
    };
    if mine.iter().any(taken) {
        let message = format!(
            "{}@{} is already published; choose a different version for the result",
            base.release.name, campaign.version
        );
        return refuse("conflict", message);
    }
    Ok(Ok(()))
}

/// The next step of a campaign of this identity.
pub(crate) fn next_step(ctx: &mut Context<'_>, id: &RecordId) -> Result<Step, StoreError> {
    let Some(view) = ledger::campaign(&ctx.view, id)? else {
        return Ok(Step::Done);
    };
    let round = &view.campaign.round;
    let members = course::members(&ctx.view, &view, ctx.now)?;
    let joined = u32::try_from(members.len()).unwrap_or(u32::MAX);
    let steps = ledger::steps(&ctx.view, &view)?;
    if let Some(selected) = course::Selected::of(&ctx.view, &view, &steps)? {
        return match selected.awaits_result() {
            true => make_result(ctx, &view, selected.task),
            false => name_result(&ctx.view, &view, selected),
        };
    }
    // An author who was offline may have repeated a comparison before learning of its release. A retired campaign gets no
    // further step.
    if course::final_step(&ctx.view, &view, &steps)?.is_some() || round.is_retired() {
        return Ok(Step::Done);
    }
    let position = TaskPosition {
        campaign: *id,
        window: steps.last().map_or(0, |last| last.task.window.saturating_add(1)),
        reports_expected: joined,
        opens_at_ms: ctx.now,
        ..TaskPosition::default()
    };
    let enough = joined >= round.min_batch;
    let Some(last) = steps.last() else {
        let all = joined >= round.reports_expected.max(round.min_batch);
        let waited = ctx.now >= view.campaign.gathers_until_ms;
        return if all || (waited && enough) {
            Ok(open(&view, &position))
        } else {
            // Whoever joins is a reason to look again.
            Ok(Step::Wait(if waited {
                u64::MAX
            } else {
                view.campaign.gathers_until_ms
            }))
        };
    };
    let batch = ledger_batch::batch(&ctx.view, last.batch())?;
    let is_over = course::is_over(last, &batch);
    if is_over && last.task.has_share_blobs() && reveal::round_sum(&ctx.view, &last.task, &batch)?.is_none() {
        // A refused sum has no blob to wait for, so its round is repeated.
        // A blob that arrives, or is found withheld once the round is due, is a reason to look again.
        if shares::is_awaited(&ctx.view, last)? {
            return Ok(Step::Wait(u64::MAX));
        }
    } else if is_over {
        let reports_expected = present(&ctx.view, &view, &members, (last, &batch))?;
        let position = TaskPosition {
            reports_expected,
            ..position
        };
        return match last.task.round() {
            None => Ok(Step::Done),
            Some(round) if round.number.saturating_add(1) < round.rounds => {
                let position = TaskPosition {
                    number: round.number.saturating_add(1),
                    previous: Some(last.id),
                    ..position
                };
                open_next(&ctx.view, &view, position)
            }
            Some(_) => conclude(ctx, &view, (&steps, last.id), (&position, false)),
        };
    }
    repeat(ctx, &view, (&steps, last, batch.phase), position)
}

/// Holds a step again that was not released or lacks the blob of a share, once its time is over, with as many as there are.
fn repeat(
    ctx: &mut Context<'_>,
    view: &CampaignView,
    (steps, last, phase): (&[TaskView], &TaskView, Phase),
    position: TaskPosition,
) -> Result<Step, StoreError> {
    let ended = matches!(phase, Phase::Aborted | Phase::Disagreement);
    let again_at_ms = if ended {
        last.task.closes_at_ms
    } else {
        last.task.due_at_ms().saturating_add(SKEW_MS)
    };
    // A company that signs that it is ready is a reason to look again.
    let again_at_ms = again_at_ms.max(waiting::repeats_at_ms(&ctx.view, view, steps, ctx.now)?);
    if ctx.now < again_at_ms {
        return Ok(Step::Wait(again_at_ms));
    }
    // Whoever joins is a reason to look again.
    if position.reports_expected < view.campaign.round.min_batch {
        return Ok(Step::Wait(u64::MAX));
    }
    match last.task.round() {
        Some(round) => {
            let position = TaskPosition {
                number: round.number,
                previous: round.previous,
                units: round.units(),
                ..position
            };
            Ok(open(view, &position))
        }
        None => {
            let last_round = steps.iter().rev().find(|step| step.task.round().is_some());
            match last_round.map(|step| step.id) {
                Some(last_round) => conclude(ctx, view, (steps, last_round), (&position, true)),
                None => Ok(Step::Done),
            }
        }
    }
}

/// How many reports end the step after a released one: as many as that had, and those of the companies that have returned since. A
/// company that is offline so delays one step, and not all.
fn present(
    store: &dyn Read,
    view: &CampaignView,
    members: &[PublicKey],
    (last, batch): (&TaskView, &BatchView),
) -> Result<u32, StoreError> {
    let mut count = members.len() as u64;
    if let Some(transcript) = batch.transcript() {
        let words = ledger::participations(store, &view.id)?;
        let is_back = |one: &&PublicKey| {
            words
                .get(*one)
                .is_some_and(|word| word.returns_in == last.task.window.max(1))
        };
        count = count.min(
            transcript
                .count
                .saturating_add(members.iter().filter(is_back).count() as u64),
        );
    }
    Ok(u32::try_from(count).unwrap_or(u32::MAX))
}

/// Opens the round after a released one. A selection states its units, which need the sums of all training rounds.
fn open_next(store: &dyn Read, view: &CampaignView, mut position: TaskPosition) -> Result<Step, StoreError> {
    if view.campaign.task(&position).is_public_selection() {
        let Some(sums) = course::sums(store, view, position.previous, position.number)? else {
            return Ok(Step::Wait(u64::MAX));
        };
        position.units = improvement::units(&view.campaign, &sums);
    }
    Ok(open(view, &position))
}

/// Gives the selection that chose the next version a leaderboard, under the name of that version's window in the model's series.
fn name_result(
    store: &dyn Read,
    view: &CampaignView,
    selected: course::Selected,
) -> Result<Step, StoreError> {
    let base = view
        .campaign
        .base()
        .map(|id| catalogue::release(store, &id))
        .transpose()?
        .flatten();
    let Some(base) =
        base.filter(|_| selected.result.is_some() && view.campaign.round.version.has_public_selection())
    else {
        return Ok(Step::Done);
    };
    if !tasks::challenges_of(store, &selected.task)?.is_empty() {
        return Ok(Step::Done);
    }
    let name = result_name(store, &base)?.unwrap_or_else(|| view.campaign.result_name());
    Ok(Step::Name(Box::new(Challenge {
        task: selected.task,
        ..comparison(view, &name)
    })))
}

fn open(view: &CampaignView, position: &TaskPosition) -> Step {
    Step::Sign(Box::new((view.campaign.task(position), None)))
}

/// Starts the job that builds the release from the rounds up to `last`. Its result wakes the campaign.
fn make_result(ctx: &mut Context<'_>, view: &CampaignView, last: RecordId) -> Result<Step, StoreError> {
    if !ctx.working_on(Work::Improve(view.id))
        && let Some(finished) = finished(&ctx.view, view, last)?
    {
        ctx.compute(ModelJob::Improve(Box::new(finished)), Work::Improve(view.id));
    }
    Ok(Step::Wait(u64::MAX))
}

/// Has the release made that came of a campaign, then opens its comparison with the base, perhaps `again`.
fn conclude(
    ctx: &mut Context<'_>,
    view: &CampaignView,
    (steps, last): (&[TaskView], RecordId),
    (position, again): (&TaskPosition, bool),
) -> Result<Step, StoreError> {
    let Some(result) = course::result(&ctx.view, view, steps, last)? else {
        return make_result(ctx, view, last);
    };
    let mut task = view.campaign.compared(position, result);
    if view.campaign.kind().is_table()
        && let Some(finished) = finished(&ctx.view, view, last)?
    {
        table::place_edges(&mut task, &finished.lesson);
    }
    let mut challenge = comparison(view, &task.name);
    if again {
        challenge.name = format!("{}-{}", task.name, position.window);
    }
    Ok(Step::Sign(Box::new((task, Some(challenge)))))
}

/// The challenge that shows what a campaign came to.
fn comparison(view: &CampaignView, name: &str) -> Challenge {
    let statistics = &view.campaign.round.statistics;
    let slice = |name: &String| Slice {
        name: name.clone(),
        description: String::new(),
    };
    Challenge {
        name: name.to_owned(),
        scenario: format!(
            "The result of the campaign '{}' compared with its base release, on held-out records.",
            view.campaign.name()
        ),
        // Filled in when the task is signed.
        task: RecordId::new([0; 32]),
        slices: statistics.slices.iter().map(slice).collect(),
        clean_slice: statistics.slices.first().cloned().unwrap_or_default(),
        metric: statistics.extra.score.name().to_owned(),
        previous: None,
        witnesses: Vec::new(),
        submissions: fieldmark_protocol::submission::Rule::default(),
    }
}
