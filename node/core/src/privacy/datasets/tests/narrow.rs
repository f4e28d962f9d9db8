//! Generated tables with few possible rows: unrelated ones get their own budgets, and related ones share one.

use rand_core::Rng as _;

use super::*;

/// A record's id and features.
type Record = (String, Vec<f64>);

/// How many values each column has: 200, 4,000 and 60 possible rows.
const SHAPES: [&[u32]; 3] = [&[50, 2, 2], &[80, 10, 5], &[60]];

/// Records whose small values are more frequent.
fn table(seed: u64, records: usize, shape: &[u32]) -> Vec<Record> {
    let mut rng = ChaCha20Rng::seed_from_u64(seed);
    let mut value = |values: &u32| f64::from((rng.next_u32() % values).min(rng.next_u32() % (2 * values)));
    let record = |at: usize| (format!("{seed}{at:06}"), shape.iter().map(&mut value).collect());
    (0..records).map(record).collect()
}

fn renumbered(records: &[Record]) -> Vec<Record> {
    let record = |(at, (_, features)): (usize, &Record)| (format!("999{at:07}"), features.clone());
    records.iter().enumerate().map(record).collect()
}

fn shuffled(records: &[Record]) -> Vec<Record> {
    let (mut records, mut rng) = (records.to_vec(), ChaCha20Rng::seed_from_u64(0));
    records.sort_by_cached_key(|_| rng.next_u64());
    records
}

fn sketch(records: &[Record]) -> DatasetSketch {
    let mut sketch = DatasetSketch::default();
    let (mut cells, mut narrow) = (CellSketcher::new(&[5; 32]), NarrowSketcher::new(&[5; 32]));
    for (id, features) in records {
        sketch
            .records
            .insert_parts(features.iter().map(|number| number.to_le_bytes()));
        let cell = |(at, number): (usize, &f64)| (at.to_string(), Cell::Number(*number));
        cells.insert(id, || features.iter().enumerate().map(cell).collect());
        narrow.insert(features);
    }
    sketch.cells = cells.finish();
    sketch.narrow = narrow.finish();
    sketch
}

/// Adds a version of a dataset, and returns its source and the warnings.
fn add_as(store: &mut MemoryStore, name: &str, version: u64, sketch: &DatasetSketch) -> (String, String) {
    let warnings = added(
        store,
        name,
        name,
        &format!("{name}{version}"),
        sketch,
        SourceBudget::default(),
    );
    let warnings = warnings.unwrap().concat();
    (source_of(store, name), warnings)
}

fn share_a_budget(first: &[Record], second: &[Record]) -> bool {
    let mut store = MemoryStore::default();
    add_as(&mut store, "first", 0, &sketch(first));
    add_as(&mut store, "second", 0, &sketch(second)).0 == "first"
}

#[test]
fn unrelated_narrow_tables_get_their_own_budgets() {
    for (shape, seed) in SHAPES
        .into_iter()
        .flat_map(|shape| (10..14).map(move |seed| (shape, seed)))
    {
        let (first, second) = (table(seed, 1_000, shape), table(seed + 10, 1_000, shape));
        assert!(sketch(&first).records.overlap(&sketch(&second).records).share() > 0.1);
        assert!(!share_a_budget(&first, &second), "{shape:?}, seed {seed}");
    }
    let sorted = |seed| {
        let mut records = table(seed, 1_000, SHAPES[0]);
        records.sort_by(|a, b| a.1.partial_cmp(&b.1).unwrap());
        records
    };
    assert!(!share_a_budget(&sorted(10), &sorted(11)));
    assert!(!share_a_budget(
        &table(10, 1_000, SHAPES[0]),
        &table(11, 1_000, &[30, 2, 2])
    ));
}

#[test]
fn copies_subsets_and_overlapping_exports_of_narrow_tables_share_a_budget() {
    for shape in SHAPES {
        let all = table(10, 2_000, shape);
        let first = &all[..1_000];
        let anonymous = |records: &[Record]| renumbered(&shuffled(records));
        for (what, second) in [
            ("a copy", anonymous(first)),
            ("a large subset", anonymous(&first[..900])),
            ("a small subset", anonymous(&first[..20])),
            ("a superset", anonymous(&all)),
            ("6% with their ids", shuffled(&all[940..1_940])),
            ("6% in their order", renumbered(&all[940..1_940])),
            ("90% without ids or order", anonymous(&all[100..1_100])),
        ] {
            assert!(share_a_budget(first, &second), "{what} of {shape:?}");
        }
    }
}

#[test]
fn duplicated_records_do_not_make_a_wide_table_narrow() {
    let persons = table(10, 600, &[100_000, 100_000]);
    let visits = |persons: &[Record]| renumbered(&shuffled(&[persons, persons, persons].concat()));
    assert_eq!(sketch(&visits(&persons)).narrow, None);
    assert!(share_a_budget(&visits(&persons[..300]), &visits(&persons[280..])));
    let amounts = table(10, 200, &[1_000_000]);
    assert!(share_a_budget(
        &amounts[..100],
        &renumbered(&shuffled(&amounts[94..]))
    ));
}

#[test]
fn unrelated_datasets_can_be_refreshed_and_copies_of_old_versions_are_found() {
    let mut store = MemoryStore::default();
    let month = |seed| table(seed, 400, SHAPES[0]);
    add_as(&mut store, "ward", 10, &sketch(&month(10)));
    let (source, warnings) = add_as(&mut store, "lab", 30, &sketch(&month(30)));
    assert_eq!(source, "lab");
    assert!(warnings.contains("unrelated tables match as often"), "{warnings}");
    for version in 11..28 {
        assert_eq!(
            add_as(&mut store, "ward", version, &sketch(&month(version))).0,
            "ward"
        );
    }
    // By now, any month could be a sample of the ward's versions.
    let (source, warnings) = add_as(&mut store, "lab", 31, &sketch(&month(31)));
    assert_eq!(source, "lab");
    assert!(warnings.contains("rows of source 'ward'"), "{warnings}");
    // The first is among the merged versions.
    for version in [10, 20] {
        let copy = sketch(&renumbered(&shuffled(&month(version))));
        assert!(
            overlapping_sources(&store, &copy)
                .unwrap()
                .contains(&"ward".to_owned())
        );
    }
}

#[test]
fn a_filtered_export_with_a_few_new_rows_shares_a_budget() {
    for shape in SHAPES {
        let all = table(10, 1_020, shape);
        let (first, new) = all.split_at(1_000);
        let kept = first.iter().filter(|(_, features)| features[0] >= 10.0);
        let second = Vec::from_iter(kept.chain(new).cloned());
        assert!(
            share_a_budget(first, &renumbered(&shuffled(&second))),
            "{shape:?}"
        );
    }
}

#[test]
fn a_subset_that_spans_two_versions_shares_their_budget() {
    for shape in SHAPES {
        let (mut store, all) = (MemoryStore::default(), table(10, 2_000, shape));
        add_as(&mut store, "ward", 0, &sketch(&all[..1_000]));
        add_as(&mut store, "ward", 1, &sketch(&all[1_000..]));
        let subset = sketch(&renumbered(&shuffled(&all)[..1_000]));
        assert_eq!(add_as(&mut store, "sample", 0, &subset).0, "ward", "{shape:?}");
    }
}

#[test]
fn rows_that_were_not_counted_are_never_taken_for_chance() {
    let [first, second, third] = [10, 11, 12].map(|seed| sketch(&table(seed, 1_000, SHAPES[1])));
    let released = DatasetSketch {
        narrow: None,
        ..first.clone()
    };
    let is_shared = |store: &MemoryStore| overlapping_source(store, &third).unwrap().is_some();
    // An earlier release added the first version.
    let mut store = MemoryStore::default();
    add_as(&mut store, "ward", 0, &released);
    assert!(is_shared(&store));
    add_as(&mut store, "ward", 1, &second);
    assert!(is_shared(&store));
    // The history is damaged, or lacks a version that was added after a rollback.
    let mut store = MemoryStore::default();
    add_as(&mut store, "ward", 0, &first);
    let outdated = store.get(Column::Meta, b"narrow/ward").unwrap().unwrap();
    add_as(&mut store, "ward", 1, &second);
    assert!(!is_shared(&store));
    for bytes in [outdated, vec![1, 2, 3]] {
        let mut batch = Batch::new();
        batch.put(Column::Meta, b"narrow/ward".to_vec(), bytes);
        store.commit(&batch).unwrap();
        assert!(is_shared(&store));
    }
}
