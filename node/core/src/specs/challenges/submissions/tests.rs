//! Submissions: the rule, explicit decisions, and what enters the next window.

use fieldmark_api::challenges::NextWindow;
use fieldmark_fl::schema::Schema;
use fieldmark_ledger::tasks;
use fieldmark_protocol::SecretKey;
use fieldmark_protocol::challenge::{Challenge, Slice};
use fieldmark_protocol::release::{Access, Release};
use fieldmark_protocol::task::{Eligibility, RELEASES_MAX, Task};

use super::*;
use crate::aggregation::params;
use crate::io::{Command, CommandError, RegistryCommand, SeriesCommand};
use crate::lone_node::{Node, committee};
use crate::specs::challenges::{Next, next};

/// An operator's node. Its series has one model of its own, and author 41 is among the eligible contributors.
struct Operator {
    node: Node,
    challenge: RecordId,
}

fn author(seed: u8) -> SecretKey {
    SecretKey::from_seed(&[seed; 32])
}

fn model(name: &str) -> Release {
    Release::example().with_name(name, "1.0.0")
}

impl Operator {
    fn new(admits: Admission, models_per_author: u32) -> Self {
        let mut node = Node::keeping(0, 1_000_000);
        let mut task = Task::example()
            .with_name("pets")
            .with_committee(committee())
            .with_statistics(&[node.release], &["field"], 50);
        task.eligibility = Eligibility::List([author(41).public(), author(49).public()].into());
        let l2_squared = Schema::new(&params::schema_params(&task))
            .unwrap()
            .l2_sensitivity_squared();
        task.privacy = params::promise((1.0, 1e-6), l2_squared, 1).unwrap();
        let challenge = Challenge {
            name: "pets".into(),
            scenario: "Pets.".into(),
            task: RecordId::new([0; 32]),
            slices: vec![Slice {
                name: "field".into(),
                description: String::new(),
            }],
            clean_slice: "field".into(),
            metric: "accuracy".into(),
            previous: None,
            witnesses: Vec::new(),
            submissions: Rule {
                admits,
                models_per_author,
            },
        };
        node.command(Command::Series(SeriesCommand::CreateChallenge {
            task,
            challenge,
        }))
        .unwrap();
        let challenge = tasks::challenges(node.store()).unwrap()[0].id;
        Self { node, challenge }
    }

    /// Another author publishes a release and submits it.
    fn receive(&mut self, seed: u8, release: &Release) -> RecordId {
        let release = self.node.learn(&author(seed), release.kind(), release.encode());
        self.resubmit(seed, release);
        release
    }

    fn resubmit(&mut self, seed: u8, release: RecordId) {
        let challenge = list(self.node.store(), &self.challenge).unwrap().challenge;
        self.node.now += 1;
        self.node.learn(
            &author(seed),
            Kind::Submission,
            Submission { challenge, release }.encode(),
        );
    }

    fn submit(&mut self, release: RecordId) -> Result<Reply, CommandError> {
        self.node.command(Command::Submission(Request::Submit {
            challenge: self.challenge,
            release,
        }))
    }

    fn decide(&mut self, release: RecordId, accepted: bool, reason: &str) -> Result<Reply, CommandError> {
        let (challenge, reason) = (self.challenge, reason.to_owned());
        self.node.command(Command::Submission(Request::Decide {
            challenge,
            release,
            accepted,
            reason,
        }))
    }

    fn state(&self, release: RecordId) -> String {
        let all = list(self.node.store(), &self.challenge).unwrap().submissions;
        let rows = all.iter().filter(|row| row.release == release);
        rows.map(|row| format!("{} {}", row.state.name(), row.reason).trim().to_owned())
            .collect()
    }

    fn next(&mut self, withdraw: &[&str]) -> Next {
        let ask = NextWindow {
            withdraw: withdraw.iter().map(|name| (*name).to_owned()).collect(),
            ..NextWindow::default()
        };
        let operator = self.node.options.keys.identity.public();
        let next = next(self.node.store(), "pets", &operator, &ask, self.node.now).unwrap();
        let (task, challenge) = (next.task.clone(), next.challenge.clone());
        self.node
            .command(Command::Series(SeriesCommand::CreateChallenge {
                task,
                challenge,
            }))
            .unwrap();
        next
    }
}

#[test]
fn the_rule_admits_eligible_authors_up_to_their_limit_and_a_decision_overrides_it() {
    let mut operator = Operator::new(Admission::Eligible, 1);
    let (first, second) = (
        operator.receive(41, &model("a")),
        operator.receive(41, &model("b")),
    );
    let outsider = operator.receive(42, &model("c"));
    assert_eq!(operator.state(first), "accepted");
    let over = "refused rule models_per_author = 1: the author has 1 entered or accepted";
    assert_eq!(operator.state(second), over);
    assert!(
        operator
            .state(outsider)
            .starts_with("refused rule submissions = \"eligible\"")
    );
    operator.decide(outsider, true, "").unwrap();
    operator.decide(first, false, "too slow").unwrap();
    assert_eq!(
        [first, second, outsider].map(|id| operator.state(id)),
        ["refused too slow", "accepted", "accepted"]
    );
    let own = operator.node.release;
    assert_eq!(
        operator.next(&[]).task.statistics.releases,
        [own, outsider, second]
    );
    operator.resubmit(41, first);
    let third = operator.receive(41, &model("d"));
    assert_eq!(
        [first, second, third].map(|id| operator.state(id)),
        ["refused too slow", "entered", over]
    );
}

#[test]
fn the_rule_leaves_models_that_contributors_might_refuse_to_the_operator() {
    let mut operator = Operator::new(Admission::Anyone, 0);
    let python = Release {
        runtime: "python".into(),
        ..model("code")
    };
    let restricted = model("closed").with_access(Access::Request, Vec::new());
    let labelled = model("birds").with_labels(&["owl", "tit"]);
    for (release, why) in [
        (python, "code"),
        (restricted, "restricted"),
        (labelled, "no entered model"),
    ] {
        let release = operator.receive(42, &release);
        let state = operator.state(release);
        assert!(state.starts_with("pending") && state.ends_with(why), "{state}");
    }
    assert!(operator.next(&[]).submitted.is_empty());
}

#[test]
fn a_withdrawn_model_does_not_come_back() {
    let mut operator = Operator::new(Admission::Anyone, 0);
    let release = operator.receive(42, &model("a"));
    operator.decide(release, true, "").unwrap();
    assert_eq!(operator.next(&[]).submitted[0].release, release);
    assert_eq!(
        operator.decide(release, false, "late").unwrap_err().code,
        "conflict"
    );
    operator.next(&["a"]);
    operator.resubmit(42, release);
    let newer = operator.receive(42, &Release::example().with_name("a", "2.0.0"));
    assert_eq!(operator.state(release), format!("refused {LEFT}"));
    assert!(operator.state(newer).starts_with("pending"));
    assert_eq!(
        operator.next(&[]).task.statistics.releases,
        [operator.node.release]
    );
}

#[test]
fn submissions_beyond_the_size_of_a_window_wait() {
    let mut operator = Operator::new(Admission::Anyone, 0);
    let all: Vec<RecordId> = (0..RELEASES_MAX)
        .map(|at| operator.receive(42, &model(&format!("m{at}"))))
        .collect();
    let next = operator.next(&[]);
    assert_eq!(
        (next.task.statistics.releases.len(), next.submitted.len()),
        (RELEASES_MAX, RELEASES_MAX - 1)
    );
    assert_eq!(next.waiting[0].release, all[RELEASES_MAX - 1]);
    assert_eq!(operator.next(&["m0"]).submitted[0].release, all[RELEASES_MAX - 1]);
}

#[test]
fn only_the_author_submits_and_repeating_a_command_signs_nothing() {
    let mut operator = Operator::new(Admission::Manual, 0);
    let foreign = operator
        .node
        .learn(&author(42), Kind::Release, model("a").encode());
    assert!(
        operator
            .submit(foreign)
            .unwrap_err()
            .message
            .contains("only its author")
    );
    operator.resubmit(43, foreign);
    assert_eq!(operator.state(foreign), "");
    assert_eq!(operator.decide(foreign, true, "").unwrap_err().code, "not-found");
    assert_eq!(
        operator.submit(operator.node.release).unwrap_err().code,
        "conflict"
    );
    let Ok(Reply::Recorded(ids)) = operator
        .node
        .command(Command::Registry(RegistryCommand::Publish(model("own"))))
    else {
        panic!("a release is a record")
    };
    let release = ids[0];
    let submitted = operator.submit(release).unwrap();
    assert_eq!(
        (operator.submit(release), operator.state(release)),
        (Ok(submitted), "pending".to_owned())
    );
    assert_eq!(operator.decide(release, false, " ").unwrap_err().code, "invalid");
    assert_eq!(
        operator
            .decide(release, false, &"x".repeat(513))
            .unwrap_err()
            .code,
        "invalid"
    );
    operator.decide(release, true, "").unwrap();
    assert_eq!(
        operator.decide(release, true, ""),
        Ok(Reply::Recorded(Vec::new()))
    );
    let reason = "broken".to_owned();
    operator
        .node
        .command(Command::Registry(RegistryCommand::Withdraw { release, reason }))
        .unwrap();
    assert_eq!(operator.state(release), format!("refused {WITHDRAWN}"));
    assert_eq!(operator.submit(release).unwrap_err().code, "refused");
}
