//! The operator's side of every series: signs each task when it is due, and stops a series.
//!
//! A kind of series supplies only its next step, which follows from the ledger and the clock. The scheduler stores nothing, so a
//! restart changes nothing. A stop is a Withdrawal of the series' first record.

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_api::challenges::NextWindow;
use fieldmark_ledger::payload::{Body, Withdrawal};
use fieldmark_ledger::series::{Series, SeriesKind};
use fieldmark_ledger::{batch, campaigns as ledger, tasks};
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::challenge::Challenge;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::release::Release;
use fieldmark_protocol::task::Task;
use fieldmark_protocol::{Kind, PublicKey, Record, RecordId};

use crate::aggregation::signing;
use crate::kernel::author::{self, Signer};
use crate::kernel::context::{CommandResult, Context, invalid, not_found, or_refuse, refuse};
use crate::kernel::machine::Machine;
use crate::kernel::output::{Event, Reply};
use crate::registry::inventory;
use crate::series::campaigns;
use crate::specs::challenges::{self, Next, NextError};

mod recurring;

/// Delay before a record that was refused is tried again.
const RETRY_MS: u64 = 60_000;

/// What a series needs next.
#[derive(Debug)]
pub(crate) enum Step {
    /// Sign this task, with a challenge if it has a leaderboard.
    Sign(Box<(Task, Option<Challenge>)>),
    /// Sign this challenge, whose task is released already.
    Name(Box<Challenge>),
    /// Nothing before this time, unless a record or a result arrives.
    Wait(u64),
    /// No further task is signed automatically.
    Done,
}

/// The state machine that signs the tasks of this identity's series.
#[derive(Debug, Default)]
pub(crate) struct Scheduler {
    /// When to compute the next step of each series.
    due: BTreeMap<RecordId, u64>,
    /// The series that had no next step, perhaps only because the clock was wrong.
    done: BTreeSet<RecordId>,
    /// The feedback series, for which any release may be a new version.
    feedback: BTreeSet<RecordId>,
}

impl Machine for Scheduler {
    fn start(&mut self, ctx: &mut Context<'_>) -> Result<(), StoreError> {
        for view in ledger::campaigns(&ctx.view)? {
            self.add(ctx, view.author, &view.id)?;
        }
        for view in tasks::challenges(&ctx.view)? {
            if view.challenge.previous.is_none() {
                self.add(ctx, view.author, &view.id)?;
            }
        }
        Ok(())
    }

    fn stored(&mut self, ctx: &mut Context<'_>, record: &Record) -> Result<(), StoreError> {
        match record.header().kind {
            Kind::Campaign | Kind::Challenge | Kind::Task => {
                self.add(ctx, record.header().author, &record.id())?
            }
            Kind::Participation => {
                if let Some(Body::Participation(participation)) = Body::of(record) {
                    self.wake(participation.campaign, ctx.now);
                }
            }
            Kind::Release | Kind::RestrictedRelease => {
                self.due.extend(self.feedback.iter().map(|id| (*id, ctx.now)));
            }
            // A participant may have become eligible.
            Kind::Endorsement => self.due.values_mut().for_each(|at| *at = ctx.now),
            _ => {}
        }
        Ok(())
    }

    fn tick(&mut self, ctx: &mut Context<'_>) -> Result<(), StoreError> {
        if ctx.is_paused() {
            return Ok(());
        }
        let due = self.due.iter().filter(|(_, at)| **at <= ctx.now);
        for id in due.map(|(id, _)| *id).collect::<Vec<_>>() {
            match next_step(ctx, &id)? {
                Step::Done => {
                    self.done.insert(id);
                    self.due.remove(&id)
                }
                Step::Wait(at_ms) => self.due.insert(id, at_ms),
                Step::Name(challenge) => {
                    author::say(ctx, Signer::Identity, Kind::Challenge, challenge.encode())?;
                    self.due.insert(id, ctx.now.saturating_add(RETRY_MS))
                }
                Step::Sign(records) => {
                    sign(ctx, &records.0, records.1.as_ref())?;
                    // If the task was signed, its record wakes the series sooner.
                    self.due.insert(id, ctx.now.saturating_add(RETRY_MS))
                }
            };
        }
        Ok(())
    }

    fn deadline(&self, _ctx: &Context<'_>) -> u64 {
        self.due.values().copied().min().unwrap_or(u64::MAX)
    }
}

impl Scheduler {
    /// Makes every series due, because its next step was computed from another time.
    pub(crate) fn clock_changed(&mut self, now: u64) {
        self.due.values_mut().for_each(|at| *at = now);
        let done = std::mem::take(&mut self.done);
        self.due.extend(done.into_iter().map(|id| (id, now)));
    }

    /// Notes progress of a batch, which a campaign may be waiting for.
    pub(crate) fn moved(&mut self, ctx: &Context<'_>, batch: BatchId) -> Result<(), StoreError> {
        if !self.due.is_empty()
            && let Some(campaign) =
                tasks::task(&ctx.view, &batch.task)?.and_then(|view| view.task.campaign_id())
        {
            self.wake(campaign, ctx.now);
        }
        Ok(())
    }

    /// Publishes the release that a campaign trained.
    pub(crate) fn improved(
        &mut self,
        ctx: &mut Context<'_>,
        campaign: RecordId,
        result: Result<Box<Release>, String>,
    ) -> Result<(), StoreError> {
        let failure = match result {
            Ok(release) => inventory::publish(ctx, &release)?
                .err()
                .map(|error| error.message),
            Err(detail) => Some(detail),
        };
        let delay_ms = if failure.is_some() { RETRY_MS } else { 0 };
        self.wake(campaign, ctx.now.saturating_add(delay_ms));
        if let Some(detail) = failure {
            let campaign = campaign.short();
            ctx.event(Event::Unsigned {
                kind: Kind::Release.name().to_owned(),
                detail: format!("the result of campaign {campaign} is not published yet: {detail}"),
            });
        }
        Ok(())
    }

    fn add(&mut self, ctx: &Context<'_>, author: PublicKey, record: &RecordId) -> Result<(), StoreError> {
        if author == ctx.identity()
            && let Some(series) = Series::of(&ctx.view, record)?
        {
            self.due.insert(series.id, ctx.now);
            self.feedback
                .extend((series.kind == SeriesKind::Feedback).then_some(series.id));
        }
        Ok(())
    }

    fn wake(&mut self, series: RecordId, at_ms: u64) {
        self.due.entry(series).and_modify(|at| *at = at_ms);
    }
}

/// The window that an operator requests. That of a feedback series is signed in advance and opens on schedule, unless it is an
/// early window.
///
/// # Errors
/// [`NextError`]
pub fn next_window(
    store: &dyn Read,
    reference: &str,
    operator: &PublicKey,
    changes: &NextWindow,
    now_ms: u64,
) -> Result<Next, NextError> {
    let challenge = tasks::resolve_challenge(store, reference)?;
    if let Some(reason) = retirement(store, &challenge)? {
        return Err(NextError::Retired(reason));
    }
    let series = Series::of(store, &challenge)?;
    match series.filter(|series| series.operator == *operator) {
        Some(series) if series.stopped.is_some() => Err(NextError::Ended(series.name)),
        Some(series) if changes.now || changes.reports_expected.is_some() => {
            recurring::early(store, series, changes, now_ms)
        }
        Some(series) if series.kind == SeriesKind::Feedback => {
            recurring::amended(store, series, changes, now_ms)
        }
        _ => challenges::next(store, reference, operator, changes, now_ms),
    }
}

/// Stops the series of a record, and aborts its batches that have no public share. Replies with the Withdrawal record, followed by
/// the aborted tasks.
pub(crate) fn stop(ctx: &mut Context<'_>, record: &RecordId, reason: String) -> CommandResult {
    let Some(series) = Series::of(&ctx.view, record)? else {
        return not_found("series", record.short());
    };
    let noun = series.kind.noun();
    if series.operator != ctx.identity() {
        let message = format!("only its operator can stop a {noun}; a company can leave it");
        return refuse("refused", message);
    }
    if series.stopped.is_some() {
        return refuse("conflict", format!("the {noun} is already stopped"));
    }
    if let Some(view) = ledger::campaign(&ctx.view, &series.id)?
        && campaigns::progress(&ctx.view, &view)?.stage == campaigns::Stage::Finished
    {
        return refuse("conflict", "the campaign is already finished");
    }
    let release = series.id;
    let payload = Withdrawal { release, reason }.encode();
    or_refuse!(Withdrawal::decode(&payload).map_err(invalid));
    let mut ids = match author::append(ctx, Signer::Identity, Kind::Withdrawal, payload)? {
        Ok(id) => vec![id],
        Err(error) => return Ok(Err(error)),
    };
    for task in series.tasks(&ctx.view)? {
        // An abort would hide that the aggregators disagreed.
        if batch::batch(&ctx.view, task.batch())?.phase != batch::Phase::Disagreement
            && signing::abort(ctx, task.batch(), &format!("the {noun} was stopped"))?.is_ok()
        {
            ids.push(task.id);
        }
    }
    Ok(Ok(Reply::Recorded(ids)))
}

fn next_step(ctx: &mut Context<'_>, id: &RecordId) -> Result<Step, StoreError> {
    let running = Series::of(&ctx.view, id)?.filter(|series| series.stopped.is_none());
    match running.map(|series| series.kind) {
        Some(SeriesKind::Feedback) if retirement(&ctx.view, id)?.is_some() => Ok(Step::Done),
        Some(SeriesKind::Feedback) => recurring::next_step(&ctx.view, id, ctx.now),
        Some(SeriesKind::Campaign) => campaigns::next_step(ctx, id),
        // The operator of a challenge requests each window.
        Some(SeriesKind::Challenge) | None => Ok(Step::Done),
    }
}

/// Why the series of a challenge gets no further window.
fn retirement(store: &dyn Read, challenge: &RecordId) -> Result<Option<String>, StoreError> {
    let view = tasks::challenge(store, challenge)?;
    let task = view
        .map(|view| tasks::task(store, &view.challenge.task))
        .transpose()?;
    Ok(task.flatten().and_then(|view| view.task.retirement()))
}

fn sign(ctx: &mut Context<'_>, task: &Task, challenge: Option<&Challenge>) -> Result<(), StoreError> {
    let Some(challenge) = challenge else {
        return author::say(ctx, Signer::Identity, Kind::Task, task.encode());
    };
    if let Err(error) = signing::create_challenge(ctx, task, challenge)? {
        ctx.event(Event::Unsigned {
            kind: Kind::Challenge.name().to_owned(),
            detail: error.message,
        });
    }
    Ok(())
}

#[cfg(test)]
mod tests;
