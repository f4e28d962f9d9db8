//! Heads in packages: `features = normalise(projection · (x − mean))` and `outputs = weight · features + bias`, where `x` is a
//! vector of the backbone.
//!
//! The parameters are in [`HEAD_FILE`], and `[head]` of the manifest names the vector. The head is applied in this process to
//! what the runner returns, so it works with every runtime, and the backbone's files stay unchanged.

pub(crate) mod apply;
pub(crate) mod backbone;
mod card;
mod file;
mod write;

use std::path::Path;

use fieldmark_fl::head::Head;
use fieldmark_protocol::manifest::{HEAD_FILE, MANIFEST_FILE};
use fieldmark_protocol::release::Release;

pub use backbone::onnx_hidden_layer;
pub(crate) use card::refitted as refitted_card;
pub use file::{decode, encode, read};
pub use write::{NewHead, attach};
pub(crate) use write::{REFITTED, place_others, write_atomically};

use crate::{Package, PackageError, Source};

/// The hidden file that identifies the rows on which a base head was fitted. It is never published.
pub const FINGERPRINT_FILE: &str = ".fieldmark-fitted-on.json";

/// The warning about a refitted model.
pub(crate) const NOT_PRIVATE: &str = "the model is not private: it was refitted on private records without noise and \
    outside any privacy budget, so anyone who has the package can learn about those records";

/// Reads the head of a release.
///
/// # Errors
/// [`PackageError`] if the release has none, or if the file is invalid or does not match the release's labels.
pub fn of_release(release: &Release, source: Source<'_>) -> Result<Head, PackageError> {
    if !release.has_head() {
        return Err(PackageError::File {
            path: HEAD_FILE.into(),
            detail: format!("{}@{} has no head", release.name, release.version),
        });
    }
    read_for(&source.file(release, HEAD_FILE)?, release.labels.len())
}

/// Reads the head of a model with so many labels, or with none for regression.
pub(crate) fn read_for(path: &Path, labels: usize) -> Result<Head, PackageError> {
    let head = read(path)?;
    let (found, expected) = (head.linear.outputs(), labels.max(1));
    if found == expected {
        return Ok(head);
    }
    Err(PackageError::File {
        path: path.to_owned(),
        detail: format!("the head has {found} outputs, but {MANIFEST_FILE} declares {expected}"),
    })
}

impl Package {
    /// The error for publishing it without `--allow-private-data`, if it was refitted on private records.
    #[must_use]
    pub fn private_data_refusal(&self) -> Option<String> {
        self.holds_refit().then(|| {
            format!(
                "{}: {NOT_PRIVATE}. A release cannot be deleted. Serve the package directory with `fieldmark serve` instead, \
                 or, if those records may be disclosed, pass --allow-private-data",
                self.title()
            )
        })
    }
}
