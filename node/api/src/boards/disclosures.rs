//! What a reader should know beside a leaderboard. Unlike the leaderboard, it changes as further records are signed.

use fieldmark_protocol::{PublicKey, RecordId};
use fieldmark_results::Conclusion;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{Estimate, Fixed};

/// An identity with its published name, which nobody vouches for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Party {
    /// The identity key.
    pub identity: PublicKey,
    /// The published name.
    pub name: Option<String>,
}

/// The name with the fingerprint.
impl std::fmt::Display for Party {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&crate::marketplace::fingerprinted(
            self.name.as_deref(),
            &self.identity,
        ))
    }
}

/// Witnesses of a leaderboard, and what else its operator and its authors tried.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Disclosures {
    /// What the leaderboard means, with its warnings.
    #[serde(default)]
    pub conclusion: Conclusion,
    /// Identities that cosigned the result, or that the operator asked to.
    pub witnesses: Vec<Witness>,
    /// The listed contributors, or the endorsers of contributors; empty if anyone may contribute.
    pub eligible: Vec<Party>,
    /// How many releases each author entered.
    pub authors: Vec<AuthorEntries>,
    /// The newest 100 of the operator's other challenges and windows with the same models, in the order of their openings.
    pub other_challenges: Vec<OtherChallenge>,
    /// Number of all such challenges.
    pub other_challenges_total: usize,
    /// How many of them have no result, because they were aborted, failed or have not finished.
    pub without_result: usize,
    /// The position at which the operator's log forked. Its later challenges without a result no longer count.
    pub operator_forked_at: Option<u64>,
    /// Number of later windows in this series.
    pub later_windows: usize,
    /// The latest window of this series that has a result, if it is a later one.
    pub latest: Option<OtherChallenge>,
    /// The campaign results on this leaderboard that are significantly worse than their parents. A proof does not cover them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub worse_than_parent: Vec<WorseResult>,
    /// An upper bound on ε for a company that has more data than the task takes, and reports a sample. Absent for a feedback
    /// window, whose ε covers that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub epsilon_sampled: Option<Fixed>,
}

/// A campaign's result that is significantly worse than its parent on the held-out comparison.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WorseResult {
    /// ID of the Release record.
    pub release: RecordId,
    /// Its name and version.
    pub name: String,
    /// Its field score minus its parent's.
    pub difference: Estimate,
}

/// A cosigner's part in a challenge.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// It signed the challenge.
    Operator,
    /// It is on the committee.
    Aggregator,
    /// The operator asked it to cosign.
    Named,
    /// It cosigned without being asked.
    Unnamed,
}

/// An identity that cosigned a result, or was asked to.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Witness {
    /// Who it is.
    #[serde(flatten)]
    pub party: Party,
    /// Its part in the challenge.
    pub role: Role,
    /// Whether it cosigned exactly this result.
    pub cosigned: bool,
    /// Whether it cosigned another result of the same window.
    pub disagrees: bool,
    /// How many records of the operator's log it had seen.
    pub operator_records: u64,
    /// Whether the reader has that same part of the operator's log.
    pub saw_same_log: bool,
}

impl Witness {
    /// Whether it confirms the result and the operator's log, and is neither the operator nor an aggregator.
    #[must_use]
    pub const fn is_independent_confirmation(&self) -> bool {
        self.cosigned && self.saw_same_log && matches!(self.role, Role::Named | Role::Unnamed)
    }
}

/// How many releases an author entered. Each is another chance to come first by luck.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AuthorEntries {
    /// The author.
    #[serde(flatten)]
    pub party: Party,
    /// Releases on this leaderboard.
    pub here: usize,
    /// Different releases here and in the operator's other challenges with the same models.
    pub overall: usize,
}

/// Another challenge of the same operator.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct OtherChallenge {
    /// ID of the Challenge record.
    pub challenge: RecordId,
    /// Challenge name.
    pub name: String,
    /// Phase of its batch: `open`, `released`, `aborted`, …
    pub phase: String,
    /// Reason for the abort, if it was aborted.
    pub abort: Option<String>,
    /// When its window opened, in Unix milliseconds.
    pub opens_at_ms: u64,
    /// Whether it is a window of the same series.
    pub in_series: bool,
}
