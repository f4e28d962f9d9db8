//! Asks peers whether they reach this node at the addresses that others saw it come from (AutoNAT v2). So a port that its
//! owner forwarded is found without being named.
//!
//! Any peer can claim to have seen any address, and a test costs up to 100 KB. So few addresses are tested, anew only after
//! this node has moved.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::task::{Context, Poll};

use libp2p::autonat::v2::client;
use libp2p::core::transport::PortUse;
use libp2p::core::{ConnectedPoint, Endpoint};
use libp2p::swarm::behaviour::{ConnectionEstablished, NewExternalAddrCandidate};
use libp2p::swarm::derive_prelude::Either;
use libp2p::swarm::{
    ConnectionDenied, ConnectionId, FromSwarm, NetworkBehaviour, THandler, THandlerInEvent, THandlerOutEvent,
    ToSwarm,
};
use libp2p::{Multiaddr, PeerId};

use crate::reach::{Scope, scope_of};
use crate::unnamed::Left;

/// Addresses that are tested.
const TESTS_MAX: usize = 8;

type HandlerEvent = Left<THandlerOutEvent<client::Behaviour>>;

/// What a new client has to know about a connection.
struct Connection {
    peer: PeerId,
    endpoint: ConnectedPoint,
    /// Whether its peer tests addresses for others.
    is_server: bool,
}

/// libp2p's client of AutoNAT, which would test whatever it hears of, and nothing twice.
#[derive(Default)]
pub(crate) struct Probe {
    client: client::Behaviour,
    tested: BTreeSet<Multiaddr>,
    /// The latest addresses that peers reported, tested or not.
    candidates: VecDeque<Multiaddr>,
    connections: BTreeMap<ConnectionId, Connection>,
}

impl Probe {
    /// Forgets all results, and tests the reported addresses again that may still be this node's.
    pub(crate) fn restart(&mut self, is_current: impl Fn(&Multiaddr) -> bool) {
        self.client = client::Behaviour::default();
        self.tested.clear();
        for (id, held) in &self.connections {
            let established = ConnectionEstablished {
                peer_id: held.peer,
                connection_id: *id,
                endpoint: &held.endpoint,
                failed_addresses: &[],
                other_established: 0,
            };
            self.client
                .on_swarm_event(FromSwarm::ConnectionEstablished(established));
            if held.is_server {
                let event = Either::Left(HandlerEvent::PeerHasServerSupport);
                self.client.on_connection_handler_event(held.peer, *id, event);
            }
        }
        for addr in std::mem::take(&mut self.candidates)
            .iter()
            .filter(|addr| is_current(addr))
        {
            self.on_swarm_event(FromSwarm::NewExternalAddrCandidate(NewExternalAddrCandidate {
                addr,
            }));
        }
    }

    fn remember(&mut self, addr: &Multiaddr) {
        if scope_of(addr) == Some(Scope::World) {
            self.candidates.retain(|held| held != addr);
            self.candidates.push_front(addr.clone());
            self.candidates.truncate(TESTS_MAX);
        }
    }

    /// Whether an address is to be tested.
    fn admits(&mut self, addr: &Multiaddr) -> bool {
        scope_of(addr) == Some(Scope::World)
            && self.tested.len() < TESTS_MAX
            && self.tested.insert(addr.clone())
    }
}

impl NetworkBehaviour for Probe {
    type ConnectionHandler = <client::Behaviour as NetworkBehaviour>::ConnectionHandler;
    type ToSwarm = client::Event;

    fn handle_established_inbound_connection(
        &mut self,
        connection: ConnectionId,
        peer: PeerId,
        local: &Multiaddr,
        remote: &Multiaddr,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        self.client
            .handle_established_inbound_connection(connection, peer, local, remote)
    }

    fn handle_established_outbound_connection(
        &mut self,
        connection: ConnectionId,
        peer: PeerId,
        addr: &Multiaddr,
        role: Endpoint,
        port: PortUse,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        self.client
            .handle_established_outbound_connection(connection, peer, addr, role, port)
    }

    fn on_swarm_event(&mut self, event: FromSwarm<'_>) {
        match event {
            FromSwarm::NewExternalAddrCandidate(candidate) => {
                self.remember(candidate.addr);
                if !self.admits(candidate.addr) {
                    return;
                }
            }
            FromSwarm::ConnectionEstablished(established) => {
                let connection = Connection {
                    peer: established.peer_id,
                    endpoint: established.endpoint.clone(),
                    is_server: false,
                };
                self.connections.insert(established.connection_id, connection);
            }
            FromSwarm::ConnectionClosed(closed) => drop(self.connections.remove(&closed.connection_id)),
            _ => {}
        }
        self.client.on_swarm_event(event);
    }

    fn on_connection_handler_event(
        &mut self,
        peer: PeerId,
        connection: ConnectionId,
        event: THandlerOutEvent<Self>,
    ) {
        if let Either::Left(HandlerEvent::PeerHasServerSupport) = event
            && let Some(held) = self.connections.get_mut(&connection)
        {
            held.is_server = true;
        }
        self.client.on_connection_handler_event(peer, connection, event);
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<ToSwarm<Self::ToSwarm, THandlerInEvent<Self>>> {
        self.client.poll(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_peers_make_up_is_not_tested_for_ever() {
        let mut probe = Probe::default();
        let addr = |text: &str| text.parse::<Multiaddr>().unwrap();
        assert!(!probe.admits(&addr("/ip4/192.168.1.7/udp/4600/quic-v1")));
        assert!(probe.admits(&addr("/ip4/198.51.100.7/udp/4600/quic-v1")));
        assert!(
            !probe.admits(&addr("/ip4/198.51.100.7/udp/4600/quic-v1")),
            "once is enough"
        );
        let made_up = (1..=100).filter(|port| probe.admits(&addr(&format!("/ip4/198.51.100.7/tcp/{port}"))));
        assert_eq!(made_up.count(), TESTS_MAX - 1);
    }

    #[tokio::test]
    async fn after_a_restart_current_addresses_are_tested_again_over_existing_connections() {
        let [old, current] =
            ["/ip4/198.51.100.1/tcp/4600", "/ip4/198.51.100.2/tcp/4600"].map(|addr| addr.parse().unwrap());
        let (mut probe, peer, connection) =
            (Probe::default(), PeerId::random(), ConnectionId::new_unchecked(1));
        let endpoint = ConnectedPoint::Dialer {
            address: Multiaddr::empty(),
            role_override: Endpoint::Dialer,
            port_use: PortUse::Reuse,
        };
        probe.on_swarm_event(FromSwarm::ConnectionEstablished(ConnectionEstablished {
            peer_id: peer,
            connection_id: connection,
            endpoint: &endpoint,
            failed_addresses: &[],
            other_established: 0,
        }));
        probe.on_connection_handler_event(peer, connection, Either::Left(HandlerEvent::PeerHasServerSupport));
        for addr in [&old, &current] {
            probe.on_swarm_event(FromSwarm::NewExternalAddrCandidate(NewExternalAddrCandidate {
                addr,
            }));
        }
        let tested = async |probe: &mut Probe| {
            let next = std::future::poll_fn(|cx| probe.poll(cx));
            match tokio::time::timeout(std::time::Duration::from_secs(60), next)
                .await
                .unwrap()
            {
                ToSwarm::NotifyHandler {
                    event: Either::Left(request),
                    ..
                } => format!("{request:?}"),
                other => panic!("{other:?}"),
            }
        };
        tested(&mut probe).await;
        tested(&mut probe).await;
        probe.restart(|addr| *addr == current);
        assert!(tested(&mut probe).await.contains("198.51.100.2"));
        assert_eq!(probe.tested, [current].into());
    }
}
