//! Releases of models: details, publishing and fetching. Search is in `releases/search.rs`, local storage in `releases/held.rs`.

use std::path::PathBuf;

use fieldmark_protocol::card::Card;
use fieldmark_protocol::release::{Access, HubOrigin};
use fieldmark_protocol::{PublicKey, RecordId};
use fieldmark_results::Trial;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::boards::Estimate;
use crate::campaigns::{Origin, Verdict};
use crate::marketplace::{FieldEvidence, Publisher};

mod held;
mod search;

pub use held::{
    CancelledPull, Held, HeldRow, Holder, Holders, Removal, Removed, Upgrade, WithdrawRelease,
    WithdrawnRelease,
};
pub use search::{DataOutline, Matches, NearMiss, Releases, ResultGroup, Search, Sort};

/// Summary of a release.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ReleaseRow {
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
    /// Licence.
    pub license: String,
    /// Tags.
    pub tags: Vec<String>,
    /// The model's task.
    pub task: String,
    /// One-paragraph summary.
    pub summary: String,
    /// Required runtime.
    pub runtime: String,
    /// Total size of all artifacts, in bytes.
    pub size_bytes: u64,
    /// Number of those bytes that are stored locally.
    pub held_bytes: u64,
    /// Whether all artifacts are known to be stored locally, so that the release can run.
    pub whole: bool,
    /// When the release was signed, in Unix milliseconds.
    pub published_at_ms: u64,
    /// Whether it was withdrawn.
    pub withdrawn: bool,
    /// Its score minus its parent's, if it is the result of a campaign and significantly worse on the held-out comparison.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub worse_than_parent: Option<Estimate>,
    /// Who may download its weights.
    #[serde(default)]
    pub access: Access,
    /// Where the model was imported from, if it is republished.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<HubOrigin>,
    /// The author as the reader sees it. Present in search results.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub publisher: Option<Publisher>,
    /// Results on leaderboards whose committees the reader trusts. Present in search results, if there are any.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub evidence: Vec<FieldEvidence>,
}

/// Selects which release a model name resolves to.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams)]
pub struct WhichRelease {
    /// Whether to resolve to the latest release, as a pull does, instead of the local one.
    #[serde(default)]
    pub newest: bool,
}

/// A release with its files and tensors.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ReleaseDetail {
    /// The summary, as returned in lists.
    #[serde(flatten)]
    pub row: ReleaseRow,
    /// Path of the file that the runtime opens.
    pub entry: String,
    /// The release's files.
    pub artifacts: Vec<ArtifactRow>,
    /// The files that a join needs, if those are not all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to_run: Option<FilesToRun>,
    /// Input tensors.
    pub inputs: Vec<TensorRow>,
    /// Output tensors.
    pub outputs: Vec<TensorRow>,
    /// Class names, in output order.
    pub labels: Vec<String>,
    /// Reason for the withdrawal, if the release was withdrawn.
    pub withdrawn_reason: Option<String>,
    /// Whether the author has signed two different records for the same log position.
    pub author_equivocated: bool,
    /// Metadata from the model card's header, if the card is stored locally.
    pub card: Option<Card>,
    /// Body of the model card, up to 64 KiB, if the card is stored locally.
    pub card_text: Option<String>,
    /// Text of the manifest, if it is stored locally. If the release restricts its categories, a placeholder stands for them.
    pub manifest: Option<String>,
    /// The manifest with those categories, for the users of a node that holds the release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restricted_manifest: Option<String>,
    /// Shortest reference that identifies the release on this node.
    pub reference: String,
    /// Version of the author's latest release with this name, if it is a different release.
    pub newest_version: Option<String>,
    /// The parent release.
    pub parent: Option<RecordId>,
    /// The campaign that produced the release, if any.
    pub campaign: Option<Origin>,
    /// The held-out comparison with its parent, for the result of a campaign.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verdict: Option<Verdict>,
}

/// A file of a release.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ArtifactRow {
    /// Path within the package.
    pub path: String,
    /// Size in bytes.
    pub size: u64,
    /// BLAKE3 of its content, in hex.
    pub blake3: String,
    /// SHA-256 of its content, in hex.
    pub sha256: String,
}

/// An input or output of a release.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TensorRow {
    /// Tensor name.
    pub name: String,
    /// Element type, as named by the Open Inference Protocol.
    pub datatype: String,
    /// Shape; -1 marks a dynamic dimension.
    pub shape: Vec<i64>,
}

/// Request to publish a package.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct Publish {
    /// Absolute path of a package directory.
    #[schema(value_type = String)]
    pub package: PathBuf,
    /// Confirms the right to redistribute an imported model that is gated, private or not openly licensed.
    #[serde(default)]
    pub confirm_redistribution: bool,
    /// Allows publishing a model that stores training rows, has identifiers as categories, or may reveal private records.
    #[serde(default)]
    pub allow_private_data: bool,
    /// Who may download the weights. Default: as the model's previous release, or public for a new model.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access: Option<Access>,
    /// Identities that may also serve a restricted release. Default: those of the model's previous release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mirrors: Option<Vec<PublicKey>>,
}

/// The release that publishing a package would sign.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ReleasePreview {
    /// ID of the Release record, if exactly this release is already published.
    pub release: Option<RecordId>,
    /// Name of the model.
    pub name: String,
    /// Version.
    pub version: String,
    /// Licence.
    pub license: String,
    /// One-paragraph summary.
    pub summary: String,
    /// Where the model was imported from, if it is republished.
    pub origin: Option<HubOrigin>,
    /// Total size of all artifacts, in bytes.
    pub size_bytes: u64,
    /// The files that would be published.
    pub artifacts: Vec<ArtifactRow>,
    /// Who may download the weights.
    #[serde(default)]
    pub access: Access,
    /// Identities that may also serve a restricted release.
    #[serde(default)]
    pub mirrors: Vec<PublicKey>,
    /// Paths of the files that anyone could download.
    #[serde(default)]
    pub public_files: Vec<String>,
    /// Result of the test run on the sample input.
    pub trial: Trial,
    /// Warnings for the author.
    pub warnings: Vec<String>,
}

/// A newly published release.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Published {
    /// ID of the Release record.
    pub release: RecordId,
    /// Name of the model.
    pub name: String,
    /// Version.
    pub version: String,
    /// Total size of all artifacts, in bytes.
    pub size_bytes: u64,
    /// Whether this node serves the release's blobs, as every node does that publishes.
    pub served: bool,
    /// Who may download the weights.
    #[serde(default)]
    pub access: Access,
    /// Identities that may also serve a restricted release.
    #[serde(default)]
    pub mirrors: Vec<PublicKey>,
    /// Result of the test run on the sample input.
    pub trial: Trial,
    /// Warnings for the author.
    pub warnings: Vec<String>,
}

/// All files of a model that was exported to ONNX, except its original weights.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FilesToRun {
    /// Their paths.
    pub paths: Vec<String>,
    /// Their total size, in bytes.
    pub size_bytes: u64,
    /// Whether they are all stored locally.
    pub whole: bool,
}

impl ReleaseDetail {
    /// The size of the files that a join needs, in bytes, unless they are stored locally.
    #[must_use]
    pub fn missing_to_run(&self) -> Option<u64> {
        let (size, whole) = self
            .to_run
            .as_ref()
            .map_or((self.row.size_bytes, self.row.whole), |own| {
                (own.size_bytes, own.whole)
            });
        (!whole).then_some(size)
    }
}

/// Request to download a release.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct Pull {
    /// `name`, `name@version`, `author/name` or a record ID.
    pub release: String,
    /// Download only the files that a join needs. If those are not all, they are cached, and no name refers to the release.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub to_run: bool,
    /// Cache the release for a week, and leave every name as it is.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub cache: bool,
}

/// A downloaded release.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Pulled {
    /// ID of the Release record.
    pub release: RecordId,
    /// Total size of all artifacts, in bytes.
    pub size_bytes: u64,
    /// The release, as `name@version`.
    pub name: String,
    /// Identity of the author.
    pub author: PublicKey,
    /// Published name of that identity.
    pub author_name: Option<String>,
    /// Its score minus its parent's, if it is the result of a campaign and significantly worse on the held-out comparison.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub worse_than_parent: Option<Estimate>,
}
