//! How connections are made: QUIC, TCP and WebSocket, host names, and relays.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::{self, BoxFuture, Either};
use futures::{AsyncRead, AsyncWrite, FutureExt as _, TryFutureExt as _};
use libp2p::core::muxing::StreamMuxerBox;
use libp2p::core::transport::timeout::TransportTimeout;
use libp2p::core::transport::{Boxed, DialOpts, ListenerId, TransportError, TransportEvent};
use libp2p::core::upgrade::Version;
use libp2p::multiaddr::Protocol;
use libp2p::{Multiaddr, PeerId, Transport, dns, identity, noise, quic, relay, tcp, yamux};

use crate::circuits::PacedDials;
use crate::config::NetConfig;
use crate::reach::{is_listed, is_web};
use crate::traffic::{Counted, Traffic};
use crate::web::Web;

/// Pause after which a packet keeps a QUIC connection alive. Routers forget UDP after 30 s.
pub(crate) const QUIC_KEEP_ALIVE: Duration = Duration::from_secs(15);
/// Silence after which a QUIC connection is lost: three packets. The lesser timeout of both ends holds, and an end with a
/// lesser one keeps the connection alive by itself.
const QUIC_IDLE_TIMEOUT: Duration = Duration::from_secs(45);
/// Time for a handshake on any transport but QUIC, which has its own limit of 5 s.
pub(crate) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(15);
/// Time for a dial over the web, whose steps report their own timeouts first.
const WEB_DIAL_TIMEOUT: Duration = Duration::from_secs(30);
/// Time for a dial through a relay, which may wait for its turn on both legs.
const RELAYED_DIAL_TIMEOUT: Duration = Duration::from_secs(90);

pub(crate) trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Duplex for T {}

/// A connection before its Noise handshake.
pub(crate) type Stream = Box<dyn Duplex>;

type Connected = (PeerId, StreamMuxerBox);

/// The transport of a node, and the part of the swarm that asks relays on its behalf.
pub(crate) fn transport(
    keypair: &identity::Keypair,
    config: &NetConfig,
    traffic: &Traffic,
    web: Web,
) -> Result<(Boxed<Connected>, relay::client::Behaviour), noise::Error> {
    let noise = noise::Config::new(keypair)?;
    let secured = |streams: Boxed<Stream>, dial_timeout| {
        let upgraded = streams
            .upgrade(Version::V1Lazy)
            .authenticate(noise.clone())
            .multiplex(yamux::Config::default())
            .map(|(peer, muxer), _| (peer, StreamMuxerBox::new(muxer)));
        let limited = TransportTimeout::with_ingoing_timeout(upgraded, HANDSHAKE_TIMEOUT);
        TransportTimeout::with_outgoing_timeout(limited, dial_timeout).boxed()
    };
    let tcp = tcp::tokio::Transport::new(tcp::Config::default().nodelay(true))
        .map(|stream, _| Box::new(stream) as Stream);
    let sockets = quic::tokio::Transport::new(quic_config(keypair, config.gate.is_some()))
        .map(|(peer, connection), _| (peer, StreamMuxerBox::new(connection)))
        .or_transport(secured(tcp.boxed(), HANDSHAKE_TIMEOUT))
        .map(|either, _| either.into_inner());
    let routes = Routes {
        inner: Shared(Arc::new(Mutex::new(sockets.boxed()))),
        web: secured(web.boxed(), WEB_DIAL_TIMEOUT),
        outbound_only: config.outbound_only.clone(),
    };
    let traffic = traffic.clone();
    let direct = routes.map(move |(peer, inner), _| (peer, StreamMuxerBox::new(Counted { inner, traffic })));
    let (relayed, client) = relay::client::new(keypair.public().to_peer_id());
    let relayed = PacedDials::new(relayed).map(|stream, _| Box::new(stream) as Stream);
    let either = secured(relayed.boxed(), RELAYED_DIAL_TIMEOUT).or_transport(direct);
    Ok((either.map(|either, _| either.into_inner()).boxed(), client))
}

/// Runs two attempts at once, and returns the first success or both errors.
pub(crate) async fn first_success<T, E>(
    left: BoxFuture<'_, Result<T, E>>,
    right: BoxFuture<'_, Result<T, E>>,
) -> Result<T, (E, E)> {
    match future::select(left, right).await {
        Either::Left((Ok(value), _)) | Either::Right((Ok(value), _)) => Ok(value),
        Either::Left((Err(left), right)) => right.await.map_err(|right| (left, right)),
        Either::Right((Err(right), left)) => left.await.map_err(|left| (left, right)),
    }
}

fn quic_config(keypair: &identity::Keypair, is_private: bool) -> quic::Config {
    let mut config = quic::Config::new(keypair);
    if is_private {
        // A peer can fill this window before it has proved anything.
        config.max_connection_data = 4 << 20;
    }
    config.keep_alive_interval = QUIC_KEEP_ALIVE;
    config.max_idle_timeout = u32::try_from(QUIC_IDLE_TIMEOUT.as_millis()).unwrap_or(u32::MAX);
    config
}

/// Chooses how an address is dialled. Every connection that needs a socket passes here, including those to relays.
struct Routes {
    /// QUIC and TCP.
    inner: Shared,
    web: Boxed<Connected>,
    outbound_only: Option<Vec<String>>,
}

impl Routes {
    /// libp2p's own transport for names reads the system's name servers once; a laptop that moves has others. So each dial of
    /// a name reads them anew.
    fn dial_directly(
        &mut self,
        addr: Multiaddr,
        options: DialOpts,
    ) -> Result<<Self as Transport>::Dial, TransportError<io::Error>> {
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
}

impl Transport for Routes {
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
        if self
            .outbound_only
            .as_ref()
            .is_some_and(|hosts| !is_listed(hosts, &addr))
        {
            let cause = "the host is not listed in `outbound_only` in network.toml";
            return Err(TransportError::Other(io::Error::other(cause)));
        }
        let web = self.web.dial(addr.clone(), options);
        if is_web(&addr) {
            return web;
        }
        // HTTPS_PROXY is often set where direct connections work as well, so plain TCP tries both.
        match (self.dial_directly(addr, options), web) {
            (Ok(direct), Ok(proxied)) => {
                Ok(first_success(direct, proxied).map_err(|(_, error)| error).boxed())
            }
            (Err(_), Ok(proxied)) => Ok(proxied),
            (direct, Err(_)) => direct,
        }
    }

    fn poll(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<TransportEvent<Self::ListenerUpgrade, io::Error>> {
        match Pin::new(&mut self.inner).poll(cx) {
            Poll::Pending => Pin::new(&mut self.web).poll(cx),
            event => event,
        }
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
