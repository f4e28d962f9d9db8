//! Models by name: `hf:OWNER/NAME` from the Hugging Face Hub, and `ollama:NAME` from the local Ollama store.
//!
//! [`locate`] resolves a [`Reference`] to a commit and the files that a package needs. [`Model::import`] downloads and
//! verifies those files, runs the ordinary import on them, and records their origin in the package.

mod card;
mod error;
mod hub;
mod import;
mod ollama;
mod reference;
mod settings;
#[cfg(test)]
mod tests;
mod verify;

use std::collections::BTreeSet;
use std::path::PathBuf;

use fieldmark_package::origin::Access;
use fieldmark_protocol::id::ContentHash;

pub use error::Error;
pub use import::Starter;
pub use reference::{HubReference, OllamaReference, Reference, is_hub, is_source};
pub use settings::Settings;

/// Receives the progress of downloads.
pub trait Progress {
    /// Work on a file of `size` bytes begins or restarts, with `done` bytes already present.
    fn start(&self, what: &str, size: u64, done: u64);
    /// Further bytes of that file were processed.
    fn advance(&self, bytes: u64);
    /// Work on that file has ended.
    fn finish(&self);
    /// Something that the user should know.
    fn note(&self, text: &str);
}

/// One version of a model at its source. Its files may not be downloaded yet.
#[derive(Debug)]
pub struct Model {
    /// A valid model name, derived from the source.
    name: String,
    source: String,
    commit: String,
    access: Access,
    location: Location,
}

#[derive(Debug)]
enum Location {
    Hub(Box<hub::Snapshot>),
    Ollama(ollama::Manifest),
}

/// Verified files on the local disk.
#[derive(Debug, Default)]
struct Files {
    /// Each file's path in the model, and where it is stored.
    paths: Vec<(String, PathBuf)>,
    /// The path of the GGUF file to import. Other formats are imported as a directory.
    gguf: Option<String>,
    /// Paths of LoRA adapters.
    adapters: Vec<String>,
    weights_sha256: BTreeSet<ContentHash>,
    /// The licence that the source states outside a model card.
    license: Option<String>,
    /// The task that the source states outside a model card.
    task: Option<String>,
    notes: Vec<String>,
}

/// Finds the current version of a model, without downloading any of its files.
///
/// # Errors
/// If the model does not exist, access is denied, the hub is unreachable, or no file has a supported format.
pub fn locate(reference: &Reference, settings: &Settings, progress: &dyn Progress) -> Result<Model, Error> {
    match reference {
        Reference::Hub(reference) => hub::locate(reference, settings, progress),
        Reference::Ollama(reference) => ollama::locate(reference, settings),
    }
}

impl Model {
    /// The default name of its package.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Its Git commit, or the digest of its Ollama manifest.
    #[must_use]
    pub fn commit(&self) -> &str {
        &self.commit
    }

    fn fetch(&self, progress: &dyn Progress) -> Result<Files, Error> {
        let files = match &self.location {
            Location::Hub(snapshot) => snapshot.fetch(progress),
            Location::Ollama(manifest) => manifest.fetch(progress),
        };
        progress.finish();
        files
    }
}
