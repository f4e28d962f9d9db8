//! Fetches from several providers, some of which have only a part of the blob or misbehave.

use std::ops::Range;

use fieldmark_store::Opened;
use tokio::sync::watch;

use super::*;
use crate::error::Unfinished;
use crate::wire::{Frames, Inquiry, decode_offer};

pub(super) const SIZE: u64 = 4 << 20;
const GROUPS: u32 = 64;

/// A node with the whole blob.
pub(super) fn author() -> (Node, BlobHash) {
    let author = node([7; 32], open_to_all());
    let hash = author.store.import_bytes(&bytes(SIZE)).unwrap().hash;
    (author, hash)
}

/// Copies groups from the author's store.
pub(super) fn give(author: &Node, hash: &BlobHash, to: &Node, groups: Range<u32>) {
    let Opened::Partial(partial) = to.store.open_partial(hash, SIZE).unwrap() else {
        panic!("complete")
    };
    let (mut reader, mut frames) = (author.store.reader(hash).unwrap(), Vec::new());
    groups
        .clone()
        .for_each(|group| reader.append(group, &mut frames).unwrap());
    partial.accept(groups.start, Frames(&frames)).unwrap();
}

async fn fetch(client: &Node, providers: &[&Provider], hash: BlobHash) -> Result<FetchReport, Unfinished> {
    let (_, providers) = watch::channel(providers.iter().map(|provider| (*provider).clone()).collect());
    client.endpoint.fetch_from(providers, hash, SIZE, None).await
}

#[tokio::test]
async fn a_blob_that_nobody_has_whole_is_put_together_directly_and_over_the_carrier() {
    let (author, hash) = author();
    let (one, two) = (node([3; 32], open_to_all()), node(SERVER_KEY, open_to_all()));
    give(&author, &hash, &one, 0..40);
    give(&author, &hash, &two, 30..GROUPS);
    let client = node_at(CLIENT_KEY, LOOPBACK, open_to_all(), Some(carrier_to(&two).0));
    let hidden = Provider {
        addrs: Vec::new(),
        ..two.provider.clone()
    };
    // The carrier leads to `two` alone, so the groups of `one` must come over QUIC.
    let report = fetch(&client, &[&one.provider, &hidden], hash).await.unwrap();
    assert_eq!((report.groups, report.bytes), (GROUPS, SIZE));
    assert_eq!(client.store.read(&hash, SIZE).unwrap(), bytes(SIZE));
}

#[tokio::test]
async fn misbehaving_providers_do_not_hold_up_an_honest_one() {
    let (author, hash) = author();
    let deeds = [
        Deed::Stall,
        Deed::Corrupt(63),
        Deed::Corrupt(2),
        Deed::Oversize,
        Deed::Quit(3),
    ];
    let adversaries = deeds.map(adversary);
    for adversary in &adversaries {
        adversary.store.import_bytes(&bytes(SIZE)).unwrap();
    }
    let dir = tempfile::tempdir().unwrap();
    let store = BlobStore::open(dir.path()).unwrap();
    // No timeout may be what ends the stall.
    let limits = PlaneLimits {
        no_progress_timeout: Duration::from_secs(3600),
        ..PlaneLimits::default()
    };
    let started = BlobServer::start_with(store.clone(), &CLIENT_KEY, open_to_all(), limited(limits));
    let client = started.unwrap();
    let providers = adversaries.iter().map(|adversary| adversary.provider.clone());
    let (_, providers) = watch::channel(providers.chain([author.provider.clone()]).collect());
    let fetching = client.fetch_from(providers, hash, SIZE, None);
    let report = tokio::time::timeout(Duration::from_secs(60), fetching)
        .await
        .unwrap()
        .unwrap();
    assert_eq!(report.groups, GROUPS, "each group counts once");
    assert_eq!(store.read(&hash, SIZE).unwrap(), bytes(SIZE));
    assert_eq!(
        store.remove(&hash).unwrap(),
        SIZE,
        "the fetch no longer holds the blob"
    );
}

#[tokio::test]
async fn a_provider_is_added_to_a_running_fetch() {
    let (staller, honest) = (adversary(Deed::Stall), adversary(Deed::Honest));
    let hash = staller.store.import_bytes(&bytes(SIZE)).unwrap().hash;
    honest.store.import_bytes(&bytes(SIZE)).unwrap();
    let client = node(CLIENT_KEY, open_to_all());
    let (list, providers) = watch::channel(vec![staller.provider.clone()]);
    let adding = async {
        while client.store.present(&hash).unwrap().is_none() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        list.send_modify(|list| list.push(honest.provider.clone()));
    };
    let (fetched, ()) = tokio::join!(client.endpoint.fetch_from(providers, hash, SIZE, None), adding);
    assert_eq!(fetched.unwrap().groups, GROUPS);
}

#[tokio::test]
async fn an_unfinished_fetch_keeps_what_was_offered_and_names_every_provider() {
    let (author, hash) = author();
    let (part, client) = pair();
    give(&author, &hash, &part, 10..20);
    let (empty, stranger) = (
        node([3; 32], open_to_all()),
        provider(&[9; 32], author.provider.addrs[0]),
    );
    let failed = fetch(&client, &[&part.provider, &empty.provider, &stranger], hash)
        .await
        .unwrap_err();
    assert_eq!(failed.bytes, 10 * GROUP_BYTES);
    assert!(
        matches!(
            &failed.errors[..],
            [
                (_, FetchError::Incomplete { .. }),
                (_, FetchError::NotOffered { .. }),
                (_, FetchError::Unreachable { .. })
            ]
        ),
        "{failed:?}"
    );
    let failed = fetch(&client, &[], hash).await.unwrap_err();
    assert!(
        matches!(&failed.errors[..], [(None, FetchError::NoProvider)]),
        "{failed:?}"
    );
}

#[tokio::test]
async fn parts_are_offered_by_the_rule_of_access_and_served_as_far_as_they_go() {
    let (author, hash) = author();
    let (friend, stranger) = ([4; 32], [5; 32]);
    let server = node(SERVER_KEY, Arc::new(move |peer, _| *peer == friend));
    give(&author, &hash, &server, 10..12);
    let inquire = |peer, size| server.endpoint.answer(peer, Inquiry { hash, size }.encode());
    let offer = decode_offer(&inquire(friend, SIZE).await, GROUPS).unwrap();
    assert!(offer.into_iter().flatten().eq(10..12));
    assert_eq!(inquire(stranger, SIZE).await, [Status::NotOffered.byte()]);
    assert_eq!(inquire(friend, SIZE + 1).await, [Status::NotOffered.byte()]);

    // Groups can be requested without an inquiry.
    let request = |first| {
        Request {
            hash,
            size: SIZE,
            first,
            count: 4,
        }
        .encode()
    };
    assert_eq!(
        server.endpoint.answer(friend, request(9)).await,
        [Status::NotOffered.byte()]
    );
    let answer = server.endpoint.answer(friend, request(10)).await;
    let mut frames = Frames(&answer[1..]);
    assert_eq!(
        (answer[0], frames.by_ref().count(), frames.0),
        (0, 2, &[0; 4][..])
    );
}

#[tokio::test]
async fn what_a_reader_waits_for_is_requested_first() {
    let (author, hash) = author();
    let (inner, _) = carrier_to(&author);
    let requested = Arc::new(std::sync::Mutex::new(Vec::new()));
    let log = Arc::clone(&requested);
    let carrier: Carrier = Arc::new(move |peer, request| {
        log.lock()
            .unwrap()
            .extend(Request::decode(&request).map(|request| request.first));
        inner(peer, request)
    });
    let client = node_at(CLIENT_KEY, LOOPBACK, open_to_all(), Some(carrier));
    client.store.prefer(&hash, 40 * GROUP_BYTES + 5);
    let hidden = Provider {
        addrs: Vec::new(),
        ..author.provider.clone()
    };
    fetch(&client, &[&hidden], hash).await.unwrap();
    assert_eq!(requested.lock().unwrap()[..3], [63, 40, 44]);
}
