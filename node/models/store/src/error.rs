//! Errors of the store and its disk.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};

use crate::geometry::BlobHash;

/// A failure of the store. The store stays consistent after each of them.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BlobError {
    /// The disk, or the user's share of it, is full.
    #[error("no space left while writing {}: free space on that disk or move the store; nothing was added", path.display())]
    DiskFull {
        /// The file being written.
        path: PathBuf,
    },
    /// The store's own limit.
    #[error(
        "cannot store {}: {} of the blob store's quota of {} are in use; raise the quota, or remove what you no longer need",
        Bytes(*needed), Bytes(*used), Bytes(*quota)
    )]
    QuotaExceeded {
        /// Bytes to be added.
        needed: u64,
        /// Bytes in use.
        used: u64,
        quota: u64,
    },
    /// The disk would be full before the blob is there.
    #[error(
        "{} are needed{}, but only {} are free on the disk of {}: free some space, or move the directory to a larger disk",
        Bytes(*needed), Left(*left), Bytes(*free), dir.display()
    )]
    DiskLow {
        /// Bytes to be written.
        needed: u64,
        /// Bytes that are free, less those that running downloads are going to write.
        free: u64,
        /// Bytes that have to stay free.
        left: u64,
        /// The store's folder.
        dir: PathBuf,
    },
    /// The store does not have the blob.
    #[error("blob {hash} is not in the store")]
    NotFound { hash: BlobHash },
    /// A stored file is not what its name says.
    #[error("blob {hash} is damaged in group {group} of {}: remove it and fetch it again", path.display())]
    Damaged {
        hash: BlobHash,
        path: PathBuf,
        /// The first group that does not verify.
        group: u32,
    },
    /// The announced size is not the blob's.
    #[error("blob {hash} has {stored} bytes, {announced} were announced")]
    SizeConflict {
        hash: BlobHash,
        /// The proven size.
        stored: u64,
        /// The announced one.
        announced: u64,
    },
    /// A blob was announced as empty, and its hash is not that of nothing.
    #[error("blob {hash} was announced with 0 bytes, but is not the empty blob")]
    NotEmpty { hash: BlobHash },
    /// The blob is over a bound.
    #[error("the blob is too large: {size} bytes, the limit is {size_max}")]
    TooLarge {
        /// The blob's size.
        size: u64,
        size_max: u64,
    },
    /// The blob is being downloaded.
    #[error("blob {hash} is being downloaded")]
    InUse { hash: BlobHash },
    /// Another process has the store open.
    #[error("the blob store {} is open in another process: stop that process first", dir.display())]
    Locked {
        /// The store's folder.
        dir: PathBuf,
    },
    /// A file grew or shrank while it was imported.
    #[error("{} changed while it was being read: import it again when nothing is writing to it", path.display())]
    SourceChanged { path: PathBuf },
    /// Any other failure of the file system.
    #[error("cannot {step} {}", path.display())]
    Io {
        /// What was tried.
        step: &'static str,
        /// The file or folder.
        path: PathBuf,
        /// What the system said.
        #[source]
        source: io::Error,
    },
}

impl BlobError {
    /// Names the step and file of an IO error, and tells a full disk from the rest.
    pub(crate) fn io(step: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_path_buf();
        move |source| match source.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Self::DiskFull { path },
            _ => Self::Io { step, path, source },
        }
    }
}

/// A number of bytes as people read it.
struct Bytes(u64);

impl fmt::Display for Bytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(bytes) = *self;
        let units = [(1_000_000_000, "GB"), (1_000_000, "MB"), (1_000, "kB")];
        match units.into_iter().find(|(unit, _)| bytes >= *unit) {
            Some((unit, name)) => write!(f, "{}.{} {name}", bytes / unit, bytes % unit * 10 / unit),
            None => write!(f, "{bytes} bytes"),
        }
    }
}

/// What has to stay free beside what is needed.
struct Left(u64);

impl fmt::Display for Left {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            0 => Ok(()),
            left => write!(f, " (plus {} that must stay free)", Bytes(left)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_told_as_people_read_them() {
        let texts = [999, 1_000, 42_360_000, 5_000_000_000].map(|bytes| Bytes(bytes).to_string());
        assert_eq!(texts, ["999 bytes", "1.0 kB", "42.3 MB", "5.0 GB"]);
    }
}
