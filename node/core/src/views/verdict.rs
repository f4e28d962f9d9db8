//! Whether a campaign's result is better or worse than its parent: a pure function of the released comparisons.
//!
//! The difference is that of the comparison's leaderboard. The author cannot remove a `worse` verdict by signing more:
//! - It is read from the Task record and the shares, so it needs no Challenge record and survives a withdrawal or a fork.
//! - Of several released comparisons, the least favourable counts. Its interval is not widened for their number, because the
//!   author decides how many there are.
//! - It also applies to every other release of the author that claims to be the same result.
//!
//! The reader's trust policy never hides a verdict. It only sets [`Verdict::trusted`].

use fieldmark_api::boards::Estimate;
use fieldmark_api::campaigns::{HeldOutScores, NamedRelease, Outcome, Verdict};
use fieldmark_fl::interval::Release as Aggregate;
use fieldmark_fl::rank;
use fieldmark_ledger::batch as ledger_batch;
use fieldmark_ledger::board as ledger_board;
use fieldmark_ledger::campaigns::{self as ledger, CampaignView};
use fieldmark_ledger::catalogue::{self, ReleaseView};
use fieldmark_ledger::tasks::{self, TaskView};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::trust::TrustPolicy;
use fieldmark_results::Conclusion;

use crate::aggregation::course::{self, Course};
use crate::views::board;

/// The held-out comparison of a release with its parent. `None`, without any read, unless the release is a campaign's result.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn verdict(
    store: &dyn Read,
    release: &ReleaseView,
    trust: &TrustPolicy,
) -> Result<Option<Verdict>, StoreError> {
    if release.release.trained.is_none() {
        return Ok(None);
    }
    let Some(campaign) = campaign_of(store, release)? else {
        return without_campaign(store, release, trust);
    };
    let mut applicable = Vec::new();
    for found in of_steps(store, &ledger::steps(store, &campaign)?, trust)? {
        let is_same_result = |other: ReleaseView| other.release.trained == release.release.trained;
        let applies = found.release == release.id
            || (found.outcome == Outcome::Worse
                && catalogue::release(store, &found.release)?.is_some_and(is_same_result));
        applicable.extend(applies.then_some(found));
    }
    Ok(least_favourable(applicable))
}

/// A release's score minus its parent's, if its [`verdict`] is `worse`. It is the same for every reader.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn worse_than_parent(store: &dyn Read, release: &ReleaseView) -> Result<Option<Estimate>, StoreError> {
    let found = verdict(store, release, &TrustPolicy::default())?;
    Ok(found.and_then(|found| found.worse_than_parent()))
}

/// What a campaign's step on the held-out records shows. All of it is filled from that step's leaderboard.
#[derive(Debug, Default)]
pub(crate) struct HeldOut {
    /// The step's Task record.
    pub(crate) task: Option<RecordId>,
    pub(crate) conclusion: Option<Conclusion>,
    /// Of a comparison.
    pub(crate) verdict: Option<Verdict>,
    /// Of a selection.
    pub(crate) selection: Option<HeldOutScores>,
}

/// The selection of an improvement campaign, or the least favourable comparison of another.
pub(crate) fn held_out(
    store: &dyn Read,
    view: &CampaignView,
    course: &Course,
    trust: &TrustPolicy,
) -> Result<HeldOut, StoreError> {
    let verdict = least_favourable(of_steps(store, &course.steps, trust)?);
    let step = match &verdict {
        Some(verdict) => course.steps.iter().find(|step| step.id == verdict.task),
        None => course
            .released
            .last()
            .map(|round| &round.task)
            .filter(|step| step.task.is_selection()),
    };
    let Some(step) = step.filter(|step| step.author == view.author) else {
        return Ok(HeldOut::default());
    };
    let board = board::of_result(store, &ledger_board::of_task(store, step.clone(), None)?, trust)?;
    let mut board = board.filter(|board| verdict.is_some() || board.selection.is_some());
    if let Some(scores) = board.as_mut().and_then(|board| board.selection.as_mut())
        && view
            .campaign
            .method
            .last_layer()
            .is_some_and(|layer| layer.public_rows > 0)
        && let Some(finished) = course::finished(store, view, step.id)?
    {
        scores.original_domain = board::original_domain(&finished.lesson, scores.fraction);
    }
    Ok(HeldOut {
        task: Some(step.id),
        conclusion: board.as_ref().map(board::Board::conclusion),
        selection: board.and_then(|board| Some(*board.selection?)),
        verdict,
    })
}

/// The campaign whose last round a release names, if both have the same author.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn campaign_of(store: &dyn Read, release: &ReleaseView) -> Result<Option<CampaignView>, StoreError> {
    let Some(last) = &release.release.trained else {
        return Ok(None);
    };
    let Some(last) = tasks::task(store, last)? else {
        return Ok(None);
    };
    let campaign = ledger::of_step(store, &last.task)?;
    Ok(campaign.filter(|campaign| campaign.author == release.author))
}

/// A fork can void a Campaign record, but not a released task. Such a task cannot be checked against its campaign, so it counts
/// only against its author.
fn without_campaign(
    store: &dyn Read,
    release: &ReleaseView,
    trust: &TrustPolicy,
) -> Result<Option<Verdict>, StoreError> {
    let mut found = Vec::new();
    for id in tasks::tasks_of(store, &release.id)? {
        let step = tasks::task(store, &id)?;
        if let Some(step) = step.filter(|step| step.author == release.author && step.task.is_comparison()) {
            found.extend(of_comparison(store, &step, trust)?);
        }
    }
    found.retain(|found| found.release == release.id && found.outcome == Outcome::Worse);
    Ok(least_favourable(found))
}

fn least_favourable(verdicts: Vec<Verdict>) -> Option<Verdict> {
    let order = |verdict: &Verdict| {
        (
            verdict.outcome,
            verdict.difference.value.merit(verdict.ranking.as_ref()),
            verdict.task,
        )
    };
    verdicts.into_iter().min_by_key(order)
}

/// The verdicts of the released comparisons that follow from their campaign.
fn of_steps(store: &dyn Read, steps: &[TaskView], trust: &TrustPolicy) -> Result<Vec<Verdict>, StoreError> {
    let mut found = Vec::new();
    for step in steps.iter().filter(|step| step.task.is_comparison()) {
        if course::is_step(store, step)? {
            found.extend(of_comparison(store, step, trust)?);
        }
    }
    Ok(found)
}

fn of_comparison(
    store: &dyn Read,
    step: &TaskView,
    trust: &TrustPolicy,
) -> Result<Option<Verdict>, StoreError> {
    let [parent, release] = step.task.statistics.releases.as_slice() else {
        return Ok(None);
    };
    let batch = ledger_batch::batch(store, step.batch())?;
    let Some(aggregate) = board::noisy_sum(&step.task, &batch).filter(Aggregate::shows_any) else {
        return Ok(None);
    };
    let Some(difference) = difference(&aggregate) else {
        return Ok(None);
    };
    let warnings = board::warnings(store, &ledger_board::of_task(store, step.clone(), None)?, trust)?;
    let ranking = crate::specs::challenges::ranking::describe_under(&step.task.statistics.extra, &warnings);
    // Under these metrics, all constant predictions have the same score.
    let ignores_constants = ranking
        .iter()
        .any(|metric| ["auroc", "average-precision", "balanced-accuracy"].contains(&metric.name.as_str()));
    Ok(Some(Verdict {
        untrained_parent: !ignores_constants && course::is_table(store, step)?,
        per_site: step.task.is_per_site(),
        doubts: warnings.iter().map(ToString::to_string).collect(),
        warnings,
        outcome: Outcome::of(&difference, ranking.as_ref()),
        ranking,
        difference,
        release: *release,
        parent: named(store, *parent)?,
        task: step.id,
        trusted: board::ranks(store, trust, step, &batch)?,
    }))
}

/// The second model's field score minus the first's; `None` if the leaderboard hides the scores.
fn difference(aggregate: &Aggregate) -> Option<Estimate> {
    let (value, interval) = board::between(&rank::rank(aggregate).comparisons, 1, 0)?;
    Some(board::estimate(value, interval))
}

pub(crate) fn named(store: &dyn Read, release: RecordId) -> Result<NamedRelease, StoreError> {
    let name = catalogue::release(store, &release)?.map(|view| view.label());
    Ok(NamedRelease { release, name })
}

#[cfg(test)]
mod tests;
