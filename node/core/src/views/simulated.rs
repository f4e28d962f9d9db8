//! Boards of a simulated challenge: its records are signed with keys from fixed seeds into a ledger in memory, and read as
//! every board is. What the numbers of a rehearsal would look like is thus what they look like on a real board.
//!
//! How the operator names models and committee is not looked up: stand-ins sign for all of them.

use std::collections::BTreeSet;

use fieldmark_fl::schema::Schema;
use fieldmark_ledger::series::WINDOWS_READ_MAX;
use fieldmark_ledger::store::MemoryStore;
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::challenge::Challenge;
use fieldmark_protocol::release::Release;
use fieldmark_protocol::task::Task;
use fieldmark_protocol::trust::TrustPolicy;
use fieldmark_protocol::{Kind, RecordId};
use serde::{Deserialize, Serialize};

use crate::aggregation::params::schema_params;
use crate::aggregation::reveal;
use crate::specs::challenges::{ChallengeSpec, Draft, SpecError};
use crate::specs::spec_file::Refused;
use crate::views::board::{self, Board, BoardError, Trend, TrendCache};

mod signer;

#[cfg(test)]
pub(crate) use signer::conclude;
pub use signer::{Signer, publish};

/// What came of a window.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SimulatedWindow {
    /// The sum over all reports in weighted units, in the schema's order, with the noise of every aggregator in every replicate
    /// group. It may also be the sums of the groups, one after the other. With results for each site, it is their vectors.
    pub aggregate: Vec<i128>,
    /// Accepted reports. With fewer than the challenge needs nothing is released.
    pub contributors: u64,
}

/// Why a leaderboard cannot be simulated.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SimulatedBoardError {
    /// The challenge could not be signed.
    #[error("the challenge could not be signed: {0}")]
    Refused(#[from] Refused),
    /// No window, or more than a trend reads.
    #[error("expected 1 to {WINDOWS_READ_MAX} windows, found {0}")]
    Windows(usize),
    /// The sum of a window is not of the challenge's layout.
    #[error("window {window} has {found} values, but the challenge releases {expected}")]
    Length {
        /// From 1.
        window: usize,
        /// Numbers of the layout.
        expected: usize,
        found: usize,
    },
    /// The records make no board.
    #[error(transparent)]
    Board(#[from] BoardError),
}

impl From<SpecError> for SimulatedBoardError {
    fn from(error: SpecError) -> Self {
        Self::Refused(error.into())
    }
}

/// The board of the newest window and the trend over all, for a reader who trusts the committee. Windows follow one after the other from
/// 1970 on.
///
/// Where the sums of replicate groups are not known one by one, the board has no scores without one of them, and all their noise.
///
/// # Errors
/// [`SimulatedBoardError`]
pub fn boards(
    spec: &ChallengeSpec,
    windows: &[SimulatedWindow],
) -> Result<(Board, Trend), SimulatedBoardError> {
    let series = SimulatedSeries::of(spec, windows)?;
    let (newest, policy) = (series.newest()?, series.policy());
    let mut trend = board::trend(&series.store, &newest, &policy, &mut TrendCache::default())?;
    for (release, label) in series.task.statistics.models().iter().zip(labels(&spec.models)) {
        let models = trend.models.iter_mut().filter(|model| model.release == *release);
        models.for_each(|model| model.name.clone_from(&label));
    }
    // They would name the stand-ins. All windows are drawn alike, so the leaderboard's warnings represent them.
    trend
        .windows
        .iter_mut()
        .for_each(|window| window.warnings.clear());
    Ok((series.board(spec)?, trend))
}

/// The board of a single window, as [`boards`] has it. Its models are named by [`labels`].
///
/// # Errors
/// [`SimulatedBoardError`]
pub fn single(spec: &ChallengeSpec, window: &SimulatedWindow) -> Result<Board, SimulatedBoardError> {
    SimulatedSeries::of(spec, std::slice::from_ref(window))?.board(spec)
}

/// A ledger with the windows so far, and the next one.
struct SimulatedSeries {
    store: MemoryStore,
    operator: Signer,
    committee: Vec<Signer>,
    task: Task,
    challenge: Challenge,
    /// Numbers in the sum of a replicate group.
    entries: usize,
}

impl SimulatedSeries {
    fn of(spec: &ChallengeSpec, windows: &[SimulatedWindow]) -> Result<Self, SimulatedBoardError> {
        let draft = Draft(spec);
        Refused::if_any(draft.mistakes())?;
        if windows.len() > WINDOWS_READ_MAX {
            return Err(SimulatedBoardError::Windows(windows.len()));
        }
        let mut series = Self::new(&draft)?;
        if windows
            .first()
            .is_some_and(|window| window.aggregate.len() == series.entries)
        {
            series.task = as_one_batch(series.task);
        }
        for window in windows {
            series.add(window)?;
        }
        Ok(series)
    }

    fn newest(&self) -> Result<RecordId, SimulatedBoardError> {
        self.challenge.previous.ok_or(SimulatedBoardError::Windows(0))
    }

    fn policy(&self) -> TrustPolicy {
        TrustPolicy {
            aggregators: self.committee.iter().map(|node| node.author).collect(),
            reader: Some(self.operator.author),
            ..TrustPolicy::default()
        }
    }

    /// The board of the newest window, with the names of the file.
    fn board(&self, spec: &ChallengeSpec) -> Result<Board, SimulatedBoardError> {
        let mut board = board::board(&self.store, &self.newest()?, &self.policy())?;
        board.name.clone_from(&spec.name);
        let before = board.clone();
        for (release, label) in self.task.statistics.models().iter().zip(labels(&spec.models)) {
            for row in board.models.iter_mut().filter(|row| row.release == *release) {
                row.name.clone_from(&label);
                // A stand-in signed it.
                (row.author, row.origin) = (None, None);
            }
        }
        board.rename_in_sites(&before);
        Ok(board)
    }

    /// A ledger in which everybody is known, and the first window.
    fn new(draft: &Draft<'_>) -> Result<Self, SimulatedBoardError> {
        let (mut store, mut operator) = (MemoryStore::new(), Signer::identity(1));
        let seats = (2..).zip(&draft.committee);
        let committee: Vec<Signer> = seats
            .map(|(seed, _)| Signer::aggregator(seed, &mut store))
            .collect();
        // The results for each site refer to models by name, so the names must differ.
        let release = |(at, _)| {
            let mut release = Release::example();
            release.name = format!("model-{at}");
            operator.say(&mut store, Kind::Release, release.encode())
        };
        let releases = draft.releases().enumerate().map(release).collect();
        let seats = committee.iter().map(Signer::seat).collect();
        let (task, challenge) = draft.task_and_challenge(releases, seats, draft.stand_ins(), 0)?;
        Ok(Self {
            store,
            operator,
            committee,
            entries: Schema::new(&schema_params(&task)).map_err(SpecError::from)?.len(),
            task,
            challenge,
        })
    }

    /// Creates the next window, and publishes what came of it.
    fn add(&mut self, window: &SimulatedWindow) -> Result<(), SimulatedBoardError> {
        let number = self.task.window + 1;
        let groups = self.task.groups(window.contributors);
        let expected = self.entries.saturating_mul(groups);
        if window.aggregate.len() != expected {
            return Err(SimulatedBoardError::Length {
                window: usize::try_from(number).unwrap_or(usize::MAX),
                expected,
                found: window.aggregate.len(),
            });
        }
        let (store, operator) = (&mut self.store, &mut self.operator);
        self.challenge.name = format!("window-{number}");
        self.challenge.task = operator.say(store, Kind::Task, self.task.encode());
        let challenge = operator.say(store, Kind::Challenge, self.challenge.encode());
        let (id, sum) = (self.challenge.task, &window.aggregate);
        let batch = BatchId {
            task: id,
            window: self.task.window,
        };
        if let Some(abort) = reveal::too_few(&self.task, batch, window.contributors) {
            operator.say(store, Kind::Abort, abort.encode());
        } else {
            publish(
                store,
                &mut self.committee,
                (id, &self.task),
                window.contributors,
                sum,
            );
        }
        let length = self.task.closes_at_ms.saturating_sub(self.task.opens_at_ms);
        self.task.window = number;
        self.task.opens_at_ms = self.task.closes_at_ms;
        self.task.closes_at_ms = self.task.closes_at_ms.saturating_add(length);
        self.challenge.previous = Some(challenge);
        Ok(())
    }
}

/// The task with all replicate groups as one that has the noise of all.
fn as_one_batch(mut task: Task) -> Task {
    let groups = task.replicate_groups;
    task.privacy.sigma_squared = task.privacy.sigma_squared.saturating_mul(groups.into());
    task.min_batch = task.min_batch.saturating_mul(groups);
    task.replicate_groups = 1;
    task
}

/// The models as the operator writes them, without the folders and authors that are not needed to tell them apart.
#[must_use]
pub fn labels(models: &[String]) -> Vec<String> {
    let parts = |model: &String| model.trim().split('/').map(str::to_owned).collect::<Vec<_>>();
    let models: Vec<Vec<String>> = models.iter().map(parts).collect();
    let longest = models.iter().map(Vec::len).max().unwrap_or(1);
    let last = |count: usize| {
        let ends = models
            .iter()
            .map(|parts| parts.get(parts.len().saturating_sub(count)..));
        ends.map(|end| end.unwrap_or_default().join("/"))
            .collect::<Vec<_>>()
    };
    let are_apart = |labels: &Vec<String>| labels.iter().collect::<BTreeSet<_>>().len() == labels.len();
    (1..longest)
        .map(last)
        .find(are_apart)
        .unwrap_or_else(|| last(longest))
}

#[cfg(test)]
mod tests;
