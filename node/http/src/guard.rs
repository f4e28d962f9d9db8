//! Protects a server on loopback from web pages and from clients without the token.
//!
//! `Host` must name this machine, which stops a page whose DNS name was rebound to 127.0.0.1. `Origin`, which browsers add,
//! must be the server itself. Each server turns a [`Denial`] into its own error response.

use std::fmt;
use std::net::IpAddr;

use ureq::http::header::{AUTHORIZATION, HOST, ORIGIN};
use ureq::http::{HeaderMap, Uri};

/// The checks of one server.
#[derive(Clone)]
pub struct Guard {
    /// Comparing BLAKE3 hashes takes constant time.
    token: Option<blake3::Hash>,
    loopback_only: bool,
    tls_proxy: bool,
}

/// Why a request is rejected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Denial {
    /// `Host`, which this holds, does not name this machine.
    Host(String),
    /// A web page of another origin sent the request.
    Origin,
    /// The bearer token is missing or wrong.
    Token,
}

impl Guard {
    /// Requires `token`, if there is one, and with `loopback_only` a `Host` that names this machine.
    #[must_use]
    pub fn new(token: Option<&str>, loopback_only: bool) -> Self {
        Self {
            token: token.map(|token| blake3::hash(token.as_bytes())),
            loopback_only,
            tls_proxy: false,
        }
    }

    /// Also accepts the server's own origin with https, for a server that may stand behind a proxy that terminates TLS.
    #[must_use]
    pub fn allowing_tls_proxy(self) -> Self {
        Self {
            tls_proxy: true,
            ..self
        }
    }

    /// Checks a request. With `any_origin` its `Origin` is one that the owner has allowed.
    ///
    /// # Errors
    /// The first check that fails.
    pub fn check(&self, uri: &Uri, headers: &HeaderMap, any_origin: bool) -> Result<(), Denial> {
        let host = headers.get(HOST).and_then(|host| host.to_str().ok());
        let host = host.or_else(|| uri.authority().map(|authority| authority.as_str()));
        if self.loopback_only && !host.is_some_and(is_loopback) {
            return Err(Denial::Host(host.unwrap_or_default().to_owned()));
        }
        if let Some(origin) = headers.get(ORIGIN).filter(|_| !any_origin) {
            let is_own = |scheme| host.is_some_and(|host| *origin == format!("{scheme}://{host}"));
            if !(is_own("http") || self.tls_proxy && is_own("https")) {
                return Err(Denial::Origin);
            }
        }
        let bearer = headers.get(AUTHORIZATION);
        let bearer = bearer.and_then(|value| value.as_bytes().strip_prefix(b"Bearer "));
        // Where the clients of Anthropic and Azure put their key.
        let key = || {
            ["x-api-key", "api-key"]
                .into_iter()
                .find_map(|name| Some(headers.get(name)?.as_bytes()))
        };
        match self.token {
            Some(token) if blake3::hash(bearer.or_else(key).unwrap_or_default()) != token => {
                Err(Denial::Token)
            }
            _ => Ok(()),
        }
    }
}

impl fmt::Debug for Guard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Guard(..)")
    }
}

/// Whether a host, with or without a port, is `localhost` or a loopback address.
#[must_use]
pub fn is_loopback(host: &str) -> bool {
    let name = match host.rsplit_once(':') {
        Some((name, port)) if !port.is_empty() && port.bytes().all(|b| b.is_ascii_digit()) => name,
        _ => host,
    };
    let bare = name.strip_prefix('[').and_then(|name| name.strip_suffix(']'));
    let name = bare.unwrap_or(name);
    name.eq_ignore_ascii_case("localhost")
        || name.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}
