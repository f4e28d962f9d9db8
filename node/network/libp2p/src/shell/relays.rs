//! Relays: a node that others reach offers places to those that nobody can dial, and these keep some.

use std::time::{Duration, Instant};

use libp2p::core::transport::ListenerId;
use libp2p::multiaddr::Protocol;
use libp2p::swarm::ConnectionId;
use libp2p::{Multiaddr, PeerId, relay};

use super::Shell;
use crate::config::NetConfig;
use crate::message::Event;
use crate::places::Places;
use crate::reach::{Scope, has_websocket, is_web, scope_of};
use crate::traffic::Traffic;
use crate::whereabouts::PATIENCE;

/// Addresses of a relay that those with a place are told; each makes their own descriptions longer.
const ADDRESSES_MAX: usize = 4;

/// What the shell knows of relays.
#[derive(Debug)]
pub(super) struct Relays {
    pub(super) places: Places,
    traffic: Traffic,
    /// Whether this node may be one.
    may_offer: bool,
    /// Whether it may relay more today.
    has_room: bool,
    /// External addresses from the configuration, which are never withdrawn.
    announced: Vec<Multiaddr>,
    /// Addresses on the internet that the router passes on.
    forwarded: Vec<Multiaddr>,
    /// Circuits that this node carries.
    circuits: usize,
    /// What was last told: the addresses that the router passes on, and those through relays.
    told: (Vec<Multiaddr>, Vec<Multiaddr>),
}

impl Relays {
    pub(super) fn new(local: PeerId, traffic: Traffic, config: &NetConfig) -> Self {
        Self {
            places: Places::new(local),
            traffic,
            may_offer: config.relay_bytes_per_day > 0,
            has_room: true,
            announced: config.announce.clone(),
            forwarded: Vec::new(),
            circuits: 0,
            told: (Vec::new(), Vec::new()),
        }
    }

    /// Keeps count of circuits.
    pub(super) fn served(&mut self, event: &relay::Event) {
        self.traffic.count(self.circuits > 0);
        match event {
            relay::Event::CircuitReqAccepted { .. } => self.circuits += 1,
            relay::Event::CircuitClosed { .. } => self.circuits = self.circuits.saturating_sub(1),
            _ => {}
        }
    }
}

impl Shell {
    /// Somebody on the internet who was not connected has dialled this node: it needs no places, and can offer some. Peers
    /// that this node dialled or met through a relay come through holes that are not there for others.
    pub(super) fn reached_from_the_internet(&mut self, connection: ConnectionId) {
        self.whereabouts.dialled(connection);
        let is_of_world = |addr: &&Multiaddr| scope_of(addr) == Some(Scope::World);
        let listening: Vec<_> = self.swarm.listeners().filter(is_of_world).cloned().collect();
        let known = self.swarm.external_addresses().filter(is_of_world).count();
        for addr in listening.into_iter().take(ADDRESSES_MAX.saturating_sub(known)) {
            self.swarm.add_external_address(addr);
        }
        self.offer_places();
        self.tell_elsewhere();
    }

    /// Others reach this node at an address: one that it listens on, or that its router passes on.
    pub(super) fn confirmed(&mut self, addr: Multiaddr) {
        if scope_of(&addr) != Some(Scope::World) {
            return;
        }
        let is_own = self.swarm.listeners().any(|own| *own == addr);
        if !is_own && !self.relays.forwarded.contains(&addr) {
            tracing::info!(address = %addr, "the router forwards this address to the node");
            self.relays.forwarded.push(addr);
            self.tell_elsewhere();
        }
        self.offer_places();
    }

    pub(super) fn expired(&mut self, addr: &Multiaddr) {
        self.relays.forwarded.retain(|held| held != addr);
        self.offer_places();
        self.tell_elsewhere();
    }

    /// Stops advertising an address at which others reached this node.
    pub(super) fn withdraw(&mut self, addr: &Multiaddr) {
        if !self.relays.announced.contains(addr) {
            self.swarm.remove_external_address(addr);
        }
        self.offer_places();
    }

    /// Stops advertising the addresses that a router forwarded.
    pub(super) fn withdraw_forwarded(&mut self) {
        for addr in std::mem::take(&mut self.relays.forwarded) {
            self.withdraw(&addr);
        }
        self.tell_elsewhere();
    }

    /// Offers places, if this node knows where others reach it and may relay more today.
    pub(super) fn offer_places(&mut self) {
        let is_known = |addr| scope_of(addr) == Some(Scope::World);
        let offers = self.relays.may_offer && self.relays.has_room;
        let status = if offers && self.swarm.external_addresses().any(is_known) {
            relay::Status::Enable
        } else {
            relay::Status::Disable
        };
        self.swarm.behaviour_mut().relay.set_status(Some(status));
    }

    /// A peer offers places. Others can dial it where this node dialled it on the internet, or at its web address, which is
    /// believed only of a peer that this node chose.
    pub(super) fn offered(&mut self, peer: PeerId, told: &[Multiaddr]) {
        let dialled = self.admission().dialled(&peer);
        let is_chosen = !dialled.is_empty() || self.bootstrap.contains(&peer);
        let web = told.iter().filter(|addr| is_chosen && is_web(addr)).cloned();
        let open = web
            .chain(dialled)
            .find(|addr| scope_of(addr) == Some(Scope::World));
        if let Some(addr) = open {
            self.relays.places.offered(peer, addr, Instant::now());
        }
    }

    /// Asks relays for places where this node needs some.
    pub(super) fn keep_places(&mut self) {
        let now = Instant::now();
        self.relays.traffic.count(self.relays.circuits > 0);
        let has_room = self.relays.traffic.may_relay(now);
        if self.relays.may_offer && has_room != self.relays.has_room {
            self.relays.has_room = has_room;
            if !has_room {
                tracing::warn!(
                    "this node's daily relay quota is used up (`relay_bytes_per_day` in network.toml)"
                );
            }
            self.offer_places();
        }
        // Where the internet may reach this node, somebody may still connect to it.
        let patience = match self.swarm.listeners().filter_map(scope_of).max() {
            Some(Scope::World) => PATIENCE,
            _ => Duration::ZERO,
        };
        let has_waited = |since: Instant| now.saturating_duration_since(since) >= patience;
        self.tell_elsewhere();
        let is_public = self.whereabouts.is_reached(now) || !self.peers_since.is_some_and(has_waited);
        while let Some((relay, addr)) = self.relays.places.due(now, is_public) {
            let addr = addr.with_p2p(relay).unwrap_or_else(|addr| addr);
            match self.swarm.listen_on(addr.with(Protocol::P2pCircuit)) {
                Ok(listener) => self.relays.places.asked(&relay, listener),
                Err(error) => {
                    tracing::debug!(%relay, %error, "cannot request a relay reservation");
                    self.relays.places.refused(&relay, now);
                }
            }
        }
    }

    /// A relay refused a place, or ended it.
    pub(super) fn place_lost(&mut self, listener: ListenerId, error: Option<std::io::Error>) {
        tracing::debug!(?error, "lost a relay reservation");
        self.relays.places.lost(listener, Instant::now());
        self.tell_elsewhere();
    }

    /// Tells where else others reach this node, if that changed.
    pub(super) fn tell_elsewhere(&mut self) {
        let mut relayed = self.relays.places.addresses();
        if self.whereabouts.is_reached(Instant::now()) {
            relayed.retain(has_websocket);
        }
        let now = (self.relays.forwarded.clone(), relayed);
        if now != self.relays.told {
            self.relays.told.clone_from(&now);
            let (forwarded, relayed) = now;
            self.emit(Event::Elsewhere { forwarded, relayed });
        }
    }
}
