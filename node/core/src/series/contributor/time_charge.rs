//! The charge for a noisy send time, and the decision to spend it, which reads no record.
//!
//! It is a charge of its own, written with the report's and final at once, so no refund can return it. It is optional: a node that cannot
//! afford it waits for the worst case.

use fieldmark_api::challenges::Mode;
use fieldmark_fl::budget::Filter;
use fieldmark_fl::privacy::{Delta, Rho};
use fieldmark_ledger::tasks::TaskView;
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::TaskKind;

use super::send_time::{NoisyTime, WorkPlan};
use super::{Contribution, Payer, charge_id, cost};
use crate::aggregation::params;
use crate::kernel::context::{Checked, Context, invalid, or_refuse};
use crate::privacy::{budgets, sharing};
use crate::series::{consent, feedback};

/// What a source pays for a noisy send time.
#[derive(Debug, Clone, Copy)]
pub(in crate::series) struct TimeCharge {
    pub(in crate::series) id: ContentHash,
    pub(in crate::series) rho: Rho,
    /// Whether it pays for every window of a series, because a request enters only one. Any other pays for one draw.
    is_shared: bool,
}

impl TimeCharge {
    /// `None` if the task reserves nothing for its send time. A campaign reserves it once, for any one of its rounds.
    pub(in crate::series) fn of(view: &TaskView, payer: &Payer) -> Option<Self> {
        let rho = Some(params::time_cost(&view.task)).filter(|rho| *rho > Rho::ZERO)?;
        let is_shared = feedback::is_served(&view.task, &payer.dataset) && !payer.is_per_person;
        let scope = match view.task.kind() {
            TaskKind::Campaign(_) if view.task.reads_held_out() => return None,
            TaskKind::Campaign(training) => format!("campaign {} {}", training.campaign, payer.source),
            TaskKind::Feedback(_) if is_shared => format!("traffic {} {}", rho.units(), payer.dataset),
            TaskKind::Challenge | TaskKind::Feedback(_) => format!("task {}", view.id),
        };
        let id = ContentHash::of(format!("fieldmark/v1/time-charge\0{scope}").as_bytes());
        Some(Self { id, rho, is_shared })
    }

    /// Adds it to the source's `filter`, which has the report's unsaved charge, if every budget can pay for both.
    pub(super) fn add_to(
        &self,
        store: &dyn Read,
        view: &TaskView,
        source: &str,
        filter: &mut Filter,
    ) -> Checked<()> {
        let id = *self.id.as_bytes();
        let relation = params::relation(&view.task);
        if filter.charge(&id).is_none() {
            let report = filter.charge(&charge_id(view.batch()));
            let both = with_time(view, report.map_or(Rho::ZERO, |charge| charge.rho));
            or_refuse!(budgets::charged(store, source, id, relation, both)?);
        }
        or_refuse!(filter.reserve_under(id, relation, self.rho).map_err(invalid));
        Ok(filter.commit(&id).map(drop).map_err(invalid))
    }
}

/// The most that a task costs, given the cost of its report.
#[must_use]
pub fn with_time(view: &TaskView, report: Rho) -> Rho {
    Rho::from_units(
        report
            .units()
            .saturating_add(params::time_cost(&view.task).units()),
    )
}

/// The charge and the mechanism, if a noisy send time is allowed and worth its cost.
pub(super) fn decide(
    ctx: &Context<'_>,
    view: &TaskView,
    own: &Contribution,
    plan: WorkPlan,
) -> Result<Option<(TimeCharge, NoisyTime)>, StoreError> {
    let store = &ctx.view;
    let is_allowed = own.mode == Mode::Isolated
        && own.time_charge.is_none()
        && ctx.shared.policy.company.allows_noisy_send_time();
    if is_allowed
        && let Some(charge) = TimeCharge::of(view, &own.payer())
        && let Ok(Some(filter)) = budgets::closed(budgets::filter(store, &own.source))?
        && let Ok(organisation) = budgets::closed(budgets::organisation_promise(store))?
        && let Ok(shared) = sharing::dataset_filters(store, &own.source)?
        && let Some(consent) = consent::of_task(store, &view.id)?
        // No refund returns this charge, so a dataset that waits for a result would pay it in every window.
        && !consent.follows_refund(store, own)?
        && let Ok(report) = cost(view, own.is_sampled)
    {
        let is_payable = match filter.charge(charge.id.as_bytes()) {
            Some(_) => charge.is_shared,
            None => consent.affords(store, (&view.id, report), charge.rho)?.is_ok(),
        };
        let deltas = organisation
            .iter()
            .chain([&filter])
            .chain(&shared)
            .map(|budget| budget.delta().value());
        let delta = Delta::new(deltas.fold(view.task.privacy.delta(), f64::min)).ok();
        let time = delta.and_then(|delta| NoisyTime::new(plan, charge.rho, delta));
        return Ok(is_payable.then_some(charge).zip(time));
    }
    Ok(None)
}
