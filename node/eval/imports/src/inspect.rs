//! Logs of Inspect: `.eval`, which is a ZIP file with a summary of every sample, and the same as JSON.
//!
//! The messages of the samples are not read.

use std::path::Path;

use serde::Deserialize;
use serde_json::Value;

use crate::error::ScoresError;
use crate::format::Format;
use crate::json;
use crate::metric::Wanted;
use crate::run::FileRuns;

mod archive;
mod epochs;
mod reducer;
mod summary;

use archive::Archive;
use epochs::{Log, Reduction};
use summary::Summary;

pub(crate) use archive::is_log;

/// The part of a `.eval` file with the reduced scores of the samples.
const REDUCTIONS: &str = "reductions.json";

/// What a log is about.
#[derive(Debug, Deserialize)]
struct Header {
    status: Option<String>,
    eval: Eval,
    /// Inspect's own totals.
    #[serde(default)]
    results: Value,
}

#[derive(Debug, Deserialize)]
struct Eval {
    #[serde(default)]
    task: String,
    model: String,
    #[serde(default)]
    created: String,
    #[serde(default)]
    config: Config,
}

#[derive(Debug, Default, Deserialize)]
struct Config {
    epochs_reducer: Option<Vec<String>>,
}

/// A log as JSON.
#[derive(Deserialize)]
struct JsonLog<'a> {
    #[serde(flatten)]
    header: Header,
    #[serde(borrow, default)]
    samples: Option<Vec<Summary<'a>>>,
    #[serde(borrow, default)]
    reductions: Option<Vec<Reduction<'a>>>,
}

/// Reads a `.eval` file. One that was not finished has its parts in a journal.
pub(crate) fn read<'o>(path: &Path, wanted: impl Into<Wanted<'o>>) -> Result<FileRuns, ScoresError> {
    let wanted = wanted.into();
    let mut archive = Archive::open(path)?;
    let header = archive.header();
    let text = archive.part(header)?;
    let header: Header = json::read(&text, &mut Vec::new()).map_err(fault(path, header))?;
    let mut samples = Vec::new();
    for part in archive.summaries() {
        let (text, mut mended) = (archive.part(&part)?, Vec::new());
        let summaries: Vec<Summary<'_>> = json::read(&text, &mut mended).map_err(fault(path, &part))?;
        samples.extend(summaries.into_iter().map(Summary::into_sample));
    }
    let (mut text, mut mended) = (b"[]".to_vec(), Vec::new());
    if archive.has(REDUCTIONS) {
        text = archive.part(REDUCTIONS)?;
    }
    let reductions = json::read(&text, &mut mended).map_err(fault(path, REDUCTIONS))?;
    Log {
        path,
        header,
        samples,
        reductions,
    }
    .into_runs(wanted)
}

/// Reads a log that is JSON.
pub(crate) fn read_json<'o>(path: &Path, wanted: impl Into<Wanted<'o>>) -> Result<FileRuns, ScoresError> {
    let wanted = wanted.into();
    let text = fieldmark_node_data::read_text_file(path).map_err(ScoresError::io(path))?;
    let mut mended = Vec::new();
    let log: JsonLog<'_> = json::read(text.as_bytes(), &mut mended).map_err(fault(path, "the log"))?;
    Log {
        path,
        header: log.header,
        samples: log
            .samples
            .into_iter()
            .flatten()
            .map(Summary::into_sample)
            .collect(),
        reductions: log.reductions.unwrap_or_default(),
    }
    .into_runs(wanted)
}

fn fault<'a>(path: &'a Path, place: &'a str) -> impl FnOnce(serde_json::Error) -> ScoresError + 'a {
    move |source| ScoresError::Json {
        path: path.to_owned(),
        place: place.to_owned(),
        format: Format::Inspect,
        source,
    }
}

#[cfg(test)]
mod tests;
