//! Joins that wait for an approver, under `approval = "required"` in `policy.toml`.

use std::collections::BTreeMap;

use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::{PublicKey, RecordId};
use fieldmark_results::isolation::IsolationLevel;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::challenges::{JoinPreview, Mode};
use crate::contract::DataContract;
use crate::datasets::Dataset;
use crate::persons::{DatasetPersons, Period};

/// The requests for approval of a node.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Approvals {
    /// Requests in every state, newest first.
    pub approvals: Vec<ApprovalRequest>,
}

/// A request to join, and its outcome. This format is stored in data directories, so fields are only ever added, with a default.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ApprovalRequest {
    /// The first 16 digits of the digest.
    pub id: String,
    /// BLAKE3 of the terms as JSON, in hex.
    pub digest: String,
    /// Current state.
    pub state: ApprovalState,
    /// Why the join failed, or the status of its report; may be empty.
    pub detail: String,
    /// Whether there is still something to withdraw.
    pub can_withdraw: bool,
    /// What the approver accepts.
    pub terms: ApprovalTerms,
    /// What the terms mean, as of the time of the request.
    pub form: ConsentForm,
    /// The local user who asked, as stated by the client.
    pub requested_by: Option<String>,
    /// When, in Unix milliseconds.
    pub requested_at_ms: u64,
    /// When it expires unless approved, in Unix milliseconds; absent if that is when its series ends.
    pub expires_at_ms: Option<u64>,
    /// Decisions, oldest first.
    pub decisions: Vec<ApprovalDecision>,
}

/// State of a request for approval.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum ApprovalState {
    /// An approver has to decide.
    Waiting,
    /// An approver accepted the terms.
    Approved,
    /// Approved, but the join failed. Joining again on the same terms needs no new approval.
    Failed,
    /// An approver declined.
    Declined,
    /// The request or its approval was withdrawn.
    Withdrawn,
    /// Its window or series ended before a decision.
    Expired,
    /// A request with other terms took its place before a decision.
    Replaced,
}

impl ApprovalState {
    /// Its name in output.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Waiting => "waiting for approval",
            Self::Approved => "approved",
            Self::Failed => "failed",
            Self::Declined => "declined",
            Self::Withdrawn => "withdrawn",
            Self::Expired => "expired",
            Self::Replaced => "replaced",
        }
    }
}

/// The terms of a join. Changing any of them needs a new approval.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ApprovalTerms {
    /// `challenge`, `feedback` or `campaign`.
    pub kind: crate::series::JoinKind,
    /// ID of the signed Task or Campaign record, which fixes the committee, models, statistics, contract and ε.
    pub record: RecordId,
    /// Whether later windows or rounds are covered too.
    pub follows: bool,
    /// The data.
    pub data: ApprovedData,
    /// How the records are scored.
    pub mode: Mode,
    /// The isolation level at which models run; absent if none does.
    pub isolation: Option<IsolationLevel>,
    /// Upper bound on the total ε of a followed challenge or a campaign.
    pub epsilon_max: Option<f64>,
    /// ε and δ of the data source's budget.
    pub source_budget: Option<[f64; 2]>,
    /// The period of that budget; absent if it covers all time.
    pub period: Option<Period>,
    /// For a feedback series: the served models whose traffic is reported.
    pub traffic: Vec<String>,
    /// Model servers that receive the records themselves, without any privacy protection.
    pub send_data_to: Vec<String>,
    /// Whether the company's own totals are published, without its name.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub per_site: bool,
    /// For a dataset in a feedback series: whether the owner states that no earlier report had its records.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub new_records: bool,
    /// Like `new_records`, unless the dataset's generation has been reported by the time of the approval.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub new_budget: bool,
    /// For a dataset in a series that opens version windows: how many of them it enters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version_windows: Option<u32>,
    /// Whether the owner states that none of the dataset's records is among the served or logged requests.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub distinct_traffic: bool,
    /// The fraction of the stored requests that is used, if the owner states one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<f64>)]
    pub traffic_rate: Option<crate::traffic_rate::TrafficRate>,
}

impl ApprovalTerms {
    /// The hash by which an approver accepts them.
    #[must_use]
    pub fn digest(&self) -> String {
        // Serialising plain owned data to memory has no way to fail.
        ContentHash::of(&serde_json::to_vec(self).unwrap_or_default()).to_string()
    }
}

/// The data that an approval covers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ApprovedData {
    /// Name of the dataset; `served.SERIES` for a feedback series.
    pub name: String,
    /// BLAKE3 of its content, in hex.
    pub version: String,
    /// The data source or population that is charged.
    pub source: String,
    /// Number of records; 0 for a feedback series.
    pub records: u64,
    /// Its persons, if it has any.
    pub persons: Option<DatasetPersons>,
    /// Whether the owner keeps it out of the node's populations.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_population: bool,
    /// The data reader's options as JSON, with the person column and the mapping of columns and labels.
    pub reading: String,
    /// The label map of the join.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub label_map: BTreeMap<String, String>,
}

impl From<Dataset> for ApprovedData {
    fn from(data: Dataset) -> Self {
        Self {
            name: data.name,
            version: data.version,
            source: data.source,
            records: data.records,
            // Who was known already depends on other datasets, so it is not a term.
            persons: data.persons.map(DatasetPersons::declared),
            no_population: data.no_population,
            reading: data.reading,
            label_map: data.label_map,
        }
    }
}

/// What an approver reads.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ConsentForm {
    /// What leaves, to whom, and at what cost.
    pub preview: JoinPreview,
    /// Identity of the operator.
    pub operator: PublicKey,
    /// Published name of that identity.
    pub operator_name: Option<String>,
    /// The operator's description of the purpose; may be empty.
    pub scenario: String,
    /// What the approval covers, and what the preview's ε pays for, as sentences.
    pub scope: String,
    /// The column that identifies persons.
    pub person_column: Option<String>,
    /// The data contract, if there is one.
    pub contract: Option<Box<DataContract>>,
    /// Whether a dataset was compared with the task. Served requests are not.
    pub is_checked: bool,
    /// Values that do not fit the contract.
    pub mismatches: Vec<String>,
    /// How columns and labels are mapped.
    pub mappings: Vec<String>,
}

/// A decision on a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ApprovalDecision {
    /// `approved`, `declined`, `withdrawn` or `replaced`.
    pub state: ApprovalState,
    /// The approver; absent if the node's owner withdrew or replaced the request.
    pub approver: Option<String>,
    /// When, in Unix milliseconds.
    pub at_ms: u64,
    /// The reason; may be empty.
    pub reason: String,
}

/// What can be done with a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum ApprovalAction {
    /// Accept the terms, and join.
    Approve,
    /// Reject a waiting request.
    Decline,
    /// Take back a waiting request, or end the consent to an approved one's series and stop its unsent reports.
    Withdraw,
}

/// Request to approve, decline or withdraw.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DecideApproval {
    /// The decision.
    pub action: ApprovalAction,
    /// The digest of the terms that were read.
    pub digest: String,
    /// A reason of at most 500 characters. It stays on this node.
    #[serde(default)]
    pub reason: String,
}

/// The response to a join that was not carried out yet, with status 202.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct PendingJoin {
    /// Always false.
    pub joined: bool,
    /// The request's page in the console. It contains no token.
    pub approval_url: String,
    /// The request.
    pub approval: ApprovalRequest,
    /// Which test the label check skipped, and why.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub label_note: Option<String>,
}

/// Scoring that sends records to model servers, and so must be approved before it starts.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct RemoteScoring {
    /// The hosts of `--send-data-to`.
    pub hosts: Vec<String>,
    /// The isolation level at which the command runs releases; absent if it runs none.
    pub isolation: Option<IsolationLevel>,
}
