//! What joining a series would come to: what leaves, to whom, what it can reveal, and what it costs.

use fieldmark_protocol::{PublicKey, RecordId};
use fieldmark_results::isolation::IsolationLevel;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::{Mode, PerSite};
use crate::budgets::{Price, SharedBudget, format_epsilon};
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

/// Where a request stands in the sequence of one join.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct JoinStep {
    /// Return only the terms: check no record, and run no model.
    #[serde(default)]
    pub terms_only: bool,
    /// The milliseconds that the client has spent reading the dataset since the last event that others can see, such as a download.
    /// The node pads them and its own reading to a time that follows from the dataset's declared size, and contacts nobody for the terms.
    pub read_ms: Option<u64>,
    /// Whether that included registering the dataset.
    #[serde(default)]
    pub registered: bool,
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
    /// Whether trusted mode rests on `models_by` in the trust policy, and ends with that trust.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub vendor_trust: bool,
    /// Whether the send time can show the volume of the data, with noise. The stated ε includes that.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub noisy_send_time: bool,
    /// The isolation level at which the node runs models; absent before version 0.3.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub isolation: Option<IsolationLevel>,
    /// Warnings about the dataset, for its owner only.
    #[serde(default)]
    pub warnings: Vec<String>,
    /// What registering the dataset found: known persons, dropped rows and warnings. For its owner only.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub registration: Vec<String>,
    /// Why the node would refuse to join. A campaign's own preview route leaves it out.
    pub refused: Option<Refusal>,
    /// The report that would leave this node.
    pub leaves: ReportSize,
    /// The aggregators that would receive a share of the report.
    pub committee: Vec<PreviewedSeat>,
    /// The sets of the trust policy that cover the committee. Each is assumed to have an honest member.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub assumptions: Vec<Vec<PublicKey>>,
    /// The operator; absent before version 0.6.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operator: Option<Participant>,
    /// What the owner has chosen for this series, if that is in force.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standing: Option<crate::consents::JoinChoice>,
    /// The domain that the operator has published, as this node checked it; absent if it has published none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operator_domain: Option<crate::admission::DomainProof>,
    /// Who may take part: `open` (anyone), `list`, `members`, `invited` or `endorsed-by`.
    #[serde(default)]
    pub eligibility: String,
    /// The listed participants, or the identities whose endorsement is required.
    #[serde(default)]
    pub eligible: Vec<Participant>,
    /// Fewest reports in a published sum.
    #[serde(default)]
    pub min_batch: u32,
    /// Which of the company's reports are published by themselves; absent if only sums over companies are.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub per_site: Option<PerSite>,
    /// Most positive records in a report, or persons with one; absent if they have no limit of their own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub positives_max: Option<u32>,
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
    /// The budgets that a dataset and traffic share after this join, unless the owner states that they are distinct.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub shared_budgets: Vec<SharedBudget>,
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
    /// Warnings that depend on no data: a model is withdrawn or worse than its parent, or the budgets are not reconciled.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notices: Vec<String>,
    /// What else the terms state about the series; absent before version 0.7.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub series: Option<Box<SeriesFacts>>,
}

/// Facts about a series from which its terms are worded. They are stored in approvals, so every field has a default.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct SeriesFacts {
    /// The purpose, in the operator's words.
    pub purpose: Option<String>,
    /// How to reach the operator, in the operator's words.
    pub contact: Option<String>,
    /// Most records or persons in a report; 0 if unknown.
    pub records_max: u32,
    /// Whether a report reads several rows of a person, rather than one.
    pub reads_all_rows: bool,
    /// The last day of a feedback series, in UTC.
    pub ends_on: Option<String>,
    /// Whether later windows evaluate newer releases of the models.
    pub follows_releases: bool,
    /// ε of an improvement campaign, and of the budget that a dataset needs for that campaign and its reports.
    pub loop_budget: Option<[f64; 2]>,
    /// Whether the node compares a dataset's labels with the models' classes before it joins. This is not a task's
    /// `checks_labels`, which is a statistic of served requests.
    pub checks_labels: bool,
    /// Present for a campaign.
    pub campaign: Option<CampaignFacts>,
}

/// Facts about a campaign from which its terms are worded.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct CampaignFacts {
    /// Number of rounds.
    pub rounds: u32,
    /// Whether it trains a model, rather than only publishing statistics.
    pub trains_model: bool,
    /// The licence of that model.
    pub license: String,
    /// Whether it publishes statistics of each column.
    pub publishes_statistics: bool,
    /// ε of all steps for a dataset that is sampled, if that costs more.
    pub sampled_epsilon: Option<f64>,
    /// Whether a dataset with a stated bound is thinned instead, at no further cost.
    pub may_thin: bool,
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
    /// The conditions by which scores are broken down, in a few words.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub conditions: Option<String>,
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
    /// Whether this node relies on this aggregator. One that is trusted in a set counts only with the whole set.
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
    /// How that is derived: `zcdp-renyi` from ρ, or `epsilon-delta`. Up to version 0.3.0 it is absent, and was the latter.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub method: Option<String>,
    /// ρ of the charge.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rho: Option<f64>,
    /// The loss of all windows or repeated rounds that the terms allow, if that is more.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub series: Option<PrivacyLoss>,
    /// What the data source was charged before. In a population, the most of any person over all periods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub earlier: Option<PrivacyLoss>,
    /// The loss of the earlier charges and of everything that the terms allow.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub with_earlier: Option<PrivacyLoss>,
}

/// The privacy loss of several charges, rounded up.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct PrivacyLoss {
    /// The sum of their ρ.
    pub rho: f64,
    /// ε at the task's δ.
    pub epsilon: f64,
    /// Maximum accuracy of a membership inference attack, given a 50% prior.
    pub right_guess_max: f64,
}

impl std::fmt::Display for PrivacyLoss {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let epsilon = format_epsilon(self.epsilon);
        let percent = (self.right_guess_max * 1_000.0).ceil() / 10.0;
        write!(
            f,
            "ε = {epsilon}, and an attacker's accuracy is at most {percent:.1}%"
        )
    }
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
    /// What the model does, in its author's words; may be empty.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub summary: String,
    /// Reason for the withdrawal, if the author withdrew the release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub withdrawn_reason: Option<String>,
}

impl PreviewedModel {
    /// Whether Fieldmark runs the model. An external one has a name and no vendor.
    #[must_use]
    pub const fn is_release(&self) -> bool {
        self.author.is_some() || self.name.is_none()
    }
}
