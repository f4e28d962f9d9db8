//! A node's identity with its other nodes, and what identities say of each other.

use fieldmark_protocol::{PublicKey, RecordId};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// An identity, as recorded in the data directory of one of its nodes.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct IdentityView {
    /// The identity.
    pub identity: PublicKey,
    /// Published name.
    pub name: String,
    /// Key of this data directory's node.
    pub node_key: PublicKey,
    /// Whether that key was revoked, in which case this node no longer signs anything.
    pub revoked: bool,
    /// Number of records from the identity's own log that are stored locally.
    pub records: u64,
    /// Minimum known length of the log, while the node is fetching it from peers and signing is paused.
    pub awaited: Option<u64>,
    /// Nodes with valid certificates.
    pub nodes: Vec<NodeView>,
    /// Bootstrap addresses of other nodes.
    pub through: Vec<String>,
    /// Privacy budget spent by this data directory's sources.
    pub spent: Vec<Spent>,
}

/// A node that belongs to the identity.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NodeView {
    /// Node key.
    pub node_key: PublicKey,
    /// The node's roles.
    pub roles: Vec<String>,
    /// Number of records from its log that are stored locally.
    pub records: u64,
}

/// Privacy budget spent by a data source. This format is stored in identity backups, so fields are only ever added, with a
/// default.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Spent {
    /// The data source.
    pub source: String,
    /// ε spent.
    pub epsilon: f64,
    /// Total ε that may be spent.
    pub limit: f64,
}

/// Request to revoke a node's certificate.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RevokeNode {
    /// Node key.
    pub node_key: PublicKey,
    /// Number of records in its log that remain valid.
    #[serde(default)]
    pub records: Option<u64>,
    /// Human-readable reason.
    #[serde(default)]
    pub reason: String,
}

/// A node whose certificate was revoked.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RevokedNode {
    /// ID of the revocation record.
    pub revocation: RecordId,
    /// Node key.
    pub node_key: PublicKey,
}

/// Request to endorse an identity.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Endorse {
    /// The identity to endorse.
    pub identity: PublicKey,
    /// The endorsed role. Default: contributor.
    #[serde(default)]
    pub role: Option<String>,
    /// Expiry time, in Unix milliseconds; 0 means never.
    #[serde(default)]
    pub expires_at_ms: u64,
    /// Whether to revoke an earlier endorsement.
    #[serde(default)]
    pub revoked: bool,
}

/// A signed endorsement.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Endorsed {
    /// ID of the Endorsement record.
    pub endorsement: RecordId,
    /// The endorsed identity.
    pub identity: PublicKey,
    /// The endorsed role.
    pub role: String,
    /// Whether this revokes an earlier endorsement.
    pub revoked: bool,
}

/// The latest endorsement of an identity from each endorser.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Endorsements {
    /// The endorsed identity.
    pub identity: PublicKey,
    /// One entry per endorser.
    pub endorsements: Vec<EndorsementRow>,
}

/// One identity's endorsement of another.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct EndorsementRow {
    /// ID of the Endorsement record.
    pub id: RecordId,
    /// Identity of the endorser.
    pub by: PublicKey,
    /// Published name of that identity.
    pub by_name: Option<String>,
    /// The endorsed role.
    pub role: String,
    /// Expiry time, in Unix milliseconds; 0 means never.
    pub expires_at_ms: u64,
    /// Whether this revokes an earlier endorsement.
    pub revoked: bool,
    /// Creation time by the signer's clock, in Unix milliseconds.
    pub created_at_ms: u64,
}
