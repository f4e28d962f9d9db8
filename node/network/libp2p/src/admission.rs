//! Who may connect: bounds on established connections in all, from outside, per peer, per IP address and per subnet,
//! and Ed25519 keys only. Connections that are still being made are counted by [`Handshakes`].
//!
//! The bounds per address concern inbound connections, for those are what an attacker with one machine or one prefix
//! can open at will. Loopback is exempt from both, private ranges from the bound per subnet.
//!
//! Above the bounds lies a reserve of [`RESERVE`] inbound connections, so that a full node can tell newcomers of others
//! before it closes their connection. Where nobody does that, the newest of them are [`Admission::overdue`] after
//! [`RESERVE_TIME`].
//!
//! Connections through relays serve until a direct one stands, and end when they are not used: others pay for them.

use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;
use std::net::IpAddr;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use libp2p::core::Endpoint;
use libp2p::core::transport::PortUse;
use libp2p::multiaddr::Protocol;
use libp2p::swarm::{
    CloseConnection, ConnectionClosed, ConnectionDenied, ConnectionId, FromSwarm, NetworkBehaviour, THandler,
    THandlerInEvent, THandlerOutEvent, ToSwarm, dummy,
};
use libp2p::{Multiaddr, PeerId};

use crate::config::{LOOKUPS_KEPT, Limits, RESERVE};
use crate::handshakes::{Handshakes, Source};
use crate::identity::node_key_of;
use crate::reach::{
    ip_of, is_private, is_reachable, is_relayed, is_web, own_address_towards, peer_of, place_of, port_of,
    subnet,
};

/// How long a connection above the bounds stays open when nobody closes it.
pub(crate) const RESERVE_TIME: Duration = Duration::from_secs(20);
/// Age from which a connection is taken for dead when its peer opens another: nobody dials a peer that it is connected
/// to, and two that dial each other at once are done within this time.
const REPLACED_AGE: Duration = Duration::from_secs(2);
/// Age from which two connections to one peer are one too many.
const DOUBLE_AGE: Duration = Duration::from_secs(60);
/// How long a connection that a lookup made is kept without a request.
const LOOKUP_IDLE: Duration = Duration::from_secs(60);
/// How long a connection through a relay is kept beside a direct one: what it carries comes to its end.
const RELAYED_BESIDE_DIRECT: Duration = Duration::from_secs(2);
/// How long a connection through a relay is kept without a request.
const RELAYED_IDLE: Duration = Duration::from_secs(60);
/// How long a node of another network is kept out. It may have been set up anew by then.
const STRANGER_TIME: Duration = Duration::from_secs(600);
/// Nodes of other networks that are remembered.
const STRANGERS_MAX: usize = 1024;
/// Addresses of relays that are remembered.
const RELAY_ADDRESSES_MAX: usize = 64;

/// Why a connection was refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Denied {
    #[error("this node has reached the limit of {bound} connections")]
    Full { bound: u32 },
    #[error("the peer has reached the limit of {bound} connections")]
    TooManyOfPeer { bound: u32 },
    #[error("{ip} has reached the limit of {bound} connections")]
    TooManyFromIp { ip: IpAddr, bound: u32 },
    #[error("the subnet of {ip} has reached the limit of {bound} connections")]
    TooManyFromSubnet { ip: IpAddr, bound: u32 },
    #[error("the peer was seen at a different address")]
    Elsewhere,
    #[error("a different node is connected at this address")]
    Replaced,
    #[error("the node belongs to another network")]
    OtherNetwork,
    #[error("the peer's identity is not an Ed25519 key")]
    NotEd25519,
}

/// An established connection.
#[derive(Debug)]
struct Established {
    peer: PeerId,
    inbound: bool,
    /// Whether it goes through a relay.
    relayed: bool,
    /// Whether a lookup made it.
    of_lookup: bool,
    /// Where the peer was dialled or came from.
    addr: Multiaddr,
    /// This node's own address on the way there; `None` when the system tells of no way.
    from: Option<IpAddr>,
    since: Instant,
    /// When a request last went either way.
    used: Instant,
}

impl Established {
    fn age(&self, now: Instant) -> Duration {
        now.saturating_duration_since(self.since)
    }

    /// Whether the peer of another connection, which it answers at, opened this one to test whether it reaches this node.
    /// For that it takes a new port; otherwise nodes dial from the port that they listen on.
    fn is_dial_back(&self, other: &Self) -> bool {
        self.inbound && !other.inbound && !is_web(&self.addr) && port_of(&self.addr) != port_of(&other.addr)
    }

    /// How long no request has gone either way.
    fn idle(&self, now: Instant) -> Duration {
        now.saturating_duration_since(self.used)
    }
}

/// The established connections and their bounds.
#[derive(Debug)]
pub(crate) struct Admission {
    limits: Limits,
    /// In the order in which they were begun.
    connections: BTreeMap<ConnectionId, Established>,
    /// Connections that are dead: a newer one of the same peer replaces them, or this node's address is gone.
    dead: VecDeque<(PeerId, ConnectionId)>,
    /// Where peers saw this node come from, to be told to the other parts.
    seen: Vec<Multiaddr>,
    /// Nodes of other networks, and until when they are kept out.
    strangers: BTreeMap<PeerId, Instant>,
    handshakes: Handshakes,
    /// From the latest dials through relays.
    relay_addresses: VecDeque<Multiaddr>,
}

impl Admission {
    pub(crate) fn new(limits: Limits) -> Self {
        Self {
            handshakes: Handshakes::new(limits.pending_in_max),
            limits,
            connections: BTreeMap::new(),
            dead: VecDeque::new(),
            seen: Vec::new(),
            strangers: BTreeMap::new(),
            relay_addresses: VecDeque::new(),
        }
    }

    /// Connections above the bounds.
    fn above(&self) -> u32 {
        let inbound = self.count(|held| held.inbound);
        let above_inbound = inbound.saturating_sub(self.limits.connections_in_max());
        above_inbound.max(self.count(|_| true).saturating_sub(self.limits.connections_max))
    }

    /// The newest inbound connections, as many as are above the bounds, whose time is over.
    pub(crate) fn overdue(&self, now: Instant) -> Vec<ConnectionId> {
        let above = usize::try_from(self.above()).unwrap_or(usize::MAX);
        let newest = self.connections.iter().rev().filter(|(_, held)| held.inbound);
        newest
            .take(above)
            .filter(|(_, held)| held.age(now) >= RESERVE_TIME)
            .map(|(id, _)| *id)
            .collect()
    }

    /// Connections through relays that are of no use any more.
    pub(crate) fn relayed_in_vain(&self, now: Instant) -> Vec<ConnectionId> {
        let is_direct = |peer: PeerId| {
            let mut held = self.connections.values();
            held.any(|held| held.peer == peer && !held.relayed && held.age(now) >= RELAYED_BESIDE_DIRECT)
        };
        let relayed = self.connections.iter().filter(|(_, held)| held.relayed);
        relayed
            .filter(|(_, held)| held.idle(now) >= RELAYED_IDLE || is_direct(held.peer))
            .map(|(id, _)| *id)
            .collect()
    }

    /// Connections by which a peer tested whether it reaches this node.
    pub(crate) fn dial_backs(&self, peer: &PeerId) -> Vec<ConnectionId> {
        let of_peer = || self.connections.iter().filter(|(_, held)| held.peer == *peer);
        let is_one = |held: &Established| of_peer().any(|(_, other)| held.is_dial_back(other));
        of_peer()
            .filter(|(_, held)| is_one(held))
            .map(|(id, _)| *id)
            .collect()
    }

    /// A lookup of Kademlia made this connection.
    pub(crate) fn of_lookup(&mut self, connection: ConnectionId) {
        if let Some(held) = self.connections.get_mut(&connection) {
            held.of_lookup = true;
        }
    }

    /// Connections that lookups left behind, where there are enough others. Relays in use stay.
    pub(crate) fn left_by_lookups(&self, now: Instant) -> Vec<ConnectionId> {
        let surplus = self.count(|_| true).saturating_sub(LOOKUPS_KEPT);
        let carries = |peer: PeerId| {
            let mut relayed = self.connections.values().filter(|held| held.relayed);
            relayed.any(|held| held.addr.iter().any(|part| part == Protocol::P2p(peer)))
        };
        let is_left =
            |held: &Established| held.of_lookup && held.idle(now) >= LOOKUP_IDLE && !carries(held.peer);
        let left = self.connections.iter().filter(|(_, held)| is_left(held));
        left.take(usize::try_from(surplus).unwrap_or(usize::MAX))
            .map(|(id, _)| *id)
            .collect()
    }

    /// A request goes to a peer or comes from it.
    pub(crate) fn used(&mut self, peer: &PeerId, now: Instant) {
        let held = self.connections.values_mut().filter(|held| held.peer == *peer);
        held.for_each(|held| held.used = now);
    }

    /// Connections to peers that have another. Both ends keep the one that the lesser peer id opened; among several of
    /// these the one that opened them decides, for only it knows their order.
    pub(crate) fn doubles(&self, local: PeerId, now: Instant) -> Vec<ConnectionId> {
        let mut peers: BTreeMap<PeerId, Vec<(ConnectionId, bool)>> = BTreeMap::new();
        for (id, held) in self.connections.iter().filter(|(_, held)| !held.relayed) {
            if held.age(now) >= DOUBLE_AGE {
                peers.entry(held.peer).or_default().push((*id, held.inbound));
            }
        }
        let surplus = |(peer, held): (PeerId, Vec<_>)| surplus(local < peer, &held);
        peers.into_iter().flat_map(surplus).collect()
    }

    /// Where a connected peer was dialled or came from.
    pub(crate) fn met(&self, peer: &PeerId) -> Option<&Multiaddr> {
        let mut newest = self.connections.values().rev().filter(|held| !held.relayed);
        newest.find(|held| held.peer == *peer).map(|held| &held.addr)
    }

    /// Direct inbound connections to one of these addresses of this node, with where they came from.
    pub(crate) fn inbound_at(&self, own: &[IpAddr]) -> BTreeMap<ConnectionId, Multiaddr> {
        let direct = self
            .connections
            .iter()
            .filter(|(_, held)| held.inbound && !held.relayed);
        direct
            .filter(|(_, held)| held.from.is_some_and(|from| own.contains(&from)))
            .map(|(id, held)| (*id, held.addr.clone()))
            .collect()
    }

    /// The addresses at which this node dialled a connected peer.
    pub(crate) fn dialled(&self, peer: &PeerId) -> Vec<Multiaddr> {
        let direct = self.connections.values().filter(|held| !held.relayed);
        let outbound = direct.filter(|held| !held.inbound);
        outbound
            .filter(|held| held.peer == *peer)
            .map(|held| held.addr.clone())
            .collect()
    }

    /// A peer that this node dialled saw it come from an address. Identify tells the other parts of it with the port that is
    /// listened on, which is wrong where the router has given that port to another machine.
    pub(crate) fn seen(&mut self, peer: &PeerId, addr: Multiaddr) {
        if !self.dialled(peer).is_empty() {
            self.seen.push(addr);
        }
    }

    /// Keeps a node of another network out for a while, so that neither end dials again and again.
    pub(crate) fn shun(&mut self, peer: PeerId, now: Instant) {
        self.strangers.retain(|_, until| *until > now);
        if self.strangers.len() < STRANGERS_MAX {
            self.strangers.insert(peer, now + STRANGER_TIME);
        }
    }

    fn count(&self, wanted: impl Fn(&Established) -> bool) -> u32 {
        let count = self.connections.values().filter(|held| wanted(held)).count();
        u32::try_from(count).unwrap_or(u32::MAX)
    }

    /// Whether one more inbound connection from an address is within the bounds and the reserve.
    fn check_inbound(&self, from: &Multiaddr) -> Result<(), Denied> {
        if self.above() >= RESERVE {
            let bound = self.limits.connections_max;
            return Err(Denied::Full { bound });
        }
        ip_of(from).map_or(Ok(()), |ip| self.check_ip(ip.to_canonical()))
    }

    /// Notes the addresses of the relays in a dial, and returns those of the dialled peer. libp2p dials a relay only at the
    /// address of the first circuit, which is QUIC, and fails the other circuits meanwhile.
    fn relay_fallback(&mut self, peer: Option<PeerId>, addrs: &[Multiaddr]) -> Vec<Multiaddr> {
        for addr in addrs.iter().filter(|addr| is_relayed(addr)) {
            let relay = addr
                .iter()
                .take_while(|part| *part != Protocol::P2pCircuit)
                .collect();
            if !self.relay_addresses.contains(&relay) {
                self.relay_addresses.push_front(relay);
                self.relay_addresses.truncate(RELAY_ADDRESSES_MAX);
            }
        }
        let of_peer = self.relay_addresses.iter().filter(|addr| peer_of(addr) == peer);
        of_peer.cloned().collect()
    }

    fn check_ip(&self, ip: IpAddr) -> Result<(), Denied> {
        if ip.is_loopback() {
            return Ok(());
        }
        let from = |wanted: &dyn Fn(IpAddr) -> bool| {
            self.count(|held| held.inbound && ip_of(&held.addr).is_some_and(|ip| wanted(ip.to_canonical())))
        };
        let bound = self.limits.connections_per_ip_max;
        if from(&|other| other == ip) >= bound {
            return Err(Denied::TooManyFromIp { ip, bound });
        }
        let bound = self.limits.connections_per_subnet_max;
        if !is_private(ip) && from(&|other| subnet(other) == subnet(ip)) >= bound {
            return Err(Denied::TooManyFromSubnet { ip, bound });
        }
        Ok(())
    }

    /// Whether one more connection that this node opens is within the bounds.
    fn check_outbound(&self) -> Result<(), Denied> {
        let bound = self.limits.connections_max;
        if self.count(|_| true) >= bound {
            return Err(Denied::Full { bound });
        }
        Ok(())
    }

    fn check_peer(&self, peer: &PeerId, relayed: bool, now: Instant) -> Result<(), Denied> {
        if node_key_of(peer).is_none() {
            return Err(Denied::NotEd25519);
        }
        if self.strangers.get(peer).is_some_and(|until| *until > now) {
            return Err(Denied::OtherNetwork);
        }
        let bound = self.limits.connections_per_peer_max;
        // Older ones are about to be replaced, and relayed ones by direct ones.
        let counts = |held: &Established| {
            held.peer == *peer && held.relayed == relayed && held.age(now) < REPLACED_AGE
        };
        if self.count(counts) >= bound {
            return Err(Denied::TooManyOfPeer { bound });
        }
        Ok(())
    }

    fn opened(&mut self, connection: ConnectionId, held: Established) {
        if held.inbound {
            // What a relayed connection still carries may end beside the direct one.
            let is_replaced = |other: &Established| held.relayed || !other.relayed;
            let is_dead = |other: &Established| {
                other.peer == held.peer
                    && is_replaced(other)
                    && !held.is_dial_back(other)
                    && other.age(held.since) >= REPLACED_AGE
            };
            let dead = self.connections.iter().filter(|(_, other)| is_dead(other));
            self.dead.extend(dead.map(|(id, other)| (other.peer, *id)));
        }
        self.connections.insert(connection, held);
    }

    /// An address of this node is gone, as when a laptop changes networks. What its connections carried gets no answer
    /// any more, which they would notice after most of a minute.
    fn lost(&mut self, own: IpAddr) {
        let dead = self.connections.iter().filter(|(_, held)| held.from == Some(own));
        self.dead.extend(dead.map(|(id, held)| (held.peer, *id)));
    }
}

/// Which of the connections to one peer to close, given whether this node has the lesser id, and of each connection
/// whether it is inbound.
fn surplus(local_is_less: bool, held: &[(ConnectionId, bool)]) -> Vec<ConnectionId> {
    let of_lesser = !local_is_less;
    let has_lesser = held.iter().any(|(_, inbound)| *inbound == of_lesser);
    let kept = if has_lesser { of_lesser } else { !of_lesser };
    let newest = held.iter().rev().find(|(_, inbound)| *inbound == kept);
    let is_surplus = |found: &&(ConnectionId, bool)| found.1 != kept || (!found.1 && Some(*found) != newest);
    held.iter().filter(is_surplus).map(|(id, _)| *id).collect()
}

impl NetworkBehaviour for Admission {
    type ConnectionHandler = dummy::ConnectionHandler;
    type ToSwarm = Infallible;

    fn handle_pending_inbound_connection(
        &mut self,
        connection: ConnectionId,
        local: &Multiaddr,
        remote: &Multiaddr,
    ) -> Result<(), ConnectionDenied> {
        self.check_inbound(remote).map_err(ConnectionDenied::new)?;
        self.handshakes
            .begin(connection, Source::of(local, remote))
            .map_err(ConnectionDenied::new)
    }

    fn handle_established_inbound_connection(
        &mut self,
        _: ConnectionId,
        peer: PeerId,
        local: &Multiaddr,
        remote: &Multiaddr,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        self.check_peer(&peer, is_relayed(local), Instant::now())
            .and_then(|()| self.check_inbound(remote))
            .map_err(ConnectionDenied::new)?;
        Ok(dummy::ConnectionHandler)
    }

    fn handle_pending_outbound_connection(
        &mut self,
        _: ConnectionId,
        peer: Option<PeerId>,
        addrs: &[Multiaddr],
        _: Endpoint,
    ) -> Result<Vec<Multiaddr>, ConnectionDenied> {
        let relayed = addrs.first().is_some_and(is_relayed);
        // Peers name the addresses at which they want to be dialled back, or through a hole.
        let mut connected = self.connections.values().rev();
        let met = connected
            .find(|held| Some(held.peer) == peer)
            .map(|held| &held.addr);
        if met.is_some_and(|met| !addrs.iter().any(|addr| is_reachable(addr, met))) {
            return Err(ConnectionDenied::new(Denied::Elsewhere));
        }
        // The dial would reach the connected node, which would take its existing connection for dead.
        let mut others = (self.connections.values())
            .filter(|held| !held.relayed && is_web(&held.addr) && peer.is_some_and(|peer| peer != held.peer));
        if others.any(|held| {
            addrs
                .iter()
                .any(|addr| !is_relayed(addr) && place_of(addr) == place_of(&held.addr))
        }) {
            return Err(ConnectionDenied::new(Denied::Replaced));
        }
        peer.map_or(Ok(()), |peer| self.check_peer(&peer, relayed, Instant::now()))
            .and_then(|()| self.check_outbound())
            .map_err(ConnectionDenied::new)?;
        Ok(self.relay_fallback(peer, addrs))
    }

    fn handle_established_outbound_connection(
        &mut self,
        _: ConnectionId,
        peer: PeerId,
        addr: &Multiaddr,
        _: Endpoint,
        _: PortUse,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        self.check_peer(&peer, is_relayed(addr), Instant::now())
            .and_then(|()| self.check_outbound())
            .map_err(ConnectionDenied::new)?;
        Ok(dummy::ConnectionHandler)
    }

    fn on_swarm_event(&mut self, event: FromSwarm<'_>) {
        match event {
            FromSwarm::ListenFailure(failure) => self.handshakes.end(failure.connection_id),
            FromSwarm::ConnectionEstablished(established) => {
                self.handshakes.end(established.connection_id);
                let addr = established.endpoint.get_remote_address().clone();
                let now = Instant::now();
                let held = Established {
                    peer: established.peer_id,
                    inbound: established.endpoint.is_listener(),
                    relayed: established.endpoint.is_relayed(),
                    of_lookup: false,
                    from: ip_of(&addr).and_then(own_address_towards),
                    addr,
                    since: now,
                    used: now,
                };
                self.opened(established.connection_id, held);
            }
            FromSwarm::ConnectionClosed(ConnectionClosed { connection_id, .. }) => {
                self.connections.remove(&connection_id);
            }
            // An address through a relay begins with that of the relay.
            FromSwarm::ExpiredListenAddr(expired) if !is_relayed(expired.addr) => {
                if let Some(own) = ip_of(expired.addr) {
                    self.lost(own);
                }
            }
            _ => {}
        }
    }

    fn on_connection_handler_event(&mut self, _: PeerId, _: ConnectionId, event: THandlerOutEvent<Self>) {
        match event {}
    }

    fn poll(&mut self, _: &mut Context<'_>) -> Poll<ToSwarm<Self::ToSwarm, THandlerInEvent<Self>>> {
        if let Some(addr) = self.seen.pop() {
            return Poll::Ready(ToSwarm::NewExternalAddrCandidate(addr));
        }
        match self.dead.pop_front() {
            Some((peer_id, id)) => Poll::Ready(ToSwarm::CloseConnection {
                peer_id,
                connection: CloseConnection::One(id),
            }),
            None => Poll::Pending,
        }
    }
}

#[cfg(test)]
mod tests;
