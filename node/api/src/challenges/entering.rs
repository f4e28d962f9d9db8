//! Entering a challenge's later windows: authors' submissions, and a company's standing consent.

use fieldmark_protocol::{PublicKey, RecordId};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The models submitted to a series of windows.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Submissions {
    /// ID of the latest window's Challenge record.
    pub challenge: RecordId,
    /// Name of the series' first window.
    pub name: String,
    /// Whose submissions are accepted without a decision: `manual` (nobody's), `eligible` or `anyone`.
    pub rule: String,
    /// Maximum number of models per author under that rule; 0 means no limit.
    pub models_per_author: u32,
    /// One submission per release, ordered by the window that it names and then by author.
    pub submissions: Vec<SubmissionRow>,
}

/// A submitted model.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SubmissionRow {
    /// ID of the Submission record.
    pub id: RecordId,
    /// ID of the Release record.
    pub release: RecordId,
    /// `name@version`.
    pub model: String,
    /// Identity of the release's author.
    pub author: PublicKey,
    /// Published name of that identity.
    pub author_name: Option<String>,
    /// Time of submission by the author's clock, in Unix milliseconds.
    pub submitted_at_ms: u64,
    /// Current state.
    pub state: SubmissionState,
    /// Why it is refused or pending; may be empty.
    pub reason: String,
    /// Whether the state is the operator's explicit decision.
    pub decided: bool,
}

/// State of a submission.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum SubmissionState {
    /// The model is in the latest window.
    Entered,
    /// The model enters the next window that has room for it.
    Accepted,
    /// The model does not enter.
    Refused,
    /// The operator has to decide.
    Pending,
}

impl SubmissionState {
    /// Its name in output.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Entered => "entered",
            Self::Accepted => "accepted",
            Self::Refused => "refused",
            Self::Pending => "pending",
        }
    }
}

/// Request to submit a model.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SubmitModel {
    /// A release by this node's identity.
    pub model: String,
}

/// Request to accept or refuse a submission.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DecideSubmission {
    /// The submitted release.
    pub model: String,
    /// Whether it is accepted.
    pub accepted: bool,
    /// Public reason; required for a refusal.
    #[serde(default)]
    pub reason: String,
}

/// This node's standing consent to the windows of a series.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct StandingConsent {
    /// ID of the Challenge record whose terms were agreed to.
    pub challenge: RecordId,
    /// Name of the dataset.
    pub dataset: String,
    /// Upper bound on the total ε of the series per record.
    pub epsilon_max: f64,
    /// δ of that bound.
    pub delta: f64,
    /// Total ε of the windows joined so far, including refunded ones whose report was sent.
    pub epsilon_spent: f64,
    /// Number of those windows.
    pub windows_joined: u64,
    /// Number of further windows on the agreed terms that fit within `epsilon_max`. The dataset's budget applies too.
    pub windows_left: u64,
    /// Windows that the node did not join.
    pub skipped: Vec<SkippedWindow>,
}

/// A window that a standing consent did not join.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SkippedWindow {
    /// Name of the window's challenge.
    pub name: String,
    /// Why it was skipped.
    pub reason: String,
}
