//! The windows of one challenge: those that name each other as previous, and those of a task that recurs.
//!
//! Only windows of one author belong together: anyone may name any record as previous, and a stranger
//! must not be able to put a window into somebody else's trend.

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_protocol::RecordId;
use fieldmark_protocol::machine::{Read, StoreError};

use crate::catalogue::{self, ReleaseView};
use crate::index::{self, Index};
use crate::tasks::{self, ChallengeView, TaskView};

mod identity;

pub use identity::{Series, SeriesKind};

/// Most windows of a series that are read: the newest.
pub const WINDOWS_READ_MAX: usize = 2048;

/// One window: a challenge and its task.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Window {
    pub challenge: ChallengeView,
    /// The task it is measured by.
    pub task: TaskView,
}

/// The windows of the series that a challenge stands in, itself included, in the order of their openings;
/// empty when it is not held or does not count.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn windows(store: &dyn Read, challenge: &RecordId) -> Result<Vec<Window>, StoreError> {
    every_window(store, challenge).map(newest)
}

/// As [`windows`], but in no order and also beyond [`WINDOWS_READ_MAX`].
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn every_window(store: &dyn Read, challenge: &RecordId) -> Result<Vec<Window>, StoreError> {
    let Some(own) = tasks::challenge(store, challenge)? else {
        return Ok(Vec::new());
    };
    let challenges = match index::is_complete(store)? {
        true => linked(store, &own)?,
        false => tasks::challenges(store)?,
    };
    let has_own = |windows: &Vec<Window>| windows.iter().any(|window| window.challenge.id == *challenge);
    let found = group(store, challenges)?.into_iter().find(has_own);
    Ok(found.unwrap_or_default())
}

/// A challenge, and all of its author that links and schedules connect with it. Reads no others.
fn linked(store: &dyn Read, own: &ChallengeView) -> Result<Vec<ChallengeView>, StoreError> {
    let (mut found, mut schedules) = (BTreeMap::new(), BTreeSet::new());
    let mut next = vec![own.id];
    while let Some(id) = next.pop() {
        if found.contains_key(&id) {
            continue;
        }
        let Some(view) = tasks::challenge(store, &id)?.filter(|view| view.author == own.author) else {
            continue;
        };
        next.extend(view.challenge.previous);
        let mut hits = index::all(store, Index::ChallengesByPrevious, &[id.as_bytes()])?;
        let task = tasks::task(store, &view.challenge.task)?;
        if let Some(schedule) = task.as_ref().and_then(identity::schedule)
            && schedules.insert(schedule.clone())
        {
            for task in index::all(store, Index::WindowsByNumber, &[&schedule])? {
                hits.extend(index::all(
                    store,
                    Index::ChallengesByTask,
                    &[task.id()?.as_bytes()],
                )?);
            }
        }
        for hit in hits {
            next.push(hit.id()?);
        }
        found.insert(id, view);
    }
    Ok(found.into_values().collect())
}

/// The last `limit` windows that were signed on the schedule of a recurring task, in the order of signing. Reads no others.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn last_signed(store: &dyn Read, view: &TaskView, limit: usize) -> Result<Vec<Window>, StoreError> {
    let Some(schedule) = identity::schedule(view) else {
        return Ok(Vec::new());
    };
    let prefix = Index::WindowsBySeq.key(&[&schedule]);
    let mut from = prefix.clone();
    let mut found = Vec::new();
    while found.len() < limit
        && let Some(hit) = index::hits_from(store, &prefix, &from, 1)?.pop()
    {
        from = hit.after();
        found.extend(window(store, &hit.id()?)?);
    }
    found.reverse();
    Ok(found)
}

/// The window with the current terms of a challenge's series. In a feedback series that is the last one signed on its schedule,
/// which need not be the last to open if the operator's clock was once ahead.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn latest(store: &dyn Read, challenge: &RecordId) -> Result<Option<Window>, StoreError> {
    match window(store, challenge)? {
        Some(own) if own.task.task.is_unscheduled() => {
            let first = Series::of(store, challenge)?.map(|series| window(store, &series.id));
            let first = first.transpose()?.flatten();
            first.map_or(Ok(None), |first| Ok(last_signed(store, &first.task, 1)?.pop()))
        }
        Some(own) if own.task.task.is_scheduled_window() => Ok(last_signed(store, &own.task, 1)?.pop()),
        _ => Ok(windows(store, challenge)?.pop()),
    }
}

/// Whether the schedule of a recurring task has a task with this window number.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn is_signed(store: &dyn Read, view: &TaskView, number: u64) -> Result<bool, StoreError> {
    let Some(schedule) = identity::schedule(view) else {
        return Ok(false);
    };
    for hit in index::all(store, Index::WindowsByNumber, &[&schedule, &number.to_be_bytes()])? {
        if tasks::task(store, &hit.id()?)?.is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The window of a Task or Challenge record, once both are held.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn window(store: &dyn Read, record: &RecordId) -> Result<Option<Window>, StoreError> {
    let challenge = match tasks::challenge(store, record)? {
        None => tasks::challenges_of(store, record)?.pop(),
        found => found,
    };
    let Some(challenge) = challenge else {
        return Ok(None);
    };
    let task = tasks::task(store, &challenge.challenge.task)?.filter(|task| task.author == challenge.author);
    Ok(task.map(|task| Window { challenge, task }))
}

/// Every series, each as [`windows`] returns it.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn all(store: &dyn Read) -> Result<Vec<Vec<Window>>, StoreError> {
    let series = group(store, tasks::challenges(store)?)?;
    Ok(series.into_iter().map(newest).collect())
}

/// The operator's other challenges that a reader of `own` should know about, in the order of their openings: those of its series, of
/// its name, and with any release of its models. One whose releases are not all known is included, so none can be hidden that way.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn related(store: &dyn Read, own: &Window) -> Result<Vec<Window>, StoreError> {
    let mut challenges = tasks::challenges(store)?;
    challenges.retain(|other| other.author == own.challenge.author);
    let series = group(store, challenges)?;
    let mut models = BTreeMap::new();
    for window in series.iter().flatten().chain([own]) {
        for id in &window.task.task.statistics.releases {
            if !models.contains_key(id) {
                models.insert(
                    *id,
                    catalogue::release(store, id)?.as_ref().map(ReleaseView::model),
                );
            }
        }
    }
    let statistics = &own.task.task.statistics;
    let entered: BTreeSet<_> = statistics
        .releases
        .iter()
        .filter_map(|id| models.get(id)?.as_ref())
        .collect();
    let is_related = |other: &Window| {
        let theirs = &other.task.task.statistics;
        let is_entered = |id| {
            models
                .get(id)
                .and_then(Option::as_ref)
                .is_none_or(|model| entered.contains(model))
        };
        let is_shared = |name: &str| statistics.extra.external.iter().any(|model| model.name == name);
        other.challenge.challenge.name == own.challenge.challenge.name
            || theirs.releases.iter().any(is_entered)
            || theirs.extra.external.iter().any(|model| is_shared(&model.name))
    };
    let is_own = |window: &Window| window.challenge.id == own.challenge.id;
    let mut found = Vec::new();
    for windows in &series {
        let is_own_series = windows.iter().any(is_own);
        found.extend(
            windows
                .iter()
                .filter(|window| !is_own(window) && (is_own_series || is_related(window)))
                .cloned(),
        );
    }
    found.sort_by_key(|window| {
        (
            window.task.task.opens_at_ms,
            window.task.task.window,
            window.challenge.id,
        )
    });
    Ok(found)
}

/// Groups challenges into series. Two windows of one author are linked if one names the other as previous, or if both tasks
/// recur on one schedule.
fn group(store: &dyn Read, challenges: Vec<ChallengeView>) -> Result<Vec<Vec<Window>>, StoreError> {
    let mut windows = BTreeMap::new();
    for challenge in challenges {
        let task = tasks::task(store, &challenge.challenge.task)?;
        if let Some(task) = task.filter(|task| task.author == challenge.author) {
            windows.insert(challenge.id, Window { challenge, task });
        }
    }
    let (mut links, mut recurring) = (BTreeMap::<RecordId, Vec<RecordId>>::new(), BTreeMap::new());
    for (id, Window { challenge, task }) in &windows {
        let previous = challenge.challenge.previous.and_then(|id| windows.get(&id));
        let previous = previous.filter(|other| other.challenge.author == challenge.author);
        let sibling = identity::schedule(task).and_then(|schedule| recurring.insert(schedule, *id));
        for other in previous
            .map(|other| other.challenge.id)
            .into_iter()
            .chain(sibling)
        {
            links.entry(*id).or_default().push(other);
            links.entry(other).or_default().push(*id);
        }
    }
    let mut series = Vec::new();
    while let Some(first) = windows.keys().next().copied() {
        let (mut found, mut next) = (Vec::new(), vec![first]);
        while let Some(id) = next.pop() {
            found.extend(windows.remove(&id));
            next.extend(links.remove(&id).unwrap_or_default());
        }
        series.push(found);
    }
    Ok(series)
}

/// The newest [`WINDOWS_READ_MAX`] windows, in the order of their openings.
fn newest(mut windows: Vec<Window>) -> Vec<Window> {
    windows.sort_by_key(|Window { challenge, task }| (task.task.opens_at_ms, task.task.window, challenge.id));
    windows.split_off(windows.len().saturating_sub(WINDOWS_READ_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Signer, World, task};
    use fieldmark_protocol::Kind;
    use fieldmark_protocol::challenge::{Challenge, Slice};
    use fieldmark_protocol::machine::Store as _;

    /// Poses a window that names another as its previous one.
    fn next(signer: &mut Signer, world: &mut World, previous: RecordId, opens_at_ms: u64) -> RecordId {
        let mut task = task(&[world.release], &world.nodes);
        (task.opens_at_ms, task.closes_at_ms) = (opens_at_ms, opens_at_ms + 1_000);
        let posed = signer.sign(Kind::Task, task.encode());
        let challenge = Challenge {
            name: format!("from-{opens_at_ms}"),
            scenario: String::new(),
            task: posed.id(),
            slices: vec![Slice {
                name: "clean".into(),
                description: String::new(),
            }],
            clean_slice: "clean".into(),
            metric: "accuracy".into(),
            previous: Some(previous),
            witnesses: Vec::new(),
            submissions: fieldmark_protocol::submission::Rule::default(),
        };
        let challenge = signer.sign(Kind::Challenge, challenge.encode());
        let id = challenge.id();
        world.records.extend([posed, challenge]);
        id
    }

    #[test]
    fn windows_follow_their_links_and_a_strangers_window_does_not_count() {
        let mut world = World::released();
        let first = world.challenge;
        let mut operator = world.operator_node.clone();
        let second = next(&mut operator, &mut world, first, 11_000);
        let third = next(&mut operator, &mut world, second, 21_000);
        let mut stranger = Signer::identity(77);
        let alone = next(&mut stranger, &mut world, first, 5_000);
        let (earlier, mut store) = (world.store(), world.store());
        for batch in index::renew(&earlier).unwrap() {
            store.commit(&batch).unwrap();
        }
        assert!(index::is_complete(&store).unwrap() && !index::is_complete(&earlier).unwrap());
        let found = |id: &RecordId| -> Vec<RecordId> {
            let windows = windows(&store, id).unwrap();
            assert_eq!(windows, super::windows(&earlier, id).unwrap());
            windows.iter().map(|window| window.challenge.id).collect()
        };
        for id in [first, second, third] {
            assert_eq!(found(&id), [first, second, third]);
            let series = Series::of(&store, &id).unwrap().unwrap();
            assert_eq!((series.id, series.kind), (first, SeriesKind::Challenge));
            for task in series.tasks(&store).unwrap() {
                assert_eq!(Series::of(&store, &task.id).unwrap().as_ref(), Some(&series));
            }
        }
        assert_eq!(Series::of(&store, &alone).unwrap().unwrap().id, alone);
        assert_eq!(found(&alone), [alone]);
    }
}
