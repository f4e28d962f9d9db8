//! Tasks and challenges that count.

use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::challenge::Challenge;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::Task;
use fieldmark_protocol::{PublicKey, RecordId};

use crate::effect::Effects;
use crate::identity;
use crate::index::{self, Index};
use crate::payload::Body;

mod resolve;

pub use resolve::{bind_name, name_to_bind, resolve_challenge, unbound_namesakes};

/// A task with who stands behind it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TaskView {
    /// The Task record.
    pub id: RecordId,
    pub author: PublicKey,
    /// The operator's name, if it published one.
    pub author_name: Option<String>,
    /// The key that signed it.
    pub log: PublicKey,
    pub task: Task,
    /// The author's clock.
    pub created_at_ms: u64,
    /// It counts only because its committee built on it before its author equivocated.
    pub author_equivocated: bool,
}

impl TaskView {
    /// The batch of this task.
    #[must_use]
    pub fn batch(&self) -> BatchId {
        BatchId {
            task: self.id,
            window: self.task.window,
        }
    }
}

/// A challenge with who stands behind it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChallengeView {
    /// The Challenge record.
    pub id: RecordId,
    pub author: PublicKey,
    /// The operator's name, if it published one.
    pub author_name: Option<String>,
    /// The key that signed it.
    pub log: PublicKey,
    pub challenge: Challenge,
    /// The author's clock.
    pub created_at_ms: u64,
    /// It counts only because its task's committee built on that task before the author equivocated.
    pub author_equivocated: bool,
}

/// The task with this record id.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn task(store: &dyn Read, id: &RecordId) -> Result<Option<TaskView>, StoreError> {
    task_view(&Effects::new(store), id)
}

/// Every task, newest first by its author's clock.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn tasks(store: &dyn Read) -> Result<Vec<TaskView>, StoreError> {
    let effects = Effects::new(store);
    let mut found = Vec::new();
    for hit in index::all(store, Index::TasksByTime, &[])? {
        found.extend(task_view(&effects, &hit.id()?)?);
    }
    Ok(found)
}

/// Tasks that measure a release, whether they count or not, by id.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn tasks_of(store: &dyn Read, release: &RecordId) -> Result<Vec<RecordId>, StoreError> {
    let hits = index::all(store, Index::Uses, &[release.as_bytes()])?;
    hits.iter().map(index::Hit::id).collect()
}

pub(crate) fn task_view(effects: &Effects<'_>, id: &RecordId) -> Result<Option<TaskView>, StoreError> {
    let Some((record, effect)) = effects.held(id)? else {
        return Ok(None);
    };
    let Some(Body::Task(task)) = Body::of(&record).filter(|_| effect.counts()) else {
        return Ok(None);
    };
    let header = record.header();
    Ok(Some(TaskView {
        id: *id,
        author: header.author,
        author_name: identity::name(effects.store(), &header.author)?,
        log: header.log,
        task: *task,
        created_at_ms: header.created_at_ms,
        author_equivocated: effect.author_equivocated(),
    }))
}

/// The challenge with this record id.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn challenge(store: &dyn Read, id: &RecordId) -> Result<Option<ChallengeView>, StoreError> {
    challenge_view(&Effects::new(store), id)
}

/// Every challenge, newest first by its author's clock.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn challenges(store: &dyn Read) -> Result<Vec<ChallengeView>, StoreError> {
    challenge_views(store, Index::ChallengesByTime, &[])
}

/// The challenges of a task, by id. Anyone can sign one that cites it, so only those of the task's author are returned.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn challenges_of(store: &dyn Read, task: &RecordId) -> Result<Vec<ChallengeView>, StoreError> {
    let operator = crate::log::record(store, task)?.map(|record| record.header().author);
    let mut found = challenge_views(store, Index::ChallengesByTask, &[task.as_bytes()])?;
    found.retain(|view| Some(view.author) == operator);
    Ok(found)
}

/// Most tasks that [`newest_challenges`] skips.
const SKIPPED_MAX: usize = 4096;

/// The challenges of the newest tasks that measure a release and whose ID `keep` accepts. Stops after the task with which there are
/// `limit`.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn newest_challenges(
    store: &dyn Read,
    release: &RecordId,
    limit: usize,
    keep: impl Fn(&RecordId) -> Result<bool, StoreError>,
) -> Result<Vec<ChallengeView>, StoreError> {
    let mut skipped = 0;
    let prefix = Index::UsesByTime.key(&[release.as_bytes()]);
    let mut from = prefix.clone();
    let mut found = Vec::new();
    while found.len() < limit
        && skipped < SKIPPED_MAX
        && let Some(hit) = index::hits_from(store, &prefix, &from, 1)?.pop()
    {
        from = hit.after();
        let id = hit.id()?;
        if keep(&id)? {
            found.extend(challenges_of(store, &id)?);
        } else {
            skipped += 1;
        }
    }
    Ok(found)
}

pub(crate) fn challenge_views(
    store: &dyn Read,
    index: Index,
    parts: &[&[u8]],
) -> Result<Vec<ChallengeView>, StoreError> {
    let effects = Effects::new(store);
    let mut found = Vec::new();
    for hit in index::all(store, index, parts)? {
        found.extend(challenge_view(&effects, &hit.id()?)?);
    }
    Ok(found)
}

pub(crate) fn challenge_view(
    effects: &Effects<'_>,
    id: &RecordId,
) -> Result<Option<ChallengeView>, StoreError> {
    let Some((record, effect)) = effects.held(id)? else {
        return Ok(None);
    };
    let Some(Body::Challenge(challenge)) = Body::of(&record).filter(|_| effect.counts()) else {
        return Ok(None);
    };
    let header = record.header();
    Ok(Some(ChallengeView {
        id: *id,
        author: header.author,
        author_name: identity::name(effects.store(), &header.author)?,
        log: header.log,
        challenge: *challenge,
        created_at_ms: header.created_at_ms,
        author_equivocated: effect.author_equivocated(),
    }))
}
