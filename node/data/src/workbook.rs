//! One sheet of a workbook (`.xlsx`, `.xlsm`, `.xls`, `.ods`) as a table.
//!
//! The sheet is held in memory. Its header is found as in a CSV file, and its rows are numbered as in the spreadsheet. Hidden
//! rows and columns are read like any others, and a note lists such rows. Formulas are never evaluated: the value that was saved with them is used.

use std::collections::btree_map;
use std::path::Path;

use serde_json::Value;

use crate::error::{DataError, Location, shortened};
use crate::header::{self, HEADER_ROWS};
use crate::roles::is_total;
use crate::table::{Cell, Cells, Declared, Table};
use sheet::{CELLS_MAX, Row, Sheet, letters};
use values::Stored;

mod file;
mod hidden;
mod ods;
mod sheet;
mod values;
mod xlsx;

/// Extensions of workbooks.
pub(crate) const EXTENSIONS: [&str; 4] = ["xlsx", "xlsm", "xls", "ods"];
/// Cells or rows that a note lists.
const LISTED_MAX: usize = 5;

const RECALCULATE: &str =
    "open the workbook in Excel or LibreOffice and save it, which stores the values of its formulas";

/// The rows of a sheet.
pub(crate) struct WorkbookTable {
    sheet: String,
    version: String,
    names: Vec<String>,
    rows: btree_map::IntoIter<u32, Row>,
    row: Row,
    notes: Vec<String>,
}

impl WorkbookTable {
    /// Opens the sheet named `wanted`, or the only one with a table; `is_header` recognises the row of column names.
    pub(crate) fn open(
        path: &Path,
        wanted: Option<&str>,
        is_header: impl Fn(&[String]) -> bool,
    ) -> Result<Self, DataError> {
        let (mut sheet, version) = file::read(path, wanted)?;
        let failed = |problem: file::Problem| problem.at(path);
        sheet.fill_down().map_err(failed)?;
        let Some(top) = header_row(&sheet, is_header) else {
            let detail = format!("sheet '{}' is empty; select another with --sheet", sheet.name);
            return Err(DataError::options(path, detail));
        };
        let mut notes = Vec::from_iter(sheet.note.take());
        if sheet.rows.range(..top).next().is_some() {
            notes.push(format!(
                "skipped the rows above row {} as a title",
                u64::from(top) + 1
            ));
        }
        sheet.rows = sheet.rows.split_off(&top);
        let mut names = sheet.rows.remove(&top).map(|row| texts(&row)).unwrap_or_default();
        notes.extend(remove_non_records(&mut sheet, &names));
        let is_named = |column: u32| names.get(column as usize).is_some_and(|name| !name.is_empty());
        let is_shared = |value: &Stored| !is_total(&value.cell().text());
        sheet.fill_across(is_named, is_shared).map_err(failed)?;
        let width = sheet.rows.values().map(width).fold(names.len(), usize::max);
        if width.saturating_mul(sheet.rows.len()) > CELLS_MAX {
            return Err(failed(file::Problem::Cells));
        }
        names.resize(width, String::new());
        check_calculated(path, &sheet, &names)?;
        notes.extend(describe_errors(&sheet));
        notes.extend(describe_hidden(&sheet));
        Ok(Self {
            sheet: sheet.name,
            version,
            names,
            rows: sheet.rows.into_iter(),
            row: Row::new(),
            notes,
        })
    }

    fn stored(&self, column: usize) -> Option<&Stored> {
        self.row.get(&u32::try_from(column).ok()?)
    }
}

fn width(row: &Row) -> usize {
    row.last_key_value().map_or(0, |(column, _)| *column as usize + 1)
}

/// The cells of a row from column A on, as column names.
fn texts(row: &Row) -> Vec<String> {
    let text = |column: u32| row.get(&column).map(|value| value.cell().text());
    let columns = (0..).take(width(row));
    columns.map(|column| text(column).unwrap_or_default()).collect()
}

/// The row of column names. Where names are merged over several rows, it is the last of them.
fn header_row(sheet: &Sheet, is_header: impl Fn(&[String]) -> bool) -> Option<u32> {
    let first = sheet.rows.iter().take(HEADER_ROWS);
    let (numbers, rows): (Vec<u32>, Vec<Vec<String>>) = first.map(|(at, row)| (*at, texts(row))).unzip();
    let is_merged = |at: usize| numbers.get(at).is_some_and(|row| sheet.is_merged_across(*row));
    let at = rows.iter().position(|row| is_header(row));
    let top = *numbers.get(at.unwrap_or_else(|| header::below_title(&rows, is_merged)))?;
    let spanning = sheet.merged.iter().filter(|area| area.start.0 == top);
    let last = spanning.map(|area| area.end.0).max();
    Some(last.filter(|last| sheet.rows.contains_key(last)).unwrap_or(top))
}

/// Removes rows whose formulas aggregate the rows above, and headings: single values merged over several named columns.
fn remove_non_records(sheet: &mut Sheet, names: &[String]) -> Vec<String> {
    let named = |first: u32, last: u32| {
        let spanned = names.iter().take(last as usize + 1).skip(first as usize);
        spanned.filter(|name| !name.is_empty()).count()
    };
    let wide = sheet
        .merged
        .iter()
        .filter(|area| named(area.start.1, area.end.1) > 1);
    let headings: Vec<u32> = wide
        .flat_map(|area| sheet.rows.range(area.start.0..=area.end.0))
        .filter(|(_, row)| row.len() == 1)
        .map(|(at, _)| *at)
        .collect();
    let totals = std::mem::take(&mut sheet.totals);
    let mut notes = Vec::new();
    for (mut rows, what) in [(totals, "totals rows"), (headings, "headings")] {
        rows.retain(|row| sheet.rows.remove(row).is_some());
        let rows = rows.iter().map(|row| format!("row {}", u64::from(*row) + 1));
        notes.extend(listed(rows).map(|rows| format!("skipped as {what}: {rows}")));
    }
    notes
}

/// Refuses a column of formulas that were never calculated, which would otherwise pass for an empty column.
fn check_calculated(path: &Path, sheet: &Sheet, names: &[String]) -> Result<(), DataError> {
    for (column, name) in (0..).zip(names) {
        let mut values = sheet.rows.values().filter_map(|row| row.get(&column)).peekable();
        if values.peek().is_some() && values.all(|value| *value == Stored::Uncalculated) {
            let detail = format!(
                "column {} ('{}') has formulas without saved values; {RECALCULATE}",
                letters(column),
                shortened(name)
            );
            return Err(DataError::options(path, detail));
        }
    }
    Ok(())
}

fn describe_errors(sheet: &Sheet) -> Option<String> {
    let errors = sheet.rows.iter().flat_map(|(row, cells)| {
        cells.iter().filter_map(move |(column, value)| {
            let error = value.error()?;
            Some(format!("{}{} ({error})", letters(*column), u64::from(*row) + 1))
        })
    });
    listed(errors).map(|cells| format!("cells read as missing values: {cells}"))
}

fn describe_hidden(sheet: &Sheet) -> Option<String> {
    let rows = sheet
        .hidden
        .iter()
        .flat_map(|hidden| sheet.rows.range(hidden.clone()));
    listed(rows.map(|(row, _)| format!("row {}", u64::from(*row) + 1)))
        .map(|rows| format!("hidden or filtered rows are read too; delete them to leave them out: {rows}"))
}

/// The first few items and the number of the others; `None` if there are none.
fn listed(mut items: impl Iterator<Item = String>) -> Option<String> {
    let first: Vec<String> = items.by_ref().take(LISTED_MAX).collect();
    match items.count() {
        _ if first.is_empty() => None,
        0 => Some(first.join(", ")),
        more => Some(format!("{} and {more} more", first.join(", "))),
    }
}

impl Cells for WorkbookTable {
    fn cell(&self, column: usize) -> Cell<'_> {
        self.stored(column).map_or(Cell::Missing, Stored::cell)
    }
}

impl Table for WorkbookTable {
    fn names(&self) -> &[String] {
        &self.names
    }

    fn declared(&self, _column: usize) -> Declared {
        Declared::Texts
    }

    fn advance(&mut self) -> Option<Result<Location, DataError>> {
        let (number, row) = self.rows.next()?;
        self.row = row;
        Some(Ok(Location::Row(u64::from(number) + 1)))
    }

    fn version(&mut self) -> Result<String, DataError> {
        Ok(self.version.clone())
    }

    fn sheet(&self) -> Option<&str> {
        Some(&self.sheet)
    }

    fn skipped(&self) -> Vec<String> {
        self.notes.clone()
    }

    fn json(&self, column: usize) -> Option<Value> {
        self.stored(column)?.percentage().map(Value::String)
    }

    fn blamed(&self, mut error: DataError) -> DataError {
        if let DataError::Value {
            column, found, fix, ..
        } = &mut error
            && let Some(at) = self.names.iter().position(|name| **name == **column)
            && let Some(value) = self.stored(at)
            && let Some(text) = value.error()
        {
            *found = text.into();
            if *value == Stored::Uncalculated {
                *fix = RECALCULATE;
            }
        }
        error
    }
}

#[cfg(test)]
mod tests;
