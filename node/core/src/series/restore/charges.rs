//! Charges the reports that a store has lost. Their persons are unknown, so everyone in a population pays.

use fieldmark_api::budgets::ChargedBudget;
use fieldmark_api::challenges::Mode;
use fieldmark_fl::privacy::{Rho, epsilon_of};
use fieldmark_ledger::batch::{self, Phase};
use fieldmark_ledger::tasks::{self, TaskView};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::machine::{Batch, StoreError};

use super::{ASSUMED, Gap};
use crate::kernel::context::{Checked, Context, invalid, or_refuse};
use crate::kernel::output::CommandError;
use crate::privacy::persons::Population;
use crate::privacy::{budgets, datasets, generations};
use crate::series::consent::Consent;
use crate::series::contributor::{self, Contribution, Payer, TimeCharge, charge_id};
use crate::series::feedback;

/// Makes everyone pay for the reports whose persons the backup has only in part.
pub(super) fn charge_interrupted(ctx: &mut Context<'_>, gap: &Gap) -> Checked<()> {
    let all = contributor::contributions(&ctx.view)?;
    let interrupted = Vec::from_iter(all.iter().filter(|own| gap.interrupted.contains(&own.task)));
    // A comparison is also paid by the rounds that cover it.
    let pays = |own: &Contribution, report: &Contribution| {
        own.task == report.task
            || report.covered.is_some() && (&own.source, own.admission) == (&report.source, report.admission)
    };
    for own in all
        .iter()
        .filter(|own| interrupted.iter().any(|report| pays(own, report)))
    {
        let mut population = or_refuse!(Population::named(&ctx.view, &own.source, ctx.confirmed_now())?);
        or_refuse!(population.charge_everyone(charge_id(own.batch()), None, gap.until_ms));
        if let Some(id) = own.time_charge {
            or_refuse!(population.charge_everyone(*id.as_bytes(), None, gap.until_ms));
        }
        ctx.write(|writes| population.save(writes));
    }
    Ok(Ok(()))
}

/// Charges a window of the gap that a consent covers, and that this node has learned of only after reconciling.
pub(in crate::series) fn assume_late(
    ctx: &mut Context<'_>,
    consent: &mut Consent,
    task: RecordId,
) -> Result<(), StoreError> {
    if let Some(gap) = Gap::read(&ctx.view)?
        && let Some(view) = tasks::task(&ctx.view, &task)?
        && gap.hides(&ctx.view, &view)?
        && consent.covers(&ctx.view, &view)?
    {
        let dataset = consent.choice.dataset.clone();
        // If the budget cannot be read, nothing can be spent from it either.
        let _charged = assume(ctx, &gap, (&view, &dataset), Some(consent))?;
    }
    Ok(())
}

/// Charges a task as if it had been reported, as far as the budget allowed that.
pub(super) fn assume(
    ctx: &mut Context<'_>,
    gap: &Gap,
    (view, dataset): (&TaskView, &str),
    consent: Option<&mut Consent>,
) -> Checked<()> {
    let missing = || CommandError::not_found(format!("dataset '{dataset}' or its budget not found"));
    let mut data = or_refuse!(datasets::declared(&ctx.view, dataset)?.ok_or_else(missing));
    data.label_map = consent
        .as_deref()
        .map(Consent::label_map)
        .cloned()
        .unwrap_or_default();
    let (payer, id) = (
        Payer::of(&ctx.view, view, &data, Mode::Isolated)?,
        charge_id(view.batch()),
    );
    // Nobody reports to a task with invalid parameters.
    let Ok((due, covering)) = contributor::due(&ctx.view, view, &payer)? else {
        return Ok(Ok(()));
    };
    let filter = or_refuse!(budgets::closed(budgets::filter(&ctx.view, &data.source))?);
    let (mut filter, mut writes) = (or_refuse!(filter.ok_or_else(missing)), Batch::new());
    if payer.is_per_person && due > filter.limit() && !gap.received.contains(&view.id) {
        return Ok(Ok(()));
    }
    if !contributor::is_paid(&ctx.view, view, &data.source)? {
        filter.forget_refunded(&id);
        // A report that has provably left is charged beyond the limit too.
        let is_proven = gap.received.contains(&view.id);
        filter.charge_sent(
            id,
            if is_proven {
                due
            } else {
                due.min(filter.remaining())
            },
        );
    }
    for id in covering.iter().chain([&id]) {
        or_refuse!(filter.commit(id).map_err(invalid));
    }
    budgets::put_filter(&mut writes, &data.source, &filter);
    generations::lose_ids(&ctx.view, &mut writes, &data.source)?;
    if let Some(mut population) = or_refuse!(Population::read(&ctx.view, &data.source, ctx.confirmed_now())?)
    {
        let terms = or_refuse!(contributor::persons::terms_of(ctx, &population, view, &data)?);
        population.filter = filter;
        or_refuse!(population.charge_everyone(
            id,
            terms.windows_max.map(|most| (terms.series, most)),
            gap.until_ms
        ));
        population.save(&mut writes);
    }
    ctx.persist(writes);
    let assumed = Contribution {
        time_charge: or_refuse!(assume_time(ctx, gap, view, &payer, &data)?),
        dataset: data.name,
        source: data.source,
        version: data.version,
        campaign: view.task.campaign_id(),
        is_per_person: payer.is_per_person,
        is_sampled: payer.is_sampled,
        ..Contribution::lost(view.batch(), ASSUMED)
    };
    ctx.write(|writes| assumed.put(writes));
    if let Some(consent) = consent {
        consent.join_at(view, contributor::cost(view, payer.is_sampled).unwrap_or(due));
        consent.save(ctx);
    }
    Ok(Ok(()))
}

/// Charges the noisy send time that the lost node may have drawn, and returns the window's charge for one.
fn assume_time(
    ctx: &mut Context<'_>,
    gap: &Gap,
    view: &TaskView,
    payer: &Payer,
    data: &datasets::Declaration,
) -> Checked<Option<ContentHash>> {
    let filter = or_refuse!(budgets::closed(budgets::filter(&ctx.view, &data.source))?);
    let time = TimeCharge::of(view, payer).zip(filter);
    let Some((time, mut filter)) = time.filter(|(time, filter)| filter.charge(time.id.as_bytes()).is_none())
    else {
        return Ok(Ok(
            contributor::kept(&ctx.view, view.batch())?.and_then(|own| own.time_charge)
        ));
    };
    let id = *time.id.as_bytes();
    // No receipt proves that it was spent, so it stays within the limit.
    filter.charge_sent(id, time.rho.min(filter.remaining()));
    or_refuse!(filter.commit(&id).map_err(invalid));
    ctx.write(|writes| budgets::put_filter(writes, &data.source, &filter));
    if let Some(mut population) = or_refuse!(Population::read(&ctx.view, &data.source, ctx.confirmed_now())?)
    {
        let terms = or_refuse!(contributor::persons::terms_of(ctx, &population, view, data)?);
        // A person can be in any number of aborted windows. The other times are limited like reports, but counted apart from them.
        let is_aborted = batch::batch(&ctx.view, view.batch())?.phase == Phase::Aborted;
        let series = ContentHash::of(terms.series.as_bytes());
        let windows = terms
            .windows_max
            .filter(|_| !is_aborted)
            .map(|most| (series, most));
        or_refuse!(population.charge_everyone(id, windows, gap.until_ms));
        ctx.write(|writes| population.save(writes));
    }
    Ok(Ok(Some(time.id)))
}

/// The state of the budget that has paid for a task, and whether it can afford another like it.
pub(super) fn effect(ctx: &Context<'_>, view: &TaskView) -> Result<Option<ChargedBudget>, StoreError> {
    let Some(own) = contributor::kept(&ctx.view, view.batch())? else {
        return Ok(None);
    };
    let Ok(Some(filter)) = budgets::closed(budgets::filter(&ctx.view, &own.source))? else {
        return Ok(None);
    };
    let mut next = contributor::cost(view, own.is_sampled).unwrap_or_default();
    let (spent, persons_exhausted) = match Population::read(&ctx.view, &own.source, ctx.confirmed_now())? {
        Ok(Some(population)) => population
            .exhaustion(&ctx.view, next)
            .map(|(spent, count)| (spent, Some(count)))?,
        _ => (filter.spent(), None),
    };
    if persons_exhausted.is_none() && feedback::is_served(&view.task, &own.dataset) {
        // Later windows have other requests, and cost nothing more.
        next = Rho::ZERO;
    }
    Ok(Some(ChargedBudget {
        source: own.source,
        epsilon: filter.epsilon().value(),
        epsilon_spent: if spent > Rho::ZERO {
            epsilon_of(spent, filter.delta())
        } else {
            0.0
        },
        is_exhausted: filter.limit().saturating_sub(spent) < next,
        persons_exhausted,
    }))
}
