//! A preview of joining a task: nothing is written, charged or sent.

pub use fieldmark_api::budgets::Price;
use fieldmark_api::challenges::Mode;
use fieldmark_fl::budget::{ChargeState, Filter};
use fieldmark_fl::privacy::Rho;
use fieldmark_ledger::tasks::{self, TaskView};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::machine::StoreError;

use super::admission::admissible;
use super::{State, charge_id, contributions};
use crate::io::{CommandError, Reply};
use crate::kernel::context::{CommandResult, Context};
use crate::{aggregation::params, privacy::budgets, privacy::datasets, replication::own_log};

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

fn price_of(source: &str, filter: &Filter, cost: Rho) -> Price {
    let before = filter.remaining();
    Price {
        source: source.to_owned(),
        epsilon_limit: filter.epsilon().value(),
        delta: filter.delta().value(),
        rho_limit: filter.limit().value(),
        rho_cost: cost.value(),
        rho_before: before.value(),
        rho_after: (cost <= before).then(|| before.saturating_sub(cost).value()),
    }
}

/// What joining a task with a dataset would cost, and why it would be refused.
pub(crate) fn preview(ctx: &Context<'_>, task: RecordId, dataset: &str, mode: Mode) -> CommandResult {
    let Some(view) = tasks::task(&ctx.view, &task)? else {
        let message = format!("task {} not found on this node", task.short());
        return Ok(Err(CommandError::new("not-found", message)));
    };
    let (price, organisation) = prices(ctx, &view, dataset)?.unzip();
    let preview = Preview {
        refusal: refusal(ctx, &view, dataset, mode)?,
        price,
        organisation: organisation.flatten(),
    };
    Ok(Ok(Reply::Previewed(Box::new(preview))))
}

/// Why this node would not join, by the checks that joining makes.
fn refusal(
    ctx: &Context<'_>,
    view: &TaskView,
    dataset: &str,
    mode: Mode,
) -> Result<Option<CommandError>, StoreError> {
    let mut before = contributions(&ctx.view)?.into_iter();
    if let Some(before) = before.find(|one| one.batch() == view.batch() && one.state != State::Failed) {
        return Ok(Some(CommandError::new(
            "conflict",
            before.describe(&view.task.name),
        )));
    }
    if let Some(why) = own_log::silence(ctx)? {
        return Ok(Some(CommandError::new("refused", why)));
    }
    Ok(admissible(ctx, view, dataset, mode)?.err())
}

/// What the task costs of the data source's budget, and of the organisation's.
fn prices(
    ctx: &Context<'_>,
    view: &TaskView,
    dataset: &str,
) -> Result<Option<(Price, Option<Price>)>, StoreError> {
    let Some(data) = datasets::dataset(&ctx.view, dataset)? else {
        return Ok(None);
    };
    let Ok(Some(filter)) = budgets::closed(budgets::filter(&ctx.view, &data.source))? else {
        return Ok(None);
    };
    let Ok(rho) = params::check(&view.task) else {
        return Ok(None);
    };
    let held = filter.charge(&charge_id(view.batch()));
    let cost = match held.filter(|charge| charge.state != ChargeState::Refunded) {
        Some(_) => Ok(Rho::ZERO),
        None => filter.cost_under(params::relation(&view.task), rho),
    };
    let Ok(cost) = cost else {
        return Ok(None);
    };
    let price = price_of(&data.source, &filter, cost);
    Ok(Some((price, of_organisation(ctx, &filter, cost)?)))
}

/// What a charge of a source costs of the organisation's budget.
fn of_organisation(ctx: &Context<'_>, source: &Filter, cost: Rho) -> Result<Option<Price>, StoreError> {
    let Ok(Some(promise)) = budgets::closed(budgets::organisation_promise(&ctx.view))? else {
        return Ok(None);
    };
    let Ok(sources) = budgets::closed(budgets::filters(&ctx.view))? else {
        return Ok(None);
    };
    let price = budgets::over_sources(&promise, &sources).and_then(|whole| {
        let cost = whole.cost_under(source.relation(), cost)?;
        Ok(price_of("", &whole, cost))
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
        let price = price_of("wards", &filter, half);
        assert_eq!(price.rho_before, filter.limit().value());
        assert!((price.rho_after.unwrap() - half.value()).abs() < 1e-11);
        filter.reserve([1; 32], half).unwrap();
        filter.reserve([2; 32], Rho::from_units(1_000)).unwrap();
        assert_eq!(price_of("wards", &filter, half).rho_after, None);
        assert_eq!(
            price_of("wards", &filter, Rho::ZERO).rho_after,
            Some(filter.remaining().value())
        );
    }
}
