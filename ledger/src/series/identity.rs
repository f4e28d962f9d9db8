//! The identity of a series: its first record.

use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::TaskKind;
use fieldmark_protocol::{PublicKey, RecordId};

use crate::campaigns;
use crate::catalogue::{WithdrawnView, withdrawn};
use crate::effect::Effects;
use crate::index::{self, Index};
use crate::tasks::{self, ChallengeView, TaskView};

/// What the tasks of a series are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SeriesKind {
    /// Windows on datasets, each opened by the operator.
    Challenge,
    /// Windows on served requests, at a fixed period.
    Feedback,
    /// Training rounds, followed by a comparison.
    Campaign,
}

impl SeriesKind {
    /// The noun for messages.
    #[must_use]
    pub const fn noun(self) -> &'static str {
        match self {
            Self::Challenge => "challenge",
            Self::Feedback => "feedback series",
            Self::Campaign => "campaign",
        }
    }
}

/// A sequence of tasks of one operator. A single challenge is a series of length one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Series {
    /// The Campaign record, or the Challenge record of the first window.
    pub id: RecordId,
    pub kind: SeriesKind,
    pub operator: PublicKey,
    /// The name in the first record. It is not unique.
    pub name: String,
    /// Set once the operator has stopped the series, by withdrawing its first record.
    pub stopped: Option<WithdrawnView>,
}

impl Series {
    /// The series of a Task, Challenge or Campaign record. The task of a challenge has none until its Challenge record arrives.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails or is damaged.
    pub fn of(store: &dyn Read, record: &RecordId) -> Result<Option<Self>, StoreError> {
        if let Some(task) = tasks::task(store, record)? {
            let challenge = earliest(tasks::challenges_of(store, record)?);
            return Self::of_window(store, &task, challenge);
        }
        let Some(challenge) = tasks::challenge(store, record)? else {
            return Self::of_campaign(store, record);
        };
        match tasks::task(store, &challenge.challenge.task)? {
            Some(task) if task.author == challenge.author => Self::of_window(store, &task, Some(challenge)),
            _ => Ok(None),
        }
    }

    /// Its tasks in order: the steps of a campaign, or those of [`super::windows`].
    ///
    /// # Errors
    /// [`StoreError`] when the store fails or is damaged.
    pub fn tasks(&self, store: &dyn Read) -> Result<Vec<TaskView>, StoreError> {
        if let Some(campaign) = campaigns::campaign(store, &self.id)? {
            return campaigns::steps(store, &campaign);
        }
        let windows = super::windows(store, &self.id)?;
        Ok(windows.into_iter().map(|window| window.task).collect())
    }

    fn of_campaign(store: &dyn Read, id: &RecordId) -> Result<Option<Self>, StoreError> {
        Ok(campaigns::campaign(store, id)?.map(|view| Self {
            id: view.id,
            kind: SeriesKind::Campaign,
            operator: view.author,
            name: view.campaign.name().to_owned(),
            stopped: view.stopped,
        }))
    }

    fn of_window(
        store: &dyn Read,
        task: &TaskView,
        challenge: Option<ChallengeView>,
    ) -> Result<Option<Self>, StoreError> {
        let (kind, start) = match task.task.kind() {
            TaskKind::Campaign(training) => {
                let series = Self::of_campaign(store, &training.campaign)?;
                return Ok(series.filter(|series| series.operator == task.author));
            }
            TaskKind::Feedback(_) if task.task.is_unscheduled() => (SeriesKind::Feedback, challenge),
            TaskKind::Feedback(_) => (
                SeriesKind::Feedback,
                first_of_schedule(store, task)?.or(challenge),
            ),
            TaskKind::Challenge => (SeriesKind::Challenge, challenge),
        };
        let Some(mut first) = start else {
            return Ok(None);
        };
        // A record cites its predecessor by hash, so the links have no cycle.
        while let Some(id) = first.challenge.previous
            && let Some(previous) = tasks::challenge(store, &id)?
            && previous.author == task.author
        {
            first = previous;
        }
        Ok(Some(Self {
            id: first.id,
            kind,
            operator: first.author,
            stopped: withdrawn(&Effects::new(store), &first.author, &first.id)?,
            name: first.challenge.name,
        }))
    }
}

/// Equal for all scheduled tasks of one feedback series.
pub(super) fn schedule(view: &TaskView) -> Option<Vec<u8>> {
    index::schedule_key(&view.author, &view.task)
}

/// The first window of a feedback series, found without reading the windows in between.
fn first_of_schedule(store: &dyn Read, task: &TaskView) -> Result<Option<ChallengeView>, StoreError> {
    let mut found = Vec::new();
    for view in tasks::challenge_views(store, Index::ChallengesByName, &[task.task.name.as_bytes(), &[0]])? {
        if view.author == task.author
            && tasks::task(store, &view.challenge.task)?
                .is_some_and(|first| schedule(&first) == schedule(task))
        {
            found.push(view);
        }
    }
    Ok(earliest(found))
}

fn earliest(challenges: Vec<ChallengeView>) -> Option<ChallengeView> {
    challenges
        .into_iter()
        .min_by_key(|view| (view.created_at_ms, view.id))
}
