//! Tables as they stand, for readers who know themselves what the columns mean: what language models are asked about, and scores
//! that other tools saved.

use std::fs::File;
use std::io::{BufRead as _, BufReader, Read as _};
use std::path::Path;

use serde_json::{Map, Value};

use crate::error::{DataError, io_error};
use crate::format;
use crate::options::ReadOptions;
use crate::roles::{is_total, position};
use crate::table::{Cell, Table};
use crate::value::trimmed;

/// Most rows that are held in memory.
const ROWS_MAX: usize = 2_000_000;
/// Most bytes of a file that is one JSON array.
const ARRAY_BYTES_MAX: u64 = 1 << 30;
/// Most rows between a title and the header.
const TITLE_ROWS: usize = 12;
/// Names that tell a header from a title above it, where two are in one row.
const USUAL: [&str; 22] = [
    "id",
    "record_id",
    "sample_id",
    "doc_id",
    "text",
    "question",
    "prompt",
    "input",
    "query",
    "instruction",
    "context",
    "document",
    "article",
    "source",
    "label",
    "target",
    "class",
    "answer",
    "answers",
    "reference",
    "output",
    "summary",
];

/// Rows of a table.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct RawTable {
    /// Of the columns.
    pub names: Vec<String>,
    /// The values of each row, as many as there are columns. Those of tables are texts, what is missing is null, and lines of JSON
    /// may hold anything.
    pub rows: Vec<Vec<Value>>,
    /// What was done without being asked.
    pub notes: Vec<String>,
}

/// Reads a CSV or Parquet file, or records in JSON: one to a line, or all in an array.
///
/// # Errors
/// [`DataError`] naming the file and the line.
pub fn raw_table(path: &Path, options: &ReadOptions) -> Result<RawTable, DataError> {
    let ending = path.extension().and_then(|ending| ending.to_str());
    let mut found = match ending.map(str::to_lowercase).as_deref() {
        Some("jsonl" | "ndjson" | "json") => of_json(path)?,
        _ => of_table(path, options)?,
    };
    if found.rows.is_empty() {
        return Err(DataError::Empty {
            path: path.to_owned(),
        });
    }
    for stated in [&options.id, &options.label, &options.text].into_iter().flatten() {
        if position(&found.names, stated).is_none() {
            let detail = format!(
                "column '{stated}' not found (available: {})",
                found.names.join(", ")
            );
            return Err(DataError::options(path, detail));
        }
    }
    found
        .names
        .iter_mut()
        .for_each(|name| *name = name.trim().to_owned());
    Ok(found)
}

fn too_long(path: &Path) -> DataError {
    DataError::options(
        path,
        format!("the file has more than {ROWS_MAX} rows; use a subset"),
    )
}

fn of_table(path: &Path, options: &ReadOptions) -> Result<RawTable, DataError> {
    let stated = [&options.id, &options.label, &options.text];
    let stated: Vec<&String> = stated.into_iter().flatten().collect();
    let is_header = |names: &[String]| {
        let usual = USUAL
            .iter()
            .filter(|name| position(names, name).is_some())
            .count();
        match stated.is_empty() {
            true => usual >= 2,
            false => stated.iter().all(|name| position(names, name).is_some()),
        }
    };
    let mut table = format::table_with(path, options, &is_header)?;
    let (names, mut rows, mut aside) = (table.names().to_vec(), Vec::new(), Vec::new());
    while let Some(location) = table.advance() {
        let location = location?;
        if rows.len() == ROWS_MAX {
            return Err(too_long(path));
        }
        match is_aside(&*table, &names) {
            Some(what) => aside.push(format!("{location} {what} and was skipped")),
            None => rows.push((0..names.len()).map(|column| value(table.cell(column))).collect()),
        }
    }
    let (mut names, mut notes) = (names, table.skipped());
    if let Some(at) = below_a_title(&names, &rows) {
        names = rows
            .drain(..=at)
            .next_back()
            .unwrap_or_default()
            .iter()
            .map(|name| name.as_str().unwrap_or_default().to_owned())
            .collect();
        notes.push(format!(
            "using the row with {} as the header; the rows above it were skipped as a title",
            names.join(", ")
        ));
    }
    notes.append(&mut aside);
    if !table.left_out().is_empty() {
        notes.push(format!("ignored: {}", table.left_out().join(", ")));
    }
    Ok(RawTable { names, rows, notes })
}

/// Where the header is, if the first row names one column at most: it is a title then, and the first row that is complete has the names.
fn below_a_title(names: &[String], rows: &[Vec<Value>]) -> Option<usize> {
    let is_title = names.len() > 1 && names.iter().filter(|name| !name.trim().is_empty()).count() < 2;
    let is_complete = |row: &Vec<Value>| row.iter().all(Value::is_string);
    rows.iter()
        .take(TITLE_ROWS)
        .position(is_complete)
        .filter(|_| is_title)
}

/// What the current row is if it is no record.
fn is_aside(table: &dyn Table, names: &[String]) -> Option<&'static str> {
    let text = |column| match table.cell(column) {
        Cell::Text(text) => Some(trimmed(text)),
        _ => None,
    };
    let mut cells = names
        .iter()
        .enumerate()
        .map(|(column, name)| (name, text(column)));
    if cells
        .clone()
        .all(|(name, text)| text.unwrap_or_default() == name.trim())
    {
        return Some("repeats the header");
    }
    let is_partly = (0..names.len()).any(|column| table.cell(column).is_missing());
    let adds_up = cells.any(|(_, text)| text.is_some_and(is_total));
    (is_partly && adds_up).then_some("is a totals row")
}

fn value(cell: Cell<'_>) -> Value {
    match cell {
        // Words such as `NA` may be answers; who reads the column knows.
        Cell::Text(text) if trimmed(text).is_empty() => Value::Null,
        cell if matches!(cell, Cell::Text(_)) || !cell.is_missing() => Value::String(cell.text()),
        _ => Value::Null,
    }
}

fn ending_is_json(path: &Path) -> bool {
    path.extension()
        .is_some_and(|ending| ending.eq_ignore_ascii_case("json"))
}

fn of_json(path: &Path) -> Result<RawTable, DataError> {
    let file = File::open(path).map_err(|error| io_error(path, "open", error))?;
    let bytes = file
        .metadata()
        .map_err(|error| io_error(path, "read", error))?
        .len();
    let mut file = BufReader::new(file);
    let start = file.fill_buf().map_err(|error| io_error(path, "read", error))?;
    let is_array = start.iter().find(|byte| !byte.is_ascii_whitespace()) == Some(&b'[');
    let broken = |line: usize, error: serde_json::Error| {
        let detail = format!(
            "line {line} is not a valid JSON record ({error}); expected one object per line, such as {{\"text\": \"…\", \
             \"label\": \"…\"}}"
        );
        DataError::options(path, detail)
    };
    let mut records: Vec<Map<String, Value>> = Vec::new();
    if is_array {
        if bytes > ARRAY_BYTES_MAX {
            return Err(DataError::options(
                path,
                "a JSON array is limited to 1 GiB; use JSON Lines, with one record per line".to_owned(),
            ));
        }
        let mut text = Vec::new();
        file.read_to_end(&mut text)
            .map_err(|error| io_error(path, "read", error))?;
        records = serde_json::from_slice(&text).map_err(|error| broken(error.line(), error))?;
    } else {
        for (at, line) in file.split(b'\n').enumerate() {
            let line = line.map_err(|error| io_error(path, "read", error))?;
            let line = line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&line);
            if line.trim_ascii().is_empty() {
                continue;
            }
            if records.len() == ROWS_MAX {
                return Err(too_long(path));
            }
            records.push(serde_json::from_slice(line).map_err(|error| broken(at + 1, error))?);
        }
    }
    let is_one =
        |record: &Map<String, Value>| record.values().any(|value| value.is_array() || value.is_object());
    if let ([only], false) = (records.as_slice(), is_array)
        && ending_is_json(path)
        && is_one(only)
    {
        let detail = "the file is a single JSON object, not a table; expected one object per line or an array of objects";
        return Err(DataError::options(path, detail.to_owned()));
    }
    let mut names: Vec<String> = Vec::new();
    for name in records.iter().flat_map(Map::keys) {
        if !names.contains(name) {
            names.push(name.clone());
        }
    }
    let row = |mut record: Map<String, Value>| {
        names
            .iter()
            .map(|name| record.remove(name).unwrap_or_default())
            .collect()
    };
    let rows = records.into_iter().map(row).collect();
    Ok(RawTable {
        names,
        rows,
        notes: Vec::new(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(name: &str, text: &str) -> RawTable {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join(name);
        std::fs::write(&path, text).unwrap();
        raw_table(&path, &ReadOptions::default()).unwrap()
    }

    #[test]
    fn rows_are_given_as_they_stand() {
        let found = read(
            "tickets.csv",
            "Tickets of May\n\ntext;label\n\"My card; lost\";card\nNA;\ntext;label\nTotal;\n",
        );
        assert_eq!(found.names, ["text", "label"]);
        let rows: Vec<Vec<Option<&str>>> = found
            .rows
            .iter()
            .map(|row| row.iter().map(Value::as_str).collect())
            .collect();
        assert_eq!(
            rows,
            [vec![Some("My card; lost"), Some("card")], vec![Some("NA"), None]]
        );
        assert_eq!(found.notes.len(), 3, "{:?}", found.notes);
    }

    #[test]
    fn a_title_above_names_in_any_language_is_no_header() {
        let found = read(
            "Anfragen.csv",
            "Kundenanfragen 2026;;\r\n;;\r\nNr;Nachricht;Kategorie\r\n1;Karte weg;Karte\r\n2;;Konto\r\n",
        );
        assert_eq!(found.names, ["Nr", "Nachricht", "Kategorie"]);
        assert_eq!((found.rows.len(), &found.rows[1][1]), (2, &Value::Null));
    }

    #[test]
    fn records_in_json_are_rows_too() {
        let lines =
            "{\"question\":\"1+1?\",\"answers\":[\"2\",\"two\"]}\n\n{\"question\":\"2+2?\",\"level\":3}\n";
        let found = read("sums.jsonl", lines);
        assert_eq!(found.names, ["answers", "question", "level"]);
        assert_eq!(found.rows[1], [Value::Null, "2+2?".into(), 3.into()]);
        let array = read("sums.json", "[{\"question\":\"1+1?\"}]");
        assert_eq!(array.rows, [["1+1?"]]);
    }
}
