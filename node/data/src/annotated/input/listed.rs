//! Tables whose rows come from a reader of annotations rather than from a file format.

use std::path::{Path, PathBuf};

use serde_json::Value;

use super::lines;
use crate::content::Content;
use crate::error::{DataError, Location, io_error};
use crate::json_file;
use crate::table::{Cell, Cells, Declared, Table};

type Values = Box<dyn Iterator<Item = Result<(Location, Vec<Value>), DataError>>>;

/// Rows of JSON values.
pub(in crate::annotated) struct Listed {
    path: PathBuf,
    names: Vec<String>,
    rows: Values,
    row: Vec<Value>,
    written: Option<(&'static str, char)>,
    notes: Vec<String>,
    /// `None` if it is the hash of the file at `path`.
    version: Option<String>,
}

impl Listed {
    pub(in crate::annotated) fn new(path: &Path, names: Vec<String>, rows: Values) -> Self {
        Self {
            path: path.to_owned(),
            names,
            rows,
            row: Vec::new(),
            written: None,
            notes: Vec::new(),
            version: None,
        }
    }

    pub(in crate::annotated) fn with_note(mut self, note: Option<String>) -> Self {
        self.notes.extend(note);
        self
    }

    pub(in crate::annotated) fn with_version(mut self, version: String) -> Self {
        self.version = Some(version);
        self
    }

    /// Tab-separated lines in which a quote is a character like any other, as in Common Voice and MS MARCO. Without `names`, the
    /// first line has them.
    pub(in crate::annotated) fn unquoted(path: &Path, names: Option<&[&str]>) -> Result<Self, DataError> {
        let mut lines = lines(path)?.filter(|line| !matches!(line, Ok((_, line)) if line.is_empty()));
        let names = match names {
            Some(names) => Vec::from_iter(names.iter().copied().map(str::to_owned)),
            None => {
                let header = lines
                    .next()
                    .transpose()?
                    .map(|(_, line)| line)
                    .unwrap_or_default();
                header.split('\t').map(|name| name.trim().to_owned()).collect()
            }
        };
        let expected = names.len();
        let rows = lines.map(move |line| {
            let (origin, line) = line?;
            // Empty fields at the end of a line were trimmed with it.
            match Vec::from_iter(line.split('\t').map(field)) {
                values if values.len() <= expected => Ok((origin.location, values)),
                values => Err(DataError::Width {
                    path: origin.path.to_path_buf(),
                    location: origin.location,
                    expected: expected as u64,
                    found: values.len() as u64,
                }),
            }
        });
        let text = Content::text(path).map_err(|error| io_error(path, "open", error))?;
        Ok(Self {
            written: Some((text.encoding().name(), '\t')),
            ..Self::new(path, names, Box::new(rows))
        })
    }
}

/// A field as it is, unless a CSV writer has evidently quoted it: `"say ""yes"""`.
fn field(text: &str) -> Value {
    let inner = text.strip_prefix('"').and_then(|text| text.strip_suffix('"'));
    let escaped = inner.filter(|inner| inner.contains('"') && !inner.replace("\"\"", "").contains('"'));
    escaped.map_or_else(|| text.into(), |inner| inner.replace("\"\"", "\"").into())
}

impl Cells for Listed {
    fn cell(&self, column: usize) -> Cell<'_> {
        self.row.get(column).map_or(Cell::Missing, json_file::cell)
    }
}

impl Table for Listed {
    fn names(&self) -> &[String] {
        &self.names
    }

    fn declared(&self, _column: usize) -> Declared {
        Declared::Texts
    }

    fn advance(&mut self) -> Option<Result<Location, DataError>> {
        Some(self.rows.next()?.map(|(location, row)| {
            self.row = row;
            location
        }))
    }

    fn version(&mut self) -> Result<String, DataError> {
        if let Some(version) = &self.version {
            return Ok(version.clone());
        }
        let version = Content::open(&self.path).and_then(|mut content| content.version());
        version.map_err(|error| io_error(&self.path, "read", error))
    }

    fn written(&self) -> Option<(&'static str, char)> {
        self.written
    }

    fn skipped(&self) -> Vec<String> {
        self.notes.clone()
    }

    fn json(&self, column: usize) -> Option<Value> {
        self.row.get(column).cloned()
    }
}
