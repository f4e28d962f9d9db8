//! A campaign: it ends, everybody computes its result alike, and nobody pays more than was allowed.

use fieldmark_ledger::{campaigns as ledger, catalogue};
use fieldmark_node_core::campaigns::{Stage, charges, course, epsilon, finished, spent};
use fieldmark_protocol::machine::StoreError;

use super::{Evidence, Violations};
use crate::lessons;
use crate::participant::Role;

/// Every honest node finds the same result in its own ledger, and the published release is that.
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
            match (last.flatten(), result.flatten()) {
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
            let paid = spent(&charges(&witness.store, &source, &course.steps)?);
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
