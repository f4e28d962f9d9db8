//! The noisy sums of released batches, from shares in records or in blobs.

use fieldmark_fl::jobs::sum_shares;
use fieldmark_ledger::batch::BatchView;
use fieldmark_protocol::aggregation::Share;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::Task;

use crate::{aggregation::params, aggregation::shares};

/// The noisy sum of a released batch: of all its groups, where it has several. `None` while a share is
/// missing or none fits the statistics, and for a round whose shares are in blobs: see [`round_sum`].
#[must_use]
pub fn sum(task: &Task, view: &BatchView) -> Option<Vec<i128>> {
    Some(total(&group_sums(task, view)?))
}

/// The noisy sum of a released round, from inline shares or from blobs. `None` while a share or its blob is missing, and
/// if a share does not have the task's form and length.
///
/// # Errors
/// [`StoreError`] when the store fails or a blob is corrupt.
pub fn round_sum(store: &dyn Read, task: &Task, view: &BatchView) -> Result<Option<Vec<i128>>, StoreError> {
    if !task.has_share_blobs() {
        return Ok(sum(task, view));
    }
    let (Some(signed), Ok(vdaf)) = (view.shares(), params::shape(task).vdaf()) else {
        return Ok(None);
    };
    let mut parts = Vec::new();
    for record in signed {
        let Some(blob) = shares::valid_blob(task, &record.value.share) else {
            return Ok(None);
        };
        let Some(bytes) = shares::load(store, &blob)? else {
            return Ok(None);
        };
        parts.push(bytes);
    }
    Ok(sum_shares(&vdaf, &parts).ok())
}

/// Whether all shares of a batch are signed and have the task's form and length. This follows from the ledger alone, so
/// it is the same on nodes that have no blobs.
#[must_use]
pub fn is_summable(task: &Task, view: &BatchView) -> bool {
    if !task.has_share_blobs() {
        return sum(task, view).is_some();
    }
    let is_valid = |share: &Share| shares::valid_blob(task, share).is_some();
    view.shares()
        .is_some_and(|signed| signed.iter().all(|record| is_valid(&record.value.share)))
}

/// The sum of vectors of equal length.
#[must_use]
pub fn total(sums: &[Vec<i128>]) -> Vec<i128> {
    let mut total = Vec::new();
    for sum in sums {
        total.resize(sum.len(), 0);
        for (total, value) in total.iter_mut().zip(sum) {
            *total += value;
        }
    }
    total
}

/// The noisy sums of a released batch with inline shares, one of each replicate group in their order; `None` while a share
/// is missing or none fits the statistics and the groups.
#[must_use]
pub fn group_sums(task: &Task, view: &BatchView) -> Option<Vec<Vec<i128>>> {
    if task.has_share_blobs() {
        return None;
    }
    let vdaf = params::shape(task).vdaf().ok()?;
    let inline = view.shares()?.into_iter().map(|held| held.value.share.inline());
    let inline: Vec<&[u8]> = inline.collect::<Option<_>>()?;
    let groups = task.groups(view.transcript().map_or(0, |transcript| transcript.count));
    let bytes = vdaf.aggregate_share_bytes();
    if inline.iter().any(|share| share.len() != groups * bytes) {
        return None;
    }
    let of_group = |group: usize| {
        let part = |share: &&[u8]| Some(share.get(group * bytes..(group + 1) * bytes)?.to_vec());
        sum_shares(&vdaf, &inline.iter().map(part).collect::<Option<Vec<_>>>()?).ok()
    };
    (0..groups).map(of_group).collect()
}
