//! A table of any length, one row at a time, and the numbers and times in its cells. Each cell is read by itself.

use std::borrow::Cow;
use std::fmt;
use std::ops::Range;
use std::path::PathBuf;

use serde_json::Value;

use crate::date;
use crate::error::{DataError, Location, shortened};
use crate::folder::Folder;
use crate::format::{self, Purpose};
use crate::path_table::{BatchRow, Skipped};
use crate::roles::required;
use crate::table::{Cell, Table};
use crate::table_file::TableFile;
use crate::value::{Decimal, Shape, number, shape, trimmed};

/// The Unix seconds of plausible times, from 1990 to 2286. No number is in this range in two units.
const SECONDS: Range<u64> = 631_152_000..10_000_000_000;

/// A cursor over the rows of a file, or of a directory of its parts.
pub struct TableStream {
    path: PathBuf,
    parts: Vec<PathBuf>,
    table: Box<dyn Table>,
}

/// How the path of a column ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PathEnd<'a> {
    /// With a key that names the value, such as `p_fraud`.
    Name(&'a str),
    /// With a position, such as `[1]`.
    Index,
    /// With a key such as `data`, which says nothing about the value.
    Container,
}

impl TableFile<'_> {
    /// Opens a cursor. The header is the first line with the columns that the options name.
    ///
    /// # Errors
    /// [`DataError`] naming the file.
    pub fn stream(self) -> Result<TableStream, DataError> {
        let path = self.path;
        let mut options = self.options.clone();
        // Columns are taken by name, so JSON objects may have their keys in any order.
        options.by_row = true;
        let folder = path.is_dir().then(|| Folder::find(path)).transpose()?;
        let parts = folder.map(|folder| folder.parts);
        if parts.as_ref().is_some_and(Vec::is_empty) {
            return Err(DataError::options(
                path,
                "the directory has no Parquet, CSV or JSON parts, or has other files among them; remove those, or pass a \
                 subdirectory".to_owned(),
            ));
        }
        Ok(TableStream {
            table: format::table(path, &options, Purpose::Raw)?,
            parts: parts.unwrap_or_default(),
            path: path.to_owned(),
        })
    }
}

impl TableStream {
    /// The names of the columns.
    #[must_use]
    pub fn names(&self) -> &[String] {
        self.table.names()
    }

    /// What the reader did without being asked.
    #[must_use]
    pub fn notes(&self) -> Vec<String> {
        self.table.skipped()
    }

    /// The index of a column.
    ///
    /// # Errors
    /// It is missing, repeated or unreadable.
    pub fn column(&self, name: &str) -> Result<usize, DataError> {
        format::check_read(&self.path, &*self.table, std::iter::once(name))?;
        let names = self.names();
        let at = required(&self.path, names, name)?;
        if names
            .iter()
            .skip(at + 1)
            .any(|other| Some(other) == names.get(at))
        {
            return Err(DataError::ColumnTwice {
                path: self.path.clone(),
                column: shortened(name),
            });
        }
        Ok(at)
    }

    /// Goes to the next row; `None` at the end. More rows follow an error that [`DataError::is_of_row`].
    pub fn advance(&mut self) -> Option<Result<Location, DataError>> {
        let mut next = self.table.advance()?;
        if let Err(DataError::Annotation { path, location, .. }) = &mut next {
            let (part, own) = location.split();
            if let Some(file) = self.parts.get(part.saturating_sub(1)) {
                path.clone_from(file);
                *location = own;
            }
        }
        Some(next)
    }

    /// How the path of a column ends; `None` for a column of the file.
    #[must_use]
    pub fn path_end(&self, column: usize) -> Option<PathEnd<'_>> {
        let path = self.table.json_path(column)?;
        // A column that was renamed has the name that the user gave it.
        let is_renamed = self.names().get(column) != Some(&path.text);
        (!is_renamed).then(|| match path.key() {
            Some(key) => PathEnd::Name(key),
            None if path.is_indexed() => PathEnd::Index,
            None => PathEnd::Container,
        })
    }

    /// The place of the current row in its request.
    #[must_use]
    pub fn batch_row(&self) -> BatchRow {
        self.table.batch_row()
    }

    /// The rows without a prediction that have been skipped so far.
    #[must_use]
    pub fn skipped(&self) -> Skipped {
        self.table.skipped_requests()
    }

    /// The file and the line or row of a location.
    #[must_use]
    pub fn describe(&self, location: Location) -> String {
        let (part, location) = location.split();
        let file = self.parts.get(part.saturating_sub(1)).unwrap_or(&self.path);
        format!("{}, {location}", file.display())
    }

    /// A cell of the current row: empty if it is missing, JSON if it is nested, and a class index as the name that the file gives it.
    #[must_use]
    pub fn text(&self, column: usize) -> Cow<'_, str> {
        match self.table.cell(column) {
            Cell::Text(text) => trimmed(text).into(),
            Cell::Integer(index) if !self.table.classes(column).is_empty() => {
                let class = usize::try_from(index)
                    .ok()
                    .and_then(|index| self.table.classes(column).get(index));
                class.map_or("", String::as_str).into()
            }
            cell => match self.table.json(column) {
                None | Some(Value::Null) => cell.text().into(),
                Some(Value::String(text)) => text.into(),
                Some(other) => other.to_string().into(),
            },
        }
    }

    /// Whether a cell is a floating-point number so large that integers are rounded.
    #[must_use]
    pub fn is_rounded(&self, column: usize) -> bool {
        let bits = || {
            if self.table.is_single_precision(column) {
                24
            } else {
                53
            }
        };
        matches!(self.table.cell(column), Cell::Number(number) if number.abs() >= 2_f64.powi(bits()))
    }
}

impl fmt::Debug for TableStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TableStream({})", self.path.display())
    }
}

/// The finite number in a cell. `0,25` has a decimal comma and `1.250` a decimal point; `1,250` is ambiguous, and is not read.
#[must_use]
pub fn cell_number(text: &str) -> Option<f64> {
    let decimal = match text.contains(',').then(|| shape(text)) {
        None => Decimal::Point,
        Some(Shape::Only(decimal)) => decimal,
        Some(_) => return None,
    };
    number(text, decimal).filter(|number| number.is_finite())
}

/// The Unix milliseconds of a date, of a time, or of a Unix time in seconds to nanoseconds. A time without a zone is in UTC.
///
/// # Errors
/// What is wrong with it, and which forms are read.
pub fn cell_time_ms(text: &str) -> Result<u64, String> {
    let is_compact = text.len() == 8 && text.bytes().all(|byte| byte.is_ascii_digit());
    let moment = match (text.get(..4), text.get(4..6), text.get(6..)) {
        (Some(year), Some(month), Some(day)) if is_compact => {
            date::moment(&format!("{year}-{month}-{day}"), None)
        }
        _ => date::moment(text, None),
    };
    let found = moment.and_then(|moment| {
        let seconds = u64::try_from(moment.seconds)
            .ok()
            .filter(|seconds| SECONDS.contains(seconds))?;
        Some(seconds * 1_000 + u64::from(moment.nanoseconds / 1_000_000))
    });
    found.or_else(|| unix_ms(text)).ok_or_else(|| {
        let problem = match moment {
            _ if text.is_empty() => return "the time is missing".to_owned(),
            Some(_) => "is not between 1990 and 2286",
            None if date::spelling(text).is_some() => "is in a format in which day and month are ambiguous",
            None => "is not understood",
        };
        format!("the time '{}' {problem}; use ISO 8601, such as 2026-12-20T08:30:00Z, or Unix seconds or milliseconds", shortened(text))
    })
}

fn unix_ms(text: &str) -> Option<u64> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    fraction.bytes().all(|byte| byte.is_ascii_digit()).then_some(())?;
    let units: u64 = whole.parse().ok()?;
    if SECONDS.contains(&units) {
        let digits = fraction.bytes().chain([b'0'; 3]).take(3);
        return Some(digits.fold(units, |ms, digit| ms * 10 + u64::from(digit - b'0')));
    }
    [units, units / 1_000, units / 1_000_000]
        .into_iter()
        .find(|ms| SECONDS.contains(&(ms / 1_000)))
}
