//! Bursts of circuits between the swarms of real nodes, on loopback.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::StreamExt as _;
use libp2p::multiaddr::Protocol;
use libp2p::swarm::SwarmEvent;
use libp2p::swarm::dial_opts::DialOpts;
use libp2p::{Multiaddr, PeerId, Swarm, relay};
use tokio::time::timeout;

use crate::behaviour::{self, Parts};
use crate::config::NetConfig;
use crate::traffic::Traffic;

/// As many as a node dials at once.
const BURST: u8 = 24;
/// A dropped request leaves its dialler waiting for a minute.
const PATIENCE: Duration = Duration::from_secs(40);

fn swarm(seed: u8) -> Swarm<Parts> {
    let mut config = NetConfig::new([seed; 32], "test");
    config.limits.pending_in_max = 4 * u32::from(BURST);
    behaviour::build(
        &config,
        &Traffic::new(config.relay_bytes_per_day),
        crate::web::Web::new(&config).unwrap(),
    )
    .unwrap()
}

fn keep_running(mut swarm: Swarm<Parts>) {
    tokio::spawn(async move {
        loop {
            swarm.select_next_some().await;
        }
    });
}

async fn listen(swarm: &mut Swarm<Parts>, addr: Multiaddr) -> Multiaddr {
    swarm.listen_on(addr).unwrap();
    loop {
        if let SwarmEvent::NewListenAddr { address, .. } = swarm.select_next_some().await {
            return address;
        }
    }
}

/// Starts a relay, and returns its address.
async fn relay() -> Multiaddr {
    let mut swarm = swarm(0);
    let addr = listen(&mut swarm, "/ip4/127.0.0.1/tcp/0".parse().unwrap()).await;
    swarm.add_external_address(addr.clone());
    let enabled = Some(relay::Status::Enable);
    swarm.behaviour_mut().relay.set_status(enabled);
    let addr = addr.with(Protocol::P2p(*swarm.local_peer_id()));
    keep_running(swarm);
    addr
}

/// Starts a node that holds a reservation, and returns its id.
async fn destination(seed: u8, relay: &Multiaddr) -> PeerId {
    let mut swarm = swarm(seed);
    listen(&mut swarm, relay.clone().with(Protocol::P2pCircuit)).await;
    let peer = *swarm.local_peer_id();
    keep_running(swarm);
    peer
}

/// A node that is connected to the relay.
async fn source(seed: u8, relay: &Multiaddr) -> Box<Swarm<Parts>> {
    let mut swarm = swarm(seed);
    swarm.dial(relay.clone()).unwrap();
    while !matches!(
        swarm.select_next_some().await,
        SwarmEvent::ConnectionEstablished { .. }
    ) {}
    Box::new(swarm)
}

/// Dials all destinations at once, and returns the errors.
async fn dial(mut swarm: Box<Swarm<Parts>>, relay: &Multiaddr, destinations: &[PeerId]) -> Vec<String> {
    // Hole punching makes further dials.
    let (mut pending, mut errors) = (BTreeSet::new(), Vec::new());
    for peer in destinations {
        let through = vec![relay.clone().with(Protocol::P2pCircuit)];
        let options = DialOpts::peer_id(*peer).addresses(through).build();
        pending.insert(options.connection_id());
        swarm.dial(options).unwrap();
    }
    while !pending.is_empty() {
        match timeout(PATIENCE, swarm.select_next_some()).await {
            Ok(SwarmEvent::ConnectionEstablished { connection_id, .. }) => {
                pending.remove(&connection_id);
            }
            Ok(SwarmEvent::OutgoingConnectionError {
                connection_id, error, ..
            }) => {
                errors.extend(pending.take(&connection_id).map(|_| error.to_string()));
            }
            Ok(_) => {}
            Err(_) => errors.extend(pending.pop_first().map(|_| "no response".to_owned())),
        }
    }
    keep_running(*swarm);
    errors
}

#[tokio::test]
async fn one_node_reaches_many_through_one_relay_at_once() {
    let relay = relay().await;
    let mut destinations = Vec::new();
    for seed in 1..=BURST {
        destinations.push(destination(seed, &relay).await);
    }
    let errors = dial(source(100, &relay).await, &relay, &destinations).await;
    assert!(errors.is_empty(), "{} failed: {errors:#?}", errors.len());
}

#[tokio::test]
async fn many_nodes_reach_one_through_one_relay_at_once() {
    let relay = relay().await;
    let destinations = [destination(100, &relay).await];
    let mut sources = Vec::new();
    for seed in 1..=BURST {
        sources.push(source(seed, &relay).await);
    }
    let dials = sources.into_iter().map(|one| dial(one, &relay, &destinations));
    let errors = futures::future::join_all(dials).await.concat();
    assert!(errors.is_empty(), "{} failed: {errors:#?}", errors.len());
}

#[tokio::test]
async fn refused_circuits_do_not_hold_up_later_ones() {
    let relay = relay().await;
    let absent = |seed| *swarm(seed).local_peer_id();
    let mut destinations: Vec<PeerId> = (1..BURST).map(absent).collect();
    destinations.push(destination(101, &relay).await);
    let errors = dial(source(100, &relay).await, &relay, &destinations).await;
    let is_refused = |error: &String| error.contains("no reservation");
    assert_eq!(errors.len(), destinations.len() - 1, "{errors:#?}");
    assert!(errors.iter().all(is_refused), "{errors:#?}");
}
