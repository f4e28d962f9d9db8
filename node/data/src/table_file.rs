//! The entry point for a table's rows, for callers that interpret the columns themselves.
//!
//! A table is opened by the readers of datasets (`format.rs`), and its cells are typed by their survey (`survey.rs`), so a file
//! has the same header, encoding and numbers in every command.

use std::path::Path;

use crate::csv_file::CsvTable;
use crate::error::{DataError, Location};
use crate::format::{self, Purpose};
use crate::options::ReadOptions;
use crate::survey::{Seen, sign};
use crate::table::{Cell, Table};
use crate::value::Decimal;

/// A table in any supported format, and how to read it.
///
/// | method | returns |
/// | --- | --- |
/// | [`stream`](Self::stream) | one row at a time |
/// | [`load`](Self::load), [`load_literal`](Self::load_literal) | all rows, with their values as written |
/// | [`form`](Self::form), [`request`](Self::request), [`features`](Self::features) | typed rows or columns |
#[derive(Debug, Clone, Copy)]
pub struct TableFile<'a> {
    pub(crate) path: &'a Path,
    pub(crate) options: &'a ReadOptions,
}

impl<'a> TableFile<'a> {
    /// Reads nothing yet.
    #[must_use]
    pub fn new(path: &'a Path, options: &'a ReadOptions) -> Self {
        Self { path, options }
    }

    /// Opens the file to type its cells. A file with an unknown extension is read as CSV. The commands that read such
    /// tables have no `--encoding` for them.
    pub(crate) fn typed(self, is_header: &dyn Fn(&[String]) -> bool) -> Result<TypedRows<'a>, DataError> {
        let Self { path, options } = self;
        let opened = match format::file(path, options, Purpose::Inspection, is_header) {
            Err(DataError::Format { .. }) => {
                CsvTable::open(path, options, is_header).map(|table| Box::new(table) as Box<dyn Table>)
            }
            opened => opened,
        };
        let table = opened.map_err(DataError::without_encoding_option)?;
        Ok(TypedRows {
            path,
            names: table.names().to_vec(),
            seen: table.names().iter().map(|_| Seen::default()).collect(),
            table,
        })
    }
}

/// A row's location and its trimmed cells.
pub(crate) type TextRow = (Location, Vec<String>);

/// Rows as text, and what each column has held so far.
pub(crate) struct TypedRows<'a> {
    path: &'a Path,
    table: Box<dyn Table>,
    pub(crate) names: Vec<String>,
    pub(crate) seen: Vec<Seen>,
}

impl TypedRows<'_> {
    /// The type of each column, where the format records it.
    pub(crate) fn dtypes(&self) -> Vec<Option<&'static str>> {
        (0..self.names.len()).map(|at| self.table.dtype(at)).collect()
    }

    pub(crate) fn next_row(&mut self) -> Result<Option<TextRow>, DataError> {
        let next = self.table.advance().transpose();
        let Some(location) = next.map_err(DataError::without_encoding_option)? else {
            return Ok(None);
        };
        let cells = (0..self.names.len())
            .map(|at| self.table.cell(at).text())
            .collect();
        Ok(Some(self.surveyed(location, cells)))
    }

    /// Returns the header as a row, and names the columns by their numbers.
    pub(crate) fn header_as_row(&mut self) -> TextRow {
        let numbers = (1..=self.names.len()).map(|number| number.to_string()).collect();
        let cells = std::mem::replace(&mut self.names, numbers);
        self.surveyed(Location::Line(1), cells)
    }

    /// The decimal separator that the counted columns imply.
    pub(crate) fn decimal(&self, is_counted: impl Fn(usize) -> bool) -> Result<Decimal, DataError> {
        let separator = self.table.written().map(|(_, separator)| separator);
        let seen: Vec<(usize, &Seen)> = self
            .seen
            .iter()
            .enumerate()
            .filter(|(at, _)| is_counted(*at))
            .collect();
        let fix = "write numbers with a decimal point and no thousands separators";
        Ok(sign(self.path, &self.names, &seen, separator, fix)?.unwrap_or(Decimal::Point))
    }

    fn surveyed(&mut self, location: Location, cells: Vec<String>) -> TextRow {
        for (seen, cell) in self.seen.iter_mut().zip(&cells) {
            seen.take(Cell::Text(cell), location);
        }
        (location, cells)
    }
}
