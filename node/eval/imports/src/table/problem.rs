//! Why the columns or rows of a table cannot be interpreted.

use fieldmark_results::{LogRefusal, Refusal, advised};

use crate::error::list;

/// What is ambiguous or invalid in a table, with the fix.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TableProblem {
    /// Only an option can say what a column or a label means.
    #[error("{0}")]
    Refused(Refusal),
    /// Only an option can say which class a column of probabilities belongs to.
    #[error("{0}")]
    UnstatedClasses(Refusal),
    /// Numbers from 0 to 1 beside a ground truth with two classes.
    #[error(
        "{} could hold predicted probabilities or scores. Use `{}` to compare probabilities with the ground truth in \
         `{target}`, or `--metric score` to read scores",
        list(columns),
        advised("--label", target)
    )]
    ProbabilitiesOrScores { columns: Vec<String>, target: String },
    /// A table of scores has a column that looks like labels.
    #[error(
        "`{0}` looks like the ground truth, and the other columns like predictions or probabilities. Use `{label}` to \
         compare them with it, or `--metric score` if the table holds per-record scores",
        label = advised("--label", .0)
    )]
    UnstatedTarget(String),
    /// Probabilities beside labels that are all the same.
    #[error(
        "`{0}` has only one class, so probabilities cannot be evaluated. Label rows of every class, or use `--metric score` to \
         read scores"
    )]
    OneClass(String),
    /// A metric such as AUROC is not a mean of scores.
    #[error(
        "this --metric or --threshold needs the models' outputs and the ground truth, but {} would be read as per-record scores. \
         Name the ground truth with --label, or use `--metric score` to average scores",
        list(.0)
    )]
    NoOutputs(Vec<String>),
    /// Probabilities whose classes are unknown.
    #[error(
        "the probabilities in {} cannot be matched to the classes: {reason}. Name each column after its class, as in `p_{class}`, or list the models' classes in order with --labels",
        list(columns)
    )]
    UnmatchedProbabilities {
        columns: Vec<String>,
        reason: &'static str,
        class: String,
    },
    /// Columns hold the same kind of values as the ground truth.
    #[error(
        "{} could hold answers (predictions) or scores. Use `{}` to compare predictions with the ground \
         truth in `{target}`, or `{}` to read scores",
        list(columns),
        advised("--label", target),
        advised("--metric", metric)
    )]
    PredictionsOrScores {
        columns: Vec<String>,
        target: String,
        metric: String,
    },
    /// Numbers that may encode predictions, but cannot be compared with the ground truth.
    #[error(
        "{} could hold {kind} or scores. If they are {kind}, replace them with the predicted values of `{target}` and \
         use `{}`. If they are scores, use `--metric {metric}`",
        list(columns),
        advised("--label", target)
    )]
    EncodedOrScores {
        columns: Vec<String>,
        kind: &'static str,
        target: String,
        metric: &'static str,
    },
    /// Columns of predictions beside columns of other numbers, which may be models too.
    #[error(
        "there are predictions of `{target}` in {}, but other numbers in {}. Write predictions for all models or scores \
         for all models, or name the predictions with --prediction",
        list(predictions),
        list(others)
    )]
    MixedColumns {
        target: String,
        predictions: Vec<String>,
        others: Vec<String>,
    },
    /// Columns may be the models, or the metrics of one model.
    #[error(
        "the columns {} could be models, or metrics of one model. Use `--metric COLUMN` to compare files by one of \
         them, or `--metric {generic}` to read each column as a model",
        list(columns)
    )]
    ModelsOrMetrics {
        columns: Vec<String>,
        generic: &'static str,
    },
    /// No metric stands out.
    #[error("several metrics could be compared: {}. Choose one with --metric", list(.0))]
    SeveralMetrics(Vec<String>),
    /// No column stands out as the ground truth.
    #[error("several columns could hold the ground truth: {}. Choose one with --label", list(.0))]
    SeveralTargets(Vec<String>),
    /// No column stands out as the prediction.
    #[error("several columns could hold the prediction: {}. Choose one with --prediction", list(.0))]
    SeveralPredictions(Vec<String>),
    /// Predictions without a ground truth.
    #[error("there are predictions in {}, but no column is known to hold the ground truth. Name it with --label", list(.0))]
    NoTarget(Vec<String>),
    /// Predictions of which none is a label.
    #[error(
        "no value in {} is a class of `{target}`. Translate the labels with --label-map, or use `--target value` for regression",
        list(columns)
    )]
    NoClasses { columns: Vec<String>, target: String },
    /// `--prediction` names the column of another option.
    #[error("`{0}` is named by --prediction and by another option. Remove one of them")]
    SeveralRoles(String),
    /// Score columns on different scales.
    #[error(
        "`{unit}` has scores from 0 to 1, but `{other}` has scores up to {highest}. Put all scores on one scale or, if they \
         already are, state it with --scale LOW..HIGH. If a column is not a model, remove it"
    )]
    MixedScales {
        unit: String,
        other: String,
        highest: f32,
    },
    /// Numbers above 100 may be a model, and then show that the other scores are not percentages or grades.
    #[error(
        "`{large}` has numbers up to {highest}, which could be scores on the same scale as `{other}`. State the worst and the \
         best possible score with --scale LOW..HIGH; on a scale up to 100, `{large}` is ignored"
    )]
    LargeNumbers {
        large: String,
        highest: f32,
        other: String,
    },
    /// Percentages beside plain numbers above 1.
    #[error("`{0}` mixes percentages or fractions with scores above 1. Write all scores in the same way")]
    MixedNotation(String),
    /// A cell that its column cannot hold.
    #[error("`{column}` of {row} is `{value}`: expected {expected}. Correct the cell")]
    Cell {
        column: String,
        row: String,
        value: String,
        expected: &'static str,
    },
    /// One id for different records.
    #[error(
        "rows with the id `{id}` differ in `{column}`, so the id does not identify a record. Use `{}` to \
         identify records by both",
        advised("--id", format!("{column},{id_column}"))
    )]
    ReusedId {
        id: String,
        id_column: String,
        column: String,
    },
    /// Rows with one id may be repetitions, or not.
    #[error(
        "rows with the id `{id}` differ in `{column}`, so they could be different records or repetitions. Use `{}` \
         for different records, or `{}` to average repetitions. If `{column}` names the model, rename it to `model`",
        advised("--id", format!("{column},{id_column}")), advised("--id", id_column)
    )]
    RecordsOrRepetitions {
        id: String,
        id_column: String,
        column: String,
    },
    /// A flag names a column that is not there.
    #[error(
        "{flag} names the column `{name}`, which was not found. Available columns: {}",
        list(known)
    )]
    UnknownColumn {
        flag: &'static str,
        name: String,
        known: Vec<String>,
    },
}

impl From<LogRefusal> for TableProblem {
    fn from(refusal: LogRefusal) -> Self {
        Self::Refused(refusal.into())
    }
}
