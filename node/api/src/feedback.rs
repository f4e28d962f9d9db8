//! Feedback from real use: what models answered, the truth about it, and the windows that it enters.

use fieldmark_protocol::{PublicKey, RecordId, ServedId};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::{IntoParams, ToSchema};

/// In which order predictions are labelled.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum LabelOrder {
    /// Those that count for the field score first, oldest first, then the others.
    #[default]
    Field,
    /// The least certain first. A local aid: these truths never enter a report.
    Uncertain,
}

/// What is asked of the served predictions.
#[derive(Debug, Clone, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct AskServed {
    /// A release; all by default.
    pub release: Option<String>,
    /// In which order.
    #[serde(default)]
    #[param(inline)]
    pub order: LabelOrder,
    /// Most predictions in the answer; 50 by default.
    pub limit: Option<usize>,
}

/// Predictions that wait for a truth, and how many have one.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Served {
    /// In the order asked for.
    pub waiting: Vec<WaitingPrediction>,
    /// By release.
    pub tallies: Vec<ReleaseTally>,
}

/// A prediction with the labels it may get.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct WaitingPrediction {
    /// What was kept of it.
    #[serde(flatten)]
    pub prediction: ServedPrediction,
    /// `name@version` of the release.
    pub name: String,
    /// Labels of the release; none where its answers are free text.
    pub labels: Vec<String>,
}

/// A served prediction.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ServedPrediction {
    /// Its id, which the caller got with the answer.
    pub request_id: ServedId,
    /// The release that answered.
    pub release: RecordId,
    /// When, in milliseconds since 1970.
    pub at_ms: u64,
    /// The label it gave, or the text that it wrote.
    pub answer: String,
    /// Probability of each label of the release, in its order; none of a language model.
    pub probabilities: Vec<f32>,
    /// What was asked; absent once pruned or where it was too large.
    pub input: Option<Value>,
    /// The bin of the release's reference that the outlyingness of the input fell into, where there was one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outlying: Option<u16>,
    /// The rate declared when it was served, in millionths.
    pub rate: u32,
    /// Whether it counts for the field score.
    pub counted: bool,
    /// The feedback window that it enters, where there is one with room for it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub enters: Option<EntersWindow>,
    /// The truth, once given.
    pub truth: Option<Truth>,
}

/// The feedback window that a prediction enters.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct EntersWindow {
    /// The dataset that stands for the series here.
    pub dataset: String,
    /// Number of the window.
    pub window: u64,
    /// When it closes, in milliseconds since 1970: the input is kept until then.
    pub closes_at_ms: u64,
    /// Whether the input was too large to be kept, so that the prediction counts as unlabelled.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub too_large: bool,
}

/// The truth about a prediction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Truth {
    /// A label of the release. Of free text the right answer; empty where it is only known that the model's was wrong.
    pub label: String,
    /// When it was given, in milliseconds since 1970.
    pub at_ms: u64,
    /// Given in the least-certain-first order, so that it never enters a report.
    pub local: bool,
}

/// A release's tally.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ReleaseTally {
    /// The Release record.
    pub release: RecordId,
    /// `name@version`.
    pub name: String,
    /// Its counts.
    #[serde(flatten)]
    pub tally: Tally,
    /// Whether confidence still says how often it is right.
    pub calibration: CalibrationDrift,
}

/// How much of what a release served has a truth.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Tally {
    /// Predictions kept.
    pub served: u64,
    /// Those that count for the field score.
    pub counted: u64,
    /// Those that count and have a truth that may be reported.
    pub labelled: u64,
    /// Those that count and have none: reported as unlabelled.
    pub unlabelled: u64,
    /// Of the labelled, those answered correctly.
    pub correct: u64,
    /// Truths given in the least-certain-first order.
    pub local: u64,
}

/// How calibration stands.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct CalibrationDrift {
    /// Answers whose truth is known.
    pub records: u64,
    /// Expected calibration error.
    pub error: f64,
    /// The sum of squared deviates; nothing while there are too few records.
    pub statistic: Option<f64>,
    /// What chance alone seldom exceeds.
    pub threshold: Option<f64>,
    /// Whether it is exceeded.
    pub drifted: bool,
}

/// The truth about a prediction, from whoever knows it.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct GiveTruth {
    /// Its id, which came with the answer.
    pub request_id: ServedId,
    /// A label of the release, or of free text the right answer.
    #[serde(default)]
    pub truth: String,
    /// In the place of `truth`: whether the answer that was served is right. Only free text can be just wrong.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub right: Option<bool>,
    /// Given in the least-certain-first order: kept for the owner, never reported.
    #[serde(default)]
    pub local: bool,
}

/// What is to be forgotten.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ForgetServed {
    /// Everything served before, in milliseconds since 1970.
    pub before_ms: u64,
}

/// What was forgotten.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ForgottenServed {
    /// How many predictions.
    pub forgotten: u64,
}

/// The budget of what a release serves.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct EnrolRelease {
    /// ε of its promise for all that is ever released.
    pub epsilon: Option<f64>,
    /// δ of the same promise.
    pub delta: Option<f64>,
}

/// A release whose real use is reported from now on.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct EnrolledRelease {
    /// The Task record of the window that it was enrolled with.
    pub enrolled: RecordId,
}

/// Series and windows of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Windows {
    /// What it reports to.
    pub series: Vec<Enrolment>,
    /// What entered each window.
    pub windows: Vec<FilledWindow>,
}

/// A release whose real use is reported to a series. Data folders keep it in this form, so fields are only added, with a
/// default.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Enrolment {
    /// Who opens the windows.
    pub operator: PublicKey,
    /// Name of their tasks.
    pub name: String,
    /// The release.
    pub release: RecordId,
    /// The dataset that stands for its served predictions.
    pub dataset: String,
    /// Predictions served from here on enter, in milliseconds since 1970.
    pub since_ms: u64,
}

/// What entered one window.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FilledWindow {
    /// Name of the series.
    pub series: String,
    /// The Task record.
    pub task: RecordId,
    /// Its number.
    pub window: u64,
    /// Predictions that entered.
    pub records: usize,
    /// Those with a truth; the others are reported as unlabelled.
    pub labelled: usize,
    /// How far the report has come.
    pub state: String,
}
