//! When the windows of a series open, and which requests they take. Any of its tasks tells, because only time passes between them.

use fieldmark_protocol::RecordId;
use fieldmark_protocol::task::{FIELD_SLICE, SKEW_MS, Task};
use fieldmark_results::traffic::ServedModel;

use super::Enrolment;
use crate::served::{Entry, Prediction};

/// The most bytes of inputs that are stored for the windows of one series together.
pub const SERIES_BYTES_MAX: u64 = 2 << 30;
/// How much of a window without a label delay passes before its reports are made, in percent.
const LABELLING_PERCENT: u64 = 75;

/// A series that this node reports to.
#[derive(Debug)]
pub(crate) struct Series {
    pub(super) dataset: String,
    /// Names of the models whose traffic it takes; if there are none, it takes that of `release`.
    traffic: Vec<String>,
    release: RecordId,
    slices: Vec<String>,
    since_ms: u64,
    pub(crate) rate_ppm: u32,
    /// The most requests of one window.
    pub(crate) records_max: u32,
    /// The largest input that a window stores.
    pub(crate) input_bytes_max: u64,
    windows: u32,
    first_opens_at_ms: u64,
    period_ms: u64,
    length_ms: u64,
    label_delay_ms: u64,
}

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

    /// The window that a request is for, if the series takes it.
    pub(crate) fn window_of(&self, model: &ServedModel, request: &Prediction) -> Option<Entry> {
        let is_of_model = match self.traffic.as_slice() {
            [] => model.id == self.release,
            names => names.contains(&model.name),
        };
        let has_slice = self
            .slices
            .iter()
            .any(|slice| is_in(slice, request.slice.as_deref()));
        let (window, opens_at_ms) = self.next(request.at_ms)?;
        (is_of_model && has_slice && request.at_ms >= self.since_ms).then(|| Entry {
            dataset: self.dataset.clone(),
            window,
            closes_at_ms: opens_at_ms.saturating_add(self.length_ms),
            too_large: false,
        })
    }

    /// The number and opening time of the window that covers a time: the first to open after its label delay.
    pub(super) fn next(&self, at_ms: u64) -> Option<(u64, u64)> {
        let window = match at_ms
            .saturating_add(self.label_delay_ms)
            .checked_sub(self.first_opens_at_ms)
        {
            None => 0,
            Some(passed) => passed.checked_div(self.period_ms)?.saturating_add(1),
        };
        let opens_at_ms = window
            .saturating_mul(self.period_ms)
            .saturating_add(self.first_opens_at_ms);
        (window < u64::from(self.windows)).then_some((window, opens_at_ms))
    }
}

/// Whether a request with this slice is in a slice of a series. Every request is in `field`, and case does not matter.
#[must_use]
pub fn is_in(slice: &str, of_request: Option<&str>) -> bool {
    slice == FIELD_SLICE || of_request.is_some_and(|own| own.eq_ignore_ascii_case(slice))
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
