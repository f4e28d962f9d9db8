//! Version windows: a series compares a new version with its parent at once, on the datasets of its companies.
//!
//! Such a window is outside the schedule, so it moves and closes no other. It takes no traffic, because a request enters only the
//! window of its time. [`crate::series::consent`] limits how many of them a dataset enters.

use fieldmark_fl::privacy::{Delta, Epsilon, Rho, epsilon_of, rho_limit};
use fieldmark_ledger::batch::{self, Phase};
use fieldmark_ledger::series::{self, Window};
use fieldmark_ledger::tasks::{self, TaskView};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::challenge::Challenge;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::{Eligibility, Task};

use super::following::{Versions, can_follow, updated_models, with_releases};
use crate::privacy::budgets::DELTA_DEFAULT;
use crate::specs::challenges::edges;

/// How many version windows a dataset enters, unless its owner states another number.
pub const VERSION_WINDOWS_DEFAULT: u32 = 1;
/// The default ε of a campaign that improves a published model.
pub const IMPROVEMENT_EPSILON: f64 = fieldmark_fl::improvement::EPSILON;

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
        let numbers = windows
            .iter()
            .map(|window| window.task.task.statistics.extra.version_window);
        task.statistics.extra.version_window = numbers.max().unwrap_or(0).saturating_add(1);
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

/// The parent and the newest version of a model, if that was published during the series and has had no version window. Without a
/// parent that the series can measure, the version before it stands in.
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
