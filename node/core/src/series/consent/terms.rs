//! Whether a window still has the terms that the owner agreed to.

use fieldmark_ledger::series::Series;
use fieldmark_ledger::tasks::{self, TaskView};
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::{Task, TaskKind};

use super::{Consent, Scope};

impl Consent {
    /// Why the consent does not cover a window, if it does not.
    pub(in crate::series) fn objection(
        &self,
        store: &dyn Read,
        view: &TaskView,
    ) -> Result<Option<String>, StoreError> {
        if Series::of(store, &self.series)?.is_some_and(|series| series.stopped.is_some()) {
            return Ok(Some(format!("'{}' was stopped by its operator", self.name)));
        }
        Ok(self
            .changed_terms(store, view)?
            .or(self.exceeded_windows(store, view)?))
    }

    pub(super) fn changed_terms(
        &self,
        store: &dyn Read,
        view: &TaskView,
    ) -> Result<Option<String>, StoreError> {
        Ok(match self.choice.scope {
            _ if self.is_joined(&view.id) => None,
            _ if !self.follows() => Some(format!("this node has left '{}'", self.name)),
            // The terms of a step follow from the Campaign record.
            Scope::Campaign => None,
            _ => match tasks::task(store, &self.terms_of(view.task.window))? {
                None => Some("the task that you agreed to is no longer in effect".to_owned()),
                Some(agreed) => difference(&agreed.task, &view.task).map(|what| {
                    format!("the series has changed since you joined (different {what}); join again to accept the new terms")
                }),
            },
        })
    }
}

/// Which term differs between two windows. Names, times, bin edges and error caps may change. So may the models and their noise, in a
/// challenge and in a feedback series that follows releases (`feedback::agreed` checks those). In a series with early windows, one that
/// leaves its series' schedule must be marked as such, because other limits apply to it.
pub(super) fn difference(agreed: &Task, now: &Task) -> Option<&'static str> {
    // Only the first window of a series with history closes early.
    let drops_early_close = agreed.takes_history() && now.window > 0 && now.reports_expected == 0;
    let is_moved = agreed.version.has_early_windows()
        && !now.is_unscheduled()
        && now.schedule_starts_at_ms() != agreed.schedule_starts_at_ms();
    let mut now = Task {
        // An unscheduled window closes with the reports of the datasets, but never below the minimum batch.
        reports_expected: if drops_early_close || now.is_unscheduled() {
            agreed.reports_expected
        } else {
            now.reports_expected
        },
        name: agreed.name.clone(),
        window: agreed.window,
        opens_at_ms: agreed.opens_at_ms,
        closes_at_ms: agreed.closes_at_ms,
        ..now.clone()
    };
    now.set_early_window(agreed.early_window());
    let (old, new) = (&agreed.statistics, &mut now.statistics);
    crate::specs::challenges::edges::disregard(&mut new.extra, &old.extra);
    new.extra.version_window = old.extra.version_window;
    let may_change_releases = match agreed.kind() {
        TaskKind::Feedback(series) => series.follows_releases,
        TaskKind::Challenge | TaskKind::Campaign(_) => {
            now.version = agreed.version;
            new.extra.external.clone_from(&old.extra.external);
            true
        }
    };
    if may_change_releases {
        new.releases.clone_from(&old.releases);
        now.privacy.sigma_squared = agreed.privacy.sigma_squared;
        now.privacy.l2_squared = agreed.privacy.l2_squared;
    }
    let (promised, privacy) = (agreed.privacy, now.privacy);
    let named = [
        ("committee", now.committee != agreed.committee),
        ("eligibility", now.eligibility != agreed.eligibility),
        ("min_batch", now.min_batch != agreed.min_batch),
        (
            "replicate groups",
            now.replicate_groups != agreed.replicate_groups,
        ),
        ("records_max", now.statistics.records_max != old.records_max),
        ("per_site", now.statistics.extra.per_site != old.extra.per_site),
        ("slices", now.statistics.slices != old.slices),
        ("statistics", now.statistics != *old),
        ("epsilon", privacy.epsilon_micro != promised.epsilon_micro),
        ("delta", privacy.delta_pico != promised.delta_pico),
        ("noise", privacy != promised),
        ("schedule", is_moved),
        ("closing rules", now != *agreed),
    ];
    named
        .into_iter()
        .find_map(|(what, differs)| differs.then_some(what))
}
