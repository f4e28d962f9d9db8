//! What goes into a node's machines and what comes out: the whole contract with the shells.
//!
//! Shells translate between these and libp2p, quinn, RocksDB and runners, and decide nothing.

pub use fieldmark_api::datasets::{Dataset, Declaration};
pub use fieldmark_ledger::frontier::Holdings;
use fieldmark_protocol::endorsement::Endorsement;
use fieldmark_protocol::machine::{Damage, Topic};
use fieldmark_protocol::trust::TrustPolicy;
use fieldmark_protocol::{PublicKey, RecordId};

use crate::compute::{Job, JobResult};
use crate::series::campaigns;
use crate::series::join::Join;

mod publication;

pub use publication::Publication;

pub use crate::kernel::clocks::IDLE_MS_MAX;
pub use crate::kernel::output::{
    CommandError, CommandId, Event, InboundId, JobId, Reply, RequestId, Verdict,
};
pub use crate::privacy::PrivacyCommand;
pub use crate::privacy::budgets::SourceBudget;
pub use crate::privacy::datasets::DatasetSketch;
pub use crate::registry::RegistryCommand;
pub use crate::registry::lifecycle::phase_name;
pub use crate::series::SeriesCommand;
pub use crate::series::contributor::{WorkPlan, Workload};
pub use crate::served::ServedCommand;
pub use crate::subscriptions::NewsCommand;

/// Something for a shell to do.
pub type Output = crate::kernel::output::Output<Box<Job>>;

/// Something that happened.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum Input {
    /// The node started (again): resume what the store says was under way.
    Start,
    /// Where this node is reached.
    Listening {
        /// libp2p multiaddresses.
        multiaddrs: Vec<String>,
        /// Socket address of the blob plane.
        blobs: Option<String>,
    },
    /// A peer is connected.
    Connected {
        /// Its node key.
        peer: PublicKey,
    },
    /// Where a connected peer was dialled, or came from.
    Met {
        /// Its node key.
        peer: PublicKey,
        /// As libp2p writes it.
        multiaddr: String,
    },
    /// A connected peer was reached at an address that the whole world can dial.
    Open {
        /// Its node key.
        peer: PublicKey,
    },
    /// A peer refused the handshake, because this identity was removed from the private network.
    Removed,
    /// The last connection to a peer is gone.
    Disconnected {
        /// Its node key.
        peer: PublicKey,
    },
    /// A gossip message, to be judged with [`Output::Verdict`].
    Gossip {
        /// The message's id.
        message: [u8; 32],
        /// Where it came on.
        topic: Topic,
        /// Who passed it on.
        from: PublicKey,
        data: Vec<u8>,
    },
    /// A request, to be answered with [`Output::Respond`].
    Request {
        /// Who asks.
        peer: PublicKey,
        /// To answer it by.
        inbound: InboundId,
        data: Vec<u8>,
    },
    /// The response to an [`Output::Send`], or why there is none.
    Response {
        request: RequestId,
        /// The bytes, or what failed.
        result: Result<Vec<u8>, String>,
    },
    /// Work is done.
    Done { job: JobId, result: JobResult },
    /// The time of the last [`Output::Timer`] has come.
    Timer,
    /// The wall clock has moved against the monotonic clock since the previous input.
    ClockStepped {
        /// Positive if it moved forward.
        by_ms: i64,
    },
    /// The local user wants something.
    Command {
        /// To reply by.
        id: CommandId,
        command: Box<Command>,
    },
}

impl Input {
    /// A copy of what comes from this machine: nobody repeats it, unlike what peers send.
    pub(crate) fn asked_here(&self) -> Option<Self> {
        let here = matches!(self, Self::Start | Self::Listening { .. } | Self::Command { .. });
        here.then(|| self.clone())
    }
}

/// What the local user can ask of a node.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum Command {
    Registry(RegistryCommand),
    Privacy(PrivacyCommand),
    Served(ServedCommand),
    News(NewsCommand),
    Series(SeriesCommand),
    /// Submit a model to a challenge's next window, or decide on a submission.
    Submission(crate::specs::challenges::submissions::Request),
    /// Join a window or a series, or check that join. Replies with [`crate::series::join::Joined`].
    Join(Box<Join>),
    /// Sign and announce a word on another identity.
    Endorse(Endorsement),
    /// End the certificate of another node of this identity.
    Revoke {
        node_key: PublicKey,
        /// How many records of its log stand; `None`: as many as are held here.
        records: Option<u64>,
        /// Why, for people.
        reason: String,
    },
    /// Request, grant, deny or revoke access to a restricted model.
    Access(crate::registry::access::Command),
    /// About the members of a private network.
    Membership(crate::replication::membership::Request),
    /// Request admission by domain, or decide on such a request.
    Admission(crate::replication::admission::Request),
    /// About a campaign.
    Campaign(campaigns::Request),
    /// Fetch the share blobs of a campaign's released rounds. Replies when all are here, or names the aggregators whose
    /// shares could not be fetched.
    FetchShares {
        campaign: RecordId,
    },
    /// A reader of the store found a value that cannot be read.
    SetAside(Damage),
    /// A command of the local user with this name, which the audit log records.
    AsUser(String, Box<Command>),
    /// Add an event outside the state machines to the audit log.
    Audit(crate::kernel::audit::External),
    /// The owner changed whom it trusts.
    Trust(TrustPolicy),
    /// The company policy, as its file has it now.
    CompanyPolicy(crate::kernel::company_policy::CompanyPolicy),
    /// Fetch a release's artifacts.
    Pull {
        release: RecordId,
    },
    /// Hold a release no longer.
    Remove {
        release: RecordId,
        /// Even where a challenge that takes reports measures it.
        force: bool,
    },
    /// Ask the leader of a task who has reported.
    Progress(fieldmark_ledger::tasks::TaskView),
    /// Dial these nodes, without waiting for them.
    Reach(Vec<PublicKey>),
}

impl From<Join> for Command {
    fn from(join: Join) -> Self {
        Self::Join(Box::new(join))
    }
}

/// Converts the commands of each layer into a [`Command`].
macro_rules! wrap {
    ($($layer:ident($inner:ty)),*) => {$(
        impl From<$inner> for Command {
            fn from(command: $inner) -> Self {
                Self::$layer(command)
            }
        }
    )*};
}
wrap! { Registry(RegistryCommand), Privacy(PrivacyCommand), Served(ServedCommand), News(NewsCommand), Series(SeriesCommand) }
