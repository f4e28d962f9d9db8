//! Starts a node's shells around its machines, and ends them in order.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use fieldmark_blobs::{BlobEndpoint, BlobServer, Carrier};
use fieldmark_fl::seal;
use fieldmark_ledger::index;
use fieldmark_ledger_rocks::RocksStore;
use fieldmark_libp2p::{Command, Multiaddr, NetConfig, scope_of};
use fieldmark_node_core::io::Input;
use fieldmark_node_core::kernel::connections::Connections;
use fieldmark_node_core::kernel::context::{Keys, Policy};
use fieldmark_node_core::{NodeCore, NodeOptions};
use fieldmark_package::{Progress, RunnerBuilder};
use fieldmark_protocol::address::Roles;
use fieldmark_protocol::machine::{Store as _, StoreError};
use fieldmark_store::{BlobStore, StoreConfig};
use fieldmark_supervisor::{Isolation, Sandbox, SupervisorConfig};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::reach::Places;
use super::settings::{NetworkSettings, unlisted_bootstrap};
use super::{core_thread, dispatch, membership, network, reach, trust};
use crate::daemon::network::{Pump, Reached};
use crate::home::{Home, Role};
use crate::http;
use crate::http::hub::HubOptions;
use crate::http::intake::IntakeOptions;
use crate::inference::runners::Runners;
use crate::services::handle::{NodeHandle, Ready};
use crate::services::webhook::{self, Authorities};
use crate::support::lock;

/// Longest wait for the first address of the network.
const FIRST_ADDRESS: Duration = Duration::from_secs(5);
/// Silence after which no further address is waited for.
const FURTHER_ADDRESSES: Duration = Duration::from_millis(100);
/// Time that requests under way are given when the node ends.
const DRAIN: Duration = Duration::from_millis(200);
/// Longest time that closing the connections takes.
const LEAVE_MAX: Duration = Duration::from_secs(1);

/// What a start of the node changes of its config file.
#[derive(Debug, Clone, Default)]
pub struct RunOptions {
    /// libp2p addresses to listen on; the config's when empty.
    pub listen: Vec<String>,
    /// Peers to connect to first; added to the config's.
    pub bootstrap: Vec<String>,
    /// Address of the private API.
    pub api: Option<SocketAddr>,
    /// Address of the public pages.
    pub pages: Option<SocketAddr>,
    /// Address and token of the model hub.
    pub hub: Option<HubOptions>,
    /// Where other machines send predictions and labels.
    pub intake: Option<IntakeOptions>,
    /// Address of the blob plane.
    pub blobs: Option<SocketAddr>,
    /// Where others reach this node beside its own addresses; added to `network.toml`'s.
    pub announce: Vec<String>,
    /// Where peers connect over WebSocket; replaces `network.toml`'s.
    pub web: Option<SocketAddr>,
    /// Find peers on the local network, even where this node listens on loopback alone.
    pub mdns: bool,
    /// Do not look for peers on the local network.
    pub no_mdns: bool,
    /// PEM file of further certificate authorities that webhooks are checked against; the config's when absent.
    pub webhook_ca: Option<PathBuf>,
    /// The user's choice of isolation. Default: that of the environment.
    pub isolation: Option<Isolation>,
    /// End once no program holds a lock on the data folder's `users.lock`.
    pub while_used: bool,
}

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

fn system(step: &'static str) -> impl Fn(std::io::Error) -> NodeError {
    move |e| NodeError::System {
        step,
        detail: e.to_string(),
    }
}

/// Runs a node until it is asked to end; `on_ready` is told where it is reached.
///
/// # Errors
/// [`NodeError`] when it does not start or its store fails.
pub async fn run(home: Home, options: RunOptions, on_ready: impl FnOnce(&Ready)) -> Result<(), NodeError> {
    let home = Arc::new(home);
    let _occupied = home.occupy()?;
    let mut store = home.open_ledger()?;
    // After an upgrade, the indexes must be complete before the API and the search index read them.
    for batch in index::renew(&store)? {
        store.commit(&batch)?;
    }
    // A node that was killed left its own.
    home.remove_api_address()?;
    let (inputs, input_queue) = mpsc::channel(core_thread::INPUTS_MAX);
    let (outputs, output_queue) = mpsc::channel(core_thread::OUTPUTS_MAX);
    let handle = handle(&home, &options, &store, inputs.clone())?;
    crate::services::sharing::prepare(&home, &mut store, &handle.blobs)?;
    let places = Places::find(&home, &options)?;
    let config = net_config(&handle, &options, &places)?;
    handle.counters.add_bootstrap(config.bootstrap.iter().cloned());
    let (net, mut net_events) = fieldmark_libp2p::start(config).await?;
    // Set once, here.
    let _ = handle.net.set(net.commands.clone());
    let carrier = network::carrier(net.commands.clone());
    let bound = Bound::new(&handle, &options, places.blobs, carrier).await?;
    let reached = reached(&mut net_events, &handle, &options, (&places, bound.blobs)).await?;

    let core = core(&home, handle.runners.config().sandbox)?;
    let (ended, core_end) = tokio::sync::oneshot::channel();
    let thread = std::thread::Builder::new().name("fieldmark-core".into());
    let run = move || {
        // Whoever waits for the end hears of it unless it is gone itself.
        let _ = ended.send(core_thread::run(core, store, input_queue, &outputs));
    };
    let join = thread.spawn(run).map_err(system("start a thread"))?;
    let ready = bound.ready(&home, &reached, net.web);
    // The queue is empty and its reader alive: this cannot fail, and if it did the node ends below.
    let _ = inputs
        .send(reached.tell(&handle.counters, home.node_key.public().as_bytes()))
        .await;
    *lock(&handle.ready) = Some(ready.clone());
    home.write_api_address(ready.api)?;

    let mut tasks = JoinSet::new();
    let pump = Pump {
        handle: handle.clone(),
        net: net.commands.clone(),
        endpoint: bound.endpoint.clone(),
        reached,
    };
    tasks.spawn(pump.run(net_events));
    let endpoint = bound.endpoint.clone();
    tasks.spawn(dispatch::run(
        handle.clone(),
        output_queue,
        net.commands.clone(),
        endpoint,
        inputs.clone(),
    ));
    spawn_background_tasks(&mut tasks, &handle, &bound.endpoint);
    let endpoint = bound.serve(&mut tasks, &handle);
    end_with_users(&handle, options.while_used)?;
    on_ready(&ready);
    let result = until_end(&handle, core_end).await;

    handle.shutdown();
    handle.drop_waiting();
    handle.runners.stop();
    home.remove_api_address()?;
    leave(&net.commands).await;
    tasks.shutdown().await;
    endpoint.close().await;
    // Nobody takes outputs any more, so one more input ends the thread, which holds the ledger's lock.
    let _ = inputs.try_send(Input::Timer);
    let joined = tokio::task::spawn_blocking(move || join.join()).await;
    drop(joined);
    result
}

/// Starts the tasks that keep the node's settings, index and caches up to date.
fn spawn_background_tasks(tasks: &mut JoinSet<()>, handle: &NodeHandle, endpoint: &BlobEndpoint) {
    tasks.spawn(trust::follow(handle.clone()));
    tasks.spawn(membership::use_up_invites(handle.clone()));
    tasks.spawn(crate::training::features::prune(handle.clone()));
    tasks.spawn(crate::services::search::follow(handle.clone()));
    tasks.spawn(crate::services::traffic::follow(handle.clone()));
    tasks.spawn(crate::services::traffic::alerts::watch(handle.clone()));
    tasks.spawn(http::api::held::room::follow(handle.clone()));
    tasks.spawn(crate::services::cards::background::run(
        handle.clone(),
        endpoint.clone(),
    ));
}

/// Ends the node once nobody uses it, if that is asked for. The kernel takes the lock of a program that is killed, so no
/// node is left behind.
fn end_with_users(handle: &NodeHandle, asked: bool) -> Result<(), NodeError> {
    if !asked {
        return Ok(());
    }
    let handle = handle.clone();
    let thread = std::thread::Builder::new().name("fieldmark-users".into());
    let watch = move || {
        match handle.home.without_users() {
            // Held until this process is gone: who comes now waits for that, and starts the next node.
            Ok(lock) => std::mem::forget(lock),
            Err(error) => {
                tracing::warn!(%error, "cannot determine whether this node is still in use; shutting down")
            }
        }
        handle.shutdown();
    };
    thread.spawn(watch).map(drop).map_err(system("start a thread"))
}

/// Lets requests under way end, then closes all connections, so that peers do not wait for this node.
async fn leave(network: &mpsc::Sender<Command>) {
    tokio::time::sleep(DRAIN).await;
    let (left, gone) = tokio::sync::oneshot::channel();
    if network.send(Command::Leave { left }).await.is_ok() {
        let _ = tokio::time::timeout(LEAVE_MAX, gone).await;
    }
}

/// Opens what stands beside the ledger, and puts the handle together.
pub(crate) fn handle(
    home: &Arc<Home>,
    options: &RunOptions,
    store: &RocksStore,
    inputs: mpsc::Sender<Input>,
) -> Result<NodeHandle, NodeError> {
    let config = StoreConfig {
        dir: home.blobs_dir(),
        quota_bytes: home.config.blob_bytes_max,
    };
    let mut supervisor = crate::home::supervisor(Some(home.path()), options.isolation)?;
    // A node asks one model at a time, and much at once.
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    supervisor.limits.threads = u32::try_from(processors).unwrap_or(1);
    let own = home.config.webhook_ca.as_ref().map(|path| home.path().join(path));
    let authorities = match options.webhook_ca.clone().or(own) {
        Some(path) => Authorities::with_file(&path)?,
        None => Authorities::default(),
    };
    let blobs = BlobStore::open_with(config)?;
    let runners = Runners::new(
        builder(home, supervisor),
        store.reader(),
        blobs.clone(),
        home.policy_gate(),
    );
    Ok(NodeHandle::new(
        Arc::clone(home),
        (store.reader(), blobs),
        runners,
        authorities,
        inputs,
    ))
}

/// Where releases are made ready to run; what is being built is told to whoever reads the log.
fn builder(home: &Home, supervisor: SupervisorConfig) -> RunnerBuilder {
    let mut builder = RunnerBuilder::new(home.path(), supervisor);
    if let Some(python) = &home.config.python {
        builder.python.clone_from(python);
    }
    builder.index_hosts.clone_from(&home.network.outbound_only);
    builder.allowed.clone_from(&home.config.limits);
    builder.progress = Progress::new(|line| tracing::info!(line, "building a Python environment"));
    builder
}

/// The sockets that are not libp2p's, bound before anything is announced.
struct Bound {
    endpoint: BlobEndpoint,
    blobs: Option<SocketAddr>,
    api: (TcpListener, SocketAddr),
    pages: Option<(TcpListener, SocketAddr)>,
    hub: Option<((TcpListener, SocketAddr), HubOptions)>,
    intake: Option<((TcpListener, SocketAddr), IntakeOptions)>,
}

impl Bound {
    async fn new(
        handle: &NodeHandle,
        options: &RunOptions,
        address: Option<SocketAddr>,
        carrier: Carrier,
    ) -> Result<Self, NodeError> {
        let config = &handle.home.config;
        let access = crate::services::sharing::access(handle.store.clone(), handle.home.identity.public());
        let key = handle.home.node_key.seed();
        let plane = fieldmark_blobs::PlaneConfig {
            bind: address,
            carrier: Some(carrier),
            admits: membership::blob_peers(handle),
            ..Default::default()
        };
        let endpoint = BlobServer::start_with(handle.blobs.clone(), &key, access, plane)?;
        let blobs = endpoint.local_addr();
        let api = bind("the API", options.api.unwrap_or(config.api)).await?;
        let pages = match options.pages.or(config.pages) {
            Some(address) => Some(bind("the pages", address).await?),
            None => None,
        };
        let hub = match &options.hub {
            Some(hub) => Some((bind("the hub", hub.address()).await?, hub.clone())),
            None => None,
        };
        let intake = match &options.intake {
            Some(intake) => Some((bind("feedback", intake.address).await?, intake.clone())),
            None => None,
        };
        Ok(Self {
            endpoint,
            blobs,
            api,
            pages,
            hub,
            intake,
        })
    }

    fn ready(&self, home: &Home, reached: &Reached, web: Option<SocketAddr>) -> Ready {
        let told = reached.describe();
        Ready {
            event: "ready".to_owned(),
            identity: home.identity.public(),
            node_key: home.node_key.public(),
            api: self.api.1,
            pages: self.pages.as_ref().map(|(_, address)| *address),
            hub: self.hub.as_ref().map(|((_, address), _)| *address),
            feedback: self
                .intake
                .as_ref()
                .map(|((_, address), options)| options.url(*address)),
            web,
            blobs: self.blobs.map_or(SocketAddr::from(([0, 0, 0, 0], 0)), |bound| {
                reach::blobs(&told, bound)
            }),
            multiaddrs: told.iter().map(ToString::to_string).collect(),
        }
    }

    fn serve(self, tasks: &mut JoinSet<()>, handle: &NodeHandle) -> BlobEndpoint {
        tasks.spawn(http::serve(self.api.0, http::api::router(handle.clone())));
        if let Some((listener, _)) = self.pages {
            tasks.spawn(http::serve(listener, http::pages(handle.clone())));
        }
        if let Some(((listener, _), options)) = self.hub {
            tasks.spawn(http::serve(listener, http::hub::router(handle.clone(), &options)));
        }
        if let Some(((listener, _), options)) = self.intake {
            tasks.spawn(http::intake::serve(listener, handle.clone(), options.tls));
        }
        self.endpoint
    }
}

/// Waits for a signal, a request to end, or a failure of the machines' thread.
async fn until_end(
    handle: &NodeHandle,
    core_end: tokio::sync::oneshot::Receiver<Result<(), NodeError>>,
) -> Result<(), NodeError> {
    use tokio::signal::unix::{SignalKind, signal};
    let mut terminate = signal(SignalKind::terminate()).map_err(system("handle SIGTERM"))?;
    tokio::select! {
        () = handle.stop.notified() => Ok(()),
        _ = tokio::signal::ctrl_c() => Ok(()),
        _ = terminate.recv() => Ok(()),
        ended = core_end => match ended {
            Ok(result) => result,
            Err(_) => Err(NodeError::System { step: "run the machines", detail: "their thread ended".into() }),
        },
    }
}

async fn bind(what: &'static str, address: SocketAddr) -> Result<(TcpListener, SocketAddr), NodeError> {
    let fail = |source| NodeError::Bind {
        what,
        address,
        source,
    };
    let listener = TcpListener::bind(address).await.map_err(fail)?;
    let bound = listener.local_addr().map_err(fail)?;
    Ok((listener, bound))
}

fn net_config(handle: &NodeHandle, options: &RunOptions, places: &Places) -> Result<NetConfig, NodeError> {
    let home = &handle.home;
    let settings = NetworkSettings::read(home, options)?;
    for warning in &settings.warnings {
        tracing::warn!("{warning}");
    }
    if let Some((problem, fix)) =
        unlisted_bootstrap(home.network.outbound_only.as_deref(), &settings.bootstrap)
    {
        tracing::warn!("{problem}; {fix}");
    }
    let mut config = NetConfig::new(*home.node_key.seed(), home.config.network.clone());
    config.listen.clone_from(&places.listen);
    config.listen_if_possible.clone_from(&places.listen_if_possible);
    let announce = announced(home, options, &places.listen)?.into_iter();
    // A port that is not chosen yet cannot be announced before it is.
    config.announce = announce.filter(|addr| scope_of(addr).is_some()).collect();
    config.bootstrap = settings.bootstrap;
    config.web = settings.web;
    config.egress = handle.egress.clone();
    config.outbound_only.clone_from(&home.network.outbound_only);
    let found_on_lan = home.network.mdns && !places.is_local;
    config.mdns = !options.no_mdns && (options.mdns || home.config.mdns || found_on_lan);
    config.gate = membership::gate(handle)?;
    if home.config.is_private() && std::mem::take(&mut config.mdns) && (options.mdns || home.config.mdns) {
        tracing::warn!("mDNS is off on a private network, because it shows the node to everyone on the LAN");
    }
    let network = &home.network;
    // Whoever wants no multicast on the LAN gets none.
    config.upnp = network.upnp && !options.no_mdns && !places.is_local;
    config.relay_bytes_per_day = network.relay_bytes_per_day;
    config.limits.connections_max = network.connections_max;
    config.limits.connections_per_ip_max = network.connections_per_address_max;
    config.limits.connections_per_subnet_max = network.connections_per_subnet_max;
    Ok(config)
}

/// How many connections the core keeps and from how many on it passes newcomers on, below what the network shell takes.
fn connections(most: u32) -> Connections {
    let (most, usual) = (
        usize::try_from(most).unwrap_or(usize::MAX),
        Connections::default(),
    );
    Connections {
        wanted: usual.wanted.min(most / 2),
        enough: usual.enough,
        full: (most.saturating_mul(8) / 11).max(1),
    }
}

/// Where the owner says that others reach this node.
fn announced(
    home: &Home,
    options: &RunOptions,
    listening: &[Multiaddr],
) -> Result<Vec<Multiaddr>, NodeError> {
    let named = options.announce.iter().chain(&home.network.announce);
    let places = named.map(|host| reach::announced(host, listening));
    Ok(places.collect::<Result<Vec<_>, _>>()?.concat())
}

/// Where the node is reached, once each address that was asked for is listened on: on all interfaces these are several, which
/// come one by one. A router may forward a port within these first moments, and the state machines must hear of connections.
async fn reached(
    events: &mut mpsc::Receiver<fieldmark_libp2p::Event>,
    handle: &NodeHandle,
    options: &RunOptions,
    (places, blobs): (&Places, Option<SocketAddr>),
) -> Result<Reached, NodeError> {
    let (mut found, mut changes) = (Vec::new(), Vec::new());
    loop {
        let enough = found.len() >= places.listen.len();
        let wait = match enough {
            true if places.is_local => break,
            true => FURTHER_ADDRESSES,
            false => FIRST_ADDRESS,
        };
        match tokio::time::timeout(wait, events.recv()).await {
            Ok(Some(fieldmark_libp2p::Event::Listening { addr })) => found.push(addr),
            Ok(Some(event @ fieldmark_libp2p::Event::Elsewhere { .. })) => changes.push(event),
            Ok(Some(event)) => network::early(event, handle).await,
            _ => break,
        }
    }
    let mut reached = Reached::new(announced(&handle.home, options, &found)?, found, blobs);
    for event in &changes {
        reached.moved(event);
    }
    Ok(reached)
}

pub(crate) fn core(home: &Home, sandbox: Sandbox) -> Result<NodeCore, NodeError> {
    let (hpke, hpke_public) = seal::keypair(&home.hpke_seed);
    let mut seed = [0; 32];
    getrandom::fill(&mut seed).map_err(|e| NodeError::System {
        step: "provide random bytes",
        detail: e.to_string(),
    })?;
    let bit = |role: &Role| match role {
        Role::Aggregator => Roles::AGGREGATOR,
        Role::Contributor => Roles::CONTRIBUTOR,
        Role::Provider => Roles::PROVIDER,
    };
    let core = NodeCore::new(NodeOptions {
        keys: Keys {
            identity: home.identity.clone(),
            node: home.node_key.clone(),
            hpke,
            hpke_public,
        },
        name: home.config.name.clone(),
        roles: Roles(home.config.roles.iter().map(bit).fold(0, |a, b| a | b)),
        policy: Policy {
            trust: home.trust.clone(),
            company: crate::home::read_policy(home.path()),
            sandbox,
            epsilon_max: home.config.epsilon_max,
            delta_max: home.config.delta_max,
            records_max: home.config.records_max,
            keeping: home.config.serving.keeping(),
            fetch_for_others_bytes_per_day: home.network.fetch_for_others_bytes_per_day,
            ..Policy::default()
        },
        seed,
    });
    Ok(core.with_connections(connections(home.network.connections_max)))
}

/// A handle for searching a data directory without running its node, as the benchmark does. Commands fail.
///
/// # Errors
/// [`NodeError`] when the data directory cannot be opened.
pub fn offline(home: Home, store: &RocksStore) -> Result<NodeHandle, NodeError> {
    handle(&Arc::new(home), &RunOptions::default(), store, mpsc::channel(1).0)
}
