//! A company in a campaign of somebody else, whose steps it joins and leaves.

use std::collections::BTreeMap;

use fieldmark_api::challenges::Mode;
use fieldmark_ledger::campaigns as ledger;
use fieldmark_protocol::campaign::{Improvement, Loss, Method, TaskPosition};
use fieldmark_protocol::manifest::HEAD_FILE;
use fieldmark_protocol::release::{Artifact, Release};
use fieldmark_protocol::task::{Eligibility, Extra, Statistics};
use fieldmark_protocol::{Kind, RecordId, SecretKey};

use super::*;
use crate::compute::{Job, JobResult, ModelJob, ShareJob};
use crate::io::{
    Command, Dataset, DatasetSketch, Input, JobId, Output, PrivacyCommand, RegistryCommand, Reply,
    SourceBudget,
};
use crate::lone_node::{Node, committee};
use crate::series::contributor::{self, State};
use crate::series::join::{Join, Target};

pub(crate) mod chain;
mod heads;
mod improvements;
mod tables;

const OPENS_AT_MS: u64 = 100_000;

/// A campaign of one round.
pub(crate) fn campaign(node: &Node) -> Campaign {
    compose(wishes(node.release)).unwrap()
}

fn wishes(base: RecordId) -> Wishes {
    Wishes {
        name: "cats-on-tills".into(),
        about: String::new(),
        parameters: vec!["head.weight".into()],
        length: 4,
        loss: Loss::CrossEntropy,
        clip: 1.0,
        learning_rate: 0.5,
        records: 100,
        rounds: 1,
        training: (2.0, 1e-6),
        comparison: (2.0, 1e-6),
        statistics: Statistics {
            releases: vec![base],
            slices: vec!["field".into()],
            records_max: 50,
            paired: false,
            calibration: false,
            extra: Extra::default(),
        },
        committee: committee(),
        eligibility: Eligibility::Open,
        min_batch: 2,
        contributors: 2,
        gathers_until_ms: OPENS_AT_MS,
        round_ms: 60_000,
        patience_ms: 0,
        version: "1.1.0".into(),
        rehearsed: None,
        head: None,
    }
}

/// A head of two outputs and dimension 4.
fn head_wishes(base: RecordId, rounds: u32) -> Wishes {
    Wishes {
        length: 10,
        rounds,
        head: Some(HeadWishes {
            is_table: false,
            sums_share: 0.6,
            scale: 20.0,
            prior: 0.5,
            bounds: vec![0.5, 0.1],
            first_round_ms: 3_600_000,
        }),
        ..wishes(base)
    }
}

/// The same release with a head file.
pub(super) fn with_head(mut release: Release) -> Release {
    let head = Artifact {
        path: HEAD_FILE.into(),
        ..release.artifacts[0].clone()
    };
    release.artifacts.insert(0, head);
    release
}

/// Publishes a release with a head, and returns a campaign that trains it.
fn head_campaign(node: &mut Node, rounds: u32) -> Campaign {
    let release = with_head(Release::example().with_name("pets", "1.0.0"));
    let base = recorded(node, Command::Registry(RegistryCommand::Publish(release)));
    compose(head_wishes(base, rounds)).unwrap()
}

/// The same head campaign as an improvement of its base.
fn improving(campaign: Campaign) -> Campaign {
    with_selection(
        campaign,
        Improvement {
            classes: Release::example().labels,
            ..Improvement::default()
        },
    )
    .unwrap()
}

fn recorded(node: &mut Node, command: Command) -> RecordId {
    match node.command(command).unwrap() {
        Reply::Recorded(ids) => ids[0],
        _ => panic!("the command signs a record"),
    }
}

fn author() -> SecretKey {
    SecretKey::from_seed(&[77; 32])
}

/// A company with the dataset `july`. Its policy takes effect with its next start.
pub(crate) fn with_data() -> Node {
    let mut node = Node::keeping(0, 1_000_000);
    node.options.policy.trust.aggregators = [committee()[0].identity].into();
    node.options.policy.epsilon_max = 10.0;
    node.command(Command::Privacy(PrivacyCommand::AddDataset {
        dataset: Dataset {
            name: "july".into(),
            source: "july".into(),
            version: "1".into(),
            records: 40,
            slices: vec!["field".into()],
            ..Dataset::default()
        },
        sketch: DatasetSketch::default(),
        budget: SourceBudget {
            epsilon: Some(20.0),
            ..SourceBudget::default()
        },
    }))
    .unwrap();
    node
}

/// The join of a campaign with the dataset `july`.
fn joining(campaign: RecordId, mode: Mode, limit: f64) -> Join {
    let join = Join::with_dataset(Target::Campaign(campaign), "july");
    Join { mode, ..join }.limited(limit).open()
}

/// A node with data, in the campaign of somebody else, with no more ε than that costs. Its round was opened twice.
fn enrolled() -> (Node, RecordId, Vec<RecordId>) {
    let mut node = with_data();
    let (author, campaign) = (author(), campaign(&node));
    let id = node.learn(&author, Kind::Campaign, campaign.encode());
    let limit = epsilon(&campaign, Cost::of(&campaign).unwrap().total()) + 0.01;
    node.join(joining(id, Mode::Isolated, limit)).unwrap();
    let steps = (0..2).map(|window| {
        let position = TaskPosition {
            campaign: id,
            window,
            reports_expected: 2,
            opens_at_ms: OPENS_AT_MS,
            ..TaskPosition::default()
        };
        node.learn(&author, Kind::Task, campaign.task(&position).encode())
    });
    let steps = steps.collect();
    (node, id, steps)
}

/// Joins all steps; answers with the trials that they wait for.
fn join(node: &mut Node, steps: &[RecordId]) -> BTreeMap<RecordId, JobId> {
    let mut trials = BTreeMap::new();
    for task in steps {
        let join = Command::from(Join::with_dataset(Target::Window(*task), "july"));
        let command = Box::new(join);
        for output in node
            .driver
            .step([(node.now, Input::Command { id: 1, command })])
            .unwrap()
        {
            if let Output::Compute { job, work } = output
                && let Job::Model(ModelJob::Trial { batch, .. }) = *work
            {
                trials.insert(batch.task, job);
            }
        }
    }
    trials
}

#[test]
fn steps_that_were_joined_together_share_the_limit() {
    let (mut node, campaign, steps) = enrolled();
    let view = ledger::campaign(node.store(), &campaign).unwrap().unwrap();
    assert_eq!(ledger::steps(node.store(), &view).unwrap().len(), 2);
    node.now = OPENS_AT_MS;
    let trials = join(&mut node, &steps);
    // Answers with the job that follows.
    let done = |node: &mut Node, job, result| {
        let outputs = node.driver.step([(node.now, Input::Done { job, result })]);
        outputs.unwrap().into_iter().find_map(|output| match output {
            Output::Compute { job, work } if !matches!(*work, Job::Shares(ShareJob::Shard { .. })) => {
                Some(job)
            }
            _ => None,
        })
    };
    let learning = done(&mut node, trials[&steps[0]], JobResult::Tried(Ok(500.into()))).unwrap();
    node.now = OPENS_AT_MS + 500;
    let trial = done(
        &mut node,
        learning,
        JobResult::Evaluated(Err("no records".into())),
    );
    assert_eq!(trial, None);
    let found = contributor::contributions(node.store()).unwrap();
    let of = |step: RecordId| found.iter().find(|held| held.task == step).unwrap();
    assert!(matches!(of(steps[0]).state, State::Charged { .. }));
    let second = of(steps[1]);
    assert_eq!(second.state, State::Failed, "{}", second.detail);
    assert!(
        second.detail.contains("per record, but your limit is"),
        "{}",
        second.detail
    );
    assert_eq!(
        crate::privacy::spending::budgets(node.store()).unwrap()[0].charges,
        1
    );
}

#[test]
fn a_company_takes_part_in_the_comparison_that_follows_from_the_campaign_alone() {
    let (mut node, id, _) = enrolled();
    node.now = OPENS_AT_MS;
    let now = campaign(&node);
    let before = Campaign {
        counts_held_out: false,
        ..now.clone()
    };
    let mut join = |campaign: &Campaign, window| {
        let position = TaskPosition {
            campaign: id,
            window,
            reports_expected: 2,
            opens_at_ms: OPENS_AT_MS,
            ..TaskPosition::default()
        };
        let task = campaign.compared(&position, RecordId::new([8; 32]));
        let records_max = task.statistics.records_max;
        let task = node.learn(&author(), Kind::Task, task.encode());
        (
            records_max,
            node.command(Command::from(Join::with_dataset(Target::Window(task), "july"))),
        )
    };
    let (most, refused) = join(&before, 2);
    assert_eq!(most, 50);
    assert!(refused.unwrap_err().message.contains("but does not match it"));
    // The dataset has 40 records, of which some never trained.
    let (most, joined) = join(&now, 3);
    assert_eq!(most, 37);
    joined.unwrap();
}

#[test]
fn a_company_leaves_a_campaign_with_a_revoked_key_and_cannot_join_again() {
    let (mut node, campaign, _) = enrolled();
    let limit = enrolment(node.store(), &campaign).unwrap().unwrap().epsilon_max;
    let wish = joining(campaign, Mode::Isolated, limit);
    node.revoke_helper();
    node.now = OPENS_AT_MS;
    node.driver.step([(node.now, Input::Timer)]).unwrap();
    assert_eq!(contributor::contributions(node.store()).unwrap(), []);
    for request in [wish.clone().dry_run(), wish] {
        let refusal = node.join(request).unwrap_err();
        assert!(refusal.message.contains("was revoked"), "{refusal:?}");
    }
}
