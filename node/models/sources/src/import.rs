//! From a located model to a package directory.
//!
//! The selected files are staged in a hidden directory inside the package, so that the import sees no other files of the
//! cache. Weights are linked where the file system allows it. Other files are copied, because users edit them.

use std::fs::{self, File};
use std::io::{ErrorKind, Read as _};
use std::path::{Path, PathBuf};

use fieldmark_package::PackageError;
use fieldmark_package::origin::{ORIGIN_FILE, Origin, is_weights};
use fieldmark_package::place::{self, STAGING};
use fieldmark_package::starter::{NOT_EXPORTED, Start, Started, with_task};
use fieldmark_protocol::card::UNSTATED;
use fieldmark_protocol::manifest::{CARD_FILE, MANIFEST_FILE};

use crate::{Error, Files, Location, Model, Progress, card};

/// Increased whenever the same files give another package, so that a cached one is not reused.
const IMPORT_REVISION: u32 = 2;
/// Maximum number of bytes that are read from a text file.
const TEXT_BYTES_MAX: u64 = 16 * 1024 * 1024;

/// Runs [`fieldmark_package::starter::start`] to completion.
pub type Starter<'a> = &'a dyn Fn(&Start) -> Result<Started, PackageError>;

impl Model {
    /// Creates a package in `options.into`, which must be new or empty, or by default in `./NAME`. `options.from` is ignored.
    ///
    /// # Errors
    /// If the directory is in use, a download fails, or the model is not supported. No partial package remains.
    pub fn import(
        &self,
        options: &Start,
        starter: Starter<'_>,
        progress: &dyn Progress,
    ) -> Result<Started, Error> {
        let directory = options.into.clone().unwrap_or_else(|| self.name.clone().into());
        self.check_free(&directory)?;
        let files = self.fetch(progress)?;
        let existed = directory.exists();
        // Checked again, because a download can take hours.
        self.check_free(&directory)?;
        clear(&directory)?;
        let staging = directory.join(STAGING).join(&self.name);
        let started = self.create(&files, options, (&directory, &staging), starter);
        if started.is_ok() {
            let staging = directory.join(STAGING);
            fs::remove_dir_all(&staging).map_err(Error::io(&staging))?;
        } else if clear(&directory).is_ok() && !existed {
            drop(fs::remove_dir(&directory));
        }
        started
    }

    /// The package of this version under `cache`, which is created on first use.
    ///
    /// # Errors
    /// As [`Self::import`].
    pub fn cached(
        &self,
        cache: &Path,
        starter: Starter<'_>,
        progress: &dyn Progress,
    ) -> Result<PathBuf, Error> {
        let paths = match &self.location {
            Location::Hub(snapshot) => snapshot.paths(),
            Location::Ollama(_) => Vec::new(),
        };
        let key = format!(
            "{IMPORT_REVISION} {} {} {} {:?} {paths:?}",
            env!("CARGO_PKG_VERSION"),
            self.source,
            self.commit,
            self.access
        );
        let key: String = blake3::hash(key.as_bytes()).to_hex().chars().take(16).collect();
        let parent = cache.join(format!("{}-{key}", self.name));
        fs::create_dir_all(&parent).map_err(Error::io(&parent))?;
        let lock = File::create(parent.join(".lock")).and_then(|file| file.lock().map(|()| file));
        let _lock = lock.map_err(Error::io(&parent))?;
        let directory = parent.join(&self.name);
        if !directory.join(MANIFEST_FILE).is_file() || directory.join(STAGING).exists() {
            clear(&directory)?;
            let options = Start {
                into: Some(directory.clone()),
                ..Start::default()
            };
            let started = self.import(&options, starter, progress)?;
            started.notes.iter().for_each(|note| progress.note(note));
            // The labels of timm models are missing until timm is installed, so such a package is created again next time.
            // So is one whose export failed, which may also have lacked a library.
            let is_incomplete = started.open.iter().any(|line| line.starts_with(MANIFEST_FILE))
                || started.notes.iter().any(|note| note.starts_with(NOT_EXPORTED));
            if is_incomplete && paths.iter().any(|path| path.ends_with(".safetensors")) {
                fs::create_dir(directory.join(STAGING)).map_err(Error::io(&directory))?;
            }
        }
        Ok(directory)
    }

    /// Refuses a directory with content, unless all of it was left by an interrupted import of this model.
    fn check_free(&self, directory: &Path) -> Result<(), Error> {
        let entries = match fs::read_dir(directory) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            entries => entries.map_err(Error::io(directory))?,
        };
        let staging = directory.join(STAGING).join(&self.name);
        let is_leftover = |entry: fs::DirEntry| {
            let name = entry.file_name();
            staging.is_dir() && (name == STAGING || name == ORIGIN_FILE || staging.join(name).exists())
        };
        if entries.flatten().all(is_leftover) {
            return Ok(());
        }
        Err(Error::Refused(format!(
            "{}: the directory is not empty and will not be overwritten; name a new or empty one",
            directory.display()
        )))
    }

    fn create(
        &self,
        files: &Files,
        options: &Start,
        (directory, staging): (&Path, &Path),
        starter: Starter<'_>,
    ) -> Result<Started, Error> {
        let mut notes = files.notes.clone();
        let hub_card = stage(files, staging)?;
        let stated = hub_card
            .as_deref()
            .and_then(card::license)
            .or_else(|| files.license.clone());
        let stated = stated.filter(|license| license != UNSTATED);
        let license = options.license.clone().or_else(|| stated.clone());
        // Without a licence from the hub, the card that is generated from a GGUF file's metadata says more.
        let hub_card = hub_card.filter(|_| license.is_some() || files.gguf.is_none());
        if let Some(text) = &hub_card {
            let repaired = card::repaired(text, license.as_deref().unwrap_or(UNSTATED));
            notes.extend(
                repaired
                    .is_some()
                    .then(|| format!("the header of {CARD_FILE} was rewritten; its text is unchanged")),
            );
            write(&directory.join(CARD_FILE), repaired.as_ref().unwrap_or(text))?;
        }
        let mut origin = Origin {
            source: self.source.clone(),
            commit: self.commit.clone(),
            license: stated.clone().unwrap_or_else(|| UNSTATED.to_owned()),
            access: self.access,
            weights_sha256: files.weights_sha256.clone(),
        };
        // Written first, so that even an interrupted import leaves no package without its origin.
        write_origin(directory, &origin)?;
        let adapters = files.adapters.iter().map(|name| staging.join(name));
        let start = Start {
            from: files
                .gguf
                .as_ref()
                .map_or_else(|| staging.to_owned(), |name| staging.join(name)),
            into: Some(directory.to_owned()),
            license,
            adapters: adapters.chain(options.adapters.iter().cloned()).collect(),
            ..options.clone()
        };
        let mut started = starter(&start).map_err(|error| {
            Error::Refused(
                error
                    .to_string()
                    .replace(&staging.display().to_string(), &self.source),
            )
        })?;
        for (name, path) in files.paths.iter().filter(|(name, _)| card::is_license_file(name)) {
            let target = directory.join(name);
            place::copy(path, &target).map_err(Error::io(&target))?;
        }
        if start.license.is_none() {
            let generated = card::license(&read_text(&directory.join(CARD_FILE))?);
            origin.license = generated.unwrap_or(origin.license);
            write_origin(directory, &origin)?;
        }
        notes.extend(add_task(directory, files.task.as_deref().or(started.task))?);
        started.written.extend(hub_card.map(|_| CARD_FILE));
        started.written.push(ORIGIN_FILE);
        let kind = match self.location {
            Location::Hub(_) => "commit",
            Location::Ollama(_) => "digest",
        };
        started
            .facts
            .insert(0, format!("from {} at {kind} {}", self.source, self.commit));
        started.notes.extend(notes);
        let restriction = origin.restriction();
        started
            .open
            .extend(restriction.map(|why| format!("{why}; publishing it requires --confirm-redistribution")));
        Ok(started)
    }
}

/// Puts the files into the staging directory, and returns the text of the model card.
fn stage(files: &Files, staging: &Path) -> Result<Option<String>, Error> {
    let mut card = None;
    // Licences go into the package whatever the import uses.
    for (name, path) in files
        .paths
        .iter()
        .filter(|(name, _)| !card::is_license_file(name))
    {
        let target = staging.join(name);
        let created = fs::create_dir_all(target.parent().unwrap_or(staging));
        let put = if is_weights(name) {
            place::share
        } else {
            place::copy
        };
        created
            .and_then(|()| put(path, &target))
            .map_err(Error::io(&target))?;
        if name == CARD_FILE {
            card = Some(read_text(path)?);
        }
    }
    Ok(card)
}

/// Removes everything that an import wrote into a directory.
fn clear(directory: &Path) -> Result<(), Error> {
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        let path = entry.path();
        let is_directory = entry.file_type().is_ok_and(|kind| kind.is_dir());
        let removed = if is_directory {
            fs::remove_dir_all(&path)
        } else {
            fs::remove_file(&path)
        };
        removed.map_err(Error::io(&path))?;
    }
    Ok(())
}

fn write_origin(directory: &Path, origin: &Origin) -> Result<(), Error> {
    let json = serde_json::to_string_pretty(origin).map_err(|error| Error::Refused(error.to_string()))?;
    write(&directory.join(ORIGIN_FILE), &format!("{json}\n"))
}

/// Adds a task to the package's card if that states none, and returns a note about it.
fn add_task(directory: &Path, task: Option<&str>) -> Result<Option<String>, Error> {
    let path = directory.join(CARD_FILE);
    if let Some(task) = task
        && let Some(text) = with_task(&read_text(&path)?, task)
    {
        write(&path, &text)?;
        return Ok(Some(format!("the task {task} was added to {CARD_FILE}")));
    }
    Ok(None)
}

fn write(path: &Path, text: &str) -> Result<(), Error> {
    fs::write(path, text).map_err(Error::io(path))
}

/// The start of a text file. Invalid UTF-8 is replaced.
pub(crate) fn read_text(path: &Path) -> Result<String, Error> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(TEXT_BYTES_MAX).read_to_end(&mut bytes));
    read.map_err(Error::io(path))?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}
