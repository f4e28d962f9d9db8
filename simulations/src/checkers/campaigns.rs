//! A campaign: it ends, everybody computes its result alike, and nobody pays more than was allowed.

use std::collections::BTreeSet;

use fieldmark_ledger::batch::Phase;
use fieldmark_ledger::payload::Body;
use fieldmark_ledger::tasks::TaskView;
use fieldmark_ledger::{campaigns as ledger, catalogue};
use fieldmark_node_core::aggregation::{params, shares};
use fieldmark_node_core::series::campaigns::{
    Charged, Stage, charges, course, enrolment, epsilon, finished, progress, spent,
};
use fieldmark_protocol::campaign::Campaign;
use fieldmark_protocol::machine::{Column, Read, StoreError};
use fieldmark_protocol::{Record, RecordId};

use super::{Evidence, Violations};
use crate::adversaries::withholds_share::WINDOW;
use crate::disk::SHARE_BLOB;
use crate::lessons;
use crate::participant::Role;
use crate::scenario::Deed;

/// Whether a node must have the share blobs of a campaign. Bystanders, and companies that left, need not.
pub(crate) fn needs_shares(store: &dyn Read, role: Role, campaign: &RecordId) -> Result<bool, StoreError> {
    Ok(matches!(role, Role::Operator | Role::Aggregator(_)) || enrolment(store, campaign)?.is_some())
}

/// Every honest node that has the shares computes the same result, and the published release is that.
pub(super) fn anybody_can_recompute(evidence: &Evidence) -> Result<Violations, StoreError> {
    let mut violations = Violations::new();
    let Some(posed) = evidence.posed.filter(|posed| posed.task.is_none()) else {
        return Ok(violations);
    };
    for witness in &evidence.witnesses {
        let name = &witness.participant.name;
        let Some(view) = ledger::campaign(&witness.store, &posed.challenge)? else {
            violations.push(format!("{name} does not know the campaign"));
            continue;
        };
        let course = course(&witness.store, &view)?;
        if course.stage == Stage::Finished {
            let last = course.released.last().map(|round| round.task.id);
            let last = last
                .map(|last| finished(&witness.store, &view, last))
                .transpose()?;
            let result = course
                .result
                .map(|id| catalogue::release(&witness.store, &id))
                .transpose()?;
            let may_lack_blobs = view.campaign.round.has_share_blobs()
                && !needs_shares(&witness.store, witness.participant.role, &view.id)?;
            match (last.flatten(), result.flatten()) {
                (sum, None) if view.campaign.base().is_none() && (sum.is_some() || may_lack_blobs) => {}
                (None, Some(_)) if may_lack_blobs => {}
                (Some(finished), Some(result)) if lessons::follows(&finished, &result.release) => {}
                _ => violations.push(format!(
                    "{name} computes a result that differs from the published one"
                )),
            }
        } else if course.stage != Stage::Stopped {
            violations.push(format!("{name} sees the campaign {}", course.stage.name()));
        }
        if let Role::Company(_) = witness.participant.role {
            let source = format!("source-{}", witness.host);
            let charges = charges(&witness.store, &source, &course.steps)?;
            let paid = spent(&charges);
            if paid.units() < largest_loss(&view.campaign, &course.steps, &charges) {
                violations.push(format!("{name} paid less than one of its records lost"));
            }
            let paid = epsilon(&view.campaign, paid);
            if paid > evidence.epsilon_max {
                violations.push(format!(
                    "{name} paid epsilon {paid}, its owner allowed {}",
                    evidence.epsilon_max
                ));
            }
        }
    }
    Ok(violations)
}

/// The most that one record lost in the steps that are charged, in units of ρ.
fn largest_loss(campaign: &Campaign, steps: &[TaskView], charges: &[Charged]) -> u64 {
    let is_charged = |step: &&TaskView| charges.iter().any(|one| one.task == step.id && !one.is_refunded);
    let [rounds, comparisons] = [true, false].map(|is_round| {
        let side = steps
            .iter()
            .filter(is_charged)
            .filter(|step| step.task.round().is_some() == is_round);
        side.map(|step| params::check(&step.task).unwrap_or_default().units())
            .sum::<u64>()
    });
    match campaign.kind().splits_once() {
        true => rounds.max(comparisons),
        false => rounds + comparisons,
    }
}

/// No honest node has a blob without the signed record that refers to it. In particular, an aggregator that aborted has none.
pub(super) fn blobs_have_records(evidence: &Evidence) -> Result<Violations, StoreError> {
    let mut violations = Violations::new();
    for witness in &evidence.witnesses {
        let blobs = witness.store.scan_all(Column::Downloads, &[SHARE_BLOB])?;
        if blobs.is_empty() {
            continue;
        }
        let mut signed: BTreeSet<Vec<u8>> = BTreeSet::new();
        for (_, bytes) in witness.store.scan_all(Column::Records, &[])? {
            if let Some(Body::Share(share)) = Record::decode_stored(&bytes).ok().as_ref().and_then(Body::of) {
                signed.extend(share.share.blob().map(|blob| blob.hash.to_vec()));
            }
        }
        if !blobs
            .iter()
            .all(|(key, _)| signed.contains(key.get(1..).unwrap_or_default()))
        {
            let name = &witness.participant.name;
            violations.push(format!("{name} has the blob of a share that nobody signed"));
        }
    }
    Ok(violations)
}

/// In a finished campaign, the author has named an aggregator that withheld its share, and the result does not use that round.
pub(super) fn a_withheld_round_is_repeated(evidence: &Evidence) -> Result<Violations, StoreError> {
    let mut violations = Violations::new();
    let author = evidence.with(|role| role == Role::Operator).next();
    let culprit = evidence.who(Deed::WithholdsShare).next();
    let (Some(posed), Some(author), Some(culprit)) = (evidence.posed, author, culprit) else {
        return Ok(violations);
    };
    let Some(view) = ledger::campaign(&author.store, &posed.challenge)? else {
        return Ok(violations);
    };
    let course = progress(&author.store, &view)?;
    let Some(round) = course.steps.iter().find(|step| step.task.window == WINDOW) else {
        return Ok(violations);
    };
    let is_signed = fieldmark_ledger::batch::batch(&author.store, round.batch())?.phase == Phase::Released;
    if course.stage != Stage::Finished || !round.task.has_share_blobs() || !is_signed {
        return Ok(violations);
    }
    if !shares::withheld(&author.store, round)?.contains(culprit) {
        violations.push("the author does not name the aggregator that withheld its share".to_owned());
    }
    if course
        .released
        .iter()
        .any(|released| released.task.id == round.id)
    {
        violations.push("the result uses a round whose share was withheld".to_owned());
    }
    Ok(violations)
}

/// The names of the aggregators that any honest node found to withhold a share.
pub(crate) fn withholders(evidence: &Evidence) -> Result<Vec<String>, StoreError> {
    let Some(posed) = evidence.posed.filter(|posed| posed.task.is_none()) else {
        return Ok(Vec::new());
    };
    let mut named = BTreeSet::new();
    for witness in &evidence.witnesses {
        for task in posed.tasks(&witness.store)? {
            named.extend(shares::withheld(&witness.store, &task)?);
        }
    }
    let aggregators = evidence.all(|role| matches!(role, Role::Aggregator(_)));
    let aggregators = aggregators.filter(|aggregator| named.contains(&aggregator.identity));
    Ok(aggregators
        .map(|aggregator| aggregator.participant.name.clone())
        .collect())
}
