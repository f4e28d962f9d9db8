//! Numbers in JSON, where what is not finite is `null`, and in text.

use serde::{Deserialize, Deserializer};

use crate::{MetricInfo, MetricValue};

/// Reads `null` as a number without bound.
pub fn or_infinity<'de, D: Deserializer<'de>>(deserializer: D) -> Result<f64, D::Error> {
    Ok(Option::deserialize(deserializer)?.unwrap_or(f64::INFINITY))
}

/// Reads `null` as not a number.
pub fn as_nan<'de, D: Deserializer<'de>>(deserializer: D) -> Result<f64, D::Error> {
    Ok(Option::deserialize(deserializer)?.unwrap_or(f64::NAN))
}

/// Reads `null` as not a number, where nothing at all is `None`.
pub fn or_nan<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<f64>, D::Error> {
    Ok(Some(Option::deserialize(deserializer)?.unwrap_or(f64::NAN)))
}

/// A number with at most so many significant digits, without an exponent. Magnitudes below 10⁻⁹ become 0.
#[must_use]
pub fn significant(value: f64, digits: usize) -> String {
    let rounded: f64 = format!("{value:.*e}", digits.saturating_sub(1))
        .parse()
        .unwrap_or(value);
    if rounded.abs() < 1e-9 {
        "0".to_owned()
    } else {
        rounded.to_string()
    }
}

/// A value of a metric. Errors may be tiny in the unit of the data.
#[must_use]
pub fn number(metric: &MetricInfo, value: f64) -> String {
    match (metric.percentage, metric.lower_is_better) {
        (true, _) => format!("{:.1}%", 100.0 * value),
        (_, true) if value != 0.0 && value.abs() < 0.001 => format!("{value:.3e}"),
        (_, true) if value.abs() >= 1e4 => format!("{value:.0}"),
        (_, true) => format!("{value:.4}"),
        (_, false) => format!("{value:.3}"),
    }
}

/// `83.0% [70.1, 91.2]`, or a dash.
#[must_use]
pub fn estimate(metric: &MetricInfo, found: Option<&MetricValue>) -> String {
    let Some(found) = found else {
        return "–".to_owned();
    };
    let [lo, hi] = [found.lo, found.hi].map(|end| number(metric, end).replace('%', ""));
    format!("{} [{lo}, {hi}]", number(metric, found.value))
}
