//! The node's health: one list of conditions for `doctor`, `status`, the console, Prometheus and the log.
//!
//! A background task runs the checks, and a scrape reads their last results. Checks of budgets and approvals take longer as
//! the store grows, so they run less often the longer they take.

mod checks;
pub(crate) mod conditions;
mod retired;
mod tally;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use fieldmark_api::health::HealthProblem;
use fieldmark_api::node::{Event, SetAside};
use fieldmark_node_core::io::Command;
use fieldmark_node_core::recovery;
use fieldmark_node_core::series::consent;
use fieldmark_protocol::PublicKey;
use fieldmark_protocol::machine::{Read, StoreError};

use crate::home::{Home, now_ms};
use crate::services::handle::NodeHandle;
use crate::support::{lock, spawn_blocking};
use checks::Findings;
pub use checks::{disk, free_bytes};
use tally::{Changes, Tally, Totals};

/// The shortest pause between two runs of a check.
const PAUSE_MIN: Duration = Duration::from_secs(3);
/// The longest pause between two runs of a check whose cost grows with the store.
const PAUSE_MAX: Duration = Duration::from_secs(600);
/// Within those bounds, such a check pauses for this multiple of its duration.
const PAUSE_FACTOR: u32 = 1_000;
/// An aggregator that is disconnected for this long is dialled, since its connection may only have been idle.
const DIAL_AFTER: Duration = Duration::from_secs(600);
/// An aggregator that is disconnected for this long is reported.
const GONE_AFTER: Duration = Duration::from_secs(1_800);

/// The results of the last checks.
#[derive(Debug, Default)]
pub(crate) struct Health {
    changes: Mutex<Changes>,
    tally: Mutex<Option<Tally>>,
    /// Since when each needed aggregator has been disconnected.
    absent: Mutex<BTreeMap<PublicKey, Instant>>,
    current: Mutex<Vec<HealthProblem>>,
    accounts: Mutex<Vec<HealthProblem>>,
    populations: Mutex<Vec<HealthProblem>>,
    unreadable: Mutex<Vec<SetAside>>,
    /// Why the latest automatic refresh failed, by dataset.
    stale: Mutex<BTreeMap<String, String>>,
}

impl Health {
    /// Notes an event of the state machines. Never waits for a check.
    pub(crate) fn event(&self, event: &Event) {
        lock(&self.changes).note(event);
    }

    /// Makes the next reader count all windows and reports again.
    pub(crate) fn recount(&self) {
        lock(&self.changes).needs_recount = true;
    }

    /// Notes why a dataset was not refreshed, or that it is up to date.
    pub(crate) fn set_stale(&self, dataset: &str, reason: Option<String>) {
        let mut stale = lock(&self.stale);
        stale.remove(dataset);
        stale.extend(reason.map(|reason| (dataset.to_owned(), reason)));
    }

    pub(crate) fn problems(&self) -> Vec<HealthProblem> {
        [&self.current, &self.accounts, &self.populations]
            .map(|part| lock(part).clone())
            .concat()
    }

    pub(crate) fn unreadable(&self) -> Vec<SetAside> {
        lock(&self.unreadable).clone()
    }
}

/// The problems that the store of a stopped node shows.
#[must_use]
pub fn stopped(home: &Home, store: &dyn Read) -> Vec<HealthProblem> {
    let now = now_ms();
    let mut found = Findings::of_contributor(store, home.node_key.public(), now);
    let counted = Tally::count(store, home).and_then(|tally| found.add_tally(&tally, home.last_backup_ms()));
    found.note(counted);
    found.problems.extend(or_failure(checks::accounts(store, now)));
    found.problems.extend(or_failure(checks::populations(store, now)));
    found.problems.extend(checks::unconfirmed_keys(home));
    found.problems
}

/// Runs every check except that of populations, which reads all their persons. Blocks.
pub(crate) fn check_now(node: &NodeHandle) {
    check_accounts(node);
    check_current(node);
}

/// The numbers of windows and reports by state. Blocks.
pub(crate) fn totals(node: &NodeHandle, is_private: bool) -> Result<Totals, StoreError> {
    with_tally(node, |tally| tally.totals(&node.store, now_ms(), is_private))
}

/// Runs the checks until it is dropped, and logs when a condition starts or ends.
pub(crate) async fn watch(node: NodeHandle) {
    tokio::join!(
        watch_current(&node),
        repeat(&node, check_accounts),
        repeat(&node, check_populations)
    );
}

async fn watch_current(node: &NodeHandle) {
    let mut logged = Vec::new();
    loop {
        run(node, check_current).await;
        let problems = node.health.problems();
        log_changes(&logged, &problems);
        logged = problems;
        let mut absent = lock(&node.health.absent).clone();
        absent.retain(|_, since| since.elapsed() >= DIAL_AFTER);
        if !absent.is_empty() {
            // The core spaces out the dials, and a node that is stopping needs none.
            let _ = Box::pin(node.command(Command::Reach(absent.into_keys().collect()))).await;
        }
        tokio::time::sleep(PAUSE_MIN).await;
    }
}

async fn repeat(node: &NodeHandle, check: fn(&NodeHandle)) {
    loop {
        let pause = run(node, check).await.saturating_mul(PAUSE_FACTOR);
        tokio::time::sleep(pause.clamp(PAUSE_MIN, PAUSE_MAX)).await;
    }
}

/// Runs a check off the async threads, and returns its duration.
async fn run(node: &NodeHandle, check: fn(&NodeHandle)) -> Duration {
    let node = node.clone();
    let timed = spawn_blocking(move || {
        let start = Instant::now();
        check(&node);
        start.elapsed()
    });
    timed.await.unwrap_or_default()
}

/// Details are not logged, because they can quote a dataset.
fn log_changes(before: &[HealthProblem], after: &[HealthProblem]) {
    for one in conditions::ALL {
        match (one.is_among(before), one.is_among(after)) {
            (false, true) => {
                tracing::warn!(target: "fieldmark::health", condition = one.name, remedy = one.remedy, "{}", one.summary);
            }
            (true, false) => tracing::info!(target: "fieldmark::health", condition = one.name, "resolved"),
            _ => {}
        }
    }
}

/// Runs the checks whose cost does not depend on the number of past windows.
fn check_current(node: &NodeHandle) {
    // Held throughout, so that an older result cannot replace a newer one.
    let mut absent = lock(&node.health.absent);
    let mut found = Findings::of_contributor(&node.store, node.home.node_key.public(), now_ms());
    let counted = with_tally(node, |tally| found.add_tally(tally, node.home.last_backup_ms()));
    found.note(counted);

    let ahead_ms = *lock(&node.counters.clock_ahead_ms);
    let doubt = lock(&node.counters.clock_doubt).clone();
    found.problems.extend(checks::clock(ahead_ms, doubt.as_deref()));
    found.problems.extend(checks::unconfirmed_keys(&node.home));
    match free_bytes(node.home.path()) {
        Ok(free) => found.problems.extend(disk(free)),
        Err(error) => found
            .problems
            .push(conditions::UNCHECKED.problem(format!("cannot read the free disk space: {error}"))),
    }

    found.needed.retain(|key, _| node.met(key).is_none());
    absent.retain(|key, _| found.needed.contains_key(key));
    for (key, description) in &found.needed {
        let elapsed = absent.entry(*key).or_insert_with(Instant::now).elapsed();
        if elapsed >= GONE_AFTER {
            let detail = format!(
                "{description} has been unreachable for {}",
                checks::duration(elapsed.as_secs())
            );
            found.problems.push(conditions::AGGREGATOR.problem(detail));
        }
    }
    *lock(&node.health.current) = found.problems;
}

fn check_accounts(node: &NodeHandle) {
    let unreadable = recovery::unreadable(&node.store).unwrap_or_default();
    *lock(&node.health.unreadable) = unreadable;
    let problems = or_failure(checks::accounts(&node.store, now_ms()));
    *lock(&node.health.accounts) = [
        problems,
        or_failure(stale_datasets(node)),
        or_failure(exposed(node)),
        or_failure(checks::units(&node.store)),
        or_failure(checks::waiting_campaigns(
            &node.store,
            &node.home.identity.public(),
        )),
        or_failure(retired::campaigns(&node.store, &node.home.identity.public())),
    ]
    .concat();
}

fn exposed(node: &NodeHandle) -> Result<Vec<HealthProblem>, StoreError> {
    let found = super::releases::exposed(&node.store, &node.home.identity.public(), &node.blobs)?;
    Ok(found
        .into_iter()
        .map(|(_, warning)| conditions::EXPOSED.problem(warning))
        .collect())
}

/// The followed datasets whose latest automatic refresh failed.
fn stale_datasets(node: &NodeHandle) -> Result<Vec<HealthProblem>, StoreError> {
    let stale = lock(&node.health.stale).clone();
    let mut problems = Vec::new();
    for (name, reason) in stale {
        if consent::list(&node.store)?
            .iter()
            .any(|row| row.follows && row.dataset == name)
        {
            problems.push(conditions::STALE.problem(format!("dataset '{name}' was not refreshed: {reason}")));
        }
    }
    Ok(problems)
}

fn check_populations(node: &NodeHandle) {
    let problems = or_failure(checks::populations(&node.store, now_ms()));
    *lock(&node.health.populations) = problems;
}

fn or_failure(checked: Result<Vec<HealthProblem>, StoreError>) -> Vec<HealthProblem> {
    checked.unwrap_or_else(|error| vec![conditions::UNCHECKED.problem(error.to_string())])
}

/// Brings the tally up to date, and reads it. A failed update discards it.
fn with_tally<T>(
    node: &NodeHandle,
    read: impl FnOnce(&Tally) -> Result<T, StoreError>,
) -> Result<T, StoreError> {
    let mut cached = lock(&node.health.tally);
    let changes = std::mem::take(&mut *lock(&node.health.changes));
    let tally = match cached.take() {
        Some(tally) if !changes.needs_recount => tally.updated(&node.store, &changes)?,
        _ => Tally::count(&node.store, &node.home)?,
    };
    read(cached.insert(tally))
}
