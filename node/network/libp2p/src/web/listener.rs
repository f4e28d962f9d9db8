//! The web listener: accepts WebSocket upgrades at any path, and responds to every other request with an empty 200.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Once};
use std::time::Duration;
use std::{fmt, io};

use ipnet::IpNet;
use libp2p::Multiaddr;
use libp2p::core::transport::ListenerId;
use libp2p::multiaddr::Protocol;
use tokio::io::{AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::handshake::machine::TryParse as _;
use tokio_tungstenite::tungstenite::handshake::server::{Request, create_response, write_response};
use tokio_tungstenite::tungstenite::protocol::Role;

use super::read_head;
use super::stream::{self, Socket};
use crate::error::NetError;
use crate::listen;
use crate::reach::{is_private, source_of};
use crate::transport::{HANDSHAKE_TIMEOUT, Stream};

/// Connections before the end of their upgrade: in all, and from one address that is not a trusted proxy.
const UPGRADES_MAX: usize = 256;
const UPGRADES_PER_SOURCE_MAX: usize = 32;
/// Pause after a failed `accept`, as when the process has no file descriptors left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
const HEALTHY: &[u8] =
    b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\nCache-Control: no-store\r\nConnection: close\r\n\r\n";

/// Returns the TLS acceptor for the next connection, so that a renewed certificate needs no restart.
pub type WebTls = Arc<dyn Fn() -> TlsAcceptor + Send + Sync>;

/// The settings of the web listener.
#[derive(Clone)]
pub struct WebListener {
    /// Where to listen. It is never advertised.
    pub addr: SocketAddr,
    /// `None` behind an ingress that terminates TLS.
    pub tls: Option<WebTls>,
    /// The reverse proxies whose `X-Forwarded-For` is used.
    pub trusted_proxies: Vec<IpNet>,
}

impl fmt::Debug for WebListener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("WebListener").field(&self.addr).finish()
    }
}

type Accepted = mpsc::Sender<(IpAddr, Stream)>;

/// A running listener. Dropping it closes the port.
pub(crate) struct Listener {
    pub(crate) addr: SocketAddr,
    pub(super) id: ListenerId,
    /// Upgraded connections, each with its client's address.
    pub(super) accepted: mpsc::Receiver<(IpAddr, Stream)>,
}

impl Listener {
    pub(super) fn bind(settings: WebListener) -> Result<Self, NetError> {
        let named = Multiaddr::from(settings.addr.ip()).with(Protocol::Tcp(settings.addr.port()));
        let bound = std::net::TcpListener::bind(settings.addr).and_then(|socket| {
            socket.set_nonblocking(true)?;
            Ok((socket.local_addr()?, TcpListener::from_std(socket)?))
        });
        let (addr, socket) = bound.map_err(|error| listen::failure(&named, error))?;
        let (id, (sender, accepted)) = (ListenerId::next(), mpsc::channel(1));
        tokio::spawn(Arc::new(settings).serve(socket, sender));
        Ok(Self { addr, id, accepted })
    }
}

impl WebListener {
    async fn serve(self: Arc<Self>, listener: TcpListener, accepted: Accepted) {
        let mut upgrades = JoinSet::new();
        let mut sources = BTreeMap::new();
        loop {
            let next = tokio::select! {
                biased;
                () = accepted.closed() => return,
                Some(ended) = upgrades.join_next_with_id() => {
                    sources.remove(&ended.map_or_else(|error| error.id(), |(id, _)| id));
                    continue;
                }
                next = listener.accept(), if upgrades.len() < UPGRADES_MAX => next,
            };
            let Ok((socket, from)) = next else {
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            };
            let (from, source) = (from.ip().to_canonical(), source_of(from.ip()));
            let open = sources.values().filter(|other| **other == source).count();
            if open < UPGRADES_PER_SOURCE_MAX || self.trusts(from) {
                let upgrade = Arc::clone(&self).upgrade(socket, from, accepted.clone());
                let task = upgrades.spawn(tokio::time::timeout(HANDSHAKE_TIMEOUT, upgrade));
                sources.insert(task.id(), source);
            }
        }
    }

    async fn upgrade(self: Arc<Self>, socket: TcpStream, from: IpAddr, accepted: Accepted) -> io::Result<()> {
        socket.set_nodelay(true)?;
        let mut socket: Socket = match &self.tls {
            Some(acceptor) => Box::new(acceptor().accept(socket).await?),
            None => Box::new(BufReader::new(socket)),
        };
        let request = Request::try_parse(&read_head(&mut socket).await?).ok().flatten();
        let Some((Ok(response), request)) = request.map(|(_, request)| (create_response(&request), request))
        else {
            socket.write_all(HEALTHY).await?;
            return socket.shutdown().await;
        };
        let mut head = Vec::new();
        write_response(&mut head, &response).map_err(io::Error::other)?;
        socket.write_all(&head).await?;
        socket.flush().await?;
        let socket = WebSocketStream::from_raw_socket(socket, Role::Server, Some(stream::limits())).await;
        let connection = (self.client(from, &request), stream::of_websocket(socket));
        // An error means that the network has stopped.
        let _ = accepted.send(connection).await;
        Ok(())
    }

    fn trusts(&self, ip: IpAddr) -> bool {
        self.trusted_proxies.iter().any(|range| range.contains(&ip))
    }

    /// The rightmost address that is not a trusted proxy. The client may have written everything to the left of it.
    fn client(&self, from: IpAddr, request: &Request) -> IpAddr {
        static WARNING: Once = Once::new();
        let headers = request.headers().get_all("x-forwarded-for");
        let entries = headers
            .iter()
            .flat_map(|value| value.as_bytes().split(|byte| *byte == b','));
        let mut hops = entries.rev().map_while(|entry| {
            let entry = str::from_utf8(entry).ok()?.trim();
            let with_port = entry.parse::<SocketAddr>().map(|addr| addr.ip());
            with_port.or_else(|_| entry.parse()).ok()
        });
        let mut client = from;
        while self.trusts(client)
            && let Some(hop) = hops.next()
        {
            client = hop.to_canonical();
        }
        if !self.trusts(from) && self.tls.is_none() && (from.is_loopback() || is_private(from)) {
            WARNING.call_once(|| {
                tracing::warn!(ingress = %from, "all peers behind the ingress count as one address: add it to `trusted_proxies` in network.toml");
            });
        }
        client
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_client_is_the_rightmost_untrusted_address() {
        let listener = WebListener {
            addr: "127.0.0.1:0".parse().unwrap(),
            tls: None,
            trusted_proxies: vec!["10.0.0.0/8".parse().unwrap()],
        };
        for (from, headers, client) in [
            ("192.0.2.9", &["192.0.2.1"][..], "192.0.2.9"),
            ("10.0.0.1", &[], "10.0.0.1"),
            ("10.0.0.1", &["127.0.0.1, ä, 192.0.2.1, 10.0.0.2"], "192.0.2.1"),
            ("10.0.0.1", &["192.0.2.1", "[2001:db8::1]:5000"], "2001:db8::1"),
            ("10.0.0.1", &["192.0.2.1, unknown"], "10.0.0.1"),
        ] {
            let request = headers.iter().fold(Request::builder(), |request, value| {
                request.header("X-Forwarded-For", value.as_bytes())
            });
            let found = listener.client(from.parse().unwrap(), &request.body(()).unwrap());
            assert_eq!(found.to_string(), client);
        }
    }
}
