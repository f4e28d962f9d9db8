//! What an invite for one named party adds: its name, its role and a summary of the terms.

use super::{InviteError, shown};

/// Longest suggested name, in bytes: the limit of a data directory's name.
const NAME_BYTES_MAX: usize = 64;

/// What the invitee is asked to be.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum InviteeRole {
    /// Reports on its own data.
    Company = 0,
    /// Publishes models.
    Vendor = 1,
    /// Serves on committees.
    Aggregator = 2,
}

impl InviteeRole {
    /// Its name in options and output.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Company => "company",
            Self::Vendor => "vendor",
            Self::Aggregator => "aggregator",
        }
    }

    /// The role with this name. A researcher is a vendor.
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        [Self::Company, Self::Vendor, Self::Aggregator]
            .into_iter()
            .find(|role| role.name() == name)
            .or((name == "researcher").then_some(Self::Vendor))
    }
}

/// Whom an invite is for.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Offer {
    /// The suggested name of a new data directory.
    #[prost(string, tag = "1")]
    pub name: String,
    /// An [`InviteeRole`].
    #[prost(enumeration = "InviteeRole", tag = "2")]
    pub role: i32,
    /// Present if the invite is to a series.
    #[prost(message, optional, tag = "3")]
    pub terms: Option<Terms>,
    /// Whether the inviter cannot admit new members to its private network.
    #[prost(bool, tag = "4")]
    pub is_for_members: bool,
    /// Whether the operator publishes an admission to the series when the invite is redeemed.
    #[prost(bool, tag = "5")]
    pub admits: bool,
}

/// A summary of a series' terms. A company consents to the signed task, never to this.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Terms {
    /// ε of one window, or of a whole campaign, in millionths.
    #[prost(uint64, tag = "1")]
    pub epsilon_micro: u64,
    /// δ in units of 1e-12.
    #[prost(uint64, tag = "2")]
    pub delta_pico: u64,
    /// Whether ε protects a person instead of a record.
    #[prost(bool, tag = "3")]
    pub per_person: bool,
    /// When the window closes, a feedback series ends, or a campaign stops waiting for companies.
    #[prost(uint64, tag = "4")]
    pub closes_at_ms: u64,
    /// Whether it is a feedback series.
    #[prost(bool, tag = "5")]
    pub is_feedback: bool,
}

impl Offer {
    pub(super) fn check(&self) -> Result<(), InviteError> {
        InviteeRole::try_from(self.role).map_err(|_| InviteError::Field("role"))?;
        if self.name.trim().is_empty() || self.name.len() > NAME_BYTES_MAX {
            return Err(InviteError::Field("name for the invitee (1 to 64 bytes)"));
        }
        shown(&self.name)
    }
}
