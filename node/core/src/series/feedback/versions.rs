//! Version windows: a series compares a new version with its parent at once, on the datasets of its companies.
//!
//! Such a window is outside the schedule, so it moves and closes no other. It takes no traffic, because a request enters only the
//! window of its time. [`crate::series::consent`] limits how many of them a dataset enters.
//!
//! A version that an improvement campaign produced gets none. The campaign's held-out round is its result, and
//! takes the window's name.

use std::collections::BTreeSet;

use fieldmark_fl::privacy::{Delta, Epsilon, Rho, epsilon_of, rho_limit};
use fieldmark_ledger::batch::{self, Phase};
use fieldmark_ledger::catalogue::{self, ReleaseView};
use fieldmark_ledger::series::{self, Series, Window};
use fieldmark_ledger::tasks::{self, TaskView};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::challenge::Challenge;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::{Eligibility, Task};

use super::following::{Versions, can_follow, updated_models, with_releases};
use crate::privacy::budgets::DELTA_DEFAULT;
use crate::specs::challenges::edges;
use crate::views::verdict::campaign_of;

/// How many version windows a dataset enters, unless its owner states another number.
pub const VERSION_WINDOWS_DEFAULT: u32 = 1;
/// The default ε of a campaign that improves a published model.
pub const IMPROVEMENT_EPSILON: f64 = fieldmark_fl::improvement::EPSILON;

/// Why a series of its author will not score a new version on the consents that companies give by default.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum VersionObstacle {
    /// The series with this name cannot measure the version.
    Unfit(String),
    /// The version window exceeds [`VERSION_WINDOWS_DEFAULT`].
    Consent {
        /// The name of the series.
        series: String,
        /// The limit that a company needs if it reported to all earlier version windows.
        version_windows: u32,
    },
}

/// The smallest whole ε that pays for a report at this ε and δ, a campaign at [`IMPROVEMENT_EPSILON`], and so many version windows.
#[must_use]
pub fn loop_budget(epsilon: f64, delta: f64, version_windows: u32) -> Option<f64> {
    let cost = |epsilon, delta| Some(rho_limit(Epsilon::new(epsilon).ok()?, Delta::new(delta).ok()?).units());
    let reports = 1 + u64::from(version_windows);
    let total = reports
        .checked_mul(cost(epsilon, delta)?)?
        .checked_add(cost(IMPROVEMENT_EPSILON, DELTA_DEFAULT)?)?;
    Some(epsilon_of(Rho::from_units(total), Delta::new(DELTA_DEFAULT).ok()?).ceil())
}

/// The obstacles in the running series that follow a model's releases. There are none unless `release` is its newest version.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn version_obstacles(
    store: &dyn Read,
    release: &RecordId,
    now_ms: u64,
) -> Result<Vec<VersionObstacle>, StoreError> {
    let Some(new) = catalogue::release(store, release)? else {
        return Ok(Vec::new());
    };
    let mut found = Vec::new();
    if catalogue::current(store, &new.model())?.is_some_and(|current| current.id == new.id) {
        for first in own_series(store, &new)? {
            let task = &first.task.task;
            if task.follows_releases() && now_ms < task.series_closes_at_ms() {
                found.extend(obstacle(store, &first, &new)?);
            }
        }
    }
    Ok(found)
}

/// The same in one series, before or after it has opened the version's window.
fn obstacle(
    store: &dyn Read,
    first: &Window,
    new: &ReleaseView,
) -> Result<Option<VersionObstacle>, StoreError> {
    let Some(last) = series::latest(store, &first.challenge.id)? else {
        return Ok(None);
    };
    let task = last.task.task;
    let mut versions = catalogue::of_model(store, &new.model())?.into_iter();
    let entered = versions.find(|view| task.statistics.releases.contains(&view.id));
    let Some(entered) = entered.filter(|entered| entered.id != new.id) else {
        return Ok(None);
    };
    if !can_follow(&task, new, &entered) {
        return Ok(Some(VersionObstacle::Unfit(task.name)));
    }
    let mut version_windows = 1;
    for other in series::windows(store, &first.challenge.id)?
        .iter()
        .map(|window| &window.task)
    {
        if other.task.is_version_window() && !other.task.statistics.releases.contains(&new.id) {
            version_windows += u32::from(batch::batch(store, other.batch())?.phase != Phase::Aborted);
        }
    }
    let is_beyond = version_windows > VERSION_WINDOWS_DEFAULT && !has_campaign_result(store, new)?;
    Ok(is_beyond.then_some(VersionObstacle::Consent {
        series: task.name,
        version_windows,
    }))
}

/// The version window that a series should open now, if any.
pub(crate) fn version_window(
    store: &dyn Read,
    series: &RecordId,
    now_ms: u64,
) -> Result<Option<(Task, Challenge)>, StoreError> {
    let is_running = |task: &Task| task.has_version_windows() && now_ms < task.series_closes_at_ms();
    let Some(first) = series::window(store, series)?.filter(|first| is_running(&first.task.task)) else {
        return Ok(None);
    };
    // Companies may not have accepted the terms of a window that was signed early.
    let mut recent = series::last_signed(store, &first.task, 2)?;
    recent.pop_if(|last| last.task.task.opens_at_ms > now_ms);
    let current = recent.last().unwrap_or(&first);
    for versions in updated_models(store, &current.task.task)? {
        let Some(pair) = unmeasured(store, &first.task, &versions)? else {
            continue;
        };
        let windows = series::windows(store, series)?;
        let mut task = current.task.task.clone();
        task.statistics.extra.version_window = next_number(store, &first.task, &windows)?;
        task.closes_at_ms = now_ms.saturating_add(task.closes_at_ms.saturating_sub(task.opens_at_ms));
        task.opens_at_ms = now_ms;
        task.reports_expected = reports_expected(store, &task, &first.task.task, &windows)?;
        edges::refine(store, &windows, &mut task.statistics)?;
        if let Some(task) = with_releases(store, &task, pair.to_vec())? {
            let challenge = Challenge {
                name: task.window_name(),
                previous: Some(current.challenge.id),
                ..current.challenge.challenge.clone()
            };
            return Ok(Some((task, challenge)));
        }
    }
    Ok(None)
}

/// The name for the result of a campaign that improves `parent`: the one that the next version window would have in the newest series
/// of the model's author that opens such windows.
pub(crate) fn result_name(store: &dyn Read, parent: &ReleaseView) -> Result<Option<String>, StoreError> {
    let mut own = own_series(store, parent)?.into_iter();
    let Some(first) = own.find(|first| first.task.task.has_version_windows()) else {
        return Ok(None);
    };
    let number = next_number(store, &first.task, &series::windows(store, &first.challenge.id)?)?;
    Ok(Some(first.task.task.version_window_name(number)))
}

/// The first windows of the series that a release's author runs for its model, newest first. Stopped ones are left out.
fn own_series(store: &dyn Read, release: &ReleaseView) -> Result<Vec<Window>, StoreError> {
    let mut ids = BTreeSet::new();
    for version in catalogue::of_model(store, &release.model())? {
        for id in tasks::tasks_of(store, &version.id)? {
            if let Some(view) = tasks::task(store, &id)?
                && view.author == release.author
                && view.task.schedule_starts_at_ms().is_some()
                && let Some(found) = Series::of(store, &id)?.filter(|found| found.stopped.is_none())
            {
                ids.insert(found.id);
            }
        }
    }
    let mut firsts = Vec::new();
    for id in &ids {
        firsts.extend(series::window(store, id)?);
    }
    firsts.sort_by_key(|first| std::cmp::Reverse(first.task.created_at_ms));
    Ok(firsts)
}

/// The first number after those of a series' version windows whose name its operator has not given to another result.
fn next_number(store: &dyn Read, first: &TaskView, windows: &[Window]) -> Result<u32, StoreError> {
    let mut own = tasks::challenges(store)?;
    own.retain(|view| view.author == first.author);
    let taken = BTreeSet::from_iter(own.into_iter().map(|view| view.challenge.name));
    let numbers = windows
        .iter()
        .map(|window| window.task.task.statistics.extra.version_window);
    let next = numbers.max().unwrap_or(0).saturating_add(1);
    let is_free = |number: &u32| !taken.contains(&first.task.version_window_name(*number));
    Ok((next..u32::MAX).find(is_free).unwrap_or(u32::MAX))
}

/// Whether the held-out round of the campaign that produced a release is its result. A window would score the same records again.
fn has_campaign_result(store: &dyn Read, release: &ReleaseView) -> Result<bool, StoreError> {
    Ok(campaign_of(store, release)?.is_some_and(|view| {
        view.campaign.selection().is_some() && view.campaign.round.version.has_public_selection()
    }))
}

/// The parent and the newest version of a model, if that was published during the series and has had neither a version window nor a
/// campaign's result. Without a parent that the series can measure, the version before it stands in.
fn unmeasured(
    store: &dyn Read,
    first: &TaskView,
    versions: &Versions,
) -> Result<Option<[RecordId; 2]>, StoreError> {
    let Versions {
        entered,
        newer,
        older,
    } = versions;
    let Some(new) = newer
        .first()
        .filter(|new| new.created_at_ms >= first.created_at_ms)
    else {
        return Ok(None);
    };
    if has_campaign_result(store, new)? {
        return Ok(None);
    }
    for id in tasks::tasks_of(store, &new.id)? {
        if let Some(other) = tasks::task(store, &id)?
            && other.task.is_version_window()
            && (other.author, &other.task.name) == (first.author, &first.task.name)
        {
            return Ok(None);
        }
    }
    let earlier = newer.iter().skip(1).chain([entered]).chain(older);
    let parent = earlier
        .filter(|view| can_follow(&first.task, view, entered))
        .min_by_key(|view| Some(view.id) != new.release.parent);
    Ok(parent.map(|parent| [parent.id, new.id]))
}

/// How many reports close a version window; 0 if only its deadline does. Who joined with a dataset is not public, so it waits for as
/// many as the series' largest result had.
fn reports_expected(
    store: &dyn Read,
    task: &Task,
    first: &Task,
    windows: &[Window],
) -> Result<u32, StoreError> {
    // Fake identities could fill an open window, so its operator must have chosen to close early.
    if task.eligibility == Eligibility::Open && first.reports_expected == 0 {
        return Ok(0);
    }
    let mut largest = None;
    for window in windows {
        let batch = batch::batch(store, window.task.batch())?;
        let agreed = batch.transcript().filter(|_| batch.phase == Phase::Released);
        largest = largest.max(agreed.map(|agreed| agreed.count));
    }
    let listed = match &task.eligibility {
        Eligibility::List(listed) => Some(listed.len() as u64),
        _ => None,
    };
    let stated = (first.reports_expected != 0).then_some(u64::from(first.reports_expected));
    let expected = largest.or(stated).into_iter().chain(listed).min();
    Ok(expected
        .and_then(|count| u32::try_from(count.max(task.reports_needed())).ok())
        .unwrap_or(0))
}
