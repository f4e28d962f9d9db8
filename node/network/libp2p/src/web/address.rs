//! Web addresses, as URLs and as multiaddresses.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use libp2p::Multiaddr;
use libp2p::multiaddr::Protocol;
use rustls::pki_types::ServerName;
use tokio_tungstenite::tungstenite::http::Uri;

use crate::reach::{host_of, scope_of};

pub(crate) const HTTPS_PORT: u16 = 443;

/// Where a node accepts WebSocket connections over TLS: `https://HOST[:PORT][/PATH]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WebAddress {
    /// A host name or an IP address, without brackets.
    pub host: String,
    /// The TCP port.
    pub port: u16,
    /// Starts with `/`.
    pub path: String,
}

/// Why a URL is not a web address. It does not repeat the URL, which may contain a password.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}; use https://HOST[:PORT][/PATH]")]
pub struct WebAddressError(&'static str);

impl WebAddress {
    /// `None` for other transports and for relayed addresses. A final peer id is ignored.
    #[must_use]
    pub fn of(addr: &Multiaddr) -> Option<Self> {
        let Target { host, port, path } = Target::of(addr)?;
        path.map(|path| Self { host, port, path })
    }

    /// The multiaddress, without a peer id.
    #[must_use]
    pub fn to_multiaddr(&self) -> Multiaddr {
        let name = Protocol::Dns(self.host.as_str().into());
        let host = self.host.parse::<IpAddr>().map_or(name, Protocol::from);
        let path = Protocol::Ws(self.path.as_str().into());
        Multiaddr::from_iter([host, Protocol::Tcp(self.port), Protocol::Tls, path])
    }
}

impl FromStr for WebAddress {
    type Err = WebAddressError;

    fn from_str(url: &str) -> Result<Self, WebAddressError> {
        let uri: Uri = url.parse().map_err(|_| WebAddressError("the URL is malformed"))?;
        if uri.scheme_str() != Some("https") {
            return Err(WebAddressError("the scheme is not https"));
        }
        if url.contains(['@', '?', '#']) {
            return Err(WebAddressError("the URL has credentials, a query or a fragment"));
        }
        let invalid = WebAddressError("the host, port or path is invalid");
        let Target { host, port, .. } = Target::of_uri(&uri, HTTPS_PORT).ok_or(invalid.clone())?;
        let path = uri.path().to_owned();
        Self::of(&Self { host, port, path }.to_multiaddr()).ok_or(invalid)
    }
}

impl fmt::Display for WebAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let authority = authority(&self.host, self.port);
        let path = if self.path == "/" { "" } else { &self.path };
        write!(f, "https://{}{path}", authority.trim_end_matches(":443"))
    }
}

/// The other end of a TCP connection. It is displayed as `HOST:PORT`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Target {
    pub(super) host: String,
    pub(super) port: u16,
    /// `None` for plain TCP.
    pub(super) path: Option<String>,
}

impl Target {
    /// Peers supply addresses, and host and path go into HTTP requests, so both are validated here.
    pub(super) fn of(addr: &Multiaddr) -> Option<Self> {
        scope_of(addr)?;
        let host = host_of(addr).filter(|host| ServerName::try_from(host.as_str()).is_ok())?;
        let Protocol::Tcp(port) = addr.iter().nth(1)? else {
            return None;
        };
        let path = match addr.iter().nth(3) {
            Some(Protocol::Ws(path)) => Some(path.into_owned()),
            _ => None,
        };
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "/-._~%+,:=".contains(c);
        let is_path = |path: &String| path.starts_with('/') && path.chars().all(is_allowed);
        path.iter().all(is_path).then_some(Self { host, port, path })
    }

    /// The host and port of a URL without credentials.
    pub(super) fn of_uri(uri: &Uri, default_port: u16) -> Option<Self> {
        let host = uri.host().filter(|host| !host.is_empty())?;
        let has_port = uri.authority()?.as_str() != host;
        Some(Self {
            host: host.trim_matches(['[', ']']).to_ascii_lowercase(),
            port: if has_port { uri.port_u16()? } else { default_port },
            path: None,
        })
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&authority(&self.host, self.port))
    }
}

fn authority(host: &str, port: u16) -> String {
    if host.contains(':') {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_and_multiaddresses_convert_both_ways() {
        for (url, addr) in [
            ("https://pilot.example", "/dns/pilot.example/tcp/443/tls/ws"),
            (
                "https://192.0.2.1:8443/a/b/",
                "/ip4/192.0.2.1/tcp/8443/tls/x-parity-ws/%2Fa%2Fb%2F",
            ),
            ("https://[2001:db8::443]", "/ip6/2001:db8::443/tcp/443/tls/ws"),
        ] {
            assert_eq!(
                url.parse::<WebAddress>().unwrap().to_multiaddr().to_string(),
                addr
            );
            assert_eq!(WebAddress::of(&addr.parse().unwrap()).unwrap().to_string(), url);
        }
    }

    #[test]
    fn invalid_addresses_are_refused() {
        for rest in [
            "", "a:0", "a:65536", "a:b", "u:p@a", "a/?q", "a/#f", "0.0.0.0", "a b",
        ] {
            assert!(format!("https://{rest}").parse::<WebAddress>().is_err(), "{rest}");
        }
        assert!("http://a".parse::<WebAddress>().is_err());
        for addr in [
            "/dns/a\r\nb/tcp/443",
            "/dns/a/tcp/443/tls/x-parity-ws/%2F%0D%0A",
            "/dns/a/tcp/443/tls/x-parity-ws/.b",
            "/dns/a/tcp/443/tls/ws/p2p-circuit",
        ] {
            assert_eq!(Target::of(&addr.parse().unwrap()), None, "{addr}");
        }
    }
}
