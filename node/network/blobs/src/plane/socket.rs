//! The UDP socket of the plane, and whom it can send to.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

use rustix::net::{AddressFamily, SocketFlags, SocketType, sockopt};

use crate::error::PlaneError;

/// Bytes that the system may hold for the socket in each direction, as far as it allows: what comes while this
/// process does something else is lost beyond that.
const BUFFER_BYTES: usize = 4 << 20;

/// Binds an address. `[::]` takes IPv4 too, and means all IPv4 addresses where the machine has no IPv6.
pub(super) fn bind(addr: SocketAddr) -> Result<UdpSocket, PlaneError> {
    let bound = match try_bind(addr) {
        Err(error) if is_everywhere(addr) && has_no_ipv6(&error) => {
            try_bind(SocketAddr::new(Ipv4Addr::UNSPECIFIED.into(), addr.port()))
        }
        bound => bound,
    };
    bound.map_err(|source| match source.kind() {
        io::ErrorKind::AddrInUse => PlaneError::AddressInUse { addr },
        _ => PlaneError::Bind { addr, source },
    })
}

fn try_bind(addr: SocketAddr) -> io::Result<UdpSocket> {
    let family = if addr.is_ipv6() {
        AddressFamily::INET6
    } else {
        AddressFamily::INET
    };
    let socket = rustix::net::socket_with(family, SocketType::DGRAM, SocketFlags::CLOEXEC, None)?;
    if addr.is_ipv6() {
        sockopt::set_ipv6_v6only(&socket, !is_everywhere(addr))?;
    }
    // The system may give less; the transfer is slower then, not wrong.
    let _ = sockopt::set_socket_recv_buffer_size(&socket, BUFFER_BYTES);
    let _ = sockopt::set_socket_send_buffer_size(&socket, BUFFER_BYTES);
    rustix::net::bind(&socket, &addr)?;
    Ok(UdpSocket::from(socket))
}

fn is_everywhere(addr: SocketAddr) -> bool {
    addr.ip() == IpAddr::V6(Ipv6Addr::UNSPECIFIED)
}

fn has_no_ipv6(error: &io::Error) -> bool {
    let missing = [rustix::io::Errno::AFNOSUPPORT, rustix::io::Errno::ADDRNOTAVAIL];
    missing
        .iter()
        .any(|errno| error.raw_os_error() == Some(errno.raw_os_error()))
}

/// Why nothing can be sent from the socket to an address, if that is so.
///
/// It is asked before anything is sent: after one refusal by the system, quinn hands it packets one by one for as
/// long as the socket lives, which costs most of the speed.
pub(super) fn obstacle(from: SocketAddr, to: SocketAddr) -> Option<&'static str> {
    let (from, to_ip) = (from.ip().to_canonical(), to.ip().to_canonical());
    let is_host = match to {
        SocketAddr::V4(to) => !to.ip().is_broadcast(),
        // Without a zone nobody knows which of this machine's networks is meant.
        SocketAddr::V6(to) => !to.ip().is_unicast_link_local() || to.scope_id() != 0,
    };
    if to.port() == 0 || to_ip.is_unspecified() || to_ip.is_multicast() || !is_host {
        return Some("not a host address");
    }
    if from.is_loopback() && !to_ip.is_loopback() {
        return Some("this node's blob port is bound to the loopback interface only");
    }
    if from.is_ipv4() && to_ip.is_ipv6() {
        return Some("this node has no IPv6");
    }
    if from.is_ipv6() && !from.is_unspecified() && to_ip.is_ipv4() {
        return Some("this node's blob port is bound to an IPv6 address only");
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_is_sent_where_it_cannot_arrive() {
        let open = |from: &str, to: &str| obstacle(from.parse().unwrap(), to.parse().unwrap()).is_none();
        for to in [
            "192.0.2.1:1",
            "[2001:db8::1]:1",
            "127.0.0.1:1",
            "[::1]:1",
            "[::ffff:192.0.2.1]:1",
        ] {
            assert!(open("[::]:9", to), "{to}");
        }
        for to in [
            "192.0.2.1:0",
            "0.0.0.0:1",
            "[::]:1",
            "224.0.0.1:1",
            "255.255.255.255:1",
            "[fe80::1]:1",
        ] {
            assert!(!open("[::]:9", to), "{to}");
        }
        assert!(open("0.0.0.0:9", "192.0.2.1:1") && !open("0.0.0.0:9", "[2001:db8::1]:1"));
        assert!(open("127.0.0.1:9", "127.0.0.1:1") && !open("127.0.0.1:9", "192.0.2.1:1"));
        assert!(!open("[::1]:9", "127.0.0.1:1") && !open("[2001:db8::2]:9", "192.0.2.1:1"));
    }
}
