//! Parquet files of flat columns, read in batches by the crate's column readers.
//!
//! Memory holds one batch and one page of each column. Of nested columns only pictures are read, `{bytes, path}` as Hugging Face's
//! datasets save them; the others are left out, except for [`crate::TableFile::load`]. Brotli is refused. The crate reserves, without
//! touching it, what a page's header announces: up to 2 GiB of addresses, no memory.

use std::cell::OnceCell;
use std::fs::File;
use std::panic::AssertUnwindSafe;
use std::path::{Path, PathBuf};

use jiff::Timestamp;
use jiff::tz::TimeZone;
use parquet::basic::{Compression, Type};
use parquet::column::reader::ColumnReader;
use parquet::errors::ParquetError;
use parquet::file::reader::{FileReader as _, SerializedFileReader};
use serde_json::Value;

use crate::error::{DataError, Location, io_error, shortened};
use crate::npz::hash;
use crate::table::{Cell, Cells, Declared, Table};
use crate::value::Decimal;
pub(crate) use columns::FILE;
use columns::{Column, Columns};
use nested::Nested;
use notes::Notes;
use values::{Meaning, Values};

mod columns;
mod nested;
mod notes;
mod values;

/// Most cells of a batch. Its rows are gathered from all columns, so it should stay in the second-level cache.
const BATCH_CELLS: usize = 1 << 15;
/// Columns that a note names.
const NAMED_MAX: usize = 5;
/// Most rows of a batch, and of one with pictures.
const BATCH_ROWS: usize = 1024;
const BATCH_PICTURES: usize = 16;
/// Fewest rows of a batch without pictures, so that a wide table is not decoded value by value.
const BATCH_ROWS_MIN: usize = 16;

const RESAVE: &str = "save it again, for example with pyarrow.parquet.write_table";

/// The rows of a file.
pub(crate) struct ParquetTable {
    path: PathBuf,
    reader: SerializedFileReader<File>,
    names: Vec<String>,
    /// Those of `names`, and after them one with pictures, where there is one.
    columns: Vec<Column>,
    pictures: bool,
    notes: Notes,
    /// The time zones of the flat columns that state a known one.
    zones: Vec<Option<TimeZone>>,
    /// Where nested columns are read: they follow the flat ones in `names`.
    nested: Option<Nested>,
    /// Columns that are not read, with what they hold.
    left_out: Vec<String>,
    /// What a picture without a name is called.
    unnamed: String,
    /// The next row group to open.
    group: usize,
    open: Vec<ColumnReader>,
    left_in_group: usize,
    batch: Vec<Values>,
    /// By column and row, the text of each floating-point number. Only the rules of CSV need it, and not for plain features.
    float_texts: Vec<OnceCell<Vec<String>>>,
    batch_rows: usize,
    /// The row of the batch that is read next; the current one is before it.
    at: usize,
    number: u64,
    failed: bool,
}

fn broken(path: &Path, detail: impl std::fmt::Display, fix: &'static str) -> DataError {
    DataError::Parquet {
        path: path.to_owned(),
        detail: detail.to_string().into(),
        fix,
    }
}

/// Runs what hands a file's bytes to the crate, whose assertions damaged bytes can trip.
fn guarded<T>(path: &Path, run: impl FnOnce() -> Result<T, DataError>) -> Result<T, DataError> {
    // What was being read is dropped by the caller, so nothing half-changed is seen again.
    std::panic::catch_unwind(AssertUnwindSafe(run))
        .unwrap_or_else(|_| Err(broken(path, "the file is corrupt", RESAVE)))
}

/// That every column lies in the file and is compressed in a way that is read here.
fn columns_are_read(
    path: &Path,
    reader: &SerializedFileReader<File>,
    file_bytes: u64,
) -> Result<(), DataError> {
    let groups = reader.metadata().row_groups().iter();
    for column in groups.flat_map(|group| group.columns()) {
        let name = shortened(&column.column_path().string());
        let read = matches!(
            column.compression(),
            Compression::UNCOMPRESSED
                | Compression::SNAPPY
                | Compression::GZIP(_)
                | Compression::LZ4
                | Compression::LZ4_RAW
                | Compression::ZSTD(_)
        );
        if !read {
            let detail = format!(
                "column '{name}' uses unsupported compression {}",
                column.compression()
            );
            let fix = "write it with compression snappy, zstd, lz4, gzip or none";
            return Err(broken(path, detail, fix));
        }
        // The crate asserts that these are not negative, and takes memory for what they say.
        let start = column
            .dictionary_page_offset()
            .unwrap_or(column.data_page_offset());
        let bytes = u64::try_from(column.compressed_size()).ok();
        let end = u64::try_from(start)
            .ok()
            .zip(bytes)
            .and_then(|(a, b)| a.checked_add(b));
        if column.data_page_offset() < 0 || end.is_none_or(|end| end > file_bytes) {
            let detail = format!("column '{name}' extends beyond the end of the file");
            return Err(broken(path, detail, RESAVE));
        }
    }
    Ok(())
}

/// Passes each row to `visit` as a JSON object with these `fields` of struct columns, written as `column.field`, where the file has them.
pub(crate) fn visit_structs(
    path: &Path,
    fields: &[&str],
    visit: &mut dyn FnMut(Value) -> Result<(), DataError>,
) -> Result<(), DataError> {
    let reader = ParquetTable::open(path)?.reader;
    let damaged = |error: ParquetError| broken(path, error, "restore the file");
    guarded(path, || {
        for row in nested::structs(reader, fields).map_err(damaged)? {
            visit(row.map_err(damaged)?)?;
        }
        Ok(())
    })
}

impl ParquetTable {
    pub(crate) fn open(path: &Path) -> Result<Self, DataError> {
        guarded(path, || Self::open_unguarded(path))
    }

    /// Opens a file with its lists, structs and maps, and without pictures.
    pub(crate) fn open_nested(path: &Path) -> Result<Self, DataError> {
        let mut table = Self::open(path)?;
        if std::mem::take(&mut table.pictures) {
            table.columns.pop();
        }
        let file = File::open(path).map_err(|e| io_error(path, "open", e))?;
        let (nested, unread) = guarded(path, || Nested::open(file).map_err(|e| table.damaged(&e)))?;
        table.left_out.retain(|column| !column.ends_with(" (nested)"));
        table.left_out.extend(unread);
        table.names.extend(nested.names());
        table.nested = Some(nested);
        Ok(table)
    }

    fn open_unguarded(path: &Path) -> Result<Self, DataError> {
        let file = File::open(path).map_err(|e| io_error(path, "open", e))?;
        let file_bytes = file.metadata().map_err(|e| io_error(path, "read", e))?.len();
        let unreadable = |e: ParquetError| broken(path, format!("not a valid Parquet file ({e})"), RESAVE);
        let reader = SerializedFileReader::new(file).map_err(unreadable)?;
        let about = reader.metadata().file_metadata();
        let notes = Notes::read(about.key_value_metadata().map_or(&[], Vec::as_slice));
        let mut found = Columns::of(about.schema_descr(), &notes);
        found
            .read
            .iter_mut()
            .for_each(|column| column.look(reader.metadata()));
        columns_are_read(path, &reader, file_bytes)?;
        let mut table = Self {
            path: path.to_owned(),
            pictures: found.pictures.is_some(),
            names: found.names,
            columns: found.read.into_iter().chain(found.pictures).collect(),
            notes,
            zones: Vec::new(),
            nested: None,
            left_out: found.left_out,
            unnamed: String::new(),
            reader,
            group: 0,
            open: Vec::new(),
            left_in_group: 0,
            batch: Vec::new(),
            float_texts: Vec::new(),
            batch_rows: 0,
            at: 0,
            number: 0,
            failed: false,
        };
        table.leave_bytes()?;
        let zone = |name: &String| notes::time_zone(table.notes.zones.get(name)?);
        table.zones = table.names.iter().map(zone).collect();
        Ok(table)
    }

    /// Leaves out columns that may have texts, as some programs do not say so, and have none.
    fn leave_bytes(&mut self) -> Result<(), DataError> {
        for at in (0..self.names.len()).rev() {
            let column = self.columns.get(at).filter(|column| column.is_untold);
            let Some(place) = column.map(|column| column.place) else {
                continue;
            };
            if !self.holds_texts(place)? {
                self.columns.remove(at);
                let name = self.names.remove(at);
                self.left_out.push(format!("{} (bytes)", shortened(&name)));
            }
        }
        Ok(())
    }

    /// Whether the first values of a column are texts.
    fn holds_texts(&self, place: usize) -> Result<bool, DataError> {
        if self.reader.num_row_groups() == 0 {
            return Ok(true);
        }
        let group = self.reader.get_row_group(0).map_err(|e| self.damaged(&e))?;
        let mut column = group.get_column_reader(place).map_err(|e| self.damaged(&e))?;
        let rows = usize::try_from(group.metadata().num_rows())
            .unwrap_or(0)
            .min(BATCH_PICTURES);
        let deepest = self
            .reader
            .metadata()
            .file_metadata()
            .schema_descr()
            .column(place)
            .max_def_level();
        let found = Values::read(&mut column, (rows, deepest), Meaning::Bytes);
        let found = found.map_err(|detail| broken(&self.path, detail, RESAVE))?;
        Ok((0..rows).all(|row| std::str::from_utf8(found.bytes(row)).is_ok()))
    }

    /// Reads the next batch; false at the end.
    fn next_batch(&mut self) -> Result<bool, DataError> {
        while self.left_in_group == 0 {
            if self.group >= self.reader.num_row_groups() {
                return Ok(false);
            }
            self.open_group().map_err(|e| self.damaged(&e))?;
        }
        let most = if self.pictures { BATCH_PICTURES } else { BATCH_ROWS };
        let rows = (BATCH_CELLS / self.open.len().max(1))
            .clamp(BATCH_ROWS_MIN, most)
            .min(self.left_in_group);
        let mut batch = Vec::with_capacity(self.open.len());
        for (reader, column) in self.open.iter_mut().zip(&self.columns) {
            let found = Values::read(reader, (rows, column.deepest), column.meaning).map_err(|detail| {
                broken(
                    &self.path,
                    format!("row group {}: {detail}", self.group - 1),
                    RESAVE,
                )
            })?;
            batch.push(found);
        }
        self.left_in_group -= rows;
        self.float_texts = vec![OnceCell::new(); batch.len()];
        (self.batch, self.batch_rows, self.at) = (batch, rows, 0);
        Ok(true)
    }

    /// Makes the next row available; false at the end.
    fn next_row(&mut self) -> Result<bool, DataError> {
        if self.at >= self.batch_rows && !self.next_batch()? {
            return Ok(false);
        }
        let advanced = self.nested.as_mut().map_or(Ok(()), Nested::advance);
        advanced.map(|()| true).map_err(|e| self.damaged(&e))
    }

    /// Names the columns whose time zone is not in the database.
    fn unknown_zones(&self) -> impl Iterator<Item = String> {
        let zones = self.notes.zones.iter();
        zones
            .filter(|(_, zone)| notes::time_zone(zone).is_none())
            .map(|(column, zone)| {
                format!(
                    "column '{}' has the unknown time zone '{}', so its times are read in UTC",
                    shortened(column),
                    shortened(zone)
                )
            })
    }

    fn open_group(&mut self) -> Result<(), ParquetError> {
        let group = self.reader.get_row_group(self.group)?;
        self.group += 1;
        let columns = self.columns.iter();
        self.open = columns
            .map(|column| group.get_column_reader(column.place))
            .collect::<Result<_, _>>()?;
        self.left_in_group = usize::try_from(group.metadata().num_rows()).unwrap_or(0);
        Ok(())
    }

    fn float_text(&self, column: usize, row: usize) -> Option<&str> {
        let values = self.batch.get(column)?;
        let text = |row| match values.cell(row) {
            Cell::Number(number) => as_python_writes(number),
            _ => String::new(),
        };
        let texts = self
            .float_texts
            .get(column)?
            .get_or_init(|| (0..self.batch_rows).map(text).collect());
        texts.get(row).map(String::as_str)
    }

    fn damaged(&self, error: &ParquetError) -> DataError {
        broken(
            &self.path,
            format!("cannot read row group {} ({error})", self.group),
            RESAVE,
        )
    }
}

/// `2.0`, `1e-05` and `1e+16`.
fn as_python_writes(number: f64) -> String {
    let text = format!("{number:?}");
    let parts = text.split_once('e');
    match parts.and_then(|(digits, power)| Some((digits, power.parse::<i32>().ok()?))) {
        Some((digits, power)) => format!("{digits}e{power:+03}"),
        None => text,
    }
}

impl Cells for ParquetTable {
    fn dtype(&self, column: usize) -> Option<&'static str> {
        let schema = self.reader.metadata().file_metadata().schema_descr();
        let leaf = self
            .columns
            .get(column)
            .and_then(|flat| schema.columns().get(flat.place));
        values::dtype(leaf.filter(|_| !self.notes.is_csv)?)
    }

    fn cell(&self, column: usize) -> Cell<'_> {
        let row = self.at.saturating_sub(1);
        let cell = self
            .batch
            .get(column)
            .map_or(Cell::Missing, |values| values.cell(row));
        let is_name = || self.names.get(column).is_some_and(|name| name == FILE);
        match cell {
            Cell::Missing if self.pictures && is_name() => Cell::Text(&self.unnamed),
            Cell::Number(number) if self.notes.is_csv && !number.is_nan() => {
                self.float_text(column, row).map_or(cell, Cell::Text)
            }
            Cell::Moment(moment, raw) => {
                let zone = self.zones.get(column).and_then(Option::as_ref);
                let offset =
                    zone.and_then(|zone| Some(zone.to_offset(Timestamp::from_second(moment.seconds).ok()?)));
                Cell::Moment(
                    offset.map_or(moment, |offset| moment.at_offset(offset.seconds())),
                    raw,
                )
            }
            cell => cell,
        }
    }

    fn plain_numbers(&self, columns: &[(usize, String)], decimal: Decimal, numbers: &mut Vec<f64>) {
        let row = self.at.saturating_sub(1);
        numbers.extend(
            (columns.iter()).map_while(|(at, _)| self.batch.get(*at)?.cell(row).plain_number(decimal)),
        );
    }
}

impl Table for ParquetTable {
    fn names(&self) -> &[String] {
        &self.names
    }

    fn declared(&self, column: usize) -> Declared {
        let declared = self
            .columns
            .get(column)
            .map_or(Declared::Texts, |column| column.declared);
        let is_index = || {
            self.names
                .get(column)
                .is_some_and(|name| self.notes.index.contains(name))
        };
        match declared {
            _ if self.notes.is_csv => Declared::Texts,
            Declared::Numbers if is_index() => Declared::Index,
            declared => declared,
        }
    }

    fn classes(&self, column: usize) -> &[String] {
        let noted = self
            .names
            .get(column)
            .and_then(|name| self.notes.classes.get(name));
        noted.map_or(&[], Vec::as_slice)
    }

    fn written(&self) -> Option<(&'static str, char)> {
        self.notes.is_csv.then_some(("UTF-8", ','))
    }

    fn json(&self, column: usize) -> Option<Value> {
        if self.notes.is_csv {
            return None;
        }
        let Some(flat) = self.columns.get(column) else {
            return self
                .nested
                .as_ref()?
                .values
                .get(column - self.columns.len())
                .cloned();
        };
        let schema = self.reader.metadata().file_metadata().schema_descr();
        match (
            self.cell(column),
            schema.columns().get(flat.place)?.physical_type(),
        ) {
            (Cell::Integer(flag), Type::BOOLEAN) => Some((flag != 0).into()),
            (Cell::Integer(number), _) => serde_json::Number::from_i128(number).map(Value::Number),
            #[expect(clippy::cast_possible_truncation, reason = "it was widened from 32 bits")]
            (Cell::Number(number), Type::FLOAT) if !number.is_nan() => {
                Some((number as f32).to_string().into())
            }
            _ => None,
        }
    }

    fn picture(&self) -> Option<&[u8]> {
        let pictures = self.batch.last().filter(|_| self.pictures)?;
        Some(pictures.bytes(self.at.saturating_sub(1)))
    }

    fn has_pictures(&self) -> bool {
        self.pictures
    }

    fn advance(&mut self) -> Option<Result<Location, DataError>> {
        if self.failed {
            return None;
        }
        if self.at >= self.batch_rows || self.nested.is_some() {
            let path = self.path.clone();
            match guarded(&path, || self.next_row()) {
                Ok(true) => {}
                Ok(false) => return None,
                Err(error) => {
                    self.failed = true;
                    return Some(Err(error));
                }
            }
        }
        let location = match self.notes.is_csv {
            true => Location::Line(self.number + 2),
            false => Location::Index(self.number),
        };
        if self.pictures {
            self.unnamed = location.record_id();
        }
        self.at += 1;
        self.number += 1;
        Some(Ok(location))
    }

    fn version(&mut self) -> Result<String, DataError> {
        hash(&self.path)
    }

    fn skipped(&self) -> Vec<String> {
        let few = |columns: &[String]| {
            let more = if columns.len() > NAMED_MAX { ", …" } else { "" };
            let columns = columns.get(..NAMED_MAX).unwrap_or(columns);
            format!("{}{more}", columns.join(", "))
        };
        let of = |column: &usize| self.columns.get(*column).map(|column| column.meaning);
        let lasts = |column: &usize| matches!(of(column), Some(Meaning::Duration(_)));
        let durations = (0..self.names.len()).filter(lasts);
        let durations: Vec<String> = durations
            .filter_map(|column| Some(shortened(self.names.get(column)?)))
            .collect();
        let left_out = format!(
            "ignored columns: {}; store each value you need in a flat numeric or string column",
            few(&self.left_out)
        );
        let lengths = format!("durations are read as seconds: {}", few(&durations));
        let told = [
            (left_out, self.left_out.is_empty()),
            (lengths, durations.is_empty()),
        ];
        told.into_iter()
            .filter(|(_, none)| !none)
            .map(|(told, _)| told)
            .chain(self.unknown_zones())
            .collect()
    }

    fn left_out(&self) -> &[String] {
        &self.left_out
    }
}

#[cfg(test)]
mod tests;
