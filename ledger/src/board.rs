//! The inputs of a challenge's leaderboard, and the checkpoint that names them.
//!
//! Two readers with equal checkpoints print the same scores: nothing else may flow into them. Hence the
//! withdrawals and the profiles that a board shows are inputs too. Aggregate records are inputs only
//! where they differ, because the sum is computed from the shares; aborts only where they end the batch. Revocations and
//! cosignatures are not inputs: they change no score, and leave the checkpoint of a released result as it was.

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::trust::TrustPolicy;
use fieldmark_protocol::{PublicKey, RecordId};

use crate::batch::{self, BatchView, Phase, Seat};
use crate::campaigns::{self, CampaignView};
use crate::catalogue::{self, ReleaseView};
use crate::effect::Effects;
use crate::identity::{self, ProfileView};
use crate::log;
use crate::tasks::{ChallengeView, TaskView, challenge_view, task_view};

/// Everything a board is computed from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BoardInputs {
    pub challenge: ChallengeView,
    /// What its task has released.
    pub result: ResultInputs,
}

impl std::ops::Deref for BoardInputs {
    type Target = ResultInputs;

    fn deref(&self) -> &ResultInputs {
        &self.result
    }
}

/// Everything that a task's scores and warnings are computed from. They need no challenge, which an operator could withhold.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ResultInputs {
    pub task: TaskView,
    /// The campaign, if the task is its selection.
    pub campaign: Option<CampaignView>,
    /// The task's releases that are held, in its order. After a selection, the version that claims to follow from it is last.
    pub releases: Vec<ReleaseView>,
    /// Its releases that are not.
    pub missing: Vec<RecordId>,
    /// What the committee published.
    pub batch: BatchView,
    /// Proven forks of the logs and identities involved, by log.
    pub forks: Vec<(PublicKey, u64)>,
    /// Profiles of the identities involved, for the names that a board shows.
    pub profiles: BTreeMap<PublicKey, ProfileView>,
}

impl BoardInputs {
    /// The identities that are expected to cosign the result: the operator, the committee and the named witnesses.
    #[must_use]
    pub fn cosigners(&self) -> BTreeSet<PublicKey> {
        let committee = self.task.task.committee.iter().map(|seat| seat.identity);
        let witnesses = self.challenge.challenge.witnesses.iter().copied();
        committee
            .chain(witnesses)
            .chain([self.challenge.author])
            .collect()
    }

    /// Ids of the records that the board is derived from, sorted.
    #[must_use]
    pub fn ids(&self) -> Vec<RecordId> {
        self.result.ids_with(Some(self.challenge.id))
    }
}

impl ResultInputs {
    /// Ids of its records and of a challenge, sorted.
    #[must_use]
    pub fn ids_with(&self, challenge: Option<RecordId>) -> Vec<RecordId> {
        let mut ids = Vec::from_iter(challenge.into_iter().chain([self.task.id]));
        ids.extend(self.campaign.iter().map(|view| view.id));
        ids.extend(self.releases.iter().map(|release| release.id));
        ids.extend(
            self.releases
                .iter()
                .filter_map(|release| Some(release.withdrawn.as_ref()?.id)),
        );
        ids.extend(self.profiles.values().map(|profile| profile.id));
        ids.extend(self.batch.records());
        ids.extend(self.batch.contradictions.iter().flat_map(|found| found.records));
        match self.batch.phase {
            Phase::Released if self.batch.aggregates_differ() => {
                ids.extend(self.batch.aggregates.iter().map(|held| held.id))
            }
            Phase::Aborted => ids.extend(self.batch.aborts.iter().map(|held| held.id)),
            _ => {}
        }
        ids.sort_unstable();
        ids.dedup();
        ids
    }

    /// BLAKE3 over [`Self::ids_with`], the proven forks and the hash of the reader's trust policy, each list led by its length.
    #[must_use]
    pub fn checkpoint(&self, challenge: Option<RecordId>, policy: &TrustPolicy) -> ContentHash {
        let ids = self.ids_with(challenge);
        let mut hasher = blake3::Hasher::new();
        hasher.update(b"fieldmark/v1/board\0");
        hasher.update(&(ids.len() as u64).to_be_bytes());
        for id in &ids {
            hasher.update(id.as_bytes());
        }
        hasher.update(&(self.forks.len() as u64).to_be_bytes());
        for (log, seq) in &self.forks {
            hasher.update(log.as_bytes());
            hasher.update(&seq.to_be_bytes());
        }
        hasher.update(policy.hash().as_bytes());
        ContentHash::new(*hasher.finalize().as_bytes())
    }
}

/// Gathers the inputs of a challenge's board; `None` when the challenge or its task is not held or does
/// not count.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn gather(store: &dyn Read, challenge: &RecordId) -> Result<Option<BoardInputs>, StoreError> {
    let effects = Effects::new(store);
    let Some(challenge) = challenge_view(&effects, challenge)? else {
        return Ok(None);
    };
    let Some(task) = task_view(&effects, &challenge.challenge.task)? else {
        return Ok(None);
    };
    let result = of_task(store, task, Some(&challenge))?;
    Ok(Some(BoardInputs { challenge, result }))
}

/// Gathers the inputs of a task's result, with the profile and forks of a challenge's operator.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn of_task(
    store: &dyn Read,
    task: TaskView,
    challenge: Option<&ChallengeView>,
) -> Result<ResultInputs, StoreError> {
    let (mut releases, mut missing) = (Vec::new(), Vec::new());
    for id in &task.task.statistics.releases {
        match catalogue::release(store, id)? {
            Some(release) => releases.push(release),
            None => missing.push(*id),
        }
    }
    let selects = task.task.campaign_id().filter(|_| task.task.is_selection());
    let campaign = selects
        .map(|id| campaigns::campaign(store, &id))
        .transpose()?
        .flatten();
    if let Some(view) = &campaign {
        let is_result = |one: &ReleaseView| {
            one.release.trained == Some(task.id) && one.release.version == view.campaign.version
        };
        releases.extend(
            catalogue::by_author(store, &view.author)?
                .into_iter()
                .find(is_result),
        );
    }
    let batch = batch::view(&Effects::new(store), &task)?;
    let signers = signers(challenge, &task, &releases, &batch.seats);
    let mut forks = Vec::new();
    for key in signers.iter().flat_map(|(author, log)| [author, log]) {
        forks.extend(log::fork(store, key)?.map(|seq| (*key, seq)));
    }
    forks.sort_unstable();
    forks.dedup();
    let mut profiles = BTreeMap::new();
    for (author, _) in &signers {
        profiles.extend(identity::profile(store, author)?.map(|profile| (*author, profile)));
    }
    Ok(ResultInputs {
        task,
        campaign,
        releases,
        missing,
        batch,
        forks,
        profiles,
    })
}

/// (author, log) of everything involved.
fn signers(
    challenge: Option<&ChallengeView>,
    task: &TaskView,
    releases: &[ReleaseView],
    seats: &[Seat],
) -> Vec<(PublicKey, PublicKey)> {
    let mut signers = vec![(task.author, task.log)];
    signers.extend(challenge.map(|view| (view.author, view.log)));
    signers.extend(releases.iter().map(|release| (release.author, release.log)));
    signers.extend(
        seats
            .iter()
            .map(|seat| (seat.aggregator.identity, seat.aggregator.node_key)),
    );
    signers
}

/// The [`ResultInputs::checkpoint`] of a board.
#[must_use]
pub fn checkpoint(inputs: &BoardInputs, policy: &TrustPolicy) -> ContentHash {
    inputs.checkpoint(Some(inputs.challenge.id), policy)
}

#[cfg(test)]
mod tests;
