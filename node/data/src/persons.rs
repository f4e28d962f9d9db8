//! The persons of a dataset: the keyed hash of an identifier, and each person's records in an order that follows from those
//! records alone. Persons are sorted in a temporary file, so memory does not grow with their number.

use std::collections::HashMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use fieldmark_protocol::PersonId;
use icu_normalizer::ComposingNormalizerBorrowed;

use crate::error::{DataError, Location, io_error};
use crate::row::Row;
use crate::rows::Rows;
use crate::sort::{Sorted, Sorter};
use crate::source::Target;
use crate::spool;
use crate::value::{is_missing_id, is_no_number, whole_number};

mod categories;
mod named;
mod values;

pub use categories::{identifying_categories, names_ordinary_category};
pub use named::{NO_COLUMN, named_person, names_person, words};
pub(crate) use values::Values;

/// Most records of one person that a task uses, unless it has a [`Quota`].
pub const PERSON_RECORDS_MAX: usize = 8;

/// Precedes the 32 hex digits of a person who is already hashed. Hashing them again would give that person a second budget.
pub const HASHED_PREFIX: &str = "fieldmark-person-";

/// Person (16 bytes) ‖ rank of the record (8) ‖ its class in a [`Quota`] (1) ‖ its [`RecordKey`] (16).
const ENTRY: usize = 41;
/// The class of a record that is neither negative (0) nor positive (1).
const UNLABELLED: u8 = 2;

/// How many records of each class a task takes from a person.
#[derive(Clone, Copy)]
pub struct Quota<'a> {
    /// Negative, then positive records.
    pub records: [usize; 2],
    /// Whether a target is positive, if it is either. This must depend on the target alone.
    pub is_positive: &'a dyn Fn(&Target) -> Option<bool>,
}

impl fmt::Debug for Quota<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Quota").field(&self.records).finish()
    }
}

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

    /// The person with this identifier; `None` for an empty one, and for a word such as `NA`, `\N`, `unknown` or `-`.
    ///
    /// Spellings that tools change are ignored, because one person under two hashes would get two budgets: case, surrounding
    /// spaces, Unicode composition, and the leading zeros and trailing `.0` of a whole number. [`HASHED_PREFIX`] and a hash
    /// name that person.
    #[must_use]
    pub fn person(&self, identifier: &str) -> Option<PersonId> {
        let text = identifier.trim();
        if let Some(person) = text
            .strip_prefix(HASHED_PREFIX)
            .and_then(|hash| hash.parse().ok())
        {
            return Some(person);
        }
        let is_nobody = ["unknown", "anonymous"]
            .iter()
            .any(|word| word.eq_ignore_ascii_case(text));
        if is_nobody || is_missing_id(text) || is_no_number(text) || !text.contains(char::is_alphanumeric) {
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

    /// The person in a dataset's cell; see [`crate::columns::Columns::na_is_person`].
    pub(crate) fn of_cell(&self, identifier: &str, na_is_person: bool) -> Option<PersonId> {
        match identifier {
            "NA" if na_is_person => self.person("na"),
            _ => self.person(identifier),
        }
    }

    /// The person in a row's attribute at this index.
    pub(crate) fn of_row(&self, row: &Row, attribute: usize, na_is_person: bool) -> Option<PersonId> {
        self.of_cell(row.attributes.get(attribute)?.as_deref()?, na_is_person)
    }

    fn hash(&self, bytes: &[u8]) -> PersonId {
        PersonId::new(leading(&blake3::keyed_hash(&self.0, bytes)))
    }
}

fn leading<const N: usize>(hash: &blake3::Hash) -> [u8; N] {
    hash.as_bytes().first_chunk().copied().unwrap_or([0; N])
}

/// See [`ENTRY`].
fn entry(person: PersonId, rank: [u8; 8], class: u8, record: RecordKey) -> [u8; ENTRY] {
    let mut entry = [0; ENTRY];
    let parts = person
        .as_bytes()
        .iter()
        .copied()
        .chain(rank)
        .chain([class])
        .chain(record.0);
    entry.iter_mut().zip(parts).for_each(|(byte, part)| *byte = part);
    entry
}

/// Names a record within one version of a dataset.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RecordKey([u8; 16]);

impl RecordKey {
    fn of(record_id: &str) -> Self {
        Self(leading(&blake3::hash(record_id.as_bytes())))
    }
}

/// Some records of a dataset, each with whether it is its person's first. Clones share them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RecordSet(Arc<HashMap<RecordKey, bool>>);

impl RecordSet {
    /// From the records of each person.
    pub fn of_persons<R: IntoIterator<Item = RecordKey>>(persons: impl IntoIterator<Item = R>) -> Self {
        let marked = |own: R| own.into_iter().enumerate().map(|(at, record)| (record, at == 0));
        Self(Arc::new(persons.into_iter().flat_map(marked).collect()))
    }

    /// Whether it has the record with this id.
    #[must_use]
    pub fn contains(&self, record_id: &str) -> bool {
        self.0.contains_key(&RecordKey::of(record_id))
    }

    /// Whether it has this record.
    #[must_use]
    pub fn has(&self, record: &RecordKey) -> bool {
        self.0.contains_key(record)
    }

    /// Whether the record with this id is its person's first.
    #[must_use]
    pub fn is_first(&self, record_id: &str) -> bool {
        self.0.get(&RecordKey::of(record_id)) == Some(&true)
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
        let keys = self.0.keys().map(|key| u128::from_le_bytes(key.0));
        format!(" {:x}", keys.fold(0, u128::wrapping_add))
    }
}

/// One person of a dataset.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Person {
    pub id: PersonId,
    /// The up to [`PERSON_RECORDS_MAX`] records with the smallest keyed hashes, smallest first. With a [`Quota`], those of each
    /// class; a person without any has one other record.
    pub records: Vec<RecordKey>,
    /// The number of all their records.
    pub count: u64,
    /// For a row without a person or an id, how many equal rows come before it; otherwise 0.
    pub copy: u64,
    /// With a [`Quota`], whether they have a negative record, and a positive one.
    pub has_class: [bool; 2],
}

/// The persons of a dataset, in the order of their hashes.
#[derive(Debug)]
pub struct Roster {
    path: PathBuf,
    entries: Sorted<ENTRY>,
    /// The records of a [`Quota`].
    quota: Option<[usize; 2]>,
    /// Whether rows have neither a person nor an id. Each is then a person of its own, which follows from its content.
    is_anonymous: bool,
    /// Rows without a person, which are left out.
    pub rows_without_person: u64,
}

impl Roster {
    pub(crate) fn read(
        path: &Path,
        rows: &mut dyn Rows,
        secret: &[u8; 32],
        sort_bytes: usize,
        quota: Option<Quota<'_>>,
    ) -> Result<Self, DataError> {
        let (key, ranks) = (
            PersonKey::new(secret),
            blake3::derive_key("fieldmark person v1 record rank", secret),
        );
        let (column, roles) = (rows.columns().person, &rows.columns().roles);
        let na_is_person = rows.columns().na_is_person();
        let is_anonymous = column.is_none() && roles.are_by_row();
        let is_ranked_by_content = is_anonymous
            || column.is_some() && roles.file.is_none() && (roles.slice.is_none() || roles.are_by_row());
        let failed = |error| io_error(path, "sort the persons of", error);
        let (mut entries, mut rows_without_person, mut content) = (Sorter::new(sort_bytes), 0, Vec::new());
        while let Some(mut row) = rows.next_row().transpose()? {
            let own = || Some(key.hash(row.record_id.as_bytes()));
            let Some(mut person) = column.map_or_else(own, |at| key.of_row(&row, at, na_is_person)) else {
                rows_without_person += 1;
                continue;
            };
            let record = RecordKey::of(&row.record_id);
            let class = quota.map_or(0, |quota| {
                (quota.is_positive)(&row.target).map_or(UNLABELLED, u8::from)
            });
            let rank: [u8; 8] = if is_ranked_by_content {
                // An id may be the row's number, which depends on other persons' rows.
                (row.location, row.record_id) = (Location::Row(0), String::new());
                // So does the spelling of a label such as `1.0`.
                if let Some(whole) = row.target.class().and_then(whole_number) {
                    row.target = Target::Class(whole.to_owned());
                }
                content.clear();
                spool::encode(&row, &mut content);
                if is_anonymous {
                    person = key.hash(&content);
                }
                leading(&blake3::keyed_hash(&ranks, &content))
            } else {
                leading(&blake3::keyed_hash(&ranks, &record.0))
            };
            entries.push(entry(person, rank, class, record)).map_err(failed)?;
        }
        Ok(Self {
            path: path.to_owned(),
            entries: entries.finish().map_err(failed)?,
            quota: quota.map(|quota| quota.records),
            is_anonymous,
            rows_without_person,
        })
    }

    fn of_entries(path: &Path, entries: Sorted<ENTRY>, is_anonymous: bool) -> Self {
        Self {
            path: path.to_owned(),
            entries,
            quota: None,
            is_anonymous,
            rows_without_person: 0,
        }
    }

    /// Whether it was read with a [`Quota`].
    #[must_use]
    pub fn has_quota(&self) -> bool {
        self.quota.is_some()
    }

    /// Passes every person to `visit`.
    ///
    /// # Errors
    /// Those of `visit`, or the temporary file cannot be read.
    pub fn each<E: From<DataError>>(&self, mut visit: impl FnMut(Person) -> Result<(), E>) -> Result<(), E> {
        let failed = |error| io_error(&self.path, "sort the persons of", error);
        let [negatives, positives] = self.quota.unwrap_or([PERSON_RECORDS_MAX, 0]);
        let mut classes = [negatives, positives, 1].map(|most| (most, Vec::<(u64, RecordKey)>::new()));
        let (mut count, mut copies) = (0, 0_u64);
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
            let record = (
                u64::from_be_bytes(rank),
                RecordKey(entry.last_chunk().copied().unwrap_or_default()),
            );
            if let Some((most, ranked)) = entry
                .get(24)
                .and_then(|class| classes.get_mut(usize::from(*class)))
            {
                ranked.insert(ranked.partition_point(|other| *other < record), record);
                ranked.truncate(*most);
            }
            let mut id: [u8; 16] = entry.first_chunk().copied().unwrap_or_default();
            let copy = if self.is_anonymous { copies } else { 0 };
            if copy > 0 {
                id = leading(&blake3::hash(&[id.as_slice(), &copies.to_be_bytes()].concat()));
            }
            let has_twin = shares(if self.is_anonymous { 16 } else { 24 });
            (count, copies) = (count + 1, if has_twin { copies + 1 } else { 0 });
            if self.is_anonymous || !shares(16) {
                let [mut ranked, positives, unlabelled] =
                    classes.each_mut().map(|(_, own)| std::mem::take(own));
                let has_class = [!ranked.is_empty(), !positives.is_empty()];
                ranked.extend(positives);
                ranked.sort_unstable();
                let ranked = if ranked.is_empty() { unlabelled } else { ranked };
                visit(Person {
                    id: PersonId::new(id),
                    records: ranked.into_iter().map(|(_, record)| record).collect(),
                    count: std::mem::take(&mut count),
                    copy,
                    has_class,
                })?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
