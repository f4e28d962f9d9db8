//! The first window of a series that starts with history: it opens at once, and a company may report to it when it is ready.
//!
//! The owner's command only lowers the time up to which that window takes requests, so a request's own time still chooses its window.
//! `docs/explanation/privacy-series.md` has the argument.

use fieldmark_ledger::batch::{self, Phase};
use fieldmark_ledger::series::{self, Series};
use fieldmark_ledger::tasks::TaskView;
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::Task;

use super::{Enrolment, covers_until_ms, enrolment, has_reported, person_window, reports_at_ms};
use crate::kernel::context::Context;
use crate::served::entry::{self, PersonWindows};

/// Time between the owner's command and the report, in which spooled requests from before the command are stored.
pub const SETTLE_MS: u64 = 30_000;

/// When a node makes its report for a window; `None` if the window covers none of the time since it joined.
#[must_use]
pub fn due_at_ms(task: &Task, enrolment: &Enrolment) -> Option<u64> {
    match enrolment.history_until_ms.filter(|_| task.takes_history()) {
        _ if task.is_unscheduled() => None,
        Some(until_ms) => (until_ms > enrolment.since_ms).then(|| until_ms.saturating_add(SETTLE_MS)),
        None => (covers_until_ms(task) > enrolment.since_ms).then(|| reports_at_ms(task)),
    }
}

/// Whether the owner could ask for a report to the first window of a series, but no request at all is new. It may stop the
/// owner's command, and never a scheduled report.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn has_nothing_to_report(store: &dyn Read, view: &TaskView, now_ms: u64) -> Result<bool, StoreError> {
    let first = Series::of(store, &view.id)?.map(|found| series::window(store, &found.id));
    let Some(first) = first.transpose()?.flatten().map(|window| window.task) else {
        return Ok(false);
    };
    let Some(own) = enrolment(store, &first)?.filter(|own| own.history_until_ms.is_none()) else {
        return Ok(false);
    };
    let space = person_window(store, &first, &own.dataset)?;
    let space = space.as_ref().map(PersonWindows::space);
    Ok(first.task.takes_history()
        && (first.task.opens_at_ms..first.task.closes_at_ms).contains(&now_ms)
        && batch::batch(store, first.batch())?.phase == Phase::Open
        && !has_reported(store, first.batch())?
        && !entry::has_new_request(store, space.as_deref().unwrap_or(&own.dataset), &first.task)?)
}

/// The time up to which a node's requests go to the first window of a series, given any of its tasks; 0 without history.
pub(super) fn until_ms(task: &Task, first_opens_at_ms: u64, enrolment: &Enrolment) -> u64 {
    if !task.statistics.extra.starts_with_history {
        return 0;
    }
    let scheduled = first_opens_at_ms.saturating_add(span_ms(task));
    scheduled.min(enrolment.history_until_ms.unwrap_or(u64::MAX))
}

/// How long after its opening the first window still takes new requests. The rest of it is for their labels and the report.
pub(super) const fn span_ms(task: &Task) -> u64 {
    task.closes_at_ms.saturating_sub(task.opens_at_ms) / 2
}

/// The batch of the first window of a series, given any of its tasks; `None` without history.
pub(super) fn first_batch(store: &dyn Read, view: &TaskView) -> Result<Option<BatchId>, StoreError> {
    if view.task.window == 0 || !view.task.statistics.extra.starts_with_history {
        return Ok(view.task.takes_history().then(|| view.batch()));
    }
    let first = Series::of(store, &view.id)?.map(|found| series::window(store, &found.id));
    let first = first.transpose()?.flatten().map(|window| window.task);
    Ok(first
        .filter(|first| first.task.takes_history())
        .map(|first| first.batch()))
}

/// The limit of a node that joins now. If the first window has closed early, or the node reported to it before it left, all of its new
/// requests go to later windows.
pub(super) fn limit_on_joining(ctx: &Context<'_>, view: &TaskView) -> Result<Option<u64>, StoreError> {
    let Some(first) = first_batch(&ctx.view, view)? else {
        return Ok(None);
    };
    let has_ended = batch::batch(&ctx.view, first)?.phase != Phase::Open || has_reported(&ctx.view, first)?;
    Ok(has_ended.then_some(ctx.now))
}
