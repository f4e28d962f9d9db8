//! Tests of datasets: versions, copies and their shared budget.

use fieldmark_fl::budget::{Cell, CellSketcher, Filter};
use fieldmark_fl::privacy::{Delta, Epsilon, Relation, Rho};
use fieldmark_fl::seal;
use fieldmark_ledger::store::MemoryStore;
use fieldmark_protocol::SecretKey;
use fieldmark_protocol::machine::Store;
use rand_chacha::ChaCha20Rng;
use rand_core::SeedableRng;

use super::*;
use crate::kernel::context::{Keys, Policy, Shared};
use crate::kernel::output::Output;
use crate::privacy::spending;

mod narrow;
mod renewals;

fn add_now(
    store: &mut MemoryStore,
    name: &str,
    source: &str,
    records: std::ops::Range<u32>,
) -> Result<String, CommandError> {
    add_with(store, name, source, records, SourceBudget::default())
}

fn add_at_order(
    store: &mut MemoryStore,
    name: &str,
    source: &str,
    records: std::ops::Range<u32>,
    order: Option<f64>,
) -> Result<String, CommandError> {
    let budget = SourceBudget {
        order,
        ..SourceBudget::default()
    };
    add_with(store, name, source, records, budget)
}

fn add_with(
    store: &mut MemoryStore,
    name: &str,
    source: &str,
    records: std::ops::Range<u32>,
    budget: SourceBudget,
) -> Result<String, CommandError> {
    let mut sketch = DatasetSketch::default();
    records
        .clone()
        .for_each(|record| sketch.records.insert(&record.to_le_bytes()));
    let version = format!("{records:?}");
    added(store, name, source, &version, &sketch, budget).map(|_| source_of(store, name))
}

fn source_of(store: &MemoryStore, name: &str) -> String {
    dataset(store, name).unwrap().unwrap().source
}

/// Adds a dataset, and returns what its owner is told.
fn added(
    store: &mut MemoryStore,
    name: &str,
    source: &str,
    version: &str,
    sketch: &DatasetSketch,
    budget: SourceBudget,
) -> Result<Vec<String>, CommandError> {
    let dataset = Dataset {
        name: name.to_owned(),
        source: source.to_owned(),
        version: version.to_owned(),
        ..Dataset::default()
    };
    registered(store, &dataset, sketch, budget, Renewal::default())
}

fn registered(
    store: &mut MemoryStore,
    dataset: &Dataset,
    sketch: &DatasetSketch,
    budget: SourceBudget,
    renewal: Renewal,
) -> Result<Vec<String>, CommandError> {
    let (hpke, hpke_public) = seal::keypair(&[1; 32]);
    let keys = Keys {
        identity: SecretKey::from_seed(&[2; 32]),
        node: SecretKey::from_seed(&[3; 32]),
        hpke,
        hpke_public,
    };
    let mut shared = Shared::new(keys, Policy::default(), ChaCha20Rng::from_seed([4; 32]));
    let mut ctx = Context::new(1, store, &mut shared);
    let result = add_version(&mut ctx, dataset, sketch, &budget, renewal).unwrap();
    drop(ctx);
    for output in shared.outputs {
        if let Output::Persist(batch) = output {
            store.commit(&batch).unwrap();
        }
    }
    result.map(|reply| match reply {
        Reply::DatasetAdded { warnings, .. } => warnings,
        other => panic!("{other:?}"),
    })
}

#[test]
fn copies_go_on_with_the_budget_of_what_they_copy() {
    let mut store = MemoryStore::default();
    assert_eq!(add_now(&mut store, "july", "ward", 0..1_000).unwrap(), "ward");
    // The same content, and a tenth of new data that was seen before.
    assert_eq!(add_now(&mut store, "again", "other", 0..1_000).unwrap(), "ward");
    assert_eq!(add_now(&mut store, "mixed", "fresh", 950..1_450).unwrap(), "ward");
    // What came in with a copy counts as seen.
    assert_eq!(add_now(&mut store, "rest", "rest", 1_000..1_450).unwrap(), "ward");
    assert_eq!(spending::budgets(&store).unwrap().len(), 1);
    // New data is a new source; a few records in common are not a copy.
    assert_eq!(add_now(&mut store, "new", "lab", 1_440..2_000).unwrap(), "lab");
    assert_eq!(spending::budgets(&store).unwrap().len(), 2);
    assert_eq!(datasets(&store).unwrap().len(), 5);
}

#[test]
fn another_budget_for_a_known_source_is_refused() {
    let mut store = MemoryStore::default();
    let stated = |epsilon, delta| SourceBudget {
        epsilon,
        delta,
        order: None,
    };
    let mut add = |name, budget| add_with(&mut store, name, "ward", 0..1_000, budget);
    add("july", stated(Some(2.5), None)).unwrap();
    add("july", stated(Some(2.5), Some(1e-6))).unwrap();
    add("july", stated(None, None)).unwrap();
    for other in [stated(Some(4.0), None), stated(None, Some(1e-5))] {
        let error = add("copy", other).unwrap_err();
        assert!(
            error.code == "conflict" && error.message.contains("'ward'") && error.message.contains("2.5"),
            "{error}"
        );
    }
}

#[test]
fn data_of_two_budgets_is_refused_with_the_fix() {
    let mut store = MemoryStore::default();
    add_now(&mut store, "a", "ward", 0..100).unwrap();
    add_now(&mut store, "b", "lab", 200..300).unwrap();
    let error = add_now(&mut store, "c", "both", 50..250).unwrap_err();
    assert!(
        error.code == "conflict" && error.message.contains("'lab'"),
        "{error}"
    );
    let error = add_now(&mut store, "c", "lab", 50..250).unwrap_err();
    assert!(error.message.contains("'ward'"), "{error}");
    assert_eq!(dataset(&store, "c").unwrap(), None);
}

#[test]
fn a_source_at_one_order_keeps_it_over_restarts_and_spends_no_more_than_it_promises() {
    let mut store = MemoryStore::default();
    add_at_order(&mut store, "july", "ward", 0..100, Some(8.0)).unwrap();
    let view = &spending::budgets(&store).unwrap()[0];
    assert!(
        view.accounting.contains("Rényi DP of order 8"),
        "{}",
        view.accounting
    );
    let kind = Relation::AddOrRemoveOneRecord;
    let charge =
        |store: &MemoryStore, id: u8, rho: Rho| budgets::charged(store, "ward", [id; 32], kind, rho).unwrap();
    let limit = budgets::filter(&store, "ward").unwrap().unwrap().limit();
    let most = Rho::from_units(limit.units() / 2 + 1);
    // What a restart reads is what was written.
    let charged = charge(&store, 1, most).unwrap();
    let mut batch = Batch::new();
    budgets::put_filter(&mut batch, "ward", &charged);
    store.commit(&batch).unwrap();
    assert_eq!(budgets::filter(&store, "ward").unwrap().unwrap(), charged);
    let error = charge(&store, 2, most).unwrap_err();
    assert!(
        error.code == "budget" && error.message.contains("remains"),
        "{error}"
    );
    // New versions go on with it, with the order or without; another order is refused.
    assert_eq!(add_now(&mut store, "august", "ward", 0..120).unwrap(), "ward");
    add_at_order(&mut store, "august", "ward", 0..121, Some(8.0)).unwrap();
    for other in [4.0, 8.000_001] {
        let error = add_at_order(&mut store, "august", "ward", 0..122, Some(other)).unwrap_err();
        assert!(
            error.code == "conflict" && error.message.contains("order 8"),
            "{error}"
        );
    }
    assert_eq!(spending::budgets(&store).unwrap()[0].charges, 1);
}

#[test]
fn orders_that_keep_no_promise_are_refused() {
    let mut store = MemoryStore::default();
    for (order, words) in [
        (1.0, "must be above 1"),
        (f64::NAN, "must be above 1"),
        (1e7, "at most 1000000"),
        (2.0, "order 2 leaves no usable budget for epsilon 4 at delta 1e-6"),
    ] {
        let error = add_at_order(&mut store, "july", "ward", 0..10, Some(order)).unwrap_err();
        assert!(
            error.code == "invalid" && error.message.contains(words),
            "{error}"
        );
    }
    assert!(datasets(&store).unwrap().is_empty() && spending::budgets(&store).unwrap().is_empty());
}

#[test]
fn an_organisation_s_budget_and_a_source_at_one_order_exclude_each_other() {
    let relation = Relation::AddOrRemoveOneRecord;
    let (epsilon, delta) = (Epsilon::new(8.0).unwrap(), Delta::new(1e-6).unwrap());
    let promise = Filter::new(relation, epsilon, delta).unwrap();
    let mut batch = Batch::new();
    batch.put(Column::Budgets, *b"\0organisation", promise.encode());
    let mut store = MemoryStore::default();
    store.commit(&batch).unwrap();
    let error = add_at_order(&mut store, "july", "ward", 0..10, Some(8.0)).unwrap_err();
    assert!(
        error.code == "conflict" && error.message.contains("organisation"),
        "{error}"
    );
    // The other way round nothing can be charged.
    let mut store = MemoryStore::default();
    add_at_order(&mut store, "july", "ward", 0..10, Some(8.0)).unwrap();
    store.commit(&batch).unwrap();
    let charged = budgets::charged(&store, "ward", [1; 32], relation, Rho::from_units(1)).unwrap();
    let error = charged.unwrap_err();
    assert!(
        error.code == "budget" && error.message.contains("organisation"),
        "{error}"
    );
}

/// Patients with a label, an age and a dose, which come from `seed`; `offset` changes each row.
fn patients(seed: u32, ids: std::ops::Range<u32>, offset: f64) -> DatasetSketch {
    let mut sketch = DatasetSketch::default();
    let mut cells = CellSketcher::new(&[5; 32]);
    for id in ids {
        let dice =
            |sides: u32| (id.wrapping_mul(2_654_435_761) ^ seed.wrapping_mul(0x9e37_79b9)) / 977 % sides;
        let (label, age) = (f64::from(dice(2)), f64::from(20 + dice(71)));
        let dose = f64::from(dice(1_000_003)) + offset;
        sketch
            .records
            .insert(&[label.to_le_bytes(), age.to_le_bytes(), dose.to_le_bytes()].concat());
        let row = || {
            vec![
                ("label".into(), Cell::Number(label)),
                ("age".into(), Cell::Number(age)),
            ]
        };
        cells.insert(&id.to_string(), row);
    }
    sketch.cells = cells.finish();
    sketch
}

fn add_patients(
    store: &mut MemoryStore,
    name: &str,
    source: &str,
    sketch: &DatasetSketch,
) -> Result<(String, Vec<String>), CommandError> {
    let version = format!("{:?}", sketch.records);
    let warnings = added(store, name, source, &version, sketch, SourceBudget::default())?;
    Ok((source_of(store, name), warnings))
}

#[test]
fn changed_rows_go_on_with_the_budget_of_the_same_patients() {
    let mut store = MemoryStore::default();
    let (source, warnings) = add_patients(&mut store, "ward", "ward", &patients(1, 0..200, 0.0)).unwrap();
    assert_eq!((source.as_str(), warnings.len()), ("ward", 0));
    let (source, warnings) = add_patients(&mut store, "more", "more", &patients(1, 0..200, 1.0)).unwrap();
    assert_eq!(source, "ward");
    assert!(warnings[0].contains("their values match source"), "{warnings:?}");
    // The same file again, and later a part of it.
    for part in [0..200, 150..200] {
        let (source, _) = add_patients(&mut store, "more", "more", &patients(1, part, 1.0)).unwrap();
        assert_eq!(source, "ward");
    }
    assert_eq!(spending::budgets(&store).unwrap().len(), 1);
}

#[test]
fn where_only_ids_agree_the_owner_is_asked_and_can_change_the_source() {
    let mut store = MemoryStore::default();
    add_patients(&mut store, "ward", "ward", &patients(1, 0..200, 0.0)).unwrap();
    let other = patients(2, 0..150, 0.0);
    let (source, warnings) = add_patients(&mut store, "lab", "lab", &other).unwrap();
    assert_eq!(source, "lab");
    assert!(
        warnings[0].contains("source 'ward'") && warnings[0].contains("source set to 'ward'"),
        "{warnings:?}"
    );
    assert_eq!(spending::budgets(&store).unwrap().len(), 2);
    // The answer is followed: nothing was charged yet, so the new budget goes.
    let (source, _) = add_patients(&mut store, "lab", "ward", &other).unwrap();
    assert_eq!(source, "ward");
    assert_eq!(spending::budgets(&store).unwrap().len(), 1);
    // Without a source it stays where it is.
    assert_eq!(add_patients(&mut store, "lab", "lab", &other).unwrap().0, "ward");
}

#[test]
fn a_budget_in_use_is_not_left() {
    let mut store = MemoryStore::default();
    add_patients(&mut store, "ward", "ward", &patients(1, 0..200, 0.0)).unwrap();
    add_patients(&mut store, "lab", "lab", &patients(2, 300..400, 0.0)).unwrap();
    let relation = Relation::AddOrRemoveOneRecord;
    let charged = budgets::charged(&store, "lab", [1; 32], relation, Rho::from_units(1)).unwrap();
    let mut batch = Batch::new();
    budgets::put_filter(&mut batch, "lab", &charged.unwrap());
    store.commit(&batch).unwrap();
    let error = add_patients(&mut store, "lab", "ward", &patients(2, 300..400, 0.0)).unwrap_err();
    assert!(
        error.code == "conflict"
            && error.message.contains("source 'lab'")
            && error.remedy.as_deref() == Some(&Remedy::KeepSource { source: "lab".into() }),
        "{error}"
    );
}

#[test]
fn sources_of_earlier_programs_keep_working_and_get_the_new_sketch() {
    let mut store = MemoryStore::default();
    let (ward, copy) = (patients(1, 0..200, 0.0), patients(1, 0..200, 1.0));
    let rows_only = |sketch: &DatasetSketch| DatasetSketch {
        records: sketch.records.clone(),
        ..DatasetSketch::default()
    };
    // Two budgets for the same patients, as it was before values were compared.
    add_patients(&mut store, "ward", "ward", &rows_only(&ward)).unwrap();
    assert_eq!(
        add_patients(&mut store, "copy", "copy", &rows_only(&copy))
            .unwrap()
            .0,
        "copy"
    );
    // Rows are compared as before.
    assert_eq!(
        add_patients(&mut store, "part", "part", &patients(1, 0..100, 0.0))
            .unwrap()
            .0,
        "ward"
    );
    // What is there already can be added again, and is told.
    let (source, warnings) = add_patients(&mut store, "copy", "copy", &copy).unwrap();
    assert_eq!(source, "copy");
    assert!(warnings[0].contains("sources 'copy' and 'ward'"), "{warnings:?}");
    let error = add_patients(&mut store, "third", "third", &patients(1, 0..200, 2.0)).unwrap_err();
    assert!(
        error.message.contains("'copy'") && error.message.contains("'ward'"),
        "{error}"
    );
    assert_eq!(datasets(&store).unwrap().len(), 3);
}

#[test]
fn a_sketch_that_cannot_be_read_lets_no_data_in() {
    for kind in [1, 2] {
        let mut store = MemoryStore::default();
        add_patients(&mut store, "ward", "ward", &patients(1, 0..200, 0.0)).unwrap();
        let mut batch = Batch::new();
        batch.put(Column::Datasets, [&[kind][..], b"ward"].concat(), [1, 2, 3]);
        store.commit(&batch).unwrap();
        let error = add_patients(&mut store, "lab", "lab", &patients(2, 900..950, 0.0)).unwrap_err();
        assert_eq!(error.code, "budget");
        assert_eq!(unreadable(&store).unwrap().len(), 1);
    }
}

#[test]
fn the_same_columns_in_another_order_are_told() {
    let of = |name: &str, columns: &[&str]| Dataset {
        name: name.to_owned(),
        columns: columns.iter().map(|column| (*column).to_owned()).collect(),
        ..Dataset::default()
    };
    let known = of("july", &["age", "income"]);
    let told = reordered(&known, &of("august", &["income", "age"])).unwrap();
    assert!(told.contains("'july' in a different order"), "{told}");
    for columns in [&["age", "income"][..], &["age", "rent"], &["income"], &[]] {
        assert_eq!(reordered(&known, &of("august", columns)), None, "{columns:?}");
    }
}
