//! The records of a table as numbers, borrowed strings, class codes and persons, from which a local evaluation builds tensors.
//! Private tasks read [`super::Records`] instead.

use std::collections::BTreeMap;

use rustc_hash::FxHashMap;

use super::{DatasetFile, stamp};
use crate::error::DataError;
use crate::images::Decoding;
use crate::persons::PersonKey;
use crate::row::{Buffers, Row};
use crate::spool::{self, Head, Replay};
use crate::used::is_key_of;
use crate::{DataKind, TargetKind};

/// One record, borrowed from its reader.
#[derive(Debug)]
pub struct NumericRow<'r> {
    /// Its id in UTF-8.
    pub id: &'r [u8],
    /// The index of its label in [`crate::Summary::labels`]; 0 if labels are numbers.
    pub class: u16,
    /// Its label, if that is a number.
    pub value: f64,
    /// See [`crate::Source::person`].
    pub person: Option<fieldmark_protocol::PersonId>,
    /// Its features, in the order of [`crate::Summary::columns`].
    pub numbers: &'r [f64],
    /// In the order of [`crate::Profile::attributes`]; `None` for a missing value.
    pub attributes: &'r [Option<&'r str>],
    /// The reserved keys of [`crate::as_written`], with their spellings.
    spellings: &'r [(&'r str, &'r str)],
}

impl NumericRow<'_> {
    /// The original text of a column's cell, if it was kept because parsing has changed it.
    #[must_use]
    pub fn spelling(&self, column: &str) -> Option<&str> {
        let mut spellings = self.spellings.iter();
        Some(spellings.find(|(key, _)| is_key_of(key, column))?.1)
    }

    /// Its [`crate::Source::attributes`], given their names.
    #[must_use]
    pub fn words(&self, names: &[String]) -> BTreeMap<String, String> {
        let named = names.iter().zip(self.attributes);
        let named = named.filter_map(|(name, word)| Some((name.as_str(), (*word)?)));
        let all = self.spellings.iter().copied().chain(named);
        all.map(|(key, word)| (key.to_owned(), word.to_owned())).collect()
    }
}

impl DatasetFile {
    /// Whether it is a table of classes or values in which every record is one row, without derived slices.
    #[must_use]
    pub fn has_numeric_rows(&self) -> bool {
        let summary = self.summary();
        summary.kind == DataKind::Table
            && matches!(summary.target, TargetKind::Class | TargetKind::Value)
            && summary.slices.len() == 1
            && self.only.is_none()
    }

    /// Passes the records of such a table to `visit`, in order, for as long as it returns true. `secret` keys the persons.
    ///
    /// # Errors
    /// As [`Self::records`]. A file is hashed again only if its size or modification time has changed.
    pub fn read_numeric_rows(
        mut self,
        secret: &[u8; 32],
        visit: &mut dyn FnMut(&NumericRow<'_>) -> bool,
    ) -> Result<(), DataError> {
        let mut rows = self.rows(Decoding::Skipped)?;
        if let Some(copy) = self.scanned.copy.take() {
            rows = Box::new(Replay::new(&self.path, rows, copy));
        }
        let labels = self.summary().labels.iter().map(String::as_bytes);
        let codes: FxHashMap<&[u8], u16> = labels.zip(0..=u16::MAX).collect();
        let key = PersonKey::new(secret);
        let person = rows.columns().person;
        let na_is_person = rows.columns().na_is_person();
        let mut pass = |head: Head<'_>, numbers: &[f64]| {
            let class = head.class.map_or(Some(0), |class| codes.get(class).copied());
            let class = class.filter(|_| numbers.len() == self.summary().columns.len());
            Ok::<_, DataError>(visit(&NumericRow {
                id: head.id,
                class: class.ok_or_else(|| DataError::Changed {
                    path: self.path.clone(),
                })?,
                value: head.value,
                person: person.and_then(|at| key.of_cell((*head.attributes.get(at)?)?, na_is_person)),
                attributes: &head.attributes,
                spellings: &head.spellings,
                numbers,
            }))
        };
        // A snapshot or a copy ends in the first loop; any other reader starts in the second.
        let mut numbers = Vec::new();
        while let Some(bytes) = rows.next_encoded()? {
            let head = spool::decode_numeric(bytes, &mut numbers);
            if !pass(
                head.map_err(|error| spool::unreadable(&self.path, error))?,
                &numbers,
            )? {
                return Ok(());
            }
        }
        while let Some(row) = rows.next_row().transpose()? {
            if !pass(head(&row), row.view.numbers().unwrap_or_default())? {
                return Ok(());
            }
            rows.recycle(Buffers::of(row));
        }
        if self.stamp.is_some() && self.path.is_file() && stamp(&self.path) == self.stamp {
            return Ok(());
        }
        self.check_version(&mut *rows)
    }
}

fn head(row: &Row) -> Head<'_> {
    Head {
        id: row.record_id.as_bytes(),
        class: row.target.class().map(str::as_bytes),
        value: row.target.value().unwrap_or_default(),
        attributes: row.attributes.iter().map(Option::as_deref).collect(),
        spellings: Vec::from_iter(
            row.spellings
                .iter()
                .map(|(key, text)| (key.as_str(), text.as_str())),
        ),
    }
}
