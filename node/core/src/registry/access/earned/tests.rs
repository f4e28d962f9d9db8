//! The publisher's automatic decisions, on a ledger in memory.

use fieldmark_fl::schema::Schema;
use fieldmark_ledger::payload::Withdrawal;
use fieldmark_ledger::store::MemoryStore;
use fieldmark_protocol::access::{Body, Content, Decision, Outcome, Statement, Subject};
use fieldmark_protocol::aggregation::Transcript;
use fieldmark_protocol::endorsement::Endorsement;
use fieldmark_protocol::release::Release;
use fieldmark_protocol::task::{Eligibility, Recurrence};
use fieldmark_protocol::{Kind, PublicKey, RecordId, ReportId, merkle, text, wire};

use super::challenges::operator_role;
use super::*;
use crate::aggregation::params::schema_params;
use crate::views::simulated::{Signer, conclude};

const PERIOD_MS: u64 = 10_000;
/// Window 0 of every task.
const OPENS_MS: u64 = 100_000;
const CLOSES_MS: u64 = 105_000;
const OPENING: [u8; 16] = [8; 16];

/// A vendor with the model `net`, another operator, a committee, and the case of one customer.
struct Market {
    store: MemoryStore,
    vendor: Signer,
    operator: Signer,
    committee: Vec<Signer>,
    release: RecordId,
    case: Case,
}

fn customer() -> PublicKey {
    Signer::identity(7).author
}

fn until(until_ms: u64) -> Verdict {
    Verdict::Grant { until_ms }
}

#[track_caller]
fn denied(verdict: Verdict, phrase: &str) {
    assert!(
        matches!(&verdict, Verdict::Deny(why) if why.contains(phrase)),
        "{verdict:?}"
    );
}

impl Market {
    fn new(access: Access) -> Self {
        let (mut store, vendor) = (MemoryStore::new(), Signer::identity(1));
        let subject = Subject {
            owner: vendor.author,
            model: "net".into(),
            customer: customer(),
        };
        let mut market = Self {
            committee: [3, 4].map(|seed| Signer::aggregator(seed, &mut store)).into(),
            case: Case::load(&store, &subject).unwrap(),
            store,
            vendor,
            operator: Signer::identity(2),
            release: RecordId::new([0; 32]),
        };
        market.release = market.publish("net", "1.0.0", access);
        market
    }

    /// A market whose customer has had its first grant.
    fn granted() -> Self {
        let mut market = Self::new(Access::Feedback);
        market.decide(Outcome::Grant { until_ms: 1 }, Basis::FirstFeedback);
        market
    }

    fn publish(&mut self, name: &str, version: &str, access: Access) -> RecordId {
        let release = Release::example()
            .with_name(name, version)
            .with_access(access, Vec::new());
        self.vendor.say(&mut self.store, release.kind(), release.encode())
    }

    fn withdraw(&mut self, release: RecordId) {
        let reason = "old".to_owned();
        self.vendor.say(
            &mut self.store,
            Kind::Withdrawal,
            Withdrawal { release, reason }.encode(),
        );
    }

    fn decide(&mut self, outcome: Outcome, basis: Basis) {
        self.vendor.clock += 1;
        let content = Content {
            subject: self.case.subject.clone(),
            sequence: self.vendor.clock,
            created_at_ms: self.vendor.clock,
            node_key: self.vendor.author,
            body: Body::Decision(Decision {
                outcome,
                basis,
                answers: 0,
                reason: String::new(),
            }),
        };
        self.case
            .merge(Statement::sign(&self.vendor.key, &content).unwrap());
    }

    /// A challenge for the customer and one other contributor.
    fn challenge(&self) -> Task {
        let task = Task::example()
            .with_committee(self.committee.iter().map(Signer::seat))
            .with_statistics(&[self.release], &["field"], 10)
            .with_window(OPENS_MS, CLOSES_MS);
        Task {
            eligibility: Eligibility::List([customer(), self.operator.author].into()),
            ..task
        }
    }

    /// A window of a series of ten.
    fn window(&self, window: u64) -> Task {
        let shift = window * PERIOD_MS;
        Task {
            window,
            recurrence: Some(Recurrence {
                period_ms: PERIOD_MS,
                windows: 10,
                rate_ppm: 1,
                label_delay_ms: 1_000,
                follows_releases: false,
                early_window: 0,
            }),
            ..self.challenge().with_window(OPENS_MS + shift, CLOSES_MS + shift)
        }
    }

    fn by_vendor(&mut self, task: &Task) -> RecordId {
        self.vendor.say(&mut self.store, Kind::Task, task.encode())
    }

    fn by_operator(&mut self, task: &Task) -> RecordId {
        self.operator.say(&mut self.store, Kind::Task, task.encode())
    }

    fn agree(&mut self, model: &str, expires_at_ms: u64, revoked: bool) {
        let endorsement = Endorsement {
            subject: self.operator.author,
            role: operator_role(model),
            expires_at_ms,
            revoked,
        };
        self.vendor
            .say(&mut self.store, Kind::Endorsement, endorsement.encode());
    }

    /// The reports of a batch, of which the first is the contributor's, and its proof.
    fn receipt(&self, task: RecordId, contributor: &PublicKey) -> ([ReportId; 2], ReportProof) {
        let batch = tasks::task(&self.store, &task).unwrap().unwrap().batch();
        let ids = [
            participation::report_id(contributor, &OPENING),
            ReportId::new([255; 16]),
        ];
        let path = merkle::proof(&ids, 0).unwrap();
        let proof = ReportProof {
            receipt: Receipt::sign(&self.committee[0].key, batch, ids[0], OPENS_MS).to_wire(),
            inclusion: wire::Inclusion {
                index: 0,
                count: 2,
                path: path.iter().map(|hash| hash.to_vec()).collect(),
            },
            opening: OPENING,
        };
        (ids, proof)
    }

    /// The committee releases a batch with the contributor's report.
    fn release(&mut self, task: RecordId, contributor: &PublicKey) -> ReportProof {
        let view = tasks::task(&self.store, &task).unwrap().unwrap();
        let (ids, proof) = self.receipt(task, contributor);
        let transcript = Transcript {
            batch: view.batch(),
            count: 2,
            report_root: merkle::root(&ids),
            group_seed: None,
            rejections: Vec::new(),
        };
        let sum = vec![0; Schema::new(&schema_params(&view.task)).unwrap().len()];
        conclude(&mut self.store, &mut self.committee, &transcript, &sum);
        proof
    }

    /// The customer's proof for a window of the vendor's series.
    fn report(&mut self, window: u64) -> ReportProof {
        let task = self.by_vendor(&self.window(window));
        self.release(task, &customer())
    }

    fn first(&self, now_ms: u64) -> Verdict {
        verdict(&self.store, now_ms, &self.case, None).unwrap()
    }

    fn renew(&self, now_ms: u64, proof: &ReportProof) -> Verdict {
        verdict(
            &self.store,
            now_ms,
            &self.case,
            Some(&Claim::Report(proof.clone())),
        )
        .unwrap()
    }

    fn contribute(&self, now_ms: u64, task: RecordId) -> Verdict {
        verdict(&self.store, now_ms, &self.case, Some(&Claim::Challenge(task))).unwrap()
    }
}

#[test]
fn a_first_grant_lasts_one_period_beyond_the_first_window_that_can_renew_it() {
    let mut market = Market::new(Access::Feedback);
    assert_eq!(market.first(5), until(5 + FIRST_GRANT_MS));
    market.by_operator(&market.window(0));
    assert_eq!(
        market.first(5),
        until(5 + FIRST_GRANT_MS),
        "another operator's series"
    );
    market.by_vendor(&market.window(0));
    assert_eq!(market.first(5), until(115_000));
    assert_eq!(market.first(98_999), until(115_000));
    assert_eq!(market.first(99_000), until(125_000), "within the label delay");
    assert_eq!(market.first(188_999), until(205_000), "the last window");
    assert_eq!(market.first(189_000), until(189_000 + FIRST_GRANT_MS));
}

#[test]
fn a_first_grant_is_given_once_and_never_after_a_manual_decision() {
    let expired = Outcome::Grant { until_ms: 1 };
    let task = RecordId::new([1; 32]);
    for (outcome, basis, verdict) in [
        (expired, Basis::FirstFeedback, Verdict::Manual),
        (expired, Basis::Manual, Verdict::Manual),
        (Outcome::Denial, Basis::Manual, Verdict::Manual),
        (Outcome::Revocation, Basis::Manual, Verdict::Manual),
        (expired, Basis::Challenge { task }, until(5 + FIRST_GRANT_MS)),
    ] {
        let mut market = Market::new(Access::Feedback);
        market.decide(outcome, basis);
        assert_eq!(market.first(5), verdict, "after {outcome:?} on {basis:?}");
    }
}

#[test]
fn feedback_does_not_pay_while_any_version_needs_a_request() {
    assert_eq!(Market::new(Access::Request).first(5), Verdict::Manual);
    let mut market = Market::new(Access::Feedback);
    let paid = market.publish("net", "2.0.0", Access::Request);
    assert_eq!(market.first(5), Verdict::Manual);
    market.decide(Outcome::Grant { until_ms: 1 }, Basis::Manual);
    let proof = market.report(0);
    denied(market.renew(CLOSES_MS, &proof), "with feedback access");
    market.withdraw(paid);
    assert_eq!(market.renew(CLOSES_MS, &proof), until(125_000));
}

#[test]
fn a_grant_that_anyone_can_get_does_not_cover_a_version_that_needs_a_request() {
    use crate::registry::access::Standing::{LicenseNotAccepted, NotRequested};
    let mut market = Market::new(Access::Feedback);
    let license = fieldmark_protocol::id::ContentHash::new([0; 32]);
    let standings = |market: &Market| {
        [Access::Feedback, Access::Request]
            .map(|access| market.case.standing(&market.store, 5, access, &license).unwrap())
    };
    let granted = LicenseNotAccepted { until_ms: 9 };
    market.decide(Outcome::Grant { until_ms: 9 }, Basis::FirstFeedback);
    assert_eq!(standings(&market), [granted, NotRequested]);
    let open = Task {
        eligibility: Eligibility::Open,
        ..market.challenge()
    };
    let (open, listed) = (market.by_vendor(&open), market.by_vendor(&market.challenge()));
    for (basis, expected) in [
        (Basis::Challenge { task: open }, NotRequested),
        (Basis::Challenge { task: listed }, granted),
        (Basis::Challenge { task: market.release }, NotRequested),
        (Basis::Manual, granted),
    ] {
        market.decide(Outcome::Grant { until_ms: 9 }, basis);
        assert_eq!(standings(&market), [granted, expected], "{basis:?}");
    }
}

#[test]
fn a_report_renews_once_and_only_while_it_is_recent() {
    let mut market = Market::granted();
    let proofs = [0, 1, 2].map(|window| market.report(window));
    assert_eq!(market.renew(124_999, &proofs[0]), until(125_000));
    denied(market.renew(125_000, &proofs[0]), "too old");
    assert_eq!(market.renew(CLOSES_MS, &proofs[1]), until(135_000));
    let batch = BatchId::from_wire(&proofs[1].receipt.task, 1).unwrap();
    market.decide(Outcome::Grant { until_ms: 135_000 }, Basis::Renewal { batch });
    // A used report does not undo a shorter manual grant either.
    market.decide(Outcome::Grant { until_ms: 110_000 }, Basis::Manual);
    denied(market.renew(CLOSES_MS, &proofs[0]), "already renewed");
    denied(market.renew(CLOSES_MS, &proofs[1]), "already renewed");
    assert_eq!(market.renew(CLOSES_MS, &proofs[2]), until(145_000));
}

#[test]
fn only_a_counted_report_of_the_customer_renews() {
    let mut market = Market::granted();
    let task = market.by_vendor(&market.window(0));
    let (_, early) = market.receipt(task, &customer());
    assert_eq!(market.renew(CLOSES_MS, &early), Verdict::Later);
    let foreign = market.release(task, &PublicKey::new([9; 32]));
    denied(market.renew(CLOSES_MS, &foreign), "another identity");
    denied(market.renew(CLOSES_MS, &early), "not part of a released result");

    let proof = market.report(1);
    let changed = |change: fn(&mut ReportProof)| {
        let mut changed = proof.clone();
        change(&mut changed);
        market.renew(CLOSES_MS, &changed)
    };
    assert_eq!(changed(|_| ()), until(135_000));
    denied(
        changed(|proof| proof.receipt.signature[0] ^= 1),
        "receipt is invalid",
    );
    denied(changed(|proof| proof.receipt.window += 1), "not for the vendor's");
    denied(changed(|proof| proof.opening[0] ^= 1), "another identity");
    denied(changed(|proof| proof.inclusion.path.clear()), "not part of");
    denied(changed(|proof| proof.inclusion.count = u64::MAX), "not part of");
    assert_eq!(changed(|proof| proof.receipt.task[0] ^= 1), Verdict::Later);
}

#[test]
fn a_report_that_was_left_out_renews_for_an_eligible_customer() {
    let mut market = Market::granted();
    let others = [market.vendor.author, market.operator.author];
    let unlisted = Task {
        eligibility: Eligibility::List(others.into()),
        ..market.window(1)
    };
    let [listed, unlisted] = [market.window(0), unlisted].map(|task| {
        let task = market.by_vendor(&task);
        let (_, mut proof) = market.receipt(task, &customer());
        proof.inclusion = wire::Inclusion::default();
        assert_eq!(market.renew(CLOSES_MS, &proof), Verdict::Later);
        market.release(task, &PublicKey::new([9; 32]));
        market.renew(CLOSES_MS, &proof)
    });
    assert_eq!(listed, until(125_000));
    denied(unlisted, "not part of a released result");
}

#[test]
fn only_the_publishers_series_of_the_same_model_renews() {
    let mut market = Market::granted();
    let mut other_model = market.window(0);
    other_model.statistics.releases = vec![market.publish("other", "1.0.0", Access::Feedback)];
    for task in [
        market.by_operator(&market.window(0)),
        market.by_vendor(&market.challenge()),
        market.by_vendor(&other_model),
    ] {
        let proof = market.release(task, &customer());
        denied(market.renew(OPENS_MS, &proof), "not for the vendor's");
    }
    let mut stranger = Market::new(Access::Feedback);
    let proof = stranger.report(0);
    denied(stranger.renew(OPENS_MS, &proof), "earlier grant");
}

#[test]
fn another_operator_needs_an_agreement_for_this_model_and_the_whole_window() {
    let mut market = Market::new(Access::Request);
    let task = market.by_operator(&market.challenge());
    denied(
        market.contribute(OPENS_MS, task),
        "has not agreed to this operator",
    );
    for (model, expires_at_ms, revoked, agrees) in [
        ("other", 0, false, false),
        ("net", CLOSES_MS - 1, false, false),
        ("net", CLOSES_MS, false, true),
        ("net", 0, true, false),
    ] {
        market.agree(model, expires_at_ms, revoked);
        assert_eq!(
            market.contribute(OPENS_MS, task) == until(CLOSES_MS),
            agrees,
            "{model} {expires_at_ms}"
        );
    }
}

#[test]
fn a_challenge_grants_access_to_eligible_contributors_while_it_is_open() {
    let mut market = Market::new(Access::Request);
    let task = market.by_vendor(&market.challenge());
    assert_eq!(market.contribute(CLOSES_MS - 1, task), until(CLOSES_MS));
    denied(market.contribute(CLOSES_MS, task), "closed");
    market.release(task, &customer());
    denied(market.contribute(OPENS_MS, task), "closed");

    let others = [market.vendor.author, market.operator.author];
    let mut with = |eligibility| {
        let task = market.by_vendor(&Task {
            eligibility,
            ..market.challenge()
        });
        market.contribute(OPENS_MS, task)
    };
    denied(with(Eligibility::List(others.into())), "not eligible");
    denied(with(Eligibility::Open), "open to everyone");
    assert_eq!(with(Eligibility::EndorsedBy(others.into())), Verdict::Later);

    let series = market.by_vendor(&market.window(0));
    denied(market.contribute(OPENS_MS, series), "series grants no access");
    let mut other_model = market.challenge();
    other_model.statistics.releases = vec![market.publish("other", "1.0.0", Access::Request)];
    let other_model = market.by_vendor(&other_model);
    denied(market.contribute(OPENS_MS, other_model), "names no available");
    let task = market.by_vendor(&market.challenge());
    market.withdraw(market.release);
    denied(market.contribute(OPENS_MS, task), "names no available");
}

#[test]
fn every_model_has_a_valid_role_of_its_own() {
    let long = "n".repeat(63);
    let roles = ["net", &format!("{long}a"), &format!("{long}b")].map(operator_role);
    assert!(roles.iter().all(|role| text::name("role", role).is_ok()));
    assert!(roles[0] == "operator.net" && roles[1] != roles[2]);
}
