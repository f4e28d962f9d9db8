//! Every kind of series through every way of withdrawing a report, and through the migration.

use fieldmark_fl::budget::ChargeState;
use fieldmark_ledger::log;
use fieldmark_ledger::payload::NodeRevocation;
use fieldmark_ledger::payload::Withdrawal;
use fieldmark_ledger::store::MemoryStore;
use fieldmark_protocol::address::{NodeCertificate, Roles};
use fieldmark_protocol::campaign::TaskPosition;
use fieldmark_protocol::machine::{self as storage, Topic};
use fieldmark_protocol::membership::Standing;
use fieldmark_protocol::{Kind, Record, SecretKey, wire};
use prost::Message as _;
use serde_json::json;

use super::*;
use crate::driver::Driver;
use crate::kernel::company_policy::CompanyPolicy;
use crate::replication::membership;
use crate::series::feedback::TrafficChoice;
use crate::{NodeCore, compute};

mod approvals;
mod confirmation;
mod joins;
mod shared_budgets;
mod vendors;

const KINDS: [&str; 4] = ["single", "challenge", "feedback", "campaign"];
/// The states of a report, from before its window until just before its upload.
const STATES: [&str; 5] = ["none", "joined", "reserved", "charged", "outbox"];
/// When the first window of every kind is due.
const DUE_MS: u64 = 130_000;
/// Seeds of the identities.
const OPERATOR: u8 = 77;
const HELPER: u8 = 30;

#[derive(Debug, Clone, Copy, PartialEq)]
enum Change {
    Nothing,
    Leave,
    Stop,
    RemoveTrust,
    /// The trusted aggregator is one of two defaults, and the other is not in the committee.
    SplitDefaults,
    RevokeKey,
    Policy(&'static str),
    SpendBudget,
}

/// Each change, with part of the reason that the owner is given.
const CHANGES: [(Change, &str); 10] = [
    (Change::Nothing, ""),
    (Change::Leave, "has left"),
    (Change::Stop, "stopped by its operator"),
    (Change::RemoveTrust, "trust policy"),
    (Change::SplitDefaults, "this committee lacks 63636363"),
    (Change::RevokeKey, "was revoked"),
    (Change::Policy("min_contributors = 99"), "min_contributors"),
    (Change::Policy("closed_eligibility = true"), "closed_eligibility"),
    (Change::Policy("approval = 'required'"), "requires approval"),
    (Change::SpendBudget, "budget"),
];

/// A contributor to another identity's series.
struct Company {
    node: Node,
    series: RecordId,
    batch: BatchId,
    /// Results of jobs, not yet delivered.
    results: Vec<Input>,
    uploads: usize,
}

impl Company {
    /// A company that knows a series, and the command that joins it.
    fn invited(kind: &str) -> (Self, Command) {
        let company = Self::knowing(kind, |_| {});
        let join = company.join_of(kind).into();
        (company, join)
    }

    /// A company that knows a series. Unless that is a campaign, its terms have a change.
    fn knowing(kind: &str, change: impl Fn(&mut Task)) -> Self {
        let mut node = campaigns::tests::with_data();
        node.options.policy.keeping.inputs_max = 10;
        let (series, task) = announce(&mut node, kind, change);
        if kind == "single" {
            node.now = DUE_MS;
        }
        Self {
            node,
            series,
            batch: BatchId { task, window: 0 },
            results: Vec::new(),
            uploads: 0,
        }
    }

    /// The join of its series. The kind `dataset` is a feedback series that is joined with a dataset.
    fn join_of(&self, kind: &str) -> Join {
        let target = match kind {
            "single" => return Join::with_dataset(Target::Window(self.batch.task), "july"),
            "feedback" => return Join::with_traffic(self.batch.task, TrafficChoice::default()).open(),
            "dataset" => Target::Feedback(self.batch.task),
            "challenge" => Target::Following(self.series),
            _ => Target::Campaign(self.series),
        };
        Join::with_dataset(target, "july").limited(10.0).open()
    }

    /// The JSON of a preview of its join.
    fn preview(&self, kind: &str) -> serde_json::Value {
        json!({
            "challenge": self.series, "task": if kind == "campaign" { self.series } else { self.batch.task },
            "name": "", "dataset": "", "committee": [], "shows": [], "models": [],
            "leaves": { "numbers": 0, "bytes": 0, "parts": [] },
            "reveals": { "epsilon": 1, "delta": 0, "neighbouring": "", "odds_factor": 1, "right_guess_max": 1 },
        })
    }

    fn joining(kind: &str) -> Self {
        let (mut company, join) = Self::invited(kind);
        company.command(join);
        let rows = list(company.node.store()).unwrap();
        assert_eq!(
            (rows.len(), rows[0].series, rows[0].follows),
            (1, company.series, kind != "single")
        );
        company
    }

    fn handle(&mut self, input: Input) -> Option<Reply> {
        let mut reply = None;
        for output in self.node.driver.step([(self.node.now, input)]).unwrap() {
            match output {
                Output::Compute { job, work } => {
                    let result = match &*work {
                        Job::Model(ModelJob::Trial { .. }) => JobResult::Tried(Ok(2_000.into())),
                        Job::Model(_) => JobResult::Evaluated(Err("no records".into())),
                        pure => compute::run(pure).unwrap(),
                    };
                    self.results.push(Input::Done { job, result });
                }
                Output::Send { data, .. } => {
                    let body = wire::RpcRequest::decode(data.as_slice()).unwrap().body;
                    self.uploads += usize::from(matches!(body, Some(wire::rpc_request::Body::Upload(_))));
                }
                Output::Reply { result, .. } => reply = Some(result.unwrap()),
                _ => {}
            }
        }
        reply
    }

    fn command(&mut self, command: Command) -> Option<Reply> {
        let command = Box::new(command);
        self.handle(Input::Command { id: 1, command })
    }

    fn hear(&mut self, author: u8, kind: Kind, payload: Vec<u8>) -> Option<Reply> {
        let key = SecretKey::from_seed(&[author; 32]);
        let previous = log::last(self.node.store(), &key.public()).unwrap();
        let record = Record::sign(&key, key.public(), previous, kind, payload, self.node.now);
        let body = Some(wire::announcement::Body::Record(record.to_wire()));
        self.handle(Input::Gossip {
            message: *record.id().as_bytes(),
            topic: Topic::of(kind),
            from: committee()[0].node_key,
            data: wire::Announcement { body }.encode_to_vec(),
        })
    }

    /// A copy that has started from this disk after `writes`, and is connected to the leader.
    fn started_after(&self, writes: &Batch) -> Self {
        let mut store = self.node.store().clone();
        store.commit(writes).unwrap();
        let options = self.node.options.clone();
        let driver = Driver::new(NodeCore::new(options.clone()), store);
        let node = Node {
            driver,
            options,
            ..self.node
        };
        let mut copy = Self {
            node,
            results: Vec::new(),
            ..*self
        };
        copy.handle(Input::Start);
        let peer = committee()[0].node_key;
        copy.handle(Input::Connected { peer });
        copy
    }

    fn restarted(&self) -> Self {
        let copy = self.started_after(&Batch::new());
        let [before, after] = [self, &copy].map(|one| CONSENTS.all(one.node.store()).unwrap());
        assert_eq!(before, after, "a restart changes no consent");
        copy
    }

    /// Delivers one result, or lets time pass.
    fn step(&mut self) {
        let input = self.results.pop().unwrap_or_else(|| {
            self.node.now = DUE_MS.max(self.node.now + 1_000);
            Input::Timer
        });
        self.handle(input);
    }

    /// Whether a report is sent by its planned time.
    fn sends(&mut self) -> bool {
        while self.uploads == 0 && self.node.now < DUE_MS + 4_000 {
            self.step();
        }
        self.uploads > 0
    }

    fn own(&self) -> Option<contributor::Contribution> {
        contributor::kept(self.node.store(), self.batch).unwrap()
    }

    fn is_charged(&self) -> bool {
        let (filters, id) = (
            budgets::filters(self.node.store()).unwrap(),
            contributor::charge_id(self.batch),
        );
        let mut charges = filters.iter().filter_map(|(_, filter)| filter.charge(&id));
        charges.any(|charge| charge.state != ChargeState::Refunded)
    }

    fn apply(&mut self, change: Change) -> Option<Reply> {
        let (policy, reason) = (&mut self.node.options.policy, "a mistake".to_owned());
        match change {
            Change::Nothing => None,
            Change::Leave => self.command(Command::Series(SeriesCommand::Leave {
                task: self.batch.task,
            })),
            Change::Stop => {
                let release = self.series;
                self.hear(
                    OPERATOR,
                    Kind::Withdrawal,
                    Withdrawal { release, reason }.encode(),
                )
            }
            Change::RemoveTrust => {
                policy.trust.aggregators.clear();
                let command = Command::Trust(policy.trust.clone());
                let reply = self.command(command.clone());
                assert_eq!(self.command(command), reply);
                reply
            }
            Change::SplitDefaults => {
                let trust = &mut policy.trust;
                trust.aggregators.insert(PublicKey::new([0x63; 32]));
                trust.regroup(trust.aggregators.clone());
                let command = Command::Trust(trust.clone());
                self.command(command)
            }
            Change::RevokeKey => {
                let revocation = NodeRevocation {
                    node_key: committee()[1].node_key,
                    reason,
                    records: 0,
                };
                self.hear(HELPER, Kind::NodeRevocation, revocation.encode())
            }
            Change::Policy(rule) => {
                policy.company = CompanyPolicy::parse("policy.toml", rule);
                let command = Command::CompanyPolicy(policy.company.clone());
                self.command(command)
            }
            Change::SpendBudget => {
                let mut writes = Batch::new();
                for (source, mut filter) in budgets::filters(self.node.store()).unwrap() {
                    filter.reserve([1; 32], filter.remaining()).unwrap();
                    budgets::put_filter(&mut writes, &source, &filter);
                }
                *self = self.started_after(&writes);
                None
            }
        }
    }
}

/// The operator signs a series and its first task; returns their IDs.
fn announce(node: &mut Node, kind: &str, change: impl Fn(&mut Task)) -> (RecordId, RecordId) {
    let operator = SecretKey::from_seed(&[OPERATOR; 32]);
    if kind == "campaign" {
        let terms = campaigns::tests::campaign(node);
        let campaign = node.learn(&operator, Kind::Campaign, terms.encode());
        let round = terms.task(&TaskPosition {
            campaign,
            reports_expected: 2,
            opens_at_ms: DUE_MS,
            ..TaskPosition::default()
        });
        return (campaign, node.learn(&operator, Kind::Task, round.encode()));
    }
    let (mut terms, challenge) = feedback::tests::example_terms(node);
    terms.eligibility = Eligibility::Open;
    terms.recurrence = terms
        .recurrence
        .filter(|_| matches!(kind, "feedback" | "dataset"));
    change(&mut terms);
    feedback::tests::calibrate(&mut terms);
    let task = node.learn(&operator, Kind::Task, terms.encode());
    let challenge = Challenge { task, ..challenge };
    (node.learn(&operator, Kind::Challenge, challenge.encode()), task)
}

/// Visits each kind in each state of its report, with a restart after every step.
fn each_state(visit: impl Fn(&str, &str, &Company)) {
    for kind in KINDS {
        let mut company = Company::joining(kind);
        for state in STATES.into_iter().skip(usize::from(kind == "single")) {
            company = company.restarted();
            assert_eq!(company.own().map_or("none", |own| own.name()), state, "{kind}");
            visit(kind, state, &company);
            company.step();
        }
    }
}

#[test]
fn every_withdrawal_stops_an_unsent_report_of_every_kind() {
    each_state(|kind, state, before| {
        for (change, reason) in CHANGES {
            let case = format!("{kind}, {state}, {change:?}");
            let is_sent = change == Change::Nothing || change == Change::SpendBudget && before.is_charged();
            let mut company = before.restarted();
            if let Some(reply) = company.apply(change) {
                let named = usize::from(state != "none");
                assert!(
                    matches!(reply, Reply::Stopped(reports) if reports.len() == named),
                    "{case}"
                );
            }
            for mut company in [company.restarted(), company] {
                assert_eq!(
                    (company.sends(), company.is_charged()),
                    (is_sent, is_sent),
                    "{case}"
                );
                let skipped = skipped(company.node.store(), company.batch).unwrap();
                match company.own().map(|own| own.detail).or(skipped) {
                    Some(why) => assert!(is_sent || why.contains(reason), "{case}: {why}"),
                    None => assert!(matches!(change, Change::Leave | Change::Stop), "{case}"),
                }
            }
        }
    });
}

#[test]
fn a_report_that_left_stays_charged_and_is_not_repeated_after_a_withdrawal() {
    for kind in KINDS.into_iter().skip(1) {
        let mut sent = Company::joining(kind).restarted();
        assert!(sent.sends(), "{kind}");
        for (change, _) in CHANGES {
            let mut company = sent.restarted();
            let reply = company.apply(change);
            assert!(reply.is_none_or(|reply| reply == Reply::Stopped(Vec::new())));
            company.uploads = 0;
            company = company.restarted();
            let is_repeated = matches!(change, Change::Nothing | Change::SpendBudget);
            assert_eq!(
                (company.sends(), company.is_charged()),
                (is_repeated, true),
                "{kind}, {change:?}"
            );
            let follows = list(company.node.store()).unwrap().iter().any(|row| row.follows);
            assert!(change != Change::Stop || !follows, "{kind}");
            // In particular, a restart after the end of a campaign does not make the node forget its part.
            assert_eq!(
                list(company.node.store()).unwrap().is_empty(),
                change == Change::Leave
            );
        }
    }
}

/// The disk of a node that stops in its first commit, before or after the write is durable.
struct FailingDisk {
    store: MemoryStore,
    is_durable: bool,
}

impl Read for FailingDisk {
    fn get(&self, column: Column, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.store.get(column, key)
    }

    fn scan(
        &self,
        column: Column,
        prefix: &[u8],
        from: &[u8],
        limit: usize,
    ) -> Result<Vec<storage::Entry>, StoreError> {
        self.store.scan(column, prefix, from, limit)
    }
}

impl storage::Store for FailingDisk {
    fn commit(&mut self, batch: &Batch) -> Result<(), StoreError> {
        if self.is_durable {
            self.store.commit(batch)?;
        }
        let (step, detail) = ("commit", "injected failure".to_owned());
        Err(StoreError::Engine { step, detail })
    }
}

/// Interrupts the first start after `downgrade`. The disk has all old rows or all new ones, and the next start completes.
fn assert_migration_is_atomic(before: &Company, downgrade: &Batch) {
    let rows = |store: &MemoryStore| {
        let keys = downgrade.writes().iter();
        let values = Vec::from_iter(keys.map(|row| store.get(row.column, &row.key).unwrap()));
        (values, store.scan_all(Column::Budgets, b"").unwrap())
    };
    let mut company = before.started_after(downgrade);
    let new = rows(company.node.store());
    for is_durable in [false, true] {
        let mut store = before.node.store().clone();
        store.commit(downgrade).unwrap();
        let old = rows(&store);
        assert_ne!(old, new);
        let core = NodeCore::new(before.node.options.clone());
        let mut driver = Driver::new(core, FailingDisk { store, is_durable });
        driver.step([(before.node.now, Input::Start)]).unwrap_err();
        let store = driver.into_store().store;
        assert_eq!(&rows(&store), if is_durable { &new } else { &old });
        company.node.start_from(store);
        assert_eq!(rows(company.node.store()), new);
    }
}

#[test]
fn consents_of_earlier_releases_carry_on() {
    each_state(|kind, state, before| {
        let (store, series, task) = (before.node.store(), before.series, before.batch.task);
        let own = CONSENTS.all(store).unwrap().remove(0);
        let old = match kind {
            "challenge" => Some((
                Column::Meta,
                [b"consent/".as_slice(), series.as_bytes()].concat(),
                json!({
                    "operator": own.operator, "name": own.name, "challenge": series, "task": task, "window": 0,
                    "dataset": "july", "epsilon_max": 10.0, "delta": 1e-6, "is_ended": false,
                    "windows": [{
                        "name": own.name, "task": task, "window": 0, "rho": own.windows[0].rho,
                        "due_at_ms": own.windows[0].due_at_ms, "skipped": null,
                    }],
                }),
            )),
            "feedback" => Some((
                Column::Served,
                [b"w".as_slice(), own.operator.as_bytes(), own.name.as_bytes()].concat(),
                // Release 0.2.0 did not store the task.
                json!({
                    "operator": own.operator, "name": own.name, "release": before.node.release,
                    "dataset": own.choice.dataset, "since_ms": 10, "task": (state == "outbox").then_some(task),
                }),
            )),
            "campaign" => Some((
                Column::Contributions,
                [b"c".as_slice(), series.as_bytes()].concat(),
                json!({ "campaign": series, "dataset": "july", "epsilon_max": 10.0 }),
            )),
            _ => None,
        };
        let mut writes = Batch::new();
        CONSENTS.delete(&mut writes, series.as_bytes());
        writes.delete(Column::Meta, migration::MIGRATED);
        if let Some((column, key, value)) = old.clone() {
            writes.put(column, key, value.to_string().into_bytes());
        }
        assert_migration_is_atomic(before, &writes);
        let mut after = before.started_after(&writes).restarted();
        // The series is open to anyone.
        let mut rows = list(after.node.store()).unwrap();
        let is_paused = rows[0].blocked.take().is_some();
        assert_eq!(is_paused, matches!(kind, "challenge" | "feedback"));
        assert_eq!(rows, list(store).unwrap());
        assert!(old.is_none_or(|(column, key, _)| after.node.store().get(column, &key).unwrap().is_none()));
        if is_paused && state == "none" {
            after.command(after.join_of(kind).into());
        }
        assert!(after.sends(), "{kind}, {state}");
    });
}

#[test]
fn a_later_feedback_window_needs_no_further_budget() {
    let mut company = Company::joining("feedback").restarted();
    assert!(company.sends());
    company.apply(Change::SpendBudget);
    let first = series::windows(company.node.store(), &company.series)
        .unwrap()
        .remove(0);
    let (mut next, operator) = (
        first.task.task.with_window(160_000, 200_000),
        SecretKey::from_seed(&[OPERATOR; 32]),
    );
    next.window = 1;
    let task = company.node.learn(&operator, Kind::Task, next.encode());
    let challenge = Challenge {
        task,
        previous: Some(company.series),
        ..first.challenge.challenge
    };
    company.hear(OPERATOR, Kind::Challenge, challenge.encode());
    (company.node.now, company.batch) = (190_000, BatchId { task, window: 1 });
    company.step();
    company.step();
    assert_eq!(company.own().unwrap().state, State::Reserved);
}

/// Otherwise the start of the next task would reveal when the evaluation ended.
#[test]
fn a_replaced_key_stops_a_report_without_waiting_for_its_evaluation() {
    let mut company = Company::joining("single").restarted();
    company.step();
    assert_eq!(company.own().unwrap().state, State::Reserved);
    let [node, hpke] = [HELPER + 1, 78].map(|seed| SecretKey::from_seed(&[seed; 32]));
    let certificate = NodeCertificate::new(
        committee()[1].identity,
        &node,
        hpke.public(),
        Roles(Roles::AGGREGATOR),
    );
    company.hear(HELPER, Kind::NodeCertificate, certificate.encode());
    assert_eq!(
        (company.own().unwrap().state, company.is_charged()),
        (State::Failed, false)
    );
}

#[test]
fn a_charged_report_waits_for_an_invalid_policy_to_be_fixed() {
    each_state(|kind, state, before| {
        if before.is_charged() {
            let mut company = before.restarted();
            company.apply(Change::Policy("min_contributors ="));
            assert!(!company.sends(), "{kind}, {state}");
            company.apply(Change::Policy(""));
            company.step();
            assert!(company.sends() && company.is_charged(), "{kind}, {state}");
        }
    });
}

#[test]
fn an_old_row_that_is_migrated_late_does_not_undo_a_leave() {
    let mut company = Company::joining("campaign");
    company.apply(Change::Leave);
    let old = json!({ "campaign": company.series, "dataset": "july", "epsilon_max": 10.0 });
    let key = [b"c".as_slice(), company.series.as_bytes()].concat();
    let mut writes = Batch::new();
    writes.put(Column::Contributions, key, old.to_string().into_bytes());
    assert!(!company.started_after(&writes).sends());
}

#[test]
fn a_finished_join_is_migrated_without_undoing_a_leave() {
    let mut company = Company::joining("single");
    let mut own = company.own().unwrap();
    own.state = State::Counted;
    company.apply(Change::Leave);
    let key = [b"s".as_slice(), &company.batch.key()].concat();
    let mut writes = Batch::new();
    writes.put(Column::Contributions, key, serde_json::to_vec(&own).unwrap());
    writes.delete(Column::Meta, migration::MIGRATED);
    let listed = |writes: &Batch| list(company.started_after(writes).node.store()).unwrap().len();
    assert_eq!(listed(&writes), 0);
    CONSENTS.delete(&mut writes, company.series.as_bytes());
    assert_eq!(listed(&writes), 1);
}

#[test]
fn a_charged_step_counts_even_if_the_consent_never_tracked_it() {
    let mut company = Company::joining("campaign").restarted();
    assert!(company.sends());
    let store = company.node.store();
    let mut consent = CONSENTS.all(store).unwrap().remove(0);
    let step = std::mem::take(&mut consent.windows).remove(0);
    assert_eq!(
        consent.spent(store).unwrap(),
        (step.rho, BTreeSet::from([step.task]))
    );
}

#[test]
fn a_feedback_series_does_not_inherit_the_terms_of_a_linked_challenge() {
    let mut company = Company::joining("challenge");
    let (mut terms, mut challenge) = feedback::tests::example_terms(&company.node);
    terms.window = 1;
    let operator = SecretKey::from_seed(&[OPERATOR; 32]);
    let task = company.node.learn(&operator, Kind::Task, terms.encode());
    (challenge.task, challenge.previous) = (task, Some(company.series));
    company.hear(OPERATOR, Kind::Challenge, challenge.encode());
    company.command(Join::with_traffic(task, TrafficChoice::default()).open().into());
    let consent = of_task(company.node.store(), &task).unwrap().unwrap();
    assert_eq!(consent.terms_of(0), task);
}

#[test]
fn a_leave_during_a_rollback_holds() {
    for kind in ["challenge", "feedback", "campaign"] {
        let mut company = Company::joining(kind);
        let mut writes = Batch::new();
        writes.delete(Column::Meta, migration::MERGED);
        assert!(company.started_after(&writes).sends(), "{kind}");
        // Release 0.2.0 logs the leave, but does not change this row.
        let row = CONSENTS.all(company.node.store()).unwrap().remove(0);
        company.apply(Change::Leave);
        CONSENTS.put(&mut writes, row.series.as_bytes(), &row);
        let mut after = company.started_after(&writes);
        assert!(
            list(after.node.store()).unwrap().is_empty() && !after.sends(),
            "{kind}"
        );
    }
}

#[test]
fn an_unsent_report_to_a_removed_aggregator_is_stopped_and_refunded() {
    let mut company = Company::joining("challenge");
    while !company.is_charged() {
        company.step();
    }
    let founder = company.node.options.keys.identity.public();
    let mut company = company.started_after(&crate::kernel::roster::mark_private(&founder));
    for (standing, is_charged) in [(Standing::Member, true), (Standing::Removed, false)] {
        let subject = committee()[1].identity;
        company.command(Command::Membership(membership::Request::Decide {
            subject,
            standing,
        }));
        assert_eq!(company.is_charged(), is_charged);
    }
    assert!(company.own().unwrap().detail.contains("removed from the network"));
}
