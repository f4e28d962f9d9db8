//! A private copy of a store's files for one reader. RocksDB's read-only mode is undefined beside a writer, and a secondary
//! instance silently shows an older state when a file is missing. Only the writing process can use RocksDB's own checkpoints.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{self, Path};

use tempfile::TempDir;

/// The start of a checkpoint's directory name. RocksDB ignores such entries.
const PREFIX: &str = "reader-";

/// Links to the immutable files of a store, and copies of those that a writer appends to. Dropping it deletes them.
pub(crate) struct Checkpoint {
    dir: TempDir,
    /// Tells [`remove_abandoned`] that the reader is alive.
    _lock: File,
}

impl Checkpoint {
    /// Returns `None` if a writer replaced files meanwhile. The caller holds the opening lock.
    pub(crate) fn take(store: &Path) -> io::Result<Option<Self>> {
        let before = manifest_state(store)?;
        // The store's file system allows hard links, but it may be read-only or full.
        let taken = Self::copy(store, store, &before.0)
            .or_else(|_| Self::copy(store, &std::env::temp_dir(), &before.0));
        match manifest_state(store) {
            Ok(after) if after == before => taken.map(Some),
            _ => Ok(None),
        }
    }

    fn copy(store: &Path, parent: &Path, manifest: &str) -> io::Result<Self> {
        let dir = tempfile::Builder::new()
            .prefix(PREFIX)
            .permissions(fs::Permissions::from_mode(0o700))
            .tempdir_in(parent)?;
        let lock = File::open(dir.path())?;
        // Where this fails, `remove_abandoned` cannot take the lock either.
        let _ = lock.lock();
        for name in ["CURRENT", manifest] {
            fs::copy(store.join(name), dir.path().join(name))?;
        }
        // A log that is begun after this listing holds only later commits, and a listed one is complete unless it is the last.
        for entry in fs::read_dir(path::absolute(store)?)?.collect::<io::Result<Vec<_>>>()? {
            let (from, to) = (entry.path(), dir.path().join(entry.file_name()));
            let copied = match from.extension().and_then(|extension| extension.to_str()) {
                Some("log") => fs::copy(&from, &to).map(drop),
                Some("sst" | "blob") => fs::hard_link(&from, &to).or_else(|_| symlink(&from, &to)),
                _ => Ok(()),
            };
            // The writer deletes obsolete files at any time. Opening reports a missing file that the manifest names.
            match copied {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        Ok(Self { dir, _lock: lock })
    }

    pub(crate) fn path(&self) -> &Path {
        self.dir.path()
    }

    /// Deletes the copied logs, which hold recent values. An open store has them in memory.
    pub(crate) fn remove_logs(&self) {
        for entry in fs::read_dir(self.path()).into_iter().flatten().flatten() {
            if entry
                .path()
                .extension()
                .is_some_and(|extension| extension == "log")
            {
                let _ = fs::remove_file(entry.path());
            }
        }
    }
}

/// Deletes the checkpoints of killed readers, whose links would keep deleted values on disk. The caller holds the opening lock.
pub(crate) fn remove_abandoned(store: &Path) {
    for entry in fs::read_dir(store).into_iter().flatten().flatten() {
        let is_checkpoint = entry.file_name().to_string_lossy().starts_with(PREFIX);
        if is_checkpoint && File::open(entry.path()).is_ok_and(|dir| dir.try_lock().is_ok()) {
            let _ = fs::remove_dir_all(entry.path());
        }
    }
}

/// Name and length of the manifest, to which the engine appends before it deletes any file.
fn manifest_state(store: &Path) -> io::Result<(String, u64)> {
    let name = fs::read_to_string(store.join("CURRENT"))?.trim_end().to_owned();
    if name.contains('/') {
        return Err(io::Error::other("CURRENT does not name a file of the store"));
    }
    let length = fs::metadata(store.join(&name))?.len();
    Ok((name, length))
}
