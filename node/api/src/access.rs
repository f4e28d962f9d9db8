//! Access to restricted releases: requests, grants and accepted licences.

use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::release::Access;
use fieldmark_protocol::{PublicKey, RecordId};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

/// Length of a grant for which none is given, in days.
pub const GRANT_DAYS: f64 = 365.0;
/// Longest grant, in days.
pub const GRANT_DAYS_MAX: f64 = 36_500.0;

/// Whether an identity may fetch the weights of a release.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "state", rename_all = "kebab-case")]
#[schema(as = AccessStanding)]
pub enum Standing {
    /// The release is not restricted.
    Public,
    /// The identity published it.
    Publisher,
    /// The release names the identity as a mirror.
    Mirror,
    /// Access has not been requested.
    NotRequested,
    /// A request awaits the publisher's decision.
    Requested,
    /// The request was denied.
    Denied,
    /// A grant is current and the release's licence is accepted.
    Granted {
        /// End of the grant, in Unix milliseconds.
        until_ms: u64,
    },
    /// A grant is current, but this release's licence text has not been accepted.
    LicenseNotAccepted {
        /// End of the grant, in Unix milliseconds.
        until_ms: u64,
    },
    /// The grant expired or was revoked.
    Ended,
}

impl Standing {
    /// Whether the weights may be fetched.
    #[must_use]
    pub const fn allows_fetch(self) -> bool {
        matches!(
            self,
            Self::Public | Self::Publisher | Self::Mirror | Self::Granted { .. }
        )
    }
}

/// Request for access to a restricted model.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RequestAccess {
    /// The model: `name`, `name@version`, `author/name` or a record ID.
    pub model: String,
    /// Sign the hash of the release's licence text. Without it the request is refused.
    #[serde(default)]
    pub accept_license: bool,
    /// Plain text for the publisher, up to 1,000 bytes.
    #[serde(default)]
    pub message: String,
    /// A challenge that names the model. Its eligible contributors get an automatic grant that ends with its window.
    #[serde(default)]
    pub challenge: Option<String>,
    /// The name of a challenge that this identity plans as its operator: also asks the vendor to agree to it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub for_challenge: Option<String>,
}

/// A publisher's decision on one customer's access.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DecideAccess {
    /// One of this identity's models.
    pub model: String,
    /// The customer: its fingerprint or key, or the name of an identity that has requested access, if no other has that name.
    pub customer: String,
    /// Length of a grant in days, from now; may be fractional. 365 by default.
    #[serde(default)]
    pub days: Option<f64>,
    /// With a grant: agree to the operator's request for this challenge. Required while such a request is pending.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub for_challenge: Option<String>,
    /// Plain text for the customer, up to 1,000 bytes.
    #[serde(default)]
    pub reason: String,
}

/// Which requests and grants to list.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams)]
pub struct AccessFilter {
    /// Only those of this model.
    #[serde(default)]
    pub model: Option<String>,
    /// Only those of the customer with this key.
    #[serde(default)]
    pub customer: Option<PublicKey>,
}

/// The requests and grants that this node holds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AccessList {
    /// One row for each model and customer.
    pub access: Vec<AccessRow>,
}

/// This identity's part in a request or grant.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum AccessRole {
    Publisher,
    Customer,
    Mirror,
}

/// One customer's access to one model.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AccessRow {
    /// Name of the model.
    pub model: String,
    /// The publisher's identity.
    pub owner: PublicKey,
    /// The publisher's self-chosen name.
    pub owner_name: Option<String>,
    /// The customer's identity.
    pub customer: PublicKey,
    /// The customer's self-chosen name.
    pub customer_name: Option<String>,
    /// This identity's part.
    pub role: AccessRole,
    /// The customer's access to the model's current release.
    pub standing: Standing,
    /// Whether a request awaits a decision, also while a grant is current.
    pub pending: bool,
    /// Whether the other party has confirmed that it stored everything that is listed here.
    pub delivered: bool,
    /// The newest request of each kind, oldest first.
    pub requests: Vec<AccessRequestRow>,
    /// The newest decision of each kind, oldest first.
    pub decisions: Vec<AccessDecisionRow>,
    /// The licence texts that the customer accepted, oldest first.
    pub licenses: Vec<AcceptedLicense>,
    /// The challenge for which the customer asks as its operator, while that request is pending.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub for_challenge: Option<String>,
    /// End of the vendor's current agreement to this operator's challenges, in Unix milliseconds; 0 if it has no end.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub agreed_until_ms: Option<u64>,
}

impl AccessRow {
    /// What granting an operator's pending request means for the vendor.
    #[must_use]
    pub fn agreement(&self) -> Option<String> {
        let (model, challenge) = (&self.model, self.for_challenge.as_ref()?);
        Some(format!(
            "If you agree, this operator can download every version of {model} and enter it in '{challenge}' and its other challenges and \
             series, until the grant ends. The operator decides which companies are eligible, and your node sends every version to each that \
             accepts the licence, until the window closes, even if you revoke the operator meanwhile. Weights cannot be taken back. \
             The agreement and the scores are public."
        ))
    }
}

/// What a request or decision rests on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum AccessBasis {
    /// A user's command.
    Manual,
    /// The first request for a model whose price is feedback.
    FirstFeedback,
    /// A proven report to the model's feedback series.
    Renewal,
    /// A challenge that names the model.
    Challenge,
}

/// A customer's request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AccessRequestRow {
    /// The release that the customer named.
    pub release: RecordId,
    /// The customer's text.
    pub message: String,
    /// What it rests on.
    pub basis: AccessBasis,
    /// Time by the customer's clock, in Unix milliseconds.
    pub at_ms: u64,
}

/// Type of a decision.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum AccessOutcome {
    Granted,
    Denied,
    Revoked,
}

/// A publisher's decision.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AccessDecisionRow {
    /// What was decided.
    pub outcome: AccessOutcome,
    /// What it rests on.
    pub basis: AccessBasis,
    /// End of a grant, in Unix milliseconds.
    pub until_ms: Option<u64>,
    /// The publisher's text.
    pub reason: String,
    /// Time by the publisher's clock, in Unix milliseconds.
    pub at_ms: u64,
}

/// A customer's signed acceptance of a licence text.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AcceptedLicense {
    /// BLAKE3 hash of the licence text.
    pub license_hash: ContentHash,
    /// The release whose licence was accepted.
    pub release: RecordId,
    /// Time by the customer's clock, in Unix milliseconds.
    pub at_ms: u64,
    /// The signed `AccessStatement`, in hex.
    pub statement: String,
    /// The customer's Ed25519 signature, in hex.
    pub signature: String,
    /// Whether the signature verifies under the customer's identity key.
    pub signature_valid: bool,
}

/// The licence that a request for a release accepts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RequestTerms {
    /// The release.
    pub release: RecordId,
    /// `name@version`.
    pub label: String,
    /// The shortest reference that names exactly this release on this node.
    pub reference: String,
    /// Who may download its weights.
    pub access: Access,
    /// The licence's identifier.
    pub license: String,
    /// The hash that `accept_license` signs; absent for a public release.
    pub license_hash: Option<ContentHash>,
    /// This identity's access.
    pub standing: Standing,
}

/// The parties and terms of an access event.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AccessNews {
    /// The customer's identity.
    pub customer: PublicKey,
    /// The customer's self-chosen name.
    pub customer_name: Option<String>,
    /// What the request or decision rests on.
    pub basis: AccessBasis,
    /// End of a grant, in Unix milliseconds.
    pub until_ms: Option<u64>,
    /// Hash of the licence text that the customer accepted last.
    pub license_hash: Option<ContentHash>,
}
