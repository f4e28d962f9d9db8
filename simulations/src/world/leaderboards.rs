//! Attacks on leaderboards, scripted in a [`World`] of production nodes.
//!
//! Each check passes as the network runs, and fails without its guard. The product has no switches: a guard is removed by leaving
//! out a setting, by deleting the records that it relies on from a copy of the reader's store, or by forging them.

mod aggregator;
mod companies;
mod consent_tests;
mod entrants;
mod operator;
mod substituted_keys;

use std::path::Path;

use fieldmark_ledger::store::MemoryStore;
use fieldmark_ledger::{log, tasks};
use fieldmark_node_core::io::{
    Command, CommandError, DatasetSketch, Input, Output, PrivacyCommand, RegistryCommand, Reply,
    SeriesCommand, SourceBudget,
};
use fieldmark_node_core::series::join::{Join, Target};
use fieldmark_node_core::specs::challenges::{ChallengeSpec, Draft, SliceSpec};
use fieldmark_node_core::specs::spec_file::Spec as _;
use fieldmark_node_core::views::board::{self, Board};
use fieldmark_protocol::machine::{Batch, Column, Read, Store as _};
use fieldmark_protocol::{Kind, Record, RecordId};

use super::{Happening, World};
use crate::checkers::results;
use crate::journal::Journal;
use crate::participant::{HostId, Participant};
use crate::ports::Ports;
use crate::scenario::Scenario;
use crate::workload::{Workload, release};

const SCENARIO: &str = "name = 'leaderboards'\nnodes = 15\nresearchers = 2\naggregators = 2\ncompanies = 7\n\
                        [network]\ndegree = 14\njitter_ms = [0, 0]\nskew_ms = [0, 0]\n\
                        [challenge]\nslices = 1\nrecords = 200\ncalibration = false\n";
const SEED: u64 = 1;

const OPERATOR: HostId = 0;
const AUTHOR: HostId = 1;
const RIVAL: HostId = 2;
const LEADER: HostId = 3;
const HELPER: HostId = 4;
/// The eligible contributors.
const COMPANIES: [HostId; 3] = [5, 6, 7];
/// Certified contributors that are not on the list.
const ALIASES: [HostId; 4] = [8, 9, 10, 11];
const WITNESS: HostId = 12;
/// Hosts that are off until a test starts them.
const RESTORED: HostId = 13;
const NEWCOMER: HostId = 14;
/// An honest node that reads leaderboards.
const READER: HostId = COMPANIES[0];

/// Enough virtual time for a record to reach every node.
const SPREAD_MS: u64 = 2_000;
const WINDOW_SECONDS: u64 = 12;

impl World {
    /// A connected network without a workload, whose companies can score challenges of this many models.
    fn scripted(models: u64) -> Self {
        let mut scenario = Scenario::parse(SCENARIO, Path::new("leaderboards.toml")).unwrap();
        let mut world = Self::new(&scenario, SEED, Journal::new(None).unwrap());
        let participants: Vec<Participant> =
            world.hosts.iter().map(|host| host.participant.clone()).collect();
        scenario.researchers = models;
        world.ports = Ports::new(&scenario, SEED, &participants);
        world.workload = Workload::new(&scenario, SEED, &[], &[]);
        for host in [RESTORED, NEWCOMER] {
            world.host_mut(host).gone = true;
        }
        world.plan_beginning();
        world.advance(3 * SPREAD_MS);
        for company in COMPANIES {
            let command = Command::Privacy(PrivacyCommand::AddDataset {
                dataset: world.ports.dataset(company),
                sketch: DatasetSketch::default(),
                budget: SourceBudget {
                    epsilon: Some(20.0),
                    delta: Some(1e-6),
                    order: None,
                },
            });
            world.command(company, command);
        }
        world
    }

    fn advance(&mut self, ms: u64) {
        self.run_for(ms);
        assert_eq!(self.violations, Vec::<String>::new());
    }

    fn run_for(&mut self, ms: u64) {
        let until = self.now + ms;
        while let Some((at, what)) = self.queue.pop() {
            self.now = at;
            let is_over = at >= until && matches!(what, Happening::Look);
            self.happen(what);
            if is_over {
                break;
            }
        }
    }

    /// Runs a command that must not be refused, and returns the records that it signed.
    fn command(&mut self, at: HostId, command: Command) -> Vec<RecordId> {
        self.try_command(at, command).unwrap()
    }

    fn try_command(&mut self, at: HostId, command: Command) -> Result<Vec<RecordId>, CommandError> {
        self.has_blobs(at, &command);
        self.host_mut(at).consents.requested(1, &command);
        let (now, command) = (self.now, Box::new(command));
        self.host_mut(at).inbox.push(Input::Command { id: 1, command });
        let outputs = self.host_mut(at).step(now).unwrap();
        let mut signed = Ok(Vec::new());
        for output in &outputs {
            match output {
                Output::Reply {
                    result: Ok(Reply::Recorded(ids)),
                    ..
                } => signed = Ok(ids.clone()),
                Output::Reply {
                    result: Err(error), ..
                } => signed = Err(error.clone()),
                _ => {}
            }
        }
        self.outputs(at, outputs);
        signed
    }

    fn publish(&mut self, at: HostId, name: &str) -> RecordId {
        let id = self.command(at, Command::Registry(RegistryCommand::Publish(release(name))))[0];
        self.advance(SPREAD_MS);
        id
    }

    /// A challenge for the eligible companies, with one named witness.
    fn spec(&self, name: &str, models: &[RecordId]) -> ChallengeSpec {
        let identity = |at: HostId| self.host(at).participant.identity().to_string();
        ChallengeSpec {
            name: name.to_owned(),
            clean_slice: String::new(),
            models: models.iter().map(RecordId::to_string).collect(),
            committee: [LEADER, HELPER].map(identity).into(),
            eligible: Some(COMPANIES.map(identity).into()),
            witnesses: vec![identity(WITNESS)],
            epsilon: 4.0,
            records_max: 200,
            min_batch: 2,
            window_seconds: WINDOW_SECONDS,
            paired: Some(false),
            calibration: Some(false),
            slice: vec![SliceSpec {
                name: "clean".to_owned(),
                description: String::new(),
            }],
            ..ChallengeSpec::example()
        }
    }

    /// A challenge between one model of each researcher.
    fn duel(&mut self) -> ChallengeSpec {
        let models = [self.publish(AUTHOR, "model"), self.publish(RIVAL, "rival")];
        self.spec("field", &models)
    }

    fn create(&mut self, spec: &ChallengeSpec) -> RecordId {
        let operator = self.host(OPERATOR);
        let (task, challenge) = Draft(spec)
            .resolve(operator.disk(), operator.clock(self.now))
            .unwrap();
        let id = self.command(
            OPERATOR,
            Command::Series(SeriesCommand::CreateChallenge { task, challenge }),
        )[0];
        self.advance(SPREAD_MS);
        id
    }

    /// The companies report, the window closes, and the committee has time to finish.
    fn contribute(&mut self, challenge: &RecordId) {
        let view = tasks::challenge(self.host(READER).disk(), challenge)
            .unwrap()
            .unwrap();
        for company in COMPANIES {
            let task = view.challenge.task;
            self.command(
                company,
                Command::from(Join::with_dataset(Target::Window(task), "field")),
            );
        }
        self.advance(WINDOW_SECONDS * 1_000 + 4 * SPREAD_MS);
    }

    fn start_late(&mut self, at: HostId) {
        self.host_mut(at).gone = false;
        self.start(at);
        self.advance(5 * SPREAD_MS);
    }

    fn board(&self, store: &dyn Read, challenge: &RecordId) -> Board {
        board::board(store, challenge, &self.trust).unwrap()
    }

    /// The sentences that accompany a leaderboard.
    fn notes(&self, store: &dyn Read, challenge: &RecordId) -> Vec<String> {
        let board = self.board(store, challenge);
        sentences(&board::disclosures(store, &board, &self.trust).unwrap())
    }

    /// A copy of a host's ledger without some records.
    fn without(&self, at: HostId, is_deleted: impl Fn(&Record) -> bool) -> MemoryStore {
        let (mut store, mut writes) = (MemoryStore::new(), Batch::new());
        for column in Column::ALL {
            for (key, value) in self.host(at).disk().scan_all(column, &[]).unwrap() {
                if column != Column::Records || !is_deleted(&Record::decode_stored(&value).unwrap()) {
                    writes.put(column, key, value);
                }
            }
        }
        store.commit(&writes).unwrap();
        store
    }

    /// The records of a host's identity log.
    fn identity_log(&self, at: HostId) -> Vec<Record> {
        let (disk, identity) = (self.host(at).disk(), self.host(at).participant.identity());
        let places = log::places(disk, &identity, 0).unwrap().into_iter();
        places
            .map(|(_, id)| log::record(disk, &id).unwrap().unwrap())
            .collect()
    }

    /// Ends the run with the checkers of results.
    fn finish(self) {
        let ended = self.end();
        let found = [results::stay, results::cosignatures_agree].map(|check| check(&ended.evidence).unwrap());
        assert_eq!([ended.violations, found.concat()].concat(), Vec::<String>::new());
    }
}

fn is_kind(record: &Record, kinds: &[Kind]) -> bool {
    kinds.contains(&record.header().kind)
}

fn sentences(disclosures: &fieldmark_api::boards::Disclosures) -> Vec<String> {
    disclosures.notices().iter().map(ToString::to_string).collect()
}

fn mentions(sentences: &[String], words: &str) -> bool {
    sentences.iter().any(|sentence| sentence.contains(words))
}
