//! Keeps a version window from showing one company's totals.
//!
//! Such a window scores datasets again, so the difference between its result and an earlier one is the sum of the reports that only
//! one of them has. That sum is held to the minimum batch, like a result. Aggregators know who reported, and learn nothing of datasets.

use std::collections::BTreeSet;

use fieldmark_ledger::batch::{self, Phase};
use fieldmark_ledger::series::Series;
use fieldmark_ledger::tasks::TaskView;
use fieldmark_protocol::PublicKey;
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::Task;

use super::member::{self, Concluded};

/// Whether an aggregator may commit to its share of a batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Overlap {
    Safe,
    /// Its series is not known here yet, or an earlier window has a report of one of its companies and may get more. Only the leader
    /// sees the latter.
    Undecided,
    /// Why the batch must be aborted.
    Revealing(String),
}

/// Compares the companies of a concluded batch with those of each window that its series opened before it, and of each early window:
/// an operator could open one while this window is open, and a dataset could enter it first.
pub(super) fn check(
    store: &dyn Read,
    (batch, task): (BatchId, &Task),
    concluded: &Concluded,
) -> Result<Overlap, StoreError> {
    if !task.is_version_window() || (concluded.accepted.len() as u64) < task.reports_needed() {
        return Ok(Overlap::Safe);
    }
    let Some(series) = Series::of(store, &batch.task)? else {
        return Ok(Overlap::Undecided);
    };
    let position = |task: &Task| (task.opens_at_ms, task.statistics.extra.version_window);
    let own = concluded.contributors(store)?;
    let mut found = Overlap::Safe;
    for window in series.tasks(store)? {
        if position(&window.task) < position(task) || window.task.is_early_window() {
            match compare(store, (task, &own), &window)? {
                Overlap::Safe => {}
                Overlap::Undecided => found = Overlap::Undecided,
                revealing @ Overlap::Revealing(_) => return Ok(revealing),
            }
        }
    }
    Ok(found)
}

fn compare(
    store: &dyn Read,
    (task, own): (&Task, &BTreeSet<PublicKey>),
    earlier: &TaskView,
) -> Result<Overlap, StoreError> {
    let (view, name) = (batch::batch(store, earlier.batch())?, earlier.task.window_name());
    if view.phase == Phase::Aborted {
        return Ok(Overlap::Safe);
    }
    if let Some(concluded) = Concluded::load(store, earlier.batch())? {
        let others = concluded.contributors(store)?;
        let differing = own.symmetric_difference(&others).count() as u64;
        let is_released = others.len() as u64 >= earlier.task.reports_needed();
        return Ok(
            match is_released && (1..u64::from(task.min_batch)).contains(&differing) {
                true => Overlap::Revealing(format!(
                    "it scores the datasets of '{name}' again, and the two windows differ by {differing} of their companies, fewer than the \
                 minimum batch of {}; subtracting the results would show their totals",
                    task.min_batch
                )),
                false => Overlap::Safe,
            },
        );
    }
    for company in own {
        if member::get(store, earlier.batch(), member::REPORT, company.as_bytes())?.is_some() {
            return Ok(Overlap::Undecided);
        }
    }
    // After a change of the whole committee, only the number of that window's reports is known.
    let is_known = earlier
        .task
        .committee
        .iter()
        .any(|seat| task.seat(&seat.node_key).is_some());
    let is_close = |count: u64| count.abs_diff(own.len() as u64) < u64::from(task.min_batch);
    Ok(
        match view
            .transcript()
            .filter(|agreed| !is_known && is_close(agreed.count))
        {
            Some(_) => Overlap::Revealing(format!(
                "it scores the datasets of '{name}' again, and none of its aggregators knows which companies reported there"
            )),
            None => Overlap::Safe,
        },
    )
}
