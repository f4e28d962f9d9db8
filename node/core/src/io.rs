//! What goes into a node's machines and what comes out: the whole contract with the shells.
//!
//! Shells translate between these and libp2p, quinn, RocksDB and runners, and decide nothing.

use crate::series::feedback;
use fieldmark_api::challenges::{Mode, ScoredSums};
pub use fieldmark_api::datasets::Dataset;
pub use fieldmark_ledger::frontier::Holdings;
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::challenge::Challenge;
use fieldmark_protocol::endorsement::Endorsement;
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::issue::Issue;
use fieldmark_protocol::machine::{Damage, Topic};
use fieldmark_protocol::release::Release;
use fieldmark_protocol::task::Task;
use fieldmark_protocol::trust::TrustPolicy;
use fieldmark_protocol::{PublicKey, RecordId, ServedId};
use fieldmark_results::traffic::Recorded;

use crate::compute::{Job, JobResult};
use crate::series::campaigns;
use crate::served::labels::{Given, Prefix};
use crate::served::prediction::NewRequest;
use crate::subscriptions::subscription::Channel;

pub use crate::kernel::output::{
    CommandError, CommandId, Event, InboundId, JobId, Reply, RequestId, Verdict,
};
pub use crate::privacy::budgets::SourceBudget;
pub use crate::privacy::datasets::DatasetSketch;
pub use crate::registry::lifecycle::phase_name;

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
#[expect(clippy::large_enum_variant, reason = "inputs carry commands in a box")]
pub enum Command {
    /// Sign and announce a release whose artifacts are in this node's blob store.
    Publish(Release),
    /// Close the files of a restricted release to peers, before they enter the blob store.
    Restrict(Release),
    /// Sign and announce a task and the challenge it measures (the challenge's `task` is filled in).
    CreateChallenge { task: Task, challenge: Challenge },
    /// End a batch without a release, before any share is public.
    Abort {
        batch: BatchId,
        /// Why, for people.
        detail: String,
    },
    /// Stop a series of this identity, given any of its records. The reason is public.
    Stop { series: RecordId, reason: String },
    /// Cosign the result of a challenge as a witness.
    Cosign { challenge: RecordId },
    /// Bind a challenge's name to the operator under whom this node's user first used it.
    BindName { name: String, operator: PublicKey },
    /// Submit a model to a challenge's next window, or decide on a submission.
    Submission(crate::specs::challenges::submissions::Request),
    /// Give standing consent to the windows of a challenge.
    Consent(crate::series::consent::Request),
    /// Tell the node of a dataset, or of a new version of one.
    AddDataset {
        dataset: Dataset,
        /// Sketches of its records, by which copies are found.
        sketch: DatasetSketch,
        /// The privacy filter of a new source; a known source keeps its own.
        budget: SourceBudget,
    },
    /// Set the organisation's own budget over all data sources.
    LimitBudget {
        /// ε of its promise.
        epsilon: f64,
        /// δ of its promise.
        delta: f64,
        /// Whether it may be above the one before.
        raise: bool,
    },
    /// Give back what a batch charged although not every trusted aggregator aborted it.
    Refund {
        task: RecordId,
        /// What the owner states; nothing is given back without it.
        one_that_aborted_is_honest: bool,
    },
    /// Take part in a task with a dataset.
    Join {
        task: RecordId,
        /// Name of the dataset.
        dataset: String,
    },
    /// End the consent to the series of a Task or Campaign record, and stop its unsent reports at no cost.
    Leave { task: RecordId },
    /// Take part in a task in trusted mode, with the sums of records that are already scored.
    JoinScored {
        /// Name of the dataset.
        dataset: String,
        scored: ScoredSums,
    },
    /// Tell what taking part in a task with a dataset would come to, and do nothing.
    Preview {
        task: RecordId,
        /// Name of the dataset.
        dataset: String,
        mode: Mode,
    },
    /// Sign and announce an issue on a release.
    OpenIssue(Issue),
    /// Sign and announce a comment on an issue.
    Comment {
        issue: RecordId,
        /// Markdown; may be empty when the state changes.
        body: String,
        /// Also reopen (`true`) or close (`false`) the issue.
        opens: Option<bool>,
    },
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
    /// Subscribe to the model of a release; the same wish twice is one subscription.
    Subscribe {
        /// Any release of the model.
        release: RecordId,
        /// Where its news goes.
        channel: Channel,
        /// Whether what happened before is news, too.
        history: bool,
    },
    /// End a subscription and forget what it was told.
    Unsubscribe { subscription: ContentHash },
    /// A reader has these items of news.
    ConfirmNews {
        subscription: ContentHash,
        items: Vec<ContentHash>,
    },
    /// Store records that this node is about to pass to a release.
    Serve {
        release: RecordId,
        requests: Vec<NewRequest>,
    },
    /// Store what a server recorded, or responses to served records, and delete traffic that is beyond its limits.
    Record(Recorded),
    /// Everything that was spooled while this node was stopped has been stored.
    CaughtUp,
    /// Store labels and ratings.
    Feedback(Given),
    /// Delete everything that is stored of these requests.
    Erase(Vec<(Prefix, String)>),
    /// Report served requests to a feedback series, from its next window on.
    Enrol {
        /// The Task record of any window of the series.
        task: RecordId,
        joining: feedback::Joining,
    },
    /// Request, grant, deny or revoke access to a restricted model.
    Access(crate::registry::access::Command),
    /// About a campaign.
    Campaign(campaigns::Request),
    /// Fetch the share blobs of a campaign's released rounds. Replies when all are here, or names the aggregators whose
    /// shares could not be fetched.
    FetchShares { campaign: RecordId },
    /// Store the label that a person gives for a prediction, and whether it was given in least-confident-first order.
    Label(ServedId, crate::served::labels::Matched, bool),
    /// Forget what was served before this time.
    Forget {
        /// Milliseconds since 1970.
        before_ms: u64,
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
    Pull { release: RecordId },
    /// Fetch them for a client of the hub. Unlike a pull, this changes no names and does not keep the release for good.
    Cache { release: RecordId },
    /// Sign that a release of this identity should not be used any more.
    Withdraw {
        release: RecordId,
        /// Why, for people.
        reason: String,
    },
    /// Hold a release no longer.
    Remove {
        release: RecordId,
        /// Even where a challenge that takes reports measures it.
        force: bool,
    },
    /// Files of a release that was complete are missing.
    Lost { release: RecordId },
    /// Forget what nothing needs any more, and tell which blobs are to be kept.
    Tidy {
        /// Whether room is needed: what was fetched for challenges goes with them, and not some days later.
        at_once: bool,
    },
    /// End the download of a release; what has arrived stays. Whoever waits for it is told.
    CancelPull { release: RecordId },
    /// Ask the connected peers which of them hold a release whole.
    Holders { release: RecordId },
    /// Ask the leader of a task who has reported.
    Progress(fieldmark_ledger::tasks::TaskView),
    /// Dial these nodes, without waiting for them.
    Reach(Vec<PublicKey>),
}
