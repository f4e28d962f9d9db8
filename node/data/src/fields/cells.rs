//! The cells of a row as they are written, as bytes. Snapshots store them, so a change needs a new snapshot format.
//!
//! ```text
//! cells = count ‖ (0 | 1 ‖ text | 2 ‖ f64 | 3 ‖ natural number)* ‖ (column ‖ JSON text)*
//! ```
//!
//! The first part is what the dataset's reader sees. The second has the values that are more than the text of such a cell:
//! booleans, lists, objects, percentages and the numbers of typed formats. A second reader, which keeps step with the first, supplies them.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::annotated::label_studio;
use crate::content::extension;
use crate::error::{DataError, Location};
use crate::format::{self, Purpose};
use crate::json_file::Objects;
use crate::mapping::Mapping;
use crate::options::ReadOptions;
use crate::raw;
use crate::row::{Buffers, Row};
use crate::rows::Rows;
use crate::spool::{Left, broken, length, text};
use crate::table::{Cell, Cells, Table};
use crate::value::trimmed;

/// Receives a row and its encoded cells.
pub(crate) type Visit<'v> = &'v mut dyn FnMut(&Row, &[u8]) -> Result<(), DataError>;

/// The columns of the cells: those of the dataset, then those that only the second reader has.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct CellColumns {
    pub(super) names: Vec<String>,
    /// See [`crate::RawTable::classes`].
    pub(super) classes: BTreeMap<String, Vec<String>>,
    /// See [`crate::RawTable::unread`].
    pub(super) unread: Vec<String>,
}

/// Passes all rows of a file to `visit`, and checks that it still has this `version`.
pub(crate) fn read(
    path: &Path,
    options: &ReadOptions,
    rows: &mut dyn Rows,
    version: &str,
    visit: Visit<'_>,
) -> Result<CellColumns, DataError> {
    let changed = || DataError::Changed {
        path: path.to_owned(),
    };
    let mut columns = CellColumns {
        names: rows.columns().names.clone(),
        ..CellColumns::default()
    };
    let mut second = Second::open(path, options, rows, &mut columns)?;
    let mut bytes = Vec::new();
    while let Some(row) = rows.next_row().transpose()? {
        let table = rows.table().ok_or_else(changed)?;
        bytes.clear();
        encode(table, &mut bytes);
        let is_found = match &mut second {
            Some(Second::Json(json)) => json.append(row.location, table, &mut columns, &mut bytes)?,
            Some(Second::Table(typed)) => typed.append(row.location, table, &mut columns, &mut bytes)?,
            None => true,
        };
        if !is_found {
            return Err(changed());
        }
        visit(&row, &bytes)?;
        rows.recycle(Buffers::of(row));
    }
    let other = second.map(Second::version).transpose()?;
    if rows.version()? != version || other.is_some_and(|other| other != version) {
        return Err(changed());
    }
    Ok(columns)
}

/// The decoded cells of a row.
pub(crate) struct StoredCells<'b> {
    cells: Vec<Cell<'b>>,
    rest: Left<'b>,
}

impl<'b> StoredCells<'b> {
    pub(crate) fn decode(bytes: &'b [u8]) -> io::Result<Self> {
        let mut rest = Left(bytes);
        let count = rest.length()?.ok_or_else(broken)?;
        let mut cells = Vec::with_capacity(count.min(bytes.len()));
        for _ in 0..count {
            cells.push(match rest.byte()? {
                0 => Cell::Missing,
                1 => Cell::Text(rest.text()?.ok_or_else(broken)?),
                2 => Cell::Number(f64::from_le_bytes(rest.take()?)),
                3 => Cell::Integer(i128::from(rest.length()?.ok_or_else(broken)? as u64)),
                _ => return Err(broken()),
            });
        }
        Ok(Self { cells, rest })
    }

    /// The values with their indices among the [`CellColumns`], as a [`crate::RawTable`] has them.
    pub(super) fn values(mut self) -> io::Result<Vec<(usize, Value)>> {
        let mut values = Vec::from_iter(self.cells.into_iter().map(raw::value).enumerate());
        while !self.rest.0.is_empty() {
            let column = self.rest.length()?.ok_or_else(broken)?;
            let value: Value = serde_json::from_str(self.rest.text()?.ok_or_else(broken)?)?;
            match values.get_mut(column) {
                Some((at, plain)) if *at == column => *plain = value,
                _ => values.push((column, value)),
            }
        }
        Ok(values)
    }
}

impl Cells for StoredCells<'_> {
    fn cell(&self, column: usize) -> Cell<'_> {
        self.cells.get(column).copied().unwrap_or(Cell::Missing)
    }
}

fn encode(table: &dyn Table, out: &mut Vec<u8>) {
    let count = table.names().len();
    length(out, count);
    for column in 0..count {
        let cell = table.cell(column);
        if let Cell::Integer(number) = cell
            && let Ok(natural) = usize::try_from(number)
        {
            out.push(3);
            length(out, natural);
            continue;
        }
        match cell {
            Cell::Missing => out.push(0),
            Cell::Text(words) => {
                out.push(1);
                text(out, Some(trimmed(words)));
            }
            Cell::Number(number) => {
                out.push(2);
                out.extend_from_slice(&number.to_le_bytes());
            }
            other => {
                out.push(1);
                text(out, Some(&other.text()));
            }
        }
    }
}

fn append_value(out: &mut Vec<u8>, column: usize, value: &Value) {
    length(out, column);
    text(out, Some(&value.to_string()));
}

impl CellColumns {
    /// The index of a column, which is added if it is new.
    fn index(&mut self, name: &str) -> usize {
        let known = self.names.iter().position(|known| known == name);
        known.unwrap_or_else(|| {
            self.names.push(name.to_owned());
            self.names.len() - 1
        })
    }
}

/// The second reader of a file.
enum Second {
    Json(Box<JsonValues>),
    Table(TableValues),
}

impl Second {
    /// `None` if the dataset's reader sees everything.
    fn open(
        path: &Path,
        options: &ReadOptions,
        rows: &dyn Rows,
        columns: &mut CellColumns,
    ) -> Result<Option<Self>, DataError> {
        // The dataset's reader merges the columns of such a label.
        let is_merged = options.label.as_ref().is_some_and(|label| label.contains(','));
        let is_plain = rows.table().and_then(Table::written).is_some() || extension(path) == "npz";
        let has_paths = options.target.kind().is_none() && format::reads_paths(path, options);
        if options.target.kind().is_some() || is_plain && !is_merged && !has_paths {
            return Ok(None);
        }
        if raw::is_json(path) && !path.is_dir() && !has_paths && !label_studio::applies(path, options) {
            let values = JsonValues {
                objects: Objects::open(path)?,
                mapping: options.mapping.clone(),
                indices: BTreeMap::new(),
            };
            return Ok(Some(Self::Json(Box::new(values))));
        }
        let mut options = options.clone();
        if !options.target.is_free_form() {
            // With the same id and label columns, both readers find the same header.
            let roles = &rows.columns().roles;
            options.id = columns.names.get(roles.id).cloned();
            options.label = columns.names.get(roles.label).filter(|_| !is_merged).cloned();
        }
        let table = format::table(path, &options, Purpose::Raw)?;
        columns.unread = table.left_out().to_vec();
        let mut indices = Vec::new();
        for (at, name) in table.names().iter().enumerate() {
            indices.push(if columns.names.get(at) == Some(name) {
                at
            } else {
                columns.index(name)
            });
            if !table.classes(at).is_empty() {
                columns.classes.insert(name.clone(), table.classes(at).to_vec());
            }
        }
        Ok(Some(Self::Table(TableValues { table, indices })))
    }

    fn version(self) -> Result<String, DataError> {
        match self {
            Self::Json(mut json) => json.objects.version(),
            Self::Table(mut typed) => {
                while typed.advance()?.is_some() {}
                typed.table.version()
            }
        }
    }
}

struct JsonValues {
    objects: Objects<Value>,
    mapping: Mapping,
    /// The column of each key so far.
    indices: BTreeMap<String, usize>,
}

impl JsonValues {
    /// Appends the values of the record at `location`; false if there is none.
    fn append(
        &mut self,
        location: Location,
        first: &dyn Table,
        columns: &mut CellColumns,
        out: &mut Vec<u8>,
    ) -> Result<bool, DataError> {
        while let Some((found, object)) = self.objects.read_object()? {
            if found != location {
                continue;
            }
            for (key, value) in object.into_iter().flatten() {
                let column = *self.indices.entry(key).or_insert_with_key(|key| {
                    columns.index(&self.mapping.renamed(&[key.trim().to_owned()]).concat())
                });
                if value.is_number() || value != raw::value(first.cell(column)) {
                    append_value(out, column, &value);
                }
            }
            return Ok(true);
        }
        Ok(false)
    }
}

struct TableValues {
    table: Box<dyn Table>,
    /// The index of each of its columns among the [`CellColumns`].
    indices: Vec<usize>,
}

impl TableValues {
    /// Goes to the next valid row.
    fn advance(&mut self) -> Result<Option<Location>, DataError> {
        loop {
            match self.table.advance() {
                Some(Err(error)) if error.is_of_row() => {}
                other => return other.transpose(),
            }
        }
    }

    /// As [`JsonValues::append`].
    fn append(
        &mut self,
        location: Location,
        first: &dyn Table,
        columns: &mut CellColumns,
        out: &mut Vec<u8>,
    ) -> Result<bool, DataError> {
        while let Some(found) = self.advance()? {
            if found != location {
                continue;
            }
            for (at, (column, name)) in self.indices.iter().zip(self.table.names()).enumerate() {
                let is_unseen = *column >= first.names().len();
                let unseen = || is_unseen.then(|| raw::value(self.table.cell(at)));
                if let Some(value) = self.table.json(at).or_else(unseen) {
                    if value.is_array() {
                        columns.classes.remove(name);
                    }
                    append_value(out, *column, &value);
                }
            }
            return Ok(true);
        }
        Ok(false)
    }
}
