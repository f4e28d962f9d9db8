//! When a node doubts its clock, and when it stops.

use fieldmark_protocol::wire;
use prost::Message as _;

use super::*;
use crate::io::{Input, Output};
use crate::lone_node::{Node, committee};

const DAY_MS: u64 = 86_400_000;
const STRANGER: PublicKey = PublicKey::new([77; 32]);

/// A node that trusts both aggregators, with its latest doubt.
struct Watched {
    node: Node,
    doubt: Option<String>,
}

impl Watched {
    fn new() -> Self {
        let mut node = Node::keeping(0, 0);
        node.options.policy.guards = true;
        node.options.policy.trust.aggregators = committee().iter().map(|seat| seat.identity).collect();
        let mut watched = Self { node, doubt: None };
        assert!(!watched.restart_at(100 * DAY_MS));
        watched
    }

    /// Returns whether the clock is in doubt afterwards, as the other steps do.
    fn step(&mut self, input: Input) -> bool {
        for output in self.node.driver.step([(self.node.now, input)]).unwrap() {
            if let Output::Clock { doubt, .. } = output {
                self.doubt = doubt;
            }
        }
        self.doubt.is_some()
    }

    fn restart_at(&mut self, now: u64) -> bool {
        let core = crate::NodeCore::new(self.node.options.clone());
        self.node.driver = crate::driver::Driver::new(core, self.node.store().clone());
        self.node.now = now;
        self.doubt = None;
        self.step(Input::Start)
    }

    fn jump(&mut self, by_ms: i64) -> bool {
        self.node.now = self.node.now.saturating_add_signed(by_ms);
        self.step(Input::ClockStepped { by_ms })
    }

    fn wait(&mut self, ms: u64) -> bool {
        for _ in 0..ms / 5_000 {
            self.node.now += 5_000;
            self.step(Input::Timer);
        }
        self.doubt.is_some()
    }

    fn hear(&mut self, peer: PublicKey, behind_ms: u64) -> bool {
        self.step(Input::Connected { peer });
        let digest = wire::Digest {
            hash: Vec::new(),
            now_ms: self.node.now - behind_ms,
        };
        let data = wire::RpcRequest {
            body: Some(wire::rpc_request::Body::Digest(digest)),
        }
        .encode_to_vec();
        self.step(Input::Request {
            peer,
            inbound: 1,
            data,
        })
    }

    fn confirmed_ms(&self) -> u64 {
        SEEN.get(self.node.store(), &[]).unwrap().unwrap().confirmed_ms
    }
}

#[test]
fn a_jump_is_doubted_until_it_is_undone_or_a_trusted_aggregator_confirms_it() {
    for by_ms in [7_200_000, -7_200_000] {
        let mut node = Watched::new();
        assert!(!node.jump(by_ms / 1_000));
        assert!(node.jump(by_ms));
        assert!(!node.jump(-by_ms));
        assert!(node.jump(by_ms));
        assert!(node.hear(STRANGER, 0));
        assert!(!node.hear(committee()[0].node_key, 0));
    }
}

#[test]
fn only_a_majority_of_trusted_aggregators_stops_a_node() {
    let mut node = Watched::new();
    assert!(!node.hear(STRANGER, DAY_MS));
    assert!(node.hear(committee()[0].node_key, DAY_MS));
    assert!(node.wait(2 * PATIENCE_MS));
    assert_eq!(node.confirmed_ms(), 99 * DAY_MS);
    assert!(!node.hear(committee()[1].node_key, 0));
}

#[test]
fn a_node_that_was_off_for_a_month_goes_on_with_or_without_peers() {
    let mut node = Watched::new();
    assert!(node.restart_at(130 * DAY_MS));
    assert!(!node.hear(committee()[0].node_key, 0));
    assert!(node.restart_at(160 * DAY_MS));
    assert!(node.wait(PATIENCE_MS / 2));
    assert!(!node.wait(PATIENCE_MS / 2));
}

#[test]
fn a_restart_does_not_confirm_a_wrong_clock_but_a_much_later_run_does() {
    let mut node = Watched::new();
    assert!(node.restart_at(140 * DAY_MS));
    assert!(node.restart_at(140 * DAY_MS + 1_000));
    assert_eq!(node.confirmed_ms(), 100 * DAY_MS);
    assert!(!node.restart_at(100 * DAY_MS + 2_000));
    assert!(node.restart_at(101 * DAY_MS) && node.restart_at(102 * DAY_MS));
    assert_eq!(node.confirmed_ms(), 101 * DAY_MS);
}
