//! A company's standing consent to the later windows of a challenge: the node joins each in isolated mode when it opens.
//!
//! The same records can be in every window, so the windows' zCDP costs add up. A window counts from the write that joins it, whoever
//! joined it and with whichever dataset, and stops counting only if its report provably never left: a refund after an abort can be
//! charged again. Each window's cost is stored with the consent, so an operator cannot lower the total by revoking records. An ended
//! consent stays in the store, and a renewed one inherits its windows.
//!
//! Whether and when a window is joined depends on public records, the clock and the checks of `Contributor::join`; no record of the
//! dataset is read. Layout in `Column::Meta`: `consent/` ‖ agreed challenge → JSON.

use std::collections::BTreeSet;

use fieldmark_api::challenges::{SkippedWindow, StandingConsent};
use fieldmark_fl::budget::ChargeState;
use fieldmark_fl::privacy::{self, Delta, Epsilon, Rho};
use fieldmark_ledger::series::{self, Window};
use fieldmark_ledger::tasks;
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::machine::{Batch, Column, Damage, Read, StoreError};
use fieldmark_protocol::task::Task;
use fieldmark_protocol::{PublicKey, RecordId};
use serde::{Deserialize, Serialize};

use crate::kernel::audit::{Action, Entry};
use crate::kernel::context::Context;
use crate::series::contributor::{self, State};
use crate::{aggregation::params, privacy::budgets};

mod machine;

pub(crate) use machine::Consents;

const PREFIX: &[u8] = b"consent/";

/// What the local user asks for.
#[derive(Debug, Clone)]
pub enum Request {
    /// Agree to this window's terms for it and all later windows, and join it if it is open.
    Give {
        challenge: RecordId,
        dataset: String,
        /// Upper bound on the total ε of the series per record.
        epsilon_max: f64,
    },
    /// End the consent to the series of this window, and withdraw the reports that have not been sent.
    End { challenge: RecordId },
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Consent {
    operator: PublicKey,
    /// Name of the series' first window.
    name: String,
    /// The window whose terms were agreed to, with its task and number.
    challenge: RecordId,
    task: RecordId,
    window: u64,
    dataset: String,
    epsilon_max: f64,
    delta: f64,
    is_ended: bool,
    /// Every window of the series that this node has seen.
    windows: Vec<Tracked>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Tracked {
    name: String,
    task: RecordId,
    window: u64,
    rho: Rho,
    /// When to join it; `None` once that is decided.
    due_at_ms: Option<u64>,
    /// Why it was not joined.
    skipped: Option<String>,
}

impl Tracked {
    const fn batch(&self) -> BatchId {
        BatchId {
            task: self.task,
            window: self.window,
        }
    }
}

impl Consent {
    fn key(&self) -> Vec<u8> {
        [PREFIX, self.challenge.as_bytes().as_slice()].concat()
    }

    fn save(&self, ctx: &mut Context<'_>) {
        let mut writes = Batch::new();
        // Serialising plain owned data to memory has no way to fail.
        writes.put(
            Column::Meta,
            self.key(),
            serde_json::to_vec(self).unwrap_or_default(),
        );
        ctx.persist(writes);
    }

    /// Its name in the audit log.
    fn title(&self) -> String {
        format!("challenge series '{}'", self.name)
    }

    fn tracks(&self, task: &RecordId) -> bool {
        self.windows.iter().any(|known| known.task == *task)
    }

    fn is_for(&self, windows: &[Window]) -> bool {
        windows.iter().any(|window| self.tracks(&window.task.id))
    }

    /// Adds the windows that are new to it; returns whether there were any.
    fn track(&mut self, windows: &[Window]) -> bool {
        let before = self.windows.len();
        for Window { challenge, task } in windows {
            if !self.tracks(&task.id) {
                self.windows.push(Tracked {
                    name: challenge.challenge.name.clone(),
                    task: task.id,
                    window: task.task.window,
                    // Nobody can join a task with invalid parameters.
                    rho: params::check(&task.task).unwrap_or(Rho::ZERO),
                    due_at_ms: (task.task.window > self.window).then_some(task.task.opens_at_ms),
                    skipped: None,
                });
            }
        }
        self.windows.len() > before
    }

    fn limit(&self) -> Rho {
        let bound = Epsilon::new(self.epsilon_max)
            .ok()
            .zip(Delta::new(self.delta).ok());
        bound.map_or(Rho::ZERO, |(epsilon, delta)| privacy::rho_limit(epsilon, delta))
    }

    fn epsilon(&self, rho: Rho) -> f64 {
        match Delta::new(self.delta) {
            Ok(delta) if rho > Rho::ZERO => privacy::epsilon_of(rho, delta),
            _ => 0.0,
        }
    }

    /// The total cost of the windows whose report was or may still be sent, and their tasks.
    fn spent(&self, store: &dyn Read) -> Result<(Rho, BTreeSet<RecordId>), StoreError> {
        let filters = budgets::closed(budgets::filters(store))?;
        let (mut total, mut joined) = (Rho::ZERO, BTreeSet::new());
        for window in &self.windows {
            let Some(own) = contributor::kept(store, window.batch())? else {
                continue;
            };
            let id = contributor::charge_id(window.batch());
            let is_charged = filters.as_ref().map_or(true, |filters| {
                let mut charges = filters.iter().filter_map(|(_, filter)| filter.charge(&id));
                charges.any(|charge| charge.state != ChargeState::Refunded || !own.schedule.held_back)
            });
            if own.state != State::Failed || is_charged {
                total = plus(total, window.rho);
                joined.insert(window.task);
            }
        }
        Ok((total, joined))
    }

    /// Why the limit does not allow a window, if it does not.
    fn excess(&self, store: &dyn Read, task: &RecordId) -> Result<Option<String>, StoreError> {
        let (spent, joined) = self.spent(store)?;
        let new = self
            .windows
            .iter()
            .find(|known| known.task == *task && !joined.contains(task));
        let total = plus(spent, new.map_or(Rho::ZERO, |new| new.rho));
        Ok((total > self.limit()).then(|| {
            format!(
                "with this window the series would cost epsilon {:.3} per record, above --epsilon-max {}",
                (self.epsilon(total) * 1e3).ceil() / 1e3,
                self.epsilon_max
            )
        }))
    }

    /// Why the consent does not cover a window, if it does not.
    fn objection(&self, store: &dyn Read, task: &RecordId) -> Result<Option<String>, StoreError> {
        let (Some(agreed), Some(view)) = (tasks::task(store, &self.task)?, tasks::task(store, task)?) else {
            return Ok(Some(
                "its task, or the one that you agreed to, is no longer in effect".to_owned(),
            ));
        };
        match difference(&agreed.task, &view.task) {
            Some(what) => Ok(Some(format!(
                "its terms differ from those that you agreed to ({what}); to accept them, join it with --follow again"
            ))),
            None => self.excess(store, task),
        }
    }
}

fn plus(one: Rho, other: Rho) -> Rho {
    Rho::from_units(one.units().saturating_add(other.units()))
}

/// What differs between two tasks, apart from their names, times and models, and the noise, version and bin edges of those.
fn difference(agreed: &Task, now: &Task) -> Option<String> {
    let mut now = Task {
        version: agreed.version,
        name: agreed.name.clone(),
        window: agreed.window,
        opens_at_ms: agreed.opens_at_ms,
        closes_at_ms: agreed.closes_at_ms,
        ..now.clone()
    };
    now.statistics.releases.clone_from(&agreed.statistics.releases);
    now.statistics
        .extra
        .external
        .clone_from(&agreed.statistics.extra.external);
    crate::specs::challenges::edges::disregard(&mut now.statistics.extra, &agreed.statistics.extra);
    now.privacy.sigma_squared = agreed.privacy.sigma_squared;
    now.privacy.l2_squared = agreed.privacy.l2_squared;
    let named = [
        ("committee", now.committee != agreed.committee),
        ("eligibility", now.eligibility != agreed.eligibility),
        ("min_batch", now.min_batch != agreed.min_batch),
        (
            "replicate groups",
            now.replicate_groups != agreed.replicate_groups,
        ),
        ("slices", now.statistics.slices != agreed.statistics.slices),
        ("statistics", now.statistics != agreed.statistics),
        (
            "epsilon",
            now.privacy.epsilon_micro != agreed.privacy.epsilon_micro,
        ),
        ("delta", now.privacy.delta_pico != agreed.privacy.delta_pico),
        ("closing rules", now != *agreed),
    ];
    named
        .into_iter()
        .find(|(_, differs)| *differs)
        .map(|(what, _)| format!("different {what}"))
}

/// Every stored consent, ended ones included.
fn consents(store: &dyn Read) -> Result<Vec<Consent>, StoreError> {
    let decode = |(key, value): (Vec<u8>, Vec<u8>)| {
        serde_json::from_slice(&value).map_err(|error| StoreError::damaged(Column::Meta, &key, error))
    };
    store
        .scan_all(Column::Meta, PREFIX)?
        .into_iter()
        .map(decode)
        .collect()
}

/// The consents in force for the series of a challenge. There are several only if its windows were not yet linked when they were given.
fn in_force(store: &dyn Read, challenge: &RecordId) -> Result<Vec<Consent>, StoreError> {
    let mut found = consents(store)?;
    found.retain(|consent| !consent.is_ended);
    if !found.is_empty() {
        let windows = series::windows(store, challenge)?;
        found.retain(|consent| consent.is_for(&windows));
    }
    Ok(found)
}

/// This node's standing consent to the series of a challenge.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn standing(store: &dyn Read, challenge: &RecordId) -> Result<Option<StandingConsent>, StoreError> {
    let Some(consent) = in_force(store, challenge)?.pop() else {
        return Ok(None);
    };
    let (spent, joined) = consent.spent(store)?;
    let each = consent.windows.iter().find(|window| window.task == consent.task);
    let left = consent.limit().saturating_sub(spent).units();
    let missed = consent
        .windows
        .iter()
        .filter(|window| !joined.contains(&window.task));
    let skipped = missed.filter_map(|window| {
        Some(SkippedWindow {
            name: window.name.clone(),
            reason: window.skipped.clone()?,
        })
    });
    Ok(Some(StandingConsent {
        challenge: consent.challenge,
        dataset: consent.dataset.clone(),
        epsilon_max: consent.epsilon_max,
        delta: consent.delta,
        epsilon_spent: consent.epsilon(spent),
        windows_joined: joined.len() as u64,
        windows_left: each
            .and_then(|each| left.checked_div(each.rho.units()))
            .unwrap_or(0),
        skipped: skipped.collect(),
    }))
}

/// The audit entry for a damaged value, if it was a consent.
pub(crate) fn lost(damage: &Damage) -> Option<Entry> {
    let is_consent = damage.column == Column::Meta && damage.key.starts_with(PREFIX);
    let what = "a standing consent to a challenge series was unreadable and has ended";
    is_consent.then(|| Entry::new(Action::ConsentEnded, what.to_owned()))
}

#[cfg(test)]
mod tests;
