//! Opens a workbook by its content, within size limits, and selects its sheet.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufReader, Cursor, Read as _};
use std::path::Path;

use calamine::{
    Dimensions, Ods, Reader as _, SheetType, SheetVisible, Sheets, Xls, XlsError, XlsOptions, Xlsx, XlsxError,
};
use zip::ZipArchive;

use super::sheet::{CELLS_MAX, Sheet};
use super::values::Stored;
use super::{hidden, ods, xlsx};
use crate::error::{DataError, io_error, shortened};

/// Most bytes of a workbook, uncompressed.
pub(super) const BYTES_MAX: u64 = 512 << 20;
/// Sheets that an error lists.
const LISTED_MAX: usize = 20;
/// Most values of a sheet of notes, each in a row of its own. A longer column could be a list of records.
const NOTES_MAX: usize = 10;

/// Why a workbook cannot be read.
#[derive(Debug, thiserror::Error)]
pub(super) enum Problem {
    #[error("the workbook is larger than {} MiB uncompressed; save the sheet as CSV or Parquet", BYTES_MAX >> 20)]
    Bytes,
    #[error(
        "the sheet has more than {CELLS_MAX} cells; delete stray cells far from the table, or save it as CSV or Parquet"
    )]
    Cells,
    #[error("the workbook is password-protected; save a copy without a password")]
    Password,
    #[error(
        "not an Excel or OpenDocument workbook; if it is delimited text, rename it with the extension .csv"
    )]
    Format,
    #[error("not a valid workbook ({0}); open it in Excel or LibreOffice and save it as .xlsx")]
    Invalid(String),
    #[error(
        "the workbook has no visible sheet with values (sheets: {0}); select a hidden sheet with --sheet"
    )]
    NoSheet(String),
    #[error("sheet '{wanted}' given in --sheet was not found (available: {available})")]
    UnknownSheet { wanted: String, available: String },
    #[error("the workbook has several sheets: {0}; select one with --sheet NAME")]
    SeveralSheets(String),
}

impl Problem {
    pub(super) fn invalid(error: impl std::fmt::Display) -> Self {
        Self::Invalid(
            error
                .to_string()
                .chars()
                .filter(|c| !c.is_control())
                .take(120)
                .collect(),
        )
    }

    pub(super) fn at(self, path: &Path) -> DataError {
        DataError::options(path, self.to_string())
    }
}

impl From<XlsxError> for Problem {
    fn from(error: XlsxError) -> Self {
        Self::invalid(error)
    }
}

/// The sheet named `wanted`, or the only visible one with a table, and the file's BLAKE3 hash.
pub(super) fn read(path: &Path, wanted: Option<&str>) -> Result<(Sheet, String), DataError> {
    let file = File::open(path).map_err(|error| io_error(path, "open", error))?;
    if file.metadata().is_ok_and(|about| about.len() > BYTES_MAX) {
        return Err(Problem::Bytes.at(path));
    }
    let mut bytes = Vec::new();
    let read = file.take(BYTES_MAX).read_to_end(&mut bytes);
    read.map_err(|error| io_error(path, "read", error))?;
    // Damaged bytes can trip the library's assertions.
    let sheet = std::panic::catch_unwind(|| Workbook::open(&bytes)?.read(wanted));
    let sheet = sheet.unwrap_or_else(|_| Err(Problem::invalid("the file is corrupt")));
    let mut sheet = sheet.map_err(|problem| problem.at(path))?;
    sheet.hidden = hidden::rows(&bytes, &sheet.name);
    Ok((sheet, blake3::hash(&bytes).to_hex().to_string()))
}

struct Workbook<'b> {
    sheets: Sheets<Cursor<&'b [u8]>>,
    /// Merged cells of an `.ods` file, by the position of their sheet.
    merged: BTreeMap<usize, Vec<Dimensions>>,
}

impl<'b> Workbook<'b> {
    fn open(bytes: &'b [u8]) -> Result<Self, Problem> {
        let mut merged = BTreeMap::new();
        let sheets = if bytes.starts_with(b"\xd0\xcf\x11\xe0") {
            Sheets::Xls(xls(bytes)?)
        } else if bytes.starts_with(b"PK") {
            let mut archive = ZipArchive::new(Cursor::new(bytes)).map_err(Problem::invalid)?;
            check_size(&mut archive)?;
            if is_encrypted(&mut archive) {
                return Err(Problem::Password);
            }
            match archive.by_name("content.xml") {
                Ok(content) => {
                    merged = ods::merged_cells(BufReader::new(content))?;
                    Sheets::Ods(Ods::new(Cursor::new(bytes)).map_err(Problem::invalid)?)
                }
                Err(_) => Sheets::Xlsx(Xlsx::new(Cursor::new(bytes))?),
            }
        } else {
            return Err(Problem::Format);
        };
        Ok(Self { sheets, merged })
    }

    fn read(mut self, wanted: Option<&str>) -> Result<Sheet, Problem> {
        let (name, skipped) = self.select(wanted)?;
        let mut sheet = Sheet::new(name);
        sheet.note = (!skipped.is_empty()).then(|| {
            format!(
                "read the sheet '{}', the only one with a table; select another with --sheet: {}",
                shortened(&sheet.name),
                listed(&skipped)
            )
        });
        if let Sheets::Xlsx(book) = &mut self.sheets {
            xlsx::read(book, &mut sheet)?;
            return Ok(sheet);
        }
        let range = self
            .sheets
            .worksheet_range(&sheet.name)
            .map_err(Problem::invalid)?;
        let (top, left) = range.start().unwrap_or_default();
        for (row, cells) in (top..).zip(range.rows()) {
            for (column, value) in (left..).zip(cells) {
                if let Some(value) = Stored::of(value.clone()) {
                    sheet.set((row, column), value)?;
                }
            }
        }
        sheet.merged = match &self.sheets {
            Sheets::Xls(book) => book
                .merge_cells_by_sheet_name(&sheet.name)
                .map_err(Problem::invalid)?,
            book => {
                let at = book.sheet_names().iter().position(|name| *name == sheet.name);
                at.and_then(|at| self.merged.remove(&at)).unwrap_or_default()
            }
        };
        Ok(sheet)
    }

    /// The sheet to read, and the sheets of notes that were skipped.
    fn select(&mut self, wanted: Option<&str>) -> Result<(String, Vec<String>), Problem> {
        let mut sheets = self.sheets.sheets_metadata().to_vec();
        sheets.retain(|sheet| sheet.typ == SheetType::WorkSheet);
        let names: Vec<String> = sheets.iter().map(|sheet| sheet.name.clone()).collect();
        if let Some(wanted) = wanted {
            let is_alike = |name: &&String| name.trim().to_lowercase() == wanted.trim().to_lowercase();
            let exact = names.iter().find(|name| *name == wanted);
            let found = exact.or_else(|| names.iter().find(is_alike));
            return found
                .map(|name| (name.clone(), Vec::new()))
                .ok_or_else(|| Problem::UnknownSheet {
                    wanted: shortened(wanted),
                    available: listed(&names),
                });
        }
        let (mut filled, mut tables) = (Vec::new(), Vec::new());
        for sheet in sheets
            .into_iter()
            .filter(|sheet| sheet.visible == SheetVisible::Visible)
        {
            let rows = self.rows_of_values(&sheet.name)?;
            let is_notes = rows.len() <= NOTES_MAX && rows.is_sorted_by(|one, next| one < next);
            if !is_notes {
                tables.push(sheet.name.clone());
            }
            if !rows.is_empty() {
                filled.push(sheet.name);
            }
        }
        match (filled.as_slice(), tables.as_slice()) {
            ([], _) => Err(Problem::NoSheet(listed(&names))),
            ([only], _) | (_, [only]) => {
                let others = filled.iter().filter(|name| *name != only);
                Ok((only.clone(), others.cloned().collect()))
            }
            _ => Err(Problem::SeveralSheets(listed(&filled))),
        }
    }

    /// The row of each of the first values of a sheet: enough of them to tell a table from notes.
    fn rows_of_values(&mut self, name: &str) -> Result<Vec<usize>, Problem> {
        if let Sheets::Xlsx(book) = &mut self.sheets {
            return xlsx::rows_of_values(book, name, NOTES_MAX + 1);
        }
        let range = self.sheets.worksheet_range(name).map_err(Problem::invalid)?;
        let cells = range.used_cells();
        let values = cells.filter(|(.., value)| Stored::of((*value).clone()).is_some());
        Ok(values.map(|(row, ..)| row).take(NOTES_MAX + 1).collect())
    }
}

/// Opens a compound file: an `.xls` workbook, or an encrypted `.xlsx` one.
fn xls(bytes: &[u8]) -> Result<Xls<Cursor<&[u8]>>, Problem> {
    let mut options = XlsOptions::default();
    options.max_cells = CELLS_MAX;
    Xls::new_with_options(Cursor::new(bytes), options).map_err(|error| match error {
        XlsError::Password => Problem::Password,
        XlsError::CellLimitExceeded { .. } => Problem::Cells,
        _ if matches!(Xlsx::new(Cursor::new(bytes)), Err(XlsxError::Password)) => Problem::Password,
        error => Problem::invalid(error),
    })
}

/// Refuses an archive that unpacks to more than [`BYTES_MAX`], or to more than it declares.
fn check_size(archive: &mut ZipArchive<Cursor<&[u8]>>) -> Result<(), Problem> {
    let mut total = 0_u64;
    for at in 0..archive.len() {
        total = total.saturating_add(archive.by_index_raw(at).map_err(Problem::invalid)?.size());
    }
    if total > BYTES_MAX {
        return Err(Problem::Bytes);
    }
    for at in 0..archive.len() {
        let entry = archive.by_index(at).map_err(Problem::invalid)?;
        let declared = entry.size();
        let found = io::copy(&mut entry.take(declared + 1), &mut io::sink());
        if found.map_err(Problem::invalid)? > declared {
            return Err(Problem::invalid("an entry is larger than it declares"));
        }
    }
    Ok(())
}

/// Whether the manifest of an `.ods` file lists encrypted entries.
fn is_encrypted(archive: &mut ZipArchive<Cursor<&[u8]>>) -> bool {
    let manifest = archive.by_name("META-INF/manifest.xml").ok();
    let manifest = manifest.and_then(|manifest| io::read_to_string(manifest).ok());
    manifest.is_some_and(|manifest| manifest.contains("manifest:encryption-data"))
}

fn listed(names: &[String]) -> String {
    let more = if names.len() > LISTED_MAX { ", …" } else { "" };
    let quoted = names
        .iter()
        .take(LISTED_MAX)
        .map(|name| format!("'{}'", shortened(name)));
    quoted.collect::<Vec<_>>().join(", ") + more
}
