//! The store of served and logged traffic. Storing is idempotent, so a spool file or a log can be read again.
//!
//! Every change goes through [`Traffic`], which keeps the index of feedback, the totals and the sizes consistent. No report to a series
//! reads this store, because what it holds depends on the sizes of other requests ([`eviction`]).
//!
//! Layout in `Column::Served`, with numbers in 8 bytes, big endian: `h` ‖ request ‖ row ‖ the rest of the id → prediction;
//! `g` ‖ model ‖ id → a copy, if it has feedback; `y` ‖ time of storing in ms ‖ id → input; `q` ‖ that time in seconds ‖ serial number → ids;
//! `L` ‖ model → its id, while it has only been logged.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry as Slot;

use fieldmark_protocol::machine::{Batch, Column, Read, StoreError};
use fieldmark_protocol::{RecordId, ServedId};
use fieldmark_results::traffic::ServedModel;
use serde::{Deserialize, Serialize};

use super::sources::SUPERSEDED;
use super::totals::{HOUR_MS, TOTALS, Totals};
use super::{COUNTS, MODELS, Prediction, entry, key, packed, place, read, write};
use crate::kernel::context::Context;

mod arrival;
pub(super) mod eviction;
pub(super) mod latest;

pub(super) use arrival::record;

pub(super) const TRAFFIC: u8 = b'h';
pub(super) const WITH_FEEDBACK: u8 = b'g';
const INPUT: u8 = b'y';
const QUEUE: u8 = b'q';
/// The most bytes of ids under one key of the queue; less than the size from which a value gets a file of its own.
const QUEUED_BYTES_MAX: usize = 60 * 16;
/// What the key of an input takes.
const INPUT_KEY_BYTES: u64 = 32;

/// The size of the stored traffic, and what could not be stored.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Usage {
    /// The number of stored predictions.
    pub count: u64,
    /// The bytes that count towards the disk limit.
    pub bytes: u64,
    /// Samples that servers dropped, because their spool was full.
    pub dropped: u64,
    /// Requests that repeated the id and input of an answered one.
    pub duplicates: u64,
    /// Requests that the disk limit deleted before their age limit.
    pub displaced: u64,
    /// Inputs that it deleted.
    pub displaced_inputs: u64,
    /// Queued labels and ratings that were rejected, or whose request had not arrived.
    pub unmatched: u64,
    /// Predictions that no series took, because their id had been offered to one before.
    pub recurring: u64,
    /// Predictions that no series took, because they name no person.
    pub without_person: u64,
    /// Predictions that no series took, because they name a person and their series is not in the node's population.
    pub outside_population: u64,
    /// Predictions that an early label may have been meant for, although another with their id took it.
    pub ambiguous: u64,
    /// The part of `bytes` that has a label or a rating.
    feedback_bytes: u64,
    /// The last serial number of the queue.
    serial: u64,
    /// For each [`eviction::Tier`], a key below which it has nothing to evict.
    cursors: [Vec<u8>; 3],
}

impl Usage {
    /// As it is stored.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails or is damaged.
    pub fn read(store: &dyn Read) -> Result<Self, StoreError> {
        Ok(read(store, &[COUNTS, TRAFFIC])?.unwrap_or_default())
    }

    fn count(&mut self, kept: &Prediction, change: i64) {
        let bytes = change * kept.bytes().cast_signed();
        self.count = self.count.saturating_add_signed(change);
        self.bytes = self.bytes.saturating_add_signed(bytes);
        self.feedback_bytes =
            (self.feedback_bytes).saturating_add_signed(bytes * i64::from(kept.has_feedback()));
    }

    /// Moves the cursors of a new key's table back to it.
    fn rewind(&mut self, key: &[u8]) {
        for cursor in &mut self.cursors {
            if cursor.first() == key.first() && key < cursor.as_slice() {
                *cursor = key.to_vec();
            }
        }
    }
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

/// The models whose traffic has been recorded or logged. One whose classes were corrected comes last, and only while it has requests.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn models(store: &dyn Read) -> Result<Vec<ServedModel>, StoreError> {
    let superseded = SUPERSEDED.all(store)?;
    let mut models = MODELS.all(store)?;
    for model in Vec::from_iter(models.extract_if(.., |model| superseded.contains(&model.id))) {
        let hours = TOTALS.key(model.id.as_bytes());
        if !store.scan(Column::Served, &hours, &hours, 1)?.is_empty() {
            models.push(model);
        }
    }
    Ok(models)
}

pub(super) fn stored(store: &dyn Read, id: &ServedId) -> Result<Option<Prediction>, StoreError> {
    let at = traffic_key(id);
    let value = store.get(Column::Served, &at)?;
    value
        .map(|value| packed::decode(&at, id.as_bytes(), &value))
        .transpose()
}

/// Up to `limit` predictions of a request, or of one of its rows.
pub(super) fn starting_with(
    store: &dyn Read,
    prefix: &[u8],
    limit: usize,
) -> Result<Vec<Prediction>, StoreError> {
    let prefix = key(TRAFFIC, &[prefix]);
    let found = store.scan(Column::Served, &prefix, &prefix, limit)?;
    found.iter().map(|(at, value)| decode(at, value)).collect()
}

/// Decodes an entry under [`TRAFFIC`].
pub(super) fn decode(at: &[u8], value: &[u8]) -> Result<Prediction, StoreError> {
    let mut id: [u8; 16] = at.last_chunk().copied().unwrap_or_default();
    id[10..].rotate_left(2);
    packed::decode(at, &id, value)
}

/// The row comes before the model, so that the predictions of a row are adjacent.
fn traffic_key(id: &ServedId) -> [u8; 17] {
    let mut at = [TRAFFIC; 17];
    at[1..].copy_from_slice(id.as_bytes());
    at[11..].rotate_right(2);
    at
}

pub(super) fn input_key(kept: &Prediction) -> Vec<u8> {
    key(
        INPUT,
        &[&kept.stored_at_ms().to_be_bytes(), kept.request_id.as_bytes()],
    )
}

/// The changes of one command. They are complete after [`Self::save`].
pub(super) struct Traffic {
    pub(super) usage: Usage,
    hours: BTreeMap<(u64, RecordId), Totals>,
    /// The times and ids of new predictions, by the second of their storing.
    queue: BTreeMap<u64, Vec<(u64, ServedId)>>,
}

impl Traffic {
    pub(super) fn read(store: &dyn Read) -> Result<Self, StoreError> {
        Ok(Self {
            usage: Usage::read(store)?,
            hours: BTreeMap::new(),
            queue: BTreeMap::new(),
        })
    }

    pub(super) fn save(&mut self, ctx: &mut Context<'_>) -> Result<(), StoreError> {
        let mut writes = Batch::new();
        for ((hour_ms, model), totals) in std::mem::take(&mut self.hours) {
            match totals.all.requests {
                0 => TOTALS.delete(&mut writes, &hour_id(hour_ms, &model)),
                _ => TOTALS.put(&mut writes, &hour_id(hour_ms, &model), &totals),
            }
        }
        for (second, mut new) in std::mem::take(&mut self.queue) {
            new.sort_by_key(|(at_ms, _)| *at_ms);
            let ids = Vec::from_iter(new.iter().map(|(_, id)| *id.as_bytes())).into_flattened();
            for ids in ids.chunks(QUEUED_BYTES_MAX) {
                self.usage.serial += 1;
                let at = key(QUEUE, &[&second.to_be_bytes(), &self.usage.serial.to_be_bytes()]);
                self.usage.rewind(&at);
                writes.put(Column::Served, at, ids);
            }
        }
        if self.usage != Usage::read(&ctx.view)? {
            write(&mut writes, vec![COUNTS, TRAFFIC], &self.usage);
        }
        ctx.persist(writes);
        Ok(())
    }

    /// Stores an input. The caller stores its prediction.
    fn with_input(&mut self, ctx: &mut Context<'_>, mut kept: Prediction, input: Vec<u8>) -> Prediction {
        if let Some(origin) = kept.origin.as_mut().filter(|_| !input.is_empty()) {
            origin.input_bytes = INPUT_KEY_BYTES + input.len() as u64;
            let at = input_key(&kept);
            self.usage.rewind(&at);
            ctx.put(Column::Served, at, input);
        }
        kept
    }

    /// Stores a new prediction.
    pub(super) fn insert(
        &mut self,
        ctx: &mut Context<'_>,
        kept: Prediction,
        input: Vec<u8>,
    ) -> Result<(), StoreError> {
        let kept = self.with_input(ctx, kept, input);
        let hour = self.hour(&ctx.view, &kept)?;
        hour.count(&kept, 1);
        hour.arrive(&kept);
        (self.queue.entry(kept.stored_at_ms() / 1_000).or_default()).push((kept.at_ms, kept.request_id));
        self.put(ctx, &kept);
        Ok(())
    }

    /// Stores a change of a prediction, also of one of `infer`.
    pub(super) fn update(
        &mut self,
        ctx: &mut Context<'_>,
        old: &Prediction,
        new: &Prediction,
    ) -> Result<(), StoreError> {
        if old == new {
            return Ok(());
        }
        if new.origin.is_none() {
            ctx.write(|writes| write(writes, place(new.at_ms, &new.request_id), new));
            return Ok(());
        }
        if !old.has_response_of(new) || old.provenance() != new.provenance() {
            let hour = self.hour(&ctx.view, new)?;
            hour.count(new, 1);
            hour.count(old, -1);
        }
        if old.has_feedback() && !new.has_feedback() {
            ctx.write(|writes| writes.delete(Column::Served, feedback_key(old)));
        }
        self.usage.count(old, -1);
        self.put(ctx, new);
        Ok(())
    }

    /// Deletes a prediction, also from the totals.
    pub(super) fn erase(&mut self, ctx: &mut Context<'_>, kept: &Prediction) -> Result<(), StoreError> {
        self.hour(&ctx.view, kept)?.count(kept, -1);
        self.delete(ctx, kept);
        Ok(())
    }

    fn put(&mut self, ctx: &mut Context<'_>, kept: &Prediction) {
        let value = packed::encode(kept);
        if kept.has_feedback() {
            ctx.put(Column::Served, feedback_key(kept), value.clone());
        }
        ctx.put(Column::Served, traffic_key(&kept.request_id), value);
        self.usage.count(kept, 1);
    }

    fn delete(&mut self, ctx: &mut Context<'_>, kept: &Prediction) {
        let keys = [
            Some(traffic_key(&kept.request_id).to_vec()),
            kept.has_feedback().then(|| feedback_key(kept)),
            (kept.input_bytes() > 0).then(|| input_key(kept)),
        ];
        ctx.write(|writes| {
            keys.into_iter()
                .flatten()
                .for_each(|at| writes.delete(Column::Served, at))
        });
        self.usage.count(kept, -1);
    }

    fn hour(&mut self, store: &dyn Read, kept: &Prediction) -> Result<&mut Totals, StoreError> {
        let hour_ms = kept.at_ms - kept.at_ms % HOUR_MS;
        Ok(match self.hours.entry((hour_ms, kept.release)) {
            Slot::Occupied(known) => known.into_mut(),
            Slot::Vacant(new) => new.insert(
                TOTALS
                    .get(store, &hour_id(hour_ms, &kept.release))?
                    .unwrap_or_default(),
            ),
        })
    }
}

fn hour_id(hour_ms: u64, model: &RecordId) -> Vec<u8> {
    [model.as_bytes().as_slice(), &hour_ms.to_be_bytes()].concat()
}

fn feedback_key(kept: &Prediction) -> Vec<u8> {
    key(
        WITH_FEEDBACK,
        &[kept.release.as_bytes(), kept.request_id.as_bytes()],
    )
}
