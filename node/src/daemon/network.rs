//! Translates between the machines and the libp2p shell. Decides nothing.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use fieldmark_blobs::{BlobEndpoint, Carrier};
use fieldmark_libp2p::{
    Command as NetCommand, Event as NetEvent, GossipId, Multiaddr, NodeKey, Scope, ip_of,
    own_address_towards, scope_of,
};
use fieldmark_node_core::io::{Input, Output, Verdict};
use fieldmark_node_core::kernel::rpc;
use fieldmark_protocol::PublicKey;
use fieldmark_protocol::address::MULTIADDRS_MAX;
use fieldmark_protocol::membership::Rejection;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::time::Instant;

use super::reach;
use crate::services::handle::{self, Counters, Met, NodeHandle, Reachable};
use crate::support::lock;

/// Peers up to which another one may know much that this node does not.
const TELLING_PEERS: usize = 4;

/// The command for the net that an output asks for; the output itself where it is not the net's.
pub(crate) fn command(output: Output, counters: &Counters) -> Result<Option<NetCommand>, Output> {
    let sent = |bytes: usize| {
        let bytes = u64::try_from(bytes).unwrap_or(0);
        counters.message_bytes_sent.fetch_add(bytes, Ordering::Relaxed);
    };
    Ok(Some(match output {
        Output::Send { peer, request, data } => {
            sent(data.len());
            let peer = *peer.as_bytes();
            if rpc::is_large_upload(&data) {
                NetCommand::Upload { peer, request, data }
            } else {
                NetCommand::Request { peer, request, data }
            }
        }
        Output::Respond { inbound, data } => {
            sent(data.len());
            NetCommand::Respond { inbound, data }
        }
        Output::Broadcast { topic, data } => {
            sent(data.len());
            NetCommand::Publish { topic, data }
        }
        Output::Verdict { message, verdict } => NetCommand::Verdict {
            message: GossipId(message),
            verdict: match verdict {
                Verdict::Accept => fieldmark_libp2p::Verdict::Accept,
                Verdict::Ignore => fieldmark_libp2p::Verdict::Ignore,
                Verdict::Reject => fieldmark_libp2p::Verdict::Reject,
            },
        },
        Output::Score { peer, score } => NetCommand::Score {
            peer: *peer.as_bytes(),
            score: f64::from(score),
        },
        Output::Reach { peer, multiaddrs } => {
            // What does not parse cannot be dialled; its owner has other addresses or none.
            let addrs: Vec<Multiaddr> = multiaddrs.iter().filter_map(|text| text.parse().ok()).collect();
            if addrs.is_empty() {
                return Ok(None);
            }
            NetCommand::Reach {
                peer: *peer.as_bytes(),
                addrs,
            }
        }
        Output::Find { peer } => NetCommand::Find {
            peer: *peer.as_bytes(),
        },
        Output::Disconnect { peer } => NetCommand::Disconnect {
            peer: *peer.as_bytes(),
        },
        other => return Err(other),
    }))
}

/// Whether a peer at this address is on another machine.
fn is_elsewhere(addr: &Multiaddr) -> bool {
    // A node of the same machine comes from one of its addresses, which the system reaches by the same one.
    let is_here = || ip_of(addr).is_some_and(|ip| own_address_towards(ip) == Some(ip));
    // Behind an ingress on this machine, peers can seem to come from loopback.
    fieldmark_libp2p::is_web(addr)
        || (scope_of(addr).is_some_and(|scope| scope > Scope::Machine) && !is_here())
}

/// A connection alone proves nothing: a node of another network is connected until it has identified itself.
fn note_first_peer(event: &NetEvent, counters: &Counters) {
    if let NetEvent::Request { .. } | NetEvent::Response { result: Ok(_), .. } = event {
        counters.has_met_peer.store(true, Ordering::Relaxed);
    }
}

/// Records a failed dial. A removed node gets no roster, so a rejected handshake is its only notice.
fn dial_failed(addr: Option<&Multiaddr>, cause: String, counters: &Counters) -> Option<Input> {
    tracing::debug!(?addr, cause, "dial failed");
    let is_removed = cause.contains(&Rejection::Removed.to_string());
    if let Some(addr) = addr {
        counters.does_not_answer(addr, cause);
    }
    is_removed.then_some(Input::Removed)
}

/// What a net event is to the machines, if anything.
fn input(event: NetEvent, counters: &Counters) -> Option<Input> {
    let peers = || lock(&counters.peers);
    note_first_peer(&event, counters);
    Some(match event {
        NetEvent::Connected { peer, addr, inbound } => {
            if inbound && is_elsewhere(&addr) {
                counters.reached.store(true, Ordering::Relaxed);
            }
            counters.answers(&addr, &peer);
            let peer = PublicKey::new(peer);
            peers().insert(peer, Met { addr, inbound });
            // More peers than these tell little that is new.
            if peers().len() <= TELLING_PEERS {
                counters.looks_for_news();
            }
            Input::Connected { peer }
        }
        NetEvent::Moved { visitors } => {
            if !visitors.iter().any(is_elsewhere) {
                counters.reached.store(false, Ordering::Relaxed);
            }
            return None;
        }
        NetEvent::Direct { peer, addr, inbound } => {
            peers().insert(PublicKey::new(peer), Met { addr, inbound });
            return None;
        }
        NetEvent::Disconnected { peer } => {
            let peer = PublicKey::new(peer);
            peers().remove(&peer);
            Input::Disconnected { peer }
        }
        NetEvent::Gossip {
            message,
            topic: on,
            from,
            data,
        } => Input::Gossip {
            message: message.0,
            topic: on,
            from: PublicKey::new(from),
            data,
        },
        NetEvent::Request { peer, inbound, data } => Input::Request {
            peer: PublicKey::new(peer),
            inbound,
            data,
        },
        NetEvent::Response { request, result } => Input::Response {
            request,
            result: result.map_err(|e| e.to_string()),
        },
        NetEvent::PublishFailed { topic, failure } => {
            tracing::debug!(
                ?topic,
                ?failure,
                "gossip was not published; it will be sent with the next sync"
            );
            return None;
        }
        NetEvent::DialFailed { addr, cause, .. } => return dial_failed(addr.as_ref(), cause, counters),
        _ => return None,
    })
}

/// Tells the machines where a new peer was met, and whether the whole world can dial it, for then it can help others.
async fn tell_where(input: Option<&Input>, handle: &NodeHandle) {
    let Some(&Input::Connected { peer }) = input else {
        return;
    };
    let Some(met) = handle.met(&peer) else { return };
    let multiaddr = met.addr.to_string();
    let open = met.is_open().then_some(Input::Open { peer });
    for input in open.into_iter().chain([Input::Met { peer, multiaddr }]) {
        // A node that ends needs to know nothing.
        let _ = handle.inputs.send(input).await;
    }
}

/// Hands one event to the machines before the pump runs.
pub(crate) async fn early(event: NetEvent, handle: &NodeHandle) {
    if let Some(input) = input(event, &handle.counters) {
        tell_where(Some(&input), handle).await;
        // The machines' queue is read as soon as their thread starts.
        let _ = handle.inputs.send(input).await;
    }
}

/// Most requests for blobs that are answered at a time over connections of libp2p.
const CARRIED_MAX: usize = 16;
/// How long addresses may still change before others are told: interfaces come one by one.
const SETTLE: Duration = Duration::from_millis(300);

/// Carries requests for blobs over the connections of libp2p, where no other way leads to a node.
pub(crate) fn carrier(net: mpsc::Sender<NetCommand>) -> Carrier {
    Arc::new(move |peer, data| {
        let net = net.clone();
        Box::pin(async move {
            let (answer, answered) = oneshot::channel();
            let ended = "the node is stopping";
            net.send(NetCommand::AskBlobs { peer, data, answer })
                .await
                .map_err(|_| ended.to_owned())?;
            answered
                .await
                .map_err(|_| ended.to_owned())?
                .map_err(|failure| failure.to_string())
        })
    })
}

/// What is known of where this node is reached.
#[derive(Debug, Clone)]
pub(crate) struct Reached {
    /// Addresses that the owner named.
    pub(crate) announce: Vec<Multiaddr>,
    /// Addresses that are listened on.
    pub(crate) listening: Vec<Multiaddr>,
    /// Addresses on the internet that the router passes on.
    pub(crate) forwarded: Vec<Multiaddr>,
    /// Addresses through relays, where the internet cannot reach this node directly.
    pub(crate) relayed: Vec<Multiaddr>,
    /// Where the blob plane is bound, if it has a socket.
    pub(crate) blobs: Option<SocketAddr>,
}

impl Reached {
    /// What is known when a node starts.
    pub(crate) const fn new(
        announce: Vec<Multiaddr>,
        listening: Vec<Multiaddr>,
        blobs: Option<SocketAddr>,
    ) -> Self {
        Self {
            announce,
            listening,
            forwarded: Vec::new(),
            relayed: Vec::new(),
            blobs,
        }
    }

    /// Takes note of addresses that came or went; returns whether any did.
    pub(crate) fn moved(&mut self, event: &NetEvent) -> bool {
        let listening = &mut self.listening;
        match event {
            NetEvent::Listening { addr } if !listening.contains(addr) => listening.push(addr.clone()),
            NetEvent::Deaf { addr } => listening.retain(|held| held != addr),
            NetEvent::Elsewhere { forwarded, relayed } => {
                self.forwarded.clone_from(forwarded);
                self.relayed.clone_from(relayed);
            }
            _ => return false,
        }
        true
    }

    /// What others are told, best first.
    pub(crate) fn describe(&self) -> Vec<Multiaddr> {
        let mut told = reach::told(&[&self.announce[..], &self.forwarded].concat(), &self.listening);
        // A node's signed address has no room for more.
        told.truncate(MULTIADDRS_MAX.saturating_sub(self.relayed.len()));
        told.extend_from_slice(&self.relayed);
        told
    }

    /// The same for the machines, and for whoever asks for the node's state.
    pub(crate) fn tell(&self, counters: &Counters, node: &NodeKey) -> Input {
        let told = self.describe();
        // Routers pass on libp2p's ports alone.
        let blobs = self
            .blobs
            .map(|bound| reach::blobs(&reach::told(&self.announce, &self.listening), bound));
        let multiaddrs: Vec<_> = told.iter().map(ToString::to_string).collect();
        *lock(&counters.reachable) = Reachable {
            addresses: told.iter().map(|addr| handle::named(addr, node)).collect(),
            from: reach::from_where(&told),
            multiaddrs: multiaddrs.clone(),
            blobs,
        };
        Input::Listening {
            multiaddrs,
            blobs: blobs.map(|blobs| blobs.to_string()),
        }
    }
}

/// Between the net's events and the machines.
pub(crate) struct Pump {
    pub(crate) handle: NodeHandle,
    pub(crate) net: mpsc::Sender<NetCommand>,
    pub(crate) endpoint: BlobEndpoint,
    pub(crate) reached: Reached,
}

impl Pump {
    /// Hands the net's events on until either end is gone.
    pub(crate) async fn run(mut self, mut events: mpsc::Receiver<NetEvent>) {
        let carried = Arc::new(Semaphore::new(CARRIED_MAX));
        let mut changed: Option<Instant> = None;
        loop {
            let settled = async {
                match changed {
                    Some(at) => tokio::time::sleep_until(at + SETTLE).await,
                    None => std::future::pending().await,
                }
            };
            let input = tokio::select! {
                event = events.recv() => match event {
                    Some(NetEvent::BlobsAsked { peer, inbound, data }) => {
                        self.carry(&carried, peer, inbound, data);
                        continue;
                    }
                    Some(event) => {
                        if self.reached.moved(&event) {
                            changed = Some(Instant::now());
                        }
                        let input = input(event, &self.handle.counters);
                        tell_where(input.as_ref(), &self.handle).await;
                        input
                    }
                    None => return,
                },
                () = settled => {
                    changed = None;
                    Some(self.reached.tell(&self.handle.counters, self.handle.home.node_key.public().as_bytes()))
                }
            };
            if let Some(input) = input
                && self.handle.inputs.send(input).await.is_err()
            {
                return;
            }
        }
    }

    /// Answers a request for blobs that came over libp2p; above the bound the peer tries again.
    fn carry(&self, carried: &Arc<Semaphore>, peer: NodeKey, inbound: u64, data: Vec<u8>) {
        let (net, endpoint) = (self.net.clone(), self.endpoint.clone());
        let turn = Arc::clone(carried).try_acquire_owned();
        tokio::spawn(async move {
            let answer = match turn {
                Ok(_turn) => NetCommand::Respond {
                    inbound,
                    data: endpoint.answer(peer, data).await,
                },
                Err(_) => NetCommand::Refuse { inbound },
            };
            // A node that ends answers nobody.
            let _ = net.send(answer).await;
        });
    }
}
