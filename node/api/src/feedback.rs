//! Feedback from real use: what models answered, the truth about it, and the windows that it enters.

use std::collections::BTreeMap;

use fieldmark_protocol::{PublicKey, RecordId, ServedId};
use fieldmark_results::isolation::IsolationLevel;
pub use fieldmark_results::traffic::{Feedback, FeedbackOutcome, ServedModel};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::{IntoParams, ToSchema};

use crate::challenges::{JoinPreview, Mode, RunTime};

/// The order in which predictions are labelled.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum LabelOrder {
    /// Predictions sampled for the field score first, oldest first, followed by the rest.
    #[default]
    Field,
    /// Least confident first. For local use only: these labels are never included in a report.
    Uncertain,
}

/// Query for served predictions.
#[derive(Debug, Clone, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct AskServed {
    /// Filter by release, or by the name of a served model. Default: all.
    pub release: Option<String>,
    /// Sort order.
    #[serde(default)]
    #[param(inline)]
    pub order: LabelOrder,
    /// Maximum number of predictions to return. Default: 50.
    pub limit: Option<usize>,
}

/// Unlabelled predictions, and labelling counts.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Served {
    /// Unlabelled predictions, in the requested order.
    pub waiting: Vec<WaitingPrediction>,
    /// Counts by release.
    pub tallies: Vec<ReleaseTally>,
}

/// An unlabelled prediction with its possible labels.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct WaitingPrediction {
    /// The stored prediction.
    #[serde(flatten)]
    pub prediction: ServedPrediction,
    /// `name@version` of the release.
    pub name: String,
    /// The release's labels; empty if it generates free text.
    pub labels: Vec<String>,
    /// What the model predicts.
    #[serde(default)]
    pub output: fieldmark_results::traffic::ServedOutput,
    /// If the input is a row of a table, the name and value of each column. A missing value is empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub columns: Vec<[String; 2]>,
}

/// A served prediction.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ServedPrediction {
    /// Request ID that was returned with the prediction.
    pub request_id: ServedId,
    /// The release that made the prediction.
    pub release: RecordId,
    /// Time of the prediction, in Unix milliseconds.
    pub at_ms: u64,
    /// The predicted label or generated text.
    pub answer: String,
    /// Probability of each of the release's labels, in label order; empty for a language model.
    pub probabilities: Vec<f32>,
    /// The model input; absent if it was pruned or too large to store.
    pub input: Option<Value>,
    /// Bin of the release's reference distribution that contains the input's outlier score, if there is a reference.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outlying: Option<u16>,
    /// Sampling rate in effect when the prediction was served, in millionths.
    pub rate: u32,
    /// Whether the prediction was sampled for the field score.
    pub counted: bool,
    /// The feedback window that includes the prediction, if one had capacity.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub enters: Option<EntersWindow>,
    /// The ground truth, once provided.
    pub truth: Option<Truth>,
    /// Whether the prediction is correct; absent without a label, and if only a metric can compare the two.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub correct: Option<bool>,
    /// The caller's id of the request, for traffic that a server recorded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// Its row, from 0, if the request had several.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub row: Option<u16>,
    /// The slice that the caller named.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slice: Option<String>,
}

/// The feedback window that includes a prediction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct EntersWindow {
    /// The local dataset that represents the series.
    pub dataset: String,
    /// Window number.
    pub window: u64,
    /// Closing time, in Unix milliseconds. The input is kept until then.
    pub closes_at_ms: u64,
    /// Whether the input was too large to store, so that the prediction counts as unlabelled.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub too_large: bool,
}

/// The ground truth for a prediction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Truth {
    /// One of the release's labels or, for free text, the correct response. Empty if the response was only marked as incorrect.
    pub label: String,
    /// When the label was provided, in Unix milliseconds.
    pub at_ms: u64,
    /// Whether it was labelled in least-confident-first order, which excludes it from reports.
    pub local: bool,
}

/// Prediction counts for a release.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ReleaseTally {
    /// ID of the Release record.
    pub release: RecordId,
    /// The release, as `name@version`.
    pub name: String,
    /// The counts.
    #[serde(flatten)]
    pub tally: Tally,
    /// Calibration drift: whether the model's confidence still matches its accuracy.
    pub calibration: CalibrationDrift,
}

/// Counts of a release's served and labelled predictions.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Tally {
    /// Number of stored predictions.
    pub served: u64,
    /// Number sampled for the field score.
    pub counted: u64,
    /// Number sampled that have a reportable label.
    pub labelled: u64,
    /// Number sampled that have no label; they are reported as unlabelled.
    pub unlabelled: u64,
    /// Number of labelled predictions that are correct.
    pub correct: u64,
    /// Number of labels provided in least-confident-first order.
    pub local: u64,
}

/// Result of the calibration drift test.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct CalibrationDrift {
    /// Number of labelled predictions.
    pub records: u64,
    /// Expected calibration error.
    pub error: f64,
    /// Test statistic (sum of squared deviates); absent while there are too few records.
    pub statistic: Option<f64>,
    /// Critical value of the test.
    pub threshold: Option<f64>,
    /// Whether the statistic exceeds the threshold.
    pub drifted: bool,
}

/// Request to record the ground truth for a prediction.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct GiveTruth {
    /// Request ID that was returned with the prediction.
    pub request_id: ServedId,
    /// One of the release's labels or, for free text, the correct response.
    #[serde(default)]
    pub truth: String,
    /// Alternative to `truth`: whether the served prediction is correct. Only a free-text response can be marked incorrect
    /// without a label.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub right: Option<bool>,
    /// Whether it was labelled in least-confident-first order. Such labels are stored locally and never reported.
    #[serde(default)]
    pub local: bool,
}

/// Request to delete stored predictions.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ForgetServed {
    /// Delete all predictions served before this time, in Unix milliseconds.
    pub before_ms: u64,
}

/// Labels and ratings for recorded requests.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct GiveFeedback {
    /// They are applied in this order.
    pub items: Vec<Feedback>,
}

/// Request to erase recorded requests.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct EraseRequests {
    /// Their ids. Every row and every model of a request is erased.
    pub ids: Vec<String>,
}

/// Result of erasing requests.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ErasedRequests {
    /// Number of predictions erased, with their inputs, labels and ratings.
    pub forgotten: u64,
    /// The ids of which nothing was stored.
    pub unknown_ids: Vec<String>,
}

/// Result of deleting stored predictions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ForgottenServed {
    /// Number of predictions deleted.
    pub forgotten: u64,
}

/// The privacy budget for a release's served predictions.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct EnrolRelease {
    /// Upper bound on ε for everything that is ever released.
    pub epsilon: Option<f64>,
    /// δ of that guarantee.
    pub delta: Option<f64>,
    /// How the windows are scored. Default: isolated, unless the trust policy lists the authors of all models.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mode: Option<Mode>,
    /// Names of the served models whose traffic is reported. Default: the names of the series' models.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub traffic: Vec<String>,
    /// Only return the forecast.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
    /// Join even if no window can be expected to show a score.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
    /// Accepts that anyone may report, which joining needs if the series is open to anyone.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub open: bool,
    /// The population whose persons are charged. Default: the one that the series was joined with before, or the node's only
    /// one. Unless the series or the policy requires persons, requests count separately if the node has no population or most stored
    /// requests name no person. A series that has been charged that way moves only to a population that is named here.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub population: Option<String>,
    /// Count every request separately, even if it names a person and the node has a population.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_population: bool,
    /// The period of a new population's budget. Default: all time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub period: Option<crate::persons::Period>,
    /// A registered dataset to report instead of served requests, in isolated mode. `epsilon` then limits what its reports to the
    /// series cost together (default: 4), and the other fields about requests and budgets must be absent. A repeated join keeps every
    /// choice that it does not name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dataset: Option<String>,
    /// States that no earlier report to the series had the records of `dataset`, so that it is reported on the same releases again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub new_records: bool,
    /// Like `new_records`, unless the dataset's current generation has been reported. In a dry run, a changed file is taken to be refreshed with this option.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub new_budget: bool,
    /// Likewise.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub distinct_records: bool,
    /// How many version windows `dataset` enters in all. Each compares a new version with its parent, at the full cost. Default: 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version_windows: Option<u32>,
    /// A dataset or data source whose records overlap with the served requests, which then share its budget.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,
    /// The classes of each label, separated by `|`; none for a label that is not scored. Default: the map of
    /// an earlier join with this data, if it fits.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub label_map: BTreeMap<String, String>,
}

/// What to expect of a series, from its public parameters.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Forecast {
    /// Number of reports assumed: those expected or eligible, or else the minimum.
    pub reports: u32,
    /// Whether a window can have more reports than that.
    pub may_have_more: bool,
    /// Number of labelled requests assumed in each report.
    pub records: u32,
    /// Half-width of the 95% confidence interval of a slice's score at an accuracy of 0.8. Absent if the leaderboard would show
    /// "too few records".
    pub half_width: Option<f64>,
    /// With a ranking metric, what is assumed of the models. Scores and half-widths are then in the unit of that metric.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub assumptions: Option<String>,
    /// The fewest labelled requests, in all reports of a window together, with which every slice shows a score.
    pub records_needed: u64,
    /// ε that the whole series costs a request, which enters only one window; with `per_person`, ε of one window for a person.
    pub epsilon: f64,
    /// Present if the series requires one contribution per person.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub per_person: Option<crate::per_person::PerPerson>,
    /// Number of windows that are still to come, all of which that charge pays for.
    pub windows: u32,
    /// δ of that charge.
    #[serde(default)]
    pub delta: f64,
    /// Whether the series reports ratings, so that requests need a rating instead of a label.
    #[serde(default)]
    pub has_ratings: bool,
    /// The traffic from which `records` follows. Absent if every report is assumed to be full.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub traffic: Option<ForecastTraffic>,
    /// The same for smaller reports, if few companies could fill one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub smaller: Option<SmallerReports>,
}

/// What to expect of reports that are not full.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct SmallerReports {
    /// Number of labelled requests in each report.
    pub records: u32,
    /// As the forecast's `half_width`.
    pub half_width: Option<f64>,
}

/// What a forecast assumes of each company's traffic in one period.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ForecastTraffic {
    /// The fraction of requests that get a label or rating in time.
    pub label_rate: f64,
    /// Number of sampled requests among which a window looks for labels.
    pub candidates: u32,
    /// The most that it can hold.
    pub candidates_max: u32,
}

impl Forecast {
    /// What the requests that count are called.
    #[must_use]
    pub fn requests(&self) -> &'static str {
        match (self.has_ratings, self.per_person.is_some()) {
            (true, false) => "rated requests",
            (false, false) => "labelled records",
            (true, true) => "persons with a rated request",
            (false, true) => "persons with a labelled request",
        }
    }
}

/// A release whose production results are now reported.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct EnrolledRelease {
    /// ID of the Task record of the window used for enrolment.
    pub enrolled: RecordId,
    /// The isolation level at which the node runs models; absent before version 0.3.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub isolation: Option<IsolationLevel>,
    /// How the windows are scored.
    #[serde(default)]
    pub mode: Mode,
    /// Names of the served models whose traffic is reported.
    #[serde(default)]
    pub traffic: Vec<String>,
    /// What to expect if every report is full.
    pub forecast: Option<Forecast>,
    /// What to expect if every company has this node's traffic and label rate. It never leaves the node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub own_forecast: Option<Forecast>,
    /// How long a window takes on this machine in isolated mode, if its models are here.
    pub run_time: Option<RunTime>,
    /// When the first window that this node reports to opens, in Unix milliseconds.
    pub first_window_at_ms: Option<u64>,
    /// The terms of the series, and what others can learn.
    pub preview: Option<JoinPreview>,
    /// What the owner should know.
    #[serde(default)]
    pub warnings: Vec<String>,
    /// Who asks for the reports, why, and until when; absent before version 0.5.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request: Option<SeriesRequest>,
    /// Which test the label check skipped, and why.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub label_note: Option<String>,
    /// Which window the dataset enters, if the series is joined with one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dataset_plan: Option<DatasetPlan>,
    /// The owner's choices after this join; absent before version 0.6.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub choice: Option<crate::consents::JoinChoice>,
}

/// Who asks for the reports of a series, why, and until when.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SeriesRequest {
    /// The operator.
    pub operator: crate::campaigns::Participant,
    /// The purpose, in the operator's words.
    pub purpose: Option<String>,
    /// How to reach the operator, in the operator's words.
    pub contact: Option<String>,
    /// When the last window closes, in Unix milliseconds.
    pub until_ms: u64,
}

/// Which window of a feedback series a dataset enters first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub enum DatasetPlan {
    /// The one that is open.
    OpenWindow,
    /// The next one.
    NextWindow {
        /// When it opens, in Unix milliseconds.
        opens_at_ms: u64,
    },
    /// The first with other releases, because this node has reported a dataset on the current ones.
    Reported,
    /// As `reported`, but that report has not been sent yet.
    Pending {
        /// When it is sent at the latest, in Unix milliseconds; absent if that is not scheduled yet.
        sends_at_ms: Option<u64>,
    },
}

impl DatasetPlan {
    /// Whether this node has a report on the current releases, sent or not.
    #[must_use]
    pub const fn has_report(self) -> bool {
        matches!(self, Self::Reported | Self::Pending { .. })
    }
}

/// A feedback series that a node has joined with a dataset.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DatasetSeries {
    /// Identity of the operator who opens the windows.
    pub operator: PublicKey,
    /// Name of the series.
    pub name: String,
    /// Name of the dataset.
    pub dataset: String,
}

/// A node's feedback series and windows.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Windows {
    /// The series that the node reports served requests to.
    pub series: Vec<Enrolment>,
    /// The series that the node reports a dataset to.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub datasets: Vec<DatasetSeries>,
    /// The predictions included in each window.
    pub windows: Vec<FilledWindow>,
    /// The reports that leaving stopped.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stopped_reports: Vec<crate::consents::StoppedReport>,
}

/// A release whose production results are reported to a series. This format is stored in data directories, so fields are only
/// ever added, with a default.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Enrolment {
    /// Identity of the operator who opens the windows.
    pub operator: PublicKey,
    /// Name of the windows' tasks.
    pub name: String,
    /// The first release of the series; all zeros if its model is external.
    pub release: RecordId,
    /// The dataset that represents the release's served predictions.
    pub dataset: String,
    /// Predictions served from this time on are included, in Unix milliseconds.
    pub since_ms: u64,
    /// Names of the served models whose traffic is reported; empty if it is that of `release` alone.
    #[serde(default)]
    pub traffic: Vec<String>,
    /// How the windows are scored.
    #[serde(default)]
    pub mode: Mode,
    /// ID of the Task record that the owner agreed to. Later windows must not differ from it.
    #[serde(default)]
    pub task: Option<RecordId>,
    /// Whether the owner keeps its requests out of the node's populations.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_population: bool,
    /// In a series that starts with history: when the owner ended this node's part in the first window, in Unix milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history_until_ms: Option<u64>,
    /// Whether a log's column such as `customer_id` names its persons by default. Consents from before 0.7.0 keep their unit.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub finds_persons: bool,
}

/// A report for the first window of a series, which the node is about to make.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ScheduledReport {
    /// Name of the series.
    pub series: String,
    /// When the node starts to score the requests, in Unix milliseconds.
    pub starts_at_ms: u64,
}

/// The predictions included in one window.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FilledWindow {
    /// Name of the series.
    pub series: String,
    /// ID of the Task record.
    pub task: RecordId,
    /// Window number.
    pub window: u64,
    /// The number of a version window, from 1. `window` is then that of the scheduled window before it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version_window: Option<u32>,
    /// The number of an early window, from 1. `window` is then that of the scheduled window whose terms it has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub early_window: Option<u32>,
    /// Number of predictions included; of a dataset's records, once they are scored.
    pub records: usize,
    /// The dataset that was reported instead of served requests.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dataset: Option<String>,
    /// Number of those that had a label or rating when the report was made; the rest are reported as unlabelled.
    pub labelled: usize,
    /// Number of the labelled ones that were scored from a prediction log.
    #[serde(default)]
    pub logged: u64,
    /// Number reported as unlabelled despite a label, because a model could be neither replayed nor read from a log.
    #[serde(default)]
    pub unscored: u64,
    /// Status of the report; `skipped` if there is none.
    pub state: String,
    /// More about the status, such as the reason for a failure.
    #[serde(default)]
    pub detail: String,
}
