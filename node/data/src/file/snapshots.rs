//! Writing a dataset to a snapshot, and opening it from one. The format is in `snapshot.rs`.

use std::path::Path;
use std::sync::Arc;

use super::DatasetFile;
use crate::error::DataError;
use crate::fields::cells::{self, CellColumns, Visit};
use crate::images::Decoding;
use crate::options::ReadOptions;
use crate::persons::{RecordSet, Roster, Values};
use crate::scan::Scanned;
use crate::snapshot::{self, Snapshot};
use crate::summary::DataKind;

impl DatasetFile {
    /// Opens a snapshot, of which only the header is read. The dataset behaves as its source did when it was copied, and
    /// [`Self::path`] is that of the source, which is never opened.
    ///
    /// # Errors
    /// [`DataError::Snapshot`] if it is missing, damaged or of another format.
    pub fn open_snapshot(path: &Path) -> Result<Self, DataError> {
        let snapshot = Snapshot::open(path)?;
        Ok(Self {
            path: snapshot.header.source.clone().into(),
            options: snapshot.header.options.clone(),
            scanned: Scanned::of_snapshot(&snapshot.header),
            stamp: None,
            image_limits: None,
            only: None,
            snapshot: Some(Arc::new(snapshot)),
        })
    }

    /// The same dataset with the label map of one join or evaluation, which no snapshot holds.
    #[must_use]
    pub fn with_label_map(mut self, map: crate::LabelMap) -> Self {
        self.options.label_map = map;
        self
    }

    /// Whether it has a kind that snapshots hold. Images, audio and queries with a corpus stay in place.
    #[must_use]
    pub fn can_snapshot(&self) -> bool {
        !matches!(self.summary().kind, DataKind::Pictures | DataKind::Audio)
            && self.scanned.findings.corpus.is_none()
    }

    /// Copies its records to a file with mode 0600, and opens that. The file appears complete and synced, or not at all; a kill
    /// can leave a file named `.tmp…` next to it.
    ///
    /// # Errors
    /// The source has changed since it was checked, `to` cannot be written, or [`Self::can_snapshot`] is false.
    pub fn write_snapshot(&self, to: &Path) -> Result<Self, DataError> {
        if !self.can_snapshot() || self.only.is_some() || self.snapshot.is_some() {
            let detail = "only a whole file with a table or texts can be copied to a snapshot";
            return Err(DataError::options(&self.path, detail.to_owned()));
        }
        snapshot::write(&self.path, &self.options, &self.scanned, to)?;
        Self::open_snapshot(to)
    }

    /// Copies some records of a snapshot to another one for a [`ReadOptions::generation`], and opens that. It counts only these records,
    /// but keeps the version, the labels and the profile of the whole file.
    ///
    /// # Errors
    /// It is not a snapshot or is damaged, or `to` cannot be written.
    pub fn write_subset(
        &self,
        keep: &RecordSet,
        generation: u32,
        secret: &[u8; 32],
        to: &Path,
    ) -> Result<Self, DataError> {
        let Some((snapshot, again)) = self.snapshot.as_ref().zip(self.again()) else {
            let detail = "only a snapshot can be filtered";
            return Err(DataError::options(&self.path, detail.to_owned()));
        };
        let mut header = snapshot.header.clone();
        header.options.generation = Some(generation);
        let summary = &mut header.summary;
        summary.records = 0;
        summary.slice_records.fill(0);
        for source in again.restricted_to(keep.clone()).records_with(secret)? {
            let views = source?.views;
            summary.records += 1;
            for (slice, count) in summary.slices.iter().zip(&mut summary.slice_records) {
                *count += u64::from(views.get(slice.as_str()).is_some());
            }
        }
        snapshot.write_subset(keep, header, to)?;
        Self::open_snapshot(to)
    }

    /// The persons of a snapshot by any of its columns, for counting their records. `None` if it is not a snapshot, or the column
    /// is missing or cannot be read as identifiers.
    #[must_use]
    pub fn roster_by(&self, column: &str, secret: &[u8; 32]) -> Option<Roster> {
        let mut rows = self.snapshot.as_ref()?.rows_by(column)?;
        Roster::read(&self.path, &mut rows, secret, self.options.sort_bytes(), None).ok()
    }

    /// An entry for each record of a snapshot that has an id, which covers that id and the record's values in these columns. `None` if
    /// it is not a snapshot, lacks a column or cannot be read.
    #[must_use]
    pub fn roster_of_id_values(&self, columns: &[String], secret: &[u8; 32]) -> Option<Roster> {
        self.compared_values(columns)?
            .roster_with_ids(&self.path, secret, self.options.sort_bytes())
    }

    /// An entry for each record of a snapshot, which covers its values in these columns and its [`crate::Person::copy`]. Among records
    /// with equal values, the `new` ones come last. `None` as for [`Self::roster_of_id_values`].
    #[must_use]
    pub fn roster_of_values(&self, columns: &[String], new: &RecordSet, secret: &[u8; 32]) -> Option<Roster> {
        self.compared_values(columns)?
            .roster_of_copies(&self.path, new, secret, self.options.sort_bytes())
    }

    /// Passes those values of each record to `visit`, as numbers that are equal if the values are. `None` as for
    /// [`Self::roster_of_id_values`].
    pub fn visit_values(&self, columns: &[String], visit: impl FnMut(&[f64])) -> Option<()> {
        self.compared_values(columns)?.visit(visit)
    }

    fn compared_values(&self, columns: &[String]) -> Option<Values> {
        let rows = self.snapshot.as_ref()?.rows(&self.options.used).ok()?;
        Values::new(Box::new(rows), columns)
    }

    /// Opens a source to compare its version. Images and audio are hashed but not decoded, so their content cannot delay that.
    ///
    /// # Errors
    /// As [`crate::open_with`].
    pub fn open_undecoded(path: &Path, options: &ReadOptions) -> Result<Self, DataError> {
        Self::checked(path, options, Decoding::Skipped)
    }

    /// Checks that all records can still be read: by the checksums of a snapshot, and otherwise by reading the source without
    /// decoding images or audio.
    ///
    /// # Errors
    /// [`DataError::Snapshot`], [`DataError::Changed`], or the error that a change causes.
    pub fn verify(&self) -> Result<(), DataError> {
        let mut rows = self.rows(Decoding::Skipped)?;
        if let Some(snapshot) = &self.snapshot {
            return snapshot.verify();
        }
        while rows.next_row().transpose()?.is_some() {}
        self.check_version(&mut *rows)
    }

    /// Passes every row with its cells to `visit`.
    pub(crate) fn read_cells(&self, visit: Visit<'_>) -> Result<CellColumns, DataError> {
        if let Some(snapshot) = &self.snapshot {
            return snapshot.read_cells(visit);
        }
        let mut rows = self.rows(Decoding::Skipped)?;
        cells::read(
            &self.path,
            &self.options,
            &mut *rows,
            &self.summary().version,
            visit,
        )
    }
}
