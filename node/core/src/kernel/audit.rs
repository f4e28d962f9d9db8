//! The audit log: a hash chain of what left this node about its data or in its name, and of changes to trust, policy and
//! budgets.
//!
//! Entries are collected while an input is handled and appended at its end. The driver commits them with everything else
//! that the input wrote, before any of its outputs leave. Nothing can bypass the log, because it observes the places that
//! everything passes: `author::append` (records), `Context::send` (reports), `Context::persist` (budgets) and the trust
//! policy in effect. Other messages are logged with `Context::audit`.
//!
//! An entry holds names, ids and public parameters, never free text of a record, a count or a score.

mod chain;
mod entry;
pub(crate) mod settings;
#[cfg(test)]
mod tests;
mod verify;

use fieldmark_api::audit::AuditEvent;
use fieldmark_protocol::machine::{Batch, Column, Read, StoreError};
use fieldmark_protocol::task::{Task, TaskKind};
use fieldmark_protocol::{PublicKey, RecordId};
use fieldmark_protocol::{Record, wire};

pub use chain::{Head, PREFIX, last_at_ms, paged, stored_head};
pub use entry::{Action, Cause, Entry};
pub use settings::Settings;
pub use verify::{Reader, Verifier, first_since, page};

use crate::kernel::context::Context;
use crate::kernel::output::Reply;
pub(crate) use chain::Appender;

/// What happened while one input was handled.
#[derive(Debug, Default)]
pub(crate) struct Trail {
    /// The local user whose command is being handled; `None` for everything else.
    pub(crate) user: Option<Cause>,
    pub(crate) items: Vec<(Item, Option<Cause>)>,
    /// Keys of the budgets that were written, with the cause of the first write.
    pub(crate) budgets: Vec<(Vec<u8>, Option<Cause>)>,
}

#[derive(Debug)]
pub(crate) enum Item {
    Entry(Box<Entry>),
    Record(Box<Record>),
    Report(wire::ReportMetadata),
    External(Box<External>),
}

impl Trail {
    fn push(&mut self, item: Item) {
        self.items.push((item, self.user.clone()));
    }

    /// Notes a record that this node signed.
    pub(crate) fn signed(&mut self, record: &Record) {
        self.push(Item::Record(Box::new(record.clone())));
    }

    /// Notes a request that is about to leave, if it is a report.
    pub(crate) fn sending(&mut self, body: &wire::rpc_request::Body) {
        if let wire::rpc_request::Body::Upload(report) = body {
            self.push(Item::Report(report.metadata.clone().unwrap_or_default()));
        }
    }

    /// Notes the budgets that a batch writes.
    pub(crate) fn writing(&mut self, batch: &Batch) {
        let budgets = batch
            .writes()
            .iter()
            .filter(|write| write.column == Column::Budgets);
        self.budgets
            .extend(budgets.map(|write| (write.key.clone(), self.user.clone())));
    }

    /// Notes an event that a shell reports.
    pub(crate) fn external(&mut self, external: External) -> Reply {
        self.push(Item::External(Box::new(external)));
        Reply::Recorded(Vec::new())
    }
}

impl Context<'_> {
    /// Adds an entry to the audit log, in the same write as everything else of this input. Its cause is the local user
    /// during a command and the node otherwise, unless the entry names one.
    pub(crate) fn audit(&mut self, entry: Entry) {
        self.trail.push(Item::Entry(Box::new(entry)));
    }
}

/// An event outside the state machines, with the settings files as they are at that moment.
#[derive(Debug, Clone)]
pub struct External {
    /// What happened.
    pub event: AuditEvent,
    /// The files.
    pub settings: Settings,
}

/// The writes that append an entry while no node runs.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn append(
    store: &dyn Read,
    now_ms: u64,
    identity: &PublicKey,
    entry: Entry,
) -> Result<Batch, StoreError> {
    let mut log = Appender::open(store, now_ms, identity)?;
    log.append(entry);
    Ok(log.finish().0)
}

/// The name of the standing consent to a feedback series.
pub(crate) fn series_consent(name: &str) -> String {
    format!("feedback series '{name}'")
}

/// The name of the standing consent to a campaign.
pub(crate) fn campaign_consent(campaign: &RecordId) -> String {
    format!("campaign {}", campaign.short())
}

/// The standing consent under which a node creates or joins a task by itself.
pub(crate) fn consent_of(task: &Task) -> Option<Cause> {
    match task.kind() {
        TaskKind::Challenge => None,
        TaskKind::Feedback(_) => Some(Cause::Consent(series_consent(&task.name))),
        TaskKind::Campaign(training) => Some(Cause::Consent(campaign_consent(&training.campaign))),
    }
}
