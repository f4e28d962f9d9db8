//! The ways to one provider of a fetch: QUIC, and the carrier while QUIC does not connect.
//!
//! A way that fails leaves what it brought, and the next one goes on there. Only the line is a reason to take
//! another way: a provider that lacks the blob, or sends wrong bytes, does so on every one.

use std::future::pending;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use fieldmark_store::AcceptError;
use fieldmark_swarm::ProviderId;
use futures::FutureExt as _;
use quinn::{Connection, VarInt};
use tokio::time::timeout;

use super::Inner;
use super::carried::Carried;
use super::direct::Direct;
use super::intake::{Inlet, Intake};
use super::order::{Order, Way};
use super::reach::{self, HEAD_START, Reached};
use super::transfer::Transfer;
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
    /// Fetches until every way has failed, or the provider is not admitted.
    pub(super) async fn run(&self) -> FetchError {
        let peer = self.provider.node_key;
        tokio::select! {
            biased;
            () = self.inner.server.until_excluded(&peer) => FetchError::NotAdmitted { peer },
            error = self.ways().boxed() => error,
        }
    }

    async fn ways(&self) -> FetchError {
        let (peer, addrs) = (self.provider.node_key, self.addrs());
        let connecting = reach::connect(self.inner, &peer, &addrs, self.patience())
            .boxed()
            .shared();
        let Some(carrier) = &self.inner.carrier else {
            return self.direct(connecting.await).await;
        };
        // A firewall may drop UDP silently, so the carrier does not wait for the handshake to time out.
        let is_prompt = !self.inner.deaf.contains(&peer)
            && matches!(timeout(HEAD_START, connecting.clone()).await, Ok(Ok(_)));
        if !is_prompt {
            if !addrs.is_empty() {
                self.inner.deaf.insert(peer);
            }
            let connected = async {
                if connecting.clone().await.is_err() {
                    pending().await
                }
            };
            let error = self.carried(carrier, connected).await;
            if !error.is_of_the_line() {
                return error;
            }
            if let Err(tried) = connecting.clone().await {
                return FetchError::Unreachable { peer, tried }.and(error, peer);
            }
        }
        let first = self.direct(connecting.await).await;
        if !first.is_of_the_line() {
            return first;
        }
        let second = self.carried(carrier, pending()).await;
        if second.is_of_the_line() {
            first.and(second, peer)
        } else {
            second
        }
    }

    /// Time for all of the provider's addresses.
    fn patience(&self) -> Duration {
        match self.inner.carrier {
            Some(_) => self.inner.limits.reach_timeout,
            None => self.inner.limits.connect_timeout,
        }
    }

    /// Uses a QUIC connection, and connects again as long as that brings groups.
    async fn direct(&self, mut reached: Reached) -> FetchError {
        let peer = self.provider.node_key;
        let mut addrs = self.addrs();
        let mut lost: Option<FetchError> = None;
        loop {
            let (connection, at) = match reached {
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
            reached = reach::connect(self.inner, &peer, &addrs, self.patience()).await;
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
        self.fetch(&order, way, (intake, inlet), pending()).await
    }

    async fn carried(&self, carrier: &Carrier, replaced: impl Future<Output = ()>) -> FetchError {
        let order = self.order(None);
        let (intake, inlet) = Intake::start(Arc::clone(self.transfer), self.id);
        let way = Carried::new(carrier, &order, inlet.clone());
        self.fetch(&order, way, (intake, inlet), replaced).await.1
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

    /// Uses a way until it fails or is `replaced`, and returns how many new groups it brought. What was wrong with them says more
    /// than how the way ended.
    async fn fetch(
        &self,
        order: &Order,
        way: impl Way,
        (intake, inlet): (Intake, Inlet),
        replaced: impl Future<Output = ()>,
    ) -> (u32, FetchError) {
        let error = tokio::select! {
            error = self.transfer.drive(self.id, order, &way) => error,
            () = inlet.closed() => FetchError::Stopped,
            () = replaced => order.lost(&"replaced by a direct connection"),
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
