//! Which reader a dataset gets, by what its path is and how its file begins.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use crate::annotated::{self, AnnotatedRows, label_studio};
use crate::columns::Columns;
use crate::content::{self, Content};
use crate::contract::json::DeclaredJson;
use crate::csv_file::CsvTable;
use crate::decoder::ImageLimits;
use crate::error::{DataError, io_error};
use crate::folder::Folder;
use crate::free_form;
use crate::images::{Decoding, ImageRows};
use crate::json_file;
use crate::markers::Markers;
use crate::npz::NpzTable;
use crate::options::ReadOptions;
use crate::parquet_file::ParquetTable;
use crate::parts::{Open, Parts};
use crate::path_table;
use crate::projection::Projection;
use crate::raw;
use crate::roles::{LABEL, alike, is_header, position};
use crate::row::Row;
use crate::rows::{Rows, TableRows};
use crate::several::{self, Several};
use crate::survey::{self, Survey};
use crate::table::Table;
use crate::workbook::{self, WorkbookTable};

/// Most typed cells that [`open_early`] surveys in advance.
const START_CELLS: usize = 1 << 21;

/// The options with all that is found out about a dataset, if they lack it.
pub(crate) fn completed(path: &Path, options: &ReadOptions) -> Result<ReadOptions, DataError> {
    match open_path(path, options, Purpose::Dataset)? {
        Opened::Pictures(folder) => ImageRows::completed(&folder.path, options),
        Opened::Table(mut table) => {
            if !options.is_complete() {
                check_needed(path, &*table, options)?;
            }
            let pictures = table.has_pictures();
            let completed = survey::completed(path, &mut *table, options, pictures);
            completed.map_err(|error| error.beside(table.left_out()))
        }
    }
}

/// Opens a file with the layout that its first `rows_max` rows imply, and returns the options with that layout. The survey
/// continues while the rows are read ([`Rows::survey`]).
pub(crate) fn open_early(
    path: &Path,
    options: &ReadOptions,
    rows_max: usize,
    decoding: Decoding<&ImageLimits>,
) -> Result<(Box<dyn Rows>, ReadOptions), DataError> {
    let mut table = table(path, options, Purpose::Dataset)?;
    check_needed(path, &*table, options)?;
    let pictures = table.has_pictures();
    // Formats with typed columns leave little to find out, so a few wide rows suffice.
    let rows_max = match table.has_header_row() {
        true => rows_max,
        false => rows_max.min(START_CELLS / table.names().len().max(1) + 1),
    };
    let survey = Survey::new(path, &mut *table, options, pictures, rows_max)?;
    drop(table);
    let assumed = survey.completed(path, options)?;
    Ok((rows(path, &assumed, Some(survey), decoding)?, assumed))
}

/// Opens a dataset with options that [`completed`] gave.
pub(crate) fn open(path: &Path, options: &ReadOptions) -> Result<Box<dyn Rows>, DataError> {
    open_decoding(path, options, Decoding::InProcess)
}

/// As [`open`], with a choice of where images are decoded.
pub(crate) fn open_decoding(
    path: &Path,
    options: &ReadOptions,
    decoding: Decoding<&ImageLimits>,
) -> Result<Box<dyn Rows>, DataError> {
    if options.target.kind().is_some() {
        return Ok(Box::new(AnnotatedRows::open(path, options, decoding)?));
    }
    rows(path, options, None, decoding)
}

/// Whether the images of a dataset are encoded files or cells, as opposed to arrays, whose size the header states. Reads
/// directory listings and a Parquet file's schema, but no record. `false` for a dataset that cannot be opened.
#[must_use]
pub fn has_encoded_images(path: &Path, options: &ReadOptions) -> bool {
    if let Some(kind) = annotated::detect_kind(path, options) {
        return annotated::data_kind(kind) == Some(crate::DataKind::Pictures);
    }
    let has_image_column = |path: &Path| {
        let extension = path.extension().unwrap_or_default();
        ["parquet", "pq"]
            .iter()
            .any(|known| extension.eq_ignore_ascii_case(known))
            && file(path, options, Purpose::Dataset, |_| true).is_ok_and(|table| table.has_pictures())
    };
    if !path.is_dir() {
        return has_image_column(path);
    }
    Folder::find(path).is_ok_and(|folder| folder.parts.first().is_none_or(|part| has_image_column(part)))
}

/// The image of a dataset whose header declares the most pixels.
#[derive(Debug, Clone)]
pub struct LargestImage {
    /// The id of its record.
    pub record: String,
    /// Its width times its height.
    pub pixels: usize,
}

/// Reads every image without decoding it. `options` are those of an opened dataset. `None` for other data, and for a structured kind.
#[must_use]
pub fn largest_image(path: &Path, options: &ReadOptions) -> Option<LargestImage> {
    if options.target.kind().is_some() || !has_encoded_images(path, options) {
        return None;
    }
    let mut rows = rows(path, options, None, Decoding::Skipped).ok()?;
    while let Some(Ok(_)) = rows.next_row() {}
    rows.largest_image()
}

fn rows(
    path: &Path,
    options: &ReadOptions,
    survey: Option<Survey>,
    decoding: Decoding<&ImageLimits>,
) -> Result<Box<dyn Rows>, DataError> {
    let table = match open_path(path, options, Purpose::Dataset)? {
        Opened::Pictures(folder) => {
            return Ok(Box::new(ImageRows::open(folder, options)?.decoding(decoding)?));
        }
        Opened::Table(table) => table,
    };
    let pictures = table.has_pictures();
    let columns = Columns::new(path, table.names().to_vec(), options, pictures);
    let columns = columns.map_err(|error| error.beside(table.left_out()))?;
    free_form::check_corruptible(path, &*table, &columns, options)?;
    let mut rows = TableRows::new(table, columns);
    rows.survey = survey;
    if pictures {
        return Ok(Box::new(
            ImageRows::saved(path, rows, options)?.decoding(decoding)?,
        ));
    }
    Ok(Box::new(rows))
}

/// Who reads a table, which decides how its header is recognised.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// The header names the id and the label.
    Dataset,
    /// No column names are known.
    Inspection,
    /// [`crate::TableFile::load`], which also reads nested columns.
    Raw,
}

impl Purpose {
    fn is_header(self, names: &[String], options: &ReadOptions) -> bool {
        let names = &options.mapping.renamed(&path_table::with_paths(names, options));
        match self {
            Self::Dataset => is_header(names, options, false),
            Self::Inspection => false,
            Self::Raw => raw::is_header(names, options),
        }
    }
}

/// The rows of a table.
pub(crate) fn table(
    path: &Path,
    options: &ReadOptions,
    purpose: Purpose,
) -> Result<Box<dyn Table>, DataError> {
    open_path(path, options, purpose)?.table()
}

/// The files of a dataset that consists of JSON records; none for another format.
pub(crate) fn json_files(path: &Path) -> Vec<PathBuf> {
    let files = match path.is_dir() {
        true => Folder::find(path).map(|folder| folder.parts).unwrap_or_default(),
        false => vec![path.to_owned()],
    };
    match files
        .iter()
        .all(|file| raw::is_json(file) && !json_file::is_document(file))
    {
        true => files,
        false => Vec::new(),
    }
}

/// Whether any column that the options name is a path into the values of a table. So it is if that cannot be determined.
pub(crate) fn reads_paths(path: &Path, options: &ReadOptions) -> bool {
    let is_flat = |table: Box<dyn Table>| (0..table.names().len()).all(|at| table.json_path(at).is_none());
    path_table::has_paths(options) && !table(path, options, Purpose::Raw).is_ok_and(is_flat)
}

/// Refuses a table in which the label, or a column that is asked for, cannot be read: another would take its place.
fn check_needed(path: &Path, table: &dyn Table, options: &ReadOptions) -> Result<(), DataError> {
    let stated = [&options.id, &options.label, &options.text, &options.text_pair];
    let stated = stated.into_iter().flatten().chain(&options.features);
    let labels = LABEL
        .into_iter()
        .take_while(|name| position(table.names(), name).is_none());
    let labels = labels.filter(|_| options.label.is_none() && !options.may_lack_label);
    check_read(path, table, stated.map(String::as_str).chain(labels))
}

/// Refuses a table in which one of the `needed` columns cannot be read.
pub(crate) fn check_read<'n>(
    path: &Path,
    table: &dyn Table,
    needed: impl Iterator<Item = &'n str>,
) -> Result<(), DataError> {
    for needed in needed {
        let is_it = |column: &&String| {
            column
                .rsplit_once(" (")
                .is_some_and(|(name, _)| alike(name, needed))
        };
        if let Some(column) = table.left_out().iter().find(is_it)
            && position(table.names(), needed).is_none()
        {
            let (path, column) = (path.to_owned(), column.clone());
            return Err(DataError::Unread { path, column });
        }
    }
    Ok(())
}

enum Opened {
    Table(Box<dyn Table>),
    Pictures(Folder),
}

impl Opened {
    fn table(self) -> Result<Box<dyn Table>, DataError> {
        match self {
            Self::Table(table) => Ok(table),
            Self::Pictures(folder) => Err(DataError::Format { path: folder.path }),
        }
    }
}

fn open_path(path: &Path, options: &ReadOptions, purpose: Purpose) -> Result<Opened, DataError> {
    let order = options.column_order();
    Ok(match open_in_file_order(path, options, purpose)? {
        Opened::Table(table) if purpose == Purpose::Dataset && !order.is_empty() => {
            Opened::Table(Box::new(Projection::reordered(table, order)))
        }
        opened => opened,
    })
}

fn open_in_file_order(path: &Path, options: &ReadOptions, purpose: Purpose) -> Result<Opened, DataError> {
    if purpose == Purpose::Dataset && options.target.is_free_form() {
        return free_form::open(path, options).map(Opened::Table);
    }
    let opened = match find(path, options, purpose)? {
        Opened::Table(table) => {
            let has_nested = purpose == Purpose::Raw && options.contract.is_none();
            let open = |options: &ReadOptions| find(path, options, purpose)?.table();
            let table = path_table::wrap(path, table, options, has_nested, open)?;
            let table = options.mapping.table(path, table)?;
            let is_answer = options.label.as_ref().is_some_and(|label| alike(label, "answer"));
            let markers = Markers::find(path, table.names(), purpose == Purpose::Dataset && !is_answer);
            Opened::Table(match markers {
                Some(markers) => Box::new(Projection::checked(table, markers)),
                None => table,
            })
        }
        pictures => pictures,
    };
    let (Opened::Table(table), Some(label)) = (&opened, &options.label) else {
        return Ok(opened);
    };
    let several = several::columns(table.names(), label).filter(|_| purpose != Purpose::Raw);
    Ok(match (opened, several) {
        (Opened::Table(table), Some(places)) => {
            Opened::Table(Box::new(Several::new(path, table, &places, label)))
        }
        (opened, _) => opened,
    })
}

fn find(path: &Path, options: &ReadOptions, purpose: Purpose) -> Result<Opened, DataError> {
    if let Some(rows) = &options.rows {
        return Ok(Opened::Table(rows.open(path)));
    }
    let found = std::fs::metadata(path).map_err(|error| io_error(path, "open", error))?;
    if !found.is_dir() {
        crate::table_formats::check_file(path)?;
    }
    if label_studio::applies(path, options) {
        return label_studio::open(path, options, purpose).map(Opened::Table);
    }
    if !found.is_dir() {
        return file(path, options, purpose, |names| purpose.is_header(names, options)).map(Opened::Table);
    }
    let mut folder = Folder::find(path)?;
    // Later versions of a dataset keep its features.
    if options
        .layout
        .as_ref()
        .is_some_and(|layout| layout.partitions.is_empty())
    {
        folder.numeric.clear();
    }
    if folder.parts.is_empty() {
        return Ok(Opened::Pictures(folder));
    }
    if folder.parts.iter().all(|part| raw::is_json(part)) {
        let open = json_opener(&folder.path, &folder.parts, options, purpose)?;
        return Ok(Opened::Table(Box::new(Parts::new(folder, open)?)));
    }
    let options = options.clone();
    let open = move |path: &Path, first: Option<&[String]>| {
        file(path, &options, purpose, |names| match first {
            Some(first) => {
                let known: BTreeSet<&String> = first.iter().collect();
                names.len() == first.len() && names.iter().all(|name| known.contains(name))
            }
            None => purpose.is_header(names, &options),
        })
    };
    Ok(Opened::Table(Box::new(Parts::new(folder, Box::new(open))?)))
}

/// Finds the columns of a table in JSON `files`, and returns what opens each with them: a file may lack a key that others have.
fn json_opener(
    path: &Path,
    files: &[PathBuf],
    options: &ReadOptions,
    purpose: Purpose,
) -> Result<Open, DataError> {
    if let Some(schema) = &options.contract {
        let columns = DeclaredJson::columns(files, options, schema)?;
        return Ok(Box::new(move |file: &Path, _: Option<&[String]>| {
            Ok(Box::new(DeclaredJson::open(file, &columns)?) as Box<dyn Table>)
        }));
    }
    let keys = json_file::keys(path, files, options.by_row || purpose == Purpose::Raw)?;
    let options = options.clone();
    Ok(Box::new(move |file: &Path, _: Option<&[String]>| {
        json_file::table(file, &keys, &options)
    }))
}

/// The rows of a file; `header` says whether names of columns are those of its header.
pub(crate) fn file(
    path: &Path,
    options: &ReadOptions,
    purpose: Purpose,
    header: impl Fn(&[String]) -> bool,
) -> Result<Box<dyn Table>, DataError> {
    let extension = content::extension(path);
    let extension = extension.as_str();
    let text = ["csv", "tsv", "tab", "txt"].contains(&extension);
    if content::is_compressed(path) && !text && !raw::is_json(path) {
        return Err(DataError::Format {
            path: path.to_owned(),
        });
    }
    refuse_others(path, text)?;
    match extension {
        _ if text => Ok(Box::new(CsvTable::open(path, options, header)?)),
        _ if raw::is_json(path) && (path_table::has_paths(options) || !json_file::is_document(path)) => {
            json_opener(path, &[path.to_owned()], options, purpose)?(path, None)
        }
        "npz" => Ok(Box::new(NpzTable::open(path)?)),
        _ if workbook::EXTENSIONS.contains(&extension) => Ok(Box::new(WorkbookTable::open(
            path,
            options.sheet.as_deref(),
            header,
        )?)),
        "parquet" | "pq" if purpose == Purpose::Raw || options.paths.reads_nested => {
            Ok(Box::new(ParquetTable::open_nested(path)?))
        }
        "parquet" | "pq" => Ok(Box::new(ParquetTable::open(path)?)),
        _ => Err(DataError::Format {
            path: path.to_owned(),
        }),
    }
}

/// Refuses what stands in place of the file, and other formats under the name of a text file.
fn refuse_others(path: &Path, text: bool) -> Result<(), DataError> {
    let content = Content::open(path).map_err(|e| io_error(path, "open", e))?;
    let start = content.start(4096).map_err(|e| io_error(path, "read", e))?;
    let second_line = start
        .split(|byte| *byte == b'\n')
        .nth(1)
        .unwrap_or_default()
        .trim_ascii();
    let is_rule = second_line.starts_with(b"---")
        && second_line.contains(&b'+')
        && second_line.iter().all(|byte| b"-+".contains(byte));
    let (what, fix) = if start.starts_with(b"version https://git-lfs") {
        (
            "a Git LFS pointer, not the actual file",
            "download it with Git LFS (see docs/guides/operations.md)",
        )
    } else if text && start.starts_with(b"PK\x03\x04") {
        (
            "a workbook or another ZIP archive, not text",
            "rename a workbook with the extension .xlsx, or save its sheet as CSV",
        )
    } else if text && start.starts_with(b"\x1f\x8b") {
        ("compressed", "add .gz to its name")
    } else if text && is_rule {
        (
            "a table formatted for a terminal",
            "export it as CSV (with psql, use its --csv option)",
        )
    } else if text && start.starts_with(b"PAR1") {
        ("a Parquet file", "rename it with the extension .parquet")
    } else {
        return Ok(());
    };
    Err(DataError::options(path, format!("it is {what}; {fix}")))
}

/// Some rows by their numbers; reads until the last of them.
pub(crate) fn rows_at(
    path: &Path,
    options: &ReadOptions,
    wanted: &BTreeSet<u64>,
) -> Result<BTreeMap<u64, Row>, DataError> {
    let mut from = open(path, options)?;
    let (mut found, mut number) = (BTreeMap::new(), 0);
    while found.len() < wanted.len() {
        match from.next_row() {
            Some(Ok(row)) => {
                if wanted.contains(&number) {
                    found.insert(number, row);
                }
                number += 1;
            }
            Some(Err(error)) if error.is_of_row() => {}
            Some(Err(error)) => return Err(error),
            None => break,
        }
    }
    Ok(found)
}
