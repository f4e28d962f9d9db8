//! Places at relays: through them others reach a node that nobody can dial.
//!
//! Pure: time is passed in, the shell asks and reports back. A node keeps places at [`PLACES_MAX`] of the connected nodes
//! that offer them, those whose keys are nearest to its own, so that not all nodes ask the same relay. A place lasts as long
//! as the connection to its relay; libp2p renews it.

use std::time::{Duration, Instant};

use libp2p::core::transport::ListenerId;
use libp2p::kad::KBucketKey;
use libp2p::multiaddr::Protocol;
use libp2p::{Multiaddr, PeerId};

/// Places that a node keeps.
const PLACES_MAX: usize = 2;
/// How long a relay that refused is not asked again: it may be full.
const REFUSED_PAUSE: Duration = Duration::from_secs(600);
/// Addresses of one relay that others are told: one for QUIC and one for TCP.
const ADDRESSES_MAX: usize = 2;

#[derive(Debug)]
enum State {
    /// To be asked from this time on.
    Free(Instant),
    /// Asked, or held.
    Held(ListenerId),
}

/// A connected node that offers places.
#[derive(Debug)]
struct Relay {
    peer: PeerId,
    /// Where it was dialled.
    addr: Multiaddr,
    state: State,
    /// Where this node is reached through it.
    through: Vec<Multiaddr>,
}

/// The relays that this node is connected to.
#[derive(Debug)]
pub(crate) struct Places {
    /// The nearest first.
    relays: Vec<Relay>,
    local: PeerId,
}

impl Places {
    pub(crate) const fn new(local: PeerId) -> Self {
        Self {
            relays: Vec::new(),
            local,
        }
    }

    /// A peer that was dialled at this address offers places.
    pub(crate) fn offered(&mut self, peer: PeerId, addr: Multiaddr, now: Instant) {
        if self.relays.iter().all(|relay| relay.peer != peer) {
            self.relays.push(Relay {
                peer,
                addr,
                state: State::Free(now),
                through: Vec::new(),
            });
            let own = KBucketKey::from(self.local);
            self.relays
                .sort_by_key(|relay| own.distance(&KBucketKey::from(relay.peer)));
        }
    }

    /// A peer is gone, or offers no places any more.
    pub(crate) fn gone(&mut self, peer: &PeerId) {
        self.relays.retain(|relay| relay.peer != *peer);
    }

    /// The next relay to ask and its address. The caller reports with [`Self::asked`] or [`Self::refused`].
    pub(crate) fn due(&self, now: Instant) -> Option<(PeerId, Multiaddr)> {
        let is_held = |relay: &&Relay| matches!(relay.state, State::Held(_));
        if self.relays.iter().filter(is_held).count() >= PLACES_MAX {
            return None;
        }
        let is_due = |relay: &&Relay| matches!(relay.state, State::Free(at) if at <= now);
        let due = self.relays.iter().find(is_due)?;
        Some((due.peer, due.addr.clone()))
    }

    /// A relay is being asked for a place.
    pub(crate) fn asked(&mut self, peer: &PeerId, listener: ListenerId) {
        if let Some(relay) = self.relays.iter_mut().find(|relay| relay.peer == *peer) {
            relay.state = State::Held(listener);
        }
    }

    /// A relay cannot be asked.
    pub(crate) fn refused(&mut self, peer: &PeerId, now: Instant) {
        if let Some(relay) = self.relays.iter_mut().find(|relay| relay.peer == *peer) {
            relay.state = State::Free(now + REFUSED_PAUSE);
        }
    }

    fn of(&mut self, listener: ListenerId) -> Option<&mut Relay> {
        let is_of = |relay: &&mut Relay| matches!(relay.state, State::Held(held) if held == listener);
        self.relays.iter_mut().find(is_of)
    }

    /// This node is reached at an address through a relay.
    pub(crate) fn reached(&mut self, listener: ListenerId, addr: Multiaddr) {
        // A relay that holds reservations itself also lists their addresses, but circuits cannot be nested.
        let is_nested = addr.iter().filter(|part| *part == Protocol::P2pCircuit).count() > 1;
        if let Some(relay) = self.of(listener)
            && !is_nested
            && !relay.through.contains(&addr)
        {
            relay.through.push(addr);
        }
    }

    /// A place was refused or is lost.
    pub(crate) fn lost(&mut self, listener: ListenerId, now: Instant) {
        if let Some(relay) = self.of(listener) {
            relay.through.clear();
            relay.state = State::Free(now + REFUSED_PAUSE);
        }
    }

    /// Where this node is reached through relays; of each at most [`ADDRESSES_MAX`].
    pub(crate) fn addresses(&self) -> Vec<Multiaddr> {
        let through = self
            .relays
            .iter()
            .flat_map(|relay| relay.through.iter().take(ADDRESSES_MAX));
        through.cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addr() -> Multiaddr {
        "/ip4/198.51.100.7/udp/4600/quic-v1".parse().unwrap()
    }

    /// A node that is connected to this many relays, and its relays in the order in which it asks them.
    fn connected_to(relays: usize, now: Instant) -> (Places, Vec<PeerId>) {
        let mut places = Places::new(PeerId::random());
        for _ in 0..relays {
            places.offered(PeerId::random(), addr(), now);
        }
        let order = places.relays.iter().map(|relay| relay.peer).collect();
        (places, order)
    }

    fn ask(places: &mut Places, now: Instant) -> Option<(PeerId, ListenerId)> {
        let (relay, at) = places.due(now)?;
        assert_eq!(at, addr());
        let listener = ListenerId::next();
        places.asked(&relay, listener);
        Some((relay, listener))
    }

    #[test]
    fn two_places_are_kept_and_a_lost_one_is_replaced() {
        let now = Instant::now();
        let (mut places, order) = connected_to(4, now);
        let (first, listener) = ask(&mut places, now).unwrap();
        let (second, _) = ask(&mut places, now).unwrap();
        assert_eq!([first, second], order[..2]);
        assert_eq!(ask(&mut places, now), None);
        places.lost(listener, now);
        assert_eq!(ask(&mut places, now).map(|(peer, _)| peer), Some(order[2]));
        places.gone(&second);
        assert_eq!(ask(&mut places, now).map(|(peer, _)| peer), Some(order[3]));
        places.gone(&order[3]);
        assert_eq!(ask(&mut places, now), None, "the first one may still be full");
        let later = now + REFUSED_PAUSE;
        assert_eq!(ask(&mut places, later).map(|(peer, _)| peer), Some(first));
    }

    #[test]
    fn addresses_come_and_go_with_their_relay() {
        let now = Instant::now();
        let (mut places, order) = connected_to(1, now);
        let (_, listener) = ask(&mut places, now).unwrap();
        let nested = format!(
            "{}/p2p/{}/p2p-circuit/p2p/{}/p2p-circuit",
            addr(),
            PeerId::random(),
            order[0]
        );
        places.reached(listener, nested.parse().unwrap());
        assert!(places.addresses().is_empty());
        for port in 1..=3 {
            let through = format!("/ip4/198.51.100.7/tcp/{port}/p2p/{}/p2p-circuit", order[0]);
            places.reached(listener, through.parse().unwrap());
        }
        assert_eq!(places.addresses().len(), ADDRESSES_MAX);
        places.gone(&order[0]);
        assert!(places.addresses().is_empty());
    }
}
