//! One node that fetches the shares of a round from a simulated committee.

use fieldmark_fl::vdaf::AggregateShare as Elements;
use fieldmark_fl::{gradient, seal};
use fieldmark_ledger::log::{self, Ingest};
use fieldmark_protocol::aggregation::{
    AggregateShare, FIELD_BYTES, SHARE_BLOB_BYTES_MAX, Share, ShareCommitment, Transcript, commitment,
};
use fieldmark_protocol::campaign::{Campaign, Participation, TaskPosition};
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::machine::{Batch, Column, Store as _};
use fieldmark_protocol::release::Release;
use fieldmark_protocol::report::{LEADER_SEALED_BYTES_MAX, UPLOAD_BYTES_MAX};
use fieldmark_protocol::task::Step;
use fieldmark_protocol::task::TaskVersion;
use fieldmark_protocol::wire::{self, rpc_request};
use prost::Message;

use super::*;
use crate::aggregation::jobs::{Form, Shape};
use crate::io::{Command, Event, Input, Output};
use crate::lone_node::Node;
use crate::views::simulated::Signer;
use crate::{aggregation::reveal, kernel::rpc, recovery};

/// The versions of rounds whose shares are blobs, and of those that earlier releases stored with inline shares.
const BLOBS: TaskVersion = TaskVersion::CURRENT;
const INLINE: TaskVersion = TaskVersion::stored(4);
const VALUES: [[i128; 2]; 3] = [[1, -2], [10, 20], [100, 200]];
const SUM: [i128; 2] = [111, 218];

fn bytes(seat: usize) -> Vec<u8> {
    Elements::of(&VALUES[seat]).encode()
}

fn in_blob(seat: usize) -> Share {
    Share::Blob(ShareBlob::of(&bytes(seat)))
}

/// What a peer returns for the share of a seat: its bytes, no bytes, or no response at all.
type Peers<'a> = &'a dyn Fn(usize, usize) -> Option<Vec<u8>>;

fn honest(_peer: usize, seat: usize) -> Option<Vec<u8>> {
    Some(bytes(seat))
}

/// Nobody returns the share of seat 1.
fn withholding(_peer: usize, seat: usize) -> Option<Vec<u8>> {
    Some(if seat == 1 { Vec::new() } else { bytes(seat) })
}

/// A node that holds the records of a round whose window has just closed.
struct Round {
    node: Node,
    author: Signer,
    campaign: (RecordId, Campaign),
    task: TaskView,
    /// Requests for shares, as the seats of the peer and of the share.
    asked: Vec<(usize, usize)>,
    /// Every other output.
    outputs: Vec<Output>,
}

impl Round {
    fn new(version: TaskVersion, share: impl Fn(usize) -> Share) -> Self {
        let mut node = Node::keeping(0, 1_000_000);
        let mut store = node.store().clone();
        let mut committee = [41, 42, 43].map(|seed| Signer::aggregator(seed, &mut store));
        let golden = include_str!("../../../../../protocol/src/campaign/golden_campaign.hex");
        let mut campaign = Campaign::decode(&hex::decode(golden.trim()).unwrap()).unwrap();
        campaign.round.version = version;
        campaign.round.statistics.extra.has_earlier_labels = version != BLOBS;
        campaign.round.committee = committee.iter().map(Signer::seat).collect();
        if let Step::Round(round) = &mut campaign.round.training.as_mut().unwrap().step {
            round.length = 2;
        }
        let mut author = Signer::identity(77);
        let id = author.say(&mut store, Kind::Campaign, campaign.encode());
        let task = author.say(&mut store, Kind::Task, campaign.task(&position(id, 0)).encode());
        let task = tasks::task(&store, &task).unwrap().unwrap();
        let (batch, nonce) = (task.batch(), [9; 32]);
        let transcript = Transcript {
            batch,
            count: task.task.reports_needed(),
            report_root: ContentHash::of(b"root"),
            group_seed: None,
            rejections: Vec::new(),
        };
        for (seat, signer) in committee.iter_mut().enumerate() {
            let share = share(seat);
            let promise = ShareCommitment {
                batch,
                transcript: transcript.digest(),
                commitment: commitment(batch, &share, &nonce),
            };
            signer.say(&mut store, Kind::Transcript, transcript.encode());
            signer.say(&mut store, Kind::ShareCommitment, promise.encode());
            let share = AggregateShare { batch, share, nonce };
            signer.say(&mut store, Kind::AggregateShare, share.encode());
        }
        node.now = task.task.closes_at_ms;
        node.start_from(store);
        Self {
            node,
            author,
            campaign: (id, campaign),
            task,
            asked: Vec::new(),
            outputs: Vec::new(),
        }
    }

    /// The same, on the node of an enrolled company.
    fn enrolled(version: TaskVersion, share: impl Fn(usize) -> Share) -> Self {
        let mut round = Self::new(version, share);
        let joined = Participation {
            campaign: round.campaign.0,
            leaves: false,
            returns_in: 0,
        };
        let (mut store, key) = (round.node.store().clone(), &round.node.options.keys.identity);
        let last = log::last(&store, &key.public()).unwrap();
        let record = Record::sign(
            key,
            key.public(),
            last,
            Kind::Participation,
            joined.encode(),
            round.node.now,
        );
        let Ingest::Stored(writes) = log::ingest(&store, &record).unwrap() else {
            panic!("the record continues the log")
        };
        store.commit(&writes).unwrap();
        round.node.start_from(store);
        round
    }

    fn restart_with(&mut self, column: Column, key: Vec<u8>, value: Vec<u8>) {
        let (mut store, mut writes) = (self.node.store().clone(), Batch::new());
        writes.put(column, key, value);
        store.commit(&writes).unwrap();
        self.node.start_from(store);
    }

    fn connect(&mut self, peers: Peers<'_>) {
        for seat in self.task.task.committee.clone() {
            self.step(Input::Connected { peer: seat.node_key }, peers);
        }
    }

    /// Handles an input, and the responses to the requests that follow from it.
    fn step(&mut self, input: Input, peers: Peers<'_>) {
        for output in self.node.driver.step([(self.node.now, input)]).unwrap() {
            let Output::Send { peer, request, data } = output else {
                self.outputs.push(output);
                continue;
            };
            let Ok(rpc_request::Body::FetchShare(fetch)) = rpc::request(&data) else {
                continue;
            };
            let is_asked = |seat: &usize| ContentHash::of(&bytes(*seat)).to_vec() == fetch.hash;
            let (peer, seat) = (
                self.task.task.seat(&peer).unwrap(),
                (0..3).find(is_asked).unwrap(),
            );
            self.asked.push((peer, seat));
            let response = peers(peer, seat).map(|share| {
                let body = Some(rpc_response::Body::Share(wire::ShareBytes { share }));
                wire::RpcResponse { body }.encode_to_vec()
            });
            let result = response.ok_or_else(|| "timeout".to_owned());
            self.step(Input::Response { request, result }, peers);
        }
    }

    fn wait(&mut self, seconds: u64, peers: Peers<'_>) {
        for _ in 0..seconds {
            self.node.now += 1_000;
            self.step(Input::Timer, peers);
        }
    }

    fn sum(&self) -> Option<Vec<i128>> {
        let view = ledger_batch::batch(self.node.store(), self.task.batch()).unwrap();
        reveal::round_sum(self.node.store(), &self.task.task, &view).unwrap()
    }

    fn withheld(&self) -> Vec<PublicKey> {
        withheld(self.node.store(), &self.task).unwrap()
    }

    fn identity(&self, seat: usize) -> PublicKey {
        self.task.task.committee[seat].identity
    }

    /// What the node returns to a stranger that asks for the share of a seat.
    fn served(&mut self, seat: usize) -> Vec<u8> {
        let hash = ContentHash::of(&bytes(seat)).to_vec();
        let body = Some(rpc_request::Body::FetchShare(wire::FetchShare { hash }));
        let (peer, data) = (PublicKey::new([7; 32]), wire::RpcRequest { body }.encode_to_vec());
        let input = Input::Request {
            peer,
            inbound: 1,
            data,
        };
        let outputs = self.node.driver.step([(self.node.now, input)]).unwrap();
        let response = outputs.iter().find_map(|output| match output {
            Output::Respond { data, .. } => rpc::response(data).ok(),
            _ => None,
        });
        let Some(rpc_response::Body::Share(response)) = response else {
            panic!("not a share: {response:?}")
        };
        response.share
    }

    fn fetch(&mut self, peers: Peers<'_>) -> Result<Reply, CommandError> {
        let campaign = self.campaign.0;
        let command = Box::new(Command::FetchShares { campaign });
        self.step(Input::Command { id: 1, command }, peers);
        self.wait(PATIENCE_MS / 1_000, peers);
        let reply = self.outputs.drain(..).find_map(|output| match output {
            Output::Reply { result, .. } => Some(result),
            _ => None,
        });
        reply.unwrap()
    }
}

fn position(campaign: RecordId, window: u64) -> TaskPosition {
    TaskPosition {
        campaign,
        window,
        opens_at_ms: 1_000,
        ..TaskPosition::default()
    }
}

#[test]
fn a_company_fetches_each_share_once_and_then_serves_it() {
    let mut round = Round::enrolled(BLOBS, in_blob);
    assert_eq!((round.sum(), round.served(2)), (None, Vec::new()));
    assert_eq!(missing(round.node.store(), &round.task).unwrap().len(), 3);
    round.connect(&honest);
    // No time has passed.
    assert_eq!(round.asked, [(0, 0), (0, 1), (0, 2)]);
    assert_eq!((round.sum(), round.served(2)), (Some(SUM.to_vec()), bytes(2)));
    round.node = round.node.restart();
    round.connect(&honest);
    assert_eq!(round.asked.len(), 3);
}

#[test]
fn wrong_bytes_and_silence_pass_the_request_to_the_next_aggregator() {
    let mut round = Round::enrolled(BLOBS, in_blob);
    round.connect(&|peer, seat| match peer {
        0 => Some(bytes((seat + 1) % 3)),
        1 => None,
        _ => Some(bytes(seat)),
    });
    assert_eq!(round.sum(), Some(SUM.to_vec()));
    assert!(round.withheld().is_empty());
}

#[test]
fn a_withheld_share_is_named_after_the_round_is_due_and_not_requested_after_its_repetition() {
    let mut round = Round::enrolled(BLOBS, in_blob);
    round.connect(&withholding);
    round.node.now = round.task.task.due_at_ms() - 6_000;
    round.wait(5, &withholding);
    assert!(round.withheld().is_empty() && is_awaited(round.node.store(), &round.task).unwrap());
    round.wait(10, &withholding);
    let named = round.outputs.iter().filter_map(|output| match output {
        Output::Event(Event::Misbehaviour { identity, .. }) => Some(*identity),
        _ => None,
    });
    assert_eq!(named.collect::<Vec<_>>(), [round.identity(1)]);
    assert!(!is_awaited(round.node.store(), &round.task).unwrap());

    let (mut store, (id, campaign)) = (round.node.store().clone(), &round.campaign);
    let repeated = campaign.task(&position(*id, 1));
    round.author.say(&mut store, Kind::Task, repeated.encode());
    round.node.start_from(store);
    round.asked.clear();
    round.connect(&honest);
    round.wait(3, &honest);
    assert_eq!(
        (round.withheld(), round.asked.len()),
        (vec![round.identity(1)], 0)
    );
}

#[test]
fn a_share_that_arrives_before_the_round_is_repeated_was_only_late() {
    let mut round = Round::enrolled(BLOBS, in_blob);
    round.node.now = round.task.task.due_at_ms();
    round.connect(&withholding);
    round.wait(10, &withholding);
    assert_eq!(round.withheld(), [round.identity(1)]);
    round.wait(11, &honest);
    assert_eq!((round.withheld(), round.sum()), (Vec::new(), Some(SUM.to_vec())));
}

#[test]
fn a_node_that_was_offline_names_nobody() {
    let mut round = Round::enrolled(BLOBS, in_blob);
    round.node.now = round.task.task.due_at_ms();
    round.wait(60, &honest);
    // Its connections look open, but nothing passes.
    round.connect(&|_, _| None);
    round.wait(120, &|_, _| None);
    assert!(round.withheld().is_empty() && is_awaited(round.node.store(), &round.task).unwrap());
    round.wait(11, &honest);
    assert_eq!((round.withheld(), round.sum()), (Vec::new(), Some(SUM.to_vec())));
}

#[test]
fn a_bystander_fetches_shares_only_for_its_user_and_reports_whose_are_missing() {
    let mut round = Round::new(BLOBS, in_blob);
    round.node.now = round.task.task.due_at_ms();
    round.connect(&honest);
    assert!(round.asked.is_empty());
    let error = round.fetch(&withholding).unwrap_err();
    let expected = format!("1 share of aggregator '{}';", round.identity(1).short());
    assert!(error.message.contains(&expected), "{}", error.message);
    assert!(round.withheld().is_empty());
    assert_eq!(round.fetch(&honest), Ok(Reply::Recorded(Vec::new())));
    assert_eq!(round.sum(), Some(SUM.to_vec()));
}

#[test]
fn a_node_that_holds_the_result_fetches_its_shares_unless_it_is_only_lent() {
    for (is_lent, sum) in [(false, Some(SUM.to_vec())), (true, None)] {
        let mut round = Round::new(BLOBS, in_blob);
        let result = Release {
            parent: Some(round.node.release),
            trained: Some(round.task.id),
            ..Release::example().with_name("result", "2.0.0")
        };
        let mut store = round.node.store().clone();
        let id = round.author.say(&mut store, Kind::Release, result.encode());
        round.node.start_from(store);
        let key = |prefix: &[u8]| [prefix, id.as_bytes()].concat();
        if is_lent {
            round.restart_with(Column::Meta, key(b"lent/"), Vec::new());
        }
        round.restart_with(Column::Downloads, key(b"c"), Vec::new());
        round.connect(&honest);
        assert_eq!(round.sum(), sum);
    }
}

#[test]
fn a_corrupt_blob_is_set_aside_and_fetched_again() {
    let mut round = Round::enrolled(BLOBS, in_blob);
    round.connect(&honest);
    let key = [b"s".as_slice(), ContentHash::of(&bytes(1)).as_bytes()].concat();
    round.restart_with(Column::Downloads, key, bytes(2));
    let notes = recovery::unreadable(round.node.store()).unwrap();
    assert_eq!(
        notes[0].meaning,
        "the aggregate share will be fetched from other nodes again"
    );
    assert_eq!((round.sum(), round.served(1)), (None, Vec::new()));
    round.connect(&honest);
    assert_eq!(round.sum(), Some(SUM.to_vec()));
}

#[test]
fn a_share_of_the_wrong_form_or_length_gives_no_sum_and_is_not_requested() {
    let inline = |seat| Share::Inline(bytes(seat));
    let too_long = Share::Blob(ShareBlob {
        hash: ContentHash::of(&bytes(1)),
        size: SHARE_BLOB_BYTES_MAX,
    });
    for (version, odd) in [(BLOBS, inline(1)), (BLOBS, too_long), (INLINE, in_blob(1))] {
        let mut round = Round::enrolled(version, |seat| match seat {
            1 => odd.clone(),
            _ if version == BLOBS => in_blob(seat),
            _ => inline(seat),
        });
        round.connect(&honest);
        let view = ledger_batch::batch(round.node.store(), round.task.batch()).unwrap();
        assert_eq!((view.phase, round.sum()), (Phase::Released, None));
        assert!(!reveal::is_summable(&round.task.task, &view));
        assert!(round.asked.iter().all(|(_, seat)| *seat != 1));
        assert!(!is_awaited(round.node.store(), &round.task).unwrap());
    }
    assert_eq!(Round::new(INLINE, inline).sum(), Some(SUM.to_vec()));
}

#[test]
fn the_largest_round_fits_the_limits_of_shares_and_uploads() {
    let form = Form::Gradient {
        length: gradient::LENGTH_MAX,
        norm_max: gradient::NORM_MAX,
        steps: gradient::steps_for(gradient::LENGTH_MAX),
    };
    let vdaf = Shape { form, aggregators: 5 }.vdaf().unwrap();
    assert_eq!(vdaf.aggregate_share_bytes(), SHARE_BLOB_BYTES_MAX);
    let sealed = vdaf.input_share_bytes(0) + seal::OVERHEAD_BYTES;
    assert!(
        (30 * 10_000 * FIELD_BYTES..=LEADER_SEALED_BYTES_MAX).contains(&sealed),
        "{sealed}"
    );
    // The metadata, the signature and the framing take less than 512 bytes.
    assert!(vdaf.report_bytes_max() - sealed + 512 <= UPLOAD_BYTES_MAX - LEADER_SEALED_BYTES_MAX);
}
