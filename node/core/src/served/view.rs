//! What people look at: which served predictions wait for a truth, and how many have one.

use std::collections::BTreeMap;

pub use fieldmark_api::feedback::{LabelOrder, Tally};
use fieldmark_protocol::machine::{Column, Read, StoreError};
use fieldmark_protocol::{RecordId, ServedId};
use fieldmark_results::traffic::{ServedModel, ServedOutput};

use super::migration::{self, OLD_TRAFFIC};
use super::traffic::{self, TRAFFIC, WITH_FEEDBACK};
use super::{PREDICTION, Prediction, decode, key, packed};

const ENTERED: u8 = b'e';
/// Predictions read from the store at once.
const PAGE: usize = 1_024;
/// How many predictions [`first`] ranks before it may stop.
const RANKED_MIN: usize = 100_000;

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
    each_outside_totals(store, &mut visit)?;
    scan(store, &[TRAFFIC], |at, value| visit(traffic::decode(at, value)?))
}

/// Visits the predictions that [`super::totals`] do not count: those of `infer`, and traffic that is not migrated yet.
///
/// # Errors
/// As [`each`].
pub fn each_outside_totals(
    store: &dyn Read,
    mut visit: impl FnMut(Prediction) -> Result<(), StoreError>,
) -> Result<(), StoreError> {
    let mut tags = [PREDICTION]
        .into_iter()
        .chain(migration::is_due(store)?.then_some(OLD_TRAFFIC));
    tags.try_for_each(|tag| scan(store, &[tag], |at, value| visit(decode(at, value)?)))
}

/// Visits the predictions of a model that have a label or a rating, without reading its other traffic.
///
/// # Errors
/// As [`each`].
pub fn each_with_feedback(
    store: &dyn Read,
    model: &RecordId,
    mut visit: impl FnMut(Prediction) -> Result<(), StoreError>,
) -> Result<(), StoreError> {
    each_outside_totals(store, |kept| {
        match kept.release == *model && kept.has_feedback() {
            true => visit(kept),
            false => Ok(()),
        }
    })?;
    let prefix = key(WITH_FEEDBACK, &[model.as_bytes()]);
    scan(store, &prefix, |at, value| {
        visit(packed::decode(
            at,
            at.get(prefix.len()..).unwrap_or_default(),
            value,
        )?)
    })
}

/// The models that have been recorded, logged or run by `infer`.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn models(store: &dyn Read) -> Result<Vec<ServedModel>, StoreError> {
    let mut models = traffic::models(store)?;
    each_outside_totals(store, |kept| {
        if models.iter().all(|model| model.id != kept.release) {
            models.extend(super::model(store, &kept.release)?);
        }
        Ok(())
    })?;
    Ok(models)
}

/// Visits the entries under a prefix, in constant memory.
pub(super) fn scan(
    store: &dyn Read,
    prefix: &[u8],
    mut visit: impl FnMut(&[u8], &[u8]) -> Result<(), StoreError>,
) -> Result<(), StoreError> {
    let mut from = prefix.to_vec();
    loop {
        let page = store.scan(Column::Served, prefix, &from, PAGE)?;
        page.iter().try_for_each(|(at, value)| visit(at, value))?;
        let Some((last, _)) = page.get(PAGE - 1) else {
            return Ok(());
        };
        from = [last.as_slice(), &[0]].concat();
    }
}

/// The `limit` predictions with the smallest ranks, in that order. Those without a rank are left out. Of more than 100,000, a random
/// part is ranked.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn first<R: Ord>(
    store: &dyn Read,
    limit: usize,
    mut rank: impl FnMut(&Prediction) -> Result<Option<R>, StoreError>,
) -> Result<Vec<Prediction>, StoreError> {
    let mut found = BTreeMap::new();
    let mut add = |kept: Prediction| {
        let rank = rank(&kept)?;
        let is_ranked = rank.is_some();
        found.extend(rank.map(|rank| ((rank, kept.request_id), kept)));
        if found.len() > limit {
            found.pop_last();
        }
        Ok(is_ranked)
    };
    if limit > 0 {
        each_outside_totals(store, |kept| add(kept).map(drop))?;
        let (mut parts, mut ranked) = (0..=u8::MAX, 0);
        while let Some(part) = parts.next().filter(|_| ranked < RANKED_MIN.max(limit)) {
            scan(store, &[TRAFFIC, part], |at, value| {
                ranked += usize::from(add(traffic::decode(at, value)?)?);
                Ok(())
            })?;
        }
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
        let is_open = kept.truth.is_none()
            && kept.output != ServedOutput::Other
            && models.is_none_or(|wanted| wanted.contains(&kept.release));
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
