//! The audit log: what left this node, and changes to trust, policy and budgets.

use fieldmark_protocol::RecordId;
use fieldmark_protocol::trust::TrustPolicy;
use fieldmark_results::isolation::IsolationLevel;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::challenges::Mode;

/// Request header in which a client states its local user, percent-encoded.
pub const USER_HEADER: &str = "fieldmark-user";

/// One entry of the audit log. Fields that do not apply are absent.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct AuditEntry {
    /// Position in the log, from 0.
    pub seq: u64,
    /// When it was written, in Unix milliseconds by this machine's clock.
    pub at_ms: u64,
    /// The kind of event, such as `report`, `issue` or `trust`.
    pub action: String,
    /// Description of the event.
    pub what: String,
    /// ID of the report, record or release, the digest of terms to approve, or the SHA-256 of the policy file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// ID of the Task record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub task: Option<RecordId>,
    /// Recipients: identities, host names or `public`. For `trust`, the identities that were added or removed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub to: Vec<String>,
    /// Name of the dataset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dataset: Option<String>,
    /// Version of the dataset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// The data source whose budget applies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,
    /// ε of the task, or of the limit that was set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub epsilon: Option<f64>,
    /// δ for that ε.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delta: Option<f64>,
    /// ρ that was charged or refunded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rho: Option<f64>,
    /// How the records were scored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mode: Option<Mode>,
    /// The isolation level at which models ran on the records.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub isolation: Option<IsolationLevel>,
    /// What caused it: `user`, `consent` (a standing consent), `file` (a file was edited) or `node` (the protocol).
    pub cause: String,
    /// The local user, as stated by the client, or the approver.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// The standing consent that caused it, or that was given or ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consent: Option<String>,
    /// The new text of the policy file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub text: Option<String>,
    /// Hash of the previous entry; zeros in the first.
    pub prev: String,
    /// SHA-256 of the entry's JSON line up to `,"hash":`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub hash: String,
}

/// Selects a page of the audit log.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct AuditQuery {
    /// Position of the first entry: `next` of the previous page.
    #[serde(default)]
    pub from: u64,
    /// Starts at the first entry that was written at or after this time, in Unix milliseconds.
    pub since_ms: Option<u64>,
    /// Maximum number of entries, from 1 to 1000; 100 by default.
    pub limit: Option<usize>,
}

/// A page of the audit log, oldest first.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct AuditPage {
    /// The entries. One that cannot be decoded has the action `unreadable`.
    pub entries: Vec<AuditEntry>,
    /// `from` of the next page; absent on the last.
    pub next: Option<u64>,
    /// Verification of this page's part of the hash chain.
    pub chain: AuditChain,
}

/// The result of verifying consecutive entries.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AuditChain {
    /// Number of entries that were read.
    pub entries: u64,
    /// Position of the first.
    pub first: Option<u64>,
    /// Position and hash of the last, as `SEQ:HASH`.
    pub head: Option<String>,
    /// Number of places at which the chain is broken.
    pub breaks: u64,
    /// The first of them.
    pub broken: Option<AuditBreak>,
}

/// A place at which the hash chain is broken.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AuditBreak {
    /// Position of the entry.
    pub seq: u64,
    /// What is wrong with it.
    pub detail: String,
}

/// An event outside the node that a command adds to the audit log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "event", rename_all = "kebab-case", deny_unknown_fields)]
pub enum AuditEvent {
    /// `trust.toml` or `policy.toml` may have been edited.
    Settings,
    /// A command is about to replace `trust.toml`.
    Trust {
        /// The new trust policy.
        trust: TrustPolicy,
    },
    /// An approver was added or removed.
    Approver {
        /// Name of the approver.
        name: String,
        /// False for a removal.
        added: bool,
    },
    /// The user is about to back up the identity.
    Backup,
    /// An invitation was declined in the console.
    InvitationDeclined {
        /// ID of the first record of the series.
        series: RecordId,
        /// Name of the series.
        name: String,
    },
    /// A command is about to run with permission to send records to model servers.
    DataTransfer {
        /// The command, such as `evaluate`.
        command: String,
        /// The hosts of `--send-data-to`.
        hosts: Vec<String>,
        /// Name or path of the dataset.
        dataset: Option<String>,
    },
}
