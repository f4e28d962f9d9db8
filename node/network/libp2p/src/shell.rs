//! The task that owns the swarm.
//!
//! It reads commands and libp2p's events, and writes our events to a bounded queue of its own, from which
//! the event channel is fed. While that queue is long the swarm is not polled (peers feel back-pressure),
//! but commands are still taken, so that a caller blocked on the command channel and this task cannot wait
//! for each other: a command adds at most one event, and the queue has room for [`COMMAND_EVENTS_MAX`].
//! The task ends with [`Command::Leave`], or when every sender of commands, or the receiver of events, is dropped.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use futures::StreamExt as _;
use libp2p::core::ConnectedPoint;
use libp2p::swarm::{ConnectionId, SwarmEvent};
use libp2p::{Multiaddr, PeerId, Swarm};
use tokio::sync::{mpsc, oneshot};
use tokio::time::MissedTickBehavior;

use crate::admission::Admission;
use crate::behaviour::{self, Parts, PartsEvent};
use crate::blobs::{Answers, Asks};
use crate::bootstrap::Bootstrap;
use crate::config::{Limits, NetConfig};
use crate::dialler::Dialler;
use crate::error::NetError;
use crate::finds::Finds;
use crate::identity::{NodeKey, node_key_of, public_key_of};
use crate::listen::listen;
use crate::message::{Command, Event};
use crate::pending::{PendingGossip, PendingInbound, PendingOutbound};
use crate::reach::{Scope, is_relayed, is_web, port_of, scope_of};
use crate::scoring::RateMeter;
use crate::traffic::Traffic;
use crate::web::Web;
use crate::web::address::HTTPS_PORT;
use crate::whereabouts::Whereabouts;

mod commands;
mod dials;
mod events;
mod moves;
mod relays;
mod requests;
mod routing;

use relays::Relays;

/// Events that commands may add to the queue while the caller does not drain it.
pub const COMMAND_EVENTS_MAX: usize = 4096;
/// Events in the queue from which on the swarm is not polled.
const SWARM_EVENTS_MAX: usize = 256;
/// How often bootstrap nodes and connections above the limit are looked at.
const TICK: Duration = Duration::from_millis(500);

/// The caller's end. When every clone is dropped the network stops.
#[derive(Debug, Clone)]
pub struct Handle {
    /// Orders; the channel is bounded, so sending waits while the network is busy.
    pub commands: mpsc::Sender<Command>,
    /// This node's own key.
    pub local: NodeKey,
    /// What is listened on, as it was asked for: all of `listen`, and of `listen_if_possible` what the machine can. An
    /// [`Event::Listening`] follows for each address behind one of these.
    pub listens: Vec<Multiaddr>,
    /// Where the web listener is bound.
    pub web: Option<SocketAddr>,
}

/// Starts the network: listens on every address, then spawns the task on the current tokio runtime.
///
/// # Errors
/// A [`NetError`] names the setting or address at fault; nothing runs then.
///
/// It is `async` to say that it needs a running tokio runtime.
pub async fn start(mut config: NetConfig) -> Result<(Handle, mpsc::Receiver<Event>), NetError> {
    config.check()?;
    config.restrict();
    if std::env::var_os("SSLKEYLOGFILE").is_some() {
        return Err(NetError::KeyLog);
    }
    let traffic = Traffic::new(config.relay_bytes_per_day);
    let web = Web::new(&config)?;
    let web_addr = web.listener.as_ref().map(|listener| listener.addr);
    let mut swarm = behaviour::build(&config, &traffic, web)?;
    let listens = listen(&mut swarm, &config)?;
    for addr in &config.announce {
        swarm.add_external_address(addr.clone());
    }
    let local = public_key_of(&config.node_key)?;
    let (commands, commands_in) = mpsc::channel(config.limits.commands_max.max(1));
    let (events_out, events) = mpsc::channel(config.limits.events_max.max(1));
    let shell = Shell::new(swarm, config, traffic);
    tokio::spawn(shell.run(commands_in, events_out));
    let handle = Handle {
        commands,
        local,
        listens,
        web: web_addr,
    };
    Ok((handle, events))
}

/// The task's state.
struct Shell {
    swarm: Swarm<Parts>,
    network: String,
    limits: Limits,
    outbox: VecDeque<Event>,
    gossip: PendingGossip,
    inbound: PendingInbound,
    outbound: PendingOutbound,
    asks: Asks,
    answers: Answers,
    bootstrap: Bootstrap,
    dialler: Dialler,
    finds: Finds,
    /// When a peer was last offered to a full bucket of the routing table, or this node started.
    crowded_at: Instant,
    relays: Relays,
    whereabouts: Whereabouts,
    rates: RateMeter,
    is_private: bool,
    /// Since when this node has had peers; `None` while it has none.
    peers_since: Option<Instant>,
    /// Who waits until this node has no peers, to end.
    leaves: Option<oneshot::Sender<()>>,
}

impl Shell {
    fn new(swarm: Swarm<Parts>, config: NetConfig, traffic: Traffic) -> Self {
        Self {
            relays: Relays::new(*swarm.local_peer_id(), traffic, &config),
            whereabouts: Whereabouts::new(Instant::now()),
            swarm,
            is_private: config.gate.is_some(),
            network: config.network,
            dialler: Dialler::new(config.limits.pending_out_max),
            limits: config.limits,
            outbox: VecDeque::new(),
            gossip: PendingGossip::default(),
            inbound: PendingInbound::default(),
            outbound: PendingOutbound::default(),
            asks: Asks::default(),
            answers: Answers::default(),
            bootstrap: Bootstrap::new(config.bootstrap, Instant::now()),
            finds: Finds::default(),
            crowded_at: Instant::now(),
            rates: RateMeter::new(),
            peers_since: None,
            leaves: None,
        }
    }

    async fn run(mut self, mut commands: mpsc::Receiver<Command>, events: mpsc::Sender<Event>) {
        // Nobody may ever dial a node behind an ingress directly.
        if self.swarm.external_addresses().any(is_web) {
            self.offer_places();
        }
        let mut tick = interval(TICK);
        let mut window = interval(RateMeter::WINDOW);
        while self.leaves.is_none() || !self.is_alone() {
            let dial_at = self.dialler.next_at();
            tokio::select! {
                command = commands.recv(), if self.outbox.len() < COMMAND_EVENTS_MAX => match command {
                    Some(command) => self.obey(command),
                    None => break,
                },
                permit = events.reserve(), if !self.outbox.is_empty() => match permit {
                    Ok(permit) => if let Some(event) = self.outbox.pop_front() { permit.send(event) },
                    Err(_) => break,
                },
                event = self.swarm.select_next_some(), if self.outbox.len() < SWARM_EVENTS_MAX => {
                    self.translate(event);
                }
                () = sleep_until(dial_at), if dial_at.is_some() => self.dial_waiting(),
                _ = tick.tick() => {
                    self.close_overdue();
                    self.dial_bootstrap();
                    self.follow_moves();
                    self.keep_places();
                }
                _ = window.tick() => {
                    self.retune();
                    self.close_doubles();
                }
            }
        }
        tracing::debug!("the network stopped");
    }

    fn emit(&mut self, event: Event) {
        self.outbox.push_back(event);
    }

    fn admission(&self) -> &Admission {
        &self.swarm.behaviour().admission
    }

    /// Whether the node has no peer at all.
    fn is_alone(&self) -> bool {
        self.swarm.connected_peers().next().is_none()
    }

    fn is_self_or_connected(&self, peer: &PeerId) -> bool {
        self.swarm.local_peer_id() == peer || self.swarm.is_connected(peer)
    }

    /// Closes connections above the limit that nobody else closed in time, and those that nobody needs any more.
    fn close_overdue(&mut self) {
        let knows_many = self.knows_many();
        let (admission, now) = (self.admission(), Instant::now());
        let mut closing = [admission.overdue(now), admission.relayed_in_vain(now)].concat();
        if knows_many {
            closing.extend(admission.left_by_lookups(now));
        }
        for connection in closing {
            self.swarm.close_connection(connection);
        }
    }

    /// Closes the connections by which a peer tested whether it reaches this node.
    fn close_dial_backs(&mut self, peer: &PeerId) {
        for connection in self.admission().dial_backs(peer) {
            self.swarm.close_connection(connection);
        }
    }

    /// Closes second connections to one peer, each of which costs as much as the first.
    fn close_doubles(&mut self) {
        let local = *self.swarm.local_peer_id();
        for connection in self.admission().doubles(local, Instant::now()) {
            self.swarm.close_connection(connection);
        }
    }

    /// Lets the gossip score follow the traffic.
    fn retune(&mut self) {
        for (topic, params) in self.rates.tick() {
            let ident = crate::topic::ident(topic, &self.network);
            if let Err(cause) = self.swarm.behaviour_mut().gossip.set_topic_params(ident, params) {
                tracing::warn!(
                    topic = topic.name(),
                    cause,
                    "cannot update the gossip score parameters"
                );
            }
        }
    }

    fn translate(&mut self, event: SwarmEvent<PartsEvent>) {
        match event {
            SwarmEvent::NewListenAddr { listener_id, address } if is_relayed(&address) => {
                self.relays.places.reached(listener_id, address);
                self.tell_elsewhere();
            }
            SwarmEvent::NewListenAddr { address, .. } => self.listening(address),
            SwarmEvent::ExpiredListenAddr { address, .. } => self.deaf(address),
            SwarmEvent::ExternalAddrConfirmed { address } => self.confirmed(address),
            SwarmEvent::ExternalAddrExpired { address } => self.expired(&address),
            SwarmEvent::ListenerClosed {
                listener_id,
                addresses,
                reason,
            } if addresses.iter().all(is_relayed) => self.place_lost(listener_id, reason.err()),
            SwarmEvent::ListenerClosed {
                addresses, reason, ..
            } => {
                let error = reason.err();
                tracing::warn!(
                    ?addresses,
                    ?error,
                    "the operating system closed a port: restart the node to listen on it again"
                );
                addresses.into_iter().for_each(|address| self.deaf(address));
            }
            SwarmEvent::IncomingConnection { local_addr, .. } if !is_relayed(&local_addr) => self.reached(),
            SwarmEvent::ConnectionEstablished {
                peer_id,
                connection_id,
                endpoint,
                num_established,
                ..
            } => {
                let first = num_established.get() == 1;
                self.connected(peer_id, connection_id, &endpoint, first);
            }
            SwarmEvent::ConnectionClosed {
                peer_id,
                connection_id,
                endpoint,
                num_established,
                ..
            } => {
                self.closed(peer_id, connection_id, num_established == 0);
                let addr = endpoint.get_remote_address();
                if endpoint.is_dialer()
                    && (is_web(addr) || port_of(addr) == Some(HTTPS_PORT))
                    && !endpoint.is_relayed()
                {
                    self.bootstrap.interrupted(&peer_id, Instant::now());
                }
            }
            SwarmEvent::OutgoingConnectionError {
                peer_id,
                connection_id,
                error,
                ..
            } => {
                self.dial_failed(peer_id, connection_id, &error);
            }
            SwarmEvent::Behaviour(event) => self.translate_part(event),
            _ => {}
        }
    }

    fn listening(&mut self, addr: Multiaddr) {
        if scope_of(&addr).is_some() {
            tracing::info!(address = %addr, "listening");
            self.interface_changed(&addr, false);
            self.emit(Event::Listening { addr });
        }
    }

    fn deaf(&mut self, addr: Multiaddr) {
        if scope_of(&addr).is_some() {
            tracing::info!(address = %addr, "no longer listening");
            self.interface_changed(&addr, true);
            self.withdraw(&addr);
            self.emit(Event::Deaf { addr });
        }
    }

    fn connected(&mut self, peer: PeerId, connection: ConnectionId, endpoint: &ConnectedPoint, first: bool) {
        let now = Instant::now();
        self.peers_since.get_or_insert(now);
        if first && endpoint.is_listener() && scope_of(endpoint.get_remote_address()) == Some(Scope::World) {
            self.reached_from_the_internet(connection);
        }
        let order = self.dialler.ended(connection);
        if first && order.is_none() && endpoint.is_dialer() {
            self.swarm.behaviour_mut().admission.of_lookup(connection);
        }
        if let Some(index) = order.and_then(|order| order.bootstrap) {
            self.bootstrap.connected(index, peer, connection, now);
        }
        self.dialler.connected(&peer);
        // Admission has refused every peer without such a key.
        let Some(key) = node_key_of(&peer) else { return };
        let (peer, addr, inbound) = (key, endpoint.get_remote_address().clone(), endpoint.is_listener());
        if first {
            self.emit(Event::Connected { peer, addr, inbound });
        } else if !endpoint.is_relayed() {
            self.emit(Event::Direct { peer, addr, inbound });
        }
    }

    fn closed(&mut self, peer: PeerId, connection: ConnectionId, last: bool) {
        let now = Instant::now();
        let alone = self.is_alone();
        self.bootstrap.lost(connection, now, alone);
        self.whereabouts.closed(connection, last.then_some(peer), now);
        if last {
            self.relays.places.gone(&peer);
            self.tell_elsewhere();
        }
        if alone && let Some(since) = self.peers_since.take() {
            self.bootstrap.alone(now, now.saturating_duration_since(since));
        }
        if let (true, Some(key)) = (last, node_key_of(&peer)) {
            self.emit(Event::Disconnected { peer: key });
        }
    }
}

async fn sleep_until(at: Option<Instant>) {
    if let Some(at) = at {
        tokio::time::sleep_until(at.into()).await;
    }
}

fn interval(period: Duration) -> tokio::time::Interval {
    let mut interval = tokio::time::interval(period);
    interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
    interval
}
