//! Two aggregators and two companies that run a feedback series on a virtual clock. `tests/benches/history.rs` uses it too.

#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "helpers of tests fail by panicking"
)]

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;

use fieldmark_fl::schema::Schema;
use fieldmark_fl::seal;
use fieldmark_ledger::store::MemoryStore;
use fieldmark_node_core::aggregation::params;
use fieldmark_node_core::compute::{self, Job, JobResult, ModelJob};
use fieldmark_node_core::driver::Driver;
use fieldmark_node_core::io::{Command, Input, Output, RegistryCommand, Reply, SeriesCommand};
use fieldmark_node_core::kernel::context::{Keys, Policy};
use fieldmark_node_core::series::contributor::{self, State};
use fieldmark_node_core::series::join::{Join, TrafficChoice};
use fieldmark_node_core::{NodeCore, NodeOptions};
use fieldmark_protocol::address::Roles;
use fieldmark_protocol::challenge::{Challenge, Slice};
use fieldmark_protocol::machine::{Batch, Column, Entry, Read, Store, StoreError};
use fieldmark_protocol::release::Release;
use fieldmark_protocol::submission::Rule;
use fieldmark_protocol::task::{Aggregator, FIELD_SLICE, Recurrence, Task};
use fieldmark_protocol::{PublicKey, RecordId, SecretKey};

/// The operator also leads the committee.
pub(crate) const NAMES: [&str; 4] = ["operator", "helper", "company-a", "company-b"];
pub(crate) const SEATS: usize = 2;
pub(crate) const PERIOD_MS: u64 = 60_000;

/// A store that counts the bytes that are read, except those of budgets, which list every charge.
#[derive(Default)]
pub(crate) struct Disk {
    store: RefCell<MemoryStore>,
    pub(crate) read_bytes: Cell<u64>,
}

impl Disk {
    fn count(&self, column: Column, bytes: usize) {
        if column != Column::Budgets {
            self.read_bytes.set(self.read_bytes.get() + bytes as u64);
        }
    }
}

impl Read for Disk {
    fn get(&self, column: Column, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        let value = self.store.borrow().get(column, key)?;
        self.count(column, key.len() + value.as_ref().map_or(0, Vec::len));
        Ok(value)
    }

    fn scan(
        &self,
        column: Column,
        prefix: &[u8],
        from: &[u8],
        limit: usize,
    ) -> Result<Vec<Entry>, StoreError> {
        let rows = self.store.borrow().scan(column, prefix, from, limit)?;
        self.count(
            column,
            rows.iter().map(|(key, value)| key.len() + value.len()).sum(),
        );
        Ok(rows)
    }
}

impl Store for Disk {
    fn commit(&mut self, batch: &Batch) -> Result<(), StoreError> {
        self.store.get_mut().commit(batch)
    }
}

pub(crate) struct Network {
    pub(crate) nodes: Vec<Driver<Disk>>,
    keys: [PublicKey; 4],
    timers: [u64; 4],
    now: u64,
    queue: VecDeque<(usize, Input)>,
    reply: Option<Reply>,
    /// A counter, whose increase during a node's work is added to its cost.
    meter: fn(&Disk) -> u64,
    costs: [u64; 4],
}

impl Network {
    /// Creates the series, which both companies join. Each node has the seeds of its identity, node and HPKE keys.
    pub(crate) fn new(seeds: [[[u8; 32]; 3]; 4], now: u64, meter: fn(&Disk) -> u64) -> Self {
        let keys = seeds.map(|[identity, node, hpke]| {
            let (hpke, hpke_public) = seal::keypair(&hpke);
            Keys {
                identity: SecretKey::from_seed(&identity),
                node: SecretKey::from_seed(&node),
                hpke,
                hpke_public,
            }
        });
        let committee = Vec::from_iter(keys[..SEATS].iter().map(|keys| Aggregator {
            identity: keys.identity.public(),
            node_key: keys.node.public(),
            hpke_key: PublicKey::new(keys.hpke_public),
        }));
        let mut policy = Policy {
            epsilon_max: 10.0,
            guards: true,
            ..Policy::default()
        };
        policy
            .trust
            .aggregators
            .extend(committee.iter().map(|seat| seat.identity));
        let node = |at: usize| {
            let role = if at < SEATS {
                Roles::AGGREGATOR
            } else {
                Roles::CONTRIBUTOR
            };
            let options = NodeOptions {
                keys: keys[at].clone(),
                name: NAMES[at].to_owned(),
                roles: Roles(role),
                policy: policy.clone(),
                seed: seeds[at][0],
            };
            Driver::new(NodeCore::new(options), Disk::default())
        };
        let mut network = Self {
            nodes: (0..NAMES.len()).map(node).collect(),
            keys: keys.each_ref().map(|keys| keys.node.public()),
            timers: [now; 4],
            now,
            queue: (0..NAMES.len()).map(|at| (at, Input::Start)).collect(),
            reply: None,
            meter,
            costs: [0; 4],
        };
        for (from, peer) in network.keys.into_iter().enumerate() {
            network
                .queue
                .extend(others(from).map(|to| (to, Input::Connected { peer })));
        }
        network.period();
        network.create(committee);
        network
    }

    /// Runs one window, and returns what it cost each node.
    pub(crate) fn period(&mut self) -> [u64; 4] {
        let end = self.now + PERIOD_MS;
        self.costs = [0; 4];
        self.settle();
        while self.now < end {
            self.now = self.timers.into_iter().fold(end, u64::min);
            let due = (0..NAMES.len()).filter(|at| self.timers[*at] <= self.now);
            self.queue.extend(due.map(|at| (at, Input::Timer)));
            self.settle();
        }
        self.costs
    }

    /// Checks that a company's report was counted in each window so far.
    pub(crate) fn assert_counted(&self, windows: usize) {
        let all = contributor::contributions(self.nodes[SEATS].store()).unwrap();
        assert_eq!(all.iter().find(|own| own.state != State::Counted), None);
        assert_eq!(all.len(), windows);
    }

    fn create(&mut self, committee: Vec<Aggregator>) {
        let release = self.command(0, Command::Registry(RegistryCommand::Publish(Release::example())))[0];
        let (task, challenge) = terms(committee, release, self.now + 1_000);
        let task = self.command(
            0,
            Command::Series(SeriesCommand::CreateChallenge { task, challenge }),
        )[1];
        // The companies already have the model's files.
        let downloads = copy(self.nodes[0].store(), Column::Downloads);
        for at in SEATS..NAMES.len() {
            self.nodes[at]
                .store()
                .store
                .borrow_mut()
                .commit(&downloads)
                .unwrap();
            let joining = TrafficChoice::default();
            self.command(at, Command::from(Join::with_traffic(task, joining).open()));
        }
    }

    /// Returns the records that the command signed.
    fn command(&mut self, at: usize, command: Command) -> Vec<RecordId> {
        let command = Box::new(command);
        self.queue.push_back((at, Input::Command { id: 0, command }));
        self.settle();
        match self.reply.take().unwrap() {
            Reply::Recorded(ids) => ids,
            _ => Vec::new(),
        }
    }

    fn settle(&mut self) {
        while let Some((at, input)) = self.queue.pop_front() {
            let before = (self.meter)(self.nodes[at].store());
            for output in self.nodes[at].step([(self.now, input)]).unwrap() {
                self.deliver(at, output);
            }
            self.costs[at] += (self.meter)(self.nodes[at].store()) - before;
        }
    }

    fn deliver(&mut self, at: usize, output: Output) {
        let from = self.keys[at];
        match output {
            Output::Send { peer, request, data } => {
                let to = self.keys.iter().position(|key| *key == peer).unwrap();
                let inbound = request * 4 + at as u64;
                self.queue.push_back((
                    to,
                    Input::Request {
                        peer: from,
                        inbound,
                        data,
                    },
                ));
            }
            Output::Respond { inbound, data } => {
                let to = usize::try_from(inbound % 4).unwrap();
                self.queue.push_back((
                    to,
                    Input::Response {
                        request: inbound / 4,
                        result: Ok(data),
                    },
                ));
            }
            Output::Broadcast { topic, data } => {
                let message = *blake3::hash(&data).as_bytes();
                let gossip = || Input::Gossip {
                    message,
                    topic,
                    from,
                    data: data.clone(),
                };
                self.queue.extend(others(at).map(|to| (to, gossip())));
            }
            Output::Compute { job, work } => {
                let result = match &*work {
                    Job::Model(ModelJob::Trial { .. }) => Some(JobResult::Tried(Ok(500.into()))),
                    Job::Model(ModelJob::Evaluate { .. }) => {
                        Some(JobResult::Evaluated(Err("no records".into())))
                    }
                    pure => compute::run(pure),
                };
                self.queue
                    .extend(result.map(|result| (at, Input::Done { job, result })));
            }
            Output::Timer { at_ms } => self.timers[at] = at_ms,
            Output::Reply { result, .. } => self.reply = Some(result.unwrap()),
            _ => {}
        }
    }
}

/// The writes that copy a column to another store.
pub(crate) fn copy(disk: &Disk, column: Column) -> Batch {
    let mut writes = Batch::new();
    for (key, value) in disk.scan_all(column, &[]).unwrap() {
        writes.put(column, key, value);
    }
    writes
}

fn others(own: usize) -> impl Iterator<Item = usize> {
    (0..NAMES.len()).filter(move |other| *other != own)
}

fn terms(committee: Vec<Aggregator>, release: RecordId, opens_at_ms: u64) -> (Task, Challenge) {
    let mut task = Task::example()
        .with_committee(committee)
        .with_statistics(&[release], &[FIELD_SLICE], 50)
        .with_window(opens_at_ms, opens_at_ms + 40_000);
    task.statistics.extra.missing_views = true;
    task.recurrence = Some(Recurrence {
        period_ms: PERIOD_MS,
        windows: 10_000,
        rate_ppm: 1_000_000,
        label_delay_ms: 0,
        follows_releases: false,
        early_window: 0,
    });
    let schema = Schema::new(&params::schema_params(&task)).unwrap();
    task.privacy.l2_squared = params::sensitivity_squared(&task, &schema);
    task.privacy.sigma_squared = task.privacy.l2_squared * 8;
    let challenge = Challenge {
        name: task.name.clone(),
        scenario: "Served requests.".into(),
        task: RecordId::new([0; 32]),
        slices: vec![Slice {
            name: FIELD_SLICE.into(),
            description: String::new(),
        }],
        clean_slice: FIELD_SLICE.into(),
        metric: "accuracy".into(),
        previous: None,
        witnesses: Vec::new(),
        submissions: Rule::default(),
    };
    (task, challenge)
}
