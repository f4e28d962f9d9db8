//! The rows of a table for one request to a model, with or without the ids and labels of a dataset.

use std::collections::BTreeMap;

use crate::error::{DataError, shortened};
use crate::label_names::LabelGroup;
use crate::roles::{has_part, is_id, is_reserved};
use crate::source::View;
use crate::table_file::{TableFile, TextRow};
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

impl TableFile<'_> {
    /// Reads the rows for a request. A first line of numbers is a row, and columns are then called by their number. A column
    /// with anything else than numbers is one of words. Columns that the model takes by name are kept, whatever they are called.
    /// If a model takes `width` columns by position and there are more, those that a dataset would not pass to it are left out.
    ///
    /// # Errors
    /// [`DataError`] naming the file.
    pub fn request(self, used: &UsedColumns, width: Option<usize>) -> Result<RequestRows, DataError> {
        let Kept {
            mut columns,
            rows,
            decimal,
        } = Kept::read(self, used)?;
        let is_wordless = |at: usize| {
            rows.iter()
                .all(|row| cell(row, at).is_empty() || read(cell(row, at), decimal).is_some())
        };
        let is_too_wide = |columns: &[(usize, String)]| {
            width.is_some_and(|width| columns.iter().filter(|(at, _)| is_wordless(*at)).count() > width)
        };
        if is_too_wide(&columns) {
            columns.retain(|(_, name)| !has_part(name) && !is_id(name));
        }
        if is_too_wide(&columns) {
            columns.retain(|(_, name)| !LabelGroup::Explicit.has(name));
        }
        let (is_string, is_number) = (used.string_filter(), used.number_filter());
        let mut request = RequestRows::default();
        let mut records = vec![(Vec::<f64>::new(), BTreeMap::<String, String>::new()); rows.len()];
        for (at, name) in columns {
            let gap = rows.iter().find(|row| cell(row, at).is_empty());
            let is_spelled = is_string(&name);
            let is_numeric = is_wordless(at) && (gap.is_none() || is_number(&name) && !is_spelled);
            for ((numbers, words), row) in records.iter_mut().zip(&rows) {
                let written = cell(row, at);
                if !is_numeric {
                    words.insert(name.clone(), written.to_owned());
                    continue;
                }
                let value = read(written, decimal).unwrap_or(f64::NAN);
                numbers.push(value);
                if is_spelled {
                    words.extend(spelling(&name, &value.to_string(), written.to_owned()));
                }
            }
            if let Some((first, _)) = gap.filter(|_| is_numeric) {
                request.notes.push(format!(
                    "{}, {first}, column '{name}': empty cells are read as missing values (NaN)",
                    self.path.display()
                ));
            }
            match is_numeric {
                true => request.columns.push(name),
                false => request.words.push(name),
            }
        }
        request.rows = records
            .into_iter()
            .map(|(numbers, words)| (View::Numbers(numbers), words))
            .collect();
        Ok(request)
    }
}

/// All rows, and the index and name of each column that is kept.
struct Kept {
    columns: Vec<(usize, String)>,
    rows: Vec<TextRow>,
    decimal: Decimal,
}

impl Kept {
    fn read(file: TableFile<'_>, used: &UsedColumns) -> Result<Self, DataError> {
        let mut table = file.typed(&|_| false)?;
        let is_value = |name: &String| {
            read(name, Decimal::Point)
                .or(read(name, Decimal::Comma))
                .is_some()
        };
        let mut rows = Vec::new();
        if table.names.iter().all(is_value) {
            rows.push(table.header_as_row());
        }
        let taken = || used.numbers.iter().flatten().chain(&used.strings);
        let is_kept = |name: &String| !is_reserved(name) || taken().any(|taken| taken == name);
        let kept = table.names.iter().enumerate().filter(|(_, name)| is_kept(name));
        let columns: Vec<(usize, String)> = kept.map(|(at, name)| (at, shortened(name))).collect();
        let path = file.path.to_owned();
        while let Some(row) = table.next_row()? {
            rows.push(row);
            if rows.len().saturating_mul(columns.len()) > VALUES_MAX {
                let (what, limit) = ("values in a request", VALUES_MAX as u64);
                return Err(DataError::TooMany { path, what, limit });
            }
        }
        let decimal = table.decimal(|at| table.names.get(at).is_some_and(is_kept))?;
        if rows.is_empty() || columns.is_empty() {
            return Err(DataError::Empty { path });
        }
        Ok(Self {
            columns,
            rows,
            decimal,
        })
    }
}

fn cell((_, cells): &TextRow, at: usize) -> &str {
    cells.get(at).map_or("", String::as_str)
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
        TableFile::new(&path, &crate::ReadOptions::default())
            .request(&UsedColumns::default(), None)
            .unwrap()
    }

    #[test]
    fn a_gap_is_named_and_a_model_may_get_it_as_nan() {
        let empty = rows("a,b,c\n1,,4\n");
        assert!(empty.notes[0].contains("line 2, column 'b'"), "{:?}", empty.notes);
        assert!(matches!(&empty.rows[0].0, View::Numbers(row) if row.len() == 3 && row[1].is_nan()));
        let rows = rows("a,b,c\n1,nan,4\n");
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
