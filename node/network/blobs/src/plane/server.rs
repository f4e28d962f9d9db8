//! The serving side: bounded connections, bounded requests, verified groups.

use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use fieldmark_libp2p::NodeKey;
use fieldmark_store::{BlobError, BlobStore};
use quinn::{Connection, Incoming, RecvStream, SendStream, VarInt};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use super::answer::{Admitted, Answers, log, read_ahead};
use super::tls::proved_key;
use super::{Access, Admits, PlaneLimits};
use crate::wire::{Request, SCOPED_BYTES_MAX, Status};

/// Time for a request's few bytes.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a connection may ask for nothing.
const IDLE_REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// Time between two checks that a connected peer is still admitted.
const ADMISSION_RECHECK: Duration = Duration::from_millis(250);

/// Serves the connections of an endpoint.
pub(super) struct Server {
    answers: Answers,
    admits: Option<Admits>,
    limits: PlaneLimits,
}

/// Connections per address; as many entries as there are connections.
type PerIp = Arc<Mutex<BTreeMap<IpAddr, usize>>>;
/// The connections of each key, oldest first; no more than there are connections.
type PerPeer = Arc<Mutex<BTreeMap<NodeKey, VecDeque<Connection>>>>;

/// Why an answer ended early.
#[derive(Debug, thiserror::Error)]
enum ServeError {
    #[error("the peer disconnected or stopped reading")]
    Peer,
    #[error(transparent)]
    Store(#[from] BlobError),
}

impl Server {
    pub(super) fn new(store: BlobStore, access: Access, admits: Option<Admits>, limits: PlaneLimits) -> Self {
        Self {
            answers: Answers::new(store, access, limits.answers_max),
            admits,
            limits,
        }
    }

    /// Returns as soon as a peer is not admitted, on the first poll if it is not now.
    pub(super) async fn until_excluded(&self, peer: &NodeKey) {
        let Some(admits) = &self.admits else {
            return std::future::pending().await;
        };
        while admits(peer) {
            sleep(ADMISSION_RECHECK).await;
        }
    }

    /// The answer to a request that came as a message.
    pub(super) async fn answer(&self, peer: &NodeKey, request: &[u8]) -> Vec<u8> {
        if self.admits.as_ref().is_some_and(|admits| !admits(peer)) {
            return vec![Status::NotOffered.byte()];
        }
        self.answers.message(peer, request).await
    }

    /// Accepts connections until the endpoint is closed.
    pub(super) async fn run(self: Arc<Self>, endpoint: quinn::Endpoint) {
        let server = self;
        let connections = Arc::new(Semaphore::new(server.limits.connections_max));
        let (per_peer, per_ip) = (PerPeer::default(), PerIp::default());
        while let Some(incoming) = endpoint.accept().await {
            let Ok(permit) = Arc::clone(&connections).try_acquire_owned() else {
                incoming.refuse();
                continue;
            };
            // Once half the slots are taken, an address has to prove itself before it costs a handshake.
            let is_busy = connections.available_permits() < server.limits.connections_max / 2;
            if is_busy && !incoming.remote_address_validated() {
                // An error says that it has been validated after all; the peer tries again.
                let _ = incoming.retry();
                continue;
            }
            let ip = incoming.remote_address().ip().to_canonical();
            let most = if ip.is_loopback() {
                usize::MAX
            } else {
                server.limits.connections_per_ip_max
            };
            let Some(slot) = ConnectionSlot::take(&per_ip, ip, most) else {
                incoming.refuse();
                continue;
            };
            let (server, per_peer) = (Arc::clone(&server), Arc::clone(&per_peer));
            tokio::spawn(async move {
                server.connection(incoming, per_peer).await;
                drop((permit, slot));
            });
        }
    }

    async fn connection(self: Arc<Self>, incoming: Incoming, per_peer: PerPeer) {
        let from = incoming.remote_address();
        let connection = match timeout(self.limits.connect_timeout, incoming).await {
            Ok(Ok(connection)) => connection,
            Ok(Err(error)) => return tracing::debug!(%from, %error, "handshake failed"),
            Err(_) => return tracing::debug!(%from, "handshake timed out"),
        };
        let Some(peer) = proved_key(&connection) else {
            return connection.close(VarInt::from_u32(1), b"no Ed25519 key");
        };
        tokio::select! {
            biased;
            () = self.until_excluded(&peer) => connection.close(VarInt::from_u32(6), b"not a known member"),
            () = self.requests(&connection, peer, &per_peer) => {}
        }
    }

    async fn requests(self: &Arc<Self>, connection: &Connection, peer: NodeKey, per_peer: &PerPeer) {
        let from = connection.remote_address();
        let _place = Newest::enter(per_peer, peer, connection, self.limits.connections_per_peer_max);
        let serving = Arc::new(());
        loop {
            // The transport bounds how many streams can be open, hence how many tasks there are.
            let (send, receive) = match timeout(IDLE_REQUEST_TIMEOUT, connection.accept_bi()).await {
                Ok(Ok(stream)) => stream,
                Ok(Err(_)) => return,
                Err(_) if Arc::strong_count(&serving) > 1 => continue,
                Err(_) => return connection.close(VarInt::from_u32(5), b"idle"),
            };
            let (server, serving) = (Arc::clone(self), Arc::clone(&serving));
            tokio::spawn(async move {
                if let Err(error) = server.stream(&peer, send, receive).await {
                    tracing::debug!(%from, %error, "a response was truncated");
                }
                drop(serving);
            });
        }
    }

    async fn stream(
        &self,
        peer: &NodeKey,
        mut send: SendStream,
        mut receive: RecvStream,
    ) -> Result<(), ServeError> {
        let bytes = timeout(REQUEST_TIMEOUT, receive.read_to_end(SCOPED_BYTES_MAX)).await;
        let bytes = bytes.ok().and_then(Result::ok).unwrap_or_default();
        match self.answers.open(peer, &bytes).await {
            Ok((reader, request)) => {
                self.write(&mut send, vec![Status::Groups.byte()]).await?;
                self.groups(&mut send, reader, &request).await?;
            }
            Err(answer) => {
                // It is short, and goes before the groups of other streams.
                let _ = send.set_priority(1);
                self.write(&mut send, answer).await?;
            }
        }
        // An error says that the stream is closed already.
        let _ = send.finish();
        // A request that lost a race is cancelled. Without a reset, what is buffered would still be sent.
        if let Ok(Ok(Some(code))) = timeout(self.limits.no_progress_timeout, send.stopped()).await {
            let _ = send.reset(code);
        }
        Ok(())
    }

    /// Sends groups, and reads the next ones meanwhile.
    async fn groups(
        &self,
        send: &mut SendStream,
        reader: Admitted,
        request: &Request,
    ) -> Result<(), ServeError> {
        let mut waiting = request.first..request.first.saturating_add(request.count);
        let mut reading = read_ahead(reader, &mut waiting);
        while let Some(read) = reading.take() {
            // An error says that the runtime is shutting down.
            let (reader, frames, outcome) = read.await.map_err(|_| ServeError::Peer)?;
            if outcome.is_ok() {
                reading = read_ahead(reader, &mut waiting);
            }
            self.write(send, frames).await?;
            if let Err(error) = outcome {
                log(&error);
                self.write(send, vec![0; 4]).await?;
                return Err(error.into());
            }
        }
        Ok(())
    }

    /// Writes everything, as long as it moves.
    async fn write(&self, send: &mut SendStream, bytes: Vec<u8>) -> Result<(), ServeError> {
        let mut rest = [Bytes::from(bytes)];
        while rest.iter().any(|rest| !rest.is_empty()) {
            let written = timeout(self.limits.no_progress_timeout, send.write_chunks(&mut rest)).await;
            let Ok(Ok(_)) = written else {
                return Err(ServeError::Peer);
            };
        }
        Ok(())
    }
}

/// One of the connections that an address may hold; free again when dropped.
struct ConnectionSlot {
    per_ip: PerIp,
    ip: IpAddr,
}

impl ConnectionSlot {
    fn take(per_ip: &PerIp, ip: IpAddr, most: usize) -> Option<Self> {
        let mut counts = per_ip.lock().unwrap_or_else(PoisonError::into_inner);
        let count = counts.entry(ip).or_default();
        if *count >= most {
            return None;
        }
        *count += 1;
        Some(Self {
            per_ip: Arc::clone(per_ip),
            ip,
        })
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        let mut counts = self.per_ip.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(count) = counts.get_mut(&self.ip) {
            *count -= 1;
            if *count == 0 {
                counts.remove(&self.ip);
            }
        }
    }
}

/// One of the connections of a key. The key is proved, so that one too many closes the key's own oldest:
/// a node that was killed and is back need not wait until its dead connections time out.
struct Newest {
    per_peer: PerPeer,
    peer: NodeKey,
    id: usize,
}

impl Newest {
    fn enter(per_peer: &PerPeer, peer: NodeKey, connection: &Connection, most: usize) -> Self {
        let mut connections = per_peer.lock().unwrap_or_else(PoisonError::into_inner);
        let own = connections.entry(peer).or_default();
        own.push_back(connection.clone());
        while own.len() > most.max(1) {
            if let Some(oldest) = own.pop_front() {
                oldest.close(
                    VarInt::from_u32(2),
                    b"replaced by newer connections from the same node",
                );
            }
        }
        Self {
            per_peer: Arc::clone(per_peer),
            peer,
            id: connection.stable_id(),
        }
    }
}

impl Drop for Newest {
    fn drop(&mut self) {
        let mut connections = self.per_peer.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(own) = connections.get_mut(&self.peer) {
            own.retain(|connection| connection.stable_id() != self.id);
            if own.is_empty() {
                connections.remove(&self.peer);
            }
        }
    }
}
