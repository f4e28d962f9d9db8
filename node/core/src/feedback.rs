//! Recurring feedback windows: the operator's node opens them, companies' nodes fill them with served predictions.
//!
//! The operator's node signs the task of each window when it is time, as a new record with the next number
//! and everything else unchanged. A company enrols a release once: from then on its served predictions are
//! drawn at the series' rate, and each window takes the counted ones that were served since the window before
//! it opened, as many as a report may hold ([`crate::served::entry`]). They enter it in one durable write,
//! before anything is measured, and no other, whatever becomes of the report. Most of the window passes first,
//! so that truths can still be given. A window for which nothing was served is reported like any other, or
//! the report would tell that something was.
//!
//! A series is its operator and the name of its tasks. Enrolments are in `Column::Served` under
//! `w` ‖ operator ‖ name, what entered a window under `b` ‖ batch.

use std::collections::BTreeMap;

pub use fieldmark_api::feedback::Enrolment;
use fieldmark_ledger::tasks::{self, TaskView};
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::challenge::Challenge;
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::machine::{Batch, Column, Read, StoreError};
use fieldmark_protocol::task::{SKEW_MS, Task};
use fieldmark_protocol::{Kind, PublicKey, RecordId, ServedId};

use crate::blobs::Blobs;
use crate::context::{CommandResult, Context};
use crate::contributor::{self, Contributor};
use crate::io::{CommandError, Dataset, DatasetSketch, Event, Reply, SourceBudget};
use crate::served::draw::Rate;
use crate::served::entry::{self, Filling};
use crate::served::{self, NewPrediction, view};
use crate::{author, datasets};

mod series;

use series::Series;

/// Slice of a feedback task: what was asked in real use.
pub const FIELD_SLICE: &str = "field";
/// How much of a window passes before its reports are made, in hundredths.
const LABELLING_PERCENT: u64 = 75;

const ENROLMENT: u8 = b'w';
const MEMBERS: u8 = b'b';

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

/// The predictions that entered a window, in the order in which they were served; nothing for a batch that is no
/// window, or that this node takes no part in.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn members(store: &dyn Read, batch: BatchId) -> Result<Option<Vec<ServedId>>, StoreError> {
    served::read(store, &served::key(MEMBERS, &[&batch.key()]))
}

/// The machine of both sides.
#[derive(Debug, Default)]
pub(crate) struct Feedback {
    /// The last window of each series that this node's identity opened, by name.
    opened: BTreeMap<String, TaskView>,
    /// Windows to take part in, with the time of it.
    due: BTreeMap<BatchId, u64>,
    /// Series that this node reports to, by the dataset that stands for them.
    series: BTreeMap<String, Series>,
    /// When inputs that were kept for a window are to be dropped.
    drop_at_ms: u64,
}

impl Feedback {
    /// Takes up the series that the ledger and the enrolments know.
    pub(crate) fn start(&mut self, ctx: &mut Context<'_>) -> Result<(), StoreError> {
        for task in tasks::tasks(&ctx.view)? {
            self.task(ctx, &task)?;
        }
        Ok(())
    }

    /// Looks at a task that is new or known from before a restart.
    pub(crate) fn task(&mut self, ctx: &Context<'_>, view: &TaskView) -> Result<(), StoreError> {
        if view.task.recurrence.is_none() {
            return Ok(());
        }
        let name = &view.task.name;
        if view.author == ctx.identity() {
            let later = self
                .opened
                .get(name)
                .is_none_or(|held| held.task.window < view.task.window);
            if later {
                self.opened.insert(name.clone(), view.clone());
            }
        }
        let enrolment: Option<Enrolment> = served::read(&ctx.view, &enrolment_key(&view.author, name))?;
        let Some(enrolment) = enrolment else {
            return Ok(());
        };
        // What was served before the enrolment was not drawn at the rate of the series.
        let since = view.task.opens_at_ms > enrolment.since_ms;
        if since && ctx.now.saturating_add(SKEW_MS) < view.task.closes_at_ms {
            self.due.insert(view.batch(), join_at_ms(&view.task));
        }
        if let Some(series) = Series::of(&view.task, &enrolment) {
            self.series.insert(enrolment.dataset, series);
        }
        Ok(())
    }

    /// Keeps what a release answered, for the window that fills.
    pub(crate) fn serve(
        &mut self,
        ctx: &mut Context<'_>,
        release: RecordId,
        answers: Vec<NewPrediction>,
    ) -> CommandResult {
        let rate = served::rate(&ctx.view, &release, &ctx.shared.policy.keeping)?;
        let fits = |series: &&Series| series.release == release && series.rate_ppm == rate.ppm();
        let next = self.series.values().filter(fits);
        let next = next.filter_map(|series| Some((series.next(ctx.now)?, series.records_max)));
        // Of two series about one release, the window that closes first: a prediction enters one alone.
        let filling = match next.min_by_key(|(entry, _)| entry.closes_at_ms) {
            Some((entry, records_max)) => {
                self.drop_at_ms = self.drop_at_ms.min(entry.closes_at_ms);
                Some(Filling::new(&ctx.view, entry, records_max)?)
            }
            None => None,
        };
        served::serve(ctx, release, answers, filling)
    }

    /// Opens windows whose time has come, and takes part in those that are due.
    pub(crate) fn tick(
        &mut self,
        ctx: &mut Context<'_>,
        contributor: &mut Contributor,
        blobs: &mut Blobs,
    ) -> Result<(), StoreError> {
        for view in self.opened.values().cloned().collect::<Vec<_>>() {
            if next_opens_at_ms(&view.task).is_some_and(|at| at <= ctx.now) {
                self.open_next(ctx, &view)?;
            }
        }
        let due = |(_, at): &(&BatchId, &u64)| **at <= ctx.now;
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

    /// Signs the next window of a series. A window whose time passed while the node was down is skipped:
    /// its number is not given again.
    fn open_next(&mut self, ctx: &mut Context<'_>, last: &TaskView) -> Result<(), StoreError> {
        let Some(recurrence) = last.task.recurrence else {
            return Ok(());
        };
        let passed = ctx.now.saturating_sub(last.task.opens_at_ms);
        let steps = passed.checked_div(recurrence.period_ms).unwrap_or(1).max(1);
        let window = last.task.window.saturating_add(steps);
        // Beyond the last number the series is over.
        let shift = steps.saturating_mul(recurrence.period_ms);
        let next = Task {
            window,
            opens_at_ms: last.task.opens_at_ms.saturating_add(shift),
            closes_at_ms: last.task.closes_at_ms.saturating_add(shift),
            ..last.task.clone()
        };
        let challenge = tasks::challenges(&ctx.view)?
            .into_iter()
            .find(|c| c.challenge.task == last.id);
        let (Some(challenge), Ok(())) = (challenge, next.check()) else {
            self.opened.remove(&last.task.name);
            return Ok(());
        };
        let previous = Some(challenge.id);
        let mut challenge = Challenge {
            previous,
            ..challenge.challenge
        };
        challenge.name = format!("{}-w{window}", last.task.name);
        if let Err(error) = author::create_challenge(ctx, &next, &challenge)? {
            self.opened.remove(&last.task.name);
            ctx.event(Event::Unsigned {
                kind: Kind::Challenge.name().to_owned(),
                detail: error.message,
            });
        }
        Ok(())
    }

    pub(crate) fn deadline(&self) -> u64 {
        let opens = self
            .opened
            .values()
            .filter_map(|view| next_opens_at_ms(&view.task));
        let joins = self.due.values().copied();
        opens.chain(joins).min().unwrap_or(u64::MAX).min(self.drop_at_ms)
    }

    /// Enrols a release in the series of a task, with a budget for what it serves.
    pub(crate) fn enrol(
        &mut self,
        ctx: &mut Context<'_>,
        task: RecordId,
        budget: &SourceBudget,
    ) -> CommandResult {
        let Some(view) = tasks::task(&ctx.view, &task)? else {
            let message = format!("task {} not found on this node", task.short());
            return Ok(Err(CommandError::new("not-found", message)));
        };
        let (Some(recurrence), [release]) = (view.task.recurrence, view.task.statistics.releases.as_slice())
        else {
            let message = format!(
                "'{}' is not a feedback window: a feedback window recurs and has exactly one model",
                view.task.name
            );
            return Ok(Err(CommandError::new("invalid", message)));
        };
        if let Err(error) = contributor::takes_unlabelled(&view.task) {
            return Ok(Err(error));
        }
        let dataset = format!("served.{}", view.task.name);
        let stand_in = stand_in(&view, &dataset);
        if let Err(error) = datasets::add(ctx, &stand_in, &DatasetSketch::default(), budget)? {
            return Ok(Err(error));
        }
        let enrolment = Enrolment {
            operator: view.author,
            name: view.task.name.clone(),
            release: *release,
            dataset,
            since_ms: ctx.now,
        };
        let mut writes = Batch::new();
        served::write(
            &mut writes,
            enrolment_key(&view.author, &view.task.name),
            &enrolment,
        );
        let rate = Rate::from_ppm(recurrence.rate_ppm).unwrap_or(Rate::ALL);
        served::declare(&mut writes, release, rate);
        ctx.persist(writes);
        for task in tasks::tasks(&ctx.view)? {
            self.task(ctx, &task)?;
        }
        Ok(Ok(Reply::Joined))
    }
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

/// When the next window of a series opens, if there is one.
fn next_opens_at_ms(task: &Task) -> Option<u64> {
    let recurrence = task.recurrence?;
    let more = task.window.saturating_add(1) < u64::from(recurrence.windows);
    more.then(|| task.opens_at_ms.saturating_add(recurrence.period_ms))
}

/// When a company makes its report: late enough for truths, early enough to be taken.
fn join_at_ms(task: &Task) -> u64 {
    let length = task.closes_at_ms.saturating_sub(task.opens_at_ms);
    let labelling = (length / 100).saturating_mul(LABELLING_PERCENT);
    let latest = length.saturating_sub(3 * SKEW_MS);
    task.opens_at_ms.saturating_add(labelling.min(latest))
}

/// Enters what was served into the window, in one durable write, and joins with it.
fn take_part(
    ctx: &mut Context<'_>,
    contributor: &mut Contributor,
    blobs: &mut Blobs,
    batch: BatchId,
) -> Result<(), StoreError> {
    let Some(view) = tasks::task(&ctx.view, &batch.task)? else {
        return Ok(());
    };
    let enrolled = enrolment_key(&view.author, &view.task.name);
    let Some(enrolment) = served::read::<Enrolment>(&ctx.view, &enrolled)? else {
        return Ok(());
    };
    if ctx.shared.policy.keeping.inputs_max == 0 {
        let detail = "this node does not store served predictions (`serving.keep` is 0), so there is nothing to report";
        ctx.event(Event::Contribution {
            task: batch.task,
            state: "skipped".to_owned(),
            detail: detail.to_owned(),
        });
        return Ok(());
    }
    if members(&ctx.view, batch)?.is_none() {
        let chosen = entry::of_window(&ctx.view, &enrolment.dataset, &view.task)?;
        let mut writes = Batch::new();
        for id in &chosen {
            writes.put(Column::Served, view::entered_key(id), batch.key());
        }
        served::write(&mut writes, served::key(MEMBERS, &[&batch.key()]), &chosen);
        ctx.persist(writes);
    }
    if let Err(error) = contributor.join(ctx, blobs, batch.task, &enrolment.dataset)? {
        ctx.event(Event::Contribution {
            task: batch.task,
            state: "refused".to_owned(),
            detail: error.message,
        });
    }
    Ok(())
}

#[cfg(test)]
mod tests;
