//! Alerts on a model's production traffic. They are exact and local, and go only to subscriptions that ask for them.

use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::release::Threshold;
use fieldmark_results::{MetricValue, Warning};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// What is monitored. A model version has at most one active alert for each.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum AlertSignal {
    /// Accuracy, recall or regression error on the labelled requests.
    Performance,
    /// The mean rating.
    Satisfaction,
    /// The distribution of predicted classes, probabilities or values.
    PredictionDrift,
    /// The distribution of each input column, or of the inputs' outlier scores.
    InputDrift,
    /// The fraction of requests without a response.
    Failures,
}

impl AlertSignal {
    /// Every signal.
    pub const ALL: [Self; 5] = [
        Self::Performance,
        Self::Satisfaction,
        Self::PredictionDrift,
        Self::InputDrift,
        Self::Failures,
    ];

    /// Its name in output and in hashes, which never changes.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Performance => "performance",
            Self::Satisfaction => "satisfaction",
            Self::PredictionDrift => "prediction-drift",
            Self::InputDrift => "input-drift",
            Self::Failures => "failures",
        }
    }
}

/// A significant change, as it was when it was detected. This format is stored in data directories.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Alert {
    /// ID of the event that announced it.
    pub id: ContentHash,
    /// `name@version`, or the name of a model without versions.
    pub model: String,
    /// What changed.
    pub signal: AlertSignal,
    /// The statistic and its change, in words.
    pub message: String,
    /// The statistic before the change, from 0 to 1.
    pub baseline: f64,
    /// The statistic since the change.
    pub value: f64,
    /// Estimated start of the change, in Unix milliseconds.
    pub since_ms: u64,
    /// Time of detection, in Unix milliseconds.
    pub raised_at_ms: u64,
    /// The columns or scores that have drifted. Empty for other signals, and for a change that was found in daily totals.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub columns: Vec<String>,
}

/// The alert that an event raises or ends.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AlertNews {
    /// Alert ID, which is the same in both events.
    pub id: ContentHash,
    /// What changed.
    pub signal: AlertSignal,
}

/// Request to check a model's traffic for alerts, or one metric against limits.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CheckTraffic {
    /// The model, as `name` or `name@version`.
    pub model: String,
    /// A metric such as `recall`, or `satisfaction`. It requires `min` or `max`.
    pub metric: Option<String>,
    /// The positive class.
    pub positive: Option<String>,
    /// The probability from which the positive class is predicted.
    #[schema(value_type = Option<f64>)]
    pub threshold: Option<Threshold>,
    /// The lowest acceptable value of the metric.
    pub min: Option<f64>,
    /// The highest acceptable value of the metric.
    pub max: Option<f64>,
    /// The metric covers this many seconds up to the latest prediction. Default: 30 days.
    pub last_seconds: Option<u64>,
    /// The data is stale if the latest prediction is older than this many seconds. Default: 7 days.
    pub max_age_seconds: Option<u64>,
    /// The class of a request that has no label after `label_wait_seconds`, which it requires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub default_label: Option<String>,
    /// Younger requests are not scored. It replaces the model's saved setting for this check.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub label_wait_seconds: Option<u64>,
}

/// The verdict of a check.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum CheckOutcome {
    /// No alert is active, or the metric is within its limits.
    Ok,
    /// An alert is active, or the metric is significantly outside its limits.
    Alert,
    /// There is too little data for a verdict, or the labels are not a random sample.
    InsufficientData,
    /// The latest prediction is too old.
    StaleData,
}

/// The result of a check.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct TrafficCheck {
    /// The version with the latest prediction.
    pub model: String,
    /// The verdict.
    pub outcome: CheckOutcome,
    /// The reason for it.
    pub message: String,
    /// Start of the hour of the latest prediction, in Unix milliseconds.
    pub latest_ms: u64,
    /// Active alerts of the versions in use.
    pub alerts: Vec<Alert>,
    /// The signals that have enough history to be tested.
    pub monitored: Vec<AlertSignal>,
    /// The requested metric.
    pub metric: Option<CheckedMetric>,
    /// Reasons to doubt the verdict.
    #[serde(default)]
    pub warnings: Vec<Warning>,
}

/// A metric over a recent period.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct CheckedMetric {
    /// Display name, with its class or its kind of average.
    pub label: String,
    /// Start of the period, in Unix milliseconds.
    pub since_ms: u64,
    /// Number of labelled requests in the period; for satisfaction, of rated ones.
    pub records: u64,
    /// Its value with the 95% confidence interval; absent if it is undefined, or if the labels do not identify it.
    pub estimate: Option<MetricValue>,
}
