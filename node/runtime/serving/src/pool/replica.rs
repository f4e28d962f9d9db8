//! One runner of a pool: takes batches from the queue, runs them, and gives each request its part.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use fieldmark_tensors::Tensor;
use tokio::sync::Semaphore;

use super::batch::{Batch, join, split};
use super::pending::Pending;
use super::queue::Queue;
use super::{Ran, Reply};
use crate::request::declared;
use crate::statistics::{Statistics, Timing};
use crate::{Failure, Instance, Kind, Refusal, Remedy, Servable};

/// Longest time that a runner stays away from the queue after failures before it looks again.
const AWAY_MAX: Duration = Duration::from_secs(1);

/// A runner and what its tasks share.
#[derive(Debug)]
pub(super) struct Replica {
    instance: Arc<dyn Instance>,
    /// A permit is held while the instance works on a request.
    turn: Semaphore,
    servable: Arc<Servable>,
    queue: Arc<Queue>,
    statistics: Arc<Statistics>,
    healthy: AtomicBool,
}

impl Replica {
    pub(super) fn new(
        instance: Arc<dyn Instance>,
        servable: &Arc<Servable>,
        queue: &Arc<Queue>,
        statistics: &Arc<Statistics>,
    ) -> Arc<Self> {
        Arc::new(Self {
            turn: Semaphore::new(instance.slots().unwrap_or(1)),
            instance,
            servable: Arc::clone(servable),
            queue: Arc::clone(queue),
            statistics: Arc::clone(statistics),
            healthy: AtomicBool::new(true),
        })
    }

    /// Runs batches until the queue is closed and empty.
    pub(super) async fn run(self: Arc<Self>) {
        while let Some(batch) = self.queue.next().await {
            self.run_batch(batch).await;
        }
    }

    async fn run_batch(&self, batch: Batch) {
        let mut requests = batch.into_requests();
        let taken = Instant::now();
        let inputs = match join(&mut requests) {
            Ok(inputs) => inputs,
            Err(error) => return fail_all(requests, &Failure::invalid(error)),
        };
        // Decided once: inputs that were not kept cannot be put back.
        let alternative = self.has_alternative();
        let kept = (requests.len() == 1 && alternative).then(|| inputs.clone());
        let joined = Instant::now();
        let turn = self.turn.acquire().await;
        if requests.iter().all(|request| request.reply.is_closed()) {
            // Everybody has left while the one before ran.
            return;
        }
        let begun = Instant::now();
        let Some(outcome) = self.ask(inputs, &mut requests).await else {
            return;
        };
        drop(turn);
        let came = Instant::now();
        match outcome {
            Ok(outputs) => {
                self.set_healthy(true);
                let timing = Timing {
                    // Another request may have been running.
                    queue: begun - joined,
                    input: joined - taken,
                    infer: came - begun,
                    output: Duration::ZERO,
                };
                self.answer(requests, outputs, taken, timing);
            }
            Err(Refusal {
                remedy: Remedy::Elsewhere(pause),
                ..
            }) if alternative => {
                self.set_healthy(false);
                if let ([one], Some(kept)) = (requests.as_mut_slice(), kept) {
                    one.inputs = kept;
                }
                self.queue.put_back(requests);
                tokio::time::sleep(pause.min(AWAY_MAX)).await;
            }
            Err(refusal) => self.failed(requests, refusal).await,
        }
    }

    /// Nothing if it was broken off because its client left.
    async fn ask(
        &self,
        inputs: Vec<Tensor>,
        requests: &mut [Pending],
    ) -> Option<Result<Vec<Tensor>, Refusal>> {
        let ([one], Some(_)) = (requests, self.instance.slots()) else {
            return Some(self.instance.ask(inputs).await);
        };
        let asked = match one.listener.clone() {
            Some(listener) => self.instance.tell(inputs, listener),
            None => self.instance.ask(inputs),
        };
        tokio::select! {
            outcome = asked => Some(outcome),
            () = one.reply.closed() => None,
        }
    }

    /// Whether another runner could take what this one cannot, and the queue is still fed.
    fn has_alternative(&self) -> bool {
        let own = usize::from(self.healthy.load(Ordering::Acquire));
        let others = self.queue.healthy().saturating_sub(own);
        others > 0 && !self.queue.is_closed()
    }

    /// Gives each request its part of the outputs.
    fn answer(&self, requests: Vec<Pending>, outputs: Vec<Tensor>, taken: Instant, mut timing: Timing) {
        let started = Instant::now();
        let outputs = match declared(&self.servable, outputs) {
            Ok(outputs) => outputs,
            Err(failure) => return fail_all(requests, &failure),
        };
        let rows: Vec<usize> = requests.iter().map(|request| request.rows).collect();
        let parts = match requests.len() {
            1 => Some(vec![outputs]),
            _ => split(&outputs, &rows),
        };
        let Some(parts) = parts else {
            let title = self.servable.title();
            let all = rows.iter().sum::<usize>();
            let message = format!(
                "release {title}: the model did not return {all} records for a batch of {all}, so its requests cannot be \
                 batched; serve it with a maximum batch size of 1"
            );
            return fail_all(requests, &Failure::new(Kind::Internal, message));
        };
        timing.output = started.elapsed();
        self.statistics.executed(rows.iter().sum(), timing);
        for (request, outputs) in requests.into_iter().zip(parts) {
            let timing = Timing {
                queue: taken.saturating_duration_since(request.arrived) + timing.queue,
                ..timing
            };
            let rows = request.rows;
            // A client that left does not read its answer.
            let _ = request.reply.send(Ok(Ran {
                outputs,
                rows,
                timing,
            }));
        }
    }

    /// A batch failed. If it held several requests, each is run alone, so that one bad request fails alone.
    async fn failed(&self, requests: Vec<Pending>, Refusal { failure, remedy }: Refusal) {
        self.set_healthy(!matches!(remedy, Remedy::Elsewhere(_)));
        if requests.len() == 1 || remedy != Remedy::Alone {
            return fail_all(requests, &failure);
        }
        for request in requests {
            if !request.reply.is_closed() {
                Box::pin(self.run_batch(Batch::new(request, 1))).await;
            }
        }
    }

    fn set_healthy(&self, healthy: bool) {
        if self.healthy.swap(healthy, Ordering::AcqRel) != healthy {
            self.queue.set_healthy(healthy);
        }
    }
}

fn fail_all(requests: Vec<Pending>, failure: &Failure) {
    for request in requests {
        let reply: Reply = Err(failure.clone());
        // A client that left does not read its answer.
        let _ = request.reply.send(reply);
    }
}
