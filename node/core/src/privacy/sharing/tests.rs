//! What linked sources can still be charged, and how they are shown.

use fieldmark_fl::privacy::{Delta, Epsilon, Relation, rho_limit};
use fieldmark_ledger::store::MemoryStore;
use fieldmark_protocol::machine::Store as _;

use super::*;
use crate::privacy::spending;

const RECORD: Relation = Relation::AddOrRemoveOneRecord;

fn rho(epsilon: f64) -> Rho {
    rho_limit(Epsilon::new(epsilon).unwrap(), Delta::new(1e-6).unwrap())
}

fn write(store: &mut MemoryStore, fill: impl FnOnce(&mut Batch)) {
    let mut writes = Batch::new();
    fill(&mut writes);
    store.commit(&writes).unwrap();
}

/// The datasets `a` and `b` with a budget of this ε, each linked with the traffic `t` and `u`, whose budgets are ε = 8.
fn linked(limit: f64) -> MemoryStore {
    let mut store = MemoryStore::default();
    write(&mut store, |writes| {
        for (source, epsilon) in [("a", limit), ("b", limit), ("t", 8.0), ("u", 8.0)] {
            let filter = Filter::new(RECORD, Epsilon::new(epsilon).unwrap(), Delta::new(1e-6).unwrap());
            budgets::put_filter(writes, source, &filter.unwrap());
        }
        for (dataset, traffic) in [("a", "t"), ("a", "u"), ("b", "t"), ("b", "u")] {
            Pair::new(dataset, traffic).set(writes, Some(Link::Shared));
        }
    });
    store
}

fn charge(store: &mut MemoryStore, source: &str, id: u8, epsilon: f64) -> Result<(), CommandError> {
    let filter = budgets::charged(&*store, source, [id; 32], RECORD, rho(epsilon)).unwrap()?;
    write(store, |writes| budgets::put_filter(writes, source, &filter));
    Ok(())
}

#[test]
fn both_orders_refuse_the_same_sum_until_a_refund() {
    let orders = [[("a", 4.0), ("t", 2.0)], [("t", 2.0), ("a", 4.0)]];
    for [(first, first_cost), (second, second_cost)] in orders {
        let mut store = linked(4.5);
        charge(&mut store, first, 1, first_cost).unwrap();
        let error = charge(&mut store, second, 2, second_cost).unwrap_err();
        let expected = "data source 'a' (budget: epsilon 4.5, shared with the traffic 't'): together they would spend epsilon 4.6";
        assert!(
            error.code == "budget" && error.message.starts_with(expected),
            "{error:?}"
        );
        let mut filter = budgets::filter(&store, first).unwrap().unwrap();
        filter.refund(&[1; 32]).unwrap();
        write(&mut store, |writes| budgets::put_filter(writes, first, &filter));
        charge(&mut store, second, 2, second_cost).unwrap();
    }
}

#[test]
fn a_budget_of_6_pays_for_the_whole_loop_and_each_pair_counts_alone() {
    let mut store = linked(6.0);
    for traffic in ["t", "u"] {
        charge(&mut store, traffic, 1, 2.0).unwrap();
    }
    for dataset in ["a", "b"] {
        for (id, epsilon) in [(2, 2.0), (3, 4.0), (4, 2.0)] {
            charge(&mut store, dataset, id, epsilon).unwrap();
        }
        assert!(charge(&mut store, dataset, 5, 2.0).is_err());
    }
}

#[test]
fn a_dataset_that_has_spent_nothing_does_not_limit_the_traffic() {
    let mut store = linked(1.0);
    charge(&mut store, "t", 1, 2.0).unwrap();
    assert!(charge(&mut store, "a", 2, 0.5).is_err());
    let shown = spending::with_persons(&store, 0).unwrap();
    assert!(
        shown.len() == 4 && shown.iter().all(|view| view.part_used < 1.0),
        "{shown:?}"
    );
}

#[test]
fn only_an_intact_statement_separates_a_pair() {
    let mut store = linked(4.0);
    charge(&mut store, "t", 1, 2.0).unwrap();
    write(&mut store, |writes| {
        Pair::new("a", "t").set(writes, Some(Link::Distinct));
        writes.put(Column::Meta, format!("{PREFIX}b\0t"), b"dist?nct".as_slice());
    });
    charge(&mut store, "a", 2, 4.0).unwrap();
    assert!(charge(&mut store, "b", 2, 4.0).is_err());
}

#[test]
fn the_owner_sees_one_budget_and_totals_count_the_traffic_once() {
    let mut store = linked(4.0);
    charge(&mut store, "t", 1, 2.0).unwrap();
    charge(&mut store, "a", 2, 1.0).unwrap();
    let shown = spending::with_persons(&store, 0).unwrap();
    let rows = Vec::from_iter(
        shown
            .iter()
            .map(|view| (view.source.as_str(), view.rho_remaining)),
    );
    let left = rho(4.0).saturating_sub(rho(2.0));
    assert_eq!(
        rows,
        [("a", left.saturating_sub(rho(1.0)).value()), ("b", left.value())]
    );
    let charges = Vec::from_iter(spending::budgets(&store).unwrap().iter().map(|view| view.charges));
    assert_eq!(charges, [1, 0, 1, 0]);
}
