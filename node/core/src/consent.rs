//! A company's standing consent to the later windows of a challenge: the node joins each in isolated mode when it opens.
//!
//! The same records can be in every window, so the windows' zCDP costs add up. A window counts from the write that joins it, whoever
//! joined it and with whichever dataset, and stops counting only if its report provably never left: a refund after an abort can be
//! charged again. Each window's cost is stored with the consent, so an operator cannot lower the total by revoking records. An ended
//! consent stays in the store, and a renewed one inherits its windows.
//!
//! Whether and when a window is joined depends on public records, the clock and the checks of [`Contributor::join`]; no record of the
//! dataset is read. Layout in `Column::Meta`: `consent/` ‖ agreed challenge → JSON.

use std::collections::BTreeSet;

use fieldmark_api::challenges::{Mode, SkippedWindow, Stage, StandingConsent};
use fieldmark_fl::budget::ChargeState;
use fieldmark_fl::privacy::{self, Delta, Epsilon, Rho};
use fieldmark_ledger::series::{self, WINDOWS_READ_MAX, Window};
use fieldmark_ledger::{batch, tasks};
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::machine::{Batch, Column, Damage, Read, StoreError};
use fieldmark_protocol::task::Task;
use fieldmark_protocol::{Kind, PublicKey, Record, RecordId};
use serde::{Deserialize, Serialize};

use crate::audit::{Action, Cause, Entry};
use crate::blobs::Blobs;
use crate::context::{CommandResult, Context, refuse};
use crate::contributor::{self, Contributor, State};
use crate::io::{CommandError, Event, Reply};
use crate::{budgets, lifecycle, own_log, params};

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

/// What differs between two tasks, apart from their names, times and models, and the noise and version that follow from the models.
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

/// The state machine that joins windows under standing consents.
#[derive(Debug, Default)]
pub(crate) struct Consents {
    /// The operators of the consents in force.
    operators: BTreeSet<PublicKey>,
    /// When the consents need attention; 0 at the start and after a change.
    due_at_ms: u64,
}

impl Consents {
    /// Notes a record that may add a window.
    pub(crate) fn stored(&mut self, record: &Record) {
        let header = record.header();
        if matches!(header.kind, Kind::Task | Kind::Challenge | Kind::NodeCertificate)
            && self.operators.contains(&header.author)
        {
            self.due_at_ms = 0;
        }
    }

    pub(crate) const fn deadline(&self) -> u64 {
        self.due_at_ms
    }

    /// Tracks new windows, and joins or skips those that have opened.
    pub(crate) fn tick(
        &mut self,
        ctx: &mut Context<'_>,
        contributor: &mut Contributor,
        blobs: &mut Blobs,
    ) -> Result<(), StoreError> {
        if ctx.now < self.due_at_ms {
            return Ok(());
        }
        self.operators.clear();
        self.due_at_ms = u64::MAX;
        for mut consent in consents(&ctx.view)?
            .into_iter()
            .filter(|consent| !consent.is_ended)
        {
            let is_longer = consent.track(&series::windows(&ctx.view, &consent.challenge)?);
            if consent.windows.len() > WINDOWS_READ_MAX {
                end(ctx, contributor, consent)?;
                continue;
            }
            if join_due(ctx, contributor, blobs, &mut consent)? || is_longer {
                consent.save(ctx);
            }
            self.operators.insert(consent.operator);
            let due = consent.windows.iter().filter_map(|window| window.due_at_ms);
            let retried = due.map(|at| {
                if at <= ctx.now {
                    ctx.now + contributor::RETRY_MS
                } else {
                    at
                }
            });
            self.due_at_ms = retried.fold(self.due_at_ms, u64::min);
        }
        Ok(())
    }

    pub(crate) fn request(
        &mut self,
        ctx: &mut Context<'_>,
        contributor: &mut Contributor,
        blobs: &mut Blobs,
        request: Request,
    ) -> CommandResult {
        self.due_at_ms = 0;
        match request {
            Request::Give {
                challenge,
                dataset,
                epsilon_max,
            } => match draft(ctx, challenge, dataset, epsilon_max)? {
                Ok(draft) => give(ctx, contributor, blobs, draft),
                Err(error) => Ok(Err(error)),
            },
            Request::End { challenge } => {
                let ending = in_force(&ctx.view, &challenge)?;
                if ending.is_empty() {
                    return refuse("not-found", "this node has no standing consent to this challenge");
                }
                for consent in ending {
                    end(ctx, contributor, consent)?;
                }
                Ok(Ok(Reply::Recorded(Vec::new())))
            }
        }
    }
}

/// Joins or skips each window that is due; returns whether there was one.
fn join_due(
    ctx: &mut Context<'_>,
    contributor: &mut Contributor,
    blobs: &mut Blobs,
    consent: &mut Consent,
) -> Result<bool, StoreError> {
    let is_due = |window: &&Tracked| window.due_at_ms.is_some_and(|at| at <= ctx.now);
    let due: Vec<BatchId> = consent
        .windows
        .iter()
        .filter(is_due)
        .map(Tracked::batch)
        .collect();
    // A node that is recovering its own log cannot report yet.
    if due.is_empty() || own_log::silence(ctx)?.is_some() {
        return Ok(false);
    }
    for batch in due {
        // The owner may have joined it, or joined and left it.
        let is_new = contributor::kept(&ctx.view, batch)?.is_none();
        let mut skipped = if is_new {
            consent.objection(&ctx.view, &batch.task)?
        } else {
            None
        };
        if is_new && skipped.is_none() {
            let user = ctx.trail.user.replace(Cause::Consent(consent.title()));
            let joined = contributor.join(ctx, blobs, batch.task, &consent.dataset);
            ctx.trail.user = user;
            skipped = joined?.err().map(|error| error.message);
        }
        if let Some(detail) = skipped.clone() {
            ctx.event(Event::Contribution {
                task: batch.task,
                state: "skipped".to_owned(),
                detail,
            });
        }
        if let Some(window) = consent
            .windows
            .iter_mut()
            .find(|window| window.task == batch.task)
        {
            (window.due_at_ms, window.skipped) = (None, skipped);
        }
    }
    Ok(true)
}

/// A consent that passed its checks, with the window that it agrees to and the keys of the consents that it replaces.
struct Draft {
    consent: Consent,
    agreed: Window,
    replaced: Vec<Vec<u8>>,
}

fn stage(ctx: &Context<'_>, window: &Window) -> Result<Stage, StoreError> {
    let phase = batch::batch(&ctx.view, window.task.batch())?.phase;
    Ok(lifecycle::stage(&window.task.task, phase, ctx.now))
}

fn draft(
    ctx: &Context<'_>,
    challenge: RecordId,
    dataset: String,
    epsilon_max: f64,
) -> Result<Result<Draft, CommandError>, StoreError> {
    let no = |code, message: String| Ok(Err(CommandError::new(code, message)));
    if let Err(error) = Epsilon::new(epsilon_max) {
        return no("invalid", format!("--epsilon-max: {error}"));
    }
    let windows = series::windows(&ctx.view, &challenge)?;
    let agreed = windows.iter().find(|window| window.challenge.id == challenge);
    let (Some(first), Some(agreed)) = (windows.first(), agreed) else {
        return no(
            "not-found",
            format!("challenge {} not found on this node", challenge.short()),
        );
    };
    let task = &agreed.task.task;
    if task.recurrence.is_some() || task.training.is_some() {
        let message = "--follow is for challenges; join a feedback series with `fieldmark feedback join`, and a campaign with \
            `fieldmark campaign join`";
        return no("refused", message.to_owned());
    }
    if let Err(error) = contributor::suited(ctx, &agreed.task, &dataset, Mode::Isolated)? {
        return Ok(Err(error));
    }
    let mut consent = Consent {
        operator: agreed.challenge.author,
        name: first.challenge.challenge.name.clone(),
        challenge,
        task: agreed.task.id,
        window: task.window,
        dataset,
        epsilon_max,
        delta: task.privacy.delta(),
        is_ended: false,
        windows: Vec::new(),
    };
    consent.track(&windows);
    for window in &windows {
        let is_ahead = matches!(stage(ctx, window)?, Stage::Open | Stage::Registered)
            && (window.task.id == consent.task || window.task.task.window > consent.window);
        if let Some(tracked) = consent
            .windows
            .iter_mut()
            .find(|known| known.task == window.task.id)
        {
            tracked.due_at_ms = is_ahead.then_some(window.task.task.opens_at_ms);
        }
    }
    let mut replaced = Vec::new();
    for earlier in consents(&ctx.view)?
        .into_iter()
        .filter(|earlier| earlier.is_for(&windows))
    {
        replaced.push(earlier.key());
        for window in earlier.windows {
            if !consent.tracks(&window.task) {
                consent.windows.push(Tracked {
                    due_at_ms: None,
                    skipped: None,
                    ..window
                });
            }
        }
    }
    if let Some(why) = consent.excess(&ctx.view, &consent.task)? {
        return no("budget", format!("{why}; pass a larger limit"));
    }
    Ok(Ok(Draft {
        consent,
        agreed: agreed.clone(),
        replaced,
    }))
}

/// Stores a consent, unless its window is open and cannot be joined.
fn give(
    ctx: &mut Context<'_>,
    contributor: &mut Contributor,
    blobs: &mut Blobs,
    draft: Draft,
) -> CommandResult {
    let Draft {
        consent,
        agreed,
        replaced,
    } = draft;
    let mut reply = Reply::Recorded(Vec::new());
    let own = contributor::kept(&ctx.view, agreed.task.batch())?;
    // A report with another dataset does not prevent a consent for later windows.
    let is_taken = own.is_some_and(|own| own.state != State::Failed && own.dataset != consent.dataset);
    if stage(ctx, &agreed)? == Stage::Open && !is_taken {
        match contributor.join(ctx, blobs, consent.task, &consent.dataset)? {
            Ok(joined) => reply = joined,
            refused => return Ok(refused),
        }
    }
    let mut writes = Batch::new();
    for key in replaced.into_iter().filter(|key| *key != consent.key()) {
        writes.delete(Column::Meta, key);
    }
    ctx.persist(writes);
    consent.save(ctx);
    let what = format!(
        "agreed to report to every window of {} by {}, up to epsilon {} in total",
        consent.title(),
        consent.operator.short(),
        consent.epsilon_max
    );
    let entry = Entry::new(Action::ConsentGiven, what)
        .consent(consent.title())
        .task(consent.task)
        .to(agreed.task.task.committee.iter().map(|seat| seat.identity))
        .dataset(&consent.dataset, "")
        .privacy(consent.epsilon_max, consent.delta)
        .mode(Mode::Isolated);
    ctx.audit(entry);
    Ok(Ok(reply))
}

fn end(ctx: &mut Context<'_>, contributor: &mut Contributor, mut consent: Consent) -> Result<(), StoreError> {
    for window in &consent.windows {
        // Most windows have no contribution that could still be withdrawn.
        let _ = contributor.leave(ctx, window.task)?;
    }
    consent.is_ended = true;
    consent.save(ctx);
    let entry = Entry::new(
        Action::ConsentEnded,
        format!("stopped reporting to {}", consent.title()),
    );
    ctx.audit(
        entry
            .consent(consent.title())
            .task(consent.task)
            .dataset(&consent.dataset, ""),
    );
    Ok(())
}

#[cfg(test)]
mod tests;
