//! When a dataset opens a generation, and what its sources refuse afterwards.

use fieldmark_api::datasets::{DatasetColumn, DatasetSnapshot};

use super::*;
use crate::privacy::generations;

const PLAIN: Renewal = Renewal {
    opens: false,
    is_distinct: false,
    lacks_old_ids: false,
    is_narrow: None,
    is_partial: false,
};
const BY_ID: Renewal = Renewal { opens: true, ..PLAIN };
const STATED: Renewal = Renewal {
    is_distinct: true,
    ..BY_ID
};

/// Registers these rows as `ward`, with ids and a snapshot for a generation. Returns the warnings.
fn export(
    store: &mut MemoryStore,
    rows: std::ops::Range<u32>,
    generation: Option<u32>,
    renewal: Renewal,
) -> Result<Vec<String>, CommandError> {
    export_with(store, &["id", "input"], rows, generation, renewal)
}

/// The same with one column for each of these roles.
fn export_with(
    store: &mut MemoryStore,
    roles: &[&str],
    rows: std::ops::Range<u32>,
    generation: Option<u32>,
    renewal: Renewal,
) -> Result<Vec<String>, CommandError> {
    let mut sketch = DatasetSketch::default();
    rows.clone()
        .for_each(|row| sketch.records.insert(&row.to_le_bytes()));
    let column = |role: &&str| DatasetColumn {
        name: (*role).into(),
        role: (*role).into(),
        kind: "string".into(),
    };
    let dataset = Dataset {
        name: "ward".into(),
        source: "ward".into(),
        version: format!("{rows:?}"),
        reading: serde_json::json!({ "generation": generation }).to_string(),
        schema: roles.iter().map(column).collect(),
        snapshot: Some(DatasetSnapshot::default()),
        ..Dataset::default()
    };
    registered(store, &dataset, &sketch, SourceBudget::default(), renewal)
}

fn is_unproven(outcome: Result<Vec<String>, CommandError>) -> bool {
    outcome.is_err_and(|error| error.remedy.as_deref() == Some(&Remedy::StateDistinct))
}

#[test]
fn a_generation_has_its_own_budget_and_closes_the_earlier_one() {
    let mut store = MemoryStore::default();
    export(&mut store, 0..100, None, PLAIN).unwrap();
    // The snapshot must have been filtered for this generation.
    assert_eq!(
        export(&mut store, 100..200, None, BY_ID).unwrap_err().code,
        "conflict"
    );
    export(&mut store, 100..200, Some(2), BY_ID).unwrap();
    let repeated = export(&mut store, 100..200, Some(2), BY_ID).unwrap();
    assert!(repeated.concat().contains("keeps the budget"), "{repeated:?}");
    export(&mut store, 100..250, Some(2), PLAIN).unwrap();
    assert_eq!(source_of(&store, "ward"), "ward.2");
    assert_eq!(spending::budgets(&store).unwrap().len(), 2);
    assert_eq!(generations::earlier_sources(&store, "ward").unwrap(), ["ward"]);
    for rows in [0..90, 110..200] {
        let error = add_now(&mut store, "copy", "copy", rows).unwrap_err();
        assert!(error.message.contains("separate budgets"), "{}", error.message);
    }
    let related = generations::related(&store, "other", &["ward".to_owned()]);
    assert_eq!(related.unwrap().unwrap(), ["ward", "ward.2"]);
}

#[test]
fn old_rows_under_new_ids_are_refused_unless_the_owner_states_that_they_are_others() {
    let mut store = MemoryStore::default();
    export(&mut store, 0..100, None, PLAIN).unwrap();
    assert!(is_unproven(export(&mut store, 70..200, Some(2), BY_ID)));
    let error = export(&mut store, 50..200, Some(2), STATED).unwrap_err();
    assert!(
        error.message.starts_with("50% of the data equals"),
        "{}",
        error.message
    );
    let warnings = export(&mut store, 70..200, Some(2), STATED).unwrap();
    assert!(
        warnings.concat().contains("rows of an earlier version"),
        "{warnings:?}"
    );
}

#[test]
fn no_statement_excuses_old_rows_whose_values_cannot_be_compared() {
    let mut store = MemoryStore::default();
    export_with(&mut store, &[], 0..100, None, PLAIN).unwrap();
    assert!(is_unproven(export_with(&mut store, &[], 100..200, None, BY_ID)));
    let error = export_with(&mut store, &[], 90..200, None, STATED).unwrap_err();
    assert!(
        error.message.starts_with("10% of the data equals"),
        "{}",
        error.message
    );
    export_with(&mut store, &[], 100..200, None, STATED).unwrap();
}

#[test]
fn a_later_generation_of_0_6_0_without_ids_still_needs_the_statement() {
    let mut store = MemoryStore::default();
    export_with(&mut store, &["input"], 0..100, None, PLAIN).unwrap();
    export_with(&mut store, &["input"], 100..200, Some(2), BY_ID).unwrap();
    assert!(generations::next(&store, "ward", BY_ID).unwrap().is_ok());
    let content = ContentHash::of(br#"100..200 {"generation":2}"#.as_slice());
    let stored = serde_json::json!({
        "source": "ward.2", "dataset": "ward", "earlier": ["ward"], "has_all_ids": false, "content": content,
    });
    let mut writes = Batch::new();
    Table::<serde_json::Value>::new(Column::Meta, b"persons/g/").put(&mut writes, b"ward.2", &stored);
    store.commit(&writes).unwrap();
    assert!(is_unproven(export_with(
        &mut store,
        &["input"],
        200..300,
        Some(3),
        BY_ID
    )));
    let next = generations::next(&store, "ward", STATED)
        .unwrap()
        .unwrap()
        .unwrap();
    assert_eq!(next.rows.map(|rows| rows.since), Some(2));
}

#[test]
fn once_ids_are_lost_every_later_version_needs_the_statement() {
    for is_restored in [false, true] {
        let mut store = MemoryStore::default();
        export(&mut store, 0..100, None, PLAIN).unwrap();
        // Nothing has been paid for, so replacing this version loses no id.
        export(&mut store, 0..110, None, PLAIN).unwrap();
        assert!(generations::next(&store, "ward", BY_ID).unwrap().is_ok());
        let mut writes = Batch::new();
        if is_restored {
            generations::lose_ids(&store, &mut writes, "ward").unwrap();
        } else {
            let mut filter = budgets::filter(&store, "ward").unwrap().unwrap();
            filter.charge_sent([1; 32], Rho::from_units(1));
            budgets::put_filter(&mut writes, "ward", &filter);
        }
        store.commit(&writes).unwrap();
        export(&mut store, 0..120, None, PLAIN).unwrap();
        assert!(is_unproven(export(&mut store, 200..300, Some(2), BY_ID)));
        export(&mut store, 200..300, Some(2), STATED).unwrap();
        export(&mut store, 200..300, Some(2), PLAIN).unwrap();
        assert!(is_unproven(export(&mut store, 200..310, Some(2), PLAIN)));
        assert!(is_unproven(export(&mut store, 400..500, Some(3), BY_ID)));
    }
}

#[test]
fn a_shared_source_opens_no_generation() {
    let mut store = MemoryStore::default();
    export(&mut store, 0..100, None, PLAIN).unwrap();
    add_now(&mut store, "other", "ward", 500..600).unwrap();
    let error = export(&mut store, 100..200, Some(2), STATED).unwrap_err();
    assert!(
        error.message.contains("shares source 'ward' with 'other'"),
        "{}",
        error.message
    );
}
