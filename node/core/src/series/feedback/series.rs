//! When the windows of a series open, and which requests they take. Any of its tasks tells, because only time passes between them.

use fieldmark_fl::privacy::{Delta, Epsilon, Rho, rho_limit};
use fieldmark_ledger::tasks::{self, TaskView};
use fieldmark_protocol::PersonId;
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::{Recurrence, SKEW_MS, Task, TaskKind};

use super::{Enrolment, history};
use crate::aggregation::params;
use crate::privacy::datasets;
use crate::privacy::persons::Population;
use crate::series::consent;
use crate::served::entry::PersonWindows;
pub(crate) use crate::served::entry::Series;
pub use crate::served::entry::is_in;

/// The most bytes of inputs that are stored for the windows of one series together.
pub const SERIES_BYTES_MAX: u64 = 2 << 30;
/// How much of a window without a label delay passes before its reports are made, in percent.
const LABELLING_PERCENT: u64 = 75;

impl Series {
    /// `None` for a task that is not on a schedule.
    pub(super) fn of(task: &Task, enrolment: &Enrolment, persons: Option<PersonWindows>) -> Option<Self> {
        let recurrence = match task.kind() {
            TaskKind::Feedback(recurrence) => recurrence,
            TaskKind::Challenge | TaskKind::Campaign(_) => return None,
        };
        let first_opens_at_ms = task.schedule_starts_at_ms()?;
        Some(Self {
            dataset: enrolment.dataset.clone(),
            traffic: enrolment.traffic.clone(),
            release: enrolment.release,
            slices: task.statistics.slices.clone(),
            since_ms: enrolment.since_ms,
            rate_ppm: recurrence.rate_ppm,
            records_max: task.statistics.records_max,
            input_bytes_max: input_bytes_max(&recurrence, task.statistics.records_max),
            windows: recurrence.windows,
            first_opens_at_ms,
            history_until_ms: history::until_ms(task, first_opens_at_ms, enrolment),
            history_batch: None,
            is_history_reported: false,
            period_ms: recurrence.period_ms,
            length_ms: task.closes_at_ms.saturating_sub(task.opens_at_ms),
            label_delay_ms: recurrence.label_delay_ms,
            has_default_label: task.statistics.extra.default_label.is_some(),
            persons,
            excludes_persons: false,
            no_population: enrolment.no_population,
        })
    }

    /// The same for a series that this node has joined.
    pub(crate) fn joined(
        store: &dyn Read,
        agreed: &TaskView,
        enrolment: &Enrolment,
        persons: Option<PersonWindows>,
    ) -> Result<Option<Self>, StoreError> {
        let history_batch = history::first_batch(store, agreed)?;
        let is_history_reported =
            history_batch.map_or(Ok(false), |batch| super::has_reported(store, batch))?;
        let excludes_persons = super::excludes_persons(store, &enrolment.dataset)?;
        Ok(Self::of(&agreed.task, enrolment, persons).map(|series| Self {
            history_batch,
            is_history_reported,
            excludes_persons,
            ..series
        }))
    }
}

/// The largest input that a window stores.
pub(super) fn input_bytes_max(recurrence: &Recurrence, records_max: u32) -> u64 {
    // One window fills, one is open, and others wait for labels.
    let holding = 2 + recurrence.label_delay_ms.div_ceil(recurrence.period_ms.max(1));
    SERIES_BYTES_MAX / holding / u64::from(records_max.max(1))
}

/// The terms on which persons enter the windows of a series, given the task that the owner agreed to; `None` unless the requests of
/// `dataset` are charged to a population.
pub(crate) fn person_windows(
    store: &dyn Read,
    agreed: &TaskView,
    dataset: &str,
) -> Result<Option<PersonWindows>, StoreError> {
    let data = datasets::declared(store, dataset)?.filter(|data| data.has_persons);
    Ok(data.map(|data| in_population(agreed, data.source)))
}

/// How many of some persons a population would not admit to the next window of a series.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn left_out(
    store: &dyn Read,
    agreed: &TaskView,
    population: &str,
    persons: &[PersonId],
    now: u64,
) -> Result<usize, StoreError> {
    let Ok(Some(mut found)) = Population::read(store, population, now)? else {
        return Ok(0);
    };
    let windows = in_population(agreed, population.to_owned());
    let gate = found
        .hold(&windows.terms(now.saturating_add(windows.length_ms)))
        .and_then(|number| found.gate(number));
    let members = gate.map_or(Ok(Vec::new()), |gate| gate.members(store, persons, true))?;
    Ok(persons.len() - members.into_iter().filter(|is_member| *is_member).count())
}

fn in_population(agreed: &TaskView, population: String) -> PersonWindows {
    let task = &agreed.task;
    let promise = Epsilon::new(task.privacy.epsilon())
        .ok()
        .zip(Delta::new(task.privacy.delta()).ok());
    // New releases change the noise, but not the ε that it gives.
    let may_change = task.follows_releases();
    let promised = promise
        .filter(|_| may_change)
        .map(|(epsilon, delta)| rho_limit(epsilon, delta));
    let cost = params::check(task)
        .ok()
        .and_then(|report| report.checked_add(params::time_cost(task)));
    PersonWindows {
        population,
        series: ContentHash::of(&[agreed.author.as_bytes().as_slice(), task.name.as_bytes()].concat()),
        hold: cost.max(promised).unwrap_or(Rho::ZERO),
        windows_max: task.windows_per_person(),
        records_max: task.statistics.records_max,
        length_ms: task.closes_at_ms.saturating_sub(task.opens_at_ms),
    }
}

/// The same for a window, under the terms of the consent that covers it.
pub(crate) fn person_window(
    store: &dyn Read,
    window: &TaskView,
    dataset: &str,
) -> Result<Option<PersonWindows>, StoreError> {
    let agreed = consent::of_task(store, &window.id)?.map(|consent| consent.terms_of(window.task.window));
    let agreed = agreed.map(|id| tasks::task(store, &id)).transpose()?.flatten();
    person_windows(store, agreed.as_ref().unwrap_or(window), dataset)
}

/// The time up to which a window covers requests.
#[must_use]
pub fn covers_until_ms(task: &Task) -> u64 {
    if task.takes_history() {
        return task.opens_at_ms.saturating_add(history::span_ms(task));
    }
    match task.kind() {
        TaskKind::Feedback(series) => task.opens_at_ms.saturating_sub(series.label_delay_ms),
        TaskKind::Challenge | TaskKind::Campaign(_) => task.opens_at_ms,
    }
}

/// When a company makes its report: once the labels have had their time.
#[must_use]
pub fn reports_at_ms(task: &Task) -> u64 {
    if covers_until_ms(task) < task.opens_at_ms {
        return task.opens_at_ms;
    }
    let length = task.closes_at_ms.saturating_sub(task.opens_at_ms);
    let labelling = (length / 100).saturating_mul(LABELLING_PERCENT);
    task.opens_at_ms
        .saturating_add(labelling.min(length.saturating_sub(3 * SKEW_MS)))
}
