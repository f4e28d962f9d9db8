//! The next window of a feedback series.

use fieldmark_api::challenges::{NextWindow, Stage};
use fieldmark_ledger::batch;
use fieldmark_ledger::series::{self, Series, Window};
use fieldmark_ledger::tasks::ChallengeView;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::challenge::Challenge;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::{Task, TaskKind};

use super::Step;
use crate::registry::lifecycle;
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
    Ok(unchanged_models(task, challenge))
}

/// A window that opens now, for the datasets that would otherwise wait for the next scheduled one. That one stays as it is, because
/// traffic is already assigned to it. The terms are those of the last signed window, which a company accepts if it joins now.
pub(super) fn early(
    store: &dyn Read,
    series: Series,
    changes: &NextWindow,
    now_ms: u64,
) -> Result<Next, NextError> {
    let unchanged = NextWindow {
        now: true,
        reports_expected: changes.reports_expected,
        ..NextWindow::default()
    };
    if *changes != unchanged {
        return Err(NextError::EarlyTerms);
    }
    let Some(last) = series::latest(store, &series.id)?.filter(|last| last.task.task.has_early_windows())
    else {
        return Err(NextError::NoEarlyWindows(series.name));
    };
    let mut task = last.task.task;
    if now_ms >= task.series_closes_at_ms() {
        return Err(NextError::Ended(series.name));
    }
    let windows = series::windows(store, &series.id)?;
    for other in windows.iter().map(|window| &window.task) {
        let stage = lifecycle::stage(&other.task, batch::batch(store, other.batch())?.phase, now_ms);
        if stage == Stage::Open && !other.task.is_version_window() {
            return Err(NextError::StillOpen(other.task.window_name()));
        }
    }
    let numbers = windows.iter().map(|window| window.task.task.early_window());
    task.set_early_window(numbers.max().unwrap_or(0).saturating_add(1));
    task.closes_at_ms = now_ms.saturating_add(task.closes_at_ms.saturating_sub(task.opens_at_ms));
    task.opens_at_ms = now_ms;
    task.reports_expected = changes.reports_expected.unwrap_or(0);
    let (task, challenge) = updated(store, task, &last.challenge, &windows)?;
    Ok(unchanged_models(task, challenge))
}

/// A window to which the operator has added no model, and from which none was withdrawn.
const fn unchanged_models(task: Task, challenge: Challenge) -> Next {
    Next {
        task,
        challenge,
        left: Vec::new(),
        submitted: Vec::new(),
        waiting: Vec::new(),
    }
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
    let recurrence = match task.kind() {
        TaskKind::Feedback(recurrence) => recurrence,
        TaskKind::Challenge | TaskKind::Campaign(_) => return Ok(None),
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
    updated(store, task, challenge, &windows).map(Some)
}

/// A task with the newest releases and the edges that `windows` suggest, and its challenge.
fn updated(
    store: &dyn Read,
    mut task: Task,
    previous: &ChallengeView,
    windows: &[Window],
) -> Result<(Task, Challenge), StoreError> {
    if task.follows_releases() {
        task = with_new_releases(store, task)?;
    }
    edges::refine(store, windows, &mut task.statistics)?;
    let challenge = Challenge {
        name: task.window_name(),
        previous: Some(previous.id),
        ..previous.challenge.clone()
    };
    Ok((task, challenge))
}
