//! Recurring windows: a feedback window repeats a task with the same name, author and parameters, each time
//! as a task record of its own with the next number.

use super::{Eligibility, Task, TaskError, range};
use crate::wire;

/// Shortest and longest time from the opening of one window to that of the next: a second to a year.
pub const PERIOD_MS: (u64, u64) = (1_000, 366 * 24 * 3600 * 1000);
/// Most windows of a series.
pub const WINDOWS_MAX: u32 = 10_000;

/// The slice that takes every request of a feedback window.
pub const FIELD_SLICE: &str = "field";

/// How a task comes again, and which served predictions its reports count.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Recurrence {
    /// From one opening to the next, in milliseconds; at least the window's length.
    pub period_ms: u64,
    /// How many windows there are in all.
    pub windows: u32,
    /// The rate, in millionths, at which served predictions are drawn for the field score.
    pub rate_ppm: u32,
    /// A window covers the requests served up to this long before it opens, so that their labels can arrive.
    pub label_delay_ms: u64,
    /// Whether later windows may measure newer releases of the same models.
    pub follows_releases: bool,
    /// The number of an early window in its series, from 1; 0 in any other window. See [`Task::is_early_window`].
    pub early_window: u32,
}

impl Task {
    /// Whether its reports can count a record that nobody labelled. Feedback windows have to, because what is served may stay
    /// without a truth; a task that does not recur needs a label for each record anyway.
    #[must_use]
    pub const fn counts_unlabelled(&self) -> bool {
        self.recurrence.is_none() || self.statistics.extra.missing_views
    }

    /// Most windows of its series that one person may enter; `None`: as many as their budget allows.
    #[must_use]
    pub const fn windows_per_person(&self) -> Option<u32> {
        match (self.statistics.extra.windows_per_person, self.recurrence) {
            (0, None) => None,
            (0, Some(_)) => Some(1),
            (windows, _) => Some(windows),
        }
    }

    /// Whether it is a feedback window that reports the users' ratings of served responses. Those are its supplied scores.
    #[must_use]
    pub const fn reports_ratings(&self) -> bool {
        self.recurrence.is_some() && self.statistics.extra.supplied.is_some()
    }

    /// Whether it is the first window of a series that starts with history. That window takes the requests up to the middle of its own
    /// duration, companies may report to it at any time, and later windows do not inherit its `reports_expected`.
    #[must_use]
    pub const fn takes_history(&self) -> bool {
        self.statistics.extra.starts_with_history && self.window == 0 && !self.is_unscheduled()
    }

    /// Whether it is a window outside its series' schedule, which compares a parent and its new version, in that order, on datasets.
    /// It has the terms and the number of the scheduled window that its challenge names as previous.
    #[must_use]
    pub const fn is_version_window(&self) -> bool {
        self.statistics.extra.version_window != 0
    }

    /// Whether its series opens version windows. A series keeps its task version, so an earlier one opens none.
    #[must_use]
    pub fn has_version_windows(&self) -> bool {
        self.version.has_version_windows() && self.follows_releases() && self.accepts_datasets()
    }

    /// Its number among the early windows of its series, from 1; 0 for any other task.
    #[must_use]
    pub const fn early_window(&self) -> u32 {
        match self.recurrence {
            Some(series) => series.early_window,
            None => 0,
        }
    }

    /// Sets [`Self::early_window`]. Only a feedback window changes.
    pub fn set_early_window(&mut self, number: u32) {
        if let Some(series) = &mut self.recurrence {
            series.early_window = number;
        }
    }

    /// Whether it is a window outside its series' schedule, which the operator has opened for the datasets that are in no result yet.
    /// It has the terms and the number of the scheduled window that its challenge names as previous.
    #[must_use]
    pub const fn is_early_window(&self) -> bool {
        self.early_window() != 0
    }

    /// Whether the operator of its series can open early windows. A series keeps its task version, so an earlier one has none.
    #[must_use]
    pub fn has_early_windows(&self) -> bool {
        self.version.has_early_windows() && self.recurrence.is_some() && self.accepts_datasets()
    }

    /// Whether it is a version window or an early window. Neither takes traffic, or moves a scheduled window.
    #[must_use]
    pub const fn is_unscheduled(&self) -> bool {
        self.is_version_window() || self.is_early_window()
    }

    /// When window 0 of its series opens, which is the same for all scheduled windows; `None` for any other task.
    #[must_use]
    pub fn schedule_starts_at_ms(&self) -> Option<u64> {
        let series = self.recurrence.filter(|_| !self.is_unscheduled())?;
        Some(
            self.opens_at_ms
                .saturating_sub(series.period_ms.saturating_mul(self.window)),
        )
    }

    /// Whether it is a feedback window that closes once every eligible company has reported. That needs a known set of companies, and a
    /// first window with history is open while its companies are still being admitted or invited.
    #[must_use]
    pub const fn closes_when_complete(&self) -> bool {
        self.version.has_early_windows()
            && self.recurrence.is_some()
            && match self.eligibility {
                Eligibility::List(_) => true,
                Eligibility::EndorsedBy(_) | Eligibility::Invited(_) => !self.takes_history(),
                Eligibility::Open | Eligibility::Members => false,
            }
    }

    /// The name of its challenge as a window of a series.
    #[must_use]
    pub fn window_name(&self) -> String {
        match (self.statistics.extra.version_window, self.window) {
            _ if self.is_early_window() => format!("{}-e{}", self.name, self.early_window()),
            (0, 0) => self.name.clone(),
            (0, window) => format!("{}-w{window}", self.name),
            (number, _) => self.version_window_name(number),
        }
    }

    /// The name of a version window of its series.
    #[must_use]
    pub fn version_window_name(&self, number: u32) -> String {
        format!("{}-v{number}", self.name)
    }

    /// When the last window of its series closes; for a task that does not recur, when it closes itself.
    #[must_use]
    pub fn series_closes_at_ms(&self) -> u64 {
        let later_ms = self.recurrence.map_or(0, |series| {
            let later = u64::from(series.windows).saturating_sub(self.window.saturating_add(1));
            later.saturating_mul(series.period_ms)
        });
        self.closes_at_ms.saturating_add(later_ms)
    }

    pub(super) fn check_unscheduled(&self) -> Result<(), TaskError> {
        if self.is_early_window() && (self.is_version_window() || !self.has_early_windows()) {
            return Err(TaskError::Needs {
                what: "datasets in an early window",
                needs: "a feedback series of releases with task version 13, and no version window's number",
            });
        }
        if self.is_version_window() && !(self.has_version_windows() && self.statistics.releases.len() == 2) {
            return Err(TaskError::Needs {
                what: "a new version beside its parent",
                needs: "exactly two releases, in a feedback series that follows releases",
            });
        }
        Ok(())
    }

    /// A default label and a label check belong to a series that is scored against classes or numbers, and exclude each other.
    pub(super) fn check_labels(&self) -> Result<(), TaskError> {
        let extra = &self.statistics.extra;
        let has_labels = self.recurrence.is_some() && extra.supplied.is_none() && extra.structure().is_none();
        let waits = self.recurrence.is_some_and(|series| series.label_delay_ms > 0);
        let is_multi_label = extra.ranking.as_ref().is_some_and(|ranking| ranking.multi_label);
        let (what, needs) = match &extra.default_label {
            Some(_) if !waits => ("a default label", "a feedback series with a label delay"),
            Some(label) if !extra.classes.contains(label) || is_multi_label => {
                ("a default label", "mutually exclusive classes that include it")
            }
            Some(_) if extra.checks_labels => ("a default label", "no label check"),
            None if extra.checks_labels && !has_labels => (
                "whether labels are a random sample",
                "a feedback series on classes or numbers",
            ),
            _ if extra.starts_with_history && (self.recurrence.is_none() || waits || extra.per_site) => (
                "the history of requests",
                "a feedback series without a label delay or results for each site",
            ),
            _ => return Ok(()),
        };
        Err(TaskError::Needs { what, needs })
    }
}

impl Recurrence {
    /// Checks every bound against the task it stands in.
    pub(super) fn check(&self, window: u64, length_ms: u64) -> Result<(), TaskError> {
        let least = PERIOD_MS.0.max(length_ms);
        range(
            "the period of the windows in milliseconds",
            least,
            PERIOD_MS.1,
            self.period_ms,
        )?;
        range(
            "the number of windows",
            1,
            u64::from(WINDOWS_MAX),
            u64::from(self.windows),
        )?;
        range(
            "the label delay in milliseconds",
            0,
            PERIOD_MS.1,
            self.label_delay_ms,
        )?;
        range("the window's number", 0, u64::from(self.windows) - 1, window)?;
        range(
            "the sampling rate (in millionths)",
            1,
            1_000_000,
            u64::from(self.rate_ppm),
        )
    }

    pub(super) fn from_wire(wire: &wire::Recurrence) -> Self {
        Self {
            period_ms: wire.period_ms,
            windows: wire.windows,
            rate_ppm: wire.rate_ppm,
            label_delay_ms: wire.label_delay_ms,
            follows_releases: wire.follows_releases,
            early_window: wire.early_window,
        }
    }

    pub(super) fn to_wire(self) -> wire::Recurrence {
        wire::Recurrence {
            period_ms: self.period_ms,
            windows: self.windows,
            rate_ppm: self.rate_ppm,
            label_delay_ms: self.label_delay_ms,
            follows_releases: self.follows_releases,
            early_window: self.early_window,
        }
    }
}
