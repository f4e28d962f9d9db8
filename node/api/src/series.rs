//! What challenges, feedback series and campaigns share: lists, leaving and stopping.

use fieldmark_protocol::RecordId;
use fieldmark_protocol::task::{Task, TaskKind};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::challenges::{ChallengeRow, OwnContribution};
use crate::consents::{ConsentRow, StoppedReport};

/// The notice of a node whose budgets must be reconciled.
pub const UNRECONCILED: &str = "This node was restored, and may have spent more since the backup. It sends no report until you run `fieldmark budget reconcile`.";

/// What a company can join. Approvals store these names, and their digests include them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum JoinKind {
    /// A challenge.
    Challenge,
    /// A feedback series.
    Feedback,
    /// A campaign.
    Campaign,
}

impl JoinKind {
    /// The kind of series that a task belongs to.
    #[must_use]
    pub const fn of(task: &Task) -> Self {
        match task.kind() {
            TaskKind::Challenge => Self::Challenge,
            TaskKind::Feedback(_) => Self::Feedback,
            TaskKind::Campaign(_) => Self::Campaign,
        }
    }

    /// Its name in JSON and in commands.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Challenge => "challenge",
            Self::Feedback => "feedback",
            Self::Campaign => "campaign",
        }
    }
}

/// Summary of all windows of a challenge or feedback series.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct SeriesRow {
    /// ID of the first Challenge record.
    pub id: RecordId,
    /// Name of the series.
    pub name: String,
    /// Whether it measures production traffic.
    pub is_feedback: bool,
    /// Number of windows signed so far.
    pub windows: usize,
    /// The operator's reason, if the series was stopped.
    pub stopped: Option<String>,
    /// The window that opened last, or else the first.
    pub latest: ChallengeRow,
}

/// Everything that a node has agreed to report to.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Consents {
    /// One for each series.
    pub consents: Vec<ConsentRow>,
    /// Requests for approval, newest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub approvals: Vec<crate::approvals::ApprovalRequest>,
}

/// A challenge that this node has left.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LeftChallenge {
    /// Status of the contribution to the current window.
    #[serde(flatten)]
    pub contribution: OwnContribution,
    /// The reports that leaving stopped.
    pub stopped_reports: Vec<StoppedReport>,
}

/// A series that was stopped.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StoppedSeries {
    /// ID of the record that stopped the series.
    pub stopped: RecordId,
    /// IDs of the unfinished tasks that were aborted.
    #[serde(default)]
    pub aborted: Vec<RecordId>,
}
