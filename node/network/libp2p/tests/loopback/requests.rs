//! Requests and responses: their ends, good and bad.

use std::time::Duration;

use fieldmark_libp2p::{Command, Event, PublishFailure, RequestFailure, Topic};
use fieldmark_protocol::report::UPLOAD_BYTES_MAX;

use crate::node::{Node, PATIENCE, QUIC, TCP, config, stranger};

#[tokio::test]
async fn a_request_gets_its_response_over_either_transport() {
    for listen in [QUIC, TCP] {
        let mut server = Node::start(11, listen, vec![]).await;
        let mut client = Node::start(12, listen, vec![server.addr.clone()]).await;
        client.connected_to(server.key()).await;
        client
            .order(Command::Request {
                peer: server.key(),
                request: 5,
                data: vec![9; 1 << 20],
            })
            .await;
        let (peer, inbound, data) = server
            .wait(|event| match event {
                Event::Request { peer, inbound, data } => Some((peer, inbound, data)),
                _ => None,
            })
            .await;
        assert_eq!((peer, data.len()), (client.key(), 1 << 20));
        server
            .order(Command::Respond {
                inbound,
                data: vec![7; 2 << 20],
            })
            .await;
        assert_eq!(client.response_to(5).await, Ok(vec![7; 2 << 20]));

        client
            .order(Command::Request {
                peer: server.key(),
                request: 6,
                data: vec![],
            })
            .await;
        let inbound = server
            .wait(|event| match event {
                Event::Request { inbound, .. } => Some(inbound),
                _ => None,
            })
            .await;
        server.order(Command::Refuse { inbound }).await;
        assert_eq!(client.response_to(6).await, Err(RequestFailure::Refused));
    }
}

#[tokio::test]
async fn the_largest_report_is_uploaded_while_a_request_is_open() {
    // The request stays open for as long as the upload takes.
    let start = |seed, bootstrap| {
        let mut config = config(seed, QUIC, bootstrap);
        config.limits.request_timeout = PATIENCE * 2;
        Node::start_with(config)
    };
    let mut leader = start(13, vec![]).await;
    let mut company = start(14, vec![leader.addr.clone()]).await;
    let peer = leader.key();
    company.connected_to(peer).await;
    let upload = |request, bytes| Command::Upload {
        peer,
        request,
        data: vec![9; bytes],
    };
    let received = |event: Event| match event {
        Event::Request { inbound, data, .. } => Some((inbound, data.len())),
        _ => None,
    };
    // Each protocol numbers its requests from 1, so these two have the same id in libp2p.
    let (request, data) = (1, vec![1]);
    company.order(Command::Request { peer, request, data }).await;
    let (first, _) = leader.wait(received).await;
    company.order(upload(2, UPLOAD_BYTES_MAX)).await;
    let (second, bytes) = leader.wait(received).await;
    assert_eq!(bytes, UPLOAD_BYTES_MAX);
    for (inbound, request) in [(second, 2_u8), (first, 1)] {
        let data = vec![request];
        leader.order(Command::Respond { inbound, data }).await;
        assert_eq!(company.response_to(request.into()).await, Ok(vec![request]));
    }
    company.order(upload(3, UPLOAD_BYTES_MAX + 1)).await;
    let failure = company.response_to(3).await.unwrap_err();
    assert!(matches!(failure, RequestFailure::TooLarge { .. }), "{failure:?}");
}

#[tokio::test]
async fn requests_that_cannot_be_sent_fail_at_once_and_by_name() {
    let mut a = Node::start(21, QUIC, vec![]).await;
    a.order(Command::Request {
        peer: stranger(),
        request: 1,
        data: vec![],
    })
    .await;
    assert_eq!(a.response_to(1).await, Err(RequestFailure::NotConnected));
    a.order(Command::Request {
        peer: stranger(),
        request: 2,
        data: vec![0; (4 << 20) + 1],
    })
    .await;
    let too_large = RequestFailure::TooLarge {
        bytes: (4 << 20) + 1,
        bytes_max: 4 << 20,
    };
    assert_eq!(a.response_to(2).await, Err(too_large));
    a.order(Command::Publish {
        topic: Topic::Fraud,
        data: vec![0; 5000],
    })
    .await;
    let failure = a
        .wait(|event| match event {
            Event::PublishFailed { failure, .. } => Some(failure),
            _ => None,
        })
        .await;
    assert_eq!(
        failure,
        PublishFailure::TooLarge {
            bytes: 5000,
            bytes_max: 4096
        }
    );
}

#[tokio::test]
async fn a_peer_that_sends_more_than_the_bound_gets_no_answer() {
    let server = Node::start(31, QUIC, vec![]).await;
    let mut config = config(32, QUIC, vec![server.addr.clone()]);
    config.limits.rpc_bytes_max = 16 << 20;
    let mut oversender = Node::start_with(config).await;
    oversender.connected_to(server.key()).await;
    oversender
        .order(Command::Request {
            peer: server.key(),
            request: 1,
            data: vec![0; 8 << 20],
        })
        .await;
    let failure = oversender.response_to(1).await.unwrap_err();
    assert!(
        matches!(failure, RequestFailure::Stream | RequestFailure::ConnectionClosed),
        "{failure:?}"
    );
}

#[tokio::test]
async fn a_request_without_an_answer_times_out() {
    let mut server = Node::start(41, QUIC, vec![]).await;
    let mut config = config(42, QUIC, vec![server.addr.clone()]);
    config.limits.request_timeout = Duration::from_millis(500);
    let mut client = Node::start_with(config).await;
    client.connected_to(server.key()).await;
    client
        .order(Command::Request {
            peer: server.key(),
            request: 1,
            data: vec![1],
        })
        .await;
    server
        .wait(|event| matches!(event, Event::Request { .. }).then_some(()))
        .await;
    assert_eq!(client.response_to(1).await, Err(RequestFailure::Timeout));
}
