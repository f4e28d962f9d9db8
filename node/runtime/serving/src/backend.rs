//! What answers a model's requests behind its pool: isolated processes, or whatever else takes tensors and returns some.
//!
//! The pool queues, batches, limits and counts. Each replica has an [`Instance`] of its own, which answers one request at a time
//! unless it has slots.

use std::fmt;
use std::pin::Pin;
use std::time::Duration;

use fieldmark_supervisor::{
    ChunkResult, InferError, Listener, Runner, RunnerSpec, RunnerStatus, SupervisorConfig,
};
use fieldmark_tensors::{Arena, Tensor};

use crate::Failure;

/// Pause of an instance that cannot tell when it will answer again.
const AWAY: Duration = Duration::from_secs(1);

/// Something that a backend does.
pub type Doing<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// What instances of a model are started from.
pub trait Backend: fmt::Debug + Send + Sync {
    /// New memory for large tensors that one pool shares with all its instances. Default: none.
    fn arena(&self) -> Option<Arena> {
        None
    }

    /// Starts one instance.
    fn start(&self, arena: Option<Arena>) -> Doing<'_, Result<Box<dyn Instance>, Failure>>;
}

/// Answers requests.
pub trait Instance: fmt::Debug + Send + Sync {
    /// Runs the model once.
    fn ask(&self, inputs: Vec<Tensor>) -> Doing<'_, Result<Vec<Tensor>, Refusal>>;

    /// Runs a private model on each record. Default: refused.
    fn ask_each(&self, _records: Vec<Vec<Tensor>>) -> Doing<'_, Result<ChunkResult, Failure>> {
        Box::pin(std::future::ready(Err(Failure::invalid(
            "not a model for private records",
        ))))
    }

    /// How many requests it works on at once, as language models do; each is broken off when nobody waits for it any more.
    /// Default: none, for one request at a time, which is run to its end.
    fn slots(&self) -> Option<usize> {
        None
    }

    /// Runs a language model once, with somebody who hears the answer while it is made. Default: refused.
    fn tell(&self, _inputs: Vec<Tensor>, _listener: Listener) -> Doing<'_, Result<Vec<Tensor>, Refusal>> {
        Box::pin(std::future::ready(Err(Refusal {
            failure: Failure::invalid("not a language model"),
            remedy: Remedy::Nothing,
        })))
    }

    /// What it is doing; what does not apply to it has its default.
    fn status(&self) -> RunnerStatus;

    /// Ends it; returns once it is gone.
    fn close(&self) -> Doing<'_, ()>;

    /// Ends it without finishing its request. Default: as [`Instance::close`].
    fn kill(&self) -> Doing<'_, ()> {
        self.close()
    }

    /// Called when its model is dropped. Work on private records must stop at once. Default: the running request is finished.
    fn abandon(&self) {}
}

/// Inputs that were not answered.
#[derive(Debug)]
pub struct Refusal {
    pub failure: Failure,
    pub remedy: Remedy,
}

/// What helps requests that were not answered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Remedy {
    /// Another instance: this one answers nothing for so long.
    Elsewhere(Duration),
    /// To be asked alone, where several ran together.
    Alone,
    Nothing,
}

/// Isolated processes on this machine.
#[derive(Debug, Clone)]
pub struct Processes {
    /// What each of them loads.
    pub spec: RunnerSpec,
    /// Where the runner's binaries are, and what each may use.
    pub config: SupervisorConfig,
}

impl Backend for Processes {
    /// Addresses, which take no memory until they are used. A private record shares none with others, and a language
    /// model reads no tensors.
    fn arena(&self) -> Option<Arena> {
        if self.spec.private.is_some() || self.spec.language.is_some() {
            return None;
        }
        if let Some(arena) = &self.spec.arena {
            return Some(arena.clone());
        }
        match Arena::new(Arena::BYTES_DEFAULT) {
            Ok(arena) => Some(arena),
            Err(error) => {
                tracing::warn!(release = %self.spec.name, %error, "shared memory is unavailable; large tensors are sent over \
                    the socket");
                None
            }
        }
    }

    fn start(&self, arena: Option<Arena>) -> Doing<'_, Result<Box<dyn Instance>, Failure>> {
        let spec = RunnerSpec {
            arena,
            ..self.spec.clone()
        };
        Box::pin(async move {
            let runner = Runner::start(&self.config, spec).await?;
            Ok(Box::new(runner) as Box<dyn Instance>)
        })
    }
}

impl Instance for Runner {
    fn ask(&self, inputs: Vec<Tensor>) -> Doing<'_, Result<Vec<Tensor>, Refusal>> {
        Box::pin(async move { Ok(self.infer(inputs).await?) })
    }

    fn ask_each(&self, records: Vec<Vec<Tensor>>) -> Doing<'_, Result<ChunkResult, Failure>> {
        Box::pin(async move { Ok(self.infer_each(records).await?) })
    }

    fn slots(&self) -> Option<usize> {
        Self::slots(self)
    }

    fn tell(&self, inputs: Vec<Tensor>, listener: Listener) -> Doing<'_, Result<Vec<Tensor>, Refusal>> {
        Box::pin(async move { Ok(Self::tell(self, inputs, listener).await?) })
    }

    fn status(&self) -> RunnerStatus {
        Self::status(self)
    }

    fn close(&self) -> Doing<'_, ()> {
        Box::pin(self.clone().shutdown())
    }

    fn kill(&self) -> Doing<'_, ()> {
        Box::pin(Self::kill(self.clone()))
    }

    fn abandon(&self) {
        Self::abandon(self);
    }
}

impl From<InferError> for Refusal {
    fn from(error: InferError) -> Self {
        let remedy = match &error {
            InferError::BackingOff { retry_in, .. } => Remedy::Elsewhere(*retry_in),
            InferError::Restart { .. } => Remedy::Elsewhere(AWAY),
            InferError::Rejected { .. }
            | InferError::Crashed { .. }
            | InferError::MemoryExceeded { .. }
            | InferError::TooLarge { .. } => Remedy::Alone,
            _ => Remedy::Nothing,
        };
        Self {
            failure: error.into(),
            remedy,
        }
    }
}
