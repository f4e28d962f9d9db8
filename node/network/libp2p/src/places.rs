//! Places at relays: through them others reach a node that nobody can dial.
//!
//! Pure: time is passed in, the shell asks and reports back. A node keeps places at [`PLACES_MAX`] of the connected nodes
//! that offer them, those whose keys are nearest to its own, so that not all nodes ask the same relay. A place lasts as long
//! as the connection to its relay; libp2p renews it.
//!
//! Nodes behind a proxy reach only relays with a web address. Every node, even a public one, therefore keeps places at those.

use std::time::{Duration, Instant};

use libp2p::core::transport::ListenerId;
use libp2p::kad::KBucketKey;
use libp2p::multiaddr::Protocol;
use libp2p::{Multiaddr, PeerId};

use crate::reach::{has_websocket, is_web};

/// Places that a node keeps.
const PLACES_MAX: usize = 2;
/// How long a relay that refused is not asked again: it may be full.
const REFUSED_PAUSE: Duration = Duration::from_secs(600);
/// Pause before a place is requested again that was held and lost, as when one of two connections to its relay closes.
const LOST_PAUSE: Duration = Duration::from_secs(2);
/// Addresses of one relay that others are told beside its web address: one for QUIC and one for TCP.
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
    /// Its web address, or else where it was dialled.
    addr: Multiaddr,
    state: State,
    /// Where this node is reached through it.
    through: Vec<Multiaddr>,
}

/// The relays that this node is connected to.
#[derive(Debug)]
pub(crate) struct Places {
    /// Those with a web address first, then the nearest.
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
                .sort_by_key(|relay| (!is_web(&relay.addr), own.distance(&KBucketKey::from(relay.peer))));
        }
    }

    /// A peer is gone, or offers no places any more.
    pub(crate) fn gone(&mut self, peer: &PeerId) {
        self.relays.retain(|relay| relay.peer != *peer);
    }

    /// The next relay to ask and its address. The caller reports with [`Self::asked`] or [`Self::refused`].
    pub(crate) fn due(&self, now: Instant, is_public: bool) -> Option<(PeerId, Multiaddr)> {
        let is_due = |relay: &&Relay| matches!(relay.state, State::Free(at) if at <= now);
        let due = self.relays.iter().find(is_due)?;
        let has_web = is_web(&due.addr);
        let counts =
            |relay: &&Relay| matches!(relay.state, State::Held(_)) && (!has_web || is_web(&relay.addr));
        if self.relays.iter().filter(counts).count() >= PLACES_MAX || (is_public && !has_web) {
            return None;
        }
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
            let was_held = !std::mem::take(&mut relay.through).is_empty();
            relay.state = State::Free(now + if was_held { LOST_PAUSE } else { REFUSED_PAUSE });
        }
    }

    /// Where this node is reached through relays.
    pub(crate) fn addresses(&self) -> Vec<Multiaddr> {
        let through = self.relays.iter().flat_map(|relay| {
            let web = relay.through.iter().filter(|addr| has_websocket(addr));
            let others = relay.through.iter().filter(|addr| !has_websocket(addr));
            web.take(1).chain(others.take(ADDRESSES_MAX))
        });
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
        let (relay, at) = places.due(now, false)?;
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
    fn a_public_node_keeps_a_place_only_at_a_web_relay_and_renews_it_soon() {
        let now = Instant::now();
        let (mut places, _) = connected_to(3, now);
        assert_eq!(places.due(now, true), None);
        while ask(&mut places, now).is_some() {}
        let (relay, listener) = (PeerId::random(), ListenerId::next());
        let web: Multiaddr = "/dns/pilot.example/tcp/443/tls/ws".parse().unwrap();
        places.offered(relay, web.clone(), now);
        assert_eq!(places.due(now, true), Some((relay, web.clone())));
        places.asked(&relay, listener);
        for port in 1..=3 {
            places.reached(listener, format!("/ip4/192.0.2.1/tcp/{port}").parse().unwrap());
        }
        places.reached(listener, web.clone());
        assert_eq!(places.addresses()[0], web);
        places.lost(listener, now);
        assert_eq!(places.due(now + LOST_PAUSE, true), Some((relay, web)));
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
