//! Releases of models: search, details, publishing and fetching. What a node holds of them is in `releases/held.rs`.

use std::path::PathBuf;

use fieldmark_protocol::card::Card;
use fieldmark_protocol::{PublicKey, RecordId};
use fieldmark_results::Trial;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::campaigns::Origin;

mod held;

pub use held::{
    CancelledPull, Held, HeldRow, Holder, Holders, Removal, Removed, WithdrawRelease, WithdrawnRelease,
};

/// Which releases are searched for.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams)]
pub struct Search {
    /// Words that all must be in a release's name, summary or tags.
    #[serde(default)]
    pub text: String,
    /// A tag that it must have.
    #[serde(default)]
    pub tag: String,
    /// Most releases in the answer.
    pub limit: Option<usize>,
}

/// Releases that match.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Releases {
    /// Newest first.
    pub releases: Vec<ReleaseRow>,
    /// Whether others match, too, and were left out.
    pub more: bool,
    /// Nodes that this one is connected to: without any, it hears of nothing new.
    pub peers: usize,
}

/// A release in a list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ReleaseRow {
    /// The Release record.
    pub id: RecordId,
    /// Name of the model.
    pub name: String,
    /// Version.
    pub version: String,
    /// Who signed it.
    pub author: PublicKey,
    /// Their published name.
    pub author_name: Option<String>,
    /// Licence.
    pub license: String,
    /// Tags.
    pub tags: Vec<String>,
    /// What it does.
    pub task: String,
    /// One paragraph.
    pub summary: String,
    /// Runtime it needs.
    pub runtime: String,
    /// Bytes of all artifacts.
    pub size_bytes: u64,
    /// Bytes of them that are here.
    pub held_bytes: u64,
    /// Whether it can be run: all of them are here, and known to be.
    pub whole: bool,
    /// When it was signed.
    pub published_at_ms: u64,
    /// Whether it was withdrawn.
    pub withdrawn: bool,
}

/// Which of a model's releases a name means.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams)]
pub struct WhichRelease {
    /// The newest, as a pull takes it, and not the one that is held.
    #[serde(default)]
    pub newest: bool,
}

/// A release with its files and tensors.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ReleaseDetail {
    /// As in a list.
    #[serde(flatten)]
    pub row: ReleaseRow,
    /// Path of the file that the runtime opens.
    pub entry: String,
    /// Its files.
    pub artifacts: Vec<ArtifactRow>,
    /// What it takes.
    pub inputs: Vec<TensorRow>,
    /// What it gives.
    pub outputs: Vec<TensorRow>,
    /// Names of its classes, in the order of its answers.
    pub labels: Vec<String>,
    /// Why it was withdrawn, if it was.
    pub withdrawn_reason: Option<String>,
    /// Whether its author signed two records for one place of a log.
    pub author_equivocated: bool,
    /// What the card's header says, if the card is here.
    pub card: Option<Card>,
    /// The card's text below its header, if the card is here; at most 64 KiB.
    pub card_text: Option<String>,
    /// The manifest's text, if it is here.
    pub manifest: Option<String>,
    /// The shortest words that mean this release here.
    pub reference: String,
    /// Version of its author's newest release of the name, if that is another.
    pub newest_version: Option<String>,
    /// The release that it descends from.
    pub parent: Option<RecordId>,
    /// The campaign that it came of, if it did.
    pub campaign: Option<Origin>,
}

/// A file of a release.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ArtifactRow {
    /// Its place in the package.
    pub path: String,
    /// Its bytes.
    pub size: u64,
    /// BLAKE3 of its content, in hex.
    pub blake3: String,
    /// SHA-256 of its content, in hex.
    pub sha256: String,
}

/// An input or output of a release.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TensorRow {
    /// Its name.
    pub name: String,
    /// What its elements are, in the words of the Open Inference Protocol.
    pub datatype: String,
    /// Sizes; -1 is chosen by the caller.
    pub shape: Vec<i64>,
}

/// What to publish.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct Publish {
    /// Absolute path of a package folder.
    #[schema(value_type = String)]
    pub package: PathBuf,
}

/// What was published.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Published {
    /// The Release record.
    pub release: RecordId,
    /// Name of the model.
    pub name: String,
    /// Version.
    pub version: String,
    /// Bytes of all artifacts.
    pub size_bytes: u64,
    /// Whether this node serves its blobs: has the role of a provider.
    pub served: bool,
    /// How the run on the sample went.
    pub trial: Trial,
    /// What its author should know.
    pub warnings: Vec<String>,
}

/// What to fetch.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct Pull {
    /// `name`, `name@version`, `author/name` or a record id.
    pub release: String,
}

/// What was fetched.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Pulled {
    /// The Release record.
    pub release: RecordId,
    /// Bytes of all artifacts.
    pub size_bytes: u64,
    /// `name@version`.
    pub name: String,
    /// Who signed it.
    pub author: PublicKey,
    /// Their published name.
    pub author_name: Option<String>,
}
