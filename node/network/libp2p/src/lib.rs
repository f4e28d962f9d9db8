//! The libp2p shell of a node: one task owns the swarm and translates between it and two bounded channels.
//!
//! It owns connections, gossip, request streams, discovery and their limits. It decides nothing: what a
//! message means, whether it is valid, who is asked and who is disconnected comes in as a [`Command`]; all that
//! happens goes out as an [`Event`]. Blobs have connections of their own (see `fieldmark-blobs`); their parts pass here
//! only where nobody can dial the node that holds them.
//!
//! Rooms: [`mod@identity`] names peers by their Ed25519 keys, `topic` lists the gossip topics, `codec` is
//! the byte layout of requests, `blobs` the requests for parts of blobs, `scoring` the gossip score, `admission` who may
//! connect, `reach` which addresses can be dialled from here, `dialler` dials them, `web` passes proxies, `bootstrap` says when to dial again,
//! `finds` whom to look up, `places` which relays to ask for a place, `probe` whether the internet reaches this node, `traffic` counts what is relayed, `behaviour` puts libp2p's parts together and `shell` runs them.
//!
//! ```no_run
//! # async fn example() -> Result<(), fieldmark_libp2p::NetError> {
//! use fieldmark_libp2p::{Command, Event, NetConfig, Topic};
//!
//! let mut config = NetConfig::new([7; 32], "main");
//! config.listen = vec!["/ip4/0.0.0.0/udp/4600/quic-v1".parse().expect("an address")];
//! config.listen_if_possible = vec!["/ip6/::/udp/4600/quic-v1".parse().expect("an address")];
//! let (handle, mut events) = fieldmark_libp2p::start(config).await?;
//! let publish = Command::Publish { topic: Topic::Heads, data: b"a head".to_vec() };
//! handle.commands.send(publish).await.ok();
//! while let Some(event) = events.recv().await {
//!     if let Event::Connected { peer, inbound, .. } = event {
//!         let who = if inbound { "reached by" } else { "connected to" };
//!         println!("{who} {}", fieldmark_libp2p::identity::hex(&peer));
//!     }
//! }
//! # Ok(())
//! # }
//! ```

mod admission;
mod behaviour;
mod blobs;
mod bootstrap;
mod circuits;
mod codec;
mod config;
#[doc(hidden)]
pub mod decoders;
mod dialler;
mod error;
mod finds;
mod gate;
mod handshakes;
pub mod identity;
mod listen;
mod message;
mod pending;
mod places;
mod probe;
mod reach;
pub mod scoring;
mod shell;
mod topic;
mod traffic;
mod transport;
mod unnamed;
mod web;
mod whereabouts;

pub use blobs::{BLOB_ANSWER_BYTES_MAX, BLOB_REQUEST_BYTES_MAX};
pub use config::{ANNOUNCE_MAX, BOOTSTRAP_MAX, LISTEN_MAX, Limits, NetConfig, RESERVE};
pub use error::NetError;
pub use gate::{Gate, is_membership_failure, is_rejected};
pub use identity::{KeyError, NodeKey, keypair_of, node_key_of, peer_id_of, public_key_of};
pub use ipnet::IpNet;
pub use libp2p::multiaddr::Protocol;
pub use libp2p::{Multiaddr, PeerId};
pub use message::{Command, Event, PublishFailure, RequestFailure, Verdict};
pub use reach::{
    Scope, host_of, ip_of, is_listed, is_reachable, is_relayed, is_web, own_address_towards, scope_of,
};
pub use shell::{COMMAND_EVENTS_MAX, Handle, start};
pub use topic::{GossipId, Topic};
pub use web::address::{WebAddress, WebAddressError};
pub use web::egress::Egress;
pub use web::failure::{ConnectError, Step};
pub use web::listener::{WebListener, WebTls};
