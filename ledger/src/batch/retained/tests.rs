//! A released result under revocations, forks and stolen keys, on the node that had it and on one that joins later.

use std::collections::BTreeSet;

use fieldmark_protocol::aggregation::{AggregateShare, Share, ShareCommitment, commitment};
use fieldmark_protocol::cosignature::Cosignature;
use fieldmark_protocol::trust::TrustPolicy;
use fieldmark_protocol::{Kind, PublicKey, Record};

use crate::batch::Phase;
use crate::board::{self, BoardInputs};
use crate::store::MemoryStore;
use crate::testing::{Item, Signer, World, deliver, pull};
use crate::{cosignatures, frontier, proof};

fn inputs(store: &MemoryStore, world: &World) -> BoardInputs {
    board::gather(store, &world.challenge).unwrap().unwrap()
}

fn is_confirmed(store: &MemoryStore, world: &World, trusted: &[PublicKey]) -> bool {
    let inputs = inputs(store, world);
    cosignatures::is_confirmed(
        store,
        &inputs.task.task,
        &inputs.batch,
        &trusted.iter().copied().collect(),
    )
    .unwrap()
}

/// The node that saw everything in order, one that synced from it afterwards, and a verifier of that node's proof.
fn readers(world: &World) -> [MemoryStore; 3] {
    let (first, mut late) = (world.store(), MemoryStore::new());
    while pull(&mut late, &first) {}
    assert_eq!(frontier::heads(&late).unwrap(), frontier::heads(&first).unwrap());
    let proof = proof::collect(&late, &inputs(&late, world), &BTreeSet::new()).unwrap();
    [first, late, proof::load(&proof).unwrap().store]
}

fn revoke(world: &mut World, seat: usize) {
    let record = world.identities[seat].revoke(&world.nodes[seat], 0);
    world.records.push(record);
}

fn cosignature(world: &World, signer: &mut Signer) -> Record {
    let cosignature = Cosignature {
        challenge: world.challenge,
        batch: world.batch(),
        records: inputs(&world.store(), world).batch.records(),
        operator_records: 2,
        operator_head: world.challenge,
    };
    signer.sign(Kind::Checkpoint, cosignature.encode())
}

/// A commitment and a share of the thief's choice.
fn forged(world: &World, thief: &mut Signer, value: u8) -> [Record; 2] {
    let (batch, transcript) = (world.batch(), world.transcript(5).digest());
    let share = AggregateShare {
        batch,
        share: Share::Inline(vec![value; 32]),
        nonce: [value; 32],
    };
    let commitment = commitment(batch, &share.share, &share.nonce);
    let promise = ShareCommitment {
        batch,
        transcript,
        commitment,
    };
    [
        thief.sign(Kind::ShareCommitment, promise.encode()),
        thief.sign(Kind::AggregateShare, share.encode()),
    ]
}

#[test]
fn a_revocation_keeps_the_result_and_its_checkpoint() {
    let mut world = World::released();
    let checkpoint = |store: &MemoryStore, world: &World| {
        board::checkpoint(&inputs(store, world), &TrustPolicy::default())
    };
    let before = checkpoint(&world.store(), &world);
    revoke(&mut world, 1);
    for store in readers(&world) {
        let batch = inputs(&store, &world).result.batch;
        assert_eq!(
            (batch.phase, checkpoint(&store, &world)),
            (Phase::Released, before)
        );
        assert_eq!(
            Vec::from_iter(batch.seats.iter().map(|seat| seat.is_displaced)),
            [false, true, false]
        );
        assert!(
            is_confirmed(&store, &world, &[]),
            "the leader's aggregate names the share"
        );
    }
}

#[test]
fn a_result_outlasts_all_its_signers_and_then_needs_a_trusted_witness() {
    let mut world = World::released();
    let (mut witness, records) = (
        Signer::identity(50),
        inputs(&world.store(), &world).batch.records(),
    );
    let signed = cosignature(&world, &mut witness);
    world.records.push(signed);
    revoke(&mut world, 0);
    revoke(&mut world, 1);
    world.records.extend([
        Signer::identity(22).profile("forked"),
        Signer::identity(2).profile("forked"),
    ]);
    for store in readers(&world) {
        assert_eq!(inputs(&store, &world).batch.records(), records);
        assert!(!is_confirmed(&store, &world, &[]));
        assert!(is_confirmed(&store, &world, &[witness.author]));
    }
}

#[test]
fn a_stolen_key_cannot_replace_a_share_even_if_its_records_arrive_first() {
    let mut world = World::released();
    let (mut thief, records) = (
        Signer::node(31, &world.identities[1]),
        inputs(&world.store(), &world).batch.records(),
    );
    let mut leader = world.nodes[0].clone();
    let signed = cosignature(&world, &mut leader);
    world.records.push(signed);
    revoke(&mut world, 1);
    let (genuine, others): (Vec<_>, Vec<_>) = world
        .records
        .iter()
        .cloned()
        .partition(|record| record.header().log == thief.log());
    let flood: Vec<Record> = (100..120)
        .flat_map(|value| forged(&world, &mut thief, value))
        .collect();
    let mut store = MemoryStore::new();
    for records in [others, flood, genuine] {
        deliver(&mut store, &Vec::from_iter(records.into_iter().map(Item::Record)));
    }
    assert_eq!(inputs(&store, &world).batch.records(), records);
    assert!(is_confirmed(&store, &world, &[]));
}

#[test]
fn a_result_that_a_stolen_key_completes_is_not_confirmed_not_even_by_its_owner() {
    let mut world = World::new();
    world.transcripts();
    world.commitments();
    world.reveal(&[0, 2]);
    revoke(&mut world, 1);
    assert_ne!(inputs(&world.store(), &world).batch.phase, Phase::Released);
    let records = forged(&world, &mut world.nodes[1].clone(), 100);
    world.records.extend(records);
    let mut owner = world.identities[1].clone();
    let signed = cosignature(&world, &mut owner);
    world.records.push(signed);
    for store in readers(&world) {
        assert_eq!(inputs(&store, &world).batch.phase, Phase::Released);
        assert!(!is_confirmed(&store, &world, &[owner.author]));
    }
}

#[test]
fn a_revoked_key_does_not_advance_an_incomplete_batch() {
    let mut world = World::new();
    revoke(&mut world, 1);
    world.transcripts();
    world.commitments();
    let batch = inputs(&world.store(), &world).result.batch;
    assert_eq!((batch.phase, batch.agreed), (Phase::Transcripts, None));
}

#[test]
fn another_seats_revocation_does_not_let_a_seat_commit_twice() {
    let mut world = World::new();
    world.transcripts();
    world.commitments();
    world.reveal(&[0, 1]);
    revoke(&mut world, 1);
    let records = forged(&world, &mut world.nodes[2].clone(), 100);
    world.records.extend(records);
    assert_ne!(inputs(&world.store(), &world).batch.phase, Phase::Released);
}
