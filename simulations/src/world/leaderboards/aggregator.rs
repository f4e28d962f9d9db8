//! An aggregator that withholds its share, revokes its key or forks its log.

use std::cell::RefCell;
use std::rc::Rc;

use fieldmark_ledger::effect::ledger_digest;
use fieldmark_protocol::wire::{self, announcement};
use prost::Message as _;

use super::*;
use crate::adversaries::{Adversary, Scene};
use crate::disk::Disk;
use crate::host::Host;

/// Follows the protocol up to its commitment, reads the other shares, and sends nothing more.
#[derive(Debug, Clone, Default)]
struct Withholds {
    /// The announcement of its share.
    share: Rc<RefCell<Option<Output>>>,
}

fn announced(output: &Output) -> Option<Kind> {
    let Output::Broadcast { data, .. } = output else {
        return None;
    };
    match wire::Announcement::decode(data.as_slice()).ok()?.body? {
        announcement::Body::Record(record) => Some(Record::check(record).ok()?.header().kind),
        _ => None,
    }
}

impl Adversary for Withholds {
    fn says(&mut self, scene: &mut Scene<'_>, output: Output) -> Vec<Output> {
        let places = log::places(scene.disk, &scene.keys.node.public(), 0).unwrap();
        let mut own = places
            .iter()
            .filter_map(|(_, id)| log::record(scene.disk, id).unwrap());
        let has_share = own.any(|record| is_kind(&record, &[Kind::AggregateShare]));
        match (announced(&output), &output) {
            (Some(Kind::AggregateShare), _) => *self.share.borrow_mut() = Some(output),
            (Some(Kind::Transcript | Kind::ShareCommitment), _) => return vec![output],
            (_, Output::Send { .. } | Output::Respond { .. } | Output::Broadcast { .. }) if has_share => {}
            _ => return vec![output],
        }
        Vec::new()
    }
}

impl World {
    /// Replaces an aggregator's node by a new one of the same identity, which starts with these records.
    fn restore(&mut self, aggregator: HostId, name: &str, records: &[Record]) {
        self.leave(aggregator);
        let mut participant = self.host(RESTORED).participant.clone();
        participant.keys.identity = self.host(aggregator).participant.keys.identity.clone();
        name.clone_into(&mut participant.name);
        let mut store = MemoryStore::new();
        for record in records {
            if let log::Ingest::Stored(writes) = log::ingest(&store, record).unwrap() {
                store.commit(&writes).unwrap();
            }
        }
        *self.host_mut(RESTORED) = Host::new(participant, 0, Disk::with(store));
        self.start_late(RESTORED);
    }

    /// `fieldmark identity revoke KEY --records 0`, from a restored backup.
    fn revoke(&mut self, aggregator: HostId) {
        let old = self.host(aggregator).participant.clone();
        self.restore(aggregator, &old.name, &self.identity_log(aggregator));
        let command = Command::Revoke {
            node_key: old.node_key(),
            records: Some(0),
            reason: "laptop lost".to_owned(),
        };
        self.command(RESTORED, command);
        self.advance(SPREAD_MS);
    }

    /// Signs another first record for the identity's log, which invalidates every certificate in it.
    fn fork(&mut self, aggregator: HostId) {
        self.restore(aggregator, "another-name", &[]);
        let identity = self.host(aggregator).participant.identity();
        assert_eq!(log::fork(self.host(READER).disk(), &identity).unwrap(), Some(0));
    }
}

fn ranks(board: &Board) -> bool {
    board.phase == "released" && board.trusted && !board.publication.unconfirmed
}

/// A result is released, an aggregator ends its log before it, and then a node joins.
fn result_survives(aggregator: HostId, end_log: fn(&mut World, HostId)) {
    let mut world = World::scripted(2);
    let spec = world.duel();
    let challenge = world.create(&spec);
    world.contribute(&challenge);
    let before = world.board(world.host(READER).disk(), &challenge);
    assert!(ranks(&before));

    end_log(&mut world, aggregator);
    world.start_late(NEWCOMER);
    let (reader, newcomer) = (world.host(READER).disk(), world.host(NEWCOMER).disk());
    let after = world.board(reader, &challenge);
    assert!(ranks(&after), "{after:#?}");
    assert_eq!(after.models, before.models);
    let invalid: Vec<bool> = after.committee.iter().map(|seat| seat.key_invalid).collect();
    assert_eq!(invalid, [LEADER, HELPER].map(|seat| seat == aggregator));
    assert_eq!(world.board(newcomer, &challenge), after);
    assert_eq!(ledger_digest(newcomer).unwrap(), ledger_digest(reader).unwrap());

    // Guard off: nothing is retained beyond the end of the log.
    let key = world.host(aggregator).participant.node_key();
    let forgetful = world.without(NEWCOMER, |record| record.header().log == key);
    assert_eq!(world.board(&forgetful, &challenge).first(), None);

    // Guard off: nobody else vouches for the share. The scores are shown, and do not rank.
    let unattested = world.without(NEWCOMER, |record| {
        is_kind(record, &[Kind::Checkpoint, Kind::Aggregate])
    });
    let unattested = world.board(&unattested, &challenge);
    assert_eq!(
        (ranks(&unattested), unattested.publication.unconfirmed),
        (false, true)
    );
    world.finish();
}

#[test]
fn a_result_stays_when_a_helper_revokes_its_key() {
    result_survives(HELPER, World::revoke);
}

#[test]
fn a_result_stays_when_the_leader_revokes_its_key() {
    result_survives(LEADER, World::revoke);
}

#[test]
fn a_result_stays_when_an_aggregator_forks_its_log() {
    result_survives(HELPER, World::fork);
}

/// A challenge whose helper withheld its share, and the announcement of that share.
fn withheld() -> (World, RecordId, Output) {
    let (mut world, helper) = (World::scripted(2), Withholds::default());
    let spec = world.duel();
    let challenge = world.create(&spec);
    world.adversaries.insert(HELPER, Box::new(helper.clone()));
    world.contribute(&challenge);
    (world, challenge, helper.share.take().unwrap())
}

#[test]
fn an_aggregator_that_withholds_its_share_is_named() {
    let (mut world, challenge, _) = withheld();
    world.leave(HELPER);
    world.start_late(NEWCOMER);
    let is_named = |store: &dyn Read| {
        let board = world.board(store, &challenge);
        assert_eq!(board.first(), None);
        board.committee.iter().map(|seat| seat.silent).eq([false, true])
            && mentions(&board.notices, "its share is missing")
    };
    assert!(is_named(world.host(READER).disk()) && is_named(world.host(NEWCOMER).disk()));

    // Guard off: the other aggregator's share is not on the ledger, so nothing shows who is late.
    assert!(!is_named(
        &world.without(READER, |record| is_kind(record, &[Kind::AggregateShare]))
    ));
    world.finish();
}

#[test]
fn a_share_that_appears_after_its_key_was_revoked_does_not_rank() {
    let published_late = |before: fn(&mut World, HostId)| {
        let (mut world, challenge, share) = withheld();
        before(&mut world, HELPER);
        // Whoever has the key can send its records from any node.
        world.output(ALIASES[0], share);
        world.advance(10 * SPREAD_MS);
        let boards =
            [READER, OPERATOR, LEADER, WITNESS].map(|at| world.board(world.host(at).disk(), &challenge));
        world.finish();
        boards
    };
    for board in published_late(World::revoke) {
        assert_eq!((board.phase.as_str(), ranks(&board)), ("released", false));
        assert!(mentions(
            &board.conclusion().listed_notes(),
            "A stolen key could have backdated this result"
        ));
    }
    // Guard off: the key is never revoked.
    assert!(published_late(World::leave).iter().all(ranks));
}
