//! Subscriptions to models, and the news that they bring.

use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::{PublicKey, RecordId};
use fieldmark_results::Warning;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

/// Delivery channel of a subscription.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "to", rename_all = "kebab-case")]
pub enum Channel {
    /// A local client fetches and acknowledges the items.
    Reader,
    /// A signed POST request to a URL.
    Webhook {
        /// HTTP or HTTPS URL.
        url: String,
        /// Whether the URL may be on this machine or a private network.
        allow_private: bool,
    },
}

/// A subscription to a model. This format is stored in data directories, so fields are only ever added, with a default.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Subscription {
    /// ID derived from the model and channel, so subscribing again gives the same subscription.
    pub id: ContentHash,
    /// Name of the model.
    pub model: String,
    /// The model's owner.
    pub owner: PublicKey,
    /// Delivery channel.
    pub channel: Channel,
    /// Creation time, in Unix milliseconds.
    pub created_at_ms: u64,
    /// When the webhook returned 410 Gone, in Unix milliseconds. Deliveries stop until the same subscription is created again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gone_at_ms: Option<u64>,
    /// Whether it receives the alerts on this node's traffic of the model, instead of the model's news. `owner` is then this
    /// node's identity.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub alerts: bool,
    /// Whether it also receives what a `vetted_only` trust policy leaves out.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub include_unvetted: bool,
}

/// The subscriptions of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Subscriptions {
    /// All subscriptions.
    pub subscriptions: Vec<SubscriptionRow>,
}

/// A subscription with its number of pending items.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SubscriptionRow {
    /// The subscription.
    #[serde(flatten)]
    pub subscription: Subscription,
    /// Number of undelivered items.
    pub pending: usize,
}

/// Request to subscribe to a model.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct Subscribe {
    /// The model: `name`, `name@version`, `author/name` or a record ID.
    pub model: String,
    /// Webhook URL. If absent, a local client fetches the items.
    #[serde(default)]
    pub webhook: Option<String>,
    /// Whether the URL may be on this machine or a private network.
    #[serde(default)]
    pub allow_private: bool,
    /// Whether to include past events.
    #[serde(default)]
    pub history: bool,
    /// Whether to receive the alerts on this node's traffic of the model, instead of the model's news. They contain exact figures.
    #[serde(default)]
    pub alerts: bool,
    /// Whether to receive unvetted results and strangers' issues too, on a node that leaves them out.
    #[serde(default)]
    pub include_unvetted: bool,
}

/// A new or existing subscription.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Subscribed {
    /// The subscription.
    pub subscription: Subscription,
    /// Whether the subscription already existed.
    pub known: bool,
    /// The node key that signs webhook messages.
    pub key: PublicKey,
}

/// A cancelled subscription.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct EndedSubscription {
    /// The subscription before it was cancelled.
    pub ended: Subscription,
}

/// Long-polling options.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams)]
pub struct WaitForNews {
    /// Seconds to wait for new items, up to 60.
    #[serde(default)]
    pub wait: u64,
}

/// Pending items of a subscription.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PendingNews {
    /// Subscription ID.
    pub subscription: ContentHash,
    /// Unacknowledged items, oldest first.
    pub news: Vec<News>,
}

/// Request to acknowledge items.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct ConfirmNews {
    /// Item IDs.
    pub items: Vec<ContentHash>,
}

/// Acknowledged items, which are not delivered again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ConfirmedNews {
    /// Number of items acknowledged.
    pub confirmed: usize,
}

/// A model's full event history.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ModelNews {
    /// Events, oldest first.
    pub news: Vec<News>,
}

/// An event about a model. Event streams, webhooks and `--json` all use this JSON. Webhooks also get `text`, for chat services.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct News {
    /// Item ID, which is the same on every node.
    pub id: ContentHash,
    /// Event type.
    pub kind: NewsKind,
    /// Name of the model.
    pub model: String,
    /// The model's owner.
    pub owner: PublicKey,
    /// The release concerned.
    pub release: RecordId,
    /// That release's version.
    pub version: String,
    /// Event time by the authors' clocks, in Unix milliseconds.
    pub at_ms: u64,
    /// One-line title.
    pub title: String,
    /// Human-readable details; may be empty.
    pub detail: String,
    /// The warnings of the leaderboards that the event is derived from.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<Warning>,
    /// URL path of the item on the public pages.
    pub path: String,
    /// Records that the event is derived from.
    pub records: Vec<RecordId>,
    /// For a newly published variant, such as `1.0.0+int8`, the release that it is a variant of.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub variant_of: Option<RecordId>,
    /// For an access request or decision, the customer and terms. Only subscriptions on the parties' nodes receive these events.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access: Option<crate::access::AccessNews>,
    /// For an event about this node's traffic, the alert. Only subscriptions to alerts receive these events, which have no path.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub alert: Option<crate::alerts::AlertNews>,
}

/// Type of a model event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum NewsKind {
    /// A release was published.
    Release,
    /// A release was withdrawn.
    Withdrawal,
    /// An issue was opened.
    Issue,
    /// An issue received a comment.
    Comment,
    /// An issue was closed.
    IssueClosed,
    /// An issue was reopened.
    IssueReopened,
    /// A challenge that includes a release published its result, or shows that the release is significantly better than the
    /// previous one.
    Aggregate,
    /// A release is significantly worse than the previous one.
    Regression,
    /// A release's production data has drifted from its reference distribution.
    Drift,
    /// A customer requested access to a restricted model.
    AccessRequest,
    /// Access was granted or renewed.
    AccessGrant,
    /// An access request was denied.
    AccessDenial,
    /// Access was revoked.
    AccessRevocation,
    /// This node's traffic of the model shows a significant drop or drift.
    Alert,
    /// An alert is no longer active.
    AlertEnded,
    /// The model's publisher created a campaign that trains its next version, or that campaign ended without one.
    Campaign,
}

impl NewsKind {
    /// Its name in output and in hashes, which never changes.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Release => "release",
            Self::Withdrawal => "withdrawal",
            Self::Issue => "issue",
            Self::Comment => "comment",
            Self::IssueClosed => "issue-closed",
            Self::IssueReopened => "issue-reopened",
            Self::Aggregate => "aggregate",
            Self::Regression => "regression",
            Self::Drift => "drift",
            Self::AccessRequest => "access-request",
            Self::AccessGrant => "access-grant",
            Self::AccessDenial => "access-denial",
            Self::AccessRevocation => "access-revocation",
            Self::Alert => "alert",
            Self::AlertEnded => "alert-ended",
            Self::Campaign => "campaign",
        }
    }
}
