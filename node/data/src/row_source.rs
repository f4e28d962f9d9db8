//! A table whose rows come from the caller instead of a file, such as recorded traffic.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::error::{DataError, Location};
use crate::table::{Cell, Cells, Declared, Table};

/// A value of a [`RowSource`]; `None` is a missing one.
#[derive(Debug, Clone, PartialEq)]
pub enum OwnedCell {
    Text(Option<String>),
    Number(Option<f64>),
}

/// Returns the row with an index, or why it cannot be read; `None` after the last row.
type ReadRow = dyn Fn(usize) -> Option<Result<Vec<OwnedCell>, String>> + Send + Sync;

/// Rows that are read on demand, and are the same in every pass.
#[derive(Clone)]
pub struct RowSource {
    pub names: Vec<String>,
    /// By column, whether its cells are [`OwnedCell::Number`].
    pub is_numeric: Vec<bool>,
    pub row: Arc<ReadRow>,
}

impl RowSource {
    /// The name of a column that only assigns rows to slices, and is never part of a prompt.
    pub const SLICE: &str = "request_slice";

    pub(crate) fn open(&self, name: &Path) -> Box<dyn Table> {
        Box::new(Cursor {
            name: name.to_owned(),
            source: self.clone(),
            next: 0,
            cells: Vec::new(),
            hasher: blake3::Hasher::new(),
        })
    }
}

impl fmt::Debug for RowSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.names.fmt(f)
    }
}

impl PartialEq for RowSource {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.row, &other.row)
    }
}

struct Cursor {
    name: PathBuf,
    source: RowSource,
    next: usize,
    cells: Vec<OwnedCell>,
    hasher: blake3::Hasher,
}

impl Cells for Cursor {
    fn cell(&self, column: usize) -> Cell<'_> {
        match self.cells.get(column) {
            Some(OwnedCell::Text(Some(text))) => Cell::Text(text),
            Some(OwnedCell::Number(Some(number))) => Cell::Number(*number),
            _ => Cell::Missing,
        }
    }
}

impl Table for Cursor {
    fn names(&self) -> &[String] {
        &self.source.names
    }

    fn declared(&self, column: usize) -> Declared {
        match self.source.is_numeric.get(column) {
            Some(true) => Declared::Numbers,
            _ => Declared::Texts,
        }
    }

    fn advance(&mut self) -> Option<Result<Location, DataError>> {
        self.cells = match (self.source.row)(self.next)? {
            Ok(cells) => cells,
            Err(why) => return Some(Err(DataError::options(&self.name, why))),
        };
        for cell in &self.cells {
            match cell {
                // UTF-8 never has the byte that ends a text.
                OwnedCell::Text(text) => {
                    (self.hasher.update(text.as_deref().unwrap_or_default().as_bytes())).update(&[0xff])
                }
                OwnedCell::Number(number) => self.hasher.update(&number.unwrap_or(f64::NAN).to_le_bytes()),
            };
        }
        self.next += 1;
        Some(Ok(Location::Index(self.next as u64 - 1)))
    }

    fn version(&mut self) -> Result<String, DataError> {
        Ok(self.hasher.finalize().to_hex().to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ReadOptions, TableFile, open_with};

    #[test]
    fn rows_are_read_in_every_pass_without_a_file() {
        let row = |at: usize| {
            let (label, amount) = *[("yes", 1.5), ("no", 2.5)].get(at)?;
            let text = |text: &str| OwnedCell::Text(Some(text.to_owned()));
            Some(Ok(vec![
                text(&format!("r{at}")),
                text(label),
                text("s0"),
                OwnedCell::Number(Some(amount)),
            ]))
        };
        let options = ReadOptions {
            rows: Some(RowSource {
                names: ["record_id", "label", RowSource::SLICE, "amount"]
                    .map(str::to_owned)
                    .to_vec(),
                is_numeric: vec![false, false, false, true],
                row: Arc::new(row),
            }),
            ..ReadOptions::default()
        };
        let name = Path::new("feedback:risk.json");
        assert_eq!(TableFile::new(name, &options).load().unwrap().rows.len(), 2);
        let file = open_with(name, &options).unwrap();
        assert!(!file.profile().notes.concat().contains(RowSource::SLICE));
        for file in [file.again().unwrap(), file] {
            let amounts = file
                .records()
                .unwrap()
                .map(|record| record.unwrap().views.get("clean").unwrap().numbers().unwrap()[0]);
            assert_eq!(Vec::from_iter(amounts), [1.5, 2.5]);
        }
    }
}
