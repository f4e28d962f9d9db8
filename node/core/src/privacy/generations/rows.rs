//! How the rows of a dataset are compared with those of its earlier generations, and of other datasets with the same columns.
//!
//! Headers decide what is compared. The shell reads the rows, and the thresholds here judge what it has counted.

use std::collections::BTreeSet;

use fieldmark_api::datasets::DatasetColumn;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_results::names::plain;
use serde::{Deserialize, Serialize};

use super::{Generation, filtered_for, id_column, readable};
use crate::kernel::output::CommandError;
use crate::privacy::datasets::{self, Dataset};

/// The values by which a generation recognises rows.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ComparedRows {
    /// Inputs and attributes, without dates.
    pub columns: Vec<String>,
    /// Whether they have so few possible values that equal rows are no evidence; `None` until the shell has measured that.
    pub is_narrow: Option<bool>,
    /// The first generation whose values are recorded under these columns.
    pub since: u32,
    /// The first sources of the other datasets whose rows are left out. It is fixed when the source is created, so two datasets
    /// never remove each other's rows.
    pub apart: Vec<String>,
    /// The rows of this generation's largest file.
    pub(super) largest: u64,
    /// Those of the previous generation's.
    pub(super) previous: u64,
}

/// A dataset of another source with the same columns.
#[derive(Debug, Clone)]
pub struct Relative {
    pub dataset: Dataset,
    /// Where its entries belong.
    pub first_source: String,
    /// The number of its generation.
    pub number: u32,
    /// Whether its registration has recorded the entries that are needed. A first generation that compares rows records them whether
    /// or not it leaves any out, so no record decides the time that is planned for reading it.
    pub is_recorded: bool,
}

impl ComparedRows {
    /// Whether a version has a snapshot with these columns. Further ones are ignored.
    #[must_use]
    pub fn fits(&self, dataset: &Dataset) -> bool {
        let own = plain_names(value_columns(dataset).map(|column| &column.name));
        plain_names(&self.columns).is_subset(&own)
    }

    /// Whether an export lacks too many rows of the previous generation to be cumulative, if so many of them recur.
    #[must_use]
    pub fn is_partial(&self, recurring: u64, draw: u32) -> bool {
        has_too_many_changes(self.previous, recurring, draw)
    }
}

impl Generation {
    /// Whether it recognises its records by their values, because they have no ids.
    #[must_use]
    pub fn compares_rows(&self) -> bool {
        self.id_column.is_none()
            && self
                .rows
                .as_ref()
                .is_some_and(|rows| rows.is_narrow != Some(true))
    }

    /// Whether it can leave out the records of earlier generations.
    #[must_use]
    pub fn is_filtered(&self) -> bool {
        self.id_column.is_some() || self.compares_rows()
    }

    /// Judges an export with `known` ids of earlier generations, of which `unchanged` have their earlier values. Returns a warning if
    /// any has not. `draw` must be secret, and the same in every attempt.
    ///
    /// # Errors
    /// So many have other values that the ids seem to be reused. No statement excuses that.
    pub fn check_ids(&self, known: u64, unchanged: u64, draw: u32) -> Result<Option<String>, CommandError> {
        let changed = known.saturating_sub(unchanged);
        let found = format!(
            "{changed} of the {known} ids that dataset '{}' already had now have other values",
            self.dataset
        );
        if has_too_many_changes(known, unchanged, draw) {
            let message = format!(
                "{found}, so new records may be left out. If these are updated records, export only the new ones; if each export is \
                 numbered anew, register only its new rows, under another name"
            );
            return Err(CommandError::new("refused", message));
        }
        Ok((changed > 0)
            .then(|| format!("{found}, and were left out; if they are new records, give them new ids")))
    }

    /// Compares the columns of `dataset` from the generation `since` on, unless it has those that are compared already, or none.
    /// Returns whether that changed them.
    pub(super) fn adopt_columns(&mut self, dataset: &Dataset, since: u32, is_narrow: Option<bool>) -> bool {
        let columns = compared_columns(dataset);
        if columns.is_empty() || self.rows.as_ref().is_some_and(|rows| rows.fits(dataset)) {
            return false;
        }
        self.rows = Some(ComparedRows {
            columns,
            is_narrow,
            since,
            ..self.rows.take().unwrap_or_default()
        });
        true
    }
}

/// The datasets whose rows a new `source` for `dataset` leaves out. With ids, only a row with the same id counts, so they need ids too.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn relatives(store: &dyn Read, dataset: &Dataset, source: &str) -> Result<Vec<Relative>, StoreError> {
    let columns = plain_names(&compared_columns(dataset));
    let has_ids = id_column(dataset).is_some();
    let is_relative = |other: &Dataset| {
        other.name != dataset.name
            && other.source != source
            && !columns.is_empty()
            && plain_names(&compared_columns(other)) == columns
            && (!has_ids || id_column(other).is_some())
    };
    let mut found = Vec::new();
    for other in datasets::datasets(store)?.into_iter().filter(is_relative) {
        let own = readable(store, &other.source)?.unwrap_or_else(|| Generation::first(&other, &other.source));
        found.push(Relative {
            first_source: own.first_source().to_owned(),
            number: own.number(),
            is_recorded: (!own.is_later() || filtered_for(&other.reading).is_some())
                && id_column(&other).is_some() == has_ids
                && own
                    .rows
                    .as_ref()
                    .is_some_and(|rows| plain_names(&rows.columns) == columns),
            dataset: other,
        });
    }
    Ok(found)
}

/// Whether a version of a first generation may enter a source that leaves out the rows of other datasets.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn may_leave_out(store: &dyn Read, dataset: &Dataset) -> Result<bool, StoreError> {
    let stays = |before: &Dataset| dataset.source == dataset.name || dataset.source == before.source;
    let before = datasets::dataset(store, &dataset.name)?.filter(stays);
    let source = &before.as_ref().unwrap_or(dataset).source;
    let has_rows = readable(store, source)?.is_some_and(|own| own.rows.is_some());
    Ok(has_rows || before.is_none() && !relatives(store, dataset, source)?.is_empty())
}

/// Whether more than τ · (`known` + 10) have changed, where `draw` chooses τ between 0.25 and 0.45. At a known threshold, one record
/// would decide; this way it changes the probability by at most 5 / (`known` + 10).
fn has_too_many_changes(known: u64, unchanged: u64, draw: u32) -> bool {
    let unit = 1_u128 << u32::BITS;
    let changed = u128::from(known.saturating_sub(unchanged));
    changed * 100 * unit > (25 * unit + 20 * u128::from(draw)) * (u128::from(known) + 10)
}

/// The inputs and attributes of a dataset with a snapshot and without persons. A table has none if its schema is cut off, because
/// rows that differ only in the other columns would seem equal.
fn value_columns(dataset: &Dataset) -> impl Iterator<Item = &DatasetColumn> {
    let is_value = |column: &&DatasetColumn| matches!(column.role.as_str(), "input" | "attribute");
    let is_whole = dataset.schema.iter().filter(is_value).count() as u64 >= dataset.features;
    let is_readable = is_whole && dataset.snapshot.is_some() && dataset.persons.is_none();
    dataset
        .schema
        .iter()
        .filter(move |column| is_readable && is_value(column))
}

fn compared_columns(dataset: &Dataset) -> Vec<String> {
    let columns = value_columns(dataset).filter(|column| column.kind != "date");
    columns.map(|column| column.name.clone()).collect()
}

fn plain_names<'n>(names: impl IntoIterator<Item = &'n String>) -> BTreeSet<String> {
    names
        .into_iter()
        .map(|name| String::from_iter(plain(name)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_draw_decides_between_few_changes_and_many() {
        let verdicts =
            |known, unchanged| [0, u32::MAX].map(|draw| has_too_many_changes(known, unchanged, draw));
        assert_eq!(
            [verdicts(3, 0), verdicts(100, 75), verdicts(5, 9)],
            [[false; 2]; 3]
        );
        assert_eq!(
            [verdicts(9, 0), verdicts(100, 50), verdicts(u64::MAX, 0)],
            [[true; 2]; 3]
        );
        assert_eq!(verdicts(100, 60), [true, false]);
    }
}
