//! Fingerprints of the rows that a base head was fitted on, by which publishing recognises private data.
//!
//! `campaign plan` needs no node, and the rows may be registered later, so they are compared when the head is published. The
//! fingerprint is stored twice: as a hidden file of the package, which follows it to other machines but is not part of a
//! release, and in the data directory under the hash of the head, which also covers repackaged and compressed copies.
//! That of the sample behind a data contract is stored in the data directory, under its campaign's name and under its columns,
//! so that either may change.

use std::fs;
use std::io::{ErrorKind, Write as _};
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use fieldmark_api::campaigns::CampaignSpec;
use fieldmark_fl::budget::{CellSketch, RecordSketch};
use fieldmark_fl::head::Head;
use fieldmark_node_core::io::DatasetSketch;
use fieldmark_node_core::privacy::datasets;
use fieldmark_node_data::{DatasetFile, open_with};
use fieldmark_package::Package;
use fieldmark_package::head::{self, FINGERPRINT_FILE};
use fieldmark_protocol::machine::Read;
use fieldmark_protocol::manifest::HEAD_FILE;
use serde::{Deserialize, Serialize};

use crate::home::Home;
use crate::services::failure::Failure;

/// The directory of fingerprints in the data directory.
const DIRECTORY: &str = "heads";

/// The hash of a file and its [`DatasetSketch`], in hex.
#[derive(Serialize, Deserialize)]
struct Fingerprint {
    version: String,
    records: String,
    cells: String,
}

/// Returns the fingerprint of the `rows` that `head` was fitted on, and stores it in `home`.
///
/// # Errors
/// The rows can no longer be read, or the fingerprint cannot be written.
pub fn record(rows: &DatasetFile, head: &Head, home: Option<&Home>) -> anyhow::Result<Vec<u8>> {
    record_as(rows, &head::encode(head), home)
}

/// Stores the fingerprint of the `rows` that a campaign's data contract was inferred from.
pub(super) fn record_contract(
    rows: &DatasetFile,
    spec: &CampaignSpec,
    are_columns_inferred: bool,
    home: Option<&Home>,
) -> anyhow::Result<()> {
    if are_columns_inferred {
        record_as(rows, columns_key(spec).as_bytes(), home)?;
    }
    record_as(rows, spec.name.as_bytes(), home).map(drop)
}

/// What a sample determines of a contract's columns.
fn columns_key(spec: &CampaignSpec) -> String {
    let values = spec
        .column
        .iter()
        .map(|it| (&it.name, it.min, it.max, &it.edges, &it.categories));
    serde_json::json!(Vec::from_iter(values)).to_string()
}

fn record_as(rows: &DatasetFile, key: &[u8], home: Option<&Home>) -> anyhow::Result<Vec<u8>> {
    let file = rows
        .again()
        .map_or_else(|| open_with(rows.path(), rows.reading()), Ok)?;
    let sketch = crate::datasets::sketch::of(file, &home.map_or([0; 32], |home| home.dataset_secret))?;
    // Without the node's secret, hashes of single values could be inverted, and would match nothing.
    let cells = if home.is_some() {
        sketch.cells
    } else {
        CellSketch::default()
    };
    let bytes = serde_json::to_vec(&Fingerprint {
        version: rows.summary().version.clone(),
        records: hex::encode(sketch.records.encode()),
        cells: hex::encode(cells.encode()),
    })?;
    if let Some(home) = home {
        let directory = home.path().join(DIRECTORY);
        let write = || {
            fs::create_dir_all(&directory)?;
            let mut file = tempfile::NamedTempFile::new_in(&directory)?;
            file.write_all(&bytes)?;
            file.persist(stored(home, key))?.sync_all()
        };
        write().with_context(|| format!("{}: cannot write to the directory", directory.display()))?;
    }
    Ok(bytes)
}

/// Refuses a package whose head was fitted without noise on private records: refitted, or planned on a registered source.
pub(crate) fn check_publishable(store: &dyn Read, home: &Home, package: &Package) -> Result<(), Failure> {
    if let Some(message) = package.private_data_refusal() {
        return Err(Failure::refused(message));
    }
    if package.manifest().head.is_none() {
        return Ok(());
    }
    let refusal = |problem: String| {
        Failure::refused(format!(
            "{}: {problem}. A release cannot be deleted. Plan the campaign again on public rows, or, if the records may be \
             disclosed, pass --allow-private-data",
            package.title()
        ))
    };
    let head = head::read(&package.folder().join(HEAD_FILE))?;
    for path in [
        package.folder().join(FINGERPRINT_FILE),
        stored(home, &head::encode(&head)),
    ] {
        let unreadable = format!(
            "{} is unreadable, so the head may have been fitted on private records",
            path.display()
        );
        if let Some(source) = source_of(store, &path, refusal(unreadable))? {
            return Err(refusal(format!(
                "its head was fitted without noise on records of the private data source '{source}', so anyone who has the \
                 package can learn about them"
            )));
        }
    }
    Ok(())
}

/// Refuses a table campaign whose data contract was inferred from a registered source.
pub(crate) fn check_contract(store: &dyn Read, home: &Home, spec: &CampaignSpec) -> Result<(), Failure> {
    let campaign = &spec.name;
    let refusal = |origin: String| {
        Failure::refused(format!(
            "the data contract of '{campaign}' was inferred from {origin}, and its ranges and categories would be published \
             without noise. Plan the campaign again on public rows, or, if the contract may be disclosed, pass --allow-private-data"
        ))
    };
    for path in [campaign, &columns_key(spec)].map(|key| stored(home, key.as_bytes())) {
        let unreadable = refusal(format!("rows whose fingerprint {} is unreadable", path.display()));
        if let Some(source) = source_of(store, &path, unreadable)? {
            return Err(refusal(format!("the private data source '{source}'")));
        }
    }
    Ok(())
}

/// The registered source that has the rows of the fingerprint at `path`, if both exist.
fn source_of(store: &dyn Read, path: &Path, unreadable: Failure) -> Result<Option<String>, Failure> {
    let (version, sketch) = match fs::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        bytes => bytes.ok().and_then(|bytes| decode(&bytes)).ok_or(unreadable)?,
    };
    let same = datasets::datasets(store)?
        .into_iter()
        .find(|dataset| dataset.version == version);
    Ok(same
        .map(|dataset| dataset.source)
        .or(datasets::overlapping_source(store, &sketch)?))
}

fn stored(home: &Home, key: &[u8]) -> PathBuf {
    home.path()
        .join(DIRECTORY)
        .join(format!("{}.json", blake3::hash(key)))
}

fn decode(bytes: &[u8]) -> Option<(String, DatasetSketch)> {
    let fingerprint: Fingerprint = serde_json::from_slice(bytes).ok()?;
    let sketch = DatasetSketch {
        persons: RecordSketch::default(),
        records: RecordSketch::decode(&hex::decode(fingerprint.records).ok()?).ok()?,
        cells: CellSketch::decode(&hex::decode(fingerprint.cells).ok()?).ok()?,
    };
    Some((fingerprint.version, sketch))
}
