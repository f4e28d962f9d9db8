//! The files in `snapshots/` of the data directory: one for each version of a dataset that is registered or charged.
//!
//! A snapshot is on disk before the store names it, and is erased only once the store no longer does, so a kill leaves at most an
//! orphan. The file format belongs to `fieldmark_node_data`.

use std::fs::{self, DirBuilder, File};
use std::io::ErrorKind;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use fieldmark_api::datasets::DatasetSnapshot;
use fieldmark_node_core::io::{CommandError, Dataset};
use fieldmark_node_data::{DataError, DatasetFile, ReadOptions, RecordSet, open_with};
use serde_json::json;

use crate::support::{invalid, storage};

const DIRECTORY: &str = "snapshots";

/// Where a dataset's snapshot is, if it has one.
pub(crate) fn path(home: &Path, data: &Dataset) -> Option<PathBuf> {
    data.snapshot.as_ref().map(|snapshot| home.join(&snapshot.file))
}

/// Writes the snapshot of a checked file, records it in `data`, and opens it.
pub(crate) fn create(
    home: &Path,
    data: &mut Dataset,
    source: &DatasetFile,
) -> Result<DatasetFile, CommandError> {
    let file = name(data);
    let copy = write(home, &home.join(&file), source)?;
    let dropped = copy.dropped().to_vec();
    data.snapshot = Some(DatasetSnapshot { file, dropped });
    Ok(copy)
}

/// Replaces the snapshot of `data`, which is `whole`, by one with the records to `keep` for a generation, and opens that.
pub(crate) fn create_subset(
    home: &Path,
    data: &mut Dataset,
    whole: &DatasetFile,
    (keep, generation): (&RecordSet, u32),
    secret: &[u8; 32],
) -> Result<DatasetFile, CommandError> {
    let options = ReadOptions {
        generation: Some(generation),
        ..whole.reading().clone()
    };
    data.reading = serde_json::to_string(&options).map_err(storage)?;
    let file = name(data);
    let subset = whole
        .write_subset(keep, generation, secret, &home.join(&file))
        .map_err(storage)?;
    let dropped = subset.dropped().to_vec();
    data.snapshot = Some(DatasetSnapshot { file, dropped });
    data.records = subset.summary().records;
    data.slice_records.clone_from(&subset.summary().slice_records);
    Ok(subset)
}

/// Rebuilds a snapshot that is missing or fails `check`, and returns whether it did.
///
/// # Errors
/// `conflict` if the dataset's file no longer has the registered version, or the snapshot had only its new records.
pub(crate) fn repair(
    home: &Path,
    data: &Dataset,
    check: fn(&DatasetFile) -> Result<(), DataError>,
) -> Result<bool, CommandError> {
    let is_same = |file: &DatasetFile| file.summary().version == data.version;
    let is_intact = |file: DatasetFile| is_same(&file) && check(&file).is_ok();
    let Some(path) = path(home, data).filter(|path| !DatasetFile::open_snapshot(path).is_ok_and(is_intact))
    else {
        return Ok(false);
    };
    let options = super::locate(home, data)?.options;
    if options.generation.is_some() {
        let message = format!(
            "the snapshot of dataset '{0}' is missing or damaged; rebuild it with `fieldmark data refresh {0}`",
            data.name
        );
        return Err(CommandError::new("conflict", message));
    }
    let Some(source) = open_with(&data.path, &options).ok().filter(is_same) else {
        let message = format!(
            "the snapshot of dataset '{0}' is missing or damaged, and {1} has changed or cannot be read; restore that file, or \
             register its current content with `fieldmark data refresh {0}`",
            data.name, data.path
        );
        return Err(CommandError::new("conflict", message));
    };
    write(home, &path, &source)?;
    tracing::warn!(dataset = %data.name, "rebuilt a missing or damaged snapshot from its unchanged file");
    Ok(true)
}

/// Erases all other snapshots. An unfinished one is spared if it was written within `grace`, because it may be a repair.
pub(crate) fn keep_only(home: &Path, needed: &[Dataset], grace: Duration) {
    let kept = Vec::from_iter(needed.iter().filter_map(|data| path(home, data)));
    for entry in fs::read_dir(home.join(DIRECTORY)).into_iter().flatten().flatten() {
        let modified = entry.metadata().and_then(|found| found.modified());
        let is_being_written = entry.file_name().as_encoded_bytes().starts_with(b".")
            && modified.is_ok_and(|at| at.elapsed().unwrap_or_default() < grace);
        if !is_being_written
            && !kept.contains(&entry.path())
            && let Err(error) = fs::remove_file(entry.path())
            && error.kind() != ErrorKind::NotFound
        {
            tracing::warn!(%error, path = %entry.path().display(), "cannot erase an unused snapshot");
        }
    }
}

/// The path of a version's snapshot in the data directory.
fn name(data: &Dataset) -> String {
    let identity = json!([data.name, data.version, data.reading]).to_string();
    format!("{DIRECTORY}/{}", blake3::hash(identity.as_bytes()))
}

fn write(home: &Path, path: &Path, source: &DatasetFile) -> Result<DatasetFile, CommandError> {
    let directory = home.join(DIRECTORY);
    let created = DirBuilder::new().recursive(true).mode(0o700).create(&directory);
    created
        .and_then(|()| File::open(home)?.sync_all())
        .map_err(|error| storage(format!("cannot create {}: {error}", directory.display())))?;
    source.write_snapshot(path).map_err(|error| match &error {
        DataError::Io { source, .. } => storage(format!(
            "cannot write a snapshot in {} ({source}); free up disk space, or register the data with --in-place",
            directory.display()
        )),
        _ => invalid(&error),
    })
}
