//! Whether this node may sign: not after a restore until its logs are complete, and not with a revoked key.

use fieldmark_ledger::effect::Effects;
use fieldmark_ledger::{identity, log};
use fieldmark_protocol::machine::{Batch, Column, Read, StoreError};
use fieldmark_protocol::{PublicKey, Record};
use fieldmark_results::{CommandError, Remedy};

use crate::kernel::context::Context;
use crate::kernel::mark::Mark;
use crate::kernel::table::Table;

/// The mark in `Column::Meta`: how many records of the identity's log there are at least.
pub(crate) const MARK: &[u8] = b"put-back";
/// Beside it: how many records of the node's log there are at least.
pub(crate) const NODE_RECORDS: Table<u64> = Table::new(Column::Meta, b"put-back-node");
/// Why nothing is signed while the mark stands.
pub(crate) const WAITING: &str = "this data directory was restored or has lost data, and its node has not yet recovered its previously signed records \
    from other nodes";
/// Why a node with a revoked key signs nothing.
pub(crate) const REVOKED: &str =
    "this node's key was revoked by its identity, so the node can no longer sign";

/// Marks a data folder as put back: its identity had signed at least `records` records.
pub fn put_back(writes: &mut Batch, records: u64) {
    writes.put(Column::Meta, MARK, records.to_be_bytes());
}

/// Removes the mark, once nothing that this node signed is missing here.
pub fn nothing_missing(writes: &mut Batch) {
    writes.delete(Column::Meta, MARK);
    NODE_RECORDS.delete(writes, &[]);
}

/// How many records of the identity's log are waited for at least; `None` when nothing is.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn awaited(store: &dyn Read) -> Result<Option<u64>, StoreError> {
    let mark = store.get(Column::Meta, MARK)?;
    // A mark that cannot be read is one all the same: without it the log would fork.
    Ok(mark.map(|mark| <[u8; 8]>::try_from(mark.as_slice()).map_or(0, u64::from_be_bytes)))
}

/// Records held in the chain of a log.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn length(store: &dyn Read, log: &PublicKey) -> Result<u64, StoreError> {
    Ok(log::last(store, log)?.map_or(0, |(seq, _)| seq.saturating_add(1)))
}

/// Looks at a record that a peer sent and that was not held. If this node signed it, its store is older than it was.
pub(crate) fn received(ctx: &mut Context<'_>, record: &Record) -> Result<(), StoreError> {
    let header = record.header();
    if !ctx.shared.policy.guards || header.author != ctx.identity() || awaited(&ctx.view)?.is_some() {
        return Ok(());
    }
    // An earlier record was held once, and has been set aside as unreadable.
    let [identity_records, node_records] = Mark::read(&ctx.view)?.unwrap_or_default().records;
    let own = ctx.node_key();
    // Every node of an identity writes to the identity's log.
    let is_only_node = identity::nodes_of(&ctx.view, &header.author)?
        .iter()
        .all(|node| node.certificate.node_key == own);
    if header.log == own && header.seq >= node_records
        || header.log == header.author && header.seq >= identity_records && is_only_node
    {
        ctx.shared.guard.found_lost(header.created_at_ms);
    }
    Ok(())
}

/// Why this node may not sign now, if it may not.
pub(crate) fn silence(ctx: &Context<'_>) -> Result<Option<CommandError>, StoreError> {
    if ctx.shared.guard.lost_at_ms.is_some() || awaited(&ctx.view)?.is_some() {
        return Ok(Some(
            CommandError::new("refused", WAITING).with(Remedy::RecoverLog),
        ));
    }
    let revoked = is_revoked(&ctx.view, &ctx.identity(), &ctx.node_key())?;
    Ok(revoked.then(|| CommandError::new("refused", REVOKED).with(Remedy::RestoreIdentity)))
}

/// Whether an identity has certified a node and revoked it since.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn is_revoked(store: &dyn Read, identity: &PublicKey, node: &PublicKey) -> Result<bool, StoreError> {
    let effects = Effects::new(store);
    let fork = log::fork(store, node)?.unwrap_or(u64::MAX);
    Ok(effects.certified(identity, node)? && effects.end(identity, node)? < fork)
}
