//! The cells of a dataset's records as [`crate::TableFile::load`] gives them, for the prompts of language models.
//!
//! The dataset's own reader says which record and slice each row belongs to; `fields/cells.rs` reads the cells.

use std::collections::HashMap;

use serde_json::{Map, Value};

use crate::derive::{self, Rules};
use crate::error::{DataError, io_error};
use crate::file::DatasetFile;
use crate::images::Decoding;
use crate::raw::{RawTable, is_json};
use crate::source::{SliceName, Source, View};
use crate::summary::DataKind;

pub(crate) mod cells;

use cells::StoredCells;

/// The cells of all records of a table, in memory.
pub struct Fields {
    names: Vec<String>,
    /// The id and the rows of each record, in the order of their first rows.
    records: Vec<(String, Vec<Cells>)>,
    base: Option<String>,
    /// The slices by condition, in the order of [`Cells::conditions`].
    conditions: Vec<String>,
    text: Option<String>,
    features: Vec<String>,
}

/// One row of a record.
struct Cells {
    slice: SliceName,
    /// The conditions that hold, a bit for each.
    conditions: u64,
    /// With the indices of their columns.
    values: Vec<(usize, Value)>,
}

impl std::fmt::Debug for Fields {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Fields")
            .field("names", &self.names)
            .finish_non_exhaustive()
    }
}

impl Fields {
    /// Reads the cells of a dataset with any kind of target.
    ///
    /// # Errors
    /// If the dataset is not a table, or can no longer be read.
    pub fn of(file: &DatasetFile) -> Result<Self, DataError> {
        let (path, options, summary) = (file.path(), file.reading(), file.summary());
        file.check_table()?;
        let columns = file.rows(Decoding::Skipped)?.columns().clone();
        let name = |at: usize| columns.names.get(at).cloned();
        let rules = Rules::new(path, options, &columns)?;
        let (mut places, mut records) = (HashMap::new(), Vec::<(String, Vec<Cells>)>::new());
        let found = file.read_cells(&mut |row, cells| {
            if file
                .restriction()
                .is_some_and(|only| !only.contains(&row.record_id))
            {
                return Ok(());
            }
            let mut values = file.values(cells)?;
            if let Some((_, label)) = values.get_mut(columns.roles.label) {
                options.mapping.replace(label);
            }
            let place = *places.entry(row.record_id.clone()).or_insert(records.len());
            if place == records.len() {
                records.push((row.record_id.clone(), Vec::with_capacity(1)));
            }
            if let Some((_, rows)) = records.get_mut(place) {
                rows.push(Cells {
                    slice: row.slice.clone(),
                    conditions: rules.bits(row),
                    values,
                });
            }
            Ok(())
        })?;
        Ok(Self {
            names: found.names,
            records,
            base: derive::base(path, options, &summary.file_slices)?,
            conditions: options.slices.iter().map(|rule| rule.slice.clone()).collect(),
            text: columns.roles.text.and_then(name),
            features: summary.columns.clone(),
        })
    }

    /// The names of the columns.
    #[must_use]
    pub fn columns(&self) -> &[String] {
        &self.names
    }

    /// The cells of the `index`-th source record (in the order of [`DatasetFile::records_with`]) as seen in `slice`, without
    /// nulls. `None` if it has no view there, or `source` is not that record.
    ///
    /// A slice by condition has the row whose view it holds. A slice by corruption has the base row, with the corrupted text
    /// in the text column, or the corrupted numbers in the feature columns.
    #[must_use]
    pub fn get(&self, index: usize, source: &Source, slice: &str) -> Option<Map<String, Value>> {
        let (_, rows) = self
            .records
            .get(index)
            .filter(|(id, _)| *id == source.record_id)?;
        let (view, base) = (source.views.get(slice)?, self.base.as_deref());
        if let Some(row) = rows.iter().find(|row| row.slice == slice) {
            return Some(self.named(row));
        }
        if let Some(bit) = self.conditions.iter().position(|name| name == slice) {
            let holding = rows.iter().filter(|row| row.conditions >> bit & 1 == 1);
            let first = holding.min_by_key(|row| (Some(&*row.slice) != base, &row.slice));
            return first.map(|row| self.named(row));
        }
        let mut fields = self.named(rows.iter().find(|row| Some(&*row.slice) == base)?);
        match (view, source.views.get(base?)?) {
            (View::Text(text), clean) if view != clean => {
                fields.insert(self.text.clone()?, text.as_str().into());
            }
            (View::Numbers(numbers), View::Numbers(clean)) => {
                let cells = self.features.iter().zip(numbers.iter().zip(clean));
                for (name, (number, _)) in
                    cells.filter(|(_, (number, clean))| number.to_bits() != clean.to_bits())
                {
                    match number.is_nan() {
                        true => fields.remove(name),
                        false => fields.insert(name.clone(), number.to_string().into()),
                    };
                }
            }
            _ => {}
        }
        Some(fields)
    }

    fn named(&self, row: &Cells) -> Map<String, Value> {
        let cells = row.values.iter().filter(|(_, value)| !value.is_null());
        cells
            .filter_map(|(at, value)| Some((self.names.get(*at)?.clone(), value.clone())))
            .collect()
    }
}

impl DatasetFile {
    /// The cells of its records in the order of the file, as [`crate::TableFile::load`] gives them. Labels are not mapped.
    ///
    /// # Errors
    /// As [`Fields::of`].
    pub fn load(&self) -> Result<RawTable, DataError> {
        self.check_table()?;
        let mut rows = Vec::new();
        let found = self.read_cells(&mut |row, cells| {
            rows.push((row.location, self.values(cells)?));
            Ok(())
        })?;
        rows.sort_by_key(|(location, _)| *location);
        let mut columns = Vec::from_iter(
            found
                .names
                .into_iter()
                .enumerate()
                .filter(|(_, name)| !name.is_empty()),
        );
        if is_json(self.path()) {
            // `TableFile::load` has the keys of an object in this order.
            columns.sort_by(|(_, one), (_, other)| one.cmp(other));
        }
        let row = |values: Vec<(usize, Value)>| {
            let mut values: HashMap<usize, Value> = values.into_iter().collect();
            Vec::from_iter(
                columns
                    .iter()
                    .map(|(at, _)| values.remove(at).unwrap_or_default()),
            )
        };
        let (locations, rows) = rows
            .into_iter()
            .map(|(location, values)| (location, row(values)))
            .unzip();
        Ok(RawTable {
            names: columns.into_iter().map(|(_, name)| name).collect(),
            rows,
            locations,
            classes: found.classes,
            unread: found.unread,
            notes: self
                .dropped()
                .iter()
                .cloned()
                .chain(self.unlabelled().map(str::to_owned))
                .collect(),
            version: self.summary().version.clone(),
        })
    }

    fn check_table(&self) -> Result<(), DataError> {
        let content = match self.summary() {
            summary if summary.kind == DataKind::Pictures => "images",
            summary if summary.target.kind().is_some() => "annotations",
            _ => return Ok(()),
        };
        let detail = format!(
            "the dataset contains {content}, but prompts are made from a table; add a table as the dataset"
        );
        Err(DataError::options(self.path(), detail))
    }

    fn values(&self, cells: &[u8]) -> Result<Vec<(usize, Value)>, DataError> {
        let values = StoredCells::decode(cells).and_then(StoredCells::values);
        values.map_err(|error| io_error(self.path(), "read the cells of", error))
    }
}
