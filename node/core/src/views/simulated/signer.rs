//! Simulated records: keys from fixed seeds that sign into a ledger in memory, and the result of a batch as its committee publishes it.

use fieldmark_fl::vdaf::AggregateShare as Elements;
use fieldmark_ledger::log::{self, Ingest};
use fieldmark_ledger::store::MemoryStore;
use fieldmark_protocol::address::{NodeCertificate, Roles};
use fieldmark_protocol::aggregation::{
    AggregateShare, BatchId, Share, ShareCommitment, Transcript, commitment,
};
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::machine::Store;
use fieldmark_protocol::task::{Aggregator, Task};
use fieldmark_protocol::{Kind, PublicKey, Record, RecordId, SecretKey};

/// A key with the end of its log.
#[derive(Debug)]
pub struct Signer {
    pub(crate) key: SecretKey,
    pub(crate) author: PublicKey,
    last: Option<(u64, RecordId)>,
    pub(crate) clock: u64,
}

impl Signer {
    /// An identity whose key is made of one repeated byte.
    #[must_use]
    pub fn identity(seed: u8) -> Self {
        Self {
            clock: u64::from(seed) * 1000,
            ..Self::from_seed(&[seed; 32])
        }
    }

    /// An identity with an empty log.
    #[must_use]
    pub fn from_seed(seed: &[u8; 32]) -> Self {
        let key = SecretKey::from_seed(seed);
        Self {
            author: key.public(),
            key,
            last: None,
            clock: 0,
        }
    }

    pub(crate) fn node(seed: u8, identity: &Self) -> Self {
        Self {
            author: identity.author,
            ..Self::identity(seed)
        }
    }

    /// An aggregator's node with an identity of its own, which certifies it.
    pub fn aggregator(seed: u8, store: &mut MemoryStore) -> Self {
        let mut identity = Self::identity(seed);
        let node = Self::node(seed + 10, &identity);
        identity.certify(store, &node);
        node
    }

    /// Signs that a node aggregates for this identity.
    pub(crate) fn certify(&mut self, store: &mut MemoryStore, node: &Self) {
        let certificate = NodeCertificate::new(self.author, &node.key, node.hpke(), Roles(Roles::AGGREGATOR));
        self.say(store, Kind::NodeCertificate, certificate.encode());
    }

    /// The node's seat in a committee.
    pub fn seat(&self) -> Aggregator {
        Aggregator {
            identity: self.author,
            node_key: self.key.public(),
            hpke_key: self.hpke(),
        }
    }

    /// Nothing is encrypted here, so any key will do.
    fn hpke(&self) -> PublicKey {
        PublicKey::new(*self.key.public().as_bytes())
    }

    /// Signs the next record and puts it into the store.
    pub fn say(&mut self, store: &mut MemoryStore, kind: Kind, payload: Vec<u8>) -> RecordId {
        self.clock += 1;
        let record = Record::sign(&self.key, self.author, self.last, kind, payload, self.clock);
        self.last = Some((record.header().seq, record.id()));
        let ingested = log::ingest(store, &record).expect("a store in memory can be read");
        let Ingest::Stored(batch) = ingested else {
            unreachable!("the next record of a log is stored, this {} was not", kind.name())
        };
        store.commit(&batch).expect("a store in memory takes every write");
        record.id()
    }
}

/// The committee publishes the sum of a task's batch, of one replicate group after the other; all of it is in the first share.
pub fn publish(
    store: &mut MemoryStore,
    committee: &mut [Signer],
    (id, task): (RecordId, &Task),
    count: u64,
    sum: &[i128],
) {
    let window = task.window;
    let batch = BatchId { task: id, window };
    let transcript = Transcript {
        batch,
        count,
        report_root: ContentHash::of(b"root"),
        group_seed: task.has_groups().then(|| ContentHash::of(b"seed")),
        rejections: vec![],
    };
    conclude(store, committee, &transcript, sum);
}

/// The committee signs a transcript, and publishes the sum.
pub(crate) fn conclude(
    store: &mut MemoryStore,
    committee: &mut [Signer],
    transcript: &Transcript,
    sum: &[i128],
) {
    let batch = transcript.batch;
    for node in &mut *committee {
        node.say(store, Kind::Transcript, transcript.encode());
    }
    let nothing = vec![0; sum.len()];
    let values = std::iter::once(sum).chain(std::iter::repeat(nothing.as_slice()));
    let shares = values.map(|values| AggregateShare {
        batch,
        share: Share::Inline(fieldmark_fl::vdaf::packing::packed(
            &Elements::of(values).encode(),
        )),
        nonce: [9; 32],
    });
    let shares: Vec<AggregateShare> = shares.take(committee.len()).collect();
    for (node, share) in committee.iter_mut().zip(&shares) {
        let promise = ShareCommitment {
            batch,
            transcript: transcript.digest(),
            commitment: commitment(batch, &share.share, &share.nonce),
        };
        node.say(store, Kind::ShareCommitment, promise.encode());
    }
    for (node, share) in committee.iter_mut().zip(&shares) {
        node.say(store, Kind::AggregateShare, share.encode());
    }
}
