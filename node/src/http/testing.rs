//! A node without a network, and what the routes do, for tests of other modules.

use std::cell::RefCell;
use std::path::Path;
use std::sync::Arc;
use std::thread::JoinHandle;

use fieldmark_api::challenges::ChallengeSpec;
use fieldmark_api::datasets::AddDataset;
use fieldmark_api::feedback::EnrolRelease;
use fieldmark_api::releases::Publish;
use fieldmark_fl::seal;
use fieldmark_ledger::log::{self, Ingest};
use fieldmark_node_core::io::{Dataset, Input, Output, RegistryCommand};
use fieldmark_node_core::specs::spec_file::SpecFile;
use fieldmark_node_data::DatasetFile;
use fieldmark_protocol::address::{NodeCertificate, Roles};
use fieldmark_protocol::machine::Store as _;
use fieldmark_protocol::release::Release;
use fieldmark_protocol::trust::TrustPolicy;
use fieldmark_protocol::{Kind, PublicKey, Record, RecordId, SecretKey};
use tokio::sync::mpsc;

use super::extract::{Json, Path as Named};
use crate::RunOptions;
use crate::daemon::{core_thread, run};
use crate::home::{Home, InitOptions};
use crate::services::failure::Failure;
use crate::services::gate::{self, Search};
use crate::services::handle::NodeHandle;

/// Joins a core thread when the test's thread ends, because RocksDB aborts if it is closed while the process exits.
struct CoreThread(mpsc::Sender<Input>, Option<JoinHandle<()>>);

impl Drop for CoreThread {
    fn drop(&mut self) {
        // The test's runtime has ended, so the next output has no receiver, which ends the thread.
        let _ = self.0.try_send(Input::Timer);
        self.0 = mpsc::channel(1).0;
        let _ = self.1.take().map(JoinHandle::join);
    }
}

thread_local! {
    static CORE_THREADS: RefCell<Vec<CoreThread>> = RefCell::default();
}

/// Of each aggregator's identity. The next byte is the seed of its node key.
pub(crate) const AGGREGATOR_SEEDS: [u8; 2] = [20, 30];

/// A new data directory in `folder`, and two aggregators that it knows and trusts.
pub(crate) fn home_with_committee(folder: &Path) -> (Home, Vec<PublicKey>) {
    let mut home = Home::create(&folder.join("home"), InitOptions::default()).unwrap();
    let (mut store, mut committee) = (home.open_ledger().unwrap(), Vec::new());
    for seed in AGGREGATOR_SEEDS {
        let ([identity, node], hpke) = (
            [seed, seed + 1].map(|byte| SecretKey::from_seed(&[byte; 32])),
            PublicKey::new(seal::keypair(&[seed + 2; 32]).1),
        );
        let certificate = NodeCertificate::new(identity.public(), &node, hpke, Roles(Roles::AGGREGATOR));
        let record = Record::sign(
            &identity,
            identity.public(),
            None,
            Kind::NodeCertificate,
            certificate.encode(),
            1,
        );
        let Ingest::Stored(batch) = log::ingest(&store, &record).unwrap() else {
            panic!("the certificate is new")
        };
        store.commit(&batch).unwrap();
        committee.push(identity.public());
    }
    let trust = TrustPolicy {
        aggregators: committee.iter().copied().collect(),
        ..TrustPolicy::default()
    };
    home.save_trust(trust).unwrap();
    (home, committee)
}

/// Runs the state machines of a data directory.
pub(crate) fn start(home: &Arc<Home>) -> NodeHandle {
    let (store, core) = (
        home.open_ledger().unwrap(),
        run::core(home, fieldmark_supervisor::Sandbox::default()).unwrap(),
    );
    let ((inputs, queue), (outputs, mut replies)) = (mpsc::channel(16), mpsc::channel(1024));
    let node = run::handle(home, &RunOptions::default(), &store, inputs.clone()).unwrap();
    let thread = std::thread::spawn(move || drop(core_thread::run(core, store, queue, &outputs)));
    CORE_THREADS.with_borrow_mut(|all| all.push(CoreThread(inputs, Some(thread))));
    let replying = node.clone();
    tokio::spawn(async move {
        while let Some(output) = replies.recv().await {
            if let Output::Reply { id, result } = output {
                replying.reply(id, result);
            }
        }
    });
    node
}

/// Publishes a package directory.
pub(crate) async fn publish(node: &NodeHandle, package: &Path) -> RecordId {
    let body = Json(Publish {
        package: package.to_owned(),
        confirm_redistribution: false,
        allow_private_data: false,
        access: None,
        mirrors: None,
    });
    let published = Box::pin(super::api::models::exchange::publish(node.clone(), body)).await;
    published.unwrap().0.release
}

/// The note that `data add` keeps on a dataset.
pub(crate) fn note(file: &DatasetFile) -> Dataset {
    super::api::datasets::note(file, "d".into(), "d".into()).unwrap()
}

/// Creates and signs the challenge or series of a file.
pub(crate) async fn create(node: &NodeHandle, file: &str) {
    let spec = SpecFile::<ChallengeSpec>::read(file.as_bytes()).unwrap().spec;
    Box::pin(super::api::challenges::create(node.clone(), Json(spec)))
        .await
        .unwrap();
}

/// Registers a dataset.
pub(crate) async fn add_dataset(node: &NodeHandle, request: AddDataset) -> Result<Dataset, Failure> {
    Ok(Box::pin(super::api::datasets::add(node.clone(), Json(request)))
        .await?
        .0
        .dataset)
}

/// Signs a release that has no package to search.
pub(crate) async fn sign_release(node: &NodeHandle, release: Release) -> RecordId {
    let cleared = gate::clear(node, RegistryCommand::Publish(release), Search::unless(true));
    super::api::models::sign_cleared(node, cleared.await.unwrap())
        .await
        .unwrap()
}

/// Joins a feedback series, which may be open to anyone.
pub(crate) async fn enrol(node: &NodeHandle, series: &str, request: EnrolRelease) -> Result<(), Failure> {
    let series = Named(series.to_owned());
    Box::pin(super::api::joining::released::enrol(
        node.clone(),
        series,
        super::extract::Query(Default::default()),
        Json(EnrolRelease {
            open: true,
            ..request
        }),
    ))
    .await
    .map(drop)
}

/// Asks for the report to the first window of a series.
pub(crate) async fn report_history(node: &NodeHandle, series: &str) -> Result<(), Failure> {
    Box::pin(super::api::windows::report_history(
        node.clone(),
        Named(series.to_owned()),
    ))
    .await
    .map(drop)
}
