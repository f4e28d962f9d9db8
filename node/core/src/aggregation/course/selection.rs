//! Which selection round ends an improvement campaign, and whether it has a result.
//!
//! Unlike a comparison, a selection is read from blobs. A node without them recognises no result, whatever a release claims.

use fieldmark_fl::improvement;
use fieldmark_ledger::campaigns::CampaignView;
use fieldmark_ledger::catalogue::{self, ReleaseView};
use fieldmark_ledger::tasks::TaskView;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::machine::{Read, StoreError};

use super::{follows, sum};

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
            let is_kept = improvement::kept(&view.campaign, &sum).is_some();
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
