//! A model's open findings. A finding passes from version to version until a result shows that it is fixed, because a smaller
//! window would otherwise make it vanish. Only the publisher's own series and campaigns count.

use fieldmark_api::boards::Weaknesses;
use fieldmark_eval::error_cap;
use fieldmark_fl::findings::{ConditionScore, Remainder};
use fieldmark_fl::interval::Micro;
use fieldmark_ledger::catalogue::{self, ReleaseView};
use fieldmark_ledger::tasks::{self, TaskView};
use fieldmark_ledger::{board as ledger_board, series};
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::ConditionFamily;
use fieldmark_protocol::trust::TrustPolicy;
use fieldmark_results::ConditionVerdict;

use super::paired::is_part_of;
use super::{Parent, Pool};
use crate::views::board::of_result;
use crate::views::news::results::before;

/// Most versions through which a finding passes.
const VERSIONS_MAX: usize = 16;
/// Most windows of one version that are read, the latest ones.
const WINDOWS_MAX: usize = 16;

/// A finding that was not shown to be fixed.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct OpenFinding {
    pub(crate) name: String,
    pub(crate) family: ConditionFamily,
    /// As it was last found.
    pub(crate) score: ConditionScore,
    /// Whether that was for an earlier version.
    pub(crate) is_inherited: bool,
    /// The cap on a regressor's errors in that score.
    cap: Option<f64>,
}

impl OpenFinding {
    /// With the index that its family has in a pool.
    pub(super) fn in_pool(&self, pool: &Pool) -> Option<ConditionScore> {
        let family = pool
            .extra
            .conditions
            .families
            .iter()
            .position(|own| *own == self.family)?;
        Some(ConditionScore {
            family: u8::try_from(family).ok()?,
            ..self.score
        })
    }
}

impl Pool {
    /// Updates the open findings with a release's result here. On other records than its parent's, a finding ends if its score rose and
    /// its gap to the other records narrowed significantly, and is shown to be gone.
    fn update(
        &self,
        release: &ReleaseView,
        parent: Option<&ReleaseView>,
        open: &mut Option<Vec<OpenFinding>>,
    ) -> Option<()> {
        let (ours, cap) = (self.scores(&release.id)?, error_cap(&self.extra));
        let mut carried = open.take().unwrap_or_default();
        if let Some(parent) = parent.filter(|parent| self.has(&parent.id)) {
            let parent = Parent {
                release: parent.id,
                name: String::new(),
                pool: None,
                open: &carried,
            };
            let changes = self
                .weaknesses(&release.id, Some(parent))
                .and_then(|own| own.since_parent);
            carried.retain(|one| {
                changes
                    .as_ref()
                    .is_none_or(|changes| !changes.fixed.contains(&one.name))
            });
        }
        let is_understated = self.understates_conditions(&release.id);
        carried.retain(|one| {
            let Some(before) = one.in_pool(self) else {
                return true;
            };
            let has_ended = |now: &ConditionScore| {
                !is_understated
                    && now.value > before.value
                    && now
                        .gap_change(&before)
                        .is_some_and(|change| change.low > Micro(0))
                    && now.remainder(cap.map(|_| 1.0 - ours.overall.to_f64())) == Remainder::Gone
            };
            let is_found_again = ours
                .findings
                .iter()
                .any(|own| is_part_of(&ours.estimates, &before, own));
            !(is_found_again || one.cap == cap && ours.matching(&before).is_some_and(has_ended))
        });
        let found = ours.findings.iter().filter_map(|score| {
            let family = self
                .extra
                .conditions
                .families
                .get(usize::from(score.family))?
                .clone();
            let name = family.run_name(score.level.into(), score.last().into())?;
            Some(OpenFinding {
                name,
                family,
                score: *score,
                is_inherited: false,
                cap,
            })
        });
        let mut all = Vec::from_iter(found);
        carried.retain(|one| all.iter().all(|own| own.name != one.name));
        all.append(&mut carried);
        *open = Some(all);
        Some(())
    }
}

/// The conditions that the selection which chose a release showed to be fixed.
fn fixed_by_campaign(
    store: &dyn Read,
    trust: &TrustPolicy,
    release: &ReleaseView,
) -> Result<Vec<String>, StoreError> {
    let step = release
        .release
        .trained
        .map(|id| tasks::task(store, &id))
        .transpose()?
        .flatten();
    let Some(step) = step.filter(|step| step.task.is_public_selection()) else {
        return Ok(Vec::new());
    };
    let board = of_result(store, &ledger_board::of_task(store, step, None)?, trust)?;
    let board =
        board.filter(|board| board.trusted && board.models.iter().any(|row| row.release == release.id));
    let findings = board
        .and_then(|board| board.selection)
        .into_iter()
        .flat_map(|scores| scores.findings);
    Ok(findings
        .filter(|one| one.verdict == ConditionVerdict::Fixed)
        .map(|one| one.condition)
        .collect())
}

/// The open findings of a release, the most recently found first. `None` if neither it nor a parent has scores by condition.
pub(crate) fn open_findings(
    store: &dyn Read,
    trust: &TrustPolicy,
    release: &ReleaseView,
) -> Result<Option<Vec<OpenFinding>>, StoreError> {
    until(store, trust, release, u64::MAX)
}

/// The open findings that a parent brings to a window of its publisher.
pub(crate) fn inherited(
    store: &dyn Read,
    trust: &TrustPolicy,
    parent: &ReleaseView,
    window: &TaskView,
) -> Result<Vec<OpenFinding>, StoreError> {
    if window.author != parent.author {
        return Ok(Vec::new());
    }
    Ok(until(store, trust, parent, window.task.opens_at_ms)?.unwrap_or_default())
}

/// The same from the windows that opened before a time.
fn until(
    store: &dyn Read,
    trust: &TrustPolicy,
    release: &ReleaseView,
    end_ms: u64,
) -> Result<Option<Vec<OpenFinding>>, StoreError> {
    let releases = catalogue::of_model(store, &release.model())?;
    let lineage = std::iter::successors(Some(release), |own| before(&releases, own));
    let mut open: Option<Vec<OpenFinding>> = None;
    for version in Vec::from_iter(lineage.take(VERSIONS_MAX)).into_iter().rev() {
        if let Some(open) = &mut open {
            let fixed = fixed_by_campaign(store, trust, version)?;
            open.retain(|one| !fixed.contains(&one.name));
            open.iter_mut().for_each(|one| one.is_inherited = true);
        }
        let mut windows = Vec::new();
        for id in tasks::tasks_of(store, &version.id)? {
            windows.extend(series::window(store, &id)?.filter(|window| {
                let task = &window.task.task;
                // The window of its next version repeats a part of its records.
                let is_parent =
                    task.is_version_window() && task.statistics.releases.first() == Some(&version.id);
                window.task.author == version.author
                    && !task.splits_dataset()
                    && !is_parent
                    && task.opens_at_ms < end_ms
            }));
        }
        windows.sort_by_key(|window| (window.task.task.opens_at_ms, window.task.id));
        // A pool includes its earlier windows on the same terms, so those count only if they compared the version with its parent.
        let mut pools: Vec<Pool> = Vec::new();
        for window in windows.iter().rev().take(WINDOWS_MAX) {
            let is_included = pools.iter().any(|pool| pool.earlier.contains(&window.task.id));
            if !is_included || window.task.task.is_version_window() {
                pools.extend(Pool::read(store, trust, &window.challenge.id)?);
            }
        }
        for pool in pools.iter().rev() {
            pool.update(version, before(&releases, version), &mut open);
        }
    }
    Ok(open)
}

/// Makes a release's result in a window of its publisher agree with its history: it lists the open findings that it does not name
/// already, and does not compare again what the release's campaign has fixed.
pub(crate) fn add_unresolved(
    store: &dyn Read,
    trust: &TrustPolicy,
    release: &ReleaseView,
    shown: &mut Weaknesses,
) -> Result<(), StoreError> {
    let mut named = Vec::from_iter(shown.findings.iter().map(|one| one.condition.clone()));
    if let Some(changes) = shown
        .since_parent
        .as_mut()
        .filter(|changes| !changes.same_records)
    {
        let fixed = fixed_by_campaign(store, trust, release)?;
        for list in [
            &mut changes.improved,
            &mut changes.remaining,
            &mut changes.undecided,
        ] {
            list.retain(|name| !fixed.contains(name));
        }
    }
    let is_empty = |changes: &mut fieldmark_api::boards::WeaknessChanges| {
        [
            &changes.fixed,
            &changes.improved,
            &changes.new,
            &changes.remaining,
            &changes.undecided,
            &changes.worse,
        ]
        .iter()
        .all(|list| list.is_empty())
    };
    shown.since_parent.take_if(is_empty);
    if let Some(changes) = &shown.since_parent {
        let lists = [
            &changes.fixed,
            &changes.improved,
            &changes.remaining,
            &changes.worse,
        ];
        named.extend(lists.into_iter().flatten().cloned());
    }
    let open = open_findings(store, trust, release)?.into_iter().flatten();
    shown.unresolved = open
        .map(|one| one.name)
        .filter(|name| !named.contains(name))
        .collect();
    Ok(())
}
