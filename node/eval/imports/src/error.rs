//! What can be wrong with files of scores. Each message names the file, the place, the reason and what to do.

use std::path::{Path, PathBuf};

use fieldmark_node_data::DataError;

use crate::format::Format;

/// Why scores cannot be read or compared.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ScoresError {
    #[error("no score file was given")]
    NoFiles,
    #[error("cannot read {path}")]
    Io {
        path: PathBuf,
        #[source]
        source: std::io::Error,
    },
    #[error(transparent)]
    Table(#[from] DataError),
    #[error("{path} contains only aggregate scores, but comparing models requires per-record scores: {fix}")]
    Totals { path: PathBuf, fix: &'static str },
    #[error(
        "{first} is {first_format}, but {second} is {second_format}, so their records cannot be matched. Pass files from the \
         same tool"
    )]
    MixedFormats {
        first: PathBuf,
        first_format: Format,
        second: PathBuf,
        second_format: Format,
    },
    #[error(
        "line {line} of {path} is not in the format of {format}: {source}. Regenerate the file, or delete the line"
    )]
    Line {
        path: PathBuf,
        line: u64,
        format: Format,
        source: serde_json::Error,
    },
    #[error("{place} of {path} is not in the format of {format}: {source}. Regenerate the file")]
    Json {
        path: PathBuf,
        /// The part of the file, such as `summaries.json`.
        place: String,
        format: Format,
        source: serde_json::Error,
    },
    #[error("cannot extract {path}: {source}. Copy or generate the file again")]
    Archive {
        path: PathBuf,
        source: zip::result::ZipError,
    },
    #[error("{place} of {path} exceeds the size limit of {limit} MiB for score files")]
    Large {
        path: PathBuf,
        place: String,
        limit: u64,
    },
    #[error("{path} has no per-record scores{reason}")]
    NoScores {
        path: PathBuf,
        /// Why, and what to do, as the end of the clause.
        reason: String,
    },
    #[error("{path} has no metric `{asked}`. Available metrics: {}", list(known))]
    UnknownMetric {
        path: PathBuf,
        asked: String,
        known: Vec<String>,
    },
    #[error(
        "`{metric}` in {path} is a lower-is-better metric, but comparing models requires a higher-is-better metric{}",
        instead(others)
    )]
    LowerIsBetter {
        path: PathBuf,
        metric: String,
        /// Metrics that can be taken instead.
        others: Vec<String>,
    },
    #[error(
        "`{metric}` of record `{record}` is {value} for {model}: expected a score from 0 (wrong) to 1 (correct), from 0 to 100, \
         or from 1 to 5 or 10. Choose another metric, or rescale the scores"
    )]
    Scale {
        metric: String,
        record: String,
        model: String,
        value: f32,
    },
    #[error(
        "{first} uses the metric `{first_metric}`, but {second} uses `{second_metric}`: choose a metric that both have"
    )]
    DifferentMetrics {
        first: PathBuf,
        first_metric: String,
        second: PathBuf,
        second_metric: String,
    },
    #[error(
        "record `{record}` differs between {first} and {second}, so the files do not cover the same records. Run both models on \
         the same data"
    )]
    DifferentRecords {
        record: String,
        first: PathBuf,
        second: PathBuf,
    },
    #[error(
        "the files have no records in common: {first} covers {first_has}, and {second} covers {second_has}. Run the models on \
         the same task"
    )]
    NothingCommon {
        first: PathBuf,
        first_has: String,
        second: PathBuf,
        second_has: String,
    },
}

impl ScoresError {
    /// What the system said of a file.
    pub(crate) fn io(path: &Path) -> impl FnOnce(std::io::Error) -> Self + '_ {
        move |source| Self::Io {
            path: path.to_owned(),
            source,
        }
    }
}

/// Names in backquotes, separated by commas.
pub(crate) fn list(names: &[String]) -> String {
    let quoted: Vec<String> = names.iter().map(|name| format!("`{name}`")).collect();
    quoted.join(", ")
}

fn instead(others: &[String]) -> String {
    if others.is_empty() {
        String::new()
    } else {
        format!(". Choose another: {}", list(others))
    }
}
