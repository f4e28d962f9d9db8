//! What joining a series would come to: what leaves, to whom, what it can reveal, and what it costs.

use fieldmark_protocol::{PublicKey, RecordId};
use fieldmark_results::isolation::IsolationLevel;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::Mode;
use crate::budgets::Price;
use crate::campaigns::Participant;
use crate::failure::Refusal;

/// Request to preview joining a challenge.
#[derive(Debug, Clone, Serialize, Deserialize, IntoParams)]
pub struct PreviewWith {
    /// Name of the dataset.
    pub dataset: String,
    /// The mode. Default: `isolated`.
    #[serde(default)]
    pub mode: Mode,
}

/// Preview of joining a challenge, a feedback series or a campaign.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct JoinPreview {
    /// ID of the Challenge or Campaign record.
    pub challenge: RecordId,
    /// ID of the Task record, or of the Campaign record.
    pub task: RecordId,
    /// Challenge name.
    pub name: String,
    /// Name of the dataset; empty for a feedback series.
    pub dataset: String,
    /// How the records would be scored.
    #[serde(default)]
    pub mode: Mode,
    /// The isolation level at which the node runs models; absent before version 0.3.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub isolation: Option<IsolationLevel>,
    /// Warnings about the dataset, for its owner only.
    #[serde(default)]
    pub warnings: Vec<String>,
    /// Why the node would refuse to join a challenge. The other kinds report that in the dry run of their join request.
    pub refused: Option<Refusal>,
    /// The report that would leave this node.
    pub leaves: ReportSize,
    /// The aggregators that would receive a share of the report.
    pub committee: Vec<PreviewedSeat>,
    /// Who may take part: `open` (anyone), `list`, `members`, `invited` or `endorsed-by`.
    #[serde(default)]
    pub eligibility: String,
    /// The listed participants, or the identities whose endorsement is required.
    #[serde(default)]
    pub eligible: Vec<Participant>,
    /// Fewest reports in a published sum.
    #[serde(default)]
    pub min_batch: u32,
    /// Bounds on what the report can reveal.
    pub reveals: Revealed,
    /// Human-readable statements of what others can learn about the company as a whole.
    pub shows: Vec<String>,
    /// The models that would run on the data.
    pub models: Vec<PreviewedModel>,
    /// Cost to the data source's privacy budget; absent if there is no budget to charge.
    pub costs: Option<Price>,
    /// Cost to the organisation's privacy budget, if one is set.
    pub organisation: Option<Price>,
    /// Whether the guarantee is for a person rather than a record.
    #[serde(default)]
    pub per_person: bool,
    /// Whether the dataset is larger than `records_max`. The cost then exceeds the ε that the task states.
    #[serde(default)]
    pub sampled: bool,
    /// Who would be in the report, if not every record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sample: Option<crate::persons::SampleCounts>,
    /// Most windows of the series that one person enters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub windows_per_person: Option<u32>,
}

/// Size and contents of a report.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ReportSize {
    /// Number of sums in the report, each over all records.
    pub numbers: usize,
    /// Total size of the encrypted shares in bytes, which is independent of the data.
    pub bytes: usize,
    /// Breakdown of the sums.
    pub parts: Vec<ReportPart>,
}

/// A group of related sums.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ReportPart {
    /// `scores`, `paired`, `calibration`, `views` or the name of a statistic.
    pub name: String,
    /// Number of sums.
    pub numbers: usize,
    /// Human-readable description of what they count.
    pub words: String,
}

/// An aggregator that would receive a share.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PreviewedSeat {
    /// Identity that operates the node.
    pub identity: PublicKey,
    /// Published name of that identity.
    pub name: Option<String>,
    /// Whether this aggregator is the leader.
    pub leader: bool,
    /// Whether this node's trust policy includes this aggregator.
    pub trusted: bool,
}

/// Upper bound on what everything observable about the report can reveal about one record.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Revealed {
    /// ε of the task, or of all steps of a campaign.
    pub epsilon: f64,
    /// δ of the (ε, δ) guarantee.
    pub delta: f64,
    /// Neighbouring relation between datasets.
    pub neighbouring: String,
    /// Maximum factor by which the odds of any guess change, apart from rare events (see δ).
    pub odds_factor: f64,
    /// Maximum accuracy of a membership inference attack on one record, given a 50% prior.
    pub right_guess_max: f64,
}

/// A model that would run on the data.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PreviewedModel {
    /// ID of the Release record.
    pub release: RecordId,
    /// `name@version`; absent until this node has the Release record.
    pub name: Option<String>,
    /// Identity of the author.
    pub author: Option<PublicKey>,
    /// Published name of that identity.
    pub author_name: Option<String>,
    /// Runtime that runs the model.
    pub runtime: Option<String>,
    /// Reason for the withdrawal, if the author withdrew the release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub withdrawn_reason: Option<String>,
}
