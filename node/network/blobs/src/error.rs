//! Errors of transfers: starting the endpoint ([`PlaneError`]), and fetching from a provider ([`FetchError`]).

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use fieldmark_libp2p::NodeKey;
use fieldmark_store::{BlobError, BlobHash};

/// Why the blob endpoint did not start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PlaneError {
    /// Another program holds the port.
    #[error("udp {addr} is in use by another process: stop it, or choose another blob port")]
    AddressInUse { addr: SocketAddr },
    /// The system refused the address.
    #[error("cannot bind udp {addr}")]
    Bind {
        addr: SocketAddr,
        /// What the system said.
        #[source]
        source: io::Error,
    },
    /// The node's key does not work.
    #[error(transparent)]
    Key(#[from] fieldmark_libp2p::KeyError),
    /// The certificate could not be made from the key; a fault of this program.
    #[error("cannot create a certificate from the node key: {cause}")]
    Certificate {
        /// The library's words.
        cause: String,
    },
}

/// Why a blob was not fetched. What had been verified before stays and is not fetched again.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum FetchError {
    /// The provider sent bytes that are not the blob's. Nothing of them was written.
    #[error("{} sent corrupt data for group {group} of blob {hash}", Peer(peer))]
    BadGroup {
        /// Who sent them.
        peer: NodeKey,
        hash: BlobHash,
        group: u32,
    },
    /// The provider does not have the blob, or does not give it to this node.
    #[error("{} does not offer blob {hash}", Peer(peer))]
    NotOffered { peer: NodeKey, hash: BlobHash },
    /// The provider is not admitted, and was not asked.
    #[error("{} is not a known member of this private network", Peer(peer))]
    NotAdmitted { peer: NodeKey },
    /// The provider is downloading the blob too, and has none of the missing groups.
    #[error("{} has only a part of blob {hash}", Peer(peer))]
    Incomplete { peer: NodeKey, hash: BlobHash },
    /// The announced size is not what the provider has.
    #[error(
        "blob {hash} was announced with {announced} bytes, {} has {actual}",
        Peer(peer)
    )]
    SizeMismatch {
        peer: NodeKey,
        hash: BlobHash,
        /// The announced size.
        announced: u64,
        /// The provider's.
        actual: u64,
    },
    /// The provider refused the request as malformed: another version.
    #[error(
        "{} does not understand the request: one of the two nodes runs an older version; upgrade that one",
        Peer(peer)
    )]
    Refused { peer: NodeKey },
    /// The provider's own copy is damaged, or it is overloaded.
    #[error("{} cannot serve blob {hash} at the moment", Peer(peer))]
    Unavailable { peer: NodeKey, hash: BlobHash },
    /// The provider broke the protocol.
    #[error("{} violated the protocol: {what}", Peer(peer))]
    Protocol { peer: NodeKey, what: &'static str },
    /// The provider did not answer, or somebody else did.
    #[error("{} could not be reached{}", Peer(peer), Places(tried))]
    Unreachable {
        peer: NodeKey,
        /// Every way that was tried, and what came of it.
        tried: Vec<Tried>,
    },
    /// A connection ended in the middle.
    #[error("lost the connection to {}{}: {cause}", Peer(peer), At(*at))]
    Lost {
        peer: NodeKey,
        /// Its address; `None` over the carrier.
        at: Option<SocketAddr>,
        cause: String,
    },
    /// Nothing arrived for too long.
    #[error("no data received from {}{} for {} s", Peer(peer), At(*at), waited.as_secs())]
    NoProgress {
        peer: NodeKey,
        /// Its address; `None` over the carrier.
        at: Option<SocketAddr>,
        /// How long was waited.
        waited: Duration,
    },
    /// The list of providers was empty.
    #[error("no provider is known")]
    NoProvider,
    /// This node is ending.
    #[error("the node is shutting down")]
    Stopped,
    /// The store failed.
    #[error(transparent)]
    Store(#[from] BlobError),
}

/// A fetch from several providers that did not complete its blob.
#[derive(Debug)]
pub struct Unfinished {
    /// Bytes of the blob that it did fetch.
    pub bytes: u64,
    /// The error of each provider that was tried, or one without a provider where this node failed. Never empty.
    pub errors: Vec<(Option<NodeKey>, FetchError)>,
}

impl From<FetchError> for Unfinished {
    fn from(error: FetchError) -> Self {
        Self {
            bytes: 0,
            errors: vec![(None, error)],
        }
    }
}

/// A way to a provider that led nowhere.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tried {
    /// The address; `None` is the carrier.
    pub at: Option<SocketAddr>,
    /// What came of it.
    pub cause: String,
}

impl FetchError {
    /// Whether another way to the same provider may do better.
    pub(crate) fn is_of_the_line(&self) -> bool {
        matches!(
            self,
            Self::Unreachable { .. } | Self::Lost { .. } | Self::NoProgress { .. }
        )
    }

    /// Whether the same provider may do better later in the same fetch.
    pub(crate) fn may_pass(&self) -> bool {
        self.is_of_the_line()
            || matches!(
                self,
                Self::Unavailable { .. } | Self::NotOffered { .. } | Self::NotAdmitted { .. }
            )
    }

    /// One error for two ways that failed.
    pub(crate) fn and(self, other: Self, peer: NodeKey) -> Self {
        let tried = [self.tried(), other.tried()].concat();
        Self::Unreachable { peer, tried }
    }

    fn tried(self) -> Vec<Tried> {
        let (at, cause) = match self {
            Self::Unreachable { tried, .. } => return tried,
            Self::Lost { at, cause, .. } => (at, format!("lost: {cause}")),
            Self::NoProgress { at, waited, .. } => (at, format!("no data for {} s", waited.as_secs())),
            _ => return Vec::new(),
        };
        vec![Tried { at, cause }]
    }
}

/// A node, by the beginning of its key.
struct Peer<'a>(&'a NodeKey);

impl fmt::Display for Peer<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "node {:.10}", hex::encode(self.0))
    }
}

struct At(Option<SocketAddr>);

impl fmt::Display for At {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(addr) => write!(f, " at {addr}"),
            None => f.write_str(" over the libp2p connection"),
        }
    }
}

/// Ways that were tried, those that ended alike together.
struct Places<'a>(&'a [Tried]);

impl fmt::Display for Places<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            return f.write_str(": no known address");
        }
        for (n, alike) in self.0.chunk_by(|one, next| one.cause == next.cause).enumerate() {
            f.write_str(if n == 0 { "" } else { "," })?;
            for (n, tried) in alike.iter().enumerate() {
                f.write_str(if n == 0 { "" } else { "," })?;
                write!(f, "{}", At(tried.at))?;
            }
            if let Some(tried) = alike.first() {
                write!(f, " ({})", tried.cause)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_could_not_be_reached_where_and_why_is_said_once() {
        let tried = |at: Option<&str>, cause: &str| Tried {
            at: at.map(|addr| addr.parse().unwrap()),
            cause: cause.into(),
        };
        let peer = [0xab; 32];
        let error = FetchError::Unreachable {
            peer,
            tried: vec![
                tried(Some("192.0.2.7:4601"), "no answer in 4 s"),
                tried(Some("[2001:db8::7]:4601"), "no answer in 4 s"),
            ],
        };
        let carried = FetchError::Unreachable {
            peer,
            tried: vec![tried(None, "not connected")],
        };
        assert_eq!(
            error.and(carried, peer).to_string(),
            "node ababababab could not be reached at 192.0.2.7:4601, at [2001:db8::7]:4601 (no answer in 4 s), \
             over the libp2p connection (not connected)"
        );
    }
}
