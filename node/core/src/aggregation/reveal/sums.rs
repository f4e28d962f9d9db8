//! The noisy sums of released batches, from shares in records or in blobs.
//!
//! Every reader gets its sums here, and gets none that valid reports could not have given ([`Vdaf::check_sum`]).

use fieldmark_api::boards::REFUSED;
use fieldmark_fl::jobs::sum_shares;
use fieldmark_fl::privacy::NoiseScale;
use fieldmark_fl::vdaf::{Impossible, Vdaf};
use fieldmark_ledger::batch::{BatchView, Phase};
use fieldmark_protocol::aggregation::Share;
use fieldmark_protocol::groups;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::Task;

use crate::registry::lifecycle::phase_name;
use crate::{aggregation::params, aggregation::shares};

/// Why readers refuse a batch whose shares are all public. It is displayed as whole sentences.
#[derive(Debug, Clone, PartialEq)]
pub struct Refusal {
    /// The replicate group or site, from 1, if the batch has several.
    group: Option<usize>,
    /// Reports in that group.
    reports: u64,
    cause: Impossible,
}

impl std::fmt::Display for Refusal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self {
            group,
            reports,
            cause,
        } = self;
        let place = group
            .map(|group| format!("in group {group}, "))
            .unwrap_or_default();
        let plural = if *reports == 1 { "" } else { "s" };
        write!(
            f,
            "The result is refused: {place}{cause}. Neither {reports} valid report{plural} nor the noise can explain that, so an \
             aggregator published a false share."
        )
    }
}

/// The sums of a batch's shares, one for each replicate group, before they are checked.
struct Signed {
    vdaf: Vdaf,
    sums: Vec<Vec<i128>>,
}

impl Signed {
    fn checked(self, task: &Task, view: &BatchView) -> Result<Vec<Vec<i128>>, Refusal> {
        let count = view.transcript().map_or(0, |transcript| transcript.count);
        let (count, groups) = (usize::try_from(count).unwrap_or(usize::MAX), self.sums.len());
        let noise = NoiseScale {
            sigma_squared: task.privacy.sigma_squared,
        };
        for (at, sum) in self.sums.iter().enumerate() {
            let reports = groups::range(at, count, groups).len() as u64;
            self.vdaf
                .check_sum(sum, reports, noise)
                .map_err(|cause| Refusal {
                    group: (groups > 1).then_some(at + 1),
                    reports,
                    cause,
                })?;
        }
        Ok(self.sums)
    }
}

/// The noisy sum of a released batch: of all its groups, where it has several. `None` while a share is
/// missing, if the shares do not fit the statistics or are refused, and for a round whose shares are in blobs: see [`round_sum`].
#[must_use]
pub fn sum(task: &Task, view: &BatchView) -> Option<Vec<i128>> {
    Some(total(&group_sums(task, view)?))
}

/// The noisy sum of a released round, from inline shares or from blobs. `None` while a share or its blob is missing, and
/// if a share does not have the task's form and length or the sum is refused.
///
/// # Errors
/// [`StoreError`] when the store fails or a blob is corrupt.
pub fn round_sum(store: &dyn Read, task: &Task, view: &BatchView) -> Result<Option<Vec<i128>>, StoreError> {
    let sums = signed(store, task, view)?.and_then(|signed| signed.checked(task, view).ok());
    Ok(sums.map(|sums| total(&sums)))
}

/// Why a released batch with inline shares is refused, if it is.
#[must_use]
pub fn refusal(task: &Task, view: &BatchView) -> Option<Refusal> {
    let signed = inline(task, view).filter(|_| view.phase == Phase::Released)?;
    signed.checked(task, view).err()
}

/// The same for any step of a campaign; `None` while a blob is missing.
///
/// # Errors
/// As [`round_sum`].
pub fn step_refusal(store: &dyn Read, task: &Task, view: &BatchView) -> Result<Option<Refusal>, StoreError> {
    let signed = signed(store, task, view)?.filter(|_| view.phase == Phase::Released);
    Ok(signed.and_then(|signed| signed.checked(task, view).err()))
}

/// The phase of a batch with inline shares as readers of its result see it, which can be [`REFUSED`].
#[must_use]
pub fn result_phase(task: &Task, view: &BatchView) -> &'static str {
    refusal(task, view).map_or(phase_name(&view.phase), |_| REFUSED)
}

/// What inline shares add up to, even if readers refuse it. Only the leader's Aggregate record states this.
pub(super) fn unchecked(task: &Task, view: &BatchView) -> Option<Vec<Vec<i128>>> {
    inline(task, view).map(|signed| signed.sums)
}

fn signed(store: &dyn Read, task: &Task, view: &BatchView) -> Result<Option<Signed>, StoreError> {
    if !task.has_share_blobs() {
        return Ok(inline(task, view));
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
    let sum = sum_shares(&vdaf, &parts).ok();
    Ok(sum.map(|sum| Signed {
        vdaf,
        sums: vec![sum],
    }))
}

/// Whether all shares of a batch are signed and have the task's form and length, and inline ones are not refused. This follows from the ledger alone, so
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
/// is missing, and if the shares do not fit the statistics and the groups, or are [refused](refusal).
#[must_use]
pub fn group_sums(task: &Task, view: &BatchView) -> Option<Vec<Vec<i128>>> {
    inline(task, view)?.checked(task, view).ok()
}

fn inline(task: &Task, view: &BatchView) -> Option<Signed> {
    if task.has_share_blobs() {
        return None;
    }
    let vdaf = params::shape(task).vdaf().ok()?;
    let inline = view.shares()?.into_iter().map(|held| held.value.share.inline());
    let inline: Vec<&[u8]> = inline.collect::<Option<_>>()?;
    if let Some(sum) = vdaf.sum_packed(&inline) {
        return Some(Signed {
            sums: vec![sum.ok()?],
            vdaf,
        });
    }
    let groups = task.groups(view.transcript().map_or(0, |transcript| transcript.count));
    let bytes = vdaf.aggregate_share_bytes();
    if inline.iter().any(|share| share.len() != groups * bytes) {
        return None;
    }
    let of_group = |group: usize| {
        let part = |share: &&[u8]| Some(share.get(group * bytes..(group + 1) * bytes)?.to_vec());
        sum_shares(&vdaf, &inline.iter().map(part).collect::<Option<Vec<_>>>()?).ok()
    };
    let sums = (0..groups).map(of_group).collect::<Option<_>>()?;
    Some(Signed { vdaf, sums })
}
