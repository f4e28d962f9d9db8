//! Subscriptions to models, and the news that they bring.

use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::{PublicKey, RecordId};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

/// Where news goes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "to", rename_all = "kebab-case")]
pub enum Channel {
    /// A reader on this machine fetches and confirms it.
    Reader,
    /// A signed POST to an address.
    Webhook {
        /// http or https.
        url: String,
        /// Whether an address of this machine or of a private network is allowed.
        allow_private: bool,
    },
}

/// A subscription to a model. Data folders keep it in this form, so fields are only added, with a default.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Subscription {
    /// Made of model and channel: the same wish is the same subscription.
    pub id: ContentHash,
    /// Name of the model.
    pub model: String,
    /// The model's owner.
    pub owner: PublicKey,
    /// Where its news goes.
    pub channel: Channel,
    /// When it was made.
    pub created_at_ms: u64,
    /// When its webhook answered that it is gone (410). Nothing was posted since, until the same subscription is made again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gone_at_ms: Option<u64>,
}

/// The subscriptions of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Subscriptions {
    /// All of them.
    pub subscriptions: Vec<SubscriptionRow>,
}

/// A subscription with how much of it waits.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SubscriptionRow {
    /// The subscription.
    #[serde(flatten)]
    pub subscription: Subscription,
    /// Items not delivered yet.
    pub pending: usize,
}

/// A subscription to be made.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct Subscribe {
    /// The model: `name`, `name@version`, `author/name` or a record id.
    pub model: String,
    /// Where to post its news; without it, a reader fetches them.
    #[serde(default)]
    pub webhook: Option<String>,
    /// Whether that may be an address of this machine or of a private network.
    #[serde(default)]
    pub allow_private: bool,
    /// Whether what happened before is news, too.
    #[serde(default)]
    pub history: bool,
}

/// A subscription that was made, or was there already.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Subscribed {
    /// The subscription.
    pub subscription: Subscription,
    /// Whether it was there already.
    pub known: bool,
    /// The node key, which signs what webhooks get.
    pub key: PublicKey,
}

/// A subscription that has ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct EndedSubscription {
    /// As it was.
    pub ended: Subscription,
}

/// How long to wait for news.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams)]
pub struct WaitForNews {
    /// Seconds, up to 60.
    #[serde(default)]
    pub wait: u64,
}

/// What waits for the reader of a subscription.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PendingNews {
    /// Which subscription.
    pub subscription: ContentHash,
    /// What is not confirmed yet, oldest first.
    pub news: Vec<News>,
}

/// Items that a reader has.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct ConfirmNews {
    /// Their ids.
    pub items: Vec<ContentHash>,
}

/// Items that are not told again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ConfirmedNews {
    /// How many.
    pub confirmed: usize,
}

/// Everything that happened to a model.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ModelNews {
    /// Oldest first.
    pub news: Vec<News>,
}

/// One thing that happened to a model. Its JSON is what watchers, webhooks and `--json` carry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct News {
    /// Names this item on every node.
    pub id: ContentHash,
    /// What sort.
    pub kind: NewsKind,
    /// Name of the model.
    pub model: String,
    /// Its owner.
    pub owner: PublicKey,
    /// The release it is about.
    pub release: RecordId,
    /// That release's version.
    pub version: String,
    /// When, by the authors' clocks, in milliseconds since 1970.
    pub at_ms: u64,
    /// One line.
    pub title: String,
    /// More for people; may be empty.
    pub detail: String,
    /// Where the public pages show it.
    pub path: String,
    /// Records it follows from.
    pub records: Vec<RecordId>,
    /// Where a variant was published, such as `1.0.0+int8`: the release that it is another form of.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub variant_of: Option<RecordId>,
}

/// What sort of item.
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
    /// Somebody commented on an issue.
    Comment,
    /// An issue was closed.
    IssueClosed,
    /// An issue was opened again.
    IssueReopened,
    /// A challenge in which a release stands was released, or shows that the release is significantly better than the one
    /// before it.
    Aggregate,
    /// A release is significantly worse than the one before it.
    Regression,
    /// What a release meets in the field differs from its reference.
    Drift,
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
        }
    }
}
