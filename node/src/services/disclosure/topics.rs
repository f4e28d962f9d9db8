//! The guard for topics, whose names and centroids are signed into a task without noise.
//!
//! Their examples are read without a node, and may be registered later. What identifies them is therefore stored under the centroids,
//! and compared when a task with those is signed, also from a file.

use std::fs;
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::path::{Path, PathBuf};

use fieldmark_fl::budget::{CellSketch, RecordSketch};
use fieldmark_node_core::privacy::datasets;
use fieldmark_protocol::machine::Read;
use fieldmark_protocol::task::{ConditionFamily, Task, Topics};

use super::{Fingerprint, Probe, keep, open_table, record_as, source_of, stored};
use crate::home::Home;
use crate::services::failure::Failure;

/// What is stored of the examples: their path, their rows if they are a dataset, and their texts.
const PATH: &str = "path";
const ROWS: &str = "rows";
const TEXTS: &str = "texts";

/// Stores what identifies the examples at `path`, from which `topics` were made. `texts` are those that were used, if any.
///
/// # Errors
/// The fingerprint cannot be written.
pub fn record_topics(home: &Home, topics: &Topics, path: &Path, texts: &[String]) -> anyhow::Result<()> {
    keep(
        home,
        &key(topics, PATH),
        path.canonicalize()?.as_os_str().as_bytes(),
    )?;
    if let Ok(rows) = open_table(path) {
        record_as(&rows, &key(topics, ROWS), Some(home))?;
    }
    let mut probe = Probe::default();
    for text in texts {
        probe.add_cells(std::iter::once(("text", text.trim())), &home.dataset_secret);
    }
    let fingerprint = Fingerprint {
        version: String::new(),
        records: hex::encode(RecordSketch::default().encode()),
        cells: hex::encode(CellSketch::default().encode()),
        probe,
    };
    keep(home, &key(topics, TEXTS), &serde_json::to_vec(&fingerprint)?)
}

/// Refuses a task whose topics were made from registered records.
pub(in crate::services) fn check_topics(store: &dyn Read, home: &Home, task: &Task) -> Result<(), Failure> {
    let refusal = |origin: String| {
        Failure::refused(format!(
            "the topics were made from {origin}, and their names and centroids would be published without noise. Use public or \
             invented examples or, if they may be disclosed, pass --allow-private-data; a challenge file takes `allow_private_data = true`"
        ))
    };
    let private = |source: String| refusal(format!("records of the private data source '{source}'"));
    for family in &task.statistics.extra.conditions.families {
        let ConditionFamily::Topics(topics) = family else {
            continue;
        };
        if let Ok(path) = fs::read(stored(home, &key(topics, PATH))) {
            let path = PathBuf::from(std::ffi::OsString::from_vec(path));
            let overlaps = |own: PathBuf| path.starts_with(&own) || own.starts_with(&path) && own.is_dir();
            let mut all = datasets::datasets(store)?.into_iter();
            if let Some(data) = all.find(|data| Path::new(&data.path).canonicalize().is_ok_and(overlaps)) {
                return Err(private(data.source));
            }
        }
        for path in [ROWS, TEXTS].map(|part| stored(home, &key(topics, part))) {
            let unreadable = refusal(format!(
                "examples whose fingerprint {} is unreadable",
                path.display()
            ));
            if let Some(source) = source_of(store, home, &path, unreadable)? {
                return Err(private(source));
            }
        }
    }
    Ok(())
}

/// The names are left out, because their owner may edit them.
fn key(topics: &Topics, part: &str) -> Vec<u8> {
    let centroids = topics
        .centroids
        .iter()
        .flatten()
        .map(|value| value.cast_unsigned());
    part.bytes().chain(centroids).collect()
}
