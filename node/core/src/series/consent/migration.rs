//! Moves the consents of earlier releases into the table. The driver commits all writes of a start at once, so a node that is
//! killed has either the old rows or the new ones. A row whose records are missing waits for a later start.
//!
//! A directory that was rolled back to 0.2.0 has rows of both layouts. The stricter one wins: a leave, and the lower limit.

use fieldmark_api::audit::AuditEntry;
use fieldmark_ledger::campaigns as ledger;
use fieldmark_ledger::tasks;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::machine::{Batch, Column, Read, StoreError};
use fieldmark_protocol::task::TaskKind;
use serde::{Deserialize, Serialize};

use super::{CONSENTS, Choice, Consent, Scope, Tracked, of_series};
use crate::kernel::audit::{self, Action, Cause};
use crate::kernel::context::Context;
use crate::kernel::table::Table;
use crate::series::{campaigns, contributor, feedback};

/// By agreed challenge.
const CHALLENGES: Table<Standing> = Table::new(Column::Meta, b"consent/");
/// By operator and name.
const FEEDBACK: Table<feedback::Enrolment> = Table::new(Column::Served, b"w");
/// Why a feedback window was skipped, by batch.
const SKIPPED: Table<String> = Table::new(Column::Served, b"f");
const CAMPAIGNS: Table<campaigns::Enrolment> = Table::new(Column::Contributions, b"c");
/// Present in `Column::Meta` once single joins have consents.
pub(super) const MIGRATED: &[u8] = b"migrated/joins";
/// Present in `Column::Meta` once the changes made during a rollback have been merged.
pub(super) const MERGED: &[u8] = b"migrated/rollback";

#[derive(Serialize, Deserialize)]
struct Standing {
    challenge: RecordId,
    task: RecordId,
    dataset: String,
    epsilon_max: f64,
    is_ended: bool,
    windows: Vec<Tracked>,
}

/// Runs at every start, before anything reads a consent.
pub(crate) fn migrate(ctx: &mut Context<'_>) -> Result<(), StoreError> {
    let mut writes = Batch::new();
    for old in CHALLENGES.all(&ctx.view)? {
        if let Some(view) = tasks::task(&ctx.view, &old.task)? {
            let choice = Choice {
                scope: Scope::Challenge(old.challenge),
                dataset: old.dataset,
                epsilon_max: Some(old.epsilon_max),
                ..Choice::default()
            };
            let mut consent = Consent::new(&ctx.view, &view, choice)?;
            (consent.is_ended, consent.windows) = (old.is_ended, old.windows);
            CHALLENGES.delete(&mut writes, old.challenge.as_bytes());
            carry_over(ctx, &mut writes, consent)?;
        }
    }
    for mut old in FEEDBACK.all(&ctx.view)? {
        if let Some(view) = agreed_window(&ctx.view, &old)? {
            old.task = Some(view.id);
            FEEDBACK.delete(
                &mut writes,
                &[old.operator.as_bytes().as_slice(), old.name.as_bytes()].concat(),
            );
            let consent = Consent::new(&ctx.view, &view, traffic_choice(old))?;
            carry_over(ctx, &mut writes, consent)?;
        }
    }
    for old in CAMPAIGNS.all(&ctx.view)? {
        if let Some(view) = ledger::campaign(&ctx.view, &old.campaign)? {
            CAMPAIGNS.delete(&mut writes, old.campaign.as_bytes());
            let consent = Consent::new(&ctx.view, &campaigns::as_task(&view), campaign_choice(old))?;
            carry_over(ctx, &mut writes, consent)?;
        }
    }
    if ctx.view.get(Column::Meta, MIGRATED)?.is_none() {
        for own in contributor::contributions(&ctx.view)? {
            let is_single = own.epsilon_max.is_none() && !matches!(own.cause, Some(Cause::Consent(_)));
            // The finished windows of a challenge count towards what it has cost.
            let counts = |tasks::TaskView { task, .. }: &tasks::TaskView| match task.kind() {
                TaskKind::Challenge => !own.state.ended() || own.state != contributor::State::Failed,
                TaskKind::Feedback(_) | TaskKind::Campaign(_) => !own.state.ended(),
            };
            if let Some(view) = tasks::task(&ctx.view, &own.task)?.filter(|view| is_single && counts(view)) {
                match of_series(&ctx.view, &view.id)?.pop() {
                    // A finished window does not undo a leave.
                    Some(mut left) if left.is_ended && own.state.ended() => {
                        left.add(&view);
                        left.save(ctx);
                    }
                    _ => {
                        let mut single = Consent::single(&ctx.view, &view, &own.dataset, own.mode)?;
                        single.rest_on(&view.id, None);
                        single.save(ctx);
                    }
                }
            }
        }
        writes.put(Column::Meta, MIGRATED, b"1".to_vec());
    }
    ctx.persist(writes);
    apply_logged_leaves(ctx)?;
    super::basis::infer(ctx)
}

fn traffic_choice(old: feedback::Enrolment) -> Choice {
    Choice {
        dataset: old.dataset.clone(),
        mode: old.mode,
        scope: Scope::Feedback(Box::new(old)),
        ..Choice::default()
    }
}

fn campaign_choice(old: campaigns::Enrolment) -> Choice {
    Choice {
        scope: Scope::Campaign,
        dataset: old.dataset,
        mode: old.mode,
        epsilon_max: Some(old.epsilon_max),
        label_map: old.label_map,
        ..Choice::default()
    }
}

/// Ends the consents that the owner left during a rollback. Release 0.2.0 deletes its row of a feedback series or campaign on
/// leaving, so only the audit log shows that.
fn apply_logged_leaves(ctx: &mut Context<'_>) -> Result<(), StoreError> {
    if ctx.view.get(Column::Meta, MERGED)?.is_some() {
        return Ok(());
    }
    let (given, ended) = (Action::ConsentGiven.name(), Action::ConsentEnded.name());
    let mut entries: Vec<AuditEntry> = Vec::new();
    for row in audit::paged(&ctx.view, audit::PREFIX, audit::PREFIX.to_vec()) {
        let entry = serde_json::from_slice::<AuditEntry>(&row?.1).ok();
        entries.extend(entry.filter(|entry| entry.action == given || entry.action == ended));
    }
    for mut consent in CONSENTS.all(&ctx.view)?.into_iter().filter(Consent::follows) {
        consent.track(&ctx.view)?;
        let last = entries.iter().rfind(|entry| match &entry.task {
            Some(task) => *task == consent.terms || consent.tracked(task).is_some(),
            None => entry.consent == Some(consent.title()),
        });
        if last.is_some_and(|entry| entry.action == ended) {
            consent.end(ctx)?;
        }
    }
    ctx.write(|writes| writes.put(Column::Meta, MERGED, b"1".to_vec()));
    Ok(())
}

/// Applies the leave or the lower limit of an old row to the consents that its series already has.
fn merge(ctx: &mut Context<'_>, old: &Consent) -> Result<(), StoreError> {
    if ctx.view.get(Column::Meta, MERGED)?.is_some() {
        return Ok(());
    }
    for mut current in of_series(&ctx.view, &old.terms)?
        .into_iter()
        .filter(Consent::follows)
    {
        if old.is_ended {
            current.end(ctx)?;
        } else if let Some((one, other)) = current.choice.epsilon_max.zip(old.choice.epsilon_max) {
            current.choice.epsilon_max = Some(one.min(other));
            current.save(ctx);
        }
    }
    Ok(())
}

/// Saves a consent with the decisions that were made under its old row.
fn carry_over(ctx: &mut Context<'_>, writes: &mut Batch, mut consent: Consent) -> Result<(), StoreError> {
    // The owner has joined or left while the old row waited for its records, or before a rollback.
    if !consent.replaces.is_empty() && ctx.view.get(Column::Meta, MIGRATED)?.is_some() {
        return merge(ctx, &consent);
    }
    for window in &mut consent.windows {
        if let Some(reason) = SKIPPED.get(&ctx.view, &window.batch().key())? {
            SKIPPED.delete(writes, &window.batch().key());
            (window.due_at_ms, window.skipped) = (None, Some(reason));
        }
        if contributor::kept(&ctx.view, window.batch())?.is_some() {
            (window.is_joined, window.due_at_ms, window.skipped) = (!consent.is_ended, None, None);
        }
    }
    consent.save(ctx);
    Ok(())
}

/// Enrolments of release 0.2.0 do not name the agreed window. It is the first that they reported to, or else the first.
fn agreed_window(store: &dyn Read, old: &feedback::Enrolment) -> Result<Option<tasks::TaskView>, StoreError> {
    if let Some(task) = old.task {
        return tasks::task(store, &task);
    }
    let (own, mut windows) = (contributor::contributions(store)?, tasks::tasks(store)?);
    windows.retain(|view| match view.task.kind() {
        TaskKind::Feedback(_) => (view.author, &view.task.name) == (old.operator, &old.name),
        TaskKind::Challenge | TaskKind::Campaign(_) => false,
    });
    Ok(windows.into_iter().min_by_key(|view| {
        let is_reported = own.iter().any(|one| one.task == view.id);
        (!is_reported, view.task.window, view.task.opens_at_ms)
    }))
}
