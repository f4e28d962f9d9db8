//! Nodes that compare what they hold, over a network without faults: a day without news, more logs than fit into a
//! message, and a peer that is too old.

#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "helpers of tests fail by panicking"
)]

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use fieldmark_fl::seal;
use fieldmark_ledger::catalogue;
use fieldmark_ledger::frontier::{Holdings, RecordIndex};
use fieldmark_ledger::log::{self, Ingest};
use fieldmark_ledger::store::MemoryStore;
use fieldmark_node_core::driver::Driver;
use fieldmark_node_core::io::{Command, Input, NewsCommand, Output, RegistryCommand, Verdict};
use fieldmark_node_core::kernel::connections::Connections;
use fieldmark_node_core::kernel::context::{Keys, Policy};
use fieldmark_node_core::kernel::output::Transition;
use fieldmark_node_core::kernel::rpc::{self, RefusalCode};
use fieldmark_node_core::replication::addresses::AGAIN_MS;
use fieldmark_node_core::replication::sync::{PART_BYTES_MAX, ROUND_MS, ROUND_MS_MAX};
use fieldmark_node_core::subscriptions::Channel;
use fieldmark_node_core::{NodeCore, NodeOptions};
use fieldmark_protocol::address::{NodeAddress, NodeCertificate, Roles};
use fieldmark_protocol::machine::{Batch, Column, Entry, Read, Store, StoreError, Topic};
use fieldmark_protocol::release::Release;
use fieldmark_protocol::wire::announcement::Body as Announced;
use fieldmark_protocol::wire::{rpc_request, rpc_response};
use fieldmark_protocol::{Kind, PublicKey, Record, SecretKey, wire};
use prost::Message;

const NOW: u64 = 1_700_000_000_000;
const HOUR_MS: u64 = 3_600_000;
/// Time that a message takes.
const TRIP_MS: u64 = 40;
/// Time after which a request has failed.
const REQUEST_MS: u64 = 10_000;

fn key(what: &str, number: u64) -> SecretKey {
    SecretKey::from_seed(blake3::hash(format!("{what} {number}").as_bytes()).as_bytes())
}

/// A store that counts what is read of it: keys asked for, and entries of scans.
#[derive(Debug, Clone, Default)]
struct Counted {
    store: MemoryStore,
    reads: Cell<usize>,
}

impl Read for Counted {
    fn get(&self, column: Column, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.reads.set(self.reads.get() + 1);
        self.store.get(column, key)
    }

    fn scan(
        &self,
        column: Column,
        prefix: &[u8],
        from: &[u8],
        limit: usize,
    ) -> Result<Vec<Entry>, StoreError> {
        let found = self.store.scan(column, prefix, from, limit)?;
        self.reads.set(self.reads.get() + 1 + found.len());
        Ok(found)
    }
}

impl Store for Counted {
    fn commit(&mut self, batch: &Batch) -> Result<(), StoreError> {
        self.store.commit(batch)
    }
}

/// Puts an identity with its node and, if it has one, that node's address into a store.
fn introduce(store: &mut MemoryStore, number: u64, issued_at_ms: Option<u64>) {
    let (identity, node) = (key("identity", number), key("node", number));
    let hpke = PublicKey::new([7; 32]);
    let certificate = NodeCertificate::new(identity.public(), &node, hpke, Roles(0));
    let kind = Kind::NodeCertificate;
    let record = Record::sign(
        &identity,
        identity.public(),
        None,
        kind,
        certificate.encode(),
        NOW,
    );
    let Ingest::Stored(mut batch) = log::ingest(store, &record).unwrap() else {
        panic!("a first record is stored")
    };
    if let Some(issued_at_ms) = issued_at_ms {
        let places = (0..5)
            .map(|n| format!("/ip4/192.0.2.{n}/udp/4600/quic-v1"))
            .collect();
        let address = NodeAddress::sign(&node, places, Some("192.0.2.1:4601".into()), issued_at_ms);
        let bytes = address.to_wire().encode_to_vec();
        batch.put(Column::Addresses, node.public().to_vec(), bytes);
    }
    store.commit(&batch).unwrap();
}

struct Node {
    driver: Driver<Counted>,
    key: PublicKey,
    timer: u64,
    /// By how many milliseconds its clock is ahead.
    ahead: i64,
    /// Bytes that its line carries in a millisecond, shared by all that it waits for.
    line: u64,
    /// Requests that are not answered.
    waiting: u64,
    /// How far it takes its clock to be ahead.
    clock: Option<i64>,
    /// Whether it is too old for digests.
    is_outdated: bool,
    log: Vec<Transition>,
    seen: BTreeSet<[u8; 32]>,
    /// Bytes of requests and responses that it sent.
    sent: u64,
    holdings: Holdings,
}

struct Net {
    nodes: Vec<Node>,
    now: u64,
    queue: BTreeMap<(u64, u64), (usize, Input)>,
    next: u64,
    /// Kinds of requests by who asked whom.
    asked: BTreeMap<(usize, usize, &'static str), u64>,
    largest: usize,
    /// Bytes of gossip, each message counted once.
    gossiped: u64,
}

fn kind(data: &[u8]) -> &'static str {
    use rpc_request::Body;
    match rpc::request(data).unwrap() {
        Body::Digest(_) => "digest",
        Body::Part(_) => "part",
        Body::Holds(_) => "holds",
        _ => "other",
    }
}

fn refusal() -> Vec<u8> {
    let refusal = wire::Refusal {
        code: RefusalCode::Rejected.number(),
        detail: String::new(),
    };
    let body = Some(rpc_response::Body::Refusal(refusal));
    wire::RpcResponse { body }.encode_to_vec()
}

impl Net {
    fn new(stores: Vec<MemoryStore>) -> Self {
        let mut net = Self {
            nodes: Vec::new(),
            now: NOW,
            queue: BTreeMap::new(),
            next: 0,
            asked: BTreeMap::new(),
            largest: 0,
            gossiped: 0,
        };
        for (number, store) in (0..).zip(stores) {
            let (hpke, hpke_public) = seal::keypair(&[3; 32]);
            let keys = Keys {
                identity: key("own", number),
                node: key("own node", number),
                hpke,
                hpke_public,
            };
            let node = keys.node.public();
            let core = NodeCore::new(NodeOptions {
                keys,
                name: format!("node {number}"),
                roles: Roles(0),
                policy: Policy::default(),
                seed: *blake3::hash(&number.to_be_bytes()).as_bytes(),
            });
            // Nobody answers at the addresses of the others in its store.
            let core = core.with_connections(Connections {
                wanted: 0,
                ..Connections::default()
            });
            let reads = Cell::default();
            net.nodes.push(Node {
                driver: Driver::new(core, Counted { store, reads }),
                key: node,
                timer: u64::MAX,
                ahead: 0,
                line: u64::MAX,
                waiting: 0,
                clock: None,
                is_outdated: false,
                log: Vec::new(),
                seen: BTreeSet::new(),
                sent: 0,
                holdings: Holdings::default(),
            });
        }
        for at in 0..net.nodes.len() {
            net.plan(0, at, Input::Start);
            let reached = ["udp/4600/quic-v1", "tcp/4600"];
            let multiaddrs = reached
                .map(|port| format!("/ip4/198.51.100.{at}/{port}"))
                .to_vec();
            let blobs = Some(format!("198.51.100.{at}:4601"));
            net.plan(0, at, Input::Listening { multiaddrs, blobs });
        }
        net
    }

    fn plan(&mut self, after: u64, at: usize, input: Input) {
        self.next += 1;
        self.queue.insert((self.now + after, self.next), (at, input));
    }

    fn command(&mut self, at: usize, command: Command) {
        let command = Box::new(command);
        self.plan(1, at, Input::Command { id: 1, command });
    }

    fn connect_all(&mut self) {
        for one in 0..self.nodes.len() {
            for other in (0..self.nodes.len()).filter(|other| *other != one) {
                let peer = self.nodes[other].key;
                self.plan(1, one, Input::Connected { peer });
            }
        }
    }

    fn run(&mut self, ms: u64) {
        let end = self.now + ms;
        loop {
            let timed = (0..self.nodes.len()).min_by_key(|at| self.nodes[*at].timer);
            let timed = timed.map(|at| (self.nodes[at].timer, at)).unwrap();
            let planned = self.queue.first_key_value().map_or(u64::MAX, |((at, _), _)| *at);
            if planned.min(timed.0) > end {
                self.now = end;
                return;
            }
            let (at, input) = if planned <= timed.0 {
                self.now = planned;
                self.queue.pop_first().unwrap().1
            } else {
                self.now = timed.0;
                self.nodes[timed.1].timer = u64::MAX;
                (timed.1, Input::Timer)
            };
            let node = &mut self.nodes[at];
            node.waiting -= u64::from(matches!(input, Input::Response { .. }));
            let clock = self.now.saturating_add_signed(node.ahead);
            for output in node.driver.step([(clock, input)]).unwrap() {
                self.output(at, output);
            }
        }
    }

    fn output(&mut self, at: usize, output: Output) {
        match output {
            Output::Timer { at_ms } => {
                self.nodes[at].timer = at_ms.saturating_add_signed(-self.nodes[at].ahead);
            }
            Output::Clock { ahead_ms, .. } => self.nodes[at].clock = ahead_ms,
            Output::Transition(line) => self.nodes[at].log.push(line),
            Output::Holdings(holdings) => self.nodes[at].holdings = holdings,
            Output::Send { peer, request, data } => {
                let to = self.nodes.iter().position(|node| node.key == peer).unwrap();
                self.count(at, &data);
                self.nodes[at].waiting += 1;
                *self.asked.entry((at, to, kind(&data))).or_default() += 1;
                let is_old = self.nodes[to].is_outdated || self.nodes[at].is_outdated;
                if is_old && matches!(kind(&data), "digest" | "part" | "holds") {
                    let result = Ok(refusal());
                    self.plan(2 * TRIP_MS, at, Input::Response { request, result });
                    return;
                }
                let (peer, inbound) = (self.nodes[at].key, (at as u64) << 32 | request);
                self.plan(TRIP_MS, to, Input::Request { peer, inbound, data });
            }
            Output::Respond { inbound, data } => {
                self.count(at, &data);
                let (to, request) = ((inbound >> 32) as usize, inbound & 0xffff_ffff);
                let node = &self.nodes[to];
                let takes = TRIP_MS + data.len() as u64 * node.waiting / node.line;
                let result = (takes < REQUEST_MS).then_some(data);
                let result = result.ok_or_else(|| "no answer in time".to_owned());
                self.plan(takes.min(REQUEST_MS), to, Input::Response { request, result });
            }
            Output::Broadcast { topic, data } => {
                self.gossiped += data.len() as u64;
                self.gossip(at, topic, &data);
            }
            Output::Verdict { verdict, .. } => assert_ne!(verdict, Verdict::Reject),
            _ => {}
        }
    }

    fn count(&mut self, at: usize, data: &[u8]) {
        self.nodes[at].sent += data.len() as u64;
        self.largest = self.largest.max(data.len());
    }

    fn gossip(&mut self, at: usize, topic: Topic, data: &[u8]) {
        let message = *blake3::hash(data).as_bytes();
        self.nodes[at].seen.insert(message);
        for to in 0..self.nodes.len() {
            if self.nodes[to].seen.insert(message) {
                let (from, data) = (self.nodes[at].key, data.to_vec());
                let input = Input::Gossip {
                    message,
                    topic,
                    from,
                    data,
                };
                self.plan(TRIP_MS, to, input);
            }
        }
    }

    /// One node alone hears of something.
    fn tell(&mut self, at: usize, topic: Topic, body: Announced) {
        let data = wire::Announcement { body: Some(body) }.encode_to_vec();
        let (message, from) = (*blake3::hash(&data).as_bytes(), PublicKey::new([5; 32]));
        let input = Input::Gossip {
            message,
            topic,
            from,
            data,
        };
        self.plan(0, at, input);
    }

    fn asked(&self, at: usize, what: &str) -> u64 {
        let of = self
            .asked
            .iter()
            .filter(|((from, _, kind), _)| *from == at && *kind == what);
        of.map(|(_, count)| count).sum()
    }

    /// The digest of what lies in a node's store.
    fn digest(&self, at: usize) -> [u8; 32] {
        let node = &self.nodes[at];
        let mut held = RecordIndex::load(&node.driver.store().store, &node.key).unwrap();
        assert_eq!(held.holdings(), node.holdings);
        held.digest()
    }
}

/// A day of a node with 20 peers in a network of 1,000 logs and as many nodes, where nobody does anything.
#[test]
#[ignore = "slow: many runs or records"]
fn an_idle_node_moves_less_than_two_megabytes_a_day() {
    let mut store = MemoryStore::new();
    (0..979).for_each(|number| introduce(&mut store, number, Some(NOW - HOUR_MS)));
    let mut net = Net::new(vec![store; 21]);
    net.connect_all();
    net.run(HOUR_MS);
    assert_eq!(net.nodes[0].holdings.logs, 1_000);
    assert!((1..21).all(|at| net.digest(at) == net.digest(0)));
    let before = (net.nodes[0].sent, net.asked(0, "digest"), net.gossiped);
    let hours = 6;
    net.run(hours * HOUR_MS);
    let compared = net.asked(0, "digest") - before.1;
    assert!(
        compared <= hours * HOUR_MS / ROUND_MS_MAX + 10,
        "{compared} comparisons"
    );
    // What its peers send it is as much as it sends.
    let exchanged = 2 * (net.nodes[0].sent - before.0) * 24 / hours;
    assert_eq!(net.gossiped, before.2, "nobody repeats what others know");
    // Addresses are announced again after days; a node gets a message 6.3 times and sends it as often.
    let own = net.nodes[0].key;
    let address = net.nodes[0].driver.store().get(Column::Addresses, own.as_bytes());
    let announcement = address.unwrap().unwrap().len() as u64;
    let gossiped = 2 * announcement * 1_000 * 63 / 10 * 24 * HOUR_MS / AGAIN_MS;
    println!("{exchanged} bytes exchanged, {gossiped} gossiped a day, {announcement} for each address");
    assert!((150..450).contains(&announcement));
    assert!(exchanged < 1_000_000 && exchanged + gossiped < 2_000_000);
}

#[test]
#[ignore = "slow: many runs or records"]
fn any_number_of_logs_and_addresses_is_exchanged_in_messages_of_bounded_size() {
    let (mut many, mut few) = (MemoryStore::new(), MemoryStore::new());
    (0..12_000).for_each(|number| introduce(&mut many, number, (number < 4_000).then_some(NOW - number)));
    (12_000..12_100).for_each(|number| introduce(&mut few, number, Some(NOW)));
    let mut net = Net::new(vec![many, few]);
    net.connect_all();
    net.run(10 * 60_000);
    assert_eq!(net.nodes[1].holdings.logs, 12_102);
    assert_eq!(net.digest(0), net.digest(1));
    assert!(
        net.largest < 2 * PART_BYTES_MAX,
        "{} bytes in one message",
        net.largest
    );
    let parts = net.asked(0, "part") + net.asked(1, "part");
    assert!((8..60).contains(&parts), "{parts} parts");
}

/// Ten logs of more than a megabyte each, over a line of 1 Mbit/s.
#[test]
fn long_logs_come_over_a_slow_line() {
    let mut store = MemoryStore::new();
    for author in (0..10).map(|number| key("identity", number)) {
        let mut last = None;
        for _ in 0..40 {
            let record = Record::sign(
                &author,
                author.public(),
                last,
                Kind::Release,
                vec![7; 30_000],
                NOW - HOUR_MS,
            );
            let Ingest::Stored(batch) = log::ingest(&store, &record).unwrap() else {
                panic!("the next record of a log is stored")
            };
            store.commit(&batch).unwrap();
            last = log::last(&store, &author.public()).unwrap();
        }
    }
    let mut net = Net::new(vec![store, MemoryStore::new()]);
    net.nodes[1].line = 125;
    net.connect_all();
    net.run(3 * 60_000);
    assert_eq!(net.digest(0), net.digest(1));
}

/// A day of a node whose clock is two hours ahead.
#[test]
fn a_wrong_clock_is_found_by_those_of_the_peers() {
    let mut net = Net::new(vec![MemoryStore::new(); 5]);
    let hours = 2 * 3_600_000;
    net.nodes[0].ahead = hours;
    net.connect_all();
    net.run(60_000);
    let is_about = |net: &Net, at: usize, ahead: i64| {
        let found = net.nodes[at].clock.expect("peers told their time");
        assert!((found - ahead).abs() < 100, "node {at} is {found} ms ahead");
    };
    is_about(&net, 0, hours);
    (1..5).for_each(|at| is_about(&net, at, 0));
    // Its owner sets it right.
    net.nodes[0].ahead = 0;
    net.nodes[0].timer = net.now;
    net.run(1_000);
    assert_ne!(net.nodes[0].clock.map(|ahead| ahead / 1_000), Some(hours / 1_000));
    net.run(2 * ROUND_MS_MAX);
    is_about(&net, 0, 0);
}

#[test]
fn a_new_record_costs_the_same_reads_however_much_is_held() {
    let reads = |logs: u64| {
        let mut store = MemoryStore::new();
        (0..logs).for_each(|number| introduce(&mut store, number, Some(NOW)));
        let mut net = Net::new(vec![store.clone()]);
        net.run(HOUR_MS / 2);
        let before = net.nodes[0].driver.store().reads.get();
        let author = key("identity", 1);
        let last = log::last(&store, &author.public()).unwrap();
        let profile = wire::Profile {
            name: "one".into(),
            ..wire::Profile::default()
        };
        let payload = profile.encode_to_vec();
        let record = Record::sign(&author, author.public(), last, Kind::Profile, payload, net.now);
        net.tell(0, Topic::Releases, Announced::Record(record.to_wire()));
        net.run(1);
        assert_eq!(net.nodes[0].holdings.records, logs + 1 + 2);
        net.nodes[0].driver.store().reads.get() - before
    };
    let few = reads(10);
    assert!(few < 60, "{few} reads");
    assert_eq!(reads(2_000), few);
}

/// Every node announces its address, and none of them is news of a model.
#[test]
fn a_new_address_costs_the_same_reads_whatever_is_subscribed_to() {
    let reads = |subscribes: bool| {
        let mut store = MemoryStore::new();
        (0..10).for_each(|number| introduce(&mut store, number, Some(NOW)));
        let mut net = Net::new(vec![store]);
        net.command(0, Command::Registry(RegistryCommand::Publish(Release::example())));
        net.run(1_000);
        let release = catalogue::all(net.nodes[0].driver.store()).unwrap()[0].id;
        if subscribes {
            let subscribe = Command::News(NewsCommand::Subscribe {
                release,
                channel: Channel::Reader,
                history: true,
                include_unvetted: false,
            });
            net.command(0, subscribe);
        }
        net.run(HOUR_MS / 2);
        let before = net.nodes[0].driver.store().reads.get();
        let moved = NodeAddress::sign(
            &key("node", 1),
            vec!["/ip4/192.0.2.9/tcp/4600".into()],
            None,
            net.now,
        );
        net.tell(0, Topic::Heads, Announced::Address(moved.to_wire()));
        net.run(1);
        net.nodes[0].driver.store().reads.get() - before
    };
    assert_eq!(reads(true), reads(false));
}

#[test]
fn a_peer_that_is_too_old_is_logged_once_with_what_to_upgrade() {
    let mut net = Net::new(vec![MemoryStore::new(); 2]);
    net.nodes[1].is_outdated = true;
    net.connect_all();
    net.run(60_000);
    assert!(net.asked(0, "digest") > 1);
    let lines = Vec::from_iter(net.nodes[0].log.iter().filter(|line| line.state == "outdated"));
    assert_eq!(lines.len(), 1, "{lines:?}");
    assert_eq!(lines[0].id, net.nodes[1].key.to_string());
    assert!(lines[0].detail.contains("upgrade"), "{lines:?}");
}

#[test]
fn what_gossip_lost_is_found_soon_after_something_was_new() {
    let mut net = Net::new(vec![MemoryStore::new(); 3]);
    net.connect_all();
    net.run(HOUR_MS);
    let (before, author) = (net.digest(0), key("identity", 1));
    let record = Record::sign(
        &author,
        author.public(),
        None,
        Kind::Release,
        Vec::new(),
        net.now - HOUR_MS,
    );
    net.tell(0, Topic::Releases, Announced::Record(record.to_wire()));
    net.run(10 * ROUND_MS);
    assert!((0..3).all(|at| net.digest(at) == net.digest(0) && net.digest(at) != before));
}
