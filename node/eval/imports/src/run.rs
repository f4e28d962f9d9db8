//! What one file says of one model, before the files are joined.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use fieldmark_eval::Answer;
use fieldmark_node_data::{PersonKey, is_data_frame, is_gap};
use fieldmark_protocol::PersonId;
use fieldmark_results::Sample;

/// Texts longer than this many bytes lose their middle: they are there to be looked at.
const TEXT_BYTES_MAX: usize = 4000;

/// A model's answers on a task.
#[derive(Debug, Default)]
pub(crate) struct Run {
    pub(crate) file: PathBuf,
    pub(crate) model: String,
    /// Empty where the file does not say it.
    pub(crate) task: String,
    pub(crate) metric: String,
    /// When it was made, as the tool writes it; tells two runs of a model apart.
    pub(crate) made: String,
    pub(crate) answers: Vec<Found>,
    /// Answers that are missing because the tool failed; they have the score 0.
    pub(crate) failed: usize,
    /// Whether the scores must not be rescaled.
    pub(crate) has_final_scale: bool,
    /// Predictions for the rows without a ground truth.
    pub(crate) unlabelled: Vec<Found>,
    /// The description of its file's rows, without the notes.
    pub(crate) sample: Sample,
    /// The names of [`Found::cells`].
    pub(crate) columns: Vec<String>,
}

/// One answer and what it is about. Several answers to a record have the same id.
#[derive(Debug, Default)]
pub(crate) struct Found {
    pub(crate) id: Box<str>,
    /// Which row of the record it is, if a record has several.
    pub(crate) view: Option<Box<View>>,
    /// Equal for equal records, where the tool tells enough.
    pub(crate) print: Option<u64>,
    pub(crate) text: Option<Box<str>>,
    pub(crate) truth: Option<Box<str>>,
    pub(crate) answer: Answer,
    /// The score in full precision; `None` where the file states none, and that of `answer` is a placeholder.
    pub(crate) stated: Option<f64>,
    /// The id in the record's own fields, where `id` is only its position. Read only for raw scores.
    pub(crate) own_id: Option<Box<str>>,
    /// From the column of a table that `--person` names.
    pub(crate) person: Option<PersonId>,
    /// From the column that `--weight` names.
    pub(crate) weight: Option<f64>,
    /// From the column that `--site` names.
    pub(crate) site: Option<Box<str>>,
    /// See `Scored::cells`.
    pub(crate) cells: Box<str>,
}

/// One of several rows of a record.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(crate) struct View {
    pub(crate) slice: Option<Box<str>>,
    /// How many rows of the record precede it in this slice.
    pub(crate) occurrence: u32,
}

/// What a file gave.
#[derive(Debug, Default)]
pub(crate) struct FileRuns {
    pub(crate) runs: Vec<Run>,
    pub(crate) notes: Vec<String>,
}

/// The first line of each cell, as [`Found::cells`] holds them.
pub(crate) fn cells<'c>(cells: impl Iterator<Item = &'c str>) -> Box<str> {
    let lines = cells.flat_map(|cell| [cell.lines().next().unwrap_or_default(), "\n"]);
    String::from_iter(lines).into()
}

/// The person in a cell. The hashes only group records and are never stored, so they need no secret.
pub(crate) fn person(cell: &str) -> Option<PersonId> {
    static KEY: LazyLock<PersonKey> = LazyLock::new(|| PersonKey::new(&[0; 32]));
    KEY.person(cell)
}

/// The site in a cell. A word such as `NA` is a site if it `is_literal`, and otherwise a missing value.
pub(crate) fn site(cell: &str, is_literal: impl Fn(&str) -> bool) -> Option<Box<str>> {
    (!cell.is_empty() && (!is_gap(cell) || is_literal(cell))).then(|| cell.into())
}

/// Whether a word such as `NA` is an ordinary string in a file, because its format has missing values of its own.
pub(crate) fn is_literal(path: &Path, word: &str) -> bool {
    let is_extension = |name: &str| path.extension().is_some_and(|own| own.eq_ignore_ascii_case(name));
    ["parquet", "pq", "json", "jsonl"].into_iter().any(is_extension) || word == "NA" && is_data_frame(path)
}

/// Whether an id comes after another, by its length or else its letters, as numbers do. Ids that only rise are distinct.
pub(crate) fn is_rising(id: &str, next: &str) -> bool {
    (id.len(), id) < (next.len(), next)
}

/// A number that is equal for equal records.
pub(crate) fn print(of: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    of.hash(&mut hasher);
    hasher.finish()
}

#[expect(
    clippy::cast_possible_truncation,
    reason = "seven digits are enough for a score"
)]
pub(crate) fn narrowed(score: f64) -> f32 {
    score as f32
}

/// A text as it is kept: without space around it, and with the middle of a long one left out. Nothing for an empty one.
pub(crate) fn kept(text: &str) -> Option<Box<str>> {
    let text = text.trim();
    if text.len() <= TEXT_BYTES_MAX {
        return (!text.is_empty()).then(|| text.into());
    }
    let start = text.floor_char_boundary(TEXT_BYTES_MAX / 4);
    let end = text.ceil_char_boundary(text.len() - TEXT_BYTES_MAX * 3 / 4);
    let (start, end) = (text.get(..start)?, text.get(end..)?);
    Some(format!("{start} … {end}").into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_texts_keep_their_start_and_end() {
        let long = format!("start{}end", "ä".repeat(TEXT_BYTES_MAX));
        let kept = kept(&long).unwrap();
        assert!(kept.starts_with("startä") && kept.ends_with("äend") && kept.contains(" … "));
        assert!(kept.len() <= TEXT_BYTES_MAX + 8);
    }
}
