//! Why a package is not published; each message names the file, the cause and the fix.

use std::io;
use std::path::{Path, PathBuf};

use fieldmark_fl::drift::ReferenceError;
use fieldmark_protocol::card::CardError;
use fieldmark_protocol::manifest::{MANIFEST_FILE, ManifestError};
use fieldmark_serving::Failure;
use fieldmark_store::BlobError;
use fieldmark_tensors::TensorError;

use crate::inspect::InspectError;
use crate::python::{EnvironmentError, InterpreterError, LockError, SELECTED_BY};

/// A package that is not in order.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PackageError {
    /// The program that runs releases in GGUF is not installed.
    #[error(transparent)]
    LlamaServer(#[from] fieldmark_supervisor::NoLlamaServer),
    /// Not a folder.
    #[error("{}: not a directory; pass the directory that contains {MANIFEST_FILE}", path.display())]
    NoFolder { path: PathBuf },
    /// A model's file, or a folder without a manifest.
    #[error(
        "{}: not a package, which is a directory with {MANIFEST_FILE}; create one with `fieldmark import {}`",
        path.display(),
        fieldmark_results::advised("--from", path.to_string_lossy())
    )]
    NotImported { path: PathBuf },
    /// A file cannot be read.
    #[error("{}: cannot read: {source}", path.display())]
    Io {
        path: PathBuf,
        /// What the system said.
        source: io::Error,
    },
    /// A file or folder cannot be written.
    #[error("{}: cannot write: {source}", path.display())]
    Write {
        path: PathBuf,
        /// What the system said.
        source: io::Error,
    },
    /// A text file that is too long or not UTF-8.
    #[error("{}: {detail}", path.display())]
    Text {
        path: PathBuf,
        /// What is wrong.
        detail: String,
    },
    /// Manifest, card or both do not make a release.
    #[error("{}: {source}", path.display())]
    Manifest {
        path: PathBuf,
        /// What is wrong.
        source: ManifestError,
    },
    /// A link, a device or an odd name.
    #[error("{}: {detail}", path.display())]
    File {
        path: PathBuf,
        /// What is wrong and what to do.
        detail: String,
    },
    /// A runtime that this version does not run.
    #[error("runtime '{runtime}' is not supported by this version; update fieldmark")]
    Runtime {
        /// The runtime the release names.
        runtime: String,
    },
    /// An artifact that cannot be looked into, or with something in it that is not taken.
    #[error("{}: {source}", path.display())]
    Inspect {
        /// The file or folder.
        path: PathBuf,
        /// What is wrong.
        source: InspectError,
    },
    /// Requirements that are not locked.
    #[error("{}: {source}", path.display())]
    Lock {
        /// The requirements file.
        path: PathBuf,
        /// The line and what is wrong.
        source: LockError,
    },
    /// No interpreter, or one that does not fit.
    #[error(transparent)]
    Interpreter(#[from] InterpreterError),
    /// The packages that run Transformers releases are missing, or of another version.
    #[error("{}: {problem}; run `pip install 'fieldmark[transformers]'`, or specify another interpreter {SELECTED_BY}", python.display())]
    Transformers { python: PathBuf, problem: String },
    /// The environment could not be built.
    #[error(transparent)]
    Environment(#[from] EnvironmentError),
    /// A model card that cannot be used.
    #[error("{}: {source}", path.display())]
    Card {
        path: PathBuf,
        /// What is wrong.
        source: CardError,
    },
    /// A package that was started before.
    #[error("{}: already exists and will not be overwritten; choose a new directory for the package, or remove its generated files to start over", path.display())]
    Exists { path: PathBuf },
    /// A file that is no longer what was hashed.
    #[error("{}: the file changed while the package was being read; try again", path.display())]
    Changed { path: PathBuf },
    /// The place of a file that Git LFS keeps elsewhere.
    #[error("{}: this is {pointer}", path.display())]
    Pointer {
        path: PathBuf,
        /// How long it is, and how to get the real one.
        pointer: String,
    },
    /// A file that would run code when loaded.
    #[error(
        "{}: this is {found}; packages must not contain pickles, because loading one can run arbitrary code: {fix}",
        path.display()
    )]
    Pickle {
        path: PathBuf,
        found: String,
        /// What to do.
        fix: String,
    },
    /// The table that columns are read from is none.
    #[error("cannot read the columns: {0}")]
    Table(String),
    /// The sample does not fit the manifest's inputs.
    #[error("{}: the sample input does not match the inputs in {MANIFEST_FILE}: {detail}", path.display())]
    Sample {
        /// The sample file.
        path: PathBuf,
        /// What is wrong.
        detail: String,
    },
    /// The reference distributions cannot be used.
    #[error("{}: {source}; regenerate it with `fieldmark reference`", path.display())]
    Reference {
        /// The file that `[drift]` names.
        path: PathBuf,
        /// What is wrong.
        source: ReferenceError,
    },
    /// The inputs allow no sample of zeros.
    #[error("cannot generate a sample input: {0}; specify one in [sample] of {MANIFEST_FILE}")]
    Zeros(#[from] TensorError),
    /// The model did not start.
    #[error("the model failed to load: {0}")]
    Start(#[source] Failure),
    /// The model failed on the sample.
    #[error("the model failed on {given}: {source}")]
    Infer { given: &'static str, source: Failure },
    /// The model's outputs are not those of the manifest.
    #[error("{title}: output '{output}' {detail}; correct [[output]] in {MANIFEST_FILE}")]
    Output {
        /// `name@version`.
        title: String,
        output: String,
        detail: String,
    },
    /// The model answers another number of records than it was given.
    #[error(
        "{title}: output '{output}' has {answered} records, expected {asked}; when every shape in {MANIFEST_FILE} starts with \
         -1, that dimension is the batch size: correct the shapes, or replace -1 with the actual size"
    )]
    Records {
        /// `name@version`.
        title: String,
        output: String,
        /// Records of the sample.
        asked: i64,
        /// First size of the output.
        answered: i64,
    },
    /// A model that cannot be the backbone of a head.
    #[error("{title} cannot be used as a backbone: {reason}")]
    NoVector {
        /// `name@version`.
        title: String,
        /// What it returns instead of a vector, and what to do.
        reason: String,
    },
    /// The blob store failed.
    #[error("{}: cannot add the file to the blob store: {source}", path.display())]
    Store { path: PathBuf, source: BlobError },
    /// A file that was just stored is not there.
    #[error("{}: the file is no longer in the blob store; publish again", path.display())]
    Lost { path: PathBuf },
    /// The node is shutting down.
    #[error("the operation was interrupted because the node is shutting down; try again")]
    Interrupted,
}

impl PackageError {
    pub(crate) fn manifest(folder: &Path) -> impl Fn(ManifestError) -> Self {
        move |source| Self::Manifest {
            path: folder.to_owned(),
            source,
        }
    }

    pub(crate) fn inspect(path: &Path) -> impl Fn(InspectError) -> Self {
        move |source| Self::Inspect {
            path: path.to_owned(),
            source,
        }
    }

    pub(crate) fn write(path: &Path) -> impl Fn(io::Error) -> Self {
        move |source| Self::Write {
            path: path.to_owned(),
            source,
        }
    }

    pub(crate) fn io(path: &Path) -> impl Fn(io::Error) -> Self {
        move |source| Self::Io {
            path: path.to_owned(),
            source,
        }
    }
}
