//! Whether a population already knows the persons of a dataset: under the same identifier, with other separators, or by their rows.
//!
//! Persons are never merged here. `1-23` and `12-3` may be two persons, and another hash would be a new budget.
//!
//! Layout in `Column::Meta`, before the population's name: `persons/k/` → a [`RecordSketch`] of its persons; `persons/i/` and
//! `persons/o/` → the [`Links`] of identifiers and rows, as pairs of 16-byte hashes.

use std::collections::BTreeMap;

use fieldmark_fl::budget::RecordSketch;
use fieldmark_protocol::PersonId;
use fieldmark_protocol::machine::{Batch, Column, Read, StoreError};

use super::datasets::SHARED_MIN;
use super::persons::{self, PERSONS_AT_ONCE};
use super::populations;

pub(super) const PERSONS: &[u8] = b"persons/k/";
const IDENTIFIERS: &[u8] = b"persons/i/";
const ROWS: &[u8] = b"persons/o/";

/// Most keys of [`Links`]; 2 MiB.
const LINKS_MAX: usize = 1 << 16;
/// Fewer matches are never refused.
const MATCHES_MIN: usize = 10;
/// Rows must match this many times as often as chance explains.
const CHANCE_FACTOR: usize = 3;

type Digest = [u8; 16];
/// Stands for the person of a key that several have.
const SEVERAL: Digest = [0; 16];

/// The person of each key, for the smallest keys, so that two datasets sample the same ones.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Links(BTreeMap<Digest, Digest>);

impl Links {
    fn insert(&mut self, key: Digest, person: Digest) {
        if key > self.bound() {
            return;
        }
        let known = self.0.entry(key).or_insert(person);
        if *known != person {
            *known = SEVERAL;
        }
        if self.0.len() > LINKS_MAX {
            self.0.pop_last();
        }
    }

    fn merge(&mut self, other: &Self) {
        for (key, person) in &other.0 {
            self.insert(*key, *person);
        }
    }

    /// The key up to which none was dropped.
    fn bound(&self) -> Digest {
        let last = self.0.last_key_value().filter(|_| self.0.len() >= LINKS_MAX);
        last.map_or([u8::MAX; 16], |(key, _)| *key)
    }

    fn read(store: &dyn Read, prefix: &[u8], population: &str) -> Result<Self, StoreError> {
        let bytes = store
            .get(Column::Meta, &key(prefix, population))?
            .unwrap_or_default();
        let (digests, _) = bytes.as_chunks::<16>();
        let (pairs, _) = digests.as_chunks::<2>();
        Ok(Self(
            pairs.iter().copied().map(<(Digest, Digest)>::from).collect(),
        ))
    }

    fn encode(&self) -> Vec<u8> {
        self.0
            .iter()
            .flat_map(|(key, person)| key.iter().chain(person))
            .copied()
            .collect()
    }

    fn compare(&self, known: &Self) -> Comparison {
        let bound = self.bound().min(known.bound());
        let mut sides = [self, known].map(|links| {
            let keys = links.0.range(..=bound);
            (
                keys.clone().count(),
                keys.filter(|(_, person)| **person == SEVERAL).count(),
            )
        });
        sides.sort_unstable();
        let [(compared, _), (larger, repeated)] = sides;
        let mut found = Comparison {
            compared,
            // Good–Turing: a new key equals one that was seen once with a probability of 2·(keys seen twice)/(all keys).
            by_chance: (2 * (repeated + 1) * compared).div_ceil(larger.max(1)),
            ..Comparison::default()
        };
        for (key, person) in &self.0 {
            let before = known.0.get(key).unwrap_or(person);
            if *person == SEVERAL || *before == SEVERAL {
                found.ambiguous += 1;
            } else if person != before {
                found.moved += 1;
            }
        }
        found
    }
}

/// The keys of a dataset against those of its population.
#[derive(Debug, Default)]
struct Comparison {
    /// Keys of the smaller side that could be compared.
    compared: usize,
    /// Keys with one person on each side, but not the same.
    moved: usize,
    /// An upper estimate of `moved` for unrelated persons.
    by_chance: usize,
    /// Keys with several persons on one side.
    ambiguous: usize,
}

impl Comparison {
    /// Whether more keys have moved than a few corrected identifiers explain.
    fn is_systematic(&self) -> bool {
        self.moved >= MATCHES_MIN && self.moved as f64 >= SHARED_MIN * self.compared as f64
    }
}

/// A sign that persons get a second budget.
#[derive(Debug)]
pub(super) struct Finding {
    pub(super) message: String,
    /// Whether the data is refused, unless its owner states that its persons are distinct.
    pub(super) is_refused: bool,
}

/// Which person has which identifier and row, as a sample of keyed hashes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Identities {
    identifiers: Links,
    rows: Links,
}

impl Identities {
    /// Adds a record: its person, the person with the same identifier without separators, and a keyed hash of its values.
    pub fn insert(&mut self, person: PersonId, unseparated: PersonId, row: [u8; 16]) {
        self.identifiers
            .insert(*unseparated.as_bytes(), *person.as_bytes());
        self.rows.insert(row, *person.as_bytes());
    }

    /// Adds the records of another dataset.
    pub fn merge(&mut self, other: &Self) {
        self.identifiers.merge(&other.identifiers);
        self.rows.merge(&other.rows);
    }

    /// Whether a population has any. Earlier releases stored none.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn are_stored(store: &dyn Read, population: &str) -> Result<bool, StoreError> {
        Ok(store.get(Column::Meta, &key(IDENTIFIERS, population))?.is_some())
    }

    /// Adds them to those of a population.
    pub(super) fn remember(
        &self,
        store: &dyn Read,
        writes: &mut Batch,
        population: &str,
    ) -> Result<(), StoreError> {
        for (prefix, own) in [(IDENTIFIERS, &self.identifiers), (ROWS, &self.rows)] {
            if !own.0.is_empty() {
                let mut all = Links::read(store, prefix, population)?;
                all.merge(own);
                writes.put(Column::Meta, key(prefix, population), all.encode());
            }
        }
        Ok(())
    }

    /// Deletes what a population knows of its datasets' persons. Its ledger remains.
    pub(super) fn forget(writes: &mut Batch, population: &str) {
        for prefix in [PERSONS, IDENTIFIERS, ROWS] {
            writes.delete(Column::Meta, key(prefix, population));
        }
    }

    /// Compares them with each other, and with those of a population.
    pub(super) fn findings(&self, store: &dyn Read, population: &str) -> Result<Vec<Finding>, StoreError> {
        let mut findings = Vec::new();
        let spellings = self
            .identifiers
            .compare(&self.known_identifiers(store, population)?);
        let count = spellings.moved + spellings.ambiguous;
        if count > 0 {
            findings.push(Finding {
                message: format!(
                    "at least {count} of its identifiers differ only in spaces or punctuation from others in this data or in \
                     population '{population}'. Each spelling counts as a person, so a person with two gets a second budget"
                ),
                is_refused: spellings.is_systematic(),
            });
        }
        let rows = self.rows.compare(&Links::read(store, ROWS, population)?);
        if rows.moved >= MATCHES_MIN + CHANCE_FACTOR * rows.by_chance {
            findings.push(Finding {
                message: format!(
                    "population '{population}' already has at least {} of its rows under other identifiers. If these are the same \
                     persons, they get a second budget",
                    rows.moved
                ),
                is_refused: rows.is_systematic(),
            });
        }
        Ok(findings)
    }

    /// The identifiers of a population's datasets, and those of ours that were charged without separators, as for served requests.
    fn known_identifiers(&self, store: &dyn Read, population: &str) -> Result<Links, StoreError> {
        let mut known = Links::read(store, IDENTIFIERS, population)?;
        let own = self.identifiers.0.iter();
        let separated = own.filter(|(key, person)| key != person && !known.0.contains_key(*key));
        let candidates = Vec::from_iter(
            separated
                .take(PERSONS_AT_ONCE)
                .map(|(key, _)| PersonId::new(*key)),
        );
        for (person, is_charged) in
            candidates
                .iter()
                .zip(persons::have_history(store, population, &candidates)?)
        {
            if is_charged {
                known.insert(*person.as_bytes(), *person.as_bytes());
            }
        }
        Ok(known)
    }
}

/// Counts the persons of a dataset whom a population has charged, or has seen in a dataset, in bounded memory.
#[derive(Debug, Default)]
pub struct KnownPersons {
    charged: u64,
    others: u64,
    sketch_of_others: RecordSketch,
}

impl KnownPersons {
    /// Adds further persons. Sorted ones are fastest.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn add(&mut self, store: &dyn Read, population: &str, ids: &[PersonId]) -> Result<(), StoreError> {
        for (person, is_charged) in ids.iter().zip(persons::have_history(store, population, ids)?) {
            if is_charged {
                self.charged += 1;
            } else {
                self.others += 1;
                self.sketch_of_others.insert(person.as_bytes());
            }
        }
        Ok(())
    }

    /// The count for the dataset with this name, and whether it is estimated from a sample.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails or is damaged.
    pub fn count(
        &self,
        store: &dyn Read,
        population: &str,
        dataset: &str,
    ) -> Result<(u64, bool), StoreError> {
        let bytes = store
            .get(Column::Meta, &key(PERSONS, population))?
            .unwrap_or_default();
        let registered = RecordSketch::decode(&bytes).unwrap_or_default();
        if registered.is_empty() || populations::is_unused(store, population, dataset)? {
            return Ok((self.charged, false));
        }
        let overlap = registered.holds(&self.sketch_of_others);
        let compared = overlap.compared as u64;
        let seen = self.others.saturating_mul(overlap.shared as u64) / compared.max(1);
        Ok((self.charged + seen, compared < self.others))
    }
}

fn key(prefix: &[u8], population: &str) -> Vec<u8> {
    [prefix, population.as_bytes()].concat()
}

#[cfg(test)]
mod tests;
