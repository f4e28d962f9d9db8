//! Converts the traffic of releases up to 0.2.0, which is JSON under `j` ‖ id, in steps that each survive a kill.

use fieldmark_protocol::machine::{Column, Read, StoreError};

use super::entry::{self, Windows};
use super::traffic::{self, Traffic, Usage};
use super::{COUNTS, decode, read, write};
use crate::kernel::context::{CommandResult, Context};
use crate::kernel::output::Reply;

pub(super) const OLD_TRAFFIC: u8 = b'j';
/// The key at which the next step continues; empty when there is none.
const PROGRESS: [u8; 2] = [COUNTS, b'm'];
/// The most predictions of one step, and the bytes of inputs after which it ends.
const STEP: (usize, usize) = (4_096, 32 << 20);

/// Whether the store may hold traffic in the old layout.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn is_due(store: &dyn Read) -> Result<bool, StoreError> {
    Ok(store
        .get(Column::Served, &PROGRESS)?
        .is_none_or(|value| value != b"[]"))
}

pub(super) fn step(ctx: &mut Context<'_>, windows: &Windows<'_>) -> CommandResult {
    let (from, mut traffic) = (read::<Vec<u8>>(&ctx.view, &PROGRESS)?, Traffic::read(&ctx.view)?);
    if from.is_none() {
        entry::migrate(ctx)?;
        let old: Usage = read(&ctx.view, &[COUNTS, OLD_TRAFFIC])?.unwrap_or_default();
        traffic.usage.dropped += old.dropped;
        traffic.usage.duplicates += old.duplicates;
        traffic.usage.displaced += old.displaced;
        traffic.usage.unmatched += old.unmatched;
        ctx.write(|writes| writes.delete(Column::Served, [COUNTS, OLD_TRAFFIC]));
    }
    let (mut next, mut bytes) = (Vec::new(), 0);
    for (at, value) in ctx
        .view
        .scan(Column::Served, &[OLD_TRAFFIC], &from.unwrap_or_default(), STEP.0)?
    {
        let kept = decode(&at, &value)?;
        let input = traffic::input(&ctx.view, &kept)?.unwrap_or_default();
        bytes += input.len();
        ctx.write(|writes| {
            writes.delete(Column::Served, at.as_slice());
            writes.delete(Column::Served, traffic::input_key(&kept));
        });
        windows.exclude(ctx, &kept)?;
        traffic.insert(ctx, kept, input)?;
        next = at;
        if bytes > STEP.1 {
            break;
        }
    }
    ctx.write(|writes| write(writes, PROGRESS.to_vec(), &next));
    traffic.save(ctx)?;
    Ok(Ok(Reply::Forgotten {
        count: 0,
        has_more: !next.is_empty(),
    }))
}
