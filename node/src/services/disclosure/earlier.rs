//! The files in `earlier/` of the data directory: keyed hashes of the records that left a dataset with a new version or generation,
//! so that the search still finds them once their snapshot is erased.
//!
//! A file is written before the store names the new version, so a kill or a refusal leaves at most records that are still registered.
//! It is in JSON Lines: the names of the columns, and then a [`Line`] for each record. Removing the dataset erases its files.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, DirEntry, File};
use std::io::{self, BufRead as _, BufReader, BufWriter, ErrorKind, Write};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use fieldmark_node_core::io::{CommandError, Dataset};
use fieldmark_node_core::privacy::datasets;
use fieldmark_node_data::DatasetFile;
use fieldmark_protocol::machine::Read;
use serde::{Deserialize, Serialize};

use super::has_cells;
use super::probe::{Cell, UNNAMED};
use super::records::{Record, Records};
use crate::datasets::snapshots;
use crate::home::Home;
use crate::support::{invalid, storage};

const DIRECTORY: &str = "earlier";
/// Most bytes for one dataset. Beyond that, its oldest files are erased, but never the newest.
const BYTES_MAX: u64 = 1 << 30;

/// The records that left with one version.
pub(super) struct Earlier {
    path: PathBuf,
    pub(super) names: Vec<String>,
}

/// A stored [`Record`].
#[derive(Serialize, Deserialize)]
struct Line {
    person: u64,
    /// The index of each value's column among the names, its keyed hash, and its [`Cell::bits`].
    cells: Vec<(Option<usize>, u64, f64)>,
}

impl Earlier {
    /// All that are kept for a dataset.
    pub(super) fn of(home: &Path, data: &Dataset) -> Vec<Self> {
        let open = |entry: &DirEntry| {
            let path = entry.path();
            let names = serde_json::from_str(&lines(&path).next()?).ok()?;
            Some(Self { path, names })
        };
        files(home, data).iter().filter_map(open).collect()
    }

    /// Passes each record to `visit`. Not every command can waive the search, so a damaged line must not block it.
    pub(super) fn each(&self, visit: &mut impl FnMut(&Record<'_>)) {
        for line in lines(&self.path).skip(1) {
            let Ok(Line { person, cells }) = serde_json::from_str(&line) else {
                tracing::warn!(path = %self.path.display(), "a damaged record of an earlier version was not searched");
                continue;
            };
            let row = cells.into_iter().map(|(column, hash, bits)| {
                let name = column.and_then(|at| self.names.get(at));
                (name.map_or(UNNAMED, String::as_str), Cell::Hashed { hash, bits })
            });
            visit(&Record {
                person,
                row: row.collect(),
            });
        }
    }
}

/// Keeps the records of a dataset's registered snapshot that its `next` version, whose records are in `file`, lacks. It blocks.
pub(crate) fn keep_replaced(
    store: &dyn Read,
    home: &Home,
    next: &Dataset,
    file: &DatasetFile,
) -> Result<(), CommandError> {
    let before = datasets::dataset(store, &next.name).map_err(storage)?;
    let snapshot = before.and_then(|before| snapshots::path(home.path(), &before));
    let Some(snapshot) = snapshot.filter(|path| Some(path) != snapshots::path(home.path(), next).as_ref())
    else {
        return Ok(());
    };
    // A new version is also how a lost or damaged snapshot is replaced.
    let old = DatasetFile::open_snapshot(&snapshot).ok();
    let old = old.filter(|old| has_cells(old.summary().kind));
    let secret = &home.dataset_secret;
    let Some(records) = old.as_ref().and_then(|old| Records::new(old, &[], secret).ok()) else {
        return Ok(());
    };
    let mut remaining = Vec::new();
    if has_cells(file.summary().kind) {
        let new = Records::new(file, &[], secret).map_err(invalid)?;
        new.each(|record| remaining.push(row_key(record, secret)))
            .map_err(invalid)?;
    }
    remaining.sort_unstable();
    let directory = home.path().join(DIRECTORY);
    let name = format!(
        "{}{}",
        prefix(next),
        snapshot.file_name().unwrap_or_default().display()
    );
    save(&directory, &name, |out| {
        write_others(&records, &remaining, secret, out)
    })
    .map_err(|error| {
        storage(format!(
            "cannot write to {} ({error}); free up disk space",
            directory.display()
        ))
    })?;
    trim(home.path(), next);
    Ok(())
}

/// Erases the files of all other datasets, and those that a kill has left unfinished. No registration may be under way.
pub(crate) fn keep_earlier_of(home: &Path, registered: &[Dataset]) {
    let prefixes = Vec::from_iter(registered.iter().map(prefix));
    let others = entries(home).filter(|entry| !prefixes.iter().any(|prefix| has_prefix(entry, prefix)));
    others.for_each(|entry| erase(&entry));
}

/// Writes a file whole or not at all. `write` returns whether it is worth keeping.
fn save(
    directory: &Path,
    name: &str,
    write: impl FnOnce(&mut dyn Write) -> io::Result<bool>,
) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    let mut out = BufWriter::new(tempfile::NamedTempFile::new_in(directory)?);
    if !write(&mut out)? {
        return Ok(());
    }
    let file = out.into_inner().map_err(io::IntoInnerError::into_error)?;
    file.as_file().sync_all()?;
    file.persist(directory.join(name))?;
    let mut directories = directory.ancestors().take(2);
    directories.try_for_each(|directory| File::open(directory)?.sync_all())
}

/// Writes the records whose keys are not among the sorted `remaining` ones, and returns whether there were any.
fn write_others(
    records: &Records<'_>,
    remaining: &[u64],
    secret: &[u8; 32],
    out: &mut dyn Write,
) -> io::Result<bool> {
    let names = Vec::from_iter(records.names().map(String::as_str));
    let columns: BTreeMap<&str, usize> = names.iter().copied().zip(0..).collect();
    write_line(out, &names)?;
    let mut written = Ok(false);
    let read = records.each(|record| {
        if written.is_ok() && remaining.binary_search(&row_key(record, secret)).is_err() {
            let cells = record.row.iter().map(|(name, cell)| {
                (
                    columns.get(*name).copied(),
                    cell.keyed_hash(secret),
                    cell.bits().floor(),
                )
            });
            let line = Line {
                person: record.person,
                cells: cells.collect(),
            };
            written = write_line(out, &line).map(|()| true);
        }
    });
    if read.is_err() {
        tracing::warn!(
            "a replaced snapshot is damaged, so publishing will not be checked against all its records"
        );
    }
    written
}

fn write_line(out: &mut dyn Write, value: &impl Serialize) -> io::Result<()> {
    out.write_all(&serde_json::to_vec(value)?)?;
    out.write_all(b"\n")
}

/// The same for any order of a record's values.
fn row_key(record: &Record<'_>, secret: &[u8; 32]) -> u64 {
    let hashes = record.row.iter().map(|(_, cell)| cell.keyed_hash(secret));
    hashes.fold(0, u64::wrapping_add)
}

fn trim(home: &Path, data: &Dataset) {
    let mut bytes = 0;
    for (at, entry) in files(home, data).iter().enumerate() {
        bytes += entry.metadata().map_or(0, |about| about.len());
        if at > 0 && bytes > BYTES_MAX {
            erase(entry);
        }
    }
}

/// The files of a dataset, newest first.
fn files(home: &Path, data: &Dataset) -> Vec<DirEntry> {
    let prefix = prefix(data);
    let mut files = Vec::from_iter(entries(home).filter(|entry| has_prefix(entry, &prefix)));
    files.sort_by_cached_key(|entry| {
        std::cmp::Reverse(entry.metadata().and_then(|about| about.modified()).ok())
    });
    files
}

fn entries(home: &Path) -> impl Iterator<Item = DirEntry> {
    fs::read_dir(home.join(DIRECTORY)).into_iter().flatten().flatten()
}

fn lines(path: &Path) -> impl Iterator<Item = String> {
    let file = File::open(path).into_iter();
    file.flat_map(|file| BufReader::new(file).lines().map_while(Result::ok))
}

/// How the names of a dataset's files start.
fn prefix(data: &Dataset) -> String {
    format!("{}-", blake3::hash(data.name.as_bytes()))
}

fn has_prefix(entry: &DirEntry, prefix: &str) -> bool {
    entry
        .file_name()
        .as_encoded_bytes()
        .starts_with(prefix.as_bytes())
}

fn erase(entry: &DirEntry) {
    if let Err(error) = fs::remove_file(entry.path())
        && error.kind() != ErrorKind::NotFound
    {
        tracing::warn!(%error, path = %entry.path().display(), "cannot erase the hashes of an earlier version");
    }
}
