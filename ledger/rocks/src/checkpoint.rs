//! A store's files as they were at one moment, for one reader. RocksDB's read-only mode is undefined beside a writer, and a
//! secondary instance silently shows an older state when a file is missing. Only the writer can use RocksDB's own checkpoints.
//!
//! The directory holds only symbolic links. Copies are in memory, and files are kept by descriptor, so a killed reader leaves
//! nothing that a purge should have deleted, and a reader needs no disk space.

use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::symlink;
use std::path::{self, Path};

use rustix::fs::{MemfdFlags, memfd_create};
use tempfile::TempDir;

/// Most blob files that are kept open. RocksDB opens one on first use, which fails for any other that a node has since deleted.
const BLOBS_KEPT_MAX: usize = 256;

/// Links to the immutable files of a store, and to copies of those that a writer appends to.
pub(crate) struct Checkpoint {
    dir: TempDir,
    copies: Vec<File>,
    blobs: Vec<File>,
}

impl Checkpoint {
    /// The result is consistent only if the [`manifest`] is the same before this call and after the tables are opened.
    pub(crate) fn take(store: &Path, manifest: &str) -> io::Result<Self> {
        let create = |parent: &Path| TempDir::with_prefix_in("fieldmark-reader-", parent);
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
        // A log that is begun after this listing holds only later commits, and a listed one is complete unless it is the last.
        let mut entries = fs::read_dir(path::absolute(store)?)?.collect::<io::Result<Vec<_>>>()?;
        // The oldest blob files are the first to be deleted.
        entries.sort_by_key(fs::DirEntry::file_name);
        for entry in entries {
            let (from, to) = (entry.path(), taken.path().join(entry.file_name()));
            let added = match from.extension().and_then(|extension| extension.to_str()) {
                Some("log") => taken.copy(&from, &to),
                Some("blob") if taken.blobs.len() < BLOBS_KEPT_MAX => {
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

/// Name and length of the manifest, to which the engine appends before it deletes any file.
pub(crate) fn manifest(store: &Path) -> Option<(String, u64)> {
    let name = fs::read_to_string(store.join("CURRENT")).ok()?;
    let name = Some(name.trim_end()).filter(|name| name.starts_with("MANIFEST-") && !name.contains('/'))?;
    Some((name.to_owned(), fs::metadata(store.join(name)).ok()?.len()))
}
