//! Parts of blobs over the connection that a node opened which nobody can dial.

use std::time::Duration;

use fieldmark_libp2p::{
    BLOB_ANSWER_BYTES_MAX, BLOB_REQUEST_BYTES_MAX, Command, Event, NetConfig, NodeKey, RequestFailure,
};
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::node::{Node, PATIENCE, Plain, QUIC, TCP, stranger};

type Answered = oneshot::Receiver<Result<Vec<u8>, RequestFailure>>;

async fn ask(node: &Node, peer: NodeKey, data: Vec<u8>) -> Answered {
    let (answer, answered) = oneshot::channel();
    node.order(Command::AskBlobs { peer, data, answer }).await;
    answered
}

async fn end(answered: Answered) -> Result<Vec<u8>, RequestFailure> {
    timeout(PATIENCE, answered).await.unwrap().unwrap()
}

/// The next request for a part of a blob: who asks, its number and its data.
async fn asked(node: &mut Node) -> (NodeKey, u64, Vec<u8>) {
    node.wait(|event| match event {
        Event::BlobsAsked { peer, inbound, data } => Some((peer, inbound, data)),
        _ => None,
    })
    .await
}

#[tokio::test]
async fn whoever_was_dialled_can_ask_the_node_that_listens_nowhere() {
    for listen in [QUIC, TCP] {
        let mut company = Node::start(101, listen, vec![]).await;
        let mut config = NetConfig::new([102; 32], "test");
        config.bootstrap = vec![company.addr.clone()];
        let (handle, events) = fieldmark_libp2p::start(config).await.unwrap();
        let addr = company.addr.clone();
        let mut laptop = Node { handle, events, addr };
        company.connected_to(laptop.key()).await;

        let request = vec![3; BLOB_REQUEST_BYTES_MAX];
        let answered = ask(&company, laptop.key(), request.clone()).await;
        let (peer, inbound, data) = asked(&mut laptop).await;
        assert_eq!((peer, data), (company.key(), request));
        let data = vec![5; BLOB_ANSWER_BYTES_MAX];
        let answer = data.clone();
        laptop.order(Command::Respond { inbound, data }).await;
        assert!(end(answered).await == Ok(answer), "the answer comes whole");

        let answered = ask(&company, laptop.key(), vec![1]).await;
        let (_, inbound, _) = asked(&mut laptop).await;
        laptop.order(Command::Refuse { inbound }).await;
        assert_eq!(end(answered).await, Err(RequestFailure::Refused));
    }
}

#[tokio::test]
async fn eight_requests_are_under_way_at_once_and_the_others_follow() {
    let mut server = Node::start(111, QUIC, vec![]).await;
    let mut client = Node::start(112, QUIC, vec![server.addr.clone()]).await;
    client.connected_to(server.key()).await;
    let mut answers = Vec::new();
    for number in 0..20 {
        answers.push(ask(&client, server.key(), vec![number]).await);
    }
    let mut open = Vec::new();
    for received in 1..=20 {
        let (_, inbound, data) = asked(&mut server).await;
        open.push((inbound, data));
        if received == 8 {
            let ninth = timeout(Duration::from_millis(200), asked(&mut server));
            assert!(ninth.await.is_err(), "a ninth request came before any answer");
        }
        if open.len() == 8 || received == 20 {
            let answered = if received == 20 { open.len() } else { 1 };
            for (inbound, data) in open.drain(..answered) {
                server.order(Command::Respond { inbound, data }).await;
            }
        }
    }
    for (number, answered) in (0..20).zip(answers) {
        assert_eq!(end(answered).await, Ok(vec![number]));
    }
}

#[tokio::test]
async fn messages_and_parts_of_blobs_with_equal_numbers_are_kept_apart() {
    let mut server = Node::start(121, QUIC, vec![]).await;
    let mut client = Node::start(122, QUIC, vec![server.addr.clone()]).await;
    client.connected_to(server.key()).await;
    let peer = server.key();
    // Both are the first request of their protocol, on both ends.
    let (request, data) = (1, b"message".to_vec());
    client.order(Command::Request { peer, request, data }).await;
    let answered = ask(&client, peer, b"blob".to_vec()).await;
    for _ in 0..2 {
        let (inbound, data) = server
            .wait(|event| match event {
                Event::Request { inbound, data, .. } | Event::BlobsAsked { inbound, data, .. } => {
                    Some((inbound, data))
                }
                _ => None,
            })
            .await;
        server.order(Command::Respond { inbound, data }).await;
    }
    assert_eq!(client.response_to(1).await, Ok(b"message".to_vec()));
    assert_eq!(end(answered).await, Ok(b"blob".to_vec()));
}

#[tokio::test]
async fn a_request_that_cannot_be_answered_says_why() {
    let mut node = Node::start(131, QUIC, vec![]).await;
    let answered = ask(&node, stranger(), vec![1]).await;
    assert_eq!(end(answered).await, Err(RequestFailure::NotConnected));
    let (bytes, bytes_max) = (BLOB_REQUEST_BYTES_MAX + 1, BLOB_REQUEST_BYTES_MAX);
    let answered = ask(&node, stranger(), vec![1; bytes]).await;
    assert_eq!(
        end(answered).await,
        Err(RequestFailure::TooLarge { bytes, bytes_max })
    );

    let mut old = Plain::new();
    let key = old.key();
    old.describe(&node.addr).await;
    let stays = tokio::spawn(old.stay());
    node.connected_to(key).await;
    let answered = ask(&node, key, vec![1]).await;
    assert_eq!(end(answered).await, Err(RequestFailure::Unsupported));
    stays.abort();
}
