//! An index in memory of the records that this node holds, so that neither a new record nor a peer's question scans the
//! ledger.
//!
//! There is one entry for each key of a log or node, ordered by the BLAKE3 hash of the key, whose first byte is the
//! bucket. A new record makes the heads that it concerns due; they are looked up again when somebody asks. Logs that have
//! ended are the exception: records of others decide what stands in them, so all of them are due after such a record,
//! some at a time.
//!
//! The hash of a bucket is the first 16 bytes of BLAKE3 over `fieldmark/v1/bucket\0` and, in this order, for
//! each key that there is something to tell about:
//!
//! | bytes | what |
//! | --- | --- |
//! | 32 | the key |
//! | 1 | the sum of what follows: 1 a head, 2 a fork, 4 an address |
//! | 104 | of the head: author, `next`, id of the last record, hash of what stands; zeros for an id that is absent |
//! | 8 | of the fork: its lowest seq |
//! | 8 | of the address: when it was issued |
//!
//! Numbers are big endian. A digest is BLAKE3 over `fieldmark/v1/digest\0` and the hashes of all buckets.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::{PublicKey, Record, RecordId, wire};

use super::{Head, decides_what_stands, head, logs, logs_of, speaks_of};
use crate::effect::Effects;
use crate::{addresses, log};

/// Most keys in the index. An entry takes about 250 bytes; records of further keys are served, but not announced.
pub const KEYS_MAX: usize = 1 << 20;
/// Bytes of a bucket's hash.
pub const BUCKET_HASH_BYTES: usize = 16;
/// Logs that have ended and are looked up again at a time.
const ENDED_AT_ONCE: usize = 32;

/// BLAKE3 hash of a key, by which keys are ordered and put into buckets.
pub type KeyHash = [u8; 32];
type BucketHash = [u8; BUCKET_HASH_BYTES];

fn key_hash(key: &PublicKey) -> KeyHash {
    *blake3::hash(key.as_bytes()).as_bytes()
}

/// How much of the ledger a node holds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Holdings {
    /// Logs with records that count.
    pub logs: u64,
    /// Records of their chains that count.
    pub records: u64,
    /// Logs that are proven to have forked.
    pub forks: u64,
}

/// What is held under one key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Entry {
    pub key: PublicKey,
    /// The log of the key, also where nothing of it counts.
    log: Option<Head>,
    /// The lowest proven fork of the log.
    pub fork: Option<u64>,
    /// When the address of the node was issued.
    pub issued_at_ms: Option<u64>,
}

impl Entry {
    /// The log's head, if anything of it counts.
    #[must_use]
    pub fn head(&self) -> Option<Head> {
        self.log.filter(Head::counts)
    }

    fn is_told(&self) -> bool {
        self.head().is_some() || self.fork.is_some() || self.issued_at_ms.is_some()
    }

    fn hash(&self, hasher: &mut blake3::Hasher) {
        let head = self.head();
        let follows = u8::from(head.is_some())
            | u8::from(self.fork.is_some()) << 1
            | u8::from(self.issued_at_ms.is_some()) << 2;
        hasher.update(self.key.as_bytes()).update(&[follows]);
        if let Some(head) = head {
            hasher.update(head.author.as_bytes());
            hasher.update(&head.next.to_be_bytes());
            hasher.update(head.head.unwrap_or(RecordId::new([0; 32])).as_bytes());
            hasher.update(head.standing.unwrap_or(ContentHash::new([0; 32])).as_bytes());
        }
        for number in [self.fork, self.issued_at_ms].into_iter().flatten() {
            hasher.update(&number.to_be_bytes());
        }
    }

    fn holdings(&self) -> Holdings {
        let head = self.head();
        Holdings {
            logs: u64::from(head.is_some()),
            records: head.map_or(0, |head| head.next),
            forks: u64::from(self.fork.is_some()),
        }
    }
}

/// The index of the records that this node holds.
#[derive(Debug, Default)]
pub struct RecordIndex {
    entries: BTreeMap<KeyHash, Entry>,
    /// Hashes of the nodes whose addresses are known.
    nodes: BTreeSet<KeyHash>,
    /// Hashes of the buckets in which nothing has changed since.
    hashes: BTreeMap<u8, BucketHash>,
    holdings: Holdings,
    /// Logs to look up, with the author that a record names.
    due: BTreeMap<PublicKey, Option<PublicKey>>,
    ended: BTreeSet<PublicKey>,
    ended_due: BTreeSet<PublicKey>,
    ended_changed: bool,
    /// When the newest address of another node was issued.
    newest_address: u64,
}

impl RecordIndex {
    /// Reads the whole ledger, once after a start. `own` is this node's key.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails or is damaged.
    pub fn load(store: &dyn Read, own: &PublicKey) -> Result<Self, StoreError> {
        let mut held = Self::default();
        let effects = Effects::new(store);
        for (log, author) in logs(store)? {
            held.look_up(&effects, &log, Some(author))?;
        }
        for (log, seq) in log::forks(store)? {
            held.change(&log, |entry| entry.fork = Some(seq));
        }
        for (node, issued_at_ms) in addresses::issued(store)? {
            held.address(&node, Some(issued_at_ms), node == *own);
        }
        Ok(held)
    }

    // --- what changes -----------------------------------------------------------------------------

    /// A record was stored.
    pub fn stored(&mut self, record: &Record) {
        let header = record.header();
        let author = self.due.entry(header.log).or_default();
        *author = Some(author.map_or(header.author, |known| known.min(header.author)));
        if let Some(other) = speaks_of(record) {
            self.due.entry(other).or_default();
        }
        self.ended_changed |= decides_what_stands(header.kind);
    }

    /// A log is proven to have forked. What it certified may count no more, so that all logs of its author are due.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails or is damaged.
    pub fn forked(&mut self, store: &dyn Read, log: &PublicKey, seq: u64) -> Result<(), StoreError> {
        self.change(log, |entry| {
            entry.fork = Some(entry.fork.map_or(seq, |known| known.min(seq)));
        });
        self.due.entry(*log).or_default();
        for other in logs_of(store, log)? {
            self.due.entry(other).or_default();
        }
        self.ended_changed = true;
        Ok(())
    }

    /// A node's address was stored, or dropped.
    pub fn address(&mut self, node: &PublicKey, issued_at_ms: Option<u64>, own: bool) {
        self.change(node, |entry| entry.issued_at_ms = issued_at_ms);
        if !own {
            self.newest_address = self.newest_address.max(issued_at_ms.unwrap_or(0));
        }
    }

    /// Looks up what is due. Of the logs that have ended only some, if they are many; the next call goes on.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails or is damaged.
    pub fn refresh(&mut self, store: &dyn Read) -> Result<(), StoreError> {
        if self.due.is_empty() && self.ended_due.is_empty() && !self.ended_changed {
            return Ok(());
        }
        let effects = Effects::new(store);
        while let Some((log, author)) = self.due.pop_first() {
            self.look_up(&effects, &log, author)?;
        }
        if self.ended_due.is_empty() && std::mem::take(&mut self.ended_changed) {
            self.ended_due.clone_from(&self.ended);
        }
        for _ in 0..ENDED_AT_ONCE {
            let Some(log) = self.ended_due.pop_first() else {
                break;
            };
            self.look_up(&effects, &log, None)?;
        }
        Ok(())
    }

    fn look_up(
        &mut self,
        effects: &Effects<'_>,
        log: &PublicKey,
        author: Option<PublicKey>,
    ) -> Result<(), StoreError> {
        let known = self.entry(log).and_then(|entry| entry.log);
        // Where a chain does not say whose it is, the lowest of those who are named answers for it.
        let Some(author) = known.map(|known| known.author).into_iter().chain(author).min() else {
            return Ok(());
        };
        let head = head(effects, &author, log)?;
        if head.ended {
            self.ended.insert(*log);
        } else {
            self.ended.remove(log);
        }
        self.change(log, |entry| entry.log = Some(head));
        Ok(())
    }

    fn change(&mut self, key: &PublicKey, change: impl FnOnce(&mut Entry)) {
        let key_hash = key_hash(key);
        let before = self.entries.get(&key_hash).copied();
        let mut entry = before.unwrap_or(Entry {
            key: *key,
            log: None,
            fork: None,
            issued_at_ms: None,
        });
        change(&mut entry);
        if before == Some(entry) || (before.is_none() && self.entries.len() >= KEYS_MAX) {
            return;
        }
        let (less, more) = (
            before.map_or(Holdings::default(), |e| e.holdings()),
            entry.holdings(),
        );
        let moved = |all: u64, less: u64, more: u64| all.saturating_sub(less).saturating_add(more);
        self.holdings = Holdings {
            logs: moved(self.holdings.logs, less.logs, more.logs),
            records: moved(self.holdings.records, less.records, more.records),
            forks: moved(self.holdings.forks, less.forks, more.forks),
        };
        if entry.is_told() || entry.log.is_some() {
            self.entries.insert(key_hash, entry);
        } else {
            self.entries.remove(&key_hash);
        }
        if entry.issued_at_ms.is_some() {
            self.nodes.insert(key_hash);
        } else {
            self.nodes.remove(&key_hash);
        }
        self.hashes.remove(&bucket(&key_hash));
    }

    // --- what is asked ----------------------------------------------------------------------------

    /// How much it is.
    #[must_use]
    pub const fn holdings(&self) -> Holdings {
        self.holdings
    }

    /// When the newest address of another node was issued; 0: none is known.
    #[must_use]
    pub const fn newest_address(&self) -> u64 {
        self.newest_address
    }

    fn entry(&self, key: &PublicKey) -> Option<&Entry> {
        self.entries.get(&key_hash(key))
    }

    /// Whether a node's address is known.
    #[must_use]
    pub fn has_address(&self, node: &PublicKey) -> bool {
        self.entry(node).is_some_and(|entry| entry.issued_at_ms.is_some())
    }

    /// Whether a peer's head says what this node holds, too.
    #[must_use]
    pub fn is_same(&self, peer: &wire::Head) -> bool {
        let ours = PublicKey::from_slice(&peer.log)
            .ok()
            .and_then(|log| self.entry(&log)?.head());
        ours.is_some_and(|head| head.is_same(peer))
    }

    /// The nodes whose addresses are known and when those were issued, from a hash on and around to it.
    pub fn nodes_around(&self, from: KeyHash) -> impl Iterator<Item = (PublicKey, u64)> {
        let (low, high) = (self.nodes.range(..from), self.nodes.range(from..));
        let node = |key_hash| {
            self.entries
                .get(key_hash)
                .and_then(|e| Some((e.key, e.issued_at_ms?)))
        };
        high.chain(low).filter_map(node)
    }

    /// What is told in some buckets beyond a hash, in the order of hashes if the buckets are.
    pub fn within<'h>(
        &'h self,
        buckets: &'h [u8],
        after: Option<KeyHash>,
    ) -> impl Iterator<Item = (&'h KeyHash, &'h Entry)> {
        let one = move |number: &u8| {
            let (mut first, mut last) = ([0; 32], [0xff; 32]);
            (first[0], last[0]) = (*number, *number);
            let from = match after {
                Some(after) if after >= last => return None,
                Some(after) if after >= first => Bound::Excluded(after),
                _ => Bound::Included(first),
            };
            Some(self.entries.range((from, Bound::Included(last))))
        };
        buckets
            .iter()
            .filter_map(one)
            .flatten()
            .filter(|(_, entry)| entry.is_told())
    }

    /// The hashes of all buckets, one after the other.
    pub fn buckets(&mut self) -> Vec<u8> {
        for number in 0..=u8::MAX {
            if !self.hashes.contains_key(&number) {
                self.hashes.insert(number, self.hash_bucket(number));
            }
        }
        self.hashes.values().flatten().copied().collect()
    }

    fn hash_bucket(&self, number: u8) -> BucketHash {
        let mut hasher = blake3::Hasher::new();
        hasher.update(b"fieldmark/v1/bucket\0");
        for (_, entry) in self.within(&[number], None) {
            entry.hash(&mut hasher);
        }
        let mut hash = BucketHash::default();
        hasher.finalize_xof().fill(&mut hash);
        hash
    }

    /// The hash over all that is told.
    pub fn digest(&mut self) -> [u8; 32] {
        let mut hasher = blake3::Hasher::new();
        hasher.update(b"fieldmark/v1/digest\0");
        hasher.update(&self.buckets());
        *hasher.finalize().as_bytes()
    }
}

fn bucket(key_hash: &KeyHash) -> u8 {
    let [first, ..] = key_hash;
    *first
}

/// The numbers of the buckets whose hashes differ; `None` when `theirs` are not the hashes of all buckets.
#[must_use]
pub fn differing(ours: &[u8], theirs: &[u8]) -> Option<Vec<u8>> {
    let pairs = ours
        .chunks(BUCKET_HASH_BYTES)
        .zip(theirs.chunks(BUCKET_HASH_BYTES));
    let differing = (0..=u8::MAX).zip(pairs).filter(|(_, (our, their))| our != their);
    (ours.len() == theirs.len()).then(|| differing.map(|(number, _)| number).collect())
}

#[cfg(test)]
mod tests;
