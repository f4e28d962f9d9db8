//! One runner process: started, loaded, asked, ended. Every wait has a deadline.

mod serving;

pub(crate) use serving::{Serving, Template};

use crate::forks::Pace;
use crate::frame::{self, Broken, Channel};
use crate::isolation::hint;
use crate::launch::{End, Facts, Launched, launch};
use crate::status::SharedStatus;
use crate::watch::{Signs, Verdict, Watch};
use crate::{Device, FailureCode, FileAccess, Limits, Loss, RunnerSpec, StartError, SupervisorConfig};
use fieldmark_proto::v1::runner_request::Request;
use fieldmark_proto::v1::runner_response::Response;
use fieldmark_proto::v1::{
    RunnerFailed, RunnerLoad, RunnerLoss, RunnerReady, RunnerShutdown, RunnerTraining,
};
use fieldmark_tensors::size_class::BySize;
use fieldmark_tensors::{Arena, Tensor};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::fs::File;
use tokio::io::AsyncReadExt;
use tokio::net::UnixStream;
use tokio::sync::watch;
use tokio::time::{Instant, timeout, timeout_at};

/// How long an ended process may take to disappear; killing is immediate, so this is only a backstop.
const END_WITHIN: Duration = Duration::from_secs(10);
/// Longest file that makes tokens of texts: it travels in one frame.
const TOKENIZER_BYTES_MAX: u64 = 48 << 20;
/// How much of an artifact is read at once.
const CHUNK_BYTES: usize = 1 << 20;
const TOO_MANY_THREADS: &str = "it exceeded the thread limit";

/// Why a process gave no answer. It must be ended after any of these.
#[derive(Debug)]
pub(crate) enum Fault {
    /// The deadline passed.
    TimedOut,
    /// It takes more memory than allowed.
    Memory,
    /// It has used up its CPU time.
    Cpu,
    /// It closed its end.
    Ended,
    /// It was not asked, which no request can cause.
    Unasked(String),
    /// It sent something that is no answer.
    Nonsense(String),
}

/// A live process. Dropping it kills it.
#[derive(Debug)]
pub(crate) struct Process {
    channel: Channel,
    facts: watch::Receiver<Facts>,
    signs: Arc<Signs>,
    /// What an answer may take of a process that forks.
    paces: Option<BySize<Pace>>,
    /// What requests go to where the process is a server.
    serving: Option<Arc<Serving>>,
    /// Requests that it has been given.
    requests: u64,
}

impl Process {
    /// Starts a process and loads the release into it.
    pub(crate) async fn start(
        config: &SupervisorConfig,
        spec: &RunnerSpec,
        limits: &Limits,
        shared_status: &SharedStatus,
    ) -> Result<Self, StartError> {
        Self::start_with(config, spec, limits, shared_status, Template::Own).await
    }

    /// The same, and says what a language model does with its chat template.
    pub(crate) async fn start_with(
        config: &SupervisorConfig,
        spec: &RunnerSpec,
        limits: &Limits,
        shared_status: &SharedStatus,
        template: Template,
    ) -> Result<Self, StartError> {
        let started = Instant::now();
        let (runner, isolation) = (runner(config, spec)?, isolation(config, spec, limits)?);
        let (artifact, tokenizer) = (open_artifact(spec).await?, read_tokenizer(spec).await?);
        let unstarted = |error: std::io::Error| StartError::Spawn {
            name: spec.name.clone(),
            program: config.launcher.clone(),
            cause: error.to_string(),
        };
        let scratch = serving::scratch(config, spec).map_err(unstarted)?;
        let scratch = scratch.as_ref().map(tempfile::TempDir::path);
        let further = serving::arguments(spec, template, scratch).map_err(unstarted)?;
        let launched = launch(config, (runner, &isolation), spec, limits, further).map_err(unstarted)?;
        let mut process = Self::of(launched, config, spec.arena.clone(), limits, shared_status);
        let deadline = started + limits.load_timeout;
        process.signs.begin();
        let outcome = process
            .before(deadline, async |process| match &spec.language {
                Some(release) => {
                    process
                        .load_server((release, template), scratch, shared_status)
                        .await
                }
                None => process.load(spec, (artifact, tokenizer), shared_status).await,
            })
            .await;
        process.signs.finish();
        match outcome {
            Ok(Response::Loaded(_)) => {
                shared_status.update(|status| status.load_time = started.elapsed());
                match spec.private.as_ref().filter(|_| spec.language.is_none()) {
                    Some(sample) => process.prepare(spec, sample, limits, shared_status).await,
                    None => Ok(process),
                }
            }
            Ok(Response::Failed(failed)) => {
                process.end().await;
                Err(refused(spec, limits, failed))
            }
            Ok(_) => {
                let fault = Fault::Nonsense("it sent an unexpected reply".to_owned());
                Err(process.start_error(spec, limits, fault).await)
            }
            Err(fault) => Err(process.start_error(spec, limits, fault).await),
        }
    }

    fn of(
        launched: Launched,
        config: &SupervisorConfig,
        arena: Option<Arena>,
        limits: &Limits,
        shared_status: &SharedStatus,
    ) -> Self {
        let channel = Channel::new(launched.socket, config.frame_bytes_max);
        let signs = Arc::new(Signs::default());
        let watch = Watch {
            socket: Arc::downgrade(channel.socket()),
            signs: signs.clone(),
            facts: launched.facts.clone(),
            limits: limits.clone(),
            arena,
            shared_status: shared_status.clone(),
        };
        tokio::spawn(watch.run());
        Self {
            channel,
            facts: launched.facts,
            signs,
            paces: None,
            serving: None,
            requests: 0,
        }
    }

    /// Has it answer private records from here on.
    async fn prepare(
        mut self,
        spec: &RunnerSpec,
        sample: &[Tensor],
        limits: &Limits,
        shared_status: &SharedStatus,
    ) -> Result<Self, StartError> {
        match Box::pin(self.make_private(spec, sample, limits, shared_status)).await {
            Ok(paces) => {
                self.paces = paces;
                Ok(self)
            }
            Err(error) => {
                self.end().await;
                Err(error)
            }
        }
    }

    /// The socket to it.
    pub(crate) fn socket(&self) -> &UnixStream {
        self.channel.socket()
    }

    /// Its number, as seen from here.
    pub(crate) fn pid(&self) -> Option<u32> {
        self.facts.borrow().pid
    }

    /// Has the watch know that it works.
    pub(crate) async fn busy<T>(&self, work: impl Future<Output = T>) -> T {
        self.signs.begin();
        let done = work.await;
        self.signs.finish();
        done
    }

    /// The time limits of each size class, if it forks.
    pub(crate) fn paces(&self) -> Option<&BySize<Pace>> {
        self.paces.as_ref()
    }

    /// Everything up to the answer to the load request.
    async fn load(
        &mut self,
        spec: &RunnerSpec,
        (artifact, tokenizer): (Option<(File, u64)>, Vec<u8>),
        shared_status: &SharedStatus,
    ) -> Result<Response, Broken> {
        let ready = self.channel.read().await?;
        let Response::Ready(ready) = ready else {
            return Ok(ready);
        };
        self.announce(ready, shared_status).await;
        let artifact_bytes = artifact.as_ref().map_or(0, |(_, bytes)| *bytes);
        let request = frame::encode(Request::Load(RunnerLoad {
            artifact_bytes,
            input_names: spec.inputs.clone(),
            output_names: spec.outputs.clone(),
            hidden_layer: spec.hidden_layer.clone().unwrap_or_default(),
            tokenizer,
            tokens_max: spec.tokenizer.as_ref().map_or(0, |file| file.tokens_max),
            pads_to_max: spec.tokenizer.as_ref().is_some_and(|file| file.pads_to_max),
            truncates_pairs_early: spec
                .tokenizer
                .as_ref()
                .is_some_and(|file| file.truncates_pairs_early),
            text_prefix: spec
                .tokenizer
                .as_ref()
                .map(|file| file.prefix.clone())
                .unwrap_or_default(),
            training: spec.training.as_ref().map(|training| RunnerTraining {
                parameters: training.parameters.clone(),
                loss: match training.loss {
                    Loss::CrossEntropy => RunnerLoss::CrossEntropy,
                    Loss::SquaredError => RunnerLoss::SquaredError,
                }
                .into(),
            }),
        }));
        self.channel.write(&request).await?;
        if let Some((file, bytes)) = artifact {
            match self.send(file, bytes).await {
                // A runner that cannot go on may close its end and still have said why.
                Ok(()) | Err(Broken::Closed) => {}
                Err(nonsense) => return Err(nonsense),
            }
        }
        let mut answer = self.channel.read().await?;
        if let Response::Failed(failed) = &mut answer
            && failed.code() == FailureCode::Isolation
        {
            // The layers were in force when it said that it is ready: these words are the model's.
            failed.set_code(FailureCode::Artifact);
        }
        Ok(answer)
    }

    async fn announce(&mut self, ready: RunnerReady, shared_status: &SharedStatus) {
        // The launcher has said it before the runner said that it is ready, on another pipe.
        let facts = self
            .facts
            .wait_for(|facts| facts.pid.is_some() || facts.over)
            .await;
        let (pid, group) = match facts {
            Ok(facts) => (facts.pid, facts.control_group.clone()),
            Err(_) => (None, None),
        };
        shared_status.update(|status| {
            status.pid = pid;
            status.layers = ready.layers;
            status.threads = ready.threads;
            status.device = ready.device;
            status.control_group = group.map(|group| group.display().to_string());
        });
    }

    async fn send(&self, file: File, bytes: u64) -> Result<(), Broken> {
        let mut artifact = file.take(bytes);
        let mut chunk = Vec::with_capacity(CHUNK_BYTES);
        let mut left = bytes;
        while left > 0 {
            chunk.clear();
            let read = artifact.read_buf(&mut chunk).await;
            let read =
                read.map_err(|error| Broken::Nonsense(format!("cannot read the artifact: {error}")))?;
            if read == 0 {
                return Err(Broken::Nonsense(
                    "the artifact was truncated while it was being read".to_owned(),
                ));
            }
            self.channel.write(&chunk).await?;
            left = left.saturating_sub(u64::try_from(read).unwrap_or(u64::MAX));
        }
        Ok(())
    }

    /// Records that it is given a request.
    pub(crate) fn count_request(&mut self) {
        self.requests += 1;
    }

    /// Whether its standard error may hold lines about more than one request.
    pub(crate) fn has_shared_log(&self) -> bool {
        self.requests > 1
    }

    /// Sends one request and waits for its answer until `deadline`.
    pub(crate) async fn ask(&mut self, request: &[u8], deadline: Instant) -> Result<Response, Fault> {
        self.count_request();
        self.signs.begin();
        let exchange = self.before(deadline, async |process| {
            process.channel.write(request).await?;
            process.channel.read().await
        });
        let outcome = exchange.await;
        self.signs.finish();
        outcome
    }

    /// Makes an exchange that ends with the deadline.
    async fn before<T>(
        &mut self,
        deadline: Instant,
        exchange: impl AsyncFnOnce(&mut Self) -> Result<T, Broken>,
    ) -> Result<T, Fault> {
        let outcome = timeout_at(deadline, exchange(self)).await;
        outcome
            .map_err(|_| Fault::TimedOut)?
            .map_err(|broken| match (broken, self.signs.verdict()) {
                (_, Verdict::Memory) => Fault::Memory,
                (_, Verdict::Cpu) => Fault::Cpu,
                (_, Verdict::Threads) => Fault::Nonsense(TOO_MANY_THREADS.to_owned()),
                (Broken::Closed, Verdict::Fine) => Fault::Ended,
                (Broken::Nonsense(what), Verdict::Fine) => Fault::Nonsense(what),
            })
    }

    /// Whether it has ended by itself, or is being ended.
    pub(crate) fn has_ended(&self) -> Option<Fault> {
        match self.signs.verdict() {
            Verdict::Memory => Some(Fault::Memory),
            Verdict::Cpu => Some(Fault::Cpu),
            Verdict::Threads => Some(Fault::Nonsense(TOO_MANY_THREADS.to_owned())),
            Verdict::Fine => self.facts.borrow().end.is_some().then_some(Fault::Ended),
        }
    }

    /// Whether it is better replaced before the next request.
    pub(crate) fn worn(&self) -> bool {
        let is_in_use = |serving: &Arc<Serving>| Arc::strong_count(serving) > 1;
        self.signs.worn() && !self.serving().is_some_and(is_in_use)
    }

    /// Asks the process to leave, then ends it.
    pub(crate) async fn shut_down(mut self, deadline: Instant) {
        let request = frame::encode(Request::Shutdown(RunnerShutdown {}));
        // Success is a closed socket, so there is no answer to look at.
        self.signs.begin();
        // A server reads no frames, and has nothing to put away.
        if self.serving.is_none() {
            let leave = async {
                self.channel.write(&request).await?;
                self.channel.read().await.map(drop)
            };
            let _ = timeout_at(deadline, leave).await;
        }
        self.end().await;
    }

    /// Kills the process if it still runs, waits until it is reaped, and says how it ended.
    pub(crate) async fn end(self) -> Facts {
        let Self {
            channel, mut facts, ..
        } = self;
        drop(channel);
        match timeout(END_WITHIN, facts.wait_for(|facts| facts.over)).await {
            Ok(Ok(facts)) => facts.clone(),
            Ok(Err(_)) | Err(_) => {
                tracing::warn!(
                    "a runner did not exit within {} s of being stopped",
                    END_WITHIN.as_secs()
                );
                Facts::default()
            }
        }
    }

    async fn start_error(self, spec: &RunnerSpec, limits: &Limits, fault: Fault) -> StartError {
        let facts = self.end().await;
        let name = spec.name.clone();
        match (fault, &facts.end) {
            (_, Some(End::Layer { layer, message })) => StartError::Isolation {
                name,
                message: format!("{layer}: {message}"),
                hint: hint(layer).map(str::to_owned),
            },
            (Fault::TimedOut, _) => StartError::TimedOut {
                name,
                after: limits.load_timeout,
            },
            (fault, _) if matches!(fault, Fault::Memory) || facts.out_of_memory => {
                StartError::MemoryExceeded {
                    name,
                    limit_bytes: limits.memory_bytes_max,
                }
            }
            (Fault::Nonsense(cause) | Fault::Unasked(cause), _) => StartError::Crashed { name, cause },
            (Fault::Memory | Fault::Cpu | Fault::Ended, _) => StartError::Crashed {
                name,
                cause: facts.cause(),
            },
        }
    }
}

/// The launcher's argument for the isolation level, if the release may run at it.
fn isolation(config: &SupervisorConfig, spec: &RunnerSpec, limits: &Limits) -> Result<String, StartError> {
    let access = match limits.device {
        Device::Cpu => FileAccess::of(&spec.runtime),
        _ => FileAccess::ByName,
    };
    config
        .isolation_argument(access)
        .map_err(|message| StartError::Isolation {
            name: spec.name.clone(),
            message,
            hint: None,
        })
}

/// The program that loads the release.
fn runner<'a>(config: &'a SupervisorConfig, spec: &RunnerSpec) -> Result<&'a Path, StartError> {
    let rejected = |message: String| StartError::Rejected {
        name: spec.name.clone(),
        code: FailureCode::Artifact,
        message,
    };
    let facts = spec.runtime.facts();
    let facts = facts.ok_or_else(|| rejected(format!("unknown runtime '{}'", spec.runtime)))?;
    if spec.training.is_some() && !facts.has_gradients {
        return Err(rejected("only TorchScript releases can be trained".to_owned()));
    }
    let installed = config.runners.get(facts.runner).map(PathBuf::as_path);
    installed.ok_or_else(|| StartError::NoRunner {
        name: spec.name.clone(),
        runtime: facts.name,
        program: facts.runner,
    })
}

/// The artifact and its length; none for a runtime that reads folders, and for a tokenizer.
async fn open_artifact(spec: &RunnerSpec) -> Result<Option<(File, u64)>, StartError> {
    if spec.python.is_some() || spec.language.is_some() || spec.is_tokenizer_only {
        return Ok(None);
    }
    let fail = |cause: String| StartError::Artifact {
        name: spec.name.clone(),
        path: spec.artifact.clone(),
        cause,
    };
    let file = File::open(&spec.artifact)
        .await
        .map_err(|error| fail(error.to_string()))?;
    let metadata = file.metadata().await.map_err(|error| fail(error.to_string()))?;
    if !metadata.is_file() {
        return Err(fail("not a file".to_owned()));
    }
    Ok(Some((file, metadata.len())))
}

/// The file that makes tokens of texts; empty without one.
async fn read_tokenizer(spec: &RunnerSpec) -> Result<Vec<u8>, StartError> {
    let Some(tokenizer) = &spec.tokenizer else {
        return Ok(Vec::new());
    };
    let fail = |cause: String| StartError::Artifact {
        name: spec.name.clone(),
        path: tokenizer.path.clone(),
        cause,
    };
    let file = File::open(&tokenizer.path)
        .await
        .map_err(|error| fail(error.to_string()))?;
    let mut bytes = Vec::new();
    let read = file.take(TOKENIZER_BYTES_MAX + 1).read_to_end(&mut bytes).await;
    read.map_err(|error| fail(error.to_string()))?;
    if bytes.len() as u64 > TOKENIZER_BYTES_MAX {
        return Err(fail(format!("larger than {TOKENIZER_BYTES_MAX} bytes")));
    }
    Ok(bytes)
}

fn refused(spec: &RunnerSpec, limits: &Limits, failed: RunnerFailed) -> StartError {
    let name = spec.name.clone();
    let code = failed.code();
    match code {
        FailureCode::Isolation => StartError::Isolation {
            name,
            message: failed.message,
            hint: None,
        },
        FailureCode::Memory if limits.device == Device::Cpu => StartError::MemoryExceeded {
            name,
            limit_bytes: limits.memory_bytes_max,
        },
        _ => StartError::Rejected {
            name,
            code,
            message: failed.message,
        },
    }
}
