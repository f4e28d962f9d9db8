//! The next window of a feedback series.

use fieldmark_api::challenges::NextWindow;
use fieldmark_ledger::series::{self, Series, Window};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::challenge::Challenge;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::Task;

use super::Step;
use crate::series::feedback::{version_window, with_new_releases};
use crate::specs::challenges::{Next, NextError, amend, edges};

/// How many windows are searched for a result that refines the bin edges or error caps. Older results have refined an earlier window.
const REFINING_WINDOWS_MAX: usize = 16;

/// Each window is signed when it opens. A scheduled one comes first, so that no version window can hold it up.
pub(super) fn next_step(store: &dyn Read, series: &RecordId, now_ms: u64) -> Result<Step, StoreError> {
    let mut next = upcoming(store, series, now_ms)?;
    if next.as_ref().is_none_or(|(task, _)| now_ms < task.opens_at_ms) {
        next = version_window(store, series, now_ms)?.or(next);
    }
    Ok(match next {
        Some((task, _)) if now_ms < task.opens_at_ms => Step::Wait(task.opens_at_ms),
        Some((task, challenge)) => Step::Sign(Box::new((task, Some(challenge)))),
        None => Step::Done,
    })
}

/// The next window with new terms, which the windows after it inherit.
pub(super) fn amended(
    store: &dyn Read,
    series: Series,
    changes: &NextWindow,
    now_ms: u64,
) -> Result<Next, NextError> {
    let Some((before, challenge)) = upcoming(store, &series.id, now_ms)? else {
        return Err(NextError::Ended(series.name));
    };
    let mut task = before.clone();
    amend(store, &mut task, changes)?;
    let keeps_models = changes.add.is_empty() && changes.withdraw.is_empty();
    if task == before || !keeps_models || changes.window_seconds.is_some() {
        return Err(NextError::Recurs(series.name));
    }
    Ok(Next {
        task,
        challenge,
        left: Vec::new(),
        submitted: Vec::new(),
        waiting: Vec::new(),
    })
}

/// The first unsigned window from the current period on, if any, with the terms of the last signed one.
///
/// Windows whose period passed while the node was down are skipped. One that was signed while the clock was ahead opens on schedule,
/// and does not hold up those before it.
fn upcoming(
    store: &dyn Read,
    series: &RecordId,
    now_ms: u64,
) -> Result<Option<(Task, Challenge)>, StoreError> {
    let Some(Window { task: first, .. }) = series::window(store, series)? else {
        return Ok(None);
    };
    let extra = &first.task.statistics.extra;
    let is_refined = edges::bins(extra).is_some() || extra.error_cap().is_some();
    let count = if is_refined { REFINING_WINDOWS_MAX } else { 1 };
    let windows = series::last_signed(store, &first, count)?;
    let Some(Window { challenge, task }) = windows.last() else {
        return Ok(None);
    };
    let mut task = task.task.clone();
    let Some(recurrence) = task.recurrence else {
        return Ok(None);
    };
    if task.takes_history() {
        // Closing early would shut out the companies that join later.
        task.reports_expected = 0;
    }
    let elapsed_ms = now_ms.saturating_sub(first.task.opens_at_ms);
    let periods = elapsed_ms.checked_div(recurrence.period_ms).unwrap_or(1).max(1);
    task.window = first.task.window.saturating_add(periods);
    while task.window < u64::from(recurrence.windows) && series::is_signed(store, &first, task.window)? {
        task.window += 1;
    }
    let length_ms = task.closes_at_ms.saturating_sub(task.opens_at_ms);
    let shift_ms = (task.window - first.task.window).saturating_mul(recurrence.period_ms);
    task.opens_at_ms = first.task.opens_at_ms.saturating_add(shift_ms);
    task.closes_at_ms = task.opens_at_ms.saturating_add(length_ms);
    if task.window >= u64::from(recurrence.windows) {
        return Ok(None);
    }
    if recurrence.follows_releases {
        task = with_new_releases(store, task)?;
    }
    edges::refine(store, &windows, &mut task.statistics)?;
    let challenge = Challenge {
        name: task.window_name(),
        previous: Some(challenge.id),
        ..challenge.challenge.clone()
    };
    Ok(Some((task, challenge)))
}
