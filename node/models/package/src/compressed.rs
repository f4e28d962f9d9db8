//! `compressed.json`: what a package that `fieldmark model compress` wrote was made of.
//!
//! It is a file of its own because released programs refuse manifests with keys that they do not know. It is published with the
//! package, so it names no dataset and holds no score.

use fieldmark_protocol::id::ContentHash;
use serde::{Deserialize, Serialize};

use crate::{Package, PackageError, files};

/// Name of the file inside a package folder.
pub const COMPRESSED_FILE: &str = "compressed.json";

/// Where compressed weights come from. Keys of later programs are passed over.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Compressed {
    /// Such as `int8`.
    pub method: String,
    /// The model that was compressed; removed by whoever publishes without a parent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub original: Option<Original>,
    /// Whose ranges are in the weights; nothing where no record was read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub calibrated_on: Option<CalibratedOn>,
    /// Whether the original stores training rows, which a rewritten graph may no longer show.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stores_rows: bool,
}

/// A model by what stays the same when it is published.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Original {
    /// The model's name.
    pub name: String,
    /// The release's version.
    pub version: String,
    /// Of the file that its runtime loads, so that its card may still change.
    pub blake3: ContentHash,
}

/// Records that calibration read, from the least private to the most.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum CalibratedOn {
    /// The original's own sample and reference.
    Package,
    /// A dataset that was said to be public.
    PublicData,
    /// Any other dataset.
    PrivateData,
}

impl CalibratedOn {
    /// What whoever passes the weights on has to know.
    #[must_use]
    pub fn warning(self) -> Option<&'static str> {
        (self == Self::PrivateData).then_some(
            "the weights were calibrated on private records: the model contains each layer's minimum and maximum activations \
             on those records, without noise and outside any privacy budget; anyone who has the package can read them",
        )
    }
}

impl Package {
    /// What it was compressed from, if it says so.
    ///
    /// # Errors
    /// [`PackageError`] when the file cannot be read or makes no sense.
    pub fn compressed(&self) -> Result<Option<Compressed>, PackageError> {
        if !self.files.iter().any(|file| file == COMPRESSED_FILE) {
            return Ok(None);
        }
        let path = self.folder.join(COMPRESSED_FILE);
        let read = serde_json::from_str(&files::read_text(&path)?);
        read.map(Some).map_err(|error| PackageError::File {
            path,
            detail: format!("not in the format that `fieldmark model compress` writes: {error}"),
        })
    }

    /// Paths of its files, sorted, with `/` between their parts.
    #[must_use]
    pub fn files(&self) -> &[String] {
        &self.files
    }
}
