//! The exact sums of this node's reports, from which its owner's scores are read. They never leave the node, and no backup has them.
//!
//! Layout in `Column::Served`, whose files an erasure rewrites: `S` ‖ batch → their origin, `V` ‖ batch → the sums. Earlier releases
//! read neither.

use fieldmark_api::boards::Estimate;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::machine::{Batch, Column, Read, StoreError};
use serde::{Deserialize, Serialize};

use crate::kernel::context::Context;
use crate::kernel::table::Table;

const ORIGINS: Table<Origin> = Table::new(Column::Served, b"S");
const SUMS: Table<Vec<u64>> = Table::new(Column::Served, b"V");

/// What decides when the sums of a report are deleted, and the scores that are deleted with them.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Origin {
    pub(crate) task: RecordId,
    pub(crate) window: u64,
    /// `None` for recorded traffic.
    pub(crate) dataset: Option<String>,
    /// The retention period starts here, because the result may not exist sooner.
    pub(crate) closes_at_ms: u64,
    /// A regressor's scores without clipping, by slice and then by model.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) unclipped: Vec<Vec<Option<Estimate>>>,
}

impl Origin {
    fn batch(&self) -> BatchId {
        BatchId {
            task: self.task,
            window: self.window,
        }
    }
}

pub(crate) fn put(writes: &mut Batch, origin: &Origin, sums: &[u64]) {
    ORIGINS.put(writes, &origin.batch().key(), origin);
    SUMS.put(writes, &origin.batch().key(), &sums.to_vec());
}

pub(crate) fn origins(store: &dyn Read) -> Result<Vec<Origin>, StoreError> {
    ORIGINS.all(store)
}

pub(crate) fn origin(store: &dyn Read, batch: BatchId) -> Result<Option<Origin>, StoreError> {
    ORIGINS.get(store, &batch.key())
}

pub(crate) fn sums(store: &dyn Read, batch: BatchId) -> Result<Option<Vec<u64>>, StoreError> {
    SUMS.get(store, &batch.key())
}

pub(crate) fn delete(writes: &mut Batch, batch: BatchId) {
    ORIGINS.delete(writes, &batch.key());
    SUMS.delete(writes, &batch.key());
}

pub(crate) fn erase(ctx: &mut Context<'_>, is_erased: impl Fn(&Origin) -> bool) -> Result<(), StoreError> {
    for origin in origins(&ctx.view)?.into_iter().filter(is_erased) {
        ctx.write(|writes| delete(writes, origin.batch()));
    }
    Ok(())
}

/// One request cannot be taken out of a sum, so every erasure of traffic deletes all of its sums.
pub(crate) fn erase_traffic(ctx: &mut Context<'_>) -> Result<(), StoreError> {
    erase(ctx, |origin| origin.dataset.is_none())
}
