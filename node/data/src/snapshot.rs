//! Snapshots: immutable copies of checked datasets, with typed rows in the order of their records.
//!
//! ```text
//! file    = "FMSNAPSH" ‖ format (u32) ‖ (section of rows ‖ section of their cells)* ‖ section of the header ‖ its offset (u64)
//! section = length (u32) ‖ CRC-32 of its offset (u64) and content (u32) ‖ content
//! ```
//!
//! Integers are little-endian, and the header is JSON. The other sections have a length (u32) and that many bytes for each row:
//! see `spool.rs` for a row, and `fields/cells.rs` for its cells. Only prompts and spellings need cells, so most readers skip them.
//! Checksums detect damage, not tampering. Where a snapshot is kept, and for how long, is up to the node.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::columns::Columns;
use crate::error::{DataError, io_error};
use crate::fields::cells::{self, CellColumns, StoredCells, Visit};
use crate::options::ReadOptions;
use crate::persons::RecordSet;
use crate::profile::Profile;
use crate::row::{Buffers, Row};
use crate::rows::Rows;
use crate::scan::Scanned;
use crate::source::View;
use crate::spool::{self, Unordered, broken};
use crate::summary::Summary;
use crate::table::Cells as _;
use crate::used::UsedColumns;

mod blocks;

use blocks::{BlockFile, BlockWriter, Section};

/// What the check of the source found.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Header {
    /// The path of the source, for messages.
    pub(crate) source: String,
    pub(crate) options: ReadOptions,
    pub(crate) summary: Summary,
    pub(crate) profile: Profile,
    pub(crate) unlabelled: Option<String>,
    #[serde(default)]
    pub(crate) unlabelled_rows: u64,
    pub(crate) dropped: Vec<String>,
    pub(crate) annotated_types: Vec<String>,
    pub(crate) annotation_notes: Vec<String>,
    /// What [`Columns`] was made from. For a structured kind, these are not the dataset's options.
    names: Vec<String>,
    column_options: ReadOptions,
    cells: CellColumns,
}

/// An open snapshot. It stays readable if its file is unlinked.
#[derive(Debug)]
pub(crate) struct Snapshot {
    path: PathBuf,
    file: BlockFile,
    pub(crate) header: Header,
}

/// Copies the rows of a checked dataset to `to`, atomically.
pub(crate) fn write(
    source: &Path,
    options: &ReadOptions,
    scanned: &Scanned,
    to: &Path,
) -> Result<(), DataError> {
    let failed = |error| io_error(to, "write", error);
    let mut options = options.clone();
    options.used.strings.clear();
    let mut rows = crate::format::open(source, &options)?;
    let mut writer = BlockWriter::create(to).map_err(failed)?;
    let order = scanned.order().transpose().map_err(failed)?;
    let mut unordered = order.is_some().then(Unordered::new).transpose().map_err(failed)?;
    let mut bytes = Vec::new();
    let cells = cells::read(
        source,
        &options,
        &mut *rows,
        &scanned.summary.version,
        &mut |row, cells| {
            bytes.clear();
            spool::encode(row, &mut bytes);
            let pushed = match &mut unordered {
                Some(unordered) => unordered.push(&bytes, cells),
                None => writer.push(&bytes, cells),
            };
            pushed.map_err(failed)
        },
    )?;
    if let Some((unordered, order)) = unordered.zip(order) {
        let mut ordered = unordered.ordered(&order).map_err(failed)?;
        while let Some((row, cells)) = ordered.read().map_err(failed)? {
            writer.push(row, cells).map_err(failed)?;
        }
    }
    let header = Header {
        source: source.to_string_lossy().into_owned(),
        options,
        summary: scanned.summary.clone(),
        profile: scanned.profile.clone(),
        unlabelled: scanned.unlabelled.clone(),
        unlabelled_rows: scanned.unlabelled_rows,
        dropped: scanned.dropped.clone(),
        annotated_types: scanned.findings.types.clone(),
        annotation_notes: scanned.findings.notes.clone(),
        names: rows.columns().names.clone(),
        column_options: rows.columns().options.clone(),
        cells,
    };
    let header = serde_json::to_vec(&header).map_err(|error| failed(error.into()))?;
    writer.finish(&header, to).map_err(failed)
}

impl Snapshot {
    /// Reads the header alone.
    pub(crate) fn open(path: &Path) -> Result<Self, DataError> {
        let (file, header) = BlockFile::open(path).map_err(|error| unreadable(path, &error))?;
        Ok(Self {
            path: path.to_owned(),
            file,
            header: serde_json::from_slice(&header).map_err(|_| unreadable(path, &broken()))?,
        })
    }

    /// Compares every section with its checksum.
    pub(crate) fn verify(&self) -> Result<(), DataError> {
        self.file.verify().map_err(|error| unreadable(&self.path, &error))
    }

    /// Its rows, with the spellings of the columns that are `used` as strings.
    pub(crate) fn rows(self: &Arc<Self>, used: &UsedColumns) -> Result<SnapshotRows, DataError> {
        let header = &self.header;
        let options = ReadOptions {
            used: used.clone(),
            may_lack_label: true,
            ..header.column_options.clone()
        };
        let columns = Columns::new(Path::new(&header.source), header.names.clone(), &options, false)?;
        let features = columns.features.iter().map(|(_, name)| name);
        let attributes = columns.attributes.iter().map(|(_, name, _)| name);
        // Rows hold values by position, so a release that divided the columns differently would mix them up.
        if !features.eq(&header.summary.columns)
            || !attributes.eq(header.profile.attributes.iter().map(|column| &column.name))
        {
            return Err(unreadable(
                &self.path,
                &io::Error::other("its columns do not match its schema"),
            ));
        }
        Ok(SnapshotRows {
            snapshot: Arc::clone(self),
            offset: blocks::START,
            left: header.summary.rows,
            rows: Section::default(),
            cells: columns.has_spellings().then(Section::default),
            columns,
            buffers: Buffers::default(),
            person: None,
        })
    }

    /// Its rows with one attribute, the person, which is this column as it was written.
    pub(crate) fn rows_by(self: &Arc<Self>, person: &str) -> Option<SnapshotRows> {
        let mut rows = self.rows(&UsedColumns::default()).ok()?;
        rows.person = Some(crate::roles::position(&self.header.names, person)?);
        rows.columns.person = Some(0);
        rows.cells = Some(Section::default());
        Some(rows)
    }

    /// Copies the rows of some records to `to`, atomically. `header` describes them, except for their number.
    pub(crate) fn write_subset(
        self: &Arc<Self>,
        keep: &RecordSet,
        mut header: Header,
        to: &Path,
    ) -> Result<(), DataError> {
        let failed = |error| io_error(to, "write", error);
        let mut writer = BlockWriter::create(to).map_err(failed)?;
        let mut bytes = Vec::new();
        header.summary.rows = 0;
        self.read_cells(&mut |row, cells| {
            if !keep.contains(&row.record_id) {
                return Ok(());
            }
            header.summary.rows += 1;
            bytes.clear();
            spool::encode(row, &mut bytes);
            writer.push(&bytes, cells).map_err(failed)
        })?;
        let header = serde_json::to_vec(&header).map_err(|error| failed(error.into()))?;
        writer.finish(&header, to).map_err(failed)
    }

    /// As [`cells::read`].
    pub(crate) fn read_cells(self: &Arc<Self>, visit: Visit<'_>) -> Result<CellColumns, DataError> {
        let mut rows = self.rows(&UsedColumns::default())?;
        rows.cells = Some(Section::default());
        while let Some(row) = rows.next_row().transpose()? {
            visit(
                &row,
                rows.cells.as_ref().map(Section::current).unwrap_or_default(),
            )?;
        }
        Ok(self.header.cells.clone())
    }
}

/// The rows of a snapshot. One block is in memory at a time.
pub(crate) struct SnapshotRows {
    snapshot: Arc<Snapshot>,
    columns: Columns,
    /// Where the next block starts.
    offset: u64,
    /// The rows that are still to come.
    left: u64,
    rows: Section,
    /// `None` if they are skipped.
    cells: Option<Section>,
    buffers: Buffers,
    /// The column that replaces the attributes; see [`Snapshot::rows_by`].
    person: Option<usize>,
}

impl SnapshotRows {
    #[inline(always)]
    fn fill(&mut self) -> io::Result<()> {
        if self.rows.is_finished() {
            let file = &self.snapshot.file;
            let middle = file.read(self.offset, Some(&mut self.rows))?;
            self.offset = file.read(middle, self.cells.as_mut())?;
        }
        Ok(())
    }

    #[inline(always)]
    fn read(&mut self) -> io::Result<Row> {
        self.fill()?;
        let mut row = spool::decode(self.rows.advance()?, std::mem::take(&mut self.buffers))?;
        if matches!(row.view, View::Picture(_) | View::Audio(_)) {
            return Err(broken());
        }
        if let Some(section) = &mut self.cells {
            let cells = section.advance()?;
            if let Some(at) = self.person {
                let stored = StoredCells::decode(cells)?;
                let cell = stored.cell(at);
                self.columns
                    .check_digits(row.location, at, cell)
                    .map_err(|_| broken())?;
                row.attributes = vec![Some(cell.text())];
            } else if self.columns.has_spellings() {
                row.spellings = self.columns.spellings(&row, &StoredCells::decode(cells)?);
            }
        }
        Ok(row)
    }
}

impl Rows for SnapshotRows {
    #[inline(always)]
    fn next_row(&mut self) -> Option<Result<Row, DataError>> {
        self.left = self.left.checked_sub(1)?;
        Some(
            self.read()
                .map_err(|error| unreadable(&self.snapshot.path, &error)),
        )
    }

    #[inline]
    fn recycle(&mut self, buffers: Buffers) {
        self.buffers = buffers;
    }

    fn columns(&self) -> &Columns {
        &self.columns
    }

    fn missing(&self) -> &[u64] {
        &[]
    }

    fn version(&mut self) -> Result<String, DataError> {
        Ok(self.snapshot.header.summary.version.clone())
    }

    fn notes(&self) -> Vec<String> {
        Vec::new()
    }
}

fn unreadable(path: &Path, error: &io::Error) -> DataError {
    let detail = match error.kind() {
        io::ErrorKind::NotFound => "it is missing".into(),
        io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof => "it is damaged".into(),
        _ => error.to_string().into(),
    };
    DataError::Snapshot {
        path: path.to_owned(),
        detail,
    }
}

#[cfg(test)]
pub(crate) mod tests;
