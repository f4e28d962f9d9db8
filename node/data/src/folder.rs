//! What a folder holds: pictures, or the parts of one table; of sets for training and tests, which one is read.

use std::fs;
use std::path::{Path, PathBuf};

use crate::content;
use crate::error::{DataError, io_error, shortened};
use crate::images::METADATA;
use crate::raw::is_json;
use crate::{foreign, partitions, table_formats};

/// Endings of files that hold tables.
const TABLES: [&str; 6] = ["csv", "tsv", "tab", "parquet", "pq", "npz"];
/// Names of sets, the first of which that is there is read: models are compared on what none was trained with.
pub(crate) const SETS: [&str; 9] = [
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
pub(crate) const PARTS_MAX: usize = 1_000_000;
/// Deepest folder that is looked into.
const DEPTH_MAX: usize = 16;
/// Files that an error names.
const NAMED_MAX: usize = 5;

/// What a folder holds.
#[derive(Debug)]
pub(crate) struct Folder {
    /// Where that is: the folder, or one in it.
    pub(crate) path: PathBuf,
    /// The parts of a table, sorted; none: the folder holds pictures.
    pub(crate) parts: Vec<PathBuf>,
    /// The columns that a table format declares, in their order. A part may lack any of them.
    pub(crate) schema: Vec<String>,
    /// Those of them that it declares as numbers.
    pub(crate) numeric: Vec<String>,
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

/// Whether a path is a JSON file: by its extension or, if its name is only a number, as Label Studio's storage writes it, by its start.
pub(crate) fn is_json_part(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().as_encoded_bytes();
    let is_object = || {
        let start = content::Content::open(path).and_then(|content| content.start(1));
        start.is_ok_and(|start| start == b"{")
    };
    match name.iter().all(u8::is_ascii_digit) {
        true => path.is_file() && is_object(),
        false => is_json(path) && path.is_file(),
    }
}

/// The names in a folder that may hold data, sorted.
struct Inside {
    folders: Vec<String>,
    tables: Vec<String>,
    /// One of the files that are no tables.
    other: Option<String>,
    /// Whether JSON files are among those. Beside other data they are not parts of a table, but describe it.
    has_json: bool,
    /// One of them that is named like a part of the tables.
    json_part: Option<String>,
}

impl Inside {
    fn read(folder: &Path) -> Result<Self, DataError> {
        let failed = |e| io_error(folder, "list", e);
        let (mut folders, mut tables, mut other) = (Vec::new(), Vec::new(), None);
        let (mut json, mut has_other_data) = (Vec::new(), false);
        for entry in fs::read_dir(folder).map_err(failed)? {
            let entry = entry.map_err(failed)?;
            let name = entry.file_name().to_string_lossy().into_owned();
            if is_litter(&name) {
                continue;
            }
            let is_json_part = name != "dataset_info.json" && is_json_part(&entry.path());
            if !partitions::is_companion(&name) {
                has_other_data |= !is_json_part;
                json.extend(is_json_part.then(|| name.clone()));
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
        let plain = tables.iter().filter(|name| is_plain(name)).min().cloned();
        if !folders.is_empty() || plain.is_some() {
            // Log rotation compresses only the older parts.
            tables.retain(|name| is_plain(name) || plain.as_deref().map(form) == Some(form(name)));
        }
        let has_json = !json.is_empty();
        let json_part = json
            .iter()
            .filter(|name| is_part_of(name, &tables))
            .min()
            .cloned();
        if !has_other_data && has_json {
            tables = json;
        }
        tables.retain(|name| !partitions::is_archive(&folder.join(name)));
        folders.sort_unstable();
        tables.sort_unstable();
        Ok(Self {
            folders,
            tables,
            other,
            has_json,
            json_part,
        })
    }
}

impl Folder {
    /// Looks into a folder.
    pub(crate) fn find(folder: &Path) -> Result<Self, DataError> {
        Self::within(folder, Vec::new(), 0)
    }

    /// A table whose parts are all the files that are there.
    fn plain(folder: &Path, parts: Vec<PathBuf>, mut notes: Vec<String>) -> Result<Self, DataError> {
        notes.extend(table_formats::check_parts(folder, &parts)?);
        Ok(Self {
            path: folder.to_owned(),
            parts,
            schema: Vec::new(),
            numeric: Vec::new(),
            notes,
        })
    }

    fn delta(folder: &Path, version: table_formats::Version, mut notes: Vec<String>) -> Self {
        notes.push(format!(
            "reading the latest version of a Delta Lake table (files: {})",
            version.files.len()
        ));
        Self {
            path: folder.to_owned(),
            parts: version.files,
            schema: version.columns,
            numeric: version.numeric,
            notes,
        }
    }

    fn within(folder: &Path, mut notes: Vec<String>, depth: usize) -> Result<Self, DataError> {
        if let Some(version) = table_formats::current_files(folder)? {
            return Ok(Self::delta(folder, version, notes));
        }
        let pictures = |notes| Self {
            path: folder.to_owned(),
            parts: Vec::new(),
            schema: Vec::new(),
            numeric: Vec::new(),
            notes,
        };
        if depth == DEPTH_MAX || METADATA.iter().any(|name| folder.join(name).is_file()) {
            return Ok(pictures(notes));
        }
        let inside = Inside::read(folder)?;
        if let Some(part) = &inside.json_part {
            let detail = format!(
                "{} is named like the other parts of this table, but is JSON; convert all parts to one format, or move it away",
                shortened(part)
            );
            return Err(DataError::options(folder, detail));
        }
        if inside.tables.iter().all(|name| is_json(name.as_ref())) {
            foreign::refuse(folder)?;
        }
        if !inside.tables.is_empty() {
            let parts = parts(folder, inside.tables, &mut notes)?;
            return Self::plain(
                folder,
                parts.into_iter().map(|name| folder.join(name)).collect(),
                notes,
            );
        }
        if let Some(other) = inside.other.filter(|_| inside.folders.is_empty()) {
            let json = "; JSON files are read as one table only if the directory has no other files";
            let detail = unlabelled(&other) + if inside.has_json { json } else { "" };
            return Err(DataError::options(folder, detail));
        }
        if partitions::are_partitions(&inside.folders) {
            return Self::plain(folder, partitions::files(folder)?, notes);
        }
        let set = chosen(&inside.folders);
        if (inside.folders.len() > 1 || inside.has_json)
            && let Some(parts) = partitions::tree(folder)?
        {
            notes.push(format!(
                "{} files are read as one table, from the subdirectories {}",
                parts.len(),
                listed(&inside.folders)
            ));
            return Self::plain(folder, parts, notes);
        }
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
                Parquet (see docs/reference/conversion.md)"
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
        // Loggers name JSON parts after requests or hosts.
        let is_logged = |name: &String| is_json(name.as_ref()) && set_of(name).is_none();
        forms.all(|form| Some(form) == first) || names.iter().all(is_logged)
    };
    let is_filled = |name: &String| !folder.join(name).metadata().is_ok_and(|about| about.len() == 0);
    if !are_alike(&names) && chosen(&names).is_none() && names.iter().any(is_filled) {
        names.retain(is_filled);
    }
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
    let name = name.strip_suffix(".gz").unwrap_or(name);
    let (stem, ending) = name.rsplit_once('.').unwrap_or((name, ""));
    (
        stem.split(|c: char| c.is_ascii_digit()).next().unwrap_or(stem),
        ending,
    )
}

/// Whether a file continues the numbering of some tables. One with a table's own name describes it.
fn is_part_of(name: &str, tables: &[String]) -> bool {
    let is_numbered = |name: &str| name.contains(|c: char| c.is_ascii_digit());
    let is_alike = |table: &String| is_numbered(table) && form(table).0 == form(name).0;
    let is_described = |table: &String| {
        let rest = table.split('.').next().and_then(|stem| name.strip_prefix(stem));
        rest.is_some_and(|rest| !rest.starts_with(|c: char| c.is_ascii_digit()))
    };
    is_numbered(name) && tables.iter().any(is_alike) && !tables.iter().any(is_described)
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
        assert!(found(&["part-0.csv", "part-1.json"]).is_err());
        assert!(found(&["part-0.csv", "part-0_metadata.json", "stats.json"]).is_ok());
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
            ("_delta_log/0.json", "Delta Lake"),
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
