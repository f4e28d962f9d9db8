//! Budgets: never overspent, charged exactly once by who took part, and given back only for an abort or a result without the report.

use fieldmark_fl::budget::{Charge, ChargeState, Filter};
use fieldmark_fl::privacy::Rho;
use fieldmark_ledger::batch::{self, BatchView, Ending, Phase};
use fieldmark_node_core::aggregation::params;
use fieldmark_node_core::privacy::budgets;
use fieldmark_node_core::series::contributor::{Contribution, State, charge_id, contributions, kept};
use fieldmark_protocol::machine::{Column, Read, StoreError};
use fieldmark_protocol::task::Task;
use fieldmark_protocol::{PublicKey, ReportId};

use super::aggregation::concluded;
use super::{Evidence, Violations, Witness};
use crate::participant::Role;

/// Every filter of every node holds exactly the charges it must.
pub(super) fn are_kept(evidence: &Evidence, task: &Task, view: &BatchView) -> Result<Violations, StoreError> {
    let mut violations = Violations::new();
    let Ok(cost) = params::check(task) else {
        return Ok(vec!["the task's parameters are invalid".to_owned()]);
    };
    let batches = evidence.outcomes()?.len();
    let spent = is_spent(evidence, view)?;
    for company in evidence.with(|role| matches!(role, Role::Company(_))) {
        let identity = company.participant.identity();
        let reported = evidence.reported.contains(&(view.batch, identity));
        let spent = spent && !is_left_out(evidence, view, &identity)?;
        let mut found = company_violations(company, view, cost, (reported, spent), batches)?;
        found.extend(time_violation(company, task, view)?);
        violations.extend(
            found
                .into_iter()
                .map(|what| format!("{}: {what}", company.participant.name)),
        );
    }
    Ok(violations)
}

/// A company that has planned a report by size has paid for its send time, whatever became of the batch.
fn time_violation(company: &Witness, task: &Task, view: &BatchView) -> Result<Option<String>, StoreError> {
    let Some(own) = kept(&company.store, view.batch)? else {
        return Ok(None);
    };
    let is_due = task.statistics.extra.plans_by_size && own.schedule.leaves_at_ms > 0;
    let expected = is_due.then(|| Charge {
        rho: params::time_cost(task),
        state: ChargeState::Committed,
    });
    let found = match own.time_charge {
        Some(id) => {
            budgets::filter(&company.store, &own.source)?.and_then(|filter| filter.charge(id.as_bytes()))
        }
        None => None,
    };
    Ok((found != expected).then(|| format!("its send time is charged {found:?} instead of {expected:?}")))
}

/// Whether somebody can know the sum. Adversaries pool their shares, so the honest ones are what keeps it; where no
/// aggregator is honest, nobody can tell before all shares are public.
fn is_spent(evidence: &Evidence, view: &BatchView) -> Result<bool, StoreError> {
    let Some(operator) = evidence.with(|role| role == Role::Operator).next() else {
        return Ok(false);
    };
    let (liars, honest): (Vec<_>, Vec<_>) = batch::endings(&operator.store, view.batch)?
        .into_iter()
        .partition(|(seat, _)| evidence.is_adversary(&seat.identity));
    let keepers = if honest.is_empty() { liars } else { honest };
    Ok(!keepers.is_empty() && keepers.iter().all(|(_, ending)| *ending == Ending::Published))
}

/// Whether the batch was released without any report of a company, by the conclusion of an honest aggregator if there is one.
fn is_left_out(evidence: &Evidence, view: &BatchView, company: &PublicKey) -> Result<bool, StoreError> {
    let aggregator = evidence.all(|role| matches!(role, Role::Aggregator(_))).next();
    let Some(aggregator) = aggregator.filter(|_| view.phase == Phase::Released) else {
        return Ok(false);
    };
    let is_of_others = |id: ReportId| evidence.uploads.get(&id) != Some(company);
    let conclusion = concluded(&aggregator.store, view.batch)?;
    Ok(conclusion.is_some_and(|[accepted, _]| accepted.into_iter().all(is_of_others)))
}

fn company_violations(
    company: &Witness,
    view: &BatchView,
    cost: Rho,
    (reported, spent): (bool, bool),
    batches: usize,
) -> Result<Violations, StoreError> {
    let mut violations = Violations::new();
    let own = contributions(&company.store)?;
    let times = own.iter().filter(|own| own.time_charge.is_some()).count();
    let mut filters = 0;
    let mut charge = None;
    for (_, bytes) in company.store.scan_all(Column::Budgets, &[])? {
        filters += 1;
        match Filter::decode(&bytes) {
            Ok(filter) => {
                charge = filter.charge(&charge_id(view.batch));
                if filter.spent() > filter.limit() || filter.charges().count() > batches + times {
                    violations.push(format!("more was charged than {batches} batches"));
                }
            }
            Err(error) => violations.push(format!("its budget does not decode: {error}")),
        }
    }
    if filters != 1 {
        violations.push(format!("it has {filters} budgets and one data source"));
    }
    let contribution = own.into_iter().find(|c| c.task == view.batch.task);
    violations.extend(charge_violation(
        contribution.as_ref(),
        charge,
        view.phase,
        cost,
        (reported, spent),
    ));
    Ok(violations)
}

/// What is wrong with the charge of one contribution.
fn charge_violation(
    contribution: Option<&Contribution>,
    charge: Option<Charge>,
    phase: Phase,
    cost: Rho,
    (reported, spent): (bool, bool),
) -> Option<String> {
    let covered = contribution.and_then(|own| own.covered).unwrap_or_default();
    if charge.is_some_and(|charge| charge.rho != cost.saturating_sub(covered)) {
        return Some("its charge differs from the task's cost".to_owned());
    }
    let state = charge.map(|charge| charge.state);
    if reported && state.is_none() {
        return Some("it reported and was not charged".to_owned());
    }
    if reported && spent && state == Some(ChargeState::Refunded) {
        return Some("it was refunded budget that was already spent".to_owned());
    }
    if phase == Phase::Shares && matches!(state, Some(ChargeState::Reserved)) {
        return Some(format!("a share is public and its charge is {state:?}"));
    }
    let Some(contribution) = contribution else {
        return state.map(|_| "it was charged but did not participate".to_owned());
    };
    let charged = matches!(state, Some(ChargeState::Committed | ChargeState::ChargedAgain));
    match &contribution.state {
        State::Counted if charged => None,
        State::Refunded if !charged && state != Some(ChargeState::Reserved) => None,
        State::Failed if state.is_none() || (charged && phase == Phase::Released) => None,
        State::Failed if charged && contribution.detail.contains("pays for the campaign's comparison") => {
            None
        }
        // The window closed before its report left.
        State::Failed if !reported && state == Some(ChargeState::Refunded) => None,
        _ if phase == Phase::Shares && (charged || state.is_none()) => None,
        State::Counted | State::Refunded | State::Failed => Some(format!(
            "its contribution ended {:?} with the charge {state:?}",
            contribution.state
        )),
        other => Some(format!("its contribution did not end: {other:?}")),
    }
}
