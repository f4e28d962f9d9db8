//! Tests of pulls whose connection ends: a relay circuit at its limit, a proxy that restarts, a quota that is used up.

use super::*;

/// A node that is fetching from Ada's, which is reachable only through the relay 40.
fn pulling_through_a_relay() -> Node {
    let before = Node::new(None);
    let mut store = before.driver.into_store();
    let relayed = vec!["/ip4/192.0.2.1/tcp/1/p2p/12D3/p2p-circuit".into()];
    let address = NodeAddress::sign(&key(11), relayed, None, 5).to_wire();
    let mut batch = Batch::new();
    batch.put(Column::Addresses, adas().to_vec(), address.encode_to_vec());
    store.commit(&batch).unwrap();
    let mut node = Node::on(store, before.release).with_open_peers(&[40]);
    node.step(Input::Connected { peer: adas() });
    node.pull();
    node
}

#[test]
fn every_circuit_that_ends_is_replaced_at_once() {
    let mut node = pulling_through_a_relay();
    for _ in 0..50 {
        node.now += 500;
        node.dialled.clear();
        node.step(Input::Disconnected { peer: adas() });
        assert!(node.dialled.contains(&adas()));
        node.step(Input::Connected { peer: adas() });
    }
}

#[test]
fn a_pull_survives_a_minute_without_peers() {
    let mut node = pulling_through_a_relay();
    for peer in [key(40).public(), adas()] {
        node.step(Input::Disconnected { peer });
    }
    node.fail_for(65_000);
    node.now += 1_000;
    node.step(Input::Connected { peer: adas() });
    node.step(Input::Timer);
    let (job, ..) = node.jobs.pop().unwrap();
    node.done(job, Ok(()));
    assert_eq!(node.replies, [(1, Ok(Reply::Pulled { bytes: 5 }))]);
}

#[test]
fn the_quota_is_named_only_while_the_relay_is_connected() {
    for (lost, is_named) in [(vec![adas()], true), (vec![adas(), key(40).public()], false)] {
        let mut node = pulling_through_a_relay();
        for peer in lost {
            node.step(Input::Disconnected { peer });
        }
        node.fail_for(INTERRUPTED_MS + 2_000);
        assert_eq!(node.describe().contains("`relay_bytes_per_day`"), is_named);
    }
}
