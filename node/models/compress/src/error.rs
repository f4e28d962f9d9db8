//! Why a model was not converted.

use std::io;
use std::path::{Path, PathBuf};

use fieldmark_package::PackageError;
use fieldmark_package::job::JobError;

/// A conversion that failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ConvertError {
    /// A package or an environment that cannot be used.
    #[error(transparent)]
    Package(#[from] PackageError),
    /// A file that was not read or written.
    #[error("{}: cannot read or write", path.display())]
    Io { path: PathBuf, source: io::Error },
    /// A program that is not installed.
    #[error("{program} not found: {fix}")]
    Missing { program: &'static str, fix: String },
    /// The tool refused the model, or failed on it.
    #[error("{tool}: {cause}")]
    Tool {
        tool: &'static str,
        /// Its own words, without control characters.
        cause: String,
    },
    /// The method cannot make this model smaller.
    #[error("not applicable: {reason}")]
    NotApplicable {
        /// What in the model prevents it, without control characters.
        reason: String,
    },
    /// The export does not answer as the original does.
    #[error(
        "{title} was exported to ONNX, but {problem}; export it from its source code with torch.onnx.export, and import that file"
    )]
    Unfaithful { title: String, problem: String },
    /// The original does not run.
    #[error("{title} failed on its sample input, which is needed to verify the export: {cause}")]
    Original { title: String, cause: String },
    /// A manifest that cannot be changed.
    #[error("{}: {cause}", path.display())]
    Manifest { path: PathBuf, cause: String },
    /// A folder that holds something.
    #[error("{}: the directory is not empty; pass a new or empty directory to --out", .0.display())]
    Taken(PathBuf),
}

impl From<JobError> for ConvertError {
    fn from(error: JobError) -> Self {
        match error {
            JobError::Io { path, source } => Self::Io { path, source },
            JobError::Missing { program, fix } => Self::Missing { program, fix },
            JobError::Tool { tool, cause } => Self::Tool { tool, cause },
        }
    }
}

impl ConvertError {
    pub(crate) fn io(path: &Path) -> impl Fn(io::Error) -> Self {
        move |source| Self::Io {
            path: path.to_owned(),
            source,
        }
    }
}
