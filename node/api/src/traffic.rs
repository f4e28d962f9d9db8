//! The local report on production traffic. It is exact, and never leaves the machine.

use std::collections::BTreeMap;

use fieldmark_protocol::RecordId;
use fieldmark_results::{Conclusion, Curves, MetricSummary, MetricValue, Sample};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::feedback::{CalibrationDrift, Served};

/// Query for the report.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct AskTraffic {
    /// Only this model, as `name` or `name@version`. Default: all models.
    pub model: Option<String>,
    /// The metric, such as `auroc`. It is also computed by period and slice.
    pub metric: Option<String>,
    /// The positive class.
    pub positive: Option<String>,
    /// The probability from which the positive class is predicted.
    #[param(value_type = Option<f64>)]
    pub threshold: Option<fieldmark_protocol::release::Threshold>,
    /// The types of entities or objects that count, separated by commas.
    pub types: Option<String>,
    /// The normaliser of transcripts.
    pub normaliser: Option<String>,
    /// Whether to include curves.
    pub curves: Option<bool>,
    /// The class of a request that has no label after `label_wait_seconds`, which it requires.
    pub default_label: Option<String>,
    /// Younger requests are not scored. It replaces the model's saved setting.
    pub label_wait_seconds: Option<u64>,
}

/// How long a model's labels take, and what it means that one is absent. This format is stored in data directories.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Labelling {
    /// The class of a request that has no label after the wait.
    pub default_label: Option<String>,
    /// Younger requests are not scored, whether or not they have a label.
    pub wait_seconds: u64,
}

/// The saved setting of all versions of a model, which reports, checks and alerts use.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SaveLabelling {
    /// The model's name.
    pub model: String,
    /// The setting; absent to remove it.
    pub labelling: Option<Labelling>,
}

/// The metrics that have no value, because the labels are not a random sample.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Unidentified {
    /// Their names.
    pub metrics: Vec<String>,
    /// How the labelled requests differ from the others, and what to do.
    pub reason: String,
}

/// Quality, coverage and drift of the served models.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct TrafficReport {
    /// Counts by release. No predictions are listed.
    #[serde(flatten)]
    pub served: Served,
    /// One entry for each version of a model, by name.
    pub models: Vec<ModelTraffic>,
    /// Storage of the traffic of all models.
    pub storage: TrafficStorage,
}

/// The stored requests to one version of a model.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ModelTraffic {
    /// ID of the Release record, or of the model's description if it is not a release.
    pub release: RecordId,
    /// `name@version`, or the name of an upstream model.
    pub name: String,
    /// All its requests.
    #[serde(flatten)]
    pub overall: TrafficScores,
    /// Present if requests name their person. Confidence intervals then treat a person's requests as dependent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub persons: Option<TrafficPersons>,
    /// The metrics of a classifier with labelled requests.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scoring: Option<MetricSummary>,
    /// The label wait and the default label that apply.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub labelling: Option<Labelling>,
    /// Present if the labels do not identify some metrics.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unidentified: Option<Unidentified>,
    /// Curves for the positive class, if they were requested.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub curves: Option<Curves>,
    /// The active alerts, as of the node's latest look.
    #[serde(default)]
    pub alerts: Vec<crate::alerts::Alert>,
    /// The notes of `conclusion`, then its warnings with the prefix `warning: `.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
    /// The description of the requests.
    #[serde(default)]
    pub sample: Sample,
    /// What the stored labels show, with findings and warnings.
    #[serde(default)]
    pub conclusion: Conclusion,
    /// Number of requests that are no longer stored, and remain only in the totals.
    #[serde(default)]
    pub evicted: u64,
    /// The latest comments on ratings, newest first; at most 10.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub comments: Vec<TrafficComment>,
    /// Whether the model responds with free text instead of classes.
    #[serde(default)]
    pub is_free_text: bool,
    /// Number of labels that are not a class of the model. They are not scored.
    #[serde(default)]
    pub unknown_labels: u64,
    /// Present if the latest accuracy is significantly below the earlier one.
    pub accuracy_drop: Option<TrafficDrop>,
    /// Present if the latest satisfaction is significantly below the earlier one.
    pub satisfaction_drop: Option<TrafficDrop>,
    /// Length of each period, in seconds.
    pub period_seconds: u64,
    /// The periods that have requests, oldest first; at most 32.
    pub periods: Vec<TrafficPeriod>,
    /// The 32 largest slices, largest first.
    pub slices: Vec<TrafficSlice>,
    /// The requests in all other slices, or in none; absent if there are no such requests or no slices.
    pub other_slices: Option<TrafficScores>,
    /// Whether the model's confidence still matches its accuracy.
    pub calibration: CalibrationDrift,
    /// Drift of the predicted classes and scores; absent for free text, and with too few requests.
    pub prediction_drift: Option<TrafficDrift>,
    /// Drift of the input columns; absent with too few requests whose inputs are stored.
    pub input_drift: Option<TrafficDrift>,
}

/// A comment on a rating.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct TrafficComment {
    /// The id of the request.
    pub id: String,
    /// When it was given, in Unix milliseconds.
    pub at_ms: u64,
    /// The rating, from 0 (worst) to 1 (best).
    pub satisfaction: f64,
    /// The comment.
    pub text: String,
}

/// Counts and scores of some requests. Each row of a batch counts as a request.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct TrafficScores {
    /// Number of requests.
    pub requests: u64,
    /// Number without a response. With a label, they count as incorrect.
    pub failed: u64,
    /// Number with a label, except those labelled in least-confident-first order.
    pub labelled: u64,
    /// Number with a rating.
    pub rated: u64,
    /// The fraction of requests that are labelled.
    pub coverage: f64,
    /// Accuracy on the labelled requests, if they identify it.
    pub accuracy: Option<TrafficEstimate>,
    /// Metrics by name: all for a model, the requested one for a period or slice.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub metrics: BTreeMap<String, MetricValue>,
    /// Mean rating, from 0 (worst) to 1 (best).
    pub satisfaction: Option<TrafficEstimate>,
}

/// Scores in which every person has the same weight, as on a leaderboard.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct TrafficPersons {
    /// Number of persons with stored requests; in a large store or after eviction, of those with a label or rating.
    pub count: u64,
    /// Number of requests without a person, which these scores leave out.
    pub requests_without_person: u64,
    /// The mean over persons of their accuracy.
    pub accuracy: Option<TrafficEstimate>,
    /// The mean over persons of their mean rating.
    pub satisfaction: Option<TrafficEstimate>,
    /// The requested metric, unless it is accuracy, on one random labelled request of each person.
    pub metric: Option<MetricValue>,
}

/// A mean with its 95% confidence interval.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct TrafficEstimate {
    /// The mean.
    pub value: f64,
    /// Lower bound.
    pub lo: f64,
    /// Upper bound.
    pub hi: f64,
}

/// A score of the latest requests whose confidence interval lies below that of all earlier ones.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct TrafficDrop {
    /// Start of the latest requests, in Unix milliseconds.
    pub since_ms: u64,
    /// The score before then.
    pub earlier: TrafficEstimate,
    /// The score since then.
    pub latest: TrafficEstimate,
}

/// The requests that were served in one period.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct TrafficPeriod {
    /// Its start, in Unix milliseconds.
    pub from_ms: u64,
    /// Its counts and scores.
    #[serde(flatten)]
    pub scores: TrafficScores,
}

/// The requests of one slice.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct TrafficSlice {
    /// Its name, in lower case.
    pub name: String,
    /// Its counts and scores.
    #[serde(flatten)]
    pub scores: TrafficScores,
}

/// The drift of one version of a model.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ModelDrift {
    /// `name@version`, or the name of an upstream model.
    pub name: String,
    /// Drift of the input columns; absent with too few requests whose inputs are stored.
    pub input_drift: Option<TrafficDrift>,
    /// Drift of the predicted classes and scores; absent for free text, and with too few requests.
    pub prediction_drift: Option<TrafficDrift>,
    /// The active drift alerts, as of the node's latest look.
    pub alerts: Vec<crate::alerts::Alert>,
}

/// A comparison of the latest requests with the earlier ones, including those to earlier versions.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct TrafficDrift {
    /// Number of requests in the sample that was tested.
    pub records: u64,
    /// The earliest change that the test can find, in Unix milliseconds.
    pub earliest_ms: u64,
    /// Whether any column has drifted.
    pub drifted: bool,
    /// The columns that have drifted, most significant first.
    pub columns: Vec<ColumnDrift>,
}

/// A significant, large and lasting change of an input column or a score.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ColumnDrift {
    /// The column's name, or one such as `predicted class`.
    pub name: String,
    /// Its name and the fraction that changed most significantly, in words.
    pub message: String,
    /// Estimated start of the change, in Unix milliseconds.
    pub since_ms: u64,
    /// That fraction before the change.
    pub earlier_fraction: f64,
    /// That fraction since the change.
    pub latest_fraction: f64,
}

/// Storage of the recorded traffic, and what could not be stored.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct TrafficStorage {
    /// Bytes that count towards the limit.
    pub bytes: u64,
    /// The limit, `serving.bytes_max`.
    pub bytes_max: u64,
    /// The retention period, `serving.days`.
    pub days: u64,
    /// How many days of predictions the limit holds at the rate of the last week of traffic.
    pub capacity_days: Option<f64>,
    /// The same with their inputs; absent if there are none.
    pub capacity_days_with_inputs: Option<f64>,
    /// Samples that servers dropped.
    pub dropped: u64,
    /// Requests that counted as retries, because they repeated an id and its input on the same day.
    pub duplicates: u64,
    /// Requests that the disk limit deleted early.
    pub displaced: u64,
    /// Queued labels and ratings that matched no request.
    pub unmatched: u64,
    /// What to do about each of these.
    pub warnings: Vec<String>,
}
