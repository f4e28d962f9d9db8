//! Whether a task is a step of a campaign.

use fieldmark_ledger::campaigns::{self as ledger, CampaignView};
use fieldmark_ledger::tasks::TaskView;
use fieldmark_protocol::campaign::TaskPosition;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::{Step, TaskKind};

/// Whether a task that says it belongs to a campaign follows from it; so do all that belong to none.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn is_step(store: &dyn Read, task: &TaskView) -> Result<bool, StoreError> {
    let Some(id) = task.task.campaign_id() else {
        return Ok(true);
    };
    let campaign = ledger::campaign(store, &id)?;
    Ok(campaign.is_some_and(|campaign| follows(&campaign, task)))
}

/// Whether a task claims to be a step of a table campaign that runs no model, or holds the terms of one under its id.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn is_table(store: &dyn Read, view: &TaskView) -> Result<bool, StoreError> {
    let Some(id) = view.task.campaign_id() else {
        return Ok(false);
    };
    let is_terms = id == TaskPosition::default().campaign;
    let campaign = ledger::campaign(store, if is_terms { &view.id } else { &id })?;
    Ok(campaign.is_some_and(|view| !view.campaign.runs_model()))
}

pub(crate) fn follows(campaign: &CampaignView, view: &TaskView) -> bool {
    let task = &view.task;
    let training = match task.kind() {
        TaskKind::Campaign(training) if view.author == campaign.author => training,
        TaskKind::Challenge | TaskKind::Feedback(_) | TaskKind::Campaign(_) => return false,
    };
    let mut position = TaskPosition {
        campaign: campaign.id,
        window: task.window,
        reports_expected: task.reports_expected,
        opens_at_ms: task.opens_at_ms,
        ..TaskPosition::default()
    };
    let mut expected = match &training.step {
        Step::Round(round) => {
            (position.number, position.previous) = (round.number, round.previous);
            // Companies recompute them from the training rounds, which the ledger alone lacks.
            position.units = round.units();
            campaign.campaign.task(&position)
        }
        Step::Comparison => match task.statistics.releases.as_slice() {
            [_, result] if !campaign.campaign.kind().is_improvement() => {
                campaign.campaign.compared(&position, *result)
            }
            _ => return false,
        },
    };
    // The author of an additive campaign places the comparison's bins, up to the stated number, once the class balance is known.
    if let (Some(own), Some(stated)) = (
        &task.statistics.extra.ranking,
        &mut expected.statistics.extra.ranking,
    ) && stated.has_constant_base
        && own
            .edges
            .first()
            .zip(stated.edges.first())
            .is_some_and(|(own, stated)| own.len() <= stated.len())
    {
        stated.edges.clone_from(&own.edges);
    }
    *task == expected
}
