//! A view of a table whose columns are renamed, selected by a schema, or put in the order of an earlier version.

use std::collections::BTreeMap;
use std::path::Path;

use serde_json::Value;

use crate::error::{DataError, Location};
use crate::folder::listed;
use crate::format::{self, Purpose};
use crate::json_path::JsonPath;
use crate::markers::Markers;
use crate::options::ReadOptions;
use crate::parquet_file::FILE;
use crate::path_table::{BatchRow, Skipped};
use crate::table::{Cell, Cells, Declared, Table};
use crate::value::Decimal;

impl ReadOptions {
    /// The order in which the columns are read; empty if it is that of the file.
    #[must_use]
    pub fn column_order(&self) -> &[String] {
        self.layout.as_ref().map_or(&[], |layout| &layout.order)
    }

    /// These options of a later version, reading its columns in `order`. That is stored only if the file has another order, so an
    /// unchanged file keeps its options and their approvals. An empty `order` stands for that of the file.
    #[must_use]
    pub fn with_column_order(mut self, path: &Path, order: Vec<String>) -> Self {
        self.layout.iter_mut().for_each(|layout| layout.order.clear());
        let differs = !order.is_empty()
            && format::table(path, &self, Purpose::Dataset)
                .is_ok_and(|table| !permutation(table.names(), &order).is_sorted());
        if let Some(layout) = self.layout.as_mut().filter(|_| differs) {
            layout.order = order;
        }
        self
    }
}

/// A table with other columns than its reader's.
pub(crate) struct Projection {
    table: Box<dyn Table>,
    names: Vec<String>,
    /// The position of each column in `table`; `None` if they are the same.
    places: Option<Vec<usize>>,
    markers: Markers,
    note: Option<String>,
}

impl Projection {
    pub(crate) fn renamed(table: Box<dyn Table>, names: Vec<String>) -> Self {
        Self {
            table,
            names,
            places: None,
            markers: Markers::default(),
            note: None,
        }
    }

    /// The same table, in which a marked row is an error.
    pub(crate) fn checked(table: Box<dyn Table>, markers: Markers) -> Self {
        let names = table.names().to_vec();
        Self {
            markers,
            ..Self::renamed(table, names)
        }
    }

    /// The same table with its columns in the order of [`ReadOptions::column_order`].
    pub(crate) fn reordered(table: Box<dyn Table>, order: &[String]) -> Self {
        let places = permutation(table.names(), order);
        let names = Vec::from_iter(places.iter().filter_map(|at| table.names().get(*at).cloned()));
        Self {
            places: Some(places),
            note: Some(format!(
                "the columns are matched by name, and read in their registered order: {}",
                listed(order)
            )),
            ..Self::renamed(table, names)
        }
    }

    /// The columns of a data file that the schema of its table has. Delta Lake's names are case-insensitive.
    pub(crate) fn of_schema(
        path: &Path,
        table: Box<dyn Table>,
        schema: &[String],
    ) -> Result<Self, DataError> {
        let schema = BTreeMap::from_iter(schema.iter().map(|name| (name.to_lowercase(), name)));
        let mut selected = Vec::new();
        let mut ignored = Vec::new();
        for (at, name) in table.names().iter().enumerate() {
            match schema.get(&name.to_lowercase()).copied() {
                Some(declared) => selected.push((at, declared.clone())),
                None if table.has_pictures() && name == FILE => selected.push((at, name.clone())),
                None => ignored.push(name.clone()),
            }
        }
        if selected.is_empty() && !ignored.is_empty() {
            let detail = "none of its columns is in the schema of its table; export the table as one file";
            return Err(DataError::options(path, detail.to_owned()));
        }
        let (places, names) = selected.into_iter().unzip();
        let note = format!(
            "ignored columns that are not in the table's schema: {}",
            listed(&ignored)
        );
        Ok(Self {
            places: Some(places),
            note: (!ignored.is_empty()).then_some(note),
            ..Self::renamed(table, names)
        })
    }

    fn place(&self, column: usize) -> usize {
        let place = |places: &Vec<usize>| places.get(column).copied().unwrap_or(usize::MAX);
        self.places.as_ref().map_or(column, place)
    }
}

/// The positions of `names`, sorted by `order`. A column that is not in `order`, such as an unnamed index, stays where it is.
fn permutation(names: &[String], order: &[String]) -> Vec<usize> {
    let ranks = BTreeMap::from_iter(order.iter().filter(|name| !name.is_empty()).zip(0_usize..));
    let rank = |at: usize| ranks.get(names.get(at)?);
    let mut ranked = Vec::from_iter((0..names.len()).filter(|at| rank(*at).is_some()));
    ranked.sort_by_key(|at| rank(*at));
    let mut ranked = ranked.into_iter();
    Vec::from_iter((0..names.len()).map(|at| rank(at).and_then(|_| ranked.next()).unwrap_or(at)))
}

impl Cells for Projection {
    fn dtype(&self, column: usize) -> Option<&'static str> {
        self.table.dtype(self.place(column))
    }

    fn cell(&self, column: usize) -> Cell<'_> {
        self.table.cell(self.place(column))
    }

    fn plain_numbers(&self, columns: &[(usize, String)], decimal: Decimal, numbers: &mut Vec<f64>) {
        if self.places.is_none() {
            return self.table.plain_numbers(columns, decimal, numbers);
        }
        numbers.extend(
            columns
                .iter()
                .map_while(|(at, _)| self.cell(*at).plain_number(decimal)),
        );
    }
}

#[warn(clippy::missing_trait_methods)]
impl Table for Projection {
    fn names(&self) -> &[String] {
        &self.names
    }
    fn declared(&self, column: usize) -> Declared {
        self.table.declared(self.place(column))
    }
    fn advance(&mut self) -> Option<Result<Location, DataError>> {
        let row = self.table.advance()?;
        Some(row.and_then(|location| self.markers.check(&*self.table, location)))
    }
    fn version(&mut self) -> Result<String, DataError> {
        self.table.version()
    }
    fn read_ahead(&mut self) {
        self.table.read_ahead();
    }
    fn written(&self) -> Option<(&'static str, char)> {
        self.table.written()
    }
    fn sheet(&self) -> Option<&str> {
        self.table.sheet()
    }
    fn has_header_row(&self) -> bool {
        self.table.has_header_row()
    }
    fn json(&self, column: usize) -> Option<Value> {
        self.table.json(self.place(column))
    }
    fn is_nested(&self, column: usize) -> bool {
        self.table.is_nested(self.place(column))
    }
    fn skipped(&self) -> Vec<String> {
        let mut notes = self.table.skipped();
        notes.extend(self.note.clone());
        notes
    }
    fn left_out(&self) -> &[String] {
        self.table.left_out()
    }
    fn classes(&self, column: usize) -> &[String] {
        self.table.classes(self.place(column))
    }
    fn blamed(&self, error: DataError) -> DataError {
        self.table.blamed(error)
    }
    fn json_path(&self, column: usize) -> Option<&JsonPath> {
        self.table.json_path(self.place(column))
    }
    fn batch_row(&self) -> BatchRow {
        self.table.batch_row()
    }
    fn skipped_requests(&self) -> Skipped {
        self.table.skipped_requests()
    }
    fn has_pictures(&self) -> bool {
        self.table.has_pictures()
    }
    fn picture(&self) -> Option<&[u8]> {
        self.table.picture()
    }
}
