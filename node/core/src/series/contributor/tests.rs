//! A contribution from joining to its report, told what time it is.

use fieldmark_fl::schema::Schema;
use fieldmark_protocol::challenge::{Challenge, Slice};
use fieldmark_protocol::wire::rpc_request;

use super::*;
use crate::compute::{self, Job, JobResult, Measured, ModelJob};
use crate::io::{
    Command, Dataset, DatasetSketch, Input, Output, PrivacyCommand, Reply, RequestId, SeriesCommand,
    SourceBudget,
};
use crate::lone_node::{Node, committee};
use crate::privacy::datasets::{self, Pinned};
use crate::series::join::Target;

mod keys;
mod send_time;

const OPENS_AT_MS: u64 = 100_000;
const CLOSES_AT_MS: u64 = 160_000;
/// What the models' samples say that the work takes at most.
const PLANNED_MS: u64 = 3_000;

/// A challenge of one model over one slice.
fn example_terms(node: &Node) -> (Task, Challenge) {
    let slice = "field".to_owned();
    let mut task = Task::example()
        .with_name("cats")
        .with_committee(committee())
        .with_statistics(&[node.release], &[&slice], 50)
        .with_window(OPENS_AT_MS, CLOSES_AT_MS);
    task.privacy.l2_squared = Schema::new(&params::schema_params(&task))
        .unwrap()
        .l2_sensitivity_squared();
    task.privacy.sigma_squared = task.privacy.l2_squared * 8;
    let challenge = Challenge {
        name: task.name.clone(),
        scenario: "Cats, as customers send them.".into(),
        task: RecordId::new([0; 32]),
        slices: vec![Slice {
            name: slice.clone(),
            description: "all".into(),
        }],
        clean_slice: slice,
        metric: "accuracy".into(),
        previous: None,
        witnesses: Vec::new(),
        submissions: fieldmark_protocol::submission::Rule::default(),
    };
    (task, challenge)
}

/// A node that has joined.
fn joined() -> Node {
    joined_with(|_| {})
}

fn joined_with(change: fn(&mut Task)) -> Node {
    let mut node = Node::keeping(0, 1_000_000);
    let (mut task, challenge) = example_terms(&node);
    change(&mut task);
    node.command(Command::Series(SeriesCommand::CreateChallenge {
        task,
        challenge,
    }))
    .unwrap();
    node.options.policy.trust.aggregators = [committee()[0].identity].into();
    node.options.policy.epsilon_max = 10.0;
    node = node.restart();
    let dataset = Dataset {
        name: "july".into(),
        source: "july".into(),
        version: "1".into(),
        records: 40,
        slices: vec!["field".into()],
        ..Dataset::default()
    };
    node.command(Command::Privacy(PrivacyCommand::AddDataset {
        dataset,
        sketch: DatasetSketch::default(),
        budget: SourceBudget::default(),
    }))
    .unwrap();
    node.now = OPENS_AT_MS;
    node
}

#[test]
fn an_earlier_dataset_with_the_person_column_of_a_population_is_refused_before_the_charge() {
    let mut node = joined();
    let july = Dataset {
        columns: vec!["Patient ID".into()],
        ..datasets::dataset(node.store(), "july").unwrap().unwrap()
    };
    let visits = Dataset {
        name: "visits".into(),
        source: "patients".into(),
        reading: r#"{"person":"patient_id"}"#.into(),
        persons: Some(fieldmark_api::persons::DatasetPersons::default()),
        ..Dataset::default()
    };
    let add = |dataset| PrivacyCommand::AddDataset {
        dataset,
        sketch: DatasetSketch::default(),
        budget: SourceBudget::default(),
    };
    let open = PrivacyCommand::OpenPopulation {
        dataset: visits.clone(),
        sketch: DatasetSketch::default(),
        budget: SourceBudget::default(),
        period: None,
    };
    for command in [add(july), open, add(visits)] {
        node.command(Command::Privacy(command)).unwrap();
    }
    let task = tasks::tasks(node.store()).unwrap()[0].id;
    let refusal = node
        .command(Command::from(Join::with_dataset(Target::Window(task), "july")))
        .unwrap_err();
    assert!(refusal.message.contains("population 'patients'"), "{refusal:?}");
    assert!(contributions(node.store()).unwrap().is_empty());
}

/// A node that takes part, and what is on its way to it.
struct Taking {
    node: Node,
    inputs: Vec<(u64, Input)>,
    /// What the evaluation takes, and ends with.
    work_ms: u64,
    result: Result<Vec<u64>, String>,
    plan: WorkPlan,
    workload: Option<Workload>,
}

impl Taking {
    fn part(work_ms: u64, result: &Result<Vec<u64>, String>) -> Self {
        Self::with(joined(), work_ms, result)
    }

    fn with(node: Node, work_ms: u64, result: &Result<Vec<u64>, String>) -> Self {
        let join = Command::from(Join::with_dataset(
            Target::Window(tasks::tasks(node.store()).unwrap()[0].id),
            "july",
        ));
        let command = Box::new(join);
        Self {
            inputs: vec![(node.now, Input::Command { id: 1, command })],
            node,
            work_ms,
            result: result.clone(),
            plan: PLANNED_MS.into(),
            workload: None,
        }
    }

    fn contribution(&self) -> Contribution {
        contributions(self.node.store()).unwrap().swap_remove(0)
    }

    fn connect(&mut self) {
        let peer = committee()[0].node_key;
        self.inputs.push((self.node.now, Input::Connected { peer }));
    }

    /// Goes on until a report leaves for its leader, which is the request that comes back, or until `end_ms`.
    fn sends(&mut self, end_ms: u64) -> Option<RequestId> {
        while self.node.now < end_ms {
            let at = self.inputs.iter().position(|(at, _)| *at <= self.node.now);
            let input = at.map_or(Input::Timer, |at| self.inputs.swap_remove(at).1);
            if at.is_none() {
                self.node.now += 50;
            }
            for output in self.node.driver.step([(self.node.now, input)]).unwrap() {
                match output {
                    Output::Compute { job, work } => {
                        let (takes, result) = match &*work {
                            Job::Model(ModelJob::Trial { .. }) => (100, JobResult::Tried(Ok(self.plan))),
                            Job::Model(ModelJob::Evaluate { .. }) => {
                                let result = match self.result.clone() {
                                    Ok(values) => JobResult::Measured(Measured {
                                        values,
                                        counts: None,
                                        workload: self.workload,
                                    }),
                                    failed => JobResult::Evaluated(failed),
                                };
                                (self.work_ms, result)
                            }
                            pure => (1, compute::run(pure).unwrap()),
                        };
                        self.inputs
                            .push((self.node.now + takes, Input::Done { job, result }));
                    }
                    Output::Send { request, data, .. } => {
                        let asked = wire::RpcRequest::decode(data.as_slice()).unwrap().body;
                        if matches!(asked, Some(rpc_request::Body::Upload(_))) {
                            return Some(request);
                        }
                    }
                    _ => {}
                }
            }
        }
        None
    }
}

/// How long after the charge a report sets out for its leader, where its records take `work_ms`; nothing where none does.
fn sets_out(work_ms: u64, result: &Result<Vec<u64>, String>) -> Option<u64> {
    let mut taking = Taking::part(work_ms, result);
    taking.connect();
    taking.sends(CLOSES_AT_MS)?;
    Some(taking.node.now - taking.contribution().schedule.from_ms)
}

#[test]
fn whoever_is_too_late_by_a_wrong_clock_is_told_so() {
    let mut node = joined();
    node.now = CLOSES_AT_MS + 3_600_000;
    let (peer, now) = (PublicKey::new([7; 32]), node.now);
    let asked = node.driver.step([(now, Input::Connected { peer })]).unwrap();
    let request = asked.iter().find_map(|output| match output {
        Output::Send { request, .. } => Some(*request),
        _ => None,
    });
    let buckets = wire::Buckets {
        hashes: Vec::new(),
        now_ms: OPENS_AT_MS,
    };
    let body = Some(rpc_response::Body::Buckets(buckets));
    let answer = Input::Response {
        request: request.unwrap(),
        result: Ok(wire::RpcResponse { body }.encode_to_vec()),
    };
    node.driver.step([(now, answer)]).unwrap();
    let join = Command::from(Join::with_dataset(
        Target::Window(tasks::tasks(node.store()).unwrap()[0].id),
        "july",
    ));
    let refused = node.command(join).unwrap_err().message;
    let cause = "the window is closed; the clock of this machine is 61 minutes ahead of its only peer";
    assert_eq!(refused, cause);
}

#[test]
fn when_a_report_sets_out_tells_nothing_of_what_its_records_did_to_the_models() {
    let right = || Ok(vec![40, 40, 0]);
    let quick = sets_out(200, &right()).unwrap();
    let slept = sets_out(2_900, &right()).unwrap();
    assert_eq!((quick, slept), (PLANNED_MS, PLANNED_MS));
    // On a machine that is slower than planned the time doubles.
    assert_eq!(sets_out(3_100, &right()), Some(2 * PLANNED_MS));
}

#[test]
fn a_report_comes_even_where_the_evaluation_fails() {
    assert_eq!(sets_out(200, &Err("the disk is gone".into())), Some(PLANNED_MS));
}

#[test]
fn a_report_says_why_it_waits_until_it_leaves() {
    let mut taking = Taking::part(200, &Ok(vec![40, 40, 0]));
    assert_eq!(taking.sends(OPENS_AT_MS + PLANNED_MS + 2_000), None);
    assert_eq!(taking.contribution().explained(), "", "connecting takes a moment");
    assert_eq!(taking.sends(OPENS_AT_MS + 20_000), None);
    let waits = taking.contribution().explained();
    assert!(waits.contains("could not be reached so far"), "{waits}");
    assert!(taking.contribution().describe("cats").contains(&waits));

    taking.connect();
    let request = taking.sends(OPENS_AT_MS + 22_000).unwrap();
    assert_eq!(taking.contribution().explained(), "");
    let refusal = wire::Refusal {
        code: crate::kernel::rpc::RefusalCode::Closed.number(),
        detail: "your clock is behind".into(),
    };
    let body = Some(rpc_response::Body::Refusal(refusal));
    let result = Ok(wire::RpcResponse { body }.encode_to_vec());
    taking
        .inputs
        .push((taking.node.now, Input::Response { request, result }));
    assert_eq!(taking.sends(CLOSES_AT_MS), None, "it is too late for good");
    let refused = taking.contribution();
    assert_eq!(refused.state, State::Outbox);
    let why = "the leader did not accept the report (your clock is behind)";
    assert_eq!(refused.explained(), why);
}

#[test]
fn a_contribution_whose_leader_was_never_reached_says_so_at_its_end() {
    let mut taking = Taking::part(200, &Ok(vec![40, 40, 0]));
    assert_eq!(taking.sends(CLOSES_AT_MS), None);
    let ended = taking.contribution();
    assert_eq!(ended.state, State::Failed);
    let why = ended.explained();
    assert!(
        why.contains("refunded: the leader '") && why.ends_with("' could not be reached"),
        "{why}"
    );
}

#[test]
fn a_charged_report_whose_data_is_lost_is_refunded_instead_of_sent_empty() {
    let mut taking = Taking::part(2_000, &Ok(vec![40, 40, 0]));
    taking.connect();
    assert_eq!(taking.sends(OPENS_AT_MS + 1_000), None);
    assert_eq!(taking.contribution().state, State::Reserved);
    for (_, input) in &mut taking.inputs {
        if let Input::Done { result, .. } = input {
            *result = JobResult::DataLost("the file has changed".into());
        }
    }
    assert_eq!(taking.sends(OPENS_AT_MS + 10_000), None);
    let ended = taking.contribution();
    assert_eq!((ended.state, ended.charged_data), (State::Failed, None));
    let budgets = crate::privacy::spending::budgets(taking.node.store()).unwrap();
    assert_eq!(budgets[0].rho_reserved, 0.0);
}

#[test]
fn a_report_that_never_left_costs_nothing() {
    let mut node = joined();
    let task = tasks::tasks(node.store()).unwrap()[0].id;
    let reserved = |node: &Node| {
        let budgets = crate::privacy::spending::budgets(node.store()).unwrap();
        budgets[0].rho_reserved
    };
    let id = 1;
    let command = Box::new(Command::from(Join::with_dataset(Target::Window(task), "july")));
    let mut inputs = vec![Input::Command { id, command }];
    while let Some(input) = inputs.pop() {
        for output in node.driver.step([(node.now, input)]).unwrap() {
            if let Output::Compute { job, work } = output
                && matches!(*work, Job::Model(ModelJob::Trial { .. }))
            {
                assert_eq!(
                    reserved(&node),
                    0.0,
                    "nothing is charged before the models passed their samples"
                );
                let result = JobResult::Tried(Ok(PLANNED_MS.into()));
                inputs.push(Input::Done { job, result });
            }
        }
    }
    assert!(reserved(&node) > 0.0, "the charge stands before a record is read");
    node = node.restart();
    assert!(reserved(&node) > 0.0);
    node.now = CLOSES_AT_MS;
    node.driver.step([(node.now, Input::Timer)]).unwrap();
    assert_eq!(reserved(&node), 0.0);
    let ended = &contributions(node.store()).unwrap()[0];
    assert_eq!(ended.state, State::Failed);
    assert!(ended.detail.contains("refunded"), "{}", ended.detail);
}

#[test]
fn what_is_charged_for_one_version_is_read_from_no_other() {
    let mut node = joined();
    let task = tasks::tasks(node.store()).unwrap()[0].id;
    let id = 1;
    let command = Box::new(Command::from(Join::with_dataset(Target::Window(task), "july")));
    let outputs = node.driver.step([(node.now, Input::Command { id, command })]);
    let tried = outputs.unwrap().into_iter().find_map(|output| match output {
        Output::Compute { job, work } => match *work {
            Job::Model(ModelJob::Trial { dataset, .. }) => Some((job, dataset)),
            _ => None,
        },
        _ => None,
    });
    let (job, pinned) = tried.unwrap();
    assert_eq!((pinned.source.as_str(), pinned.version.as_str()), ("july", "1"));
    assert!(datasets::pinned(node.store(), &pinned).unwrap().is_ok());
    let newer = Dataset {
        version: "2".into(),
        ..datasets::dataset(node.store(), "july").unwrap().unwrap()
    };
    node.command(Command::Privacy(PrivacyCommand::AddDataset {
        dataset: newer,
        sketch: DatasetSketch::default(),
        budget: SourceBudget::default(),
    }))
    .unwrap();
    let refused = datasets::pinned(node.store(), &pinned).unwrap();
    assert_eq!(refused.unwrap_err().code, "conflict");
    // Notes of old do not say which version it was.
    let old = Pinned {
        version: String::new(),
        ..pinned
    };
    assert!(datasets::pinned(node.store(), &old).unwrap().is_ok());
    let result = JobResult::Tried(Ok(PLANNED_MS.into()));
    node.driver
        .step([(node.now, Input::Done { job, result })])
        .unwrap();
    let ended = &contributions(node.store()).unwrap()[0];
    assert_eq!(ended.state, State::Failed, "{}", ended.detail);
    assert_eq!(
        crate::privacy::spending::budgets(node.store()).unwrap()[0].charges,
        0
    );
}

#[test]
fn notes_of_old_are_read() {
    let note =
        r#"{"task":"TASK","window":0,"dataset":"july","source":"july","state":"reserved","detail":""}"#;
    let note = note.replace("TASK", &RecordId::new([7; 32]).to_string());
    let read: Contribution = serde_json::from_str(&note).unwrap();
    assert_eq!((read.version.as_str(), read.epsilon_max), ("", None));
}

#[test]
fn a_second_task_starts_at_the_planned_end_of_the_first() {
    let second_leaves = |first_takes_ms| {
        let mut taking = Taking::part(first_takes_ms, &Ok(vec![40, 40, 0]));
        let (task, challenge) = example_terms(&taking.node);
        let (task, name) = (task.with_name("dogs"), "dogs".to_owned());
        let challenge = Challenge { name, ..challenge };
        let Ok(Reply::Recorded(ids)) = taking
            .node
            .command(Command::Series(SeriesCommand::CreateChallenge {
                task,
                challenge,
            }))
        else {
            panic!("the challenge is signed")
        };
        let task = ids[1];
        let command = Box::new(Command::from(Join::with_dataset(Target::Window(task), "july")));
        taking
            .inputs
            .push((OPENS_AT_MS + 500, Input::Command { id: 2, command }));
        assert_eq!(taking.sends(OPENS_AT_MS + 10_000), None);
        let all = contributions(taking.node.store()).unwrap();
        let [first, second] =
            [false, true].map(|is| all.iter().find(|one| (one.task == task) == is).unwrap().schedule);
        assert!(
            second.from_ms > first.leaves_at_ms,
            "its trial waits too: {first:?} {second:?}"
        );
        second.leaves_at_ms
    };
    assert_eq!(second_leaves(200), second_leaves(2_900));
}

fn scored(node: &Node, version: &str, values: &[u64]) -> Join {
    let scored = ScoredSums {
        vendor_trust: false,
        admission: None,
        isolation: None,
        task: tasks::tasks(node.store())
            .map(|tasks| tasks.first().map(|task| task.id))
            .unwrap()
            .unwrap(),
        version: version.into(),
        values: values.into(),
        counts: LocalCounts::default(),
        label_map: Default::default(),
    };
    let join = Join::with_dataset(Target::Window(scored.task), "july");
    Join {
        scored: Some(scored),
        ..join
    }
}

#[test]
fn scored_sums_are_stored_with_their_charge_and_reported_once() {
    let mut node = joined();
    let charges = |node: &Node| crate::privacy::spending::budgets(node.store()).unwrap()[0].charges;
    for (version, values, code) in [("2", [40, 40, 0], "conflict"), ("1", [40, 41, 0], "invalid")] {
        let command = scored(&node, version, &values);
        assert_eq!(node.join(command).unwrap_err().code, code);
        assert!(charges(&node) == 0 && contributions(node.store()).unwrap().is_empty());
    }
    let command = scored(&node, "1", &[40, 30, 0]);
    assert_eq!(node.join(command), Ok(Joined::Accepted));
    // Killed before the report is made, and joined again with other sums.
    node = node.restart();
    let command = scored(&node, "1", &[40, 10, 0]);
    assert!(matches!(node.join(command), Ok(Joined::Before(_))));
    let kept = contributions(node.store()).unwrap().swap_remove(0);
    let values = vec![40, 30, 0];
    assert_eq!(
        (kept.state, kept.mode, charges(&node)),
        (State::Charged { values }, Mode::Trusted, 1)
    );
}

#[test]
fn leaving_refunds_a_report_only_until_it_is_sent() {
    for (end_ms, is_sent) in [(OPENS_AT_MS + 1_000, false), (CLOSES_AT_MS, true)] {
        let mut taking = Taking::part(200, &Ok(vec![40, 40, 0]));
        taking.connect();
        assert_eq!(taking.sends(end_ms).is_some(), is_sent);
        let task = taking.contribution().task;
        assert_eq!(
            taking
                .node
                .command(Command::Series(SeriesCommand::Leave { task }))
                .is_err(),
            is_sent
        );
        let budgets = crate::privacy::spending::budgets(taking.node.store()).unwrap();
        assert_eq!(budgets[0].rho_reserved > 0.0, is_sent);
        if !is_sent {
            assert_eq!(taking.sends(OPENS_AT_MS + 10_000), None);
            let again = scored(&taking.node, "1", &[40, 30, 0]);
            assert_eq!(taking.node.join(again), Ok(Joined::Accepted));
            assert!(crate::privacy::spending::budgets(taking.node.store()).unwrap()[0].rho_reserved > 0.0);
        }
    }
}

#[test]
fn a_report_is_in_the_audit_log_before_it_leaves_and_only_once() {
    let reports = |taking: &Taking| {
        let log = audit::Reader::new(taking.node.store(), 0)
            .unwrap()
            .map(|read| read.unwrap().0);
        Vec::from_iter(log.filter(|entry| entry.action == "report"))
    };
    let mut taking = Taking::part(200, &Ok(vec![40, 40, 0]));
    assert_eq!(taking.sends(OPENS_AT_MS + 10_000), None);
    assert_eq!(reports(&taking), [], "it has not left");
    taking.connect();
    taking.sends(CLOSES_AT_MS).unwrap();
    let logged = reports(&taking);
    let [entry] = logged.as_slice() else {
        panic!("{logged:?}")
    };
    assert_eq!(
        entry.to,
        Vec::from_iter(committee().iter().map(|seat| seat.identity.to_string()))
    );
    assert_eq!(
        (entry.dataset.as_deref(), entry.version.as_deref()),
        (Some("july"), Some("1"))
    );
    assert_eq!((entry.mode, entry.cause.as_str()), (Some(Mode::Isolated), "user"));
    assert_eq!(entry.epsilon, Some(Task::example().privacy.epsilon()));

    taking.node = taking.node.restart();
    taking.connect();
    taking.sends(CLOSES_AT_MS).unwrap();
    assert_eq!(reports(&taking), logged);
}

#[test]
fn removing_the_trust_in_a_vendor_drops_the_scored_sums_that_rest_on_it() {
    for (vendor_trust, state) in [(true, "failed"), (false, "charged")] {
        let mut node = joined();
        let without = node.options.policy.trust.clone();
        let mut with = without.clone();
        with.models_by.insert(node.options.keys.identity.public());
        node.command(Command::Trust(with)).unwrap();
        let mut command = scored(&node, "1", &[40, 30, 0]);
        command.scored.as_mut().unwrap().vendor_trust = vendor_trust;
        node.join(command).unwrap();
        node.command(Command::Trust(without)).unwrap();
        assert_eq!(contributions(node.store()).unwrap()[0].name(), state);
        let filter = crate::privacy::budgets::filter(node.store(), "july")
            .unwrap()
            .unwrap();
        assert_eq!(filter.spent() == Rho::ZERO, vendor_trust);
    }
}
