//! The predictions file: one row for each record, model and repetition, as CSV, Parquet or JSON Lines.
//!
//! Files are read back without the conveniences of other tables, such as trimming text or skipping rows of totals,
//! which would change what a model predicted.

use std::borrow::Cow;
use std::path::Path;

use fieldmark_tables::FORMULA_STARTS;

mod reader;
mod writer;

pub(crate) use reader::{is_header, read, read_resaved};
pub use writer::PredictionsWriter;

/// The columns, in the order in which they are written.
const COLUMNS: [&str; 17] = [
    "id",
    "model",
    "prediction",
    "score",
    "latency",
    "error",
    "target",
    "metric",
    "slice",
    "repetition",
    "response",
    "status",
    "input_tokens",
    "output_tokens",
    "positive_probability",
    "probabilities",
    "label_probabilities",
];

/// The columns that follow [`COLUMNS`] if the sample has weights, persons or sites.
const WEIGHT: &str = "sample_weight";
const PERSON: &str = "person";
const SITE: &str = "site";
/// The last column, which has the sample's description as JSON in the rows of the first record. It shows that the three before it
/// were written by Fieldmark, so that they apply without flags.
const DESCRIPTION: &str = "sample_description";

/// How many of the first [`COLUMNS`] mark a file as a predictions file.
const COLUMNS_REQUIRED: usize = 10;

/// The metric of regression, whose scores are unbounded errors.
pub(crate) const ABSOLUTE_ERROR: &str = "absolute_error";

/// Values of `status`.
const OK: &str = "ok";
const UNPARSED: &str = "unparsed";
const TRUNCATED: &str = "truncated";
const FAILED: &str = "failed";
const UNLABELLED: &str = "unlabelled";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum FileType {
    Csv,
    Parquet,
    JsonLines,
}

impl FileType {
    fn of(path: &Path) -> Option<Self> {
        match path.extension()?.to_str()?.to_lowercase().as_str() {
            "csv" => Some(Self::Csv),
            "parquet" => Some(Self::Parquet),
            "jsonl" => Some(Self::JsonLines),
            _ => None,
        }
    }
}

/// Whether a spreadsheet would run the text as a formula once its leading apostrophes are gone. A negative number is
/// harmless, and must stay a number for other readers.
fn is_formula(text: &str) -> bool {
    let text = text.trim_start_matches('\'');
    let is_number = text.starts_with('-') && text.parse().is_ok_and(f64::is_finite);
    text.starts_with(FORMULA_STARTS) && !is_number
}

/// A CSV field that spreadsheets show as text.
fn escaped(text: &str) -> Cow<'_, str> {
    match is_formula(text) {
        true => format!("'{text}").into(),
        false => text.into(),
    }
}

/// The inverse of [`escaped`].
fn unescaped(field: &str) -> &str {
    field
        .strip_prefix('\'')
        .filter(|text| is_formula(text))
        .unwrap_or(field)
}

#[cfg(test)]
mod tests;
