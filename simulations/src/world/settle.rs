//! When a run is over: nothing more is to come, the batch has ended everywhere, and the ledgers are one.

use fieldmark_ledger::batch::{self, Phase};
use fieldmark_ledger::effect::ledger_digest;
use fieldmark_ledger::frontier::RecordIndex;
use fieldmark_ledger::{campaigns, log};
use fieldmark_node_core::aggregation::shares;
use fieldmark_node_core::series::campaigns::{Stage, progress};
use fieldmark_node_core::series::contributor::{State, contributions};
use fieldmark_protocol::machine::StoreError;
use fieldmark_protocol::{PublicKey, RecordId};

use super::{Ended, SETTLE_MS, World};
use crate::checkers::campaigns::needs_shares;
use crate::checkers::{Evidence, Witness};
use crate::host::Host;
use crate::participant::{HostId, Role};

/// How long after the committee's time is up a batch in mid-reveal is watched.
const STUCK_MS: u64 = 20_000;

fn is_over(state: &State) -> bool {
    matches!(state, State::Counted | State::Refunded | State::Failed)
}

/// The state of a campaign on a host, unless it is over there.
fn unfinished(host: &Host, campaign: &RecordId) -> Result<Option<&'static str>, StoreError> {
    let Some(view) = campaigns::campaign(host.disk(), campaign)? else {
        return Ok(None);
    };
    let course = progress(host.disk(), &view)?;
    if course.stage != Stage::Finished {
        return Ok((course.stage != Stage::Stopped).then_some(course.stage.name()));
    }
    if needs_shares(host.disk(), host.participant.role, campaign)? {
        for round in &course.released {
            if !shares::missing(host.disk(), &round.task)?.is_empty() {
                return Ok(Some("waiting for the blob of a share"));
            }
        }
    }
    Ok(None)
}

impl World {
    /// The host that leads the committee.
    fn leader(&self) -> HostId {
        let leads = |host: &Host| host.participant.role == Role::Aggregator(0);
        self.hosts.iter().position(leads).unwrap_or(0)
    }

    /// What is still to come, cheapest to find first.
    pub(super) fn unsettled(&self) -> Result<Option<String>, StoreError> {
        let no = |reason: &str| Ok(Some(reason.to_owned()));
        if self.scenario.recovery.is_some() {
            return self.unrecovered();
        }
        if !self.workload.is_over() {
            return no("users are still waiting");
        }
        if let Some(reason) = self.workload.market.unsettled(&self.hosts)? {
            return no(&reason);
        }
        if !self.faults.are_over(self.now) || self.hosts.iter().any(|host| !host.is_up() && !host.gone) {
            return no("injected faults are still pending");
        }
        let Some(posed) = self.workload.posed else {
            return no("no challenge was created");
        };
        if self.now < self.last_record_ms + SETTLE_MS {
            return no("records are still arriving");
        }
        if self.bootstrap.is_some_and(|host| !self.host(host).gone) {
            return no("the bootstrap node is still running");
        }
        let is_honest = |host: &&Host| host.participant.honest() && !host.gone;
        let honest = || self.hosts.iter().filter(is_honest);
        for host in honest() {
            let name = &host.participant.name;
            if posed.task.is_none()
                && let Some(state) = unfinished(host, &posed.challenge)?
            {
                return no(&format!("at {name} the campaign is {state}"));
            }
            let mut stuck = Vec::new();
            for task in posed.tasks(host.disk())? {
                let view = batch::batch(host.disk(), task.batch())?;
                let summed = !view.aggregates.is_empty()
                    || task.task.has_share_blobs()
                    || self.adversaries.contains_key(&self.leader());
                // In mid-reveal nothing more is to come once the committee's time is up.
                let is_late = host.clock(self.now) > task.task.due_at_ms() + STUCK_MS;
                let is_stuck = view.phase == Phase::Shares && is_late;
                let ended = match view.phase {
                    Phase::Released => summed,
                    Phase::Aborted => true,
                    _ => is_stuck,
                };
                if is_stuck {
                    stuck.push(view.batch);
                }
                if !ended {
                    return no(&format!("at {name} the batch is {:?}", view.phase));
                }
            }
            for contribution in contributions(host.disk())? {
                if !stuck.contains(&contribution.batch()) && !is_over(&contribution.state) {
                    return no(&format!("at {name} the contribution is {:?}", contribution.state));
                }
            }
            for face in self.hosts.iter().filter(|host| host.participant.role.is_face()) {
                if log::fork(host.disk(), &face.participant.identity())?.is_none() {
                    return no(&format!("{name} does not know of the fork"));
                }
            }
        }
        let mut first = None;
        for host in honest() {
            let digest = ledger_digest(host.disk())?;
            if *first.get_or_insert(digest) != digest {
                return no(&format!("the ledger of {} differs", host.participant.name));
            }
        }
        Ok(None)
    }

    /// What every node says it holds, which it keeps in memory, is what lies on its disk.
    fn look_at_holdings(&mut self) {
        for host in self.hosts.iter().filter(|host| host.is_up()) {
            let held =
                RecordIndex::load(host.disk(), &host.participant.node_key()).map(|held| held.holdings());
            if held.as_ref().ok() != host.holdings.as_ref() {
                let (name, told) = (&host.participant.name, host.holdings);
                self.violations
                    .push(format!("{name} reports {told:?}, but its disk has {held:?}"));
            }
        }
    }

    /// Takes the world apart for the checkers.
    pub(super) fn end(mut self) -> Ended {
        self.violations.append(&mut self.workload.violations);
        self.violations.append(&mut self.ports.truth.violations);
        self.look_at_holdings();
        let faces = self.hosts.iter().filter(|host| host.participant.role.is_face());
        let mut equivocators: Vec<PublicKey> = faces.map(|face| face.participant.identity()).collect();
        equivocators.dedup();
        let deeds = self.hosts.iter().filter_map(|host| host.participant.deed);
        let deeds = deeds.map(|deed| deed.name().to_owned()).collect();
        let commits = |host: &Host| (host.participant.name.clone(), host.control.commits());
        let commits = self.hosts.iter().map(commits).collect();
        let machines = u64::try_from(self.hosts.len()).unwrap_or(u64::MAX);
        let witness = |(at, host): (HostId, Host)| Witness {
            host: at,
            identity: host.participant.identity(),
            participant: host.participant.clone(),
            store: host.into_disk().into_store(),
        };
        let hosts = self.hosts.into_iter().enumerate();
        let hosts = hosts.filter(|(_, host)| !host.participant.role.is_face() && !host.gone);
        let hosts = hosts.map(witness);
        let (witnesses, others) = hosts.partition(|witness: &Witness| witness.participant.honest());
        let evidence = Evidence {
            witnesses,
            others,
            uploads: self.uploads,
            reported: self.reported,
            results: self.results,
            secrets: self.secrets,
            equivocators,
            acknowledged: self.workload.acknowledged,
            receipts: self.receipts,
            truth: self.ports.truth,
            posed: self.workload.posed,
            dealings: self.workload.market.dealings,
            epsilon_max: self.scenario.challenge.budget_epsilon,
            trust: self.trust,
            expect: self.scenario.challenge.expect,
        };
        Ended {
            virtual_ms: self.now,
            evidence,
            violations: self.violations,
            counters: self.counters,
            lost: self.network.lost(),
            machines,
            commits,
            deeds,
            journal: self.journal,
        }
    }
}
