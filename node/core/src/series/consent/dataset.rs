//! A registered dataset in a feedback series: giving the consent, and which windows the dataset enters.
//!
//! It enters one released result for each set of releases, and an early window only if it is in no result at all. That follows from
//! public records, this node's earlier reports and the owner's statements, never from the data. `docs/explanation/privacy-series.md` has the
//! argument.

use std::collections::BTreeSet;

use fieldmark_api::challenges::{Mode, Stage};
use fieldmark_api::feedback::{DatasetPlan, DatasetSeries};
use fieldmark_ledger::batch::{self, Phase};
use fieldmark_ledger::tasks::{self, TaskView};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::{SKEW_MS, Task, TaskKind};
use fieldmark_results::Remedy;

use super::machine::stage;
use super::{CONSENTS, Consent, Scope, Tracked, of_series, series_id};
use crate::kernel::context::{Checked, Context, not_found, or_refuse, refuse, refuse_with};
use crate::privacy::{datasets, sharing};
use crate::series::contributor::{self, Contribution, Contributor, State};
use crate::series::feedback;
use crate::series::join::{Join, Joined, Source};

impl Join {
    /// Whether the dataset counts as new to the series of a window.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails or is damaged.
    pub fn has_new_records(&self, store: &dyn Read, view: &TaskView) -> Result<bool, StoreError> {
        if self.options.new_records || !self.options.new_budget {
            return Ok(self.options.new_records);
        }
        let is_renewal = matches!(self.source, Source::Renewal(_));
        let data = datasets::declared(store, self.dataset())?.filter(|_| !is_renewal);
        let is_same = |own: &Contribution| data.as_ref().is_some_and(|data| data.source == own.source);
        Ok(!own_reports(store, view)?.iter().any(|(own, _)| is_same(own)))
    }
}

/// What became of this node's earlier reports on the releases of a window.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Earlier {
    /// None is in a result, or can still enter one.
    Absent,
    /// One is for a window that has not ended.
    Pending,
    /// One is in a result.
    Released,
}

/// The feedback series that this node has joined with a dataset.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn dataset_series(store: &dyn Read) -> Result<Vec<DatasetSeries>, StoreError> {
    let mut all = CONSENTS.all(store)?;
    all.retain(Consent::reports_dataset);
    let row = |consent: Consent| DatasetSeries {
        operator: consent.operator,
        name: consent.name,
        dataset: consent.choice.dataset,
    };
    Ok(all.into_iter().map(row).collect())
}

/// The sources that pay for the feedback series which this node has joined, with a dataset or with traffic, and those that share a
/// budget with traffic.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn series_sources(store: &dyn Read) -> Result<BTreeSet<String>, StoreError> {
    let linked = sharing::shared(store)?.into_iter();
    let mut sources = BTreeSet::from_iter(linked.flat_map(|pair| [pair.dataset, pair.traffic]));
    for consent in CONSENTS.all(store)? {
        let name = match consent.enrolment() {
            Some(enrolment) => &enrolment.dataset,
            None if consent.reports_dataset() => &consent.choice.dataset,
            None => continue,
        };
        sources.extend(datasets::declared(store, name)?.map(|data| data.source));
    }
    Ok(sources)
}

/// Consents to the series of a task, and reports to its window if that is open. A dry run also takes a name that is not registered.
pub(in crate::series) fn join_with_dataset(
    ctx: &mut Context<'_>,
    contributor: &mut Contributor,
    task: RecordId,
    join: &Join,
) -> Checked<Joined> {
    let Some(view) = tasks::task(&ctx.view, &task)? else {
        return not_found("task", task.short());
    };
    let mut consent = or_refuse!(unsaved(ctx, &view, join)?);
    if join.is_unchosen() {
        return contributor::offered(ctx, consent, &view, Mode::Isolated, join);
    }
    let plan = or_refuse!(plan(ctx, &consent, &view)?);
    // The next tick makes the report to an unscheduled window.
    let joined = Joined::Dataset(match enters_unscheduled_window(ctx, &consent)? {
        true => DatasetPlan::OpenWindow,
        false => plan,
    });
    let is_known = datasets::declared(&ctx.view, join.dataset())?.is_some();
    let is_renewal = matches!(join.source, Source::Renewal(_));
    if join.is_dry_run && (!is_known || is_renewal) {
        if is_renewal {
            consent.choice.dataset.clear();
        }
        or_refuse!(contributor::may_report(
            ctx,
            &consent,
            &view,
            Mode::Isolated,
            None
        )?);
        return Ok(join.check_open(&view.task).map(|()| joined));
    }
    or_refuse!(contributor::suited(ctx, &consent, &view)?);
    or_refuse!(join.check_open(&view.task));
    if plan == DatasetPlan::OpenWindow {
        or_refuse!(contributor::permitted(ctx, &consent, &view)?);
    }
    if join.is_dry_run {
        return Ok(Ok(joined));
    }
    if plan == DatasetPlan::OpenWindow && consent.pause(&ctx.view)?.is_none() {
        let report = (&view, join.dataset());
        or_refuse!(contributor.join_under(ctx, &mut consent, report, (Mode::Isolated, None))?);
    }
    consent.skip_ended(ctx)?;
    consent.give(ctx, &view.task);
    Ok(Ok(joined))
}

/// The consent that a join asks for. Leaving and joining again does not make a dataset new.
fn unsaved(ctx: &Context<'_>, view: &TaskView, join: &Join) -> Checked<Consent> {
    let (task, name) = (&view.task, &view.task.name);
    if !task.is_scheduled_window() {
        let series = "challenge".into();
        let message = format!("'{name}' is not a feedback series");
        return refuse_with("invalid", message, Remedy::Join { series });
    }
    if !task.accepts_datasets() {
        let message = format!(
            "'{name}' measures ratings or a model that is not a release, so it takes served or logged requests, and no dataset"
        );
        return refuse("refused", message);
    }
    if feedback::is_served(task, join.dataset()) {
        let message = format!("the name '{}' is reserved for served requests", join.dataset());
        return refuse("invalid", message);
    }
    or_refuse!(join.check_limit());
    let before = of_series(&ctx.view, &view.id)?;
    let mut first_window = before.iter().map(Consent::first_window).max().unwrap_or(0);
    let mut first_version_window = before
        .iter()
        .map(Consent::first_version_window)
        .max()
        .unwrap_or(0);
    let mut first_early_window = before.iter().map(Consent::first_early_window).max().unwrap_or(0);
    let is_new = join.has_new_records(&ctx.view, view)?;
    if is_new {
        for (_, other) in own_reports(&ctx.view, view)? {
            match (
                other.task.statistics.extra.version_window,
                other.task.early_window(),
            ) {
                (0, 0) => first_window = first_window.max(other.task.window.saturating_add(1)),
                (0, number) => first_early_window = first_early_window.max(number.saturating_add(1)),
                (number, _) => first_version_window = first_version_window.max(number.saturating_add(1)),
            }
        }
    }
    let scope = Scope::Dataset {
        first_window,
        version_windows: join.options.version_windows.unwrap_or(0),
        first_version_window,
        first_early_window,
    };
    let mut consent = Consent::of_join(&ctx.view, view, join, scope)?;
    if is_new {
        consent.state_new_records(ctx)?;
    }
    Ok(Ok(consent))
}

/// Whether a consent that is given now covers an open version window or early window that lacks this node's report.
fn enters_unscheduled_window(ctx: &Context<'_>, consent: &Consent) -> Result<bool, StoreError> {
    for window in consent.windows.iter().filter(|window| window.is_unscheduled()) {
        if let Some(view) = tasks::task(&ctx.view, &window.task)?
            && stage(ctx, &view)? == Stage::Open
            && !feedback::has_reported(&ctx.view, view.batch())?
            && consent.covers(&ctx.view, &view)?
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Which scheduled window a consent that is given now reports to first, given the latest one.
fn plan(ctx: &Context<'_>, consent: &Consent, view: &TaskView) -> Checked<DatasetPlan> {
    if consent.earlier(&ctx.view, view)? != Earlier::Absent {
        let mut reports = consent.standing_reports(&ctx.view, view)?.into_iter();
        return Ok(Ok(match reports.find(|(own, _)| own.waits()) {
            Some((own, _)) => DatasetPlan::Pending {
                sends_at_ms: Some(own.schedule.leaves_at_ms).filter(|at_ms| *at_ms != 0),
            },
            None => DatasetPlan::Reported,
        }));
    }
    let task = &view.task;
    let stage = stage(ctx, view)?;
    let is_free = !feedback::has_reported(&ctx.view, view.batch())?
        && ctx.now.saturating_add(SKEW_MS) < task.closes_at_ms;
    if stage == Stage::Open && is_free {
        return Ok(Ok(DatasetPlan::OpenWindow));
    }
    if stage == Stage::Registered {
        let opens_at_ms = task.opens_at_ms;
        return Ok(Ok(DatasetPlan::NextWindow { opens_at_ms }));
    }
    let next = match task.kind() {
        TaskKind::Feedback(series) => {
            let periods = ctx.now.saturating_sub(task.opens_at_ms) / series.period_ms.max(1) + 1;
            let opens_at_ms = (task.opens_at_ms).saturating_add(periods.saturating_mul(series.period_ms));
            (task.window.saturating_add(periods) < u64::from(series.windows)).then_some(opens_at_ms)
        }
        TaskKind::Challenge | TaskKind::Campaign(_) => None,
    };
    match next {
        Some(opens_at_ms) => Ok(Ok(DatasetPlan::NextWindow { opens_at_ms })),
        None => refuse(
            "refused",
            format!("the series '{}' has no further window", task.name),
        ),
    }
}

/// This node's reports to a series, sent or not, with their windows. Traffic counts too, as a dataset may have its rows.
fn own_reports(store: &dyn Read, view: &TaskView) -> Result<Vec<(Contribution, TaskView)>, StoreError> {
    let (series, mut found) = (series_id(store, &view.id)?, Vec::new());
    for own in contributor::contributions(store)? {
        if !matches!(own.state, State::Failed | State::Refunded)
            && own.campaign.is_none()
            && let Some(other) = tasks::task(store, &own.task)?
            && (other.author, &other.task.name) == (view.author, &view.task.name)
            && series_id(store, &other.id)? == series
        {
            found.push((own, other));
        }
    }
    Ok(found)
}

impl Consent {
    /// Whether it is in force for a feedback series, with a dataset.
    pub(in crate::series) const fn reports_dataset(&self) -> bool {
        !self.is_ended && matches!(self.choice.scope, Scope::Dataset { .. })
    }

    const fn first_window(&self) -> u64 {
        match self.choice.scope {
            Scope::Dataset { first_window, .. } => first_window,
            _ => 0,
        }
    }

    const fn first_version_window(&self) -> u32 {
        match self.choice.scope {
            Scope::Dataset {
                first_version_window, ..
            } => first_version_window,
            _ => 0,
        }
    }

    const fn first_early_window(&self) -> u32 {
        match self.choice.scope {
            Scope::Dataset {
                first_early_window, ..
            } => first_early_window,
            _ => 0,
        }
    }

    /// Whether a report to a window has the present records, as far as the owner has stated.
    const fn has_same_records(&self, task: &Task) -> bool {
        match (task.statistics.extra.version_window, task.early_window()) {
            (0, 0) => task.window >= self.first_window(),
            (0, number) => number >= self.first_early_window(),
            (number, _) => number >= self.first_version_window(),
        }
    }

    /// How many version windows it covers.
    pub(in crate::series) const fn version_windows(&self) -> u32 {
        match self.choice.scope {
            Scope::Dataset { version_windows, .. } => version_windows,
            _ => 0,
        }
    }

    /// Why it does not cover an unscheduled window, if others of that kind have used up its limit.
    ///
    /// Version windows count by this node's charged reports, whatever their numbers. An early window counts even if it is aborted,
    /// because an operator can open and abort any number of them, and a refund is neither certain nor complete.
    pub(super) fn exceeded_windows(
        &self,
        store: &dyn Read,
        view: &TaskView,
    ) -> Result<Option<String>, StoreError> {
        if !view.task.is_unscheduled() || self.is_joined(&view.id) {
            return Ok(None);
        }
        if view.task.is_early_window() {
            let is_used = |other: &Tracked| other.is_early_window && other.was_due && other.is_joined;
            let reason = "each join covers one early window; join again to report to this one";
            return Ok(self.windows.iter().any(is_used).then(|| reason.to_owned()));
        }
        let mut used = 0;
        for other in self
            .windows
            .iter()
            .filter(|other| other.is_version_window && other.task != view.id)
        {
            let own = contributor::kept(store, other.batch())?;
            used += u32::from(own.is_some_and(|own| !matches!(own.state, State::Failed | State::Refunded)));
        }
        let limit = self.version_windows();
        Ok((used >= limit).then(|| {
            format!("your consent limits version windows to {limit}, because each costs a full charge; join again with a higher limit")
        }))
    }

    /// What became of the reports that keep the dataset out of a window.
    pub(super) fn earlier(&self, store: &dyn Read, view: &TaskView) -> Result<Earlier, StoreError> {
        // A report under a number that was used before would pass for one of other records.
        if view.task.is_early_window() && !self.has_same_records(&view.task) {
            return Ok(Earlier::Released);
        }
        let reports = self.standing_reports(store, view)?;
        // Until the aggregators have responded, a result may lack the report.
        let is_released =
            |(own, phase): &(Contribution, Phase)| *phase == Phase::Released && own.state.ended();
        Ok(match reports.iter().any(is_released) {
            true => Earlier::Released,
            false if reports.is_empty() => Earlier::Absent,
            false => Earlier::Pending,
        })
    }

    /// The reports on the same releases as a window's, including its own, with the phases of their windows. Aborted ones are left out.
    /// For an early window, those on any releases count, or it would score new versions beyond the limit on version windows.
    fn standing_reports(
        &self,
        store: &dyn Read,
        view: &TaskView,
    ) -> Result<Vec<(Contribution, Phase)>, StoreError> {
        let is_early = view.task.is_early_window();
        let releases = |view: &TaskView| BTreeSet::from_iter(view.task.statistics.releases.iter().copied());
        let mut found = Vec::new();
        for (own, other) in own_reports(store, view)? {
            if self.has_same_records(&other.task) && (is_early || releases(&other) == releases(view)) {
                found.push((own, batch::batch(store, other.batch())?.phase));
            }
        }
        found.retain(|(_, phase)| *phase != Phase::Aborted);
        Ok(found)
    }

    /// Refuses a dataset report to a feedback window whose releases have had one.
    pub(in crate::series) fn check_first_report(&self, store: &dyn Read, view: &TaskView) -> Checked<()> {
        let is_repeated = match view.task.kind() {
            TaskKind::Feedback(_) => self.earlier(store, view)? != Earlier::Absent,
            TaskKind::Challenge | TaskKind::Campaign(_) => false,
        };
        if !is_repeated {
            return Ok(Ok(()));
        }
        let message = format!(
            "this node has already reported on these releases to '{}', and pooled results could count the records twice",
            view.task.name
        );
        refuse("conflict", message)
    }
}
