//! The `Post` port of the machines: one signed message to one webhook.
//!
//! A webhook is an address that somebody typed, and this node may stand inside a company's network. So the
//! name is resolved once, every address it resolves to is checked, and exactly those are connected to: a name
//! that changes its mind between check and connection gains nothing. Unless the subscription allows private
//! targets, addresses of this machine, of private and of other special networks are refused. Redirects are
//! not followed, and of the answer only the status and the time that it asks to wait are looked at.
//! A public https webhook goes through `HTTPS_PROXY`. The proxy resolves the name again, so its rules have the last word.
//! Whose certificates are accepted over https is in `webhook/authorities.rs`. `webhook/domain_proof.rs` fetches a file under the same guards.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use fieldmark_http::proxy::{self, Login};
use fieldmark_libp2p::{Egress, Multiaddr, WebAddress, is_listed};
use fieldmark_node_core::subscriptions::{Cause, Post, Unsent};
use fieldmark_protocol::webhook::{HEADER_EVENT, HEADER_KEY, HEADER_SIGNATURE, HEADER_TIMESTAMP};
use tokio::sync::Semaphore;
use ureq::config::Config;
use ureq::http::header::{DATE, RETRY_AFTER};
use ureq::http::{HeaderMap, StatusCode, Uri};
use ureq::unversioned::resolver::{DefaultResolver, ResolvedSocketAddrs, Resolver};
use ureq::unversioned::transport::NextTimeout;
use ureq::{Agent, Error, Proxy, Timeout};

mod authorities;
pub mod domain_proof;

pub use authorities::{Authorities, AuthoritiesError};

/// Longest time for one message: name, connection, TLS, sending and the answer's head together.
const MESSAGE_MAX: Duration = Duration::from_secs(15);
/// Longest wait for a name that the proxy will resolve anyway: there may be no name server here.
const RESOLVE_MAX: Duration = Duration::from_secs(2);
/// Messages under way at a time; others wait.
const MESSAGES_MAX: usize = 4;

/// Slots of all messages of this process.
static SLOTS: Semaphore = Semaphore::const_new(MESSAGES_MAX);

/// An address that a webhook cannot have.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AddressError {
    /// Not a URL.
    #[error("'{0}' is not a valid URL; expected one such as https://example.org/hook")]
    Malformed(String),
    /// Neither http nor https.
    #[error("'{0}' is not supported; use http or https")]
    Scheme(String),
    /// A user or password in the address, which logs and lists would show.
    #[error(
        "URLs with a user name or password are not supported; use another way to authenticate with the receiver"
    )]
    Userinfo,
    /// An address of this machine or of a private network, named as such.
    #[error("{0} is a local or private network address; use --allow-private to allow it")]
    Private(String),
    /// A host that the node may not contact.
    #[error("the webhook's host is not in `outbound_only`; add it in network.toml, and restart the node")]
    Unlisted,
}

/// The node's rules for outgoing connections. By default they are direct, and to any host.
#[derive(Debug, Default)]
pub(crate) struct Route {
    pub(crate) egress: Egress,
    pub(crate) outbound_only: Option<Vec<String>>,
}

impl Route {
    /// Refuses a URL that `outbound_only` rules out.
    pub(crate) fn check(&self, url: &str) -> Result<(), AddressError> {
        match (&self.outbound_only, target(url)) {
            (None, _) => Ok(()),
            (Some(hosts), Some(target)) if is_listed(hosts, &target) => Ok(()),
            _ => Err(AddressError::Unlisted),
        }
    }

    /// The proxy for a message. Receivers inside the company's network are contacted directly.
    fn proxy(&self, url: &str, allow_private: bool) -> Result<Option<Proxy>, Unsent> {
        let uri: Uri = url.parse().map_err(away)?;
        let is_proxied = target(url).is_some_and(|target| self.egress.proxy_for(&target).is_some());
        if !is_proxied || allow_private || uri.scheme_str() != Some("https") {
            return Ok(None);
        }
        let timeout = NextTimeout {
            after: RESOLVE_MAX.into(),
            reason: Timeout::Resolve,
            ..NextTimeout::default()
        };
        let config = fieldmark_http::client::config().build();
        if let Err(Error::Other(private)) = Public::default().resolve(&uri, &config, timeout) {
            return Err(away(private));
        }
        let mut urls = ["HTTPS_PROXY", "https_proxy"].into_iter().flat_map(std::env::var);
        let url = urls.find(|url| !url.is_empty()).unwrap_or_default();
        proxy::parse(&url).map(Some).map_err(away)
    }
}

/// A URL's host, in the form that the rules for peers take.
fn target(url: &str) -> Option<Multiaddr> {
    let host = url
        .parse::<Uri>()
        .ok()?
        .host()?
        .trim_matches(['[', ']'])
        .to_owned();
    Some(
        WebAddress {
            host,
            port: 443,
            path: "/".to_owned(),
        }
        .to_multiaddr(),
    )
}

/// Checks what can be known of a webhook's address without resolving its name.
///
/// # Errors
/// [`AddressError`] saying what is wrong.
pub fn check_address(url: &str, allow_private: bool) -> Result<(), AddressError> {
    let malformed = || AddressError::Malformed(url.to_owned());
    let uri: Uri = url.parse().map_err(|_| malformed())?;
    match uri.scheme_str() {
        Some("http" | "https") => {}
        Some(_) => return Err(AddressError::Scheme(url.to_owned())),
        None => return Err(malformed()),
    }
    let authority = uri.authority().ok_or_else(malformed)?;
    if authority.as_str().contains('@') {
        return Err(AddressError::Userinfo);
    }
    let host = authority.host();
    let bare = host
        .strip_prefix('[')
        .and_then(|h| h.strip_suffix(']'))
        .unwrap_or(host);
    let special = bare.eq_ignore_ascii_case("localhost")
        || bare.to_ascii_lowercase().ends_with(".localhost")
        || bare.parse::<IpAddr>().is_ok_and(|address| !is_public(address));
    if special && !allow_private {
        return Err(AddressError::Private(host.to_owned()));
    }
    Ok(())
}

/// Whether an address can be one of the public internet.
#[must_use]
pub fn is_public(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(v4) => is_public_v4(v4),
        IpAddr::V6(v6) => is_public_v6(v6),
    }
}

/// The special-purpose registry of IPv4 (RFC 6890), as far as packets could go somewhere.
fn is_public_v4(address: Ipv4Addr) -> bool {
    let [a, b, c, _] = address.octets();
    !(address.is_private()
        || address.is_loopback()
        || address.is_link_local()
        || address.is_multicast()
        || address.is_documentation()
        || a == 0
        || a >= 240
        || (a == 100 && (64..128).contains(&b))
        || (a == 192 && b == 0 && c == 0)
        || (a == 192 && b == 88 && c == 99)
        || (a == 198 && (b == 18 || b == 19)))
}

/// Only global unicast, 2000::/3, less documentation, Teredo and 6to4; addresses that carry an IPv4 one are
/// what that one is.
fn is_public_v6(address: Ipv6Addr) -> bool {
    if let Some(mapped) = address.to_ipv4_mapped() {
        return is_public_v4(mapped);
    }
    let [first, second, ..] = address.segments();
    if first == 0x64 && second == 0xff9b {
        let [.., a, b, c, d] = address.octets();
        return is_public_v4(Ipv4Addr::new(a, b, c, d));
    }
    let documentation = (first == 0x2001 && second == 0xdb8) || (first == 0x3fff && second < 0x1000);
    (0x2000..0x4000).contains(&first)
        && !documentation
        && first != 0x2002
        && !(first == 0x2001 && second < 0x200)
}

/// Resolves names, and refuses them when any of their addresses is not public.
#[derive(Debug, Default)]
struct Public(DefaultResolver);

impl Resolver for Public {
    fn resolve(
        &self,
        uri: &Uri,
        config: &Config,
        timeout: NextTimeout,
    ) -> Result<ResolvedSocketAddrs, Error> {
        let found = self.0.resolve(uri, config, timeout)?;
        match found.iter().find(|address| !is_public(address.ip())) {
            Some(special) => {
                let refused =
                    AddressError::Private(format!("{} ({})", uri.host().unwrap_or_default(), special.ip()));
                Err(Error::Other(refused.into()))
            }
            None => Ok(found),
        }
    }
}

/// Posts a message; acknowledged by any status from 200 to 299.
pub(crate) async fn post(post: Post, authorities: Arc<Authorities>, route: Route) -> Result<(), Unsent> {
    let _slot = SLOTS.acquire().await.map_err(|_| away("the node is stopping"))?;
    let sent = crate::support::spawn_blocking(move || send(&post, &authorities, &route)).await;
    sent.unwrap_or_else(|_| Err(away("sending was interrupted")))
}

/// What says nothing about the message itself.
fn away(detail: impl ToString) -> Unsent {
    Unsent {
        cause: Cause::Away { wait_ms: None },
        detail: detail.to_string(),
    }
}

/// A client for one request to a URL, with every guard that this module describes.
fn guarded_agent(
    url: &str,
    allow_private: bool,
    authorities: &Authorities,
    route: &Route,
) -> Result<Agent, Unsent> {
    check_address(url, allow_private).map_err(away)?;
    route.check(url).map_err(away)?;
    let config = fieldmark_http::client::config()
        .proxy(route.proxy(url, allow_private)?)
        .timeout_global(Some(MESSAGE_MAX))
        .max_idle_connections(0)
        .tls_config(authorities.tls())
        .build();
    let connector = Login::shared().connector();
    // With a proxy, only its own name is resolved, and its address is usually private.
    Ok(if allow_private || config.proxy().is_some() {
        Agent::with_parts(config, connector, DefaultResolver::default())
    } else {
        Agent::with_parts(config, connector, Public::default())
    })
}

fn send(post: &Post, authorities: &Authorities, route: &Route) -> Result<(), Unsent> {
    let request = guarded_agent(&post.url, post.allow_private, authorities, route)?
        .post(&post.url)
        .header("Content-Type", "application/json")
        .header(HEADER_KEY, post.key.to_string())
        .header(HEADER_TIMESTAMP, post.timestamp_ms.to_string())
        .header(HEADER_SIGNATURE, &post.signature)
        .header(HEADER_EVENT, post.item.to_string());
    let response = request
        .send(&post.body[..])
        .map_err(|e| away(authorities::explained(&e)))?;
    let status = response.status();
    if status.is_success() {
        return Ok(());
    }
    let hint = if status.is_redirection() {
        "; redirects are not followed, so subscribe with the final URL"
    } else {
        ""
    };
    Err(Unsent {
        cause: cause(status, response.headers()),
        detail: format!("the receiver responded with {status}{hint}"),
    })
}

/// What an answer other than an acknowledgement means. A receiver that has no time, a gateway without one behind it and a
/// redirect would answer any message like that; whatever else is wrong may be so for this message alone.
fn cause(status: StatusCode, headers: &HeaderMap) -> Cause {
    match status.as_u16() {
        410 => Cause::Gone,
        300..400 | 408 | 429 | 502..=504 => Cause::Away {
            wait_ms: retry_after_ms(headers),
        },
        _ => Cause::Refused,
    }
}

/// How long the receiver asks to be left alone: in seconds, or up to a date, which is read by its own clock if it tells the
/// time.
fn retry_after_ms(headers: &HeaderMap) -> Option<u64> {
    let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
    let date = |text| httpdate::parse_http_date(text).ok();
    let asked = text(RETRY_AFTER)?;
    if let Ok(seconds) = asked.parse::<u64>() {
        return Some(seconds.saturating_mul(1_000));
    }
    let now = text(DATE).and_then(date).unwrap_or_else(SystemTime::now);
    let wait = date(asked)?.duration_since(now).unwrap_or_default();
    u64::try_from(wait.as_millis()).ok()
}

#[cfg(test)]
mod tests;
