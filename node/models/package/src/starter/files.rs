//! Where a package is started from, and the files that go into it.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use fieldmark_protocol::card::Card;
use fieldmark_protocol::manifest::CARD_FILE;
use fieldmark_protocol::runtime::PYTHON_ENTRY;

use super::Draft;
use crate::files::{Links, list};
use crate::inspect::{self, Mend};
use crate::origin::is_weights;
use crate::{PackageError, place};

/// Where downloads of a hub have their graph.
const GRAPHS: [&str; 2] = ["model.onnx", "onnx/model.onnx"];
/// How the cache of Hugging Face's hub names the folder of a model.
const CACHED: &str = "models--";

/// What a package is made of.
#[derive(Debug)]
pub(super) enum Artifact {
    /// A folder with `predict.py`, all of it.
    Folder(PathBuf),
    File {
        path: PathBuf,
        /// The folder that was named, if that file was found in one.
        within: Option<PathBuf>,
    },
}

impl Artifact {
    /// Finds the model that `from` names.
    pub(super) fn find(from: &Path) -> Result<Self, PackageError> {
        if !from.is_dir() {
            return Ok(Self::File {
                path: from.to_owned(),
                within: None,
            });
        }
        if from.join(PYTHON_ENTRY).exists() {
            return Ok(Self::Folder(from.to_owned()));
        }
        let usual = GRAPHS
            .iter()
            .map(|name| from.join(name))
            .find(|path| path.is_file());
        let only = |folder: &Path| {
            let inside = fs::read_dir(folder).ok()?.flatten().map(|entry| entry.path());
            let mut graphs = inside
                .filter(|path| path.extension().is_some_and(|ending| ending == "onnx") && path.is_file());
            graphs.next().filter(|_| graphs.next().is_none())
        };
        let found = usual.or_else(|| only(from)).or_else(|| only(&from.join("onnx")));
        Ok(match found {
            Some(path) => Self::File {
                path,
                within: Some(from.to_owned()),
            },
            // What is missing is said by whoever reads the folder.
            None => Self::Folder(from.to_owned()),
        })
    }

    /// The name of the model.
    pub(super) fn name(&self) -> String {
        match self {
            Self::Folder(folder) => name_of(folder),
            Self::File { path, within } => {
                let cached = cached_name(path)
                    .filter(|_| within.is_some() || path.file_stem().is_some_and(|stem| stem == "model"));
                cached.unwrap_or_else(|| name_of(within.as_ref().unwrap_or(path)))
            }
        }
    }

    /// The folder that is started where none is named.
    pub(super) fn folder(&self) -> PathBuf {
        let Self::File { within, .. } = self else {
            return self.within().to_owned();
        };
        folder_for(&self.name(), within.as_deref())
    }

    /// What is said of a graph that may be a part of a model in Python.
    pub(super) fn helps(&self) -> Option<String> {
        let Self::File { path, within: None } = self else {
            return None;
        };
        let folder = path
            .parent()
            .filter(|folder| folder.join(PYTHON_ENTRY).is_file())?;
        Some(format!(
            "{PYTHON_ENTRY} is next to this file; if the file is part of that model, pass the directory {}",
            folder.display()
        ))
    }

    fn within(&self) -> &Path {
        match self {
            Self::Folder(folder) => folder,
            Self::File { path, within } => within.as_deref().or(path.parent()).unwrap_or(Path::new("")),
        }
    }

    /// The card of a download, if it is one that a package may have.
    pub(super) fn card(&self) -> Option<String> {
        let Self::File {
            within: Some(within), ..
        } = self
        else {
            return None;
        };
        let text = crate::files::read_text(&within.join(CARD_FILE)).ok()?;
        Card::parse(&text).is_ok().then_some(text)
    }

    /// The files that go into the package besides a single artifact, with their names there.
    pub(super) fn files(&self, draft: &Draft) -> Result<Vec<(PathBuf, String)>, PackageError> {
        let mut files = draft.files.clone();
        if let Self::Folder(from) = self {
            files.extend(
                list(from, Links::Followed)?
                    .into_iter()
                    .map(|name| (from.join(&name), name)),
            );
        }
        Ok(files)
    }
}

/// The folder here for a model of this name, which was found `within` a download or named itself.
pub(super) fn folder_for(name: &str, within: Option<&Path>) -> PathBuf {
    let folder = PathBuf::from(name);
    // A download holds much that no package needs, pickles among it.
    if folder.is_file() || within.is_some_and(|within| same(within, &folder)) {
        PathBuf::from(format!("{name}-package"))
    } else {
        folder
    }
}

fn same(one: &Path, other: &Path) -> bool {
    let real = |path: &Path| path.canonicalize().ok();
    real(one).is_some_and(|one| real(other) == Some(one))
}

/// Copies a file to where none is yet, or in place of a link. Downloaded weights never change, so they are linked; a training run
/// may overwrite any others in place.
pub(super) fn copy(source: &Path, target: &Path) -> Result<(), PackageError> {
    if target.exists() && !target.is_symlink() {
        return Ok(());
    }
    if let Some(parent) = target.parent() {
        fs::create_dir_all(parent).map_err(PackageError::io(parent))?;
    }
    let real = source.canonicalize().map_err(PackageError::io(source))?;
    let is_download = cached_name(&real).is_some() || real.iter().any(|part| part == place::STAGING);
    let placed = match is_download && is_weights(&target.to_string_lossy()) {
        true => place::share(source, target),
        false => place::copy(source, target),
    };
    placed.map_err(PackageError::write(target))
}

/// A hidden name beside a file.
fn unfinished(target: &Path) -> PathBuf {
    let name = target.file_name().unwrap_or_default().to_string_lossy();
    target.with_file_name(format!(".{name}.part"))
}

/// A model's file on its way into the package. What must be written anew lies there under a hidden name until it is
/// kept, and is removed otherwise.
#[derive(Debug)]
pub(super) struct Placed {
    source: PathBuf,
    target: PathBuf,
    name: String,
    part: Option<PathBuf>,
    /// A folder that was made for it.
    made: Option<PathBuf>,
}

impl Placed {
    pub(super) fn new(source: &Path, folder: &Path, mend: &Mend) -> Result<Self, PackageError> {
        let name = source
            .file_name()
            .map_or_else(String::new, |name| name.to_string_lossy().into_owned());
        let target = folder.join(&name);
        let mut placed = Self {
            source: source.to_owned(),
            name,
            part: None,
            made: None,
            target,
        };
        if mend.is_needed() {
            if !folder.exists() {
                placed.made = Some(folder.to_owned());
            }
            fs::create_dir_all(folder).map_err(PackageError::io(folder))?;
            let part = unfinished(&placed.target);
            placed.part = Some(part.clone());
            let file = File::create(&part).map_err(PackageError::io(&part))?;
            inspect::write(source, mend, file)?;
        }
        Ok(placed)
    }

    /// The file's name in the package.
    pub(super) fn name(&self) -> &str {
        &self.name
    }

    /// What can be run.
    pub(super) fn path(&self) -> &Path {
        self.part.as_ref().unwrap_or(&self.source)
    }

    /// Whether a rewritten graph takes the place of the file that it was made from.
    fn replaces_source(&self) -> bool {
        self.part.is_some() && same(&self.source, &self.target)
    }

    /// Its name in the package, and the content that a file of that name may already have.
    pub(super) fn file(&self) -> (PathBuf, String) {
        let content = if self.replaces_source() {
            &self.source
        } else {
            self.path()
        };
        (content.to_owned(), self.name.clone())
    }

    /// Puts it into the package. Returns a note if that moves the original aside.
    pub(super) fn keep(mut self) -> Result<Option<String>, PackageError> {
        self.made = None;
        let mut note = None;
        if self.replaces_source() && !self.target.is_symlink() {
            let original = self.target.with_file_name(format!(".{}.original", self.name));
            place::share(&self.source, &original).map_err(PackageError::write(&original))?;
            note = Some(format!(
                "{} was rewritten; the original is now {}",
                self.name,
                original.display()
            ));
        }
        match self.part.take() {
            Some(part) => fs::rename(&part, &self.target).map_err(PackageError::io(&self.target))?,
            None => copy(&self.source, &self.target)?,
        }
        Ok(note)
    }
}

impl Drop for Placed {
    fn drop(&mut self) {
        // What cannot be removed is hidden, and no part of the package.
        if let Some(part) = &self.part {
            drop(fs::remove_file(part));
        }
        if let Some(made) = &self.made {
            drop(fs::remove_dir(made));
        }
    }
}

/// The name of a model in the cache of a hub, whose files are called by their hashes.
fn cached_name(path: &Path) -> Option<String> {
    let path = std::path::absolute(path).ok()?;
    let folder = path
        .iter()
        .filter_map(|part| part.to_str())
        .find_map(|part| part.strip_prefix(CACHED))?;
    Some(fit(folder.rsplit("--").next()?))
}

/// A name a model may have, out of the path of a file or folder.
pub(super) fn name_of(path: &Path) -> String {
    let stem = if path.is_dir() { None } else { path.file_stem() };
    stem.map_or_else(|| name_of_folder(path), |stem| fit(&stem.to_string_lossy()))
}

/// A name a model may have, out of the path of a folder.
pub(super) fn name_of_folder(path: &Path) -> String {
    // `.` has a name only once it is resolved; a link keeps its own.
    let resolved = if path.file_name().is_none() {
        path.canonicalize().ok()
    } else {
        None
    };
    let name = resolved.as_deref().unwrap_or(path).file_name();
    fit(&name.map(|name| name.to_string_lossy()).unwrap_or_default())
}

/// A name a model may have, out of any text.
#[must_use]
pub fn fit(text: &str) -> String {
    let sign = |c: char| {
        if c.is_ascii_lowercase() || c.is_ascii_digit() || c == '.' {
            c
        } else {
            '-'
        }
    };
    let name: String = text.to_lowercase().chars().map(sign).collect();
    let name: String = name.trim_matches(['-', '.']).chars().take(64).collect();
    if name.is_empty() { "model".to_owned() } else { name }
}
