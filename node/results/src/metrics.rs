//! Values and curves of the registry's metrics.

use fieldmark_protocol::release::Threshold;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::Compared;

/// Labels are imbalanced if at least this fraction of the records is in one class.
pub const IMBALANCED_MAJORITY: f64 = 0.8;

/// A model's curves for the positive class. Each point is `[x, y]`, from 0 to 1.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Curves {
    /// False positive rate and recall.
    pub roc: Vec<[f64; 2]>,
    /// Recall and precision.
    pub precision_recall: Vec<[f64; 2]>,
    /// Mean predicted probability and fraction of positive records; empty if the scores are not probabilities.
    pub calibration: Vec<[f64; 2]>,
}

/// `--metric`, `--positive` and `--threshold`, and the caps of a challenge on that metric.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MetricOptions {
    pub metric: Option<String>,
    pub positive: Option<String>,
    pub threshold: Option<Threshold>,
    /// The most that one record's error counts, in millionths.
    pub error_max_micro: Option<u64>,
    /// As how many rows a person's negative and positive rows count at most.
    pub person_rows: Option<[u32; 2]>,
}

/// The metrics that were computed, and their settings.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct MetricSummary {
    /// Name of the ranking metric; absent if it is accuracy or R² by default.
    pub ranked_by: Option<String>,
    /// The positive class. Without one, precision, recall, specificity and F1 are macro averages.
    pub positive: Option<String>,
    /// Why that class is positive, unless it was requested.
    pub positive_reason: Option<String>,
    /// The requested threshold.
    pub threshold: Option<f64>,
    /// Whether at least 80% of the records are in one of several classes.
    pub imbalanced: bool,
    /// Every metric that applies, in the order of display.
    pub metrics: Vec<MetricInfo>,
}

impl MetricSummary {
    /// The metric of this name.
    #[must_use]
    pub fn metric(&self, name: &str) -> Option<&MetricInfo> {
        self.metrics.iter().find(|metric| metric.name == name)
    }

    /// The requested metric.
    #[must_use]
    pub fn ranking(&self) -> Option<&MetricInfo> {
        self.metric(self.ranked_by.as_ref()?)
    }
}

/// A metric, and the comparison of models by it.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct MetricInfo {
    /// Its name for `--metric`.
    pub name: String,
    /// Display name, with its class or its kind of average.
    pub label: String,
    pub lower_is_better: bool,
    /// Whether it is displayed as a percentage.
    pub percentage: bool,
    /// Whether summaries show it beside the ranking metric.
    pub shown: bool,
    /// Whether comparisons assume the worst correlation between models, because the metric has no paired interval.
    pub conservative: bool,
    /// All pairs of models, for the ranking metric and those that are shown.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub comparisons: Vec<Compared>,
}

/// The value of a metric with its 95% confidence interval.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct MetricValue {
    pub value: f64,
    pub lo: f64,
    pub hi: f64,
}
