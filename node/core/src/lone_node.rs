//! A single node on a memory store for tests: it owns and serves a model, and tests set its clock.

use fieldmark_fl::seal;
use fieldmark_ledger::log::{self, Ingest};
use fieldmark_ledger::payload::NodeRevocation;
use fieldmark_ledger::store::MemoryStore;
use fieldmark_protocol::address::{NodeCertificate, Roles};
use fieldmark_protocol::machine::Store as _;
use fieldmark_protocol::release::Release;
use fieldmark_protocol::task::Aggregator;
use fieldmark_protocol::{Kind, PublicKey, Record, RecordId, SecretKey, ServedId};
use fieldmark_results::traffic::{Recorded, Response};
use serde_json::json;

use crate::driver::Driver;
use crate::io::{Command, CommandError, Input, Output, RegistryCommand, Reply, ServedCommand};
use crate::kernel::context::{Keys, Policy};
use crate::series::join::{Join, Joined};
use crate::served::draw::Rate;
use crate::served::{Keeping, NewRequest, Prediction, view};
use crate::{NodeCore, NodeOptions};

/// A node with one release, on a memory store.
pub(crate) struct Node {
    pub(crate) driver: Driver<MemoryStore>,
    pub(crate) options: NodeOptions,
    pub(crate) release: RecordId,
    pub(crate) now: u64,
}

impl Node {
    pub(crate) fn keeping(inputs_max: u64, ppm: u32) -> Self {
        let mut store = MemoryStore::default();
        for seat in &committee_keys() {
            certify(&mut store, seat);
        }
        let (hpke, hpke_public) = seal::keypair(&[3; 32]);
        let keeping = Keeping {
            inputs_max,
            rate: Rate::from_ppm(ppm).unwrap(),
            ..Keeping::default()
        };
        let options = NodeOptions {
            keys: Keys {
                identity: SecretKey::from_seed(&[1; 32]),
                node: SecretKey::from_seed(&[2; 32]),
                hpke,
                hpke_public,
            },
            name: "acme".into(),
            roles: Roles(Roles::CONTRIBUTOR),
            policy: Policy {
                keeping,
                ..Policy::default()
            },
            seed: [9; 32],
        };
        let mut driver = Driver::new(NodeCore::new(options.clone()), store);
        driver.step([(1, Input::Start)]).unwrap();
        let mut node = Self {
            driver,
            options,
            release: RecordId::new([0; 32]),
            now: 10,
        };
        let Reply::Recorded(ids) = node
            .command(Command::Registry(RegistryCommand::Publish(Release::example())))
            .unwrap()
        else {
            panic!("a release is a record")
        };
        node.release = ids[0];
        node
    }

    pub(crate) fn command(&mut self, command: Command) -> Result<Reply, CommandError> {
        self.now += 1;
        let input = Input::Command {
            id: self.now,
            command: Box::new(command),
        };
        let outputs = self.driver.step([(self.now, input)]).unwrap();
        let mut replies = outputs.into_iter().filter_map(|output| match output {
            Output::Reply { result, .. } => Some(result),
            _ => None,
        });
        replies.next().unwrap()
    }

    pub(crate) fn join(&mut self, join: Join) -> Result<Joined, CommandError> {
        self.command(join.into()).map(|reply| reply.value().unwrap())
    }

    pub(crate) fn serve(&mut self, probabilities: &[f32]) -> ServedId {
        self.serve_input(probabilities, 8)
    }

    /// Serves an answer about an input of so many bytes.
    pub(crate) fn serve_input(&mut self, probabilities: &[f32], bytes: usize) -> ServedId {
        let is_cat = probabilities.first() >= probabilities.last();
        let (release, answer) = (self.release, if is_cat { "cat" } else { "dog" });
        self.serve_with(release, bytes, (answer, probabilities))
    }

    /// Stores a request to a release, and then its response.
    pub(crate) fn serve_with(
        &mut self,
        release: RecordId,
        bytes: usize,
        (answer, probabilities): (&str, &[f32]),
    ) -> ServedId {
        let requests = vec![NewRequest {
            input: json!({ "x": [[1.0, 2.0]] }),
            exact: vec![7; bytes],
            outlying: None,
        }];
        let Reply::Served(ids) = self
            .command(Command::Served(ServedCommand::Serve { release, requests }))
            .unwrap()
        else {
            panic!("requests are stored")
        };
        let response = Response {
            id: ids[0],
            answer: answer.to_owned(),
            probabilities: probabilities.to_vec(),
        };
        let recorded = Recorded {
            responses: vec![response],
            ..Recorded::default()
        };
        self.now -= 1;
        self.command(Command::Served(ServedCommand::Record(recorded, |_, _| Ok(None))))
            .unwrap();
        ids[0]
    }

    /// Every stored prediction.
    pub(crate) fn predictions(&self) -> Vec<Prediction> {
        view::first(self.store(), usize::MAX, |kept| Ok(Some(kept.at_ms))).unwrap()
    }

    pub(crate) fn tally(&self, release: RecordId) -> view::Tally {
        let mut tally = view::Tally::default();
        let of_release = self
            .predictions()
            .into_iter()
            .filter(|kept| kept.release == release);
        of_release.for_each(|kept| view::count(&mut tally, &kept));
        tally
    }

    pub(crate) fn label(
        &mut self,
        request_id: ServedId,
        label: &str,
        local: bool,
    ) -> Result<Reply, CommandError> {
        self.command(Command::Served(ServedCommand::Label(
            request_id,
            label.into(),
            local,
        )))
    }

    pub(crate) fn store(&self) -> &MemoryStore {
        self.driver.store()
    }

    /// Stops without warning and starts again on the same store.
    pub(crate) fn restart(mut self) -> Self {
        self.start_from(self.store().clone());
        self
    }

    /// Takes the next record of another author's log, and restarts.
    pub(crate) fn learn(&mut self, key: &SecretKey, kind: Kind, payload: Vec<u8>) -> RecordId {
        let mut store = self.store().clone();
        let previous = log::last(&store, &key.public()).unwrap();
        let record = Record::sign(key, key.public(), previous, kind, payload, self.now);
        let Ingest::Stored(batch) = log::ingest(&store, &record).unwrap() else {
            panic!("the next record of a log is stored")
        };
        store.commit(&batch).unwrap();
        self.start_from(store);
        record.id()
    }

    /// Learns that the second aggregator revoked its node, and restarts.
    pub(crate) fn revoke_helper(&mut self) {
        let [_, (identity, node, _)] = committee_keys();
        let revocation = NodeRevocation {
            node_key: node.public(),
            reason: "stolen".into(),
            records: 0,
        };
        self.learn(&identity, Kind::NodeRevocation, revocation.encode());
    }

    pub(crate) fn start_from(&mut self, store: MemoryStore) -> Vec<Output> {
        let core = NodeCore::new(NodeOptions {
            seed: [10; 32],
            ..self.options.clone()
        });
        self.driver = Driver::new(core, store);
        self.driver.step([(self.now, Input::Start)]).unwrap()
    }
}

/// Identity, node key and HPKE key of one aggregator.
type SeatKeys = (SecretKey, SecretKey, PublicKey);

fn committee_keys() -> [SeatKeys; 2] {
    [20u8, 30].map(|byte| {
        let (_, hpke) = seal::keypair(&[byte + 2; 32]);
        let key = |seed: u8| SecretKey::from_seed(&[seed; 32]);
        (key(byte), key(byte + 1), PublicKey::new(hpke))
    })
}

/// Two aggregators that every such node knows.
pub(crate) fn committee() -> Vec<Aggregator> {
    let seat = |(identity, node, hpke_key): SeatKeys| Aggregator {
        identity: identity.public(),
        node_key: node.public(),
        hpke_key,
    };
    committee_keys().into_iter().map(seat).collect()
}

fn certify(store: &mut MemoryStore, (identity, node, hpke): &SeatKeys) {
    let certificate = NodeCertificate::new(identity.public(), node, *hpke, Roles(Roles::AGGREGATOR));
    let (author, kind) = (identity.public(), Kind::NodeCertificate);
    let record = Record::sign(identity, author, None, kind, certificate.encode(), 1);
    if let Ingest::Stored(batch) = log::ingest(&*store, &record).unwrap() {
        store.commit(&batch).unwrap();
    }
}

/// A plan for which a noisy send time is worth its cost.
pub(crate) const SIZED_PLAN: crate::io::WorkPlan = crate::io::WorkPlan {
    worst_ms: 40_000,
    variable_ms: 39_000,
    unit_ms: 50,
};

/// Makes a task reserve a part of ε = 2 for its send time.
pub(crate) fn plan_by_size(task: &mut fieldmark_protocol::task::Task) {
    use crate::aggregation::params;
    task.statistics.extra.plans_by_size = true;
    let schema = fieldmark_fl::schema::Schema::new(&params::schema_params(task)).unwrap();
    let l2_squared = params::sensitivity_squared(task, &schema);
    task.privacy = params::promise_for(&task.statistics.extra, (2.0, 1e-6), l2_squared).unwrap();
}
