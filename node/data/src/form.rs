//! Small tables that people fill in for a command, with columns of given names. They are written like datasets: any usual
//! separator and decimal sign, with a title above the header or empty rows between.

use crate::error::{DataError, Location};
use crate::roles::position;
use crate::table_file::TableFile;
use crate::value::{Decimal, is_gap, number};

/// Most rows of a form.
const ROWS_MAX: usize = 10_000;

/// What was filled in.
#[derive(Debug, Clone, PartialEq)]
pub struct Form {
    /// The columns.
    pub names: Vec<String>,
    /// Where each row stands, and its cells; empty where there is no value.
    pub rows: Vec<(Location, Vec<String>)>,
    decimal: Decimal,
}

impl TableFile<'_> {
    /// Reads a small table whose header has the column `needed`.
    ///
    /// # Errors
    /// [`DataError`] naming the file.
    pub fn form(self, needed: &'static str) -> Result<Form, DataError> {
        let path = self.path;
        let is_header = |names: &[String]| position(names, needed).is_some();
        let mut table = self.typed(&is_header)?;
        let names = table.names.clone();
        if !is_header(&names) {
            return Err(DataError::Missing {
                path: path.to_owned(),
                what: "column",
                name: needed,
                found: names,
                fix: "add a header row with the column names",
            });
        }
        let mut rows = Vec::new();
        while let Some((location, mut row)) = table.next_row()? {
            row.iter_mut().filter(|cell| is_gap(cell)).for_each(String::clear);
            if row.iter().any(|cell| !cell.is_empty()) {
                rows.push((location, row));
            }
            if rows.len() > ROWS_MAX {
                let (path, limit) = (path.to_owned(), ROWS_MAX as u64);
                return Err(DataError::TooMany {
                    path,
                    what: "rows",
                    limit,
                });
            }
        }
        if rows.is_empty() {
            return Err(DataError::Empty {
                path: path.to_owned(),
            });
        }
        let decimal = table.decimal(|_| true)?;
        Ok(Form { names, rows, decimal })
    }
}

impl Form {
    /// A cell as a number, `10%` being a tenth.
    #[must_use]
    pub fn number(&self, cell: &str) -> Option<f64> {
        match cell.strip_suffix('%') {
            Some(percent) => number(percent.trim(), self.decimal).map(|percent| percent / 100.0),
            None => number(cell, self.decimal),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_spreadsheet_is_read_as_people_save_it() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("sites.csv");
        std::fs::write(
            &path,
            "\u{feff}Our hospitals;;\r\nSite;Records;dropout\r\nNord;1.200;0,05\r\n;;\r\nSüd;80;5%\r\n",
        )
        .unwrap();
        let read = || TableFile::new(&path, &crate::ReadOptions::default()).form("records");
        let form = read().unwrap();
        assert_eq!(form.names, ["Site", "Records", "dropout"]);
        let numbers: Vec<_> = form
            .rows
            .iter()
            .map(|(_, row)| (form.number(&row[1]), form.number(&row[2])))
            .collect();
        assert_eq!(numbers, [(Some(1_200.0), Some(0.05)), (Some(80.0), Some(0.05))]);
        std::fs::write(&path, b"site;records\nS\xfcd;80\n").unwrap();
        let error = read().unwrap_err().to_string();
        assert!(
            error.ends_with("line 2: the text is not valid UTF-8; save the file as UTF-8"),
            "{error}"
        );
        std::fs::write(&path, "site,number\na,3\n").unwrap();
        assert!(
            read()
                .unwrap_err()
                .to_string()
                .contains("column 'records' not found")
        );
    }
}
