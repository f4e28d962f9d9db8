//! Queues for circuits that are being opened.
//!
//! libp2p opens at most ten circuits at a time on one connection, and drops further requests. The limit is not configurable, and
//! applies on both legs: from a dialler to its relay, where the dial fails, and from the relay to the destination, where the dialler
//! waits a minute for nothing. [`PacedDials`] and [`Relay`] keep below it.

use std::collections::{BTreeMap, VecDeque};
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};

use futures::FutureExt as _;
use futures::future::BoxFuture;
use libp2p::core::Endpoint;
use libp2p::core::transport::{DialOpts, ListenerId, PortUse, TransportError, TransportEvent};
use libp2p::multiaddr::Protocol;
use libp2p::relay::{self, client};
use libp2p::swarm::derive_prelude::Either;
use libp2p::swarm::{
    ConnectionDenied, ConnectionId, FromSwarm, NetworkBehaviour, NotifyHandler, THandler, THandlerInEvent,
    THandlerOutEvent, ToSwarm,
};
use libp2p::{Multiaddr, PeerId, Transport};
use tokio::sync::Semaphore;

use crate::traffic::Traffic;
use crate::unnamed::Left;

/// Circuits that are opened at a time on one connection. A relay counts requests for reservations towards the ten.
const OPENING_MAX: usize = 8;

/// How libp2p describes a circuit that reached its limit in bytes; the error has no type of its own.
const FILLED: &str = "Max circuit bytes reached.";

type DialError = <client::Transport as Transport>::Error;

/// The transport through relays, whose dials wait for their turn at each relay.
pub(crate) struct PacedDials {
    inner: client::Transport,
    /// Of the relays through which dials are in progress.
    turns: BTreeMap<PeerId, Weak<Semaphore>>,
}

impl PacedDials {
    pub(crate) const fn new(inner: client::Transport) -> Self {
        Self {
            inner,
            turns: BTreeMap::new(),
        }
    }

    fn turns_at(&mut self, relay: PeerId) -> Arc<Semaphore> {
        self.turns.retain(|_, turns| turns.strong_count() > 0);
        let held = self.turns.entry(relay).or_default();
        let turns = held
            .upgrade()
            .unwrap_or_else(|| Arc::new(Semaphore::new(OPENING_MAX)));
        *held = Arc::downgrade(&turns);
        turns
    }
}

impl Transport for PacedDials {
    type Output = client::Connection;
    type Error = DialError;
    type ListenerUpgrade = <client::Transport as Transport>::ListenerUpgrade;
    type Dial = BoxFuture<'static, Result<client::Connection, DialError>>;

    fn listen_on(&mut self, id: ListenerId, addr: Multiaddr) -> Result<(), TransportError<DialError>> {
        self.inner.listen_on(id, addr)
    }

    fn remove_listener(&mut self, id: ListenerId) -> bool {
        self.inner.remove_listener(id)
    }

    fn dial(&mut self, addr: Multiaddr, options: DialOpts) -> Result<Self::Dial, TransportError<DialError>> {
        let relay = addr.iter().find_map(|part| match part {
            Protocol::P2p(peer) => Some(peer),
            _ => None,
        });
        // It sends its request when it is first polled.
        let dial = self.inner.dial(addr, options)?;
        let Some(turns) = relay.map(|relay| self.turns_at(relay)) else {
            return Ok(dial);
        };
        let paced = async move {
            let turn = turns.acquire_owned().await;
            // libp2p counts a request until the relay responds, even if the dial is cancelled, so a task holds the turn.
            let opening = tokio::spawn(dial.inspect(move |_| drop(turn)));
            opening
                .await
                .unwrap_or(Err(DialError::ResponseFromBehaviourCanceled(
                    futures::channel::oneshot::Canceled,
                )))
        };
        Ok(paced.boxed())
    }

    fn poll(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<TransportEvent<Self::ListenerUpgrade, DialError>> {
        Pin::new(&mut self.inner).poll(cx)
    }
}

type Action = ToSwarm<relay::Event, THandlerInEvent<relay::Behaviour>>;
type HandlerCommand = Left<THandlerInEvent<relay::Behaviour>>;
type HandlerEvent = Left<THandlerOutEvent<relay::Behaviour>>;

/// The circuits that are being opened to one connection.
#[derive(Default)]
struct Destination {
    opening: usize,
    /// Each with the connection of its source. The relay's limit on circuits counts them, which bounds the queue.
    waiting: VecDeque<(ConnectionId, Action)>,
}

/// libp2p's relay, whose circuits wait for their turn at each destination, and whose bulk transfers leave a reserve.
pub(crate) struct Relay {
    inner: relay::Behaviour,
    traffic: Traffic,
    destinations: BTreeMap<ConnectionId, Destination>,
}

impl Relay {
    pub(crate) const fn new(inner: relay::Behaviour, traffic: Traffic) -> Self {
        Self {
            traffic,
            inner,
            destinations: BTreeMap::new(),
        }
    }

    pub(crate) fn set_status(&mut self, status: Option<relay::Status>) {
        self.inner.set_status(status);
    }

    /// A waiting circuit whose turn has come.
    fn next(&mut self) -> Option<Action> {
        let mut free = self
            .destinations
            .values_mut()
            .filter(|to| to.opening < OPENING_MAX);
        free.find_map(|to| {
            let (_, action) = to.waiting.pop_front()?;
            to.opening += 1;
            Some(action)
        })
    }
}

impl NetworkBehaviour for Relay {
    type ConnectionHandler = THandler<relay::Behaviour>;
    type ToSwarm = relay::Event;

    fn handle_established_inbound_connection(
        &mut self,
        connection: ConnectionId,
        peer: PeerId,
        local: &Multiaddr,
        remote: &Multiaddr,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        self.inner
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
        self.inner
            .handle_established_outbound_connection(connection, peer, addr, role, port)
    }

    fn on_swarm_event(&mut self, event: FromSwarm<'_>) {
        match event {
            FromSwarm::ConnectionEstablished(established) => {
                self.destinations.entry(established.connection_id).or_default();
            }
            FromSwarm::ConnectionClosed(closed) => {
                self.destinations.remove(&closed.connection_id);
                for to in self.destinations.values_mut() {
                    to.waiting.retain(|(source, _)| *source != closed.connection_id);
                }
            }
            _ => {}
        }
        self.inner.on_swarm_event(event);
    }

    fn on_connection_handler_event(
        &mut self,
        peer: PeerId,
        connection: ConnectionId,
        event: THandlerOutEvent<Self>,
    ) {
        match &event {
            // libp2p's rate limiters do not see the destination. Dropping the request fails the source's dial.
            Either::Left(HandlerEvent::CircuitReqReceived {
                inbound_circuit_req, ..
            }) if self.traffic.is_barred(peer, inbound_circuit_req.dst()) => return,
            Either::Left(HandlerEvent::CircuitClosed {
                dst_peer_id,
                error: Some(error),
                ..
            }) if error.to_string() == FILLED => self.traffic.filled(peer, *dst_peer_id),
            _ => {}
        }
        if let Either::Left(
            HandlerEvent::OutboundConnectNegotiated { .. }
            | HandlerEvent::OutboundConnectNegotiationFailed { .. },
        ) = &event
            && let Some(to) = self.destinations.get_mut(&connection)
        {
            to.opening = to.opening.saturating_sub(1);
        }
        self.inner.on_connection_handler_event(peer, connection, event);
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Action> {
        while let Poll::Ready(action) = self.inner.poll(cx) {
            let ToSwarm::NotifyHandler {
                handler: NotifyHandler::One(destination),
                event:
                    Either::Left(HandlerCommand::NegotiateOutboundConnect {
                        src_connection_id, ..
                    }),
                ..
            } = &action
            else {
                return Poll::Ready(action);
            };
            // Otherwise the destination has left, and dropping the request tells the source.
            if let Some(to) = self.destinations.get_mut(destination) {
                to.waiting.push_back((*src_connection_id, action));
            }
        }
        self.next().map_or(Poll::Pending, Poll::Ready)
    }
}

#[cfg(test)]
mod tests;
