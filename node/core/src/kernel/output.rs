//! What the state machines ask the shells to do, and their replies to commands.

use std::any::Any;
use std::collections::BTreeSet;
use std::sync::Arc;

use fieldmark_api::feedback::ErasedRequests;
pub use fieldmark_api::node::Event;
use fieldmark_ledger::frontier::Holdings;
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::machine::{Batch, Topic};
use fieldmark_protocol::{PublicKey, RecordId, ServedId};
pub use fieldmark_results::CommandError;
use fieldmark_results::traffic::FeedbackOutcome;

use crate::kernel::mark::Mark;

/// Names a request this node sent, until its response.
pub type RequestId = u64;
/// Names a request a peer sent, until it is answered.
pub type InboundId = u64;
/// Names work handed to a shell, until its result.
pub type JobId = u64;
/// Names a command of the local user, until its reply.
pub type CommandId = u64;

/// Something to be done.
#[derive(Debug)]
#[non_exhaustive]
pub enum Output<J = AnyJob> {
    /// Write this before anything that follows leaves.
    Persist(Batch),
    /// Ask a peer; its response comes back as an input.
    Send {
        peer: PublicKey,
        /// To tell the response by.
        request: RequestId,
        data: Vec<u8>,
    },
    /// Answer a peer.
    Respond {
        inbound: InboundId,
        data: Vec<u8>,
    },
    Broadcast {
        topic: Topic,
        data: Vec<u8>,
    },
    /// Judge a gossip message.
    Verdict {
        message: [u8; 32],
        /// Whether it is passed on, and whether its sender is to blame.
        verdict: Verdict,
    },
    /// Change the score that this node gives a peer: 0 for one that floods nobody, less for one that does.
    Score {
        peer: PublicKey,
        /// Its new value.
        score: i32,
    },
    /// Connect to a node that is not connected: one dial with all of its addresses.
    Reach {
        /// Its node key.
        peer: PublicKey,
        /// Where it says it is reached: libp2p multiaddresses, none without a transport.
        multiaddrs: Vec<String>,
    },
    /// Look for a node that is needed and whose addresses are unknown or do not answer, and connect to it.
    Find {
        /// Its node key.
        peer: PublicKey,
    },
    /// Close every connection to a peer.
    Disconnect {
        /// Its node key.
        peer: PublicKey,
    },
    Compute {
        /// To tell the result by.
        job: JobId,
        work: J,
    },
    /// Call again at this time; replaces the call asked for before.
    Timer {
        /// Milliseconds since 1970.
        at_ms: u64,
    },
    /// The result of a job is not needed any more: end it if that is possible.
    Cancel {
        job: JobId,
    },
    /// Further providers for a running download.
    Providers {
        job: JobId,
        providers: Vec<Provider>,
    },
    /// Answer the local user.
    Reply {
        id: CommandId,
        /// What came of it.
        result: Result<Reply, CommandError>,
    },
    /// Tell whoever watches the node.
    Event(Event),
    /// Write a line to the log.
    Transition(Transition),
    /// What the node holds has changed in number; the first one comes with the start.
    Holdings(Holdings),
    /// How far this machine's clock is from those of the peers.
    Clock {
        /// By how many milliseconds it is ahead; negative: behind; nothing where no peer tells its own.
        ahead_ms: Option<i64>,
        /// Why the node does not rely on its clock, if it does not.
        doubt: Option<String>,
    },
    /// Copy this mark to a place outside the store, before anything that follows leaves.
    Mark {
        mark: Mark,
        /// Whether the commit signed or spent something, so that the copy must survive a power cut.
        must_sync: bool,
    },
}

impl Output {
    /// The same output with its job, if it has one, converted.
    pub(crate) fn map_job<J>(self, convert: impl FnOnce(AnyJob) -> J) -> Output<J> {
        match self {
            Self::Compute { job, work } => Output::Compute {
                job,
                work: convert(work),
            },
            Self::Persist(batch) => Output::Persist(batch),
            Self::Send { peer, request, data } => Output::Send { peer, request, data },
            Self::Respond { inbound, data } => Output::Respond { inbound, data },
            Self::Broadcast { topic, data } => Output::Broadcast { topic, data },
            Self::Verdict { message, verdict } => Output::Verdict { message, verdict },
            Self::Score { peer, score } => Output::Score { peer, score },
            Self::Reach { peer, multiaddrs } => Output::Reach { peer, multiaddrs },
            Self::Find { peer } => Output::Find { peer },
            Self::Disconnect { peer } => Output::Disconnect { peer },
            Self::Timer { at_ms } => Output::Timer { at_ms },
            Self::Cancel { job } => Output::Cancel { job },
            Self::Providers { job, providers } => Output::Providers { job, providers },
            Self::Reply { id, result } => Output::Reply { id, result },
            Self::Transition(transition) => Output::Transition(transition),
            Self::Event(event) => Output::Event(event),
            Self::Holdings(holdings) => Output::Holdings(holdings),
            Self::Clock { ahead_ms, doubt } => Output::Clock { ahead_ms, doubt },
            Self::Mark { mark, must_sync } => Output::Mark { mark, must_sync },
        }
    }
}

/// A job that a higher layer defines. Each implementor needs a variant in `compute::Job`.
pub(crate) trait Computation: Any + Send + Sync {}

/// A job whose type the kernel does not know.
pub type AnyJob = Box<dyn Any + Send + Sync>;

/// A change of state, for the log. No field may be derived from a dataset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Transition {
    /// `window`, `report`, `grant`, `download`, `member`, `admission` or `peer`.
    pub subject: &'static str,
    /// The task, model or release.
    pub id: String,
    /// The new state.
    pub state: String,
    /// Names, identities and reasons.
    pub detail: String,
}

impl Transition {
    /// A transition with these fields.
    pub fn new(subject: &'static str, id: impl ToString, state: &str, detail: impl ToString) -> Self {
        Self {
            subject,
            id: id.to_string(),
            state: state.to_owned(),
            detail: detail.to_string(),
        }
    }
}

/// What becomes of a gossip message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// Pass it on.
    Accept,
    /// Do not pass it on; nobody is to blame.
    Ignore,
    /// Do not pass it on; its sender should have known better.
    Reject,
}

/// What came of a command.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub enum Reply {
    /// A value of the type that the command documents; see [`Reply::value`].
    Value(Payload),
    /// These records were signed.
    Recorded(Vec<RecordId>),
    /// The dataset is known.
    DatasetAdded {
        /// Whether its source was known before, so that its budget goes on.
        known_source: bool,
        /// What its owner should know about the source, in words.
        warnings: Vec<String>,
    },
    /// The organisation's budget is set.
    Limited,
    /// The charge was given back.
    Refunded,
    /// These reports will not be sent.
    Stopped(Vec<fieldmark_api::consents::StoppedReport>),
    /// The subscription stands.
    Subscribed {
        subscription: ContentHash,
        /// Whether it stood before.
        known: bool,
    },
    /// Predictions were kept under these ids; none when the owner keeps none.
    Served(Vec<ServedId>),
    /// Predictions were deleted.
    Forgotten {
        count: u64,
        /// Whether the same command would delete more.
        has_more: bool,
    },
    /// What became of labels and ratings.
    Feedback(Box<FeedbackOutcome>),
    /// Requests were erased.
    Erased(ErasedRequests),
    /// The blobs that releases of this node need; the others may go.
    Kept(BTreeSet<ContentHash>),
    /// Every artifact is here.
    Pulled {
        /// Bytes of the release.
        bytes: u64,
    },
    /// No download of the release is under way any more.
    PullCancelled,
    /// Node keys of the connected peers that hold the release whole, sorted. Peers of before this question existed
    /// cannot say so and are not among them.
    Holders(Vec<PublicKey>),
}

impl Reply {
    /// A reply with a value whose type belongs to a higher layer.
    pub(crate) fn of(value: impl Any + Send + Sync) -> Self {
        Self::Value(Payload(Arc::new(value)))
    }

    /// The value of the reply, if it is a `T`.
    #[must_use]
    pub fn value<T: Any + Clone>(&self) -> Option<T> {
        match self {
            Self::Value(payload) => payload.0.downcast_ref().cloned(),
            _ => None,
        }
    }
}

/// A value that the kernel passes on without knowing its type. It is equal only to its own clones.
#[derive(Debug, Clone)]
pub struct Payload(Arc<dyn Any + Send + Sync>);

impl PartialEq for Payload {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

/// A node to ask for a blob.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Provider {
    /// Its node key.
    pub node: PublicKey,
    /// Where its blob plane is, as `host:port`, best first. Empty: only over the connection to the node itself.
    pub addresses: Vec<String>,
}
