//! The folder of an export: written aside, and put in its place when it is whole.
//!
//! An earlier export there is replaced, by the list of entries that it left. What else the folder holds stays.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use crate::ExportError;
use crate::error::write;

/// Lists the entries that an export wrote, one a line.
const LIST: &str = ".fieldmark-export";
/// What names the other files is moved last, so that a folder that is being served is never half an export.
const LAST: &str = "index.html";

/// An export that is being written. Gone unless it is kept; what a killed one left is removed by the next.
#[derive(Debug)]
pub struct Draft {
    target: PathBuf,
    scratch: PathBuf,
    earlier: BTreeSet<String>,
}

impl Draft {
    /// Begins an export to `target`.
    ///
    /// # Errors
    /// [`ExportError::Taken`] where that has files and is no export.
    pub fn begin(target: &Path) -> Result<Self, ExportError> {
        let target = std::path::absolute(target).map_err(ExportError::io(target))?;
        let listed = fs::read_to_string(target.join(LIST)).unwrap_or_default();
        let present = match entries(&target) {
            Ok(present) => present,
            Err(error) if error.kind() == io::ErrorKind::NotFound => BTreeSet::new(),
            Err(error) if error.kind() == io::ErrorKind::NotADirectory => {
                return Err(taken(&target, "not a directory".to_owned()));
            }
            Err(error) => return Err(ExportError::io(&target)(error)),
        };
        if let Some(other) = present.first().filter(|_| listed.is_empty()) {
            return Err(taken(&target, format!("the directory contains {other}")));
        }
        let name = target.file_name().unwrap_or_default().to_string_lossy();
        // Inside a folder that is there: it may be a disk of its own, or all that the user may write to.
        let scratch = match target.is_dir() {
            true => target.join(".partial"),
            false => target.with_file_name(format!(".{name}.partial")),
        };
        drop(fs::remove_dir_all(&scratch));
        let is_listed = |entry: &String| listed.lines().any(|line| line == entry);
        let draft = Self {
            earlier: present.into_iter().filter(is_listed).collect(),
            target,
            scratch,
        };
        fs::create_dir_all(draft.folder()).map_err(ExportError::io(&draft.target))?;
        Ok(draft)
    }

    /// Where the export's files are written.
    #[must_use]
    pub fn folder(&self) -> PathBuf {
        self.scratch.join("export")
    }

    /// The folder above it, for files that are needed meanwhile.
    #[must_use]
    pub fn scratch(&self) -> &Path {
        &self.scratch
    }

    /// Puts it in its place, and returns the bytes of its files.
    ///
    /// # Errors
    /// [`ExportError::Taken`] where a file of the user's has the name of one of the export's.
    pub fn keep(self) -> Result<u64, ExportError> {
        let (folder, target) = (self.folder(), &self.target);
        let made = entries(&folder).map_err(ExportError::io(&folder))?;
        let bytes = size(&folder).map_err(ExportError::io(&folder))?;
        if !target.exists() {
            list(&folder, made.iter())?;
            fs::rename(&folder, target).map_err(ExportError::io(target))?;
            return Ok(bytes);
        }
        let mut new = made.difference(&self.earlier);
        if let Some(own) = new.find(|entry| target.join(entry).exists()) {
            return Err(taken(
                target,
                format!("the directory contains {own}, which is not from an export"),
            ));
        }
        list(target, made.union(&self.earlier))?;
        let (last, first): (Vec<_>, Vec<_>) = made.iter().partition(|entry| *entry == LAST);
        for entry in first.into_iter().chain(last) {
            let place = target.join(entry);
            if place.is_dir() {
                self.set_aside(entry)?;
            }
            fs::rename(folder.join(entry), &place).map_err(ExportError::io(&place))?;
        }
        let mut stale = self.earlier.difference(&made);
        stale.try_for_each(|entry| self.set_aside(entry))?;
        list(target, made.iter())?;
        Ok(bytes)
    }

    fn set_aside(&self, entry: &str) -> Result<(), ExportError> {
        let place = self.target.join(entry);
        fs::rename(&place, self.scratch.join(format!("old-{entry}"))).map_err(ExportError::io(&place))
    }
}

impl Drop for Draft {
    fn drop(&mut self) {
        drop(fs::remove_dir_all(&self.scratch));
    }
}

fn taken(path: &Path, found: String) -> ExportError {
    let path = path.to_owned();
    ExportError::Taken { path, found }
}

fn list<'e>(folder: &Path, entries: impl Iterator<Item = &'e String>) -> Result<(), ExportError> {
    let lines: Vec<&str> = entries.map(String::as_str).collect();
    write(&folder.join(LIST), lines.join("\n") + "\n")
}

/// The names in a folder that are not hidden.
pub(crate) fn entries(folder: &Path) -> io::Result<BTreeSet<String>> {
    let names = fs::read_dir(folder)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
    let mut names = names.collect::<io::Result<BTreeSet<_>>>()?;
    names.retain(|name| !name.starts_with('.'));
    Ok(names)
}

fn size(path: &Path) -> io::Result<u64> {
    match path.is_dir() {
        true => fs::read_dir(path)?.map(|entry| size(&entry?.path())).sum(),
        false => Ok(path.metadata()?.len()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn export(target: &Path, files: &[&str]) -> Result<u64, ExportError> {
        let draft = Draft::begin(target)?;
        for file in files {
            write(&draft.folder().join(file), "new")?;
        }
        draft.keep()
    }

    #[test]
    fn an_earlier_export_is_replaced_and_other_files_stay() {
        let dir = tempfile::tempdir().unwrap();
        let site = dir.path().join("deep/site");
        assert_eq!(
            export(&site, &["index.html", "page-1/app.js", "licences/a"]).unwrap(),
            9
        );
        fs::write(site.join("CNAME"), "own").unwrap();
        export(&site, &["index.html", "page-2/app.js", "licences/b"]).unwrap();
        let found: Vec<String> = entries(&site).unwrap().into_iter().collect();
        assert_eq!(found, ["CNAME", "index.html", "licences", "page-2"]);
        assert!(!site.join("licences/a").exists() && !site.join(".partial").exists());
        let refused = export(&site, &["CNAME"]).unwrap_err();
        assert!(refused.to_string().contains("not from an export"), "{refused}");
        assert_eq!(fs::read_to_string(site.join("CNAME")).unwrap(), "own");
    }

    #[test]
    fn a_folder_of_the_users_is_refused_and_a_failure_leaves_nothing() {
        let dir = tempfile::tempdir().unwrap();
        drop(Draft::begin(&dir.path().join("site")).unwrap());
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
        fs::write(dir.path().join("notes.txt"), "").unwrap();
        for taken in [dir.path().to_owned(), dir.path().join("notes.txt")] {
            assert!(matches!(Draft::begin(&taken), Err(ExportError::Taken { .. })));
        }
    }
}
