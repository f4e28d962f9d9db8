//! libp2p's parts, put together and given their settings.

#![expect(
    unreachable_code,
    reason = "the derived behaviour forwards the events of parts that have none"
)]

use std::collections::HashSet;
use std::num::NonZeroU32;
use std::time::Duration;

use fieldmark_protocol::report::UPLOAD_BYTES_MAX;
use libp2p::gossipsub::{self, MessageAuthenticity, ValidationMode, WhitelistSubscriptionFilter};
use libp2p::kad::store::{MemoryStore, MemoryStoreConfig};
use libp2p::kad::{self, Mode, StoreInserts};
use libp2p::request_response::{self, ProtocolSupport};
use libp2p::swarm::NetworkBehaviour;
use libp2p::swarm::behaviour::toggle::Toggle;
use libp2p::{
    Multiaddr, PeerId, StreamProtocol, Swarm, autonat, connection_limits, dcutr, identify, identity, mdns,
    ping, relay, upnp,
};

use crate::admission::Admission;
use crate::blobs::{BLOB_ANSWER_BYTES_MAX, BLOB_REQUEST_BYTES_MAX, PER_PEER_MAX};
use crate::circuits::Relay;
use crate::codec::RpcCodec;
use crate::config::{NetConfig, RESERVE};
use crate::error::NetError;
use crate::identity::keypair_of;
use crate::probe::Probe;
use crate::scoring;
use crate::topic::{self, Topic, message_id};
use crate::traffic::Traffic;
use crate::transport;
use crate::web::Web;

/// How long a message's id is remembered, so that it is not handled twice.
const DUPLICATE_CACHE_TIME: Duration = Duration::from_secs(15 * 60);
/// Heartbeats (seconds) for which a message waits for its verdict.
const HISTORY_HEARTBEATS: usize = 30;
/// Messages that wait for one neighbour.
const GOSSIP_QUEUE_MAX: usize = 512;
/// Messages in one packet of a neighbour.
const GOSSIP_PACKET_MESSAGES_MAX: usize = 256;
/// Room for topic and framing beside a message's data.
const GOSSIP_FRAME_BYTES: usize = 256;
/// The largest packet of gossip. Gossipsub checks this bound against all that it has received and not yet decoded: the
/// packet and what was read of the next one. Without room for that one, two large messages in a row break the stream.
const GOSSIP_BUFFER_BYTES: usize = 2 * (Topic::Aggregates.bytes_max() + GOSSIP_FRAME_BYTES);
/// Message ids in one packet: its receiver breaks the stream at 16 KiB of them, and each takes 34 bytes.
const GOSSIP_IDS_MAX: usize = 400;
/// Connections without traffic are kept, for requests use them; the count is bounded elsewhere.
const IDLE_TIMEOUT: Duration = Duration::from_secs(3600);

// What an idle connection costs. Each packet that keeps QUIC alive is answered by one; both have about 60 bytes with the
// headers of IPv4 and UDP, and restart the timers of both ends, so that one end sends them. A ping and its answer take
// three packets of about 90 bytes, from each end. Over a day that is 0.7 MB and 0.4 MB, and 22 MB with 20 peers; the test
// `an_idle_day_with_20_peers_is_affordable` adds it up.

/// Pause between pings, by which dead TCP connections are found and routers kept from forgetting the others.
const PING_INTERVAL: Duration = Duration::from_secs(120);
/// Pause between descriptions of itself that a node asks its peers for. What changes is pushed at once.
const IDENTIFY_INTERVAL: Duration = Duration::from_secs(3600);
/// Pause between lookups that refresh the routing table. With 20 nodes in it one takes up to half a megabyte.
const KAD_REFRESH_INTERVAL: Duration = Duration::from_secs(12 * 3600);

/// Time in which a request for a part of a blob is answered.
const BLOBS_TIMEOUT: Duration = Duration::from_secs(30);

/// Time in which a large upload is sent and answered: enough for the largest report at 0.4 Mbit/s.
const UPLOADS_TIMEOUT: Duration = Duration::from_secs(120);
/// Large uploads open at once on one connection, in both directions together.
const UPLOADS_MAX: usize = 2;
/// Most bytes of the response to a large upload, which is a receipt or a refusal.
pub(crate) const UPLOAD_RESPONSE_BYTES_MAX: usize = 4096;

/// Time after which a place ends that was not renewed. Both ends compare it with their clocks, one of which may be wrong by
/// hours; a place of somebody who is gone ends with the connection.
const PLACE_TIME: Duration = Duration::from_secs(24 * 3600);
/// Circuits that a relay carries at once, and those of one peer: all companies of a challenge may connect to one
/// aggregator.
const CIRCUITS_MAX: usize = 512;
const CIRCUITS_PER_PEER_MAX: usize = 256;
/// What a circuit carries at most. An aggregator has four requests of 4 MiB under way at a time. The limit is reached after
/// 13 of the largest reports; the contributor then opens another circuit and repeats the upload.
const CIRCUIT_BYTES_MAX: u64 = 64 << 20;
const CIRCUIT_TIME_MAX: Duration = Duration::from_secs(15 * 60);
/// Circuits that one peer may open at once, and the pause after which it may open one more.
const CIRCUITS_AT_ONCE: NonZeroU32 = NonZeroU32::new(600).expect("more than 0");
const CIRCUIT_PAUSE: Duration = Duration::from_secs(2);

const AGENT: &str = concat!("fieldmark/", env!("CARGO_PKG_VERSION"));

/// Gossipsub that takes part in our topics only.
pub(crate) type Gossip = gossipsub::Behaviour<gossipsub::IdentityTransform, WhitelistSubscriptionFilter>;

/// All parts. Those that refuse connections come first.
#[derive(NetworkBehaviour)]
pub(crate) struct Parts {
    pub(crate) limits: connection_limits::Behaviour,
    pub(crate) admission: Admission,
    pub(crate) relay: Relay,
    pub(crate) relayed: relay::client::Behaviour,
    pub(crate) punch: dcutr::Behaviour,
    pub(crate) upnp: Toggle<upnp::tokio::Behaviour>,
    pub(crate) probe: Probe,
    /// Tells others whether this node reaches them.
    pub(crate) probed: autonat::v2::server::Behaviour,
    pub(crate) identify: identify::Behaviour,
    pub(crate) ping: ping::Behaviour,
    pub(crate) kad: kad::Behaviour<MemoryStore>,
    pub(crate) mdns: Toggle<mdns::tokio::Behaviour>,
    pub(crate) rpc: request_response::Behaviour<RpcCodec>,
    pub(crate) uploads: request_response::Behaviour<RpcCodec>,
    pub(crate) blobs: request_response::Behaviour<RpcCodec>,
    pub(crate) gossip: Gossip,
}

/// The name that identify announces; peers that announce another are on another network.
pub(crate) fn network_protocol(network: &str) -> String {
    format!("/fieldmark/{network}/v1")
}

/// The protocol name of Kademlia.
pub(crate) fn kad_protocol(network: &str) -> Result<StreamProtocol, NetError> {
    stream_protocol(network, "kad")
}

/// Builds a swarm that listens nowhere yet.
pub(crate) fn build(config: &NetConfig, traffic: &Traffic, web: Web) -> Result<Swarm<Parts>, NetError> {
    let keypair = keypair_of(&config.node_key)?;
    let (transport, relayed) =
        transport::transport(&keypair, config, traffic, web).map_err(|error| settings("noise", error))?;
    let transport = match config.gate.clone() {
        Some(gate) => crate::gate::guard(transport, gate, crate::public_key_of(&config.node_key)?),
        None => transport,
    };
    let parts = parts(config, &keypair, relayed, traffic)?;
    // Dials of several addresses start one after the other, the best first, so that one connection comes of them.
    let swarm_config = libp2p::swarm::Config::with_tokio_executor()
        .with_idle_connection_timeout(IDLE_TIMEOUT)
        .with_smart_dial();
    Ok(Swarm::new(
        transport,
        parts,
        keypair.public().to_peer_id(),
        swarm_config,
    ))
}

fn parts(
    config: &NetConfig,
    keypair: &identity::Keypair,
    relayed: relay::client::Behaviour,
    traffic: &Traffic,
) -> Result<Parts, NetError> {
    let local = keypair.public().to_peer_id();
    let identify = identify::Config::new(network_protocol(&config.network), keypair.public())
        .with_agent_version(AGENT.to_owned())
        .with_interval(IDENTIFY_INTERVAL)
        .with_push_listen_addr_updates(true)
        // It would remember addresses that cannot be dialled from here. The routing table has the others.
        .with_cache_size(0);
    Ok(Parts {
        limits: connection_limits::Behaviour::new(connection_limits(config)),
        admission: Admission::new(config.limits.clone()),
        relay: relay(config, local, traffic),
        relayed,
        punch: dcutr::Behaviour::new(local),
        probe: Probe::default(),
        probed: autonat::v2::server::Behaviour::default(),
        upnp: Toggle::from(config.upnp.then(upnp::tokio::Behaviour::default)),
        identify: identify::Behaviour::new(identify),
        ping: ping::Behaviour::new(ping::Config::new().with_interval(PING_INTERVAL)),
        kad: kad(config, local)?,
        mdns: mdns(config, local),
        rpc: rpc(config)?,
        uploads: uploads(config)?,
        blobs: blobs(config)?,
        gossip: gossip(&config.network)?,
    })
}

/// Bounds on connections that are being made; [`Admission`] has those on established ones.
fn connection_limits(config: &NetConfig) -> connection_limits::ConnectionLimits {
    connection_limits::ConnectionLimits::default()
        .with_max_pending_incoming(Some(config.limits.pending_in_max))
        .with_max_pending_outgoing(Some(config.limits.pending_out_max))
}

/// Places for nodes that nobody can dial. None are offered before this node knows that others reach it.
fn relay(config: &NetConfig, local: PeerId, traffic: &Traffic) -> Relay {
    let places = config.limits.connections_max.saturating_add(RESERVE);
    let mut settings = relay::Config {
        // A full relay refuses renewals as well.
        max_reservations: usize::try_from(places).unwrap_or(usize::MAX).saturating_mul(2),
        reservation_duration: PLACE_TIME,
        max_circuits: CIRCUITS_MAX,
        max_circuits_per_peer: CIRCUITS_PER_PEER_MAX,
        max_circuit_duration: CIRCUIT_TIME_MAX,
        max_circuit_bytes: CIRCUIT_BYTES_MAX,
        ..relay::Config::default()
    };
    // The default allows one circuit in two minutes, and a dial that finds nobody counts.
    settings.circuit_src_rate_limiters.clear();
    let mut settings = settings.circuit_src_per_peer(CIRCUITS_AT_ONCE, CIRCUIT_PAUSE);
    let quota = traffic.clone();
    let has_room = move |_, _: &Multiaddr, now| quota.may_relay(now);
    settings.circuit_src_rate_limiters.push(Box::new(has_room));
    let mut relay = relay::Behaviour::new(local, settings);
    relay.set_status(Some(relay::Status::Disable));
    Relay::new(relay, traffic.clone())
}

/// Kademlia for peer routing alone: it stores no records. A node asks, and answers once another has reached it.
fn kad(config: &NetConfig, local: PeerId) -> Result<kad::Behaviour<MemoryStore>, NetError> {
    let store = MemoryStore::with_config(
        local,
        MemoryStoreConfig {
            max_records: 0,
            max_provided_keys: 0,
            ..MemoryStoreConfig::default()
        },
    );
    let mut settings = kad::Config::new(kad_protocol(&config.network)?);
    settings
        .set_record_filtering(StoreInserts::FilterBoth)
        // The shell puts peers into the routing table, once they have said who they are.
        .set_kbucket_inserts(kad::BucketInserts::Manual)
        .set_periodic_bootstrap_interval(Some(KAD_REFRESH_INTERVAL))
        .disjoint_query_paths(true);
    let mut kad = kad::Behaviour::with_config(local, store, settings);
    kad.set_mode(Some(Mode::Client));
    Ok(kad)
}

/// Multicast DNS where it is wanted and the machine has it; a node works without.
fn mdns(config: &NetConfig, local: PeerId) -> Toggle<mdns::tokio::Behaviour> {
    let start = || mdns::tokio::Behaviour::new(mdns::Config::default(), local);
    let mdns = config.mdns.then(start).and_then(|started| match started {
        Ok(mdns) => Some(mdns),
        Err(error) => {
            tracing::warn!(%error, "multicast DNS failed to start: nodes on this LAN will not be discovered automatically");
            None
        }
    });
    Toggle::from(mdns)
}

fn rpc(config: &NetConfig) -> Result<request_response::Behaviour<RpcCodec>, NetError> {
    let settings = request_response::Config::default()
        .with_request_timeout(config.limits.request_timeout)
        .with_max_concurrent_streams(config.limits.rpc_streams_max);
    let protocol = stream_protocol(&config.network, "rpc")?;
    let codec = RpcCodec {
        request_bytes_max: config.limits.rpc_bytes_max,
        response_bytes_max: config.limits.rpc_bytes_max,
    };
    Ok(request_response::Behaviour::with_codec(
        codec,
        [(protocol, ProtocolSupport::Full)],
        settings,
    ))
}

fn uploads(config: &NetConfig) -> Result<request_response::Behaviour<RpcCodec>, NetError> {
    let settings = request_response::Config::default()
        .with_request_timeout(UPLOADS_TIMEOUT)
        .with_max_concurrent_streams(UPLOADS_MAX);
    let protocol = stream_protocol(&config.network, "uploads")?;
    let codec = RpcCodec {
        request_bytes_max: UPLOAD_BYTES_MAX,
        response_bytes_max: UPLOAD_RESPONSE_BYTES_MAX,
    };
    Ok(request_response::Behaviour::with_codec(
        codec,
        [(protocol, ProtocolSupport::Full)],
        settings,
    ))
}

fn blobs(config: &NetConfig) -> Result<request_response::Behaviour<RpcCodec>, NetError> {
    let settings = request_response::Config::default()
        .with_request_timeout(BLOBS_TIMEOUT)
        // Both directions count together.
        .with_max_concurrent_streams(2 * PER_PEER_MAX);
    let protocol = stream_protocol(&config.network, "blobs")?;
    let codec = RpcCodec {
        request_bytes_max: BLOB_REQUEST_BYTES_MAX,
        response_bytes_max: BLOB_ANSWER_BYTES_MAX,
    };
    Ok(request_response::Behaviour::with_codec(
        codec,
        [(protocol, ProtocolSupport::Full)],
        settings,
    ))
}

fn gossip(network: &str) -> Result<Gossip, NetError> {
    let whitelist: HashSet<_> = Topic::ALL
        .into_iter()
        .map(|topic| topic::ident(topic, network).hash())
        .collect();
    let mut gossip = Gossip::new_with_subscription_filter(
        // Authorship is inside the records; the neighbour that sends a message is known anyway.
        MessageAuthenticity::Anonymous,
        gossip_config(network)?,
        WhitelistSubscriptionFilter(whitelist),
    )
    .map_err(|cause| settings("gossipsub", cause))?;
    gossip
        .with_peer_score(scoring::params(network), scoring::thresholds())
        .map_err(|cause| settings("the gossip score", cause))?;
    for topic in Topic::ALL {
        gossip
            .subscribe(&topic::ident(topic, network))
            .map_err(|cause| settings("gossipsub", cause))?;
    }
    Ok(gossip)
}

fn gossip_config(network: &str) -> Result<gossipsub::Config, NetError> {
    let mut config = gossipsub::ConfigBuilder::default();
    config
        .validation_mode(ValidationMode::Anonymous)
        .validate_messages()
        .message_id_fn(message_id)
        .duplicate_cache_time(DUPLICATE_CACHE_TIME)
        .history_length(HISTORY_HEARTBEATS)
        .flood_publish(false)
        .mesh_n(scoring::MESH_N)
        .mesh_n_low(scoring::MESH_N_LOW)
        .mesh_n_high(scoring::MESH_N_HIGH)
        .connection_handler_queue_len(GOSSIP_QUEUE_MAX)
        .max_publish_messages(GOSSIP_PACKET_MESSAGES_MAX)
        .max_control_messages_sent(GOSSIP_IDS_MAX)
        .max_transmit_size(GOSSIP_BUFFER_BYTES);
    for topic in Topic::ALL {
        let bytes_max = topic.bytes_max() + GOSSIP_FRAME_BYTES;
        config.max_transmit_size_for_topic(bytes_max, topic::ident(topic, network).hash());
    }
    config.build().map_err(|cause| settings("gossipsub", cause))
}

fn stream_protocol(network: &str, name: &str) -> Result<StreamProtocol, NetError> {
    StreamProtocol::try_from_owned(format!("/fieldmark/{network}/v1/{name}"))
        .map_err(|cause| settings("the protocol name", cause))
}

fn settings(part: &'static str, cause: impl std::fmt::Display) -> NetError {
    NetError::Settings {
        part,
        cause: cause.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    use crate::transport::QUIC_KEEP_ALIVE;

    const DAY: Duration = Duration::from_secs(86_400);
    const PEERS: f64 = 20.0;
    /// Headers of IPv6 and UDP, which are longer than those of IPv4.
    const HEADERS: f64 = 48.0;

    fn a_day(bytes: f64, every: Duration) -> f64 {
        bytes * DAY.as_secs_f64() / every.as_secs_f64()
    }

    #[test]
    fn an_idle_day_with_20_peers_is_affordable() {
        let kept_alive = a_day(2.0 * (32.0 + HEADERS), QUIC_KEEP_ALIVE);
        let pinged = a_day(2.0 * (2.0 * 65.0 + 32.0 + 3.0 * HEADERS), PING_INTERVAL);
        let identified = a_day(2.0 * 2_500.0, IDENTIFY_INTERVAL);
        // It asks and is asked.
        let refreshed = a_day(2.0 * 500_000.0, KAD_REFRESH_INTERVAL);
        let total = PEERS * (kept_alive + pinged + identified) + refreshed;
        assert!(total < 50e6, "{total}");
    }

    #[test]
    fn ids_of_gossip_fit_into_one_packet() {
        let config = gossip_config("main").unwrap();
        let topic = topic::name(Topic::Aggregates, &"x".repeat(32)).len();
        assert!(config.max_control_messages_sent() * 34 + topic + 16 < config.max_control_message_size());
    }
}
