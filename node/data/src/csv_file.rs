//! CSV files: which sign separates their values, which line is the header, and their rows.
//!
//! The header is the first of the first rows that names the id and the label, so a title above it is skipped. Where no
//! row does, the first that is not a title is taken, and the error about the missing column lists what was found.

mod records;
mod source;

use std::cmp::Reverse;
use std::path::{Path, PathBuf};

use fieldmark_protocol::encoding::{EncodingError, TextReader};

use crate::content::Content;
use crate::error::{DataError, Location, io_error};
use crate::header::{self, HEADER_ROWS};
use crate::options::ReadOptions;
use crate::table::{Cell, Cells, Declared, Table};
use records::{Broken, Records};
use source::FileEncoding;

/// Signs between values.
const SEPARATORS: [char; 4] = [',', ';', '\t', '|'];

/// The rows of a file.
pub(crate) struct CsvTable {
    path: PathBuf,
    records: Records,
    encoding: FileEncoding,
    names: Vec<String>,
    separator: char,
    skipped: Vec<String>,
    /// Under a data contract: whether it has a text column, whose lines can resemble rows.
    contract_has_text: Option<bool>,
}

/// How well a delimiter splits the first rows of a file; greater is better.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Fit {
    /// Whether the header has several columns, and the rows below it have as many.
    is_regular: bool,
    title_rows: Reverse<usize>,
    columns: usize,
}

impl Fit {
    fn of(rows: &[Vec<String>]) -> Option<Self> {
        // Excel's `sep=;` and a Markdown fence are not split like the rest.
        let is_remark = |row: &&Vec<String>| {
            row.first()
                .is_some_and(|cell| cell.starts_with("sep=") || cell.starts_with("```"))
        };
        let remarks = rows.iter().take_while(is_remark).count();
        let title_rows = remarks + header::below_title(rows.get(remarks..)?, |_| false);
        let mut table = rows
            .iter()
            .skip(title_rows)
            .filter(|row| !is_remark(row))
            .map(Vec::len);
        let columns = table.next().unwrap_or(0);
        let is_regular = columns > 1 && rows.len() > title_rows + 1 && table.all(|found| found == columns);
        let title_rows = if is_regular { title_rows } else { 0 };
        Some(Self {
            is_regular,
            title_rows: Reverse(title_rows),
            columns: rows.get(title_rows)?.len(),
        })
    }
}

impl CsvTable {
    /// Opens a file; `is_header` says whether names of columns are those of a dataset.
    pub(crate) fn open(
        path: &Path,
        options: &ReadOptions,
        is_header: impl Fn(&[String]) -> bool,
    ) -> Result<Self, DataError> {
        let encoding = FileEncoding::of(path, options)?;
        let (separators, rows) = if options.is_released() {
            (SEPARATORS.get(..1).unwrap_or_default(), 1)
        } else {
            (SEPARATORS.as_slice(), HEADER_ROWS)
        };
        let (mut best, mut open): (Option<(Fit, char, bool)>, _) = (None, None);
        // The earliest header wins, so a record that resembles one under another delimiter changes nothing.
        let mut found: Option<Self> = None;
        let manners = separators
            .iter()
            .flat_map(|separator| [(*separator, false), (*separator, true)]);
        for (separator, spaced) in manners {
            let mut table = Self::start(path, options, encoding, separator, spaced)?;
            let mut first = Vec::new();
            for _ in 0..rows {
                match table.next_names() {
                    Ok(true)
                        if found
                            .as_ref()
                            .is_none_or(|found| table.records.line < found.records.line) => {}
                    Ok(_) => break,
                    // A quote that stands inside a value seems to open one where another sign separates them.
                    Err(quote @ Broken::Quote(_)) => {
                        open.get_or_insert(table.broken(quote));
                        break;
                    }
                    Err(error) => return Err(table.broken(error)),
                }
                first.push(table.names.clone());
                // Where a space follows each separator, quotes stand behind it.
                if !options.is_released() && !spaced && table.records.is_spaced() {
                    break;
                }
                if is_header(&table.names) {
                    if first.len() == 1 {
                        return Ok(table);
                    }
                    found = Some(table);
                    break;
                }
            }
            if let Some(fit) = Fit::of(&first).filter(|fit| best.is_none_or(|(best, ..)| *fit > best)) {
                best = Some((fit, separator, spaced && fit.is_regular));
            }
        }
        if let Some(table) = found {
            return Ok(table);
        }
        let Some((fit, separator, spaced)) = best else {
            let path = path.to_owned();
            return Err(open.unwrap_or(DataError::Empty { path }));
        };
        let mut table = Self::start(path, options, encoding, separator, spaced)?;
        for _ in 0..=fit.title_rows.0 {
            table.next_names().map_err(|error| table.broken(error))?;
        }
        Ok(table)
    }

    fn start(
        path: &Path,
        options: &ReadOptions,
        encoding: FileEncoding,
        separator: char,
        spaced: bool,
    ) -> Result<Self, DataError> {
        let content = Content::open(path).map_err(|e| io_error(path, "open", e))?;
        let source =
            TextReader::new(content, Some(encoding.encoding)).map_err(|e| io_error(path, "read", e))?;
        Ok(Self {
            path: path.to_owned(),
            records: Records::new(source, u8::try_from(separator).unwrap_or(b','), spaced),
            encoding,
            names: Vec::new(),
            separator,
            skipped: Vec::new(),
            contract_has_text: options.contract.as_ref().map(|contract| contract.has_text()),
        })
    }

    /// Takes the next row that is not blank for the header; false at the end.
    fn next_names(&mut self) -> Result<bool, Broken> {
        if !self.names.is_empty() {
            self.skipped = vec![format!(
                "skipped the title above the header (up to line {})",
                self.records.line
            )];
        }
        while self.records.advance()? {
            if !self.records.is_blank() {
                self.names = self.records.values().map(|name| name.trim().to_owned()).collect();
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn broken(&self, error: Broken) -> DataError {
        let path = self.path.clone();
        match error {
            Broken::Io(error) => io_error(&path, "read", error),
            Broken::Quote(line) => DataError::Csv {
                path,
                location: Some(Location::Line(line)),
                detail: "unclosed quote".to_owned(),
                fix: "close the quote, or double any quote inside a value",
            },
            Broken::Encoding => {
                let (line, encoding) = (self.records.line, self.encoding.encoding.name());
                self.encoding
                    .refusal(&path, EncodingError::Malformed { line, encoding })
            }
        }
    }

    /// Whether the current row is the fence around a table that was copied from Markdown.
    fn is_fence(&self) -> bool {
        let is_alone = self.records.len() == 1 && self.names.len() > 1;
        is_alone && self.records.get(0).is_some_and(|value| value.trim_end() == "```")
    }

    /// Under a data contract: whether two stray quotes may have merged several rows into the current one. Reading or dropping it
    /// would let one row remove others.
    fn may_be_merged(&self) -> bool {
        let width = || {
            self.names
                .iter()
                .rposition(|name| !name.is_empty())
                .map_or(0, |at| at + 1)
        };
        self.contract_has_text
            .is_some_and(|has_text| !(has_text && self.fits()) && self.records.may_hold_another_row(width()))
    }

    /// Whether the current row fits the header: beyond it, and for columns without a name, nothing need be there.
    fn fits(&self) -> bool {
        let (found, expected) = (self.records.len(), self.names.len());
        found == expected
            || (found > expected
                && (expected..found)
                    .all(|at| self.records.get(at).is_none_or(|value| value.trim().is_empty())))
            || (found < expected && self.names.iter().skip(found).all(String::is_empty))
    }
}

impl Cells for CsvTable {
    #[inline]
    fn cell(&self, column: usize) -> Cell<'_> {
        self.records.get(column).map_or(Cell::Missing, Cell::Text)
    }
}

impl Table for CsvTable {
    fn names(&self) -> &[String] {
        &self.names
    }

    fn declared(&self, _column: usize) -> Declared {
        Declared::Texts
    }

    fn advance(&mut self) -> Option<Result<Location, DataError>> {
        loop {
            match self.records.advance() {
                Ok(true) if self.records.is_blank() || self.is_fence() => {}
                Ok(true) => break,
                Ok(false) => return None,
                Err(error) => return Some(Err(self.broken(error))),
            }
        }
        let location = Location::Line(self.records.line);
        if self.may_be_merged() {
            return Some(Err(DataError::Csv {
                path: self.path.clone(),
                location: Some(location),
                detail: "a quoted value continues into a line that looks like another row".to_owned(),
                fix: "double any quote inside a value; if the line break is intended, remove that column or save the table as Parquet",
            }));
        }
        if self.fits() {
            return Some(Ok(location));
        }
        Some(Err(DataError::Width {
            path: self.path.clone(),
            location,
            expected: self.names.len() as u64,
            found: self.records.len() as u64,
        }))
    }

    fn version(&mut self) -> Result<String, DataError> {
        let version = self.records.version();
        version.map_err(|e| io_error(&self.path, "read", e))
    }

    fn read_ahead(&mut self) {
        self.records.read_ahead();
    }

    fn written(&self) -> Option<(&'static str, char)> {
        Some((self.encoding.encoding.name(), self.separator))
    }

    fn skipped(&self) -> Vec<String> {
        self.skipped.clone()
    }
}
