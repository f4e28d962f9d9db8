//! Which releases a node holds, until when, and what their names mean here.
//!
//! A release that the user published or pulled is held until the user removes it. One that was fetched for a challenge
//! or for other nodes alone is lent: it goes when no running challenge needs it any more, or after a day. So is one that was
//! fetched for clients of the hub, for a week. What blobs that leaves to be kept is told by
//! [`Tidy`](super::RegistryCommand::Tidy), in one step with forgetting what is no longer complete; the shell then
//! removes the other blobs.
//!
//! Layout in the column `meta`: `pulling/` ‖ release → when the user last asked for it, in milliseconds, 8 bytes, big
//! endian, until it is complete; `lent/` ‖ release → until when other nodes may fetch it, in the same form, or nothing. Names are [`fieldmark_ledger::names`].

use std::collections::BTreeSet;

use fieldmark_ledger::batch as ledger_batch;
use fieldmark_ledger::catalogue::{self, ReleaseView};
use fieldmark_ledger::payload::{Body, Withdrawal};
use fieldmark_ledger::{log, names, tasks};
use fieldmark_protocol::machine::{Batch, Column, Read, StoreError};
use fieldmark_protocol::release::Release;
use fieldmark_protocol::task::TaskKind;
use fieldmark_protocol::{Kind, PublicKey, Record, RecordId};
use fieldmark_results::Remedy;

use crate::kernel::author::{self, Signer};
use crate::kernel::context::{CommandResult, Context, invalid, not_found, or_refuse, refuse, refuse_with};
use crate::kernel::output::Reply;
use crate::registry::blobs::provenance::{self, Claim, Source};
use crate::registry::blobs::{COMPLETE, RUNNABLE, WANTED};
use crate::registry::lifecycle::{Stage, stage};
use crate::registry::{announce, blobs};

/// How long a release that was fetched for a challenge is kept when that is over: a week.
const LENT_MS_MAX: u64 = 7 * 24 * 3_600_000;
/// How long a release that was fetched for other nodes is kept, in milliseconds, from when one asked for it: a day.
const PASSED_ON_MS: u64 = 24 * 3_600_000;
/// How long the part of a release that was fetched is kept after the user stopped the pull, in milliseconds: a week.
pub const STOPPED_MS_MAX: u64 = 7 * 24 * 3_600_000;

const PULLING: &[u8] = b"pulling/";
const LENT: &[u8] = b"lent/";

fn key(prefix: &[u8], release: &RecordId) -> Vec<u8> {
    [prefix, release.as_bytes()].concat()
}

/// Releases under a prefix; other keys are skipped.
fn releases(store: &dyn Read, column: Column, prefix: &[u8]) -> Result<Vec<RecordId>, StoreError> {
    let entries = store.scan_all(column, prefix)?;
    let id = |(key, _): (Vec<u8>, Vec<u8>)| RecordId::from_slice(key.get(prefix.len()..)?).ok();
    Ok(entries.into_iter().filter_map(id).collect())
}

/// Releases of which all files are here.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn complete(store: &dyn Read) -> Result<Vec<RecordId>, StoreError> {
    releases(store, Column::Downloads, &[COMPLETE])
}

/// Releases of which a part is here, or may be: being fetched, stopped by the user, or fetched only to be run.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn unfinished(store: &dyn Read) -> Result<BTreeSet<RecordId>, StoreError> {
    let mut found = BTreeSet::from_iter(releases(store, Column::Downloads, &[WANTED])?);
    found.extend(releases(store, Column::Meta, PULLING)?);
    found.extend(releases(store, Column::Downloads, &[RUNNABLE])?);
    Ok(found)
}

/// Whether a release was fetched for challenges or other nodes alone, and not for the user.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn is_lent(store: &dyn Read, release: &RecordId) -> Result<bool, StoreError> {
    Ok(store.get(Column::Meta, &key(LENT, release))?.is_some())
}

/// The record of a release with what it says, whether it counts or not: files are kept for it all the same.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn signed(store: &dyn Read, id: &RecordId) -> Result<Option<(Record, Release)>, StoreError> {
    let record = log::record(store, id)?;
    Ok(record.and_then(|record| match Body::of(&record) {
        Some(Body::Release(release)) => Some((record, *release)),
        _ => None,
    }))
}

/// Something that needs a release.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Use {
    /// What, for people: `challenge 'digits-on-tills'`.
    pub by: String,
    /// Its Task record.
    pub task: RecordId,
}

/// The challenges and feedback windows that measure a release and still take reports.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn uses(store: &dyn Read, release: &RecordId, now: u64) -> Result<Vec<Use>, StoreError> {
    let mut uses = Vec::new();
    for id in tasks::tasks_of(store, release)? {
        let Some(view) = tasks::task(store, &id)? else {
            continue;
        };
        let phase = ledger_batch::batch(store, view.batch())?.phase;
        if !matches!(stage(&view.task, phase, now), Stage::Registered | Stage::Open) {
            continue;
        }
        let challenge = tasks::challenges_of(store, &id)?.into_iter().next();
        let what = match view.task.kind() {
            TaskKind::Feedback(_) => "feedback window",
            TaskKind::Challenge | TaskKind::Campaign(_) => "challenge",
        };
        let name = challenge.map_or(view.task.name, |view| view.challenge.name);
        uses.push(Use {
            by: format!("{what} '{name}'"),
            task: id,
        });
    }
    Ok(uses)
}

/// When the last challenge or feedback window that measures a release closes.
fn closed_at(store: &dyn Read, release: &RecordId) -> Result<u64, StoreError> {
    let mut last = 0;
    for id in tasks::tasks_of(store, release)? {
        last = last.max(tasks::task(store, &id)?.map_or(0, |view| view.task.closes_at_ms));
    }
    Ok(last)
}

/// When a release that is lent may go: some time after its challenge closed, or after other nodes asked for it.
fn lent_until(store: &dyn Read, release: &RecordId) -> Result<u64, StoreError> {
    let others = store.get(Column::Meta, &key(LENT, release))?.unwrap_or_default();
    Ok(time(&others).max(closed_at(store, release)?.saturating_add(LENT_MS_MAX)))
}

fn time(kept: &[u8]) -> u64 {
    <[u8; 8]>::try_from(kept).map_or(0, u64::from_be_bytes)
}

/// The writes that give a store its owner, and held releases that never took their names those names. Without them,
/// folders of programs that knew no names would tell another release than the held one.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn named(store: &dyn Read, owner: &PublicKey) -> Result<Batch, StoreError> {
    let mut batch = Batch::new();
    if names::owner(store)? != Some(*owner) {
        names::set_owner(&mut batch, owner);
    }
    let mut held = Vec::new();
    for id in complete(store)? {
        if !is_lent(store, &id)? {
            held.extend(catalogue::release(store, &id)?);
        }
    }
    names::share_out(store, &mut batch, held, owner)?;
    Ok(batch)
}

/// Gives every held release its names, at the start and when names become free.
pub(crate) fn name(ctx: &mut Context<'_>) -> Result<(), StoreError> {
    let batch = named(&ctx.view, &ctx.identity())?;
    ctx.persist(batch);
    Ok(())
}

/// A release is held from now on, and its names mean it.
fn hold(ctx: &mut Context<'_>, view: &ReleaseView) {
    hold_as(ctx, view, names::take);
}

fn hold_as(ctx: &mut Context<'_>, view: &ReleaseView, take: fn(&mut Batch, &ReleaseView)) {
    let mut batch = Batch::new();
    take(&mut batch, view);
    for mark in [PULLING, LENT] {
        batch.delete(Column::Meta, key(mark, &view.id));
    }
    ctx.persist(batch);
}

/// Claims the restricted files of a release that is about to be published, so that no other release can expose them.
pub(crate) fn restrict(ctx: &mut Context<'_>, release: &Release) -> CommandResult {
    let mut sources = provenance::sources(&ctx.identity(), &ctx.identity(), release);
    sources.retain(|_, source| *source != Source::Public);
    provenance::raise(ctx, &sources, Claim::Pending)?;
    Ok(Ok(Reply::Recorded(Vec::new())))
}

/// Publishes a release, whose files are in the blob store already, and holds it. A variant leaves the model's name as it is.
pub(crate) fn publish(ctx: &mut Context<'_>, release: &Release) -> CommandResult {
    let published = announce::publish(ctx, release)?;
    if let Ok(Reply::Recorded(ids)) = &published
        && let Some(id) = ids.first()
        && let Some(view) = catalogue::release(&ctx.view, id)?
    {
        // One that was signed before may have been removed here since.
        blobs::mark_complete(ctx, *id);
        let sources = provenance::sources(&view.author, &view.author, release);
        provenance::raise(ctx, &sources, Claim::Proven)?;
        match view.variant_of(&catalogue::of_model(&ctx.view, &view.model())?) {
            Some(_) => hold_as(ctx, &view, names::take_version),
            None => hold(ctx, &view),
        }
    }
    Ok(published)
}

/// This node's user wants a release: its names mean it as soon as it is complete.
pub(crate) fn wanted(ctx: &mut Context<'_>, release: &RecordId) -> Result<(), StoreError> {
    let Some(view) = catalogue::release(&ctx.view, release)? else {
        return Ok(());
    };
    if blobs::is_complete(&ctx.view, release)? {
        hold(ctx, &view);
        return Ok(());
    }
    let mut batch = Batch::new();
    batch.put(Column::Meta, key(PULLING, release), ctx.now.to_be_bytes());
    batch.delete(Column::Meta, key(LENT, release));
    ctx.persist(batch);
    Ok(())
}

/// A release is going to be fetched for other nodes alone.
pub(crate) fn lend(ctx: &mut Context<'_>, release: &RecordId) {
    let until = ctx.now.saturating_add(PASSED_ON_MS);
    ctx.put(Column::Meta, key(LENT, release), until.to_be_bytes());
}

/// A client of the hub wants a release, or a join wants a part of one. Such clients must not decide what names mean here or fill the quota for good, so the
/// release is lent, unless the user holds it or is pulling it.
pub(crate) fn cache(ctx: &mut Context<'_>, release: &RecordId) -> Result<(), StoreError> {
    let Some(view) = catalogue::release(&ctx.view, release)? else {
        return Ok(());
    };
    let is_pulled = ctx.view.get(Column::Meta, &key(PULLING, release))?.is_some();
    if !is_pulled && !names::is_held(&ctx.view, &view)? {
        let until = ctx.now.saturating_add(LENT_MS_MAX);
        ctx.put(Column::Meta, key(LENT, release), until.to_be_bytes());
    }
    Ok(())
}

/// A file of a release was fetched, perhaps the last one.
pub(crate) fn fetched(ctx: &mut Context<'_>, release: &RecordId) -> Result<(), StoreError> {
    if !blobs::is_complete(&ctx.view, release)? {
        let is_unmarked = !is_lent(&ctx.view, release)? && blobs::is_runnable(&ctx.view, release)?;
        return if is_unmarked { cache(ctx, release) } else { Ok(()) };
    }
    let Some(view) = catalogue::release(&ctx.view, release)? else {
        return Ok(());
    };
    if is_lent(&ctx.view, release)? {
        // Known already, also where the user once stopped a pull of it.
    } else if ctx.view.get(Column::Meta, &key(PULLING, release))?.is_some() {
        hold(ctx, &view);
    } else if names::is_held(&ctx.view, &view)? {
        // Known already.
    } else if uses(&ctx.view, release, ctx.now)?.is_empty() {
        // Nobody but a user can have wanted it: a program that set no such mark, before an update.
        hold(ctx, &view);
    } else {
        ctx.put(Column::Meta, key(LENT, release), []);
    }
    Ok(())
}

/// Forgets a release here: its names, and that its files are complete. Who removes the files asks what is to be kept.
/// `running` lists the tasks whose models this node is evaluating.
pub(crate) fn remove(
    ctx: &mut Context<'_>,
    release: &RecordId,
    force: bool,
    running: &[RecordId],
) -> CommandResult {
    let Some((_, signed)) = signed(&ctx.view, release)? else {
        return not_found("release", release.short());
    };
    let title = format!("{}@{}", signed.name, signed.version);
    for found in uses(&ctx.view, release, ctx.now)? {
        if running.contains(&found.task) {
            let message = format!(
                "{title} is running for the {}; remove it after that has finished",
                found.by
            );
            return refuse("refused", message);
        }
        if !force {
            let message = format!("{title} is part of the {}, which still accepts reports", found.by);
            return refuse_with("refused", message, Remedy::Force);
        }
    }
    forget(ctx, release)?;
    name(ctx)?;
    Ok(Ok(Reply::Recorded(Vec::new())))
}

/// Files of a release are missing although it was complete: it is fetched again when it is needed.
pub(crate) fn lost(ctx: &mut Context<'_>, release: &RecordId) -> Reply {
    for tag in [COMPLETE, RUNNABLE] {
        ctx.write(|batch| batch.delete(Column::Downloads, key(&[tag], release)));
    }
    Reply::Recorded(Vec::new())
}

fn forget(ctx: &mut Context<'_>, release: &RecordId) -> Result<(), StoreError> {
    let mut batch = Batch::new();
    names::give_up(&ctx.view, &mut batch, release)?;
    for tag in [COMPLETE, RUNNABLE] {
        batch.delete(Column::Downloads, key(&[tag], release));
    }
    for mark in [PULLING, LENT] {
        batch.delete(Column::Meta, key(mark, release));
    }
    ctx.persist(batch);
    Ok(())
}

/// Signs that a release of this identity should not be used any more. Its names go to another that is held.
pub(crate) fn withdraw(ctx: &mut Context<'_>, release: &RecordId, reason: &str) -> CommandResult {
    let Some(view) = catalogue::release(&ctx.view, release)? else {
        return not_found("release", release.short());
    };
    if view.author != ctx.identity() {
        let author = view.author_name.clone().unwrap_or_else(|| view.author.short());
        let message = format!(
            "{} was published by {author}; only its author can withdraw it",
            view.label()
        );
        return refuse_with("refused", message, Remedy::RemoveOrReport);
    }
    if let Some(before) = &view.withdrawn {
        return refuse(
            "conflict",
            format!("{} is already withdrawn: {}", view.label(), before.reason),
        );
    }
    let withdrawal = Withdrawal {
        release: *release,
        reason: reason.to_owned(),
    };
    or_refuse!(Withdrawal::decode(&withdrawal.encode()).map_err(invalid));
    let signed = author::append(ctx, Signer::Identity, Kind::Withdrawal, withdrawal.encode())?;
    if signed.is_ok() && names::is_held(&ctx.view, &view)? {
        let mut batch = Batch::new();
        names::give_up(&ctx.view, &mut batch, release)?;
        ctx.persist(batch);
        name(ctx)?;
    }
    Ok(author::recorded(signed))
}

/// Forgets what was lent and is not needed any more, and pulls that were stopped long ago; then tells which blobs all
/// that is left needs. What was lent stays for a while after its challenge, in which a user may ask it more, unless room
/// is needed `at_once`.
pub(crate) fn tidy(ctx: &mut Context<'_>, at_once: bool) -> CommandResult {
    let wanted = releases(&ctx.view, Column::Downloads, &[WANTED])?;
    for release in releases(&ctx.view, Column::Meta, LENT)? {
        let is_over = at_once || lent_until(&ctx.view, &release)? < ctx.confirmed_now();
        if is_over && !wanted.contains(&release) && uses(&ctx.view, &release, ctx.confirmed_now())?.is_empty()
        {
            forget(ctx, &release)?;
        }
    }
    for (at, asked) in ctx.view.scan_all(Column::Meta, PULLING)? {
        let id = at
            .get(PULLING.len()..)
            .and_then(|id| RecordId::from_slice(id).ok());
        if id.is_some_and(|id| wanted.contains(&id)) {
            continue;
        }
        if ctx.confirmed_now().saturating_sub(time(&asked)) > STOPPED_MS_MAX {
            ctx.write(|batch| batch.delete(Column::Meta, at));
            // The files that a task ran are lent again.
            if let Some(id) = id
                && blobs::is_runnable(&ctx.view, &id)?
            {
                cache(ctx, &id)?;
            }
        }
    }
    let (mut kept, mut public) = (BTreeSet::new(), BTreeSet::new());
    for id in complete(&ctx.view)?.into_iter().chain(unfinished(&ctx.view)?) {
        let Some((record, release)) = signed(&ctx.view, &id)? else {
            // Its record was set aside and is asked of other nodes; until it is back, nobody knows its files.
            let message = format!("the record of release {} is temporarily missing", id.short());
            return refuse("conflict", message);
        };
        kept.extend(release.artifacts.iter().map(|artifact| artifact.blake3));
        let mut sources = provenance::sources(&ctx.identity(), &record.header().author, &release);
        sources.retain(|_, source| *source == Source::Public);
        public.extend(sources.into_keys());
    }
    provenance::keep_public(ctx, &public)?;
    Ok(Ok(Reply::Kept(kept)))
}

#[cfg(test)]
mod tests;
