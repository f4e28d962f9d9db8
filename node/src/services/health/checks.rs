//! The test of each health condition. Nothing here keeps state between runs.

use std::collections::BTreeMap;
use std::path::Path;

use fieldmark_api::approvals::ApprovalState;
use fieldmark_api::budgets::BudgetView;
use fieldmark_api::health::HealthProblem;
use fieldmark_api::marketplace::trust_command;
use fieldmark_api::series::JoinKind;
use fieldmark_ledger::series::Series;
use fieldmark_ledger::{campaigns, tasks};
use fieldmark_node_core::aggregation::committee::{self, KeyError};
use fieldmark_node_core::kernel::names;
use fieldmark_node_core::kernel::own_log;
use fieldmark_node_core::privacy::{datasets, populations, spending};
use fieldmark_node_core::series::campaigns::shortfall;
use fieldmark_node_core::series::consent::{self, Confirmation, ConsentHealth};
use fieldmark_node_core::series::contributor::{self, Contribution, State};
use fieldmark_node_core::series::{approval, restore};
use fieldmark_node_data::named_person;
use fieldmark_protocol::PublicKey;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::{Task, TaskKind};
use fieldmark_results::shell_quoted;

use super::conditions::{
    AGGREGATOR, BACKUP, BUDGET, CAMPAIGN_WAITING, CLOCK, CONSENT, DISK, EMPTY, FAILED, REFUSED,
    ROWS_AS_UNITS, SKIPPED, UNCHECKED, UNCONFIRMED_KEYS, UNRECONCILED,
};
use super::retired;
use super::tally::Tally;
use crate::home::{Home, Role};

const DAY_MS: u64 = 86_400_000;
const BACKUP_AGE_MS_MAX: u64 = 7 * DAY_MS;
const CLOCK_OFFSET_MS_MAX: u64 = 60_000;
/// Free bytes below which models may not fit.
const FREE_BYTES_MIN: u64 = 5 << 30;
/// The fraction of a budget, in ρ, from which it is nearly spent.
const NEARLY_SPENT: f64 = 0.9;
/// A population is nearly spent once one in this many of its charged persons is exhausted.
const EXHAUSTED_ONE_IN: u64 = 10;

/// The bytes that are available on the disk of `path`.
///
/// # Errors
/// When the file system cannot be queried.
pub fn free_bytes(path: &Path) -> std::io::Result<u64> {
    let stat = rustix::fs::statvfs(path)?;
    Ok(stat.f_bavail.saturating_mul(stat.f_frsize))
}

/// The problem of a disk with `free` bytes available, if that is too little.
#[must_use]
pub fn disk(free: u64) -> Option<HealthProblem> {
    (free < FREE_BYTES_MIN).then(|| DISK.problem(format!("only {} MiB of disk space is free", free >> 20)))
}

pub(super) fn clock(ahead_ms: Option<i64>, doubt: Option<&str>) -> Option<HealthProblem> {
    if let Some(doubt) = doubt {
        return Some(CLOCK.problem(format!("windows, aborts and expiry are paused: {doubt}")));
    }
    let ahead_ms = ahead_ms.filter(|ms| ms.unsigned_abs() > CLOCK_OFFSET_MS_MAX)?;
    let direction = if ahead_ms > 0 { "ahead of" } else { "behind" };
    let offset = duration(ahead_ms.unsigned_abs() / 1_000);
    Some(CLOCK.problem(format!("this machine's clock is {offset} {direction} its peers'")))
}

pub(super) fn backup(last_ms: Option<u64>, now: u64) -> Option<HealthProblem> {
    let Some(last_ms) = last_ms else {
        return Some(BACKUP.problem("no backup of this node is recorded"));
    };
    let age_ms = now.saturating_sub(last_ms);
    (age_ms > BACKUP_AGE_MS_MAX)
        .then(|| BACKUP.problem(format!("the last backup is {} days old", age_ms / DAY_MS)))
}

/// The problem of a contributor whose trust policy may differ from what its owner meant. An unreadable policy is reported elsewhere.
pub(super) fn unconfirmed_keys(home: &Home) -> Option<HealthProblem> {
    let trust = home.trust_now().ok()?;
    let keys = trust.unconfirmed();
    let first = keys
        .first()
        .filter(|_| trust.aggregators.len() > 1 && home.config.roles.contains(&Role::Contributor))?;
    Some(UNCONFIRMED_KEYS.problem(match keys.len() {
        1 => format!("aggregator {first} could read your reports, in a committee with a second identity of its own"),
        count => format!(
            "{count} unconfirmed aggregators count as one set, so a committee needs all of them; if they are one committee, run `{}`",
            trust_command(keys.iter().copied())
        ),
    }))
}

/// Checks the budgets other than populations, and the requests for approval.
pub(super) fn accounts(store: &dyn Read, now: u64) -> Result<Vec<HealthProblem>, StoreError> {
    let mut problems = Vec::from_iter(spending::organisation_budget(store)?.as_ref().and_then(budget));
    for view in spending::budgets(store)? {
        if let Some(problem) = budget(&view)
            && !populations::is_population(store, &view.source)?
            && populations::joined(store, &view.source)?.is_none()
        {
            problems.push(problem);
        }
    }
    for request in approval::list(store, None, now)? {
        if request.state == ApprovalState::Waiting {
            let name = &request.form.preview.name;
            problems.push(CONSENT.problem(format!("the request to join '{name}' waits for approval")));
        }
    }
    Ok(problems)
}

/// Checks whether a campaign that this identity created or has joined waits for companies.
pub(super) fn waiting_campaigns(
    store: &dyn Read,
    identity: &PublicKey,
) -> Result<Vec<HealthProblem>, StoreError> {
    let mut problems = Vec::new();
    for view in campaigns::campaigns(store)? {
        if (view.author == *identity || campaigns::participants(store, &view.id)?.contains(identity))
            && let Some(reason) = shortfall(store, &view)?
        {
            problems.push(CAMPAIGN_WAITING.problem(format!("'{}': {reason}", view.campaign.name())));
        }
    }
    Ok(problems)
}

/// Checks for datasets that name persons, but were registered with rows as their unit and without a statement.
pub(super) fn units(store: &dyn Read) -> Result<Vec<HealthProblem>, StoreError> {
    let problem = |data: datasets::Dataset| {
        let reading = crate::datasets::reading(&data);
        if data.persons.is_some() || data.no_population || reading.no_person || data.path.is_empty() {
            return None;
        }
        let column = populations::candidate_columns(&data.declaration())
            .into_iter()
            .find_map(|name| named_person(&[name], |_| true).ok()?)?;
        Some(ROWS_AS_UNITS.problem(format!(
            "dataset '{}' has the column '{column}', but ε covers single rows; to cover persons, run `fieldmark data add {} --name {} --person {}`",
            data.name,
            shell_quoted(&data.path),
            shell_quoted(&data.name),
            shell_quoted(&column)
        )))
    };
    Ok(datasets::datasets(store)?
        .into_iter()
        .filter_map(problem)
        .collect())
}

/// Checks the budgets of populations, by reading all their persons.
pub(super) fn populations(store: &dyn Read, now: u64) -> Result<Vec<HealthProblem>, StoreError> {
    let all = spending::with_persons(store, now)?;
    Ok(all
        .iter()
        .filter(|view| view.population.is_some())
        .filter_map(budget)
        .collect())
}

pub(super) fn budget(view: &BudgetView) -> Option<HealthProblem> {
    let source = &view.source;
    let percent = 100.0 * view.part_used;
    let detail = match &view.population {
        _ if view.datasets.is_empty() => return None,
        Some(spent) if spent.epsilon_everyone >= NEARLY_SPENT * view.epsilon_limit => {
            format!("every person of '{source}', including new ones, has nearly spent the budget")
        }
        // A feedback series goes on with new persons.
        Some(_) if view.datasets.iter().all(|name| name.starts_with("served.")) => return None,
        // Without charged persons, the fraction used is what everyone pays.
        Some(spent) if spent.persons > 0 => {
            if spent.exhausted < spent.persons.div_ceil(EXHAUSTED_ONE_IN) {
                return None;
            }
            format!(
                "{} of {} persons in '{source}' cannot afford another task",
                spent.exhausted, spent.persons
            )
        }
        _ if view.part_used < NEARLY_SPENT => return None,
        // The first window of a feedback series pays for all later ones.
        None if source.starts_with("served.") => return None,
        _ if source.is_empty() => format!("{percent:.0}% of the organisation's budget is spent"),
        _ => format!("{percent:.0}% of the budget of '{source}' is spent"),
    };
    Some(BUDGET.problem(detail))
}

/// The problem with a report to the series `name`, if it has one.
pub(super) fn report(name: &str, own: &Contribution) -> Option<HealthProblem> {
    let is_empty = match &own.counts {
        Some(counts) => counts.records == 0 || counts.labelled == Some(0),
        // A failed evaluation leaves no counts, and reports zeros. Training rounds never have counts.
        None => own.isolation.is_some() && own.campaign.is_none(),
    };
    let cause = &own.detail;
    Some(match own.state {
        State::Refused => REFUSED.problem(format!("the report to '{name}' was refused: {cause}")),
        State::Failed => FAILED.problem(format!("the report to '{name}' failed: {cause}")),
        State::Refunded if own.is_left_out => {
            FAILED.problem(format!("the report to '{name}' was not counted: {cause}"))
        }
        State::Refunded => FAILED.problem(format!("a window of '{name}' was aborted: {cause}")),
        // Any earlier, the start of the condition would reveal how long the records took to evaluate.
        State::Uploaded { .. } | State::Counted if is_empty => {
            EMPTY.problem(format!("the report to '{name}' had no labelled records"))
        }
        _ => return None,
    })
}

pub(super) fn duration(seconds: u64) -> String {
    match seconds {
        0..120 => format!("{seconds} s"),
        120..7_200 => format!("{} min", seconds / 60),
        7_200..172_800 => format!("{} h", seconds / 3_600),
        _ => format!("{} days", seconds / 86_400),
    }
}

/// The results of checking the series in a store.
pub(super) struct Findings<'a> {
    store: &'a dyn Read,
    node_key: PublicKey,
    now: u64,
    pub(super) problems: Vec<HealthProblem>,
    /// The node keys of the aggregators that this node must reach, each with a description.
    pub(super) needed: BTreeMap<PublicKey, String>,
}

impl<'a> Findings<'a> {
    /// Checks whether the node is reconciled, and each of its consents.
    pub(super) fn of_contributor(store: &'a dyn Read, node_key: PublicKey, now: u64) -> Self {
        let mut found = Self {
            store,
            node_key,
            now,
            problems: Vec::new(),
            needed: BTreeMap::new(),
        };
        let restored = found.add_restore();
        found.note(restored);
        let consents =
            consent::health(store).and_then(|all| all.iter().try_for_each(|one| found.add_consent(one)));
        found.note(consents);
        found
    }

    /// Records the failure of a check, so that it does not look like health.
    pub(super) fn note(&mut self, checked: Result<(), StoreError>) {
        self.problems
            .extend(checked.err().map(|error| UNCHECKED.problem(error.to_string())));
    }

    /// Checks the backup, and the committees of the series that this node operates.
    pub(super) fn add_tally(&mut self, tally: &Tally, backup_ms: Option<u64>) -> Result<(), StoreError> {
        if tally.has_history() {
            self.problems.extend(backup(backup_ms, self.now));
        }
        for view in tally.operated() {
            let is_active = match view.task.kind() {
                TaskKind::Feedback(_) => {
                    Series::of(self.store, &view.id)?.is_some_and(|one| one.stopped.is_none())
                }
                // A window whose whole committee has gone never ends.
                TaskKind::Challenge | TaskKind::Campaign(_) => {
                    self.now.saturating_sub(view.task.closes_at_ms) <= DAY_MS
                }
            };
            let is_retired_series = match view.task.kind() {
                TaskKind::Feedback(_) => view.task.is_retired(),
                TaskKind::Challenge | TaskKind::Campaign(_) => false,
            };
            if is_active && is_retired_series {
                self.problems
                    .extend(retired::problem(self.store, &view.task.name, &view.task, true)?);
            } else if is_active {
                self.add_committee(&view.task.name, &view.task)?;
            }
        }
        Ok(())
    }

    fn add_restore(&mut self) -> Result<(), StoreError> {
        if own_log::awaited(self.store)?.is_some() {
            let detail = "this node signs nothing until it has fetched its own log from its peers";
            self.problems.push(UNRECONCILED.problem(detail));
        } else if let Err(refusal) = restore::reconciled(self.store)? {
            self.problems.push(UNRECONCILED.problem(refusal.message));
        }
        Ok(())
    }

    pub(super) fn add_consent(&mut self, consent: &ConsentHealth) -> Result<(), StoreError> {
        let name = &consent.name;
        if let Some(task) = consent.retired.as_ref().filter(|_| consent.follows) {
            self.problems
                .extend(retired::problem(self.store, name, task, false)?);
            return Ok(());
        }
        let latest = consent.latest.map(|batch| tasks::task(self.store, &batch.task));
        match latest.transpose()?.flatten() {
            Some(view)
                if consent.follows
                    || contributor::under_way(self.store)?
                        .iter()
                        .any(|own| own.task == view.id) =>
            {
                self.add_committee(name, &view.task)?
            }
            // No later window could clear the condition.
            Some(view) if self.now.saturating_sub(view.task.closes_at_ms) > DAY_MS => return Ok(()),
            _ => {}
        }
        let objection = consent.objection.as_ref().map(|why| format!("'{name}': {why}"));
        let waiting = objection.or_else(|| consent.blocked.clone());
        let mut problem = waiting.map(|detail| CONSENT.problem(detail));
        if let (Some(problem), Some(join)) = (&mut problem, consent.confirmation) {
            problem.remedy = confirming(name, join);
        }
        self.problems.extend(problem);
        self.problems.extend(latest_outcome(self.store, consent)?);
        Ok(())
    }

    fn add_committee(&mut self, series: &str, task: &Task) -> Result<(), StoreError> {
        let leader = task.leader().map(|seat| seat.node_key);
        for seat in &task.committee {
            // Only the leader needs connections to the other aggregators.
            let is_needed = leader == Some(seat.node_key) || leader == Some(self.node_key);
            if let Some(error) = committee::key_error(self.store, seat)?.filter(KeyError::is_permanent) {
                let problem = AGGREGATOR.problem(format!("'{series}': {error}"));
                if !self.problems.contains(&problem) {
                    self.problems.push(problem);
                }
            } else if is_needed && seat.node_key != self.node_key {
                let name = names::label(self.store, &seat.identity)?;
                self.needed
                    .insert(seat.node_key, format!("aggregator '{name}' of '{series}'"));
            }
        }
        Ok(())
    }
}

/// The remedy for a consent that is paused until its owner confirms it.
fn confirming(name: &str, join: Confirmation) -> String {
    let name = shell_quoted(name);
    let command = match join.kind {
        JoinKind::Challenge => format!("challenge join {name} --follow"),
        JoinKind::Feedback | JoinKind::Campaign => format!("feedback join {name}"),
    };
    let open = if join.needs_open { " --open" } else { "" };
    format!("to keep reporting on these terms, run `fieldmark {command}{open}`; otherwise leave the series")
}

/// The problem of the newest window that has an outcome. A report in progress does not clear that of its predecessor.
fn latest_outcome(store: &dyn Read, consent: &ConsentHealth) -> Result<Option<HealthProblem>, StoreError> {
    let name = &consent.name;
    for (batch, skipped) in &consent.decided {
        if let Some(own) = contributor::kept(store, *batch)? {
            let problem = report(name, &own);
            if problem.is_some() || own.state == State::Counted {
                return Ok(problem);
            }
        } else if let Some(cause) = skipped {
            return Ok(Some(
                SKIPPED.problem(format!("a window of '{name}' was skipped: {cause}")),
            ));
        }
    }
    Ok(None)
}
