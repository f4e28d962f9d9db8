//! Which selection round ends an improvement campaign, and whether it has a result.
//!
//! Before task version 13, a selection is read from blobs. A node without them recognises no result, whatever a release claims.

use fieldmark_fl::holdout::Selection;
use fieldmark_fl::improvement;
use fieldmark_ledger::campaigns::CampaignView;
use fieldmark_ledger::catalogue::{self, ReleaseView};
use fieldmark_ledger::tasks::TaskView;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::Round;

use super::{finished, follows, sum};

/// The figures of a campaign's selection; `None` until the sums that they need are on this node.
pub(crate) fn read_selection(
    store: &dyn Read,
    view: &CampaignView,
    step: &TaskView,
) -> Result<Option<Selection>, StoreError> {
    if !step.task.is_public_selection() {
        return Ok(finished(store, view, step.id)?.and_then(|finished| finished.selection));
    }
    let units = step.task.round().and_then(Round::units);
    let sum = sum(store, step)?.filter(|_| follows(view, step));
    Ok(sum.and_then(|sum| improvement::read(&view.campaign, units, &sum)))
}

/// A selection round whose sum is on this node.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Selected {
    pub(crate) task: RecordId,
    is_kept: bool,
    /// The next version, once the author has signed it.
    pub(crate) result: Option<RecordId>,
}

impl Selected {
    /// The selection that decides. One that kept nothing overrides all others, so an author gains nothing by repeating it.
    pub(crate) fn of(
        store: &dyn Read,
        view: &CampaignView,
        steps: &[TaskView],
    ) -> Result<Option<Self>, StoreError> {
        let mut found = Vec::new();
        for step in steps
            .iter()
            .filter(|step| step.task.is_selection() && follows(view, step))
        {
            let Some(sum) = sum(store, step)? else {
                continue;
            };
            let units = step.task.round().and_then(Round::units);
            let is_kept =
                improvement::read(&view.campaign, units, &sum).is_some_and(|read| read.kept().is_some());
            let is_result = |one: &ReleaseView| {
                is_kept
                    && one.release.trained == Some(step.id)
                    && one.release.version == view.campaign.version
            };
            let result = catalogue::by_author(store, &view.author)?
                .into_iter()
                .find(is_result);
            found.push(Self {
                task: step.id,
                is_kept,
                result: result.map(|release| release.id),
            });
        }
        Ok(found
            .into_iter()
            .min_by_key(|one| (one.is_kept, one.result.is_none())))
    }

    /// Whether a candidate is kept, but not yet published.
    pub(crate) const fn awaits_result(self) -> bool {
        self.is_kept && self.result.is_none()
    }
}
