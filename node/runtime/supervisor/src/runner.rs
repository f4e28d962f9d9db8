//! The handle to a running release.
//!
//! Whoever has a request waits for the worker (a fair lock) and then makes the exchange itself: a task in between
//! would cost two wake-ups a request, more than a small model. A caller that goes away in the middle of it leaves the
//! exchange to finish in a task of its own, so that the socket never holds half a frame. A private record has its own socket, and
//! is not finished: see [`Runner::abandon`].

mod generator;

pub use generator::Generator;

use crate::status::SharedStatus;
use crate::worker::{ChunkResult, ForwardResult, Worker};
use crate::{EscapeCheck, InferError, RunnerSpec, RunnerStatus, StartError, SupervisorConfig};
use crate::{FailureCode, LanguageRelease, Listener, Postprocessor};
use fieldmark_tensors::Tensor;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Instant;
use tokio::runtime::Handle;
use tokio::sync::{Mutex, OwnedMutexGuard, Semaphore};

/// A loaded release in an isolated process of its own. Clones share the process; it ends with the last one.
#[derive(Debug, Clone)]
pub struct Runner {
    worker: Arc<Mutex<Worker>>,
    shared_status: SharedStatus,
    /// Of a language model whose process answers several requests at once.
    shared: Option<Arc<LanguageRelease>>,
    postprocessor: Option<Arc<dyn Postprocessor>>,
    generator: Option<Box<Generator>>,
    is_private: bool,
    /// Has no permits, and is closed by [`Runner::kill`] or [`Runner::abandon`].
    alive: Arc<Semaphore>,
}

impl Runner {
    /// Starts a process, isolates it and loads the release.
    ///
    /// # Errors
    /// If the process cannot be started or isolated, or the release cannot be loaded within the limits.
    pub async fn start(config: &SupervisorConfig, mut spec: RunnerSpec) -> Result<Self, StartError> {
        if let (Some(generator), Some(sample)) = (&mut spec.generator, &mut spec.private) {
            generator.make_private(sample, &mut spec.smaller_samples);
        }
        let (generator, is_private) = (spec.generator.clone(), spec.private.is_some());
        let (config, limits) = config.fitted(&spec);
        let shared_status = SharedStatus::new(RunnerStatus {
            name: spec.name.clone(),
            isolation: config.sandbox.level(),
            limits: limits.clone(),
            ..RunnerStatus::default()
        });
        let shared = spec.language.clone().filter(|_| spec.private.is_none());
        let postprocessor = spec.postprocessor.clone();
        let worker = Box::pin(Worker::start_chosen(config, spec, limits, shared_status.clone())).await?;
        Ok(Self {
            worker: Arc::new(Mutex::new(worker)),
            shared_status,
            shared,
            postprocessor,
            generator,
            is_private,
            alive: Arc::new(Semaphore::new(0)),
        })
    }

    /// Runs the release once. Requests are answered in order; the time limit counts from a request's own permit.
    ///
    /// # Errors
    /// If the request is wrong, or the process fails on it: see [`InferError`]. Other requests are unaffected.
    pub async fn infer(&self, inputs: Vec<Tensor>) -> Result<Vec<Tensor>, InferError> {
        Ok(self.forward(inputs).await?.outputs)
    }

    /// As [`Runner::infer`], with the time that the model took.
    ///
    /// # Errors
    /// As [`Runner::infer`]; also if a shared part is not of this release's arena.
    pub async fn forward(&self, inputs: Vec<Tensor>) -> Result<ForwardResult, InferError> {
        let Some(postprocessor) = self.postprocessor.clone() else {
            return self.exchange(inputs).await;
        };
        let rows = |input: &Tensor| usize::try_from(*input.shape.first()?).ok();
        let rows_max = inputs.iter().filter_map(rows).max().unwrap_or(1);
        let ForwardResult { outputs, forward } = Box::pin(self.exchange(inputs)).await?;
        let started = Instant::now();
        match tokio::task::spawn_blocking(move || postprocessor.apply(&outputs, rows_max)).await {
            Ok(Ok(outputs)) => Ok(ForwardResult {
                outputs,
                forward: forward.saturating_add(started.elapsed()),
            }),
            Ok(Err(message)) => Err(InferError::Rejected {
                name: self.status().name,
                code: FailureCode::Output,
                message,
            }),
            Err(_) => Err(self.stopped()),
        }
    }

    /// Runs a private release on each record, without postprocessing. A [stateless](RunnerSpec::stateless) graph runs them side by
    /// side, and any other in one fork after another.
    ///
    /// # Errors
    /// If the process that forks has ended, which no record can cause.
    pub async fn infer_each(&self, records: Vec<Vec<Tensor>>) -> Result<ChunkResult, InferError> {
        let mut worker = self.turn().await;
        // An abandoned chunk stops at once. If it ran on, the start of the next task would show how long its records took.
        let result = Box::pin(unless_killed(&self.alive, worker.infer_each(records)));
        result.await.ok_or_else(|| self.stopped())?
    }

    /// What the process returns for a request.
    async fn exchange(&self, mut inputs: Vec<Tensor>) -> Result<ForwardResult, InferError> {
        if let Some(generator) = self.shared_generator() {
            let started = Instant::now();
            let outputs = Box::pin(self.generate(generator, &inputs, None)).await?;
            let forward = started.elapsed();
            return Ok(ForwardResult { outputs, forward });
        }
        inputs.extend(self.generator.iter().map(|generator| generator.order("record")));
        if let Some(release) = &self.shared {
            let started = Instant::now();
            let outputs = Box::pin(self.beside_others(release, inputs, None)).await?;
            let forward = started.elapsed();
            return Ok(ForwardResult { outputs, forward });
        }
        let (mut worker, alive) = (self.turn().await, Arc::clone(&self.alive));
        let exchange = async move { unless_killed(&alive, worker.infer_chosen(inputs)).await };
        let result = match self.is_private {
            true => Box::pin(exchange).await,
            false => to_the_end(exchange).await,
        };
        result.ok_or_else(|| self.stopped())?
    }

    /// How many requests its process works on at once, if it is a language model's. Those are broken off when they are dropped.
    pub fn slots(&self) -> Option<usize> {
        match self.shared_generator() {
            Some(_) => Some(1),
            None => usize::try_from(self.language_model()?.slots).ok(),
        }
    }

    /// As [`Runner::infer`], with somebody who hears the answer while it is made.
    ///
    /// # Errors
    /// As [`Runner::infer`]; also if it has no [`Runner::slots`].
    pub async fn tell(&self, inputs: Vec<Tensor>, listener: Listener) -> Result<Vec<Tensor>, InferError> {
        if let Some(generator) = self.shared_generator() {
            return Box::pin(self.generate(generator, &inputs, Some(listener))).await;
        }
        let release = self.language_model().ok_or_else(|| InferError::Rejected {
            name: self.status().name,
            code: FailureCode::Input,
            message: "not a language model".to_owned(),
        })?;
        Box::pin(self.beside_others(release, inputs, Some(listener))).await
    }

    /// Its generator, unless each request goes to a fork.
    fn shared_generator(&self) -> Option<&Generator> {
        self.generator.as_deref().filter(|_| !self.is_private)
    }

    /// Its server, unless the outputs are postprocessed: clients that talk to the server would bypass that step.
    fn language_model(&self) -> Option<&Arc<LanguageRelease>> {
        self.shared.as_ref().filter(|_| self.postprocessor.is_none())
    }

    /// Holds the worker only to get the process, and to tell it of trouble.
    async fn beside_others(
        &self,
        release: &Arc<LanguageRelease>,
        inputs: Vec<Tensor>,
        listener: Option<Listener>,
    ) -> Result<Vec<Tensor>, InferError> {
        let (mut worker, release) = (self.turn().await, Arc::clone(release));
        let lent = to_the_end(async move { worker.lend(release).await }).await?;
        let trouble = match lent.ask(&inputs, listener).await {
            Ok(outputs) => return Ok(outputs),
            Err(trouble) => trouble,
        };
        let mut worker = self.turn().await;
        Err(to_the_end(async move { worker.troubled(&lent, trouble).await }).await)
    }

    /// Lets the isolated process try to break out in every way it knows, and reports each attempt.
    ///
    /// # Errors
    /// If the process fails, or runs without isolation.
    pub async fn self_test(&self) -> Result<Vec<EscapeCheck>, InferError> {
        let mut worker = self.turn().await;
        to_the_end(async move { worker.self_test().await }).await
    }

    /// What the runner is doing, as last seen.
    pub fn status(&self) -> RunnerStatus {
        self.shared_status.read()
    }

    /// Ends the process after the requests that already wait, for all clones of this handle. Returns once it
    /// is gone.
    pub async fn shutdown(self) {
        let mut worker = self.turn().await;
        to_the_end(async move { worker.stop().await }).await;
    }

    /// Kills the process, for all clones of this handle, even in the middle of a request.
    pub async fn kill(self) {
        self.alive.close();
        let mut worker = self.turn().await;
        to_the_end(async move { worker.kill().await }).await;
    }

    /// Stops work on private records at once and for good. If a record ran on, it would delay the next task by a time that depends
    /// on its content. The process ends with the last clone. Other releases are unaffected.
    pub fn abandon(&self) {
        if self.is_private {
            self.alive.close();
        }
    }

    fn stopped(&self) -> InferError {
        InferError::Stopped {
            name: self.status().name,
        }
    }

    /// Waits until this caller may ask; others come in the order of their arrival.
    async fn turn(&self) -> OwnedMutexGuard<Worker> {
        self.worker.clone().lock_owned().await
    }
}

/// Breaks an exchange off once the runner is killed. The exchange holds the process, which ends with it.
async fn unless_killed<T>(alive: &Semaphore, exchange: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        biased;
        _ = alive.acquire() => None,
        output = exchange => Some(output),
    }
}

/// Runs `exchange`; if this future is dropped before it is done, the rest of it runs in a task of its own.
fn to_the_end<F>(exchange: F) -> ToTheEnd<F>
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    ToTheEnd {
        exchange: Some(Box::pin(exchange)),
    }
}

struct ToTheEnd<F>
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    exchange: Option<Pin<Box<F>>>,
}

impl<F> Future for ToTheEnd<F>
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let Some(exchange) = &mut self.exchange else {
            return Poll::Pending;
        };
        let output = ready!(exchange.as_mut().poll(context));
        self.exchange = None;
        Poll::Ready(output)
    }
}

impl<F> Drop for ToTheEnd<F>
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    fn drop(&mut self) {
        // Without a runtime the exchange is dropped, and the process, which it holds, ends with it.
        if let (Some(exchange), Ok(runtime)) = (self.exchange.take(), Handle::try_current()) {
            runtime.spawn(exchange);
        }
    }
}
