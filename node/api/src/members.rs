//! The members of a private network, and the invites to it.

use fieldmark_protocol::PublicKey;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::campaigns::Participant;

/// A private network, as this node knows it.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct Members {
    /// Name of the network.
    pub network: String,
    /// Current and removed members, the founder first.
    pub members: Vec<NetworkMember>,
    /// Unexpired invites that this node created.
    pub invites: Vec<IssuedInvite>,
}

/// An identity that was admitted.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct NetworkMember {
    /// The identity.
    pub identity: PublicKey,
    /// Its published name.
    pub name: Option<String>,
    /// `founder`, `administrator`, `member` or `removed`.
    pub role: String,
    /// Who gave it that role; absent for the founder.
    pub decided_by: Option<Participant>,
    /// When, by that identity's clock, in milliseconds since 1970.
    pub decided_at_ms: Option<u64>,
}

/// An invite, without its secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct IssuedInvite {
    /// The public key of its secret.
    pub id: PublicKey,
    /// When it expires, in milliseconds since 1970.
    pub expires_at_ms: u64,
    /// The identity that redeemed it.
    pub used_by: Option<PublicKey>,
}

/// A change to a member's role.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum MemberChange {
    /// End its membership.
    Remove,
    /// Undo a removal.
    Readmit,
    /// Make a member an administrator.
    Promote,
    /// Make an administrator an ordinary member.
    Demote,
}

/// Request to change a member's role.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ChangeMember {
    /// A name, fingerprint or key.
    pub member: String,
    /// The change.
    pub change: MemberChange,
    /// Confirms that removing an administrator also ends the memberships that it granted.
    #[serde(default)]
    pub with_members: bool,
}
