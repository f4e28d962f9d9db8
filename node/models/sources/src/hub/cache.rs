//! The cache of `huggingface_hub`, which both tools read and write.
//!
//! ```text
//! models--OWNER--NAME/blobs/HASH                content; HASH.incomplete while it is downloaded
//! models--OWNER--NAME/snapshots/COMMIT/PATH     relative link to a blob
//! models--OWNER--NAME/refs/REVISION             the commit of a branch or tag
//! .locks/models--OWNER--NAME/HASH.lock          locked with flock while the blob is written
//! ```

use std::fs::{self, File, TryLockError};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use fieldmark_package::origin::Access;
use fieldmark_package::place;

use super::{Entry, Revision};
use crate::verify::is_hash;
use crate::{Error, HubReference, Progress, Settings};

/// Maximum depth of the directories that are listed in a snapshot.
const DEPTH_MAX: usize = 8;

/// One repository in the cache.
#[derive(Debug)]
pub(super) struct Cache {
    directory: PathBuf,
    locks: PathBuf,
}

impl Cache {
    pub(super) fn new(settings: &Settings, reference: &HubReference) -> Result<Self, Error> {
        let unset = || {
            Error::Usage("HOME is not set; set HF_HOME to a directory for the Hugging Face cache".to_owned())
        };
        let root = settings.cache.as_ref().ok_or_else(unset)?;
        let name = format!("models--{}", reference.repository.replace('/', "--"));
        Ok(Self {
            directory: root.join(&name),
            locks: root.join(".locks").join(name),
        })
    }

    pub(super) fn snapshot(&self, commit: &str) -> PathBuf {
        self.directory.join("snapshots").join(commit)
    }

    pub(super) fn blob(&self, hash: &str) -> PathBuf {
        self.directory.join("blobs").join(hash)
    }

    /// The cached files of a revision, if there are any.
    pub(super) fn revision(&self, revision: &str) -> Option<Revision> {
        let stored = fs::read_to_string(self.directory.join("refs").join(revision));
        let commit = stored.as_deref().unwrap_or(revision).trim();
        let mut entries = Vec::new();
        if is_hash(commit) {
            list(&self.snapshot(commit), "", &mut entries);
        }
        (!entries.is_empty()).then(|| Revision {
            commit: commit.to_owned(),
            access: Access::Unknown,
            license: None,
            task: None,
            entries,
        })
    }

    /// Records the commit of a branch or tag.
    pub(super) fn set_reference(&self, revision: &str, commit: &str) -> Result<(), Error> {
        let path = self.directory.join("refs").join(revision);
        if revision == commit || fs::read_to_string(&path).is_ok_and(|stored| stored == commit) {
            return Ok(());
        }
        create_parent(&path)?;
        let draft = path.with_added_extension(format!("{}.tmp", std::process::id()));
        let written = fs::write(&draft, commit).and_then(|()| fs::rename(&draft, &path));
        written.map_err(Error::io(&path))
    }

    /// Waits until no other process writes this blob. The lock is held until the result is dropped.
    pub(super) fn lock(&self, entry: &Entry, progress: &dyn Progress) -> Result<File, Error> {
        let path = self.locks.join(format!("{}.lock", entry.hash));
        create_parent(&path)?;
        create_parent(&self.blob(&entry.hash))?;
        let file = File::options().create(true).append(true).open(&path);
        let file = file.map_err(Error::io(&path))?;
        // Some network file systems have no locks. Concurrent downloads then fail verification instead.
        if let Err(TryLockError::WouldBlock) = file.try_lock() {
            progress.note(&format!(
                "waiting for another process that is downloading {}",
                entry.path
            ));
            file.lock().map_err(Error::io(&path))?;
        }
        Ok(file)
    }

    /// Adds a complete blob to a snapshot.
    pub(super) fn link(&self, commit: &str, entry: &Entry) -> Result<(), Error> {
        let path = self.snapshot(commit).join(&entry.path);
        create_parent(&path)?;
        let up = "../".repeat(entry.path.matches('/').count() + 2);
        let target = PathBuf::from(format!("{up}blobs/{}", entry.hash));
        if fs::read_link(&path).is_ok_and(|found| found == target) {
            return Ok(());
        }
        if let Err(error) = fs::remove_file(&path)
            && error.kind() != ErrorKind::NotFound
        {
            return Err(Error::io(&path)(error));
        }
        // Some file systems have no symbolic links.
        let linked = std::os::unix::fs::symlink(target, &path);
        linked
            .or_else(|_| place::share(&self.blob(&entry.hash), &path))
            .map_err(Error::io(&path))
    }
}

fn create_parent(path: &Path) -> Result<(), Error> {
    let parent = path.parent().unwrap_or(path);
    fs::create_dir_all(parent).map_err(Error::io(parent))
}

/// Lists the readable files of a snapshot. A link's target is named after the file's hash.
fn list(directory: &Path, prefix: &str, entries: &mut Vec<Entry>) {
    for found in fs::read_dir(directory).into_iter().flatten().flatten() {
        let (Ok(name), Ok(metadata)) = (found.file_name().into_string(), found.path().metadata()) else {
            continue;
        };
        let path = format!("{prefix}{name}");
        if metadata.is_file() {
            let target = fs::read_link(found.path()).unwrap_or_default();
            let hash = target.file_name().and_then(|name| name.to_str());
            entries.push(Entry {
                path,
                size: metadata.len(),
                hash: hash.filter(|hash| is_hash(hash)).unwrap_or_default().to_owned(),
            });
        } else if prefix.matches('/').count() < DEPTH_MAX {
            list(&found.path(), &format!("{path}/"), entries);
        }
    }
}
