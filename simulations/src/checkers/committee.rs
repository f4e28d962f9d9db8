//! Adversaries in a committee: who spoilt a share is named, nobody honest is, and who is silent is either an
//! adversary or has said that it aborted. Nobody else holds a measurement.

use fieldmark_ledger::batch::{BatchView, Phase};
use fieldmark_node_core::series::contributor::{State, contributions};
use fieldmark_protocol::PublicKey;
use fieldmark_protocol::aggregation::AbortReason;
use fieldmark_protocol::machine::StoreError;
use fieldmark_protocol::task::Task;

use super::aggregation::concluded;
use super::{Evidence, Violations};
use crate::participant::Role;
use crate::scenario::Deed;

/// A malformed verifier share ends the batch with its seat and report named, and only culprits are named.
pub(super) fn culprits_are_named(
    evidence: &Evidence,
    _task: &Task,
    view: &BatchView,
) -> Result<Violations, StoreError> {
    let mut violations = Violations::new();
    let spoilers: Vec<&PublicKey> = evidence.who(Deed::MalformedShare).collect();
    if !spoilers.is_empty() && view.transcript().is_some() {
        violations.push("a batch with a malformed verifier share was concluded".to_owned());
    }
    for abort in &view.aborts {
        if abort.value.reason != AbortReason::Misbehaviour || evidence.is_adversary(&abort.author) {
            continue;
        }
        let detail = &abort.value.detail;
        let named = spoilers
            .iter()
            .any(|spoiler| detail.contains(&spoiler.to_string()));
        if !named || !detail.contains("report") || !detail.contains("seat") {
            violations.push(format!("an abort blames the wrong aggregator, or none: {detail}"));
        }
    }
    Ok(violations)
}

/// Where a batch is stuck in mid-reveal, every silent seat has a reason that the board can show.
pub(super) fn silence_has_a_reason(
    evidence: &Evidence,
    task: &Task,
    view: &BatchView,
) -> Result<Violations, StoreError> {
    let mut violations = Violations::new();
    if view.phase != Phase::Shares {
        return Ok(violations);
    }
    for seat in view.silent() {
        let Some(aggregator) = task.committee.get(seat) else {
            continue;
        };
        let aborted = view
            .aborts
            .iter()
            .any(|abort| abort.author == aggregator.identity);
        if !aborted && !evidence.is_adversary(&aggregator.identity) {
            violations.push(format!("the honest aggregator in seat {seat} never responded"));
        }
    }
    Ok(violations)
}

/// What a contributor believes of its report is so: counted exactly when it is among the accepted ones.
pub(super) fn contributors_know(
    evidence: &Evidence,
    _task: &Task,
    view: &BatchView,
) -> Result<Violations, StoreError> {
    let mut violations = Violations::new();
    if view.phase != Phase::Released {
        return Ok(violations);
    }
    let honest = evidence.with(|role| matches!(role, Role::Aggregator(_))).next();
    let Some(accepted) = honest
        .map(|aggregator| concluded(&aggregator.store, view.batch))
        .transpose()?
        .flatten()
        .map(|[accepted, _]| accepted)
    else {
        return Ok(violations);
    };
    let counted: Vec<PublicKey> = accepted
        .iter()
        .filter_map(|id| evidence.uploads.get(id).copied())
        .collect();
    for company in evidence.with(|role| matches!(role, Role::Company(_))) {
        let identity = company.participant.identity();
        let of_batch = contributions(&company.store)?.into_iter();
        for contribution in of_batch.filter(|one| one.batch() == view.batch) {
            let believes = contribution.state == State::Counted;
            if believes != counted.contains(&identity) {
                violations.push(format!(
                    "{} believes {:?} of its report, which was {}",
                    company.participant.name,
                    contribution.state,
                    if believes { "not counted" } else { "counted" }
                ));
            }
        }
    }
    Ok(violations)
}

/// No honest node holds a measurement of another.
pub(super) fn nobody_learns_a_report(evidence: &Evidence) -> Result<Violations, StoreError> {
    let mut violations = Violations::new();
    for witness in evidence.witnesses.iter().chain(&evidence.others) {
        if let Some(found) = evidence
            .secrets
            .in_store(&witness.store, &witness.participant.identity())?
        {
            violations.push(format!("{} holds {found}", witness.participant.name));
        }
    }
    Ok(violations)
}
