//! The pages of a population's ledger: for each person, the numbers of the admissions that they have entered.
//!
//! What an admission costs is kept elsewhere, so a refund rewrites no page. Persons are keyed hashes, whose first two bytes
//! select the page. A page lists its persons in ascending order:
//!
//! ```text
//! person   the other 14 bytes ‖ number of runs ‖ for each run of consecutive admissions: gap before it ‖ length − 1
//! ```
//!
//! Numbers are LEB128, so a person with one run of admissions below 128 takes 17 bytes.

use std::collections::BTreeMap;

use thiserror::Error;

/// A keyed hash of a person's identifier.
pub type Person = [u8; 16];

/// Most admissions of one population.
pub const ADMISSIONS_MAX: u32 = 1 << 20;

/// The bytes are not a page.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("invalid page of persons")]
pub struct PageError;

/// The persons whose hashes start with the same two bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page(BTreeMap<[u8; 14], History>);

/// The admissions of one person, as ascending runs of first and last number.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct History(Vec<(u32, u32)>);

/// The number of a person's page.
#[must_use]
pub const fn page_of(person: &Person) -> [u8; 2] {
    [person[0], person[1]]
}

impl History {
    /// The numbers, in ascending order.
    pub fn admissions(&self) -> impl Iterator<Item = u32> + Clone {
        self.0.iter().flat_map(|(first, last)| *first..=*last)
    }

    /// Whether the person has entered an admission.
    #[must_use]
    pub fn contains(&self, admission: u32) -> bool {
        self.0
            .iter()
            .any(|(first, last)| (*first..=*last).contains(&admission))
    }

    fn insert(&mut self, admission: u32) {
        let at = self.0.partition_point(|(first, _)| *first <= admission);
        self.0.insert(at, (admission, admission));
        self.0.dedup_by(|next, run| {
            let touches = next.0 <= run.1.saturating_add(1);
            run.1 = if touches { run.1.max(next.1) } else { run.1 };
            touches
        });
    }
}

impl Page {
    /// A person's history; empty for a new person.
    #[must_use]
    pub fn history(&self, [_, _, rest @ ..]: &Person) -> &History {
        static NEW: History = History(Vec::new());
        self.0.get(rest).unwrap_or(&NEW)
    }

    /// Adds an admission, below [`ADMISSIONS_MAX`], to a person's history.
    pub fn enter(&mut self, [_, _, rest @ ..]: &Person, admission: u32) {
        self.0.entry(*rest).or_default().insert(admission);
    }

    /// The history of every person.
    pub fn histories(&self) -> impl Iterator<Item = &History> {
        self.0.values()
    }

    /// Its bytes.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(20 * self.0.len());
        for (person, History(runs)) in &self.0 {
            bytes.extend_from_slice(person);
            put(&mut bytes, u32::try_from(runs.len()).unwrap_or(u32::MAX));
            let mut next = 0;
            for (first, last) in runs {
                put(&mut bytes, first - next);
                put(&mut bytes, last - first);
                next = last + 1;
            }
        }
        bytes
    }

    /// Reads a page back.
    ///
    /// # Errors
    /// It is truncated, out of order, or names an admission beyond [`ADMISSIONS_MAX`].
    pub fn decode(mut bytes: &[u8]) -> Result<Self, PageError> {
        let mut persons: Vec<([u8; 14], History)> = Vec::with_capacity(bytes.len() / 17);
        while !bytes.is_empty() {
            let (person, rest) = bytes.split_first_chunk().ok_or(PageError)?;
            bytes = rest;
            let (mut runs, mut next) = (Vec::new(), 0);
            for _ in 0..take(&mut bytes)? {
                let first = next + take(&mut bytes)?;
                let last = Some(first + take(&mut bytes)?).filter(|last| *last < ADMISSIONS_MAX);
                runs.push((first, last.ok_or(PageError)?));
                next = last.ok_or(PageError)? + 1;
            }
            if persons.last().is_some_and(|(before, _)| before >= person) {
                return Err(PageError);
            }
            persons.push((*person, History(runs)));
        }
        Ok(Self(BTreeMap::from_iter(persons)))
    }
}

fn put(bytes: &mut Vec<u8>, mut number: u32) {
    while number >= 0x80 {
        bytes.push(number.to_le_bytes()[0] | 0x80);
        number >>= 7;
    }
    bytes.push(number.to_le_bytes()[0]);
}

/// A number of at most 21 bits.
fn take(bytes: &mut &[u8]) -> Result<u32, PageError> {
    let mut number = 0;
    for shift in [0, 7, 14] {
        let byte = bytes.split_off_first().ok_or(PageError)?;
        number |= u32::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Ok(number);
        }
    }
    Err(PageError)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_bytes_of_a_page_never_change() {
        let mut page = Page::default();
        for admission in [1, 0, 2, 300] {
            page.enter(&[7; 16], admission);
        }
        assert_eq!(page.encode(), [&[7; 14][..], &[2, 0, 2, 0xa9, 2, 0]].concat());
    }

    proptest! {
        #[test]
        fn a_page_keeps_every_admission_of_every_person(
            entries in prop::collection::vec((0u8..4, prop_oneof![0u32..12, 0..ADMISSIONS_MAX]), 0..40),
        ) {
            let mut page = Page::default();
            entries.iter().for_each(|(person, admission)| page.enter(&[*person; 16], *admission));
            let page = Page::decode(&page.encode()).unwrap();
            for person in 0..4 {
                let expected: BTreeSet<u32> = entries.iter().filter(|entry| entry.0 == person).map(|entry| entry.1).collect();
                prop_assert_eq!(Vec::from_iter(page.history(&[person; 16]).admissions()), Vec::from_iter(expected));
            }
        }

        #[test]
        fn any_bytes_are_a_page_or_an_error(bytes in prop::collection::vec(any::<u8>(), 0..60)) {
            if let Ok(page) = Page::decode(&bytes) {
                prop_assert_eq!(Page::decode(&page.encode()), Ok(page));
            }
        }
    }
}
