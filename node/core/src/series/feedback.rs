//! Feedback series: the operator's node opens their windows, and companies' nodes fill them with served requests.
//!
//! The operator's node signs the task of each window when it is time. It differs from the last one only in its number, its times
//! and, if the series follows releases, its releases. A company joins once. From then on its sampled requests are assigned to
//! windows as they are stored ([`crate::served::entry`]). When the labels have had their time, a window's members become final in
//! one durable write, before anything is measured. A window without requests is reported like any other, or a report would reveal
//! that there were some.
//!
//! A series is identified by its operator and the name of its tasks. Layout in `Column::Served`: `w` ‖ operator ‖ name → enrolment,
//! `b` ‖ batch → members, `f` ‖ batch → why the window was skipped.

use std::collections::BTreeMap;

use fieldmark_api::challenges::Mode;
pub use fieldmark_api::feedback::Enrolment;
use fieldmark_ledger::catalogue;
use fieldmark_ledger::tasks::{self, TaskView};
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::machine::{Batch, Column, Read, StoreError};
pub use fieldmark_protocol::task::FIELD_SLICE;
use fieldmark_protocol::task::{SKEW_MS, Task};
use fieldmark_protocol::{PublicKey, RecordId, ServedId};

use crate::kernel::audit::{self, Action, Entry};
use crate::kernel::context::{CommandResult, Context, refuse};
use crate::kernel::output::{CommandError, Event, Reply};
use crate::privacy::budgets::SourceBudget;
use crate::privacy::datasets::{Dataset, DatasetSketch};
use crate::registry::blobs::Blobs;
use crate::series::contributor::{self, Contributor};
use crate::served::entry::{self, Windows};
use crate::served::{self, view};
use crate::{aggregation::params, privacy::budgets, privacy::datasets};

mod following;
mod forecast;
pub mod offers;
mod series;

pub(crate) use following::{agreed, with_new_releases};
pub use forecast::forecast;
pub(crate) use series::Series;
pub use series::{SERIES_BYTES_MAX, covers_until_ms, is_in, reports_at_ms};

const ENROLMENT: u8 = b'w';
const MEMBERS: u8 = b'b';
const SKIPPED: u8 = b'f';

fn enrolment_key(operator: &PublicKey, name: &str) -> Vec<u8> {
    served::key(ENROLMENT, &[operator.as_bytes(), name.as_bytes()])
}

/// The enrolments of this node.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn enrolments(store: &dyn Read) -> Result<Vec<Enrolment>, StoreError> {
    let decode = |(at, value): (Vec<u8>, Vec<u8>)| {
        serde_json::from_slice(&value).map_err(|e| StoreError::damaged(Column::Served, &at, e))
    };
    let all = store.scan_all(Column::Served, &[ENROLMENT])?;
    all.into_iter().map(decode).collect()
}

/// This node's enrolment in the series of a task.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn enrolment(store: &dyn Read, view: &TaskView) -> Result<Option<Enrolment>, StoreError> {
    let known = served::read(store, &enrolment_key(&view.author, &view.task.name))?;
    Ok(known.filter(|_| view.task.recurrence.is_some()))
}

/// Why this node sent no report to a window, if it decided so.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn skipped(store: &dyn Read, batch: BatchId) -> Result<Option<String>, StoreError> {
    served::read(store, &served::key(SKIPPED, &[&batch.key()]))
}

/// How a company joins a series.
#[derive(Debug, Clone, Default)]
pub struct Joining {
    /// The budget for the served requests.
    pub budget: SourceBudget,
    pub mode: Mode,
    /// Names of the models whose traffic is reported; empty for those of the series.
    pub traffic: Vec<String>,
    /// Only check, and store nothing.
    pub is_dry_run: bool,
}

/// The predictions that entered a window, in the order in which they were served; nothing for a batch that is no
/// window, or that this node takes no part in.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn members(store: &dyn Read, batch: BatchId) -> Result<Option<Vec<ServedId>>, StoreError> {
    served::read(store, &served::key(MEMBERS, &[&batch.key()]))
}

/// The contributor's state machine.
#[derive(Debug, Default)]
pub(crate) struct Feedback {
    /// Windows to take part in, with the time of it.
    due: BTreeMap<BatchId, u64>,
    /// Series that this node reports to, in the order of their datasets.
    series: Vec<Series>,
    /// Whether windows wait for requests and labels that were spooled while this node was stopped.
    is_behind: bool,
    /// When inputs that were kept for a window are to be dropped.
    drop_at_ms: u64,
}

impl Feedback {
    /// Takes up the series that the ledger and the enrolments know.
    pub(crate) fn start(&mut self, ctx: &mut Context<'_>) -> Result<(), StoreError> {
        self.is_behind = ctx.shared.policy.keeping.has_spool;
        pin_earlier_enrolments(ctx)?;
        self.review(ctx)
    }

    fn review(&mut self, ctx: &Context<'_>) -> Result<(), StoreError> {
        tasks::tasks(&ctx.view)?
            .iter()
            .try_for_each(|task| self.task(ctx, task))
    }

    /// The shell has read the spool to its end.
    pub(crate) fn caught_up(&mut self) -> Reply {
        self.is_behind = false;
        Reply::Recorded(Vec::new())
    }

    /// The windows that requests can enter now.
    pub(crate) fn windows(&mut self, now: u64) -> Windows<'_> {
        Windows::new(&self.series, now, &mut self.drop_at_ms)
    }

    /// Looks at a task that is new or known from before a restart.
    pub(crate) fn task(&mut self, ctx: &Context<'_>, view: &TaskView) -> Result<(), StoreError> {
        if view.task.recurrence.is_none() {
            return Ok(());
        }
        let Some(enrolment) = enrolment(&ctx.view, view)? else {
            return Ok(());
        };
        // Requests from before the enrolment are in no window.
        let is_covered = covers_until_ms(&view.task) > enrolment.since_ms;
        if is_covered && ctx.now.saturating_add(SKEW_MS) < view.task.closes_at_ms {
            self.due.insert(view.batch(), reports_at_ms(&view.task));
        }
        let is_agreed = enrolment.task == Some(view.id);
        if let Some(series) = Series::of(&view.task, &enrolment).filter(|_| is_agreed) {
            self.series.retain(|known| known.dataset != series.dataset);
            self.series.push(series);
            self.series.sort_by(|one, other| one.dataset.cmp(&other.dataset));
        }
        Ok(())
    }

    /// Takes part in the windows that are due.
    pub(crate) fn tick(
        &mut self,
        ctx: &mut Context<'_>,
        contributor: &mut Contributor,
        blobs: &mut Blobs,
    ) -> Result<(), StoreError> {
        let due = |(_, at): &(&BatchId, &u64)| **at <= ctx.now && !self.is_behind;
        let ready: Vec<BatchId> = self.due.iter().filter(due).map(|(batch, _)| *batch).collect();
        for batch in ready {
            self.due.remove(&batch);
            take_part(ctx, contributor, blobs, batch)?;
        }
        if self.drop_at_ms <= ctx.now {
            self.drop_at_ms = entry::drop_closed(ctx)?;
        }
        Ok(())
    }

    pub(crate) fn deadline(&self) -> u64 {
        let joins = self.due.values().copied().filter(|_| !self.is_behind);
        joins.min().unwrap_or(u64::MAX).min(self.drop_at_ms)
    }

    /// Stops reporting to the series of a task, and withdraws any report that has not left. Its budget stays as it is.
    pub(crate) fn leave(
        &mut self,
        ctx: &mut Context<'_>,
        contributor: &mut Contributor,
        task: RecordId,
    ) -> CommandResult {
        let known = tasks::task(&ctx.view, &task)?.map(|view| enrolment(&ctx.view, &view));
        let Some(enrolment) = known.transpose()?.flatten() else {
            return refuse("not-found", "this node does not report to this series");
        };
        for view in tasks::tasks(&ctx.view)?
            .iter()
            .filter(|view| is_of(view, &enrolment))
        {
            self.due.remove(&view.batch());
            // Most windows have no contribution that could still be withdrawn.
            let _ = contributor.leave(ctx, view.id)?;
        }
        self.series.retain(|series| series.dataset != enrolment.dataset);
        let mut writes = Batch::new();
        writes.delete(
            Column::Served,
            enrolment_key(&enrolment.operator, &enrolment.name),
        );
        ctx.persist(writes);
        let consent = audit::series_consent(&enrolment.name);
        let entry = Entry::new(Action::ConsentEnded, format!("stopped reporting to {consent}"));
        ctx.audit(entry.consent(consent).task(task).dataset(&enrolment.dataset, ""));
        Ok(Ok(Reply::Recorded(Vec::new())))
    }

    /// Joins the series of a task, once everything that would refuse its windows has been checked.
    pub(crate) fn enrol(&mut self, ctx: &mut Context<'_>, task: RecordId, joining: Joining) -> CommandResult {
        let Some(view) = tasks::task(&ctx.view, &task)? else {
            return refuse(
                "not-found",
                format!("task {} not found on this node", task.short()),
            );
        };
        let (name, before) = (&view.task.name, enrolment(&ctx.view, &view)?);
        let enrolment = Enrolment {
            operator: view.author,
            name: name.clone(),
            release: (view.task.statistics.releases.first().copied()).unwrap_or(RecordId::new([0; 32])),
            dataset: format!("served.{name}"),
            since_ms: before.map_or(ctx.now, |before| before.since_ms),
            traffic: traffic(&ctx.view, &view.task, joining.traffic)?,
            mode: joining.mode,
            task: Some(task),
        };
        let Some(series) = Series::of(&view.task, &enrolment) else {
            return refuse(
                "invalid",
                format!("'{name}' is not a feedback series; join it with `fieldmark challenge join`"),
            );
        };
        let Some((_, opens_at_ms)) = series.next(ctx.now) else {
            return refuse(
                "refused",
                format!("the series '{name}' has no further window for requests that are served now"),
            );
        };
        if let Err(error) = joinable(ctx, &view, &enrolment, &joining.budget)? {
            return Ok(Err(error));
        }
        if !joining.is_dry_run {
            let stand_in = stand_in(&view, &enrolment.dataset);
            if let Err(error) = datasets::add(ctx, &stand_in, &DatasetSketch::default(), &joining.budget)? {
                return Ok(Err(error));
            }
            let mut writes = Batch::new();
            served::write(&mut writes, enrolment_key(&view.author, name), &enrolment);
            ctx.persist(writes);
            ctx.audit(consent_given(&view, &enrolment));
            self.review(ctx)?;
        }
        Ok(Ok(Reply::Enrolled {
            enrolment: Box::new(enrolment),
            opens_at_ms,
        }))
    }
}

/// The audit entry for joining a series.
fn consent_given(view: &TaskView, enrolment: &Enrolment) -> Entry {
    let (consent, task) = (audit::series_consent(&enrolment.name), &view.task);
    let what = format!(
        "agreed to report to every window of {consent} by {}",
        view.author.short()
    );
    Entry::new(Action::ConsentGiven, what)
        .consent(consent)
        .task(view.id)
        .to(task.committee.iter().map(|seat| seat.identity))
        .dataset(&enrolment.dataset, "")
        .privacy(task.privacy.epsilon(), task.privacy.delta())
        .mode(enrolment.mode)
}

/// Enrolments of release 0.2.0 do not name the task that was agreed to. They get the first one that they reported to, or else the first.
fn pin_earlier_enrolments(ctx: &mut Context<'_>) -> Result<(), StoreError> {
    for mut enrolment in enrolments(&ctx.view)?
        .into_iter()
        .filter(|enrolment| enrolment.task.is_none())
    {
        let mut windows = tasks::tasks(&ctx.view)?;
        windows.retain(|view| is_of(view, &enrolment));
        let reported: Vec<RecordId> = contributor::contributions(&ctx.view)?
            .iter()
            .map(|one| one.task)
            .collect();
        let first = windows.iter().min_by_key(|view| {
            (
                !reported.contains(&view.id),
                view.task.window,
                view.task.opens_at_ms,
            )
        });
        enrolment.task = first.map(|view| view.id);
        let mut writes = Batch::new();
        served::write(
            &mut writes,
            enrolment_key(&enrolment.operator, &enrolment.name),
            &enrolment,
        );
        ctx.persist(writes);
    }
    Ok(())
}

fn is_of(view: &TaskView, enrolment: &Enrolment) -> bool {
    view.task.recurrence.is_some() && (view.author, &view.task.name) == (enrolment.operator, &enrolment.name)
}

/// The names of the models whose traffic a series takes. Ratings belong to exactly the model that responded.
fn traffic(store: &dyn Read, task: &Task, chosen: Vec<String>) -> Result<Vec<String>, StoreError> {
    let statistics = &task.statistics;
    if task.reports_ratings() {
        let external = statistics
            .extra
            .external
            .iter()
            .map(|model| model.name.trim_end_matches(":latest"));
        return Ok(external.map(str::to_owned).collect());
    }
    let mut names = chosen;
    if names.is_empty() {
        for id in &statistics.releases {
            names.extend(catalogue::release(store, id)?.map(|view| view.release.name));
        }
    }
    names.sort_unstable();
    names.dedup();
    Ok(names)
}

/// Checks the owner's policy and budget against a series.
fn joinable(
    ctx: &Context<'_>,
    view: &TaskView,
    enrolment: &Enrolment,
    budget: &SourceBudget,
) -> Result<Result<(), CommandError>, StoreError> {
    let refused = |code, message: String| Ok(Err(CommandError::new(code, message)));
    if let Err(error) = contributor::reportable(ctx, view, enrolment.mode)? {
        return Ok(Err(error));
    }
    let is_others = |other: &&Enrolment| other.dataset == enrolment.dataset && other.operator != view.author;
    if let Some(other) = enrolments(&ctx.view)?.iter().find(is_others) {
        let operator = other.operator.short();
        return refused(
            "conflict",
            format!("this node already reports to a series of this name, by the operator {operator}"),
        );
    }
    let (filter, cost) = match (
        budgets::of_source(&ctx.view, &enrolment.dataset, budget)?,
        params::check(&view.task),
    ) {
        (Ok((filter, _)), Ok(cost)) => (filter, cost),
        (Err(error), _) => return Ok(Err(error)),
        (_, Err(error)) => return refused("refused", format!("invalid task parameters: {error}")),
    };
    if filter
        .cost_under(params::relation(&view.task), cost)
        .is_ok_and(|cost| cost <= filter.limit())
    {
        return Ok(Ok(()));
    }
    let (asked, limit) = (
        &view.task.privacy,
        (filter.epsilon().value(), filter.delta().value()),
    );
    refused(
        "budget",
        format!(
            "a budget of epsilon {} at delta {:e} pays for no window of this series, which declares epsilon {} at delta {:e}; \
             pass a larger --epsilon",
            limit.0,
            limit.1,
            asked.epsilon(),
            asked.delta()
        ),
    )
}

/// What the machines of datasets and budgets know of a release's served predictions.
fn stand_in(view: &TaskView, name: &str) -> Dataset {
    Dataset {
        name: name.to_owned(),
        source: name.to_owned(),
        version: ContentHash::of(&[view.author.as_bytes().as_slice(), name.as_bytes()].concat()).to_string(),
        slices: view.task.statistics.slices.clone(),
        ..Dataset::default()
    }
}

/// Makes the members of a window final, in one durable write, and joins with them.
fn take_part(
    ctx: &mut Context<'_>,
    contributor: &mut Contributor,
    blobs: &mut Blobs,
    batch: BatchId,
) -> Result<(), StoreError> {
    let Some(view) = tasks::task(&ctx.view, &batch.task)? else {
        return Ok(());
    };
    let Some(enrolment) = enrolment(&ctx.view, &view)? else {
        return Ok(());
    };
    if ctx.shared.policy.keeping.inputs_max == 0 {
        let detail = "this node does not store served predictions (`serving.keep` is 0), so there is nothing to report";
        skip(ctx, batch, "skipped", detail.to_owned());
        return Ok(());
    }
    // A task that was not agreed to must not use up the requests of one that was.
    if let Err(error) = contributor::unchanged(ctx, &view)? {
        skip(
            ctx,
            batch,
            "refused",
            format!(
                "{}; to accept that, run `fieldmark feedback join SERIES` again",
                error.message
            ),
        );
        return Ok(());
    }
    if members(&ctx.view, batch)?.is_none() {
        let mut writes = Batch::new();
        let Some(chosen) = entry::finalise(&ctx.view, &mut writes, &enrolment.dataset, &view.task)? else {
            skip(
                ctx,
                batch,
                "refused",
                "the same window was created twice".to_owned(),
            );
            return Ok(());
        };
        for id in &chosen {
            writes.put(Column::Served, view::entered_key(id), batch.key());
        }
        served::write(&mut writes, served::key(MEMBERS, &[&batch.key()]), &chosen);
        ctx.persist(writes);
    }
    if let Err(error) = contributor.join_in(
        ctx,
        blobs,
        (batch.task, &enrolment.dataset),
        (enrolment.mode, None),
    )? {
        skip(ctx, batch, "refused", error.message);
    }
    Ok(())
}

/// Stores and announces why a window gets no report.
fn skip(ctx: &mut Context<'_>, batch: BatchId, state: &str, detail: String) {
    let mut writes = Batch::new();
    served::write(&mut writes, served::key(SKIPPED, &[&batch.key()]), &detail);
    ctx.persist(writes);
    ctx.event(Event::Contribution {
        task: batch.task,
        state: state.to_owned(),
        detail,
    });
}

#[cfg(test)]
mod tests;
