//! The blob plane: one QUIC endpoint that serves and fetches.
//!
//! Both ends show certificates made from their node keys (the scheme of libp2p), so that each knows the
//! other's key before a byte of a blob moves. Nothing of a connection is written to key logs, and sessions
//! are not resumed, so that the proof is made each time.
//!
//! Where a node cannot be reached so, the same requests and answers go over a [`Carrier`], which has proved the keys
//! in its own way.
//!
//! The accepting task ends when the last [`BlobEndpoint`] is dropped or [`BlobEndpoint::close`] is called.

use std::fmt;
use std::net::{Ipv6Addr, SocketAddr};
use std::sync::Arc;

use fieldmark_libp2p::NodeKey;
use fieldmark_store::{BlobHash, BlobStore};
use quinn::VarInt;
use tokio::sync::Semaphore;

use crate::error::PlaneError;
use crate::provider::Carrier;

mod answer;
mod carried;
mod client;
mod direct;
mod intake;
mod limits;
mod link;
mod order;
mod progress;
mod quic;
mod reach;
mod server;
mod socket;
mod tls;
mod transfer;

pub use limits::PlaneLimits;
pub use progress::{FetchReport, Progress};
pub use quic::endpoint;
use reach::Deaf;
use server::Server;

/// What a peer asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Wanted {
    pub hash: BlobHash,
    /// The ID of the restricted release that it claims access to; `None` for a public blob.
    pub release: Option<[u8; 32]>,
}

/// Who may have which blob: called for each request and inquiry with the key that the peer has proved, and again while
/// the answer is sent. It may read from disk.
pub type Access = Arc<dyn Fn(&NodeKey, &Wanted) -> bool + Send + Sync>;

/// Whether a node is a member of the private network. It is called often and must not block.
pub type Admits = Arc<dyn Fn(&NodeKey) -> bool + Send + Sync>;

/// How the plane is connected, and to whom.
#[derive(Default)]
pub struct PlaneConfig {
    /// The UDP address; port 0 takes a free one. With `None` there is no socket, and only the carrier is used.
    pub bind: Option<SocketAddr>,
    /// The fallback where QUIC does not connect.
    pub carrier: Option<Carrier>,
    /// The only nodes that are served and asked; `None` admits all.
    pub admits: Option<Admits>,
    /// Limits on connections, memory and time.
    pub limits: PlaneLimits,
}

impl fmt::Debug for PlaneConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PlaneConfig")
            .field("bind", &self.bind)
            .finish_non_exhaustive()
    }
}

/// Starts the plane.
#[derive(Debug)]
pub struct BlobServer;

impl BlobServer {
    /// Every address of this machine, IPv6 and IPv4, on one port; IPv4 alone where there is no IPv6. For
    /// [`Self::start`].
    #[must_use]
    pub fn everywhere(port: u16) -> SocketAddr {
        SocketAddr::new(Ipv6Addr::UNSPECIFIED.into(), port)
    }

    /// Serves a store at an address (port 0 takes a free one) and returns the endpoint, which also fetches,
    /// with the address in use. Needs a running tokio runtime.
    ///
    /// # Errors
    /// [`PlaneError`] names the address or key at fault.
    pub fn start(
        store: BlobStore,
        node_key: &[u8; 32],
        bind: SocketAddr,
        access: Access,
        carrier: Option<Carrier>,
    ) -> Result<(BlobEndpoint, SocketAddr), PlaneError> {
        let config = PlaneConfig {
            bind: Some(bind),
            carrier,
            ..PlaneConfig::default()
        };
        let endpoint = Self::start_with(store, node_key, access, config)?;
        let addr = endpoint.local_addr().unwrap_or(bind);
        Ok((endpoint, addr))
    }

    /// [`Self::start`] with every setting.
    ///
    /// # Errors
    /// As [`Self::start`].
    pub fn start_with(
        store: BlobStore,
        node_key: &[u8; 32],
        access: Access,
        config: PlaneConfig,
    ) -> Result<BlobEndpoint, PlaneError> {
        let limits = config.limits;
        let server = Arc::new(Server::new(store.clone(), access, config.admits, limits.clone()));
        let mut quic = None;
        if let Some(bind) = config.bind {
            let (endpoint, client) = endpoint(node_key, bind, &limits)?;
            let addr = endpoint
                .local_addr()
                .map_err(|source| PlaneError::Bind { addr: bind, source })?;
            tokio::spawn(Arc::clone(&server).run(endpoint.clone()));
            quic = Some(Quic {
                endpoint,
                client,
                addr,
            });
        }
        let inner = Inner {
            quic,
            server,
            store,
            carrier: config.carrier,
            fetches: Semaphore::new(limits.fetches_max.max(1)),
            limits,
            deaf: Deaf::default(),
        };
        let inner = Arc::new(inner);
        Ok(BlobEndpoint { inner })
    }
}

/// A running endpoint; clones share it.
#[derive(Clone)]
pub struct BlobEndpoint {
    inner: Arc<Inner>,
}

struct Quic {
    endpoint: quinn::Endpoint,
    client: quinn::ClientConfig,
    addr: SocketAddr,
}

struct Inner {
    quic: Option<Quic>,
    server: Arc<Server>,
    store: BlobStore,
    carrier: Option<Carrier>,
    limits: PlaneLimits,
    fetches: Semaphore,
    deaf: Deaf,
}

impl BlobEndpoint {
    /// The address in use; `None` without a UDP socket.
    #[must_use]
    pub fn local_addr(&self) -> Option<SocketAddr> {
        self.inner.quic.as_ref().map(|quic| quic.addr)
    }

    /// The store that is served and fetched into.
    #[must_use]
    pub fn store(&self) -> &BlobStore {
        &self.inner.store
    }

    /// Answers a request that a peer's [`Carrier`] brought, by the same rule of access as on the direct way. `peer`
    /// must have proved its key. Whatever the bytes are, there is an answer, of at most 2 MiB.
    pub async fn answer(&self, peer: NodeKey, request: Vec<u8>) -> Vec<u8> {
        self.inner.server.answer(&peer, &request).await
    }

    /// Ends all transfers and waits until the other sides were told.
    pub async fn close(&self) {
        if let Some(quic) = &self.inner.quic {
            quic.endpoint.close(VarInt::from_u32(0), b"shutting down");
            quic.endpoint.wait_idle().await;
        }
    }
}

impl fmt::Debug for BlobEndpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BlobEndpoint")
            .field("addr", &self.local_addr())
            .finish_non_exhaustive()
    }
}

impl Drop for Quic {
    fn drop(&mut self) {
        self.endpoint.close(VarInt::from_u32(0), b"shutting down");
    }
}

#[cfg(test)]
mod tests;
