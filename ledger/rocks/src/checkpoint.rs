//! A store's files as they were at one moment, for one reader. RocksDB's read-only mode is undefined beside a writer, and a
//! secondary instance silently shows an older state when a file is missing. Only the writer can use RocksDB's own checkpoints.
//!
//! The directory holds only symbolic links. Copies are in memory, and files are kept by descriptor, so a killed reader leaves
//! nothing that a purge should have deleted, and a reader needs no disk space.

use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{self, Path};

use rustix::fs::{MemfdFlags, memfd_create};
use rustix::process::{Resource, getrlimit, setrlimit};
use tempfile::TempDir;

/// The limit on open files that a reader asks for. The usual 1,024 are too few for a store of several gigabytes.
const OPEN_FILES: u64 = 1 << 16;

/// Links to the immutable files of a store, and to copies of those that a writer appends to.
pub(crate) struct Checkpoint {
    dir: TempDir,
    copies: Vec<File>,
    blobs: Vec<File>,
}

impl Checkpoint {
    /// The result is consistent only if the [`manifest`] is the same before and after this call.
    pub(crate) fn take(store: &Path, manifest: &str) -> io::Result<Self> {
        // RocksDB opens a blob file on first use, which fails if a node has deleted it since, unless it is kept open.
        let blobs_max = raise_open_files() / 4;
        let mut private = tempfile::Builder::new();
        private
            .prefix("fieldmark-reader-")
            .permissions(fs::Permissions::from_mode(0o700));
        let create = |parent: &Path| private.tempdir_in(parent);
        let mut taken = Self {
            dir: create(Path::new("/dev/shm"))
                .or_else(|_| create(&std::env::temp_dir()))
                .or_else(|_| create(store))?,
            copies: Vec::new(),
            blobs: Vec::new(),
        };
        for name in ["CURRENT", manifest] {
            taken.copy(&store.join(name), &taken.path().join(name))?;
        }
        if !taken.path().join("CURRENT").exists() {
            return Err(io::Error::other("/proc is not mounted"));
        }
        // A log that is begun after this listing holds only later commits, and a listed one is complete unless it is the last.
        for entry in fs::read_dir(path::absolute(store)?)?.collect::<io::Result<Vec<_>>>()? {
            let (from, to) = (entry.path(), taken.path().join(entry.file_name()));
            let added = match from.extension().and_then(|extension| extension.to_str()) {
                Some("log") => taken.copy(&from, &to),
                Some("blob") if (taken.blobs.len() as u64) < blobs_max => {
                    File::open(&from).and_then(|file| keep(file, &to, &mut taken.blobs))
                }
                Some("sst" | "blob") => symlink(&from, &to),
                _ => Ok(()),
            };
            // The writer deletes obsolete files at any time. RocksDB reports a missing file that the manifest names.
            match added {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        Ok(taken)
    }

    fn copy(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        let mut copy = File::from(memfd_create("checkpoint", MemfdFlags::CLOEXEC)?);
        io::copy(&mut File::open(from)?, &mut copy)?;
        keep(copy, to, &mut self.copies)
    }

    pub(crate) fn path(&self) -> &Path {
        self.dir.path()
    }

    /// Frees the copies, which an open store has read.
    pub(crate) fn release_copies(&mut self) {
        self.copies.clear();
    }
}

fn keep(file: File, link: &Path, kept: &mut Vec<File>) -> io::Result<()> {
    symlink(format!("/proc/self/fd/{}", file.as_raw_fd()), link)?;
    kept.push(file);
    Ok(())
}

/// Returns the limit that is then in force.
fn raise_open_files() -> u64 {
    let mut limit = getrlimit(Resource::Nofile);
    let (before, wanted) = (
        limit.current.unwrap_or(u64::MAX),
        OPEN_FILES.min(limit.maximum.unwrap_or(u64::MAX)),
    );
    limit.current = Some(wanted.max(before));
    setrlimit(Resource::Nofile, limit).map_or(before, |()| wanted.max(before))
}

/// Name and length of the manifest, to which the engine appends before it deletes any file.
pub(crate) fn manifest(store: &Path) -> io::Result<(String, u64)> {
    let name = fs::read_to_string(store.join("CURRENT"))?.trim_end().to_owned();
    if !name.starts_with("MANIFEST-") || name.contains('/') {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let length = fs::metadata(store.join(&name))?.len();
    Ok((name, length))
}
