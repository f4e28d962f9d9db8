//! Timestamps the core's inputs, and detects steps of the wall clock.

use fieldmark_node_core::io::Input;
use rustix::time::{ClockId, clock_gettime};

use crate::home::now_ms;

/// Largest difference between two readings that is not a step.
const DRIFT_MS_MAX: u64 = 1000;
/// A reading that took longer is repeated, because a pause between the two clocks would look like a step.
const READING_MS_MAX: i64 = 100;

/// The wall clock, compared with the time since boot, which includes suspension.
#[derive(Debug, Default)]
pub(super) struct Clock {
    /// Wall clock minus time since boot, at the previous reading.
    offset_ms: Option<i64>,
}

impl Clock {
    /// Appends an input with the current time, after [`Input::ClockStepped`] if the clock was stepped.
    pub(super) fn push(&mut self, group: &mut Vec<(u64, Input)>, input: Input) {
        let (wall_ms, boot_ms) = read();
        if let Some(by_ms) = self.step(wall_ms, boot_ms) {
            group.push((wall_ms, Input::ClockStepped { by_ms }));
        }
        group.push((wall_ms, input));
    }

    fn step(&mut self, wall_ms: u64, boot_ms: i64) -> Option<i64> {
        let offset_ms = i64::try_from(wall_ms).unwrap_or(i64::MAX).saturating_sub(boot_ms);
        let by_ms = offset_ms.saturating_sub(self.offset_ms.replace(offset_ms)?);
        (by_ms.unsigned_abs() > DRIFT_MS_MAX).then_some(by_ms)
    }
}

/// The wall clock and the time since boot.
fn read() -> (u64, i64) {
    loop {
        let boot_ms = since_boot_ms();
        let wall_ms = now_ms();
        if since_boot_ms() - boot_ms <= READING_MS_MAX {
            return (wall_ms, boot_ms);
        }
    }
}

fn since_boot_ms() -> i64 {
    let time = clock_gettime(ClockId::Boottime);
    time.tv_sec * 1000 + time.tv_nsec / 1_000_000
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
