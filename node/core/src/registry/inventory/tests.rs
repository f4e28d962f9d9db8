//! Tests of `held`: what a node holds, and what names mean on it, as time goes by.

use fieldmark_fl::seal;
use fieldmark_ledger::store::MemoryStore;
use fieldmark_protocol::SecretKey;
use fieldmark_protocol::machine::Store as _;
use fieldmark_protocol::task::Task;
use rand_chacha::ChaCha20Rng;
use rand_core::SeedableRng as _;

use super::*;
use crate::io::CommandError;
use crate::kernel::context::{Keys, Policy, Shared};
use crate::kernel::output::Output;
use crate::testing::{Signer, release};

/// Ada's node, on a store that knows releases of hers and of Bob's.
struct Node {
    store: MemoryStore,
    shared: Shared,
    now: u64,
    adas: RecordId,
    bobs: [RecordId; 2],
}

impl Node {
    fn new() -> Self {
        let (hpke, hpke_public) = seal::keypair(&[3; 32]);
        let keys = Keys {
            identity: SecretKey::from_seed(&[1; 32]),
            node: SecretKey::from_seed(&[2; 32]),
            hpke,
            hpke_public,
        };
        let mut store = MemoryStore::new();
        let (mut ada, mut bob) = (Signer::identity(1), Signer::identity(9));
        Self {
            adas: ada.release(&mut store, "0.1"),
            bobs: ["1.0", "2.0"].map(|version| bob.release(&mut store, version)),
            store,
            shared: Shared::new(keys, Policy::default(), ChaCha20Rng::from_seed([5; 32])),
            now: 1_000,
        }
    }

    /// Does something as a machine does it, and commits what it wrote.
    fn step<T>(&mut self, act: impl FnOnce(&mut Context<'_>) -> Result<T, StoreError>) -> T {
        let mut ctx = Context::new(self.now, &self.store, &mut self.shared);
        let result = act(&mut ctx).unwrap();
        while let Some(output) = self.shared.outputs.pop_front() {
            if let Output::Persist(batch) = output {
                self.store.commit(&batch).unwrap();
            }
        }
        result
    }

    /// The last file of a release arrives.
    fn complete(&mut self, release: RecordId) {
        self.step(|ctx| {
            blobs::mark_complete(ctx, release);
            fetched(ctx, &release)
        });
    }

    fn pull(&mut self, release: RecordId) {
        self.step(|ctx| wanted(ctx, &release));
        self.complete(release);
    }

    fn means(&self, text: &str) -> RecordId {
        catalogue::resolve(&self.store, text).unwrap()
    }

    fn remove(&mut self, release: RecordId, force: bool) -> Result<Reply, CommandError> {
        self.step(|ctx| remove(ctx, &release, force, &[]))
    }

    /// Versions whose files are to be kept.
    fn kept(&mut self) -> Vec<&'static str> {
        self.kept_where(false)
    }

    fn kept_where(&mut self, at_once: bool) -> Vec<&'static str> {
        let Reply::Kept(kept) = self.step(|ctx| tidy(ctx, at_once)).unwrap() else {
            panic!("blobs are told")
        };
        let mut versions = vec!["0.1", "1.0", "2.0"];
        versions.retain(|version| kept.contains(&release(version).artifacts[0].blake3));
        versions
    }

    /// A challenge that measures a release until a minute has passed.
    fn challenge(&mut self, release: RecordId) {
        let mut task = Task::example().with_name("tills");
        task.statistics.releases = vec![release];
        Signer::identity(8).say(&mut self.store, Kind::Task, task.encode());
    }
}

#[test]
fn a_pull_moves_the_name_once_everything_is_here() {
    let mut node = Node::new();
    let [first, second] = node.bobs;
    node.pull(first);
    assert_eq!(node.means("digits"), first);
    node.step(|ctx| wanted(ctx, &second));
    assert_eq!(node.means("digits"), first);
    node.complete(second);
    assert_eq!(node.means("digits"), second);
    assert_eq!(node.means("digits@1.0"), first);
    // One that is here already is meant at once.
    node.step(|ctx| wanted(ctx, &first));
    assert_eq!(node.means("digits"), first);
    assert_eq!(node.kept(), ["1.0", "2.0"]);
}

#[test]
fn publishing_a_variant_leaves_the_name_to_the_original() {
    let mut node = Node::new();
    let original = node.adas;
    node.pull(original);
    let mut int8 = release("0.1+int8");
    int8.parent = Some(original);
    node.step(|ctx| publish(ctx, &int8)).unwrap();
    assert_eq!(node.means("digits"), original);
    let variant = catalogue::release(&node.store, &node.means("digits@0.1+int8"));
    assert!(names::is_held(&node.store, &variant.unwrap().unwrap()).unwrap());
}

#[test]
fn what_was_fetched_for_a_challenge_takes_no_name_and_goes_with_it() {
    let mut node = Node::new();
    let [first, second] = node.bobs;
    node.pull(first);
    node.challenge(second);
    node.complete(second);
    assert_eq!(node.means("digits"), first);
    assert_eq!(node.kept(), ["1.0", "2.0"]);
    node.now = 60_000;
    assert_eq!(node.kept(), ["1.0", "2.0"]);
    // A week after it, nobody asks it any more.
    node.now += LENT_MS_MAX + 60_000;
    assert_eq!(node.kept(), ["1.0"]);
    assert!(!blobs::is_complete(&node.store, &second).unwrap());
}

#[test]
fn what_was_fetched_for_a_challenge_goes_at_once_when_room_is_needed() {
    let mut node = Node::new();
    let [_, second] = node.bobs;
    node.challenge(second);
    node.complete(second);
    assert_eq!(node.kept_where(true), ["2.0"]);
    node.now = 60_000;
    assert!(node.kept_where(true).is_empty());
}

#[test]
fn what_was_fetched_for_other_nodes_takes_no_name_and_goes_after_a_day() {
    let mut node = Node::new();
    let [first, second] = node.bobs;
    node.now = LENT_MS_MAX;
    node.pull(first);
    // The user once stopped a pull of it.
    node.step(|ctx| wanted(ctx, &second));
    node.step(|ctx| {
        lend(ctx, &second);
        Ok(())
    });
    let mut under_way = Batch::new();
    under_way.put(Column::Downloads, key(&[WANTED], &second), []);
    node.store.commit(&under_way).unwrap();
    assert_eq!(node.kept_where(true), ["1.0", "2.0"]);
    node.complete(second);
    assert_eq!(node.means("digits"), first);
    node.now += PASSED_ON_MS;
    assert_eq!(node.kept(), ["1.0", "2.0"]);
    node.now += 1;
    assert_eq!(node.kept(), ["1.0"]);
}

#[test]
fn a_download_for_the_hub_takes_no_name_and_is_cached_for_a_week() {
    let mut node = Node::new();
    let [first, second] = node.bobs;
    node.now = LENT_MS_MAX;
    node.step(|ctx| wanted(ctx, &first));
    for release in [first, second] {
        node.step(|ctx| cache(ctx, &release));
        node.complete(release);
        node.step(|ctx| cache(ctx, &release));
    }
    node.step(name);
    assert_eq!(node.means("digits"), first);
    node.now += LENT_MS_MAX;
    assert_eq!(node.kept(), ["1.0", "2.0"]);
    node.now += 1;
    assert_eq!(node.kept(), ["1.0"]);
}

#[test]
fn folders_without_names_tell_what_is_held_and_ones_own_first() {
    let mut node = Node::new();
    let (adas, bobs) = (node.adas, node.bobs);
    for held in [adas, bobs[0]] {
        node.step(|ctx| {
            blobs::mark_complete(ctx, held);
            Ok(())
        });
    }
    node.step(name);
    assert_eq!(node.means("digits"), adas);
    let by_bob = Signer::identity(9).author.short();
    assert_eq!(node.means(&format!("{by_bob}/digits")), bobs[0]);
    assert_eq!(node.kept(), ["0.1", "1.0"]);
    // There is nothing more to write at the next start.
    let owner = Signer::identity(1).author;
    assert!(named(&node.store, &owner).unwrap().is_empty());
}

#[test]
fn what_is_removed_gives_its_names_to_what_is_left() {
    let mut node = Node::new();
    let (adas, [first, second]) = (node.adas, node.bobs);
    node.pull(first);
    node.pull(second);
    node.remove(second, false).unwrap();
    assert_eq!(node.means("digits"), first);
    assert_eq!(node.kept(), ["1.0"]);
    node.remove(first, false).unwrap();
    assert_eq!(node.means("digits"), adas);
    // Publishing what was removed holds it again.
    let published = node.step(|ctx| publish(ctx, &release("0.1")));
    assert_eq!(published, Ok(Reply::Recorded(vec![adas])));
    assert_eq!(node.kept(), ["0.1"]);
}

#[test]
fn a_release_in_an_open_challenge_is_removed_by_force_alone() {
    let mut node = Node::new();
    let [first, _] = node.bobs;
    node.pull(first);
    node.challenge(first);
    let refused = node.remove(first, false).unwrap_err();
    assert!(refused.message.contains("challenge 'tills'"), "{refused}");
    assert_eq!(refused.remedy.as_deref(), Some(&Remedy::Force));
    node.remove(first, true).unwrap();
    assert!(node.kept().is_empty());
}

#[test]
fn the_part_of_a_stopped_pull_is_kept_for_a_week() {
    let mut node = Node::new();
    let [first, _] = node.bobs;
    node.step(|ctx| wanted(ctx, &first));
    node.now += STOPPED_MS_MAX;
    assert_eq!(node.kept(), ["1.0"]);
    node.now += 1;
    // The first look forgets it, and tells so already.
    assert!(node.kept().is_empty());
}

#[test]
fn a_pull_that_takes_months_ends_with_a_release_that_is_held() {
    let mut node = Node::new();
    let [asked, before] = node.bobs;
    node.step(|ctx| wanted(ctx, &asked));
    let mut under_way = Batch::new();
    // The other one was asked of a program that kept no time.
    for release in [asked, before] {
        under_way.put(Column::Downloads, key(&[WANTED], &release), []);
    }
    node.store.commit(&under_way).unwrap();
    for _ in 0..9 {
        node.now += STOPPED_MS_MAX;
        assert_eq!(node.kept(), ["1.0", "2.0"]);
    }
    node.complete(asked);
    node.complete(before);
    assert_eq!(node.kept(), ["1.0", "2.0"]);
    assert_eq!(node.means("digits@1.0"), asked);
    // Where its files are lost, it is no longer complete, and its names still mean it.
    node.step(|ctx| Ok(lost(ctx, &asked)));
    assert!(!blobs::is_complete(&node.store, &asked).unwrap());
    assert_eq!(node.means("digits@1.0"), asked);
}

#[test]
fn nothing_is_told_to_go_while_a_record_is_missing() {
    let mut node = Node::new();
    let [first, _] = node.bobs;
    node.pull(first);
    let mut lost = Batch::new();
    lost.delete(Column::Records, first.to_vec());
    node.store.commit(&lost).unwrap();
    let refused = node.step(|ctx| tidy(ctx, false)).unwrap_err();
    assert_eq!(refused.code, "conflict", "{refused}");
}

#[test]
fn only_the_author_withdraws_and_the_name_goes_to_another_that_is_held() {
    let mut node = Node::new();
    let (adas, [first, _]) = (node.adas, node.bobs);
    node.pull(first);
    node.pull(adas);
    assert_eq!(node.means("digits"), adas);
    let withdraw = |node: &mut Node, id: RecordId| node.step(|ctx| withdraw(ctx, &id, "reads 7 as 1"));
    let refused = withdraw(&mut node, first).unwrap_err();
    assert!(refused.message.contains("only its author"), "{refused}");
    withdraw(&mut node, adas).unwrap();
    assert_eq!(node.means("digits"), first);
    // It is still here, and found by its version.
    assert_eq!(node.means("digits@0.1"), adas);
    assert_eq!(node.kept(), ["0.1", "1.0"]);
    let again = withdraw(&mut node, adas).unwrap_err();
    assert!(again.message.contains("reads 7 as 1"), "{again}");
}
