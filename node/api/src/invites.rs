//! Single-use invites, and the series that wait for this node to join.

use fieldmark_protocol::{PublicKey, RecordId};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::campaigns::Participant;

/// The single-use invites that this node created, by expiry. Unused ones are listed until 30 days after they expire.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct InviteRows {
    /// The invites.
    pub invites: Vec<InviteRow>,
}

/// A single-use invite, without its secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct InviteRow {
    /// The public key of its secret.
    pub id: PublicKey,
    /// Whom it was created for; may be empty.
    pub name: String,
    /// `company`, `vendor` or `aggregator`.
    pub role: String,
    /// The first record of the series that it is for.
    pub series: Option<RecordId>,
    /// Name of that series.
    pub series_name: Option<String>,
    /// `open`, `redeemed`, `expired` or `cancelled`.
    pub state: String,
    /// When it expires, in milliseconds since 1970.
    pub expires_at_ms: u64,
    /// Who redeemed it.
    pub used_by: Option<Participant>,
}

/// The series that this node is invited to or named in, can still join, and has not joined.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct Invitations {
    /// The series, by closing time.
    pub invitations: Vec<Invitation>,
}

/// A series that this node may join.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Invitation {
    /// The first record of the series.
    pub series: RecordId,
    /// What to preview or join: the Challenge record of the current window, or the Campaign record.
    pub record: RecordId,
    /// Name of the series.
    pub name: String,
    /// Its operator.
    pub operator: Participant,
    /// Its aggregators, leader first.
    pub committee: Vec<Participant>,
    /// A summary of its terms.
    pub terms: SeriesTerms,
}

/// A summary of the terms of a series.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct SeriesTerms {
    /// `challenge`, `feedback` or `campaign`.
    pub kind: crate::series::JoinKind,
    /// ε of one window, or of a whole campaign.
    pub epsilon: f64,
    /// δ.
    pub delta: f64,
    /// What ε protects: `person` or `source record`.
    pub unit: String,
    /// When the window closes, a feedback series ends, or a campaign stops waiting for companies, in milliseconds since 1970.
    pub closes_at_ms: u64,
}
