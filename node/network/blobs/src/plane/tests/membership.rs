//! Private networks: only admitted nodes are served and asked.

use std::sync::atomic::AtomicBool;

use super::*;

/// A node that admits everyone while the flag is set, and nobody otherwise.
fn private(key: [u8; 32], carrier: Option<Carrier>) -> (Node, Arc<AtomicBool>) {
    let is_member = Arc::new(AtomicBool::new(false));
    let flag = Arc::clone(&is_member);
    let config = PlaneConfig {
        admits: Some(Arc::new(move |_| flag.load(Ordering::SeqCst))),
        carrier,
        ..limited(PlaneLimits::default())
    };
    (node_with(key, open_to_all(), config), is_member)
}

#[tokio::test]
async fn a_stranger_gets_nothing_on_either_way_until_it_is_admitted() {
    let (server, is_member) = private(SERVER_KEY, None);
    let (carrier, used) = carrier_to(&server);
    let client = node_at(CLIENT_KEY, LOOPBACK, open_to_all(), Some(carrier));
    let hash = server.store.import_bytes(b"blob").unwrap().hash;
    let fetch = || client.endpoint.fetch(&server.provider, hash, 4, None);
    let error = fetch().await.unwrap_err();
    assert!(matches!(error, FetchError::NotOffered { .. }), "{error:?}");
    assert_ne!(used.load(Ordering::SeqCst), 0, "it fell back to the carrier");
    is_member.store(true, Ordering::SeqCst);
    assert_eq!(fetch().await.unwrap().bytes, 4);
}

#[tokio::test]
async fn the_connection_of_a_removed_member_is_closed() {
    let (server, is_member) = private(SERVER_KEY, None);
    is_member.store(true, Ordering::SeqCst);
    let (raw, config) = endpoint(&CLIENT_KEY, LOOPBACK, &PlaneLimits::default()).unwrap();
    let connecting = raw.connect_with(config, server.provider.addrs[0], "x");
    let connection = connecting.unwrap().await.unwrap();
    let (mut send, mut receive) = connection.open_bi().await.unwrap();
    send.finish().unwrap();
    assert_eq!(receive.read_to_end(9).await.unwrap(), [Status::Malformed.byte()]);
    is_member.store(false, Ordering::SeqCst);
    let reason = connection.closed().await.to_string();
    assert!(reason.contains("not a known member"), "{reason}");
}

#[tokio::test]
async fn a_stranger_is_neither_dialled_nor_asked() {
    let (client, _) = private(CLIENT_KEY, Some(Arc::new(|_, _| panic!("it was asked"))));
    let (socket, addr) = silence();
    let stranger = provider(&SERVER_KEY, addr);
    let fetched = client
        .endpoint
        .fetch(&stranger, BlobHash::of(b"x"), 1, None)
        .await;
    assert!(
        matches!(fetched, Err(FetchError::NotAdmitted { .. })),
        "{fetched:?}"
    );
    socket.set_nonblocking(true).unwrap();
    assert_eq!(
        socket.recv(&mut [0; 1]).unwrap_err().kind(),
        std::io::ErrorKind::WouldBlock
    );
}
