//! How long the predictions of `fieldmark infer` are kept: the newest, within the owner's limits, and those that enter a feedback window
//! until it closes.

use fieldmark_protocol::machine::{Batch, Column, Read, StoreError};
use fieldmark_results::traffic::ServedOutput;
use serde::{Deserialize, Serialize};

use super::{COUNTS, Keeping, PLACE, PREDICTION, Prediction, decode, key, read, traffic, write};
use crate::kernel::context::{CommandResult, Context};
use crate::kernel::output::Reply;

/// Most predictions kept besides those that wait for their window. The oldest go first.
pub const PREDICTIONS_MAX: u64 = 1_000_000;
/// Predictions looked at in one step, so that no step takes long.
const LOOKED_AT_ONCE: usize = 1_024;

/// Markers behind [`COUNTS`]: where inputs and whole predictions are looked for next.
const INPUTS: u8 = b'o';
const WHOLE: u8 = b'w';

/// How many predictions are kept.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Counts {
    pub(super) all: u64,
    pub(super) with_input: u64,
}

impl Counts {
    pub(super) fn read(store: &dyn Read) -> Result<Self, StoreError> {
        Ok(read(store, &[COUNTS])?.unwrap_or_default())
    }

    pub(super) fn write(&self, writes: &mut Batch) {
        write(writes, vec![COUNTS], self);
    }

    pub(super) fn remove(&mut self, writes: &mut Batch, at: Vec<u8>, kept: &Prediction) {
        self.all = self.all.saturating_sub(1);
        self.with_input = self.with_input.saturating_sub(u64::from(kept.input.is_some()));
        writes.delete(Column::Served, at);
        writes.delete(Column::Served, key(PLACE, &[kept.request_id.as_bytes()]));
    }
}

/// Drops the oldest inputs beyond the owner's limit, and the oldest predictions beyond [`PREDICTIONS_MAX`], some at a
/// time.
pub(super) fn prune(ctx: &mut Context<'_>, mut counts: Counts, keeping: &Keeping) -> Result<(), StoreError> {
    let (now, inputs) = (
        ctx.confirmed_now(),
        counts.with_input.saturating_sub(keeping.inputs_max),
    );
    let whole = counts.all.saturating_sub(PREDICTIONS_MAX);
    let waits = |kept: &Prediction| kept.enters.as_ref().is_some_and(|entry| entry.closes_at_ms > now);
    look(ctx, INPUTS, inputs, |writes, at, mut kept| {
        // Free text is as large as its input and may repeat it, so both go together.
        if (kept.is_free_text || kept.output == ServedOutput::Structured) && !waits(&kept) {
            counts.remove(writes, at, &kept);
            return kept.input.is_some();
        }
        if kept.input.take().is_none() {
            return false;
        }
        counts.with_input = counts.with_input.saturating_sub(1);
        write(writes, at, &kept);
        true
    })?;
    look(ctx, WHOLE, whole, |writes, at, kept| {
        let waits = waits(&kept);
        if !waits {
            counts.remove(writes, at, &kept);
        }
        !waits
    })?;
    ctx.write(|writes| counts.write(writes));
    Ok(())
}

/// Goes on through the predictions, the oldest first, until `surplus` of them gave something up.
fn look(
    ctx: &mut Context<'_>,
    marker: u8,
    mut surplus: u64,
    mut give_up: impl FnMut(&mut Batch, Vec<u8>, Prediction) -> bool,
) -> Result<(), StoreError> {
    if surplus == 0 {
        return Ok(());
    }
    let from = read::<Vec<u8>>(&ctx.view, &[COUNTS, marker])?.unwrap_or_else(|| vec![PREDICTION]);
    let entries = ctx
        .view
        .scan(Column::Served, &[PREDICTION], &from, LOOKED_AT_ONCE)?;
    let is_end = entries.len() < LOOKED_AT_ONCE;
    let (mut writes, mut next) = (Batch::new(), from);
    for (at, value) in entries {
        if surplus == 0 {
            break;
        }
        let kept = decode(&at, &value)?;
        next.clone_from(&at);
        surplus -= u64::from(give_up(&mut writes, at, kept));
    }
    if is_end && surplus > 0 {
        // What is left lies before: it was served by a clock that was behind, or was passed over.
        next = vec![PREDICTION];
    }
    write(&mut writes, vec![COUNTS, marker], &next);
    ctx.persist(writes);
    Ok(())
}

/// Looks from the oldest prediction on again: some that were passed over may go now.
pub(super) fn look_again(writes: &mut Batch) {
    writes.delete(Column::Served, [COUNTS, WHOLE]);
}

/// Forgets what was served before a time. It may take several calls.
pub(crate) fn forget(ctx: &mut Context<'_>, before_ms: u64) -> CommandResult {
    let mut counts = Counts::read(&ctx.view)?;
    let (mut writes, mut forgotten) = (Batch::new(), 0);
    let oldest = ctx
        .view
        .scan(Column::Served, &[PREDICTION], &[], LOOKED_AT_ONCE)?;
    for (at, value) in oldest {
        let kept = decode(&at, &value)?;
        if kept.at_ms >= before_ms {
            break;
        }
        counts.remove(&mut writes, at, &kept);
        forgotten += 1;
    }
    counts.write(&mut writes);
    ctx.persist(writes);
    let (traffic, has_more) = match forgotten == LOOKED_AT_ONCE as u64 {
        true => (0, true),
        false => traffic::eviction::forget(ctx, before_ms)?,
    };
    Ok(Ok(Reply::Forgotten {
        count: forgotten + traffic,
        has_more,
    }))
}
