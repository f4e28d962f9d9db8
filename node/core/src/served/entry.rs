//! Which feedback window a request enters, and its input until that window closes.
//!
//! The series and the window follow from the request's own model, slice, time and draw, so a request can change only that window.
//! A full window keeps the requests with the smallest draws. That is a uniform sample of its period, whatever the order of
//! arrival, and removing one request makes room for exactly one other, which is what the noise is calibrated for.
//!
//! In a population, a place belongs to a person, who is admitted to the window first and has a draw of their own. It holds their
//! request with the smallest draw.
//!
//! Whether an input is stored depends on its own size alone: each place in a window has an equal share of the series' disk space.
//!
//! Layout in `Column::Served`: `x` ‖ id → input. Under `t` ‖ the window's closing time in ms (8 bytes, big endian): id → nothing;
//! `n` ‖ series (8 bytes) → [`Filling`]; `d` ‖ series ‖ the complement of the draw ‖ id → nothing, or
//! with a person in place of the id → the draw and the id of their request.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry as Slot;

pub use fieldmark_api::feedback::EntersWindow as Entry;
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::machine::{Batch, Column, Read, StoreError};
use fieldmark_protocol::task::{FIELD_SLICE, Task};
use fieldmark_protocol::{RecordId, ServedId};
use fieldmark_results::traffic::{ServedModel, is_sampled};
use serde::{Deserialize, Serialize};

use self::persons::Gates;
use super::draw::Rate;
use super::{Prediction, key, key_of, labels, prediction, put, read, view, write};
use crate::kernel::context::Context;

mod persons;

pub(crate) use persons::{PersonWindows, finalise_persons};

/// Inputs dropped in one step, so that no step takes long.
const DROPPED_AT_ONCE: usize = 1_024;

const CLOSES: u8 = b't';
const INPUT: u8 = b'x';
const FILLING: u8 = b'n';
const DRAWS: u8 = b'd';

/// How full a window is.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
struct Filling {
    taken: u32,
    /// The complement of a draw that no member exceeds.
    bound: u64,
    /// Whether its members are final, because its report is being made.
    is_final: bool,
}

impl Filling {
    fn read(store: &dyn Read, entry: &Entry) -> Result<Self, StoreError> {
        if let Some(filling) = read(store, &window_key(FILLING, &entry.dataset, entry.closes_at_ms))? {
            return Ok(filling);
        }
        // Release 0.2.0 counted one window for each series.
        let counted: Option<(u64, u32)> = read(store, &key(FILLING, &[entry.dataset.as_bytes()]))?;
        let taken = counted.filter(|(window, _)| *window == entry.window);
        Ok(Self {
            taken: taken.map_or(0, |(_, taken)| taken),
            ..Self::default()
        })
    }
}

fn window_key(tag: u8, dataset: &str, closes_at_ms: u64) -> Vec<u8> {
    let hash = ContentHash::of(dataset.as_bytes());
    let series = hash.as_bytes().get(..8).unwrap_or_default();
    key(CLOSES, &[&closes_at_ms.to_be_bytes(), &[tag], series])
}

fn place_key(entry: &Entry, draw: u64, holder: &[u8; 16]) -> Vec<u8> {
    let draws = window_key(DRAWS, &entry.dataset, entry.closes_at_ms);
    [&draws, &(!draw).to_be_bytes()[..], holder].concat()
}

/// The windows that requests can enter now.
#[derive(Debug)]
pub(crate) struct Windows<'a> {
    series: &'a [Series],
    now: u64,
    /// When the next window with members closes.
    drop_at_ms: &'a mut u64,
    /// What this command has read of them.
    filling: BTreeMap<Vec<u8>, Filling>,
    gates: Gates,
}

/// A claim to a place in a window.
struct Claim {
    draw: u64,
    /// The request, or its person.
    holder: [u8; 16],
    /// For a person: the draw and the id of the request.
    request: Vec<u8>,
}

impl<'a> Windows<'a> {
    pub(crate) fn new(series: &'a [Series], now: u64, drop_at_ms: &'a mut u64) -> Self {
        Self {
            series,
            now,
            drop_at_ms,
            filling: BTreeMap::new(),
            gates: Gates::default(),
        }
    }

    /// Decides whether a new request counts, and which window it enters. The caller persists `writes` before the next request.
    pub(super) fn admit(
        &mut self,
        store: &dyn Read,
        writes: &mut Batch,
        (kept, model): (&mut Prediction, &ServedModel),
        (draw, input): (u64, &[u8]),
    ) -> Result<(), StoreError> {
        let next = |series: &'a Series| Some((series, series.window_of(model, kept)?));
        let mut candidates: Vec<(&Series, Entry)> = self.series.iter().filter_map(next).collect();
        if !candidates.is_empty() && self.is_taken_elsewhere(store, kept)? {
            candidates.clear();
        }
        // Each series has its own budget, so a request enters only one. The lowest bits of its draw choose.
        let chosen = draw.checked_rem(candidates.len() as u64);
        let chosen = chosen.map(|at| candidates.swap_remove(usize::try_from(at).unwrap_or(0)));
        if let Some(rate) = chosen
            .as_ref()
            .and_then(|(series, _)| Rate::from_ppm(series.rate_ppm).ok())
        {
            // A server has already dropped what is beyond its own rate.
            kept.rate = if kept.origin.is_some() {
                rate.min(kept.rate)
            } else {
                rate
            };
        }
        let of_person = chosen
            .as_ref()
            .and_then(|(series, entry)| series.draw_of(kept.person?, entry));
        kept.counted = match of_person.zip(chosen.as_ref()) {
            Some((draw, (series, _))) => is_sampled(draw, series.rate_ppm),
            None => is_sampled(draw, kept.rate.ppm()),
        };
        let Some((series, entry)) = chosen.filter(|(_, entry)| kept.counted && self.now < entry.closes_at_ms)
        else {
            return Ok(());
        };
        let id = kept.request_id;
        let has_place = match of_person.zip(kept.person) {
            Some(person) => self.has_place(store, writes, (series, &entry), person, (draw, &id))?,
            None => {
                let (holder, request) = (*id.as_bytes(), Vec::new());
                self.has_room(
                    store,
                    writes,
                    (&entry, series.records_max),
                    Claim {
                        draw,
                        holder,
                        request,
                    },
                )?
            }
        };
        if !has_place {
            return Ok(());
        }
        *self.drop_at_ms = entry.closes_at_ms.min(*self.drop_at_ms);
        writes.put(Column::Served, closes_key(entry.closes_at_ms, &id), []);
        let fits = !input.is_empty() && input.len() as u64 <= series.input_bytes_max;
        if fits {
            writes.put(Column::Served, key(INPUT, &[id.as_bytes()]), input);
        }
        kept.enters = Some(Entry {
            too_large: !fits,
            ..entry
        });
        Ok(())
    }

    /// Whether the same request was already sent to another model whose traffic a series takes. It is one record.
    fn is_taken_elsewhere(&self, store: &dyn Read, kept: &Prediction) -> Result<bool, StoreError> {
        let (Some(origin), Some(prefix)) = (&kept.origin, kept.request_id.as_bytes().first_chunk()) else {
            return Ok(false);
        };
        for other in labels::of_row(store, prefix, origin.row)?.unwrap_or_default() {
            let is_taken = |model: ServedModel| {
                self.series
                    .iter()
                    .any(|series| series.window_of(&model, &other).is_some())
            };
            if super::model(store, &other.release)?.is_some_and(is_taken) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Takes a free place in a window, or that of the member with the largest draw if this one's is smaller.
    fn has_room(
        &mut self,
        store: &dyn Read,
        writes: &mut Batch,
        (entry, records_max): (&Entry, u32),
        Claim {
            draw,
            holder,
            request,
        }: Claim,
    ) -> Result<bool, StoreError> {
        let at = window_key(FILLING, &entry.dataset, entry.closes_at_ms);
        let filling = match self.filling.entry(at.clone()) {
            Slot::Occupied(known) => known.into_mut(),
            Slot::Vacant(new) => new.insert(Filling::read(store, entry)?),
        };
        // The size is that of the current terms: if the first request fixed it, one request could admit many others.
        if filling.is_final || filling.taken >= records_max && !draw < filling.bound {
            return Ok(false);
        }
        let draws = window_key(DRAWS, &entry.dataset, entry.closes_at_ms);
        let own = place_key(entry, draw, &holder);
        if filling.taken < records_max {
            (filling.taken, filling.bound) = (filling.taken + 1, 0);
        } else {
            let from = [&draws, &filling.bound.to_be_bytes()[..]].concat();
            let Some((largest, held)) = store.scan(Column::Served, &draws, &from, 1)?.pop() else {
                return Ok(false);
            };
            let (bound, member) = largest
                .get(draws.len()..)
                .and_then(<[u8]>::split_first_chunk)
                .unzip();
            filling.bound = bound.map_or(0, |bound| u64::from_be_bytes(*bound));
            if own <= largest {
                return Ok(false);
            }
            // An erased member keeps its draw until now, so that erasing it admits no other.
            if let Some(member) = held
                .get(8..)
                .or(member)
                .and_then(|member| ServedId::from_slice(member).ok())
            {
                release(store, writes, (&member, entry.closes_at_ms), true)?;
            }
            writes.delete(Column::Served, largest);
        }
        writes.put(Column::Served, own, request);
        write(writes, at, filling);
        Ok(true)
    }
}

/// Takes a prediction out of its window, which has closed or found a smaller draw. One that has expired meanwhile is deleted.
fn release(
    store: &dyn Read,
    writes: &mut Batch,
    (id, closes_at_ms): (&ServedId, u64),
    is_displaced: bool,
) -> Result<(), StoreError> {
    // The id of an erased member may have been used again.
    let is_member = |kept: &Prediction| {
        kept.enters
            .as_ref()
            .is_some_and(|entry| entry.closes_at_ms == closes_at_ms)
    };
    let Some(mut kept) = prediction(store, id)?.filter(is_member) else {
        return Ok(());
    };
    let has_expired = kept.origin.as_ref().is_some_and(|origin| origin.bytes == 0);
    if has_expired {
        remove(writes, &kept);
        writes.delete(Column::Served, key_of(&kept));
    } else if is_displaced {
        remove(writes, &kept);
        kept.enters = None;
        put(writes, &kept);
    }
    Ok(())
}

fn closes_key(closes_at_ms: u64, id: &ServedId) -> Vec<u8> {
    key(CLOSES, &[&closes_at_ms.to_be_bytes(), id.as_bytes()])
}

/// The input of a prediction that enters a window, as the shell encoded it; nothing if it was too large, or the
/// window has closed.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn input(store: &dyn Read, id: &ServedId) -> Result<Option<Vec<u8>>, StoreError> {
    store.get(Column::Served, &key(INPUT, &[id.as_bytes()]))
}

/// Makes the members of a window final, and returns them in the order in which they were served; `None` if they were final.
pub(crate) fn finalise(
    store: &dyn Read,
    writes: &mut Batch,
    dataset: &str,
    task: &Task,
) -> Result<Option<Vec<ServedId>>, StoreError> {
    let at = window_key(FILLING, dataset, task.closes_at_ms);
    if read::<Filling>(store, &at)?.is_some_and(|filling| filling.is_final) {
        return Ok(None);
    }
    let filling = Filling {
        is_final: true,
        ..Filling::default()
    };
    write(writes, at, &filling);
    let mut found = Vec::new();
    let closing = key(CLOSES, &[&task.closes_at_ms.to_be_bytes()]);
    for (at, _) in store.scan_all(Column::Served, &closing)? {
        let Some(kept) = closing_id(&at)
            .map(|id| prediction(store, &id))
            .transpose()?
            .flatten()
        else {
            continue;
        };
        let is_here = |entry: &Entry| entry.dataset == dataset && entry.window == task.window;
        if kept.enters.as_ref().is_some_and(is_here) && !view::entered(store, &kept.request_id)? {
            found.push((kept.at_ms, kept.request_id));
        }
    }
    found.sort_unstable();
    // The window may have been filled under other terms, or twice if the clock went back.
    found.truncate(usize::try_from(task.statistics.records_max).unwrap_or(usize::MAX));
    Ok(Some(found.into_iter().map(|(_, id)| id).collect()))
}

fn closing_id(at: &[u8]) -> Option<ServedId> {
    ServedId::from_slice(at.get(9..)?).ok()
}

/// Drops the inputs of windows that have closed; returns when the next ones are due.
pub(crate) fn drop_closed(ctx: &mut Context<'_>) -> Result<u64, StoreError> {
    let (mut writes, mut next) = (Batch::new(), u64::MAX);
    let closing = ctx
        .view
        .scan(Column::Served, &[CLOSES], &[CLOSES], DROPPED_AT_ONCE)?;
    for (dropped, (at, _)) in closing.into_iter().enumerate() {
        let closes = at.get(1..9).and_then(|bytes| bytes.try_into().ok());
        let closes = closes.map_or(0, u64::from_be_bytes);
        if closes > ctx.now {
            next = closes;
            break;
        }
        if let Some(id) = closing_id(&at) {
            writes.delete(Column::Served, key(INPUT, &[id.as_bytes()]));
            release(&ctx.view, &mut writes, (&id, closes), false)?;
        }
        writes.delete(Column::Served, at);
        if dropped + 1 == DROPPED_AT_ONCE {
            next = ctx.now;
        }
    }
    if !writes.is_empty() {
        super::keep::look_again(&mut writes);
        ctx.persist(writes);
    }
    Ok(next)
}

/// Takes a prediction out of the window that it would enter.
pub(super) fn remove(writes: &mut Batch, kept: &Prediction) {
    if let Some(entry) = &kept.enters {
        let id = &kept.request_id;
        writes.delete(Column::Served, closes_key(entry.closes_at_ms, id));
        writes.delete(Column::Served, view::entered_key(id));
        writes.delete(Column::Served, key(INPUT, &[id.as_bytes()]));
    }
}

/// A series that this node reports to.
#[derive(Debug)]
pub(crate) struct Series {
    pub(crate) dataset: String,
    /// Names of the models whose traffic it takes; if there are none, it takes that of `release`.
    pub(crate) traffic: Vec<String>,
    pub(crate) release: RecordId,
    pub(crate) slices: Vec<String>,
    pub(crate) since_ms: u64,
    pub(crate) rate_ppm: u32,
    /// The most requests of one window.
    pub(crate) records_max: u32,
    /// The largest input that a window stores.
    pub(crate) input_bytes_max: u64,
    pub(crate) windows: u32,
    pub(crate) first_opens_at_ms: u64,
    pub(crate) period_ms: u64,
    pub(crate) length_ms: u64,
    pub(crate) label_delay_ms: u64,
    /// Present if it was joined with a population. It then takes only requests with a person.
    pub(crate) persons: Option<PersonWindows>,
}

impl Series {
    /// The window that a request is for, if the series takes it.
    pub(crate) fn window_of(&self, model: &ServedModel, request: &Prediction) -> Option<Entry> {
        let is_of_model = match self.traffic.as_slice() {
            [] => model.id == self.release,
            names => names.contains(&model.name),
        };
        let has_slice = self
            .slices
            .iter()
            .any(|slice| is_in(slice, request.slice.as_deref()));
        let (window, opens_at_ms) = self.next(request.at_ms)?;
        let has_unit = self.persons.is_none() || request.person.is_some();
        (is_of_model && has_slice && has_unit && request.at_ms >= self.since_ms).then(|| Entry {
            dataset: self.dataset.clone(),
            window,
            closes_at_ms: opens_at_ms.saturating_add(self.length_ms),
            too_large: false,
        })
    }

    /// The number and opening time of the window that covers a time: the first to open after its label delay.
    pub(crate) fn next(&self, at_ms: u64) -> Option<(u64, u64)> {
        let window = match at_ms
            .saturating_add(self.label_delay_ms)
            .checked_sub(self.first_opens_at_ms)
        {
            None => 0,
            Some(passed) => passed.checked_div(self.period_ms)?.saturating_add(1),
        };
        let opens_at_ms = window
            .saturating_mul(self.period_ms)
            .saturating_add(self.first_opens_at_ms);
        (window < u64::from(self.windows)).then_some((window, opens_at_ms))
    }
}

/// Whether a request with this slice is in a slice of a series. Every request is in `field`, and case does not matter.
#[must_use]
pub fn is_in(slice: &str, of_request: Option<&str>) -> bool {
    slice == FIELD_SLICE || of_request.is_some_and(|own| own.eq_ignore_ascii_case(slice))
}
