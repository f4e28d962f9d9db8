//! What can be wrong with files of scores. Each message names the file, the place, the reason and what to do.

use std::path::{Path, PathBuf};

use fieldmark_node_data::DataError;

use crate::format::Format;

/// Why scores cannot be read or compared.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ScoresError {
    #[error("no file with scores is named")]
    NoFiles,
    #[error("{path} cannot be read")]
    Io {
        path: PathBuf,
        #[source]
        source: std::io::Error,
    },
    #[error(transparent)]
    Table(#[from] DataError),
    #[error("{path} holds only totals, and models are compared record by record: {fix}")]
    Totals { path: PathBuf, fix: &'static str },
    #[error(
        "{first} is {first_format}, but {second} is {second_format}: their records cannot be matched. Name files of one tool"
    )]
    MixedFormats {
        first: PathBuf,
        first_format: Format,
        second: PathBuf,
        second_format: Format,
    },
    #[error(
        "line {line} of {path} is not what {format} writes: {source}. Write the file anew, or delete the line"
    )]
    Line {
        path: PathBuf,
        line: u64,
        format: Format,
        source: serde_json::Error,
    },
    #[error("{place} of {path} is not what {format} writes: {source}. Write the file anew")]
    Json {
        path: PathBuf,
        /// The part of the file, such as `summaries.json`.
        place: String,
        format: Format,
        source: serde_json::Error,
    },
    #[error("{path} cannot be unpacked: {source}. Copy it again, or write it anew")]
    Archive {
        path: PathBuf,
        source: zip::result::ZipError,
    },
    #[error(
        "{place} of {path} is larger than {limit} MiB, which no file of scores should be: it is not read"
    )]
    Large {
        path: PathBuf,
        place: String,
        limit: u64,
    },
    #[error("{path} has no scores of single records{reason}")]
    NoScores {
        path: PathBuf,
        /// Why, and what to do, as the end of the clause.
        reason: String,
    },
    #[error("{path} has no metric `{asked}`. It has {}", list(known))]
    UnknownMetric {
        path: PathBuf,
        asked: String,
        known: Vec<String>,
    },
    #[error(
        "`{metric}` in {path} is better the lower it is, and verdicts need scores that are better the higher they are{}",
        instead(others)
    )]
    LowerIsBetter {
        path: PathBuf,
        metric: String,
        /// Metrics that can be taken instead.
        others: Vec<String>,
    },
    #[error(
        "`{metric}` of record `{record}` is {value} for {model}: scores go from 0 (wrong) to 1 (right), from 0 to 100, or \
         from 1 to 5 or 10. Choose another metric, or convert the scores"
    )]
    Scale {
        metric: String,
        record: String,
        model: String,
        value: f32,
    },
    #[error(
        "{first} has scores of `{first_metric}` and {second} of `{second_metric}`: name a metric that both have"
    )]
    DifferentMetrics {
        first: PathBuf,
        first_metric: String,
        second: PathBuf,
        second_metric: String,
    },
    #[error(
        "record `{record}` is another one in {first} than in {second}: the files are not about the same records. Run both \
         models on the same data"
    )]
    DifferentRecords {
        record: String,
        first: PathBuf,
        second: PathBuf,
    },
    #[error(
        "no record is in all files: {first} is about {first_has}, {second} about {second_has}. Run the models on the same \
         task"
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
