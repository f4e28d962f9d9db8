//! What the readers of annotations share: tables of any format as JSON values, lines of text, and the choice of a split.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::io::{BufRead as _, BufReader, Read as _};
use std::path::{Path, PathBuf};
use std::rc::Rc;

use fieldmark_protocol::encoding::without_bom;
use serde_json::Value;

use super::{Header, TEXT_BYTES_MAX, bounded};
use crate::content::{Content, text_start};
use crate::error::{DataError, Location, io_error, shortened};
use crate::folder;
use crate::format::{self, Purpose};
use crate::json_file::{self, flattened};
use crate::options::ReadOptions;
use crate::roles::position;
use crate::table::{Cell, Table};

mod listed;

pub(super) use listed::Listed;

/// Where a record is.
#[derive(Debug, Clone)]
pub(super) struct Origin {
    pub(super) path: Rc<Path>,
    pub(super) location: Location,
}

impl Origin {
    pub(super) fn error(&self, detail: impl Display) -> DataError {
        DataError::Annotation {
            path: self.path.to_path_buf(),
            location: self.location,
            detail: detail.to_string().into(),
        }
    }
}

/// A table, which is streamed.
pub(super) struct Input {
    pub(super) path: Rc<Path>,
    pub(super) table: Box<dyn Table>,
    names: Rc<[String]>,
    /// The `names` by the version that introduced them, oldest first.
    generations: Vec<Vec<String>>,
    /// The columns of [`Record::cells`].
    kept: Vec<usize>,
}

impl Input {
    /// Opens a table whose header has the column of `--text` or one of the `usual` ones.
    pub(super) fn open(path: &Path, options: &ReadOptions, usual: &[&str]) -> Result<Self, DataError> {
        // Columns are found by name, so the keys of JSON objects may be in any order.
        let reading = &ReadOptions {
            by_row: true,
            encoding: options.known_encoding(),
            layout: None,
            ..options.clone()
        };
        let is_header = |names: &[String]| {
            let names = options.mapping.renamed(names);
            usual
                .iter()
                .copied()
                .chain(options.text.as_deref())
                .any(|name| position(&names, name).is_some())
        };
        let table = match path.is_dir() {
            true => format::table(path, reading, Purpose::Raw)?,
            false => options
                .mapping
                .table(path, format::file(path, reading, Purpose::Raw, is_header)?)?,
        };
        Self::new(path, table, options)
    }

    /// Reads rows that were prepared for it, with the columns that `--column` renames.
    pub(super) fn listed(path: &Path, rows: Listed, options: &ReadOptions) -> Result<Self, DataError> {
        Self::new(path, options.mapping.table(path, Box::new(rows))?, options)
    }

    fn new(path: &Path, table: Box<dyn Table>, options: &ReadOptions) -> Result<Self, DataError> {
        let mut seen = std::collections::BTreeSet::new();
        if let Some(twice) = table
            .names()
            .iter()
            .find(|name| !name.is_empty() && !seen.insert(*name))
        {
            return Err(DataError::ColumnTwice {
                path: path.to_owned(),
                column: shortened(twice),
            });
        }
        Ok(Self {
            path: path.into(),
            names: table.names().into(),
            generations: generations(table.names(), options),
            table,
            kept: Vec::new(),
        })
    }

    /// The first of these columns that the table has, preferring those of earlier versions. In JSON, one record can add a column,
    /// which must not take the place of the one that the others use.
    pub(super) fn find(&self, usual: &[&str]) -> Option<usize> {
        let name = self.generations.iter().find_map(|names| {
            let at = usual.iter().find_map(|name| position(names, name))?;
            names.get(at)
        })?;
        self.names.iter().position(|own| own == name)
    }

    /// Among how many columns [`Self::find`] chooses.
    pub(super) fn candidates(&self, usual: &[&str]) -> usize {
        let count = |names: &Vec<String>| usual.iter().filter_map(|name| position(names, name)).count();
        let mut counts = self.generations.iter().map(count);
        counts.find(|count| *count > 0).unwrap_or(0)
    }

    /// The `stated` column, or else the first of the `usual` ones.
    pub(super) fn require(&self, stated: Option<&str>, usual: &[&str]) -> Result<usize, DataError> {
        let wanted = if stated.is_some() {
            stated.as_slice()
        } else {
            usual
        };
        self.find(wanted).ok_or_else(|| {
            let available = folder::listed(&[&self.names, self.table.left_out()].concat());
            DataError::options(
                &self.path,
                format!(
                    "column '{}' not found (available: {available}); add it, or rename a column",
                    wanted.join("' or '")
                ),
            )
        })
    }

    /// The header of a dataset with all but the `used` columns. They are sorted, so that no record decides their order.
    pub(super) fn header(&mut self, used: &[Option<usize>]) -> Header {
        let mut kept = Vec::from_iter(
            self.names
                .iter()
                .cloned()
                .zip(0..)
                .filter(|(name, at)| !name.is_empty() && !used.contains(&Some(*at))),
        );
        kept.sort();
        let (names, kept) = kept.into_iter().unzip();
        self.kept = kept;
        Header {
            path: self.path.to_path_buf(),
            names,
            generations: self.generations.clone(),
            written: self.table.written(),
            notes: self.table.skipped(),
            ..Header::default()
        }
    }

    fn value(&self, column: usize) -> Value {
        match self.table.cell(column) {
            Cell::Missing => self.table.json(column).unwrap_or_default(),
            Cell::Text(text) if crate::is_sql_null(text) => Value::Null,
            Cell::Text(text) => text.into(),
            Cell::Number(number) => number.into(),
            other => other.text().into(),
        }
    }
}

/// Groups a table's columns by the version that introduced them. A name that the owner gave with `--column` counts as oldest.
fn generations(names: &[String], options: &ReadOptions) -> Vec<Vec<String>> {
    let known = options.layout.iter().flat_map(|layout| &layout.generations);
    let mut ranks = BTreeMap::new();
    for (rank, earlier) in known.enumerate() {
        ranks.extend(earlier.iter().map(|name| (name, rank)));
    }
    if !ranks.is_empty() {
        ranks.extend(options.mapping.columns.values().map(|name| (name, 0)));
    }
    let mut groups = BTreeMap::<usize, Vec<String>>::new();
    for name in names {
        let rank = ranks.get(name).copied().unwrap_or(usize::MAX);
        groups.entry(rank).or_default().push(name.clone());
    }
    groups.into_values().collect()
}

impl Iterator for Input {
    type Item = Result<Record, DataError>;

    fn next(&mut self) -> Option<Self::Item> {
        Some(self.table.advance()?.map(|location| Record {
            origin: Origin {
                path: Rc::clone(&self.path),
                location,
            },
            names: Rc::clone(&self.names),
            values: (0..self.names.len()).map(|at| self.value(at)).collect(),
            cells: self.kept.iter().map(|at| flattened(self.value(*at))).collect(),
        }))
    }
}

/// A row of an [`Input`].
pub(super) struct Record {
    pub(super) origin: Origin,
    /// The values of the columns in [`Input::header`].
    pub(super) cells: Vec<Value>,
    names: Rc<[String]>,
    values: Vec<Value>,
}

impl Record {
    pub(super) fn error(&self, column: usize, detail: impl Display) -> DataError {
        self.origin.error(format!(
            "column '{}': {detail}",
            shortened(self.names.get(column).map_or("", String::as_str))
        ))
    }

    /// A cell without surrounding spaces; empty if it is missing.
    pub(super) fn word(&self, column: usize) -> String {
        self.values.get(column).map(word).unwrap_or_default()
    }

    /// Whether a cell is absent, null or a blank string.
    pub(super) fn is_blank(&self, column: usize) -> bool {
        self.values.get(column).is_none_or(Value::is_null) || self.is_blank_string(column)
    }

    pub(super) fn is_blank_string(&self, column: usize) -> bool {
        self.values
            .get(column)
            .and_then(Value::as_str)
            .is_some_and(|text| text.trim().is_empty())
    }

    /// A cell as it is written, which must not be blank.
    pub(super) fn text(&self, column: usize) -> Result<String, DataError> {
        let text = self
            .values
            .get(column)
            .and_then(Value::as_str)
            .map_or_else(|| self.word(column), str::to_owned);
        if text.trim().is_empty() {
            return Err(self.error(column, "expected text, found none; add it or remove the row"));
        }
        bounded("the text", text).map_err(|detail| self.error(column, detail))
    }

    /// A cell that is a list, or the JSON text of one.
    pub(super) fn list(&self, column: usize) -> Result<Vec<Value>, DataError> {
        let list = match self.values.get(column) {
            Some(Value::String(text)) => serde_json::from_str(text).ok(),
            other => other.and_then(Value::as_array).cloned(),
        };
        list.ok_or_else(|| self.error(column, "expected a JSON list, such as [\"a\", \"b\"] or []"))
    }
}

/// A string or number as text; empty for anything else.
pub(super) fn word(value: &Value) -> String {
    json_file::cell(value).text()
}

/// The lines of a text file, without trailing spaces. An error ends the reading of the dataset.
pub(super) fn lines(
    path: &Path,
) -> Result<impl Iterator<Item = Result<(Origin, String), DataError>> + use<>, DataError> {
    let mut content = BufReader::new(Content::text(path).map_err(|error| io_error(path, "open", error))?);
    let path: Rc<Path> = path.into();
    Ok((1..).map_while(move |number| {
        let mut line = Vec::new();
        let problem = match (&mut content)
            .take(TEXT_BYTES_MAX as u64)
            .read_until(b'\n', &mut line)
        {
            Ok(0) => return None,
            Ok(TEXT_BYTES_MAX) => {
                format!("line {number}: it exceeds the limit of 1 MiB; expected lines of text")
            }
            Ok(_) => match content.get_ref().check(&line, number) {
                Ok(()) => {
                    let origin = Origin {
                        path: Rc::clone(&path),
                        location: Location::Line(number),
                    };
                    // Files that were concatenated keep their byte order marks.
                    let text = String::from_utf8_lossy(without_bom(&line).trim_ascii_end());
                    return Some(Ok((origin, text.into_owned())));
                }
                Err(problem) => problem.to_string(),
            },
            Err(error) => return Some(Err(io_error(&path, "read", error))),
        };
        Some(Err(DataError::options(&path, problem)))
    }))
}

/// The fields of a line, which are separated by tabs if it has any, and otherwise by spaces.
pub(super) fn fields(line: &str) -> Vec<&str> {
    match line.contains('\t') {
        true => line.split('\t').map(str::trim_ascii).collect(),
        false => line.split_ascii_whitespace().collect(),
    }
}

/// The first 64 KiB of a regular file; empty if it cannot be read.
pub(super) fn start(path: &Path) -> String {
    let content = path.is_file().then(|| Content::open(path).ok()).flatten();
    content
        .map(|content| text_start(content, 1 << 16))
        .unwrap_or_default()
}

/// The names in a directory, sorted; none if it cannot be listed.
pub(super) fn entries(directory: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    super::distinct(
        entries
            .filter_map(|entry| entry.file_name().into_string().ok())
            .filter(|name| !folder::is_litter(name)),
    )
}

/// Those of the `names` in a directory that belong to the split to evaluate on, with a note if there are others.
pub(super) fn split(directory: &Path, names: &[String], notes: &mut Vec<String>) -> Vec<PathBuf> {
    let named = Vec::from_iter(
        names
            .iter()
            .filter(|name| folder::set_of(name).is_some())
            .cloned(),
    );
    let chosen = folder::chosen(&named);
    let paths = Vec::from_iter(
        names
            .iter()
            .filter(|name| folder::set_of(name) == chosen)
            .map(|name| directory.join(name)),
    );
    notes.extend(
        chosen
            .filter(|_| paths.len() < names.len())
            .map(|chosen| folder::told(directory, names, chosen)),
    );
    paths
}
