//! The largest image of a task. It follows from the task's terms, so it is the same at every company, whenever that joins.

use super::{PIXELS_DEFAULT, Task};

/// The most pixels of an image if a window is too short for the default.
const SHORT_WINDOW_PIXELS: [u32; 2] = [512 * 512, 128 * 128];
/// A task that states no size has the default one from this length of its window.
const SHORT_WINDOW_MS: u64 = 300_000;

impl Task {
    /// The most pixels of its images.
    #[must_use]
    pub fn planned_pixels(&self) -> u32 {
        match self.statistics.extra.pixels_max {
            0 if self.closes_at_ms.saturating_sub(self.opens_at_ms) >= SHORT_WINDOW_MS => PIXELS_DEFAULT,
            0 => self.fitting_pixels(),
            stated => stated,
        }
    }

    /// States the size of its images, unless it does already.
    pub fn state_pixels(&mut self) {
        if self.statistics.extra.pixels_max == 0 {
            self.statistics.extra.pixels_max = self.fitting_pixels();
        }
    }

    /// The largest size at which all records can be decoded in half of the window. It assumes a limit of a microsecond for each pixel,
    /// about twice that of a 2 GHz core.
    fn fitting_pixels(&self) -> u32 {
        let half_us = self
            .closes_at_ms
            .saturating_sub(self.opens_at_ms)
            .saturating_mul(500);
        let record_us = half_us / u64::from(self.statistics.scored_max().max(1));
        let fits = |pixels: &u32| self.statistics.extra.plans_by_size || u64::from(*pixels) <= record_us;
        let [medium, small] = SHORT_WINDOW_PIXELS;
        [PIXELS_DEFAULT, medium].into_iter().find(fits).unwrap_or(small)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn task(records_max: u32, seconds: u64) -> Task {
        let mut task = Task::example().with_window(0, seconds * 1_000);
        task.statistics.records_max = records_max;
        task
    }

    #[test]
    fn the_terms_of_a_short_window_decide_its_image_size() {
        assert_eq!(
            [10, 22, 200].map(|records| task(records, 60).planned_pixels()),
            [PIXELS_DEFAULT, 512 * 512, 128 * 128]
        );
        assert_eq!(task(1_000, 3_600).planned_pixels(), PIXELS_DEFAULT);
        let mut short = task(200, 60);
        short.statistics.extra.plans_by_size = true;
        assert_eq!(short.planned_pixels(), PIXELS_DEFAULT);
    }

    #[test]
    fn a_new_task_states_the_size_that_fits_its_window() {
        for (mut task, stated, expected) in [
            (task(1_000, 86_400), 0, PIXELS_DEFAULT),
            (task(200, 300), 0, 512 * 512),
            (task(200, 300), 4_000_000, 4_000_000),
        ] {
            task.statistics.extra.pixels_max = stated;
            task.state_pixels();
            assert_eq!(task.statistics.extra.pixels_max, expected);
        }
    }
}
