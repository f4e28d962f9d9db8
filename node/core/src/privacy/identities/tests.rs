//! Which data is refused, which only gets a warning, and which passes.

use std::ops::Range;

use fieldmark_ledger::store::MemoryStore;
use fieldmark_protocol::machine::Store as _;

use super::*;

fn digest(text: &str) -> Digest {
    *blake3::hash(text.as_bytes()).as_bytes().first_chunk().unwrap()
}

/// A table with an identifier and one value for each number.
fn table(numbers: Range<u32>, row: impl Fn(u32) -> (String, u32)) -> Identities {
    let mut identities = Identities::default();
    for (identifier, value) in numbers.map(row) {
        let unseparated = PersonId::new(digest(&identifier.replace('-', "")));
        identities.insert(
            PersonId::new(digest(&identifier)),
            unseparated,
            digest(&value.to_string()),
        );
    }
    identities
}

/// For each finding about the second table, whether it is a refusal.
fn refusals(first: &Identities, second: &Identities) -> Vec<bool> {
    let (mut store, mut writes) = (MemoryStore::default(), Batch::new());
    first.remember(&store, &mut writes, "patients").unwrap();
    store.commit(&writes).unwrap();
    let findings = second.findings(&store, "patients").unwrap();
    findings.iter().map(|finding| finding.is_refused).collect()
}

#[test]
fn other_separators_are_refused_in_either_order() {
    let plain = table(0..100, |at| (format!("48{at}"), at));
    let dashed = table(0..100, |at| (format!("48-{at}"), 100 + at));
    assert_eq!(refusals(&plain, &dashed), [true]);
    assert_eq!(refusals(&dashed, &plain), [true]);
    assert!(refusals(&dashed, &dashed).is_empty());
}

#[test]
fn a_few_similar_identifiers_get_a_warning_within_and_between_files() {
    let mut one = table(0..1, |at| ("1-23".to_owned(), at));
    let other = table(1..2, |at| ("12-3".to_owned(), at));
    assert_eq!(refusals(&one, &other), [false]);
    one.merge(&other);
    assert_eq!(refusals(&Identities::default(), &one), [false]);
}

#[test]
fn known_rows_are_refused_under_new_or_shuffled_identifiers() {
    let renamed = |numbers: Range<u32>, below: u32| {
        table(numbers, |at| {
            (format!("{}{at}", if at < below { 'q' } else { 'p' }), at)
        })
    };
    let march = renamed(0..1_000, 0);
    assert!(refusals(&march, &renamed(500..1_500, 0)).is_empty());
    assert_eq!(refusals(&march, &renamed(0..1_000, 20)), [false]);
    assert_eq!(refusals(&march, &renamed(0..1_000, 500)), [true]);
    assert_eq!(refusals(&march, &renamed(0..20, 20)), [true]);
    assert_eq!(
        refusals(&march, &table(0..1_000, |at| (format!("p{}", at + 1), at))),
        [true]
    );
}

#[test]
fn other_persons_pass_however_few_values_a_table_has() {
    for values in [2, 30, 300, 1_000, 3_000, 30_000] {
        let row = |at: u32| {
            let drawn = u32::from_le_bytes(*digest(&at.to_string()).first_chunk().unwrap());
            (format!("p{at}"), drawn % values)
        };
        for split in [30, 1_000, 1_970] {
            let found = refusals(&table(0..split, row), &table(split..2_000, row));
            assert!(found.is_empty(), "{values} values, split at {split}");
        }
    }
}
