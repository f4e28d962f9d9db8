//! Consents and their skipped windows, as the API returns them.

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_api::challenges::{SkippedWindow, StandingConsent};
use fieldmark_api::consents::ConsentRow;
use fieldmark_api::series::JoinKind;
use fieldmark_fl::privacy::Rho;
use fieldmark_ledger::tasks::{self, TaskView};
use fieldmark_ledger::{campaigns, series};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::Task;

use super::spending::Accounts;
use super::{CONSENTS, Confirmation, Consent, Scope, Tracked, of_series};
use crate::aggregation::committee::{CertifiedCommittee, KeyError};
use crate::aggregation::params;
use crate::series::contributor;
use crate::series::feedback::Enrolment;

/// The length of [`ConsentHealth::decided`].
const DECIDED_MAX: usize = 3;

/// What the health conditions need to know about a consent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsentHealth {
    /// The name of its series.
    pub name: String,
    /// Whether it is in force for later windows, and its series is not over.
    pub follows: bool,
    /// The newest known window.
    pub latest: Option<BatchId>,
    /// The last three windows that were due, newest first, with why each was skipped.
    pub decided: Vec<(BatchId, Option<String>)>,
    /// Why the terms of the newest window need the owner's consent.
    pub objection: Option<String>,
    /// Why the series cannot continue.
    pub blocked: Option<String>,
    /// The join that it waits for, if an earlier release stored it.
    pub confirmation: Option<Confirmation>,
    /// A task of its series, if that is retired.
    pub retired: Option<Task>,
}

impl Consent {
    /// The newest window: in a feedback series, the last signed one.
    fn latest(&self, store: &dyn Read) -> Result<Option<TaskView>, StoreError> {
        if self.enrolment().is_some() || self.reports_dataset() {
            return Ok(series::latest(store, &self.terms)?.map(|window| window.task));
        }
        self.windows
            .last()
            .map_or(Ok(None), |last| tasks::task(store, &last.task))
    }

    fn health(&self, store: &dyn Read) -> Result<ConsentHealth, StoreError> {
        let latest = self.latest(store)?;
        let is_decided = |one: &&Tracked| one.due_at_ms.is_none();
        let has_ended = latest
            .as_ref()
            .and_then(|view| view.task.scheduled_windows())
            .is_some_and(|windows| {
                let is_last = |one: &Tracked| one.window.saturating_add(1) >= u64::from(windows);
                self.windows.iter().filter(is_decided).any(is_last)
            });
        let follows = self.follows() && !has_ended && !self.is_over(store)?;
        let mut due: Vec<&Tracked> = self.windows.iter().filter(is_decided).collect();
        due.retain(|one| one.was_due || one.is_joined);
        due.sort_by_key(|one| one.window);
        let mut decided = Vec::new();
        for window in due.into_iter().rev().take(DECIDED_MAX) {
            let is_missed = contributor::kept(store, window.batch())?.is_none();
            let missed = is_missed.then(|| "the window closed before this node could report".to_owned());
            decided.push((window.batch(), window.skipped.clone().or(missed)));
        }
        let objection = match &latest {
            Some(view) if follows => self.changed_terms(store, view)?,
            _ => None,
        };
        Ok(ConsentHealth {
            name: self.name.clone(),
            follows,
            latest: latest.as_ref().map(TaskView::batch),
            decided,
            objection,
            blocked: self.blocked(store)?,
            confirmation: self.confirmation(store)?.filter(|_| follows),
            retired: self.retired(store)?,
        })
    }

    /// The agreed task if it is retired. A campaign may not have signed its first round.
    pub(super) fn retired(&self, store: &dyn Read) -> Result<Option<Task>, StoreError> {
        let task = match self.choice.scope {
            Scope::Campaign => campaigns::campaign(store, &self.series)?.map(|view| view.first_round()),
            _ => tasks::task(store, &self.terms)?.map(|view| view.task),
        };
        Ok(task.filter(Task::is_retired))
    }

    /// Why a series that this node follows cannot continue: its rules, the committee of its latest window, or a pause.
    pub(super) fn blocked(&self, store: &dyn Read) -> Result<Option<String>, StoreError> {
        if !self.follows() {
            return Ok(None);
        }
        let checked = self
            .latest(store)?
            .map(|view| CertifiedCommittee::check(store, &view.task));
        let error = checked
            .transpose()?
            .and_then(Result::err)
            .filter(KeyError::is_permanent);
        let lost = error.map(|error| format!("'{}' gets no more reports: {error}", self.name));
        let retirement = self.retired(store)?.and_then(|task| task.retirement());
        match retirement.or(lost).or(self.pause(store)?) {
            Some(reason) if !self.is_over(store)? => Ok(Some(reason)),
            _ => Ok(None),
        }
    }

    fn skipped(&self) -> Vec<SkippedWindow> {
        let skipped = |window: &Tracked| {
            let (name, reason) = (window.name.clone(), window.skipped.clone()?);
            Some(SkippedWindow { name, reason })
        };
        self.windows.iter().filter_map(skipped).collect()
    }
}

/// The state of every consent that has not ended. Reads only the recent windows of a feedback series.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn health(store: &dyn Read) -> Result<Vec<ConsentHealth>, StoreError> {
    let all = CONSENTS.all(store)?;
    all.iter()
        .filter(|one| !one.is_ended)
        .map(|one| one.health(store))
        .collect()
}

/// Why this node sent no report to a window, if it decided so.
#[cfg(test)]
pub(crate) fn skipped(store: &dyn Read, batch: BatchId) -> Result<Option<String>, StoreError> {
    Ok(by_window(store)?
        .remove(&batch.task)
        .and_then(|consent| consent.skipped))
}

/// What a list shows of the consent that decides about a window.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct WindowConsent {
    /// Which served requests the consent reports, if it is in force for a feedback series.
    pub enrolment: Option<Enrolment>,
    /// Why this node sent no report, if it decided so.
    pub skipped: Option<String>,
}

/// That for every window with a consent, by its task. Each consent is read once.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn by_window(store: &dyn Read) -> Result<BTreeMap<RecordId, WindowConsent>, StoreError> {
    let mut found = Vec::new();
    for mut consent in CONSENTS.all(store)? {
        let in_row = BTreeSet::from_iter(consent.windows.iter().map(|window| window.task));
        consent.load_archived(store, None)?;
        found.extend(consent.windows.iter().map(|window| {
            let shown = WindowConsent {
                enrolment: consent.enrolment().cloned(),
                skipped: window.skipped.clone(),
            };
            // The order in which `of_task` chooses among several consents.
            let rank = (in_row.contains(&window.task), window.is_joined, consent.follows());
            (rank, window.task, shown)
        }));
    }
    found.sort_by_key(|(rank, ..)| *rank);
    Ok(found.into_iter().map(|(_, task, shown)| (task, shown)).collect())
}

/// Every consent in force, by name. A single join that ended without a report is omitted.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn list(store: &dyn Read) -> Result<Vec<ConsentRow>, StoreError> {
    let mut consents = CONSENTS.all(store)?;
    consents.retain(|one| !one.is_ended);
    if consents.is_empty() {
        return Ok(Vec::new());
    }
    let (mut rows, accounts) = (Vec::new(), Accounts::read(store)?);
    for mut consent in consents {
        consent.load_archived(store, None)?;
        let (spent, joined) = consent.spent_of(store, &accounts)?;
        let kind = match consent.choice.scope {
            Scope::Single if joined.is_empty() => continue,
            Scope::Single | Scope::Challenge(_) => JoinKind::Challenge,
            Scope::Feedback(_) | Scope::Dataset { .. } => JoinKind::Feedback,
            Scope::Campaign => JoinKind::Campaign,
        };
        let (follows, mut skipped) = (consent.follows() && !consent.is_over(store)?, consent.skipped());
        // The owner can still accept the new terms of a window that is not due yet.
        for window in consent
            .windows
            .iter()
            .filter(|one| follows && one.due_at_ms.is_some())
        {
            if let Some(view) = tasks::task(store, &window.task)?
                && let Some(reason) = consent.objection(store, &view)?
            {
                let name = window.name.clone();
                skipped.push(SkippedWindow { name, reason });
            }
        }
        rows.push(ConsentRow {
            series: consent.series,
            kind,
            operator: consent.operator,
            mode: consent.choice.mode,
            trust_basis: consent.choice.basis,
            follows,
            budget: consent.choice.epsilon_max,
            epsilon_spent: consent.epsilon(spent),
            windows_joined: joined.len() as u64,
            skipped,
            blocked: consent.blocked(store)?,
            name: consent.name,
            dataset: consent.choice.dataset,
            label_map: consent.choice.label_map,
        });
    }
    rows.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(rows)
}

/// This node's standing consent to the series of a challenge.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn standing(store: &dyn Read, challenge: &RecordId) -> Result<Option<StandingConsent>, StoreError> {
    let Some(consent) = of_series(store, challenge)?.into_iter().find(Consent::follows) else {
        return Ok(None);
    };
    let (Scope::Challenge(agreed), Some(epsilon_max)) = (&consent.choice.scope, consent.choice.epsilon_max)
    else {
        return Ok(None);
    };
    let (spent, joined) = consent.spent(store)?;
    let terms = tasks::task(store, &consent.terms)?;
    let time = terms.map_or(0, |view| params::time_cost(&view.task).units());
    let each = consent
        .tracked(&consent.terms)
        .map_or(0, |one| one.rho.units().saturating_add(time));
    let left = consent.limit().unwrap_or(Rho::ZERO).saturating_sub(spent);
    Ok(Some(StandingConsent {
        challenge: *agreed,
        dataset: consent.choice.dataset.clone(),
        epsilon_max,
        delta: consent.delta,
        epsilon_spent: consent.epsilon(spent),
        windows_joined: joined.len() as u64,
        windows_left: left.units().checked_div(each).unwrap_or(0),
        skipped: consent.skipped(),
    }))
}
