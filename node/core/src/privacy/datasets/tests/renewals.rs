//! When a dataset opens a generation, and what its sources refuse afterwards.

use fieldmark_api::datasets::{DatasetColumn, DatasetSnapshot};

use super::*;
use crate::privacy::generations;

const PLAIN: Renewal = Renewal {
    opens: false,
    is_distinct: false,
    lacks_old_ids: false,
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
    let mut sketch = DatasetSketch::default();
    rows.clone()
        .for_each(|row| sketch.records.insert(&row.to_le_bytes()));
    let id = DatasetColumn {
        name: "id".into(),
        role: "id".into(),
        kind: "string".into(),
    };
    let dataset = Dataset {
        name: "ward".into(),
        source: "ward".into(),
        version: format!("{rows:?}"),
        reading: serde_json::json!({ "generation": generation }).to_string(),
        schema: vec![id],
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
    assert!(is_unproven(export(&mut store, 50..200, Some(2), BY_ID)));
    let warnings = export(&mut store, 50..200, Some(2), STATED).unwrap();
    assert!(
        warnings.concat().contains("rows of an earlier version"),
        "{warnings:?}"
    );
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
