//! The kind of a task, and the facts that follow from it.
//!
//! The signed format has an optional field for each kind of series. Other packages read them only through [`Task::kind`] and these
//! facts, and `cargo xtask layers` checks that. They match without a wildcard, so a new kind does not compile until every decision is made.

use super::{Recurrence, Step, Task, Training};
use crate::RecordId;

/// The kind of series that a task belongs to, with the data of that kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TaskKind<'a> {
    /// A window of a challenge, which its operator opens.
    Challenge,
    /// A window of a feedback series.
    Feedback(Recurrence),
    /// A step of a campaign.
    Campaign(&'a Training),
}

impl Task {
    /// Its kind. [`Task::check`] refuses a task that has the data of two kinds.
    #[must_use]
    pub const fn kind(&self) -> TaskKind<'_> {
        match (&self.training, self.recurrence) {
            (Some(training), _) => TaskKind::Campaign(training),
            (None, Some(series)) => TaskKind::Feedback(series),
            (None, None) => TaskKind::Challenge,
        }
    }

    /// The id of the campaign that it claims to be a step of.
    #[must_use]
    pub const fn campaign_id(&self) -> Option<RecordId> {
        match self.kind() {
            TaskKind::Campaign(training) => Some(training.campaign),
            TaskKind::Challenge | TaskKind::Feedback(_) => None,
        }
    }

    /// Whether it is the step that compares a campaign's result with its base.
    #[must_use]
    pub const fn is_comparison(&self) -> bool {
        match self.kind() {
            TaskKind::Campaign(training) => matches!(training.step, Step::Comparison),
            TaskKind::Challenge | TaskKind::Feedback(_) => false,
        }
    }

    /// Whether its series splits a dataset into training and held-out records, so that a report reads only one of the two parts.
    #[must_use]
    pub const fn splits_dataset(&self) -> bool {
        match self.kind() {
            TaskKind::Campaign(_) => true,
            TaskKind::Challenge | TaskKind::Feedback(_) => false,
        }
    }

    /// Whether its records are requests: served ones, or the rows of a dataset that stand in for them. A request has one input,
    /// whatever its slices, and may lack a label.
    #[must_use]
    pub const fn scores_requests(&self) -> bool {
        match self.kind() {
            TaskKind::Feedback(_) => true,
            TaskKind::Challenge | TaskKind::Campaign(_) => false,
        }
    }

    /// Whether a company's node runs its releases on stored requests. Ratings belong to the response that was served.
    #[must_use]
    pub const fn replays_requests(&self) -> bool {
        self.scores_requests() && !self.reports_ratings()
    }

    /// Whether a company can report on a dataset. A feedback series of ratings or of external models takes only traffic.
    #[must_use]
    pub fn accepts_datasets(&self) -> bool {
        match self.kind() {
            TaskKind::Feedback(_) => !self.reports_ratings() && self.statistics.extra.external.is_empty(),
            TaskKind::Challenge | TaskKind::Campaign(_) => true,
        }
    }

    /// Whether its leader tells the operator, and the companies that have reported, how many reports have arrived.
    #[must_use]
    pub const fn shares_report_count(&self) -> bool {
        match self.kind() {
            TaskKind::Feedback(_) | TaskKind::Campaign(_) => true,
            TaskKind::Challenge => false,
        }
    }

    /// Whether it is a feedback window on its series' schedule, and so neither a version window nor an early window.
    #[must_use]
    pub const fn is_scheduled_window(&self) -> bool {
        match self.kind() {
            TaskKind::Feedback(_) => !self.is_unscheduled(),
            TaskKind::Challenge | TaskKind::Campaign(_) => false,
        }
    }

    /// The number of windows on its series' schedule; `None` if there is no schedule.
    #[must_use]
    pub const fn scheduled_windows(&self) -> Option<u32> {
        match self.kind() {
            TaskKind::Feedback(series) => Some(series.windows),
            TaskKind::Challenge | TaskKind::Campaign(_) => None,
        }
    }

    /// Whether its series moves to newer releases of its models by itself.
    #[must_use]
    pub const fn follows_releases(&self) -> bool {
        match self.kind() {
            TaskKind::Feedback(series) => series.follows_releases,
            TaskKind::Challenge | TaskKind::Campaign(_) => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::task::{ScoreKind, SuppliedScore};

    const SERIES: Recurrence = Recurrence {
        period_ms: 60_000,
        windows: 5,
        rate_ppm: 1_000_000,
        label_delay_ms: 0,
        follows_releases: true,
        early_window: 0,
    };
    const COMPARISON: Training = Training {
        campaign: RecordId::new([9; 32]),
        step: Step::Comparison,
    };

    fn task(recurrence: Option<Recurrence>, training: Option<Training>) -> Task {
        Task {
            recurrence,
            training,
            ..Task::example()
        }
    }

    #[test]
    fn a_decoded_task_has_one_kind_with_its_data() {
        for (task, kind) in [
            (task(None, None), TaskKind::Challenge),
            (task(Some(SERIES), None), TaskKind::Feedback(SERIES)),
            (task(None, Some(COMPARISON)), TaskKind::Campaign(&COMPARISON)),
        ] {
            assert_eq!(Task::decode(&task.encode()).unwrap().kind(), kind);
        }
        assert!(Task::decode(&task(Some(SERIES), Some(COMPARISON)).encode()).is_err());
    }

    #[test]
    fn an_early_window_is_not_on_the_schedule() {
        let mut window = task(Some(SERIES), None);
        assert!(window.is_scheduled_window());
        window.set_early_window(2);
        assert_eq!(window.early_window(), 2);
        assert!(!window.is_scheduled_window());

        let mut challenge = Task::example();
        challenge.set_early_window(2);
        assert_eq!(challenge, Task::example());
        assert!(!challenge.is_scheduled_window());
    }

    #[test]
    fn a_series_of_ratings_replays_nothing_and_takes_no_dataset() {
        let mut window = task(Some(SERIES), None);
        assert!(window.replays_requests() && window.accepts_datasets());
        window.statistics.extra.score = ScoreKind::Supplied;
        window.statistics.extra.supplied = Some(SuppliedScore {
            worst_micro: 0,
            best_micro: 1,
            description: "ratings".into(),
        });
        assert!(!window.replays_requests() && !window.accepts_datasets());
        // The supplied scores of a challenge belong to a dataset.
        window.recurrence = None;
        assert!(window.accepts_datasets());
    }
}
