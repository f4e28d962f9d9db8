//! How a node is reached and whom it joins through.
//!
//! ```text
//! network.toml  settings, written by the owner alone; no file: the defaults
//! peers.toml    join = ["…"]: addresses that `fieldmark join` added
//! ports.toml    the ports that the node took when nothing named one, so that its addresses last
//! ```
//!
//! These are no keys of `config.toml`, for released programs refuse a file with keys they do not know. Here unknown
//! keys are skipped, and a node that starts names them.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use fieldmark_libp2p::{IpNet, Multiaddr, WebAddress};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

use super::{Home, HomeError, files};

pub(super) const SETTINGS: &str = "network.toml";
const PEERS: &str = "peers.toml";
const PORTS: &str = "ports.toml";
/// Most addresses of a list.
const ADDRESSES_MAX: usize = 64;
/// Longest address, in bytes.
const ADDRESS_BYTES_MAX: usize = 256;
/// Longest web address, in bytes. An address that is relayed through it also holds two peer ids.
const WEB_ADDRESS_BYTES_MAX: usize = ADDRESS_BYTES_MAX / 2;
/// Most connections that can be set.
const CONNECTIONS_CEILING: u32 = 10_000;

/// The owner's settings.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(default)]
pub struct Network {
    /// External addresses of this node, for port forwarding and containers: an IP address, a host name, a libp2p address, or
    /// the `https://` URL of `web`. Default: none.
    pub announce: Vec<String>,
    /// Listen address for peers that connect over WebSocket. Default: disabled.
    pub web: Option<SocketAddr>,
    /// PEM certificate chain of `web`, relative to the data directory. Default: none; an ingress terminates TLS.
    pub web_certificate: Option<PathBuf>,
    /// PEM private key of `web_certificate`.
    pub web_key: Option<PathBuf>,
    /// IP addresses and CIDR ranges of the reverse proxies whose forwarded client address is believed. Default: none.
    #[serde(deserialize_with = "ranges")]
    pub trusted_proxies: Vec<IpNet>,
    /// The only hosts that the node contacts; it then accepts no connections. Default: no restriction.
    pub outbound_only: Option<Vec<String>>,
    /// Whether nodes on the local network are discovered by mDNS. Default: true, unless the node listens only on loopback.
    pub mdns: bool,
    /// Whether the node requests port forwarding by UPnP. Default: true, unless the node listens only on loopback.
    pub upnp: bool,
    /// Maximum number of connections to other nodes. Default: 110.
    pub connections_max: u32,
    /// Maximum number of inbound connections from one IP address, which a whole office may share. Default: 32.
    pub connections_per_address_max: u32,
    /// Maximum number of inbound connections from one /24 (IPv4) or /48 (IPv6). Default: 64.
    pub connections_per_subnet_max: u32,
    /// Daily quota of a public node for relaying between nodes behind NAT; 0 disables relaying. Default: 8 GiB.
    pub relay_bytes_per_day: u64,
    /// Daily quota for downloading models on behalf of nodes that cannot reach a source; 0 disables it. Default: 4 GiB.
    pub fetch_for_others_bytes_per_day: u64,
    /// Whether model cards and manifests are fetched in the background, so that search covers them. Default: true.
    pub fetch_cards: bool,
    /// What is no setting of this release.
    #[serde(flatten)]
    pub unknown: BTreeMap<String, IgnoredAny>,
}

impl Default for Network {
    fn default() -> Self {
        Self {
            announce: Vec::new(),
            web: None,
            web_certificate: None,
            web_key: None,
            trusted_proxies: Vec::new(),
            outbound_only: None,
            mdns: true,
            upnp: true,
            connections_max: 110,
            connections_per_address_max: 32,
            connections_per_subnet_max: 64,
            relay_bytes_per_day: 8 << 30,
            fetch_for_others_bytes_per_day: 4 << 30,
            fetch_cards: true,
            unknown: BTreeMap::new(),
        }
    }
}

/// Ports that a node took by itself.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Ports {
    /// libp2p, on UDP and TCP; 0: none yet.
    pub libp2p: u16,
    /// The blob plane, on UDP; 0: none yet.
    pub blobs: u16,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Peers {
    join: Vec<String>,
}

impl Network {
    pub(super) fn read(dir: &Path) -> Result<Self, HomeError> {
        let path = dir.join(SETTINGS);
        let settings: Self = read(&path).map_err(|error| match error {
            // Its owner writes it, and can mend it.
            HomeError::Damaged { path, detail } => HomeError::Invalid { path, detail },
            other => other,
        })?;
        settings.check(&path)?;
        Ok(settings)
    }

    fn check(&self, path: &Path) -> Result<(), HomeError> {
        let invalid = |detail: String| HomeError::Invalid {
            path: path.to_owned(),
            detail,
        };
        addresses("announce", &self.announce).map_err(invalid)?;
        if self.web_certificate.is_some() != self.web_key.is_some() {
            return Err(invalid("set both web_certificate and web_key, or neither".into()));
        }
        if let Some(hosts) = &self.outbound_only {
            let is_valid = |host: &String| is_host(host) || host.parse::<IpAddr>().is_ok();
            if !(1..=ADDRESSES_MAX).contains(&hosts.len()) || !hosts.iter().all(is_valid) {
                return Err(invalid(format!(
                    "outbound_only must list 1 to {ADDRESSES_MAX} host names or IP addresses without scheme, port or wildcard, \
                     such as [\"pilot.example.org\"]"
                )));
            }
        }
        for (name, value) in [
            ("connections_max", self.connections_max),
            ("connections_per_address_max", self.connections_per_address_max),
            ("connections_per_subnet_max", self.connections_per_subnet_max),
        ] {
            if !(1..=CONNECTIONS_CEILING).contains(&value) {
                return Err(invalid(format!(
                    "{name} = {value} must be between 1 and {CONNECTIONS_CEILING}"
                )));
            }
        }
        Ok(())
    }
}

impl Home {
    /// Addresses that this node joined through, newest last.
    ///
    /// # Errors
    /// [`HomeError::Damaged`] and [`HomeError::Io`].
    pub fn joined(&self) -> Result<Vec<String>, HomeError> {
        Ok(read::<Peers>(&self.path().join(PEERS))?.join)
    }

    /// Adds addresses to join through. Those that are known move to the end; the oldest leave where there are too many.
    ///
    /// # Errors
    /// [`HomeError::Invalid`] for what is no address; [`HomeError::Damaged`] and [`HomeError::Io`].
    pub fn join_through(&self, new: &[String]) -> Result<(), HomeError> {
        let path = self.path().join(PEERS);
        addresses("join", new).map_err(|detail| HomeError::Invalid {
            path: path.clone(),
            detail,
        })?;
        let mut join = self.joined()?;
        join.retain(|known| !new.contains(known));
        join.extend_from_slice(new);
        join.drain(..join.len().saturating_sub(ADDRESSES_MAX));
        write(&path, &Peers { join })
    }

    /// The ports that this node took before.
    ///
    /// # Errors
    /// [`HomeError::Damaged`] and [`HomeError::Io`].
    pub fn ports(&self) -> Result<Ports, HomeError> {
        read(&self.path().join(PORTS))
    }

    /// Keeps the ports that this node took.
    ///
    /// # Errors
    /// [`HomeError::Io`].
    pub fn keep_ports(&self, ports: Ports) -> Result<(), HomeError> {
        write(&self.path().join(PORTS), &ports)
    }
}

/// Parses a node's address: a libp2p address or an `https://` URL.
///
/// # Errors
/// A message with the expected form. It never repeats a URL, which could hold a password.
pub fn parse_address(text: &str) -> Result<Multiaddr, String> {
    if text.contains("://") {
        let url = text.parse::<WebAddress>();
        return url
            .map(|url| url.to_multiaddr())
            .map_err(|error| error.to_string());
    }
    text.parse().map_err(|_| {
        format!(
            "'{text}' is not a libp2p address such as /ip4/127.0.0.1/udp/4001/quic-v1, or an https:// URL"
        )
    })
}

/// Whether an address is short enough for invites and relayed addresses.
pub(crate) fn is_announceable(addr: &Multiaddr) -> bool {
    addr.to_string().len() <= WEB_ADDRESS_BYTES_MAX
}

/// Whether a text is a DNS name.
pub(crate) fn is_host(text: &str) -> bool {
    let label = |label: &str| {
        (1..=63).contains(&label.len())
            && label
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || c == '-' || c == '_')
            && !label.starts_with('-')
    };
    let labels = text.trim_end_matches('.');
    // A name that ends in a number is an address with a mistake.
    let ends_in_number = labels
        .rsplit('.')
        .next()
        .is_some_and(|last| last.parse::<u64>().is_ok());
    text.len() <= 253 && labels.split('.').all(label) && !ends_in_number
}

fn ranges<'de, D: serde::Deserializer<'de>>(list: D) -> Result<Vec<IpNet>, D::Error> {
    let range = |text: &String| {
        let range = text.parse().or_else(|_| text.parse::<IpAddr>().map(IpNet::from));
        range.map_err(|_| {
            serde::de::Error::custom(format!(
                "trusted_proxies contains '{text}', which is not an IP address or a range such as 10.0.0.0/8"
            ))
        })
    };
    Vec::<String>::deserialize(list)?.iter().map(range).collect()
}

fn addresses(name: &str, list: &[String]) -> Result<(), String> {
    if list.len() > ADDRESSES_MAX {
        return Err(format!("more than {ADDRESSES_MAX} addresses in {name}"));
    }
    let fits = |text: &&String| {
        !text.is_empty() && text.len() <= ADDRESS_BYTES_MAX && text.chars().all(|c| c.is_ascii_graphic())
    };
    match list.iter().find(|text| !fits(text)) {
        Some(text) => Err(format!("{name} contains '{text}', which is not a valid address")),
        None => Ok(()),
    }
}

fn read<T: Default + for<'a> Deserialize<'a>>(path: &Path) -> Result<T, HomeError> {
    if !files::is_there(path)? {
        return Ok(T::default());
    }
    toml::from_str(&files::read_text(path)?).map_err(|e| HomeError::damaged(path, e.to_string()))
}

fn write(path: &Path, value: &impl Serialize) -> Result<(), HomeError> {
    let text = toml::to_string(value).map_err(|e| HomeError::damaged(path, e.to_string()))?;
    files::replace(path, text.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::home::InitOptions;

    fn home() -> (tempfile::TempDir, Home) {
        let dir = tempfile::tempdir().unwrap();
        let home = Home::create(&dir.path().join("data"), InitOptions::default()).unwrap();
        (dir, home)
    }

    #[test]
    fn a_folder_without_these_files_has_the_defaults() {
        let (_dir, home) = home();
        assert_eq!(home.network, Network::default());
        assert_eq!(home.ports().unwrap(), Ports::default());
        assert!(home.joined().unwrap().is_empty());
    }

    #[test]
    fn keys_of_later_versions_are_skipped_and_wrong_values_are_named() {
        let (_dir, home) = home();
        let path = home.path().join(SETTINGS);
        std::fs::write(&path, "mdns = false\nrelay = true\n").unwrap();
        let network = Home::open(home.path()).unwrap().network;
        assert!(!network.mdns);
        assert_eq!(network.unknown.keys().collect::<Vec<_>>(), ["relay"]);
        std::fs::write(&path, "connections_max = \"3\"\n").unwrap();
        let error = Home::open(home.path()).unwrap_err();
        assert!(matches!(error, HomeError::Invalid { .. }), "{error}");
        std::fs::write(&path, "announce = [\"a host\"]\n").unwrap();
        let error = Home::open(home.path()).unwrap_err().to_string();
        assert!(error.contains("a host") && error.contains(SETTINGS), "{error}");
    }

    #[test]
    fn addresses_to_join_through_are_kept_once_and_the_newest_last() {
        let (_dir, home) = home();
        let named = |n: usize| format!("/dns4/node-{n}.example/udp/4600/quic-v1");
        home.join_through(&[named(0), named(1)]).unwrap();
        home.join_through(&[named(0)]).unwrap();
        assert_eq!(home.joined().unwrap(), [named(1), named(0)]);
        for n in 2..100 {
            home.join_through(&[named(n)]).unwrap();
        }
        let joined = home.joined().unwrap();
        assert_eq!((joined.len(), joined.last()), (ADDRESSES_MAX, Some(&named(99))));
    }
}
