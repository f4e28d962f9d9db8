//! Fetches the aggregate shares that are too large for a record.
//!
//! In a round of protocol version 8, an AggregateShare record has only the hash and length of its share. These nodes
//! fetch the blob: the round's aggregators, the campaign's author, enrolled companies, nodes that hold the campaign's
//! result, and nodes whose user asks for it. Every node serves the blobs that it has, and keeps them for good.
//!
//! What is missing follows from the ledger and the stored blobs, so a restart needs no state of its own. A record causes
//! a download only if its share opens a commitment, has the task's length, and belongs to one of the rounds above.

mod basis;
mod blobs;
mod download;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_ledger::batch::{self as ledger_batch, Phase};
use fieldmark_ledger::campaigns as ledger;
use fieldmark_ledger::payload::Body;
use fieldmark_ledger::tasks::{self, TaskView};
use fieldmark_protocol::aggregation::{BatchId, ShareBlob};
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::wire::rpc_response;
use fieldmark_protocol::{Kind, PublicKey, Record, RecordId};

use crate::aggregation::course;
use crate::kernel::context::Context;
use crate::kernel::machine::Machine;
use crate::kernel::output::{CommandError, CommandId, Reply};
use crate::kernel::rpc::RefusalCode;
use crate::registry::inventory;
use basis::Bases;
pub(crate) use basis::{load_basis, store_basis};
pub use blobs::{is_awaited, missing, withheld};
pub(crate) use blobs::{is_blob_key, load, serve, store, valid_blob};
use download::Download;

/// Most downloads that are asking peers at a time.
const ACTIVE_MAX: usize = 8;
/// Time without a new blob after which a waiting user gets an error, in milliseconds. The downloads continue.
const PATIENCE_MS: u64 = 20_000;
/// Most bytes of shares that are fetched merely because a release is held. Its author chose the number of rounds.
const RESULT_BYTES_MAX: usize = 256 << 20;

/// A round's Task record, and a seat of its committee.
type ShareId = (RecordId, usize);

/// A [`Command::FetchShares`](crate::io::Command::FetchShares) that has no reply yet.
#[derive(Debug)]
struct Waiting {
    campaign: RecordId,
    rounds: BTreeSet<RecordId>,
    /// When the command or the last of its blobs arrived.
    since: u64,
}

/// The state machine.
#[derive(Debug, Default)]
pub(crate) struct Shares {
    downloads: BTreeMap<ShareId, Download>,
    bases: Bases,
    /// Rounds that a held release or a user needs, whether or not this node takes part in them.
    pinned: BTreeSet<RecordId>,
    /// Rounds whose blobs are wanted and whose shares do not all count yet.
    unreleased: BTreeSet<RecordId>,
    waiting: BTreeMap<CommandId, Waiting>,
    /// Connected peers of a version without this request. They would count further requests as malformed.
    outdated: BTreeSet<PublicKey>,
}

impl Machine for Shares {
    /// Finds the blobs that are missing after a start.
    fn start(&mut self, ctx: &mut Context<'_>) -> Result<(), StoreError> {
        for task in tasks::tasks(&ctx.view)? {
            self.look(ctx, &task)?;
        }
        for release in inventory::complete(&ctx.view)? {
            self.release_held(ctx, &release)?;
        }
        Ok(())
    }

    /// Looks at a record that took its place in the ledger.
    fn stored(&mut self, ctx: &mut Context<'_>, record: &Record) -> Result<(), StoreError> {
        match record.header().kind {
            // A company that joins late needs the earlier rounds.
            Kind::Participation if record.header().author == ctx.identity() => {
                if let Some(Body::Participation(joined)) = Body::of(record)
                    && let Some(campaign) = ledger::campaign(&ctx.view, &joined.campaign)?
                {
                    for step in ledger::steps(&ctx.view, &campaign)? {
                        self.look(ctx, &step)?;
                    }
                }
            }
            // An aggregator's records count only once its certificate is here.
            Kind::NodeCertificate => {
                for task in std::mem::take(&mut self.unreleased) {
                    self.moved(ctx, &task)?;
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Looks at a new task. The author had all blobs of the previous round when it signed this one.
    fn task(&mut self, ctx: &mut Context<'_>, task: &TaskView) -> Result<(), StoreError> {
        if let Some(previous) = task.task.round().and_then(|round| round.previous) {
            self.wake(ctx.now, |download| download.batch.task == previous);
        }
        self.look(ctx, task)
    }

    /// When [`Shares::advance`] has something to do next.
    fn deadline(&self, _ctx: &Context<'_>) -> u64 {
        let has_room = self.active() < ACTIVE_MAX;
        let downloads = self.downloads.values();
        let downloads = downloads.filter(|download| has_room || download.is_active());
        let replies = self.waiting.values();
        downloads
            .map(|download| download.next_at)
            .chain(replies.map(|waiting| waiting.since.saturating_add(PATIENCE_MS)))
            .chain([self.bases.deadline()])
            .min()
            .unwrap_or(u64::MAX)
    }
}

impl Shares {
    /// Looks at a task whose committee published a record.
    pub(crate) fn moved(&mut self, ctx: &Context<'_>, task: &RecordId) -> Result<(), StoreError> {
        match tasks::task(&ctx.view, task)? {
            Some(task) => self.look(ctx, &task),
            None => Ok(()),
        }
    }

    /// Fetches the shares from which a release was computed, if it is a campaign's result and the user holds it. A release
    /// that is only lent does not count: other nodes can cause that, and shares are never evicted.
    pub(crate) fn release_held(&mut self, ctx: &Context<'_>, release: &RecordId) -> Result<(), StoreError> {
        if !crate::registry::blobs::is_complete(&ctx.view, release)?
            || inventory::is_lent(&ctx.view, release)?
        {
            return Ok(());
        }
        let mut next = inventory::signed(&ctx.view, release)?.and_then(|(_, release)| release.trained);
        let mut bytes = 0_usize;
        while let Some(id) = next
            && let Some(round) = tasks::task(&ctx.view, &id)?
            && let Some(size) = blobs::share_size(&round.task)
        {
            bytes = bytes.saturating_add(size.saturating_mul(round.task.committee.len()));
            if bytes > RESULT_BYTES_MAX {
                break;
            }
            if self.pinned.insert(id) {
                self.look(ctx, &round)?;
            }
            next = round.task.round().and_then(|round| round.previous);
        }
        Ok(())
    }

    /// Fetches the blobs of a campaign's released rounds for a user. [`Shares::advance`] replies.
    pub(crate) fn fetch(
        &mut self,
        ctx: &mut Context<'_>,
        command: CommandId,
        campaign: &RecordId,
    ) -> Result<(), StoreError> {
        let Some(view) = ledger::campaign(&ctx.view, campaign)? else {
            let message = format!("campaign {} not found on this node", campaign.short());
            ctx.reply(command, Err(CommandError::new("not-found", message)));
            return Ok(());
        };
        let mut rounds = BTreeSet::new();
        for round in course::progress(&ctx.view, &view)?.released {
            rounds.insert(round.task.id);
            self.pinned.insert(round.task.id);
            self.look(ctx, &round.task)?;
        }
        let downloads = self.downloads.values_mut();
        for download in downloads.filter(|download| rounds.contains(&download.batch.task)) {
            download.attempts = 0;
            download.wake(ctx.now);
        }
        self.bases.want(&ctx.view, *campaign)?;
        self.bases.wake();
        let waiting = Waiting {
            campaign: *campaign,
            rounds,
            since: ctx.now,
        };
        self.waiting.insert(command, waiting);
        Ok(())
    }

    /// Starts a download for each blob of a round that this node wants and does not have, and ends the others.
    fn look(&mut self, ctx: &Context<'_>, task: &TaskView) -> Result<(), StoreError> {
        if !task.task.has_share_blobs() {
            return Ok(());
        }
        let takes_part = takes_part(ctx, task)?;
        let mut absent = Vec::new();
        self.unreleased.remove(&task.id);
        if takes_part || self.pinned.contains(&task.id) {
            let view = ledger_batch::batch(&ctx.view, task.batch())?;
            if !matches!(view.phase, Phase::Released | Phase::Aborted) {
                self.unreleased.insert(task.id);
            }
            absent = blobs::absent(&ctx.view, &task.task, &view)?;
            // Anyone can name an aggregator, and it needs no basis.
            if let Some(campaign) = task.task.campaign_id()
                && (self.pinned.contains(&task.id)
                    || task.author == ctx.identity()
                    || ledger::participants(&ctx.view, &campaign)?.contains(&ctx.identity()))
            {
                self.bases.want(&ctx.view, campaign)?;
            }
        }
        for seat in 0..task.task.committee.len() {
            let before = self.downloads.remove(&(task.id, seat));
            let Some(share) = absent.iter().find(|share| share.seat == seat) else {
                continue;
            };
            let download = match before.filter(|before| before.share.blob == share.blob) {
                Some(before) => before,
                None => Download::new(ctx, task, *share, takes_part)?,
            };
            self.downloads.insert((task.id, seat), download);
        }
        Ok(())
    }

    pub(crate) fn connected(&mut self, now: u64, peer: &PublicKey) {
        self.wake(now, |download| download.has_source(peer));
        self.bases.wake();
    }

    pub(crate) fn disconnected(&mut self, peer: &PublicKey) {
        self.outdated.remove(peer);
    }

    fn wake(&mut self, now: u64, which: impl Fn(&Download) -> bool) {
        for download in self.downloads.values_mut().filter(|download| which(download)) {
            download.wake(now);
        }
    }

    /// A peer responded to a request for a blob, or did not. Returns the round's batch if the blob arrived.
    pub(crate) fn answered(
        &mut self,
        ctx: &mut Context<'_>,
        peer: PublicKey,
        id: ShareId,
        body: Option<rpc_response::Body>,
    ) -> Option<BatchId> {
        let download = self.downloads.get_mut(&id)?;
        let blob = download.share.blob;
        let has_responded = match body {
            Some(rpc_response::Body::Share(wire))
                if wire.share.len() == blob.size && ShareBlob::of(&wire.share) == blob =>
            {
                store(ctx, &blob, wire.share);
                return self.arrived(ctx, id);
            }
            Some(rpc_response::Body::Refusal(refusal)) => {
                let is_final = RefusalCode::from_number(refusal.code) != RefusalCode::Retry;
                if is_final && !download.has_source(&peer) && ctx.connected(&peer) {
                    self.outdated.insert(peer);
                }
                is_final
            }
            other => other.is_some(),
        };
        download.failed(ctx.now, &peer, has_responded);
        None
    }

    /// The same for a part of a campaign's basis.
    pub(crate) fn basis_answered(
        &mut self,
        ctx: &mut Context<'_>,
        campaign: RecordId,
        body: Option<rpc_response::Body>,
    ) {
        if self.bases.answered(ctx, &campaign, body) {
            let waiting = self.waiting.values_mut();
            for waiting in waiting.filter(|waiting| waiting.campaign == campaign) {
                waiting.since = ctx.now;
            }
        }
    }

    /// Ends a download whose blob is here. A share that arrives before its round is repeated was only late.
    fn arrived(&mut self, ctx: &mut Context<'_>, id: ShareId) -> Option<BatchId> {
        let download = self.downloads.remove(&id)?;
        if download.is_withheld {
            blobs::set_withheld(ctx, &id.0, &download.share.signer.identity, false);
        }
        for waiting in self.waiting.values_mut() {
            if waiting.rounds.contains(&id.0) {
                waiting.since = ctx.now;
            }
        }
        Some(download.batch)
    }

    /// Sends the requests that are due and replies to users. Returns the batches in which a share was found withheld.
    pub(crate) fn advance(&mut self, ctx: &mut Context<'_>) -> Result<Vec<BatchId>, StoreError> {
        // Attempts that are under way go first, then the downloads that have failed least often.
        let mut due: Vec<(bool, usize, ShareId)> = self
            .downloads
            .iter()
            .filter(|(_, download)| download.is_due(ctx.now))
            .map(|(id, download)| (!download.is_active(), download.attempts, *id))
            .collect();
        due.sort_unstable();
        let (mut active, mut blamed) = (self.active(), Vec::new());
        for (is_idle, _, id) in due {
            if is_idle && active >= ACTIVE_MAX {
                break;
            }
            let Some(download) = self.downloads.get_mut(&id) else {
                continue;
            };
            let was_withheld = download.is_withheld;
            active -= usize::from(!is_idle);
            if was_withheld && !self.pinned.contains(&id.0) && is_abandoned(&ctx.view, &id.0)? {
                self.downloads.remove(&id);
                continue;
            }
            download.advance(ctx, &self.outdated)?;
            active += usize::from(download.is_active());
            if download.is_withheld && !was_withheld {
                blamed.push(download.batch);
            }
        }
        self.bases.advance(ctx)?;
        self.reply(ctx)?;
        Ok(blamed)
    }

    fn active(&self) -> usize {
        let downloads = self.downloads.values();
        downloads.filter(|download| download.is_active()).count()
    }

    /// Replies to the users whose blobs are all here, or who have waited too long.
    fn reply(&mut self, ctx: &mut Context<'_>) -> Result<(), StoreError> {
        for (command, waiting) in std::mem::take(&mut self.waiting) {
            let open: Vec<&Download> = self
                .downloads
                .values()
                .filter(|download| waiting.rounds.contains(&download.batch.task))
                .collect();
            let lacks_basis = self.bases.is_missing(&waiting.campaign);
            if open.is_empty() && !lacks_basis {
                ctx.reply(command, Ok(Reply::Recorded(Vec::new())));
            } else if ctx.now.abs_diff(waiting.since) >= PATIENCE_MS {
                let error = unavailable(&ctx.view, &open, lacks_basis)?;
                ctx.reply(command, Err(error));
            } else {
                self.waiting.insert(command, waiting);
            }
        }
        Ok(())
    }
}

/// Whether this node aggregates a round, is its author, or its identity takes part in the campaign.
fn takes_part(ctx: &Context<'_>, task: &TaskView) -> Result<bool, StoreError> {
    if task.author == ctx.identity() || task.task.seat(&ctx.node_key()).is_some() {
        return Ok(true);
    }
    let Some(campaign) = task.task.campaign_id() else {
        return Ok(false);
    };
    Ok(
        ledger::participants(&ctx.view, &campaign)?.contains(&ctx.identity())
            && course::is_step(&ctx.view, task)?,
    )
}

/// Whether no later round will build on this one, because it was repeated or its campaign was stopped.
fn is_abandoned(store: &dyn Read, task: &RecordId) -> Result<bool, StoreError> {
    let Some(task) = tasks::task(store, task)?.map(|view| view.task) else {
        return Ok(true);
    };
    let campaign = ledger::of_step(store, &task)?;
    let Some(campaign) = campaign.filter(|campaign| campaign.stopped.is_none()) else {
        return Ok(true);
    };
    let number = task.round().map(|round| round.number);
    let repeats = |step: &TaskView| {
        step.task.window > task.window && step.task.round().map(|round| round.number) == number
    };
    Ok(ledger::steps(store, &campaign)?.iter().any(repeats))
}

/// The error for a user whose blobs could not be fetched.
fn unavailable(store: &dyn Read, open: &[&Download], lacks_basis: bool) -> Result<CommandError, StoreError> {
    let mut counts: BTreeMap<PublicKey, usize> = BTreeMap::new();
    for download in open {
        *counts.entry(download.share.signer.identity).or_default() += 1;
    }
    let mut parts = Vec::from_iter(lacks_basis.then(|| "the basis of the last layer".to_owned()));
    for (signer, count) in counts {
        let name = crate::kernel::names::label(store, &signer)?;
        let plural = if count == 1 { "" } else { "s" };
        parts.push(format!("{count} share{plural} of aggregator '{name}'"));
    }
    let message = format!(
        "no reachable node has {}; try again when an aggregator, the author or a participant of the campaign is online",
        parts.join(" and ")
    );
    Ok(CommandError::new("unreachable", message))
}
