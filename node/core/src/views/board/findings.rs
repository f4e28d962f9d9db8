//! Findings in words: a model's scores by condition with the task's names, pooled over windows, and compared with its parent's.
//!
//! A leaderboard follows from its own window, so only news and a model's results pool windows.

use fieldmark_api::boards::{WeaknessChanges, Weaknesses, score_label};
use fieldmark_eval::{conditions_tested, error_cap, named_findings, named_score};
use fieldmark_fl::findings::{self, ConditionScore, ConditionScores};
use fieldmark_fl::interval::{Micro, Release};
use fieldmark_fl::registry::KindInfo;
use fieldmark_fl::schema::Schema;
use fieldmark_ledger::batch::{self, BatchView};
use fieldmark_ledger::board::ResultInputs;
use fieldmark_ledger::series;
use fieldmark_ledger::tasks::TaskView;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::{Extra, LossEncoding, Task, TaskKind};
use fieldmark_protocol::trust::TrustPolicy;

use super::{Board, Fixed, covering_slices, model_name, noisy_sum, ranks};
use crate::aggregation::params::{noises, schema_params};
use crate::aggregation::reveal;

mod open;
mod paired;

pub(crate) use open::{OpenFinding, add_unresolved, inherited, open_findings};
pub(super) use paired::by_name;

/// Most windows that are pooled, so that old traffic does not hide a recent weakness.
pub(crate) const POOLED_WINDOWS_MAX: usize = 8;

/// The sum of one or more windows that measure the same conditions.
pub(crate) struct Pool {
    models: Vec<RecordId>,
    extra: Extra,
    metric: String,
    release: Release,
    windows: usize,
    /// The tasks of those before the latest.
    earlier: Vec<RecordId>,
    /// See [`covering_slices`].
    covering: Vec<u16>,
}

impl Pool {
    /// One released window. Nothing if its task has no conditions.
    fn of_window(task: &Task, release: &Release) -> Option<Self> {
        let extra = &task.statistics.extra;
        (!extra.conditions.is_empty()).then(|| Self {
            models: task.statistics.models(),
            extra: extra.clone(),
            metric: record_score(extra).to_owned(),
            release: release.clone(),
            windows: 1,
            earlier: Vec::new(),
            covering: covering_slices(task),
        })
    }

    /// A window with scores, and those of the `earlier` ones that are of the same feedback series and terms. The caller passes
    /// trusted windows with scores, newest first.
    pub(crate) fn of_series<'w>(
        latest: &TaskView,
        release: &Release,
        batch: &BatchView,
        earlier: impl IntoIterator<Item = (&'w TaskView, &'w BatchView)>,
    ) -> Option<Self> {
        let task = &latest.task;
        let mut pool = Self::of_window(task, release).filter(|_| release.shows_any())?;
        let variance = |task: &Task| u128::from(task.privacy.sigma_squared) * u128::from(noises(task));
        let (mut sums, mut noise) = (vec![reveal::sum(task, batch)?], variance(task));
        let mut oldest = latest;
        for (view, batch) in earlier {
            if continues(oldest, view) {
                sums.push(reveal::sum(&view.task, batch)?);
                noise = noise.saturating_add(variance(&view.task));
                pool.earlier.push(view.id);
                oldest = view;
            }
        }
        if sums.len() > 1 {
            let schema = Schema::new(&schema_params(task)).ok()?;
            pool.release = Release::with_noise(&schema, &reveal::total(&sums), noise).ok()?;
            pool.windows = sums.len();
        }
        Some(pool)
    }

    /// The pool that ends with this challenge, as a reader's trust policy sees it.
    pub(crate) fn read(
        store: &dyn Read,
        policy: &TrustPolicy,
        challenge: &RecordId,
    ) -> Result<Option<Self>, StoreError> {
        let mut next = Some(*challenge);
        let mut scored: Vec<(TaskView, BatchView, Release)> = Vec::new();
        for _ in 0..POOLED_WINDOWS_MAX {
            let Some(window) = next.map(|id| series::window(store, &id)).transpose()?.flatten() else {
                break;
            };
            next = window.challenge.challenge.previous;
            let batch = batch::batch(store, window.task.batch())?;
            let release = noisy_sum(&window.task.task, &batch).filter(Release::shows_any);
            match release {
                Some(release) if ranks(store, policy, &window.task, &batch)? => {
                    scored.push((window.task, batch, release))
                }
                _ if scored.is_empty() => break,
                _ => {}
            }
        }
        Ok(scored
            .split_first()
            .and_then(|((task, batch, release), earlier)| {
                Self::of_series(
                    task,
                    release,
                    batch,
                    earlier.iter().map(|(task, batch, _)| (task, batch)),
                )
            }))
    }

    /// The latest pool in a challenge's series that measured `parent` without `release`, among the same companies.
    pub(crate) fn of_parent(
        store: &dyn Read,
        policy: &TrustPolicy,
        challenge: &RecordId,
        parent: &RecordId,
        release: &RecordId,
    ) -> Result<Option<Self>, StoreError> {
        let windows = series::windows(store, challenge)?;
        let own = windows.iter().find(|window| window.challenge.id == *challenge);
        for window in windows.iter().rev() {
            let task = &window.task.task;
            if own.is_some_and(|own| own.task.task.eligibility == task.eligibility)
                && task.statistics.releases.contains(parent)
                && !task.statistics.releases.contains(release)
                && let Some(pool) = Self::read(store, policy, &window.challenge.id)?
            {
                return Ok(Some(pool));
            }
        }
        Ok(None)
    }

    /// Whether this release was measured.
    pub(crate) fn has(&self, release: &RecordId) -> bool {
        self.models.contains(release)
    }

    /// The findings of a release, compared with those of its parent. Nothing if its scores are hidden.
    pub(crate) fn weaknesses(&self, release: &RecordId, parent: Option<Parent<'_>>) -> Option<Weaknesses> {
        let scores = self.scores(release)?;
        let unit = error_cap(&self.extra).unwrap_or(1.0);
        // The leaderboards of earlier tasks keep their bytes.
        let is_earlier = self.extra.conditions.loss == LossEncoding::Released;
        let tested = (!is_earlier).then(|| conditions_tested(&scores, &self.extra, &self.metric));
        let mut verdicts = None;
        let since_parent = parent.and_then(|parent| match &tested {
            Some(tested) if self.has(&parent.release) => {
                verdicts = self.verdicts(release, &scores, tested, &parent);
                verdicts
                    .as_ref()
                    .map(|verdicts| by_name(verdicts, parent.release))
            }
            _ => self.changes(&scores, parent),
        });
        Some(Weaknesses {
            tested,
            verdicts,
            findings: named_findings(&scores, &self.extra, &self.metric),
            conditions_scored: scores.estimates.len(),
            detectable_drop: scores
                .detectable_drop
                .map(|drop| Fixed::from_f64(drop.to_f64() * unit)),
            windows_pooled: self.windows,
            since_parent,
            unresolved: Vec::new(),
            is_held_out: false,
        })
    }

    pub(crate) fn scores(&self, release: &RecordId) -> Option<ConditionScores> {
        findings::of_release(&self.release, self.position(release)?)
    }

    fn position(&self, release: &RecordId) -> Option<u16> {
        u16::try_from(self.models.iter().position(|id| id == release)?).ok()
    }

    /// Among these scores, the one with the same condition as `score` has in the pool `other`.
    fn matching<'s>(
        &self,
        scores: &'s ConditionScores,
        other: &Self,
        score: &ConditionScore,
    ) -> Option<&'s ConditionScore> {
        scores.matching(&self.translated(other, score)?)
    }

    /// A condition of the pool `other`, with the index that its family has here.
    fn translated(&self, other: &Self, score: &ConditionScore) -> Option<ConditionScore> {
        let theirs = other.extra.conditions.families.get(usize::from(score.family))?;
        let family = self
            .extra
            .conditions
            .families
            .iter()
            .position(|own| own == theirs)?;
        let family = u8::try_from(family).ok()?;
        Some(ConditionScore { family, ..*score })
    }

    /// The unpaired comparison, for other records and for tasks before version 12.
    ///
    /// Only the stored results of those tasks call a finding fixed. For one to be improved, the score must have risen, and its gap to the other records must
    /// have narrowed significantly. Conditions that only one of the two has a score for are left out. Where the findings of
    /// the two share a range, only the release's is named.
    fn changes(&self, ours: &ConditionScores, parent: Parent<'_>) -> Option<WeaknessChanges> {
        let same_records = self.has(&parent.release);
        let other = if same_records { self } else { parent.pool? };
        let is_earlier = self.extra.conditions.loss == LossEncoding::Released;
        let theirs = other
            .scores(&parent.release)
            .filter(|_| other.metric == self.metric && error_cap(&other.extra) == error_cap(&self.extra))?;
        let mut changes = WeaknessChanges {
            parent: parent.release,
            name: parent.name,
            same_records,
            fixed: Vec::new(),
            new: Vec::new(),
            remaining: Vec::new(),
            undecided: Vec::new(),
            worse: Vec::new(),
            improved: Vec::new(),
        };
        let mut has_any = false;
        let fails = |scores: &ConditionScores, score: &ConditionScore| {
            scores.findings.iter().any(|finding| finding.overlaps(score))
        };
        let former = theirs
            .findings
            .iter()
            .filter_map(|before| self.matching(ours, other, before));
        let mut compared = Vec::from_iter(former.filter(|now| !fails(ours, now)).chain(&ours.findings));
        compared.sort_by_key(|now| (now.family, now.level));
        for now in compared {
            let Some(before) = other.matching(&theirs, self, now) else {
                continue;
            };
            let change = now.gap_change(before);
            let has_narrowed = change.is_some_and(|change| change.low > Micro(0)) && now.value > before.value;
            let has_widened = change.is_some_and(|change| change.high < Micro(0)) && now.value < before.value;
            let list = match (fails(&theirs, before), fails(ours, now)) {
                (true, true) => &mut changes.remaining,
                (true, false) if has_narrowed && is_earlier => &mut changes.fixed,
                (true, false) if has_narrowed => &mut changes.improved,
                (false, true) if has_widened => &mut changes.new,
                _ => &mut changes.undecided,
            };
            list.extend(named_score(now, &self.extra).map(|named| named.condition));
            has_any = true;
        }
        has_any.then_some(changes)
    }
}

/// The release with which another is compared.
pub(crate) struct Parent<'p> {
    pub(crate) release: RecordId,
    pub(crate) name: String,
    /// Its latest result without the other.
    pub(crate) pool: Option<&'p Pool>,
    /// Its findings that were not shown to be fixed, including those of its own parents.
    pub(crate) open: &'p [OpenFinding],
}

/// Adds each model's findings to a released leaderboard.
pub(super) fn complete(board: &mut Board, inputs: &ResultInputs, release: &Release) {
    let Some(pool) = Pool::of_window(&inputs.task.task, release) else {
        return;
    };
    for row in &mut board.models {
        let view = inputs.releases.iter().find(|view| view.id == row.release);
        let parent = view.and_then(|view| view.release.parent).map(|release| Parent {
            release,
            name: model_name(inputs, &release),
            pool: None,
            open: &[],
        });
        row.weaknesses = pool.weaknesses(&row.release, parent);
    }
}

/// Whether two windows can be added up. Only those of a feedback series have different records, and sites stay apart.
fn continues(newer: &TaskView, older: &TaskView) -> bool {
    let (new, old) = (&newer.task, &older.task);
    let has_new_records = |task: &Task| match task.kind() {
        TaskKind::Feedback(_) => true,
        TaskKind::Challenge | TaskKind::Campaign(_) => false,
    };
    newer.author == older.author
        && has_new_records(new)
        && has_new_records(old)
        && old.window < new.window
        && !new.is_per_site()
        && old.eligibility == new.eligibility
        && old.statistics == new.statistics
}

/// The display name of the per-record score, which conditions measure even where another metric ranks.
pub(super) fn record_score(extra: &Extra) -> &str {
    if let Some(info) = KindInfo::of(extra) {
        return info.record_score;
    }
    let scorer = extra.prompt.as_ref().map(|prompt| prompt.scorer.as_str());
    match scorer.unwrap_or(extra.score.name()) {
        "supplied" => "supplied score",
        name => score_label(name),
    }
}

#[cfg(test)]
mod tests;
