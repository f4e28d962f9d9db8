//! Timestamps the core's inputs, and detects steps of the wall clock.

use fieldmark_node_core::io::Input;
use std::sync::LazyLock;
use std::time::Instant;

use crate::home::now_ms;

/// Largest difference between two readings that is not a step.
const DRIFT_MS_MAX: u64 = 1000;
/// A reading that took longer is repeated, because a pause between the two clocks would look like a step.
const READING_MS_MAX: i64 = 100;

/// The wall clock, compared with the monotonic clock. A suspension counts as a step.
#[derive(Debug, Default)]
pub(super) struct Clock {
    /// Wall clock minus monotonic time, at the previous reading.
    offset_ms: Option<i64>,
}

impl Clock {
    /// Appends an input with the current time, after [`Input::ClockStepped`] if the clock was stepped.
    pub(super) fn push(&mut self, group: &mut Vec<(u64, Input)>, input: Input) {
        let (wall_ms, monotonic_ms) = read();
        if let Some(by_ms) = self.step(wall_ms, monotonic_ms) {
            group.push((wall_ms, Input::ClockStepped { by_ms }));
        }
        group.push((wall_ms, input));
    }

    fn step(&mut self, wall_ms: u64, monotonic_ms: i64) -> Option<i64> {
        let offset_ms = i64::try_from(wall_ms)
            .unwrap_or(i64::MAX)
            .saturating_sub(monotonic_ms);
        let by_ms = offset_ms.saturating_sub(self.offset_ms.replace(offset_ms)?);
        (by_ms.unsigned_abs() > DRIFT_MS_MAX).then_some(by_ms)
    }
}

/// The wall clock and the monotonic time.
fn read() -> (u64, i64) {
    loop {
        let monotonic_ms = elapsed_ms();
        let wall_ms = now_ms();
        if elapsed_ms() - monotonic_ms <= READING_MS_MAX {
            return (wall_ms, monotonic_ms);
        }
    }
}

fn elapsed_ms() -> i64 {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    i64::try_from(START.elapsed().as_millis()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::Clock;

    #[test]
    fn a_step_in_either_direction_is_reported_once() {
        let mut clock = Clock::default();
        assert_eq!(clock.step(50_000, 0), None);
        assert_eq!(clock.step(61_000, 10_000), None);
        assert_eq!(clock.step(70_000, 11_000), Some(8000));
        assert_eq!(clock.step(71_000, 12_000), None);
        assert_eq!(clock.step(64_000, 13_000), Some(-8000));
    }
}
