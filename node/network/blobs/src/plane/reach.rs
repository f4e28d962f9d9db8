//! Connecting to a node that has several addresses, as browsers do (RFC 8305): the first one gets a head start, the
//! others follow one by one, and whoever proves the right key first wins.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use fieldmark_libp2p::NodeKey;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use quinn::{Connection, VarInt};
use tokio::time::sleep;

use super::tls::proved_key;
use super::{Inner, socket};
use crate::error::Tried;

/// Head start of an address before the next one, and of QUIC before the carrier.
pub(super) const HEAD_START: Duration = Duration::from_millis(250);
/// How long a node that could not be reached directly is asked over the carrier at once. A release has many blobs, and
/// each would wait in vain again.
const DEAF_FOR: Duration = Duration::from_secs(120);
/// Most nodes that are remembered so.
const DEAF_MAX: usize = 1024;

/// A connection with its address, or what came of each address.
pub(super) type Reached = Result<(Connection, SocketAddr), Vec<Tried>>;

/// Connects to a node, or says what came of each address.
pub(super) async fn connect(
    inner: &Inner,
    peer: &NodeKey,
    addrs: &[SocketAddr],
    patience: Duration,
) -> Reached {
    let mut tried = Vec::new();
    let mut waiting = addrs.iter().copied();
    let mut attempts = FuturesUnordered::new();
    let end = sleep(patience);
    tokio::pin!(end);
    loop {
        let next = waiting.next();
        attempts.extend(next.map(|addr| async move { (addr, attempt(inner, peer, addr).await) }));
        if attempts.is_empty() {
            return Err(tried);
        }
        tokio::select! {
            Some((addr, outcome)) = attempts.next() => match outcome {
                Ok(connection) => return Ok((connection, addr)),
                Err(cause) => tried.push(Tried { at: Some(addr), cause }),
            },
            () = sleep(HEAD_START), if waiting.len() > 0 => {}
            () = &mut end => {
                let cause = format!("no response within {} s", patience.as_secs_f32());
                let silent = addrs.iter().filter(|addr| tried.iter().all(|tried| tried.at != Some(**addr)));
                let silent: Vec<Tried> = silent
                    .map(|addr| Tried { at: Some(*addr), cause: cause.clone() })
                    .collect();
                return Err([silent, tried].concat());
            }
        }
    }
}

async fn attempt(inner: &Inner, peer: &NodeKey, addr: SocketAddr) -> Result<Connection, String> {
    let quic = inner.quic.as_ref().ok_or("this node has no UDP socket")?;
    if let Some(obstacle) = socket::obstacle(quic.addr, addr) {
        return Err(obstacle.to_owned());
    }
    // The name is not checked: the certificate names a key, not a host.
    let connecting = quic
        .endpoint
        .connect_with(quic.client.clone(), addr, "fieldmark")
        .map_err(|error| error.to_string())?;
    let connection = connecting.await.map_err(|error| error.to_string())?;
    match proved_key(&connection) {
        Some(key) if key == *peer => Ok(connection),
        other => {
            connection.close(VarInt::from_u32(3), b"another key was expected");
            Err(match other {
                Some(key) => format!("a different node responded: {:.10}", hex::encode(key)),
                None => "a different service responded".to_owned(),
            })
        }
    }
}

/// Nodes that did not answer at any of their addresses a moment ago.
#[derive(Debug, Default)]
pub(super) struct Deaf(Mutex<BTreeMap<NodeKey, Instant>>);

impl Deaf {
    pub(super) fn contains(&self, peer: &NodeKey) -> bool {
        self.nodes()
            .get(peer)
            .is_some_and(|since| since.elapsed() < DEAF_FOR)
    }

    pub(super) fn insert(&self, peer: NodeKey) {
        let mut nodes = self.nodes();
        if nodes.len() >= DEAF_MAX {
            nodes.retain(|_, since| since.elapsed() < DEAF_FOR);
        }
        if nodes.len() < DEAF_MAX {
            nodes.insert(peer, Instant::now());
        }
    }

    pub(super) fn remove(&self, peer: &NodeKey) {
        self.nodes().remove(peer);
    }

    fn nodes(&self) -> MutexGuard<'_, BTreeMap<NodeKey, Instant>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
