//! Builds a node's handle and its core from the data directory.

use std::sync::Arc;

use fieldmark_fl::seal;
use fieldmark_ledger_rocks::RocksStore;
use fieldmark_node_core::io::Input;
use fieldmark_node_core::kernel::connections::Connections;
use fieldmark_node_core::kernel::context::{Keys, Policy};
use fieldmark_node_core::{NodeCore, NodeOptions};
use fieldmark_package::{Progress, RunnerBuilder};
use fieldmark_protocol::address::Roles;
use fieldmark_store::{BlobStore, StoreConfig};
use fieldmark_supervisor::{Sandbox, SupervisorConfig};
use tokio::sync::mpsc;

use super::{NodeError, RunOptions};
use crate::home::{Home, Role};
use crate::inference::runners::Runners;
use crate::services::handle::NodeHandle;
use crate::services::webhook::Authorities;

/// A handle for searching a data directory without running its node, as the benchmark does. Commands fail.
///
/// # Errors
/// [`NodeError`] when the data directory cannot be opened.
pub fn offline(home: Home, store: &RocksStore) -> Result<NodeHandle, NodeError> {
    handle(&Arc::new(home), &RunOptions::default(), store, mpsc::channel(1).0)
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
    supervisor.limits.threads = fieldmark_supervisor::default_threads();
    let own = home.config.webhook_ca.as_ref().map(|path| home.path().join(path));
    let authorities = match options.webhook_ca.clone().or(own) {
        Some(path) => Authorities::with_file(&path)?,
        None => Authorities::default(),
    };
    let blobs = BlobStore::open_with(config)?;
    let runners = Runners::new(
        builder(home, options, supervisor),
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

/// The core of a node without a network.
#[cfg(test)]
pub(crate) fn core(home: &Home, sandbox: Sandbox) -> Result<NodeCore, NodeError> {
    build_core(home, sandbox, false)
}

pub(super) fn build_core(home: &Home, sandbox: Sandbox, has_bootstrap: bool) -> Result<NodeCore, NodeError> {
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
            guards: true,
            has_bootstrap,
            network: home.config.network.clone(),
            admission: home.config.admission,
            ..Policy::default()
        },
        seed,
    });
    Ok(core.with_connections(connections(home.network.connections_max)))
}

/// Where releases are made ready to run; what is being built is told to whoever reads the log.
fn builder(home: &Home, options: &RunOptions, supervisor: SupervisorConfig) -> RunnerBuilder {
    let mut builder = RunnerBuilder::new(home.path(), supervisor);
    if let Some(python) = &home.config.python {
        builder.python.clone_from(python);
    }
    builder.index_hosts.clone_from(&home.network.outbound_only);
    builder.allowed.clone_from(&home.config.limits);
    builder.asked.device = options.device;
    builder.progress = Progress::new(|line| tracing::info!(line, "building a Python environment"));
    builder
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
