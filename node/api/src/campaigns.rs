//! Campaigns: a model that gets better on data which stays with its owners.

use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::{PublicKey, RecordId};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

mod spec;

pub use spec::CampaignSpec;

/// The campaigns that a node knows.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Campaigns {
    /// Newest first.
    pub campaigns: Vec<CampaignSummary>,
}

/// A campaign with this node's own part in it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct CampaignDetail {
    /// As in a list.
    #[serde(flatten)]
    pub summary: CampaignSummary,
    /// Nothing where this node takes no part.
    pub own: Option<OwnPart>,
}

/// What a node has to do with a campaign.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct OwnPart {
    /// Name of the dataset.
    pub dataset: String,
    /// Most ε that all steps together may cost a record.
    pub epsilon_max: f64,
    /// ε of all charges that were not given back.
    #[serde(deserialize_with = "fieldmark_results::number::or_infinity")]
    pub epsilon_spent: f64,
    /// One for each step that it took part in.
    pub charges: Vec<StepCharge>,
}

/// What a step of a campaign was charged.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct StepCharge {
    /// The step's Task record.
    pub task: RecordId,
    /// What it costs, in ρ.
    pub rho: f64,
    /// Whether it was given back.
    pub refunded: bool,
}

/// A campaign with all that its ledger says.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct CampaignSummary {
    /// The Campaign record.
    pub id: RecordId,
    /// Its name.
    pub name: String,
    /// What it is for, for people.
    pub about: String,
    /// Who signed it.
    pub author: PublicKey,
    /// Their published name.
    pub author_name: Option<String>,
    /// `gathering`, `training`, `comparing`, `finished` or `stopped`.
    pub stage: String,
    /// Why it was stopped, if it was.
    pub stopped: Option<String>,
    /// The release that it began from.
    pub base: Option<NamedRelease>,
    /// The release that came of it.
    pub result: Option<NamedRelease>,
    /// The Challenge record that compares the two.
    pub comparison: Option<RecordId>,
    /// Names of the trained parameters.
    pub parameters: Vec<String>,
    /// Numbers that they hold.
    pub numbers: u32,
    /// `cross-entropy` or `squared-error`.
    pub loss: String,
    /// The norm that gradients are clipped to.
    pub clip: f64,
    /// How far one mean gradient moves the weights.
    pub learning_rate: f64,
    /// What the sum of a round is divided by.
    pub records: u32,
    /// Most records of one report.
    pub records_max: u32,
    /// The views of a record that are used.
    pub slices: Vec<String>,
    /// Rounds in all.
    pub rounds: u32,
    /// Rounds released so far, of those that count.
    pub released: usize,
    /// ε of all rounds together.
    pub epsilon: f64,
    /// δ of every ε here.
    pub delta: f64,
    /// ε of the rounds released so far, repeated ones included.
    #[serde(deserialize_with = "fieldmark_results::number::or_infinity")]
    pub epsilon_released: f64,
    /// ε of the comparison.
    pub epsilon_comparison: f64,
    /// ε of all rounds and the comparison together: what taking part costs a record if no round is repeated.
    #[serde(deserialize_with = "fieldmark_results::number::or_infinity")]
    pub epsilon_total: f64,
    /// Who takes part now.
    pub participants: Vec<Participant>,
    /// The first round waits for so many.
    pub participants_expected: u32,
    /// Fewest reports that are released.
    pub min_batch: u32,
    /// Until when the first round waits, in milliseconds since 1970.
    pub gathers_until_ms: u64,
    /// How long a round takes reports at most.
    pub round_seconds: f64,
    /// The committee, leader first.
    pub committee: Vec<Participant>,
    /// Its tasks, those that were not released too.
    pub steps: Vec<CampaignStep>,
    /// Scores on the author's own data before and after a rehearsal.
    pub rehearsed: Option<[f64; 2]>,
    /// How far one company's report can move the mean gradient of a round, in clip norms.
    pub influence: f64,
}

/// What a release came of.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Origin {
    /// The Campaign record.
    pub campaign: RecordId,
    /// Its name.
    pub name: String,
    /// Rounds that were released.
    pub rounds: u32,
    /// Reports in the last of them.
    pub contributors: u64,
    /// ε of all rounds, repeated ones included.
    #[serde(deserialize_with = "fieldmark_results::number::or_infinity")]
    pub epsilon: f64,
    /// Its δ.
    pub delta: f64,
}

/// A release with its name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NamedRelease {
    /// The Release record.
    pub release: RecordId,
    /// `name@version`; nothing where it is not known here.
    pub name: Option<String>,
}

/// Somebody with their name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Participant {
    /// Who.
    pub identity: PublicKey,
    /// Their published name.
    pub name: Option<String>,
}

/// One task of a campaign.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct CampaignStep {
    /// The Task record.
    pub task: RecordId,
    /// Number of the round, from 1; nothing for the comparison.
    pub round: Option<u32>,
    /// Phase of its batch.
    pub phase: String,
    /// Reports in it.
    pub contributors: u64,
    /// Length of the released mean gradient, in clip norms.
    pub length: Option<f64>,
    /// Length that the committee's noise alone has in it.
    pub noise: Option<f64>,
}

/// How to take part in a campaign.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct JoinCampaign {
    /// Name of the dataset.
    pub dataset: String,
    /// Most ε that all steps together may cost a record.
    pub epsilon_max: f64,
}

/// A campaign that this node has left.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LeftCampaign {
    /// The Campaign record.
    pub campaign: RecordId,
    /// Always true.
    pub left: bool,
}

/// Why a campaign ends.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct StopCampaign {
    /// For everybody.
    pub reason: String,
}

/// A campaign that was stopped.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StoppedCampaign {
    /// The Campaign record.
    pub campaign: RecordId,
    /// The record that says so.
    pub stopped: RecordId,
}

/// What somebody else computes of a campaign.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct VerifiedCampaign {
    /// The Campaign record.
    pub campaign: RecordId,
    /// Its name.
    pub name: String,
    /// Rounds that were added up.
    pub rounds: usize,
    /// The published release.
    pub release: RecordId,
    /// Its model file.
    pub file: String,
    /// BLAKE3 of that file as it was published.
    pub published: ContentHash,
    /// BLAKE3 of what base and ledger come to.
    pub computed: ContentHash,
    /// Files that differ from the base's, beside the model.
    pub changed: Vec<String>,
}
