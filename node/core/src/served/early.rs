//! Labels and ratings that arrive before their prediction. They wait for it as long as traffic is kept.
//!
//! Layout in `Column::Served`, after the tag of an [`Early`]: nothing → its size; `r` ‖ request ‖ row → [`Waiting`];
//! `t` ‖ time in ms (8 bytes, big endian) ‖ request ‖ row → nothing.

use fieldmark_protocol::machine::{Batch, Column, Read, StoreError};
use fieldmark_results::traffic::{Feedback, request_row};
use serde::{Deserialize, Serialize};

use super::labels::Classes;
use super::traffic::eviction::AT_ONCE;
use super::{Prediction, key, read, refitted, time_in, write};
use crate::kernel::context::Context;

/// The most items that wait for one row. The oldest is dropped.
const ITEMS_MAX: usize = 256;
/// The size beyond which the oldest feedback for the store is dropped.
const BYTES_MAX: u64 = 256 << 20;
/// How long after its feedback a prediction may have been made, unless the feedback states its time. A later one has only the same id.
const LEAD_MS_MAX: u64 = 24 * 3_600_000;

/// Who waits. Windows and request pools have their own copies, without a size limit: whether the store knows a request depends on other requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum Early {
    Store = b'l',
    Windows = b'o',
    Pool = b'E',
}

const ALL: [Early; 3] = [Early::Store, Early::Windows, Early::Pool];

/// The feedback on one row.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Waiting {
    since_ms: u64,
    items: Vec<Feedback>,
    /// The time of the prediction that took a label which stated none.
    claimed_at_ms: Option<u64>,
}

impl Waiting {
    fn bytes(&self) -> u64 {
        let text = |text: &Option<String>| text.as_ref().map_or(0, String::len);
        let bytes = |item: &Feedback| (100 + item.id.len() + text(&item.label) + text(&item.comment)) as u64;
        self.items.iter().map(bytes).sum()
    }
}

/// About how much feedback waits.
pub(super) fn bytes(store: &dyn Read, table: Early) -> Result<u64, StoreError> {
    Ok(read(store, &[table as u8])?.unwrap_or(0))
}

/// Keeps an item. Sending it again changes nothing but its time.
pub(super) fn keep(
    ctx: &mut Context<'_>,
    table: Early,
    row: &[u8],
    item: &Feedback,
) -> Result<(), StoreError> {
    let (mut items, mut item) = (take(ctx, table, row)?.items, item.clone());
    if let Some(same) = items.iter().position(|old| {
        *old == Feedback {
            at_ms: old.at_ms,
            ..item.clone()
        }
    }) {
        item.at_ms = item.at_ms.max(items.remove(same).at_ms);
    }
    for old in items
        .iter_mut()
        .filter(|old| item.withdraws_rating && old.at_ms <= item.at_ms)
    {
        old.comment = None;
    }
    items.drain(..items.len().saturating_sub(ITEMS_MAX - 1));
    items.push(item);
    put(
        ctx,
        table,
        row,
        &Waiting {
            since_ms: ctx.now,
            claimed_at_ms: None,
            items,
        },
    )
}

/// Gives a new prediction the feedback that waited for it. It stays for the predictions of other models. Returns whether a label
/// that another prediction took may have been meant for this one.
pub(super) fn claim(
    ctx: &mut Context<'_>,
    table: Early,
    kept: &mut Prediction,
    classes: &mut Classes,
) -> Result<bool, StoreError> {
    let row = request_row(&kept.request_id);
    let mut waiting = take(ctx, table, &row)?;
    let is_ambiguous =
        kept.at_ms <= waiting.since_ms && waiting.claimed_at_ms.is_some_and(|at_ms| at_ms != kept.at_ms);
    let mut left = Vec::new();
    for mut item in waiting.items {
        let is_in_time = (item.predicted_at_ms)
            .map_or(kept.at_ms <= item.at_ms.saturating_add(LEAD_MS_MAX), |at_ms| {
                at_ms == kept.at_ms
            });
        if is_in_time && classes.attach(&ctx.view, kept, &item)? {
            if item.label.is_none() {
                continue;
            } else if item.predicted_at_ms.is_none() {
                waiting.claimed_at_ms = Some(kept.at_ms);
            }
            // It must not reach a later prediction with the same id, nor a rating another model.
            (item.predicted_at_ms, item.satisfaction, item.comment) = (Some(kept.at_ms), None, None);
        }
        left.push(item);
    }
    if table != Early::Store && classes.refitted(&ctx.view, kept.release)?.is_some() {
        refitted::conceal(kept);
    }
    waiting.items = left;
    put(ctx, table, &row, &waiting).map(|()| is_ambiguous)
}

/// Deletes the feedback on a request, and returns whether there was any.
pub(super) fn erase(ctx: &mut Context<'_>, prefix: &[u8]) -> Result<bool, StoreError> {
    let mut is_found = false;
    for table in ALL {
        for (at, _) in ctx
            .view
            .scan_all(Column::Served, &key(table as u8, &[b"r", prefix]))?
        {
            is_found |= !take(ctx, table, at.get(2..).unwrap_or_default())?
                .items
                .is_empty();
        }
    }
    Ok(is_found)
}

/// Deletes some of the feedback that arrived before a time or exceeds the size limit, and returns for how many rows.
pub(super) fn expire(ctx: &mut Context<'_>, before_ms: u64) -> Result<usize, StoreError> {
    let mut count = 0;
    for table in ALL {
        for (at, _) in ctx
            .view
            .scan(Column::Served, &[table as u8, b't'], &[], AT_ONCE)?
        {
            let is_full = table == Early::Store && bytes(&ctx.view, table)? > BYTES_MAX;
            if time_in(at.get(1..).unwrap_or_default()) >= before_ms && !is_full {
                break;
            }
            take(ctx, table, at.get(10..).unwrap_or_default())?;
            ctx.write(|writes| writes.delete(Column::Served, at));
            count += 1;
        }
    }
    Ok(count)
}

/// Removes what waits for a row, and returns it unless it has expired.
fn take(ctx: &mut Context<'_>, table: Early, row: &[u8]) -> Result<Waiting, StoreError> {
    let (tag, at) = (table as u8, key(table as u8, &[b"r", row]));
    let Some(waiting) = read::<Waiting>(&ctx.view, &at)? else {
        return Ok(Waiting::default());
    };
    let mut writes = Batch::new();
    writes.delete(Column::Served, at);
    writes.delete(
        Column::Served,
        key(tag, &[b"t", &waiting.since_ms.to_be_bytes(), row]),
    );
    write(
        &mut writes,
        vec![tag],
        &bytes(&ctx.view, table)?.saturating_sub(waiting.bytes()),
    );
    ctx.persist(writes);
    let has_expired =
        ctx.confirmed_now().saturating_sub(waiting.since_ms) > ctx.shared.policy.keeping.age_ms_max;
    Ok(if has_expired { Waiting::default() } else { waiting })
}

fn put(ctx: &mut Context<'_>, table: Early, row: &[u8], waiting: &Waiting) -> Result<(), StoreError> {
    if !waiting.items.is_empty() && ctx.shared.policy.keeping.inputs_max > 0 {
        let (tag, mut writes) = (table as u8, Batch::new());
        write(&mut writes, key(tag, &[b"r", row]), waiting);
        writes.put(
            Column::Served,
            key(tag, &[b"t", &waiting.since_ms.to_be_bytes(), row]),
            [],
        );
        write(
            &mut writes,
            vec![tag],
            &(bytes(&ctx.view, table)? + waiting.bytes()),
        );
        ctx.persist(writes);
    }
    Ok(())
}
