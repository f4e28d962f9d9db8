//! Which commands sign something that the owner has authored. A shell must search that for private data first.
//!
//! The matches have no wildcard, so a new command does not compile until it is classified. Reports, receipts, relayed records and
//! scheduled windows have no command with content, and never wait for a search: its outcome would let a stranger test for a value.

use fieldmark_protocol::campaign::Campaign;
use fieldmark_protocol::challenge::Challenge;
use fieldmark_protocol::release::Release;
use fieldmark_protocol::task::Task;

use super::{Command, RegistryCommand, SeriesCommand};
use crate::registry::access;
use crate::replication::{admission, membership};
use crate::series::campaigns;
use crate::specs::challenges::submissions;

/// What a command would disclose of its owner's making.
#[derive(Debug, Clone)]
pub enum Publication<'a> {
    /// Its record, and the files that it lists.
    Release(&'a Release),
    Window(&'a Task, &'a Challenge),
    Campaign(&'a Campaign),
    /// Free text, for the network or for one other party.
    Texts(Vec<&'a str>),
}

impl Command {
    /// What it would disclose; `None` if it signs nothing that the owner wrote.
    #[must_use]
    pub fn publication(&self) -> Option<Publication<'_>> {
        match self {
            Self::AsUser(_, command) => command.publication(),
            Self::Registry(command) => of_registry(command),
            Self::Series(command) => of_series(command),
            Self::Campaign(campaigns::Request::Create(campaign) | campaigns::Request::CreateWithBasis(campaign, _)) => Some(Publication::Campaign(campaign)),
            Self::Endorse(endorsement) => text(&endorsement.role),
            Self::Revoke { reason, .. }
            | Self::Submission(submissions::Request::Decide { reason, .. })
            | Self::Access(access::Command::Agree { reason, .. } | access::Command::Decide { reason, .. }) => text(reason),
            Self::Access(access::Command::Request { message, .. } | access::Command::Propose { message, .. }) => text(message),
            Self::Admission(admission::Request::Decide(decision)) => text(&decision.reason),
            // These sign only ids, keys, times and a domain name.
            Self::Submission(submissions::Request::Submit { .. })
            | Self::Join(_)
            | Self::Admission(admission::Request::Ask { .. } | admission::Request::Publish(_))
            | Self::Membership(
                membership::Request::Verify { .. }
                | membership::Request::Redeem(_)
                | membership::Request::Invite(_)
                | membership::Request::Cancel(_)
                | membership::Request::Decide { .. },
            )
            // These sign nothing.
            | Self::Privacy(_)
            | Self::Served(_)
            | Self::News(_)
            | Self::FetchShares { .. }
            | Self::SetAside(_)
            | Self::Audit(_)
            | Self::Trust(_)
            | Self::CompanyPolicy(_)
            | Self::Pull { .. }
            | Self::Remove { .. }
            | Self::Progress(_)
            | Self::Reach(_) => None,
        }
    }
}

fn of_registry(command: &RegistryCommand) -> Option<Publication<'_>> {
    match command {
        RegistryCommand::Publish(release) => Some(Publication::Release(release)),
        RegistryCommand::OpenIssue(issue) => {
            let texts = [&issue.title, &issue.body].into_iter().chain(&issue.slice);
            Some(Publication::Texts(texts.map(String::as_str).collect()))
        }
        RegistryCommand::Comment { body, .. } => text(body),
        RegistryCommand::Withdraw { reason, .. } => text(reason),
        RegistryCommand::Restrict(_)
        | RegistryCommand::Lost { .. }
        | RegistryCommand::Tidy { .. }
        | RegistryCommand::Cache { .. }
        | RegistryCommand::CancelPull { .. }
        | RegistryCommand::Holders { .. } => None,
    }
}

fn of_series(command: &SeriesCommand) -> Option<Publication<'_>> {
    match command {
        SeriesCommand::CreateChallenge { task, challenge } => Some(Publication::Window(task, challenge)),
        SeriesCommand::Abort { detail, .. } => text(detail),
        SeriesCommand::Stop { reason, .. } => text(reason),
        SeriesCommand::Cosign { .. }
        | SeriesCommand::BindName { .. }
        | SeriesCommand::Refund { .. }
        | SeriesCommand::Leave { .. }
        | SeriesCommand::Hold { .. }
        | SeriesCommand::RequestApproval(_)
        | SeriesCommand::DecideApproval(_)
        | SeriesCommand::CheckLabels(_)
        | SeriesCommand::Reconcile(_)
        | SeriesCommand::CaughtUp
        | SeriesCommand::ReportHistory { .. } => None,
    }
}

fn text(text: &str) -> Option<Publication<'_>> {
    Some(Publication::Texts(vec![text]))
}
