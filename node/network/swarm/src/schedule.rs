//! The decisions of one download: whom to connect to, what to request from each provider, and when to give up.
//!
//! A provider with room for a request gets the first of these that it offers:
//!
//! 1. the last group, which proves the size;
//! 2. what a reader is waiting for;
//! 3. missing groups that nobody was asked for, or only in an overdue request. Alone, a download takes them in order. Among other
//!    downloaders it takes them at random, and from a provider of the whole blob first those that no downloader has, so that the
//!    author sends each group about once;
//! 4. when everything has been requested, the end of another provider's request: the two race, and the loser is cancelled.

use std::ops::Range;

use crate::groups::Groups;
use crate::provider::{Capacity, Offer, Provider, Request, State};

/// Most providers that one download is connected to.
pub const CONNECTIONS_MAX: usize = 12;
/// A blob of at most so many groups is requested from one provider without an inquiry, ...
const SMALL_GROUPS: u32 = 4;
/// ... and from one more each time that this has passed.
const SMALL_STAGGER_MS: u64 = 300;
/// How long other downloaders are waited for when nobody offers a missing group.
const IDLE_MS: u64 = 3_000;
/// A request is raced when it is older than this plus a round trip to the second provider.
const RACE_AFTER_MS: u64 = 100;
/// Groups ahead of a reader that are preferred: 64 MiB.
const READ_AHEAD_GROUPS: u32 = 1024;
/// Among other downloaders, one in so many requests is for readers. Readers at different nodes wait for the same groups, so whoever
/// has those would send them to each node, and the nodes would have nothing to exchange.
const READERS_TURN: u64 = 4;
/// Random choices start at one of at most so many places, which bounds the number of ranges of all sets.
const PIECES_MAX: u32 = 1024;
/// Fewest groups between two such places.
const PIECE_GROUPS_MIN: u32 = 4;

/// A provider, numbered from 0 in the order in which it was added.
pub type ProviderId = usize;
/// A request, unique within its download.
pub type RequestId = u64;

/// What to do on the connection to a provider.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// Ask which groups it has, and pass the answer to [`Schedule::offered`].
    Inquire,
    /// Request these groups, and pass those that verify to [`Schedule::received`], in order.
    Request { id: RequestId, groups: Range<u32> },
    /// Abandon a request: its groups came from others.
    Cancel { id: RequestId },
}

/// One download of one blob.
#[derive(Debug)]
pub struct Schedule {
    groups: u32,
    missing: Groups,
    providers: Vec<Provider>,
    /// What other downloaders offer; `None` without any.
    shared: Option<Groups>,
    /// The groups at which readers are.
    readers: Vec<u32>,
    /// Where the last request for a reader ended.
    readers_cursor: u32,
    random: u64,
    started_at: u64,
    progress_at: u64,
    next_request: RequestId,
}

impl Schedule {
    /// A download of the `missing` ones of a blob's `groups`. Downloaders of one blob need different seeds.
    #[must_use]
    pub fn new(groups: u32, missing: Groups, seed: u64, now: u64) -> Self {
        Self {
            groups,
            missing,
            providers: Vec::new(),
            shared: None,
            readers: Vec::new(),
            readers_cursor: 0,
            random: seed,
            started_at: now,
            progress_at: now,
            next_request: 0,
        }
    }

    /// Adds a provider, at any time. Earlier ones are connected first.
    pub fn add_provider(&mut self) -> ProviderId {
        self.providers.push(Provider::new());
        self.providers.len() - 1
    }

    /// Sets the groups at which readers are.
    pub fn prefer(&mut self, readers: Vec<u32>) {
        self.readers = readers;
    }

    /// A provider to connect to now. Call it until it returns `None`.
    pub fn next_to_connect(&mut self, now: u64) -> Option<ProviderId> {
        let staggered = 1 + now.saturating_sub(self.started_at) / SMALL_STAGGER_MS;
        let most = match self.is_small() {
            true => CONNECTIONS_MAX.min(usize::try_from(staggered).unwrap_or(usize::MAX)),
            false => CONNECTIONS_MAX,
        };
        let active = self.providers.iter().filter(|provider| provider.is_active());
        if self.is_complete() || active.count() >= most {
            return None;
        }
        // Without progress nobody is tried again, or providers that stall in turns would keep the download from giving up.
        let is_moving = !self.is_idle(now);
        let is_due = |state| is_moving && matches!(state, State::Failed { retry_at } if retry_at <= now);
        let waiting = self
            .providers
            .iter()
            .position(|provider| provider.state == State::Waiting);
        let id = waiting.or_else(|| self.providers.iter().position(|provider| is_due(provider.state)))?;
        self.providers.get_mut(id)?.reset(State::Connecting);
        Some(id)
    }

    /// A connection to a provider is open.
    pub fn connected(&mut self, id: ProviderId, capacity: Capacity) {
        let offer = self.is_small().then_some(Offer::Everything);
        self.change(id, |provider| {
            provider.reset(State::Connected(capacity));
            provider.offer = offer;
        });
    }

    /// A connection ended with its requests, and another one to the same provider is being tried.
    pub fn disconnected(&mut self, id: ProviderId) {
        self.change(id, |provider| provider.reset(State::Connecting));
    }

    /// A provider failed. Only one whose connection failed `may_retry`, not one that sent a corrupt group.
    pub fn failed(&mut self, id: ProviderId, may_retry: bool, now: u64) {
        self.change(id, |provider| provider.fail(may_retry, now));
    }

    /// A provider answered an inquiry.
    pub fn offered(&mut self, id: ProviderId, offer: Offer, now: u64) {
        let offer = match offer {
            Offer::Part(part) if Groups::from(0..self.groups).difference(&part).is_empty() => {
                Offer::Everything
            }
            offer => offer,
        };
        self.change(id, |provider| provider.answered(offer, now));
    }

    /// Groups from a provider were verified and stored. Returns those that were missing until now.
    pub fn received(&mut self, id: ProviderId, groups: Range<u32>, now: u64) -> Groups {
        if let Some(provider) = self.providers.get_mut(id) {
            provider.delivered(&groups, now);
        }
        let new = Groups::from(groups).intersection(&self.missing);
        if !new.is_empty() {
            self.missing = self.missing.difference(&new);
            self.progress_at = now;
        }
        new
    }

    /// The next thing to do on a connection. Call it until it returns `None`, after every change and several times a second.
    pub fn poll(&mut self, id: ProviderId, now: u64) -> Option<Action> {
        let provider = self.providers.get_mut(id)?;
        if !matches!(provider.state, State::Connected(_)) || self.missing.is_empty() {
            return None;
        }
        if let Some(id) = provider.take_lost_race(&self.missing, now) {
            return Some(Action::Cancel { id });
        }
        if provider.start_inquiry(now) {
            return Some(Action::Inquire);
        }
        let portion = provider.room(now)?;
        let groups = self.choose(id, portion, now)?;
        let request = Request {
            id: self.next_request,
            first: groups.start,
            rest: groups.clone(),
            sent_at: now,
        };
        self.next_request += 1;
        let provider = self.providers.get_mut(id)?;
        let id = request.id;
        provider.requests.push(request);
        Some(Action::Request { id, groups })
    }

    /// Whether no group is missing.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.missing.is_empty()
    }

    /// Whether to give up: every provider has failed or offers no missing group. Downloaders that have some groups are given a
    /// few seconds to get more.
    #[must_use]
    pub fn is_exhausted(&self, now: u64) -> bool {
        let is_idle = self.is_idle(now);
        let is_useless = |provider: &Provider| match (provider.state, &provider.offer) {
            (State::Failed { .. }, _) | (State::Connected(_), Some(Offer::Nothing)) => true,
            (State::Connected(_), Some(Offer::Part(part))) => {
                part.is_empty() || is_idle && part.intersection(&self.missing).is_empty()
            }
            _ => false,
        };
        let active = self.providers.iter().filter(|provider| provider.is_active());
        // Useless connections may take every place, and then those who wait are never tried.
        let is_full = active.count() >= CONNECTIONS_MAX;
        let is_excluded = |provider: &Provider| is_full && provider.state == State::Waiting;
        !self.is_complete()
            && self
                .providers
                .iter()
                .all(|one| is_useless(one) || is_excluded(one))
    }

    /// What a provider offers; `None` unless it is connected and has answered.
    #[must_use]
    pub fn offer(&self, id: ProviderId) -> Option<&Offer> {
        self.providers.get(id)?.offer.as_ref()
    }

    fn is_idle(&self, now: u64) -> bool {
        now.saturating_sub(self.progress_at) >= IDLE_MS
    }

    fn is_small(&self) -> bool {
        self.groups <= SMALL_GROUPS
    }

    /// Changes a provider's state or offer.
    fn change(&mut self, id: ProviderId, change: impl FnOnce(&mut Provider)) {
        if let Some(provider) = self.providers.get_mut(id) {
            change(provider);
        }
        let parts: Vec<&Groups> = self.providers.iter().filter_map(Provider::part).collect();
        let runs = parts.iter().flat_map(|part| part.runs()).cloned();
        self.shared = (!parts.is_empty()).then(|| runs.collect());
    }

    /// The groups of the next request to a provider, in the order given at the top of this file.
    fn choose(&mut self, id: ProviderId, portion: u32, now: u64) -> Option<Range<u32>> {
        let provider = self.providers.get(id)?;
        let requested = self.providers.iter().enumerate().flat_map(|(other, provider)| {
            let counts = move |request: &&Request| other == id || !provider.is_overdue(request, now);
            provider.requests.iter().filter(counts)
        });
        let requested: Groups = requested.map(|request| request.rest.clone()).collect();
        let open = self.missing.difference(&requested);
        if open.is_empty() {
            return self.race(provider, portion, now);
        }
        let (open, cursor) = (provider.offered(open), provider.cursor);
        let last = self.groups.saturating_sub(1);
        if open.contains(last) && !self.is_small() {
            return Some(last..self.groups);
        }
        let is_readers_turn = self.shared.is_none() || self.next_request.is_multiple_of(READERS_TURN);
        let for_readers = self.for_readers(&open).filter(|_| is_readers_turn);
        let limited = |run: Range<u32>| run.start..run.end.min(run.start + portion);
        if let Some(groups) = for_readers.map(limited) {
            self.readers_cursor = groups.end;
            return Some(groups);
        }
        let Some(shared) = &self.shared else {
            return open.run_from(0).map(limited);
        };
        let rare = open.difference(shared);
        let groups = limited(self.at_random(if rare.is_empty() { &open } else { &rare }, cursor)?);
        self.providers.get_mut(id)?.cursor = groups.end;
        Some(groups)
    }

    /// The open groups that are nearest ahead of any reader. Readers that are equally near take turns.
    fn for_readers(&self, open: &Groups) -> Option<Range<u32>> {
        let ahead = self.readers.iter().filter_map(|reader| {
            let run = open.run_from(*reader)?;
            Some((run.start - reader, run))
        });
        let turn = |run: &Range<u32>| run.start.wrapping_sub(self.readers_cursor + 1);
        let (distance, run) = ahead.min_by_key(|(distance, run)| (*distance, turn(run)))?;
        (distance < READ_AHEAD_GROUPS).then_some(run)
    }

    /// Continues the piece that a provider has begun, or begins a random one.
    fn at_random(&mut self, open: &Groups, cursor: u32) -> Option<Range<u32>> {
        let piece = self.groups.div_ceil(PIECES_MAX).max(PIECE_GROUPS_MIN);
        if !cursor.is_multiple_of(piece) && open.contains(cursor) {
            return open.run_from(cursor);
        }
        let position = self.draw().checked_rem(u64::from(open.len()))?;
        let group = open.nth(u32::try_from(position).ok()?)?;
        open.run_from(group - group % piece)
    }

    /// For an idle provider, the second half of the longest run that is requested from only one other.
    fn race(&self, provider: &Provider, portion: u32, now: u64) -> Option<Range<u32>> {
        if !provider.requests.is_empty() {
            return None;
        }
        let (mut once, mut excluded) = (Groups::default(), Groups::default());
        for other in &self.providers {
            for request in other
                .requests
                .iter()
                .filter(|request| !other.is_overdue(request, now))
            {
                let rest = Groups::from(request.rest.clone());
                let is_recent =
                    now.saturating_sub(request.sent_at) < RACE_AFTER_MS + provider.round_trip_ms();
                excluded = excluded.union(&if is_recent {
                    rest.clone()
                } else {
                    rest.intersection(&once)
                });
                once = once.union(&rest);
            }
        }
        let open = provider.offered(self.missing.difference(&excluded));
        let run = open.runs().iter().max_by_key(|run| run.end - run.start)?;
        Some(run.end - (run.end - run.start).div_ceil(2).min(portion)..run.end)
    }

    /// The next number of a `SplitMix64` generator.
    fn draw(&mut self) -> u64 {
        self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.random ^ (self.random >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }
}
