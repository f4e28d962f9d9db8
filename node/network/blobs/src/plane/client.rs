//! The fetching side: the ways to a provider, one after the other, until nothing of a blob is missing.
//!
//! A way that fails leaves what it brought, and the next one goes on there. Only the line is a reason to take
//! another way: a provider that lacks the blob, or sends wrong bytes, does so on every one.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use fieldmark_store::{AcceptError, BlobError, BlobHash, BlobStore, Opened, Partial, groups};
use quinn::{Connection, VarInt};
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;

use super::carried::{self, Carried};
use super::direct::Direct;
use super::intake::{Inlet, Intake};
use super::order::Order;
use super::progress::{FetchReport, Progress, Tally};
use super::{BlobEndpoint, Inner, reach};
use crate::error::FetchError;
use crate::provider::{Carrier, Provider};

/// Most addresses of a provider that are tried.
const ADDRS_MAX: usize = 16;
/// Most streams of a fetch, whatever is configured.
const FETCH_STREAMS_MAX: u32 = 16;
/// How often, and how long each time, a fetch waits for one of the same blob that was cancelled a moment ago: the
/// groups that it had are still being written.
const CANCELLED_TRIES: u32 = 50;
const CANCELLED_PAUSE: Duration = Duration::from_millis(20);

impl BlobEndpoint {
    /// Fetches what is missing of a blob into the store; afterwards the blob is complete.
    ///
    /// All addresses of the provider are tried, shortly one after the other, then the carrier. `size` is the size that
    /// the blob was announced with. `progress` gets a value each time that groups were written, as long as it has
    /// room; a full channel never slows the fetch. Call it again, with this or another provider, after a failure or a
    /// kill: it goes on where it was. Dropping the future ends the fetch at once, and what had arrived stays.
    ///
    /// It removes nothing where room is lacking: that is for those who know what is needed, by
    /// [`BlobStore::make_room_for`].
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
        // The semaphore is never closed.
        let _turn = self.inner.fetches.acquire().await.ok();
        let partial = match open(&self.inner.store, hash, size).await? {
            Opened::Complete => {
                return Ok(FetchReport {
                    groups_before: groups(size),
                    ..FetchReport::default()
                });
            }
            Opened::Partial(partial) => Arc::new(partial),
        };
        let fetch = Fetch {
            inner: &self.inner,
            provider,
            blob: (hash, size),
            tally: Arc::new(Tally::new(size, partial.present(), progress)),
            partial: Arc::clone(&partial),
        };
        fetch.run().await?;
        let finished = spawn_blocking(move || partial.finish()).await;
        if finished.map_err(|_| FetchError::Stopped)?? {
            return Ok(fetch.tally.report());
        }
        Err(FetchError::Protocol {
            peer: provider.node_key,
            what: "groups are missing at the end",
        })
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

/// One fetch from one provider.
struct Fetch<'a> {
    inner: &'a Inner,
    provider: &'a Provider,
    blob: (BlobHash, u64),
    partial: Arc<Partial>,
    tally: Arc<Tally>,
}

/// Ends a connection when the fetch ends or is dropped, so that the provider stops sending at once.
struct Open(Connection);

impl Drop for Open {
    fn drop(&mut self) {
        self.0.close(VarInt::from_u32(0), b"done");
    }
}

impl Fetch<'_> {
    /// Takes the ways in turn, the carrier first where the addresses were silent a moment ago.
    async fn run(&self) -> Result<(), FetchError> {
        let peer = self.provider.node_key;
        let Some(carrier) = &self.inner.carrier else {
            return self.direct(self.inner.limits.connect_timeout).await;
        };
        let patience = self.inner.limits.reach_timeout;
        let carried_first = self.provider.addrs.is_empty() || self.inner.deaf.contains(&peer);
        let first = if carried_first {
            self.carried(carrier).await
        } else {
            self.direct(patience).await
        };
        let failure = match first {
            Err(error) if error.is_of_the_line() => error,
            done => return done,
        };
        let second = if carried_first {
            self.direct(patience).await
        } else {
            self.carried(carrier).await
        };
        second.map_err(|error| {
            if error.is_of_the_line() {
                failure.and(error, peer)
            } else {
                error
            }
        })
    }

    /// Connects to the provider's addresses, again and again as long as that brings groups.
    async fn direct(&self, patience: Duration) -> Result<(), FetchError> {
        let peer = self.provider.node_key;
        let mut addrs = self.addrs();
        let mut lost: Option<FetchError> = None;
        loop {
            let (connection, at) = match reach::connect(self.inner, &peer, &addrs, patience).await {
                Ok(reached) => reached,
                Err(tried) => {
                    self.inner.deaf.insert(peer);
                    let unreachable = FetchError::Unreachable { peer, tried };
                    return Err(match lost {
                        Some(lost) => lost.and(unreachable, peer),
                        None => unreachable,
                    });
                }
            };
            self.inner.deaf.remove(&peer);
            let before = self.partial.present();
            let error = match self.over(&Open(connection), at).await {
                Err(error) if error.is_of_the_line() => error,
                done => return done,
            };
            if self.partial.present() == before {
                addrs.retain(|addr| *addr != at);
            }
            if addrs.is_empty() {
                return Err(error);
            }
            lost = Some(error);
        }
    }

    /// The provider's addresses, each once.
    fn addrs(&self) -> Vec<SocketAddr> {
        let mut addrs = Vec::new();
        for addr in &self.provider.addrs {
            if !addrs.contains(addr) && addrs.len() < ADDRS_MAX {
                addrs.push(*addr);
            }
        }
        addrs
    }

    async fn over(&self, connection: &Open, at: SocketAddr) -> Result<(), FetchError> {
        let limits = &self.inner.limits;
        let streams = limits.fetch_streams.clamp(1, FETCH_STREAMS_MAX);
        let order = self.order(Some(at));
        let (intake, inlet) = self.intake();
        let outcome = {
            let way = Direct::new(&connection.0, &order, inlet, limits.no_progress_timeout, streams);
            order.run(&way, streams).await
        };
        self.written(intake, outcome).await
    }

    async fn carried(&self, carrier: &Carrier) -> Result<(), FetchError> {
        let order = self.order(None);
        let (intake, inlet) = self.intake();
        let outcome = {
            let way = Carried::new(carrier, &order, inlet);
            order.run(&way, carried::REQUESTS).await
        };
        self.written(intake, outcome).await
    }

    fn order(&self, at: Option<SocketAddr>) -> Order {
        Order::new(self.provider.node_key, at, self.blob, self.partial.missing())
    }

    fn intake(&self) -> (Intake, Inlet) {
        Intake::start(Arc::clone(&self.partial), Arc::clone(&self.tally))
    }

    /// Waits until what came is written. What was wrong with it says more than how the way ended.
    async fn written(&self, intake: Intake, outcome: Result<(), FetchError>) -> Result<(), FetchError> {
        match intake.end().await.ok_or(FetchError::Stopped)? {
            Ok(()) => outcome,
            Err(AcceptError::Store(error)) => Err(error.into()),
            Err(AcceptError::Bad { group }) => Err(FetchError::BadGroup {
                peer: self.provider.node_key,
                hash: self.blob.0,
                group,
            }),
        }
    }
}
