//! What a reader of any format gives: rows, and what it learnt on the way.

use std::collections::BTreeMap;

use crate::columns::Columns;
use crate::error::{DataError, Location};
use crate::row::Row;
use crate::table::Table;

/// The rows of a dataset, one after the other.
pub(crate) trait Rows {
    /// The next row; `None` at the end. After an error that [`DataError::is_of_row`] more rows may follow.
    fn next_row(&mut self) -> Option<Result<Row, DataError>>;
    /// What the columns mean.
    fn columns(&self) -> &Columns;
    /// Missing cells by column, so far.
    fn missing(&self) -> &[u64];
    /// BLAKE3 of the content in hex; asked for after the last row.
    fn version(&mut self) -> Result<String, DataError>;
    /// Width, height and channels of the pictures, if those read so far have one shape.
    fn image(&self) -> Option<[usize; 3]> {
        None
    }
    /// What was done without being asked, told after the last row.
    fn notes(&self) -> Vec<String>;
    /// What should be looked at, told after the last row.
    fn warnings(&self) -> Vec<String> {
        self.columns().warnings.clone()
    }
}

/// The rows of a table.
pub(crate) struct TableRows {
    pub(crate) table: Box<dyn Table>,
    pub(crate) columns: Columns,
    missing: Vec<u64>,
    started: bool,
    /// Rows that are no records, by what they are: how many, and the first.
    aside: BTreeMap<&'static str, (u64, Location)>,
}

impl TableRows {
    pub(crate) fn new(table: Box<dyn Table>, columns: Columns) -> Self {
        Self {
            table,
            missing: vec![0; columns.names.len()],
            columns,
            started: false,
            aside: BTreeMap::new(),
        }
    }
}

impl Rows for TableRows {
    fn next_row(&mut self) -> Option<Result<Row, DataError>> {
        loop {
            let location = match self.table.advance()? {
                Ok(location) => location,
                Err(error) => return Some(Err(error)),
            };
            let first = !std::mem::replace(&mut self.started, true);
            match self.columns.aside(&*self.table, first) {
                Some(what) => self.aside.entry(what).or_insert((0, location)).0 += 1,
                None => {
                    let row = self.columns.row(location, &*self.table, &mut self.missing);
                    return Some(row.map_err(|error| self.table.blamed(error)));
                }
            }
        }
    }

    fn columns(&self) -> &Columns {
        &self.columns
    }

    fn missing(&self) -> &[u64] {
        &self.missing
    }

    fn version(&mut self) -> Result<String, DataError> {
        self.table.version()
    }

    fn notes(&self) -> Vec<String> {
        let mut notes = self.table.skipped();
        notes.extend(self.aside.iter().map(|(what, (count, location))| match count {
            1 => format!("{location} {what} and was skipped"),
            _ => format!("{location} {what} and was skipped, along with {} more", count - 1),
        }));
        notes.extend(self.columns.notes.iter().cloned());
        notes
    }
}
