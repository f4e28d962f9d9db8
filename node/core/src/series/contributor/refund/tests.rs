//! Tests of refunds: what a company sees of its charge while a committee aborts, lies or stays silent.

use fieldmark_fl::budget::ChargeState::{ChargedAgain, Committed, Refunded, Reserved};
use fieldmark_fl::privacy::{Delta, Epsilon, Relation, Rho};
use fieldmark_fl::seal;
use fieldmark_ledger::store::MemoryStore;
use fieldmark_protocol::address::Roles;
use fieldmark_protocol::aggregation::{
    AbortReason, AggregateShare, Share, ShareCommitment, Transcript, commitment,
};
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::machine::{Column, Store, Topic};
use fieldmark_protocol::report::{Edition, Metadata, Report};
use fieldmark_protocol::task::{Aggregator, Task};
use fieldmark_protocol::trust::TrustPolicy;
use fieldmark_protocol::{Kind, Record, ReportId, SecretKey, wire};
use prost::Message;

use super::super::{OUTBOX, STATE, key};
use super::*;
use crate::driver::Driver;
use crate::io::{Command, CommandError, Input, Output, SeriesCommand};
use crate::kernel::context::{Keys, Policy};
use crate::kernel::rpc::RefusalCode;
use crate::testing::Signer;
use crate::{NodeCore, NodeOptions};

const SOURCE: &str = "ward";
/// After the committee's time is up.
const NOW: u64 = 10_000_000;

/// A company whose report a committee of three has, and everything that was signed so far.
struct Field {
    ledger: MemoryStore,
    batch: BatchId,
    identities: Vec<Signer>,
    seats: Vec<Signer>,
    operator: Signer,
    options: NodeOptions,
    company: Driver<MemoryStore>,
}

impl Field {
    /// The company trusts these seats.
    fn new(trusted: &[usize]) -> Self {
        let mut ledger = MemoryStore::new();
        let mut identities: Vec<Signer> = (3..6).map(Signer::identity).collect();
        let mut seats = Vec::new();
        for (seed, identity) in (13..).zip(&mut identities) {
            let node = Signer::node(seed, identity);
            identity.certify(&mut ledger, &node);
            seats.push(node);
        }
        let committee = |(at, node): (u8, &Signer)| Aggregator {
            identity: node.author,
            node_key: node.key.public(),
            hpke_key: PublicKey::new([at; 32]),
        };
        let task = Task::example().with_committee((40..).zip(&seats).map(committee));
        let mut operator = Signer::identity(2);
        let id = operator.say(&mut ledger, Kind::Task, task.encode());
        let batch = BatchId { task: id, window: 0 };
        let aggregators = trusted.iter().map(|seat| identities[*seat].author).collect();
        let options = options(TrustPolicy {
            aggregators,
            ..TrustPolicy::default()
        });
        let company = Driver::new(NodeCore::new(options.clone()), reported(&ledger, batch, &options));
        let mut field = Self {
            ledger,
            batch,
            identities,
            seats,
            operator,
            options,
            company,
        };
        field.step(Input::Start);
        field
    }

    fn step(&mut self, input: Input) -> Vec<Output> {
        self.company.step([(NOW, input)]).unwrap()
    }

    /// The company starts again from its disk.
    fn restart(&mut self) {
        self.put(&Batch::new());
    }

    /// The company hears of a record.
    fn hears(&mut self, id: RecordId) {
        let record: Record = fieldmark_ledger::log::record(&self.ledger, &id).unwrap().unwrap();
        let topic = Topic::of(record.header().kind);
        let body = Some(wire::announcement::Body::Record(record.to_wire()));
        let gossip = Input::Gossip {
            message: *id.as_bytes(),
            topic,
            from: PublicKey::new([9; 32]),
            data: wire::Announcement { body }.encode_to_vec(),
        };
        self.step(gossip);
    }

    fn abort(&mut self, seat: usize) {
        let abort = Abort {
            batch: self.batch,
            reason: AbortReason::Overdue,
            detail: "a commitment was missing".into(),
        };
        let id = self.seats[seat].say(&mut self.ledger, Kind::Abort, abort.encode());
        self.hears(id);
    }

    /// All agree and promise their shares.
    fn commit(&mut self) {
        let transcript = Transcript {
            batch: self.batch,
            count: 5,
            report_root: ContentHash::of(b"root"),
            group_seed: None,
            rejections: vec![],
        };
        for seat in 0..3 {
            let id = self.seats[seat].say(&mut self.ledger, Kind::Transcript, transcript.encode());
            self.hears(id);
        }
        for seat in 0..3 {
            let share = self.share(seat);
            let promise = ShareCommitment {
                batch: self.batch,
                transcript: transcript.digest(),
                commitment: commitment(self.batch, &share.share, &share.nonce),
            };
            let id = self.seats[seat].say(&mut self.ledger, Kind::ShareCommitment, promise.encode());
            self.hears(id);
        }
    }

    fn share(&self, seat: usize) -> AggregateShare {
        AggregateShare {
            batch: self.batch,
            share: Share::Inline(vec![u8::try_from(seat).unwrap(); 32]),
            nonce: [7; 32],
        }
    }

    fn publish(&mut self, seat: usize) {
        let share = self.share(seat).encode();
        let id = self.seats[seat].say(&mut self.ledger, Kind::AggregateShare, share);
        self.hears(id);
    }

    /// For a minute, these seats are connected and deny that the report was counted.
    fn deny(&mut self, seats: &[usize]) {
        let peers = seats.iter().map(|seat| self.seats[*seat].key.public());
        let mut inputs = Vec::from_iter(peers.map(|peer| Input::Connected { peer }));
        let body = Some(wire::rpc_response::Body::Refusal(wire::Refusal {
            code: RefusalCode::Rejected.number(),
            detail: String::new(),
        }));
        let denial = wire::RpcResponse { body }.encode_to_vec();
        for second in 0..60 {
            inputs.push(Input::Timer);
            while let Some(input) = inputs.pop() {
                for output in self.company.step([(NOW + second * 1_000, input)]).unwrap() {
                    if let Output::Send { request, data, .. } = output
                        && let Ok(wire::rpc_request::Body::Inclusion(query)) =
                            crate::kernel::rpc::request(&data)
                        && !query.report_id.is_empty()
                    {
                        let result = Ok(denial.clone());
                        inputs.push(Input::Response { request, result });
                    }
                }
            }
        }
    }

    fn trust(&mut self, seats: &[usize]) {
        let aggregators = seats.iter().map(|seat| self.identities[*seat].author).collect();
        self.options.policy.trust = TrustPolicy {
            aggregators,
            ..TrustPolicy::default()
        };
        let command = Box::new(Command::Trust(self.options.policy.trust.clone()));
        self.step(Input::Command { id: 1, command });
    }

    /// The trusted aggregators turn out to come from a default committee, which may have further members.
    fn owe_trust_to_defaults(&mut self, others: &[PublicKey]) {
        let trust = &mut self.options.policy.trust;
        trust.aggregators.extend(others);
        trust.regroup(trust.aggregators.clone());
        self.restart();
    }

    /// Asks for the charge; what the node answers when it does not give it.
    fn refund(&mut self, one_that_aborted_is_honest: bool) -> Result<(), CommandError> {
        let command = Box::new(Command::Series(SeriesCommand::Refund {
            task: self.batch.task,
            one_that_aborted_is_honest,
        }));
        let outputs = self.step(Input::Command { id: 2, command });
        let answer = outputs.into_iter().find_map(|output| match output {
            Output::Reply { id: 2, result } => Some(result),
            _ => None,
        });
        answer.unwrap().map(|reply| assert_eq!(reply, Reply::Refunded))
    }

    fn filter(&self) -> Filter {
        budgets::filter(self.company.store(), SOURCE).unwrap().unwrap()
    }

    fn charge(&self) -> ChargeState {
        self.filter().charge(&charge_id(self.batch)).unwrap().state
    }

    fn contribution(&self) -> Contribution {
        kept(self.company.store(), self.batch).unwrap().unwrap()
    }

    /// Spends all that is left on something else.
    fn spend_the_rest(&mut self) {
        let mut filter = self.filter();
        filter.reserve([1; 32], filter.remaining()).unwrap();
        let mut writes = Batch::new();
        budgets::put_filter(&mut writes, SOURCE, &filter);
        self.put(&writes);
    }

    /// Changes the disk of the company, which starts again from it.
    fn put(&mut self, writes: &Batch) {
        let mut store = self.company.store().clone();
        store.commit(writes).unwrap();
        self.company = Driver::new(NodeCore::new(self.options.clone()), store);
        self.step(Input::Start);
    }
}

fn options(trust: TrustPolicy) -> NodeOptions {
    let (hpke, hpke_public) = seal::keypair(&[1; 32]);
    let keys = Keys {
        identity: SecretKey::from_seed(&[101; 32]),
        node: SecretKey::from_seed(&[102; 32]),
        hpke,
        hpke_public,
    };
    let policy = Policy {
        trust,
        ..Policy::default()
    };
    NodeOptions {
        keys,
        name: "acme".into(),
        roles: Roles(Roles::CONTRIBUTOR),
        policy,
        seed: [5; 32],
    }
}

/// The disk of a company that was charged, and whose leader has the report.
fn reported(ledger: &MemoryStore, batch: BatchId, options: &NodeOptions) -> MemoryStore {
    let (epsilon, delta) = (Epsilon::new(4.0).unwrap(), Delta::new(1e-6).unwrap());
    let mut filter = Filter::new(Relation::AddOrRemoveOneRecord, epsilon, delta).unwrap();
    let half = Rho::from_units(filter.limit().units() / 2);
    filter.reserve(charge_id(batch), half).unwrap();
    let contribution = Contribution {
        label_map: Default::default(),
        admission: None,
        split: None,
        covered: None,
        charged_data: None,
        time_charge: None,
        is_per_person: false,
        is_sampled: false,
        mode: Default::default(),
        isolation: None,
        counts: None,
        cause: None,
        task: batch.task,
        window: batch.window,
        dataset: SOURCE.into(),
        source: SOURCE.into(),
        version: String::new(),
        epsilon_max: None,
        campaign: None,
        edition: Edition::FIRST,
        is_left_out: false,
        state: State::Uploaded { received_at_ms: 1 },
        schedule: super::super::Schedule::default(),
        detail: String::new(),
        obstacle: String::new(),
        remedy: None,
        trusted: options.policy.trust.aggregators.clone(),
    };
    let metadata = Metadata {
        batch,
        report_id: ReportId::new([8; 16]),
        contributor: options.keys.identity.public(),
        node_key: options.keys.node.public(),
        edition: Edition::FIRST,
    };
    let report = Report::sign(&options.keys.node, metadata, Vec::new(), Vec::new());
    let mut writes = Batch::new();
    budgets::put_filter(&mut writes, SOURCE, &filter);
    let json = serde_json::to_vec(&contribution).unwrap();
    writes.put(Column::Contributions, key(batch, STATE), json);
    writes.put(Column::Contributions, key(batch, OUTBOX), report.encode());
    let mut store = ledger.clone();
    store.commit(&writes).unwrap();
    store
}

#[test]
fn a_charge_returns_once_everybody_who_is_trusted_has_aborted() {
    let mut field = Field::new(&[0, 2]);
    for (seat, silent) in [(1, None), (0, Some("seat 2"))] {
        field.abort(seat);
        assert_eq!(field.charge(), Reserved);
        let detail = field.contribution().detail;
        assert_eq!(
            silent.is_some(),
            detail.contains("but not yet by seat 2"),
            "{detail}"
        );
    }
    field.restart();
    assert_eq!(field.charge(), Reserved);
    field.abort(2);
    assert_eq!(
        (field.charge(), field.contribution().state),
        (Refunded, State::Refunded)
    );
    assert_eq!(field.contribution().detail, "a commitment was missing");
    assert_eq!(field.filter().spent(), Rho::ZERO);
}

#[test]
fn who_aborts_towards_a_company_and_publishes_with_the_others_hides_nothing() {
    let mut field = Field::new(&[0, 1, 2]);
    field.commit();
    field.abort(1);
    assert_eq!(field.charge(), Reserved);
    for seat in [0, 2, 1] {
        field.publish(seat);
        assert_eq!(field.charge(), Committed);
    }
    // The report is asked for as after every release.
    assert_eq!(field.contribution().state, State::Uploaded { received_at_ms: 1 });
}

#[test]
fn the_owner_has_a_charge_back_by_saying_what_that_rests_on() {
    let mut field = Field::new(&[0, 1]);
    let id = {
        let abort = Abort {
            batch: field.batch,
            reason: AbortReason::ByHand,
            detail: "a typo".into(),
        };
        field.operator.say(&mut field.ledger, Kind::Abort, abort.encode())
    };
    field.hears(id);
    field.abort(2);
    let refused = field.refund(true).unwrap_err();
    assert!(
        refused.code == "refused" && refused.message.contains("no aggregator that you trust"),
        "{refused}"
    );
    field.abort(0);
    let refused = field.refund(false).unwrap_err();
    assert!(
        refused.code == "refused" && refused.message.contains("aborted by seat 0"),
        "{refused}"
    );
    assert!(
        refused.remedy.as_deref() == Some(&Remedy::ConfirmAbort) && field.charge() == Reserved,
        "{refused}"
    );
    field.refund(true).unwrap();
    assert_eq!(
        (field.charge(), field.contribution().state),
        (Refunded, State::Refunded)
    );
    assert!(field.contribution().detail.contains("you confirmed"));
    assert_eq!(field.refund(true).unwrap_err().code, "conflict");
}

#[test]
fn nothing_is_given_back_once_a_share_is_public() {
    let mut field = Field::new(&[0, 1]);
    field.commit();
    field.abort(0);
    field.publish(2);
    let refused = field.refund(true).unwrap_err();
    assert!(
        refused.code == "conflict" && refused.message.contains("public"),
        "{refused}"
    );
    assert_eq!(field.charge(), Committed);
}

#[test]
fn a_refunded_charge_counts_again_when_everybody_publishes_after_all() {
    let mut field = Field::new(&[0, 1]);
    field.commit();
    [0, 1].into_iter().for_each(|seat| field.abort(seat));
    assert_eq!(field.charge(), Refunded);
    field.spend_the_rest();
    field.publish(2);
    field.publish(0);
    // Seat 1 keeps its word, without which the sum of the others is noise.
    assert_eq!(
        (field.charge(), field.contribution().state),
        (Refunded, State::Refunded)
    );
    field.restart();
    field.publish(1);
    assert_eq!(
        (field.charge(), field.contribution().state),
        (ChargedAgain, State::Outbox)
    );
    let filter = field.filter();
    assert!(filter.spent() > filter.limit());
    field.restart();
    assert_eq!(field.filter(), filter);
}

#[test]
fn a_report_that_every_seat_denies_is_refunded_for_good_with_or_without_a_receipt() {
    for state in [
        State::Uploaded { received_at_ms: 1 },
        State::Outbox,
        State::Refused,
    ] {
        for (seats, expected) in [(&[0, 1][..], Committed), (&[0, 1, 2][..], Refunded)] {
            let mut field = Field::new(&[0]);
            let mut own = field.contribution();
            own.state = state.clone();
            let mut writes = Batch::new();
            own.put(&mut writes);
            field.put(&writes);
            field.commit();
            (0..3).for_each(|seat| field.publish(seat));
            field.deny(seats);
            field.restart();
            assert_eq!(field.charge(), expected, "{state:?}");
            assert_eq!(field.contribution().is_left_out, expected == Refunded);
            assert!(!field.contribution().describe("field").contains("aborted"));
        }
    }
}

#[test]
fn a_comparison_that_is_charged_again_is_charged_in_full() {
    let mut field = Field::new(&[0]);
    let (mut own, mut writes, charged) = (field.contribution(), Batch::new(), field.filter().spent());
    own.covered = Some(Rho::from_units(7));
    own.put(&mut writes);
    field.put(&writes);
    field.commit();
    field.abort(0);
    assert_eq!(field.filter().spent(), Rho::ZERO);
    [2, 0, 1].into_iter().for_each(|seat| field.publish(seat));
    field.restart();
    assert_eq!(field.filter().spent().units(), charged.units() + 7);
    assert_eq!(field.contribution().covered, None);
}

#[test]
fn a_silent_aggregator_that_is_trusted_no_more_gives_nothing_back() {
    let mut field = Field::new(&[0, 1]);
    field.abort(0);
    field.trust(&[0]);
    assert_eq!(field.charge(), Reserved);
    // Nor does the word of somebody who is trusted no more.
    field.trust(&[1]);
    assert_eq!(field.refund(true).unwrap_err().code, "refused");
    field.abort(1);
    assert_eq!(field.charge(), Refunded);
}

#[test]
fn what_the_leader_refused_is_remembered_while_the_charge_waits() {
    let mut field = Field::new(&[0, 1, 2]);
    let reason = "the leader refused the report: late";
    let refused = Contribution {
        state: State::Refused,
        detail: reason.into(),
        ..field.contribution()
    };
    let mut writes = Batch::new();
    let json = serde_json::to_vec(&refused).unwrap();
    writes.put(Column::Contributions, key(field.batch, STATE), json);
    field.put(&writes);
    for (seat, silent) in [(0, "seat 1"), (1, "seat 2")] {
        field.abort(seat);
        let detail = field.contribution().detail;
        assert_eq!(before(&detail), reason);
        assert!(detail.contains(&format!("not yet by {silent}")), "{detail}");
        assert_eq!(detail.matches(SINCE).count(), 1, "{detail}");
    }
}

/// Version 0.4.0 sent such reports.
#[test]
fn a_default_aggregator_without_the_others_cannot_return_a_charge() {
    let mut field = Field::new(&[0]);
    field.owe_trust_to_defaults(&[PublicKey::new([77; 32])]);
    (0..3).for_each(|seat| field.abort(seat));
    assert_eq!(field.charge(), Reserved);
    assert!(field.refund(true).is_err());
}

#[test]
fn a_charge_returns_once_the_whole_default_committee_has_aborted_even_after_an_update() {
    for is_replaced in [false, true] {
        let mut field = Field::new(&[0, 1]);
        field.owe_trust_to_defaults(&[]);
        if is_replaced {
            field
                .options
                .policy
                .trust
                .aggregators
                .remove(&field.identities[1].author);
            field.restart();
        }
        field.abort(0);
        assert_eq!(field.charge(), Reserved);
        field.abort(1);
        assert_eq!(field.charge(), Refunded);
    }
}
