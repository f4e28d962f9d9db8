//! The pool of a window: the requests that wait for labels, from which its report is chosen.
//!
//! Places come in a few sizes, each with a fixed number of places that go to the smallest draws. One request therefore displaces at
//! most one other, however large it is.
//!
//! Layout after a [`Window::key`]: with `p`, size ‖ the complement of the draw ‖ request or person → [`Place`]; with `f`, size → [`Filling`].

use std::collections::BTreeMap;
use std::collections::btree_map::Entry as Slot;

use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::machine::{Column, Read, StoreError};
use serde::{Deserialize, Serialize};

use super::place::{Place, REQUEST_BYTES};
use super::{CLOSES, Series};
use crate::kernel::context::Context;
use crate::served::{key, read, time_in, write};

/// The bytes that a place of each size has for inputs. A last size has room for the series' largest input.
const SIZES: [u64; 4] = [512, 4 << 10, 32 << 10, 256 << 10];
/// The most places of one size, unless a report takes more.
const PLACES_MAX: u32 = 1 << 20;
pub(super) const PLACE: u8 = b'p';
const FILLING: u8 = b'f';
const PLACE_KEY_BYTES: usize = 43;

/// A window of a series under one set of terms.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Window {
    pub(super) closes_at_ms: u64,
    space: [u8; 8],
}

impl Window {
    pub(super) fn new(space: &str, closes_at_ms: u64) -> Self {
        let space = ContentHash::of(space.as_bytes())
            .as_bytes()
            .first_chunk()
            .copied()
            .unwrap_or_default();
        Self { closes_at_ms, space }
    }

    /// `t` ‖ closing time in ms (8 bytes, big endian) ‖ `tag` ‖ series (8 bytes) ‖ `rest`. All these are deleted when it closes.
    pub(super) fn key(self, tag: u8, rest: &[u8]) -> Vec<u8> {
        key(
            CLOSES,
            &[&self.closes_at_ms.to_be_bytes(), &[tag], &self.space, rest],
        )
    }

    pub(super) fn place_key(self, claim: &Claim) -> Vec<u8> {
        self.key(
            PLACE,
            &[&[claim.size][..], &(!claim.draw).to_be_bytes(), &claim.holder].concat(),
        )
    }
}

pub(super) fn is_place(key: &[u8]) -> bool {
    key.len() == PLACE_KEY_BYTES && key.get(9) == Some(&PLACE)
}

pub(super) fn window_of(place: &[u8]) -> Window {
    let space = place
        .get(10..)
        .and_then(<[u8]>::first_chunk)
        .copied()
        .unwrap_or_default();
    Window {
        closes_at_ms: time_in(place),
        space,
    }
}

pub(super) fn draw_of(place: &[u8]) -> u64 {
    !time_in(place.get(18..).unwrap_or_default())
}

/// How many requests with inputs of this size a window's pool holds.
#[must_use]
pub fn places(records_max: u32, input_bytes_max: u64, record_bytes: u64) -> u32 {
    let room = input_room(size_for(record_bytes, input_bytes_max), input_bytes_max);
    let places = input_bytes_max.saturating_mul(records_max.into()) / room.max(1);
    u32::try_from(places)
        .unwrap_or(u32::MAX)
        .min(PLACES_MAX)
        .max(records_max)
}

/// The smallest size of a place for an input.
pub(super) fn size_for(bytes: u64, input_bytes_max: u64) -> u8 {
    (SIZES.iter())
        .map(|size| u8::from(*size < bytes.min(input_bytes_max)))
        .sum()
}

fn input_room(size: u8, input_bytes_max: u64) -> u64 {
    (SIZES.get(usize::from(size))).map_or(input_bytes_max, |room| input_bytes_max.min(*room))
}

/// A claim to a place.
pub(super) struct Claim {
    pub(super) size: u8,
    pub(super) draw: u64,
    /// The request, or its person.
    pub(super) holder: [u8; 16],
}

/// How many places of one size are taken.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
struct Filling {
    taken: u32,
    /// The complement of a draw that no holder exceeds.
    bound: u64,
}

/// What one command has read of the pools.
#[derive(Debug, Default)]
pub(super) struct Pools(BTreeMap<(Window, u8), Filling>);

impl Pools {
    /// Takes a free place, or that of the largest draw if the claim's is smaller. The caller saves it.
    pub(super) fn take(
        &mut self,
        ctx: &mut Context<'_>,
        series: &Series,
        window: Window,
        claim: &Claim,
    ) -> Result<Option<Place>, StoreError> {
        let at = window.key(FILLING, &[claim.size]);
        let filling = match self.0.entry((window, claim.size)) {
            Slot::Occupied(known) => known.into_mut(),
            Slot::Vacant(new) => new.insert(read(&ctx.view, &at)?.unwrap_or_default()),
        };
        // The number is that of the current terms: if the first request fixed it, one request could admit many others.
        let (room, key) = (
            input_room(claim.size, series.input_bytes_max),
            window.place_key(claim),
        );
        if filling.taken < places(series.records_max, series.input_bytes_max, room) {
            (filling.taken, filling.bound) = (filling.taken + 1, 0);
        } else if !claim.draw < filling.bound {
            return Ok(None);
        } else {
            let all = window.key(PLACE, &[claim.size]);
            let from = [&all, &filling.bound.to_be_bytes()[..]].concat();
            let Some((largest, value)) = ctx.view.scan(Column::Served, &all, &from, 1)?.pop() else {
                return Ok(None);
            };
            filling.bound = !draw_of(&largest);
            if key <= largest {
                return Ok(None);
            }
            Place::decode(&largest, &value)?.delete(ctx);
        }
        ctx.write(|writes| write(writes, at, filling));
        Ok(Some(Place {
            key,
            room: room + REQUEST_BYTES,
            ignores_labels: series.has_default_label,
            candidates: Vec::new(),
        }))
    }
}
