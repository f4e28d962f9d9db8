//! Keeps the sums of a report, and compares them with the result once the report is counted. Only the node's owner may see that.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use fieldmark_api::challenges::OwnScores;
use fieldmark_ledger::{board as ledger_board, series, tasks};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::machine::{Batch, Read, StoreError};
use fieldmark_protocol::trust::TrustPolicy;

use super::{Contribution, State, proof};
use crate::privacy::datasets;
use crate::privacy::own_sums::{self, Origin};
use crate::series::feedback;
use crate::views::board;

/// This node's scores in a window; `None` unless its report is proven to be in the result, and its sums are still stored.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn of_window(
    store: &dyn Read,
    challenge: &RecordId,
    policy: &TrustPolicy,
) -> Result<Option<OwnScores>, StoreError> {
    let Some(inputs) = ledger_board::gather(store, challenge)? else {
        return Ok(None);
    };
    let included = proof(store, &inputs.task.task, &inputs.batch)?.and_then(|proof| proof.inclusion);
    let Some((sums, included)) = own_sums::sums(store, inputs.task.batch())?.zip(included) else {
        return Ok(None);
    };
    let warnings = board::warnings(store, &inputs, policy)?;
    let origin = own_sums::origin(store, inputs.task.batch())?;
    let unclipped = origin.map(|origin| origin.unclipped).unwrap_or_default();
    Ok(board::own::scores(&inputs, sums, &unclipped, &included, warnings))
}

/// This node's latest scores in each series, newest first.
///
/// # Errors
/// As [`of_window`].
pub fn latest(store: &dyn Read, policy: &TrustPolicy) -> Result<Vec<OwnScores>, StoreError> {
    let mut origins = own_sums::origins(store)?;
    origins.sort_by_key(|origin| Reverse(origin.closes_at_ms));
    let mut covered = BTreeSet::new();
    let mut found = Vec::new();
    for origin in origins {
        if !covered.contains(&origin.task)
            && let Some(challenge) = tasks::challenges_of(store, &origin.task)?.first()
            && let Some(scores) = of_window(store, &challenge.id, policy)?
        {
            covered.extend(
                series::windows(store, &challenge.id)?
                    .iter()
                    .map(|window| window.task.id),
            );
            found.push(scores);
        }
    }
    Ok(found)
}

/// Stores the sums of a charged contribution, unless it is a step of a campaign or its dataset was removed.
pub(super) fn keep_sums(store: &dyn Read, writes: &mut Batch, own: &Contribution) -> Result<(), StoreError> {
    if let (State::Charged { values }, None) = (&own.state, own.campaign)
        && let Some(view) = tasks::task(store, &own.task)?
    {
        let origin = Origin {
            task: own.task,
            window: own.window,
            dataset: (!feedback::is_served(&view.task, &own.dataset)).then(|| own.dataset.clone()),
            closes_at_ms: view.task.closes_at_ms,
            unclipped: own
                .counts
                .iter()
                .flat_map(|counts| counts.unclipped.clone())
                .collect(),
        };
        if origin.dataset.is_none() || datasets::declared(store, &own.dataset)?.is_some() {
            own_sums::put(writes, &origin, values);
        }
    }
    Ok(())
}
