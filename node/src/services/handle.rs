//! What the HTTP layer and the command line hold of a running node: commands in, views and events out.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

use fieldmark_api::audit::AuditEvent;
use fieldmark_api::consents::StoppedReport;
use fieldmark_api::node::PeerConnection;
pub use fieldmark_api::node::{Ready, RunnerView, Status, Unreached};
use fieldmark_http::proxy::Login;
use fieldmark_ledger_rocks::RocksReader;
use fieldmark_libp2p::{
    BOOTSTRAP_MAX, Egress, Multiaddr, NodeKey, Protocol, Scope, is_relayed, peer_id_of, scope_of,
};
use fieldmark_node_core::io::{
    Command, CommandError, CommandId, Event, Holdings, Input, Reply, SeriesCommand,
};
use fieldmark_node_core::kernel::audit::{External, Settings};
use fieldmark_node_core::views::board::TrendCache;
use fieldmark_protocol::PublicKey;
use fieldmark_store::BlobStore;
use fieldmark_supervisor::RunnerStatus;
use tokio::sync::{Notify, broadcast, mpsc, oneshot};

use crate::datasets::checked::Checked;
use crate::home::Home;
use crate::inference::runners::Runners;
use crate::inference::speed::Speeds;
use crate::services::failure::Failure;
use crate::services::gate::{self, Cleared, Search};
use crate::services::progress::Evaluations;
use crate::services::webhook::{Authorities, Route};
use crate::support::{invalid, lock};

/// After a node has found others it soon knows what they know.
const CATCH_UP: Duration = Duration::from_secs(5);
/// Events kept for a watcher that is slow; older ones are dropped for it.
pub const EVENTS_MAX: usize = 1024;

/// Addresses without an answer that are remembered.
const UNREACHED_MAX: usize = 64;

tokio::task_local! {
    /// The local user that the current API request names.
    pub(crate) static USER: String;
}

type Waiting = BTreeMap<CommandId, oneshot::Sender<Result<Reply, CommandError>>>;

fn runner(status: RunnerStatus) -> RunnerView {
    RunnerView {
        name: status.name,
        state: format!("{:?}", status.state).to_lowercase(),
        layers: status.layers,
        restarts: status.restarts,
        memory_bytes: status.memory_bytes,
        memory_bytes_max: status.limits.memory_bytes_max,
        cpu_seconds_max: status.limits.cpu_seconds_max,
        threads: status.threads,
        device: status.device,
        request_timeout_ms: u64::try_from(status.limits.request_timeout.as_millis()).unwrap_or(u64::MAX),
        last_failure: status.last_failure,
    }
}

/// Where others can connect to this node.
#[derive(Debug, Clone, Default)]
pub(crate) struct Reachable {
    /// Addresses to hand out, best first.
    pub(crate) addresses: Vec<String>,
    pub(crate) from: &'static str,
    /// The same without this node's name.
    pub(crate) multiaddrs: Vec<String>,
    /// The blob plane's address; nothing before the node is up.
    pub(crate) blobs: Option<SocketAddr>,
}

/// Where a connected peer was met.
#[derive(Debug, Clone)]
pub(crate) struct Met {
    /// Its address, or that of the relay.
    pub(crate) addr: Multiaddr,
    /// Whether it came to this node, so that others may not be able to dial the address.
    pub(crate) inbound: bool,
}

impl Met {
    fn describe(&self, peer: PublicKey, egress: &Egress) -> PeerConnection {
        let transport = self.addr.iter().fold("tcp", |outer, part| match part {
            Protocol::QuicV1 => "quic",
            Protocol::Ws(_) | Protocol::Wss(_) => "https",
            Protocol::P2pCircuit => "relay",
            _ => outer,
        });
        PeerConnection {
            peer,
            transport: transport.to_owned(),
            inbound: self.inbound,
            proxy: egress
                .proxy_for(&self.addr)
                .filter(|_| !self.inbound && !is_relayed(&self.addr)),
        }
    }

    /// Whether the whole world can dial this address.
    pub(crate) fn is_open(&self) -> bool {
        !self.inbound && scope_of(&self.addr) == Some(Scope::World)
    }
}

/// Counters that the shells keep.
#[derive(Debug, Default)]
pub struct Counters {
    pub(crate) blob_bytes_fetched: AtomicU64,
    pub(crate) message_bytes_sent: AtomicU64,
    /// Connected peers, each with the address at which it was met last.
    pub(crate) peers: Mutex<BTreeMap<PublicKey, Met>>,
    bootstrap: Mutex<Vec<Multiaddr>>,
    /// Whether a peer has sent a request or a response since the start.
    pub(crate) has_met_peer: AtomicBool,
    /// Addresses to join through that do not answer, each with the cause.
    pub(crate) unreached: Mutex<BTreeMap<Multiaddr, String>>,
    pub(crate) clock_ahead_ms: Mutex<Option<i64>>,
    /// Why the core distrusts its clock, if it does.
    pub(crate) clock_doubt: Mutex<Option<String>>,
    /// Whether another machine has connected to this one.
    pub(crate) reached: AtomicBool,
    pub(crate) reachable: Mutex<Reachable>,
    pub(crate) holdings: Mutex<Holdings>,
    /// When it last looked for others or found one.
    looked: Mutex<Option<Instant>>,
}

impl Counters {
    /// Records addresses through which the node is joining its network.
    pub(crate) fn add_bootstrap(&self, addresses: impl Iterator<Item = Multiaddr>) {
        let mut bootstrap = lock(&self.bootstrap);
        for addr in addresses {
            self.looks_for_news();
            if bootstrap.len() < BOOTSTRAP_MAX && !bootstrap.contains(&addr) {
                bootstrap.push(addr);
            }
        }
    }

    /// Others are being looked for, or one was found, who may have news.
    pub(crate) fn looks_for_news(&self) {
        *lock(&self.looked) = Some(Instant::now());
    }

    /// An address that this node was told to dial does not answer.
    pub(crate) fn does_not_answer(&self, addr: &Multiaddr, cause: String) {
        let mut unreached = lock(&self.unreached);
        if unreached.len() < UNREACHED_MAX || unreached.contains_key(addr) {
            unreached.insert(addr.clone(), cause);
        }
    }

    /// A node answers at an address.
    pub(crate) fn answers(&self, addr: &Multiaddr, node: &NodeKey) {
        let mut unreached = lock(&self.unreached);
        let peer = peer_id_of(node).ok().map(Protocol::P2p);
        unreached.retain(|known, _| known != addr && (peer.is_none() || known.iter().last() != peer));
        // The node may have been readmitted. If not, the next dial is rejected again.
        unreached.retain(|_, cause| !fieldmark_libp2p::is_rejected(cause));
    }

    pub(crate) fn is_catching_up(&self) -> bool {
        let looked = *lock(&self.looked);
        looked.is_some_and(|looked| looked.elapsed() < CATCH_UP)
    }
}

/// A running node.
#[derive(Debug, Clone)]
pub struct NodeHandle {
    /// What is committed in the ledger and beside it.
    pub store: RocksReader,
    pub blobs: BlobStore,
    /// The data folder.
    pub home: Arc<Home>,
    pub runners: Arc<Runners>,
    /// Whose certificates webhooks may show.
    pub(crate) authorities: Arc<Authorities>,
    /// The proxy settings of the node's environment.
    pub(crate) egress: Egress,
    pub(crate) counters: Arc<Counters>,
    pub(crate) inputs: mpsc::Sender<Input>,
    pub(crate) events: broadcast::Sender<Event>,
    pub(crate) ready: Arc<Mutex<Option<Ready>>>,
    pub(crate) stop: Arc<Notify>,
    /// How fast releases were here when they were last timed.
    pub(crate) speeds: Arc<Speeds>,
    /// Local evaluations that are running.
    pub(crate) evaluations: Evaluations,
    /// State of the layers above, by its type.
    extensions: Arc<Mutex<axum::http::Extensions>>,
    /// Datasets that were checked since the start.
    pub(crate) checked: Arc<Checked>,
    /// Trends as far as they were folded in for readers before.
    pub(crate) trends: Arc<Mutex<TrendCache>>,
    pub(crate) searcher: Arc<crate::services::search::Searcher>,
    pub(crate) evidence: Arc<crate::services::marketplace::EvidenceCache>,
    pub(crate) cards: Arc<crate::services::cards::Cards>,
    pub(crate) proofs: Arc<crate::services::webhook::domain_proof::published::RecentProofs>,
    pub(crate) health: Arc<crate::services::health::Health>,
    /// Held by whoever reads the spool of servers.
    pub(crate) spooling: Arc<tokio::sync::Mutex<()>>,
    waiting: Arc<Mutex<Waiting>>,
    next: Arc<AtomicU64>,
    /// Orders to the network, once it runs.
    pub(crate) net: Arc<OnceLock<mpsc::Sender<fieldmark_libp2p::Command>>>,
}

impl NodeHandle {
    pub(crate) fn new(
        home: Arc<Home>,
        (store, blobs): (RocksReader, BlobStore),
        runners: Runners,
        authorities: Authorities,
        inputs: mpsc::Sender<Input>,
    ) -> Self {
        Self {
            store,
            blobs,
            home,
            runners: Arc::new(runners),
            authorities: Arc::new(authorities),
            egress: Egress::from_env(),
            counters: Arc::default(),
            inputs,
            events: broadcast::Sender::new(EVENTS_MAX),
            ready: Arc::default(),
            stop: Arc::default(),
            speeds: Arc::default(),
            evaluations: Evaluations::default(),
            extensions: Arc::default(),
            checked: Arc::default(),
            trends: Arc::default(),
            searcher: Arc::default(),
            evidence: Arc::default(),
            cards: Arc::default(),
            proofs: Arc::default(),
            health: Arc::default(),
            spooling: Arc::default(),
            waiting: Arc::default(),
            next: Arc::default(),
            net: Arc::default(),
        }
    }

    /// This node's instance of a higher layer's state, whose clones must share their content.
    pub(crate) fn state<T: Clone + Default + Send + Sync + 'static>(&self) -> T {
        let mut extensions = lock(&self.extensions);
        extensions.get_or_insert_default::<T>().clone()
    }

    /// Connects to nodes at these libp2p addresses or `https://` URLs, without waiting for them.
    ///
    /// # Errors
    /// `invalid` for what is no address, `stopping` when the node ends.
    pub async fn dial(&self, addresses: Vec<String>) -> Result<(), CommandError> {
        let stopping = || CommandError::new("stopping", "the node is stopping");
        self.counters.looks_for_news();
        for text in addresses {
            let addr = crate::home::parse_address(&text).map_err(invalid)?;
            let net = self.net.get().ok_or_else(stopping)?;
            net.send(fieldmark_libp2p::Command::Dial { addr })
                .await
                .map_err(|_| stopping())?;
        }
        Ok(())
    }

    /// Asks the machines for something and waits for the reply.
    ///
    /// # Errors
    /// What the machines say, or `stopping` when the node ends first. A command that would publish something must pass the gate instead.
    pub async fn command(&self, command: impl Into<Command>) -> Result<Reply, CommandError> {
        let command = command.into();
        if command.publication().is_some() {
            let message =
                "this was not searched for private data, so it is not signed; please report this bug";
            return Err(CommandError::new("internal", message));
        }
        self.run(command).await
    }

    /// The same for a command that has passed the gate.
    pub(crate) async fn publish(&self, cleared: Cleared) -> Result<Reply, CommandError> {
        self.run(cleared.into_command()).await
    }

    /// Passes a command through the gate, and runs it.
    pub(crate) async fn clear_and_publish(&self, command: impl Into<Command>) -> Result<Reply, Failure> {
        let cleared = gate::clear(self, command, Search::default()).await?;
        Ok(Box::pin(self.publish(cleared)).await?)
    }

    async fn run(&self, command: Command) -> Result<Reply, CommandError> {
        let reconciles = matches!(command, Command::Series(SeriesCommand::Reconcile(..)));
        let (reply, answer) = oneshot::channel();
        let id = self.next.fetch_add(1, Ordering::Relaxed);
        lock(&self.waiting).insert(id, reply);
        let stopping = || CommandError::new("stopping", "the node is stopping");
        let command = match USER.try_with(String::clone) {
            Ok(user) => Command::AsUser(user, Box::new(command)),
            Err(_) => command,
        };
        let input = Input::Command {
            id,
            command: Box::new(command),
        };
        self.inputs.send(input).await.map_err(|_| stopping())?;
        let result = answer.await.map_err(|_| stopping())?;
        if reconciles {
            // Reconciling adds reports without an event for each.
            self.health.recount();
        }
        result
    }

    /// Passes the current trust policy and company policy to the state machines. Returns the reports that the latest change of
    /// trust stopped.
    ///
    /// # Errors
    /// `invalid` when the trust policy's file cannot be read, `stopping` when the node ends first.
    pub async fn refresh_trust(&self) -> Result<Vec<StoppedReport>, CommandError> {
        let trust = self.home.trust_now().map_err(invalid)?;
        let policy = crate::home::read_policy(self.home.path());
        self.log_policy(self.home.policy_text()).await?;
        self.command(Command::CompanyPolicy(policy)).await?;
        Ok(match self.command(Command::Trust(trust)).await? {
            Reply::Stopped(reports) => reports,
            _ => Vec::new(),
        })
    }

    /// Adds the content of the policy file to the audit log, if it has changed.
    pub(crate) async fn log_policy(&self, policy: Option<Vec<u8>>) -> Result<(), CommandError> {
        let (event, settings) = (AuditEvent::Settings, Settings { trust: None, policy });
        self.command(Command::Audit(External { event, settings }))
            .await
            .map(drop)
    }

    pub(crate) fn reply(&self, id: CommandId, result: Result<Reply, CommandError>) {
        let waiting = lock(&self.waiting).remove(&id);
        if let Some(waiting) = waiting {
            // A caller that left does not want to know.
            let _ = waiting.send(result);
        }
    }

    /// Forgets every caller that waits; they are told that the node is stopping.
    pub(crate) fn drop_waiting(&self) {
        lock(&self.waiting).clear();
    }

    /// The node's events from now on.
    #[must_use]
    pub fn subscribe(&self) -> broadcast::Receiver<Event> {
        self.events.subscribe()
    }

    /// The node's state; `None` until it is up. It does not read the store: problems are those of the last health check.
    #[must_use]
    pub fn status(&self) -> Option<Status> {
        let ready = lock(&self.ready).clone()?;
        let usage = self.blobs.usage();
        let counters = &self.counters;
        let reachable = lock(&counters.reachable).clone();
        let holdings = *lock(&counters.holdings);
        let bootstrap = lock(&counters.bootstrap).clone();
        let peers = lock(&counters.peers);
        let configured = self
            .home
            .config
            .limits
            .get(fieldmark_package::EVERY)
            .and_then(|limits| limits.device);
        Some(Status {
            // Addresses change when a machine moves.
            ready: Ready {
                multiaddrs: reachable.multiaddrs,
                blobs: reachable.blobs.unwrap_or(ready.blobs),
                ..ready
            },
            name: self.home.config.name.clone(),
            isolation: Some(self.runners.config().sandbox.level()),
            device: self
                .runners
                .builder()
                .asked
                .device
                .or(configured)
                .map(String::from),
            peers: peers.keys().copied().collect(),
            through: through(&peers),
            bootstrap: bootstrap.iter().map(ToString::to_string).collect(),
            awaiting_first_peer: !bootstrap.is_empty() && !counters.has_met_peer.load(Ordering::Relaxed),
            proxy: bootstrap.iter().find_map(|addr| self.egress.proxy_for(addr)),
            proxy_retry_seconds: Login::shared().refusal().map(|wait| wait.as_secs()),
            outbound_only: self.home.network.outbound_only.clone(),
            connections: peers
                .iter()
                .map(|(peer, met)| met.describe(*peer, &self.egress))
                .collect(),
            unreached: self.unreached(),
            clock_ahead_ms: *lock(&counters.clock_ahead_ms),
            reachable: reachable.addresses,
            reachable_from: reachable.from.to_owned(),
            reached: counters.reached.load(Ordering::Relaxed),
            catching_up: counters.is_catching_up(),
            logs: holdings.logs,
            records: holdings.records,
            forks: holdings.forks,
            blob_bytes_fetched: self.counters.blob_bytes_fetched.load(Ordering::Relaxed),
            message_bytes_sent: self.counters.message_bytes_sent.load(Ordering::Relaxed),
            blob_bytes_stored: usage.bytes,
            memory_bytes: resident_bytes(),
            runners: self.runners.status().into_iter().map(runner).collect(),
            drift: self.runners.drift(),
            unreadable: self.health.unreadable(),
            health: self.health.problems(),
        })
    }

    /// The rules that this node's webhooks follow.
    pub(crate) fn route(&self) -> Route {
        Route {
            egress: self.egress.clone(),
            outbound_only: self.home.network.outbound_only.clone(),
        }
    }

    /// Where a connected peer was met; nothing for others.
    pub(crate) fn met(&self, peer: &PublicKey) -> Option<Met> {
        let peers = lock(&self.counters.peers);
        peers.get(peer).cloned()
    }

    fn unreached(&self) -> Vec<Unreached> {
        let unreached = lock(&self.counters.unreached);
        let told = |(address, cause): (&Multiaddr, &String)| Unreached {
            address: address.to_string(),
            cause: cause.clone(),
        };
        unreached.iter().map(told).collect()
    }

    /// Asks the node to end in an orderly way.
    pub fn shutdown(&self) {
        self.stop.notify_waiters();
        self.stop.notify_one();
    }
}

/// Addresses of connected peers that the whole world can dial, with their names at the end.
fn through(peers: &BTreeMap<PublicKey, Met>) -> Vec<String> {
    let open = peers.iter().filter(|(_, met)| met.is_open());
    open.map(|(peer, met)| named(&met.addr, peer.as_bytes()))
        .collect()
}

/// Resident memory of this process, in bytes; 0 where the kernel does not say.
fn resident_bytes() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status
        .lines()
        .find_map(|l| l.strip_prefix("VmRSS:"))
        .unwrap_or_default();
    let kib = line.split_whitespace().next().and_then(|n| n.parse::<u64>().ok());
    kib.unwrap_or(0) * 1024
}

/// An address with the node's name at its end, as it is handed out.
pub(crate) fn named(addr: &Multiaddr, node: &NodeKey) -> String {
    match peer_id_of(node) {
        Ok(peer) => addr
            .clone()
            .with_p2p(peer)
            .unwrap_or_else(|addr| addr)
            .to_string(),
        Err(_) => addr.to_string(),
    }
}
