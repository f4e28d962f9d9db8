//! Limits on unfinished inbound handshakes, for each source and for QUIC. libp2p limits their total.

use std::collections::BTreeMap;
use std::net::IpAddr;

use libp2p::Multiaddr;
use libp2p::multiaddr::Protocol;
use libp2p::swarm::ConnectionId;

use crate::reach::{ip_of, source_of};

/// Where an inbound connection comes from: an IPv4 address, an IPv6 /64 or a relay.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Source {
    /// Counted separately, because the address of a first packet can be spoofed.
    Quic(IpAddr),
    /// Includes WebSocket.
    Tcp(IpAddr),
    Relay(Multiaddr),
}

impl Source {
    pub(crate) fn of(local: &Multiaddr, remote: &Multiaddr) -> Self {
        match ip_of(remote).map(source_of) {
            Some(ip) if remote.iter().any(|part| matches!(part, Protocol::Udp(_))) => Self::Quic(ip),
            Some(ip) => Self::Tcp(ip),
            // A relayed connection has no IP address, and its local address names the relay.
            None => Self::Relay(local.clone()),
        }
    }

    const fn is_quic(&self) -> bool {
        matches!(self, Self::Quic(_))
    }
}

/// The limit that a handshake would exceed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum TooMany {
    #[error("the source has reached the limit of {bound} unfinished handshakes")]
    FromSource { bound: usize },
    #[error("this node has reached the limit of {bound} unfinished QUIC handshakes")]
    OverQuic { bound: usize },
}

/// The unfinished inbound handshakes.
#[derive(Debug)]
pub(crate) struct Handshakes {
    total_max: usize,
    sources: BTreeMap<ConnectionId, Source>,
}

impl Handshakes {
    pub(crate) fn new(total_max: u32) -> Self {
        Self {
            total_max: usize::try_from(total_max).unwrap_or(usize::MAX),
            sources: BTreeMap::new(),
        }
    }

    /// Takes a slot. The swarm reports a denial to every behaviour at once, which frees libp2p's own slot.
    pub(crate) fn begin(&mut self, connection: ConnectionId, source: Source) -> Result<(), TooMany> {
        let bound = self.total_max.div_ceil(4);
        if self.sources.values().filter(|other| **other == source).count() >= bound {
            return Err(TooMany::FromSource { bound });
        }
        let bound = (self.total_max / 2).max(1);
        if source.is_quic() && self.sources.values().filter(|other| other.is_quic()).count() >= bound {
            return Err(TooMany::OverQuic { bound });
        }
        self.sources.insert(connection, source);
        Ok(())
    }

    pub(crate) fn end(&mut self, connection: ConnectionId) {
        self.sources.remove(&connection);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn begin(handshakes: &mut Handshakes, id: usize, remote: &str) -> Result<(), TooMany> {
        let source = Source::of(&Multiaddr::empty(), &remote.parse().unwrap());
        handshakes.begin(ConnectionId::new_unchecked(id), source)
    }

    #[test]
    fn quic_leaves_half_of_the_slots_to_other_transports() {
        let handshakes = &mut Handshakes::new(4);
        let quic = |host: u8| format!("/ip4/192.0.2.{host}/udp/1/quic-v1");
        begin(handshakes, 1, &quic(1)).unwrap();
        begin(handshakes, 2, &quic(2)).unwrap();
        assert_eq!(
            begin(handshakes, 3, &quic(3)),
            Err(TooMany::OverQuic { bound: 2 })
        );
        begin(handshakes, 4, "/ip4/192.0.2.3/tcp/1/ws").unwrap();
        handshakes.end(ConnectionId::new_unchecked(1));
        begin(handshakes, 5, &quic(3)).unwrap();
    }

    #[test]
    fn quic_does_not_use_the_tcp_slots_of_its_address() {
        let handshakes = &mut Handshakes::new(4);
        let denied = Err(TooMany::FromSource { bound: 1 });
        begin(handshakes, 1, "/ip4/192.0.2.1/udp/1/quic-v1").unwrap();
        assert_eq!(begin(handshakes, 2, "/ip4/192.0.2.1/udp/2/quic-v1"), denied);
        begin(handshakes, 3, "/ip4/192.0.2.1/tcp/1").unwrap();
        assert_eq!(begin(handshakes, 4, "/ip4/192.0.2.1/tcp/2/ws"), denied);
    }
}
