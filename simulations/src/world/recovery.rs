//! Two faults of operation: a store that returns to an earlier commit, and a clock that is wrong for a while.
//!
//! Each fault begins once the node of the previous one runs and may sign again, so a peer that knows a node's log is always reachable.

use std::collections::VecDeque;

use fieldmark_ledger::batch::{self, Phase};
use fieldmark_ledger::store::MemoryStore;
use fieldmark_ledger::tasks;
use fieldmark_node_core::io::Input;
use fieldmark_node_core::kernel::mark::Mark;
use fieldmark_node_core::kernel::own_log;
use fieldmark_node_core::series::restore;
use fieldmark_protocol::machine::{Batch, Store as _, StoreError};

use super::{Happening, World};
use crate::draws::Draws;
use crate::host::EPOCH_MS;
use crate::participant::{HostId, Participant, Role};
use crate::scenario::Scenario;

/// The time before each fault.
const PAUSE_MS: [u64; 2] = [2_000, 8_000];
/// After this time, an owner stops waiting for a record that no peer has received.
const SKIP_AFTER_MS: u64 = 40_000;

#[derive(Debug)]
enum Fault {
    Rollback {
        /// Whether the mark is rolled back too, as with a copy of the whole directory.
        is_whole: bool,
        /// A uniform sample of the states so far, and the number of commits at the last draw.
        state: Option<MemoryStore>,
        commits: u64,
    },
    Clock {
        by_ms: i64,
        restarts: bool,
    },
}

/// The faults of a run.
#[derive(Debug)]
pub(super) struct Recovery {
    planned: VecDeque<(HostId, Fault)>,
    /// The host of the fault that is under way.
    victim: Option<HostId>,
    /// When that fault ends at the earliest, or the next begins.
    due_ms: u64,
    ended_ms: u64,
    draws: Draws,
}

impl Recovery {
    pub(super) fn new(scenario: &Scenario, seed: u64, participants: &[Participant]) -> Self {
        let plan = scenario.recovery.clone().unwrap_or_default();
        let mut draws = Draws::of(seed, "recovery");
        let mut planned = VecDeque::new();
        let active = participants
            .iter()
            .take_while(|one| one.role != Role::Relay)
            .count();
        for number in 0..plan.rollbacks + plan.clock_steps {
            let fault = if number < plan.rollbacks {
                Fault::Rollback {
                    is_whole: draws.below(2) == 0,
                    state: None,
                    commits: 0,
                }
            } else {
                let size_ms = (120_000_i64 << draws.below(16)).min(40 * 86_400_000);
                Fault::Clock {
                    by_ms: if draws.below(2) == 0 { size_ms } else { -size_ms },
                    restarts: draws.below(2) == 0,
                }
            };
            planned.insert(draws.index(planned.len() + 1), (draws.index(active), fault));
        }
        Self {
            planned,
            victim: None,
            due_ms: draws.within(PAUSE_MS),
            ended_ms: 0,
            draws,
        }
    }
}

impl World {
    pub(super) fn has_guards(&self, at: HostId) -> bool {
        match &self.scenario.recovery {
            Some(plan) => !plan.unguarded,
            // Acquainted nodes stand for nodes that are already running, so their first start must not wait for peers.
            None => !self.scenario.acquainted || self.host(at).life > 0,
        }
    }

    /// Offers a host's present state to its planned rollbacks, by reservoir sampling.
    pub(super) fn sample_state(&mut self, at: HostId) {
        let Some(host) = self.hosts.get(at) else { return };
        for (_, fault) in self
            .recovery
            .planned
            .iter_mut()
            .filter(|(victim, _)| *victim == at)
        {
            if let Fault::Rollback { state, commits, .. } = fault
                && std::mem::replace(commits, host.control.commits()) != *commits
                && (state.is_none() || self.recovery.draws.below(*commits) == 0)
            {
                *state = Some(host.disk().snapshot());
            }
        }
    }

    /// Begins or ends a fault, if that is due.
    pub(super) fn advance_recovery(&mut self) -> Result<(), StoreError> {
        if self.now < self.recovery.due_ms {
            return Ok(());
        }
        if let Some(at) = self.recovery.victim {
            return self.end_fault(at);
        }
        let Some((at, fault)) = self.recovery.planned.pop_front() else {
            return Ok(());
        };
        self.recovery.victim = Some(at);
        self.recovery.due_ms = self.now + self.recovery.draws.within([3_000, 7_000]);
        match fault {
            Fault::Rollback { is_whole, state, .. } => {
                self.roll_back(at, state.unwrap_or_default(), is_whole)?
            }
            Fault::Clock { by_ms, restarts } => {
                if restarts {
                    self.restart_with(at, self.host(at).disk().snapshot());
                }
                self.step_clock(at, by_ms);
            }
        }
        Ok(())
    }

    fn end_fault(&mut self, at: HostId) -> Result<(), StoreError> {
        if self.host(at).wrong_by_ms != 0 {
            self.step_clock(at, -self.host(at).wrong_by_ms);
        }
        if own_log::awaited(self.host(at).disk())?.is_none() {
            self.recovery.victim = None;
            self.recovery.ended_ms = self.now;
            self.recovery.due_ms = self.now + self.recovery.draws.within(PAUSE_MS);
        } else if self.now > self.recovery.due_ms + SKIP_AFTER_MS {
            self.log(at, format_args!("skips catching up"));
            let (mut store, mut writes) = (self.host(at).disk().snapshot(), Batch::new());
            own_log::nothing_missing(&mut writes);
            store.commit(&writes)?;
            self.restart_with(at, store);
        }
        Ok(())
    }

    fn roll_back(&mut self, at: HostId, mut store: MemoryStore, is_whole: bool) -> Result<(), StoreError> {
        let role = self.host(at).participant.role;
        // Nothing can reveal a report whose charge, mark and receipt are all lost.
        let is_whole =
            is_whole && !(self.workload.owners.are_receipts_lost && matches!(role, Role::Company(_)));
        self.workload.owners.are_receipts_lost |= role == Role::Aggregator(0);
        let inside = Mark::read(&store)?.unwrap_or_default();
        self.log(
            at,
            format_args!(
                "rolls back to commit {}, with its mark: {is_whole}",
                inside.serial
            ),
        );
        if is_whole {
            self.host_mut(at).mark = inside;
        }
        let host = self.host(at);
        if let Some(writes) = restore::check(
            &store,
            &host.mark,
            &host.participant.identity(),
            host.clock(self.now),
        )? {
            store.commit(&writes)?;
        }
        self.restart_with(at, store);
        Ok(())
    }

    fn restart_with(&mut self, at: HostId, store: MemoryStore) {
        self.counters.crashes += 1;
        self.end_host(at);
        self.host_mut(at).replace_store(store);
        let when = self.now + self.recovery.draws.within([500, 2_000]);
        self.queue.plan(when, Happening::Start { host: at });
    }

    fn step_clock(&mut self, at: HostId, by_ms: i64) {
        self.log(at, format_args!("clock steps by {by_ms} ms"));
        let host = self.host_mut(at);
        host.wrong_by_ms += by_ms;
        if host.is_up() {
            host.inbox.insert(0, Input::ClockStepped { by_ms });
            self.deliver(at, Input::Timer);
        }
    }

    /// What is missing until a window that opened after the last fault is released with every company's report.
    pub(super) fn unrecovered(&self) -> Result<Option<String>, StoreError> {
        if self.recovery.victim.is_some() || !self.recovery.planned.is_empty() {
            return Ok(Some("injected faults are still pending".to_owned()));
        }
        for host in self
            .hosts
            .iter()
            .filter(|host| host.participant.role == Role::Operator)
        {
            for view in tasks::tasks(host.disk())? {
                if view.task.scores_requests() && view.task.opens_at_ms > EPOCH_MS + self.recovery.ended_ms {
                    let batch = batch::batch(host.disk(), view.batch())?;
                    if batch.phase == Phase::Released
                        && batch
                            .transcript()
                            .is_some_and(|agreed| agreed.count == self.scenario.companies)
                    {
                        return Ok(None);
                    }
                }
            }
        }
        Ok(Some("the series has not gone on".to_owned()))
    }
}
