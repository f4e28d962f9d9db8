//! Hive-style partitioned tables, `TABLE/year=2026/site=Kiel/part-0.parquet`, as Spark, pyarrow and DuckDB write them.

use std::fs;
use std::path::{Path, PathBuf};

use percent_encoding::percent_decode_str;

use crate::error::{DataError, io_error};
use crate::folder::{PARTS_MAX, is_litter, is_table};

/// Most levels of partitions.
const KEYS_MAX: usize = 16;
/// What writers use for a missing value.
const MISSING: &str = "__HIVE_DEFAULT_PARTITION__";

/// Whether a directory with these subdirectories is a partitioned table.
pub(crate) fn are_partitions(folders: &[String]) -> bool {
    folders.iter().any(|name| name.contains('='))
        && folders.iter().all(|name| name.contains('=') || is_metadata(name))
}

/// The files of all partitions, sorted.
pub(crate) fn files(root: &Path) -> Result<Vec<PathBuf>, DataError> {
    let refused = |path: &Path, detail: &str| Err(DataError::options(path, detail.to_owned()));
    if ["_delta_log", ".hoodie"]
        .iter()
        .any(|log| root.join(log).exists())
    {
        return refused(
            root,
            "a Delta Lake or Hudi table also keeps the files of deleted rows; export it as plain Parquet",
        );
    }
    let (mut files, mut pending, mut folders) = (Vec::new(), vec![(root.to_owned(), 0)], 0);
    while let Some((folder, depth)) = pending.pop() {
        let failed = |error| io_error(&folder, "list", error);
        for entry in fs::read_dir(&folder).map_err(failed)? {
            let path = entry.map_err(failed)?.path();
            let name = path
                .file_name()
                .unwrap_or_default()
                .to_string_lossy()
                .into_owned();
            match path.is_dir() {
                _ if is_litter(&name) || is_metadata(&name) => {}
                true if name.contains('=') && depth < KEYS_MAX => {
                    folders += 1;
                    pending.push((path, depth + 1));
                }
                false if is_table(&path) => files.push(path),
                false if depth == 0 => {}
                _ => {
                    return refused(
                        &path,
                        "expected a .parquet or .csv file, or up to 16 levels of KEY=VALUE directories; rename or remove it",
                    );
                }
            }
            if files.len().max(folders / KEYS_MAX) > PARTS_MAX {
                return Err(DataError::TooMany {
                    path: root.to_owned(),
                    what: "table shards",
                    limit: PARTS_MAX as u64,
                });
            }
        }
    }
    files.sort_unstable();
    let keys = |file: &Path| Vec::from_iter(values(root, file).into_iter().map(|(key, _)| key));
    let first = keys(files.first().ok_or_else(|| DataError::Empty {
        path: root.to_owned(),
    })?);
    if let Some(other) = files.iter().find(|file| keys(file) != first) {
        return refused(
            other,
            "its partition keys differ from those of the first file; write the table again into an empty directory",
        );
    }
    Ok(files)
}

/// The partition keys and values of a file below `root`. A missing value is empty.
pub(crate) fn values(root: &Path, file: &Path) -> Vec<(String, String)> {
    let folders = file
        .strip_prefix(root)
        .ok()
        .and_then(Path::parent)
        .unwrap_or(Path::new(""));
    let decoded = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
    let pairs = folders.iter().filter_map(|folder| {
        let folder = folder.to_string_lossy();
        let (key, value) = folder.split_once('=')?;
        Some((decoded(key), decoded(if value == MISSING { "" } else { value })))
    });
    pairs.collect()
}

/// `_SUCCESS`, `_metadata`, `_temporary`, and the directory markers of S3.
fn is_metadata(name: &str) -> bool {
    name.starts_with('_') && !name.contains('=') || name.ends_with("_$folder$")
}
