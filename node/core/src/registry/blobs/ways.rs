//! Possible providers of a release: which to ask, and where their blob planes are.
//!
//! The author's nodes, certified as providers or not, and the connected peers that say they hold or download the release are
//! asked together, connected ones first. When they have failed, some of the nodes that provide blobs at all are. Each may fail
//! once in a round.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use fieldmark_ledger::{addresses, identity};
use fieldmark_protocol::PublicKey;
use fieldmark_protocol::address::{NodeAddress, Roles};
use fieldmark_protocol::machine::StoreError;

use super::FetchFailure;
use crate::kernel::connections::is_relayed;
use crate::kernel::context::Context;
use crate::kernel::output::Provider;

/// Most nodes that a release is looked for at; the worst leave for others.
const WAYS_MAX: usize = 64;
/// Most providers of one fetch.
const FETCH_PROVIDERS_MAX: usize = 32;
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
/// Said of a provider that needs a relay and is not connected, although a public node is.
const NO_CIRCUIT: &str = "needs a relay, and none connects to it: if it is online, the relay's daily quota is probably used up \
    (try tomorrow, or ask the relay's owner to raise `relay_bytes_per_day` in network.toml)";

/// Why a node may have a release, best first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Reason {
    Author,
    Holder,
    Downloader,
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
    /// Nodes that are said to download it, and are dialled until they have been asked.
    pub(super) introduced: BTreeSet<PublicKey>,
    /// Whether a running fetch may lack a provider.
    pub(super) has_news: bool,
    /// Whether one of the [`Self::holders`] has disconnected.
    pub(super) has_lost_holder: bool,
}

impl Ways {
    /// The nodes that should have the whole release.
    pub(super) fn holders(&self) -> impl Iterator<Item = &PublicKey> {
        let likely = self.nodes.iter().filter(|(_, way)| way.reason <= Reason::Holder);
        likely.map(|(node, _)| node)
    }

    /// Keeps the wait between rounds from growing.
    pub(super) fn limit_rounds(&mut self, most: u32) {
        self.rounds = self.rounds.min(most);
        for way in self.nodes.values_mut() {
            way.again_after = way.again_after.min(most);
        }
    }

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
        self.has_news = true;
    }

    /// A connected peer says that it downloads the release. Saying so again does not make up for a failure.
    pub(super) fn downloads(&mut self, peer: PublicKey) {
        self.add(peer, Reason::Downloader);
        self.has_news = true;
    }

    /// Whom to ask next; nobody when a round is over, because everyone who can be reached failed in it. A restricted release is
    /// looked for `only` at the nodes of these identities.
    pub(super) fn next(
        &mut self,
        ctx: &mut Context<'_>,
        author: &PublicKey,
        only: Option<&[PublicKey]>,
    ) -> Result<Vec<Provider>, StoreError> {
        for owner in only.unwrap_or(std::slice::from_ref(author)) {
            let reason = if owner == author {
                Reason::Author
            } else {
                Reason::Holder
            };
            for certified in identity::nodes_of(&ctx.view, owner)?
                .into_iter()
                .take(AUTHORS_MAX)
            {
                let node = certified.certificate.node_key;
                if node != ctx.node_key() {
                    self.add(node, reason);
                    // Over a connection it can be asked whatever address it announced.
                    ctx.reach(&node)?;
                }
            }
        }
        for node in self.holders().filter(|_| self.has_lost_holder) {
            ctx.reach(node)?;
        }
        let mut providers = self.open(ctx, &[])?;
        if providers.is_empty() && only.is_none() && !std::mem::replace(&mut self.has_drawn, true) {
            self.draw_providers(ctx)?;
            providers = self.open(ctx, &[])?;
        }
        if providers.is_empty() {
            self.has_drawn = false;
            self.rounds = self.rounds.saturating_add(1);
        }
        Ok(providers)
    }

    /// The nodes that can be reached, have not failed in this round, and are not being asked, best first.
    pub(super) fn open(&self, ctx: &Context<'_>, asking: &[Provider]) -> Result<Vec<Provider>, StoreError> {
        let is_new = |node: &PublicKey| asking.iter().all(|provider| provider.node != *node);
        let open = self
            .nodes
            .iter()
            .filter(|(node, way)| way.again_after <= self.rounds && is_new(node));
        let mut open: Vec<(&PublicKey, &Way)> = open.collect();
        // Among equals, each node has its own order, so that a crowd does not choose the same few.
        let own = ctx.node_key();
        let distance = |node: &PublicKey| -> Vec<u8> {
            node.as_bytes()
                .iter()
                .zip(own.as_bytes())
                .map(|(a, b)| a ^ b)
                .collect()
        };
        open.sort_by_cached_key(|(node, way)| (!ctx.connected(node), way.reason, distance(node)));
        let mut providers = Vec::new();
        for (node, _) in open {
            let address = addresses::of(&ctx.view, node)?;
            let addresses = address.map_or_else(Vec::new, |address| sockets(&address));
            if ctx.connected(node) || !addresses.is_empty() {
                let node = *node;
                providers.push(Provider { node, addresses });
            }
        }
        providers.truncate(FETCH_PROVIDERS_MAX.saturating_sub(asking.len()));
        Ok(providers)
    }

    fn draw_providers(&mut self, ctx: &mut Context<'_>) -> Result<(), StoreError> {
        let (from, own) = (ctx.random(), ctx.node_key());
        let drawn: Vec<PublicKey> = ctx
            .index()?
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

    /// These nodes were asked, and a blob or a part of it came.
    pub(super) fn succeeded(&mut self, asked: &[Provider]) {
        self.rounds = 0;
        for provider in asked {
            if let Some(way) = self.nodes.get_mut(&provider.node) {
                way.again_after = 0;
            }
        }
    }

    /// These nodes were asked, and the blob is incomplete. Returns the cause of the best of them that was tried.
    pub(super) fn failed(&mut self, asked: &[Provider], failure: &FetchFailure) -> String {
        if failure.has_moved {
            self.succeeded(asked);
        }
        let cause_of = |provider: &Provider| failure.causes.iter().find(|(node, _)| *node == provider.node);
        let mut tried: Vec<(&Provider, &str)> = asked
            .iter()
            .filter_map(|provider| Some((provider, cause_of(provider)?.1.as_str())))
            .collect();
        // Otherwise the same fetch would start again at once.
        if tried.is_empty() {
            tried.extend(asked.iter().map(|provider| (provider, "the download failed")));
        }
        for (provider, cause) in &tried {
            if let Some(way) = self.nodes.get_mut(&provider.node) {
                way.again_after = self.rounds.saturating_add(1);
                let place = provider
                    .addresses
                    .first()
                    .map_or("the existing connection", String::as_str);
                let cause = super::clipped(cause, FAILURE_CHARS_MAX);
                way.failure = format!("{place}: {cause}");
            }
        }
        tried
            .first()
            .map_or_else(String::new, |(_, cause)| (*cause).to_owned())
    }

    /// Whether anybody who should have a blob was asked for it and did not give it.
    pub(super) fn has_failed(&self) -> bool {
        self.nodes
            .values()
            .any(|way| !way.failure.is_empty() && way.reason != Reason::Downloader)
    }

    /// What was tried, for people. Nodes that were asked on the off chance are only counted.
    pub(super) fn describe(&self, ctx: &Context<'_>) -> Result<String, StoreError> {
        let mut nodes: Vec<(&PublicKey, &Way)> = self.nodes.iter().collect();
        nodes.retain(|(_, way)| !way.failure.is_empty());
        nodes.sort_by_key(|(_, way)| way.reason);
        let likely = nodes.partition_point(|(_, way)| way.reason <= Reason::Holder);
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
        for node in self.holders() {
            if !ctx.connected(node) && !ctx.shared.open.is_empty() && needs_relay(ctx, node)? {
                told.push(format!("node {} {NO_CIRCUIT}", node.short()));
                break;
            }
        }
        Ok(told.join("; "))
    }
}

/// Whether a node announces a relay, or only private addresses: a relay whose quota is used up is no longer announced.
pub(super) fn needs_relay(ctx: &Context<'_>, node: &PublicKey) -> Result<bool, StoreError> {
    let is_private = |addr: &String| match host_of(addr).and_then(|host| host.parse().ok()) {
        Some(IpAddr::V4(ip)) => ip.is_private() || ip.is_loopback(),
        Some(IpAddr::V6(ip)) => ip.is_unique_local() || ip.is_loopback(),
        None => false,
    };
    let addrs = addresses::of(&ctx.view, node)?.map(|address| address.multiaddrs);
    Ok(addrs.is_some_and(|addrs| addrs.iter().any(|addr| is_relayed(addr)) || addrs.iter().all(is_private)))
}

/// Where a node's blob plane may be reached, best first: the announced address, then its port at every other host that
/// the node names. What only the node's own machine reaches comes last.
pub(crate) fn sockets(address: &NodeAddress) -> Vec<String> {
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

/// The host of a multiaddress; none of one that leads through a relay, or of a web address, whose host may be an ingress.
fn host_of(multiaddr: &str) -> Option<&str> {
    let mut parts = multiaddr.strip_prefix('/')?.split('/');
    let is_host = matches!(parts.next()?, "ip4" | "ip6" | "dns" | "dns4" | "dns6");
    let host = parts.next().filter(|host| is_host && !host.is_empty())?;
    (!parts.any(|part| matches!(part, "p2p-circuit" | "tls"))).then_some(host)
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
            "/dns/ingress.example/tcp/443/tls/ws",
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
