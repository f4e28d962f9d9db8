//! Invites for people on other machines, and connecting to the nodes that one names.

use fieldmark_protocol::{PublicKey, RecordId};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

/// Request to create an invite.
#[derive(Debug, Clone, Serialize, Deserialize, IntoParams)]
pub struct InviteTo {
    /// A challenge or campaign. If absent, the invite is to the network only.
    pub challenge: Option<String>,
}

/// Request to create a single-use invite.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewInvite {
    /// A challenge or campaign. If absent, the invite is to the network only.
    pub challenge: Option<String>,
    /// How long it is valid: 7 days by default, and at most 90.
    pub expires_in_seconds: Option<u64>,
    /// Whom it is for, which is also the suggested name of their node. Required on a public network.
    pub name: Option<String>,
    /// `company` (the default), `vendor` (or `researcher`) or `aggregator`. It needs `name`.
    pub role: Option<String>,
}

/// A signed invite.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct MadeInvite {
    /// The invite string to share.
    pub invite: String,
    /// Where others can connect from: `everywhere`, `this network` or `this machine`.
    pub reachable_from: String,
    /// What the invite cannot do, and how to fix that.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// The decoded contents of the invite.
    #[serde(flatten)]
    pub contents: InviteContents,
}

/// The contents of an invite.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct InviteContents {
    /// Name of the network.
    pub network: String,
    /// The inviter.
    pub inviter: NamedIdentity,
    /// libp2p addresses to connect to.
    pub addresses: Vec<String>,
    /// The challenge or campaign that the invite is for, if any.
    pub challenge: Option<InvitedTo>,
    /// Present if the network is private.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub private: Option<PrivateInvite>,
    /// Present if the invite is for one named party.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub invitee: Option<Invitee>,
}

/// What an invite offers to one named party.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Invitee {
    /// Identifies the invite without revealing its secret.
    pub invite: PublicKey,
    /// When the invite expires, in milliseconds since 1970.
    pub expires_at_ms: u64,
    /// The suggested name.
    pub name: String,
    /// `company`, `vendor` or `aggregator`.
    pub role: String,
    /// The terms of the series, as the inviter states them.
    pub terms: Option<crate::invites::SeriesTerms>,
}

/// The terms of an invite to a private network.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PrivateInvite {
    /// Identifies the invite without revealing its secret.
    pub id: PublicKey,
    /// The network's founder.
    pub founder: PublicKey,
    /// When the invite expires, in milliseconds since 1970.
    pub expires_at_ms: u64,
}

/// The challenge or campaign in an invite.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct InvitedTo {
    /// ID of the Challenge or Campaign record.
    pub id: RecordId,
    /// Name of the challenge or campaign.
    pub name: String,
    /// The committee, leader first.
    pub aggregators: Vec<NamedIdentity>,
    /// Whether it is a campaign.
    pub is_campaign: bool,
}

/// An identity with its name as known to the inviter.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NamedIdentity {
    /// The identity.
    pub identity: PublicKey,
    /// Published name; may be empty.
    pub name: String,
}

/// Nodes to connect to.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ConnectTo {
    /// libp2p addresses.
    pub addresses: Vec<String>,
}

/// Connection attempts that were started. The node's status shows whether they succeed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Connecting {
    /// Number of addresses being dialled.
    pub connecting: usize,
}

/// The aggregators that a node knows.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Aggregators {
    /// Trusted ones first, then by completed windows.
    pub aggregators: Vec<AggregatorRow>,
}

/// An identity that runs an aggregator node, and how the windows of its committees ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AggregatorRow {
    /// The identity.
    pub identity: PublicKey,
    /// Published name.
    pub name: Option<String>,
    /// The domain that it has published. Its proof was not checked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub claimed_domain: Option<String>,
    /// Whether the reader trusts it as an aggregator.
    pub trusted: bool,
    /// Windows whose result was published.
    pub completed: u64,
    /// Windows that ended without a result, because too few companies reported.
    pub too_few_reports: u64,
    /// Windows that were aborted for another reason, by any aggregator or by their operator.
    pub aborted: u64,
    /// Windows in which another aggregator has published its share, and this one has not.
    pub withheld: u64,
}
