//! Datasets with free-text labels or without labels: the rows and columns that [`crate::TableFile::load`] finds, as a [`Table`].
//!
//! Cells are those of the format's own reader. A file therefore has the same views as when its labels are classes, and the
//! node recognises it as the same source. Lists and objects are their JSON text.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};

use serde_json::Value;

use crate::columns::Columns;
use crate::error::{DataError, Location, shortened};
use crate::format::{self, Purpose};
use crate::json_file::{self, flattened};
use crate::options::ReadOptions;
use crate::raw;
use crate::table::{Cell, Cells, Declared, Table};

struct FreeForm {
    path: PathBuf,
    names: Vec<String>,
    /// Whether each column has a list or an object in any row.
    nested: Vec<bool>,
    /// Of the records that have not been read yet.
    locations: VecDeque<Location>,
    feed: Feed,
    /// The current row of a JSON file; of another format, its nested cells.
    row: Vec<Value>,
    notes: Vec<String>,
    version: String,
}

enum Feed {
    Json(std::vec::IntoIter<Vec<Value>>),
    Reader(Box<dyn Table>),
}

/// Opens the records of a table.
pub(crate) fn open(path: &Path, options: &ReadOptions) -> Result<Box<dyn Table>, DataError> {
    let table = raw::read(path, options)?;
    let is_nested = |at: usize| {
        let mut values = table.rows.iter().filter_map(|row| row.get(at));
        values.any(|value| value.is_array() || value.is_object())
    };
    let columns = table.names.iter().enumerate();
    let mut columns: Vec<(String, bool)> = columns.map(|(at, name)| (name.clone(), is_nested(at))).collect();
    let feed = if raw::is_json(path) {
        Feed::Json(table.rows.into_iter())
    } else {
        let reader = format::table(path, options, Purpose::Raw)?;
        // The raw table lacks blank columns, and has renamed repeated ones.
        let mut named = columns.into_iter().filter(|(name, _)| !name.is_empty());
        let column = |name: &String| {
            (!name.is_empty())
                .then(|| named.next())
                .flatten()
                .unwrap_or_default()
        };
        columns = reader.names().iter().map(column).collect();
        Feed::Reader(reader)
    };
    let (names, nested) = columns.into_iter().unzip();
    Ok(Box::new(FreeForm {
        path: path.to_owned(),
        names,
        nested,
        locations: table.locations.into(),
        feed,
        row: Vec::new(),
        notes: table.notes,
        version: table.version,
    }))
}

/// Refuses corruptions of a free-form table that has nothing they apply to.
pub(crate) fn check_corruptible(
    path: &Path,
    table: &dyn Table,
    columns: &Columns,
    options: &ReadOptions,
) -> Result<(), DataError> {
    if options.corruptions.is_empty() || !options.target.is_free_form() {
        return Ok(());
    }
    let problem = match columns.roles.text {
        Some(at) if table.is_nested(at) => {
            let name = table.names().get(at).map_or("", String::as_str);
            format!(
                "column '{}' contains lists or objects, which cannot be corrupted",
                shortened(name)
            )
        }
        None if crate::derive::corruptions(path, options, true).is_ok() || columns.features.is_empty() => {
            "no text column was found for the corruptions".to_owned()
        }
        _ => return Ok(()),
    };
    Err(DataError::options(
        path,
        format!("{problem}; select a column of strings with --text"),
    ))
}

impl FreeForm {
    fn reader(&self) -> Option<&dyn Table> {
        match &self.feed {
            Feed::Reader(reader) => Some(&**reader),
            Feed::Json(_) => None,
        }
    }
}

impl Cells for FreeForm {
    fn dtype(&self, column: usize) -> Option<&'static str> {
        (self.reader()).and_then(|reader| reader.dtype(column))
    }

    fn cell(&self, column: usize) -> Cell<'_> {
        match (self.reader(), self.row.get(column)) {
            (Some(reader), _) if !self.is_nested(column) => reader.cell(column),
            (_, value) => value.map_or(Cell::Missing, json_file::cell),
        }
    }
}

impl Table for FreeForm {
    fn names(&self) -> &[String] {
        &self.names
    }

    fn declared(&self, column: usize) -> Declared {
        self.reader()
            .map_or(Declared::Texts, |reader| reader.declared(column))
    }

    fn advance(&mut self) -> Option<Result<Location, DataError>> {
        let reader = match &mut self.feed {
            Feed::Reader(reader) => reader,
            Feed::Json(rows) => {
                self.row = rows.next()?.into_iter().map(flattened).collect();
                return self.locations.pop_front().map(Ok);
            }
        };
        let location = loop {
            match reader.advance()? {
                Ok(location) if self.locations.front() == Some(&location) => break location,
                Ok(_) => {}
                Err(error) => return Some(Err(error)),
            }
        };
        self.locations.pop_front();
        let value = |(at, is_nested): (usize, &bool)| {
            let value = is_nested.then(|| reader.json(at)).flatten();
            value.map_or(Value::Null, flattened)
        };
        self.row = self.nested.iter().enumerate().map(value).collect();
        Some(Ok(location))
    }

    fn version(&mut self) -> Result<String, DataError> {
        if let Feed::Reader(reader) = &mut self.feed
            && reader.version()? != self.version
        {
            return Err(DataError::Changed {
                path: self.path.clone(),
            });
        }
        Ok(self.version.clone())
    }

    fn written(&self) -> Option<(&'static str, char)> {
        self.reader()?.written()
    }

    fn sheet(&self) -> Option<&str> {
        self.reader()?.sheet()
    }

    fn is_nested(&self, column: usize) -> bool {
        self.nested.get(column) == Some(&true)
    }

    fn skipped(&self) -> Vec<String> {
        self.notes.clone()
    }

    fn left_out(&self) -> &[String] {
        self.reader().map_or(&[], Table::left_out)
    }

    fn blamed(&self, error: DataError) -> DataError {
        match self.reader() {
            Some(reader) => reader.blamed(error),
            None => error,
        }
    }
}

#[cfg(test)]
mod tests;
