//! Tests of `blobs`: a node that wants a release of somebody else, as time goes by.

mod formats;
mod helping;
mod interruptions;
mod restrictions;
mod sharing;

use fieldmark_fl::seal;
use fieldmark_ledger::store::MemoryStore;
use fieldmark_protocol::address::{NodeAddress, NodeCertificate, Roles};
use fieldmark_protocol::machine::Store as _;
use fieldmark_protocol::wire::{rpc_request, rpc_response};
use fieldmark_protocol::{Kind, SecretKey, wire};
use prost::Message as _;

use super::*;
use crate::compute::{FetchJob, Job, JobResult};
use crate::driver::Driver;
use crate::io::{Command, Input, JobId, Output, RegistryCommand};
use crate::kernel::context::{Keys, Policy};
use crate::testing::Signer;
use crate::{NodeCore, NodeOptions};

/// A node that knows a release of Ada's, and what it asked for and was not answered.
struct Node {
    driver: Driver<MemoryStore>,
    release: RecordId,
    now: u64,
    /// Fetches, each with its best provider.
    jobs: Vec<(JobId, PublicKey, Vec<String>)>,
    /// All providers that each fetch began with, and those that were added.
    providers: BTreeMap<JobId, Vec<PublicKey>>,
    added: Vec<(JobId, PublicKey)>,
    /// The blob of each fetch, and how it is fetched.
    routes: BTreeMap<JobId, (ContentHash, Route)>,
    dialled: Vec<PublicKey>,
    cancelled: Vec<JobId>,
    asked: Vec<(u64, PublicKey)>,
    /// Who was asked to fetch it.
    helpers: Vec<(u64, PublicKey)>,
    /// What peers were answered.
    answers: Vec<rpc_response::Body>,
    replies: Vec<(CommandId, Result<Reply, CommandError>)>,
}

fn key(seed: u8) -> SecretKey {
    SecretKey::from_seed(&[seed; 32])
}

/// Ada's node, certified for nothing.
fn adas() -> PublicKey {
    key(11).public()
}

/// A node whose address is known, and that has nothing to do with Ada.
const STRANGER: u8 = 50;

fn announce(store: &mut MemoryStore, seed: u8, blobs: &str) {
    let address = NodeAddress::sign(&key(seed), vec!["/memory/1".into()], Some(blobs.into()), 5);
    let mut batch = Batch::new();
    batch.put(
        Column::Addresses,
        key(seed).public().to_vec(),
        address.to_wire().encode_to_vec(),
    );
    store.commit(&batch).unwrap();
}

fn core() -> NodeCore {
    let (hpke, hpke_public) = seal::keypair(&[3; 32]);
    NodeCore::new(NodeOptions {
        keys: Keys {
            identity: key(1),
            node: key(2),
            hpke,
            hpke_public,
        },
        name: "reader".into(),
        roles: Roles(0),
        policy: Policy {
            fetch_for_others_bytes_per_day: 9,
            ..Policy::default()
        },
        seed: [9; 32],
    })
}

impl Node {
    fn new(address: Option<&str>) -> Self {
        let mut store = MemoryStore::new();
        let mut ada = Signer::identity(10);
        let hpke = PublicKey::new([7; 32]);
        let certificate = NodeCertificate::new(ada.author, &key(11), hpke, Roles(0));
        ada.say(&mut store, Kind::NodeCertificate, certificate.encode());
        let release = ada.release(&mut store, "1.0.0");
        if let Some(blobs) = address {
            announce(&mut store, 11, blobs);
        }
        announce(&mut store, STRANGER, "192.0.2.9:4601");
        Self::on(store, release)
    }

    fn on(store: MemoryStore, release: RecordId) -> Self {
        let mut node = Self {
            driver: Driver::new(core(), store),
            release,
            now: 1_000_000,
            jobs: Vec::new(),
            providers: BTreeMap::new(),
            added: Vec::new(),
            routes: BTreeMap::new(),
            dialled: Vec::new(),
            cancelled: Vec::new(),
            asked: Vec::new(),
            helpers: Vec::new(),
            answers: Vec::new(),
            replies: Vec::new(),
        };
        node.step(Input::Start);
        node
    }

    fn step(&mut self, input: Input) {
        for output in self.driver.step([(self.now, input)]).unwrap() {
            match output {
                Output::Compute { job, work } => {
                    if let Job::Fetch(FetchJob {
                        providers,
                        blob,
                        route,
                        ..
                    }) = *work
                    {
                        self.routes.insert(job, (blob, route));
                        self.jobs
                            .push((job, providers[0].node, providers[0].addresses.clone()));
                        self.providers
                            .insert(job, providers.iter().map(|provider| provider.node).collect());
                    }
                }
                Output::Providers { job, providers } => {
                    self.added
                        .extend(providers.iter().map(|provider| (job, provider.node)));
                }
                Output::Reach { peer, .. } => self.dialled.push(peer),
                Output::Cancel { job } => self.cancelled.push(job),
                Output::Reply { id, result } => self.replies.push((id, result)),
                Output::Respond { data, .. } => {
                    self.answers.push(crate::kernel::rpc::response(&data).unwrap())
                }
                Output::Send { peer, request, data } => match crate::kernel::rpc::request(&data) {
                    Ok(rpc_request::Body::Holds(question)) if question.wanted => {
                        self.helpers.push((request, peer));
                    }
                    Ok(rpc_request::Body::Holds(_)) => self.asked.push((request, peer)),
                    Ok(rpc_request::Body::Digest(_)) => {
                        let buckets = rpc_response::Body::Buckets(wire::Buckets::default());
                        self.answer(request, buckets);
                    }
                    _ => {}
                },
                _ => {}
            }
        }
    }

    fn answer(&mut self, request: u64, body: rpc_response::Body) {
        let result = Ok(wire::RpcResponse { body: Some(body) }.encode_to_vec());
        self.step(Input::Response { request, result });
    }

    /// Answers which releases a peer holds, and whether it fetches the others.
    fn holds(&mut self, request: u64, releases: &[RecordId], wanted: bool) {
        let releases = releases.iter().map(|release| release.to_vec()).collect();
        self.answer(
            request,
            rpc_response::Body::Holds(wire::Holds {
                releases,
                wanted,
                ..Default::default()
            }),
        );
    }

    fn command(&mut self, id: CommandId, command: Command) {
        let command = Box::new(command);
        self.step(Input::Command { id, command });
    }

    fn pull(&mut self) {
        let release = self.release;
        self.command(1, Command::Pull { release });
    }

    fn done(&mut self, job: JobId, result: Result<(), String>) {
        let result = JobResult::Fetched(result.map_err(|cause| {
            FetchFailure {
                has_moved: false,
                causes: self.providers[&job]
                    .iter()
                    .map(|node| (*node, cause.clone()))
                    .collect(),
            }
        }));
        self.step(Input::Done { job, result });
    }

    /// Lets time pass; every fetch fails at once.
    fn fail_for(&mut self, ms: u64) {
        let end = self.now + ms;
        while self.now < end && self.replies.is_empty() {
            while let Some((job, ..)) = self.jobs.pop() {
                self.done(job, Err("connection refused".into()));
            }
            self.now += 100;
            self.step(Input::Timer);
        }
    }

    fn describe(&self) -> String {
        let [(1, Err(error))] = &self.replies[..] else {
            panic!("{:?}", self.replies)
        };
        assert_eq!(error.code, "unreachable");
        error.message.clone()
    }
}

#[test]
fn a_release_is_fetched_from_its_authors_node_without_the_role_of_a_provider() {
    let mut node = Node::new(Some("192.0.2.7:4601"));
    node.pull();
    let (job, provider, addresses) = node.jobs.pop().unwrap();
    assert_eq!((provider, addresses), (adas(), vec!["192.0.2.7:4601".to_owned()]));
    node.now += 60_000;
    node.step(Input::Timer);
    assert!(node.replies.is_empty(), "a long transfer is no failure");
    node.done(job, Ok(()));
    assert_eq!(node.replies, [(1, Ok(Reply::Pulled { bytes: 5 }))]);
    assert!(is_complete(node.driver.store(), &node.release).unwrap());
}

#[test]
fn who_waits_in_vain_is_told_soon_what_was_tried_and_the_download_goes_on() {
    let mut node = Node::new(Some("192.0.2.7:4601"));
    let begin = node.now;
    node.pull();
    node.fail_for(60_000);
    let told = node.describe();
    for part in [
        &adas().short(),
        "of its author",
        "192.0.2.7:4601: connection refused",
        "keeps retrying",
    ] {
        assert!(told.contains(part), "{told}");
    }
    assert!(
        (PATIENCE_MS_MIN..10_000).contains(&(node.now - begin)),
        "{}",
        node.now - begin
    );
    node.replies.clear();
    node.fail_for(60_000);
    assert!(node.replies.is_empty());
    let mut later = 0;
    while node.jobs.is_empty() && later < 2 * RETRY_MS_MAX {
        later += 1_000;
        node.now += 1_000;
        node.step(Input::Timer);
    }
    let (job, ..) = node.jobs.pop().unwrap();
    node.done(job, Ok(()));
    assert!(is_complete(node.driver.store(), &node.release).unwrap());
}

#[test]
fn without_anybody_to_ask_the_answer_comes_after_twenty_seconds() {
    let mut node = Node::new(None);
    let begin = node.now;
    node.pull();
    node.fail_for(60_000);
    assert!(
        node.describe()
            .contains("none of its author's nodes is reachable")
    );
    assert_eq!(node.now - begin, PATIENCE_MS);
}

#[test]
fn a_connected_peer_that_holds_a_release_gives_it_over_the_connection() {
    let mut node = Node::new(None);
    node.pull();
    let peer = key(40).public();
    node.step(Input::Connected { peer });
    node.now += 2_000;
    node.step(Input::Timer);
    assert_eq!(
        node.asked.iter().map(|(_, peer)| *peer).collect::<Vec<_>>(),
        [peer]
    );
    let releases = vec![node.release.to_vec(), vec![1; 32], vec![2]];
    let (request, _) = node.asked.pop().unwrap();
    node.answer(
        request,
        rpc_response::Body::Holds(wire::Holds {
            releases,
            ..Default::default()
        }),
    );
    let (_, provider, addresses) = node.jobs.pop().unwrap();
    assert_eq!((provider, addresses), (peer, Vec::new()));
}

#[test]
fn a_download_that_its_user_ends_is_ended_everywhere() {
    let mut node = Node::new(Some("192.0.2.7:4601"));
    node.pull();
    let (job, ..) = node.jobs.pop().unwrap();
    let release = node.release;
    node.command(2, Command::Registry(RegistryCommand::CancelPull { release }));
    assert_eq!(node.cancelled, [job]);
    assert!(matches!(&node.replies[0], (1, Err(error)) if error.code == "cancelled"));
    assert_eq!(node.replies[1], (2, Ok(Reply::PullCancelled)));
    node.done(job, Ok(()));
    node.now += RARE_MS;
    node.step(Input::Timer);
    assert!(node.jobs.is_empty() && !is_complete(node.driver.store(), &release).unwrap());
    assert!(
        node.driver
            .store()
            .scan_all(Column::Downloads, &[])
            .unwrap()
            .is_empty()
    );
}

#[test]
fn holders_are_those_who_say_so_in_time() {
    let mut node = Node::new(None);
    let peers: Vec<PublicKey> = (40..43).map(|seed| key(seed).public()).collect();
    peers
        .iter()
        .for_each(|peer| node.step(Input::Connected { peer: *peer }));
    let release = node.release;
    node.command(5, Command::Registry(RegistryCommand::Holders { release }));
    assert_eq!(node.asked.len(), 3);
    let (holder, (request, _)) = (node.asked[0].1, node.asked[0]);
    let releases = vec![release.to_vec()];
    node.answer(
        request,
        rpc_response::Body::Holds(wire::Holds {
            releases,
            ..Default::default()
        }),
    );
    let request = node.asked[1].0;
    node.answer(request, rpc_response::Body::Holds(wire::Holds::default()));
    assert!(node.replies.is_empty());
    node.now += ANSWERS_MS;
    node.step(Input::Timer);
    assert_eq!(node.replies, [(5, Ok(Reply::Holders(vec![holder])))]);
}

#[test]
fn a_node_tells_which_releases_it_has_whole() {
    let mut node = Node::new(Some("192.0.2.7:4601"));
    node.pull();
    let ask = |node: &mut Node| {
        let releases = vec![node.release.to_vec(); 2 * RELEASES_MAX];
        let body = Some(rpc_request::Body::Holds(wire::Holds {
            releases,
            ..Default::default()
        }));
        let data = wire::RpcRequest { body }.encode_to_vec();
        let (peer, inbound) = (key(40).public(), 3);
        node.step(Input::Request { peer, inbound, data });
        match node.answers.pop() {
            Some(rpc_response::Body::Holds(holds)) => holds.releases.len(),
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(ask(&mut node), 0);
    let (job, ..) = node.jobs.pop().unwrap();
    node.done(job, Ok(()));
    assert_eq!(ask(&mut node), RELEASES_MAX);
}

#[test]
fn long_causes_are_cut_after_a_word() {
    assert_eq!(clipped("connection refused", 18), "connection refused");
    assert_eq!(clipped("connection refused", 17), "connection...");
    assert_eq!(clipped("connection", 7), "conn...");
}
