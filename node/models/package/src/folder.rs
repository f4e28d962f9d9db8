//! Run directories: the files of a release laid out as in its package, for a runtime that reads files.
//!
//! ```text
//! HOME/releases/run-RANDOM/files/…   the package's files, read-only in the sandbox
//! HOME/releases/run-RANDOM/.lock     held while the model is loaded
//! HOME/releases/.lock                held while a directory is created, or unused ones are removed
//! ```
//!
//! Weights are links, so they take no space. A link would keep them on disk after `rm`, so the directory exists only while its
//! model is loaded. Code and configuration are copies, because a package may change after it was checked.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use fieldmark_protocol::manifest::{MANIFEST_FILE, Manifest};
use fieldmark_protocol::release::{Artifact, Release};
use fieldmark_store::{BlobHash, BlobStore};
use tempfile::TempDir;

use crate::origin::is_weights;
use crate::{PackageError, files, place};

const RELEASES: &str = "releases";
const RUN_PREFIX: &str = "run-";
const LOCK: &str = ".lock";
/// The size from which a file is treated as weights, whatever its format.
const LINKED_BYTES_MIN: u64 = 1 << 20;

/// Where the files of a release are.
#[derive(Debug, Clone, Copy)]
pub enum Source<'a> {
    /// In a package folder.
    Folder(&'a Path),
    /// In the blob store, all of them.
    Store(&'a BlobStore),
}

impl Source<'_> {
    /// The path of the file of a release that has this name.
    pub(crate) fn file(&self, release: &Release, name: &str) -> Result<PathBuf, PackageError> {
        let artifact = release.artifacts.iter().find(|artifact| artifact.path == name);
        self.path(artifact.ok_or_else(|| PackageError::Lost { path: name.into() })?)
    }

    /// The manifest of a release.
    pub(crate) fn manifest(&self, release: &Release) -> Result<Manifest, PackageError> {
        let path = self.file(release, MANIFEST_FILE)?;
        Manifest::parse(&files::read_text(&path)?).map_err(PackageError::manifest(&path))
    }

    /// The path of one file.
    pub(crate) fn path(&self, artifact: &Artifact) -> Result<PathBuf, PackageError> {
        match self {
            Self::Folder(folder) => Ok(folder.join(&artifact.path)),
            Self::Store(store) => {
                let path = store.path_of(&BlobHash(*artifact.blake3.as_bytes()));
                path.ok_or_else(|| PackageError::Lost {
                    path: PathBuf::from(&artifact.path),
                })
            }
        }
    }
}

/// The files of a loaded model, which are removed when this is dropped.
#[derive(Debug)]
pub(crate) struct RunDirectory {
    _lock: File,
    directory: TempDir,
}

impl RunDirectory {
    /// Lays out files under `home`, each from its path, and verifies them. `expects_edits` is that of the
    /// [`RunnerBuilder`](crate::RunnerBuilder).
    pub(crate) fn new(
        home: &Path,
        files: &[(PathBuf, Artifact)],
        expects_edits: bool,
    ) -> Result<Self, PackageError> {
        // Leftovers that cannot be removed do not keep a model from running.
        drop(remove_unused_runs(home));
        let releases = home.join(RELEASES);
        fs::create_dir_all(&releases).map_err(PackageError::io(&releases))?;
        let creating = lock(&releases.join(LOCK))?;
        let directory =
            TempDir::with_prefix_in(RUN_PREFIX, &releases).map_err(PackageError::write(&releases))?;
        let run = Self {
            _lock: lock(&directory.path().join(LOCK))?,
            directory,
        };
        drop(creating);
        make_folder(&run.path())?;
        for (from, artifact) in files {
            run.add(from, artifact, expects_edits)?;
        }
        Ok(run)
    }

    /// The directory that the runner sees.
    pub(crate) fn path(&self) -> PathBuf {
        self.directory.path().join("files")
    }

    fn add(&self, from: &Path, artifact: &Artifact, expects_edits: bool) -> Result<(), PackageError> {
        let mut to = self.path();
        for part in artifact.path.split('/') {
            make_folder(&to)?;
            to.push(part);
        }
        let is_text = to
            .extension()
            .is_some_and(|ending| ending == "json" || ending == "py");
        let is_large = is_weights(&artifact.path) || artifact.size >= LINKED_BYTES_MIN && !is_text;
        // A file with a second name belongs to the store or to a download cache, and is not overwritten in place.
        let is_shared = from.metadata().map_err(PackageError::io(from))?.nlink() > 1;
        let placed = match is_large && (is_shared || !expects_edits) {
            true => place::share(from, &to),
            // A runner that root starts reads as another user.
            false => {
                fs::copy(from, &to).and_then(|_| fs::set_permissions(&to, Permissions::from_mode(0o644)))
            }
        };
        placed.map_err(PackageError::write(&to))?;
        if files::content_hash(&to)?.as_bytes() != artifact.blake3.as_bytes() {
            return Err(PackageError::Changed {
                path: from.to_owned(),
            });
        }
        Ok(())
    }
}

/// Removes the run directories that killed processes left in a data or cache directory, and the copies of models that versions
/// up to 0.2.0 kept there.
///
/// # Errors
/// [`PackageError::Io`] for the first that cannot be removed; the others are still removed.
pub fn remove_unused_runs(home: &Path) -> Result<(), PackageError> {
    let releases = home.join(RELEASES);
    if !releases.is_dir() {
        return Ok(());
    }
    let _removing = lock(&releases.join(LOCK))?;
    let mut outcome = Ok(());
    for entry in fs::read_dir(&releases)
        .map_err(PackageError::io(&releases))?
        .flatten()
    {
        let (path, name) = (entry.path(), entry.file_name().to_string_lossy().into_owned());
        // Earlier versions named a copy `HASH`, and `.HASH-0` while they wrote it.
        let is_copy = name
            .trim_start_matches('.')
            .trim_end_matches("-0")
            .parse::<BlobHash>()
            .is_ok();
        let is_unused = || match File::options().write(true).open(path.join(LOCK)) {
            Ok(lock) => lock.try_lock().is_ok(),
            Err(error) => error.kind() == io::ErrorKind::NotFound,
        };
        if is_copy || name.starts_with(RUN_PREFIX) && is_unused() {
            outcome = outcome.and(remove(&path));
        }
    }
    outcome
}

/// Holds a lock file until it is dropped; the system lets go of it when the process ends, however.
pub(crate) fn lock(path: &Path) -> Result<File, PackageError> {
    let file = File::options()
        .create(true)
        .truncate(false)
        .write(true)
        .open(path);
    let file = file.map_err(PackageError::io(path))?;
    file.lock().map_err(PackageError::io(path))?;
    Ok(file)
}

/// Removes what an earlier, interrupted run left.
pub(crate) fn remove(path: &Path) -> Result<(), PackageError> {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(PackageError::io(path)(error)),
        _ => Ok(()),
    }
}

/// A folder that everyone may enter and list.
pub(crate) fn make_folder(path: &Path) -> Result<(), PackageError> {
    fs::create_dir_all(path).map_err(PackageError::io(path))?;
    fs::set_permissions(path, Permissions::from_mode(0o755)).map_err(PackageError::io(path))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(directory: &Path, name: &str) -> (PathBuf, Artifact) {
        let path = directory.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, "first").unwrap();
        (path, files::hash(directory, name).unwrap())
    }

    #[test]
    fn edits_reach_neither_the_configuration_nor_the_weights_of_a_served_package() {
        let home = tempfile::tempdir().unwrap();
        for (name, expects_edits) in [("dense/config.json", false), ("model.safetensors", true)] {
            let files = [write(home.path(), name)];
            let run = RunDirectory::new(home.path(), &files, expects_edits).unwrap();
            fs::write(&files[0].0, "other").unwrap();
            assert_eq!(fs::read(run.path().join(name)).unwrap(), b"first");
            let changed = RunDirectory::new(home.path(), &files, false).unwrap_err();
            assert!(matches!(changed, PackageError::Changed { .. }), "{changed}");
        }
        assert_eq!(fs::read_dir(home.path().join(RELEASES)).unwrap().count(), 1);
    }

    #[test]
    fn only_abandoned_directories_and_the_copies_of_earlier_versions_are_removed() {
        let home = tempfile::tempdir().unwrap();
        let run = RunDirectory::new(home.path(), &[write(home.path(), "m.onnx")], false).unwrap();
        let hash = "a0".repeat(32);
        let names = [
            &format!("{hash}/m"),
            &format!(".{hash}-0/m"),
            "run-killed/.lock",
            "mine/m",
        ];
        let paths = names.map(|name| write(&home.path().join(RELEASES), name).0);
        remove_unused_runs(home.path()).unwrap();
        assert_eq!(paths.map(|path| path.exists()), [false, false, false, true]);
        assert!(run.path().join("m.onnx").exists());
    }
}
