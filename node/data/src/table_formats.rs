//! Tables whose rows are not simply those of the files in their directory. The log of a Delta Lake table is applied (`delta.rs`);
//! the other formats, and output that a job has not committed, are refused.

use std::collections::BTreeSet;
use std::fs;
use std::io::{BufReader, Read as _};
use std::path::{Path, PathBuf};

use serde::Deserialize;

use crate::content::extension;
use crate::error::DataError;

mod delta;

/// Most bytes of a file that records a commit.
const COMMIT_BYTES_MAX: u64 = 1 << 30;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Format {
    Delta,
    Iceberg,
    Hudi,
    SparkStream,
    HiveAcid,
}

impl Format {
    /// The format of the table whose root is this directory.
    fn of(directory: &Path) -> Option<Self> {
        let has = |name: &str| directory.join(name).is_dir();
        if has(delta::LOG) {
            Some(Self::Delta)
        } else if has(".hoodie") {
            Some(Self::Hudi)
        } else if has("_spark_metadata") {
            Some(Self::SparkStream)
        } else {
            names(&directory.join("metadata"))
                .any(|name| name.contains(".metadata.json"))
                .then_some(Self::Iceberg)
        }
    }

    /// Whether a table keeps its files in the subdirectory of this name.
    fn owns(self, name: &str) -> bool {
        match self {
            // Two characters are a random prefix.
            Self::Delta => name.contains('=') || name.starts_with('_') || name.len() == 2,
            Self::Iceberg => name == "data",
            Self::SparkStream => name.contains('='),
            Self::Hudi | Self::HiveAcid => true,
        }
    }

    fn refusal(self, root: &Path) -> DataError {
        let (what, reader) = match self {
            Self::Delta => return delta::refusal(root, "is only a part of the directory that was passed"),
            Self::Iceberg => ("an Apache Iceberg table", "read.format(\"iceberg\").load(TABLE)"),
            Self::Hudi => ("an Apache Hudi table", "read.format(\"hudi\").load(TABLE)"),
            Self::SparkStream => (
                "the output of a Spark stream (_spark_metadata)",
                "read.parquet(TABLE)",
            ),
            Self::HiveAcid => {
                let detail = "this is a Hive ACID table, whose base and delta files also hold deleted and uncommitted rows; export \
                              its current rows in Hive: INSERT OVERWRITE DIRECTORY 'export' STORED AS PARQUET SELECT * FROM TABLE_NAME";
                return DataError::options(root, detail.to_owned());
            }
        };
        let detail = format!(
            "this is {what}, whose files can also hold deleted, replaced or uncommitted rows; export its current rows:\n  \
             spark.{reader}.write.parquet(\"export\")"
        );
        DataError::options(root, detail)
    }
}

/// A version of a Delta Lake table.
#[derive(Debug, Default)]
pub(crate) struct Version {
    /// Sorted.
    pub(crate) files: Vec<PathBuf>,
    /// The columns of its schema; empty if that cannot be read. Files lack those that were added after them.
    pub(crate) columns: Vec<String>,
    /// Those of them that hold numbers or booleans.
    pub(crate) numeric: Vec<String>,
}

/// If a directory is a Delta Lake table or one of its partitions, its current files and columns.
///
/// # Errors
/// It belongs to a table whose current files cannot be determined.
pub(crate) fn current_files(directory: &Path) -> Result<Option<Version>, DataError> {
    let (root, format, below) = match Format::of(directory) {
        Some(format) => (directory.to_owned(), format, PathBuf::new()),
        None => match enclosing(directory) {
            Some(table) => table,
            None => return check_hive(directory).map(|()| None),
        },
    };
    if format != Format::Delta {
        return Err(format.refusal(&root));
    }
    let current = delta::latest(&root)?;
    let inside = current
        .files
        .iter()
        .filter_map(|file| file.strip_prefix(&below).ok());
    let files = Vec::from_iter(inside.map(|file| directory.join(file)));
    if files.is_empty() {
        let detail = "the current version of the Delta Lake table has no rows here; pass a table or partition with rows";
        return Err(DataError::options(directory, detail.to_owned()));
    }
    Ok(Some(Version { files, ..current }))
}

/// Refuses a single data file of a table, unless all its rows are known to be current.
pub(crate) fn check_file(file: &Path) -> Result<(), DataError> {
    let Some(directory) = file.parent().filter(|_| extension(file) == "parquet") else {
        return Ok(());
    };
    let directory = Path::new(".").join(directory);
    // Writers name their files as parts, or with a UUID; any other file is somebody's export.
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    let is_generated = name.starts_with("part-") || name.len() > 36;
    if !is_generated || Format::of(&directory).is_none() && enclosing(&directory).is_none() {
        return Ok(());
    }
    let current = current_files(&directory)?.unwrap_or_default();
    if current.files.contains(&directory.join(&*name)) {
        return Ok(());
    }
    let detail =
        "the current version of its Delta Lake table does not include this file; pass the table's directory";
    Err(DataError::options(file, detail.to_owned()))
}

/// Checks the directories from `root` down to the parts of a plain table, and returns notes on them.
pub(crate) fn check_parts(root: &Path, parts: &[PathBuf]) -> Result<Vec<String>, DataError> {
    let above = parts.iter().flat_map(|part| part.ancestors().skip(1));
    let mut notes = Vec::new();
    for directory in BTreeSet::from_iter(above.filter(|directory| directory.starts_with(root))) {
        if let Some(format) = Format::of(directory) {
            return Err(format.refusal(directory));
        }
        notes.extend(check_committed(directory)?);
    }
    Ok(notes)
}

/// The root and format of the table that a directory is in, and the path from there.
fn enclosing(directory: &Path) -> Option<(PathBuf, Format, PathBuf)> {
    let directory = directory.canonicalize().ok()?;
    directory.ancestors().skip(1).find_map(|root| {
        let below = directory.strip_prefix(root).ok()?;
        let first = below.iter().next()?.to_string_lossy();
        let format = Format::of(root).filter(|format| format.owns(&first))?;
        Some((root.to_owned(), format, below.to_owned()))
    })
}

/// Refuses a directory that is, or has, one of Hive's `base_0000001`, `delta_0000002_0000002_0000` and `delete_delta_…`.
fn check_hive(directory: &Path) -> Result<(), DataError> {
    let is_transaction = |name: &str| {
        let rest = ["base_", "delta_", "delete_delta_"]
            .iter()
            .find_map(|prefix| name.strip_prefix(prefix));
        let id = rest.and_then(|rest| rest.split('_').next()).unwrap_or_default();
        // Eight digits would be a date.
        id.len() == 7 && id.bytes().all(|byte| byte.is_ascii_digit())
    };
    let own = directory.file_name().unwrap_or_default().to_string_lossy();
    if is_transaction(&own)
        || names(directory).any(|name| is_transaction(&name) && directory.join(name).is_dir())
    {
        return Err(Format::HiveAcid.refusal(directory));
    }
    Ok(())
}

/// The file `_committed_ID` that Databricks writes at the end of a job.
#[derive(Deserialize)]
struct Committed {
    removed: Vec<String>,
}

/// Refuses the output of a Spark job that has not finished, and files that Databricks has replaced but not yet deleted.
fn check_committed(directory: &Path) -> Result<Option<String>, DataError> {
    let has = |name: &str| directory.join(name).exists();
    let refused = |detail: String| Err(DataError::options(directory, detail));
    for name in names(directory) {
        let is_unfinished = match name.strip_prefix("_started_") {
            Some(job) => !has(&format!("_committed_{job}")),
            None => name == "_temporary" && !has("_SUCCESS"),
        };
        if is_unfinished {
            return refused(format!(
                "{name} shows that the Spark job that writes this directory has not finished, so rows may be missing; wait for \
                 it, or write the table again into an empty directory"
            ));
        }
        if name.starts_with("_committed_")
            && !name.starts_with("_committed_vacuum")
            && let Ok(file) = fs::File::open(directory.join(&name))
            && let Ok(Committed { removed }) =
                serde_json::from_reader(BufReader::new(file.take(COMMIT_BYTES_MAX)))
            && removed.iter().any(|file| has(file))
        {
            return refused(format!(
                "{name} shows that Databricks has replaced files that are still here; write the table again into an empty directory"
            ));
        }
    }
    Ok(has("_temporary").then(|| {
        "_temporary is not read: it holds the output of a Spark job that has not finished".to_owned()
    }))
}

/// The names in a directory; none if it cannot be listed.
fn names(directory: &Path) -> impl Iterator<Item = String> + use<> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().into_string().ok())
}

#[cfg(test)]
mod tests;
