//! What can be wrong with a data folder; each message says what to do.

use std::io;
use std::path::{Path, PathBuf};

use fieldmark_ledger_rocks::owner;

/// A data folder that cannot be made or loaded.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum HomeError {
    /// There is none.
    #[error("{}: no data directory found; create one with `fieldmark init`", path.display())]
    Missing { path: PathBuf },
    /// It belongs to another user, who keeps it closed.
    #[error(
        "{}: permission denied, it belongs to {owner}; run this as {owner}, or specify your own data directory with --home", path.display()
    )]
    Foreign {
        /// The file or folder.
        path: PathBuf,
        owner: String,
    },
    /// There is one already.
    #[error("{}: a data directory already exists here; use it, or specify another with --home", path.display())]
    Exists { path: PathBuf },
    /// The folder holds something else, or an init that did not finish.
    #[error("{}: the directory is not empty and not a data directory; specify another with --home, or empty it first", path.display())]
    NotEmpty { path: PathBuf },
    /// Written by a newer version of this program.
    #[error("{}: the data directory has format {found}, but this version supports up to {known}; update fieldmark", path.display())]
    Newer {
        /// The configuration file.
        path: PathBuf,
        found: i64,
        /// The newest format known.
        known: u32,
    },
    /// Written by a version before the first release.
    #[error("{}: the data directory has format {found}, which is older than the oldest that can be migrated \
        ({known}); create a new one with `fieldmark init`", path.display())]
    Older {
        /// The configuration file.
        path: PathBuf,
        found: i64,
        /// The oldest format known.
        known: u32,
    },
    /// Others can read or enter what only the owner may.
    #[error("{}: accessible to other users (mode {found:04o}); run `chmod {expected:o} '{}'`, and treat its contents as \
        exposed", path.display(), path.display())]
    Mode {
        /// The file or folder.
        path: PathBuf,
        found: u32,
        /// The mode it should have.
        expected: u32,
    },
    /// A file's content is not what it should be.
    #[error("{}: {detail}; restore the file from a backup, or create a new data directory with `fieldmark init`", path.display())]
    Damaged {
        path: PathBuf,
        /// What is wrong.
        detail: String,
    },
    /// A setting that cannot be used.
    #[error("{}: {detail}", path.display())]
    Invalid {
        /// The file it would be in.
        path: PathBuf,
        /// What is wrong.
        detail: String,
    },
    /// The node's API is not known to run.
    #[error("no node is running in {}; start it with `fieldmark node run --home {}`", path.display(), fieldmark_results::shell_quoted(&path.to_string_lossy()))]
    NotRunning {
        /// The data folder.
        path: PathBuf,
    },
    /// The operating system gave no randomness.
    #[error("cannot get random bytes from the operating system: {detail}")]
    Entropy {
        /// What it said.
        detail: String,
    },
    /// A file or folder cannot be read or written.
    #[error("{}: cannot {step} it: {source}", path.display())]
    Io {
        /// The file or folder.
        path: PathBuf,
        /// What was being done.
        step: &'static str,
        /// What the system said.
        source: io::Error,
    },
}

impl HomeError {
    pub(super) fn io(step: &'static str, path: &Path) -> impl Fn(io::Error) -> Self {
        move |source| match source.kind() {
            io::ErrorKind::PermissionDenied => Self::Foreign {
                path: path.to_owned(),
                owner: owner(path).unwrap_or_else(|| "another user".to_owned()),
            },
            _ => Self::Io {
                path: path.to_owned(),
                step,
                source,
            },
        }
    }

    pub(super) fn damaged(path: &Path, detail: impl Into<String>) -> Self {
        Self::Damaged {
            path: path.to_owned(),
            detail: detail.into().trim_end().to_owned(),
        }
    }
}
