//! Dials that were ordered: one at a time for each peer, with all its addresses, and no more at once than leave room
//! for Kademlia's.
//!
//! Pure: time is passed in, the shell dials and reports back. Orders wait for [`GATHER`], so that addresses of one peer
//! that come one by one are dialled together: each dial of its own could end in a connection of its own.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use libp2p::swarm::ConnectionId;
use libp2p::{Multiaddr, PeerId};

use crate::reach::place_of;

/// How long an order waits for further addresses of its peer.
pub(crate) const GATHER: Duration = Duration::from_millis(20);
/// How long an order waits while Kademlia dials the same peer.
const AGAIN: Duration = Duration::from_millis(500);
/// Addresses in one dial.
pub(crate) const ADDRESSES_MAX: usize = 16;
/// Orders that wait.
pub(crate) const WAITING_MAX: usize = 256;

/// A dial.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Order {
    /// Who is to answer, where that is known.
    pub(crate) peer: Option<PeerId>,
    pub(crate) addrs: Vec<Multiaddr>,
    /// Failures to report, each with the address that it names.
    pub(crate) reports: Vec<Option<Multiaddr>>,
    /// The number of the bootstrap node that is dialled.
    pub(crate) bootstrap: Option<usize>,
}

/// Orders that wait and dials under way.
#[derive(Debug)]
pub(crate) struct Dialler {
    at_once_max: usize,
    /// Orders, and when each may begin.
    waiting: VecDeque<(Instant, Order)>,
    under_way: BTreeMap<ConnectionId, Order>,
}

impl Dialler {
    /// A dialler that leaves half of the pending connections to others.
    pub(crate) fn new(pending_out_max: u32) -> Self {
        let at_once_max = (pending_out_max / 2).max(1);
        Self {
            at_once_max: usize::try_from(at_once_max).unwrap_or(usize::MAX),
            waiting: VecDeque::new(),
            under_way: BTreeMap::new(),
        }
    }

    /// Takes an order in, or adds it to the one that waits for the same peer.
    ///
    /// # Errors
    /// The order back, when too many wait or its peer has too many addresses.
    pub(crate) fn order(&mut self, order: Order, now: Instant) -> Result<(), Box<Order>> {
        let of_peer =
            |(_, waiting): &&mut (Instant, Order)| order.peer.is_some() && waiting.peer == order.peer;
        let is_full = self.waiting.len() >= WAITING_MAX;
        match self.waiting.iter_mut().find(of_peer) {
            Some((_, waiting)) => waiting.add(order),
            None if is_full => Err(Box::new(order)),
            None => {
                self.waiting.push_back((now + GATHER, order));
                Ok(())
            }
        }
    }

    /// Takes an order back whose peer Kademlia dials at this moment.
    pub(crate) fn again(&mut self, order: Order, now: Instant) {
        self.waiting.push_back((now + AGAIN, order));
    }

    /// When the next order may begin; `None` while none can.
    pub(crate) fn next_at(&self) -> Option<Instant> {
        let can_begin = self.waiting.iter().filter(|(_, order)| self.can_begin(order));
        can_begin.map(|(at, _)| *at).min()
    }

    /// The next order that may begin now.
    pub(crate) fn next(&mut self, now: Instant) -> Option<Order> {
        let is_due = |(at, order): &(Instant, Order)| *at <= now && self.can_begin(order);
        let index = self.waiting.iter().position(is_due)?;
        self.waiting.remove(index).map(|(_, order)| order)
    }

    /// Whether one more dial may begin.
    pub(crate) fn has_room(&self) -> bool {
        self.under_way.len() < self.at_once_max
    }

    /// A dial has begun.
    pub(crate) fn begun(&mut self, connection: ConnectionId, order: Order) {
        self.under_way.insert(connection, order);
    }

    /// A dial has ended; `None` if it was not ordered here.
    pub(crate) fn ended(&mut self, connection: ConnectionId) -> Option<Order> {
        self.under_way.remove(&connection)
    }

    /// A peer is connected: what waits for it is done.
    pub(crate) fn connected(&mut self, peer: &PeerId) {
        self.waiting.retain(|(_, order)| order.peer != Some(*peer));
    }

    fn can_begin(&self, order: &Order) -> bool {
        let is_dialled = |peer| self.under_way.values().any(|other| other.peer == Some(peer));
        self.has_room() && !order.peer.is_some_and(is_dialled)
    }
}

impl Order {
    /// Adds the addresses and reports of another order for the same peer.
    fn add(&mut self, other: Self) -> Result<(), Box<Self>> {
        let new = |held: &[Multiaddr]| other.addrs.iter().filter(|addr| !held.contains(addr)).count();
        if self.addrs.len() + new(&self.addrs) > ADDRESSES_MAX {
            return Err(Box::new(other));
        }
        for addr in other.addrs {
            if !self.addrs.contains(&addr) {
                self.addrs.push(addr);
            }
        }
        for report in other.reports {
            if !self.reports.contains(&report) {
                self.reports.push(report);
            }
        }
        Ok(())
    }

    /// Leaves an address out at which somebody else answered. Returns whether others remain.
    pub(crate) fn leave_out(&mut self, wrong: &Multiaddr) -> bool {
        let wrong = place_of(wrong);
        let before = self.addrs.len();
        self.addrs.retain(|addr| place_of(addr) != wrong);
        !self.addrs.is_empty() && self.addrs.len() < before
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addr(port: u16) -> Multiaddr {
        format!("/ip4/192.0.2.1/tcp/{port}").parse().unwrap()
    }

    fn order(peer: Option<PeerId>, port: u16) -> Order {
        Order {
            peer,
            addrs: vec![addr(port)],
            reports: vec![Some(addr(port))],
            bootstrap: None,
        }
    }

    #[test]
    fn sixteen_addresses_of_one_peer_are_one_dial() {
        let now = Instant::now();
        let mut dialler = Dialler::new(16);
        let peer = Some(PeerId::random());
        for port in 1..=16 {
            dialler.order(order(peer, port), now).unwrap();
            dialler.order(order(peer, port), now).unwrap();
        }
        assert_eq!(dialler.next(now), None, "more may come");
        assert_eq!(dialler.next_at(), Some(now + GATHER));
        let dial = dialler.next(now + GATHER).unwrap();
        assert_eq!((dial.addrs.len(), dial.reports.len()), (16, 16));
        assert_eq!(dialler.next_at(), None);
    }

    #[test]
    fn what_comes_during_a_dial_waits_for_its_end() {
        let now = Instant::now();
        let mut dialler = Dialler::new(16);
        let peer = PeerId::random();
        let connection = ConnectionId::new_unchecked(1);
        dialler.begun(connection, order(Some(peer), 1));
        dialler.order(order(Some(peer), 2), now).unwrap();
        assert_eq!(dialler.next(now + GATHER), None);
        assert_eq!(dialler.ended(connection), Some(order(Some(peer), 1)));
        assert_eq!(dialler.next(now + GATHER), Some(order(Some(peer), 2)));
        dialler.order(order(Some(peer), 3), now).unwrap();
        dialler.connected(&peer);
        assert_eq!(dialler.next(now + GATHER), None);
    }

    #[test]
    fn half_of_the_pending_connections_are_left_to_others() {
        let now = Instant::now();
        let mut dialler = Dialler::new(24);
        for index in 0..20 {
            dialler.order(order(Some(PeerId::random()), 1), now).unwrap();
            dialler.order(order(None, index), now).unwrap();
        }
        let mut begun = 0;
        while let Some(order) = dialler.next(now + GATHER) {
            dialler.begun(ConnectionId::new_unchecked(begun), order);
            begun += 1;
        }
        assert_eq!(begun, 12);
        assert!(dialler.ended(ConnectionId::new_unchecked(0)).is_some());
        assert!(dialler.next(now + GATHER).is_some(), "the others follow");
    }

    #[test]
    fn too_many_orders_and_too_many_addresses_come_back() {
        let now = Instant::now();
        let mut dialler = Dialler::new(16);
        let peer = Some(PeerId::random());
        for port in 1..=16 {
            dialler.order(order(peer, port), now).unwrap();
        }
        assert_eq!(
            dialler.order(order(peer, 17), now),
            Err(Box::new(order(peer, 17)))
        );
        for _ in 1..WAITING_MAX {
            dialler.order(order(None, 1), now).unwrap();
        }
        assert_eq!(dialler.order(order(None, 2), now), Err(Box::new(order(None, 2))));
    }

    #[test]
    fn an_address_at_which_somebody_else_answers_is_left_out() {
        let peer = PeerId::random();
        let mut dial = order(Some(peer), 1);
        dial.addrs.push(addr(2).with_p2p(peer).unwrap());
        assert!(dial.leave_out(&addr(1).with_p2p(peer).unwrap()));
        assert_eq!(dial.addrs, [addr(2).with_p2p(peer).unwrap()]);
        assert!(!dial.leave_out(&addr(3)), "it is not one of these");
        assert!(!dial.leave_out(&addr(2)), "none remains");
    }
}
