//! What can be wrong with files of scores. Each message names the file, the place, the reason and what to do.

use std::path::{Path, PathBuf};

use fieldmark_node_data::DataError;
use fieldmark_results::Refusal;

use crate::format::Format;
use crate::table::TableProblem;

/// Why scores cannot be read or compared, or predictions cannot be written.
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
    #[error("{0}")]
    Refused(Refusal),
    #[error("{path}: {problem}")]
    Content {
        path: PathBuf,
        problem: Box<TableProblem>,
    },
    #[error("cannot write predictions to {path}: the file name must end in .csv, .parquet or .jsonl")]
    Extension { path: PathBuf },
    #[error("{path} already exists. Choose another file name, or delete the file")]
    Exists { path: PathBuf },
    #[error("cannot write {path}")]
    Write {
        path: PathBuf,
        #[source]
        source: std::io::Error,
    },
    #[error(
        "{path} has no reduced scores for the reducer `{reducer}`, which is not built into Inspect. Use `--metric \
         {metric},mean` to average the epochs"
    )]
    UnknownReducer {
        path: PathBuf,
        metric: String,
        reducer: String,
    },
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
    #[error("{path} has no record ids, so its scores cannot be matched with the dataset: {fix}")]
    NoIds { path: PathBuf, fix: &'static str },
    #[error(
        "{path}: {problem}. A private report cannot guess from the records, because one could change the scores of all: {fix}"
    )]
    Ambiguous {
        path: PathBuf,
        problem: String,
        fix: &'static str,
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
        "`{metric}` of record `{record}` is {value} for {model}: expected a score from {} to {}. State the scale with \
         --scale LOW..HIGH, or choose another metric with --metric",
        scale[0], scale[1]
    )]
    Scale {
        metric: String,
        record: String,
        model: String,
        value: f32,
        /// The worst and the best possible score.
        scale: [f32; 2],
    },
    #[error(
        "`{metric}` scores range from {lowest} to {highest}, which fits several scales, such as {}. State the worst and \
         the best possible score with --scale LOW..HIGH",
        scales(*lowest, *highest)
    )]
    UnknownScale {
        metric: String,
        lowest: f32,
        highest: f32,
    },
    #[error(
        "scores reach {highest}, but most scores of {model} in {path} seem to be on a smaller scale. Put all scores on \
         one scale or, if they already are, state it with --scale LOW..HIGH"
    )]
    MixedScales {
        path: PathBuf,
        model: String,
        highest: f32,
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
         the same data or, for tables, use --id to name the column that identifies a record"
    )]
    DifferentRecords {
        record: String,
        first: PathBuf,
        second: PathBuf,
    },
    #[error(
        "record `{record}` has the target `{first_target}` in {first}, but `{second_target}` in {second}. Run both models \
         on the same data"
    )]
    DifferentTargets {
        record: String,
        first: PathBuf,
        first_target: Box<str>,
        second: PathBuf,
        second_target: Box<str>,
    },
    #[error(
        "{path}: record `{record}` has another {what} in an earlier row or file. Give each record one {what}"
    )]
    Inconsistent {
        path: PathBuf,
        record: String,
        what: &'static str,
    },
    #[error(
        "--{0} applies only to tables and predictions files. Save these results with --predictions, and add the {0}s to \
         that file"
    )]
    NoColumns(&'static str),
    #[error("--prediction applies only to tables, and these files already name their models. Remove it")]
    NotATable,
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

impl From<Refusal> for ScoresError {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

impl ScoresError {
    /// What is wrong with a table's content, if that is the cause.
    #[must_use]
    pub fn problem(&self) -> Option<&TableProblem> {
        match self {
            Self::Content { problem, .. } => Some(problem),
            _ => None,
        }
    }

    pub(crate) fn ambiguous(path: &Path, problem: impl Into<String>, fix: &'static str) -> Self {
        Self::Ambiguous {
            path: path.to_owned(),
            problem: problem.into(),
            fix,
        }
    }

    /// A problem with the content of a table.
    pub(crate) fn table(path: &Path, problem: TableProblem) -> Self {
        Self::Content {
            path: path.to_owned(),
            problem: Box::new(problem),
        }
    }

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

/// Two scales that contain the scores.
fn scales(lowest: f32, highest: f32) -> String {
    let low = lowest.floor().min(1.0);
    let larger = [5.0, 10.0, 100.0].into_iter().find(|high| *high > highest.ceil());
    format!(
        "{low}..{} and {}..{}",
        highest.ceil(),
        low.min(0.0),
        larger.unwrap_or(100.0)
    )
}

fn instead(others: &[String]) -> String {
    if others.is_empty() {
        ". Save `1 - value / maximum` in a table with the columns `id`, `model` and `score`, and pass that table".to_owned()
    } else {
        format!(". Choose another: {}", list(others))
    }
}
