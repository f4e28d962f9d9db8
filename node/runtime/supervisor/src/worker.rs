//! What answers the requests to one release, one after the other: the process, and what becomes of it.
//!
//! Whoever holds the worker makes the exchange. During it the process is out of the worker, so that an exchange
//! that is broken off for good takes the process with it, and the next request starts another.

mod chosen;
mod shared;
mod stateless;

pub use stateless::{ChunkResult, STATELESS_STRING_BYTES_MAX};

use crate::backoff::Backoff;
use crate::language::fresh::{Fresh, Origin};
use crate::launch::Facts;
use crate::process::{Fault, Process};
use crate::status::{EscapeCheck, Pause, RunnerState, SharedStatus};
use crate::watch::idle_end;
use crate::wire::{self, Unfit};
use crate::{Device, FailureCode, InferError, Limits, RunnerSpec, StartError, SupervisorConfig};
use crate::{forks, frame};
use fieldmark_proto::v1::runner_request::Request;
use fieldmark_proto::v1::runner_response::Response;
use fieldmark_proto::v1::{self, RunnerFailed, RunnerInfer, RunnerSelfTest};
use fieldmark_tensors::size_class::request_size;
use fieldmark_tensors::{Arena, Region, Tensor};
use std::time::Duration;
use tokio::time::Instant;

/// How long a process may take to leave by itself when asked.
const LEAVE_WITHIN: Duration = Duration::from_secs(2);
/// The part of the arena that is set aside for the outputs of one request, if there is room.
const WINDOW_PART: usize = 8;
/// Less room than this is not worth a window.
const WINDOW_BYTES_MIN: usize = 1 << 20;

/// What a request is answered with.
#[derive(Debug)]
pub struct ForwardResult {
    /// The outputs, in the release's order, with as many elements as their shapes say. Numbers of more than 64 KiB are
    /// in shared memory, if there is some.
    pub outputs: Vec<Tensor>,
    /// Time inside the model, as the runner measured it.
    pub forward: Duration,
}

/// Owner of the process.
#[derive(Debug)]
pub(crate) struct Worker {
    config: SupervisorConfig,
    spec: RunnerSpec,
    limits: Limits,
    shared_status: SharedStatus,
    process: Option<Process>,
    /// In place of it, for the private records of a language model.
    fresh: Option<Fresh>,
    backoff: Backoff,
    requests: u64,
    stopped: bool,
}

impl Worker {
    /// Starts the first process.
    pub(crate) async fn start(
        config: SupervisorConfig,
        spec: RunnerSpec,
        limits: Limits,
        shared_status: SharedStatus,
    ) -> Result<Self, StartError> {
        let mut worker = Self {
            config,
            spec,
            limits,
            shared_status,
            process: None,
            fresh: None,
            backoff: Backoff::default(),
            requests: 0,
            stopped: false,
        };
        if let (Some(origin), Some(sample)) = (worker.origin(), &worker.spec.private) {
            worker.fresh = Some(Fresh::prepare(origin, sample).await?);
        } else {
            let Self {
                config,
                spec,
                limits,
                shared_status,
                ..
            } = &worker;
            worker.process = Some(Process::start(config, spec, limits, shared_status).await?);
        }
        worker
            .shared_status
            .update(|status| status.state = RunnerState::Ready);
        Ok(worker)
    }

    /// What servers of a language model are started from.
    fn origin(&self) -> Option<Origin<'_>> {
        Some(Origin {
            config: &self.config,
            spec: &self.spec,
            release: self.spec.language.as_ref()?,
            limits: &self.limits,
            status: &self.shared_status,
        })
    }

    /// Runs the release once.
    pub(crate) async fn infer(&mut self, mut inputs: Vec<Tensor>) -> Result<ForwardResult, InferError> {
        if let (Some(fresh), Some(origin)) = (&self.fresh, self.origin()) {
            let (outputs, forward) = Box::pin(fresh.answer(origin, &inputs)).await?;
            return Ok(ForwardResult { outputs, forward });
        }
        if !self.admit(&mut inputs) {
            return Err(InferError::Rejected {
                name: self.spec.name.clone(),
                code: FailureCode::Input,
                message: "expected exactly one record".to_owned(),
            });
        }
        let window = self.spec.arena.as_ref().and_then(window);
        let wired = self.to_wire(&inputs)?;
        let (id, request) = if self.spec.private.is_some() {
            (0, forks::request(wired))
        } else {
            self.requests += 1;
            let request = RunnerInfer {
                id: self.requests,
                inputs: wired,
                output_region: window.as_ref().and_then(wire::range),
            };
            (self.requests, Request::Infer(request))
        };
        // A generator's settings follow the record, and are not part of it.
        let size = match inputs.split_last() {
            _ if self.spec.smaller_samples.is_empty() => u32::MAX,
            Some((_, record)) if self.spec.generator.is_some() => request_size(record),
            _ => request_size(&inputs),
        };
        // The inputs' regions live until the runner has answered or is gone.
        let response = self.ask(request, size).await?;
        drop(inputs);
        match response {
            Response::Inferred(answer) if answer.id == id => {
                let forward = Duration::from_micros(answer.forward_micros);
                match outputs(answer.outputs, window) {
                    Ok(outputs) => {
                        self.backoff.succeeded();
                        Ok(ForwardResult { outputs, forward })
                    }
                    Err(Unfit::Tensor(error)) => Err(InferError::Rejected {
                        name: self.spec.name.clone(),
                        code: FailureCode::Output,
                        message: error.to_string(),
                    }),
                    Err(Unfit::Place) => Err(self
                        .nonsense("it wrote an output outside the output region")
                        .await),
                }
            }
            Response::Failed(failed) if failed.id == id => {
                let leaves = failed.code() == FailureCode::Device && self.spec.private.is_none();
                let error = self.rejected(failed);
                if leaves {
                    self.discard().await;
                    // The message is the model's, and may quote the request.
                    tracing::warn!(%error, "a device failed");
                    self.note_failure(format!("release {}: its device failed", self.spec.name));
                }
                Err(error)
            }
            _ => Err(self.nonsense("it sent an unexpected reply").await),
        }
    }

    /// Lets the process try to break out.
    pub(crate) async fn self_test(&mut self) -> Result<Vec<EscapeCheck>, InferError> {
        if self.spec.language.is_some() {
            return Err(InferError::Rejected {
                name: self.spec.name.clone(),
                code: FailureCode::Protocol,
                message: "llama-server has no sandbox self test".to_owned(),
            });
        }
        match self.ask(Request::SelfTest(RunnerSelfTest {}), u32::MAX).await? {
            Response::SelfTested(answer) => Ok(answer
                .checks
                .into_iter()
                .map(|check| EscapeCheck {
                    name: check.name,
                    denied: check.denied,
                    detail: check.detail,
                })
                .collect()),
            Response::Failed(failed) => {
                let error = self.rejected(failed);
                // The runner leaves after this answer.
                self.discard().await;
                Err(error)
            }
            _ => Err(self.nonsense("it sent an unexpected reply").await),
        }
    }

    /// Ends the process for good.
    pub(crate) async fn stop(&mut self) {
        (self.stopped, self.fresh) = (true, None);
        self.discard().await;
        self.shared_status.update(|status| {
            status.state = RunnerState::Stopped;
            status.pid = None;
            status.memory_bytes = 0;
        });
    }

    /// The same, without giving the process time to exit.
    pub(crate) async fn kill(&mut self) {
        if let Some(process) = self.process.take() {
            process.end().await;
        }
        self.stop().await;
    }

    fn to_wire(&self, inputs: &[Tensor]) -> Result<Vec<v1::Tensor>, InferError> {
        let arena = self.spec.arena.as_ref();
        let one = |input: &Tensor| {
            wire::to_wire(input, arena).ok_or_else(|| InferError::ForeignMemory {
                name: self.spec.name.clone(),
                input: input.name.clone(),
            })
        };
        inputs.iter().map(one).collect()
    }

    /// Makes one exchange. `size` chooses the time limit of a private record.
    async fn ask(&mut self, request: Request, size: u32) -> Result<Response, InferError> {
        let request = frame::encode(request);
        let (bytes, limit) = (frame::message_bytes(&request), self.config.frame_bytes_max);
        let limit = usize::try_from(limit).unwrap_or(usize::MAX);
        if bytes > limit {
            return Err(InferError::TooLarge {
                name: self.spec.name.clone(),
                bytes,
                limit,
            });
        }
        if self.spec.private.is_some() {
            return self.ask_private(&request, size).await;
        }
        let mut process = self.take_process().await?;
        let deadline = Instant::now() + self.limits.request_timeout;
        self.shared_status.update(|status| {
            status.state = RunnerState::Busy;
            status.requests += 1;
        });
        match process.ask(&request, deadline).await {
            Ok(response) => {
                self.process = Some(process);
                self.shared_status
                    .update(|status| status.state = RunnerState::Ready);
                Ok(response)
            }
            Err(fault) => Err(self.fault(process, fault).await),
        }
    }

    /// Has a fork answer, or the GPU. However that ends, the next record begins in the same state.
    async fn ask_private(&mut self, request: &[u8], size: u32) -> Result<Response, InferError> {
        if self.limits.device != Device::Cpu {
            return Box::pin(self.ask_gpu(request)).await;
        }
        let name = self.spec.name.clone();
        let Some((process, paces)) = self.process.as_ref().and_then(|held| Some((held, held.paces()?)))
        else {
            let cause = "it was already terminated".to_owned();
            return Err(InferError::Gone { name, cause });
        };
        let mut answer = Err(Fault::Ended);
        for pace in paces.get(size).attempts() {
            if matches!(answer, Err(Fault::Ended)) {
                self.shared_status.update(|status| status.requests += 1);
                answer = process.ask_fork(request, pace).await;
            }
        }
        match answer {
            Ok(response) => Ok(response),
            Err(_) if process.is_gone() => {
                let facts = match self.process.take() {
                    Some(process) => process.end().await,
                    None => Facts::default(),
                };
                facts.log(&name);
                let cause = facts.ending();
                self.note_failure(cause.clone());
                Err(InferError::Gone { name, cause })
            }
            Err(Fault::Unasked(cause)) => Err(InferError::Gone { name, cause }),
            Err(Fault::TimedOut) => Err(InferError::TimedOut {
                name,
                after: self.limits.request_timeout,
            }),
            Err(_) => Err(InferError::Crashed {
                name,
                cause: "it exceeded the time limit per record".to_owned(),
            }),
        }
    }

    /// A process with CPU time left, unless too many have failed just now.
    async fn take_process(&mut self) -> Result<Process, InferError> {
        if self.stopped {
            return Err(InferError::Stopped {
                name: self.spec.name.clone(),
            });
        }
        if let Some(process) = self.process.take() {
            match process.has_ended() {
                None if !process.worn() => return Ok(process),
                None | Some(Fault::Cpu) => process.shut_down(Instant::now() + LEAVE_WITHIN).await,
                // Not this caller's doing: it is recorded, and a new process serves.
                Some(Fault::Ended) => {
                    let facts = process.end().await;
                    self.note_failure(idle_end(&self.spec.name, &facts.ending()));
                }
                Some(fault) => drop(self.fault(process, fault).await),
            }
        }
        let name = || self.spec.name.clone();
        if let Some((retry_in, last)) = self.backoff.waiting(Instant::now()) {
            return Err(InferError::BackingOff {
                name: name(),
                failures: self.backoff.failures(),
                retry_in,
                last: last.to_owned(),
            });
        }
        self.shared_status.update(|status| {
            status.state = RunnerState::Starting;
            status.pause = None;
        });
        match Process::start(&self.config, &self.spec, &self.limits, &self.shared_status).await {
            Ok(process) => {
                self.shared_status.update(|status| status.restarts += 1);
                Ok(process)
            }
            Err(error) => {
                self.note_failure(error.to_string());
                Err(InferError::Restart {
                    source: Box::new(error),
                })
            }
        }
    }

    async fn nonsense(&mut self, what: &str) -> InferError {
        let fault = Fault::Nonsense(what.to_owned());
        match self.process.take_if(|process| process.paces().is_none()) {
            Some(process) => self.fault(process, fault).await,
            None => InferError::Crashed {
                name: self.spec.name.clone(),
                cause: what.to_owned(),
            },
        }
    }

    /// Ends the process and turns what happened into the one error the caller gets.
    ///
    /// The process's last output goes to the log. The caller sees it only if the process was given no other request, and the
    /// recorded failure, which later callers see, never has it.
    async fn fault(&mut self, process: Process, fault: Fault) -> InferError {
        let may_quote = matches!(fault, Fault::Ended) && !process.has_shared_log();
        let facts = process.end().await;
        facts.log(&self.spec.name);
        let name = self.spec.name.clone();
        let limit_bytes = self.limits.memory_bytes_max;
        let error = match fault {
            Fault::TimedOut => InferError::TimedOut {
                name,
                after: self.limits.request_timeout,
            },
            Fault::Memory => InferError::MemoryExceeded { name, limit_bytes },
            Fault::Cpu => InferError::CpuExceeded {
                name,
                limit_seconds: self.limits.cpu_seconds_max,
            },
            Fault::Nonsense(cause) | Fault::Unasked(cause) => InferError::Crashed { name, cause },
            Fault::Ended if facts.out_of_memory || facts.last_words.contains("memory allocation of") => {
                InferError::MemoryExceeded { name, limit_bytes }
            }
            Fault::Ended => InferError::Crashed {
                name,
                cause: facts.ending(),
            },
        };
        self.note_failure(error.to_string());
        match error {
            InferError::Crashed { name, .. } if may_quote => InferError::Crashed {
                name,
                cause: facts.cause(),
            },
            error => error,
        }
    }

    fn rejected(&self, failed: RunnerFailed) -> InferError {
        let (name, code) = (self.spec.name.clone(), failed.code());
        match code {
            FailureCode::Memory if self.limits.device == Device::Cpu => InferError::MemoryExceeded {
                name,
                limit_bytes: self.limits.memory_bytes_max,
            },
            _ => InferError::Rejected {
                name,
                code,
                message: failed.message,
            },
        }
    }

    fn note_failure(&mut self, cause: String) {
        tracing::warn!(%cause, "a runner failed");
        let now = Instant::now();
        self.backoff.failed(now, cause.clone());
        let pause = self.backoff.waiting(now).map(|(retry_in, _)| Pause {
            failures: self.backoff.failures(),
            until: (now + retry_in).into_std(),
        });
        self.shared_status.update(|status| {
            status.state = RunnerState::Down;
            status.pid = None;
            status.memory_bytes = 0;
            status.last_failure = Some(cause);
            status.pause = pause;
        });
        if let Some(arena) = &self.spec.arena {
            // What a hostile process touched is not kept.
            arena.trim();
        }
    }

    async fn discard(&mut self) {
        if let Some(process) = self.process.take() {
            process.shut_down(Instant::now() + LEAVE_WITHIN).await;
        }
    }
}

/// The most bytes of one request's outputs that a runner can return in `arena`.
#[must_use]
pub fn output_bytes_max(arena: &Arena) -> usize {
    usize::try_from(arena.bytes()).unwrap_or(0) / WINDOW_PART
}

/// Room for the outputs of one request: a part of the arena, less if it is crowded, none if it is full.
fn window(arena: &Arena) -> Option<Region> {
    let mut bytes = output_bytes_max(arena);
    while bytes >= WINDOW_BYTES_MIN {
        if let Some(region) = arena.allocate(bytes) {
            return Some(region);
        }
        bytes /= 2;
    }
    None
}

/// The outputs of an answer; what they do not take of the window is given back.
fn outputs(tensors: Vec<v1::Tensor>, window: Option<Region>) -> Result<Vec<Tensor>, Unfit> {
    let shared = tensors.iter().flat_map(|tensor| &tensor.shared);
    let end = shared.map(|range| range.offset.saturating_add(range.bytes)).max();
    let window = match (window, end) {
        (Some(mut window), Some(end)) => {
            let end = usize::try_from(end).map_err(|_| Unfit::Place)?;
            let used = end.checked_sub(window.offset()).ok_or(Unfit::Place)?;
            if used > window.bytes() {
                return Err(Unfit::Place);
            }
            window.shorten(used);
            Some(window)
        }
        _ => None,
    };
    let outputs = tensors.into_iter();
    outputs
        .map(|tensor| wire::from_wire(tensor, window.as_ref()))
        .collect()
}
