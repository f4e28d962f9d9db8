//! Private records for a stateless graph: one fork answers a chunk of them, each as a request of its own.
//!
//! The graph was checked for the shapes of its sample and for short strings, so no other inputs reach it.

use std::time::Duration;

use fieldmark_proto::v1::runner_response::Response;
use fieldmark_tensors::{Elements, Tensor};

use super::{Worker, outputs};
use crate::{InferError, forks, frame};

/// The longest string in a stateless graph. Longer inputs are cut just above it, so they still match none.
pub const STATELESS_STRING_BYTES_MAX: usize = 256;
/// The bytes of the longest UTF-8 character.
const CHARACTER_BYTES_MAX: usize = 4;

/// The results for a chunk of records.
#[derive(Debug, Default)]
pub struct ChunkResult {
    /// The outputs for each record; `None` where the model failed.
    pub outputs: Vec<Option<Vec<Tensor>>>,
    /// The CPU time of the fork, up to its last successful record.
    pub cpu_time: Duration,
}

impl Worker {
    /// Runs the release on each record. Records that the shared fork does not answer get one fork each, so a crash or a timeout
    /// changes no other record's outputs.
    pub(crate) async fn infer_each(&mut self, records: Vec<Vec<Tensor>>) -> Result<ChunkResult, InferError> {
        let mut result = ChunkResult::default();
        let mut requests = Vec::new();
        let mut places = Vec::new();
        for (place, mut inputs) in records.into_iter().enumerate() {
            result.outputs.push(None);
            if self.admit(&mut inputs) {
                requests.push(frame::encode(forks::request(self.to_wire(&inputs)?)));
                places.push(place);
            }
        }
        let shared = match &self.process {
            Some(process) if self.spec.stateless.is_some() => process.ask_shared_fork(&requests).await,
            _ => Vec::new(),
        };
        let mut shared = shared.into_iter();
        for (place, request) in places.into_iter().zip(requests) {
            let response = match shared.next() {
                Some(response) => Ok(response),
                None => self.ask_fork(&request).await,
            };
            match (response, result.outputs.get_mut(place)) {
                (Ok(Response::Inferred(inferred)), Some(slot)) => {
                    result.cpu_time = result
                        .cpu_time
                        .max(Duration::from_micros(inferred.forward_micros));
                    *slot = outputs(inferred.outputs, None).ok();
                }
                (Err(error @ InferError::Gone { .. }), _) => return Err(error),
                _ => {}
            }
        }
        Ok(result)
    }

    /// For a stateless graph, cuts long strings and returns whether the inputs have the form of the sample.
    pub(super) fn admit(&self, inputs: &mut [Tensor]) -> bool {
        let (Some(sample), Some(_)) = (&self.spec.private, self.spec.stateless) else {
            return true;
        };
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
        inputs.len() == sample.len() && inputs.iter().zip(sample).all(is_alike)
    }
}
