//! How connections are made: QUIC and TCP, host names, and relays.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{FutureExt as _, TryFutureExt as _};
use libp2p::core::muxing::StreamMuxerBox;
use libp2p::core::transport::{Boxed, DialOpts, ListenerId, TransportError, TransportEvent};
use libp2p::core::upgrade::Version;
use libp2p::multiaddr::Protocol;
use libp2p::{Multiaddr, PeerId, Transport, dns, identity, noise, quic, relay, tcp, yamux};

use crate::circuits::PacedDials;
use crate::traffic::{Counted, Traffic};

/// Pause after which a packet keeps a QUIC connection alive. Routers forget UDP after 30 s.
pub(crate) const QUIC_KEEP_ALIVE: Duration = Duration::from_secs(15);
/// Silence after which a QUIC connection is lost: three packets. The lesser timeout of both ends holds, and an end with a
/// lesser one keeps the connection alive by itself.
const QUIC_IDLE_TIMEOUT: Duration = Duration::from_secs(45);

type Connected = (PeerId, StreamMuxerBox);

/// The transport of a node, and the part of the swarm that asks relays on its behalf.
pub(crate) fn transport(
    keypair: &identity::Keypair,
    traffic: &Traffic,
) -> Result<(Boxed<Connected>, relay::client::Behaviour), noise::Error> {
    let upgraded =
        || -> Result<_, noise::Error> { Ok((noise::Config::new(keypair)?, yamux::Config::default())) };
    let (noise, yamux) = upgraded()?;
    let tcp = tcp::tokio::Transport::new(tcp::Config::default().nodelay(true))
        .upgrade(Version::V1Lazy)
        .authenticate(noise)
        .multiplex(yamux)
        .map(|(peer, muxer), _| (peer, StreamMuxerBox::new(muxer)));
    let quic = quic::tokio::Transport::new(quic_config(keypair))
        .map(|(peer, connection), _| (peer, StreamMuxerBox::new(connection)));
    let traffic = traffic.clone();
    let direct = quic.or_transport(tcp).map(move |either, _| {
        let (peer, inner) = either.into_inner();
        let traffic = traffic.clone();
        (peer, StreamMuxerBox::new(Counted { inner, traffic }))
    });
    let (relayed, client) = relay::client::new(keypair.public().to_peer_id());
    let (noise, yamux) = upgraded()?;
    let relayed = PacedDials::new(relayed)
        .upgrade(Version::V1Lazy)
        .authenticate(noise)
        .multiplex(yamux)
        .map(|(peer, muxer), _| (peer, StreamMuxerBox::new(muxer)));
    let either = relayed.or_transport(Names::new(direct.boxed()));
    Ok((either.map(|either, _| either.into_inner()).boxed(), client))
}

fn quic_config(keypair: &identity::Keypair) -> quic::Config {
    let mut config = quic::Config::new(keypair);
    config.keep_alive_interval = QUIC_KEEP_ALIVE;
    config.max_idle_timeout = u32::try_from(QUIC_IDLE_TIMEOUT.as_millis()).unwrap_or(u32::MAX);
    config
}

/// Looks host names up. libp2p's own transport for names reads the system's name servers once; a laptop that moves has
/// others. So each dial of a name reads them anew.
struct Names {
    inner: Shared,
}

impl Names {
    fn new(inner: Boxed<Connected>) -> Self {
        Self {
            inner: Shared(Arc::new(Mutex::new(inner))),
        }
    }
}

impl Transport for Names {
    type Output = Connected;
    type Error = io::Error;
    type ListenerUpgrade = <Boxed<Connected> as Transport>::ListenerUpgrade;
    type Dial = BoxFuture<'static, io::Result<Connected>>;

    fn listen_on(&mut self, id: ListenerId, addr: Multiaddr) -> Result<(), TransportError<io::Error>> {
        self.inner.listen_on(id, addr)
    }

    fn remove_listener(&mut self, id: ListenerId) -> bool {
        self.inner.remove_listener(id)
    }

    fn dial(&mut self, addr: Multiaddr, options: DialOpts) -> Result<Self::Dial, TransportError<io::Error>> {
        if !addr.iter().any(|part| is_name(&part)) {
            return self.inner.dial(addr, options);
        }
        let mut resolver = dns::tokio::Transport::system(self.inner.clone()).map_err(|cause| {
            TransportError::Other(io::Error::other(format!(
                "the system has no DNS server configured: {cause}"
            )))
        })?;
        let dial = resolver
            .dial(addr, options)
            .map_err(|error| error.map(io::Error::other))?;
        Ok(dial.map_err(io::Error::other).boxed())
    }

    fn poll(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<TransportEvent<Self::ListenerUpgrade, io::Error>> {
        Pin::new(&mut self.inner).poll(cx)
    }
}

const fn is_name(part: &Protocol<'_>) -> bool {
    matches!(
        part,
        Protocol::Dns(_) | Protocol::Dns4(_) | Protocol::Dns6(_) | Protocol::Dnsaddr(_)
    )
}

/// One transport for all who dial.
#[derive(Clone)]
struct Shared(Arc<Mutex<Boxed<Connected>>>);

impl Shared {
    fn lock(&self) -> MutexGuard<'_, Boxed<Connected>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Transport for Shared {
    type Output = Connected;
    type Error = io::Error;
    type ListenerUpgrade = <Boxed<Connected> as Transport>::ListenerUpgrade;
    type Dial = <Boxed<Connected> as Transport>::Dial;

    fn listen_on(&mut self, id: ListenerId, addr: Multiaddr) -> Result<(), TransportError<io::Error>> {
        self.lock().listen_on(id, addr)
    }

    fn remove_listener(&mut self, id: ListenerId) -> bool {
        self.lock().remove_listener(id)
    }

    fn dial(&mut self, addr: Multiaddr, options: DialOpts) -> Result<Self::Dial, TransportError<io::Error>> {
        self.lock().dial(addr, options)
    }

    fn poll(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<TransportEvent<Self::ListenerUpgrade, io::Error>> {
        Pin::new(&mut *self.lock()).poll(cx)
    }
}
