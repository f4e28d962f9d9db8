//! What people look at: which served predictions wait for a truth, and how many have one.

use std::collections::BTreeMap;

pub use fieldmark_api::feedback::{LabelOrder, Tally};
use fieldmark_protocol::machine::{Column, Read, StoreError};
use fieldmark_protocol::{RecordId, ServedId};

use super::{PREDICTION, Prediction, TRAFFIC, decode, key};

const ENTERED: u8 = b'e';
/// Predictions read from the store at once.
const PAGE: usize = 1_024;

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

/// Visits every stored prediction in constant memory: those of `infer` oldest first, then those of servers in random order.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged, or what `visit` returns.
pub fn each(
    store: &dyn Read,
    mut visit: impl FnMut(Prediction) -> Result<(), StoreError>,
) -> Result<(), StoreError> {
    for tag in [PREDICTION, TRAFFIC] {
        let mut from = vec![tag];
        loop {
            let page = store.scan(Column::Served, &[tag], &from, PAGE)?;
            let Some((last, _)) = page.last() else { break };
            from = [last.as_slice(), &[0]].concat();
            page.iter()
                .try_for_each(|(at, value)| visit(decode(at, value)?))?;
        }
    }
    Ok(())
}

/// The `limit` predictions with the smallest ranks, in that order. Those without a rank are left out.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn first<R: Ord>(
    store: &dyn Read,
    limit: usize,
    mut rank: impl FnMut(&Prediction) -> Result<Option<R>, StoreError>,
) -> Result<Vec<Prediction>, StoreError> {
    let mut found = BTreeMap::new();
    if limit > 0 {
        each(store, |kept| {
            if let Some(rank) = rank(&kept)? {
                found.insert((rank, kept.request_id), kept);
            }
            if found.len() > limit {
                found.pop_last();
            }
            Ok(())
        })?;
    }
    Ok(found.into_values().collect())
}

/// Up to `limit` predictions that wait for a truth. Those that entered a window's report cannot get one any more.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn waiting(
    store: &dyn Read,
    models: Option<&[RecordId]>,
    order: LabelOrder,
    limit: usize,
) -> Result<Vec<Prediction>, StoreError> {
    first(store, limit, |kept| {
        let is_open = kept.truth.is_none() && models.is_none_or(|wanted| wanted.contains(&kept.release));
        if !is_open || kept.enters.is_some() && entered(store, &kept.request_id)? {
            return Ok(None);
        }
        Ok(Some(match order {
            LabelOrder::Field => (!kept.counted, u32::from(kept.enters.is_none()), kept.at_ms),
            // Language models have no confidence. The bits of non-negative numbers are in the order of the numbers.
            LabelOrder::Uncertain => (
                kept.probabilities.is_empty(),
                kept.certainty().to_bits(),
                kept.at_ms,
            ),
        }))
    })
}

/// Adds a prediction to the tally of its release.
pub fn count(tally: &mut Tally, kept: &Prediction) {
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
