//! The marketplace: publishers, field evidence, and overviews of models, tasks and publishers.
//!
//! Everything here depends on the reader's trust policy. Scores of different leaderboards are not comparable.

use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::release::Access;
use fieldmark_protocol::{PublicKey, RecordId};
use fieldmark_results::{Conclusion, Warning};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::boards::{Cell, ContributorChange, Direction, Estimate, Unvetted, Weaknesses};
use crate::campaigns::OpenCampaign;
use crate::challenges::ChallengeRow;
use crate::issues::IssueRow;
use crate::releases::{ReleaseDetail, ReleaseRow};

mod publisher;
mod site;

pub use publisher::{
    Endorser, IdentityLookup, Publisher, PublisherStanding, Publishers, fingerprinted, with_fingerprint,
    without_fingerprint,
};
pub use site::{SiteFile, SiteLayout, SiteSelection, SiteSource};

/// What an overview or list includes.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize, IntoParams)]
pub struct Listing {
    /// Whether to include what unendorsed identities could have produced. A node leaves it out if its trust policy is `vetted_only`.
    #[serde(default)]
    pub include_unvetted: bool,
}

/// A released leaderboard whose committee the reader trusts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LeaderboardSummary {
    /// ID of the Challenge record. Two scores are comparable only if this is equal.
    pub id: RecordId,
    /// Challenge name.
    pub name: String,
    /// The identity that created the challenge.
    pub operator: Publisher,
    /// Scoring metric, as on the leaderboard. Every score is in [0, 1], and higher is better.
    pub metric: String,
    /// Display name of the score. For a loss, such as the Brier score, it says how the loss was converted.
    pub metric_label: String,
    /// Number of models entered.
    pub models: usize,
    /// Number of accepted reports, one per identity.
    pub contributors: u64,
    /// Whether anyone could contribute, so that the contributors may all be one party.
    pub open_to_anyone: bool,
    /// Why anyone could have stuffed it, under the reader's trust policy. Its warning is then the first of `doubts`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unvetted: Option<Unvetted>,
    /// Whether it measures production traffic instead of datasets.
    pub in_production: bool,
    /// Whether scores and ranks are means within sites.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub per_site: bool,
    /// The warnings of the leaderboard. Show them with every score.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<Warning>,
    /// The messages of `warnings`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub doubts: Vec<String>,
    /// Why its result is refused, if it is, in sentences. It then has no scores.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refusal: Option<String>,
    /// When the committee released the result, by its clocks, in Unix milliseconds.
    pub released_at_ms: u64,
    /// Position among the released and trusted windows of its series, starting at 1.
    pub window: usize,
    /// Number of those windows; 1 for a single challenge.
    pub windows: usize,
}

/// A release's result on one leaderboard. For a series, this is the latest window in which the release was entered.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FieldEvidence {
    /// The leaderboard.
    pub leaderboard: LeaderboardSummary,
    /// Rank by point estimate, starting at 1. Equal scores share a rank.
    pub rank: usize,
    /// Best and worst rank that the confidence intervals allow.
    pub rank_set: [u16; 2],
    /// Field score with its 95% confidence interval.
    pub score: Estimate,
    /// The slice with the lowest score, if the leaderboard has several.
    pub worst_slice: Option<WorstSlice>,
    /// Says who computed the scores, if that was not Fieldmark.
    pub origin: Option<String>,
}

impl FieldEvidence {
    /// `1 of 3`, or the rank set `1–2 of 3` if there is no significant difference from a neighbour.
    #[must_use]
    pub fn rank_text(&self) -> String {
        let ([best, worst], models) = (self.rank_set, self.leaderboard.models);
        match best == worst {
            true => format!("{best} of {models}"),
            false => format!("{best}–{worst} of {models}"),
        }
    }
}

/// A model's weakest slice.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WorstSlice {
    /// Slice name.
    pub name: String,
    /// Its score. The confidence interval covers the minimum over all slices.
    pub score: Estimate,
}

/// Released leaderboards that were left out because the reader does not trust their whole committee.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UntrustedLeaderboards {
    /// Their number. A series counts once.
    pub count: usize,
    /// The untrusted aggregators of the first of them, by the standing of their operators.
    pub aggregators: Vec<Publisher>,
    /// The command that trusts their committee.
    pub command: Option<String>,
}

/// The command that trusts a whole committee. It assumes of no member that it keeps a report private by itself.
#[must_use]
pub fn trust_command(committee: impl IntoIterator<Item = PublicKey>) -> String {
    let keys: Vec<String> = committee.into_iter().map(|key| key.to_string()).collect();
    format!("fieldmark trust add {}", keys.join(" "))
}

impl UntrustedLeaderboards {
    /// What was left out, and how to include it; `None` if nothing was.
    #[must_use]
    pub fn note(&self) -> Option<String> {
        let name = |one: &Publisher| fingerprinted(one.name.as_deref(), &one.identity);
        let names = self.aggregators.iter().map(name).collect::<Vec<_>>().join(", ");
        let (left_out, which) = match self.count {
            1 => (
                "1 leaderboard is left out, because you do not trust its".to_owned(),
                "it",
            ),
            count => (
                format!("{count} leaderboards are left out, because you do not trust their"),
                "the first",
            ),
        };
        Some(format!(
            "{left_out} whole committee. If you trust {names}, include {which} with `{}`; they may then also receive your \
             reports when you join a challenge.",
            self.command.as_ref()?
        ))
    }
}

/// A release's result on one leaderboard, by condition and over time.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct FieldResult {
    /// The summary, as returned in search results.
    pub evidence: FieldEvidence,
    /// The operator's description of the scenario.
    pub scenario: String,
    /// Scores by slice, in the leaderboard's order.
    pub conditions: Vec<ConditionScore>,
    /// Field scores in the trusted windows of the series, oldest first; empty for a single window.
    pub history: Vec<HistoryPoint>,
    /// If a window or a campaign compared the release with its parent: the outcome in sentences.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub comparison: Vec<String>,
    /// The conditions under which the release fails, pooled over the latest windows; absent if none are measured.
    #[serde(flatten)]
    pub weaknesses: Option<Weaknesses>,
}

/// The most important result of an earlier version.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct EarlierResult {
    /// ID of its Release record.
    pub release: RecordId,
    /// Its `name@version`.
    pub name: String,
    /// The result.
    pub result: FieldResult,
}

impl FieldResult {
    /// Whether it is the held-out result of the campaign that trained the release, which [`ModelOverview::verdict`] states.
    #[must_use]
    pub fn is_verdict(&self) -> bool {
        self.weaknesses.as_ref().is_some_and(|own| own.is_held_out)
    }
}

impl ModelOverview {
    /// The verdict of the improvement campaign that trained the release. Once a later result of its publisher has findings, that says which remain.
    #[must_use]
    pub fn verdict(&self) -> Option<Conclusion> {
        let origin = self.release.campaign.as_ref()?;
        let (scores, mut verdict) = origin.selection.clone().zip(origin.conclusion.clone())?;
        if let Some((result, later)) = self.leading_findings()
            && result.evidence.leaderboard.operator.identity == self.release.row.author
        {
            let name = format!("{}@{}", self.release.row.name, self.release.row.version);
            verdict.statements = scores.before(later).statements(&name);
        }
        Some(verdict)
    }

    /// The most important result that measures conditions. One that anyone could have stuffed never leads.
    #[must_use]
    pub fn leading_findings(&self) -> Option<(&FieldResult, &Weaknesses)> {
        let is_vetted = |result: &&FieldResult| result.evidence.leaderboard.unvetted.is_none();
        let mut vetted = self.results.iter().filter(is_vetted);
        vetted.find_map(|result| Some((result, result.weaknesses.as_ref().filter(|own| !own.is_held_out)?)))
    }
}

/// A score under one condition.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ConditionScore {
    /// Slice name.
    pub slice: String,
    /// The operator's description of the slice.
    pub description: String,
    /// Whether this is the baseline slice.
    pub is_clean: bool,
    /// The score, which is hidden if there are too few records.
    pub score: Cell,
}

/// A field score in one window of a series.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct HistoryPoint {
    /// ID of the window's Challenge record.
    pub challenge: RecordId,
    /// Challenge name.
    pub name: String,
    /// Opening time of the window, in Unix milliseconds.
    pub opens_at_ms: u64,
    /// Number of accepted reports.
    pub contributors: u64,
    /// Field score with its 95% confidence interval.
    pub score: Estimate,
    /// Best and worst possible rank.
    pub rank_set: [u16; 2],
    /// The change since the previous point, if the two windows are comparable.
    pub change: Option<Direction>,
    /// How the contributors or their volume changed, which can also move the score.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub turnover: Option<ContributorChange>,
    /// The warnings of the window's leaderboard.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<Warning>,
}

/// Everything that a buyer needs to know about a release.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ModelOverview {
    /// The release, with its card and manifest.
    pub release: ReleaseDetail,
    /// Its publisher.
    pub publisher: Publisher,
    /// Whether the card is shown, or why not.
    pub card_status: CardStatus,
    /// Access terms and licence text.
    pub terms: AccessTerms,
    /// Results on trusted leaderboards, the most important first: those of known operators, then by contributors.
    pub results: Vec<FieldResult>,
    /// The latest earlier versions that have a result, newest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub earlier_results: Vec<EarlierResult>,
    /// If there are no `results`: the latest trusted leaderboard that hides this release's score.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unscored: Option<LeaderboardSummary>,
    /// Leaderboards with this release that were left out.
    pub untrusted: UntrustedLeaderboards,
    /// Challenges with this release that accept reports now or will later.
    pub open_challenges: Vec<OpenChallenge>,
    /// The publisher's campaigns on this model that companies can still join.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub open_campaigns: Vec<OpenCampaign>,
    /// All releases of the model including this one, newest first, each followed by its variants.
    pub versions: Vec<VersionRow>,
    /// Open issues of the model, newest first.
    pub open_issues: Vec<OpenIssueRow>,
    /// Number of closed issues.
    pub closed_issues: usize,
    /// How to download the release.
    pub fetch: FetchInstructions,
}

/// Whether a release's card is available on this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum CardStatus {
    /// The card is here.
    Present,
    /// The release has no card.
    Missing,
    /// The card exceeds the size limit.
    TooLarge,
    /// No node that has the card has responded yet.
    Unreachable,
}

impl CardStatus {
    /// A sentence that replaces the card; `None` if the card is present.
    #[must_use]
    pub const fn explanation(self) -> Option<&'static str> {
        match self {
            Self::Present => None,
            Self::Missing => Some("This release has no model card."),
            Self::TooLarge => Some("The model card is too large to show."),
            Self::Unreachable => Some(
                "The model card could not be fetched yet: no node that has it responded. Try again later.",
            ),
        }
    }
}

/// Who may download a release, and under which licence.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct AccessTerms {
    /// `public`, `request` or `feedback`.
    pub access: Access,
    /// The terms in a sentence or two.
    pub description: String,
    /// Identities that serve the weights besides the publisher.
    pub mirrors: Vec<Publisher>,
    /// The hash that `--accept-license` signs, for a restricted release.
    pub license_hash: Option<ContentHash>,
    /// Path of the licence file, if the release has one.
    pub license_file: Option<String>,
    /// Text of that file, if it could be fetched.
    pub license_text: Option<String>,
    /// This node's own access. Confidential, so it is absent from the public pages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standing: Option<crate::access::Standing>,
}

/// A challenge that accepts reports now or will later.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct OpenChallenge {
    /// The challenge.
    pub challenge: ChallengeRow,
    /// Its operator.
    pub operator: Publisher,
    /// Whether the reader trusts its whole committee.
    pub trusted: bool,
}

/// An open issue.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct OpenIssueRow {
    /// The issue.
    pub issue: IssueRow,
    /// Its author.
    pub author: Publisher,
}

/// A version or variant of a model.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct VersionRow {
    /// ID of the Release record.
    pub id: RecordId,
    /// Version, such as `1.0.0` or `1.0.0+int8`.
    pub version: String,
    /// The release of which this is a variant.
    pub variant_of: Option<RecordId>,
    /// Required runtime.
    pub runtime: String,
    /// Total size of all artifacts, in bytes.
    pub size_bytes: u64,
    /// Who may download it.
    pub access: Access,
    /// When it was signed, by the author's clock, in Unix milliseconds.
    pub published_at_ms: u64,
    /// Whether it was withdrawn.
    pub withdrawn: bool,
    /// Its score minus its parent's, if it is the result of a campaign and significantly worse on the held-out comparison.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub worse_than_parent: Option<Estimate>,
    /// Whether this is the newest release that is neither withdrawn nor a variant.
    pub is_latest: bool,
}

/// The lines that download a release.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FetchInstructions {
    /// `FINGERPRINT/NAME@VERSION`, which means this release on every node.
    pub reference: String,
    /// An invite to this node's network, if the node has an address that others can reach.
    pub invite: Option<String>,
    /// The steps in order. `join`, `node` and `request` are preparations; the others are alternatives.
    pub steps: Vec<FetchStep>,
    /// How to get a prediction: `serve`, `predict` and `python`. Empty unless the model takes named columns or classifies texts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub usage: Vec<FetchStep>,
}

/// One way to download a release, or a preparation for it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FetchStep {
    /// `join`, `node`, `request`, `pull`, `transformers` or `ollama`; or `serve`, `predict` or `python`.
    pub kind: String,
    /// Heading.
    pub title: String,
    /// Shell commands.
    pub lines: Vec<String>,
}

/// The tasks that releases are published for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TaskList {
    /// Tasks, those with the most leaderboards first, then those with the most releases.
    pub tasks: Vec<TaskSummary>,
    /// Whether further tasks were omitted.
    pub more: bool,
}

/// Counts for one task.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TaskSummary {
    /// Task name, such as `text-classification`.
    pub task: String,
    /// Number of releases.
    pub releases: usize,
    /// Number of trusted leaderboards. A series counts once.
    pub leaderboards: usize,
    /// Number of open challenges.
    pub open_challenges: usize,
}

/// A task's leaderboards and open challenges: those in which a release for the task is entered.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct TaskOverview {
    /// Task name.
    pub task: String,
    /// Number of releases.
    pub releases: usize,
    /// The latest trusted window of each series, the most important first: those of known operators, then by contributors.
    pub leaderboards: Vec<TaskLeaderboard>,
    /// Leaderboards that were left out.
    pub untrusted: UntrustedLeaderboards,
    /// Challenges that accept reports now or will later, those of trusted committees first.
    pub open_challenges: Vec<OpenChallenge>,
    /// Whether further leaderboards or challenges were omitted.
    pub more: bool,
}

/// A leaderboard with its models.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TaskLeaderboard {
    /// The leaderboard.
    pub leaderboard: LeaderboardSummary,
    /// The operator's description of the scenario.
    pub scenario: String,
    /// Models that have a score, best first.
    pub entries: Vec<LeaderboardEntry>,
}

/// A model's row on a task's leaderboard.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LeaderboardEntry {
    /// ID of the Release record, or of an external model's column.
    pub release: RecordId,
    /// `name@version`, or the name of an external model.
    pub name: String,
    /// The release's publisher; absent for an external model, which has no page.
    pub publisher: Option<Publisher>,
    /// Whether the release was withdrawn.
    pub withdrawn: bool,
    /// Its score minus its parent's, if it is the result of a campaign and significantly worse on the held-out comparison.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub worse_than_parent: Option<Estimate>,
    /// Its result.
    pub evidence: FieldEvidence,
}

/// A publisher with its models.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PublisherOverview {
    /// The publisher.
    pub publisher: Publisher,
    /// Its description of itself.
    pub about: String,
    /// Other identities with the same or a similar-looking name, by standing.
    pub namesakes: Vec<Publisher>,
    /// The latest release of each model, newest first.
    pub models: Vec<ReleaseRow>,
    /// Number of models, including those that were omitted.
    pub model_count: usize,
    /// Number of releases.
    pub release_count: usize,
    /// Leaderboards with these models that were left out.
    #[serde(default)]
    pub untrusted: UntrustedLeaderboards,
}

/// The licence file of a release.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LicenseText {
    /// Path of the licence file, if the release has one.
    pub file: Option<String>,
    /// Its text, if it could be fetched.
    pub text: Option<String>,
}
