//! How a running node is reached, and whom it does not reach, in words for people.

use std::collections::BTreeMap;

use fieldmark_api::node::{Status, Unreached};
use fieldmark_libp2p::{Multiaddr, Scope, WebAddress, is_membership_failure, is_relayed, scope_of};
use fieldmark_node::daemon::settings::unlisted_bootstrap;
use fieldmark_node::home::{Endpoint, Home};

use crate::args::Global;
use crate::client::{Client, data_dir};
use crate::text;

/// Addresses that are named to people.
const NAMED_MAX: usize = 6;

/// How others reach a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Way {
    /// They connect to it from everywhere.
    Directly,
    /// They connect to it from within its own network, and it knows nobody elsewhere.
    Nearby,
    /// Other nodes pass connections on to it.
    Relayed,
    /// It has no listener.
    OutboundOnly,
    /// Nobody has connected to it so far.
    None,
}

impl Way {
    pub(super) fn of(status: &Status) -> Self {
        let is_open = |addr: &Multiaddr| scope_of(addr) == Some(Scope::World);
        let addresses = parsed(&status.reachable);
        if status.outbound_only.is_some() {
            Self::OutboundOnly
        } else if status.reached && addresses.iter().any(is_open) {
            Self::Directly
        } else if addresses.iter().any(is_relayed) {
            Self::Relayed
        } else if status.reached && status.through.is_empty() {
            Self::Nearby
        } else {
            Self::None
        }
    }

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Directly => "directly",
            Self::Nearby => "directly, from the local network",
            Self::Relayed => "through relays",
            Self::OutboundOnly => "none (outbound only)",
            Self::None => "not yet",
        }
    }
}

/// What is wrong, and what to do about it.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Advice {
    pub(super) detail: String,
    pub(super) fix: String,
}

impl Advice {
    /// Both in sentences.
    pub(super) fn describe(&self) -> String {
        format!("{}: {}.", self.detail, self.fix)
    }
}

/// Why a node has no peers, given the addresses that it joined through; nothing where it has some.
fn alone(status: &Status, joined: &[String]) -> Option<Advice> {
    let known = match joined.last() {
        _ if !status.peers.is_empty() => return None,
        Some(last) => Advice {
            detail: format!("It is still connecting to {}", short(last)),
            fix: "run `fieldmark doctor` in a few seconds to check whether that node responds".to_owned(),
        },
        None => Advice {
            detail: "It has not joined a network".to_owned(),
            fix: "run `fieldmark invite` on another machine, then `fieldmark join LINE` on this one"
                .to_owned(),
        },
    };
    Some(unanswered(status).unwrap_or(known))
}

/// Why the running node has no peers; nothing where it has some, or where that cannot be found out.
pub(super) fn why_alone(global: &Global, client: &Client) -> Option<Advice> {
    let status = client.get::<Status>("status").ok()?;
    let home = Home::open(&data_dir(global).ok()?).ok()?;
    alone(&status, &home.joined().unwrap_or_default())
}

/// Why the running node may lack a record that others have; nothing if it is connected, or not running.
pub(crate) fn why_out_of_sync(global: &Global) -> Option<String> {
    let dir = data_dir(global).ok()?;
    let client = Client::with_timeout(Endpoint::find(&dir).ok()?, &dir, super::audit::events::WAIT_MAX);
    let status = client.get::<Status>("status").ok()?;
    let advice = failed_dials(&status).map_or_else(String::new, |why| format!(" {}", why.describe()));
    if is_rejected(&status) {
        return Some(format!("This node cannot sync.{advice}"));
    }
    let advice = if advice.is_empty() {
        " Run `fieldmark doctor` to find out why."
    } else {
        advice.as_str()
    };
    status
        .peers
        .is_empty()
        .then(|| format!("This node has no peers, so it may lack what others have published.{advice}"))
}

/// Whom a node without peers tried in vain, and why.
pub(super) fn unanswered(status: &Status) -> Option<Advice> {
    failed_dials(status).filter(|_| status.peers.is_empty())
}

/// Why the last dials failed, unless the node is connected to a public peer. Peers on its LAN may be just as cut off.
pub(super) fn failed_dials(status: &Status) -> Option<Advice> {
    if !status.through.is_empty() && !is_rejected(status) {
        return None;
    }
    if let Some((detail, fix)) =
        unlisted_bootstrap(status.outbound_only.as_deref(), &parsed(&status.bootstrap))
    {
        return Some(Advice { detail, fix });
    }
    let failures: BTreeMap<&str, &str> = status.unreached.iter().flat_map(causes).collect();
    let mut failures = Vec::from_iter(failures);
    failures.sort_by_key(|(address, _)| web(address).is_none());
    let (first, _) = failures.first()?;
    // The node answered, so failures at its other addresses do not matter.
    if let Some((address, cause)) = failures.iter().find(|(_, cause)| is_membership_failure(cause)) {
        let (cause, fix) = cause
            .split_once("; ")
            .unwrap_or((cause, "ask an administrator of the network"));
        return Some(Advice {
            detail: format!("Not admitted by {} ({})", short(address), text::plain(cause)),
            fix: text::plain(fix),
        });
    }
    let mut addresses = failures.iter().filter_map(|(address, _)| address.parse().ok());
    let is_private = |addr: Multiaddr| scope_of(&addr).is_some_and(|scope| scope < Scope::World);
    let fix = if failures
        .iter()
        .any(|(_, cause)| cause.ends_with("another network"))
    {
        "join with an invite from that network (`fieldmark join LINE`), in a separate data directory"
    } else if web(first).is_some() {
        "the node keeps retrying; restart it if you change HTTPS_PROXY, NO_PROXY or SSL_CERT_FILE"
    } else if status.proxy.is_some() {
        "most proxies allow only HTTPS to port 443: ask the operator for an invite with an https:// address \
         (docs/guides/network.md)"
    } else if addresses.all(is_private) {
        "these private addresses are reachable only from the same local network. From elsewhere, ask for a new invite \
         (`fieldmark invite`), created while that node is connected to peers"
    } else {
        "check that the remote node is running and that this network allows outbound UDP or TCP to it. If only a proxy is \
         allowed, set HTTPS_PROXY and ask for a new invite with an https:// address (docs/guides/network.md)"
    };
    if web(first).is_some() && status.proxy.is_some() {
        // Behind a proxy, the other ports are expected to be closed.
        failures.retain(|(address, _)| web(address).is_some());
    }
    let one = |(address, cause): &(&str, &str)| format!("{} ({})", short(address), text::plain(cause));
    let named: Vec<String> = failures.iter().take(NAMED_MAX).map(one).collect();
    Some(Advice {
        detail: format!("Cannot connect to {}", named.join(", ")),
        fix: fix.to_owned(),
    })
}

/// Whether a peer has rejected this node's membership. Its remaining peers may have been removed with it.
pub(super) fn is_rejected(status: &Status) -> bool {
    status
        .unreached
        .iter()
        .any(|one| fieldmark_libp2p::is_rejected(&one.cause))
}

/// Each address of a failed dial with its cause. A dial of several reports `ADDRESS: CAUSE; ADDRESS: CAUSE`.
fn causes(one: &Unreached) -> Vec<(&str, &str)> {
    let (mut causes, mut rest) = (Vec::new(), one.cause.as_str());
    while !rest.is_empty() {
        let (part, following) = rest.split_at(rest.find("; /").unwrap_or(rest.len()));
        let named = part.split_once(": ").filter(|_| part.starts_with('/'));
        let (address, cause) = named.unwrap_or((&one.address, part));
        causes.push((address, cause.trim_end_matches('.')));
        rest = following.trim_start_matches("; ");
    }
    causes
}

/// The number of peers on each transport, such as `1 HTTPS through the proxy, 2 relayed`.
pub(super) fn connections(status: &Status) -> String {
    let mut counts = BTreeMap::<String, usize>::new();
    for connection in &status.connections {
        let name = match connection.transport.as_str() {
            "relay" => "relayed".to_owned(),
            other if connection.proxy.is_some() => format!("{} through the proxy", other.to_uppercase()),
            other => other.to_uppercase(),
        };
        *counts.entry(name).or_default() += 1;
    }
    Vec::from_iter(counts.iter().map(|(name, count)| format!("{count} {name}"))).join(", ")
}

/// The address by which most others reach a node; empty where it has none.
pub(super) fn best(status: &Status) -> &str {
    let is_open = |address: &&String| widest(std::slice::from_ref(address)) == Scope::World;
    let open = status.reachable.iter().find(is_open);
    open.or(status.reachable.first()).map_or("", String::as_str)
}

/// From how far somebody can use one of these addresses.
pub(super) fn widest(addresses: &[String]) -> Scope {
    let scope = |addr: &Multiaddr| match is_relayed(addr) {
        true => Some(Scope::World),
        false => scope_of(addr),
    };
    let scopes = parsed(addresses).iter().filter_map(scope).max();
    scopes.unwrap_or(Scope::Machine)
}

/// Whether there are addresses, and all are on loopback.
pub(super) fn are_loopback(addresses: &[String]) -> bool {
    let is_loopback = |text: &String| {
        text.parse::<Multiaddr>()
            .is_ok_and(|addr| scope_of(&addr) == Some(Scope::Machine))
    };
    !addresses.is_empty() && addresses.iter().all(is_loopback)
}

/// An address without the name of its node.
pub(super) fn short(address: &str) -> String {
    url_or_address(match address.rsplit_once("/p2p/") {
        Some((rest, _)) if !rest.contains("/p2p/") => rest,
        _ => address,
    })
}

/// A web address as its URL, and any other address unchanged.
pub(super) fn url_or_address(address: &str) -> String {
    web(address).map_or_else(|| address.to_owned(), |url| url.to_string())
}

fn web(address: &str) -> Option<WebAddress> {
    WebAddress::of(&address.parse().ok()?)
}

pub(super) fn parsed(addresses: &[String]) -> Vec<Multiaddr> {
    addresses.iter().filter_map(|text| text.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_other_address_makes_a_network_more_than_loopback() {
        let local = "/ip4/127.0.0.1/udp/4001/quic-v1".to_owned();
        assert!(are_loopback(std::slice::from_ref(&local)));
        for other in ["/ip4/192.168.1.7/udp/4001/quic-v1", "https://models.example.org"] {
            assert!(!are_loopback(&[local.clone(), other.to_owned()]), "{other}");
        }
    }

    const PUBLIC: &str = "/ip4/198.51.100.7/udp/4600/quic-v1";
    const PRIVATE: &str = "/ip4/192.168.1.7/udp/4600/quic-v1";
    const PEER: &str = "12D3KooWDpJ7As7BWAwRMfu1VU2WCqNjvq387JEYKDBj4kx6nXTN";

    fn status(reachable: &[&str], reached: bool) -> Status {
        let key = "0".repeat(64);
        serde_json::from_value(serde_json::json!({
            "event": "ready", "identity": key, "node_key": key, "api": "127.0.0.1:1", "blobs": "127.0.0.1:2",
            "multiaddrs": [], "name": "acme", "reachable": reachable, "reachable_from": "everywhere", "reached": reached,
            "peers": [], "catching_up": false, "logs": 0, "records": 0, "forks": 0, "blob_bytes_fetched": 0,
            "message_bytes_sent": 0, "blob_bytes_stored": 0, "memory_bytes": 0, "runners": [], "drift": [],
            "unreadable": [],
        }))
        .unwrap()
    }

    #[test]
    fn the_way_to_a_node_has_a_name() {
        let relay = format!("{PUBLIC}/p2p/{PEER}/p2p-circuit/p2p/{PEER}");
        for (addresses, reached, expected) in [
            (&[PRIVATE, PUBLIC][..], true, "directly"),
            (&[PRIVATE, PUBLIC], false, "not yet"),
            (&[PRIVATE, &relay], true, "through relays"),
            (&[PRIVATE, &relay], false, "through relays"),
            (&[PRIVATE], true, "directly, from the local network"),
            (&[PRIVATE], false, "not yet"),
        ] {
            assert_eq!(
                Way::of(&status(addresses, reached)).name(),
                expected,
                "{addresses:?}"
            );
        }
        assert_eq!(best(&status(&[PRIVATE, &relay], true)), relay);
        assert_eq!(best(&status(&[PRIVATE], true)), PRIVATE);
        let behind = Status {
            through: vec![PUBLIC.into()],
            ..status(&[PRIVATE], true)
        };
        assert_eq!(Way::of(&behind), Way::None);
    }

    #[test]
    fn a_node_without_peers_is_told_what_does_not_answer() {
        let mut lone = status(&[PRIVATE], false);
        assert!(alone(&lone, &[]).unwrap().describe().contains("fieldmark join"));
        let joined = [format!("{PRIVATE}/p2p/{PEER}")];
        let connecting = alone(&lone, &joined).unwrap();
        assert!(connecting.detail.ends_with(PRIVATE) && !connecting.describe().contains("join"));
        lone.unreached = vec![Unreached {
            address: joined[0].clone(),
            cause: format!("/ip4/10.0.0.1/tcp/1: no route; {}: timed out.", joined[0]),
        }];
        let private = alone(&lone, &joined).unwrap();
        assert_eq!(
            private.detail,
            format!("Cannot connect to /ip4/10.0.0.1/tcp/1 (no route), {PRIVATE} (timed out)")
        );
        assert!(private.fix.contains("private") && private.fix.contains("new invite"));
        lone.unreached[0].address = PUBLIC.into();
        lone.unreached[0].cause = "refused".into();
        assert!(alone(&lone, &joined).unwrap().detail.ends_with("(refused)"));
        assert!(alone(&lone, &joined).unwrap().fix.contains("UDP"));
        lone.peers = vec![lone.ready.node_key];
        assert_eq!(alone(&lone, &joined), None);
    }

    #[test]
    fn behind_a_proxy_the_cause_is_that_of_the_web_address() {
        let advice = |cause: &str| {
            let mut lone = status(&[PRIVATE], false);
            lone.proxy = Some("proxy:3128".into());
            lone.unreached = vec![Unreached {
                address: PUBLIC.into(),
                cause: format!("{PUBLIC}: timed out; /dns/member.example/tcp/443/tls/ws/p2p/{PEER}: {cause}"),
            }];
            let advice = unanswered(&lone).unwrap();
            assert!(!advice.fix.contains("UDP"));
            advice.detail
        };
        assert_eq!(
            advice("proxy: 407; set a password"),
            "Cannot connect to https://member.example (proxy: 407; set a password)"
        );
        assert_eq!(
            advice("upgrade: sign in at the identity provider"),
            "Cannot connect to https://member.example (upgrade: sign in at the identity provider)"
        );
        assert_eq!(
            advice(&fieldmark_protocol::membership::Rejection::InviteUsed.to_string()),
            "Not admitted by https://member.example (the invite was already used by another identity)"
        );
    }
}
