//! Tests of `peers`: who is dialled, who is left alone, and who has to go.

use fieldmark_fl::seal;
use fieldmark_ledger::store::MemoryStore;
use fieldmark_protocol::SecretKey;
use fieldmark_protocol::address::NodeAddress;
use fieldmark_protocol::machine::Store as _;
use fieldmark_protocol::wire::rpc_request;
use prost::Message as _;
use rand_chacha::ChaCha20Rng;
use rand_core::SeedableRng as _;

use super::*;
use crate::kernel::context::{Keys, Policy, Purpose, Shared};
use crate::kernel::output::Output;

const DAY_MS: u64 = 24 * 3_600_000;

/// A node that knows addresses of others, each with one through a relay.
struct Node {
    store: MemoryStore,
    shared: Shared,
    peers: Peers,
    now: u64,
}

fn key(number: u64) -> SecretKey {
    SecretKey::from_seed(blake3::hash(&number.to_be_bytes()).as_bytes())
}

fn peer(number: u64) -> PublicKey {
    key(number).public()
}

impl Node {
    fn knowing(count: u64) -> Self {
        let mut store = MemoryStore::new();
        for number in 0..count {
            let direct = format!("/memory/{number}");
            let places = vec![direct.clone(), format!("{direct}/p2p-circuit")];
            let address = NodeAddress::sign(&key(number), places, None, 5);
            let mut batch = Batch::new();
            let bytes = address.to_wire().encode_to_vec();
            batch.put(Column::Addresses, peer(number).to_vec(), bytes);
            store.commit(&batch).unwrap();
        }
        Self::with(store, 1_000_000)
    }

    fn with(store: MemoryStore, now: u64) -> Self {
        let (hpke, hpke_public) = seal::keypair(&[3; 32]);
        let keys = Keys {
            identity: SecretKey::from_seed(&[1; 32]),
            node: SecretKey::from_seed(&[2; 32]),
            hpke,
            hpke_public,
        };
        let shared = Shared::new(keys, Policy::default(), ChaCha20Rng::from_seed([5; 32]));
        let peers = Peers::default();
        let mut node = Self {
            store,
            shared,
            peers,
            now,
        };
        node.step(|peers, ctx| {
            ctx.load_index()?;
            peers.start(ctx)
        });
        node
    }

    /// Lets the machine do something, commits what it wrote, and returns what else it wants.
    fn step(
        &mut self,
        act: impl FnOnce(&mut Peers, &mut Context<'_>) -> Result<(), StoreError>,
    ) -> Vec<Output> {
        let mut ctx = Context::new(self.now, &self.store, &mut self.shared);
        act(&mut self.peers, &mut ctx).unwrap();
        let (writes, others): (Vec<Output>, Vec<Output>) = self
            .shared
            .outputs
            .drain(..)
            .partition(|output| matches!(output, Output::Persist(_)));
        for output in writes {
            let Output::Persist(batch) = output else { continue };
            self.store.commit(&batch).unwrap();
        }
        others
    }

    fn look(&mut self) -> Vec<Output> {
        self.now += LOOK_MS;
        self.step(|peers, ctx| peers.look(ctx, |_| Ok(BTreeSet::from([peer(0)]))))
    }

    /// Whom it dials at the next look.
    fn dials(&mut self) -> Vec<PublicKey> {
        let dialled = |output| match output {
            Output::Reach { peer, multiaddrs } => {
                assert_eq!(multiaddrs.len(), 1, "relays are not for idle connections");
                peer
            }
            other => panic!("{other:?}"),
        };
        self.look().into_iter().map(dialled).collect()
    }

    fn connect(&mut self, peer: PublicKey) {
        self.step(|peers, ctx| {
            ctx.shared.connected.insert(peer);
            peers.connected(ctx, peer);
            Ok(())
        });
    }

    fn disconnect(&mut self, peer: PublicKey) {
        self.step(|peers, ctx| {
            ctx.shared.connected.remove(&peer);
            peers.disconnected(ctx, &peer);
            Ok(())
        });
    }
}

#[test]
fn known_nodes_are_dialled_until_there_are_enough_connections() {
    let mut node = Node::knowing(60);
    let mut looks = 0;
    while node.shared.connected.len() < Connections::default().wanted {
        let dialled = node.dials();
        assert!((1..=CALLS_AT_ONCE).contains(&dialled.len()));
        dialled.into_iter().for_each(|peer| node.connect(peer));
        looks += 1;
    }
    assert!(looks <= 12, "{looks} looks");
    assert_eq!((node.dials(), node.shared.connected.len()), (Vec::new(), 12));
}

#[test]
fn whoever_does_not_answer_is_left_alone_longer_and_longer() {
    let mut node = Node::knowing(1);
    node.connect(peer(99));
    let mut dialled_at = Vec::new();
    while node.now < DAY_MS {
        if node.dials() == [peer(0)] {
            dialled_at.push(node.now);
        }
    }
    let waits: Vec<u64> = dialled_at.windows(2).map(|pair| pair[1] - pair[0]).collect();
    assert!(
        waits.is_sorted() && waits[0] < 20_000 && waits.len() < 20,
        "{waits:?}"
    );
    assert!(waits.iter().all(|wait| *wait <= WAIT_MS_MAX + LOOK_MS));
    // A node that lost its last connection may have lost the network for a while.
    node.disconnect(peer(99));
    node.now += ALONE_MS;
    assert_eq!(node.dials(), [peer(0)]);
}

#[test]
fn after_a_restart_those_are_dialled_first_that_were_connected_last() {
    let mut node = Node::knowing(200);
    for number in [7, 8, 9] {
        node.connect(peer(number));
        node.look();
        node.disconnect(peer(number));
        node.now += 2 * NOTE_MS;
    }
    let mut again = Node::with(node.store.clone(), node.now + DAY_MS);
    let dialled = again.dials();
    assert_eq!((dialled.len(), &dialled[..2]), (4, &[peer(9), peer(8)][..]));
}

#[test]
fn what_is_remembered_of_connections_is_bounded_and_written_once_an_hour() {
    let mut node = Node::knowing(2 * MET_MAX as u64);
    for number in 0..2 * MET_MAX as u64 {
        node.connect(peer(number));
        node.look();
        node.disconnect(peer(number));
    }
    let notes = node.store.scan_all(Column::Meta, MET).unwrap();
    assert_eq!(notes.len(), MET_MAX);
    node.connect(peer(511));
    node.look();
    assert_eq!(node.store.scan_all(Column::Meta, MET).unwrap(), notes);
}

#[test]
fn a_full_node_passes_on_the_newest_with_whom_nothing_is_under_way() {
    let mut node = Node::knowing(0);
    let full = Connections::default().full as u64;
    // With the four newcomers, it has three peers too many.
    for number in 1..full {
        node.connect(peer(number));
    }
    node.now += DAY_MS;
    for number in [0, 101, 102, 103] {
        node.connect(peer(number));
    }
    node.step(|_, ctx| {
        let body = rpc_request::Body::FetchIds(Default::default());
        ctx.send(peer(103), body, Purpose::Ids);
        Ok(())
    });
    assert!(node.look().is_empty(), "newcomers stay until they know others");
    node.now += STAY_MS;
    let left = |outputs: Vec<Output>| -> BTreeSet<PublicKey> {
        let left = outputs.into_iter().map(|output| match output {
            Output::Disconnect { peer } => peer,
            other => panic!("{other:?}"),
        });
        left.collect()
    };
    // The first of them is needed, the last one is asked something.
    assert_eq!(left(node.look()), [peer(101), peer(102)].into());
    assert!(node.look().is_empty(), "nobody is sent away twice");
    [101, 102]
        .into_iter()
        .for_each(|number| node.disconnect(peer(number)));
    node.shared.requests.clear();
    assert_eq!(left(node.look()), [peer(103)].into());
}

#[test]
fn peers_that_can_be_dialled_are_passed_on_long_before_those_behind_routers() {
    let Connections { wanted, enough, .. } = Connections::default();
    let mut node = Node::knowing(1);
    // Each tells an address; a router changed those of the first, and the second have places at relays.
    let mut come = |numbers: std::ops::Range<u64>, at: &str, further: Option<&str>| {
        for number in numbers {
            let told = std::iter::once(format!("/memory/{number}/p2p/id")).chain(further.map(String::from));
            let address = NodeAddress::sign(&key(number), told.collect(), None, 5);
            let mut batch = Batch::new();
            let bytes = address.to_wire().encode_to_vec();
            batch.put(Column::Addresses, peer(number).to_vec(), bytes);
            node.store.commit(&batch).unwrap();
            node.now += 1;
            node.connect(peer(number));
            node.peers.met_at(peer(number), format!("{at}/{number}"));
        }
    };
    come(1..enough as u64 + 1, "/memory", None);
    come(100..120, "/router", None);
    come(200..220, "/memory", Some("/memory/1/p2p-circuit"));
    node.now += STAY_MS;
    let left = node.look().into_iter().map(|output| match output {
        Output::Disconnect { peer } => peer,
        other => panic!("{other:?}"),
    });
    let newest = (wanted as u64 + 1..=enough as u64).map(peer);
    assert_eq!(left.collect::<BTreeSet<_>>(), newest.collect());
    assert!(node.look().is_empty(), "as many as it wants stay");
}

#[test]
fn a_needed_node_is_dialled_at_once_and_looked_for_seldom() {
    let mut node = Node::knowing(1);
    let (known, unknown) = (peer(0), peer(9));
    let mut found = Vec::new();
    for second in 0..600 {
        node.now += 1_000;
        for wanted in [known, unknown] {
            let outputs = node.step(|_, ctx| ctx.reach(&wanted).map(|_| ()));
            for output in outputs {
                match output {
                    Output::Find { peer } => found.push((peer, second)),
                    Output::Reach { peer, multiaddrs } => assert_eq!((peer, multiaddrs.len()), (known, 2)),
                    other => panic!("{other:?}"),
                }
            }
        }
    }
    let times = |of: PublicKey| {
        found
            .iter()
            .filter(move |(peer, _)| *peer == of)
            .map(|(_, at)| *at)
    };
    assert_eq!(times(unknown).next(), Some(0));
    assert_eq!(times(known).next(), Some(4));
    assert!(
        times(unknown).count() <= 7 && times(known).count() <= 7,
        "{found:?}"
    );
}

#[test]
fn a_full_node_keeps_peers_behind_firewalls() {
    let mut node = Node::knowing(0);
    node.shared.connections.full = 1;
    let quic = "/ip4/203.0.113.7/udp/9/quic-v1";
    for (number, at, told) in [
        (1, quic, "/memory/1"),
        (2, quic, "/memory/9/p2p-circuit"),
        (3, "/ip4/203.0.113.7/ws", "/memory/3"),
        (4, "/ip4/203.0.113.7/tcp/9", "/memory/4"),
    ] {
        let address = NodeAddress::sign(&key(number), vec![told.into()], None, 5);
        let mut batch = Batch::new();
        let bytes = address.to_wire().encode_to_vec();
        batch.put(Column::Addresses, peer(number).to_vec(), bytes);
        node.store.commit(&batch).unwrap();
        node.now += 1;
        node.connect(peer(number));
        node.peers.met_at(peer(number), at.into());
    }
    node.now += STAY_MS;
    let left = node.look();
    assert!(
        matches!(left[..], [Output::Disconnect { peer: left }] if left == peer(1)),
        "{left:?}"
    );
}
