//! Where every cell of a board comes from, for programs: the records, the entries of the released vector, the formula, the
//! noise.

use std::collections::BTreeMap;

use fieldmark_protocol::RecordId;
use fieldmark_protocol::id::ContentHash;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The provenance of a leaderboard.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Provenance {
    /// ID of the Challenge record.
    pub challenge: RecordId,
    /// ID of the Task record.
    pub task: RecordId,
    /// The leaderboard's checkpoint hash.
    pub checkpoint: ContentHash,
    /// Hash of the trust policy applied to the leaderboard.
    pub trust_policy: ContentHash,
    /// IDs of all records that the leaderboard is derived from.
    pub inputs: Vec<RecordId>,
    /// The noise added to each entry.
    pub noise: Noise,
    /// Replicate groups, whose sums add up to the entries; empty if the task has none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<GroupOf>,
    /// The formulas by name.
    pub formulas: BTreeMap<String, String>,
    /// The entries of the released vector, in order.
    pub entries: Vec<EntryOf>,
    /// All cells; empty until the result is released.
    pub cells: Vec<CellOf>,
}

/// The noise added to each entry of the released vector.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Noise {
    /// σ² of one aggregator's discrete Gaussian.
    pub sigma_squared: u64,
    /// Number of aggregators, each of which adds this noise.
    pub aggregators: usize,
    /// Number of replicate groups, each of which gets noise from every aggregator; 1 if the task has none.
    pub groups: u32,
    /// Noise variance per entry: `sigma_squared` × `aggregators` × `groups`.
    pub variance: u128,
}

/// One replicate group.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct GroupOf {
    /// Group number, starting at 1.
    pub group: u32,
    /// Number of accepted reports in the group.
    pub reports: u64,
    /// Zero-based offset of the group's values in each AggregateShare. There is one value per entry.
    pub first: usize,
    /// Noise variance of each of the group's values.
    pub noise_variance: u128,
    /// IDs of the committee's AggregateShare records, from which the group's sum is computed.
    pub shares: Vec<RecordId>,
}

/// One entry of the released vector.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct EntryOf {
    /// Index in the vector.
    pub index: usize,
    /// Description of what the entry counts.
    pub counts: String,
    /// Multiplier in the released vector.
    pub weight: u64,
    /// Maximum contribution of one record, before the multiplier.
    pub per_record_max: u32,
    /// Whether it is released as `weight · (2v − per_record_max · n)`.
    pub centred: bool,
}

/// One cell of the leaderboard.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct CellOf {
    /// Release that the cell describes; absent for leaderboard-wide figures.
    pub release: Option<RecordId>,
    /// The release, as `name@version`.
    pub model: Option<String>,
    /// `field`, `slice:NAME`, `rank`, `without_a_group`, `calibration_gap`, `records`, or `metric:NAME` with its slice and
    /// class.
    pub column: String,
    /// Name of the formula.
    pub formula: String,
    /// Indices of the entries that the cell is computed from.
    pub entries: Vec<usize>,
    /// Variance of the noise in each of these entries.
    pub noise_variance: u128,
    /// Records that the cell is computed from: the task, the release, and the committee's Transcripts, ShareCommitments and
    /// AggregateShares.
    pub records: Vec<RecordId>,
    /// Hash of the trust policy applied to the cell.
    pub trust_policy: ContentHash,
}
