//! Private records for a stateless graph: a few forks, or one process on a GPU, run a chunk of them, each as a request of its own.
//!
//! The graph was checked for the shapes of its samples and for short strings, so no other inputs reach it.

use std::collections::BTreeMap;
use std::time::Duration;

use fieldmark_proto::v1::runner_response::Response;
use fieldmark_tensors::size_class::request_size;
use fieldmark_tensors::{Elements, Tensor};
use tokio::time::Instant;

use super::{Worker, outputs};
use crate::forks::{self, STATELESS, TURN};
use crate::{FailureCode, InferError, frame};

/// The longest string in a stateless graph. Longer inputs are cut just above it, so they still match none.
pub const STATELESS_STRING_BYTES_MAX: usize = 256;
/// The bytes of the longest UTF-8 character.
const CHARACTER_BYTES_MAX: usize = 4;
/// A record on a GPU is tried in the running process, and then in a new one.
const GPU_ATTEMPTS: usize = 2;

/// The results for a chunk of records.
#[derive(Debug, Default)]
pub struct ChunkResult {
    /// The outputs for each record; `None` where the model failed.
    pub outputs: Vec<Option<Vec<Tensor>>>,
    /// The CPU time of each record, or its elapsed time on a GPU; zero where the model failed. A fork's first record includes the
    /// start of that fork and its page faults.
    pub record_times: Vec<Duration>,
    /// The sum of those times.
    pub cpu_time: Duration,
}

impl Worker {
    /// Runs the release on each record. One that a shared fork does not finish is repeated in a fork of its own while nothing else
    /// runs, so a crash or a lack of memory changes no other record's outputs.
    pub(crate) async fn infer_each(&mut self, records: Vec<Vec<Tensor>>) -> Result<ChunkResult, InferError> {
        let mut requests = Vec::new();
        let mut admitted_sizes = Vec::new();
        for mut inputs in records {
            let is_admitted = self.admit(&mut inputs);
            admitted_sizes.push(is_admitted.then(|| request_size(&inputs)));
            if is_admitted {
                requests.push(forks::request(self.to_wire(&inputs)?));
            }
        }
        let mut shared = match &self.process {
            Some(process) if self.spec.stateless.is_some() && process.paces().is_some() => {
                process
                    .ask_shared_forks(&requests, self.shared_status.read().threads)
                    .await
            }
            _ => BTreeMap::new(),
        };
        let mut result = ChunkResult::default();
        let mut requests = requests.into_iter().enumerate();
        for size in admitted_sizes {
            let Some((size, (place, request))) = size.and_then(|size| Some((size, requests.next()?))) else {
                result.push(None);
                continue;
            };
            let response = match shared.remove(&place).filter(is_final) {
                Some(response) => Ok(response),
                None => self.ask_private(&frame::encode(request), size).await,
            };
            match response {
                Err(error @ InferError::Gone { .. }) => return Err(error),
                response => result.push(response.ok()),
            }
        }
        Ok(result)
    }

    /// Runs one record on the GPU. After an error of the device or the process, which an earlier record may have caused, a new
    /// process repeats it.
    pub(super) async fn ask_gpu(&mut self, request: &[u8]) -> Result<Response, InferError> {
        let _turn = TURN.lock().await;
        self.shared_status.update(|status| status.requests += 1);
        for _ in 0..GPU_ATTEMPTS {
            // A pause after failures would fail the records that follow.
            self.backoff.succeeded();
            let process = self.take_process().await;
            let mut process = process.map_err(|error| InferError::Gone {
                name: self.spec.name.clone(),
                cause: error.to_string(),
            })?;
            let started = Instant::now();
            let response = process.ask(request, started + STATELESS.processor).await;
            let Some(mut response) = response.ok().filter(is_final) else {
                process.end().await;
                continue;
            };
            if let Response::Inferred(inferred) = &mut response {
                inferred.forward_micros = u64::try_from(started.elapsed().as_micros()).unwrap_or(u64::MAX);
            }
            self.process = Some(process);
            return Ok(response);
        }
        Err(InferError::Crashed {
            name: self.spec.name.clone(),
            cause: "its device failed".to_owned(),
        })
    }

    /// For a stateless graph, cuts long strings and returns whether the inputs have the form of one of the samples.
    pub(super) fn admit(&self, inputs: &mut [Tensor]) -> bool {
        if self.spec.private.is_none() || self.spec.stateless.is_none() {
            return true;
        }
        for input in &mut *inputs {
            let Elements::Texts(texts) = &mut input.elements else {
                continue;
            };
            for text in texts {
                let is_boundary = |end: &usize| text.get(*end).is_none_or(|byte| byte & 0xc0 != 0x80);
                let last = STATELESS_STRING_BYTES_MAX + CHARACTER_BYTES_MAX;
                let end = (STATELESS_STRING_BYTES_MAX + 1..last).find(is_boundary);
                text.truncate(end.unwrap_or(last));
            }
        }
        let is_alike =
            |(a, b): (&Tensor, &Tensor)| a.name == b.name && a.datatype == b.datatype && a.shape == b.shape;
        self.spec
            .samples()
            .any(|sample| inputs.len() == sample.len() && inputs.iter().zip(sample).all(is_alike))
    }
}

impl ChunkResult {
    fn push(&mut self, response: Option<Response>) {
        let Some(Response::Inferred(inferred)) = response else {
            self.outputs.push(None);
            self.record_times.push(Duration::ZERO);
            return;
        };
        let time = Duration::from_micros(inferred.forward_micros);
        self.outputs.push(outputs(inferred.outputs, None).ok());
        self.record_times.push(time);
        self.cpu_time = self.cpu_time.saturating_add(time);
    }
}

/// Whether a response follows from its record alone, and not from the state in which others left the heap or the device.
fn is_final(response: &Response) -> bool {
    !matches!(response, Response::Failed(failed) if matches!(failed.code(), FailureCode::Memory | FailureCode::Device))
}
