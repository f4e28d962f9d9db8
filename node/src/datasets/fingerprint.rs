//! Detects that a dataset's files were modified, without reading them.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use fieldmark_api::datasets::is_traffic_snapshot;
use fieldmark_node_core::io::Dataset;
use fieldmark_results::{Sample, SampleWarning};
use serde_json::json;

/// What a local result states about a dataset's snapshot in the data directory `home`: its age, and whether it is outdated.
#[must_use]
pub fn describe(home: &Path, data: &Dataset) -> Sample {
    let written = super::snapshots::path(home, data).and_then(|path| path.metadata().ok());
    let mut sample = Sample {
        snapshot_ms: written.and_then(|file| u64::try_from(file.mtime()).ok()?.checked_mul(1_000)),
        ..Sample::default()
    };
    match warning(data) {
        Some(_) if Path::new(&data.path).exists() => sample.warn(SampleWarning::OutdatedSnapshot {
            dataset: data.name.clone(),
        }),
        removed => sample.notes.extend(removed),
    }
    sample
}

/// A warning if the file behind a snapshot was modified or removed.
#[must_use]
pub fn warning(data: &Dataset) -> Option<String> {
    let Dataset { name, path, .. } = data;
    (data.snapshot.is_some() && has_changed(data)).then(|| match Path::new(path).exists() {
        true => format!(
            "{path} has changed since dataset '{name}' was registered; its snapshot is read instead, and `fieldmark data refresh {name}` updates it \
             on the same budget. To give new records their own, pass --new-budget to `data add` or `feedback join` instead"
        ),
        false => format!("{path} no longer exists; dataset '{name}' is read from its snapshot"),
    })
}

/// Whether a dataset's files are known to differ from those at its registration.
#[must_use]
pub fn has_changed(data: &Dataset) -> bool {
    // A snapshot of traffic has a file only during its join.
    !is_traffic_snapshot(data)
        && !data.fingerprint.is_empty()
        && data.fingerprint != of(&data.path).to_string()
}

/// Whether a refresh would read other files than those that were registered. A removed file, such as that of a DataFrame, has none.
#[must_use]
pub fn has_new_version(data: &Dataset) -> bool {
    has_changed(data) && Path::new(&data.path).exists()
}

/// A hash of the names, sizes and modification times of a file, or of a directory's files.
pub(crate) fn of(path: impl AsRef<Path>) -> blake3::Hash {
    let mut hasher = blake3::Hasher::new();
    hash_files(path.as_ref(), &mut Vec::new(), &mut hasher);
    hasher.finalize()
}

/// Hashes the metadata of a file, or of all files below a directory that are not hidden. `above` has the directories that lead
/// to it, so that a loop of links ends.
fn hash_files(path: &Path, above: &mut Vec<(u64, u64)>, hasher: &mut blake3::Hasher) {
    let Ok(found) = fs::metadata(path) else { return };
    let identity = (found.dev(), found.ino());
    if !found.is_dir() {
        let state = json!([
            path.to_string_lossy(),
            found.len(),
            found.mtime(),
            found.mtime_nsec()
        ]);
        hasher.update(state.to_string().as_bytes());
    } else if !above.contains(&identity) {
        let entries = fs::read_dir(path).into_iter().flatten().flatten();
        let mut names: Vec<_> = entries.map(|entry| entry.file_name()).collect();
        names.retain(|name| !name.as_encoded_bytes().starts_with(b"."));
        names.sort_unstable();
        above.push(identity);
        for name in names {
            hash_files(&path.join(name), above, hasher);
        }
        above.pop();
    }
}
