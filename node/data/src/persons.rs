//! The persons of a dataset: the keyed hash of an identifier, and each person's records in an order that follows from those
//! records alone. Persons are sorted in a temporary file, so memory does not grow with their number.

use std::collections::HashSet;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use fieldmark_protocol::PersonId;
use icu_normalizer::ComposingNormalizerBorrowed;

use crate::error::{DataError, Location, io_error};
use crate::row::Row;
use crate::rows::Rows;
use crate::sort::{Sorted, Sorter};
use crate::spool;
use crate::value::{is_no_number, whole_number};

/// Most records of one person that a task uses.
pub const PERSON_RECORDS_MAX: usize = 8;

/// Person (16 bytes) ‖ rank of the record (8) ‖ its [`RecordKey`] (16).
const ENTRY: usize = 40;

/// Turns identifiers into persons.
#[derive(Clone)]
pub struct PersonKey([u8; 32]);

impl fmt::Debug for PersonKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PersonKey(..)")
    }
}

impl PersonKey {
    /// Derives it from a data directory's dataset secret.
    #[must_use]
    pub fn new(secret: &[u8; 32]) -> Self {
        Self(blake3::derive_key("fieldmark person v1 identifier", secret))
    }

    /// The key for a server on another machine. It does not reveal the secret.
    #[must_use]
    pub fn to_bytes(&self) -> [u8; 32] {
        self.0
    }

    /// The inverse of [`Self::to_bytes`].
    #[must_use]
    pub fn from_bytes(bytes: [u8; 32]) -> Self {
        Self(bytes)
    }

    /// The person with this identifier; `None` for an empty one, and for a word such as `NA`, `null`, `unknown` or `-`.
    ///
    /// Spellings that tools change are ignored, because one person under two hashes would get two budgets: case, surrounding
    /// spaces, Unicode composition, and the leading zeros and trailing `.0` of a whole number.
    #[must_use]
    pub fn person(&self, identifier: &str) -> Option<PersonId> {
        let text = identifier.trim();
        if is_no_number(text) || text.eq_ignore_ascii_case("unknown") || !text.contains(char::is_alphanumeric)
        {
            return None;
        }
        let text = whole_number(text).unwrap_or(text);
        if text.bytes().all(|byte| byte.is_ascii_digit()) {
            return Some(self.hash(text.trim_start_matches('0').as_bytes()));
        }
        let lower = text.to_lowercase();
        Some(
            self.hash(
                ComposingNormalizerBorrowed::new_nfc()
                    .normalize(&lower)
                    .as_bytes(),
            ),
        )
    }

    /// The person in a row's attribute at this index.
    pub(crate) fn of_row(&self, row: &Row, attribute: usize) -> Option<PersonId> {
        self.person(row.attributes.get(attribute)?.as_deref()?)
    }

    fn hash(&self, bytes: &[u8]) -> PersonId {
        PersonId::new(leading(&blake3::keyed_hash(&self.0, bytes)))
    }
}

fn leading<const N: usize>(hash: &blake3::Hash) -> [u8; N] {
    hash.as_bytes().first_chunk().copied().unwrap_or([0; N])
}

/// Names a record within one version of a dataset.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RecordKey([u8; 16]);

impl RecordKey {
    fn of(record_id: &str) -> Self {
        Self(leading(&blake3::hash(record_id.as_bytes())))
    }
}

/// Some records of a dataset. Clones share them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RecordSet(Arc<HashSet<RecordKey>>);

impl FromIterator<RecordKey> for RecordSet {
    fn from_iter<I: IntoIterator<Item = RecordKey>>(records: I) -> Self {
        Self(Arc::new(records.into_iter().collect()))
    }
}

impl RecordSet {
    /// Whether it has the record with this id.
    #[must_use]
    pub fn contains(&self, record_id: &str) -> bool {
        self.0.contains(&RecordKey::of(record_id))
    }

    /// The number of records.
    #[must_use]
    #[expect(
        clippy::len_without_is_empty,
        reason = "an empty set is treated like any other"
    )]
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// A text that differs between sets, for the names of checkpoints.
    #[must_use]
    pub fn digest(&self) -> String {
        let keys = self.0.iter().map(|key| u128::from_le_bytes(key.0));
        format!(" {:x}", keys.fold(0, u128::wrapping_add))
    }
}

/// One person of a dataset.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Person {
    pub id: PersonId,
    /// The up to [`PERSON_RECORDS_MAX`] records with the smallest keyed hashes, smallest first.
    pub records: Vec<RecordKey>,
    /// The number of all their records.
    pub count: u64,
}

/// The persons of a dataset, in the order of their hashes.
#[derive(Debug)]
pub struct Roster {
    path: PathBuf,
    entries: Sorted<ENTRY>,
    /// Rows without a person, which are left out.
    pub rows_without_person: u64,
}

impl Roster {
    pub(crate) fn read(
        path: &Path,
        rows: &mut dyn Rows,
        secret: &[u8; 32],
        sort_bytes: usize,
    ) -> Result<Self, DataError> {
        let (key, ranks) = (
            PersonKey::new(secret),
            blake3::derive_key("fieldmark person v1 record rank", secret),
        );
        let (column, roles) = (rows.columns().person, &rows.columns().roles);
        let is_ranked_by_content =
            column.is_some() && roles.file.is_none() && (roles.slice.is_none() || roles.are_by_row());
        let failed = |error| io_error(path, "sort the persons of", error);
        let (mut entries, mut rows_without_person, mut content) = (Sorter::new(sort_bytes), 0, Vec::new());
        while let Some(mut row) = rows.next_row().transpose()? {
            let own = || Some(key.hash(row.record_id.as_bytes()));
            let Some(person) = column.map_or_else(own, |at| key.of_row(&row, at)) else {
                rows_without_person += 1;
                continue;
            };
            let record = RecordKey::of(&row.record_id);
            let rank: [u8; 8] = if is_ranked_by_content {
                // An id may be the row's number, which depends on other persons' rows.
                (row.location, row.record_id) = (Location::Row(0), String::new());
                content.clear();
                spool::encode(&row, &mut content);
                leading(&blake3::keyed_hash(&ranks, &content))
            } else {
                leading(&blake3::keyed_hash(&ranks, &record.0))
            };
            let mut entry = [0; ENTRY];
            let parts = person.as_bytes().iter().chain(&rank).chain(&record.0);
            entry.iter_mut().zip(parts).for_each(|(byte, part)| *byte = *part);
            entries.push(entry).map_err(failed)?;
        }
        Ok(Self {
            path: path.to_owned(),
            entries: entries.finish().map_err(failed)?,
            rows_without_person,
        })
    }

    /// Passes every person to `visit`.
    ///
    /// # Errors
    /// Those of `visit`, or the temporary file cannot be read.
    pub fn each<E: From<DataError>>(&self, mut visit: impl FnMut(Person) -> Result<(), E>) -> Result<(), E> {
        let failed = |error| io_error(&self.path, "sort the persons of", error);
        let (mut ranked, mut count, mut copies) = (Vec::<(u64, RecordKey)>::new(), 0, 0_u64);
        let mut entries = self.entries.iter().map_err(failed)?;
        let mut next = entries.next().transpose().map_err(failed)?;
        while let Some(entry) = next {
            next = entries.next().transpose().map_err(failed)?;
            let shares = |bytes: usize| next.is_some_and(|next| next.get(..bytes) == entry.get(..bytes));
            // The views of one record have equal entries.
            if shares(ENTRY) {
                continue;
            }
            // Equal rows get different ranks, so that every row is equally likely to be chosen.
            let rank = entry.get(16..24).unwrap_or_default();
            let rank = match copies {
                0 => rank.try_into().unwrap_or_default(),
                _ => leading(&blake3::hash(&[rank, &copies.to_be_bytes()].concat())),
            };
            ranked.push((
                u64::from_be_bytes(rank),
                RecordKey(entry.last_chunk().copied().unwrap_or_default()),
            ));
            ranked.sort_unstable();
            ranked.truncate(PERSON_RECORDS_MAX);
            (count, copies) = (count + 1, if shares(24) { copies + 1 } else { 0 });
            if !shares(16) {
                visit(Person {
                    id: PersonId::new(entry.first_chunk().copied().unwrap_or_default()),
                    records: ranked.drain(..).map(|(_, record)| record).collect(),
                    count: std::mem::take(&mut count),
                })?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
