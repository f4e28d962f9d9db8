//! Offers the requests of the [request pools](crate::served::request_pool) to a series that has just been joined.
//!
//! They pass the same marks and places as new requests, oldest first, and before any other command changes a pool or a window. A step
//! commits its marks with its cursor, so a kill only repeats that step.
//!
//! Layout in `Column::Served`: `cO` ‖ dataset → [`Cursor`]; `cF` → the time of the last restore.

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_api::traffic_rate::TrafficRate;
use fieldmark_protocol::machine::{Batch, Column, Read, StoreError};
use fieldmark_results::traffic::ServedModel;
use serde::{Deserialize, Serialize};

use super::{Arrival, Series, Windows};
use crate::kernel::context::{Checked, CommandResult, Context, or_refuse};
use crate::kernel::output::Reply;
use crate::kernel::table::Table;
use crate::served::labels::Classes;
use crate::served::request_pool::storage::{self, Pooled};
use crate::served::traffic::{self, Traffic};
use crate::served::{COUNTS, model, prediction, read, refitted, request_pool, write};

const CURSOR_PREFIX: &[u8] = b"cO";
const CURSORS: Table<Cursor> = Table::new(Column::Served, CURSOR_PREFIX);
const RESTORED: [u8; 2] = [COUNTS, b'F'];
/// Entries of one step, so that no step takes long.
const OFFERED_AT_ONCE: usize = 1_024;

/// What a series has yet to be offered.
#[derive(Debug, Serialize, Deserialize)]
struct Cursor {
    dataset: String,
    rate: TrafficRate,
    /// Requests that were stored before this time had expired at the join.
    after_ms: u64,
    /// The next key of the pools' index.
    from: Vec<u8>,
}

/// Whether some series has yet to be offered stored requests.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn is_due(store: &dyn Read) -> Result<bool, StoreError> {
    Ok(!store
        .scan(Column::Served, CURSOR_PREFIX, CURSOR_PREFIX, 1)?
        .is_empty())
}

/// Refuses a rate at which a pool lacks requests that the series takes.
pub(crate) fn check_rate(store: &dyn Read, series: &Series, rate: TrafficRate) -> Checked<()> {
    let mut names = BTreeSet::from_iter(series.traffic.iter().cloned());
    for known in traffic::models(store)?
        .into_iter()
        .chain(model(store, &series.release)?)
    {
        if takes(store, series, &known)? {
            names.insert(request_pool::name_of(store, &known)?);
        }
    }
    for name in &names {
        or_refuse!(request_pool::check_rate(store, name, rate)?);
    }
    Ok(Ok(()))
}

/// Starts the offering for a new enrolment, at a rate that [`check_rate`] has accepted.
pub(crate) fn begin(ctx: &mut Context<'_>, series: &Series, rate: TrafficRate) -> Result<(), StoreError> {
    let cursor = Cursor {
        dataset: series.dataset.clone(),
        rate,
        after_ms: storage::expired_before_ms(ctx),
        from: Vec::new(),
    };
    let is_empty =
        rate == TrafficRate::NONE || storage::by_time(&ctx.view, cursor.after_ms, &[], 1)?.is_empty();
    ctx.write(|writes| match is_empty {
        true => CURSORS.delete(writes, cursor.dataset.as_bytes()),
        false => CURSORS.put(writes, cursor.dataset.as_bytes(), &cursor),
    });
    Ok(())
}

/// Keeps the requests up to a restore out of all later offerings: the restored marks may be older than the reports.
pub(crate) fn note_restore(writes: &mut Batch, until_ms: u64) {
    write(writes, RESTORED.to_vec(), &until_ms);
}

/// Offers some of the stored requests, and replies whether more are due.
pub(in crate::served) fn step(ctx: &mut Context<'_>, windows: &mut Windows<'_>) -> CommandResult {
    let count = advance(ctx, windows)?;
    Ok(Ok(Reply::Forgotten {
        count: count as u64,
        has_more: is_due(&ctx.view)?,
    }))
}

/// Offers all that are due.
pub(in crate::served) fn finish(ctx: &mut Context<'_>, windows: &mut Windows<'_>) -> Result<(), StoreError> {
    while is_due(&ctx.view)? {
        advance(ctx, windows)?;
    }
    Ok(())
}

/// Moves the first cursor on or deletes it, and returns how many entries it passed.
fn advance(ctx: &mut Context<'_>, windows: &mut Windows<'_>) -> Result<usize, StoreError> {
    let first = ctx
        .view
        .scan(Column::Served, CURSOR_PREFIX, CURSOR_PREFIX, 1)?
        .pop();
    let Some((at, value)) = first else {
        return Ok(0);
    };
    let mut cursor = CURSORS.decode(&at, &value)?;
    let mut page = Vec::new();
    // A series that was left or stopped takes nothing, and must not hold up other commands.
    let all = windows.series;
    if let Some(series) = all.iter().find(|series| series.dataset == cursor.dataset) {
        let restored = read::<u64>(&ctx.view, &RESTORED)?.map_or(0, |at_ms| at_ms.saturating_add(1));
        page = storage::by_time(
            &ctx.view,
            cursor.after_ms.max(restored),
            &cursor.from,
            OFFERED_AT_ONCE,
        )?;
        let mut own = Windows::new(
            std::slice::from_ref(series),
            windows.now,
            &mut *windows.drop_at_ms,
        );
        own.takes_stored = true;
        offer(ctx, (&mut own, series), &page, cursor.rate)?;
    }
    match page.get(OFFERED_AT_ONCE - 1) {
        Some(last) => {
            cursor.from = [last.as_slice(), &[0]].concat();
            ctx.write(|writes| write(writes, at, &cursor));
        }
        None => ctx.write(|writes| writes.delete(Column::Served, at)),
    }
    Ok(page.len())
}

fn offer(
    ctx: &mut Context<'_>,
    (windows, series): (&mut Windows<'_>, &Series),
    page: &[Vec<u8>],
    rate: TrafficRate,
) -> Result<(), StoreError> {
    // The entries already have their labels.
    let mut classes = Classes::new(|_, _| Ok(None));
    let (mut traffic, mut taken) = (Traffic::read(&ctx.view)?, BTreeMap::new());
    for index in page {
        // A request whose input was too large for the pool stays unmarked, so that it can be logged again.
        let found = Pooled::indexed(&ctx.view, index)?;
        let Some(mut pooled) = found.filter(|pooled| pooled.is_drawn(rate) && !pooled.is_too_large) else {
            continue;
        };
        let release = pooled.request.release;
        if let std::collections::btree_map::Entry::Vacant(slot) = taken.entry(release) {
            slot.insert(match model(&ctx.view, &release)? {
                Some(known) if takes(&ctx.view, series, &known)? => Some(known),
                _ => None,
            });
        }
        let Some(Some(known)) = taken.get(&release) else {
            continue;
        };
        let input = pooled.input(&ctx.view)?;
        let arrival = Arrival::new(pooled.draw, &input);
        windows.offer(ctx, (&mut pooled.request, known), arrival, &mut classes)?;
        if pooled.request.enters.is_some()
            && let Some(old) = prediction(&ctx.view, &pooled.request.request_id)?
        {
            let mut new = old.clone();
            new.enters = pooled.request.enters;
            traffic.update(ctx, &old, &new)?;
        }
    }
    traffic.save(ctx)
}

/// Whether a series takes a model under any of its names.
fn takes(store: &dyn Read, series: &Series, known: &ServedModel) -> Result<bool, StoreError> {
    let names = refitted::other_names(store, known)?.unwrap_or_default();
    Ok(series.takes(known) || names.iter().any(|name| series.traffic.contains(name)))
}
