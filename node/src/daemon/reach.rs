//! Where a node listens, and what it tells others about that.
//!
//! Where nothing is named, libp2p listens on UDP (QUIC) and TCP of one port, on every IPv4 and IPv6 address, and blobs
//! are served on the next UDP port. Both ports are kept in the data folder, so that addresses which others know last.

use std::cmp::Reverse;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, UdpSocket};

use fieldmark_libp2p::{
    Multiaddr, Protocol, Scope, ip_of, is_relayed, is_web, own_address_towards, scope_of,
};

use crate::daemon::run::{NodeError, RunOptions};
use crate::home::{Home, Ports, is_announceable, is_host, parse_address};

/// The port that a machine's first node takes.
const PORT: u16 = 4600;
/// Free ports that are tried where that one is taken.
const TRIES: usize = 64;
/// What `fieldmark init` writes into `config.toml` where nothing was chosen.
const UNCHOSEN_LISTEN: &str = "/ip4/0.0.0.0/udp/0/quic-v1";
/// Addresses outside every network, for documentation alone: the way there is the way to the world.
const OUTSIDE: [IpAddr; 2] = [
    IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1)),
    IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1)),
];
const UNCHOSEN_BLOBS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

/// Where a node is going to listen.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Places {
    /// libp2p addresses that must work.
    pub(crate) listen: Vec<Multiaddr>,
    /// libp2p addresses that not every machine has.
    pub(crate) listen_if_possible: Vec<Multiaddr>,
    /// The blob plane; an unspecified address means every IPv4 and IPv6 address. None with `outbound_only`.
    pub(crate) blobs: Option<SocketAddr>,
    /// Whether other machines cannot reach it because it listens on loopback alone, or nowhere.
    pub(crate) is_local: bool,
}

impl Places {
    /// What options and settings say, and free ports where they say nothing.
    pub(crate) fn find(home: &Home, options: &RunOptions) -> Result<Self, NodeError> {
        let chosen = match options.listen.as_slice() {
            [] if home.config.listen == [UNCHOSEN_LISTEN] => None,
            [] => Some(&home.config.listen),
            _ => Some(&options.listen),
        };
        let blobs = options
            .blobs
            .or_else(|| Some(home.config.blobs).filter(|blobs| *blobs != UNCHOSEN_BLOBS));
        if home.network.outbound_only.is_some() {
            let mdns = options.mdns || home.config.mdns;
            for (name, is_set) in [
                ("listen", chosen.is_some()),
                ("blobs", blobs.is_some()),
                ("mdns", mdns),
            ] {
                if is_set {
                    tracing::warn!(
                        "--{name} (`{name}` in config.toml) has no effect, because network.toml sets `outbound_only`"
                    );
                }
            }
            return Ok(Self {
                listen: Vec::new(),
                listen_if_possible: Vec::new(),
                blobs: None,
                is_local: true,
            });
        }
        let Some(chosen) = chosen else {
            let ports = lasting_ports(home)?;
            return Ok(Self::everywhere(ports, blobs));
        };
        let listen = chosen
            .iter()
            .map(|text| parse(text))
            .collect::<Result<Vec<_>, _>>()?;
        let is_local = !listen.is_empty()
            && listen
                .iter()
                .all(|addr| ip_of(addr).is_some_and(|ip| ip.is_loopback()));
        let blobs = match blobs {
            Some(blobs) => blobs,
            None if is_local => UNCHOSEN_BLOBS,
            None => SocketAddr::from((Ipv6Addr::UNSPECIFIED, free_beside(&listen, lasting_ports(home)?))),
        };
        Ok(Self {
            listen,
            listen_if_possible: Vec::new(),
            blobs: Some(blobs),
            is_local,
        })
    }

    fn everywhere(ports: Ports, blobs: Option<SocketAddr>) -> Self {
        let port = ports.libp2p;
        let (v4, v6) = (
            IpAddr::from(Ipv4Addr::UNSPECIFIED),
            IpAddr::from(Ipv6Addr::UNSPECIFIED),
        );
        Self {
            listen: vec![quic(v4, port)],
            listen_if_possible: vec![quic(v6, port), tcp(v4, port), tcp(v6, port)],
            blobs: blobs.or(Some(SocketAddr::new(v6, ports.blobs))),
            is_local: false,
        }
    }
}

/// A port for models that the chosen libp2p addresses do not take; 0 is any.
fn free_beside(listen: &[Multiaddr], ports: Ports) -> u16 {
    let takes = |port: u16| {
        listen
            .iter()
            .any(|addr| addr.iter().any(|part| part == Protocol::Udp(port)))
    };
    let mut free = [ports.blobs, ports.libp2p]
        .into_iter()
        .filter(|port| !takes(*port));
    free.next().unwrap_or(0)
}

/// The ports of the last start where they are free, or others, which are kept from then on.
fn lasting_ports(home: &Home) -> Result<Ports, NodeError> {
    let kept = home.ports()?;
    let before = Some(kept).filter(|ports| ports.libp2p != 0 && ports.blobs != 0);
    if let Some(ports) = before.filter(|ports| are_free(*ports)) {
        return Ok(ports);
    }
    let found = free_ports().ok_or_else(|| NodeError::System {
        step: "allocate two consecutive ports",
        detail: format!("all {TRIES} candidates were in use; specify ports with --listen and --blobs"),
    })?;
    if let Some(before) = before {
        tracing::warn!(
            before = before.libp2p,
            now = found.libp2p,
            "another process is using this node's port: update any port forwarding and share the new address"
        );
    }
    home.keep_ports(found)?;
    Ok(found)
}

fn free_ports() -> Option<Ports> {
    let pair = |port: u16| {
        Some(Ports {
            libp2p: port,
            blobs: port.checked_add(1)?,
        })
    };
    let any = || {
        let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).ok()?;
        Some(socket.local_addr().ok()?.port())
    };
    let tried = std::iter::once(Some(PORT)).chain(std::iter::repeat_with(any).take(TRIES));
    tried.flatten().filter_map(pair).find(|ports| are_free(*ports))
}

fn are_free(ports: Ports) -> bool {
    let any = Ipv4Addr::UNSPECIFIED;
    UdpSocket::bind((any, ports.libp2p)).is_ok()
        && TcpListener::bind((any, ports.libp2p)).is_ok()
        && UdpSocket::bind((any, ports.blobs)).is_ok()
}

fn parse(text: &str) -> Result<Multiaddr, NodeError> {
    text.parse().map_err(|_| NodeError::Multiaddr(text.to_owned()))
}

fn quic(ip: IpAddr, port: u16) -> Multiaddr {
    Multiaddr::from(ip)
        .with(Protocol::Udp(port))
        .with(Protocol::QuicV1)
}

fn tcp(ip: IpAddr, port: u16) -> Multiaddr {
    Multiaddr::from(ip).with(Protocol::Tcp(port))
}

/// What `announce` means for a node that listens at these addresses: a host stands for the same ports there.
pub(crate) fn announced(host: &str, listen: &[Multiaddr]) -> Result<Vec<Multiaddr>, NodeError> {
    if host.contains("://") {
        let invalid = |detail: &str| NodeError::Settings(format!("cannot announce the URL: {detail}"));
        let addr = parse_address(host).map_err(|detail| invalid(&detail))?;
        return match scope_of(&addr) {
            None => Err(invalid(
                "no node can connect to it; use the host name that other nodes know",
            )),
            Some(_) if !is_announceable(&addr) => Err(invalid(
                "it is too long; shorten its host and path to about 90 characters",
            )),
            Some(_) => Ok(vec![addr]),
        };
    }
    if host.starts_with('/') {
        let addr = parse(host)?;
        let is_place = scope_of(&addr).is_some();
        return is_place
            .then(|| vec![addr])
            .ok_or_else(|| NodeError::Announce(host.to_owned()));
    }
    let first = match host.trim_matches(['[', ']']).parse::<IpAddr>() {
        Ok(IpAddr::V4(ip)) => Protocol::Ip4(ip),
        Ok(IpAddr::V6(ip)) => Protocol::Ip6(ip),
        Err(_) if is_host(host) => Protocol::Dns(host.into()),
        Err(_) => return Err(NodeError::Announce(host.to_owned())),
    };
    let mut found: Vec<Multiaddr> = Vec::new();
    for addr in listen {
        let there: Multiaddr = std::iter::once(first.clone())
            .chain(addr.iter().skip(1))
            .collect();
        if !found.contains(&there) {
            found.push(there);
        }
    }
    Ok(found)
}

/// What a node tells others: where it was told that it is reached, then its own addresses. Addresses that mean nothing
/// elsewhere are left out, unless there are no others.
///
/// An invite has room for the first few. So each interface comes once before any comes twice, those that most can use and
/// the one towards the world first (bridges to containers have addresses too), IPv4 and IPv6 by turns.
pub(crate) fn told(announce: &[Multiaddr], listening: &[Multiaddr]) -> Vec<Multiaddr> {
    let outward = OUTSIDE.map(own_address_towards);
    let widest = listening.iter().filter_map(scope_of).max();
    let is_told = |scope| scope > Scope::Machine || (widest == Some(scope) && announce.iter().all(is_web));
    let mut own: Vec<(_, &Multiaddr)> = Vec::new();
    for addr in listening {
        let (Some(scope), Some(ip)) = (scope_of(addr).filter(|scope| is_told(*scope)), ip_of(addr)) else {
            continue;
        };
        let is_tcp = addr.iter().any(|part| matches!(part, Protocol::Tcp(_)));
        own.push(((is_tcp, Reverse(scope), !outward.contains(&Some(ip))), addr));
    }
    own.sort_by_key(|(order, _)| *order);
    let mut turns = [0, 0];
    let mut by_turns: Vec<_> = own
        .into_iter()
        .map(|((is_tcp, ..), addr)| {
            let [four, six] = &mut turns;
            let is_four = ip_of(addr).is_some_and(|ip| ip.is_ipv4());
            let turn = if is_four { four } else { six };
            *turn += 1;
            (is_tcp, *turn, addr)
        })
        .collect();
    by_turns.sort_by_key(|(is_tcp, turn, _)| (*is_tcp, *turn));
    let mut told: Vec<Multiaddr> = Vec::new();
    for addr in announce
        .iter()
        .chain(by_turns.into_iter().map(|(_, _, addr)| addr))
    {
        if !told.contains(addr) {
            told.push(addr.clone());
        }
    }
    // Some nodes can use no other address, so it must survive every truncation.
    told.sort_by_key(|addr| !is_web(addr));
    told
}

/// From where others can connect, if nothing is in their way: `everywhere`, `this network` or `this machine`.
pub(crate) fn from_where(told: &[Multiaddr]) -> &'static str {
    match told.iter().filter_map(scope_of).max() {
        _ if told.iter().any(is_relayed) => "everywhere",
        Some(Scope::World) => "everywhere",
        Some(Scope::Site) => "this network",
        _ => "this machine",
    }
}

/// The blob plane's address for those who take one alone: the first IP address of what is told.
pub(crate) fn blobs(told: &[Multiaddr], bound: SocketAddr) -> SocketAddr {
    if !bound.ip().is_unspecified() {
        return bound;
    }
    let ip = told
        .iter()
        .filter(|addr| !is_web(addr))
        .find_map(ip_of)
        .unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST));
    SocketAddr::new(ip, bound.port())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::home::InitOptions;

    fn addrs(texts: &[&str]) -> Vec<Multiaddr> {
        texts.iter().map(|text| text.parse().unwrap()).collect()
    }

    fn home() -> (tempfile::TempDir, Home) {
        let dir = tempfile::tempdir().unwrap();
        let home = Home::create(&dir.path().join("data"), InitOptions::default()).unwrap();
        (dir, home)
    }

    #[test]
    fn a_folder_of_a_released_program_is_reached_from_other_machines() {
        let (_dir, home) = home();
        assert_eq!(home.config.blobs, UNCHOSEN_BLOBS);
        let places = Places::find(&home, &RunOptions::default()).unwrap();
        assert!(!places.is_local && places.blobs.unwrap().ip().is_unspecified());
        assert_eq!(places.listen.len() + places.listen_if_possible.len(), 4);
        assert_eq!(
            Places::find(&home, &RunOptions::default()).unwrap(),
            places,
            "ports last"
        );
    }

    #[test]
    fn a_port_that_is_taken_is_changed_and_the_new_one_kept() {
        let (_dir, home) = home();
        let taken = UdpSocket::bind("0.0.0.0:0").unwrap();
        let port = taken.local_addr().unwrap().port();
        home.keep_ports(Ports {
            libp2p: port,
            blobs: port.wrapping_add(1),
        })
        .unwrap();
        let places = Places::find(&home, &RunOptions::default()).unwrap();
        assert_ne!(home.ports().unwrap().libp2p, port);
        assert_eq!(places.blobs.unwrap().port(), home.ports().unwrap().blobs);
    }

    #[test]
    fn what_listens_on_loopback_serves_there_alone() {
        let (_dir, home) = home();
        let options = RunOptions {
            listen: vec!["/ip4/127.0.0.1/udp/0/quic-v1".into()],
            ..RunOptions::default()
        };
        let places = Places::find(&home, &options).unwrap();
        assert!(places.is_local && places.blobs == Some(UNCHOSEN_BLOBS));
        assert_eq!(home.ports().unwrap(), Ports::default());
    }

    #[test]
    fn a_host_stands_for_the_same_ports_there() {
        let listen = addrs(&[
            "/ip4/10.0.0.5/udp/4600/quic-v1",
            "/ip6/fd00::5/udp/4600/quic-v1",
            "/ip4/10.0.0.5/tcp/4600",
        ]);
        let found = announced("models.acme.example", &listen).unwrap();
        assert_eq!(
            found,
            addrs(&[
                "/dns/models.acme.example/udp/4600/quic-v1",
                "/dns/models.acme.example/tcp/4600"
            ])
        );
        let found = announced("[2001:db8::7]", &listen).unwrap();
        assert_eq!(found[0], addrs(&["/ip6/2001:db8::7/udp/4600/quic-v1"])[0]);
        assert_eq!(
            announced("/dns/a.example/tcp/1", &listen).unwrap(),
            addrs(&["/dns/a.example/tcp/1"])
        );
        for wrong in [
            "two words",
            "a..b",
            "",
            "host:4600",
            "/nonsense/1",
            "192.168.1.300",
        ] {
            assert!(announced(wrong, &listen).is_err(), "{wrong:?}");
        }
    }

    #[test]
    fn others_are_told_what_they_can_use_and_the_widest_first() {
        let listening = addrs(&[
            "/ip4/127.0.0.1/udp/4600/quic-v1",
            "/ip4/192.168.1.5/udp/4600/quic-v1",
            "/ip6/fe80::1/udp/4600/quic-v1",
            "/ip4/203.0.113.7/udp/4600/quic-v1",
        ]);
        let forwarded = addrs(&["/dns/acme.example/udp/4600/quic-v1"]);
        let found = told(&forwarded, &listening);
        assert_eq!(
            found,
            [&forwarded[..], &[listening[3].clone(), listening[1].clone()]].concat()
        );
        assert_eq!(told(&[], &listening[..1]), listening[..1]);
        let many = addrs(&[
            "/ip6/2001:db8::5/udp/4600/quic-v1",
            "/ip6/2001:db8::6/udp/4600/quic-v1",
            "/ip4/192.168.1.5/udp/4600/quic-v1",
            "/ip4/192.168.1.5/tcp/4600",
            "/ip4/172.17.0.1/udp/4600/quic-v1",
        ]);
        assert_eq!(
            told(&[], &many),
            [0, 2, 1, 4, 3].map(|at: usize| many[at].clone())
        );
        assert_eq!(
            [&found[..], &listening[..2], &listening[..1]].map(from_where),
            ["everywhere", "this network", "this machine"]
        );
        let bound = "[::]:4601".parse().unwrap();
        assert_eq!(blobs(&found, bound), "203.0.113.7:4601".parse().unwrap());
        assert_eq!(blobs(&listening[..1], bound), "127.0.0.1:4601".parse().unwrap());
    }
}
