//! What a download knows of one provider: its state, the groups it offers, its open requests, and how large they should be.
//!
//! Requests are sized so that each takes about [`REQUEST_MS`]. A fast provider therefore gets large ones, and a slow or stalling
//! one never holds more than it would deliver in that time.

use std::ops::Range;

use crate::groups::Groups;
use crate::schedule::RequestId;

/// Most open requests to one provider. More than [`Capacity::requests`] are open only if they are small.
pub const REQUESTS_MAX: usize = 8;
/// Intended duration of a request, beyond two round trips.
const REQUEST_MS: u64 = 500;
/// A request that takes so many times as long as intended is overdue: its groups are requested from others too.
const OVERDUE_FACTOR: u64 = 3;
/// Longest round trip that is believed, so that a provider cannot extend its own deadlines at will.
const ROUND_TRIP_MS_MAX: u64 = 1_000;
/// Groups of the first requests: 256 KiB.
const FIRST_PORTION: u32 = 4;
/// Most that requests grow in one step.
const GROWTH_MAX: u32 = 4;
/// Time between two inquiries to a provider that is downloading too. It doubles while the answer stays the same.
const INQUIRY_MS: u64 = 200;
const INQUIRY_MS_MAX: u64 = 800;
/// The time is at least this for each range of the last answer, which limits answers to 4 kB/s.
const INQUIRY_MS_PER_RUN: u64 = 2;
/// Time without requests after one that stalled; doubles with each further one.
const STALL_PAUSE_MS: u64 = 2_000;
/// Time until a provider whose connection failed is tried again; doubles with each further failure.
const RETRY_MS: u64 = 5_000;
/// Most doublings of these two.
const DOUBLINGS_MAX: u32 = 4;

/// What a connection can carry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Capacity {
    /// Full-size requests that are open at once.
    pub requests: u32,
    /// Most groups of a request.
    pub request_groups: u32,
}

/// A provider's answer to an inquiry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Offer {
    /// The whole blob. Also assumed of a node that does not know inquiries.
    Everything,
    /// The groups that it has so far; it may get more.
    Part(Groups),
    /// It has not begun to download the blob.
    Nothing,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum State {
    /// Not tried yet.
    Waiting,
    Connecting,
    Connected(Capacity),
    /// Tried again at this time, if the download lasts so long; never with `u64::MAX`.
    Failed {
        retry_at: u64,
    },
}

#[derive(Debug, Clone)]
pub(crate) struct Request {
    pub(crate) id: RequestId,
    pub(crate) first: u32,
    /// What has not been delivered yet; groups come in order.
    pub(crate) rest: Range<u32>,
    pub(crate) sent_at: u64,
}

#[derive(Debug)]
pub(crate) struct Provider {
    pub(crate) state: State,
    /// `None` before the first answer.
    pub(crate) offer: Option<Offer>,
    pub(crate) requests: Vec<Request>,
    /// Most groups of the next request.
    pub(crate) portion: u32,
    /// Where its last randomly chosen request ended.
    pub(crate) cursor: u32,
    round_trip_ms: Option<u64>,
    /// When the open inquiry was sent.
    inquired_at: Option<u64>,
    inquire_at: u64,
    inquiry_ms: u64,
    paused_until: u64,
    stalls: u32,
    failures: u32,
}

impl Provider {
    pub(crate) fn new() -> Self {
        Self {
            state: State::Waiting,
            offer: None,
            requests: Vec::new(),
            portion: FIRST_PORTION,
            cursor: 0,
            round_trip_ms: None,
            inquired_at: None,
            inquire_at: 0,
            inquiry_ms: INQUIRY_MS,
            paused_until: 0,
            stalls: 0,
            failures: 0,
        }
    }

    /// Forgets everything that belongs to one connection.
    pub(crate) fn reset(&mut self, state: State) {
        *self = Self {
            state,
            stalls: self.stalls,
            failures: self.failures,
            ..Self::new()
        };
    }

    pub(crate) fn fail(&mut self, may_retry: bool, now: u64) {
        let wait = RETRY_MS << self.failures.min(DOUBLINGS_MAX);
        self.failures = self.failures.saturating_add(1);
        let retry_at = if may_retry { now + wait } else { u64::MAX };
        self.reset(State::Failed { retry_at });
    }

    pub(crate) fn is_active(&self) -> bool {
        matches!(self.state, State::Connecting | State::Connected(_))
    }

    /// The groups that it offers, if it is downloading too.
    pub(crate) fn part(&self) -> Option<&Groups> {
        match &self.offer {
            Some(Offer::Part(groups)) => Some(groups),
            _ => None,
        }
    }

    /// Those of some groups that it offers.
    pub(crate) fn offered(&self, groups: Groups) -> Groups {
        match &self.offer {
            Some(Offer::Everything) => groups,
            Some(Offer::Part(part)) => groups.intersection(part),
            Some(Offer::Nothing) | None => Groups::default(),
        }
    }

    /// Notes an inquiry if one is due, and returns whether it is.
    pub(crate) fn start_inquiry(&mut self, now: u64) -> bool {
        let is_due =
            self.offer != Some(Offer::Everything) && self.inquired_at.is_none() && self.inquire_at <= now;
        if is_due {
            self.inquired_at = Some(now);
        }
        is_due
    }

    pub(crate) fn answered(&mut self, offer: Offer, now: u64) {
        if let Some(since) = self.inquired_at.take() {
            let shortest = self.round_trip_ms.unwrap_or(ROUND_TRIP_MS_MAX);
            self.round_trip_ms = Some(shortest.min(now.saturating_sub(since)));
        }
        self.inquiry_ms = match self.offer.replace(offer) == self.offer {
            true => (2 * self.inquiry_ms).min(INQUIRY_MS_MAX),
            false => INQUIRY_MS,
        };
        let runs = self.part().map_or(0, |part| part.runs().len() as u64);
        self.inquire_at = now + self.inquiry_ms.max(runs * INQUIRY_MS_PER_RUN);
    }

    pub(crate) fn round_trip_ms(&self) -> u64 {
        self.round_trip_ms.unwrap_or(0)
    }

    fn request_ms(&self) -> u64 {
        REQUEST_MS + 2 * self.round_trip_ms()
    }

    pub(crate) fn is_overdue(&self, request: &Request, now: u64) -> bool {
        now.saturating_sub(request.sent_at) >= OVERDUE_FACTOR * self.request_ms()
    }

    /// The size of another request, if it has room for one.
    pub(crate) fn room(&self, now: u64) -> Option<u32> {
        let State::Connected(capacity) = self.state else {
            return None;
        };
        let portion = self.portion.min(capacity.request_groups).max(1);
        let open: u32 = self.requests.iter().map(|open| open.rest.end - open.first).sum();
        let has_room = self.paused_until <= now
            && self.requests.len() < REQUESTS_MAX
            && open + portion <= portion.saturating_mul(capacity.requests.max(1))
            && !self.requests.iter().any(|request| self.is_overdue(request, now));
        has_room.then_some(portion)
    }

    /// It delivered these groups; a request that they complete decides the size of the next ones.
    pub(crate) fn delivered(&mut self, groups: &Range<u32>, now: u64) {
        let is_of = |request: &Request| request.rest.contains(&groups.start);
        let Some(request) = self.requests.iter_mut().find(|request| is_of(request)) else {
            return;
        };
        request.rest.start = groups.end.clamp(request.rest.start, request.rest.end);
        if !request.rest.is_empty() {
            return;
        }
        let (size, took_ms) = (
            request.rest.end - request.first,
            now.saturating_sub(request.sent_at),
        );
        self.requests.retain(|request| !request.rest.is_empty());
        self.stalls = 0;
        let fitting = u64::from(size) * self.request_ms() / took_ms.max(1);
        let fitting = u32::try_from(fitting).unwrap_or(u32::MAX);
        let portion = match took_ms <= self.request_ms() {
            true => fitting.clamp(self.portion, self.portion.saturating_mul(GROWTH_MAX)),
            false => fitting.clamp(self.portion / 2, self.portion),
        };
        if let State::Connected(capacity) = self.state {
            self.portion = portion.min(capacity.request_groups).max(1);
        }
    }

    /// Removes a request whose remaining groups came from other providers, if there is one.
    pub(crate) fn take_lost_race(&mut self, missing: &Groups, now: u64) -> Option<RequestId> {
        let place = self
            .requests
            .iter()
            .position(|request| !missing.overlaps(&request.rest))?;
        let request = self.requests.remove(place);
        if self.is_overdue(&request, now) {
            self.portion = 1;
            if request.rest.start == request.first && self.paused_until <= now {
                self.paused_until = now + (STALL_PAUSE_MS << self.stalls.min(DOUBLINGS_MAX));
                self.stalls = self.stalls.saturating_add(1);
            }
        }
        Some(request.id)
    }
}
