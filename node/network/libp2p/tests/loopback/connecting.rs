//! Connections: dialled, lost, refused and handed on.

use std::net::TcpListener;

use fieldmark_libp2p::{Command, Event, Multiaddr};
use tokio::sync::oneshot;

use crate::node::{Node, Plain, QUIC, TCP, bare, config, dead_end, id, stranger};

#[tokio::test]
async fn each_end_knows_who_opened_the_connection() {
    let mut a = Node::start(201, QUIC, vec![]).await;
    let mut b = Node::start(202, QUIC, vec![a.addr.clone()]).await;
    assert!(a.connected_to(b.key()).await);
    assert!(!b.connected_to(a.key()).await);
}

#[tokio::test]
async fn a_lost_peer_is_reported_and_a_bootstrap_peer_that_returns_is_found_again() {
    let server = Node::start(51, TCP, vec![]).await;
    let (key, addr) = (server.key(), server.addr.clone());
    let mut client = Node::start(52, TCP, vec![addr.clone()]).await;
    client.connected_to(key).await;
    drop(server);
    client.disconnected_from(key).await;

    let _returned = Node::start(51, &bare(&addr).to_string(), vec![]).await;
    client.connected_to(key).await;
}

#[tokio::test]
async fn who_leaves_is_missed_at_once() {
    let mut a = Node::start(53, QUIC, vec![]).await;
    let b = Node::start(54, QUIC, vec![a.addr.clone()]).await;
    a.connected_to(b.key()).await;
    let (left, gone) = oneshot::channel();
    b.order(Command::Leave { left }).await;
    assert!(gone.await.is_err(), "nothing is sent, only dropped");
    a.disconnected_from(b.key()).await;
}

#[tokio::test]
async fn nodes_of_another_network_part() {
    let mut a = Node::start(71, QUIC, vec![]).await;
    let mut other = config(72, QUIC, vec![a.addr.clone()]);
    other.network = "other".to_owned();
    let mut b = Node::start_with(other).await;
    a.disconnected_from(b.key()).await;
    b.disconnected_from(a.key()).await;
}

/// The other end never closes first, so the node always reads its description.
#[tokio::test]
async fn a_peer_of_another_network_is_not_dialled_again() {
    let mut plain = Plain::new();
    let (key, addr) = (plain.key(), plain.listen().await);
    tokio::spawn(plain.stay());
    let mut other = config(73, QUIC, vec![addr.clone()]);
    other.network = "other".to_owned();
    let mut node = Node::start_with(other).await;
    node.disconnected_from(key).await;
    for _ in 0..2 {
        node.order(Command::Dial { addr: addr.clone() }).await;
        let (peer, _, cause) = node.dial_failed().await;
        assert_eq!(peer, Some(key));
        assert!(cause.contains("another network"), "{cause}");
    }
}

#[tokio::test]
async fn an_address_that_answers_with_another_key_is_not_connected_to() {
    let a = Node::start(91, QUIC, vec![]).await;
    let mut b = Node::start(92, QUIC, vec![]).await;
    let addr = bare(&a.addr).with_p2p(id(&stranger())).unwrap();
    b.order(Command::Dial { addr: addr.clone() }).await;
    let (peer, failed, cause) = b.dial_failed().await;
    assert_eq!((peer, failed), (Some(stranger()), Some(addr)));
    assert!(cause.contains(&id(&a.key()).to_string()), "{cause}");
}

#[tokio::test]
async fn one_good_address_among_wrong_ones_is_enough() {
    let other = Node::start(211, QUIC, vec![]).await;
    let wanted = Node::start(212, TCP, vec![]).await;
    let mut node = Node::start(213, QUIC, vec![]).await;
    let (_held, dead_end) = dead_end();
    // The other node answers first, for QUIC is tried before TCP.
    let addrs = vec![bare(&other.addr), bare(&node.addr), dead_end, bare(&wanted.addr)];
    let peer = wanted.key();
    node.order(Command::Reach { peer, addrs }).await;
    node.connected_to(peer).await;
}

#[tokio::test]
async fn a_peer_that_is_reached_nowhere_is_reported_once() {
    let other = Node::start(221, QUIC, vec![]).await;
    let mut node = Node::start(222, QUIC, vec![]).await;
    let peer = stranger();
    let (_held, dead_end) = dead_end();
    let addrs = vec![bare(&other.addr), dead_end];
    node.order(Command::Reach { peer, addrs }).await;
    let (failed, addr, _) = node.dial_failed().await;
    assert_eq!((failed, addr), (Some(peer), None));
    node.order(Command::Reach { peer, addrs: vec![] }).await;
    let (_, _, cause) = node.dial_failed().await;
    assert!(
        cause.contains("no address"),
        "the next failure is of the next order: {cause}"
    );
}

/// Sixteen dials are as many as a node has under way at once.
#[tokio::test]
async fn a_peer_with_sixteen_dead_addresses_does_not_keep_others_from_being_dialled() {
    let server = Node::start(231, QUIC, vec![]).await;
    let mut node = Node::start(232, QUIC, vec![]).await;
    // It accepts connections and says nothing.
    let silent = TcpListener::bind("0.0.0.0:0").unwrap();
    let port = silent.local_addr().unwrap().port();
    for last in 1..=16 {
        let addr: Multiaddr = format!("/ip4/127.0.0.{last}/tcp/{port}").parse().unwrap();
        let addr = addr.with_p2p(id(&stranger())).unwrap();
        node.order(Command::Dial { addr }).await;
    }
    let addr = server.addr.clone();
    node.order(Command::Dial { addr }).await;
    let connected = node
        .wait(|event| match event {
            Event::Connected { peer, .. } => Some(Ok(peer)),
            Event::DialFailed { cause, .. } => Some(Err(cause)),
            _ => None,
        })
        .await;
    assert_eq!(connected, Ok(server.key()));
}

#[tokio::test]
async fn a_full_node_lets_newcomers_in_to_hand_them_on() {
    let mut config = config(241, QUIC, vec![]);
    config.limits.connections_max = 1;
    let mut full = Node::start_with(config).await;
    let mut first = Node::start(242, QUIC, vec![full.addr.clone()]).await;
    first.connected_to(full.key()).await;

    let mut newcomer = Node::start(243, QUIC, vec![full.addr.clone()]).await;
    newcomer.connected_to(full.key()).await;
    // There is time for a request, by which the newcomer learns of others.
    let (peer, request, data) = (full.key(), 1, b"whom else?".to_vec());
    newcomer.order(Command::Request { peer, request, data }).await;
    let inbound = full
        .wait(|event| match event {
            Event::Request { inbound, .. } => Some(inbound),
            _ => None,
        })
        .await;
    let data = b"others".to_vec();
    full.order(Command::Respond { inbound, data }).await;
    assert_eq!(newcomer.response_to(1).await, Ok(b"others".to_vec()));
    full.order(Command::Disconnect { peer: newcomer.key() }).await;
    newcomer.disconnected_from(full.key()).await;
}
