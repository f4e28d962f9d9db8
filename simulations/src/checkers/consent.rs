//! No report leaves without a valid consent. The checker reads the owner's commands and signed records, never the node's consents.

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_ledger::series::Series;
use fieldmark_ledger::tasks::TaskView;
use fieldmark_node_core::io::{Command, CommandId, SeriesCommand};
use fieldmark_node_core::series::join::Target;
use fieldmark_protocol::machine::Read;
use fieldmark_protocol::{PublicKey, RecordId};

/// What the owner of one node has agreed to.
#[derive(Debug, Default)]
pub(crate) struct Consents {
    /// Commands without a reply. A join among them counts, because a crash can lose the reply.
    pending: BTreeMap<CommandId, Command>,
    /// Accepted commands, oldest first.
    accepted: Vec<Command>,
    /// Withdrawals that the node has reported so far. Its disk can be ahead, because one commit covers several inputs.
    pub(crate) withdrawals: BTreeSet<RecordId>,
    pub(crate) trusted: BTreeSet<PublicKey>,
}

impl Consents {
    pub(crate) fn requested(&mut self, id: CommandId, command: &Command) {
        self.pending.insert(id, command.clone());
    }

    pub(crate) fn replied(&mut self, id: CommandId, is_accepted: bool) {
        match self.pending.remove(&id).filter(|_| is_accepted) {
            Some(Command::Trust(policy)) => self.trusted = policy.aggregators,
            other => self.accepted.extend(other),
        }
    }

    /// What a report to this task lacks, if anything.
    pub(crate) fn missing(&self, store: &dyn Read, view: &TaskView) -> Option<&'static str> {
        let series = |id: &RecordId| Series::of(store, id).ok().flatten();
        let stop = series(&view.id).and_then(|series| series.stopped);
        if stop.is_some_and(|stop| self.withdrawals.contains(&stop.id)) {
            return Some("a running series");
        }
        let task = &view.task;
        let first = |id: &RecordId| series(id).map_or(*id, |series| series.id);
        let own = first(&task.campaign_id().unwrap_or(view.id));
        // Whether a command gives or withdraws the consent to this task; `None` if it does neither.
        let gives = |command: &Command| match command {
            Command::Join(join) if !join.is_dry_run => match join.target {
                Target::Window(task) => task == view.id,
                Target::Following(id) | Target::Feedback(id) | Target::Campaign(id) => first(&id) == own,
            }
            .then_some(true),
            Command::Series(SeriesCommand::Leave { task }) if first(task) == own => Some(false),
            _ => None,
        };
        let is_pending = self.pending.values().any(|command| gives(command) == Some(true));
        if !is_pending && self.accepted.iter().rev().find_map(gives) != Some(true) {
            return Some("its owner's consent");
        }
        let mut committee = task.committee.iter();
        (!committee.any(|member| self.trusted.contains(&member.identity))).then_some("a trusted aggregator")
    }
}
