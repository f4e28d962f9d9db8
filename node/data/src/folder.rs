//! What a folder holds: pictures, or the parts of one table; of sets for training and tests, which one is read.

use std::fs;
use std::path::{Path, PathBuf};

use crate::content;
use crate::error::{DataError, io_error, shortened};
use crate::images::METADATA;
use crate::partitions;

/// Endings of files that hold tables.
const TABLES: [&str; 6] = ["csv", "tsv", "tab", "parquet", "pq", "npz"];
/// Names of sets, the first of which that is there is read: models are compared on what none was trained with.
const SETS: [&str; 9] = [
    "test",
    "validation",
    "valid",
    "val",
    "dev",
    "eval",
    "holdout",
    "train",
    "training",
];
/// What systems and spreadsheets leave in folders, beside hidden files.
const LITTER: [&str; 6] = [
    "__MACOSX",
    "Thumbs.db",
    "ehthumbs.db",
    "desktop.ini",
    "Icon\r",
    "$RECYCLE.BIN",
];
/// Most parts of a table.
pub(crate) const PARTS_MAX: usize = 10_000;
/// Deepest folder that is looked into.
const DEPTH_MAX: usize = 4;
/// Files that an error names.
const NAMED_MAX: usize = 5;

/// What a folder holds.
#[derive(Debug)]
pub(crate) struct Folder {
    /// Where that is: the folder, or one in it.
    pub(crate) path: PathBuf,
    /// The parts of a table, sorted; none: the folder holds pictures.
    pub(crate) parts: Vec<PathBuf>,
    /// What was decided without being asked.
    pub(crate) notes: Vec<String>,
}

/// Whether a name is that of something that belongs to no dataset: hidden, or left behind by Windows, macOS or Office.
pub(crate) fn is_litter(name: &str) -> bool {
    name.starts_with('.')
        || name.starts_with("~$")
        || LITTER.iter().any(|litter| litter.eq_ignore_ascii_case(name))
}

/// Whether a file has the extension of a table shard, compressed or not.
pub(crate) fn is_table(path: &Path) -> bool {
    TABLES.contains(&content::extension(path).as_str())
}

/// The names in a folder that may hold data, sorted.
struct Inside {
    folders: Vec<String>,
    tables: Vec<String>,
    /// One of the files that are no tables.
    other: Option<String>,
}

impl Inside {
    fn read(folder: &Path) -> Result<Self, DataError> {
        let failed = |e| io_error(folder, "list", e);
        let (mut folders, mut tables, mut other) = (Vec::new(), Vec::new(), None);
        for entry in fs::read_dir(folder).map_err(failed)? {
            let entry = entry.map_err(failed)?;
            let name = entry.file_name().to_string_lossy().into_owned();
            if is_litter(&name) {
                continue;
            }
            if entry.path().is_dir() {
                folders.push(name);
            } else if is_table(name.as_ref()) {
                tables.push(name);
            } else {
                other.get_or_insert(name);
            }
        }
        // Compressed files next to other data are archives of it.
        let is_plain = |name: &String| !content::is_compressed(name.as_ref());
        if !folders.is_empty() || tables.iter().any(is_plain) {
            tables.retain(is_plain);
        }
        folders.sort_unstable();
        tables.sort_unstable();
        Ok(Self {
            folders,
            tables,
            other,
        })
    }
}

impl Folder {
    /// Looks into a folder.
    pub(crate) fn find(folder: &Path) -> Result<Self, DataError> {
        Self::within(folder, Vec::new(), 0)
    }

    fn within(folder: &Path, mut notes: Vec<String>, depth: usize) -> Result<Self, DataError> {
        let pictures = |notes| Self {
            path: folder.to_owned(),
            parts: Vec::new(),
            notes,
        };
        if depth == DEPTH_MAX || METADATA.iter().any(|name| folder.join(name).is_file()) {
            return Ok(pictures(notes));
        }
        let inside = Inside::read(folder)?;
        if !inside.tables.is_empty() {
            let parts = parts(folder, inside.tables, &mut notes)?;
            return Ok(Self {
                path: folder.to_owned(),
                parts: parts.into_iter().map(|name| folder.join(name)).collect(),
                notes,
            });
        }
        if let Some(other) = inside.other.filter(|_| inside.folders.is_empty()) {
            return Err(DataError::options(folder, unlabelled(&other)));
        }
        if partitions::are_partitions(&inside.folders) {
            return Ok(Self {
                path: folder.to_owned(),
                parts: partitions::files(folder)?,
                notes,
            });
        }
        let set = chosen(&inside.folders);
        let next = match inside.folders.as_slice() {
            [only] => Some(only),
            folders => folders.iter().find(|name| set.is_some() && set_of(name) == set),
        };
        // Where nothing but pictures lies in it, its name is a label.
        let Some(next) = next.filter(|next| is_dataset(&folder.join(next))) else {
            return Ok(pictures(notes));
        };
        if let Some(set) = set.filter(|_| inside.folders.len() > 1) {
            notes.push(told(folder, &inside.folders, set));
        }
        Self::within(&folder.join(next), notes, depth + 1)
    }
}

/// Whether a folder has tables or further folders; links are not followed.
fn is_dataset(folder: &Path) -> bool {
    let inside = Inside::read(folder).ok().filter(|_| !folder.is_symlink());
    inside.is_some_and(|inside| !inside.tables.is_empty() || !inside.folders.is_empty())
}

/// Why a folder with this file and others alike is no dataset.
fn unlabelled(file: &str) -> String {
    if Path::new(file)
        .extension()
        .is_some_and(|ending| ending == "arrow")
        || file == "dataset_info.json"
    {
        return "this directory is in the internal format of Hugging Face datasets; load it with that library and save it as \
                Parquet (see docs/guides/converting.md)"
            .to_owned();
    }
    format!(
        "the directory has no table and no labels for its files, such as '{}'; put the images in one subdirectory per label, or \
         list them in a labels.csv with the columns file and label",
        shortened(file)
    )
}

/// The set that a file or folder belongs to by its name, such as `test-00000-of-00002.parquet`.
pub(crate) fn set_of(name: &str) -> Option<&'static str> {
    let name = name.to_lowercase();
    let word = name.split(|c: char| !c.is_ascii_alphabetic()).next()?;
    SETS.into_iter().find(|set| *set == word)
}

/// The set that is read, if names say which they belong to.
pub(crate) fn chosen(names: &[String]) -> Option<&'static str> {
    let sets: Option<Vec<&str>> = names.iter().map(|name| set_of(name)).collect();
    let sets = sets?;
    SETS.into_iter().find(|set| sets.contains(set))
}

/// What is told of sets of which one is read.
pub(crate) fn told(folder: &Path, names: &[String], chosen: &str) -> String {
    let other = names.iter().find(|name| set_of(name) != Some(chosen));
    let other = folder.join(other.map_or("", String::as_str));
    format!(
        "found {}, reading only {chosen}; to read another, pass its path: {}",
        listed(names),
        other.display()
    )
}

/// The files that are parts of one table.
fn parts(folder: &Path, mut names: Vec<String>, notes: &mut Vec<String>) -> Result<Vec<String>, DataError> {
    let are_alike = |names: &[String]| {
        let mut forms = names.iter().map(|name| form(name));
        let first = forms.next();
        forms.all(|form| Some(form) == first)
    };
    if !are_alike(&names)
        && let Some(set) = chosen(&names)
    {
        notes.push(told(folder, &names, set));
        names.retain(|name| set_of(name) == Some(set));
    }
    if !are_alike(&names) {
        let first = folder.join(names.first().map_or("", String::as_str));
        let detail = format!(
            "the directory contains several tables, {}; pass one of them, such as {}",
            listed(&names),
            first.display()
        );
        return Err(DataError::options(folder, detail));
    }
    if names.len() > PARTS_MAX {
        let (path, what, limit) = (folder.to_owned(), "table shards", PARTS_MAX as u64);
        return Err(DataError::TooMany { path, what, limit });
    }
    if names.len() > 1 {
        notes.push(format!(
            "{} files are read as one table: {}",
            names.len(),
            listed(&names)
        ));
    }
    Ok(names)
}

/// What the names of a table's parts share: what stands before their number, and the ending.
fn form(name: &str) -> (&str, &str) {
    let (stem, ending) = name.rsplit_once('.').unwrap_or((name, ""));
    (
        stem.split(|c: char| c.is_ascii_digit()).next().unwrap_or(stem),
        ending,
    )
}

pub(crate) fn listed(names: &[String]) -> String {
    let more = if names.len() > NAMED_MAX { ", …" } else { "" };
    let names: Vec<String> = names.iter().take(NAMED_MAX).map(|name| shortened(name)).collect();
    names.join(", ") + more
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What is read of a folder with these empty files: where, how many parts, and what is told.
    fn found(files: &[&str]) -> Result<(String, usize, String), String> {
        let dir = tempfile::tempdir().unwrap();
        for file in files {
            let path = dir.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, "").unwrap();
        }
        let folder = Folder::find(dir.path()).map_err(|error| error.to_string())?;
        let inside = folder
            .path
            .strip_prefix(dir.path())
            .unwrap()
            .display()
            .to_string();
        Ok((inside, folder.parts.len(), folder.notes.join("; ")))
    }

    #[test]
    fn parts_of_one_table_are_told_from_several_tables() {
        let spark = [
            "_SUCCESS",
            "._SUCCESS.crc",
            ".part-00000-1a.csv.crc",
            "part-00000-1a-c000.csv",
            "part-00001-2b-c000.csv",
        ];
        let (_, parts, notes) = found(&spark).unwrap();
        assert!(
            parts == 2 && notes.starts_with("2 files are read as one table"),
            "{notes}"
        );
        assert_eq!(found(&["part-0.parquet", "Thumbs.db", "~$x.csv"]).unwrap().1, 1);
        let several = found(&["customers.csv", "loans.csv"]).unwrap_err();
        assert!(
            several.contains("customers.csv, loans.csv; pass one of them"),
            "{several}"
        );
        assert!(found(&["loans.csv", "loans (1).csv"]).is_err());
        assert_eq!(
            found(&["year=2025/part-0.parquet", "year=2026/part-0.parquet"])
                .unwrap()
                .1,
            2
        );
        assert_eq!(found(&["part-0.csv.gz", "part-1.csv.gz"]).unwrap().1, 2);
        for (other, problem) in [
            ("site=a/0.parquet", "partition keys differ"),
            ("year=2/000000_0", "expected a .parquet"),
            ("_delta_log/0.json", "deleted rows"),
        ] {
            let error = found(&["year=1/0.parquet", other]).unwrap_err();
            assert!(error.contains(problem), "{error}");
        }
    }

    #[test]
    fn of_sets_the_one_for_tests_is_read() {
        let hub = [
            "README.md",
            "data/train-00000-of-00001.parquet",
            "data/test-00000-of-00002.parquet",
            "data/test-00001-of-00002.parquet",
        ];
        let (folder, parts, notes) = found(&hub).unwrap();
        assert_eq!((folder.as_str(), parts), ("data", 2));
        assert!(
            notes.contains("reading only test") && notes.contains("data/train-"),
            "{notes}"
        );
        let photos = [
            "train/cat/a.png",
            "train/dog/b.png",
            "val/cat/c.png",
            "__MACOSX/x/y",
        ];
        let (folder, parts, notes) = found(&photos).unwrap();
        assert_eq!((folder.as_str(), parts), ("val", 0));
        assert!(notes.contains("reading only val"), "{notes}");
    }

    #[test]
    fn folders_with_pictures_are_labels_whatever_they_are_called() {
        for files in [
            &["train/a.png", "test/b.png"][..],
            &["cat/a.png"],
            &["cat/a.png", "dog/b.png"],
        ] {
            assert_eq!(
                found(files).unwrap(),
                (String::new(), 0, String::new()),
                "{files:?}"
            );
        }
        assert_eq!(
            found(&["photos/cat/a.png", "photos/dog/b.png"]).unwrap().0,
            "photos"
        );
    }
}
