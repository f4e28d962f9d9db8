//! A laptop is lost, its identity goes on elsewhere, and everybody sees one author.

use std::collections::VecDeque;

use fieldmark_fl::seal;
use fieldmark_ledger::store::MemoryStore;
use fieldmark_ledger::{addresses, identity, log};
use fieldmark_protocol::SecretKey;
use fieldmark_protocol::address::Roles;
use fieldmark_protocol::machine::{Column, Store as _};

use super::*;
use crate::driver::Driver;
use crate::io::{Command, CommandError, InboundId, Input, Output, RegistryCommand, Reply, RequestId};
use crate::kernel::context::{Keys, Policy};
use crate::kernel::own_log::{MARK, REVOKED, WAITING, put_back};
use crate::testing::release;
use crate::{NodeCore, NodeOptions};

/// Seeds of identities and node keys.
const ADA: u8 = 1;
const BOB: u8 = 2;
const LAPTOP: u8 = 11;
const DESKTOP: u8 = 12;
const SERVER: u8 = 13;

fn key(seed: u8) -> SecretKey {
    SecretKey::from_seed(&[seed; 32])
}

/// Nodes that are all connected with each other.
#[derive(Default)]
struct Room {
    nodes: BTreeMap<PublicKey, Driver<MemoryStore>>,
    queue: VecDeque<(PublicKey, Input)>,
    /// Who asked, and under which number.
    asked: BTreeMap<InboundId, (PublicKey, RequestId)>,
    replies: Vec<Result<Reply, CommandError>>,
    now: u64,
}

impl Room {
    fn enter(&mut self, identity: u8, node: u8, store: MemoryStore) -> PublicKey {
        let (hpke, hpke_public) = seal::keypair(&[node; 32]);
        let options = NodeOptions {
            keys: Keys {
                identity: key(identity),
                node: key(node),
                hpke,
                hpke_public,
            },
            name: format!("identity {identity}"),
            roles: Roles(Roles::PROVIDER),
            policy: Policy::default(),
            seed: [node; 32],
        };
        let entering = key(node).public();
        let others: Vec<PublicKey> = self.nodes.keys().copied().collect();
        self.nodes
            .insert(entering, Driver::new(NodeCore::new(options), store));
        self.queue.push_back((entering, Input::Start));
        for other in others {
            self.queue.push_back((other, Input::Connected { peer: entering }));
            self.queue.push_back((entering, Input::Connected { peer: other }));
        }
        let listening = Input::Listening {
            multiaddrs: vec![format!("/ip4/203.0.113.{node}/udp/4600/quic-v1")],
            blobs: None,
        };
        self.queue.push_back((entering, listening));
        self.settle();
        entering
    }

    fn leave(&mut self, node: &PublicKey) -> MemoryStore {
        let left = self.nodes.remove(node).unwrap();
        for other in self.nodes.keys() {
            self.queue
                .push_back((*other, Input::Disconnected { peer: *node }));
        }
        self.settle();
        left.into_store()
    }

    /// Lets time pass.
    fn wait(&mut self, ms: u64) {
        let end = self.now + ms;
        while self.now < end {
            self.now += 250;
            let nodes = self.nodes.keys();
            self.queue.extend(nodes.map(|node| (*node, Input::Timer)));
            self.settle();
        }
    }

    fn ask(&mut self, node: &PublicKey, command: Command) -> Result<Reply, CommandError> {
        let input = Input::Command {
            id: 0,
            command: Box::new(command),
        };
        self.queue.push_back((*node, input));
        self.settle();
        self.replies.pop().unwrap()
    }

    fn publish(&mut self, node: &PublicKey, version: &str) -> Result<Reply, CommandError> {
        self.ask(
            node,
            Command::Registry(RegistryCommand::Publish(release(version))),
        )
    }

    fn settle(&mut self) {
        while let Some((node, input)) = self.queue.pop_front() {
            let Some(driver) = self.nodes.get_mut(&node) else {
                continue;
            };
            for output in driver.step([(self.now, input)]).unwrap() {
                self.carry(node, output);
            }
        }
    }

    fn carry(&mut self, from: PublicKey, output: Output) {
        match output {
            Output::Send { peer, request, data } => {
                let inbound = u64::try_from(self.asked.len()).unwrap();
                self.asked.insert(inbound, (from, request));
                let input = Input::Request {
                    peer: from,
                    inbound,
                    data,
                };
                self.queue.push_back((peer, input));
            }
            Output::Respond { inbound, data } => {
                let (asker, request) = self.asked[&inbound];
                let result = Ok(data);
                self.queue.push_back((asker, Input::Response { request, result }));
            }
            Output::Broadcast { topic, data } => {
                for other in self.nodes.keys().filter(|other| **other != from) {
                    let input = Input::Gossip {
                        message: *blake3::hash(&data).as_bytes(),
                        topic,
                        from,
                        data: data.clone(),
                    };
                    self.queue.push_back((*other, input));
                }
            }
            Output::Reply { result, .. } => self.replies.push(result),
            _ => {}
        }
    }

    fn store(&self, node: &PublicKey) -> &MemoryStore {
        self.nodes[node].store()
    }
}

/// A store with the mark in it.
fn put_back_with(records: u64, mut store: MemoryStore) -> MemoryStore {
    let mut writes = Batch::new();
    put_back(&mut writes, records);
    store.commit(&writes).unwrap();
    store
}

/// Ada published from her laptop, which is gone now; Bob's server is up. Returns also what the laptop's disk holds.
fn after_the_loss() -> (Room, PublicKey, MemoryStore) {
    let mut room = Room {
        now: 1_000,
        ..Room::default()
    };
    let server = room.enter(BOB, SERVER, MemoryStore::new());
    let laptop = room.enter(ADA, LAPTOP, MemoryStore::new());
    room.publish(&laptop, "1.0.0").unwrap();
    room.wait(5_000);
    assert_eq!(length(room.store(&server), &key(ADA).public()).unwrap(), 3);
    let disk = room.leave(&laptop);
    (room, server, disk)
}

fn fork_seen_by(room: &Room, node: &PublicKey) -> Option<u64> {
    log::fork(room.store(node), &key(ADA).public()).unwrap()
}

#[test]
fn a_restored_identity_goes_on_where_it_was_and_the_lost_node_is_out() {
    let (mut room, server, disk) = after_the_loss();
    let ada = key(ADA).public();
    let desktop = room.enter(ADA, DESKTOP, put_back_with(0, MemoryStore::new()));
    let early = room.publish(&desktop, "2.0.0").unwrap_err();
    assert_eq!((early.code, early.message.as_str()), ("refused", WAITING));
    room.wait(SETTLE_MS + 2_000);
    assert_eq!(awaited(room.store(&desktop)).unwrap(), None);
    room.publish(&desktop, "2.0.0").unwrap();
    let lost = key(LAPTOP).public();
    let revoke = Command::Revoke {
        node_key: lost,
        records: None,
        reason: "lost".into(),
    };
    room.ask(&desktop, revoke.clone()).unwrap();
    room.wait(5_000);

    let held = room.store(&server);
    // Profile, certificate and release of the laptop; certificate, release and revocation of the desktop.
    assert_eq!(length(held, &ada).unwrap(), 6);
    assert_eq!(fork_seen_by(&room, &server), None);
    let nodes = identity::nodes_of(held, &ada).unwrap();
    let nodes: Vec<PublicKey> = nodes.iter().map(|node| node.certificate.node_key).collect();
    assert_eq!(nodes, [desktop]);
    assert!(
        addresses::of(held, &desktop).unwrap().is_some(),
        "others find the new node"
    );
    assert_eq!(room.ask(&desktop, revoke).unwrap_err().code, "conflict");

    // The laptop is found, and its node started as if nothing had happened.
    let found = room.enter(ADA, LAPTOP, disk);
    room.wait(5_000);
    assert_eq!(room.publish(&found, "3.0.0").unwrap_err().message, REVOKED);
    let disk = room.leave(&found);
    let again = room.enter(ADA, LAPTOP, disk);
    room.wait(5_000);
    assert_eq!(length(room.store(&again), &ada).unwrap(), 6);
    assert_eq!(fork_seen_by(&room, &server), None);
}

/// What the mark is for.
#[test]
fn without_the_mark_the_log_forks() {
    let (mut room, server, _) = after_the_loss();
    room.enter(ADA, DESKTOP, MemoryStore::new());
    room.wait(5_000);
    assert_eq!(fork_seen_by(&room, &server), Some(0));
}

#[test]
fn an_old_copy_of_the_folder_learns_what_came_after_it() {
    let (mut room, server, copy) = after_the_loss();
    let now = room.enter(ADA, LAPTOP, copy.clone());
    room.publish(&now, "2.0.0").unwrap();
    room.wait(5_000);
    room.leave(&now);
    let back = room.enter(ADA, LAPTOP, put_back_with(3, copy));
    room.wait(SETTLE_MS + 2_000);
    room.publish(&back, "3.0.0").unwrap();
    room.wait(5_000);
    assert_eq!(length(room.store(&server), &key(ADA).public()).unwrap(), 5);
    assert_eq!(fork_seen_by(&room, &server), None);
}

#[test]
fn nothing_is_signed_while_less_is_known_than_the_backup_knew() {
    let (mut room, _, _) = after_the_loss();
    for least in [0, 4] {
        let mut alone = Room::default();
        let node = alone.enter(ADA, DESKTOP, put_back_with(least, MemoryStore::new()));
        alone.enter(BOB, SERVER, MemoryStore::new());
        alone.wait(PATIENCE_MS + SETTLE_MS);
        assert!(
            alone.publish(&node, "2.0.0").is_err(),
            "nobody knows the identity"
        );
    }
    let desktop = room.enter(ADA, DESKTOP, put_back_with(4, MemoryStore::new()));
    room.wait(PATIENCE_MS + SETTLE_MS);
    assert_eq!(length(room.store(&desktop), &key(ADA).public()).unwrap(), 3);
    assert!(room.publish(&desktop, "2.0.0").is_err());
    // Its owner knows better: nobody has a fourth.
    let mut store = room.leave(&desktop);
    let mut writes = Batch::new();
    nothing_missing(&mut writes);
    store.commit(&writes).unwrap();
    let desktop = room.enter(ADA, DESKTOP, store);
    room.publish(&desktop, "2.0.0").unwrap();
}

#[test]
fn only_nodes_of_the_identity_are_revoked_and_never_the_one_that_asks() {
    let (mut room, server, _) = after_the_loss();
    let mut revoke = |node_key: PublicKey, records| {
        let reason = String::new();
        let command = Command::Revoke {
            node_key,
            records,
            reason,
        };
        room.ask(&server, command).map(|_| ()).map_err(|error| error.code)
    };
    assert_eq!(revoke(server, None), Err("refused"));
    assert_eq!(revoke(key(LAPTOP).public(), None), Err("not-found"));
    assert_eq!(revoke(PublicKey::new([9; 32]), Some(0)), Err("not-found"));
}

#[test]
fn a_mark_that_cannot_be_read_is_one_all_the_same() {
    let mut store = MemoryStore::new();
    let mut writes = Batch::new();
    writes.put(Column::Meta, MARK, *b"?");
    store.commit(&writes).unwrap();
    assert_eq!(awaited(&store).unwrap(), Some(0));
}
