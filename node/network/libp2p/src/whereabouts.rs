//! Whether the internet reaches this node, and when that has to be tested again.
//!
//! Pure: time is passed in. A node counts as reachable only while a connection that proves it is open, so no change of network,
//! router or firewall leaves it without relays for good. It has moved when one of its own addresses comes or goes, or when no peer
//! sees it at its former public address any more and one sees it at another.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::time::{Duration, Instant};

use libp2p::PeerId;
use libp2p::swarm::ConnectionId;

/// How long a node that has just been reachable waits for another inbound connection.
pub(crate) const PATIENCE: Duration = Duration::from_secs(30);
/// Addresses that appear within this time of the start are those that the machine already had.
const STARTUP: Duration = Duration::from_secs(1);
/// Changes of interfaces within this time are one move.
const SETTLE: Duration = Duration::from_secs(2);
/// Least time between two moves that only peers report, because any peer can claim any address.
const REPORTED_PAUSE: Duration = Duration::from_mins(10);

#[derive(Debug)]
pub(crate) struct Whereabouts {
    started: Instant,
    /// Open connections that strangers on the internet have made to this node.
    proofs: BTreeSet<ConnectionId>,
    /// Until when the last of them still counts.
    proved_until: Option<Instant>,
    /// Where connected peers on the internet see this node. IPv6 addresses are not translated.
    observed: BTreeMap<PeerId, Ipv4Addr>,
    public: Option<Ipv4Addr>,
    /// When the node has settled after a move.
    settles_at: Option<Instant>,
    /// When peers last reported a move.
    reported_at: Option<Instant>,
}

impl Whereabouts {
    pub(crate) const fn new(now: Instant) -> Self {
        Self {
            started: now,
            proofs: BTreeSet::new(),
            proved_until: None,
            observed: BTreeMap::new(),
            public: None,
            settles_at: None,
            reported_at: None,
        }
    }

    /// Whether the internet reaches this node directly.
    pub(crate) fn is_reached(&self, now: Instant) -> bool {
        !self.proofs.is_empty() || self.proved_until.is_some_and(|until| now < until)
    }

    /// Somebody on the internet who was not connected has dialled this node.
    pub(crate) fn dialled(&mut self, connection: ConnectionId) {
        self.proofs.insert(connection);
    }

    /// After a move, only the connections that it has left intact prove anything.
    pub(crate) fn retain_proofs(&mut self, is_intact: impl Fn(&ConnectionId) -> bool) {
        self.proofs.retain(is_intact);
    }

    /// A connection has closed; `gone` is its peer if it was the last one.
    pub(crate) fn closed(&mut self, connection: ConnectionId, gone: Option<PeerId>, now: Instant) {
        if self.proofs.remove(&connection) {
            self.proved_until = Some(now + PATIENCE);
        }
        if let Some(peer) = gone {
            self.observed.remove(&peer);
        }
    }

    /// A peer that this node dialled on the internet sees it at this address.
    pub(crate) fn observed(&mut self, peer: PeerId, ip: IpAddr) {
        if let IpAddr::V4(ip) = ip {
            self.observed.insert(peer, ip);
        }
    }

    /// Whether a connected peer sees this node at this address.
    pub(crate) fn is_observed(&self, ip: IpAddr) -> bool {
        self.observed.values().any(|observed| *observed == ip)
    }

    /// An address of one of this machine's interfaces has come or gone.
    pub(crate) fn interface_changed(&mut self, is_lost: bool, now: Instant) {
        if is_lost || now >= self.started + STARTUP {
            self.settles_at.get_or_insert(now + SETTLE);
        }
    }

    /// Whether the node has moved since the last call.
    pub(crate) fn take_move(&mut self, now: Instant) -> bool {
        let is_current = self.public.is_some_and(|ip| self.is_observed(ip.into()));
        let other = self.observed.values().next().copied().filter(|_| !is_current);
        let may_report = self.reported_at.is_none_or(|at| now >= at + REPORTED_PAUSE);
        if self.settles_at.take_if(|at| now >= *at).is_none() {
            if self.public.is_none() {
                self.public = other;
                return false;
            }
            if other.is_none() || !may_report || self.settles_at.is_some() {
                return false;
            }
            self.reported_at = Some(now);
        }
        // Where peers see the node after this is not another move.
        self.public = self.public.filter(|_| is_current).or(other);
        self.proved_until = None;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOME: [u8; 4] = [198, 51, 100, 1];
    const OFFICE: [u8; 4] = [198, 51, 100, 2];

    fn running() -> (Whereabouts, Instant) {
        let start = Instant::now();
        (Whereabouts::new(start), start + SETTLE)
    }

    #[test]
    fn a_node_is_reached_until_shortly_after_its_last_visitor_leaves() {
        let (mut node, now) = running();
        let [first, second, outbound] = [1, 2, 3].map(ConnectionId::new_unchecked);
        node.closed(outbound, None, now);
        assert!(!node.is_reached(now));
        node.dialled(first);
        node.dialled(second);
        node.closed(first, None, now);
        let later = now + 10 * PATIENCE;
        assert!(node.is_reached(later));
        node.closed(second, None, later);
        assert!(node.is_reached(later) && !node.is_reached(later + PATIENCE));
    }

    #[test]
    fn changes_of_interfaces_are_one_move_which_ends_the_wait_for_visitors() {
        let (mut node, now) = running();
        node.interface_changed(false, node.started);
        assert!(!node.take_move(now), "the addresses at the start");
        let (visitor, peer) = (ConnectionId::new_unchecked(1), PeerId::random());
        node.dialled(visitor);
        node.observed(peer, HOME.into());
        assert!(!node.take_move(now));
        node.interface_changed(true, now);
        node.closed(visitor, Some(peer), now);
        node.interface_changed(false, now + SETTLE / 2);
        assert!(!node.take_move(now + SETTLE / 2));
        let settled = now + SETTLE;
        assert!(node.take_move(settled) && !node.is_reached(settled));
        node.observed(peer, OFFICE.into());
        assert!(!node.take_move(settled) && !node.take_move(settled + PATIENCE));
    }

    #[test]
    fn a_connection_that_closes_after_the_move_that_broke_it_proves_nothing() {
        let (mut node, now) = running();
        let visitor = ConnectionId::new_unchecked(1);
        node.dialled(visitor);
        node.retain_proofs(|_| false);
        node.closed(visitor, None, now);
        assert!(!node.is_reached(now));
    }

    #[test]
    fn an_address_that_is_lost_right_after_the_start_is_a_move() {
        let (mut node, now) = running();
        node.interface_changed(true, node.started);
        assert!(node.take_move(now));
    }

    #[test]
    fn a_new_public_address_is_a_move_once_nobody_sees_the_old_one() {
        let (mut node, now) = running();
        let (old, new) = (PeerId::random(), PeerId::random());
        node.observed(old, HOME.into());
        assert!(!node.take_move(now));
        node.observed(new, OFFICE.into());
        assert!(!node.take_move(now), "it may be lying");
        node.closed(ConnectionId::new_unchecked(1), Some(old), now);
        assert!(node.take_move(now) && !node.take_move(now));
        node.observed(new, HOME.into());
        assert!(!node.take_move(now + REPORTED_PAUSE / 2));
        assert!(node.take_move(now + REPORTED_PAUSE));
    }
}
