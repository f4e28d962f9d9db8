//! The rule of access: it sees the release that a request names, and it applies to answers that are under way.

use std::sync::atomic::AtomicBool;

use tokio::sync::watch;

use super::several::{SIZE, author, give};
use super::*;
use crate::plane::answer::{Answers, read_ahead};

const RELEASE: [u8; 32] = [7; 32];

#[tokio::test]
async fn the_rule_sees_the_named_release_on_both_ways() {
    let server = node(SERVER_KEY, Arc::new(|_, wanted| wanted.release == Some(RELEASE)));
    let size = 3 * GROUP_BYTES;
    let hash = server.store.import_bytes(&bytes(size)).unwrap().hash;
    let behind_router = Provider {
        addrs: Vec::new(),
        ..server.provider.clone()
    };
    for provider in [server.provider.clone(), behind_router] {
        let client = node_at(CLIENT_KEY, LOOPBACK, open_to_all(), Some(carrier_to(&server).0));
        for release in [None, Some([8; 32]), Some(RELEASE)] {
            let providers = watch::channel(vec![provider.clone()]).1;
            let wanted = Wanted { hash, release };
            let fetching = client
                .endpoint
                .fetch_into(&client.store, providers, wanted, size, None);
            assert_eq!(fetching.await.is_ok(), release == Some(RELEASE));
            assert_eq!(
                client
                    .store
                    .present(&hash)
                    .unwrap()
                    .is_some_and(|it| !it.runs.is_empty()),
                release == Some(RELEASE)
            );
        }
    }
}

#[tokio::test]
async fn a_download_without_data_looks_like_a_blob_that_is_not_served() {
    let ((author, hash), empty) = (author(), node(CLIENT_KEY, open_to_all()));
    let _download = empty.store.open_partial(&hash, SIZE).unwrap();
    let inquiry = Inquiry { hash, size: SIZE }.encode();
    let refusing = Answers::new(author.store.clone(), Arc::new(|_, _| false), 1);
    let downloading = Answers::new(empty.store.clone(), open_to_all(), 1);
    assert_eq!(
        downloading.message(&[5; 32], &inquiry).await,
        refusing.message(&[5; 32], &inquiry).await
    );
}

/// Opens a request for 16 groups, reads the first 8, ends the access, waits, and returns how many bytes are read afterwards.
async fn bytes_after_the_end_of_access(store: &BlobStore, request: Request, pause: Duration) -> usize {
    let is_granted = Arc::new(AtomicBool::new(true));
    let rule = Arc::clone(&is_granted);
    let answers = Answers::new(
        store.clone(),
        Arc::new(move |_, _| rule.load(Ordering::SeqCst)),
        1,
    );
    let (blob, _) = answers.open(&[5; 32], &request.encode()).await.unwrap();
    let mut groups = 0..16;
    let (blob, frames, outcome) = read_ahead(blob, &mut groups).unwrap().await.unwrap();
    assert!(outcome.is_ok() && frames.len() as u64 > 8 * GROUP_BYTES);
    is_granted.store(false, Ordering::SeqCst);
    tokio::time::sleep(pause).await;
    read_ahead(blob, &mut groups).unwrap().await.unwrap().1.len()
}

#[tokio::test]
async fn an_answer_under_way_ends_with_the_access() {
    let ((author, hash), partial) = (author(), node(CLIENT_KEY, open_to_all()));
    give(&author, &hash, &partial, 0..16);
    let (size, first, count) = (SIZE, 0, 16);
    let request = Request {
        hash,
        size,
        first,
        count,
    };
    for (store, pause_ms) in [(&author.store, 300), (&partial.store, 0)] {
        assert_eq!(
            bytes_after_the_end_of_access(store, request, Duration::from_millis(pause_ms)).await,
            0
        );
    }
}
