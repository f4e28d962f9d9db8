//! The node itself: where it is reached, its state, and what happens on it.

use std::net::SocketAddr;

use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::{PublicKey, RecordId, ReportId};
use fieldmark_results::isolation::IsolationLevel;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::health::HealthProblem;
use crate::subscriptions::News;

/// A running node's identity and addresses.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Ready {
    /// Always `ready`.
    pub event: String,
    /// The identity.
    pub identity: PublicKey,
    /// The node key.
    pub node_key: PublicKey,
    /// Address of the private API.
    #[schema(value_type = String)]
    pub api: SocketAddr,
    /// Address of the public pages, if enabled.
    #[schema(value_type = Option<String>)]
    pub pages: Option<SocketAddr>,
    /// Address of the model hub, if enabled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub hub: Option<SocketAddr>,
    /// URL at which the node accepts predictions and labels, if enabled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub feedback: Option<String>,
    /// URL of the console's own listener, if enabled. The console is always at `/console` on the API's port.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub console: Option<String>,
    /// Address of the listener for peers that connect over HTTPS, if enabled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub web: Option<SocketAddr>,
    /// Address of the blob transfer service; `0.0.0.0:0` with `outbound_only`.
    #[schema(value_type = String)]
    pub blobs: SocketAddr,
    /// libp2p addresses.
    pub multiaddrs: Vec<String>,
}

impl Ready {
    /// The console page of a request for approval.
    #[must_use]
    pub fn approval_url(&self, id: &str) -> String {
        match &self.console {
            Some(console) => format!("{console}/requests/{id}"),
            None => format!("http://{}/console/requests/{id}", self.api),
        }
    }
}

/// The version of Fieldmark that a node runs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NodeVersion {
    /// The version, such as `0.7.0`.
    pub version: String,
}

/// A node's status.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Status {
    /// The node's identity and addresses.
    #[serde(flatten)]
    pub ready: Ready,
    /// Published name.
    pub name: String,
    /// libp2p addresses to share with others, best first.
    pub reachable: Vec<String>,
    /// Where others can connect from, unless a firewall blocks them: `everywhere`, `this network` or `this machine`.
    pub reachable_from: String,
    /// Whether another machine has connected to this node since it started or changed networks.
    pub reached: bool,
    /// Public addresses of connected peers, through which nodes that cannot reach this one can join.
    #[serde(default)]
    pub through: Vec<String>,
    /// Bootstrap addresses, from the settings, the command line and invites.
    #[serde(default)]
    pub bootstrap: Vec<String>,
    /// Whether the node has bootstrap addresses, but has not reached any peer since it started.
    #[serde(default)]
    pub awaiting_first_peer: bool,
    /// Host and port of the HTTP proxy through which the node dials its bootstrap addresses.
    #[serde(default)]
    pub proxy: Option<String>,
    /// If the proxy has refused its password, the time until the node may send it again, in seconds.
    #[serde(default)]
    pub proxy_retry_seconds: Option<u64>,
    /// The only hosts that the node contacts, if it is restricted.
    #[serde(default)]
    pub outbound_only: Option<Vec<String>>,
    /// How each peer is connected.
    #[serde(default)]
    pub connections: Vec<PeerConnection>,
    /// Configured bootstrap addresses that do not respond.
    #[serde(default)]
    pub unreached: Vec<Unreached>,
    /// Offset of this machine's clock from its peers' clocks, in milliseconds; negative if it is behind. Absent until a peer
    /// has reported its time.
    #[serde(default)]
    pub clock_ahead_ms: Option<i64>,
    /// Node keys of the connected peers.
    pub peers: Vec<PublicKey>,
    /// Whether the node has only just found peers and may still be synchronising.
    pub catching_up: bool,
    /// Number of logs stored.
    pub logs: u64,
    /// Number of records stored.
    pub records: u64,
    /// Number of logs that forked.
    pub forks: u64,
    /// Bytes of blobs fetched from others since it started.
    pub blob_bytes_fetched: u64,
    /// Bytes sent to peers in requests, responses and gossip since it started, before encryption.
    pub message_bytes_sent: u64,
    /// Total size of stored blobs, in bytes.
    pub blob_bytes_stored: u64,
    /// Resident memory of the node process, in bytes.
    pub memory_bytes: u64,
    /// The isolation level at which the node runs models.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub isolation: Option<IsolationLevel>,
    /// The compute device that the node was given for all models, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub device: Option<String>,
    /// The node's runners.
    pub runners: Vec<RunnerView>,
    /// Drift of releases that have served requests and include a reference distribution.
    pub drift: Vec<Drifted>,
    /// Unreadable stored values, which the node ignores.
    pub unreadable: Vec<SetAside>,
    /// Problems that need the owner's attention; empty if the node is healthy.
    #[serde(default)]
    pub health: Vec<HealthProblem>,
}

/// The connection to a peer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PeerConnection {
    /// The peer's node key.
    pub peer: PublicKey,
    /// `quic`, `tcp`, `https` or `relay`.
    pub transport: String,
    /// Whether the peer opened the connection.
    pub inbound: bool,
    /// Host and port of the HTTP proxy through which this node opened it.
    pub proxy: Option<String>,
}

/// An unreachable address.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Unreached {
    /// The libp2p address.
    pub address: String,
    /// Error from the last attempt.
    pub cause: String,
}

/// A runner's status.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RunnerView {
    /// The release it serves.
    pub name: String,
    /// Current state.
    pub state: String,
    /// Active sandbox layers.
    pub layers: Vec<String>,
    /// Number of restarts.
    pub restarts: u64,
    /// Memory usage, in bytes.
    pub memory_bytes: u64,
    /// Memory limit, in bytes.
    pub memory_bytes_max: u64,
    /// CPU time limit per process, in seconds.
    pub cpu_seconds_max: u64,
    /// Number of intra-op threads.
    pub threads: u32,
    /// Compute device.
    pub device: String,
    /// Request timeout, in milliseconds.
    pub request_timeout_ms: u64,
    /// The most recent process failure.
    pub last_failure: Option<String>,
}

/// Drift of a release in production.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Drifted {
    /// The release, as `name@version`.
    pub name: String,
    /// Drift by feature.
    pub features: Vec<FeatureDrift>,
}

/// Drift of one feature.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct FeatureDrift {
    /// Feature name.
    pub name: String,
    /// Number of live records in the window with a finite value.
    pub records: u64,
    /// Number of records in the window with a non-finite value.
    pub not_finite: u64,
    /// Pearson's two-sample χ² statistic; absent if there are too few records to test.
    pub chi_squared: Option<f64>,
    /// Critical value of χ² at one third of the significance level.
    pub chi_squared_threshold: Option<f64>,
    /// Population stability index (PSI). Informational only: it is not tested.
    pub psi: Option<f64>,
    /// Approximate PSI expected from sampling variation alone.
    pub psi_threshold: Option<f64>,
    /// Kolmogorov-Smirnov statistic: the largest difference between the distribution functions.
    pub ks: Option<f64>,
    /// Critical value of the KS statistic at one third of the significance level.
    pub ks_threshold: Option<f64>,
    /// Whether the fraction of non-finite values has changed significantly, at one third of the significance level.
    pub not_finite_drifted: bool,
    /// Whether χ² or KS exceeds its threshold, or the fraction of non-finite values has drifted.
    pub drifted: bool,
}

/// What the name of a drift feature ends with if its values stand for the categories of a column.
pub const CATEGORY_SUFFIX: &str = ".category";

/// The name of a drift feature for display. Drift references store the prediction under the name `answer`.
#[must_use]
pub fn feature_title(name: &str) -> &str {
    match name {
        "answer" => "prediction",
        _ => name.strip_suffix(CATEGORY_SUFFIX).unwrap_or(name),
    }
}

/// A stored value that could not be read. This format is stored in data directories, so fields are only ever added, with a
/// default.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SetAside {
    /// Column of the store.
    pub column: String,
    /// The value's key, in hex.
    pub key: String,
    /// Description of the problem.
    pub detail: String,
    /// The consequences, and how to fix it.
    pub meaning: String,
    /// When it was detected, in Unix milliseconds; 0 means just now.
    pub found_at_ms: u64,
}

/// The node is shutting down.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Stopping {
    /// Always true.
    pub stopping: bool,
}

/// A node event, delivered as a server-sent event. Later versions may add event types.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "event", rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Event {
    /// A record was added to the ledger.
    Record {
        /// Record ID.
        id: RecordId,
        /// Record kind.
        kind: String,
    },
    /// A log forked.
    Fork {
        /// The key that signed two conflicting records.
        log: PublicKey,
        /// Log position of the fork.
        seq: u64,
    },
    /// All of a release's artifacts have been downloaded.
    Pulled {
        /// The release.
        release: RecordId,
    },
    /// An artifact download failed and will be retried.
    PullFailed {
        /// The release.
        release: RecordId,
        /// Error message.
        detail: String,
    },
    /// No node that has the release is reachable, so a publicly reachable node is downloading it first.
    PullHelped {
        /// The release.
        release: RecordId,
        /// The node that is downloading it.
        node: PublicKey,
    },
    /// The state of this node's contribution changed.
    Contribution {
        /// The task.
        task: RecordId,
        /// `joined`, `reserved`, `charged`, `uploaded`, `counted`, `refunded`, `failed`.
        state: String,
        /// Human-readable details.
        detail: String,
    },
    /// An aggregator violated the protocol in a batch that this node leads, or withheld its share of a training round.
    Misbehaviour {
        /// The task.
        task: RecordId,
        /// Its position on the committee; 0 is the leader.
        seat: u64,
        /// Identity that operates the node.
        identity: PublicKey,
        /// The report involved, if any.
        report: Option<ReportId>,
        /// Description of the violation.
        detail: String,
    },
    /// An event occurred for a model that this node subscribes to.
    News {
        /// Subscription ID.
        subscription: ContentHash,
        /// The event.
        news: Box<News>,
    },
    /// A webhook acknowledged an item.
    Delivered {
        /// Subscription ID.
        subscription: ContentHash,
        /// Item ID.
        item: ContentHash,
    },
    /// A webhook delivery failed and will be retried.
    DeliveryFailed {
        /// Subscription ID.
        subscription: ContentHash,
        /// Item ID.
        item: ContentHash,
        /// Error message.
        detail: String,
        /// Time until the retry, in milliseconds.
        again_in_ms: u64,
    },
    /// A webhook returned 410 Gone. Deliveries stop until the subscription is created again.
    WebhookGone {
        /// Subscription ID.
        subscription: ContentHash,
    },
    /// A stored value could not be read; the node continues without it.
    SetAside(SetAside),
    /// The node did not sign a record because no other node could have read it.
    Unsigned {
        /// Record kind.
        kind: String,
        /// Description of the problem.
        detail: String,
    },
    /// A batch that this node aggregates has progressed.
    Batch {
        /// The task.
        task: RecordId,
        /// The batch's phase.
        phase: String,
        /// Reports received or accepted so far.
        reports: u64,
    },
    /// The client read too slowly, and events were dropped.
    Missed {
        /// Number of dropped events.
        count: u64,
    },
}
