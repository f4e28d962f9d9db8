//! Listening: what must be listened on, and what only if the machine can.
//!
//! Ports are tried before libp2p takes them. It listens on TCP with SO_REUSEPORT, by which a second node of the same
//! user would share the first one's port instead of failing. Its IPv6 sockets leave IPv4 alone, and so does the trial:
//! both have a port of the same number.

use std::io;
use std::net::{IpAddr, SocketAddr};

use libp2p::core::transport::TransportError;
use libp2p::multiaddr::Protocol;
use libp2p::swarm::NetworkBehaviour;
use libp2p::{Multiaddr, Swarm};
use socket2::{Domain, Socket, Type};

use crate::config::NetConfig;
use crate::error::NetError;

/// Listens on every address of a configuration and returns those that are listened on, as they were asked for.
pub(crate) fn listen<B: NetworkBehaviour>(
    swarm: &mut Swarm<B>,
    config: &NetConfig,
) -> Result<Vec<Multiaddr>, NetError> {
    for addr in &config.listen {
        listen_on(swarm, addr)?;
    }
    let mut listens = config.listen.clone();
    for addr in &config.listen_if_possible {
        match listen_on(swarm, addr) {
            Ok(()) => listens.push(addr.clone()),
            Err(error) => tracing::debug!(%addr, cause = cause(&error), "skipping a listen address"),
        }
    }
    Ok(listens)
}

fn listen_on<B: NetworkBehaviour>(swarm: &mut Swarm<B>, addr: &Multiaddr) -> Result<(), NetError> {
    probe(addr)?;
    match swarm.listen_on(addr.clone()) {
        Ok(_) => Ok(()),
        Err(TransportError::MultiaddrNotSupported(addr)) => Err(NetError::AddressUnsupported { addr }),
        Err(TransportError::Other(source)) => Err(failure(addr, source)),
    }
}

/// Binds and releases the port.
fn probe(addr: &Multiaddr) -> Result<(), NetError> {
    let Some((kind, socket)) = socket_of(addr) else {
        return Ok(());
    };
    bind(kind, socket).map_err(|source| failure(addr, source))
}

fn bind(kind: Type, addr: SocketAddr) -> io::Result<()> {
    let socket = Socket::new(Domain::for_address(addr), kind, None)?;
    if addr.is_ipv6() {
        socket.set_only_v6(true)?;
    }
    if kind == Type::DGRAM {
        return socket.bind(&addr.into());
    }
    // Connections of a node that has just ended hold the port for a minute, without harm.
    socket.set_reuse_address(true)?;
    socket.bind(&addr.into())?;
    socket.listen(1)
}

pub(crate) fn failure(addr: &Multiaddr, source: io::Error) -> NetError {
    let addr = addr.clone();
    match source.kind() {
        io::ErrorKind::AddrInUse => NetError::AddressInUse { addr },
        _ => NetError::Listen { addr, source },
    }
}

fn cause(error: &NetError) -> String {
    match error {
        NetError::Listen { source, .. } => source.to_string(),
        other => other.to_string(),
    }
}

/// The kind of socket and its address; `None` without a fixed port.
fn socket_of(addr: &Multiaddr) -> Option<(Type, SocketAddr)> {
    let mut parts = addr.iter();
    let ip = match parts.next()? {
        Protocol::Ip4(ip) => IpAddr::V4(ip),
        Protocol::Ip6(ip) => IpAddr::V6(ip),
        _ => return None,
    };
    match parts.next()? {
        Protocol::Tcp(port) if port != 0 => Some((Type::STREAM, SocketAddr::new(ip, port))),
        Protocol::Udp(port) if port != 0 => Some((Type::DGRAM, SocketAddr::new(ip, port))),
        _ => None,
    }
}
