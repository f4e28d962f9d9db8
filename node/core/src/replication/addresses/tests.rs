//! Tests of `addresses`: what a node announces of itself, how often, and what it forgets of others.

use fieldmark_fl::seal;
use fieldmark_ledger::store::MemoryStore;
use fieldmark_protocol::SecretKey;
use fieldmark_protocol::machine::Store as _;
use rand_chacha::ChaCha20Rng;
use rand_core::SeedableRng as _;

use super::*;
use crate::kernel::context::{Keys, Policy, Shared};
use crate::kernel::output::Output;

const HOUR_MS: u64 = 3_600_000;
const DAY_MS: u64 = 24 * HOUR_MS;
const NOW: u64 = 400 * DAY_MS;

/// A node with nothing but this machine.
struct Node {
    store: MemoryStore,
    shared: Shared,
    addresses: Addresses,
    now: u64,
}

impl Node {
    fn with(store: MemoryStore, now: u64) -> Self {
        let (hpke, hpke_public) = seal::keypair(&[3; 32]);
        let keys = Keys {
            identity: SecretKey::from_seed(&[1; 32]),
            node: SecretKey::from_seed(&[2; 32]),
            hpke,
            hpke_public,
        };
        let shared = Shared::new(keys, Policy::default(), ChaCha20Rng::from_seed([5; 32]));
        let mut node = Self {
            store,
            shared,
            addresses: Addresses::default(),
            now,
        };
        Context::new(now, &node.store, &mut node.shared)
            .load_index()
            .unwrap();
        node
    }

    /// Time passes; returns how often it announced its address.
    fn wait(&mut self, ms: u64) -> usize {
        self.now += ms;
        let mut ctx = Context::new(self.now, &self.store, &mut self.shared);
        self.addresses.tick(&mut ctx).unwrap();
        let mut announced = 0;
        for output in self.shared.outputs.drain(..) {
            match output {
                Output::Persist(batch) => self.store.commit(&batch).unwrap(),
                Output::Broadcast { .. } => announced += 1,
                other => panic!("{other:?}"),
            }
        }
        announced
    }

    /// How often it announces itself within a minute of being reached there, directly and through relays.
    fn listens(&mut self, port: u16, relays: &[&str]) -> usize {
        let direct = format!("/ip4/192.168.1.7/tcp/{port}");
        let relayed = relays
            .iter()
            .map(|relay| format!("/dns4/{relay}/tcp/4600/p2p-circuit"));
        self.shared.listening = Some(Listening {
            multiaddrs: [direct].into_iter().chain(relayed).collect(),
            blobs: None,
        });
        (0..60).map(|_| self.wait(1_000)).sum()
    }
}

#[test]
fn an_address_that_stays_is_announced_every_five_days() {
    let mut node = Node::with(MemoryStore::new(), NOW);
    assert_eq!(node.listens(4600, &[]), 1);
    let announced: usize = (0..30 * 24).map(|_| node.wait(HOUR_MS)).sum();
    assert_eq!(announced, 6);
}

#[test]
fn another_relay_is_announced_when_none_is_left_that_others_know() {
    let mut node = Node::with(MemoryStore::new(), NOW);
    assert_eq!(node.listens(4600, &[]), 1);
    assert_eq!(node.listens(4600, &["a", "b"]), 1, "the first ones");
    assert_eq!(node.listens(4600, &["c", "b"]), 0);
    assert_eq!(node.listens(4600, &[]), 0, "others will come");
    assert_eq!(node.listens(4600, &["c", "d"]), 1);
    assert_eq!(node.listens(4601, &["c", "d"]), 1, "the node moved");
    // A restart begins without relays.
    let mut again = Node::with(node.store, node.now);
    assert_eq!(again.listens(4601, &[]), 0);
    assert_eq!(again.listens(4601, &["d"]), 0);
    assert_eq!(again.listens(4601, &["e"]), 1);
}

#[test]
fn who_was_away_for_29_days_still_knows_where_others_are() {
    let mut store = MemoryStore::new();
    for number in 0..10 {
        let key = SecretKey::from_seed(&[number + 10; 32]);
        let issued = NOW - AGAIN_MS * u64::from(number) / 10;
        let address = NodeAddress::sign(&key, vec!["/ip4/192.0.2.1/tcp/4600".into()], None, issued);
        let mut batch = Batch::new();
        let bytes = address.to_wire().encode_to_vec();
        batch.put(Column::Addresses, key.public().to_vec(), bytes);
        store.commit(&batch).unwrap();
    }
    let mut node = Node::with(store, NOW);
    node.wait(29 * DAY_MS);
    node.wait(2 * HOUR_MS);
    assert_eq!(addresses::issued(&node.store).unwrap().len(), 10);
}
