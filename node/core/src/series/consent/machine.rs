//! The state machine of consents: joins each window of every kind of series when it is due.

use std::collections::BTreeSet;

use fieldmark_api::challenges::{Mode, Stage};
use fieldmark_ledger::batch::{self, Phase};
use fieldmark_ledger::series::{Series, WINDOWS_READ_MAX};
use fieldmark_ledger::tasks::{self, TaskView};
use fieldmark_protocol::machine::StoreError;
use fieldmark_protocol::task::{SKEW_MS, TaskKind};
use fieldmark_protocol::{Kind, PublicKey, Record, RecordId};

use super::dataset::Earlier;
use super::{CONSENTS, Choice, Consent, Scope, of_series};
use crate::kernel::audit::Cause;
use crate::kernel::context::{Checked, CommandResult, Context, not_found, or_refuse, refuse};
use crate::kernel::output::{Event, Reply, Transition};
use crate::series::contributor::{self, Contributor, State};
use crate::series::join::{Join, Joined};
use crate::series::{campaigns, feedback, restore};
use crate::served::entry::{self, Windows};
use crate::{kernel::own_log, registry::lifecycle};

/// How often a dataset's report checks whether an earlier window has ended.
const EARLIER_RETRY_MS: u64 = 5_000;

/// Whether the shell has yet to offer stored requests to a series.
fn is_offering(ctx: &Context<'_>) -> Result<bool, StoreError> {
    Ok(ctx.shared.policy.keeping.has_spool && entry::stored::is_due(&ctx.view)?)
}

/// The state machine. Its decisions are stored in the table, so a restart repeats none.
#[derive(Debug, Default)]
pub(crate) struct Consents {
    /// The operators of the consents in force.
    operators: BTreeSet<PublicKey>,
    /// When the consents need attention; 0 at the start and after a change.
    due_at_ms: u64,
    /// Whether the consents know all windows except those in `arrived`.
    is_tracked: bool,
    /// The operators' Task and Challenge records since the last tick.
    arrived: Vec<RecordId>,
    /// Whether a record arrived that may stop unsent reports.
    needs_review: bool,
    /// Whether a record arrived that may end the window or campaign of a request for approval.
    needs_expiry: bool,
    /// The feedback series that take served requests, in the order of their datasets.
    sampled: Vec<feedback::Series>,
    /// Whether the requests and labels that were spooled while this node was stopped have been stored.
    is_caught_up: bool,
    /// When the inputs that were kept for a feedback window are dropped.
    drop_at_ms: u64,
    /// The series that have been logged as blocked since the start.
    blocked: BTreeSet<RecordId>,
    /// The trust policy's `models_by` at the last tick.
    vendors: BTreeSet<PublicKey>,
}

impl Consents {
    /// Notes a record that may add a window, stop a series, or revoke or replace a key.
    pub(crate) fn stored(&mut self, record: &Record) {
        let (kind, author) = (record.header().kind, record.header().author);
        self.needs_expiry |= matches!(
            kind,
            Kind::Abort | Kind::Transcript | Kind::AggregateShare | Kind::Aggregate | Kind::Withdrawal
        );
        self.needs_review |= matches!(
            kind,
            Kind::Withdrawal | Kind::NodeRevocation | Kind::NodeCertificate
        );
        let is_followed = self.operators.contains(&author);
        if is_followed && matches!(kind, Kind::Task | Kind::Challenge) {
            self.arrived.push(record.id());
            self.due_at_ms = 0;
        } else if is_followed && matches!(kind, Kind::NodeCertificate | Kind::Withdrawal)
            || kind == Kind::NodeRevocation
        {
            self.changed();
        } else if kind == Kind::Abort && !self.operators.is_empty() {
            // A campaign may now wait for this node to be ready.
            self.due_at_ms = 0;
        }
    }

    /// Makes the next tick read the table and the windows of each series again.
    pub(crate) const fn changed(&mut self) {
        self.due_at_ms = 0;
        self.is_tracked = false;
    }

    /// The shell has read the spool to its end.
    pub(crate) fn caught_up(&mut self) -> Reply {
        if !std::mem::replace(&mut self.is_caught_up, true) {
            self.changed();
        }
        Reply::Recorded(Vec::new())
    }

    /// The windows that served requests can enter now.
    pub(crate) fn windows(&mut self, now: u64) -> Windows<'_> {
        Windows::new(&self.sampled, now, &mut self.drop_at_ms)
    }

    pub(crate) fn deadline(&self) -> u64 {
        self.due_at_ms.min(self.drop_at_ms)
    }

    pub(crate) fn tick(
        &mut self,
        ctx: &mut Context<'_>,
        contributor: &mut Contributor,
    ) -> Result<(), StoreError> {
        if std::mem::take(&mut self.needs_review) {
            contributor.review(ctx)?;
        }
        if std::mem::take(&mut self.needs_expiry) {
            crate::series::approval::release_expired(ctx)?;
        }
        if self.vendors != ctx.shared.policy.trust.models_by {
            self.vendors.clone_from(&ctx.shared.policy.trust.models_by);
            self.due_at_ms = 0;
        }
        if self.due_at_ms <= ctx.now {
            (self.operators, self.sampled, self.due_at_ms) = (BTreeSet::new(), Vec::new(), u64::MAX);
            let mut all = CONSENTS.all(&ctx.view)?;
            all.sort_by(|one, other| one.choice.dataset.cmp(&other.choice.dataset));
            for mut consent in all {
                if consent.follows() {
                    self.advance(ctx, contributor, consent)?;
                } else if consent.archive(ctx)? {
                    consent.save(ctx);
                }
            }
            self.arrived.clear();
            self.is_tracked = true;
        }
        if self.drop_at_ms <= ctx.now {
            self.drop_at_ms = entry::drop_closed(ctx)?;
        }
        Ok(())
    }

    /// Tracks the new windows of a consent, and joins or skips those that are due.
    fn advance(
        &mut self,
        ctx: &mut Context<'_>,
        contributor: &mut Contributor,
        mut consent: Consent,
    ) -> Result<(), StoreError> {
        let before = consent.clone();
        consent.isolate_if_distrusted(ctx)?;
        match self.is_tracked {
            true => consent.track_arrived(&ctx.view, &self.arrived)?,
            false => consent.track(&ctx.view)?,
        }
        if consent.enrolment().is_none() && consent.windows.len() > WINDOWS_READ_MAX {
            return consent.end(ctx);
        }
        let is_behind = ctx.shared.policy.keeping.has_spool && !self.is_caught_up;
        if !is_behind {
            check_population(ctx, &mut consent)?;
        }
        // A node that is recovering its own log cannot report yet.
        let waits = consent.enrolment().is_some() && (is_behind || is_offering(ctx)?)
            || ctx.is_paused()
            || own_log::silence(ctx)?.is_some();
        let is_restored = restore::reconciled(&ctx.view)?.is_err();
        let due = consent
            .windows
            .iter()
            .filter_map(|one| Some((one.task, one.due_at_ms?)));
        for (task, at) in due.collect::<Vec<_>>() {
            if at > ctx.now {
                self.due_at_ms = self.due_at_ms.min(at);
            } else if is_restored {
                // Reconciling makes the next tick read the table again.
            } else if waits {
                self.due_at_ms = self.due_at_ms.min(ctx.now + contributor::RETRY_MS);
            } else if let Some(earlier) = earlier_report(ctx, &consent, task)? {
                if earlier == Earlier::Pending {
                    self.due_at_ms = self.due_at_ms.min(ctx.now + EARLIER_RETRY_MS);
                } else if let Some(window) = consent.tracked_mut(&task) {
                    window.due_at_ms = None;
                }
            } else if consent.follows() {
                let user = ctx.trail.user.replace(Cause::Consent(consent.title()));
                let decided = decide(ctx, contributor, &mut consent, task);
                ctx.trail.user = user;
                decided?;
            }
        }
        consent.archive(ctx)?;
        if consent != before {
            consent.save(ctx);
        }
        self.operators.insert(consent.operator);
        if let Some(reason) = consent.blocked(&ctx.view)?
            && self.blocked.insert(consent.series)
        {
            ctx.log(Transition::new("series", consent.series, "blocked", reason));
        }
        if consent.choice.scope == Scope::Campaign && consent.follows() {
            self.follow_campaign(ctx, &consent, waits || is_restored)?;
        }
        if let Some(enrolment) = consent.enrolment()
            && let Some(agreed) = tasks::task(&ctx.view, &consent.terms)?
            && !agreed.task.is_retired()
            && Series::of(&ctx.view, &consent.series)?.is_none_or(|series| series.stopped.is_none())
        {
            let persons = feedback::person_windows(&ctx.view, &agreed, &enrolment.dataset)?;
            // Nobody is admitted against a ledger that lacks what was spent after the backup.
            if persons.is_none() || !is_restored {
                self.sampled
                    .extend(feedback::Series::joined(&ctx.view, &agreed, enrolment, persons)?);
            }
        }
        Ok(())
    }

    /// Holds a campaign's persons until it ends, and signs when this node is ready to repeat a step.
    fn follow_campaign(
        &mut self,
        ctx: &mut Context<'_>,
        consent: &Consent,
        is_paused: bool,
    ) -> Result<(), StoreError> {
        let has_ended = consent.is_over(&ctx.view)? || consent.retired(&ctx.view)?.is_some();
        let until_ms = if has_ended { 0 } else { u64::MAX };
        contributor::persons::hold_campaign(ctx, consent.series, until_ms)?;
        if !has_ended && campaigns::announce_ready(ctx, consent, is_paused)? {
            self.due_at_ms = self.due_at_ms.min(ctx.now + EARLIER_RETRY_MS);
        }
        Ok(())
    }

    /// Ends the consent to the series of any record, and stops its unsent reports.
    pub(crate) fn leave(
        &mut self,
        ctx: &mut Context<'_>,
        contributor: &mut Contributor,
        record: RecordId,
    ) -> CommandResult {
        let mut ending = of_series(&ctx.view, &record)?;
        ending.retain(|consent| !consent.is_ended);
        if !ending.iter().any(Consent::follows) {
            let mut own = contributor::contributions(&ctx.view)?;
            own.retain(|own| !own.state.ended() && ending.iter().any(|one| one.is_joined(&own.task)));
            if own.is_empty() {
                return refuse("not-found", "this node does not report to this series");
            }
            if !own.iter().any(contributor::Contribution::is_unsent) {
                return refuse(
                    "conflict",
                    "the report has already been sent, so it cannot be withdrawn",
                );
            }
        }
        for consent in &mut ending {
            consent.end(ctx)?;
        }
        self.changed();
        Ok(Ok(Reply::Stopped(contributor.review(ctx)?)))
    }
}

/// Gives standing consent to a challenge, unless its window is open and cannot be joined.
pub(in crate::series) fn follow(
    ctx: &mut Context<'_>,
    contributor: &mut Contributor,
    challenge: RecordId,
    join: &Join,
) -> Checked<Joined> {
    or_refuse!(join.check_limit());
    let found = tasks::challenge(&ctx.view, &challenge)?;
    let found = found.map(|view| tasks::task(&ctx.view, &view.challenge.task));
    let Some(view) = found.transpose()?.flatten() else {
        return not_found("challenge", challenge.short());
    };
    match view.task.kind() {
        TaskKind::Challenge => {}
        TaskKind::Feedback(_) | TaskKind::Campaign(_) => {
            let message =
                "only challenges can be followed; join a feedback series or a campaign with its own command";
            return refuse("refused", message);
        }
    }
    let mut consent = Consent::of_join(&ctx.view, &view, join, Scope::Challenge(challenge))?;
    if join.is_unchosen() {
        return contributor::offered(ctx, consent, &view, Mode::Isolated, join);
    }
    or_refuse!(contributor::suited(ctx, &consent, &view)?);
    or_refuse!(join.check_open(&view.task));
    let own = contributor::kept(&ctx.view, view.batch())?;
    // A report with another dataset does not prevent a consent for later windows.
    let is_taken = own.is_some_and(|own| own.state != State::Failed && own.dataset != join.dataset());
    let mut joined = Joined::Later;
    if stage(ctx, &view)? == Stage::Open && !is_taken && consent.pause(&ctx.view)?.is_none() {
        let report = (&view, join.dataset());
        joined = or_refuse!(contributor.join_under(ctx, &mut consent, report, (Mode::Isolated, None))?);
    }
    if !join.is_dry_run {
        consent.skip_ended(ctx)?;
        consent.give(ctx, &view.task);
    }
    Ok(Ok(joined))
}

impl Consent {
    /// Passes over the windows that ended before the consent, so that they are not reported as skipped.
    pub(super) fn skip_ended(&mut self, ctx: &Context<'_>) -> Result<(), StoreError> {
        for window in &mut self.windows {
            if let Some(view) = tasks::task(&ctx.view, &window.task)?
                && !matches!(stage(ctx, &view)?, Stage::Open | Stage::Registered)
            {
                window.due_at_ms = None;
            }
        }
        Ok(())
    }
}

pub(in crate::series) fn stage(ctx: &Context<'_>, view: &TaskView) -> Result<Stage, StoreError> {
    let phase = batch::batch(&ctx.view, view.batch())?.phase;
    Ok(lifecycle::stage(&view.task, phase, ctx.now))
}

/// Pauses a feedback series that is first found outside the node's populations, unless its stored requests name nobody. It would
/// leave out all named requests, and an empty report exposes the other companies' scores.
fn check_population(ctx: &Context<'_>, consent: &mut Consent) -> Result<(), StoreError> {
    if consent.awaits_population.is_none()
        && let Some(enrolment) = consent.enrolment().cloned()
        && feedback::excludes_persons(&ctx.view, &enrolment.dataset)?
        && let Some(agreed) = tasks::task(&ctx.view, &consent.terms)?
    {
        // Unreadable traffic must not stop the node.
        let lacks_persons = feedback::lacks_persons(&ctx.view, &agreed.task, enrolment.traffic);
        consent.awaits_population = Some(!lacks_persons.unwrap_or(false));
    }
    Ok(())
}

/// The report that keeps a dataset out of a window, for good or until its own window has ended.
fn earlier_report(
    ctx: &Context<'_>,
    consent: &Consent,
    task: RecordId,
) -> Result<Option<Earlier>, StoreError> {
    let Some(view) = tasks::task(&ctx.view, &task)?.filter(|_| consent.reports_dataset()) else {
        return Ok(None);
    };
    Ok(match consent.earlier(&ctx.view, &view)? {
        Earlier::Absent => None,
        Earlier::Pending if is_settled(ctx, &consent.choice.scope, &view)? => Some(Earlier::Released),
        earlier => Some(earlier),
    })
}

/// Whether a due window needs no decision: it has a report, or it passed while this node was away.
fn is_settled(ctx: &Context<'_>, scope: &Scope, view: &TaskView) -> Result<bool, StoreError> {
    let is_closed = ctx.now.saturating_add(SKEW_MS) >= view.task.closes_at_ms;
    let has_passed = match scope {
        Scope::Feedback(_) => is_closed,
        Scope::Dataset { .. } => is_closed || feedback::has_reported(&ctx.view, view.batch())?,
        Scope::Campaign => {
            is_closed
                || batch::batch(&ctx.view, view.batch())?.phase != Phase::Open
                || campaigns::is_over(&ctx.view, &view.task)?
        }
        _ => false,
    };
    let own = contributor::kept(&ctx.view, view.batch())?;
    Ok(has_passed || own.is_some_and(|own| own.state != State::Failed))
}

/// Joins a due window, or records why not.
fn decide(
    ctx: &mut Context<'_>,
    contributor: &mut Contributor,
    consent: &mut Consent,
    task: RecordId,
) -> Result<(), StoreError> {
    restore::assume_late(ctx, consent, task)?;
    if let Some(window) = consent.tracked_mut(&task) {
        window.due_at_ms = None;
        window.was_due = true;
    }
    let Choice {
        scope, dataset, mode, ..
    } = consent.choice.clone();
    let view = match tasks::task(&ctx.view, &task)? {
        Some(view) if !is_settled(ctx, &scope, &view)? => view,
        _ => return Ok(()),
    };
    // An archived window may have the same number.
    consent.load_archived(&ctx.view, Some(view.task.window))?;
    // An earlier join that failed does not exempt the window from the terms and the limit.
    if let Some(window) = consent.tracked_mut(&task) {
        window.is_joined = false;
    }
    let mut verdict = match consent.pause(&ctx.view)? {
        Some(reason) => refuse("refused", reason)?,
        None => contributor::permitted(ctx, consent, &view)?,
    };
    match (&scope, verdict.is_ok()) {
        // Only a window that was agreed to may use up requests.
        (Scope::Feedback(_), true) => verdict = feedback::finalise(ctx, &view, &dataset, mode)?,
        // The other participants need not wait for this node in every later round.
        (Scope::Campaign, false) => consent.end(ctx)?,
        _ => {}
    }
    if verdict.is_ok() {
        let joined = contributor.join_under(ctx, consent, (&view, &dataset), (mode, None))?;
        verdict = joined.map(drop);
        if verdict.is_ok() {
            campaigns::returned(ctx, &view.task)?;
        }
    }
    if let (Err(error), Some(window)) = (verdict, consent.tracked_mut(&task)) {
        window.skipped = Some(error.message.clone());
        let is_challenge = matches!(scope, Scope::Challenge(_));
        ctx.event(Event::Contribution {
            task,
            state: if is_challenge { "skipped" } else { "refused" }.to_owned(),
            detail: error.message,
        });
    }
    Ok(())
}
