//! How a new report relates to this node's earlier reports to the series: its [`Edition`], and whether it repeats a refunded one.
//!
//! The edition is stored with the consent, which passes it on when the owner leaves and joins again. It changes only when the owner states
//! that the records are new, or opens a generation. A dataset's version, name or size never changes it, because one record could then
//! decide whether a window is released.

use fieldmark_ledger::tasks::{self, TaskView};
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::report::Edition;

use super::Consent;
use crate::kernel::context::Context;
use crate::privacy::generations;
use crate::series::contributor::{self, Contribution, State};
use crate::series::feedback;

/// How long a statement of new records can be repeated without effect on the edition.
const RETRY_MS: u64 = 3_600_000;

impl Consent {
    /// The edition of a report that is joined now. The caller saves the consent with the report.
    pub(in crate::series) fn edition_for(
        &mut self,
        ctx: &Context<'_>,
        view: &TaskView,
        dataset: &str,
    ) -> Result<Edition, StoreError> {
        if view.task.campaign_id().is_some() {
            return Ok(Edition::FIRST);
        }
        if feedback::is_served(&view.task, dataset) {
            return Ok(Edition::TRAFFIC);
        }
        let earlier = generations::earlier_sources(&ctx.view, dataset)?;
        let is_of_earlier = |own: &Contribution| earlier.contains(&own.source);
        if !earlier.is_empty() && self.reports_of_edition(&ctx.view)?.iter().any(is_of_earlier) {
            self.renew_edition(ctx.now);
        }
        Ok(self.edition)
    }

    /// Takes the owner's statement that no earlier report had the present records.
    ///
    /// The last statement may have caused reports at once. While their windows are open, a prompt repetition is a retried command.
    pub(super) fn state_new_records(&mut self, ctx: &Context<'_>) -> Result<(), StoreError> {
        let stated_at_ms = self.edition.0;
        let is_prompt = self.edition != Edition::FIRST && ctx.now < stated_at_ms.saturating_add(RETRY_MS);
        let is_open_since =
            |view: TaskView| view.task.opens_at_ms <= stated_at_ms && ctx.now < view.task.closes_at_ms;
        for own in self.reports_of_edition(&ctx.view)? {
            if !(is_prompt && tasks::task(&ctx.view, &own.task)?.is_some_and(is_open_since)) {
                self.renew_edition(ctx.now);
                break;
            }
        }
        Ok(())
    }

    /// Whether the last report of the same dataset to this challenge or feedback series was refunded.
    pub(in crate::series) fn follows_refund(
        &self,
        store: &dyn Read,
        own: &Contribution,
    ) -> Result<bool, StoreError> {
        if own.campaign.is_some() || own.edition == Edition::TRAFFIC {
            return Ok(false);
        }
        let reports = self.reports(store)?.into_iter();
        let ended = reports.filter(|other| other.dataset == own.dataset && other.state.ended());
        let last = ended.max_by_key(|other| other.schedule.from_ms);
        Ok(last.is_some_and(|last| last.state == State::Refunded))
    }

    fn renew_edition(&mut self, now: u64) {
        self.edition = Edition(now.max(self.edition.0.saturating_add(1)));
    }

    /// The reports of the present edition that may be in a result. A failed one can still turn out to be.
    fn reports_of_edition(&self, store: &dyn Read) -> Result<Vec<Contribution>, StoreError> {
        let mut reports = self.reports(store)?;
        reports.retain(|own| own.edition == self.edition && own.state != State::Refunded);
        Ok(reports)
    }

    fn reports(&self, store: &dyn Read) -> Result<Vec<Contribution>, StoreError> {
        let mut reports = contributor::contributions(store)?;
        reports.retain(|own| self.tracked(&own.task).is_some());
        Ok(reports)
    }
}
