//! The users of a scenario with rollbacks. Each acts on what its node shows, and so repeats whatever a rollback has undone.
//!
//! The operator creates a feedback series and some challenges, and companies join all that their nodes allow. When reconciling, a
//! company admits only what a receipt proves, unless the leader has lost its receipts.

use std::collections::BTreeMap;

use fieldmark_api::budgets::{OTHER_SERIES, Reconcile, Reconciliation};
use fieldmark_ledger::tasks;
use fieldmark_node_core::io::{Command, CommandError, CommandId, Reply, SeriesCommand};
use fieldmark_node_core::privacy::datasets;
use fieldmark_node_core::series::join::{Join, Target, TrafficChoice};
use fieldmark_node_core::series::{contributor, feedback, restore};
use fieldmark_node_core::specs::challenges::Draft;
use fieldmark_protocol::PublicKey;
use fieldmark_protocol::machine::StoreError;

use super::{Action, Workload};
use crate::host::Host;
use crate::participant::{HostId, Role};
use crate::ports::Ports;
use crate::scenario::Scenario;

const SERIES: &str = "live";
const CHALLENGES: u64 = 4;
/// How often an owner acts, in virtual milliseconds.
const ACT_MS: u64 = 1_000;

/// What the owners remember.
#[derive(Debug, Default)]
pub(crate) struct Owners {
    pub(super) are_active: bool,
    pub(crate) are_receipts_lost: bool,
    /// What each company's node has last listed to be reconciled.
    listed: BTreeMap<PublicKey, Reconciliation>,
}

/// The dataset that pays for the series of this name.
pub(crate) fn dataset_for(series: &str) -> &'static str {
    if series == SERIES { "served.live" } else { "field" }
}

impl Owners {
    pub(super) fn new(scenario: &Scenario) -> Self {
        Self {
            are_active: scenario.recovery.is_some(),
            ..Self::default()
        }
    }

    pub(super) fn replied(&mut self, host: &Host, result: &Result<Reply, CommandError>) {
        if let Some(listed) = result
            .as_ref()
            .ok()
            .and_then(Reply::value::<Reconciliation>)
            .filter(|listed| !listed.is_reconciled)
        {
            self.listed.insert(host.participant.identity(), listed);
        }
    }

    fn reconcile(&mut self, company: &Host) -> Reconcile {
        let Some(listed) = self.listed.remove(&company.participant.identity()) else {
            return Reconcile::default();
        };
        let joined = listed
            .series
            .iter()
            .filter(|series| series.receipts > 0 || self.are_receipts_lost);
        Reconcile {
            joined: joined
                .map(|series| (series.name.clone(), dataset_for(&series.name).to_owned()))
                .collect(),
            not_joined: Vec::from_iter((!self.are_receipts_lost).then(|| OTHER_SERIES.to_owned())),
            confirm: true,
            ..Reconcile::default()
        }
    }

    fn contribute(&mut self, now: u64, company: &Host) -> Result<Vec<Command>, StoreError> {
        let store = company.disk();
        let (windows, challenges): (Vec<_>, Vec<_>) = tasks::tasks(store)?
            .into_iter()
            .partition(|view| view.task.name == SERIES);
        let mut commands = Vec::new();
        if let Some(latest) = windows.first()
            && feedback::enrolments(store)?.is_empty()
        {
            commands.push(
                Join::with_traffic(latest.id, TrafficChoice::default())
                    .open()
                    .distinct_traffic()
                    .into(),
            );
        }
        if restore::reconciled(store)?.is_err() {
            commands.push(SeriesCommand::Reconcile(self.reconcile(company)).into());
        }
        for view in challenges
            .iter()
            .filter(|view| company.clock(now) < view.task.closes_at_ms)
        {
            if contributor::kept(store, view.batch())?.is_none() {
                let join = Join::with_dataset(Target::Window(view.id), dataset_for(&view.task.name));
                commands.push(join.distinct_traffic().into());
            }
        }
        Ok(commands)
    }
}

impl Workload {
    /// What the owners ask of their nodes now.
    pub(super) fn look_as_owners(
        &mut self,
        now: u64,
        hosts: &[Host],
        ports: &Ports,
    ) -> Result<Vec<(HostId, CommandId, Command)>, StoreError> {
        let mut asked = Vec::new();
        for (at, user) in hosts
            .iter()
            .enumerate()
            .filter(|(_, host)| host.is_up() && now.is_multiple_of(ACT_MS))
        {
            let commands = match user.participant.role {
                Role::Operator => Vec::from_iter(self.operate(now, user, hosts, ports)),
                Role::Company(_) if datasets::dataset(user.disk(), "field")?.is_none() => {
                    Vec::from_iter(self.command(now, Action::AddDataset, user, hosts, ports)?)
                }
                Role::Company(_) => self.owners.contribute(now, user)?,
                _ => Vec::new(),
            };
            for command in commands {
                self.next += 1;
                asked.push((at, self.next, command));
            }
        }
        Ok(asked)
    }

    /// The series first, and then one challenge after the other.
    fn operate(&mut self, now: u64, user: &Host, hosts: &[Host], ports: &Ports) -> Option<Command> {
        let seconds = self.plan.window_ms.div_ceil(ACT_MS);
        let elapsed = now / ACT_MS - 1;
        let number = elapsed / seconds;
        if !elapsed.is_multiple_of(seconds) || number > CHALLENGES {
            return None;
        }
        let mut spec = self.spec(user, hosts, ports);
        spec.window_seconds = seconds;
        spec.name = format!("challenge-{number}");
        if number == 0 {
            SERIES.clone_into(&mut spec.name);
            spec.feedback = toml::from_str(&format!(
                "period_seconds = {}\nwindows = 10000\nrate = 1.0",
                seconds + 2
            ))
            .ok();
        }
        match Draft(&spec).resolve(user.disk(), user.clock(now)) {
            Ok((mut task, challenge)) => {
                task.patience_ms = self.plan.patience_ms;
                Some(Command::Series(SeriesCommand::CreateChallenge {
                    task,
                    challenge,
                }))
            }
            Err(error) => {
                self.violations
                    .push(format!("no challenge fits the scenario: {error}"));
                None
            }
        }
    }
}
