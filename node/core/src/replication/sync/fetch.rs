//! Fetching what peers hold and this node lacks: ranges of logs, proofs of forks, and single records that others cite.
//!
//! Several peers may hold the same news. Each is asked from another point of the list on, and what has come from one by
//! then is not asked of the next. How much is asked for at a time follows from how fast a peer's answers come, for a
//! request has only seconds, however slow the line is.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound;

use fieldmark_ledger::{frontier, log};
use fieldmark_protocol::machine::{StoreError, Topic};
use fieldmark_protocol::wire::announcement::Body as Announced;
use fieldmark_protocol::wire::{rpc_request, rpc_response};
use fieldmark_protocol::{PublicKey, RecordId, wire};
use rand_core::Rng as _;

use super::compare::Exchange;
use super::{FETCHES_MAX, FRESH_MS, HEADS_MAX, QUEUE_MAX, RECORDS_MAX, Sync, Taken, checked, serve};
use crate::kernel::context::{Context, Purpose};
use crate::kernel::output::Verdict;
use crate::replication::addresses;

/// Ranges that are remembered as asked for.
const ASKED_MAX: usize = 4 * QUEUE_MAX;
/// Addresses taken from one message: each costs a signature check. A full part has about 1,700.
const LEARNED_ADDRESSES_MAX: usize = 2_048;
/// Records asked for by id at a time.
const IDS_AT_ONCE: usize = 32;

/// An answer within this time means that the peer can be asked for more, in milliseconds.
const QUICK_MS: u64 = 2_000;

/// How much a peer is asked for.
#[derive(Debug, Clone, Copy)]
struct Pace {
    /// Ranges at a time, up to [`FETCHES_MAX`].
    ranges: usize,
    /// Records of each, up to [`RECORDS_MAX`].
    records: u32,
}

impl Default for Pace {
    fn default() -> Self {
        Self {
            ranges: 2,
            records: 64,
        }
    }
}

impl Pace {
    /// An answer came after this time.
    fn answered(&mut self, after_ms: u64) {
        if after_ms < QUICK_MS {
            self.ranges = (self.ranges + 1).min(FETCHES_MAX);
            self.records = (self.records * 2).min(RECORDS_MAX);
        }
    }

    /// So many records did not come in time. What was asked for together fails together, and counts once.
    fn failed(&mut self, records: u32) {
        self.ranges = 1;
        self.records = self.records.min(records / 4).max(1);
    }
}

/// A part of a log that a peer holds.
#[derive(Debug, Clone, Copy)]
struct Range {
    log: PublicKey,
    from: u64,
    /// The peer's next seq where it only has more of the same chain; 0: it is fetched until nothing new comes.
    upto: u64,
}

/// A range that was asked for.
#[derive(Debug, Clone, Copy)]
struct Asked {
    range: Range,
    /// How many records of it.
    records: u32,
    at_ms: u64,
}

/// The exchange with one peer.
#[derive(Debug, Default)]
pub(super) struct Peer {
    queue: VecDeque<Range>,
    /// What was asked for and not answered, by log.
    fetching: BTreeMap<PublicKey, Asked>,
    pace: Pace,
    /// Ranges asked for since the last comparison, so that a peer that answers nonsense is not asked for ever.
    asked: BTreeSet<(PublicKey, u64)>,
    /// Whether a record came since the last comparison.
    learned: bool,
    /// Whether a comparison waits for an answer.
    pub(super) comparing: bool,
    /// Whether it has refused a comparison, because it is too old.
    pub(super) is_outdated: bool,
    /// When the last comparison began.
    pub(super) compared_at: u64,
    pub(super) exchange: Option<Exchange>,
}

impl Peer {
    /// Ranges that are still to be asked for.
    pub(super) fn waiting(&self) -> usize {
        self.queue.len()
    }

    /// A question for a range had no answer. Where not even one record comes, the next comparison goes on.
    fn unanswered(&mut self, asked: Asked) {
        self.pace.failed(asked.records);
        if asked.records > 1 {
            self.queue.push_front(asked.range);
        } else {
            self.queue.clear();
        }
    }

    /// Whether nothing is under way with the peer.
    pub(super) fn is_idle(&self) -> bool {
        !self.comparing && self.queue.is_empty() && self.fetching.is_empty()
    }
}

impl Sync {
    /// Takes in what a peer says that it holds, and fetches what is missing here.
    pub(super) fn learn(
        &mut self,
        ctx: &mut Context<'_>,
        peer: PublicKey,
        theirs: wire::Frontier,
    ) -> Result<(), StoreError> {
        if let Some(state) = self.peers.get_mut(&peer)
            && state.queue.is_empty()
            && state.fetching.is_empty()
        {
            state.asked.clear();
        }
        for range in missing(ctx, &theirs.heads)? {
            self.fetch(ctx, peer, range)?;
        }
        for address in theirs.addresses.into_iter().take(LEARNED_ADDRESSES_MAX) {
            let news = Announced::Address(address.clone());
            let fresh = ctx.now.abs_diff(address.issued_at_ms) < FRESH_MS;
            if addresses::take(ctx, address)? == (Verdict::Accept, true) && fresh {
                ctx.broadcast(Topic::Heads, news);
            }
        }
        ask_proofs(ctx, peer, &theirs.forks)
    }

    /// A log of which a peer has records from some seq on.
    pub(super) fn fetch_from(
        &mut self,
        ctx: &mut Context<'_>,
        peer: PublicKey,
        log: PublicKey,
        from: u64,
    ) -> Result<(), StoreError> {
        let upto = 0;
        self.fetch(ctx, peer, Range { log, from, upto })
    }

    fn fetch(&mut self, ctx: &mut Context<'_>, peer: PublicKey, range: Range) -> Result<(), StoreError> {
        let Some(state) = self.peers.get_mut(&peer) else {
            return Ok(());
        };
        if state.queue.len() < QUEUE_MAX
            && state.asked.len() < ASKED_MAX
            && state.asked.insert((range.log, range.from))
        {
            state.queue.push_back(range);
        }
        self.next_fetch(ctx, peer)
    }

    /// Asks for the next ranges. Once there are none and something was new, both compare again: certificates came, and
    /// with them what could not be taken before.
    pub(super) fn next_fetch(&mut self, ctx: &mut Context<'_>, peer: PublicKey) -> Result<(), StoreError> {
        let Some(state) = self.peers.get_mut(&peer) else {
            return Ok(());
        };
        while state.fetching.len() < state.pace.ranges {
            let Some(range) = state.queue.pop_front() else {
                break;
            };
            let Range { log, from, upto } = range;
            if upto > 0 && next_seq(ctx, &log)? >= upto {
                continue;
            }
            let (records, at_ms) = (state.pace.records, ctx.now);
            state.fetching.insert(
                log,
                Asked {
                    range,
                    records,
                    at_ms,
                },
            );
            let range = wire::FetchRange {
                log: log.to_vec(),
                from,
                limit: records,
            };
            ctx.send(peer, rpc_request::Body::FetchRange(range), Purpose::Range { log });
        }
        if state.is_idle() && std::mem::take(&mut state.learned) {
            return self.compare(ctx, peer);
        }
        Ok(())
    }

    /// A peer answered a question for a range, with records or without, or did not.
    pub(super) fn fetched(
        &mut self,
        ctx: &mut Context<'_>,
        peer: PublicKey,
        log: PublicKey,
        body: Option<rpc_response::Body>,
    ) -> Result<(), StoreError> {
        let Some(state) = self.peers.get_mut(&peer) else {
            return Ok(());
        };
        let asked = state.fetching.remove(&log);
        match (body, asked) {
            (Some(rpc_response::Body::Records(records)), asked) => {
                if let Some(asked) = asked {
                    state.pace.answered(ctx.now.abs_diff(asked.at_ms));
                }
                let range = asked.map_or(
                    Range {
                        log,
                        from: 0,
                        upto: 0,
                    },
                    |asked| asked.range,
                );
                self.take_range(ctx, peer, range, records)?;
            }
            (None, Some(asked)) => state.unanswered(asked),
            // It refuses.
            _ => {}
        }
        self.next_fetch(ctx, peer)
    }

    fn take_range(
        &mut self,
        ctx: &mut Context<'_>,
        peer: PublicKey,
        Range { log, from, upto }: Range,
        records: wire::Records,
    ) -> Result<(), StoreError> {
        let (mut progress, mut last) = (false, None);
        for record in records.records {
            let Some(record) = checked(ctx, record)? else {
                return Ok(());
            };
            if record.header().log != log {
                return Ok(());
            }
            last = Some(record.header().seq);
            let fresh = ctx.now.abs_diff(record.header().created_at_ms) < FRESH_MS;
            let news = (
                Topic::of(record.header().kind),
                Announced::Record(record.to_wire()),
            );
            match self.take(ctx, record)? {
                Taken::Stored => {
                    progress = true;
                    if fresh {
                        ctx.broadcast(news.0, news.1);
                    }
                }
                Taken::Known | Taken::Ended => {}
                Taken::Behind(next) => return self.fetch_from(ctx, peer, log, next),
                Taken::Uncertified | Taken::Refused => return Ok(()),
            }
        }
        if let Some(state) = self.peers.get_mut(&peer) {
            state.learned |= progress;
        }
        let next = next_seq(ctx, &log)?;
        let ended = frontier::has_ended(&ctx.view, &log, last.unwrap_or(0))?;
        let from = match last {
            // Records beyond the end of a log do not extend its chain, and two of them can share a position.
            Some(last) if ended && last >= from => last.max(from.saturating_add(1)),
            _ if progress && (upto == 0 || next < upto) => next,
            _ => return Ok(()),
        };
        self.fetch(ctx, peer, Range { log, from, upto })
    }

    /// Asks a peer for some of the records that others cite, for others each time.
    pub(super) fn ask_wanted(&mut self, ctx: &mut Context<'_>, peer: PublicKey) {
        let after = self.asked_after.map_or(Bound::Unbounded, Bound::Excluded);
        let rest = self.wanted.range((after, Bound::Unbounded));
        let ids: Vec<RecordId> = rest
            .chain(&self.wanted)
            .take(IDS_AT_ONCE.min(self.wanted.len()))
            .copied()
            .collect();
        if let Some(last) = ids.last() {
            self.asked_after = Some(*last);
            let ids = ids.into_iter().map(RecordId::to_vec).collect();
            let body = rpc_request::Body::FetchIds(wire::FetchIds { ids });
            ctx.send(peer, body, Purpose::Ids);
        }
    }
}

/// The next seq of a log's chain as it is held.
fn next_seq(ctx: &Context<'_>, log: &PublicKey) -> Result<u64, StoreError> {
    Ok(log::last(&ctx.view, log)?.map_or(0, |(seq, _)| seq.saturating_add(1)))
}

/// What a peer's heads have more than this node. Identities' own logs come first: they certify the node keys that sign
/// the others.
fn missing(ctx: &mut Context<'_>, heads: &[wire::Head]) -> Result<Vec<Range>, StoreError> {
    ctx.index()?;
    let held = &ctx.shared.index;
    let mut ranges = Vec::new();
    for head in heads.iter().take(HEADS_MAX).filter(|head| !held.is_same(head)) {
        let (Some(from), Ok(log)) = (
            frontier::behind(&ctx.view, head)?,
            PublicKey::from_slice(&head.log),
        ) else {
            continue;
        };
        let has_more = head.standing.is_empty() && from < head.next && from == next_seq(ctx, &log)?;
        let upto = if has_more { head.next } else { 0 };
        ranges.push((head.author == head.log, Range { log, from, upto }));
    }
    let count = u64::try_from(ranges.len()).unwrap_or(0);
    let turn = ctx.shared.rng.next_u64().checked_rem(count).unwrap_or(0);
    ranges.rotate_left(usize::try_from(turn).unwrap_or(0));
    ranges.sort_by_key(|(own, _)| !own);
    Ok(ranges.into_iter().map(|(_, range)| range).collect())
}

/// Asks for the proofs of forks that a peer knows of and this node does not.
fn ask_proofs(ctx: &mut Context<'_>, peer: PublicKey, forks: &[wire::ProvenFork]) -> Result<(), StoreError> {
    let mut logs = Vec::new();
    for fork in forks.iter().take(HEADS_MAX) {
        if logs.len() < serve::FORKS_MAX && frontier::lacks_proof(&ctx.view, fork)? {
            logs.push(fork.log.clone());
        }
    }
    if !logs.is_empty() {
        let body = rpc_request::Body::FetchProofs(wire::FetchProofs { logs });
        ctx.send(peer, body, Purpose::Proofs);
    }
    Ok(())
}
