//! How nodes find each other: the routing table of Kademlia, what peers say about themselves, and multicast DNS.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use libp2p::kad::store::MemoryStore;
use libp2p::kad::{self, Mode, PeerInfo, QueryId};
use libp2p::{Multiaddr, PeerId, identify, relay};

use super::Shell;
use crate::behaviour::{kad_protocol, network_protocol};
use crate::identity::node_key_of;
use crate::message::Event;
use crate::reach::{Scope, is_reachable, is_web, scope_of};

/// Addresses of one peer that Kademlia is told.
const PEER_ADDRESSES_MAX: usize = 8;
/// Peers dialled from one multicast DNS answer.
const MDNS_DIALS_MAX: usize = 16;
/// Least time between two tries to put a peer into a full bucket. For each, Kademlia dials the bucket's oldest entry, whose
/// own bucket may be full too: without a pause one connection would open the next, all over the network.
const CROWDING_INTERVAL: Duration = Duration::from_mins(20);

impl Shell {
    /// Another node opens a connection to this one, which can therefore answer Kademlia's queries. This is done before
    /// the connection stands, so that the first peer learns it with the rest of what this node says about itself.
    ///
    /// A node of the same machine counts: only such nodes can use the addresses then, and others leave them out.
    pub(super) fn reached(&mut self) {
        let kad = &mut self.swarm.behaviour_mut().kad;
        if kad.mode() == Mode::Client {
            tracing::debug!("this node is reachable: now serving Kademlia queries");
            kad.set_mode(Some(Mode::Server));
        }
    }

    /// A peer described itself, at first or because something changed.
    pub(super) fn identified(&mut self, peer: PeerId, mut info: identify::Info) {
        if info.protocol_version != network_protocol(&self.network) {
            self.turn_away(peer);
            return;
        }
        self.observed(peer, &info.observed_addr);
        let admission = &mut self.swarm.behaviour_mut().admission;
        admission.seen(&peer, info.observed_addr);
        // Only the first few are kept, and some nodes can use no other.
        info.listen_addrs.sort_by_key(|addr| !is_web(addr));
        if info.protocols.contains(&relay::HOP_PROTOCOL_NAME) {
            self.offered(peer, &info.listen_addrs);
        } else {
            self.relays.places.gone(&peer);
            self.tell_elsewhere();
        }
        if kad_protocol(&self.network).is_ok_and(|name| info.protocols.contains(&name)) {
            self.route(peer, info.listen_addrs);
        }
    }

    fn turn_away(&mut self, peer: PeerId) {
        let admission = &mut self.swarm.behaviour_mut().admission;
        let dialled = admission.dialled(&peer).pop();
        admission.shun(peer, Instant::now());
        // An error says that it has gone already.
        let _ = self.swarm.disconnect_peer_id(peer);
        if self.bootstrap.contains(&peer) {
            tracing::warn!(%peer, "a bootstrap node belongs to another network: check that the network names match");
        }
        if let Some(addr) = dialled {
            self.emit(Event::DialFailed {
                peer: node_key_of(&peer),
                addr: Some(addr),
                cause: "the node belongs to another network".to_owned(),
            });
        }
    }

    /// Keeps in the routing table where a peer can be dialled: the addresses that it tells now, and those at which this
    /// node has dialled it.
    fn route(&mut self, peer: PeerId, told: Vec<Multiaddr>) {
        let parts = self.swarm.behaviour_mut();
        let Some(met) = parts.admission.met(&peer) else {
            return;
        };
        let reachable = told.into_iter().filter(|addr| is_reachable(addr, met));
        let mut addrs = parts.admission.dialled(&peer);
        addrs.extend(reachable.take(PEER_ADDRESSES_MAX));
        let addrs: Vec<_> = addrs
            .into_iter()
            .filter_map(|addr| addr.with_p2p(peer).ok())
            .collect();
        let known = addresses_of(&mut parts.kad, peer);
        let entries = parts.kad.kbucket(peer).map_or(0, |bucket| bucket.num_entries());
        if known.is_empty() && entries >= kad::K_VALUE.get() {
            if self.crowded_at.elapsed() < CROWDING_INTERVAL {
                return;
            }
            self.crowded_at = Instant::now();
        }
        for addr in &addrs {
            parts.kad.add_address(&peer, addr.clone());
        }
        for old in known.iter().filter(|old| !addrs.contains(old)) {
            parts.kad.remove_address(&peer, old);
        }
    }

    /// Whether the routing table has more than one bucket's worth. Until then Kademlia answers each new entry with lookups,
    /// which would open again whatever connections were closed.
    pub(super) fn knows_many(&mut self) -> bool {
        let buckets = self.swarm.behaviour_mut().kad.kbuckets();
        buckets.map(|bucket| bucket.num_entries()).sum::<usize>() > kad::K_VALUE.get()
    }

    /// Kademlia has looked for this node's neighbours, and would now look into every farther bucket, with some 30 connections
    /// for each. Peers that the node draws from all known addresses fill those buckets already.
    pub(super) fn spare_lookup(&mut self, bootstrap: QueryId) {
        if let Some(mut next) = self.swarm.behaviour_mut().kad.query_mut(&bootstrap) {
            next.finish();
        }
    }

    /// Looks a peer up and dials it.
    pub(super) fn find(&mut self, peer: PeerId) {
        if self.is_self_or_connected(&peer) {
            return;
        }
        if !self.finds.add(peer) {
            self.not_found(peer, "too many pending lookups");
        }
        self.look_up();
    }

    fn look_up(&mut self) {
        while let Some(peer) = self.finds.next() {
            let query = self.swarm.behaviour_mut().kad.get_closest_peers(peer);
            self.finds.begun(query, peer);
        }
    }

    /// The end of a lookup. Kademlia asks whomever it hears of, so it has mostly dialled the peer by now.
    pub(super) fn looked_up(&mut self, query: QueryId, found: Vec<PeerInfo>) {
        let Some(peer) = self.finds.ended(query) else {
            return;
        };
        self.look_up();
        let of_peer = found.into_iter().filter(|info| info.peer_id == peer);
        let addrs: Vec<_> = of_peer.flat_map(|info| info.addrs).collect();
        if !addrs.is_empty() {
            self.order_dial(Some(peer), addrs, vec![None]);
        } else if !self.is_self_or_connected(&peer) {
            self.not_found(peer, "none of the queried nodes knows its address");
        }
    }

    fn not_found(&mut self, peer: PeerId, cause: &str) {
        self.emit(Event::DialFailed {
            peer: node_key_of(&peer),
            addr: None,
            cause: cause.to_owned(),
        });
    }

    /// Dials peers of the local network.
    pub(super) fn discovered(&mut self, found: Vec<(PeerId, Multiaddr)>) {
        let mut peers: BTreeMap<PeerId, Vec<Multiaddr>> = BTreeMap::new();
        for (peer, addr) in found {
            // Peers tell all their addresses; loopback would lead to this machine.
            if node_key_of(&peer).is_some() && scope_of(&addr) >= Some(Scope::Site) {
                peers.entry(peer).or_default().push(addr);
            }
        }
        for (peer, addrs) in peers.into_iter().take(MDNS_DIALS_MAX) {
            self.order_dial(Some(peer), addrs, Vec::new());
        }
    }
}

/// What the routing table has about a peer.
fn addresses_of(kad: &mut kad::Behaviour<MemoryStore>, peer: PeerId) -> Vec<Multiaddr> {
    let Some(bucket) = kad.kbucket(peer) else {
        return Vec::new();
    };
    let entry = bucket.iter().find(|entry| *entry.node.key.preimage() == peer);
    entry.map_or_else(Vec::new, |entry| entry.node.value.iter().cloned().collect())
}
