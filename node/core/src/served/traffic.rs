//! The traffic that servers record: storing it, and deleting it beyond the owner's age and disk limits.
//!
//! Storing is idempotent, so a spool file can be read again after a crash. The first request with an id is the one that is kept.
//! Inputs are in `Column::Served` under `y` ‖ time in ms (8 bytes, big endian) ‖ id, which is also the order of deletion.

use std::collections::BTreeMap;

use fieldmark_protocol::machine::{Batch, Column, Read, StoreError};
use fieldmark_protocol::{RecordId, ServedId};
use fieldmark_results::traffic::{Recorded, Response, Sample, ServedModel};
use serde::{Deserialize, Serialize};

use super::draw::Rate;
use super::entry::{self, Windows};
use super::{COUNTS, MODELS, Origin, Prediction, TRAFFIC, key, key_of, prediction, put, read, write};
use crate::kernel::context::{CommandResult, Context};
use crate::kernel::output::Reply;

const INPUT: u8 = b'y';
/// What the keys and fixed fields of a prediction take.
const OVERHEAD_BYTES: usize = 400;
/// Inputs read at once: each can have megabytes.
const READ_AT_ONCE: usize = 16;
/// Requests deleted in one step, beyond those that it added, so that no step takes long.
const DELETED_AT_ONCE: usize = 4_096;

/// Counts of the stored traffic.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Totals {
    /// The bytes that count towards the disk limit.
    pub bytes: u64,
    /// Samples that servers dropped, because their spool was full.
    pub dropped: u64,
    /// Requests that were not stored, because an earlier one had the same id.
    pub duplicates: u64,
    /// Requests that the disk limit deleted before their age limit.
    pub displaced: u64,
    /// Queued labels and ratings that matched no request.
    pub unmatched: u64,
    /// No input has a smaller key.
    oldest: Vec<u8>,
}

impl Totals {
    /// As they are stored.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails or is damaged.
    pub fn read(store: &dyn Read) -> Result<Self, StoreError> {
        Ok(read(store, &[COUNTS, TRAFFIC])?.unwrap_or_default())
    }

    pub(super) fn persist(&self, ctx: &mut Context<'_>) {
        ctx.write(|writes| write(writes, vec![COUNTS, TRAFFIC], self));
    }

    /// Counts bytes that were added to a prediction.
    pub(super) fn grow(&mut self, kept: &mut Prediction, bytes: usize) {
        if let Some(origin) = kept.origin.as_mut().filter(|origin| origin.bytes > 0) {
            origin.bytes += bytes as u64;
            self.bytes += bytes as u64;
        }
    }

    /// Deletes a prediction with its input, also from its window.
    pub(super) fn remove(&mut self, writes: &mut Batch, kept: &Prediction) {
        self.bytes = self
            .bytes
            .saturating_sub(kept.origin.as_ref().map_or(0, |origin| origin.bytes));
        writes.delete(Column::Served, key_of(kept));
        writes.delete(Column::Served, input_key(kept));
        entry::remove(writes, kept);
    }

    fn respond(&mut self, kept: &mut Prediction, response: Response) {
        kept.respond(response);
        self.grow(kept, kept.answer.len() + 12 * kept.probabilities.len());
    }
}

fn input_key(kept: &Prediction) -> Vec<u8> {
    key(INPUT, &[&kept.at_ms.to_be_bytes(), kept.request_id.as_bytes()])
}

/// The packed input tensors of a prediction, if they are stored for it or for its window.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn input(store: &dyn Read, kept: &Prediction) -> Result<Option<Vec<u8>>, StoreError> {
    match store.get(Column::Served, &input_key(kept))? {
        Some(input) if !input.is_empty() => Ok(Some(input)),
        _ => entry::input(store, &kept.request_id),
    }
}

/// The models whose traffic servers have recorded.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn models(store: &dyn Read) -> Result<Vec<ServedModel>, StoreError> {
    MODELS.all(store)
}

/// Stores what a server recorded, and deletes what is beyond the limits.
pub(crate) fn record(ctx: &mut Context<'_>, recorded: Recorded, mut windows: Windows<'_>) -> CommandResult {
    let (keeping, before) = (ctx.shared.policy.keeping, Totals::read(&ctx.view)?);
    let mut totals = before.clone();
    totals.dropped += recorded.dropped;
    let mut models: BTreeMap<RecordId, ServedModel> = BTreeMap::new();
    for model in recorded.models.into_iter().filter(|_| keeping.inputs_max > 0) {
        let mut writes = Batch::new();
        if MODELS.get(&ctx.view, model.id.as_bytes())?.as_ref() != Some(&model) {
            MODELS.put(&mut writes, model.id.as_bytes(), &model);
        }
        ctx.persist(writes);
        models.insert(model.id, model);
    }
    let mut responses: BTreeMap<ServedId, Response> = BTreeMap::new();
    for response in recorded.responses {
        responses.entry(response.id).or_insert(response);
    }
    let most = DELETED_AT_ONCE + recorded.samples.len();
    for sample in recorded.samples {
        let Some(model) = models.get(&sample.model) else {
            continue;
        };
        if let Some(first) = read::<Prediction>(&ctx.view, &key(TRAFFIC, &[sample.id.as_bytes()]))? {
            // A retry after a failure only supplies the response.
            totals.duplicates += u64::from(first.at_ms != sample.at_ms && !first.is_unanswered);
            continue;
        }
        let response = responses.remove(&sample.id);
        let writes = add(&ctx.view, (sample, model, response), &mut totals, &mut windows)?;
        ctx.persist(writes);
    }
    for (id, response) in responses {
        if let Some(mut kept) = prediction(&ctx.view, &id)?.filter(|kept| kept.is_unanswered) {
            let mut writes = Batch::new();
            totals.respond(&mut kept, response);
            put(&mut writes, &kept);
            ctx.persist(writes);
        }
    }
    let limits = (ctx.now.saturating_sub(keeping.age_ms_max), keeping.bytes_max);
    let count = delete_oldest(ctx, &mut totals, limits, (most, true))?;
    if totals != before {
        totals.persist(ctx);
    }
    Ok(Ok(Reply::Forgotten {
        count: count as u64,
        has_more: count == most,
    }))
}

fn add(
    store: &dyn Read,
    (sample, model, response): (Sample, &ServedModel, Option<Response>),
    totals: &mut Totals,
    windows: &mut Windows<'_>,
) -> Result<Batch, StoreError> {
    let texts = sample.request.len() + sample.slice.as_ref().map_or(0, String::len);
    let bytes = (OVERHEAD_BYTES + texts + sample.input.len()) as u64;
    let mut kept = Prediction {
        outlying: sample.outlying,
        rate: Rate::from_ppm(sample.rate_ppm).unwrap_or(Rate::ALL),
        slice: sample.slice,
        person: sample.person,
        origin: Some(Origin {
            id: sample.request,
            row: sample.row,
            rows: sample.rows,
            bytes,
        }),
        ..Prediction::unanswered(sample.id, model, sample.at_ms)
    };
    totals.bytes += bytes;
    let mut writes = Batch::new();
    windows.admit(
        store,
        &mut writes,
        (&mut kept, model),
        (sample.draw, &sample.input),
    )?;
    if let Some(response) = response {
        totals.respond(&mut kept, response);
    }
    put(&mut writes, &kept);
    let at = input_key(&kept);
    if at < totals.oldest {
        totals.oldest.clone_from(&at);
    }
    writes.put(Column::Served, at, sample.input);
    Ok(writes)
}

/// Deletes some of the traffic from before a time. Returns how much, and whether there may be more.
pub(super) fn forget(ctx: &mut Context<'_>, before_ms: u64) -> Result<(u64, bool), StoreError> {
    let mut totals = Totals::read(&ctx.view)?;
    let count = delete_oldest(ctx, &mut totals, (before_ms, u64::MAX), (DELETED_AT_ONCE, false))?;
    totals.persist(ctx);
    Ok((count as u64, count == DELETED_AT_ONCE))
}

/// Deletes up to `most` of the oldest requests, as long as they are from before a time or exceed a size. With `spares_windows`, a
/// request stays in its window, so that other traffic never changes a report.
fn delete_oldest(
    ctx: &mut Context<'_>,
    totals: &mut Totals,
    (before_ms, bytes_max): (u64, u64),
    (most, spares_windows): (usize, bool),
) -> Result<usize, StoreError> {
    let mut count = 0;
    while count < most {
        // Usually nothing is due, and one input is enough to see that.
        let limit = if count == 0 {
            1
        } else {
            READ_AT_ONCE.min(most - count)
        };
        let oldest = ctx.view.scan(Column::Served, &[INPUT], &totals.oldest, limit)?;
        if oldest.is_empty() {
            break;
        }
        for (at, _) in oldest {
            let at_ms = at.get(1..9).and_then(|bytes| bytes.try_into().ok());
            let is_young = at_ms.map_or(0, u64::from_be_bytes) >= before_ms;
            if is_young && totals.bytes <= bytes_max {
                return Ok(count);
            }
            let id = at.get(9..).unwrap_or_default();
            let mut writes = Batch::new();
            match read::<Prediction>(&ctx.view, &key(TRAFFIC, &[id]))? {
                Some(mut kept)
                    if spares_windows
                        && kept
                            .enters
                            .as_ref()
                            .is_some_and(|entry| entry.closes_at_ms > ctx.now) =>
                {
                    let bytes = kept
                        .origin
                        .as_mut()
                        .map_or(0, |origin| std::mem::take(&mut origin.bytes));
                    totals.bytes = totals.bytes.saturating_sub(bytes);
                    put(&mut writes, &kept);
                }
                Some(kept) => totals.remove(&mut writes, &kept),
                None => {}
            }
            totals.displaced += u64::from(is_young);
            totals.oldest = [at.as_slice(), &[0]].concat();
            writes.delete(Column::Served, at);
            ctx.persist(writes);
            count += 1;
        }
    }
    Ok(count)
}
