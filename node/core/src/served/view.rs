//! What people look at: which served predictions wait for a truth, and how many have one.

use std::collections::BTreeMap;

pub use fieldmark_api::feedback::{LabelOrder, Tally};
use fieldmark_protocol::machine::{Column, Read, StoreError};
use fieldmark_protocol::{RecordId, ServedId};

use super::{PREDICTION, Prediction, key};

const ENTERED: u8 = b'e';

/// Whether a prediction entered a window's report.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn entered(store: &dyn Read, id: &ServedId) -> Result<bool, StoreError> {
    Ok(store.get(Column::Served, &entered_key(id))?.is_some())
}

/// Where it is written which window's report a prediction entered.
pub(crate) fn entered_key(id: &ServedId) -> Vec<u8> {
    key(ENTERED, &[id.as_bytes()])
}

/// Every prediction kept, oldest first, of one release or all.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn predictions(store: &dyn Read, release: Option<&RecordId>) -> Result<Vec<Prediction>, StoreError> {
    let mut found = Vec::new();
    for (at, value) in store.scan_all(Column::Served, &[PREDICTION])? {
        let kept: Prediction =
            serde_json::from_slice(&value).map_err(|e| StoreError::damaged(Column::Served, &at, e))?;
        if release.is_none_or(|wanted| kept.release == *wanted) {
            found.push(kept);
        }
    }
    Ok(found)
}

/// Up to `limit` predictions that wait for a truth. Those that entered a window's report cannot get one any more.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn waiting(
    store: &dyn Read,
    release: Option<&RecordId>,
    order: LabelOrder,
    limit: usize,
) -> Result<Vec<Prediction>, StoreError> {
    let mut found = predictions(store, release)?;
    found.retain(|kept| kept.truth.is_none());
    // Stable: equals stay oldest first.
    match order {
        LabelOrder::Field => found.sort_by_key(|kept| !kept.counted),
        LabelOrder::Uncertain => {
            found.sort_by(|a, b| a.certainty().total_cmp(&b.certainty()));
            // Language models do not tell how certain they are.
            found.sort_by_key(|kept| kept.probabilities.is_empty());
        }
    }
    let mut open = Vec::new();
    for kept in found {
        if open.len() == limit {
            break;
        }
        if !entered(store, &kept.request_id)? {
            open.push(kept);
        }
    }
    Ok(open)
}

/// Tallies by release.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn tallies(store: &dyn Read) -> Result<BTreeMap<RecordId, Tally>, StoreError> {
    let mut tallies: BTreeMap<RecordId, Tally> = BTreeMap::new();
    for kept in predictions(store, None)? {
        let tally = tallies.entry(kept.release).or_default();
        tally.served += 1;
        tally.local += u64::from(kept.truth.as_ref().is_some_and(|truth| truth.local));
        if kept.counted {
            tally.counted += 1;
            match kept.reported_truth() {
                Some(_) => {
                    tally.labelled += 1;
                    tally.correct += u64::from(kept.correct() == Some(true));
                }
                None => tally.unlabelled += 1,
            }
        }
    }
    Ok(tallies)
}
