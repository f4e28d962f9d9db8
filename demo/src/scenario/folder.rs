//! Where the demo leaves what it makes.

use std::fs::{self, File, TryLockError};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, Result, bail};

/// The demo's folder: board, page, run and logs on top; what belongs to the participants below.
#[derive(Debug, Clone)]
pub(super) struct Folder {
    root: PathBuf,
    /// Keeps another demo from replacing the folder.
    _lock: Arc<File>,
}

impl Folder {
    /// An empty folder in place of the one of the run before.
    pub(super) fn fresh(root: &Path) -> Result<Self> {
        if root.exists() {
            let _unused = lock(root)?;
            fs::remove_dir_all(root).with_context(|| format!("cannot remove {}", root.display()))?;
        }
        Self::new(root)
    }

    /// A new folder at a place that holds nothing.
    pub(super) fn new(root: &Path) -> Result<Self> {
        let root =
            std::path::absolute(root).with_context(|| format!("{} is not a valid path", root.display()))?;
        if fs::read_dir(&root).is_ok_and(|mut entries| entries.next().is_some()) {
            bail!(
                "{} is not empty; choose an empty or new directory",
                root.display()
            );
        }
        fs::create_dir_all(&root).with_context(|| format!("cannot create {}", root.display()))?;
        let folder = Self {
            _lock: Arc::new(lock(&root)?),
            root,
        };
        for path in [folder.assets(), folder.logs(), folder.nodes(), folder.private()] {
            fs::create_dir_all(&path).with_context(|| format!("cannot create {}", path.display()))?;
        }
        Ok(folder)
    }

    /// The leaderboard, as every node prints it.
    pub(super) fn board_json(&self) -> PathBuf {
        self.root.join("board.json")
    }

    /// The leaderboard as a page.
    pub(super) fn board_html(&self) -> PathBuf {
        self.root.join("board.html")
    }

    /// The static website with the leaderboard and its proof.
    pub(super) fn site(&self) -> PathBuf {
        self.root.join("site")
    }

    /// What the run took: times, bytes, paths.
    pub(super) fn run_json(&self) -> PathBuf {
        self.root.join("run.json")
    }

    /// How long the rounds of the campaign took.
    pub(super) fn training_json(&self) -> PathBuf {
        self.root.join("training.json")
    }

    /// The challenge as its operator wrote it.
    pub(super) fn challenge(&self) -> PathBuf {
        self.root.join("digits-in-the-field.toml")
    }

    /// The images and models that the demo brings along.
    pub(super) fn assets(&self) -> PathBuf {
        self.root.join("assets")
    }

    /// Each node's events and log.
    pub(super) fn logs(&self) -> PathBuf {
        self.root.join("logs")
    }

    /// Each participant's data folder.
    pub(super) fn nodes(&self) -> PathBuf {
        self.root.join("nodes")
    }

    /// Each company's private files.
    pub(super) fn private(&self) -> PathBuf {
        self.root.join("private")
    }

    /// Writes one of its files.
    pub(super) fn write(path: &Path, content: &str) -> Result<()> {
        fs::write(path, content).with_context(|| format!("cannot write {}", path.display()))
    }
}

fn lock(root: &Path) -> Result<File> {
    let folder = File::open(root).with_context(|| format!("cannot open {}", root.display()))?;
    match folder.try_lock() {
        Err(TryLockError::WouldBlock) => bail!(
            "another demo is running in {}; stop it, or pass --keep with a new directory",
            root.display()
        ),
        // A file system without locks does not stop the demo.
        Ok(()) | Err(TryLockError::Error(_)) => Ok(folder),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_running_demo_keeps_its_folder() {
        let parent = tempfile::tempdir().unwrap();
        let root = parent.path().join("demo");
        let running = Folder::fresh(&root).unwrap();
        fs::write(running.board_json(), "{}").unwrap();
        let error = Folder::fresh(&root).unwrap_err();
        assert!(error.to_string().contains("another demo is running"), "{error}");
        assert!(running.board_json().exists());
    }
}
