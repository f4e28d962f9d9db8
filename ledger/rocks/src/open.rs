//! Opening a data folder: which families, whose lock, which version, and what is wrong with it.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use fieldmark_protocol::machine::{Batch, Column, Read, Store, StoreError};
use rocksdb::{ColumnFamilyDescriptor, DB, ErrorKind};

use crate::checkpoint::{self, Checkpoint};
use crate::format::{Format, RESTRICTED_FILES, VERSION_KEY};
use crate::{RocksStore, owner, tuning};

/// How often a reader tries to open a store whose files a node keeps replacing.
const READ_ATTEMPTS_MAX: usize = 20;

/// A data folder that cannot be opened.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// Another process, or another store in this one, has it open.
    #[error("another node is running on {}; stop it, or use a different data directory", dir.display())]
    Locked { dir: PathBuf },
    /// A later program wrote it.
    #[error(
        "{} was written by a newer version of fieldmark (format {found}, this binary supports up to {known}); \
         update fieldmark", dir.display()
    )]
    Newer {
        dir: PathBuf,
        /// Version on disk.
        found: u32,
        /// Newest version known.
        known: u32,
    },
    /// A file of another user, as a start with `sudo` leaves them.
    #[error(
        "the store in {} has files owned by {owner} that you cannot open; make yourself the owner of the directory and \
         all its files, or run this as {owner} (see docs/guides/operations.md)", dir.display()
    )]
    Foreign { dir: PathBuf, owner: String },
    /// Files are missing or changed.
    #[error(
        "the store in {} is damaged: {detail}; restore the directory from a backup, with `fieldmark restore FILE` and a new \
         --home. Without a backup, move only this store away: signed records will sync from peers, but budgets, datasets and \
         consents are lost. In both cases the node sends no report until you run `fieldmark budget reconcile`", dir.display()
    )]
    Damaged {
        dir: PathBuf,
        /// What the engine found.
        detail: String,
    },
    /// The folder cannot be made or looked at.
    #[error("cannot {step} {}", dir.display())]
    Folder {
        dir: PathBuf,
        /// What was being done.
        step: &'static str,
        /// What the system said.
        #[source]
        source: io::Error,
    },
    /// The engine failed otherwise: no permission, no space.
    #[error("cannot open the store in {}: {detail}", dir.display())]
    Engine {
        dir: PathBuf,
        /// What the engine said.
        detail: String,
    },
    /// Reading or migrating the opened store failed.
    #[error("cannot {step} the store in {}", dir.display())]
    Store {
        dir: PathBuf,
        /// What was being done.
        step: &'static str,
        #[source]
        source: StoreError,
    },
}

/// Opens `dir`, brings it to the newest version of `format`, or makes a new store of that version.
pub(crate) fn open(dir: &Path, format: &Format) -> Result<DB, OpenError> {
    let _opening = opening_lock(dir)?;
    writable(dir, format)
}

/// Opens a checkpoint of `dir`, which needs no exclusive lock. The checkpoint must outlive the database.
pub(crate) fn read_only(dir: &Path, format: &Format) -> Result<(DB, Checkpoint), OpenError> {
    let _opening = opening_lock(dir)?;
    let failure = match readable(dir) {
        Ok(opened) if stored_version(&opened.0).is_some_and(|found| format.reads(found)) => {
            return Ok(opened);
        }
        other => other.err(),
    };
    // Creates or migrates the store, or reports what is wrong with it.
    match (writable(dir, format).map(drop), failure) {
        (Ok(()), _) => readable(dir),
        (Err(OpenError::Locked { .. }), Some(error)) | (Err(error), _) => Err(error),
    }
}

/// Creates `dir` and waits until no other process is opening it, so that a reader never sees a half-made store, and a
/// reader that creates one never locks out a node. `None` on file systems that cannot lock a directory.
pub(crate) fn opening_lock(dir: &Path) -> Result<Option<File>, OpenError> {
    fs::create_dir_all(dir).map_err(folder_error(dir, "create"))?;
    Ok(File::open(dir).ok().filter(|folder| folder.lock().is_ok()))
}

fn folder_error(dir: &Path, step: &'static str) -> impl Fn(io::Error) -> OpenError {
    move |source| OpenError::Folder {
        dir: dir.into(),
        step,
        source,
    }
}

/// Opens a checkpoint of an existing store. A running node may move its log into tables meanwhile, which would hide commits from
/// the reader, so an attempt counts only if the manifest did not change while the files were copied.
fn readable(dir: &Path) -> Result<(DB, Checkpoint), OpenError> {
    let failed = |error: io::Error| match error.kind() {
        io::ErrorKind::NotFound | io::ErrorKind::InvalidData => OpenError::Damaged {
            dir: dir.into(),
            detail: "its CURRENT file or its manifest is missing or invalid".into(),
        },
        _ => folder_error(dir, "take a checkpoint of")(error),
    };
    for _ in 0..READ_ATTEMPTS_MAX {
        let before = checkpoint::manifest(dir);
        let expected = before.as_ref().ok().cloned();
        let is_unchanged = || checkpoint::manifest(dir).ok() == expected;
        let taken = before.and_then(|(manifest, _)| Checkpoint::take(dir, &manifest));
        if is_unchanged() {
            // Opening fails if the node has deleted a table since.
            let opened = taken
                .map_err(failed)
                .and_then(|taken| open_checkpoint(dir, taken));
            if opened.is_ok() || is_unchanged() {
                return opened;
            }
        }
    }
    Err(OpenError::Locked { dir: dir.into() })
}

fn open_checkpoint(dir: &Path, mut checkpoint: Checkpoint) -> Result<(DB, Checkpoint), OpenError> {
    let mut options = tuning::database();
    options.create_if_missing(false);
    // Tables that are open stay readable after a node has deleted them.
    options.set_max_open_files(-1);
    let links = checkpoint.path();
    let db = DB::list_cf(&options, links)
        .and_then(|names| DB::open_cf_descriptors_read_only(&options, links, families(names), false))
        .map_err(|error| match refused(dir, error) {
            OpenError::Damaged { dir, detail } => OpenError::Damaged {
                detail: detail.replace(&*links.to_string_lossy(), &dir.to_string_lossy()),
                dir,
            },
            other => other,
        })?;
    checkpoint.release_copies();
    Ok((db, checkpoint))
}

fn stored_version(db: &DB) -> Option<u32> {
    let meta = db.cf_handle(Column::Meta.name());
    let stored = meta.and_then(|meta| db.get_cf(meta, VERSION_KEY).ok()?);
    stored.and_then(|stored| decode_version(&stored))
}

/// Every [`Column`], and the `stored` families too, so that the version of a newer store can be read.
fn families(stored: Vec<String>) -> impl Iterator<Item = ColumnFamilyDescriptor> {
    let known = Column::ALL.iter().map(|column| column.name());
    let known = known.chain([rocksdb::DEFAULT_COLUMN_FAMILY_NAME]);
    let names: BTreeSet<String> = known.map(str::to_owned).chain(stored).collect();
    let cache = tuning::cache();
    names
        .into_iter()
        .map(move |name| ColumnFamilyDescriptor::new(&name, tuning::column(&name, &cache)))
}

pub(crate) fn writable(dir: &Path, format: &Format) -> Result<DB, OpenError> {
    let uninspected = folder_error(dir, "inspect");
    let exists = dir.join("CURRENT").try_exists().map_err(&uninspected)?;
    if !exists && let Some(file) = remains(dir).map_err(&uninspected)? {
        let detail = format!("it contains {file} but no CURRENT file");
        return Err(OpenError::Damaged {
            dir: dir.into(),
            detail,
        });
    }
    let options = tuning::database();
    let stored = match exists {
        true => DB::list_cf(&options, dir).map_err(|error| refused(dir, error))?,
        false => Vec::new(),
    };
    let db = DB::open_cf_descriptors(&options, dir, families(stored)).map_err(|error| refused(dir, error))?;
    settle(dir, db, format)
}

/// A file that only a used store leaves behind. A store that was never written to may have lost its
/// CURRENT to a crash while it was being made; it is simply made again.
fn remains(dir: &Path) -> io::Result<Option<String>> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.ends_with(".sst") || (name.ends_with(".log") && entry.metadata()?.len() > 0) {
            return Ok(Some(name));
        }
    }
    Ok(None)
}

fn refused(dir: &Path, error: rocksdb::Error) -> OpenError {
    let (kind, said) = (error.kind(), crate::explained(dir, error.into_string()));
    let dir = dir.to_path_buf();
    let lost = said.contains("No such file or directory") || said.contains("does not exist");
    match kind {
        ErrorKind::IOError if said.contains("Permission denied") => {
            let owner = owner(&dir.join("LOCK")).unwrap_or_else(|| "another user".to_owned());
            OpenError::Foreign { dir, owner }
        }
        ErrorKind::IOError if said.contains("LOCK:") => OpenError::Locked { dir },
        ErrorKind::Corruption | ErrorKind::NotFound => OpenError::Damaged { dir, detail: said },
        ErrorKind::IOError if lost => OpenError::Damaged { dir, detail: said },
        _ => OpenError::Engine { dir, detail: said },
    }
}

/// Checks the version of an open database, and migrates it.
fn settle(dir: &Path, db: DB, format: &Format) -> Result<DB, OpenError> {
    let failed = |step| {
        move |source| OpenError::Store {
            dir: dir.into(),
            step,
            source,
        }
    };
    let mut store = RocksStore::new(db, dir);
    let known = format.version();
    let mut version = match store
        .get(Column::Meta, VERSION_KEY)
        .map_err(failed("read the format version of"))?
    {
        Some(bytes) => parse(dir, &bytes)?,
        None => {
            if let Some(column) = used(&store).map_err(failed("inspect"))? {
                let detail = format!(
                    "its {} column is in use but the format version is missing",
                    column.name()
                );
                return Err(OpenError::Damaged {
                    dir: dir.into(),
                    detail,
                });
            }
            let batch = stamped(Batch::new(), known);
            store
                .commit(&batch)
                .map_err(failed("write the format version of"))?;
            known
        }
    };
    if version > known {
        return Err(OpenError::Newer {
            dir: dir.into(),
            found: version,
            known,
        });
    }
    while let Some(step) = format.step(version) {
        version = version.saturating_add(1);
        let batch = step(&store).map_err(failed("migrate"))?;
        store
            .commit(&stamped(batch, version))
            .map_err(failed("migrate"))?;
    }
    let detail = || "a reader outlived the opening".to_owned();
    Arc::try_unwrap(store.reader.db).map_err(|_| OpenError::Engine {
        dir: dir.into(),
        detail: detail(),
    })
}

fn stamped(mut batch: Batch, version: u32) -> Batch {
    batch.put(Column::Meta, VERSION_KEY, version.to_be_bytes());
    batch
}

fn decode_version(bytes: &[u8]) -> Option<u32> {
    Some(u32::from_be_bytes(bytes.try_into().ok()?) & !RESTRICTED_FILES)
}

fn parse(dir: &Path, bytes: &[u8]) -> Result<u32, OpenError> {
    match decode_version(bytes) {
        Some(version) if version > 0 => Ok(version),
        _ => Err(OpenError::Damaged {
            dir: dir.into(),
            detail: "its format version is invalid".into(),
        }),
    }
}

/// A column that holds something.
fn used(store: &RocksStore) -> Result<Option<Column>, StoreError> {
    for column in Column::ALL {
        if !store.scan(column, &[], &[], 1)?.is_empty() {
            return Ok(Some(column));
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests;
