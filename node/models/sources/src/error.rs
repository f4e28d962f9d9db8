//! Why a model cannot be fetched.

use std::io;
use std::path::{Path, PathBuf};

/// A failure, with a message that names the model, the cause and the fix.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A malformed or ambiguous reference or setting.
    #[error("{0}")]
    Usage(String),
    /// No such model, revision or file.
    #[error("{0}")]
    NotFound(String),
    /// The hub is unreachable or unavailable, or a transfer broke off.
    #[error("{0}")]
    Network(String),
    /// Access is denied, or the model cannot be used.
    #[error("{0}")]
    Refused(String),
    /// A local file cannot be read or written.
    #[error("{}: {source}", path.display())]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
}

impl Error {
    /// The machine-readable error code.
    #[must_use]
    pub fn code(&self) -> &'static str {
        match self {
            Self::Usage(_) => "usage",
            Self::NotFound(_) => "not-found",
            Self::Network(_) => "network",
            Self::Refused(_) => "refused",
            Self::Io { .. } => "failed",
        }
    }

    pub(crate) fn io(path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_owned();
        move |source| Self::Io { path, source }
    }
}
