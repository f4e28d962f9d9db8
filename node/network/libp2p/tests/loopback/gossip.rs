//! Gossip: over a line of nodes, and more of it than fits into one read.

use std::collections::BTreeSet;

use fieldmark_libp2p::{Command, Topic, Verdict};

use crate::node::{Node, QUIC, TCP, config};

#[tokio::test]
async fn gossip_crosses_a_line_of_three_nodes_only_with_a_verdict() {
    let mut b = Node::start(2, QUIC, vec![]).await;
    // Kademlia would close the triangle; with one connection each A and C stay apart.
    let end = |seed, listen, bootstrap| {
        let mut config = config(seed, listen, bootstrap);
        config.limits.connections_max = 1;
        Node::start_with(config)
    };
    let mut a = end(1, QUIC, vec![b.addr.clone()]).await;
    let mut c = end(3, TCP, vec![]).await;
    b.order(Command::Dial { addr: c.addr.clone() }).await;
    a.connected_to(b.key()).await;
    c.connected_to(b.key()).await;
    // C's subscription reaches B before this message, and B passes on only to subscribers.
    c.publish(Topic::Heads, b"ready").await;
    assert_eq!(b.gossip(Verdict::Ignore).await, (b"ready".to_vec(), c.key()));

    a.publish(Topic::Heads, b"ignored").await;
    assert_eq!(b.gossip(Verdict::Ignore).await, (b"ignored".to_vec(), a.key()));
    a.publish(Topic::Heads, b"passed on").await;
    assert_eq!(b.gossip(Verdict::Accept).await, (b"passed on".to_vec(), a.key()));
    assert_eq!(c.gossip(Verdict::Accept).await, (b"passed on".to_vec(), b.key()));
}

/// A receiver that counted both messages against the bound of one would break the stream, and end gossip with the
/// sender after five times.
#[tokio::test]
async fn two_messages_of_the_largest_size_in_a_row_arrive_every_time() {
    for listen in [QUIC, TCP] {
        let mut b = Node::start(5, listen, vec![]).await;
        let mut a = Node::start(4, listen, vec![b.addr.clone()]).await;
        a.publish(Topic::Aggregates, b"first").await;
        b.gossip(Verdict::Accept).await;
        for round in 0..40_u8 {
            let pair = [1, 2].map(|half| {
                let mut data = vec![half; Topic::Aggregates.bytes_max()];
                data[0] = round;
                data
            });
            for data in pair.clone() {
                let topic = Topic::Aggregates;
                a.order(Command::Publish { topic, data }).await;
            }
            let arrived = [
                b.gossip(Verdict::Accept).await.0,
                b.gossip(Verdict::Accept).await.0,
            ];
            assert!(
                BTreeSet::from(arrived) == BTreeSet::from(pair),
                "{listen}, round {round}"
            );
        }
    }
}
