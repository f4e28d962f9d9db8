//! The current files of a Delta Lake table, found by replaying its JSON commits ("Action Reconciliation" in
//! `https://github.com/delta-io/delta/blob/master/PROTOCOL.md`). If early commits have been cleaned up, the replay starts
//! at the newest complete checkpoint.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{BufReader, Read as _};
use std::path::{Component, Path, PathBuf};

use percent_encoding::percent_decode_str;
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::{COMMIT_BYTES_MAX, Version, names};
use crate::error::{DataError, io_error, shortened};
use crate::folder::PARTS_MAX;
use crate::{parquet_file, partitions};

pub(super) const LOG: &str = "_delta_log";
/// The newest version of the reader protocol that is known.
const READER_VERSION_MAX: u32 = 3;
/// Reader features that change no row, or whose use is checked where it occurs.
const FEATURES: [&str; 6] = [
    "columnMapping",
    "deletionVectors",
    "timestampNtz",
    "v2Checkpoint",
    "vacuumProtocolCheck",
    "variantType",
];
/// What an [`Action`] needs of a checkpoint in Parquet.
const CHECKPOINT_FIELDS: [&str; 8] = [
    "add.path",
    "add.partitionValues",
    "add.deletionVector",
    "metaData.configuration",
    "metaData.schemaString",
    "protocol.minReaderVersion",
    "protocol.readerFeatures",
    "sidecar.path",
];

/// A line of a commit, or a row of a checkpoint. Other actions do not concern readers.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Action {
    add: Option<DataFile>,
    remove: Option<DataFile>,
    protocol: Option<Protocol>,
    meta_data: Option<Metadata>,
    /// A file with further rows of a checkpoint.
    sidecar: Option<DataFile>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct DataFile {
    /// A URI.
    path: String,
    partition_values: Option<BTreeMap<String, Option<String>>>,
    deletion_vector: Option<IgnoredAny>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Protocol {
    min_reader_version: u32,
    reader_features: Option<Vec<String>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Metadata {
    configuration: Option<BTreeMap<String, Option<String>>>,
    /// A [`Schema`] as JSON.
    schema_string: Option<String>,
}

#[derive(Deserialize)]
struct Schema {
    fields: Vec<Field>,
}

#[derive(Deserialize)]
struct Field {
    name: String,
    /// The name of a primitive type, or an object for a nested one.
    #[serde(default, rename = "type")]
    kind: serde_json::Value,
}

impl Field {
    fn is_numeric(&self) -> bool {
        let kind = self.kind.as_str().unwrap_or_default();
        ["byte", "short", "integer", "long", "float", "double", "boolean"].contains(&kind)
            || kind.starts_with("decimal")
    }
}

#[derive(Default)]
struct Snapshot {
    files: BTreeMap<PathBuf, DataFile>,
    protocol: Option<Protocol>,
    metadata: Option<Metadata>,
}

/// The latest version, with files that are relative to `root`.
pub(super) fn latest(root: &Path) -> Result<Version, DataError> {
    let log = root.join(LOG);
    let entries = BTreeSet::from_iter(names(&log));
    // Checkpoints count, so that a commit which is missing before one is noticed.
    let last = entries
        .iter()
        .rev()
        .find_map(|name| version_of(name))
        .unwrap_or(0);
    let commit_name = |version: u64| format!("{version:020}.json");
    let mut versions = 0..=last;
    let mut snapshot = Snapshot::default();
    if let Some(missing) = (0..=last).rfind(|version| !entries.contains(&commit_name(*version))) {
        let newest = entries
            .iter()
            .rev()
            .find_map(|name| Checkpoint::starting_with(name, &entries));
        let Some(checkpoint) = newest.filter(|checkpoint| checkpoint.version >= missing) else {
            let problem =
                format!("lacks the commit of version {missing}, and no complete checkpoint covers it");
            return Err(refusal(root, &problem));
        };
        for part in &checkpoint.parts {
            for sidecar in snapshot.restore(root, &log.join(part))? {
                snapshot.restore(root, &sidecar)?;
            }
        }
        versions = checkpoint.version..=last;
        // The checkpoint includes the commit of its own version.
        versions.next();
    }
    for version in versions {
        let commit = log.join(commit_name(version));
        let file = File::open(&commit).map_err(|error| io_error(&commit, "open", error))?;
        snapshot.apply(file).map_err(|error| {
            refusal(
                root,
                &format!("has an invalid commit in version {version} ({error})"),
            )
        })?;
        if snapshot.files.len() > PARTS_MAX {
            return Err(refusal(root, &format!("has had more than {PARTS_MAX} files")));
        }
    }
    match snapshot.problem() {
        Some(problem) => Err(refusal(root, &problem)),
        None => Ok(snapshot.version()),
    }
}

/// `problem` continues the sentence "this Delta Lake table …".
pub(super) fn refusal(root: &Path, problem: &str) -> DataError {
    let detail = format!(
        "this Delta Lake table {problem}; export its current rows:\n  \
         spark.read.format(\"delta\").load(TABLE).write.parquet(\"export\")\n\
         or in DuckDB:\n  COPY (FROM delta_scan('TABLE')) TO 'export.parquet'"
    );
    DataError::options(root, detail)
}

/// The version of a commit or a checkpoint, by the name of its file.
fn version_of(name: &str) -> Option<u64> {
    let (version, rest) = name.split_once('.')?;
    let is_version = version.len() == 20 && (rest == "json" || rest.starts_with("checkpoint."));
    version.parse().ok().filter(|_| is_version)
}

fn actions(file: File) -> impl Iterator<Item = serde_json::Result<Action>> {
    serde_json::Deserializer::from_reader(BufReader::new(file.take(COMMIT_BYTES_MAX))).into_iter()
}

/// A classic, UUID-named or multi-part checkpoint.
struct Checkpoint {
    version: u64,
    /// The names of its files.
    parts: Vec<String>,
}

impl Checkpoint {
    /// The checkpoint whose first file has this name, unless a part is missing among the log's `entries`.
    fn starting_with(name: &str, entries: &BTreeSet<String>) -> Option<Self> {
        let version = version_of(name)?;
        let parts = match Vec::from_iter(name.split('.').skip(2)).as_slice() {
            ["parquet"] | [_, "json" | "parquet"] => vec![name.to_owned()],
            ["0000000001", count, "parquet"] => {
                let part = |part: u64| {
                    entries
                        .get(&format!("{version:020}.checkpoint.{part:010}.{count}.parquet"))
                        .cloned()
                };
                (1..=count.parse::<u64>().ok()?)
                    .map(part)
                    .collect::<Option<_>>()?
            }
            _ => return None,
        };
        Some(Self { version, parts })
    }
}

impl Snapshot {
    /// Adds one file of a checkpoint, and returns its sidecars. Its `remove` actions are only tombstones.
    fn restore(&mut self, root: &Path, file: &Path) -> Result<BTreeSet<PathBuf>, DataError> {
        let mut sidecars = BTreeSet::new();
        let mut take = |action: serde_json::Result<Action>| -> Result<(), DataError> {
            let action =
                action.map_err(|error| refusal(root, &format!("has an invalid checkpoint ({error})")))?;
            self.files
                .extend(action.add.map(|added| (added.location(), added)));
            self.protocol = action.protocol.or(self.protocol.take());
            self.metadata = action.meta_data.or(self.metadata.take());
            if let Some(location) = action.sidecar.as_ref().map(DataFile::location) {
                // Sidecars are always in this directory, even if their URI is absolute.
                sidecars.insert(
                    root.join(LOG)
                        .join("_sidecars")
                        .join(location.file_name().unwrap_or_default()),
                );
            }
            if self.files.len().max(sidecars.len()) > PARTS_MAX {
                return Err(refusal(root, &format!("has had more than {PARTS_MAX} files")));
            }
            Ok(())
        };
        if crate::raw::is_json(file) {
            actions(File::open(file).map_err(|error| io_error(file, "open", error))?).try_for_each(take)?;
        } else {
            parquet_file::visit_structs(file, &CHECKPOINT_FIELDS, &mut |row| {
                take(serde_json::from_value(row))
            })?;
        }
        Ok(sidecars)
    }

    fn apply(&mut self, commit: File) -> serde_json::Result<()> {
        let mut added = Vec::new();
        for action in actions(commit) {
            let action = action?;
            if let Some(removed) = action.remove {
                self.files.remove(&removed.location());
            }
            added.extend(action.add);
            self.protocol = action.protocol.or(self.protocol.take());
            self.metadata = action.meta_data.or(self.metadata.take());
        }
        // A commit that changes a deletion vector removes and adds the same path, in any order.
        self.files
            .extend(added.into_iter().map(|file| (file.location(), file)));
        Ok(())
    }

    fn version(self) -> Version {
        let text = self.metadata.and_then(|metadata| metadata.schema_string);
        let schema = text.and_then(|text| serde_json::from_str::<Schema>(&text).ok());
        let fields = schema.map(|schema| schema.fields).unwrap_or_default();
        let name = |field: &Field| field.name.trim().to_owned();
        Version {
            files: self.files.into_keys().collect(),
            columns: fields.iter().map(name).collect(),
            numeric: fields
                .iter()
                .filter(|field| field.is_numeric())
                .map(name)
                .collect(),
        }
    }

    /// Why its rows are not simply those of its files.
    fn problem(&self) -> Option<String> {
        let (Some(protocol), Some(metadata)) = (&self.protocol, &self.metadata) else {
            return Some("has a log without a protocol or metadata".to_owned());
        };
        let mut features = protocol.reader_features.iter().flatten();
        let mapping = (metadata.configuration.as_ref())
            .and_then(|configuration| configuration.get("delta.columnMapping.mode")?.as_deref());
        if protocol.min_reader_version > READER_VERSION_MAX {
            Some(format!(
                "requires reader version {}, which is not supported",
                protocol.min_reader_version
            ))
        } else if let Some(feature) = features.find(|feature| !FEATURES.contains(&feature.as_str())) {
            Some(format!(
                "requires the reader feature '{}', which is not supported",
                shortened(feature)
            ))
        } else if mapping.is_some_and(|mode| !mode.eq_ignore_ascii_case("none")) {
            Some("uses column mapping, which is not supported".to_owned())
        } else {
            let mut files = self.files.iter();
            files.find_map(|(location, file)| file.problem(location).map(str::to_owned))
        }
    }
}

impl DataFile {
    fn location(&self) -> PathBuf {
        percent_decode_str(&self.path)
            .decode_utf8_lossy()
            .into_owned()
            .into()
    }

    fn problem(&self, location: &Path) -> Option<&'static str> {
        let stated = self.partition_values.iter().flatten();
        let stated = stated.map(|(key, value)| (key.clone(), value.clone().unwrap_or_default()));
        let is_inside = location
            .components()
            .all(|part| matches!(part, Component::Normal(_)));
        if self.deletion_vector.is_some() {
            Some("marks deleted rows with deletion vectors, which are not supported")
        } else if !is_inside || self.path.contains(":/") {
            Some("refers to files outside its directory, as a shallow clone does")
        } else if BTreeMap::from_iter(stated)
            != BTreeMap::from_iter(partitions::values(Path::new(""), location))
        {
            // The reader of parts takes the values from the path.
            Some("has partition values that differ from the names of its directories")
        } else {
            None
        }
    }
}
