//! Challenges: several models, one real scenario, and a committee that measures them.

use std::collections::BTreeMap;

use fieldmark_protocol::{PublicKey, RecordId};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::campaigns::Participant;
use crate::runs::Progress;

mod entering;
mod modes;
mod own_scores;
mod plan;
mod preview;
mod receipt;
mod sites;
mod spec;
mod speed;

pub use entering::{
    DecideSubmission, SkippedWindow, StandingConsent, SubmissionRow, SubmissionState, Submissions,
    SubmitModel,
};
pub use modes::{Allowance, LocalCounts, Mode, ModelFailures, RunTime, RunTimeWith, ScoredSums};
pub use own_scores::{OwnScore, OwnScores, ScoreScope};
pub use plan::{
    DesignRow, EpsilonRow, GroupsCost, Neighbours, PerSiteCost, Plan, PlanRow, PlannedSites, PositivesCost,
    Similarity, SiteFlaw, SiteSpec, SmallestGap, StatisticRow, Verdict,
};
pub use preview::{
    CampaignFacts, JoinPreview, JoinStep, PreviewWith, PreviewedModel, PreviewedSeat, PrivacyLoss,
    ReportPart, ReportSize, Revealed, SeriesFacts,
};
pub use receipt::{Included, Proof, ShownReceipt};
pub use sites::{OwnSite, PerSite};
pub use spec::{
    ChallengeMistakes, ChallengeSpec, FeedbackSpec, InputsSpec, LevelsSpec, Mistake, PinSpec, SliceSpec,
    Span, TopicsSpec,
};
pub use speed::{ModelSpeed, ModelSpeeds, Speed};

/// The challenges known to a node.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Challenges {
    /// Challenges, newest first.
    pub challenges: Vec<ChallengeRow>,
    /// One row for each series of these windows, newest first.
    pub series: Vec<crate::series::SeriesRow>,
}

/// Summary of a challenge.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ChallengeRow {
    /// ID of the Challenge record.
    pub id: RecordId,
    /// ID of the Task record that defines the measurement.
    pub task: RecordId,
    /// Challenge name.
    pub name: String,
    /// Human-readable description of the scenario.
    pub scenario: String,
    /// Identity of the operator who signed the challenge.
    pub operator: PublicKey,
    /// Published name of that identity.
    pub operator_name: Option<String>,
    /// Lifecycle stage, according to this node's clock.
    pub stage: Stage,
    /// Phase of the aggregation batch.
    pub phase: String,
    /// Window number.
    pub window: u64,
    /// The challenge of the previous window.
    pub previous: Option<RecordId>,
    /// Number of models entered.
    pub models: usize,
    /// Number of slices measured.
    pub slices: usize,
    /// Number of accepted reports, once the committee has agreed on them.
    pub reports: u64,
    /// Minimum number of reports per replicate group required for a release.
    pub min_batch: u32,
    /// Number of replicate groups; 1 means no replication.
    pub replicate_groups: u32,
    /// Number of reports at which the window closes early; 0 means it closes only at its deadline.
    pub reports_expected: u32,
    /// ε of this window, per source record or per person.
    pub epsilon: f64,
    /// δ of the (ε, δ) guarantee.
    pub delta: f64,
    /// Present if the task requires one contribution per person.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub per_person: Option<crate::per_person::PerPerson>,
    /// Opening time of the window, in Unix milliseconds.
    pub opens_at_ms: u64,
    /// Closing time of the window, in Unix milliseconds.
    pub closes_at_ms: u64,
}

/// Lifecycle stage of a challenge.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Stage {
    /// Planned, not signed.
    Draft,
    /// Signed, but not yet open.
    Registered,
    /// Accepting reports.
    Open,
    /// No longer accepting reports; the result is pending.
    Closing,
    /// The result is available, or can no longer be produced.
    Closed,
    /// Ended without releasing a result.
    Aborted,
}

impl Stage {
    /// Its word in output.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Draft => "draft",
            Self::Registered => "registered",
            Self::Open => "open",
            Self::Closing => "closing",
            Self::Closed => "closed",
            Self::Aborted => "aborted",
        }
    }

    /// Whether something is still to come.
    #[must_use]
    pub const fn goes_on(self) -> bool {
        !matches!(self, Self::Closed | Self::Aborted)
    }
}

/// A challenge with its task.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ChallengeDetail {
    /// The summary, as returned in lists.
    #[serde(flatten)]
    pub row: ChallengeRow,
    /// The baseline slice, which represents laboratory conditions; empty if there is none.
    pub clean_slice: String,
    /// The slices, in leaderboard order.
    pub slice_texts: Vec<SliceText>,
    /// The models.
    pub entries: Vec<ChallengeEntry>,
    /// The aggregators, leader first.
    pub committee: Vec<ChallengeSeat>,
    /// `open`, `list`, `members`, `invited` or `endorsed-by`.
    pub eligibility: String,
    /// Eligible contributors, if the challenge lists them.
    pub eligible: Option<Vec<PublicKey>>,
    /// Identities whose endorsement is required.
    pub endorsers: Option<Vec<PublicKey>>,
    /// Deadline after which an aggregator with outstanding work is late, in Unix milliseconds.
    pub due_at_ms: u64,
    /// Maximum number of source records per report.
    pub records_max: u32,
    /// Maximum number of positive records per report, or of persons with one; absent if they have no limit of their own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub positives_max: Option<u32>,
    /// Whether each report is released by itself, without its company's name.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub per_site: bool,
    /// What is measured, such as `accuracy`, `f1` or `supplied`.
    #[serde(default)]
    pub metric: String,
    /// The ranking metric, if it is not a mean score or has a threshold.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ranking: Option<crate::boards::RankingMetric>,
    /// The signed `task.toml` for language models, if the challenge has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prompt: Option<String>,
    /// How to score a record, if contributors supply the scores.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scoring: Option<String>,
    /// The data contract, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub contract: Option<Box<crate::contract::DataContract>>,
    /// The payload of the Task record, in hex.
    #[serde(default)]
    pub task_payload: String,
    /// The mode in which this node joins unless told otherwise, according to its trust policy.
    #[serde(default)]
    pub mode: Mode,
    /// Whether squared sums for paired intervals are collected.
    pub paired: bool,
    /// Whether confidence sums for calibration are collected.
    pub calibration: bool,
    /// Recurrence schedule; absent for a single window.
    pub recurrence: Option<Recurring>,
    /// Whether this node's trust policy lets it contribute.
    pub protected: bool,
    /// Why trust in the network's default committee does not cover this one, if that is why it is not `protected`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub uncovered: Option<String>,
    /// Abort records, if the challenge was ended early.
    pub aborts: Vec<ChallengeAbort>,
    /// Progress of the window; present only on its aggregators, until it ends.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progress: Option<WindowProgress>,
    /// Number of reports that the leader has received so far. In a feedback series, the operator and the companies that have reported
    /// learn it too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reports_received: Option<u64>,
    /// The single-use invites to its series that this node created.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub invites: Vec<crate::invites::InviteRow>,
    /// The operator's reason, if the series was stopped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stopped: Option<String>,
    /// Status of this node's contribution, if it has joined.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub contribution: Option<OwnContribution>,
    /// This node's requests for approval to join the series, newest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub approvals: Vec<crate::approvals::ApprovalRequest>,
    /// This node's standing consent to the challenge's series of windows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consent: Option<StandingConsent>,
    /// With `to_join`: the notices of its preview.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notices: Vec<String>,
}

/// What an aggregator knows about a window that has not ended. It is not public.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WindowProgress {
    /// Number of reports that the leader has received; absent if it is unreachable or runs an earlier version.
    pub received: Option<u64>,
    /// Up to 1,000 contributors who have reported.
    pub reported: Vec<Participant>,
    /// Listed contributors, or participants of the campaign, who have not reported.
    pub not_reported: Vec<Participant>,
    /// Committee members that this node is connected to, including itself.
    pub reachable: Vec<Participant>,
    /// The other committee members.
    pub unreachable: Vec<Participant>,
}

/// Status of this node's contribution to a challenge.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct OwnContribution {
    /// `joined`, `reserved`, `charged`, `outbox`, `uploaded`, `counted`, `refunded`, `failed`, …
    pub state: String,
    /// Human-readable details, such as the cause of a failure or what the report is waiting for.
    pub detail: String,
    /// What the owner can do about a failure.
    #[serde(default, deserialize_with = "crate::failure::known_remedy")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub remedy: Option<Box<fieldmark_results::Remedy>>,
    /// How the records are scored.
    #[serde(default)]
    pub mode: Mode,
    /// Whether models are still being downloaded.
    #[serde(default)]
    pub is_fetching: bool,
    /// When the previous task's planned time ends and this one starts, in Unix milliseconds; absent unless it is waiting for that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub starts_at_ms: Option<u64>,
    /// When the report is sent, in Unix milliseconds; absent until the budget is reserved.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sends_at_ms: Option<u64>,
    /// Whether that time is still the worst case, which a noisy time can replace once the records are scored.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub may_send_sooner: bool,
    /// Progress of the evaluation, while it runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progress: Option<Progress>,
    /// Exact counts of failures, once the records are scored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub counts: Option<LocalCounts>,
    /// With `per_site`: this node's row on the leaderboard, once its report is proven to be counted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub site: Option<OwnSite>,
    /// Warnings about the dataset, for its owner only.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// Name and description of a challenge's slice.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SliceText {
    /// Slice name, as used in datasets.
    pub name: String,
    /// Description of the slice's condition.
    pub description: String,
}

/// A model in a challenge.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ChallengeEntry {
    /// ID of the Release record, or of an external model's column.
    pub release: RecordId,
    /// `name@version`, or an external model's name; absent until this node has the Release record.
    pub name: Option<String>,
}

/// A challenge's aggregator and its progress.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ChallengeSeat {
    /// Identity that operates the node.
    pub identity: PublicKey,
    /// Published name of that identity.
    pub name: Option<String>,
    /// Node key.
    pub node_key: PublicKey,
    /// Whether this node's trust policy includes this aggregator.
    pub trusted: bool,
    /// Whether its transcript is public.
    pub transcript: bool,
    /// Whether its commitment is public.
    pub committed: bool,
    /// Whether its share is public.
    pub share: bool,
    /// Protocol violations attributed to it: two conflicting values, or a missing share.
    pub faults: Vec<String>,
}

/// A series of windows.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Recurring {
    /// Seconds between window openings.
    pub period_seconds: f64,
    /// How many there are in all.
    pub windows: u32,
    /// Fraction of served predictions that is sampled.
    pub rate: f64,
    /// A window covers the requests served up to this many seconds before it opens.
    #[serde(default)]
    pub label_delay_seconds: f64,
    /// Whether new releases of the models enter the next window by themselves.
    #[serde(default)]
    pub follows_releases: bool,
}

/// Why a challenge was aborted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ChallengeAbort {
    /// Identity that aborted the challenge.
    pub by: PublicKey,
    /// Stable, machine-readable reason code.
    pub reason: String,
    /// Human-readable details.
    pub detail: String,
}

/// A newly created challenge.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct CreatedChallenge {
    /// ID of the Challenge record.
    pub challenge: RecordId,
    /// ID of the Task record that defines the measurement.
    pub task: RecordId,
    /// Expected precision of the results.
    pub plan: Plan,
    /// For a feedback series, what to expect if every report is full.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub forecast: Option<crate::feedback::Forecast>,
    /// The conditions that are tested and the columns that are not, in words.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub conditions: Option<String>,
    /// For a feedback series, why no campaign can improve its model.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub not_improvable: Option<String>,
    /// Warnings for the operator, such as an unreachable aggregator.
    #[serde(default)]
    pub notes: Vec<String>,
}

/// Selects a window of a challenge.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams)]
pub struct ShowWindow {
    /// Whether a name shared by several windows resolves to the joinable one, and a stranger's is refused, as when joining.
    #[serde(default)]
    pub to_join: bool,
}

/// Request to join a challenge.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct JoinChallenge {
    /// Name of the dataset.
    pub dataset: String,
    /// For trusted mode: the sums that `fieldmark challenge join` computed. Without them, the node evaluates in isolated mode.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scored: Option<ScoredSums>,
    /// If approval is required: the model servers that score the records. Without `scored`, this only requests approval.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remote: Option<crate::approvals::RemoteScoring>,
    /// Also join every later window on the same terms, in isolated mode, while the series' total ε per record stays within this bound.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub epsilon_max: Option<f64>,
    /// Accepts that anyone may report, which `epsilon_max` needs if the challenge is open to anyone.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub open: bool,
    /// The classes of each label, separated by `|`; none for a label that is not scored. Default: the map of
    /// an earlier join with this data, if it fits.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub label_map: BTreeMap<String, String>,
}

/// A challenge that this node has joined.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct JoinedChallenge {
    /// ID of the Challenge record.
    pub challenge: RecordId,
    /// ID of the Task record.
    pub task: RecordId,
    /// Name of the dataset.
    pub dataset: String,
    /// False only if `epsilon_max` gave consent for later windows without joining this one.
    pub joined: bool,
    /// The standing consent, if `epsilon_max` was given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consent: Option<StandingConsent>,
    /// Status of the contribution, if the node had already joined.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub before: Option<String>,
    /// That status as a human-readable sentence.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub told: Option<String>,
    /// Where to find more about the earlier report.
    #[serde(default, deserialize_with = "crate::failure::known_remedy")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub remedy: Option<Box<fieldmark_results::Remedy>>,
    /// Which test the label check skipped, and why.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub label_note: Option<String>,
    /// Warnings for the participant, such as an unreachable aggregator.
    #[serde(default)]
    pub notes: Vec<String>,
    /// The notices of its preview.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notices: Vec<String>,
}

/// Request to abort a window or to stop a series.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct AbortChallenge {
    /// Public reason.
    pub reason: String,
}

/// A challenge that this node has aborted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AbortedChallenge {
    /// ID of the Challenge record.
    pub challenge: RecordId,
    /// ID of the Task record.
    pub task: RecordId,
    /// ID of the Abort record.
    pub abort: RecordId,
}

/// Changes for the next window of a challenge.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NextWindow {
    /// Models to add.
    #[serde(default)]
    pub add: Vec<String>,
    /// Models to leave out.
    #[serde(default)]
    pub withdraw: Vec<String>,
    /// New aggregators, leader first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub committee: Vec<String>,
    /// New list of the identities that may contribute.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub eligible: Vec<String>,
    /// New endorsers: identities that they endorsed may contribute.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub endorsed_by: Vec<String>,
    /// New maximum number of records in a report.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub records_max: Option<u32>,
    /// Window length in seconds. Default: same as the previous window.
    #[serde(default)]
    pub window_seconds: Option<u64>,
    /// Absolute path of public rows on whose scores the bin edges are placed. Default: edges from earlier windows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub public_rows: Option<String>,
    /// Open an early window of a feedback series, for the datasets that are in no result yet. It cannot be combined with new terms.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub now: bool,
    /// Number of reports at which that window closes. Default: one from every eligible company.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reports_expected: Option<u32>,
}

/// A newly registered window of a challenge.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RegisteredWindow {
    /// ID of the Challenge record.
    pub challenge: RecordId,
    /// ID of the Task record.
    pub task: RecordId,
    /// ID of the previous window's Challenge record.
    pub previous: RecordId,
    /// Challenge name.
    pub name: String,
    /// Window number.
    pub window: u64,
    /// Opening time of the window, in Unix milliseconds.
    pub opens_at_ms: u64,
    /// Closing time of the window, in Unix milliseconds.
    pub closes_at_ms: u64,
    /// Models entered in this window.
    pub models: Vec<RecordId>,
    /// Models from the previous window that are not in this one. Their earlier results are kept.
    pub left: Vec<RecordId>,
    /// Accepted submissions that entered this window.
    #[serde(default)]
    pub submitted: Vec<SubmissionRow>,
    /// Accepted submissions for which this window had no room.
    #[serde(default)]
    pub waiting: Vec<SubmissionRow>,
}
