//! Folders in which the files of a release lie beside the blob store. They are made when they are needed, and go with
//! the release.
//!
//! ```text
//! serving/HASH/…     links for `fieldmark serve` and `fieldmark run`
//! serving/HASH.lock  locked by everybody who uses that folder, until the process ends
//! ```
//!
//! The name is BLAKE3 over a line `HASH PATH` for each file.

use std::fmt::Display;
use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use fieldmark_package::place::SERVING;
use fieldmark_protocol::release::Release;

fn name<'f, H: Display>(files: impl IntoIterator<Item = (H, &'f str)>) -> String {
    let mut hasher = blake3::Hasher::new();
    for (hash, path) in files {
        hasher.update(format!("{hash} {path}\n").as_bytes());
    }
    hasher.finalize().to_hex().to_string()
}

fn files(release: &Release) -> impl Iterator<Item = (String, &str)> {
    let files = release.artifacts.iter();
    files.map(|artifact| (artifact.blake3.to_string(), artifact.path.as_str()))
}

/// The folder in a data folder from which a release with these files is served, each told by hash and path.
#[must_use]
pub fn serving<'f, H: Display>(home: &Path, files: impl IntoIterator<Item = (H, &'f str)>) -> PathBuf {
    home.join(SERVING).join(name(files))
}

fn lock_of(folder: &Path) -> PathBuf {
    folder.with_extension("lock")
}

/// Keeps a folder from being removed for as long as the returned file is open.
///
/// # Errors
/// When the lock cannot be made or waited for.
pub fn claim(folder: &Path) -> io::Result<File> {
    if let Some(parent) = folder.parent() {
        fs::create_dir_all(parent)?;
    }
    let lock = File::create(lock_of(folder))?;
    lock.lock_shared()?;
    Ok(lock)
}

/// Whether somebody serves a release from its folder.
pub(crate) fn is_claimed(home: &Path, release: &Release) -> bool {
    let lock = File::open(lock_of(&serving(home, files(release))));
    lock.is_ok_and(|lock| matches!(lock.try_lock(), Err(TryLockError::WouldBlock)))
}

/// Removes what was laid out of a release.
pub(crate) fn remove(home: &Path, release: &Release) -> io::Result<()> {
    let served = serving(home, files(release));
    gone(fs::remove_dir_all(&served))?;
    gone(fs::remove_file(lock_of(&served)))
}

/// Removes the folders of links that nobody uses: they would keep the bytes of a blob on the disk after the store has let it
/// go, and are made again in no time. Their locks stay, for somebody may be waiting for one.
pub(crate) fn remove_unclaimed(home: &Path) -> io::Result<()> {
    let entries = match fs::read_dir(home.join(SERVING)) {
        Ok(entries) => entries,
        Err(error) => return gone(Err(error)),
    };
    for folder in entries
        .flatten()
        .map(|entry| entry.path())
        .filter(|path| path.is_dir())
    {
        let lock = File::create(lock_of(&folder))?;
        if lock.try_lock().is_ok() {
            gone(fs::remove_dir_all(&folder))?;
        }
    }
    Ok(())
}

/// What was not there is gone, too.
fn gone(removed: io::Result<()>) -> io::Result<()> {
    match removed {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

#[cfg(test)]
mod tests {
    use fieldmark_package::Package;

    use super::*;

    fn release(folder: &Path) -> Release {
        let manifest = "[model]\nname = \"m\"\nversion = \"1\"\nruntime = \"torchscript\"\nartifact = \"m.pt\"\n\
                        [[input]]\nname = \"x\"\ndatatype = \"FP32\"\nshape = [1]\n\
                        [[output]]\nname = \"y\"\ndatatype = \"FP32\"\nshape = [1]\n";
        fs::write(folder.join("fieldmark.toml"), manifest).unwrap();
        fs::write(folder.join("README.md"), "---\nlicense: mit\n---\n").unwrap();
        fs::write(folder.join("m.pt"), "weights").unwrap();
        Package::read(folder).unwrap().hash().unwrap()
    }

    #[test]
    fn a_folder_is_claimed_until_its_server_ends() {
        let (package, home) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let release = release(package.path());
        let folder = serving(home.path(), files(&release));
        let claimed = claim(&folder).unwrap();
        fs::create_dir_all(folder.join("inside")).unwrap();
        remove_unclaimed(home.path()).unwrap();
        assert!(is_claimed(home.path(), &release) && folder.exists());
        drop(claimed);
        assert!(!is_claimed(home.path(), &release));
        remove_unclaimed(home.path()).unwrap();
        assert!(!folder.exists());
        fs::create_dir_all(folder.join("inside")).unwrap();
        remove(home.path(), &release).unwrap();
        assert_eq!(fs::read_dir(home.path().join("serving")).unwrap().count(), 0);
        // A second time there is nothing to do.
        remove(home.path(), &release).unwrap();
    }
}
