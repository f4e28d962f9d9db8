//! What a contributor can show for its report.

use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::{PublicKey, RecordId, ReportId};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::OwnSite;

/// Status of this node's contribution, with proof.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ShownReceipt {
    /// `joined`, `reserved`, `charged`, `uploaded`, `counted`, `refunded`, `failed`, …
    pub state: String,
    /// Human-readable details.
    pub detail: String,
    /// With `per_site`: this node's row on the leaderboard. The inclusion proof reveals it too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub site: Option<OwnSite>,
    /// Proof of receipt and inclusion.
    #[serde(flatten)]
    pub proof: Proof,
}

/// Evidence that this node's report was received and counted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Proof {
    /// Report ID.
    pub report: ReportId,
    /// When the leader received the report, by the leader's clock; absent without a receipt.
    pub received_at_ms: Option<u64>,
    /// The leader's node key and its signature over the receipt, in hex.
    pub receipt: Option<(PublicKey, String)>,
    /// Merkle inclusion proof for the root that the committee signed.
    pub inclusion: Option<Included>,
}

/// A Merkle path to the root in all k Transcripts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Included {
    /// Position among the accepted report IDs, in leaf order.
    pub index: u64,
    /// The report's replicate group or site, starting at 1 and determined by its position; absent if there are no groups.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<u64>,
    /// Number of accepted reports.
    pub count: u64,
    /// Hashes from the leaf to the root, nearest first.
    pub path: Vec<ContentHash>,
    /// Merkle root.
    pub root: ContentHash,
    /// IDs of the Transcript records, in committee order.
    pub transcripts: Vec<RecordId>,
}
