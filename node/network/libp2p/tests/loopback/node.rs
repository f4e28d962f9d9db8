//! A node of a test, and a peer that speaks less than one.

use std::time::Duration;

use fieldmark_libp2p::{
    Command, Event, Handle, Multiaddr, NetConfig, NodeKey, PeerId, PublishFailure, RequestFailure, Topic,
    Verdict, peer_id_of,
};
use futures::StreamExt as _;
use libp2p::swarm::SwarmEvent;
use libp2p::{SwarmBuilder, identify};
use socket2::{Domain, Socket, Type};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

pub(crate) const QUIC: &str = "/ip4/127.0.0.1/udp/0/quic-v1";
pub(crate) const TCP: &str = "/ip4/127.0.0.1/tcp/0";
/// Long enough for a slow machine; a test that needs it has failed.
pub(crate) const PATIENCE: Duration = Duration::from_secs(30);

pub(crate) struct Node {
    pub(crate) handle: Handle,
    pub(crate) events: mpsc::Receiver<Event>,
    /// The first address that it listens on, with its peer id.
    pub(crate) addr: Multiaddr,
}

impl Node {
    pub(crate) async fn start(seed: u8, listen: &str, bootstrap: Vec<Multiaddr>) -> Self {
        Self::start_with(config(seed, listen, bootstrap)).await
    }

    pub(crate) async fn start_with(config: NetConfig) -> Self {
        let (handle, mut events) = fieldmark_libp2p::start(config).await.unwrap();
        let listening = timeout(PATIENCE, events.recv()).await.unwrap().unwrap();
        let Event::Listening { addr } = listening else {
            panic!("first {listening:?}")
        };
        let addr = addr.with_p2p(peer_id_of(&handle.local).unwrap()).unwrap();
        Self { handle, events, addr }
    }

    pub(crate) fn key(&self) -> NodeKey {
        self.handle.local
    }

    pub(crate) async fn order(&self, command: Command) {
        self.handle.commands.send(command).await.unwrap();
    }

    /// The first event that is wanted; others are dropped.
    pub(crate) async fn wait<T>(&mut self, mut wanted: impl FnMut(Event) -> Option<T>) -> T {
        let wait = async {
            loop {
                let event = self.events.recv().await.expect("the network runs");
                if let Some(found) = wanted(event) {
                    return found;
                }
            }
        };
        timeout(PATIENCE, wait).await.expect("the event comes in time")
    }

    /// Waits for a peer; returns whether that opened the connection.
    pub(crate) async fn connected_to(&mut self, other: NodeKey) -> bool {
        self.wait(|event| match event {
            Event::Connected { peer, inbound, .. } if peer == other => Some(inbound),
            _ => None,
        })
        .await
    }

    pub(crate) async fn disconnected_from(&mut self, other: NodeKey) {
        self.wait(|event| matches!(event, Event::Disconnected { peer } if peer == other).then_some(()))
            .await;
    }

    /// Waits for a dial that fails; returns what is told of it.
    pub(crate) async fn dial_failed(&mut self) -> (Option<NodeKey>, Option<Multiaddr>, String) {
        self.wait(|event| match event {
            Event::DialFailed { peer, addr, cause } => Some((peer, addr, cause)),
            _ => None,
        })
        .await
    }

    pub(crate) async fn response_to(&mut self, number: u64) -> Result<Vec<u8>, RequestFailure> {
        self.wait(|event| match event {
            Event::Response { request, result } if request == number => Some(result),
            _ => None,
        })
        .await
    }

    /// Waits for gossip and gives its verdict; returns it and who passed it on.
    pub(crate) async fn gossip(&mut self, verdict: Verdict) -> (Vec<u8>, NodeKey) {
        let (message, data, from) = self
            .wait(|event| match event {
                Event::Gossip {
                    message, data, from, ..
                } => Some((message, data, from)),
                _ => None,
            })
            .await;
        self.order(Command::Verdict { message, verdict }).await;
        (data, from)
    }

    /// Publishes as soon as a neighbour has subscribed to the topic, which no event announces.
    pub(crate) async fn publish(&mut self, topic: Topic, data: &[u8]) {
        let publish = async {
            while let Some(failure) = self.publish_failure(topic, data.to_vec()).await {
                assert_eq!(failure, PublishFailure::NoPeers);
                sleep(Duration::from_millis(10)).await;
            }
        };
        timeout(PATIENCE, publish).await.expect("a neighbour subscribes");
    }

    /// Publishes once. Success has no event, so a request that fails at once marks the end of the command's events.
    async fn publish_failure(&mut self, topic: Topic, data: Vec<u8>) -> Option<PublishFailure> {
        self.order(Command::Publish { topic, data }).await;
        self.order(Command::Request {
            peer: stranger(),
            request: u64::MAX,
            data: vec![],
        })
        .await;
        let mut failed = None;
        self.wait(|event| match event {
            Event::PublishFailed { failure, .. } => {
                failed = Some(failure);
                None
            }
            Event::Response { request, .. } if request == u64::MAX => Some(failed),
            _ => None,
        })
        .await
    }
}

pub(crate) fn config(seed: u8, listen: &str, bootstrap: Vec<Multiaddr>) -> NetConfig {
    let mut config = NetConfig::new([seed; 32], "test");
    config.listen = vec![listen.parse().unwrap()];
    config.bootstrap = bootstrap;
    config
}

/// The key of a node that runs nowhere.
pub(crate) fn stranger() -> NodeKey {
    fieldmark_libp2p::public_key_of(&[99; 32]).unwrap()
}

/// An address without the peer id at its end.
pub(crate) fn bare(addr: &Multiaddr) -> Multiaddr {
    let parts = addr.iter().filter(|part| !part.to_string().starts_with("/p2p"));
    parts.collect()
}

/// An address that refuses connections as long as the socket is held.
pub(crate) fn dead_end() -> (Socket, Multiaddr) {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
    let any: std::net::SocketAddr = "127.0.0.1:0".parse().unwrap();
    socket.bind(&any.into()).unwrap();
    let port = socket.local_addr().unwrap().as_socket().unwrap().port();
    (socket, format!("/ip4/127.0.0.1/tcp/{port}").parse().unwrap())
}

/// A peer that speaks libp2p and describes itself, and nothing else of Fieldmark.
pub(crate) struct Plain {
    swarm: libp2p::Swarm<identify::Behaviour>,
}

impl Plain {
    pub(crate) fn new() -> Self {
        let builder = SwarmBuilder::with_new_identity().with_tokio().with_quic();
        let identify = |key: &libp2p::identity::Keypair| {
            identify::Behaviour::new(identify::Config::new(
                "/fieldmark/test/v1".to_owned(),
                key.public(),
            ))
        };
        let swarm = builder.with_behaviour(identify).unwrap();
        let forever = |config: libp2p::swarm::Config| config.with_idle_connection_timeout(PATIENCE * 100);
        Self {
            swarm: swarm.with_swarm_config(forever).build(),
        }
    }

    pub(crate) fn key(&self) -> NodeKey {
        fieldmark_libp2p::node_key_of(self.swarm.local_peer_id()).unwrap()
    }

    /// Listens; returns where.
    pub(crate) async fn listen(&mut self) -> Multiaddr {
        self.swarm.listen_on(QUIC.parse().unwrap()).unwrap();
        loop {
            if let SwarmEvent::NewListenAddr { address, .. } = self.swarm.select_next_some().await {
                return address.with_p2p(*self.swarm.local_peer_id()).unwrap();
            }
        }
    }

    /// Connects to a node; returns how that describes itself.
    pub(crate) async fn describe(&mut self, addr: &Multiaddr) -> identify::Info {
        self.swarm.dial(addr.clone()).unwrap();
        self.described().await
    }

    /// How the next node describes itself.
    pub(crate) async fn described(&mut self) -> identify::Info {
        let describe = async {
            loop {
                if let SwarmEvent::Behaviour(identify::Event::Received { info, .. }) =
                    self.swarm.select_next_some().await
                {
                    return info;
                }
            }
        };
        timeout(PATIENCE, describe).await.unwrap()
    }

    /// Stays connected until it is dropped.
    pub(crate) async fn stay(mut self) {
        loop {
            self.swarm.select_next_some().await;
        }
    }
}

/// The peer id of a node.
pub(crate) fn id(key: &NodeKey) -> PeerId {
    peer_id_of(key).unwrap()
}
