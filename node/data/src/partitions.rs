//! Tables in subdirectories: Hive-style partitions, `TABLE/year=2026/site=Kiel/part-0.parquet`, as Spark, pyarrow and DuckDB write
//! them, and the trees of logs, `TABLE/2026/12/20/08/part.jsonl`.

use std::fs;
use std::path::{Path, PathBuf};

use percent_encoding::percent_decode_str;

use crate::error::{DataError, io_error};
use crate::folder::{PARTS_MAX, is_litter, is_table, set_of};
use crate::raw::is_json;
use crate::table_formats;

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
                false if is_table(&path) || depth > 0 && is_json(&path) => files.push(path),
                false if depth == 0 => {}
                _ => {
                    return refused(
                        &path,
                        "expected a .parquet, .csv or .jsonl file, or up to 16 levels of KEY=VALUE directories; rename or remove it",
                    );
                }
            }
            check_count(root, files.len(), folders)?;
        }
    }
    sorted(root, files)
}

/// The sorted files of a tree that has nothing but JSON parts, or other parts in numbered directories such as dates. `None` for any
/// other tree, and if names such as `train` tell its files apart.
pub(crate) fn tree(root: &Path) -> Result<Option<Vec<PathBuf>>, DataError> {
    let (mut files, mut pending, mut folders) = (Vec::new(), vec![(root.to_owned(), 0)], 0);
    let mut are_numbered = true;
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
                _ if is_litter(&name) || is_companion(&name) => {}
                _ if set_of(&name).is_some() => return Ok(None),
                true if depth < KEYS_MAX && table_formats::current_files(&path)?.is_none() => {
                    are_numbered &= name.contains(|c: char| c.is_ascii_digit());
                    folders += 1;
                    pending.push((path, depth + 1));
                }
                false if is_table(&path) || is_json(&path) => files.push(path),
                _ => return Ok(None),
            }
            check_count(root, files.len(), folders)?;
        }
    }
    let is_one_table = match files.iter().filter(|file| is_json(file)).count() {
        0 => are_numbered && !files.is_empty(),
        count => count == files.len(),
    };
    is_one_table.then(|| sorted(root, files)).transpose()
}

fn check_count(root: &Path, files: usize, folders: usize) -> Result<(), DataError> {
    if files.max(folders) > PARTS_MAX {
        return Err(DataError::TooMany {
            path: root.to_owned(),
            what: "table shards",
            limit: PARTS_MAX as u64,
        });
    }
    Ok(())
}

/// Sorts the parts, and checks that they have the same partition keys.
fn sorted(root: &Path, mut files: Vec<PathBuf>) -> Result<Vec<PathBuf>, DataError> {
    files.retain(|file| !is_archive(file));
    files.sort_unstable();
    let keys = |file: &Path| Vec::from_iter(values(root, file).into_iter().map(|(key, _)| key));
    let first = keys(files.first().ok_or_else(|| DataError::Empty {
        path: root.to_owned(),
    })?);
    if let Some(other) = files.iter().find(|file| keys(file) != first) {
        let detail = "its partition keys differ from those of the first file; write the table again into an empty directory";
        return Err(DataError::options(other, detail.to_owned()));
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

/// Whether a file is the compressed copy of one beside it.
pub(crate) fn is_archive(file: &Path) -> bool {
    crate::content::is_compressed(file) && file.with_extension("").is_file()
}

/// Whether a name is that of a file or directory that accompanies the parts of a table.
pub(crate) fn is_companion(name: &str) -> bool {
    is_metadata(name) || name.starts_with("README") || name.starts_with("LICENSE")
}

/// `_SUCCESS`, `_metadata`, `_temporary`, and the directory markers of S3.
fn is_metadata(name: &str) -> bool {
    name.starts_with('_') && !name.contains('=') || name.ends_with("_$folder$")
}
