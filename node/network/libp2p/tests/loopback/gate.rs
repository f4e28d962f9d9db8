//! The membership handshake, with a gate that knows its members by node key.

use std::future::poll_fn;
use std::sync::Arc;

use fieldmark_libp2p::{Command, Gate, Multiaddr, NetConfig, NodeKey, is_membership_failure, public_key_of};
use fieldmark_protocol::membership::Rejection;
use futures::FutureExt as _;
use futures::future::{BoxFuture, join_all};
use libp2p::core::muxing::{StreamMuxerBox, StreamMuxerExt as _};
use libp2p::core::transport::{DialOpts, PortUse};
use libp2p::core::{Endpoint, upgrade::Version};
use libp2p::{Transport as _, identity, noise, tcp, yamux};

use crate::node::{Node, PATIENCE, QUIC, TCP, config};

/// The seeds of the members' keys.
pub(crate) struct Listed(pub(crate) &'static [u8]);

impl Gate for Listed {
    fn network_key(&self) -> &[u8; 32] {
        &[7; 32]
    }

    fn hello(&self, _: NodeKey) -> Option<Vec<u8>> {
        Some(b"hello".to_vec())
    }

    fn verify(&self, peer: NodeKey, hello: Vec<u8>) -> BoxFuture<'_, Result<(), Rejection>> {
        let is_member = self.0.iter().any(|seed| public_key_of(&[*seed; 32]) == Ok(peer));
        std::future::ready(
            (is_member && hello == b"hello")
                .then_some(())
                .ok_or(Rejection::Removed),
        )
        .boxed()
    }
}

fn private(seed: u8, listen: &str, members: &'static [u8]) -> NetConfig {
    NetConfig {
        gate: Some(Arc::new(Listed(members))),
        ..config(seed, listen, Vec::new())
    }
}

/// A connection that never starts the handshake.
async fn silent(addr: &Multiaddr) -> Option<StreamMuxerBox> {
    let noise = noise::Config::new(&identity::Keypair::generate_ed25519()).unwrap();
    let transport = tcp::tokio::Transport::default()
        .upgrade(Version::V1)
        .authenticate(noise);
    let options = DialOpts {
        role: Endpoint::Dialer,
        port_use: PortUse::New,
    };
    let dial = transport
        .multiplex(yamux::Config::default())
        .boxed()
        .dial(addr.clone(), options);
    dial.unwrap().await.ok().map(|(_, muxer)| muxer)
}

#[tokio::test]
async fn both_ends_must_accept_the_other() {
    for listen in [QUIC, TCP] {
        let lab = Node::start_with(private(1, listen, &[2, 4])).await;
        for (seed, members, failure) in [
            (2, &[1], None),
            (3, &[1], Some("was removed")),
            (4, &[9], Some("did not prove")),
        ] {
            let mut node = Node::start_with(private(seed, listen, members)).await;
            node.order(Command::Dial {
                addr: lab.addr.clone(),
            })
            .await;
            match failure {
                None => assert!(!node.connected_to(lab.key()).await),
                Some(expected) => {
                    let (_, _, cause) = node.dial_failed().await;
                    assert!(cause.contains(expected), "{cause}");
                    assert!(
                        is_membership_failure(cause.split_once(": ").unwrap().1),
                        "{cause}"
                    );
                }
            }
        }
    }
}

#[tokio::test]
#[ignore = "slow: waits for the handshake's timeout"]
async fn unproved_connections_are_limited_in_number_and_time() {
    let mut settings = private(1, TCP, &[2]);
    settings.limits.pending_in_max = 16;
    let lab = Node::start_with(settings).await;
    let held: Vec<_> = join_all((0..12).map(|_| silent(&lab.addr)))
        .await
        .into_iter()
        .flatten()
        .collect();
    assert_eq!(held.len(), 4, "one address gets a quarter");
    for mut muxer in held {
        let next_stream = tokio::time::timeout(PATIENCE, poll_fn(|cx| muxer.poll_inbound_unpin(cx)));
        assert!(next_stream.await.unwrap().is_err());
    }
    let bootstrap = vec![lab.addr.clone()];
    Node::start_with(NetConfig {
        bootstrap,
        ..private(2, TCP, &[1])
    })
    .await
    .connected_to(lab.key())
    .await;
}

#[tokio::test]
async fn a_member_with_a_new_key_replaces_the_bootstrap_node_at_its_address() {
    let restored = Node::start_with(private(1, TCP, &[2])).await;
    let old_key = fieldmark_libp2p::peer_id_of(&public_key_of(&[9; 32]).unwrap()).unwrap();
    let place: Multiaddr = restored.addr.iter().take(2).collect();
    let bootstrap = vec![place.with_p2p(old_key).unwrap()];
    let mut member = Node::start_with(NetConfig {
        bootstrap,
        ..private(2, TCP, &[1])
    })
    .await;
    assert!(!member.connected_to(restored.key()).await);
}
