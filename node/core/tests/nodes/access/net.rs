//! A small network whose nodes can be stopped, killed and restored. Every node connects to [`BYSTANDER`] when it starts, and to
//! others only when a state machine dials them.

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_fl::seal;
use fieldmark_ledger::store::MemoryStore;
use fieldmark_node_core::driver::Driver;
use fieldmark_node_core::io::{Command, CommandError, Input, Output, Reply};
use fieldmark_node_core::kernel::connections::Connections;
use fieldmark_node_core::kernel::context::{Keys, Policy};
use fieldmark_node_core::kernel::{own_log, rpc};
use fieldmark_node_core::{NodeCore, NodeOptions};
use fieldmark_protocol::address::Roles;
use fieldmark_protocol::machine::{Batch, Column, Read as _, Store as _};
use fieldmark_protocol::wire::{rpc_request, rpc_response};
use fieldmark_protocol::{PublicKey, SecretKey, wire};
use prost::Message as _;

pub(super) const BYSTANDER: usize = 0;
const TRIP_MS: u64 = 20;
/// Marks a request that a test made up.
const INJECTED: u64 = u64::MAX >> 1;

pub(super) fn key(what: &str, number: usize) -> SecretKey {
    SecretKey::from_seed(blake3::hash(format!("{what} {number}").as_bytes()).as_bytes())
}

pub(super) struct Node {
    driver: Driver<MemoryStore>,
    name: &'static str,
    pub(super) identity: usize,
    pub(super) key: PublicKey,
    is_up: bool,
    /// Whether it can only dial out.
    pub(super) is_behind_router: bool,
    timer: u64,
}

/// Kills a node once, at one of its steps that handle or send access statements.
#[derive(Debug, Clone, Copy)]
pub(super) struct Kill {
    pub(super) node: usize,
    pub(super) step: usize,
    /// Whether the step's writes reach the disk. Its outputs are lost in both cases.
    pub(super) commits: bool,
}

#[derive(Default)]
pub(super) struct Net {
    pub(super) nodes: Vec<Node>,
    pub(super) now: u64,
    pub(super) kill: Option<Kill>,
    /// Sender, recipient and content of every access message.
    pub(super) sent: Vec<(usize, usize, wire::AccessStatements)>,
    pub(super) gossiped: usize,
    links: BTreeSet<(usize, usize)>,
    /// Sender, recipient and input, by time.
    queue: BTreeMap<(u64, usize), (usize, usize, Input)>,
    serial: usize,
    reply: Option<Result<Reply, CommandError>>,
    response: Option<Vec<u8>>,
}

fn driver(at: usize, name: &str, identity: usize, store: MemoryStore) -> Driver<MemoryStore> {
    let (hpke, hpke_public) = seal::keypair(&[3; 32]);
    let keys = Keys {
        identity: key("identity", identity),
        node: key("node", at),
        hpke,
        hpke_public,
    };
    let (name, roles, policy) = (name.to_owned(), Roles(0), Policy::default());
    let seed = *key("seed", at).public().as_bytes();
    let connections = Connections {
        wanted: 0,
        ..Connections::default()
    };
    let core = NodeCore::new(NodeOptions {
        keys,
        name,
        roles,
        policy,
        seed,
    });
    Driver::new(core.with_connections(connections), store)
}

fn statements(data: &[u8]) -> Option<wire::AccessStatements> {
    match rpc::request(data) {
        Ok(rpc_request::Body::Access(statements)) => Some(statements),
        _ => None,
    }
}

fn concerns_access(input: &Input) -> bool {
    match input {
        Input::Command { .. } => true,
        Input::Request { data, .. } => statements(data).is_some(),
        Input::Response { result: Ok(data), .. } => {
            matches!(rpc::response(data), Ok(rpc_response::Body::Access(_)))
        }
        _ => false,
    }
}

impl Net {
    pub(super) fn new(names: &[&'static str]) -> Self {
        let mut net = Self {
            now: 1_700_000_000_000,
            ..Self::default()
        };
        for name in names {
            net.add(name);
        }
        net
    }

    /// Starts a node with a new identity.
    pub(super) fn add(&mut self, name: &'static str) -> usize {
        self.join(name, self.nodes.len(), MemoryStore::new())
    }

    /// The grants that an identity backup holds.
    pub(super) fn backup(&self, at: usize) -> Batch {
        let mut batch = Batch::new();
        for (key, value) in self.store(at).scan_all(Column::Meta, b"access/case/").unwrap() {
            batch.put(Column::Meta, key, value);
        }
        batch
    }

    /// Starts another node of a node's identity from a backup.
    pub(super) fn restore(&mut self, of: usize, mut backup: Batch) -> usize {
        let mut store = MemoryStore::new();
        own_log::put_back(&mut backup, 1);
        store.commit(&backup).unwrap();
        self.join(self.nodes[of].name, self.nodes[of].identity, store)
    }

    fn join(&mut self, name: &'static str, identity: usize, store: MemoryStore) -> usize {
        let at = self.nodes.len();
        self.nodes.push(Node {
            driver: driver(at, name, identity, store),
            name,
            identity,
            key: key("node", at).public(),
            is_up: false,
            is_behind_router: false,
            timer: u64::MAX,
        });
        self.start(at);
        at
    }

    pub(super) fn store(&self, at: usize) -> &MemoryStore {
        self.nodes[at].driver.store()
    }

    pub(super) fn identity(&self, at: usize) -> PublicKey {
        key("identity", self.nodes[at].identity).public()
    }

    pub(super) fn start(&mut self, at: usize) {
        self.nodes[at].is_up = true;
        self.step(at, Input::Start);
        let multiaddrs = vec![format!("/ip4/198.51.100.{at}/tcp/4600")];
        self.step(
            at,
            Input::Listening {
                multiaddrs,
                blobs: None,
            },
        );
        self.connect(at, BYSTANDER);
    }

    pub(super) fn stop(&mut self, at: usize) {
        self.stop_with(at, self.store(at).clone());
    }

    /// Stops a node, and leaves this on its disk.
    pub(super) fn stop_with(&mut self, at: usize, store: MemoryStore) {
        let node = &mut self.nodes[at];
        (node.is_up, node.timer) = (false, u64::MAX);
        node.driver = driver(at, node.name, node.identity, store);
        let peer = node.key;
        self.queue.retain(|_, (from, to, _)| *from != at && *to != at);
        for other in 0..self.nodes.len() {
            if self.links.remove(&(at.min(other), at.max(other))) {
                self.plan(other, other, Input::Disconnected { peer });
            }
        }
    }

    fn connect(&mut self, one: usize, other: usize) {
        if one != other && self.nodes[other].is_up && self.links.insert((one.min(other), one.max(other))) {
            for (from, to) in [(one, other), (other, one)] {
                self.plan(
                    from,
                    to,
                    Input::Connected {
                        peer: self.nodes[from].key,
                    },
                );
            }
        }
    }

    fn plan(&mut self, from: usize, to: usize, input: Input) {
        self.serial += 1;
        self.queue
            .insert((self.now + TRIP_MS, self.serial), (from, to, input));
    }

    /// Runs a command, and again if the node is killed before it replies.
    pub(super) fn command(&mut self, at: usize, command: &Command) -> Result<Reply, CommandError> {
        self.reply = None;
        (0..2)
            .find_map(|_| {
                self.step(
                    at,
                    Input::Command {
                        id: 1,
                        command: Box::new(command.clone()),
                    },
                );
                self.reply.take()
            })
            .unwrap()
    }

    /// Delivers statements in the name of any node, and returns the response.
    pub(super) fn inject(
        &mut self,
        peer: PublicKey,
        to: usize,
        statements: Vec<wire::SignedAccessStatement>,
    ) -> rpc_response::Body {
        let body = Some(rpc_request::Body::Access(wire::AccessStatements { statements }));
        let data = wire::RpcRequest { body }.encode_to_vec();
        self.step(
            to,
            Input::Request {
                peer,
                inbound: INJECTED,
                data,
            },
        );
        rpc::response(&self.response.take().unwrap()).unwrap()
    }

    /// Moves the clock forward as if every machine had been suspended.
    pub(super) fn skip(&mut self, ms: u64) {
        self.now += ms;
        self.queue.clear();
        for node in self.nodes.iter_mut().filter(|node| node.is_up) {
            node.timer = self.now;
        }
    }

    pub(super) fn run(&mut self, ms: u64) {
        let end = self.now + ms;
        loop {
            let (timer, timed) = self.nodes.iter().map(|node| node.timer).zip(0..).min().unwrap();
            let planned = self.queue.first_key_value().map_or(u64::MAX, |((at, _), _)| *at);
            self.now = planned.min(timer).min(end);
            if planned.min(timer) > end {
                return;
            } else if planned <= timer {
                let (_, to, input) = self.queue.pop_first().unwrap().1;
                self.step(to, input);
            } else {
                self.step(timed, Input::Timer);
            }
        }
    }

    fn step(&mut self, at: usize, input: Input) {
        let before = self
            .kill
            .filter(|kill| kill.node == at)
            .map(|_| self.store(at).clone());
        let concerns = concerns_access(&input);
        let outputs = self.nodes[at].driver.step([(self.now, input)]).unwrap();
        let sends =
            |output: &Output| matches!(output, Output::Send { data, .. } if statements(data).is_some());
        if let (Some(kill), Some(before)) = (&mut self.kill, before)
            && (concerns || outputs.iter().any(sends))
        {
            if kill.step == 0 {
                let store = if kill.commits {
                    self.store(at).clone()
                } else {
                    before
                };
                self.kill = None;
                self.stop_with(at, store);
                return self.start(at);
            }
            kill.step -= 1;
        }
        for output in outputs {
            self.output(at, output);
        }
    }

    fn output(&mut self, at: usize, output: Output) {
        let position = |peer| self.nodes.iter().position(|node| node.key == peer);
        let is_linked = |other: &usize| self.links.contains(&(at.min(*other), at.max(*other)));
        match output {
            Output::Timer { at_ms } => self.nodes[at].timer = at_ms,
            Output::Reply { result, .. } => self.reply = Some(result),
            Output::Reach { peer, .. } => {
                if let Some(to) = position(peer).filter(|to| !self.nodes[*to].is_behind_router) {
                    self.connect(at, to);
                }
            }
            Output::Send { peer, request, data } => {
                let Some(to) = position(peer).filter(is_linked) else {
                    let result = Err("not connected".to_owned());
                    return self.plan(at, at, Input::Response { request, result });
                };
                self.sent
                    .extend(statements(&data).map(|statements| (at, to, statements)));
                let (peer, inbound) = (self.nodes[at].key, (at as u64) << 32 | request);
                self.plan(at, to, Input::Request { peer, inbound, data });
            }
            Output::Respond {
                inbound: INJECTED,
                data,
            } => self.response = Some(data),
            Output::Respond { inbound, data } => {
                let (request, result) = (inbound & 0xffff_ffff, Ok(data));
                self.plan(at, (inbound >> 32) as usize, Input::Response { request, result });
            }
            Output::Broadcast { topic, data } => {
                self.gossiped += 1;
                for to in 0..self.nodes.len() {
                    if to != at && self.nodes[to].is_up {
                        let from = self.nodes[if to == BYSTANDER { at } else { BYSTANDER }].key;
                        let (message, data) = (*blake3::hash(&data).as_bytes(), data.clone());
                        self.plan(
                            at,
                            to,
                            Input::Gossip {
                                message,
                                topic,
                                from,
                                data,
                            },
                        );
                    }
                }
            }
            _ => {}
        }
    }
}
