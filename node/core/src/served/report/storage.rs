//! The report's account of the disk: what is used, how long it lasts, and what was lost.

use fieldmark_api::traffic::TrafficStorage;

use crate::served::Keeping;
use crate::served::totals::Totals;
use crate::served::traffic::Usage;

const DAY_MS: u64 = 86_400_000;
/// The current rate is that of this period, which ends with the latest request.
const RECENT_MS: u64 = 7 * DAY_MS;

/// Storage against its limits, and what to do about traffic that was lost. `hours` are the totals of all models.
#[must_use]
pub fn storage(usage: &Usage, keeping: &Keeping, hours: &[&Totals]) -> TrafficStorage {
    let losses = [
        (
            usage.dropped,
            "samples dropped by servers, because their queue or the spool was full",
            "keep the node running, or lower the servers' feedback rate",
        ),
        (
            usage.duplicates,
            "requests counted as retries, because they repeated an id and its input on the same day",
            "give every request its own id",
        ),
        (
            usage.displaced,
            "requests deleted early, because the disk limit was reached",
            "raise serving.bytes_max in config.toml, or lower the servers' feedback rate",
        ),
        (
            usage.displaced_inputs,
            "inputs of unlabelled requests deleted early, because the disk limit was reached",
            "raise serving.bytes_max in config.toml to label or replay such requests",
        ),
        (
            usage.ambiguous,
            "early labels that went to the first of several predictions with their id",
            "log predictions before their labels, or state their time",
        ),
        (
            usage.recurring,
            "predictions left out of feedback series, because their id had been offered to a window before",
            "give every request its own id",
        ),
        (
            usage.without_person,
            "predictions left out of feedback series, because they name no person",
            "name the person of every request, or join again without a population",
        ),
        (
            usage.outside_population,
            "predictions left out of feedback series, because they name a person and their series is not in this node's population",
            "join again with the population",
        ),
        (
            usage.unmatched,
            "queued labels and ratings that matched no request when they arrived",
            "import them again while the node is running to list their ids",
        ),
    ];
    let losses = losses.into_iter().filter(|(count, ..)| *count > 0);
    let mut warnings: Vec<String> = losses
        .map(|(count, what, fix)| format!("{what}: {count}; {fix}"))
        .collect();
    if keeping.inputs_max == 0 {
        warnings.push("nothing is recorded, because serving.keep is 0 in config.toml".to_owned());
    }
    let (daily, limit) = (daily_bytes(hours), keeping.bytes_max as f64);
    TrafficStorage {
        capacity_days: daily.map(|(predictions, _)| limit / predictions),
        capacity_days_with_inputs: (daily.filter(|(_, inputs)| *inputs > 0.0))
            .map(|(predictions, inputs)| limit / (predictions + inputs)),
        bytes: usage.bytes,
        bytes_max: keeping.bytes_max,
        days: keeping.age_ms_max / DAY_MS,
        dropped: usage.dropped,
        duplicates: usage.duplicates,
        displaced: usage.displaced,
        unmatched: usage.unmatched,
        warnings,
    }
}

/// The bytes of predictions and of inputs that arrive in a day; `None` until two requests have different times.
fn daily_bytes(hours: &[&Totals]) -> Option<(f64, f64)> {
    let last_ms = hours
        .iter()
        .filter_map(|hour| hour.span_ms)
        .map(|(_, last)| last)
        .max()?;
    let (mut first_ms, mut predictions, mut inputs) = (last_ms, 0, 0);
    for hour in hours {
        if let Some((first, _)) = hour
            .span_ms
            .filter(|(first, _)| last_ms.saturating_sub(*first) < RECENT_MS)
        {
            (first_ms, predictions, inputs) = (
                first_ms.min(first),
                predictions + hour.bytes[0],
                inputs + hour.bytes[1],
            );
        } else {
            first_ms = last_ms.saturating_sub(RECENT_MS);
        }
    }
    let days = (last_ms - first_ms) as f64 / DAY_MS as f64;
    (days > 0.0).then(|| (predictions as f64 / days, inputs as f64 / days))
}
