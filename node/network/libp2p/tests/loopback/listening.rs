//! Listening: IPv4 and IPv6 side by side, and ports that are taken.

use std::net::{SocketAddr, TcpListener, UdpSocket};

use fieldmark_libp2p::{Event, Multiaddr, NetError};

use crate::node::{Node, QUIC, TCP, bare, config};

/// A port that is free on all addresses of both families; `None` on a machine without IPv6.
fn free_port() -> Option<u16> {
    if UdpSocket::bind("[::1]:0").is_err() {
        fieldmark_skip::skip("this machine has no IPv6");
        return None;
    }
    let is_free = |port: u16| {
        let addr = SocketAddr::from(([0; 16], port));
        TcpListener::bind(addr).is_ok() && UdpSocket::bind(addr).is_ok()
    };
    let taken = || UdpSocket::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    std::iter::repeat_with(|| taken().port()).find(|port| is_free(*port))
}

#[tokio::test]
async fn ipv4_and_ipv6_share_the_number_of_a_port() {
    for [four, six] in [["127.0.0.1", "::1"], ["0.0.0.0", "::"]] {
        let Some(port) = free_port() else { return };
        let mut config = config(141, QUIC, vec![]);
        config.listen = [
            format!("/ip4/{four}/udp/{port}/quic-v1"),
            format!("/ip6/{six}/udp/{port}/quic-v1"),
            format!("/ip4/{four}/tcp/{port}"),
            format!("/ip6/{six}/tcp/{port}"),
        ]
        .map(|addr| addr.parse().unwrap())
        .to_vec();
        let wanted = [
            format!("/ip4/127.0.0.1/udp/{port}/quic-v1"),
            format!("/ip6/::1/udp/{port}/quic-v1"),
            format!("/ip4/127.0.0.1/tcp/{port}"),
            format!("/ip6/::1/tcp/{port}"),
        ];
        let mut wanted = wanted.map(|addr| addr.parse::<Multiaddr>().unwrap()).to_vec();
        let mut node = Node::start_with(config).await;
        wanted.retain(|addr| *addr != bare(&node.addr));
        while !wanted.is_empty() {
            let addr = node
                .wait(|event| match event {
                    Event::Listening { addr } => Some(addr),
                    _ => None,
                })
                .await;
            wanted.retain(|other| *other != addr);
        }
    }
}

#[tokio::test]
async fn a_port_in_use_is_named_with_the_way_out() {
    for (listen, name) in [(QUIC, "udp"), (TCP, "tcp")] {
        let first = Node::start(81, listen, vec![]).await;
        let taken = bare(&first.addr);
        let everywhere = taken.to_string().replace("127.0.0.1", "0.0.0.0");
        for taken in [taken, everywhere.parse().unwrap()] {
            let error = fieldmark_libp2p::start(config(82, &taken.to_string(), vec![]))
                .await
                .unwrap_err();
            assert!(
                matches!(&error, NetError::AddressInUse { addr } if *addr == taken),
                "{error:?}"
            );
            assert!(error.to_string().contains(name) && error.to_string().contains("another port"));
        }
    }
}

#[tokio::test]
async fn an_address_that_the_machine_cannot_listen_on_is_left_out_where_that_is_allowed() {
    let first = Node::start(151, TCP, vec![]).await;
    let mut config = config(152, QUIC, vec![]);
    let possible: Multiaddr = TCP.parse().unwrap();
    config.listen_if_possible = vec![
        bare(&first.addr),
        "/ip4/192.0.2.99/udp/4600/quic-v1".parse().unwrap(),
        possible.clone(),
        "/ip4/127.0.0.1/sctp/4600".parse().unwrap(),
    ];
    let node = Node::start_with(config).await;
    assert_eq!(node.handle.listens, [QUIC.parse().unwrap(), possible]);
}
