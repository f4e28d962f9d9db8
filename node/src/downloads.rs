//! The `Fetch` port of the machines: verified downloads over the blob plane.
//!
//! Nodes tell their private addresses too. Elsewhere those are other people's machines, so they are dialled only where the
//! node was met in that network itself.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::PoisonError;
use std::sync::atomic::Ordering;
use std::time::Duration;

use fieldmark_blobs::{BlobEndpoint, FetchError, Provider};
use fieldmark_libp2p::{Multiaddr, Protocol, is_reachable, scope_of};
use fieldmark_protocol::PublicKey;
use fieldmark_protocol::id::ContentHash;
use fieldmark_store::BlobHash;
use futures::future::join_all;
use tokio::time::timeout;

use crate::handle::Counters;

/// Most texts of a provider that are looked at.
const ADDRESSES_MAX: usize = 16;
/// Most addresses that one host name stands for.
const ADDRESSES_PER_NAME_MAX: usize = 4;
/// Why a node is not dialled that is not connected and names private addresses alone.
const BEHIND_ROUTER: &str =
    "it is behind NAT, reachable only from its own network, and not connected to this node";
/// The same for a large file of a node that is connected through a relay alone, whose owner pays for what it carries.
const THROUGH_RELAY: &str =
    "it is behind NAT and connected only through a relay, which does not transfer files larger than 16 MB";
/// The largest file that is fetched through a relay.
const RELAYED_BYTES_MAX: u64 = 16_000_000;
/// Longest wait for a host name.
const NAME_TIMEOUT: Duration = Duration::from_secs(3);

/// Fetches one blob from a provider that is at `addresses`, as `host:port`, best first. A killed or cancelled fetch goes
/// on where it was.
///
/// # Errors
/// What a user is told: who, what, why, and what helps.
pub(crate) async fn fetch(
    endpoint: &BlobEndpoint,
    counters: &Counters,
    blob: ContentHash,
    size: u64,
    provider: PublicKey,
    addresses: &[String],
) -> Result<(), String> {
    let (found, unknown) = resolve(addresses).await;
    let met = counters
        .peers
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
        .get(&provider)
        .map(|met| met.addr.clone());
    // Where a relay leads says nothing about where the node is.
    let is_relayed = met.as_ref().map(|addr| scope_of(addr).is_none());
    let addrs = leading_there(&found, met);
    if addrs.is_empty() {
        match is_relayed {
            None if !found.is_empty() => return Err(BEHIND_ROUTER.to_owned()),
            Some(true) if size > RELAYED_BYTES_MAX => return Err(THROUGH_RELAY.to_owned()),
            _ => {}
        }
    }
    let provider = Provider {
        node_key: *provider.as_bytes(),
        addrs,
    };
    let hash = BlobHash(*blob.as_bytes());
    let report = endpoint.fetch(&provider, hash, size, None).await;
    let report = report.map_err(|error| explain(&error, &unknown))?;
    counters
        .blob_bytes_fetched
        .fetch_add(report.bytes, Ordering::Relaxed);
    Ok(())
}

/// Those of a node's addresses that lead to it from here, given where it was met if it is connected.
fn leading_there(addrs: &[SocketAddr], met: Option<Multiaddr>) -> Vec<SocketAddr> {
    let is_here = addrs.iter().all(|addr| addr.ip().is_loopback());
    let met = met.unwrap_or_else(|| match is_here {
        true => Multiaddr::from(Ipv4Addr::LOCALHOST),
        false => Multiaddr::empty(),
    });
    let leads = |addr: &&SocketAddr| {
        let told = Multiaddr::from(addr.ip()).with(Protocol::Udp(addr.port()));
        is_reachable(&told.with(Protocol::QuicV1), &met)
    };
    addrs.iter().filter(leads).copied().collect()
}

/// The addresses behind the texts, in their order, and the texts that lead to none.
async fn resolve(addresses: &[String]) -> (Vec<SocketAddr>, Vec<String>) {
    let found = addresses
        .iter()
        .take(ADDRESSES_MAX)
        .map(|address| look_up(address));
    let (mut addrs, mut unknown) = (Vec::new(), Vec::new());
    for (address, found) in addresses.iter().zip(join_all(found).await) {
        if found.is_empty() {
            unknown.push(address.clone());
        }
        addrs.extend(found);
    }
    (addrs, unknown)
}

async fn look_up(address: &str) -> Vec<SocketAddr> {
    match timeout(NAME_TIMEOUT, tokio::net::lookup_host(address)).await {
        Ok(Ok(found)) => found.take(ADDRESSES_PER_NAME_MAX).collect(),
        _ => Vec::new(),
    }
}

/// An error with what can be done about it, where that is not said yet.
fn explain(error: &FetchError, unknown: &[String]) -> String {
    let FetchError::Unreachable { .. } = error else {
        return error.to_string();
    };
    let names = if unknown.is_empty() {
        String::new()
    } else {
        format!(", and these host names do not resolve: {}", unknown.join(", "))
    };
    format!("{error}{names}; it may be offline, or behind a firewall that blocks incoming connections")
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, UdpSocket};
    use std::sync::Arc;

    use fieldmark_blobs::{BlobServer, Carrier};
    use fieldmark_store::BlobStore;

    use super::*;
    use crate::handle::Met;

    struct Node {
        _dir: tempfile::TempDir,
        endpoint: BlobEndpoint,
        key: PublicKey,
    }

    fn node(seed: u8, carrier: Option<Carrier>) -> Node {
        let dir = tempfile::tempdir().unwrap();
        let store = BlobStore::open(dir.path()).unwrap();
        let bind = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let started = BlobServer::start(store, &[seed; 32], bind, Arc::new(|_, _| true), carrier);
        Node {
            _dir: dir,
            endpoint: started.unwrap().0,
            key: PublicKey::new(fieldmark_libp2p::public_key_of(&[seed; 32]).unwrap()),
        }
    }

    /// Has the client fetch a blob of the server.
    async fn fetched(client: &Node, server: &Node, addresses: &[String]) -> Result<u64, String> {
        let imported = server.endpoint.store().import_bytes(b"weights").unwrap();
        let (blob, counters) = (ContentHash::new(imported.hash.0), Counters::default());
        let fetched = fetch(
            &client.endpoint,
            &counters,
            blob,
            imported.size,
            server.key,
            addresses,
        );
        fetched
            .await
            .map(|()| counters.blob_bytes_fetched.load(Ordering::Relaxed))
    }

    #[tokio::test]
    async fn host_names_are_resolved_and_wrong_texts_passed_over() {
        let (server, client) = (node(1, None), node(2, None));
        let port = server.endpoint.local_addr().port();
        let addresses = ["nonsense".to_owned(), format!("localhost:{port}")];
        assert_eq!(fetched(&client, &server, &addresses).await, Ok(7));
    }

    #[tokio::test]
    async fn an_unreachable_provider_is_told_with_every_way_and_what_may_be_wrong() {
        let carrier: Carrier = Arc::new(|_, _| Box::pin(async { Err("not connected".to_owned()) }));
        let (server, client) = (node(1, None), node(2, Some(carrier)));
        let silent = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let address = silent.local_addr().unwrap().to_string();
        let addresses = [address.clone(), "nonsense".to_owned()];
        let told = fetched(&client, &server, &addresses).await.unwrap_err();
        for part in [
            &server.key.short(),
            &address,
            "not connected",
            "nonsense",
            "firewall",
        ] {
            assert!(told.contains(part), "{told}");
        }
    }

    #[test]
    fn private_addresses_lead_to_a_node_that_was_met_on_its_lan_alone() {
        let places =
            ["127.0.0.1:1", "192.168.1.7:1", "198.51.100.7:1"].map(|at| at.parse::<SocketAddr>().unwrap());
        let met = |addr: &str| Some(addr.parse().unwrap());
        let [here, lan, world] = places;
        assert_eq!(leading_there(&places, None), [world]);
        assert_eq!(leading_there(&[here], None), [here]);
        assert_eq!(leading_there(&places, met("/ip4/198.51.100.7/tcp/9")), [world]);
        assert_eq!(
            leading_there(&places, met("/ip4/192.168.1.7/tcp/9")),
            [lan, world]
        );
        assert_eq!(leading_there(&places, met("/ip4/127.0.0.1/tcp/9")), places);
    }

    /// What a user is told of a node that names a private address alone.
    async fn told_of(size: u64, met: Option<&str>) -> String {
        let carrier: Carrier = Arc::new(|_, _| Box::pin(async { Err("carried".to_owned()) }));
        let (client, counters) = (node(2, Some(carrier)), Counters::default());
        let provider = PublicKey::new(fieldmark_libp2p::public_key_of(&[1; 32]).unwrap());
        if let Some(addr) = met {
            let (addr, inbound) = (addr.parse().unwrap(), false);
            counters
                .peers
                .lock()
                .unwrap()
                .insert(provider, Met { addr, inbound });
        }
        let (blob, private) = (ContentHash::new([7; 32]), ["192.168.1.7:4601".to_owned()]);
        let fetched = fetch(&client.endpoint, &counters, blob, size, provider, &private);
        fetched.await.unwrap_err()
    }

    #[tokio::test]
    async fn strangers_private_addresses_are_not_dialled_and_relays_carry_small_files_alone() {
        assert_eq!(told_of(7, None).await, BEHIND_ROUTER);
        let relayed =
            "/ip4/198.51.100.1/tcp/9/p2p/12D3KooWDpJ7As7BWAwRMfu1VU2WCqNjvq387JEYKDBj4kx6nXTN/p2p-circuit";
        assert_eq!(told_of(RELAYED_BYTES_MAX + 1, Some(relayed)).await, THROUGH_RELAY);
        assert!(told_of(7, Some(relayed)).await.contains("carried"));
        let direct = Some("/ip4/198.51.100.7/tcp/9");
        assert!(told_of(RELAYED_BYTES_MAX + 1, direct).await.contains("carried"));
    }
}
