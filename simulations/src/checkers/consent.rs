//! No report leaves without a valid consent. The checker knows only the owner's commands, and reads none of the node's state.

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_ledger::tasks::TaskView;
use fieldmark_node_core::io::{Command, CommandId, SeriesCommand};
use fieldmark_node_core::series::campaigns::Request;
use fieldmark_protocol::{PublicKey, RecordId};

/// What the owner of one node has agreed to.
#[derive(Debug, Default)]
pub(crate) struct Consents {
    /// Commands without a reply. A join among them counts, because a crash can lose the reply.
    pending: BTreeMap<CommandId, Command>,
    /// Tasks and campaigns.
    joined: BTreeSet<RecordId>,
    pub(crate) trusted: BTreeSet<PublicKey>,
}

impl Consents {
    pub(crate) fn requested(&mut self, id: CommandId, command: &Command) {
        self.pending.insert(id, command.clone());
    }

    pub(crate) fn replied(&mut self, id: CommandId, is_accepted: bool) {
        match self.pending.remove(&id).filter(|_| is_accepted) {
            Some(Command::Trust(policy)) => self.trusted = policy.aggregators,
            Some(Command::Series(SeriesCommand::Leave { task })) => {
                self.joined.retain(|joined| *joined != task)
            }
            other => self.joined.extend(other.as_ref().and_then(joins)),
        }
    }

    /// What a report to this task lacks, if anything.
    pub(crate) fn missing(&self, view: &TaskView) -> Option<&'static str> {
        let task = &view.task;
        let subject = task.training.as_ref().map_or(view.id, |step| step.campaign);
        let is_pending = self
            .pending
            .values()
            .any(|command| joins(command) == Some(subject));
        if !self.joined.contains(&subject) && !is_pending {
            return Some("its owner's consent");
        }
        let mut committee = task.committee.iter();
        (!committee.any(|member| self.trusted.contains(&member.identity))).then_some("a trusted aggregator")
    }
}

fn joins(command: &Command) -> Option<RecordId> {
    match command {
        Command::Series(SeriesCommand::Join { task, .. }) => Some(*task),
        Command::Campaign(Request::Join(enrolment)) => Some(enrolment.campaign),
        _ => None,
    }
}
