//! When the windows of a series open, and which requests they take. Any of its tasks tells, because only time passes between them.

use fieldmark_protocol::task::{SKEW_MS, Task};

use super::Enrolment;
pub(crate) use crate::served::entry::Series;
pub use crate::served::entry::is_in;

/// The most bytes of inputs that are stored for the windows of one series together.
pub const SERIES_BYTES_MAX: u64 = 2 << 30;
/// How much of a window without a label delay passes before its reports are made, in percent.
const LABELLING_PERCENT: u64 = 75;

impl Series {
    /// `None` for a task that does not recur.
    pub(crate) fn of(task: &Task, enrolment: &Enrolment) -> Option<Self> {
        let recurrence = task.recurrence?;
        let passed = recurrence.period_ms.saturating_mul(task.window);
        // One window fills, one is open, and others wait for labels.
        let holding = 2 + recurrence.label_delay_ms.div_ceil(recurrence.period_ms.max(1));
        Some(Self {
            dataset: enrolment.dataset.clone(),
            traffic: enrolment.traffic.clone(),
            release: enrolment.release,
            slices: task.statistics.slices.clone(),
            since_ms: enrolment.since_ms,
            rate_ppm: recurrence.rate_ppm,
            records_max: task.statistics.records_max,
            input_bytes_max: SERIES_BYTES_MAX / holding / u64::from(task.statistics.records_max.max(1)),
            windows: recurrence.windows,
            first_opens_at_ms: task.opens_at_ms.saturating_sub(passed),
            period_ms: recurrence.period_ms,
            length_ms: task.closes_at_ms.saturating_sub(task.opens_at_ms),
            label_delay_ms: recurrence.label_delay_ms,
        })
    }
}

/// The time up to which a window covers requests.
#[must_use]
pub fn covers_until_ms(task: &Task) -> u64 {
    let delay = task.recurrence.map_or(0, |recurrence| recurrence.label_delay_ms);
    task.opens_at_ms.saturating_sub(delay)
}

/// When a company makes its report: once the labels have had their time.
#[must_use]
pub fn reports_at_ms(task: &Task) -> u64 {
    if covers_until_ms(task) < task.opens_at_ms {
        return task.opens_at_ms;
    }
    let length = task.closes_at_ms.saturating_sub(task.opens_at_ms);
    let labelling = (length / 100).saturating_mul(LABELLING_PERCENT);
    task.opens_at_ms
        .saturating_add(labelling.min(length.saturating_sub(3 * SKEW_MS)))
}
