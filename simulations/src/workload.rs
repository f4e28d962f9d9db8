//! The workload of the simulated nodes: researchers publish, the operator opens a challenge once it knows the models and the
//! committee, companies add their datasets and join, and both faces of an equivocator publish.
//!
//! A user whose node crashed before it answered asks again after the restart.

use std::collections::BTreeMap;

use fieldmark_ledger::tasks::TaskView;
use fieldmark_ledger::{campaigns as ledger_campaigns, tasks};
use fieldmark_node_core::aggregation::committee::CertifiedCommittee;
use fieldmark_node_core::io::{
    Command, CommandError, CommandId, DatasetSketch, PrivacyCommand, RegistryCommand, Reply, SeriesCommand,
    SourceBudget,
};
use fieldmark_node_core::series::join::{Join, Target};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::manifest::HEAD_FILE;
use fieldmark_protocol::release::{Artifact, Release, TensorSpec};
use fieldmark_protocol::task::SKEW_MS;

use crate::draws::Draws;
use crate::equivocator;
use crate::host::Host;
use crate::participant::{HostId, Participant, Role};
use crate::ports::Ports;
use crate::scenario::{CampaignPlan, ChallengePlan, Scenario};

pub(crate) mod market;
pub(crate) mod owners;
mod posing;

use market::Market;
use owners::Owners;

/// How often users look at their nodes, in virtual milliseconds.
pub(crate) const LOOK_MS: u64 = 200;
/// From the signing of a challenge to the opening of its window.
const LEAD_MS: u64 = 500;

/// What a user wants to do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Action {
    Publish,
    AddDataset,
    Create,
    Join,
    Stop,
}

/// How far it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Progress {
    /// From then on.
    Due(u64),
    /// A joining company learnt of the task and thinks until then.
    Thinking(u64),
    Asked(CommandId),
    Done,
}

#[derive(Debug)]
struct Plan {
    host: HostId,
    action: Action,
    progress: Progress,
    thinks_ms: u64,
}

/// The challenge or campaign as it was acknowledged.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Posed {
    /// The Challenge record, or the Campaign record.
    pub(crate) challenge: RecordId,
    /// The challenge's Task record. The tasks of a campaign are signed as it goes on.
    pub(crate) task: Option<RecordId>,
    /// By the operator's clock.
    pub(crate) opens_at_ms: u64,
    pub(crate) closes_at_ms: u64,
}

impl Posed {
    /// The tasks that a node knows.
    pub(crate) fn tasks(&self, store: &dyn Read) -> Result<Vec<TaskView>, StoreError> {
        match self.task {
            Some(task) => Ok(tasks::task(store, &task)?.into_iter().collect()),
            None => match ledger_campaigns::campaign(store, &self.challenge)? {
                Some(campaign) => ledger_campaigns::steps(store, &campaign),
                None => Ok(Vec::new()),
            },
        }
    }
}

/// All users.
#[derive(Debug)]
pub(crate) struct Workload {
    plans: Vec<Plan>,
    plan: ChallengePlan,
    campaign: Option<CampaignPlan>,
    next: CommandId,
    draws: Draws,
    /// Models by who published them.
    published: BTreeMap<HostId, RecordId>,
    models: usize,
    window: [u64; 2],
    pub(crate) market: Market,
    pub(crate) owners: Owners,
    pub(crate) posed: Option<Posed>,
    pub(crate) acknowledged: Vec<RecordId>,
    pub(crate) violations: Vec<String>,
}

impl Workload {
    /// The users of all participants; `models` are published already.
    pub(crate) fn new(
        scenario: &Scenario,
        seed: u64,
        participants: &[Participant],
        models: &[RecordId],
    ) -> Self {
        let mut draws = Draws::of(seed, "script");
        let [adds, creates, thinks] = if scenario.acquainted {
            [[0, 300], [100, 600], [0, 700]]
        } else {
            [[500, 4_000], [3_000, 5_000], [0, 2_500]]
        };
        // Of a stream of its own, so that what else a seed draws stays as it was.
        let stopped = scenario.campaign.as_ref().map_or(0, |plan| plan.stopped_percent);
        let stops = Draws::of(seed, "stop").below(100) < stopped;
        let mut plans = Vec::new();
        for (host, participant) in participants.iter().enumerate() {
            let mut add = |action, range| {
                let (progress, thinks_ms) = (Progress::Due(draws.within(range)), draws.within(thinks));
                plans.push(Plan {
                    host,
                    action,
                    progress,
                    thinks_ms,
                });
            };
            match participant.role {
                Role::Operator => {
                    add(Action::Create, creates);
                    if stops {
                        add(Action::Stop, [3_000, 20_000]);
                    }
                }
                Role::Researcher(_) => add(Action::Publish, [1_000, 4_000]),
                Role::Company(_) => {
                    add(Action::AddDataset, adds);
                    add(Action::Join, [0, 0]);
                }
                Role::Face { .. } => add(Action::Publish, [3_000, 12_000]),
                Role::Aggregator(_) | Role::Relay => {}
            }
        }
        Self {
            plans,
            plan: scenario.challenge.clone(),
            campaign: scenario.campaign.clone(),
            next: 0,
            draws,
            published: models.iter().copied().enumerate().collect(),
            models: usize::try_from(scenario.researchers).unwrap_or(usize::MAX),
            window: [0; 2],
            market: (scenario.access.as_ref())
                .map_or_else(Market::default, |plan| Market::new(plan, seed, participants)),
            owners: Owners::new(scenario),
            posed: None,
            acknowledged: Vec::new(),
            violations: Vec::new(),
        }
    }

    /// Whether every user is done.
    pub(crate) fn is_over(&self) -> bool {
        self.plans.iter().all(|plan| plan.progress == Progress::Done)
    }

    /// What users ask of their nodes now.
    ///
    /// # Errors
    /// [`StoreError`] when a store is damaged.
    pub(crate) fn look(
        &mut self,
        now: u64,
        hosts: &[Host],
        ports: &Ports,
    ) -> Result<Vec<(HostId, CommandId, Command)>, StoreError> {
        if self.owners.are_active {
            return self.look_as_owners(now, hosts, ports);
        }
        let mut asked = self.market.look(now, hosts, self.posed)?;
        for at in 0..self.plans.len() {
            let Some(plan) = self.plans.get(at) else { continue };
            let (host, action, thinks_ms) = (plan.host, plan.action, plan.thinks_ms);
            let due = match plan.progress {
                Progress::Due(due) | Progress::Thinking(due) => due,
                Progress::Asked(_) | Progress::Done => continue,
            };
            let thinking = matches!(plan.progress, Progress::Thinking(_));
            let Some(user) = hosts.get(host).filter(|h| h.is_up() && now >= due) else {
                continue;
            };
            if action == Action::Join && !thinking {
                if self.may_join(user, now)? {
                    self.advance(at, Progress::Thinking(now + thinks_ms));
                }
                continue;
            }
            let Some(command) = self.command(now, action, user, hosts, ports)? else {
                continue;
            };
            self.next += 1;
            asked.push((host, self.next, command));
            self.advance(at, Progress::Asked(self.next));
        }
        Ok(asked)
    }

    fn advance(&mut self, at: usize, progress: Progress) {
        if let Some(plan) = self.plans.get_mut(at) {
            plan.progress = progress;
        }
    }

    /// Whether a company's node knows the task and its data, and has its grants or can no longer get them.
    fn may_join(&self, user: &Host, now: u64) -> Result<bool, StoreError> {
        let Some(posed) = self.posed else { return Ok(false) };
        let task = match posed.task {
            Some(task) => tasks::task(user.disk(), &task)?.map(|view| view.task),
            None => {
                ledger_campaigns::campaign(user.disk(), &posed.challenge)?.map(|view| view.campaign.round)
            }
        };
        let Some(task) = task else { return Ok(false) };
        // A real node's HTTP layer waits for the certificates in the same way.
        let known = CertifiedCommittee::check(user.disk(), &task)?
            .err()
            .is_none_or(|error| error.is_permanent());
        let is_decided = self.market.has_access(user, now)? || user.clock(now) >= posed.closes_at_ms;
        Ok(known
            && is_decided
            && fieldmark_node_core::privacy::datasets::dataset(user.disk(), "field")?.is_some())
    }

    fn command(
        &mut self,
        now: u64,
        action: Action,
        user: &Host,
        hosts: &[Host],
        ports: &Ports,
    ) -> Result<Option<Command>, StoreError> {
        Ok(match (action, user.participant.role) {
            (Action::Publish, Role::Researcher(number)) => {
                let restricted = self.market.release_of(user.participant.identity());
                let has_head = self.campaign.as_ref().is_some_and(|plan| plan.head);
                Some(Command::Registry(RegistryCommand::Publish(
                    restricted.unwrap_or_else(|| model(number, has_head)),
                )))
            }
            (Action::Publish, Role::Face { half, .. }) => Some(Command::Registry(RegistryCommand::Publish(
                equivocator::story(release(&user.participant.name), half),
            ))),
            (Action::AddDataset, Role::Company(number)) => {
                let host = hosts
                    .iter()
                    .position(|h| h.participant.role == Role::Company(number))
                    .unwrap_or(0);
                // The others go on, so that a report beyond the first company's budget would be released.
                let factor = if self.owners.are_active && number > 0 {
                    2.0
                } else {
                    1.0
                };
                Some(Command::Privacy(PrivacyCommand::AddDataset {
                    dataset: ports.dataset(host),
                    sketch: DatasetSketch::default(),
                    budget: SourceBudget {
                        epsilon: Some(factor * self.plan.budget_epsilon),
                        delta: Some(self.plan.delta),
                        order: None,
                    },
                }))
            }
            (Action::Create, _) => self.create(now, user, hosts, ports)?,
            (Action::Join, _) => self.posed.map(|posed| {
                let join = match posed.task {
                    Some(task) => Join::with_dataset(Target::Window(task), "field"),
                    None => Join::with_dataset(Target::Campaign(posed.challenge), "field")
                        .limited(self.plan.budget_epsilon)
                        .open(),
                };
                Command::from(join.distinct_traffic())
            }),
            (Action::Stop, _) => self.posed.map(|posed| {
                Command::Series(SeriesCommand::Stop {
                    series: posed.challenge,
                    reason: "enough".to_owned(),
                })
            }),
            _ => None,
        })
    }

    /// A node answered.
    pub(crate) fn replied(
        &mut self,
        host: &Host,
        now: u64,
        id: CommandId,
        result: Result<Reply, CommandError>,
    ) {
        self.owners.replied(host, &result);
        self.market.replied(now, id, result.as_ref().err());
        let Some(at) = self
            .plans
            .iter()
            .position(|plan| plan.progress == Progress::Asked(id))
        else {
            return;
        };
        let Some(plan) = self.plans.get(at) else { return };
        let (at_host, action) = (plan.host, plan.action);
        self.advance(at, Progress::Done);
        match (action, result) {
            (_, Ok(Reply::Recorded(ids))) => {
                if !host.participant.role.is_face() {
                    self.acknowledged.extend(&ids);
                }
                self.recorded(at_host, action, host.participant.role, &ids);
            }
            (_, Ok(_)) => {}
            // A campaign that was over before somebody joined or stopped it.
            (Action::Join | Action::Stop, Err(_)) if self.campaign.is_some() => {}
            // A publisher's agreement has not reached the operator yet.
            (Action::Create, Err(error)) if error.message.contains("has not agreed") => {
                self.advance(at, Progress::Due(now + LEAD_MS));
            }
            // A company that learnt of the task too late.
            (Action::Join, Err(_)) if host.clock(now) + SKEW_MS >= self.window[1] => {}
            (_, Err(error)) => {
                self.violations
                    .push(format!("{} could not {action:?}: {error}", host.participant.name));
            }
        }
    }

    fn recorded(&mut self, host: HostId, action: Action, role: Role, ids: &[RecordId]) {
        match (action, role, ids) {
            (Action::Publish, Role::Researcher(_), [release]) => {
                self.published.insert(host, *release);
                self.market.published(host, *release);
            }
            // A campaign has no task yet, and leaves the window at zero.
            (Action::Create, _, [first, task @ ..]) => {
                let [opens_at_ms, closes_at_ms] = self.window;
                self.posed = Some(Posed {
                    challenge: *first,
                    task: task.first().copied(),
                    opens_at_ms,
                    closes_at_ms,
                });
            }
            _ => {}
        }
    }

    /// A node started again: what it was asked and did not answer is asked again.
    pub(crate) fn restarted(&mut self, host: HostId, now: u64) {
        self.market.restarted(host, now);
        let draws = &mut self.draws;
        for plan in self.plans.iter_mut().filter(|plan| plan.host == host) {
            if let Progress::Asked(_) = plan.progress {
                let due = now + draws.within([100, 1_000]);
                let join = plan.action == Action::Join;
                plan.progress = if join {
                    Progress::Thinking(due)
                } else {
                    Progress::Due(due)
                };
            }
        }
    }
}

/// A researcher's release.
pub(crate) fn model(number: u64, has_head: bool) -> Release {
    let mut model = release(&format!("model-{number}"));
    if has_head {
        // Artifacts are sorted by path.
        let head = Artifact {
            path: HEAD_FILE.to_owned(),
            blake3: ContentHash::of(b"head"),
            sha256: ContentHash::of(b"head as SHA-256"),
            size: 1_000,
        };
        model.artifacts.insert(0, head);
    }
    model
}

/// A release of one file.
pub(crate) fn release(name: &str) -> Release {
    let tensor = |name: &str, size| TensorSpec {
        name: name.to_owned(),
        datatype: "FP32".to_owned(),
        shape: vec![-1, size],
    };
    let artifact = Artifact {
        path: "model.pt".to_owned(),
        blake3: ContentHash::of(name.as_bytes()),
        sha256: ContentHash::of(&[name.as_bytes(), b" as SHA-256"].concat()),
        size: 1_000_000,
    };
    Release {
        name: name.to_owned(),
        version: "1.0.0".to_owned(),
        runtime: "torchscript".into(),
        entry: artifact.path.clone(),
        artifacts: vec![artifact],
        inputs: vec![tensor("image", 64)],
        outputs: vec![tensor("logits", 10)],
        labels: (0..10).map(|label| label.to_string()).collect(),
        license: "Apache-2.0".to_owned(),
        tags: vec!["simulated".to_owned()],
        task: "image-classification".to_owned(),
        summary: "A simulated model.".to_owned(),
        parent: None,
        reference: Vec::new(),
        input_reference: Vec::new(),
        described: false,
        trained: None,
        mark: Default::default(),
        decision: Default::default(),
        origin: None,
        restriction: None,
        languages: Vec::new(),
    }
}
