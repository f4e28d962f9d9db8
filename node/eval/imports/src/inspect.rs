//! Logs of Inspect: `.eval`, which is a ZIP file with a summary of every sample, and the same as JSON.
//!
//! The messages of the samples are not read.

use std::fs;
use std::path::Path;

use serde::Deserialize;

use crate::error::ScoresError;
use crate::format::Format;
use crate::json;
use crate::run::{FileRuns, Run};

mod archive;
mod summary;

use archive::Archive;
use summary::{Answers, Summary};

pub(crate) use archive::is_log;

/// What a log is about.
#[derive(Debug, Deserialize)]
struct Header {
    status: Option<String>,
    eval: Eval,
}

#[derive(Debug, Deserialize)]
struct Eval {
    #[serde(default)]
    task: String,
    model: String,
    #[serde(default)]
    created: String,
}

/// A log as JSON.
#[derive(Deserialize)]
struct Log<'a> {
    #[serde(flatten)]
    header: Header,
    #[serde(borrow, default)]
    samples: Vec<Summary<'a>>,
}

/// Reads a `.eval` file. One that was not finished has its parts in a journal.
pub(crate) fn read(path: &Path, metric: Option<&str>) -> Result<FileRuns, ScoresError> {
    let mut archive = Archive::open(path)?;
    let header = archive.header();
    let text = archive.part(header)?;
    let header: Header = json::read(&text, &mut Vec::new()).map_err(fault(path, header))?;
    let mut answers = Answers::new(path, metric);
    for part in archive.summaries() {
        let (text, mut mended) = (archive.part(&part)?, Vec::new());
        let summaries: Vec<Summary<'_>> = json::read(&text, &mut mended).map_err(fault(path, &part))?;
        summaries
            .into_iter()
            .try_for_each(|summary| answers.take(summary))?;
    }
    whole(path, header, answers)
}

/// Reads a log that is JSON.
pub(crate) fn read_json(path: &Path, metric: Option<&str>) -> Result<FileRuns, ScoresError> {
    let text = fs::read(path).map_err(ScoresError::io(path))?;
    let mut mended = Vec::new();
    let log: Log<'_> = json::read(&text, &mut mended).map_err(fault(path, "the log"))?;
    let mut answers = Answers::new(path, metric);
    log.samples
        .into_iter()
        .try_for_each(|summary| answers.take(summary))?;
    whole(path, log.header, answers)
}

fn fault<'a>(path: &'a Path, place: &'a str) -> impl FnOnce(serde_json::Error) -> ScoresError + 'a {
    move |source| ScoresError::Json {
        path: path.to_owned(),
        place: place.to_owned(),
        format: Format::Inspect,
        source,
    }
}

fn whole(path: &Path, header: Header, answers: Answers<'_>) -> Result<FileRuns, ScoresError> {
    let Header { status, eval } = header;
    let status = status.unwrap_or_else(|| "started".to_owned());
    let mut notes: Vec<String> = answers.choice.note().into_iter().collect();
    if status != "success" {
        notes.push(format!(
            "The Inspect log of {} has the status `{status}`, so only the samples it contains are compared.",
            eval.model
        ));
    }
    let Some(metric) = answers.choice.chosen else {
        return Err(ScoresError::NoScores {
            path: path.to_owned(),
            reason: format!(
                ": no sample has a score, and the log has the status `{status}`. Run it again, or `inspect score` it"
            ),
        });
    };
    let run = Run {
        file: path.to_owned(),
        model: eval.model,
        task: eval.task,
        metric,
        made: eval.created,
        answers: answers.found,
        failed: answers.failed,
    };
    Ok(FileRuns {
        runs: vec![run],
        notes,
    })
}

#[cfg(test)]
mod tests;
