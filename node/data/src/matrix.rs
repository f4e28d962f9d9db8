//! Rows of numbers for one request to a model: `.npy` files, and CSV files with or without ids and labels.

use std::fs::File;
use std::io::BufReader;
use std::path::Path;

use crate::csv_file::CsvTable;
use crate::error::{DataError, Location, io_error, shortened};
use crate::npy::{Header, NpyError};
use crate::options::ReadOptions;
use crate::roles::is_reserved;
use crate::table::{Cell, Cells as _, Table as _};
use crate::value::{Decimal, number};

/// Most bytes of a matrix.
const BYTES_MAX: u64 = 1 << 30;
/// What is said of datasets names options that a request does not have.
const FIX: &str = "correct it or remove its column; only record_id, slice and label may be non-numeric";

/// Numbers with a shape, rows first.
#[derive(Debug, Clone, PartialEq)]
pub struct Matrix {
    /// Names of the columns that a CSV file states; else none.
    pub columns: Vec<String>,
    pub shape: Vec<u64>,
    /// Values in row-major order.
    pub values: Vec<f64>,
}

/// Reads a `.npy` file, or a `.csv` file with one row per line. A first line that is not all numbers is
/// a header; its columns `record_id`, `slice` and `label` are left out.
///
/// # Errors
/// [`DataError`] naming file, line and column.
pub fn matrix(path: &Path) -> Result<Matrix, DataError> {
    std::fs::metadata(path).map_err(|error| io_error(path, "open", error))?;
    match path
        .extension()
        .and_then(|e| e.to_str())
        .map(str::to_ascii_lowercase)
        .as_deref()
    {
        Some("npy") => npy(path),
        Some("csv") => csv(path),
        _ => Err(DataError::Format {
            path: path.to_owned(),
        }),
    }
}

fn npy(path: &Path) -> Result<Matrix, DataError> {
    let file = File::open(path).map_err(|e| io_error(path, "open", e))?;
    let mut source = BufReader::new(file);
    let fail = |error: NpyError| DataError::Array {
        path: path.to_owned(),
        array: "(file)".to_owned(),
        detail: error.to_string(),
        fix: "save it with numpy.save as a numeric array",
    };
    let header = Header::read(&mut source).map_err(fail)?;
    let numbers = header.numbers(&mut source, BYTES_MAX).map_err(fail)?;
    if let Some((at, number)) = numbers.iter().enumerate().find(|(_, number)| !number.is_finite()) {
        return Err(DataError::Value {
            path: path.to_owned(),
            location: Location::Row(at as u64),
            column: "(flat index)".into(),
            found: number.to_string().into(),
            expected: "a finite number",
            fix: "replace it",
        });
    }
    Ok(Matrix {
        columns: Vec::new(),
        shape: header.shape,
        values: numbers,
    })
}

fn csv(path: &Path) -> Result<Matrix, DataError> {
    let mut table = CsvTable::open(path, &ReadOptions::default(), |_| false)?;
    let read = |text: &str| number(text.trim(), Decimal::Point).filter(|number| number.is_finite());
    // A first line of numbers is the first row.
    let first: Option<Vec<f64>> = table.names().iter().map(|name| read(name)).collect();
    let names = table.names().to_vec();
    let keeps = |name: &String| first.is_some() || !is_reserved(name);
    let kept: Vec<usize> = names
        .iter()
        .enumerate()
        .filter(|(_, name)| keeps(name))
        .map(|(at, _)| at)
        .collect();
    let mut rows = u64::from(first.is_some());
    let columns = kept.iter().filter_map(|at| names.get(*at).cloned());
    let columns = if first.is_some() {
        Vec::new()
    } else {
        columns.collect()
    };
    let mut values = first.unwrap_or_default();
    while let Some(location) = table.advance() {
        let location = location?;
        for at in &kept {
            let text = match table.cell(*at) {
                Cell::Text(text) => text,
                _ => "",
            };
            values.push(read(text).ok_or_else(|| DataError::Value {
                path: path.to_owned(),
                location,
                column: (at + 1).to_string().into(),
                found: shortened(text).into(),
                expected: "a finite number",
                fix: FIX,
            })?);
        }
        rows += 1;
    }
    if rows == 0 || values.is_empty() {
        return Err(DataError::Empty {
            path: path.to_owned(),
        });
    }
    Ok(Matrix {
        columns,
        shape: vec![rows, kept.len() as u64],
        values,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Matrix, DataError> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("rows.csv");
        std::fs::write(&path, text).unwrap();
        matrix(&path)
    }

    #[test]
    fn rows_are_read_with_or_without_a_header() {
        let expected = |columns: &[&str]| Matrix {
            columns: columns.iter().map(ToString::to_string).collect(),
            shape: vec![2, 2],
            values: vec![1.0, 2.0, 3.0, 4.0],
        };
        assert_eq!(read("1,2\n3,4\n").unwrap(), expected(&[]));
        let headed = read("record_id,x0,label,x1\na,1,0,2\nb,3,1,4\n").unwrap();
        assert_eq!(headed, expected(&["x0", "x1"]));
        assert_eq!(read("x0;x1\r\n1;2\r\n3;4\r\n").unwrap(), expected(&["x0", "x1"]));
    }

    #[test]
    fn a_bad_number_names_line_and_column() {
        let error = read("x0,x1\n1,2\n3,z\n").unwrap_err().to_string();
        assert!(error.contains("line 3, column '2'"), "{error}");
        assert!(!error.contains("--"), "{error}");
        assert!(matches!(read("x0,x1\n"), Err(DataError::Empty { .. })));
    }
}
