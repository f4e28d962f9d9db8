//! When a report leaves. The time is fixed with the charge, before the first record is read, and covers what the work can
//! take whatever the records hold: neither whether nor when a report comes tells anything of them. A noisy time that is
//! paid for can replace it once the work is done.

use fieldmark_protocol::task::{SKEW_MS, Task, TaskKind};
use serde::{Deserialize, Serialize};

use super::Contribution;

/// What a report needs to reach the leader, in milliseconds.
const LAST_MS: u64 = 500;

/// The plan of one report, in milliseconds since 1970.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Schedule {
    /// When the budget was reserved.
    pub from_ms: u64,
    /// When the report leaves at the earliest. It drops to a noisy time when scoring ends, which models can influence, so
    /// whatever others can observe may only depend on whether it has passed.
    pub leaves_at_ms: u64,
    /// Whether no part of the report has left so far; not known in notes of old.
    pub held_back: bool,
}

impl Schedule {
    /// The plan for work that takes at most `work_ms`.
    ///
    /// # Errors
    /// Why the window is too short for it.
    pub(super) fn new(now: u64, work_ms: u64, task: &Task) -> Result<Self, String> {
        let leaves_at_ms = now.saturating_add(work_ms);
        if leaves_at_ms > latest(task) {
            let other_mode = match task.kind() {
                TaskKind::Campaign(_) => {
                    ". If the campaign trains a head and you trust its model, you can also leave it and join again in trusted mode"
                }
                TaskKind::Challenge | TaskKind::Feedback(_) => "",
            };
            return Err(match work_ms {
                0 => "the window is closed; nothing was charged".to_owned(),
                _ => format!(
                    "in isolated mode, a report for this task takes up to {} on this machine, but the window closes in {}; nothing \
                     was charged. That worst case must fit even if your dataset is small. Ask the operator for a longer window, or \
                     for lower limits on the number and size of records (`records_max`, `text_bytes_max`, `pixels_max`){other_mode}",
                    span(work_ms),
                    span(task.closes_at_ms.saturating_sub(now))
                ),
            });
        }
        Ok(Self {
            from_ms: now,
            leaves_at_ms,
            held_back: true,
        })
    }

    /// The plan with a noisy duration, once the work is done. `None` if that or its doubling is longer than the worst case.
    pub(super) fn shortened(self, now: u64, duration_ms: u64) -> Option<Self> {
        let leaves_at_ms = self.doubled_until(now, duration_ms);
        (leaves_at_ms <= self.leaves_at_ms).then_some(Self { leaves_at_ms, ..self })
    }

    /// The same plan, once the work is done.
    pub(super) fn done(self, now: u64, task: &Task) -> Self {
        let planned_ms = self.leaves_at_ms.saturating_sub(self.from_ms);
        let leaves_at_ms = self.doubled_until(now, planned_ms).min(latest(task));
        Self {
            leaves_at_ms: leaves_at_ms.max(self.leaves_at_ms),
            ..self
        }
    }

    /// When a duration ends. If this machine was slower, it doubles until it is enough, so that little can be read from it.
    fn doubled_until(self, now: u64, duration_ms: u64) -> u64 {
        let mut duration_ms = duration_ms.max(1);
        while self.from_ms.saturating_add(duration_ms) < now {
            duration_ms = duration_ms.saturating_mul(2);
        }
        self.from_ms.saturating_add(duration_ms)
    }
}

/// When the planned time of these contributions ends, and the next task may start.
pub fn free_at<'c>(contributions: impl IntoIterator<Item = &'c Contribution>) -> u64 {
    let active = contributions.into_iter().filter(|one| !one.state.ended());
    active.map(|one| one.schedule.leaves_at_ms).max().unwrap_or(0)
}

/// The milliseconds that the window has left for a report whose work starts at `now`.
#[must_use]
pub fn available_ms(task: &Task, now: u64) -> u64 {
    latest(task).saturating_sub(now.max(task.opens_at_ms))
}

/// When a report has to be on its way: a while before contributors stop.
fn latest(task: &Task) -> u64 {
    task.closes_at_ms.saturating_sub(SKEW_MS + LAST_MS)
}

/// A time in words, rounded up.
pub(super) fn span(ms: u64) -> String {
    match ms.div_ceil(1_000) {
        seconds @ 0..120 => format!("{seconds} s"),
        seconds @ 120..7_200 => format!("{} minutes", seconds.div_ceil(60)),
        seconds => format!("{} hours", seconds.div_ceil(3_600)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn window(length_ms: u64) -> Task {
        Task {
            opens_at_ms: 0,
            closes_at_ms: length_ms,
            ..Task::example()
        }
    }

    #[test]
    fn a_report_leaves_at_one_of_few_times() {
        let task = window(100_000);
        let plan = Schedule::new(10_000, 5_000, &task).unwrap();
        let left = |done| plan.done(done, &task).leaves_at_ms;
        assert_eq!([10_001, 12_000, 15_000].map(left), [15_000; 3]);
        assert_eq!([15_001, 20_000].map(left), [20_000; 2]);
        assert_eq!(left(20_001), 30_000);
        assert_eq!(left(95_500), latest(&task));
    }

    #[test]
    fn an_overrun_doubles_a_noisy_time_up_to_the_worst_case() {
        let plan = Schedule::new(10_000, 5_000, &window(100_000)).unwrap();
        let left = |done| plan.shortened(done, 1_000).map(|own| own.leaves_at_ms);
        assert_eq!([10_001, 11_000].map(left), [Some(11_000); 2]);
        assert_eq!([11_001, 12_000].map(left), [Some(12_000); 2]);
        assert_eq!([12_001, 14_000].map(left), [Some(14_000); 2]);
        assert_eq!([14_001, 16_000].map(left), [None; 2]);
    }

    #[test]
    fn work_that_does_not_fit_the_window_is_refused_with_both_times() {
        let error = Schedule::new(10_000, 3_600_000, &window(100_000)).unwrap_err();
        assert!(error.contains("60 minutes") && error.contains("90 s"), "{error}");
        assert!(
            error.contains("worst case") && error.contains("`records_max`"),
            "{error}"
        );
    }
}
