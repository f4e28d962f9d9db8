//! Context for handling one input: a view of the store that sees its own writes, the node's keys, injected randomness,
//! and the list of outputs.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use fieldmark_fl::seal;
use fieldmark_ledger::addresses;
use fieldmark_ledger::frontier::{Holdings, RecordIndex};
use fieldmark_ledger::store::Overlay;
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::machine::{Batch, Column, Read, StoreError, Topic};
use fieldmark_protocol::report::Metadata;
use fieldmark_protocol::trust::TrustPolicy;
use fieldmark_protocol::{PublicKey, Record, RecordId, SecretKey};
use fieldmark_results::Remedy;
use prost::Message;
use rand_chacha::ChaCha20Rng;
use rand_core::{Rng, SeedableRng};

use fieldmark_protocol::wire;

use crate::kernel::audit::Trail;
use crate::kernel::clocks::Clocks;
use crate::kernel::connections::{Calls, Connections, Listening, is_relayed, wait_for_needed};
use crate::kernel::guard::Guard;
use crate::kernel::limits::{Admission, Limiter, Traffic};
use crate::kernel::output::{
    CommandError, CommandId, Computation, Event, InboundId, JobId, Output, Provider, Reply, RequestId,
    Transition,
};
use crate::kernel::retention::Keeping;
use crate::kernel::{roster, rpc};

/// The node's keys.
#[derive(Debug, Clone)]
pub struct Keys {
    /// Signs profile, certificates, releases, tasks and challenges.
    pub identity: SecretKey,
    /// Signs committee records, reports, receipts and addresses; also the libp2p identity.
    pub node: SecretKey,
    /// Opens shares sealed to this node.
    pub hpke: seal::SecretKey,
    /// Its public half.
    pub hpke_public: [u8; 32],
}

/// What this node's owner decided.
#[derive(Debug, Clone, Default)]
pub struct Policy {
    /// Aggregators this node accepts, as contributor and as reader.
    pub trust: TrustPolicy,
    /// Which models and modes the company allows.
    pub company: crate::kernel::company_policy::CompanyPolicy,
    /// The isolation level at which this node runs models.
    pub sandbox: fieldmark_results::isolation::Sandbox,
    /// Largest ε of a task it contributes to.
    pub epsilon_max: f64,
    /// Largest δ of such a task; 0: any.
    pub delta_max: f64,
    /// Most source records that a report to such a task may count; 0: any number.
    pub records_max: u32,
    /// Which served predictions are kept and counted.
    pub keeping: Keeping,
    /// Most bytes of models a day that it fetches for nodes which reach nobody who has them; 0: none.
    pub fetch_for_others_bytes_per_day: u64,
    /// Whether a charge returns with the first abort by anybody trusted, for good, as in version 0.1.0: one
    /// aggregator that lies then hides what was spent. Nothing that a user can set does this; tests do, to see
    /// that they find it.
    pub refunds_at_first_abort: bool,
    /// Whether the node guards against an outdated store and a wrong clock. It always does in production. Tests that set the time and the
    /// store themselves leave it off.
    pub guards: bool,
    /// Whether the node has an address to join through, so that it expects peers even if its store lists none.
    pub has_bootstrap: bool,
    /// The name of the network, which the proof of a domain states.
    pub network: String,
    /// How requests for admission are handled.
    pub admission: crate::kernel::admission_rules::AdmissionRules,
}

/// A value, or why it is refused. The outer error is the store's.
pub(crate) type Checked<T> = Result<Result<T, CommandError>, StoreError>;
/// The reply to a command.
pub(crate) type CommandResult = Checked<Reply>;

/// Refuses a command with a stable word and a message.
pub(crate) fn refuse<T>(code: &'static str, message: impl Into<String>) -> Checked<T> {
    Ok(Err(CommandError::new(code, message)))
}

/// A refusal with what the caller can do about it.
pub(crate) fn refuse_with<T>(code: &'static str, message: impl Into<String>, remedy: Remedy) -> Checked<T> {
    Ok(Err(CommandError::new(code, message).with(remedy)))
}

/// Like `?`, for the inner result of a [`CommandResult`].
macro_rules! or_refuse {
    ($result:expr) => {
        match $result {
            Ok(value) => value,
            Err(refusal) => return Ok(Err(refusal)),
        }
    };
}
pub(crate) use or_refuse;

/// The refusal of invalid input.
pub(crate) fn invalid(error: impl std::fmt::Display) -> CommandError {
    CommandError::new("invalid", error.to_string())
}

/// Refuses a command that names an unknown record.
pub(crate) fn not_found<T>(kind: &str, id: String) -> Checked<T> {
    let message = format!("{kind} {id} not found on this node");
    Ok(Err(CommandError::new("not-found", message)))
}

/// Why a request was sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    Digest,
    Part,
    Range {
        log: PublicKey,
    },
    Ids,
    Proofs,
    Upload(BatchId),
    /// Which reports of this identity the peer has received as an aggregator.
    Receipts,
    Committee {
        batch: BatchId,
        seat: usize,
        ask: Ask,
    },
    /// To store statements about access to restricted releases; the message's serial number.
    Access(u64),
    /// To store this node's roster of a private network.
    Roster,
    /// To redeem the invite of a newcomer, whose handshake waits for the reply.
    Claim(CommandId),
    /// To admit this identity by its domain.
    Admission(CommandId),
    /// Which of the wanted releases the peer holds.
    Holds,
    /// Whether the peer holds the release that a user asks about.
    Holder(CommandId),
    /// Who has reported to the window that a user asks about.
    Progress(CommandId),
    /// To fetch this release first, for this node reaches nobody who has it.
    Help(RecordId),
    /// For a part of this campaign's basis.
    Basis(RecordId),
    /// For the blob of an aggregator's share in a round.
    Share {
        task: RecordId,
        seat: usize,
    },
    Inclusion {
        batch: BatchId,
        seat: usize,
    },
}

/// What a leader asks a helper.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Ask {
    /// Its part of the verification key.
    Key,
    /// The first step of this chunk.
    Init(u64),
    /// The second step of this chunk.
    Finish(u64),
    /// Whether it agrees to the conclusion.
    Conclude,
    /// To draw the replicate groups from the nonces of all.
    Groups,
}

/// Why a job was given out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Work {
    Trial(BatchId),
    Evaluate(BatchId),
    Shard(Metadata),
    Fetch {
        release: RecordId,
        blob: ContentHash,
    },
    LeaderInit {
        batch: BatchId,
        chunk: u64,
    },
    Combine {
        batch: BatchId,
        chunk: u64,
    },
    HelperInit {
        batch: BatchId,
        inbound: InboundId,
    },
    HelperFinish {
        batch: BatchId,
        inbound: InboundId,
    },
    /// Output shares are added up to this many of the accepted reports.
    Add {
        batch: BatchId,
        upto: usize,
        /// The replicate group that they belong to.
        group: usize,
    },
    Noise(BatchId),
    /// The release that comes of a campaign is made.
    Improve(RecordId),
    /// The file that proves a domain is fetched.
    Proof(u64),
    Post {
        subscription: ContentHash,
        item: ContentHash,
    },
}

/// What outlives one input and is shared by all machines.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) keys: Keys,
    pub(crate) policy: Policy,
    pub(crate) rng: ChaCha20Rng,
    pub(crate) outputs: VecDeque<Output>,
    pub(crate) requests: BTreeMap<RequestId, (PublicKey, Purpose)>,
    pub(crate) jobs: BTreeMap<JobId, Work>,
    pub(crate) connected: BTreeSet<PublicKey>,
    /// Those of them that the whole world can dial.
    pub(crate) open: BTreeSet<PublicKey>,
    /// Connected peers with which digests, and so times, have been exchanged.
    pub(crate) compared: BTreeSet<PublicKey>,
    /// Whether a peer has rejected this identity as removed since the last successful handshake.
    pub(crate) is_removal_reported: bool,
    /// What this node holds.
    pub(crate) index: RecordIndex,
    /// What was last told of it.
    told: Option<Holdings>,
    /// Where this node is reached, as the shells last said.
    pub(crate) listening: Option<Listening>,
    /// Nodes that were dialled.
    pub(crate) calls: Calls,
    pub(crate) connections: Connections,
    pub(crate) clocks: Clocks,
    /// How far this machine's clock is ahead, as was last told.
    clock_told: (Option<i64>, Option<String>),
    pub(crate) guard: Guard,
    /// Whether the roster has changed since unsent reports were last reviewed.
    pub(crate) is_roster_changed: bool,
    /// Counts the writes that can be news to somebody.
    pub(crate) ledger_revision: u64,
    /// Access cases that were written and that their state machine has not looked at yet.
    pub(crate) access_changed: BTreeSet<fieldmark_protocol::access::Subject>,
    /// Requests and responses between two roles of this very node, which no network carries.
    pub(crate) loopback: VecDeque<Loopback>,
    /// Whether the parameters of tasks hold, by record id: a record never changes, and looking is costly.
    pub(crate) sound: BTreeMap<RecordId, Result<(), String>>,
    /// How much each peer has asked lately.
    limiter: Limiter,
    next_id: u64,
}

impl Shared {
    /// Goes on with a generator that neither its state until now nor the entropy alone tells.
    pub(crate) fn refresh(&mut self, entropy: &[u8]) {
        let mut key = [0; 32];
        self.rng.fill_bytes(&mut key);
        self.rng = ChaCha20Rng::from_seed(*blake3::keyed_hash(&key, entropy).as_bytes());
    }

    /// Forgets what was under way, as a crash does, and tells who is connected. Ids are not given twice, so that late
    /// answers find nothing.
    pub(crate) fn forget(&mut self) -> BTreeSet<PublicKey> {
        self.outputs.clear();
        self.requests.clear();
        self.jobs.clear();
        self.loopback.clear();
        self.compared.clear();
        self.index = RecordIndex::default();
        self.told = None;
        self.ledger_revision += 1;
        std::mem::take(&mut self.connected)
    }
}

/// A message of this node to itself.
#[derive(Debug)]
pub(crate) enum Loopback {
    Request { inbound: InboundId, data: Vec<u8> },
    Response { request: RequestId, data: Vec<u8> },
}

/// Set in the id of a request that this node sent to itself.
const TO_SELF: InboundId = 1 << 63;

impl Shared {
    pub(crate) fn new(keys: Keys, policy: Policy, rng: ChaCha20Rng) -> Self {
        Self {
            keys,
            policy,
            rng,
            outputs: VecDeque::new(),
            requests: BTreeMap::new(),
            jobs: BTreeMap::new(),
            connected: BTreeSet::new(),
            open: BTreeSet::new(),
            compared: BTreeSet::new(),
            is_removal_reported: false,
            index: RecordIndex::default(),
            told: None,
            listening: None,
            calls: Calls::default(),
            connections: Connections::default(),
            clocks: Clocks::default(),
            clock_told: (None, None),
            guard: Guard::default(),
            is_roster_changed: false,
            ledger_revision: 0,
            access_changed: BTreeSet::new(),
            loopback: VecDeque::new(),
            sound: BTreeMap::new(),
            limiter: Limiter::new(),
            next_id: 0,
        }
    }
}

/// What a state machine reads and writes while it handles one input.
pub(crate) struct Context<'a> {
    pub(crate) now: u64,
    pub(crate) view: Overlay<'a>,
    pub(crate) shared: &'a mut Shared,
    /// Records that took their place in the ledger during this input, for the other machines.
    pub(crate) fresh: VecDeque<Record>,
    /// What goes into the audit log at the end of this input.
    pub(crate) trail: Trail,
}

impl std::fmt::Debug for Context<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Context")
            .field("now", &self.now)
            .finish_non_exhaustive()
    }
}

impl<'a> Context<'a> {
    pub(crate) fn new(now: u64, store: &'a dyn Read, shared: &'a mut Shared) -> Self {
        Self {
            now,
            view: Overlay::new(store),
            shared,
            fresh: VecDeque::new(),
            trail: Trail::default(),
        }
    }

    pub(crate) fn keys(&self) -> &Keys {
        &self.shared.keys
    }

    pub(crate) fn node_key(&self) -> PublicKey {
        self.shared.keys.node.public()
    }

    pub(crate) fn identity(&self) -> PublicKey {
        self.shared.keys.identity.public()
    }

    pub(crate) fn random<const N: usize>(&mut self) -> [u8; N] {
        let mut bytes = [0; N];
        self.shared.rng.fill_bytes(&mut bytes);
        bytes
    }

    fn next_id(&mut self) -> u64 {
        self.shared.next_id += 1;
        self.shared.next_id
    }

    pub(crate) fn push(&mut self, output: Output) {
        self.shared.outputs.push_back(output);
    }

    pub(crate) fn persist(&mut self, batch: Batch) {
        if !batch.is_empty() {
            self.trail.writing(&batch);
            self.view.apply(&batch);
            let is_news = |column| matches!(column, Column::Records | Column::Forks);
            if batch.writes().iter().any(|write| is_news(write.column)) {
                self.shared.ledger_revision += 1;
            }
            self.push(Output::Persist(batch));
        }
    }

    /// Persists the writes of `fill` as one batch.
    pub(crate) fn write(&mut self, fill: impl FnOnce(&mut Batch)) {
        let mut batch = Batch::new();
        fill(&mut batch);
        self.persist(batch);
    }

    pub(crate) fn put(&mut self, column: Column, key: impl Into<Vec<u8>>, value: impl Into<Vec<u8>>) {
        self.write(|batch| batch.put(column, key, value));
    }

    pub(crate) fn connected(&self, peer: &PublicKey) -> bool {
        self.shared.connected.contains(peer)
    }

    pub(crate) fn send(&mut self, peer: PublicKey, body: wire::rpc_request::Body, purpose: Purpose) {
        self.trail.sending(&body);
        let request = self.next_id();
        self.shared.requests.insert(request, (peer, purpose));
        let data = wire::RpcRequest { body: Some(body) }.encode_to_vec();
        if peer == self.node_key() {
            let inbound = request | TO_SELF;
            self.shared
                .loopback
                .push_back(Loopback::Request { inbound, data });
        } else {
            self.push(Output::Send { peer, request, data });
        }
    }

    /// Looks through the whole store for what this node holds, after a start.
    pub(crate) fn load_index(&mut self) -> Result<(), StoreError> {
        self.shared.index = RecordIndex::load(&self.view, &self.node_key())?;
        Ok(())
    }

    /// What this node holds, with all that was stored up to now.
    pub(crate) fn index(&mut self) -> Result<&mut RecordIndex, StoreError> {
        self.shared.index.refresh(&self.view)?;
        Ok(&mut self.shared.index)
    }

    /// Takes note of a node's address that was stored, or dropped.
    pub(crate) fn address_changed(&mut self, node: &PublicKey, issued_at_ms: Option<u64>) {
        let own = *node == self.node_key();
        self.shared.index.address(node, issued_at_ms, own);
    }

    /// Tells the shells how much this node holds, where that has changed.
    pub(crate) fn tell_holdings(&mut self) -> Result<(), StoreError> {
        let holdings = self.index()?.holdings();
        if self.shared.told.replace(holdings) != Some(holdings) {
            self.push(Output::Holdings(holdings));
        }
        Ok(())
    }

    /// Tells the shells how far this machine's clock is from those of its peers, where that has changed.
    pub(crate) fn tell_clock(&mut self) {
        let doubt = self.shared.guard.doubt.map(|doubt| doubt.to_string());
        let current = (self.shared.clocks.ahead_ms(), doubt);
        if self.shared.clock_told != current {
            self.shared.clock_told.clone_from(&current);
            let (ahead_ms, doubt) = current;
            self.push(Output::Clock { ahead_ms, doubt });
        }
    }

    /// Whether windows, reports and aborts must wait, because the store or the clock may be wrong.
    pub(crate) const fn is_paused(&self) -> bool {
        self.shared.guard.is_paused()
    }

    /// A time that has certainly been reached. Whatever expires does so by this time.
    pub(crate) fn confirmed_now(&self) -> u64 {
        self.shared.guard.confirmed(self.now)
    }

    /// Dials a peer that is needed, unless it is connected. Returns whether it is.
    pub(crate) fn reach(&mut self, peer: &PublicKey) -> Result<bool, StoreError> {
        if self.connected(peer) || *peer == self.node_key() {
            return Ok(true);
        }
        if self.shared.calls.is_due(self.now, peer, wait_for_needed) {
            let has_address = self.call(peer, true)?;
            if self.shared.calls.should_find(self.now, peer, has_address) {
                self.push(Output::Find { peer: *peer });
            }
        }
        Ok(false)
    }

    /// Dials a node at the addresses that it announced; returns whether there are any. Those through relays are for a node
    /// that is needed: relays have little room, and idle connections would take it.
    pub(crate) fn call(&mut self, peer: &PublicKey, is_needed: bool) -> Result<bool, StoreError> {
        self.shared.calls.called(self.now, *peer);
        if roster::is_members_node(&self.view, peer)? == Some(false) {
            return Ok(false);
        }
        let mut multiaddrs =
            addresses::of(&self.view, peer)?.map_or_else(Vec::new, |address| address.multiaddrs);
        multiaddrs.retain(|multiaddr| is_needed || !is_relayed(multiaddr));
        let has_address = !multiaddrs.is_empty();
        if has_address {
            let peer = *peer;
            self.push(Output::Reach { peer, multiaddrs });
        }
        Ok(has_address)
    }

    pub(crate) fn respond(&mut self, inbound: InboundId, body: wire::rpc_response::Body) {
        let data = wire::RpcResponse { body: Some(body) }.encode_to_vec();
        if inbound & TO_SELF != 0 {
            let request = inbound & !TO_SELF;
            self.shared
                .loopback
                .push_back(Loopback::Response { request, data });
        } else {
            self.push(Output::Respond { inbound, data });
        }
    }

    pub(crate) fn refuse(&mut self, inbound: InboundId, code: rpc::RefusalCode, detail: impl Into<String>) {
        let refusal = wire::Refusal {
            code: code.number(),
            detail: detail.into(),
        };
        self.respond(inbound, wire::rpc_response::Body::Refusal(refusal));
    }

    pub(crate) fn broadcast(&mut self, topic: Topic, body: wire::announcement::Body) {
        let data = wire::Announcement { body: Some(body) }.encode_to_vec();
        self.push(Output::Broadcast { topic, data });
    }

    /// Counts a message of a peer, and says whether it is within the peer's limits.
    pub(crate) fn admits(&mut self, peer: PublicKey, traffic: Traffic) -> bool {
        if peer == self.node_key() {
            return true;
        }
        let (admission, score) = self.shared.limiter.admit(self.now, peer, traffic);
        if let Some(score) = score {
            self.push(Output::Score { peer, score });
        }
        admission == Admission::Admitted
    }

    pub(crate) fn compute(&mut self, work: impl Computation, purpose: Work) {
        let job = self.next_id();
        self.shared.jobs.insert(job, purpose);
        self.push(Output::Compute {
            job,
            work: Box::new(work),
        });
    }

    /// Gives up the jobs of some purpose; what comes of them is not heard any more.
    pub(crate) fn cancel(&mut self, which: impl Fn(&Work) -> bool) {
        let jobs = self.shared.jobs.extract_if(.., |_, work| which(work));
        let jobs: Vec<JobId> = jobs.map(|(job, _)| job).collect();
        for job in jobs {
            self.push(Output::Cancel { job });
        }
    }

    /// Gives the running fetch of a release further providers.
    pub(crate) fn add_providers(&mut self, of: RecordId, providers: Vec<Provider>) {
        let is_of = |work: &Work| matches!(work, Work::Fetch { release, .. } if *release == of);
        let running = self.shared.jobs.iter().find(|(_, work)| is_of(work));
        if let Some((&job, _)) = running {
            self.push(Output::Providers { job, providers });
        }
    }

    /// Whether a job of this purpose is out.
    pub(crate) fn working_on(&self, purpose: Work) -> bool {
        self.shared.jobs.values().any(|work| *work == purpose)
    }

    /// Whether a job is out that makes this node's share of a batch.
    pub(crate) fn working_on_share(&self, of: BatchId) -> bool {
        let about = |work: &Work| match work {
            Work::Add { batch, .. } | Work::Noise(batch) => *batch == of,
            _ => false,
        };
        self.shared.jobs.values().any(about)
    }

    pub(crate) fn reply(&mut self, id: CommandId, result: Result<Reply, CommandError>) {
        self.push(Output::Reply { id, result });
    }

    pub(crate) fn event(&mut self, event: Event) {
        self.push(Output::Event(event));
    }

    pub(crate) fn log(&mut self, transition: Transition) {
        self.push(Output::Transition(transition));
    }

    /// Takes note of a record that was stored: tells watchers now and the other machines afterwards.
    pub(crate) fn stored(&mut self, record: Record) {
        let kind = record.header().kind.name().to_owned();
        self.event(Event::Record {
            id: record.id(),
            kind,
        });
        self.shared.index.stored(&record);
        self.fresh.push_back(record);
    }
}
