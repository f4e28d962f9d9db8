//! What a report would cost of its budgets. Nothing is written or charged.

pub use fieldmark_api::budgets::Price;
use fieldmark_fl::budget::{ChargeState, Filter};
use fieldmark_fl::privacy::Rho;
use fieldmark_ledger::tasks::TaskView;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::Task;

use super::charge_id;
use crate::aggregation::params;
use crate::privacy::persons::{Period, Population};
use crate::privacy::{budgets, datasets, sharing};

pub(in crate::series) fn price_of(
    source: &str,
    (filter, period): (&Filter, Option<Period>),
    cost: Rho,
) -> Price {
    let before = filter.remaining();
    Price {
        source: source.to_owned(),
        epsilon_limit: filter.epsilon().value(),
        delta: filter.delta().value(),
        rho_limit: filter.limit().value(),
        rho_cost: cost.value(),
        rho_before: before.value(),
        rho_after: (cost <= before).then(|| before.saturating_sub(cost).value()),
        per_person: filter.is_per_person(),
        period,
    }
}

/// What a dataset's report to a window costs of its source's budget, and of the organisation's; `None` if no budget would pay. A noisy
/// send time is included if it `may_spend_time` and the budgets can pay for it.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn window_prices(
    store: &dyn Read,
    view: &TaskView,
    dataset: &str,
    may_spend_time: bool,
) -> Result<Option<(Price, Option<Price>)>, StoreError> {
    let sample = super::Sample::of(store, view.id, &view.task)?;
    let is_sampled = datasets::declared(store, dataset)?.is_some_and(|data| sample.displaces(&data));
    let Ok(report) = super::cost(view, is_sampled) else {
        return Ok(None);
    };
    let price = |rho| prices(store, (view.id, &view.task), dataset, rho);
    let with_time = price(super::with_time(view, report))?.filter(|(own, whole)| {
        may_spend_time && whole.iter().chain([own]).all(|price| price.rho_after.is_some())
    });
    Ok(with_time.or(price(report)?))
}

/// What a charge of `rho` for a task costs of the data source's budget, and of the organisation's.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn prices(
    store: &dyn Read,
    (id, task): (RecordId, &Task),
    dataset: &str,
    rho: Rho,
) -> Result<Option<(Price, Option<Price>)>, StoreError> {
    let Some(data) = datasets::declared(store, dataset)? else {
        return Ok(None);
    };
    let Ok(Some(filter)) = budgets::closed(budgets::filter(store, &data.source))? else {
        return Ok(None);
    };
    let Ok(filter) = sharing::with_traffic(store, &data.source, filter)? else {
        return Ok(None);
    };
    let batch = BatchId {
        task: id,
        window: task.window,
    };
    let held = filter.charge(&charge_id(batch));
    let cost = match held.filter(|charge| charge.state != ChargeState::Refunded) {
        Some(_) => Ok(Rho::ZERO),
        None => filter.cost_under(params::relation(task), rho),
    };
    let Ok(cost) = cost else {
        return Ok(None);
    };
    let population = Population::read(store, &data.source, 0)?.ok().flatten();
    let price = price_of(
        &data.source,
        (&filter, population.and_then(|one| one.period())),
        cost,
    );
    Ok(Some((price, of_organisation(store, &filter, cost)?)))
}

/// What a charge of a source costs of the organisation's budget.
fn of_organisation(store: &dyn Read, source: &Filter, cost: Rho) -> Result<Option<Price>, StoreError> {
    let Ok(Some(promise)) = budgets::closed(budgets::organisation_promise(store))? else {
        return Ok(None);
    };
    let Ok(sources) = budgets::closed(budgets::filters(store))? else {
        return Ok(None);
    };
    let price = budgets::over_sources(&promise, &sources).and_then(|whole| {
        let cost = whole.cost_under(source.relation(), cost)?;
        Ok(price_of("", (&whole, None), cost))
    });
    Ok(price.ok())
}

#[cfg(test)]
mod tests {
    use super::*;
    use fieldmark_fl::privacy::{Delta, Epsilon, Relation};

    #[test]
    fn a_price_says_what_is_left_or_that_it_does_not_fit() {
        let (epsilon, delta) = (Epsilon::new(4.0).unwrap(), Delta::new(1e-6).unwrap());
        let mut filter = Filter::new(Relation::AddOrRemoveOneRecord, epsilon, delta).unwrap();
        let half = Rho::from_units(filter.limit().units() / 2);
        let price = price_of("wards", (&filter, None), half);
        assert_eq!(price.rho_before, filter.limit().value());
        assert!((price.rho_after.unwrap() - half.value()).abs() < 1e-11);
        filter.reserve([1; 32], half).unwrap();
        filter.reserve([2; 32], Rho::from_units(1_000)).unwrap();
        assert_eq!(price_of("wards", (&filter, None), half).rho_after, None);
        assert_eq!(
            price_of("wards", (&filter, None), Rho::ZERO).rho_after,
            Some(filter.remaining().value())
        );
    }
}
