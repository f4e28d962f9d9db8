//! The ways to one provider of a fetch, one after the other.
//!
//! A way that fails leaves what it brought, and the next one goes on there. Only the line is a reason to take
//! another way: a provider that lacks the blob, or sends wrong bytes, does so on every one.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use fieldmark_store::AcceptError;
use fieldmark_swarm::ProviderId;
use quinn::{Connection, VarInt};

use super::carried::Carried;
use super::direct::Direct;
use super::intake::{Inlet, Intake};
use super::order::{Order, Way};
use super::transfer::Transfer;
use super::{Inner, reach};
use crate::error::FetchError;
use crate::provider::{Carrier, Provider};

/// Most addresses of a provider that are tried.
const ADDRS_MAX: usize = 16;
/// Most full-size requests at one provider, whatever is configured.
const FETCH_STREAMS_MAX: u32 = 8;

/// One provider of one fetch.
pub(super) struct Link<'a> {
    pub(super) inner: &'a Inner,
    pub(super) transfer: &'a Arc<Transfer>,
    pub(super) id: ProviderId,
    pub(super) provider: Provider,
    pub(super) release: Option<[u8; 32]>,
}

/// Ends a connection when the fetch ends or is dropped, so that the provider stops sending at once.
struct Open(Connection);

impl Drop for Open {
    fn drop(&mut self) {
        self.0.close(VarInt::from_u32(0), b"done");
    }
}

impl Link<'_> {
    /// Takes the ways in turn, the carrier first where the addresses were silent a moment ago, until all have failed.
    pub(super) async fn run(&self) -> FetchError {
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
        if !first.is_of_the_line() {
            return first;
        }
        let second = if carried_first {
            self.direct(patience).await
        } else {
            self.carried(carrier).await
        };
        if second.is_of_the_line() {
            first.and(second, peer)
        } else {
            second
        }
    }

    /// Connects to the provider's addresses, again and again as long as that brings groups.
    async fn direct(&self, patience: Duration) -> FetchError {
        let peer = self.provider.node_key;
        let mut addrs = self.addrs();
        let mut lost: Option<FetchError> = None;
        loop {
            let (connection, at) = match reach::connect(self.inner, &peer, &addrs, patience).await {
                Ok(reached) => reached,
                Err(tried) => {
                    self.inner.deaf.insert(peer);
                    let unreachable = FetchError::Unreachable { peer, tried };
                    return match lost {
                        Some(lost) => lost.and(unreachable, peer),
                        None => unreachable,
                    };
                }
            };
            self.inner.deaf.remove(&peer);
            let (groups, error) = self.over(&Open(connection), at).await;
            if groups == 0 {
                addrs.retain(|addr| *addr != at);
            }
            if addrs.is_empty() || !error.is_of_the_line() {
                return error;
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

    async fn over(&self, connection: &Open, at: SocketAddr) -> (u32, FetchError) {
        let limits = &self.inner.limits;
        let streams = limits.fetch_streams.clamp(1, FETCH_STREAMS_MAX);
        let order = self.order(Some(at));
        let (intake, inlet) = Intake::start(Arc::clone(self.transfer), self.id);
        let way = Direct::new(
            &connection.0,
            &order,
            inlet.clone(),
            limits.no_progress_timeout,
            streams,
        );
        self.fetch(&order, way, intake, inlet).await
    }

    async fn carried(&self, carrier: &Carrier) -> FetchError {
        let order = self.order(None);
        let (intake, inlet) = Intake::start(Arc::clone(self.transfer), self.id);
        let way = Carried::new(carrier, &order, inlet.clone());
        self.fetch(&order, way, intake, inlet).await.1
    }

    fn order(&self, at: Option<SocketAddr>) -> Order {
        Order {
            peer: self.provider.node_key,
            at,
            hash: self.transfer.hash,
            size: self.transfer.size,
            release: self.release,
        }
    }

    /// Uses a way until it fails, and returns how many new groups it brought. What was wrong with them says more than how the
    /// way ended.
    async fn fetch(&self, order: &Order, way: impl Way, intake: Intake, inlet: Inlet) -> (u32, FetchError) {
        let error = tokio::select! {
            error = self.transfer.drive(self.id, order, &way) => error,
            () = inlet.closed() => FetchError::Stopped,
        };
        drop((way, inlet));
        let written = intake.end().await;
        self.transfer.update(|schedule, _| schedule.disconnected(self.id));
        let (peer, hash) = (order.peer, order.hash);
        match written {
            Some(Ok(groups)) => (groups, error),
            Some(Err(AcceptError::Store(error))) => (0, error.into()),
            Some(Err(AcceptError::Bad { group })) => (0, FetchError::BadGroup { peer, hash, group }),
            None => (0, FetchError::Stopped),
        }
    }
}
