//! What privacy budgets have spent and may spend, as they are shown.

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_api::budgets::BudgetView;
use fieldmark_api::persons::PopulationSpending;
use fieldmark_fl::budget::{ChargeState, Filter};
use fieldmark_fl::privacy::Rho;
use fieldmark_protocol::machine::{Read, StoreError};

use crate::privacy::budgets::{
    closed, filter as filter_of, organisation_promise, over_sources, readable_filters,
};
use crate::privacy::datasets::datasets;
use crate::privacy::persons::Population;
use crate::privacy::{label_checks, populations, sharing};

fn epsilon(filter: &Filter, spent: Rho) -> f64 {
    match spent.units() {
        0 => 0.0,
        _ => filter.accounting().epsilon(spent, filter.delta()),
    }
}

/// Shows a population's budget as that of the person who has spent most. If that is unknown, it is the limit.
fn show_largest(view: &mut BudgetView, filter: &Filter, largest: Rho, checks: Rho) {
    let composed = epsilon(filter, largest);
    view.epsilon_composed = composed;
    view.epsilon_odometer = filter.odometer_at(largest.saturating_add(checks));
    view.rho_label_checks = checks.value();
    view.epsilon_spent = if largest > Rho::ZERO {
        composed.max(view.epsilon_limit)
    } else {
        0.0
    };
    view.rho_remaining = filter.limit().saturating_sub(largest).value();
    view.part_used = largest.value() / view.rho_limit;
}

/// Reads every person of a population into its view.
fn show_persons(
    store: &dyn Read,
    view: &mut BudgetView,
    population: &Population,
    now: u64,
) -> Result<(), StoreError> {
    let (costs, filter, mut counts) = (
        population.costs(now),
        &population.filter,
        BTreeMap::<Rho, u64>::new(),
    );
    let unreadable = population.each(store, |history| {
        // Whoever was refunded, or spent only in an earlier period, is like a new person.
        if let Some(spent) = Some(costs.spent(history)).filter(|spent| *spent > costs.everyone) {
            *counts.entry(spent).or_default() += 1;
        }
    })?;
    let (persons, latest) = (counts.values().sum::<u64>(), population.latest_cost());
    let largest = counts
        .last_key_value()
        .map_or(costs.everyone, |(spent, _)| *spent);
    let largest = if unreadable > 0 {
        largest.max(filter.limit())
    } else {
        largest
    };
    let mut below = 0;
    let median = counts.iter().find(|(_, count)| {
        below += **count;
        2 * below > persons
    });
    let is_exhausted = |spent: Rho| {
        spent
            .checked_add(latest)
            .is_none_or(|total| total > filter.limit())
    };
    let checks = label_checks::spent(store, &view.source, filter, Some(population))?;
    show_largest(view, filter, largest, checks);
    view.population = Some(PopulationSpending {
        period: population.period(),
        persons,
        epsilon_largest: epsilon(filter, largest),
        epsilon_median: epsilon(filter, median.map_or(costs.everyone, |(spent, _)| *spent)),
        epsilon_everyone: epsilon(filter, costs.everyone),
        exhausted: counts
            .iter()
            .filter(|(spent, _)| is_exhausted(**spent))
            .map(|(_, count)| count)
            .sum(),
        above_limit: counts
            .iter()
            .filter(|(spent, _)| **spent > filter.limit())
            .map(|(_, count)| count)
            .sum(),
        epsilon_latest: epsilon(filter, latest),
    });
    Ok(())
}

fn view(source: String, datasets: Vec<String>, filter: &Filter, checks: Rho) -> BudgetView {
    let total = |state| filter.total(state).value();
    let mut view = BudgetView {
        source,
        datasets,
        epsilon_composed: epsilon(filter, filter.spent()),
        epsilon_odometer: filter.odometer_at(filter.spent().saturating_add(checks)),
        epsilon_spent: match filter.spent() > filter.limit() {
            true => filter.odometer(),
            false => filter.odometer().min(filter.epsilon().value()),
        },
        epsilon_stated: filter.stated(),
        epsilon_limit: filter.epsilon().value(),
        delta: filter.delta().value(),
        accounting: format!("filter {}, {}", filter.accounting(), filter.relation()),
        charges: filter
            .charges()
            .filter(|(_, charge)| charge.state != ChargeState::Refunded && charge.rho.units() > 0)
            .count(),
        rho_limit: filter.limit().value(),
        rho_reserved: total(ChargeState::Reserved),
        rho_committed: total(ChargeState::Committed) + total(ChargeState::ChargedAgain),
        rho_refunded: total(ChargeState::Refunded),
        rho_remaining: filter.remaining().value(),
        rho_label_checks: checks.value(),
        part_used: filter.spent().value() / filter.limit().value(),
        population: None,
        joined: None,
    };
    if filter.is_per_person() {
        show_largest(&mut view, filter, filter.spent().min(filter.limit()), checks);
    }
    view
}

/// Shows each dataset's source with the traffic that shares its budget, in place of that traffic's own row.
fn show_traffic(store: &dyn Read, all: &mut Vec<BudgetView>) -> Result<(), StoreError> {
    let pairs = sharing::shared(store)?;
    let separate = all.clone();
    let mut merged = BTreeSet::<&String>::new();
    for shown in all.iter_mut() {
        let source = shown.source.clone();
        let traffic = Vec::from_iter(
            pairs
                .iter()
                .filter(|pair| pair.dataset == source)
                .map(|pair| &pair.traffic),
        );
        if !traffic.is_empty()
            && let Ok(Some(own)) = closed(filter_of(store, &source))?
            && let Ok(both) = sharing::with_traffic(store, &source, own.clone())?
            // The limit of a dataset that has spent nothing does not bind the traffic.
            && (own.spent() > Rho::ZERO || both.spent() <= both.limit())
            && !own.is_per_person()
        {
            let others = separate.iter().filter(|other| traffic.contains(&&other.source));
            let mut names = std::mem::take(&mut shown.datasets);
            names.extend(others.flat_map(|other| other.datasets.clone()));
            let checks = label_checks::spent(store, &source, &own, None)?;
            *shown = view(source, names, &both, checks);
            merged.extend(traffic);
        }
    }
    all.retain(|shown| !merged.contains(&shown.source));
    Ok(())
}

/// As [`budgets`], with what the persons of each population have spent at a time, and with one row for a budget that a dataset shares
/// with traffic. It reads all persons.
///
/// # Errors
/// The same.
pub fn with_persons(store: &dyn Read, now: u64) -> Result<Vec<BudgetView>, StoreError> {
    let mut all = budgets(store)?;
    show_traffic(store, &mut all)?;
    for view in &mut all {
        view.joined = populations::joined(store, &view.source)?;
        if let Ok(Some(population)) = Population::read(store, &view.source, now)? {
            show_persons(store, view, &population, now)?;
        }
    }
    Ok(all)
}

/// The budgets that can be read, by source; [`crate::recovery::unreadable`] names the others. That of a population shows an
/// upper bound: all its charges together, up to the limit.
///
/// # Errors
/// [`StoreError`] when the store fails or was written by a newer program.
pub fn budgets(store: &dyn Read) -> Result<Vec<BudgetView>, StoreError> {
    let datasets = datasets(store)?;
    let shown = |(source, filter): (String, Filter)| {
        let of = datasets.iter().filter(|d| d.source == source);
        let names = of.map(|d| d.name.clone()).collect();
        let checks = label_checks::spent(store, &source, &filter, None);
        checks.map(|checks| view(source, names, &filter, checks))
    };
    readable_filters(store)?.into_iter().map(shown).collect()
}

/// The organisation's budget, if its owner set one.
///
/// # Errors
/// As [`budgets`].
pub fn organisation_budget(store: &dyn Read) -> Result<Option<BudgetView>, StoreError> {
    let Ok(Some(promise)) = closed(organisation_promise(store))? else {
        return Ok(None);
    };
    let names = datasets(store)?.into_iter().map(|d| d.name).collect();
    let whole = over_sources(&promise, &readable_filters(store)?);
    // It was checked at every charge; should it not fit all the same, the promise alone is shown.
    let whole = whole.unwrap_or(promise);
    let checks = label_checks::spent_by_all(store, &whole)?;
    Ok(Some(view(String::new(), names, &whole, checks)))
}
