//! The runners of one model version, and the bounded queue in front of them.
//!
//! Each runner has a task that takes what waits, puts it together where that is allowed, and hands it over.
//! Where nothing is put together, a second task per runner has the next request ready when the first comes
//! back. A request whose client left is dropped while it waits; one that runs is run to its end. A
//! language model has a task for each of its slots instead, and stops when its client leaves.
//!
//! Requests run together only when the owner asks for it and every input and output has -1 first: that multiplies the
//! throughput, and is wrong for models that mix records (batch normalisation in training mode, a sequence whose first size
//! is its length), which no shape tells. A batch that fails is run again one request at a time, so none can fail another.

mod batch;
mod pending;
mod queue;
mod replica;

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use fieldmark_supervisor::{Listener, RunnerStatus};
use fieldmark_tensors::{Arena, Tensor};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use crate::request::declared;
use crate::statistics::{Statistics, Timing};
use crate::{Failure, Instance, Servable};
use pending::Pending;
use queue::Queue;
use replica::Replica;

/// An answer of a runner, and how long its parts took.
#[derive(Debug)]
pub(crate) struct Ran {
    pub(crate) outputs: Vec<Tensor>,
    pub(crate) rows: usize,
    pub(crate) timing: Timing,
}

/// What comes back for a request.
pub(crate) type Reply = Result<Ran, Failure>;

/// A model's runners.
#[derive(Debug)]
pub(crate) struct Pool {
    queue: Arc<Queue>,
    instances: Vec<Arc<dyn Instance>>,
    tasks: Mutex<Vec<JoinHandle<()>>>,
    arena: Option<Arena>,
    /// Whether the first size of every tensor is the number of records.
    by_record: bool,
}

impl Pool {
    /// Starts every runner and warms it up.
    ///
    /// # Errors
    /// If a runner does not start, or fails on the warm-up.
    pub(crate) async fn start(
        servable: &Arc<Servable>,
        statistics: &Arc<Statistics>,
    ) -> Result<Self, Failure> {
        let count = servable.options.replicas.max(1);
        let arena = servable.backend.arena();
        let starting = (0..count).map(|_| started(servable, arena.clone()));
        let instances = futures::future::try_join_all(starting).await?;
        let queue = Arc::new(Queue::new(servable, count));
        let tasks_each = if servable.batch_max() > 1 { 1 } else { 2 };
        let mut tasks = Vec::new();
        for instance in &instances {
            let replica = Replica::new(Arc::clone(instance), servable, &queue, statistics);
            for _ in 0..instance.slots().unwrap_or(tasks_each) {
                tasks.push(tokio::spawn(Arc::clone(&replica).run()));
            }
        }
        Ok(Self {
            queue,
            instances,
            tasks: Mutex::new(tasks),
            arena,
            by_record: servable.is_by_record(),
        })
    }

    /// Puts a request into the queue. Dropping the receiver takes it out again.
    ///
    /// # Errors
    /// If the queue is full.
    pub(crate) fn submit(
        &self,
        inputs: Vec<Tensor>,
        parameters: Option<Tensor>,
        listener: Option<Listener>,
    ) -> Result<oneshot::Receiver<Reply>, Failure> {
        let (reply, answer) = oneshot::channel();
        let inputs = inputs
            .into_iter()
            .map(|input| match &self.arena {
                Some(arena) => input.share(arena),
                None => input,
            })
            .collect();
        let mut pending = Pending::new(inputs, self.by_record && listener.is_none(), reply);
        // Parameters apply to a whole call of the model.
        pending.joinable &= parameters.is_none();
        pending.inputs.extend(parameters);
        self.queue.push(Pending { listener, ..pending })?;
        Ok(answer)
    }

    /// The first runner, for work that bypasses the queue.
    pub(crate) fn first(&self) -> Option<&Arc<dyn Instance>> {
        self.instances.first()
    }

    /// Drops requests that nobody waits for any more.
    pub(crate) fn prune(&self) {
        self.queue.prune();
    }

    /// Memory that all runners of the model share with the server, for large tensors.
    pub(crate) fn arena(&self) -> Option<&Arena> {
        self.arena.as_ref()
    }

    /// Whether its runners are those of a language model.
    pub(crate) fn has_slots(&self) -> bool {
        self.instances.iter().all(|instance| instance.slots().is_some())
    }

    /// Requests that wait.
    pub(crate) fn waiting(&self) -> usize {
        self.queue.waiting()
    }

    /// Whether a runner is there that is not waiting after failures. One whose wait is over is: the next request
    /// starts it.
    pub(crate) fn is_healthy(&self) -> bool {
        let now = Instant::now();
        let waits = |status: RunnerStatus| status.pause.is_some_and(|pause| pause.until > now);
        !self.status().into_iter().all(waits)
    }

    /// What the runners are doing.
    pub(crate) fn status(&self) -> Vec<RunnerStatus> {
        self.instances.iter().map(|instance| instance.status()).collect()
    }

    /// Runs what waits, then ends the runners.
    pub(crate) async fn close(&self) {
        self.queue.close();
        let tasks = std::mem::take(&mut *self.tasks.lock().unwrap_or_else(PoisonError::into_inner));
        for task in tasks {
            // A task that panicked has ended as well; its runner is ended below.
            let _ = task.await;
        }
        futures::future::join_all(self.instances.iter().map(|instance| instance.close())).await;
    }

    /// Ends the runners at once; running and waiting requests fail.
    pub(crate) async fn kill(&self) {
        self.queue.close();
        futures::future::join_all(self.instances.iter().map(|instance| instance.kill())).await;
    }
}

impl Drop for Pool {
    /// The tasks end when nothing waits any more, and the runners with them.
    fn drop(&mut self) {
        self.queue.close();
        for instance in &self.instances {
            instance.abandon();
        }
    }
}

/// One instance, started and warmed up.
async fn started(servable: &Servable, arena: Option<Arena>) -> Result<Arc<dyn Instance>, Failure> {
    let instance = servable.backend.start(arena).await?;
    if !servable.options.warm_up.is_empty()
        && let Err(failure) = warm_up(servable, instance.as_ref()).await
    {
        instance.close().await;
        return Err(failure);
    }
    Ok(instance.into())
}

async fn warm_up(servable: &Servable, instance: &dyn Instance) -> Result<(), Failure> {
    let fail = |cause: &dyn std::fmt::Display| {
        let title = servable.title();
        Failure::new(
            crate::Kind::Internal,
            format!("release {title}: failed on its sample input: {cause}"),
        )
    };
    let outputs = instance.ask(servable.options.warm_up.clone()).await;
    let outputs = outputs.map_err(|refusal| fail(&refusal.failure))?;
    declared(servable, outputs).map_err(|failure| fail(&failure))?;
    Ok(())
}

#[cfg(test)]
mod tests;
