//! Where this node is reached, how many connections it keeps, and whom it has dialled.

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_protocol::PublicKey;
use fieldmark_protocol::address::NodeAddress;

/// Time after which a node that was dialled and is not connected counts as not reached, in milliseconds.
pub const ANSWER_MS: u64 = 10_000;
/// A connection that lasts this long was a good one, in milliseconds.
const GOOD_MS: u64 = 60_000;
/// Nodes of which it is remembered that they were dialled; about 100 bytes each.
const CALLS_MAX: usize = 1_024;
/// Dials in vain after which a needed node is looked for elsewhere.
const TRIES_BEFORE_FIND: u32 = 5;
/// Time between the first two searches for a node; doubles up to an hour.
const FIND_MS: u64 = 30_000;
const FIND_MS_MAX: u64 = 3_600_000;

/// How many connections a node keeps.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Connections {
    /// Known nodes are dialled while there are fewer. Default 12, the most that gossip uses. Those that others opened
    /// count too; each costs about 2.6 MB a day.
    pub wanted: usize,
    /// Newcomers that can be dialled are passed on while there are more, unless few such peers are left. Default 24: twice
    /// `wanted`, so that everybody finds room.
    pub enough: usize,
    /// All newcomers are passed on while there are more. Default 80, below what the network shell takes.
    pub full: usize,
}

impl Default for Connections {
    fn default() -> Self {
        Self {
            wanted: 12,
            enough: 24,
            full: 80,
        }
    }
}

/// Wait before a node that is needed is dialled again, by the number of dials: a second at first, later a minute.
pub(crate) fn wait_for_needed(tries: u32) -> u64 {
    (1_000 << (tries / 8).min(6)).min(60_000)
}

#[derive(Debug, Clone, Copy, Default)]
struct Call {
    at_ms: u64,
    /// Whether it may still answer; not after it ended a connection.
    is_open: bool,
    /// Dials since a good connection.
    tries: u32,
    found_at_ms: u64,
    finds: u32,
}

/// Nodes that were dialled, until they were connected for a while.
#[derive(Debug, Default)]
pub(crate) struct Calls {
    calls: BTreeMap<PublicKey, Call>,
}

impl Calls {
    /// Whether a node may be dialled, `wait` after the last time. A clock that jumped does not extend the wait.
    pub(crate) fn is_due(&self, now: u64, peer: &PublicKey, wait: impl Fn(u32) -> u64) -> bool {
        let call = self.calls.get(peer);
        call.is_none_or(|call| now.abs_diff(call.at_ms) >= wait(call.tries))
    }

    pub(crate) fn called(&mut self, now: u64, peer: PublicKey) {
        self.note(now, peer, true);
    }

    pub(crate) fn note(&mut self, now: u64, peer: PublicKey, is_open: bool) {
        if self.calls.len() >= CALLS_MAX && !self.calls.contains_key(&peer) {
            let oldest = self.calls.iter().min_by_key(|(_, call)| call.at_ms);
            if let Some(oldest) = oldest.map(|(peer, _)| *peer) {
                self.calls.remove(&oldest);
            }
        }
        let call = self.calls.entry(peer).or_default();
        call.tries = call.tries.saturating_add(1);
        (call.at_ms, call.is_open) = (now, is_open);
    }

    /// Whether a node that was just dialled in need is to be looked for, which is seldom.
    pub(crate) fn should_find(&mut self, now: u64, peer: &PublicKey, has_address: bool) -> bool {
        let Some(call) = self.calls.get_mut(peer) else {
            return false;
        };
        let wait = (FIND_MS << call.finds.saturating_sub(1).min(7)).min(FIND_MS_MAX);
        let is_due = call.finds == 0 || now.abs_diff(call.found_at_ms) >= wait;
        if !is_due || (has_address && call.tries < TRIES_BEFORE_FIND) {
            return false;
        }
        (call.found_at_ms, call.finds) = (now, call.finds.saturating_add(1));
        true
    }

    /// A connection ended after `lasted` milliseconds. A node that is left at once has no room, and is left alone.
    pub(crate) fn ended(&mut self, now: u64, peer: PublicKey, lasted: u64) {
        if lasted >= GOOD_MS {
            self.calls.remove(&peer);
        } else {
            self.note(now, peer, false);
        }
    }

    /// A node was useful, however short its connections were: the next dial does not wait.
    pub(crate) fn forget(&mut self, peer: &PublicKey) {
        self.calls.remove(peer);
    }

    /// Nodes that may still answer.
    pub(crate) fn open(&self, now: u64, connected: &BTreeSet<PublicKey>) -> usize {
        let is_open = |(peer, call): &(&PublicKey, &Call)| {
            call.is_open && now.abs_diff(call.at_ms) < ANSWER_MS && !connected.contains(peer)
        };
        self.calls.iter().filter(is_open).count()
    }
}

/// Where this node is reached.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Listening {
    /// libp2p multiaddresses, those through relays at the end.
    pub(crate) multiaddrs: Vec<String>,
    /// Socket address of the blob plane.
    pub(crate) blobs: Option<String>,
}

impl Listening {
    pub(crate) fn of(address: &NodeAddress) -> Self {
        Self {
            multiaddrs: address.multiaddrs.clone(),
            blobs: address.blobs.clone(),
        }
    }

    /// Addresses through relays, and the others.
    pub(crate) fn relayed_and_direct(&self) -> (Vec<&String>, Vec<&String>) {
        self.multiaddrs
            .iter()
            .partition(|multiaddr| is_relayed(multiaddr))
    }

    /// Whether a node is where it was, whatever relays it has now.
    pub(crate) fn is_at(&self, before: &Self) -> bool {
        self.relayed_and_direct().1 == before.relayed_and_direct().1 && self.blobs == before.blobs
    }

    /// Whether those who were told `said` need not hear of this.
    pub(crate) fn is_as_said(&self, said: &Self) -> bool {
        let (held, known) = (self.relayed_and_direct().0, said.relayed_and_direct().0);
        self.is_at(said) && (held.is_empty() || known.iter().any(|place| held.contains(place)))
    }
}

/// Whether an address leads through a relay.
pub(crate) fn is_relayed(multiaddr: &str) -> bool {
    multiaddr.contains("/p2p-circuit")
}
