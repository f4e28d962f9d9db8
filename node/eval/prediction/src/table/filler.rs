//! Fills an input row by row, without making records. A string is converted once, however many rows have it.

use bytes::Bytes;
use fieldmark_tensors::{Datatype, Elements, Tensor};

use super::{Column, Columns, ValueSource};
use crate::numbers::push;
use crate::{ByCell, CodedRow, DistinctCells, Record, RecordError};

/// What a model gets for a cell.
#[derive(Debug)]
struct Converted {
    /// A string, or the bytes of a number.
    element: Result<Bytes, RecordError>,
    /// Its word, if the model does not know it.
    unknown: Option<String>,
}

#[derive(Debug)]
enum Reader {
    /// The feature at this index, unchanged.
    Number(usize),
    Cell(ByCell<Converted>),
}

/// The elements of one input for the rows so far.
#[derive(Debug)]
pub(crate) struct ColumnsFiller {
    columns: Columns,
    /// By column; empty if all are unchanged features.
    readers: Vec<Reader>,
    dense: Vec<u8>,
    texts: Vec<Bytes>,
}

impl ColumnsFiller {
    /// `None` for free text, whose length decides the size of a request.
    pub(crate) fn new(columns: &Columns, cells: &mut DistinctCells) -> Option<Self> {
        let takes_strings = columns.datatype == Datatype::Bytes;
        let reader = |column: &Column| match column.source {
            _ if takes_strings && column.is_text => None,
            ValueSource::Text => None,
            ValueSource::Number(at) if !takes_strings && column.known.is_empty() && column.is_unchanged() => {
                Some(Reader::Number(at))
            }
            _ => Some(Reader::Cell(cells.cache(&column.name))),
        };
        let mut readers: Vec<Reader> = columns.columns.iter().map(reader).collect::<Option<_>>()?;
        if readers.iter().all(|reader| matches!(reader, Reader::Number(_))) {
            readers = Vec::new();
        }
        Some(Self {
            columns: columns.clone(),
            readers,
            dense: Vec::new(),
            texts: Vec::new(),
        })
    }

    /// Appends a row to a request of at most `rows_max`.
    pub(crate) fn push(
        &mut self,
        row: &CodedRow<'_>,
        rows_max: usize,
        unknown: &mut impl FnMut(&str, &str),
    ) -> Result<(), RecordError> {
        let Self {
            columns,
            readers,
            dense,
            texts,
        } = self;
        if dense.is_empty() && texts.is_empty() {
            let elements = rows_max * columns.columns.len();
            match columns.datatype.width() {
                Some(width) => dense.reserve_exact(elements * width),
                None => texts.reserve_exact(elements),
            }
        }
        if readers.is_empty() {
            return columns.push_numbers(dense, row.numbers());
        }
        for (reader, column) in readers.iter_mut().zip(&columns.columns) {
            let converted = match reader {
                Reader::Cell(cache) => cache.get(row, |record| convert(columns, column, record)),
                Reader::Number(at) => {
                    if !row
                        .numbers()
                        .get(*at)
                        .is_some_and(|number| push(dense, columns.datatype, *number))
                    {
                        columns.push(dense, column, &row.record())?;
                    }
                    continue;
                }
            };
            if let Some(word) = &converted.unknown {
                unknown(&column.name, word);
            }
            let element = converted.element.as_ref().map_err(Clone::clone)?;
            match columns.datatype {
                Datatype::Bytes => texts.push(element.clone()),
                _ => dense.extend_from_slice(element),
            }
        }
        Ok(())
    }

    /// The tensor of the `rows` that were appended since the last one.
    pub(crate) fn take(&mut self, name: &str, rows: usize) -> Tensor {
        let count = i64::try_from(rows).unwrap_or(i64::MAX);
        Tensor {
            name: name.to_owned(),
            datatype: self.columns.datatype,
            shape: std::iter::once(count).chain(self.columns.sizes.clone()).collect(),
            elements: match self.columns.datatype {
                Datatype::Bytes => Elements::Texts(std::mem::take(&mut self.texts)),
                _ => Elements::Dense(std::mem::take(&mut self.dense).into()),
            },
        }
    }
}

fn convert(columns: &Columns, column: &Column, record: &Record<'_>) -> Converted {
    let mut number = Vec::new();
    Converted {
        element: match columns.datatype {
            Datatype::Bytes => column.text(record).map(Bytes::from),
            _ => columns.push(&mut number, column, record).map(|()| number.into()),
        },
        unknown: column.unknown_word(record),
    }
}
