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
mod describe;
mod entry;
mod settings;
#[cfg(test)]
mod tests;
mod verify;

use std::collections::BTreeSet;

use fieldmark_api::audit::AuditEvent;
use fieldmark_protocol::PublicKey;
use fieldmark_protocol::machine::{Batch, Column, Read, StoreError};
use fieldmark_protocol::trust::TrustPolicy;
use fieldmark_protocol::{Record, wire};

pub use chain::{Head, PREFIX, paged};
pub(crate) use describe::{campaign_consent, consent_of, series_consent};
pub use entry::{Action, Cause, Entry};
pub use settings::Settings;
pub use verify::{Reader, Verifier, first_since, page};

use crate::io::{Event, Reply};
use crate::kernel::context::Context;
use chain::Appender;

/// What happened while one input was handled.
#[derive(Debug, Default)]
pub(crate) struct Trail {
    /// The local user whose command is being handled; `None` for everything else.
    pub(crate) user: Option<Cause>,
    items: Vec<(Item, Option<Cause>)>,
    /// Keys of the budgets that were written, with the cause of the first write.
    budgets: Vec<(Vec<u8>, Option<Cause>)>,
}

#[derive(Debug)]
enum Item {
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

/// What the log remembers between inputs.
#[derive(Debug, Default)]
pub(crate) struct Audit {
    /// The trust policy that was in effect after the last input; `None` before the first.
    trust: Option<TrustPolicy>,
}

impl Audit {
    /// Appends the entries of one input. `before` is the store without that input's writes.
    pub(crate) fn flush(&mut self, ctx: &mut Context<'_>, before: &dyn Read) -> Result<(), StoreError> {
        let Trail { items, budgets, .. } = std::mem::take(&mut ctx.trail);
        let trust = &ctx.shared.policy.trust;
        let is_new_trust = self.trust.as_ref() != Some(trust);
        if !is_new_trust && items.is_empty() && budgets.is_empty() {
            return Ok(());
        }
        let mut log = Appender::open(before, ctx.now, &ctx.identity())?;
        if is_new_trust {
            settings::log_trust(&mut log, trust, &Cause::File)?;
            self.trust = Some(trust.clone());
        }
        let mut seen = BTreeSet::new();
        for (key, user) in budgets.iter().filter(|(key, _)| seen.insert(key)) {
            for entry in describe::budget(before, &ctx.view, key, user.as_ref())? {
                log.append(entry.or_cause(user.clone()));
            }
        }
        for (item, user) in items {
            match item {
                Item::Entry(entry) => log.append(entry.or_cause(user)),
                Item::Record(record) => log.append(describe::record(&ctx.view, &record, user)?),
                Item::Report(metadata) => {
                    // Retries send the same bytes again.
                    if log.is_first_sending(&metadata.report_id)? {
                        log.append(describe::report(&ctx.view, &metadata)?);
                    }
                }
                Item::External(external) => log_external(&mut log, &external, user.unwrap_or_default())?,
            }
        }
        let (writes, damage) = log.finish();
        ctx.persist(writes);
        if let Some(damage) = damage {
            ctx.event(Event::SetAside(damage));
        }
        Ok(())
    }
}

fn log_external(log: &mut Appender<'_>, external: &External, user: Cause) -> Result<(), StoreError> {
    let External { event, settings } = external;
    if let Some(trust) = &settings.trust {
        settings::log_trust(log, trust, &Cause::File)?;
    }
    settings::log_policy(log, settings.policy.as_deref())?;
    if let AuditEvent::Trust { trust } = event {
        settings::log_trust(log, trust, &user)?;
    }
    if let Some(entry) = describe::event(log.store(), event)? {
        log.append(entry.cause(user));
    }
    Ok(())
}

/// The writes that log an event while no node runs.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn external(
    store: &dyn Read,
    now_ms: u64,
    identity: &PublicKey,
    external: &External,
    user: Cause,
) -> Result<Batch, StoreError> {
    let mut log = Appender::open(store, now_ms, identity)?;
    log_external(&mut log, external, user)?;
    Ok(log.finish().0)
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
