//! Applies the [guards](crate::kernel::guard) to the whole node: which inputs wait or are refused, and what resumes afterwards.

use fieldmark_protocol::machine::{Read, StoreError};

use super::{Machines, NodeCore};
use crate::io::{Command, CommandError, Input, SeriesCommand};
use crate::kernel::context::{Context, Purpose, Work};
use crate::kernel::mark::Mark;
use crate::kernel::own_log;
use crate::registry::announce::{self, Introduction};
use crate::replication::membership;
use crate::series::contributor::Contributor;
use crate::series::restore::probe;
use crate::series::witness;

/// How often a paused node is called, in milliseconds.
pub(super) const PAUSED_TICK_MS: u64 = 250;

impl NodeCore {
    /// Whether an input must be handled later. Commands wait briefly for the peers after a start. The progress of a batch waits for the
    /// clock, because it sets timers.
    pub(crate) fn must_wait(&self, now: u64, input: &Input) -> bool {
        let shared = &self.shared;
        match input {
            Input::Command { command, .. } => self.command_waits(now, command),
            _ if shared.guard.doubt.is_none() => false,
            Input::Done { job, .. } => !matches!(
                shared.jobs.get(job),
                None | Some(Work::Fetch { .. } | Work::Post { .. })
            ),
            Input::Response { request, .. } => {
                matches!(shared.requests.get(request), Some((_, Purpose::Committee { .. })))
            }
            _ => false,
        }
    }

    fn command_waits(&self, now: u64, command: &Command) -> bool {
        let guard = &self.shared.guard;
        match command {
            Command::AsUser(_, command) => self.command_waits(now, command),
            Command::Series(SeriesCommand::Reconcile(_))
                if self.machines.probe.awaits_trusted(now) && !guard.is_catching_up =>
            {
                true
            }
            Command::Membership(membership::Request::Verify { .. })
            | Command::Audit(_)
            | Command::CompanyPolicy(_)
            | Command::News(_)
            | Command::Pull { .. }
            | Command::Reach(_)
            | Command::SetAside(_)
            | Command::Trust(_) => false,
            _ => guard
                .checking_since_ms
                .is_some_and(|at| now.abs_diff(at) < probe::PATIENCE_MS),
        }
    }

    /// The mark after a commit, and whether this node's logs have grown. `store` includes the commit's writes.
    pub(crate) fn next_mark(&self, now: u64, store: &dyn Read) -> Result<Option<(Mark, bool)>, StoreError> {
        if !self.shared.policy.guards {
            return Ok(None);
        }
        let before = Mark::read(store)?.unwrap_or_default();
        let mut records = before.records;
        for (most, key) in records
            .iter_mut()
            .zip([&self.shared.keys.identity, &self.shared.keys.node])
        {
            // A damaged head is repaired when a state machine reads it.
            *most = own_log::length(store, &key.public()).unwrap_or(0).max(*most);
        }
        let mark = Mark {
            serial: before.serial.saturating_add(1),
            at_ms: self.shared.guard.confirmed(now),
            records,
        };
        Ok(Some((mark, records != before.records)))
    }
}

impl Machines {
    pub(super) fn start_guards(&mut self, ctx: &mut Context<'_>) -> Result<(), StoreError> {
        self.own_log.start(ctx)?;
        ctx.shared.guard.is_catching_up = ctx.shared.policy.guards && self.own_log.is_waiting();
        self.probe.start(ctx)?;
        self.clock.start(ctx)
    }

    /// Updates the guards after an input, before any other state machine acts on it.
    pub(super) fn guard(
        &mut self,
        ctx: &mut Context<'_>,
        introduction: &Introduction,
        was_paused: bool,
    ) -> Result<(), StoreError> {
        if self.probe.open_gap(ctx)? {
            self.own_log.start(ctx)?;
            ctx.shared.guard.is_catching_up = true;
            // The gap has ended the reports that were under way.
            ctx.cancel(|work| matches!(work, Work::Trial(_) | Work::Evaluate(_) | Work::Shard(_)));
            self.contributor = Contributor::default();
            self.contributor.start(ctx, &mut self.blobs)?;
            self.consents.changed();
        }
        for peer in self.clock.tick(ctx)? {
            self.sync.compare(ctx, peer)?;
        }
        let has_caught_up = self.own_log.tick(ctx)?;
        if has_caught_up {
            ctx.shared.guard.is_catching_up = false;
            ctx.shared.guard.checking_since_ms = None;
        }
        if self.probe.tick(ctx, &self.own_log)? || has_caught_up {
            announce::introduce(ctx, introduction)?;
        }
        self.probe.close_gap(ctx)?;
        if was_paused && !ctx.is_paused() {
            self.scheduler.clock_changed(ctx.now);
            witness::start(ctx)?;
            self.consents.changed();
        }
        Ok(())
    }
}

/// Refuses a command that would sign a window or spend a budget by a clock that is in doubt.
pub(super) fn refusal(ctx: &Context<'_>, command: &Command) -> Option<CommandError> {
    let doubt = ctx.shared.guard.doubt?;
    let needs_clock = match command {
        Command::Series(SeriesCommand::Reconcile(request)) => request.confirm,
        Command::Series(command) => matches!(
            command,
            SeriesCommand::CreateChallenge { .. } | SeriesCommand::Hold { .. }
        ),
        command => matches!(command, Command::Campaign(_) | Command::Join(_)),
    };
    needs_clock.then(|| doubt.into())
}
