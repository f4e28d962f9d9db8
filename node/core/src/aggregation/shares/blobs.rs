//! The share blobs that a node has, and the aggregators that it found to withhold theirs.
//!
//! Both are in `Column::Downloads`: `s` ‖ hash → the share, which is never evicted, and `x` ‖ task ‖ identity → nothing.
//! A blob is verified whenever it is read. A corrupt one is set aside like any other value, and then fetched again.

use fieldmark_ledger::batch::{self as ledger_batch, BatchView};
use fieldmark_ledger::tasks::TaskView;
use fieldmark_protocol::aggregation::{FIELD_BYTES, Share, ShareBlob};
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::machine::{Batch, Column, Read, StoreError};
use fieldmark_protocol::task::{Aggregator, Task};
use fieldmark_protocol::wire::rpc_response;
use fieldmark_protocol::{PublicKey, RecordId, wire};

use crate::kernel::context::Context;
use crate::kernel::output::InboundId;
use crate::kernel::rpc::RefusalCode;

const BLOB: u8 = b's';
const WITHHELD: u8 = b'x';

fn blob_key(hash: &ContentHash) -> Vec<u8> {
    [&[BLOB][..], hash.as_bytes()].concat()
}

fn withheld_key(task: &RecordId, aggregator: &PublicKey) -> Vec<u8> {
    [&[WITHHELD][..], task.as_bytes(), aggregator.as_bytes()].concat()
}

/// Whether a key of `Column::Downloads` is that of a share.
pub(crate) fn is_blob_key(key: &[u8]) -> bool {
    key.first() == Some(&BLOB)
}

/// Bytes of each share of a round whose shares are in blobs; `None` for any other task.
pub(super) fn share_size(task: &Task) -> Option<usize> {
    let round = task.round().filter(|_| task.has_share_blobs())?;
    usize::try_from(round.length).ok()?.checked_mul(FIELD_BYTES)
}

/// The blob of a share, if the task has shares in blobs and this one has the task's length.
pub(crate) fn valid_blob(task: &Task, share: &Share) -> Option<ShareBlob> {
    share.blob().filter(|blob| Some(blob.size) == share_size(task))
}

fn by_hash(store: &dyn Read, hash: &ContentHash) -> Result<Option<Vec<u8>>, StoreError> {
    let key = blob_key(hash);
    match store.get(Column::Downloads, &key)? {
        Some(bytes) if ContentHash::of(&bytes) != *hash => Err(StoreError::damaged(
            Column::Downloads,
            &key,
            "the share does not match its hash",
        )),
        found => Ok(found),
    }
}

/// The bytes of a blob, if this node has them.
pub(crate) fn load(store: &dyn Read, blob: &ShareBlob) -> Result<Option<Vec<u8>>, StoreError> {
    Ok(by_hash(store, &blob.hash)?.filter(|bytes| bytes.len() == blob.size))
}

/// Stores a blob whose record is signed. From then on, any peer can fetch it.
pub(crate) fn store(ctx: &mut Context<'_>, blob: &ShareBlob, bytes: Vec<u8>) {
    ctx.put(Column::Downloads, blob_key(&blob.hash), bytes);
}

/// Responds to a peer's request for a blob.
pub(crate) fn serve(
    ctx: &mut Context<'_>,
    inbound: InboundId,
    request: &wire::FetchShare,
) -> Result<(), StoreError> {
    let Ok(hash) = ContentHash::from_slice(&request.hash) else {
        ctx.refuse(inbound, RefusalCode::Rejected, "invalid hash");
        return Ok(());
    };
    let share = by_hash(&ctx.view, &hash)?.unwrap_or_default();
    ctx.respond(inbound, rpc_response::Body::Share(wire::ShareBytes { share }));
    Ok(())
}

/// A signed share whose blob is not on this node.
#[derive(Debug, Clone, Copy)]
pub(super) struct Absent {
    pub(super) seat: usize,
    pub(super) signer: Aggregator,
    pub(super) blob: ShareBlob,
}

/// The valid shares of a round whose blobs are not on this node, in committee order.
pub(super) fn absent(store: &dyn Read, task: &Task, view: &BatchView) -> Result<Vec<Absent>, StoreError> {
    let mut found = Vec::new();
    for (seat, published) in view.seats.iter().enumerate() {
        if let Some(record) = &published.share
            && let Some(blob) = valid_blob(task, &record.value.share)
            && load(store, &blob)?.is_none()
        {
            let signer = published.aggregator;
            found.push(Absent { seat, signer, blob });
        }
    }
    Ok(found)
}

/// The identities of the aggregators whose signed share of a round is not on this node, whether or not it was requested.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn missing(store: &dyn Read, task: &TaskView) -> Result<Vec<PublicKey>, StoreError> {
    if !task.task.has_share_blobs() {
        return Ok(Vec::new());
    }
    let view = ledger_batch::batch(store, task.batch())?;
    let found = absent(store, &task.task, &view)?;
    Ok(found.iter().map(|share| share.signer.identity).collect())
}

/// The identities of the aggregators whose signed share this node requested in vain until after the round was due.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn withheld(store: &dyn Read, task: &TaskView) -> Result<Vec<PublicKey>, StoreError> {
    let mut found = Vec::new();
    for aggregator in &task.task.committee {
        if is_withheld(store, &task.id, &aggregator.identity)? {
            found.push(aggregator.identity);
        }
    }
    Ok(found)
}

/// Whether blobs of a round are missing although none is known to be withheld. The author must not repeat such a round
/// yet: its node may merely have been offline, and a repetition costs every participant privacy budget.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn is_awaited(store: &dyn Read, task: &TaskView) -> Result<bool, StoreError> {
    Ok(withheld(store, task)?.is_empty() && !missing(store, task)?.is_empty())
}

pub(super) fn is_withheld(store: &dyn Read, task: &RecordId, by: &PublicKey) -> Result<bool, StoreError> {
    Ok(store.get(Column::Downloads, &withheld_key(task, by))?.is_some())
}

pub(super) fn set_withheld(ctx: &mut Context<'_>, task: &RecordId, by: &PublicKey, is_withheld: bool) {
    let (mut writes, key) = (Batch::new(), withheld_key(task, by));
    if is_withheld {
        writes.put(Column::Downloads, key, []);
    } else {
        writes.delete(Column::Downloads, key);
    }
    ctx.persist(writes);
}
