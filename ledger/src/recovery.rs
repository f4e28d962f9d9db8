//! Repairs the ledger's columns after a value in them could not be read.
//!
//! A record is asked of others again, as is the proof of a fork. Everything else follows from what stands beside it:
//! a place in a log from its neighbours, the end of a log from its places, an index from its record. So the node goes
//! on where it was, and never signs a second record for one place.

use fieldmark_protocol::machine::{Batch, Column, Damage, Read, StoreError};
use fieldmark_protocol::{PublicKey, Record, RecordId, wire};
use prost::Message;

use crate::index::{self, Index};
use crate::log::{self, RECORDS_PER_LOG_MAX, chain_key};

/// The writes that take the value out and make again what can be made; `None` for a column that is not the ledger's.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn repair(store: &dyn Read, damage: &Damage) -> Result<Option<Batch>, StoreError> {
    let key = damage.key.as_slice();
    let mut writes = Batch::new();
    writes.delete(damage.column, key);
    match damage.column {
        Column::Records => {}
        Column::Logs => {
            if let Some(id) = place(store, key)? {
                writes.put(Column::Logs, key, id.to_vec());
            }
        }
        Column::Heads => {
            if let Some(head) = head(store, key)? {
                writes.put(Column::Heads, key, head.encode_to_vec());
            }
        }
        // Without the index entry, too, the proof counts as missing and is fetched.
        Column::Forks => writes.delete(Column::Views, Index::Fork.key(&[key])),
        Column::Views => {
            let id = key.get(key.len().saturating_sub(32)..).unwrap_or_default();
            if let Some(record) = RecordId::from_slice(id)
                .ok()
                .and_then(|id| held(store, &id).transpose())
            {
                index::put(&mut writes, &record?);
            }
        }
        _ => return Ok(None),
    }
    Ok(Some(writes))
}

/// A held record; none where it cannot be read either.
fn held(store: &dyn Read, id: &RecordId) -> Result<Option<Record>, StoreError> {
    let bytes = store.get(Column::Records, id.as_bytes())?;
    Ok(bytes.and_then(|bytes| Record::decode_stored(&bytes).ok()))
}

/// The id at a place of a log's chain; none where it cannot be read.
fn id_at(store: &dyn Read, log: &PublicKey, seq: u64) -> Result<Option<RecordId>, StoreError> {
    let id = store.get(Column::Logs, &chain_key(log, seq))?;
    Ok(id.and_then(|id| RecordId::from_slice(&id).ok()))
}

/// The id that belongs to a place: the next record names it, or it is the chain's end.
fn place(store: &dyn Read, key: &[u8]) -> Result<Option<RecordId>, StoreError> {
    let Some((log, seq)) = key.split_at_checked(32) else {
        return Ok(None);
    };
    let (Ok(log), Ok(seq)) = (PublicKey::from_slice(log), <[u8; 8]>::try_from(seq)) else {
        return Ok(None);
    };
    let seq = u64::from_be_bytes(seq);
    if let Some(next) = id_at(store, &log, seq.saturating_add(1))? {
        return Ok(held(store, &next)?.and_then(|record| record.header().prev));
    }
    let chain = log::chain(store, &log)?;
    Ok(chain
        .filter(|chain| chain.next == seq.saturating_add(1))
        .map(|chain| chain.head))
}

/// The end of a log, from its places.
fn head(store: &dyn Read, log: &[u8]) -> Result<Option<wire::Head>, StoreError> {
    let Ok(log) = PublicKey::from_slice(log) else {
        return Ok(None);
    };
    // Places are without gaps, so the last one is found by halving.
    let (mut next, mut beyond) = (0, RECORDS_PER_LOG_MAX);
    while next < beyond {
        let middle = next + (beyond - next) / 2;
        if store.get(Column::Logs, &chain_key(&log, middle))?.is_some() {
            next = middle + 1;
        } else {
            beyond = middle;
        }
    }
    let Some(head) = next
        .checked_sub(1)
        .map(|last| id_at(store, &log, last))
        .transpose()?
    else {
        return Ok(None);
    };
    let mut author = None;
    for hit in index::all(store, Index::AuthorLogs, &[])? {
        if hit.part(33)? == log {
            author = Some(hit.part(1)?);
        }
    }
    Ok(head.zip(author).map(|(head, author)| wire::Head {
        author: author.to_vec(),
        log: log.to_vec(),
        next,
        head: head.to_vec(),
        standing: Vec::new(),
    }))
}
