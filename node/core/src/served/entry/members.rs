//! From a window's pool to the records of its report, and the end of the pool.

use std::collections::BTreeSet;

use fieldmark_api::challenges::Mode;
use fieldmark_protocol::ServedId;
use fieldmark_protocol::machine::{Batch, Column, Read, StoreError};
use fieldmark_protocol::task::Task;
use fieldmark_results::traffic::request_row;

use super::place::{Candidate, Place, input_key};
use super::pool::{self, Claim, PLACE, Window};
use super::{ARRIVED, CLOSES, FINAL, Final, MARK, Mark, is_final};
use crate::kernel::context::Context;
use crate::served::{Prediction, keep, key, prediction, time_in, view, write};

/// Places deleted in one step, so that no step takes long.
const DROPPED_AT_ONCE: usize = 1_024;

/// Whether a new request has arrived for the series of a first window. Releases up to 0.4.0 have only the window's pool to show that.
pub(crate) fn has_new_request(store: &dyn Read, space: &str, task: &Task) -> Result<bool, StoreError> {
    let window = Window::new(space, task.closes_at_ms);
    let places = window.key(PLACE, &[]);
    Ok(store.get(Column::Served, &window.key(ARRIVED, &[]))?.is_some()
        || !store.scan(Column::Served, &places, &places, 1)?.is_empty())
}

/// A member of a window: its first prediction, which has the feedback, and those that other models logged for the same request. Empty if
/// it was erased. Once the window has closed, it is what the traffic store still has.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn member(store: &dyn Read, id: &ServedId) -> Result<Vec<Prediction>, StoreError> {
    let candidates = Mark::read(store, &request_row(id))?
        .place(store)?
        .map(|place| place.candidates);
    Ok(
        match candidates
            .into_iter()
            .flatten()
            .find(|candidate| candidate.first.request_id == *id)
        {
            Some(candidate) => [vec![candidate.first], candidate.others].concat(),
            None => Vec::from_iter(
                prediction(store, id)?.filter(|kept| kept.enters.is_some() || kept.origin.is_none()),
            ),
        },
    )
}

/// The input of a request in a pool, as the shell encoded it; nothing if it was too large or not logged, or the window has closed.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn input(store: &dyn Read, id: &ServedId) -> Result<Option<Vec<u8>>, StoreError> {
    store.get(Column::Served, &input_key(id))
}

/// The requests of a window's report.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Members {
    /// Its records, in the order in which they were served.
    pub records: Vec<ServedId>,
    /// For a label check: the unlabelled ones among as many requests that are chosen by their draws alone.
    pub unlabelled: Vec<ServedId>,
}

/// Makes the members of a window final; `None` if they were final.
///
/// Each place offers one request. Labelled ones come first, and then the smallest draws. With a default label only the draws
/// count, because the labelled requests would otherwise be overrepresented. `space` is the series' dataset, or its
/// [`super::PersonWindows::space`].
pub(crate) fn finalise(
    ctx: &mut Context<'_>,
    space: &str,
    task: &Task,
    mode: Mode,
) -> Result<Option<Members>, StoreError> {
    let window = Window::new(space, task.closes_at_ms);
    if is_final(&ctx.view, window)? {
        return Ok(None);
    }
    // A mark says nothing about the response of another model, and is a target only if it is of a text.
    let is_void = |kept: &Prediction| {
        kept.is_marked() && (task.statistics.releases != [kept.release] || !kept.output.is_text())
    };
    let extra = &task.statistics.extra;
    let is_unlabelled = |kept: &Prediction| match task.reports_ratings() {
        true => kept.rating.is_none(),
        false if extra.default_label.is_some() => false,
        false => {
            kept.reported_truth().is_none() || is_void(kept) || kept.is_marked() && mode == Mode::Isolated
        }
    };
    let records_max = task.statistics.records_max as usize;
    let (mut chosen, mut sample) = (BTreeSet::new(), BTreeSet::new());
    view::scan(&ctx.view, &window.key(PLACE, &[]), |at, value| {
        let (candidates, draw) = (Place::decode(at, value)?.candidates, pool::draw_of(at));
        let preferred =
            (candidates.iter()).min_by_key(|candidate| (is_unlabelled(&candidate.first), candidate.draw));
        if let Some(Candidate { first, .. }) = preferred {
            let entry = (
                is_unlabelled(first),
                draw,
                first.at_ms,
                first.request_id,
                is_void(first),
            );
            keep_smallest(&mut chosen, entry, records_max);
        }
        let drawn = candidates.iter().min_by_key(|candidate| candidate.draw);
        if let Some(Candidate { first, .. }) = drawn.filter(|_| extra.checks_labels) {
            keep_smallest(
                &mut sample,
                (draw, first.request_id, is_unlabelled(first)),
                records_max,
            );
        }
        Ok(())
    })?;
    let mut records = BTreeSet::new();
    for (.., at_ms, id, is_void) in chosen {
        if is_void {
            super::relabel(ctx, &id, None)?;
        }
        records.insert((at_ms, id));
    }
    ctx.write(|writes| write(writes, window.key(FINAL, &[]), &Final { is_final: true }));
    let unlabelled = sample.into_iter().filter(|(.., is_unlabelled)| *is_unlabelled);
    Ok(Some(Members {
        records: records.into_iter().map(|(_, id)| id).collect(),
        unlabelled: unlabelled.map(|(_, id, _)| id).collect(),
    }))
}

fn keep_smallest<T: Ord>(kept: &mut BTreeSet<T>, new: T, count: usize) {
    kept.insert(new);
    if kept.len() > count {
        kept.pop_last();
    }
}

/// Deletes the pools of windows that have closed; returns when the next ones are due.
pub(crate) fn drop_closed(ctx: &mut Context<'_>) -> Result<u64, StoreError> {
    let (mut writes, mut next) = (Batch::new(), u64::MAX);
    let closing = ctx
        .view
        .scan(Column::Served, &[CLOSES], &[CLOSES], DROPPED_AT_ONCE)?;
    for (dropped, (at, value)) in closing.into_iter().enumerate() {
        if time_in(&at) > ctx.confirmed_now() {
            next = time_in(&at);
            break;
        }
        if pool::is_place(&at) {
            Place::decode(&at, &value)?.remove(ctx, |_| true);
        } else if let Some(id) = old_member(&at) {
            writes.delete(Column::Served, input_key(&id));
        }
        writes.delete(Column::Served, at);
        if dropped + 1 == DROPPED_AT_ONCE {
            next = ctx.now;
        }
    }
    if !writes.is_empty() {
        keep::look_again(&mut writes);
        ctx.persist(writes);
    }
    Ok(next)
}

/// Erases a request, or one of its rows, from its pool, and returns how many rows. The place stays taken, so that no other is admitted.
pub(in crate::served) fn erase(ctx: &mut Context<'_>, prefix: &[u8]) -> Result<usize, StoreError> {
    let mut count = 0;
    for (at, _) in ctx.view.scan_all(Column::Served, &key(MARK, &[prefix]))? {
        let row = at.get(1..).unwrap_or_default();
        if let Some(mut place) = Mark::read(&ctx.view, row)?.place(&ctx.view)? {
            count += place.remove(ctx, |candidate| candidate.is_of(row));
            place.save(ctx);
        }
    }
    Ok(count)
}

/// Erases the requests from before a time from an entry of a window.
pub(in crate::served) fn forget(
    ctx: &mut Context<'_>,
    (at, value): (&[u8], &[u8]),
    before_ms: u64,
) -> Result<(), StoreError> {
    if pool::is_place(at) {
        let mut place = Place::decode(at, value)?;
        if place.remove(ctx, |candidate| candidate.first.at_ms < before_ms) > 0 {
            place.save(ctx);
        }
    }
    Ok(())
}

/// Gives places to the members that an earlier release chose. They have a size of their own, and displace nothing.
pub(in crate::served) fn migrate(ctx: &mut Context<'_>) -> Result<(), StoreError> {
    // The members of its reports, which may have expired.
    for (_, members) in ctx.view.scan_all(Column::Served, b"b")? {
        for id in serde_json::from_slice::<Vec<ServedId>>(&members).unwrap_or_default() {
            ctx.write(|writes| Mark::Used.put(writes, &id));
        }
    }
    for (at, _) in ctx.view.scan_all(Column::Served, &[CLOSES])? {
        let kept = old_member(&at)
            .map(|id| prediction(&ctx.view, &id))
            .transpose()?
            .flatten();
        let Some((kept, entry)) = kept.as_ref().and_then(|kept| Some((kept, kept.enters.as_ref()?))) else {
            continue;
        };
        let holder = *kept.request_id.as_bytes();
        let claim = Claim {
            size: u8::MAX,
            draw: time_in(&holder),
            holder,
        };
        let key = Window::new(&entry.dataset, entry.closes_at_ms).place_key(&claim);
        ctx.write(|writes| Mark::Placed(key.clone()).put(writes, &kept.request_id));
        Place {
            key,
            room: u64::MAX,
            ignores_labels: false,
            candidates: vec![Candidate::of(kept, claim.draw, &[])],
        }
        .save(ctx);
    }
    Ok(())
}

/// Releases up to 0.2.0 list a member as `t` ‖ closing time ‖ id.
fn old_member(at: &[u8]) -> Option<ServedId> {
    ServedId::from_slice(at.get(9..)?).ok()
}
