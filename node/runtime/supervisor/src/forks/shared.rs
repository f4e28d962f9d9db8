//! The forks of a stateless graph, which run side by side and each score many records of a chunk.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};

use fieldmark_proto::v1::runner_request::Request;
use fieldmark_proto::v1::runner_response::Response;
use futures::future::{join, join_all};
use tokio::time::timeout;

use super::{KERNEL_FIRST, STATELESS, TURN};
use crate::Machine;
use crate::frame::{self, Channel};
use crate::process::Process;
use crate::sample::peak_bytes;

/// A single fork gets requests of up to this size all at once: for a table's rows, a round trip takes longer than the model.
const PIPELINED_BYTES_MAX: usize = 64 << 10;

/// The requests of a chunk. A worker takes the next `step` of them whenever it is free.
struct Queue<'a> {
    requests: &'a [Request],
    step: usize,
    taken: AtomicUsize,
}

impl Process {
    /// How many of `wanted` forks fit into half of the machine's memory, if each takes as much as this process did for its samples.
    pub(super) fn fitting_workers(&self, wanted: u32) -> u32 {
        let fitting = || {
            let count = (Machine::memory_bytes_here()? / 2).checked_div(peak_bytes(self.pid()?)?)?;
            u32::try_from(count).ok()
        };
        fitting().unwrap_or(wanted).min(wanted).max(1)
    }

    /// Has `workers` forks run these requests. Returns the responses by position, each with its own CPU time. One is missing if its
    /// fork ended early.
    pub(crate) async fn ask_shared_forks(
        &self,
        requests: &[Request],
        workers: u32,
    ) -> BTreeMap<usize, Response> {
        let is_pipelined = workers == 1
            && requests
                .iter()
                .all(|request| request.encoded_len() <= PIPELINED_BYTES_MAX);
        let queue = Queue {
            requests,
            step: if is_pipelined { requests.len().max(1) } else { 1 },
            taken: AtomicUsize::new(0),
        };
        let workers = Vec::from_iter((0..workers).map(|_| self.work_off(&queue)));
        let _turn = TURN.lock().await;
        let responses = self.busy(join_all(workers)).await;
        responses.into_iter().flatten().collect()
    }

    /// One worker. It replaces a fork that ends early, and returns when its last fork is gone.
    async fn work_off(&self, queue: &Queue<'_>) -> Vec<(usize, Response)> {
        let mut responses = Vec::new();
        while let Some(first) = queue.take() {
            let Ok(fork) = self.start_fork(STATELESS).await else {
                break;
            };
            let _ = timeout(
                STATELESS.whole + KERNEL_FIRST,
                queue.feed(fork, first, &mut responses),
            )
            .await;
        }
        responses
    }
}

impl Queue<'_> {
    /// The position of the next requests, if any are left.
    fn take(&self) -> Option<usize> {
        let first = self.taken.fetch_add(self.step, Ordering::Relaxed);
        (first < self.requests.len()).then_some(first)
    }

    /// Gives requests to a fork, from `first` on, until none is left or it ends.
    async fn feed(&self, mut fork: Channel, first: usize, responses: &mut Vec<(usize, Response)>) {
        let mut next = Some(first);
        let mut spent_micros = 0;
        while let Some(first) = next {
            let requests = self.requests.get(first..first + self.step).unwrap_or_default();
            let received = exchange(&mut fork, requests).await;
            next = if received.len() == requests.len() {
                self.take()
            } else {
                None
            };
            for (place, mut response) in (first..).zip(received) {
                // A fork reports its CPU time so far.
                if let Response::Inferred(inferred) = &mut response {
                    inferred.forward_micros = inferred.forward_micros.saturating_sub(spent_micros);
                    spent_micros += inferred.forward_micros;
                }
                responses.push((place, response));
            }
        }
        fork.finish();
        fork.ended().await;
    }
}

/// The responses to these requests, up to the fork's end.
async fn exchange(fork: &mut Channel, requests: &[Request]) -> Vec<Response> {
    let frames = Vec::from_iter(requests.iter().cloned().map(frame::encode)).concat();
    let writer = fork.writer();
    let read = async {
        let mut responses = Vec::with_capacity(requests.len());
        while responses.len() < requests.len() {
            let Ok(response) = fork.read().await else {
                // The writer may be waiting for a fork that waits for this reader.
                fork.finish();
                fork.ended().await;
                break;
            };
            responses.push(response);
        }
        responses
    };
    // A fork that has ended may still have answered some.
    join(writer.write(&frames), read).await.1
}
