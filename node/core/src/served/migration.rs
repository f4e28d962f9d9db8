//! Converts the traffic of releases up to 0.2.0, which is JSON under `j` ‖ id, in steps that each survive a kill.
//!
//! Requests that 0.2.0 stored after a rollback are converted too. They enter no window, because one may have reported them already.

use fieldmark_protocol::machine::{Column, Read, StoreError};

use super::entry::{self, Windows};
use super::traffic::{self, Traffic, Usage};
use super::{COUNTS, decode, key, read, write};
use crate::kernel::context::{CommandResult, Context};
use crate::kernel::output::Reply;

pub(super) const OLD_TRAFFIC: u8 = b'j';
/// The copy of an input that release 0.2.0 keeps for a window.
const WINDOW_INPUT: u8 = b'x';
/// The key at which the next step continues; empty when there is none.
const PROGRESS: [u8; 2] = [COUNTS, b'm'];
/// The most predictions of one step, and the bytes of inputs after which it ends.
const STEP: (usize, usize) = (4_096, 32 << 20);

/// Whether the store may hold traffic in the old layout.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn is_due(store: &dyn Read) -> Result<bool, StoreError> {
    let progress = store.get(Column::Served, &PROGRESS)?;
    Ok(progress.is_none_or(|value| value != b"[]")
        || !store
            .scan(Column::Served, &[OLD_TRAFFIC], &[OLD_TRAFFIC], 1)?
            .is_empty())
}

pub(super) fn step(ctx: &mut Context<'_>, windows: &Windows<'_>) -> CommandResult {
    let (from, mut traffic) = (read::<Vec<u8>>(&ctx.view, &PROGRESS)?, Traffic::read(&ctx.view)?);
    let is_rollback = from.as_ref().is_some_and(Vec::is_empty);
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
        // During a rollback, a request may have been stored a second time.
        let twin = traffic::stored(&ctx.view, &kept.request_id)?;
        ctx.write(|writes| {
            writes.delete(Column::Served, at.as_slice());
            if twin.as_ref().map(traffic::input_key) != Some(traffic::input_key(&kept)) {
                writes.delete(Column::Served, traffic::input_key(&kept));
            }
            if is_rollback && twin.is_none() && kept.enters.is_some() {
                writes.delete(Column::Served, key(WINDOW_INPUT, &[kept.request_id.as_bytes()]));
            }
        });
        windows.exclude(ctx, &kept)?;
        if twin.is_none() {
            traffic.insert(ctx, kept, input)?;
        }
        next = at;
        if bytes > STEP.1 {
            break;
        }
    }
    if !is_rollback {
        ctx.write(|writes| write(writes, PROGRESS.to_vec(), &next));
    }
    traffic.save(ctx)?;
    Ok(Ok(Reply::Forgotten {
        count: 0,
        has_more: !next.is_empty(),
    }))
}
