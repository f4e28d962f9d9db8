//! Connections that pass a company's firewall: libp2p's WebSocket transport over TLS, and TCP through an HTTP proxy.
//!
//! This transport yields byte streams; `transport` runs Noise and yamux inside them.

use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use futures::future::{self, BoxFuture};
use futures::{FutureExt as _, TryFutureExt as _};
use libp2p::core::transport::{DialOpts, ListenerId, PortUse, TransportError, TransportEvent};
use libp2p::multiaddr::Protocol;
use libp2p::{Multiaddr, Transport};
use tokio::io::{AsyncRead, AsyncReadExt as _};

use crate::config::NetConfig;
use crate::error::NetError;
use crate::reach::{Scope, scope_of};
use crate::transport::Stream;

pub(crate) mod address;
pub(crate) mod egress;
pub(crate) mod failure;
pub(crate) mod listener;
mod stream;

use address::{HTTPS_PORT, Target};
use egress::Egress;
use failure::{ConnectError, Step};
use listener::Listener;

/// The head start of QUIC. libp2p ranks host names separately from public IP addresses, and would dial both at once.
const WEB_DELAY: Duration = Duration::from_millis(500);
/// The head start of direct and web connections over plain TCP through the proxy.
const TUNNEL_DELAY: Duration = Duration::from_millis(1500);
/// How long a request that the proxy refused is not repeated.
const REFUSAL_TIME: Duration = Duration::from_mins(10);
const REFUSALS_MAX: usize = 256;
/// Most bytes of the head of an HTTP request or response.
const HEAD_BYTES_MAX: usize = 16 << 10;

/// A request that the proxy refused.
struct Refusal {
    /// `None` stands for plain TCP to all ports but 443, which most proxies refuse whatever the host.
    target: Option<Target>,
    at: Instant,
    error: ConnectError,
}

/// Dials web addresses, and plain TCP addresses through the proxy; accepts the connections of the web listener.
pub(crate) struct Web {
    pub(crate) listener: Option<Listener>,
    egress: Egress,
    bootstrap: Vec<Target>,
    refusals: Arc<Mutex<VecDeque<Refusal>>>,
}

impl Web {
    pub(crate) fn new(config: &NetConfig) -> Result<Self, NetError> {
        if let Some(error) = config.egress.problem() {
            tracing::warn!(%error, "connections that need the proxy will fail");
        }
        Ok(Self {
            listener: config.web.clone().map(Listener::bind).transpose()?,
            egress: config.egress.clone(),
            bootstrap: config.bootstrap.iter().filter_map(Target::of).collect(),
            refusals: Arc::default(),
        })
    }

    fn open(&self, target: Target) -> impl Future<Output = Result<Stream, ConnectError>> + use<> {
        let (egress, refusals) = (self.egress.clone(), Arc::clone(&self.refusals));
        let is_https = target.path.is_some() || target.port == HTTPS_PORT;
        let is_bootstrap = self.bootstrap.contains(&target);
        let key = (is_https || is_bootstrap).then(|| target.clone());
        async move {
            tokio::time::sleep(target.path.as_ref().map_or(TUNNEL_DELAY, |_| WEB_DELAY)).await;
            let refusals = || refusals.lock().unwrap_or_else(PoisonError::into_inner);
            let applies = |refusal: &&Refusal| refusal.target == key && refusal.at.elapsed() < REFUSAL_TIME;
            if let Some(refusal) = refusals().iter().find(applies) {
                return Err(refusal.error.clone());
            }
            egress.open(&target).await.inspect_err(|error| {
                // A bootstrap node has its own back-off, and should connect as soon as the proxy allows it.
                if matches!(error.step, Step::ProxyRefusal | Step::ProxyAuthentication)
                    && !(is_bootstrap && is_https)
                {
                    let (target, at, error) = (key, Instant::now(), error.clone());
                    refusals().push_front(Refusal { target, at, error });
                    refusals().truncate(REFUSALS_MAX);
                }
            })
        }
    }
}

impl Transport for Web {
    type Output = Stream;
    type Error = io::Error;
    type ListenerUpgrade = future::Ready<io::Result<Stream>>;
    type Dial = BoxFuture<'static, io::Result<Stream>>;

    fn listen_on(&mut self, _: ListenerId, addr: Multiaddr) -> Result<(), TransportError<io::Error>> {
        Err(TransportError::MultiaddrNotSupported(addr))
    }

    fn remove_listener(&mut self, _: ListenerId) -> bool {
        false
    }

    fn dial(&mut self, addr: Multiaddr, options: DialOpts) -> Result<Self::Dial, TransportError<io::Error>> {
        // Hole punching reverses the role, and a reachability test takes a new port.
        let is_ordinary = options.role.is_dialer() && options.port_use == PortUse::Reuse;
        let is_tunnelled = |target: &Target| {
            self.egress.proxy(target).is_some()
                && (scope_of(&addr) == Some(Scope::World) || self.bootstrap.contains(target))
        };
        match Target::of(&addr).filter(|target| target.path.is_some() || is_tunnelled(target)) {
            Some(target) if is_ordinary => Ok(self.open(target).map_err(io::Error::other).boxed()),
            _ => Err(TransportError::MultiaddrNotSupported(addr)),
        }
    }

    fn poll(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<TransportEvent<Self::ListenerUpgrade, io::Error>> {
        if let Some(listener) = &mut self.listener
            && let Poll::Ready(Some((client, stream))) = listener.accepted.poll_recv(cx)
        {
            let websocket = Protocol::Ws("/".into());
            return Poll::Ready(TransportEvent::Incoming {
                listener_id: listener.id,
                upgrade: future::ok(stream),
                local_addr: websocket.clone().into(),
                // Without a port, the peer does not take its proxy's address for one to test or to punch holes at.
                send_back_addr: Multiaddr::from(client).with(websocket),
            });
        }
        Poll::Pending
    }
}

/// Reads the head of an HTTP message, and nothing after it.
async fn read_head(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    let mut head = Vec::new();
    while !head.ends_with(b"\n\r\n") && !head.ends_with(b"\n\n") {
        if head.len() == HEAD_BYTES_MAX {
            return Err(io::Error::other("the HTTP headers are too long"));
        }
        head.push(stream.read_u8().await?);
    }
    Ok(head)
}
