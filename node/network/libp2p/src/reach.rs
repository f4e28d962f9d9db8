//! Which addresses can be dialled from here.
//!
//! Nodes tell each other all addresses that they listen on, loopback and those of their own LAN among them. Such an
//! address names another machine, or none, for whoever is elsewhere. What counts is where the node that tells them was
//! met: whoever is met on a LAN is also reached at its other private addresses, whoever is met on the internet is not.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};

use libp2p::multiaddr::Protocol;
use libp2p::{Multiaddr, PeerId};

/// From where an address leads to the same machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scope {
    /// From that machine alone.
    Machine,
    /// From its LAN or private network.
    Site,
    /// From everywhere.
    World,
}

/// The scope of an address; `None` if no node could dial it: without a host, a port or a transport that is spoken here.
#[must_use]
pub fn scope_of(addr: &Multiaddr) -> Option<Scope> {
    let mut parts = addr.iter().peekable();
    let scope = match parts.next()? {
        Protocol::Ip4(ip) => scope_of_ip(IpAddr::V4(ip))?,
        Protocol::Ip6(ip) => scope_of_ip(IpAddr::V6(ip))?,
        Protocol::Dns(_) | Protocol::Dns4(_) | Protocol::Dns6(_) => Scope::World,
        _ => return None,
    };
    match parts.next()? {
        Protocol::Tcp(port) if port != 0 => {
            if parts.next_if_eq(&Protocol::Tls).is_some() {
                parts.next_if(|part| matches!(part, Protocol::Ws(_)))?;
            }
        }
        Protocol::Udp(port) if port != 0 && parts.next() == Some(Protocol::QuicV1) => {}
        _ => return None,
    }
    match (parts.next(), parts.next()) {
        (None | Some(Protocol::P2p(_)), None) => Some(scope),
        _ => None,
    }
}

/// Whether an address that a node tells can be dialled from here, given the address at which that node was met.
#[must_use]
pub fn is_reachable(told: &Multiaddr, met: &Multiaddr) -> bool {
    // The address of an ingress, or one that is not understood, says nothing about where the node is.
    let ip = ip_of(met).filter(|_| !has_websocket(met));
    let met = ip.and_then(scope_of_ip).unwrap_or(Scope::World);
    scope_of(told).is_some_and(|told| told >= met)
}

/// Whether an address leads through a relay.
#[must_use]
pub fn is_relayed(addr: &Multiaddr) -> bool {
    addr.iter().any(|part| part == Protocol::P2pCircuit)
}

/// Whether this is a web address, or the `/ip4/CLIENT/ws` of a peer that came through the web listener.
#[must_use]
pub fn is_web(addr: &Multiaddr) -> bool {
    has_websocket(addr) && !is_relayed(addr)
}

/// Like [`is_web`], but also true for a circuit through a relay's web address.
pub(crate) fn has_websocket(addr: &Multiaddr) -> bool {
    addr.iter().any(|part| matches!(part, Protocol::Ws(_)))
}

/// The host name or IP address at the front of a multiaddress.
#[must_use]
pub fn host_of(addr: &Multiaddr) -> Option<String> {
    match addr.iter().next()? {
        Protocol::Dns(name) | Protocol::Dns4(name) | Protocol::Dns6(name) => Some(name.into_owned()),
        _ => ip_of(addr).map(|ip| ip.to_string()),
    }
}

/// Whether an address leads directly to one of these host names or IP addresses.
#[must_use]
pub fn is_listed(hosts: &[String], addr: &Multiaddr) -> bool {
    // libp2p's TCP dials the last host of an address that names several. Such an address has no scope.
    let Some(host) = scope_of(addr).and_then(|_| host_of(addr)) else {
        return false;
    };
    hosts
        .iter()
        .any(|listed| match listed.trim_matches(['[', ']']).parse() {
            Ok(ip) => ip_of(addr) == Some(ip),
            Err(_) => listed
                .trim_end_matches('.')
                .eq_ignore_ascii_case(host.trim_end_matches('.')),
        })
}

/// What counts as one source of handshakes: an IPv4 address or an IPv6 /64.
pub(crate) fn source_of(ip: IpAddr) -> IpAddr {
    match ip.to_canonical() {
        IpAddr::V6(ip) => IpAddr::V6(Ipv6Addr::from_bits(ip.to_bits() & (u128::MAX << 64))),
        ip => ip,
    }
}

/// The IP address at the front of a multiaddress.
#[must_use]
pub fn ip_of(addr: &Multiaddr) -> Option<IpAddr> {
    match addr.iter().next()? {
        Protocol::Ip4(ip) => Some(IpAddr::V4(ip)),
        Protocol::Ip6(ip) => Some(IpAddr::V6(ip)),
        _ => None,
    }
}

/// The port of an address.
pub(crate) fn port_of(addr: &Multiaddr) -> Option<u16> {
    addr.iter().find_map(|part| match part {
        Protocol::Tcp(port) | Protocol::Udp(port) => Some(port),
        _ => None,
    })
}

/// The address that the system sends from to another one. Nothing is sent.
#[must_use]
pub fn own_address_towards(ip: IpAddr) -> Option<IpAddr> {
    let any = match ip {
        IpAddr::V4(_) => IpAddr::V4(Ipv4Addr::UNSPECIFIED),
        IpAddr::V6(_) => IpAddr::V6(Ipv6Addr::UNSPECIFIED),
    };
    let socket = UdpSocket::bind((any, 0)).ok()?;
    socket.connect((ip, 9)).ok()?;
    Some(socket.local_addr().ok()?.ip())
}

/// The peer id at the end of an address.
pub(crate) fn peer_of(addr: &Multiaddr) -> Option<PeerId> {
    match addr.iter().last()? {
        Protocol::P2p(peer) => Some(peer),
        _ => None,
    }
}

/// Whether an IP address is of a LAN or private network.
pub(crate) fn is_private(ip: IpAddr) -> bool {
    match ip {
        IpAddr::V4(ip) => ip.is_private() || ip.is_link_local() || is_shared(ip),
        IpAddr::V6(ip) => ip.is_unique_local() || ip.is_unicast_link_local(),
    }
}

/// The range of carriers' address translation, in which overlay networks live too (RFC 6598).
fn is_shared(ip: Ipv4Addr) -> bool {
    matches!(ip.octets(), [100, 64..=127, _, _])
}

fn scope_of_ip(ip: IpAddr) -> Option<Scope> {
    let ip = ip.to_canonical();
    // An address of one link leads nowhere without the name of the interface, which multiaddresses here do not carry.
    let is_of_link = matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local());
    if ip.is_unspecified() || ip.is_multicast() || ip == IpAddr::V4(Ipv4Addr::BROADCAST) || is_of_link {
        None
    } else if ip.is_loopback() {
        Some(Scope::Machine)
    } else if is_private(ip) {
        Some(Scope::Site)
    } else {
        Some(Scope::World)
    }
}

/// The first address of the /24 or /48.
pub(crate) fn subnet(ip: IpAddr) -> IpAddr {
    match ip {
        IpAddr::V4(ip) => IpAddr::V4(Ipv4Addr::from_bits(ip.to_bits() & 0xffff_ff00)),
        IpAddr::V6(ip) => IpAddr::V6(Ipv6Addr::from_bits(ip.to_bits() & (u128::MAX << 80))),
    }
}

/// An address up to its first peer id.
pub(crate) fn place_of(addr: &Multiaddr) -> Multiaddr {
    addr.iter()
        .take_while(|part| !matches!(part, Protocol::P2p(_)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reachable(told: &str, met: &str) -> bool {
        is_reachable(&told.parse().unwrap(), &met.parse().unwrap())
    }

    #[test]
    fn addresses_count_from_where_their_node_was_met() {
        const LOOPBACK: &str = "/ip4/127.0.0.1/udp/4600/quic-v1";
        const LAN: &str = "/ip4/192.168.1.7/udp/4600/quic-v1";
        const PUBLIC: &str = "/ip6/2001:db8::7/tcp/4600";
        for (met, expected) in [
            (LOOPBACK, [true, true, true]),
            (LAN, [false, true, true]),
            (PUBLIC, [false, false, true]),
        ] {
            assert_eq!(
                [LOOPBACK, LAN, PUBLIC].map(|told| reachable(told, met)),
                expected,
                "{met}"
            );
        }
        assert!(reachable("/dns4/node.example/tcp/4600", PUBLIC));
        assert!(reachable("/dns/node.example/tcp/443/tls/ws", PUBLIC));
        assert!(!reachable(LAN, "/ip4/127.0.0.1/ws"));
        assert!(!reachable("/ip4/100.64.0.9/tcp/4600", PUBLIC));
        assert!(reachable(
            "/ip4/100.64.0.9/tcp/4600",
            "/ip4/100.100.0.1/tcp/50000"
        ));
    }

    #[test]
    fn what_nobody_can_dial_is_left_out_wherever_the_node_was_met() {
        for addr in [
            "/ip4/0.0.0.0/udp/4600/quic-v1",
            "/ip4/224.0.0.1/udp/4600/quic-v1",
            "/ip4/192.0.2.1/tcp/0",
            "/ip4/192.0.2.1/udp/4600",
            "/ip4/192.0.2.1",
            "/ip6/fe80::1/tcp/4600",
            "/ip4/192.0.2.1/tcp/4600/ws",
            "/memory/7",
        ] {
            assert!(!reachable(addr, "/ip4/127.0.0.1/tcp/1"), "{addr}");
        }
        assert!(!is_reachable(&Multiaddr::empty(), &Multiaddr::empty()));
    }

    #[test]
    fn a_peer_id_at_the_end_changes_nothing() {
        let id = PeerId::random();
        assert!(reachable(
            &format!("/ip4/192.0.2.1/tcp/4600/p2p/{id}"),
            "/ip4/192.0.2.9/tcp/1"
        ));
    }
}
