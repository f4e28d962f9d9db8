//! The rule on windows: two results of a series differ in no company, or in at least the minimum batch.
//!
//! Subtracting two results cancels every company that reported the same [`Edition`] to both, so the rest is held to the minimum batch, like
//! a result. Every aggregator checks that before it commits to its share, and the leader omits reports to satisfy it ([`selection`]).
//! Neither reads a record. `docs/explanation/privacy-series.md` has the argument.

use fieldmark_ledger::batch::{self, Ending, Phase};
use fieldmark_ledger::series::{self, Series};
use fieldmark_ledger::tasks::{self, TaskView};
use fieldmark_protocol::PublicKey;
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::report::Edition;
use fieldmark_protocol::task::{SKEW_MS, Task, TaskKind};

use super::member::{self, Concluded, Reporters};

mod selection;

/// Whether an aggregator may commit to its share of a batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Overlap {
    Safe,
    /// Its series is not known here yet.
    Undecided,
    /// Why the batch must be aborted.
    Revealing(String),
}

/// Compares a concluded batch with every other window of its series. `node` is this aggregator's node key.
pub(super) fn check(
    store: &dyn Read,
    node: &PublicKey,
    batch: BatchId,
    task: &Task,
    concluded: &Concluded,
) -> Result<Overlap, StoreError> {
    if !applies(task, concluded) {
        return Ok(Overlap::Safe);
    }
    let own = concluded.reporters(store, batch)?;
    let history = History::read(store, node, batch, task, &own)?;
    Ok(history.map_or(Overlap::Undecided, |history| history.verdict(&own)))
}

/// Removes the fewest accepted reports that make a batch safe, if any do, and returns the verdict on the rest.
pub(super) fn trim(
    store: &dyn Read,
    node: &PublicKey,
    batch: BatchId,
    task: &Task,
    concluded: &mut Concluded,
) -> Result<Overlap, StoreError> {
    if !applies(task, concluded) {
        return Ok(Overlap::Safe);
    }
    let mut own = concluded.reporters(store, batch)?;
    let Some(history) = History::read(store, node, batch, task, &own)? else {
        return Ok(Overlap::Undecided);
    };
    let omitted = selection::fewest_omitted(&own, &history.known, task.reports_needed()).unwrap_or_default();
    own.retain(|company, _| !omitted.contains(company));
    if !omitted.is_empty() {
        for id in std::mem::take(&mut concluded.accepted) {
            if member::contributor(store, &id)?.is_none_or(|company| !omitted.contains(&company)) {
                concluded.accepted.push(id);
            }
        }
    }
    Ok(history.verdict(&own))
}

/// Whether the rule applies. Results for each site show every company anyway, and a batch with too few reports is aborted for that.
fn applies(task: &Task, concluded: &Concluded) -> bool {
    let can_repeat_records = match task.kind() {
        TaskKind::Challenge | TaskKind::Feedback(_) => task.accepts_datasets(),
        TaskKind::Campaign(_) => false,
    };
    can_repeat_records && !task.is_per_site() && concluded.accepted.len() as u64 >= task.reports_needed()
}

/// The number of companies that are in only one of two windows, or have other records in each.
fn differing(one: &Reporters, other: &Reporters) -> u64 {
    let changed = one
        .iter()
        .filter(|(company, edition)| !cancels(other, company, **edition));
    let absent = other.keys().filter(|company| !one.contains_key(*company));
    (changed.count() + absent.count()) as u64
}

/// Whether a window has the same records of a company.
fn cancels(window: &Reporters, company: &PublicKey, edition: Edition) -> bool {
    window.get(company).is_some_and(|other| other.cancels(edition))
}

/// The other windows of a series that have a result, or may still get one.
#[derive(Debug, Default)]
struct History {
    known: Vec<Earlier>,
    foreign: Vec<Foreign>,
}

/// A window that this aggregator has concluded.
#[derive(Debug)]
struct Earlier {
    name: String,
    reporters: Reporters,
    /// The larger minimum batch of the two windows.
    least: u64,
}

/// A window of an entirely different committee, of which only the number of reports is known.
#[derive(Debug)]
struct Foreign {
    name: String,
    reports: u64,
    least: u64,
    /// No report to it has a later edition.
    last_edition: Edition,
}

impl History {
    /// The windows with which these reporters must be compared; `None` while the start of the series is not known here.
    fn read(
        store: &dyn Read,
        node: &PublicKey,
        batch: BatchId,
        task: &Task,
        own: &Reporters,
    ) -> Result<Option<Self>, StoreError> {
        let mut history = Self::default();
        // Traffic differs from every window, so a long series of traffic is never read.
        let traffic = own.values().filter(|edition| **edition == Edition::TRAFFIC);
        if traffic.count() as u64 >= u64::from(task.min_batch) {
            return Ok(Some(history));
        }
        let Some(series) = Series::of(store, &batch.task)? else {
            return Ok(None);
        };
        if let Some(previous) =
            tasks::challenge(store, &series.id)?.and_then(|first| first.challenge.previous)
            && tasks::challenge(store, &previous)?.is_none()
        {
            return Ok(None);
        }
        for window in series::every_window(store, &series.id)? {
            if window.task.id != batch.task {
                history.add(store, node, task, &window.task)?;
            }
        }
        Ok(Some(history))
    }

    fn add(
        &mut self,
        store: &dyn Read,
        node: &PublicKey,
        task: &Task,
        other: &TaskView,
    ) -> Result<(), StoreError> {
        // Only this node's own abort is final, because a later share overrides anyone else's.
        if batch::ending(store, other.batch(), node)? == Ending::Aborted {
            return Ok(());
        }
        let name = other.task.window_name();
        let least = u64::from(task.min_batch.max(other.task.min_batch));
        let is_shared = other
            .task
            .committee
            .iter()
            .any(|seat| task.seat(&seat.node_key).is_some());
        if let Some(concluded) = Concluded::load(store, other.batch())? {
            if concluded.accepted.len() as u64 >= other.task.reports_needed() {
                let reporters = concluded.reporters(store, other.batch())?;
                self.known.push(Earlier {
                    name,
                    reporters,
                    least,
                });
            }
        } else if !is_shared {
            let view = batch::batch(store, other.batch())?;
            if let Some(agreed) = view.transcript().filter(|_| view.phase != Phase::Aborted) {
                self.foreign.push(Foreign {
                    name,
                    reports: agreed.count,
                    least,
                    last_edition: Edition(other.task.due_at_ms().saturating_add(SKEW_MS)),
                });
            }
        }
        Ok(())
    }

    fn verdict(&self, own: &Reporters) -> Overlap {
        let known = self.known.iter().filter_map(|window| window.objection(own));
        let foreign = self.foreign.iter().filter_map(|window| window.objection(own));
        known
            .chain(foreign)
            .next()
            .map_or(Overlap::Safe, Overlap::Revealing)
    }
}

impl Earlier {
    fn allows(&self, differing: u64) -> bool {
        differing == 0 || differing >= self.least
    }

    fn objection(&self, own: &Reporters) -> Option<String> {
        let Self { name, least, .. } = self;
        let differing = differing(own, &self.reporters);
        (!self.allows(differing)).then(|| {
            format!(
                "it differs from '{name}' in {differing} of its companies, fewer than the minimum batch of {least}, so subtracting the \
                 results would show their totals; a later window is released when those companies report as before, or when {least} \
                 have joined, left or exported new records"
            )
        })
    }
}

impl Foreign {
    fn objection(&self, own: &Reporters) -> Option<String> {
        let Self { name, least, .. } = self;
        let renewed = own
            .values()
            .filter(|edition| **edition > self.last_edition)
            .count() as u64;
        let certainly_differing = renewed.max(self.reports.abs_diff(own.len() as u64));
        (certainly_differing < *least).then(|| {
            format!(
                "none of its aggregators knows which companies reported to '{name}', so subtracting the results might show one \
                 company's totals; a later window is released when {least} companies have exported new records"
            )
        })
    }
}

#[cfg(test)]
mod tests;
