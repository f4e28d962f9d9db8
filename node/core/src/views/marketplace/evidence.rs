//! Field evidence: the results of releases on the released leaderboards whose whole committee the reader trusts.
//!
//! Scores come from [`board::board`], and are never combined across leaderboards. A release's result in a series is that of the
//! latest trusted window that scored it. The window of its next version counts only if there is no other, because it can have far fewer
//! records. [`Evidence`] depends on challenges only, so its size and cost do not grow with the catalogue.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use fieldmark_api::boards::{Board, Cell, ModelRow, Unvetted, Weaknesses};
use fieldmark_api::marketplace::{
    ConditionScore, EarlierResult, FieldEvidence, FieldResult, HistoryPoint, LeaderboardEntry,
    LeaderboardSummary, PublisherStanding, TaskLeaderboard, UntrustedLeaderboards, WorstSlice,
};
use fieldmark_ledger::batch::{self, Phase};
use fieldmark_ledger::series::{self, Window};
use fieldmark_ledger::{catalogue, tasks};
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::trust::TrustPolicy;
use fieldmark_protocol::{PublicKey, RecordId};
use fieldmark_results::{MetricInfo, ModelDifference, Warning};

use super::{Directory, Reader};
use crate::views::board::findings::{Parent, Pool, add_unresolved, inherited};
use crate::views::board::{self, BoardError, TrendCache};
use crate::views::listing::is_listed;
use crate::views::news::results::before;
use crate::views::verdict::worse_than_parent;

/// Most leaderboards that are returned for one release or task.
const LEADERBOARDS_MAX: usize = 16;
/// Most earlier versions whose result is returned with a release.
const EARLIER_MAX: usize = 8;

/// The scores of a released window. They are computed once for each set of shares.
#[derive(Debug, PartialEq)]
struct Scores {
    metric: String,
    metric_label: String,
    contributors: u64,
    in_production: bool,
    per_site: bool,
    has_label_bias: bool,
    unvetted: Option<Unvetted>,
    warnings: Vec<Warning>,
    refusal: Option<String>,
    differences: Vec<ModelDifference>,
    /// The verdict, if it is a campaign's selection.
    verdict: Option<Vec<String>>,
    /// Best first.
    rows: Vec<ModelRow>,
    /// The sorted records from which they follow.
    inputs: Vec<RecordId>,
}

/// A trusted, released window.
#[derive(Debug, PartialEq)]
struct Leaderboard {
    id: RecordId,
    name: String,
    scenario: String,
    operator: PublicKey,
    standing: PublisherStanding,
    unvetted: Option<Unvetted>,
    released_at_ms: u64,
    /// Position among the trusted, released windows of its series, and their number.
    window: (usize, usize),
    /// Whether no later window of its series has scores.
    is_latest: bool,
    /// The parent, if this is a version window or a selection.
    parent: Option<RecordId>,
    scores: Arc<Scores>,
    /// The models whose latest result in the series is here.
    current: BTreeSet<RecordId>,
}

/// A series with a released window whose committee the reader does not trust.
#[derive(Debug, PartialEq)]
struct Untrusted {
    standing: PublisherStanding,
    /// For each model without a trusted result in the series, the committee of its latest window.
    aggregators: BTreeMap<RecordId, Vec<PublicKey>>,
}

/// A window that has not ended by its records. It may have by the clock.
#[derive(Debug, PartialEq)]
struct Pending {
    id: RecordId,
    releases: Vec<RecordId>,
    closes_at_ms: u64,
    trusted: bool,
    standing: PublisherStanding,
}

/// All field evidence for one reader.
#[derive(Debug, Default, PartialEq)]
pub struct Evidence {
    /// The most important first.
    leaderboards: Vec<Leaderboard>,
    /// Positions in `leaderboards`, ascending.
    by_release: BTreeMap<RecordId, Vec<usize>>,
    untrusted: Vec<Untrusted>,
    pending: Vec<Pending>,
}

/// The leaderboards and challenges in which a release for one task is entered.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TaskEvidence {
    /// The latest trusted window of each series, the most important first.
    pub leaderboards: Vec<RecordId>,
    /// How many of them have vetted companies. These come first.
    pub vetted: usize,
    /// The releases on leaderboards that were left out.
    pub untrusted: Vec<RecordId>,
    /// Challenges that accept reports now or will later, those of trusted committees first.
    pub open_challenges: Vec<RecordId>,
}

impl Scores {
    fn of(board: Board) -> Self {
        let without_metrics = |row| ModelRow {
            metrics: Vec::new(),
            curves: Vec::new(),
            without_groups: None,
            ..row
        };
        let conclusion = board.conclusion();
        Self {
            metric_label: board.metric_label().to_owned(),
            per_site: board.per_site,
            has_label_bias: board.label_bias().is_some(),
            unvetted: board.unvetted(),
            warnings: conclusion.warnings,
            differences: conclusion.differences,
            verdict: board.selection.is_some().then_some(conclusion.statements),
            refusal: board.refusal,
            metric: board.metric,
            contributors: board.contributors,
            in_production: board.in_use.is_some(),
            rows: board.models.into_iter().map(without_metrics).collect(),
            inputs: board.inputs,
        }
    }

    /// A window's scores, which are the `known` ones unless its shares changed. Its own leaderboard reports why it has none.
    fn current(
        store: &dyn Read,
        id: &RecordId,
        batch: &batch::BatchView,
        trust: &TrustPolicy,
        known: Option<&Arc<Self>>,
    ) -> Result<Option<Arc<Self>>, StoreError> {
        let is_current = |scores: &&Arc<Self>| {
            batch
                .records()
                .iter()
                .all(|id| scores.inputs.binary_search(id).is_ok())
        };
        if let Some(scores) = known.filter(is_current) {
            return Ok(Some(Arc::clone(scores)));
        }
        match board::board(store, id, trust) {
            Ok(board) => Ok(Some(Arc::new(Self::of(board)))),
            Err(BoardError::Store(error)) => Err(error),
            Err(_) => Ok(None),
        }
    }

    fn scored(&self) -> impl Iterator<Item = &ModelRow> {
        self.rows.iter().filter(|row| row.field.estimate().is_some())
    }

    fn rank(&self, row: &ModelRow) -> usize {
        let better = self
            .rows
            .iter()
            .take_while(|other| other.field.score != row.field.score);
        better.count() + 1
    }
}

impl Leaderboard {
    fn summary(&self, directory: &mut Directory<'_>) -> Result<LeaderboardSummary, StoreError> {
        Ok(LeaderboardSummary {
            id: self.id,
            name: self.name.clone(),
            operator: directory.publisher(&self.operator)?,
            metric: self.scores.metric.clone(),
            metric_label: self.scores.metric_label.clone(),
            models: self.scores.rows.len(),
            contributors: self.scores.contributors,
            open_to_anyone: self.unvetted == Some(Unvetted::Open),
            unvetted: self.unvetted,
            in_production: self.scores.in_production,
            per_site: self.scores.per_site,
            doubts: self.scores.warnings.iter().map(Warning::to_string).collect(),
            warnings: self.scores.warnings.clone(),
            refusal: self.scores.refusal.clone(),
            released_at_ms: self.released_at_ms,
            window: self.window.0,
            windows: self.window.1,
        })
    }

    /// The verdict of a selection, or the paired difference of a vetted version window, in words.
    fn comparison(&self) -> Vec<String> {
        if let Some(verdict) = &self.scores.verdict {
            return verdict.clone();
        }
        let shown = self
            .scores
            .differences
            .iter()
            .filter(|_| self.parent.is_some() && self.unvetted.is_none());
        shown
            .map(|one| format!("In '{}', {}.", self.name, one.describe(&MetricInfo::default())))
            .collect()
    }

    fn row(&self, release: &RecordId) -> Option<&ModelRow> {
        self.scores.rows.iter().find(|row| row.release == *release)
    }

    fn evidence(&self, leaderboard: LeaderboardSummary, row: &ModelRow) -> Option<FieldEvidence> {
        let worst = row.worst_slice.clone().zip(row.worst_score);
        let worst = worst.filter(|_| row.slices.len() > 1);
        Some(FieldEvidence {
            leaderboard,
            rank: self.scores.rank(row),
            rank_set: row.rank,
            score: row.field.estimate()?,
            worst_slice: worst.map(|(name, score)| WorstSlice { name, score }),
            origin: row.origin.clone(),
        })
    }
}

impl Evidence {
    /// Computes the evidence. Scores that `previous` has are reused; the result is the same without it.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails or is damaged.
    pub fn new(store: &dyn Read, reader: &Reader, previous: Option<&Self>) -> Result<Self, StoreError> {
        let known = previous.iter().flat_map(|previous| &previous.leaderboards);
        let known = known.map(|board| (board.id, &board.scores)).collect();
        let (mut evidence, mut directory) = (Self::default(), Directory::new(store, reader));
        let mut counted = BTreeSet::new();
        for windows in series::all(store)? {
            let mut listed = Vec::new();
            for window in windows {
                // An operator can sign several challenges for one task.
                if counted.insert(window.task.id) && is_listed(store, &reader.trust, &window.task)? {
                    listed.push(window);
                }
            }
            evidence.add_series(&mut directory, &listed, &known)?;
        }
        // Where nobody vets the companies, one party can supply any number of contributors.
        evidence.leaderboards.sort_by_key(|board| {
            let size = Reverse(board.scores.contributors);
            let is_stranger = !board.standing.is_vouched_for();
            (
                board.unvetted.is_some(),
                is_stranger,
                !board.is_latest,
                size,
                board.standing,
                board.id,
            )
        });
        evidence.untrusted.sort_by_key(|series| series.standing);
        (evidence.pending).sort_by_key(|open| (!open.trusted, open.standing, open.closes_at_ms, open.id));
        for (position, board) in evidence.leaderboards.iter().enumerate() {
            for release in &board.current {
                evidence.by_release.entry(*release).or_default().push(position);
            }
        }
        Ok(evidence)
    }

    fn add_series(
        &mut self,
        directory: &mut Directory<'_>,
        windows: &[Window],
        known: &BTreeMap<RecordId, &Arc<Scores>>,
    ) -> Result<(), StoreError> {
        let Some(first) = windows.first() else {
            return Ok(());
        };
        let (store, trust) = (directory.store, &directory.reader.trust);
        let standing = directory.publisher(&first.challenge.author)?.standing();
        let (mut trusted, mut aggregators) = (Vec::new(), BTreeMap::new());
        for window in windows {
            let (task, batch) = (&window.task.task, batch::batch(store, window.task.batch())?);
            let strangers = trust.strangers(task, &window.task.author);
            match batch.phase {
                Phase::Open => self.pending.push(Pending {
                    id: window.challenge.id,
                    releases: task.statistics.releases.clone(),
                    closes_at_ms: task.closes_at_ms,
                    trusted: strangers.is_empty(),
                    standing,
                }),
                Phase::Released if board::ranks(store, trust, &window.task, &batch)? => {
                    trusted.push((window, batch))
                }
                Phase::Released if !strangers.is_empty() => {
                    let releases = task.statistics.releases.iter();
                    let committee = Vec::from_iter(task.committee.iter().map(|seat| seat.identity));
                    aggregators.extend(releases.map(|id| (*id, committee.clone())));
                }
                _ => {}
            }
        }
        let covered = self.add_trusted(directory, &trusted, standing, known)?;
        aggregators.retain(|model, _| !covered.contains(model));
        if !aggregators.is_empty() {
            self.untrusted.push(Untrusted {
                standing,
                aggregators,
            });
        }
        Ok(())
    }

    /// Adds those trusted windows of a series that have a model's result, and returns these models.
    fn add_trusted(
        &mut self,
        directory: &Directory<'_>,
        trusted: &[(&Window, batch::BatchView)],
        standing: PublisherStanding,
        known: &BTreeMap<RecordId, &Arc<Scores>>,
    ) -> Result<BTreeSet<RecordId>, StoreError> {
        let store = directory.store;
        let trust = &directory.reader.trust;
        let start = self.leaderboards.len();
        let mut covered = BTreeSet::new();
        for (position, (window, batch)) in trusted.iter().enumerate().rev() {
            let (id, task) = (window.challenge.id, &window.task.task);
            let models = task.statistics.models();
            if models.iter().all(|model| covered.contains(model)) {
                continue;
            }
            let unvetted = board::unvetted(store, trust, &window.task)?;
            let known = known.get(&id).copied().filter(|known| known.unvetted == unvetted);
            let Some(scores) = Scores::current(store, &id, batch, trust, known)? else {
                continue;
            };
            let is_latest = covered.is_empty();
            let scored = scores.scored().map(|row| row.release);
            let parent = models
                .first()
                .copied()
                .filter(|_| task.is_version_window() || task.is_selection());
            let current = scored
                .filter(|model| Some(*model) != parent && covered.insert(*model))
                .collect();
            if scores.has_label_bias {
                // Earlier windows probably had the same labels, and too few of them to show it.
                covered.extend(models);
            }
            self.leaderboards.push(Leaderboard {
                id,
                name: window.challenge.challenge.name.clone(),
                scenario: window.challenge.challenge.scenario.clone(),
                operator: window.challenge.author,
                standing,
                unvetted,
                released_at_ms: board::released_at_ms(store, batch)?.unwrap_or(0),
                window: (position + 1, trusted.len()),
                is_latest,
                parent,
                current,
                scores,
            });
        }
        // A selection is the result of the next version alone.
        for board in self
            .leaderboards
            .iter_mut()
            .skip(start)
            .filter(|board| board.scores.verdict.is_none())
        {
            let scored = board.scores.scored().map(|row| row.release);
            board
                .current
                .extend(scored.filter(|model| covered.insert(*model)));
        }
        Ok(covered)
    }

    /// Each leaderboard with the ranks of the releases whose latest result it has, the most important first. Those that anyone could
    /// have stuffed are last, and only if `include_unvetted`.
    pub fn rankings(
        &self,
        include_unvetted: bool,
    ) -> impl Iterator<Item = (RecordId, Vec<(usize, RecordId)>)> {
        let ranking = |board: &Leaderboard| {
            let rows = board
                .scores
                .scored()
                .filter(|row| board.current.contains(&row.release));
            (
                board.id,
                rows.map(|row| (board.scores.rank(row), row.release)).collect(),
            )
        };
        self.leaderboards
            .iter()
            .filter(move |board| !board.current.is_empty() && (include_unvetted || board.unvetted.is_none()))
            .map(ranking)
    }

    /// The leaderboards whose operator is the reader, is trusted, or is endorsed by a trusted identity.
    #[must_use]
    pub fn of_vouched_operators(&self) -> BTreeSet<RecordId> {
        let boards = self.leaderboards.iter();
        boards
            .filter(|board| board.standing.is_vouched_for())
            .map(|board| board.id)
            .collect()
    }

    /// The vendor of the model with this name that has a vetted result, unless the models of several vendors have one.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails or is damaged.
    pub fn sole_vendor(&self, store: &dyn Read, name: &str) -> Result<Option<PublicKey>, StoreError> {
        let mut vendors = BTreeSet::new();
        let vetted = self.leaderboards.iter().filter(|board| board.unvetted.is_none());
        for id in vetted.flat_map(|board| &board.current) {
            let view = catalogue::release(store, id)?.filter(|view| view.release.name == name);
            vendors.extend(view.map(|view| view.author));
        }
        Ok(vendors.first().copied().filter(|_| vendors.len() == 1))
    }

    fn leaderboards_of(&self, release: &RecordId) -> impl Iterator<Item = &Leaderboard> {
        let positions = self.by_release.get(release).into_iter().flatten();
        positions.filter_map(|position| self.leaderboards.get(*position))
    }

    /// A release's results, in the order of [`Self::rankings`].
    ///
    /// # Errors
    /// [`StoreError`] when the store fails or is damaged.
    pub fn of(
        &self,
        directory: &mut Directory<'_>,
        release: &RecordId,
    ) -> Result<Vec<FieldEvidence>, StoreError> {
        let mut results = Vec::new();
        for board in self.leaderboards_of(release) {
            let summary = board.summary(directory)?;
            results.extend(board.row(release).and_then(|row| board.evidence(summary, row)));
        }
        Ok(results)
    }

    /// The latest leaderboard that hides the score of a release without any result.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails or is damaged.
    pub fn unscored(
        &self,
        directory: &mut Directory<'_>,
        release: &RecordId,
    ) -> Result<Option<LeaderboardSummary>, StoreError> {
        let boards = self
            .leaderboards
            .iter()
            .filter(|board| board.row(release).is_some());
        let latest = boards.min_by_key(|board| (board.unvetted.is_some(), Reverse(board.released_at_ms)));
        let hidden = latest.filter(|_| !self.by_release.contains_key(release));
        hidden.map(|board| board.summary(directory)).transpose()
    }

    /// A release's most important results, by condition and over time.
    ///
    /// # Errors
    /// [`BoardError`] when the store fails, or an aggregate cannot be read.
    pub fn results(
        &self,
        directory: &mut Directory<'_>,
        release: &RecordId,
        trends: &mut TrendCache,
    ) -> Result<Vec<FieldResult>, BoardError> {
        self.first_results(directory, release, LEADERBOARDS_MAX, trends)
    }

    /// The most important result of each of the latest versions before a release, newest first.
    ///
    /// # Errors
    /// As [`Self::results`].
    pub fn earlier_results(
        &self,
        directory: &mut Directory<'_>,
        view: &catalogue::ReleaseView,
        trends: &mut TrendCache,
    ) -> Result<Vec<EarlierResult>, BoardError> {
        let releases = catalogue::of_model(directory.store, &view.model())?;
        let earlier = releases.iter().skip_while(|other| other.id != view.id).skip(1);
        let measured = earlier
            .filter(|other| self.by_release.contains_key(&other.id) && other.variant_of(&releases).is_none());
        let mut results = Vec::new();
        for other in measured.take(EARLIER_MAX) {
            let first = self.first_results(directory, &other.id, 1, trends)?.pop();
            results.extend(first.map(|result| EarlierResult {
                release: other.id,
                name: other.label(),
                result,
            }));
        }
        Ok(results)
    }

    fn first_results(
        &self,
        directory: &mut Directory<'_>,
        release: &RecordId,
        count: usize,
        trends: &mut TrendCache,
    ) -> Result<Vec<FieldResult>, BoardError> {
        let mut results = Vec::new();
        for board in self.leaderboards_of(release).take(count) {
            let (summary, Some(row)) = (board.summary(directory)?, board.row(release)) else {
                continue;
            };
            let conditions = conditions(directory.store, &board.id, row)?;
            let mut history = match board.window {
                (_, 1) => Vec::new(),
                _ => history(directory, board, release, trends)?,
            };
            // The window of its next version repeats its records, so it shows no change over time.
            let repeats = |id| {
                self.leaderboards
                    .iter()
                    .any(|other| other.id == id && other.parent == Some(*release))
            };
            history.retain(|point| !repeats(point.challenge));
            // A finding quotes names that the operator chose, so an unvetted result has none here.
            let weaknesses = match (&row.weaknesses, board.unvetted) {
                (Some(own), _) if own.is_held_out => Some(own.clone()),
                (Some(_), None) => self.weaknesses(directory, board, release)?,
                _ => None,
            };
            results.extend(board.evidence(summary, row).map(|evidence| FieldResult {
                evidence,
                scenario: board.scenario.clone(),
                conditions,
                history,
                comparison: board.comparison(),
                weaknesses,
            }));
        }
        Ok(results)
    }

    /// A release's findings in the windows up to this one. A parent that is not among them is taken from its result under the same
    /// operator.
    fn weaknesses(
        &self,
        directory: &Directory<'_>,
        board: &Leaderboard,
        release: &RecordId,
    ) -> Result<Option<Weaknesses>, StoreError> {
        let (store, trust) = (directory.store, &directory.reader.trust);
        let (Some(pool), Some(view)) = (
            Pool::read(store, trust, &board.id)?,
            catalogue::release(store, release)?,
        ) else {
            return Ok(None);
        };
        let releases = catalogue::of_model(store, &view.model())?;
        let (Some(parent), Some(window)) = (before(&releases, &view), series::window(store, &board.id)?)
        else {
            return Ok(pool.weaknesses(release, None));
        };
        let is_comparable =
            |other: &&Leaderboard| other.operator == board.operator && other.unvetted == board.unvetted;
        let elsewhere = match self.leaderboards_of(&parent.id).find(is_comparable) {
            _ if pool.has(&parent.id) => Pool::of_parent(store, trust, &board.id, &parent.id, release)?,
            Some(other) => Pool::read(store, trust, &other.id)?,
            None => None,
        };
        let open = inherited(store, trust, parent, &window.task)?;
        let parent = Parent {
            open: &open,
            release: parent.id,
            name: parent.label(),
            pool: elsewhere.as_ref(),
        };
        let mut found = pool.weaknesses(release, Some(parent));
        if let Some(found) = found.as_mut().filter(|_| board.operator == view.author) {
            add_unresolved(store, trust, &view, found)?;
        }
        Ok(found)
    }

    /// The leaderboards with one of these releases that were left out.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails or is damaged.
    pub fn untrusted(
        &self,
        directory: &mut Directory<'_>,
        releases: &[RecordId],
    ) -> Result<UntrustedLeaderboards, StoreError> {
        let releases: BTreeSet<&RecordId> = releases.iter().collect();
        let left_out = self.untrusted.iter().filter_map(|series| {
            let mut entered = series.aggregators.iter();
            entered.find(|(release, _)| releases.contains(release))
        });
        let left_out: Vec<_> = left_out.map(|(_, aggregators)| aggregators).collect();
        let Some(first) = left_out.first() else {
            return Ok(UntrustedLeaderboards::default());
        };
        let mut strangers = Vec::clone(first);
        strangers.retain(|key| !directory.reader.trust.aggregators.contains(key));
        Ok(UntrustedLeaderboards {
            count: left_out.len(),
            aggregators: directory.publishers(&strangers)?,
            command: Some(fieldmark_api::marketplace::trust_command(first.iter().copied())),
        })
    }

    /// The challenges with this release that accept reports now or will later, those of trusted committees first.
    #[must_use]
    pub fn open_challenges(&self, release: &RecordId, now_ms: u64) -> Vec<RecordId> {
        let open = self.open(now_ms).filter(|open| open.releases.contains(release));
        open.map(|open| open.id).collect()
    }

    fn open(&self, now_ms: u64) -> impl Iterator<Item = &Pending> {
        self.pending.iter().filter(move |open| now_ms < open.closes_at_ms)
    }

    /// Leaderboards and challenges by task, under the names that `normalise` gives to tasks.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails or is damaged.
    pub fn by_task(
        &self,
        store: &dyn Read,
        now_ms: u64,
        normalise: fn(&str) -> String,
    ) -> Result<BTreeMap<String, TaskEvidence>, StoreError> {
        let mut known = BTreeMap::new();
        let mut tasks_of = |releases: &mut dyn Iterator<Item = &RecordId>| {
            let mut names = BTreeSet::new();
            for id in releases {
                if !known.contains_key(id) {
                    let view = catalogue::release(store, id)?;
                    known.insert(*id, view.map(|view| normalise(&view.release.task)));
                }
                names.extend(known.get(id).cloned().flatten());
            }
            Ok::<_, StoreError>(names)
        };
        let mut tasks = BTreeMap::<String, TaskEvidence>::new();
        for board in self.leaderboards.iter().filter(|board| board.is_latest) {
            for task in tasks_of(&mut board.current.iter())? {
                let found = tasks.entry(task).or_default();
                found.leaderboards.push(board.id);
                found.vetted += usize::from(board.unvetted.is_none());
            }
        }
        for release in self.untrusted.iter().flat_map(|series| series.aggregators.keys()) {
            for task in tasks_of(&mut std::iter::once(release))? {
                tasks.entry(task).or_default().untrusted.push(*release);
            }
        }
        for open in self.open(now_ms) {
            for task in tasks_of(&mut open.releases.iter())? {
                tasks.entry(task).or_default().open_challenges.push(open.id);
            }
        }
        Ok(tasks)
    }

    /// A trusted leaderboard with the models that have a score.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails or is damaged.
    pub fn leaderboard(
        &self,
        directory: &mut Directory<'_>,
        id: &RecordId,
    ) -> Result<Option<TaskLeaderboard>, StoreError> {
        let Some(board) = self.leaderboards.iter().find(|board| board.id == *id) else {
            return Ok(None);
        };
        let (leaderboard, mut entries) = (board.summary(directory)?, Vec::new());
        for row in &board.scores.rows {
            let view = catalogue::release(directory.store, &row.release)?;
            let publisher = view.as_ref().map(|view| directory.publisher(&view.author));
            let publisher = publisher.transpose()?;
            let worse = view.as_ref().map(|view| worse_than_parent(directory.store, view));
            let worse = worse.transpose()?.flatten();
            entries.extend(board.evidence(leaderboard.clone(), row).map(|evidence| {
                LeaderboardEntry {
                    release: row.release,
                    name: view
                        .as_ref()
                        .map_or_else(|| row.name.clone(), |view| view.label()),
                    publisher,
                    withdrawn: view.is_some_and(|view| view.withdrawn.is_some()),
                    worse_than_parent: worse,
                    evidence,
                }
            }));
        }
        Ok(Some(TaskLeaderboard {
            leaderboard,
            scenario: board.scenario.clone(),
            entries,
        }))
    }
}

fn conditions(store: &dyn Read, id: &RecordId, row: &ModelRow) -> Result<Vec<ConditionScore>, StoreError> {
    let Some(view) = tasks::challenge(store, id)? else {
        return Ok(Vec::new());
    };
    let (described, clean) = (&view.challenge.slices, &view.challenge.clean_slice);
    let position = |name: &str| described.iter().position(|slice| slice.name == name);
    let condition = |(name, score): (&String, &Cell)| ConditionScore {
        slice: name.clone(),
        description: (position(name).and_then(|at| described.get(at)))
            .map_or_else(String::new, |slice| slice.description.clone()),
        is_clean: name == clean,
        score: score.clone(),
    };
    let mut conditions: Vec<ConditionScore> = row.slices.iter().map(condition).collect();
    conditions.sort_by_key(|condition| position(&condition.slice).unwrap_or(usize::MAX));
    Ok(conditions)
}

/// A release's scores in the trusted windows of a series. A change is given only between two such windows. Unvetted windows
/// appear only under a leaderboard that has their warning.
fn history(
    directory: &Directory<'_>,
    latest: &Leaderboard,
    release: &RecordId,
    trends: &mut TrendCache,
) -> Result<Vec<HistoryPoint>, BoardError> {
    let trend = board::trend(directory.store, &latest.id, &directory.reader.trust, trends)?;
    let Some(model) = trend.models.iter().find(|model| model.release == *release) else {
        return Ok(Vec::new());
    };
    let trusted = |at: usize| {
        let window = trend.windows.get(at).filter(|window| window.trusted)?;
        (window.unvetted.is_none() || latest.unvetted.is_some()).then_some(window)
    };
    let points = model.points.iter().filter_map(|point| {
        let window = trusted(point.window)?;
        let mut changes = model.changes.iter();
        let change = changes.find(|change| change.to == point.window && trusted(change.from).is_some());
        Some(HistoryPoint {
            challenge: window.challenge,
            name: window.name.clone(),
            opens_at_ms: window.opens_at_ms,
            contributors: window.contributors,
            score: point.field.estimate()?,
            rank_set: point.rank,
            change: change.map(|change| change.observed()),
            turnover: change.and_then(|change| change.contributors),
            warnings: window.warnings.clone(),
        })
    });
    Ok(points.collect())
}
