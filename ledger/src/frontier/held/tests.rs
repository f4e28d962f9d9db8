//! What is kept in memory is what the store holds, whatever comes in whatever order, and costs few reads.

use std::cell::Cell;

use fieldmark_protocol::address::NodeAddress;
use fieldmark_protocol::machine::{Batch, Column, Entry as Stored, Store as _};
use fieldmark_protocol::{Kind, SecretKey};
use proptest::prelude::*;
use prost::Message as _;

use super::*;
use crate::log::Ingest;
use crate::store::MemoryStore;
use crate::testing::{Signer, World};

const OWN: PublicKey = PublicKey::new([0; 32]);

/// A store that counts what is read of it: keys asked for, and entries of scans.
#[derive(Default)]
struct Counted {
    store: MemoryStore,
    reads: Cell<usize>,
}

impl Counted {
    fn count(&self, reads: usize) {
        self.reads.set(self.reads.get() + reads);
    }
}

impl Read for Counted {
    fn get(&self, column: Column, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.count(1);
        self.store.get(column, key)
    }

    fn scan(
        &self,
        column: Column,
        prefix: &[u8],
        from: &[u8],
        limit: usize,
    ) -> Result<Vec<Stored>, StoreError> {
        let found = self.store.scan(column, prefix, from, limit)?;
        self.count(1 + found.len());
        Ok(found)
    }
}

/// Takes a record in as a node does, and tells `held` of it.
fn take(store: &mut MemoryStore, held: &mut RecordIndex, record: &Record) -> bool {
    let batch = match log::ingest(store, record).unwrap() {
        Ingest::Stored(batch) => batch,
        Ingest::Conflict { proof, batch } => {
            store.commit(&batch).unwrap();
            held.forked(store, &proof.log(), proof.seq()).unwrap();
            take(store, held, record);
            return true;
        }
        _ => return false,
    };
    store.commit(&batch).unwrap();
    held.stored(record);
    true
}

fn settle(held: &mut RecordIndex, store: &dyn Read) {
    held.refresh(store).unwrap();
    while !held.ended_due.is_empty() || held.ended_changed {
        held.refresh(store).unwrap();
    }
}

/// What a whole look at the store gives.
fn assert_is_true(held: &mut RecordIndex, store: &MemoryStore) {
    settle(held, store);
    let mut loaded = RecordIndex::load(store, &OWN).unwrap();
    assert_eq!(held.holdings(), loaded.holdings());
    assert_eq!(held.buckets(), loaded.buckets());
    let heads = crate::frontier::heads(store).unwrap();
    let buckets: Vec<u8> = (0..=255).collect();
    let told: Vec<wire::Head> = held
        .within(&buckets, None)
        .filter_map(|(_, entry)| Some(entry.head()?.to_wire(&entry.key)))
        .collect();
    assert_eq!(told.len(), heads.len());
    assert!(heads.iter().all(|head| held.is_same(head) && told.contains(head)));
    assert_eq!(
        held.holdings().records,
        heads.iter().map(|head| head.next).sum::<u64>()
    );
}

/// A released batch whose people also fork their logs at `forks` and revoke a node, in an order drawn from `seed`.
fn history(forks: [u64; 4], revoked: u64, seed: u64) -> Vec<Record> {
    let mut world = World::released();
    let node = world.nodes[1].clone();
    let revocation = world.identities[1].revoke(&node, revoked);
    if revoked < 5 {
        world.records.push(revocation);
    }
    let signers = [
        &world.operator,
        &world.researcher,
        &world.identities[2],
        &world.nodes[0],
    ];
    let mut records = world.records.clone();
    for (signer, seq) in signers.into_iter().zip(forks) {
        let mut chain = world.records.iter().filter(|r| r.header().log == signer.log());
        let before = seq
            .checked_sub(1)
            .map(|seq| chain.find(|r| r.header().seq == seq));
        if before == Some(None) || seq > 4 {
            continue;
        }
        let mut equivocator = Signer {
            last: before.flatten().map(|r| (r.header().seq, r.id())),
            ..signer.clone()
        };
        equivocator.clock += 1_000;
        records.push(equivocator.profile("another"));
        records.push(equivocator.release("evil", "1"));
    }
    records.sort_by_key(|r| blake3::hash(&[&seed.to_be_bytes()[..], r.id().as_bytes()].concat()).to_hex());
    records
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn what_is_kept_is_what_the_store_holds_after_every_record(
        forks in [0u64..8, 0u64..8, 0u64..8, 0u64..8], revoked in 0u64..8, seed in any::<u64>(),
    ) {
        let records = history(forks, revoked, seed);
        let (mut store, mut held) = (MemoryStore::new(), RecordIndex::default());
        let mut changed = true;
        while std::mem::take(&mut changed) {
            for record in &records {
                if take(&mut store, &mut held, record) {
                    changed = true;
                    assert_is_true(&mut held, &store);
                }
            }
        }
    }
}

fn profiles(count: u64) -> (Counted, Vec<SecretKey>) {
    let mut counted = Counted::default();
    let mut keys = Vec::new();
    for number in 0..count {
        let key = SecretKey::from_seed(blake3::hash(&number.to_be_bytes()).as_bytes());
        let record = Record::sign(&key, key.public(), None, Kind::Profile, Vec::new(), 1);
        let Ingest::Stored(batch) = log::ingest(&counted.store, &record).unwrap() else {
            panic!("a first record is stored")
        };
        counted.store.commit(&batch).unwrap();
        keys.push(key);
    }
    (counted, keys)
}

#[test]
fn a_new_record_costs_the_same_few_reads_whatever_is_held() {
    let cost = |logs: u64| {
        let (mut counted, keys) = profiles(logs);
        let mut held = RecordIndex::load(&counted, &OWN).unwrap();
        held.digest();
        assert_eq!(held.holdings().logs, logs);
        let (key, last) = (&keys[1], log::last(&counted, &keys[1].public()).unwrap());
        let record = Record::sign(key, key.public(), last, Kind::Profile, Vec::new(), 2);
        let Ingest::Stored(batch) = log::ingest(&counted, &record).unwrap() else {
            panic!("the next record is stored")
        };
        counted.store.commit(&batch).unwrap();
        counted.reads.set(0);
        held.stored(&record);
        held.refresh(&counted).unwrap();
        held.digest();
        assert_eq!(held.holdings().records, logs + 1);
        counted.reads.get()
    };
    let few = cost(10);
    assert!(few < 10, "{few} reads");
    assert_eq!(cost(1_000), few);
}

#[test]
fn digests_and_buckets_have_fixed_bytes_and_differ_where_the_ledgers_do() {
    let (mut counted, keys) = profiles(3);
    let mut held = RecordIndex::load(&counted, &OWN).unwrap();
    assert_eq!(
        hex(&held.digest()),
        "6d3c9d7b5e8d553b26632f48b50520c1a312e303d3bc8d411ffda7c658d72d13"
    );
    let before = held.buckets();
    assert_eq!(before.len(), 256 * BUCKET_HASH_BYTES);
    let node = &keys[0];
    let address = NodeAddress::sign(node, vec!["/memory/1".into()], None, 7);
    let mut batch = Batch::new();
    batch.put(
        Column::Addresses,
        node.public().to_vec(),
        address.to_wire().encode_to_vec(),
    );
    counted.store.commit(&batch).unwrap();
    held.address(&node.public(), Some(7), false);
    let changed = key_hash(&node.public())[0];
    assert_eq!(differing(&before, &held.buckets()), Some(vec![changed]));
    assert_eq!(differing(&before, &before[1..]), None);
    let found: Vec<u64> = held
        .within(&[changed], None)
        .filter_map(|(_, e)| e.issued_at_ms)
        .collect();
    assert_eq!((found, held.newest_address()), (vec![7], 7));
    assert_eq!(RecordIndex::load(&counted, &OWN).unwrap().digest(), held.digest());
}

#[test]
fn a_walk_over_buckets_goes_on_after_a_place_and_ends() {
    let (counted, _) = profiles(600);
    let held = RecordIndex::load(&counted, &OWN).unwrap();
    let buckets: Vec<u8> = (0..=255).collect();
    let all: Vec<KeyHash> = held
        .within(&buckets, None)
        .map(|(key_hash, _)| *key_hash)
        .collect();
    assert!(all.len() == 600 && all.is_sorted());
    for at in [0, 17, 599] {
        let rest: Vec<KeyHash> = held
            .within(&buckets, Some(all[at]))
            .map(|(key_hash, _)| *key_hash)
            .collect();
        assert_eq!(rest, all[at + 1..]);
    }
    assert_eq!(held.within(&buckets, Some([0xff; 32])).count(), 0);
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
