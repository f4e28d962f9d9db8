//! Parallel composition of a campaign's rounds and its comparison. `docs/explanation/training.md` has the argument.
//!
//! A round is always charged in full, although held-out records are not in it. That charge is their credit, and a comparison is
//! charged only for what the credit does not cover. The selection of an improvement campaign counts as a comparison here, never as a round.

use fieldmark_api::challenges::Mode;
use fieldmark_fl::budget::{ChargeId, ChargeState};
use fieldmark_fl::privacy::Rho;
use fieldmark_ledger::campaigns as ledger;
use fieldmark_ledger::tasks::{self, TaskView};
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::machine::{Read, StoreError};

use super::{Contribution, Payer, charge_id, contributions};
use crate::kernel::context::Context;
use crate::privacy::budgets;
use crate::privacy::datasets::{self, Declaration};
use crate::privacy::persons::Population;
use crate::series::campaigns;

/// Identifies how a step divides a dataset into training and held-out records; `None` if it is charged in sequence.
pub(super) fn split(
    store: &dyn Read,
    view: &TaskView,
    data: &Declaration,
    mode: Mode,
) -> Result<Option<ContentHash>, StoreError> {
    let found = ledger::of_step(store, &view.task)?;
    let is_parallel = found.is_some_and(|found| campaigns::is_parallel(&found.campaign, data, mode));
    Ok(is_parallel.then(|| datasets::split_key(data)))
}

/// What is still to be paid for a comparison that costs `cost`, and the charges of the rounds that pay the rest.
pub(super) fn due(
    ctx: &Context<'_>,
    view: &TaskView,
    (payer, mode): (&Payer, Mode),
    cost: Rho,
) -> Result<(Rho, Vec<ChargeId>), StoreError> {
    let store = &ctx.view;
    let (Some(campaign), Some(_)) = (view.task.campaign_id(), payer.split) else {
        return Ok((cost, Vec::new()));
    };
    let Ok(Some(filter)) = budgets::closed(budgets::filter(store, &payer.source))? else {
        return Ok((cost, Vec::new()));
    };
    let population = Population::read(store, &payer.source, ctx.confirmed_now())?
        .ok()
        .flatten();
    let is_credit = |round: &Contribution| {
        // The persons of a later admission have not paid for the rounds of an earlier one.
        let admission = population.as_ref().zip(round.admission);
        let is_held = admission.is_some_and(|(population, number)| population.is_held(number));
        // An unsent report can be withdrawn, and made again from other data.
        round.payer() == *payer
            && round.mode == mode
            && !round.schedule.held_back
            && is_held == payer.is_per_person
    };
    let (mut owed, mut rounds) = (cost.units(), Vec::new());
    for other in contributions(store)? {
        let id = charge_id(other.batch());
        let charge = filter
            .charge(&id)
            .filter(|charge| charge.state != ChargeState::Refunded);
        // One that was unreadable has no source, and may be of this campaign.
        let is_related = other.campaign == Some(campaign) || other.source.is_empty();
        let Some(charge) = charge.filter(|_| is_related && other.task != view.id) else {
            continue;
        };
        match tasks::task(store, &other.task)?.map(|found| found.task) {
            Some(task) if task.round().is_some() && !task.is_selection() => {
                rounds.extend(is_credit(&other).then_some((other.window, id, charge)));
            }
            Some(task) if task.campaign_id() != Some(campaign) => {}
            // Another comparison has used this much of the credit. A revoked task may have been one.
            _ => {
                let used = other.covered.unwrap_or_else(|| cost.saturating_sub(charge.rho));
                owed = owed.saturating_add(used.units());
            }
        }
    }
    // A charge that covers a comparison becomes final. The latest round may be released already, but earlier ones that are still
    // reserved await a refund.
    rounds.sort_unstable_by_key(|(window, ..)| *window);
    let latest = rounds.pop();
    rounds.retain(|(.., charge)| charge.state != ChargeState::Reserved);
    let mut covering = Vec::new();
    for (_, id, charge) in rounds.into_iter().chain(latest) {
        covering.extend((owed > 0).then_some(id));
        owed = owed.saturating_sub(charge.rho.units());
    }
    Ok((cost.min(Rho::from_units(owed)), covering))
}

/// What a step that costs `cost` is charged, and what a limit must then leave for a comparison that costs `reserve`.
pub(super) fn with_reserve(
    ctx: &Context<'_>,
    view: &TaskView,
    (payer, mode): (&Payer, Mode),
    (cost, reserve): (Rho, Rho),
) -> Result<(Rho, Rho), StoreError> {
    Ok(match (payer.split, view.task.reads_held_out()) {
        (None, _) => (cost, reserve),
        // A limit that allows each side allows both.
        (Some(_), false) => (cost, Rho::ZERO),
        (Some(_), true) => (due(ctx, view, (payer, mode), cost)?.0, reserve),
    })
}
