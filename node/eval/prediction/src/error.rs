//! Why a model cannot be asked about a dataset, or about one of its records.

use fieldmark_tensors::Datatype;

/// Most bytes of a request whose size the model fixes.
pub(crate) const FIXED_BYTES_MAX: usize = 512 << 20;

/// Why a model cannot be asked about a dataset.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Unfit {
    /// Another number of columns than an input takes.
    #[error(
        "input '{input}' has the shape {shape:?}, but the data has {found} columns for it: {columns}; if there are too many, \
         exclude some with --attributes; if too few, add the missing numeric columns or fill empty ones with --fill; or \
         ask the model's author to list the columns in the manifest"
    )]
    Columns {
        input: String,
        shape: Vec<i64>,
        /// Columns of the data.
        found: usize,
        columns: String,
    },
    /// A column that the model names is not in the data.
    #[error(
        "input '{input}' requires the column '{column}', which is not in the data; available columns: {found}"
    )]
    NoColumn {
        input: String,
        column: String,
        /// The columns there are.
        found: String,
    },
    /// Texts that cannot be told from other columns.
    #[error("input '{input}' expects text, but the data has {found}: {fix}")]
    Text {
        input: String,
        /// The columns there are.
        found: String,
        fix: &'static str,
    },
    /// Pictures for a model that takes none, or the reverse.
    #[error("input '{input}' is {datatype} {shape:?}, which does not accept {what}")]
    Kind {
        input: String,
        datatype: String,
        shape: Vec<i64>,
        /// What the data holds.
        what: &'static str,
    },
    /// An input of a size that nobody has memory for.
    #[error("input '{input}' has the shape {shape:?}, which exceeds the limit of {} MiB per request", FIXED_BYTES_MAX >> 20)]
    Large { input: String, shape: Vec<i64> },
    /// Several inputs that do not have as many records each.
    #[error("the model's inputs have different batch sizes: {0}")]
    Rows(String),
    /// Outputs that say nothing about right or wrong.
    #[error("{0}")]
    Answer(String),
    /// A model without classes that could be a regressor, and why it is not a classifier.
    #[error("{0}; if the model predicts a number, add the data with `--target value`")]
    PossibleRegressor(Box<Self>),
}

/// A record that cannot be given to a model.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RecordError {
    /// A value that an input cannot hold.
    #[error(
        "column '{column}' contains '{found}', but the model expects {datatype}; to encode strings as numbers, list them under \
         categories in the manifest"
    )]
    Value {
        column: String,
        found: String,
        /// What the input takes.
        datatype: Datatype,
    },
    /// A value in a column of dates that is not a date.
    #[error(
        "column '{column}' contains '{found}', but the model expects a date; write it as 2026-12-20 or 2026-12-20T08:30:00"
    )]
    Date { column: String, found: String },
    /// A date in a column that the model is not known to read as one.
    #[error(
        "column '{column}' contains the date '{found}', but the model expects a number; if it was fitted on dates, import it with \
         --columns-of and a file of its training data"
    )]
    UnexpectedDate { column: String, found: String },
    /// An output that does not hold what the model says of it.
    #[error("output '{output}': {detail}")]
    Answer {
        output: String,
        /// What is wrong.
        detail: String,
    },
    /// Outputs about another number of records than the request.
    #[error("the model returned outputs for {answered} records, expected {asked}")]
    Answered {
        /// Records of the request.
        asked: usize,
        /// Records of the outputs.
        answered: usize,
    },
    /// A value that is not there.
    #[error("column '{column}' is missing")]
    Missing { column: String },
    /// A view that is empty, or of another kind than the model takes.
    #[error("the record has no {0}")]
    Lacks(&'static str),
    /// An image without pixels.
    #[error("the image is empty, because it could not be decoded within the time limit")]
    EmptyImage,
    /// An image that preprocessing would make too large. Sizes are width and height.
    #[error(
        "the {} × {} image would have {} × {} pixels after preprocessing, which exceeds the limit of {pixels_max}; crop the \
         image, set --size, or add a crop to the model's manifest",
        size.0, size.1, resized.0, resized.1
    )]
    LargeImage {
        size: (usize, usize),
        resized: (usize, usize),
        pixels_max: usize,
    },
}
