//! An input from a batch of a table. A string is converted once, however many rows have it.

use bytes::Bytes;
use fieldmark_node_data::{Batch, ByCell};
use fieldmark_tensors::{Datatype, Elements};

use super::{Column, Columns, ValueSource};
use crate::Record;
use crate::numbers::push;

/// What a model gets for a cell.
struct Converted {
    /// A string, or the bytes of a number; `None` if the cell has no such value.
    element: Option<Bytes>,
    /// Its word, if the model does not know it.
    unknown: Option<String>,
}

enum Reader {
    /// The feature at this index, unchanged.
    Number(usize),
    Cells(ByCell<Converted>),
}

impl Columns {
    /// False for free text, whose length decides the size of a request.
    pub(crate) fn takes_batches(&self) -> bool {
        let is_text =
            |own: &Column| own.source == ValueSource::Text || self.datatype == Datatype::Bytes && own.is_text;
        !self.columns.iter().any(is_text)
    }

    /// The [`Self::elements`] of a batch; `None` where that gives an error. `unknown` gets its [`Self::unknown_words`].
    pub(crate) fn of_batch(&self, batch: &Batch, unknown: &mut Vec<(String, String)>) -> Option<Elements> {
        let (rows, width) = (0..batch.rows(), self.datatype.width());
        let mut dense = Vec::with_capacity(rows.len() * self.columns.len() * width.unwrap_or(0));
        if !self.may_mismatch() && self.push_whole(&mut dense, batch.matrix()) {
            return Some(Elements::Dense(dense.into()));
        }
        let readers = Vec::from_iter(
            self.columns
                .iter()
                .map(|column| self.reader(column, batch, unknown)),
        );
        let mut texts = Vec::with_capacity(width.map_or(rows.len() * readers.len(), |_| 0));
        for row in rows {
            let numbers = batch.numbers(row);
            for reader in &readers {
                match (reader, width) {
                    (Reader::Number(at), _) => {
                        push(&mut dense, self.datatype, *numbers.get(*at)?).then_some(())?
                    }
                    (Reader::Cells(cells), Some(_)) => {
                        dense.extend_from_slice(cells.get(row)?.element.as_ref()?)
                    }
                    (Reader::Cells(cells), None) => texts.push(cells.get(row)?.element.clone()?),
                }
            }
        }
        Some(width.map_or(Elements::Texts(texts), |_| Elements::Dense(dense.into())))
    }

    fn reader(&self, column: &Column, batch: &Batch, unknown: &mut Vec<(String, String)>) -> Reader {
        let takes_strings = self.datatype == Datatype::Bytes;
        if let ValueSource::Number(at) = column.source
            && !takes_strings
            && column.known.is_empty()
            && column.is_unchanged()
        {
            return Reader::Number(at);
        }
        let cells = batch.by_cell(&column.name, |view, words| {
            let (record, mut number) = (Record { view, words }, Vec::new());
            Converted {
                element: match takes_strings {
                    true => column.text(&record).ok().map(Bytes::from),
                    false => self
                        .push(&mut number, column, &record)
                        .ok()
                        .map(|()| number.into()),
                },
                unknown: column.unknown_word(&record),
            }
        });
        if cells.distinct().any(|cell| cell.unknown.is_some()) {
            let words = (0..batch.rows()).filter_map(|row| cells.get(row)?.unknown.clone());
            unknown.extend(words.map(|word| (column.name.clone(), word)));
        }
        Reader::Cells(cells)
    }
}
