//! What goes in and out of the shell.

use libp2p::Multiaddr;
use tokio::sync::oneshot;

use crate::identity::NodeKey;
use crate::topic::{GossipId, Topic};

/// What to do with a gossip message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// Valid: pass it on.
    Accept,
    /// Neither passed on nor held against the sender (a duplicate, a kind not understood).
    Ignore,
    /// Invalid: not passed on, and whoever sent it loses score.
    Reject,
}

/// An order to the network.
#[derive(Debug)]
#[non_exhaustive]
pub enum Command {
    /// Gossip data on a topic. A failure comes back as [`Event::PublishFailed`].
    Publish {
        topic: Topic,
        /// At most [`Topic::bytes_max`] bytes.
        data: Vec<u8>,
    },
    /// The verdict on a message of [`Event::Gossip`]; without one the message goes no further.
    Verdict { message: GossipId, verdict: Verdict },
    /// Ask a connected peer. Exactly one [`Event::Response`] follows.
    Request {
        /// Who is asked.
        peer: NodeKey,
        /// The caller's number for the request, returned with the response.
        request: u64,
        /// At most `rpc_bytes_max` bytes.
        data: Vec<u8>,
    },
    /// Like [`Command::Request`], for a large report. The peer gets an [`Event::Request`] and has 120 s instead of
    /// `request_timeout` to receive and answer it, with at most 4 KiB. A connection carries two at a time.
    Upload {
        /// The leader.
        peer: NodeKey,
        /// The caller's number for the request, returned with the response.
        request: u64,
        /// At most [`UPLOAD_BYTES_MAX`](fieldmark_protocol::report::UPLOAD_BYTES_MAX) bytes.
        data: Vec<u8>,
    },
    /// Ask a connected peer for a part of a blob. At most 8 such requests to one peer are under way, others wait for
    /// their turn; 256 wait at most. The time for an answer is 30 s.
    AskBlobs {
        /// Who is asked.
        peer: NodeKey,
        /// At most [`BLOB_REQUEST_BYTES_MAX`](crate::BLOB_REQUEST_BYTES_MAX) bytes.
        data: Vec<u8>,
        /// Where the answer goes, at most [`BLOB_ANSWER_BYTES_MAX`](crate::BLOB_ANSWER_BYTES_MAX) bytes. Dropping the
        /// other end gives the request up while it waits.
        answer: oneshot::Sender<Result<Vec<u8>, RequestFailure>>,
    },
    /// Answer an [`Event::Request`] or an [`Event::BlobsAsked`]. Unknown or expired numbers are ignored.
    Respond {
        /// The number from the event.
        inbound: u64,
        /// At most `rpc_bytes_max` bytes, or [`BLOB_ANSWER_BYTES_MAX`](crate::BLOB_ANSWER_BYTES_MAX); more is sent as
        /// a refusal.
        data: Vec<u8>,
    },
    /// Decline an [`Event::Request`] or an [`Event::BlobsAsked`]; the peer sees [`RequestFailure::Refused`].
    Refuse {
        /// The number from the event.
        inbound: u64,
    },
    /// Connect to an address. A failure comes back as [`Event::DialFailed`] with this address. Addresses that end in the
    /// same peer id and come shortly after each other are dialled together; nothing is dialled for a peer that is
    /// connected.
    Dial {
        /// The address, best with `/p2p/<peer id>` at its end.
        addr: Multiaddr,
    },
    /// Connect to a peer at any of its addresses, in one dial. A failure comes back as one [`Event::DialFailed`] with the
    /// peer.
    Reach {
        peer: NodeKey,
        /// Its addresses, of which the first 16 count.
        addrs: Vec<Multiaddr>,
    },
    /// Look a peer up in Kademlia and connect to it. A failure comes back as one [`Event::DialFailed`] with the peer.
    Find { peer: NodeKey },
    /// Close all connections to a peer.
    Disconnect { peer: NodeKey },
    /// The application's part of a peer's gossip score, clamped to
    /// [`crate::scoring::APPLICATION_SCORE_RANGE`]; negative for one that asks too much.
    Score { peer: NodeKey, score: f64 },
    /// Close all connections and end. Peers hear of it at once; those of a task that is only dropped wait until a
    /// connection times out.
    Leave {
        /// Dropped once nobody is connected.
        left: oneshot::Sender<()>,
    },
}

/// What happened on the network.
#[derive(Debug)]
#[non_exhaustive]
pub enum Event {
    /// An address is listened on; with port 0 this is how the port becomes known. Addresses of one link (`fe80::`) are
    /// not told, for nobody can dial them without the name of an interface.
    Listening {
        /// The address, without the peer id.
        addr: Multiaddr,
    },
    /// An address is not listened on any more.
    Deaf {
        /// The address, as it was told.
        addr: Multiaddr,
    },
    /// What changed of where others reach this node beside the addresses that it listens on.
    Elsewhere {
        /// Addresses on the internet that its router passes on.
        forwarded: Vec<Multiaddr>,
        /// Addresses through relays; only through their web addresses where the internet reaches it directly.
        relayed: Vec<Multiaddr>,
    },
    /// This node's addresses have changed, so earlier inbound connections no longer show that others reach it.
    Moved {
        /// Where the inbound connections come from that the change has left intact.
        visitors: Vec<Multiaddr>,
    },
    /// A first connection to a peer was made.
    Connected {
        peer: NodeKey,
        /// Where it was reached or came from.
        addr: Multiaddr,
        /// Whether the peer opened the connection, which shows that it can reach this node.
        inbound: bool,
    },
    /// A connected peer, perhaps one that was met through a relay, has a direct connection now.
    Direct {
        peer: NodeKey,
        /// Where it was reached or came from.
        addr: Multiaddr,
        /// Whether the peer opened the connection.
        inbound: bool,
    },
    /// The last connection to a peer is gone.
    Disconnected { peer: NodeKey },
    /// A gossip message waits for its [`Command::Verdict`].
    Gossip {
        message: GossipId,
        topic: Topic,
        /// The neighbour that passed it on; the author is in the data.
        from: NodeKey,
        /// Its bytes, at most [`Topic::bytes_max`].
        data: Vec<u8>,
    },
    /// A message was not published.
    PublishFailed { topic: Topic, failure: PublishFailure },
    /// A peer asks; answer with [`Command::Respond`] or [`Command::Refuse`] within the request timeout.
    Request {
        /// Who asks.
        peer: NodeKey,
        /// The number to answer with.
        inbound: u64,
        data: Vec<u8>,
    },
    /// A peer asks for a part of a blob; answer with [`Command::Respond`] or [`Command::Refuse`] within 30 s.
    BlobsAsked {
        /// Who asks.
        peer: NodeKey,
        /// The number to answer with.
        inbound: u64,
        /// The request, at most [`BLOB_REQUEST_BYTES_MAX`](crate::BLOB_REQUEST_BYTES_MAX) bytes.
        data: Vec<u8>,
    },
    /// The end of a [`Command::Request`].
    Response {
        /// The caller's number.
        request: u64,
        /// The response, or why there is none.
        result: Result<Vec<u8>, RequestFailure>,
    },
    /// A connection was not made, or was made to a node of another network and closed again.
    DialFailed {
        /// The peer, where it was known.
        peer: Option<NodeKey>,
        /// The address, where a single one was ordered.
        addr: Option<Multiaddr>,
        /// Why, in one line.
        cause: String,
    },
}

/// Why a message was not published.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PublishFailure {
    /// No connected peer follows the topic.
    #[error("no connected peer subscribes to the topic")]
    NoPeers,
    /// The same bytes were published or received before.
    #[error("the message was already sent or received")]
    Duplicate,
    /// The data are over the topic's bound.
    #[error("the message has {bytes} bytes, its topic allows {bytes_max}")]
    TooLarge {
        bytes: usize,
        /// The topic's bound.
        bytes_max: usize,
    },
    /// Every neighbour's queue is full.
    #[error("the queues of all neighbours are full")]
    QueuesFull,
    /// gossipsub failed in another way.
    #[error("gossipsub failed")]
    Internal,
}

/// Why a request has no response.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RequestFailure {
    /// The peer is not connected; nothing was sent.
    #[error("the peer is not connected")]
    NotConnected,
    /// The request is over the bound; nothing was sent.
    #[error("the request has {bytes} bytes, the limit is {bytes_max}")]
    TooLarge { bytes: usize, bytes_max: usize },
    /// This node has too many requests open; nothing was sent.
    #[error("too many requests are open")]
    TooManyOpen,
    /// No answer in time; the peer may have acted on the request.
    #[error("the request timed out")]
    Timeout,
    /// The connection closed first; the peer may have acted on the request.
    #[error("the connection closed before a response arrived")]
    ConnectionClosed,
    /// The peer declined.
    #[error("the peer declined the request")]
    Refused,
    /// The peer does not speak this protocol: another network or version.
    #[error("the peer does not support this protocol")]
    Unsupported,
    /// The stream broke, or the answer was over the bound or malformed.
    #[error("the stream failed or the response was malformed")]
    Stream,
}
