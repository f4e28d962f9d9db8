//! The entries of request pools, their size, and their deletion.
//!
//! An entry that has expired, or is below its pool's level, is absent for every reader and writer. When it is deleted depends on other
//! requests, and must decide nothing.
//!
//! Layout in `Column::Served`, where an entry's id is request ‖ row ‖ pool: `R` ‖ id → entry; `I` ‖ id → input; `B` ‖ pool → [`Load`];
//! `T` ‖ time of storing ‖ time of the request ‖ id → nothing; `cP` → where the search for entries below their level continues.

use fieldmark_api::traffic_rate::TrafficRate;
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::machine::{Batch, Column, Read, StoreError};
use fieldmark_results::traffic::request_row;
use prost::Message;

use crate::kernel::context::Context;
use crate::served::traffic::eviction::AT_ONCE;
use crate::served::{COUNTS, Prediction, key, packed, time_in, view};

pub(in crate::served) const ENTRY: u8 = b'R';
const INPUT: u8 = b'I';
const BY_TIME: u8 = b'T';
const LOAD: u8 = b'B';
const SWEEP: [u8; 2] = [COUNTS, b'P'];
/// The length of a key of [`BY_TIME`] without its id.
const TIMES_BYTES: usize = 17;
/// What an entry takes besides its input and a logged response.
const ENTRY_BYTES: u64 = 128;

/// A hash of a pool's name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::served) struct PoolId([u8; 8]);

impl PoolId {
    pub(super) fn of(name: &str) -> Self {
        let hash = ContentHash::of(name.as_bytes());
        Self(hash.as_bytes().first_chunk().copied().unwrap_or_default())
    }

    fn key(self) -> Vec<u8> {
        key(LOAD, &[&self.0])
    }
}

/// How full a pool is.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Load {
    /// The pool has every request with at least this level. Only forgetting all requests lowers it.
    #[prost(uint32, tag = "1")]
    pub(super) level: u32,
    /// The size of the stored entries of each level.
    #[prost(uint64, repeated, tag = "2")]
    bytes: Vec<u64>,
}

impl Load {
    pub(super) fn read(store: &dyn Read, pool: PoolId) -> Result<Self, StoreError> {
        let at = pool.key();
        Self::parse(&at, &store.get(Column::Served, &at)?.unwrap_or_default())
    }

    fn parse(at: &[u8], value: &[u8]) -> Result<Self, StoreError> {
        Self::decode(value).map_err(|error| StoreError::damaged(Column::Served, at, error))
    }

    fn change(&mut self, level: u32, change: impl FnOnce(u64) -> u64) {
        let level = level.min(u64::BITS) as usize;
        self.bytes.resize(self.bytes.len().max(level + 1), 0);
        if let Some(bytes) = self.bytes.get_mut(level) {
            *bytes = change(*bytes);
        }
    }

    fn present_bytes(&self) -> u64 {
        self.bytes.iter().skip(self.level as usize).sum()
    }
}

/// A pool's copy of a request.
#[derive(Debug)]
pub(in crate::served) struct Pooled {
    pub(super) pool: PoolId,
    pub(in crate::served) request: Prediction,
    /// The draw that samples it for windows.
    pub(in crate::served) draw: u64,
    /// The number of leading zeros of its draw for pools.
    pub(super) level: u32,
    /// What it counts towards the capacity. [`Self::insert`] sets it.
    pub(super) bytes: u64,
    /// When its id was used again. Labels from then on are for that prediction.
    pub(super) reused_at_ms: Option<u64>,
    /// Whether its input was left out.
    pub(in crate::served) is_too_large: bool,
}

#[derive(Clone, PartialEq, Message)]
struct StoredEntry {
    /// An id and a packed prediction.
    #[prost(bytes = "vec", tag = "1")]
    prediction: Vec<u8>,
    #[prost(fixed64, tag = "2")]
    draw: u64,
    #[prost(uint32, tag = "3")]
    level: u32,
    #[prost(uint64, tag = "4")]
    bytes: u64,
    #[prost(uint64, optional, tag = "5")]
    reused_at_ms: Option<u64>,
    #[prost(bool, tag = "6")]
    is_too_large: bool,
}

impl Pooled {
    /// The entry of a row, even if it is absent.
    pub(super) fn read(store: &dyn Read, row: &[u8], pool: PoolId) -> Result<Option<Self>, StoreError> {
        Self::at(store, &key(ENTRY, &[row, &pool.0]))
    }

    /// The entry for a key that [`by_time`] returned.
    pub(in crate::served) fn indexed(store: &dyn Read, index: &[u8]) -> Result<Option<Self>, StoreError> {
        Self::at(
            store,
            &key(ENTRY, &[index.get(TIMES_BYTES..).unwrap_or_default()]),
        )
    }

    fn at(store: &dyn Read, at: &[u8]) -> Result<Option<Self>, StoreError> {
        let value = store.get(Column::Served, at)?;
        value.map(|value| Self::decode(at, &value)).transpose()
    }

    fn decode(at: &[u8], value: &[u8]) -> Result<Self, StoreError> {
        let stored =
            StoredEntry::decode(value).map_err(|error| StoreError::damaged(Column::Served, at, error))?;
        let (id, prediction) = stored.prediction.split_at_checked(16).unwrap_or_default();
        Ok(Self {
            pool: PoolId(at.last_chunk().copied().unwrap_or_default()),
            request: packed::decode(at, id, prediction)?,
            draw: stored.draw,
            level: stored.level,
            bytes: stored.bytes,
            reused_at_ms: stored.reused_at_ms,
            is_too_large: stored.is_too_large,
        })
    }

    fn encode(&self) -> Vec<u8> {
        let id = self.request.request_id.as_bytes().as_slice();
        let stored = StoredEntry {
            prediction: [id, packed::encode(&self.request).as_slice()].concat(),
            draw: self.draw,
            level: self.level,
            bytes: self.bytes,
            reused_at_ms: self.reused_at_ms,
            is_too_large: self.is_too_large,
        };
        stored.encode_to_vec()
    }

    /// Whether a reader at this rate gets it.
    pub(in crate::served) fn is_drawn(&self, rate: TrafficRate) -> bool {
        self.level >= u32::from(rate.halvings())
    }

    /// Empty if it has none.
    pub(in crate::served) fn input(&self, store: &dyn Read) -> Result<Vec<u8>, StoreError> {
        Ok(store.get(Column::Served, &self.key(INPUT))?.unwrap_or_default())
    }

    /// Stores a new entry, and raises its pool's level until the pool fits.
    pub(super) fn insert(mut self, ctx: &mut Context<'_>, input: &[u8]) -> Result<(), StoreError> {
        let response = self.request.answer.len() + 4 * self.request.probabilities.len();
        self.bytes = ENTRY_BYTES + (input.len() + response) as u64;
        let (mut load, mut writes) = (Load::read(&ctx.view, self.pool)?, Batch::new());
        load.change(self.level, |bytes| bytes.saturating_add(self.bytes));
        while load.present_bytes() > ctx.shared.policy.keeping.bytes_max / 2 {
            load.level += 1;
            writes.put(Column::Served, SWEEP, [ENTRY]);
        }
        writes.put(Column::Served, self.pool.key(), load.encode_to_vec());
        writes.put(Column::Served, self.key(ENTRY), self.encode());
        writes.put(Column::Served, self.index_key(), []);
        if !input.is_empty() {
            writes.put(Column::Served, self.key(INPUT), input);
        }
        ctx.persist(writes);
        Ok(())
    }

    /// Stores a change that leaves its times and its size as they are.
    pub(super) fn update(&self, ctx: &mut Context<'_>) {
        ctx.put(Column::Served, self.key(ENTRY), self.encode());
    }

    pub(super) fn delete(&self, ctx: &mut Context<'_>) -> Result<(), StoreError> {
        let (mut load, mut writes) = (Load::read(&ctx.view, self.pool)?, Batch::new());
        load.change(self.level, |bytes| bytes.saturating_sub(self.bytes));
        writes.put(Column::Served, self.pool.key(), load.encode_to_vec());
        for at in [self.key(ENTRY), self.key(INPUT), self.index_key()] {
            writes.delete(Column::Served, at);
        }
        ctx.persist(writes);
        Ok(())
    }

    fn is_below_level(&self, store: &dyn Read) -> Result<bool, StoreError> {
        Ok(self.level < Load::read(store, self.pool)?.level)
    }

    fn key(&self, tag: u8) -> Vec<u8> {
        key(tag, &[&request_row(&self.request.request_id), &self.pool.0])
    }

    fn index_key(&self) -> Vec<u8> {
        let [stored, made] = [self.request.stored_at_ms(), self.request.at_ms].map(u64::to_be_bytes);
        let row = request_row(&self.request.request_id);
        key(BY_TIME, &[&stored, &made, &row, &self.pool.0])
    }
}

/// Entries that were stored before this time have expired.
pub(in crate::served) fn expired_before_ms(ctx: &Context<'_>) -> u64 {
    let age_ms_max = ctx.shared.policy.keeping.age_ms_max;
    ctx.confirmed_now().saturating_sub(age_ms_max)
}

/// Visits the entries of a pool, including absent ones.
pub(super) fn each(
    store: &dyn Read,
    pool: PoolId,
    mut visit: impl FnMut(Pooled) -> Result<(), StoreError>,
) -> Result<(), StoreError> {
    view::scan(store, &[ENTRY], |at, value| match at.ends_with(&pool.0) {
        true => visit(Pooled::decode(at, value)?),
        false => Ok(()),
    })
}

/// The entries of a request or a row in all pools, including absent ones.
pub(super) fn starting_with(store: &dyn Read, prefix: &[u8]) -> Result<Vec<Pooled>, StoreError> {
    let found = store.scan_all(Column::Served, &key(ENTRY, &[prefix]))?;
    found
        .iter()
        .map(|(at, value)| Pooled::decode(at, value))
        .collect()
}

/// The same without absent ones.
pub(super) fn present(store: &dyn Read, prefix: &[u8], after_ms: u64) -> Result<Vec<Pooled>, StoreError> {
    let mut found = Vec::new();
    for pooled in starting_with(store, prefix)? {
        if pooled.request.stored_at_ms() >= after_ms && !pooled.is_below_level(store)? {
            found.push(pooled);
        }
    }
    Ok(found)
}

/// Keys of the index of all pools, oldest first: those from `from` on whose entries were not stored before `after_ms`.
pub(in crate::served) fn by_time(
    store: &dyn Read,
    after_ms: u64,
    from: &[u8],
    limit: usize,
) -> Result<Vec<Vec<u8>>, StoreError> {
    let first = key(BY_TIME, &[&after_ms.to_be_bytes()]);
    let page = store.scan(Column::Served, &[BY_TIME], from.max(first.as_slice()), limit)?;
    Ok(page.into_iter().map(|(at, _)| at).collect())
}

/// Deletes some of the absent entries, and returns how many it looked at.
pub(in crate::served) fn expire(ctx: &mut Context<'_>) -> Result<usize, StoreError> {
    let before_ms = expired_before_ms(ctx);
    let mut oldest = by_time(&ctx.view, 0, &[], AT_ONCE)?;
    oldest.retain(|index| time_in(index) < before_ms);
    for index in &oldest {
        match Pooled::indexed(&ctx.view, index)?.filter(|pooled| pooled.index_key() == *index) {
            Some(pooled) => pooled.delete(ctx)?,
            None => ctx.write(|writes| writes.delete(Column::Served, index.as_slice())),
        }
    }
    Ok(oldest.len() + sweep(ctx, AT_ONCE)?)
}

/// Looks at up to `most` entries, deletes those below their pool's level, and returns how many it looked at.
pub(in crate::served) fn sweep(ctx: &mut Context<'_>, most: usize) -> Result<usize, StoreError> {
    let Some(from) = ctx.view.get(Column::Served, &SWEEP)? else {
        return Ok(0);
    };
    let page = ctx.view.scan(Column::Served, &[ENTRY], &from, most)?;
    for (at, value) in &page {
        let pooled = Pooled::decode(at, value)?;
        if pooled.is_below_level(&ctx.view)? {
            pooled.delete(ctx)?;
        }
    }
    match page.last().filter(|_| page.len() == most) {
        Some((last, _)) => ctx.put(Column::Served, SWEEP, [last.as_slice(), &[0]].concat()),
        None => ctx.write(|writes| writes.delete(Column::Served, SWEEP)),
    }
    Ok(page.len())
}

/// Erases an entry if its request is from before a time.
pub(in crate::served) fn forget(
    ctx: &mut Context<'_>,
    (at, value): (&[u8], &[u8]),
    before_ms: u64,
) -> Result<(), StoreError> {
    let pooled = Pooled::decode(at, value)?;
    if pooled.request.at_ms < before_ms {
        pooled.delete(ctx)?;
    }
    Ok(())
}

/// Makes all pools take every request again, after the owner has erased all requests.
pub(in crate::served) fn reset_levels(ctx: &mut Context<'_>) -> Result<(), StoreError> {
    for (at, value) in ctx.view.scan_all(Column::Served, &[LOAD])? {
        let load = Load {
            level: 0,
            ..Load::parse(&at, &value)?
        };
        ctx.put(Column::Served, at, load.encode_to_vec());
    }
    Ok(())
}
