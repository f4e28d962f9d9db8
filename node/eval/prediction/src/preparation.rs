//! A model's inputs out of records.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use fieldmark_node_data::{Batch, DataKind, Picture, View, is_spelling};
use fieldmark_protocol::manifest::Input;
use fieldmark_tensors::{Datatype, Elements, Tensor};

use crate::error::FIXED_BYTES_MAX;
use crate::picture::Pixels;
use crate::schema::{PADDED_TEXT_BYTES_MAX, Rows};
use crate::table::Columns;
use crate::{DatasetSchema, Decoder, Record, RecordError, Signature, Structured, Unfit};

/// Bytes of inputs from which on a request takes no further record.
const BYTES_MAX: usize = 16 << 20;
/// Most cells of a request after one-hot encoding, which a graph holds in several dense tensors.
const ENCODED_CELLS_MAX: usize = 1 << 23;
/// Most records of a request to a language model: each takes seconds, and the request has one time limit.
const WRITTEN_MAX: usize = 8;

/// A request to a model.
#[derive(Debug, Clone, PartialEq)]
pub struct Request {
    /// What the model is given.
    pub inputs: Vec<Tensor>,
    /// Records that it is about.
    pub records: usize,
    /// Records that it holds: a model that always takes more gets the last one again.
    pub rows: usize,
}

impl Request {
    /// Of what was read from the answer, one for each record.
    ///
    /// # Errors
    /// [`RecordError::Answered`] where the answer is about another number of records.
    pub fn answers<T>(&self, mut read: Vec<T>) -> Result<Vec<T>, RecordError> {
        if read.len() != self.rows {
            return Err(RecordError::Answered {
                asked: self.rows,
                answered: read.len(),
            });
        }
        read.truncate(self.records);
        Ok(read)
    }
}

#[derive(Debug, Clone, PartialEq)]
enum Feed {
    Columns(Columns),
    Pixels(Pixels),
}

/// Limits of one request. A single record is a request even if it exceeds them.
#[derive(Debug, Clone, Copy, PartialEq)]
struct Limits {
    rows_max: usize,
    /// Limit on rows × bytes of the longest text.
    padded_text_bytes_max: usize,
}

impl Limits {
    fn rows(rows_max: usize) -> Self {
        Self {
            rows_max,
            padded_text_bytes_max: usize::MAX,
        }
    }
}

/// How records of one dataset become the inputs of one model.
#[derive(Debug, Clone, PartialEq)]
pub struct Preparation {
    inputs: Vec<(String, Datatype, Feed)>,
    rows: Rows,
    limits: Limits,
    /// The limits for the views of one record, which do not depend on the length of its texts.
    view_limits: Limits,
    /// A structured kind adds inputs of its own.
    structured: Option<Arc<dyn Structured>>,
}

/// Most rows of a request, if the graph gives each category that it encodes a column.
fn encoded_rows_max(signature: &Signature) -> usize {
    let categories: usize = signature.strings.encoded.values().map(|own| own.len()).sum();
    (ENCODED_CELLS_MAX / categories.max(1)).max(1)
}

impl Preparation {
    /// Compares what a model takes with what records have.
    ///
    /// # Errors
    /// [`Unfit`] naming the input.
    pub fn new(signature: &Signature, given: &DatasetSchema) -> Result<Self, Unfit> {
        let (mut inputs, mut counts) = (Vec::new(), Vec::new());
        for input in &signature.inputs {
            let (datatype, feed, rows) = feed(input, given, signature)?;
            inputs.push((input.name.clone(), datatype, feed));
            counts.push(rows);
        }
        let rows = counts.first().copied().unwrap_or(Rows::Free);
        if counts.iter().any(|other| *other != rows) {
            let shapes = signature
                .inputs
                .iter()
                .map(|input| format!("{} {:?}", input.name, input.shape));
            return Err(Unfit::Rows(shapes.collect::<Vec<_>>().join(", ")));
        }
        let most = rows.most(given.kind);
        let limits = match rows {
            // Language models read each text separately, without padding.
            _ if signature.is_language => Limits::rows(most.min(WRITTEN_MAX)),
            Rows::Free => Limits {
                rows_max: most.min(encoded_rows_max(signature)),
                padded_text_bytes_max: PADDED_TEXT_BYTES_MAX,
            },
            Rows::Fixed(_) | Rows::One => Limits::rows(most),
        };
        Ok(Self {
            inputs,
            rows,
            limits,
            view_limits: Limits::rows(most),
            structured: None,
        })
    }

    /// As [`Self::new`], with the inputs that the model's kind makes.
    ///
    /// # Errors
    /// [`Unfit`] naming the input, or for records of another kind.
    pub fn for_decoder(
        signature: &Signature,
        given: &DatasetSchema,
        decoder: &Decoder,
    ) -> Result<Self, Unfit> {
        let (Decoder::Structured(model) | Decoder::Features(crate::Features { model, .. })) = decoder else {
            return Self::new(signature, given);
        };
        if model.data() != given.kind {
            return Err(Unfit::Answer(format!(
                "the model needs {}, but the data has the type '{}'",
                model.data().name(),
                given.kind.name()
            )));
        }
        let structured = Some(Arc::clone(model));
        Ok(match model.rows_max().map(Limits::rows) {
            Some(limits) => Self {
                inputs: Vec::new(),
                rows: Rows::Free,
                limits,
                view_limits: limits,
                structured,
            },
            None => Self {
                structured,
                ..Self::new(signature, given)?
            },
        })
    }

    /// The most rows of a batch, if the model takes only numbers and categories of a table, and any number of rows.
    #[must_use]
    pub fn batch_rows_max(&self) -> Option<usize> {
        let tables = self.tables().filter(|columns| columns.takes_batches());
        (self.rows == Rows::Free && self.structured.is_none() && tables.count() == self.inputs.len())
            .then_some(self.limits.rows_max)
    }

    /// The request for such a batch; `None` if [`Self::tensors`] fails on one of its records. `unknown` gets their [`Self::unknown_words`].
    pub fn of_batch(&self, batch: &Batch, unknown: &mut Vec<(String, String)>) -> Option<Request> {
        let rows = batch.rows();
        let tensor = |((name, datatype, _), columns): (&(String, Datatype, Feed), &Columns)| {
            Some(Tensor {
                name: name.clone(),
                datatype: *datatype,
                shape: [&[i64::try_from(rows).ok()?], columns.sizes.as_slice()].concat(),
                elements: columns.of_batch(batch, unknown)?,
            })
        };
        Some(Request {
            inputs: self
                .inputs
                .iter()
                .zip(self.tables())
                .map(tensor)
                .collect::<Option<_>>()?,
            records: rows,
            rows,
        })
    }

    /// The number of records of every request, if the model fixes it.
    #[must_use]
    pub fn batch_size(&self) -> Option<usize> {
        (self.rows != Rows::Free).then_some(self.view_limits.rows_max)
    }

    /// Whether columns of a table are taken in the order in which they stand, because the model names none.
    #[must_use]
    pub fn is_by_position(&self) -> bool {
        let by_position = |feed: &Feed| matches!(feed, Feed::Columns(columns) if !columns.named);
        self.inputs.iter().any(|(_, _, feed)| by_position(feed))
    }

    /// The data's names of the columns that the model reads, each once.
    #[must_use]
    pub fn columns(&self) -> Vec<String> {
        let mut seen = BTreeSet::new();
        let names = self.tables().flat_map(Columns::names);
        names.filter(|name| seen.insert(*name)).cloned().collect()
    }

    /// Names the columns that the data spells differently from the model, if there are any.
    #[must_use]
    pub fn inexact_matches(&self) -> Option<String> {
        let pairs = self.tables().flat_map(|columns| &columns.inexact);
        let pairs = Vec::from_iter(pairs.map(|(given, own)| (given.as_str(), own.as_str())));
        fieldmark_results::inexact_columns(&pairs)
    }

    /// The columns whose cells the model gets as written; pass them to `DatasetFile::with_spellings`.
    #[must_use]
    pub fn spelled_columns(&self) -> Vec<String> {
        self.tables().flat_map(Columns::spelled).cloned().collect()
    }

    /// Whether a record may have an unknown category, or a string where the model needs a number.
    #[must_use]
    pub fn may_mismatch(&self) -> bool {
        self.tables().any(Columns::may_mismatch)
    }

    /// A record's words, with the [`Self::spelled_columns`] as the model sees them.
    #[must_use]
    pub fn seen_words(&self, record: &Record<'_>) -> BTreeMap<String, String> {
        let mut words = record.words.clone();
        words.extend(self.tables().flat_map(|columns| columns.strings(record)));
        words.retain(|key, word| !is_spelling(key) && !word.is_empty());
        words
    }

    fn tables(&self) -> impl Iterator<Item = &Columns> {
        self.inputs.iter().filter_map(|(_, _, feed)| match feed {
            Feed::Columns(columns) => Some(columns),
            Feed::Pixels(_) => None,
        })
    }

    /// A picture as the model sees it, resized and cropped; nothing unless one input alone takes it.
    #[must_use]
    pub fn seen(&self, picture: &Picture) -> Option<Picture> {
        match self.inputs.as_slice() {
            [(_, _, Feed::Pixels(pixels))] => Some(pixels.seen(picture)),
            _ => None,
        }
    }

    /// The pixels of the largest intermediate or final image that preprocessing creates for `picture`, computed from its size
    /// alone. It is at least the image's own number of pixels, and 0 for a model without image inputs.
    #[must_use]
    pub fn pixels(&self, picture: &Picture) -> usize {
        let pixels = self.inputs.iter().map(|(_, _, feed)| match feed {
            Feed::Pixels(pixels) => pixels.pixels(picture),
            Feed::Columns(_) => 0,
        });
        pixels.max().unwrap_or(0)
    }

    /// The same preparation for records that come from [`Self::seen`] and [`Self::seen_words`].
    #[must_use]
    pub fn of_seen(&self) -> Self {
        let mut of_seen = self.clone();
        if let [(_, _, Feed::Pixels(pixels))] = of_seen.inputs.as_mut_slice() {
            pixels.keep_size();
        }
        for (_, _, feed) in &mut of_seen.inputs {
            if let Feed::Columns(columns) = feed {
                columns.read_strings_from_words();
            }
        }
        of_seen
    }

    /// The columns of a record whose word is none that the model knows, with that word.
    pub fn unknown_words<'p>(
        &'p self,
        record: &'p Record<'_>,
    ) -> impl Iterator<Item = (&'p str, String)> + 'p {
        self.tables().flat_map(|columns| columns.unknown_words(record))
    }

    /// How many of the first records make one request: as many as the model takes, of one size, and not too large.
    #[must_use]
    pub fn together(&self, records: &[Record<'_>]) -> usize {
        self.fitting(records, self.limits)
    }

    fn fitting(&self, records: &[Record<'_>], limits: Limits) -> usize {
        let Some(first) = records.first() else { return 1 };
        let (mut all, mut longest) = (0_usize, 0_usize);
        let fits = records
            .iter()
            .zip(1..=limits.rows_max)
            .take_while(|(record, rows)| {
                let (mut alike, mut text_bytes) = (true, 0_usize);
                for (_, _, feed) in &self.inputs {
                    let bytes = match (feed, record.view, first.view) {
                        (Feed::Pixels(pixels), View::Picture(picture), View::Picture(first)) => {
                            alike &= pixels.size_of(picture) == pixels.size_of(first);
                            pixels.bytes_of(picture)
                        }
                        (Feed::Columns(columns), ..) => {
                            text_bytes = text_bytes.saturating_add(columns.text_bytes(record));
                            record.view.bytes()
                        }
                        (Feed::Pixels(_), ..) => record.view.bytes(),
                    };
                    all = all.saturating_add(bytes);
                }
                longest = longest.max(text_bytes);
                alike && all <= BYTES_MAX && longest.saturating_mul(*rows) <= limits.padded_text_bytes_max
            });
        fits.count().max(1)
    }

    /// The requests that these records make, one after the other.
    pub fn requests<'r>(
        &'r self,
        records: &'r [Record<'r>],
    ) -> impl Iterator<Item = Result<Request, RecordError>> + 'r {
        self.divided(records, self.limits)
    }

    /// The same for the views of one record, which are as few requests as the model allows: private tasks plan their time by that.
    pub fn requests_of_views<'r>(
        &'r self,
        views: &'r [Record<'r>],
    ) -> impl Iterator<Item = Result<Request, RecordError>> + 'r {
        self.divided(views, self.view_limits)
    }

    fn divided<'r>(
        &'r self,
        records: &'r [Record<'r>],
        limits: Limits,
    ) -> impl Iterator<Item = Result<Request, RecordError>> + 'r {
        let mut left = records;
        std::iter::from_fn(move || {
            if left.is_empty() {
                return None;
            }
            let (now, later) = left.split_at(self.fitting(left, limits));
            left = later;
            let rows = match self.rows {
                Rows::Fixed(rows) => rows,
                Rows::Free | Rows::One => now.len(),
            };
            Some(self.tensors(now).map(|inputs| Request {
                inputs,
                records: now.len(),
                rows,
            }))
        })
    }

    /// The inputs for some records, at most as many as [`Self::together`] says. A model that always takes more gets the
    /// last one again; answers beyond the records are to be left out.
    ///
    /// # Errors
    /// [`RecordError`] naming the column, or for an image that is empty or would exceed 64 megapixels.
    pub fn tensors(&self, records: &[Record<'_>]) -> Result<Vec<Tensor>, RecordError> {
        let mut padded = Vec::new();
        let records = match (self.rows, records.last()) {
            (Rows::Fixed(rows), Some(last)) if rows > records.len() => {
                padded.extend_from_slice(records);
                padded.resize(rows, *last);
                padded.as_slice()
            }
            _ => records,
        };
        let tensor = |(name, datatype, feed): &(String, Datatype, Feed)| {
            let (sizes, elements) = match feed {
                Feed::Columns(columns) => (columns.sizes.clone(), columns.elements(records)?),
                Feed::Pixels(pixels) => pictures(pixels, records)?,
            };
            let count = i64::try_from(records.len()).unwrap_or(i64::MAX);
            let first = (self.rows != Rows::One).then_some(count);
            Ok(Tensor {
                name: name.clone(),
                datatype: *datatype,
                shape: first.into_iter().chain(sizes).collect(),
                elements,
            })
        };
        let mut tensors: Vec<Tensor> = self
            .inputs
            .iter()
            .map(tensor)
            .collect::<Result<_, RecordError>>()?;
        if let Some(model) = &self.structured {
            tensors.extend(model.inputs(&Vec::from_iter(records.iter().map(|record| record.view)))?);
        }
        Ok(tensors)
    }
}

fn pictures(pixels: &Pixels, records: &[Record<'_>]) -> Result<(Vec<i64>, Elements), RecordError> {
    let mut images = records.iter().filter_map(|record| record.view.picture());
    images.try_for_each(|picture| pixels.check(picture))?;
    let (mut out, mut sizes) = (Vec::new(), Vec::new());
    for record in records {
        if let View::Picture(picture) = record.view {
            sizes = pixels.shape_of(picture);
            pixels.push(&mut out, picture);
        }
    }
    Ok((sizes, Elements::Dense(out.into())))
}

fn feed(
    input: &Input,
    given: &DatasetSchema,
    signature: &Signature,
) -> Result<(Datatype, Feed, Rows), Unfit> {
    let unfit = |what| Unfit::Kind {
        input: input.name.clone(),
        datatype: input.datatype.clone(),
        shape: input.shape.clone(),
        what,
    };
    let datatype = Datatype::parse(&input.datatype).ok_or_else(|| unfit("data"))?;
    let fixed = input.shape.iter().filter_map(|size| usize::try_from(*size).ok());
    let bytes = fixed.fold(
        datatype.width().unwrap_or(size_of::<Bytes>()),
        usize::saturating_mul,
    );
    if bytes > FIXED_BYTES_MAX {
        return Err(Unfit::Large {
            input: input.name.clone(),
            shape: input.shape.clone(),
        });
    }
    if matches!(given.kind, DataKind::Queries | DataKind::Audio) {
        return Err(unfit(given.kind.name()));
    }
    if given.kind == DataKind::Pictures {
        let pixels = Pixels::new(input, datatype, given.range, given.image);
        let (pixels, rows) = pixels.ok_or_else(|| unfit("images"))?;
        return Ok((datatype, Feed::Pixels(pixels), rows));
    }
    if given.kind == DataKind::Texts && signature.inputs.len() == 1 && datatype != Datatype::Bytes {
        return Err(unfit("texts"));
    }
    let (columns, rows) = Columns::new(input, datatype, given, signature)?;
    Ok((datatype, Feed::Columns(columns), rows))
}

#[cfg(test)]
mod image_tests;
#[cfg(test)]
mod tests;
