//! A table with a column for each path that the options name (`json_path.rs`), and a row for each row of a batch.
//!
//! The columns in which the paths start are hidden, because they contain the label or the prediction. A table whose options name no
//! path is never wrapped.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use serde_json::Value;

use crate::error::{DataError, Location};
use crate::json_file::JsonCell;
use crate::json_path::{JsonPath, Selection};
use crate::options::ReadOptions;
use crate::roles::{id_column, position};
use crate::table::{Cell, Cells, Declared, Table};
use requests::Requests;

mod names;
mod requests;
#[cfg(test)]
mod tests;

pub use names::{PathOptions, RowKind};
pub(crate) use names::{has_paths, with_paths};
pub use requests::Skipped;

/// Most bytes that the rows of one batch repeat.
const REPEATED_BYTES_MAX: usize = 256 << 20;

/// The place of a row among those with its id.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BatchRow {
    /// Counted from 0.
    pub row: u16,
    pub rows: u16,
}

impl BatchRow {
    /// A row that has its id to itself.
    pub const SINGLE: Self = Self { row: 0, rows: 1 };
}

/// Adds the paths of the options to a table. `open` reads it again; `has_roots` says whether it already has its nested columns.
pub(crate) fn wrap(
    path: &Path,
    table: Box<dyn Table>,
    options: &ReadOptions,
    has_roots: bool,
    open: impl Fn(&ReadOptions) -> Result<Box<dyn Table>, DataError>,
) -> Result<Box<dyn Table>, DataError> {
    let wanted = names::wanted(options, table.names());
    if wanted.is_empty() {
        return Ok(table);
    }
    let nested = names::nested_options(options, &wanted);
    let other = (!has_roots).then(|| open(&nested)).transpose()?;
    let roots = other.as_ref().unwrap_or(&table).names();
    if wanted
        .iter()
        .all(|(name, _)| JsonPath::parse(name, roots).is_none())
    {
        return Ok(table);
    }
    let visible = table.names().to_vec();
    let new = |table| PathTable::new(path, table, &visible, &wanted, options);
    let optional = new(other.unwrap_or(table))?.check_matches(&options.paths)?;
    let mut table = new(open(&nested)?)?;
    table
        .names
        .extend(optional.iter().map(|own| own.path.text.clone()));
    table.optional = optional;
    Ok(Box::new(table))
}

struct PathColumn {
    path: JsonPath,
    /// Whether only a slice condition names it. Those may come from a task, and must not change the records or their features.
    is_condition: bool,
    found: Selection,
}

struct PathTable {
    path: PathBuf,
    table: Box<dyn Table>,
    /// Those of `kept`, then those of `columns` and `optional`.
    names: Vec<String>,
    /// The columns of `table` that stay visible.
    kept: Vec<usize>,
    columns: Vec<PathColumn>,
    /// See [`PathOptions::optional`].
    optional: Vec<PathColumn>,
    kind: RowKind,
    id: Option<usize>,
    /// The id of the current row of a dataset, if it needs its position to be distinct.
    numbered_id: Option<String>,
    requests: Requests,
    location: Location,
    /// The current row of the batch, and its size.
    row: usize,
    rows: usize,
}

impl PathTable {
    fn new(
        path: &Path,
        table: Box<dyn Table>,
        visible: &[String],
        wanted: &[(String, bool)],
        options: &ReadOptions,
    ) -> Result<Self, DataError> {
        let mut columns = Vec::new();
        for (name, is_condition) in wanted {
            if let Some(parsed) = JsonPath::parse(name, table.names()) {
                columns.push(PathColumn {
                    path: parsed.map_err(|why| DataError::options(path, why))?,
                    is_condition: *is_condition,
                    found: Selection::default(),
                });
            }
        }
        let named = names::named(options);
        let named = Vec::from_iter(named.iter().filter_map(|name| position(table.names(), name)));
        let is_root = |at: usize| {
            columns
                .iter()
                .any(|own| own.path.column == at && !own.is_condition)
        };
        let visible = BTreeSet::from_iter(visible);
        let is_kept = |(at, name): &(usize, &String)| {
            visible.contains(name)
                && (!is_root(*at) || named.contains(at) || options.paths.optional.contains(name))
        };
        let kept = table.names().iter().enumerate().filter(is_kept);
        let (kept, mut names): (Vec<usize>, Vec<String>) = kept.map(|(at, name)| (at, name.clone())).unzip();
        names.extend(columns.iter().map(|column| match column.is_condition {
            true => format!("attr.{}", column.path.text),
            false => column.path.text.clone(),
        }));
        let renamed = options.mapping.renamed(&names);
        let id = options.id.as_deref().or_else(|| options.layout.as_ref()?.id());
        Ok(Self {
            path: path.to_owned(),
            id: id.map_or_else(|| id_column(&renamed), |id| position(&renamed, id)),
            requests: Requests::new(table.names(), &names, options),
            table,
            names,
            kept,
            columns,
            optional: Vec::new(),
            kind: options.paths.rows,
            numbered_id: None,
            location: Location::Line(0),
            row: 0,
            rows: 0,
        })
    }

    /// Refuses a path that exists in no row, as a column that does not exist. It usually reads only the first row.
    /// Returns the optional columns.
    fn check_matches(mut self, paths: &PathOptions) -> Result<Vec<PathColumn>, DataError> {
        let mut present = None;
        // For each path without a match: how far it got, and where and why it stopped.
        let mut pending = Vec::from_iter(self.columns.iter().map(|own| (own.path.clone(), None)));
        while !pending.is_empty() {
            let location = match self.next_request() {
                None => break,
                Some(Err(error)) if error.is_of_row() => continue,
                Some(location) => location?,
            };
            present.get_or_insert_with(|| self.optional_columns(paths));
            pending.retain_mut(|(path, furthest): &mut (JsonPath, Option<(usize, String)>)| {
                let (steps, why) = match path.select(&text(&*self.table, path.column)) {
                    Ok(found) if found.is_match => return false,
                    Ok(found) => found.stop.unwrap_or_default(),
                    Err(why) => (usize::MAX, why),
                };
                if furthest.as_ref().is_none_or(|(known, _)| *known < steps) {
                    *furthest = Some((steps, format!("in {location}, {why}")));
                }
                true
            });
        }
        match pending
            .into_iter()
            .find_map(|(path, stop)| Some((path.text, stop?.1)))
        {
            Some((path, why)) => {
                let detail = format!("the path '{path}' matches nothing: {why}");
                Err(DataError::options(&self.path, detail))
            }
            None => Ok(present.unwrap_or_default()),
        }
    }

    /// The optional paths, and the probed ones that exist in the current row.
    fn optional_columns(&self, paths: &PathOptions) -> Vec<PathColumn> {
        let roots = self.table.names();
        let expand = |path: &String| match path.starts_with('.') {
            true => roots.iter().map(|root| format!("{root}{path}")).collect(),
            false => vec![path.clone()],
        };
        let column = |name: String| {
            let path = JsonPath::parse(&name, roots)?.ok()?;
            let found = path.select(&text(&*self.table, path.column)).unwrap_or_default();
            let is_wanted = found.is_match || paths.optional.contains(&name);
            (is_wanted && !self.names.contains(&name)).then_some(PathColumn {
                path,
                is_condition: false,
                found,
            })
        };
        BTreeSet::from_iter(paths.optional.iter().chain(&paths.probed).flat_map(expand))
            .into_iter()
            .filter_map(column)
            .collect()
    }

    /// Goes to the next row of the table that has predictions.
    fn next_request(&mut self) -> Option<Result<Location, DataError>> {
        loop {
            let next = self.table.advance()?;
            if next.is_err() || !self.requests.skips(&*self.table) {
                return Some(next);
            }
        }
    }

    /// Follows all paths in the current row of the table, and returns how many rows it has.
    fn select(&mut self) -> Result<usize, String> {
        for column in &mut self.columns {
            column.found = column.path.select(&text(&*self.table, column.path.column))?;
        }
        let mut batches = self.columns.iter().filter(|column| column.found.is_batch);
        let first = batches.clone().find(|column| !column.is_condition);
        let rows = first.map_or(1, |column| column.found.values.len());
        if let Some(other) = batches.find(|column| column.found.values.len() != rows) {
            return Err(format!(
                "'{}' has {} rows, but '{}' has {rows}; all paths into a batch must have the same length",
                other.path.text,
                other.found.values.len(),
                first.map_or("the record", |column| column.path.text.as_str()),
            ));
        }
        let mut cells = BTreeMap::new();
        for column in &mut self.optional {
            let path = &column.path;
            let cell = cells
                .entry(path.column)
                .or_insert_with(|| text(&*self.table, path.column));
            // Most rows have none of the keys, which a search shows much faster than a parser.
            let may_match = [path.key().unwrap_or_default(), "BASE64", "base64"]
                .iter()
                .any(|word| cell.contains(*word));
            let found = may_match.then(|| path.select(cell).ok()).flatten();
            column.found = found
                .filter(|found| !found.is_batch || found.values.len() == rows)
                .unwrap_or_default();
        }
        self.check_lists(rows)?;
        if rows > 1 {
            if self.id.is_none() {
                return Err(
                    "the rows of a batch need the id of their request; select it with --id".to_owned(),
                );
            }
            let repeated = (0..self.kept.len() + self.columns.len()).filter(|at| !self.is_batch(*at));
            let bytes: usize = repeated.map(|at| text(&*self, at).len()).sum();
            if bytes.saturating_mul(rows) > REPEATED_BYTES_MAX {
                let limit = REPEATED_BYTES_MAX >> 20;
                return Err(format!(
                    "the rows of the batch repeat more than {limit} MiB of other columns"
                ));
            }
        }
        Ok(rows)
    }

    fn path_column(&self, column: usize) -> Option<&PathColumn> {
        self.columns
            .iter()
            .chain(&self.optional)
            .nth(column.checked_sub(self.kept.len())?)
    }

    fn is_batch(&self, column: usize) -> bool {
        self.path_column(column).is_some_and(|own| own.found.is_batch)
    }

    fn selected(&self, column: usize) -> Option<&JsonCell> {
        let found = &self.path_column(column)?.found;
        found.values.get(if found.is_batch { self.row } else { 0 })
    }

    fn numbered_id(&self, column: usize) -> Option<&str> {
        self.numbered_id.as_deref().filter(|_| Some(column) == self.id)
    }
}

/// A cell as text; JSON if it is a list, struct or map of Parquet.
fn text(table: &dyn Table, column: usize) -> Cow<'_, str> {
    match table.cell(column) {
        Cell::Text(text) => text.into(),
        Cell::Missing => (table.json(column).map(|value| value.to_string()))
            .unwrap_or_default()
            .into(),
        cell => cell.text().into(),
    }
}

impl Cells for PathTable {
    fn dtype(&self, column: usize) -> Option<&'static str> {
        (self.kept.get(column)).and_then(|at| self.table.dtype(*at))
    }

    fn cell(&self, column: usize) -> Cell<'_> {
        match (self.numbered_id(column), self.kept.get(column)) {
            (Some(id), _) => Cell::Text(id),
            (None, Some(at)) => self.table.cell(*at),
            (None, None) => self.selected(column).map_or(Cell::Missing, JsonCell::cell),
        }
    }
}

impl Table for PathTable {
    fn names(&self) -> &[String] {
        &self.names
    }

    fn declared(&self, column: usize) -> Declared {
        let kept = self.kept.get(column).filter(|_| Some(column) != self.id);
        kept.map_or(Declared::Texts, |at| self.table.declared(*at))
    }

    fn advance(&mut self) -> Option<Result<Location, DataError>> {
        self.numbered_id = None;
        self.row += 1;
        if self.row >= self.rows {
            (self.row, self.rows) = (0, 0);
            self.location = match self.next_request()? {
                Ok(location) => location,
                Err(error) => return Some(Err(error)),
            };
            match self.select() {
                Ok(rows) => self.rows = rows,
                Err(detail) => {
                    return Some(Err(DataError::Annotation {
                        path: self.path.clone(),
                        location: self.location,
                        detail: detail.into(),
                    }));
                }
            }
        }
        if self.kind == RowKind::Records && self.batch_row().rows > 1 {
            let id = self.id.map(|at| self.cell(at)).filter(|id| !id.is_missing());
            self.numbered_id = id.map(|id| format!("{}#{}", id.text(), self.row));
        }
        Some(Ok(self.location))
    }

    fn version(&mut self) -> Result<String, DataError> {
        self.table.version()
    }

    fn written(&self) -> Option<(&'static str, char)> {
        self.table.written()
    }

    fn sheet(&self) -> Option<&str> {
        self.table.sheet()
    }

    fn json(&self, column: usize) -> Option<Value> {
        match self.kept.get(column) {
            _ if self.numbered_id(column).is_some() => None,
            Some(at) => self.table.json(*at),
            None if self.kind == RowKind::Predictions => None,
            None => self.selected(column).map(JsonCell::json),
        }
    }

    fn skipped(&self) -> Vec<String> {
        self.table.skipped()
    }

    fn left_out(&self) -> &[String] {
        self.table.left_out()
    }

    fn classes(&self, column: usize) -> &[String] {
        self.kept.get(column).map_or(&[], |at| self.table.classes(*at))
    }

    fn blamed(&self, error: DataError) -> DataError {
        self.table.blamed(error)
    }

    fn json_path(&self, column: usize) -> Option<&JsonPath> {
        self.path_column(column).map(|column| &column.path)
    }

    fn batch_row(&self) -> BatchRow {
        match (u16::try_from(self.row), u16::try_from(self.rows)) {
            (Ok(row), Ok(rows)) if !self.id.is_some_and(|at| self.is_batch(at)) => BatchRow { row, rows },
            _ => BatchRow::SINGLE,
        }
    }

    fn skipped_requests(&self) -> Skipped {
        self.requests.skipped
    }
}
