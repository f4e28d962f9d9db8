//! When this node first saw each identity, by its own clock. Unlike the time in a record, a stranger cannot choose it.
//!
//! `Column::Meta` keeps `seen/` ‖ identity → seniority ‖ time, and `seen-count` → the last seniority; big-endian `u64` each.
//! Seniority orders identities even if the clock jumps. It is 0 for those that an earlier version of Fieldmark already knew.

use fieldmark_ledger::identity;
use fieldmark_protocol::PublicKey;
use fieldmark_protocol::machine::{Batch, Column, Read, StoreError};

use crate::kernel::context::Context;

const PREFIX: &[u8] = b"seen/";
const COUNT: &[u8] = b"seen-count";

/// The arrival of an identity's first record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FirstSeen {
    /// Position in the order of arrival.
    pub seniority: u64,
    /// Unix milliseconds.
    pub at_ms: u64,
}

fn key(identity: &PublicKey) -> Vec<u8> {
    [PREFIX, identity.as_bytes()].concat()
}

fn number(bytes: &[u8]) -> Option<u64> {
    Some(u64::from_be_bytes(bytes.try_into().ok()?))
}

/// When this node first saw an identity; `None` if it has not, or the value is corrupt.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn of(store: &dyn Read, identity: &PublicKey) -> Result<Option<FirstSeen>, StoreError> {
    let decode = |value: Vec<u8>| {
        let (seniority, at_ms) = value.split_at_checked(8)?;
        Some(FirstSeen {
            seniority: number(seniority)?,
            at_ms: number(at_ms)?,
        })
    };
    Ok(store.get(Column::Meta, &key(identity))?.and_then(decode))
}

fn put(batch: &mut Batch, identity: &PublicKey, seniority: u64, at_ms: u64) {
    let value = [seniority.to_be_bytes(), at_ms.to_be_bytes()].concat();
    batch.put(Column::Meta, key(identity), value);
}

/// The writes for the arrival of a record of this identity; empty unless it is the first.
pub(super) fn arrival(store: &dyn Read, identity: &PublicKey, now_ms: u64) -> Result<Batch, StoreError> {
    let mut batch = Batch::new();
    if of(store, identity)?.is_none() {
        let last = match store.get(Column::Meta, COUNT)?.as_deref().and_then(number) {
            Some(last) => last,
            None => store.scan_all(Column::Meta, PREFIX)?.len() as u64,
        };
        let seniority = last.saturating_add(1);
        put(&mut batch, identity, seniority, now_ms);
        batch.put(Column::Meta, COUNT, seniority.to_be_bytes());
    }
    Ok(batch)
}

/// The writes for the identities in a store from before arrivals were recorded.
pub(super) fn migration(store: &dyn Read, now_ms: u64) -> Result<Batch, StoreError> {
    let mut batch = Batch::new();
    if store.scan(Column::Meta, PREFIX, PREFIX, 1)?.is_empty() {
        for known in identity::identities(store)? {
            put(&mut batch, &known, 0, now_ms);
        }
    }
    Ok(batch)
}

pub(crate) fn start(ctx: &mut Context<'_>) -> Result<(), StoreError> {
    ctx.persist(migration(&ctx.view, ctx.now)?);
    Ok(())
}

pub(crate) fn stored(ctx: &mut Context<'_>, author: &PublicKey) -> Result<(), StoreError> {
    ctx.persist(arrival(&ctx.view, author, ctx.now)?);
    Ok(())
}
