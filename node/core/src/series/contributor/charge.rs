//! What a task is charged to the budget of a data source.
//!
//! A served request enters one feedback window, so the windows of a series compose in parallel: together they cost a request as
//! much as the most expensive one. A window is charged only for what the charges of earlier windows do not cover. In a population
//! every window is charged in full, to the persons who were admitted to it ([`super::persons`]). So is every report of a dataset.

use fieldmark_api::challenges::Mode;
use fieldmark_fl::budget::{ChargeId, ChargeState, Filter};
use fieldmark_fl::privacy::Rho;
use fieldmark_ledger::tasks::{self, TaskView};
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::machine::{Read, StoreError};

use super::{Contribution, Sample, charge_id, of_charge, parallel};
use crate::kernel::context::{Checked, Context, or_refuse};
use crate::kernel::output::CommandError;
use crate::privacy::datasets::Declaration;
use crate::{aggregation::params, privacy::budgets, series::feedback};

/// Who pays for a report, and at which price.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::series) struct Payer {
    pub(super) dataset: String,
    pub(in crate::series) source: String,
    /// Whether the report has one contribution for each person.
    pub(crate) is_per_person: bool,
    pub(in crate::series) is_sampled: bool,
    /// See [`parallel::split`].
    pub(super) split: Option<ContentHash>,
}

impl Payer {
    pub(in crate::series) fn of(
        store: &dyn Read,
        view: &TaskView,
        data: &Declaration,
        mode: Mode,
    ) -> Result<Self, StoreError> {
        let is_sampled = Sample::of(store, view.id, &view.task)?.displaces(data);
        Ok(Self {
            dataset: data.name.clone(),
            source: data.source.clone(),
            is_per_person: data.has_persons,
            is_sampled,
            split: parallel::split(store, view, data, mode)?,
        })
    }
}

impl Contribution {
    pub(super) fn payer(&self) -> Payer {
        Payer {
            dataset: self.dataset.clone(),
            source: self.source.clone(),
            is_per_person: self.is_per_person,
            is_sampled: self.is_sampled,
            split: self.split,
        }
    }
}

/// Whether the source holds a charge for the task.
pub(in crate::series) fn is_paid(
    store: &dyn Read,
    view: &TaskView,
    source: &str,
) -> Result<bool, StoreError> {
    let filter = budgets::closed(budgets::filter(store, source))?.ok().flatten();
    let charge = filter.and_then(|filter| filter.charge(&charge_id(view.batch())));
    Ok(charge.is_some_and(|charge| charge.state != ChargeState::Refunded))
}

/// What a report to a task costs, without a noisy send time.
///
/// # Errors
/// `refused` if its noise does not give its ε.
pub fn cost(view: &TaskView, is_sampled: bool) -> Result<Rho, CommandError> {
    let cost = if is_sampled {
        params::sampled_cost
    } else {
        params::check
    };
    cost(&view.task)
        .map_err(|error| CommandError::new("refused", format!("invalid task parameters: {error}")))
}

/// What is still to be paid for a task, and the charges of earlier windows that pay the rest.
pub(in crate::series) fn due(
    store: &dyn Read,
    view: &TaskView,
    payer: &Payer,
) -> Checked<(Rho, Vec<ChargeId>)> {
    let (mut due, mut covering) = (or_refuse!(cost(view, payer.is_sampled)), Vec::new());
    if feedback::is_served(&view.task, &payer.dataset)
        && !payer.is_per_person
        && let Ok(Some(filter)) = budgets::closed(budgets::filter(store, &payer.source))?
    {
        for (id, charge) in filter.charges() {
            if charge.rho.min(due) > Rho::ZERO
                && charge.state != ChargeState::Refunded
                && let Some(other) = of_charge(store, id)?
                && other.task != view.id
                // The charge for a send time pays for no report.
                && *id == charge_id(other.batch())
                // A dataset that shares the source may hold the same requests.
                && feedback::is_stand_in(&other.dataset)
                // A backup has no members.
                && (feedback::members(store, other.batch())?.is_some()
                    || tasks::task(store, &other.task)?.is_some_and(|other| other.task.scores_requests()))
            {
                due = due.saturating_sub(charge.rho);
                covering.push(*id);
            }
        }
    }
    Ok(Ok((due, covering)))
}

/// The source's filter with the task's charge reserved, or why it cannot pay. The caller stores it with what it pays for. For a
/// comparison, it also returns the part of the cost that rounds cover.
pub(super) fn reserved(
    ctx: &Context<'_>,
    view: &TaskView,
    (payer, mode): (&Payer, Mode),
) -> Checked<(Filter, Option<Rho>)> {
    let store = &ctx.view;
    let (cost, windows) = or_refuse!(due(store, view, payer)?);
    let (due, rounds) = match view.task.reads_held_out() {
        false => (cost, Vec::new()),
        true => parallel::due(ctx, view, (payer, mode), cost)?,
    };
    let (id, relation) = (charge_id(view.batch()), params::relation(&view.task));
    let mut filter = or_refuse!(budgets::charged(store, &payer.source, id, relation, due)?);
    // This window relies on them, so no abort of their own windows may refund them any more.
    for id in windows.iter().chain(&rounds) {
        let committed = filter.commit(id);
        or_refuse!(committed.map_err(|error| CommandError::new("budget", error.to_string())));
    }
    Ok(Ok((filter, (due < cost).then(|| cost.saturating_sub(due)))))
}
