//! What the version of a stored task, campaign or release means.
//!
//! Every new task has [`TaskVersion::CURRENT`]. Earlier ones stay readable, because results, proofs and budgets depend on them. This
//! module turns their numbers into named facts, and no other compares versions; `cargo xtask layers` checks that.

use std::fmt;

use crate::task::{Extra, LossEncoding, Statistic, Task, TaskError};

/// The set of rules under which a task was signed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TaskVersion(u32);

impl fmt::Display for TaskVersion {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(formatter)
    }
}

impl TaskVersion {
    /// The version of every new task.
    pub const CURRENT: Self = Self(13);

    /// The version in a record. Only decoders and tests make one that is not current.
    #[must_use]
    pub const fn stored(number: u32) -> Self {
        Self(number)
    }

    pub(crate) const fn to_wire(self) -> u32 {
        self.0
    }

    /// Whether the noise of a feedback window covers one request in the place of another.
    pub(crate) const fn covers_exchange(self) -> bool {
        self.0 >= 3
    }

    /// Whether each round of a campaign has its own noise, bound and grid, and its shares are blobs. The noise of the comparison then
    /// also covers one record in the place of another.
    #[must_use]
    pub const fn has_planned_rounds(self) -> bool {
        self.0 >= 8
    }

    /// Whether the result of a campaign has a card of its own, and not that of its base.
    #[must_use]
    pub const fn has_result_cards(self) -> bool {
        self.0 >= 9
    }

    /// Whether a leaderboard notes that its metric compares records of different companies. Proofs depend on its text.
    #[must_use]
    pub const fn notes_pooled_order(self) -> bool {
        self.0 >= 11
    }

    /// Whether a series can open version windows.
    pub(crate) const fn has_version_windows(self) -> bool {
        self.0 >= 12
    }

    /// Whether a series can open early windows and close complete ones, and must mark a window that leaves its schedule.
    #[must_use]
    pub const fn has_early_windows(self) -> bool {
        self.0 >= 13
    }

    /// Whether the selection of an improvement campaign tests findings, and is the next version's result.
    #[must_use]
    pub const fn has_public_selection(self) -> bool {
        self.0 >= 13
    }
}

impl Task {
    /// Whether it is scored by rules that are known to be wrong. It is still shown, verified and charged after a restore, but no node
    /// reports to it or continues its series.
    #[must_use]
    pub fn is_retired(&self) -> bool {
        let extra = &self.statistics.extra;
        let has_earlier_conditions =
            !extra.conditions.is_empty() && extra.conditions.loss == LossEncoding::Released;
        let is_earlier_campaign = self.training.is_some() && self.version != TaskVersion::CURRENT;
        extra.has_earlier_labels || has_earlier_conditions || is_earlier_campaign
    }

    /// Why a retired task gets no report and no successor.
    #[must_use]
    pub fn retirement(&self) -> Option<String> {
        let name = &self.name;
        self.is_retired()
            .then(|| format!("'{name}' is retired, because its earlier rules can give wrong scores"))
    }

    /// Refuses a version that is unknown, or that did not have what the task uses.
    pub(crate) fn check_version(&self) -> Result<(), TaskError> {
        let (found, newest) = (self.version.0, TaskVersion::CURRENT.0);
        let waits = |series: &crate::task::Recurrence| series.label_delay_ms != 0 || series.follows_releases;
        let uses = [
            (self.is_selection(), 12),
            (self.recurrence.as_ref().is_some_and(waits), 6),
            (self.training.is_some(), 4),
        ];
        let of_task = uses
            .into_iter()
            .find_map(|(is_used, since)| is_used.then_some(since));
        let least = first_version(&self.statistics.extra).max(of_task.unwrap_or(1));
        match (least..=newest).contains(&found) {
            true => Ok(()),
            false => Err(TaskError::Range {
                what: "the protocol version",
                min: least.into(),
                max: newest.into(),
                found: found.into(),
            }),
        }
    }
}

/// Refuses a version that is newer than this program. That comes first, because such a task may have fields that it cannot read.
pub(crate) fn check_known(found: u32) -> Result<(), TaskError> {
    match (1..=TaskVersion::CURRENT.0).contains(&found) {
        true => Ok(()),
        false => Err(TaskError::Version { found }),
    }
}

/// The version that introduced the newest of these choices.
fn first_version(extra: &Extra) -> u32 {
    let has = |statistic| extra.collected.contains(&statistic);
    let has_limits = extra.text_bytes_max != 0 || extra.pixels_max != 0;
    let has_own_scores = !extra.external.is_empty() || extra.prompt.is_some() || extra.supplied.is_some();
    let has_metric = extra.ranking.is_some() || extra.contract.is_some() || extra.threshold_micro != 0;
    let has_columns = extra.conditions.loss != LossEncoding::Released;
    let uses = [
        (
            extra.counts_omissions() || !extra.conditions.entity_types.is_empty(),
            13,
        ),
        (
            extra.version_window != 0 || extra.plans_by_size || has_columns,
            12,
        ),
        (extra.proves_totals(), 11),
        (
            extra.per_person || extra.scores_logs() || extra.structure().is_some(),
            10,
        ),
        (has_metric || has(Statistic::Unlabelled), 9),
        (has_own_scores || has_limits || has(Statistic::Failures), 6),
    ];
    let first = uses
        .into_iter()
        .find_map(|(is_used, since)| is_used.then_some(since));
    first.unwrap_or(1)
}

/// What a release's other fields do not tell about its outputs. Earlier releases stored the least task version that measures them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ReleaseMark(pub(crate) u32);

impl ReleaseMark {
    /// The mark of a new release.
    #[must_use]
    pub const fn new(tokenizes_pairs: bool, is_multi_label: bool) -> Self {
        match (tokenizes_pairs, is_multi_label) {
            (true, _) => Self(13),
            (false, true) => Self(5),
            (false, false) => Self(0),
        }
    }

    /// Whether its tokenizer compares the whole lengths of a pair's texts, as transformers does. If both exceed the limit, an earlier
    /// release may give the odd token to the shorter one.
    #[must_use]
    pub const fn compares_whole_pairs(self) -> bool {
        self.0 >= 13
    }

    /// Whether several of its labels may hold at once.
    #[must_use]
    pub const fn may_be_multi_label(self) -> bool {
        self.0 > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::task::{ScoreKind, SuppliedScore};

    #[test]
    fn a_task_on_classes_is_retired_by_its_rules_and_still_decodes() {
        assert_eq!(Task::example().retirement(), None);
        for number in [1, 12, 13] {
            let task = Task::example().of_earlier_rules(number);
            assert_eq!(Task::decode(&task.encode()).unwrap(), task);
            assert!(task.retirement().unwrap().starts_with("'field' is retired"));
        }
    }

    #[test]
    fn an_earlier_task_with_its_own_scores_continues() {
        let mut task = Task::example();
        task.statistics.extra.score = ScoreKind::Supplied;
        task.statistics.extra.supplied = Some(SuppliedScore {
            worst_micro: 0,
            best_micro: 1,
            description: "ratings".into(),
        });
        task.version = TaskVersion::stored(6);
        assert!(!Task::decode(&task.encode()).unwrap().is_retired());
        task.version = TaskVersion::stored(5);
        assert!(Task::decode(&task.encode()).is_err());
    }
}
