//! Possible providers of a release: which to ask next, and where their blob planes are.
//!
//! The author's nodes come first, certified as providers or not, then connected peers that say they hold the release,
//! then some of the nodes that provide blobs at all. Each is asked once in a round, connected ones before all others.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use fieldmark_ledger::{addresses, identity};
use fieldmark_protocol::PublicKey;
use fieldmark_protocol::address::{NodeAddress, Roles};
use fieldmark_protocol::machine::StoreError;

use crate::context::Context;

/// Most nodes that a release is looked for at; the worst leave for others.
const WAYS_MAX: usize = 64;
/// Most nodes of an author that are looked at.
const AUTHORS_MAX: usize = 16;
/// Other providers that are drawn when everyone before them failed.
const PROVIDERS_AT_ONCE: usize = 8;
/// Known nodes among which they are looked for.
const DRAWN: usize = 64;
/// Longest reason of a failure that is kept, in characters.
const FAILURE_CHARS_MAX: usize = 200;
/// Most failures that a user is told.
const TOLD_MAX: usize = 6;

/// Why a node may have a release, best first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Reason {
    Author,
    Holder,
    Provider,
}

#[derive(Debug, Clone)]
struct Way {
    reason: Reason,
    /// The round after which it is asked again.
    again_after: u32,
    /// Where it was asked last, and what came of it.
    failure: String,
}

/// Who may have one release.
#[derive(Debug, Default)]
pub(super) struct Ways {
    nodes: BTreeMap<PublicKey, Way>,
    /// Rounds since the last successful download in which every reachable provider failed.
    pub(super) rounds: u32,
    /// Whether other providers were drawn in this round.
    has_drawn: bool,
    /// Connected peers that were asked whether they hold it.
    pub(super) asked: BTreeSet<PublicKey>,
}

/// A node to ask for a blob.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Provider {
    pub(super) node: PublicKey,
    /// As [`sockets`] gives them.
    pub(super) addresses: Vec<String>,
}

impl Ways {
    pub(super) fn add(&mut self, node: PublicKey, reason: Reason) {
        if self.nodes.len() >= WAYS_MAX && !self.nodes.contains_key(&node) {
            let worst = self
                .nodes
                .iter()
                .max_by_key(|(_, way)| (way.again_after, way.reason));
            if let Some(worst) = worst.map(|(node, _)| *node) {
                self.nodes.remove(&worst);
            }
        }
        let way = self.nodes.entry(node).or_insert(Way {
            reason,
            again_after: 0,
            failure: String::new(),
        });
        way.reason = way.reason.min(reason);
    }

    /// A connected peer says that it holds the release, which it may not have done when it was asked last.
    pub(super) fn holds(&mut self, peer: PublicKey) {
        self.add(peer, Reason::Holder);
        if let Some(way) = self.nodes.get_mut(&peer) {
            way.again_after = 0;
        }
    }

    /// Whom to ask next; `None` when a round is over, because everyone who can be reached failed in it.
    pub(super) fn next(
        &mut self,
        ctx: &mut Context<'_>,
        author: &PublicKey,
    ) -> Result<Option<Provider>, StoreError> {
        for certified in identity::nodes_of(&ctx.view, author)?
            .into_iter()
            .take(AUTHORS_MAX)
        {
            let node = certified.certificate.node_key;
            if node != ctx.node_key() {
                self.add(node, Reason::Author);
                // Over a connection it can be asked whatever address it announced.
                ctx.reach(&node)?;
            }
        }
        if let Some(provider) = self.best(ctx)? {
            return Ok(Some(provider));
        }
        if !std::mem::replace(&mut self.has_drawn, true) {
            self.draw_providers(ctx)?;
            if let Some(provider) = self.best(ctx)? {
                return Ok(Some(provider));
            }
        }
        self.has_drawn = false;
        self.rounds = self.rounds.saturating_add(1);
        Ok(None)
    }

    /// The best node that can be reached and has not failed in this round.
    fn best(&self, ctx: &Context<'_>) -> Result<Option<Provider>, StoreError> {
        let open = self
            .nodes
            .iter()
            .filter(|(_, way)| way.again_after <= self.rounds);
        let mut open: Vec<(&PublicKey, &Way)> = open.collect();
        open.sort_by_key(|(node, way)| (way.again_after, !ctx.connected(node), way.reason, **node));
        for (node, _) in open {
            let address = addresses::of(&ctx.view, node)?;
            let addresses = address.map_or_else(Vec::new, |address| sockets(&address));
            if ctx.connected(node) || !addresses.is_empty() {
                let node = *node;
                return Ok(Some(Provider { node, addresses }));
            }
        }
        Ok(None)
    }

    fn draw_providers(&mut self, ctx: &mut Context<'_>) -> Result<(), StoreError> {
        let (from, own) = (ctx.random(), ctx.node_key());
        let drawn: Vec<PublicKey> = ctx
            .held()?
            .nodes_around(from)
            .map(|(n, _)| n)
            .take(DRAWN)
            .collect();
        let mut found = 0;
        for node in drawn {
            if found >= PROVIDERS_AT_ONCE || node == own || self.nodes.contains_key(&node) {
                continue;
            }
            let certified = identity::certificate(&ctx.view, &node)?;
            if certified.is_some_and(|certified| certified.certificate.roles.has(Roles::PROVIDER)) {
                self.add(node, Reason::Provider);
                found += 1;
            }
        }
        Ok(())
    }

    /// A node gave a blob.
    pub(super) fn succeeded(&mut self, node: &PublicKey) {
        self.rounds = 0;
        if let Some(way) = self.nodes.get_mut(node) {
            way.again_after = 0;
        }
    }

    /// A node did not give a blob.
    pub(super) fn failed(&mut self, provider: &Provider, detail: &str) {
        if let Some(way) = self.nodes.get_mut(&provider.node) {
            way.again_after = self.rounds.saturating_add(1);
            let place = provider
                .addresses
                .first()
                .map_or("the existing connection", String::as_str);
            let detail: String = detail.chars().take(FAILURE_CHARS_MAX).collect();
            way.failure = format!("{place}: {detail}");
        }
    }

    /// Whether anybody was asked for a blob and did not give it.
    pub(super) fn has_failed(&self) -> bool {
        self.nodes.values().any(|way| !way.failure.is_empty())
    }

    /// What was tried, for people. Nodes that were asked on the off chance are only counted.
    pub(super) fn describe(&self) -> String {
        let mut nodes: Vec<(&PublicKey, &Way)> = self.nodes.iter().collect();
        nodes.retain(|(_, way)| !way.failure.is_empty());
        nodes.sort_by_key(|(_, way)| way.reason);
        let likely = nodes.partition_point(|(_, way)| way.reason < Reason::Provider);
        let told = |(node, way): &(&PublicKey, &Way)| {
            let of = if way.reason == Reason::Author {
                " of its author"
            } else {
                ""
            };
            format!("node {}{of} at {}", node.short(), way.failure)
        };
        let mut told: Vec<String> = nodes.iter().take(likely.min(TOLD_MAX)).map(told).collect();
        if told.is_empty() {
            told.push(
                "none of its author's nodes is reachable, and no connected peer reports having it".to_owned(),
            );
        }
        let others = nodes.len().saturating_sub(likely.min(TOLD_MAX));
        if others > 0 {
            told.push(format!("other nodes tried without success: {others}"));
        }
        told.join("; ")
    }
}

/// Where a node's blob plane may be reached, best first: the announced address, then its port at every other host that
/// the node names. What only the node's own machine reaches comes last.
pub(super) fn sockets(address: &NodeAddress) -> Vec<String> {
    let Some((host, port)) = address.blobs.as_deref().and_then(|blobs| blobs.rsplit_once(':')) else {
        return Vec::new();
    };
    let Some(port) = port.parse::<u16>().ok().filter(|port| *port != 0) else {
        return Vec::new();
    };
    let announced = host.trim_start_matches('[').trim_end_matches(']');
    let hosts = std::iter::once(announced).chain(address.multiaddrs.iter().filter_map(|addr| host_of(addr)));
    let (mut near, mut far) = (Vec::new(), Vec::new());
    for host in hosts.filter(|host| !host.is_empty()) {
        let (socket, is_near) = match host.parse::<IpAddr>() {
            Ok(ip) if !names_a_machine(ip) => continue,
            Ok(IpAddr::V6(ip)) => (format!("[{ip}]:{port}"), ip.is_loopback()),
            Ok(ip) => (format!("{ip}:{port}"), ip.is_loopback()),
            Err(_) => (format!("{host}:{port}"), host == "localhost"),
        };
        let list = if is_near { &mut near } else { &mut far };
        if !list.contains(&socket) {
            list.push(socket);
        }
    }
    far.extend(near);
    far
}

/// Whether an address names a machine: `0.0.0.0` does not, and a link-local one only together with an interface.
fn names_a_machine(ip: IpAddr) -> bool {
    let is_link_local = matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local());
    !ip.is_unspecified() && !ip.is_multicast() && !is_link_local
}

/// The host of a multiaddress; none of one that leads through a relay.
fn host_of(multiaddr: &str) -> Option<&str> {
    let mut parts = multiaddr.strip_prefix('/')?.split('/');
    let is_host = matches!(parts.next()?, "ip4" | "ip6" | "dns" | "dns4" | "dns6");
    let host = parts.next().filter(|host| is_host && !host.is_empty())?;
    (!parts.any(|part| part == "p2p-circuit")).then_some(host)
}

#[cfg(test)]
mod tests {
    use super::*;
    use fieldmark_protocol::SecretKey;

    fn reached(blobs: &str, multiaddrs: &[&str]) -> Vec<String> {
        let multiaddrs = multiaddrs.iter().map(|addr| (*addr).to_owned()).collect();
        let blobs = Some(blobs.to_owned());
        sockets(&NodeAddress::sign(
            &SecretKey::from_seed(&[1; 32]),
            multiaddrs,
            blobs,
            1,
        ))
    }

    #[test]
    fn the_announced_address_comes_first_and_loopback_last() {
        let multiaddrs = [
            "/ip4/127.0.0.1/udp/4600/quic-v1",
            "/ip4/192.0.2.7/udp/4600/quic-v1",
            "/ip4/192.0.2.7/tcp/4600",
            "/ip6/2001:db8::7/tcp/4600/p2p/12D3",
            "/ip6/fe80::1/tcp/4600",
            "/dns4/lab.example/udp/4600/quic-v1",
            "/ip4/198.51.100.9/tcp/1/p2p/12D3/p2p-circuit",
        ];
        assert_eq!(
            reached("lab.example:4601", &multiaddrs),
            [
                "lab.example:4601",
                "192.0.2.7:4601",
                "[2001:db8::7]:4601",
                "127.0.0.1:4601"
            ]
        );
        assert_eq!(reached("[2001:db8::7]:4601", &[]), ["[2001:db8::7]:4601"]);
    }

    #[test]
    fn what_released_nodes_announce_leads_to_their_other_addresses() {
        let multiaddrs = ["/ip4/192.0.2.7/udp/4600/quic-v1"];
        for announced in ["0.0.0.0:4601", "[::]:4601"] {
            assert_eq!(reached(announced, &multiaddrs), ["192.0.2.7:4601"]);
        }
        let own = reached("127.0.0.1:4601", &multiaddrs);
        assert_eq!(own, ["192.0.2.7:4601", "127.0.0.1:4601"]);
    }

    #[test]
    fn what_is_no_address_leads_nowhere() {
        for text in [
            "",
            ":",
            ":1",
            "host",
            "host:",
            "host:0",
            "host:99999",
            "0.0.0.0:1",
        ] {
            assert!(
                reached(text, &["", "/", "/ip4", "//x", "/unix/a"]).is_empty(),
                "{text}"
            );
        }
    }
}
