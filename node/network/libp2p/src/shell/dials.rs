//! Dials: ordered ones and those of bootstrap nodes, and what becomes of a failure.

use std::error::Error;
use std::time::Instant;

use libp2p::connection_limits::Exceeded;
use libp2p::core::transport::TransportError;
use libp2p::swarm::dial_opts::DialOpts;
use libp2p::swarm::{ConnectionId, DialError};
use libp2p::{Multiaddr, PeerId};

use super::Shell;
use crate::dialler::Order;
use crate::identity::node_key_of;
use crate::message::Event;
use crate::reach::is_web;

impl Shell {
    /// Dials a peer soon, together with what else is ordered for it until then. Each report is one event if that fails.
    pub(super) fn order_dial(
        &mut self,
        peer: Option<PeerId>,
        addrs: Vec<Multiaddr>,
        reports: Vec<Option<Multiaddr>>,
    ) {
        if peer.is_some_and(|peer| self.is_self_or_connected(&peer)) {
            return;
        }
        let order = Order {
            peer,
            addrs,
            reports,
            bootstrap: None,
        };
        if let Err(order) = self.dialler.order(order, Instant::now()) {
            self.fail(*order, "too many pending dials");
        }
    }

    pub(super) fn dial_waiting(&mut self) {
        while let Some(order) = self.dialler.next(Instant::now()) {
            self.begin(order);
        }
    }

    pub(super) fn dial_bootstrap(&mut self) {
        let now = Instant::now();
        while self.dialler.has_room() {
            let Some((index, peer, addrs)) = self.bootstrap.due(now) else {
                return;
            };
            if peer.is_some_and(|peer| self.is_self_or_connected(&peer)) {
                self.bootstrap.rest(index, now);
                continue;
            }
            self.begin(Order {
                peer,
                reports: vec![addrs.first().cloned()],
                addrs,
                bootstrap: Some(index),
            });
        }
    }

    fn begin(&mut self, order: Order) {
        let options = options_of(&order);
        let connection = options.connection_id();
        match self.swarm.dial(options) {
            Ok(()) => self.dialler.begun(connection, order),
            Err(error) if is_passing(&error) => self.postpone(order),
            Err(error) => self.fail(order, &cause_of(&error)),
        }
    }

    /// Tries an order again later, unless its peer is connected.
    fn postpone(&mut self, order: Order) {
        let now = Instant::now();
        match order.bootstrap {
            Some(index) => self.bootstrap.rest(index, now),
            None if order.peer.is_some_and(|peer| self.is_self_or_connected(&peer)) => {}
            None => self.dialler.again(order, now),
        }
    }

    pub(super) fn dial_failed(&mut self, peer: Option<PeerId>, connection: ConnectionId, error: &DialError) {
        let wrong = match error {
            DialError::WrongPeerId { address, .. } | DialError::LocalPeerId { address } => Some(address),
            _ => None,
        };
        if let (Some(peer), Some(addr)) = (peer, wrong) {
            self.swarm.behaviour_mut().kad.remove_address(&peer, addr);
        }
        // Dials that Kademlia makes on its own concern nobody.
        let Some(mut order) = self.dialler.ended(connection) else {
            return;
        };
        // Whoever answers first ends a dial, even if it is somebody else: another machine has the same private address.
        if wrong.is_some_and(|addr| !(self.is_private && is_web(addr)) && order.leave_out(addr)) {
            return self.begin(order);
        }
        // A restored node has a new key. On a private network it has just proved its membership, so it can take the old one's place.
        if let (true, Some(index), DialError::WrongPeerId { obtained, .. }) =
            (self.is_private, order.bootstrap, error)
        {
            self.bootstrap.replaced(index, *obtained);
        }
        self.fail(order, &cause_of(error));
    }

    fn fail(&mut self, order: Order, cause: &str) {
        let now = Instant::now();
        let is_connected = order.peer.is_some_and(|peer| self.is_self_or_connected(&peer));
        let alone = self.is_alone();
        if let Some(index) = order.bootstrap {
            if is_connected {
                self.bootstrap.rest(index, now);
            } else if self.bootstrap.failed(index, now, alone) {
                tracing::warn!(
                    addresses = ?order.addrs,
                    cause,
                    "a bootstrap node cannot be reached: check that it is running and reachable at this address; retrying"
                );
            }
        }
        if is_connected {
            return;
        }
        let peer = order.peer.as_ref().and_then(node_key_of);
        // A rejection matters whoever was dialled: the bootstrap node may have been removed too.
        let rejected_at = order.addrs.first().filter(|_| crate::is_rejected(cause));
        for addr in order.reports {
            self.emit(Event::DialFailed {
                peer,
                addr: addr.or_else(|| rejected_at.cloned()),
                cause: cause.to_owned(),
            });
        }
    }
}

fn options_of(order: &Order) -> DialOpts {
    match order.peer {
        Some(peer) => DialOpts::peer_id(peer).addresses(order.addrs.clone()).build(),
        // Without a peer there is one address.
        None => DialOpts::from(order.addrs.first().cloned().unwrap_or_else(Multiaddr::empty)),
    }
}

/// Whether a dial was refused only because its peer is connected or being dialled, or because Kademlia dials many others.
fn is_passing(error: &DialError) -> bool {
    match error {
        DialError::DialPeerConditionFalse(_) => true,
        DialError::Denied { cause } => cause.downcast_ref::<Exceeded>().is_some(),
        _ => false,
    }
}

/// Why a dial failed, in one line.
fn cause_of(error: &DialError) -> String {
    let cause = match error {
        DialError::WrongPeerId { obtained, address } => {
            format!("a different node responded at {address}: its id is {obtained}")
        }
        DialError::LocalPeerId { address } => format!("{address} is this node itself"),
        DialError::NoAddresses => "no address to dial".to_owned(),
        DialError::Transport(errors) => {
            let causes = errors.iter().map(|(addr, error)| transport_cause(addr, error));
            causes.collect::<Vec<_>>().join("; ")
        }
        other => root_of(other).to_string(),
    };
    // libp2p spreads some of its words over lines.
    cause.split_whitespace().collect::<Vec<_>>().join(" ")
}

fn transport_cause(addr: &Multiaddr, error: &TransportError<std::io::Error>) -> String {
    match error {
        TransportError::MultiaddrNotSupported(_) => format!("{addr}: unsupported address"),
        TransportError::Other(error) => format!("{addr}: {}", root_of(error)),
    }
}

/// The first cause of an error.
fn root_of<'a>(mut error: &'a (dyn Error + 'static)) -> &'a (dyn Error + 'static) {
    while let Some(source) = error.source() {
        error = source;
    }
    error
}

#[cfg(test)]
mod tests {
    use libp2p::swarm::ConnectionDenied;

    use super::*;

    #[test]
    fn a_cause_is_one_line_that_names_the_fault() {
        let addr: Multiaddr = "/ip4/192.0.2.1/tcp/4600".parse().unwrap();
        let refused = std::io::Error::from(std::io::ErrorKind::ConnectionRefused);
        let wrapped = std::io::Error::other(std::io::Error::other(refused));
        let error = DialError::Transport(vec![(addr.clone(), TransportError::Other(wrapped))]);
        assert_eq!(cause_of(&error), "/ip4/192.0.2.1/tcp/4600: connection refused");
        let denied = ConnectionDenied::new(std::io::Error::other("full\nhouse"));
        assert_eq!(cause_of(&DialError::Denied { cause: denied }), "full house");
        let wrong = DialError::WrongPeerId {
            obtained: PeerId::random(),
            address: addr,
        };
        assert!(cause_of(&wrong).starts_with("a different node responded at /ip4/192.0.2.1/tcp/4600"));
    }
}
