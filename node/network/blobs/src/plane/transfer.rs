//! What the connections of one fetch share: the incomplete blob, and the [`Schedule`] whose actions they carry out.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use fieldmark_store::{AcceptError, BlobHash, Partial, groups};
use fieldmark_swarm::{Action, ProviderId, RequestId, Schedule};
use futures::future::{AbortHandle, Abortable, BoxFuture};
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use tokio::sync::{mpsc, watch};

use super::order::{Order, Way};
use super::progress::{Progress, Tally};
use crate::error::FetchError;
use crate::wire::Frames;

/// One fetch of one blob.
#[derive(Debug)]
pub(super) struct Transfer {
    pub(super) hash: BlobHash,
    pub(super) size: u64,
    pub(super) partial: Partial,
    pub(super) tally: Tally,
    schedule: Mutex<Schedule>,
    started: Instant,
    /// Wakes the connections. It is dropped after `partial`, so a closed receiver means that the blob is released.
    changed: watch::Sender<()>,
}

/// A request or an inquiry under way; a request returns its id.
type Running<'a> = BoxFuture<'a, Result<Option<RequestId>, FetchError>>;

impl Transfer {
    pub(super) fn new(
        hash: BlobHash,
        size: u64,
        partial: Partial,
        progress: Option<mpsc::Sender<Progress>>,
    ) -> Self {
        let missing = partial.missing().into_iter().collect();
        let seed = RandomState::new().hash_one(hash);
        Self {
            hash,
            size,
            tally: Tally::new(size, partial.present(), progress),
            partial,
            schedule: Mutex::new(Schedule::new(groups(size), missing, seed, 0)),
            started: Instant::now(),
            changed: watch::Sender::new(()),
        }
    }

    /// Uses the schedule, with the time, without waking anybody.
    pub(super) fn with<T>(&self, work: impl FnOnce(&mut Schedule, u64) -> T) -> T {
        let mut schedule = self.schedule();
        let now = u64::try_from(self.started.elapsed().as_millis()).unwrap_or_default();
        work(&mut schedule, now)
    }

    /// Changes the schedule, and has every connection look at it again.
    pub(super) fn update<T>(&self, change: impl FnOnce(&mut Schedule, u64) -> T) -> T {
        let result = self.with(change);
        self.changed.send_replace(());
        result
    }

    pub(super) fn changes(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }

    /// Verifies and writes consecutive groups from a provider; returns how many of them were new. Blocks on the disk.
    pub(super) fn accept(
        &self,
        provider: ProviderId,
        first: u32,
        frames: Frames<'_>,
    ) -> Result<u32, AcceptError> {
        let accepted = self.partial.accept(first, frames);
        let written = match &accepted {
            Ok(run) => run.clone(),
            Err(AcceptError::Bad { group }) => first..*group,
            Err(AcceptError::Store(_)) => first..first,
        };
        // Counted under the schedule's lock, so that whoever sees the blob complete also sees the whole count.
        let new = self.update(|schedule, now| {
            let new = schedule.received(provider, written, now);
            new.runs().iter().for_each(|run| self.tally.add(run.clone()));
            new.len()
        });
        accepted.map(|_| new)
    }

    /// Does on a connection what the schedule wants, until the connection fails. A fetch that is over drops this future.
    pub(super) async fn drive(&self, provider: ProviderId, order: &Order, way: &impl Way) -> FetchError {
        self.update(|schedule, _| schedule.connected(provider, way.capacity()));
        let mut changes = self.changes();
        let mut running = FuturesUnordered::<Running<'_>>::new();
        let mut requests = BTreeMap::<RequestId, AbortHandle>::new();
        loop {
            while let Some(action) = self.with(|schedule, now| schedule.poll(provider, now)) {
                match action {
                    Action::Inquire => running.push(self.inquire(provider, order, way).boxed()),
                    Action::Request { id, groups } => {
                        let (handle, registration) = AbortHandle::new_pair();
                        requests.insert(id, handle);
                        let asking = Abortable::new(way.ask(groups), registration);
                        let asking = asking.map(move |ended| ended.unwrap_or(Ok(())).map(|()| Some(id)));
                        running.push(asking.boxed());
                    }
                    Action::Cancel { id } => requests.remove(&id).iter().for_each(AbortHandle::abort),
                }
            }
            tokio::select! {
                Some(ended) = running.next() => match ended {
                    Ok(request) => drop(request.and_then(|id| requests.remove(&id))),
                    Err(error) => return error,
                },
                _ = changes.changed() => {}
            }
        }
    }

    async fn inquire(
        &self,
        provider: ProviderId,
        order: &Order,
        way: &impl Way,
    ) -> Result<Option<RequestId>, FetchError> {
        let offer = order.offer(&way.inquire().await?)?;
        self.update(|schedule, now| schedule.offered(provider, offer, now));
        Ok(None)
    }

    fn schedule(&self) -> MutexGuard<'_, Schedule> {
        self.schedule.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
