//! A company's node without a network, and with a clock that the test advances. Its routes, store and models are the real ones.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::{Arc, Mutex};

use fieldmark_fl::schema::{Measurement, Schema};
use fieldmark_ledger::tasks::{self, TaskView};
use fieldmark_ledger_rocks::RocksStore;
use fieldmark_node_core::aggregation::params;
use fieldmark_node_core::compute::{self, Job, JobResult, Measured, ModelJob};
use fieldmark_node_core::driver::Driver;
use fieldmark_node_core::io::{Input, Output, SeriesCommand, WorkPlan, Workload};
use fieldmark_node_core::kernel::rpc;
use fieldmark_node_core::series::contributor;
use fieldmark_protocol::{SecretKey, wire};
use prost::Message as _;
use tempfile::TempDir;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use crate::RunOptions;
use crate::daemon::run;
use crate::home::{Home, now_ms};
use crate::http::testing;
use crate::private_eval::audit::{TRIGGER, fails_on_it};
use crate::private_eval::declared::Declared;
use crate::private_eval::{self, trial};
use crate::services::handle::NodeHandle;
use crate::support::lock;

pub(super) const SERIES: &str = "m-in-use";
pub(super) const MANIFEST: &str = "[model]\nname = 'm'\nversion = '1.0.0'\nruntime = 'onnx'\nartifact = 'model.onnx'\nlabels = ['no', 'yes']\n\
    [[input]]\nname = 'x'\ndatatype = 'FP32'\nshape = [-1, 1]\n[[output]]\nname = 'y'\ndatatype = 'FP32'\nshape = [-1, 2]\n";
/// Stands for the time that the trial measures on generated records, which differs between any two runs.
const MODEL_MS: u64 = 5_000;
/// Stand for Δ and the variable time of a task that plans by size. The real workload is scaled by the ratio of the two Δ.
pub(super) const UNIT_MS: u64 = 100;
pub(super) const VARIABLE_MS: u64 = 100_000;
/// Longer than any report of these tests waits.
const WAIT_SECONDS: u64 = 300;

/// What others could observe of a report, and its sums before the noise.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Upload {
    /// When it was planned to leave, and when it left.
    pub(super) times_ms: [u64; 2],
    /// All that the trial knew of the data, from which it planned the models' time.
    pub(super) declared: Option<Declared>,
    pub(super) sums: Vec<i128>,
    /// When its work began, and its plan.
    pub(super) from_ms: u64,
    pub(super) plan: WorkPlan,
    /// The workload before the noise, if the task plans by size.
    pub(super) used_ms: Option<u64>,
    /// The plan that the trial measured.
    measured: WorkPlan,
}

struct Core {
    driver: Driver<RocksStore>,
    now: u64,
    outputs: VecDeque<Output>,
}

impl Core {
    fn step(&mut self, node: &NodeHandle, input: Input) {
        for output in self.driver.step([(self.now, input)]).unwrap() {
            match output {
                Output::Reply { id, result } => node.reply(id, result),
                // Before it uploads, a node asks the leader which of its reports it has.
                Output::Send { request, data, .. }
                    if matches!(rpc::request(&data), Ok(wire::rpc_request::Body::Inclusion(_))) =>
                {
                    let body = Some(wire::rpc_response::Body::Received(
                        wire::ReceivedReports::default(),
                    ));
                    let result = Ok(wire::RpcResponse { body }.encode_to_vec());
                    self.step(node, Input::Response { request, result });
                }
                output => self.outputs.push_back(output),
            }
        }
    }
}

pub(super) struct Company {
    pub(super) node: NodeHandle,
    core: Arc<Mutex<Core>>,
    commands: JoinHandle<()>,
    pub(super) folder: TempDir,
    /// How long other load delays the end of its scoring.
    pub(super) delay_ms: u64,
}

impl Drop for Company {
    fn drop(&mut self) {
        self.commands.abort();
    }
}

impl Company {
    /// One that knows a default series on a classifier of one number, with these slices and this sampling rate.
    pub(super) async fn new(slices: &[&str], rate: f64, plans_by_size: bool) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let (home, committee) = testing::home_with_committee(folder.path());
        let store = home.open_ledger().unwrap();
        let company = Self::start((home, store), folder, now_ms()).await;
        let package = company.folder.path().join("m");
        std::fs::create_dir(&package).unwrap();
        std::fs::write(package.join("fieldmark.toml"), MANIFEST).unwrap();
        std::fs::write(package.join("README.md"), "---\nlicense: mit\n---\n# Model\n").unwrap();
        std::fs::write(package.join("model.onnx"), fails_on_it(TRIGGER)).unwrap();
        testing::publish(&company.node, &package).await;
        let slices = String::from_iter(slices.iter().map(|name| format!("[[slice]]\nname = '{name}'\n")));
        let file = format!(
            "name = '{SERIES}'\nmodels = ['m']\ncommittee = ['{}', '{}']\nepsilon = 2.0\ndelta = 1e-6\nrecords_max = 12\nmin_batch = 2\n\
             open = true\nwindow_seconds = 86400\nconditions = true\nplans_by_size = {plans_by_size}\n[feedback]\nperiod_seconds = 604800\nwindows = 52\nrate = {rate:?}\n\
             follow_releases = true\nscore_logs = true\nhistory = true\n{slices}",
            committee[0], committee[1]
        );
        testing::create(&company.node, &file).await;
        lock(&company.core).now = now_ms();
        company
    }

    /// Another world with the same keys, records and time.
    pub(super) async fn copy(&self) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let mut copy = std::process::Command::new("cp");
        assert!(
            copy.arg("-a")
                .arg(self.node.home.path())
                .arg(folder.path())
                .status()
                .unwrap()
                .success()
        );
        let home = Home::open(&folder.path().join("home")).unwrap();
        let (store, now) = (home.open_ledger().unwrap(), lock(&self.core).now);
        Self::start((home, store), folder, now).await
    }

    async fn start((home, store): (Home, RocksStore), folder: TempDir, now: u64) -> Self {
        let (home, (inputs, mut queue)) = (Arc::new(home), mpsc::channel(16));
        let node = run::handle(&home, &RunOptions::default(), &store, inputs).unwrap();
        let mut core = Core {
            driver: Driver::new(
                run::core(&home, fieldmark_supervisor::Sandbox::default()).unwrap(),
                store,
            ),
            now,
            outputs: VecDeque::new(),
        };
        core.step(&node, Input::Start);
        for key in testing::AGGREGATOR_SEEDS.map(|seed| SecretKey::from_seed(&[seed + 1; 32])) {
            core.step(&node, Input::Connected { peer: key.public() });
        }
        let core = Arc::new(Mutex::new(core));
        let (shared, replying) = (Arc::clone(&core), node.clone());
        let commands = tokio::spawn(async move {
            while let Some(input) = queue.recv().await {
                lock(&shared).step(&replying, input);
            }
        });
        node.command(SeriesCommand::CaughtUp).await.unwrap();
        Self {
            node,
            core,
            commands,
            folder,
            delay_ms: 0,
        }
    }

    pub(super) fn write(&self, text: &str) -> Box<Path> {
        let path = self.folder.path().join("rows.csv");
        std::fs::write(&path, text).unwrap();
        path.into()
    }

    pub(super) fn window(&self) -> TaskView {
        tasks::tasks(&self.node.store).unwrap().remove(0)
    }

    /// Passes time and does the node's jobs, until its report leaves. The error says where it is if it does not.
    pub(super) async fn upload(&self) -> Result<Upload, String> {
        let view = self.window();
        let mut upload = Upload::default();
        for _ in 0..WAIT_SECONDS {
            lock(&self.core).now += 1_000;
            lock(&self.core).step(&self.node, Input::Timer);
            loop {
                let output = lock(&self.core).outputs.pop_front();
                let (job, work) = match output {
                    None => break,
                    Some(Output::Compute { job, work }) => (job, work),
                    Some(_) => continue,
                };
                let result = match &*work {
                    Job::Model(job) => Box::pin(self.run(job, &mut upload)).await,
                    pure => compute::run(pure).unwrap(),
                };
                lock(&self.core).step(&self.node, Input::Done { job, result });
            }
            let own = contributor::kept(&self.node.store, view.batch()).unwrap();
            if let Some(own) =
                own.filter(|own| own.state == contributor::State::Outbox && !own.schedule.held_back)
            {
                let times_ms = [own.schedule.leaves_at_ms, lock(&self.core).now];
                return Ok(Upload {
                    times_ms,
                    from_ms: own.schedule.from_ms,
                    ..upload
                });
            }
        }
        let own = contributor::kept(&self.node.store, view.batch()).unwrap();
        let state = own.map(|own| (own.state, own.detail, own.obstacle));
        Err(format!("no report left: {state:?}"))
    }

    async fn run(&self, job: &ModelJob, upload: &mut Upload) -> JobResult {
        let task = self.window().task;
        match job {
            ModelJob::Trial { batch, dataset, .. } => {
                let tried = Box::pin(trial(&self.node, (*batch, dataset), &task.statistics, None)).await;
                let data = private_eval::joined(&self.node, dataset).unwrap();
                upload.declared = Some(Declared::of(&data));
                let planned = MODEL_MS + trial::drawing_ms(&task, &data, task.statistics.records_max);
                upload.plan = match task.statistics.extra.plans_by_size {
                    true => WorkPlan {
                        worst_ms: planned + VARIABLE_MS,
                        variable_ms: VARIABLE_MS,
                        unit_ms: UNIT_MS,
                    },
                    false => planned.into(),
                };
                upload.measured = tried.as_ref().copied().unwrap_or_default();
                JobResult::Tried(tried.map(|_| upload.plan).map_err(|error| error.message))
            }
            ModelJob::Evaluate { batch, dataset, .. } => {
                lock(&self.core).now += self.delay_ms;
                let (values, counts, workload) = Box::pin(private_eval::measure(&self.node, *batch, dataset))
                    .await
                    .unwrap();
                let schema = Schema::new(&params::schema_params(&task)).unwrap();
                upload.sums = schema.release(&Measurement::new(&schema, values.clone()).unwrap());
                if task.statistics.extra.plans_by_size {
                    let Workload { plan, used_ms } = workload.unwrap();
                    assert!(
                        plan == upload.measured && used_ms <= plan.variable_ms,
                        "{workload:?} {upload:?}"
                    );
                    // Each trial measures another allowance, so count whole allowances: this model has one size class.
                    let scored = u64::from(task.statistics.scored_max());
                    let used = (used_ms * scored + plan.variable_ms / 2) / plan.variable_ms;
                    let unit = plan.unit_ms * scored / plan.variable_ms;
                    upload.used_ms = Some(used * UNIT_MS / unit);
                }
                let workload = upload.used_ms.map(|used_ms| Workload {
                    plan: upload.plan,
                    used_ms,
                });
                JobResult::Measured(Measured {
                    values,
                    counts: Some(counts),
                    workload,
                })
            }
            other => panic!("a series needs no {other:?}"),
        }
    }
}
