//! What privacy budgets have spent and may spend, as they are shown.

use fieldmark_api::budgets::BudgetView;
use fieldmark_fl::budget::{ChargeState, Filter};
use fieldmark_protocol::machine::{Read, StoreError};

use crate::privacy::budgets::{closed, organisation_promise, over_sources, readable_filters};
use crate::privacy::datasets::datasets;

fn view(source: String, datasets: Vec<String>, filter: &Filter) -> BudgetView {
    let total = |state| filter.total(state).value();
    let composed = match filter.spent().units() {
        0 => 0.0,
        _ => filter.accounting().epsilon(filter.spent(), filter.delta()),
    };
    BudgetView {
        source,
        datasets,
        epsilon_composed: Some(composed),
        epsilon_spent: filter.odometer(),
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
        part_used: filter.spent().value() / filter.limit().value(),
    }
}

/// The budgets that can be read, by source; [`crate::recovery::unreadable`] names the others.
///
/// # Errors
/// [`StoreError`] when the store fails or was written by a newer program.
pub fn budgets(store: &dyn Read) -> Result<Vec<BudgetView>, StoreError> {
    let datasets = datasets(store)?;
    let shown = |(source, filter): (String, Filter)| {
        let of = datasets.iter().filter(|d| d.source == source);
        let names = of.map(|d| d.name.clone()).collect();
        view(source, names, &filter)
    };
    Ok(readable_filters(store)?.into_iter().map(shown).collect())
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
    Ok(Some(view(String::new(), names, &whole)))
}
