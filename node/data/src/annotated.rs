//! Datasets of the structured kinds. A kind's reader turns files into [`Item`]s. Their remaining columns are read as those of any
//! table, so ids, persons, groups, attributes and slices need no code for each kind.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use fieldmark_fl::corrupt::Corruption;
use fieldmark_fl::registry::Kind;
use serde_json::Value;

use crate::audio::Segment;
use crate::decoder::{Decoder, ImageLimits};
use crate::error::DataError;
use crate::images::Decoding;
use crate::options::ReadOptions;
use crate::row::Row;
use crate::scan::{Scanned, scan};
use crate::source::{TargetKind, View};
use crate::summary::DataKind;

mod detection;
mod entities;
mod input;
pub(crate) mod label_studio;
mod retrieval;
mod rows;
mod speech;

use input::Origin;
pub use retrieval::{CANDIDATES_MAX, Corpus, Passage, Passages, has_query_columns};
pub(crate) use rows::{AnnotatedRows, column_names};

/// In the order in which layouts are tried.
static READERS: &[&Reader] = &[
    &retrieval::READER,
    &speech::READER,
    &entities::READER,
    &detection::READER,
];

/// Most bytes of a text, a passage or a target.
const TEXT_BYTES_MAX: usize = 1 << 20;
/// Most judgements, grouped rows or generated ids, of which each takes some memory.
const INDEXED_MAX: usize = 10_000_000;

/// The kind that the options state, or that the layout of a dataset leaves no doubt about.
#[must_use]
pub fn detect_kind(path: &Path, options: &ReadOptions) -> Option<Kind> {
    if options.target != TargetKind::Class || options.is_complete() {
        return options.target.kind();
    }
    READERS
        .iter()
        .find(|reader| (reader.is_certain)(path, options))
        .map(|reader| reader.kind)
}

/// Whether a dataset has the files or columns of a kind.
#[must_use]
pub fn has_layout(path: &Path, options: &ReadOptions, kind: Kind) -> bool {
    reader(kind)
        .is_some_and(|reader| (reader.is_certain)(path, options) || (reader.is_possible)(path, options))
}

/// Whether the records of a dataset are audio files. None is read.
#[must_use]
pub fn has_encoded_audio(path: &Path, options: &ReadOptions) -> bool {
    detect_kind(path, options).and_then(data_kind) == Some(DataKind::Audio)
}

/// A user's label as the target of a kind.
///
/// # Errors
/// What is wrong with it, and what was expected.
pub fn annotation(kind: Kind, label: &Value) -> Result<String, String> {
    let reader = reader(kind).ok_or("this kind of model has no annotations")?;
    bounded("the annotation", (reader.annotation)(label)?)
}

/// How the datasets of one kind are read.
struct Reader {
    kind: Kind,
    data: DataKind,
    /// Whether a dataset can be nothing else. It is called for every dataset, so it must be cheap.
    is_certain: fn(&Path, &ReadOptions) -> bool,
    /// Whether it can be read as this kind on request.
    is_possible: fn(&Path, &ReadOptions) -> bool,
    open: fn(&Path, &ReadOptions) -> Result<Annotations, DataError>,
    annotation: fn(&Value) -> Result<String, String>,
    /// Why a corruption cannot be applied, if it cannot.
    refuses: fn(Corruption, &ReadOptions) -> Option<&'static str>,
}

type Items = Box<dyn Iterator<Item = Result<Item, DataError>>>;
type Inspect = Box<dyn FnOnce(&mut Findings) -> Result<(), DataError>>;
/// Completes a row from the bytes of its file, in the decoder process if there is one.
type Decode = Box<dyn FnOnce(&[u8], Option<&mut Decoder>, &mut Row) -> Result<(), DataError>>;

/// An open dataset.
struct Annotations {
    header: Header,
    items: Items,
}

/// What is known before the first record.
#[derive(Default)]
struct Header {
    /// The file that lists the records.
    path: PathBuf,
    /// Further tables that the version covers.
    others: Vec<PathBuf>,
    /// The directory of the records' own files.
    media: Option<PathBuf>,
    /// The names of [`Item::cells`].
    names: Vec<String>,
    /// All columns of its table, by the version that introduced them.
    generations: Vec<Vec<String>>,
    /// Encoding and delimiter of a CSV file.
    written: Option<(&'static str, char)>,
    declared_types: Vec<String>,
    notes: Vec<String>,
    /// Checks that need the whole dataset. They run once, and change no record.
    inspect: Option<Inspect>,
}

/// One record.
struct Item {
    origin: Origin,
    /// Used if no column has ids.
    id: Option<String>,
    /// The columns that are neither input nor target.
    cells: Vec<Value>,
    /// Empty if there is a `file`.
    view: View,
    /// Its path in [`Header::media`].
    file: Option<(String, Decode)>,
    /// The part of that file, if it is a recording.
    segment: Option<Segment>,
    /// `None` leaves the record out, and needs a `remark`.
    target: Option<String>,
    types: Vec<String>,
    /// Describes records like this one, which are counted in a note.
    remark: Option<&'static str>,
}

impl Item {
    fn new(origin: Origin, cells: Vec<Value>, view: View, target: Option<String>) -> Self {
        Self {
            origin,
            id: None,
            cells,
            view,
            file: None,
            segment: None,
            target,
            types: Vec::new(),
            remark: None,
        }
    }
}

/// What the check of an annotated dataset found.
#[derive(Debug, Default)]
pub(crate) struct Findings {
    pub(crate) corpus: Option<Corpus>,
    pub(crate) types: Vec<String>,
    pub(crate) notes: Vec<String>,
}

fn reader(kind: Kind) -> Option<&'static Reader> {
    READERS.iter().copied().find(|reader| reader.kind == kind)
}

/// What the views of a kind are.
pub(crate) fn data_kind(kind: Kind) -> Option<DataKind> {
    reader(kind).map(|reader| reader.data)
}

/// Checks a dataset, and returns the options with all that was found.
pub(crate) fn examine(
    path: &Path,
    kind: Kind,
    options: &ReadOptions,
    decoding: Decoding<&ImageLimits>,
) -> Result<(Scanned, ReadOptions), DataError> {
    // Candidates are costly to find, and need no check.
    let mut found = ReadOptions {
        target: TargetKind::Structured(kind),
        candidates: None,
        ..options.clone().fresh()
    };
    for rule in &options.corruptions {
        let corruption = Corruption::parse(&rule.operator).ok().zip(reader(kind));
        if let Some(why) = corruption.and_then(|(corruption, reader)| (reader.refuses)(corruption, options)) {
            return Err(DataError::options(
                path,
                format!(
                    "cannot apply the corruption {}: {why}; remove it from --severity-of",
                    rule.operator
                ),
            ));
        }
    }
    if !found.is_complete() {
        found.layout = rows::layout(path, &found)?;
    }
    let mut rows = AnnotatedRows::open(path, &found, decoding)?;
    let mut scanned = scan(path, &mut rows, &found, false)?;
    scanned.summary.kind = rows.data();
    scanned.summary.text = rows.data() == DataKind::Texts;
    found
        .layout
        .iter_mut()
        .for_each(|layout| layout.tails.clone_from(&rows.tails));
    let mut findings = rows.findings()?;
    check_corpus_options(path, options, findings.corpus.as_ref())?;
    findings.notes.extend(
        options
            .candidates
            .map(|count| format!("the candidates of each query are its top {count} passages by BM25")),
    );
    (found.candidates, found.shared_corpus) = (options.candidates, findings.corpus.is_some());
    scanned
        .profile
        .notes
        .extend(findings.notes.iter().cloned().chain(options.mapping.describe()));
    if !findings.types.is_empty() {
        scanned.profile.notes.push(format!(
            "annotated types: {}",
            crate::folder::listed(&findings.types)
        ));
    }
    scanned.findings = Arc::new(findings);
    Ok((scanned, found))
}

/// Refuses options that need a corpus which the dataset lacks.
pub(crate) fn check_corpus_options(
    path: &Path,
    options: &ReadOptions,
    corpus: Option<&Corpus>,
) -> Result<(), DataError> {
    let problem = match options.candidates {
        Some(_) if corpus.is_none() => "--candidates selects passages from a corpus, and this dataset has none; remove the option".to_owned(),
        Some(count) if !(1..=CANDIDATES_MAX).contains(&count) => format!("--candidates must be from 1 to {CANDIDATES_MAX}"),
        _ if options.public_corpus && corpus.is_none_or(|corpus| corpus.from_records) => {
            "--public-corpus requires a corpus in a file of its own; use a directory with corpus, queries and qrels".to_owned()
        }
        _ => return Ok(()),
    };
    Err(DataError::options(path, problem))
}

fn bounded(what: &str, text: String) -> Result<String, String> {
    match text.len() {
        ..=TEXT_BYTES_MAX => Ok(text),
        _ => Err(format!("{what} exceeds the limit of 1 MiB; split it")),
    }
}

fn check_count(path: &Path, what: &'static str, count: usize) -> Result<(), DataError> {
    (count <= INDEXED_MAX)
        .then_some(())
        .ok_or_else(|| DataError::TooMany {
            path: path.to_owned(),
            what,
            limit: INDEXED_MAX as u64,
        })
}

/// The type of an entity or object.
fn type_name(name: &str) -> Result<String, String> {
    match (1..=128).contains(&name.len()) && !name.contains(char::is_control) {
        true => Ok(name.to_owned()),
        false => Err("a type must have 1 to 128 bytes without control characters; rename it".to_owned()),
    }
}

fn distinct(names: impl Iterator<Item = String>) -> Vec<String> {
    Vec::from_iter(BTreeSet::from_iter(names))
}

/// 96 bits of a text's hash, which are the same in every release.
fn digest(text: &str) -> u128 {
    u128::from_be_bytes(
        blake3::hash(text.as_bytes())
            .as_bytes()
            .first_chunk()
            .copied()
            .unwrap_or_default(),
    ) >> 32
}

/// The id of something that has none.
fn digest_id(text: &str) -> String {
    format!("h{:024x}", digest(text))
}

#[cfg(test)]
mod tests;
