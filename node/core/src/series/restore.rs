//! Spending that a store has lost: reports that the node may have sent after a backup or a copy was made.
//!
//! A restore, the [mark](crate::kernel::mark) or a peer ([`probe`]) reveals the loss, and each of them opens a [`Gap`]. Nothing is
//! charged for a new report until the owner has reconciled it.
//!
//! Layout in `Column::Meta`: `restored` → [`Gap`].

use std::collections::BTreeSet;

use fieldmark_ledger::tasks::TaskView;
use fieldmark_protocol::machine::{Batch, Column, Read, StoreError};
use fieldmark_protocol::task::SKEW_MS;
use fieldmark_protocol::{PublicKey, RecordId};
use fieldmark_results::Remedy;
use serde::{Deserialize, Serialize};

use super::contributor::{self, CONTRIBUTIONS, State};
use super::feedback;
use crate::kernel::audit::{self, Action, Entry};
use crate::kernel::context::{Checked, or_refuse, refuse_with};
use crate::kernel::mark::Mark;
use crate::kernel::own_log;
use crate::kernel::table::Table;

mod charges;
pub(crate) mod probe;
mod reconcile;

pub(super) use charges::assume_late;
pub(super) use reconcile::reconcile;

/// The key of the gap in `Column::Meta`.
pub const KEY: &[u8] = b"restored";

const GAP: Table<Gap> = Table::new(Column::Meta, KEY);
const ASSUMED: &str = "the node was restored from a backup, and assumes that it sent this report before";
const DETECTED: &str = "the store is older than it was, so later charges and audit entries are missing";

/// The time of which the store knows nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Gap {
    from_ms: u64,
    until_ms: u64,
    /// Whether `until_ms` was read from a clock that the node has yet to confirm.
    #[serde(default)]
    is_provisional: bool,
    is_reconciled: bool,
    /// The tasks that the owner has decided on.
    decided: BTreeSet<RecordId>,
    /// The reports whose persons were still being admitted when the backup was made.
    interrupted: BTreeSet<RecordId>,
    /// The tasks for which a leader has proved that it received a report.
    #[serde(default)]
    received: BTreeSet<RecordId>,
    /// The tasks that were decided in earlier gaps. The owner can still correct those answers.
    #[serde(default)]
    decided_earlier: BTreeSet<RecordId>,
}

impl Gap {
    /// An unreadable gap reaches from the beginning of time to its end.
    fn read(store: &dyn Read) -> Result<Option<Self>, StoreError> {
        match GAP.get(store, &[]) {
            Err(StoreError::Damaged(_)) => Ok(Some(Self {
                until_ms: u64::MAX,
                ..Self::default()
            })),
            read => read,
        }
    }

    /// Whether a task took reports during the gap. Traffic is reported late in a window, and a dataset from its opening on.
    fn overlaps(&self, store: &dyn Read, view: &TaskView) -> Result<bool, StoreError> {
        let task = &view.task;
        if task.closes_at_ms.saturating_add(SKEW_MS) <= self.from_ms {
            return Ok(false);
        }
        let due_at_ms = match feedback::enrolment(store, view)? {
            Some(_) if !task.takes_history() => feedback::reports_at_ms(task),
            _ => task.opens_at_ms,
        };
        Ok(due_at_ms.saturating_sub(SKEW_MS) <= self.until_ms)
    }

    /// Whether the lost node may have sent a report to a task, for which this one holds no charge.
    fn hides(&self, store: &dyn Read, view: &TaskView) -> Result<bool, StoreError> {
        // The report of a receipt may have had other data than the attempt that this store knows.
        let is_received = self.received.contains(&view.id);
        let is_within = is_received || self.overlaps(store, view)?;
        let own = is_within
            .then(|| contributor::kept(store, view.batch()))
            .transpose()?;
        Ok(own.is_some_and(|own| {
            own.is_none_or(|own| own.state == State::Failed || is_received && own.state == State::Lost)
        }) && !self.decided.contains(&view.id))
    }
}

/// The writes that mark a store as restored at `until_ms` from a backup made at `from_ms`.
///
/// The lost node may have finished what was under way, so no such report is made again, and none is refunded for not having left.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn mark(store: &dyn Read, from_ms: u64, until_ms: u64) -> Result<Batch, StoreError> {
    let mut gap = Gap::read(store)?.unwrap_or(Gap {
        from_ms,
        ..Gap::default()
    });
    if std::mem::take(&mut gap.is_reconciled) {
        gap.from_ms = from_ms;
        gap.interrupted.clear();
        gap.received.retain(|task| !gap.decided.contains(task));
    }
    gap.decided_earlier.append(&mut gap.decided);
    gap.from_ms = gap.from_ms.min(from_ms);
    gap.until_ms = gap.until_ms.max(until_ms);
    gap.is_provisional = true;
    let mut writes = Batch::new();
    for mut own in contributor::contributions(store)?
        .into_iter()
        .filter(|own| !own.state.ended())
    {
        if own.state == State::Joined {
            // Its consent covers it.
            CONTRIBUTIONS.delete(&mut writes, &own.batch().key());
            continue;
        }
        gap.interrupted
            .extend((own.state == State::Reserved && own.is_per_person).then_some(own.task));
        if own.schedule.held_back || contributor::outbox(store, own.batch())?.is_none() {
            (own.state, own.detail) = (State::Lost, ASSUMED.to_owned());
        }
        // The lost node may have withdrawn an unsent report, and made it again from other data.
        own.split = own.split.filter(|_| !own.schedule.held_back);
        own.schedule.held_back = false;
        own.put(&mut writes);
    }
    crate::served::entry::stored::note_restore(&mut writes, gap.until_ms);
    GAP.put(&mut writes, &[], &gap);
    Ok(writes)
}

/// The writes that make a node catch up and wait to be reconciled. Its identity had signed at least `records` records.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn rolled_back(
    store: &dyn Read,
    identity: &PublicKey,
    records: u64,
    now_ms: u64,
) -> Result<Batch, StoreError> {
    // Every charge has an audit entry. The mark alone would not do, because it advances as soon as a copy is started.
    let from_ms = audit::last_at_ms(store)?.min(Mark::read(store)?.map_or(now_ms, |mark| mark.at_ms));
    let mut writes = mark(store, from_ms.min(now_ms), now_ms)?;
    let known = own_log::length(store, identity)?.max(own_log::awaited(store)?.unwrap_or(0));
    own_log::put_back(&mut writes, records.max(known));
    Ok(writes)
}

/// Compares a store with the mark that is kept outside it. If the store is older, returns the writes of [`rolled_back`] with an audit
/// entry.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn check(
    store: &dyn Read,
    outside: &Mark,
    identity: &PublicKey,
    now_ms: u64,
) -> Result<Option<Batch>, StoreError> {
    let inside = Mark::read(store)?.unwrap_or_default();
    if inside.serial >= outside.serial {
        return Ok(None);
    }
    let [records, node_records] = outside.records;
    let mut writes = rolled_back(store, identity, records, now_ms.max(outside.at_ms))?;
    Mark {
        serial: outside.serial,
        ..inside
    }
    .put(&mut writes);
    let awaited = own_log::NODE_RECORDS.get(store, &[]).ok().flatten().unwrap_or(0);
    own_log::NODE_RECORDS.put(&mut writes, &[], &node_records.max(awaited));
    writes.extend(audit::append(
        store,
        now_ms,
        identity,
        Entry::new(Action::Restore, DETECTED.to_owned()),
    )?);
    Ok(Some(writes))
}

/// Refuses while a restore is not reconciled.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn reconciled(store: &dyn Read) -> Checked<()> {
    if Gap::read(store)?.is_none_or(|gap| gap.is_reconciled) {
        return Ok(Ok(()));
    }
    let message = "this node was restored or has lost data, and sends no report until its missing spending is accounted for";
    refuse_with("budget", message, Remedy::ReconcileBudgets)
}

/// Refuses like [`reconciled`], and also a task of the gap that was not known when the owner reconciled.
pub(super) fn accounted(store: &dyn Read, view: &TaskView) -> Checked<()> {
    or_refuse!(reconciled(store)?);
    if Gap::read(store)?.map(|gap| gap.hides(store, view)).transpose()? != Some(true) {
        return Ok(Ok(()));
    }
    let message =
        "this task was open before this node was restored, and may have had a report from it already";
    refuse_with("budget", message, Remedy::ReconcileBudgets)
}

#[cfg(test)]
mod tests;
