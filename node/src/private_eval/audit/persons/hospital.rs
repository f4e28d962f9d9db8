//! A node's core with a clock that the test sets, and the path from its files and traffic to the sums of its reports.
//!
//! Scoring is a fixed function of a record's one number. Everything that decides which records are scored is the real code.

use std::collections::{BTreeMap, VecDeque};

use fieldmark_api::persons::DatasetPersons;
use fieldmark_fl::schema::{Details, RecordOutcome, Schema, ViewOutcome};
use fieldmark_fl::seal;
use fieldmark_ledger::log::{self, Ingest};
use fieldmark_ledger::store::MemoryStore;
use fieldmark_ledger::tasks;
use fieldmark_node_core::aggregation::params;
use fieldmark_node_core::compute::{self, Job, JobResult, ModelJob};
use fieldmark_node_core::driver::Driver;
use fieldmark_node_core::io::{
    Command, CommandError, DatasetSketch, Input, Output, PrivacyCommand, RegistryCommand, Reply,
    SeriesCommand, ServedCommand, SourceBudget,
};
use fieldmark_node_core::kernel::context::{Keys, Policy};
use fieldmark_node_core::privacy::datasets;
use fieldmark_node_core::series::contributor::{self, Sample};
use fieldmark_node_core::series::feedback;
use fieldmark_node_core::series::join::{Join, Target, TrafficChoice};
use fieldmark_node_core::{NodeCore, NodeOptions, served};
use fieldmark_node_data::{DatasetFile, PersonKey, ReadOptions, open_with};
use fieldmark_protocol::address::{NodeCertificate, Roles};
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::challenge::{Challenge, Slice};
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::machine::Store as _;
use fieldmark_protocol::release::Release;
use fieldmark_protocol::task::{Aggregator, FIELD_SLICE, Recurrence, Task};
use fieldmark_protocol::{Kind, PersonId, PublicKey, Record, RecordId, SecretKey, ServedId};
use fieldmark_results::traffic::{self, Recorded, Response};
use tempfile::TempDir;

use crate::datasets::sample::{self, Drawing};

/// The time at which everything begins: later than any real clock, which [`Drawing`] reads.
const START_MS: u64 = 4_000_000_000_000;
const SECRET: [u8; 32] = [5; 32];
pub(super) const POPULATION: &str = "patients";

/// A row or a request: its person, and the number that decides its score.
pub(super) type Row = (u32, f32);

/// A report before its noise.
#[derive(Debug, Clone)]
pub(super) struct Report {
    pub(super) task: Task,
    pub(super) sums: Vec<i128>,
    /// The person of each record in it.
    pub(super) persons: Vec<PersonId>,
}

pub(super) struct Hospital {
    driver: Driver<MemoryStore>,
    options: NodeOptions,
    committee: Vec<Aggregator>,
    release: RecordId,
    pub(super) now: u64,
    /// Results of jobs that the core has not been given yet.
    pending: VecDeque<Input>,
    /// The numbers of the steps after which the process is killed, and the number of this one.
    pub(super) kills: Vec<usize>,
    steps: usize,
    /// The sums that were last computed for each batch.
    pub(super) reports: BTreeMap<BatchId, Report>,
    files: BTreeMap<String, DatasetFile>,
    folder: TempDir,
}

/// The keyed hash of a person, as a server computes it.
pub(super) fn person(number: u32) -> PersonId {
    PersonKey::new(&SECRET).person(&format!("p{number}")).unwrap()
}

fn aggregator(store: &mut MemoryStore, seed: u8) -> Aggregator {
    let [identity, node] = [seed, seed + 1].map(|byte| SecretKey::from_seed(&[byte; 32]));
    let hpke_key = PublicKey::new(seal::keypair(&[seed + 2; 32]).1);
    let certificate = NodeCertificate::new(identity.public(), &node, hpke_key, Roles(Roles::AGGREGATOR));
    let record = Record::sign(
        &identity,
        identity.public(),
        None,
        Kind::NodeCertificate,
        certificate.encode(),
        1,
    );
    if let Ingest::Stored(batch) = log::ingest(&*store, &record).unwrap() {
        store.commit(&batch).unwrap();
    }
    Aggregator {
        identity: identity.public(),
        node_key: node.public(),
        hpke_key,
    }
}

fn budget(epsilon: f64) -> SourceBudget {
    SourceBudget {
        epsilon: Some(epsilon),
        ..SourceBudget::default()
    }
}

impl Hospital {
    pub(super) fn open() -> Self {
        let mut store = MemoryStore::default();
        let committee = Vec::from([20, 30].map(|seed| aggregator(&mut store, seed)));
        let ((hpke, hpke_public), [identity, node]) = (
            seal::keypair(&[3; 32]),
            [1, 2].map(|byte| SecretKey::from_seed(&[byte; 32])),
        );
        let mut policy = Policy {
            epsilon_max: 10.0,
            ..Policy::default()
        };
        policy.trust.aggregators = [committee[0].identity].into();
        let options = NodeOptions {
            keys: Keys {
                identity,
                node,
                hpke,
                hpke_public,
            },
            name: "acme".into(),
            roles: Roles(Roles::CONTRIBUTOR),
            policy,
            seed: [9; 32],
        };
        let mut hospital = Self {
            driver: Driver::new(NodeCore::new(options.clone()), store),
            options,
            committee,
            release: RecordId::new([0; 32]),
            now: START_MS,
            pending: VecDeque::new(),
            kills: Vec::new(),
            steps: 0,
            reports: BTreeMap::new(),
            files: BTreeMap::new(),
            folder: tempfile::tempdir().unwrap(),
        };
        hospital.restart();
        let Ok(Reply::Recorded(ids)) =
            hospital.command(Command::Registry(RegistryCommand::Publish(Release::example())))
        else {
            panic!("a release is a record")
        };
        hospital.release = ids[0];
        hospital
    }

    pub(super) fn store(&self) -> &MemoryStore {
        self.driver.store()
    }

    fn restart(&mut self) {
        self.driver = Driver::new(NodeCore::new(self.options.clone()), self.store().clone());
        let peer = self.committee[0].node_key;
        self.pending = [Input::Connected { peer }].into();
        self.step(Input::Start);
    }

    /// Handles an input, and does the jobs that it starts. Returns its reply.
    fn step(&mut self, input: Input) -> Option<Result<Reply, CommandError>> {
        let (mut reply, outputs) = (None, self.driver.step([(self.now, input)]).unwrap());
        self.steps += 1;
        let (mut jobs, is_killed) = (Vec::new(), self.kills.contains(&self.steps));
        for output in outputs {
            match output {
                Output::Reply { result, .. } => reply = Some(result),
                Output::Compute { job, work } if !is_killed => jobs.push((job, work)),
                _ => {}
            }
        }
        if is_killed {
            self.restart();
        }
        for (job, work) in jobs {
            let result = match *work {
                Job::Model(ModelJob::Trial { .. }) => Some(JobResult::Tried(Ok(500.into()))),
                Job::Model(ModelJob::Evaluate { batch, .. }) => {
                    self.evaluate(batch).map(|sums| JobResult::Evaluated(Ok(sums)))
                }
                ref pure => compute::run(pure),
            };
            self.pending
                .extend(result.map(|result| Input::Done { job, result }));
        }
        reply
    }

    fn command(&mut self, command: Command) -> Result<Reply, CommandError> {
        self.step(Input::Command {
            id: 1,
            command: Box::new(command),
        })
        .unwrap()
    }

    /// Passes time until so many seconds after the start.
    pub(super) fn until(&mut self, second: u64) {
        while self.now < START_MS + 1_000 * second {
            self.now += 1_000;
            self.step(Input::Timer);
            while let Some(input) = self.pending.pop_front() {
                self.step(input);
            }
        }
    }

    /// Registers a dataset: in the population with a declared number of persons, or else without persons.
    pub(super) fn add(&mut self, name: &str, rows: &[Row], persons_max: Option<u64>, epsilon: f64) {
        let lines = rows
            .iter()
            .enumerate()
            .map(|(at, (person, x))| format!("{at},p{person},{x},yes\n"));
        let path = self.folder.path().join(format!("{name}.csv"));
        std::fs::write(
            &path,
            format!("id,patient,x,label\n{}", lines.collect::<String>()),
        )
        .unwrap();
        let options = ReadOptions {
            person: persons_max.map(|_| "patient".to_owned()),
            ..ReadOptions::default()
        };
        let file = open_with(&path, &options).unwrap();
        let mut dataset = crate::http::testing::note(&file);
        (dataset.name, dataset.source) = (name.to_owned(), POPULATION.to_owned());
        dataset.persons = persons_max.map(|persons_max| DatasetPersons {
            persons_max,
            rows_max: 1 << 14,
            ..DatasetPersons::default()
        });
        let (sketch, budget) = (DatasetSketch::default(), budget(epsilon));
        if dataset.persons.is_some() {
            let open = PrivacyCommand::OpenPopulation {
                dataset: dataset.clone(),
                sketch: sketch.clone(),
                budget,
                period: None,
            };
            self.command(Command::Privacy(open)).unwrap();
        }
        self.command(Command::Privacy(PrivacyCommand::AddDataset {
            dataset,
            sketch,
            budget,
        }))
        .unwrap();
        self.files.insert(name.to_owned(), file);
    }

    /// Creates a challenge that opens now, or a feedback series that opens later, with noise for ρ = 1/16.
    fn create(
        &mut self,
        name: &str,
        records_max: u32,
        (from, to): (u64, u64),
        change: impl Fn(&mut Task),
    ) -> RecordId {
        let task = Task::example()
            .with_name(name)
            .with_committee(self.committee.clone());
        let slice = if from > 0 { FIELD_SLICE } else { "clean" };
        let task = task.with_statistics(&[self.release], &[slice], records_max);
        let mut task = task.with_window(self.now + 1_000 * from, self.now + 1_000 * to);
        change(&mut task);
        task.privacy.l2_squared =
            params::sensitivity_squared(&task, &Schema::new(&params::schema_params(&task)).unwrap());
        task.privacy.sigma_squared = 8 * task.privacy.l2_squared;
        let challenge = Challenge {
            name: name.to_owned(),
            scenario: "Visits.".into(),
            task: RecordId::new([0; 32]),
            slices: vec![Slice {
                name: slice.into(),
                description: String::new(),
            }],
            clean_slice: slice.into(),
            metric: "accuracy".into(),
            previous: None,
            witnesses: Vec::new(),
            submissions: fieldmark_protocol::submission::Rule::default(),
        };
        self.command(Command::Series(SeriesCommand::CreateChallenge {
            task,
            challenge,
        }))
        .unwrap();
        let mut all = tasks::tasks(self.store()).unwrap().into_iter();
        all.find(|view| view.task.name == name).unwrap().id
    }

    /// Creates a challenge, and joins it with a dataset.
    pub(super) fn join(&mut self, name: &str, records_max: u32, dataset: &str) {
        let task = self.create(name, records_max, (0, 600), |_| ());
        self.command(Command::from(Join::with_dataset(Target::Window(task), dataset)))
            .unwrap();
    }

    /// Creates a series of four feedback windows of a minute, and joins it with the population.
    pub(super) fn enrol(&mut self, records_max: u32, windows_per_person: u32) {
        let task = self.create("in-use", records_max, (100, 140), |task| {
            let extra = &mut task.statistics.extra;
            (extra.missing_views, extra.per_person, extra.windows_per_person) =
                (true, true, windows_per_person);
            task.recurrence = Some(Recurrence {
                period_ms: 60_000,
                windows: 4,
                rate_ppm: 1_000_000,
                label_delay_ms: 0,
                follows_releases: false,
                early_window: 0,
            });
        });
        let joining = TrafficChoice {
            population: Some(POPULATION.to_owned()),
            ..TrafficChoice::default()
        };
        self.command(Command::from(Join::with_traffic(task, joining).open()))
            .unwrap();
    }

    /// Records requests that are served now, each with its id.
    pub(super) fn serve(&mut self, requests: &[(usize, Row)]) {
        let mut recorded = Recorded {
            models: Vec::from_iter(served::model(self.store(), &self.release).unwrap()),
            ..Recorded::default()
        };
        for (number, (owner, x)) in requests {
            let hash = *ContentHash::of(&number.to_be_bytes()).as_bytes();
            let id = ServedId::from_slice(&[&hash[..14], &[0, 0]].concat()).unwrap();
            recorded.responses.push(Response {
                id,
                answer: "yes".to_owned(),
                probabilities: vec![*x, 1.0 - x],
            });
            recorded.samples.push(traffic::Sample {
                id,
                model: self.release,
                request: format!("r{number}"),
                row: 0,
                rows: 1,
                at_ms: self.now,
                slice: None,
                person: Some(person(*owner)),
                draw: u64::from_be_bytes(*hash.last_chunk().unwrap()),
                rate_ppm: 1_000_000,
                outlying: None,
                input: vec![7],
            });
        }
        self.command(Command::Served(ServedCommand::Record(recorded, |_, _| Ok(None))))
            .unwrap();
    }

    /// The person and the number of each record of a report; `None` if the process is killed meanwhile.
    fn records(&mut self, batch: BatchId, task: &Task) -> Option<Vec<(Option<PersonId>, f32)>> {
        if let Some(members) = feedback::members(self.store(), batch).unwrap() {
            let kept = members
                .iter()
                .map(|id| served::prediction(self.store(), id).unwrap().unwrap());
            return Some(kept.map(|kept| (kept.person, kept.probabilities[0])).collect());
        }
        let own = contributor::kept(self.store(), batch).unwrap().unwrap();
        let data = datasets::dataset(self.store(), &own.dataset).unwrap().unwrap();
        let mut file = open_with(&data.path, self.files[&own.dataset].reading()).unwrap();
        let (roster, sample) = (
            file.roster(&SECRET).unwrap(),
            Sample::of(self.store(), batch.task, task).unwrap(),
        );
        if let Some(admission) = own.admission {
            let mut all = Vec::new();
            sample::in_chunks(&roster, |persons| {
                all.extend(persons.iter().map(|person| person.id));
                Ok(())
            })
            .unwrap();
            for persons in all.chunks(2).map(Vec::from) {
                let is_killed = self.kills.contains(&(self.steps + 1));
                self.command(Command::Privacy(PrivacyCommand::AdmitPersons {
                    population: data.source.clone(),
                    admission,
                    persons,
                }))
                .unwrap();
                if is_killed {
                    return None;
                }
            }
        }
        if sample::is_needed(&data, sample.size) {
            let drawing = Drawing::new(self.store(), &data, sample, own.admission).unwrap();
            file = file.restricted_to(drawing.draw(self.store(), &roster, 1).unwrap().0);
        }
        let sources = file.records_with(&SECRET).unwrap().map(Result::unwrap);
        #[expect(clippy::cast_possible_truncation, reason = "the numbers were written as f32")]
        Some(
            sources
                .map(|source| {
                    (
                        source.person,
                        source.views.values().next().unwrap().numbers().unwrap()[0] as f32,
                    )
                })
                .collect(),
        )
    }

    fn evaluate(&mut self, batch: BatchId) -> Option<Vec<u64>> {
        let task = tasks::task(self.store(), &batch.task).unwrap().unwrap().task;
        let (records, schema) = (
            self.records(batch, &task)?,
            Schema::new(&params::schema_params(&task)).unwrap(),
        );
        let mut values = vec![0; schema.len()];
        for (at, (_, x)) in records.iter().enumerate() {
            let views = vec![vec![ViewOutcome::of_logits(&[*x, 1.0 - x], Some(0), None)]];
            schema
                .add(
                    at,
                    &RecordOutcome::detailed(Details {
                        class: Some(0),
                        views,
                        ..Details::default()
                    }),
                    &mut values,
                )
                .unwrap();
        }
        let sums = schema.release(&fieldmark_fl::schema::Measurement::new(&schema, values.clone()).unwrap());
        let persons = records.into_iter().filter_map(|(person, _)| person).collect();
        self.reports.insert(batch, Report { task, sums, persons });
        Some(values)
    }
}
