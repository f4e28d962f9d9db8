//! The cells of a dataset's records as [`crate::raw_table`] gives them, for the prompts of language models.
//!
//! The dataset's own reader says which record and slice each row belongs to. Its rows are paired with the raw rows by their
//! location in the file, and both readings must have the dataset's content hash.

use std::collections::{BTreeMap, HashMap};

use serde_json::{Map, Value};

use crate::derive::{self, Rules};
use crate::error::DataError;
use crate::file::DatasetFile;
use crate::format;
use crate::options::ReadOptions;
use crate::raw::{self, Keep};
use crate::source::{SliceName, Source, View};
use crate::summary::DataKind;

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
    values: Vec<Value>,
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
    /// If the dataset consists of images, has changed, or cannot be read by [`crate::raw_table`].
    pub fn of(file: &DatasetFile) -> Result<Self, DataError> {
        let (path, options, summary) = (file.path(), file.reading(), file.summary());
        if summary.kind == DataKind::Pictures {
            let detail =
                "the dataset contains images, but prompts are made from a table; add a table as the dataset";
            return Err(DataError::options(path, detail.to_owned()));
        }
        let changed = || DataError::Changed {
            path: path.to_owned(),
        };
        let mut rows = format::open(path, options)?;
        let columns = rows.columns().clone();
        let name = |at: usize| columns.names.get(at).cloned();
        let raw = raw::read(path, &raw_options(options, name(columns.roles.id)), Keep::All)?;
        if raw.version != summary.version {
            return Err(changed());
        }
        let rules = Rules::new(path, options, &columns)?;
        let label =
            name(columns.roles.label).and_then(|label| crate::roles::position(&raw.table.names, &label));
        let mut by_location: BTreeMap<_, _> = raw.locations.into_iter().zip(raw.table.rows).collect();
        let (mut places, mut records) = (HashMap::new(), Vec::<(String, Vec<Cells>)>::new());
        while let Some(row) = rows.next_row().transpose()? {
            let mut values = by_location.remove(&row.location).ok_or_else(|| {
                let detail = format!(
                    "{} cannot be matched with its cells; save the table with its header in the first row",
                    row.location
                );
                DataError::options(path, detail)
            })?;
            if let Some(value) = label.and_then(|at| values.get_mut(at)) {
                options.mapping.replace(value);
            }
            let conditions = rules.bits(&row);
            let place = *places.entry(row.record_id.clone()).or_insert(records.len());
            if place == records.len() {
                records.push((row.record_id, Vec::with_capacity(1)));
            }
            if let Some((_, cells)) = records.get_mut(place) {
                cells.push(Cells {
                    slice: row.slice,
                    conditions,
                    values,
                });
            }
        }
        records.retain(|(id, _)| file.restriction().is_none_or(|only| only.contains(id)));
        if rows.version()? != summary.version || records.len() as u64 != summary.records {
            return Err(changed());
        }
        Ok(Self {
            names: raw.table.names,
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
        let cells = self
            .names
            .iter()
            .zip(&row.values)
            .filter(|(_, value)| !value.is_null());
        cells.map(|(name, value)| (name.clone(), value.clone())).collect()
    }
}

/// The options with which the raw reader finds the same header as the dataset's reader, whose id column is `id`.
fn raw_options(options: &ReadOptions, id: Option<String>) -> ReadOptions {
    if options.target.is_free_form() {
        return options.clone();
    }
    ReadOptions {
        id,
        // The label may consist of several columns.
        label: options.label.clone().filter(|label| !label.contains(',')),
        ..options.clone()
    }
}
