//! The network as a visitor finds it: its name, its defaults, and the URL or invite by which to join it.

use std::net::IpAddr;

use axum::http::HeaderMap;
use axum::http::header::HOST;
use axum::http::uri::Authority;
use fieldmark_pages::directions::{Entry, Network};
use fieldmark_protocol::defaults::PATH;
use fieldmark_results::shell_quoted;

use crate::home::AdoptedDefaults;
use crate::http::api::invites;
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;

/// `headers` are those of the visitor's request. Without them, only what this node has stored can be its URL.
pub(crate) fn network(handle: &NodeHandle, headers: &HeaderMap) -> Result<Network, Failure> {
    let adopted = handle.home.defaults()?;
    let is_founder = |own: &AdoptedDefaults| own.defaults.founder.identity == handle.home.identity.public();
    let url = adopted
        .as_ref()
        .and_then(|own| url(own.url.as_deref(), headers, is_founder(own), own.is_loopback()));
    Ok(Network {
        name: handle.home.config.network.clone(),
        entry: match url {
            _ if handle.home.config.is_private() => Entry::Private,
            Some(url) => Entry::Url(shell_quoted(&url)),
            None => invites::line(handle).map_or(Entry::Unreachable, Entry::Invite),
        },
        defaults: adopted.map(|own| own.defaults),
    })
}

/// The URL from which the defaults were `adopted`, or else that of the founder's own pages, which serve them.
///
/// `join` takes plain HTTP only on loopback. A proxy can name its loopback upstream as the host, so such a URL is given only for a
/// network that is on this machine.
fn url(adopted: Option<&str>, headers: &HeaderMap, is_founder: bool, is_local: bool) -> Option<String> {
    let adopted = adopted.and_then(|url| url.strip_suffix(PATH));
    if let Some(url) = adopted.filter(|url| url.starts_with("https://")) {
        return Some(url.to_owned());
    }
    let first = |name: &str| Some(headers.get(name)?.to_str().ok()?.split(',').next()?.trim());
    let authority: Authority = first("x-forwarded-host")
        .or_else(|| first(HOST.as_str()))?
        .parse()
        .ok()?;
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || ".-:[]".contains(letter);
    let host = authority.host().trim_matches(['[', ']']);
    let is_loopback = host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    match (is_loopback, is_founder) {
        _ if !authority.as_str().chars().all(is_plain) => None,
        (true, true) if is_local => Some(format!("http://{authority}")),
        (true, false) if is_local => adopted.map(str::to_owned),
        (false, true) if first("x-forwarded-proto") == Some("https") => Some(format!("https://{authority}")),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(host: &str, scheme: &str) -> HeaderMap {
        let pairs = [("host", host), ("x-forwarded-proto", scheme)];
        HeaderMap::from_iter(pairs.map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())))
    }

    #[test]
    fn a_founder_gives_only_a_url_that_its_visitor_can_join_by() {
        for (host, scheme, is_local, expected) in [
            (
                "models.example.org",
                "https",
                false,
                Some("https://models.example.org"),
            ),
            ("models.example.org:8080", "http", false, None),
            ("127.0.0.1:8080", "http", true, Some("http://127.0.0.1:8080")),
            ("127.0.0.1:8080", "https", false, None),
            ("a;b.example.org", "https", false, None),
            ("user@models.example.org", "https", false, None),
        ] {
            assert_eq!(
                url(None, &headers(host, scheme), true, is_local).as_deref(),
                expected,
                "{host}"
            );
        }
    }

    #[test]
    fn a_member_gives_the_url_that_it_joined_by() {
        let (public, local) = (
            format!("https://lab.example{PATH}"),
            format!("http://127.0.0.1:1{PATH}"),
        );
        let from = |adopted: &str, host| url(Some(adopted), &headers(host, "https"), false, adopted == local);
        assert_eq!(
            from(&public, "acme.example").as_deref(),
            Some("https://lab.example")
        );
        assert_eq!(from(&local, "localhost:2").as_deref(), Some("http://127.0.0.1:1"));
        assert_eq!(from(&local, "acme.example"), None);
    }
}
