//! A preview of joining a task: nothing is written, charged or sent.

pub use fieldmark_api::budgets::Price;
use fieldmark_api::challenges::Mode;
use fieldmark_fl::budget::{ChargeState, Filter};
use fieldmark_fl::privacy::Rho;
use fieldmark_ledger::tasks;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::Task;

use super::admission::admissible;
use super::charge_id;
use crate::aggregation::params;
use crate::kernel::context::{CommandResult, Context, not_found};
use crate::kernel::output::{CommandError, Reply};
use crate::privacy::persons::{Period, Population};
use crate::privacy::{budgets, datasets};
use crate::series::consent::Consent;

/// What joining a task with a dataset would cost, and why it would be refused.
#[derive(Debug, Clone, PartialEq)]
pub struct Preview {
    /// Why this node would not join, if it would not.
    pub refusal: Option<CommandError>,
    /// What it costs; nothing where no budget is there to pay.
    pub price: Option<Price>,
    /// What it costs of the organisation's budget, if its owner set one.
    pub organisation: Option<Price>,
}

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

/// What joining a task with a dataset would cost, and why it would be refused.
pub(crate) fn preview(ctx: &Context<'_>, task: RecordId, dataset: &str, mode: Mode) -> CommandResult {
    let Some(view) = tasks::task(&ctx.view, &task)? else {
        return not_found("task", task.short());
    };
    let sample = super::Sample::of(&ctx.view, view.id, &view.task)?;
    let is_sampled = datasets::declared(&ctx.view, dataset)?.is_some_and(|data| sample.displaces(&data));
    let (price, organisation) = match super::cost(&view, is_sampled) {
        Ok(report) => {
            let price = |rho| prices(&ctx.view, (view.id, &view.task), dataset, rho);
            let may_spend = mode == Mode::Isolated && ctx.shared.policy.company.allows_noisy_send_time();
            let with_time = price(super::with_time(&view, report))?.filter(|(own, whole)| {
                may_spend && whole.iter().chain([own]).all(|price| price.rho_after.is_some())
            });
            with_time.or(price(report)?).unzip()
        }
        Err(_) => (None, None),
    };
    let consent = Consent::single(&ctx.view, &view, dataset, mode)?.previewed(true);
    let preview = Preview {
        refusal: admissible(ctx, &consent, (&view, dataset), mode)?.err(),
        price,
        organisation: organisation.flatten(),
    };
    Ok(Ok(Reply::of(preview)))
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
