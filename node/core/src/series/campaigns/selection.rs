//! The terms of an improvement campaign's selection round.

use fieldmark_fl::{gradient, improvement};
use fieldmark_protocol::campaign::{Campaign, Improvement, Method};
use fieldmark_protocol::task::held_out_max;

use super::ComposeError;
use crate::aggregation::jobs::gradient_shape;
use crate::aggregation::params;

/// Turns an additive or head campaign into an improvement of its base, with the columns, classes and findings of `terms`. A selection
/// round replaces the comparison, at its ε and δ.
///
/// # Errors
/// [`ComposeError`] if the selection fits no report, or no noise keeps its promise.
pub fn with_selection(mut campaign: Campaign, mut terms: Improvement) -> Result<Campaign, ComposeError> {
    let task = &mut campaign.round;
    if let Some(round) = task.round_mut() {
        round.rounds = round.rounds.saturating_add(1);
    }
    let steps = task.round().map_or(0, |round| round.steps);
    let length = improvement::selection_length(&terms, task);
    // A report with more held-out records is scaled down, so that none of them displaces another.
    let norm_max = gradient::norm_max(1.0, held_out_max(task.statistics.records_max), steps);
    let shape = gradient_shape(length, norm_max, steps).ok_or(ComposeError::Length { length })?;
    let promised = (campaign.comparison.epsilon(), campaign.comparison.delta());
    campaign.comparison =
        params::promise_for(&task.statistics.extra, promised, shape.l2_sensitivity_squared())?;
    (terms.selection_length, terms.selection_norm_max) = (length, norm_max);
    terms.accepts_accuracy_gain = true;
    campaign.method = match campaign.method {
        Method::Head(plan) => Method::HeadImprovement(plan, terms),
        Method::Additive(plan) => Method::Correction(plan, terms),
        Method::Part
        | Method::Statistics(_)
        | Method::HeadImprovement(..)
        | Method::Correction(..)
        | Method::LastLayer(..)
        | Method::Embedding(..) => {
            return Err(ComposeError::NotImprovable);
        }
    };
    Ok(campaign)
}
