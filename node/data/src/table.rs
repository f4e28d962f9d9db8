//! Rows of cells, the same for every format: what a file holds before anyone says what its columns mean.

use serde_json::Value;

use crate::date::Moment;
use crate::error::{DataError, Location};
use crate::json_path::JsonPath;
use crate::path_table::{BatchRow, Skipped};
use crate::value::{Decimal, is_gap, short, trimmed};

/// One value of a table.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Cell<'a> {
    Missing,
    Text(&'a str),
    Number(f64),
    Integer(i128),
    /// A moment, and the number by which the file keeps it.
    Moment(Moment, i64),
    /// A time of day, and the number by which the file keeps it.
    Clock(&'a str, i64),
}

/// What a format says of a column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Declared {
    /// Texts, which may be numbers or dates.
    Texts,
    Numbers,
    /// Numbers by which a data frame names its rows.
    Index,
    /// Numbers in the names of directories, whose type and position a table's schema states.
    Partition,
    Moments,
}

/// The cells of one row.
pub(crate) trait Cells {
    /// The value in a column; missing where there is no such column.
    fn cell(&self, column: usize) -> Cell<'_>;

    /// NumPy's name for the type in which a column's numbers or dates were saved, if the format records it.
    fn dtype(&self, _column: usize) -> Option<&'static str> {
        None
    }

    /// Whether a column's numbers were saved with 32 bits.
    fn is_single_precision(&self, column: usize) -> bool {
        self.dtype(column) == Some("float32")
    }

    /// Appends the values in `columns` as far as they are finite numbers in the simplest form, which most are. It is compiled for
    /// each format, so a row takes one dynamic call instead of one per cell.
    fn plain_numbers(&self, columns: &[(usize, String)], decimal: Decimal, numbers: &mut Vec<f64>) {
        for (at, _) in columns {
            let Some(number) = self.cell(*at).plain_number(decimal) else {
                return;
            };
            numbers.push(number);
        }
    }
}

/// A file of rows.
pub(crate) trait Table: Cells {
    /// The columns, as in the file's header, without spaces around them.
    fn names(&self) -> &[String];
    /// What the format says of a column.
    fn declared(&self, column: usize) -> Declared;
    /// Goes to the next row; `None` at the end. After an error that [`DataError::is_of_row`] more rows may follow.
    fn advance(&mut self) -> Option<Result<Location, DataError>>;
    /// BLAKE3 of the content in hex; asked for after the last row.
    fn version(&mut self) -> Result<String, DataError>;
    /// Allows another thread to read the remaining rows in advance. The current row is lost.
    fn read_ahead(&mut self) {}
    /// Encoding and separator of a text file.
    fn written(&self) -> Option<(&'static str, char)> {
        None
    }
    /// The name of the sheet, in a workbook.
    fn sheet(&self) -> Option<&str> {
        None
    }
    /// Whether the column names are a row like any other, which a file may lack.
    fn has_header_row(&self) -> bool {
        self.written().is_some() || self.sheet().is_some()
    }
    /// The value in a column for [`crate::TableFile::load`], where it is not the text of its cell.
    fn json(&self, _column: usize) -> Option<Value> {
        None
    }
    /// Whether a column has lists or objects, whose cells are their JSON text.
    fn is_nested(&self, _column: usize) -> bool {
        false
    }
    /// What was left out on the way to the first row, or is read as something else than it looks like.
    fn skipped(&self) -> Vec<String> {
        Vec::new()
    }
    /// Columns that are not read, with what they hold.
    fn left_out(&self) -> &[String] {
        &[]
    }
    /// The classes whose numbers a column has, where the file names them.
    fn classes(&self, _column: usize) -> &[String] {
        &[]
    }
    /// An error of the current row, with the file that the row is in.
    fn blamed(&self, error: DataError) -> DataError {
        error
    }
    /// The path that selects a column's values, unless the file has that column.
    fn json_path(&self, _column: usize) -> Option<&JsonPath> {
        None
    }
    /// The place of the current row in its request.
    fn batch_row(&self) -> BatchRow {
        BatchRow::SINGLE
    }
    /// The rows of a prediction log that have been skipped so far.
    fn skipped_requests(&self) -> Skipped {
        Skipped::default()
    }
    /// Whether each row has a picture.
    fn has_pictures(&self) -> bool {
        false
    }
    /// The bytes of the current row's picture.
    fn picture(&self) -> Option<&[u8]> {
        None
    }
}

impl Cell<'_> {
    /// Its value, if that is a finite number in the simplest form.
    #[inline(always)]
    pub(crate) fn plain_number(self, decimal: Decimal) -> Option<f64> {
        match self {
            Self::Text(text) if decimal == Decimal::Point => short(text),
            Self::Number(number) => number.is_finite().then_some(number),
            Self::Integer(number) => i32::try_from(number).ok().map(f64::from),
            _ => None,
        }
    }

    /// Whether there is no value.
    pub(crate) fn is_missing(self) -> bool {
        match self {
            Self::Missing => true,
            Self::Text(text) => is_gap(trimmed(text)),
            Self::Number(number) => number.is_nan(),
            Self::Integer(_) | Self::Moment(..) | Self::Clock(..) => false,
        }
    }

    /// As text, without spaces around it; empty when missing.
    pub(crate) fn text(self) -> String {
        match self {
            Self::Missing => String::new(),
            Self::Text(text) => trimmed(text).to_owned(),
            Self::Number(number) if number.is_nan() => String::new(),
            Self::Number(number) => number.to_string(),
            Self::Integer(number) => number.to_string(),
            Self::Moment(moment, _) => moment.text(),
            Self::Clock(time, _) => time.to_owned(),
        }
    }
}
