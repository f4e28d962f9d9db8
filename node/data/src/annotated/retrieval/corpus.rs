//! The passages that all queries of a dataset search. They are streamed; memory holds only a hash of each id.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::{PASSAGE, PASSAGE_ID, beir, table};
use crate::annotated::input::Record;
use crate::annotated::{bounded, check_count, digest};
use crate::error::{DataError, shortened};
use crate::options::ReadOptions;

/// A passage of a corpus.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Passage {
    pub id: String,
    /// With its title in front, if it has one.
    pub text: String,
}

/// The corpus of a checked dataset.
#[derive(Debug, Clone)]
pub struct Corpus {
    /// The number of passages.
    pub count: u64,
    /// BLAKE3 of their ids and texts, in hex.
    pub hash: String,
    /// Whether it consists of the records' own passages, so that one record can change the score of every other.
    pub from_records: bool,
    pub(super) path: PathBuf,
    options: Box<ReadOptions>,
}

impl Corpus {
    /// Checks the corpus of a BEIR directory, without reading any query or judgement.
    ///
    /// # Errors
    /// The dataset has no corpus file, or that cannot be read.
    pub fn open(path: &Path, options: &ReadOptions) -> Result<Self, DataError> {
        let files = beir::Files::find(path).ok_or_else(|| {
            DataError::options(
                path,
                "expected a directory with corpus, queries and qrels".to_owned(),
            )
        })?;
        Self::new(&files.corpus, &beir::plain(options), false).measured(|_| {})
    }

    /// Its passages in the order of the file. If they have changed since the check, the last item is [`DataError::Changed`].
    ///
    /// # Errors
    /// The file can no longer be read.
    pub fn passages(&self) -> Result<Passages, DataError> {
        let rows = if self.from_records {
            table::positives(&self.path, &self.options)?
        } else {
            documents(&self.path, &self.options)?
        };
        Ok(Passages {
            rows,
            hasher: blake3::Hasher::new(),
            expected: Some(self.clone()).filter(|corpus| !corpus.hash.is_empty()),
        })
    }

    /// One whose count and hash are not known yet.
    pub(super) fn new(path: &Path, options: &ReadOptions, from_records: bool) -> Self {
        Self {
            count: 0,
            hash: String::new(),
            from_records,
            path: path.to_owned(),
            options: Box::new(options.clone()),
        }
    }

    /// Checks, counts and hashes all passages, and passes each id to `visit`.
    pub(super) fn measured(mut self, mut visit: impl FnMut(&str)) -> Result<Self, DataError> {
        let mut passages = self.passages()?;
        for (passage, count) in passages.by_ref().zip(1..) {
            visit(&passage?.id);
            check_count(&self.path, "passages", count)?;
            self.count += 1;
        }
        self.hash = passages.hasher.finalize().to_hex().to_string();
        Ok(self)
    }
}

pub(super) type Stream = Box<dyn Iterator<Item = Result<Passage, DataError>>>;

/// Iterator over the passages of a [`Corpus`].
pub struct Passages {
    rows: Stream,
    hasher: blake3::Hasher,
    expected: Option<Corpus>,
}

impl std::fmt::Debug for Passages {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Passages").finish_non_exhaustive()
    }
}

impl Iterator for Passages {
    type Item = Result<Passage, DataError>;

    fn next(&mut self) -> Option<Self::Item> {
        let Some(passage) = self.rows.next() else {
            let Corpus { hash, path, .. } = self.expected.take()?;
            return (hash != self.hasher.finalize().to_hex().as_str())
                .then_some(Err(DataError::Changed { path }));
        };
        for part in passage.iter().flat_map(|passage| [&passage.id, &passage.text]) {
            self.hasher
                .update(&(part.len() as u64).to_le_bytes())
                .update(part.as_bytes());
        }
        Some(passage)
    }
}

fn documents(path: &Path, options: &ReadOptions) -> Result<Stream, DataError> {
    let input = beir::texts(path, options, PASSAGE)?;
    let (ids, title) = (
        input.require(None, &[&["_id"], PASSAGE_ID].concat())?,
        input.find(&["title"]),
    );
    let body = input
        .find(&["text"])
        .map_or_else(|| input.require(None, PASSAGE), Ok)?;
    let mut seen = BTreeSet::new();
    let mut passage = move |record: Record| {
        let id = record.text(ids)?.trim().to_owned();
        if !seen.insert(digest(&id)) {
            return Err(record.error(
                ids,
                format!(
                    "the id '{}' occurs twice; give each passage its own",
                    shortened(&id)
                ),
            ));
        }
        let text = format!(
            "{} {}",
            title.map(|at| record.word(at)).unwrap_or_default(),
            record.word(body)
        );
        Ok(Passage {
            id,
            text: bounded("the passage", text.trim().to_owned())
                .map_err(|detail| record.error(body, detail))?,
        })
    };
    Ok(Box::new(input.map(move |record| passage(record?))))
}
