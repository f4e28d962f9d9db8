//! What a series can show, from its public parameters: the leaderboard's own arithmetic on an assumed, noiseless result.

use std::convert::Infallible;

use fieldmark_api::challenges::{ChallengeSpec, RunTime};
use fieldmark_api::feedback::{Forecast, ForecastTraffic, SmallerReports};
use fieldmark_api::releases::TensorRow;
use fieldmark_fl::cast::to_u32;
use fieldmark_fl::privacy::{self, Delta};
use fieldmark_fl::rehearsal::{Assumed, Expected, least};
use fieldmark_protocol::task::{Eligibility, FIELD_SLICE, Task, TaskKind};

use crate::served::entry;
use crate::specs::challenges::{Draft, per_person, ranking, recurrence};

/// The upper end of the search for the number of requests that shows a score.
const REQUESTS_MAX: u64 = 1 << 32;
/// The default `records_max` of a series whose models are slow, or were not timed.
pub const RECORDS_DEFAULT: u32 = 1_000;
/// The defaults for faster models.
const RECORDS_STEPS: [u32; 4] = [2_000, 3_000, 5_000, 10_000];
/// The time within which a report should leave.
const REPORT_SECONDS: f64 = 60.0;
/// The worst case that is accepted if the send time follows the sizes of texts. A dataset of single sentences takes about a
/// twentieth of it, because they have a tenth of the tokens and need no second sample for a label check.
const LONGEST_TEXTS_SECONDS: f64 = 45.0 * 60.0;
/// A report must still fit its window on a machine that is so many times slower.
const SLOWDOWN_MAX: f64 = 5.0;
/// The room that a stored request keeps for its strings.
const TEXT_BYTES: u64 = 64 << 10;

/// A company's traffic in one period, as far as it is known.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Traffic {
    /// Default: enough to fill a window.
    pub requests: Option<u64>,
    /// The fraction that gets a label or rating in time. Default: 1.
    pub label_rate: Option<f64>,
    /// The size of one input. Default: 0.
    pub input_bytes: Option<u64>,
}

impl Traffic {
    /// What a specification assumes.
    #[must_use]
    pub fn of(spec: &ChallengeSpec) -> Self {
        spec.feedback.as_ref().map_or_else(Self::default, |series| Self {
            requests: series.requests,
            label_rate: series.label_rate,
            input_bytes: series.input_bytes,
        })
    }

    /// The forecast if every company has this traffic. `None` for an invalid task.
    #[must_use]
    pub fn forecast(&self, task: &Task, now_ms: u64) -> Option<Forecast> {
        let recurrence = match task.kind() {
            TaskKind::Feedback(recurrence) => recurrence,
            TaskKind::Challenge | TaskKind::Campaign(_) => return None,
        };
        let records_max = task.statistics.records_max;
        let input_bytes_max = super::series::input_bytes_max(&recurrence, records_max);
        let candidates_max = entry::places(records_max, input_bytes_max, self.input_bytes.unwrap_or(0));
        let sampled = |requests: u64| {
            u32::try_from(requests.saturating_mul(recurrence.rate_ppm.into()) / 1_000_000).ok()
        };
        let traffic = ForecastTraffic {
            label_rate: (self.label_rate)
                .filter(|_| task.statistics.extra.default_label.is_none())
                .unwrap_or(1.0),
            candidates: self
                .requests
                .and_then(sampled)
                .unwrap_or(u32::MAX)
                .min(candidates_max),
            candidates_max,
        };
        let labelled = to_u32((f64::from(traffic.candidates) * traffic.label_rate).round());
        Some(Forecast {
            traffic: (*self != Self::default()).then_some(traffic),
            ..forecast(task, labelled.min(records_max), now_ms)?
        })
    }
}

/// The default `records_max` of a series that takes this `time` with its current one. A window's storage is shared among its
/// records, so each must keep room for the models' `inputs`.
#[must_use]
pub fn records_allowed(spec: &ChallengeSpec, time: &RunTime, inputs: &[TensorRow]) -> u32 {
    // The requests of a structured kind have many passages, or a recording.
    let Some(series) = spec.feedback.as_ref().filter(|_| Draft(spec).kind().is_none()) else {
        return spec.records_max;
    };
    let are_texts = inputs.iter().all(|input| input.datatype == "BYTES");
    let is_sooner = are_texts && time.noisy_send_time && spec.text_bytes_max.is_none();
    let seconds_max = if is_sooner {
        LONGEST_TEXTS_SECONDS
    } else {
        REPORT_SECONDS
    };
    // A dynamic size has no bound.
    let bytes = |input: &TensorRow| {
        let sizes = input
            .shape
            .iter()
            .skip(1)
            .map(|size| u64::try_from(*size).unwrap_or(u64::MAX));
        sizes.fold(size_of::<f64>() as u64, u64::saturating_mul)
    };
    let input_bytes = inputs.iter().map(bytes).fold(TEXT_BYTES, u64::saturating_add);
    let input_bytes = input_bytes.max(series.input_bytes.unwrap_or(0));
    let fits = |records: &u32| {
        let seconds = time.seconds * f64::from(*records) / f64::from(spec.records_max);
        seconds <= seconds_max.min(time.available_seconds / SLOWDOWN_MAX)
            && input_bytes <= super::series::input_bytes_max(&recurrence(series), *records)
    };
    RECORDS_STEPS.into_iter().rfind(fits).unwrap_or(spec.records_max)
}

/// The forecast for reports with this many labelled requests, spread evenly over the slices. `None` for an invalid task.
#[must_use]
pub fn forecast(task: &Task, records: u32, now_ms: u64) -> Option<Forecast> {
    let recurrence = match task.kind() {
        TaskKind::Feedback(recurrence) => recurrence,
        TaskKind::Challenge | TaskKind::Campaign(_) => return None,
    };
    let extra = &task.statistics.extra;
    let listed = match &task.eligibility {
        Eligibility::List(list) => u32::try_from(list.len()).ok(),
        _ => None,
    };
    let most = Some(task.reports_expected)
        .filter(|expected| *expected > 0 && !task.takes_history())
        .or(listed);
    // A first window waits for the expected reports, although later windows take any number.
    let fewest = u32::try_from(task.reports_needed())
        .ok()?
        .max(task.reports_expected);
    let reports = most.unwrap_or(fewest);
    let rehearsed = ranking::one_record(task)?;
    let named = task
        .statistics
        .slices
        .iter()
        .filter(|slice| *slice != FIELD_SLICE);
    let slices = named.count().max(1) as f64;
    let half_width = |requests: u64| {
        let expected = rehearsed.expect_more(requests as f64 / slices, 1.0).ok()?;
        Some(expected.slice).filter(|width| !Expected::is_hidden(*width))
    };
    let Ok(needed) = least::<Infallible>(REQUESTS_MAX, |requests| Ok(half_width(requests).is_some()));
    let sensitivity = rehearsed.schema.l2_exchange_squared();
    let delta = Delta::new(task.privacy.delta()).ok()?;
    let is_still_open = task.takes_history() && now_ms < super::covers_until_ms(task);
    let passed = now_ms
        .saturating_add(recurrence.label_delay_ms)
        .checked_sub(task.opens_at_ms)
        .filter(|_| !is_still_open);
    let passed = task
        .window
        .saturating_add(passed.map_or(0, |ms| ms / recurrence.period_ms.max(1) + 1));
    Some(Forecast {
        reports,
        may_have_more: most.is_none(),
        records,
        half_width: half_width(u64::from(reports) * u64::from(records)),
        records_needed: needed.unwrap_or(REQUESTS_MAX),
        assumptions: extra
            .ranking
            .is_some()
            .then(|| ranking::assumptions(extra, &Assumed::default())),
        delta: task.privacy.delta(),
        per_person: per_person(task),
        has_ratings: task.reports_ratings(),
        traffic: None,
        smaller: (records > RECORDS_DEFAULT).then(|| SmallerReports {
            records: RECORDS_DEFAULT,
            half_width: half_width(u64::from(reports) * u64::from(RECORDS_DEFAULT)),
        }),
        epsilon: match task.covers_exchange() {
            true => task.privacy.epsilon(),
            false => privacy::epsilon_at(sensitivity, task.privacy.sigma_squared, delta),
        },
        windows: recurrence
            .windows
            .saturating_sub(u32::try_from(passed).unwrap_or(u32::MAX)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::specs::spec_file::Spec as _;

    #[test]
    fn the_default_report_grows_until_its_time_its_window_or_its_inputs_limit_it() {
        let allowed = |datatype: &str, seconds, available_seconds, size| {
            let spec = ChallengeSpec {
                records_max: RECORDS_DEFAULT,
                feedback: toml::from_str("period_seconds = 604800\nwindows = 52\nrate = 1.0").ok(),
                ..ChallengeSpec::example()
            };
            let time = RunTime {
                seconds,
                available_seconds,
                fits: true,
                noisy_send_time: datatype == "BYTES",
                pixels_max: None,
                models: Vec::new(),
            };
            let input = TensorRow {
                name: "x".to_owned(),
                datatype: datatype.to_owned(),
                shape: vec![-1, size],
            };
            records_allowed(&spec, &time, &[input])
        };
        assert_eq!(allowed("FP32", 3.0, 2e4, 500), 10_000);
        assert_eq!(allowed("FP32", 11.0, 2e4, 500), 5_000);
        assert_eq!(allowed("FP32", 600.0, 2e4, 500), 1_000);
        assert_eq!(allowed("BYTES", 600.0, 2e4, 1), 3_000);
        assert_eq!(allowed("FP32", 3.0, 10.0, 500), 1_000);
        assert_eq!(allowed("FP32", 3.0, 2e4, 3 * 224 * 224), 1_000);
        assert_eq!(allowed("FP32", 3.0, 2e4, -1), 1_000);
    }
}
