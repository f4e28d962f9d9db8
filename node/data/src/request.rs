//! The rows of a table for one request to a model, with or without the ids and labels of a dataset.

use std::collections::BTreeMap;
use std::path::Path;

use crate::csv_file::CsvTable;
use crate::error::{DataError, Location, shortened};
use crate::options::ReadOptions;
use crate::roles::{has_part, is_id, is_reserved};
use crate::source::View;
use crate::survey::{Seen, sign};
use crate::table::{Cell, Cells as _, Table as _};
use crate::used::{UsedColumns, spelling};
use crate::value::{Decimal, number};

/// Most values of a request.
const VALUES_MAX: usize = 1 << 26;

/// Rows that a model is asked about.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct RequestRows {
    /// Columns of numbers, in the order of a view's.
    pub columns: Vec<String>,
    /// Columns of words.
    pub words: Vec<String>,
    /// Each row's numbers, and its words by column.
    pub rows: Vec<(View, BTreeMap<String, String>)>,
    /// One line for each numeric column with empty cells.
    pub notes: Vec<String>,
}

/// Reads a CSV file for a request. A first line of numbers is a row, and columns are then called by their number. A column
/// with anything else than numbers is one of words. Columns that the model takes by name are kept, whatever they are called.
/// If a model takes `width` columns by position and there are more, those that a dataset would not pass to it are left out.
///
/// # Errors
/// [`DataError`] naming the file.
pub fn request_rows(path: &Path, used: &UsedColumns, width: Option<usize>) -> Result<RequestRows, DataError> {
    let mut cells = Kept::read(path, used)?;
    let (is_string, is_number) = (used.string_filter(), used.number_filter());
    let gaps = cells.fill_gaps(|name| is_number(name) && !is_string(name));
    let name = |at: usize| cells.names.get(at).map_or("", String::as_str);
    let mut kept: Vec<usize> = (0..cells.names.len()).collect();
    if width.is_some_and(|width| kept.iter().filter(|at| cells.is_wordless(**at)).count() > width) {
        kept.retain(|at| !has_part(name(*at)) && !is_id(name(*at)));
    }
    let (numbers, words): (Vec<usize>, Vec<usize>) = kept.into_iter().partition(|at| cells.are_numbers(*at));
    let spelled: Vec<usize> = numbers
        .iter()
        .copied()
        .filter(|at| is_string(name(*at)))
        .collect();
    let note = |at: &usize| {
        let (column, first) = (name(*at), gaps.get(at)?);
        Some(format!(
            "{}, {first}, column '{column}': empty cells are read as missing values (NaN)",
            path.display()
        ))
    };
    let notes = numbers.iter().filter_map(note).collect();
    let Kept {
        names, rows, decimal, ..
    } = cells;
    let of = |places: &[usize]| places.iter().filter_map(|at| names.get(*at).cloned()).collect();
    let row = |row: Vec<String>| {
        let values = numbers.iter().filter_map(|at| read(row.get(*at)?, decimal));
        let words = words
            .iter()
            .filter_map(|at| Some((names.get(*at)?.clone(), row.get(*at)?.clone())));
        let spellings = spelled.iter().filter_map(|at| {
            let written = row.get(*at)?;
            spelling(
                names.get(*at)?,
                &read(written, decimal)?.to_string(),
                written.clone(),
            )
        });
        (View::Numbers(values.collect()), words.chain(spellings).collect())
    };
    Ok(RequestRows {
        notes,
        columns: of(&numbers),
        words: of(&words),
        rows: rows.into_iter().map(row).collect(),
    })
}

/// The cells of the columns that are kept.
struct Kept {
    names: Vec<String>,
    rows: Vec<Vec<String>>,
    /// The first empty cell of each column.
    gaps: BTreeMap<usize, Location>,
    decimal: Decimal,
}

impl Kept {
    fn read(path: &Path, used: &UsedColumns) -> Result<Self, DataError> {
        let mut table = CsvTable::open(path, &ReadOptions::default(), |_| false)?;
        let names = table.names().to_vec();
        let signs = [Decimal::Point, Decimal::Comma];
        let headed = names
            .iter()
            .any(|name| signs.iter().all(|sign| read(name, *sign).is_none()));
        let is_taken = |name: &String| {
            used.numbers
                .iter()
                .flatten()
                .chain(&used.strings)
                .any(|taken| taken == name)
        };
        let is_kept = |name: &String| !headed || !is_reserved(name) || is_taken(name);
        let kept = names.iter().enumerate().filter(|(_, name)| is_kept(name));
        let kept: Vec<usize> = kept.map(|(at, _)| at).collect();
        let name = |(location, at): (usize, &usize)| match names.get(*at) {
            Some(name) if headed => shortened(name),
            _ => (location + 1).to_string(),
        };
        let mut cells = Self {
            names: kept.iter().enumerate().map(name).collect(),
            rows: Vec::new(),
            gaps: BTreeMap::new(),
            decimal: Decimal::Point,
        };
        let mut seen: Vec<Seen> = kept.iter().map(|_| Seen::default()).collect();
        let mut take = |location: Location, row: Vec<String>| {
            let columns = seen.iter_mut().zip(&row);
            columns.for_each(|(seen, cell)| seen.take(Cell::Text(cell), location));
            for (at, _) in row.iter().enumerate().filter(|(_, cell)| cell.is_empty()) {
                cells.gaps.entry(at).or_insert(location);
            }
            cells.rows.push(row);
            if cells.rows.len().saturating_mul(kept.len()) > VALUES_MAX {
                let (path, limit) = (path.to_owned(), VALUES_MAX as u64);
                let what = "values in a request";
                return Err(DataError::TooMany { path, what, limit });
            }
            Ok(())
        };
        if !headed {
            take(Location::Line(1), names.clone())?;
        }
        while let Some(location) = table.advance() {
            let location = location?;
            let cell = |at: &usize| match table.cell(*at) {
                Cell::Text(text) => text.trim().to_owned(),
                _ => String::new(),
            };
            take(location, kept.iter().map(cell).collect())?;
        }
        let separator = table.written().map(|(_, separator)| separator);
        let seen: Vec<(usize, &Seen)> = seen.iter().enumerate().collect();
        let fix = "write numbers with a decimal point and no thousands separators";
        let decimal = sign(path, &cells.names, &seen, separator, fix)?;
        cells.decimal = decimal.unwrap_or(Decimal::Point);
        if cells.rows.is_empty() || kept.is_empty() {
            return Err(DataError::Empty {
                path: path.to_owned(),
            });
        }
        Ok(cells)
    }

    /// Writes `nan` into the empty cells of numeric columns, and returns the first such cell of each.
    fn fill_gaps(&mut self, is_numeric: impl Fn(&str) -> bool) -> BTreeMap<usize, Location> {
        let mut gaps = std::mem::take(&mut self.gaps);
        gaps.retain(|at, _| {
            self.names.get(*at).is_some_and(|name| is_numeric(name)) && self.is_wordless(*at)
        });
        for (at, cell) in self.rows.iter_mut().flat_map(|row| row.iter_mut().enumerate()) {
            if cell.is_empty() && gaps.contains_key(&at) {
                cell.push_str("nan");
            }
        }
        gaps
    }

    fn column(&self, at: usize) -> impl Iterator<Item = &String> {
        self.rows.iter().filter_map(move |row| row.get(at))
    }

    fn are_numbers(&self, at: usize) -> bool {
        self.column(at).all(|cell| read(cell, self.decimal).is_some())
    }

    /// Whether all that is there are numbers.
    fn is_wordless(&self, at: usize) -> bool {
        self.column(at)
            .all(|cell| cell.is_empty() || read(cell, self.decimal).is_some())
    }
}

fn read(text: &str, decimal: Decimal) -> Option<f64> {
    let gap = text.trim().eq_ignore_ascii_case("nan").then_some(f64::NAN);
    gap.or_else(|| number(text.trim(), decimal))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rows(text: &str) -> RequestRows {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("rows.csv");
        std::fs::write(&path, text).unwrap();
        request_rows(&path, &UsedColumns::default(), None).unwrap()
    }

    #[test]
    fn a_gap_is_named_and_a_model_may_get_it_as_nan() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("rows.csv");
        std::fs::write(&path, "a,b,c\n1,,4\n").unwrap();
        let empty = request_rows(&path, &UsedColumns::default(), None).unwrap();
        assert!(empty.notes[0].contains("line 2, column 'b'"), "{:?}", empty.notes);
        assert!(matches!(&empty.rows[0].0, View::Numbers(row) if row.len() == 3 && row[1].is_nan()));
        std::fs::write(&path, "a,b,c\n1,nan,4\n").unwrap();
        let rows = request_rows(&path, &UsedColumns::default(), None).unwrap();
        assert!(matches!(&rows.rows[0].0, View::Numbers(row) if row.len() == 3 && row[1].is_nan()));
    }

    #[test]
    fn decimals_are_written_as_the_whole_file_has_them() {
        let read = rows("price;weight\n1,50;1.200\n2,25;800\n");
        let values = [1.5, 1200.0, 2.25, 800.0];
        let found = read.rows.iter().flat_map(|(view, _)| match view {
            View::Numbers(row) => row.clone(),
            _ => Vec::new(),
        });
        assert_eq!(found.collect::<Vec<_>>(), values);
    }

    #[test]
    fn rows_are_read_with_or_without_a_header() {
        let plain = rows("1,2\n3,4\n");
        assert_eq!(
            (plain.columns, plain.rows.len()),
            (vec!["1".to_owned(), "2".to_owned()], 2)
        );
        let headed = rows("record_id,age,label,city\na,1,0,Kiel\nb,3,1,Ulm\n");
        assert_eq!(
            (headed.columns, headed.words),
            (vec!["age".to_owned()], vec!["city".to_owned()])
        );
        let (view, words) = &headed.rows[1];
        assert_eq!((view, words["city"].as_str()), (&View::Numbers(vec![3.0]), "Ulm"));
    }
}
