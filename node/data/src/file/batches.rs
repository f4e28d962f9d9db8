//! The records of a table in [`Batch`]es, from its temporary copy, its snapshot or its file.

use rustc_hash::FxHashSet;

use super::{DatasetFile, stamp};
use crate::batch::{Batch, BatchSchema, ROWS_MAX};
use crate::error::DataError;
use crate::images::Decoding;
use crate::row::Buffers;
use crate::{DataKind, TargetKind};

impl DatasetFile {
    /// Whether it is a table of classes or values in which every record is one row, without derived slices.
    #[must_use]
    pub fn has_batches(&self) -> bool {
        let summary = self.summary();
        summary.kind == DataKind::Table
            && matches!(summary.target, TargetKind::Class | TargetKind::Value)
            && summary.slices.len() == 1
            && self.only.is_none()
    }

    /// Passes the records of such a table to `visit`, in order and at most `rows_max` at a time, for as long as it returns true.
    /// `selection` chooses records by their index.
    ///
    /// # Errors
    /// As [`Self::records`]. A file is hashed again only if its size or modification time has changed.
    pub fn read_batches(
        self,
        rows_max: usize,
        selection: Option<&dyn Fn(usize) -> bool>,
        visit: &mut dyn FnMut(Batch) -> bool,
    ) -> Result<(), DataError> {
        let mut rows = self.parsed_rows(Decoding::Skipped)?;
        // A copy ends in the first loop, unless its batches have to be divided.
        while selection.is_none()
            && rows_max >= ROWS_MAX
            && let Some(batch) = rows.next_batch()?
        {
            if !visit(batch) {
                return Ok(());
            }
        }
        let labels = FxHashSet::from_iter(self.summary().labels.iter().map(String::as_str));
        let schema = BatchSchema::new(rows.columns());
        let (mut batch, mut at) = (Batch::new(&schema), 0);
        while let Some(row) = rows.next_row().transpose()? {
            if row.view.numbers().map(<[f64]>::len) != Some(self.summary().columns.len())
                || row.target.class().is_some_and(|label| !labels.contains(label))
            {
                return Err(DataError::Changed {
                    path: self.path.clone(),
                });
            }
            let is_full =
                selection.is_none_or(|has| has(at)) && (batch.push(&row) || batch.rows() == rows_max);
            if is_full && !visit(std::mem::replace(&mut batch, Batch::new(&schema))) {
                return Ok(());
            }
            rows.recycle(Buffers::of(row));
            at += 1;
        }
        let is_unchanged = self.stamp.is_some() && self.path.is_file() && stamp(&self.path) == self.stamp;
        if batch.rows() > 0 && !visit(batch) || is_unchanged {
            return Ok(());
        }
        self.check_version(&mut *rows)
    }
}
