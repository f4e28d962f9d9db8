//! Tests of downloads from several providers, and of how downloaders find each other.

use super::*;

fn peer(seed: u8) -> PublicKey {
    key(seed).public()
}

impl Node {
    /// A node that pulls the release from Ada's node while these peers are connected.
    fn pulling(seeds: &[u8]) -> (Self, JobId) {
        let mut node = Self::new(Some("192.0.2.7:4601"));
        seeds
            .iter()
            .for_each(|seed| node.step(Input::Connected { peer: peer(*seed) }));
        node.pull();
        let (job, ..) = node.jobs.pop().unwrap();
        (node, job)
    }

    fn answer_of(&mut self, seed: u8, answer: wire::Holds) {
        let (request, _) = self.asked.iter().find(|(_, to)| *to == peer(seed)).unwrap();
        self.answer(*request, rpc_response::Body::Holds(answer));
    }

    /// What this node answers a peer that asks for the release, and may say that it downloads it.
    pub(super) fn asked_by(&mut self, seed: u8, is_downloading: bool) -> wire::Holds {
        let question = wire::Holds {
            releases: vec![self.release.to_vec()],
            downloading: is_downloading
                .then(|| self.release.to_vec())
                .into_iter()
                .collect(),
            ..wire::Holds::default()
        };
        let body = Some(rpc_request::Body::Holds(question));
        let data = wire::RpcRequest { body }.encode_to_vec();
        let (peer, inbound) = (peer(seed), 3);
        self.step(Input::Request { peer, inbound, data });
        match self.answers.pop() {
            Some(rpc_response::Body::Holds(answer)) => answer,
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn holders_and_downloaders_join_a_running_fetch_once() {
    let (mut node, job) = Node::pulling(&[40, 41, 42, 43]);
    let ids = vec![node.release.to_vec()];
    node.answer_of(
        40,
        wire::Holds {
            releases: ids.clone(),
            ..wire::Holds::default()
        },
    );
    node.answer_of(
        41,
        wire::Holds {
            downloading: ids.clone(),
            ..wire::Holds::default()
        },
    );
    node.answer_of(42, wire::Holds::default());
    assert_eq!(node.asked_by(42, false).downloading, ids);
    node.asked_by(43, true);
    node.asked_by(43, true);
    assert_eq!(node.added, [40, 41, 43].map(|seed| (job, peer(seed))));
    assert!(node.jobs.is_empty());

    // Only the author had been tried when the fetch ended.
    node.done(job, Err("no answer".into()));
    let (next, best, _) = node.jobs.pop().unwrap();
    assert_eq!((best, node.providers[&next].len()), (peer(40), 3));
}

#[test]
fn a_holder_names_recent_downloaders_to_downloaders_only() {
    let (mut node, job) = Node::pulling(&[]);
    node.done(job, Ok(()));
    assert!(node.asked_by(100, true).downloaders.is_empty());
    assert!(node.asked_by(100, true).downloaders.is_empty());
    assert!(node.asked_by(99, false).downloaders.is_empty());
    assert_eq!(node.asked_by(101, true).downloaders, [peer(100).to_vec()]);
    (102..130).for_each(|seed| drop(node.asked_by(seed, true)));
    let latest: Vec<Vec<u8>> = (114..130).rev().map(|seed| peer(seed).to_vec()).collect();
    assert_eq!(node.asked_by(130, true).downloaders, latest);
    node.now += 3_600_000;
    assert!(node.asked_by(131, true).downloaders.is_empty());
}

#[test]
fn a_named_downloader_is_dialled_if_its_address_is_known_and_asked_within_a_second() {
    let (mut node, _) = Node::pulling(&(100..112).collect::<Vec<_>>());
    node.dialled.clear();
    let answer = wire::Holds {
        releases: vec![node.release.to_vec()],
        downloaders: vec![
            peer(STRANGER).to_vec(),
            peer(51).to_vec(),
            peer(2).to_vec(),
            vec![1],
        ],
        ..wire::Holds::default()
    };
    node.now += 20_000;
    node.answer_of(100, answer);
    node.dialled.retain(|dialled| *dialled != adas());
    assert_eq!(node.dialled, [peer(STRANGER)]);
    node.step(Input::Connected { peer: peer(STRANGER) });
    node.now += 1_000;
    node.step(Input::Timer);
    assert_eq!(node.asked.last().unwrap().1, peer(STRANGER));
}

#[test]
fn fetches_that_fail_after_progress_are_repeated_soon_and_the_user_keeps_waiting() {
    let (mut node, mut job) = Node::pulling(&[]);
    for _ in 0..30 {
        node.now += 3_000;
        let result = JobResult::Fetched(Err(FetchFailure {
            has_moved: true,
            causes: vec![(adas(), "lost".into())],
        }));
        node.step(Input::Done { job, result });
        node.now += RETRY_MS;
        node.step(Input::Timer);
        (job, ..) = node.jobs.pop().unwrap();
    }
    assert!(node.replies.is_empty());
}

#[test]
fn help_is_asked_for_before_the_user_is_told_however_long_a_round_takes() {
    for fetch_ms in [0, 1_700, 2_400, 3_000, 5_500] {
        let (mut node, job) = Node::pulling(&[40]);
        node.step(Input::Open { peer: peer(40) });
        let mut running = Some((job, node.now));
        while node.helpers.is_empty() {
            node.now += 100;
            if let Some((job, _)) = running.take_if(|(_, since)| node.now - *since >= fetch_ms) {
                node.done(job, Err("has only a part".into()));
            }
            node.step(Input::Timer);
            running = running.or(node.jobs.pop().map(|(job, ..)| (job, node.now)));
            assert!(node.replies.is_empty(), "{fetch_ms} ms: {:?}", node.replies);
        }
    }
}
