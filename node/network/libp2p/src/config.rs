//! The knobs of the network shell, each with its default, its bound and what it costs.

use std::fmt;
use std::time::Duration;

use libp2p::Multiaddr;
use libp2p::multiaddr::Protocol;

use crate::error::NetError;
use crate::reach;
use crate::web::egress::Egress;
use crate::web::listener::WebListener;

/// Most bootstrap addresses.
pub const BOOTSTRAP_MAX: usize = 256;
/// Most addresses to listen on, those that may fail included.
pub const LISTEN_MAX: usize = 16;
/// Most addresses to announce: libp2p forgets the oldest beyond 20.
pub const ANNOUNCE_MAX: usize = 16;
/// Inbound connections that are accepted above the limits: there is time to tell newcomers of other nodes before
/// [`Command::Disconnect`](crate::Command::Disconnect). After 20 s the newest of them are closed.
pub const RESERVE: u32 = 8;
/// Connections up to which those that lookups made are kept. They would become ever more, for gossip uses them all.
pub(crate) const LOOKUPS_KEPT: u32 = 12;
/// Longest name of a network, in bytes.
const NETWORK_NAME_MAX: usize = 32;
/// Largest value of [`Limits::rpc_bytes_max`]: the length prefix and the memory of a small node.
const RPC_BYTES_CEILING: usize = 64 << 20;

/// What a node's network is started with.
#[derive(Clone)]
pub struct NetConfig {
    /// The node's Ed25519 secret key.
    pub node_key: [u8; 32],
    /// Name of the network, part of every protocol name: 1 to 32 of `a-z`, `0-9`, `-`. Nodes of different
    /// networks do not talk to each other.
    pub network: String,
    /// Addresses to listen on; port 0 takes a free one. One that cannot be listened on ends the start. Together with
    /// the next list at most [`LISTEN_MAX`]. Default: none.
    pub listen: Vec<Multiaddr>,
    /// Addresses to listen on where the machine can: one without IPv6 or with a port that is taken is left out.
    /// Default: none.
    pub listen_if_possible: Vec<Multiaddr>,
    /// Addresses under which others reach this node beside those it listens on, such as a port forward; at most
    /// [`ANNOUNCE_MAX`]. Peers are told and pass them on. Default: none.
    pub announce: Vec<Multiaddr>,
    /// Addresses dialled at start and again after a loss, at most [`BOOTSTRAP_MAX`]. Those that end in the same peer id
    /// are dialled together. Default: none.
    pub bootstrap: Vec<Multiaddr>,
    /// Whether to find peers on the local network by multicast DNS and to dial them. Default: no, for it shows the node
    /// to everyone on the LAN. Without it no multicast packet is sent or answered.
    pub mdns: bool,
    /// Whether to ask the router by UPnP to pass on what comes to the ports that are listened on. Default: no.
    pub upnp: bool,
    /// Most bytes that this node relays in a day between nodes that nobody can dial, if others can reach it; 0: it is no
    /// relay. Default: 8 GiB.
    pub relay_bytes_per_day: u64,
    /// The listener for WebSocket connections. Its public address belongs in `announce`. Default: none.
    pub web: Option<WebListener>,
    /// The proxy and certificate authorities of outgoing connections. Default: no proxy.
    pub egress: Egress,
    /// If set, the only hosts that are contacted. It overrides all listeners, `announce`, `mdns` and `upnp`.
    pub outbound_only: Option<Vec<String>>,
    /// Decides who may connect, on a private network. Default: none, so anyone may.
    pub gate: Option<std::sync::Arc<dyn crate::Gate>>,
    /// Bounds on connections, messages and queues.
    pub limits: Limits,
}

impl NetConfig {
    /// A configuration that listens nowhere and knows nobody.
    #[must_use]
    pub fn new(node_key: [u8; 32], network: impl Into<String>) -> Self {
        Self {
            node_key,
            network: network.into(),
            listen: Vec::new(),
            listen_if_possible: Vec::new(),
            announce: Vec::new(),
            bootstrap: Vec::new(),
            mdns: false,
            upnp: false,
            relay_bytes_per_day: 8 << 30,
            web: None,
            egress: Egress::default(),
            outbound_only: None,
            gate: None,
            limits: Limits::default(),
        }
    }

    /// Removes what `outbound_only` rules out. The transport refuses dials to other hosts.
    pub(crate) fn restrict(&mut self) {
        let Some(hosts) = &self.outbound_only else { return };
        self.bootstrap
            .retain(|addr| reach::is_relayed(addr) || reach::is_listed(hosts, addr));
        self.listen.clear();
        self.listen_if_possible.clear();
        self.announce.clear();
        (self.web, self.mdns, self.upnp) = (None, false, false);
    }

    /// Checks every bound.
    pub(crate) fn check(&self) -> Result<(), NetError> {
        let letter = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
        if !(1..=NETWORK_NAME_MAX).contains(&self.network.len()) || !self.network.bytes().all(letter) {
            return Err(NetError::BadNetworkName {
                network: self.network.clone(),
            });
        }
        let listen = self.listen.len() + self.listen_if_possible.len();
        at_most("listen", listen, LISTEN_MAX)?;
        at_most("announce", self.announce.len(), ANNOUNCE_MAX)?;
        at_most("bootstrap", self.bootstrap.len(), BOOTSTRAP_MAX)?;
        if let Some(addr) = self.bootstrap.iter().find(|addr| !has_transport(addr)) {
            return Err(NetError::NoTransport { addr: addr.clone() });
        }
        if let Some(addr) = self.announce.iter().find(|addr| reach::scope_of(addr).is_none()) {
            return Err(NetError::Announce { addr: addr.clone() });
        }
        at_most(
            "limits.rpc_bytes_max",
            self.limits.rpc_bytes_max,
            RPC_BYTES_CEILING,
        )
    }
}

/// Whether an address says how its machine is reached, or where that is written: an address of a machine alone could
/// never be dialled.
fn has_transport(addr: &Multiaddr) -> bool {
    let known = |part| {
        matches!(
            part,
            Protocol::Tcp(_) | Protocol::QuicV1 | Protocol::Dnsaddr(_) | Protocol::P2pCircuit
        )
    };
    addr.iter().any(known)
}

impl fmt::Debug for NetConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NetConfig")
            .field("network", &self.network)
            .field("listen", &self.listen)
            .field("listen_if_possible", &self.listen_if_possible)
            .field("announce", &self.announce)
            .field("bootstrap", &self.bootstrap)
            .field("mdns", &self.mdns)
            .field("upnp", &self.upnp)
            .field("relay_bytes_per_day", &self.relay_bytes_per_day)
            .field("web", &self.web)
            .field("outbound_only", &self.outbound_only)
            .field("limits", &self.limits)
            .finish_non_exhaustive()
    }
}

/// Bounds on what peers can make this node hold or do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Limits {
    /// Established connections in all. Default 110: 100 peers and a tenth for turnover. A reserve of
    /// [`RESERVE`] lies above, for newcomers that are told of other nodes.
    pub connections_max: u32,
    /// Connections per peer. Default 2: one each way when both dial at once.
    pub connections_per_peer_max: u32,
    /// Connections being accepted. Default 64; each costs a handshake. One IPv4 address, IPv6 /64 or relay gets a quarter.
    /// QUIC is counted separately for each source, and gets half in all.
    pub pending_in_max: u32,
    /// Connections being dialled. Default 24. Half are left to Kademlia's lookups: one makes 9 dials at once, and takes a peer
    /// that it may not dial for a dead one.
    pub pending_out_max: u32,
    /// Inbound connections from one IP address. Default 32: an office is often behind one. Loopback is exempt.
    pub connections_per_ip_max: u32,
    /// Inbound connections from one /24 (IPv4) or /48 (IPv6). Default 64. Loopback and private ranges
    /// are exempt: a company's whole LAN may be one prefix.
    pub connections_per_subnet_max: u32,
    /// Bytes of one request or response, without the frame. Default 4 MiB, at most 64 MiB.
    pub rpc_bytes_max: usize,
    /// Requests open at once on one connection, both ways together. Default 32: a peer can make this
    /// node hold that many times `rpc_bytes_max`.
    pub rpc_streams_max: usize,
    /// Time in which a request must be answered, on both sides. Default 10 s.
    pub request_timeout: Duration,
    /// Capacity of the command channel. Default 1024.
    pub commands_max: usize,
    /// Capacity of the event channel. Default 1024.
    pub events_max: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            connections_max: 110,
            connections_per_peer_max: 2,
            pending_in_max: 64,
            pending_out_max: 24,
            connections_per_ip_max: 32,
            connections_per_subnet_max: 64,
            rpc_bytes_max: 4 << 20,
            rpc_streams_max: 32,
            request_timeout: Duration::from_secs(10),
            commands_max: 1024,
            events_max: 1024,
        }
    }
}

impl Limits {
    /// Established connections that others opened: four fifths of all, 88 by default. The rest is left to those that
    /// this node chose itself, for an eclipse needs both.
    #[must_use]
    pub fn connections_in_max(&self) -> u32 {
        self.connections_max - self.connections_max / 5
    }
}

fn at_most(field: &'static str, found: usize, bound: usize) -> Result<(), NetError> {
    if found > bound {
        Err(NetError::OverBound { field, found, bound })
    } else {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_network_name_must_fit_into_a_protocol_name() {
        for name in ["", "Main", "a/b", "ä", &"x".repeat(33)] {
            assert!(NetConfig::new([1; 32], name).check().is_err(), "{name:?}");
        }
        assert!(NetConfig::new([1; 32], "test-7").check().is_ok());
    }

    #[test]
    fn too_many_bootstrap_addresses_are_refused() {
        let mut config = NetConfig::new([1; 32], "main");
        config.bootstrap = vec!["/ip4/127.0.0.1/tcp/1".parse().unwrap(); BOOTSTRAP_MAX + 1];
        assert!(config.check().unwrap_err().to_string().contains("bootstrap"));
    }

    #[test]
    fn a_bootstrap_address_without_a_port_is_refused() {
        let check = |addr: &str| {
            let mut config = NetConfig::new([1; 32], "main");
            config.bootstrap = vec![addr.parse().unwrap()];
            config.check()
        };
        for addr in ["/ip4/192.0.2.1", "/dns4/node.example", "/ip4/192.0.2.1/udp/4600"] {
            assert!(check(addr).unwrap_err().to_string().contains(addr), "{addr}");
        }
        for addr in [
            "/ip4/192.0.2.1/tcp/4600",
            "/ip6/2001:db8::1/udp/4600/quic-v1",
            "/dnsaddr/node.example",
        ] {
            check(addr).unwrap();
        }
    }

    #[test]
    fn an_announced_address_names_a_host_and_a_port() {
        let check = |addr: &str| {
            let mut config = NetConfig::new([1; 32], "main");
            config.announce = vec![addr.parse().unwrap()];
            config.check()
        };
        for addr in [
            "/ip4/0.0.0.0/udp/4600/quic-v1",
            "/ip4/192.0.2.1/tcp/0",
            "/dns4/node.example",
            "/ip4/192.0.2.1/udp/4600",
        ] {
            assert!(check(addr).unwrap_err().to_string().contains(addr), "{addr}");
        }
        check("/ip4/192.0.2.1/udp/4600/quic-v1").unwrap();
        check("/dns/node.example/tcp/4600").unwrap();
    }

    #[test]
    fn a_fifth_of_all_connections_is_left_to_those_that_the_node_opens() {
        let inbound = |connections_max| {
            Limits {
                connections_max,
                ..Limits::default()
            }
            .connections_in_max()
        };
        assert_eq!([1, 4, 5, 110, 1000].map(inbound), [1, 4, 4, 88, 800]);
    }

    #[test]
    fn the_secret_key_is_not_printed() {
        assert!(!format!("{:?}", NetConfig::new([0xab; 32], "main")).contains("171"));
    }
}
