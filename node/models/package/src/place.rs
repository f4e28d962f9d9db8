//! Large files put in a second place: without taking room again where the file system allows it, and never half.
//!
//! A copy is written to a file without a name (`O_TMPFILE`), which the system removes when the process ends, however. File
//! systems without such files get a hidden name, which the next try writes over.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, CWD, Mode, OFlags};

/// The directory inside a package where an import stages downloaded files. It remains only if the import is interrupted.
pub const STAGING: &str = ".fieldmark-import";
/// The directory of a data directory whose packages consist of hard links into the blob store.
pub const SERVING: &str = "serving";

/// Puts a file at `target`, in place of what is there: as a reflink (Btrfs, XFS), else as a hard link, else as a copy. A hard
/// link is the same file under two names, so this is for files that nobody changes in place.
///
/// # Errors
/// What the system said; [`io::ErrorKind::StorageFull`] before a copy that would not fit.
pub fn share(source: &Path, target: &Path) -> io::Result<()> {
    let (from, draft) = (File::open(source)?, Unnamed::beside(target)?);
    // A runner that root starts reads as another user.
    let is_root = rustix::process::geteuid().is_root();
    let mode = from.metadata()?.mode() & 0o666;
    let needed = if is_root { mode | 0o444 } else { mode };
    draft.file.set_permissions(Permissions::from_mode(needed))?;
    if rustix::fs::ioctl_ficlone(&draft.file, &from).is_ok() {
        return draft.keep();
    }
    if (!is_root || mode & 0o004 != 0) && link(source, target).is_ok() {
        return Ok(());
    }
    draft.fill(from)?.keep()
}

/// Puts a file of its own at `target`, with the permissions of the user's new files.
///
/// # Errors
/// As [`share`].
pub fn copy(source: &Path, target: &Path) -> io::Result<()> {
    let (from, draft) = (File::open(source)?, Unnamed::beside(target)?);
    match rustix::fs::ioctl_ficlone(&draft.file, &from) {
        Ok(()) => draft.keep(),
        Err(_) => draft.fill(from)?.keep(),
    }
}

/// Gives the file that `source` leads to a second name, in place of what has that name.
///
/// # Errors
/// What the system said, as when the two are on different disks.
pub fn link(source: &Path, target: &Path) -> io::Result<()> {
    let name = |name: &Path| rustix::fs::linkat(CWD, source, CWD, name, AtFlags::SYMLINK_FOLLOW);
    match name(target) {
        Err(rustix::io::Errno::EXIST) => {}
        named => return Ok(named?),
    }
    let hidden = hidden(target, "link");
    // What an interrupted run left, and what a rename leaves when both names are of one file.
    drop(fs::remove_file(&hidden));
    name(&hidden)?;
    let renamed = fs::rename(&hidden, target);
    drop(fs::remove_file(&hidden));
    renamed
}

/// Whether two names lead to one file.
#[must_use]
pub fn is_same(one: &Path, other: &Path) -> bool {
    let id = |path: &Path| path.metadata().ok().map(|found| (found.dev(), found.ino()));
    id(one).is_some_and(|one| id(other) == Some(one))
}

/// A file that is being written, and is gone unless it is kept.
struct Unnamed {
    file: File,
    target: PathBuf,
    /// Its name meanwhile, where it needs one.
    part: Option<PathBuf>,
}

impl Unnamed {
    fn beside(target: &Path) -> io::Result<Self> {
        let folder = Path::new(".").join(target.parent().unwrap_or(Path::new("")));
        let flags = OFlags::TMPFILE | OFlags::WRONLY | OFlags::CLOEXEC;
        let (file, part) = match rustix::fs::open(&folder, flags, Mode::from_raw_mode(0o666)) {
            Ok(file) => (File::from(file), None),
            Err(_) => {
                let part = hidden(target, "part");
                (File::create(&part)?, Some(part))
            }
        };
        let target = target.to_owned();
        Ok(Self { file, target, part })
    }

    fn fill(mut self, mut from: File) -> io::Result<Self> {
        let (needed, disk) = (from.metadata()?.len(), rustix::fs::fstatvfs(&self.file)?);
        let free = disk.f_bavail.saturating_mul(disk.f_frsize);
        // Some file systems count no blocks at all.
        if disk.f_blocks > 0 && needed > free {
            let (needed, free) = (needed.div_ceil(1 << 20), free >> 20);
            let words = format!(
                "the copy needs {needed} MiB, but only {free} MiB are free on that disk; free up space, or choose a directory \
                 on another disk"
            );
            return Err(io::Error::new(io::ErrorKind::StorageFull, words));
        }
        io::copy(&mut from, &mut self.file)?;
        Ok(self)
    }

    fn keep(self) -> io::Result<()> {
        self.file.sync_all()?;
        match &self.part {
            Some(part) => fs::rename(part, &self.target),
            None => link(
                Path::new(&format!("/proc/self/fd/{}", self.file.as_raw_fd())),
                &self.target,
            ),
        }
    }
}

impl Drop for Unnamed {
    fn drop(&mut self) {
        if let Some(part) = &self.part {
            drop(fs::remove_file(part));
        }
    }
}

fn hidden(target: &Path, ending: &str) -> PathBuf {
    let name = target.file_name().unwrap_or_default().to_string_lossy();
    target.with_file_name(format!(".{name}.{ending}"))
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    fn names(folder: &Path) -> usize {
        fs::read_dir(folder).unwrap().count()
    }

    #[test]
    fn a_file_takes_the_place_of_a_link_to_it_and_a_copy_is_of_its_own() {
        let dir = tempfile::tempdir().unwrap();
        let [file, shared, copied] = ["file", "shared", "copied"].map(|name| dir.path().join(name));
        fs::write(&file, "weights").unwrap();
        std::os::unix::fs::symlink(&file, &shared).unwrap();
        share(&shared, &shared).unwrap();
        assert!(!shared.is_symlink());
        copy(&file, &copied).unwrap();
        assert!(!is_same(&file, &copied));
        assert_eq!(
            [&shared, &copied].map(|path| fs::read(path).unwrap()),
            [b"weights"; 2]
        );
        link(&file, &copied).unwrap();
        link(&file, &copied).unwrap();
        assert!(is_same(&file, &copied));
        assert_eq!(names(dir.path()), 3);
    }

    #[test]
    fn a_copy_that_is_given_up_or_does_not_fit_leaves_nothing() {
        let (dir, huge) = (tempfile::tempdir().unwrap(), tempfile::tempfile().unwrap());
        let mut draft = Unnamed::beside(&dir.path().join("copy")).unwrap();
        draft.file.write_all(b"half").unwrap();
        assert!(!dir.path().join("copy").exists());
        huge.set_len(15 << 40).unwrap();
        let refused = draft.fill(huge).err().unwrap();
        assert!(refused.to_string().contains("are free on that disk"), "{refused}");
        assert_eq!(names(dir.path()), 0);
    }
}
