//! Configures libp2p, and waits for the addresses at which it listens.

use std::net::SocketAddr;
use std::time::Duration;

use fieldmark_libp2p::{Multiaddr, NetConfig, scope_of};
use tokio::sync::mpsc;

use super::{NodeError, RunOptions};
use crate::daemon::membership;
use crate::daemon::network::{self, Reached};
use crate::daemon::reach::{self, Places};
use crate::daemon::settings::{NetworkSettings, unlisted_bootstrap};
use crate::home::Home;
use crate::services::handle::NodeHandle;

/// Longest wait for the first address of the network.
const FIRST_ADDRESS: Duration = Duration::from_secs(5);
/// Silence after which no further address is waited for.
const FURTHER_ADDRESSES: Duration = Duration::from_millis(100);

pub(super) fn net_config(
    handle: &NodeHandle,
    options: &RunOptions,
    places: &Places,
) -> Result<NetConfig, NodeError> {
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

/// Where the node is reached, once each address that was asked for is listened on: on all interfaces these are several, which
/// come one by one. A router may forward a port within these first moments, and the state machines must hear of connections.
pub(super) async fn reached(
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
