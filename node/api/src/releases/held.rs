//! What a node holds of releases, who else has them, and how they end.

use fieldmark_protocol::{PublicKey, RecordId};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::boards::Estimate;

/// Locally stored releases and their disk usage.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Held {
    /// Releases, sorted by name and version.
    pub releases: Vec<HeldRow>,
    /// Disk space used by all models, in bytes. Partial downloads count at their full size.
    pub used_bytes: u64,
    /// Disk quota for models, in bytes.
    pub quota_bytes: u64,
}

/// A release that is fully or partly stored locally.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct HeldRow {
    /// ID of the Release record.
    pub id: RecordId,
    /// Name of the model.
    pub name: String,
    /// Version.
    pub version: String,
    /// Identity of the author.
    pub author: PublicKey,
    /// Published name of that identity.
    pub author_name: Option<String>,
    /// Total size of all artifacts, in bytes.
    pub size_bytes: u64,
    /// Number of those bytes that are stored locally.
    pub held_bytes: u64,
    /// Whether all files are stored locally.
    pub whole: bool,
    /// Whether those that running it needs are.
    #[serde(default)]
    pub runnable: bool,
    /// `held` (kept until removed), `lent` (cached for a challenge, peers or the hub) or `unfinished` (partly downloaded).
    pub state: String,
    /// Shortest reference that identifies the release on this node.
    pub reference: String,
    /// What is using the release: open challenges and its runner.
    pub used_by: Vec<String>,
    /// Whether it was withdrawn.
    pub withdrawn: bool,
    /// Its score minus its parent's, if it is the result of a campaign and significantly worse on the held-out comparison.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub worse_than_parent: Option<Estimate>,
    /// The latest version of its model, if this is the latest that the node holds, and the other is not known to be worse.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub upgrade: Option<Upgrade>,
}

/// A later version of a stored release.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Upgrade {
    /// Its version.
    pub version: String,
    /// Whether trusted committees found each version since the stored one significantly better than its parent.
    pub is_better: bool,
    /// The command that compares both versions on this node's traffic, if requests to the model are stored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compare: Option<String>,
    /// What to do about stored vectors, if a campaign has changed the model's embeddings.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub vectors: Option<String>,
    /// The command that upgrades.
    pub command: String,
    /// The command that rolls back.
    pub rollback: String,
}

/// Options for removing a release.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams)]
pub struct Removal {
    /// Remove the release even if it is loaded or entered in an open challenge.
    #[serde(default)]
    pub force: bool,
}

/// A removed release.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Removed {
    /// ID of the Release record.
    pub release: RecordId,
    /// The release, as `name@version`.
    pub name: String,
    /// Disk space freed, in bytes. Files that are still needed elsewhere are kept.
    pub freed_bytes: u64,
}

/// Request to withdraw a release.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct WithdrawRelease {
    /// Reason, shown to everyone who requests the release.
    pub reason: String,
}

/// A withdrawn release.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WithdrawnRelease {
    /// ID of the Release record.
    pub release: RecordId,
    /// The release, as `name@version`.
    pub name: String,
    /// ID of the Withdrawal record.
    pub withdrawal: RecordId,
}

/// A cancelled download.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CancelledPull {
    /// ID of the Release record.
    pub release: RecordId,
}

/// The nodes that confirmed before the timeout that they have a release.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Holders {
    /// ID of the Release record.
    pub release: RecordId,
    /// Connected nodes that have every file.
    pub holders: Vec<Holder>,
}

/// A node that has every file of a release.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Holder {
    /// Node key.
    pub node_key: PublicKey,
    /// Identity that operates the node.
    pub identity: Option<PublicKey>,
    /// Published name of that identity.
    pub name: Option<String>,
}
