//! What a dataset has, and how many of its records a request takes.

use std::collections::BTreeMap;

use fieldmark_node_data::{DataKind, DatasetFile, View};

/// Most records of one request.
const ROWS_MAX: usize = 4096;
/// Most texts of one request to a model that takes them as tokens: each is filled up to the longest, and takes long.
const TEXTS_MAX: usize = 32;
/// Limit on rows × UTF-8 bytes of the longest text of one request. Tokenizers produce at most about one token per byte
/// in any script, so this bounds the padded tokens. Texts of up to 512 bytes still fill a request.
pub(crate) const PADDED_TEXT_BYTES_MAX: usize = TEXTS_MAX * 512;

/// What pixels are scaled to where the manifest does not say: black and white.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct PixelRange {
    /// Black.
    pub low: f64,
    /// White.
    pub high: f64,
}

/// What the records of a dataset have.
#[derive(Debug, Clone, PartialEq)]
pub struct DatasetSchema {
    pub kind: DataKind,
    /// Columns of numbers, in the order of their values.
    pub columns: Vec<String>,
    /// Columns of words.
    pub words: Vec<String>,
    /// The one of them that is most likely a text.
    pub prose: Option<String>,
    /// The two that belong together, for models that compare texts; `text` is that of a dataset of texts.
    pub pair: Option<[String; 2]>,
    /// Width, height and channels, where all pictures have the same.
    pub image: Option<[usize; 3]>,
    /// What pixels are scaled to for models that do not say.
    pub range: Option<PixelRange>,
}

impl DatasetSchema {
    /// What the records of a checked dataset have.
    #[must_use]
    pub fn of(file: &DatasetFile) -> Self {
        let summary = file.summary();
        let layout = file.reading().layout.as_ref();
        let range = file.reading().range.map(|range| PixelRange {
            low: range.low.into(),
            high: range.high.into(),
        });
        Self {
            kind: summary.kind,
            columns: summary.columns.clone(),
            words: file
                .profile()
                .attributes
                .iter()
                .map(|column| column.name.clone())
                .collect(),
            prose: layout.and_then(|layout| layout.prose().map(str::to_owned)),
            pair: layout.and_then(|layout| layout.pair().cloned()),
            image: summary.image,
            range,
        }
    }
}

/// One view of one record.
#[derive(Debug, Clone, Copy)]
pub struct Record<'r> {
    /// Its numbers, text or picture.
    pub view: &'r View,
    /// Its words, by column.
    pub words: &'r BTreeMap<String, String>,
}

/// What the first size of an input counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Rows {
    /// As many records as are given.
    Free,
    /// Always so many.
    Fixed(usize),
    /// No size counts them: one at a time.
    One,
}

impl Rows {
    pub(crate) fn of(first: i64) -> Option<Self> {
        match usize::try_from(first) {
            Ok(0) => None,
            Ok(rows) => Some(Self::Fixed(rows)),
            Err(_) => Some(Self::Free),
        }
    }

    pub(crate) fn most(self, kind: DataKind) -> usize {
        match self {
            Self::Free if kind == DataKind::Texts => TEXTS_MAX,
            Self::Free => ROWS_MAX,
            Self::Fixed(rows) => rows,
            Self::One => 1,
        }
    }
}
