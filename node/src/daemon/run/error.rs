//! Why a node does not start, or stopped.

use std::net::SocketAddr;

use fieldmark_protocol::machine::StoreError;

use crate::services::webhook;

/// Why a node does not start, or stopped.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum NodeError {
    /// The ledger cannot be opened.
    #[error(transparent)]
    Ledger(#[from] fieldmark_ledger_rocks::OpenError),
    /// The store failed while the node ran: what was acknowledged is safe, the node stopped.
    #[error("the node stopped because its store failed")]
    Store(#[from] StoreError),
    /// The blob store cannot be opened.
    #[error(transparent)]
    Blobs(#[from] fieldmark_store::BlobError),
    /// The blob plane does not start.
    #[error(transparent)]
    Plane(#[from] fieldmark_blobs::PlaneError),
    /// The network does not start.
    #[error(transparent)]
    Net(#[from] fieldmark_libp2p::NetError),
    /// A libp2p address does not parse.
    #[error("'{0}' is not a libp2p address such as /ip4/127.0.0.1/udp/4001/quic-v1")]
    Multiaddr(String),
    /// What is to be announced is no place.
    #[error(
        "'{0}' is not an IP address, host name or libp2p address; announce the address at which other nodes can reach this one"
    )]
    Announce(String),
    /// Network settings are invalid, or contradict each other.
    #[error("{0}")]
    Settings(String),
    /// A port cannot be bound.
    #[error(
        "cannot listen on {address} for {what}: {source}; choose another port, or stop the process that is using it"
    )]
    Bind {
        what: &'static str,
        address: SocketAddr,
        #[source]
        source: std::io::Error,
    },
    /// The runner's binaries are not there.
    #[error(transparent)]
    Runner(#[from] fieldmark_supervisor::ConfigError),
    /// The operating system gave no randomness, thread or signal handler.
    #[error("the operating system cannot {step}: {detail}")]
    System {
        /// What was asked of it.
        step: &'static str,
        /// What it said.
        detail: String,
    },
    /// The ledger of a folder that has run cannot be opened.
    #[error(transparent)]
    Restore(#[from] crate::home::RestoreError),
    /// The data folder cannot be read or written.
    #[error(transparent)]
    Home(#[from] crate::home::HomeError),
    /// The file of certificate authorities cannot be used.
    #[error(transparent)]
    Authorities(#[from] webhook::AuthoritiesError),
}

pub(super) fn system(step: &'static str) -> impl Fn(std::io::Error) -> NodeError {
    move |e| NodeError::System {
        step,
        detail: e.to_string(),
    }
}
