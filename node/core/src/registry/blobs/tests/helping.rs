//! Tests of pulls that reach nobody who has the release: who is asked again, who is asked to fetch it first, and what such
//! a node does for others.

use super::*;
use crate::io::RegistryCommand;
use crate::registry::inventory;

const HOUR_MS: u64 = 3_600_000;

impl Node {
    /// Connects peers that the whole world can dial.
    pub(super) fn with_open_peers(mut self, seeds: &[u8]) -> Self {
        for seed in seeds {
            let peer = key(*seed).public();
            self.step(Input::Connected { peer });
            self.step(Input::Open { peer });
        }
        self
    }

    /// Lets time pass; every fetch fails at once, and whoever is asked to help answers so.
    fn helped_for(&mut self, ms: u64, answer: &rpc_response::Body) {
        let end = self.now + ms;
        while self.now < end && self.replies.is_empty() {
            self.fail_for(100);
            while let Some((request, _)) = self.helpers.pop() {
                self.answer(request, answer.clone());
            }
        }
    }

    /// What this node answers a peer that wants the release.
    pub(super) fn wanted(&mut self) -> Result<wire::Holds, String> {
        let releases = vec![self.release.to_vec()];
        let question = wire::Holds {
            releases,
            wanted: true,
            ..Default::default()
        };
        let body = Some(rpc_request::Body::Holds(question));
        let data = wire::RpcRequest { body }.encode_to_vec();
        let (peer, inbound) = (key(40).public(), 3);
        self.step(Input::Request { peer, inbound, data });
        match self.answers.pop() {
            Some(rpc_response::Body::Holds(holds)) => Ok(holds),
            Some(rpc_response::Body::Refusal(refusal)) => Err(refusal.detail),
            other => panic!("{other:?}"),
        }
    }

    fn is_lent(&self) -> bool {
        inventory::is_lent(self.driver.store(), &self.release).unwrap()
    }

    /// The same node after it was killed.
    pub(super) fn killed(self) -> Self {
        let mut after = Self {
            driver: Driver::new(core(), self.driver.into_store()),
            ..Self::new(None)
        };
        (after.release, after.now) = (self.release, self.now);
        after.step(Input::Start);
        after
    }
}

#[test]
fn a_pull_asks_connected_peers_again_while_the_author_is_tried() {
    let mut node = Node::new(Some("192.0.2.7:4601")).with_open_peers(&[40]);
    let (peer, release) = (key(40).public(), node.release);
    node.pull();
    let (hanging, ..) = node.jobs.pop().unwrap();
    let (request, _) = node.asked.pop().unwrap();
    node.holds(request, &[], false);
    node.now += 1_000;
    node.command(2, Command::Pull { release });
    let (request, asked) = node.asked.pop().unwrap();
    assert_eq!(asked, peer);
    node.holds(request, &[release], false);
    node.done(hanging, Err("no answer".into()));
    let (job, provider, _) = node.jobs.pop().unwrap();
    assert_eq!(provider, peer, "it goes before an author that is not connected");
    node.done(job, Ok(()));
    assert_eq!(node.replies.len(), 2);
}

#[test]
fn a_pull_that_reaches_nobody_waits_while_another_node_fetches_the_release() {
    let mut node = Node::new(Some("192.0.2.7:4601")).with_open_peers(&[40]);
    let release = node.release;
    node.pull();
    let fetching = rpc_response::Body::Holds(wire::Holds {
        releases: Vec::new(),
        wanted: true,
        ..Default::default()
    });
    node.helped_for(HOUR_MS, &fetching);
    assert!(node.replies.is_empty());
    while node.helpers.is_empty() {
        node.fail_for(100);
    }
    let (request, peer) = node.helpers.pop().unwrap();
    node.holds(request, &[release], false);
    let (job, provider, _) = node.jobs.pop().unwrap();
    assert_eq!(provider, peer);
    node.done(job, Ok(()));
    assert_eq!(node.replies, [(1, Ok(Reply::Pulled { bytes: 5 }))]);
}

#[test]
fn a_pull_in_vain_says_why_no_other_node_helps_and_asks_two() {
    let mut node = Node::new(Some("192.0.2.7:4601")).with_open_peers(&[40, 41, 42]);
    node.pull();
    let refusal = rpc_response::Body::Refusal(wire::Refusal {
        code: 1,
        detail: "it has\nno room".into(),
    });
    node.helped_for(60_000, &refusal);
    let told = node.describe();
    assert_eq!(
        told.matches("asked to fetch it for this node: it hasno room")
            .count(),
        2,
        "{told}"
    );
    assert!(told.contains("192.0.2.7:4601"), "{told}");
}

#[test]
fn released_nodes_do_not_know_the_question_and_others_are_asked() {
    let mut node = Node::new(None).with_open_peers(&[40, 41, 42, 43]);
    node.pull();
    let mut asked = BTreeSet::new();
    for _ in 0..60 {
        node.fail_for(100);
        while let Some((request, peer)) = node.helpers.pop() {
            asked.insert(peer);
            node.holds(request, &[], false);
        }
    }
    assert_eq!(asked.len(), 4);
    node.fail_for(60_000);
    assert!(
        node.describe()
            .ends_with("reports having it; the node keeps retrying")
    );
}

#[test]
fn where_the_helping_node_is_gone_the_next_one_is_asked() {
    let mut node = Node::new(None).with_open_peers(&[40, 41]);
    node.pull();
    let mut asked = Vec::new();
    while asked.len() < 2 {
        node.fail_for(100);
        if let Some((request, peer)) = node.helpers.pop() {
            node.holds(request, &[], true);
            node.step(Input::Disconnected { peer });
            asked.push(peer);
        }
    }
    assert_ne!(asked.first(), asked.last());
    node.fail_for(120_000);
    assert!(
        node.describe().contains("stopped responding"),
        "{}",
        node.describe()
    );
}

#[test]
fn a_release_that_others_want_is_fetched_and_lent() {
    let mut node = Node::new(Some("192.0.2.7:4601"));
    assert!(node.wanted().unwrap().wanted && node.is_lent());
    let mut node = node.killed();
    let (job, provider, _) = node.jobs.pop().unwrap();
    assert_eq!(provider, adas());
    node.now += HOUR_MS / 60;
    assert!(node.wanted().unwrap().wanted, "a long transfer goes on");
    node.done(job, Ok(()));
    assert_eq!(node.wanted().unwrap().releases, [node.release.to_vec()]);
    assert!(node.is_lent());
    let (release, store) = (node.release, node.driver.store());
    let view = catalogue::release(store, &release).unwrap().unwrap();
    assert!(!fieldmark_ledger::names::is_held(store, &view).unwrap());
    // The day's bytes are used up, also after a restart.
    node.command(3, Command::Registry(RegistryCommand::Lost { release }));
    assert!(node.wanted().unwrap_err().contains("per day for other nodes"));
    node.now += 24 * HOUR_MS;
    assert!(node.wanted().unwrap().wanted);
}

#[test]
fn what_is_fetched_for_others_ends_when_nobody_asks_for_it_or_nobody_has_it() {
    let mut node = Node::new(Some("192.0.2.7:4601")).with_open_peers(&[40]);
    node.wanted().unwrap();
    let (job, ..) = node.jobs.pop().unwrap();
    node.now += 3 * HOUR_MS / 60;
    node.step(Input::Timer);
    assert_eq!(node.cancelled, [job]);
    node.wanted().unwrap();
    assert!(node.helpers.is_empty());
    let refused = (0..12).find_map(|_| {
        node.fail_for(5_000);
        node.wanted().err()
    });
    assert!(refused.unwrap().contains("cannot reach any node that has"));
    assert!(node.helpers.is_empty(), "two nodes must not wait for each other");
    assert!(node.jobs.is_empty());
}

#[test]
fn a_users_pull_takes_over_what_was_begun_for_others() {
    let mut node = Node::new(Some("192.0.2.7:4601"));
    node.wanted().unwrap();
    node.pull();
    assert!(!node.is_lent());
    let (job, ..) = node.jobs.pop().unwrap();
    node.now += HOUR_MS;
    node.step(Input::Timer);
    node.done(job, Ok(()));
    assert_eq!(node.replies, [(1, Ok(Reply::Pulled { bytes: 5 }))]);
    assert!(!node.is_lent());
}
