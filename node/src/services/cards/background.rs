//! Fetches the cards and manifests of all releases for the search index, one at a time. Publishers take turns, known ones first, and each has a
//! byte limit, so that none can fill the cache or hold up the others. Nothing is stored: a start lists what is missing.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Mutex;
use std::time::Duration;

use fieldmark_api::marketplace::PublisherStanding;
use fieldmark_blobs::BlobEndpoint;
use fieldmark_ledger::catalogue::{self, ReleaseView};
use fieldmark_node_core::io::Event;
use fieldmark_node_core::views::marketplace::{Directory, texts};
use fieldmark_protocol::manifest::MANIFEST_FILE;
use fieldmark_protocol::release::Artifact;
use fieldmark_protocol::{Kind, PublicKey, RecordId};
use fieldmark_store::BlobHash;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};

use super::{Audience, CACHE_BYTES_MAX, OVERHEAD_BYTES, cache, download, hash, used_bytes};
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;
use crate::support::{lock, spawn_blocking};

/// Largest card that is fetched in the background.
const CARD_BYTES_MAX: u64 = 128 * 1024;
/// Most bytes of one publisher's cards.
const PUBLISHER_BYTES_MAX: u64 = 16 << 20;
/// Longest wait for one card.
const PATIENCE: Duration = Duration::from_secs(5);
/// Wait after a publisher's first failure. It doubles up to [`RETRY_MAX`].
const RETRY: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(3600);
/// Most new releases that wait to be queued; beyond that, all releases are listed again.
const INBOX_MAX: usize = 65_536;

/// Releases that arrived since the background task last looked.
#[derive(Debug, Default)]
pub(crate) struct Inbox {
    /// `None` stands for all releases.
    releases: Mutex<Option<Vec<RecordId>>>,
    changed: Notify,
}

impl Inbox {
    /// Notes an event of the state machines. Never waits.
    pub(crate) fn event(&self, event: &Event) {
        let Event::Record { id, kind } = event else { return };
        if kind == Kind::Release.name() || kind == Kind::RestrictedRelease.name() {
            let mut releases = lock(&self.releases);
            releases.take_if(|ids| ids.len() >= INBOX_MAX);
            releases.iter_mut().for_each(|ids| ids.push(*id));
            self.changed.notify_one();
        }
    }

    fn take(&self) -> Option<Vec<RecordId>> {
        let mut releases = lock(&self.releases);
        releases.replace(Vec::new())
    }
}

/// One publisher's cards.
#[derive(Debug)]
struct Backlog {
    standing: PublisherStanding,
    /// Its cards that are stored or queued, and their size.
    cards: BTreeSet<BlobHash>,
    bytes: u64,
    missing: VecDeque<(RecordId, BlobHash)>,
    failures: u32,
    due: Instant,
}

#[derive(Debug, Default)]
struct Queue(BTreeMap<PublicKey, Backlog>);

impl Queue {
    /// Counts a card against its publisher's limit, and queues `missing`, a release that has it.
    fn add(&mut self, publisher: (PublicKey, PublisherStanding), card: &Artifact, missing: Option<RecordId>) {
        let backlog = self.0.entry(publisher.0).or_insert_with(|| Backlog {
            standing: publisher.1,
            cards: BTreeSet::new(),
            bytes: 0,
            missing: VecDeque::new(),
            failures: 0,
            due: Instant::now(),
        });
        let bytes = backlog
            .bytes
            .saturating_add(card.size)
            .saturating_add(OVERHEAD_BYTES);
        let is_small = card.size <= CARD_BYTES_MAX || card.path == MANIFEST_FILE;
        if is_small && bytes <= PUBLISHER_BYTES_MAX && backlog.cards.insert(hash(card)) {
            backlog.bytes = bytes;
            backlog.missing.extend(missing.map(|id| (id, hash(card))));
            // A publisher with a new release is probably online. Its failures still place it behind the others.
            backlog.due = backlog.due.min(Instant::now());
        }
    }

    fn waiting(&mut self) -> impl Iterator<Item = &mut Backlog> {
        self.0.values_mut().filter(|backlog| !backlog.missing.is_empty())
    }

    fn next(&mut self, now: Instant) -> Option<&mut Backlog> {
        let due = self.waiting().filter(|backlog| backlog.due <= now);
        due.min_by_key(|backlog| (backlog.failures, !backlog.standing.is_vouched_for(), backlog.due))
    }

    /// Queues what the inbox has. Blocks.
    fn update(&mut self, handle: &NodeHandle) -> Result<(), Failure> {
        let (store, reader) = (&handle.store, handle.reader()?);
        let ids = handle
            .cards
            .inbox
            .take()
            .map_or_else(|| catalogue::ids(store), Ok)?;
        let mut directory = Directory::new(store, &reader);
        let mut add = |id: RecordId| {
            let view = catalogue::release(store, &id)
                .ok()?
                .filter(|view| view.withdrawn.is_none())?;
            let standing = directory.publisher(&view.author).ok()?.standing();
            for file in files(&view) {
                let is_here = (handle.blobs.contains(&hash(file))
                    && texts::may_show(store, &file.blake3).ok()?)
                    || cache(handle)?.contains(&hash(file));
                self.add((view.author, standing), file, (!is_here).then_some(id));
            }
            Some(())
        };
        for id in ids {
            // A damaged record must not hold up the others.
            add(id);
        }
        Ok(())
    }
}

impl Backlog {
    /// Ends a turn. A release whose card did not arrive goes to the back.
    fn end_turn(&mut self, failed: Option<(RecordId, BlobHash)>, now: Instant) {
        self.missing.extend(failed);
        self.due = now
            + failed.map_or(Duration::ZERO, |_| {
                (RETRY * (1 << self.failures.min(12))).min(RETRY_MAX)
            });
        self.failures = failed.map_or(0, |_| self.failures.saturating_add(1));
    }
}

/// The files of a release that are indexed.
fn files(view: &ReleaseView) -> impl Iterator<Item = &Artifact> {
    texts::card(view).into_iter().chain(texts::manifest(view))
}

/// Enables fetching on demand, and fetches the missing cards for as long as the node runs.
pub(crate) async fn run(handle: NodeHandle, endpoint: BlobEndpoint) {
    handle.cards.endpoint.get_or_init(|| endpoint);
    if !handle.home.network.fetch_cards {
        return;
    }
    let mut queue = Queue::default();
    loop {
        let node = handle.clone();
        let updated = spawn_blocking(move || {
            if let Err(failure) = queue.update(&node) {
                tracing::debug!(failure.message, "cannot list the missing model cards");
            }
            queue
        });
        let Ok(updated) = updated.await else { return };
        queue = updated;
        if let Some(backlog) = queue.next(Instant::now())
            && let Some(file) = backlog.missing.pop_front()
        {
            let is_done = Box::pin(fetch(&handle, file, backlog.standing)).await.is_some();
            backlog.end_turn((!is_done).then_some(file), Instant::now());
            continue;
        }
        let due = queue.waiting().map(|backlog| backlog.due).min();
        tokio::select! {
            () = handle.cards.inbox.changed.notified() => {}
            () = sleep_until(due.unwrap_or_else(|| Instant::now() + RETRY_MAX)) => {}
        }
    }
}

/// Returns `None` if the card is to be tried again. Unknown publishers may fill half of the cache, and known ones three quarters,
/// so that the background task never evicts a card.
async fn fetch(
    handle: &NodeHandle,
    (id, blob): (RecordId, BlobHash),
    standing: PublisherStanding,
) -> Option<()> {
    let node = handle.clone();
    let room = CACHE_BYTES_MAX / 4 * if standing.is_vouched_for() { 3 } else { 2 };
    let wanted = spawn_blocking(move || {
        let view = catalogue::release(&node.store, &id).ok()??;
        let file = files(&view).find(|file| hash(file) == blob)?.clone();
        let is_missing = super::text(&node, &node.store, &view, &file, Audience::Public).is_none();
        if !is_missing {
            // It may have arrived for another release. Nobody has to listen.
            let _ = node.cards.arrivals.send(id);
        }
        (is_missing && used_bytes(cache(&node)?) < room).then_some((view, file))
    });
    match wanted.await.ok()? {
        Some((view, file)) => download(handle, &view, &file, PATIENCE).await,
        None => Some(()),
    }
}

#[cfg(test)]
mod tests {
    use fieldmark_protocol::id::ContentHash;

    use super::*;

    fn add(queue: &mut Queue, publisher: u8, tier: u8, number: u8, size: u64) {
        let blake3 = ContentHash::of(&[publisher, number]);
        let card = Artifact {
            path: "README.md".to_owned(),
            blake3,
            sha256: blake3,
            size,
        };
        let standing = PublisherStanding { tier, seniority: 0 };
        let release = RecordId::new([publisher; 32]);
        queue.add((PublicKey::new([publisher; 32]), standing), &card, Some(release));
    }

    #[test]
    fn a_publisher_is_limited_in_bytes_and_a_shared_card_is_queued_once() {
        let mut queue = Queue::default();
        add(&mut queue, 1, 3, 0, CARD_BYTES_MAX + 1);
        add(&mut queue, 1, 3, 0, u64::MAX);
        assert_eq!(queue.waiting().count(), 0);
        (0..2).for_each(|_| add(&mut queue, 2, 3, 0, 10));
        (0..=255).for_each(|number| add(&mut queue, 3, 3, number, CARD_BYTES_MAX));
        assert_eq!(
            Vec::from_iter(queue.waiting().map(|one| one.missing.len())),
            [1, 124]
        );
    }

    #[test]
    fn known_publishers_go_first_others_take_turns_and_a_silent_one_waits() {
        let mut queue = Queue::default();
        for (publisher, tier) in [(1, 3), (2, 3), (3, 3), (4, 1)] {
            (0..2).for_each(|number| add(&mut queue, publisher, tier, number, 10));
        }
        let (mut now, mut order) = (Instant::now(), Vec::new());
        while let Some(backlog) = queue.next(now) {
            let file @ (id, _) = backlog.missing.pop_front().unwrap();
            order.push(id.as_bytes()[0]);
            now += Duration::from_millis(1);
            backlog.end_turn((id.as_bytes()[0] == 1).then_some(file), now);
        }
        assert_eq!(order, [4, 4, 1, 2, 3, 2, 3]);
        assert_eq!(queue.next(now + RETRY).unwrap().missing.len(), 2);
    }
}
