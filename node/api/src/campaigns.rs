//! Campaigns: a model that gets better on data which stays with its owners.

use std::collections::BTreeMap;

use fieldmark_protocol::campaign::CampaignKind;
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::{PublicKey, RecordId};
use fieldmark_results::sites::SiteAnalysis;
use fieldmark_results::{Conclusion, Warning};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::boards::ClassShare;

mod improve;
mod selection;
mod spec;
mod table;
mod verdict;

pub use improve::{CreatedImprovement, FindingForecast, ImproveModel, ImprovementForecast};
pub use selection::{
    FindingChange, HeldOutScores, MetricChange, OriginalDomain, SelectionDecision, TrainedClasses,
};
pub use spec::CampaignSpec;
pub use table::{AdditiveModel, ColumnEffect, JointBin, JointColumn, JointTable, LocalColumn, LocalTable};
pub use verdict::{Outcome, Verdict, WORSE_LABEL, worse_warning};

/// The campaigns known to a node.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Campaigns {
    /// Campaigns, newest first.
    pub campaigns: Vec<CampaignSummary>,
}

/// A campaign and this node's participation in it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct CampaignDetail {
    /// The summary, as returned in lists.
    #[serde(flatten)]
    pub summary: CampaignSummary,
    /// This node's participation; absent if it has not joined.
    pub own: Option<OwnPart>,
    /// Progress of the latest step; present only on its aggregators, until it ends.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progress: Option<crate::challenges::WindowProgress>,
    /// Reports that the leader of the open step has received. It tells only the operator, and companies that have reported.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reports_received: Option<u64>,
    /// The payload of the Campaign record, in hex.
    #[serde(default)]
    pub payload: String,
    /// What a table campaign has released; absent until the sum of its first round is on this node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub table: Option<Box<JointTable>>,
    /// The comparison's results for each site, once they are released.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sites: Option<Box<SiteAnalysis>>,
    /// Each class's share of the comparison's labelled records, if the data contract states expected shares.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub class_shares: Vec<ClassShare>,
    /// After a join: which test the label check skipped, and why.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub label_note: Option<String>,
    /// With `to_join`, and after a join: the notices of its preview.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notices: Vec<String>,
}

/// A node's participation in a campaign.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct OwnPart {
    /// Name of the dataset.
    pub dataset: String,
    /// Maximum total ε per record over all steps.
    pub epsilon_max: f64,
    /// ε of all charges that were not refunded.
    #[serde(deserialize_with = "fieldmark_results::number::or_infinity")]
    pub epsilon_spent: f64,
    /// One charge per step that the node took part in.
    pub charges: Vec<StepCharge>,
    /// The mode in which this node runs the model.
    #[serde(default)]
    pub mode: crate::challenges::Mode,
    /// State and progress of this node's report for the latest step; absent if it has none.
    #[serde(default)]
    pub report: Option<crate::challenges::OwnContribution>,
    /// Why the model runs on the CPU although the node has a GPU for it. It is known from the first round until the node restarts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub device_warning: Option<String>,
}

/// The privacy charge for one campaign step.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct StepCharge {
    /// ID of the step's Task record.
    pub task: RecordId,
    /// Cost in ρ.
    pub rho: f64,
    /// Whether the charge was refunded.
    pub refunded: bool,
}

/// A campaign's state, as recorded in the ledger.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct CampaignSummary {
    /// ID of the Campaign record.
    pub id: RecordId,
    /// Campaign name.
    pub name: String,
    /// Human-readable description of the campaign's purpose.
    pub about: String,
    /// The data contract, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub contract: Option<Box<crate::contract::DataContract>>,
    /// Identity of the author.
    pub author: PublicKey,
    /// Published name of that identity.
    pub author_name: Option<String>,
    /// `gathering`, `training`, `comparing`, `finished` or `stopped`.
    pub stage: String,
    /// Reason for stopping, if the campaign was stopped.
    pub stopped: Option<String>,
    /// Why the campaign waits, if fewer companies are ready than a round needs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waiting: Option<String>,
    /// The base release.
    pub base: Option<NamedRelease>,
    /// The trained release.
    pub result: Option<NamedRelease>,
    /// The version that the result has, or will have.
    #[serde(default)]
    pub version: String,
    /// ID of the Challenge record that compares the base and trained releases.
    pub comparison: Option<RecordId>,
    /// Names of the trained parameter tensors.
    pub parameters: Vec<String>,
    /// Total number of trained parameters.
    pub numbers: u32,
    /// `cross-entropy` or `squared-error`.
    pub loss: String,
    /// Gradient clipping norm.
    pub clip: f64,
    /// Learning rate.
    pub learning_rate: f64,
    /// Divisor applied to each round's gradient sum.
    pub records: u32,
    /// Maximum number of records per report.
    pub records_max: u32,
    /// Slices used for training.
    pub slices: Vec<String>,
    /// Total number of rounds.
    pub rounds: u32,
    /// Number of rounds released so far that count towards the total.
    pub released: usize,
    /// Total ε of all rounds.
    pub epsilon: f64,
    /// δ for every ε in this summary.
    pub delta: f64,
    /// ε of the rounds released so far, including repeated rounds.
    #[serde(deserialize_with = "fieldmark_results::number::or_infinity")]
    pub epsilon_released: f64,
    /// ε of the comparison.
    pub epsilon_comparison: f64,
    /// Total ε of all rounds and the comparison: the privacy cost per record if no round is repeated.
    #[serde(deserialize_with = "fieldmark_results::number::or_infinity")]
    pub epsilon_total: f64,
    /// Whether ε is per person, and not per source record.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub per_person: bool,
    /// Whether the comparison releases each company's report by itself.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub per_site: bool,
    /// Current participants.
    pub participants: Vec<Participant>,
    /// Number of participants that the first round waits for.
    pub participants_expected: u32,
    /// Minimum number of reports required for a release.
    pub min_batch: u32,
    /// Deadline for starting the first round, in Unix milliseconds.
    pub gathers_until_ms: u64,
    /// Maximum time for which a round accepts reports, in seconds.
    pub round_seconds: f64,
    /// The committee, leader first.
    pub committee: Vec<Participant>,
    /// The campaign's tasks, including unreleased ones.
    pub steps: Vec<CampaignStep>,
    /// Scores on the author's own data before and after a rehearsal.
    pub rehearsed: Option<[f64; 2]>,
    /// Maximum effect of one company's report on a round's mean gradient, in multiples of the clipping norm. If the rounds
    /// have different bounds, this is the largest.
    pub influence: f64,
    /// The comparison's metric, if it is not a mean score or has a threshold.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ranking: Option<crate::boards::RankingMetric>,
    /// Whether the campaign trains a head on frozen features, instead of parameters inside the model.
    #[serde(default)]
    pub head: bool,
    /// `part`, `head`, `additive`, `statistics` or `last-layer`.
    #[serde(default)]
    pub kind: String,
    /// Bound and noise of each round of a head or table campaign; empty otherwise, because all rounds are then equal.
    #[serde(default)]
    pub schedule: Vec<ScheduledRound>,
    /// Who may participate: `open` (anyone), `list`, `members`, `invited` or `endorsed-by`.
    #[serde(default)]
    pub eligibility: String,
    /// The listed participants, or the identities whose endorsement is required.
    #[serde(default)]
    pub eligible: Vec<Participant>,
    /// Result of the held-out comparison; absent until it is released, or if it has too few records for an estimate.
    #[serde(default)]
    pub verdict: Option<Verdict>,
    /// Whether it improves a published model. Its last round is then a selection at `epsilon_comparison`, and it has no comparison.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub improvement: bool,
    /// Result of the selection; absent until it is released and the rounds' sums are on this node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub selection: Option<HeldOutScores>,
    /// What the comparison or the selection shows, with its warnings.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub conclusion: Option<Conclusion>,
}

impl CampaignSummary {
    /// The kind that `kind`, `head` and `improvement` state together.
    #[must_use]
    pub fn method(&self) -> CampaignKind {
        match (self.kind.as_str(), self.head, self.improvement) {
            ("last-layer", ..) => CampaignKind::LastLayer,
            ("embedding", ..) => CampaignKind::Embedding,
            (_, true, true) => CampaignKind::HeadImprovement,
            (_, true, false) => CampaignKind::Head,
            (_, false, true) => CampaignKind::Correction,
            ("additive", ..) => CampaignKind::Additive,
            ("statistics", ..) => CampaignKind::Statistics,
            _ => CampaignKind::Part,
        }
    }

    /// The first statement about its selection.
    #[must_use]
    pub fn selection_verdict(&self) -> Option<&str> {
        self.selection.as_ref()?;
        self.conclusion.as_ref()?.statements.first().map(String::as_str)
    }

    /// Whether the campaign has finished or was stopped.
    #[must_use]
    pub fn has_ended(&self) -> bool {
        matches!(self.stage.as_str(), "finished" | "stopped")
    }

    /// Whether it releases histograms of a table, with or without an additive model.
    #[must_use]
    pub fn is_table(&self) -> bool {
        self.method().is_table()
    }

    /// Whether it releases only histograms, and so has no base, result or comparison.
    #[must_use]
    pub fn is_statistics(&self) -> bool {
        self.method() == CampaignKind::Statistics
    }

    /// Whether its result can be refitted.
    #[must_use]
    pub fn can_be_refitted(&self) -> bool {
        match self.method() {
            CampaignKind::Head
            | CampaignKind::Additive
            | CampaignKind::HeadImprovement
            | CampaignKind::Correction
            | CampaignKind::LastLayer
            | CampaignKind::Embedding => true,
            CampaignKind::Part | CampaignKind::Statistics => false,
        }
    }

    /// Whether companies run the base release on their records.
    #[must_use]
    pub fn runs_model(&self) -> bool {
        self.method().runs_model()
    }

    /// Whether it is an improvement that finished without a new version.
    #[must_use]
    pub fn kept_nothing(&self) -> bool {
        self.improvement && self.stage == "finished" && self.result.is_none()
    }

    /// The name of its step on the held-out records.
    #[must_use]
    pub const fn held_out_step(&self) -> &'static str {
        if self.improvement {
            "selection"
        } else {
            "comparison"
        }
    }

    /// What its histograms count, in the plural.
    #[must_use]
    pub fn counted(&self) -> String {
        let part = if self.is_statistics() {
            ""
        } else {
            " in the training split"
        };
        format!("{}{part}", if self.per_person { "persons" } else { "records" })
    }

    /// Whether `table` lacks released histograms or effects, or the summary its selection, because their sums are not on the node.
    #[must_use]
    pub fn lacks_sums(&self, table: Option<&JointTable>) -> bool {
        if self.improvement {
            return self.selection.is_none() && u32::try_from(self.released) == Ok(self.rounds);
        }
        self.is_table()
            && table.map_or(self.released > 0, |table| {
                self.result.is_some() && table.model.is_none()
            })
    }

    /// The class shares to show, and the records that they are of: those of a table's first round, which has the most records and
    /// comes before any training, or else the comparison's.
    #[must_use]
    pub fn class_shares<'a>(
        &self,
        table: Option<&'a JointTable>,
        comparison: &'a [ClassShare],
    ) -> (&'a [ClassShare], String) {
        match table.filter(|table| !table.class_shares.is_empty()) {
            Some(table) => (table.class_shares.as_slice(), self.counted()),
            None => (comparison, "held-out records".to_owned()),
        }
    }

    /// Signs that a company made a mistake, as sentences, except for those that the verdict states.
    #[must_use]
    pub fn doubts_beside_verdict(
        &self,
        table: Option<&JointTable>,
        comparison: &[ClassShare],
    ) -> Vec<String> {
        let of_comparison = ClassShare::warning(comparison);
        if self.verdict.is_some() && of_comparison.is_some() {
            return Vec::new();
        }
        let of_table = table.and_then(|table| ClassShare::warning(&table.class_shares));
        Vec::from_iter(
            of_table
                .or(of_comparison)
                .map(|cause| Warning::from(cause).message),
        )
    }

    /// Whether any identity may participate.
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.eligibility == "open"
    }

    /// The result's score minus its parent's, if it is significantly worse.
    #[must_use]
    pub fn worse_than_parent(&self) -> Option<crate::boards::Estimate> {
        self.verdict.as_ref()?.worse_than_parent()
    }

    /// The bound and noise of a step; `None` for the comparison, and without a schedule.
    #[must_use]
    pub fn scheduled(&self, step: &CampaignStep) -> Option<&ScheduledRound> {
        self.schedule.iter().find(|round| Some(round.round) == step.round)
    }

    /// The scheduled rounds that are still to start.
    pub fn upcoming(&self) -> impl Iterator<Item = &ScheduledRound> {
        let started = self.steps.iter().filter_map(|step| step.round).max();
        let is_upcoming = move |round: &&ScheduledRound| !self.has_ended() && Some(round.round) > started;
        self.schedule.iter().filter(is_upcoming)
    }
}

/// The terms of one round. Norms are those of the mean over the campaign's `records`, in multiples of the largest
/// contribution of one record.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ScheduledRound {
    /// Round number, starting at 1.
    pub round: u32,
    /// `sums`, `histograms`, `statistics`, `gradients` or `selection`.
    pub kind: StepKind,
    /// Maximum norm of one company's report.
    pub bound: f64,
    /// Expected norm of the committee's noise.
    pub noise: f64,
}

/// What a step releases.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum StepKind {
    /// The sum of features for each class, or of target × features for regression.
    Sums,
    /// The histograms of a table's columns and label.
    Histograms,
    /// The mean and the norms of a last layer's inputs, the class counts, and the loss at several temperatures.
    Statistics,
    /// The sum of embeddings, or a part of the covariance of queries minus their passages.
    Moments,
    /// The sum of clipped gradients.
    #[default]
    Gradients,
    /// The scores of the base and the result on held-out records.
    Comparison,
    /// The differences between the candidates and their parent on held-out records.
    Selection,
}

impl StepKind {
    /// Its name in a table, for a campaign with this loss.
    #[must_use]
    pub fn label(self, loss: &str) -> &'static str {
        match self {
            Self::Sums if loss == fieldmark_protocol::campaign::Loss::SquaredError.name() => "target sums",
            Self::Sums => "class sums",
            Self::Histograms => "histograms",
            Self::Statistics => "statistics",
            Self::Moments => "moments",
            Self::Gradients => "gradients",
            Self::Comparison => "scores",
            Self::Selection => "selection",
        }
    }
}

/// The campaign that produced a release.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Origin {
    /// ID of the Campaign record.
    pub campaign: RecordId,
    /// Campaign name.
    pub name: String,
    /// Number of released rounds.
    pub rounds: u32,
    /// Number of reports in the last released round.
    pub contributors: u64,
    /// ε of all rounds, including repeated rounds.
    #[serde(deserialize_with = "fieldmark_results::number::or_infinity")]
    pub epsilon: f64,
    /// δ of the (ε, δ) guarantee.
    pub delta: f64,
    /// Whether ε is per person, and not per source record.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub per_person: bool,
    /// How it compared with its parent, if an improvement campaign produced it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub selection: Option<HeldOutScores>,
    /// What its comparison or selection shows, with its warnings.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub conclusion: Option<Conclusion>,
    /// ID of the Challenge record that is the leaderboard of that step.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leaderboard: Option<RecordId>,
}

/// A campaign on a model that companies can still join.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct OpenCampaign {
    /// ID of the Campaign record.
    pub id: RecordId,
    /// Campaign name.
    pub name: String,
    /// The release that it starts from, as `name@version`.
    pub base: String,
    /// The version that its result would get.
    pub version: String,
    /// `gathering` or `training`.
    pub stage: String,
    /// Its privacy cost per record or person.
    #[serde(deserialize_with = "fieldmark_results::number::or_infinity")]
    pub epsilon: f64,
}

impl OpenCampaign {
    /// The announcement, without the command.
    #[must_use]
    pub fn describe(&self) -> String {
        let epsilon = crate::budgets::format_epsilon(self.epsilon);
        format!(
            "Campaign '{}' is {}: it trains version {} from {}, at ε = {epsilon}.",
            self.name, self.stage, self.version, self.base
        )
    }
}

/// A release with its name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NamedRelease {
    /// ID of the Release record.
    pub release: RecordId,
    /// `name@version`; absent if this node does not know the release.
    pub name: Option<String>,
}

/// An identity with its published name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Participant {
    /// The identity.
    pub identity: PublicKey,
    /// Published name of that identity.
    pub name: Option<String>,
}

/// One task of a campaign.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct CampaignStep {
    /// ID of the Task record.
    pub task: RecordId,
    /// Round number, starting at 1; absent for the comparison.
    pub round: Option<u32>,
    /// Phase of the aggregation batch.
    pub phase: String,
    /// Number of reports in the batch.
    pub contributors: u64,
    /// Number of reports that end it before its deadline.
    #[serde(default)]
    pub reports_expected: u32,
    /// Its deadline, in Unix milliseconds.
    #[serde(default)]
    pub closes_at_ms: u64,
    /// Norm of the released mean gradient, in multiples of the clipping norm; for sums, in multiples of the feature norm.
    /// Absent while a share of the round is not on this node.
    pub length: Option<f64>,
    /// Norm attributable to the committee's noise alone.
    pub noise: Option<f64>,
    /// `sums`, `histograms`, `statistics`, `gradients`, `selection` or `comparison`.
    #[serde(default)]
    pub kind: StepKind,
    /// Whether a later step repeats this one.
    #[serde(default)]
    pub repeated: bool,
    /// Aggregators whose share was not delivered before the step was due.
    #[serde(default)]
    pub withheld: Vec<Participant>,
    /// Why its sum is refused, in sentences. Its phase is then `refused`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refusal: Option<String>,
}

impl CampaignStep {
    /// `round 3` or `the comparison`.
    #[must_use]
    pub fn title(&self) -> String {
        let round = self.round.map(|round| format!("round {round}"));
        round.unwrap_or_else(|| "the comparison".to_owned())
    }
}

/// Request to join a campaign.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct JoinCampaign {
    /// Name of the dataset.
    pub dataset: String,
    /// Maximum total ε per record over all steps.
    pub epsilon_max: f64,
    /// How the model is run on the records. Only head campaigns support `trusted`.
    #[serde(default, skip_serializing_if = "is_isolated")]
    pub mode: crate::challenges::Mode,
    /// Whether trusted mode rests on `models_by` in the trust policy, and ends with that trust.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub vendor_trust: bool,
    /// Run every check, but do not join.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
    /// Accepts that anyone may report, which joining needs if the campaign is open to anyone.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub open: bool,
    /// The classes of each label, separated by `|`; none for a label that is not scored. Default: the map of
    /// an earlier join with this data, if it fits.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub label_map: BTreeMap<String, String>,
}

fn is_isolated(mode: &crate::challenges::Mode) -> bool {
    *mode == crate::challenges::Mode::Isolated
}

/// A campaign specification that passed every check that does not need its model.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CampaignPreview {
    /// Campaign name.
    pub name: String,
}

/// A campaign that this node has left.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LeftCampaign {
    /// ID of the Campaign record.
    pub campaign: RecordId,
    /// Always true.
    pub left: bool,
    /// The reports that leaving stopped.
    #[serde(default)]
    pub stopped_reports: Vec<crate::consents::StoppedReport>,
}

/// Request to stop a campaign.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct StopCampaign {
    /// Public reason.
    pub reason: String,
}

/// A campaign that was stopped.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StoppedCampaign {
    /// ID of the Campaign record.
    pub campaign: RecordId,
    /// ID of the record that stopped the campaign.
    pub stopped: RecordId,
    /// IDs of the unfinished tasks that were aborted.
    #[serde(default)]
    pub aborted: Vec<RecordId>,
}

/// The result of independently recomputing a campaign.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct VerifiedCampaign {
    /// ID of the Campaign record.
    pub campaign: RecordId,
    /// Campaign name.
    pub name: String,
    /// Number of rounds applied.
    pub rounds: usize,
    /// The published release.
    pub release: RecordId,
    /// The release's model file.
    pub file: String,
    /// BLAKE3 hash of the published model file.
    pub published: ContentHash,
    /// BLAKE3 hash of the model file recomputed from the base release and the ledger.
    pub computed: ContentHash,
    /// The files that hold the trained weights in another format. They were recomputed too.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub copies: Vec<String>,
    /// Files other than the model that differ from the base release.
    pub changed: Vec<String>,
}
