//! Deletes traffic beyond the owner's age and disk limits. Labels are scarce, so what has feedback goes last.

use fieldmark_protocol::ServedId;
use fieldmark_protocol::machine::{Column, Read, StoreError};

use super::{INPUT, QUEUE, TRAFFIC, Traffic, decode, stored};
use crate::kernel::context::{CommandResult, Context};
use crate::kernel::output::Reply;
use crate::privacy::own_sums;
use crate::served::request_pool::storage as pools;
use crate::served::totals::{HOUR_MS, TOTALS, hour_in};
use crate::served::{COUNTS, early, entry, read, sources, time_in, write};

/// Requests looked at in one step, beyond those that it added, so that no step takes long.
pub(in crate::served) const AT_ONCE: usize = 4_096;
/// Entries read at once: an input can have megabytes.
const READ_AT_ONCE: usize = 16;
/// Where an unfinished [`forget`] continues.
const FORGETTING: [u8; 2] = [COUNTS, b'f'];

/// What is evicted, oldest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Tier {
    /// The inputs of predictions without feedback.
    Inputs,
    /// Those predictions.
    Unlabelled,
    /// Any prediction.
    Any,
}

impl Traffic {
    /// Applies the limits, and saves all changes. Returns how many requests it looked at; it stops at about `most`.
    pub(super) fn evict(&mut self, ctx: &mut Context<'_>, most: usize) -> Result<usize, StoreError> {
        self.save(ctx)?;
        let keeping = ctx.shared.policy.keeping;
        let before_s = ctx.confirmed_now().saturating_sub(keeping.age_ms_max) / 1_000;
        let is_full = |traffic: &Self, _| traffic.usage.bytes > keeping.bytes_max;
        // New requests need room to wait for their labels.
        let is_crowded = |traffic: &Self, second| {
            is_full(traffic, second) && traffic.usage.feedback_bytes > keeping.bytes_max / 4 * 3
        };
        let mut left = most;
        self.sweep(ctx, Tier::Any, &mut left, |_, second| second < before_s)?;
        let count = self.usage.count;
        if is_full(self, 0) {
            self.sweep(ctx, Tier::Any, &mut left, is_crowded)?;
            for tier in [Tier::Inputs, Tier::Unlabelled, Tier::Any] {
                self.sweep(ctx, tier, &mut left, is_full)?;
            }
        }
        self.usage.displaced += count - self.usage.count;
        self.save(ctx)?;
        Ok(most - left)
    }

    /// Evicts from a tier while `is_due` holds for the time in its oldest key.
    fn sweep(
        &mut self,
        ctx: &mut Context<'_>,
        tier: Tier,
        left: &mut usize,
        is_due: impl Fn(&Self, u64) -> bool,
    ) -> Result<(), StoreError> {
        let (table, mut limit) = ([if tier == Tier::Inputs { INPUT } else { QUEUE }], 1);
        while *left > 0 {
            // Usually nothing is due, and one entry is enough to see that.
            let oldest = ctx.view.scan(Column::Served, &table, self.cursor(tier), limit)?;
            if oldest.is_empty() {
                break;
            }
            for (at, value) in oldest {
                if !is_due(self, time_in(&at)) {
                    return Ok(());
                }
                *left = left.saturating_sub(if tier == Tier::Inputs { 1 } else { value.len() / 16 });
                if tier == Tier::Inputs {
                    self.evict_input(ctx, &at)?;
                } else if !self.evict_queued(ctx, tier, (&at, &value), &is_due)? {
                    return Ok(());
                }
                *self.cursor(tier) = [at.as_slice(), &[0]].concat();
            }
            limit = READ_AT_ONCE;
        }
        Ok(())
    }

    fn cursor(&mut self, tier: Tier) -> &mut Vec<u8> {
        let [inputs, unlabelled, any] = &mut self.usage.cursors;
        match tier {
            Tier::Inputs => inputs,
            Tier::Unlabelled => unlabelled,
            Tier::Any => any,
        }
    }

    fn evict_input(&mut self, ctx: &mut Context<'_>, at: &[u8]) -> Result<(), StoreError> {
        let id = ServedId::new(at.last_chunk().copied().unwrap_or_default());
        if let Some(old) = stored(&ctx.view, &id)? {
            if old.has_feedback() {
                return Ok(());
            }
            let mut new = old.clone();
            new.origin.iter_mut().for_each(|origin| origin.input_bytes = 0);
            self.update(ctx, &old, &new)?;
            self.usage.displaced_inputs += 1;
        }
        ctx.write(|writes| writes.delete(Column::Served, at));
        Ok(())
    }

    /// Evicts from one entry of the queue, and returns whether it reached its end.
    fn evict_queued(
        &mut self,
        ctx: &mut Context<'_>,
        tier: Tier,
        (at, ids): (&[u8], &[u8]),
        is_due: impl Fn(&Self, u64) -> bool,
    ) -> Result<bool, StoreError> {
        let (second, mut spared, mut is_complete) = (time_in(at), Vec::<u8>::new(), true);
        for id in ids.as_chunks::<16>().0 {
            is_complete &= is_due(self, second);
            if !is_complete {
                spared.extend(id);
                continue;
            }
            // An erased prediction may have been stored again since.
            match stored(&ctx.view, &ServedId::new(*id))?.filter(|kept| kept.stored_at_ms() / 1_000 == second)
            {
                Some(kept) if tier == Tier::Unlabelled && kept.has_feedback() => spared.extend(id),
                Some(kept) => {
                    // A correct prediction has a label that is a class.
                    let model = match kept.correct() {
                        Some(false) => crate::served::model(&ctx.view, &kept.release).ok().flatten(),
                        _ => None,
                    };
                    let classes = model.map(|model| model.labels).unwrap_or_default();
                    self.hour(&ctx.view, &kept)?.evict(&kept, &classes);
                    self.delete(ctx, &kept);
                }
                None => {}
            }
        }
        match spared.is_empty() {
            true => ctx.write(|writes| writes.delete(Column::Served, at)),
            false => ctx.put(Column::Served, at, spared),
        }
        Ok(is_complete)
    }
}

/// Deletes some of the traffic and of the early feedback that is beyond the limits.
pub(in crate::served) fn expire(ctx: &mut Context<'_>) -> CommandResult {
    let before_ms = ctx
        .confirmed_now()
        .saturating_sub(ctx.shared.policy.keeping.age_ms_max);
    own_sums::erase(ctx, |origin| origin.closes_at_ms < before_ms)?;
    let count =
        Traffic::read(&ctx.view)?.evict(ctx, AT_ONCE)? + early::expire(ctx, before_ms)? + pools::expire(ctx)?;
    Ok(Ok(Reply::Forgotten {
        count: count as u64,
        has_more: count >= AT_ONCE,
    }))
}

/// Erases some of the traffic from before a time, with its totals and its copies in pools. Returns how many predictions, and
/// whether there may be more.
pub(in crate::served) fn forget(ctx: &mut Context<'_>, before_ms: u64) -> Result<(u64, bool), StoreError> {
    let tables = [
        vec![pools::ENTRY],
        vec![TRAFFIC],
        TOTALS.key(&[]),
        vec![entry::CLOSES],
    ];
    let resumed = read::<(u64, Vec<u8>)>(&ctx.view, &FORGETTING)?.filter(|(time, _)| *time == before_ms);
    let from = resumed.map(|(_, from)| from).unwrap_or_default();
    let (mut traffic, mut count) = (Traffic::read(&ctx.view)?, 0);
    for table in tables.iter().filter(|table| table.first() >= from.first()) {
        let page = ctx.view.scan(Column::Served, table, &from, AT_ONCE)?;
        for (at, value) in &page {
            match table.as_slice() {
                [TRAFFIC] => {
                    let kept = decode(at, value)?;
                    if kept.at_ms < before_ms {
                        traffic.erase(ctx, &kept)?;
                        count += 1;
                    }
                }
                [pools::ENTRY] => pools::forget(ctx, (at, value), before_ms)?,
                [entry::CLOSES] => entry::forget(ctx, (at, value), before_ms)?,
                _ => {
                    let last_ms = TOTALS.decode(at, value)?.span_ms.map(|(_, last)| last);
                    if last_ms.unwrap_or(hour_in(at).saturating_add(HOUR_MS)) < before_ms {
                        ctx.write(|writes| writes.delete(Column::Served, at.as_slice()));
                    }
                }
            }
        }
        traffic.save(ctx)?;
        if let Some((last, _)) = page.get(AT_ONCE - 1) {
            ctx.write(|writes| write(writes, FORGETTING.to_vec(), &(before_ms, last)));
            return Ok((count, true));
        }
    }
    let has_more = early::expire(ctx, before_ms)? >= AT_ONCE;
    if !has_more {
        if before_ms == u64::MAX {
            pools::reset_levels(ctx)?;
        }
        sources::prune(ctx)?;
        ctx.write(|writes| writes.delete(Column::Served, FORGETTING));
    }
    Ok((count, has_more))
}
