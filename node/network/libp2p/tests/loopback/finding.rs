//! How nodes learn of each other: Kademlia, and what each says about itself.

use fieldmark_libp2p::{Command, Event, Multiaddr};

use crate::node::{Node, Plain, QUIC, TCP, bare, config, stranger};

/// Three nodes: the second has dialled the first, the last knows the second alone.
async fn line(seed: u8) -> [Node; 3] {
    let first = Node::start(seed, QUIC, vec![]).await;
    let mut hub = Node::start(seed + 1, QUIC, vec![first.addr.clone()]).await;
    hub.connected_to(first.key()).await;
    let last = Node::start(seed + 2, TCP, vec![hub.addr.clone()]).await;
    [first, hub, last]
}

#[tokio::test]
async fn nodes_find_each_other_through_a_third_and_go_on_without_it() {
    let [mut first, hub, mut last] = line(161).await;
    last.connected_to(first.key()).await;
    let hub_key = hub.key();
    drop(hub);
    last.disconnected_from(hub_key).await;

    let (peer, request, data) = (first.key(), 1, vec![]);
    last.order(Command::Request { peer, request, data }).await;
    let inbound = first
        .wait(|event| match event {
            Event::Request { inbound, .. } => Some(inbound),
            _ => None,
        })
        .await;
    let data = b"still here".to_vec();
    first.order(Command::Respond { inbound, data }).await;
    assert_eq!(last.response_to(1).await, Ok(b"still here".to_vec()));
}

#[tokio::test]
async fn a_peer_that_another_knows_is_found() {
    let [first, _hub, mut last] = line(165).await;
    last.connected_to(first.key()).await;
    last.order(Command::Disconnect { peer: first.key() }).await;
    last.disconnected_from(first.key()).await;
    last.order(Command::Find { peer: first.key() }).await;
    last.connected_to(first.key()).await;
}

#[tokio::test]
async fn a_peer_that_nobody_knows_is_reported_once_as_not_found() {
    let mut node = Node::start(171, QUIC, vec![]).await;
    for _ in 0..2 {
        node.order(Command::Find { peer: stranger() }).await;
        let (peer, addr, cause) = node.dial_failed().await;
        assert_eq!((peer, addr), (Some(stranger()), None));
        assert!(cause.contains("knows its address"), "{cause}");
    }
}

#[tokio::test]
async fn a_node_tells_the_addresses_that_it_is_to_announce() {
    let mut config = config(181, QUIC, vec![]);
    let announced: Multiaddr = "/dns4/node.example/udp/4600/quic-v1".parse().unwrap();
    config.announce = vec![announced.clone()];
    let node = Node::start_with(config).await;
    let info = Plain::new().describe(&node.addr).await;
    assert!(info.listen_addrs.contains(&announced), "{info:?}");
    assert!(info.listen_addrs.contains(&bare(&node.addr)));
}

#[tokio::test]
async fn a_node_answers_kademlia_once_another_has_reached_it() {
    let kad = "/fieldmark/test/v1/kad";
    let node = Node::start(191, QUIC, vec![]).await;
    let info = Plain::new().describe(&node.addr).await;
    assert!(info.protocols.iter().any(|name| name.as_ref() == kad), "{info:?}");

    // It dials others, but nobody reaches it.
    let mut plain = Plain::new();
    let addr = plain.listen().await;
    let _client = Node::start(192, QUIC, vec![addr]).await;
    let info = plain.described().await;
    assert!(
        !info.protocols.iter().any(|name| name.as_ref() == kad),
        "{info:?}"
    );
}
