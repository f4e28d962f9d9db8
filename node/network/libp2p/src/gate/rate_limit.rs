//! A rate limit on the hellos that are rejected for one source, because each costs signature checks and a request to the core.
//!
//! Connections that end before their hello do not count: parallel dials, reachability tests and health checks end that way.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use fieldmark_protocol::membership::Rejection;
use futures::future::BoxFuture;
use libp2p::core::ConnectedPoint;

use super::Gate;
use crate::handshakes::Source;
use crate::identity::NodeKey;
use crate::reach::ip_of;

/// Rejections for one source in a [`WINDOW`]. Generous, because members can share a NAT with removed nodes that keep retrying.
const REJECTIONS_MAX: u32 = 100;
const WINDOW: Duration = Duration::from_secs(10);
/// Sources that are remembered. The one with the oldest window makes room.
const SOURCES_MAX: usize = 1024;

/// Recent rejections, shared by all connections.
#[derive(Clone, Default)]
pub(super) struct RateLimit(Arc<Mutex<BTreeMap<Source, Window>>>);

impl RateLimit {
    /// The gate for one connection. Loopback is exempt, because an ingress outside `trusted_proxies` puts every peer there.
    pub(super) fn apply(&self, gate: Arc<dyn Gate>, endpoint: &ConnectedPoint) -> Arc<dyn Gate> {
        let ConnectedPoint::Listener {
            local_addr,
            send_back_addr,
        } = endpoint
        else {
            return gate;
        };
        if ip_of(send_back_addr).is_some_and(|ip| ip.to_canonical().is_loopback()) {
            return gate;
        }
        Arc::new(LimitedGate {
            gate,
            limit: self.clone(),
            source: Source::of(local_addr, send_back_addr),
        })
    }

    fn is_reached(&self, source: &Source, now: Instant) -> bool {
        self.windows()
            .get(source)
            .is_some_and(|window| now < window.end && window.rejections >= REJECTIONS_MAX)
    }

    fn count(&self, source: &Source, now: Instant) {
        let mut windows = self.windows();
        windows.retain(|_, window| now < window.end);
        let fresh = Window {
            end: now + WINDOW,
            rejections: 0,
        };
        windows.entry(source.clone()).or_insert(fresh).rejections += 1;
        if windows.len() > SOURCES_MAX {
            let oldest = windows.iter().min_by_key(|(_, window)| window.end);
            if let Some(oldest) = oldest.map(|(source, _)| source.clone()) {
                windows.remove(&oldest);
            }
        }
    }

    fn windows(&self) -> MutexGuard<'_, BTreeMap<Source, Window>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

struct Window {
    end: Instant,
    rejections: u32,
}

struct LimitedGate {
    gate: Arc<dyn Gate>,
    limit: RateLimit,
    source: Source,
}

impl Gate for LimitedGate {
    fn network_key(&self) -> &[u8; 32] {
        self.gate.network_key()
    }

    fn hello(&self, peer: NodeKey) -> Option<Vec<u8>> {
        self.gate.hello(peer)
    }

    fn verify(&self, peer: NodeKey, hello: Vec<u8>) -> BoxFuture<'_, Result<(), Rejection>> {
        Box::pin(async move {
            if self.limit.is_reached(&self.source, Instant::now()) {
                return Err(Rejection::Unavailable);
            }
            let mut attempt = Attempt {
                gate: self,
                is_admitted: false,
            };
            let admission = self.gate.verify(peer, hello).await;
            attempt.finish(admission.is_ok());
            admission
        })
    }
}

/// Counts when dropped, so that a peer cannot avoid the limit by disconnecting before the decision.
struct Attempt<'a> {
    gate: &'a LimitedGate,
    is_admitted: bool,
}

impl Attempt<'_> {
    const fn finish(&mut self, is_admitted: bool) {
        self.is_admitted = is_admitted;
    }
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        if !self.is_admitted {
            self.gate.limit.count(&self.gate.source, Instant::now());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use futures::{FutureExt as _, future};
    use libp2p::Multiaddr;

    use super::*;

    const TCP: &str = "/ip4/192.0.2.1/tcp/1";
    const QUIC: &str = "/ip4/192.0.2.1/udp/1/quic-v1";

    struct ByHello;

    impl Gate for ByHello {
        fn network_key(&self) -> &[u8; 32] {
            &[7; 32]
        }

        fn hello(&self, _: NodeKey) -> Option<Vec<u8>> {
            None
        }

        fn verify(&self, _: NodeKey, hello: Vec<u8>) -> BoxFuture<'_, Result<(), Rejection>> {
            match hello.as_slice() {
                b"member" => future::ok(()).boxed(),
                b"removed" => future::err(Rejection::Removed).boxed(),
                _ => future::pending().boxed(),
            }
        }
    }

    #[test]
    fn only_a_remote_source_of_many_failed_hellos_has_to_wait() {
        let limited = Err(Rejection::Unavailable);
        for (from, hello, member_from, expected) in [
            (TCP, "removed", TCP, limited),
            (TCP, "abandoned", TCP, limited),
            (TCP, "member", TCP, Ok(())),
            (TCP, "removed", "/ip4/192.0.2.2/tcp/1", Ok(())),
            (QUIC, "removed", TCP, Ok(())),
            ("/ip6/::1/tcp/1", "removed", "/ip6/::1/tcp/1", Ok(())),
        ] {
            let limit = RateLimit::default();
            let verify = |from: &str, hello: &str| {
                let endpoint = ConnectedPoint::Listener {
                    local_addr: Multiaddr::empty(),
                    send_back_addr: from.parse().unwrap(),
                };
                limit
                    .apply(Arc::new(ByHello), &endpoint)
                    .verify([1; 32], hello.into())
                    .now_or_never()
            };
            for _ in 0..REJECTIONS_MAX {
                assert_ne!(verify(from, hello), Some(limited));
            }
            assert_eq!(
                verify(member_from, "member"),
                Some(expected),
                "{hello} from {from}"
            );
        }
    }

    #[test]
    fn rejections_expire_and_their_table_is_bounded() {
        let (limit, now) = (RateLimit::default(), Instant::now());
        let source = |bits| Source::Tcp(Ipv4Addr::from_bits(bits).into());
        (0..REJECTIONS_MAX).for_each(|_| limit.count(&source(0), now));
        assert!(limit.is_reached(&source(0), now));
        assert!(!limit.is_reached(&source(0), now + WINDOW));
        (1..2000).for_each(|bits| limit.count(&source(bits), now));
        assert_eq!(limit.windows().len(), SOURCES_MAX);
    }
}
