//! A site's directory, updated in place. A manifest lists the files that `site` wrote; no other file is changed or removed.

use std::collections::BTreeSet;
use std::fs::{self, File, Permissions};
use std::io::{ErrorKind, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Component, Path, PathBuf};

use anyhow::{Context as _, bail};
use fieldmark_api::marketplace::SiteFile;
use rustix::fs::{FlockOperation, flock};

use crate::failure::Failure;

/// The manifest: one path per line.
const MANIFEST: &str = ".fieldmark-site";

/// Numbers of files that an update changed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Changes {
    pub(super) written: usize,
    pub(super) removed: usize,
}

/// A directory that is locked against other `site` commands.
#[derive(Debug)]
pub(super) struct SiteDirectory {
    root: PathBuf,
    _lock: File,
}

impl SiteDirectory {
    pub(super) fn open(root: &Path) -> anyhow::Result<Self> {
        let lock = fs::create_dir_all(root).and_then(|()| File::open(root));
        let lock = lock.with_context(|| format!("{}: cannot create the directory", root.display()))?;
        // Some network file systems cannot lock a directory; only a lock that is held is an error.
        if flock(&lock, FlockOperation::NonBlockingLockExclusive) == Err(rustix::io::Errno::WOULDBLOCK) {
            bail!(
                "{}: another process is writing this site; stop it, or choose another directory",
                root.display()
            );
        }
        let root = root.to_owned();
        Ok(Self { root, _lock: lock })
    }

    /// Writes the files whose content has changed, in order, and then removes those that are no longer in the site.
    pub(super) fn update(
        &self,
        files: &[SiteFile],
        mut render: impl FnMut(&SiteFile) -> anyhow::Result<Vec<u8>>,
    ) -> anyhow::Result<Changes> {
        let before = self.manifest()?;
        let after: BTreeSet<String> = files.iter().map(|file| file.path.clone()).collect();
        for path in before.union(&after) {
            self.check(path, before.contains(path))?;
        }
        // Files are listed before they exist, so that an interrupted update can be repeated.
        self.write_manifest(before.union(&after))?;
        let mut changes = Changes::default();
        for file in files {
            changes.written += usize::from(self.write(&file.path, &render(file)?)?);
        }
        for path in before.difference(&after) {
            changes.removed += usize::from(self.remove(path)?);
        }
        self.write_manifest(after.iter())?;
        Ok(changes)
    }

    fn manifest(&self) -> anyhow::Result<BTreeSet<String>> {
        let file = self.root.join(MANIFEST);
        match fs::read_to_string(&file) {
            Ok(text) => Ok(text
                .lines()
                .filter(|line| !line.is_empty())
                .map(str::to_owned)
                .collect()),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(BTreeSet::new()),
            Err(error) => Err(error).with_context(|| format!("{}: cannot read the file", file.display())),
        }
    }

    fn write_manifest<'p>(&self, paths: impl Iterator<Item = &'p String>) -> anyhow::Result<bool> {
        let lines: String = paths.flat_map(|path| [path.as_str(), "\n"]).collect();
        self.write(MANIFEST, lines.as_bytes())
    }

    /// Fails if the path leads out of the directory, or to somebody else's file.
    fn check(&self, path: &str, is_listed: bool) -> anyhow::Result<()> {
        let mut file = self.root.clone();
        for component in Path::new(path).components() {
            if !matches!(component, Component::Normal(_)) {
                bail!(
                    "{}: {path:?} is outside the site; remove that line",
                    self.root.join(MANIFEST).display()
                );
            }
            file.push(component);
            if file.is_symlink() {
                bail!(
                    "{} is a symbolic link, which is not followed; remove it, or choose another directory",
                    file.display()
                );
            }
        }
        if !is_listed && file.exists() {
            let message = format!(
                "{} exists and was not written by this command; move it, or choose another directory",
                file.display()
            );
            return Err(Failure::usage(message).into());
        }
        Ok(())
    }

    /// Replaces a file atomically, so that a web server never sends half of it. Returns whether its content changed.
    fn write(&self, path: &str, content: &[u8]) -> anyhow::Result<bool> {
        let file = self.root.join(path);
        if fs::read(&file).is_ok_and(|old| old == content) {
            return Ok(false);
        }
        let parent = file.parent().unwrap_or(&self.root);
        let replace = || -> std::io::Result<()> {
            fs::create_dir_all(parent)?;
            // The umask applies, as for any new file; a temporary file's default would lock the web server out.
            let mut temporary = tempfile::Builder::new()
                .permissions(Permissions::from_mode(0o666))
                .tempfile_in(parent)?;
            temporary.write_all(content)?;
            temporary.persist(&file)?;
            Ok(())
        };
        replace().with_context(|| format!("{}: cannot write the file", file.display()))?;
        Ok(true)
    }

    /// Removes a file, and the directories that this leaves empty. Returns whether it existed.
    fn remove(&self, path: &str) -> anyhow::Result<bool> {
        let file = self.root.join(path);
        match fs::remove_file(&file) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(false),
            other => other.with_context(|| format!("{}: cannot remove the file", file.display()))?,
        }
        for directory in Path::new(path).ancestors().skip(1) {
            if directory.as_os_str().is_empty() || fs::remove_dir(self.root.join(directory)).is_err() {
                break;
            }
        }
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn update(root: &Path, files: &[(&str, &str)]) -> anyhow::Result<(usize, usize)> {
        let file = |(path, content): &(&str, &str)| SiteFile {
            path: (*path).to_owned(),
            source: (*content).to_owned(),
            aliases: Vec::new(),
        };
        let files: Vec<SiteFile> = files.iter().map(file).collect();
        let changes =
            SiteDirectory::open(root)?.update(&files, |file| Ok(file.source.clone().into_bytes()))?;
        Ok((changes.written, changes.removed))
    }

    #[test]
    fn an_update_touches_only_changed_and_stale_files_of_the_site() {
        let root = tempfile::tempdir().unwrap();
        let root = root.path();
        fs::write(root.join("CNAME"), "mine").unwrap();
        assert_eq!(
            update(root, &[("a", "1"), ("b", "1"), ("old/deep/c", "1")]).unwrap(),
            (3, 0)
        );
        assert_eq!(update(root, &[("a", "1"), ("b", "2")]).unwrap(), (1, 1));
        assert_eq!(fs::read_to_string(root.join("b")).unwrap(), "2");
        assert!(!root.join("old").exists());
        let mode = |name: &str| fs::metadata(root.join(name)).unwrap().permissions().mode();
        assert_eq!(mode("a"), mode("CNAME"));

        let error = update(root, &[("a", "3"), ("CNAME", "theirs")]).unwrap_err();
        assert!(
            error.to_string().contains("was not written by this command"),
            "{error}"
        );
        assert_eq!(fs::read_to_string(root.join("CNAME")).unwrap(), "mine");
        assert_eq!(fs::read_to_string(root.join("a")).unwrap(), "1");
    }

    #[test]
    fn nothing_outside_the_directory_is_written_or_removed() {
        let outer = tempfile::tempdir().unwrap();
        let (root, kept) = (outer.path().join("site"), outer.path().join("kept"));
        fs::write(&kept, "mine").unwrap();
        update(&root, &[]).unwrap();
        std::os::unix::fs::symlink(outer.path(), root.join("link")).unwrap();
        assert!(update(&root, &[("link/new", "1")]).is_err());
        for listed in ["../kept", "link/kept", kept.to_str().unwrap()] {
            fs::write(root.join(MANIFEST), listed).unwrap();
            assert!(update(&root, &[]).is_err(), "{listed}");
        }
        assert!(kept.exists() && !outer.path().join("new").exists());
    }

    #[test]
    fn two_commands_cannot_write_one_site() {
        let root = tempfile::tempdir().unwrap();
        let _first = SiteDirectory::open(root.path()).unwrap();
        let error = SiteDirectory::open(root.path()).unwrap_err();
        assert!(error.to_string().contains("another process is writing this site"));
    }
}
