//! Two endpoints on loopback, one of them at times an adversary.

mod access;
mod fallback;
mod membership;
mod several;

use std::net::{Ipv4Addr, UdpSocket};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use fieldmark_libp2p::public_key_of;
use fieldmark_store::{BlobError, GROUP_BYTES, groups};
use tempfile::TempDir;
use tokio::sync::mpsc;

use super::*;
use crate::error::FetchError;
use crate::provider::Provider;
use crate::wire::{Inquiry, REQUEST_BYTES, Request, Status, encode_offer};

const LOOPBACK: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 0);
const SERVER_KEY: [u8; 32] = [1; 32];
const CLIENT_KEY: [u8; 32] = [2; 32];

struct Node {
    _dir: TempDir,
    store: BlobStore,
    endpoint: BlobEndpoint,
    provider: Provider,
}

fn node(key: [u8; 32], access: Access) -> Node {
    node_at(key, LOOPBACK, access, None)
}

fn node_at(key: [u8; 32], bind: SocketAddr, access: Access, carrier: Option<Carrier>) -> Node {
    let limits = PlaneLimits {
        no_progress_timeout: Duration::from_secs(3),
        reach_timeout: Duration::from_millis(600),
        ..PlaneLimits::default()
    };
    node_with(
        key,
        access,
        PlaneConfig {
            bind: Some(bind),
            carrier,
            admits: None,
            limits,
        },
    )
}

/// The configuration of a node on loopback.
fn limited(limits: PlaneLimits) -> PlaneConfig {
    PlaneConfig {
        bind: Some(LOOPBACK),
        limits,
        ..PlaneConfig::default()
    }
}

fn node_with(key: [u8; 32], access: Access, config: PlaneConfig) -> Node {
    let dir = tempfile::tempdir().unwrap();
    let store = BlobStore::open(dir.path()).unwrap();
    let endpoint = BlobServer::start_with(store.clone(), &key, access, config).unwrap();
    let provider = Provider {
        node_key: public_key_of(&key).unwrap(),
        addrs: Vec::from_iter(endpoint.local_addr()),
    };
    Node {
        _dir: dir,
        store,
        endpoint,
        provider,
    }
}

fn provider(key: &[u8; 32], addr: SocketAddr) -> Provider {
    Provider {
        node_key: public_key_of(key).unwrap(),
        addrs: vec![addr],
    }
}

/// What the libp2p connection of the client to a server does, and how often it was used.
fn carrier_to(server: &Node) -> (Carrier, Arc<AtomicU32>) {
    let (endpoint, used) = (server.endpoint.clone(), Arc::new(AtomicU32::new(0)));
    let client = public_key_of(&CLIENT_KEY).unwrap();
    let (expected, count) = (server.provider.node_key, Arc::clone(&used));
    let carrier: Carrier = Arc::new(move |peer, request| {
        if peer != expected {
            return Box::pin(std::future::pending());
        }
        count.fetch_add(1, Ordering::SeqCst);
        let endpoint = endpoint.clone();
        Box::pin(async move { Ok(endpoint.answer(client, request).await) })
    });
    (carrier, used)
}

/// An address where nobody answers, as long as the socket lives.
fn silence() -> (UdpSocket, SocketAddr) {
    let socket = UdpSocket::bind(LOOPBACK).unwrap();
    let addr = socket.local_addr().unwrap();
    (socket, addr)
}

fn open_to_all() -> Access {
    Arc::new(|_, _| true)
}

fn pair() -> (Node, Node) {
    (node(SERVER_KEY, open_to_all()), node(CLIENT_KEY, open_to_all()))
}

fn bytes(size: u64) -> Vec<u8> {
    let mut out = vec![0; usize::try_from(size).unwrap()];
    blake3::Hasher::new().finalize_xof().fill(&mut out);
    out
}

/// What an adversary does with the frames that it serves.
#[derive(Clone, Copy)]
enum Deed {
    /// Flips a bit of this group.
    Corrupt(u32),
    /// Closes the connection after this many groups in all.
    Quit(u32),
    /// Announces a frame that is over the bound.
    Oversize,
    /// Sends nothing after the status.
    Stall,
    /// Serves every request.
    Honest,
}

/// An honest store behind a dishonest server.
struct Adversary {
    _dir: TempDir,
    store: BlobStore,
    provider: Provider,
}

fn adversary(deed: Deed) -> Adversary {
    let dir = tempfile::tempdir().unwrap();
    let store = BlobStore::open(dir.path()).unwrap();
    let (endpoint, _) = endpoint(&SERVER_KEY, LOOPBACK, &PlaneLimits::default()).unwrap();
    let addr = endpoint.local_addr().unwrap();
    let (blobs, count) = (store.clone(), Arc::new(AtomicU32::new(0)));
    tokio::spawn(async move {
        while let Some(incoming) = endpoint.accept().await {
            let connection = incoming.await.unwrap();
            while let Ok((send, receive)) = connection.accept_bi().await {
                tokio::spawn(misbehave(
                    deed,
                    connection.clone(),
                    send,
                    receive,
                    blobs.clone(),
                    Arc::clone(&count),
                ));
            }
        }
    });
    Adversary {
        _dir: dir,
        store,
        provider: provider(&SERVER_KEY, addr),
    }
}

async fn misbehave(
    deed: Deed,
    connection: quinn::Connection,
    mut send: quinn::SendStream,
    mut receive: quinn::RecvStream,
    store: BlobStore,
    served: Arc<AtomicU32>,
) -> Option<()> {
    let asked = receive.read_to_end(REQUEST_BYTES).await.ok()?;
    if let Some(inquiry) = Inquiry::decode(&asked) {
        let all = std::iter::once(0..groups(inquiry.size)).collect();
        return send.write_all(&encode_offer(all)).await.ok();
    }
    let request = Request::decode(&asked).ok()?;
    let mut reader = store.reader(&request.hash).ok()?;
    send.write_all(&[Status::Groups.byte()]).await.ok()?;
    for group in request.first..request.first + request.count {
        let mut frames = Vec::new();
        reader.append(group, &mut frames).ok()?;
        let mut frame = frames.split_off(4);
        match deed {
            Deed::Corrupt(bad) if bad == group => *frame.last_mut()? ^= 1,
            Deed::Quit(after) if served.fetch_add(1, Ordering::SeqCst) >= after => {
                // A close overtakes bytes on their way; the pause lets those of whole groups arrive.
                tokio::time::sleep(Duration::from_millis(500)).await;
                connection.close(VarInt::from_u32(0), b"had enough");
                return None;
            }
            Deed::Oversize => {
                send.write_all(&u32::MAX.to_be_bytes()).await.ok()?;
                return None;
            }
            Deed::Stall => std::future::pending().await,
            _ => {}
        }
        send.write_all(&u32::try_from(frame.len()).ok()?.to_be_bytes())
            .await
            .ok()?;
        send.write_all(&frame).await.ok()?;
    }
    send.finish().ok()?;
    // Dropping the connection here would cut off what is still on its way.
    let _ = send.stopped().await;
    Some(())
}

#[tokio::test]
async fn blobs_of_any_size_arrive_whole() {
    let (server, client) = pair();
    for size in [0, 1, GROUP_BYTES, GROUP_BYTES + 1, 3 << 20] {
        let data = bytes(size);
        let hash = server.store.import_bytes(&data).unwrap().hash;
        let report = client
            .endpoint
            .fetch(&server.provider, hash, size, None)
            .await
            .unwrap();
        let expected = if size == 0 { (0, 0) } else { (size, groups(size)) };
        assert_eq!(
            (report.bytes, report.groups, report.groups_before),
            (expected.0, expected.1, 0)
        );
        assert_eq!(client.store.read(&hash, size).unwrap(), data);
        client.store.verify(&hash).unwrap();
        let again = client
            .endpoint
            .fetch(&server.provider, hash, size, None)
            .await
            .unwrap();
        assert_eq!((again.groups, again.groups_before), (0, groups(size)));
    }
}

#[tokio::test]
async fn progress_ends_at_the_whole_blob() {
    let (server, client) = pair();
    let hash = server.store.import_bytes(&bytes(3 << 20)).unwrap().hash;
    let (sender, mut receiver) = mpsc::channel(100);
    client
        .endpoint
        .fetch(&server.provider, hash, 3 << 20, Some(sender))
        .await
        .unwrap();
    let mut last = None;
    while let Some(progress) = receiver.recv().await {
        last = Some(progress);
    }
    let whole = Progress {
        groups_done: 48,
        groups_total: 48,
        bytes_fetched: 3 << 20,
        bytes_total: 3 << 20,
    };
    assert_eq!(last, Some(whole));
}

#[tokio::test]
#[ignore = "slow: many runs or records"]
async fn a_killed_download_refetches_at_most_one_group_per_stream() {
    for after in [0, 1, 7, 30] {
        let quitter = adversary(Deed::Quit(after));
        let (server, client) = pair();
        let data = bytes(3 << 20);
        let hash = quitter.store.import_bytes(&data).unwrap().hash;
        server.store.import_bytes(&data).unwrap();

        let error = client
            .endpoint
            .fetch(&quitter.provider, hash, 3 << 20, None)
            .await
            .unwrap_err();
        assert!(matches!(error, FetchError::Lost { .. }), "{error:?}");
        let missing = u32::try_from(client.store.missing_groups(&hash, 3 << 20).unwrap().len()).unwrap();
        let kept = 48 - missing;
        let streams = PlaneLimits::default().fetch_streams;
        assert!(
            (after.saturating_sub(streams)..=after).contains(&kept),
            "{kept} of {after}"
        );

        let report = client
            .endpoint
            .fetch(&server.provider, hash, 3 << 20, None)
            .await
            .unwrap();
        assert_eq!((report.groups, report.groups_before), (missing, kept));
        assert_eq!(client.store.read(&hash, 3 << 20).unwrap(), data);
    }
}

#[tokio::test]
async fn a_download_aborted_at_any_moment_goes_on_from_the_groups_it_had_announced() {
    let (server, client) = pair();
    let data = bytes(8 << 20);
    let hash = server.store.import_bytes(&data).unwrap().hash;
    let (sender, mut receiver) = mpsc::channel(1000);
    let (endpoint, provider) = (client.endpoint.clone(), server.provider.clone());
    let download = tokio::spawn(async move { endpoint.fetch(&provider, hash, 8 << 20, Some(sender)).await });
    let mut announced = 0;
    while announced < 20 {
        announced = receiver.recv().await.unwrap().groups_done;
    }
    download.abort();
    let _ = download.await;
    let report = client
        .endpoint
        .fetch(&server.provider, hash, 8 << 20, None)
        .await
        .unwrap();
    assert!(report.groups_before >= announced, "{report:?} after {announced}");
    assert_eq!(report.groups + report.groups_before, 128);
    assert_eq!(client.store.read(&hash, 8 << 20).unwrap(), data);
}

#[tokio::test]
async fn a_provider_of_corrupt_bytes_is_named_and_nothing_wrong_is_written() {
    for bad in [0, 20, 47] {
        let corrupter = adversary(Deed::Corrupt(bad));
        let (server, client) = pair();
        let data = bytes(3 << 20);
        let hash = corrupter.store.import_bytes(&data).unwrap().hash;
        server.store.import_bytes(&data).unwrap();
        let error = client
            .endpoint
            .fetch(&corrupter.provider, hash, 3 << 20, None)
            .await
            .unwrap_err();
        let FetchError::BadGroup { peer, group, .. } = &error else {
            panic!("{error:?}")
        };
        assert_eq!((*peer, *group), (corrupter.provider.node_key, bad));
        assert!(error.to_string().contains(&hex::encode(peer)[..10]));
        assert!(
            client
                .store
                .missing_groups(&hash, 3 << 20)
                .unwrap()
                .contains(&bad)
        );

        client
            .endpoint
            .fetch(&server.provider, hash, 3 << 20, None)
            .await
            .unwrap();
        assert_eq!(client.store.read(&hash, 3 << 20).unwrap(), data);
    }
}

#[tokio::test]
async fn frames_over_the_bound_and_silence_end_the_fetch() {
    let client = node(CLIENT_KEY, open_to_all());
    let oversizer = adversary(Deed::Oversize);
    let hash = oversizer.store.import_bytes(&bytes(1 << 20)).unwrap().hash;
    let error = client
        .endpoint
        .fetch(&oversizer.provider, hash, 1 << 20, None)
        .await
        .unwrap_err();
    assert!(matches!(error, FetchError::Protocol { .. }), "{error:?}");
    let staller = adversary(Deed::Stall);
    staller.store.import_bytes(&bytes(1 << 20)).unwrap();
    let error = client
        .endpoint
        .fetch(&staller.provider, hash, 1 << 20, None)
        .await
        .unwrap_err();
    assert!(matches!(error, FetchError::NoProgress { .. }), "{error:?}");
}

#[tokio::test]
async fn another_node_at_the_address_is_refused_before_anything_is_asked() {
    let (server, client) = pair();
    let hash = server.store.import_bytes(b"blob").unwrap().hash;
    let provider = provider(&[9; 32], server.provider.addrs[0]);
    let error = client.endpoint.fetch(&provider, hash, 4, None).await.unwrap_err();
    let FetchError::Unreachable { tried, .. } = &error else {
        panic!("{error:?}")
    };
    let found = &hex::encode(server.provider.node_key)[..10];
    assert!(tried[0].cause.contains(found), "{error}");
    assert!(!client.store.contains(&hash));
}

#[tokio::test]
async fn the_right_node_is_found_behind_wrong_and_silent_addresses() {
    let (server, client) = pair();
    let stranger = node([9; 32], open_to_all());
    let (_socket, silent) = silence();
    let data = bytes(1 << 20);
    let hash = server.store.import_bytes(&data).unwrap().hash;
    let provider = Provider {
        node_key: server.provider.node_key,
        addrs: [
            stranger.provider.addrs.clone(),
            vec![silent],
            server.provider.addrs,
        ]
        .concat(),
    };
    let started = std::time::Instant::now();
    client
        .endpoint
        .fetch(&provider, hash, 1 << 20, None)
        .await
        .unwrap();
    assert_eq!(client.store.read(&hash, 1 << 20).unwrap(), data);
    // The wrong one is answered at once, and the silent one is not waited for.
    assert!(
        started.elapsed() < Duration::from_secs(2),
        "{:?}",
        started.elapsed()
    );
}

#[tokio::test]
async fn a_provider_that_nobody_can_connect_to_is_asked_over_the_carrier() {
    let server = node(SERVER_KEY, open_to_all());
    let (carrier, used) = carrier_to(&server);
    let client = node_at(CLIENT_KEY, LOOPBACK, open_to_all(), Some(carrier));
    let (_socket, silent) = silence();
    let provider = provider(&SERVER_KEY, silent);
    let data = bytes(12 << 20);
    let hash = server.store.import_bytes(&data).unwrap().hash;
    let (sender, mut receiver) = mpsc::channel(1000);
    let fetched = client
        .endpoint
        .fetch(&provider, hash, 12 << 20, Some(sender))
        .await;
    assert_eq!(fetched.unwrap().groups, 192);
    assert_eq!(client.store.read(&hash, 12 << 20).unwrap(), data);
    let mut last = receiver.recv().await.unwrap();
    while let Some(progress) = receiver.recv().await {
        last = progress;
    }
    assert_eq!((last.groups_done, last.bytes_fetched), (192, 12 << 20));
    // Messages grow while they come quickly: 192 groups are not 192 requests.
    assert!((7..60).contains(&used.load(Ordering::SeqCst)), "{used:?}");

    // The next blob of the same node does not wait for silent addresses again.
    let next = server.store.import_bytes(b"the next one").unwrap();
    let started = std::time::Instant::now();
    let fetched = client.endpoint.fetch(&provider, next.hash, next.size, None).await;
    assert_eq!(fetched.unwrap().bytes, next.size);
    assert!(
        started.elapsed() < Duration::from_millis(500),
        "{:?}",
        started.elapsed()
    );
}

#[tokio::test]
async fn the_carrier_goes_on_where_the_direct_connection_was_lost() {
    let quitter = adversary(Deed::Quit(40));
    let server = node(SERVER_KEY, open_to_all());
    let (carrier, used) = carrier_to(&server);
    let client = node_at(CLIENT_KEY, LOOPBACK, open_to_all(), Some(carrier));
    let data = bytes(8 << 20);
    let hash = quitter.store.import_bytes(&data).unwrap().hash;
    server.store.import_bytes(&data).unwrap();
    let fetched = client
        .endpoint
        .fetch(&quitter.provider, hash, 8 << 20, None)
        .await;
    assert_eq!(fetched.unwrap().groups, 128, "each group came once");
    assert!(used.load(Ordering::SeqCst) > 0);
    assert_eq!(client.store.read(&hash, 8 << 20).unwrap(), data);
}

#[tokio::test]
async fn a_carrier_that_fails_now_and_then_is_asked_again_and_a_dead_one_given_up() {
    let server = node(SERVER_KEY, open_to_all());
    let (inner, used) = carrier_to(&server);
    let flaky: Carrier = Arc::new(move |peer, request| {
        if used.load(Ordering::SeqCst) % 3 == 1 {
            used.fetch_add(1, Ordering::SeqCst);
            return Box::pin(async { Err("the stream was reset".to_owned()) });
        }
        inner(peer, request)
    });
    let client = node_at(CLIENT_KEY, LOOPBACK, open_to_all(), Some(flaky));
    let nowhere = Provider {
        addrs: Vec::new(),
        ..server.provider.clone()
    };
    let hash = server.store.import_bytes(&bytes(2 << 20)).unwrap().hash;
    let fetched = client.endpoint.fetch(&nowhere, hash, 2 << 20, None).await;
    assert_eq!(fetched.unwrap().groups, 32);

    let dead: Carrier = Arc::new(|_, _| Box::pin(async { Err("not connected".to_owned()) }));
    let client = node_at(CLIENT_KEY, LOOPBACK, open_to_all(), Some(dead));
    let (_socket, silent) = silence();
    let error = client
        .endpoint
        .fetch(&provider(&SERVER_KEY, silent), hash, 2 << 20, None)
        .await
        .unwrap_err();
    let text = error.to_string();
    assert!(
        text.contains(&silent.to_string()) && text.contains("not connected"),
        "{text}"
    );
}

#[tokio::test]
async fn answers_in_one_message_obey_the_rule_and_the_bounds() {
    let friend = public_key_of(&CLIENT_KEY).unwrap();
    let server = node(SERVER_KEY, Arc::new(move |peer, _| *peer == friend));
    let data = bytes(6 << 20);
    let hash = server.store.import_bytes(&data).unwrap().hash;
    let request = Request {
        hash,
        size: 6 << 20,
        first: 3,
        count: 90,
    };
    let answer = server.endpoint.answer([4; 32], request.encode()).await;
    assert_eq!(answer, [Status::NotOffered.byte()]);
    let answer = server.endpoint.answer(friend, b"what?".to_vec()).await;
    assert_eq!(answer, [Status::Malformed.byte()]);
    let answer = server.endpoint.answer(friend, request.encode()).await;
    assert!(answer.len() <= 2 << 20, "{}", answer.len());
    let frames = crate::wire::Frames(&answer[1..]);
    assert!((30..=32).contains(&frames.clone().count()));
    assert!(fieldmark_store::decoders::group(
        &hash,
        6 << 20,
        3,
        frames.clone().next().unwrap()
    ));
}

#[tokio::test]
async fn an_endpoint_everywhere_takes_and_makes_connections_of_both_kinds() {
    let everywhere = BlobServer::everywhere(0);
    let server = node_at(SERVER_KEY, everywhere, open_to_all(), None);
    let client = node_at(CLIENT_KEY, everywhere, open_to_all(), None);
    let port = server.endpoint.local_addr().unwrap().port();
    let mut addrs: Vec<SocketAddr> = vec![(Ipv4Addr::LOCALHOST, port).into()];
    // A machine without IPv6 has the first alone.
    if server.endpoint.local_addr().unwrap().is_ipv6() && UdpSocket::bind((Ipv6Addr::LOCALHOST, 0)).is_ok() {
        addrs.push((Ipv6Addr::LOCALHOST, port).into());
        let only = node_at([3; 32], (Ipv6Addr::LOCALHOST, 0).into(), open_to_all(), None);
        let hash = only.store.import_bytes(b"from IPv6 alone").unwrap().hash;
        client
            .endpoint
            .fetch(&only.provider, hash, 15, None)
            .await
            .unwrap();
    }
    for (seed, addr) in (0_u8..).zip(addrs) {
        let hash = server.store.import_bytes(&[seed; 9]).unwrap().hash;
        let fetched = client
            .endpoint
            .fetch(&provider(&SERVER_KEY, addr), hash, 9, None)
            .await;
        assert_eq!(fetched.unwrap().bytes, 9, "{addr}");
    }
}

#[tokio::test]
async fn many_packets_leave_with_one_call() {
    let (raw, _) = endpoint(&SERVER_KEY, LOOPBACK, &PlaneLimits::default()).unwrap();
    let addr = raw.local_addr().unwrap();
    let sent = tokio::spawn(async move {
        let connection = raw.accept().await.unwrap().await.unwrap();
        let (mut send, _receive) = connection.accept_bi().await.unwrap();
        send.write_all(&vec![7; 8 << 20]).await.unwrap();
        send.finish().unwrap();
        send.stopped().await.unwrap();
        connection.stats().udp_tx
    });
    let (raw, config) = endpoint(&CLIENT_KEY, LOOPBACK, &PlaneLimits::default()).unwrap();
    let connection = raw.connect_with(config, addr, "x").unwrap().await.unwrap();
    let (mut send, mut receive) = connection.open_bi().await.unwrap();
    send.write_all(b"go").await.unwrap();
    assert_eq!(receive.read_to_end(8 << 20).await.unwrap().len(), 8 << 20);
    let sent = sent.await.unwrap();
    // Segmentation offload: without it each packet costs a call.
    assert!(sent.datagrams > 3 * sent.ios, "{sent:?}");
}

#[tokio::test]
async fn a_lying_size_is_an_error_whoever_lies() {
    let (server, client) = pair();
    let data = bytes(3 << 20);
    let hash = server.store.import_bytes(&data).unwrap().hash;
    // The announcement lies, the provider is honest.
    for announced in [(3 << 20) - 1, (3 << 20) + 1, 1, 1 << 30] {
        let error = client
            .endpoint
            .fetch(&server.provider, hash, announced, None)
            .await
            .unwrap_err();
        let FetchError::SizeMismatch { actual, .. } = error else {
            panic!("{error:?}")
        };
        assert_eq!(actual, 3 << 20);
    }
    // Provider and announcement agree on a lie: the first group asked for gives it away.
    let liar = node([3; 32], open_to_all());
    let other = liar.store.import_bytes(&bytes((3 << 20) + 5)).unwrap().hash;
    let path = liar.store.path_of(&other).unwrap();
    std::fs::write(path, &data).unwrap();
    let error = client
        .endpoint
        .fetch(&liar.provider, other, (3 << 20) + 5, None)
        .await
        .unwrap_err();
    assert!(matches!(error, FetchError::Unavailable { .. }), "{error:?}");
    let error = client
        .endpoint
        .fetch(&server.provider, BlobHash::of(b"x"), 0, None)
        .await
        .unwrap_err();
    assert!(
        matches!(error, FetchError::Store(BlobError::NotEmpty { .. })),
        "{error:?}"
    );
}

#[tokio::test]
async fn only_whom_the_rule_allows_gets_a_blob() {
    let client = node(CLIENT_KEY, open_to_all());
    let friend = client.provider.node_key;
    let server = node(SERVER_KEY, Arc::new(move |peer, _| *peer == friend));
    let stranger = node([4; 32], open_to_all());
    let hash = server.store.import_bytes(b"blob").unwrap().hash;
    client
        .endpoint
        .fetch(&server.provider, hash, 4, None)
        .await
        .unwrap();
    let error = stranger
        .endpoint
        .fetch(&server.provider, hash, 4, None)
        .await
        .unwrap_err();
    assert!(matches!(error, FetchError::NotOffered { .. }), "{error:?}");
    let unknown = BlobHash::of(b"unknown");
    let error = client
        .endpoint
        .fetch(&server.provider, unknown, 7, None)
        .await
        .unwrap_err();
    assert!(matches!(error, FetchError::NotOffered { .. }), "{error:?}");
}

#[tokio::test]
async fn a_damaged_copy_is_not_served() {
    let (server, client) = pair();
    let hash = server.store.import_bytes(&bytes(3 << 20)).unwrap().hash;
    let path = server.store.path_of(&hash).unwrap();
    let mut data = std::fs::read(&path).unwrap();
    data[70_000] ^= 1;
    std::fs::write(&path, data).unwrap();
    let error = client
        .endpoint
        .fetch(&server.provider, hash, 3 << 20, None)
        .await
        .unwrap_err();
    assert!(matches!(error, FetchError::Unavailable { .. }), "{error:?}");
    assert!(client.store.missing_groups(&hash, 3 << 20).unwrap().contains(&1));
}

#[tokio::test]
async fn a_malformed_request_is_answered_as_such_and_a_long_one_cut_off() {
    let (server, _client) = pair();
    let (raw, config) = endpoint(&[5; 32], LOOPBACK, &PlaneLimits::default()).unwrap();
    let connection = raw
        .connect_with(config, server.provider.addrs[0], "x")
        .unwrap()
        .await
        .unwrap();
    for request in [vec![0; 49], vec![1; 10], vec![1; 100_000]] {
        let (mut send, mut receive) = connection.open_bi().await.unwrap();
        // A server that has stopped reading is part of what is expected.
        let _ = send.write_all(&request).await;
        let _ = send.finish();
        assert_eq!(
            receive.read_to_end(100).await.unwrap(),
            [Status::Malformed.byte()]
        );
    }
}

#[tokio::test]
async fn a_peer_has_a_bounded_number_of_connections_and_its_newest_stay() {
    let (server, client) = pair();
    let hash = server.store.import_bytes(b"blob").unwrap().hash;
    let most = PlaneLimits::default().connections_per_peer_max;
    let (raw, config) = endpoint(&CLIENT_KEY, LOOPBACK, &PlaneLimits::default()).unwrap();
    let mut open = Vec::new();
    for _ in 0..most {
        open.push(
            raw.connect_with(config.clone(), server.provider.addrs[0], "x")
                .unwrap()
                .await
                .unwrap(),
        );
    }
    // A node that was killed and comes back must not wait until its dead connections time out.
    client
        .endpoint
        .fetch(&server.provider, hash, 4, None)
        .await
        .unwrap();
    let first = tokio::time::timeout(Duration::from_secs(5), open[0].closed())
        .await
        .unwrap();
    assert!(first.to_string().contains("newer connections"), "{first}");
    assert!(
        open[1..]
            .iter()
            .all(|connection| connection.close_reason().is_none())
    );
}

#[tokio::test]
async fn many_fetches_at_once_wait_for_each_other() {
    let (server, client) = pair();
    let mut fetches = tokio::task::JoinSet::new();
    for seed in 0..20_u8 {
        let data = vec![seed; 200_000];
        let hash = server.store.import_bytes(&data).unwrap().hash;
        let (endpoint, provider) = (client.endpoint.clone(), server.provider.clone());
        fetches.spawn(async move { endpoint.fetch(&provider, hash, 200_000, None).await });
    }
    while let Some(fetched) = fetches.join_next().await {
        assert_eq!(fetched.unwrap().unwrap().groups, 4);
    }
    assert_eq!(client.store.usage().blobs, 20);
}

#[tokio::test]
async fn nobody_at_the_address_and_a_port_in_use_are_named() {
    let dir = tempfile::tempdir().unwrap();
    let store = BlobStore::open(dir.path()).unwrap();
    let limits = PlaneLimits {
        connect_timeout: Duration::from_millis(300),
        ..PlaneLimits::default()
    };
    let started = BlobServer::start_with(store.clone(), &CLIENT_KEY, open_to_all(), limited(limits));
    let endpoint = started.unwrap();
    let addr = endpoint.local_addr().unwrap();
    let (_socket, silent) = silence();
    let error = endpoint
        .fetch(&provider(&SERVER_KEY, silent), BlobHash::of(b"x"), 1, None)
        .await
        .unwrap_err();
    assert!(error.to_string().contains(&silent.to_string()), "{error}");
    let error = BlobServer::start(store, &SERVER_KEY, addr, open_to_all(), None).unwrap_err();
    assert!(matches!(error, PlaneError::AddressInUse { addr: taken } if taken == addr));
}
