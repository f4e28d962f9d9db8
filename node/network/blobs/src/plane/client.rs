//! The fetching side: connects to the providers that the schedule names, until nothing of a blob is missing or none of them has
//! more.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use fieldmark_libp2p::NodeKey;
use fieldmark_store::{BlobError, BlobHash, BlobStore, Opened, groups};
use fieldmark_swarm::Offer;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use tokio::sync::{mpsc, watch};
use tokio::task::spawn_blocking;
use tokio::time::{MissedTickBehavior, interval};

use super::link::Link;
use super::progress::{FetchReport, Progress};
use super::transfer::Transfer;
use super::{BlobEndpoint, Wanted};
use crate::error::{FetchError, Unfinished};
use crate::provider::Provider;

/// Time between two looks at the schedule's deadlines, the readers and new providers.
const TICK: Duration = Duration::from_millis(50);
/// How often, and how long each time, a fetch waits for one of the same blob that was cancelled a moment ago: the
/// groups that it had are still being written.
const CANCELLED_TRIES: u32 = 50;
const CANCELLED_PAUSE: Duration = Duration::from_millis(20);

impl BlobEndpoint {
    /// [`Self::fetch_from`] one provider.
    ///
    /// # Errors
    /// [`FetchError`] names the provider and what it did, or what the store lacks.
    pub async fn fetch(
        &self,
        provider: &Provider,
        hash: BlobHash,
        size: u64,
        progress: Option<mpsc::Sender<Progress>>,
    ) -> Result<FetchReport, FetchError> {
        let (_, providers) = watch::channel(vec![provider.clone()]);
        let fetched = self.fetch_from(providers, hash, size, progress).await;
        fetched.map_err(|mut failed| {
            failed
                .errors
                .pop()
                .map_or(FetchError::NoProvider, |(_, error)| error)
        })
    }

    /// Fetches what is missing of a blob into the store, from several providers at once; afterwards the blob is complete.
    ///
    /// `providers` lists the best first, and may grow at its end while the fetch runs. They may have only parts of the blob. All
    /// addresses of a provider are tried, shortly one after the other, then the carrier. `size` is the size that
    /// the blob was announced with. `progress` gets a value each time that groups were written, as long as it has
    /// room; a full channel never slows the fetch. Call it again, with these or other providers, after a failure or a
    /// kill: it goes on where it was. Dropping the future ends the fetch at once, and what had arrived stays.
    ///
    /// It removes nothing where room is lacking: that is for those who know what is needed, by
    /// [`BlobStore::make_room_for`].
    ///
    /// # Errors
    /// [`Unfinished`] when the store fails, or no provider that works has a missing group.
    pub async fn fetch_from(
        &self,
        providers: watch::Receiver<Vec<Provider>>,
        hash: BlobHash,
        size: u64,
        progress: Option<mpsc::Sender<Progress>>,
    ) -> Result<FetchReport, Unfinished> {
        let wanted = Wanted { hash, release: None };
        self.fetch_into(&self.inner.store, providers, wanted, size, progress)
            .await
    }

    /// [`Self::fetch_from`] into any store, and for a file of a restricted release.
    ///
    /// # Errors
    /// As [`Self::fetch_from`].
    pub async fn fetch_into(
        &self,
        store: &BlobStore,
        providers: watch::Receiver<Vec<Provider>>,
        Wanted { hash, release }: Wanted,
        size: u64,
        progress: Option<mpsc::Sender<Progress>>,
    ) -> Result<FetchReport, Unfinished> {
        // The semaphore is never closed.
        let _turn = match store.preferred(&hash).is_empty() {
            true => self.inner.fetches.acquire().await.ok(),
            false => None,
        };
        let Opened::Partial(partial) = open(store, hash, size).await? else {
            return Ok(FetchReport {
                groups_before: groups(size),
                ..FetchReport::default()
            });
        };
        let transfer = Arc::new(Transfer::new(hash, size, partial, progress));
        let errors = self.run(&transfer, release, &providers).await;
        let (mut changes, last) = (transfer.changes(), Arc::clone(&transfer));
        let finished = spawn_blocking(move || last.partial.finish()).await;
        let report = transfer.tally.report();
        // Threads may still be writing the last rows, and hold the blob until they end.
        drop(transfer);
        while changes.changed().await.is_ok() {}
        let errors = match finished {
            Ok(Ok(true)) => return Ok(report),
            Ok(Ok(false)) if errors.is_empty() => vec![(None, FetchError::NoProvider)],
            Ok(Ok(false)) => errors,
            Ok(Err(error)) => vec![(None, error.into())],
            Err(_) => vec![(None, FetchError::Stopped)],
        };
        let bytes = report.bytes;
        Err(Unfinished { bytes, errors })
    }

    /// Runs a link to each provider until the blob is complete, or returns why it is not.
    async fn run(
        &self,
        transfer: &Arc<Transfer>,
        release: Option<[u8; 32]>,
        listed: &watch::Receiver<Vec<Provider>>,
    ) -> Vec<(Option<NodeKey>, FetchError)> {
        let (mut providers, mut errors) = (Vec::<Provider>::new(), BTreeMap::new());
        let (mut links, mut changes) = (FuturesUnordered::new(), transfer.changes());
        let mut ticks = interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let follow_readers = || {
            let readers = self.inner.store.preferred(&transfer.hash);
            transfer.update(|schedule, _| schedule.prefer(readers));
        };
        follow_readers();
        loop {
            for provider in listed.borrow().iter().skip(providers.len()) {
                transfer.with(|schedule, _| schedule.add_provider());
                providers.push(provider.clone());
            }
            while let Some(id) = transfer.with(|schedule, now| schedule.next_to_connect(now)) {
                let Some(provider) = providers.get(id).cloned() else {
                    break;
                };
                let link = Link {
                    inner: &self.inner,
                    transfer,
                    id,
                    provider,
                    release,
                };
                links.push(async move { (id, link.run().await) }.boxed());
            }
            if transfer.with(|schedule, now| schedule.is_complete() || schedule.is_exhausted(now)) {
                break;
            }
            tokio::select! {
                Some((id, error)) = links.next() => {
                    if matches!(error, FetchError::Store(_) | FetchError::Stopped) {
                        return vec![(None, error)];
                    }
                    tracing::debug!(%error, "a provider failed");
                    transfer.update(|schedule, now| schedule.failed(id, error.may_pass(), now));
                    errors.insert(id, error);
                }
                _ = ticks.tick() => follow_readers(),
                _ = changes.changed() => {}
            }
        }
        let error_of = |(id, provider): (usize, &Provider)| {
            let (peer, hash) = (provider.node_key, transfer.hash);
            let error = transfer.with(|schedule, _| match schedule.offer(id) {
                Some(Offer::Nothing) => Some(FetchError::NotOffered { peer, hash }),
                Some(_) => Some(FetchError::Incomplete { peer, hash }),
                None => errors.remove(&id),
            });
            Some((Some(peer), error?))
        };
        providers.iter().enumerate().filter_map(error_of).collect()
    }
}

async fn open(store: &BlobStore, hash: BlobHash, size: u64) -> Result<Opened, FetchError> {
    let mut tries = 0;
    loop {
        let store = store.clone();
        let opened = spawn_blocking(move || {
            store.has_room_for(&hash, size)?;
            store.open_partial(&hash, size)
        })
        .await;
        match opened.map_err(|_| FetchError::Stopped)? {
            Err(BlobError::InUse { .. }) if tries < CANCELLED_TRIES => tries += 1,
            opened => return Ok(opened?),
        }
        tokio::time::sleep(CANCELLED_PAUSE).await;
    }
}
