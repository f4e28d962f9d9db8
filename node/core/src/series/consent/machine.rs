//! The state machine of standing consents: gives and ends them, and joins each window when it opens.

use std::collections::BTreeSet;

use fieldmark_api::challenges::{Mode, Stage};
use fieldmark_fl::privacy::Epsilon;
use fieldmark_ledger::batch;
use fieldmark_ledger::series::{self, WINDOWS_READ_MAX, Window};
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::machine::{Batch, Column, StoreError};
use fieldmark_protocol::{Kind, PublicKey, Record, RecordId};

use super::{Consent, Request, Tracked, consents, in_force};
use crate::kernel::audit::{Action, Cause, Entry};
use crate::kernel::context::{CommandResult, Context, refuse};
use crate::kernel::output::{CommandError, Event, Reply};
use crate::kernel::own_log;
use crate::registry::blobs::Blobs;
use crate::registry::lifecycle;
use crate::series::contributor::{self, Contributor, State};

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
